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
//! randomness of the next. [`Disk::simulate_power_loss_with`] enumerates outcomes instead of sampling them.

mod calls;
pub mod fault;
mod inode;
mod namespace;
mod options;
mod outcome;
mod shared;

use std::ops::Range;

use squall_system::files::copy_range;
use squall_system::options::SECOND;
use squall_system::{DiskError, Effect, FilePath, Nanos, NodeId};

use crate::rng::{KeyedRng, MILLION, RngStream, StreamKey, mix, scale_to_bound};
use calls::Calls;
use fault::OperationKind;
use inode::Inode;
use namespace::{InodeId, Namespace};
use outcome::{OpOutcome, OpRandomness, Survivors};

pub use fault::{DiskFault, DiskFaultRates, DiskFaultSpec, InjectedDiskFault, PathPrefix};
pub use options::{DiskOptions, PowerLossReport};
pub use shared::SharedDisk;

/// The maximum size of a file, in bytes. A write beyond it fails with [`DiskError::Full`].
pub const MAX_FILE_BYTES: u64 = 1 << 30;

/// The maximum total size of a disk's files, in bytes, which bounds the simulator's memory use. A
/// write beyond it fails with [`DiskError::Full`].
const MAX_DISK_BYTES: u64 = 2 * MAX_FILE_BYTES;

/// The offset in a disk's random stream from which latencies are sampled. Operation outcomes are
/// sampled from offset 0.
const LATENCY_STREAM_START: u64 = 1 << 40;

/// The offset in a disk's random stream from which read errors are sampled.
const READ_ERROR_STREAM_START: u64 = 1 << 41;

/// A disk fault that is currently active.
#[derive(Clone, Debug)]
struct ActiveFault {
    number: u32,
    spec: DiskFaultSpec,
    /// Whether this fault has already been reported as slowing down an operation. Only the first
    /// slowdown is reported.
    has_slowed: bool,
    /// The disk's capacity while the fault is active, in bytes.
    limit: Option<u64>,
}

impl ActiveFault {
    /// Returns whether the fault applies to the file or directory at `path`.
    fn applies_to(&self, path: &str) -> bool {
        self.spec.files.as_ref().is_none_or(|files| files.matches(path))
    }
}

/// A point-in-time copy of all files on a disk, used to simulate restoring a backup or cloning
/// another node's data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DiskImage(Vec<(FilePath, Vec<u8>)>);

/// The disk of one node. The [module documentation](self) describes its crash model.
#[derive(Clone, Debug)]
pub struct Disk {
    options: DiskOptions,
    /// See [`Disk::with_whole_sectors`].
    writes_whole_sectors: bool,
    names: Namespace,
    inodes: Vec<Option<Inode>>,
    free: Vec<InodeId>,
    unsynced_byte_count: u64,
    /// The total size of all files, in bytes.
    used: u64,
    /// The baseline fault rates from `options`.
    base_rates: DiskFaultRates,
    faults: Vec<ActiveFault>,
    /// The effective fault rates: for each kind of fault, the highest of the baseline rate and the
    /// rates of all active faults.
    rates: DiskFaultRates,
    /// The current capacity, in bytes.
    limit: u64,
    /// The faults that have fired since the last call to [`Disk::take_injected_faults`].
    injected: Vec<InjectedDiskFault>,
    lost_silently: bool,
    has_returned_error: bool,
    /// The most recently used file, cached because consecutive operations usually share a path.
    recent: Option<(FilePath, InodeId)>,
    latencies: RngStream,
    outcomes: RngStream,
    reads: RngStream,
    /// Blocking file calls that have already returned to the node, but that the simulation hasn't
    /// performed yet.
    calls: Calls,
}

impl Disk {
    /// Creates an empty disk for `node`.
    ///
    /// # Panics
    ///
    /// Panics if the sector size is 0 or a probability exceeds 100% (1,000,000 ppm).
    #[must_use]
    pub fn new(options: DiskOptions, node: NodeId, rng: &KeyedRng) -> Self {
        assert!(options.sector_bytes > 0, "the sector size must be positive");
        assert!(
            options.survive <= MILLION && options.tear <= MILLION,
            "a probability exceeds one million ppm"
        );
        assert!(
            options.stall <= MILLION,
            "a stall probability of {} ppm exceeds one million",
            options.stall
        );
        options.rates().assert_valid();
        let outcomes = rng.stream(StreamKey::Disk(node));
        let [mut latencies, mut reads] = [outcomes.clone(), outcomes.clone()];
        latencies.seek(LATENCY_STREAM_START);
        reads.seek(READ_ERROR_STREAM_START);
        Disk {
            options,
            writes_whole_sectors: false,
            used: 0,
            faults: Vec::new(),
            base_rates: options.rates(),
            rates: options.rates(),
            limit: options.capacity.unwrap_or(u64::MAX),
            injected: Vec::new(),
            lost_silently: false,
            has_returned_error: false,
            names: Namespace::default(),
            inodes: Vec::new(),
            free: Vec::new(),
            unsynced_byte_count: 0,
            recent: None,
            latencies,
            outcomes,
            reads,
            calls: Calls::default(),
        }
    }

