//! The host's side of a process, whose threads run one at a time from one system call to the next.
//!
//! A seccomp filter stops a thread when it enters a system call. The tracer then either skips the
//! call and supplies a result, lets the host run it, or runs other calls in its place.
//!
//! On the host, a process consists only of memory, threads and signal handlers. It has no open
//! files, and Squall is its parent, whichever process has forked it.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use squall_system::Nanos;

use super::clock::{BUFFER_ADDRESS, BUFFER_BYTES, Clock, SHARED_ADDRESS, SHARED_BYTES};
use super::code::{Code, INT3};
use super::memory::Memory;
use super::page_table::{UNMAPPING_CALLS, UnmapGuard, is_only_guarded};
use super::patch::patch_program;
use super::startup::{PADDING_OFFSET, Startup, auxiliary_vector, vdso_padding};
use super::sys::{self, Pid, Registers};
use super::watchdog::{Runaway, Watchdog, general_registers, hash_state};
use crate::abi::signal::{SignalInfo, SignalSet};
use crate::abi::{Address, Wire, structs};
use crate::program::{Exit, Program};

/// The signals with which the host reports that an instruction has failed.
pub(crate) const FAULTS: [i32; 5] =
    [libc::SIGSEGV, libc::SIGBUS, libc::SIGFPE, libc::SIGILL, libc::SIGTRAP];

/// The length of the `syscall` instruction.
const SYSCALL_BYTES: u64 = 2;

/// The value of `orig_rax` that makes the host skip a call.
const NO_CALL: u64 = u64::MAX;

/// The stop signal that stands for the entry or exit of a call.
const CALL_BOUNDARY: i32 = libc::SIGTRAP | 0x80;

/// The result of a call that the host wants to run again after a signal: `-ERESTARTNOINTR`.
const INTERRUPTED: i64 = -513;

/// The reason why a thread has stopped running.
pub(crate) enum Stop {
    /// The thread has entered a system call.
    Call { number: i64, args: [u64; 6] },
    /// The thread has read the time stamp counter.
    Tick,
    /// The thread has hit a breakpoint, and will resume with the original instruction.
    Breakpoint,
    /// The thread has unblocked one of the signals that [`HostProcess::run`] was watching.
    Unblocked,
    /// An instruction has failed. The thread receives this signal when it resumes.
    Fault(i32),
    /// The host has ended the process with this signal, for which it had no handler.
    Killed(i32),
    /// The thread does not seem to reach another system call.
    Runaway(Runaway),
}

/// One stopped thread.
pub(crate) struct Tracee {
    id: Pid,
    /// The registers with which the thread will resume.
    registers: Registers,
    is_modified: bool,
    /// Whether the thread is stopped at the entry of a call, which the host has yet to run.
    is_entering: bool,
    /// The signal of the fault at which the thread is stopped.
    fault: Option<i32>,
    /// The signal that is pending on the host. Its handler runs when the thread resumes.
    signal: Option<SignalInfo>,
    /// The number of signal handlers that have yet to return, from that of a fault onward.
    open_handlers: u64,
}

impl Tracee {
    fn new(id: Pid) -> io::Result<Self> {
        Ok(Tracee {
            id,
            registers: sys::registers(id)?,
            is_modified: false,
            is_entering: false,
            fault: None,
            signal: None,
            open_handlers: 0,
        })
    }

    /// Returns whether the thread has entered the handler of a fault, and has not returned from it.
    pub(crate) fn has_open_fault_handler(&self) -> bool {
        self.open_handlers > 0
    }

    /// Skips the current call, and makes it return `result`.
    pub(crate) fn complete(&mut self, result: i64) {
        self.registers.orig_rax = NO_CALL;
        self.registers.rax = result as u64;
        self.is_modified = true;
    }

    /// Skips the current call, and makes the thread enter it again.
    pub(crate) fn restart(&mut self) {
        self.registers.rip -= SYSCALL_BYTES;
        self.complete(self.registers.orig_rax as i64);
    }

    pub(crate) fn registers(&self) -> Registers {
        self.registers
    }

    pub(crate) fn edit_registers(&mut self) -> &mut Registers {
        self.is_modified = true;
        &mut self.registers
    }

