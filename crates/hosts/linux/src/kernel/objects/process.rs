//! Processes and threads, from their start until their parent has learned of their exit.

use std::collections::{BTreeMap, BTreeSet};

use libc::{CLD_EXITED, CLD_KILLED, SIGABRT, SIGCHLD, SIGPIPE, SIGTERM};
use squall_posix::fs::Directory;
use squall_system::Nanos;

use super::descriptor::{DescriptorTable, Object};
use super::futex::RobustList;
use super::locks::Locks;
use super::pipe::{PipeEnd, Pipes};
use super::signal::{Actions, SignalQueue, Target};
use super::timer::{SignalTimer, TimerId};
use crate::abi::signal::SignalInfo;
use crate::abi::{Address, Fd, Limit, Pointer};
use crate::kernel::calls::{AioContext, Segments};
use crate::kernel::go_runtime::Runtime;
use crate::kernel::idle::Idleness;
use crate::kernel::spin::Streak;
use crate::kernel::{Blocked, CallState, Kernel, Wait};
use crate::meter::{Account, Meter};
use crate::observer::Stream;
use crate::program::{EndedChild, Exit, Program};
use crate::ptrace::code::Code;
use crate::ptrace::core_file::StoppedProcess;
use crate::ptrace::goroutine::Parking;
use crate::ptrace::image::Frame;
use crate::ptrace::memory::Memory;
use crate::ptrace::tracee::{FAULTS, HostProcess, Tracee};
use crate::volumes::data_directory;

/// The maximum number of failed processes whose memory is kept for core files.
const MAX_FAILED_PROCESSES: usize = 8;

/// A thread's ID, as the program sees it.
pub(crate) type ThreadId = i32;

/// A process's ID, which is also the ID of its main thread.
pub(crate) type ProcessId = ThreadId;

/// The parent of the processes that Squall starts, and of orphans. It doesn't really exist.
pub(crate) const INIT: ProcessId = 1;

/// The ID of the first process.
const FIRST_ID: ProcessId = 100;

/// The number of kinds of resource limit.
const RESOURCES: usize = 16;

/// The length to which the name of a thread is truncated.
pub(crate) const MAX_NAME_BYTES: usize = 15;

/// A change in the state of a process, as its parent learns of it.
#[derive(Clone, Copy)]
pub(crate) struct ChildEvent {
    /// One of the `CLD_*` codes.
    pub(crate) code: i32,
    /// The exit status or the signal.
    pub(crate) status: i32,
}

/// The place of a process among the others.
#[derive(Clone, Copy)]
pub(crate) struct Family {
    pub(crate) parent: ProcessId,
    pub(crate) group: ProcessId,
    pub(crate) session: ProcessId,
}

pub(crate) struct Process {
    /// Declared before `host`, so that it can read the CPU time before the process is killed.
    account: Account,
    pub(crate) host: HostProcess,
    /// The main thread, if it has exited before the others.
    pub(crate) exited_main: Option<Tracee>,
    /// The path of the program.
    pub(crate) program: String,
    pub(crate) runtime: Runtime,
    pub(crate) family: Family,
    /// The signal that the process receives when its parent exits, or 0.
    pub(crate) orphan_signal: i32,
    /// Whether the process adopts its orphaned descendants.
    pub(crate) is_reaper: bool,
    /// A stop or a continuation that the parent has not waited for yet.
    pub(crate) event: Option<ChildEvent>,

    /// The process whose memory this one uses. It differs from its own ID after a `vfork`.
    pub(crate) address_space: ProcessId,
    /// Whether the process may have a mapping that it shares with another.
    pub(crate) has_shared_memory: bool,

