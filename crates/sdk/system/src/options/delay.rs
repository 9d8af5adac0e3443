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
    /// Maps 64 uniformly random bits to a duration from this distribution.
    ///
    /// # Panics
    ///
    /// Panics if the distribution's parameters are not in ascending order.
    #[inline]
    #[must_use]
    pub fn draw(&self, random: u64) -> Nanos {
        match *self {
            Delay::Fixed(always) => always,
            Delay::Uniform { min, max } => between(random, min, max),
            Delay::LongTail { min, median, max } => long_tail(random, min, median, max),
        }
    }
}

/// Samples [`Delay::LongTail`]. The number of leading zeros in `random` is geometrically
/// distributed and selects the bucket. The bits after the first one select the position within it.
/// The bucket that reaches `max` absorbs the remaining probability.
fn long_tail(random: u64, min: Nanos, median: Nanos, max: Nanos) -> Nanos {
    assert!(
        min <= median && median <= max,
        "expected min <= median <= max, got {min}, {median}, {max}"
    );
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
    let delay = between(rest, low, low.saturating_add(span).min(max));
    assert!(min <= delay && delay <= max, "sampled delay {delay} is outside {min}..={max}");
    delay
}

/// Maps 64 random bits to an integer in `0..bound`.
#[inline]
#[must_use]
pub fn scale(bits: u64, bound: u64) -> u64 {
    ((u128::from(bits) * u128::from(bound)) >> 64) as u64
}

/// Maps 64 random bits to an integer in `min..=max`.
///
/// # Panics
///
/// Panics if `min` is greater than `max`.
#[inline]
#[must_use]
pub fn between(bits: u64, min: u64, max: u64) -> u64 {
    assert!(min <= max, "min {min} is greater than max {max}");
    let count = u128::from(max - min) + 1;
    // `count` only overflows if the range covers every `u64`, and then `bits` is the answer.
    u64::try_from(count).map_or(bits, |count| min + scale(bits, count))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns 10,000 sorted samples from evenly spaced random words.
    fn draws(delay: Delay) -> Vec<Nanos> {
        let mut draws: Vec<_> = (0..10_000).map(|n| delay.draw(n * (u64::MAX / 9_999))).collect();
        draws.sort_unstable();
        draws
    }

    #[test]
    fn a_fixed_delay_never_varies() {
        assert!(draws(Delay::Fixed(7)).iter().all(|&draw| draw == 7));
    }

    #[test]
    fn a_uniform_delay_reaches_both_ends() {
        let draws = draws(Delay::Uniform { min: 10, max: 19 });
        assert_eq!([draws[0], draws[9_999]], [10, 19]);
        let middle = draws.partition_point(|&draw| draw < 15);
        assert!((4_700..5_300).contains(&middle), "{middle}");
    }

    #[test]
    fn a_long_tail_halves_with_every_doubled_span() {
        let draws = draws(Delay::LongTail { min: 100, median: 200, max: 10_000 });
        assert!(draws[0] >= 100 && draws[9_999] <= 10_000);
        for (bound, expected) in [(200, 5_000), (400, 7_500), (800, 8_750), (1_600, 9_375)] {
            let count = draws.partition_point(|&draw| draw < bound);
            assert!(
                count.abs_diff(expected) < 250,
                "expected about {expected} samples below {bound}, got {count}"
            );
        }
        assert!(draws[9_999] > 3_000, "no sample reached the tail");
    }

    #[test]
    fn a_long_tail_keeps_its_bounds_at_the_extremes() {
        for [min, median, max] in
            [[0, 0, 0], [5, 5, 5], [5, 5, 9], [0, 1, u64::MAX], [0, u64::MAX, u64::MAX]]
        {
            for random in [0, 1, 1 << 31, 1 << 32, 1 << 62, 1 << 63, u64::MAX] {
                let draw = Delay::LongTail { min, median, max }.draw(random);
                assert!(
                    (min..=max).contains(&draw),
                    "sample {draw} is out of bounds for min {min}, median {median}, max {max}"
                );
            }
        }
    }
}
