//! Term, vote and log of a node on its disk: one file, which only grows while the node runs.
//!
//! Each start writes what it has read into a new file, syncs it and gives it the name of the old one. So
//! nothing relies on bytes that can be read but are not durable, as after a sync that failed (*Rebello et
//! al., ATC '20*), and what was replaced takes no room.
//!
//! **Not done here:** snapshots. The log of a run fits on a disk.

use bytes::Bytes;
use squall_system::{
    Digest, DiskError, Effect, Effects, EntryKind, EntryMark, FilePath, Halt, HaltReason, NodeId,
};

use crate::codec::{Reader, put_bytes, put_u64};
use crate::frame::{self, Position};

const LOG: &str = "wal/log";
const NEXT: &str = "wal/next";

/// Files are not numbered: each takes the place of the one before.
const SEQUENCE: u64 = 1;

/// What a record begins with.
const VOTE: u8 = 1;
const ENTRIES: u8 = 2;
const SNAPSHOT: u8 = 3;
const COMMIT: u8 = 4;

/// An entry of the log. Its index is its place.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The term in which a leader took it.
    pub term: u64,
    /// What it is.
    pub kind: EntryKind,
    /// A command, or what the library keeps in it.
    pub data: Bytes,
}

impl Entry {
    /// Its term, and a hash of the rest.
    #[must_use]
    pub fn mark(&self) -> EntryMark {
        let digest = Digest::new().u64(self.kind as u64).bytes(&self.data).finish();
        EntryMark { term: self.term, digest }
    }
}

/// The state at an index. It takes the place of the log up to there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// The last index that it holds; 0 for none.
    pub index: u64,
    /// The term of that entry.
    pub term: u64,
    /// What the library keeps beside it, such as the members.
    pub context: Bytes,
    /// The state.
    pub data: Bytes,
}

/// What a node has promised and holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// The latest term.
    pub term: u64,
    /// The vote in it; 0 for none.
    pub vote: NodeId,
    /// What [`Journal::commit`] wrote last; 0 for nothing.
    pub commit: u64,
    /// The newest snapshot.
    pub snapshot: Snapshot,
    /// The log after it.
    pub log: Vec<Entry>,
}

/// The file that is written.
#[derive(Debug)]
pub struct Journal {
    offset: u64,
    synced: u64,
    chain: u32,
}

impl Journal {
    /// Reads what the disk holds, and begins a new file with it. `None` if this node has no past.
    ///
    /// # Errors
    ///
    /// If the file is damaged in a way that no crash explains, or cannot be read.
    pub fn open<M>(effects: &Effects<M>) -> Result<(Journal, Option<Recovered>), Halt> {
        let bytes = effects.read(LOG).map_err(|error| unreadable(&error))?;
        let recovered = bytes.map(|bytes| replay(&bytes)).transpose()?;
        let journal = Journal::begin(&recovered.clone().unwrap_or_default(), effects);
        Ok((journal, recovered))
    }

    /// Writes a new file with what a node holds now. It takes the place of the old one.
    pub fn begin<M>(now: &Recovered, effects: &Effects<M>) -> Journal {
        let mut journal = Journal { offset: 0, synced: 0, chain: 0 };
        effects.push(Effect::Remove { path: NEXT.into() });
        let Recovered { term, vote, commit, snapshot, log } = now;
        journal.write(NEXT, &vote_record(*term, *vote), effects);
        if snapshot.index > 0 {
            journal.write(NEXT, &snapshot_record(snapshot), effects);
        }
        journal.write(NEXT, &entries_record(snapshot.index + 1, log), effects);
        if *commit > 0 {
            journal.write(NEXT, &commit_record(*commit), effects);
        }
        effects.push(Effect::Sync { path: NEXT.into() });
        effects.push(Effect::Rename { from: NEXT.into(), to: LOG.into() });
        effects.push(Effect::SyncDir { dir: "wal".into() });
        journal.synced = journal.offset;
        journal
    }

    /// Writes a new term or vote.
    pub fn vote<M>(&mut self, term: u64, vote: NodeId, effects: &Effects<M>) {
        self.write(LOG, &vote_record(term, vote), effects);
    }

    /// Writes the commit index, for libraries that want it back.
    pub fn commit<M>(&mut self, index: u64, effects: &Effects<M>) {
        self.write(LOG, &commit_record(index), effects);
    }

    /// Writes entries that follow those before `first`, and replace all others.
    pub fn entries<M>(&mut self, first: u64, entries: &[Entry], effects: &Effects<M>) {
        self.write(LOG, &entries_record(first, entries), effects);
    }

    /// Makes durable what was written. False, and nothing is done, if it is.
    pub fn sync<M>(&mut self, effects: &Effects<M>) -> bool {
        let is_dirty = self.synced < self.offset;
        if is_dirty {
            effects.push(Effect::Sync { path: LOG.into() });
            self.synced = self.offset;
        }
        is_dirty
    }

    fn write<M>(&mut self, file: &str, payload: &[u8], effects: &Effects<M>) {
        let mut data = frame::begin(payload.len());
        data.extend_from_slice(payload);
        let (offset, watermark, chain) = (self.offset, self.synced, self.chain);
        let at = Position { sequence: SEQUENCE, offset, watermark, chain };
        self.chain = frame::seal(&mut data, at);
        self.offset += data.len() as u64;
        effects.push(Effect::Append { path: FilePath::from(file), data });
    }
}

