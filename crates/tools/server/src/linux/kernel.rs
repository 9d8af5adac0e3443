//! The scheduler, which decides when each thread of a process runs and how long it waits.
//!
//! Only one thread runs at a time, and the seed chooses which. A system call never blocks on the
//! host. Its handler returns a [`Wait`] instead, and is called again once it may be able to
//! proceed.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::ops::Range;
use std::rc::{Rc, Weak};

use squall_posix::net::Network;
use squall_system::options::{MICROSECOND, MILLISECOND};
use squall_system::{DiskError, FileEffect, Nanos, Random};

use super::descriptor::{self, Description, Object, Shared};
use super::fs::{Change, FileSystem, MOUNT_POINT, PlannedChange};
use super::journal::InodeId;
use super::log::Log;
use super::process::{BadAddress, Exit, Process, Stop, Tracee};

/// The process ID that the program sees, which is also the ID of its main thread.
pub(super) const PID: ThreadId = 100;

/// The virtual CPU time of a system call.
const CALL_COST: Nanos = MICROSECOND / 2;

/// The maximum lead of the process's clock over the simulation, at which its turn ends.
const MAX_LEAD: Nanos = 500 * MICROSECOND;

/// The number of consecutive system calls, with never a moment when all threads wait, at which the
/// process counts as spinning.
const MAX_BUSY_CALLS: u64 = 300_000;

/// The virtual time after which a thread that yields or polls the clock in a loop counts as spinning.
const MAX_BUSY_TIME: Nanos = 5000 * MILLISECOND;

const MAX_SETUP_TIME: Nanos = 60_000 * MILLISECOND;

/// The choices for the mean number of system calls after which another thread runs.
const SLICES: [u64; 4] = [1, 4, 32, 1024];

/// A thread's ID, as the program sees it.
pub(super) type ThreadId = u32;

/// A system call that a thread has entered.
#[derive(Clone, Copy)]
pub(super) struct Call {
    pub(super) thread: ThreadId,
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

/// The event that a blocked thread waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Wait {
    /// Only the deadline or a signal. `remaining` is the address for the time that is left.
    Sleep {
        remaining: u64,
    },
    Futex {
        address: u64,
        bits: u32,
    },
    /// A change in any descriptor's readiness. The call can be restarted after a signal handler if
    /// `restarts` is set.
    Io {
        restarts: bool,
    },
    /// One of the signals in this set, which is returned and not handled.
    Signal(u64),
    /// The end of the file system change in flight, so that the thread can start its own.
    Disk,
    /// The end of the thread's own change.
    Change,
}

pub(super) struct Thread {
    pub(super) tracee: Tracee,
    pub(super) blocked: Option<Blocked>,
    /// The futex to wake when the thread exits.
    pub(super) exit_futex: u64,
}

#[derive(Clone, Copy)]
pub(super) struct Blocked {
    pub(super) call: Call,
    pub(super) wait: Wait,
    pub(super) deadline: Option<Nanos>,
}

/// The way in which a call continues after its change to the file system has succeeded.
pub(super) enum Continuation {
    Return(u64),
    /// Sets a description's offset, and returns the number of bytes written.
    Advance {
        description: Weak<RefCell<Description>>,
        offset: u64,
        written: u64,
    },
    /// Handles the call again, with [`Attempt::Changed`].
    Resume,
}

/// A node's random stream, which all of its processes draw from.
#[derive(Clone)]
pub(super) struct SharedRandom(pub(super) Rc<RefCell<Box<dyn Random>>>);

impl Random for SharedRandom {
    fn next_u64(&mut self) -> u64 {
        self.0.borrow_mut().next_u64()
    }
}