    /// Runs one instruction. Returns `false` if that needs the tracer, because it faults or makes a
    /// traced call. The thread then repeats it when it resumes.
    pub(crate) fn step(&mut self) -> Result<bool, Exit> {
        if std::mem::take(&mut self.is_modified) {
            sys::set_registers(self.id, &self.registers)?;
        }

        // The watchdog's signal can arrive after the stop that it was meant to cause.
        let status = loop {
            sys::step(self.id)?;
            let status = wait(self.id)?;
            if libc::WSTOPSIG(status) != libc::SIGSTOP {
                break status;
            }
        };

        self.registers = sys::registers(self.id)?;
        if is_event(status, libc::PTRACE_EVENT_SECCOMP) {
            self.restart();
            return Ok(false);
        }
        Ok(libc::WSTOPSIG(status) == libc::SIGTRAP)
    }

    /// Steps a thread that is in an [endless loop](Runaway::Spinning) to a state that doesn't depend
    /// on where it was interrupted. Returns `None` if the loop has no such state, or is too long.
    ///
    /// The thread cycles through the same states in every run, so it is enough to choose the one
    /// with the lowest registers. That is usually the loop's first instruction.
    pub(crate) fn step_to_start_of_loop(&mut self, memory: Memory) -> Option<()> {
        const MAX_LOOP_STEPS: usize = 4096;

        let mut lowest = self.next_registers()?;
        for _ in 1..MAX_LOOP_STEPS {
            lowest = lowest.min(self.next_registers()?);
        }

        // The same registers may occur with different memory. If two consecutive visits agree in
        // that too, the state is unique, and the steps above have covered the whole cycle.
        let mut states = Vec::new();
        for _ in 0..2 {
            let mut steps = std::iter::from_fn(|| self.next_registers()).take(MAX_LOOP_STEPS);
            steps.find(|registers| *registers == lowest)?;
            states.push(hash_state(memory, self.id, &self.registers).ok()?);
        }
        (states[0] == states[1]).then_some(())
    }

    /// Runs one instruction, if the thread can do so by itself, and returns the general registers.
    fn next_registers(&mut self) -> Option<[u64; 17]> {
        self.step().ok()?.then(|| general_registers(&self.registers))
    }

    pub(crate) fn instruction(&self) -> Address {
        self.registers.rip
    }

    /// Returns whether the thread will enter a signal handler as soon as it resumes.
    pub(crate) fn has_signal(&self) -> bool {
        self.signal.is_some() || self.fault.is_some()
    }

    pub(crate) fn signal_mask(&self) -> SignalSet {
        SignalSet(sys::signal_mask(self.id).unwrap_or(u64::MAX))
    }

    pub(crate) fn set_signal_mask(&self, mask: SignalSet) -> io::Result<()> {
        sys::set_signal_mask(self.id, mask.0)
    }
}

/// A process on the host. Dropping it kills the process.
pub(crate) struct HostProcess {
    id: Pid,
    /// The threads other than the main thread.
    others: Vec<Pid>,
    /// The address of a `syscall` instruction, through which any thread can be made to run a call.
    syscall_instruction: Address,
    /// The modules that may have breakpoints.
    pub(crate) code: Code,
    /// The guard that learns of the pages that the process unmaps.
    guard: Option<UnmapGuard>,
}

impl HostProcess {
    /// Starts a program, and returns it with its main thread. The `untraced` calls never stop it.
    pub(crate) fn start(
        program: &Program,
        untraced: impl Iterator<Item = i64>,
        mut startup: Startup<'_>,
    ) -> Result<(HostProcess, Tracee), Exit> {
        let id = spawn(program, startup.path)?;
        let mut process = HostProcess {
            id,
            others: Vec::new(),
            syscall_instruction: 0,
            code: Code::default(),
            guard: None,
        };
        sys::set_trace_options(id)?;
        let mut main = Tracee::new(id)?;

        process.patch(&mut main, &mut startup)?;
        process.install_filter(&mut main, &filter(untraced))?;
        process.map_clock(&mut main, startup.clock)?;
        Ok((process, main))
    }

