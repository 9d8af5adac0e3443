//! The calls for the kernel's asynchronous I/O.
//!
//! `io_submit` performs each operation before it returns, as Linux does for buffered files. It
//! continues as the equivalent ordinary call, so the operation has exactly that call's behavior.

use std::collections::VecDeque;

use libc::*;

use super::io::open_flags_for;
use super::{FollowUp, read_time};
use crate::abi::{Address, Fd, Pointer, Timespec, structs};
use crate::kernel::objects::descriptor::Object;
use crate::kernel::{Attempt, Break, Call, CallResult, Kernel, errno};
use crate::ptrace::clock::ZEROS_ADDRESS;

const MAX_CONTEXTS: u64 = 64;
const MAX_EVENTS: u32 = 65536;

/// The smallest number of completions that a context has room for.
const MIN_CAPACITY: usize = 127;

/// The distance between the IDs of two contexts. libaio takes an ID for the address of a header of
/// this size, and makes a system call if that is all zeros.
const RING_HEADER_BYTES: u64 = 32;

// The operations.
const READ: u16 = 0;
const WRITE: u16 = 1;
const SYNC: u16 = 2;
const SYNC_DATA: u16 = 3;
const READ_VECTORS: u16 = 7;
const WRITE_VECTORS: u16 = 8;

/// The flag with which an operation's completion increments an eventfd.
const NOTIFIES: u32 = 1;

/// The offset of an operation's fields `buffer` and `len`, which have the layout of an `iovec`.
const VECTOR_OFFSET: u64 = 24;

structs! {
    /// `struct iocb`.
    struct Operation {
        data: u64,
        key: u32,
        /// The `RWF_*` flags.
        transfer_flags: i32,
        code: u16,
        priority: i16,
        fd: Fd,
        buffer: Address,
        len: u64,
        offset: u64,
        reserved: u64,
        flags: u32,
        counter: Fd,
    }

    /// `struct io_event`.
    struct Completion {
        data: u64,
        operation: Pointer<Operation>,
        result: i64,
        extra_result: i64,
    }
}

pub(crate) struct AioContext {
    capacity: usize,
    completions: VecDeque<Completion>,
}

/// An `io_submit` in progress.
pub(crate) struct Submission {
    context: Address,
    operations: Pointer<Pointer<Operation>>,
    count: u64,
    /// The number of operations that have been completed.
    done: u64,
}

impl Kernel {
    pub(super) fn sys_io_setup(
        &mut self,
        call: Call,
        capacity: u32,
        result: Pointer<Address>,
    ) -> CallResult {
        if capacity == 0 || call.memory.read(result)? != 0 {
            return errno(EINVAL);
        }
        if capacity > MAX_EVENTS {
            return errno(EAGAIN);
        }

        let contexts = &mut self.process_mut(call).aio_contexts;
        let mut ids = (0..MAX_CONTEXTS).map(|index| ZEROS_ADDRESS + index * RING_HEADER_BYTES);
        let id = ids.find(|id| !contexts.contains_key(id)).ok_or(Break::Errno(EAGAIN))?;
        call.memory.write(result, &id)?;

        // Linux also provides more room than was asked for.
        let capacity = (2 * capacity as usize).max(MIN_CAPACITY);
        contexts.insert(id, AioContext { capacity, completions: VecDeque::new() });
        Ok(0)
    }

    pub(super) fn sys_io_destroy(&mut self, call: Call, context: Address) -> CallResult {
        self.process_mut(call).aio_contexts.remove(&context).ok_or(Break::Errno(EINVAL))?;
        self.scheduler.notify();
        Ok(0)
    }

    fn aio_context(&mut self, call: Call, id: Address) -> CallResult<&mut AioContext> {
        self.process_mut(call).aio_contexts.get_mut(&id).ok_or(Break::Errno(EINVAL))
    }

