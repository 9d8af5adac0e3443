//! The calls that apply to any kind of descriptor: reading, writing, duplicating and closing.

use std::rc::Rc;

use libc::*;

use super::errno;
use crate::linux::descriptor::{Description, Object, Protocol, Shared, Socket, SocketState};
use crate::linux::kernel::{Break, Call, CallResult, Kernel};
use crate::linux::process::{MAX_COPY_BYTES, integer, random_bytes};

/// The address and length of each part of a buffer in the process.
pub(super) struct Buffers(Vec<(u64, u64)>);

impl Buffers {
    pub(super) fn single(address: u64, len: u64) -> Self {
        Buffers(vec![(address, len)])
    }

    /// Returns the number of bytes that one call transfers at most.
    pub(super) fn len(&self) -> u64 {
        self.0.iter().map(|(_, len)| *len).fold(0, u64::saturating_add).min(MAX_COPY_BYTES)
    }
}

impl Kernel {
    #[allow(non_upper_case_globals, reason = "the names are libc's")]
    pub(super) fn descriptor_call(&mut self, call: Call) -> Option<CallResult> {
        let [a, b, c, d, ..] = call.args;
        Some(match call.number {
            SYS_read => self.read(call, &Buffers::single(b, c), None),
            SYS_pread64 => self.read(call, &Buffers::single(b, c), Some(d)),
            SYS_readv => self.buffers(b, c).and_then(|buffers| self.read(call, &buffers, None)),
            SYS_preadv => self.buffers(b, c).and_then(|buffers| self.read(call, &buffers, Some(d))),
            SYS_write => self.write(call, &Buffers::single(b, c), None),
            SYS_pwrite64 => self.write(call, &Buffers::single(b, c), Some(d)),
            SYS_writev => self.buffers(b, c).and_then(|buffers| self.write(call, &buffers, None)),
            SYS_pwritev => {
                self.buffers(b, c).and_then(|buffers| self.write(call, &buffers, Some(d)))
            }
            SYS_close => {
                self.forget(a as i32);
                Err(Break::Native)
            }
            SYS_dup | SYS_dup2 | SYS_dup3 => self.duplicate(call),
            SYS_fcntl => self.control(call),
            SYS_ioctl => self.control_device(a, b as u32, c),
            SYS_pipe => self.open_pair(call, Protocol::Pipe, a, 0),
            SYS_pipe2 => self.open_pair(call, Protocol::Pipe, a, b as i32),
            SYS_eventfd2 => {
                let is_semaphore = b as i32 & EFD_SEMAPHORE != 0;
                let counter = Object::Counter { count: (a as u32).into(), is_semaphore, edges: 0 };
                self.open_placeholder(call, counter, b as i32)
            }
            _ => return None,
        })
    }

    pub(super) fn description(&self, fd: u64) -> CallResult<Shared> {
        self.descriptors.get(&(fd as i32)).cloned().ok_or(Break::Errno(EBADF))
    }

    /// Creates a descriptor for an object that the host doesn't have. `flags` may contain
    /// `O_CLOEXEC` and `O_NONBLOCK`.
    pub(super) fn open_placeholder(
        &mut self,
        call: Call,
        object: Object,
        flags: i32,
    ) -> CallResult {
        let fd = self.execute(call, SYS_eventfd2, &[0, (flags & O_CLOEXEC | O_NONBLOCK) as u64])?;
        self.descriptors
            .insert(fd as i32, Description::shared(object, O_RDWR | flags & O_NONBLOCK));
        Ok(fd)
    }

