//! The search for the stores to mapped files, which must reach the disk before every packet.
//!
//! Comparing a whole file each time is slow, and Linux's dirty bits are not available on every host.
//! But a process can only store to a page that is in its page table, so only those are compared. From
//! time to time, the clean ones are removed from the tables, so that an idle mapping has none.
//!
//! The invariant is that every modified page is in one of the known page tables while the
//! [`UnmapGuard`] is armed. A new mapping, a `munmap`, a `fork`, an exit, a disk error or swapping on
//! the host could break it. Each trips the guard, and the next search compares everything. The result
//! is the same either way, so the page tables never influence a run.

use std::collections::BTreeSet;
use std::ops::Range;

use squall_posix::fs::{Change, Errno, InodeId};
use squall_system::FilePath;

use crate::kernel::Kernel;
use crate::ptrace::memory::Region;
use crate::ptrace::page_table::{PageTable, UnmapGuard};
use crate::ptrace::sys::{self, PAGE_BYTES};

/// The number of searches after which the clean pages are unmapped. That costs as much as several
/// comparisons, and is wasted on a page that is in constant use.
const SEARCHES_PER_UNMAPPING: u64 = 8;

/// The number of bytes of a mapping whose entries are read from a page table at a time.
const SCANNED_BYTES: u64 = 4 << 20;

/// Pages, each as a file and an offset.
type Pages = BTreeSet<(InodeId, u64)>;

#[derive(Default)]
pub(crate) struct StoreTracker {
    pub(crate) guard: UnmapGuard,
    /// The processes that had mapped a durable file when the guard was armed.
    mappers: Vec<Mapper>,
    /// The host's free swap space at the latest search.
    free_swap: Option<u64>,
    searches: u64,
}

/// A process with shared mappings of durable files.
struct Mapper {
    table: PageTable,
    regions: Vec<(InodeId, Region)>,
}

impl Kernel {
    /// Plans to write the modified pages of all mapped files. If the disk accepts a change, the caller must
    /// start that change.
    pub(super) fn find_stores(&mut self) -> Result<Change, Errno> {
        if !self.fs.has_watched_files() {
            return self.fs.write_back();
        }

        // A page that the host swaps out leaves no trace in a page table.
        let used = self.used_pages();
        let free_swap = sys::free_swap();
        let has_swapped = self.disk.stores.free_swap != free_swap;
        self.disk.stores.free_swap = free_swap;

        let Some(mut pages) = used.filter(|_| !has_swapped) else {
            self.disk.stores.guard.trip();
            if self.disk.queue.accepts_change() {
                self.arm_guard();
            }
            return self.fs.write_back();
        };
        let change = self.fs.write_back_ranges(ranges(&pages))?;

        // A change in flight can still make a page differ from the disk.
        self.disk.stores.searches += 1;
        if self.disk.stores.searches >= SEARCHES_PER_UNMAPPING && self.disk.queue.accepts_change() {
            self.disk.stores.searches = 0;
            for page in change.written_pages() {
                pages.remove(&page);
            }
            for (file, range) in ranges(&pages) {
                self.fs.unmap_pages(file, range)?;
            }
        }
        Ok(change)
    }

    /// Returns the pages that may have been modified, or `None` if any may have been.
    fn used_pages(&self) -> Option<Pages> {
        if !self.disk.stores.guard.is_armed() {
            return None;
        }

        let mut pages = Pages::new();
        for Mapper { table, regions } in &self.disk.stores.mappers {
            for (file, region) in regions.iter().filter(|(file, _)| self.fs.is_watched(*file)) {
                let mapped_end = region.offset + (region.end - region.start);
                let end = mapped_end.min(self.fs.metadata(*file).len);

                // Skip the holes, because a storage engine may map gigabytes and use a few pages.
                let mut next = region.offset;
                while let Some(start) = self.fs.next_allocated(*file, next)
                    && start < end
                {
                    next = end.min(start + SCANNED_BYTES);
                    let address = region.start + (start - region.offset);
                    let offsets = table.used_pages(address, next - start).ok()?;
                    pages.extend(offsets.into_iter().map(|offset| (*file, start + offset)));
                }
            }
        }
        Some(pages)
    }

    /// Finds all mappings of durable files and arms the guard, unless one of them can't be tracked.
    fn arm_guard(&mut self) {
        let mut mappers = Vec::new();
        for process in self.processes.values().filter(|process| process.has_shared_memory) {
            let host = &process.host;
            let mut regions = Vec::new();
            for region in host.memory().regions() {
                if let Some(file) = self.mapped_file(&region)
                    && self.fs.is_watched(file)
                {
                    regions.push((file, region));
                }
            }

            if regions.iter().any(|(_, region)| region.permissions.contains('w')) {
                let (true, Ok(table)) = (host.has_guard(), PageTable::open(host.memory())) else {
                    return;
                };
                mappers.push(Mapper { table, regions });
            }
        }

        let regions = mappers.iter().flat_map(|mapper| &mapper.regions);
        self.disk.stores.guard.arm(regions.map(|(_, region)| region.start..region.end).collect());
        self.disk.stores.mappers = mappers;
    }

    /// Takes the paths of the files that were mapped from the disk, and that no process maps any longer.
    ///
    /// The host runs `munmap` unseen, so this has to read the memory map of every process.
    pub fn take_unmapped_files(&mut self) -> Vec<FilePath> {
        if !self.fs.has_mapped_files() {
            return Vec::new();
        }

        let regions = self.processes.values().flat_map(|process| process.host.memory().regions());
        let files = regions.filter(|region| region.path.starts_with("/memfd:"));
        let still_mapped =
            files.filter_map(|region| self.fs.find_by_memory(region.inode)).collect();
        self.fs.take_unmapped_files(&still_mapped)
    }

    /// Returns the node's file of which `region` is a shared mapping, if there is one.
    pub(crate) fn mapped_file(&self, region: &Region) -> Option<InodeId> {
        if !region.is_shared() || !region.path.starts_with("/memfd:") {
            return None;
        }
        self.fs.find_by_memory(region.inode)
    }
}

/// Joins adjacent pages.
fn ranges(pages: &Pages) -> Vec<(InodeId, Range<u64>)> {
    let mut ranges: Vec<(InodeId, Range<u64>)> = Vec::new();
    for &(file, offset) in pages {
        let end = offset + PAGE_BYTES as u64;
        match ranges.last_mut() {
            Some((last, range)) if *last == file && range.end == offset => range.end = end,
            _ => ranges.push((file, offset..end)),
        }
    }
    ranges
}
