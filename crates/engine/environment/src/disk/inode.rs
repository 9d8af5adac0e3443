//! The cached content of a file, and the undo log of its unsynced changes.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use squall_system::contents::PAGE_BYTES;
use squall_system::{FileContents, FileKind};

use super::outcome::{Stamp, Survival};
use super::{DiskOptions, PowerLossReport};
use crate::rng::mix;

/// The approximate memory use of an undo record, without the bytes that it saves.
pub(super) const RECORD_BYTES: u64 = 128;

/// A file other than a directory, independent of its names.
#[derive(Clone, Debug, Default)]
pub(super) struct Inode {
    pub(super) kind: FileKind,
    pub(super) mode: Option<u32>,
    /// The number of names that the file has now.
    pub(super) links: u32,
    /// The sequence number of the file's creation.
    pub(super) created: u64,
    /// The sequence number of the last change to the file's names or length.
    pub(super) metadata_changed: u64,
    /// The sequence number of the file's creation or last resizing. Its data can't be read back
    /// without that change.
    pub(super) layout_changed: u64,
    data: FileContents,
    space: Space,
    /// The undo log, oldest change first.
    dirty: Vec<ContentChange>,
    /// The number of bytes written since the last sync, which the next successful sync will report.
    dirty_bytes: u64,
    /// The indexes of the unreadable sectors.
    unreadable: BTreeSet<u64>,
    /// The values that bit rot has produced, by their offset. An entry outlives a write of another
    /// value, which a power failure may undo.
    rotten: BTreeMap<u64, u8>,
}

/// The way in which a file takes up disk space.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Space {
    /// Every byte takes space.
    #[default]
    Dense,
    /// Holes take no space, except below the offset `reserved`, which is a multiple of the page size.
    Sparse { reserved: u64 },
}

impl Space {
    /// Returns the disk space that an empty file needs to store the bytes in `range`.
    pub(super) fn needed_by_new_file(self, range: Range<u64>) -> u64 {
        Inode { space: self, ..Inode::default() }.space_needed(range)
    }
}

/// The changes to a file that a sync covers.
#[derive(Clone, Debug)]
pub(super) struct Covered {
    /// The offsets of the covered writes. Resizings are covered wherever they are.
    pub(super) range: Range<u64>,
    /// The sequence number of the last operation before the sync.
    pub(super) through: u64,
}

impl Covered {
    fn includes(&self, change: &ContentChange) -> bool {
        let is_resizing = matches!(change.kind, ContentChangeKind::Resize { .. });
        change.stamp.sequence <= self.through
            && (is_resizing || change.kind.overlap(&self.range) > 0)
    }
}

/// The rule that orders a file's unsynced changes in a power failure.
#[derive(Clone, Copy)]
pub(super) enum Order {
    /// All changes survive independently.
    None,
    /// Once a resizing is lost, the file's length no longer changes.
    PerFile,
    /// The file's length no longer changes from this sequence number on, which is that of the first
    /// lost record of the journal.
    Journal { first_lost: u64 },
}

impl Inode {
    /// Creates a file whose content is already durable.
    pub(super) fn new(kind: FileKind, mode: Option<u32>, data: FileContents, space: Space) -> Self {
        Inode { kind, mode, data, space, ..Inode::default() }
    }

    /// Returns the content as reads see it, including unsynced changes.
    #[inline]
    pub(super) fn content(&self) -> &FileContents {
        &self.data
    }

    #[inline]
    pub(super) fn len(&self) -> u64 {
        self.data.len()
    }

    /// Returns the disk space that the file takes, in bytes.
    pub(super) fn space(&self) -> u64 {
        match self.space {
            Space::Dense => self.len(),
            Space::Sparse { reserved: 0 } => self.data.memory_bytes() - self.unused_tail(0),
            Space::Sparse { reserved } => {
                let pages = self.data.pages(reserved..u64::MAX).count() as u64;
                reserved + pages * PAGE_BYTES - self.unused_tail(reserved)
            }
        }
    }

    /// Returns the number of bytes of the file's last page that are beyond its end, unless that page
    /// takes no space.
    fn unused_tail(&self, reserved: u64) -> u64 {
        let len = self.len();
        let is_allocated = len <= reserved || !self.data.has_hole_in(len - 1..len);
        if is_allocated { len.next_multiple_of(PAGE_BYTES) - len } else { 0 }
    }

