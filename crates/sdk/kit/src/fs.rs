//! A replacement for [`std::fs`] that operates on a node's simulated disk.
//!
//! To run an existing storage engine in the simulator, make it import this module instead of
//! `std::fs`. The functions, types and error kinds match those of the standard library. Run the
//! engine inside [`Disk::enter`]:
//!
//! ```
//! # fn node(effects: &squall_system::Effects<()>) -> std::io::Result<()> {
//! let disk = squall_kit::fs::Disk::new(effects.disk());
//! disk.enter(|| squall_kit::fs::write("data/greeting", "hello"))?;
//! # Ok(())
//! # }
//! ```
//!
//! * Every operation takes simulated time and can fail. The node can crash before, during or after
//!   it. See [`DiskHandle`].
//! * Files are `Send` and `Sync` to satisfy trait bounds, but only work on the node's thread.
//! * Outside [`Disk::enter`], every operation fails. An engine's destructors therefore cannot flush
//!   or clean up after a crash.
//! * Paths are relative to the node's data directory. A directory exists if it was created
//!   explicitly or contains a file.
//!
//! # Limitations
//!
//! Permissions, timestamps, links, shared locks and memory maps are not supported. Calls that
//! bypass this module, such as `Path::exists`, still access the real file system.

mod at;
mod dir;
mod file;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Component, Path};
use std::rc::Rc;

use squall_system::{DiskError, DiskHandle, FilePath};

pub use at::FileExt;
pub use dir::{DirEntry, ReadDir, read_dir};
pub use file::{File, Metadata, OpenOptions};

/// A node's disk, which this module's functions use during [`Disk::enter`].
pub struct Disk(Rc<Mounted>);

/// A disk together with the state that an operating system would keep in memory.
struct Mounted {
    disk: DiskHandle,
    open: RefCell<OpenFiles>,
    made: RefCell<BTreeSet<String>>,
}

/// The table of open files. It tracks each handle's current path, so that handles follow renames.
#[derive(Default)]
struct OpenFiles {
    next: u64,
    /// The current path of each handle, or `None` if its file was removed or replaced.
    paths: BTreeMap<u64, Option<FilePath>>,
    /// The handles that hold an exclusive lock on their file.
    locked: BTreeSet<u64>,
}

thread_local! {
    /// The disk of the node that is currently running.
    static CURRENT: RefCell<Option<Rc<Mounted>>> = const { RefCell::new(None) };
}

impl Disk {
    /// Wraps a node's disk handle.
    #[must_use]
    pub fn new(disk: DiskHandle) -> Self {
        let (open, made) = (RefCell::default(), RefCell::default());
        Disk(Rc::new(Mounted { disk, open, made }))
    }

    /// Calls `run` with this disk as the current thread's file system.
    pub fn enter<R>(&self, run: impl FnOnce() -> R) -> R {
        let _left = Entered(CURRENT.replace(Some(Rc::clone(&self.0))));
        run()
    }
}

/// Restores the previous disk on drop, including during a panic.
struct Entered(Option<Rc<Mounted>>);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

/// Returns the current thread's disk, or an error outside [`Disk::enter`].
fn current() -> io::Result<Rc<Mounted>> {
    let current = CURRENT.with_borrow(Clone::clone);
    current.ok_or_else(|| io::Error::other("no node lends its disk: see kit::fs::Disk::enter"))
}

/// Converts a disk error to the error that an operating system would return.
fn failed(error: DiskError) -> io::Error {
    match error {
        DiskError::Io => io::Error::from_raw_os_error(5),
        DiskError::Full => io::Error::new(io::ErrorKind::StorageFull, error),
        DiskError::NotFound => io::Error::new(io::ErrorKind::NotFound, error),
    }
}

/// Normalizes a path, for example `./data//log` to `data/log`. Rejects `..` components.
fn plain(path: &Path) -> io::Result<String> {
    let mut parts = Vec::new();
    for component in path.components() {
        match component {
            Component::Normal(part) => parts.push(part.to_string_lossy().into_owned()),
            Component::CurDir | Component::RootDir => {}
            Component::ParentDir | Component::Prefix(_) => {
                let message = format!("{}: a node has its own directory alone", path.display());
                return Err(io::Error::new(io::ErrorKind::InvalidInput, message));
            }
        }
    }
    Ok(parts.join("/"))
}

impl Mounted {
    fn is_dir(&self, path: &str) -> io::Result<bool> {
        let is_made = path.is_empty() || self.made.borrow().contains(path);
        Ok(is_made || !self.disk.list(path).map_err(failed)?.is_empty())
    }

    /// Updates the handles open at `from` after a rename, or after a removal if `to` is `None`.
    fn moved(&self, from: &str, to: Option<&str>) {
        for path in self.open.borrow_mut().paths.values_mut() {
            if path.as_deref() == Some(from) {
                *path = to.map(Into::into);
            }
        }
    }
}

/// Reads the entire contents of a file.
///
/// # Errors
///
/// See [`std::fs::read`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let content = current()?.disk.read(&plain(path.as_ref())?).map_err(failed)?;
    content.ok_or_else(|| failed(DiskError::NotFound))
}

/// Creates or overwrites a file with `content`. Does not sync it.
///
/// # Errors
///
/// See [`std::fs::write`].
pub fn write(path: impl AsRef<Path>, content: impl AsRef<[u8]>) -> io::Result<()> {
    io::Write::write_all(&mut File::create(path)?, content.as_ref())
}

/// Renames a file, replacing any existing file at `to`. Both paths must be in the same directory.
///
/// # Errors
///
/// See [`std::fs::rename`].
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    let (from, to) = (plain(from.as_ref())?, plain(to.as_ref())?);
    let mounted = current()?;
    mounted.disk.rename(&from, &to).map_err(failed)?;
    mounted.moved(&to, None);
    mounted.moved(&from, Some(&to));
    Ok(())
}

/// Removes a file. Unlike on Unix, open handles to it become invalid and return errors.
///
/// # Errors
///
/// See [`std::fs::remove_file`].
pub fn remove_file(path: impl AsRef<Path>) -> io::Result<()> {
    let path = plain(path.as_ref())?;
    let mounted = current()?;
    if mounted.disk.len(&path).map_err(failed)?.is_none() {
        return Err(failed(DiskError::NotFound));
    }
    mounted.disk.remove(&path).map_err(failed)?;
    mounted.moved(&path, None);
    Ok(())
}

/// Creates a directory and any missing parents.
///
/// # Errors
///
/// See [`std::fs::create_dir_all`].
pub fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    let path = plain(path.as_ref())?;
    let ends = path.match_indices('/').map(|(end, _)| end).chain([path.len()]);
    current()?.made.borrow_mut().extend(ends.map(|end| path[..end].to_owned()));
    Ok(())
}

/// Returns whether a file or directory exists at `path`.
///
/// # Errors
///
/// See [`std::fs::exists`].
pub fn exists(path: impl AsRef<Path>) -> io::Result<bool> {
    let path = plain(path.as_ref())?;
    let mounted = current()?;
    Ok(mounted.disk.len(&path).map_err(failed)?.is_some() || mounted.is_dir(&path)?)
}

/// Returns the metadata of a file or directory.
///
/// # Errors
///
/// See [`std::fs::metadata`].
pub fn metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    let path = plain(path.as_ref())?;
    let mounted = current()?;
    match mounted.disk.len(&path).map_err(failed)? {
        Some(len) => Ok(Metadata { len, is_dir: false }),
        None if mounted.is_dir(&path)? => Ok(Metadata { len: 0, is_dir: true }),
        None => Err(failed(DiskError::NotFound)),
    }
}
