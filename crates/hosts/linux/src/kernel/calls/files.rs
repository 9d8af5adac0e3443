//! The calls for open files and directories of the node's own file system.

use std::ops::Range;

use libc::*;
use squall_posix::fs::{InodeId, OpenFile};

use super::check_flags;
use super::io::Source;
use super::mappings::Mapping;
use crate::abi::{Address, DirectoryEntry, Fd, FileSystemStat, Pointer, Stat, Time, Timespec};
use crate::kernel::objects::descriptor::{Object, Shared};
use crate::kernel::objects::disk::Continuation;
use crate::kernel::{Break, Call, CallResult, Kernel, errno};
use crate::ptrace::memory::{Buffers, Region};
use crate::ptrace::sys::PAGE_BYTES;
use crate::volumes::temporary_directory;

/// The alignment that `O_DIRECT` requires of offsets, lengths and addresses, in bytes.
const DIRECT_ALIGNMENT: u64 = 512;

/// The major device number of the node's volumes, which Linux reserves for local use.
const VOLUME_MAJOR: u32 = 240;

/// Describes an ext4 file system of 64 GiB that is half full.
pub(super) fn file_system_status() -> FileSystemStat {
    FileSystemStat {
        magic: EXT4_SUPER_MAGIC as u64,
        block_bytes: 4096,
        blocks: 1 << 24,
        free_blocks: 1 << 23,
        available_blocks: 1 << 23,
        inodes: 1 << 20,
        free_inodes: 1 << 19,
        max_name_bytes: 255,
        fragment_bytes: 4096,
        ..FileSystemStat::default()
    }
}

/// Checks the offset and the buffers of a transfer, if the description's `flags` have `O_DIRECT`.
fn check_alignment(flags: i32, offset: u64, has_aligned_buffers: bool) -> CallResult<()> {
    let is_aligned = has_aligned_buffers && offset.is_multiple_of(DIRECT_ALIGNMENT);
    if is_aligned || flags & O_DIRECT == 0 { Ok(()) } else { errno(EINVAL) }
}

impl Kernel {
    /// Returns the open file of a descriptor, or `None` if it is a file of the host. Fails for any other
    /// kind of descriptor.
    fn open_file_of(&self, call: Call, fd: Fd) -> CallResult<Option<OpenFile>> {
        let description = self.description(call, fd)?;
        let description = description.borrow();
        match &description.object {
            _ if description.flags & O_PATH != 0 => errno(EBADF),
            Object::File(file) => Ok(Some(file.clone())),
            Object::ReadOnly(_) | Object::Report(_) => Ok(None),
            _ => errno(EINVAL),
        }
    }

    /// Like [`Kernel::open_file_of`], but returns the file's inode.
    pub(super) fn inode_of(&self, call: Call, fd: Fd) -> CallResult<Option<InodeId>> {
        Ok(self.open_file_of(call, fd)?.map(|file| file.inode()))
    }

    /// Returns the inode of a descriptor, or fails with `error` unless it is open for writing.
    fn writable_file(&self, call: Call, fd: Fd, error: i32) -> CallResult<InodeId> {
        let is_writable = self.description(call, fd)?.borrow().is_writable();
        match self.inode_of(call, fd)? {
            Some(inode) if is_writable => Ok(inode),
            _ => errno(error),
        }
    }

    /// Reads from a file. `flags` are those of its description.
    pub(super) fn read_file(
        &mut self,
        file: &OpenFile,
        flags: i32,
        offset: u64,
        buffers: &Buffers,
    ) -> CallResult<Vec<u8>> {
        if flags & O_DIRECT != 0 {
            self.evict_lost_pages(file.inode())?;
        }

        let bytes = self.fs.read(file, offset, buffers.len())?;
        // As on ext4, the end of the file may be unaligned.
        if !bytes.is_empty() {
            check_alignment(flags, offset, buffers.is_aligned_to(DIRECT_ALIGNMENT))?;
        }
        Ok(bytes)
    }

    /// Writes to a file, at `position` or else at the description's offset. `extra_flags` count as
    /// flags of the description.
    pub(super) fn write_file(
        &mut self,
        call: Call,
        shared: &Shared,
        position: Option<u64>,
        source: &Source,
        extra_flags: i32,
    ) -> CallResult {
        let description = shared.borrow();
        let Object::File(file) = &description.object else { return errno(EINVAL) };

        let flags = description.flags | extra_flags;
        let offset = position.unwrap_or(file.offset());
        check_alignment(flags, offset, source.is_aligned_to(DIRECT_ALIGNMENT))?;

        let change = self.fs.write(file, position, flags, source.all()?)?;
        drop(description);
        self.request_change(call, change, Continuation::Result)
    }

