//! A POSIX file system on top of the simulated disk.
//!
//! The simulated disk stores files by path, and decides what survives a crash. A [`FileSystem`]
//! adds what a kernel keeps in memory: path resolution, open files, files that were removed while
//! open, memory maps, timestamps, and volumes that are not durable. It is also the page cache. It
//! copies the disk's files when it is mounted, and serves all reads from that copy.
//!
//! A host modifies the file system in two steps, so that it can choose how to wait for the disk:
//!
//! 1. A method such as [`FileSystem::write`] checks the operation and returns a [`Change`]. This
//!    has no effect yet, so the host may also drop the change and try again later.
//! 2. If the change has [effects](Change::effects), a [`DiskQueue`] takes it to the disk, and applies
//!    it once the disk has accepted it. Otherwise, [`FileSystem::finish`] applies it at once.
//!
//! Apart from syncs, only one change that has effects may be in flight at a time. The effects refer
//! to files by their current paths, so a trace shows exactly the names that the program uses.
//!
//! ```
//! use squall_posix::fs::{Directory, FileSystem, Follow, Place, Volume};
//!
//! let mut fs = FileSystem::new(7);
//! fs.add_volume("/tmp", Volume::Temporary, 0);
//! let Place::Own(entry) = fs.resolve(&Directory::root(), "/tmp/a", Follow::Yes)? else { panic!() };
//! let creation = fs.open(&entry, libc::O_CREAT | libc::O_RDWR, 0o600)?;
//! let inode = fs.finish(creation, None, 0)?;
//! let file = fs.open_file(inode);
//!
//! let write = fs.write(&file, None, libc::O_RDWR, b"hello".to_vec())?;
//! assert_eq!(fs.finish(write, None, 0)?, 5);
//! assert_eq!(fs.read(&file, 1, 100)?, b"ello");
//! # Ok::<(), squall_posix::fs::Errno>(())
//! ```

// Memory maps and exports need real files. Their contents still depend only on the simulation.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

mod change;
mod contents;
mod inode;
mod mapping;
mod names;
mod open_file;
mod path;
mod queue;
mod sync_errors;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::rc::Rc;

use squall_system::{
    Digest, DiskError, DiskHandle, Effect, FileContents, FileEffect, FilePath, FileTree, Nanos,
};

pub use change::Change;
use inode::Inode;
pub use inode::{Handle, InodeId, Metadata};
pub use open_file::{DirectoryEntry, OpenFile, seek_target};
pub use path::{Directory, Entry, Follow, Place};
pub use queue::{DiskQueue, Finished, Submission};
pub use squall_system::FileKind;

/// The maximum length of a path on the simulated disk or of a symbolic link's target, in bytes.
const MAX_STORED_PATH_BYTES: usize = squall_system::files::MAX_PATH_BYTES;

/// The maximum memory use of the files of one volume, in bytes.
const MAX_VOLUME_BYTES: u64 = 1 << 30;

/// The maximum number of names in all volumes.
const MAX_NAMES: usize = 1 << 17;

/// An error number of Linux, such as `ENOENT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", io::Error::from_raw_os_error(*.0))]
pub struct Errno(pub i32);

impl From<io::Error> for Errno {
    fn from(error: io::Error) -> Self {
        Errno(error.raw_os_error().unwrap_or(libc::EIO))
    }
}

impl From<DiskError> for Errno {
    fn from(error: DiskError) -> Self {
        match error {
            DiskError::Full => Errno(libc::ENOSPC),
            // The file system has already checked the names.
            DiskError::Io | DiskError::NotFound => Errno(libc::EIO),
        }
    }
}

type Result<T> = std::result::Result<T, Errno>;

/// The kind of a volume that exists only in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Volume {
    /// The program can change the files, and they are lost when the node stops.
    Temporary,
    /// Only the host can change the files, with [`FileSystem::put_file`].
    ReadOnly,
}

/// A tree of files that is attached at an absolute path. Files can't move between volumes.
struct Mount {
    path: String,
    volume: Volume,
    /// The disk that stores the volume, if it is durable.
    disk: Option<DiskHandle>,
    memory_bytes: u64,
}

/// The files of one node, from its start until it stops.
#[derive(Default)]
pub struct FileSystem {
    inodes: BTreeMap<InodeId, Inode>,
    last_inode: InodeId,
    name_count: usize,
    /// The volumes, by their top-level directory.
    mounts: BTreeMap<InodeId, Mount>,
    /// The files that have no name, but were still open when that was last checked.
    orphans: Vec<InodeId>,
    /// The durable files that a memory map can modify.
    watched: BTreeSet<InodeId>,
    /// The files that have been mapped from the disk, each with its path at that time.
    mapped: BTreeSet<(InodeId, FilePath)>,
    seed: u64,
}

