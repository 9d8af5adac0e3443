//! The memo table of the depth-first search.
//!
//! A search state is stored in two parts. The first is a 128-bit fingerprint of the key's value and
//! the set of linearized completed operations. The second is a usage count for each group of
//! interchangeable operations with unknown outcomes.
//!
//! Among search states with the same fingerprint, one that has used no more operations from any
//! group *dominates* the other: it can continue in every way that the other can. For example, after
//! counts `[1, 1]` have been visited, `[2, 1]` is skipped but `[0, 2]` is not.
//!
//! A fingerprint collision could make the search skip a search state that it hasn't seen. If
//! fingerprints behave like random numbers, the probability of any collision among ten million
//! search states is below 10^-24.

use crate::linearizability::limits::allocated;

/// The maximum number of recent search states with the same fingerprint that the dominance check
/// examines. Missing an older state only causes repeated work.
const MAX_CHAIN: usize = 256;

/// Marks an empty table slot or the end of a chain.
const NONE: u32 = u32::MAX;

/// A set of visited search states that supports dominance queries.
#[derive(Debug)]
pub(in crate::linearizability) struct Visited {
    /// Maps a fingerprint to its most recent search state, using linear probing.
    table: Vec<(u128, u32)>,
    used: usize,
    /// For each search state, the previous one with the same fingerprint.
    previous: Vec<u32>,
    /// The usage counts of all search states, `width` entries each.
    counts: Vec<u16>,
    width: usize,
}

impl Visited {
    /// Creates an empty set for search states with `width` usage counts.
    pub(in crate::linearizability) fn new(width: usize) -> Visited {
        let table = vec![(0, NONE); 1 << 10];
        Visited { table, used: 0, previous: Vec::new(), counts: Vec::new(), width }
    }

    /// Returns the memory in use, in bytes, including the memory that the next insertion would
    /// allocate.
    pub(in crate::linearizability) fn bytes(&self) -> u64 {
        let table = self.table.len() * size_of::<(u128, u32)>();
        // The allocator may still hold the smaller tables from before each resize, so count them
        // too.
        let tables = table as u64 * if self.is_full() { 4 } else { 2 };
        tables + allocated(&self.previous) + allocated(&self.counts)
    }

    /// Inserts a search state and returns `true`. Returns `false` without inserting it if a stored
    /// state dominates it.
    pub(in crate::linearizability) fn insert(&mut self, key: u128, counts: &[u16]) -> bool {
        assert_eq!(counts.len(), self.width, "expected one count per group");
        if self.is_full() {
            self.grow();
        }

        let pos = self.pos(key);
        let newest = self.table[pos].1;
        let mut other = newest;
        for _ in 0..MAX_CHAIN {
            if other == NONE {
                break;
            }
            let start = other as usize * self.width;
            let theirs = &self.counts[start..start + self.width];
            if theirs.iter().zip(counts).all(|(theirs, ours)| theirs <= ours) {
                return false;
            }
            other = self.previous[other as usize];
        }

        self.used += usize::from(newest == NONE);
        self.table[pos] = (key, self.previous.len() as u32);
        self.previous.push(newest);
        self.counts.extend_from_slice(counts);
        true
    }

    fn is_full(&self) -> bool {
        self.used * 4 >= self.table.len() * 3
    }

    /// Returns the table slot that holds `key`, or the empty slot where it belongs.
    fn pos(&self, key: u128) -> usize {
        let mask = self.table.len() - 1;
        let mut pos = key as usize & mask;
        while self.table[pos].1 != NONE && self.table[pos].0 != key {
            pos = (pos + 1) & mask;
        }
        pos
    }

    fn grow(&mut self) {
        let larger = vec![(0, NONE); self.table.len() * 2];
        for entry in std::mem::replace(&mut self.table, larger) {
            if entry.1 != NONE {
                let pos = self.pos(entry.0);
                self.table[pos] = entry;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lower_counts_dominate_higher_counts() {
        let mut visited = Visited::new(2);
        assert!(visited.insert(7, &[1, 1]));
        assert!(!visited.insert(7, &[1, 1]));
        assert!(!visited.insert(7, &[2, 1]));
        assert!(visited.insert(7, &[0, 2]));
        assert!(visited.insert(8, &[2, 1]));
        assert!(visited.insert(7, &[0, 0]));
        assert!(!visited.insert(7, &[0, 1]));
    }

    #[test]
    fn entries_survive_table_growth() {
        let mut visited = Visited::new(0);
        let key = |n: u128| n.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835) | 1;
        let previous = visited.bytes();
        for n in 0..5_000 {
            assert!(visited.insert(key(n), &[]));
        }
        for n in 0..5_000 {
            assert!(!visited.insert(key(n), &[]));
        }
        assert!(visited.bytes() > previous);
    }
}
