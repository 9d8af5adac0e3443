//! The file system interface of a node, and the types for disk errors and faults.

use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use crate::contents::FileContents;
use crate::effect::{Effect, FileEffect};
use crate::halt::{Halt, HaltReason};

/// The path of a file or directory, relative to the node's data directory, with `/` as the
/// separator. Cheap to clone.
pub type FilePath = Arc<str>;

/// The maximum length of a [`FilePath`], in bytes.
pub const MAX_PATH_BYTES: usize = 1024;

/// The maximum length of a file that can be read as a whole, in bytes.
pub const MAX_READ_BYTES: u64 = 1 << 30;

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

/// The type of a file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum FileKind {
    /// A file with contents.
    #[default]
    Regular,
    /// A directory.
    Directory,
    /// A symbolic link with this target. The disk only stores the target, and never follows it.
    Symlink(Arc<str>),
    /// A named pipe.
    Fifo,
    /// The name of a Unix socket.
    Socket,
}

/// A copy of all files and directories on a disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileTree {
    /// The permission bits of the top-level directory, if they have been set.
    pub mode: Option<u32>,
    /// The files and directories, in ascending order of path.
    pub files: Vec<StoredFile>,
}

/// A file or directory in a [`FileTree`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredFile {
    /// The path of the file.
    pub path: FilePath,
    /// The type of the file.
    pub kind: FileKind,
    /// The permission bits, if they have been set.
    pub mode: Option<u32>,
    /// The contents of a regular file.
    pub contents: FileContents,
    /// The index of an earlier entry of the tree that is a hard link to the same file, if any.
    pub same_as: Option<usize>,
}

impl fmt::Display for DiskError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            DiskError::NotFound => "no such file (ENOENT)",
            DiskError::Io => "I/O error (EIO)",
            DiskError::Full => "no space left on device (ENOSPC)",
        })
    }
}

impl std::error::Error for DiskError {}

/// The predetermined outcome of a file effect, returned by [`Files::resolve`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskOutcome {
    /// An identifier that the disk uses to look up this outcome when the effect is executed.
    pub ticket: u64,
    /// The result that the effect will have.
    pub result: Result<(), DiskError>,
}

/// Copies bytes from `content`, starting at `offset`, into `buffer`. Returns the number of bytes
/// copied.
#[must_use]
pub fn copy_range(content: &[u8], offset: u64, buffer: &mut [u8]) -> usize {
    let start = usize::try_from(offset).unwrap_or(usize::MAX).min(content.len());
    let len = buffer.len().min(content.len() - start);
    buffer[..len].copy_from_slice(&content[start..start + len]);
    len
}

crate::named! {
    /// An error returned by a disk operation.
    pub enum DiskError {
        /// An I/O error (EIO).
        Io = "EIO",
        /// The disk is full (ENOSPC).
        Full = "ENOSPC",
        /// The file to rename, truncate or sync doesn't exist (ENOENT).
        NotFound = "ENOENT",
    }
}

crate::named! {
    /// A kind of disk fault, as named in scenarios and traces.
    pub enum DiskFault {
        /// The disk stops completing operations for a period.
        Stall = "stall",
        /// An operation fails with EIO.
        IoError = "io-error",
        /// An fsync fails and the dirty data is never written.
        SyncDrops = "sync-drops",
        /// An fsync fails and the data stays dirty.
        SyncKeeps = "sync-keeps",
        /// Writes fail with ENOSPC.
        Full = "full",
        /// An fsync reports success without making anything durable.
        LyingSync = "lying-sync",
        /// A bit flips in stored data.
        BitRot = "bit-rot",
        /// A sector becomes unreadable.
        Unreadable = "unreadable",
        /// A write lands at the wrong location.
        Misdirect = "misdirect",
        /// All files are lost.
        Wipe = "wipe",
        /// The node silently lost data, so the host keeps it out of the cluster. This fault is
        /// never injected directly; it is a consequence of another disk fault.
        Quarantined = "quarantined",
        /// Disk operations take longer than usual. The trace records this once per injected fault,
        /// not once per operation.
        Slow = "slow",
        /// All files are replaced with an older backup or with another node's files.
        Restore = "restore",
    }
}

impl DiskFault {
    /// Returns `true` if this fault can destroy data that was already synced.
    #[must_use]
    pub fn destroys_durable_data(self) -> bool {
        use DiskFault::{BitRot, LyingSync, Misdirect, Restore, Unreadable, Wipe};
        matches!(self, BitRot | Unreadable | Misdirect | LyingSync | Wipe | Restore)
    }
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

/// Returns the parent directory of `path`, or an empty string for a top-level file.
#[must_use]
pub fn parent_dir(path: &str) -> &str {
    path.rfind('/').map_or("", |slash| &path[..slash])
}