    /// Returns the additional disk space that the file needs to store the bytes in `range`.
    #[inline]
    pub(super) fn space_needed(&self, range: Range<u64>) -> u64 {
        match self.space {
            _ if range.is_empty() => 0,
            Space::Dense => range.end.saturating_sub(self.len()),
            // Most files never have a hole, and counting their pages would slow every append.
            Space::Sparse { reserved: 0 } if range.start <= self.len() && !self.has_holes() => {
                range.end.saturating_sub(self.len())
            }
            Space::Sparse { reserved } => {
                let start = (range.start - range.start % PAGE_BYTES).max(reserved);
                let end = range.end.next_multiple_of(PAGE_BYTES);
                let pages = self.data.pages(start..end).count() as u64;
                let holes = end.saturating_sub(start) - pages * PAGE_BYTES;

                // The part of the last page beyond the end of the file takes no space.
                match end.checked_sub(range.end.max(self.len())) {
                    Some(new_tail) => holes + self.unused_tail(reserved) - new_tail,
                    None => holes,
                }
            }
        }
    }

    fn has_holes(&self) -> bool {
        self.data.memory_bytes() < self.len()
    }

    /// Makes the holes in the first `len` bytes take space, so that writes to them need none.
    pub(super) fn reserve(&mut self, len: u64) {
        if let Space::Sparse { reserved } = &mut self.space {
            *reserved = len.next_multiple_of(PAGE_BYTES).max(*reserved);
        }
    }

    fn release_space_beyond_end(&mut self) {
        if let Space::Sparse { reserved } = &mut self.space {
            *reserved = self.data.len().next_multiple_of(PAGE_BYTES).min(*reserved);
        }
    }

    /// Returns the number of bytes that a fault can damage, which excludes a sparse file's holes.
    pub(super) fn stored_bytes(&self) -> u64 {
        match self.space {
            Space::Dense => self.len(),
            Space::Sparse { .. } => {
                self.data.pages(0..u64::MAX).map(|(_, page)| page.len() as u64).sum()
            }
        }
    }

    /// Returns the offset of the byte with this index among the [stored](Self::stored_bytes) ones.
    pub(super) fn stored_offset(&self, index: u64) -> u64 {
        match self.space {
            Space::Dense => index,
            Space::Sparse { .. } => {
                let page = self.data.pages(0..u64::MAX).nth((index / PAGE_BYTES) as usize);
                page.expect("the index is in range").0 + index % PAGE_BYTES
            }
        }
    }

    pub(super) fn dirty_bytes(&self) -> u64 {
        self.dirty_bytes
    }

    /// Returns the number of unsynced bytes in `range`.
    pub(super) fn dirty_bytes_in(&self, range: &Range<u64>) -> u64 {
        if *range == (0..u64::MAX) {
            return self.dirty_bytes;
        }
        let pending = self.dirty.iter().filter(|change| change.is_pending());
        pending.map(|change| change.kind.overlap(range)).sum()
    }

    /// Returns the number of unsynced bytes that a sync covers.
    pub(super) fn covered_bytes(&self, Covered { range, through }: &Covered) -> u64 {
        let later = self.dirty.iter().rev().take_while(|change| change.stamp.sequence > *through);
        let later = later.filter(|change| change.is_pending());
        self.dirty_bytes_in(range) - later.map(|change| change.kind.overlap(range)).sum::<u64>()
    }

    /// Returns the approximate memory use of the undo log, in bytes.
    pub(super) fn undo_bytes(&self) -> u64 {
        let saved = |change: &ContentChange| match &change.kind {
            ContentChangeKind::Write { bytes, .. } => bytes.len() as u64,
            ContentChangeKind::Resize { removed, .. } => removed.memory_bytes(),
        };
        self.dirty.iter().map(|change| RECORD_BYTES + saved(change)).sum()
    }

    /// Asserts that `dirty_bytes` covers all dirty writes. It may be larger, because an interrupted
    /// sync doesn't reduce it.
    pub(super) fn assert_dirty_count(&self) {
        let dirty = self.dirty.iter().filter(|change| change.is_pending());
        let bytes = dirty.map(|change| change.kind.bytes()).sum();
        let counted = self.dirty_bytes;
        assert!(counted >= bytes, "{bytes} bytes are dirty, but the counter says {counted}");
    }

