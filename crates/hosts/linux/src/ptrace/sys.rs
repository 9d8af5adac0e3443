//! Safe wrappers for the system calls that control a traced process. This is the only module with
//! unsafe code.
//!
//! `nix` provides some of the calls. Those that take or return a signal use `libc`, because `nix`
//! cannot represent the real-time signals, which programs use too.

#![allow(unsafe_code)]

use std::fs::File;
use std::io::{self, IoSlice, IoSliceMut};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::ptr;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use libc::{c_long, c_void};
use nix::sys::memfd::{MFdFlags, memfd_create};
use nix::sys::ptrace::{self, Options};
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::uio::{RemoteIoVec, process_vm_readv, process_vm_writev};
use nix::time::ClockId;
use nix::unistd::Pid as NixPid;

/// The host's ID for a process or thread.
pub(crate) type Pid = libc::pid_t;

pub(crate) type Registers = libc::user_regs_struct;

pub(crate) const PAGE_BYTES: usize = 4096;

const STACK_BYTES: u64 = 8 << 20;

fn check(result: impl Into<c_long>) -> io::Result<c_long> {
    match result.into() {
        -1 => Err(io::Error::last_os_error()),
        result => Ok(result),
    }
}

/// Starts `command` as a tracee of the calling thread. The process stops before its first
/// instruction.
///
/// The process inherits nothing that could vary between runs: it has default signal actions, no
/// extra descriptors, no access to the time stamp counter and, [if possible](can_fix_addresses), a
/// fixed address space layout.
pub(crate) fn spawn(command: &mut Command) -> io::Result<Pid> {
    let tracer = std::process::id();
    let prepare = move || {
        // SAFETY: The pointers refer to values that outlive the calls.
        unsafe {
            // A group of its own keeps the terminal's signals away. A session would also give it a
            // scheduling group of its own, which slows every switch on a busy host.
            check(libc::setpgid(0, 0))?;

            check(libc::prctl(libc::PR_SET_PDEATHSIG, c_long::from(libc::SIGKILL)))?;
            // The signal never comes if the tracer has died before it was requested.
            if libc::getppid().cast_unsigned() != tracer {
                libc::_exit(1);
            }

            for signal in 1..=64 {
                libc::signal(signal, libc::SIG_DFL);
            }
            setrlimit(Resource::RLIMIT_CORE, 0, 0)?;
            setrlimit(Resource::RLIMIT_STACK, STACK_BYTES, STACK_BYTES)?;
            check(libc::syscall(libc::SYS_close_range, 3, u32::MAX, libc::CLOSE_RANGE_CLOEXEC))?;
            // Containers refuse this, and many programs repeat their runs without it.
            libc::personality(libc::ADDR_NO_RANDOMIZE as _);
            // With huge pages, the memory that a process uses would depend on the host.
            check(libc::prctl(libc::PR_SET_THP_DISABLE, 1_u64, 0_u64, 0_u64, 0_u64))?;

            ptrace::traceme()?;
            check(libc::prctl(libc::PR_SET_TSC, c_long::from(libc::PR_TSC_SIGSEGV)))?;
            check(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_i64, 0_i64, 0_i64, 0_i64)).map(drop)
        }
    };

    // SAFETY: `prepare` only makes system calls. It neither allocates nor takes locks.
    unsafe { command.pre_exec(prepare) };
    Ok(command.spawn()?.id().cast_signed())
}

/// Returns whether the host lets Squall turn off address randomization, which Docker's default
/// seccomp profile doesn't. Otherwise, a program whose behavior depends on its addresses doesn't
/// repeat its runs.
#[must_use]
pub fn can_fix_addresses() -> bool {
    const QUERY: libc::c_ulong = 0xffff_ffff;

    // SAFETY: The arguments are integers, and the calling thread gets its earlier setting back.
    unsafe {
        let earlier = libc::personality(libc::ADDR_NO_RANDOMIZE as _);
        let current = libc::personality(QUERY);
        if earlier != -1 {
            libc::personality(earlier as _);
        }
        current != -1 && current & libc::ADDR_NO_RANDOMIZE != 0
    }
}

/// Makes a ptrace request.
///
/// # Safety
///
/// If the request treats `data` as a pointer, it must be valid for that request.
unsafe fn raw_ptrace(request: u32, thread: Pid, address: u64, data: *mut c_void) -> io::Result<()> {
    let request = c_long::from(request);
    let thread = c_long::from(thread);
    // SAFETY: The caller vouches for `data`. `address` is never dereferenced in this process.
    check(unsafe { libc::syscall(libc::SYS_ptrace, request, thread, address, data) }).map(drop)
}

