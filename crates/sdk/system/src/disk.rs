//! The interface through which a host provides a node's disk, and the results of file effects.

use std::ops::Range;

use crate::contents::FileContents;
use crate::effect::{Effect, FileEffect};
use crate::files::{DiskError, FilePath, FileTree, copy_range};
use crate::halt::{Halt, HaltReason};

/// A node's file system. Hosts implement this trait; systems access it through [`crate::Effects`].
pub trait Files {
    /// Returns the contents of a file, or `None` if it doesn't exist.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails the read.
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError>;

    /// Returns the full paths of the files in a directory, in ascending order.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails the read.
    fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError>;

    /// Reads into `buffer`, starting at `offset`. Returns the number of bytes read, or `None` if
    /// the file doesn't exist. The read is short only at the end of the file.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails the read.
    fn read_at(
        &self,
        path: &str,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<Option<usize>, DiskError> {
        Ok(self.read(path)?.map(|content| copy_range(&content, offset, buffer)))
    }

    /// Returns the length of a file in bytes, or `None` if it doesn't exist.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails the lookup.
    fn len(&self, path: &str) -> Result<Option<u64>, DiskError> {
        Ok(self.read(path)?.map(|content| content.len() as u64))
    }

    /// Returns the contents of a file with its holes, or `None` if it doesn't exist. Unlike a read,
    /// this suffers no injected faults; see [`Files::check_read`].
    fn contents(&self, path: &str) -> Option<FileContents> {
        self.read(path).ok()?.map(|bytes| bytes.as_slice().into())
    }

    /// Checks whether a read of `range` succeeds, without copying any bytes.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails the read.
    fn check_read(&self, path: &str, range: Range<u64>) -> Result<(), DiskError> {
        self.read_at(path, range.start, &mut []).map(drop)
    }

    /// Like [`Files::check_read`], for a range that the node maps into memory, and can therefore
    /// read at any later time.
    ///
    /// # Errors
    ///
    /// Returns an error if the disk fails the read.
    fn check_map(&self, path: &str, range: Range<u64>) -> Result<(), DiskError> {
        self.check_read(path, range)
    }

    /// Evicts the data that failed syncs have dropped from a file's cache, so that reads return the
    /// bytes that are on the disk. Returns whether there was any.
    #[doc(hidden)]
    fn evict_lost_pages(&self, path: &FilePath) -> bool {
        let _ = path;
        false
    }

    /// Returns all files and directories, or `None` if the host doesn't support this. Only the
    /// simulator does.
    fn tree(&self) -> Option<FileTree> {
        None
    }

    /// Determines the result of a file effect before the host executes it. Subsequent reads must
    /// reflect the effect.
    ///
    /// The host later receives the same effect as an [`crate::Effect::Resolved`]. An implementation
    /// may execute the effect immediately in this method, and skip it when it arrives from the
    /// queue.
    fn resolve(&self, effect: &FileEffect) -> DiskOutcome;

    /// Forgets all effects that were passed to [`Files::resolve`] but have not been executed.
    /// Called when the effect queue is empty or has been cleared.
    fn discard_resolved(&self) {}
}

/// The predetermined outcome of a file effect, returned by [`Files::resolve`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskOutcome {
    /// An identifier that the disk uses to look up this outcome when the effect is executed.
    pub ticket: u64,
    /// The result that the effect will have.
    pub result: Result<(), DiskError>,
}

/// The details of a failed file effect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFailure {
    /// The kind of effect that failed, as returned by [`crate::Effect::name`].
    pub effect: &'static str,
    /// The file or directory that the effect operated on.
    pub path: FilePath,
    /// The error returned by the disk.
    pub error: DiskError,
    /// The number of effects that were queued after the failed one and were therefore discarded.
    pub dropped: usize,
}

impl DiskFailure {
    /// Creates a failure for `effect`, with no discarded effects.
    #[must_use]
    pub fn new<M>(effect: &Effect<M>, error: DiskError) -> Self {
        DiskFailure { effect: effect.name(), path: effect.path().clone(), error, dropped: 0 }
    }
}

impl Halt {
    /// Creates the halt reason for a node that exits after a disk failure, because it can no longer
    /// tell which data is durable.
    #[must_use]
    pub fn disk_failed(failure: &DiskFailure) -> Self {
        let DiskFailure { effect, path, error, .. } = failure;
        let detail = format!("{effect} of {path}: {}", error.name());
        Halt { reason: HaltReason::DiskFailed, detail }
    }
}
