//! The write-ahead log writer. The log is a sequence of segments named `wal/{sequence:016x}.wal`.
//!
//! Each record is one checksummed frame, so it is atomic. Recovery depends on the order in which a
//! new segment is started:
//!
//! 1. Sync the current segment.
//! 2. Write and sync the new segment's header, and sync the directory.
//! 3. Append a link to the new segment to the old one, and sync it.
//! 4. Only then write records to the new segment.
//!
//! The link makes the loss of any segment with records detectable, even the newest one.
//!
//! Each header repeats the hard state, snapshot and initial configuration, so that older segments
//! can be deleted. They are deleted oldest first, with a directory sync after each, so a crash
//! cannot leave a gap.

use std::collections::VecDeque;

use raft::eraftpb::{ConfState, HardState};
use squall_system::{Effect, FilePath};

use super::Effects;
use super::item;
use super::log::LogPosition;
use super::numbered_path;
use squall_kit::frame::{self, FramePosition};

/// The directory that contains WAL segments.
pub(super) const DIRECTORY: &str = "wal";

/// A segment on disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct WalSegment {
    pub(super) sequence: u64,
    /// The index and term of the last log entry at the time the segment was started.
    pub(super) last: LogPosition,
}

/// A finished WAL segment that still needs its final record, the link to the next segment.
#[derive(Clone, Copy, Debug)]
pub(super) struct ClosedSegment {
    pub(super) sequence: u64,
    /// The segment's length in bytes, excluding the link.
    pub(super) position: u64,
    /// The CRC of the last frame.
    pub(super) chain: u32,
}

impl ClosedSegment {
    /// Appends the record that links this segment to the next one, and syncs it.
    pub(super) fn write_next(self, effects: &Effects) {
        let ClosedSegment { sequence, position: offset, chain } = self;
        let mut data = frame::begin_frame(16);
        item::put_next(&mut data, sequence + 1);
        frame::finish_frame(
            &mut data,
            FramePosition { sequence, offset, watermark: offset, chain },
        );

        effects.push(Effect::Append { path: path(sequence), data });
        effects.push(Effect::Sync { path: path(sequence) });
    }
}

/// The state that is repeated in each segment header.
pub(super) struct HeaderContent<'a> {
    pub(super) last: LogPosition,
    pub(super) hard_state: &'a HardState,
    pub(super) mark: Option<LogPosition>,
    pub(super) initial_conf: Option<&'a ConfState>,
}

/// Appends records to the write-ahead log and manages its segments.
pub(super) struct SegmentedWal {
    /// All segments, oldest first. The last one is the active segment.
    pub(super) segments: VecDeque<WalSegment>,
    /// The path of the active segment.
    path: FilePath,
    /// The length of the active segment in bytes.
    position: u64,
    /// The length of the active segment that will be durable once the queued effects are executed.
    synced: u64,
    /// The CRC of the last frame.
    chain: u32,
}

/// Returns the path of a segment.
pub(super) fn path(sequence: u64) -> FilePath {
    numbered_path(DIRECTORY, &[sequence], ".wal")
}

/// Parses the sequence number from a segment's path. Returns `None` for any other file.
pub(super) fn sequence_of(path: &str) -> Option<u64> {
    let name = path.strip_prefix(DIRECTORY)?.strip_prefix('/')?.strip_suffix(".wal")?;
    let sequence = u64::from_str_radix(name, 16).ok()?;

    // The parser also accepts other spellings of the number, such as without leading zeros.
    if *self::path(sequence) != *path {
        return None;
    }
    Some(sequence)
}

impl SegmentedWal {
    /// Resumes writing after recovery. The last segment must be `position` bytes long and durable.
    /// If there are no segments, call [`SegmentedWal::start_segment`] before appending.
    pub(super) fn new(segments: VecDeque<WalSegment>, position: u64, chain: u32) -> Self {
        let path = path(segments.back().map_or(0, |segment| segment.sequence));
        let is_bare = segments.is_empty();
        assert!(
            is_bare == (position == 0),
            "{} segments are inconsistent with position {position}",
            segments.len()
        );
        SegmentedWal { segments, path, position, synced: position, chain }
    }

