//! A traced process, whose threads run one at a time from one system call to the next.
//!
//! A seccomp filter stops a thread when it enters a system call. The tracer then either skips the
//! call and supplies a result, lets the host run it, or runs other calls in its place.

use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};
use std::rc::Rc;

use squall_system::{Nanos, Random};

use super::affinity::Pin;
use super::clock::{BUFFER_ADDRESS, CODE_ADDRESS, Clock, SHARED_ADDRESS, SHARED_BYTES};
use super::sys::{self, PAGE_BYTES, Pid, Registers};
use super::watchdog::{CPU_LIMIT, Watchdog};
use crate::description::Launch;

/// The calls that never stop a thread, because they only concern the process's own memory and
/// signal state. A successful `execve` is reported as an event.
const UNTRACED: &[i64] = &[
    libc::SYS_brk,
    libc::SYS_execve,
    libc::SYS_madvise,
    libc::SYS_mprotect,
    libc::SYS_mremap,
    libc::SYS_munmap,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_sigaltstack,
];

/// The length of the `syscall` instruction.
const SYSCALL_BYTES: u64 = 2;

/// The largest buffer that is copied out of a process at once.
pub(super) const MAX_COPY_BYTES: u64 = 64 << 20;

/// The reason why a process has ended.
#[derive(Clone, Debug)]
pub(super) enum Exit {
    Status(i32),
    Signal(i32),
    /// Squall cannot continue to run the program. The text gives the problem and the remedy.
    Unsupported(String),
}

impl Exit {
    fn from_wait_status(status: i32) -> Self {
        match libc::WIFSIGNALED(status) {
            true => Exit::Signal(libc::WTERMSIG(status)),
            false => Exit::Status(libc::WEXITSTATUS(status)),
        }
    }
}

impl From<io::Error> for Exit {
    fn from(error: io::Error) -> Self {
        Exit::Unsupported(format!("Squall lost control of the server's process: {error}"))
    }
}

/// An error indicating that the process passed an invalid address.
pub(super) struct BadAddress;

/// The reason why a thread has stopped running.
pub(super) enum Stop {
    /// The thread has entered a system call.
    Call { number: i64, args: [u64; 6] },
    /// The process has replaced its program.
    Exec,
    /// The thread has read the time stamp counter.
    Tick,
}

/// One stopped thread.
pub(super) struct Tracee {
    id: Pid,
    /// The registers with which the thread will resume.
    registers: Registers,
    is_modified: bool,
    /// Whether the thread is stopped at the entry of a call, which the host has yet to run.
    is_entering: bool,
    /// The signals to deliver when the thread resumes.
    signals: Vec<i32>,
}

impl Tracee {
    fn new(id: Pid) -> io::Result<Self> {
        let registers = sys::registers(id)?;
        Ok(Tracee { id, registers, is_modified: false, is_entering: false, signals: Vec::new() })
    }

    /// Skips the current call, and makes it return `result`.
    pub(super) fn complete(&mut self, result: i64) {
        (self.registers.orig_rax, self.registers.rax) = (u64::MAX, result as u64);
        self.is_modified = true;
    }

    /// Skips the current call, and makes the thread enter it again.
    pub(super) fn restart(&mut self) {
        self.registers.rip -= SYSCALL_BYTES;
        self.complete(self.registers.orig_rax as i64);
    }

    pub(super) fn queue_signal(&mut self, signal: i32) {
        self.signals.push(signal);
    }

    pub(super) fn blocks(&self, signal: i32) -> bool {
        sys::blocked_signals(self.id).is_ok_and(|mask| mask >> (signal - 1) & 1 == 1)
    }
}

/// A running program. Dropping it kills the process.
pub(super) struct Process {
    id: Pid,
    /// The threads other than the main thread.
    others: Vec<Pid>,
    pub(super) clock: Clock,
    pub(super) refuses_children: bool,
    /// Whether the current program has the shared pages mapped.
    has_clock: bool,
    watchdog: Watchdog,
    _pin: Option<Rc<Pin>>,
}

