//! The calls that take a path.
//!
//! A path below [`MOUNT_POINT`](crate::volumes::MOUNT_POINT) belongs to the node's own
//! [file system](squall_posix::fs). The module
//! [`read_only_files`](crate::kernel::objects::read_only_files) handles all others.

use libc::*;
use squall_posix::fs::{Directory, Entry, FileKind, Follow, InodeId, Place};
use squall_system::Nanos;
use squall_system::options::SECOND;

use super::check_flags;
use super::exec::Executable;
use super::files::file_system_status;
use crate::abi::{Address, Fd, FileSystemStat, Pointer, Stat, Time, Timespec, Timeval};
use crate::kernel::objects::descriptor::Object;
use crate::kernel::objects::disk::Continuation;
use crate::kernel::objects::pseudo_files::visible_path;
use crate::kernel::{Attempt, Break, Call, CallResult, Kernel, errno};

/// The number of times that one path can leave the node's own file system.
const MAX_CROSSINGS: u32 = 40;

/// The ID with which `chown` leaves the owner or the group as it is.
const UNCHANGED_ID: u32 = u32::MAX;

/// The times of a file to set. `None` leaves a time as it is.
#[derive(Clone, Copy)]
struct Times {
    accessed: Option<Nanos>,
    modified: Option<Nanos>,
}

/// Resolving paths.
impl Kernel {
    fn directory(&self, call: Call, fd: Fd) -> CallResult<Directory> {
        if fd == AT_FDCWD {
            // The first program of a process is located before the process exists.
            let process = self.processes.get(&call.process).ok_or(Break::Errno(ENOENT))?;
            return Ok(process.working_directory.clone());
        }
        match &self.description(call, fd)?.borrow().object {
            Object::ReadOnly(file) => Ok(Directory::Host(file.path.clone())),
            Object::File(file) => Ok(Directory::Own(self.fs.hold(file.inode()))),
            _ => errno(ENOTDIR),
        }
    }

    /// Returns the absolute path of a directory, unless it has been removed.
    pub(crate) fn directory_path(&self, directory: &Directory) -> Option<String> {
        match directory {
            Directory::Own(handle) => Some(visible_path(&self.fs.path(handle.inode())?).to_owned()),
            Directory::Host(path) => Some(path.clone()),
        }
    }

    /// Reads a path from the caller's memory, and locates it.
    fn place(&self, call: Call, directory: Fd, path: Address, follow: Follow) -> CallResult<Place> {
        self.locate(call, directory, &call.memory.read_string(path)?, follow)
    }

    /// Like [`place`](Self::place), for a call that takes `AT_EMPTY_PATH` and `AT_SYMLINK_NOFOLLOW`.
    fn place_with_flags(
        &self,
        call: Call,
        directory: Fd,
        path: Address,
        flags: i32,
    ) -> CallResult<Place> {
        let path = call.memory.read_string(path)?;
        if !path.is_empty() || flags & AT_EMPTY_PATH == 0 {
            return self.locate(call, directory, &path, Follow::for_flags(flags));
        }
        self.place_of(call, directory)
    }

    /// Returns the file that a descriptor refers to.
    fn place_of(&self, call: Call, fd: Fd) -> CallResult<Place> {
        Ok(match self.directory(call, fd)? {
            Directory::Own(handle) => Place::Own(Entry::of(handle.inode())),
            Directory::Host(path) => Place::Host(path),
        })
    }

    /// Resolves a path, whose symbolic links may lead into and out of the node's own file system.
    pub(crate) fn locate(
        &self,
        call: Call,
        directory: Fd,
        path: &[u8],
        follow: Follow,
    ) -> CallResult<Place> {
        let path = std::str::from_utf8(path).or(errno(EILSEQ))?;
        let start = if path.starts_with('/') {
            Directory::root()
        } else {
            self.directory(call, directory)?
        };

        let mut place = self.fs.resolve(&start, path, follow)?;
        for _ in 0..MAX_CROSSINGS {
            let Place::Host(path) = &place else { return Ok(place) };
            let resolved = self.resolve_path(call, path, follow == Follow::Yes)?;
            place = self.fs.resolve(&Directory::root(), &resolved, follow)?;
            if matches!(&place, Place::Host(path) if *path == resolved) {
                return Ok(place);
            }
        }
        errno(ELOOP)
    }

    /// Returns the entry at a place that a call is about to change or remove.
    fn changeable(&self, call: Call, place: Place) -> CallResult<Entry> {
        match place {
            Place::Own(entry) => Ok(entry),
            Place::Host(path) => {
                self.read_only_status(call, &path)?;
                self.refuse_change(&path)
            }
        }
    }

