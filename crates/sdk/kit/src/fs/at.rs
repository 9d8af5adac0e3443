//! Positional I/O.

use std::io;

/// Reads and writes at an explicit offset, like `std::os::unix::fs::FileExt`.
#[expect(clippy::missing_errors_doc, reason = "as in the standard library")]
pub trait FileExt {
    /// Reads into `buffer`, starting at `offset`, and returns the number of bytes read.
    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize>;

    /// Writes `data` at `offset` and returns its length. Writes are never short.
    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<usize>;

    /// Reads exactly enough bytes to fill `buffer`, starting at `offset`.
    fn read_exact_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        let is_whole = self.read_at(buffer, offset)? == buffer.len();
        if is_whole { Ok(()) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// Writes all of `data` at `offset`.
    fn write_all_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.write_at(data, offset).map(drop)
    }
}
