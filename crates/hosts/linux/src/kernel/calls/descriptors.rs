//! The calls that create, duplicate, inspect and close descriptors.

use libc::*;

use super::check_flags;
use crate::abi::{Address, Fd, Pointer, Stat};
use crate::kernel::objects::descriptor::{Counter, Description, Object};
use crate::kernel::objects::interfaces::query_interface;
use crate::kernel::objects::pipe::PipeEnd;
use crate::kernel::objects::read_only_files::device_status;
use crate::kernel::{Call, CallResult, Kernel, errno};

/// The device number of pipes, sockets and other objects without a name.
const ANONYMOUS_DEVICE: u64 = 3;

/// The status flags that `F_SETFL` can change.
const CHANGEABLE_FLAGS: i32 = O_APPEND | O_DIRECT | O_NOATIME | O_NONBLOCK;

impl Kernel {
    pub(super) fn sys_close(&mut self, call: Call, fd: Fd) -> CallResult {
        if self.close_descriptor(call.process, fd) { Ok(0) } else { errno(EBADF) }
    }

    pub(super) fn sys_close_range(
        &mut self,
        call: Call,
        first: u32,
        last: u32,
        flags: u32,
    ) -> CallResult {
        if first > last || flags & !CLOSE_RANGE_CLOEXEC != 0 {
            return errno(EINVAL);
        }

        let open = self.process(call).descriptors.iter().map(|(fd, _)| fd);
        for fd in open.filter(|fd| (first..=last).contains(&(*fd as u32))).collect::<Vec<_>>() {
            if flags == CLOSE_RANGE_CLOEXEC {
                self.set_close_on_exec(call, fd, true)?;
            } else {
                self.close_descriptor(call.process, fd);
            }
        }
        Ok(0)
    }

    pub(super) fn sys_dup2(&mut self, call: Call, old: Fd, new: Fd) -> CallResult {
        if old == new {
            return self.description(call, old).and(Ok(new as u64));
        }
        self.sys_dup3(call, old, new, 0)
    }

    pub(super) fn sys_dup3(&mut self, call: Call, old: Fd, new: Fd, flags: i32) -> CallResult {
        check_flags(flags, O_CLOEXEC)?;
        if old == new {
            return errno(EINVAL);
        }
        if !self.is_within_limit(call, new) {
            return errno(EBADF);
        }

        let description = self.description(call, old)?;
        self.close_descriptor(call.process, new);
        self.process_mut(call).descriptors.insert(new, description, flags & O_CLOEXEC != 0);
        Ok(new as u64)
    }

    pub(super) fn sys_fcntl(&mut self, call: Call, fd: Fd, command: i32, value: u64) -> CallResult {
        let description = self.description(call, fd)?;
        match command {
            F_DUPFD | F_DUPFD_CLOEXEC if !self.is_within_limit(call, value as Fd) => errno(EINVAL),
            F_DUPFD | F_DUPFD_CLOEXEC => {
                let closes_on_exec = command == F_DUPFD_CLOEXEC;
                Ok(self.add_descriptor(call, description, value as Fd, closes_on_exec)? as u64)
            }
            F_GETFD => Ok(self.process(call).descriptors.get(fd)?.closes_on_exec.into()),
            F_SETFD => self.set_close_on_exec(call, fd, value as i32 & FD_CLOEXEC != 0),
            F_GETFL => Ok(description.borrow().flags as u64),
            F_SETFL => {
                let flags = &mut description.borrow_mut().flags;
                *flags = *flags & !CHANGEABLE_FLAGS | value as i32 & CHANGEABLE_FLAGS;
                Ok(0)
            }
            F_GETLK | F_SETLK | F_SETLKW | F_OFD_GETLK | F_OFD_SETLK | F_OFD_SETLKW => {
                self.lock_record(call, &description, command, Pointer::new(value))
            }
            F_GETPIPE_SZ | F_SETPIPE_SZ => {
                self.scheduler.notify();
                match &description.borrow().object {
                    Object::Pipe(end) if command == F_GETPIPE_SZ => Ok(end.capacity() as u64),
                    Object::Pipe(end) => Ok(end.resize(value as u32 as usize)? as u64),
                    _ => errno(EBADF),
                }
            }
            _ => errno(EINVAL),
        }
    }

    fn set_close_on_exec(&mut self, call: Call, fd: Fd, closes_on_exec: bool) -> CallResult {
        self.process_mut(call).descriptors.get_mut(fd)?.closes_on_exec = closes_on_exec;
        Ok(0)
    }

