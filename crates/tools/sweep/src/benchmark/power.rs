//! Compares two benchmark results to find bugs that have become harder or easier to detect.
//!
//! The number of seeds until detection has a long tail: the slowest of twenty trials can take ten
//! times the median. Rows are therefore compared with the rank statistic of *Mann and Whitney
//! (1947)*: the fraction of (old, new) trial pairs in which the new trial needed more seeds, with
//! ties counting half. For two samples of twenty trials from the same distribution, this fraction
//! exceeds 80 % less than once in a thousand comparisons.

use super::{BenchmarkResults, BugTrials};

/// The percentage of pairs that must move in one direction for a row to count as changed.
const CHANGED_PERCENT: u64 = 80;

/// Rows with fewer trials aren't compared by rank, because the result would be mostly noise.
const MIN_TRIALS: usize = 8;

/// How the detection of a bug changed between two benchmark results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeKind {
    /// Detection takes significantly more seeds than before.
    Harder,
    /// Detection takes significantly fewer seeds than before.
    Easier,
    /// The row is missing from the new results.
    Missing,
    /// The bug was detected before, but no trial detects it now.
    NoLongerDetected,
}

/// A significant change in one row of the benchmark.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DetectionChange {
    /// The ID of the injected bug.
    pub flaw: String,
    /// The name of the scenario.
    pub scenario: String,
    /// The kind of change.
    pub change: ChangeKind,
    /// The old median number of seeds until detection, or `None` if the median trial missed the
    /// bug.
    pub before: Option<u64>,
    /// The new median number of seeds until detection, or `None` if the median trial missed the bug
    /// or the row is missing.
    pub now: Option<u64>,
}

/// Returns the rows of `before` that changed significantly in `now`, in their original order.
#[must_use]
pub fn compare(before: &BenchmarkResults, now: &BenchmarkResults) -> Vec<DetectionChange> {
    let change = |old: &BugTrials| {
        let same = |new: &&BugTrials| new.flaw == old.flaw && new.scenario == old.scenario;
        let new = now.rows.iter().find(same);
        let change = match new {
            None => Some(ChangeKind::Missing),
            Some(new) if new.detections() == 0 && old.detections() > 0 => {
                Some(ChangeKind::NoLongerDetected)
            }
            Some(new) => compare_by_rank(old, new),
        };
        change.map(|change| DetectionChange {
            flaw: old.flaw.clone(),
            scenario: old.scenario.clone(),
            change,
            before: old.seeds().median,
            now: new.and_then(|new| new.seeds().median),
        })
    };
    before.rows.iter().filter_map(change).collect()
}

fn compare_by_rank(old: &BugTrials, new: &BugTrials) -> Option<ChangeKind> {
    if old.hunts.len() < MIN_TRIALS || new.hunts.len() < MIN_TRIALS {
        return None;
    }
    let seeds = |row: &BugTrials| -> Vec<u64> {
        let trials = row.hunts.iter();
        trials.map(|trial| trial.found.as_ref().map_or(u64::MAX, |_| trial.seeds)).collect()
    };
    let (old, new) = (seeds(old), seeds(new));
    let pairs = 2 * (old.len() * new.len()) as u64;
    let score = |a: u64, b: u64| u64::from(b > a) + u64::from(b >= a);
    let more: u64 = old.iter().map(|&a| new.iter().map(|&b| score(a, b)).sum::<u64>()).sum();
    if more * 100 > pairs * CHANGED_PERCENT {
        Some(ChangeKind::Harder)
    } else if more * 100 < pairs * (100 - CHANGED_PERCENT) {
        Some(ChangeKind::Easier)
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::{row, table};
    use super::*;

    fn change(before: &[u64], now: &[u64]) -> Option<ChangeKind> {
        let found = compare(&table(vec![row("a", before)]), &table(vec![row("a", now)]));
        found.first().map(|found| found.change)
    }

    #[test]
    fn similar_distributions_are_not_a_change() {
        let some = [1, 4, 2, 9, 30, 3, 5, 7, 2, 12];
        let others = [2, 3, 1, 11, 22, 4, 8, 6, 1, 15];
        assert_eq!(change(&some, &some), None);
        assert_eq!(change(&some, &others), None);
        assert_eq!(change(&[1; 10], &[1; 10]), None);
    }

    #[test]
    fn tenfold_difference_is_reported_in_both_directions() {
        let few = [1, 4, 2, 9, 30, 3, 5, 7, 2, 12];
        let many = [20, 14, 25, 90, 31, 33, 52, 70, 28, 0];
        assert_eq!(change(&few, &many), Some(ChangeKind::Harder));
        assert_eq!(change(&many, &few), Some(ChangeKind::Easier));
        assert_eq!(change(&few[..7], &many), None, "seven trials are too few to compare");
    }

    #[test]
    fn lost_detection_is_reported_regardless_of_sample_size() {
        assert_eq!(change(&[3], &[0]), Some(ChangeKind::NoLongerDetected));
        let found = compare(&table(vec![row("a", &[3])]), &table(vec![row("b", &[3])]));
        assert_eq!(
            (found[0].change, found[0].before, found[0].now),
            (ChangeKind::Missing, Some(3), None)
        );
    }
}
