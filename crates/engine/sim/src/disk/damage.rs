//! Setting faults, and damage that is done to what is at rest.

use squall_system::{DiskError, Effect, FilePath, Nanos};

use super::fate::OperationDraws;
use super::inode::Inode;
use super::names::{InodeId, Names};
use super::{Disk, DiskFault, InjectedFault, Loss, PathPrefix, Rates};
use crate::chance::{Stream, mix, scale};

/// What is wrong with a disk while a fault is on.
#[derive(Clone, Debug)]
pub struct Trouble {
    /// How often operations go wrong.
    pub rates: Rates,
    /// Bytes by which all files together may still grow.
    pub room: Option<u64>,
    /// Operations take so many times as long.
    pub times: u32,
    /// A sync takes so long, at least.
    pub sync: Nanos,
    /// The files that `rates` and `times` are about, if not all.
    pub files: Option<PathPrefix>,
}

impl Default for Trouble {
    fn default() -> Self {
        Trouble { rates: Rates::default(), room: None, times: 1, sync: 0, files: None }
    }
}

/// A fault that is on.
#[derive(Clone, Debug)]
pub(super) struct ActiveFault {
    number: u32,
    trouble: Trouble,
    /// Whether it has made an operation slow.
    has_slowed: bool,
    /// Bytes that all files may hold meanwhile.
    limit: Option<u64>,
}

impl ActiveFault {
    /// Whether it is about this file or directory.
    fn meets(&self, path: &str) -> bool {
        self.trouble.files.as_ref().is_none_or(|files| files.matches(path))
    }
}

/// Faults that last.
impl Disk {
    /// Turns a fault on. Of several, the worst counts.
    pub fn set_fault(&mut self, number: u32, trouble: Trouble) {
        assert!(number > 0, "0 is the number of the disk's own options");
        let limit = trouble.room.map(|room| self.used.saturating_add(room));
        self.faults.push(ActiveFault { number, trouble, has_slowed: false, limit });
        self.settle_faults();
    }

    /// Turns a fault off; what it did stays.
    pub fn clear_fault(&mut self, number: u32) {
        self.faults.retain(|fault| fault.number != number);
        self.settle_faults();
    }

    /// Turns all faults off, those of the disk's own options, too.
    pub fn heal(&mut self) {
        self.faults.clear();
        self.own_rates = Rates::default();
        self.options.stall = 0;
        self.options.capacity = None;
        self.settle_faults();
        let is_sound = self.rates == Rates::default() && self.limit == u64::MAX;
        assert!(is_sound, "a healed disk has {:?} and room for {} bytes", self.rates, self.limit);
    }

    /// Whether a fault is on.
    #[must_use]
    pub fn is_faulty(&self) -> bool {
        !self.faults.is_empty()
    }

    /// Takes the faults that struck since the last call, in order.
    pub fn take_injected(&mut self) -> Vec<InjectedFault> {
        std::mem::take(&mut self.injected)
    }

    /// Whether no fault has struck since [`Disk::take_injected`].
    #[inline]
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.injected.is_empty()
    }

    /// Whether something is gone that the disk had called durable, other than by visible damage:
    /// a lying sync or a misdirected write took it. Its node may not notice.
    #[must_use]
    pub fn has_lost_silently(&self) -> bool {
        self.lost_silently
    }

    /// Bytes of all files.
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

    /// How often operations on a file go wrong.
    pub(super) fn rates_on(&self, path: &str) -> Rates {
        let here = self.faults.iter().filter(|fault| fault.meets(path));
        here.map(|fault| fault.trouble.rates).fold(self.own_rates, Rates::max)
    }

    /// How long an operation takes that would take `usual`.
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

    /// Records a fault.
    pub(super) fn record_fault(&mut self, what: DiskFault, path: FilePath, bytes: u64) {
        let owner = self.faults.iter().rev().find(|fault| {
            let rates = &fault.trouble.rates;
            match what {
                DiskFault::Full => fault.limit == Some(self.limit),
                // Of a directory, which drops nothing.
                DiskFault::SyncKeeps => {
                    rates.sync_keeps.max(rates.sync_drops) > 0 && fault.meets(&path)
                }
                _ => rates.of(what) > 0 && fault.meets(&path),
            }
        });
        let fault = owner.map_or(0, |fault| fault.number);
        self.injected.push(InjectedFault { what, fault, path, bytes });
    }

    /// Records a fault, and returns the error of the operation.
    pub(super) fn fails(&mut self, what: DiskFault, path: &FilePath, bytes: u64) -> DiskError {
        self.record_fault(what, path.clone(), bytes);
        if what == DiskFault::Full { DiskError::Full } else { DiskError::Io }
    }
}

/// Damage.
impl Disk {
    /// Flips one bit in each of `count` places: of a random file, any byte. A short file is
    /// struck as often as a long one, because its content matters as much.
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

    /// Makes `count` sectors unreadable until they are written again: of a file that is drawn, the
    /// one of any byte.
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

    /// Takes everything away, as if the disk were a new one.
    pub fn wipe(&mut self) {
        let used = self.used;
        self.clear();
        // The operator who put the new disk in knows what is gone.
        self.lost_silently = false;
        self.assert_files();
        self.record_fault(DiskFault::Wipe, String::new().into(), used);
    }

    /// No file is left.
    pub(super) fn clear(&mut self) {
        self.lose_copy();
        self.names = Names::default();
        self.inodes.clear();
        self.free.clear();
        self.recent = None;
        [self.used, self.dirty_bytes] = [0, 0];
    }

    /// A write lands in a sector of some file instead of its own place, or where no file is. Its
    /// own place stays as it was; if the file grew, it reads as zeros.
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
        assert!(data.is_empty() || now == grown, "{path} has {now} bytes instead of {grown}");
        self.lost_silently = true;
        self.record_fault(DiskFault::Misdirect, path.clone(), data.len() as u64);
    }

    /// A sync fails and takes what is dirty for clean.
    pub(super) fn drop_dirty(&mut self, id: InodeId, evicts: bool) {
        let dirty = self.inode(id).dirty_bytes();
        let all = self.dirty_bytes;
        assert!(dirty <= all, "inode {id} has {dirty} dirty bytes, of all files {all}");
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

    /// A file that is drawn, and the place of a byte of it.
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

    /// The file and the place in it of a byte that is drawn among all bytes of all files.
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
        assert!(at < total, "byte {at} of {total} is drawn");
        for (path, id, len) in files() {
            if at < len {
                return Some((path.clone(), id, at as usize));
            }
            at -= len;
        }
        panic!("the files have fewer than {total} bytes")
    }
}
