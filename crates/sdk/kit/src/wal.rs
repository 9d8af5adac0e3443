//! A minimal write-ahead log that stores a node's term, vote, snapshot and entries in one file.
//!
//! Records are appended while the node runs. On every start, and after every snapshot, the current
//! state is written to a new file, which is synced and renamed over the old one. This reclaims
//! space. It also ensures that the node never relies on data that is readable from the page cache
//! but not durable, as happens after a failed fsync (Rebello et al., *Can Applications Recover from
//! fsync Failures?*, ATC '20).
//!
//! Rewriting the whole file is only practical for the small logs of a simulation.

use bytes::Bytes;
use squall_system::{
    Digest, DiskError, Effect, Effects, EntryFingerprint, EntryKind, FilePath, Halt, HaltReason,
    Named, NodeId,
};

use crate::codec::{Reader, put_bytes, put_varint};
use crate::frame::{self, FramePosition};

const LOG: &str = "wal/log";
const TEMP: &str = "wal/next";

/// The segment number used in frame checksums. There is only ever one segment.
const SEQUENCE: u64 = 1;

/// Record tags, stored in the first byte of each record.
const VOTE: u8 = 1;
const ENTRIES: u8 = 2;
const SNAPSHOT: u8 = 3;
const COMMIT: u8 = 4;

/// A log entry. Its index is implied by its position in the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WalEntry {
    /// The term in which the entry was created.
    pub term: u64,
    /// The kind of entry.
    pub kind: EntryKind,
    /// An encoded command, or library-specific data.
    pub data: Bytes,
}

impl WalEntry {
    /// Returns the entry's term and a digest of its kind and data.
    #[must_use]
    pub fn fingerprint(&self) -> EntryFingerprint {
        let digest = Digest::new().add_u64(self.kind.name_hash()).add_bytes(&self.data).finish();
        EntryFingerprint { term: self.term, digest }
    }
}

/// A snapshot of the state machine, which replaces the log up to and including `index`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The last index covered by the snapshot, or 0 if there is no snapshot.
    pub index: u64,
    /// The term of the entry at `index`.
    pub term: u64,
    /// Opaque metadata for the Raft library, such as the cluster configuration.
    pub context: Bytes,
    /// The serialized state machine.
    pub data: Bytes,
}

/// A node's persistent Raft state, as stored in its [`Wal`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DurableState {
    /// The current term.
    pub term: u64,
    /// The vote in the current term, or 0 for none.
    pub vote: NodeId,
    /// The commit index most recently written with [`Wal::write_commit`], or 0 if none was written.
    pub commit: u64,
    /// The latest snapshot.
    pub snapshot: Snapshot,
    /// The entries that follow the snapshot.
    pub log: Vec<WalEntry>,
}

/// A writer for a single-file write-ahead log.
#[derive(Debug)]
pub struct Wal {
    offset: u64,
    synced: u64,
    chain: u32,
}

impl Wal {
    /// Recovers the log and rewrites it to a new file. Returns the writer and the recovered state,
    /// which is `None` if there was no log file.
    ///
    /// # Errors
    ///
    /// Returns an error if the file is unreadable, or is damaged in a way that a torn write cannot
    /// explain.
    pub fn open<M>(effects: &Effects<M>) -> Result<(Wal, Option<DurableState>), Halt> {
        let bytes = effects.read(LOG).map_err(|error| unreadable(&error))?;
        let recovered = bytes.map(|bytes| replay(&bytes)).transpose()?;
        let wal = Wal::rewrite(&recovered.clone().unwrap_or_default(), effects);
        Ok((wal, recovered))
    }

    /// Atomically replaces the log file with a new file that contains the given state. Returns a
    /// writer for the new file.
    pub fn rewrite<M>(now: &DurableState, effects: &Effects<M>) -> Wal {
        let mut wal = Wal { offset: 0, synced: 0, chain: 0 };

        // A crash during an earlier rewrite may have left this file behind.
        effects.push(Effect::Remove { path: TEMP.into() });

        let DurableState { term, vote, commit, snapshot, log } = now;
        wal.write(TEMP, &vote_record(*term, *vote), effects);
        if snapshot.index > 0 {
            wal.write(TEMP, &snapshot_record(snapshot), effects);
        }
        wal.write(TEMP, &entries_record(snapshot.index + 1, log), effects);
        if *commit > 0 {
            wal.write(TEMP, &commit_record(*commit), effects);
        }

        // Sync before renaming, or a power failure could leave an incomplete file under the log's
        // name.
        effects.push(Effect::Sync { path: TEMP.into() });
        effects.push(Effect::Rename { from: TEMP.into(), to: LOG.into() });
        effects.push(Effect::SyncDir { dir: "wal".into() });
        wal.synced = wal.offset;
        wal
    }