    /// Returns the entry at a place where a call is about to create a name.
    fn creatable(&self, call: Call, place: Place) -> CallResult<Entry> {
        match place {
            Place::Own(entry) => Ok(entry),
            Place::Host(path) if self.read_only_status(call, &path).is_ok() => errno(EEXIST),
            Place::Host(path) => {
                let parent = path.rsplit_once('/').map_or("", |(parent, _)| parent);
                self.read_only_status(call, if parent.is_empty() { "/" } else { parent })?;
                self.refuse_change(&path)
            }
        }
    }

    fn status_at(&self, call: Call, place: &Place) -> CallResult<Stat> {
        match place {
            Place::Host(path) => self.read_only_status(call, path),
            Place::Own(entry) => Ok(self.file_status(entry.inode()?)),
        }
    }

    /// Returns the inode at a path, or `None` if the file is outside the node's own file system.
    pub(super) fn find_inode(&self, call: Call, path: &[u8]) -> CallResult<Option<InodeId>> {
        match self.locate(call, AT_FDCWD, path, Follow::Yes)? {
            Place::Host(path) => self.read_only_status(call, &path).and(Ok(None)),
            Place::Own(entry) => Ok(Some(entry.inode()?)),
        }
    }

    /// Opens a file for `execve`.
    pub(super) fn open_executable(&mut self, call: Call, path: &[u8]) -> CallResult<Executable> {
        // A program that the machine's `/tmp` lacks may be installed in the host's.
        let name = String::from_utf8_lossy(path);
        if name.starts_with("/tmp/")
            && self.find_inode(call, path).is_err()
            && std::path::Path::new(&*name).is_file()
        {
            self.host_files.reveal(&name);
        }

        let place = self.locate(call, AT_FDCWD, path, Follow::Yes)?;
        let status = self.status_at(call, &place)?;
        if !status.has_type(S_IFREG) || status.mode & 0o111 == 0 {
            return errno(EACCES);
        }

        Ok(match place {
            Place::Host(path) => {
                let (file, host_path) = self.host_files.open(&path)?;
                Executable { path, file, host_path: Some(host_path) }
            }
            Place::Own(_) => Executable {
                path: self.fs.path(status.inode).unwrap_or_default(),
                file: self.fs.memory(status.inode)?.try_clone()?,
                host_path: None,
            },
        })
    }
}

/// Inspecting and opening files.
impl Kernel {
    pub(super) fn sys_faccessat2(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        mode: i32,
        flags: i32,
    ) -> CallResult {
        check_flags(mode, R_OK | W_OK | X_OK)?;
        check_flags(flags, AT_EACCESS | AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW)?;
        match self.place_with_flags(call, directory, path, flags)? {
            Place::Host(path) => self.read_only_access(call, &path, mode),
            Place::Own(entry) => Ok(self.fs.check_access(entry.inode()?, mode).map(|()| 0)?),
        }
    }

    pub(super) fn sys_readlinkat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        buffer: Address,
        capacity: i32,
    ) -> CallResult {
        let mut target = match self.place(call, directory, path, Follow::No)? {
            _ if capacity <= 0 => return errno(EINVAL),
            Place::Host(path) => self.read_only_link(call, &path)?,
            Place::Own(entry) => match self.fs.kind(entry.inode()?) {
                FileKind::Symlink(target) => target.as_bytes().to_vec(),
                _ => return errno(EINVAL),
            },
        };

        target.truncate(capacity as usize);
        call.memory.write_bytes(buffer, &target)?;
        Ok(target.len() as u64)
    }

    pub(super) fn sys_newfstatat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        result: Pointer<Stat>,
        flags: i32,
    ) -> CallResult {
        if flags & AT_EMPTY_PATH != 0
            && directory != AT_FDCWD
            && (path == 0 || call.memory.read_bytes(path, 1)? == [0])
        {
            return self.sys_fstat(call, directory, result);
        }

        let place = self.place_with_flags(call, directory, path, flags)?;
        let status = self.status_at(call, &place)?;
        call.memory.write(result, &status)?;

        // The loader looks for directories such as `../lib`, and may find unrelated ones.
        match place {
            Place::Host(path)
                if status.has_type(S_IFDIR) && self.host_files.is_relocated(&path) =>
            {
                Err(Break::Free(0))
            }
            _ => Ok(0),
        }
    }

    pub(super) fn sys_statfs(
        &mut self,
        call: Call,
        path: Address,
        result: Pointer<FileSystemStat>,
    ) -> CallResult {
        self.status_at(call, &self.place(call, AT_FDCWD, path, Follow::Yes)?)?;
        call.memory.write(result, &file_system_status())?;
        Ok(0)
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
        match self.place(call, directory, path, Follow::for_open(flags))? {
            _ if flags & O_TMPFILE == O_TMPFILE => errno(EOPNOTSUPP),
            Place::Host(path) => self.open_read_only(call, &path, flags),
            Place::Own(entry) => {
                let change = self.fs.open(&entry, flags, mode & !self.process(call).umask)?;
                self.request_change(call, change, Continuation::Open { flags })
            }
        }
    }

    pub(super) fn sys_getcwd(&mut self, call: Call, buffer: Address, capacity: u64) -> CallResult {
        let path = self.directory_path(&self.process(call).working_directory);
        let path = path.ok_or(Break::Errno(ENOENT))? + "\0";
        if path.len() as u64 > capacity {
            return errno(ERANGE);
        }

        call.memory.write_bytes(buffer, path.as_bytes())?;
        Ok(path.len() as u64)
    }

    pub(super) fn sys_chdir(&mut self, call: Call, path: Address) -> CallResult {
        self.change_directory(call, self.place(call, AT_FDCWD, path, Follow::Yes)?)
    }

    pub(super) fn sys_fchdir(&mut self, call: Call, fd: Fd) -> CallResult {
        self.change_directory(call, self.place_of(call, fd)?)
    }

    fn change_directory(&mut self, call: Call, place: Place) -> CallResult {
        let status = self.status_at(call, &place)?;
        let directory = match place {
            _ if !status.has_type(S_IFDIR) => return errno(ENOTDIR),
            Place::Host(path) => Directory::Host(path),
            Place::Own(_) => {
                self.fs.check_access(status.inode, X_OK)?;
                Directory::Own(self.fs.hold(status.inode))
            }
        };

        self.process_mut(call).working_directory = directory;
        Ok(0)
    }
}

