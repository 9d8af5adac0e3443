//! The calls for IPv4 sockets. Nothing here reaches the host's network.

use std::net::{Ipv4Addr, SocketAddrV4};

use libc::*;
use squall_posix::net;

use super::descriptors::Buffers;
use super::{errno, unsupported};
use crate::linux::descriptor::{Description, Object, Protocol, Socket, SocketState};
use crate::linux::kernel::{Attempt, Break, Call, CallResult, Kernel};
use crate::linux::process::integer;

const MAX_DATAGRAM_BYTES: usize = 65507;

/// The value that is reported for `SO_SNDBUF` and `SO_RCVBUF`.
const BUFFER_BYTES: i32 = 256 << 10;

const UNBOUND: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);

impl Kernel {
    #[allow(non_upper_case_globals, reason = "the names are libc's")]
    pub(super) fn socket_call(&mut self, call: Call) -> Option<CallResult> {
        let [a, b, c, d, ..] = call.args;
        let handler: fn(&mut Kernel, Call, &mut Socket, i32) -> CallResult = match call.number {
            SYS_socket => return Some(self.open_socket(call, a as i32, b as i32, c as i32)),
            SYS_socketpair if b as i32 & 0xf == SOCK_STREAM => {
                return Some(self.open_pair(call, Protocol::Unix, d, b as i32));
            }
            SYS_socketpair => return Some(unsupported("a pair of datagram sockets")),
            SYS_bind => Kernel::bind,
            SYS_listen => Kernel::listen,
            SYS_connect => Kernel::connect,
            SYS_accept | SYS_accept4 => Kernel::accept,
            SYS_shutdown => Kernel::shut_down,
            SYS_getsockname | SYS_getpeername => Kernel::return_name,
            SYS_getsockopt => Kernel::get_option,
            SYS_setsockopt => Kernel::set_option,
            SYS_sendto => Kernel::send_to,
            SYS_sendmsg => Kernel::send_message,
            SYS_recvfrom => Kernel::receive_from,
            SYS_recvmsg => Kernel::receive_message,
            _ => return None,
        };
        Some(self.description(a).and_then(|description| match &mut *description.borrow_mut() {
            Description { object: Object::Socket(socket), flags }
                if socket.protocol != Protocol::Pipe =>
            {
                handler(self, call, socket, *flags)
            }
            _ => errno(ENOTSOCK),
        }))
    }

    fn open_socket(&mut self, call: Call, family: i32, kind: i32, number: i32) -> CallResult {
        let protocol = match (family, kind & 0xf, number) {
            (AF_INET, SOCK_STREAM, 0 | IPPROTO_TCP) => Protocol::Tcp,
            (AF_INET, SOCK_DGRAM, 0 | IPPROTO_UDP) => Protocol::Udp,
            (AF_INET, ..) => return errno(EPROTONOSUPPORT),
            (AF_UNIX, ..) => Protocol::Unix,
            (AF_NETLINK, _, NETLINK_ROUTE) => Protocol::Netlink,
            _ => return errno(EAFNOSUPPORT),
        };
        let mut socket = Socket { protocol, state: SocketState::New, read_timeout: None };
        if protocol == Protocol::Netlink {
            self.bind_if_new(&mut socket)?;
        }
        self.open_placeholder(call, Object::Socket(socket), kind)
    }

    fn read_address(&self, address: u64) -> CallResult<SocketAddrV4> {
        match self.process.read(address, 8)?[..] {
            [2, 0, high, low, a, b, c, d] => {
                Ok(SocketAddrV4::new(Ipv4Addr::new(a, b, c, d), u16::from_be_bytes([high, low])))
            }
            _ => errno(EAFNOSUPPORT),
        }
    }

    /// Writes a socket's address and its length, unless `address` is null. Only IP sockets have
    /// names.
    fn write_address(
        &self,
        socket: &Socket,
        (address, len): (u64, u64),
        name: SocketAddrV4,
    ) -> CallResult<()> {
        if address != 0 {
            let bytes = match socket.protocol {
                Protocol::Unix | Protocol::Pipe => vec![AF_UNIX as u8, 0],
                Protocol::Netlink => [&[AF_NETLINK as u8][..], &[0; 11]].concat(),
                Protocol::Tcp | Protocol::Udp => {
                    [&[2, 0], &name.port().to_be_bytes()[..], &name.ip().octets(), &[0; 8]].concat()
                }
            };
            self.scatter(&Buffers::single(address, self.process.read_u32(len)?.into()), &bytes)?;
            self.process.write_u32(len, bytes.len() as u32)?;
        }
        Ok(())
    }

