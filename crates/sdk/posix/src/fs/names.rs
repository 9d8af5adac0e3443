//! The operations that create, link, rename and remove files.

use std::rc::Rc;

use libc::{
    EBUSY, EEXIST, EINVAL, EISDIR, ELOOP, ENAMETOOLONG, ENOENT, ENOSPC, ENOTDIR, ENOTEMPTY, ENXIO,
    EOPNOTSUPP, EPERM, EXDEV, O_ACCMODE, O_CREAT, O_DIRECTORY, O_EXCL, O_PATH, O_RDONLY, O_TMPFILE,
    O_TRUNC, O_WRONLY, R_OK, W_OK, X_OK,
};
use squall_system::{Effect, FileKind};

use super::change::Action;
use super::{
    Change, Entry, Errno, FileSystem, InodeId, MAX_NAMES, MAX_STORED_PATH_BYTES, Result, require,
};

/// A directory and a name in it.
pub(super) type Slot = (InodeId, Rc<str>);

/// Changes to names. All of these methods fail with the error that Linux would return.
#[expect(clippy::missing_errors_doc, reason = "documented on the impl block")]
impl FileSystem {
    /// Plans the creation or truncation that `open` with these flags needs, if any. The change's
    /// result is the file's [`InodeId`]. `mode` must already be reduced by the umask.
    pub fn open(&self, entry: &Entry, flags: i32, mode: u32) -> Result<Change> {
        // `O_PATH` makes Linux ignore the access mode and the flags that create or truncate.
        let flags = if flags & O_PATH == 0 { flags } else { flags & (O_PATH | O_DIRECTORY) };
        let has = |wanted: i32| flags & wanted == wanted;
        require(!has(O_TMPFILE), EOPNOTSUPP)?;
        require(!has(O_CREAT | O_DIRECTORY), EINVAL)?;

        if entry.inode.is_none() && has(O_CREAT) {
            require(!entry.has_trailing_slash, EISDIR)?;
            return self.create(entry, FileKind::Regular, mode);
        }

        let id = entry.inode()?;
        let reads = flags & O_ACCMODE != O_WRONLY;
        let writes = flags & O_ACCMODE != O_RDONLY || has(O_TRUNC);
        require(!has(O_CREAT | O_EXCL), EEXIST)?;
        require(self.inode(id).is_directory() || !has(O_DIRECTORY), ENOTDIR)?;
        match self.kind(id) {
            _ if has(O_PATH) => return Ok(Change::immediate(id)),
            FileKind::Directory => require(!writes && !has(O_CREAT), EISDIR)?,
            FileKind::Symlink(_) => return Err(Errno(ELOOP)),
            FileKind::Socket => return Err(Errno(ENXIO)),
            FileKind::Regular | FileKind::Fifo => {}
        }

        let read_access = if reads { R_OK } else { 0 };
        let write_access = if writes { W_OK } else { 0 };
        self.check_access(id, read_access | write_access)?;

        if has(O_TRUNC) && *self.kind(id) == FileKind::Regular {
            self.resize(id, 0)
        } else {
            Ok(Change::immediate(id))
        }
    }

    /// Plans `mkdir`, `mknod` or `symlink`. The change's result is the new file's [`InodeId`].
    pub fn create(&self, entry: &Entry, kind: FileKind, mode: u32) -> Result<Change> {
        if let FileKind::Symlink(target) = &kind {
            require(!target.is_empty(), ENOENT)?;
            require(target.len() <= MAX_STORED_PATH_BYTES, ENAMETOOLONG)?;
        }
        let (directory, name) = self.vacant_slot(entry)?;
        require(kind == FileKind::Directory || !entry.has_trailing_slash, ENOENT)?;

        let mode = mode & 0o7777;
        let path = self.stored_path_in(directory, &name)?;
        let effect = path.map(|path| Effect::Create { path, kind: kind.clone(), mode });
        Ok(Change::new(Action::Create { slot: (directory, name), kind, mode }, effect))
    }

    /// Plans `link`.
    pub fn link(&self, id: InodeId, entry: &Entry) -> Result<Change> {
        let (directory, name) = self.vacant_slot(entry)?;
        require(!entry.has_trailing_slash, ENOENT)?;
        require(self.inode(id).volume == self.inode(directory).volume, EXDEV)?;
        require(!self.inode(id).is_directory(), EPERM)?;
        require(!self.is_removed(id), ENOENT)?;

        let paths = self.stored_path(id)?.zip(self.stored_path_in(directory, &name)?);
        let effect = paths.map(|(from, to)| Effect::Link { from, to });
        Ok(Change::new(Action::Move { id, from: None, to: Some((directory, name)) }, effect))
    }

