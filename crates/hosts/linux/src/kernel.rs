//! A simulated machine, and the life cycle of a system call on it.
//!
//! The [`Kernel`] owns what all processes share: the clock, the file system, the network and the
//! log. Everything that `fork` copies is in a [`Process`].
//!
//! A system call never blocks on the host. Its handler returns a [`Wait`] instead, and is called
//! again once it may be able to proceed.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::rc::Rc;

use squall_posix::fs::FileSystem;
use squall_posix::net::Network;
use squall_system::{Nanos, Random};

use super::abi::{Fd, Pointer, Timespec};
use super::affinity::Pin;
use super::calls::FollowUp;
use super::clock::Clock;
use super::core_file::StoppedProcess;
use super::descriptor::Shared;
use super::disk::DiskQueue;
use super::futex::FutexKey;
use super::inet::Bindings;
use super::locks::Locks;
use super::log::Log;
use super::memory::{BadAddress, Memory};
use super::pipe::Fifos;
use super::process::{Exit, Process, ProcessId, Thread, ThreadId, Zombie};
use super::scheduler::Scheduler;
use super::signal::SignalSet;
use super::site::Site;
use super::timer::TimerDescriptors;
use super::unix::UnixNames;

/// The amount of memory that the machine claims to have, and that its processes may use.
pub(super) const MEMORY_BYTES: u64 = 4 << 30;

/// A system call that a thread has entered.
#[derive(Clone, Copy)]
pub(super) struct Call {
    pub(super) thread: ThreadId,
    pub(super) process: ProcessId,
    pub(super) memory: Memory,
    pub(super) number: i64,
    pub(super) args: [u64; 6],
    pub(super) attempt: Attempt,
}

/// The reason why a call is being handled.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Attempt {
    First,
    /// The call has waited, and its condition may now hold.
    Again,
    /// The call has waited until its deadline.
    Expired,
    /// The call's change to the file system has been applied.
    Changed,
}

/// The return value of a call, or the reason why its handler has none.
pub(super) type CallResult<T = u64> = Result<T, Break>;

pub(super) enum Break {
    Errno(i32),
    /// The host runs the call unchanged.
    Native,
    /// The thread waits, at most until the given monotonic time.
    Wait(Wait, Option<Nanos>),
    /// The call continues as another one.
    Delegate {
        number: i64,
        args: [u64; 6],
    },
    /// The machine stops.
    Exit(Exit),
}

impl From<Exit> for Break {
    fn from(exit: Exit) -> Self {
        Break::Exit(exit)
    }
}

impl From<io::Error> for Break {
    fn from(error: io::Error) -> Self {
        Break::Exit(error.into())
    }
}

impl From<BadAddress> for Break {
    fn from(_: BadAddress) -> Self {
        Break::Errno(libc::EFAULT)
    }
}

/// Fails a call with an error number.
pub(super) fn errno<T>(errno: i32) -> CallResult<T> {
    Err(Break::Errno(errno))
}

/// The event that a blocked thread waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    /// Only the deadline or a signal.
    Sleep,
    Futex {
        key: FutexKey,
        bits: u32,
    },
    /// The release of a priority-inheritance futex, which passes it to this thread.
    FutexLock(FutexKey),
    /// Any change to a descriptor, a lock or a child process. The call can be restarted after a
    /// signal handler if `restarts` is set.
    Io {
        restarts: bool,
    },
    /// One of the signals in this set, which is returned and not handled.
    Signal(SignalSet),
    /// The moment at which this child of `vfork` stops using its parent's memory.
    Vfork(ProcessId),
    /// The end of the file system change in flight, so that the thread can start its own.
    Disk,
    /// The end of the thread's own change.
    Change,
}

/// A call that is waiting.
#[derive(Clone, Copy)]
pub(super) struct Blocked {
    pub(super) call: Call,
    pub(super) wait: Wait,
    pub(super) deadline: Option<Nanos>,
}