impl Process {
    /// Starts a program, and returns it with its main thread.
    pub(super) fn start(
        launch: &Launch,
        now: Nanos,
        random: &mut dyn Random,
    ) -> Result<(Process, Tracee), Exit> {
        sys::raise_file_limit();
        let (clock, pin) = (Clock::new(now)?, Pin::acquire());
        // Under the real filter, a process whose `execve` fails could neither say so nor exit.
        let allow_all = libc::sock_filter {
            code: libc::BPF_RET as u16,
            jt: 0,
            jf: 0,
            k: libc::SECCOMP_RET_ALLOW,
        };
        kill(spawn(launch, vec![allow_all])?, &[]);
        let id = spawn(launch, filter())?;
        let watchdog = Watchdog::start(id).inspect_err(|_| kill(id, &[]))?;
        let mut process = Process {
            id,
            others: Vec::new(),
            clock,
            refuses_children: launch.refuses_children,
            has_clock: false,
            watchdog,
            _pin: pin,
        };
        sys::set_trace_options(id)?;
        let main = Tracee::new(id)?;
        process.prepare_program(&main, random)?;
        Ok((process, main))
    }

    /// Runs a thread until it next needs the tracer.
    pub(super) fn run(
        &mut self,
        thread: &mut Tracee,
        random: &mut dyn Random,
    ) -> Result<Stop, Exit> {
        for signal in thread.signals.drain(..) {
            sys::send_signal(self.id, thread.id, signal)?;
        }
        let mut signal = 0;
        loop {
            if std::mem::take(&mut thread.is_modified) {
                sys::set_registers(thread.id, &thread.registers)?;
            }
            sys::resume(thread.id, std::mem::take(&mut signal))?;
            let status = self.wait(thread.id)?;
            thread.registers = sys::registers(thread.id)?;
            thread.is_entering = status >> 16 == libc::PTRACE_EVENT_SECCOMP;
            if thread.is_entering && !self.has_clock {
                self.map_clock(thread)?;
                thread.restart();
            } else if thread.is_entering {
                let Registers { orig_rax, rdi, rsi, rdx, r10, r8, r9, .. } = thread.registers;
                let args = [rdi, rsi, rdx, r10, r8, r9];
                return Ok(Stop::Call { number: orig_rax as i64, args });
            } else if status >> 16 == libc::PTRACE_EVENT_EXEC {
                self.prepare_program(thread, random)?;
                return Ok(Stop::Exec);
            } else if libc::WSTOPSIG(status) == libc::SIGSEGV && self.emulate_counter(thread) {
                return Ok(Stop::Tick);
            } else {
                signal = libc::WSTOPSIG(status);
            }
        }
    }

    /// Waits for a thread to stop, and returns its wait status unless the process has ended.
    fn wait(&mut self, thread: Pid) -> Result<i32, Exit> {
        let status = self.watchdog.wait(thread)?;
        if !libc::WIFSTOPPED(status) {
            Err(Exit::from_wait_status(status))
        } else if status >> 16 == libc::PTRACE_EVENT_EXIT {
            Err(Exit::from_wait_status(sys::event_detail(thread)? as i32))
        } else if libc::WSTOPSIG(status) == libc::SIGSTOP {
            Err(Exit::Unsupported(format!(
                "a thread ran for {} s without making a system call, probably in a spin loop. \
                 Squall runs one thread at a time, so configure the server to block while it waits",
                CPU_LIMIT.as_secs()
            )))
        } else {
            Ok(status)
        }
    }

    /// Makes a thread that is stopped in a system call run the call `number` on the host, and
    /// returns the result. The caller must then complete or restart the original call.
    pub(super) fn execute(
        &mut self,
        thread: &mut Tracee,
        number: i64,
        args: &[u64],
    ) -> Result<i64, Exit> {
        self.enter(thread, number, args)?;
        self.finish(thread)
    }

    /// Runs a `clone` call that creates a thread. Returns the new thread, or the call's negative
    /// error number.
    pub(super) fn create_thread(
        &mut self,
        thread: &mut Tracee,
        args: &[u64],
    ) -> Result<Result<Tracee, i64>, Exit> {
        self.enter(thread, libc::SYS_clone, args)?;
        sys::finish_call(thread.id)?;
        if self.wait(thread.id)? >> 16 != libc::PTRACE_EVENT_CLONE {
            return Ok(Err(sys::registers(thread.id)?.rax as i64));
        }
        let id = sys::event_detail(thread.id)? as Pid;
        self.others.push(id);
        sys::wait(id)?;
        self.finish(thread)?;
        Ok(Ok(Tracee::new(id)?))
    }

    /// Lets a thread that is stopped in `exit` terminate. The main thread stays stopped instead,
    /// because the process's memory is accessed through it.
    pub(super) fn end_thread(&mut self, thread: &Tracee) {
        if thread.id != self.id {
            let _ = sys::resume(thread.id, 0);
            reap(thread.id);
            self.others.retain(|id| *id != thread.id);
        }
    }

