//! Safe wrappers for the system calls that control a traced process. This is the only module with
//! unsafe code.

#![allow(unsafe_code)]

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd};
use std::os::unix::process::CommandExt;
use std::process::Command;
use std::ptr::{self, NonNull};
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use libc::{c_long, c_void};

/// The host's ID for a process or thread.
pub(crate) type Pid = libc::pid_t;

pub(crate) type Registers = libc::user_regs_struct;

pub(crate) const PAGE_BYTES: usize = 4096;

fn check(result: impl Into<c_long>) -> io::Result<c_long> {
    match result.into() {
        -1 => Err(io::Error::last_os_error()),
        result => Ok(result),
    }
}

/// Starts `command` as a tracee of the calling thread. The process stops before its first
/// instruction.
///
/// The process inherits nothing that could vary between runs: it has a fixed address space layout,
/// default signal actions, no extra descriptors and no access to the time stamp counter.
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
            for (resource, limit) in [(libc::RLIMIT_CORE, 0), (libc::RLIMIT_STACK, 8 << 20)] {
                check(libc::setrlimit(
                    resource,
                    &libc::rlimit { rlim_cur: limit, rlim_max: limit },
                ))?;
            }
            check(libc::syscall(libc::SYS_close_range, 3, u32::MAX, libc::CLOSE_RANGE_CLOEXEC))?;
            check(libc::personality(libc::ADDR_NO_RANDOMIZE as _))?;

            check(libc::syscall(
                libc::SYS_ptrace,
                libc::PTRACE_TRACEME as c_long,
                0_i64,
                0_i64,
                0_i64,
            ))?;
            check(libc::prctl(libc::PR_SET_TSC, c_long::from(libc::PR_TSC_SIGSEGV)))?;
            check(libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1_i64, 0_i64, 0_i64, 0_i64)).map(drop)
        }
    };

    // SAFETY: `prepare` only makes system calls. It neither allocates nor takes locks.
    unsafe { command.pre_exec(prepare) };
    Ok(command.spawn()?.id().cast_signed())
}

/// Makes a ptrace request.
///
/// # Safety
///
/// If the request treats `data` as a pointer, it must be valid for that request.
unsafe fn ptrace(request: u32, thread: Pid, address: u64, data: *mut c_void) -> io::Result<()> {
    let request = c_long::from(request);
    let thread = c_long::from(thread);
    // SAFETY: The caller vouches for `data`. `address` is never dereferenced in this process.
    check(unsafe { libc::syscall(libc::SYS_ptrace, request, thread, address, data) }).map(drop)
}

/// Makes the kernel report all events that the tracer needs, and kill the process if the tracer
/// dies.
pub(crate) fn set_trace_options(process: Pid) -> io::Result<()> {
    let options = libc::PTRACE_O_TRACESECCOMP
        | libc::PTRACE_O_TRACECLONE
        | libc::PTRACE_O_TRACEEXEC
        | libc::PTRACE_O_TRACEEXIT
        | libc::PTRACE_O_TRACESYSGOOD
        | libc::PTRACE_O_EXITKILL;
    // SAFETY: The data is an integer.
    unsafe { ptrace(libc::PTRACE_SETOPTIONS as _, process, 0, options as usize as _) }
}

/// Resumes a stopped thread, and delivers `signal` unless it is 0.
pub(crate) fn resume(thread: Pid, signal: i32) -> io::Result<()> {
    // SAFETY: The data is an integer.
    unsafe { ptrace(libc::PTRACE_CONT as _, thread, 0, signal as usize as _) }
}

/// Like [`resume`], but the thread also stops when it enters or leaves any system call.
pub(crate) fn resume_until_call(thread: Pid, signal: i32) -> io::Result<()> {
    // SAFETY: The data is an integer.
    unsafe { ptrace(libc::PTRACE_SYSCALL as _, thread, 0, signal as usize as _) }
}

pub(crate) fn registers(thread: Pid) -> io::Result<Registers> {
    // SAFETY: The struct consists of integers, and is the one that the request fills in.
    unsafe {
        let mut registers: Registers = std::mem::zeroed();
        ptrace(libc::PTRACE_GETREGS as _, thread, 0, (&raw mut registers).cast())?;
        Ok(registers)
    }
}

pub(crate) fn set_registers(thread: Pid, registers: &Registers) -> io::Result<()> {
    // SAFETY: The request only reads the struct.
    unsafe { ptrace(libc::PTRACE_SETREGS as _, thread, 0, ptr::from_ref(registers) as _) }
}

/// Returns the detail of the event at which a thread is stopped: the ID of a new thread, or an exit
/// status.
pub(crate) fn event_detail(thread: Pid) -> io::Result<u64> {
    let mut detail = 0_u64;
    // SAFETY: The request writes one word.
    unsafe { ptrace(libc::PTRACE_GETEVENTMSG as _, thread, 0, (&raw mut detail).cast()) }?;
    Ok(detail)
}

/// Returns the signals that a stopped thread blocks. Bit 0 stands for signal 1.
pub(crate) fn signal_mask(thread: Pid) -> io::Result<u64> {
    const PTRACE_GETSIGMASK: u32 = 0x420a;
    let mut mask = 0_u64;
    // SAFETY: The request writes as many bytes as the address argument specifies.
    unsafe { ptrace(PTRACE_GETSIGMASK, thread, 8, (&raw mut mask).cast()) }?;
    Ok(mask)
}

pub(crate) fn set_signal_mask(thread: Pid, mut mask: u64) -> io::Result<()> {
    const PTRACE_SETSIGMASK: u32 = 0x420b;
    // SAFETY: The request reads as many bytes as the address argument specifies.
    unsafe { ptrace(PTRACE_SETSIGMASK, thread, 8, (&raw mut mask).cast()) }
}

