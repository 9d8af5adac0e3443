//! The run hash, a fingerprint of all events in a run.
//!
//! Two runs with the same events have the same hash, so comparing hashes is a cheap way to check
//! determinism and to confirm that a replay matches its trace. The hash is not cryptographic.
//!
//! A sweep hashes millions of events without ever writing them, so fields are hashed as integers,
//! not as formatted text. The event kind is represented by a hash of its name, which means that
//! adding or reordering kinds doesn't change existing run hashes.

use std::fmt;

use squall_system::Digest;

use crate::codec::KindTable;
use crate::event::Event;
use crate::json::FieldSink;

/// A rolling hash over the events of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunHash(Digest);

impl RunHash {
    /// Creates the hash of an empty run.
    #[must_use]
    pub const fn new() -> Self {
        RunHash(Digest::new())
    }

    /// Feeds the next event into the hash.
    #[inline(always)]
    pub fn update(&mut self, event: &Event) {
        let mut words = WordHasher { digest: self.0.add_pair(event.seq, event.at), pending: None };
        // The kind and the cause share one word. They can't cancel out, because causes are small
        // and kind hashes differ in their upper 32 bits.
        words.add(KindTable::name(&event.kind).hash ^ event.cause);
        event.kind.write(&mut words);
        words.flush();
        self.0 = words.digest;
    }

    /// Returns the hash of the events so far.
    #[inline]
    #[must_use]
    pub fn value(&self) -> u64 {
        self.0.finish()
    }
}

/// Formats the upper 48 bits of a hash as 12 hex digits, for display.
#[must_use]
pub fn format_hash(value: u64) -> String {
    format!("{:012x}", value >> 16)
}

/// A [`FieldSink`] that hashes the fields of one event. It buffers words in pairs, because mixing two
/// words costs the same as mixing one.
struct WordHasher {
    digest: Digest,
    /// A 64-bit word that is waiting to be hashed together with the next one.
    pending: Option<u64>,
}

/// The value that is hashed in place of an omitted field. It spells "absent" in ASCII.
const ABSENT: u64 = 0x6162_7365_6e74;

impl WordHasher {
    #[inline]
    fn add(&mut self, word: u64) {
        match self.pending.take() {
            Some(first) => self.digest = self.digest.add_pair(first, word),
            None => self.pending = Some(word),
        }
    }

    /// Hashes the buffered word, if there is one, without waiting for a second word.
    #[inline]
    fn flush(&mut self) {
        if let Some(last) = self.pending.take() {
            self.digest = self.digest.add_u64(last);
        }
    }
}

impl FieldSink for WordHasher {
    #[inline]
    fn value<const N: usize>(&mut self, _key: &str, _text: impl fmt::Display, words: [u64; N]) {
        words.into_iter().for_each(|word| self.add(word));
    }

    #[inline]
    fn text(&mut self, key: &str, value: &str) {
        self.bytes(key, value.as_bytes());
    }

    #[inline]
    fn bytes(&mut self, _key: &str, value: &[u8]) {
        self.flush();
        self.digest = self.digest.add_bytes(value);
    }

    #[inline]
    fn absent(&mut self) {
        self.add(ABSENT);
    }

    #[inline]
    fn is_hash(&self) -> bool {
        true
    }

    #[inline]
    fn object(&mut self, _key: &str, fields: impl FnOnce(&mut Self)) {
        fields(self);
    }

    #[inline]
    fn list<T>(
        &mut self,
        _key: &str,
        items: impl ExactSizeIterator<Item = T>,
        mut item: impl FnMut(&mut Self, T),
    ) {
        self.add(items.len() as u64);
        items.for_each(|each| item(self, each));
        self.flush();
    }
}

#[cfg(test)]
mod tests {
    use squall_system::HaltReason;

    use super::*;
    use crate::{DiskContents, EventKind, PanicInfo, Violation};

    #[test]
    fn error_text_is_not_hashed_but_its_location_is() {
        let hashes = |place: &str, text: &str| {
            let panic = Box::new(PanicInfo { place: place.into(), message: text.into() });
            let found = Box::new(Violation { message: text.into(), ..Violation::default() });
            let disk = Box::new(DiskContents { refused: Some(text.into()), ..Default::default() });
            let kinds = [
                EventKind::Panic { node: 1, panic },
                EventKind::Halt { node: 1, reason: HaltReason::Library, detail: text.into() },
                EventKind::AssertionFailed { node: 1, name: "a".into(), message: text.into() },
                EventKind::DiskContents { node: 1, found: disk },
                EventKind::Violation { found },
            ];
            kinds.map(|kind| {
                let mut hash = RunHash::new();
                hash.update(&Event { seq: 0, at: 0, cause: Event::NO_CAUSE, kind });
                hash
            })
        };
        assert_eq!(hashes("a.rs:1", "at 0x7f01, pid 4"), hashes("a.rs:1", "at 0x7f92, pid 51"));
        assert_ne!(hashes("a.rs:1", "text"), hashes("a.rs:2", "text"));
    }
}