fn vote_record(term: u64, vote: NodeId) -> Vec<u8> {
    let mut record = vec![VOTE];
    put_u64(&mut record, term);
    put_u64(&mut record, vote);
    record
}

fn commit_record(index: u64) -> Vec<u8> {
    let mut record = vec![COMMIT];
    put_u64(&mut record, index);
    record
}

fn snapshot_record(snapshot: &Snapshot) -> Vec<u8> {
    let mut record = vec![SNAPSHOT];
    put_u64(&mut record, snapshot.index);
    put_u64(&mut record, snapshot.term);
    put_bytes(&mut record, &snapshot.context);
    put_bytes(&mut record, &snapshot.data);
    record
}

fn entries_record(first: u64, entries: &[Entry]) -> Vec<u8> {
    let mut record = vec![ENTRIES];
    put_u64(&mut record, first);
    for entry in entries {
        put_u64(&mut record, entry.term);
        record.push(entry.kind as u8);
        put_bytes(&mut record, &entry.data);
    }
    record
}

/// Reads all records. What a crash explains is left out: the end of the file, if it was never synced.
fn replay(bytes: &[u8]) -> Result<Recovered, Halt> {
    let mut recovered = Recovered::default();
    let (mut offset, mut chain) = (0, 0);
    while offset < bytes.len() {
        let Some(found) = frame::read(bytes, SEQUENCE, offset) else {
            let is_torn = frame::durable_beyond(bytes, SEQUENCE, offset).is_none()
                && frame::explained_by_tear(bytes, SEQUENCE, offset);
            return if is_torn { Ok(recovered) } else { Err(corrupt(offset)) };
        };
        let payload = Bytes::copy_from_slice(&bytes[found.payload.clone()]);
        if found.chain != chain || take(&mut recovered, Reader::new(payload)).is_none() {
            return Err(corrupt(offset));
        }
        (offset, chain) = (found.end, found.crc);
    }
    Ok(recovered)
}

/// Takes a record; `None` if it is none.
fn take(recovered: &mut Recovered, mut reader: Reader) -> Option<()> {
    match reader.u8()? {
        VOTE => {
            (recovered.term, recovered.vote) = (reader.u64()?, reader.u64()?);
            return reader.is_empty().then_some(());
        }
        COMMIT => {
            recovered.commit = reader.u64()?;
            return reader.is_empty().then_some(());
        }
        SNAPSHOT => {
            let (index, term) = (reader.u64()?, reader.u64()?);
            let (context, data) = (reader.bytes()?, reader.bytes()?);
            recovered.snapshot = Snapshot { index, term, context, data };
            return reader.is_empty().then_some(());
        }
        _ => {}
    }
    let base = recovered.snapshot.index + 1;
    let before = usize::try_from(reader.u64()?.checked_sub(base)?).ok()?;
    if before > recovered.log.len() {
        return None;
    }
    recovered.log.truncate(before);
    while !reader.is_empty() {
        let (term, kind) = (reader.u64()?, reader.u8()?);
        let kind = EntryKind::ALL.into_iter().find(|known| *known as u8 == kind)?;
        recovered.log.push(Entry { term, kind, data: reader.bytes()? });
    }
    Some(())
}

fn corrupt(offset: usize) -> Halt {
    let detail = format!("{LOG} at byte {offset}: damage that no crash explains");
    Halt { reason: HaltReason::Corrupt, detail }
}

fn unreadable(error: &DiskError) -> Halt {
    Halt { reason: HaltReason::DiskFailed, detail: format!("{LOG}: {error}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(term: u64, data: &'static str) -> Entry {
        Entry { term, kind: EntryKind::Command, data: data.into() }
    }

    /// The records as a file, each synced before the next.
    fn file(records: &[Vec<u8>]) -> Vec<u8> {
        let (mut file, mut chain) = (Vec::new(), 0);
        for record in records {
            let mut data = frame::begin(record.len());
            data.extend_from_slice(record);
            let offset = file.len() as u64;
            chain = frame::seal(
                &mut data,
                Position { sequence: SEQUENCE, offset, watermark: offset, chain },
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
        let expected = Recovered { term: 3, vote: 2, commit: 1, log, ..Recovered::default() };
        assert_eq!(replay(&file(&records)), Ok(expected));
        assert!(replay(&file(&[entries_record(3, &[entry(1, "a")])])).is_err(), "there is a gap");
    }

    #[test]
    fn a_log_goes_on_after_its_snapshot() {
        let (context, data) = ("members".into(), "state".into());
        let snapshot = Snapshot { index: 7, term: 2, context, data };
        let records = [
            snapshot_record(&snapshot),
            entries_record(8, &[entry(2, "a"), entry(2, "b")]),
            entries_record(9, &[entry(3, "c")]),
        ];
        let log = vec![entry(2, "a"), entry(3, "c")];
        let expected = Recovered { snapshot, log, ..Recovered::default() };
        assert_eq!(replay(&file(&records)), Ok(expected));
    }

    #[test]
    fn a_torn_end_is_left_out_and_damage_is_refused() {
        let whole = file(&[vote_record(3, 2), vote_record(4, 1)]);
        let first = file(&[vote_record(3, 2)]).len();
        assert_eq!(replay(&whole[..whole.len() - 1]).map(|recovered| recovered.term), Ok(3));
        let mut damaged = whole;
        damaged[first - 6] ^= 1;
        assert!(replay(&damaged).is_err(), "a later record says that the first was durable");
    }
}
