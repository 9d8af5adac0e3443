//! Where an unsynced write vanishes.
//!
//! A disk holds what the operating system shows (the page cache) and, for every change that is
//! not durable yet, how to undo it. A sync forgets the undo information; a loss of power undoes
//! every change and applies a random part of them again, in their order. A killed process loses
//! nothing. The model is POSIX at its least generous:
//!
//! * the content of a file is durable after a sync of the file, its name after a sync of the
//!   directory, and neither implies the other;
//! * unsynced changes reach the disk in any subset, a write perhaps in part, by sectors;
//! * a gap before a surviving write reads as zeros.
//!
//! [`fault`] lists what else a disk does wrong; `Disk::decide` (`operations`) decides when.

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

/// The largest file, in bytes. A write beyond it returns [`DiskError::Full`].
pub const FILE_BYTES_MAX: u64 = 1 << 30;

/// Where in a disk's stream the words for latencies begin. Those for fates begin at 0.
const LATENCIES: u64 = 1 << 40;

/// And those for readings.
const READINGS: u64 = 1 << 41;

/// The disk of one node.
///
/// * Every operation takes the same number of words from the disk's stream, whatever its fate.
/// * What was synced, under a name that was synced, is there after a loss of power.
#[derive(Clone, Debug)]
pub struct Disk {
    options: DiskOptions,
    names: Names,
    inodes: Vec<Option<Inode>>,
    free: Vec<InodeId>,
    dirty_bytes: u64,
    /// Bytes of all files.
    used: u64,
    /// What goes wrong when no fault is on.
    own_rates: Rates,
    /// The faults that are on.
    faults: Vec<ActiveFault>,
    /// What goes wrong now: the disk's own rates and those of the faults.
    rates: Rates,
    /// Bytes that all files may hold now.
    limit: u64,
    /// The faults since the last [`Disk::take_injected`].
    injected: Vec<InjectedFault>,
    lost_silently: bool,
    /// The file that the last operation was about: most are about the same one.
    recent: Option<(FilePath, InodeId)>,
    latencies: Stream,
    fates: Stream,
    readings: Stream,
    /// What the node was answered before it happens.
    calls: Calls,
}