    pub(crate) descriptors: DescriptorTable,
    pub(crate) working_directory: Directory,
    pub(crate) umask: u32,
    pub(crate) limits: [Limit; RESOURCES],
    pub(crate) niceness: i32,
    /// The `SCHED_*` policy. Like the niceness, it doesn't influence the scheduler.
    pub(crate) policy: i32,
    /// The value of `PR_SET_DUMPABLE`. No process ever dumps core.
    pub(crate) is_dumpable: bool,
    /// Whether the process has called `execve` since it was forked.
    pub(crate) has_new_program: bool,
    /// The TCP ports on which the process itself has called `listen`.
    pub(crate) ports: BTreeSet<u16>,

    pub(crate) actions: Actions,
    /// Whether the host may have removed the handler for `SIGSEGV`. It does that if a thread reads
    /// the time stamp counter, which faults, while it blocks that signal.
    pub(crate) may_lack_fault_handler: bool,
    /// The signals for the process that every thread has blocked so far.
    pub(crate) signals: SignalQueue,
    pub(crate) timers: BTreeMap<TimerId, SignalTimer>,
    pub(crate) aio_contexts: BTreeMap<Address, AioContext>,

    /// The monotonic time at which the process was forked, or 0 if Squall has started it.
    pub(crate) started_at: Nanos,
    pub(crate) cpu_time: Nanos,
    /// The CPU time of the children that the process has waited for.
    pub(crate) children_cpu_time: Nanos,
}

impl Process {
    /// Closes the process's descriptors, and returns the host's process.
    fn into_host(self) -> HostProcess {
        self.host
    }

    /// Creates a process that leads a session of its own, and has no descriptors.
    fn new(
        id: ProcessId,
        host: HostProcess,
        program: String,
        working_directory: Directory,
        meter: &Meter,
    ) -> Self {
        Process {
            account: meter.open_account(host.memory().0, &program),
            host,
            exited_main: None,
            program,
            runtime: Runtime::Unknown,
            family: Family { parent: INIT, group: id, session: id },
            orphan_signal: 0,
            is_reaper: false,
            event: None,
            address_space: id,
            has_shared_memory: false,
            descriptors: DescriptorTable::default(),
            working_directory,
            umask: 0o022,
            limits: std::array::from_fn(default_limit),
            niceness: 0,
            policy: libc::SCHED_OTHER,
            is_dumpable: true,
            has_new_program: false,
            ports: BTreeSet::new(),
            actions: Actions::default(),
            may_lack_fault_handler: false,
            signals: SignalQueue::default(),
            timers: BTreeMap::new(),
            aio_contexts: BTreeMap::new(),
            started_at: 0,
            cpu_time: 0,
            children_cpu_time: 0,
        }
    }

    /// Returns a child of this process, whose own ID is `parent`.
    pub(crate) fn fork(&self, parent: ProcessId, child: ProcessId, host: HostProcess) -> Process {
        let directory = self.working_directory.clone();
        Process {
            family: Family { parent, ..self.family },
            has_shared_memory: self.has_shared_memory,
            descriptors: self.descriptors.clone(),
            umask: self.umask,
            limits: self.limits,
            niceness: self.niceness,
            policy: self.policy,
            is_dumpable: self.is_dumpable,
            actions: self.actions.clone(),
            may_lack_fault_handler: self.may_lack_fault_handler,
            ..Process::new(child, host, self.program.clone(), directory, self.account.meter())
        }
    }
}

fn default_limit(resource: usize) -> Limit {
    let limit = match resource as _ {
        libc::RLIMIT_STACK => 8 << 20,
        libc::RLIMIT_NOFILE => 65536,
        libc::RLIMIT_CORE | libc::RLIMIT_NICE | libc::RLIMIT_RTPRIO => 0,
        _ => libc::RLIM_INFINITY,
    };
    Limit { soft: limit, hard: limit }
}

