//! The state machine, an in-memory key-value map.
//!
//! Only snapshots are saved to disk. After a restart, openraft reapplies the committed entries that
//! follow the snapshot.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::{Stream, TryStreamExt};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{
    EntryOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf,
};
use openraft::{EntryPayload, RaftSnapshotBuilder};
use serde::{Deserialize, Serialize};
use squall_assert::buggify;

use crate::disk::RecordFile;
use crate::{Command, TypeConfig};

type LogId = LogIdOf<TypeConfig>;
type Membership = StoredMembershipOf<TypeConfig>;
type Snapshot = SnapshotOf<TypeConfig, Vec<u8>>;
type SnapshotMeta = SnapshotMetaOf<TypeConfig>;

/// A handle to the state machine. Clones refer to the same state.
#[derive(Clone)]
pub struct StateMachine(Arc<Mutex<Inner>>);

#[derive(Default)]
struct Inner {
    path: PathBuf,
    applied: Option<LogId>,
    membership: Membership,
    data: BTreeMap<String, String>,
    /// The current snapshot, which is also stored in the file at `path`.
    snapshot: Option<StoredSnapshot>,
}

#[derive(Clone, Serialize, Deserialize)]
struct StoredSnapshot {
    meta: SnapshotMeta,
    data: Vec<u8>,
}

impl StateMachine {
    /// Restores the state from the snapshot in the directory `dir`, if there is one.
    pub fn open(dir: &Path) -> io::Result<Self> {
        let mut inner = Inner { path: dir.join("snapshot"), ..Inner::default() };
        if let Some(snapshot) = RecordFile::read(&inner.path)?.pop() {
            inner.restore(&snapshot)?;
            inner.snapshot = Some(snapshot);
        }
        Ok(StateMachine(Arc::new(Mutex::new(inner))))
    }

    /// Calls `read` with this node's copy of the data, which may be stale.
    pub fn with_data<T>(&self, read: impl FnOnce(&BTreeMap<String, String>) -> T) -> T {
        read(&self.lock().data)
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().expect("no task panics while it holds the lock")
    }
}

impl Inner {
    /// Applies an entry, and returns whether it changed a key.
    fn apply(&mut self, entry: EntryOf<TypeConfig>) -> bool {
        self.applied = Some(entry.log_id);
        match entry.payload {
            EntryPayload::Blank => false,
            EntryPayload::Normal(command) => self.execute(command),
            EntryPayload::Membership(membership) => {
                self.membership = Membership::new(self.applied, membership);
                false
            }
        }
    }

    /// Executes a command, and returns whether it changed the key.
    fn execute(&mut self, command: Command) -> bool {
        match command {
            Command::Put { key, value } => drop(self.data.insert(key, value)),
            Command::Append { key, value } => self.data.entry(key).or_default().push_str(&value),
            Command::Delete { key } => return self.data.remove(&key).is_some(),
            Command::CompareAndSwap { key, expected, value } => {
                if self.data.get(&key) != expected.as_ref() {
                    return false;
                }
                self.data.insert(key, value);
            }
        }
        true
    }

    fn restore(&mut self, snapshot: &StoredSnapshot) -> io::Result<()> {
        self.data = postcard::from_bytes(&snapshot.data).map_err(io::Error::other)?;
        self.applied = snapshot.meta.last_log_id;
        self.membership = snapshot.meta.last_membership.clone();
        Ok(())
    }

    /// Saves a snapshot, unless a newer one was installed while it was being built.
    fn save(&mut self, snapshot: &StoredSnapshot) -> io::Result<()> {
        let saved = self.snapshot.as_ref().and_then(|saved| saved.meta.last_log_id);
        if snapshot.meta.last_log_id > saved {
            RecordFile::create(&self.path, snapshot)?;
            self.snapshot = Some(snapshot.clone());
        }
        Ok(())
    }
}

impl From<StoredSnapshot> for Snapshot {
    fn from(StoredSnapshot { meta, data }: StoredSnapshot) -> Self {
        Snapshot { meta, snapshot: data }
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Vec<u8>;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, Membership)> {
        let inner = self.lock();
        Ok((inner.applied, inner.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        while let Some((entry, responder)) = entries.try_next().await? {
            let has_changed = self.lock().apply(entry);
            if let Some(responder) = responder {
                responder.send(has_changed);
            }
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        let inner = self.lock();
        let meta =
            SnapshotMeta { last_log_id: inner.applied, last_membership: inner.membership.clone() };
        SnapshotBuilder { machine: self.clone(), meta, data: inner.data.clone() }
    }

    async fn install_snapshot(&mut self, meta: &SnapshotMeta, data: Vec<u8>) -> io::Result<()> {
        let snapshot = StoredSnapshot { meta: meta.clone(), data };
        let mut inner = self.lock();
        inner.save(&snapshot)?;
        inner.restore(&snapshot)
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        Ok(self.lock().snapshot.clone().map(Snapshot::from))
    }
}

/// A copy of the state, which openraft turns into a snapshot in the background.
pub struct SnapshotBuilder {
    machine: StateMachine,
    meta: SnapshotMeta,
    data: BTreeMap<String, String>,
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = Vec<u8>;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        // The test data is small. Let the simulator make the snapshot as slow as a large one.
        if buggify!("slow-snapshot") {
            tokio::time::sleep(Duration::from_millis(200)).await;
        }

        let data = postcard::to_vec(&self.data).expect("strings are serializable");
        let snapshot = StoredSnapshot { meta: self.meta.clone(), data };
        self.machine.lock().save(&snapshot)?;
        Ok(snapshot.into())
    }
}
