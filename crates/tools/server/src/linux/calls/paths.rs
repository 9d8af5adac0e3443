//! The calls that take a path.
//!
//! A path below [`MOUNT_POINT`] belongs to the node's own file system. Any other path belongs to
//! the host, whose files the process can read but not change. Paths that would reveal the state of
//! the host, such as most of `/proc`, don't exist.

use std::rc::Rc;

use libc::*;

use super::files::FILE_SYSTEM;
use super::{errno, unsupported};
use crate::linux::descriptor::{Description, Object, OpenFile};
use crate::linux::fs::{Change, MOUNT_POINT, ROOT};
use crate::linux::journal::{Entry, InodeId, Record};
use crate::linux::kernel::{Attempt, Break, Call, CallResult, Continuation, Kernel};
use crate::linux::process::reopen_path;

/// The maximum length of a path in the node's own file system. The simulated disk limits its paths.
const MAX_PATH_BYTES: usize = 900;

const CURRENT: u64 = AT_FDCWD as u64;

/// The host's directories and files that don't exist for the process, except for [`VISIBLE`] ones.
const HIDDEN: [&str; 4] = ["/dev/", "/etc/localtime", "/proc/", "/sys/"];
const VISIBLE: [&str; 8] = [
    "/dev/null",
    "/dev/random",
    "/dev/stderr",
    "/dev/stdout",
    "/dev/urandom",
    "/dev/zero",
    "/proc/self/exe",
    "/proc/self/maps",
];

/// The location that a path refers to.
enum Place {
    Host(String),
    /// A name in the node's own file system, with its inode if it exists.
    Own(Entry, Option<InodeId>),
}

impl Kernel {
    #[allow(non_upper_case_globals, reason = "the names are libc's")]
    pub(super) fn path_call(&mut self, call: Call) -> Option<CallResult> {
        let [a, b, c, d, e, _] = call.args;
        Some(match call.number {
            SYS_open => self.open(call, (CURRENT, a), b as i32, c),
            SYS_creat => self.open(call, (CURRENT, a), O_CREAT | O_WRONLY | O_TRUNC, b),
            SYS_openat => self.open(call, (a, b), c as i32, d),
            SYS_stat => self.stat(call, (CURRENT, a), b, 0),
            SYS_lstat => self.stat(call, (CURRENT, a), b, AT_SYMLINK_NOFOLLOW as u64),
            SYS_newfstatat => self.stat(call, (a, b), c, d),
            SYS_statfs => self.return_words(b, &FILE_SYSTEM),
            SYS_access => self.inspect(call, (CURRENT, a), SYS_access, [b, 0], Ok(0)),
            SYS_faccessat => self.inspect(call, (a, b), SYS_access, [c, 0], Ok(0)),
            SYS_readlink => self.inspect(call, (CURRENT, a), SYS_readlink, [b, c], errno(EINVAL)),
            SYS_readlinkat => self.inspect(call, (a, b), SYS_readlink, [c, d], errno(EINVAL)),
            SYS_mkdir => self.make_directory(call, (CURRENT, a), b),
            SYS_mkdirat => self.make_directory(call, (a, b), c),
            SYS_unlink => self.remove(call, (CURRENT, a), false),
            SYS_rmdir => self.remove(call, (CURRENT, a), true),
            SYS_unlinkat => self.remove(call, (a, b), c as i32 & AT_REMOVEDIR != 0),
            SYS_rename => self.rename(call, (CURRENT, a), (CURRENT, b), 0),
            SYS_renameat => self.rename(call, (a, b), (c, d), 0),
            SYS_renameat2 => self.rename(call, (a, b), (c, d), e as u32),
            SYS_link => self.link(call, (CURRENT, a), (CURRENT, b)),
            SYS_linkat => self.link(call, (a, b), (c, d)),
            SYS_truncate => self
                .existing((CURRENT, a))
                .and_then(|(_, inode)| self.resize(call, inode, b, Continuation::Return(0))),
            SYS_chmod => {
                self.existing((CURRENT, a)).and_then(|(_, inode)| self.set_mode(call, inode, b))
            }
            SYS_fchmodat => {
                self.existing((a, b)).and_then(|(_, inode)| self.set_mode(call, inode, c))
            }
            SYS_chown | SYS_lchown | SYS_fchownat | SYS_utime | SYS_utimes | SYS_utimensat => Ok(0),
            SYS_getxattr | SYS_lgetxattr | SYS_fgetxattr => errno(EOPNOTSUPP),
            SYS_getcwd => self.return_working_directory(a, b),
            SYS_chdir => {
                self.absolute((CURRENT, a)).and_then(|path| self.change_directory(call, &path))
            }
            SYS_fchdir => {
                self.directory_path(a).and_then(|path| self.change_directory(call, &path))
            }
            _ => return None,
        })
    }

