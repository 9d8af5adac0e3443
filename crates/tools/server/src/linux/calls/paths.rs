//! The calls that take a path.
//!
//! A path below [`MOUNT_POINT`] belongs to the node's own file system. The module
//! [`outside`](crate::linux::outside) handles all others.

use std::rc::Rc;

use libc::*;

use super::exec::Executable;
use super::files::file_system_status;
use crate::linux::abi::{Address, Fd, FileSystemStat, Pointer, Stat};
use crate::linux::descriptor::{Object, OpenFile};
use crate::linux::disk::Continuation;
use crate::linux::fs::{Change, MOUNT_POINT, ROOT};
use crate::linux::journal::{Entry, InodeId, Record};
use crate::linux::kernel::{Attempt, Break, Call, CallResult, Kernel, Wait, errno};
use crate::linux::outside::open_on_host;
use crate::linux::special::visible_path;

/// The maximum length of a path in the node's own file system. The simulated disk limits its paths.
const MAX_PATH_BYTES: usize = 900;

/// The location that a path refers to.
enum Place {
    /// A resolved path outside the node's own file system.
    Host(String),
    /// A name in the node's own file system, with its inode if it exists.
    Own(Entry, Option<InodeId>),
}

impl Kernel {
    fn directory_path(&self, call: Call, fd: Fd) -> CallResult<String> {
        if fd == AT_FDCWD {
            return Ok(self.process(call).working_directory.clone());
        }
        match &self.description(call, fd)?.borrow().object {
            Object::Outside(file) => Ok(file.path.clone()),
            Object::File(file) => self.file_path(file).ok_or(Break::Errno(ENOENT)),
            _ => errno(ENOTDIR),
        }
    }

    /// Makes a path that may be relative to a directory descriptor absolute.
    fn absolute(&self, call: Call, directory: Fd, path: &[u8]) -> CallResult<String> {
        match std::str::from_utf8(path) {
            _ if path.len() >= PATH_MAX as usize => errno(ENAMETOOLONG),
            Ok("") => errno(ENOENT),
            Ok(path) if path.starts_with('/') => Ok(path.to_owned()),
            Ok(path) => Ok(format!("{}/{path}", self.directory_path(call, directory)?)),
            Err(_) => errno(EILSEQ),
        }
    }

    /// Reads a path from the caller's memory, and locates it.
    fn place(&self, call: Call, directory: Fd, path: Address, follows: bool) -> CallResult<Place> {
        let path = self.absolute(call, directory, &call.memory.read_string(path)?)?;
        self.locate(call, &path, follows)
    }

    fn locate(&self, call: Call, path: &str, follows: bool) -> CallResult<Place> {
        let resolved = normalize(&self.resolve_path(call, path, follows)?);
        let own = resolved.strip_prefix(MOUNT_POINT);
        let Some(own) = own.filter(|rest| rest.is_empty() || rest.starts_with('/')) else {
            return Ok(Place::Host(resolved));
        };
        if own.len() > MAX_PATH_BYTES {
            return errno(ENAMETOOLONG);
        }
        let mut entry = (ROOT, String::new());
        let mut inode = Some(ROOT);
        for name in own.split('/').skip(1) {
            entry = (inode.ok_or(Break::Errno(ENOENT))?, name.to_owned());
            if !self.fs.inode(entry.0).is_directory() {
                return errno(ENOTDIR);
            }
            inode = self.fs.find(&entry);
        }
        Ok(Place::Own(entry, inode))
    }

    /// Resolves a path that a call is about to create, change or remove.
    fn changeable(
        &self,
        call: Call,
        directory: Fd,
        path: Address,
    ) -> CallResult<(Entry, Option<InodeId>)> {
        match self.place(call, directory, path, false)? {
            Place::Own(entry, inode) if entry.0 != ROOT || inode.is_some() => Ok((entry, inode)),
            _ => errno(EROFS),
        }
    }

    fn existing(&self, call: Call, directory: Fd, path: Address) -> CallResult<(Entry, InodeId)> {
        let (entry, inode) = self.changeable(call, directory, path)?;
        Ok((entry, inode.ok_or(Break::Errno(ENOENT))?))
    }

    fn record(&mut self, call: Call, record: Record) -> CallResult {
        self.request_change(call, Change::Metadata(record), Continuation::Return(0))
    }

    fn status_at(&self, call: Call, place: &Place) -> CallResult<Stat> {
        match place {
            Place::Host(path) => self.outside_status(call, path),
            Place::Own(_, inode) => Ok(self.file_status(inode.ok_or(Break::Errno(ENOENT))?)),
        }
    }

