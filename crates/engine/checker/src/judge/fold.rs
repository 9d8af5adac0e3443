//! How is a long run judged in little memory? The judge drops what is decided.
//!
//! * Of the history: operations that are linearizable and took effect once ([`squall_history::fold`]).
//! * Of the log: what was reported of indexes that no node holds any more.
//!
//! **Invariant:** a judge that has folded can only confirm. If it finds anything, or needs anything that it
//! has dropped, its verdict is unknown, and a judge that keeps everything must see the run.

use std::ops::RangeInclusive;

use squall_history::linearizability::{Decision, Limits, decide};
use squall_history::{History, HistoryBuilder};
use squall_trace::Verdict;

use super::{Judge, has_success};
use crate::by_index::{Needed, Table};
use crate::invariants::exactly_once;

/// The newest operations, which are never dropped: they show whether a cut is in the right place.
const OPERATIONS_RECENT: usize = 1024;

/// Indexes that are kept before and after a node's log, at least.
const INDEXES_MARGIN: u64 = 256;

/// What a judge knows of its last fold.
#[derive(Debug, Default)]
pub(super) struct Folded {
    /// How many operations remained.
    operations: usize,
    /// The logs of the nodes. A crash may undo a snapshot that a node has installed since.
    logs: Vec<RangeInclusive<u64>>,
}

impl Judge {
    /// Drops what is decided, here and in `history`. Only for the time of the storm. From now on
    /// [`Judge::finish`] says `Pass` or `Unknown`, never `Fail`.
    ///
    /// A node that starts again may find `compacted_max` entries on its disk that it had compacted. If it
    /// finds more, the run may not be confirmed.
    pub fn fold(&mut self, history: &mut HistoryBuilder, limits: Limits, compacted_max: u64) {
        let mut folded = self.folded.take().unwrap_or_default();
        // What cannot be cut is tried again only when the history has doubled.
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

    /// Whether [`Judge::fold`] was called.
    #[must_use]
    pub fn has_folded(&self) -> bool {
        self.folded.is_some()
    }

    /// Whether nothing was found so far, and nothing that was dropped was needed.
    #[must_use]
    pub fn may_pass(&self) -> bool {
        self.violations().is_empty() && !self.tables().iter().any(|table| table.has_missed())
    }

    /// Of how many indexes of the log it holds something.
    #[must_use]
    pub fn retained(&self) -> usize {
        self.tables().iter().map(|table| table.retained()).max().unwrap_or(0)
    }

    /// The verdict of a judge that has folded, after the checks of the end.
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

    /// The indexes that each node may report, also one that is down.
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

/// What is needed of a log that is committed up to `commit`, if nodes hold `ranges` of it.
fn needed(ranges: Vec<RangeInclusive<u64>>, commit: u64) -> Needed {
    let current = ranges.iter().filter(|range| *range.end() >= commit);
    let first = current.map(|range| *range.start()).fold(commit, u64::min);
    Needed { base: first.saturating_sub(1), ranges }
}
