//! WAL replay.

use squall_kit::frame;
use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, HardState};
use squall_system::{DiskError, Halt, HaltReason};

use super::Effects;
use super::item::{self, Item};
use super::log::{Log, Place};
use super::wal::{self, ClosedSegment, Segment};

/// The state accumulated while replaying the WAL segments in order.
#[derive(Default)]
pub(super) struct Replay {
    /// The size above which a record is treated as corrupt.
    pub(super) record_bytes_max: u64,
    pub(super) log: Log,
    pub(super) hard_state: HardState,
    pub(super) founding: Option<ConfState>,
    pub(super) mark: Option<Place>,
    pub(super) segments: VecDeque<Segment>,
    /// The CRC of the last frame, excluding links.
    pub(super) chain: u32,
    /// The offset just past the last valid frame in the last segment read, excluding its link.
    pub(super) position: u64,
    pub(super) cut_bytes: u64,
    /// The valid bytes of the newest segment that lie after its last watermark.
    pub(super) unsynced: Vec<u8>,
    /// The sequence number of the newest segment, if its creation was interrupted.
    pub(super) unfinished: Option<u64>,
    /// Whether the last segment read ends with a link to the next one.
    pub(super) has_next: bool,
    /// The second-newest segment, if the newest has only a header. Its link may be missing or not
    /// durable, so it must be rewritten.
    pub(super) closed: Option<ClosedSegment>,
}

impl Replay {
    pub(super) fn read(record_bytes_max: u64, effects: &Effects) -> Result<Self, Halt> {
        let mut replay = Replay { record_bytes_max, ..Replay::default() };
        let sequences = sequences(effects)?;
        let Some((&newest, older)) = sequences.split_last() else { return Ok(replay) };
        let newest_bytes = read_file(effects, &wal::path(newest))?.unwrap_or_default();
        let header = frame::read(&newest_bytes, newest, 0);
        // Records are only written after the link is durable, so a bare segment may lack one.
        let is_bare = header.as_ref().is_none_or(|header| header.end == newest_bytes.len());
        for &sequence in older {
            let bytes = read_file(effects, &wal::path(sequence))?.unwrap_or_default();
            let may_be_torn = is_bare && header.is_some() && sequence + 1 == newest;
            replay.segment(&bytes, sequence, may_be_torn)?;
            if !(replay.has_next || is_bare && sequence + 1 == newest) {
                let reason = "a record that told of the next segment is missing";
                return Err(corrupt(&at(sequence, bytes.len()), reason));
            }
        }
        if header.is_none() {
            refuse_unless_torn(&newest_bytes, newest, 0)?;
            if older.is_empty() && newest != 1 {
                return Err(corrupt(&at(newest, 0), "the segments before it are missing"));
            }
            if replay.has_next {
                let reason = "the header is missing that was durable, as the segment before tells";
                return Err(corrupt(&at(newest, 0), reason));
            }
            replay.unfinished = Some(newest);
            return Ok(replay);
        }
        if let (true, Some(&sequence)) = (is_bare, older.last()) {
            let Replay { position, chain, .. } = replay;
            replay.closed = Some(ClosedSegment { sequence, position, chain });
        }
        replay.segment(&newest_bytes, newest, true)?;
        if replay.has_next {
            let reason = format!("the segment is missing, as {} tells", wal::path(newest));
            return Err(corrupt(&at(newest + 1, 0), reason));
        }
        Ok(replay)
    }

    fn segment(&mut self, bytes: &[u8], sequence: u64, may_be_torn: bool) -> Result<(), Halt> {
        let mut offset = 0;
        let mut watermark = 0;
        self.has_next = false;
        self.cut_bytes = 0;
        while offset < bytes.len() || offset == 0 {
            if self.has_next {
                return Err(corrupt(&at(sequence, offset), "a record behind the segment's last"));
            }
            let Some(frame) = frame::read(bytes, sequence, offset) else {
                if !may_be_torn {
                    let reason = "damage in front of a later segment";
                    return Err(corrupt(&at(sequence, offset), reason));
                }
                refuse_unless_torn(bytes, sequence, offset)?;
                self.cut_bytes = (bytes.len() - offset) as u64;
                break;
            };
            if frame.payload.len() as u64 > self.record_bytes_max {
                let reason = format!("a record of {} bytes", frame.payload.len());
                return Err(corrupt(&at(sequence, offset), reason));
            }
            let is_first = self.segments.is_empty();
            if !is_first && frame.chain != self.chain {
                let reason = "the record does not follow the one before it";
                return Err(corrupt(&at(sequence, offset), reason));
            }
            let items = item::read_items(&bytes[frame.payload]);
            let applied = items.and_then(|items| self.record(sequence, offset, items));
            applied.map_err(|reason| corrupt(&at(sequence, offset), reason))?;
            offset = frame.end;
            if !self.has_next {
                (self.chain, watermark) = (frame.crc, frame.watermark);
                self.position = offset as u64;
            }
        }
        let durable = usize::try_from(watermark).unwrap_or(usize::MAX);
        self.unsynced = bytes.get(durable..self.position as usize).unwrap_or_default().to_vec();
        Ok(())
    }

