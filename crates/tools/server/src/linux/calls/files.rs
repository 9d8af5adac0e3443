//! The calls for open files and directories of the node's own file system.

use std::ops::Bound;
use std::rc::Rc;

use libc::*;

use super::mappings::Mapping;
use crate::linux::abi::{
    Address, DirectoryEntry, Fd, FileSystemStat, Pointer, Stat, Time, Timespec,
};
use crate::linux::descriptor::{Object, OpenFile, Shared};
use crate::linux::disk::Continuation;
use crate::linux::fs::{Change, MOUNT_POINT, ROOT};
use crate::linux::journal::{InodeId, Record};
use crate::linux::kernel::{Break, Call, CallResult, Kernel, errno};

/// The maximum length of a file, including holes. The simulated disk may hold less.
const MAX_FILE_BYTES: u64 = 1 << 40;

/// The device number of the node's own file system.
const DEVICE: u64 = 1;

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

impl Kernel {
    /// Returns the inode of a descriptor, which must belong to the node's own file system.
    fn own_file(&self, call: Call, fd: Fd) -> CallResult<InodeId> {
        match &self.description(call, fd)?.borrow().object {
            Object::File(file) => Ok(file.inode),
            _ => errno(EINVAL),
        }
    }

    fn writable_file(&self, call: Call, fd: Fd) -> CallResult<InodeId> {
        let is_writable = self.description(call, fd)?.borrow().is_writable();
        if is_writable { self.own_file(call, fd) } else { errno(EBADF) }
    }

    /// Returns the absolute path of an open file, unless it has been removed.
    pub(in crate::linux) fn file_path(&self, file: &OpenFile) -> Option<String> {
        Some(format!("{MOUNT_POINT}{}", self.fs.path_from(ROOT, file.inode)?))
    }

    pub(super) fn read_file(&self, file: &OpenFile, offset: u64, len: u64) -> CallResult<Vec<u8>> {
        let inode = self.fs.inode(file.inode);
        if inode.is_directory() { errno(EISDIR) } else { Ok(inode.read(offset, len)?) }
    }

    /// Writes to a file, at `position` or else at the description's offset. `extra_flags` count as
    /// flags of the description.
    pub(super) fn write_file(
        &mut self,
        call: Call,
        shared: &Shared,
        position: Option<u64>,
        data: Vec<u8>,
        extra_flags: i32,
    ) -> CallResult {
        let description = shared.borrow();
        let Object::File(file) = &description.object else { return errno(EINVAL) };
        let inode = file.inode;
        let flags = description.flags | extra_flags;
        let end = (flags & O_APPEND != 0).then(|| self.fs.inode(inode).len);
        let offset = end.or(position).unwrap_or(file.offset);
        drop(description);
        let written = data.len() as u64;
        if written == 0 {
            return Ok(0);
        } else if offset > MAX_FILE_BYTES {
            return errno(EFBIG);
        }
        let next = match position {
            Some(_) => Continuation::Return(written),
            None => {
                let description = Rc::downgrade(shared);
                Continuation::Advance { description, offset: offset + written, written }
            }
        };
        let syncs = flags & O_DSYNC != 0 && self.fs.inode(inode).is_durable();
        self.request_change(call, Change::Write { inode, offset, data, syncs }, next)
    }

    /// Handles `fsync` and `fdatasync`.
    pub(super) fn sys_fsync(&mut self, call: Call, fd: Fd) -> CallResult {
        if matches!(self.description(call, fd)?.borrow().object, Object::Outside(_)) {
            return Ok(0);
        }
        self.sync(call, vec![self.own_file(call, fd)?])
    }

    /// Handles `sync` and `syncfs`.
    pub(super) fn sys_sync(&mut self, call: Call) -> CallResult {
        self.sync(call, self.fs.all())
    }

    fn sync(&mut self, call: Call, mut inodes: Vec<InodeId>) -> CallResult {
        inodes.retain(|inode| self.fs.inode(*inode).is_durable());
        if inodes.is_empty() {
            return Ok(0);
        }
        self.request_change(call, Change::Sync(inodes), Continuation::Return(0))
    }

    pub(super) fn map_own_file(
        &mut self,
        call: Call,
        file: &OpenFile,
        mapping: Mapping,
    ) -> CallResult {
        let cache = self.fs.inode(file.inode).cache.try_clone()?;
        let address = self.map_file(call, &cache, mapping)?;
        if mapping.is_shared() && mapping.access & PROT_WRITE != 0 {
            self.fs.watch(file.inode)?;
            let mappings = &mut self.process_mut(call).mappings;
            mappings.retain(|(range, _)| range.start != address);
            mappings.push((address..address + mapping.len, file.inode));
        }
        Ok(address)
    }