    /// Removes the marks of the host from a program that has not run yet.
    fn patch(&mut self, thread: &mut Tracee, startup: &mut Startup<'_>) -> io::Result<()> {
        let vector = auxiliary_vector(self.memory())?;
        self.syscall_instruction = patch_program(self.memory(), &vector)?;

        let stack = startup.rewrite_stack(self.memory(), &vector, thread.registers.rsp);
        thread.edit_registers().rsp =
            stack.map_err(|_| io::Error::other("its stack is invalid"))?;
        Ok(())
    }

    pub(crate) fn memory(&self) -> Memory {
        Memory(self.id)
    }

    /// Returns the host's path of the program.
    pub(crate) fn program(&self) -> io::Result<String> {
        Ok(std::fs::read_link(format!("/proc/{}/exe", self.id))?.display().to_string())
    }

    /// Returns the program's arguments, each followed by a zero byte.
    pub(crate) fn command_line(&self) -> Vec<u8> {
        std::fs::read(format!("/proc/{}/cmdline", self.id)).unwrap_or_default()
    }

    /// Runs a thread until it next needs the tracer.
    ///
    /// Changes to the signal mask don't normally stop a thread. While signals are `pending`, it
    /// therefore stops after every call, to find out whether it has unblocked one. It does the same
    /// in the handler of a fault, to find out whether that returns.
    pub(crate) fn run(
        &mut self,
        thread: &mut Tracee,
        pending: SignalSet,
        clock: &Clock,
        watchdog: &mut Watchdog,
    ) -> Result<Stop, Exit> {
        if std::mem::take(&mut thread.is_modified) {
            sys::set_registers(thread.id, &thread.registers)?;
        }

        let mut watch = watchdog.watch(self.id, thread.id);
        let mut delivered = thread.fault.take().unwrap_or(0);
        thread.open_handlers += u64::from(delivered != 0);
        loop {
            let is_watched = !pending.is_empty() || thread.has_open_fault_handler();
            let resume = if is_watched { sys::resume_until_call } else { sys::resume };
            resume(thread.id, std::mem::take(&mut delivered))?;
            let status = match wait(thread.id) {
                Err(Exit::Signal(signal)) => return Ok(Stop::Killed(signal)),
                result => result?,
            };

            thread.registers = sys::registers(thread.id)?;
            thread.is_entering = is_event(status, libc::PTRACE_EVENT_SECCOMP);
            if thread.is_entering {
                let Registers { orig_rax, rdi, rsi, rdx, r10, r8, r9, .. } = thread.registers;
                let args = [rdi, rsi, rdx, r10, r8, r9];
                if let Some(guard) = &self.guard {
                    guard.check_call(orig_rax as i64, args);
                }
                if is_only_guarded(orig_rax as i64, args) {
                    continue;
                }

                // The host discards a pending signal if another thread has begun to ignore it.
                thread.signal = None;
                return Ok(Stop::Call { number: orig_rax as i64, args });
            }

            let signal = libc::WSTOPSIG(status);
            if let Some(info) = thread.signal.take_if(|info| info.signal == signal) {
                sys::set_signal_info(thread.id, &info.encode())?;
                delivered = signal;
                thread.open_handlers += u64::from(thread.has_open_fault_handler());
            } else if signal == CALL_BOUNDARY {
                // On x86-64, Linux sets `rax` to `-ENOSYS` before it runs a call. The return from a
                // call that fails with `ENOSYS` looks the same, so a signal then waits for a later
                // stop.
                let is_entry = thread.registers.rax as i64 == -i64::from(libc::ENOSYS);
                if is_entry && thread.registers.orig_rax as i64 == libc::SYS_rt_sigreturn {
                    thread.open_handlers = thread.open_handlers.saturating_sub(1);
                }

                let may_deliver = !is_entry && thread.signal.is_none();
                if may_deliver && !pending.without(thread.signal_mask()).is_empty() {
                    return Ok(Stop::Unblocked);
                }
            } else if signal == libc::SIGSTOP {
                if let Some(runaway) = watch.examine(&thread.registers) {
                    return Ok(Stop::Runaway(runaway));
                }
            } else if signal == libc::SIGSEGV && self.emulate_counter(thread, clock.now()) {
                return Ok(Stop::Tick);
            } else if signal == libc::SIGTRAP && self.has_hit_breakpoint(thread) {
                thread.edit_registers().rip -= 1;
                self.set_breakpoint(thread, thread.registers.rip, false)?;
                return Ok(Stop::Breakpoint);
            } else if FAULTS.contains(&signal) {
                if watch.is_fault_endless(&thread.registers) {
                    return Ok(Stop::Runaway(Runaway::Faulting(signal)));
                }
                thread.fault = Some(signal);
                return Ok(Stop::Fault(signal));
            }
        }
    }

