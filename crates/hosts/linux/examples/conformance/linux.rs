//! The harness, and the helpers that cases of several kinds use.

// Every case is a sequence of C calls, whose pointers refer to its local variables.
#![allow(unsafe_op_in_unsafe_fn)]

use std::ffi::CStr;
use std::fmt::Debug;
use std::io::Write;
use std::mem::zeroed;
use std::ptr::{null, null_mut};
use std::sync::atomic::{AtomicI32, Ordering::SeqCst};
use std::time::Duration;
use std::{fs, io, thread};

use libc::*;

/// Reports the value of an expression. For an integer, -1 is replaced by the error.
macro_rules! show {
    ($value:expr) => {
        $crate::linux::report(stringify!($value), &$value)
    };
}

/// Declares the cases of a module.
macro_rules! cases {
    ($(fn $name:ident() $body:block)*) => {
        pub(super) const CASES: &[Case] = &[$((stringify!($name), $name)),*];
        $(unsafe fn $name() $body)*
    };
}

mod descriptors;
mod files;
mod machine;
mod paths;
mod processes;
mod signals;
mod sockets;
mod threads;
mod timers;
mod unix_sockets;

/// The name and the body of a case.
type Case = (&'static str, unsafe fn());

const MODULES: [&[Case]; 10] = [
    descriptors::CASES,
    files::CASES,
    machine::CASES,
    paths::CASES,
    processes::CASES,
    signals::CASES,
    sockets::CASES,
    threads::CASES,
    timers::CASES,
    unix_sockets::CASES,
];

/// A time within which anything that is going to happen does, even on a busy host.
const PATIENCE_MILLISECONDS: i32 = 20_000;

/// The number of times that [`count_signal`] has run.
static HANDLED: AtomicI32 = AtomicI32::new(0);

pub(super) fn main() {
    let filters: Vec<String> = std::env::args().skip(1).collect();
    let is_selected =
        |name: &str| filters.is_empty() || filters.iter().any(|filter| name.contains(filter));
    // SAFETY: This process has only one thread, so its children may do anything.
    unsafe {
        for (name, body) in MODULES.concat().into_iter().filter(|(name, _)| is_selected(name)) {
            run_isolated(name, || body());
        }
        for (name, body) in squall_portable::CASES.iter().filter(|(name, _)| is_selected(name)) {
            run_isolated(name, || run_portable(*body));
        }
    }
    println!("done");
}

unsafe fn run_portable(body: squall_portable::Body) {
    signal(SIGPIPE, SIG_IGN);
    let host = squall_portable::Host { directory: ".".into(), report: Box::new(report) };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(body(host)).unwrap();
}

unsafe fn run_isolated(name: &str, case: impl FnOnce()) {
    println!("case {name}");
    fs::create_dir(name).unwrap();
    let child = spawn(|| {
        std::env::set_current_dir(name).unwrap();
        signal(SIGPIPE, SIG_DFL);
        alarm(2 * PATIENCE_MILLISECONDS as u32 / 1000);
        case();
    });
    let status = outcome(child);
    if status != "exited with 0" {
        report("the case", &format_args!("{status}"));
    }
}

fn report(expression: &str, value: &dyn Debug) {
    let errno = io::Error::last_os_error().raw_os_error().unwrap_or(0);
    let mut value = format!("{value:?}");
    if value == "-1" {
        value = error_name(errno);
    }
    let expression = expression.split_whitespace().collect::<Vec<_>>().join(" ");
    io::stdout().write_all(format!("  {expression} => {value}\n").as_bytes()).unwrap();
}

fn error_name(errno: i32) -> String {
    macro_rules! names {
        ($($name:ident)*) => { [$(($name, stringify!($name))),*] };
    }
    let names = names!(
        EACCES EADDRINUSE EAFNOSUPPORT EAGAIN EBADF EBUSY ECHILD ECONNREFUSED ECONNRESET EEXIST
        EFAULT EILSEQ EINPROGRESS ENAMETOOLONG ENOMEM EINTR EINVAL EISDIR ELOOP EMFILE ENOENT ENOPROTOOPT ENOSYS ENOTCONN
        ENOTDIR ENOTEMPTY ENXIO EOPNOTSUPP EPERM EPIPE EROFS ESRCH ETIMEDOUT EXDEV
    );
    let name = names.into_iter().find(|(number, _)| *number == errno);
    name.map_or_else(|| format!("errno:{errno}"), |(_, name)| name.to_owned())
}

/// Runs `body` in a child process.
unsafe fn spawn(body: impl FnOnce()) -> pid_t {
    let child = fork();
    assert!(child >= 0);
    if child == 0 {
        body();
        _exit(0);
    }
    child
}

/// Waits until a child exits or stops, and describes how.
unsafe fn outcome(child: pid_t) -> String {
    let mut status = 0;
    match waitpid(child, &mut status, WUNTRACED) {
        -1 => io::Error::last_os_error().to_string(),
        _ if WIFEXITED(status) => format!("exited with {}", WEXITSTATUS(status)),
        _ if WIFSTOPPED(status) => format!("stopped by {}", WSTOPSIG(status)),
        _ => format!("killed by {}", WTERMSIG(status)),
    }
}

/// Waits until a thread or process is blocked in a system call.
fn wait_until_blocked(id: pid_t) {
    let is_sleeping = || fs::read_to_string(format!("/proc/{id}/stat")).unwrap().contains(") S ");
    while !is_sleeping() {
        thread::sleep(Duration::from_micros(200));
    }
}

/// Runs `action` in another thread, as soon as the main thread, which must be the caller, blocks.
unsafe fn when_blocked(action: impl FnOnce() + Send + 'static) -> thread::JoinHandle<()> {
    thread::spawn(move || {
        wait_until_blocked(getpid());
        action();
    })
}

extern "C" fn count_signal(_: i32) {
    HANDLED.fetch_add(1, SeqCst);
}

/// Installs a handler that counts in [`HANDLED`].
unsafe fn handle(signal: i32, flags: i32) {
    let action =
        sigaction { sa_sigaction: count_signal as *const () as usize, sa_flags: flags, ..zeroed() };
    sigaction(signal, &action, null_mut());
}

fn handled() -> i32 {
    HANDLED.load(SeqCst)
}

unsafe fn set_of(signals: &[i32]) -> sigset_t {
    let mut set = zeroed();
    for signal in signals {
        sigaddset(&mut set, *signal);
    }
    set
}

unsafe fn block(signals: &[i32]) -> sigset_t {
    let set = set_of(signals);
    pthread_sigmask(SIG_BLOCK, &set, null_mut());
    set
}

unsafe fn is_blocked(signal: i32) -> bool {
    let mut mask = zeroed();
    pthread_sigmask(SIG_BLOCK, null(), &mut mask);
    sigismember(&mask, signal) == 1
}

fn milliseconds(count: i64) -> timespec {
    timespec { tv_sec: count / 1000, tv_nsec: count % 1000 * 1_000_000 }
}

/// Creates a file, and opens it for reading and writing.
unsafe fn create(name: &CStr) -> i32 {
    open(name.as_ptr(), O_RDWR | O_CREAT, 0o644)
}

unsafe fn status(fd: i32) -> stat {
    let mut status = zeroed();
    fstat(fd, &mut status);
    status
}

unsafe fn new_pipe(flags: i32) -> [i32; 2] {
    let mut ends = [0; 2];
    pipe2(ends.as_mut_ptr(), flags);
    ends
}

unsafe fn put(fd: i32, bytes: impl AsRef<[u8]>) -> isize {
    let bytes = bytes.as_ref();
    write(fd, bytes.as_ptr().cast(), bytes.len())
}

/// Reads at most `len` bytes, and describes them or the error.
unsafe fn get(fd: i32, len: usize) -> Result<String, io::ErrorKind> {
    let mut bytes = vec![0_u8; len];
    let len = usize::try_from(read(fd, bytes.as_mut_ptr().cast(), len));
    let len = len.map_err(|_| io::Error::last_os_error().kind())?;
    Ok(bytes[..len].escape_ascii().to_string())
}

/// Returns the names of the `poll` events that are true of a descriptor.
unsafe fn events(fd: i32) -> Vec<&'static str> {
    let mut entry = pollfd { fd, events: POLLIN | POLLOUT | POLLRDHUP, revents: 0 };
    poll(&mut entry, 1, 0);
    let names = [
        (POLLIN, "in"),
        (POLLOUT, "out"),
        (POLLRDHUP, "rdhup"),
        (POLLHUP, "hup"),
        (POLLERR, "err"),
        (POLLNVAL, "nval"),
    ];
    names
        .into_iter()
        .filter(|(event, _)| entry.revents & event != 0)
        .map(|(_, name)| name)
        .collect()
}

