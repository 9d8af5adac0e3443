use std::ops::Range;

use squall_system::files::copy_range;
use squall_system::{DiskError, FilePath};

use super::{Disk, DiskFault, fault};

impl Disk {
    /// Reads a whole file, including unsynced changes. Returns `None` if it doesn't exist.
    ///
    /// # Errors
    ///
    /// Returns [`DiskError::Io`] if one of the file's sectors is unreadable or an I/O error is
    /// injected.
    pub fn read(&mut self, path: &str) -> Result<Option<Vec<u8>>, DiskError> {
        self.read_with(path, 0..usize::MAX, <[u8]>::to_vec)
    }

    /// Reads from `offset` into `buffer`, and returns the number of bytes read, or `None` if the
    /// file doesn't exist. The buffer is filled unless the file ends first.
    ///
    /// # Errors
    ///
    /// Returns [`DiskError::Io`] if a sector in the range is unreadable or an I/O error is
    /// injected.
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

    /// Returns the length of a file in bytes, or `None` if it doesn't exist.
    #[must_use]
    pub fn len(&self, path: &str) -> Option<u64> {
        let seen = self.seen();
        seen.names.find(path).map(|id| seen.inode(id).content().len() as u64)
    }

    /// Returns the full paths of the files directly in `dir`, in ascending order.
    ///
    /// # Errors
    ///
    /// Never fails, because the model keeps directories in memory.
    pub fn list(&self, dir: &str) -> Result<Vec<FilePath>, DiskError> {
        Ok(self.seen().names.list(dir))
    }
}
