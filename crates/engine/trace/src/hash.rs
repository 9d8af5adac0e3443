//! When are two runs the same? When every field of every event is the same: their rolling hashes are
//! equal then.
//!
//! The hash takes the fields as they are in memory, never their text, because a sweep hashes
//! millions of events and writes none. Each form of a field ([`crate::form`]) gives the numbers that
//! distinguish one value from another. The kind of an event is a hash of its name.

use std::fmt;

use squall_history::json::Sink;
use squall_system::Digest;

use crate::event::Event;
use crate::line::KindTable;

/// The rolling hash of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunHash(Digest);

impl RunHash {
    /// The hash of a run without events.
    #[must_use]
    pub const fn new() -> Self {
        RunHash(Digest::new())
    }

    /// Adds the next event.
    #[inline(always)]
    pub fn event(&mut self, event: &Event) {
        let mut words = Words { digest: self.0.pair(event.seq, event.at), odd: None };
        // One number for both: causes are small, and names differ in their upper bits.
        words.add(KindTable::name(&event.kind).hash ^ event.cause);
        event.kind.write(&mut words);
        words.flush();
        self.0 = words.digest;
    }

    /// The hash so far.
    #[inline]
    #[must_use]
    pub fn value(&self) -> u64 {
        self.0.finish()
    }
}

/// A hash as people see it: the upper 48 bits, as 12 hex digits.
#[must_use]
pub fn hash_text(value: u64) -> String {
    format!("{:012x}", value >> 16)
}

/// The numbers of an event, hashed in pairs: two at the price of one.
struct Words {
    digest: Digest,
    /// A number that waits for the next one.
    odd: Option<u64>,
}

/// Replaces a field that is left out: a number that no field has (ASCII `absent`).
const ABSENT: u64 = 0x6162_7365_6e74;

impl Words {
    #[inline]
    fn add(&mut self, word: u64) {
        match self.odd.take() {
            Some(first) => self.digest = self.digest.pair(first, word),
            None => self.odd = Some(word),
        }
    }

    /// Hashes a number that waits.
    #[inline]
    fn flush(&mut self) {
        if let Some(last) = self.odd.take() {
            self.digest = self.digest.u64(last);
        }
    }
}

impl Sink for Words {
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
        self.digest = self.digest.bytes(value);
    }

    #[inline]
    fn absent(&mut self) {
        self.add(ABSENT);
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
