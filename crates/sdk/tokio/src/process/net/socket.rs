//! The libc calls on one TCP socket.

use std::cell::{Cell, RefCell};
use std::ffi::c_int;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4};
use std::rc::Rc;

use libc::{EAGAIN, EALREADY, EINPROGRESS, IPPROTO_IPV6, SOL_SOCKET};
use squall_posix::net::{End, Network, Readiness};
use squall_posix::socket::{InetSocket, Options};

use super::{Interest, Result};
use crate::process::sys::Errno;
use crate::process::thread::Thread;

/// An open socket, which duplicated descriptors share.
pub(super) struct Description {
    inet: RefCell<InetSocket>,
    options: RefCell<Options>,
    is_nonblocking: Cell<bool>,
}

impl Description {
    pub(super) fn new(inet: InetSocket, options: Options, is_nonblocking: bool) -> Rc<Description> {
        Rc::new(Description {
            inet: RefCell::new(inet),
            options: RefCell::new(options),
            is_nonblocking: Cell::new(is_nonblocking),
        })
    }

    pub(super) fn end(&self) -> Option<End> {
        self.inet.borrow().end()
    }

    pub(super) fn readiness(&self, network: &Network) -> Readiness {
        self.inet.borrow().readiness(network)
    }
}

impl Drop for Description {
    fn drop(&mut self) {
        self.inet.get_mut().close(self.options.get_mut().aborts_on_close());
    }
}

/// A handle through which one thread accesses an open socket.
pub(in crate::process) struct Socket<'a> {
    thread: &'a Thread,
    description: Rc<Description>,
}

/// Names and connections.
impl Socket<'_> {
    pub(in crate::process) fn bind(&self, address: SocketAddr) -> Result {
        let address = to_ipv4(address).ok_or(Errno(libc::EADDRNOTAVAIL))?;
        self.call(|inet, network| inet.bind(network, address, &self.description.options.borrow()))?;
        Ok(0)
    }

    pub(in crate::process) fn listen(&self) -> Result {
        self.call(InetSocket::listen)?;
        Ok(0)
    }

    /// Returns the descriptor of the next connection, and the address of its peer.
    pub(in crate::process) fn accept(&self, is_nonblocking: bool) -> Result<(usize, SocketAddrV4)> {
        let options = self.description.options.borrow().clone();
        let (inet, peer) = self.call_until(Readiness::READABLE, 0, |listener, network| {
            let inet = listener.accept(network)?;
            inet.apply_options(network, &options);
            let peer = inet.remote_address(network).expect("an accepted socket has a peer");
            Ok((inet, peer))
        })?;

        let fd = self.thread.add_socket(Description::new(inet, options, is_nonblocking))?;
        Ok((fd, peer))
    }

    pub(in crate::process) fn connect(&self, to: SocketAddr) -> Result {
        let to = to_ipv4(to).ok_or(Errno(libc::ENETUNREACH))?;
        self.call_until(Readiness::WRITABLE, 0, |inet, network| {
            let result = inet.connect(network, to);
            inet.apply_options(network, &self.description.options.borrow());
            result.map(|()| 0)
        })
    }

    pub(in crate::process) fn shut_down(&self, how: c_int) -> Result {
        self.call(|inet, network| inet.shut_down(network, how))?;
        Ok(0)
    }

    pub(in crate::process) fn local_address(&self) -> SocketAddrV4 {
        self.call(|inet, network| inet.local_address(network))
    }

    pub(in crate::process) fn peer_address(&self) -> Result<SocketAddrV4> {
        self.call(|inet, network| match inet.remote_address(network) {
            Some(peer) if inet.is_connected(network) => Ok(peer),
            _ => Err(Errno(libc::ENOTCONN)),
        })
    }
}

/// Reading and writing.
impl Socket<'_> {
    /// Returns at most `len` bytes of the stream. `flags` are those of `recv`.
    pub(in crate::process) fn receive(&self, len: usize, flags: c_int) -> Result<Vec<u8>> {
        let peeks = flags & libc::MSG_PEEK != 0;
        let mut bytes = self.receive_part(len, flags)?;

        // An error ends the wait for the rest, but doesn't lose the bytes before it.
        while flags & libc::MSG_WAITALL != 0 && !peeks && bytes.len() < len {
            match self.receive_part(len - bytes.len(), flags) {
                Ok(more) if !more.is_empty() => bytes.extend(more),
                _ => break,
            }
        }
        Ok(bytes)
    }

    fn receive_part(&self, room: usize, flags: c_int) -> Result<Vec<u8>> {
        let peeks = flags & libc::MSG_PEEK != 0;
        self.call_until(Readiness::READABLE, flags, |inet, network| {
            let len = match inet.unread_bytes(network) {
                unread if unread == 0 || peeks => room,
                unread => inet.shorten(network, room.min(unread) as u64) as usize,
            };
            let (bytes, _) = inet.receive(network, len, peeks)?;
            Ok(bytes)
        })
    }

    /// Writes `data` to the stream, and returns how much of it was taken. A blocking socket waits
    /// until that is all. `flags` are those of `send`.
    pub(in crate::process) fn send(&self, data: &[u8], flags: c_int) -> Result {
        let mut sent = self.send_part(data, flags)?;
        while self.blocks(flags) && sent < data.len() {
            let Ok(len) = self.send_part(&data[sent..], flags) else { break };
            sent += len;
        }
        Ok(sent)
    }

    fn send_part(&self, data: &[u8], flags: c_int) -> Result {
        self.call_until(Readiness::WRITABLE, flags, |inet, network| {
            let room = inet.room_for(network, data.len() as u64)?;
            let len = inet.shorten_write(network, room) as usize;
            inet.write(network, &data[..len])?;
            Ok(len)
        })
    }

    pub(in crate::process) fn unread_bytes(&self) -> usize {
        self.call(|inet, network| inet.unread_bytes(network))
    }
}