/// Makes the kernel report all events that the tracer needs, and kill the process if the tracer
/// dies.
pub(crate) fn set_trace_options(process: Pid) -> io::Result<()> {
    let options = Options::PTRACE_O_TRACESECCOMP
        | Options::PTRACE_O_TRACECLONE
        | Options::PTRACE_O_TRACEEXEC
        | Options::PTRACE_O_TRACEEXIT
        | Options::PTRACE_O_TRACESYSGOOD
        | Options::PTRACE_O_EXITKILL;
    Ok(ptrace::setoptions(NixPid::from_raw(process), options)?)
}

/// Resumes a stopped thread, and delivers `signal` unless it is 0.
pub(crate) fn resume(thread: Pid, signal: i32) -> io::Result<()> {
    // SAFETY: The data is an integer.
    unsafe { raw_ptrace(libc::PTRACE_CONT as _, thread, 0, signal as usize as _) }
}

/// Like [`resume`], but the thread also stops when it enters or leaves any system call.
pub(crate) fn resume_until_call(thread: Pid, signal: i32) -> io::Result<()> {
    // SAFETY: The data is an integer.
    unsafe { raw_ptrace(libc::PTRACE_SYSCALL as _, thread, 0, signal as usize as _) }
}

/// Resumes a stopped thread for one instruction.
pub(crate) fn step(thread: Pid) -> io::Result<()> {
    Ok(ptrace::step(NixPid::from_raw(thread), None)?)
}

/// Changes one byte in the memory of a stopped thread, even if it is read-only.
pub(crate) fn poke(thread: Pid, address: u64, byte: u8) -> io::Result<()> {
    let thread = NixPid::from_raw(thread);
    let aligned = ptr::without_provenance_mut(address as usize & !7);
    let mut word = ptrace::read(thread, aligned)?.to_le_bytes();
    word[address as usize % 8] = byte;
    Ok(ptrace::write(thread, aligned, c_long::from_le_bytes(word))?)
}

/// Maps a program or a library into Squall's memory.
pub(crate) fn map_file(file: &File) -> io::Result<memmap2::Mmap> {
    // SAFETY: The traced processes map the same file, so it must not change during a run anyway.
    unsafe { memmap2::Mmap::map(file) }
}

pub(crate) fn registers(thread: Pid) -> io::Result<Registers> {
    Ok(ptrace::getregs(NixPid::from_raw(thread))?)
}

pub(crate) fn set_registers(thread: Pid, registers: &Registers) -> io::Result<()> {
    Ok(ptrace::setregs(NixPid::from_raw(thread), *registers)?)
}

/// Returns the detail of the event at which a thread is stopped: the ID of a new thread, or an exit
/// status.
pub(crate) fn event_detail(thread: Pid) -> io::Result<u64> {
    Ok(ptrace::getevent(NixPid::from_raw(thread))?.cast_unsigned())
}

/// Returns the signals that a stopped thread blocks. Bit 0 stands for signal 1.
pub(crate) fn signal_mask(thread: Pid) -> io::Result<u64> {
    const PTRACE_GETSIGMASK: u32 = 0x420a;
    let mut mask = 0_u64;
    // SAFETY: The request writes as many bytes as the address argument specifies.
    unsafe { raw_ptrace(PTRACE_GETSIGMASK, thread, 8, (&raw mut mask).cast()) }?;
    Ok(mask)
}

pub(crate) fn set_signal_mask(thread: Pid, mut mask: u64) -> io::Result<()> {
    const PTRACE_SETSIGMASK: u32 = 0x420b;
    // SAFETY: The request reads as many bytes as the address argument specifies.
    unsafe { raw_ptrace(PTRACE_SETSIGMASK, thread, 8, (&raw mut mask).cast()) }
}

/// Replaces the `siginfo_t` of the signal at which a thread is stopped.
pub(crate) fn set_signal_info(thread: Pid, info: &[u8]) -> io::Result<()> {
    assert_eq!(info.len(), size_of::<libc::siginfo_t>());
    // SAFETY: The request only reads a `siginfo_t`.
    unsafe { raw_ptrace(libc::PTRACE_SETSIGINFO as _, thread, 0, info.as_ptr() as _) }
}