    /// Returns the inode at a path, or `None` if the file is outside the node's own file system.
    pub(super) fn find_inode(&self, call: Call, path: &[u8]) -> CallResult<Option<InodeId>> {
        match self.locate(call, &self.absolute(call, AT_FDCWD, path)?, true)? {
            Place::Host(path) => self.outside_status(call, &path).and(Ok(None)),
            Place::Own(_, inode) => inode.map(Some).ok_or(Break::Errno(ENOENT)),
        }
    }

    /// Creates a file of any type. The call is handled again once the file exists, and then gets
    /// its inode.
    pub(super) fn create_node(
        &mut self,
        call: Call,
        path: &[u8],
        mode: u32,
    ) -> CallResult<InodeId> {
        let path = self.absolute(call, AT_FDCWD, path)?;
        self.create_at(call, &path, mode)
    }

    fn create_at(&mut self, call: Call, path: &str, mode: u32) -> CallResult<InodeId> {
        let entry = match self.locate(call, path, false)? {
            Place::Own(_, Some(inode)) if call.attempt == Attempt::Changed => return Ok(inode),
            Place::Host(path) if self.outside_status(call, &path).is_ok() => return errno(EEXIST),
            Place::Own(_, Some(_)) => return errno(EEXIST),
            Place::Host(_) | Place::Own((ROOT, _), None) => return errno(EROFS),
            Place::Own(entry, None) => entry,
        };
        let record = self.fs.creation(entry.clone(), mode & !self.process(call).umask);
        match self.request_change(call, Change::Metadata(record), Continuation::Return(0)) {
            Err(wait @ Break::Wait(Wait::Change, _)) => {
                self.resume_after_change();
                Err(wait)
            }
            result => result.and_then(|_| self.fs.find(&entry).ok_or(Break::Errno(ENOENT))),
        }
    }

    /// Opens a file for `execve`.
    pub(super) fn open_executable(&self, call: Call, path: &[u8]) -> CallResult<Executable> {
        let path = self.absolute(call, AT_FDCWD, path)?;
        let place = self.locate(call, &path, true)?;
        let status = self.status_at(call, &place)?;
        if !status.has_type(S_IFREG) || status.mode & 0o111 == 0 {
            return errno(EACCES);
        }
        Ok(match place {
            Place::Host(path) => Executable { file: open_on_host(&path)?, path, is_on_host: true },
            Place::Own(..) => Executable {
                path: normalize(&self.resolve_path(call, &path, true)?),
                file: self.fs.inode(status.inode).cache.try_clone()?,
                is_on_host: false,
            },
        })
    }

    pub(super) fn sys_access(&mut self, call: Call, path: Address, mode: i32) -> CallResult {
        self.sys_faccessat(call, AT_FDCWD, path, mode)
    }

