//! Snapshot files, named `snap/{term:016x}-{index:016x}.snap`.
//!
//! As in etcd, a snapshot must be durable before the WAL refers to it. It is written under a
//! temporary name, synced and renamed, and then its directory is synced. The contents are
//! checksummed and repeat the index and term, so a torn, damaged or misnamed file is rejected.
//!
//! ```text
//! offset  size  field
//! 0       4     magic number
//! 4       4     CRC of everything that follows
//! 8       8     index
//! 16      8     term
//! 24      4     length of the configuration
//! 28            configuration, followed by the state machine data
//! ```

use std::ops::Range;

use bytes::{Buf as _, Bytes};
use crc32fast::Hasher;
use raft::eraftpb::ConfState;
use squall_kit::codec::Reader;
use squall_system::{Effect, FileEffect, FilePath};

use super::{Effects, item};
use crate::store::item::{put_conf_state, sort_members};
use crate::store::log::LogPosition;
use crate::store::numbered_path;

/// The directory that contains snapshot files.
pub(super) const DIRECTORY: &str = "snap";

const MAGIC: [u8; 4] = *b"SqSn";

const HEADER_BYTES: usize = 28;

/// The location of the checksum, which covers everything after it.
const CRC_RANGE: Range<usize> = 4..8;

/// The offset of the header's last field, the length of the configuration.
const CONF_LENGTH_OFFSET: usize = 24;

/// The decoded contents of a snapshot file.
#[derive(Clone, Debug, PartialEq)]
pub struct SnapshotFile {
    /// The last index covered by the snapshot.
    pub index: u64,
    /// The term of the entry at `index`.
    pub term: u64,
    /// The cluster configuration as of `index`.
    pub conf_state: ConfState,
    /// The serialized state machine.
    pub data: Bytes,
}

impl SnapshotFile {
    pub(super) fn position(&self) -> LogPosition {
        LogPosition { index: self.index, term: self.term }
    }
}

/// Returns the path of the snapshot with the given index and term.
pub(super) fn path(position: LogPosition) -> FilePath {
    numbered_path(DIRECTORY, &[position.term, position.index], ".snap")
}

/// Parses the index and term from a snapshot's path. Returns `None` for any other file, including
/// temporary ones.
pub(super) fn parse_path(path: &str) -> Option<LogPosition> {
    let name = path.strip_prefix(DIRECTORY)?.strip_prefix('/')?.strip_suffix(".snap")?;
    let (term, index) = name.split_once('-')?;
    let number = |text: &str| u64::from_str_radix(text, 16).ok();
    let position = LogPosition { index: number(index)?, term: number(term)? };

    // The parser also accepts other spellings of the numbers, such as without leading zeros.
    if *self::path(position) != *path {
        return None;
    }
    Some(position)
}

/// Writes a snapshot file atomically and durably.
pub(super) fn write(effects: &Effects, snapshot: &SnapshotFile) {
    let name = path(snapshot.position());
    let position = snapshot.position();
    assert!(position.index > 0, "snapshot index must be positive");
    debug_assert!(
        parse_path(&name) == Some(position),
        "{name} does not parse back to {position:?}"
    );
    debug_assert!(
        decode(encode(snapshot), position).is_some(),
        "{name} cannot be decoded after encoding"
    );

    let temporary: FilePath = numbered_path(DIRECTORY, &[snapshot.term, snapshot.index], ".tmp");
    effects.push(Effect::Append { path: temporary.clone(), data: encode(snapshot) });
    effects.push(Effect::Sync { path: temporary.clone() });
    effects.push(Effect::Rename { from: temporary, to: name });
    effects.push(Effect::SyncDir { dir: DIRECTORY.into() });
}

fn encode(snapshot: &SnapshotFile) -> Vec<u8> {
    let mut out = header(snapshot.position(), &snapshot.conf_state);
    out.extend_from_slice(&snapshot.data);
    let crc = crc32fast::hash(&out[CRC_RANGE.end..]);
    out[CRC_RANGE].copy_from_slice(&crc.to_le_bytes());
    out
}

/// Encodes everything that precedes the data, leaving the checksum zeroed.
fn header(position: LogPosition, conf_state: &ConfState) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEADER_BYTES + 64);
    out.extend_from_slice(&MAGIC);
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&position.index.to_le_bytes());
    out.extend_from_slice(&position.term.to_le_bytes());
    out.extend_from_slice(&[0; 4]);
    put_conf_state(&mut out, &sort_members(conf_state.clone()));

    let conf_bytes =
        u32::try_from(out.len() - HEADER_BYTES).expect("the configuration is smaller than 4 GiB");
    out[CONF_LENGTH_OFFSET..HEADER_BYTES].copy_from_slice(&conf_bytes.to_le_bytes());
    out
}

/// Decodes a snapshot file. Returns `None` if it is damaged or doesn't have the expected index and
/// term.
pub(super) fn decode(bytes: Vec<u8>, position: LogPosition) -> Option<SnapshotFile> {
    let mut head = bytes.get(..HEADER_BYTES)?.strip_prefix(&MAGIC)?;
    if head.get_u32_le() != crc32fast::hash(&bytes[CRC_RANGE.end..]) {
        return None;
    }
    if (LogPosition { index: head.get_u64_le(), term: head.get_u64_le() }) != position {
        return None;
    }

    let data_start = HEADER_BYTES.checked_add(head.get_u32_le() as usize)?;
    if bytes.len() < data_start {
        return None;
    }
    let mut data = Bytes::from(bytes);
    let conf = data.split_to(data_start).slice(HEADER_BYTES..);
    let conf_state = item::conf_state(&mut Reader::new(conf))?;
    Some(SnapshotFile { index: position.index, term: position.term, conf_state, data })
}

