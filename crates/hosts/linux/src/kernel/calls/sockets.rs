//! The calls that create, name, connect and configure sockets.

use libc::*;
use squall_posix::socket::{InetSocket, MAX_OPTION_BYTES, Protocol};

use super::{Open, check_flags};
use crate::abi::{Address, Fd, Pointer, Wire, structs};
use crate::kernel::objects::descriptor::Object;
use crate::kernel::objects::interfaces::RouteSocket;
use crate::kernel::objects::socket::{Credentials, Family, Socket, SocketAddress};
use crate::kernel::objects::unix::{UnixName, UnixSocket};
use crate::kernel::{Break, Call, CallResult, Kernel, errno};

const DESCRIPTOR_FLAGS: i32 = SOCK_CLOEXEC | SOCK_NONBLOCK;

structs! {
    /// `struct tcp_info`. There are no statistics.
    struct ConnectionInfo {
        state: u8,
        details: [u8; 7],
        statistics: [u32; 24],
    }
}

impl Open {
    /// Calls `use_socket` with the descriptor's socket.
    pub(super) fn with_socket<T>(
        &self,
        use_socket: impl FnOnce(&mut Socket) -> CallResult<T>,
    ) -> CallResult<T> {
        match &mut self.description.borrow_mut().object {
            Object::Socket(socket) => use_socket(socket),
            _ => errno(ENOTSOCK),
        }
    }
}

pub(super) fn read_address(call: Call, address: Address, len: u32) -> CallResult<SocketAddress> {
    if len as usize > size_of::<sockaddr_storage>() {
        return errno(EINVAL);
    }
    SocketAddress::decode(&call.memory.read_bytes(address, len.into())?)
}

/// Writes as much of a socket's address as fits, and then its full length.
pub(super) fn write_address(
    call: Call,
    name: &SocketAddress,
    address: Address,
    len: Pointer<u32>,
) -> CallResult {
    if address != 0 {
        let bytes = name.encode();
        let capacity = call.memory.read(len)? as usize;
        call.memory.write_bytes(address, &bytes[..bytes.len().min(capacity)])?;
        call.memory.write(len, &(bytes.len() as u32))?;
    }
    Ok(0)
}

impl Kernel {
    pub(super) fn sys_socket(
        &mut self,
        call: Call,
        domain: i32,
        kind_and_flags: i32,
        protocol: i32,
    ) -> CallResult {
        let kind = kind_and_flags & !DESCRIPTOR_FLAGS;
        let inet = |protocol| Family::Inet(InetSocket::new(protocol, &self.bindings));
        let family = match (domain, kind, protocol) {
            (AF_INET, SOCK_STREAM, 0 | IPPROTO_TCP) => inet(Protocol::Tcp),
            (AF_INET, SOCK_DGRAM, 0 | IPPROTO_UDP) => inet(Protocol::Udp),
            (AF_UNIX, SOCK_STREAM | SOCK_DGRAM | SOCK_SEQPACKET, 0 | PF_UNIX) => {
                Family::Unix(UnixSocket::new(kind, call.process))
            }
            (AF_NETLINK, SOCK_RAW | SOCK_DGRAM, NETLINK_ROUTE) => {
                Family::Netlink(RouteSocket::default())
            }
            _ => return self.refuse_socket(domain, kind, protocol),
        };

        let flags = O_RDWR | kind_and_flags & DESCRIPTOR_FLAGS;
        self.install(call, Object::Socket(Socket::new(kind, family)), flags)
    }

    /// Fails the creation of a type of socket that is not simulated.
    fn refuse_socket(&self, domain: i32, kind: i32, protocol: i32) -> CallResult {
        let feature = match (domain, kind, protocol) {
            (AF_INET, SOCK_RAW, _) => "raw sockets".to_owned(),
            (AF_INET, _, IPPROTO_MPTCP) => "MPTCP sockets".to_owned(),
            (AF_INET, _, IPPROTO_SCTP) => "SCTP sockets".to_owned(),
            (AF_INET6, ..) => "IPv6 sockets".to_owned(),
            (AF_PACKET, ..) => "packet sockets".to_owned(),
            (AF_NETLINK, _, NETLINK_SOCK_DIAG) => "NETLINK_SOCK_DIAG sockets".to_owned(),
            (AF_NETLINK, ..) => format!("netlink sockets of protocol {protocol}"),
            _ => format!("`socket({domain}, {kind}, {protocol})`"),
        };
        self.observer.borrow_mut().feature_refused(&feature);

        match (domain, kind) {
            (AF_INET, SOCK_RAW) => errno(EPERM),
            (AF_INET | AF_UNIX | AF_NETLINK, _) => errno(EPROTONOSUPPORT),
            _ => errno(EAFNOSUPPORT),
        }
    }

