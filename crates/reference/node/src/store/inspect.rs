//! Human-readable dumps of WAL segments and snapshot files.
//!
//! Unlike recovery, this never repairs or rejects anything: it describes damaged regions and
//! resumes at the next valid record. Only [`super::Store::open`] decides whether a node can start.

use std::fmt::Write;

use raft::eraftpb::{ConfState, Entry, EntryType};

use super::item::{self, WalItem};
use super::log::LogPosition;
use super::snapshot::{self, SnapshotFile};
use super::wal;
use crate::format;
use squall_kit::command::{Command, CommandAction};
use squall_kit::frame;

/// The number of bytes of a key or value to display.
const MAX_DISPLAY_BYTES: usize = 40;

/// The directories that contain WAL segments and snapshots.
pub const DATA_DIRECTORIES: [&str; 2] = [wal::DIRECTORY, snapshot::DIRECTORY];

/// A region of a WAL segment: either one record or a damaged range.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentPart {
    /// The byte offset of the region.
    pub offset: u64,
    /// The length of the region in bytes.
    pub bytes: u64,
    /// A description of the region's contents.
    pub content: SegmentPartContent,
}

/// The contents of a region of a WAL segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SegmentPartContent {
    /// A valid record.
    Record {
        /// A description of each item in the record.
        items: Vec<String>,
        /// Whether the record correctly stores the checksum of the previous record. Also true if
        /// that checksum is unknown.
        follows: bool,
    },
    /// Bytes that don't form a valid record.
    Damage {
        /// The likely cause of the damage.
        reason: String,
    },
}

/// Produces human-readable descriptions of WAL segments. Segments must be passed in order, because
/// each record is checked against the checksum of the previous one.
#[derive(Debug, Default)]
pub struct WalInspector {
    /// The CRC of the previous frame, if known.
    chain: Option<u32>,
}

impl WalInspector {
    /// Splits a segment into records and damaged regions. Returns `None` if `path` is not the name
    /// of a segment.
    pub fn parse_segment(&mut self, path: &str, bytes: &[u8]) -> Option<Vec<SegmentPart>> {
        let sequence = wal::sequence_of(path)?;
        let mut found = Vec::new();
        let mut offset = 0;
        while offset < bytes.len() {
            let start = offset;
            let content = match frame::read_frame(bytes, sequence, offset) {
                Some(frame) => {
                    offset = frame.end;
                    self.record(&frame, &bytes[frame.payload.clone()])
                }
                None => {
                    offset = next_frame(bytes, sequence, offset);
                    self.chain = None;
                    SegmentPartContent::Damage { reason: explain(bytes, sequence, start) }
                }
            };
            assert!(offset > start, "no progress at byte {start} of {path}");
            found.push(SegmentPart {
                offset: start as u64,
                bytes: (offset - start) as u64,
                content,
            });
        }
        Some(found)
    }

    fn record(&mut self, frame: &frame::Frame, payload: &[u8]) -> SegmentPartContent {
        let follows = self.chain.is_none_or(|chain| chain == frame.chain);
        match item::read_items(payload) {
            Ok(items) => {
                // The link to the next segment is not part of the CRC chain.
                if !matches!(items[..], [WalItem::Next(_)]) {
                    self.chain = Some(frame.crc);
                }
                SegmentPartContent::Record {
                    items: items.iter().flat_map(describe_item).collect(),
                    follows,
                }
            }
            Err(reason) => {
                self.chain = Some(frame.crc);
                SegmentPartContent::Damage {
                    reason: format!(
                        "the checksum is valid, but the record cannot be decoded: {reason}"
                    ),
                }
            }
        }
    }
}

/// Decodes a snapshot file.
///
/// # Errors
///
/// Returns a description of the problem if `path` is not a snapshot file name or the contents are
/// invalid.
pub fn read_snapshot(path: &str, bytes: Vec<u8>) -> Result<SnapshotFile, &'static str> {
    let place = snapshot::parse_path(path).ok_or("the file name is not a valid snapshot name")?;
    snapshot::decode(bytes, place).ok_or(
        "the snapshot file is damaged: its checksum is wrong, or its contents don't match \
             its name",
    )
}

/// Formats a cluster configuration for display.
#[must_use]
pub fn format_conf_state(conf_state: &ConfState) -> String {
    let mut text = format!("voters {:?}", conf_state.voters);
    let others = [
        ("outgoing", &conf_state.voters_outgoing),
        ("learners", &conf_state.learners),
        ("learners next", &conf_state.learners_next),
    ];
    for (name, ids) in others.into_iter().filter(|(_, ids)| !ids.is_empty()) {
        write!(text, ", {name} {ids:?}").expect("writing to a String cannot fail");
    }
    text
}

/// Returns the offset of the first valid frame after `bad`, or the length of the segment.
fn next_frame(bytes: &[u8], sequence: u64, bad: usize) -> usize {
    let offsets = (bad + frame::ALIGNMENT..bytes.len()).step_by(frame::ALIGNMENT);
    let mut whole = offsets.filter(|&place| frame::read_frame(bytes, sequence, place).is_some());
    whole.next().unwrap_or(bytes.len())
}

fn explain(bytes: &[u8], sequence: u64, bad: usize) -> String {
    if let Some(later) = frame::find_later_synced_frame(bytes, sequence, bad) {
        format!("corrupt: the record at byte {later} shows that this data was synced")
    } else if frame::is_torn_write(bytes, sequence, bad) {
        "looks like a torn, unsynced write".to_owned()
    } else {
        "corrupt: the damage is not a torn write".to_owned()
    }
}

