//! A POSIX file API on top of the simulated disk.
//!
//! The simulated disk only stores files by path. This module adds directories, and the state that a
//! kernel would keep in memory: descriptors, offsets, locks, and files that were removed while open. A
//! directory is stored as an empty file in [`DIRECTORY_INDEX`], and is durable as soon as it is
//! created.
//!
//! Methods that take a path return `None` if the path is outside the data directory. In that case,
//! the real file system should handle the call.

use std::cell::{Cell, RefCell};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::{CStr, CString, c_int};
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::path::Path;
use std::rc::Rc;

use libc::{EBADF, EEXIST, EINVAL, EIO, EISDIR, ENOENT, ENOTDIR, dirent64};
use squall_system::files::{copy_range, parent_dir};
use squall_system::options::MILLISECOND;
use squall_system::{Digest, DiskError, DiskHandle, Effect, Effects, Halt, HaltReason};

use super::mapping::PageCache;
use super::sys::{self, Errno};
use super::thread::Thread;
use crate::Storage;
use crate::host::Packet;
use crate::node::Exit;

/// The hidden directory that records the application's directories, with one empty file for each.
const DIRECTORY_INDEX: &str = ".directories";

/// The maximum file size in bytes. The simulated disk keeps files in memory and doesn't support
/// sparse files.
const MAX_FILE_BYTES: u64 = 1 << 30;

type Result<T = usize> = std::result::Result<T, Errno>;

/// A node's simulated file system, which lasts until the node's process exits.
pub(super) struct FileSystem {
    /// The absolute path of the data directory. All other paths are relative to it.
    root: String,
    /// Whether syncing a file also syncs its directory entry, if the file is new.
    syncs_new_names: bool,
    /// The node's effect queue and disk handle, or `None` once the node has crashed.
    disk: RefCell<Option<(Effects<Packet>, DiskHandle)>>,
    descriptors: RefCell<BTreeMap<RawFd, Rc<OpenFile>>>,
    /// The files whose creation is known to be durable. A later rename of such a file may not be
    /// durable yet.
    durable_files: RefCell<BTreeSet<String>>,
    /// The page cache of each file that has been mapped into memory.
    caches: RefCell<BTreeMap<String, PageCache>>,
    /// The addresses of each memory map, and the file description that it keeps open.
    mappings: RefCell<Vec<(Range<usize>, Rc<OpenFile>)>>,
}

/// An open file description, which duplicated descriptors share.
pub(super) struct OpenFile {
    target: RefCell<Target>,
    flags: c_int,
    offset: Cell<u64>,
    /// The lock from `flock`: `LOCK_SH`, `LOCK_EX` or `LOCK_UN`.
    lock: Cell<c_int>,
    /// The directory entries that `readdir` has yet to return, in reverse order. This is `None`
    /// until the first call to `readdir`.
    entries: RefCell<Option<Vec<(String, bool)>>>,
    /// The directory entry that `readdir` most recently returned.
    entry: RefCell<Option<Box<dirent64>>>,
}

#[derive(Clone)]
enum Target {
    File(Rc<str>),
    Dir(Rc<str>),
    /// The contents of a file that was removed or replaced while it was open.
    Unlinked(Rc<RefCell<Vec<u8>>>),
    /// The `/dev/urandom` device.
    Random,
}

#[derive(Clone, Copy)]
pub(super) struct Metadata {
    pub(super) len: u64,
    pub(super) inode: u64,
    is_dir: bool,
}

impl Metadata {
    pub(super) fn mode(self) -> u32 {
        if self.is_dir { libc::S_IFDIR | 0o755 } else { libc::S_IFREG | 0o644 }
    }
}

impl FileSystem {
    pub(super) fn new(effects: &Effects<Packet>, root: &Path, storage: Storage) -> FileSystem {
        FileSystem {
            root: root.to_string_lossy().into_owned(),
            syncs_new_names: storage != Storage::SimulatedPosix,
            disk: RefCell::new(Some((effects.clone(), effects.disk()))),
            descriptors: RefCell::default(),
            durable_files: RefCell::default(),
            caches: RefCell::default(),
            mappings: RefCell::default(),
        }
    }

