//! Reading and writing at a place.

use std::io;

/// Reads and writes at a place: see `std::os::unix::fs::FileExt`.
#[expect(clippy::missing_errors_doc, reason = "as in the standard library")]
pub trait FileExt {
    /// Reads from an offset on, and returns how many bytes.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes at an offset, and returns how many bytes: all.
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<usize>;

    /// Fills the buffer.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let is_whole = self.read_at(buffer, offset)? == buffer.len();
        if is_whole { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// Writes everything.
    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.write_at(data, offset).map(drop)
    }
}