    fn bind(&mut self, call: Call, socket: &mut Socket, _: i32) -> CallResult {
        if matches!(socket.protocol, Protocol::Unix | Protocol::Netlink) {
            // The name is ignored. A Unix socket can listen, but nothing can connect to it.
            return Ok(0);
        }
        self.bind_to(socket, self.read_address(call.args[1])?).and(Ok(0))
    }

    fn bind_to(&mut self, socket: &mut Socket, mut local: SocketAddrV4) -> CallResult<()> {
        if !matches!(socket.state, SocketState::New) {
            return errno(EINVAL);
        } else if self.net.owner(*local.ip()) != self.net.owner(Ipv4Addr::LOCALHOST) {
            return errno(EADDRNOTAVAIL);
        } else if local.port() == 0 {
            local.set_port(self.net.ephemeral_port());
        }
        socket.state = match socket.protocol {
            Protocol::Udp | Protocol::Netlink if self.net.datagrams.bind(local) => {
                SocketState::Datagrams { local, peer: None }
            }
            Protocol::Udp | Protocol::Netlink => return errno(EADDRINUSE),
            _ => SocketState::Bound(local),
        };
        Ok(())
    }

    fn bind_if_new(&mut self, socket: &mut Socket) -> CallResult<()> {
        if matches!(socket.state, SocketState::New) {
            self.bind_to(socket, UNBOUND)
        } else {
            Ok(())
        }
    }

    fn listen(&mut self, _: Call, socket: &mut Socket, _: i32) -> CallResult {
        self.bind_if_new(socket)?;
        match socket.state {
            SocketState::Bound(local) if self.net.listeners.bind(local) => {
                socket.state = SocketState::Listening(local);
                Ok(0)
            }
            SocketState::Bound(_) => errno(EADDRINUSE),
            SocketState::Listening(_) => Ok(0),
            _ => errno(EINVAL),
        }
    }

    fn connect(&mut self, call: Call, socket: &mut Socket, flags: i32) -> CallResult {
        if socket.protocol == Protocol::Unix {
            return errno(ENOENT);
        }
        let to = self.read_address(call.args[1])?;
        if socket.protocol == Protocol::Udp {
            self.net.owner(*to.ip()).ok_or(Break::Errno(ENETUNREACH))?;
            self.bind_if_new(socket)?;
        }
        let (end, is_new) = match &mut socket.state {
            SocketState::Datagrams { peer, .. } => {
                *peer = Some(to);
                return Ok(0);
            }
            SocketState::Listening(_) => return errno(EISCONN),
            SocketState::Connected(end) => (*end, false),
            SocketState::New | SocketState::Bound(_) => {
                (self.net.connect(to).ok_or(Break::Errno(ENETUNREACH))?, true)
            }
        };
        socket.state = SocketState::Connected(end);
        let (connection, blocks) = (self.net.connection(end), flags & O_NONBLOCK == 0);
        match connection.error {
            _ if is_new && !blocks => errno(EINPROGRESS),
            Some(error) => errno(error.errno()),
            None if !connection.is_established() && blocks => self.block(call, flags, None),
            None if !connection.is_established() => errno(EALREADY),
            None if is_new || blocks || call.attempt != Attempt::First => Ok(0),
            None => errno(EISCONN),
        }
    }

    fn accept(&mut self, call: Call, socket: &mut Socket, flags: i32) -> CallResult {
        let [_, address, len, new_flags, ..] = call.args;
        let SocketState::Listening(local) = socket.state else { return errno(EINVAL) };
        let Some(end) = self.net.listeners.route(local).and_then(|queue| queue.items.pop_front())
        else {
            return self.block(call, flags, socket.read_timeout);
        };
        self.write_address(socket, (address, len), self.net.connection(end).remote)?;
        let accepted = Object::Socket(Socket { state: SocketState::Connected(end), ..*socket });
        self.open_placeholder(
            call,
            accepted,
            if call.number == SYS_accept4 { new_flags as i32 } else { 0 },
        )
    }

