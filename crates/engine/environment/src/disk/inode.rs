//! The cached content of a file, and the undo log of its unsynced changes.

use std::collections::BTreeSet;
use std::ops::Range;

use super::outcome::{OpRandomness, Survival, Survivors, Tear};
use super::{DiskOptions, MAX_FILE_BYTES, PowerLossReport};
use crate::rng::mix;

/// A file's content, independent of its name.
#[derive(Clone, Debug, Default)]
pub(super) struct Inode {
    data: Vec<u8>,
    /// The undo log, oldest change first.
    dirty: Vec<ContentChange>,
    /// The number of bytes written since the last sync, which the next successful sync will report.
    dirty_bytes: u64,
    /// The indexes of the unreadable sectors.
    unreadable: BTreeSet<usize>,
}

impl Inode {
    /// Creates a file whose content is already durable.
    pub(super) fn durable(data: Vec<u8>) -> Self {
        Inode { data, ..Inode::default() }
    }

    /// Returns the content as reads see it, including unsynced changes.
    #[inline]
    pub(super) fn content(&self) -> &[u8] {
        &self.data
    }

    pub(super) fn dirty_bytes(&self) -> u64 {
        self.dirty_bytes
    }

    /// Asserts that `dirty_bytes` covers all dirty writes. It may be larger, because an interrupted
    /// sync doesn't reduce it.
    pub(super) fn assert_dirty_count(&self) {
        let dirty = self.dirty.iter().filter(|change| change.state == Durability::Dirty);
        let (bytes, counted) = (dirty.map(|change| change.kind.bytes()).sum(), self.dirty_bytes);
        assert!(counted >= bytes, "{bytes} bytes are dirty, but the counter says {counted}");
    }

    /// Writes `data` at `offset`, filling any gap with zeros. An empty write does nothing.
    #[inline]
    pub(super) fn write(&mut self, offset: u64, data: &[u8], randomness: OpRandomness) {
        if data.is_empty() {
            return;
        }
        let bytes_max = MAX_FILE_BYTES - data.len() as u64;
        assert!(
            offset <= bytes_max,
            "writing {} bytes at offset {offset} exceeds the maximum file size",
            data.len()
        );
        let start = offset as usize;
        let [end, old_len] = [start + data.len(), self.data.len()];
        let bytes = match start < old_len {
            true => self.data[start..end.min(old_len)].to_vec(),
            false => Vec::new(),
        };
        put(&mut self.data, start, data);
        self.dirty_bytes += data.len() as u64;
        debug_assert!(
            self.data[start..end] == *data,
            "{start}..{end} does not contain the written data"
        );
        self.push(randomness, ContentChangeKind::Write { start, end, old_len, bytes });
    }

    /// Truncates the file to `len` bytes, if it is longer.
    pub(super) fn truncate(&mut self, len: u64, randomness: OpRandomness) {
        if len < self.data.len() as u64 {
            let len = len as usize;
            let tail = self.data.split_off(len);
            self.push(randomness, ContentChangeKind::Truncate { len, tail });
        }
    }

    /// Makes all dirty changes durable, and returns the number of bytes synced.
    #[inline]
    pub(super) fn sync(&mut self) -> u64 {
        if self.dirty.iter().any(|change| change.state == Durability::Dropped) {
            // Keep the log: undoing a dropped change requires undoing all later ones first.
            for change in &mut self.dirty {
                if change.state == Durability::Dirty {
                    change.state = Durability::Durable;
                }
            }
        } else {
            self.dirty.clear();
        }
        std::mem::take(&mut self.dirty_bytes)
    }

    /// Simulates a sync that reports success but does nothing: flags all changes as acknowledged
    /// without making them durable. Returns the number of dirty bytes.
    pub(super) fn pretend_sync(&mut self) -> u64 {
        self.dirty.iter_mut().for_each(|change| change.reported_durable = true);
        self.dirty_bytes
    }

    /// Marks dirty writes clean without writing them, as Linux does after a failed fsync. Returns
    /// the number of bytes dropped. Truncations are journaled metadata, so they stay dirty.
    pub(super) fn drop_dirty(&mut self) -> u64 {
        for change in &mut self.dirty {
            if change.state == Durability::Dirty
                && matches!(change.kind, ContentChangeKind::Write { .. })
            {
                change.state = Durability::Dropped;
            }
        }
        std::mem::take(&mut self.dirty_bytes)
    }