pub(crate) struct Thread {
    pub(crate) tracee: Tracee,
    pub(crate) process: ProcessId,
    pub(crate) name: String,
    pub(crate) blocked: Option<Blocked>,
    pub(crate) call_state: CallState,
    /// Whether a signal has stopped the thread's process.
    pub(crate) is_stopped: bool,
    /// Whether the thread is kept from returning from a call, or from entering a function.
    pub(crate) is_stalled: bool,
    pub(crate) parking: Option<Parking>,
    pub(crate) streak: Streak,
    pub(crate) idleness: Idleness,
    /// The monotonic time until which the thread doesn't run, because it spins or is late.
    pub(crate) naps_until: Option<Nanos>,
    /// Whether the nap is the delay of a wake-up, which ends with its fault.
    pub(crate) is_late: bool,
    pub(crate) signals: SignalQueue,
    /// The futex to clear and wake when the thread exits.
    pub(crate) exit_futex: Pointer<u32>,
    pub(crate) robust_list: Pointer<RobustList>,
    pub(crate) cpu_time: Nanos,
    pub(crate) last_fault: Option<Fault>,
}

/// A hardware fault, such as an invalid memory access.
#[derive(Clone, Copy)]
pub(crate) struct Fault {
    pub(crate) signal: i32,
    /// The stack and instruction pointers, which a signal frame stores next to each other.
    pub(crate) place: [Address; 2],
}

impl Thread {
    pub(crate) fn new(tracee: Tracee, process: ProcessId, name: &str) -> Self {
        Thread {
            tracee,
            process,
            name: thread_name(name.as_bytes()),
            blocked: None,
            call_state: CallState::default(),
            is_stopped: false,
            is_stalled: false,
            parking: None,
            streak: Streak::default(),
            idleness: Idleness::default(),
            naps_until: None,
            is_late: false,
            signals: SignalQueue::default(),
            exit_futex: Pointer::default(),
            robust_list: Pointer::default(),
            cpu_time: 0,
            last_fault: None,
        }
    }

    /// Returns the signal of the fault whose handler the thread is running, if any.
    ///
    /// A fault whose handler has returned is over. The JVM, for example, implements null checks in that
    /// way. A thread can also jump out of a handler, so this looks for the handler's traces too. It
    /// usually runs with its signal blocked, and always has the signal frame above it on its stack.
    pub(crate) fn fault_in_progress(&self, memory: Memory) -> Option<i32> {
        const MAX_HANDLER_STACK_BYTES: u64 = 64 << 10;

        let Fault { signal, place } = self.last_fault?;
        if !self.tracee.has_open_fault_handler() {
            return None;
        }
        if self.tracee.signal_mask().contains(signal) {
            return Some(signal);
        }

        let top = self.tracee.registers().rsp;
        let len = (memory.region_at(top)?.end - top).min(MAX_HANDLER_STACK_BYTES);
        let stack = memory.read_bytes(top, len).ok()?;
        let frame = place.map(Address::to_le_bytes).concat();
        stack.windows(frame.len()).any(|bytes| bytes == frame).then_some(signal)
    }

    pub(crate) fn rename(&mut self, name: &[u8]) {
        self.name = thread_name(name);
    }

    pub(crate) fn is_runnable(&self) -> bool {
        self.blocked.is_none() && !self.is_stopped && !self.is_stalled && self.naps_until.is_none()
    }
}

fn thread_name(name: &[u8]) -> String {
    String::from_utf8_lossy(&name[..name.len().min(MAX_NAME_BYTES)]).into_owned()
}

/// A process that has exited, and that its parent has not waited for yet.
pub(crate) struct Zombie {
    pub(crate) family: Family,
    pub(crate) event: ChildEvent,
    pub(crate) cpu_time: Nanos,
}

impl Kernel {
    /// Starts a program as the main process, in place of all earlier processes.
    ///
    /// # Errors
    ///
    /// Returns an error if the program cannot be started or traced.
    pub fn start(&mut self, program: &Program) -> Result<(), Exit> {
        self.start_among_others(program, 0)
    }

