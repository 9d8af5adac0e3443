//! A model of a node's log.

use std::collections::VecDeque;

use squall_system::{EntryKind, Note};

/// The metadata of a log entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogEntry {
    pub(crate) term: u64,
    /// A hash of the entry's kind and payload.
    pub(crate) digest: u64,
    /// The sequence number of the event that appended the entry.
    pub(crate) seq: u64,
}

/// A node's in-memory log, reconstructed from its Raft events. Entries up to and including
/// `base_index` have been compacted.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogView {
    base_index: u64,
    base_term: u64,
    /// The sequence number of the event that last changed `base_index`.
    base_seq: u64,
    /// The entries from `base_index + 1` onward.
    entries: VecDeque<LogEntry>,
    /// The index and sequence number of each configuration entry in the log. Committed ones may be
    /// omitted.
    changes: VecDeque<(u64, u64)>,
}

impl LogView {
    /// Creates the empty log of a node whose start event is `seq`.
    pub(crate) fn new(seq: u64) -> LogView {
        LogView { base_seq: seq, ..LogView::default() }
    }

    /// Returns the index of the last entry, or the base index if the log is empty.
    pub(crate) fn last_index(&self) -> u64 {
        self.base_index + self.entries.len() as u64
    }

    /// Returns the index just before the first entry.
    pub(crate) fn base_index(&self) -> u64 {
        self.base_index
    }

    /// Returns `true` if the log has no entries and no compacted prefix.
    pub(crate) fn is_blank(&self) -> bool {
        self.last_index() == 0
    }

    /// Returns the entry at `index`, if it is in the log.
    pub(crate) fn entry(&self, index: u64) -> Option<LogEntry> {
        let place = index.checked_sub(self.base_index + 1)?;
        self.entries.get(usize::try_from(place).ok()?).copied()
    }

    /// Returns the term at `index`, which may be the base index. Returns `None` if the index is
    /// outside the log or its term is unknown.
    pub(crate) fn term_at(&self, index: u64) -> Option<u64> {
        if index == self.base_index {
            let known = index == 0 || self.base_term != 0;
            return known.then_some(self.base_term);
        }
        self.entry(index).map(|entry| entry.term)
    }

    /// Returns the sequence number of the event that appended the entry at `index`. For an index
    /// outside the log, returns that of the event that established the nearer end.
    pub(crate) fn seq_at(&self, index: u64) -> u64 {
        self.entry(index.min(self.last_index())).map_or(self.base_seq, |entry| entry.seq)
    }

    /// Returns the index and sequence number of the first configuration entry after `commit`.
    pub(crate) fn first_change_after(&self, commit: u64) -> Option<(u64, u64)> {
        self.changes.iter().find(|(index, _)| *index > commit).copied()
    }

    fn restart_at(&mut self, base_index: u64, base_term: u64, seq: u64) {
        self.base_index = base_index;
        self.base_term = base_term;
        self.base_seq = seq;
        self.entries.clear();
        self.changes.clear();
    }

    fn truncate(&mut self, from: u64) {
        let kept = from.saturating_sub(self.base_index + 1);
        self.entries.truncate(usize::try_from(kept).unwrap_or(usize::MAX));
        while self.changes.back().is_some_and(|(index, _)| *index >= from) {
            self.changes.pop_back();
        }
    }

    fn append(&mut self, index: u64, entry: LogEntry) {
        if index <= self.base_index {
            return;
        }
        if index > self.last_index() + 1 {
            // The log matching check reports the gap. Continue with a log that starts after it.
            self.restart_at(index - 1, 0, entry.seq);
        }
        self.truncate(index);
        self.entries.push_back(entry);
    }

    fn compact(&mut self, first_index: u64, seq: u64) {
        while self.base_index + 1 < first_index {
            let Some(entry) = self.entries.pop_front() else {
                self.restart_at(first_index - 1, 0, seq);
                return;
            };
            self.base_index += 1;
            (self.base_term, self.base_seq) = (entry.term, seq);
        }
    }

    /// Updates the log with the Raft event whose sequence number is `seq`.
    pub(crate) fn observe(&mut self, seq: u64, note: &Note) {
        match *note {
            Note::Recovered { first_index, base_term, .. } => {
                self.restart_at(first_index.saturating_sub(1), base_term, seq);
            }
            Note::Append { index, term, digest, kind } => {
                self.append(index, LogEntry { term, digest, seq });
                if kind == EntryKind::Conf && index > self.base_index {
                    self.changes.push_back((index, seq));
                }
            }
            Note::Truncate { from } => self.truncate(from),
            Note::Commit { index } => {
                while self.changes.front().is_some_and(|(change, _)| *change <= index) {
                    self.changes.pop_front();
                }
            }
            Note::SnapshotInstalled { index, term, .. } => self.restart_at(index, term, seq),
            Note::Compact { first_index } => self.compact(first_index, seq),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(log: &mut LogView, index: u64, term: u64, kind: EntryKind) {
        log.observe(index, &Note::Append { index, term, kind, digest: index * 10 });
    }

    #[test]
    fn a_log_follows_its_notes() {
        let mut log = LogView::default();
        for index in 1..=5 {
            append(&mut log, index, 1, EntryKind::Command);
        }
        log.observe(6, &Note::Truncate { from: 4 });
        append(&mut log, 4, 2, EntryKind::Command);
        log.observe(7, &Note::Compact { first_index: 3 });
        assert_eq!(log.last_index(), 4);
        assert_eq!(log.term_at(2), Some(1));
        assert_eq!(log.entry(2), None);
        assert_eq!(log.entry(4), Some(LogEntry { term: 2, digest: 40, seq: 4 }));
        assert_eq!([1, 3, 4, 9].map(|index| log.seq_at(index)), [7, 3, 4, 4]);
        log.observe(8, &Note::SnapshotInstalled { index: 9, term: 3, digest: 1 });
        assert_eq!((log.last_index(), log.term_at(9)), (9, Some(3)));
    }

    #[test]
    fn a_change_leaves_with_the_entry_that_makes_it() {
        let with_changes = || {
            let mut log = LogView::default();
            append(&mut log, 1, 1, EntryKind::Conf);
            append(&mut log, 2, 1, EntryKind::Command);
            append(&mut log, 3, 1, EntryKind::Conf);
            log
        };
        let mut log = with_changes();
        assert_eq!(log.first_change_after(0), Some((1, 1)));
        assert_eq!(log.first_change_after(1), Some((3, 3)));
        log.observe(4, &Note::Commit { index: 1 });
        log.observe(5, &Note::Truncate { from: 3 });
        assert_eq!(log.first_change_after(0), None);
        // Installing a snapshot discards the whole log, including entries after the snapshot's
        // index.
        let mut log = with_changes();
        log.observe(4, &Note::SnapshotInstalled { index: 2, term: 1, digest: 1 });
        assert_eq!(log.first_change_after(0), None);
        // An append overwrites an existing entry without an explicit truncation.
        let mut log = with_changes();
        append(&mut log, 1, 2, EntryKind::Command);
        assert_eq!(log.first_change_after(0), None);
    }
}
