//! The calls that read from and write to any kind of descriptor.

use libc::*;
use squall_system::Nanos;

use super::Open;
use super::messages::Envelope;
use crate::abi::signal::{SignalInfo, SignalSet};
use crate::abi::{Address, Fd, IoVector, Pointer, Wire, structs};
use crate::kernel::objects::descriptor::{Counter, Object};
use crate::kernel::objects::signal::Target;
use crate::kernel::{Break, Call, CallResult, Kernel, errno};
use crate::ptrace::memory::Buffers;
use crate::random::random_bytes;

/// The offset with which `preadv2` and `pwritev2` use the description's own.
pub(super) const CURRENT_OFFSET: i32 = -1;

structs! {
    /// `struct signalfd_siginfo`.
    struct SignalRecord {
        signal: i32,
        errno: i32,
        code: i32,
        sender: i32,
        user: u32,
        unused: [u32; 5],
        status: i32,
        integer: i32,
        pointer: u64,
        reserved: [u64; 9],
    }
}

/// The data of a write.
pub(super) enum Source {
    Memory(Buffers),
    Bytes(Vec<u8>),
}

impl Source {
    pub(super) fn len(&self) -> u64 {
        match self {
            Source::Memory(buffers) => buffers.len(),
            Source::Bytes(bytes) => bytes.len() as u64,
        }
    }

    /// Returns `len` bytes from `offset` on, which must be within the source.
    pub(super) fn part(&self, offset: u64, len: u64) -> CallResult<Vec<u8>> {
        match self {
            Source::Memory(buffers) => Ok(buffers.gather(offset, len)?),
            Source::Bytes(bytes) => Ok(bytes[offset as usize..][..len as usize].to_vec()),
        }
    }

    pub(super) fn is_aligned_to(&self, alignment: u64) -> bool {
        match self {
            Source::Memory(buffers) => buffers.is_aligned_to(alignment),
            Source::Bytes(_) => self.len().is_multiple_of(alignment),
        }
    }

    pub(super) fn all(&self) -> CallResult<Vec<u8>> {
        self.part(0, self.len())
    }
}

/// Reads an array of `iovec`s.
pub(super) fn read_vectors(
    call: Call,
    parts: Pointer<IoVector>,
    count: u64,
) -> CallResult<Buffers> {
    if count > UIO_MAXIOV as u64 {
        return errno(EINVAL);
    }
    Ok(Buffers::new(call.memory, call.memory.read_array(parts, count)?))
}

fn position(offset: i64) -> CallResult<Option<u64>> {
    u64::try_from(offset).map(Some).or(errno(EINVAL))
}

impl Kernel {
    pub(super) fn sys_read(&mut self, call: Call, fd: Fd, buffer: Address, len: u64) -> CallResult {
        self.read(call, fd, &Buffers::single(call.memory, buffer, len), None)
    }

    pub(super) fn sys_pread64(
        &mut self,
        call: Call,
        fd: Fd,
        buffer: Address,
        len: u64,
        offset: i64,
    ) -> CallResult {
        self.read(call, fd, &Buffers::single(call.memory, buffer, len), position(offset)?)
    }

    pub(super) fn sys_preadv(
        &mut self,
        call: Call,
        fd: Fd,
        parts: Pointer<IoVector>,
        count: u64,
        offset: i64,
    ) -> CallResult {
        self.read(call, fd, &read_vectors(call, parts, count)?, position(offset)?)
    }

    pub(super) fn sys_preadv2(
        &mut self,
        call: Call,
        fd: Fd,
        parts: Pointer<IoVector>,
        count: u64,
        offset: i64,
        _offset_high: u64,
        flags: i32,
    ) -> CallResult {
        open_flags_for(flags)?;
        let position = if offset == i64::from(CURRENT_OFFSET) { None } else { position(offset)? };
        self.read(call, fd, &read_vectors(call, parts, count)?, position)
    }

    pub(super) fn sys_write(
        &mut self,
        call: Call,
        fd: Fd,
        buffer: Address,
        len: u64,
    ) -> CallResult {
        self.write(call, fd, &Source::Memory(Buffers::single(call.memory, buffer, len)), None, 0)
    }

