//! Directory listings.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::{Path, PathBuf};
use std::vec;

use squall_system::DiskError;

use super::{Metadata, current, failed, metadata, plain};

/// An iterator over the files in a directory, sorted by name. Returned by [`read_dir`].
#[derive(Debug)]
pub struct ReadDir(vec::IntoIter<DirEntry>);

/// A file in a directory listing.
#[derive(Debug)]
pub struct DirEntry(PathBuf);

impl Iterator for ReadDir {
    type Item = io::Result<DirEntry>;

    fn next(&mut self) -> Option<Self::Item> {
        self.0.next().map(Ok)
    }
}

impl DirEntry {
    /// Returns the path passed to [`read_dir`], joined with the file name.
    #[must_use]
    pub fn path(&self) -> PathBuf {
        self.0.clone()
    }

    /// Returns the file name without its directory.
    #[must_use]
    pub fn file_name(&self) -> OsString {
        self.0.file_name().map(OsStr::to_owned).unwrap_or_default()
    }

    /// Returns the file's metadata.
    ///
    /// # Errors
    ///
    /// See [`std::fs::DirEntry::metadata`].
    pub fn metadata(&self) -> io::Result<Metadata> {
        metadata(&self.0)
    }
}

/// Lists the files in a directory. Subdirectories are not included.
///
/// # Errors
///
/// See [`std::fs::read_dir`].
pub fn read_dir(path: impl AsRef<Path>) -> io::Result<ReadDir> {
    let path = path.as_ref();
    let (mounted, dir) = (current()?, plain(path)?);
    if !mounted.is_dir(&dir)? {
        return Err(failed(DiskError::NotFound));
    }
    let files = mounted.disk.list(&dir).map_err(failed)?;
    let names = files.iter().filter_map(|file| Path::new(&**file).file_name());
    let entries: Vec<DirEntry> = names.map(|name| DirEntry(path.join(name))).collect();
    Ok(ReadDir(entries.into_iter()))
}