/// Changing names.
impl Kernel {
    /// Creates the name of a Unix socket. If that needs the disk, the call is handled again once
    /// the name exists, and then gets its inode.
    pub(super) fn create_socket_node(&mut self, call: Call, path: &[u8]) -> CallResult<InodeId> {
        let entry = self.creatable(call, self.locate(call, AT_FDCWD, path, Follow::Never)?)?;
        if call.attempt == Attempt::Changed {
            return Ok(entry.inode()?);
        }

        let change = self.fs.create(&entry, FileKind::Socket, 0o777 & !self.process(call).umask)?;
        let next =
            if change.effects().is_empty() { Continuation::Result } else { Continuation::Resume };
        self.request_change(call, change, next)
    }

    fn create(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        kind: FileKind,
        mode: u32,
    ) -> CallResult {
        let entry = self.creatable(call, self.place(call, directory, path, Follow::Never)?)?;
        self.request_change(call, self.fs.create(&entry, kind, mode)?, Continuation::Success)
    }

    pub(super) fn sys_mkdirat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        mode: u32,
    ) -> CallResult {
        let mode = mode & 0o1777 & !self.process(call).umask;
        self.create(call, directory, path, FileKind::Directory, mode)
    }

    pub(super) fn sys_mknodat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        mode: u32,
    ) -> CallResult {
        let kind = match mode & S_IFMT {
            0 | S_IFREG => FileKind::Regular,
            S_IFIFO => FileKind::Fifo,
            S_IFSOCK => FileKind::Socket,
            _ => return errno(EPERM),
        };
        self.create(call, directory, path, kind, mode & !self.process(call).umask)
    }

    pub(super) fn sys_symlink(&mut self, call: Call, target: Address, path: Address) -> CallResult {
        self.sys_symlinkat(call, target, AT_FDCWD, path)
    }

    pub(super) fn sys_symlinkat(
        &mut self,
        call: Call,
        target: Address,
        directory: Fd,
        path: Address,
    ) -> CallResult {
        let target = String::from_utf8(call.memory.read_string(target)?).or(errno(EILSEQ))?;
        self.create(call, directory, path, FileKind::Symlink(target.into()), 0o777)
    }

    pub(super) fn sys_unlinkat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        flags: i32,
    ) -> CallResult {
        check_flags(flags, AT_REMOVEDIR)?;
        let entry = self.changeable(call, self.place(call, directory, path, Follow::Never)?)?;
        let change = self.fs.remove(&entry, flags == AT_REMOVEDIR)?;
        self.request_change(call, change, Continuation::Success)
    }

    pub(super) fn sys_rename(&mut self, call: Call, from: Address, to: Address) -> CallResult {
        self.sys_renameat2(call, AT_FDCWD, from, AT_FDCWD, to, 0)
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
        let from = self.place(call, from_directory, from, Follow::Never)?;
        let change = match (from, self.place(call, to_directory, to, Follow::Never)?) {
            (Place::Own(from), Place::Own(to)) => self.fs.rename(&from, &to, flags)?,
            (Place::Host(_), Place::Host(_)) => return errno(EROFS),
            _ => return errno(EXDEV),
        };
        self.request_change(call, change, Continuation::Success)
    }

    pub(super) fn sys_link(&mut self, call: Call, from: Address, to: Address) -> CallResult {
        self.sys_linkat(call, AT_FDCWD, from, AT_FDCWD, to, 0)
    }

    pub(super) fn sys_linkat(
        &mut self,
        call: Call,
        from_directory: Fd,
        from: Address,
        to_directory: Fd,
        to: Address,
        flags: i32,
    ) -> CallResult {
        check_flags(flags, AT_SYMLINK_FOLLOW)?;
        let follow = if flags == 0 { Follow::No } else { Follow::Yes };
        let from = self.place(call, from_directory, from, follow)?;
        self.status_at(call, &from)?;

        let to = self.creatable(call, self.place(call, to_directory, to, Follow::Never)?)?;
        let Place::Own(from) = from else { return errno(EXDEV) };
        self.request_change(call, self.fs.link(from.inode()?, &to)?, Continuation::Success)
    }
}