    /// Plans `rmdir` if `is_directory` is set, and otherwise `unlink`.
    pub fn remove(&self, entry: &Entry, is_directory: bool) -> Result<Change> {
        let id = entry.inode()?;
        let Some((directory, name)) = entry.slot.clone() else {
            // The path ends with `.`, `..` or the top of a volume.
            return Err(Errno(if !is_directory {
                EISDIR
            } else if entry.is_parent {
                ENOTEMPTY
            } else if self.mounts.contains_key(&id) {
                EBUSY
            } else {
                EINVAL
            }));
        };

        self.check_access(directory, W_OK | X_OK)?;
        require(self.inode(id).is_directory() || !entry.has_trailing_slash, ENOTDIR)?;
        self.check_removal(id, is_directory)?;

        let effect = self.stored_path_in(directory, &name)?.map(|path| Effect::Remove { path });
        Ok(Change::new(Action::Move { id, from: Some((directory, name)), to: None }, effect))
    }

    /// Plans `renameat2`. The only supported flag is `RENAME_NOREPLACE`.
    pub fn rename(&self, from: &Entry, to: &Entry, flags: u32) -> Result<Change> {
        require(flags & !libc::RENAME_NOREPLACE == 0, EINVAL)?;
        let (source, destination) = from.slot.clone().zip(to.slot.clone()).ok_or(Errno(EBUSY))?;
        require(self.inode(source.0).volume == self.inode(destination.0).volume, EXDEV)?;

        let id = from.inode()?;
        let is_directory = self.inode(id).is_directory();
        require(flags == 0 || to.inode.is_none(), EEXIST)?;
        require(is_directory || !(from.has_trailing_slash || to.has_trailing_slash), ENOTDIR)?;

        // A directory can't move into itself, and nothing can replace one of its own ancestors.
        require(!self.contains(id, destination.0), EINVAL)?;
        require(!to.inode.is_some_and(|replaced| self.contains(replaced, source.0)), ENOTEMPTY)?;

        // If both names refer to the same file, `rename` succeeds and leaves both in place.
        if to.inode == Some(id) {
            return Ok(Change::immediate(0));
        }

        self.check_access(source.0, W_OK | X_OK)?;
        self.check_access(destination.0, W_OK | X_OK)?;
        require(!self.is_removed(destination.0), ENOENT)?;
        if let Some(replaced) = to.inode {
            self.check_removal(replaced, is_directory)?;
        }

        let old_path = self.stored_path_in(source.0, &source.1)?;
        let new_path = self.stored_path_in(destination.0, &destination.1)?;
        if is_directory && let Some(path) = &new_path {
            // Everything below the directory gets a new path too, which must fit on the disk.
            let fits = |(below, _): &(String, _)| path.len() + below.len() < MAX_STORED_PATH_BYTES;
            require(self.walk(id).iter().all(fits), ENAMETOOLONG)?;
        }

        let effect = old_path.zip(new_path).map(|(from, to)| Effect::Rename { from, to });
        Ok(Change::new(Action::Move { id, from: Some(source), to: Some(destination) }, effect))
    }

    fn vacant_slot(&self, entry: &Entry) -> Result<Slot> {
        require(entry.inode.is_none(), EEXIST)?;
        let slot = entry.slot.clone().ok_or(Errno(EEXIST))?;
        require(!self.is_removed(slot.0), ENOENT)?;
        self.check_access(slot.0, W_OK | X_OK)?;
        require(self.name_count < MAX_NAMES, ENOSPC)?;
        Ok(slot)
    }

    /// Checks that a call that expects a directory, or another kind of file, may remove `id`.
    fn check_removal(&self, id: InodeId, expects_directory: bool) -> Result<()> {
        match (self.inode(id).is_directory(), expects_directory) {
            (true, false) => Err(Errno(EISDIR)),
            (false, true) => Err(Errno(ENOTDIR)),
            _ => require(self.is_empty(id), ENOTEMPTY),
        }
    }

    /// Returns whether `directory` is `ancestor` or is below it.
    fn contains(&self, ancestor: InodeId, directory: InodeId) -> bool {
        let parent = |id: &InodeId| self.inode(*id).names.first().map(|(parent, _)| *parent);
        std::iter::successors(Some(directory), parent).any(|id| id == ancestor)
    }
}
