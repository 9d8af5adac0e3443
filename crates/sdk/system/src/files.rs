//! The paths and kinds of files, and the errors and faults of a disk.

use std::sync::Arc;

use crate::contents::FileContents;

/// The path of a file or directory, relative to the node's data directory, with `/` as the
/// separator. Cheap to clone.
pub type FilePath = Arc<str>;

/// The maximum length of a [`FilePath`], in bytes.
pub const MAX_PATH_BYTES: usize = 1024;

/// The maximum length of a file that can be read as a whole, in bytes.
pub const MAX_READ_BYTES: u64 = 1 << 30;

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

impl DiskError {
    /// Returns whether `message` names an I/O error or a full disk, as the C library, a language's
    /// runtime or SQLite would.
    ///
    /// ```
    /// use squall_system::DiskError;
    ///
    /// assert!(DiskError::is_named_in("write wal/0.tmp: no space left on device"));
    /// assert!(DiskError::is_named_in("{badmatch,{error,eio}}"));
    /// assert!(DiskError::is_named_in("cannot write the log: errno = 28"));
    /// assert!(DiskError::is_named_in("read metadata: i/o error"));
    /// assert!(DiskError::is_named_in("java.io.SyncFailedException: sync failed"));
    /// assert!(DiskError::is_named_in("cannot commit: SQLITE_IOERR_FSYNC"));
    /// assert!(!DiskError::is_named_in("sync failed: the leader is unknown"));
    /// assert!(!DiskError::is_named_in("read metadata: I/O error: unexpected end of file"));
    /// assert!(!DiskError::is_named_in("index 7 is out of range in FileIO"));
    /// ```
    #[must_use]
    pub fn is_named_in(message: &str) -> bool {
        const PHRASES: &[&str] = &[
            "input/output error",
            "no space left",
            "no storage space",
            "disk i/o error",
            "disk is full",
            "(os error 5)",
            "(os error 28)",
            // Some runtimes and storage engines replace the system's text with their own.
            "syncfailedexception",        // Java
            "iostream error",             // C++
            "error.inputoutput",          // Zig
            "error.nospaceleft",          // Zig
            "sqlite_ioerr",               // SQLite
            "sqlite_full",                // SQLite
            "systemiofailure",            // rusqlite
            "writer has previous error",  // RocksDB
            "update of meta page failed", // LMDB
            "previous i/o error",         // redb
        ];
        const WORDS: &[&str] = &["eio", "enospc", "storagefull", "diskfull", "previousio"];

        let lower = message.to_lowercase();
        let words = lower.split(|c: char| !c.is_ascii_alphanumeric());
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        // `unwrap` and `expect` end their message with the error's `Debug` form.
        let is_unwrapped = |error: &DiskError| message.ends_with(&format!(": {error:?}"));
        // musl and libuv call EIO "I/O error". Many programs use the same words to introduce any
        // error, so they only count at the end of a line or a quoted string.
        let mut parts = lower.split(['"', '\n']);

        PHRASES.iter().any(|phrase| lower.contains(phrase))
            || parts.any(|part| part.trim_end().ends_with("i/o error"))
            || words.iter().any(|word| WORDS.contains(word))
            || words.windows(2).any(|pair| matches!(pair, ["errno", "5" | "28"]))
            || [DiskError::Io, DiskError::Full].iter().any(is_unwrapped)
    }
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
    #[derive(thiserror::Error)]
    pub enum DiskError {
        /// An I/O error (EIO).
        #[error("I/O error (EIO)")]
        Io = "EIO",
        /// The disk is full (ENOSPC).
        #[error("no space left on device (ENOSPC)")]
        Full = "ENOSPC",
        /// The file to rename, truncate or sync doesn't exist (ENOENT).
        #[error("no such file (ENOENT)")]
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

/// Returns the parent directory of `path`, or an empty string for a top-level file.
#[must_use]
pub fn parent_dir(path: &str) -> &str {
    path.rfind('/').map_or("", |slash| &path[..slash])
}