    pub(super) fn sys_pwrite64(
        &mut self,
        call: Call,
        fd: Fd,
        buffer: Address,
        len: u64,
        offset: i64,
    ) -> CallResult {
        let source = Source::Memory(Buffers::single(call.memory, buffer, len));
        self.write(call, fd, &source, position(offset)?, 0)
    }

    pub(super) fn sys_pwritev(
        &mut self,
        call: Call,
        fd: Fd,
        parts: Pointer<IoVector>,
        count: u64,
        offset: i64,
    ) -> CallResult {
        let source = Source::Memory(read_vectors(call, parts, count)?);
        self.write(call, fd, &source, position(offset)?, 0)
    }

    pub(super) fn sys_pwritev2(
        &mut self,
        call: Call,
        fd: Fd,
        parts: Pointer<IoVector>,
        count: u64,
        offset: i64,
        _offset_high: u64,
        flags: i32,
    ) -> CallResult {
        let position = if offset == i64::from(CURRENT_OFFSET) { None } else { position(offset)? };
        let source = Source::Memory(read_vectors(call, parts, count)?);
        self.write(call, fd, &source, position, open_flags_for(flags)?)
    }

    /// Reads from a descriptor, at `position` or else at its own offset.
    pub(super) fn read(
        &mut self,
        call: Call,
        fd: Fd,
        buffers: &Buffers,
        position: Option<u64>,
    ) -> CallResult {
        let open = self.open_descriptor(call, fd)?;
        let mut description = open.description.borrow_mut();
        if position.is_some() && !is_seekable(&description.object) {
            return errno(ESPIPE);
        }
        if !description.is_readable() {
            return errno(EBADF);
        }

        let len = buffers.len();
        let flags = description.flags;
        let result = match &mut description.object {
            Object::File(file) => {
                self.read_file(file, flags, position.unwrap_or(file.offset()), buffers)
            }
            Object::ReadOnly(file) => file.read(position.unwrap_or(file.offset), len),
            Object::Socket(_) => {
                drop(description);
                return self.receive(call, &open, buffers, 0).map(|received| received.len);
            }
            other => self.read_stream(call, other, len),
        };

        if matches!(result, Err(Break::Errno(EAGAIN))) {
            drop(description);
            return self.block(call, &open, None);
        }

        let len = buffers.scatter(0, &result?)?;
        self.scheduler.record_copy(len);

        let distance = if position.is_none() { len } else { 0 };
        match &mut description.object {
            Object::File(file) if len > 0 => {
                let start = position.unwrap_or(file.offset());
                file.set_offset(file.offset() + distance);
                if !self.scheduler.is_new_read(file.inode(), start) {
                    return Ok(len);
                }
            }
            Object::ReadOnly(file) if len > 0 => file.offset += distance,
            _ => return Ok(len),
        }
        self.scheduler.record_work();
        Ok(len)
    }