    pub(super) fn sys_io_submit(
        &mut self,
        call: Call,
        context: Address,
        count: i64,
        operations: Pointer<Pointer<Operation>>,
    ) -> CallResult {
        self.aio_context(call, context)?;
        let count = u64::try_from(count).map_err(|_| Break::Errno(EINVAL))?;
        self.start_operation(call, Submission { context, operations, count, done: 0 })
    }

    fn start_operation(&mut self, call: Call, submission: Submission) -> CallResult {
        if submission.done == submission.count {
            return Ok(submission.done);
        }

        match self.equivalent_call(call, &submission) {
            Ok(delegation) => {
                self.thread_mut(call).call_state.follow_up = Some(FollowUp::Submit(submission));
                Err(delegation)
            }
            Err(Break::Errno(_)) if submission.done > 0 => Ok(submission.done),
            Err(failure) => Err(failure),
        }
    }

    /// Checks the next operation, and returns the [`Break::Delegate`] that performs it.
    fn equivalent_call(&mut self, call: Call, submission: &Submission) -> CallResult<Break> {
        let context = self.aio_context(call, submission.context)?;
        if context.completions.len() >= context.capacity {
            return errno(EAGAIN);
        }

        let pointer = call.memory.read(submission.operations.at(submission.done))?;
        let operation = call.memory.read(pointer)?;
        let description = self.description(call, operation.fd)?;
        if !matches!(description.borrow().object, Object::File(_) | Object::ReadOnly(_)) {
            return errno(EINVAL);
        }
        if operation.flags & NOTIFIES != 0 {
            self.description(call, operation.counter)?;
        }
        open_flags_for(operation.transfer_flags)?;

        let number = match operation.code {
            READ | READ_VECTORS if description.borrow().is_readable() => SYS_preadv2,
            WRITE | WRITE_VECTORS if description.borrow().is_writable() => SYS_pwritev2,
            READ | READ_VECTORS | WRITE | WRITE_VECTORS => return errno(EBADF),
            SYNC => SYS_fsync,
            SYNC_DATA => SYS_fdatasync,
            _ => return errno(EINVAL),
        };

        let (parts, count) = match operation.code {
            READ | WRITE => (pointer.address + VECTOR_OFFSET, 1),
            _ => (operation.buffer, operation.len),
        };
        let flags = operation.transfer_flags as u64;
        let args = [operation.fd as u64, parts, count, operation.offset, 0, flags];
        Ok(Break::Delegate { number, args })
    }

    pub(super) fn finish_operation(
        &mut self,
        call: Call,
        submission: Submission,
        result: i64,
    ) -> CallResult {
        let pointer = call.memory.read(submission.operations.at(submission.done))?;
        let operation = call.memory.read(pointer)?;
        let completion =
            Completion { data: operation.data, operation: pointer, result, extra_result: 0 };
        self.aio_context(call, submission.context)?.completions.push_back(completion);

        if operation.flags & NOTIFIES != 0
            && let Ok(description) = self.description(call, operation.counter)
            && let Object::Counter(counter) = &mut description.borrow_mut().object
        {
            counter.add(1);
        }
        self.scheduler.notify();

        self.start_operation(call, Submission { done: submission.done + 1, ..submission })
    }

    pub(super) fn sys_io_getevents(
        &mut self,
        call: Call,
        context: Address,
        min: i64,
        max: i64,
        result: Pointer<Completion>,
        timeout: Pointer<Timespec>,
    ) -> CallResult {
        let timeout = read_time(call, timeout)?;
        let completions = &mut self.aio_context(call, context)?.completions;
        if min < 0 || min > max {
            return errno(EINVAL);
        }

        let may_wait = call.attempt != Attempt::Expired && timeout != Some(0);
        if completions.len() < min as usize && may_wait {
            return self.wait_for_io(call, timeout, false, Ok(0));
        }

        let count = completions.len().min(max as usize);
        call.memory.write_array(result, &completions.drain(..count).collect::<Vec<_>>())?;
        Ok(count as u64)
    }
}