    pub(super) fn sys_msync(
        &mut self,
        call: Call,
        address: Address,
        _len: u64,
        flags: i32,
    ) -> CallResult {
        let mut inodes = self.fs.mapped();
        // An unknown address belongs to a mapping that `mremap` has moved.
        let mut mappings = self.process(call).mappings.iter();
        if let Some((_, mapped)) = mappings.rfind(|(range, _)| range.contains(&address)) {
            inodes.retain(|inode| inode == mapped);
        }
        if flags & MS_SYNC == 0 { Ok(0) } else { self.sync(call, inodes) }
    }

    pub(super) fn seek_file(&self, file: &mut OpenFile, distance: i64, whence: i32) -> CallResult {
        let origin = match whence {
            SEEK_SET => 0,
            SEEK_CUR => file.offset,
            SEEK_END => self.fs.inode(file.inode).len,
            _ => return errno(EINVAL),
        };
        file.offset = origin.checked_add_signed(distance).ok_or(Break::Errno(EINVAL))?;
        file.listed.take_if(|_| whence == SEEK_SET);
        Ok(file.offset)
    }

    pub(super) fn sys_ftruncate(&mut self, call: Call, fd: Fd, len: u64) -> CallResult {
        self.resize(call, self.writable_file(call, fd)?, len, Continuation::Return(0))
    }

    pub(super) fn resize(
        &mut self,
        call: Call,
        inode: InodeId,
        len: u64,
        next: Continuation,
    ) -> CallResult {
        if self.fs.inode(inode).is_directory() {
            return errno(EISDIR);
        } else if len > MAX_FILE_BYTES {
            return errno(EFBIG);
        }
        self.request_change(call, Change::Metadata(Record::Resize { inode, len }), next)
    }

    /// Preallocates a range with a hole, which takes no space on the simulated disk.
    pub(super) fn sys_fallocate(
        &mut self,
        call: Call,
        fd: Fd,
        mode: i32,
        offset: u64,
        len: u64,
    ) -> CallResult {
        let inode = self.writable_file(call, fd)?;
        let end = offset.saturating_add(len);
        match mode {
            0 if end > self.fs.inode(inode).len => {
                self.resize(call, inode, end, Continuation::Return(0))
            }
            0 | FALLOC_FL_KEEP_SIZE => Ok(0),
            _ => errno(EOPNOTSUPP),
        }
    }

    pub(super) fn sys_fchmod(&mut self, call: Call, fd: Fd, permissions: u32) -> CallResult {
        self.set_mode(call, self.own_file(call, fd)?, permissions)
    }

    pub(super) fn set_mode(&mut self, call: Call, inode: InodeId, permissions: u32) -> CallResult {
        let mode = self.fs.inode(inode).mode & S_IFMT | permissions & 0o7777;
        let change = Change::Metadata(Record::SetMode { inode, mode });
        self.request_change(call, change, Continuation::Return(0))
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
        let inode = self.fs.inode(id);
        let len = if inode.is_directory() { 4096 } else { inode.len };
        let modified = Timespec::from_nanos(inode.modified);
        Stat {
            links: inode.links,
            len,
            sectors: len.div_ceil(512),
            accessed: modified,
            modified,
            changed: modified,
            ..Stat::new(DEVICE, id, inode.mode)
        }
    }

    /// Returns the next `linux_dirent64` records of a directory, in alphabetical order.
    pub(super) fn list_directory(
        &self,
        file: &mut OpenFile,
        capacity: usize,
    ) -> CallResult<Vec<u8>> {
        let directory = self.fs.inode(file.inode);
        if !directory.is_directory() {
            return errno(ENOTDIR);
        }
        let start = file.listed.clone().map_or(Bound::Unbounded, Bound::Excluded);
        let mut records = Vec::new();
        for (name, id) in directory.entries.range((start, Bound::Unbounded)) {
            // The `DT_*` types are the upper bits of the mode.
            let kind = (self.fs.inode(*id).mode >> 12) as u8;
            let header = DirectoryEntry { inode: *id, next_offset: *id, record_bytes: 0, kind };
            let record = header.with_name(name.as_bytes());
            if records.len() + record.len() > capacity {
                break;
            }
            records.extend(record);
            file.listed = Some(name.clone());
        }
        Ok(records)
    }
}
