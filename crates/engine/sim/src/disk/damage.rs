use squall_system::{DiskError, Effect, FilePath, Nanos};

use super::fate::OperationDraws;
use super::inode::Inode;
use super::names::{InodeId, Names};
use super::{Disk, DiskFault, InjectedFault, Loss, PathPrefix, Rates};
use crate::chance::{Stream, mix, scale};

/// The way in which a disk misbehaves while a fault is active. The default has no effect.
#[derive(Clone, Debug)]
pub struct Trouble {
    /// The probabilities that operations fail.
    pub rates: Rates,
    /// The free space that remains when the fault starts, in bytes. `None` sets no limit.
    pub room: Option<u64>,
    /// The factor by which latencies are multiplied.
    pub times: u32,
    /// The minimum latency of a sync, in nanoseconds.
    pub sync: Nanos,
    /// The files that the rates and latencies apply to, or `None` for all files.
    pub files: Option<PathPrefix>,
}

impl Default for Trouble {
    fn default() -> Self {
        Trouble { rates: Rates::default(), room: None, times: 1, sync: 0, files: None }
    }
}

/// A fault that has been set and not yet cleared.
#[derive(Clone, Debug)]
pub(super) struct ActiveFault {
    number: u32,
    trouble: Trouble,
    /// Whether the fault has been reported as slowing an operation. It is reported only once.
    has_slowed: bool,
    /// The disk's capacity while the fault is active, in bytes.
    limit: Option<u64>,
}

impl ActiveFault {
    /// Returns whether the fault applies to the file or directory at `path`.
    fn meets(&self, path: &str) -> bool {
        self.trouble.files.as_ref().is_none_or(|files| files.matches(path))
    }
}

impl Disk {
    /// Activates a fault under the id `number`. If several faults are active, the worst value of
    /// each setting applies.
    ///
    /// # Panics
    ///
    /// Panics if `number` is 0 or a rate exceeds one million.
    pub fn set_fault(&mut self, number: u32, trouble: Trouble) {
        assert!(number > 0, "fault number 0 is reserved for the disk's own options");
        let limit = trouble.room.map(|room| self.used.saturating_add(room));
        self.faults.push(ActiveFault { number, trouble, has_slowed: false, limit });
        self.settle_faults();
    }

    /// Deactivates the fault `number`. Any damage that it caused remains.
    pub fn clear_fault(&mut self, number: u32) {
        self.faults.retain(|fault| fault.number != number);
        self.settle_faults();
    }

    /// Deactivates all faults, including the fault rates, stalls and capacity limit from the disk's
    /// options.
    pub fn heal(&mut self) {
        self.faults.clear();
        self.own_rates = Rates::default();
        self.options.stall = 0;
        self.options.capacity = None;
        self.settle_faults();
        let is_sound = self.rates == Rates::default() && self.limit == u64::MAX;
        assert!(is_sound, "a healed disk still has {:?} and a limit of {} bytes", self.rates, self.limit);
    }

    /// Returns whether any fault from [`Disk::set_fault`] is active.
    #[must_use]
    pub fn is_faulty(&self) -> bool {
        !self.faults.is_empty()
    }

    /// Returns the faults that have fired since the previous call, oldest first.
    pub fn take_injected(&mut self) -> Vec<InjectedFault> {
        std::mem::take(&mut self.injected)
    }

    /// Returns `true` if no fault has fired since the last call to [`Disk::take_injected`].
    #[inline]
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.injected.is_empty()
    }

    /// Returns whether the disk has lost durable data in a way that the node may be unable to
    /// detect: through a lying sync, a misdirected write or a restored image.
    #[must_use]
    pub fn has_lost_silently(&self) -> bool {
        self.lost_silently
    }

    /// Returns the total size of all files, in bytes.
    #[must_use]
    pub fn used_bytes(&self) -> u64 {
        self.used
    }

    fn settle_faults(&mut self) {
        let rates = self.faults.iter().map(|fault| fault.trouble.rates);
        self.rates = rates.fold(self.own_rates, Rates::max);
        let limits = self.faults.iter().filter_map(|fault| fault.limit);
        self.limit = limits.chain(self.options.capacity).min().unwrap_or(u64::MAX);
        self.rates.assert_valid();
    }

    /// Returns the effective fault rates for the file at `path`.
    pub(super) fn rates_on(&self, path: &str) -> Rates {
        let here = self.faults.iter().filter(|fault| fault.meets(path));
        here.map(|fault| fault.trouble.rates).fold(self.own_rates, Rates::max)
    }

    /// Applies the slowest active fault to an operation whose normal latency is `usual`.
    pub(super) fn slowed<M>(&mut self, effect: &Effect<M>, usual: Nanos) -> Nanos {
        let path = effect.path();
        let time = |trouble: &Trouble| {
            let least = if effect.is_sync() { trouble.sync } else { 0 };
            least.max(usual * u64::from(trouble.times))
        };
        let here = self.faults.iter_mut().filter(|fault| fault.meets(path));
        let Some(worst) = here.max_by_key(|fault| time(&fault.trouble)) else { return usual };
        let slowed = time(&worst.trouble);
        if slowed > usual && !std::mem::replace(&mut worst.has_slowed, true) {
            let fault = worst.number;
            let (what, path) = (DiskFault::Slow, path.clone());
            self.injected.push(InjectedFault { what, fault, path, bytes: 0 });
        }
        slowed
    }

    /// Records that a fault fired, and attributes it to the newest active fault that can have
    /// caused it.
    pub(super) fn record_fault(&mut self, what: DiskFault, path: FilePath, bytes: u64) {
        let owner = self.faults.iter().rev().find(|fault| {
            let rates = &fault.trouble.rates;
            match what {
                DiskFault::Full => fault.limit == Some(self.limit),
                // On a directory, `sync_drops` also shows up as `SyncKeeps`.
                DiskFault::SyncKeeps => {
                    rates.sync_keeps.max(rates.sync_drops) > 0 && fault.meets(&path)
                }
                _ => rates.of(what) > 0 && fault.meets(&path),
            }
        });
        let fault = owner.map_or(0, |fault| fault.number);
        self.injected.push(InjectedFault { what, fault, path, bytes });
    }

    /// Records that a fault fired, and returns the error that the operation reports.
    pub(super) fn fails(&mut self, what: DiskFault, path: &FilePath, bytes: u64) -> DiskError {
        self.record_fault(what, path.clone(), bytes);
        if what == DiskFault::Full { DiskError::Full } else { DiskError::Io }
    }
}

