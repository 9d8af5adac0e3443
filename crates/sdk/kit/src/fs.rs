//! The disk of a node in the shape of [`std::fs`]: a storage engine that was written for an operating
//! system runs on it if it imports this module instead.
//!
//! The names, the errors and what they mean are those of the standard library, as far as they are here. A
//! node lends its disk for as long as the engine runs:
//!
//! ```
//! # fn node(effects: &squall_system::Effects<()>) -> std::io::Result<()> {
//! let disk = squall_kit::fs::Disk::new(effects.disk());
//! disk.enter(|| squall_kit::fs::write("data/greeting", "hello"))?;
//! # Ok(())
//! # }
//! ```
//!
//! * Each operation takes its time, can fail, and can have a crash before, inside and after it: see
//!   [`DiskHandle`].
//! * Files are `Send` and `Sync`, for engines that ask for that. They are used by one thread all the same.
//! * Outside of [`Disk::enter`] every operation fails. So what an engine does when it is dropped has no
//!   effect: a node that crashes does not tidy up.
//! * Paths are relative to the node's own directory. A directory exists if somebody made it or a file is in
//!   it.
//!
//! **Not here:** permissions, times, links, shared locks, and memory maps. `Path::exists` and what else asks
//! an operating system without [`std::fs`] still asks the real one.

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

/// A node's disk, to be lent to an engine.
pub struct Disk(Rc<Mounted>);

/// What is known of a disk beside its content.
struct Mounted {
    disk: DiskHandle,
    open: RefCell<OpenFiles>,
    made: RefCell<BTreeSet<String>>,
}

/// Where the open files are: a file keeps its content when it gets another name.
#[derive(Default)]
struct OpenFiles {
    next: u64,
    /// `None`: it was removed, or another took its name.
    paths: BTreeMap<u64, Option<FilePath>>,
    /// Those that hold the lock of their file.
    locked: BTreeSet<u64>,
}

thread_local! {
    /// The disk of the node that runs.
    static CURRENT: RefCell<Option<Rc<Mounted>>> = const { RefCell::new(None) };
}

impl Disk {
    /// The disk behind a handle.
    #[must_use]
    pub fn new(disk: DiskHandle) -> Self {
        let (open, made) = (RefCell::default(), RefCell::default());
        Disk(Rc::new(Mounted { disk, open, made }))
    }

    /// Runs something that uses the functions and files of this module.
    pub fn enter<R>(&self, run: impl FnOnce() -> R) -> R {
        let _left = Entered(CURRENT.replace(Some(Rc::clone(&self.0))));
        run()
    }
}

/// Gives the place back to the disk that was there before, also after a panic.
struct Entered(Option<Rc<Mounted>>);

impl Drop for Entered {
    fn drop(&mut self) {
        CURRENT.set(self.0.take());
    }
}

/// The disk of the node that runs.
fn current() -> io::Result<Rc<Mounted>> {
    let current = CURRENT.with_borrow(Clone::clone);
    current.ok_or_else(|| io::Error::other("no node lends its disk: see kit::fs::Disk::enter"))
}

/// An error as the operating system gives it.
fn failed(error: DiskError) -> io::Error {
    match error {
        DiskError::Io => io::Error::from_raw_os_error(5),
        DiskError::Full => io::Error::new(io::ErrorKind::StorageFull, error),
        DiskError::NotFound => io::Error::new(io::ErrorKind::NotFound, error),
    }
}

/// A path as the disk has it: `./data//log` is `data/log`.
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

    /// Open files that had this path have another one now.
    fn moved(&self, from: &str, to: Option<&str>) {
        for path in self.open.borrow_mut().paths.values_mut() {
            if path.as_deref() == Some(from) {
                *path = to.map(Into::into);
            }
        }
    }
}

/// Reads a whole file.
///
/// # Errors
///
/// As [`std::fs::read`].
pub fn read(path: impl AsRef<Path>) -> io::Result<Vec<u8>> {
    let content = current()?.disk.read(&plain(path.as_ref())?).map_err(failed)?;
    content.ok_or_else(|| failed(DiskError::NotFound))
}

/// Writes a whole file. It is not durable.
///
/// # Errors
///
/// As [`std::fs::write`].
pub fn write(path: impl AsRef<Path>, content: impl AsRef<[u8]>) -> io::Result<()> {
    io::Write::write_all(&mut File::create(path)?, content.as_ref())
}

/// Gives a file another name, which another file may have.
///
/// # Errors
///
/// As [`std::fs::rename`]; the two names must be in one directory.
pub fn rename(from: impl AsRef<Path>, to: impl AsRef<Path>) -> io::Result<()> {
    let (from, to) = (plain(from.as_ref())?, plain(to.as_ref())?);
    let mounted = current()?;
    mounted.disk.rename(&from, &to).map_err(failed)?;
    mounted.moved(&to, None);
    mounted.moved(&from, Some(&to));
    Ok(())
}

/// Removes a file. Those who have it open get errors: it has no content without a name.
///
/// # Errors
///
/// As [`std::fs::remove_file`].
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

/// Makes a directory and those that it is in.
///
/// # Errors
///
/// As [`std::fs::create_dir_all`].
pub fn create_dir_all(path: impl AsRef<Path>) -> io::Result<()> {
    let path = plain(path.as_ref())?;
    let ends = path.match_indices('/').map(|(end, _)| end).chain([path.len()]);
    current()?.made.borrow_mut().extend(ends.map(|end| path[..end].to_owned()));
    Ok(())
}

/// Whether there is a file or a directory.
///
/// # Errors
///
/// As [`std::fs::exists`].
pub fn exists(path: impl AsRef<Path>) -> io::Result<bool> {
    let path = plain(path.as_ref())?;
    let mounted = current()?;
    Ok(mounted.disk.len(&path).map_err(failed)?.is_some() || mounted.is_dir(&path)?)
}

/// What is known of a file.
///
/// # Errors
///
/// As [`std::fs::metadata`].
pub fn metadata(path: impl AsRef<Path>) -> io::Result<Metadata> {
    let path = plain(path.as_ref())?;
    let mounted = current()?;
    match mounted.disk.len(&path).map_err(failed)? {
        Some(len) => Ok(Metadata { len, is_dir: false }),
        None if mounted.is_dir(&path)? => Ok(Metadata { len: 0, is_dir: true }),
        None => Err(failed(DiskError::NotFound)),
    }
}