    fn shut_down(&mut self, call: Call, socket: &mut Socket, _: i32) -> CallResult {
        let SocketState::Connected(end) = socket.state else { return errno(ENOTCONN) };
        if call.args[1] as i32 != SHUT_RD {
            self.net.shut_down(end);
        }
        self.net.connection_mut(end).is_at_end |= call.args[1] as i32 != SHUT_WR;
        self.has_new_io = true;
        Ok(0)
    }

    fn return_name(&mut self, call: Call, socket: &mut Socket, _: i32) -> CallResult {
        let (local, peer) = match socket.state {
            SocketState::New => (UNBOUND, None),
            SocketState::Bound(local) | SocketState::Listening(local) => (local, None),
            SocketState::Datagrams { local, peer: peer @ Some(_) }
                if local.ip().is_unspecified() =>
            {
                (SocketAddrV4::new(self.net.address(), local.port()), peer)
            }
            SocketState::Datagrams { local, peer } => (local, peer),
            SocketState::Connected(end) => {
                let connection = self.net.connection(end);
                let is_connected = connection.is_established() && connection.error.is_none();
                (connection.local, is_connected.then_some(connection.remote))
            }
        };
        let name = if call.number == SYS_getsockname { Some(local) } else { peer };
        let (name, [_, address, len, ..]) = (name.ok_or(Break::Errno(ENOTCONN))?, call.args);
        self.write_address(socket, (address, len), name)?;
        Ok(0)
    }

    fn get_option(&mut self, call: Call, socket: &mut Socket, _: i32) -> CallResult {
        let [_, level, name, address, len, _] = call.args;
        let value = match (level as i32, name as i32, socket.state) {
            (SOL_SOCKET, SO_ERROR, SocketState::Connected(end)) => {
                self.net.connection(end).error.map_or(0, net::Error::errno)
            }
            (SOL_SOCKET, SO_TYPE, _) if socket.protocol == Protocol::Udp => SOCK_DGRAM,
            (SOL_SOCKET, SO_TYPE, _) => SOCK_STREAM,
            (SOL_SOCKET, SO_DOMAIN, _) if socket.protocol == Protocol::Unix => AF_UNIX,
            (SOL_SOCKET, SO_DOMAIN, _) => AF_INET,
            (SOL_SOCKET, SO_SNDBUF | SO_RCVBUF, _) => BUFFER_BYTES,
            (SOL_SOCKET, SO_ACCEPTCONN, SocketState::Listening(_)) => 1,
            _ => 0,
        };
        let mut bytes = value.to_le_bytes().to_vec();
        bytes.resize(self.process.read_u32(len)?.min(1024) as usize, 0);
        self.process.write(address, &bytes)?;
        Ok(0)
    }

    /// Records a receive timeout. Other options have no effect.
    fn set_option(&mut self, call: Call, socket: &mut Socket, _: i32) -> CallResult {
        let [_, level, name, address, ..] = call.args;
        if (level as i32, name as i32) == (SOL_SOCKET, SO_RCVTIMEO) {
            socket.read_timeout = self.read_time(address, 1000)?.filter(|timeout| *timeout > 0);
        }
        Ok(0)
    }

    fn send_to(&mut self, call: Call, socket: &mut Socket, flags: i32) -> CallResult {
        let [_, buffer, len, options, to, _] = call.args;
        let bytes = self.gather(&Buffers::single(buffer, len))?;
        self.send(call, socket, with_options(flags, options), &bytes, (to != 0).then_some(to))
    }

    fn send_message(&mut self, call: Call, socket: &mut Socket, flags: i32) -> CallResult {
        let [to, _, parts, count] = self.process.read_words(call.args[1])?;
        let bytes = self.gather(&self.buffers(parts, count)?)?;
        self.send(call, socket, with_options(flags, call.args[2]), &bytes, (to != 0).then_some(to))
    }