    pub(super) fn sys_faccessat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        mode: i32,
    ) -> CallResult {
        match self.place(call, directory, path, true)? {
            Place::Host(path) => self.outside_access(call, &path, mode),
            own if self.status_at(call, &own)?.mode & 0o111 == 0 && mode & X_OK != 0 => {
                errno(EACCES)
            }
            Place::Own(..) => Ok(0),
        }
    }

    pub(super) fn sys_readlink(
        &mut self,
        call: Call,
        path: Address,
        buffer: Address,
        capacity: i32,
    ) -> CallResult {
        self.sys_readlinkat(call, AT_FDCWD, path, buffer, capacity)
    }

    pub(super) fn sys_readlinkat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        buffer: Address,
        capacity: i32,
    ) -> CallResult {
        let mut target = match self.place(call, directory, path, false)? {
            _ if capacity <= 0 => return errno(EINVAL),
            Place::Host(path) => self.outside_link(call, &path)?,
            Place::Own(_, Some(_)) => return errno(EINVAL),
            Place::Own(_, None) => return errno(ENOENT),
        };
        target.truncate(capacity as usize);
        call.memory.write_bytes(buffer, &target)?;
        Ok(target.len() as u64)
    }

    pub(super) fn sys_stat(
        &mut self,
        call: Call,
        path: Address,
        result: Pointer<Stat>,
    ) -> CallResult {
        self.sys_newfstatat(call, AT_FDCWD, path, result, 0)
    }

    pub(super) fn sys_lstat(
        &mut self,
        call: Call,
        path: Address,
        result: Pointer<Stat>,
    ) -> CallResult {
        self.sys_newfstatat(call, AT_FDCWD, path, result, AT_SYMLINK_NOFOLLOW)
    }

    pub(super) fn sys_newfstatat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        result: Pointer<Stat>,
        flags: i32,
    ) -> CallResult {
        if flags & AT_EMPTY_PATH != 0 && (path == 0 || call.memory.read_bytes(path, 1)? == [0]) {
            return self.sys_fstat(call, directory, result);
        }
        let place = self.place(call, directory, path, flags & AT_SYMLINK_NOFOLLOW == 0)?;
        call.memory.write(result, &self.status_at(call, &place)?)?;
        Ok(0)
    }

    pub(super) fn sys_statfs(
        &mut self,
        call: Call,
        path: Address,
        result: Pointer<FileSystemStat>,
    ) -> CallResult {
        self.status_at(call, &self.place(call, AT_FDCWD, path, true)?)?;
        call.memory.write(result, &file_system_status())?;
        Ok(0)
    }

    pub(super) fn sys_open(
        &mut self,
        call: Call,
        path: Address,
        flags: i32,
        mode: u32,
    ) -> CallResult {
        self.sys_openat(call, AT_FDCWD, path, flags, mode)
    }

    pub(super) fn sys_creat(&mut self, call: Call, path: Address, mode: u32) -> CallResult {
        self.sys_openat(call, AT_FDCWD, path, O_CREAT | O_WRONLY | O_TRUNC, mode)
    }

    pub(super) fn sys_openat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        flags: i32,
        mode: u32,
    ) -> CallResult {
        let has = |flag: i32| flags & flag == flag;
        let is_new = call.attempt == Attempt::Changed;
        let id = match self.place(call, directory, path, !has(O_NOFOLLOW))? {
            _ if has(O_TMPFILE) => return errno(EOPNOTSUPP),
            Place::Host(path) => return self.open_outside(call, &path, flags),
            Place::Own(_, None) if !has(O_CREAT) => return errno(ENOENT),
            Place::Own((ROOT, _), None) => return errno(EROFS),
            Place::Own(entry, None) => {
                let mode = S_IFREG | mode & 0o7777 & !self.process(call).umask;
                let change = Change::Metadata(self.fs.creation(entry, mode));
                return self.request_change(call, change, Continuation::Resume);
            }
            Place::Own(_, Some(_)) if has(O_CREAT | O_EXCL) && !is_new => return errno(EEXIST),
            Place::Own(_, Some(id)) => id,
        };
        let inode = self.fs.inode(id);
        match inode.mode & S_IFMT {
            S_IFDIR if flags & O_ACCMODE != O_RDONLY => return errno(EISDIR),
            S_IFDIR => {}
            _ if has(O_DIRECTORY) => return errno(ENOTDIR),
            S_IFIFO => return self.open_fifo(call, id, flags),
            S_IFSOCK => return errno(ENXIO),
            _ if has(O_TRUNC) && inode.len > 0 => {
                return self.resize(call, id, 0, Continuation::Resume);
            }
            _ => {}
        }
        let file =
            OpenFile { inode: id, offset: 0, listed: None, _handle: Rc::clone(&inode.handle) };
        self.install(call, Object::File(file), flags)
    }

    pub(super) fn sys_mkdir(&mut self, call: Call, path: Address, mode: u32) -> CallResult {
        self.sys_mkdirat(call, AT_FDCWD, path, mode)
    }

    pub(super) fn sys_mkdirat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        mode: u32,
    ) -> CallResult {
        let path = self.absolute(call, directory, &call.memory.read_string(path)?)?;
        self.create_at(call, &path, S_IFDIR | mode & 0o1777).and(Ok(0))
    }

    pub(super) fn sys_mknod(&mut self, call: Call, path: Address, mode: u32) -> CallResult {
        self.sys_mknodat(call, AT_FDCWD, path, mode)
    }

    pub(super) fn sys_mknodat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        mode: u32,
    ) -> CallResult {
        let path = self.absolute(call, directory, &call.memory.read_string(path)?)?;
        match mode & S_IFMT {
            0 => self.create_at(call, &path, S_IFREG | mode).and(Ok(0)),
            S_IFREG | S_IFIFO | S_IFSOCK => self.create_at(call, &path, mode).and(Ok(0)),
            _ => errno(EPERM),
        }
    }

    /// Checks that `entry` may be removed or replaced by a call that expects a directory or a file.
    fn check_removal(&self, entry: &Entry, inode: InodeId, is_directory: bool) -> CallResult<()> {
        let inode = self.fs.inode(inode);
        match (inode.is_directory(), is_directory) {
            (true, false) => errno(EISDIR),
            (false, true) => errno(ENOTDIR),
            _ if !inode.entries.is_empty() => errno(ENOTEMPTY),
            _ if entry.0 == ROOT => errno(EBUSY),
            _ => Ok(()),
        }
    }

    pub(super) fn sys_unlink(&mut self, call: Call, path: Address) -> CallResult {
        self.sys_unlinkat(call, AT_FDCWD, path, 0)
    }

    pub(super) fn sys_rmdir(&mut self, call: Call, path: Address) -> CallResult {
        self.sys_unlinkat(call, AT_FDCWD, path, AT_REMOVEDIR)
    }

    pub(super) fn sys_unlinkat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        flags: i32,
    ) -> CallResult {
        let (entry, inode) = self.existing(call, directory, path)?;
        self.check_removal(&entry, inode, flags & AT_REMOVEDIR != 0)?;
        self.record(call, Record::Unlink { entry })
    }

    /// Checks that an inode may get a name in `directory`.
    fn check_destination(&self, inode: InodeId, directory: InodeId) -> CallResult<()> {
        if self.fs.inode(inode).is_durable() != self.fs.inode(directory).is_durable() {
            errno(EXDEV)
        } else if self.fs.path_from(inode, directory).is_some() {
            errno(EINVAL)
        } else {
            Ok(())
        }
    }

    pub(super) fn sys_rename(&mut self, call: Call, from: Address, to: Address) -> CallResult {
        self.sys_renameat2(call, AT_FDCWD, from, AT_FDCWD, to, 0)
    }

    pub(super) fn sys_renameat(
        &mut self,
        call: Call,
        from_directory: Fd,
        from: Address,
        to_directory: Fd,
        to: Address,
    ) -> CallResult {
        self.sys_renameat2(call, from_directory, from, to_directory, to, 0)
    }

    pub(super) fn sys_renameat2(
        &mut self,
        call: Call,
        from_directory: Fd,
        from: Address,
        to_directory: Fd,
        to: Address,
        flags: u32,
    ) -> CallResult {
        let (from, inode) = self.existing(call, from_directory, from)?;
        let (to, replaced) = self.changeable(call, to_directory, to)?;
        match replaced {
            _ if flags & !RENAME_NOREPLACE != 0 => return errno(EINVAL),
            _ if from.0 == ROOT => return errno(EBUSY),
            Some(_) if flags == RENAME_NOREPLACE => return errno(EEXIST),
            Some(replaced) if replaced == inode => return Ok(0),
            Some(replaced) => {
                self.check_removal(&to, replaced, self.fs.inode(inode).is_directory())?
            }
            None => {}
        }
        self.check_destination(inode, to.0)?;
        self.record(call, Record::Rename { from, to, inode })
    }

    pub(super) fn sys_link(&mut self, call: Call, from: Address, to: Address) -> CallResult {
        self.sys_linkat(call, AT_FDCWD, from, AT_FDCWD, to)
    }

    pub(super) fn sys_linkat(
        &mut self,
        call: Call,
        from_directory: Fd,
        from: Address,
        to_directory: Fd,
        to: Address,
    ) -> CallResult {
        let (_, inode) = self.existing(call, from_directory, from)?;
        let (entry, replaced) = self.changeable(call, to_directory, to)?;
        if replaced.is_some() {
            return errno(EEXIST);
        } else if self.fs.inode(inode).is_directory() {
            return errno(EPERM);
        }
        self.check_destination(inode, entry.0)?;
        self.record(call, Record::Link { entry, inode })
    }

    pub(super) fn sys_truncate(&mut self, call: Call, path: Address, len: u64) -> CallResult {
        let (_, inode) = self.existing(call, AT_FDCWD, path)?;
        self.resize(call, inode, len, Continuation::Return(0))
    }

    pub(super) fn sys_chmod(&mut self, call: Call, path: Address, mode: u32) -> CallResult {
        self.sys_fchmodat(call, AT_FDCWD, path, mode)
    }

    pub(super) fn sys_fchmodat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        mode: u32,
    ) -> CallResult {
        let (_, inode) = self.existing(call, directory, path)?;
        self.set_mode(call, inode, mode)
    }

    pub(super) fn sys_getcwd(&mut self, call: Call, buffer: Address, capacity: u64) -> CallResult {
        let path = format!("{}\0", visible_path(&self.process(call).working_directory));
        if path.len() as u64 > capacity {
            return errno(ERANGE);
        }
        call.memory.write_bytes(buffer, path.as_bytes())?;
        Ok(path.len() as u64)
    }

    pub(super) fn sys_chdir(&mut self, call: Call, path: Address) -> CallResult {
        let path = self.absolute(call, AT_FDCWD, &call.memory.read_string(path)?)?;
        self.change_directory(call, &path)
    }

    pub(super) fn sys_fchdir(&mut self, call: Call, fd: Fd) -> CallResult {
        self.change_directory(call, &self.directory_path(call, fd)?)
    }

    fn change_directory(&mut self, call: Call, path: &str) -> CallResult {
        if !self.status_at(call, &self.locate(call, path, true)?)?.has_type(S_IFDIR) {
            return errno(ENOTDIR);
        }
        self.process_mut(call).working_directory = normalize(&self.resolve_path(call, path, true)?);
        Ok(0)
    }
}

/// Removes `.`, `..` and repeated slashes from an absolute path.
fn normalize(path: &str) -> String {
    let mut names = Vec::new();
    for name in path.split('/') {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            name => names.push(name),
        }
    }
    format!("/{}", names.join("/"))
}
