use super::Loss;
use super::fate::{OperationDraws, Survival, Tear};

/// An unsynced change to a file's content.
#[derive(Clone, Debug)]
pub(super) struct Change {
    pub(super) draws: OperationDraws,
    pub(super) state: State,
    /// Whether a lying sync reported this change as durable.
    pub(super) promised: bool,
    pub(super) kind: Kind,
}

/// The durability of a change that is still in the undo log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The change is only in the cache. A sync will make it durable.
    Dirty,
    /// The change is durable, but stays in the log because an earlier change may need to be undone.
    Settled,
    /// A failed sync marked the change clean without writing it. It is still visible, but no later
    /// sync will make it durable.
    Dropped,
}

/// The undo record of a change. It stores only the bytes that the change removed from the cache, so
/// an append needs no copy of its data.
#[derive(Clone, Debug)]
pub(super) enum Kind {
    /// A write to the range `start..end`.
    Write {
        start: usize,
        end: usize,
        /// The file's length before the write.
        old_len: usize,
        /// The overwritten bytes, which are none for an append. [`ChangeKind::undo`] replaces them
        /// with the written bytes, so that the write can be reapplied.
        bytes: Vec<u8>,
    },
    /// A truncation to `len` bytes.
    Truncate {
        len: usize,
        /// The bytes that were removed.
        tail: Vec<u8>,
    },
}

impl Kind {
    /// Returns the number of bytes that the change wrote.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            Kind::Write { start, end, .. } => (end - start) as u64,
            Kind::Truncate { .. } => 0,
        }
    }

    /// Reverts the change in `data`. Changes must be undone from newest to oldest.
    pub(super) fn undo(&mut self, data: &mut Vec<u8>) {
        match self {
            Kind::Write { start, end, old_len, bytes } => {
                let expected = (*old_len).max(*end);
                assert_eq!(data.len(), expected, "changes must be undone in reverse order");
                let written = data[*start..*end].to_vec();
                data[*start..*start + bytes.len()].copy_from_slice(bytes);
                data.truncate(*old_len);
                assert_eq!(data.len(), *old_len, "undoing a write must restore the length");
                *bytes = written;
            }
            Kind::Truncate { len, tail } => {
                assert_eq!(data.len(), *len, "changes must be undone in reverse order");
                assert!(!tail.is_empty(), "a truncation to {len} bytes removed nothing");
                data.append(tail);
            }
        }
    }

    /// Returns the number of sectors that an undone change touches.
    pub(super) fn sectors(&self, sector: usize) -> usize {
        match self {
            Kind::Write { start, bytes, .. } => {
                (start + bytes.len()).div_ceil(sector) - start / sector
            }
            Kind::Truncate { .. } => 1,
        }
    }

    /// Reapplies the surviving part of an undone change, and records the rest in `loss`. Returns
    /// whether all of it survived.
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
                assert!(all == written, "a write of {all} bytes has {written} saved bytes; it must be undone first");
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

/// Writes the sectors of `bytes` that survive `tear`, and returns their total size.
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
    assert!(kept <= bytes.len(), "{kept} bytes survived from a write of {}", bytes.len());
    kept
}