    /// Returns whether a thread's trap has come from a breakpoint, and not from the program itself.
    fn has_hit_breakpoint(&self, thread: &Tracee) -> bool {
        let address = thread.registers.rip.wrapping_sub(1);
        self.code.original(address).is_some_and(|byte| byte != INT3)
            && self.memory().read_bytes(address, 1).is_ok_and(|code| code == [INT3])
    }

    /// Plants or removes the breakpoint at `address`, through any stopped thread.
    pub(crate) fn set_breakpoint(
        &self,
        thread: &Tracee,
        address: Address,
        is_on: bool,
    ) -> io::Result<()> {
        let original = self.code.original(address).ok_or(io::ErrorKind::InvalidInput)?;
        sys::poke(thread.id, address, if is_on { INT3 } else { original })
    }

    /// Makes a thread run the handler for a signal, which it must not block, when it resumes.
    pub(crate) fn deliver(&self, thread: &mut Tracee, info: SignalInfo) -> io::Result<()> {
        thread.signal = Some(info);
        sys::send_signal(self.id, thread.id, info.signal)
    }

    /// Like [`deliver`](Self::deliver), for a thread whose call has replaced its signal mask with
    /// `mask`. The original mask returns when the handler does.
    pub(crate) fn deliver_with_mask(
        &mut self,
        thread: &mut Tracee,
        info: SignalInfo,
        mask: SignalSet,
    ) -> Result<(), Exit> {
        let mask = self.stage(&mask.encode())?;

        self.enter(thread, libc::SYS_rt_sigsuspend, &[mask, SignalSet::BYTES as u64])?;
        self.deliver(thread, info)?;
        finish(thread).map(drop)
    }

    /// Makes a thread run the call `number` on the host, and returns the result. If the thread has
    /// entered a call of its own, the caller must then complete or restart that.
    pub(crate) fn execute(
        &mut self,
        thread: &mut Tracee,
        number: i64,
        args: &[u64],
    ) -> Result<i64, Exit> {
        self.enter(thread, number, args)?;
        finish(thread)
    }

    /// Opens one of Squall's files in the process. Returns the descriptor, or a negative error.
    pub(crate) fn open(
        &mut self,
        thread: &mut Tracee,
        file: &File,
        flags: i32,
    ) -> Result<i64, Exit> {
        let path = self.stage(&reopen_path(file))?;
        self.execute(thread, libc::SYS_open, &[path, (flags | libc::O_CLOEXEC) as u64])
    }

    /// Creates a thread that continues after the call that `parent` has entered. Returns the
    /// negative error number if the host refuses.
    pub(crate) fn create_thread(
        &mut self,
        parent: &mut Tracee,
        stack: Address,
        storage: Option<Address>,
    ) -> Result<Result<Tracee, i64>, Exit> {
        let shared = libc::CLONE_VM | libc::CLONE_SIGHAND | libc::CLONE_FILES | libc::CLONE_FS;
        let thread = self.clone_task(parent, libc::CLONE_THREAD | shared, stack, storage)?;
        Ok(thread.inspect(|thread| self.others.push(thread.id)))
    }

    /// Like [`create_thread`](Self::create_thread), but the thread belongs to a new process.
    pub(crate) fn fork(
        &mut self,
        parent: &mut Tracee,
        shares_memory: bool,
        stack: Address,
        storage: Option<Address>,
    ) -> Result<Result<(HostProcess, Tracee), i64>, Exit> {
        let flags = libc::CLONE_PARENT | if shares_memory { libc::CLONE_VM } else { 0 };
        let syscall_instruction = self.syscall_instruction;
        let code = self.code.clone();
        let guard = self.guard.clone().inspect(UnmapGuard::trip);

        let child = self.clone_task(parent, flags, stack, storage)?;
        Ok(child.map(|main| {
            (
                HostProcess { id: main.id, others: Vec::new(), syscall_instruction, code, guard },
                main,
            )
        }))
    }

