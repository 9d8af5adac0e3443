//! The cluster-wide committed log, assembled from the first report of each commit (Raft §5.3,
//! §5.4).

use std::collections::BTreeMap;

use squall_system::{NodeId, RaftEvent};

use crate::index_table::IndexTable;
use crate::replica::{LogEntry, Replica};
use crate::violation_log::NodeEvent;

/// A committed entry, and the event that first reported it as committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommittedEntry {
    pub(crate) index: u64,
    pub(crate) term: u64,
    /// A hash of the entry's kind and payload.
    pub(crate) digest: u64,
    /// The node that first reported the entry as committed.
    pub(crate) node: NodeId,
    /// The sequence number of the event that first reported the entry as committed.
    pub(crate) seq: u64,
}

/// All entries that any node has reported as committed.
#[derive(Debug, Default)]
pub(crate) struct Committed {
    /// The entry at each index, or `None` if the reporting node didn't have it in its log.
    entries: IndexTable<Option<CommittedEntry>>,
    /// Maps a term to the highest entry that was known to be committed in that term. Indexes
    /// increase strictly with the term; terms that add no information are omitted.
    highest: BTreeMap<u64, CommittedEntry>,
}

impl Committed {
    /// Returns the committed entry at `index`, if it is known.
    pub(crate) fn at(&self, index: u64) -> Option<CommittedEntry> {
        self.entries.get(index).copied().flatten()
    }

    /// Returns the highest index that has been reported as committed.
    pub(crate) fn last_index(&self) -> u64 {
        self.entries.last_index()
    }

    /// Returns the highest entry that was reported as committed in a term before `term`.
    pub(crate) fn highest_before(&self, term: u64) -> Option<CommittedEntry> {
        self.highest.range(..term).next_back().map(|(_, entry)| *entry)
    }

    /// Records a commit event. `replica` must already have been updated with the event.
    ///
    /// Returns the node's entry at its new commit index. Returns `None` if that index or a higher
    /// one was already known to be committed in the node's current term or an earlier term.
    pub(crate) fn observe(
        &mut self,
        event: NodeEvent<'_>,
        replica: &Replica,
    ) -> Option<CommittedEntry> {
        let RaftEvent::Commit { index } = *event.raft_event else { return None };
        if index > replica.log.last_index() {
            return None;
        }

        let entry_at = |index| {
            let LogEntry { term, digest, .. } = replica.log.entry(index)?;
            Some(CommittedEntry { index, term, digest, node: event.node, seq: event.seq })
        };
        while self.last_index() < index {
            let index = self.last_index() + 1;
            self.entries.push(entry_at(index));
        }

        let entry = self.at(index)?;
        let before = self.highest.range(..=replica.term).next_back();
        if before.is_some_and(|(_, known)| known.index >= index) {
            return None;
        }

        // The indexes in `highest` must increase with the term, so this entry displaces those of
        // later terms that are no higher.
        while let Some((&term, known)) = self.highest.range(replica.term..).next()
            && known.index <= index
        {
            self.highest.remove(&term);
        }
        self.highest.insert(replica.term, entry);

        entry_at(index)
    }
}