    /// Reloads the cache from the disk after a failed sync. Truncations persist, and unsynced
    /// writes survive or are lost as in a power failure.
    pub(super) fn evict(&mut self, options: &DiskOptions, loss: &mut PowerLossReport) {
        for change in &mut self.dirty {
            if matches!(change.kind, ContentChangeKind::Truncate { .. }) {
                change.state = Durability::Durable;
            }
        }
        self.power_loss(&mut Survivors::Random(options), options.sector_bytes as usize, loss);
    }

    /// Overwrites existing bytes, bypassing the undo log. Never extends the file.
    pub(super) fn overwrite(&mut self, start: usize, bytes: &[u8]) {
        let (end, len) = ((start + bytes.len()).min(self.data.len()), self.data.len());
        assert!(start <= len, "offset {start} is beyond the end of a file of {len} bytes");
        if start < end {
            self.data[start..end].copy_from_slice(&bytes[..end - start]);
        }
    }

    /// Flips one bit, bypassing the undo log.
    pub(super) fn flip_bit(&mut self, byte: usize, bit: u32) {
        assert!(bit < 8, "bit index {bit} is out of range");
        self.data[byte] ^= 1 << bit;
    }

    /// Makes a sector unreadable until it is overwritten.
    pub(super) fn lose_sector(&mut self, sector: usize, sector_bytes: usize) {
        let len = self.data.len();
        assert!(
            sector * sector_bytes < len,
            "sector {sector} is beyond the end of a file of {len} bytes"
        );
        self.unreadable.insert(sector);
    }

    /// Returns whether all sectors that overlap the range `bytes` are readable.
    pub(super) fn is_readable(&self, bytes: Range<usize>, sector_bytes: usize) -> bool {
        let end = bytes.end.min(self.data.len()).div_ceil(sector_bytes);
        let start = (bytes.start / sector_bytes).min(end);
        self.unreadable.range(start..end).next().is_none()
    }

    /// Makes the sectors that a write touches readable again, as a drive does by remapping them.
    pub(super) fn remap(&mut self, start: usize, len: usize, sector_bytes: usize) {
        if !self.unreadable.is_empty() && len > 0 {
            let touched = start / sector_bytes..=(start + len - 1) / sector_bytes;
            self.unreadable.retain(|sector| !touched.contains(sector));
        }
    }

    /// Makes a random subset of the dirty changes durable, as an interrupted sync does. Returns the
    /// number of bytes synced.
    pub(super) fn sync_some(&mut self, bits: u64) -> u64 {
        let mut bytes = 0;
        for change in &mut self.dirty {
            if change.state == Durability::Dirty && mix(bits ^ change.randomness.sectors) & 1 == 1 {
                change.state = Durability::Durable;
                bytes += change.kind.bytes();
            }
        }
        assert!(
            bytes <= self.dirty_bytes,
            "synced {bytes} bytes, but only {} were dirty",
            self.dirty_bytes
        );
        bytes
    }

    /// Simulates a power failure by undoing all unsynced changes to the file, and then reapplying
    /// the ones that survive.
    pub(super) fn power_loss(
        &mut self,
        survivors: &mut Survivors<'_>,
        sector: usize,
        loss: &mut PowerLossReport,
    ) {
        let mut changes = std::mem::take(&mut self.dirty);
        for change in changes.iter_mut().rev() {
            change.kind.undo(&mut self.data);
        }
        for change in &changes {
            let survival = match change.state {
                Durability::Durable => Survival::Whole,
                Durability::Dirty | Durability::Dropped => {
                    survivors.decide(change.randomness, change.kind.sectors(sector))
                }
            };
            let whole = change.kind.redo(survival, sector, &mut self.data, loss);
            loss.lost_after_sync += u32::from(change.reported_durable && !whole);
        }
        let beyond = self.data.len() as u64 > MAX_FILE_BYTES;
        assert!(!beyond, "a power failure grew a file to {} bytes", self.data.len());
        changes.clear();
        self.dirty = changes;
        self.dirty_bytes = 0;
    }

    #[inline]
    fn push(&mut self, randomness: OpRandomness, kind: ContentChangeKind) {
        self.dirty.push(ContentChange {
            randomness,
            state: Durability::Dirty,
            reported_durable: false,
            kind,
        });
    }
}

/// An unsynced change to a file's content.
#[derive(Clone, Debug)]
pub(super) struct ContentChange {
    pub(super) randomness: OpRandomness,
    pub(super) state: Durability,
    /// Whether a faulty sync reported this change as durable without writing it.
    pub(super) reported_durable: bool,
    pub(super) kind: ContentChangeKind,
}