    fn clone_task(
        &mut self,
        parent: &mut Tracee,
        flags: i32,
        stack: Address,
        storage: Option<Address>,
    ) -> Result<Result<Tracee, i64>, Exit> {
        let args = [flags as u64, stack, 0, 0, 0];
        if let Err(error) =
            self.run_to_event(parent, libc::SYS_clone, &args, libc::PTRACE_EVENT_CLONE)?
        {
            return Ok(Err(error));
        }

        let id = sys::event_detail(parent.id)? as Pid;
        sys::wait(id)?;
        finish(parent)?;

        // The child must continue after the parent's own call, and not after the one that has been
        // run in its place.
        let mut child = Tracee::new(id)?;
        child.registers = Registers {
            rsp: child.registers.rsp,
            fs_base: storage.unwrap_or(parent.registers.fs_base),
            ..parent.registers
        };
        child.complete(0);
        Ok(Ok(child))
    }

    /// Runs `execve` or `execveat` in the only thread. Returns the negative error number if the
    /// host refuses.
    pub(crate) fn replace_program(
        &mut self,
        thread: &mut Tracee,
        number: i64,
        args: &[u64],
        mut startup: Startup<'_>,
    ) -> Result<Result<(), i64>, Exit> {
        assert!(self.others.is_empty(), "the other threads have ended");

        if let Err(error) = self.run_to_event(thread, number, args, libc::PTRACE_EVENT_EXEC)? {
            return Ok(Err(error));
        }
        finish(thread)?;

        // The new program has a fresh address space, without the patches or the shared pages.
        *thread = Tracee::new(thread.id)?;
        self.code = Code::default();
        self.release_guard();
        self.patch(thread, &mut startup)?;
        self.map_clock(thread, startup.clock).map(Ok)
    }

    /// Makes a thread run the call `number` until it stops at the ptrace `event`. Returns the
    /// negative error number if the call fails instead.
    fn run_to_event(
        &mut self,
        thread: &mut Tracee,
        number: i64,
        args: &[u64],
        event: i32,
    ) -> Result<Result<(), i64>, Exit> {
        loop {
            self.enter(thread, number, args)?;
            sys::resume_until_call(thread.id, 0)?;
            if is_event(wait(thread.id)?, event) {
                return Ok(Ok(()));
            }

            let error = sys::registers(thread.id)?.rax as i64;
            if error != INTERRUPTED {
                return Ok(Err(error));
            }
        }
    }

    /// Ends a thread. Returns the main thread instead, which must stay, because the process's
    /// memory is accessed through it.
    pub(crate) fn end_thread(&mut self, mut thread: Tracee) -> Result<Option<Tracee>, Exit> {
        if thread.id == self.id {
            return Ok(Some(thread));
        }

        self.enter(&mut thread, libc::SYS_exit, &[0])?;
        reap(thread.id);
        self.others.retain(|id| *id != thread.id);
        Ok(None)
    }

    /// Copies `bytes` into the process for the next call that the host runs, and returns their
    /// address.
    pub(crate) fn stage(&self, bytes: &[u8]) -> io::Result<Address> {
        assert!(bytes.len() as u64 <= BUFFER_BYTES, "the caller limits the length");
        sys::write_memory(self.id, BUFFER_ADDRESS, bytes)?;
        Ok(BUFFER_ADDRESS)
    }

    /// Stops a thread at the entry of the call `number`.
    fn enter(&mut self, thread: &mut Tracee, number: i64, args: &[u64]) -> Result<(), Exit> {
        thread.is_modified = true;
        if !std::mem::take(&mut thread.is_entering) {
            // Any call that the filter traces will do.
            sys::set_registers(thread.id, &self.before_call(thread, libc::SYS_getpid, &[]))?;
            thread.fault = None;
            thread.signal = None;

            loop {
                sys::resume(thread.id, 0)?;
                let status = wait(thread.id)?;
                if is_event(status, libc::PTRACE_EVENT_SECCOMP) {
                    break;
                }
                if libc::WSTOPSIG(status) == libc::SIGSEGV {
                    return Err(io::Error::other("it has unmapped the vDSO").into());
                }
            }
        }

        let mut registers = self.before_call(thread, number, args);
        registers.orig_rax = number as u64;
        Ok(sys::set_registers(thread.id, &registers)?)
    }