/// The state that a call keeps from one attempt to the next.
#[derive(Default)]
pub(super) struct CallState {
    /// The deadline of the first attempt that had one.
    pub(super) deadline: Option<Nanos>,
    /// The number of bytes transferred so far, which is the result if the call is cut short.
    pub(super) transferred: u64,
    /// The descriptor that the call waits for. Closing it doesn't affect the call.
    pub(super) held: Option<(Fd, Shared)>,
    /// The signal mask that replaces the thread's own while the call waits.
    pub(super) signal_mask: Option<SignalSet>,
    /// The location for the time that is left if a signal interrupts a sleep.
    pub(super) remaining: Pointer<Timespec>,
    /// The work that remains once the call has a result.
    pub(super) follow_up: Option<FollowUp>,
}

/// A node's random stream, which all of its processes draw from.
#[derive(Clone)]
pub(super) struct SharedRandom(pub(super) Rc<RefCell<Box<dyn Random>>>);

impl Random for SharedRandom {
    fn next_u64(&mut self) -> u64 {
        self.0.borrow_mut().next_u64()
    }
}

pub(super) fn random_bytes(random: &mut dyn Random, len: usize) -> Vec<u8> {
    std::iter::repeat_with(|| random.next_u64().to_le_bytes()).flatten().take(len).collect()
}

/// A machine with its processes.
pub(super) struct Kernel {
    pub(super) site: Rc<Site>,
    pub(super) clock: Clock,
    pub(super) fs: FileSystem,
    pub(super) disk: DiskQueue,
    pub(super) net: Network,
    pub(super) log: Log,
    pub(super) random: SharedRandom,
    pub(super) scheduler: Scheduler,

    pub(super) processes: BTreeMap<ProcessId, Process>,
    pub(super) threads: BTreeMap<ThreadId, Thread>,
    pub(super) zombies: BTreeMap<ProcessId, Zombie>,
    /// The most recently assigned ID of a process or thread.
    pub(super) last_id: ThreadId,
    /// The process whose exit stops the machine.
    pub(super) main: ProcessId,
    /// Whether the main process has been asked to stop.
    pub(super) is_stopping: bool,
    /// The reason why the machine has stopped.
    pub(super) exit: Option<Exit>,
    /// If the run writes core files, the processes that have failed in the current turn.
    pub(super) failed_processes: Option<Vec<StoppedProcess>>,

    /// The number of signals that have been sent.
    pub(super) signals_sent: u64,
    /// The number of open file descriptions that have been created.
    pub(super) descriptions_created: u64,
    pub(super) bindings: Bindings,
    pub(super) unix_names: UnixNames,
    pub(super) fifos: Fifos,
    pub(super) locks: Locks,
    pub(super) timer_descriptors: TimerDescriptors,
    /// The names of the calls that have failed because Squall doesn't simulate them.
    pub(super) missing_calls: BTreeSet<String>,
    /// Declared last, so that it is released after the processes have been killed.
    _pin: Option<Rc<Pin>>,
}

impl Kernel {
    /// Creates a machine without processes. `now` is the node's local time.
    pub(super) fn new(
        site: &Rc<Site>,
        now: Nanos,
        fs: FileSystem,
        net: Network,
        log: Log,
        mut random: SharedRandom,
    ) -> io::Result<Self> {
        Ok(Kernel {
            site: Rc::clone(site),
            clock: Clock::new(log.node, site.config.findings.epoch, now)?,
            fs,
            disk: DiskQueue::default(),
            net,
            log,
            scheduler: Scheduler::new(&mut random)?,
            random,
            processes: BTreeMap::new(),
            threads: BTreeMap::new(),
            zombies: BTreeMap::new(),
            last_id: 0,
            main: 0,
            is_stopping: false,
            exit: None,
            failed_processes: None,
            signals_sent: 0,
            descriptions_created: 0,
            bindings: Bindings::default(),
            unix_names: UnixNames::default(),
            fifos: Fifos::default(),
            locks: Locks::default(),
            timer_descriptors: TimerDescriptors::default(),
            missing_calls: BTreeSet::new(),
            _pin: Pin::acquire(),
        })
    }