/// Replaces the `siginfo_t` of the signal at which a thread is stopped.
pub(crate) fn set_signal_info(thread: Pid, info: &[u8]) -> io::Result<()> {
    assert_eq!(info.len(), size_of::<libc::siginfo_t>());
    // SAFETY: The request only reads a `siginfo_t`.
    unsafe { ptrace(libc::PTRACE_SETSIGINFO as _, thread, 0, info.as_ptr() as _) }
}

/// Returns the contents of a stopped thread's floating-point and vector registers.
pub(crate) fn vector_registers(thread: Pid) -> io::Result<Vec<u8>> {
    const NT_X86_XSTATE: u64 = 0x202;
    let mut state = vec![0_u8; 4 * PAGE_BYTES];
    let mut buffer = libc::iovec { iov_base: state.as_mut_ptr().cast(), iov_len: state.len() };
    // SAFETY: The request updates `buffer`, and writes only to the memory that it describes.
    unsafe {
        ptrace(libc::PTRACE_GETREGSET as _, thread, NT_X86_XSTATE, (&raw mut buffer).cast())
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
    let local = libc::iovec { iov_base: buffer.as_mut_ptr().cast(), iov_len: buffer.len() };
    let remote = libc::iovec { iov_base: address as _, iov_len: buffer.len() };
    // SAFETY: `local` describes `buffer`, and the kernel validates `remote`.
    let len = unsafe { libc::process_vm_readv(process, &local, 1, &remote, 1, 0) };
    check(len as c_long).map(|len| len as usize)
}

/// Copies `bytes` into another process's memory. Returns the number of bytes copied.
pub(crate) fn write_memory(process: Pid, address: u64, bytes: &[u8]) -> io::Result<usize> {
    let local = libc::iovec { iov_base: bytes.as_ptr() as _, iov_len: bytes.len() };
    let remote = libc::iovec { iov_base: address as _, iov_len: bytes.len() };
    // SAFETY: `local` describes `bytes`, which is only read, and the kernel validates `remote`.
    let len = unsafe { libc::process_vm_writev(process, &local, 1, &remote, 1, 0) };
    check(len as c_long).map(|len| len as usize)
}

/// Returns the CPU time that a process has used.
pub(crate) fn cpu_time(process: Pid) -> Option<Duration> {
    let mut clock = 0;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: Both pointers are valid for writes.
    let is_known = unsafe {
        libc::clock_getcpuclockid(process, &mut clock) == 0
            && libc::clock_gettime(clock, &mut time) == 0
    };
    is_known.then(|| Duration::new(time.tv_sec as u64, time.tv_nsec as u32))
}

/// Raises this process's limit on open files as far as it is allowed to.
pub(crate) fn raise_file_limit() {
    let mut limit = libc::rlimit { rlim_cur: 0, rlim_max: 0 };
    // SAFETY: `limit` is valid for reads and writes.
    unsafe {
        if libc::getrlimit(libc::RLIMIT_NOFILE, &mut limit) == 0 {
            limit.rlim_cur = limit.rlim_max;
            libc::setrlimit(libc::RLIMIT_NOFILE, &limit);
        }
    }
}

/// Returns the processor that the calling thread runs on, and all that it may run on.
pub(crate) fn processors() -> Option<(usize, Vec<usize>)> {
    // SAFETY: The set consists of integers, and the indexes are within it.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        check(libc::sched_getaffinity(0, size_of_val(&set), &mut set)).ok()?;
        let allowed = (0..8 * size_of_val(&set)).filter(|index| libc::CPU_ISSET(*index, &set));
        Some((libc::sched_getcpu().try_into().ok()?, allowed.collect()))
    }
}

/// Restricts the calling thread to some of the [`processors`], if that is possible.
pub(crate) fn set_processors(processors: &[usize]) {
    // SAFETY: The set consists of integers, and `CPU_SET` checks its bounds.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        processors.iter().for_each(|index| libc::CPU_SET(*index, &mut set));
        libc::sched_setaffinity(0, size_of_val(&set), &set);
    }
}

/// Creates an empty file that exists only in memory.
pub(crate) fn memory_file() -> io::Result<File> {
    // SAFETY: The name is a C string, and nothing else owns the new descriptor.
    unsafe {
        let fd = check(libc::memfd_create(c"squall".as_ptr(), libc::MFD_CLOEXEC))?;
        Ok(File::from_raw_fd(fd as i32))
    }
}

/// The first page of a file, mapped into this process.
pub(crate) struct SharedPage(NonNull<[AtomicU64; PAGE_BYTES / 8]>);

impl SharedPage {
    /// Maps the first page of `file`, which must be at least one page long.
    pub(crate) fn map(file: &File) -> io::Result<Self> {
        let access = libc::PROT_READ | libc::PROT_WRITE;
        let fd = file.as_raw_fd();
        // SAFETY: The kernel chooses an unused address.
        let page =
            unsafe { libc::mmap(ptr::null_mut(), PAGE_BYTES, access, libc::MAP_SHARED, fd, 0) };
        check(page as c_long)?;
        Ok(SharedPage(NonNull::new(page.cast()).expect("a mapping is never at address 0")))
    }

    pub(crate) fn word(&self, index: usize) -> &AtomicU64 {
        // SAFETY: The page is mapped until `self` is dropped, and any bytes are valid atomics.
        unsafe { &self.0.as_ref()[index] }
    }
}

impl Drop for SharedPage {
    fn drop(&mut self) {
        // SAFETY: No reference into the page outlives `self`.
        unsafe { libc::munmap(self.0.as_ptr().cast(), PAGE_BYTES) };
    }
}