    /// Writes `data` at `start`, filling any gap with zeros. An empty write does nothing.
    #[inline]
    pub(super) fn write(&mut self, start: u64, data: &[u8], stamp: Stamp) {
        if data.is_empty() {
            return;
        }

        let end = start + data.len() as u64;
        let old_len = self.len();
        let bytes = if start < old_len { self.data.read(start..end) } else { Vec::new() };
        let allocates = end > self.durable_len() || self.data.has_hole_in(start..end);

        self.data.write(start, data);
        self.dirty_bytes += data.len() as u64;
        self.push(stamp, ContentChangeKind::Write { start, end, old_len, bytes, allocates });
    }

    /// Returns the length that the file had before its oldest unsynced change.
    #[inline]
    fn durable_len(&self) -> u64 {
        match self.dirty.first().map(|change| &change.kind) {
            Some(ContentChangeKind::Write { old_len, .. }) => *old_len,
            Some(ContentChangeKind::Resize { removed, .. }) => removed.len(),
            None => self.len(),
        }
    }

    /// Truncates the file to `len` bytes, or extends it with a hole.
    pub(super) fn resize(&mut self, len: u64, stamp: Stamp) {
        let removed = self.data.resize(len);
        self.release_space_beyond_end();
        self.metadata_changed = stamp.sequence;
        self.layout_changed = stamp.sequence;
        self.push(stamp, ContentChangeKind::Resize { len, removed });
    }

    /// Returns the sequence number of the last unsynced write to `range` that needs a new length or
    /// new blocks, or 0 if there is none.
    pub(super) fn last_allocation(&self, range: &Range<u64>) -> u64 {
        let allocation = self.dirty.iter().rfind(|change| {
            matches!(change.kind, ContentChangeKind::Write { allocates: true, .. })
                && change.state != Durability::Durable
                && change.kind.overlap(range) > 0
        });
        allocation.map_or(0, |change| change.stamp.sequence)
    }

    /// Makes the `covered` changes durable.
    #[inline]
    pub(super) fn sync(&mut self, covered: &Covered) {
        let synced = self.covered_bytes(covered);
        let range = &covered.range;
        if *range != (0..u64::MAX) {
            self.split_writes_at(range.start);
            self.split_writes_at(range.end);
        }

        for change in &mut self.dirty {
            if change.is_pending() && covered.includes(change) {
                change.state = Durability::Durable;
            }
        }

        self.dirty_bytes -= synced;
        self.trim_log();
    }

    /// Makes the changes that satisfy `is_due` durable, as background write-back does. Returns
    /// whether there were any.
    pub(super) fn write_back(&mut self, is_due: impl Fn(&Stamp) -> bool) -> bool {
        let mut has_written = false;
        for change in self.dirty.iter_mut().take_while(|change| is_due(&change.stamp)) {
            if change.is_pending() {
                change.state = Durability::Durable;
                self.dirty_bytes -= change.kind.bytes();
                has_written = true;
            }
        }
        self.trim_log();
        has_written
    }

    /// Makes the current content durable, even the writes that a failed sync has dropped. Returns
    /// whether there were any unsynced changes.
    pub(super) fn discard_undo_log(&mut self) -> bool {
        self.dirty_bytes = 0;
        !std::mem::take(&mut self.dirty).is_empty()
    }

    /// Discards the oldest undo records while they are durable. Later durable ones must stay,
    /// because undoing a change requires undoing all later ones first.
    fn trim_log(&mut self) {
        let durable = self.dirty.iter().take_while(|change| change.state == Durability::Durable);
        self.dirty.drain(..durable.count());
    }

    /// Splits each unsynced write that spans `offset` into two, which can be synced separately.
    fn split_writes_at(&mut self, offset: u64) {
        let mut index = 0;
        while let Some(change) = self.dirty.get_mut(index) {
            index += 1;
            if change.is_pending()
                && let Some(kind) = change.kind.split_off(offset)
            {
                let second = ContentChange { kind, ..*change };
                self.dirty.insert(index, second);
            }
        }
    }

