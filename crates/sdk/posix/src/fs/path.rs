//! Path resolution, as in `path_resolution(7)`.

use std::rc::Rc;

use libc::{ELOOP, ENAMETOOLONG, ENOENT, ENOTDIR};
use squall_system::FileKind;

use super::{Errno, FileSystem, Handle, InodeId, Result, require};

const MAX_NAME_BYTES: usize = 255;

/// The maximum number of symbolic links in the resolution of one path.
const MAX_SYMLINKS: u32 = 40;

/// A directory from which a relative path starts, such as a working directory.
#[derive(Clone, Debug)]
pub enum Directory {
    /// A directory of the simulated file system. It stays the same if it is renamed.
    Own(Handle),
    /// The absolute path of one of the host's directories.
    Host(String),
}

impl Directory {
    /// Returns the directory `/`.
    #[must_use]
    pub fn root() -> Self {
        Directory::Host("/".to_owned())
    }
}

/// Whether a symbolic link in the last component of a path is followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Follow {
    /// The path refers to the link's target.
    Yes,
    /// The path refers to the link itself, unless it ends with a slash.
    No,
    /// The path refers to a name that the call creates, renames or removes.
    Never,
}

impl Follow {
    /// Returns the rule for `open` with these flags.
    #[must_use]
    pub fn for_open(flags: i32) -> Self {
        let is_exclusive = flags & libc::O_CREAT != 0 && flags & libc::O_EXCL != 0;
        if is_exclusive || flags & libc::O_NOFOLLOW != 0 { Follow::No } else { Follow::Yes }
    }

    /// Returns the rule for a call that takes the flag `AT_SYMLINK_NOFOLLOW`.
    #[must_use]
    pub fn for_flags(flags: i32) -> Self {
        if flags & libc::AT_SYMLINK_NOFOLLOW == 0 { Follow::Yes } else { Follow::No }
    }
}

/// The location that a path refers to.
#[derive(Clone, Debug)]
pub enum Place {
    /// An absolute path outside all volumes.
    Host(String),
    /// A name in the simulated file system.
    Own(Entry),
}

/// A name in an existing directory, which may be unused. It is valid until the next change.
#[derive(Clone, Debug)]
pub struct Entry {
    pub(super) inode: Option<InodeId>,
    /// The directory and the name, unless the path ends with `.`, `..` or the top of a volume.
    pub(super) slot: Option<(InodeId, Rc<str>)>,
    pub(super) has_trailing_slash: bool,
    /// Whether the path ends with `..`.
    pub(super) is_parent: bool,
}

impl Entry {
    /// Returns an entry that refers to a file without naming it.
    #[must_use]
    pub fn of(inode: InodeId) -> Self {
        Entry { inode: Some(inode), slot: None, has_trailing_slash: false, is_parent: false }
    }

    /// Returns the file that the name refers to.
    ///
    /// # Errors
    ///
    /// Fails with `ENOENT` if the name is unused.
    pub fn inode(&self) -> Result<InodeId> {
        self.inode.ok_or(Errno(ENOENT))
    }
}

impl FileSystem {
    /// Resolves a path, which starts at `start` if it is relative. The host's own symbolic links are
    /// not followed.
    ///
    /// # Errors
    ///
    /// Fails as on Linux, but not if only the last component is missing.
    pub fn resolve(&self, start: &Directory, path: &str, follow: Follow) -> Result<Place> {
        require(!path.is_empty(), ENOENT)?;
        require(path.len() < libc::PATH_MAX as usize, ENAMETOOLONG)?;

        let host_path = match start {
            _ if path.starts_with('/') => Some(path.to_owned()),
            Directory::Host(directory) => {
                Some(format!("{}/{path}", directory.trim_end_matches('/')))
            }
            Directory::Own(_) => None,
        };
        let mut place = match start {
            Directory::Own(handle) if host_path.is_none() => Place::Own(Entry::of(handle.inode())),
            _ => Place::Host(String::new()),
        };

        let mut names: Vec<&str> = components(host_path.as_deref().unwrap_or(path)).collect();
        let mut has_trailing_slash = path.ends_with('/');
        let follows = follow == Follow::Yes || follow == Follow::No && has_trailing_slash;
        let mut has_entered_volume = false;
        let mut symlinks = 0;
        while let Some(name) = names.pop() {
            has_entered_volume |= matches!(place, Place::Own(_));
            let next = self.step(&place, name)?;
            if let Place::Own(Entry { inode: Some(id), .. }) = next
                && let FileKind::Symlink(target) = self.kind(id)
                && (follows || !names.is_empty())
            {
                symlinks += 1;
                require(symlinks <= MAX_SYMLINKS, ELOOP)?;

                has_trailing_slash |= names.is_empty() && target.ends_with('/');
                names.extend(components(target));

                // A relative target starts in the link's directory, which is still `place`.
                if target.starts_with('/') {
                    place = Place::Host(String::new());
                }
            } else {
                place = next;
            }
        }

        Ok(match (place, host_path.clone()) {
            // Only the host can resolve `..` after one of its symbolic links.
            (Place::Host(_), Some(verbatim)) if !has_entered_volume => Place::Host(verbatim),
            (Place::Host(path), _) if path.is_empty() => Place::Host("/".to_owned()),
            (Place::Host(path), _) => Place::Host(path),
            (Place::Own(entry), _) => {
                let is_file = entry.inode.is_some_and(|id| !self.inode(id).is_directory());
                require(!(has_trailing_slash && follows && is_file), ENOTDIR)?;
                Place::Own(Entry { has_trailing_slash, ..entry })
            }
        })
    }

    /// Resolves one component of a path. The host's root directory is the empty string here.
    fn step(&self, place: &Place, name: &str) -> Result<Place> {
        let directory = match place {
            Place::Host(path) => return Ok(self.step_outside(path, name)),
            Place::Own(entry) => entry.inode()?,
        };
        require(self.inode(directory).is_directory(), ENOTDIR)?;
        require(name.len() <= MAX_NAME_BYTES, ENAMETOOLONG)?;
        self.check_access(directory, libc::X_OK)?;

        let parent = self.inode(directory).names.first().map(|(parent, _)| *parent);
        let mount = self.mounts.get(&directory);
        Ok(match (name, parent, mount) {
            (".", ..) => Place::Own(Entry::of(directory)),
            ("..", Some(parent), _) => Place::Own(Entry { is_parent: true, ..Entry::of(parent) }),
            ("..", None, None) => return Err(Errno(ENOENT)),
            ("..", None, Some(mount)) => self.step_outside(&mount.path, name),
            _ => Place::Own(match self.lookup(directory, name) {
                Some(root) if self.mounts.contains_key(&root) => Entry::of(root),
                inode => Entry {
                    inode,
                    slot: Some((directory, name.into())),
                    has_trailing_slash: false,
                    is_parent: false,
                },
            }),
        })
    }

    fn step_outside(&self, directory: &str, name: &str) -> Place {
        let path = match name {
            "." => directory.to_owned(),
            ".." => directory.rsplit_once('/').map_or("", |(parent, _)| parent).to_owned(),
            name => format!("{directory}/{name}"),
        };
        self.volume_at(&path).map_or(Place::Host(path), |root| Place::Own(Entry::of(root)))
    }
}

/// Returns the components of a path, last one first.
fn components(path: &str) -> impl Iterator<Item = &str> {
    path.rsplit('/').filter(|name| !name.is_empty())
}
