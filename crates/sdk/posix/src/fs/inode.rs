//! Files and directories, independent of their names, and their metadata.

use std::cell::OnceCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::rc::Rc;

use squall_system::contents::PAGE_BYTES;
use squall_system::{Effect, FileContents, FileKind, FilePath, Nanos};

use super::change::Action;
use super::sync_errors::{KnownErrors, SyncErrors};
use super::{Change, FileSystem, Result, Volume, require};

/// The number of a file or directory. It is never reused while the node runs.
pub type InodeId = u64;

#[derive(Default)]
pub(super) struct Inode {
    pub(super) kind: FileKind,
    pub(super) permissions: u32,
    /// The top-level directory of the file's volume.
    pub(super) volume: InodeId,
    pub(super) accessed: Nanos,
    created: Nanos,
    pub(super) modified: Nanos,
    pub(super) changed: Nanos,
    /// The contents that the simulated disk has. They lack the latest stores to memory maps.
    pub(super) contents: FileContents,
    /// The length of the prefix that the file has had since it was loaded. Reading that needs the
    /// disk, and so can fail.
    pub(super) stored_len: u64,
    /// The current contents, if the file has ever been mapped into memory.
    pub(super) memory: Option<File>,
    pub(super) sync_errors: SyncErrors,
    /// The failed syncs that the file's memory maps know of.
    pub(super) errors_known_to_maps: KnownErrors,
    /// Whether a sync has failed, or may have before the process started, since the last eviction.
    pub(super) may_have_lost_pages: bool,
    /// The entries of a directory, by their position in its listing and their name.
    pub(super) entries: BTreeMap<(u64, Rc<str>), InodeId>,
    /// The directory and name of each entry that refers to the file.
    pub(super) names: Vec<(InodeId, Rc<str>)>,
    /// The cached result of [`FileSystem::stored_path`].
    pub(super) stored_path: OnceCell<FilePath>,
    holders: Rc<()>,
}

impl Inode {
    pub(super) fn new(kind: FileKind, permissions: u32, volume: InodeId, now: Nanos) -> Self {
        Inode {
            kind,
            permissions,
            volume,
            accessed: now,
            created: now,
            modified: now,
            changed: now,
            ..Inode::default()
        }
    }

    pub(super) fn is_directory(&self) -> bool {
        self.kind == FileKind::Directory
    }

    pub(super) fn is_held(&self) -> bool {
        Rc::strong_count(&self.holders) > 1
    }

    pub(super) fn touch(&mut self, now: Nanos) {
        self.modified = now;
        self.changed = now;
    }

    /// Returns the file type as bits of `st_mode`.
    pub(super) fn file_type(&self) -> u32 {
        match self.kind {
            FileKind::Regular => libc::S_IFREG,
            FileKind::Directory => libc::S_IFDIR,
            FileKind::Symlink(_) => libc::S_IFLNK,
            FileKind::Fifo => libc::S_IFIFO,
            FileKind::Socket => libc::S_IFSOCK,
        }
    }
}

/// A reference that keeps a file or directory alive after it has lost its last name.
#[derive(Clone, Debug)]
pub struct Handle {
    inode: InodeId,
    _holder: Rc<()>,
}

impl Handle {
    /// Returns the number of the file.
    #[must_use]
    pub fn inode(&self) -> InodeId {
        self.inode
    }
}

/// The status of a file, as `stat` reports it. Times are wall-clock times. They are not stored on
/// the disk, so a restart resets them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Metadata {
    /// The number of the file.
    pub inode: InodeId,
    /// The number of the file's volume.
    pub device: u64,
    /// The file type and the permission bits.
    pub mode: u32,
    /// The number of hard links.
    pub links: u64,
    /// The length in bytes.
    pub len: u64,
    /// The number of 512-byte blocks that hold data.
    pub blocks: u64,
    /// The time of creation, unless it has been set since. Reads don't update it (`noatime`).
    pub accessed: Nanos,
    /// The time at which the file was created, or loaded from the disk.
    pub created: Nanos,
    /// The time of the last change to the contents.
    pub modified: Nanos,
    /// The time of the last change to the contents or the metadata.
    pub changed: Nanos,
}

