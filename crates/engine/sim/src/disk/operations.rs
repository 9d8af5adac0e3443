use squall_system::{DiskError, Effect, FilePath};

use super::fate::{Fate, OperationDraws};
use super::fault::{OperationKind, Rates};
use super::inode::Inode;
use super::names::InodeId;
use super::{Disk, DiskFault, FILE_BYTES_MAX};

impl Disk {
    #[inline]
    pub(super) fn operate<M>(
        &mut self,
        effect: &Effect<M>,
        crashes: bool,
    ) -> Result<u64, DiskError> {
        if let Effect::Called(called) = effect {
            return self.perform_called(called, crashes);
        }
        let draws = OperationDraws::draw(&mut self.fates);
        let fate = self.decide(draws, OperationKind::of(effect), effect.path(), crashes);
        self.follow(effect, draws, fate);
        self.act(effect, draws, fate)
    }

    /// Executes an operation whose outcome has been decided. The result depends only on the
    /// arguments, the files and the capacity, which is what lets the lookahead copy predict it.
    #[inline]
    pub(super) fn act<M>(
        &mut self,
        effect: &Effect<M>,
        draws: OperationDraws,
        fate: Fate,
    ) -> Result<u64, DiskError> {
        match effect {
            Effect::Append { path, data } => self.write(path, None, data, draws, fate),
            Effect::Write { path, offset, data } => {
                self.write(path, Some(*offset), data, draws, fate)
            }
            Effect::Sync { path } => self.sync(path, fate),
            Effect::SyncDir { dir } => self.sync_dir(dir, fate),
            other => self.change(other, other.path(), draws, fate),
        }
    }

    fn change<M>(
        &mut self,
        effect: &Effect<M>,
        path: &FilePath,
        draws: OperationDraws,
        fate: Fate,
    ) -> Result<u64, DiskError> {
        if let Fate::Fails(_) = fate {
            return Err(self.fails(DiskFault::IoError, path, 0));
        }
        match effect {
            Effect::Truncate { path, len } => self.truncate(path, *len, draws, fate),
            Effect::Rename { from, to } => self.rename(from, to, draws, fate),
            _ => Ok(self.remove(path, draws, fate)),
        }
    }

    /// Decides an operation's outcome from its random words and the active faults.
    #[inline]
    pub(super) fn decide(
        &self,
        draws: OperationDraws,
        act: OperationKind,
        path: &FilePath,
        crashes: bool,
    ) -> Fate {
        if crashes {
            Fate::Inside(draws.inside)
        } else if self.rates == Rates::default() {
            Fate::Whole
        } else {
            self.rates_on(path).fate(draws.fault, act)
        }
    }

    fn write(
        &mut self,
        path: &FilePath,
        offset: Option<u64>,
        data: &[u8],
        draws: OperationDraws,
        fate: Fate,
    ) -> Result<u64, DiskError> {
        let known = self.find(path);
        let end = known.map_or(0, |id| self.inode(id).content().len() as u64);
        let offset = offset.unwrap_or(end);
        if offset.saturating_add(data.len() as u64) > FILE_BYTES_MAX {
            return Err(DiskError::Full);
        }
        // Only the bytes that extend the file need free space.
        let room = (end + self.limit.saturating_sub(self.used)).saturating_sub(offset);
        let fits = data.len().min(usize::try_from(room).unwrap_or(usize::MAX));
        let wanted = fate.prefix(data.len());
        let written = wanted.min(fits);
        // A node that crashes during the write never sees an error.
        let is_full = written < wanted && !matches!(fate, Fate::Inside(_));
        let id = match known {
            Some(id) => id,
            None if written > 0 || fate.happens() && !is_full => self.create(path, draws),
            None if is_full => return Err(self.fails(DiskFault::Full, path, 0)),
            None if matches!(fate, Fate::Fails(_)) => {
                return Err(self.fails(DiskFault::IoError, path, 0));
            }
            None => return Ok(0),
        };
        let used = self.used;
        if let Fate::Misdirected(bits) = fate {
            self.misdirect(path, id, offset, &data[..written], draws, bits);
        } else {
            self.put(id, offset, &data[..written], draws);
        }
        assert!(
            self.used <= self.limit.max(used),
            "a write increased usage from {used} to {} bytes, beyond the limit of {}",
            self.used,
            self.limit
        );
        let bytes = written as u64;
        match fate {
            Fate::Fails(_) => Err(self.fails(DiskFault::IoError, path, bytes)),
            _ if is_full => Err(self.fails(DiskFault::Full, path, bytes)),
            _ => Ok(bytes),
        }
    }