/// A process with its threads, descriptors, files and sockets.
pub(super) struct Kernel {
    pub(super) process: Process,
    pub(super) threads: BTreeMap<ThreadId, Thread>,
    pub(super) last_thread: ThreadId,
    pub(super) descriptors: BTreeMap<i32, Shared>,
    pub(super) fs: FileSystem,
    pub(super) net: Network,
    pub(super) log: Log,
    pub(super) random: SharedRandom,
    pub(super) working_directory: String,
    /// The writable shared mappings of files, oldest first.
    pub(super) mappings: Vec<(Range<u64>, InodeId)>,
    /// The signals whose handlers don't restart an interrupted call. Bit 0 stands for signal 1.
    pub(super) interrupting_signals: u64,
    /// The signals for the process that every thread has blocked so far.
    pub(super) pending_signals: VecDeque<i32>,
    /// Whether something other than a packet may have made a descriptor ready since the waiting
    /// threads last checked.
    pub(super) has_new_io: bool,
    /// The network's packet count when the waiting threads last checked.
    packets_seen: u64,
    pub(super) exit: Option<Exit>,
    /// The change in flight, with the call that waits for it.
    change: Option<(PlannedChange, Option<(Call, Continuation)>)>,
    /// The effects of the change in flight, until the node submits them.
    submission: Option<Vec<FileEffect>>,
    slice: u64,
    /// The number of calls and the time since all threads last waited.
    busy: Option<(u64, Nanos)>,
}

impl Kernel {
    pub(super) fn new(
        (process, main): (Process, Tracee),
        fs: FileSystem,
        net: Network,
        log: Log,
        mut random: SharedRandom,
    ) -> Self {
        let standard = [
            (Object::Null, libc::O_RDONLY),
            (Object::Log, libc::O_WRONLY),
            (Object::Log, libc::O_WRONLY),
        ];
        Kernel {
            process,
            threads: BTreeMap::from([(PID, Thread { tracee: main, blocked: None, exit_futex: 0 })]),
            last_thread: PID,
            descriptors: (0..)
                .zip(standard.map(|(object, flags)| Description::shared(object, flags)))
                .collect(),
            fs,
            net,
            log,
            slice: SLICES[random.below(SLICES.len() as u64) as usize],
            random,
            working_directory: format!("{MOUNT_POINT}/data"),
            mappings: Vec::new(),
            interrupting_signals: 0,
            pending_signals: VecDeque::new(),
            has_new_io: false,
            packets_seen: 0,
            exit: None,
            change: None,
            submission: None,
            busy: None,
        }
    }

    /// Replaces a process that has exited with a new one, which inherits the files and the network.
    pub(super) fn replace_process(&mut self, process: (Process, Tracee)) -> io::Result<()> {
        let fs = std::mem::replace(&mut self.fs, FileSystem::temporary(0)?);
        let net = std::mem::replace(&mut self.net, Network::new(0, 0, 0));
        let log = std::mem::replace(&mut self.log, Log::new(""));
        *self = Kernel::new(process, fs, net, log, self.random.clone());
        Ok(())
    }

    /// Runs the process until it exits, outside the simulation: no time passes there, and the disk
    /// neither waits nor fails. Returns the effects that repeat its changes on the simulated disk
    /// and sync them.
    pub(super) fn run_to_completion(&mut self) -> Result<Vec<FileEffect>, Exit> {
        let (mut effects, mut now) = (Vec::new(), 0);
        while self.exit.is_none() || !self.is_disk_idle() {
            if let Some(submission) = self.take_submission() {
                effects.extend(submission);
                self.finish_change(None);
            }
            self.run();
            if self.is_disk_idle() && self.exit.is_none() {
                let deadline = self.deadline().map(|at| self.process.clock.until(at));
                now = deadline
                    .map(|after| now + after)
                    .filter(|now| *now < MAX_SETUP_TIME)
                    .ok_or_else(|| {
                        Exit::Unsupported(
                            "it did not exit within a minute of virtual time".to_owned(),
                        )
                    })?;
                self.process.clock.synchronize(now);
                self.net.advance(self.now());
            }
        }
        if self.start_change(Change::Sync(self.fs.all())) {
            effects.extend(self.take_submission().into_iter().flatten());
            self.finish_change(None);
        }
        self.exit.clone().filter(|exit| !matches!(exit, Exit::Status(0))).map_or(Ok(effects), Err)
    }

