//! A quick test before a filter: most events are of a kind that it cannot match.

use std::sync::LazyLock;

use super::{Query, Test};
use crate::event::Kind;
use crate::line::{KindName, KindTable};

/// The names come from the schema, which takes as long to make as a short run.
pub(super) static KIND_NAMES: LazyLock<Vec<&str>> =
    LazyLock::new(|| Kind::kinds().iter().map(|kind| kind.name).collect());

/// Whether a kind is `family` or belongs to it: `raft.role` belongs to `raft`.
pub(super) fn is_in_family(kind: &str, family: &str) -> bool {
    let rest = kind.strip_prefix(family);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// Kinds of events, as a Bloom filter with one hash: it passes each kind that one of its queries can match, and few
/// others. The default passes none.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sieve([u64; 8]);

impl Sieve {
    /// Lets pass what a query can match.
    pub fn add(&mut self, query: &Query) {
        for name in KIND_NAMES.iter() {
            let can_match = query.terms.iter().all(|term| match &term.test {
                Test::Kind(family) => is_in_family(name, family) == term.wanted,
                _ => true,
            });
            let (word, bit) = place(KindName::new(name));
            self.0[word] |= u64::from(can_match) << bit;
        }
    }

    /// False if no query matches an event of this kind.
    #[inline]
    #[must_use]
    pub fn passes(&self, kind: &Kind) -> bool {
        let (word, bit) = place(KindTable::name(kind));
        self.0[word] >> bit & 1 == 1
    }
}

#[inline]
fn place(name: KindName) -> (usize, u64) {
    ((name.hash >> 6) as usize % 8, name.hash % 64)
}
