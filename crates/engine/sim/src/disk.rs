//! A simulated disk and file system with realistic crash behavior.
//!
//! # Crash model
//!
//! Writes go to a page cache, where reads see them immediately. They survive a process crash, but a
//! power failure may lose them unless they have been synced. The model makes very few guarantees,
//! so that code which is correct here doesn't depend on a particular file system (Pillai et al.,
//! "All File Systems Are Not Created Equal", 2014):
//!
//! * Syncing a file makes its content durable. Syncing a directory makes the creations, renames and
//!   removals in it durable. Neither implies the other.
//! * Any subset of the unsynced changes may survive a power failure. A later write can survive
//!   while an earlier one is lost.
//! * A write may be *torn*, so that only some of its sectors survive. A single sector is atomic,
//!   and so is a rename.
//! * A gap in front of a surviving write reads as zeros.
//!
//! Unless a fault is injected, content that was synced under a name that was synced always
//! survives. [`fault`] lists the faults.
//!
//! For example, with 4-byte sectors, suppose that a durable file holds `old.` and `AAAABBBB` is
//! appended without a sync. A power failure can leave four results:
//!
//! | Surviving sectors | Content |
//! |---|---|
//! | none | `old.` |
//! | first | `old.AAAA` |
//! | second | `old.\0\0\0\0BBBB` |
//! | both | `old.AAAABBBB` |
//!
//! # Implementation
//!
//! The disk stores only the cached state of each file, plus an undo record for every unsynced
//! change. A sync discards the undo records. A power failure undoes all changes from newest to
//! oldest, which recovers the durable state, and then reapplies the survivors in their original
//! order. The extra memory and the work per file are proportional to the unsynced data.
//!
//! Whether a change will survive is determined by random words that are sampled when the change is
//! made. Every operation consumes the same number of words, so the outcome of one never shifts the
//! randomness of the next. [`Disk::power_loss_with`] enumerates outcomes instead of sampling them.

mod calls;
mod change;
mod copy;
mod damage;
mod fate;
pub mod fault;
mod files;
mod inode;
mod names;
mod operations;
mod options;
mod readings;
mod shared;

use squall_system::options::SECOND;
use squall_system::{DiskError, Effect, FilePath, Nanos, NodeId};

use crate::chance::{Chance, MILLION, Stream, StreamName, mix};
use calls::Calls;
pub use copy::DiskCopy;
use damage::ActiveFault;
pub use damage::Trouble;
use fate::Survivors;
pub use fault::{DiskFault, InjectedFault, Rates};
pub use files::PathPrefix;
use inode::Inode;
use names::{InodeId, Names};
pub use options::{DiskOptions, Loss};
pub use shared::SharedDisk;

/// The maximum size of a file, in bytes. A write beyond it fails with [`DiskError::Full`].
pub const FILE_BYTES_MAX: u64 = 1 << 30;

/// The position in a disk's random stream at which the words for latencies start. The words for
/// operation outcomes start at 0.
const LATENCIES: u64 = 1 << 40;

/// The position in a disk's random stream at which the words for read errors start.
const READINGS: u64 = 1 << 41;

/// The disk of one node. The [module documentation](self) describes its crash model.
#[derive(Clone, Debug)]
pub struct Disk {
    options: DiskOptions,
    names: Names,
    inodes: Vec<Option<Inode>>,
    free: Vec<InodeId>,
    dirty_bytes: u64,
    /// The total size of all files, in bytes.
    used: u64,
    /// The baseline fault rates from `options`.
    own_rates: Rates,
    faults: Vec<ActiveFault>,
    /// The maximum of the baseline rates and those of all active faults.
    rates: Rates,
    /// The current capacity, in bytes.
    limit: u64,
    /// The faults that have fired since the last call to [`Disk::take_injected`].
    injected: Vec<InjectedFault>,
    lost_silently: bool,
    /// The most recently used file, cached because consecutive operations usually share a path.
    recent: Option<(FilePath, InodeId)>,
    latencies: Stream,
    fates: Stream,
    readings: Stream,
    /// Synchronous calls whose results the node already has, but which haven't been performed yet.
    calls: Calls,
}

