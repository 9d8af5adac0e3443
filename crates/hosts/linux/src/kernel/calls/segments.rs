//! System V shared memory.
//!
//! A segment is a file in Squall's memory, which a process maps to attach it. The host then takes care
//! of `fork`, `execve` and `exit`, so the processes' memory maps are the only record of attachments.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::MetadataExt;

use libc::*;

use super::check_flags;
use super::mappings::Mapping;
use crate::abi::{Address, Pointer, structs};
use crate::kernel::objects::process::ProcessId;
use crate::kernel::{Break, Call, CallResult, Kernel, errno};
use crate::ptrace::memory::{MEMORY_BYTES, Region};
use crate::ptrace::sys::{PAGE_BYTES, memory_file};

/// The number of segments that a machine can have. Each takes one of Squall's descriptors.
const MAX_SEGMENTS: usize = 128;

/// The bit in a segment's mode that marks it as removed.
const REMOVED: u32 = 0o1000;

/// The segments of a machine.
#[derive(Default)]
pub(crate) struct Segments {
    by_id: BTreeMap<i32, Segment>,
    last_id: i32,
}

struct Segment {
    file: File,
    /// The host's inode number for `file`, by which it is found in a memory map.
    inode: u64,
    key: i32,
    len: u64,
    mode: u32,
    creator: ProcessId,
}

impl Segment {
    /// Returns whether `region` is the start of an attachment of this segment.
    fn starts(&self, region: &Region) -> bool {
        region.inode == self.inode && region.offset == 0 && region.path.starts_with("/memfd:")
    }
}

structs! {
    /// `struct shmid64_ds`.
    struct SegmentStatus {
        key: i32,
        /// The user and the group of the owner, and those of the creator.
        owners: [u32; 4],
        mode: u32,
        padding: [u64; 3],
        len: u64,
        times: [u64; 3],
        creator: ProcessId,
        last_user: ProcessId,
        attachments: u64,
        end_padding: [u64; 2],
    }
}

impl Kernel {
    pub(super) fn sys_shmget(&mut self, call: Call, key: i32, len: u64, flags: i32) -> CallResult {
        self.free_removed_segments();

        let mut segments = self.segments.by_id.iter();
        match segments.find(|(_, segment)| segment.key == key && key != IPC_PRIVATE) {
            Some(_) if flags & (IPC_CREAT | IPC_EXCL) == IPC_CREAT | IPC_EXCL => errno(EEXIST),
            Some((_, segment)) if len > segment.len => errno(EINVAL),
            Some((id, _)) => Ok(*id as u64),
            None if key != IPC_PRIVATE && flags & IPC_CREAT == 0 => errno(ENOENT),
            None if len == 0 => errno(EINVAL),
            None if len > MEMORY_BYTES || flags & SHM_HUGETLB != 0 => errno(ENOMEM),
            None if self.segments.by_id.len() == MAX_SEGMENTS => errno(ENOSPC),
            None => self.create_segment(call, key, len, flags as u32 & 0o777),
        }
    }

    fn create_segment(&mut self, call: Call, key: i32, len: u64, mode: u32) -> CallResult {
        let file = memory_file()?;
        file.set_len(len.next_multiple_of(PAGE_BYTES as u64))?;
        let inode = file.metadata()?.ino();

        self.segments.last_id += 1;
        let id = self.segments.last_id;
        self.segments
            .by_id
            .insert(id, Segment { file, inode, key, len, mode, creator: call.process });
        Ok(id as u64)
    }

    pub(super) fn sys_shmat(
        &mut self,
        call: Call,
        id: i32,
        address: Address,
        flags: i32,
    ) -> CallResult {
        check_flags(flags, SHM_RDONLY)?;
        self.free_removed_segments();
        let segment = self.segments.by_id.get(&id).ok_or(Break::Errno(EINVAL))?;
        let file = segment.file.try_clone()?;

        let may_write = flags & SHM_RDONLY == 0;
        let mapping = Mapping {
            address,
            len: segment.len,
            access: if may_write { PROT_READ | PROT_WRITE } else { PROT_READ },
            flags: if address == 0 { MAP_SHARED } else { MAP_SHARED | MAP_FIXED_NOREPLACE },
            offset: 0,
            may_write,
        };

        self.process_mut(call).has_shared_memory = true;
        match self.map_file(call, &file, mapping) {
            Err(Break::Errno(EEXIST)) => errno(EINVAL),
            result => result,
        }
    }

    pub(super) fn sys_shmdt(&mut self, call: Call, address: Address) -> CallResult {
        let region = call.memory.region_at(address).filter(|region| region.start == address);
        let region = region.ok_or(Break::Errno(EINVAL))?;
        let segment = self.segments.by_id.values().find(|segment| segment.starts(&region));
        let len = segment.ok_or(Break::Errno(EINVAL))?.len;

        self.execute(call, SYS_munmap, &[address, len])
    }

    pub(super) fn sys_shmctl(
        &mut self,
        call: Call,
        id: i32,
        command: i32,
        result: Pointer<SegmentStatus>,
    ) -> CallResult {
        self.free_removed_segments();
        let segment = self.segments.by_id.get_mut(&id).ok_or(Break::Errno(EINVAL))?;

        match command {
            IPC_RMID => {
                segment.key = IPC_PRIVATE;
                segment.mode |= REMOVED;
            }
            IPC_STAT => {
                let segment = &self.segments.by_id[&id];
                let status = SegmentStatus {
                    key: segment.key,
                    owners: [self.user; 4],
                    mode: segment.mode,
                    len: segment.len,
                    creator: segment.creator,
                    attachments: self.attachments(segment),
                    ..SegmentStatus::default()
                };
                call.memory.write(result, &status)?;
            }
            _ => return errno(EINVAL),
        }
        Ok(0)
    }

    fn attachments(&self, segment: &Segment) -> u64 {
        let owners = self.processes.iter().filter(|(id, process)| process.address_space == **id);
        let regions = owners.flat_map(|(_, process)| process.host.memory().regions());
        regions.filter(|region| segment.starts(region)).count() as u64
    }

    /// Frees the removed segments that are no longer attached. Only the calls in this module could
    /// notice that this happens late.
    fn free_removed_segments(&mut self) {
        let mut segments = std::mem::take(&mut self.segments.by_id);
        segments.retain(|_, segment| segment.mode & REMOVED == 0 || self.attachments(segment) > 0);
        self.segments.by_id = segments;
    }
}