    pub(super) fn now(&self) -> Nanos {
        self.process.clock.now()
    }

    pub(super) fn wall_time(&self) -> Nanos {
        self.process.clock.read(libc::CLOCK_REALTIME)
    }

    pub(super) fn thread(&mut self, id: ThreadId) -> &mut Thread {
        self.threads.get_mut(&id).expect("the thread exists")
    }

    /// Runs threads until all of them wait, the process exits, or its clock is too far ahead.
    pub(super) fn run(&mut self) {
        while self.exit.is_none() && !self.is_ahead() {
            self.deliver_pending_signals();
            self.wake_threads();
            let runnable = self.threads.iter().filter(|(_, thread)| thread.blocked.is_none());
            let runnable: Vec<ThreadId> = runnable.map(|(id, _)| *id).collect();
            if runnable.is_empty() {
                // A thread that yields in a loop is spinning, unless it may be waiting for the disk.
                let mut calls = self.threads.values().filter_map(|thread| thread.blocked);
                let yields = calls.any(|blocked| blocked.call.number == libc::SYS_sched_yield);
                self.busy = self.busy.filter(|_| yields && self.is_disk_idle());
                break;
            }
            let chosen = runnable[self.random.below(runnable.len() as u64) as usize];
            if let Err(exit) = self.run_slice(chosen) {
                self.exit.get_or_insert(exit);
            }
        }
        if self.exit.is_some() {
            let descriptors = std::mem::take(&mut self.descriptors).into_values();
            descriptors.for_each(|description| descriptor::release(description, &mut self.net));
        }
    }

    /// Describes an exit, with the log line that most likely explains it.
    pub(super) fn explain(&mut self, exit: Exit) -> String {
        let how = match exit {
            Exit::Unsupported(problem) => return problem,
            Exit::Status(status) => format!("exited with status {status}"),
            Exit::Signal(signal) => format!("was killed by signal {signal}"),
        };
        match self.log.explanation(self.now()) {
            Some(line) => format!("the process {how} after it logged: {line}"),
            None => format!("the process {how}"),
        }
    }

    /// Returns the monotonic time at which [`run`](Self::run) must next be called.
    pub(super) fn deadline(&self) -> Option<Nanos> {
        let threads = match self.exit {
            Some(_) => None,
            None if self.is_ahead() => Some(self.now()),
            None => {
                let deadline = |thread: &Thread| {
                    thread.blocked.map_or(Some(self.now()), |blocked| blocked.deadline)
                };
                self.threads.values().filter_map(deadline).min()
            }
        };
        threads.into_iter().chain(self.net.deadline()).min()
    }

    /// Returns whether the process must wait for the simulation to catch up with its clock.
    fn is_ahead(&self) -> bool {
        self.process.clock.until(self.now()) >= MAX_LEAD
    }

    /// Runs a thread until it blocks or is preempted.
    fn run_slice(&mut self, id: ThreadId) -> Result<(), Exit> {
        while self.exit.is_none()
            && let Some(thread) =
                self.threads.get_mut(&id).filter(|thread| thread.blocked.is_none())
        {
            let stop = self.process.run(&mut thread.tracee, &mut self.random)?;
            self.process.clock.advance(CALL_COST);
            self.check_progress()?;
            match stop {
                Stop::Call { number, args } => {
                    let call = Call { thread: id, number, args, attempt: Attempt::First };
                    match self.handle(call) {
                        // The call must take effect before another thread can observe its absence.
                        Err(Break::Native) => continue,
                        result => self.conclude(call, result, None),
                    }
                }
                Stop::Exec => self.replace_program()?,
                Stop::Tick => {}
            }
            if self.random.below(self.slice) == 0 {
                break;
            }
        }
        Ok(())
    }

