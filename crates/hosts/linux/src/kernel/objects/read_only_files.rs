//! The files outside the node's own file system.
//!
//! The [`pseudo_files`] are simulated, and are the same on every host. All other paths belong to the
//! host, whose regular files and directories a program can read but not change.

use std::fs::File;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::FileExt;

use libc::*;
use squall_posix::fs::seek_target;

use super::descriptor::{Object, Shared};
use super::disk::Continuation;
use super::host_files::host_error;
use super::pseudo_files::{self, Node};
use crate::abi::{DirectoryEntry, Stat};
use crate::kernel::{Break, Call, CallResult, Kernel, errno};
use crate::observer::PathUse;
use crate::volumes::{MOUNT_POINT, PRIVATE_DIRECTORIES};

/// The number of symbolic links that one path can pass through.
const MAX_LINKS: u32 = 40;

/// The device number of the simulated directories.
const PSEUDO_DEVICE: u64 = 2;

/// An open file or directory that can only be read.
pub(crate) struct ReadOnlyFile {
    pub(crate) path: String,
    pub(crate) status: Stat,
    /// The position in a file, or the number of entries that have been listed.
    pub(crate) offset: u64,
    contents: Contents,
}

enum Contents {
    Host(File),
    Text(Vec<u8>),
    /// A directory, with its entries once it is being listed.
    Directory(Vec<Entry>),
    /// A symbolic link that has been opened with `O_PATH`.
    Nothing,
}

struct Entry {
    name: Vec<u8>,
    inode: u64,
    /// The `DT_*` type.
    kind: u8,
}

impl ReadOnlyFile {
    pub(crate) fn host_file(&self) -> Option<&File> {
        match &self.contents {
            Contents::Host(file) => Some(file),
            Contents::Text(_) | Contents::Directory(_) | Contents::Nothing => None,
        }
    }

    /// Estimates the memory that the contents take.
    pub(crate) fn footprint(&self) -> usize {
        match &self.contents {
            Contents::Text(text) => text.len(),
            Contents::Directory(entries) => 2 * entries.len() * size_of::<Entry>(),
            Contents::Host(_) | Contents::Nothing => 0,
        }
    }

    pub(crate) fn read(&self, offset: u64, len: u64) -> CallResult<Vec<u8>> {
        match &self.contents {
            Contents::Host(file) => {
                let mut bytes = vec![0; len.min(self.status.len.saturating_sub(offset)) as usize];
                let len = file.read_at(&mut bytes, offset).map_err(host_error)?;
                bytes.truncate(len);
                Ok(bytes)
            }
            Contents::Text(text) => {
                let rest = text.get(offset as usize..).unwrap_or_default();
                Ok(rest[..rest.len().min(len as usize)].to_vec())
            }
            Contents::Directory(_) => errno(EISDIR),
            Contents::Nothing => errno(EBADF),
        }
    }

    pub(crate) fn seek(&mut self, distance: i64, whence: i32) -> CallResult {
        self.offset = seek_target(self.offset, self.status.len, distance, whence)?;
        Ok(self.offset)
    }
}

impl Kernel {
    /// Resolves the symbolic links, `.` and `..` in an absolute path, up to the point at which it
    /// enters the node's own file system. A link at the end is only resolved if `follows` is set.
    ///
    /// The host must not do this, because its links may lead into its own `/dev` or `/proc`.
    pub(crate) fn resolve_path(&self, call: Call, path: &str, follows: bool) -> CallResult<String> {
        let mut resolved = String::new();
        let mut remaining = path.to_owned();
        let mut links = 0;
        while !remaining.is_empty() {
            let unresolved = remaining.trim_start_matches('/');
            let (name, rest) =
                unresolved.split_at(unresolved.find('/').unwrap_or(unresolved.len()));
            let next = format!("{resolved}/{name}");

            if matches!(name, "" | "." | "..") {
                if !resolved.is_empty()
                    && !self.read_only_status(call, &resolved)?.has_type(S_IFDIR)
                {
                    return errno(ENOTDIR);
                }
                if name == ".." {
                    resolved.truncate(resolved.rfind('/').unwrap_or(0));
                }
            } else if next == MOUNT_POINT {
                return Ok(format!("{next}{rest}"));
            } else if PRIVATE_DIRECTORIES.contains(&resolved.as_str())
                && !self.host_files.shows_through(&next)
            {
                if resolved == "/tmp" && std::path::Path::new(&next).exists() {
                    let feature = format!("the host's {next} (move it next to the description)");
                    self.observer.borrow_mut().feature_refused(&feature);
                }
                return Ok(format!("{MOUNT_POINT}{next}{rest}"));
            } else if (follows || !rest.is_empty())
                && let Some(target) = self.link_to_follow(call, &next)
            {
                links += 1;
                if links > MAX_LINKS {
                    return errno(ELOOP);
                }
                if target.starts_with('/') {
                    resolved.clear();
                }
                remaining = format!("{target}{rest}");
                continue;
            } else {
                resolved = next;
            }
            remaining = rest.to_owned();
        }

        Ok(match resolved.as_str() {
            "" => "/".to_owned(),
            path if PRIVATE_DIRECTORIES.contains(&path) => format!("{MOUNT_POINT}{path}"),
            _ => resolved,
        })
    }

