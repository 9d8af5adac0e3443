//! The handlers of the system calls.
//!
//! A handler is a method of [`Kernel`] whose parameters are the [`Call`] and then the call's own
//! arguments, each with a type that implements [`Argument`]. The [`table`] assigns the handlers to
//! the calls' numbers.
//!
//! A call either behaves as on Linux, or fails as it would on a Linux without that feature.

#![expect(clippy::too_many_arguments, reason = "a system call can have six")]

mod aio;
mod copying;
mod descriptors;
mod exec;
mod files;
mod io;
mod locks;
mod machine;
mod mappings;
mod messages;
mod paths;
mod polling;
mod processes;
mod segments;
mod signals;
mod sockets;
mod table;
mod threads;
mod time;

pub(crate) use aio::AioContext;
pub(crate) use segments::Segments;
use squall_system::Nanos;
use squall_system::diagnostics::{self, Level};
pub(crate) use table::untraced_calls;

use super::objects::descriptor::Shared;
use super::{Attempt, Break, Call, CallResult, Kernel, Wait, errno, host_result};
use crate::abi::{Argument, Fd, Pointer, Time};

/// The number of distinct missing calls that are named in notes.
const MAX_MISSING_CALLS: usize = 32;

/// The optional calls that the C library tries in almost every program, and replaces by itself.
const ROUTINE_PROBES: [i64; 3] = [libc::SYS_clone3, libc::SYS_rseq, libc::SYS_statx];

/// An entry in the table of system calls. `Arguments` is a tuple of the handler's parameter types.
trait Handler<Arguments> {
    /// The number of arguments that a method takes after the [`Call`], or 0 for any other entry.
    const ARITY: usize = 0;

    /// Handles `call` with the arguments `args`. They differ from `call.args` if the table has
    /// supplied some of them.
    fn handle(&self, kernel: &mut Kernel, call: Call, args: [u64; 6]) -> CallResult;

    fn is_traced(&self) -> bool {
        true
    }
}

macro_rules! handler_with {
    ($($argument:ident at $index:literal),*) => {
        impl<Method, $($argument: Argument),*> Handler<($($argument,)*)> for Method
        where
            Method: Fn(&mut Kernel, Call, $($argument),*) -> CallResult,
        {
            const ARITY: usize = <[usize]>::len(&[$($index),*]);

            #[allow(unused_variables, reason = "some methods take no arguments")]
            fn handle(&self, kernel: &mut Kernel, call: Call, args: [u64; 6]) -> CallResult {
                self(kernel, call, $($argument::from_register(args[$index])),*)
            }
        }
    };
}

handler_with!();
handler_with!(A at 0);
handler_with!(A at 0, B at 1);
handler_with!(A at 0, B at 1, C at 2);
handler_with!(A at 0, B at 1, C at 2, D at 3);
handler_with!(A at 0, B at 1, C at 2, D at 3, E at 4);
handler_with!(A at 0, B at 1, C at 2, D at 3, E at 4, F at 5);

/// An entry that passes `AT_FDCWD` to a handler, followed by the call's own arguments. For example,
/// `mkdir(path, mode)` is `mkdirat(AT_FDCWD, path, mode)`.
struct InCwd<H>(H);

impl<Arguments, H: Handler<Arguments>> Handler<Arguments> for InCwd<H> {
    fn handle(&self, kernel: &mut Kernel, call: Call, mut args: [u64; 6]) -> CallResult {
        args.rotate_right(1);
        args[0] = libc::AT_FDCWD as u64;
        self.0.handle(kernel, call, args)
    }
}

/// An entry that passes fixed values as the last arguments of a method. For example, `pipe(fds)` is
/// `pipe2(fds, 0)`.
struct WithLast<Method, const N: usize>(Method, [i32; N]);

impl<Arguments, Method: Handler<Arguments>, const N: usize> Handler<Arguments>
    for WithLast<Method, N>
{
    fn handle(&self, kernel: &mut Kernel, call: Call, mut args: [u64; 6]) -> CallResult {
        let WithLast(method, values) = self;
        let first = const { Method::ARITY - N };
        args[first..Method::ARITY].copy_from_slice(&values.map(|value| value as u64));
        method.handle(kernel, call, args)
    }
}

/// The treatment of a call that needs no handler of its own.
enum Treatment {
    /// The host runs the call without stopping the thread. It only concerns the caller's own
    /// memory, registers or signal mask.
    Untraced,
    /// The call always has this result on the simulated machine.
    Returns(u64),
    /// The call always fails with this error, for example because it needs privileges.
    Fails(i32),
    /// The call fails with `ENOSYS`, for which runtimes are known to have a fallback.
    Optional,
    /// The call fails with `ENOSYS`, and a note in the log says so.
    Missing,
}