    /// Stops a thread at the entry of the call `number`.
    fn enter(&mut self, thread: &mut Tracee, number: i64, args: &[u64]) -> Result<(), Exit> {
        let mut r = thread.registers;
        let slots = [&mut r.rdi, &mut r.rsi, &mut r.rdx, &mut r.r10, &mut r.r8, &mut r.r9];
        slots.into_iter().zip(args).for_each(|(slot, arg)| *slot = *arg);
        if std::mem::take(&mut thread.is_entering) {
            r.orig_rax = number as u64;
            return Ok(sys::set_registers(thread.id, &r)?);
        }
        (r.rip, r.rax, r.orig_rax) = (r.rip - SYSCALL_BYTES, number as u64, u64::MAX);
        sys::set_registers(thread.id, &r)?;
        sys::resume(thread.id, 0)?;
        self.wait(thread.id).map(drop)
    }

    fn finish(&mut self, thread: &Tracee) -> Result<i64, Exit> {
        sys::finish_call(thread.id)?;
        self.wait(thread.id)?;
        Ok(sys::registers(thread.id)?.rax as i64)
    }

    /// Maps the shared pages, in place of a program's first traced call.
    fn map_clock(&mut self, thread: &mut Tracee) -> Result<(), Exit> {
        let (path, unused_stack) = (reopen_path(self.clock.file()), thread.registers.rsp - 512);
        let saved = self.read(unused_stack, 64).unwrap_or_default();
        let _ = self.write(unused_stack, format!("{path}\0").as_bytes());
        let fd = self.execute(thread, libc::SYS_open, &[unused_stack, libc::O_RDWR as u64])? as u64;
        let _ = self.write(unused_stack, &saved);
        let access = (libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC) as u64;
        let flags = (libc::MAP_SHARED | libc::MAP_FIXED_NOREPLACE) as u64;
        let args = [SHARED_ADDRESS, SHARED_BYTES, access, flags, fd, 0];
        self.has_clock = self.execute(thread, libc::SYS_mmap, &args)? as u64 == SHARED_ADDRESS;
        if !self.has_clock {
            let problem = "cannot share a clock with the server; check that /proc is mounted, and \
                           that the security policy allows executable shared memory";
            return Err(Exit::Unsupported(problem.to_owned()));
        }
        self.execute(thread, libc::SYS_close, &[fd]).map(drop)
    }

