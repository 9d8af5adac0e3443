//! Planned changes, and their application to the cache.

use std::ops::Range;
use std::os::unix::fs::FileExt;

use squall_system::{DiskFailure, FileEffect, FileKind, Nanos};

use super::mapping::Page;
use super::names::Slot;
use super::sync_errors::SyncTarget;
use super::{FileSystem, Handle, InodeId, OpenFile, Result};

/// The unit in which the disk stores a part of a write, in bytes.
const MIN_SECTOR_BYTES: u64 = 512;

/// An operation that has been checked, but has not taken effect yet.
#[must_use = "a change has no effect until it is passed to `FileSystem::finish`"]
pub struct Change {
    pub(super) action: Action,
    pub(super) effects: Vec<FileEffect>,
    /// The modified pages of memory maps that the effects write.
    pub(super) pages: Vec<(Handle, Page)>,
}

pub(super) enum Action {
    Return(u64),
    Create {
        slot: Slot,
        kind: FileKind,
        mode: u32,
    },
    /// A link, a removal or a rename.
    Move {
        id: InodeId,
        from: Option<Slot>,
        to: Option<Slot>,
    },
    SetPermissions {
        file: Handle,
        mode: u32,
    },
    Write(Write),
    Resize {
        file: Handle,
        len: u64,
    },
    Sync(Vec<SyncTarget>),
    SyncWrite(SyncWrite),
}

/// The sync that follows a write with `O_DSYNC`, once the write has been applied.
pub(super) struct SyncWrite {
    file: OpenFile,
    range: Range<u64>,
    /// Whether the write has moved the file's offset.
    has_advanced: bool,
}

impl SyncWrite {
    /// Restores the offset after a failure, unless another write has moved it since.
    fn rewind(&self) {
        if self.has_advanced && self.file.offset() == self.range.end {
            self.file.set_offset(self.range.start);
        }
    }
}

pub(super) struct Write {
    pub(super) file: OpenFile,
    pub(super) offset: u64,
    pub(super) data: Vec<u8>,
    /// Whether the file's offset moves past the data.
    pub(super) advances: bool,
    pub(super) syncs: bool,
}

impl Change {
    pub(super) fn new(action: Action, effect: Option<FileEffect>) -> Self {
        Change { action, effects: effect.into_iter().collect(), pages: Vec::new() }
    }

    /// Creates a change that does nothing, and has this result.
    pub fn immediate(result: u64) -> Self {
        Change::new(Action::Return(result), None)
    }

    /// Returns the effects that the simulated disk must perform, in order. If there are none, the
    /// change must be finished before any other.
    #[must_use]
    pub fn effects(&self) -> &[FileEffect] {
        &self.effects
    }

    /// Returns the file and the offset of each page of a memory map that the change writes.
    pub fn written_pages(&self) -> impl Iterator<Item = (InodeId, u64)> {
        self.pages.iter().map(|(file, page)| (file.inode(), page.offset))
    }

    /// Takes the sync with which the change ends, if that is its only one. The sync has the result of
    /// the whole change.
    ///
    /// The sync must start as soon as the rest has succeeded.
    pub(super) fn split_off_sync(&mut self) -> Option<Change> {
        let first_sync = self.effects.iter().position(FileEffect::is_sync)?;
        if first_sync + 1 < self.effects.len() {
            return None;
        }

        let action = match &self.action {
            Action::Write(write) => Action::SyncWrite(SyncWrite {
                file: write.file.clone(),
                range: write.offset..write.offset + write.data.len() as u64,
                has_advanced: write.advances,
            }),
            _ => std::mem::replace(&mut self.action, Action::Return(0)),
        };
        Some(Change::new(action, self.effects.pop()))
    }
}

impl FileSystem {
    /// Applies a change, given the `failure` at which its effects have stopped, if any. Returns
    /// the result that the method that planned the change describes, or else 0.
    ///
    /// # Errors
    ///
    /// Fails with `EIO` or `ENOSPC` if the disk has failed.
    pub fn finish(
        &mut self,
        change: Change,
        failure: Option<&DiskFailure>,
        now: Nanos,
    ) -> Result<u64> {
        let result = match failure {
            None => self.apply(change, now),
            Some(failure) => self.recover(change, failure, now),
        };
        self.collect_orphans();
        result
    }

