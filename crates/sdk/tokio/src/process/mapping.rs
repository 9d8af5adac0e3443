//! Memory maps of simulated files.
//!
//! The simulated disk can't be mapped, so every mapping of a file refers to one in-memory copy, its
//! [`PageCache`]. A store to a mapping makes no call that could be intercepted. Instead, the cache is
//! compared with the disk's version of the file before anything else can reveal the store: a message,
//! a reply, an event, a file operation, or the end of the thread's turn. Each changed page becomes an
//! ordinary unsynced write, which survives a kill but not a power failure.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

use super::sys;

const PAGE_BYTES: usize = 4096;

/// The memory behind all mappings of one file.
pub(super) struct PageCache {
    pub(super) memory: File,
    /// The file's contents on the simulated disk.
    written: Vec<u8>,
    /// Whether a mapping may modify the file. If not, the cache is never compared with the disk.
    pub(super) is_writable: bool,
}

impl PageCache {
    pub(super) fn new(contents: &[u8]) -> io::Result<PageCache> {
        let memory = sys::create_memory_file()?;
        let mut cache = PageCache { memory, written: Vec::new(), is_writable: false };
        cache.update(contents.len(), 0, contents).map(|()| cache)
    }

    /// Records that the file on the disk now has `len` bytes, with `data` at `offset`.
    pub(super) fn update(&mut self, len: usize, offset: usize, data: &[u8]) -> io::Result<()> {
        self.written.resize(len, 0);
        self.written[offset.min(len)..][..data.len()].copy_from_slice(data);
        self.memory.set_len(len as u64)?;
        self.memory.write_all_at(data, offset as u64)
    }

    /// Returns the offset and contents of each page that has changed since the last call.
    pub(super) fn take_dirty_pages(&mut self) -> io::Result<Vec<(u64, Vec<u8>)>> {
        let mut current = vec![0; self.written.len()];
        self.memory.read_exact_at(&mut current, 0)?;
        let previous = std::mem::replace(&mut self.written, current);
        let pages = self.written.chunks(PAGE_BYTES).zip(previous.chunks(PAGE_BYTES));
        let dirty = (0..).step_by(PAGE_BYTES).zip(pages).filter(|(_, (new, old))| new != old);
        Ok(dirty.map(|(offset, (new, _))| (offset, new.to_vec())).collect())
    }
}
