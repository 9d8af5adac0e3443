//! The encoding of WAL record payloads.
//!
//! A payload is a sequence of items, each a tag byte followed by its fields. Integers are LEB128
//! varints, and byte strings are length-prefixed. Decoding never panics: any input yields either
//! items or an error.

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, EntryType, HardState};

use super::log::LogPosition;
use squall_kit::codec::{Reader, put_bytes, put_varint};

/// The format version, stored in every segment header.
pub(super) const VERSION: u64 = 2;

const HEADER: u8 = 1;
const HARD_STATE: u8 = 2;
const ENTRIES: u8 = 3;
const MARK: u8 = 4;
const INSTALL: u8 = 5;
const BOOTSTRAP: u8 = 6;
const NEXT: u8 = 7;

/// The bit of an entry's type byte that holds its `sync_log` flag.
const SYNC_LOG_BIT: u8 = 0x80;

/// The maximum size of an encoded `u64`.
const VARINT_BYTES_MAX: usize = 10;

/// One item in a WAL record.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum WalItem {
    /// The first item of a segment. Holds the segment's sequence number, and the index and term of
    /// the last entry at the time the segment was started.
    Header { sequence: u64, last: LogPosition },
    /// The new term, vote and commit index.
    HardState(HardState),
    /// Log entries. They replace all existing entries at or after the index of the first one.
    Entries(Vec<Entry>),
    /// Records that a local snapshot is durable. The log is unaffected.
    SnapshotTaken(LogPosition),
    /// Records that a leader's snapshot replaced the whole log.
    SnapshotInstalled(LogPosition),
    /// The cluster's initial configuration.
    Bootstrap(ConfState),
    /// A link to the next segment, which is always the last item of a segment. It shows that the
    /// next segment's header and directory entry are durable.
    Next(u64),
}

pub(super) fn put_header(out: &mut Vec<u8>, sequence: u64, last: LogPosition) {
    assert!(sequence > 0, "segment numbers start at 1");
    out.push(HEADER);
    put_varint(out, VERSION);
    put_varint(out, sequence);
    put_position(out, last);
}

pub(super) fn put_hard_state(out: &mut Vec<u8>, state: &HardState) {
    out.push(HARD_STATE);
    put_varint(out, state.term);
    put_varint(out, state.vote);
    put_varint(out, state.commit);
}

pub(super) fn put_mark(out: &mut Vec<u8>, position: LogPosition) {
    assert!(position.index > 0, "snapshot index must be positive");
    out.push(MARK);
    put_position(out, position);
}

pub(super) fn put_install(out: &mut Vec<u8>, position: LogPosition) {
    assert!(position.index > 0, "snapshot index must be positive");
    out.push(INSTALL);
    put_position(out, position);
}

pub(super) fn put_bootstrap(out: &mut Vec<u8>, conf_state: &ConfState) {
    out.push(BOOTSTRAP);
    put_conf_state(out, conf_state);
}

pub(super) fn put_next(out: &mut Vec<u8>, sequence: u64) {
    assert!(sequence > 1, "segment {sequence} has no predecessor");
    out.push(NEXT);
    put_varint(out, sequence);
}

/// Encodes contiguous entries. Writes nothing if the slice is empty.
pub(super) fn put_entries(out: &mut Vec<u8>, entries: &[Entry]) {
    let Some(first) = entries.first() else { return };
    let last = first.index + entries.len() as u64 - 1;
    let is_contiguous = entries.last().is_some_and(|entry| entry.index == last);
    assert!(is_contiguous, "entries are not contiguous from {} to {last}", first.index);

    let start = out.len();
    out.push(ENTRIES);
    put_varint(out, entries.len() as u64);
    put_varint(out, first.index);
    for entry in entries {
        let sync_log = if entry.sync_log { SYNC_LOG_BIT } else { 0 };
        out.push(entry.entry_type as u8 | sync_log);
        put_varint(out, entry.term);
        put_bytes(out, &entry.data);
        put_bytes(out, &entry.context);
    }

    let bytes = out.len() - start;
    let bound = entries_bytes_max(entries);
    debug_assert!(bytes <= bound, "encoded entries take {bytes} bytes, above the bound of {bound}");
}

/// Returns an upper bound on the number of bytes that [`put_entries`] writes.
pub(super) fn entries_bytes_max(entries: &[Entry]) -> usize {
    // The item has a tag, a count and a first index. Each entry has a type, a term and two lengths.
    const ITEM_BYTES: usize = 1 + 2 * VARINT_BYTES_MAX;
    const ENTRY_BYTES: usize = 1 + 3 * VARINT_BYTES_MAX;

    let content: usize = entries.iter().map(|e| ENTRY_BYTES + e.data.len() + e.context.len()).sum();
    ITEM_BYTES + content
}

pub(super) fn put_conf_state(out: &mut Vec<u8>, conf_state: &ConfState) {
    let members = [
        &conf_state.voters,
        &conf_state.learners,
        &conf_state.voters_outgoing,
        &conf_state.learners_next,
    ];
    for ids in members {
        // Equal configurations must have identical encodings.
        assert!(ids.is_sorted(), "member list {ids:?} is not sorted");
        put_varint(out, ids.len() as u64);
        ids.iter().for_each(|&id| put_varint(out, id));
    }
    out.push(u8::from(conf_state.auto_leave));
}

