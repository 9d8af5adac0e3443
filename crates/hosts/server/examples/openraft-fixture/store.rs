//! A log storage and a state machine, each of which rewrites a whole file for every change.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Cursor, Write};
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{
    BasicNode, Entry, EntryPayload, LogId, LogState, RaftLogReader, RaftSnapshotBuilder, Snapshot,
    SnapshotMeta, StorageError, StorageIOError, StoredMembership, Vote,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::wire::encode;
use crate::{Id, Types, has_option, stats};

type Result<T = ()> = std::result::Result<T, StorageError<Id>>;
type Members = StoredMembership<Id, BasicNode>;

/// Reads a file, and makes it durable in case it was only in the page cache.
fn read<T: DeserializeOwned>(name: &str) -> io::Result<Option<T>> {
    let bytes = match fs::read(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        result => result?,
    };
    File::open(".")?.sync_all()?;

    match bytes.split_first_chunk() {
        Some((checksum, bytes)) if *checksum == crc32fast::hash(bytes).to_le_bytes() => {
            postcard::from_bytes(bytes).map(Some).map_err(io::Error::other)
        }
        _ => Err(io::Error::other(format!("{name} is corrupt"))),
    }
}

fn write(name: &str, contents: &impl Serialize) -> Result {
    replace(name, &encode(contents)).map_err(|error| StorageIOError::write(&error).into())
}

fn replace(name: &str, bytes: &[u8]) -> io::Result<()> {
    let mut file = File::create("tmp")?;
    file.write_all(&[&crc32fast::hash(bytes).to_le_bytes(), bytes].concat())?;
    file.sync_all()?;
    fs::rename("tmp", name)?;
    if !has_option("no-sync") {
        File::open(".")?.sync_all()?;
    }
    Ok(())
}

#[derive(Clone, Default)]
pub(crate) struct LogStore(Arc<Mutex<Log>>);

#[derive(Default, Serialize, Deserialize)]
struct Log {
    vote: Option<Vote<Id>>,
    committed: Option<LogId<Id>>,
    purged: Option<LogId<Id>>,
    entries: BTreeMap<u64, Entry<Types>>,
}

impl LogStore {
    pub(crate) fn open() -> io::Result<Self> {
        let mut log: Log = read("log")?.unwrap_or_default();
        if has_option("forget-vote") {
            log.vote = None;
        }
        Ok(LogStore(Arc::new(Mutex::new(log))))
    }

    fn lock(&self) -> MutexGuard<'_, Log> {
        self.0.lock().unwrap()
    }

    fn change(&self, change: impl FnOnce(&mut Log)) -> Result {
        let mut log = self.lock();
        change(&mut log);
        write("log", &*log)
    }
}

impl RaftLogReader<Types> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry<Types>>> {
        Ok(self.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> Result<LogState<Types>> {
        let log = self.lock();
        let last = log.entries.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_purged_log_id: log.purged, last_log_id: last.or(log.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote<Id>) -> Result {
        self.change(|log| log.vote = Some(*vote))
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<Id>>> {
        Ok(self.lock().vote)
    }

    async fn save_committed(&mut self, committed: Option<LogId<Id>>) -> Result {
        if has_option("durable-state") {
            return Ok(());
        }
        self.change(|log| log.committed = committed)
    }

    async fn read_committed(&mut self) -> Result<Option<LogId<Id>>> {
        Ok(self.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<Types>) -> Result
    where
        I: IntoIterator<Item = Entry<Types>>,
    {
        let entries = entries.into_iter().map(|entry| (entry.log_id.index, entry));
        self.change(|log| log.entries.extend(entries))?;
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, first: LogId<Id>) -> Result {
        self.change(|log| log.entries.retain(|index, _| *index < first.index))
    }

    async fn purge(&mut self, mut last: LogId<Id>) -> Result {
        last.index += u64::from(has_option("purge-more"));
        self.change(|log| {
            log.entries.retain(|index, _| *index > last.index);
            log.purged = Some(last);
        })
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct State {
    applied: Option<LogId<Id>>,
    members: Members,
    pub(crate) values: BTreeMap<String, String>,
}

impl State {
    fn to_snapshot(&self) -> Snapshot<Types> {
        let meta = SnapshotMeta {
            last_log_id: self.applied,
            last_membership: self.members.clone(),
            snapshot_id: format!("{:?}", self.applied),
        };
        Snapshot { meta, snapshot: Box::new(Cursor::new(encode(self))) }
    }
}

#[derive(Clone, Default)]
pub(crate) struct StateMachine {
    state: Arc<Mutex<State>>,
    snapshot: Arc<Mutex<Option<State>>>,
}

impl StateMachine {
    pub(crate) fn open() -> io::Result<Self> {
        let snapshot: Option<State> = read("snapshot")?;
        let saved = read("state")?.into_iter().chain(snapshot.clone());
        let mut state = saved.max_by_key(|state| state.applied).unwrap_or_default();
        if has_option("forget-members") {
            state.members = Members::default();
        }
        Ok(StateMachine { state: Arc::new(state.into()), snapshot: Arc::new(snapshot.into()) })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap()
    }

    fn save_snapshot(&self, state: &State) -> Result {
        if !has_option("forget-snapshot") {
            write("snapshot", state)?;
        }
        *self.snapshot.lock().unwrap() = Some(state.clone());
        Ok(())
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotBuilder = Self;

    async fn applied_state(&mut self) -> Result<(Option<LogId<Id>>, Members)> {
        let state = self.lock();
        Ok((state.applied, state.members.clone()))
    }

    async fn apply<I: IntoIterator<Item = Entry<Types>>>(&mut self, entries: I) -> Result<Vec<()>> {
        let mut state = self.lock();
        let mut responses = Vec::new();
        for entry in entries {
            state.applied = Some(entry.log_id);
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal((key, value)) => {
                    stats::record_write(&mut state.values, &key);
                    state.values.insert(key, value);
                }
                EntryPayload::Membership(members) => {
                    state.members = Members::new(state.applied, members);
                }
            }
            responses.push(());
        }

        if has_option("durable-state") {
            write("state", &*state)?;
        }
        Ok(responses)
    }

    async fn get_snapshot_builder(&mut self) -> Self {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<Cursor<Vec<u8>>>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<Id, BasicNode>,
        data: Box<Cursor<Vec<u8>>>,
    ) -> Result {
        if has_option("slow-install") {
            tokio::time::sleep(Duration::from_millis(400)).await;
        }

        let mut received: State = postcard::from_bytes(data.get_ref()).unwrap();
        if has_option("keep-state") {
            received.values = self.lock().values.clone();
        }
        if !has_option("discard-installed") {
            self.save_snapshot(&received)?;
        }
        *self.lock() = received;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>> {
        Ok(self.snapshot.lock().unwrap().as_ref().map(State::to_snapshot))
    }
}

impl RaftSnapshotBuilder<Types> for StateMachine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>> {
        let state = self.lock();
        self.save_snapshot(&state)?;
        Ok(state.to_snapshot())
    }
}
