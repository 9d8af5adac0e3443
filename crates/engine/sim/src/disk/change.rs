//! One change of a file's content that is not durable, and how to undo and redo it.
//!
//! One copy of the bytes is enough. A write keeps what it overwrote, an append nothing but the
//! old length, a truncation what it cut off. Undoing a write uncovers just what it had written, so
//! that it can be applied again.

use super::Loss;
use super::fate::{OperationDraws, Survival, Tear};

/// A change that is not durable.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) draws: OperationDraws,
    pub(super) state: State,
    /// Whether a lying sync has called the change durable.
    pub(super) promised: bool,
    pub(super) kind: Kind,
}

/// Whether a change will become durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// A sync will make the change durable.
    Dirty,
    /// It is durable, but an earlier one is not.
    Settled,
    /// A failed sync has dropped it: it is shown, and no sync will make it durable.
    Dropped,
}

/// What was changed.
#[derive(Clone, Debug)]
pub(super) enum Kind {
    /// Bytes were written from `start` to `end`.
    Write {
        start: usize,
        end: usize,
        /// The file's length before.
        old_len: usize,
        /// The bytes from `start` on before the write; empty for an append. Once undone: the bytes
        /// that were written.
        bytes: Vec<u8>,
    },
    /// The file was cut to `len`.
    Truncate {
        len: usize,
        /// The bytes that were cut off.
        tail: Vec<u8>,
    },
}

impl Kind {
    /// Bytes that were written.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Kind::Write { start, end, .. } => (end - start) as u64,
            Kind::Truncate { .. } => 0,
        }
    }

    /// Takes the change back, the last one first.
    pub(super) fn undo(&mut self, data: &mut Vec<u8>) {
        match self {
            Kind::Write { start, end, old_len, bytes } => {
                let expected = (*old_len).max(*end);
                assert_eq!(data.len(), expected, "the last change is undone first");
                let written = data[*start..*end].to_vec();
                data[*start..*start + bytes.len()].copy_from_slice(bytes);
                data.truncate(*old_len);
                assert_eq!(data.len(), *old_len, "a write that is undone leaves no trace");
                *bytes = written;
            }
            Kind::Truncate { len, tail } => {
                assert_eq!(data.len(), *len, "the last change is undone first");
                assert!(!tail.is_empty(), "a cut to {len} bytes took nothing");
                data.append(tail);
            }
        }
    }

    /// How many sectors it concerns, each of which may survive alone.
    pub(super) fn sectors(&self, sector: usize) -> usize {
        match self {
            Kind::Write { start, bytes, .. } => {
                (start + bytes.len()).div_ceil(sector) - start / sector
            }
            Kind::Truncate { .. } => 1,
        }
    }

    /// Applies the change again, to a file in which earlier changes may be missing. Whether all
    /// of it survived.
    pub(super) fn redo(
        &self,
        survival: Survival,
        sector: usize,
        data: &mut Vec<u8>,
        loss: &mut Loss,
    ) -> bool {
        match (self, survival) {
            (Kind::Write { start, bytes, .. }, Survival::Whole) => put(data, *start, bytes),
            (Kind::Write { start, bytes, .. }, Survival::Torn(tear)) => {
                let (all, written) = (self.bytes(), bytes.len() as u64);
                assert!(all == written, "a write of {all} bytes was not undone, but {written}");
                let kept = put_torn(data, *start, bytes, sector, tear);
                loss.lost_bytes += (bytes.len() - kept) as u64;
                loss.torn_writes += u32::from(kept > 0 && kept < bytes.len());
                return kept == bytes.len();
            }
            (Kind::Write { .. }, Survival::Vanished) => {
                loss.lost_bytes += self.bytes();
                return false;
            }
            (Kind::Truncate { len, .. }, Survival::Whole) => data.truncate(*len),
            (Kind::Truncate { .. }, Survival::Torn(_) | Survival::Vanished) => return false,
        }
        true
    }
}

#[inline]
pub(super) fn put(data: &mut Vec<u8>, start: usize, bytes: &[u8]) {
    if start == data.len() {
        data.extend_from_slice(bytes);
        return;
    }
    let end = start + bytes.len();
    if data.len() < end {
        data.resize(end, 0);
    }
    data[start..end].copy_from_slice(bytes);
}

/// Writes those sectors of `bytes` that are spared; returns how many bytes that is.
fn put_torn(data: &mut Vec<u8>, start: usize, bytes: &[u8], sector: usize, tear: Tear) -> usize {
    let end = start + bytes.len();
    let (first, last) = (start / sector, end.div_ceil(sector));
    let mut kept = 0;
    for number in first..last {
        if tear.spares(number, first, last) {
            let from = start.max(number * sector);
            let to = end.min((number + 1) * sector);
            put(data, from, &bytes[from - start..to - start]);
            kept += to - from;
        }
    }
    assert!(kept <= bytes.len(), "{kept} bytes are left of {}", bytes.len());
    kept
}