impl Handler<Treatment> for Treatment {
    fn handle(&self, kernel: &mut Kernel, call: Call, _: [u64; 6]) -> CallResult {
        match *self {
            Treatment::Untraced => Err(Break::Native),
            Treatment::Returns(value) => Ok(value),
            Treatment::Fails(error) => {
                kernel.observer.borrow_mut().feature_refused(&call_name(call.number));
                Err(Break::Free(error))
            }
            Treatment::Optional => {
                let name = call_name(call.number);
                diagnostics::log(Level::Debug, "squall", format_args!("{name} failed with ENOSYS"));
                if !ROUTINE_PROBES.contains(&call.number) {
                    kernel.observer.borrow_mut().feature_refused(&name);
                }
                Err(Break::Free(libc::ENOSYS))
            }
            Treatment::Missing => kernel.report_missing(call_name(call.number)),
        }
    }

    fn is_traced(&self) -> bool {
        !matches!(self, Treatment::Untraced)
    }
}

/// Returns a call's name in backquotes, for a message.
pub(crate) fn call_name(number: i64) -> String {
    table::name(number).map_or_else(|| format!("system call {number}"), |name| format!("`{name}`"))
}

/// Returns a call's name, for a [`Meter`](crate::Meter).
pub(crate) fn metered_name(number: i64) -> &'static str {
    table::name(number).unwrap_or("unknown")
}

/// The work that remains once a call, or the call that it has delegated to, has a result.
pub(crate) enum FollowUp {
    /// Moves the input of a copy past the bytes that have been written.
    Copy(copying::Transfer),
    /// Reports the result of one operation of an `io_submit`, and starts the next.
    Submit(aio::Submission),
}

impl Kernel {
    /// Handles one attempt of a call.
    pub(crate) fn handle(&mut self, call: Call) -> CallResult {
        table::handle(self, call)
    }

    /// Continues a call with its `outcome`, which is a result or a negative error number.
    pub(crate) fn follow_up(&mut self, call: Call, work: FollowUp, outcome: i64) -> CallResult {
        match work {
            FollowUp::Copy(transfer) => self.finish_copy(call, transfer, host_result(outcome)?),
            FollowUp::Submit(submission) => self.finish_operation(call, submission, outcome),
        }
    }

    /// Fails a call with `ENOSYS`, because Squall doesn't simulate `feature`.
    fn report_missing(&mut self, feature: String) -> CallResult {
        self.observer.borrow_mut().feature_refused(&feature);
        if self.missing_calls.len() < MAX_MISSING_CALLS && !self.missing_calls.contains(&feature) {
            let remark = format!("Squall does not simulate {feature}, so it failed with ENOSYS");
            self.observer.borrow_mut().note(&remark);
            self.missing_calls.insert(feature);
        }
        errno(libc::ENOSYS)
    }

    /// Makes a call wait for any I/O. Returns `expired` instead if its `timeout` has passed.
    fn wait_for_io(
        &self,
        call: Call,
        timeout: Option<Nanos>,
        restarts: bool,
        expired: CallResult,
    ) -> CallResult {
        if call.attempt == Attempt::Expired || timeout == Some(0) {
            return expired;
        }
        Err(Break::Wait(Wait::Io { restarts }, self.deadline_after(timeout)))
    }

    /// Makes a call wait for one descriptor, or fail with `EAGAIN` once its `timeout` has passed.
    fn block(&mut self, call: Call, open: &Open, timeout: Option<Nanos>) -> CallResult {
        let is_blocking = open.description.borrow().flags & libc::O_NONBLOCK == 0;
        let timeout = if is_blocking { timeout } else { Some(0) };

        self.thread_mut(call).call_state.held = Some((open.fd, open.description.clone()));
        self.wait_for_io(call, timeout, true, errno(libc::EAGAIN))
    }

    fn open_descriptor(&self, call: Call, fd: Fd) -> CallResult<Open> {
        Ok(Open { fd, description: self.description(call, fd)? })
    }

    fn deadline_after(&self, timeout: Option<Nanos>) -> Option<Nanos> {
        timeout.map(|timeout| self.now().saturating_add(timeout))
    }
}

/// A descriptor with its description.
struct Open {
    fd: Fd,
    description: Shared,
}

/// Reads a time or a duration. Returns `None` for a null pointer.
fn read_time<T: Time>(call: Call, pointer: Pointer<T>) -> CallResult<Option<Nanos>> {
    let Some(time) = call.memory.read_optional(pointer)? else { return Ok(None) };
    time.to_nanos().map(Some).ok_or(Break::Errno(libc::EINVAL))
}

/// Fails with `EINVAL` if `flags` has a bit that is not in `known`.
fn check_flags(flags: i32, known: i32) -> CallResult<()> {
    if flags & !known == 0 { Ok(()) } else { errno(libc::EINVAL) }
}