    /// Replaces the two sources of nondeterminism that the kernel gives to a new program: the
    /// random bytes in its auxiliary vector, and the vDSO.
    fn prepare_program(&mut self, thread: &Tracee, random: &mut dyn Random) -> Result<(), Exit> {
        self.has_clock = false;
        let vector = std::fs::read(format!("/proc/{}/auxv", self.id))?;
        for entry in vector.chunks_exact(16) {
            let (kind, address) = (integer(entry, 0, 8), integer(entry, 8, 8));
            if kind == libc::AT_RANDOM {
                sys::write_memory(self.id, address, &random_bytes(random, 16))?;
            } else if kind == libc::AT_SYSINFO_EHDR {
                let mut image = vec![0; 4 * PAGE_BYTES];
                sys::read_memory(self.id, address, &mut image)?;
                for (name, offset) in exported_symbols(&image) {
                    if let Some(code) = vdso_replacement(name) {
                        sys::patch_code(thread.id, address + offset, code)?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Emulates `RDTSC` or `RDTSCP` as a 1 GHz counter. Returns `false` if the thread is stopped at
    /// another instruction.
    fn emulate_counter(&self, thread: &mut Tracee) -> bool {
        let registers = &mut thread.registers;
        match self.read(registers.rip, 3).as_deref() {
            Ok([0x0f, 0x31, _]) => registers.rip += 2,
            Ok([0x0f, 0x01, 0xf9]) => (registers.rip, registers.rcx) = (registers.rip + 3, 0),
            _ => return false,
        }
        (registers.rax, registers.rdx) = (self.clock.now() & 0xffff_ffff, self.clock.now() >> 32);
        thread.is_modified = true;
        true
    }

    pub(super) fn has_descriptor(&self, fd: i32) -> bool {
        std::fs::symlink_metadata(format!("/proc/{}/fd/{fd}", self.id)).is_ok()
    }

    pub(super) fn read(&self, address: u64, len: u64) -> Result<Vec<u8>, BadAddress> {
        let mut bytes = vec![0; len.min(MAX_COPY_BYTES) as usize];
        let is_read =
            len == 0 || sys::read_memory(self.id, address, &mut bytes).ok() == Some(bytes.len());
        if is_read { Ok(bytes) } else { Err(BadAddress) }
    }

    pub(super) fn read_words<const N: usize>(&self, address: u64) -> Result<[u64; N], BadAddress> {
        let bytes = self.read(address, 8 * N as u64)?;
        Ok(std::array::from_fn(|index| integer(&bytes, 8 * index, 8)))
    }

    pub(super) fn read_u32(&self, address: u64) -> Result<u32, BadAddress> {
        Ok(integer(&self.read(address, 4)?, 0, 4) as u32)
    }

    /// Reads a C string of less than one page.
    pub(super) fn read_string(&self, address: u64) -> Result<Vec<u8>, BadAddress> {
        let mut bytes = vec![0; PAGE_BYTES];
        let len = sys::read_memory(self.id, address, &mut bytes).map_err(|_| BadAddress)?;
        bytes.truncate(bytes[..len].iter().position(|byte| *byte == 0).ok_or(BadAddress)?);
        Ok(bytes)
    }

    pub(super) fn write(&self, address: u64, bytes: &[u8]) -> Result<(), BadAddress> {
        let is_written = bytes.is_empty()
            || sys::write_memory(self.id, address, bytes).ok() == Some(bytes.len());
        if is_written { Ok(()) } else { Err(BadAddress) }
    }

    /// Writes consecutive words, unless `address` is null.
    pub(super) fn write_words(&self, address: u64, words: &[u64]) -> Result<(), BadAddress> {
        let bytes: Vec<u8> = words.iter().flat_map(|word| word.to_le_bytes()).collect();
        if address == 0 { Ok(()) } else { self.write(address, &bytes) }
    }

    /// Writes a 32-bit integer, unless `address` is null.
    pub(super) fn write_u32(&self, address: u64, value: u32) -> Result<(), BadAddress> {
        if address == 0 { Ok(()) } else { self.write(address, &value.to_le_bytes()) }
    }

    /// Copies a path into the process for the next [`execute`](Self::execute), and returns its
    /// address.
    pub(super) fn stage_path(&self, path: &str) -> Result<u64, BadAddress> {
        self.write(BUFFER_ADDRESS, format!("{path}\0").as_bytes()).map(|()| BUFFER_ADDRESS)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        kill(self.id, &self.others);
    }
}

/// Starts a program, and waits until it has stopped before its first instruction.
fn spawn(launch: &Launch, filter: Vec<libc::sock_filter>) -> Result<Pid, Exit> {
    let mut command = Command::new(&launch.program);
    command.arg0(launch.program.file_name().unwrap_or_default()).args(&launch.arguments);
    command.env_clear().envs(launch.environment.iter().cloned()).current_dir("/");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    let id = sys::spawn(&mut command, filter).map_err(|error| match error.raw_os_error() {
        Some(libc::EPERM | libc::EINVAL | libc::ENOSYS) => format!(
            "cannot trace a process: {error}. Squall needs Linux 5.11 or later, ptrace, seccomp and \
             permission to disable address randomization. In Docker, pass \
             `--security-opt seccomp=unconfined`. Don't run Squall under `strace -f`"
        ),
        _ => format!(
            "cannot execute {}: {error}; it must be an executable x86-64 program, or a script whose \
             interpreter exists",
            launch.program.display()
        ),
    });
    let id = id.map_err(Exit::Unsupported)?;
    let status = sys::wait(id)?;
    if libc::WIFSTOPPED(status) { Ok(id) } else { Err(Exit::from_wait_status(status)) }
}

fn kill(process: Pid, others: &[Pid]) {
    let _ = sys::send_signal(process, process, libc::SIGKILL);
    // The kernel reports the main thread's exit only after all other threads have been reaped.
    for &thread in others.iter().chain([&process]) {
        // A thread that is already stopped at its exit event ignores the signal.
        let _ = sys::resume(thread, 0);
        reap(thread);
    }
}

fn reap(thread: Pid) {
    while sys::wait(thread).is_ok_and(|status| libc::WIFSTOPPED(status)) {
        let _ = sys::resume(thread, 0);
    }
}

/// Returns a path through which a child process can open one of this process's files.
pub(super) fn reopen_path(file: &File) -> String {
    format!("/proc/{}/fd/{}", std::process::id(), file.as_raw_fd())
}

pub(super) fn random_bytes(random: &mut dyn Random, len: usize) -> Vec<u8> {
    std::iter::repeat_with(|| random.next_u64().to_le_bytes()).flatten().take(len).collect()
}

/// Decodes the little-endian integer of `len` bytes at `offset`. Returns 0 if it is out of bounds.
pub(super) fn integer(bytes: &[u8], offset: usize, len: usize) -> u64 {
    let mut word = [0; 8];
    if let Some(bytes) = bytes.get(offset..offset + len) {
        word[..len].copy_from_slice(bytes);
    }
    u64::from_le_bytes(word)
}

/// Returns the name and offset of each dynamic symbol in an ELF image.
fn exported_symbols(image: &[u8]) -> Vec<(&[u8], u64)> {
    const DYNAMIC_SYMBOLS: usize = 11;
    let field = |offset, len| integer(image, offset, len) as usize;
    let section = |index: usize| field(0x28, 8) + index * field(0x3a, 2);
    let mut sections = (0..field(0x3c, 2)).map(section);
    let Some(table) = sections.find(|header| field(header + 4, 4) == DYNAMIC_SYMBOLS) else {
        return Vec::new();
    };
    let (start, names) = (field(table + 0x18, 8), field(section(field(table + 0x28, 4)) + 0x18, 8));
    let symbol = |entry: usize| {
        let name = image.get(names + field(entry, 4)..)?.split(|byte| *byte == 0).next()?;
        Some((name, integer(image, entry + 8, 8)))
    };
    (start..start + field(table + 0x20, 8)).step_by(24).filter_map(symbol).collect()
}

/// Returns the code that replaces a vDSO function: `mov eax, VALUE` and three more bytes.
fn vdso_replacement(name: &[u8]) -> Option<[u8; 8]> {
    const JUMP: [u8; 3] = [0xff, 0xe0, 0x90];
    const SYSCALL: [u8; 3] = [0x0f, 0x05, 0xc3];
    const RETURN: [u8; 3] = [0xc3, 0x90, 0x90];
    let (value, [x, y, z]) = match name {
        b"__vdso_clock_gettime" => (CODE_ADDRESS as i64, JUMP),
        b"__vdso_gettimeofday" => (libc::SYS_gettimeofday, SYSCALL),
        b"__vdso_time" => (libc::SYS_time, SYSCALL),
        b"__vdso_getcpu" => (libc::SYS_getcpu, SYSCALL),
        b"__vdso_getrandom" => ((-libc::ENOSYS).into(), RETURN),
        _ => return None,
    };
    let [a, b, c, d] = (value as u32).to_le_bytes();
    Some([0xb8, a, b, c, d, x, y, z])
}

/// Returns the seccomp program, which stops at every call except for [`UNTRACED`] ones and private
/// mappings.
fn filter() -> Vec<libc::sock_filter> {
    use libc::{BPF_ABS, BPF_JEQ, BPF_JMP, BPF_JSET, BPF_LD, BPF_RET, BPF_W};
    const X86_64: u32 = 0xc000_003e;
    let instruction = |code: u32, k, jt, jf| libc::sock_filter { code: code as u16, jt, jf, k };
    let load = |offset| instruction(BPF_LD | BPF_W | BPF_ABS, offset, 0, 0);
    let unless_equal = |value, skip| instruction(BPF_JMP | BPF_JEQ, value, 0, skip);
    let finish = |action| instruction(BPF_RET, action, 0, 0);
    // The offsets in `struct seccomp_data`.
    let (number, architecture, fourth_argument) = (0, 4, 40);
    let mut program = vec![
        load(architecture),
        instruction(BPF_JMP | BPF_JEQ, X86_64, 1, 0),
        finish(libc::SECCOMP_RET_KILL_PROCESS),
        load(number),
    ];
    for &call in UNTRACED {
        program.extend([unless_equal(call as u32, 1), finish(libc::SECCOMP_RET_ALLOW)]);
    }
    program.extend([
        unless_equal(libc::SYS_mmap as u32, 3),
        load(fourth_argument),
        instruction(BPF_JMP | BPF_JSET, libc::MAP_SHARED as u32, 1, 0),
        finish(libc::SECCOMP_RET_ALLOW),
        finish(libc::SECCOMP_RET_TRACE),
    ]);
    program
}
