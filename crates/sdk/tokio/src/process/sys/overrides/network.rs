//! The overrides for sockets and host names. None of them lets a node reach the real network or a real
//! resolver. The [parent module](super) has the calls that files share, and the rules for safety.

use std::ffi::{CString, c_char, c_int, c_void};
use std::mem;
use std::net::{SocketAddr, SocketAddrV4};

use libc::{addrinfo, iovec, msghdr, sockaddr, sockaddr_in, sockaddr_in6, socklen_t};
use squall_posix::socket::MAX_OPTION_BYTES;
use squall_system::files::copy_range;

use super::{Errno, Outcome, bytes, bytes_mut, gather, intercept, put, text, would_block};
use crate::process::net::Socket;
use crate::process::thread::Thread;

// Opening and connecting.
overrides! {
    fn socket(domain: c_int, kind: c_int, protocol: c_int) -> c_int =
        |thread| open(thread, domain, kind, protocol);
    fn bind(fd: c_int, address: *const sockaddr, len: socklen_t) -> c_int =
        |thread| own(thread, fd, "bind", |socket| socket.bind(read_address(address, len)?));
    fn listen(fd: c_int, backlog: c_int) -> c_int = |thread| own(thread, fd, "listen", Socket::listen);
    fn connect(fd: c_int, address: *const sockaddr, len: socklen_t) -> c_int =
        |thread| own(thread, fd, "connect", |socket| socket.connect(read_address(address, len)?));
    fn accept(fd: c_int, peer: *mut u8, len: *mut socklen_t) -> c_int =
        |thread| own(thread, fd, "accept", |socket| accept_with(socket, peer, len, 0));
    fn accept4(fd: c_int, peer: *mut u8, len: *mut socklen_t, flags: c_int) -> c_int =
        |thread| own(thread, fd, "accept", |socket| accept_with(socket, peer, len, flags));
    fn shutdown(fd: c_int, how: c_int) -> c_int = |thread| Some(thread.socket(fd)?.shut_down(how));
    fn getsockname(fd: c_int, out: *mut u8, len: *mut socklen_t) -> c_int =
        |thread| Some(write_address(thread.socket(fd)?.local_address(), out, len));
    fn getpeername(fd: c_int, out: *mut u8, len: *mut socklen_t) -> c_int =
        |thread| Some(thread.socket(fd)?.peer_address().and_then(|peer| write_address(peer, out, len)));
}

// Options and readiness.
overrides! {
    fn setsockopt(fd: c_int, level: c_int, name: c_int, value: *const u8, len: socklen_t) -> c_int =
        |thread| {
        let socket = thread.socket(fd)?;
        Some(socket.set_option(level, name, bytes(value, MAX_OPTION_BYTES.min(len.into()) as usize)))
    };
    fn getsockopt(fd: c_int, level: c_int, name: c_int, out: *mut u8, len: *mut socklen_t) -> c_int =
        |thread| Some(thread.socket(fd)?.option(level, name).map(|value| {
            *len = copy_range(&value, 0, bytes_mut(out, *len as usize)) as socklen_t;
            0
        }));
    fn ioctl(fd: c_int, request: libc::Ioctl, argument: *mut c_int) -> c_int = |thread| {
        let socket = thread.socket(fd)?;
        match request {
            libc::FIONBIO => Some(socket.set_nonblocking(*argument != 0)),
            libc::FIONREAD => put(argument, socket.unread_bytes() as c_int),
            _ => None,
        }
    };
    fn epoll_ctl(epoll: c_int, operation: c_int, fd: c_int, event: *mut libc::epoll_event) -> c_int =
        |thread| thread.watch_socket(fd, (operation != libc::EPOLL_CTL_DEL).then(|| *event));
}

