//! What the cluster has committed, as the first node reports it (*Raft §5.3, §5.4*).

use std::collections::BTreeMap;

use squall_system::{NodeId, Note};

use crate::by_index::ByIndex;
use crate::findings::NodeNote;
use crate::log_view::LogEntry;
use crate::replica::Replica;

/// A committed entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CommittedEntry {
    /// Its index.
    pub(crate) index: u64,
    /// Its term.
    pub(crate) term: u64,
    /// A hash of its kind and content.
    pub(crate) digest: u64,
    /// The node that first called it committed.
    pub(crate) node: NodeId,
    /// The event in which it did.
    pub(crate) seq: u64,
}

/// The committed entries of a run.
#[derive(Debug, Default)]
pub(crate) struct Committed {
    /// By index, from 1; `None` where nobody held the entry when it was called committed.
    pub(crate) entries: ByIndex<Option<CommittedEntry>>,
    /// For a term in which commits became known: the highest entry known by then. Both rise.
    highest: BTreeMap<u64, CommittedEntry>,
}

impl Committed {
    /// The entry committed at an index.
    pub(crate) fn at(&self, index: u64) -> Option<CommittedEntry> {
        self.entries.get(index).copied().flatten()
    }

    /// The highest index called committed.
    pub(crate) fn last_index(&self) -> u64 {
        self.entries.last_index()
    }

    /// The highest entry whose commit was known in a term before `term`.
    pub(crate) fn highest_before(&self, term: u64) -> Option<CommittedEntry> {
        self.highest.range(..term).next_back().map(|(_, entry)| *entry)
    }

    /// Takes in a note; `replica` already has. Returns the entry that the node has there
    /// if no commit as high as that was known in its term.
    pub(crate) fn observe(
        &mut self,
        event: NodeNote<'_>,
        replica: &Replica,
    ) -> Option<CommittedEntry> {
        let Note::Commit { index } = *event.note else { return None };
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
        while let Some((&term, known)) = self.highest.range(replica.term..).next()
            && known.index <= index
        {
            self.highest.remove(&term);
        }
        self.highest.insert(replica.term, entry);
        entry_at(index)
    }
}
