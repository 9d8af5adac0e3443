//! A prefilter that rejects events by kind.

use std::sync::LazyLock;

use super::{Query, Test};
use crate::event::Kind;
use crate::line::{KindName, KindTable};

/// The names of all event kinds. Cached because building the schema takes about as long as a short
/// run.
pub(super) static KIND_NAMES: LazyLock<Vec<&str>> =
    LazyLock::new(|| Kind::kinds().iter().map(|kind| kind.name).collect());

/// Returns `true` if `kind` equals `family` or belongs to it, as `raft.role` belongs to `raft`.
pub(super) fn is_in_family(kind: &str, family: &str) -> bool {
    let rest = kind.strip_prefix(family);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

/// A fast test for whether any of a set of filters could match an event, based only on the event's
/// kind.
///
/// This is a Bloom filter over kind names with a single hash function, so it has occasional false
/// positives but no false negatives. The default value rejects every event.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sieve([u64; 8]);

impl Sieve {
    /// Extends the prefilter to accept every event kind that `query` could match.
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

    /// Returns `false` if none of the added filters can match an event of this kind.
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