    pub(super) fn sys_socketpair(
        &mut self,
        call: Call,
        domain: i32,
        kind_and_flags: i32,
        _protocol: i32,
        fds: Pointer<[Fd; 2]>,
    ) -> CallResult {
        let kind = kind_and_flags & !DESCRIPTOR_FLAGS;
        if domain != AF_UNIX || !matches!(kind, SOCK_STREAM | SOCK_DGRAM | SOCK_SEQPACKET) {
            return errno(EOPNOTSUPP);
        }

        let (first, second) = UnixSocket::pair(kind, call.process);
        let end = |socket| (Object::Socket(Socket::new(kind, Family::Unix(socket))), O_RDWR);
        self.install_pair(call, [end(first), end(second)], kind_and_flags & DESCRIPTOR_FLAGS, fds)
    }

    pub(super) fn sys_bind(
        &mut self,
        call: Call,
        fd: Fd,
        address: Address,
        len: u32,
    ) -> CallResult {
        self.open_descriptor(call, fd)?.with_socket(|socket| {
            match (&mut socket.family, read_address(call, address, len)?) {
                (Family::Inet(inet), SocketAddress::Inet(address)) => {
                    self.with_binding(inet, |inet, net| inet.bind(net, address, &socket.options))?;
                }
                (Family::Inet(_), _) => return errno(EAFNOSUPPORT),
                (Family::Unix(unix), SocketAddress::Unix(name)) => {
                    self.bind_unix(call, unix, name)?
                }
                (Family::Netlink(_), SocketAddress::Netlink) => {}
                (Family::Unix(_) | Family::Netlink(_), _) => return errno(EINVAL),
            }
            Ok(0)
        })
    }

    fn bind_unix(&mut self, call: Call, socket: &UnixSocket, mut name: Vec<u8>) -> CallResult<()> {
        if !socket.name().is_empty() {
            return errno(EINVAL);
        }
        if name.is_empty() {
            // Linux's autobind feature chooses an abstract name of five hexadecimal digits.
            name = format!("\0{:05x}", self.net.ephemeral_port()).into_bytes();
        }

        let key = match name[0] {
            0 => UnixName::Abstract(name.clone()),
            _ => match self.create_socket_node(call, &name) {
                Err(Break::Errno(EEXIST)) => return errno(EADDRINUSE),
                result => UnixName::File(result?),
            },
        };
        socket.bind(&mut self.unix_names, key, name)
    }

    /// Returns the Unix socket that is bound to `name`.
    pub(super) fn find_unix(&self, call: Call, name: Vec<u8>) -> CallResult<UnixSocket> {
        let key = match name.first() {
            None => return errno(EINVAL),
            Some(0) => Some(UnixName::Abstract(name)),
            Some(_) => self.find_inode(call, &name)?.map(UnixName::File),
        };
        key.and_then(|key| self.unix_names.find(&key)).ok_or(Break::Errno(ECONNREFUSED))
    }

    pub(super) fn sys_listen(&mut self, call: Call, fd: Fd, _backlog: i32) -> CallResult {
        self.open_descriptor(call, fd)?.with_socket(|socket| match &mut socket.family {
            Family::Inet(inet) => self.listen(call, inet),
            Family::Unix(unix) => unix.listen(),
            Family::Netlink(_) => errno(EOPNOTSUPP),
        })?;
        Ok(0)
    }