impl Disk {
    /// Creates an empty disk for `node`.
    ///
    /// # Panics
    ///
    /// Panics if the sector size is 0 or a probability exceeds one million.
    #[must_use]
    pub fn new(options: DiskOptions, node: NodeId, chance: &Chance) -> Self {
        assert!(options.sector_bytes > 0, "the sector size must be positive");
        assert!(options.survive <= MILLION && options.tear <= MILLION, "a probability exceeds one million ppm");
        assert!(options.stall <= MILLION, "a stall probability of {} ppm exceeds one million", options.stall);
        options.rates().assert_valid();
        let fates = chance.stream(StreamName::Disk(node));
        let [mut latencies, mut readings] = [fates.clone(), fates.clone()];
        latencies.seek(LATENCIES);
        readings.seek(READINGS);
        Disk {
            options,
            used: 0,
            faults: Vec::new(),
            own_rates: options.rates(),
            rates: options.rates(),
            limit: options.capacity.unwrap_or(u64::MAX),
            injected: Vec::new(),
            lost_silently: false,
            names: Names::default(),
            inodes: Vec::new(),
            free: Vec::new(),
            dirty_bytes: 0,
            recent: None,
            latencies,
            fates,
            readings,
            calls: Calls::default(),
        }
    }

    /// Samples the duration of a file operation, in nanoseconds. Call this exactly once per
    /// operation, because it consumes a random word.
    ///
    /// # Panics
    ///
    /// Panics if `effect` is not a file operation.
    pub fn latency<M>(&mut self, effect: &Effect<M>) -> Nanos {
        assert!(effect.is_disk(), "{} is not a file operation", effect.name());
        let delay = if effect.is_sync() { &self.options.sync } else { &self.options.write };
        let word = self.latencies.next_u64();
        let mut latency = delay.draw(word) + self.transfer(effect);
        if !self.faults.is_empty() {
            latency = self.slowed(effect, latency);
        }
        if !fault::strikes(word, DiskFault::Stall, self.options.stall) {
            return latency;
        }
        self.record_fault(DiskFault::Stall, String::new().into(), 0);
        latency + self.options.stall_for.draw(mix(word))
    }

    /// Returns the time that a sync needs to write out the file's dirty bytes at the configured
    /// bandwidth.
    #[inline]
    fn transfer<M>(&self, effect: &Effect<M>) -> Nanos {
        match self.options.bandwidth {
            Some(bandwidth) if effect.is_sync() => {
                let file = self.names.find(effect.path());
                let bytes = file.map_or(0, |id| self.inode(id).dirty_bytes());
                bytes.saturating_mul(SECOND) / bandwidth
            }
            _ => 0,
        }
    }

    /// Performs a file operation, and returns the number of bytes that it wrote or synced.
    ///
    /// # Errors
    ///
    /// * [`DiskError::NotFound`] if the file to truncate, rename or sync doesn't exist.
    /// * [`DiskError::Full`] if the disk is full, in which case the part that fits is written, or
    ///   if the file would exceed [`FILE_BYTES_MAX`].
    /// * [`DiskError::Io`] if an injected fault fires.
    ///
    /// # Panics
    ///
    /// Panics if `effect` is not a file operation, or is a rename across directories.
    #[inline]
    pub fn perform<M>(&mut self, effect: &Effect<M>) -> Result<u64, DiskError> {
        self.operate(effect, false)
    }

    /// Performs part of a file operation, as if the node crashed in the middle of it. Returns the
    /// number of bytes written or synced.
    ///
    /// A write puts a random prefix into the cache, a sync makes a random subset of the changes
    /// durable, and any other operation either happens or doesn't. To simulate a power failure
    /// instead of a killed process, call [`Disk::power_loss`] afterward.
    ///
    /// # Panics
    ///
    /// Panics in the same cases as [`Disk::perform`].
    pub fn perform_inside<M>(&mut self, effect: &Effect<M>) -> u64 {
        // The node never sees the error, and the failed operation had no effect.
        self.operate(effect, true).unwrap_or(0)
    }

    /// Simulates a power failure, in which each unsynced change randomly survives, is torn or is
    /// lost.
    pub fn power_loss(&mut self) -> Loss {
        let options = self.options;
        self.lose_power(Survivors::Drawn(&options))
    }

