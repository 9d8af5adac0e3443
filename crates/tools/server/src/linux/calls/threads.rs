//! The calls for threads, futexes, sleeping and signals.

use libc::*;
use squall_system::Nanos;
use squall_system::options::{MICROSECOND, MILLISECOND, SECOND};

use super::{errno, unsupported};
use crate::linux::kernel::{Blocked, Break, Call, CallResult, Kernel, PID, Thread, ThreadId, Wait};
use crate::linux::process::Exit;

/// The shortest sleep. Go's monitor thread sleeps for 20 µs at a time, and waking it that often
/// would dominate the cost of a run.
const MIN_SLEEP: Nanos = MILLISECOND;

/// How long `sched_yield` sleeps, so that time passes while a thread waits in a loop of yields.
const YIELD: Nanos = 50 * MICROSECOND;

const MAX_THREADS: usize = 2048;

impl Kernel {
    #[allow(non_upper_case_globals, reason = "the names are libc's")]
    pub(super) fn thread_call(&mut self, call: Call) -> Option<CallResult> {
        let [a, b, c, d, ..] = call.args;
        Some(match call.number {
            SYS_futex => self.futex(call),
            SYS_nanosleep => self.sleep(None, a, b),
            SYS_clock_nanosleep => {
                self.sleep((b as i32 & TIMER_ABSTIME != 0).then_some(a as i32), c, d)
            }
            SYS_sched_yield => {
                Err(Break::Wait(Wait::Sleep { remaining: 0 }, Some(self.now() + YIELD)))
            }
            SYS_pause => Err(Break::Wait(Wait::Sleep { remaining: 0 }, None)),
            SYS_clone if a as i32 & CLONE_THREAD != 0 => self.create_thread(call),
            SYS_clone | SYS_fork | SYS_vfork => self.refuse_child(),
            SYS_wait4 | SYS_waitid => errno(ECHILD),
            SYS_exit => self.exit_thread(call),
            SYS_exit_group => Err(Break::Exit(Exit::Status(a as i32 & 0xff))),
            SYS_gettid => Ok(call.thread.into()),
            SYS_set_tid_address => {
                self.thread(call.thread).exit_futex = a;
                Ok(call.thread.into())
            }
            SYS_rt_sigaction => self.set_signal_action(a as i32, b),
            SYS_rt_sigtimedwait => self.wait_for_signal(a, c),
            SYS_kill if a == 0 || a == u64::from(PID) => self.signal(None, b as i32),
            SYS_kill => errno(ESRCH),
            SYS_tkill => self.signal(Some(a as ThreadId), b as i32),
            SYS_tgkill => self.signal(Some(b as ThreadId), c as i32),
            _ => return None,
        })
    }

    /// Converts a time on the given clock to a monotonic time.
    fn to_monotonic(&self, clock: i32, time: Nanos) -> Nanos {
        self.now().saturating_add(time.saturating_sub(self.process.clock.read(clock)))
    }

    /// Sleeps until a time on the `absolute` clock, or else for a duration.
    fn sleep(&self, absolute: Option<i32>, time: u64, remaining: u64) -> CallResult {
        let time = self.read_time(time, 1)?.ok_or(Break::Errno(EFAULT))?;
        let (deadline, remaining) = match absolute {
            Some(clock) => (self.to_monotonic(clock, time), 0),
            None => (self.now().saturating_add(time.max(MIN_SLEEP)), remaining),
        };
        Err(Break::Wait(Wait::Sleep { remaining }, Some(deadline)))
    }