    /// Returns the monotonic time.
    pub(super) fn now(&self) -> Nanos {
        self.clock.now()
    }

    pub(super) fn wall_time(&self) -> Nanos {
        self.clock.read(libc::CLOCK_REALTIME)
    }

    /// Returns the process that has made a call.
    pub(super) fn process(&self, call: Call) -> &Process {
        &self.processes[&call.process]
    }

    pub(super) fn process_mut(&mut self, call: Call) -> &mut Process {
        self.processes.get_mut(&call.process).expect("the caller exists")
    }

    /// Returns the thread that has made a call.
    pub(super) fn thread(&self, call: Call) -> &Thread {
        &self.threads[&call.thread]
    }

    pub(super) fn thread_mut(&mut self, call: Call) -> &mut Thread {
        self.threads.get_mut(&call.thread).expect("the caller exists")
    }

    /// Returns the process and the thread that have made a call.
    pub(super) fn caller(&mut self, call: Call) -> (&mut Process, &mut Thread) {
        let process = self.processes.get_mut(&call.process).expect("the caller exists");
        (process, self.threads.get_mut(&call.thread).expect("the caller exists"))
    }

    /// Acts on a handler's result.
    pub(super) fn conclude(&mut self, mut call: Call, mut result: CallResult) {
        loop {
            if let Err(Break::Exit(exit)) = result {
                self.exit.get_or_insert(exit);
                return;
            }
            // A read fails without a change to the disk, so `finish_change` doesn't see its error.
            if let Err(Break::Errno(libc::EIO)) = result {
                self.log.disk_error_at = Some(self.now());
            }
            // The call may have ended its own thread.
            let Some(thread) = self.threads.get_mut(&call.thread) else { return };
            thread.blocked = None;
            let outcome = match result {
                Ok(value) => value as i64,
                Err(Break::Errno(errno)) => (-errno).into(),
                Err(Break::Wait(wait, deadline)) => {
                    let deadline = thread.call_state.deadline.or(deadline);
                    thread.call_state.deadline = deadline;
                    thread.blocked = Some(Blocked { call, wait, deadline });
                    return self.recheck_signals(call);
                }
                Err(Break::Delegate { number, args }) => {
                    call = Call { number, args, attempt: Attempt::First, ..call };
                    result = self.handle(call);
                    continue;
                }
                Err(Break::Native | Break::Exit(_)) => unreachable!("the scheduler handles these"),
            };
            match std::mem::take(&mut thread.call_state).follow_up {
                Some(follow_up) => result = self.follow_up(call, follow_up, outcome),
                None => return thread.tracee.complete(outcome),
            }
        }
    }

    /// Runs the call `number` on the host, in place of `call`.
    pub(super) fn execute(&mut self, call: Call, number: i64, args: &[u64]) -> CallResult {
        let (process, thread) = self.caller(call);
        host_result(process.host.execute(&mut thread.tracee, number, args)?)
    }

    /// Describes an exit, with the log line that most likely explains it.
    pub(super) fn explain(&mut self, exit: Exit) -> String {
        let mut text = exit.to_string();
        if let Exit::Unsupported(_) = exit {
            return text;
        }
        if let Some(line) = self.log.explanation(self.now()) {
            text += &format!(" after it logged: {line}");
        }
        if !self.missing_calls.is_empty() {
            let names: Vec<&str> = self.missing_calls.iter().map(String::as_str).collect();
            text += &format!(" (Squall does not simulate {})", names.join(", "));
        }
        text
    }
}

/// Converts the raw result of a call that the host has run.
pub(super) fn host_result(result: i64) -> CallResult {
    match result {
        -4095..0 => errno(-result as i32),
        value => Ok(value as u64),
    }
}