/// Options and flags.
impl Socket<'_> {
    pub(in crate::process) fn option(&self, level: c_int, name: c_int) -> Result<Vec<u8>> {
        let number = match (level, name) {
            (SOL_SOCKET, libc::SO_ERROR) => {
                self.call(|inet, network| inet.take_error(network)).unwrap_or(0)
            }
            (SOL_SOCKET, libc::SO_TYPE) => libc::SOCK_STREAM,
            (SOL_SOCKET, libc::SO_ACCEPTCONN) => {
                self.description.inet.borrow().is_listening().into()
            }
            (IPPROTO_IPV6, _) => 0,
            _ => return self.description.options.borrow().get(level, name),
        };
        Ok(number.to_ne_bytes().to_vec())
    }

    pub(in crate::process) fn set_option(&self, level: c_int, name: c_int, value: &[u8]) -> Result {
        // An IPv6 socket only stands for an IPv4 one, so its own options have nothing to act on.
        if level != IPPROTO_IPV6 {
            self.description.options.borrow_mut().set(level, name, value.to_vec())?;
            self.call(|inet, network| {
                inet.apply_options(network, &self.description.options.borrow())
            });
        }
        Ok(0)
    }

    pub(in crate::process) fn set_nonblocking(&self, is_nonblocking: bool) -> Result {
        self.description.is_nonblocking.set(is_nonblocking);
        Ok(0)
    }

    /// Implements `fcntl`. Returns `None` for a command that the real descriptor can answer.
    pub(in crate::process) fn control(&self, command: c_int, argument: c_int) -> Option<Result> {
        match command {
            libc::F_DUPFD | libc::F_DUPFD_CLOEXEC => Some(self.duplicate()),
            libc::F_GETFL if self.blocks(0) => Some(Ok(libc::O_RDWR as usize)),
            libc::F_GETFL => Some(Ok((libc::O_RDWR | libc::O_NONBLOCK) as usize)),
            libc::F_SETFL => Some(self.set_nonblocking(argument & libc::O_NONBLOCK != 0)),
            _ => None,
        }
    }

    pub(in crate::process) fn duplicate(&self) -> Result {
        self.thread.add_socket(Rc::clone(&self.description))
    }
}

impl<'a> Socket<'a> {
    pub(super) fn new(thread: &'a Thread, description: Rc<Description>) -> Self {
        Socket { thread, description }
    }

    pub(super) fn interest(&self, events: u32) -> Interest {
        Interest { description: Rc::clone(&self.description), events }
    }

    fn blocks(&self, flags: c_int) -> bool {
        !self.description.is_nonblocking.get() && flags & libc::MSG_DONTWAIT == 0
    }

    /// Makes a call that doesn't wait.
    fn call<T>(&self, call: impl FnOnce(&mut InetSocket, &mut Network) -> T) -> T {
        // The call may send a packet, which could reveal the stores to a memory map.
        self.thread.write_back_mappings();

        let process = self.thread.process();
        process.with_network(|network| call(&mut self.description.inet.borrow_mut(), network))
    }

    /// Makes a call that can't succeed before `event`. A blocking socket waits for that and tries again,
    /// until its timeout for that direction passes.
    fn call_until<T>(
        &self,
        event: u32,
        flags: c_int,
        mut call: impl FnMut(&mut InetSocket, &mut Network) -> Result<T>,
    ) -> Result<T> {
        if !self.blocks(flags) {
            return self.call(call);
        }

        let option =
            if event == Readiness::READABLE { libc::SO_RCVTIMEO } else { libc::SO_SNDTIMEO };
        let timeout = self.description.options.borrow().timeout(option);
        let deadline = timeout.map(|timeout| self.thread.process().clock.after(timeout));
        loop {
            let result = self.call(&mut call);
            let must_wait = matches!(result, Err(Errno(EAGAIN | EINPROGRESS | EALREADY)));
            if !must_wait
                || !self.thread.wait_for_sockets(Rc::new([self.interest(event)]), deadline)?
            {
                return result;
            }
        }
    }
}

/// Returns the IPv4 address that stands for `address`, if there is one. The network has no IPv6.
fn to_ipv4(address: SocketAddr) -> Option<SocketAddrV4> {
    let ip = match address {
        SocketAddr::V4(address) => *address.ip(),
        SocketAddr::V6(address) => match *address.ip() {
            Ipv6Addr::UNSPECIFIED => Ipv4Addr::UNSPECIFIED,
            Ipv6Addr::LOCALHOST => Ipv4Addr::LOCALHOST,
            other => other.to_ipv4_mapped()?,
        },
    };
    Some(SocketAddrV4::new(ip, address.port()))
}