    /// Creates a pipe or a pair of sockets, and writes the two descriptors to `address`.
    pub(super) fn open_pair(
        &mut self,
        call: Call,
        protocol: Protocol,
        address: u64,
        flags: i32,
    ) -> CallResult {
        self.execute(call, SYS_pipe2, &[address, (flags & O_CLOEXEC | O_NONBLOCK) as u64])?;
        let fds = [self.process.read_u32(address)?, self.process.read_u32(address + 4)?];
        let modes = if protocol == Protocol::Pipe { [O_RDONLY, O_WRONLY] } else { [O_RDWR; 2] };
        for ((fd, mode), end) in fds.into_iter().zip(modes).zip(self.net.pair()) {
            let socket =
                Socket { protocol, state: SocketState::Connected(end), read_timeout: None };
            self.descriptors.insert(
                fd as i32,
                Description::shared(Object::Socket(socket), mode | flags & O_NONBLOCK),
            );
        }
        Ok(0)
    }

    fn duplicate(&mut self, call: Call) -> CallResult {
        let description = self.description(call.args[0])?;
        let fd = self.execute(call, call.number, &call.args)?;
        self.forget(fd as i32);
        self.descriptors.insert(fd as i32, description);
        Ok(fd)
    }

    fn control(&mut self, call: Call) -> CallResult {
        let [fd, command, value, ..] = call.args;
        let description = self.description(fd)?;
        match command as i32 {
            F_DUPFD | F_DUPFD_CLOEXEC => self.duplicate(call),
            F_GETFD | F_SETFD | F_GETLK | F_OFD_GETLK => Err(Break::Native),
            F_GETFL => Ok(description.borrow().flags as u64),
            F_SETFL => {
                let (flags, changeable) =
                    (&mut description.borrow_mut().flags, O_APPEND | O_NONBLOCK);
                *flags = *flags & !changeable | value as i32 & changeable;
                Ok(0)
            }
            F_SETLK | F_SETLKW => {
                self.lock(call, &[fd, F_SETLK as u64, value], command as i32 == F_SETLKW)
            }
            F_OFD_SETLK | F_OFD_SETLKW => {
                self.lock(call, &[fd, F_OFD_SETLK as u64, value], command as i32 == F_OFD_SETLKW)
            }
            _ => errno(EINVAL),
        }
    }

    /// Takes or releases a file lock on the host, with `args` that never block.
    pub(super) fn lock(&mut self, call: Call, args: &[u64], waits: bool) -> CallResult {
        // A lock on one of the host's files would be shared with other runs.
        if !matches!(self.description(args[0])?.borrow().object, Object::File(_)) {
            return Ok(0);
        }
        match self.execute(call, call.number, args) {
            Err(Break::Errno(EAGAIN)) if waits => self.wait_for_io(call, None, true, Ok(0)),
            result => result.inspect(|_| self.has_new_io = true),
        }
    }

    fn control_device(&mut self, fd: u64, request: u32, argument: u64) -> CallResult {
        let description = self.description(fd)?;
        let Description { object, flags } = &mut *description.borrow_mut();
        match (request as Ioctl, object) {
            (FIOCLEX | FIONCLEX, _) => return Err(Break::Native),
            (FIONBIO, _) if self.process.read_u32(argument)? == 0 => *flags &= !O_NONBLOCK,
            (FIONBIO, _) => *flags |= O_NONBLOCK,
            (FIONREAD, Object::Socket(Socket { state: SocketState::Connected(end), .. })) => {
                self.process
                    .write_u32(argument, self.net.connection(*end).readable.len() as u32)?;
            }
            _ => return errno(ENOTTY),
        }
        Ok(0)
    }

    /// Reads an array of `iovec`s.
    pub(super) fn buffers(&self, address: u64, count: u64) -> CallResult<Buffers> {
        if count > UIO_MAXIOV as u64 {
            return errno(EINVAL);
        }
        let array = self.process.read(address, 16 * count)?;
        Ok(Buffers(
            array.chunks_exact(16).map(|part| (integer(part, 0, 8), integer(part, 8, 8))).collect(),
        ))
    }

