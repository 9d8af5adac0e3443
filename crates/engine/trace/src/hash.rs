//! The run hash, a fingerprint of all events in a run.
//!
//! Two runs with the same events have the same hash, so comparing hashes is a cheap way to check
//! determinism and to confirm that a replay matches its trace. The hash is not cryptographic.
//!
//! A sweep hashes millions of events without ever writing them, so fields are hashed as integers,
//! not as formatted text. The kind of an event, and the value of every enum in it, is represented by
//! a hash of its name, so adding, removing or reordering variants doesn't change a run's hash. A
//! derived `Hash` would cover the variant's position instead, so no enum in an event may use one.
//!
//! A new field does change the hash. Hashes are therefore only comparable within one build.

use std::hash::Hasher;

use squall_system::Digest;

use crate::codec::KindTable;
use crate::event::Event;

/// A rolling hash over the events of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunHash(u64);

impl RunHash {
    /// Creates the hash of an empty run.
    #[must_use]
    pub const fn new() -> Self {
        RunHash(0)
    }

    /// Returns the hash of a run with these `events`.
    #[must_use]
    pub fn of(events: &[Event]) -> Self {
        let mut hash = RunHash::new();
        events.iter().for_each(|event| hash.update(event));
        hash
    }

    /// Feeds the next event into the hash.
    #[inline(always)]
    pub fn update(&mut self, event: &Event) {
        // Mixing a copy keeps the state in a register.
        let mut hash = *self;
        hash.write_u64(event.at ^ event.seq.rotate_left(40));
        // The kind and the cause share one word. They can't cancel out, because causes are small
        // and kind hashes differ in their upper 32 bits.
        hash.write_u64(KindTable::name(&event.kind).hash ^ event.cause);
        event.kind.hash(&mut hash);
        *self = hash;
    }

    /// Returns the hash of the events so far.
    #[inline]
    #[must_use]
    pub fn value(&self) -> u64 {
        Digest::new().add_u64(self.0).finish()
    }
}

/// Formats the upper 48 bits of a hash as 12 hex digits, for display.
#[must_use]
pub fn format_hash(value: u64) -> String {
    format!("{:012x}", value >> 16)
}

/// Mixes in each integer as one word, so that the hash is the same on all platforms. Every step is a
/// bijection, so runs that differ in a single word always have different hashes.
impl Hasher for RunHash {
    #[inline(always)]
    fn write_u64(&mut self, word: u64) {
        self.0 = (self.0 ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15).rotate_left(29);
    }

    #[inline(always)]
    fn write_u8(&mut self, word: u8) {
        self.write_u64(word.into());
    }

    #[inline(always)]
    fn write_u32(&mut self, word: u32) {
        self.write_u64(word.into());
    }

    #[inline(always)]
    fn write_usize(&mut self, word: usize) {
        self.write_u64(word as u64);
    }

    #[inline]
    fn write(&mut self, bytes: &[u8]) {
        self.write_u64(Digest::new().add_bytes(bytes).finish());
    }

    fn finish(&self) -> u64 {
        self.value()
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
            let found = Box::new(Violation::new(crate::Signature::new("sut", "halt"), text));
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