    /// Simulates a sync that reports success but does nothing: flags the changes as
    /// acknowledged without making them durable.
    pub(super) fn pretend_sync(&mut self, covered: &Covered) {
        for change in &mut self.dirty {
            change.reported_durable |= covered.includes(change);
        }
    }

    /// Marks dirty writes clean without writing them, as Linux does after a failed fsync.
    /// Resizings are journaled metadata, so they stay dirty.
    pub(super) fn drop_dirty(&mut self) {
        for change in &mut self.dirty {
            if change.is_pending() && matches!(change.kind, ContentChangeKind::Write { .. }) {
                change.state = Durability::Dropped;
            }
        }
        self.dirty_bytes = 0;
    }

    pub(super) fn has_dropped_writes(&self) -> bool {
        self.dirty.iter().any(|change| change.state == Durability::Dropped)
    }

    /// Makes each dropped write a write of the bytes that were there before it, or of zeros beyond the
    /// end of the file. Returns whether a faulty sync had reported one of them as durable.
    pub(super) fn revert_dropped_writes(&mut self) -> bool {
        for change in self.dirty.iter_mut().rev() {
            change.kind.undo(&mut self.data);
        }

        let mut was_reported_durable = false;
        for change in &mut self.dirty {
            if change.state == Durability::Dropped
                && let ContentChangeKind::Write { start, bytes, .. } = &mut change.kind
            {
                bytes.fill(0);
                self.data.read_into(*start, bytes);
                was_reported_durable |= change.reported_durable;
            }
            change.kind.redo(&mut self.data);
        }
        was_reported_durable
    }

    /// Reloads the cache from the disk after a failed sync. Resizings persist, and unsynced writes
    /// survive or are lost as in a power failure.
    pub(super) fn evict(
        &mut self,
        options: &DiskOptions,
        order: Order,
        loss: &mut PowerLossReport,
    ) {
        for change in &mut self.dirty {
            if matches!(change.kind, ContentChangeKind::Resize { .. }) {
                change.state = Durability::Durable;
            }
        }
        self.power_loss(options, order, loss);
    }

    /// Overwrites stored bytes, bypassing the undo log. Never changes the file's length or space.
    pub(super) fn overwrite(&mut self, start: u64, bytes: &[u8]) {
        let end = (start + bytes.len() as u64).min(self.len());
        assert!(start <= end, "offset {start} is beyond the end of a file of {} bytes", self.len());
        if self.space_needed(start..end) == 0 {
            self.data.write(start, &bytes[..(end - start) as usize]);
        }
    }

    /// Flips one bit, bypassing the undo log.
    pub(super) fn flip_bit(&mut self, offset: u64, bit: u32) {
        assert!(bit < 8, "bit index {bit} is out of range");
        let byte = self.data.read(offset..offset + 1)[0] ^ 1 << bit;
        self.data.write(offset, &[byte]);
        self.rotten.insert(offset, byte);
    }

    /// Returns whether bit rot has changed one of the `bytes`.
    pub(super) fn is_rotten(&self, bytes: &Range<u64>) -> bool {
        let stored = bytes.start..bytes.end.min(self.len());
        self.rotten.iter().any(|(&offset, &byte)| {
            stored.contains(&offset) && self.data.read(offset..offset + 1)[0] == byte
        })
    }

    /// Records that the node has written `data` at `start`, so that none of it is taken for bit rot.
    pub(super) fn mark_intact(&mut self, start: u64, data: &[u8]) {
        if !self.rotten.is_empty() {
            let written = start..start + data.len() as u64;
            self.rotten.retain(|offset, byte| {
                !written.contains(offset) || data[(offset - start) as usize] != *byte
            });
        }
    }

    /// Makes a sector unreadable until it is overwritten.
    pub(super) fn lose_sector(&mut self, sector: u64) {
        self.unreadable.insert(sector);
    }

    /// Returns whether all sectors that overlap the range `bytes` are readable.
    pub(super) fn is_readable(&self, bytes: Range<u64>, sector_bytes: u64) -> bool {
        let end = bytes.end.min(self.len()).div_ceil(sector_bytes);
        let start = (bytes.start / sector_bytes).min(end);
        self.unreadable.range(start..end).next().is_none()
    }