    /// Appends a record with the current term and vote.
    pub fn write_vote<M>(&mut self, term: u64, vote: NodeId, effects: &Effects<M>) {
        self.write(LOG, &vote_record(term, vote), effects);
    }

    /// Appends a record with the commit index, for libraries that expect it to be persisted.
    pub fn write_commit<M>(&mut self, index: u64, effects: &Effects<M>) {
        self.write(LOG, &commit_record(index), effects);
    }

    /// Appends entries starting at index `first`, replacing any existing entries at or after that
    /// index.
    pub fn write_entries<M>(&mut self, first: u64, entries: &[WalEntry], effects: &Effects<M>) {
        self.write(LOG, &entries_record(first, entries), effects);
    }

    /// Syncs the log file if it has unsynced records. Returns true if a sync was queued.
    pub fn sync<M>(&mut self, effects: &Effects<M>) -> bool {
        let is_dirty = self.synced < self.offset;
        if is_dirty {
            effects.push(Effect::Sync { path: LOG.into() });
            self.synced = self.offset;
        }
        is_dirty
    }

    fn write<M>(&mut self, file: &str, payload: &[u8], effects: &Effects<M>) {
        let mut data = frame::begin_frame(payload.len());
        data.extend_from_slice(payload);

        let offset = self.offset;
        let watermark = self.synced;
        let chain = self.chain;
        let at = FramePosition { sequence: SEQUENCE, offset, watermark, chain };
        self.chain = frame::finish_frame(&mut data, at);

        self.offset += data.len() as u64;
        effects.push(Effect::Append { path: FilePath::from(file), data });
    }
}

fn vote_record(term: u64, vote: NodeId) -> Vec<u8> {
    let mut record = vec![VOTE];
    put_varint(&mut record, term);
    put_varint(&mut record, vote);
    record
}

fn commit_record(index: u64) -> Vec<u8> {
    let mut record = vec![COMMIT];
    put_varint(&mut record, index);
    record
}

fn snapshot_record(snapshot: &Snapshot) -> Vec<u8> {
    let mut record = vec![SNAPSHOT];
    put_varint(&mut record, snapshot.index);
    put_varint(&mut record, snapshot.term);
    put_bytes(&mut record, &snapshot.context);
    put_bytes(&mut record, &snapshot.data);
    record
}

fn entries_record(first: u64, entries: &[WalEntry]) -> Vec<u8> {
    let mut record = vec![ENTRIES];
    put_varint(&mut record, first);
    for entry in entries {
        put_varint(&mut record, entry.term);
        record.push(entry.kind as u8);
        put_bytes(&mut record, &entry.data);
    }
    record
}

/// Replays all records in a file. Ignores a torn tail, and fails on any other damage.
fn replay(bytes: &[u8]) -> Result<DurableState, Halt> {
    let mut recovered = DurableState::default();
    let mut offset = 0;
    let mut chain = 0;
    while offset < bytes.len() {
        let Some(found) = frame::read_frame(bytes, SEQUENCE, offset) else {
            let is_torn = frame::find_later_synced_frame(bytes, SEQUENCE, offset).is_none()
                && frame::is_torn_write(bytes, SEQUENCE, offset);
            return if is_torn { Ok(recovered) } else { Err(corrupt(offset)) };
        };

        let payload = Bytes::copy_from_slice(&bytes[found.payload.clone()]);
        if found.chain != chain || apply_record(&mut recovered, Reader::new(payload)).is_none() {
            return Err(corrupt(offset));
        }

        offset = found.end;
        chain = found.crc;
    }
    Ok(recovered)
}