    /// Like [`start`](Self::start), on a machine whose files `earlier` programs have used. Their
    /// process IDs differ, because scripts use those in the names of files.
    ///
    /// # Errors
    ///
    /// Returns an error if the program cannot be started or traced.
    pub fn start_among_others(&mut self, program: &Program, earlier: u64) -> Result<(), Exit> {
        const IDS_PER_PROGRAM: ProcessId = 1000;
        const MAX_PROGRAMS: u64 = 1000;

        self.kill_all_processes();
        self.last_id = FIRST_ID - 1 + (earlier % MAX_PROGRAMS) as ProcessId * IDS_PER_PROGRAM;
        self.exit = None;
        self.fatal_fault = None;
        self.crash_site = None;
        self.ended_children.clear();
        self.main = self.spawn(program)?;
        Ok(())
    }

    /// Starts a guest: a program that runs beside the others, as if a user had logged in. The output
    /// and the exit are [reported separately](crate::Observer::write_guest), and its failure is not
    /// the machine's. The variable `MAINPID` has the ID of the main process, as under systemd.
    ///
    /// # Errors
    ///
    /// Returns an error if the program cannot be started or traced.
    pub fn start_guest(&mut self, mut program: Program) -> Result<(), Exit> {
        if self.processes.contains_key(&self.main) {
            program.environment.push(("MAINPID".to_owned(), self.main.to_string()));
        }

        self.last_id = self.last_id.max(FIRST_ID - 1);
        let id = self.spawn(&program)?;
        self.redirect(id, libc::STDOUT_FILENO, Object::Log(Some(Stream::Output)), libc::O_WRONLY);
        self.redirect(id, libc::STDERR_FILENO, Object::Log(Some(Stream::Error)), libc::O_WRONLY);
        self.guest = Some(id);
        Ok(())
    }

    /// Starts a program in a new session. It has no input, and its output goes to the observer.
    fn spawn(&mut self, program: &Program) -> Result<ProcessId, Exit> {
        let (host, tracee, path) = self.start_on_host(program)?;
        let id = self.next_id();
        self.meter.count_start(host.memory().0, &path);

        let directory = Directory::Own(self.fs.hold(data_directory(&self.fs)));
        let mut process = Process::new(id, host, path, directory, &self.meter);

        let input = self.new_description(Object::Null, libc::O_RDONLY);
        let output = self.new_description(Object::Log(None), libc::O_WRONLY);
        process.descriptors.insert(libc::STDIN_FILENO, input, false);
        process.descriptors.insert(libc::STDOUT_FILENO, output.clone(), false);
        process.descriptors.insert(libc::STDERR_FILENO, output, false);

        let name = program.path.file_name().unwrap_or_default().to_string_lossy();
        self.processes.insert(id, process);
        self.threads.insert(id, Thread::new(tracee, id, &name));
        Ok(id)
    }

    /// Replaces the standard input and output of the main process with pipes, and returns their other
    /// ends.
    pub fn open_pipes(&mut self) -> Pipes {
        let (standard_input, input) = PipeEnd::pair();
        let (output, standard_output) = PipeEnd::pair();
        self.redirect(self.main, libc::STDIN_FILENO, Object::Pipe(standard_input), libc::O_RDONLY);
        self.redirect(
            self.main,
            libc::STDOUT_FILENO,
            Object::Pipe(standard_output),
            libc::O_WRONLY,
        );
        Pipes { input, output }
    }

    /// Replaces one of the standard descriptors of a process.
    fn redirect(&mut self, id: ProcessId, fd: Fd, object: Object, flags: i32) {
        let description = self.new_description(object, flags);
        if let Some(process) = self.processes.get_mut(&id) {
            process.descriptors.insert(fd, description, false);
        }
    }

    pub(crate) fn next_id(&mut self) -> ThreadId {
        self.last_id += 1;
        self.last_id
    }

    /// Returns the IDs of a process's threads, starting with the main thread.
    pub(crate) fn threads_of(&self, process: ProcessId) -> Vec<ThreadId> {
        let threads = self.threads.iter().filter(|(_, thread)| thread.process == process);
        threads.map(|(id, _)| *id).collect()
    }

