//! A node's files, as the node reads them.

use std::fmt;
use std::sync::Arc;

use crate::effect::{Effect, FileEffect};
use crate::halt::{Halt, HaltReason};

/// The name of a file or directory of one node: segments joined by `/`, relative to the node's
/// own directory. Cheap to clone.
pub type FilePath = Arc<str>;

/// A node's files, as its host lends them. A node uses them through [`crate::Effects`].
pub trait Files {
    /// The whole content, or `None` if there is no such file.
    ///
    /// # Errors
    ///
    /// What the disk answers when it cannot read.
    fn read(&self, path: &str) -> Result<Option<Vec<u8>>, DiskError>;

    /// The full paths of the files in a directory, in ascending order.
    ///
    /// # Errors
    ///
    /// What the disk answers when it cannot read.
    fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError>;

    /// Reads from `offset` on into `buffer`, and returns how many bytes: fewer than fit only at the
    /// end of the file. `None` if there is no such file.
    ///
    /// # Errors
    ///
    /// What the disk answers when it cannot read.
    fn read_at(
        &self,
        path: &str,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<Option<usize>, DiskError> {
        Ok(self.read(path)?.map(|content| copy_range(&content, offset, buffer)))
    }

    /// The length of a file in bytes, or `None` if there is no such file.
    ///
    /// # Errors
    ///
    /// What the disk answers when it cannot tell.
    fn len(&self, path: &str) -> Result<Option<u64>, DiskError> {
        Ok(self.read(path)?.map(|content| content.len() as u64))
    }

    /// Answers a file effect before the host performs it. From then on the node reads the files as
    /// they are after it. The host gets the effect as [`crate::Effect::Called`]; a disk that has
    /// performed it already does nothing then.
    fn call(&self, effect: &FileEffect) -> DiskAnswer;

    /// No effect waits any more: what was answered and has not been performed by now never will be.
    fn settled(&self) {}
}

impl fmt::Display for DiskError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            DiskError::NotFound => "there is no such file",
            DiskError::Io => "the disk failed (EIO)",
            DiskError::Full => "the disk is full (ENOSPC)",
        })
    }
}

impl std::error::Error for DiskError {}

/// What a disk answers to a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskAnswer {
    /// The disk's own number for it.
    pub number: u64,
    /// How the operation ends.
    pub result: Result<(), DiskError>,
}

/// Copies what `content` holds from `offset` on into `buffer`; returns how many bytes that is.
#[must_use]
pub fn copy_range(content: &[u8], offset: u64, buffer: &mut [u8]) -> usize {
    let start = usize::try_from(offset).unwrap_or(usize::MAX).min(content.len());
    let len = buffer.len().min(content.len() - start);
    buffer[..len].copy_from_slice(&content[start..start + len]);
    len
}

crate::named! {
    /// What a disk answers when it cannot do what it was asked.
    pub enum DiskError {
        /// EIO: the medium failed.
        Io = "EIO",
        /// ENOSPC: the disk is full.
        Full = "ENOSPC",
        /// ENOENT: the file to be renamed, cut or synced is not there.
        NotFound = "ENOENT",
    }
}

crate::named! {
    /// The kinds of fault of a disk, as scenarios and traces name them.
    pub enum DiskFault {
        /// The disk does nothing for a while.
        Stall = "stall",
        /// EIO.
        IoError = "io-error",
        /// A sync fails and drops what was dirty.
        SyncDrops = "sync-drops",
        /// A sync fails and keeps what was dirty.
        SyncKeeps = "sync-keeps",
        /// ENOSPC.
        Full = "full",
        /// A sync does nothing and reports success.
        LyingSync = "lying-sync",
        /// A bit flips at rest.
        BitRot = "bit-rot",
        /// A sector cannot be read any more.
        Unreadable = "unreadable",
        /// A write ends up at another place.
        Misdirect = "misdirect",
        /// All files are lost.
        Wipe = "wipe",
        /// Not a fault but its consequence: the node has lost data without knowing it, and the host
        /// keeps it out of the cluster.
        KeptOut = "kept-out",
        /// Operations take longer; reported once for each fault.
        Slow = "slow",
        /// All files are replaced by a copy: those of an earlier time, or of another node.
        Restore = "restore",
    }
}

/// A file effect that failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskFailure {
    /// The effect's name, as [`crate::Effect::name`] gives it.
    pub effect: &'static str,
    /// The file or directory.
    pub path: FilePath,
    /// What the disk answered.
    pub error: DiskError,
    /// How many later effects of the same batch were not performed.
    pub dropped: usize,
}

impl DiskFailure {
    /// The failure of a file effect, if no other one is dropped for it.
    #[must_use]
    pub fn of<M>(effect: &Effect<M>, error: DiskError) -> Self {
        DiskFailure { effect: effect.name(), path: effect.path().clone(), error, dropped: 0 }
    }
}

impl Halt {
    /// The end of a node whose disk failed: what is durable can no longer be known.
    #[must_use]
    pub fn disk_failed(failure: &DiskFailure) -> Self {
        let DiskFailure { effect, path, error, .. } = failure;
        let detail = format!("{effect} of {path}: {}", error.name());
        Halt { reason: HaltReason::DiskFailed, detail }
    }
}

/// The directory part of a path; empty for a file at the top.
#[must_use]
pub fn directory(path: &str) -> &str {
    path.rfind('/').map_or("", |slash| &path[..slash])
}
