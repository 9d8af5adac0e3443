//! A shared handle through which a node accesses its simulated disk.

use std::cell::RefCell;
use std::ops::{Deref, Range};
use std::rc::Rc;

use squall_system::{DiskError, DiskOutcome, FileContents, FileEffect, FilePath, FileTree, Files};

use super::Disk;

/// A reference-counted handle to a [`Disk`].
///
/// The node uses it through the [`Files`] trait, while the simulator performs the node's queued
/// operations on the same disk. The disk persists across the node's restarts.
#[derive(Clone, Debug)]
pub struct SharedDisk(pub Rc<RefCell<Disk>>);

impl SharedDisk {
    /// Wraps `disk` in a shared handle.
    #[must_use]
    pub fn new(disk: Disk) -> Self {
        SharedDisk(Rc::new(RefCell::new(disk)))
    }
}

impl Deref for SharedDisk {
    type Target = RefCell<Disk>;

    fn deref(&self) -> &RefCell<Disk> {
        &self.0
    }
}

impl Files for SharedDisk {
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
        let result = self.borrow_mut().read(path);
        self.borrow_mut().record_if_error(result)
    }

    fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
        Ok(self.borrow().list(dir))
    }

    fn read_at(
        &self,
        path: &str,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<Option<usize>, DiskError> {
        let result = self.borrow_mut().read_at(path, offset, buffer);
        self.borrow_mut().record_if_error(result)
    }

    fn len(&self, path: &str) -> Result<Option<u64>, DiskError> {
        Ok(self.borrow().len(path))
    }

    fn contents(&self, path: &str) -> Option<FileContents> {
        self.borrow().contents(path)
    }

    fn check_read(&self, path: &str, range: Range<u64>) -> Result<(), DiskError> {
        let result = self.borrow_mut().check_read(path, range);
        self.borrow_mut().record_if_error(result)
    }

    fn check_map(&self, path: &str, range: Range<u64>) -> Result<(), DiskError> {
        let result = self.borrow_mut().check_map(path, range);
        self.borrow_mut().record_if_error(result)
    }

    fn evict_lost_pages(&self, path: &FilePath) -> bool {
        self.borrow_mut().evict_lost_pages(path)
    }

    fn tree(&self) -> Option<FileTree> {
        Some(self.borrow().visible().capture_image())
    }

    fn resolve(&self, effect: &FileEffect) -> DiskOutcome {
        let outcome = self.borrow_mut().perform_blocking_call(effect);
        DiskOutcome { result: self.borrow_mut().record_if_error(outcome.result), ..outcome }
    }

    fn discard_resolved(&self) {
        self.borrow_mut().discard_pending_calls();
    }
}
