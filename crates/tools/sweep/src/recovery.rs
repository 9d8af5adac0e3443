//! Recovery time statistics, and their comparison with a scenario's `[expect] recovery` bounds.
//!
//! A recovery lasts from when the cluster can make progress again until its first response.
//! Durations are stored in a [`squall_trace::Histogram`], so that results can be merged exactly. A
//! reported percentile is the upper edge of its bucket, but a bound only counts as exceeded if the
//! lower edge is above the bound. The check can therefore miss a percentile that is up to 12.5%
//! over its bound, but it has no false positives.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_scenario::RecoveryBounds;
use squall_trace::Histogram;
use squall_trace::text::time;

use crate::summary::SweepSummary;

/// Recovery time statistics across many runs. Times are in simulated nanoseconds, rounded up by at
/// most 12.5%.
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

/// The run with the longest recovery.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SlowestRecovery {
    /// The recovery time in simulated nanoseconds, rounded up by at most 12.5%.
    pub t: u64,
    /// The seed of the run.
    pub seed: u64,
}

impl SlowestRecovery {
    /// Returns the slower of two runs, preferring the lower seed in a tie.
    #[must_use]
    pub fn slower(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        let both = one.into_iter().chain(other);
        both.max_by_key(|slowest| (slowest.t, Reverse(slowest.seed)))
    }
}

/// Returns the minimum sample size for checking a percentile, given in thousandths. With fewer
/// samples, one slow recovery would decide the result.
fn min_samples(part: u64) -> u64 {
    match part {
        1_000 => 1,
        990 => 100,
        _ => 20,
    }
}

/// Checks recovery times against their bounds. Returns two lists of messages: the bounds that are
/// definitely exceeded, and those with too few samples to check.
#[must_use]
pub fn check_recovery_bounds(
    bounds: RecoveryBounds,
    all: &Histogram,
) -> (Vec<String>, Vec<String>) {
    let (mut broken, mut open) = (Vec::new(), Vec::new());
    for (name, part, bound) in bounds.iter() {
        let (count, needed) = (all.count(), min_samples(part));
        if count < needed {
            let reason = format!(
                "this percentile requires at least {needed} recoveries, but only {count} were measured"
            );
            open.push(format!("{name} was not checked: {reason}; run more seeds"));
        } else if all.quantile_lower_bound(part).is_some_and(|min| min > bound) {
            let (found, bound) =
                (time(all.quantile_upper_bound(part).unwrap_or_default()), time(bound));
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
            p50: all.quantile_upper_bound(500)?,
            p99: all.quantile_upper_bound(990)?,
            max: all.quantile_upper_bound(1_000)?,
            buckets: all.buckets().collect(),
        })
    }

    /// Computes the statistics across all scenarios of a sweep, or returns `None` if there were no
    /// recoveries.
    #[must_use]
    pub fn from_summary(summary: &SweepSummary) -> Option<Self> {
        let each = summary.scenarios.iter().filter_map(|scenario| scenario.recovery.as_ref());
        RecoveryStats::from_histogram(&each.fold(Histogram::default(), |mut all, one| {
            all.merge(&one.histogram());
            all
        }))
    }

    /// Returns the recovery times as a histogram.
    #[must_use]
    pub fn histogram(&self) -> Histogram {
        Histogram::from_buckets(self.buckets.clone())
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
        assert_eq!(broken, ["p99 of 100 recoveries is 0.402s, above the limit of 0.300s"]);
        assert_eq!(open, [""; 0]);
        // A bound that falls inside the percentile's bucket isn't definitely exceeded.
        assert_eq!(check_recovery_bounds(bound(399), &all(100, 400)).0, [""; 0]);
        let (broken, open) = check_recovery_bounds(bound(1), &all(99, 400));
        assert_eq!(broken, [""; 0]);
        let message = "p99 was not checked: this percentile requires at least 100 recoveries, but only 99 were measured; run more seeds";
        assert_eq!(open, [message]);
        // One slow recovery in 200 affects the maximum but not the 99th percentile.
        let mut mixed = all(199, 10);
        mixed.merge(&all(1, 400));
        assert_eq!(check_recovery_bounds(bound(300), &mixed).0, [""; 0]);
        let max = RecoveryBounds { max: Some(300_000_000), ..RecoveryBounds::default() };
        assert_eq!(check_recovery_bounds(max, &mixed).0.len(), 1);
    }

    #[test]
    fn slowest_recovery_is_order_independent() {
        let slow = |t, seed| Some(SlowestRecovery { t, seed });
        for (one, other) in [(slow(5, 9), slow(5, 3)), (slow(5, 3), slow(4, 1))] {
            assert_eq!(SlowestRecovery::slower(one, other), slow(5, 3));
            assert_eq!(SlowestRecovery::slower(other, one), slow(5, 3));
        }
        assert_eq!(SlowestRecovery::slower(None, slow(1, 1)), slow(1, 1));
    }
}