    fn directory_path(&self, fd: u64) -> CallResult<String> {
        if fd as i32 == AT_FDCWD {
            return Ok(self.working_directory.clone());
        }
        match &self.description(fd)?.borrow().object {
            Object::Host { path } => Ok(path.clone()),
            Object::File(file) => {
                let path = self.fs.path_from(ROOT, file.inode).ok_or(Break::Errno(ENOENT))?;
                Ok(format!("{MOUNT_POINT}{path}"))
            }
            _ => errno(ENOTDIR),
        }
    }

    /// Reads a path that may be relative to a directory descriptor, and makes it absolute.
    fn absolute(&self, (directory, address): (u64, u64)) -> CallResult<String> {
        match String::from_utf8(self.process.read_string(address)?) {
            Ok(path) if path.starts_with('/') => Ok(path),
            Ok(path) if path.is_empty() => errno(ENOENT),
            Ok(path) => Ok(format!("{}/{path}", self.directory_path(directory)?)),
            Err(_) => unsupported("a path that is not UTF-8"),
        }
    }

    fn locate(&self, path: &str) -> CallResult<Place> {
        let normal = normalize(path);
        let own = normal
            .strip_prefix(MOUNT_POINT)
            .filter(|rest| rest.is_empty() || rest.starts_with('/'));
        let Some(own) = own else {
            let is_hidden = HIDDEN.iter().any(|prefix| normal.starts_with(prefix))
                && !VISIBLE.iter().any(|prefix| normal.starts_with(prefix));
            // Only the host can resolve `..` after one of its symbolic links.
            let path = if path.starts_with(MOUNT_POINT) { normal } else { path.to_owned() };
            return if is_hidden { errno(ENOENT) } else { Ok(Place::Host(path)) };
        };
        if own.len() > MAX_PATH_BYTES {
            return errno(ENAMETOOLONG);
        }
        let (mut entry, mut inode) = ((ROOT, String::new()), Some(ROOT));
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
    fn changeable(&self, path: (u64, u64)) -> CallResult<(Entry, Option<InodeId>)> {
        match self.locate(&self.absolute(path)?)? {
            Place::Own(entry, inode) if entry.0 != ROOT || inode.is_some() => Ok((entry, inode)),
            _ => errno(EROFS),
        }
    }

    fn existing(&self, path: (u64, u64)) -> CallResult<(Entry, InodeId)> {
        let (entry, inode) = self.changeable(path)?;
        Ok((entry, inode.ok_or(Break::Errno(ENOENT))?))
    }

    fn record(&mut self, call: Call, record: Record) -> CallResult {
        self.request_change(call, Change::Metadata(record), Continuation::Return(0))
    }

    /// Runs a call that only reads, with the path as its first argument. Returns `own` for an
    /// existing file in the node's own file system.
    fn inspect(
        &mut self,
        call: Call,
        path: (u64, u64),
        number: i64,
        [b, c]: [u64; 2],
        own: CallResult,
    ) -> CallResult {
        match self.locate(&self.absolute(path)?)? {
            Place::Host(path) => {
                self.execute(call, number, &[self.process.stage_path(&path)?, b, c])
            }
            Place::Own(_, Some(_)) => own,
            Place::Own(_, None) => errno(ENOENT),
        }
    }

    fn stat(&mut self, call: Call, path: (u64, u64), address: u64, flags: u64) -> CallResult {
        if flags as i32 & AT_EMPTY_PATH != 0
            && (path.1 == 0 || self.process.read(path.1, 1)? == [0])
        {
            return self.stat_descriptor(path.0, address);
        }
        match self.locate(&self.absolute(path)?)? {
            Place::Host(path) => self.execute(
                call,
                SYS_newfstatat,
                &[CURRENT, self.process.stage_path(&path)?, address, flags],
            ),
            Place::Own(_, inode) => self.stat_inode(inode.ok_or(Break::Errno(ENOENT))?, address),
        }
    }

    fn open(&mut self, call: Call, path: (u64, u64), flags: i32, mode: u64) -> CallResult {
        let has = |flag: i32| flags & flag == flag;
        let (writes, is_new) = (flags & O_ACCMODE != O_RDONLY, call.attempt == Attempt::Changed);
        let (object, host_path) = match self.locate(&follow_links(self.absolute(path)?))? {
            _ if has(O_TMPFILE) => return errno(EOPNOTSUPP),
            Place::Host(path) => match normalize(&path).as_str() {
                "/dev/null" => (Object::Null, path),
                "/dev/random" | "/dev/urandom" => (Object::Random, "/dev/null".to_owned()),
                "/dev/stdout" | "/dev/stderr" => (Object::Log, "/dev/null".to_owned()),
                _ if writes || has(O_CREAT) || has(O_TRUNC) => return errno(EROFS),
                _ => (Object::Host { path: path.clone() }, path),
            },
            Place::Own(_, None) if !has(O_CREAT) => return errno(ENOENT),
            Place::Own((ROOT, _), None) => return errno(EROFS),
            Place::Own(entry, None) => {
                let record = self.fs.creation(entry, S_IFREG | mode as u32 & 0o755);
                return self.request_change(call, Change::Metadata(record), Continuation::Resume);
            }
            Place::Own(_, Some(_)) if has(O_CREAT | O_EXCL) && !is_new => return errno(EEXIST),
            Place::Own(_, Some(id)) => {
                let inode = self.fs.inode(id);
                match inode.is_directory() {
                    true if writes => return errno(EISDIR),
                    false if has(O_DIRECTORY) => return errno(ENOTDIR),
                    false if has(O_TRUNC) && inode.len > 0 => {
                        return self.resize(call, id, 0, Continuation::Resume);
                    }
                    _ => {}
                }
                let file = OpenFile {
                    inode: id,
                    offset: 0,
                    listed: None,
                    _handle: Rc::clone(&inode.handle),
                };
                (Object::File(file), reopen_path(&inode.cache))
            }
        };
        // Without `O_NONBLOCK`, opening or reading a FIFO would block on the host.
        let kept = if matches!(object, Object::Host { .. }) {
            flags
        } else {
            flags & (O_ACCMODE | O_CLOEXEC)
        };
        let args = [self.process.stage_path(&host_path)?, (kept | O_NONBLOCK) as u64];
        let fd = self.execute(call, SYS_open, &args)?;
        let status = flags & !(O_CLOEXEC | O_CREAT | O_EXCL | O_TRUNC);
        self.descriptors.insert(fd as i32, Description::shared(object, status));
        Ok(fd)
    }

    fn make_directory(&mut self, call: Call, path: (u64, u64), mode: u64) -> CallResult {
        match self.locate(&self.absolute(path)?)? {
            Place::Host(path) if std::path::Path::new(&path).exists() => errno(EEXIST),
            Place::Own(_, Some(_)) => errno(EEXIST),
            Place::Host(_) | Place::Own((ROOT, _), None) => errno(EROFS),
            Place::Own(entry, None) => {
                self.record(call, self.fs.creation(entry, S_IFDIR | mode as u32 & 0o755))
            }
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

    fn remove(&mut self, call: Call, path: (u64, u64), is_directory: bool) -> CallResult {
        let (entry, inode) = self.existing(path)?;
        self.check_removal(&entry, inode, is_directory)?;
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

    fn rename(&mut self, call: Call, from: (u64, u64), to: (u64, u64), flags: u32) -> CallResult {
        let ((from, inode), (to, replaced)) = (self.existing(from)?, self.changeable(to)?);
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

    fn link(&mut self, call: Call, from: (u64, u64), to: (u64, u64)) -> CallResult {
        let ((_, inode), (entry, replaced)) = (self.existing(from)?, self.changeable(to)?);
        if replaced.is_some() {
            return errno(EEXIST);
        } else if self.fs.inode(inode).is_directory() {
            return errno(EPERM);
        }
        self.check_destination(inode, entry.0)?;
        self.record(call, Record::Link { entry, inode })
    }

    fn return_working_directory(&self, address: u64, capacity: u64) -> CallResult {
        let path = format!("{}\0", self.working_directory);
        if path.len() as u64 > capacity {
            return errno(ERANGE);
        }
        self.process.write(address, path.as_bytes())?;
        Ok(path.len() as u64)
    }

    fn change_directory(&mut self, call: Call, path: &str) -> CallResult {
        match self.locate(path)? {
            // The host resolves the relative path of an `execve`.
            Place::Host(path) => {
                self.execute(call, SYS_chdir, &[self.process.stage_path(&path)?])?;
            }
            Place::Own(_, None) => return errno(ENOENT),
            Place::Own(_, Some(inode)) if !self.fs.inode(inode).is_directory() => {
                return errno(ENOTDIR);
            }
            Place::Own(..) => {}
        }
        self.working_directory = normalize(path);
        Ok(0)
    }
}

/// Returns the target of `path` if it is a symbolic link of the host to a hidden or emulated file.
fn follow_links(path: String) -> String {
    let is_special = |path: &str| HIDDEN.iter().any(|prefix| path.starts_with(prefix));
    if path.starts_with(MOUNT_POINT) || is_special(&normalize(&path)) {
        return path;
    }
    let target = std::fs::canonicalize(&path).map(|target| target.display().to_string());
    target.ok().filter(|target| is_special(target)).unwrap_or(path)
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
