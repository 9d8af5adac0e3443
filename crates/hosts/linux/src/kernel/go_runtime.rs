//! Two ways to spare the Go runtime needless system calls.
//!
//! **The monitor dozes.** Go's monitor thread, `sysmon`, takes the processor away from a goroutine that
//! blocks in a system call or runs for too long. It sleeps for 20 µs between its looks, and waits on a futex
//! while the program is idle. Each packet or timer thus costs a wakeup, a sleep and a wait, although the
//! monitor rarely has work. Its sleep therefore lasts for up to [`MAX_DOZE`], and ends at the requested
//! time or as soon as another thread needs the monitor, whichever is later.
//!
//! **A poll times out a millisecond late.** The runtime rounds the time until its next timer down to
//! milliseconds. A timer in 99.7 ms thus takes a poll of 99 ms, and another of 1 ms. One poll of 100 ms
//! returns at the same time.

use std::collections::BTreeMap;

use squall_system::Nanos;
use squall_system::options::{MICROSECOND, SECOND};

use super::objects::process::{ProcessId, Thread, ThreadId};
use super::objects::timer::MIN_SLEEP;
use super::{Call, Kernel};
use crate::abi::Address;
use crate::ptrace::code::Code;

/// The length of the monitor's first sleep. No other part of the runtime sleeps for this time.
const FIRST_SLEEP: Nanos = 20 * MICROSECOND;

/// The longest doze. The monitor also has periodic work, such as starting an overdue garbage collection.
const MAX_DOZE: Nanos = SECOND;

/// The runtime of a process.
#[derive(Default)]
pub(crate) enum Runtime {
    /// No thread has slept like Go's monitor yet.
    #[default]
    Unknown,
    Go(Monitor),
    Other,
}

/// The monitor thread of a Go program.
pub(crate) struct Monitor {
    thread: ThreadId,
    /// The time at which its latest sleep should have ended, unless it has been roused since.
    due_at: Option<Nanos>,
    /// The instruction at which the runtime waits for a futex, once the monitor has done so.
    futex_site: Option<Address>,
}

impl Monitor {
    /// Ends the doze if a thread of the `process` is held up, or if the machine `is_busy`.
    fn rouse_if_needed(
        &mut self,
        process: ProcessId,
        threads: &mut BTreeMap<ThreadId, Thread>,
        is_busy: bool,
    ) {
        let Some(monitor) = threads.get(&self.thread) else { return };
        match monitor.blocked.map(|blocked| blocked.call.number) {
            Some(libc::SYS_nanosleep) if self.due_at.is_some() => {}
            Some(libc::SYS_futex) => {
                self.futex_site = Some(monitor.tracee.instruction());
                return;
            }
            _ => return,
        }

        let mut others =
            threads.iter().filter(|(id, thread)| thread.process == process && **id != self.thread);
        if (is_busy || others.any(|(_, thread)| self.is_needed_by(thread)))
            && let Some(monitor) = threads.get_mut(&self.thread)
            && let Some(blocked) = &mut monitor.blocked
        {
            blocked.deadline = self.due_at.take();
        }
    }

    /// Returns whether a thread may keep the processor from other goroutines while it makes no progress.
    fn is_needed_by(&self, thread: &Thread) -> bool {
        if thread.is_stalled || thread.naps_until.is_some() {
            return true;
        }

        // The runtime gives up the processor before it waits. C code that a goroutine has called doesn't.
        match thread.blocked.map(|blocked| blocked.call.number) {
            None | Some(libc::SYS_epoll_pwait) => false,
            Some(libc::SYS_futex) => self.futex_site != Some(thread.tracee.instruction()),
            Some(_) => true,
        }
    }
}

impl Kernel {
    /// Returns the time at which a sleep of this `duration` ends, which is late if Go's monitor makes the
    /// `call`.
    pub(super) fn end_of_sleep(&mut self, call: Call, duration: Nanos) -> Nanos {
        let due_at = self.now().saturating_add(duration.max(MIN_SLEEP));
        if call.number != libc::SYS_nanosleep {
            return due_at;
        }

        let (process, thread) = self.caller(call);
        if duration == FIRST_SLEEP && matches!(process.runtime, Runtime::Unknown) {
            let code = Code::of(call.memory);
            process.runtime = match code.module_at(thread.tracee.instruction()) {
                Some(module) if module.image.is_go() => {
                    Runtime::Go(Monitor { thread: call.thread, due_at: None, futex_site: None })
                }
                _ => Runtime::Other,
            };
        }

        match &mut process.runtime {
            Runtime::Go(monitor) if monitor.thread == call.thread => {
                monitor.due_at = Some(due_at);
                due_at.saturating_add(MAX_DOZE)
            }
            _ => due_at,
        }
    }

    /// Returns the timeout of an `epoll_pwait` that requests this number of `milliseconds`.
    pub(super) fn poll_timeout(&self, call: Call, milliseconds: i32) -> i32 {
        // The runtime rounds less than a millisecond up.
        let is_rounded_down =
            matches!(self.process(call).runtime, Runtime::Go(_)) && milliseconds > 1;
        milliseconds.saturating_add(is_rounded_down.into())
    }

    /// Ends the doze of each monitor that has work. On a machine that `is_busy`, all of them may.
    pub(super) fn rouse_monitors(&mut self, is_busy: bool) {
        for (id, process) in &mut self.processes {
            if let Runtime::Go(monitor) = &mut process.runtime {
                monitor.rouse_if_needed(*id, &mut self.threads, is_busy);
            }
        }
    }
}