    fn link_to_follow(&self, call: Call, path: &str) -> Option<String> {
        if !pseudo_files::contains(path) {
            let target = self.host_files.read_link(path).ok()?;
            self.observer.borrow_mut().path_used(path, PathUse::Probed);
            return String::from_utf8(target).ok();
        }

        match self.pseudo_node(call, path)? {
            Node::Link(target) => Some(target),
            _ => None,
        }
    }

    /// Looks up a simulated path, and tells the observer if Linux might have had the file.
    fn require_pseudo_node(&self, call: Call, path: &str) -> CallResult<Node> {
        if let Some(node) = self.pseudo_node(call, path) {
            return Ok(node);
        }

        if let Some(name) = self.name_of_missing_file(path) {
            self.observer.borrow_mut().feature_refused(&name);
        }
        errno(ENOENT)
    }

    /// Returns the target of a symbolic link at a resolved path.
    pub(crate) fn read_only_link(&self, call: Call, path: &str) -> CallResult<Vec<u8>> {
        if !pseudo_files::contains(path) {
            self.observer.borrow_mut().path_used(path, PathUse::Probed);
            return self.host_files.read_link(path);
        }

        match self.require_pseudo_node(call, path)? {
            Node::Link(target) => Ok(target.into_bytes()),
            Node::Anonymous { name, .. } => Ok(name.into_bytes()),
            _ => errno(EINVAL),
        }
    }

    /// Returns the status of the file at a resolved path.
    pub(crate) fn read_only_status(&self, call: Call, path: &str) -> CallResult<Stat> {
        if !pseudo_files::contains(path) {
            self.observer.borrow_mut().path_used(path, PathUse::Probed);
            return self.host_files.status(path);
        }

        let mode = match self.require_pseudo_node(call, path)? {
            Node::Anonymous { description, .. } => return Ok(self.status_of(&description.borrow())),
            Node::Device(object) => return Ok(device_status(&object)),
            Node::Directory => S_IFDIR | 0o555,
            Node::Link(_) => S_IFLNK | 0o777,
            Node::File(_) => S_IFREG | 0o444,
        };
        let inode = crc32fast::hash(path.as_bytes()).into();
        Ok(Stat::new(PSEUDO_DEVICE, inode, mode).owned_by(self.user))
    }

    /// Checks whether the file at a resolved path may be accessed with the `*_OK` bits in `mode`.
    pub(crate) fn read_only_access(&self, call: Call, path: &str, mode: i32) -> CallResult {
        let status = self.read_only_status(call, path)?;
        if mode & W_OK != 0 && (status.has_type(S_IFREG) || status.has_type(S_IFDIR)) {
            errno(EROFS)
        } else if mode & X_OK != 0 && status.mode & 0o111 == 0 {
            errno(EACCES)
        } else {
            Ok(0)
        }
    }

    /// Fails a call that would create or change the file at a resolved path.
    pub(crate) fn refuse_change<T>(&self, path: &str) -> CallResult<T> {
        self.observer.borrow_mut().path_used(path, PathUse::Refused);
        errno(EROFS)
    }

    /// Opens the file at a resolved path.
    pub(crate) fn open_read_only(&mut self, call: Call, path: &str, flags: i32) -> CallResult {
        let status = match self.read_only_status(call, path) {
            Err(Break::Errno(ENOENT) | Break::Free(ENOENT)) if flags & O_CREAT != 0 => {
                return self.refuse_change(path);
            }
            result => result?,
        };

        // The resolver has no other source, so this is the only sign of a name that it can't find.
        if path == "/etc/hosts" {
            let feature = "DNS (a host name was looked up, and only localhost, n1, n2... resolve)";
            self.observer.borrow_mut().feature_refused(feature);
        }

        let changes = flags & O_ACCMODE != O_RDONLY || flags & O_TRUNC != 0;
        let node = if pseudo_files::contains(path) { self.pseudo_node(call, path) } else { None };
        let contents = match (node, status.mode & S_IFMT) {
            _ if flags & (O_CREAT | O_EXCL) == O_CREAT | O_EXCL => return errno(EEXIST),
            (_, kind) if flags & O_DIRECTORY != 0 && kind != S_IFDIR => return errno(ENOTDIR),
            (Some(Node::Device(object)), _) => return self.install(call, object, flags),
            (Some(Node::Anonymous { description, .. }), _) => {
                return self.reopen(call, &description, flags);
            }
            (_, S_IFDIR) if changes => return errno(EISDIR),
            (_, S_IFDIR) => Contents::Directory(Vec::new()),
            (_, S_IFLNK) if flags & O_PATH == 0 => return errno(ELOOP),
            (_, S_IFLNK) => Contents::Nothing,
            _ if changes => return self.refuse_change(path),
            (Some(Node::File(file)), _) => Contents::Text(self.pseudo_contents(file)),
            (None, S_IFREG) => {
                self.observer.borrow_mut().path_used(path, PathUse::Opened);
                Contents::Host(self.host_files.open(path)?.0)
            }
            // The host's devices, FIFOs and sockets lead out of the simulation.
            _ => return errno(EACCES),
        };

        let file = ReadOnlyFile { path: path.to_owned(), status, offset: 0, contents };
        self.install(call, Object::ReadOnly(file), flags)
    }

