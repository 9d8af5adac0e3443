//! The calls for open files and directories.

use std::cell::RefCell;
use std::ops::Bound;
use std::rc::Weak;

use libc::*;
use squall_system::options::SECOND;

use super::errno;
use super::machine::USER;
use crate::linux::descriptor::{Description, Object, Protocol};
use crate::linux::fs::Change;
use crate::linux::journal::{InodeId, Record};
use crate::linux::kernel::{Break, Call, CallResult, Continuation, Kernel};

/// The maximum length of a file, including holes. The simulated disk may hold less.
const MAX_FILE_BYTES: u64 = 1 << 40;

/// The words of `struct statfs` for an ext4 file system of 64 GiB that is half full.
pub(super) const FILE_SYSTEM: [u64; 15] =
    [0xef53, 4096, 1 << 24, 1 << 23, 1 << 23, 1 << 20, 1 << 19, 0, 255, 4096, 0, 0, 0, 0, 0];

impl Kernel {
    #[allow(non_upper_case_globals, reason = "the names are libc's")]
    pub(super) fn file_call(&mut self, call: Call) -> Option<CallResult> {
        let [a, b, c, d, ..] = call.args;
        Some(match call.number {
            SYS_fsync | SYS_fdatasync => self.sync_file(call),
            SYS_sync | SYS_syncfs => self.sync(call, self.fs.all()),
            SYS_msync => self.sync_mapping(call),
            SYS_mmap => self.map(call),
            SYS_lseek => self.seek(a, b as i64, c as i32),
            SYS_ftruncate => self
                .writable_file(a)
                .and_then(|inode| self.resize(call, inode, b, Continuation::Return(0))),
            SYS_fallocate => self.allocate(call, b as i32, c.saturating_add(d)),
            SYS_fstat => self.stat_descriptor(a, b),
            SYS_fstatfs => self.return_words(b, &FILE_SYSTEM),
            SYS_getdents64 => self.list(a, b, c as u32 as usize),
            SYS_flock => self.lock(call, &[a, b | LOCK_NB as u64], b as i32 & LOCK_NB == 0),
            SYS_fchmod => self.own_file(a).and_then(|inode| self.set_mode(call, inode, b)),
            SYS_fadvise64 | SYS_readahead | SYS_fchown => Ok(0),
            _ => return None,
        })
    }

    /// Returns the inode of a descriptor, which must belong to the node's own file system.
    fn own_file(&self, fd: u64) -> CallResult<InodeId> {
        match &self.description(fd)?.borrow().object {
            Object::File(file) => Ok(file.inode),
            _ => errno(EINVAL),
        }
    }

    fn writable_file(&self, fd: u64) -> CallResult<InodeId> {
        let is_read_only = self.description(fd)?.borrow().flags & O_ACCMODE == O_RDONLY;
        if is_read_only { errno(EBADF) } else { self.own_file(fd) }
    }

    /// Writes to a file. `advances` is the description whose offset moves past the data.
    pub(super) fn write_file(
        &mut self,
        call: Call,
        (inode, flags): (InodeId, i32),
        offset: u64,
        data: Vec<u8>,
        advances: Option<Weak<RefCell<Description>>>,
    ) -> CallResult {
        let written = data.len() as u64;
        if written == 0 {
            return Ok(0);
        } else if offset > MAX_FILE_BYTES {
            return errno(EFBIG);
        }
        let next = advances.map_or(Continuation::Return(written), |description| {
            Continuation::Advance { description, offset: offset + written, written }
        });
        let syncs = flags & O_DSYNC != 0 && self.fs.inode(inode).is_durable();
        self.request_change(call, Change::Write { inode, offset, data, syncs }, next)
    }

    fn sync_file(&mut self, call: Call) -> CallResult {
        if matches!(self.description(call.args[0])?.borrow().object, Object::Host { .. }) {
            return Ok(0);
        }
        self.sync(call, vec![self.own_file(call.args[0])?])
    }

    fn sync(&mut self, call: Call, mut inodes: Vec<InodeId>) -> CallResult {
        inodes.retain(|inode| self.fs.inode(*inode).is_durable());
        if inodes.is_empty() {
            return Ok(0);
        }
        self.request_change(call, Change::Sync(inodes), Continuation::Return(0))
    }

    fn map(&mut self, call: Call) -> CallResult {
        let [_, len, access, flags, fd, _] = call.args;
        let is_writable = access as i32 & PROT_WRITE != 0 && flags as i32 & MAP_ANONYMOUS == 0;
        let Some(inode) = self.own_file(fd).ok().filter(|_| is_writable) else {
            return Err(Break::Native);
        };
        let address = self.execute(call, SYS_mmap, &call.args)?;
        self.fs.watch(inode)?;
        self.mappings.retain(|(range, _)| range.start != address);
        self.mappings.push((address..address + len, inode));
        Ok(address)
    }

