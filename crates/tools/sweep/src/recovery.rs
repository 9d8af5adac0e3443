//! Statistics on outages and recovery times, and checks of the percentile limits in a scenario's
//! `[expect] recovery`. The limit on the maximum is checked separately, in each run.
//!
//! Durations are stored in a [`squall_trace::Histogram`], so that results can be merged exactly. A
//! reported percentile is the upper edge of its bucket, but a limit only counts as exceeded if the
//! lower edge is above it. The check can therefore miss a percentile that is up to 12.5% over its
//! limit, but it has no false positives.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_scenario::RecoveryBounds;
use squall_system::Nanos;
use squall_trace::Histogram;
use squall_trace::text::format_time;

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

/// Returns the largest percentile limit that the recovery times definitely exceed, or `None` if
/// there is none. The slowest run is guaranteed to exceed the returned limit.
pub(crate) fn exceeded_bound(bounds: RecoveryBounds, all: &Histogram) -> Option<Nanos> {
    let exceeded = percentiles(bounds).filter(|(_, part, bound)| {
        all.count() >= min_samples(*part) && is_exceeded(all, *part, *bound)
    });
    exceeded.map(|(_, _, bound)| bound).max()
}

fn percentiles(bounds: RecoveryBounds) -> impl Iterator<Item = (&'static str, u64, Nanos)> {
    RecoveryBounds { max: None, ..bounds }.iter()
}

fn is_exceeded(all: &Histogram, part: u64, bound: Nanos) -> bool {
    all.quantile_lower_bound(part).is_some_and(|min| min > bound)
}

/// Returns the minimum number of samples needed to check a percentile. `part` is the percentile in
/// thousandths. With fewer samples, a single slow recovery would decide the result.
fn min_samples(part: u64) -> u64 {
    match part {
        P99 => 100,
        _ => 20,
    }
}

/// Checks recovery time percentiles against their limits. Returns two lists of messages: one for
/// limits that are definitely exceeded, and one for limits with too few samples to check.
#[must_use]
pub fn check_recovery_bounds(
    bounds: RecoveryBounds,
    all: &Histogram,
) -> (Vec<String>, Vec<String>) {
    let mut broken = Vec::new();
    let mut open = Vec::new();
    for (name, part, bound) in percentiles(bounds) {
        let count = all.count();
        let needed = min_samples(part);
        if count < needed {
            let reason = format!(
                "this percentile requires at least {needed} recoveries, but only {count} were measured"
            );
            open.push(format!("{name} was not checked: {reason}; run more seeds"));
        } else if is_exceeded(all, part, bound) {
            let found = format_time(all.quantile_upper_bound(part).unwrap_or_default());
            let bound = format_time(bound);
            broken.push(format!(
                "{name} of {count} recoveries is {found}, above the limit of {bound}"
            ));
        }
    }
    (broken, open)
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

    fn all(count: u64, millis: u64) -> Histogram {
        let mut all = Histogram::default();
        (0..count).for_each(|_| all.add(millis * 1_000_000));
        all
    }

    #[test]
    fn bound_check_has_no_false_positives() {
        let bound = |millis: u64| RecoveryBounds {
            p99: Some(millis * 1_000_000),
            ..RecoveryBounds::default()
        };
        let (broken, open) = check_recovery_bounds(bound(300), &all(100, 400));
        assert_eq!(broken, ["p99 of 100 recoveries is 0.400s, above the limit of 0.300s"]);
        assert_eq!(open, [""; 0]);
        // A bound that falls inside the percentile's bucket isn't definitely exceeded.
        assert_eq!(check_recovery_bounds(bound(399), &all(100, 400)).0, [""; 0]);
        let (broken, open) = check_recovery_bounds(bound(1), &all(99, 400));
        assert_eq!(broken, [""; 0]);
        let message = "p99 was not checked: this percentile requires at least 100 recoveries, but only 99 were measured; run more seeds";
        assert_eq!(open, [message]);
        // One slow recovery in 200 does not affect the 99th percentile.
        let mut mixed = all(199, 10);
        mixed.merge(&all(1, 400));
        assert_eq!(check_recovery_bounds(bound(300), &mixed).0, [""; 0]);
        assert_eq!(exceeded_bound(bound(300), &mixed), None);
        assert_eq!(exceeded_bound(bound(300), &all(100, 400)), Some(300_000_000));
    }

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