    /// Reads from an object that has no offset. Fails with `EAGAIN` if there is nothing to read yet.
    fn read_stream(&mut self, call: Call, object: &mut Object, len: u64) -> CallResult<Vec<u8>> {
        match object {
            Object::Null | Object::Log(_) | Object::Report(_) => Ok(Vec::new()),
            Object::Zero => Ok(vec![0; len as usize]),
            Object::Random => Ok(random_bytes(&mut self.random.entropy, len as usize)),
            Object::ThreadName { id, offset } => {
                let line = self.threads.get(id).map(|thread| format!("{}\n", thread.name));
                let bytes = line.unwrap_or_default().into_bytes();
                let part: Vec<u8> = bytes.into_iter().skip(*offset).take(len as usize).collect();
                *offset += part.len();
                Ok(part)
            }
            Object::Pipe(end) => {
                let bytes = end.read(len)?;
                self.record_transfer(bytes.len() as u64);
                self.scheduler.notify();
                Ok(bytes)
            }
            Object::Counter(_) | Object::Timer(_) if len < u64::BYTES as u64 => errno(EINVAL),
            Object::Counter(Counter { count: 0, .. }) => errno(EAGAIN),
            Object::Counter(counter) => {
                // `poll` reports only a full counter as unwritable, but a large amount may not have fit
                // into a lower count either.
                let has_refused = std::mem::take(&mut counter.has_refused_write);
                if has_refused || counter.count >= Counter::MAX {
                    self.scheduler.notify();
                }
                let taken = if counter.is_semaphore { 1 } else { counter.count };
                counter.count -= taken;
                Ok(taken.encode())
            }
            Object::Timer(timer) => {
                let mut timer = timer.borrow_mut();
                timer.advance(self.now());
                let was_canceled = std::mem::take(&mut timer.is_canceled);
                match std::mem::take(&mut timer.expirations) {
                    _ if was_canceled => errno(ECANCELED),
                    0 => errno(EAGAIN),
                    expirations => Ok(expirations.encode()),
                }
            }
            Object::Signals(wanted) => self.read_signals(call, *wanted, len),
            Object::Epoll(_) => errno(EINVAL),
            Object::File(_) | Object::ReadOnly(_) | Object::Socket(_) => {
                unreachable!("the caller handles these")
            }
        }
    }

    fn read_signals(&mut self, call: Call, wanted: SignalSet, len: u64) -> CallResult<Vec<u8>> {
        let capacity = len as usize / SignalRecord::BYTES;
        let mut records = Vec::new();
        for info in std::iter::from_fn(|| self.take_signal(call.thread, wanted)).take(capacity) {
            let SignalInfo { signal, code, sender, user, value, .. } = info;
            let common = SignalRecord { signal, code, sender, user, ..SignalRecord::default() };
            let record = match signal {
                SIGCHLD => SignalRecord { status: value as i32, ..common },
                _ => SignalRecord { integer: value as i32, pointer: value, ..common },
            };
            record.put(&mut records);
        }

        match capacity {
            0 => errno(EINVAL),
            _ if records.is_empty() => errno(EAGAIN),
            _ => Ok(records),
        }
    }

    /// Writes to a descriptor, at `position` or else at its own offset. `extra_flags` count as
    /// flags of the description.
    pub(super) fn write(
        &mut self,
        call: Call,
        fd: Fd,
        source: &Source,
        position: Option<u64>,
        extra_flags: i32,
    ) -> CallResult {
        let open = self.open_descriptor(call, fd)?;
        let mut description = open.description.borrow_mut();
        if position.is_some() && !is_seekable(&description.object) {
            return errno(ESPIPE);
        }
        if !description.is_writable() {
            return errno(EBADF);
        }

        match &mut description.object {
            Object::File(_) => {
                drop(description);
                self.scheduler.record_copy(source.len());
                self.scheduler.record_work();
                return self.write_file(call, &open.description, position, source, extra_flags);
            }
            Object::Socket(_) => {
                drop(description);
                return self.send(call, &open, source, Envelope::default(), 0);
            }
            Object::Pipe(_) => {
                drop(description);
                return self.write_pipe(call, &open, source);
            }
            Object::Null | Object::Zero | Object::Random => {}
            Object::Log(Some(stream)) => {
                self.scheduler.record_copy(source.len());
                self.observer.borrow_mut().write_guest(*stream, &source.all()?);
            }
            Object::Log(None) => {
                // Go writes its stacks a word at a time, which must not pass for an endless loop.
                if self.guest.is_some() {
                    self.scheduler.record_work();
                }

                let now = self.now();
                self.scheduler.record_copy(source.len());
                self.observer.borrow_mut().write(&source.all()?, now);
                if let Some(exit) = self.observer.borrow().unacceptable_output() {
                    return Err(exit.into());
                }
                if self.observer.borrow_mut().take_interruption() {
                    self.scheduler.end_turn(now);
                }
            }
            Object::Report(device) => {
                self.scheduler.record_copy(source.len());
                let now = self.now();
                self.observer.borrow_mut().write_report(*device, call.process, &source.all()?, now);
                if let Some(exit) = self.observer.borrow().unacceptable_output() {
                    return Err(exit.into());
                }
                if self.observer.borrow_mut().take_interruption() {
                    self.scheduler.end_turn(now);
                }
            }
            Object::ThreadName { id, .. } => {
                let thread = self.threads.get_mut(id).ok_or(Break::Errno(ESRCH))?;
                thread.rename(source.all()?.trim_ascii_end());
            }
            Object::Counter(counter) => {
                let amount = u64::decode(&source.all()?).filter(|amount| *amount <= Counter::MAX);
                let amount = amount.ok_or(Break::Errno(EINVAL))?;

                if counter.count.saturating_add(amount) > Counter::MAX {
                    counter.has_refused_write = true;
                    drop(description);
                    return self.block(call, &open, None);
                }

                counter.add(amount);
                self.scheduler.notify();
                return Ok(u64::BYTES as u64);
            }
            Object::ReadOnly(_) | Object::Timer(_) | Object::Signals(_) | Object::Epoll(_) => {
                return errno(EINVAL);
            }
        }
        Ok(source.len())
    }