    /// Replays the items of one record.
    fn record(
        &mut self,
        sequence: u64,
        offset: usize,
        items: Vec<Item>,
    ) -> Result<(), &'static str> {
        if offset == 0 {
            self.header(sequence, &items)?;
        }
        if let [Item::Next(next)] = items[..] {
            self.has_next = true;
            return if next == sequence + 1 { Ok(()) } else { Err("a wrong next segment") };
        }
        items.into_iter().try_for_each(|item| self.item(item))
    }

    /// Checks that a segment's first record is its header and continues the log replayed so far.
    fn header(&mut self, sequence: u64, items: &[Item]) -> Result<(), &'static str> {
        let Some(&Item::Header { sequence: written, last }) = items.first() else {
            return Err("a segment without a header");
        };
        if written != sequence {
            return Err("the header of another segment");
        }
        if self.segments.is_empty() {
            self.log = Log::new(last);
        } else if self.log.last() != last {
            return Err("the log does not end where the segment says it did");
        }
        let last_read = self.segments.back().map(|segment| segment.sequence);
        let is_next = last_read.is_none_or(|last| last + 1 == sequence);
        assert!(is_next, "segment {sequence} is read after {last_read:?}");
        self.segments.push_back(Segment { sequence, last });
        Ok(())
    }

    fn item(&mut self, item: Item) -> Result<(), &'static str> {
        match item {
            Item::Header { .. } => {}
            Item::HardState(state) => self.hard_state = state,
            Item::Entries(entries) => self.entries(entries)?,
            Item::Mark(place) => self.mark = Some(place),
            Item::Install(place) => {
                self.mark = Some(place);
                self.log = Log::new(place);
            }
            Item::Founding(conf_state) => self.founding = Some(conf_state),
            Item::Next(_) => return Err("the next segment is told of beside something else"),
        }
        Ok(())
    }

    /// Replays a batch of entries.
    ///
    /// The batch can start at or before the log's base if it overwrote entries from a segment that
    /// has since been deleted. The term before it is then unknown, so its first entry becomes the
    /// new base. That entry is covered by the snapshot that allowed the deletion.
    fn entries(&mut self, mut entries: Vec<Entry>) -> Result<(), &'static str> {
        let Some(first) = entries.first() else { return Ok(()) };
        if first.index > self.log.last_index() + 1 {
            return Err("entries behind a gap in the log");
        }
        if first.index == 0 {
            return Err("an entry without an index");
        }
        if first.index <= self.log.base().index {
            self.log = Log::new(Place { index: first.index, term: first.term });
            entries.remove(0);
        }
        self.log.append(entries);
        Ok(())
    }
}

/// Lists the sequence numbers of the segments in order. Fails if there is a gap.
fn sequences(effects: &Effects) -> Result<Vec<u64>, Halt> {
    let names = effects.list(wal::DIRECTORY).map_err(|error| unreadable(wal::DIRECTORY, error))?;
    let sequences: Vec<u64> = names.iter().filter_map(|name| wal::sequence_of(name)).collect();
    for pair in sequences.windows(2) {
        if pair[0] + 1 != pair[1] {
            return Err(corrupt(&at(pair[0] + 1, 0), "the segment is missing"));
        }
    }
    Ok(sequences)
}

/// Fails unless the invalid frame at offset `bad` can be explained by a torn, unsynced write.
fn refuse_unless_torn(bytes: &[u8], sequence: u64, bad: usize) -> Result<(), Halt> {
    if let Some(later) = frame::durable_beyond(bytes, sequence, bad) {
        let reason = format!("damage to what was durable, as the record at {later} tells");
        return Err(corrupt(&at(sequence, bad), reason));
    }
    if !frame::explained_by_tear(bytes, sequence, bad) {
        return Err(corrupt(&at(sequence, bad), "damage that no lost write explains"));
    }
    Ok(())
}

pub(super) fn read_file(effects: &Effects, path: &str) -> Result<Option<Vec<u8>>, Halt> {
    effects.read(path).map_err(|error| unreadable(path, error))
}

pub(super) fn at(sequence: u64, offset: usize) -> String {
    format!("{} at byte {offset}", wal::path(sequence))
}

pub(super) fn corrupt(place: &str, reason: impl std::fmt::Display) -> Halt {
    Halt { reason: HaltReason::Corrupt, detail: format!("{place}: {reason}") }
}

pub(super) fn unreadable(path: &str, error: DiskError) -> Halt {
    let detail = format!("{path}: cannot be read: {}", error.name());
    Halt { reason: HaltReason::DiskFailed, detail }
}