    /// Returns the registers with which a thread's next instruction makes the call `number`.
    fn before_call(&self, thread: &Tracee, number: i64, args: &[u64]) -> Registers {
        let mut registers = thread.registers;
        let Registers { rdi, rsi, rdx, r10, r8, r9, .. } = &mut registers;
        for (register, value) in [rdi, rsi, rdx, r10, r8, r9].into_iter().zip(args) {
            *register = *value;
        }

        registers.rip = self.syscall_instruction;
        registers.rax = number as u64;
        registers.orig_rax = NO_CALL;
        registers
    }

    /// Calls `use_copy` with the address of a temporary copy of `bytes` on the stack of a program
    /// that has not run yet, and so doesn't have the shared buffer.
    fn with_copy<T>(
        &mut self,
        thread: &mut Tracee,
        bytes: &[u8],
        use_copy: impl FnOnce(&mut Self, &mut Tracee, Address) -> Result<T, Exit>,
    ) -> Result<T, Exit> {
        let address = thread.registers.rsp - bytes.len() as u64;
        sys::write_memory(self.id, address, bytes)?;
        let result = use_copy(self, thread, address)?;
        sys::write_memory(self.id, address, &vec![0; bytes.len()])?;
        Ok(result)
    }

    /// Installs the seccomp filter. Until then, no call stops a thread, not even the `execve` that
    /// has started the program.
    fn install_filter(
        &mut self,
        thread: &mut Tracee,
        instructions: &[FilterInstruction],
    ) -> Result<(), Exit> {
        let mut bytes = vec![0; FilterProgram::BYTES];
        instructions.iter().for_each(|instruction| instruction.put(&mut bytes));

        let result = self.with_copy(thread, &bytes, |process, thread, address| {
            let program = FilterProgram {
                len: instructions.len() as u64,
                instructions: address + FilterProgram::BYTES as u64,
            };
            sys::write_memory(process.id, address, &program.encode())?;

            let args = [libc::SECCOMP_SET_MODE_FILTER.into(), 0, address];
            sys::set_registers(thread.id, &process.before_call(thread, libc::SYS_seccomp, &args))?;
            sys::resume_until_call(thread.id, 0)?;
            wait(thread.id)?;
            finish(thread)
        })?;

        if result < 0 {
            return Err(cannot_trace(&io::Error::from_raw_os_error(-result as i32)));
        }
        Ok(())
    }

    /// Reports the calls with which this process and its future children unmap pages to `guard`, if
    /// the host allows another filter. The scheduler never sees the extra stops.
    pub(crate) fn attach_guard(
        &mut self,
        thread: &mut Tracee,
        guard: &UnmapGuard,
    ) -> Result<(), Exit> {
        if self.has_guard() {
            return Ok(());
        }

        let filter = guard_filter();
        let instructions = BUFFER_ADDRESS + FilterProgram::BYTES as u64;
        let mut bytes = FilterProgram { len: filter.len() as u64, instructions }.encode();
        filter.iter().for_each(|instruction| instruction.put(&mut bytes));

        let args = [
            libc::SECCOMP_SET_MODE_FILTER.into(),
            libc::SECCOMP_FILTER_FLAG_TSYNC,
            self.stage(&bytes)?,
        ];
        if self.execute(thread, libc::SYS_seccomp, &args)? == 0 {
            self.guard = Some(guard.clone());
        }
        Ok(())
    }

    pub(crate) fn has_guard(&self) -> bool {
        self.guard.is_some()
    }

    /// Trips the guard, because the process's page table is being discarded.
    fn release_guard(&mut self) {
        if let Some(guard) = self.guard.take() {
            guard.trip();
        }
    }