    /// Makes the sectors that a write touches readable again, as a drive does by remapping them.
    pub(super) fn remap(&mut self, written: Range<u64>, sector_bytes: u64) {
        if !self.unreadable.is_empty() && !written.is_empty() {
            let touched = written.start / sector_bytes..written.end.div_ceil(sector_bytes);
            self.unreadable.retain(|sector| !touched.contains(sector));
        }
    }

    /// Stores a random subset of the `covered` changes, as an interrupted sync does. Returns
    /// the number of bytes stored.
    pub(super) fn sync_some(&mut self, covered: &Covered, bits: u64, is_ordered: bool) -> u64 {
        let mut bytes = 0;
        for change in &mut self.dirty {
            let is_chosen = mix(bits ^ change.stamp.randomness.sectors) & 1 == 1;
            if change.state == Durability::Dirty && covered.includes(change) && is_chosen {
                change.state = if is_ordered { Durability::Issued } else { Durability::Durable };
                bytes += change.kind.bytes();
            }
        }
        bytes
    }

    /// Simulates a power failure by undoing all unsynced changes to the file, and then reapplying
    /// the ones that survive.
    pub(super) fn power_loss(
        &mut self,
        options: &DiskOptions,
        order: Order,
        loss: &mut PowerLossReport,
    ) {
        let sector = options.sector_bytes.into();
        let mut changes = std::mem::take(&mut self.dirty);
        for change in changes.iter_mut().rev() {
            change.kind.undo(&mut self.data);
        }

        // Once the length is frozen, only the bytes before this offset can change, in place.
        let mut frozen: Option<u64> = None;
        for change in &changes {
            if let Order::Journal { first_lost } = order
                && change.stamp.sequence >= first_lost
            {
                frozen.get_or_insert(self.len());
            }

            let survival = change.survival(options, order, frozen.is_some());
            let is_whole = match change.kind {
                ContentChangeKind::Write { start, ref bytes, .. } => {
                    let limit = if change.state == Durability::Durable { None } else { frozen };
                    let room = limit.unwrap_or(u64::MAX).saturating_sub(start);
                    let allowed = &bytes[..room.min(bytes.len() as u64) as usize];

                    let kept = self.redo_write(start, allowed, sector, survival);
                    loss.lost_bytes += (bytes.len() - kept) as u64;
                    loss.torn_writes += u32::from(kept > 0 && kept < bytes.len());
                    kept == bytes.len()
                }
                ContentChangeKind::Resize { len, ref removed } if survival == Survival::Whole => {
                    let only_shrinks = matches!(order, Order::None) && len < removed.len();
                    self.data.resize(if only_shrinks { len.min(self.len()) } else { len });
                    true
                }
                ContentChangeKind::Resize { len, .. } => {
                    if !matches!(order, Order::None) {
                        frozen = Some(frozen.unwrap_or(self.len()).min(len));
                    }
                    false
                }
            };
            loss.lost_after_sync += u32::from(change.reported_durable && !is_whole);
        }

        self.release_space_beyond_end();

        // Reuse the undo log's allocation.
        changes.clear();
        self.dirty = changes;
        self.dirty_bytes = 0;
    }

    /// Reapplies the surviving part of a write, and returns its length.
    fn redo_write(&mut self, start: u64, bytes: &[u8], sector: u64, survival: Survival) -> usize {
        match survival {
            Survival::Lost => 0,
            Survival::Torn(tear) => self.redo_torn_write(start, bytes, sector, tear),
            Survival::Whole => {
                self.data.write(start, bytes);
                bytes.len()
            }
        }
    }

    fn redo_torn_write(&mut self, start: u64, bytes: &[u8], sector: u64, tear: u64) -> usize {
        let end = start + bytes.len() as u64;
        let sectors = start / sector..end.div_ceil(sector);

        let mut kept = 0;
        for number in sectors.filter(|number| mix(tear ^ number) & 1 == 1) {
            let from = start.max(number * sector);
            let to = end.min((number + 1) * sector);
            self.data.write(from, &bytes[(from - start) as usize..(to - start) as usize]);
            kept += (to - from) as usize;
        }
        kept
    }

    #[inline]
    fn push(&mut self, stamp: Stamp, kind: ContentChangeKind) {
        let state = Durability::Dirty;
        self.dirty.push(ContentChange { stamp, state, reported_durable: false, kind });
    }
}

