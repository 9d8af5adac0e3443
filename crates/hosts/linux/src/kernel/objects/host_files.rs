//! A machine's view of the host's files, which omits everything that differs between two
//! installations of the same files: their location, inode numbers, owners, permissions and times.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::sync::Arc;

use libc::*;
use squall_system::Digest;

use super::pseudo_files;
use crate::abi::{Stat, Timespec};
use crate::kernel::{Break, CallResult, errno};
use crate::mounts::{Mounts, Source, shown_permissions, shows_modification_time};

/// The device number of the root file system, as in `/proc/self/mountinfo`.
const DEVICE: u64 = makedev(254, 0);

/// The modification time of most files: midnight UTC on 1 January 2020.
const INSTALLED_AT: Timespec = Timespec { seconds: 1_577_836_800, nanoseconds: 0 };

/// The host's files. Each method takes a resolved path, as programs see it.
pub(crate) struct HostFiles {
    pub(crate) mounts: Arc<dyn Mounts>,
    /// The entries of the host's `/tmp` that a program or a link has turned out to depend on.
    revealed: RefCell<BTreeSet<String>>,
    /// The path under which each of the host's files was last opened.
    opened_as: BTreeMap<String, String>,
    /// The paths that have turned out not to be links. Each lookup of a path asks about all of
    /// its ancestors, and an interpreter looks up thousands as it starts.
    non_links: RefCell<BTreeSet<String>>,
}

impl HostFiles {
    pub(crate) fn new(mounts: Arc<dyn Mounts>) -> Self {
        HostFiles {
            mounts,
            revealed: RefCell::default(),
            opened_as: BTreeMap::new(),
            non_links: RefCell::default(),
        }
    }

    fn source(&self, path: &str) -> Source {
        match self.mounts.source(path) {
            // A mount of the host's root must not lead to its `/proc`.
            Source::Host(host) if pseudo_files::contains(&host) => Source::Link(host),
            source => source,
        }
    }

    /// Returns whether the host has a file under another path.
    pub(crate) fn is_relocated(&self, path: &str) -> bool {
        !matches!(self.mounts.source(path), Source::Host(host) if host == path)
    }

    pub(crate) fn inode(&self, path: &str) -> u64 {
        Digest::new().add_bytes(self.mounts.primary_path(path).as_bytes()).finish() >> 16
    }

    pub(crate) fn status(&self, path: &str) -> CallResult<Stat> {
        let mut status = Stat { user: 0, group: 0, ..Stat::new(DEVICE, self.inode(path), 0) };
        let directory = Stat { mode: S_IFDIR | 0o755, len: status.block_bytes, ..status };
        let metadata = match self.source(path) {
            Source::Host(host) => fs::symlink_metadata(host).map_err(host_error)?,
            Source::Link(target) => {
                return Ok(Stat { mode: S_IFLNK | 0o777, len: target.len() as u64, ..status });
            }
            Source::Directory => return Ok(directory),
            Source::Missing => return Err(Break::Free(ENOENT)),
        };
        if metadata.is_dir() {
            return Ok(directory);
        }

        status.mode = metadata.mode() & S_IFMT | shown_permissions(metadata.mode());
        status.len = metadata.len();
        status.sectors = metadata.len().div_ceil(512);

        let modified = match shows_modification_time(path) {
            true => Timespec { seconds: metadata.mtime(), nanoseconds: 0 },
            false => INSTALLED_AT,
        };
        Ok(Stat { accessed: modified, modified, changed: modified, ..status })
    }

    pub(crate) fn read_link(&self, path: &str) -> CallResult<Vec<u8>> {
        if self.non_links.borrow().contains(path) {
            return errno(EINVAL);
        }

        match self.source(path) {
            Source::Host(host) => {
                let target = fs::read_link(host).map_err(|error| {
                    if error.raw_os_error() == Some(EINVAL) {
                        self.non_links.borrow_mut().insert(path.to_owned());
                    }
                    host_error(error)
                })?;
                self.reveal(&target.to_string_lossy());
                Ok(target.into_os_string().into_vec())
            }
            Source::Link(target) => Ok(target.into_bytes()),
            Source::Directory => errno(EINVAL),
            Source::Missing => Err(Break::Free(ENOENT)),
        }
    }

    /// Opens a regular file for reading, and also returns its path on the host.
    pub(crate) fn open(&mut self, path: &str) -> CallResult<(File, String)> {
        let Source::Host(host) = self.source(path) else { return errno(EACCES) };
        let file = File::options().read(true).custom_flags(O_NONBLOCK | O_NOFOLLOW).open(&host);
        self.opened_as.insert(host.clone(), path.to_owned());
        Ok((file.map_err(host_error)?, host))
    }

    /// Returns the path under which programs know a file of the host that they have opened.
    pub(crate) fn visible_path<'a>(&'a self, host: &'a str) -> &'a str {
        self.opened_as.get(host).map_or(host, String::as_str)
    }

    /// Returns the entries of a directory, in any order.
    pub(crate) fn list(&self, path: &str) -> CallResult<Vec<fs::DirEntry>> {
        let Source::Host(host) = self.source(path) else { return Ok(Vec::new()) };
        Ok(fs::read_dir(host).map_err(host_error)?.flatten().collect())
    }

    /// Lets the entries of `/tmp` show through that hold these `paths`, which colons separate.
    pub(crate) fn reveal(&self, paths: &str) {
        for rest in paths.split(':').filter_map(|path| path.strip_prefix("/tmp/")) {
            let name = rest.split_once('/').map_or(rest, |(name, _)| name);
            self.revealed.borrow_mut().insert(format!("/tmp/{name}"));
        }
    }

    /// Returns whether an entry of the host shows through a private directory, because programs are
    /// installed there. In `/run`, that is only true of NixOS's profile and of removable drives.
    pub(crate) fn shows_through(&self, entry: &str) -> bool {
        let has_programs = match entry.starts_with("/tmp/") {
            true => self.mounts.has_programs(entry) || self.revealed.borrow().contains(entry),
            false => matches!(entry, "/run/current-system" | "/run/media"),
        };
        has_programs && fs::metadata(entry).is_ok_and(|found| found.is_dir() || found.is_file())
    }
}

pub(crate) fn host_error(error: io::Error) -> Break {
    match error.raw_os_error().unwrap_or(EIO) {
        ENOENT => Break::Free(ENOENT),
        error => Break::Errno(error),
    }
}