/// Applies one record to `recovered`. Returns `None` if the record is malformed or leaves a gap in
/// the log.
fn apply_record(recovered: &mut DurableState, mut reader: Reader) -> Option<()> {
    match reader.read_u8()? {
        VOTE => {
            recovered.term = reader.read_u64()?;
            recovered.vote = reader.read_u64()?;
        }
        COMMIT => recovered.commit = reader.read_u64()?,
        SNAPSHOT => {
            let index = reader.read_u64()?;
            let term = reader.read_u64()?;
            let context = reader.read_bytes()?;
            let data = reader.read_bytes()?;
            recovered.snapshot = Snapshot { index, term, context, data };
        }
        ENTRIES => apply_entries(recovered, &mut reader)?,
        _ => return None,
    }

    reader.is_empty().then_some(())
}

/// Applies the body of an entries record, which replaces the log from its first index on.
fn apply_entries(recovered: &mut DurableState, reader: &mut Reader) -> Option<()> {
    let first = reader.read_u64()?;
    let kept = usize::try_from(first.checked_sub(recovered.snapshot.index + 1)?).ok()?;
    if kept > recovered.log.len() {
        return None;
    }
    recovered.log.truncate(kept);

    while !reader.is_empty() {
        let term = reader.read_u64()?;
        let kind = reader.read_u8()?;
        let kind = EntryKind::ALL.into_iter().find(|known| *known as u8 == kind)?;
        recovered.log.push(WalEntry { term, kind, data: reader.read_bytes()? });
    }
    Some(())
}

fn corrupt(offset: usize) -> Halt {
    let detail = format!("{LOG} is corrupt at byte {offset}; the damage is not a torn write");
    Halt { reason: HaltReason::Corrupt, detail }
}

fn unreadable(error: &DiskError) -> Halt {
    Halt { reason: HaltReason::DiskFailed, detail: format!("{LOG}: {error}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64, data: &'static str) -> WalEntry {
        WalEntry { term, kind: EntryKind::Command, data: data.into() }
    }

    /// Builds a log file in which each record was synced before the next was written.
    fn file(records: &[Vec<u8>]) -> Vec<u8> {
        let mut file = Vec::new();
        let mut chain = 0;
        for record in records {
            let mut data = frame::begin_frame(record.len());
            data.extend_from_slice(record);
            let offset = file.len() as u64;
            chain = frame::finish_frame(
                &mut data,
                FramePosition { sequence: SEQUENCE, offset, watermark: offset, chain },
            );
            file.extend(data);
        }
        file
    }

    #[test]
    fn later_entries_replace_earlier_ones() {
        let records = [
            vote_record(3, 2),
            entries_record(1, &[entry(1, "a"), entry(1, "b"), entry(1, "c")]),
            commit_record(1),
            entries_record(2, &[entry(3, "d")]),
        ];
        let log = vec![entry(1, "a"), entry(3, "d")];
        let expected = DurableState { term: 3, vote: 2, commit: 1, log, ..DurableState::default() };
        assert_eq!(replay(&file(&records)), Ok(expected));
        assert!(
            replay(&file(&[entries_record(3, &[entry(1, "a")])])).is_err(),
            "a gap in the log must be rejected"
        );
    }

    #[test]
    fn unknown_tag_is_rejected() {
        let mut record = entries_record(1, &[entry(1, "a")]).to_vec();
        record[0] = 9;
        assert_eq!(apply_record(&mut DurableState::default(), Reader::new(record.into())), None);
    }

    #[test]
    fn log_continues_after_snapshot() {
        let context = "members".into();
        let data = "state".into();
        let snapshot = Snapshot { index: 7, term: 2, context, data };
        let records = [
            snapshot_record(&snapshot),
            entries_record(8, &[entry(2, "a"), entry(2, "b")]),
            entries_record(9, &[entry(3, "c")]),
        ];
        let log = vec![entry(2, "a"), entry(3, "c")];
        let expected = DurableState { snapshot, log, ..DurableState::default() };
        assert_eq!(replay(&file(&records)), Ok(expected));
    }

    #[test]
    fn torn_tail_is_ignored_and_corruption_is_rejected() {
        let whole = file(&[vote_record(3, 2), vote_record(4, 1)]);
        let first = file(&[vote_record(3, 2)]).len();
        assert_eq!(replay(&whole[..whole.len() - 1]).map(|recovered| recovered.term), Ok(3));
        let mut damaged = whole;
        damaged[first - 6] ^= 1;
        assert!(replay(&damaged).is_err(), "the second record proves that the first was synced");
    }
}