/// An unsynced change to a file's content.
#[derive(Clone, Debug)]
struct ContentChange {
    stamp: Stamp,
    state: Durability,
    /// Whether a faulty sync reported this change as durable without writing it.
    reported_durable: bool,
    kind: ContentChangeKind,
}

impl ContentChange {
    /// Returns whether a sync would make this change durable.
    fn is_pending(&self) -> bool {
        matches!(self.state, Durability::Dirty | Durability::Issued)
    }

    /// Decides whether the change survives a power failure. `is_frozen` says whether the file's
    /// length can no longer change.
    fn survival(&self, options: &DiskOptions, order: Order, is_frozen: bool) -> Survival {
        let randomness = self.stamp.randomness;
        match (&self.kind, self.state) {
            (_, Durability::Durable) => Survival::Whole,
            (ContentChangeKind::Resize { .. }, _) if is_frozen => Survival::Lost,
            (_, Durability::Issued) => Survival::Whole,
            (ContentChangeKind::Resize { .. }, _) => match order {
                Order::Journal { .. } => Survival::Whole,
                Order::None | Order::PerFile => randomness.survival(options),
            },
            (ContentChangeKind::Write { .. }, _) => randomness.survival(options),
        }
    }
}

/// The durability of a change that is still in the undo log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Durability {
    /// The change is only in the cache. A sync will make it durable.
    Dirty,
    /// An interrupted sync has stored the change, but not the metadata that it may depend on.
    Issued,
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
enum ContentChangeKind {
    /// A write to the range `start..end`.
    Write {
        start: u64,
        end: u64,
        /// The file's length before the write.
        old_len: u64,
        /// The bytes that the write overwrote; empty for an append. [`ContentChangeKind::undo`]
        /// replaces them with the written bytes, so that the write can be reapplied.
        bytes: Vec<u8>,
        /// Whether the write went beyond the durable length or filled a hole.
        allocates: bool,
    },
    /// A truncation or extension to `len` bytes.
    Resize { len: u64, removed: FileContents },
}

impl ContentChangeKind {
    /// Returns the number of bytes that the change wrote.
    fn bytes(&self) -> u64 {
        self.overlap(&(0..u64::MAX))
    }

    /// Returns the number of bytes that the change wrote within `range`.
    fn overlap(&self, range: &Range<u64>) -> u64 {
        match *self {
            ContentChangeKind::Write { start, end, .. } => {
                end.min(range.end).saturating_sub(start.max(range.start))
            }
            ContentChangeKind::Resize { .. } => 0,
        }
    }

    /// Shortens a write that spans `offset`, and returns the rest of it.
    fn split_off(&mut self, offset: u64) -> Option<ContentChangeKind> {
        match self {
            ContentChangeKind::Write { start, end, old_len, bytes, allocates }
                if *start < offset && offset < *end =>
            {
                Some(ContentChangeKind::Write {
                    start: offset,
                    end: std::mem::replace(end, offset),
                    old_len: offset.max(*old_len),
                    bytes: bytes.split_off(bytes.len().min((offset - *start) as usize)),
                    allocates: *allocates,
                })
            }
            _ => None,
        }
    }

    /// Applies a change that has been undone again, and restores its undo record.
    fn redo(&mut self, data: &mut FileContents) {
        match self {
            ContentChangeKind::Write { start, end, bytes, .. } => {
                let overwritten = data.read(*start..*end);
                data.write(*start, bytes);
                *bytes = overwritten;
            }
            ContentChangeKind::Resize { len, removed } => *removed = data.resize(*len),
        }
    }

    /// Reverts the change in `data`. Changes must be undone from newest to oldest.
    fn undo(&mut self, data: &mut FileContents) {
        match self {
            ContentChangeKind::Write { start, end, old_len, bytes, .. } => {
                let expected = (*old_len).max(*end);
                assert_eq!(data.len(), expected, "changes must be undone in reverse order");

                let written = data.read(*start..*end);
                data.write(*start, bytes);
                data.resize(*old_len);
                *bytes = written;
            }
            ContentChangeKind::Resize { len, removed } => {
                assert_eq!(data.len(), *len, "changes must be undone in reverse order");
                data.restore(removed.clone());
            }
        }
    }
}