    fn futex(&mut self, call: Call) -> CallResult {
        let [address, operation, value, timeout, _, extra] = call.args;
        let (operation, value, extra) = (operation as i32, value as u32, extra as u32);
        let command = operation & FUTEX_CMD_MASK;
        match command {
            FUTEX_WAIT | FUTEX_WAIT_BITSET if self.process.read_u32(address)? != value => {
                errno(EAGAIN)
            }
            FUTEX_WAIT => {
                let deadline =
                    self.read_time(timeout, 1)?.map(|time| self.now().saturating_add(time));
                Err(Break::Wait(Wait::Futex { address, bits: u32::MAX }, deadline))
            }
            FUTEX_WAIT_BITSET => {
                let clock = if operation & FUTEX_CLOCK_REALTIME == 0 {
                    CLOCK_MONOTONIC
                } else {
                    CLOCK_REALTIME
                };
                let deadline =
                    self.read_time(timeout, 1)?.map(|time| self.to_monotonic(clock, time));
                Err(Break::Wait(Wait::Futex { address, bits: extra }, deadline))
            }
            FUTEX_WAKE => Ok(self.wake_futex(address, u32::MAX, value)),
            FUTEX_WAKE_BITSET => Ok(self.wake_futex(address, extra, value)),
            FUTEX_CMP_REQUEUE if self.process.read_u32(address)? != extra => errno(EAGAIN),
            // Waiters must tolerate spurious wake-ups, so waking them is as good as moving them.
            FUTEX_REQUEUE | FUTEX_CMP_REQUEUE => Ok(self.wake_futex(address, u32::MAX, u32::MAX)),
            _ => unsupported(&format!("futex operation {command}")),
        }
    }

    fn wake_futex(&mut self, futex: u64, mask: u32, limit: u32) -> u64 {
        let mut waiters = self.blocked_calls(|blocked| match blocked.wait {
            Wait::Futex { address, bits } => address == futex && bits & mask != 0,
            _ => false,
        });
        waiters.truncate(limit as usize);
        waiters.iter().for_each(|blocked| self.conclude(blocked.call, Ok(0), None));
        waiters.len() as u64
    }

    fn create_thread(&mut self, call: Call) -> CallResult {
        if self.threads.len() >= MAX_THREADS {
            return unsupported(&format!("more than {MAX_THREADS} threads"));
        }
        let [flags, stack, parent_id, child_id, storage, _] = call.args;
        let has = |flag: i32| flags as i32 & flag != 0;
        // The host would store its own ID for the thread.
        let args = [
            flags & !((CLONE_PARENT_SETTID | CLONE_CHILD_SETTID) as u64),
            stack,
            0,
            child_id,
            storage,
        ];
        let parent = self.threads.get_mut(&call.thread).expect("the thread exists");
        let tracee = self.process.create_thread(&mut parent.tracee, &args)?;
        let tracee = tracee.map_err(|error| Break::Errno(-error as i32))?;
        self.last_thread += 1;
        let exit_futex = if has(CLONE_CHILD_CLEARTID) { child_id } else { 0 };
        self.threads.insert(self.last_thread, Thread { tracee, blocked: None, exit_futex });
        for (flag, address) in [(CLONE_PARENT_SETTID, parent_id), (CLONE_CHILD_SETTID, child_id)] {
            self.process.write_u32(if has(flag) { address } else { 0 }, self.last_thread)?;
        }
        Ok(self.last_thread.into())
    }

    fn refuse_child(&self) -> CallResult {
        if self.process.refuses_children {
            return errno(EAGAIN);
        }
        let problem = "the program tried to start a child process, which Squall does not simulate. \
                       Run the server in the foreground, and use only built-ins and `exec` in a \
                       wrapper script. If it works without the child, set `refuse-children = true`";
        Err(Break::Exit(Exit::Unsupported(problem.to_owned())))
    }

    fn exit_thread(&mut self, call: Call) -> CallResult {
        let thread = self.threads.remove(&call.thread).expect("the thread exists");
        if self.threads.is_empty() {
            self.exit = Some(Exit::Status(call.args[0] as i32 & 0xff));
        } else {
            let _ = self.process.write_u32(thread.exit_futex, 0);
            self.process.end_thread(&thread.tracee);
            self.wake_futex(thread.exit_futex, u32::MAX, 1);
        }
        Ok(0)
    }