    /// Returns the length of the active segment in bytes.
    pub(super) fn position(&self) -> u64 {
        self.position
    }

    /// Fills in the header and checksum of a record that was created with [`frame::begin_frame`], and
    /// appends the record to the active segment.
    pub(super) fn append(&mut self, effects: &Effects, mut data: Vec<u8>) {
        let sequence = self.segments.back().expect("there is an active segment").sequence;
        let offset = self.position;
        let watermark = self.synced;
        let at = FramePosition { sequence, offset, watermark, chain: self.chain };
        self.chain = frame::finish_frame(&mut data, at);

        self.position += data.len() as u64;
        effects.push(Effect::Append { path: self.path.clone(), data });
    }

    /// Syncs the active segment if it has unsynced records.
    pub(super) fn sync(&mut self, effects: &Effects) {
        if self.synced < self.position {
            effects.push(Effect::Sync { path: self.path.clone() });
            self.synced = self.position;
        }
    }

    /// Closes the active segment, if any, and starts the next one.
    pub(super) fn start_segment(&mut self, effects: &Effects, content: &HeaderContent<'_>) {
        self.sync(effects);
        let closed = self.segments.back().map(|segment| ClosedSegment {
            sequence: segment.sequence,
            position: self.position,
            chain: self.chain,
        });

        let synced = self.synced;
        let end = self.position;
        assert!(synced == end, "closing a segment of {end} bytes with only {synced} synced");
        let mark = content.mark.unwrap_or_default().index;
        let last = content.last.index;
        assert!(mark <= last, "snapshot index {mark} is past the last index {last}");

        let sequence = self.segments.back().map_or(1, |segment| segment.sequence + 1);
        self.segments.push_back(WalSegment { sequence, last: content.last });
        self.path = path(sequence);
        self.position = 0;
        self.synced = 0;

        let mut header = frame::begin_frame(128);
        item::put_header(&mut header, sequence, content.last);
        item::put_hard_state(&mut header, content.hard_state);
        if let Some(mark) = content.mark {
            item::put_mark(&mut header, mark);
        }
        if let Some(initial_conf) = content.initial_conf {
            item::put_bootstrap(&mut header, initial_conf);
        }

        // The link tells recovery that the new segment's header and name are durable, so it comes
        // last.
        self.append(effects, header);
        self.sync(effects);
        effects.push(Effect::SyncDir { dir: DIRECTORY.into() });
        if let Some(closed) = closed {
            closed.write_next(effects);
        }

        let synced = self.synced;
        let end = self.position;
        assert!(synced == end, "only {synced} of the new segment's {end} bytes are synced");
        self.assert_chained();
    }

    /// Asserts that the segment numbers are consecutive and that the last one is active.
    fn assert_chained(&self) {
        let sequences = || self.segments.iter().map(|segment| segment.sequence);
        let first = sequences().next();
        let last = sequences().next_back();
        let is_contiguous =
            sequences().zip(first.unwrap_or(0)..).all(|(found, next)| found == next);
        assert!(is_contiguous, "a segment is missing between {first:?} and {last:?}");
        assert!(
            last == sequence_of(&self.path),
            "the last segment is {last:?}, but the active one is {}",
            self.path
        );
    }

    /// Deletes the oldest segments that are no longer needed. A segment is deleted if all of its
    /// entries precede `first_index` and are covered by the durable snapshot at `mark`.
    pub(super) fn release_segments(
        &mut self,
        effects: &Effects,
        mark: LogPosition,
        first_index: u64,
    ) {
        let index = mark.index;
        assert!(
            first_index <= index + 1,
            "cannot delete entries up to {first_index}: the snapshot ends at {index}"
        );

        while let Some(next) = self.segments.get(1) {
            if next.last.index > mark.index || next.last.index >= first_index {
                break;
            }
            let released = self.segments.pop_front().expect("there are at least two segments");
            effects.push(Effect::Remove { path: path(released.sequence) });
            effects.push(Effect::SyncDir { dir: DIRECTORY.into() });
        }
        self.assert_chained();
    }
}