    pub(super) fn accessed_by<'a>(&'a self, thread: &'a Thread) -> Files<'a> {
        Files { system: self, thread }
    }

    pub(super) fn disconnect(&self) {
        self.disk.take();
        // An abandoned thread leaks the file system, which must not leak the caches' descriptors.
        self.caches.take();
    }

    pub(super) fn unmap(&self, address: usize) {
        self.mappings.borrow_mut().retain(|(addresses, _)| addresses.start != address);
    }

    pub(super) fn mapped_file(&self, address: usize) -> Option<Rc<OpenFile>> {
        let mappings = self.mappings.borrow();
        let found = mappings.iter().rfind(|(addresses, _)| addresses.contains(&address));
        found.map(|(_, open)| Rc::clone(open))
    }

    fn has_writable_mapping(&self) -> bool {
        self.caches.borrow().values().any(|cache| cache.is_writable)
    }
}

/// A handle through which one thread accesses the simulated file system.
#[derive(Clone, Copy)]
pub(super) struct Files<'a> {
    system: &'a FileSystem,
    thread: &'a Thread,
}

/// Operations on paths. Relative paths are resolved against the directory descriptor `dir`.
impl<'a> Files<'a> {
    pub(super) fn open(self, dir: RawFd, path: &CStr, flags: c_int) -> Option<Result> {
        if matches!(path.to_bytes(), b"/dev/urandom" | b"/dev/random") {
            return Some(self.add_descriptor(Target::Random, flags));
        }
        let modifies = flags & (libc::O_ACCMODE | libc::O_CREAT) != libc::O_RDONLY;
        let located =
            if modifies { self.locate_to_modify(dir, path) } else { self.locate(dir, path) };
        Some(located?.and_then(|path| {
            if flags & (libc::O_CREAT | libc::O_TRUNC) != 0 {
                self.thread.wait_for_disk();
            }
            let target = self.open_target(&path, flags)?;
            self.add_descriptor(target, flags)
        }))
    }

    fn open_target(self, path: &str, flags: c_int) -> Result<Target> {
        let has = |wanted: c_int| flags & wanted == wanted;
        match self.lookup(path) {
            Ok(_) if has(libc::O_CREAT | libc::O_EXCL) => return Err(Errno(EEXIST)),
            Ok(Metadata { is_dir: true, .. }) => {
                return match flags & libc::O_ACCMODE {
                    _ if has(libc::O_TMPFILE) => Ok(Target::Unlinked(Rc::default())),
                    libc::O_RDONLY => Ok(Target::Dir(path.into())),
                    _ => Err(Errno(EISDIR)),
                };
            }
            Ok(_) if has(libc::O_DIRECTORY) => return Err(Errno(ENOTDIR)),
            Ok(Metadata { len: 1.., .. }) if has(libc::O_TRUNC) => {
                self.modify_contents(path, 0..0, |disk| disk.truncate(path, 0))?;
            }
            Ok(_) => {}
            Err(Errno(ENOENT)) if has(libc::O_CREAT) => {
                self.require_dir(parent_dir(path))?;
                self.modify(|disk| disk.append(path, &[]))?;
            }
            Err(error) => return Err(error),
        }
        Ok(Target::File(path.into()))
    }

    fn add_descriptor(self, target: Target, flags: c_int) -> Result {
        self.add_description(Rc::new(OpenFile {
            target: RefCell::new(target),
            flags,
            offset: Cell::new(0),
            lock: Cell::new(libc::LOCK_UN),
            entries: RefCell::default(),
            entry: RefCell::default(),
        }))
    }

    fn add_description(self, open: Rc<OpenFile>) -> Result {
        let is_dir = matches!(*open.target.borrow(), Target::Dir(_));
        let fd = sys::open_placeholder(is_dir).map_err(|error| {
            self.thread.process().unsupported(&format!("cannot open another file: {error}"))
        })?;
        self.system.descriptors.borrow_mut().insert(fd, open);
        Ok(fd as usize)
    }

