//! A node's durable memory: log, HardState and snapshots, on files that the host performs.
//!
//! The Raft library reads [`Store`] ([`raft::Storage`], all in memory), and the node saves to it.
//! It writes effects, never files. A crash may come between any two effects, and [`Store::open`]
//! must recover from each such state.
//!
//! * Synced data is never dropped: a log that lost some is refused (*Raft §5.1: stable storage
//!   before answering*). Unsynced data may be lost, from the end on.
//! * A record is one `Ready`: entries and HardState survive together or not at all.
//! * A snapshot counts once the log has a record of it.
//! * `snapshot index <= commit <= last index` holds after recovery, without clamping.
//!
//! Reading order: [`item`] the content of a record, [`frame`] its place in a segment, [`wal`] how
//! segments are written, [`snapshot`] the snapshot files, [`draft`] those that are long, [`log`] the log in memory, [`save`] what
//! is written when, [`segments`] and [`recover`] how all is read again, [`storage`] what the
//! library sees, [`inspect`] what people see.
//!
//! **Not done here:** deciding when to save, to take a snapshot or to compact.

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

/// The effects of a node that speaks Raft. A message of the library is some three hundred bytes
/// long and changes hands often, so it travels in a box.
pub type Effects = squall_system::Effects<Box<Message>>;

/// How many snapshot files are kept: the newest, and one to fall back on.
const SNAPSHOTS_KEPT: usize = 2;

/// What the files of a node held when it started.
#[derive(Clone, Debug, PartialEq)]
pub struct Recovered {
    /// The snapshot that the state machine starts from; `None`: it starts empty.
    pub snapshot: Option<SnapshotFile>,
    /// How many bytes of unsynced writes were cut off the log.
    pub cut_bytes: u64,
    /// Whether the files hold nothing that the node had promised.
    pub is_new: bool,
    /// Whether the files hold no log at all: the node has never sent anything, or everything is
    /// lost.
    pub is_blank: bool,
}

/// A node's log, HardState and snapshots.
pub struct Store {
    config: Config,
    effects: Effects,
    wal: Wal,
    log: Log,
    hard_state: HardState,
    /// Of the last applied change; what the library starts from.
    conf_state: ConfState,
    founding: Option<ConfState>,
    /// The newest snapshot that is durable and has a record in the log.
    mark: Option<Place>,
    /// The snapshot files, oldest first.
    files: Vec<Place>,
    outgoing: Option<Snapshot>,
    snapshot_requested: Cell<bool>,
}

/// Opening, and what is known without reading.
impl Store {
    /// Reads the files and repairs what a crash may leave: an unsynced tail is cut, an unfinished
    /// segment, temporary files and snapshots that were never noted are removed. What was read is
    /// made durable before anything can rely on it.
    ///
    /// The configuration that the library starts from is the snapshot's, or the founding one:
    /// committed changes after it are delivered again.
    ///
    /// # Errors
    ///
    /// [`squall_system::HaltReason::Corrupt`] if something that was durable is missing or damaged, with
    /// file and offset; [`squall_system::HaltReason::DiskFailed`] if the disk cannot read.
    pub fn open(
        config: &Config,
        effects: &Effects,
    ) -> Result<(Store, Recovered), squall_system::Halt> {
        recover::open(config, effects)
    }

    /// Term, vote and commit as saved last.
    #[must_use]
    pub fn hard_state(&self) -> &HardState {
        &self.hard_state
    }

    /// The last index of the newest snapshot; 0 without one.
    #[must_use]
    pub fn snapshot_index(&self) -> u64 {
        self.mark.map_or(0, |mark| mark.index)
    }

    /// The first index that the log may hold; one above the last if it holds nothing.
    #[must_use]
    pub fn first_index(&self) -> u64 {
        self.log.first_index()
    }

    /// The last index of the log.
    #[must_use]
    pub fn last_index(&self) -> u64 {
        self.log.last_index()
    }

    /// What the entries of the log take in memory, about.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.log.bytes()
    }

    /// The entry after the first ones, which take `bytes` together or a little more.
    pub(crate) fn first_after(&self, bytes: u64) -> u64 {
        self.log.first_after(bytes)
    }

    /// The first of the last entries up to `end` that take at most `bytes` together.
    pub(crate) fn first_within(&self, end: u64, bytes: u64) -> u64 {
        self.log.first_within(end, bytes)
    }

    /// The term at `index`, known from the one before the first to the last.
    #[must_use]
    pub fn term(&self, index: u64) -> Option<u64> {
        self.log.term(index)
    }

    /// The entry at `index`, if the log holds it.
    #[must_use]
    pub fn entry(&self, index: u64) -> Option<&Entry> {
        self.log.get(index)
    }

    /// The configuration that the library starts from.
    pub(crate) fn conf_state(&self) -> &ConfState {
        &self.conf_state
    }

    /// Sets the configuration after the last applied change.
    pub fn set_applied_conf(&mut self, conf_state: ConfState) {
        self.conf_state = sorted(conf_state);
    }

    /// Sets the snapshot that slow followers may get.
    pub fn set_outgoing(&mut self, snapshot: Option<Snapshot>) {
        if let Some(metadata) = snapshot.as_ref().map(Snapshot::get_metadata) {
            let (index, term) = (metadata.index, Some(metadata.term));
            let own = self.log.term(index);
            assert!(own == term, "a snapshot of {index} has term {term:?}, the log {own:?}");
        }
        self.outgoing = snapshot;
    }

    /// Whether the library asked for a snapshot since the last call and there was none.
    #[must_use]
    pub fn take_snapshot_request(&mut self) -> bool {
        self.snapshot_requested.take()
    }
}