/// The durability of a change that is still in the undo log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Durability {
    /// The change is only in the cache. A sync will make it durable.
    Dirty,
    /// The change is durable. Its undo record is kept, because a crash may undo an earlier change
    /// to the same file.
    Durable,
    /// A failed sync marked the change clean without writing it. It is still visible, but no later
    /// sync will make it durable.
    Dropped,
}

/// The undo record of a change. It stores only the bytes that the change removed from the cache, so
/// an append needs no copy of its data.
#[derive(Clone, Debug)]
pub(super) enum ContentChangeKind {
    /// A write to the range `start..end`.
    Write {
        start: usize,
        end: usize,
        /// The file's length before the write.
        old_len: usize,
        /// The bytes that the write overwrote; empty for an append. [`ContentChangeKind::undo`]
        /// replaces them with the written bytes, so that the write can be reapplied.
        bytes: Vec<u8>,
    },
    /// A truncation to `len` bytes.
    Truncate {
        len: usize,
        /// The bytes that were removed.
        tail: Vec<u8>,
    },
}

impl ContentChangeKind {
    /// Returns the number of bytes that the change wrote.
    pub(super) fn bytes(&self) -> u64 {
        match self {
            ContentChangeKind::Write { start, end, .. } => (end - start) as u64,
            ContentChangeKind::Truncate { .. } => 0,
        }
    }

    /// Reverts the change in `data`. Changes must be undone from newest to oldest.
    pub(super) fn undo(&mut self, data: &mut Vec<u8>) {
        match self {
            ContentChangeKind::Write { start, end, old_len, bytes } => {
                let expected = (*old_len).max(*end);
                assert_eq!(data.len(), expected, "changes must be undone in reverse order");
                let written = data[*start..*end].to_vec();
                data[*start..*start + bytes.len()].copy_from_slice(bytes);
                data.truncate(*old_len);
                assert_eq!(data.len(), *old_len, "undoing a write must restore the length");
                *bytes = written;
            }
            ContentChangeKind::Truncate { len, tail } => {
                assert_eq!(data.len(), *len, "changes must be undone in reverse order");
                assert!(!tail.is_empty(), "a truncation to {len} bytes removed nothing");
                data.append(tail);
            }
        }
    }

    /// Returns the number of sectors that this change touches. The change must already have been
    /// undone.
    pub(super) fn sectors(&self, sector: usize) -> usize {
        match self {
            ContentChangeKind::Write { start, bytes, .. } => {
                (start + bytes.len()).div_ceil(sector) - start / sector
            }
            ContentChangeKind::Truncate { .. } => 1,
        }
    }

    /// Reapplies the part of an undone change that survives a power failure, and records the lost
    /// part in `loss`. Returns `true` if the whole change survived.
    pub(super) fn redo(
        &self,
        survival: Survival,
        sector: usize,
        data: &mut Vec<u8>,
        loss: &mut PowerLossReport,
    ) -> bool {
        match (self, survival) {
            (ContentChangeKind::Write { start, bytes, .. }, Survival::Whole) => {
                put(data, *start, bytes)
            }
            (ContentChangeKind::Write { start, bytes, .. }, Survival::Torn(tear)) => {
                let (all, written) = (self.bytes(), bytes.len() as u64);
                assert!(
                    all == written,
                    "a write of {all} bytes has {written} saved bytes; it must be undone first"
                );
                let kept = put_torn(data, *start, bytes, sector, tear);
                loss.lost_bytes += (bytes.len() - kept) as u64;
                loss.torn_writes += u32::from(kept > 0 && kept < bytes.len());
                return kept == bytes.len();
            }
            (ContentChangeKind::Write { .. }, Survival::Lost) => {
                loss.lost_bytes += self.bytes();
                return false;
            }
            (ContentChangeKind::Truncate { len, .. }, Survival::Whole) => data.truncate(*len),
            (ContentChangeKind::Truncate { .. }, Survival::Torn(_) | Survival::Lost) => {
                return false;
            }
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

/// Performs a torn write: writes only the sectors of `bytes` that `tear` selects, and returns the
/// number of bytes written.
fn put_torn(data: &mut Vec<u8>, start: usize, bytes: &[u8], sector: usize, tear: Tear) -> usize {
    let end = start + bytes.len();
    let (first, last) = (start / sector, end.div_ceil(sector));
    let mut kept = 0;
    for number in first..last {
        if tear.keeps(number, first, last) {
            let from = start.max(number * sector);
            let to = end.min((number + 1) * sector);
            put(data, from, &bytes[from - start..to - start]);
            kept += to - from;
        }
    }
    assert!(kept <= bytes.len(), "{kept} bytes survived from a write of {}", bytes.len());
    kept
}