    fn check_progress(&mut self) -> Result<(), Exit> {
        let now = self.now();
        let (calls, since) = self.busy.get_or_insert((0, now));
        *calls += 1;
        // Time also passes in a pause, so it counts only together with many calls.
        let is_slow = now.saturating_sub(*since) >= MAX_BUSY_TIME;
        if *calls < MAX_BUSY_CALLS / if is_slow { 10 } else { 1 } {
            return Ok(());
        }
        let calls = *calls;
        let line =
            self.log.explanation(now).map_or(String::new(), |line| format!(". It logged: {line}"));
        Err(Exit::Unsupported(format!(
            "the program made {calls} system calls without ever waiting. If it polls in a spin loop, \
             configure it to block; otherwise, it is stuck in an endless loop{line}"
        )))
    }

    /// Forgets the state that `execve` has discarded.
    fn replace_program(&mut self) -> Result<(), Exit> {
        if self.threads.len() > 1 {
            let problem = "the program called `execve` from a process with several threads; run \
                           the final program directly";
            return Err(Exit::Unsupported(problem.to_owned()));
        }
        let open = self.descriptors.keys().copied();
        for fd in open.filter(|fd| !self.process.has_descriptor(*fd)).collect::<Vec<_>>() {
            self.forget(fd);
        }
        self.mappings.clear();
        self.interrupting_signals = 0;
        Ok(())
    }

    /// Removes a descriptor that the host has closed.
    pub(super) fn forget(&mut self, fd: i32) {
        if let Some(description) = self.descriptors.remove(&fd) {
            descriptor::release(description, &mut self.net);
            self.has_new_io = true;
        }
    }

    /// Acts on a handler's result. A call that keeps waiting keeps its `earlier` deadline.
    pub(super) fn conclude(&mut self, call: Call, result: CallResult, earlier: Option<Nanos>) {
        let Some(thread) = self.threads.get_mut(&call.thread) else { return };
        thread.blocked = None;
        match result {
            Ok(value) => thread.tracee.complete(value as i64),
            Err(Break::Errno(errno)) => thread.tracee.complete((-errno).into()),
            // Another thread has replaced the descriptor that the call was waiting for.
            Err(Break::Native) => thread.tracee.restart(),
            Err(Break::Wait(wait, deadline)) => {
                thread.blocked = Some(Blocked { call, wait, deadline: earlier.or(deadline) });
            }
            Err(Break::Exit(exit)) => drop(self.exit.get_or_insert(exit)),
        }
    }

    /// Returns the blocked calls that satisfy `predicate`, starting with a random one.
    pub(super) fn blocked_calls(&mut self, predicate: impl Fn(&Blocked) -> bool) -> Vec<Blocked> {
        let mut calls: Vec<_> =
            self.threads.values().filter_map(|thread| thread.blocked.filter(&predicate)).collect();
        if calls.len() > 1 {
            let first = self.random.below(calls.len() as u64) as usize;
            calls.rotate_left(first);
        }
        calls
    }

    /// Continues the calls whose deadline has passed or whose condition may now hold.
    fn wake_threads(&mut self) {
        loop {
            let (now, has_new_io) = (self.now(), self.has_new_io());
            (self.has_new_io, self.packets_seen) = (false, self.net.packets_received);
            let is_disk_idle = self.is_disk_idle();
            let is_expired = |blocked: &Blocked| blocked.deadline.is_some_and(|at| at <= now);
            let due = self.blocked_calls(|blocked| match blocked.wait {
                Wait::Io { .. } if has_new_io => true,
                Wait::Disk => is_disk_idle,
                _ => is_expired(blocked),
            });
            for blocked @ Blocked { call, wait, deadline } in due {
                let attempt = if is_expired(&blocked) { Attempt::Expired } else { Attempt::Again };
                let result = match wait {
                    _ if self.exit.is_some() => return,
                    Wait::Sleep { .. } => Ok(0),
                    Wait::Futex { .. } => Err(Break::Errno(libc::ETIMEDOUT)),
                    Wait::Signal(_) => Err(Break::Errno(libc::EAGAIN)),
                    _ => self.handle(Call { attempt, ..call }),
                };
                self.conclude(call, result, deadline);
            }
            if !self.has_new_io() {
                return;
            }
        }
    }