    /// Sets whether files are written in whole sectors, as through Linux's page cache.
    ///
    /// If so, a partial write ends at a sector boundary, and a write also rewrites the rest of the
    /// sectors that it touches. A sector then always holds one of its past states.
    #[must_use]
    pub fn with_whole_sectors(self, writes_whole_sectors: bool) -> Self {
        Disk { writes_whole_sectors, ..self }
    }

    /// Samples the duration of a file operation, in nanoseconds. Call this exactly once per
    /// operation, because each call advances the disk's random stream.
    ///
    /// # Panics
    ///
    /// Panics if `effect` is not a file operation.
    pub fn sample_latency<M>(&mut self, effect: &Effect<M>) -> Nanos {
        assert!(effect.is_disk_effect(), "{} is not a file operation", effect.name());
        let delay = if effect.is_sync() { &self.options.sync } else { &self.options.write };
        let word = self.latencies.next_u64();
        let mut latency = delay.sample(word) + self.transfer_time(effect);
        if !self.faults.is_empty() {
            latency = self.apply_slowdown(effect, latency);
        }
        if !fault::fires(word, DiskFault::Stall, self.options.stall) {
            return latency;
        }
        self.record_fault(DiskFault::Stall, String::new().into(), 0);
        latency + self.options.stall_for.sample(mix(word))
    }