    /// Returns the family of a process, which may be a zombie.
    pub(crate) fn family_of(&self, id: ProcessId) -> Option<Family> {
        let zombie = || self.zombies.get(&id).map(|zombie| zombie.family);
        self.processes.get(&id).map(|process| process.family).or_else(zombie)
    }

    /// Returns all processes, including zombies.
    pub(crate) fn families(&self) -> impl Iterator<Item = (ProcessId, Family)> {
        let zombies = self.zombies.iter().map(|(id, zombie)| (*id, zombie.family));
        self.processes.iter().map(|(id, process)| (*id, process.family)).chain(zombies)
    }

    /// Returns the command line of each process, with spaces between the arguments.
    pub fn command_lines(&self) -> Vec<String> {
        let lines = self.processes.values().map(|process| process.host.command_line());
        lines
            .map(|line| String::from_utf8_lossy(&line).replace(['\0', '\n'], " ").trim().to_owned())
            .collect()
    }

    /// Returns the raw command line of each process other than the main one that has listened on
    /// `port`, or on any port if that is `None`.
    pub fn command_lines_of_listening_children(&self, port: Option<u16>) -> Vec<Vec<u8>> {
        let mut lines = Vec::new();
        for (id, process) in &self.processes {
            let has_listened =
                process.ports.iter().any(|opened| port.is_none_or(|port| *opened == port));
            if has_listened && *id != self.main {
                lines.push(process.host.command_line());
            }
        }
        lines
    }

    /// Returns whether a process other than `id` has this command line, as a daemon has its parent's.
    fn has_twin(&self, id: ProcessId, command_line: &[u8]) -> bool {
        let mut others = self.processes.iter().filter(|(other, _)| **other != id);
        others.any(|(_, process)| process.host.command_line() == command_line)
    }

    /// Asks the main process to exit, as a service manager would.
    pub fn request_stop(&mut self) {
        self.is_stopping = true;
        self.signal_process(self.main, SIGTERM, INIT);
    }

    /// Sends the main process the signal on which Go and the JVM print their stacks.
    pub fn request_stacks(&mut self) {
        self.signal_process(self.main, libc::SIGQUIT, INIT);
    }

    /// Kills all processes at once, and closes their sockets.
    pub fn kill_all_processes(&mut self) {
        if self.guest.take().is_some_and(|id| self.processes.contains_key(&id)) {
            let imposed = self.exit.clone().filter(Exit::is_imposed);
            self.observer
                .borrow_mut()
                .guest_exited(&imposed.unwrap_or(Exit::Signal(libc::SIGKILL)));
        }

        self.threads.clear();
        self.processes.clear();
        self.zombies.clear();
        self.spins.clear();
        self.locks = Locks::default();
        self.segments = Segments::default();
        self.close_dropped_sockets();
    }

    /// Keeps the memory of processes that fail from now on, so that their core files can be written.
    pub fn keep_failed_processes(&mut self) {
        self.failed_processes.get_or_insert_default();
    }

    /// Returns the kept processes that have failed since the last call, followed by the live ones.
    /// The state of a live process is only valid until the machine runs again.
    pub fn take_stopped_processes(&mut self) -> Vec<StoppedProcess> {
        let mut stopped = self.failed_processes.as_mut().map(std::mem::take).unwrap_or_default();
        stopped.extend(self.processes.keys().filter_map(|id| self.stopped_process(*id)));
        stopped
    }

    /// Returns the state of a process for its core file, unless the host has killed it.
    fn stopped_process(&self, id: ProcessId) -> Option<StoppedProcess> {
        let process = self.processes.get(&id)?;
        let mut threads = self.threads_of(id);
        threads.sort_by_key(|thread| *thread != self.current);
        Some(StoppedProcess {
            memory: process.host.memory(),
            id,
            program: process.host.program().ok()?,
            threads: threads.iter().map(|id| (*id, self.threads[id].tracee.registers())).collect(),
            remains: None,
        })
    }