    fn apply(&mut self, change: Change, now: Nanos) -> Result<u64> {
        for (file, page) in change.pages {
            self.modify_contents(file.inode(), |contents| contents.write(page.offset, &page.bytes));
            self.inode_mut(file.inode()).touch(now);
        }

        match change.action {
            Action::Return(result) => return Ok(result),
            Action::Sync(targets) => {
                if let Some(error) = targets.iter().find_map(|target| self.take_sync_error(target))
                {
                    return Err(error);
                }
            }
            Action::SyncWrite(write) => {
                let Some(error) = self.take_sync_error(&write.file.sync_target()) else {
                    return Ok(write.range.end - write.range.start);
                };
                write.rewind();
                return Err(error);
            }
            Action::Create { slot: (directory, name), kind, mode } => {
                let id = self.add_inode(kind, mode, self.inode(directory).volume, now);
                self.add_name(id, directory, name);
                self.inode_mut(directory).touch(now);
                return Ok(id);
            }
            Action::Move { id, from, to } => {
                for (directory, name) in from.iter().chain(&to) {
                    self.remove_name(*directory, name);
                    self.inode_mut(*directory).touch(now);
                }
                if let Some((directory, name)) = to {
                    self.add_name(id, directory, name);
                }
                self.inode_mut(id).changed = now;
            }
            Action::SetPermissions { file, mode } => {
                let inode = self.inode_mut(file.inode());
                inode.permissions = mode;
                inode.changed = now;
            }
            Action::Write(write) => return self.apply_write(&write, write.data.len(), now),
            Action::Resize { file, len } => {
                self.modify_contents(file.inode(), |contents| drop(contents.resize(len)));
                let inode = self.inode_mut(file.inode());
                inode.stored_len = inode.stored_len.min(len);
                inode.touch(now);
                if let Some(memory) = &inode.memory {
                    memory.set_len(len)?;
                }
                return Ok(file.inode());
            }
        }
        Ok(0)
    }

    /// Applies the first `count` bytes of a write, and returns that number.
    fn apply_write(&mut self, write: &Write, count: usize, now: Nanos) -> Result<u64> {
        let id = write.file.inode();
        let data = &write.data[..count];
        self.modify_contents(id, |contents| contents.write(write.offset, data));

        let inode = self.inode_mut(id);
        inode.touch(now);
        if let Some(memory) = &inode.memory {
            memory.write_all_at(data, write.offset)?;
        }

        if write.advances {
            write.file.set_offset(write.offset + count as u64);
        }
        Ok(count as u64)
    }

    /// Brings the cache in line with the disk after a failure. A failed write may have stored a
    /// prefix, and a failed sync may have evicted unsynced data.
    fn recover(&mut self, change: Change, failure: &DiskFailure, now: Nanos) -> Result<u64> {
        let error = failure.error.into();
        let mut mapped: Vec<_> = change.pages.iter().map(|(file, _)| file.inode()).collect();
        mapped.dedup();
        for id in mapped {
            self.reload(id)?;
        }

        match change.action {
            Action::Sync(targets) => {
                // A single sync may have overlapped a rename, so only several need their paths.
                for target in &targets {
                    let path = self.stored_path(target.file.inode())?;
                    if targets.len() == 1 || path.as_ref() == Some(&failure.path) {
                        self.record_sync_error(target, error)?;
                    }
                }
            }
            Action::SyncWrite(write) => {
                write.rewind();
                self.record_sync_error(&write.file.sync_target(), error)?;
            }
            Action::Write(write) => {
                let count = self.stored_prefix(&write)?;
                let is_short = !write.syncs && (1..write.data.len()).contains(&count);
                let write = Write { advances: write.advances && is_short, ..write };
                let written = self.apply_write(&write, count, now)?;
                self.reload(write.file.inode())?;

                // As on Linux, the next write reports the error, if its cause persists.
                if is_short {
                    return Ok(written);
                }
            }
            _ => {}
        }
        Err(error)
    }

    fn stored_contents(&self, id: InodeId) -> Result<Option<squall_system::FileContents>> {
        let Some(path) = self.stored_path(id)? else { return Ok(None) };
        Ok(self.mount(id).disk.as_ref().and_then(|disk| disk.contents(&path)))
    }

    /// Returns the number of bytes of a failed write that the disk has.
    fn stored_prefix(&self, write: &Write) -> Result<usize> {
        let contents = self.stored_contents(write.file.inode())?.unwrap_or_default();
        let stored = contents.read(write.offset..write.offset + write.data.len() as u64);
        let count = stored.iter().zip(&write.data).take_while(|(old, new)| old == new).count();
        if count == write.data.len() {
            return Ok(count);
        }

        // A partial write ends at a sector boundary. Any further bytes match by coincidence.
        let excess = (write.offset + count as u64) % MIN_SECTOR_BYTES;
        Ok(count.saturating_sub(excess as usize))
    }

    /// Replaces the cached contents of a file with those that the simulated disk has.
    pub(super) fn reload(&mut self, id: InodeId) -> Result<()> {
        if let Some(mut stored) = self.stored_contents(id)? {
            // Mapped pages stay in memory. Where they now differ, they will be written again.
            if self.inode(id).memory.is_some() {
                stored.resize(self.inode(id).contents.len());
            }
            self.modify_contents(id, |contents| *contents = stored);
        }
        Ok(())
    }
}
