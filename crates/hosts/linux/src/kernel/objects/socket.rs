//! The parts that all kinds of socket have in common: addresses, options and messages.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};

use libc::*;
use squall_posix::net::{Keepalive, Network, Readiness, Timeouts};
use squall_system::Nanos;
use squall_system::options::{MILLISECOND, SECOND};

use super::inet::InetSocket;
use super::interfaces::RouteSocket;
use super::process::ProcessId;
use super::unix::{InFlight, UnixSocket};
use crate::abi::{Time, Timeval, Wire, structs};
use crate::kernel::{Break, CallResult, Kernel, errno};

/// The length of the longest option that is stored.
pub(crate) const MAX_OPTION_BYTES: u64 = 64;

/// The size of a socket's buffers, as it is reported by default.
const BUFFER_BYTES: i32 = 256 << 10;

/// The smallest size that can be set for a socket's buffers.
const MIN_BUFFER_BYTES: i32 = 4608;

/// The largest values of `TCP_KEEPIDLE` and `TCP_KEEPINTVL`, of `TCP_KEEPCNT` and `TCP_SYNCNT`, and
/// of `TCP_LINGER2`.
const MAX_KEEPALIVE_SECONDS: i32 = 32767;
const MAX_RETRIES: i32 = 127;
const MAX_CLOSED_SECONDS: i32 = 120;

/// The longest wait between two of Linux's attempts to connect.
const MAX_CONNECT_BACKOFF: Nanos = 120 * SECOND;

