//! The aftermath of a failed sync.
//!
//! A failed sync may drop all of a file's dirty data, whoever has written it. Like Linux since 4.13
//! (`errseq_t`), the file system therefore counts the failures of each file, and every open file
//! description remembers how many it has reported. For example, if A and B are open and a sync of A
//! fails, the next sync of B fails too. A description that is opened afterwards reports nothing.
//!
//! The dropped data stays in the cache, where reads still find it. A program that wants to know what
//! is on the disk has to read with `O_DIRECT`, or drop the file from the cache.

use std::cell::Cell;
use std::rc::Rc;

use super::{Errno, FileSystem, Handle, InodeId, Result, mapping};

/// The number of a file's failed syncs that one open file description knows of.
pub(super) type KnownErrors = Rc<Cell<u64>>;

/// The failed syncs of one file.
#[derive(Default)]
pub(super) struct SyncErrors {
    count: u64,
    /// The number of failures that any description has reported.
    reported: u64,
    latest: Option<Errno>,
}

impl SyncErrors {
    /// Returns the knowledge of a description that is opened now.
    pub(super) fn sample(&self) -> KnownErrors {
        Rc::new(Cell::new(self.reported))
    }
}

/// A file that a sync covers.
pub(super) struct SyncTarget {
    pub(super) file: Handle,
    /// The knowledge of the caller's description, or `None` in a sync of the whole file system.
    pub(super) known: Option<KnownErrors>,
}

impl FileSystem {
    /// Records a failed sync of `target`, and brings the cache in line with the disk.
    pub(super) fn record_sync_error(&mut self, target: &SyncTarget, error: Errno) -> Result<()> {
        let id = target.file.inode();
        let inode = self.inode_mut(id);
        if !inode.is_directory() {
            inode.sync_errors.count += 1;
            inode.sync_errors.latest = Some(error);
            inode.may_have_lost_pages = true;
        }

        // The caller gets the error from this very sync.
        self.take_sync_error(target);
        self.reload(id)
    }

    /// Returns the error that the description of `target` has yet to report, if there is one.
    pub(super) fn take_sync_error(&mut self, target: &SyncTarget) -> Option<Errno> {
        let errors = &mut self.inode_mut(target.file.inode()).sync_errors;
        if target.known.as_ref()?.replace(errors.count) == errors.count {
            return None;
        }

        errors.reported = errors.count;
        errors.latest
    }

    /// Returns whether the cache may hold data of a file that a failed sync has dropped.
    #[must_use]
    pub fn may_have_lost_pages(&self, id: InodeId) -> bool {
        self.inode(id).may_have_lost_pages
    }

    /// Replaces the data that failed syncs have dropped with the bytes that are on the disk. Linux may
    /// evict a clean page at any time, so this covers the whole file, whichever part a program has
    /// asked for. No change may be in flight, other than syncs.
    ///
    /// # Errors
    ///
    /// Fails if the real memory of a mapped file can't be written.
    pub fn evict_lost_pages(&mut self, id: InodeId) -> Result<()> {
        self.inode_mut(id).may_have_lost_pages = false;
        let Some(path) = self.stored_path(id)? else { return Ok(()) };
        if !self.mount(id).disk.as_ref().is_some_and(|disk| disk.evict_lost_pages(&path)) {
            return Ok(());
        }
        self.reload(id)?;

        // The pages of a writable map stay in memory, and are written again.
        let inode = self.inode(id);
        if let Some(memory) = &inode.memory
            && !self.is_watched(id)
        {
            mapping::copy_to(&inode.contents, memory)?;
        }
        Ok(())
    }
}