    pub(super) fn get(self, fd: RawFd) -> Option<File<'a>> {
        let open = Rc::clone(self.system.descriptors.borrow().get(&fd)?);
        self.write_back();
        Some(File { files: self, open })
    }

    /// Implements `msync`, which syncs the whole file. Returns `None` if `address` is not in a memory
    /// map of a simulated file.
    pub(super) fn sync_mapping(self, address: usize, waits: bool) -> Option<Result> {
        let file = File { files: self, open: self.system.mapped_file(address)? };
        self.write_back();
        Some(if waits { file.sync() } else { Ok(0) })
    }

    /// Writes the pages that have been modified through memory maps. If the disk fails, the node
    /// exits, as it would with `SIGBUS`.
    pub(super) fn write_back(self) {
        let mut caches = self.system.caches.borrow_mut();
        for (path, cache) in caches.iter_mut().filter(|(_, cache)| cache.is_writable) {
            let pages = cache.take_dirty_pages().expect("a file in memory is readable");
            let write = |(offset, page): &(u64, Vec<u8>)| {
                self.modify(|disk| disk.write_at(path, *offset, page)).map(drop)
            };
            if pages.iter().try_for_each(write).is_err() {
                let detail = format!("cannot write a page of the memory map of `{path}`");
                let halt = Halt { reason: HaltReason::DiskFailed, detail };
                self.thread.process().node.exit(Exit::Halt(halt));
            }
        }
    }

    /// Removes a descriptor from the simulated file system. Always returns `None`, because the real
    /// `close` must still be called to release the placeholder descriptor.
    pub(super) fn close(self, fd: RawFd) -> Option<Result> {
        self.system.descriptors.borrow_mut().remove(&fd);
        None
    }

    /// Returns the metadata of a path, or of `dir` itself if the path is empty.
    pub(super) fn metadata(self, dir: RawFd, path: &CStr) -> Option<Result<Metadata>> {
        if path.is_empty() {
            return Some(self.get(dir)?.metadata());
        }
        Some(self.locate(dir, path)?.and_then(|path| self.lookup(&path)))
    }

    pub(super) fn canonicalize(self, path: &CStr) -> Option<Result<CString>> {
        Some(self.locate(libc::AT_FDCWD, path)?.and_then(|path| {
            self.lookup(&path)?;
            let absolute = format!("{}/{path}", self.system.root);
            CString::new(absolute.trim_end_matches('/')).map_err(|_| Errno(EINVAL))
        }))
    }

    pub(super) fn create_dir(self, dir: RawFd, path: &CStr) -> Option<Result> {
        Some(self.locate_to_modify(dir, path)?.and_then(|path| {
            self.thread.wait_for_disk();
            if self.lookup(&path).is_ok() {
                return Err(Errno(EEXIST));
            }
            self.require_dir(parent_dir(&path))?;
            self.modify(|disk| disk.append(&index_entry(&path), &[]))?;
            self.modify(|disk| disk.sync_dir(DIRECTORY_INDEX))
        }))
    }

    pub(super) fn remove(self, dir: RawFd, path: &CStr, is_dir: bool) -> Option<Result> {
        Some(self.locate_to_modify(dir, path)?.and_then(|path| {
            self.thread.wait_for_disk();
            match (self.lookup(&path)?.is_dir, is_dir) {
                (true, false) => Err(Errno(EISDIR)),
                (false, true) => Err(Errno(ENOTDIR)),
                (false, false) => self.unlink(&path, |disk| disk.remove(&path)),
                (true, true) if path.is_empty() => Err(Errno(libc::EBUSY)),
                (true, true) if !self.list(&path)?.is_empty() => Err(Errno(libc::ENOTEMPTY)),
                (true, true) => {
                    // The directory's files must not reappear after a power failure.
                    self.modify(|disk| disk.sync_dir(&path))?;
                    self.modify(|disk| disk.remove(&index_entry(&path)))?;
                    self.modify(|disk| disk.sync_dir(DIRECTORY_INDEX))
                }
            }
        }))
    }

    pub(super) fn rename(self, from: (RawFd, &CStr), to: (RawFd, &CStr)) -> Option<Result> {
        let (from, to) = (self.locate_to_modify(from.0, from.1), self.locate_to_modify(to.0, to.1));
        Some(
            from?.and_then(|from| self.rename_file(&from, &to.unwrap_or(Err(Errno(libc::EXDEV)))?)),
        )
    }

    fn rename_file(self, from: &str, to: &str) -> Result {
        self.thread.wait_for_disk();
        let is_dir = self.lookup(from)?.is_dir;
        self.require_dir(parent_dir(to))?;
        if from == to {
            return Ok(0);
        }
        if is_dir || parent_dir(from) != parent_dir(to) {
            return Err(self.thread.process().unsupported_engine(&format!(
                "the node renamed `{from}` to `{to}` (`rename`), but the simulated disk can only \
                 rename files within their directory"
            )));
        }
        if self.lookup(to).is_ok_and(|metadata| metadata.is_dir) {
            return Err(Errno(EISDIR));
        }
        self.unlink(to, |disk| disk.rename(from, to))?;
        for open in self.descriptions_of(from) {
            open.target.replace(Target::File(to.into()));
        }
        let mut caches = self.system.caches.borrow_mut();
        if let Some(cache) = caches.remove(from) {
            caches.insert(to.to_owned(), cache);
        }
        let mut durable_files = self.system.durable_files.borrow_mut();
        if durable_files.remove(from) {
            durable_files.insert(to.to_owned());
        }
        Ok(0)
    }

    /// Performs an operation that unlinks the file at `path`, such as removing or replacing it. The
    /// file's contents remain accessible through its open descriptors.
    fn unlink(self, path: &str, operation: impl FnOnce(&DiskHandle) -> DiskResult<()>) -> Result {
        let descriptions = self.descriptions_of(path);
        let contents = match descriptions.is_empty() {
            true => None,
            false => self.read(|disk| disk.read(path))?,
        };
        self.modify(operation)?;
        self.system.durable_files.borrow_mut().remove(path);
        self.system.caches.borrow_mut().remove(path);
        let contents = Rc::new(RefCell::new(contents.unwrap_or_default()));
        for open in descriptions {
            open.target.replace(Target::Unlinked(Rc::clone(&contents)));
        }
        Ok(0)
    }

    fn descriptions_of(self, path: &str) -> Vec<Rc<OpenFile>> {
        let is_match = |open: &&Rc<OpenFile>| matches!(&*open.target.borrow(), Target::File(file) if **file == *path);
        let (descriptors, mappings) =
            (self.system.descriptors.borrow(), self.system.mappings.borrow());
        let mapped = mappings.iter().map(|(_, open)| open);
        descriptors.values().chain(mapped).filter(is_match).cloned().collect()
    }

    /// Resolves `path` to a normalized path relative to the data directory, without `.` or `..`
    /// components. Returns `None` if it is outside the data directory.
    fn locate(self, dir: RawFd, path: &CStr) -> Option<Result<String>> {
        let (root, text) = (&self.system.root, path.to_string_lossy());
        let absolute = match text.starts_with('/') {
            true => text.into_owned(),
            false => match self.get(dir)?.target() {
                Target::Dir(base) => format!("{root}/{base}/{text}"),
                _ => return Some(Err(Errno(ENOTDIR))),
            },
        };
        let mut parts = Vec::new();
        for part in absolute.split('/') {
            match part {
                "" | "." => {}
                ".." => drop(parts.pop()),
                name => parts.push(name),
            }
        }
        let (_, parts) = parts.split_first().filter(|(first, _)| **first == &root[1..])?;
        self.write_back();
        Some(match parts {
            _ if path.to_str().is_err() => Err(Errno(libc::EILSEQ)),
            _ if parts.iter().any(|part| part.len() > 255) => Err(Errno(libc::ENAMETOOLONG)),
            [DIRECTORY_INDEX, ..] => Err(Errno(libc::EACCES)),
            _ => Ok(parts.join("/")),
        })
    }

    /// Resolves a path that is about to be modified. Unlike [`Files::locate`], this fails the run
    /// if the path refers to a real file, because such a file would be shared by all nodes and all
    /// runs.
    fn locate_to_modify(self, dir: RawFd, path: &CStr) -> Option<Result<String>> {
        let located = self.locate(dir, path);
        if located.is_some() || path.to_bytes().starts_with(b"/dev/") {
            return located;
        }
        Some(Err(self.thread.process().unsupported(&format!(
            "the node modified `{}`, which is outside its data directory; keep all files under \
             `Node::data_dir`",
            path.to_string_lossy()
        ))))
    }

    fn lookup(self, path: &str) -> Result<Metadata> {
        let inode = Digest::new().add_bytes(path.as_bytes()).finish();
        if let Some(len) = self.read(|disk| disk.len(path))? {
            return Ok(Metadata { len, inode, is_dir: false });
        }
        if path.is_empty() || self.read(|disk| disk.len(&index_entry(path)))?.is_some() {
            return Ok(Metadata { len: 4096, inode, is_dir: true });
        }
        self.require_dir(parent_dir(path)).and(Err(Errno(ENOENT)))
    }

    fn require_dir(self, path: &str) -> Result<()> {
        if self.lookup(path)?.is_dir { Ok(()) } else { Err(Errno(ENOTDIR)) }
    }

    /// Returns the name of each entry in a directory, and whether the entry is itself a directory.
    /// The order depends on the seed, because real file systems don't guarantee any order.
    fn list(self, dir: &str) -> Result<Vec<(String, bool)>> {
        let name = |path: &str| path.rsplit('/').next().unwrap_or(path).to_owned();
        let files = self.read(|disk| disk.list(dir))?;
        let index = self.read(|disk| disk.list(DIRECTORY_INDEX))?;
        let dirs = index.iter().map(|entry| name(entry).replace("%2F", "/").replace("%25", "%"));
        let mut names: Vec<_> = dirs
            .filter(|path| parent_dir(path) == dir)
            .map(|path| (name(&path), true))
            .chain(files.iter().map(|path| (name(path), false)))
            .collect();
        let seed = Digest::new().add_u64(self.thread.process().seed);
        names.sort_by_cached_key(|(name, _)| seed.add_bytes(name.as_bytes()).finish());
        Ok(names)
    }

    /// Reads from the disk. After the node has exited, every read fails.
    fn read<T>(self, read: impl FnOnce(&DiskHandle) -> DiskResult<T>) -> Result<T> {
        match &*self.system.disk.borrow() {
            Some((_, disk)) if !self.thread.process().node.has_exited() => self.check(read(disk)),
            _ => Err(Errno(EIO)),
        }
    }

    /// Modifies the disk. The change is ordered after the messages and events that the node has
    /// already issued, and is ignored if the node has exited.
    ///
    /// The caller must first wait for the disk to become idle.
    fn modify(self, modify: impl FnOnce(&DiskHandle) -> DiskResult<()>) -> Result {
        let node = &self.thread.process().node;
        if let Some((effects, disk)) = &*self.system.disk.borrow()
            && !node.has_exited()
        {
            node.flush_effects(effects);
            self.check(modify(disk))?;
        }
        Ok(0)
    }

    /// Like [`Files::modify`], for a change to a file's length and to the bytes in `range`. The
    /// file's memory maps see the change.
    fn modify_contents(
        self,
        path: &str,
        range: Range<usize>,
        modify: impl FnOnce(&DiskHandle) -> DiskResult<()>,
    ) -> Result {
        let result = self.modify(modify);
        if let Some(cache) = self.system.caches.borrow_mut().get_mut(path)
            && !self.thread.process().node.has_exited()
        {
            // Only the disk knows how much of a failed write took effect.
            let mut data = vec![0; range.len()];
            let count = self.read(|disk| disk.read_at(path, range.start as u64, &mut data))?;
            let len = self.read(|disk| disk.len(path))?.unwrap_or(0);
            cache.update(len as usize, range.start, &data[..count.unwrap_or(0)])?;
        }
        result
    }

    fn check<T>(self, result: DiskResult<T>) -> Result<T> {
        result.map_err(|error| {
            if error != DiskError::NotFound {
                self.thread.process().node.record_disk_failure();
            }
            Errno(match error {
                DiskError::Io => EIO,
                DiskError::Full => libc::ENOSPC,
                DiskError::NotFound => ENOENT,
            })
        })
    }

    /// Syncs a file, a directory or both, and blocks the thread until that has completed.
    fn sync(self, file: Option<&str>, dir: Option<&str>) -> Result {
        let process = self.thread.process();
        // The final durability check only runs the first turn, so recovery has to complete in it.
        // Stores to a memory map can't wait for a sync that is in flight, so none may be.
        if process.is_booting.get()
            || process.node.has_exited()
            || self.system.has_writable_mapping()
        {
            file.map_or(Ok(0), |file| self.modify(|disk| disk.sync(file)))?;
            return dir.map_or(Ok(0), |dir| self.modify(|disk| disk.sync_dir(dir)));
        }
        let file = file.map(|path| Effect::Sync { path: path.into() });
        let dir = dir.map(|dir| Effect::SyncDir { dir: dir.into() });
        self.check(self.thread.sync(file.into_iter().chain(dir).collect())).map(|()| 0)
    }
}