/// Changing lengths, permissions, owners and times.
impl Kernel {
    pub(super) fn sys_truncate(&mut self, call: Call, path: Address, len: i64) -> CallResult {
        let len = u64::try_from(len).or(errno(EINVAL))?;
        let inode =
            self.changeable(call, self.place(call, AT_FDCWD, path, Follow::Yes)?)?.inode()?;
        let change = self.fs.resize(inode, len)?;
        self.fs.check_access(inode, W_OK)?;
        self.request_change(call, change, Continuation::Success)
    }

    pub(super) fn sys_fchmodat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        mode: u32,
    ) -> CallResult {
        let entry = self.changeable(call, self.place(call, directory, path, Follow::Yes)?)?;
        let change = self.fs.set_permissions(entry.inode()?, mode)?;
        self.request_change(call, change, Continuation::Success)
    }

    pub(super) fn sys_fchown(&mut self, call: Call, fd: Fd, user: u32, group: u32) -> CallResult {
        self.description(call, fd)?;
        self.keep_owner(user, group)
    }

    pub(super) fn sys_fchownat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        user: u32,
        group: u32,
        flags: i32,
    ) -> CallResult {
        self.changeable(call, self.place_with_flags(call, directory, path, flags)?)?.inode()?;
        self.keep_owner(user, group)
    }

    pub(super) fn sys_utime(
        &mut self,
        call: Call,
        path: Address,
        seconds: Pointer<[u64; 2]>,
    ) -> CallResult {
        let times = call.memory.read_optional(seconds)?.map(|[accessed, modified]| Times {
            accessed: Some(accessed.saturating_mul(SECOND)),
            modified: Some(modified.saturating_mul(SECOND)),
        });
        self.set_times(call, self.place(call, AT_FDCWD, path, Follow::Yes)?, times)
    }

    pub(super) fn sys_futimesat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        times: Pointer<[Timeval; 2]>,
    ) -> CallResult {
        let convert = |time: Timeval| time.to_nanos().map(Some).ok_or(Break::Errno(EINVAL));
        let times = match call.memory.read_optional(times)? {
            Some([accessed, modified]) => {
                Some(Times { accessed: convert(accessed)?, modified: convert(modified)? })
            }
            None => None,
        };

        self.set_times(call, self.place(call, directory, path, Follow::Yes)?, times)
    }

    pub(super) fn sys_utimensat(
        &mut self,
        call: Call,
        directory: Fd,
        path: Address,
        times: Pointer<[Timespec; 2]>,
        flags: i32,
    ) -> CallResult {
        check_flags(flags, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW)?;
        let convert = |time: Timespec| match time.nanoseconds {
            UTIME_OMIT => Ok(None),
            UTIME_NOW => Ok(Some(self.wall_time())),
            _ => time.to_nanos().map(Some).ok_or(Break::Errno(EINVAL)),
        };

        let times = match call.memory.read_optional(times)? {
            Some([accessed, modified]) => {
                Some(Times { accessed: convert(accessed)?, modified: convert(modified)? })
            }
            None => None,
        };

        let place = match path {
            0 => self.place_of(call, directory)?,
            _ => self.place_with_flags(call, directory, path, flags)?,
        };
        self.set_times(call, place, times)
    }

    /// Sets a file's times, or sets both to the current time if `times` is `None`.
    fn set_times(&mut self, call: Call, place: Place, times: Option<Times>) -> CallResult {
        let now = self.wall_time();
        let times = times.unwrap_or(Times { accessed: Some(now), modified: Some(now) });

        let inode = self.changeable(call, place)?.inode()?;
        self.fs.set_times(inode, times.accessed, times.modified, now)?;
        Ok(0)
    }

    /// Returns the result of a `chown`. Without privileges, a program can't give its files away.
    fn keep_owner(&self, user: u32, group: u32) -> CallResult {
        let is_kept = |id| id == self.user || id == UNCHANGED_ID;
        if is_kept(user) && is_kept(group) { Ok(0) } else { errno(EPERM) }
    }
}