    /// Returns how long a sync takes to write out the file's dirty bytes at the configured
    /// bandwidth.
    #[inline]
    fn transfer_time<M>(&self, effect: &Effect<M>) -> Nanos {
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
    ///   if the file would exceed [`MAX_FILE_BYTES`].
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
    /// instead of a killed process, call [`Disk::simulate_power_loss`] afterward.
    ///
    /// # Panics
    ///
    /// Panics in the same cases as [`Disk::perform`].
    pub fn perform_interrupted<M>(&mut self, effect: &Effect<M>) -> u64 {
        // The node never sees the error, and the failed operation had no effect.
        self.operate(effect, true).unwrap_or(0)
    }

    /// Simulates a power failure, in which each unsynced change randomly survives, is torn or is
    /// lost.
    pub fn simulate_power_loss(&mut self) -> PowerLossReport {
        let options = self.options;
        self.lose_power(Survivors::Random(&options))
    }

    /// Simulates a power failure with a chosen outcome, so that callers can enumerate the outcomes.
    ///
    /// Each unsynced change either survives or is lost. A write that spans several sectors may also
    /// keep only its first or second half. In outcome 0 nothing survives, and
    /// [`PowerLossReport::outcomes`] gives the number of outcomes.
    pub fn simulate_power_loss_with(&mut self, outcome: u64) -> PowerLossReport {
        self.lose_power(Survivors::outcome(outcome))
    }

    fn lose_power(&mut self, mut survivors: Survivors<'_>) -> PowerLossReport {
        let mut loss = PowerLossReport::default();
        let sector = self.options.sector_bytes as usize;
        self.discard_pending_calls();
        self.discard_lookahead();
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
        self.unsynced_byte_count = 0;
        self.recent = None;
        for id in 0..self.inodes.len() {
            self.release(id as InodeId);
        }
        self.count_used();
        self.lost_silently |= loss.lost_after_sync > 0;
        self.assert_consistent();
        loss
    }

    /// Returns the number of bytes that have been written but not synced.
    #[must_use]
    pub fn unsynced_byte_count(&self) -> u64 {
        self.unsynced_byte_count
    }

    #[inline]
    fn find(&mut self, path: &FilePath) -> Option<InodeId> {
        if let Some((recent, id)) = &self.recent
            && (FilePath::ptr_eq(recent, path) || recent == path)
        {
            debug_assert_eq!(
                self.names.find(path),
                Some(*id),
                "the cached inode of {path} is stale"
            );
            return Some(*id);
        }
        let id = self.names.find(path)?;
        self.recent = Some((path.clone(), id));
        Some(id)
    }

    /// Asserts that names, inodes and byte counts are consistent. This scans every file.
    fn assert_consistent(&self) {
        let files = || self.inodes.iter().flatten();
        let used: u64 = files().map(|inode| inode.content().len() as u64).sum();
        assert!(self.used == used, "files hold {used} bytes, but the counter says {}", self.used);
        let dirty: u64 = files().map(Inode::dirty_bytes).sum();
        assert!(
            self.unsynced_byte_count == dirty,
            "files have {dirty} dirty bytes, but the counter says {}",
            self.unsynced_byte_count
        );
        let [live, free, all] = [files().count(), self.free.len(), self.inodes.len()];
        assert!(live + free == all, "{live} used and {free} free inodes do not add up to {all}");
        for (path, id) in self.names.iter() {
            assert!(self.inodes[id as usize].is_some(), "{path} refers to free inode {id}");
        }
        self.names.assert_no_hard_links();
        let mut is_named = vec![false; all];
        self.names.referenced().for_each(|id| is_named[id as usize] = true);
        for (id, inode) in self.inodes.iter().enumerate() {
            let Some(inode) = inode else { continue };
            inode.assert_dirty_count();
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

    #[inline]
    fn operate<M>(&mut self, effect: &Effect<M>, crashes: bool) -> Result<u64, DiskError> {
        if let Effect::Resolved(called) = effect {
            return self.perform_called(called, crashes);
        }
        let randomness = OpRandomness::draw(&mut self.outcomes);
        let outcome =
            self.decide_outcome(randomness, OperationKind::of(effect), effect.path(), crashes);
        self.apply_to_lookahead(effect, randomness, outcome);
        self.execute(effect, randomness, outcome)
    }

    /// Executes a file operation whose outcome has already been decided. The result depends only on
    /// the arguments, the files and the capacity, so blocking calls can predict it by running the
    /// operation on a copy of the disk.
    #[inline]
    fn execute<M>(
        &mut self,
        effect: &Effect<M>,
        randomness: OpRandomness,
        outcome: OpOutcome,
    ) -> Result<u64, DiskError> {
        match effect {
            Effect::Append { path, data } => self.write(path, None, data, randomness, outcome),
            Effect::Write { path, offset, data } => {
                self.write(path, Some(*offset), data, randomness, outcome)
            }
            Effect::Sync { path } => self.sync(path, outcome),
            Effect::SyncDir { dir } => self.sync_dir(dir, outcome),
            other => self.change(other, other.path(), randomness, outcome),
        }
    }

    fn change<M>(
        &mut self,
        effect: &Effect<M>,
        path: &FilePath,
        randomness: OpRandomness,
        outcome: OpOutcome,
    ) -> Result<u64, DiskError> {
        if let OpOutcome::Fails(_) = outcome {
            return Err(self.fail_with(DiskFault::IoError, path, 0));
        }
        match effect {
            Effect::Truncate { path, len } => self.truncate(path, *len, randomness, outcome),
            Effect::Rename { from, to } => self.rename(from, to, randomness, outcome),
            _ => Ok(self.remove(path, randomness, outcome)),
        }
    }

    /// Decides an operation's outcome from its random numbers and the active faults.
    #[inline]
    fn decide_outcome(
        &self,
        randomness: OpRandomness,
        execute: OperationKind,
        path: &FilePath,
        crashes: bool,
    ) -> OpOutcome {
        if crashes {
            OpOutcome::Interrupted(randomness.interruption)
        } else if self.rates == DiskFaultRates::default() {
            OpOutcome::Whole
        } else {
            self.rates_on(path).outcome(randomness.fault, execute)
        }
    }

    fn write(
        &mut self,
        path: &FilePath,
        offset: Option<u64>,
        data: &[u8],
        randomness: OpRandomness,
        outcome: OpOutcome,
    ) -> Result<u64, DiskError> {
        let known = self.find(path);
        let end = known.map_or(0, |id| self.inode(id).content().len() as u64);
        let offset = offset.unwrap_or(end);
        let new_end = offset.saturating_add(data.len() as u64);
        if new_end > MAX_FILE_BYTES || self.used + new_end.saturating_sub(end) > MAX_DISK_BYTES {
            return Err(DiskError::Full);
        }
        // Only the bytes that extend the file need free space.
        let room = (end + self.limit.saturating_sub(self.used)).saturating_sub(offset);
        let fits = data.len().min(usize::try_from(room).unwrap_or(usize::MAX));
        let align = |len: usize| match self.writes_whole_sectors && len < data.len() {
            true => {
                len.saturating_sub((offset as usize + len) % self.options.sector_bytes as usize)
            }
            false => len,
        };
        let wanted = align(outcome.prefix(data.len()));
        let written = align(wanted.min(fits));
        // A node that crashes during the write never sees an error.
        let is_full = written < wanted && !matches!(outcome, OpOutcome::Interrupted(_));
        let id = match known {
            Some(id) => id,
            None if written > 0 || outcome.takes_effect() && !is_full => {
                self.create(path, randomness)
            }
            None if is_full => return Err(self.fail_with(DiskFault::Full, path, 0)),
            None if matches!(outcome, OpOutcome::Fails(_)) => {
                return Err(self.fail_with(DiskFault::IoError, path, 0));
            }
            None => return Ok(0),
        };
        let used = self.used;
        if let OpOutcome::Misdirected(bits) = outcome {
            self.misdirect(path, id, offset, &data[..written], randomness, bits);
        } else if self.writes_whole_sectors && written > 0 {
            self.put_sectors(id, offset as usize, &data[..written], randomness);
        } else {
            self.put(id, offset, &data[..written], randomness);
        }
        assert!(
            self.used <= self.limit.max(used),
            "a write increased usage from {used} to {} bytes, beyond the limit of {}",
            self.used,
            self.limit
        );
        let bytes = written as u64;
        match outcome {
            OpOutcome::Fails(_) => Err(self.fail_with(DiskFault::IoError, path, bytes)),
            _ if is_full => Err(self.fail_with(DiskFault::Full, path, bytes)),
            _ => Ok(bytes),
        }
    }

    /// Writes `data` together with the current contents of the sectors that it touches.
    fn put_sectors(&mut self, id: InodeId, offset: usize, data: &[u8], randomness: OpRandomness) {
        let (sector, content) = (self.options.sector_bytes as usize, self.inode(id).content());
        let start = offset - offset % sector;
        let end = (offset + data.len()).next_multiple_of(sector).min(content.len());
        let mut sectors = content.get(start..end).unwrap_or_default().to_vec();
        inode::put(&mut sectors, offset - start, data);
        self.put(id, start as u64, &sectors, randomness);
    }

    /// Writes `data` to a file's cache, and updates the disk's byte counts.
    #[inline]
    fn put(&mut self, id: InodeId, offset: u64, data: &[u8], randomness: OpRandomness) {
        let sector = self.options.sector_bytes as usize;
        let inode = self.inode_mut(id);
        let before = inode.content().len();
        inode.write(offset, data, randomness);
        inode.remap(offset as usize, data.len(), sector);
        let [after, end] = [inode.content().len(), offset as usize + data.len()];
        let expected = if data.is_empty() { before } else { before.max(end) };
        assert!(
            after == expected,
            "a file of {before} bytes has {after} after a write up to offset {end}"
        );
        let grown = inode.content().len() - before;
        self.used += grown as u64;
        self.unsynced_byte_count += data.len() as u64;
    }

    fn truncate(
        &mut self,
        path: &FilePath,
        len: u64,
        randomness: OpRandomness,
        outcome: OpOutcome,
    ) -> Result<u64, DiskError> {
        let id = self.find(path).ok_or(DiskError::NotFound)?;
        if outcome.takes_effect() {
            let before = self.inode(id).content().len() as u64;
            self.inode_mut(id).truncate(len, randomness);
            let after = self.inode(id).content().len() as u64;
            assert!(
                after == before.min(len),
                "a file of {before} bytes has {after} after truncation to {len}"
            );
            self.used -= before.saturating_sub(len);
        }
        Ok(0)
    }

    fn sync(&mut self, path: &FilePath, outcome: OpOutcome) -> Result<u64, DiskError> {
        let id = self.find(path).ok_or(DiskError::NotFound)?;
        let dirty = self.inode(id).dirty_bytes();
        let all = self.unsynced_byte_count;
        assert!(dirty <= all, "{path} has {dirty} dirty bytes, but the disk total is {all}");
        match outcome {
            OpOutcome::Interrupted(bits) => return Ok(self.inode_mut(id).sync_some(bits)),
            OpOutcome::Fails(_) => return Err(self.fail_with(DiskFault::IoError, path, dirty)),
            OpOutcome::SyncKeeps => return Err(self.fail_with(DiskFault::SyncKeeps, path, dirty)),
            OpOutcome::SyncDrops { evicts } => {
                self.drop_dirty(id, evicts);
                return Err(self.fail_with(DiskFault::SyncDrops, path, dirty));
            }
            OpOutcome::LyingSync => {
                self.inode_mut(id).pretend_sync();
                self.record_fault(DiskFault::LyingSync, path.clone(), dirty);
            }
            OpOutcome::Whole | OpOutcome::Misdirected(_) => {
                self.unsynced_byte_count -= self.inode_mut(id).sync();
                let left = all - self.unsynced_byte_count;
                assert!(left == dirty, "a sync of {dirty} dirty bytes made {left} durable");
            }
        }
        Ok(dirty)
    }

    fn rename(
        &mut self,
        from: &FilePath,
        to: &FilePath,
        randomness: OpRandomness,
        outcome: OpOutcome,
    ) -> Result<u64, DiskError> {
        self.find(from).ok_or(DiskError::NotFound)?;
        if outcome.takes_effect() && from != to {
            self.names.rename(from, to, randomness);
            self.recent = None;
            self.names.assert_no_hard_links();
        }
        Ok(0)
    }

    fn remove(&mut self, path: &FilePath, randomness: OpRandomness, outcome: OpOutcome) -> u64 {
        if outcome.takes_effect() {
            self.names.remove(path, randomness);
            self.recent = None;
        }
        0
    }

    fn sync_dir(&mut self, dir: &FilePath, outcome: OpOutcome) -> Result<u64, DiskError> {
        match outcome {
            OpOutcome::Interrupted(bits) => self.names.sync_some(dir, bits),
            OpOutcome::Fails(_) => return Err(self.fail_with(DiskFault::IoError, dir, 0)),
            OpOutcome::SyncKeeps | OpOutcome::SyncDrops { .. } => {
                return Err(self.fail_with(DiskFault::SyncKeeps, dir, 0));
            }
            OpOutcome::LyingSync => {
                self.names.pretend_sync(dir);
                self.record_fault(DiskFault::LyingSync, dir.clone(), 0);
            }
            OpOutcome::Whole | OpOutcome::Misdirected(_) => {
                for id in self.names.sync(dir) {
                    self.release(id);
                }
                self.assert_consistent();
            }
        }
        Ok(0)
    }

    fn create(&mut self, path: &FilePath, randomness: OpRandomness) -> InodeId {
        let id = self.free.pop().unwrap_or_else(|| {
            self.inodes.push(None);
            (self.inodes.len() - 1) as InodeId
        });
        let slot = &mut self.inodes[id as usize];
        assert!(slot.is_none(), "inode {id} is already in use");
        *slot = Some(Inode::default());
        self.names.create(path, id, randomness.for_directory_entry());
        self.recent = Some((path.clone(), id));
        id
    }

    /// Frees an inode if no path refers to it and no power failure could restore such a path.
    fn release(&mut self, id: InodeId) {
        let slot = &mut self.inodes[id as usize];
        if slot.is_some() && !self.names.refers_to(id) {
            let inode = slot.take().expect("the inode is in use");
            let (dirty, all) = (inode.dirty_bytes(), self.unsynced_byte_count);
            assert!(
                dirty <= all,
                "inode {id} has {dirty} dirty bytes, but the disk total is {all}"
            );
            assert!(!self.free.contains(&id), "inode {id} is already free");
            self.unsynced_byte_count -= inode.dirty_bytes();
            self.used = self.used.saturating_sub(inode.content().len() as u64);
            self.free.push(id);
        }
    }

    /// Reads a whole file, including unsynced changes. Returns `None` if it doesn't exist.
    ///
    /// # Errors
    ///
    /// Returns [`DiskError::Io`] if one of the file's sectors is unreadable or an I/O error is
    /// injected.
    pub fn read(&mut self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.read_with(path, 0..usize::MAX, <[u8]>::to_vec)
    }

    /// Reads from `offset` into `buffer`, and returns the number of bytes read, or `None` if the
    /// file doesn't exist. The buffer is filled unless the file ends first.
    ///
    /// # Errors
    ///
    /// Returns [`DiskError::Io`] if a sector in the range is unreadable or an I/O error is
    /// injected.
    pub fn read_at(
        &mut self,
        path: &str,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<Option<usize>, DiskError> {
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        let range = start..start.saturating_add(buffer.len());
        self.read_with(path, range, |content| copy_range(content, offset, buffer))
    }

    fn read_with<T>(
        &mut self,
        path: &str,
        range: Range<usize>,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, DiskError> {
        let word = self.reads.next_u64();
        let rates = if self.faults.is_empty() { self.rates } else { self.rates_on(path) };
        let visible = self.visible();
        let Some(id) = visible.names.find(path) else { return Ok(None) };
        let inode = visible.inode(id);
        let readable = inode.is_readable(range, self.options.sector_bytes as usize);
        if readable && !fault::fires(word, DiskFault::IoError, rates.io_error) {
            return Ok(Some(read(inode.content())));
        }
        let kind = if readable { DiskFault::IoError } else { DiskFault::Unreadable };
        self.record_fault(kind, path.into(), 0);
        Err(DiskError::Io)
    }

    /// Returns the length of a file in bytes, or `None` if it doesn't exist.
    #[must_use]
    pub fn len(&self, path: &str) -> Option<u64> {
        let visible = self.visible();
        visible.names.find(path).map(|id| visible.inode(id).content().len() as u64)
    }

    /// Returns the full paths of the files directly in `dir`, in ascending order.
    ///
    /// # Errors
    ///
    /// Never fails, because the model keeps directories in memory.
    pub fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
        Ok(self.visible().names.list(dir))
    }

    /// Activates a fault, using `number` as its ID. If several faults are active, the most severe
    /// value of each setting applies.
    ///
    /// # Panics
    ///
    /// Panics if `number` is 0 or a rate exceeds 100% (1,000,000 ppm).
    pub fn set_fault(&mut self, number: u32, spec: DiskFaultSpec) {
        assert!(number > 0, "fault number 0 is reserved for the disk's own options");
        let limit = spec.free_bytes.map(|room| self.used.saturating_add(room));
        self.faults.push(ActiveFault { number, spec, has_slowed: false, limit });
        self.update_effective_faults();
    }

    /// Deactivates the fault `number`. Any damage that it caused remains.
    pub fn clear_fault(&mut self, number: u32) {
        self.faults.retain(|fault| fault.number != number);
        self.update_effective_faults();
    }

    /// Replaces the baseline options. The active faults stay in place.
    pub fn set_baseline(&mut self, options: DiskOptions) {
        (self.options, self.base_rates) = (options, options.rates());
        self.update_effective_faults();
    }

    /// Deactivates all faults, including the fault rates, stalls and capacity limit from the disk's
    /// options.
    pub fn clear_all_faults(&mut self) {
        self.faults.clear();
        self.base_rates = DiskFaultRates::default();
        self.options.stall = 0;
        self.options.capacity = None;
        self.update_effective_faults();
        let is_healthy = self.rates == DiskFaultRates::default() && self.limit == u64::MAX;
        assert!(
            is_healthy,
            "a healed disk still has {:?} and a limit of {} bytes",
            self.rates, self.limit
        );
    }

    /// Returns whether any fault from [`Disk::set_fault`] is active.
    #[must_use]
    pub fn is_faulty(&self) -> bool {
        !self.faults.is_empty()
    }

    /// Returns the faults that have fired since the previous call, oldest first.
    pub fn take_injected_faults(&mut self) -> Vec<InjectedDiskFault> {
        std::mem::take(&mut self.injected)
    }

    /// Returns `true` if a fault has fired since the last call to [`Disk::take_injected_faults`].
    #[inline]
    #[must_use]
    pub fn has_injected_faults(&self) -> bool {
        !self.injected.is_empty()
    }

    /// Returns whether the disk has lost durable data in a way that the node may be unable to
    /// detect: through a lying sync, a misdirected write or a restored image.
    #[must_use]
    pub fn has_silent_data_loss(&self) -> bool {
        self.lost_silently
    }

    /// Records whether `result`, which is about to be returned to the node, is an error. Returns
    /// `result` unchanged.
    ///
    /// # Errors
    ///
    /// Returns the error in `result`.
    pub fn record_if_error<T>(&mut self, result: Result<T, DiskError>) -> Result<T, DiskError> {
        self.has_returned_error |= matches!(result, Err(DiskError::Io | DiskError::Full));
        result
    }

    /// Returns `true` if the node has received an I/O error or a disk-full error since the last
    /// call to this method.
    pub fn take_error_flag(&mut self) -> bool {
        std::mem::take(&mut self.has_returned_error)
    }

    /// Returns the total size of all files, in bytes.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.used
    }

    fn update_effective_faults(&mut self) {
        let rates = self.faults.iter().map(|fault| fault.spec.rates);
        self.rates = rates.fold(self.base_rates, DiskFaultRates::elementwise_max);
        let limits = self.faults.iter().filter_map(|fault| fault.limit);
        self.limit = limits.chain(self.options.capacity).min().unwrap_or(u64::MAX);
        self.rates.assert_valid();
    }

    /// Returns the effective fault rates for the file at `path`.
    fn rates_on(&self, path: &str) -> DiskFaultRates {
        let here = self.faults.iter().filter(|fault| fault.applies_to(path));
        here.map(|fault| fault.spec.rates).fold(self.base_rates, DiskFaultRates::elementwise_max)
    }

    /// Returns an operation's latency after applying the most severe active slowdown. `usual` is
    /// its normal latency.
    fn apply_slowdown<M>(&mut self, effect: &Effect<M>, usual: Nanos) -> Nanos {
        let path = effect.path();
        let time = |spec: &DiskFaultSpec| {
            let least = if effect.is_sync() { spec.min_sync_latency } else { 0 };
            least.max(usual * u64::from(spec.slowdown))
        };
        let here = self.faults.iter_mut().filter(|fault| fault.applies_to(path));
        let Some(worst) = here.max_by_key(|fault| time(&fault.spec)) else { return usual };
        let slowed = time(&worst.spec);
        if slowed > usual && !std::mem::replace(&mut worst.has_slowed, true) {
            let fault = worst.number;
            let (kind, path) = (DiskFault::Slow, path.clone());
            self.injected.push(InjectedDiskFault { kind, fault, path, bytes: 0 });
        }
        slowed
    }

    /// Records that a disk fault fired, and attributes it to the newest active fault that could
    /// have caused it.
    fn record_fault(&mut self, kind: DiskFault, path: FilePath, bytes: u64) {
        let owner = self.faults.iter().rev().find(|fault| {
            let rates = &fault.spec.rates;
            match kind {
                DiskFault::Full => fault.limit == Some(self.limit),
                // On a directory, `sync_drops` also shows up as `SyncKeeps`.
                DiskFault::SyncKeeps => {
                    rates.sync_keeps.max(rates.sync_drops) > 0 && fault.applies_to(&path)
                }
                _ => rates.rate_of(kind) > 0 && fault.applies_to(&path),
            }
        });
        let fault = owner.map_or(0, |fault| fault.number);
        self.injected.push(InjectedDiskFault { kind, fault, path, bytes });
    }

    /// Records that a fault fired, and returns the error that the operation reports.
    fn fail_with(&mut self, kind: DiskFault, path: &FilePath, bytes: u64) -> DiskError {
        self.record_fault(kind, path.clone(), bytes);
        if kind == DiskFault::Full { DiskError::Full } else { DiskError::Io }
    }

    /// Flips `count` random bits in the files that match `files`, or in any file if that is `None`.
    ///
    /// Each flip picks a non-empty file first and then a byte in it, so a small metadata file is
    /// hit as often as a large log.
    pub fn flip_bits(&mut self, stream: &mut RngStream, count: u32, files: Option<&PathPrefix>) {
        self.discard_lookahead();
        for _ in 0..count {
            let bits = stream.next_u64();
            if let Some((path, id, byte)) = self.pick_file_then_byte(stream.next_u64(), files) {
                self.inode_mut(id).flip_bit(byte, (bits & 7) as u32);
                self.record_fault(DiskFault::BitRot, path, 1);
            }
        }
    }

    /// Makes `count` random sectors unreadable until they are overwritten. Sectors are chosen in
    /// the same way as bytes in [`Disk::flip_bits`].
    pub fn lose_sectors(&mut self, stream: &mut RngStream, count: u32, files: Option<&PathPrefix>) {
        self.discard_lookahead();
        let sector = self.options.sector_bytes as usize;
        for _ in 0..count {
            if let Some((path, id, byte)) = self.pick_file_then_byte(stream.next_u64(), files) {
                self.inode_mut(id).lose_sector(byte / sector, sector);
                self.record_fault(DiskFault::Unreadable, path, sector as u64);
            }
        }
    }

    /// Deletes all files, as if the disk had been replaced.
    pub fn wipe(&mut self) {
        let used = self.used;
        self.clear();
        // An operator who replaces a disk knows that its data is gone.
        self.lost_silently = false;
        self.assert_consistent();
        self.record_fault(DiskFault::Wipe, String::new().into(), used);
    }

    /// Removes all files without recording a fault.
    fn clear(&mut self) {
        self.discard_lookahead();
        self.names = Namespace::default();
        self.inodes.clear();
        self.free.clear();
        self.recent = None;
        [self.used, self.unsynced_byte_count] = [0, 0];
    }

    /// Performs a misdirected write. The data overwrites a random sector of some file, or is lost
    /// entirely. The intended range keeps its old content, and reads as zeros where it extends the
    /// file.
    fn misdirect(
        &mut self,
        path: &FilePath,
        id: InodeId,
        offset: u64,
        data: &[u8],
        randomness: OpRandomness,
        bits: u64,
    ) {
        let len = self.inode(id).content().len() as u64;
        let end = offset + data.len() as u64;
        if end > len {
            let start = offset.max(len);
            self.put(id, start, &vec![0; (end - start) as usize], randomness);
        }
        let sector = self.options.sector_bytes as usize;
        if bits & 7 != 0
            && let Some((_, victim, byte)) = self.pick_byte(mix(bits))
            && (victim != id || byte / sector != offset as usize / sector)
        {
            self.inode_mut(victim).overwrite(byte / sector * sector, data);
        }
        let (now, grown) = (self.inode(id).content().len() as u64, len.max(end));
        assert!(data.is_empty() || now == grown, "{path} has {now} bytes, expected {grown}");
        self.lost_silently = true;
        self.record_fault(DiskFault::Misdirect, path.clone(), data.len() as u64);
    }

    /// Marks a file's dirty data clean after a failed sync. If `evicts` is set, the cache is also
    /// reloaded from the disk, so any loss becomes visible immediately.
    fn drop_dirty(&mut self, id: InodeId, evicts: bool) {
        let dirty = self.inode(id).dirty_bytes();
        let all = self.unsynced_byte_count;
        assert!(dirty <= all, "inode {id} has {dirty} dirty bytes, but the disk total is {all}");
        if evicts {
            let options = self.options;
            let mut loss = PowerLossReport::default();
            self.inode_mut(id).evict(&options, &mut loss);
            self.count_used();
            self.lost_silently |= loss.lost_after_sync > 0;
        } else {
            self.inode_mut(id).drop_dirty();
        }
        self.unsynced_byte_count -= dirty;
        self.assert_consistent();
    }

    fn count_used(&mut self) {
        let lengths = self.inodes.iter().flatten().map(|inode| inode.content().len() as u64);
        self.used = lengths.sum();
    }

    /// Picks a non-empty file uniformly at random, and then a random offset in that file.
    fn pick_file_then_byte(
        &self,
        bits: u64,
        pattern: Option<&PathPrefix>,
    ) -> Option<(FilePath, InodeId, usize)> {
        let is_match = |path: &str| pattern.is_none_or(|files| files.matches(path));
        let has_bytes = |id| !self.inode(id).content().is_empty();
        let files = || self.names.iter().filter(|(path, id)| has_bytes(*id) && is_match(path));
        let count = files().count() as u64;
        let (path, id) = files().nth((count > 0).then(|| scale_to_bound(bits, count))? as usize)?;
        let len = self.inode(id).content().len() as u64;
        Some((path.clone(), id, scale_to_bound(mix(bits), len) as usize))
    }

    /// Picks a byte uniformly at random from all files, and returns its file and offset.
    fn pick_byte(&self, bits: u64) -> Option<(FilePath, InodeId, usize)> {
        let files = || {
            self.names.iter().map(|(path, id)| {
                let content: &Inode = self.inode(id);
                (path, id, content.content().len() as u64)
            })
        };
        let total: u64 = files().map(|(_, _, len)| len).sum();
        if total == 0 {
            return None;
        }
        let mut at = scale_to_bound(bits, total);
        assert!(at < total, "byte {at} is out of range for {total} bytes");
        for (path, id, len) in files() {
            if at < len {
                return Some((path.clone(), id, at as usize));
            }
            at -= len;
        }
        panic!("the files hold fewer than {total} bytes")
    }

    /// Copies all files, including their unsynced content.
    #[must_use]
    pub fn capture_image(&self) -> DiskImage {
        let file = |(path, id): (&FilePath, _)| (path.clone(), self.inode(id).content().to_vec());
        DiskImage(self.names.iter().map(file).collect())
    }

    /// Durably replaces all files with those in the image. If that changes anything, it counts as
    /// [silent data loss](Disk::has_silent_data_loss).
    pub fn restore_image(&mut self, copy: &DiskImage) {
        self.lost_silently |= self.capture_image() != *copy;
        self.clear();
        for (id, (path, data)) in (0..).zip(&copy.0) {
            let id: InodeId = id;
            self.inodes.push(Some(Inode::durable(data.clone())));
            self.names.insert_durable(path, id);
        }
        self.count_used();
        self.assert_consistent();
        assert!(
            self.unsynced_byte_count == 0,
            "{} bytes are dirty after a restore",
            self.unsynced_byte_count
        );
        self.record_fault(DiskFault::Restore, String::new().into(), self.used);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{DiskOptions, KeyedRng};
    use squall_system::Effect;
    use squall_system::options::Delay;

    type TestEffect = Effect<()>;

    fn write(disk: &mut Disk, path: &str, data: &[u8]) {
        let (path, data) = (FilePath::from(path), data.to_vec());
        for execute in [TestEffect::Append { path: path.clone(), data }, TestEffect::Sync { path }]
        {
            disk.perform(&execute).expect("no fault is active");
        }
    }

    #[test]
    fn restore_is_durable_and_discards_later_writes() {
        let options = DiskOptions { survive: 0, tear: 0, ..DiskOptions::default() };
        let mut disk = Disk::new(options, 1, &KeyedRng::new(1));
        write(&mut disk, "wal", b"old");
        let copy = disk.capture_image();
        disk.restore_image(&copy);
        assert!(!disk.has_silent_data_loss(), "restoring identical files loses nothing");
        write(&mut disk, "wal", b", new");
        write(&mut disk, "snap/1", b"state");
        disk.restore_image(&copy);
        assert!(disk.has_silent_data_loss());
        disk.simulate_power_loss();
        assert_eq!((disk.capture_image(), disk.used_bytes()), (copy, 3));
    }

    #[test]
    fn with_whole_sectors_a_sector_always_holds_one_of_its_past_states() {
        let is_consistent = |whole_sectors, seed| {
            let disk = Disk::new(DiskOptions::default(), 1, &KeyedRng::new(seed));
            let mut disk = disk.with_whole_sectors(whole_sectors);
            let append = |data| TestEffect::Append { path: "wal".into(), data };
            write(&mut disk, "wal", &[1; 100]);
            disk.perform(&TestEffect::SyncDir { dir: "".into() }).expect("no fault is active");
            disk.perform(&append(vec![2; 100])).expect("no fault is active");
            disk.perform_interrupted(&append(vec![3; 1000]));
            disk.simulate_power_loss();
            let mut content = disk.read("wal").expect("no fault is active").expect("it is synced");
            content.resize(1024, 0);
            let (first, second) = content.split_at(512);
            let is_uniform = |bytes: &[u8]| bytes.iter().all(|byte| *byte == bytes[0]);
            let is_in_order = first[200] == 0 || first[100] == 2;
            is_in_order && is_uniform(&first[200..]) && is_uniform(second)
        };
        assert!((0..100).all(|seed| is_consistent(true, seed)));
        assert!(!(0..100).all(|seed| is_consistent(false, seed)));
    }

    #[test]
    fn sync_latency_includes_transfer_time() {
        let (write, sync) = (Delay::Fixed(1), Delay::Fixed(5));
        let options =
            DiskOptions { write, sync, bandwidth: Some(1_000_000), ..DiskOptions::default() };
        let mut disk = Disk::new(options, 1, &KeyedRng::new(1));
        let (path, data) = (FilePath::from("wal"), vec![7; 2_000]);
        disk.perform(&TestEffect::Append { path: path.clone(), data }).expect("no fault is active");
        let sync = TestEffect::Sync { path };
        assert_eq!(disk.sample_latency(&sync), 2_000_005);
        disk.perform(&sync).expect("no fault is active");
        assert_eq!(disk.sample_latency(&sync), 5, "no dirty bytes remain");
    }
}