impl Disk {
    /// An empty disk.
    ///
    /// # Panics
    ///
    /// If an option is out of its range.
    #[must_use]
    pub fn new(options: DiskOptions, node: NodeId, chance: &Chance) -> Self {
        assert!(options.sector_bytes > 0, "a sector of no bytes");
        assert!(options.survive <= MILLION && options.tear <= MILLION, "a chance above a million");
        assert!(options.stall <= MILLION, "a stall in {} of a million operations", options.stall);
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

    /// How long an operation takes, in nanoseconds. Asked once per operation.
    ///
    /// # Panics
    ///
    /// If the effect is about no file.
    pub fn latency<M>(&mut self, effect: &Effect<M>) -> Nanos {
        assert!(effect.is_disk(), "{} is not about a file", effect.name());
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

    /// How long a sync takes for the bytes that it makes durable.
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

    /// Performs a file effect. Returns the bytes that it wrote or made durable.
    ///
    /// # Errors
    ///
    /// [`DiskError::NotFound`] if the file to be cut, renamed or synced is not there;
    /// [`DiskError::Full`] beyond [`FILE_BYTES_MAX`] and where the disk is full, what fits being
    /// written; [`DiskError::Io`] if a fault strikes.
    ///
    /// # Panics
    ///
    /// If the effect is about no file, or renames from one directory to another.
    #[inline]
    pub fn perform<M>(&mut self, effect: &Effect<M>) -> Result<u64, DiskError> {
        self.operate(effect, false)
    }

    /// Performs a random part of a file effect, because the node crashes inside it: a write puts a
    /// prefix into the cache, a sync makes some changes durable, everything else happens or not.
    /// Returns the bytes written or made durable. To be followed by [`Disk::power_loss`], unless
    /// the crash is a kill.
    ///
    /// # Panics
    ///
    /// As [`Disk::perform`].
    pub fn perform_inside<M>(&mut self, effect: &Effect<M>) -> u64 {
        // An operation that would have failed has not done anything.
        self.operate(effect, true).unwrap_or(0)
    }

    /// Cuts the power: each change that is not durable survives, is torn or vanishes.
    pub fn power_loss(&mut self) -> Loss {
        let options = self.options;
        self.lose_power(Survivors::Drawn(&options))
    }

    /// Cuts the power with one of the outcomes that it can have, counted from 0. [`Loss::outcomes`] says
    /// how many there are: each change survives or vanishes; of a write to several sectors, the first or
    /// the second half may also survive alone.
    pub fn power_loss_with(&mut self, outcome: u64) -> Loss {
        self.lose_power(Survivors::outcome(outcome))
    }

    fn lose_power(&mut self, mut survivors: Survivors<'_>) -> Loss {
        let mut loss = Loss::default();
        let sector = self.options.sector_bytes as usize;
        self.forget_calls();
        self.lose_copy();
        self.names.power_loss(&mut survivors, &mut loss);
        // The file of the last operation comes last, so that its newest change decides last.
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

    /// Gives the disk the random words of another seed, from its next operation on.
    pub fn reseed(&mut self, node: NodeId, chance: &Chance) {
        let fates = chance.stream(StreamName::Disk(node));
        (self.latencies, self.readings) = (fates.clone(), fates.clone());
        self.latencies.seek(LATENCIES);
        self.readings.seek(READINGS);
        self.fates = fates;
    }

    /// Bytes that were written and are not known to be durable.
    #[must_use]
    pub fn dirty_bytes(&self) -> u64 {
        self.dirty_bytes
    }

    #[inline]
    fn find(&mut self, path: &FilePath) -> Option<InodeId> {
        if let Some((recent, id)) = &self.recent
            && (FilePath::ptr_eq(recent, path) || recent == path)
        {
            debug_assert_eq!(self.names.find(path), Some(*id), "{path} is another file by now");
            return Some(*id);
        }
        let id = self.names.find(path)?;
        self.recent = Some((path.clone(), id));
        Some(id)
    }

    /// Names, files and sums fit together. Takes time in proportion to the files.
    fn assert_files(&self) {
        let files = || self.inodes.iter().flatten();
        let used: u64 = files().map(|inode| inode.content().len() as u64).sum();
        assert!(self.used == used, "the files hold {used} bytes, the disk counts {}", self.used);
        let dirty: u64 = files().map(Inode::dirty_bytes).sum();
        assert!(
            self.dirty_bytes == dirty,
            "{dirty} bytes are dirty, the disk counts {}",
            self.dirty_bytes
        );
        let [live, free, all] = [files().count(), self.free.len(), self.inodes.len()];
        assert!(live + free == all, "{live} inodes are in use, {free} of {all} are free");
        for (path, id) in self.names.iter() {
            assert!(self.inodes[id as usize].is_some(), "{path} leads to the free inode {id}");
        }
        self.names.assert_single();
        let mut is_named = vec![false; all];
        self.names.referred().for_each(|id| is_named[id as usize] = true);
        for (id, inode) in self.inodes.iter().enumerate() {
            let Some(inode) = inode else { continue };
            inode.assert_counted();
            assert!(is_named[id], "inode {id} is in use, but no name leads to it");
        }
        if let Some((path, id)) = &self.recent {
            assert!(self.names.find(path) == Some(*id), "{path} is no longer inode {id}");
        }
    }

    #[inline]
    fn inode(&self, id: InodeId) -> &Inode {
        self.inodes[id as usize].as_ref().expect("a name leads to an inode")
    }

    #[inline]
    fn inode_mut(&mut self, id: InodeId) -> &mut Inode {
        self.inodes[id as usize].as_mut().expect("a name leads to an inode")
    }
}
