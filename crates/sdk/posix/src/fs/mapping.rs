//! Memory maps of files.
//!
//! The simulated disk can't be mapped, so all maps of a file refer to one real file in memory. A
//! store to a map makes no call that a host could intercept. Instead, that memory is compared with
//! the contents that the disk has: at each sync, and before anything else can reveal the store, such
//! as a message. Each modified page becomes an ordinary unsynced write, which survives a kill but
//! not a power failure.

use std::collections::BTreeSet;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};

use rustix::fs::{FallocateFlags, MemfdFlags, SeekFrom};
use squall_system::contents::PAGE_BYTES;
use squall_system::{DiskHandle, Effect, FileContents, FileKind, FilePath};

use super::{Change, FileSystem, InodeId, MAX_VOLUME_BYTES, Result, require};

/// The number of bytes of a map that are compared at a time.
const CHUNK_BYTES: u64 = 64 * PAGE_BYTES;

pub(super) struct Page {
    pub(super) offset: u64,
    pub(super) bytes: Vec<u8>,
}

impl FileSystem {
    /// Returns the real file that the host must map in place of the file `id`. If the map is shared
    /// and writable, the host must also call [`FileSystem::watch`].
    ///
    /// # Errors
    ///
    /// Fails with `ENODEV` unless `id` is a regular file, and with `EIO` if it can't be read.
    pub fn memory(&mut self, id: InodeId) -> Result<&File> {
        require(*self.kind(id) == FileKind::Regular, libc::ENODEV)?;

        self.check_readable(id, 0..u64::MAX, DiskHandle::check_map)?;
        if self.inode(id).stored_len > 0
            && let Some(path) = self.stored_path(id)?
        {
            self.mapped.insert((id, path));
        }

        if self.inode(id).memory.is_none() {
            let descriptor = rustix::fs::memfd_create("squall", MemfdFlags::CLOEXEC);
            let memory = File::from(descriptor.map_err(io::Error::from)?);
            copy_to(&self.inode(id).contents, &memory)?;

            let inode = self.inode_mut(id);
            inode.memory = Some(memory);
            inode.errors_known_to_maps = inode.sync_errors.sample();
        }
        Ok(self.inode(id).memory.as_ref().expect("the memory has been created"))
    }

    /// Returns the file whose [memory](Self::memory) has the real inode number `number`.
    #[must_use]
    pub fn find_by_memory(&self, number: u64) -> Option<InodeId> {
        let is_match = |memory: &File| memory.metadata().is_ok_and(|real| real.ino() == number);
        let mut inodes = self.inodes.iter();
        inodes.find(|(_, inode)| inode.memory.as_ref().is_some_and(is_match)).map(|(id, _)| *id)
    }

    /// Returns whether a process may have mapped data that comes from the disk.
    #[must_use]
    pub fn has_mapped_files(&self) -> bool {
        !self.mapped.is_empty()
    }

    /// Takes the paths under which files were mapped from the disk, except for the files that are `still_mapped`.
    pub fn take_unmapped_files(&mut self, still_mapped: &BTreeSet<InodeId>) -> Vec<FilePath> {
        let unmapped = self.mapped.extract_if(.., |(id, _)| !still_mapped.contains(id));
        unmapped.map(|(_, path)| path).collect()
    }

    /// Returns the real memory that the files which have been mapped take, in bytes. It depends on
    /// the host, so it must not influence a run.
    #[must_use]
    pub fn mapped_bytes(&self) -> u64 {
        let memories = self.inodes.values().filter_map(|inode| inode.memory.as_ref());
        memories.filter_map(|memory| memory.metadata().ok()).map(|real| real.blocks() * 512).sum()
    }

    /// Includes a file in every later [write-back](Self::write_back), because a map can modify it.
    pub fn watch(&mut self, id: InodeId) {
        if self.mount(id).disk.is_some() {
            self.watched.insert(id);
        }
    }

    /// Returns whether a file is durable, and a map can modify it.
    #[must_use]
    pub fn is_watched(&self, id: InodeId) -> bool {
        self.watched.contains(&id)
    }

    /// Returns whether a map can modify any durable file.
    #[must_use]
    pub fn has_watched_files(&self) -> bool {
        !self.watched.is_empty()
    }

    /// Plans to pass the stores to all maps on to the disk, without syncing them.
    ///
    /// # Errors
    ///
    /// Fails if the real memory can't be read, or if the stores exceed the size of a volume.
    pub fn write_back(&self) -> Result<Change> {
        self.write_back_ranges(self.watched.iter().map(|id| (*id, 0..u64::MAX)))
    }