/// Sorts a configuration's member lists, which the library produces in hash map order.
pub(crate) fn sort_members(mut conf_state: ConfState) -> ConfState {
    conf_state.voters.sort_unstable();
    conf_state.learners.sort_unstable();
    conf_state.voters_outgoing.sort_unstable();
    conf_state.learners_next.sort_unstable();
    conf_state
}

fn put_position(out: &mut Vec<u8>, position: LogPosition) {
    put_varint(out, position.index);
    put_varint(out, position.term);
}

/// Decodes all items in a payload, or describes why it is malformed.
pub(super) fn read_items(payload: &[u8]) -> Result<Vec<WalItem>, &'static str> {
    let mut reader = Reader::new(Bytes::copy_from_slice(payload));
    let mut items = Vec::new();
    while !reader.is_empty() {
        items.push(item(&mut reader)?);
    }
    Ok(items)
}

fn item(reader: &mut Reader) -> Result<WalItem, &'static str> {
    let tag = reader.read_u8();
    if tag == Some(HEADER) && reader.read_u64() != Some(VERSION) {
        return Err("unknown format version");
    }

    let item = match tag {
        Some(HEADER) => header(reader),
        Some(HARD_STATE) => hard_state(reader).map(WalItem::HardState),
        Some(ENTRIES) => entries(reader).map(WalItem::Entries),
        Some(MARK) => position(reader).map(WalItem::SnapshotTaken),
        Some(INSTALL) => position(reader).map(WalItem::SnapshotInstalled),
        Some(BOOTSTRAP) => conf_state(reader).map(WalItem::Bootstrap),
        Some(NEXT) => reader.read_u64().map(WalItem::Next),
        _ => return Err("unknown item type"),
    };
    item.ok_or("malformed item")
}

fn header(reader: &mut Reader) -> Option<WalItem> {
    Some(WalItem::Header { sequence: reader.read_u64()?, last: position(reader)? })
}

fn hard_state(reader: &mut Reader) -> Option<HardState> {
    let term = reader.read_u64()?;
    let vote = reader.read_u64()?;
    let commit = reader.read_u64()?;
    Some(HardState { term, vote, commit, ..HardState::default() })
}

fn entries(reader: &mut Reader) -> Option<Vec<Entry>> {
    let count = reader.read_u64()?;
    let first = reader.read_u64()?;

    let mut entries = Vec::new();
    for offset in 0..count {
        let code = reader.read_u8()?;
        let kinds =
            [EntryType::EntryNormal, EntryType::EntryConfChange, EntryType::EntryConfChangeV2];
        entries.push(Entry {
            entry_type: *kinds.get(usize::from(code & !SYNC_LOG_BIT))?,
            term: reader.read_u64()?,
            index: first.checked_add(offset)?,
            data: reader.read_bytes()?,
            context: reader.read_bytes()?,
            sync_log: code & SYNC_LOG_BIT != 0,
            ..Entry::default()
        });
    }
    Some(entries)
}

/// Decodes a configuration written by [`put_conf_state`].
pub(super) fn conf_state(reader: &mut Reader) -> Option<ConfState> {
    let mut ids = || -> Option<Vec<u64>> {
        let count = reader.read_u64()?;
        (0..count).map(|_| reader.read_u64()).collect()
    };
    let [voters, learners, voters_outgoing, learners_next] = [ids()?, ids()?, ids()?, ids()?];
    let auto_leave = reader.read_u8()? != 0;
    let rest = ConfState::default();
    Some(ConfState { voters, learners, voters_outgoing, learners_next, auto_leave, ..rest })
}

fn position(reader: &mut Reader) -> Option<LogPosition> {
    Some(LogPosition { index: reader.read_u64()?, term: reader.read_u64()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_round_trip() {
        let position = LogPosition { index: u64::MAX, term: 127 };
        let state = HardState { term: 128, vote: 3, commit: 1 << 40, ..HardState::default() };
        let entry = |index, kind| Entry {
            index,
            term: 9,
            entry_type: kind,
            data: Bytes::from(vec![7; 300]),
            context: Bytes::from_static(b"c"),
            sync_log: index == 5,
            ..Entry::default()
        };
        let entries =
            vec![entry(5, EntryType::EntryNormal), entry(6, EntryType::EntryConfChangeV2)];
        let conf = sort_members(ConfState {
            voters: vec![3, 1, 2],
            learners: vec![9, 4],
            auto_leave: true,
            ..ConfState::default()
        });
        assert_eq!((&conf.voters[..], &conf.learners[..]), (&[1, 2, 3][..], &[4, 9][..]));

        let mut out = Vec::new();
        put_header(&mut out, 4, position);
        put_hard_state(&mut out, &state);
        let before = out.len();
        put_entries(&mut out, &entries);
        assert!(out.len() - before <= entries_bytes_max(&entries));
        put_mark(&mut out, position);
        put_install(&mut out, position);
        put_bootstrap(&mut out, &conf);
        let items = [
            WalItem::Header { sequence: 4, last: position },
            WalItem::HardState(state),
            WalItem::Entries(entries),
            WalItem::SnapshotTaken(position),
            WalItem::SnapshotInstalled(position),
            WalItem::Bootstrap(conf),
        ];
        assert_eq!(read_items(&out).unwrap(), items);
        for len in 0..out.len() {
            if let Ok(read) = read_items(&out[..len]) {
                assert!(read.len() < items.len(), "truncated to {len} bytes");
            }
        }
    }
}