    /// Maps the pages that all processes of a machine share with Squall, and pads the vDSO.
    fn map_clock(&mut self, thread: &mut Tracee, clock: &Clock) -> Result<(), Exit> {
        let fd = self.with_copy(thread, &reopen_path(clock.file()), |process, thread, path| {
            process.execute(thread, libc::SYS_open, &[path, libc::O_RDWR as u64])
        })? as u64;

        let access = (libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC) as u64;
        let flags = (libc::MAP_SHARED | libc::MAP_FIXED_NOREPLACE) as u64;
        let args = [SHARED_ADDRESS, SHARED_BYTES, access, flags, fd, 0];
        if self.execute(thread, libc::SYS_mmap, &args)? as u64 != SHARED_ADDRESS {
            let problem = "cannot share a clock with the server; check that /proc is mounted, and \
                           that the security policy allows executable shared memory";
            return Err(Exit::Unsupported(problem.to_owned()));
        }

        if let Some(padding) = vdso_padding(self.memory()) {
            let flags = (libc::MAP_PRIVATE | libc::MAP_FIXED_NOREPLACE) as u64;
            let args = [padding.start, padding.end - padding.start, 0, flags, fd, PADDING_OFFSET];
            self.execute(thread, libc::SYS_mmap, &args)?;
        }

        self.execute(thread, libc::SYS_close, &[fd])?;
        thread.complete(0);
        Ok(())
    }

    /// Emulates `RDTSC` or `RDTSCP` as a 1 GHz counter. Returns `false` if the thread is stopped at
    /// another instruction.
    fn emulate_counter(&self, thread: &mut Tracee, now: Nanos) -> bool {
        let registers = &mut thread.registers;
        match self.memory().read_bytes(registers.rip, 3).as_deref() {
            Ok([0x0f, 0x31, _]) => registers.rip += 2, // RDTSC
            Ok([0x0f, 0x01, 0xf9]) => {
                // RDTSCP also returns the processor's number.
                registers.rip += 3;
                registers.rcx = 0;
            }
            _ => return false,
        }

        registers.rax = now & 0xffff_ffff;
        registers.rdx = now >> 32;
        thread.is_modified = true;
        true
    }
}

impl Drop for HostProcess {
    fn drop(&mut self) {
        self.release_guard();
        let _ = sys::send_signal(self.id, self.id, libc::SIGKILL);
        // The host reports the main thread's exit only after all other threads have been reaped.
        self.others.iter().copied().chain([self.id]).for_each(reap);
    }
}

/// Starts a program, and waits until it has stopped before its first instruction.
fn spawn(program: &Program, visible_path: &[u8]) -> Result<Pid, Exit> {
    sys::raise_file_limit();

    let mut command = Command::new(&program.path);
    command.arg0(&program.name).args(&program.arguments);
    command.env_clear().envs(program.environment.iter().cloned()).current_dir("/");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());

    let id = sys::spawn(&mut command).map_err(|error| match error.raw_os_error() {
        Some(libc::EPERM) if !sys::allows_usual_stack() => {
            Exit::Unsupported("programs need a stack of 8 MiB; raise `ulimit -Hs`".to_owned())
        }
        Some(libc::EPERM | libc::EINVAL | libc::ENOSYS) => cannot_trace(&error),
        _ => Exit::cannot_execute(visible_path, &error),
    })?;

    wait(id)?;
    Ok(id)
}

fn cannot_trace(error: &io::Error) -> Exit {
    Exit::Unsupported(format!(
        "cannot trace a process: {error}. Squall needs Linux 5.11 or later, and permission to \
         use ptrace and seccomp, which Docker's default profile gives. Don't run Squall under \
         `strace -f`"
    ))
}

fn is_event(status: i32, event: i32) -> bool {
    status >> 16 == event
}

/// Waits for a thread to stop, and returns its wait status unless the process has ended.
fn wait(thread: Pid) -> Result<i32, Exit> {
    let mut status = sys::wait(thread)?;
    if libc::WIFSTOPPED(status) {
        if !is_event(status, libc::PTRACE_EVENT_EXIT) {
            return Ok(status);
        }
        status = sys::event_detail(thread)? as i32;
    }

    // Squall handles `exit` and `SIGKILL` itself.
    match libc::WTERMSIG(status) {
        0 | libc::SIGKILL => {
            Err(io::Error::other("the host has killed it, perhaps for lack of memory").into())
        }
        signal => Err(Exit::Signal(signal)),
    }
}