// Reading and writing. A stream has no addresses or control messages.
overrides! {
    fn recv(fd: c_int, out: *mut u8, len: usize, flags: c_int) -> isize = |thread| match thread.socket(fd) {
        Some(socket) => Some(receive(&socket, &[iovec { iov_base: out.cast(), iov_len: len }], flags)),
        None if flags & libc::MSG_DONTWAIT == 0 && would_block(fd) => thread.block_in_libc("recv"),
        None => None,
    };
    fn recvfrom(fd: c_int, out: *mut u8, len: usize, flags: c_int, peer: *mut c_void,
        peer_len: *mut socklen_t) -> isize = |thread| {
        let socket = thread.socket(fd)?;
        put(peer_len, 0);
        Some(receive(&socket, &[iovec { iov_base: out.cast(), iov_len: len }], flags))
    };
    fn recvmsg(fd: c_int, message: *mut msghdr, flags: c_int) -> isize = |thread| {
        let socket = thread.socket(fd)?;
        *message = msghdr { msg_namelen: 0, msg_controllen: 0, msg_flags: 0, ..*message };
        Some(receive(&socket, bytes((*message).msg_iov, (*message).msg_iovlen), flags))
    };
    fn send(fd: c_int, data: *const u8, len: usize, flags: c_int) -> isize =
        |thread| Some(thread.socket(fd)?.send(bytes(data, len), flags));
    fn sendto(fd: c_int, data: *const u8, len: usize, flags: c_int, to: *const c_void, to_len: socklen_t)
        -> isize = |thread| match thread.socket(fd) {
        Some(socket) => Some(socket.send(bytes(data, len), flags)),
        None if to.is_null() => None,
        None => refuse_foreign(thread, "sendto"),
    };
    fn sendmsg(fd: c_int, message: *const msghdr, flags: c_int) -> isize = |thread| match thread.socket(fd) {
        Some(socket) => Some(socket.send(&gather((*message).msg_iov, (*message).msg_iovlen as _), flags)),
        None if (*message).msg_name.is_null() => None,
        None => refuse_foreign(thread, "sendmsg"),
    };
}

// Host names. glibc's resolver opens its sockets without the overrides, so it must never run.
overrides! {
    fn getaddrinfo(host: *const c_char, service: *const c_char, hints: *const addrinfo,
        out: *mut *mut addrinfo) -> c_int = |_| {
        let Ok(ip) = crate::net::lookup(&text(host)?.to_string_lossy()) else {
            return Some(Ok(libc::EAI_NONAME as usize));
        };

        // glibc builds the answer from the numeric address, so that its `freeaddrinfo` can free it.
        let ip = CString::new(ip.to_string()).expect("an address has no null byte");
        let mut numeric = hints.as_ref().copied().unwrap_or(mem::zeroed());
        numeric.ai_flags = libc::AI_NUMERICHOST;
        Some(Ok(libc::getaddrinfo(ip.as_ptr(), service, &raw const numeric, out) as usize))
    };
    fn getnameinfo(address: *const c_void, len: socklen_t, host: *mut c_char, host_len: socklen_t,
        service: *mut c_char, service_len: socklen_t, flags: c_int) -> c_int = |thread| {
        let is_numeric = host.is_null() || flags & libc::NI_NUMERICHOST != 0;
        if is_numeric { None } else { refuse_resolver(thread, "getnameinfo") }
    };
    fn gethostbyname(host: *const c_char) -> *mut c_void, fails 0 =
        |thread| refuse_resolver(thread, "gethostbyname");
    fn gethostbyname_r(host: *const c_char, entry: *mut c_void, buffer: *mut c_char, len: usize,
        out: *mut c_void, error: *mut c_int) -> c_int = |thread| refuse_resolver(thread, "gethostbyname_r");
    fn gethostbyaddr(address: *const c_void, len: socklen_t, family: c_int) -> *mut c_void, fails 0 =
        |thread| refuse_resolver(thread, "gethostbyaddr");
}

/// Implements `socket`.
pub(super) fn open(thread: &Thread, domain: c_int, kind: c_int, protocol: c_int) -> Outcome {
    let what = match (domain, kind & !(libc::SOCK_NONBLOCK | libc::SOCK_CLOEXEC), protocol) {
        (libc::AF_INET | libc::AF_INET6, libc::SOCK_STREAM, 0 | libc::IPPROTO_TCP) => {
            return Some(thread.open_socket(kind & libc::SOCK_NONBLOCK != 0));
        }
        (libc::AF_INET | libc::AF_INET6, libc::SOCK_DGRAM, _) => "a UDP socket",
        (libc::AF_UNIX, ..) => "a Unix socket",
        _ => "a socket that is not for TCP",
    };
    Some(Err(thread.process().needs_server(&format!("the node opened {what} (`socket`)"))))
}

