//! The calls that copy from one descriptor to another: `sendfile`, `splice` and `copy_file_range`.
//!
//! Each looks at the next bytes of its input, and continues as an ordinary write of them. The input
//! only advances once that write has a result.

use libc::*;

use super::io::Source;
use super::{FollowUp, Open, check_flags};
use crate::abi::{Fd, Pointer};
use crate::kernel::objects::descriptor::Object;
use crate::kernel::{Break, Call, CallResult, Kernel, errno};

/// The number of bytes that one call copies at most.
const MAX_COPIED_BYTES: u64 = 1 << 20;

/// The input or the output of a copy.
struct Side {
    open: Open,
    /// The location of the offset, or null if the description's own is used.
    offset: Pointer<i64>,
    /// The value at `offset`.
    position: Option<u64>,
}

impl Side {
    fn is_pipe(&self) -> bool {
        matches!(self.open.description.borrow().object, Object::Pipe(_))
    }

    fn is_file(&self) -> bool {
        matches!(self.open.description.borrow().object, Object::File(_) | Object::ReadOnly(_))
    }

    fn appends(&self) -> bool {
        self.open.description.borrow().flags & O_APPEND != 0
    }
}

/// A copy whose write is in progress.
pub(crate) struct Transfer {
    input: Side,
    output: Side,
}

impl Kernel {
    pub(super) fn sys_sendfile(
        &mut self,
        call: Call,
        output: Fd,
        input: Fd,
        offset: Pointer<i64>,
        len: u64,
    ) -> CallResult {
        let input = self.side(call, input, offset)?;
        let output = self.side(call, output, Pointer::default())?;

        if !input.is_file() || output.appends() {
            return errno(EINVAL);
        }
        self.copy(call, Transfer { input, output }, len, true)
    }

    pub(super) fn sys_splice(
        &mut self,
        call: Call,
        input: Fd,
        input_offset: Pointer<i64>,
        output: Fd,
        output_offset: Pointer<i64>,
        len: u64,
        flags: u32,
    ) -> CallResult {
        let input = self.side(call, input, input_offset)?;
        let output = self.side(call, output, output_offset)?;

        if !input.is_pipe() && !output.is_pipe() || output.appends() {
            return errno(EINVAL);
        }
        self.copy(call, Transfer { input, output }, len, flags & SPLICE_F_NONBLOCK == 0)
    }

    pub(super) fn sys_copy_file_range(
        &mut self,
        call: Call,
        input: Fd,
        input_offset: Pointer<i64>,
        output: Fd,
        output_offset: Pointer<i64>,
        len: u64,
        flags: i32,
    ) -> CallResult {
        check_flags(flags, 0)?;
        let input = self.side(call, input, input_offset)?;
        let output = self.side(call, output, output_offset)?;

        if !input.is_file() || !output.is_file() {
            return errno(EINVAL);
        }
        if output.appends() {
            return errno(EBADF);
        }
        if self.overlap(&input, &output, len) {
            return errno(EINVAL);
        }

        self.copy(call, Transfer { input, output }, len, true)
    }

    /// Returns whether a copy of at most `len` bytes would overwrite its own input.
    fn overlap(&self, input: &Side, output: &Side, len: u64) -> bool {
        let locate = |side: &Side| match &side.open.description.borrow().object {
            Object::File(file) => Some((file.inode(), side.position.unwrap_or(file.offset()))),
            _ => None,
        };
        let (Some((source, from)), Some((target, to))) = (locate(input), locate(output)) else {
            return false;
        };

        let available = self.status_of(&input.open.description.borrow()).len.saturating_sub(from);
        source == target && from.abs_diff(to) < len.min(available)
    }

    fn side(&self, call: Call, fd: Fd, offset: Pointer<i64>) -> CallResult<Side> {
        let open = self.open_descriptor(call, fd)?;
        let position = match call.memory.read_optional(offset)? {
            Some(position) => Some(u64::try_from(position).or(errno(EINVAL))?),
            None => None,
        };

        let side = Side { open, offset, position };
        if side.position.is_some() && !side.is_file() {
            return errno(ESPIPE);
        }
        Ok(side)
    }

    fn copy(
        &mut self,
        call: Call,
        transfer: Transfer,
        len: u64,
        waits_for_pipes: bool,
    ) -> CallResult {
        let Transfer { input, output } = &transfer;
        let wait_for = |kernel: &mut Kernel, side: &Side| {
            let timeout = if side.is_pipe() && !waits_for_pipes { Some(0) } else { None };
            kernel.block(call, &side.open, timeout)
        };

        if !input.open.description.borrow().is_readable() {
            return errno(EBADF);
        }

        // The write must not wait for a pipe halfway, so take no more than fits.
        let room = match &output.open.description.borrow().object {
            Object::Pipe(end) => end.room(),
            _ => MAX_COPIED_BYTES,
        };
        if room == 0 {
            return wait_for(self, output);
        }

        let bytes = match self.peek(input, len.min(room)) {
            Err(Break::Errno(EAGAIN)) => return wait_for(self, input),
            result => result?,
        };

        let fd = output.open.fd;
        let position = output.position;
        self.thread_mut(call).call_state.follow_up = Some(FollowUp::Copy(transfer));
        self.write(call, fd, &Source::Bytes(bytes), position, 0)
    }

    /// Returns the next bytes of an input. Fails with `EAGAIN` if there are none yet.
    fn peek(&mut self, input: &Side, len: u64) -> CallResult<Vec<u8>> {
        match &mut input.open.description.borrow_mut().object {
            Object::File(file) => {
                Ok(self.fs.read(file, input.position.unwrap_or(file.offset()), len)?)
            }
            Object::ReadOnly(file) => file.read(input.position.unwrap_or(file.offset), len),
            Object::Pipe(end) => end.peek(len),
            Object::Socket(socket) if socket.kind == SOCK_STREAM => {
                Ok(socket.receive(self, len, true)?.bytes)
            }
            _ => errno(EINVAL),
        }
    }

    /// Advances both sides past the `len` bytes that have been written.
    pub(super) fn finish_copy(&mut self, call: Call, transfer: Transfer, len: u64) -> CallResult {
        let Transfer { input, output } = transfer;
        for side in [&input, &output] {
            if let Some(position) = side.position {
                call.memory.write(side.offset, &(position.wrapping_add(len) as i64))?;
            }
        }

        // Only a competing reader can make these reads fail, and then the bytes are gone anyway.
        match &mut input.open.description.borrow_mut().object {
            _ if input.position.is_some() || len == 0 => {}
            Object::File(file) => file.set_offset(file.offset() + len),
            Object::ReadOnly(file) => file.offset += len,
            Object::Pipe(end) => drop(end.read(len)),
            Object::Socket(socket) => drop(socket.receive(self, len, false)),
            _ => unreachable!("`peek` has refused all other objects"),
        }

        if input.is_pipe() {
            self.scheduler.notify();
        }
        Ok(len)
    }
}
