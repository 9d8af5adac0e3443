//! The system calls, and the table that assigns each one to its handler.
//!
//! A call that is not in the table ends the run with an error. Letting it through could make the
//! run nondeterministic, or let the server reach the host.

mod descriptors;
mod files;
mod machine;
mod paths;
mod polling;
mod sockets;
mod threads;

use squall_system::Nanos;
use squall_system::diagnostics::{self, Level};
use squall_system::options::SECOND;

use super::kernel::{Attempt, Break, Call, CallResult, Kernel, Wait};
use super::process::Exit;

/// The calls that fail with `ENOSYS`. Runtimes fall back to other calls on older kernels.
const ABSENT: &[(i64, &str)] = &[
    (libc::SYS_clone3, "clone3"),
    (libc::SYS_close_range, "close_range"),
    (libc::SYS_copy_file_range, "copy_file_range"),
    (libc::SYS_epoll_pwait2, "epoll_pwait2"),
    (libc::SYS_faccessat2, "faccessat2"),
    (libc::SYS_get_mempolicy, "get_mempolicy"),
    (libc::SYS_inotify_init1, "inotify_init1"),
    (libc::SYS_io_uring_setup, "io_uring_setup"),
    (libc::SYS_membarrier, "membarrier"),
    (libc::SYS_openat2, "openat2"),
    (libc::SYS_pidfd_open, "pidfd_open"),
    (libc::SYS_preadv2, "preadv2"),
    (libc::SYS_pwritev2, "pwritev2"),
    (libc::SYS_recvmmsg, "recvmmsg"),
    (libc::SYS_rseq, "rseq"),
    (libc::SYS_sendfile, "sendfile"),
    (libc::SYS_sendmmsg, "sendmmsg"),
    (libc::SYS_splice, "splice"),
    (libc::SYS_statx, "statx"),
    (libc::SYS_sync_file_range, "sync_file_range"),
    (libc::SYS_timerfd_create, "timerfd_create"),
];

/// The names of unsupported calls that servers are known to make, for error messages.
const UNSUPPORTED: &[(i64, &str)] = &[
    (libc::SYS_alarm, "alarm"),
    (libc::SYS_io_setup, "io_setup"),
    (libc::SYS_memfd_create, "memfd_create"),
    (libc::SYS_setitimer, "setitimer"),
    (libc::SYS_shmget, "shmget"),
    (libc::SYS_signalfd4, "signalfd4"),
    (libc::SYS_symlink, "symlink"),
    (libc::SYS_symlinkat, "symlinkat"),
    (libc::SYS_timer_create, "timer_create"),
];

/// A group of handlers. Returns `None` for a call of another group.
type Group = fn(&mut Kernel, Call) -> Option<CallResult>;

const GROUPS: [Group; 7] = [
    Kernel::thread_call,
    Kernel::polling_call,
    Kernel::descriptor_call,
    Kernel::socket_call,
    Kernel::file_call,
    Kernel::path_call,
    Kernel::machine_call,
];

impl Kernel {
    /// Handles one attempt of a call.
    pub(super) fn handle(&mut self, call: Call) -> CallResult {
        if let Some(result) = GROUPS.iter().find_map(|group| group(self, call)) {
            return result;
        }
        let name_in = |table: &[(i64, &'static str)]| {
            table.iter().find(|(number, _)| *number == call.number).map(|(_, name)| *name)
        };
        if let Some(name) = name_in(ABSENT) {
            diagnostics::log(Level::Debug, "squall", format_args!("`{name}` failed with ENOSYS"));
            return errno(libc::ENOSYS);
        }
        unsupported(&match name_in(UNSUPPORTED) {
            Some(name) => format!("the system call `{name}`"),
            None => format!("system call number {}", call.number),
        })
    }

    /// Makes a call wait for a descriptor. Returns `expired` instead if its `timeout` has passed.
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
        Err(Break::Wait(
            Wait::Io { restarts },
            timeout.map(|timeout| self.now().saturating_add(timeout)),
        ))
    }

    /// Reads a `timespec` if `unit` is 1 and a `timeval` if it is 1000. Returns `None` for a null
    /// address.
    fn read_time(&self, address: u64, unit: Nanos) -> CallResult<Option<Nanos>> {
        if address == 0 {
            return Ok(None);
        }
        let [seconds, fraction] = self.process.read_words(address)?;
        Ok(Some(seconds.saturating_mul(SECOND).saturating_add(fraction.saturating_mul(unit))))
    }

    /// Writes the words of a struct, and returns 0.
    fn return_words(&self, address: u64, words: &[u64]) -> CallResult {
        self.process.write_words(address, words)?;
        Ok(0)
    }
}

fn errno<T>(errno: i32) -> CallResult<T> {
    Err(Break::Errno(errno))
}

/// Ends the run, because the server has used a `feature` that Squall doesn't simulate.
fn unsupported<T>(feature: &str) -> CallResult<T> {
    Err(Break::Exit(Exit::Unsupported(format!(
        "the program used {feature}, which Squall does not simulate; turn off the feature that \
         needs it"
    ))))
}