    fn sync_mapping(&mut self, call: Call) -> CallResult {
        let [address, _, flags, ..] = call.args;
        let mut inodes = self.fs.mapped();
        // An unknown address belongs to a mapping that `mremap` has moved.
        if let Some((_, mapped)) = self.mappings.iter().rfind(|(range, _)| range.contains(&address))
        {
            inodes.retain(|inode| inode == mapped);
        }
        if flags as i32 & MS_SYNC == 0 { Ok(0) } else { self.sync(call, inodes) }
    }

    fn seek(&mut self, fd: u64, distance: i64, whence: i32) -> CallResult {
        let description = self.description(fd)?;
        match &mut description.borrow_mut().object {
            Object::Host { .. } => Err(Break::Native),
            Object::Null | Object::Random => Ok(0),
            Object::File(file) => {
                let len = self.fs.inode(file.inode).len;
                let origin = match whence {
                    SEEK_SET => 0,
                    SEEK_CUR => file.offset,
                    SEEK_END => len,
                    _ => return errno(EINVAL),
                };
                file.offset = origin.checked_add_signed(distance).ok_or(Break::Errno(EINVAL))?;
                file.listed.take_if(|_| whence == SEEK_SET);
                Ok(file.offset)
            }
            _ => errno(ESPIPE),
        }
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

    /// Preallocates a file up to `end` with a hole, which takes no space on the simulated disk.
    fn allocate(&mut self, call: Call, mode: i32, end: u64) -> CallResult {
        let inode = self.writable_file(call.args[0])?;
        match mode {
            0 if end > self.fs.inode(inode).len => {
                self.resize(call, inode, end, Continuation::Return(0))
            }
            0 | FALLOC_FL_KEEP_SIZE => Ok(0),
            _ => errno(EOPNOTSUPP),
        }
    }

    pub(super) fn set_mode(&mut self, call: Call, inode: InodeId, permissions: u64) -> CallResult {
        let mode = self.fs.inode(inode).mode & S_IFMT | permissions as u32 & 0o7777;
        self.request_change(
            call,
            Change::Metadata(Record::SetMode { inode, mode }),
            Continuation::Return(0),
        )
    }

    pub(super) fn stat_descriptor(&self, fd: u64, address: u64) -> CallResult {
        let kind = match &self.description(fd)?.borrow().object {
            Object::Host { .. } => return Err(Break::Native),
            Object::File(file) => return self.stat_inode(file.inode, address),
            Object::Null | Object::Random => S_IFCHR,
            Object::Socket(socket) if socket.protocol != Protocol::Pipe => S_IFSOCK,
            Object::Socket(_) | Object::Log => S_IFIFO,
            Object::Counter { .. } | Object::Epoll(_) => 0,
        };
        self.return_words(address, &status([fd, 1, (kind | 0o600).into(), 0, 0]))
    }

    pub(super) fn stat_inode(&self, id: InodeId, address: u64) -> CallResult {
        let inode = self.fs.inode(id);
        let len = if inode.is_directory() { 4096 } else { inode.len };
        self.return_words(
            address,
            &status([id, inode.links, inode.mode.into(), len, inode.modified]),
        )
    }

    /// Lists a directory in alphabetical order, as `linux_dirent64` records.
    fn list(&mut self, fd: u64, address: u64, capacity: usize) -> CallResult {
        let description = self.description(fd)?;
        let object = &mut description.borrow_mut().object;
        let file = match object {
            Object::Host { .. } => return Err(Break::Native),
            Object::File(file) if self.fs.inode(file.inode).is_directory() => file,
            _ => return errno(ENOTDIR),
        };
        let (start, mut records) =
            (file.listed.clone().map_or(Bound::Unbounded, Bound::Excluded), Vec::new());
        for (name, id) in self.fs.inode(file.inode).entries.range((start, Bound::Unbounded)) {
            let len = (20 + name.len()).next_multiple_of(8);
            let end = records.len() + len;
            if end > capacity {
                break;
            }
            records.extend([id.to_le_bytes(); 2].concat());
            records.extend((len as u16).to_le_bytes());
            records.push(if self.fs.inode(*id).is_directory() { DT_DIR } else { DT_REG });
            records.extend(name.as_bytes());
            records.resize(end, 0);
            file.listed = Some(name.clone());
        }
        self.process.write(address, &records)?;
        Ok(records.len() as u64)
    }
}

/// Returns the words of a `struct stat`.
fn status([inode, links, mode, len, modified]: [u64; 5]) -> Vec<u64> {
    let mut words = vec![1, inode, links, mode | USER << 32, USER, 0, len, 4096, len.div_ceil(512)];
    words.extend([modified / SECOND, modified % SECOND].repeat(3));
    words.extend([0; 3]);
    words
}