/// Waits until a descriptor has one of `events`, or has failed.
unsafe fn wait_for(fd: i32, events: i16) {
    assert_eq!(poll(&mut pollfd { fd, events, revents: 0 }, 1, PATIENCE_MILLISECONDS), 1);
}

unsafe fn unread_bytes(fd: i32) -> i32 {
    let mut count = -2;
    ioctl(fd, FIONREAD, &mut count);
    count
}

/// Receives one byte, and returns the type and the data of its control message.
unsafe fn receive_control<T>(socket: i32) -> (i32, T) {
    #[repr(C)]
    struct Control<T>(cmsghdr, T);
    let mut control: Control<T> = zeroed();
    let mut byte = 0_u8;
    let mut part = iovec { iov_base: (&raw mut byte).cast(), iov_len: 1 };
    let mut header: msghdr = zeroed();
    header.msg_iov = &mut part;
    header.msg_iovlen = 1;
    header.msg_control = (&raw mut control).cast();
    header.msg_controllen = size_of_val(&control) as _;
    recvmsg(socket, &mut header, 0);
    (control.0.cmsg_type, control.1)
}

unsafe fn watch(epoll: i32, operation: i32, fd: i32, events: i32) -> i32 {
    epoll_ctl(epoll, operation, fd, &mut epoll_event { events: events as u32, u64: 0 })
}

/// Returns the number of events that an epoll instance reports at once.
unsafe fn ready_count(epoll: i32) -> i32 {
    epoll_wait(epoll, [zeroed(); 8].as_mut_ptr(), 8, 0)
}

/// Maps a zeroed value that child processes share.
unsafe fn shared_memory<T>() -> *mut T {
    let flags = MAP_SHARED | MAP_ANONYMOUS;
    mmap(null_mut(), size_of::<T>(), PROT_READ | PROT_WRITE, flags, -1, 0).cast()
}
