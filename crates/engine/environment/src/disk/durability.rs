//! The ways in which changes become durable: syncs, commits of the journal and write-back.

use std::ops::Range;

use squall_system::options::SECOND;
use squall_system::{CrashModel, DiskError, Effect, FilePath, Nanos};

use super::inode::{Covered, Inode, Order, RECORD_BYTES};
use super::namespace::{DirectoryId, InodeId, Settled};
use super::outcome::{OpOutcome, OpRandomness, Stamp};
use super::{Disk, DiskFault, PowerLossReport};

/// The age at which a change to a name becomes durable by itself (ext4's `commit` option).
const NAME_EXPIRY: Nanos = 5 * SECOND;

/// The age at which a write becomes durable by itself (Linux's `vm.dirty_expire_centisecs`).
const DATA_EXPIRY: Nanos = 30 * SECOND;

/// The time between two searches for expired changes.
const WRITE_BACK_INTERVAL: Nanos = SECOND;

/// The memory use of a disk's undo records at which all changes become durable, as they do when
/// Linux exceeds its limit on dirty pages.
const MAX_UNDO_BYTES: u64 = 64 << 20;

/// The changes that a sync covers, which are fixed when it [begins](Disk::begin_sync).
#[derive(Clone, Debug)]
pub struct SyncScope(Scope);

#[derive(Clone, Debug)]
enum Scope {
    MissingFile,
    File {
        id: InodeId,
        covered: Covered,
        /// The last record of the journal that the sync needs, if there is a journal.
        commits_through: Option<u64>,
    },
    /// A directory with the sequence number of its last change, unless it has no unsynced one.
    Directory(Option<(DirectoryId, u64)>),
}

impl Disk {
    /// Sets the current time, which must not go backward. Except in [`CrashModel::Minimal`], old
    /// changes become durable as time passes.
    #[inline]
    pub fn advance(&mut self, now: Nanos) {
        self.now = now;
        // The results of pending calls were predicted without any write-back.
        if self.model != CrashModel::Minimal && now >= self.next_write_back && self.calls.is_idle()
        {
            self.write_back_expired();
        }
    }

    /// Returns the files and directories in which changes have become durable without a sync of
    /// their own since the previous call.
    #[inline]
    pub fn take_written_back(&mut self) -> Vec<FilePath> {
        std::mem::take(&mut self.written_back)
    }

    /// Returns `true` if [`Disk::take_written_back`] would return any paths.
    #[inline]
    #[must_use]
    pub fn has_written_back(&self) -> bool {
        !self.written_back.is_empty()
    }

    pub(super) fn write_back_expired(&mut self) {
        let now = self.now;
        self.next_write_back = now.saturating_add(WRITE_BACK_INTERVAL);

        let unsynced_names = self.names.unsynced_count();
        self.commit(|stamp| now.saturating_sub(stamp.time) >= NAME_EXPIRY);
        let has_written = self.write_back_files(|inode| {
            inode.write_back(|stamp| now.saturating_sub(stamp.time) >= DATA_EXPIRY)
        });

        if has_written || self.names.unsynced_count() < unsynced_names {
            self.discard_lookahead();
        }
    }

    /// Makes all changes durable if their undo records take too much memory.
    #[inline]
    pub(super) fn limit_undo_records(&mut self) {
        if self.undo_bytes <= MAX_UNDO_BYTES {
            return;
        }

        // The counter is only an upper bound, so measure the actual use.
        let of_file = |inode: &Inode| inode.undo_bytes() + inode.space() - self.space_of(inode);
        self.undo_bytes = self.inodes.iter().flatten().map(of_file).sum::<u64>()
            + self.names.unsynced_count() as u64 * RECORD_BYTES;

        // The lower threshold keeps the count from being repeated after every operation.
        if self.undo_bytes > MAX_UNDO_BYTES / 2 {
            self.commit(|_| true);
            self.write_back_files(Inode::discard_undo_log);
            self.undo_bytes = 0;
        }
    }

    /// Calls `write_back` for each file, and reports those for which it returns `true`. Returns
    /// whether there were any.
    fn write_back_files(&mut self, write_back: impl Fn(&mut Inode) -> bool) -> bool {
        let inodes = self.inodes.iter_mut();
        let is_written: Vec<_> =
            inodes.map(|slot| slot.as_mut().is_some_and(&write_back)).collect();
        if !is_written.contains(&true) {
            return false;
        }

        let written = self.names.files().into_iter().filter(|(_, id)| is_written[*id as usize]);
        self.written_back.extend(written.map(|(path, _)| path));
        true
    }

