//! The state after each index, as the first node reports it. Applied entries and snapshots report
//! the same states; two invariants ask whether they agree.

use squall_system::{NodeId, Note};

use crate::by_index::ByIndex;
use crate::findings::NodeNote;

/// The state after an index, as one node reports it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReportedState {
    /// The term of the entry at the index; 0 if only a state was reported.
    pub(crate) term: u64,
    /// The hash of the state after it.
    pub(crate) digest: u64,
    /// Whether a snapshot holds it, and the node did not apply its way there.
    pub(crate) is_snapshot: bool,
    /// The node.
    pub(crate) node: NodeId,
    /// The event.
    pub(crate) seq: u64,
}

/// Two reports that cannot both be right.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mismatch {
    /// The index.
    pub(crate) index: u64,
    /// The first report.
    pub(crate) old: ReportedState,
    /// The new report.
    pub(crate) new: ReportedState,
}

impl Mismatch {
    /// Whether the entries differ, and not only the states after them.
    pub(crate) fn terms_differ(&self) -> bool {
        let (old, new) = (self.old.term, self.new.term);
        old != new && old != 0 && new != 0
    }

    /// Nodes and events that prove it.
    pub(crate) fn proof(&self) -> [(NodeId, u64); 2] {
        [(self.old.node, self.old.seq), (self.new.node, self.new.seq)]
    }
}

/// The states of a run.
#[derive(Debug, Default)]
pub(crate) struct States {
    /// By index, from 1.
    pub(crate) reports: ByIndex<Option<ReportedState>>,
}

impl States {
    /// Whether no node reported any.
    pub(crate) fn is_empty(&self) -> bool {
        self.reports.last_index() == 0
    }

    /// The hash of the state after the entry at `index`, if a node reported one.
    pub(crate) fn digest_at(&self, index: u64) -> Option<u64> {
        self.reports.get(index).copied().flatten().map(|reports| reports.digest)
    }

    /// The event that first reported the state after the entry at `index`.
    pub(crate) fn reported_at(&self, index: u64) -> Option<u64> {
        self.reports.get(index).copied().flatten().map(|reports| reports.seq)
    }

    /// Takes in a note, and returns what it contradicts.
    pub(crate) fn observe(&mut self, event: NodeNote<'_>) -> Option<Mismatch> {
        let (index, term, digest, is_snapshot) = match *event.note {
            Note::Apply { index, term, digest } => (index, term, digest, false),
            Note::SnapshotTaken { index, term, digest }
            | Note::SnapshotInstalled { index, term, digest } => (index, term, digest, true),
            Note::Recovered { snapshot_index, snapshot_digest, .. } if snapshot_digest != 0 => {
                (snapshot_index, 0, snapshot_digest, true)
            }
            _ => return None,
        };
        let new = ReportedState { term, digest, is_snapshot, node: event.node, seq: event.seq };
        let old = self.reports.slot(index)?.get_or_insert(new);
        let mismatch = Mismatch { index, old: *old, new };
        if old.term == 0 {
            old.term = term;
        }
        (mismatch.terms_differ() || mismatch.old.digest != digest).then_some(mismatch)
    }
}