    /// Like [`write_back`](Self::write_back), for a host that knows that only these disjoint ranges
    /// of whole pages can have been modified.
    ///
    /// # Errors
    ///
    /// Fails if the real memory can't be read, or if the stores exceed the size of a volume.
    pub fn write_back_ranges(
        &self,
        ranges: impl IntoIterator<Item = (InodeId, Range<u64>)>,
    ) -> Result<Change> {
        let mut change = Change::immediate(0);
        for (id, range) in ranges {
            self.write_back_range(&mut change, id, range)?;
        }
        Ok(change)
    }

    /// Returns the first offset from `offset` on at which a file's [memory](Self::memory) has a page.
    ///
    /// A store allocates its page, so none has happened in between.
    #[must_use]
    pub fn next_allocated(&self, id: InodeId, offset: u64) -> Option<u64> {
        let memory = self.inode(id).memory.as_ref()?;
        rustix::fs::seek(memory, SeekFrom::Data(offset)).ok()
    }

    /// Removes whole pages of a file from the page table of every process, until it next uses them.
    /// Their contents stay the same, provided that no process runs in the meantime.
    ///
    /// # Errors
    ///
    /// Fails if the real memory can't be read or written.
    pub fn unmap_pages(&self, id: InodeId, range: Range<u64>) -> Result<()> {
        let inode = self.inode(id);
        let Some(memory) = &inode.memory else { return Ok(()) };

        // Punching a hole is the only way to do this without the help of those processes.
        let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let end = range.end.min(inode.contents.len() / PAGE_BYTES * PAGE_BYTES);
        for start in (range.start..end).step_by(CHUNK_BYTES as usize) {
            let bytes = self.current_bytes(id, start..end.min(start + CHUNK_BYTES))?;
            rustix::fs::fallocate(memory, flags, start, bytes.len() as u64)
                .map_err(io::Error::from)?;
            memory.write_all_at(&bytes, start)?;
        }
        Ok(())
    }

    /// Adds the writes for the modified pages in `range` to a change.
    pub(super) fn write_back_range(
        &self,
        change: &mut Change,
        id: InodeId,
        range: Range<u64>,
    ) -> Result<()> {
        if !self.watched.contains(&id) {
            return Ok(());
        }
        let Some(path) = self.stored_path(id)? else { return Ok(()) };

        let pages = self.modified_pages(id, range)?;
        let bytes = (change.pages.len() + pages.len()) as u64 * PAGE_BYTES;
        require(bytes <= MAX_VOLUME_BYTES, libc::ENOSPC)?;

        for page in pages {
            let data = page.bytes.clone();
            change.effects.push(Effect::Write { path: path.clone(), offset: page.offset, data });
            change.pages.push((self.hold(id), page));
        }
        Ok(())
    }

    /// Copies the stores to a file's maps into its contents.
    pub(super) fn absorb_stores(&mut self, id: InodeId) -> io::Result<()> {
        for page in self.modified_pages(id, 0..u64::MAX)? {
            self.modify_contents(id, |contents| contents.write(page.offset, &page.bytes));
        }
        Ok(())
    }

    /// Returns the pages that differ between a file's memory and its contents. `range` must consist
    /// of whole pages.
    pub(super) fn modified_pages(&self, id: InodeId, range: Range<u64>) -> io::Result<Vec<Page>> {
        let inode = self.inode(id);
        let mut pages = Vec::new();

        let end = range.end.min(inode.contents.len());
        let mut next = range.start;
        while let Some(start) = self.next_allocated(id, next)
            && start < end
        {
            next = end.min(start + CHUNK_BYTES);
            let current = self.current_bytes(id, start..next)?;
            let known = inode.contents.read(start..next);

            let size = PAGE_BYTES as usize;
            let offsets = (start..).step_by(size);
            for (offset, (new, old)) in offsets.zip(current.chunks(size).zip(known.chunks(size))) {
                if new != old {
                    pages.push(Page { offset, bytes: new.to_vec() });
                }
            }
        }
        Ok(pages)
    }

    /// Returns the bytes in `range`, including the stores to maps.
    pub(super) fn current_bytes(&self, id: InodeId, range: Range<u64>) -> io::Result<Vec<u8>> {
        let inode = self.inode(id);
        let Some(memory) = &inode.memory else { return Ok(inode.contents.read(range)) };

        let len = range.end.min(inode.contents.len()).saturating_sub(range.start);
        let mut bytes = vec![0; len as usize];
        memory.read_exact_at(&mut bytes, range.start)?;
        Ok(bytes)
    }
}

/// Copies `contents` to a real file, and skips its holes.
pub(super) fn copy_to(contents: &FileContents, file: &File) -> io::Result<()> {
    file.set_len(contents.len())?;
    contents.pages(0..u64::MAX).try_for_each(|(offset, page)| file.write_all_at(page, offset))
}