    /// Sends bytes on a socket or pipe. `to` is the location of a datagram's destination.
    pub(super) fn send(
        &mut self,
        call: Call,
        socket: &mut Socket,
        flags: i32,
        bytes: &[u8],
        to: Option<u64>,
    ) -> CallResult {
        if socket.protocol == Protocol::Udp {
            self.bind_if_new(socket)?;
        }
        match socket.state {
            SocketState::Connected(end) => match self.net.write(end, bytes) {
                Err(net::Error::WouldBlock) => return self.block(call, flags, None),
                result => result.map_err(|error| Break::Errno(error.errno()))?,
            },
            SocketState::Datagrams { local, .. } if socket.protocol == Protocol::Netlink => {
                // The response is only the end of a list, with the request's sequence number.
                let done = [20, NLMSG_DONE as u32, integer(bytes, 8, 4) as u32, 0, 0];
                self.net.send_datagram(0, local, done.map(u32::to_le_bytes).as_flattened());
            }
            SocketState::Datagrams { .. } if bytes.len() > MAX_DATAGRAM_BYTES => {
                return errno(EMSGSIZE);
            }
            SocketState::Datagrams { local, peer } => {
                let to = to.map(|to| self.read_address(to)).transpose()?.or(peer);
                if !self.net.send_datagram(
                    local.port(),
                    to.ok_or(Break::Errno(EDESTADDRREQ))?,
                    bytes,
                ) {
                    return errno(ENETUNREACH);
                }
            }
            _ if socket.protocol == Protocol::Unix => return errno(ENOENT),
            _ => return errno(ENOTCONN),
        }
        Ok(bytes.len() as u64)
    }

    fn receive_from(&mut self, call: Call, socket: &mut Socket, flags: i32) -> CallResult {
        let [_, buffer, len, options, from, from_len] = call.args;
        let (len, sender) =
            self.receive(call, (*socket, flags), &Buffers::single(buffer, len), options)?;
        match sender {
            Some(sender) => self.write_address(socket, (from, from_len), sender)?,
            None if from != 0 => self.process.write_u32(from_len, 0)?,
            None => {}
        }
        Ok(len)
    }

    fn receive_message(&mut self, call: Call, socket: &mut Socket, flags: i32) -> CallResult {
        let [_, header, options, ..] = call.args;
        let fields = self.process.read(header, 32)?;
        let buffers = self.buffers(integer(&fields, 16, 8), integer(&fields, 24, 8))?;
        let (len, sender) = self.receive(call, (*socket, flags), &buffers, options)?;
        match sender {
            Some(sender) => {
                self.write_address(socket, (integer(&fields, 0, 8), header + 8), sender)?
            }
            None => self.process.write_u32(header + 8, 0)?,
        }
        // There are no control messages and no flags.
        self.process.write(header + 40, &[0; 12])?;
        Ok(len)
    }

    /// Receives bytes from a socket or pipe. Returns their length and, for a datagram, its sender.
    pub(super) fn receive(
        &mut self,
        call: Call,
        (socket, flags): (Socket, i32),
        buffers: &Buffers,
        options: u64,
    ) -> CallResult<(u64, Option<SocketAddrV4>)> {
        let (flags, has) =
            (with_options(flags, options), |option: i32| options as i32 & option != 0);
        match socket.state {
            SocketState::Connected(end) => {
                let connection = self.net.connection_mut(end);
                let len = connection.readable.len().min(buffers.len() as usize);
                let needed = if has(MSG_WAITALL) && flags & O_NONBLOCK == 0 {
                    buffers.len()
                } else {
                    buffers.len().min(1)
                };
                if let Some(error) = connection.error.filter(|_| len == 0 && !connection.is_at_end)
                {
                    return errno(error.errno());
                } else if len as u64 >= needed || connection.is_at_end || connection.error.is_some()
                {
                    let bytes = connection.readable.make_contiguous()[..len].to_vec();
                    connection.readable.drain(..if has(MSG_PEEK) { 0 } else { len });
                    return Ok((self.scatter(buffers, &bytes)?, None));
                }
            }
            SocketState::Datagrams { local, .. } => {
                let queue =
                    &mut self.net.datagrams.route(local).expect("the socket is bound").items;
                if let Some((from, bytes)) =
                    if has(MSG_PEEK) { queue.front().cloned() } else { queue.pop_front() }
                {
                    return Ok((self.scatter(buffers, &bytes)?, Some(from)));
                }
            }
            SocketState::New if socket.protocol == Protocol::Udp => {}
            _ => return errno(ENOTCONN),
        }
        self.block(call, flags, socket.read_timeout).map(|len| (len, None))
    }
}

/// Adds `O_NONBLOCK` to a socket's flags if a call's `options` contain `MSG_DONTWAIT`.
fn with_options(flags: i32, options: u64) -> i32 {
    if options as i32 & MSG_DONTWAIT == 0 { flags } else { flags | O_NONBLOCK }
}