    /// Makes the spared files survive the power failure that is about to happen. A sync would also
    /// commit the journal, and so hide the missing syncs of other files.
    pub(super) fn spare_files(&mut self) {
        let is_spared = |path: &str| {
            let path = format!("{path}/");
            self.spared.iter().any(|pattern| pattern.matches(&path))
        };
        for id in self.names.spare(is_spared) {
            self.inode_mut(id).discard_undo_log();
        }
    }

    /// Makes the oldest changes to names durable.
    fn commit(&mut self, is_due: impl Fn(&Stamp) -> bool) {
        let settled = self.names.commit(is_due);
        self.finish_commit(settled, None);
    }

    /// Frees the files that have lost their last name, and reports every directory but `synced`.
    fn finish_commit(&mut self, settled: Settled, synced: Option<&FilePath>) {
        let others = settled.directories.into_iter().filter(|dir| Some(dir) != synced);
        self.written_back.extend(others);
        for id in settled.unlinked {
            self.release_if_unlinked(id);
        }
    }

    /// Extends a byte range to the sectors that it touches.
    pub(super) fn whole_sectors(&self, range: &Range<u64>) -> Range<u64> {
        let sector = self.sector_bytes();
        let end = range.end.checked_next_multiple_of(sector).unwrap_or(u64::MAX);
        range.start - range.start % sector..end
    }

    /// Returns the changes that a sync covers if it begins now. Other operations, even a rename or
    /// the removal of its file, may come before [`Disk::finish_sync`].
    ///
    /// # Panics
    ///
    /// Panics if `effect` is not a sync.
    pub fn begin_sync<M>(&mut self, effect: &Effect<M>) -> SyncScope {
        SyncScope(match effect {
            Effect::Sync { path } => self.file_scope(path, None),
            Effect::SyncData { path, range } => self.file_scope(path, Some(range)),
            Effect::SyncDir { dir } => {
                let directory = self.names.find_directory(dir);
                Scope::Directory(directory.and_then(|id| Some((id, self.names.last_change(id)?))))
            }
            other => panic!("`{}` is not a sync", other.name()),
        })
    }

    /// Like [`Disk::perform`], for a sync that has begun earlier.
    ///
    /// # Errors
    ///
    /// Fails if the file didn't exist when the sync began, or if an injected fault fires.
    pub fn finish_sync<M>(
        &mut self,
        effect: &Effect<M>,
        scope: &SyncScope,
    ) -> Result<u64, DiskError> {
        self.end_sync(effect, scope, false)
    }

    /// Like [`Disk::perform_interrupted`], for a sync that has begun earlier.
    pub fn interrupt_sync<M>(&mut self, effect: &Effect<M>, scope: &SyncScope) {
        // The node never sees an error.
        let _ = self.end_sync(effect, scope, true);
    }

    fn end_sync<M>(
        &mut self,
        effect: &Effect<M>,
        scope: &SyncScope,
        crashes: bool,
    ) -> Result<u64, DiskError> {
        assert!(self.calls.is_idle(), "a blocking call can't overlap a sync");
        self.discard_lookahead();

        let randomness = OpRandomness::draw(&mut self.outcomes);
        let outcome = self.decide_outcome(effect, randomness, crashes);
        self.sync(effect.path(), scope, outcome)
    }

    /// Returns the scope of a whole file if `range` is `None`, and otherwise of the data in that range.
    fn file_scope(&mut self, path: &FilePath, range: Option<&Range<u64>>) -> Scope {
        let Some(id) = self.find(path) else { return Scope::MissingFile };
        let inode = self.inode(id);
        let is_data_only = range.is_some();
        let range = range.map_or(0..u64::MAX, |range| self.whole_sectors(range));

        // A data sync only needs the journal's records of the file's layout. A full sync also needs
        // those of its names.
        let needed = if is_data_only { inode.layout_changed } else { inode.metadata_changed };
        let is_journaled = self.model == CrashModel::Ext4;
        let commits_through = is_journaled.then(|| needed.max(inode.last_allocation(&range)));

        Scope::File { id, covered: Covered { range, through: self.sequence }, commits_through }
    }

    /// Makes the changes in `scope` durable, and returns the number of bytes among them.
    pub(super) fn sync(
        &mut self,
        path: &FilePath,
        SyncScope(scope): &SyncScope,
        outcome: OpOutcome,
    ) -> Result<u64, DiskError> {
        match scope {
            Scope::MissingFile => Err(DiskError::NotFound),
            Scope::File { id, covered, commits_through } => {
                self.sync_file(path, *id, covered, *commits_through, outcome)
            }
            Scope::Directory(changed) => self.sync_dir(path, *changed, outcome).map(|()| 0),
        }
    }

