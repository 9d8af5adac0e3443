//! Open files.

use std::fs::TryLockError;
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::Path;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};

use squall_system::{DiskError, FilePath};

use super::{FileExt, Mounted, current, failed, plain};

/// An open file, or a directory opened for syncing. Mirrors [`std::fs::File`].
#[derive(Debug)]
pub struct File {
    /// The key of this handle in [`OpenFiles`].
    id: u64,
    /// The cursor for sequential reads and writes.
    at: AtomicU64,
    is_dir: bool,
    appends: bool,
}

/// Options for opening a file. Mirrors [`std::fs::OpenOptions`].
#[derive(Clone, Copy, Debug, Default)]
pub struct OpenOptions {
    write: bool,
    append: bool,
    truncate: bool,
    create: bool,
    create_new: bool,
}

/// The size and type of a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Metadata {
    pub(super) len: u64,
    pub(super) is_dir: bool,
}

#[expect(clippy::len_without_is_empty, reason = "the standard library has none either")]
impl Metadata {
    /// Returns the file's length in bytes.
    #[must_use]
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether this is a directory.
    #[must_use]
    pub fn is_dir(&self) -> bool {
        self.is_dir
    }

    /// Returns whether this is a regular file.
    #[must_use]
    pub fn is_file(&self) -> bool {
        !self.is_dir
    }
}

impl OpenOptions {
    /// Creates options with every flag unset.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Has no effect, because every open file is readable.
    pub fn read(&mut self, _read: bool) -> &mut Self {
        self
    }

    /// Sets whether to open the file for writing.
    pub fn write(&mut self, write: bool) -> &mut Self {
        self.write = write;
        self
    }

    /// Sets whether every write appends to the end of the file.
    pub fn append(&mut self, append: bool) -> &mut Self {
        self.append = append;
        self
    }

    /// Sets whether to truncate an existing file to zero length.
    pub fn truncate(&mut self, truncate: bool) -> &mut Self {
        self.truncate = truncate;
        self
    }

    /// Sets whether to create the file if it doesn't exist.
    pub fn create(&mut self, create: bool) -> &mut Self {
        self.create = create;
        self
    }

    /// Sets whether to create the file and fail if it already exists.
    pub fn create_new(&mut self, create_new: bool) -> &mut Self {
        self.create_new = create_new;
        self
    }

    /// Opens the file at `path` with these options.
    ///
    /// # Errors
    ///
    /// See [`std::fs::OpenOptions::open`].
    pub fn open(&self, path: impl AsRef<Path>) -> io::Result<File> {
        let path = plain(path.as_ref())?;
        let mounted = current()?;
        let len = mounted.disk.len(&path).map_err(failed)?;
        let is_dir = len.is_none() && mounted.is_dir(&path)?;
        let is_written = self.write || self.append;
        match len {
            Some(_) if self.create_new => {
                return Err(io::Error::new(io::ErrorKind::AlreadyExists, path));
            }
            Some(1..) if self.truncate => mounted.disk.truncate(&path, 0).map_err(failed)?,
            Some(_) => {}
            None if is_dir && !is_written => {}
            None if is_written && (self.create || self.create_new) => {
                mounted.disk.append(&path, &[]).map_err(failed)?;
            }
            None => return Err(failed(DiskError::NotFound)),
        }
        let mut open = mounted.open.borrow_mut();
        open.next += 1;
        let id = open.next;
        open.paths.insert(id, Some(path.into()));
        Ok(File { id, at: AtomicU64::new(0), is_dir, appends: self.append })
    }
}

/// Each method returns the same errors as its counterpart in [`std::fs::File`].
#[expect(clippy::missing_errors_doc, reason = "stated once, above")]
impl File {
    /// Opens a file for reading, or a directory for [`File::sync_all`].
    pub fn open(path: impl AsRef<Path>) -> io::Result<File> {
        OpenOptions::new().read(true).open(path)
    }

    /// Opens a file for writing, creating or truncating it.
    pub fn create(path: impl AsRef<Path>) -> io::Result<File> {
        OpenOptions::new().write(true).create(true).truncate(true).open(path)
    }

    /// Returns a new [`OpenOptions`].
    #[must_use]
    pub fn options() -> OpenOptions {
        OpenOptions::new()
    }

    /// Makes the file's contents, or the directory's entries, durable.
    pub fn sync_all(&self) -> io::Result<()> {
        self.with(|mounted, path| match self.is_dir {
            true => mounted.disk.sync_dir(path),
            false => mounted.disk.sync(path),
        })
    }

