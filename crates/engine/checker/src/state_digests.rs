//! The digest of the state machine at each index, as first reported by any node.
//!
//! Both applied entries and snapshots report digests, and all reports for one index must agree. A
//! mismatch violates state machine safety or, if a snapshot is involved, the snapshot prefix
//! invariant.

use squall_system::{NodeId, RaftEvent};

use crate::index_table::IndexTable;
use crate::violation_log::NodeEvent;

/// The origin of a reported state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    Applied,
    Snapshot,
    /// Recovery after a restart, from a snapshot or from a persistent state machine.
    Recovered,
}

/// One node's report of its state at some index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReportedState {
    /// The term of the entry at that index, if it was reported.
    pub(crate) term: Option<u64>,
    /// The digest of the state after applying the entry, if it was reported.
    pub(crate) digest: Option<u64>,
    pub(crate) source: Source,
    pub(crate) node: NodeId,
    pub(crate) seq: u64,
}

impl ReportedState {
    /// Returns the index and the state that `event` reports, if any.
    pub(crate) fn of(event: NodeEvent<'_>) -> Option<(u64, Self)> {
        let (index, term, digest, source) = match *event.raft_event {
            RaftEvent::Apply { index, term, digest } => (index, term, digest, Source::Applied),
            RaftEvent::SnapshotTaken { index, term, digest }
            | RaftEvent::SnapshotInstalled { index, term, digest } => {
                (index, term, digest, Source::Snapshot)
            }
            RaftEvent::Recovered { snapshot_index, snapshot_digest, .. }
                if snapshot_digest.is_some() =>
            {
                (snapshot_index, None, snapshot_digest, Source::Recovered)
            }
            _ => return None,
        };

        Some((index, ReportedState { term, digest, source, node: event.node, seq: event.seq }))
    }
}

/// Two conflicting reports of the state at the same index.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mismatch {
    pub(crate) index: u64,
    /// The first report for this index.
    pub(crate) old: ReportedState,
    /// The later report, which conflicts with `old`.
    pub(crate) new: ReportedState,
}

impl Mismatch {
    /// Returns the terms of the old and new reports if they differ, which means that the entries
    /// themselves differ. Returns `None` if the terms are equal or either is unknown.
    pub(crate) fn different_terms(&self) -> Option<(u64, u64)> {
        self.old.term.zip(self.new.term).filter(|(old, new)| old != new)
    }

    /// Returns the node and sequence number of both reports.
    pub(crate) fn evidence(&self) -> [(NodeId, u64); 2] {
        [(self.old.node, self.old.seq), (self.new.node, self.new.seq)]
    }
}

/// The first reported state for each log index.
#[derive(Debug, Default)]
pub(crate) struct StateDigests {
    /// The lowest index at which nodes reported different states for the same entry.
    diverged_at: Option<u64>,
    reports: IndexTable<Option<ReportedState>>,
    first_digest: Option<u64>,
    has_changed: bool,
    /// Whether two reports of an applied entry have been compared by their terms, and by their digests.
    has_compared_terms: bool,
    has_compared_digests: bool,
    /// Whether the digest of a snapshot has been compared with another digest.
    has_compared_snapshot: bool,
}

impl StateDigests {
    /// Returns whether the nodes have reported at least two different digests. A constant says nothing
    /// about the state, so its comparisons don't count.
    pub(crate) fn has_changed(&self) -> bool {
        self.has_changed
    }

    /// Returns whether two reports of an applied entry have been compared.
    pub(crate) fn has_compared_entries(&self) -> bool {
        self.has_compared_terms || self.has_compared_digests && self.has_changed
    }

    /// Returns whether the state in a snapshot has been compared with another report.
    pub(crate) fn has_compared_snapshot(&self) -> bool {
        self.has_compared_snapshot && self.has_changed
    }

    /// Returns `true` if no node has reported a state.
    pub(crate) fn is_empty(&self) -> bool {
        self.reports.last_index() == 0
    }

    /// Returns the digest that a correct state has at `index`, if it is known. Once the state
    /// machines have diverged, it is unknown which of them is correct.
    pub(crate) fn digest_at(&self, index: u64) -> Option<u64> {
        if self.diverged_at.is_some_and(|diverged| diverged <= index) {
            return None;
        }
        self.reports.get(index).copied().flatten()?.digest
    }

    /// Returns the sequence number of the first report for `index`, if any.
    pub(crate) fn reported_at(&self, index: u64) -> Option<u64> {
        self.reports.get(index).copied().flatten().map(|reports| reports.seq)
    }

    /// Records a report of the state at `index`. Returns the mismatch if it conflicts with an earlier
    /// report.
    pub(crate) fn observe(&mut self, index: u64, new: ReportedState) -> Option<Mismatch> {
        let ReportedState { term, digest, source, .. } = new;
        self.first_digest = self.first_digest.or(digest);
        self.has_changed |= digest.is_some() && digest != self.first_digest;

        let old = self.reports.slot(index)?.get_or_insert(new);
        let mismatch = Mismatch { index, old: *old, new };

        if old.seq != new.seq {
            let has_digests = old.digest.is_some() && digest.is_some();
            match (old.source, source) {
                (Source::Applied, Source::Applied) => {
                    self.has_compared_terms |= old.term.is_some() && term.is_some();
                    self.has_compared_digests |= has_digests;
                }
                _ => self.has_compared_snapshot |= has_digests,
            }
        }

        // A later report may supply a term or digest that the first one lacked.
        old.term = old.term.or(term);
        old.digest = old.digest.or(digest);

        let digests_differ = mismatch.old.digest.zip(digest).is_some_and(|(old, new)| old != new);
        if mismatch.different_terms().is_some() {
            Some(mismatch)
        } else if digests_differ {
            self.diverged_at = Some(self.diverged_at.map_or(index, |known| known.min(index)));
            Some(mismatch)
        } else {
            None
        }
    }
}
