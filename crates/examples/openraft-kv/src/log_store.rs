//! The Raft log, which is kept in memory and persisted in a write-ahead log.
//!
//! A change is visible at once, and a thread makes it durable in the background. A leader can then
//! replicate an entry while it writes it, and one sync covers all changes that have queued up.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeBounds;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, mpsc};

use openraft::storage::{IOFlushed, RaftLogStorage};
use openraft::type_config::alias::{EntryOf, LogIdOf, VoteOf};
use openraft::{LogIdOptionExt, LogState, RaftLogReader};
use serde::{Deserialize, Serialize};
use squall_assert::{always, sometimes};
use tokio::sync::oneshot;

use crate::TypeConfig;
use crate::disk::RecordFile;

type Entry = EntryOf<TypeConfig>;
type LogId = LogIdOf<TypeConfig>;
type Vote = VoteOf<TypeConfig>;

/// A function that is called once a change is durable, or has failed.
type Callback = Box<dyn FnOnce(io::Result<()>) + Send>;

/// A handle to the log. Clones refer to the same log.
#[derive(Clone)]
pub struct LogStore {
    log: Arc<Mutex<Log>>,
    writer: mpsc::Sender<(Change, Callback)>,
}

#[derive(Clone, Default, Serialize, Deserialize)]
struct Log {
    vote: Option<Vote>,
    committed: Option<LogId>,
    purged: Option<LogId>,
    entries: BTreeMap<u64, Entry>,
}

/// A change to the log. Each record of the write-ahead log is a list of these.
#[derive(Clone, Serialize, Deserialize)]
enum Change {
    Checkpoint(Log),
    Vote(Vote),
    Commit(Option<LogId>),
    Append(Vec<Entry>),
    Truncate { from: u64 },
}

impl Log {
    fn apply(&mut self, change: Change) {
        match change {
            Change::Checkpoint(log) => *self = log,
            Change::Vote(vote) => self.vote = Some(vote),
            Change::Commit(committed) => self.committed = committed,
            Change::Append(entries) => {
                self.entries.extend(entries.into_iter().map(|entry| (entry.log_id.index, entry)));
            }
            Change::Truncate { from } => drop(self.entries.split_off(&from)),
        }
    }
}

impl LogStore {
    /// Opens the log in the directory `dir`, or creates an empty one.
    pub fn open(dir: &Path) -> io::Result<Self> {
        let path = dir.join("wal");
        let mut log = Log::default();
        for change in RecordFile::read::<Vec<Change>>(&path)?.into_iter().flatten() {
            log.apply(change);
        }

        // This removes a torn record, and makes records durable that were only in the page cache.
        let file = RecordFile::create(&path, &vec![Change::Checkpoint(log.clone())])?;

        let (writer, changes) = mpsc::channel();
        std::thread::spawn(move || write_batches(&path, file, &changes));
        Ok(LogStore { log: Arc::new(Mutex::new(log)), writer })
    }

    fn lock(&self) -> MutexGuard<'_, Log> {
        self.log.lock().expect("no task panics while it holds the lock")
    }

    /// Applies a change, and calls `done` when it is durable.
    fn submit(&self, change: Change, done: Callback) -> io::Result<()> {
        self.lock().apply(change.clone());
        self.writer.send((change, done)).map_err(|_| io::Error::other("the writer has panicked"))
    }

    /// Applies a change, and waits until it is durable.
    async fn write(&self, change: Change) -> io::Result<()> {
        let (sender, result) = oneshot::channel();
        self.submit(change, Box::new(|result| drop(sender.send(result))))?;
        result.await.map_err(io::Error::other)?
    }
}

/// Writes the changes in order, until the store is dropped.
fn write_batches(path: &Path, mut file: RecordFile, changes: &mpsc::Receiver<(Change, Callback)>) {
    let mut result = Ok(());
    while let Ok(first) = changes.recv() {
        let (batch, callbacks): (Vec<_>, Vec<_>) =
            [first].into_iter().chain(changes.try_iter()).unzip();

        // After an error, the file's contents are unknown, and a later sync would prove nothing. So
        // every later change gets the same error, which tells the operator why the node stops.
        if result.is_ok() {
            // A checkpoint makes all earlier records obsolete, so it starts a new file.
            let written = if batch.iter().any(|change| matches!(change, Change::Checkpoint(_))) {
                RecordFile::create(path, &batch).map(|new| file = new)
            } else {
                file.append(&batch)
            };
            result = written.map_err(Arc::new);
        }

        for done in callbacks {
            done(result.clone().map_err(io::Error::other));
        }
    }
}

impl RaftLogReader<TypeConfig> for LogStore {
    async fn try_get_log_entries<R: RangeBounds<u64>>(
        &mut self,
        range: R,
    ) -> io::Result<Vec<Entry>> {
        Ok(self.lock().entries.range(range).map(|(_, entry)| entry.clone()).collect())
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.lock().vote)
    }
}

impl RaftLogStorage<TypeConfig> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<TypeConfig>> {
        let log = self.lock();
        let last = log.entries.last_key_value().map(|(_, entry)| entry.log_id);
        Ok(LogState { last_purged_log_id: log.purged, last_log_id: last.or(log.purged) })
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        self.write(Change::Vote(*vote)).await
    }

    /// Persists the ID of the last committed entry. This method is optional, but without it a
    /// restart would take the state machine back to its last snapshot.
    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.write(Change::Commit(committed)).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self.lock().committed)
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<TypeConfig>) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry>,
    {
        let change = Change::Append(entries.into_iter().collect());
        self.submit(change, Box::new(|result| callback.io_completed(result)))
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let from = last.next_index();
        let first_uncommitted = self.lock().committed.next_index();
        always!(from >= first_uncommitted, "committed-entries-are-kept");
        self.write(Change::Truncate { from }).await
    }

    async fn purge(&mut self, last: LogId) -> io::Result<()> {
        let mut log = self.lock().clone();
        log.entries = log.entries.split_off(&(last.index + 1));
        log.purged = Some(last);
        sometimes!(log.entries.is_empty(), "whole-log-purged");

        self.write(Change::Checkpoint(log)).await
    }
}
