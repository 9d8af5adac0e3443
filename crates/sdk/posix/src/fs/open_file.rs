//! Open files, and the operations that only read them.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;

use libc::{EINVAL, EISDIR, ENOENT, ENOTDIR, ENXIO};
use squall_system::{DiskError, DiskHandle};

use super::sync_errors::{KnownErrors, SyncTarget};
use super::{Errno, FileSystem, Handle, InodeId, Result, require};

/// An open file or directory with its offset, which clones share.
#[derive(Clone, Debug)]
pub struct OpenFile {
    handle: Handle,
    offset: Rc<Cell<u64>>,
    known_errors: KnownErrors,
}

impl OpenFile {
    /// Returns the number of the file.
    #[must_use]
    pub fn inode(&self) -> InodeId {
        self.handle.inode()
    }

    /// Returns the offset in bytes or, for a directory, the position in its listing.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset.get()
    }

    /// Sets the offset.
    pub fn set_offset(&self, offset: u64) {
        self.offset.set(offset);
    }

    pub(super) fn sync_target(&self) -> SyncTarget {
        SyncTarget { file: self.handle.clone(), known: Some(Rc::clone(&self.known_errors)) }
    }
}

/// An entry in the listing of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectoryEntry<'a> {
    /// The name of the file.
    pub name: &'a str,
    /// The number of the file.
    pub inode: InodeId,
    /// The file type, such as `DT_REG`.
    pub file_type: u8,
    /// The offset at which the listing continues.
    pub next_offset: u64,
}

/// Reading. All of these methods fail with the error that Linux would return.
#[expect(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl FileSystem {
    /// Opens a file at offset 0. [`FileSystem::open`] checks whether that is allowed.
    #[must_use]
    pub fn open_file(&self, id: InodeId) -> OpenFile {
        let known_errors = self.inode(id).sync_errors.sample();
        OpenFile { handle: self.hold(id), offset: Rc::default(), known_errors }
    }

    /// Reads up to `len` bytes at `offset`. The file's own offset doesn't change.
    pub fn read(&self, file: &OpenFile, offset: u64, len: u64) -> Result<Vec<u8>> {
        let id = file.inode();
        require(!self.inode(id).is_directory(), EISDIR)?;
        let range = offset..offset.saturating_add(len);
        self.check_readable(id, range.clone(), DiskHandle::check_read)?;
        Ok(self.current_bytes(id, range)?)
    }

    /// Lets the disk fail a read of data that comes from it, and not from a write since the start.
    pub(super) fn check_readable(
        &self,
        id: InodeId,
        range: Range<u64>,
        check: fn(&DiskHandle, &str, Range<u64>) -> std::result::Result<(), DiskError>,
    ) -> Result<()> {
        let range = range.start..range.end.min(self.inode(id).stored_len);
        if !range.is_empty()
            && let Some(disk) = &self.mount(id).disk
            && let Some(path) = self.stored_path(id)?
        {
            check(disk, &path, range)?;
        }
        Ok(())
    }

    /// Performs `lseek`, and returns the [new offset](seek_target).
    pub fn seek(&self, file: &OpenFile, distance: i64, whence: i32) -> Result<u64> {
        let len = self.inode(file.inode()).contents.len();
        let offset = seek_target(file.offset(), len, distance, whence)?;
        file.set_offset(offset);
        Ok(offset)
    }

    /// Lists a directory from its offset on, including `.` and `..`. The offset doesn't change. The
    /// order depends on the seed, since programs can't rely on any.
    pub fn list(&self, file: &OpenFile) -> Result<impl Iterator<Item = DirectoryEntry<'_>>> {
        let id = file.inode();
        let offset = file.offset();
        let directory = self.inode(id);
        require(directory.is_directory(), ENOTDIR)?;
        require(!self.is_removed(id), ENOENT)?;

        let parent = directory.names.first().map_or(id, |(parent, _)| *parent);
        let dots = [(0, ".", id), (1, "..", parent)].into_iter();
        let entries = directory.entries.range((offset, Rc::from(""))..);
        let entries = entries.map(|((position, name), id)| (*position, &**name, *id));
        let remaining = dots.filter(move |(position, ..)| *position >= offset).chain(entries);

        Ok(remaining.map(|(position, name, inode)| DirectoryEntry {
            name,
            inode,
            // This is `IFTODT` of `dirent.h`.
            file_type: (self.inode(inode).file_type() >> 12) as u8,
            next_offset: position + 1,
        }))
    }
}

/// Returns the offset to which `lseek` moves from `current`, in a file of `len` bytes. `SEEK_HOLE` finds
/// only the end of the file, as in Linux's generic implementation.
///
/// # Errors
///
/// Fails as on Linux.
pub fn seek_target(current: u64, len: u64, distance: i64, whence: i32) -> Result<u64> {
    let is_inside = u64::try_from(distance).is_ok_and(|offset| offset < len);
    let offset = match whence {
        libc::SEEK_SET => u64::try_from(distance).ok(),
        libc::SEEK_CUR => current.checked_add_signed(distance),
        libc::SEEK_END => len.checked_add_signed(distance),
        libc::SEEK_DATA | libc::SEEK_HOLE if !is_inside => return Err(Errno(ENXIO)),
        libc::SEEK_DATA => Some(distance as u64),
        libc::SEEK_HOLE => Some(len),
        _ => None,
    };

    offset.filter(|offset| i64::try_from(*offset).is_ok()).ok_or(Errno(EINVAL))
}