    /// Equivalent to [`File::sync_all`].
    pub fn sync_data(&self) -> io::Result<()> {
        self.sync_all()
    }

    /// Truncates the file to `len` bytes, or extends it with zeros.
    pub fn set_len(&self, len: u64) -> io::Result<()> {
        self.with(|mounted, path| match mounted.disk.len(path)? {
            Some(now) if now < len => mounted.disk.write_at(path, len - 1, &[0]),
            Some(now) if now == len => Ok(()),
            _ => mounted.disk.truncate(path, len),
        })
    }

    /// Acquires an exclusive lock on the file, unless another handle holds it. The lock is released
    /// when the handle is dropped or the node exits.
    pub fn try_lock(&self) -> Result<(), TryLockError> {
        let is_free = self.with(|mounted, path| {
            let open = &mut *mounted.open.borrow_mut();
            let mut others = open.locked.iter().filter(|id| **id != self.id);
            let is_free = !others.any(|id| open.paths[id].as_deref() == Some(path));
            if is_free {
                open.locked.insert(self.id);
            }
            Ok(is_free)
        });
        if is_free.map_err(TryLockError::Error)? { Ok(()) } else { Err(TryLockError::WouldBlock) }
    }

    /// Releases this handle's lock, if it holds one.
    pub fn unlock(&self) -> io::Result<()> {
        self.with(|mounted, _| {
            mounted.open.borrow_mut().locked.remove(&self.id);
            Ok(())
        })
    }

    /// Returns the file's metadata.
    pub fn metadata(&self) -> io::Result<super::Metadata> {
        let len = self.with(|mounted, path| mounted.disk.len(path))?;
        Ok(super::Metadata { len: len.unwrap_or(0), is_dir: self.is_dir })
    }

    /// Calls `run` with the file's current path, which may have changed since it was opened.
    fn with<R>(
        &self,
        run: impl FnOnce(&Rc<Mounted>, &str) -> Result<R, DiskError>,
    ) -> io::Result<R> {
        let mounted = current()?;
        let path: Option<FilePath> = mounted.open.borrow().paths.get(&self.id).cloned().flatten();
        let path = path.ok_or_else(|| failed(DiskError::NotFound))?;
        run(&mounted, &path).map_err(failed)
    }

    fn read_next(&self, buffer: &mut [u8]) -> io::Result<usize> {
        let at = self.at.load(Ordering::Relaxed);
        let read = self.read_at(buffer, at)?;
        self.at.store(at + read as u64, Ordering::Relaxed);
        Ok(read)
    }

    fn write_next(&self, data: &[u8]) -> io::Result<usize> {
        if data.is_empty() {
            return Ok(0);
        }
        if self.appends {
            self.seek_to(SeekFrom::End(0))?;
        }
        let at = self.at.load(Ordering::Relaxed);
        self.write_at(data, at)?;
        self.at.store(at + data.len() as u64, Ordering::Relaxed);
        Ok(data.len())
    }

    fn seek_to(&self, to: SeekFrom) -> io::Result<u64> {
        let (from, by) = match to {
            SeekFrom::Start(at) => (at, 0),
            SeekFrom::End(by) => (self.metadata()?.len(), by),
            SeekFrom::Current(by) => (self.at.load(Ordering::Relaxed), by),
        };
        let at = from.checked_add_signed(by);
        let at = at.ok_or_else(|| io::Error::from(io::ErrorKind::InvalidInput))?;
        self.at.store(at, Ordering::Relaxed);
        Ok(at)
    }
}

impl Drop for File {
    fn drop(&mut self) {
        if let Ok(mounted) = current() {
            let mut open = mounted.open.borrow_mut();
            open.paths.remove(&self.id);
            open.locked.remove(&self.id);
        }
    }
}

impl FileExt for File {
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
        let read = self.with(|mounted, path| mounted.disk.read_at(path, offset, buffer))?;
        read.ok_or_else(|| failed(DiskError::NotFound))
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<usize> {
        if !data.is_empty() {
            self.with(|mounted, path| mounted.disk.write_at(path, offset, data))?;
        }
        Ok(data.len())
    }
}

impl Read for &File {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_next(buffer)
    }
}

impl Read for File {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_next(buffer)
    }
}

impl Write for &File {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.write_next(data)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Write for File {
    fn write(&mut self, data: &[u8]) -> io::Result<usize> {
        self.write_next(data)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Seek for &File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.seek_to(to)
    }
}

impl Seek for File {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.seek_to(to)
    }
}