/// Setting up volumes.
impl FileSystem {
    /// Creates a file system without volumes. `seed` determines the order of directory listings.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        FileSystem { last_inode: 1, seed, ..FileSystem::default() }
    }

    /// Attaches an empty volume at a normalized absolute path, and returns its top-level directory.
    /// The path's parent must be one of the host's directories, or the top of another volume.
    pub fn add_volume(&mut self, path: &str, volume: Volume, now: Nanos) -> InodeId {
        // A volume is identified by its top-level directory, which is the inode that is added here.
        let root = self.add_inode(FileKind::Directory, 0o700, self.last_inode + 1, now);
        let (parent, name) = path.rsplit_once('/').expect("the path is absolute");
        if let Some(parent) = self.volume_at(parent) {
            self.add_name(root, parent, name.into());
        }

        let mount = Mount { path: path.to_owned(), volume, disk: None, memory_bytes: 0 };
        self.mounts.insert(root, mount);
        root
    }

    /// Fills the empty volume at `root` with the files on `disk`, and stores its changes there from
    /// now on.
    ///
    /// # Panics
    ///
    /// Panics if `disk` is not a simulated disk.
    pub fn load(&mut self, root: InodeId, disk: DiskHandle, now: Nanos) {
        let tree = disk.tree().expect("the simulated disk can list its files");
        self.fill(root, &tree, now);
        self.mount_mut(root).disk = Some(disk);
    }

    /// Fills the empty volume at `root` with a copy of `tree`.
    pub fn fill(&mut self, root: InodeId, tree: &FileTree, now: Nanos) {
        self.inode_mut(root).permissions = tree.mode.unwrap_or(0o700);

        let mut directories = BTreeMap::from([("", root)]);
        let mut ids: Vec<InodeId> = Vec::new();
        for file in &tree.files {
            let id = if let Some(index) = file.same_as {
                ids[index]
            } else {
                let id = self.add_inode(file.kind.clone(), file.mode.unwrap_or(0o700), root, now);
                self.modify_contents(id, |contents| *contents = file.contents.clone());
                self.inode_mut(id).stored_len = file.contents.len();
                self.inode_mut(id).may_have_lost_pages = true;
                id
            };

            let (parent, name) = file.path.rsplit_once('/').unwrap_or(("", &file.path));
            self.add_name(id, directories[parent], name.into());
            if file.kind == FileKind::Directory {
                directories.insert(&file.path, id);
            }
            ids.push(id);
        }
    }

    /// Makes the temporary volume at `root` durable, and returns the effects that replace the files
    /// on `disk` with its files. The host must perform them before any other change.
    ///
    /// The last effect sets the mode of the disk's top-level directory. That marks the disk as
    /// [formatted](is_formatted), once everything else is durable.
    ///
    /// # Errors
    ///
    /// Fails if a path is too long for the disk.
    pub fn format(&mut self, root: InodeId, disk: DiskHandle) -> Result<Vec<FileEffect>> {
        // In reverse order, a directory's entries are removed before the directory.
        let leftovers = disk.tree().unwrap_or_default().files.into_iter().rev();
        let mut effects: Vec<_> =
            leftovers.map(|file| Effect::Remove { path: file.path }).collect();

        let mut syncs = Vec::new();
        let mut first_paths: BTreeMap<InodeId, FilePath> = BTreeMap::new();
        for (path, id) in self.walk(root) {
            let path = checked_path(path)?;
            if let Some(from) = first_paths.insert(id, path.clone()) {
                effects.push(Effect::Link { from, to: path });
                continue;
            }

            self.absorb_stores(id)?;
            self.push_creation(&mut effects, id, &path);
            syncs.push(match self.kind(id) {
                FileKind::Directory => Effect::SyncDir { dir: path },
                _ => Effect::Sync { path },
            });
        }

        if !effects.is_empty() {
            effects.append(&mut syncs);
            effects.push(Effect::SyncDir { dir: "".into() });
        }
        effects.push(Effect::SetMode { path: "".into(), mode: self.inode(root).permissions });

        self.mount_mut(root).disk = Some(disk);
        Ok(effects)
    }

    /// Adds the effects that create a copy of the file `id` at `path`, without syncing it.
    fn push_creation(&self, effects: &mut Vec<FileEffect>, id: InodeId, path: &FilePath) {
        let Inode { kind, permissions, contents, .. } = self.inode(id);
        effects.push(Effect::Create { path: path.clone(), kind: kind.clone(), mode: *permissions });
        for (offset, page) in contents.pages(0..u64::MAX) {
            effects.push(Effect::Write { path: path.clone(), offset, data: page.to_vec() });
        }

        // The writes skip holes, so a file that ends in one would be too short.
        if contents.has_hole_in(contents.len().saturating_sub(1)..contents.len()) {
            effects.push(Effect::Truncate { path: path.clone(), len: contents.len() });
        }
    }

    /// Detaches all volumes from their disks, and releases the memory of mapped files. Later changes
    /// have no effects.
    pub fn disconnect(&mut self) {
        self.mounts.values_mut().for_each(|mount| mount.disk = None);
        self.inodes.values_mut().for_each(|inode| inode.memory = None);
        self.watched.clear();
    }

    /// Creates or replaces a file in a `directory` that is not durable.
    pub fn put_file(&mut self, directory: InodeId, name: &str, bytes: &[u8], now: Nanos) {
        let id = self.add_inode(FileKind::Regular, 0o600, self.inode(directory).volume, now);
        self.modify_contents(id, |contents| contents.write(0, bytes));
        self.remove_name(directory, name);
        self.add_name(id, directory, name.into());
    }

    /// Creates and opens a file without a name in the volume at `root`, which must not be durable.
    pub fn create_unnamed(&mut self, root: InodeId, now: Nanos) -> OpenFile {
        self.collect_orphans();
        let id = self.add_inode(FileKind::Regular, 0o777, root, now);
        self.orphans.push(id);
        self.open_file(id)
    }

    /// Copies `directory` and its contents to the real directory `destination`, which must not
    /// exist. Hard links become copies, and sockets and pipes are left out.
    ///
    /// # Errors
    ///
    /// Returns the first error of the real file system.
    pub fn export(&self, directory: InodeId, destination: &Path) -> io::Result<()> {
        std::fs::create_dir_all(destination)?;

        for (path, id) in self.walk(directory) {
            let path = destination.join(path);
            let inode = self.inode(id);
            match &inode.kind {
                FileKind::Directory => std::fs::create_dir(path)?,
                FileKind::Symlink(target) => std::os::unix::fs::symlink(&**target, path)?,
                FileKind::Fifo | FileKind::Socket => {}
                FileKind::Regular => {
                    let file = std::fs::File::create(path)?;
                    mapping::copy_to(&inode.contents, &file)?;
                    for page in self.modified_pages(id, 0..u64::MAX)? {
                        file.write_all_at(&page.bytes, page.offset)?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Returns whether [`FileSystem::format`] has completed on a disk.
#[must_use]
pub fn is_formatted(disk: &DiskHandle) -> bool {
    disk.tree().is_some_and(|tree| tree.mode.is_some())
}

/// The tables of inodes and names.
impl FileSystem {
    fn inode(&self, id: InodeId) -> &Inode {
        &self.inodes[&id]
    }

    fn inode_mut(&mut self, id: InodeId) -> &mut Inode {
        self.inodes.get_mut(&id).expect("the inode exists")
    }

    fn mount(&self, id: InodeId) -> &Mount {
        &self.mounts[&self.inode(id).volume]
    }

    fn mount_mut(&mut self, id: InodeId) -> &mut Mount {
        let root = self.inode(id).volume;
        self.mounts.get_mut(&root).expect("every inode is in a volume")
    }

    /// Returns the top-level directory of the volume at an absolute path.
    #[must_use]
    pub fn volume_at(&self, path: &str) -> Option<InodeId> {
        self.mounts.iter().find(|(_, mount)| mount.path == path).map(|(root, _)| *root)
    }

    fn add_inode(&mut self, kind: FileKind, mode: u32, volume: InodeId, now: Nanos) -> InodeId {
        self.last_inode += 1;
        self.inodes.insert(self.last_inode, Inode::new(kind, mode, volume, now));
        self.last_inode
    }

    fn modify_contents(&mut self, id: InodeId, modify: impl FnOnce(&mut FileContents)) {
        let contents = &mut self.inode_mut(id).contents;
        let before = contents.memory_bytes();
        modify(contents);
        let after = contents.memory_bytes();

        let mount = self.mount_mut(id);
        mount.memory_bytes = mount.memory_bytes + after - before;
    }

    /// Returns the position of a name in its directory's listing, which is a hash as on ext4.
    /// Positions 0 and 1 are those of `.` and `..`.
    fn position_of(&self, name: &str) -> u64 {
        2 + (Digest::new().add_u64(self.seed).add_bytes(name.as_bytes()).finish() >> 2)
    }

    fn lookup(&self, directory: InodeId, name: &str) -> Option<InodeId> {
        self.inode(directory).entries.get(&(self.position_of(name), name.into())).copied()
    }

    fn add_name(&mut self, id: InodeId, directory: InodeId, name: Rc<str>) {
        let position = self.position_of(&name);
        self.inode_mut(directory).entries.insert((position, Rc::clone(&name)), id);
        self.inode_mut(id).names.push((directory, name));
        self.name_count += 1;
    }

    fn remove_name(&mut self, directory: InodeId, name: &str) {
        let key = (self.position_of(name), name.into());
        let Some(id) = self.inode_mut(directory).entries.remove(&key) else { return };
        self.name_count -= 1;

        let inode = self.inode_mut(id);
        inode.names.retain(|(parent, entry)| (*parent, &**entry) != (directory, name));

        // The name is part of the cached path of this file and of everything below it.
        inode.stored_path.take();
        if !inode.entries.is_empty() {
            self.inodes.values_mut().for_each(|inode| drop(inode.stored_path.take()));
        }

        self.orphans.push(id);
    }

    /// Discards the files that have no name and are not open.
    fn collect_orphans(&mut self) {
        for id in std::mem::take(&mut self.orphans) {
            let Some(inode) = self.inodes.get(&id) else { continue };
            if !inode.names.is_empty() {
                continue;
            }

            if inode.is_held() {
                self.orphans.push(id);
            } else {
                // Emptying the file first returns its memory to the volume.
                self.modify_contents(id, |contents| *contents = FileContents::default());
                self.inodes.remove(&id);
                self.watched.remove(&id);
            }
        }
    }

    /// Returns the relative paths and inodes of everything below `directory`, in ascending order.
    /// Doesn't enter a directory whose path is too long for the disk.
    #[must_use]
    pub fn walk(&self, directory: InodeId) -> Vec<(String, InodeId)> {
        let mut found = Vec::new();
        let mut unvisited = vec![(String::new(), directory)];
        while let Some((prefix, id)) = unvisited.pop() {
            for ((_, name), &child) in &self.inode(id).entries {
                found.push((format!("{prefix}{name}"), child));
                if prefix.len() + name.len() <= MAX_STORED_PATH_BYTES {
                    unvisited.push((format!("{prefix}{name}/"), child));
                }
            }
        }

        found.sort();
        found
    }

    /// Returns the path of a file within its volume, or `None` if it has no name.
    fn relative_path(&self, mut id: InodeId) -> Option<String> {
        let mut names = Vec::new();
        while id != self.inode(id).volume {
            let (parent, name) = self.inode(id).names.first()?;
            names.push(&**name);
            id = *parent;
        }

        names.reverse();
        Some(names.join("/"))
    }

    /// Returns a file's path on the simulated disk, or `None` if it isn't stored there.
    fn stored_path(&self, id: InodeId) -> Result<Option<FilePath>> {
        if self.mount(id).disk.is_none() {
            return Ok(None);
        }

        let cached = &self.inode(id).stored_path;
        if cached.get().is_none()
            && let Some(path) = self.relative_path(id)
        {
            let path = checked_path(path)?;
            cached.get_or_init(|| path);
        }
        Ok(cached.get().cloned())
    }

    /// Returns the path that `name` in `directory` has on the simulated disk, if it is stored there.
    fn stored_path_in(&self, directory: InodeId, name: &str) -> Result<Option<FilePath>> {
        let Some(parent) = self.stored_path(directory)? else { return Ok(None) };
        let path = match &*parent {
            "" => name.to_owned(),
            parent => format!("{parent}/{name}"),
        };
        checked_path(path).map(Some)
    }
}

fn checked_path(path: String) -> Result<FilePath> {
    require(path.len() <= MAX_STORED_PATH_BYTES, libc::ENAMETOOLONG)?;
    Ok(path.into())
}

/// Fails with `errno` unless `condition` holds.
fn require(condition: bool, errno: i32) -> Result<()> {
    if condition { Ok(()) } else { Err(Errno(errno)) }
}
