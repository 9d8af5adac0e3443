//! The page tables of traced processes, which show the pages that they have used.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::rc::Rc;

use super::memory::Memory;
use super::sys::PAGE_BYTES;
use crate::abi::Address;

/// The calls that can remove pages from a page table.
pub(super) const UNMAPPING_CALLS: [i64; 4] =
    [libc::SYS_madvise, libc::SYS_mmap, libc::SYS_mremap, libc::SYS_munmap];

/// The page table of one process.
pub(crate) struct PageTable(File);

impl PageTable {
    pub(crate) fn open(memory: Memory) -> io::Result<Self> {
        File::open(format!("/proc/{}/pagemap", memory.0)).map(PageTable)
    }

    /// Returns the offsets from `start` of the pages within `len` bytes that have an entry.
    pub(crate) fn used_pages(&self, start: Address, len: u64) -> io::Result<Vec<u64>> {
        const ENTRY_BYTES: usize = 8;
        /// The bits of an entry's last byte for a page that is present or is being moved.
        const USED: u8 = 0xc0;

        let mut entries = vec![0; (len as usize).div_ceil(PAGE_BYTES) * ENTRY_BYTES];
        self.0.read_exact_at(&mut entries, start / PAGE_BYTES as u64 * ENTRY_BYTES as u64)?;

        let pages = entries.as_chunks::<ENTRY_BYTES>().0.iter().enumerate();
        let used = pages.filter(|(_, entry)| entry[ENTRY_BYTES - 1] & USED != 0);
        Ok(used.map(|(page, _)| (page * PAGE_BYTES) as u64).collect())
    }
}

/// A guard for some address ranges of a machine's processes. It trips when their page tables may
/// have lost the entry of a guarded page. Clones share their state.
#[derive(Clone, Default)]
pub(crate) struct UnmapGuard(Rc<RefCell<Option<Vec<Range<Address>>>>>);

impl UnmapGuard {
    pub(crate) fn arm(&self, ranges: Vec<Range<Address>>) {
        self.0.replace(Some(ranges));
    }

    pub(crate) fn is_armed(&self) -> bool {
        self.0.borrow().is_some()
    }

    pub(crate) fn trip(&self) {
        self.0.take();
    }

    /// Trips if a system call concerns one of the ranges.
    pub(super) fn check_call(&self, number: i64, [start, len, _, flags, ..]: [u64; 6]) {
        if !UNMAPPING_CALLS.contains(&number) {
            return;
        }

        // With a length of 0, `mremap` duplicates a mapping.
        let end = start.saturating_add(len.max(1));
        let overlaps =
            self.0.borrow().iter().flatten().any(|range| range.start < end && start < range.end);
        let has_target = number == libc::SYS_mremap && flags as i32 & libc::MREMAP_FIXED != 0;
        if overlaps || has_target {
            self.trip();
        }
    }
}

/// Returns whether a call has only stopped its thread for the sake of an [`UnmapGuard`].
pub(super) fn is_only_guarded(number: i64, [_, _, _, flags, ..]: [u64; 6]) -> bool {
    match number {
        libc::SYS_mmap => {
            flags as i32 & (libc::MAP_SHARED | libc::MAP_ANONYMOUS) == libc::MAP_ANONYMOUS
        }
        _ => UNMAPPING_CALLS.contains(&number),
    }
}