/// Metadata. The program owns every file, and has no privileges.
impl FileSystem {
    /// Returns a reference that keeps a file alive.
    #[must_use]
    pub fn hold(&self, inode: InodeId) -> Handle {
        Handle { inode, _holder: Rc::clone(&self.inode(inode).holders) }
    }

    /// Returns the type of a file, which includes the target of a symbolic link.
    #[must_use]
    pub fn kind(&self, id: InodeId) -> &FileKind {
        &self.inode(id).kind
    }

    /// Returns whether a directory has no entries.
    #[must_use]
    pub fn is_empty(&self, directory: InodeId) -> bool {
        self.inode(directory).entries.is_empty()
    }

    /// Returns the status of a file.
    #[must_use]
    pub fn metadata(&self, id: InodeId) -> Metadata {
        let inode = self.inode(id);
        let is_directory = |child: &&InodeId| self.inode(**child).is_directory();
        let links = if inode.is_directory() && !self.is_removed(id) {
            // A directory is linked from its parent, its own `.`, and each subdirectory's `..`.
            2 + inode.entries.values().filter(is_directory).count()
        } else {
            inode.names.len()
        };
        let len = match &inode.kind {
            FileKind::Directory => PAGE_BYTES,
            FileKind::Symlink(target) => target.len() as u64,
            _ => inode.contents.len(),
        };

        Metadata {
            inode: id,
            device: inode.volume,
            mode: inode.file_type() | inode.permissions,
            links: links as u64,
            len,
            blocks: inode.contents.memory_bytes() / 512,
            accessed: inode.accessed,
            created: inode.created,
            modified: inode.modified,
            changed: inode.changed,
        }
    }

    /// Returns the absolute path of a file, or `None` if it has no name.
    #[must_use]
    pub fn path(&self, id: InodeId) -> Option<String> {
        let root = &self.mount(id).path;
        let relative = self.relative_path(id)?;
        Some(if relative.is_empty() { root.clone() } else { format!("{root}/{relative}") })
    }

    pub(super) fn is_removed(&self, id: InodeId) -> bool {
        let inode = self.inode(id);
        inode.names.is_empty() && inode.volume != id
    }

    /// Checks that a file permits `access`, which is a combination of `R_OK`, `W_OK` and `X_OK`.
    ///
    /// # Errors
    ///
    /// Fails with `EROFS` or `EACCES`.
    pub fn check_access(&self, id: InodeId, access: i32) -> Result<()> {
        if access & libc::W_OK != 0 {
            self.check_volume_is_writable(id)?;
        }

        // The program owns every file, so only the owner's bits apply.
        let permitted = (self.inode(id).permissions >> 6 & 7) as i32;
        require(access & !permitted == 0, libc::EACCES)
    }

    fn check_volume_is_writable(&self, id: InodeId) -> Result<()> {
        require(self.mount(id).volume != Volume::ReadOnly, libc::EROFS)
    }

    /// Plans `chmod`.
    ///
    /// # Errors
    ///
    /// Fails as on Linux.
    pub fn set_permissions(&self, id: InodeId, mode: u32) -> Result<Change> {
        self.check_volume_is_writable(id)?;
        let mode = mode & 0o7777;
        let effect = self.stored_path(id)?.map(|path| Effect::SetMode { path, mode });
        Ok(Change::new(Action::SetPermissions { file: self.hold(id), mode }, effect))
    }

    /// Sets those of a file's times that are not `None`.
    ///
    /// # Errors
    ///
    /// Fails with `EROFS` in a read-only volume.
    pub fn set_times(
        &mut self,
        id: InodeId,
        accessed: Option<Nanos>,
        modified: Option<Nanos>,
        now: Nanos,
    ) -> Result<()> {
        self.check_volume_is_writable(id)?;

        let inode = self.inode_mut(id);
        inode.accessed = accessed.unwrap_or(inode.accessed);
        inode.modified = modified.unwrap_or(inode.modified);
        inode.changed = now;
        Ok(())
    }
}