/// Returns the contents of a stopped thread's floating-point and vector registers.
pub(crate) fn vector_registers(thread: Pid) -> io::Result<Vec<u8>> {
    const NT_X86_XSTATE: u64 = 0x202;
    let mut state = vec![0_u8; 4 * PAGE_BYTES];
    let mut buffer = libc::iovec { iov_base: state.as_mut_ptr().cast(), iov_len: state.len() };
    // SAFETY: The request updates `buffer`, and writes only to the memory that it describes.
    unsafe {
        raw_ptrace(libc::PTRACE_GETREGSET as _, thread, NT_X86_XSTATE, (&raw mut buffer).cast())
    }?;
    Ok(state)
}

/// Returns the position of the first occurrence of `needle` in `haystack`.
pub(crate) fn find_bytes(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    let start = haystack.as_ptr();
    // SAFETY: Both pointers are valid for their lengths.
    let found =
        unsafe { libc::memmem(start.cast(), haystack.len(), needle.as_ptr().cast(), needle.len()) };
    found.addr().checked_sub(start.addr())
}

/// Waits until a thread stops or exits, and returns its wait status.
pub(crate) fn wait(thread: Pid) -> io::Result<i32> {
    let mut status = 0;
    loop {
        // SAFETY: `status` is valid for writes.
        match check(unsafe { libc::waitpid(thread, &mut status, libc::__WALL) }) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            result => return result.map(|_| status),
        }
    }
}

pub(crate) fn send_signal(process: Pid, thread: Pid, signal: i32) -> io::Result<()> {
    // SAFETY: All arguments are integers.
    check(unsafe { libc::syscall(libc::SYS_tgkill, process, thread, signal) }).map(drop)
}

/// Copies another process's memory into `buffer`. Returns the number of bytes copied.
pub(crate) fn read_memory(process: Pid, address: u64, buffer: &mut [u8]) -> io::Result<usize> {
    let remote = RemoteIoVec { base: address as usize, len: buffer.len() };
    Ok(process_vm_readv(NixPid::from_raw(process), &mut [IoSliceMut::new(buffer)], &[remote])?)
}

/// Copies `bytes` into another process's memory. Returns the number of bytes copied.
pub(crate) fn write_memory(process: Pid, address: u64, bytes: &[u8]) -> io::Result<usize> {
    let remote = RemoteIoVec { base: address as usize, len: bytes.len() };
    Ok(process_vm_writev(NixPid::from_raw(process), &[IoSlice::new(bytes)], &[remote])?)
}

/// Returns the CPU time that a process has used.
pub(crate) fn cpu_time(process: Pid) -> Option<Duration> {
    let clock = ClockId::pid_cpu_clock_id(NixPid::from_raw(process)).ok()?;
    Some(clock.now().ok()?.into())
}

/// Returns the CPU time that the calling thread has used.
pub(crate) fn thread_cpu_time() -> Duration {
    ClockId::CLOCK_THREAD_CPUTIME_ID.now().map_or(Duration::ZERO, Duration::from)
}

/// Returns the host's free swap space, in bytes.
pub(crate) fn free_swap() -> Option<u64> {
    Some(nix::sys::sysinfo::sysinfo().ok()?.swap_free())
}

/// Returns whether the hard limit allows the stack that [`spawn`] gives to a program.
pub(crate) fn allows_usual_stack() -> bool {
    getrlimit(Resource::RLIMIT_STACK).is_ok_and(|(_, hard)| hard >= STACK_BYTES)
}

/// Raises this process's limit on open files as far as it is allowed to.
pub(crate) fn raise_file_limit() {
    if let Ok((_, hard)) = getrlimit(Resource::RLIMIT_NOFILE) {
        let _ = setrlimit(Resource::RLIMIT_NOFILE, hard, hard);
    }
}

/// Creates an empty file that exists only in memory.
pub(crate) fn memory_file() -> io::Result<File> {
    Ok(memfd_create(c"squall", MFdFlags::MFD_CLOEXEC)?.into())
}

/// The first page of a file, mapped into this process.
pub(crate) struct SharedPage(memmap2::MmapRaw);

impl SharedPage {
    /// Maps the first page of `file`, which must be at least one page long.
    pub(crate) fn map(file: &File) -> io::Result<Self> {
        memmap2::MmapOptions::new().len(PAGE_BYTES).map_raw(file).map(SharedPage)
    }

    pub(crate) fn word(&self, index: usize) -> &AtomicU64 {
        // SAFETY: The page is mapped until `self` is dropped, and any bytes are valid atomics.
        let words = unsafe { &*self.0.as_ptr().cast::<[AtomicU64; PAGE_BYTES / 8]>() };
        &words[index]
    }
}
