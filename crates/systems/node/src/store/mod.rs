//! A node's durable state: the write-ahead log (WAL), hard state and snapshots.
//!
//! [`Store`] keeps the log in memory, where the Raft library reads it through [`raft::Storage`].
//! Changes are pushed as file effects. A crash can occur between or during any of them, and
//! [`Store::open`] recovers from every resulting state.
//!
//! ```text
//! wal/0000000000000007.wal                      segments of checksummed records
//! snap/0000000000000002-00000000000001f4.snap   snapshots, named by term and index
//! ```
//!
//! # Guarantees
//!
//! * Synced data is never dropped silently. If recovery detects that some is missing, the node
//!   refuses to start. A suffix of unsynced data may be lost.
//! * The entries and hard state of one `Ready` are a single record, so they survive together or not
//!   at all.
//! * A snapshot only takes effect once the WAL has a record of it.
//! * After recovery, `snapshot index <= commit index <= last index` holds without clamping.
//!
//! The caller decides when to save, take snapshots and compact. [`inspect`] prints the files for
//! debugging.

mod draft;
pub mod inspect;
mod item;
mod log;
mod names;
mod recover;
mod save;
mod segments;
mod snapshot;
mod storage;
mod wal;

use std::cell::Cell;

use raft::eraftpb::{ConfState, Entry, HardState, Message, Snapshot};

pub use snapshot::SnapshotFile;

use crate::config::Config;
pub(crate) use draft::Draft;
pub(crate) use item::sorted;
use log::Log;
pub(crate) use log::{Place, entry_bytes};
use wal::Wal;

/// The effect queue of a reference node. Messages are boxed because they are about 300 bytes and
/// are moved often.
pub type Effects = squall_system::Effects<Box<Message>>;

/// The number of snapshot files to keep: the newest and one fallback.
const SNAPSHOTS_KEPT: usize = 2;

/// The outcome of recovering a [`Store`].
#[derive(Clone, Debug, PartialEq)]
pub struct Recovered {
    /// The snapshot from which to restore the state machine, if there is one.
    pub snapshot: Option<SnapshotFile>,
    /// The size in bytes of the torn tail that was removed from the WAL.
    pub cut_bytes: u64,
    /// Whether the store has no entries, hard state, configuration or snapshot.
    pub is_new: bool,
    /// Whether there was no WAL at all, either because this is the first start or because the data
    /// was lost.
    pub is_blank: bool,
}

/// A node's log, hard state and snapshots.
pub struct Store {
    config: Config,
    effects: Effects,
    wal: Wal,
    log: Log,
    hard_state: HardState,
    /// The configuration after the last applied change. The library reads it at startup.
    conf_state: ConfState,
    founding: Option<ConfState>,
    /// The newest snapshot that is durable and recorded in the WAL.
    mark: Option<Place>,
    /// The retained snapshot files, oldest first.
    files: Vec<Place>,
    outgoing: Option<Snapshot>,
    snapshot_requested: Cell<bool>,
}

impl Store {
    /// Recovers the store from disk.
    ///
    /// Repairs the damage that a crash can cause: truncates a torn tail, and removes an unfinished
    /// segment, temporary files and snapshots that the WAL doesn't mention. Pushes effects that
    /// make all recovered data durable.
    ///
    /// The initial configuration is that of the snapshot, or else the bootstrap one. Later
    /// membership changes are applied again as committed entries.
    ///
    /// # Errors
    ///
    /// Returns [`squall_system::HaltReason::Corrupt`], with the file and offset, if synced data is
    /// missing or damaged, and [`squall_system::HaltReason::DiskFailed`] if a read fails.
    pub fn open(
        config: &Config,
        effects: &Effects,
    ) -> Result<(Store, Recovered), squall_system::Halt> {
        recover::open(config, effects)
    }

    /// Returns the most recently saved term, vote and commit index.
    #[must_use]
    pub fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    /// Returns the index of the newest snapshot, or 0 if there is none.
    #[must_use]
    pub fn snapshot_index(&self) -> u64 {
        self.mark.map_or(0, |mark| mark.index)
    }

    /// Returns the first index of the log. If the log is empty, this is the last index plus one.
    #[must_use]
    pub fn first_index(&self) -> u64 {
        self.log.first_index()
    }

    /// Returns the last index of the log.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.log.last_index()
    }

    /// Returns the approximate memory used by the log, in bytes.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.log.bytes()
    }

    /// See [`MemLog::index_after_prefix`].
    pub(crate) fn first_after(&self, bytes: u64) -> u64 {
        self.log.first_after(bytes)
    }

    /// See [`MemLog::suffix_start`].
    pub(crate) fn first_within(&self, end: u64, bytes: u64) -> u64 {
        self.log.first_within(end, bytes)
    }

    /// Returns the term at `index`, if it is in `first_index() - 1..=last_index()`.
    #[must_use]
    pub fn term(&self, index: u64) -> Option<u64> {
        self.log.term(index)
    }

    /// Returns the entry at `index`, if it is in the log.
    #[must_use]
    pub fn entry(&self, index: u64) -> Option<&Entry> {
        self.log.get(index)
    }

    /// Returns the configuration that the library reads at startup.
    pub(crate) fn conf_state(&self) -> &ConfState {
        &self.conf_state
    }

    /// Records the configuration after applying a membership change.
    pub fn set_applied_conf(&mut self, conf_state: ConfState) {
        self.conf_state = sorted(conf_state);
    }

    /// Sets the snapshot that the library may send to lagging followers.
    ///
    /// # Panics
    ///
    /// Panics if the snapshot's index and term don't match the log.
    pub fn set_outgoing(&mut self, snapshot: Option<Snapshot>) {
        if let Some(metadata) = snapshot.as_ref().map(Snapshot::get_metadata) {
            let (index, term) = (metadata.index, Some(metadata.term));
            let own = self.log.term(index);
            assert!(own == term, "a snapshot of {index} has term {term:?}, the log {own:?}");
        }
        self.outgoing = snapshot;
    }

    /// Returns whether the library has asked for a snapshot that wasn't available, and clears the
    /// flag.
    #[must_use]
    pub fn take_snapshot_request(&mut self) -> bool {
        self.snapshot_requested.take()
    }
}
