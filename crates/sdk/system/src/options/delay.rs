//! Probability distributions of durations. Sampling uses only integer arithmetic and consumes one
//! 64-bit random word.

use crate::options::Nanos;

/// A probability distribution of durations, in nanoseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delay {
    /// A constant duration.
    Fixed(Nanos),
    /// A uniform distribution over `min..=max`.
    Uniform {
        /// The shortest duration.
        min: Nanos,
        /// The longest duration. Must be at least `min`.
        max: Nanos,
    },
    /// A heavy-tailed distribution made of consecutive buckets, each twice as wide and half as
    /// likely as the previous one.
    ///
    /// The first bucket is `min..=median`. With `min` 100 and `median` 200, half of the samples are
    /// in 100–200, a quarter in 200–400, an eighth in 400–800, and so on up to `max`.
    LongTail {
        /// The shortest duration.
        min: Nanos,
        /// The median duration. Must be at least `min`.
        median: Nanos,
        /// The longest duration. Must be at least `median`.
        max: Nanos,
    },
}

impl Delay {
    /// Returns the longest duration that the distribution can produce.
    #[must_use]
    pub fn longest(self) -> Nanos {
        let (Delay::Fixed(max) | Delay::Uniform { max, .. } | Delay::LongTail { max, .. }) = self;
        max
    }

    /// Maps 64 uniformly random bits to a duration from this distribution.
    ///
    /// # Panics
    ///
    /// Panics if the distribution's parameters are not in ascending order.
    #[inline]
    #[must_use]
    pub fn sample(&self, random: u64) -> Nanos {
        match *self {
            Delay::Fixed(fixed) => fixed,
            Delay::Uniform { min, max } => scale_to_range(random, min, max),
            Delay::LongTail { min, median, max } => long_tail(random, min, median, max),
        }
    }
}

/// Samples a [`Delay::LongTail`] distribution.
///
/// The number of leading zeros in `random` is geometrically distributed and selects the bucket. The
/// bits after the first set bit select the position within the bucket. The last bucket, which ends
/// at `max`, receives all remaining probability.
fn long_tail(random: u64, min: Nanos, median: Nanos, max: Nanos) -> Nanos {
    assert!(
        min <= median && median <= max,
        "expected min <= median <= max, got {min}, {median}, {max}"
    );

    // The cap leaves at least 32 bits for the position within the bucket.
    let zeros = random.leading_zeros().min(31);
    let rest = random << (zeros + 1);

    let mut low = min;
    let mut span = (median - min).max(1);
    for _ in 0..zeros {
        let next = low.saturating_add(span);
        if next >= max {
            break;
        }
        low = next;
        span = span.saturating_mul(2);
    }

    let delay = scale_to_range(rest, low, low.saturating_add(span).min(max));
    assert!(min <= delay && delay <= max, "sampled delay {delay} is outside {min}..={max}");
    delay
}

/// Maps 64 random bits to an integer in `0..bound`.
#[inline]
#[must_use]
pub fn scale_to_bound(bits: u64, bound: u64) -> u64 {
    ((u128::from(bits) * u128::from(bound)) >> 64) as u64
}

/// Maps 64 random bits to an integer in `min..=max`.
///
/// # Panics
///
/// Panics if `min` is greater than `max`.
#[inline]
#[must_use]
pub fn scale_to_range(bits: u64, min: u64, max: u64) -> u64 {
    assert!(min <= max, "min {min} is greater than max {max}");
    let count = u128::from(max - min) + 1;
    // `count` only overflows if the range covers every `u64`, and then `bits` is the answer.
    u64::try_from(count).map_or(bits, |count| min + scale_to_bound(bits, count))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns 10,000 sorted samples from evenly spaced random words.
    fn samples(delay: Delay) -> Vec<Nanos> {
        let mut samples: Vec<_> =
            (0..10_000).map(|n| delay.sample(n * (u64::MAX / 9_999))).collect();
        samples.sort_unstable();
        samples
    }

    #[test]
    fn fixed_delay_is_constant() {
        assert!(samples(Delay::Fixed(7)).iter().all(|&sample| sample == 7));
    }

    #[test]
    fn uniform_delay_reaches_both_bounds() {
        let samples = samples(Delay::Uniform { min: 10, max: 19 });
        assert_eq!([samples[0], samples[9_999]], [10, 19]);
        let middle = samples.partition_point(|&sample| sample < 15);
        assert!((4_700..5_300).contains(&middle), "{middle}");
    }

    #[test]
    fn long_tail_probability_halves_as_bucket_width_doubles() {
        let samples = samples(Delay::LongTail { min: 100, median: 200, max: 10_000 });
        assert!(samples[0] >= 100 && samples[9_999] <= 10_000);
        for (bound, expected) in [(200, 5_000), (400, 7_500), (800, 8_750), (1_600, 9_375)] {
            let count = samples.partition_point(|&sample| sample < bound);
            assert!(
                count.abs_diff(expected) < 250,
                "expected about {expected} samples below {bound}, got {count}"
            );
        }
        assert!(samples[9_999] > 3_000, "no sample reached the tail");
    }

    #[test]
    fn long_tail_stays_in_bounds_for_extreme_inputs() {
        for [min, median, max] in
            [[0, 0, 0], [5, 5, 5], [5, 5, 9], [0, 1, u64::MAX], [0, u64::MAX, u64::MAX]]
        {
            for random in [0, 1, 1 << 31, 1 << 32, 1 << 62, 1 << 63, u64::MAX] {
                let sample = Delay::LongTail { min, median, max }.sample(random);
                assert!(
                    (min..=max).contains(&sample),
                    "sample {sample} is out of bounds for min {min}, median {median}, max {max}"
                );
            }
        }
    }
}