    /// Writes `data` to a file's cache, and updates the disk's byte counts.
    #[inline]
    pub(super) fn put(&mut self, id: InodeId, offset: u64, data: &[u8], draws: OperationDraws) {
        let sector = self.options.sector_bytes as usize;
        let inode = self.inode_mut(id);
        let before = inode.content().len();
        inode.write(offset, data, draws);
        inode.remap(offset as usize, data.len(), sector);
        let [after, end] = [inode.content().len(), offset as usize + data.len()];
        let expected = if data.is_empty() { before } else { before.max(end) };
        assert!(after == expected, "a file of {before} bytes has {after} after a write up to offset {end}");
        let grown = inode.content().len() - before;
        self.used += grown as u64;
        self.dirty_bytes += data.len() as u64;
    }

    fn truncate(
        &mut self,
        path: &FilePath,
        len: u64,
        draws: OperationDraws,
        fate: Fate,
    ) -> Result<u64, DiskError> {
        let id = self.find(path).ok_or(DiskError::NotFound)?;
        if fate.happens() {
            let before = self.inode(id).content().len() as u64;
            self.inode_mut(id).truncate(len, draws);
            let after = self.inode(id).content().len() as u64;
            assert!(after == before.min(len), "a file of {before} bytes has {after} after truncation to {len}");
            self.used -= before.saturating_sub(len);
        }
        Ok(0)
    }

    fn sync(&mut self, path: &FilePath, fate: Fate) -> Result<u64, DiskError> {
        let id = self.find(path).ok_or(DiskError::NotFound)?;
        let dirty = self.inode(id).dirty_bytes();
        let all = self.dirty_bytes;
        assert!(dirty <= all, "{path} has {dirty} dirty bytes, but the disk total is {all}");
        match fate {
            Fate::Inside(bits) => return Ok(self.inode_mut(id).sync_some(bits)),
            Fate::Fails(_) => return Err(self.fails(DiskFault::IoError, path, dirty)),
            Fate::Keeps => return Err(self.fails(DiskFault::SyncKeeps, path, dirty)),
            Fate::Drops { evicts } => {
                self.drop_dirty(id, evicts);
                return Err(self.fails(DiskFault::SyncDrops, path, dirty));
            }
            Fate::Lies => {
                self.inode_mut(id).promise();
                self.record_fault(DiskFault::LyingSync, path.clone(), dirty);
            }
            Fate::Whole | Fate::Misdirected(_) => {
                self.dirty_bytes -= self.inode_mut(id).sync();
                let left = all - self.dirty_bytes;
                assert!(left == dirty, "a sync of {dirty} dirty bytes made {left} durable");
            }
        }
        Ok(dirty)
    }

    fn rename(
        &mut self,
        from: &FilePath,
        to: &FilePath,
        draws: OperationDraws,
        fate: Fate,
    ) -> Result<u64, DiskError> {
        self.find(from).ok_or(DiskError::NotFound)?;
        if fate.happens() && from != to {
            self.names.rename(from, to, draws);
            self.recent = None;
            self.names.assert_single();
        }
        Ok(0)
    }

    fn remove(&mut self, path: &FilePath, draws: OperationDraws, fate: Fate) -> u64 {
        if fate.happens() {
            self.names.remove(path, draws);
            self.recent = None;
        }
        0
    }

    fn sync_dir(&mut self, dir: &FilePath, fate: Fate) -> Result<u64, DiskError> {
        match fate {
            Fate::Inside(bits) => self.names.sync_some(dir, bits),
            Fate::Fails(_) => return Err(self.fails(DiskFault::IoError, dir, 0)),
            Fate::Keeps | Fate::Drops { .. } => {
                return Err(self.fails(DiskFault::SyncKeeps, dir, 0));
            }
            Fate::Lies => {
                self.names.promise(dir);
                self.record_fault(DiskFault::LyingSync, dir.clone(), 0);
            }
            Fate::Whole | Fate::Misdirected(_) => {
                for id in self.names.sync(dir) {
                    self.release(id);
                }
                self.assert_files();
            }
        }
        Ok(0)
    }

    fn create(&mut self, path: &FilePath, draws: OperationDraws) -> InodeId {
        let id = self.free.pop().unwrap_or_else(|| {
            self.inodes.push(None);
            (self.inodes.len() - 1) as InodeId
        });
        let slot = &mut self.inodes[id as usize];
        assert!(slot.is_none(), "inode {id} is already in use");
        *slot = Some(Inode::default());
        self.names.create(path, id, draws.of_name());
        self.recent = Some((path.clone(), id));
        id
    }

    /// Frees an inode, unless it has a name or could regain one in a power failure.
    pub(super) fn release(&mut self, id: InodeId) {
        let slot = &mut self.inodes[id as usize];
        if slot.is_some() && !self.names.refers_to(id) {
            let inode = slot.take().expect("the inode is in use");
            let (dirty, all) = (inode.dirty_bytes(), self.dirty_bytes);
            assert!(dirty <= all, "inode {id} has {dirty} dirty bytes, but the disk total is {all}");
            assert!(!self.free.contains(&id), "inode {id} is already free");
            self.dirty_bytes -= inode.dirty_bytes();
            self.used = self.used.saturating_sub(inode.content().len() as u64);
            self.free.push(id);
        }
    }
}