    pub(super) fn sys_ioctl(
        &mut self,
        call: Call,
        fd: Fd,
        request: u32,
        value: Pointer<i32>,
    ) -> CallResult {
        let description = self.description(call, fd)?;
        let Description { object, flags, .. } = &mut *description.borrow_mut();

        match request as Ioctl {
            FIOCLEX => return self.set_close_on_exec(call, fd, true),
            FIONCLEX => return self.set_close_on_exec(call, fd, false),
            FIONBIO if call.memory.read(value)? == 0 => *flags &= !O_NONBLOCK,
            FIONBIO => *flags |= O_NONBLOCK,
            FIONREAD => {
                let unread = match object {
                    Object::Socket(socket) => socket.unread_bytes(&self.net) as u64,
                    Object::Pipe(end) => end.unread_bytes() as u64,
                    Object::File(file) => {
                        self.file_status(file.inode()).len.wrapping_sub(file.offset())
                    }
                    Object::ReadOnly(file) => file.status.len.wrapping_sub(file.offset),
                    _ => return errno(ENOTTY),
                };
                call.memory.write(value, &(unread as i32))?;
            }
            // For a socket, this request is called `SIOCOUTQ`.
            TIOCOUTQ => {
                let Object::Socket(socket) = object else { return errno(ENOTTY) };
                call.memory.write(value, &(socket.unsent_bytes(&self.net)? as i32))?;
            }
            _ if matches!(object, Object::Socket(_)) => {
                return query_interface(call, request.into(), value.address, self.net.address());
            }
            _ => return errno(ENOTTY),
        }
        Ok(0)
    }

    pub(super) fn sys_pipe2(
        &mut self,
        call: Call,
        fds: Pointer<[Fd; 2]>,
        flags: i32,
    ) -> CallResult {
        check_flags(flags, O_CLOEXEC | O_NONBLOCK)?;
        let (reader, writer) = PipeEnd::pair();
        let ends = [(Object::Pipe(reader), O_RDONLY), (Object::Pipe(writer), O_WRONLY)];
        self.install_pair(call, ends, flags, fds)
    }

    /// Creates descriptors for two objects, each with its access mode, and writes them to `fds`.
    pub(super) fn install_pair(
        &mut self,
        call: Call,
        ends: [(Object, i32); 2],
        flags: i32,
        fds: Pointer<[Fd; 2]>,
    ) -> CallResult {
        // Nothing is installed until both numbers are known to be free and have been written.
        let first = self.free_descriptor(call, 0)?;
        let second = self.free_descriptor(call, first + 1)?;
        call.memory.write(fds, &[first, second])?;

        for (object, mode) in ends {
            self.install(call, object, mode | flags)?;
        }
        Ok(0)
    }

    pub(super) fn sys_eventfd2(&mut self, call: Call, count: u32, flags: i32) -> CallResult {
        check_flags(flags, EFD_CLOEXEC | EFD_NONBLOCK | EFD_SEMAPHORE)?;
        let is_semaphore = flags & EFD_SEMAPHORE != 0;
        let counter =
            Counter { count: count.into(), is_semaphore, has_refused_write: false, edges: 0 };
        self.install(call, Object::Counter(counter), O_RDWR | flags & !EFD_SEMAPHORE)
    }

    pub(super) fn sys_lseek(
        &mut self,
        call: Call,
        fd: Fd,
        distance: i64,
        whence: i32,
    ) -> CallResult {
        match &mut self.description(call, fd)?.borrow_mut().object {
            Object::File(file) => Ok(self.fs.seek(file, distance, whence)?),
            Object::ReadOnly(file) => file.seek(distance, whence),
            Object::Pipe(_) | Object::Socket(_) | Object::Log(_) => errno(ESPIPE),
            _ => Ok(0),
        }
    }

    pub(super) fn sys_fstat(&mut self, call: Call, fd: Fd, result: Pointer<Stat>) -> CallResult {
        let status = self.status_of(&self.description(call, fd)?.borrow());
        call.memory.write(result, &status)?;
        Ok(0)
    }

    pub(crate) fn status_of(&self, description: &Description) -> Stat {
        let anonymous =
            |mode| Stat::new(ANONYMOUS_DEVICE, description.inode(), mode).owned_by(self.user);
        match &description.object {
            Object::File(file) => self.file_status(file.inode()),
            Object::ReadOnly(file) => file.status,
            Object::Null
            | Object::Zero
            | Object::Random
            | Object::ThreadName { .. }
            | Object::Report(_) => device_status(&description.object),
            Object::Pipe(_) | Object::Log(_) => anonymous(S_IFIFO | 0o600),
            Object::Socket(_) => anonymous(S_IFSOCK | 0o777),
            Object::Counter(_) | Object::Timer(_) | Object::Signals(_) | Object::Epoll(_) => {
                anonymous(0o600)
            }
        }
    }

    pub(super) fn sys_getdents64(
        &mut self,
        call: Call,
        fd: Fd,
        buffer: Address,
        capacity: u32,
    ) -> CallResult {
        let records = match &mut self.description(call, fd)?.borrow_mut().object {
            Object::File(file) => self.list_directory(file, capacity as usize)?,
            Object::ReadOnly(file) => self.list_read_only(file, capacity as usize)?,
            _ => return errno(ENOTDIR),
        };

        call.memory.write_bytes(buffer, &records)?;
        Ok(records.len() as u64)
    }
}