    fn sync_file(
        &mut self,
        path: &FilePath,
        id: InodeId,
        covered: &Covered,
        commits_through: Option<u64>,
        outcome: OpOutcome,
    ) -> Result<u64, DiskError> {
        // The file may be gone for good by now, and a new one may have its inode.
        let inode = self.inodes[id as usize].as_ref();
        let Some(inode) = inode.filter(|inode| inode.created <= covered.through) else {
            return Ok(0);
        };
        let dirty = inode.covered_bytes(covered);

        match outcome {
            OpOutcome::Interrupted(bits) => {
                let is_ordered = self.model != CrashModel::Minimal;
                return Ok(self.inode_mut(id).sync_some(covered, bits, is_ordered));
            }
            OpOutcome::Fails(_) => return Err(self.fail_with(DiskFault::IoError, path, dirty)),
            OpOutcome::SyncKeeps => return Err(self.fail_with(DiskFault::SyncKeeps, path, dirty)),
            OpOutcome::SyncDrops { evicts } => {
                self.drop_dirty(id, evicts);
                return Err(self.fail_with(DiskFault::SyncDrops, path, dirty));
            }
            OpOutcome::LyingSync => {
                self.inode_mut(id).pretend_sync(covered);
                if let Some(last) = commits_through {
                    self.names.pretend_commit(last);
                }
                self.record_fault(DiskFault::LyingSync, path.clone(), dirty);
            }
            OpOutcome::Whole | OpOutcome::Misdirected(_) => {
                self.inode_mut(id).sync(covered);
                if let Some(last) = commits_through {
                    self.commit(|stamp| stamp.sequence <= last);
                }
            }
        }
        Ok(dirty)
    }

    fn sync_dir(
        &mut self,
        dir: &FilePath,
        changed: Option<(DirectoryId, u64)>,
        outcome: OpOutcome,
    ) -> Result<(), DiskError> {
        let is_journaled = self.model == CrashModel::Ext4;
        match (outcome, changed) {
            (OpOutcome::Fails(_), _) => return Err(self.fail_with(DiskFault::IoError, dir, 0)),
            (OpOutcome::SyncKeeps | OpOutcome::SyncDrops { .. }, _) => {
                return Err(self.fail_with(DiskFault::SyncKeeps, dir, 0));
            }
            (OpOutcome::LyingSync, _) => {
                match changed {
                    Some((_, last)) if is_journaled => self.names.pretend_commit(last),
                    Some((id, last)) => self.names.pretend_sync(id, last),
                    None => {}
                }
                self.record_fault(DiskFault::LyingSync, dir.clone(), 0);
            }
            (_, None) => {}
            (OpOutcome::Interrupted(bits), Some((id, last))) => {
                self.names.sync_some(id, last, bits)
            }
            (OpOutcome::Whole | OpOutcome::Misdirected(_), Some((id, last))) => {
                let settled = if is_journaled {
                    self.names.commit(|stamp| stamp.sequence <= last)
                } else {
                    self.names.sync(id, last)
                };
                self.finish_commit(settled, Some(dir));
            }
        }
        Ok(())
    }

    /// Returns the rule for changes to contents, given the first lost change to a name.
    pub(super) fn content_order(&self, first_lost: Option<u64>) -> Order {
        match self.model {
            CrashModel::Minimal => Order::None,
            CrashModel::Posix => Order::PerFile,
            CrashModel::Ext4 => Order::Journal { first_lost: first_lost.unwrap_or(u64::MAX) },
        }
    }

    /// Evicts the data that failed syncs have dropped from a file's cache, so that reads return the
    /// bytes that are on the disk. Dirty data stays. Returns whether anything was evicted.
    ///
    /// # Panics
    ///
    /// Panics if a [blocking call](Disk::perform_blocking_call) is pending.
    pub fn evict_lost_pages(&mut self, path: &FilePath) -> bool {
        assert!(self.calls.is_idle(), "a blocking call can't overlap an eviction");
        let Some(id) = self.find(path).filter(|id| self.inode(*id).has_dropped_writes()) else {
            return false;
        };

        self.lost_silently |= self.inode_mut(id).revert_dropped_writes();
        self.discard_lookahead();
        self.count_used();
        true
    }

    /// Marks a file's dirty data clean after a failed sync. If `evicts` is set, the cache is also
    /// reloaded from the disk, so any loss becomes visible immediately.
    fn drop_dirty(&mut self, id: InodeId, evicts: bool) {
        if evicts {
            // The length that remains is durable, so the journal's earlier records must be too.
            if self.model == CrashModel::Ext4 {
                self.commit(|_| true);
            }

            // One of those records may have removed the file while the sync was under way.
            if self.inodes[id as usize].is_none() {
                return;
            }

            let options = self.options;
            let order = self.content_order(None);
            let mut loss = PowerLossReport::default();
            self.inode_mut(id).evict(&options, order, &mut loss);
            self.count_used();
            self.lost_silently |= loss.lost_after_sync > 0;
        } else {
            self.inode_mut(id).drop_dirty();
        }

        self.assert_consistent();
    }
}