    fn write_pipe(&mut self, call: Call, open: &Open, source: &Source) -> CallResult {
        let result = self.write_stream(call, open, source.len(), None, |kernel, offset| {
            let Object::Pipe(end) = &open.description.borrow().object else { return errno(EBADF) };
            let len = end.room_for(source.len() - offset)?;
            end.write(&source.part(offset, len)?);
            kernel.scheduler.notify();
            Ok(len)
        });
        self.raise_broken_pipe(call, result)
    }

    /// Calls `write_part` with increasing offsets until it has written `len` bytes. If it fails with
    /// `EAGAIN`, the call waits and later continues at that offset.
    pub(super) fn write_stream(
        &mut self,
        call: Call,
        open: &Open,
        len: u64,
        timeout: Option<Nanos>,
        mut write_part: impl FnMut(&mut Kernel, u64) -> CallResult,
    ) -> CallResult {
        let mut written = self.thread(call).call_state.transferred.min(len);
        let failure = loop {
            match write_part(self, written) {
                Ok(part) => {
                    written += part;
                    self.record_transfer(part);
                    if written == len {
                        return Ok(len);
                    }
                }
                Err(Break::Errno(EAGAIN)) => {
                    self.thread_mut(call).call_state.transferred = written;
                    break self.block(call, open, timeout);
                }
                failure => break failure,
            }
        };

        // A partial write returns its length instead of the error.
        match failure {
            Err(Break::Errno(_)) if written > 0 => Ok(written),
            failure => failure,
        }
    }

    /// Records that `len` bytes have passed through a pipe or a socket.
    pub(super) fn record_transfer(&mut self, len: u64) {
        if len > 0 {
            self.scheduler.record_copy(len);
            self.scheduler.record_work();
        }
    }

    /// Sends `SIGPIPE` to the caller if its write has failed with `EPIPE`.
    pub(super) fn raise_broken_pipe(&mut self, call: Call, result: CallResult) -> CallResult {
        if matches!(result, Err(Break::Errno(EPIPE))) {
            let info = SignalInfo::from_process(SIGPIPE, call.process, self.user);
            self.send_signal(Target::Thread(call.thread), info);
        }
        result
    }
}

fn is_seekable(object: &Object) -> bool {
    use Object::{File, Null, Random, ReadOnly, Zero};
    matches!(object, File(_) | ReadOnly(_) | Null | Zero | Random)
}

/// Converts `RWF_*` flags to the flags of `open` that have the same effect.
pub(super) fn open_flags_for(flags: i32) -> CallResult<i32> {
    if flags & !(RWF_HIPRI | RWF_DSYNC | RWF_SYNC | RWF_APPEND) != 0 {
        return errno(EOPNOTSUPP);
    }

    let mut open_flags = 0;
    for (rwf_flag, open) in [(RWF_DSYNC, O_DSYNC), (RWF_SYNC, O_SYNC), (RWF_APPEND, O_APPEND)] {
        if flags & rwf_flag != 0 {
            open_flags |= open;
        }
    }
    Ok(open_flags)
}