    /// Simulates a power failure with a chosen outcome, so that callers can enumerate the outcomes.
    ///
    /// Each unsynced change either survives or is lost. A write that spans several sectors may also
    /// keep only its first or second half. In outcome 0 nothing survives, and
    /// [`PowerLossReport::outcomes`] gives the number of outcomes.
    pub fn power_loss_with(&mut self, outcome: u64) -> Loss {
        self.lose_power(Survivors::outcome(outcome))
    }

    fn lose_power(&mut self, mut survivors: Survivors<'_>) -> Loss {
        let mut loss = Loss::default();
        let sector = self.options.sector_bytes as usize;
        self.forget_calls();
        self.lose_copy();
        self.names.power_loss(&mut survivors, &mut loss);
        // Process the most recently used file last, so that its newest change is the most
        // significant digit of the outcome number.
        let recent = self.recent.as_ref().map_or(usize::MAX, |(_, id)| *id as usize);
        let (last, others): (Vec<_>, Vec<_>) =
            self.inodes.iter_mut().enumerate().partition(|(id, _)| *id == recent);
        for inode in others.into_iter().chain(last).filter_map(|(_, inode)| inode.as_mut()) {
            inode.power_loss(&mut survivors, sector, &mut loss);
        }
        loss.outcomes = survivors.outcomes();
        self.dirty_bytes = 0;
        self.recent = None;
        for id in 0..self.inodes.len() {
            self.release(id as InodeId);
        }
        self.count_used();
        self.lost_silently |= loss.broken_promises > 0;
        self.assert_files();
        loss
    }

    /// Switches to the random streams of another seed for all future operations.
    pub fn reseed(&mut self, node: NodeId, chance: &Chance) {
        let fates = chance.stream(StreamName::Disk(node));
        (self.latencies, self.readings) = (fates.clone(), fates.clone());
        self.latencies.seek(LATENCIES);
        self.readings.seek(READINGS);
        self.fates = fates;
    }

    /// Returns the number of bytes that have been written but not synced.
    #[must_use]
    pub fn dirty_bytes(&self) -> u64 {
        self.dirty_bytes
    }

    #[inline]
    fn find(&mut self, path: &FilePath) -> Option<InodeId> {
        if let Some((recent, id)) = &self.recent
            && (FilePath::ptr_eq(recent, path) || recent == path)
        {
            debug_assert_eq!(self.names.find(path), Some(*id), "the cached inode of {path} is stale");
            return Some(*id);
        }
        let id = self.names.find(path)?;
        self.recent = Some((path.clone(), id));
        Some(id)
    }

    /// Asserts that names, inodes and byte counts are consistent. This scans every file.
    fn assert_files(&self) {
        let files = || self.inodes.iter().flatten();
        let used: u64 = files().map(|inode| inode.content().len() as u64).sum();
        assert!(self.used == used, "files hold {used} bytes, but the counter says {}", self.used);
        let dirty: u64 = files().map(Inode::dirty_bytes).sum();
        assert!(
            self.dirty_bytes == dirty,
            "files have {dirty} dirty bytes, but the counter says {}",
            self.dirty_bytes
        );
        let [live, free, all] = [files().count(), self.free.len(), self.inodes.len()];
        assert!(live + free == all, "{live} used and {free} free inodes do not add up to {all}");
        for (path, id) in self.names.iter() {
            assert!(self.inodes[id as usize].is_some(), "{path} refers to free inode {id}");
        }
        self.names.assert_single();
        let mut is_named = vec![false; all];
        self.names.referred().for_each(|id| is_named[id as usize] = true);
        for (id, inode) in self.inodes.iter().enumerate() {
            let Some(inode) = inode else { continue };
            inode.assert_counted();
            assert!(is_named[id], "inode {id} is in use but has no name");
        }
        if let Some((path, id)) = &self.recent {
            assert!(self.names.find(path) == Some(*id), "the cached inode {id} of {path} is stale");
        }
    }

    #[inline]
    fn inode(&self, id: InodeId) -> &Inode {
        self.inodes[id as usize].as_ref().expect("the inode is in use")
    }

    #[inline]
    fn inode_mut(&mut self, id: InodeId) -> &mut Inode {
        self.inodes[id as usize].as_mut().expect("the inode is in use")
    }
}