    /// Names the function in which the current thread has crashed, if that is why its process ends.
    fn find_crash_site(&self, id: ProcessId, exit: &Exit) -> Option<String> {
        let thread = self.threads.get(&self.current).filter(|thread| thread.process == id)?;
        let memory = self.processes.get(&id)?.host.memory();

        // A handler may have run since the fault.
        let mut registers = thread.tracee.registers();
        match thread.last_fault {
            Some(fault) if self.fatal_fault.is_some() => {
                [registers.rsp, registers.rip] = fault.place
            }
            _ if matches!(exit, Exit::Signal(SIGABRT | SIGPIPE)) => {}
            // The thread has raised the signal of a fault itself.
            _ if matches!(exit, Exit::Signal(signal) if FAULTS.contains(signal)) => {}
            _ => return None,
        }
        let frame = Frame { instruction: registers.rip, stack: registers.rsp, base: registers.rbp };
        Code::of(memory).top_frame(memory, frame)
    }

    /// Ends a process with all of its threads, and tells its parent.
    pub(crate) fn end_process(&mut self, id: ProcessId, exit: Exit) {
        let event = match exit {
            Exit::Status(status) => ChildEvent { code: CLD_EXITED, status },
            Exit::Signal(status) => ChildEvent { code: CLD_KILLED, status },
            Exit::Endless(_) | Exit::OutOfMemory(_) | Exit::Unsupported(_) => {
                self.exit.get_or_insert(exit);
                return;
            }
        };

        let is_guest = self.family_of(id).is_some_and(|family| self.guest == Some(family.session));
        if self.guest == Some(id) {
            self.observer.borrow_mut().guest_exited(&exit);
        } else if !is_guest {
            if event.code == CLD_KILLED && FAULTS.contains(&event.status) {
                self.fatal_fault.get_or_insert(event.status);
            }
            self.crash_site = self.find_crash_site(id, &exit).or(self.crash_site.take());
        }

        // A process that has asked to exit still exists on the host, whereas a killed one may be gone.
        let command_line = match (&exit, self.processes.get(&id)) {
            (Exit::Status(status), Some(process)) if process.has_new_program => {
                let line = process.host.command_line();
                (*status != 0 || !self.has_twin(id, &line)).then_some(line)
            }
            _ => None,
        };

        // A core file needs the threads' registers, so take them before the threads are removed.
        let needs_core = self.failed_processes.is_some() && event.status != 0;
        let stopped = if needs_core { self.stopped_process(id) } else { None };
        for thread in self.threads_of(id) {
            self.remove_thread(thread);
        }

        let Some(process) = self.processes.remove(&id) else { return };
        let family = process.family;
        let started_at = process.started_at;
        let mut ports = process.ports.clone();
        let earlier_ports = self.bindings.listening_ports();
        let cpu_time = process.cpu_time.saturating_add(process.children_cpu_time);
        let host = process.into_host();
        match (&mut self.failed_processes, stopped) {
            (Some(failed), Some(stopped)) if failed.len() < MAX_FAILED_PROCESSES => {
                failed.push(StoppedProcess { remains: Some(host), ..stopped });
            }
            _ => drop(host),
        }

        self.locks.release_all(id);
        self.release_vfork_parent(id);
        self.scheduler.notify();

        if id == self.main {
            return self.end_main_process(exit);
        }

        // An inherited socket belongs to its last holder, once the process that opened it has gone.
        let remaining_ports = self.bindings.listening_ports();
        let is_orphaned = |port: &&u16| self.processes.values().all(|p| !p.ports.contains(port));
        ports.extend(earlier_ports.difference(&remaining_ports).filter(is_orphaned));

        let follows_fault = self.fatal_fault.is_some();
        let has_failed = follows_fault || matches!(exit, Exit::Status(1..) | Exit::Signal(SIGABRT));
        if (has_failed || !ports.is_empty() || command_line.is_some()) && !is_guest {
            self.ended_children.push(EndedChild {
                exit,
                started_at,
                command_line,
                has_failed,
                follows_fault,
                ports,
                remaining_ports,
            });
        }

        self.report_exit(id, Zombie { family, event, cpu_time });
        self.find_parent_for_children(id, family.parent);
        // The main process has gone earlier, and the others were still shutting down.
        if self.processes.is_empty() {
            self.exit.get_or_insert(Exit::Signal(SIGTERM));
        }
    }

