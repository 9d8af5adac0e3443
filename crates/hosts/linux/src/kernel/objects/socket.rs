//! The parts that all kinds of socket have in common: addresses and messages.

use std::net::{Ipv4Addr, SocketAddrV4};

use libc::*;
use squall_posix::net::{Network, Readiness};
use squall_posix::socket::{InetSocket, Options};

use super::interfaces::RouteSocket;
use super::process::ProcessId;
use super::unix::{InFlight, UnixSocket};
use crate::abi::{Wire, structs};
use crate::kernel::{Break, CallResult, Kernel, errno};

structs! {
    /// `struct sockaddr_in`.
    struct InetAddress {
        family: u16,
        /// The port in network byte order.
        port: [u8; 2],
        ip: [u8; 4],
        padding: [u8; 8],
    }

    /// `struct sockaddr_nl`.
    struct NetlinkAddress {
        family: u16,
        padding: u16,
        port: u32,
        groups: u32,
    }

    /// `struct ucred`.
    struct Credentials {
        process: ProcessId,
        user: u32,
        group: u32,
    }
}

impl Credentials {
    pub(crate) fn of(process: ProcessId, user: u32) -> Self {
        Credentials { process, user, group: user }
    }
}

#[derive(Clone, Default)]
pub(crate) enum SocketAddress {
    #[default]
    Unspecified,
    Inet(SocketAddrV4),
    /// A path, a name that starts with a zero byte, or nothing for an unnamed socket.
    Unix(Vec<u8>),
    Netlink,
}

impl SocketAddress {
    pub(crate) fn decode(bytes: &[u8]) -> CallResult<Self> {
        const MAX_UNIX_BYTES: usize = size_of::<sockaddr_un>();
        match i32::from(u16::decode(bytes).ok_or(Break::Errno(EINVAL))?) {
            AF_UNSPEC => Ok(SocketAddress::Unspecified),
            AF_INET => {
                let address = InetAddress::decode(bytes).ok_or(Break::Errno(EINVAL))?;
                let port = u16::from_be_bytes(address.port);
                Ok(SocketAddress::Inet(SocketAddrV4::new(Ipv4Addr::from(address.ip), port)))
            }
            AF_UNIX if bytes.len() > MAX_UNIX_BYTES => errno(EINVAL),
            AF_UNIX => {
                let name = &bytes[u16::BYTES..];
                let end = name.iter().position(|byte| *byte == 0).filter(|end| *end > 0);
                Ok(SocketAddress::Unix(name[..end.unwrap_or(name.len())].to_vec()))
            }
            AF_NETLINK => Ok(SocketAddress::Netlink),
            _ => errno(EAFNOSUPPORT),
        }
    }

    pub(crate) fn encode(&self) -> Vec<u8> {
        match self {
            SocketAddress::Unspecified => Vec::new(),
            SocketAddress::Inet(address) => InetAddress {
                family: AF_INET as u16,
                port: address.port().to_be_bytes(),
                ip: address.ip().octets(),
                ..InetAddress::default()
            }
            .encode(),
            SocketAddress::Unix(name) => {
                let mut bytes = (AF_UNIX as u16).encode();
                bytes.extend_from_slice(name);
                // A path ends with a zero byte, but an abstract name doesn't.
                if name.first().is_some_and(|first| *first != 0) {
                    bytes.push(0);
                }
                bytes
            }
            SocketAddress::Netlink => {
                NetlinkAddress { family: AF_NETLINK as u16, ..NetlinkAddress::default() }.encode()
            }
        }
    }
}

pub(crate) struct Socket {
    /// The `SOCK_*` type.
    pub(crate) kind: i32,
    pub(crate) family: Family,
    pub(crate) options: Options,
}

pub(crate) enum Family {
    Inet(InetSocket),
    Unix(UnixSocket),
    Netlink(RouteSocket),
}

impl Socket {
    pub(crate) fn new(kind: i32, family: Family) -> Self {
        Socket { kind, family, options: Options::default() }
    }

    /// Passes the socket's options on to its TCP connection. This must follow any change of either.
    pub(crate) fn apply_options(&self, net: &mut Network) {
        if let Family::Inet(socket) = &self.family {
            socket.apply_options(net, &self.options);
        }
    }

    pub(crate) fn readiness(&self, net: &Network) -> Readiness {
        match &self.family {
            Family::Inet(socket) => socket.readiness(net),
            Family::Unix(socket) => socket.readiness(),
            Family::Netlink(socket) => socket.readiness(),
        }
    }

    /// Returns at most `len` bytes of a stream, or the next message. Fails with `EAGAIN` if there
    /// is nothing to read yet.
    pub(crate) fn receive(
        &mut self,
        kernel: &mut Kernel,
        len: u64,
        peeks: bool,
    ) -> CallResult<Message> {
        match &mut self.family {
            Family::Inet(socket) => {
                let (bytes, sender) = socket.receive(&mut kernel.net, len as usize, peeks)?;
                let sender = sender.map_or(SocketAddress::Unspecified, SocketAddress::Inet);
                Ok(Message { sender, ..Message::new(bytes) })
            }
            Family::Unix(socket) => {
                // A sender may be waiting for room.
                socket.receive(len as usize, peeks).inspect(|_| kernel.scheduler.notify())
            }
            Family::Netlink(socket) => {
                let responses = &mut socket.responses;
                let bytes = if peeks { responses.front().cloned() } else { responses.pop_front() };
                let message = Message::new(bytes.ok_or(Break::Errno(EAGAIN))?);
                Ok(Message { sender: SocketAddress::Netlink, ..message })
            }
        }
    }

    pub(crate) fn unsent_bytes(&self, net: &Network) -> CallResult<usize> {
        match &self.family {
            Family::Inet(socket) => Ok(socket.unsent_bytes(net)?),
            Family::Unix(socket) => Ok(socket.unsent_bytes()),
            Family::Netlink(_) => Ok(0),
        }
    }

    /// Returns the number of bytes that the next read would return.
    pub(crate) fn unread_bytes(&self, net: &Network) -> usize {
        match &self.family {
            Family::Inet(socket) => socket.unread_bytes(net),
            Family::Unix(socket) => socket.unread_bytes(),
            Family::Netlink(socket) => socket.responses.front().map_or(0, Vec::len),
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        if let Family::Inet(socket) = &mut self.family {
            socket.close(self.options.aborts_on_close());
        }
    }
}

/// A datagram, or a piece of a stream.
#[derive(Clone, Default)]
pub(crate) struct Message {
    pub(crate) bytes: Vec<u8>,
    pub(crate) sender: SocketAddress,
    pub(crate) descriptors: Vec<InFlight>,
    /// The process that has sent the message, if it comes from a Unix socket.
    pub(crate) process: Option<ProcessId>,
}

impl Message {
    pub(crate) fn new(bytes: Vec<u8>) -> Self {
        Message { bytes, ..Message::default() }
    }
}