    fn has_new_io(&self) -> bool {
        self.has_new_io || self.packets_seen != self.net.packets_received
    }

    pub(super) fn is_disk_idle(&self) -> bool {
        self.change.is_none()
    }

    /// Starts a change to the file system on behalf of a call, or makes the call wait for the disk.
    pub(super) fn request_change(
        &mut self,
        call: Call,
        change: Change,
        next: Continuation,
    ) -> CallResult {
        if !self.is_disk_idle() {
            return Err(Break::Wait(Wait::Disk, None));
        }
        let (planned, effects) = self.fs.plan(change)?;
        if effects.is_empty() {
            self.fs.finish(planned, true, self.wall_time())?;
            return self.continue_call(call, next);
        }
        (self.change, self.submission) = (Some((planned, Some((call, next)))), Some(effects));
        Err(Break::Wait(Wait::Change, None))
    }

    /// Starts a change that no thread waits for. The disk must be idle. Returns `false` if there
    /// is nothing to do.
    pub(super) fn start_change(&mut self, change: Change) -> bool {
        assert!(self.is_disk_idle(), "only one change may be in flight");
        match self.fs.plan(change) {
            Ok((_, effects)) if effects.is_empty() => {}
            Ok((planned, effects)) => {
                (self.change, self.submission) = (Some((planned, None)), Some(effects))
            }
            Err(error) => drop(self.exit.get_or_insert(error.into())),
        }
        !self.is_disk_idle()
    }

    /// Returns the effects of a change that has just been started.
    pub(super) fn take_submission(&mut self) -> Option<Vec<FileEffect>> {
        self.submission.take()
    }

    /// Ends the change in flight with the simulated disk's result.
    pub(super) fn finish_change(&mut self, error: Option<DiskError>) {
        let (planned, waiter) = self.change.take().expect("a change is in flight");
        if let Err(error) = self.fs.finish(planned, error.is_none(), self.wall_time()) {
            self.exit.get_or_insert(error.into());
        }
        if let Some((call, next)) = waiter.filter(|_| self.exit.is_none()) {
            let result = match error {
                None => self.continue_call(call, next),
                Some(DiskError::Full) => Err(Break::Errno(libc::ENOSPC)),
                Some(DiskError::Io | DiskError::NotFound) => Err(Break::Errno(libc::EIO)),
            };
            self.conclude(call, result, None);
        }
    }

    fn continue_call(&mut self, call: Call, next: Continuation) -> CallResult {
        match next {
            Continuation::Return(value) => Ok(value),
            Continuation::Advance { description, offset, written } => {
                if let Some(description) = description.upgrade()
                    && let Object::File(file) = &mut description.borrow_mut().object
                {
                    file.offset = offset;
                }
                Ok(written)
            }
            Continuation::Resume => self.handle(Call { attempt: Attempt::Changed, ..call }),
        }
    }

    /// Runs the call `number` on the host, in place of `call`.
    pub(super) fn execute(&mut self, call: Call, number: i64, args: &[u64]) -> CallResult {
        let thread = self.threads.get_mut(&call.thread).expect("the thread exists");
        match self.process.execute(&mut thread.tracee, number, args)? {
            error @ -4095..0 => Err(Break::Errno(-error as i32)),
            value => Ok(value as u64),
        }
    }
}