type DiskResult<T> = std::result::Result<T, DiskError>;

/// Returns the path of the file that records the existence of the directory `dir`.
fn index_entry(dir: &str) -> String {
    format!("{DIRECTORY_INDEX}/{}", dir.replace('%', "%25").replace('/', "%2F"))
}

/// A handle through which one thread accesses an open file or directory.
pub(super) struct File<'a> {
    files: Files<'a>,
    open: Rc<OpenFile>,
}

impl File<'_> {
    fn target(&self) -> Target {
        self.open.target.borrow().clone()
    }

    pub(super) fn flags(&self) -> c_int {
        self.open.flags
    }

    pub(super) fn duplicate(&self) -> Result {
        self.files.add_description(Rc::clone(&self.open))
    }

    pub(super) fn metadata(&self) -> Result<Metadata> {
        let unnamed = |len| Ok(Metadata { len, inode: 0, is_dir: false });
        match self.target() {
            Target::File(path) | Target::Dir(path) => self.files.lookup(&path),
            Target::Unlinked(contents) => unnamed(contents.borrow().len() as u64),
            Target::Random => unnamed(0),
        }
    }

    fn len(&self) -> Result<u64> {
        match self.target() {
            // Writes by destructors have to succeed, although reads don't.
            _ if self.files.thread.process().node.has_exited() => Ok(0),
            Target::File(path) => Ok(self.files.read(|disk| disk.len(&path))?.unwrap_or(0)),
            _ => Ok(self.metadata()?.len),
        }
    }

    pub(super) fn seek(&self, by: i64, whence: c_int) -> Result {
        let from = match whence {
            libc::SEEK_SET => 0,
            libc::SEEK_CUR => self.open.offset.get(),
            libc::SEEK_END => self.len()?,
            _ => return Err(Errno(EINVAL)),
        };
        let offset = from.checked_add_signed(by).filter(|offset| i64::try_from(*offset).is_ok());
        self.open.offset.set(offset.ok_or(Errno(EINVAL))?);
        self.open.entries.take();
        Ok(self.open.offset.get() as usize)
    }

    /// Reads into `out` at offset `at`. If `at` is `None`, reads at the file's current offset and
    /// advances that offset.
    pub(super) fn read(&self, out: &mut [u8], at: Option<i64>) -> Result {
        if self.flags() & libc::O_ACCMODE == libc::O_WRONLY {
            return Err(Errno(EBADF));
        }
        let offset = at.map_or(Ok(self.open.offset.get()), non_negative)?;
        let len = match self.target() {
            Target::File(path) => {
                self.files.read(|disk| disk.read_at(&path, offset, out))?.unwrap_or(0)
            }
            Target::Unlinked(contents) => copy_range(&contents.borrow(), offset, out),
            Target::Random => self.files.thread.fill_random(out, 0),
            Target::Dir(_) => return Err(Errno(EISDIR)),
        };
        if at.is_none() {
            self.open.offset.set(offset + len as u64);
        }
        Ok(len)
    }

    /// Writes `data` at offset `at`. If `at` is `None`, writes at the file's current offset and
    /// advances that offset.
    pub(super) fn write(&self, data: &[u8], at: Option<i64>) -> Result {
        self.begin_write(EBADF)?;
        let offset = match self.flags() & libc::O_APPEND {
            0 => at.map_or(Ok(self.open.offset.get()), non_negative)?,
            _ => self.len()?,
        };
        if !data.is_empty() {
            self.write_at(offset, data)?;
        }
        if at.is_none() {
            self.open.offset.set(offset + data.len() as u64);
        }
        if self.flags() & libc::O_DSYNC != 0 {
            self.sync()?;
        }
        Ok(data.len())
    }

    /// Prepares for a write by waiting until the disk is idle. Fails with `error` if the file is
    /// not open for writing.
    fn begin_write(&self, error: c_int) -> Result<()> {
        if self.flags() & libc::O_ACCMODE == libc::O_RDONLY {
            return Err(Errno(error));
        }
        self.files.thread.wait_for_disk();
        Ok(())
    }

    fn write_at(&self, offset: u64, data: &[u8]) -> Result {
        let end = offset + data.len() as u64;
        if end > MAX_FILE_BYTES {
            let process = self.files.thread.process();
            return Err(process.unsupported_engine("the node made a file larger than 1 GiB"));
        }
        let range = offset as usize..end as usize;
        match self.target() {
            Target::File(path) if offset == self.len()? => {
                self.files.modify_contents(&path, range, |disk| disk.append(&path, data))
            }
            Target::File(path) => {
                self.files.modify_contents(&path, range, |disk| disk.write_at(&path, offset, data))
            }
            Target::Unlinked(contents) => {
                let mut contents = contents.borrow_mut();
                let len = contents.len().max(end as usize);
                contents.resize(len, 0);
                contents[range].copy_from_slice(data);
                Ok(0)
            }
            Target::Dir(_) | Target::Random => Ok(0),
        }
    }

    pub(super) fn set_len(&self, len: i64) -> Result {
        self.begin_write(EINVAL)?;
        let (len, current) = (non_negative(len)?, self.len()?);
        match self.target() {
            _ if len > current => self.write_at(len - 1, &[0]),
            Target::File(path) if len < current => {
                self.files.modify_contents(&path, 0..0, |disk| disk.truncate(&path, len))
            }
            Target::Unlinked(contents) => {
                contents.borrow_mut().truncate(len as usize);
                Ok(0)
            }
            _ => Ok(0),
        }
    }

    /// Implements `fallocate` for a range that ends at `end`.
    pub(super) fn allocate(&self, mode: c_int, end: i64) -> Result {
        self.begin_write(EBADF)?;
        match (mode, non_negative(end)?) {
            (0, end) if end > self.len()? => self.write_at(end - 1, &[0]),
            (0 | libc::FALLOC_FL_KEEP_SIZE, _) => Ok(0),
            _ => Err(Errno(libc::EOPNOTSUPP)),
        }
    }

    pub(super) fn sync(&self) -> Result {
        self.files.thread.wait_for_disk();
        let system = self.files.system;
        match self.target() {
            Target::File(path) => {
                let is_new =
                    system.syncs_new_names && !system.durable_files.borrow().contains(&*path);
                self.files.sync(Some(&path), is_new.then(|| parent_dir(&path)))?;
                if is_new {
                    system.durable_files.borrow_mut().insert(path.to_string());
                }
                Ok(0)
            }
            Target::Dir(path) => self.files.sync(None, Some(&path)),
            Target::Unlinked(_) | Target::Random => Ok(0),
        }
    }

    /// Implements `mmap`. `map` performs the real call on the descriptor that it is given.
    pub(super) fn map(
        &self,
        len: usize,
        protection: c_int,
        flags: c_int,
        map: impl FnOnce(RawFd) -> Result,
    ) -> Result {
        let (thread, system) = (self.files.thread, self.files.system);
        let (is_shared, access) = (flags & libc::MAP_SHARED != 0, self.flags() & libc::O_ACCMODE);
        if access == libc::O_WRONLY
            || access == libc::O_RDONLY && is_shared && protection & libc::PROT_WRITE != 0
        {
            return Err(Errno(libc::EACCES));
        }
        thread.wait_for_disk();
        let Target::File(path) = self.target() else {
            let what = "the node mapped a file without a name into memory (`mmap`)";
            return Err(thread.process().unsupported_engine(what));
        };
        let mut caches = system.caches.borrow_mut();
        let cache = match caches.entry(path.to_string()) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let contents = self.files.read(|disk| disk.read(&path))?;
                entry.insert(PageCache::new(&contents.unwrap_or_default())?)
            }
        };
        // `mprotect` can make the mapping writable later.
        cache.is_writable |= is_shared && access == libc::O_RDWR;
        let address = map(cache.memory.as_raw_fd())?;
        system.mappings.borrow_mut().push((address..address + len, Rc::clone(&self.open)));
        Ok(address)
    }

    /// Implements `flock`. A node is one process, so only its own descriptions of a file conflict.
    pub(super) fn lock(&self, operation: c_int) -> Result {
        let (thread, wanted) = (self.files.thread, operation & !libc::LOCK_NB);
        if ![libc::LOCK_SH, libc::LOCK_EX, libc::LOCK_UN].contains(&wanted) {
            return Err(Errno(EINVAL));
        }
        self.open.lock.set(libc::LOCK_UN);
        let conflicts = |other: &Rc<OpenFile>| {
            let locks = [wanted, other.lock.get()];
            locks.contains(&libc::LOCK_EX) && !locks.contains(&libc::LOCK_UN)
        };
        while let Target::File(path) = self.target()
            && self.files.descriptions_of(&path).iter().any(conflicts)
        {
            if operation & libc::LOCK_NB != 0 || thread.process().node.has_exited() {
                return Err(Errno(libc::EWOULDBLOCK));
            }
            thread.sleep(thread.process().clock.after(MILLISECOND));
        }
        self.open.lock.set(wanted);
        Ok(0)
    }

    /// Fills in `entry` with the next name in the directory. Returns a pointer to it that is valid
    /// until the next call, or `None` at the end.
    pub(super) fn next_entry(&self, mut entry: dirent64) -> Result<Option<*mut dirent64>> {
        let Target::Dir(dir) = self.target() else { return Err(Errno(ENOTDIR)) };
        let mut entries = self.open.entries.borrow_mut();
        if entries.is_none() {
            *entries = Some(self.files.list(&dir)?);
        }
        let Some((name, is_dir)) = entries.as_mut().and_then(Vec::pop) else { return Ok(None) };
        (entry.d_ino, entry.d_reclen) = (1, size_of::<dirent64>() as u16);
        entry.d_type = if is_dir { libc::DT_DIR } else { libc::DT_REG };
        entry.d_name.iter_mut().zip(name.bytes()).for_each(|(out, byte)| *out = byte as _);
        Ok(Some(&raw mut **self.open.entry.borrow_mut().insert(Box::new(entry))))
    }
}

fn non_negative(offset: i64) -> Result<u64> {
    u64::try_from(offset).map_err(|_| Errno(EINVAL))
}