impl Disk {
    /// Flips `count` random bits in the files that match `files`, or in any file if that is `None`.
    ///
    /// Each flip picks a non-empty file first and then a byte in it, so a small metadata file is
    /// hit as often as a large log.
    pub fn rot(&mut self, stream: &mut Stream, count: u32, files: Option<&PathPrefix>) {
        self.lose_copy();
        for _ in 0..count {
            let bits = stream.next_u64();
            if let Some((path, id, byte)) = self.byte_of_a_file(stream.next_u64(), files) {
                self.inode_mut(id).rot(byte, (bits & 7) as u32);
                self.record_fault(DiskFault::BitRot, path, 1);
            }
        }
    }

    /// Makes `count` random sectors unreadable until they are overwritten. Sectors are chosen in
    /// the same way as bytes in [`Disk::flip_bits`].
    pub fn lose_sectors(&mut self, stream: &mut Stream, count: u32, files: Option<&PathPrefix>) {
        self.lose_copy();
        let sector = self.options.sector_bytes as usize;
        for _ in 0..count {
            if let Some((path, id, byte)) = self.byte_of_a_file(stream.next_u64(), files) {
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
        self.assert_files();
        self.record_fault(DiskFault::Wipe, String::new().into(), used);
    }

    /// Removes all files without recording a fault.
    pub(super) fn clear(&mut self) {
        self.lose_copy();
        self.names = Names::default();
        self.inodes.clear();
        self.free.clear();
        self.recent = None;
        [self.used, self.dirty_bytes] = [0, 0];
    }

    /// Performs a misdirected write. The data overwrites a random sector of some file, or is lost
    /// entirely. The intended range keeps its old content, and reads as zeros where it extends the
    /// file.
    pub(super) fn misdirect(
        &mut self,
        path: &FilePath,
        id: InodeId,
        offset: u64,
        data: &[u8],
        draws: OperationDraws,
        bits: u64,
    ) {
        let len = self.inode(id).content().len() as u64;
        let end = offset + data.len() as u64;
        if end > len {
            let start = offset.max(len);
            self.put(id, start, &vec![0; (end - start) as usize], draws);
        }
        let sector = self.options.sector_bytes as usize;
        if bits & 7 != 0
            && let Some((_, victim, byte)) = self.byte_at(mix(bits))
            && (victim != id || byte / sector != offset as usize / sector)
        {
            self.inode_mut(victim).overwrite(byte / sector * sector, data);
        }
        let (now, grown) = (self.inode(id).content().len() as u64, len.max(end));
        assert!(data.is_empty() || now == grown, "{path} has {now} bytes, expected {grown}");
        self.lost_silently = true;
        self.record_fault(DiskFault::Misdirect, path.clone(), data.len() as u64);
    }

    /// Marks a file's dirty data clean after a failed sync. With `evicts`, the cache is also
    /// reloaded from the disk, so any loss becomes visible immediately.
    pub(super) fn drop_dirty(&mut self, id: InodeId, evicts: bool) {
        let dirty = self.inode(id).dirty_bytes();
        let all = self.dirty_bytes;
        assert!(dirty <= all, "inode {id} has {dirty} dirty bytes, but the disk total is {all}");
        if evicts {
            let options = self.options;
            let mut loss = Loss::default();
            self.inode_mut(id).evict(&options, &mut loss);
            self.count_used();
            self.lost_silently |= loss.broken_promises > 0;
        } else {
            self.inode_mut(id).drop_dirty();
        }
        self.dirty_bytes -= dirty;
        self.assert_files();
    }

    pub(super) fn count_used(&mut self) {
        let lengths = self.inodes.iter().flatten().map(|inode| inode.content().len() as u64);
        self.used = lengths.sum();
    }

    /// Picks a non-empty file uniformly, and then an offset in it.
    fn byte_of_a_file(
        &self,
        bits: u64,
        meant: Option<&PathPrefix>,
    ) -> Option<(FilePath, InodeId, usize)> {
        let is_meant = |path: &str| meant.is_none_or(|files| files.matches(path));
        let has_bytes = |id| !self.inode(id).content().is_empty();
        let files = || self.names.iter().filter(|(path, id)| has_bytes(*id) && is_meant(path));
        let count = files().count() as u64;
        let (path, id) = files().nth((count > 0).then(|| scale(bits, count))? as usize)?;
        let len = self.inode(id).content().len() as u64;
        Some((path.clone(), id, scale(mix(bits), len) as usize))
    }

    /// Picks a byte uniformly among the bytes of all files, and returns its file and offset.
    fn byte_at(&self, bits: u64) -> Option<(FilePath, InodeId, usize)> {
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
        let mut at = scale(bits, total);
        assert!(at < total, "byte {at} is out of range for {total} bytes");
        for (path, id, len) in files() {
            if at < len {
                return Some((path.clone(), id, at as usize));
            }
            at -= len;
        }
        panic!("the files hold fewer than {total} bytes")
    }
}