    /// Opens an object that has no name again, through `/proc/self/fd`.
    fn reopen(&mut self, call: Call, description: &Shared, flags: i32) -> CallResult {
        let object = match &description.borrow().object {
            Object::Log(guest) => Object::Log(*guest),
            Object::Pipe(end) => Object::Pipe(end.reopen(flags)),
            Object::File(file) => {
                let change = self.fs.open(&squall_posix::fs::Entry::of(file.inode()), flags, 0)?;
                return self.request_change(call, change, Continuation::Open { flags });
            }
            _ => return errno(ENXIO),
        };
        self.install(call, object, flags)
    }

    /// Returns the next `linux_dirent64` records of a directory, in alphabetical order.
    pub(crate) fn list_read_only(
        &self,
        directory: &mut ReadOnlyFile,
        capacity: usize,
    ) -> CallResult<Vec<u8>> {
        let Contents::Directory(entries) = &mut directory.contents else { return errno(ENOTDIR) };
        if directory.offset == 0 {
            *entries = self.entries(&directory.path)?;
        }

        let mut records = Vec::new();
        for Entry { name, inode, kind } in entries.iter().skip(directory.offset as usize) {
            let next_offset = directory.offset + 1;
            let header =
                DirectoryEntry { inode: *inode, next_offset, record_bytes: 0, kind: *kind };
            let record = header.with_name(name);

            if records.len() + record.len() > capacity {
                return if records.is_empty() { errno(EINVAL) } else { Ok(records) };
            }
            records.extend(record);
            directory.offset = next_offset;
        }
        Ok(records)
    }

    fn entries(&self, path: &str) -> CallResult<Vec<Entry>> {
        let unknown = |name: &str| Entry { name: name.into(), inode: 1, kind: DT_UNKNOWN };
        let mut entries =
            Vec::from([".", ".."].map(|name| Entry { kind: DT_DIR, ..unknown(name) }));

        if pseudo_files::contains(path) {
            entries.extend(self.pseudo_names(path).iter().map(|name| unknown(name)));
            return Ok(entries);
        }

        self.observer.borrow_mut().path_used(path, PathUse::Listed);
        for entry in self.host_files.list(path)? {
            let kind = match entry.file_type() {
                Ok(kind) if kind.is_dir() => DT_DIR,
                Ok(kind) if kind.is_file() => DT_REG,
                Ok(kind) if kind.is_symlink() => DT_LNK,
                _ => DT_UNKNOWN,
            };
            let name = entry.file_name();
            let child = format!("{}/{}", path.trim_end_matches('/'), name.to_string_lossy());
            entries.push(Entry {
                name: name.into_vec(),
                inode: self.host_files.inode(&child),
                kind,
            });
        }

        if path == "/" {
            entries.push(Entry { kind: DT_DIR, ..unknown(MOUNT_POINT.trim_start_matches('/')) });
        }

        // The host lists a directory in an order that depends on its file system.
        entries.sort_by(|first, second| first.name.cmp(&second.name));
        entries.dedup_by(|first, second| first.name == second.name);
        Ok(entries)
    }
}

/// Returns the status of one of the objects that have a name in `/dev` or `/proc`.
pub(crate) fn device_status(object: &Object) -> Stat {
    const MEMORY_DEVICES: u32 = 1;
    let minor = match object {
        Object::Null => 3,
        Object::Zero => 5,
        Object::Random => 9,
        _ => return Stat::new(PSEUDO_DEVICE, 1, S_IFREG | 0o644),
    };

    let status = Stat::new(PSEUDO_DEVICE, minor.into(), S_IFCHR | 0o666);
    Stat { represented_device: makedev(MEMORY_DEVICES, minor), ..status }
}