/// Lets a thread finish the call that it is in, and returns the result.
fn finish(thread: &Tracee) -> Result<i64, Exit> {
    sys::resume_until_call(thread.id, 0)?;
    wait(thread.id)?;
    Ok(sys::registers(thread.id)?.rax as i64)
}

/// Waits until a thread that is about to end has done so.
fn reap(thread: Pid) {
    loop {
        // A thread stops once more at its exit event, even if it has been killed.
        let _ = sys::resume(thread, 0);
        if !sys::wait(thread).is_ok_and(|status| libc::WIFSTOPPED(status)) {
            return;
        }
    }
}

/// Returns a C string through which a child process can open one of this process's files.
fn reopen_path(file: &File) -> Vec<u8> {
    format!("/proc/{}/fd/{}\0", std::process::id(), file.as_raw_fd()).into_bytes()
}

structs! {
    /// `struct sock_filter`.
    struct FilterInstruction {
        code: u16,
        skip_if_true: u8,
        skip_if_false: u8,
        operand: u32,
    }

    /// `struct sock_fprog`.
    struct FilterProgram {
        len: u64,
        instructions: Address,
    }
}

fn statement(code: u32, operand: u32) -> FilterInstruction {
    FilterInstruction { code: code as u16, operand, ..FilterInstruction::default() }
}

/// Returns an additional seccomp program, which stops at the [`UNMAPPING_CALLS`].
fn guard_filter() -> Vec<FilterInstruction> {
    let load_number = statement(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0);
    let mut program = vec![load_number];
    for call in UNMAPPING_CALLS {
        let compare = statement(libc::BPF_JMP | libc::BPF_JEQ, call as u32);
        program.push(FilterInstruction { skip_if_false: 1, ..compare });
        program.push(statement(libc::BPF_RET, libc::SECCOMP_RET_TRACE));
    }
    program.push(statement(libc::BPF_RET, libc::SECCOMP_RET_ALLOW));
    program
}

/// Returns the seccomp program, which stops at every call except for the untraced ones, an `mmap`
/// of private, anonymous memory, and an `mprotect` that doesn't allow writing.
fn filter(untraced: impl Iterator<Item = i64>) -> Vec<FilterInstruction> {
    use libc::{BPF_ABS, BPF_ALU, BPF_AND, BPF_JEQ, BPF_JMP, BPF_LD, BPF_RET, BPF_W};
    const X86_64: u32 = 0xc000_003e;
    // The offsets in `struct seccomp_data`.
    const NUMBER: u32 = 0;
    const ARCHITECTURE: u32 = 4;
    const THIRD_ARGUMENT: u32 = 32;
    const FOURTH_ARGUMENT: u32 = 40;

    let load = |offset| statement(BPF_LD | BPF_W | BPF_ABS, offset);
    let finish = |action| statement(BPF_RET, action);
    let compare = |value| statement(BPF_JMP | BPF_JEQ, value);
    let if_equal = |value, len| FilterInstruction { skip_if_false: len, ..compare(value) };
    let unless_equal = |value, len| FilterInstruction { skip_if_true: len, ..compare(value) };

    let mut program = vec![
        load(ARCHITECTURE),
        unless_equal(X86_64, 1),
        finish(libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32),
        load(NUMBER),
    ];

    for call in untraced {
        program.extend([if_equal(call as u32, 1), finish(libc::SECCOMP_RET_ALLOW)]);
    }

    program.extend([
        if_equal(libc::SYS_mprotect as u32, 5),
        load(THIRD_ARGUMENT),
        statement(BPF_ALU | BPF_AND, libc::PROT_WRITE as u32),
        if_equal(0, 1),
        finish(libc::SECCOMP_RET_ALLOW),
        finish(libc::SECCOMP_RET_TRACE),
        if_equal(libc::SYS_mmap as u32, 4),
        load(FOURTH_ARGUMENT),
        statement(BPF_ALU | BPF_AND, (libc::MAP_SHARED | libc::MAP_ANONYMOUS) as u32),
        if_equal(libc::MAP_ANONYMOUS as u32, 1),
        finish(libc::SECCOMP_RET_ALLOW),
        finish(libc::SECCOMP_RET_TRACE),
    ]);
    program
}
