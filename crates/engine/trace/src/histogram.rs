//! A mergeable histogram of durations, for percentiles over millions of runs.
//!
//! Buckets are log-linear, as in HdrHistogram: each power of two is divided into eight equal
//! buckets, so a reported percentile is within 12.5% of the true value. For example, the range from
//! 1024 to 2047 ns has buckets that are 128 ns wide. All arithmetic is on integers, so results
//! don't depend on the platform or on the order of merging.

use std::collections::BTreeMap;

use squall_system::Nanos;

use crate::account::add_counts;

/// The base-2 logarithm of the number of buckets into which each power of two is divided.
const SUB_BUCKET_BITS: u32 = 3;

/// A histogram of durations, with a relative error of at most 12.5%.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    /// The count for each non-empty bucket, keyed by [`bucket`].
    buckets: BTreeMap<u32, u64>,
    /// The longest duration, which is exact.
    max: Nanos,
}

impl Histogram {
    /// Records one duration.
    pub fn add(&mut self, duration: Nanos) {
        *self.buckets.entry(bucket(duration)).or_default() += 1;
        self.max = self.max.max(duration);
    }

    /// Adds all durations in `other` to this histogram. Merging is commutative and associative.
    pub fn merge(&mut self, other: &Histogram) {
        add_counts(&mut self.buckets, &other.buckets);
        self.max = self.max.max(other.max);
    }

    /// Returns `(bucket, count)` for each non-empty bucket, in ascending order. This is the inverse
    /// of [`Histogram::from_buckets`].
    pub fn buckets(&self) -> impl Iterator<Item = (u32, u64)> {
        self.buckets.iter().map(|(bucket, count)| (*bucket, *count))
    }

    /// Creates a histogram from `(bucket, count)` pairs, as returned by [`Histogram::buckets`],
    /// and the longest duration.
    #[must_use]
    pub fn from_buckets(buckets: impl IntoIterator<Item = (u32, u64)>, max: Nanos) -> Self {
        Histogram { buckets: buckets.into_iter().filter(|(_, count)| *count > 0).collect(), max }
    }

    /// Returns the longest duration, or `None` if the histogram is empty.
    #[must_use]
    pub fn max(&self) -> Option<Nanos> {
        (!self.buckets.is_empty()).then_some(self.max)
    }

    /// Returns the number of recorded durations.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.buckets.values().sum()
    }

    /// Returns an upper bound for a quantile, or `None` if the histogram is empty.
    ///
    /// `per_mille` selects the quantile: 500 is the median, and 990 is the 99th percentile.
    ///
    /// # Panics
    ///
    /// Panics if `per_mille` is greater than 1000.
    #[must_use]
    pub fn quantile_upper_bound(&self, per_mille: u64) -> Option<Nanos> {
        assert!(per_mille <= 1_000, "the quantile must be at most 1000 per mille, got {per_mille}");
        let wanted = (u128::from(self.count()) * u128::from(per_mille)).div_ceil(1_000).max(1);

        let mut seen = 0;
        for (bucket, count) in &self.buckets {
            seen += u128::from(*count);
            if seen >= wanted {
                return Some(bucket_max(*bucket).min(self.max));
            }
        }
        None
    }
}

/// Returns the bucket for a duration. Durations below 16 ns have one bucket each. Longer ones are
/// grouped by the position of their highest set bit and the three bits that follow it.
fn bucket(duration: Nanos) -> u32 {
    let low = 1 << (SUB_BUCKET_BITS + 1);
    if duration < low {
        return duration as u32;
    }

    let shift = 63 - duration.leading_zeros() - SUB_BUCKET_BITS;
    (shift << SUB_BUCKET_BITS) + (duration >> shift) as u32
}

/// Returns the longest duration that falls into `bucket`.
fn bucket_max(bucket: u32) -> Nanos {
    if bucket < 1 << (SUB_BUCKET_BITS + 1) {
        return u64::from(bucket);
    }

    let shift = (bucket >> SUB_BUCKET_BITS) - 1;
    let start = u128::from(bucket - (shift << SUB_BUCKET_BITS)) << shift;
    Nanos::try_from(start + (1 << shift) - 1).unwrap_or(Nanos::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_contiguous_and_contain_their_durations() {
        let mut last = None;
        for duration in (0..4_096).chain([1 << 40, (1 << 40) + 1, u64::MAX - 1, u64::MAX]) {
            let index = bucket(duration);
            assert!(last.is_none_or(|last| index == last || index == last + 1 || duration > 4_096));
            assert!(duration <= bucket_max(index), "{duration}");
            assert!(index == 0 || duration > bucket_max(index - 1), "{duration}");
            last = Some(index);
        }
    }

    #[test]
    fn quantiles_are_accurate_to_one_eighth() {
        let mut all = Histogram::default();
        assert_eq!(all.quantile_upper_bound(500), None);
        for half in [1..=500, 501..=1_000] {
            let mut some = Histogram::default();
            half.for_each(|millis| some.add(millis * 1_000_000));
            all.merge(&some);
        }
        let within = |per_mille: u64, exact: u64| {
            let found = all.quantile_upper_bound(per_mille).expect("the histogram is not empty");
            (exact..=exact + exact / 8).contains(&found)
        };
        assert_eq!(all.count(), 1_000);
        assert!(within(0, 1_000_000) && within(500, 500_000_000) && within(990, 990_000_000));
        assert_eq!(Histogram::from_buckets(all.buckets(), 1_000_000_000), all);
        assert_eq!([all.max(), all.quantile_upper_bound(1_000)], [Some(1_000_000_000); 2]);
    }
}