    /// Creates a temporary file without a name. As in a kernel without seals or huge pages, the
    /// flags for those are invalid.
    pub(super) fn sys_memfd_create(
        &mut self,
        call: Call,
        _name: Address,
        flags: i32,
    ) -> CallResult {
        check_flags(flags, MFD_CLOEXEC as i32)?;
        let file = self.fs.create_unnamed(temporary_directory(&self.fs), self.wall_time());
        let close_on_exec = if flags == 0 { 0 } else { O_CLOEXEC };
        self.install(call, Object::File(file), O_RDWR | close_on_exec)
    }

    pub(super) fn sys_fsync(&mut self, call: Call, fd: Fd) -> CallResult {
        let Some(file) = self.open_file_of(call, fd)? else { return Ok(0) };
        self.request_change(call, self.fs.sync(&file)?, Continuation::Success)
    }

    pub(super) fn sys_fdatasync(&mut self, call: Call, fd: Fd) -> CallResult {
        let Some(file) = self.open_file_of(call, fd)? else { return Ok(0) };
        self.request_change(call, self.fs.sync_data(&file)?, Continuation::Success)
    }

    pub(super) fn sys_sync(&mut self, call: Call) -> CallResult {
        self.request_change(call, self.fs.sync_all()?, Continuation::Success)
    }

    pub(super) fn sys_syncfs(&mut self, call: Call, fd: Fd) -> CallResult {
        self.description(call, fd)?;
        self.sys_sync(call)
    }

    /// Only checks the arguments. The call flushes neither metadata nor the drive's cache, so it
    /// guarantees nothing in a power failure.
    pub(super) fn sys_sync_file_range(
        &mut self,
        call: Call,
        fd: Fd,
        offset: i64,
        len: i64,
        flags: u32,
    ) -> CallResult {
        let known =
            SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE | SYNC_FILE_RANGE_WAIT_AFTER;
        self.inode_of(call, fd)?;
        if offset < 0 || len < 0 || flags & !known != 0 { errno(EINVAL) } else { Ok(0) }
    }

    /// Ignores most advice, because all files are always cached. Dropping a file from the cache only
    /// shows after a failed sync.
    pub(super) fn sys_fadvise64(
        &mut self,
        call: Call,
        fd: Fd,
        _offset: i64,
        len: i64,
        advice: i32,
    ) -> CallResult {
        if matches!(self.description(call, fd)?.borrow().object, Object::Pipe(_) | Object::Log(_)) {
            return errno(ESPIPE);
        }
        let is_known = (POSIX_FADV_NORMAL..=POSIX_FADV_NOREUSE).contains(&advice);
        if !is_known || len < 0 {
            return errno(EINVAL);
        }

        if advice == POSIX_FADV_DONTNEED
            && let Ok(Some(inode)) = self.inode_of(call, fd)
        {
            self.evict_lost_pages(inode)?;
        }
        Ok(0)
    }

    pub(super) fn map_own_file(
        &mut self,
        call: Call,
        file: &OpenFile,
        mapping: Mapping,
    ) -> CallResult {
        let memory = self.fs.memory(file.inode())?.try_clone()?;
        let address = self.map_file(call, &memory, mapping)?;

        if mapping.is_shared() && mapping.access & PROT_WRITE != 0 {
            self.fs.watch(file.inode());
            if self.fs.is_watched(file.inode()) {
                let guard = self.disk.stores.guard.clone();
                let (process, thread) = self.caller(call);
                process.host.attach_guard(&mut thread.tracee, &guard)?;
                guard.trip();
            }
        } else if mapping.is_shared() && mapping.may_write {
            self.disk.has_protected_mappings = true;
        }
        Ok(address)
    }

    /// Returns the files and offsets that `regions` map to `addresses`, if they are shared.
    fn mapped_ranges(
        &self,
        regions: &[Region],
        addresses: Range<Address>,
    ) -> Vec<(InodeId, Range<u64>)> {
        let mapped_range = |region: &Region| {
            let start = region.start.max(addresses.start);
            let end = region.end.min(addresses.end);
            if start >= end {
                return None;
            }

            let inode = self.mapped_file(region)?;
            Some((inode, region.file_offset(start)..region.file_offset(end)))
        };
        regions.iter().filter_map(mapped_range).collect()
    }

