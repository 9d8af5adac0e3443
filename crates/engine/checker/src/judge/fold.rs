//! Pruning of checker state in long runs.

use std::ops::RangeInclusive;

use squall_history::linearizability::{Decision, Limits, decide};
use squall_history::{History, HistoryBuilder};
use squall_trace::Verdict;

use super::{Judge, has_success};
use crate::by_index::{Needed, Table};
use crate::invariants::exactly_once;

/// The number of most recent operations that are never pruned. They are used to validate the point
/// at which the history is split.
const OPERATIONS_RECENT: usize = 1024;

/// The minimum number of indexes to retain on either side of each node's log.
const INDEXES_MARGIN: u64 = 256;

/// The state after the most recent pruning.
#[derive(Debug, Default)]
pub(super) struct Folded {
    /// The number of operations that remained in the history.
    operations: usize,
    /// The index ranges of the nodes' logs. They are retained for one more round, because a crash
    /// can undo a snapshot that was installed since.
    logs: Vec<RangeInclusive<u64>>,
}

impl Judge {
    /// Discards state that is no longer needed, both in the checker and in `history`. Call this
    /// only during the fault phase.
    ///
    /// Afterwards, [`finish`](Self::finish) returns `Pass` or `Unknown`, but never `Fail`.
    ///
    /// `compacted_max` is the number of already compacted entries that a node may still find on its
    /// disk when it restarts. If it finds more, the verdict may be `Unknown`.
    pub fn fold(&mut self, history: &mut HistoryBuilder, limits: Limits, compacted_max: u64) {
        let mut folded = self.folded.take().unwrap_or_default();
        // Wait until the history has doubled, so that the cost stays amortized even if nothing can
        // be pruned.
        if history.retained() >= 2 * folded.operations + OPERATIONS_RECENT {
            history.fold(OPERATIONS_RECENT, limits, &mut |decided| {
                exactly_once::find(decided, &mut self.findings);
                self.durability.fold_writes(decided);
            });
            folded.operations = history.retained();
        }
        let logs = self.logs(compacted_max);
        let needed = needed([&logs[..], &folded.logs].concat(), self.committed.last_index());
        self.committed.entries.fold(&needed);
        self.states.reports.fold(&needed);
        self.log_matching.entries.fold(&needed);
        self.durability.fold_log(needed.base);
        self.folded = Some(Folded { logs, ..folded });
    }

    /// Returns `true` if [`prune`](Self::prune) has been called.
    #[must_use]
    pub fn has_folded(&self) -> bool {
        self.folded.is_some()
    }

    /// Returns `true` if the run can still pass: no violation has been found, and no check has
    /// needed a pruned record.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        self.violations().is_empty() && !self.tables().iter().any(|table| table.has_missed())
    }

    /// Returns the number of log indexes for which the checker holds records.
    #[must_use]
    pub fn retained(&self) -> usize {
        self.tables().iter().map(|table| table.retained()).max().unwrap_or(0)
    }

    /// Returns the verdict of a pruned checker, which is `Pass` or `Unknown`.
    pub(super) fn confirm(&self, history: &History, limits: Limits) -> Verdict {
        let Judge { durability, configuration, committed, states, .. } = self;
        let is_durable = self.stopped || durability.holds_folded(configuration, committed, states);
        let doubt = match self.violations().first() {
            Some(violation) => violation.signature(),
            None if !self.may_pass() => "a node came back to an index that was dropped".to_owned(),
            None if !is_durable => "the disks may lack what was dropped".to_owned(),
            None if has_success(history) && decide(history, limits) == Decision::Yes => {
                return Verdict::Pass;
            }
            None => "the rest of the history is not explained".to_owned(),
        };
        Verdict::Unknown(format!("the run was not confirmed ({doubt})"))
    }

    fn tables(&self) -> [&dyn Table; 3] {
        [&self.committed.entries, &self.states.reports, &self.log_matching.entries]
    }

    /// Returns the ranges of log indexes that the nodes may still report, including nodes that are
    /// down.
    fn logs(&self, compacted_max: u64) -> Vec<RangeInclusive<u64>> {
        let logs = self.replicas.iter().flat_map(|(_, node)| [&node.log, &node.last_life]);
        let ranges = logs.map(|log| {
            log.base_index().saturating_sub(compacted_max.max(INDEXES_MARGIN))
                ..=log.last_index() + INDEXES_MARGIN
        });
        let mut ranges: Vec<_> = ranges.collect();
        ranges.dedup();
        ranges
    }
}

/// Computes the indexes to retain, given the cluster's commit index and the `ranges` that nodes may
/// still report.
fn needed(ranges: Vec<RangeInclusive<u64>>, commit: u64) -> Needed {
    let current = ranges.iter().filter(|range| *range.end() >= commit);
    let first = current.map(|range| *range.start()).fold(commit, u64::min);
    Needed { base: first.saturating_sub(1), ranges }
}