    fn set_signal_action(&mut self, signal: i32, action: u64) -> CallResult {
        if action != 0 && (1..=64).contains(&signal) {
            let [handler, flags] = self.process.read_words(action)?;
            let interrupts = handler > SIG_IGN as u64 && flags as i32 & SA_RESTART == 0;
            self.interrupting_signals &= !bit(signal);
            self.interrupting_signals |= if interrupts { bit(signal) } else { 0 };
        }
        Err(Break::Native)
    }

    fn wait_for_signal(&mut self, set: u64, timeout: u64) -> CallResult {
        let [set] = self.process.read_words(set)?;
        let deadline = self.read_time(timeout, 1)?.map(|time| self.now().saturating_add(time));
        Err(Break::Wait(Wait::Signal(set), deadline))
    }

    /// Sends a signal to one thread, or else to the process.
    pub(in crate::linux) fn signal(&mut self, thread: Option<ThreadId>, signal: i32) -> CallResult {
        match (thread, signal) {
            _ if !(0..=64).contains(&signal) => return errno(EINVAL),
            (Some(id), _) if !self.threads.contains_key(&id) => return errno(ESRCH),
            (_, 0 | SIGSTOP | SIGTSTP | SIGTTIN | SIGTTOU) => {}
            (_, SIGKILL) => return Err(Break::Exit(Exit::Signal(signal))),
            (Some(id), _) => self.deliver_signal(id, signal),
            (None, _) if self.pending_signals.contains(&signal) => {}
            (None, _) => self.pending_signals.push_back(signal),
        }
        Ok(0)
    }

    /// Delivers each signal for the process to the first thread that accepts it.
    pub(in crate::linux) fn deliver_pending_signals(&mut self) {
        for signal in std::mem::take(&mut self.pending_signals) {
            let accepts = |thread: &Thread| awaits(thread, signal) || !thread.tracee.blocks(signal);
            match self.threads.iter().find(|(_, thread)| accepts(thread)) {
                Some((&id, _)) => self.deliver_signal(id, signal),
                None => self.pending_signals.push_back(signal),
            }
        }
    }

    /// Delivers a signal when the thread next runs, and interrupts its wait.
    fn deliver_signal(&mut self, id: ThreadId, signal: i32) {
        let may_restart = self.interrupting_signals & bit(signal) == 0;
        let thread = self.thread(id);
        let is_awaited = awaits(thread, signal);
        if !is_awaited {
            thread.tracee.queue_signal(signal);
        }
        let interrupted = thread.blocked.filter(|_| is_awaited || !thread.tracee.blocks(signal));
        let Some(Blocked { call, wait, deadline }) = interrupted else { return };
        let result = match wait {
            Wait::Disk | Wait::Change => return,
            Wait::Signal(_) if is_awaited => {
                let mut info = [0; 16];
                info[0] = signal as u64;
                self.return_words(call.args[1], &info).and(Ok(signal as u64))
            }
            Wait::Io { restarts: true } | Wait::Futex { .. }
                if may_restart && deadline.is_none() =>
            {
                thread.blocked = None;
                return thread.tracee.restart();
            }
            Wait::Sleep { remaining } => {
                let left = deadline.unwrap_or(0).saturating_sub(self.now());
                self.return_words(remaining, &[left / SECOND, left % SECOND]).and(errno(EINTR))
            }
            Wait::Io { .. } | Wait::Futex { .. } | Wait::Signal(_) => errno(EINTR),
        };
        self.conclude(call, result, None);
    }
}

fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

/// Returns whether a thread is waiting in `sigwait` for `signal`.
fn awaits(thread: &Thread, signal: i32) -> bool {
    let wait = thread.blocked.map(|blocked| blocked.wait);
    matches!(wait, Some(Wait::Signal(set)) if set & bit(signal) != 0)
}