    pub(super) fn sys_connect(
        &mut self,
        call: Call,
        fd: Fd,
        address: Address,
        len: u32,
    ) -> CallResult {
        let open = self.open_descriptor(call, fd)?;
        let timeout = open.with_socket(|socket| Ok(socket.options.timeout(SO_SNDTIMEO)))?;
        let to = read_address(call, address, len)?;

        let result = open.with_socket(|socket| match (&mut socket.family, to) {
            (Family::Inet(inet), SocketAddress::Inet(to)) => {
                let result = self.connect(inet, to);
                socket.apply_options(&mut self.net);
                result
            }
            (Family::Inet(inet), SocketAddress::Unspecified) => {
                inet.disconnect(true);
                Ok(())
            }
            (Family::Inet(_), _) => errno(EAFNOSUPPORT),
            (Family::Unix(unix), SocketAddress::Unix(name)) => {
                unix.connect(&self.find_unix(call, name)?).inspect(|()| self.scheduler.notify())
            }
            (Family::Netlink(_), SocketAddress::Netlink) => Ok(()),
            (Family::Unix(_) | Family::Netlink(_), _) => errno(EINVAL),
        });

        // A blocking socket waits for the outcome. If the socket is nonblocking or its timeout has
        // passed, `block` fails with `EAGAIN`, but `connect` must return its own error.
        match result {
            Err(Break::Errno(error @ (EINPROGRESS | EALREADY | EAGAIN))) => {
                match self.block(call, &open, timeout) {
                    Err(Break::Errno(_)) => errno(error),
                    wait => wait,
                }
            }
            result => result.and(Ok(0)),
        }
    }

    pub(super) fn sys_accept4(
        &mut self,
        call: Call,
        fd: Fd,
        address: Address,
        len: Pointer<u32>,
        flags: i32,
    ) -> CallResult {
        check_flags(flags, DESCRIPTOR_FLAGS)?;
        let open = self.open_descriptor(call, fd)?;
        let timeout = open.with_socket(|socket| Ok(socket.options.timeout(SO_RCVTIMEO)))?;

        // Check the limit first, so that a connection is not lost for lack of a descriptor.
        self.free_descriptor(call, 0)?;

        let accepted = open.with_socket(|socket| {
            let family = match &socket.family {
                Family::Inet(inet) => Family::Inet(inet.accept(&mut self.net)?),
                Family::Unix(unix) => Family::Unix(unix.accept()?),
                Family::Netlink(_) => return errno(EOPNOTSUPP),
            };
            Ok(Socket { kind: socket.kind, family, options: socket.options.clone() })
        });

        let accepted = match accepted {
            Err(Break::Errno(EAGAIN)) => return self.block(call, &open, timeout),
            result => result?,
        };
        accepted.apply_options(&mut self.net);

        // A connection may be waiting for room in the backlog.
        self.scheduler.notify();
        let peer = self.peer_address(&accepted).unwrap_or(SocketAddress::Unspecified);
        write_address(call, &peer, address, len)?;
        self.install(call, Object::Socket(accepted), O_RDWR | flags)
    }

    pub(super) fn sys_shutdown(&mut self, call: Call, fd: Fd, how: i32) -> CallResult {
        let result =
            self.open_descriptor(call, fd)?.with_socket(|socket| match &mut socket.family {
                _ if !matches!(how, SHUT_RD | SHUT_WR | SHUT_RDWR) => errno(EINVAL),
                Family::Inet(inet) => Ok(inet.shut_down(&mut self.net, how)?),
                Family::Unix(unix) => {
                    unix.shut_down(how);
                    Ok(())
                }
                Family::Netlink(_) => errno(EOPNOTSUPP),
            });

        self.close_dropped_sockets();
        self.scheduler.notify();
        result.and(Ok(0))
    }

    pub(super) fn sys_getsockname(
        &mut self,
        call: Call,
        fd: Fd,
        address: Address,
        len: Pointer<u32>,
    ) -> CallResult {
        self.open_descriptor(call, fd)?.with_socket(|socket| {
            let name = match &socket.family {
                Family::Inet(inet) => SocketAddress::Inet(inet.local_address(&self.net)),
                Family::Unix(unix) => SocketAddress::Unix(unix.name()),
                Family::Netlink(_) => SocketAddress::Netlink,
            };
            write_address(call, &name, address, len)
        })
    }

    pub(super) fn sys_getpeername(
        &mut self,
        call: Call,
        fd: Fd,
        address: Address,
        len: Pointer<u32>,
    ) -> CallResult {
        self.open_descriptor(call, fd)?.with_socket(|socket| {
            let name = match &socket.family {
                Family::Inet(inet) if !inet.is_connected(&self.net) => None,
                _ => self.peer_address(socket),
            };
            write_address(call, &name.ok_or(Break::Errno(ENOTCONN))?, address, len)
        })
    }