fn describe_item(item: &WalItem) -> Vec<String> {
    vec![match item {
        WalItem::Header { sequence, last } => {
            format!("header of segment {sequence}, after {}", format_position(*last))
        }
        WalItem::HardState(state) => {
            format!("term {}, vote {}, commit {}", state.term, state.vote, state.commit)
        }
        WalItem::Entries(entries) => return entries.iter().map(describe_entry).collect(),
        WalItem::SnapshotTaken(at) => format!("snapshot {} taken", format_position(*at)),
        WalItem::SnapshotInstalled(at) => {
            format!("snapshot {} installed in place of the log", format_position(*at))
        }
        WalItem::Bootstrap(conf_state) => {
            format!("bootstrapped with {}", format_conf_state(conf_state))
        }
        WalItem::Next(sequence) => format!("segment {sequence} follows"),
    }]
}

fn format_position(place: LogPosition) -> String {
    format!("{} of term {}", place.index, place.term)
}

fn describe_entry(entry: &Entry) -> String {
    let content = match entry.get_entry_type() {
        EntryType::EntryNormal if entry.data.is_empty() => "empty".to_owned(),
        EntryType::EntryNormal => match format::decode_command(&entry.data) {
            Some(command) => describe_command(&command),
            None => format!("{} bytes that cannot be decoded as a command", entry.data.len()),
        },
        EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => {
            format!("membership change, {} bytes", entry.data.len())
        }
    };
    format!("entry {} of term {}: {content}", entry.index, entry.term)
}

fn describe_command(command: &Command) -> String {
    let mut text = match &command.action {
        CommandAction::OpenSession => "open a session".to_owned(),
        CommandAction::Op(op) => op.describe(quote),
    };
    if let Some(place) = command.session {
        let (session, seq) = (place.session, place.seq);
        write!(text, ", request {seq} of session {session}")
            .expect("writing to a String cannot fail");
    }
    text
}

/// Formats bytes as an escaped, quoted string, truncated if long.
fn quote(bytes: &[u8]) -> String {
    let part = &bytes[..bytes.len().min(MAX_DISPLAY_BYTES)];
    let rest = bytes.len() - part.len();
    let more = if rest > 0 { format!(" and {rest} more bytes") } else { String::new() };
    format!("\"{}\"{more}", part.escape_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::eraftpb::HardState;
    use squall_kit::command::ProposalId;
    use squall_system::Op;

    /// Builds a segment with a header, an entry and a hard state. Also returns the record offsets.
    fn segment() -> (Vec<u8>, Vec<usize>) {
        let action = CommandAction::Op(Op::Put { key: "k".into(), value: vec![0; 50].into() });
        let id = ProposalId { origin: 1, nonce: 0, counter: 1 };
        let data = Command { id, session: None, action }.encode().into();
        let entry = Entry { index: 1, term: 2, data, ..Entry::default() };
        let state = HardState { term: 2, vote: 1, commit: 1, ..HardState::default() };
        let mut bytes = Vec::new();
        let mut offsets = Vec::new();
        let mut chain = 0;
        for number in 0..3 {
            let mut record = frame::begin_frame(64);
            match number {
                0 => item::put_header(&mut record, 1, LogPosition::default()),
                1 => item::put_entries(&mut record, std::slice::from_ref(&entry)),
                _ => item::put_hard_state(&mut record, &state),
            }
            let offset = bytes.len() as u64;
            offsets.push(bytes.len());
            let at = frame::FramePosition { sequence: 1, offset, watermark: offset, chain };
            chain = frame::finish_frame(&mut record, at);
            bytes.extend(record);
        }
        (bytes, offsets)
    }

    fn read(bytes: &[u8]) -> Vec<SegmentPart> {
        WalInspector::default().parse_segment("wal/0000000000000001.wal", bytes).unwrap()
    }

    #[test]
    fn records_are_described() {
        let (bytes, offsets) = segment();
        let found = read(&bytes);
        let record =
            |text: &str| SegmentPartContent::Record { items: vec![text.to_owned()], follows: true };
        assert_eq!(found[0].content, record("header of segment 1, after 0 of term 0"));
        let zeros = "\\x00".repeat(MAX_DISPLAY_BYTES);
        let entry = format!("entry 1 of term 2: put \"k\" \"{zeros}\" and 10 more bytes");
        assert_eq!(found[1].content, record(&entry));
        assert_eq!(found[2].content, record("term 2, vote 1, commit 1"));
        assert!(found.iter().map(|found| found.offset as usize).eq(offsets));
    }

    #[test]
    fn damage_is_described_and_later_records_are_read() {
        let (mut bytes, offsets) = segment();
        bytes[offsets[1] + frame::HEADER_BYTES + 3] ^= 1;
        let found = read(&bytes);
        let reason =
            format!("corrupt: the record at byte {} shows that this data was synced", offsets[2]);
        assert_eq!(found[1].content, SegmentPartContent::Damage { reason });
        assert_eq!((found[1].bytes as usize, found.len()), (offsets[2] - offsets[1], 3));

        let (bytes, offsets) = segment();
        let found = read(&bytes[..offsets[2] + 9]);
        let reason = "looks like a torn, unsynced write".to_owned();
        assert_eq!(found[2].content, SegmentPartContent::Damage { reason });
        assert_eq!(WalInspector::default().parse_segment("wal/x", &bytes), None);
    }
}