    /// Notices a mapping of a file that becomes writable. The host then runs the call.
    pub(super) fn sys_mprotect(
        &mut self,
        call: Call,
        address: Address,
        len: u64,
        access: i32,
    ) -> CallResult {
        if self.disk.has_protected_mappings && access & PROT_WRITE != 0 {
            let addresses = address..address.saturating_add(len);
            for (inode, _) in self.mapped_ranges(&call.memory.regions(), addresses) {
                self.fs.watch(inode);
                self.disk.stores.guard.trip();
            }
        }
        Err(Break::Native)
    }

    pub(super) fn sys_msync(
        &mut self,
        call: Call,
        address: Address,
        len: u64,
        flags: i32,
    ) -> CallResult {
        check_flags(flags, MS_ASYNC | MS_SYNC | MS_INVALIDATE)?;
        if !address.is_multiple_of(PAGE_BYTES as u64)
            || flags & MS_ASYNC != 0 && flags & MS_SYNC != 0
        {
            return errno(EINVAL);
        }

        let end = address.saturating_add(len);
        let regions = call.memory.regions();
        let overlap =
            |region: &Region| region.end.min(end).saturating_sub(region.start.max(address));
        if regions.iter().map(overlap).sum::<u64>() < len {
            return errno(ENOMEM);
        }

        if flags & MS_SYNC == 0 {
            return Ok(0);
        }

        let change = self.fs.sync_mapped(&self.mapped_ranges(&regions, address..end))?;
        self.request_change(call, change, Continuation::Success)
    }

    pub(super) fn sys_ftruncate(&mut self, call: Call, fd: Fd, len: i64) -> CallResult {
        let len = u64::try_from(len).or(errno(EINVAL))?;
        if len == 0 && matches!(self.description(call, fd)?.borrow().object, Object::Report(_)) {
            return Ok(0);
        }

        let change = self.fs.resize(self.writable_file(call, fd, EINVAL)?, len)?;
        self.request_change(call, change, Continuation::Success)
    }

    pub(super) fn sys_fallocate(
        &mut self,
        call: Call,
        fd: Fd,
        mode: i32,
        offset: i64,
        len: i64,
    ) -> CallResult {
        let change = self.fs.allocate(self.writable_file(call, fd, EBADF)?, mode, offset, len)?;
        self.request_change(call, change, Continuation::Success)
    }

    pub(super) fn sys_fchmod(&mut self, call: Call, fd: Fd, mode: u32) -> CallResult {
        // Antithesis's SDK for C++ sets the mode of its output, and turns itself off if that fails.
        if matches!(self.description(call, fd)?.borrow().object, Object::Report(_)) {
            return Ok(0);
        }

        let inode = match self.inode_of(call, fd) {
            // Nothing checks the permissions of a socket or a pipe.
            Err(Break::Errno(EINVAL)) => return Ok(0),
            result => result?.ok_or(Break::Errno(EROFS))?,
        };
        self.request_change(call, self.fs.set_permissions(inode, mode)?, Continuation::Success)
    }

    pub(super) fn sys_fstatfs(
        &mut self,
        call: Call,
        fd: Fd,
        result: Pointer<FileSystemStat>,
    ) -> CallResult {
        self.description(call, fd)?;
        call.memory.write(result, &file_system_status())?;
        Ok(0)
    }

    pub(super) fn file_status(&self, id: InodeId) -> Stat {
        let metadata = self.fs.metadata(id);
        Stat {
            links: metadata.links,
            len: metadata.len,
            sectors: metadata.blocks,
            accessed: Timespec::from_nanos(metadata.accessed),
            modified: Timespec::from_nanos(metadata.modified),
            changed: Timespec::from_nanos(metadata.changed),
            ..Stat::new(makedev(VOLUME_MAJOR, metadata.device as u32), id, metadata.mode)
        }
        .owned_by(self.user)
    }

    /// Returns the next `linux_dirent64` records of a directory.
    pub(super) fn list_directory(&self, file: &OpenFile, capacity: usize) -> CallResult<Vec<u8>> {
        let mut records = Vec::new();
        for entry in self.fs.list(file)? {
            let header = DirectoryEntry {
                inode: entry.inode,
                next_offset: entry.next_offset,
                record_bytes: 0,
                kind: entry.file_type,
            };
            let record = header.with_name(entry.name.as_bytes());

            if records.len() + record.len() > capacity {
                return if records.is_empty() { errno(EINVAL) } else { Ok(records) };
            }
            records.extend(record);
            file.set_offset(entry.next_offset);
        }
        Ok(records)
    }
}