    fn peer_address(&self, socket: &Socket) -> Option<SocketAddress> {
        match &socket.family {
            Family::Inet(inet) => inet.remote_address(&self.net).map(SocketAddress::Inet),
            Family::Unix(unix) => unix.peer_name().map(SocketAddress::Unix),
            Family::Netlink(_) => Some(SocketAddress::Netlink),
        }
    }

    pub(super) fn sys_getsockopt(
        &mut self,
        call: Call,
        fd: Fd,
        level: i32,
        name: i32,
        value: Address,
        len: Pointer<u32>,
    ) -> CallResult {
        let mut bytes = self.open_descriptor(call, fd)?.with_socket(|socket| {
            check_level(socket, level)?;
            match (level, &socket.family) {
                (SOL_SOCKET, _) => self.socket_option(socket, name),
                (IPPROTO_TCP, Family::Inet(inet)) if name == TCP_INFO => {
                    let state = inet.state_code(&self.net);
                    Ok(ConnectionInfo { state, ..ConnectionInfo::default() }.encode())
                }
                _ => Ok(socket.options.get(level, name)?),
            }
        })?;

        bytes.truncate(call.memory.read(len)? as usize);
        call.memory.write_bytes(value, &bytes)?;
        call.memory.write(len, &(bytes.len() as u32))?;
        Ok(0)
    }

    /// Returns the value of an option at the level `SOL_SOCKET`.
    fn socket_option(&self, socket: &mut Socket, name: i32) -> CallResult<Vec<u8>> {
        let number = match (name, &mut socket.family) {
            (SO_TYPE, _) => socket.kind,
            (SO_ERROR, Family::Inet(inet)) => inet.take_error(&self.net).unwrap_or(0),
            (SO_ERROR, Family::Unix(unix)) => unix.take_error().unwrap_or(0),
            (SO_DOMAIN, Family::Inet(_)) => AF_INET,
            (SO_DOMAIN, Family::Unix(_)) => AF_UNIX,
            (SO_DOMAIN, Family::Netlink(_)) => AF_NETLINK,
            (SO_PROTOCOL, Family::Inet(inet)) if inet.protocol == Protocol::Tcp => IPPROTO_TCP,
            (SO_PROTOCOL, Family::Inet(_)) => IPPROTO_UDP,
            (SO_ACCEPTCONN, Family::Inet(inet)) => inet.is_listening().into(),
            (SO_ACCEPTCONN, Family::Unix(unix)) => unix.is_listening().into(),
            (SO_ERROR | SO_PROTOCOL | SO_ACCEPTCONN, _) => 0,
            (SO_RCVLOWAT | SO_SNDLOWAT, _) => 1,
            (SO_PEERCRED, Family::Unix(unix)) => {
                let process = unix.peer_process().unwrap_or(0);
                return Ok(Credentials::of(process, self.user).encode());
            }
            _ => return Ok(socket.options.get(SOL_SOCKET, name)?),
        };

        Ok(number.encode())
    }

    pub(super) fn sys_setsockopt(
        &mut self,
        call: Call,
        fd: Fd,
        level: i32,
        name: i32,
        value: Address,
        len: u32,
    ) -> CallResult {
        self.open_descriptor(call, fd)?.with_socket(|socket| {
            check_level(socket, level)?;
            let value = call.memory.read_bytes(value, MAX_OPTION_BYTES.min(len.into()))?;
            socket.options.set(level, name, value)?;
            socket.apply_options(&mut self.net);
            Ok(0)
        })
    }
}

/// Checks that a socket's protocols include the one that an option belongs to.
fn check_level(socket: &Socket, level: i32) -> CallResult<()> {
    match (level, &socket.family) {
        (SOL_SOCKET, _) | (IPPROTO_IP, Family::Inet(_)) => Ok(()),
        (IPPROTO_TCP, Family::Inet(inet)) if inet.protocol == Protocol::Tcp => Ok(()),
        (_, Family::Unix(_)) => errno(EOPNOTSUPP),
        _ => errno(ENOPROTOOPT),
    }
}
