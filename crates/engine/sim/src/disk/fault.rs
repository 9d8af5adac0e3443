//! What a disk does wrong: the kinds of fault, how often they strike, and a record of each strike.
//!
//! | Fault | An operation | A reader afterwards |
//! |---|---|---|
//! | stall, slow | takes long | sees nothing of it |
//! | io-error | answers EIO; of a write, a prefix may be done | sees that prefix, or EIO |
//! | sync-keeps | a sync answers EIO, what was dirty stays dirty | sees all; a later sync saves it |
//! | sync-drops | a sync answers EIO, what was dirty counts as clean (*fsyncgate*) | sees it until the power goes, or no longer; a later sync saves nothing |
//! | full | answers ENOSPC; what fits of a write is done | sees that prefix |
//! | lying-sync | a sync answers that all is durable, and nothing is | misses it after a loss of power |
//! | bit-rot | - | finds a bit flipped |
//! | unreadable | - | gets EIO for the file, until the sector is written again |
//! | misdirect | a write goes elsewhere | finds zeros or the old bytes, and another file's sector overwritten |
//! | wipe | - | finds nothing |
//! | restore | - | finds the files of an earlier time, or of another disk |
//!
//! A failed sync of a directory keeps what was dirty: file systems write names through a journal,
//! and one that cannot write it stops.

pub use squall_system::DiskFault;
use squall_system::{Effect, FilePath};

use super::fate::Fate;
use crate::chance::{MILLION, hits, mix};

/// How often operations go wrong, each in parts per million of those that it concerns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Rates {
    /// Of any operation and any reading of a file: EIO.
    pub io_error: u32,
    /// Of a sync of a file: [`DiskFault::SyncDrops`]. Of a directory: as `sync_keeps`.
    pub sync_drops: u32,
    /// Of a sync: [`DiskFault::SyncKeeps`].
    pub sync_keeps: u32,
    /// Of a sync: [`DiskFault::LyingSync`].
    pub lying_sync: u32,
    /// Of a write: [`DiskFault::Misdirect`].
    pub misdirect: u32,
}

/// A fault that happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InjectedFault {
    /// What it was.
    pub what: DiskFault,
    /// The number under which the fault was set; 0 if it came from the disk's own options.
    pub fault: u32,
    /// The file or directory concerned; empty for the whole disk.
    pub path: FilePath,
    /// Bytes concerned: dropped, lied about, misdirected, written in front of an error.
    pub bytes: u64,
}

/// The kinds of operation that faults tell apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum OperationKind {
    Write,
    /// Of a name or a length.
    Change,
    Sync,
    SyncDir,
}

impl OperationKind {
    /// The kind of a file effect.
    #[inline]
    pub(super) fn of<M>(effect: &Effect<M>) -> Self {
        match effect {
            Effect::Append { .. } | Effect::Write { .. } => OperationKind::Write,
            Effect::Sync { .. } => OperationKind::Sync,
            Effect::SyncDir { .. } => OperationKind::SyncDir,
            _ => OperationKind::Change,
        }
    }
}

impl Rates {
    /// The rate of a kind that strikes operations; 0 for the others.
    #[must_use]
    pub fn of(&self, what: DiskFault) -> u32 {
        match what {
            DiskFault::IoError => self.io_error,
            DiskFault::SyncDrops => self.sync_drops,
            DiskFault::SyncKeeps => self.sync_keeps,
            DiskFault::LyingSync => self.lying_sync,
            DiskFault::Misdirect => self.misdirect,
            _ => 0,
        }
    }

    /// No fault strikes more operations than there are.
    pub(super) fn assert_valid(&self) {
        for what in DiskFault::ALL {
            let rate = self.of(what);
            assert!(rate <= MILLION, "{} strikes {rate} of a million operations", what.name());
        }
    }

    /// For each kind the higher rate.
    #[must_use]
    pub fn max(self, other: Rates) -> Rates {
        Rates {
            io_error: self.io_error.max(other.io_error),
            sync_drops: self.sync_drops.max(other.sync_drops),
            sync_keeps: self.sync_keeps.max(other.sync_keeps),
            lying_sync: self.lying_sync.max(other.lying_sync),
            misdirect: self.misdirect.max(other.misdirect),
        }
    }

    /// The fate of an operation with this random word.
    pub(super) fn fate(&self, word: u64, act: OperationKind) -> Fate {
        let strikes = |what| strikes(word, what, self.of(what));
        let is_sync = matches!(act, OperationKind::Sync | OperationKind::SyncDir);
        if strikes(DiskFault::IoError) {
            return Fate::Fails(mix(word));
        }
        if act == OperationKind::Sync && strikes(DiskFault::SyncDrops) {
            return Fate::Drops { evicts: mix(word) & 1 == 1 };
        }
        if is_sync && (strikes(DiskFault::SyncKeeps) || strikes(DiskFault::SyncDrops)) {
            return Fate::Keeps;
        }
        if is_sync && strikes(DiskFault::LyingSync) {
            return Fate::Lies;
        }
        if act == OperationKind::Write && strikes(DiskFault::Misdirect) {
            return Fate::Misdirected(mix(word));
        }
        Fate::Whole
    }
}

/// Whether a fault of this kind and rate strikes an operation: each kind draws independently.
pub(super) fn strikes(word: u64, what: DiskFault, rate: u32) -> bool {
    rate > 0 && hits((mix(word ^ (what as u64 + 1) << 32) >> 32) as u32, rate)
}