    /// Returns the contents of `buffers`.
    pub(super) fn gather(&self, buffers: &Buffers) -> CallResult<Vec<u8>> {
        let mut bytes = Vec::new();
        for &(address, len) in &buffers.0 {
            bytes.append(
                &mut self.process.read(address, len.min(MAX_COPY_BYTES - bytes.len() as u64))?,
            );
        }
        Ok(bytes)
    }

    /// Copies as much of `bytes` into `buffers` as fits, and returns that length.
    pub(super) fn scatter(&self, buffers: &Buffers, bytes: &[u8]) -> CallResult {
        let mut rest = bytes;
        for &(address, len) in &buffers.0 {
            let part;
            (part, rest) = rest.split_at(rest.len().min(len as usize));
            self.process.write(address, part)?;
        }
        Ok((bytes.len() - rest.len()) as u64)
    }

    /// Makes a call wait for a descriptor, unless `flags` contains `O_NONBLOCK`.
    pub(super) fn block(&self, call: Call, flags: i32, timeout: Option<u64>) -> CallResult {
        let timeout = if flags & O_NONBLOCK == 0 { timeout } else { Some(0) };
        self.wait_for_io(call, timeout, true, errno(EAGAIN))
    }

    fn read(&mut self, call: Call, buffers: &Buffers, position: Option<u64>) -> CallResult {
        let description = self.description(call.args[0])?;
        let Description { object, flags } = &mut *description.borrow_mut();
        match object {
            _ if *flags & O_ACCMODE == O_WRONLY => errno(EBADF),
            Object::Host { .. } => Err(Break::Native),
            Object::Null | Object::Log => Ok(0),
            Object::Random => {
                let bytes = random_bytes(&mut self.random, buffers.len() as usize);
                self.scatter(buffers, &bytes)
            }
            Object::File(file) => {
                let inode = self.fs.inode(file.inode);
                if inode.is_directory() {
                    return errno(EISDIR);
                }
                let len = self.scatter(
                    buffers,
                    &inode.read(position.unwrap_or(file.offset), buffers.len())?,
                )?;
                file.offset += if position.is_none() { len } else { 0 };
                Ok(len)
            }
            Object::Socket(socket) => {
                self.receive(call, (*socket, *flags), buffers, 0).map(|(len, _)| len)
            }
            Object::Counter { count: 0, .. } => self.block(call, *flags, None),
            Object::Counter { count, is_semaphore, .. } => {
                let taken = if *is_semaphore { 1 } else { *count };
                *count -= taken;
                self.scatter(buffers, &taken.to_le_bytes())
            }
            Object::Epoll(_) => errno(EINVAL),
        }
    }

    fn write(&mut self, call: Call, buffers: &Buffers, position: Option<u64>) -> CallResult {
        let (description, bytes) = (self.description(call.args[0])?, self.gather(buffers)?);
        let mut guard = description.borrow_mut();
        let Description { object, flags } = &mut *guard;
        match object {
            _ if *flags & O_ACCMODE == O_RDONLY => return errno(EBADF),
            Object::Host { .. } | Object::Epoll(_) => return errno(EINVAL),
            Object::Null | Object::Random => {}
            Object::Log => {
                let now = self.now();
                self.log.write(&bytes, now);
            }
            Object::File(file) => {
                let (inode, flags) = (file.inode, *flags);
                let end = (flags & O_APPEND != 0).then(|| self.fs.inode(inode).len);
                let offset = end.or(position).unwrap_or(file.offset);
                let advances = position.is_none().then(|| Rc::downgrade(&description));
                drop(guard);
                return self.write_file(call, (inode, flags), offset, bytes, advances);
            }
            Object::Socket(socket) => return self.send(call, socket, *flags, &bytes, None),
            Object::Counter { count, edges, .. } => {
                (*count, *edges) = (count.saturating_add(integer(&bytes, 0, 8)), *edges + 1);
                self.has_new_io = true;
            }
        }
        Ok(bytes.len() as u64)
    }
}
