//! The in-memory Raft log, which serves all of the library's reads.
//!
//! Entries are contiguous: position `i` holds index `base.index + 1 + i`. The term of the entry
//! just before the first is retained for the log matching check (*Raft §5.3*).

use std::collections::VecDeque;

use raft::eraftpb::Entry;

/// The index and term of a log entry. The default value is the position before the first entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LogPosition {
    pub(crate) index: u64,
    pub(crate) term: u64,
}

/// The contiguous entries that follow a base position.
#[derive(Debug, Default)]
pub(super) struct MemLog {
    base: LogPosition,
    entries: VecDeque<Entry>,
}

/// Returns the approximate memory used by an entry, in bytes.
pub(crate) fn entry_bytes(entry: &Entry) -> u64 {
    (size_of::<Entry>() + entry.data.len() + entry.context.len()) as u64
}

impl MemLog {
    /// Creates an empty log that continues after `base`.
    pub(super) fn new(base: LogPosition) -> Self {
        MemLog { base, ..MemLog::default() }
    }

    /// Returns the position just before the first entry.
    pub(super) fn base(&self) -> LogPosition {
        self.base
    }

    pub(super) fn first_index(&self) -> u64 {
        self.base.index + 1
    }

    pub(super) fn last_index(&self) -> u64 {
        self.base.index + self.entries.len() as u64
    }

    /// Returns the first index such that the entries before it occupy at least `bytes` bytes. If
    /// the whole log is smaller than that, returns the last index plus one.
    pub(super) fn index_after_prefix(&self, bytes: u64) -> u64 {
        let mut sum = 0;
        let mut index = self.first_index();
        for entry in &self.entries {
            if sum >= bytes {
                break;
            }
            sum += entry_bytes(entry);
            index += 1;
        }
        index
    }

    /// Returns the first index of the longest run of entries that ends at `end` and occupies at
    /// most `bytes` bytes.
    pub(super) fn suffix_start(&self, end: u64, bytes: u64) -> u64 {
        let mut sum = 0;
        for index in (self.first_index()..=end).rev() {
            sum += self.get(index).map_or(0, entry_bytes);
            if sum > bytes {
                return index + 1;
            }
        }
        self.first_index().min(end + 1)
    }

    pub(super) fn last(&self) -> LogPosition {
        match self.entries.back() {
            Some(entry) => LogPosition { index: entry.index, term: entry.term },
            None => self.base,
        }
    }

    pub(super) fn get(&self, index: u64) -> Option<&Entry> {
        let position = index.checked_sub(self.first_index())?;
        let entry = self.entries.get(usize::try_from(position).ok()?);
        debug_assert!(
            entry.is_none_or(|entry| entry.index == index),
            "index {index} holds {entry:?}"
        );
        entry
    }

    /// Returns the term at `index`, if it is between the base and the last entry.
    pub(super) fn term(&self, index: u64) -> Option<u64> {
        if index == self.base.index {
            return Some(self.base.term);
        }
        self.get(index).map(|entry| entry.term)
    }

    /// Iterates over the entries in `low..high`. Panics if any of them is not in the log.
    pub(super) fn range(&self, low: u64, high: u64) -> impl Iterator<Item = &Entry> {
        let first = self.first_index();
        let end = self.last_index() + 1;
        assert!(
            first <= low && low <= high && high <= end,
            "range {low}..{high} is outside the log {first}..{end}"
        );

        let position = |index: u64| usize::try_from(index - first).expect("position fits in usize");
        self.entries.range(position(low)..position(high))
    }

    /// Appends entries, replacing all existing entries at or after the index of the first new one
    /// (*Raft §5.3*).
    pub(super) fn append(&mut self, entries: Vec<Entry>) {
        let Some(first) = entries.first().map(|entry| entry.index) else { return };
        assert!(first > self.base.index, "entry {first} is at or below base {}", self.base.index);
        assert!(
            first <= self.last_index() + 1,
            "entry {first} leaves a gap after {}",
            self.last_index()
        );

        let keep = usize::try_from(first - self.first_index()).expect("position fits in usize");
        self.entries.truncate(keep);

        for (offset, entry) in (0u64..).zip(&entries) {
            assert!(entry.index == first + offset, "entry {} is out of order", entry.index);
        }
        self.entries.extend(entries);

        let last = self.last().index;
        let end = self.last_index();
        assert!(last == end, "the last entry has index {last}, expected {end}");
    }

    /// Drops the entries before `first_index`, which may be at most one past the last index.
    pub(super) fn compact(&mut self, first_index: u64) {
        if first_index <= self.first_index() {
            return;
        }

        let index = first_index - 1;
        let last = self.last_index();
        let Some(term) = self.term(index) else {
            panic!("cannot compact through index {index}, which is past the end of the log")
        };

        let count = usize::try_from(index - self.base.index).expect("count fits in usize");
        self.entries.drain(..count);
        self.base = LogPosition { index, term };

        let end = self.last_index();
        assert!(end == last, "compaction moved the end of the log from {last} to {end}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, term: u64) -> Entry {
        Entry { index, term, ..Entry::default() }
    }

    #[test]
    fn a_conflicting_tail_is_replaced() {
        let mut log = MemLog::default();
        log.append(vec![entry(1, 1), entry(2, 1), entry(3, 1)]);
        log.append(vec![entry(2, 2)]);
        assert_eq!(log.last(), LogPosition { index: 2, term: 2 });
        assert_eq!(log.term(1), Some(1));
        assert_eq!(log.term(3), None);
    }

    #[test]
    fn compaction_remembers_the_term_before_the_first_entry() {
        let mut log = MemLog::default();
        log.append(vec![entry(1, 1), entry(2, 2), entry(3, 2)]);
        log.compact(3);
        assert_eq!((log.first_index(), log.last_index(), log.term(2)), (3, 3, Some(2)));
        assert_eq!(log.get(2), None);
        log.compact(4);
        assert_eq!((log.first_index(), log.last_index(), log.term(3)), (4, 3, Some(2)));
    }

    #[test]
    fn prefix_and_suffix_are_found_by_size() {
        let mut log = MemLog::default();
        log.append((1..=5).map(|index| entry(index, 1)).collect());
        let one = entry_bytes(&entry(1, 1));
        for (bytes, first) in [(0, 5), (one, 4), (3 * one - 1, 3), (u64::MAX, 1)] {
            assert_eq!(log.suffix_start(4, bytes), first, "{bytes} bytes");
        }
        for (bytes, first) in [(0, 1), (1, 2), (one, 2), (one + 1, 3), (u64::MAX, 6)] {
            assert_eq!(log.index_after_prefix(bytes), first, "{bytes} bytes");
        }
    }

    #[test]
    #[should_panic(expected = "leaves a gap")]
    fn appending_after_a_gap_panics() {
        MemLog::default().append(vec![entry(2, 1)]);
    }
}