/// The options that can be set, by level and name, with their default values.
///
/// The options for timeouts and keepalive, the two for reusing addresses, the two that ask for
/// control messages and `SO_LINGER` with a time of 0 have their effect. The others are only
/// remembered. The book's page on a server's limits names those that a program could notice.
const OPTIONS: &[(i32, i32, i32)] = &[
    (SOL_SOCKET, SO_BROADCAST, 0),
    (SOL_SOCKET, SO_BUSY_POLL, 0),
    (SOL_SOCKET, SO_DONTROUTE, 0),
    (SOL_SOCKET, SO_KEEPALIVE, 0),
    (SOL_SOCKET, SO_LINGER, 0),
    (SOL_SOCKET, SO_OOBINLINE, 0),
    (SOL_SOCKET, SO_PASSCRED, 0),
    (SOL_SOCKET, SO_PRIORITY, 0),
    (SOL_SOCKET, SO_RCVBUF, BUFFER_BYTES),
    (SOL_SOCKET, SO_RCVTIMEO, 0),
    (SOL_SOCKET, SO_REUSEADDR, 0),
    (SOL_SOCKET, SO_REUSEPORT, 0),
    (SOL_SOCKET, SO_SNDBUF, BUFFER_BYTES),
    (SOL_SOCKET, SO_SNDTIMEO, 0),
    (IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 0),
    (IPPROTO_IP, IP_FREEBIND, 0),
    (IPPROTO_IP, IP_MTU_DISCOVER, 1),
    (IPPROTO_IP, IP_MULTICAST_ALL, 1),
    (IPPROTO_IP, IP_MULTICAST_LOOP, 1),
    (IPPROTO_IP, IP_MULTICAST_TTL, 1),
    (IPPROTO_IP, IP_PKTINFO, 0),
    (IPPROTO_IP, IP_RECVERR, 0),
    (IPPROTO_IP, IP_TOS, 0),
    (IPPROTO_IP, IP_TTL, 64),
    (IPPROTO_TCP, TCP_CORK, 0),
    (IPPROTO_TCP, TCP_DEFER_ACCEPT, 0),
    (IPPROTO_TCP, TCP_FASTOPEN, 0),
    (IPPROTO_TCP, TCP_KEEPCNT, 9),
    (IPPROTO_TCP, TCP_KEEPIDLE, 7200),
    (IPPROTO_TCP, TCP_KEEPINTVL, 75),
    (IPPROTO_TCP, TCP_LINGER2, 60),
    (IPPROTO_TCP, TCP_MAXSEG, 32768),
    (IPPROTO_TCP, TCP_NODELAY, 0),
    (IPPROTO_TCP, TCP_NOTSENT_LOWAT, 0),
    (IPPROTO_TCP, TCP_QUICKACK, 1),
    (IPPROTO_TCP, TCP_SYNCNT, 6),
    (IPPROTO_TCP, TCP_USER_TIMEOUT, 0),
    (IPPROTO_TCP, TCP_WINDOW_CLAMP, 0),
];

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

    /// `struct linger`.
    struct Linger {
        is_enabled: i32,
        seconds: i32,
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

/// The options that have been set on a socket, by level and name.
#[derive(Clone, Default)]
pub(crate) struct Options(BTreeMap<(i32, i32), Vec<u8>>);

impl Options {
    fn default_value(level: i32, name: i32) -> CallResult<Vec<u8>> {
        let option = OPTIONS.iter().find(|option| (option.0, option.1) == (level, name));
        let (_, _, value) = option.ok_or(Break::Errno(ENOPROTOOPT))?;
        Ok(match (level, name) {
            (SOL_SOCKET, SO_RCVTIMEO | SO_SNDTIMEO) => Timeval::default().encode(),
            (SOL_SOCKET, SO_LINGER) => Linger::default().encode(),
            _ => value.encode(),
        })
    }

    pub(crate) fn get(&self, level: i32, name: i32) -> CallResult<Vec<u8>> {
        match self.0.get(&(level, name)) {
            Some(value) => Ok(value.clone()),
            None => Self::default_value(level, name),
        }
    }

    pub(crate) fn set(&mut self, level: i32, name: i32, mut value: Vec<u8>) -> CallResult<()> {
        let len = Self::default_value(level, name)?.len();

        // The options of the IP level may also be given as one byte.
        if value.len() < len && level != IPPROTO_IP {
            return errno(EINVAL);
        }
        value.resize(len, 0);

        let number = i32::decode(&value).unwrap_or(0);
        let value = match (level, name) {
            // Linux doubles the size, to leave room for its own bookkeeping.
            (SOL_SOCKET, SO_RCVBUF | SO_SNDBUF) => {
                number.saturating_mul(2).max(MIN_BUFFER_BYTES).encode()
            }
            (SOL_SOCKET, SO_BROADCAST | SO_KEEPALIVE | SO_REUSEADDR | SO_REUSEPORT)
            | (IPPROTO_TCP, TCP_CORK | TCP_NODELAY) => i32::from(number != 0).encode(),
            (IPPROTO_TCP, TCP_KEEPIDLE | TCP_KEEPINTVL)
                if !(1..=MAX_KEEPALIVE_SECONDS).contains(&number) =>
            {
                return errno(EINVAL);
            }
            (IPPROTO_TCP, TCP_KEEPCNT | TCP_SYNCNT) if !(1..=MAX_RETRIES).contains(&number) => {
                return errno(EINVAL);
            }
            (IPPROTO_TCP, TCP_USER_TIMEOUT) if number < 0 => return errno(EINVAL),
            (IPPROTO_TCP, TCP_LINGER2) if number == 0 => Self::default_value(level, name)?,
            (IPPROTO_TCP, TCP_LINGER2) => number.clamp(-1, MAX_CLOSED_SECONDS).encode(),
            _ => value,
        };

        self.0.insert((level, name), value);
        Ok(())
    }

    fn value<T: Wire>(&self, name: i32) -> Option<T> {
        T::decode(self.0.get(&(SOL_SOCKET, name))?)
    }

    pub(crate) fn is_enabled(&self, level: i32, name: i32) -> bool {
        self.0.get(&(level, name)).is_some_and(|value| value.iter().any(|byte| *byte != 0))
    }

    /// Returns the value of `SO_RCVTIMEO` or `SO_SNDTIMEO`.
    pub(crate) fn timeout(&self, name: i32) -> Option<Nanos> {
        self.value::<Timeval>(name)?.to_nanos().filter(|timeout| *timeout > 0)
    }

    /// Returns the value of a TCP option, or 0 if it is negative.
    fn tcp_number(&self, name: i32) -> u64 {
        let value = self.get(IPPROTO_TCP, name).ok().and_then(|value| i32::decode(&value));
        u64::try_from(value.expect("the option is an integer")).unwrap_or(0)
    }

    /// Returns the times after which a TCP connection with these options gives up on its peer.
    fn tcp_timeouts(&self) -> Timeouts {
        let keepalive = Keepalive {
            idle: self.tcp_number(TCP_KEEPIDLE) * SECOND,
            interval: self.tcp_number(TCP_KEEPINTVL) * SECOND,
            probes: self.tcp_number(TCP_KEEPCNT),
        };
        let user = self.tcp_number(TCP_USER_TIMEOUT) * MILLISECOND;

        // Linux waits a second for its first attempt to connect, and twice as long for each retry.
        let mut connect = 0;
        let mut backoff = SECOND;
        for _ in 0..=self.tcp_number(TCP_SYNCNT) {
            connect += backoff;
            backoff = (2 * backoff).min(MAX_CONNECT_BACKOFF);
        }

        Timeouts {
            connect,
            keepalive: self.is_enabled(SOL_SOCKET, SO_KEEPALIVE).then_some(keepalive),
            user: (user > 0).then_some(user),
            closed: self.tcp_number(TCP_LINGER2) * SECOND,
        }
    }

    /// Returns whether closing the socket resets its connection.
    pub(crate) fn aborts_on_close(&self) -> bool {
        self.value::<Linger>(SO_LINGER)
            .is_some_and(|linger| linger.is_enabled != 0 && linger.seconds == 0)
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
            socket.set_timeouts(net, self.options.tcp_timeouts());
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
            Family::Inet(socket) => socket.receive(&mut kernel.net, len as usize, peeks),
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

    /// Returns the number of bytes that the next read would return.
    pub(crate) fn unsent_bytes(&self, net: &Network) -> CallResult<usize> {
        match &self.family {
            Family::Inet(socket) => socket.unsent_bytes(net),
            Family::Unix(socket) => Ok(socket.unsent_bytes()),
            Family::Netlink(_) => Ok(0),
        }
    }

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
