//! What a node reads: files as the operating system shows them, with the faults that strike readers.

use std::ops::Range;

use squall_system::files::copy_range;
use squall_system::{DiskError, FilePath};

use super::{Disk, DiskFault, fault};

impl Disk {
    /// The whole content of a file as the operating system shows it; `None` if it is not there.
    ///
    /// # Errors
    ///
    /// [`DiskError::Io`] if a sector of it is unreadable, or a fault strikes.
    pub fn read(&mut self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.read_with(path, 0..usize::MAX, <[u8]>::to_vec)
    }

    /// Reads from `offset` on into `buffer`, and returns how many bytes: fewer than fit only at the
    /// end of the file. `None` if there is no such file.
    ///
    /// # Errors
    ///
    /// [`DiskError::Io`] if one of these sectors is unreadable, or a fault strikes.
    pub fn read_at(
        &mut self,
        path: &str,
        offset: u64,
        buffer: &mut [u8],
    ) -> Result<Option<usize>, DiskError> {
        let start = usize::try_from(offset).unwrap_or(usize::MAX);
        let range = start..start.saturating_add(buffer.len());
        self.read_with(path, range, |content| copy_range(content, offset, buffer))
    }

    fn read_with<T>(
        &mut self,
        path: &str,
        range: Range<usize>,
        read: impl FnOnce(&[u8]) -> T,
    ) -> Result<Option<T>, DiskError> {
        let word = self.readings.next_u64();
        let rates = if self.faults.is_empty() { self.rates } else { self.rates_on(path) };
        let seen = self.seen();
        let Some(id) = seen.names.find(path) else { return Ok(None) };
        let inode = seen.inode(id);
        let readable = inode.is_readable(range, self.options.sector_bytes as usize);
        if readable && !fault::strikes(word, DiskFault::IoError, rates.io_error) {
            return Ok(Some(read(inode.content())));
        }
        let what = if readable { DiskFault::IoError } else { DiskFault::Unreadable };
        self.record_fault(what, path.into(), 0);
        Err(DiskError::Io)
    }

    /// The length of a file in bytes; `None` if it is not there.
    #[must_use]
    pub fn len(&self, path: &str) -> Option<u64> {
        let seen = self.seen();
        seen.names.find(path).map(|id| seen.inode(id).content().len() as u64)
    }

    /// The full paths of the files directly in a directory, in ascending order.
    ///
    /// # Errors
    ///
    /// None: names are read when the file system is mounted.
    pub fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
        Ok(self.seen().names.list(dir))
    }
}