    /// Stops the machine, as the exit of a container's first process does.
    fn end_main_process(&mut self, exit: Exit) {
        let others: Vec<ProcessId> = self.processes.keys().copied().collect();
        if self.is_stopping && matches!(exit, Exit::Signal(SIGTERM)) && !others.is_empty() {
            // A launch script has not passed the request on. The program still gets to shut down.
            self.find_parent_for_children(self.main, INIT);
            for id in others {
                self.signal_process(id, SIGTERM, INIT);
            }
            return;
        }

        if matches!(exit, Exit::Status(0)) && !others.is_empty() && !self.is_stopping {
            self.observer.borrow_mut().note(
                "the command has exited, which kills its child processes; a server must stay in \
                 the foreground",
            );
        }
        self.exit.get_or_insert(exit);
    }

    fn report_exit(&mut self, id: ProcessId, zombie: Zombie) {
        let parent = zombie.family.parent;
        let info = SignalInfo::from_child(id, zombie.event, self.user);
        if self.processes.get(&parent).is_some_and(|parent| parent.actions.keeps_zombies()) {
            self.zombies.insert(id, zombie);
        }
        self.send_signal(Target::Process(parent), info);
    }

    /// Tells the parent of a process that it has been stopped or continued.
    pub(crate) fn report_event(&mut self, id: ProcessId, event: ChildEvent) {
        let Some(process) = self.processes.get_mut(&id) else { return };
        process.event = Some(event);
        let parent = process.family.parent;
        self.scheduler.notify_of_signal();

        let action = self.processes.get(&parent).map(|parent| parent.actions.get(SIGCHLD));
        if action.is_some_and(|action| !action.has(libc::SA_NOCLDSTOP)) {
            self.send_signal(Target::Process(parent), SignalInfo::from_child(id, event, self.user));
        }
    }

    /// Passes the children of a process that has exited to the nearest reaper from `ancestor` up.
    fn find_parent_for_children(&mut self, exited: ProcessId, mut ancestor: ProcessId) {
        while let Some(process) = self.processes.get(&ancestor).filter(|process| !process.is_reaper)
        {
            ancestor = process.family.parent;
        }
        let children = self.families().filter(|(_, family)| family.parent == exited);
        for id in children.map(|(id, _)| id).collect::<Vec<_>>() {
            if let Some(mut zombie) = self.zombies.remove(&id) {
                zombie.family.parent = ancestor;
                self.report_exit(id, zombie);
            } else if let Some(child) = self.processes.get_mut(&id) {
                child.family.parent = ancestor;
                let signal = child.orphan_signal;
                self.signal_process(id, signal, exited);
            }
        }
    }

    /// Resumes the thread that has created `child` with `vfork`, if there is one.
    pub(crate) fn release_vfork_parent(&mut self, child: ProcessId) {
        for parent in self.blocked_calls(|_, blocked| blocked.wait == Wait::Vfork(child)) {
            self.conclude(parent.call, Ok(child as u64));
        }
    }

    /// Removes a thread from the machine, but not from the host, and wakes those that wait for its
    /// exit.
    pub(crate) fn remove_thread(&mut self, id: ThreadId) -> Option<Thread> {
        let thread = self.threads.remove(&id)?;
        self.release_futexes(id, &thread);
        Some(thread)
    }
}