/// Makes a call that only a simulated socket may take, because a real one would use the host's network.
fn own<'a>(
    thread: &'a Thread,
    fd: c_int,
    name: &str,
    call: impl FnOnce(&Socket<'a>) -> Result<usize, Errno>,
) -> Outcome {
    match thread.socket(fd) {
        Some(socket) => Some(call(&socket)),
        None => refuse_foreign(thread, name),
    }
}

fn refuse_foreign(thread: &Thread, call: &str) -> Outcome {
    Some(Err(thread.process().unsupported(&format!(
        "the node called `{call}` on a socket that it has not opened; open every socket inside \
         `Application::run`"
    ))))
}

fn refuse_resolver(thread: &Thread, call: &str) -> Outcome {
    Some(Err(thread.process().needs_server(&format!("the node looked up a host with `{call}`"))))
}

/// Reads from a socket into `parts`, and returns the number of bytes.
pub(super) unsafe fn receive(
    socket: &Socket<'_>,
    parts: &[iovec],
    flags: c_int,
) -> Result<usize, Errno> {
    let received = socket.receive(parts.iter().map(|part| part.iov_len).sum(), flags)?;
    let mut copied = 0;
    for part in parts {
        // SAFETY: Each part describes a writable buffer.
        let out = unsafe { bytes_mut(part.iov_base.cast(), part.iov_len) };
        copied += copy_range(&received, copied as u64, out);
    }
    Ok(copied)
}

unsafe fn accept_with(
    listener: &Socket<'_>,
    peer: *mut u8,
    len: *mut socklen_t,
    flags: c_int,
) -> Result<usize, Errno> {
    let (fd, address) = listener.accept(flags & libc::SOCK_NONBLOCK != 0)?;
    // SAFETY: These are the caller's own arguments.
    unsafe { write_address(address, peer, len) }?;
    Ok(fd)
}

unsafe fn read_address(address: *const sockaddr, len: socklen_t) -> Result<SocketAddr, Errno> {
    let len = len as usize;
    if len < size_of::<sockaddr_in>() {
        return Err(Errno(libc::EINVAL));
    }

    // SAFETY: `address` has `len` readable bytes.
    unsafe {
        match c_int::from(address.read_unaligned().sa_family) {
            libc::AF_INET => {
                let address = address.cast::<sockaddr_in>().read_unaligned();
                Ok((address.sin_addr.s_addr.to_ne_bytes(), u16::from_be(address.sin_port)).into())
            }
            libc::AF_INET6 if len >= size_of::<sockaddr_in6>() => {
                let address = address.cast::<sockaddr_in6>().read_unaligned();
                Ok((address.sin6_addr.s6_addr, u16::from_be(address.sin6_port)).into())
            }
            _ => Err(Errno(libc::EAFNOSUPPORT)),
        }
    }
}

/// Writes as much of `address` as fits, and then its full length. Does nothing if `out` is null.
unsafe fn write_address(
    address: SocketAddrV4,
    out: *mut u8,
    len: *mut socklen_t,
) -> Result<usize, Errno> {
    if out.is_null() {
        return Ok(0);
    }

    let encoded = sockaddr_in {
        sin_family: libc::AF_INET as _,
        sin_port: address.port().to_be(),
        sin_addr: libc::in_addr { s_addr: u32::from_ne_bytes(address.ip().octets()) },
        sin_zero: [0; 8],
    };
    // SAFETY: The structure has no padding, and `out` has room for `*len` bytes.
    unsafe {
        let encoded = bytes((&raw const encoded).cast::<u8>(), size_of::<sockaddr_in>());
        let _ = copy_range(encoded, 0, bytes_mut(out, *len as usize));
        *len = encoded.len() as socklen_t;
    }
    Ok(0)
}
