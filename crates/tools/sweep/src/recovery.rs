//! Statistics on outages and recovery times. They are only reported: the bound in a scenario's
//! `expect.recovery` is checked in each run.
//!
//! Durations are stored in a [`squall_trace::Histogram`], so that results can be merged exactly. A
//! reported percentile is the upper edge of its bucket.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_trace::Histogram;

/// The median, in the thousandths in which a [`Histogram`] takes quantiles.
const P50: u64 = 500;

/// The 99th percentile, in thousandths.
const P99: u64 = 990;

/// Recovery time statistics across many runs. Times are in simulated nanoseconds. Percentiles are
/// rounded up by at most 12.5%.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryStats {
    /// The number of recoveries. Cluster startup counts as one.
    pub count: u64,
    /// The median recovery time.
    pub p50: u64,
    /// The 99th percentile recovery time.
    pub p99: u64,
    /// The longest recovery time.
    pub max: u64,
    /// The full histogram, in the form of [`Histogram::buckets`].
    pub buckets: BTreeMap<u32, u64>,
}

/// The run with the longest recovery or outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SlowestRun {
    /// The duration in simulated nanoseconds.
    pub t: u64,
    /// The seed of the run.
    pub seed: u64,
}

impl SlowestRun {
    /// Returns the slower of two runs, preferring the lower seed in a tie.
    #[must_use]
    pub fn slower(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        let both = one.into_iter().chain(other);
        both.max_by_key(|slowest| (slowest.t, Reverse(slowest.seed)))
    }
}

/// The availability that clients observed across many runs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AvailabilityStats {
    /// The run with the longest read outage: a period without a successful read, even though a
    /// quorum was running and connected.
    pub longest_read_outage: Option<SlowestRun>,
    /// The run with the longest write outage: a period without a successful write, even though a
    /// quorum was running and connected.
    pub longest_write_outage: Option<SlowestRun>,
}

impl AvailabilityStats {
    /// Adds the statistics of other runs.
    pub fn add(&mut self, other: &AvailabilityStats) {
        self.longest_read_outage =
            SlowestRun::slower(self.longest_read_outage, other.longest_read_outage);
        self.longest_write_outage =
            SlowestRun::slower(self.longest_write_outage, other.longest_write_outage);
    }

    /// Returns `true` if nothing was measured.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == AvailabilityStats::default()
    }
}

impl RecoveryStats {
    /// Computes the statistics of a histogram, or returns `None` if it is empty.
    #[must_use]
    pub fn from_histogram(all: &Histogram) -> Option<Self> {
        Some(RecoveryStats {
            count: all.count(),
            p50: all.quantile_upper_bound(P50)?,
            p99: all.quantile_upper_bound(P99)?,
            max: all.max()?,
            buckets: all.buckets().collect(),
        })
    }

    /// Returns the recovery times as a histogram.
    #[must_use]
    pub fn histogram(&self) -> Histogram {
        Histogram::from_buckets(self.buckets.clone(), self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slowest_recovery_is_order_independent() {
        let slow = |t, seed| Some(SlowestRun { t, seed });
        for (one, other) in [(slow(5, 9), slow(5, 3)), (slow(5, 3), slow(4, 1))] {
            assert_eq!(SlowestRun::slower(one, other), slow(5, 3));
            assert_eq!(SlowestRun::slower(other, one), slow(5, 3));
        }
        assert_eq!(SlowestRun::slower(None, slow(1, 1)), slow(1, 1));
    }
}