/// A snapshot file that is written in chunks under a temporary name.
///
/// The file is renamed just before the WAL records it, and recovery removes leftover temporary
/// files. All writes to the file are submitted in the background ([`Effect::Submit`]), which keeps
/// them in order.
pub(crate) struct TempSnapshot {
    position: LogPosition,
    path: FilePath,
    crc: Hasher,
    /// The file header. It is written together with the first chunk, after which this field is
    /// empty.
    header: Vec<u8>,
}

impl TempSnapshot {
    /// Prepares a temporary file for a snapshot, with `kind` as its extension.
    pub(crate) fn new(position: LogPosition, conf_state: &ConfState, kind: &str) -> Self {
        let path =
            format!("{DIRECTORY}/{:016x}-{:016x}.{kind}", position.term, position.index).into();
        let head = self::header(position, conf_state);
        let mut crc = Hasher::new();
        crc.update(&head[CRC_RANGE.end..]);
        TempSnapshot { position, path, crc, header: head }
    }

    pub(crate) fn position(&self) -> LogPosition {
        self.position
    }

    /// Returns the effects that append and sync the next chunk.
    pub(crate) fn append(&mut self, data: Vec<u8>) -> Vec<FileEffect> {
        self.crc.update(&data);
        let path = self.path.clone();
        let sync = Effect::Sync { path: path.clone() };
        if self.header.is_empty() {
            return vec![Effect::Append { path, data }, sync];
        }

        let mut first = std::mem::take(&mut self.header);
        first.extend(data);
        // An abandoned earlier attempt may have left a file with this name.
        vec![Effect::Remove { path: path.clone() }, Effect::Append { path, data: first }, sync]
    }

    /// Returns the effects that write and sync the checksum, which makes the file valid.
    pub(crate) fn seal(&self) -> Vec<FileEffect> {
        assert!(self.header.is_empty(), "sealing a snapshot before its first chunk");
        let path = self.path.clone();
        let data = self.crc.clone().finalize().to_le_bytes().to_vec();
        let write = Effect::Write { path: path.clone(), offset: CRC_RANGE.start as u64, data };
        vec![write, Effect::Sync { path }]
    }

    /// Returns the effects that remove the file.
    pub(crate) fn discard(self) -> Vec<FileEffect> {
        vec![Effect::Remove { path: self.path }]
    }

    /// Renames the sealed file to its final name and syncs the directory.
    pub(super) fn publish(&self, effects: &Effects) {
        assert!(self.header.is_empty(), "publishing a snapshot before its first chunk");
        let from = self.path.clone();
        let to = path(self.position);
        effects.push(Effect::Rename { from, to });
        effects.push(Effect::SyncDir { dir: DIRECTORY.into() });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot() -> SnapshotFile {
        let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
        SnapshotFile { index: 300, term: 4, conf_state, data: Bytes::from_static(b"state") }
    }

    #[test]
    fn snapshot_round_trips() {
        let bytes = encode(&snapshot());
        assert_eq!(decode(bytes.clone(), snapshot().position()), Some(snapshot()));
        assert_eq!(decode(bytes, LogPosition { index: 301, term: 4 }), None);
    }

    #[test]
    fn damaged_snapshot_is_rejected() {
        let bytes = encode(&snapshot());
        for bit in 0..bytes.len() * 8 {
            let mut damaged = bytes.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(decode(damaged, snapshot().position()), None, "bit {bit}");
        }
        for len in 0..bytes.len() {
            assert_eq!(decode(bytes[..len].to_vec(), snapshot().position()), None, "{len} bytes");
        }
    }

    #[test]
    fn path_encodes_term_and_index() {
        let position = snapshot().position();
        assert_eq!(&*path(position), "snap/0000000000000004-000000000000012c.snap");
        assert_eq!(parse_path(&path(position)), Some(position));
        for foreign in ["snap/4-12c.snap", "snap/x.snap", "snap/a.tmp", "wal/1.wal"] {
            assert_eq!(parse_path(foreign), None, "{foreign}");
        }
    }

    #[test]
    fn chunked_file_is_valid_only_after_sealing() {
        let conf_state = ConfState { voters: vec![1, 2, 3], ..ConfState::default() };
        let position = LogPosition { index: 300, term: 4 };
        let mut temp_file = TempSnapshot::new(position, &conf_state, "tmp");
        let mut effects = temp_file.append(b"sta".to_vec());
        effects.extend(temp_file.append(b"te".to_vec()));
        effects.extend(temp_file.seal());
        let mut file = Vec::new();
        for effect in effects {
            match effect {
                Effect::Append { data, .. } => file.extend(data),
                Effect::Write { offset, data, .. } => {
                    assert_eq!(
                        decode(file.clone(), position),
                        None,
                        "an unsealed file must be invalid"
                    );
                    file[offset as usize..][..data.len()].copy_from_slice(&data);
                }
                _ => {}
            }
        }
        let read = decode(file, position).unwrap();
        assert_eq!((&read.data[..], read.conf_state), (&b"state"[..], conf_state));
    }
}
