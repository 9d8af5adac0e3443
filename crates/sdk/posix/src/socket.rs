//! TCP and UDP sockets, on top of a node's [network stack](Network). Nothing here reaches the host's
//! network.
//!
//! No call blocks. It fails with the error number that Linux returns for a nonblocking socket, and a
//! host that needs to block waits for the socket's [readiness](InetSocket::readiness) and tries again.

mod options;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::rc::{Rc, Weak};

use libc::*;

pub use self::options::{MAX_OPTION_BYTES, Options};
use crate::fs::Errno;
use crate::net::{self, End, Network, Readiness};

type Result<T> = std::result::Result<T, Errno>;

/// The bytes that a socket has received, and their sender if they are a datagram.
pub type Received = (Vec<u8>, Option<SocketAddrV4>);

/// The length of the longest UDP datagram.
pub const MAX_DATAGRAM_BYTES: u64 = 65507;

/// The number of ephemeral ports.
const EPHEMERAL_PORTS: usize = 1 << 14;

/// The edge counter of an unconnected socket. It differs from that of any new connection or queue.
const UNCONNECTED_EDGES: u64 = u32::MAX as u64;

const UNBOUND: SocketAddrV4 = SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0);

/// The transport protocol of a socket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    /// A reliable stream.
    Tcp,
    /// Datagrams.
    Udp,
}

/// A socket's claim to a local address.
struct Binding {
    protocol: Protocol,
    address: SocketAddrV4,
    reuses_address: bool,
    reuses_port: bool,
    /// Whether the socket takes connections or datagrams from the address's queue.
    uses_queue: Cell<bool>,
}

impl Binding {
    fn conflicts_with(&self, other: &Binding) -> bool {
        let (own_ip, other_ip) = (self.address.ip(), other.address.ip());
        let overlaps = self.protocol == other.protocol
            && self.address.port() == other.address.port()
            && (own_ip == other_ip || own_ip.is_unspecified() || other_ip.is_unspecified());

        let is_listening = other.protocol == Protocol::Tcp && other.uses_queue.get();
        let may_share = self.reuses_port && other.reuses_port
            || self.reuses_address && other.reuses_address && !is_listening;
        overlaps && !may_share
    }
}

/// A part of the network stack that a socket no longer needs.
enum Dropped {
    Queue(Protocol, SocketAddrV4),
    Connection { end: End, aborts: bool },
}

/// The local addresses of a machine's sockets.
#[derive(Default)]
pub struct Bindings {
    all: RefCell<Vec<Weak<Binding>>>,
    /// The work that sockets have left behind, because they can't reach the network when they are
    /// dropped.
    dropped: RefCell<Vec<Dropped>>,
}

impl Bindings {
    fn iter(&self) -> impl Iterator<Item = Rc<Binding>> {
        let open: Vec<_> = self.all.borrow().iter().filter_map(Weak::upgrade).collect();
        open.into_iter()
    }

    /// Returns the TCP ports on which a socket is listening.
    pub fn listening_ports(&self) -> BTreeSet<u16> {
        let listeners = self
            .iter()
            .filter(|binding| binding.protocol == Protocol::Tcp && binding.uses_queue.get());
        listeners.map(|binding| binding.address.port()).collect()
    }

    fn users_of(&self, protocol: Protocol, address: SocketAddrV4) -> Vec<Rc<Binding>> {
        let same = self
            .iter()
            .filter(|binding| binding.protocol == protocol && binding.address == address);
        same.filter(|binding| binding.uses_queue.get()).collect()
    }

    /// Makes a socket use the queue for its address, which sockets with `SO_REUSEPORT` share.
    fn open_queue(&self, net: &mut Network, binding: &Binding) -> Result<()> {
        let is_open = match self.users_of(binding.protocol, binding.address).first() {
            Some(other) => !binding.conflicts_with(other),
            None if binding.protocol == Protocol::Tcp => net.listeners.bind(binding.address),
            None => net.datagrams.bind(binding.address),
        };

        binding.uses_queue.set(is_open);
        if is_open { Ok(()) } else { errno(EADDRINUSE) }
    }

    /// Closes the connections and queues of the sockets that have been dropped.
    pub fn close_dropped_sockets(&self, net: &mut Network) {
        for dropped in self.dropped.take() {
            match dropped {
                Dropped::Queue(protocol, address)
                    if !self.users_of(protocol, address).is_empty() => {}
                Dropped::Queue(Protocol::Udp, address) => drop(net.datagrams.unbind(address)),
                Dropped::Queue(Protocol::Tcp, address) => net.stop_listening(address),
                Dropped::Connection { end, aborts: true } => net.reset(end),
                Dropped::Connection { end, aborts: false } => net.close(end),
            }
        }
    }
}

#[derive(Clone, Copy)]
enum State {
    Unconnected,
    Listening(SocketAddrV4),
    /// A connection whose outcome `connect` has not returned yet.
    Connecting(End),
    Connected(End),
    /// A UDP socket with a default destination.
    Associated(SocketAddrV4),
}

/// A TCP or UDP socket. Its owner must [close](Self::close) it.
pub struct InetSocket {
    /// The socket's protocol, which never changes.
    pub protocol: Protocol,
    state: State,
    binding: Option<Rc<Binding>>,
    /// Whether nothing was bound to the destination of an earlier datagram.
    was_refused: bool,
    /// Whether a UDP socket has been shut down for reading.
    is_read_closed: bool,
    /// Whether a UDP socket has been shut down for writing.
    is_write_closed: bool,
    bindings: Rc<Bindings>,
}

impl InetSocket {
    /// Creates an unbound socket on the machine that has these `bindings`.
    pub fn new(protocol: Protocol, bindings: &Rc<Bindings>) -> Self {
        InetSocket {
            protocol,
            state: State::Unconnected,
            binding: None,
            was_refused: false,
            is_read_closed: false,
            is_write_closed: false,
            bindings: Rc::clone(bindings),
        }
    }

    /// Returns the socket's end of its connection, if it has one.
    pub fn end(&self) -> Option<End> {
        match self.state {
            State::Connecting(end) | State::Connected(end) => Some(end),
            State::Unconnected | State::Listening(_) | State::Associated(_) => None,
        }
    }

    /// Returns the address to which the socket is bound, if any.
    pub fn bound_address(&self) -> Option<SocketAddrV4> {
        self.binding.as_ref().map(|binding| binding.address)
    }

    /// Returns whether the socket accepts connections.
    pub fn is_listening(&self) -> bool {
        matches!(self.state, State::Listening(_))
    }

    /// Passes `options` on to the socket's connection. This must follow any change of either.
    pub fn apply_options(&self, net: &mut Network, options: &Options) {
        if let Some(end) = self.end() {
            net.set_timeouts(end, options.tcp_timeouts());
        }
    }

    /// Claims a local address. Port 0 stands for a free ephemeral port.
    pub fn bind(
        &mut self,
        net: &mut Network,
        address: SocketAddrV4,
        options: &Options,
    ) -> Result<()> {
        let bindings = &self.bindings;
        if self.binding.is_some() || self.end().is_some() {
            return errno(EINVAL);
        }
        if net.owner(*address.ip()) != net.owner(Ipv4Addr::LOCALHOST) {
            return errno(EADDRNOTAVAIL);
        }

        bindings.all.borrow_mut().retain(|binding| binding.strong_count() > 0);
        let is_ephemeral = address.port() == 0;
        let attempts = if is_ephemeral { EPHEMERAL_PORTS } else { 1 };
        let mut candidates = (0..attempts).map(|_| {
            let port = if is_ephemeral { net.ephemeral_port() } else { address.port() };
            Binding {
                protocol: self.protocol,
                address: SocketAddrV4::new(*address.ip(), port),
                reuses_address: options.is_enabled(SOL_SOCKET, SO_REUSEADDR),
                reuses_port: options.is_enabled(SOL_SOCKET, SO_REUSEPORT),
                uses_queue: Cell::new(false),
            }
        });
        let is_free =
            |candidate: &Binding| !bindings.iter().any(|other| candidate.conflicts_with(&other));
        let binding = Rc::new(candidates.find(is_free).ok_or(Errno(EADDRINUSE))?);

        // A TCP socket only needs its queue once it listens.
        if self.protocol == Protocol::Udp {
            bindings.open_queue(net, &binding)?;
        }
        bindings.all.borrow_mut().push(Rc::downgrade(&binding));
        self.binding = Some(binding);
        Ok(())
    }

    /// Binds the socket to an ephemeral port, unless it has an address. Returns its binding.
    fn ensure_bound(&mut self, net: &mut Network) -> Result<Rc<Binding>> {
        if self.binding.is_none() {
            self.bind(net, UNBOUND, &Options::default())?;
        }
        self.binding.clone().ok_or(Errno(EINVAL))
    }

    /// Starts to accept connections, and returns the address at which they arrive.
    pub fn listen(&mut self, net: &mut Network) -> Result<SocketAddrV4> {
        match self.state {
            _ if self.protocol == Protocol::Udp => errno(EOPNOTSUPP),
            State::Unconnected => {
                let binding = self.ensure_bound(net)?;
                self.bindings.open_queue(net, &binding)?;
                self.state = State::Listening(binding.address);
                Ok(binding.address)
            }
            State::Listening(address) => Ok(address),
            State::Connecting(_) | State::Connected(_) | State::Associated(_) => errno(EINVAL),
        }
    }

    /// Returns the next connection. Fails with `EAGAIN` if there is none.
    pub fn accept(&self, net: &mut Network) -> Result<InetSocket> {
        let State::Listening(local) = self.state else {
            return errno(if self.protocol == Protocol::Udp { EOPNOTSUPP } else { EINVAL });
        };
        let end = net.listeners.route(local).and_then(|queue| queue.items.pop_front());
        let state = State::Connected(end.ok_or(Errno(EAGAIN))?);
        Ok(InetSocket { state, ..InetSocket::new(Protocol::Tcp, &self.bindings) })
    }

    /// Starts to connect, which fails with `EINPROGRESS`, or returns the outcome of an earlier call.
    pub fn connect(&mut self, net: &mut Network, to: SocketAddrV4) -> Result<()> {
        match self.state {
            _ if self.protocol == Protocol::Udp => {
                net.owner(*to.ip()).ok_or(Errno(ENETUNREACH))?;
                self.ensure_bound(net)?;
                self.state = State::Associated(with_route(to));
                Ok(())
            }
            State::Unconnected => {
                let end = net.connect_from(self.bound_address().unwrap_or(UNBOUND), to);
                self.state = State::Connecting(end.ok_or(Errno(ENETUNREACH))?);
                errno(EINPROGRESS)
            }
            State::Connecting(end) => {
                let connection = net.connection(end);
                if connection.is_established() {
                    self.state = State::Connected(end);
                    return Ok(());
                }
                if connection.error.is_none() {
                    return errno(EALREADY);
                }

                let error = self.take_error(net).unwrap_or(ECONNABORTED);
                net.close(end);
                self.state = State::Unconnected;
                errno(error)
            }
            State::Listening(_) | State::Connected(_) | State::Associated(_) => errno(EISCONN),
        }
    }

    /// Dissolves the socket's association or connection, or makes it stop listening.
    pub fn disconnect(&mut self, aborts: bool) {
        let dropped = match std::mem::replace(&mut self.state, State::Unconnected) {
            State::Connecting(end) | State::Connected(end) => Dropped::Connection { end, aborts },
            State::Listening(address) => {
                self.binding.iter().for_each(|binding| binding.uses_queue.set(false));
                Dropped::Queue(Protocol::Tcp, address)
            }
            State::Unconnected | State::Associated(_) => return,
        };
        self.bindings.dropped.borrow_mut().push(dropped);
    }

    /// Gives up the socket's address and connection, in the next [`Bindings::close_dropped_sockets`].
    pub fn close(&mut self, aborts: bool) {
        self.disconnect(aborts);
        if let Some(binding) = self.binding.take().filter(|binding| binding.uses_queue.get()) {
            self.bindings
                .dropped
                .borrow_mut()
                .push(Dropped::Queue(binding.protocol, binding.address));
        }
    }

    /// Ends the directions that `how` names: `SHUT_RD`, `SHUT_WR` or `SHUT_RDWR`.
    pub fn shut_down(&mut self, net: &mut Network, how: i32) -> Result<()> {
        // As on Linux, this takes effect even if the call fails because there is no peer.
        if self.protocol == Protocol::Udp {
            self.is_read_closed |= how != SHUT_WR;
            self.is_write_closed |= how != SHUT_RD;
        }

        match self.state {
            State::Listening(_) if how != SHUT_WR => self.disconnect(false),
            State::Listening(_) | State::Associated(_) => {}
            State::Unconnected => return errno(ENOTCONN),
            State::Connecting(end) | State::Connected(end) => {
                if net.connection(end).error.is_some() {
                    return errno(ENOTCONN);
                }
                if how != SHUT_RD {
                    net.shut_down(end);
                }
                if how != SHUT_WR {
                    net.connection_mut(end).shut_down_reading();
                }
            }
        }
        Ok(())
    }

    /// Returns the address that `getsockname` reports.
    pub fn local_address(&self, net: &Network) -> SocketAddrV4 {
        let bound = self.bound_address().unwrap_or(UNBOUND);
        match self.state {
            State::Connecting(end) | State::Connected(end) => net.connection(end).local,
            State::Associated(peer) if bound.ip().is_unspecified() => {
                SocketAddrV4::new(net.source_for(*peer.ip()), bound.port())
            }
            State::Unconnected | State::Listening(_) | State::Associated(_) => bound,
        }
    }

    /// Returns the address of the peer, even if the connection has failed.
    pub fn remote_address(&self, net: &Network) -> Option<SocketAddrV4> {
        match self.state {
            State::Associated(peer) => Some(peer),
            _ => self.end().map(|end| net.connection(end).remote),
        }
    }

    /// Returns whether the socket has a peer, and its connection has not failed.
    pub fn is_connected(&self, net: &Network) -> bool {
        let connection = self.end().map(|end| net.connection(end));
        matches!(self.state, State::Associated(_))
            || connection
                .is_some_and(|connection| connection.is_established() && connection.error.is_none())
    }

    /// Returns Linux's number for the state of the socket, as in `TCP_INFO`.
    pub fn state_code(&self, net: &Network) -> u8 {
        const ESTABLISHED: u8 = 1;
        const CLOSED: u8 = 7;
        const PEER_HAS_CLOSED: u8 = 8;
        const LISTENING: u8 = 10;

        if self.is_listening() {
            LISTENING
        } else if !self.is_connected(net) {
            CLOSED
        } else if self.readiness(net).events & Readiness::READ_CLOSED != 0 {
            PEER_HAS_CLOSED
        } else {
            ESTABLISHED
        }
    }

    /// Returns whether the socket appears in `/proc/net`.
    pub fn is_listed(&self, net: &Network) -> bool {
        match self.protocol {
            Protocol::Tcp => self.is_listening() || self.is_connected(net),
            Protocol::Udp => self.binding.is_some(),
        }
    }

    /// Returns whether the connection has failed, without taking its error.
    pub fn has_failed(&self, net: &Network) -> bool {
        self.end().is_some_and(|end| net.connection(end).error.is_some())
    }

    /// Returns the pending error. Each error is returned only once.
    pub fn take_error(&mut self, net: &Network) -> Option<i32> {
        if std::mem::take(&mut self.was_refused) {
            return Some(ECONNREFUSED);
        }

        net.connection(self.end()?).take_error().map(net::Error::errno)
    }

    /// Returns the events that `poll` reports for this socket.
    pub fn readiness(&self, net: &Network) -> Readiness {
        match (self.state, self.protocol) {
            (State::Connecting(end) | State::Connected(end), _) => net.connection(end).readiness(),
            (State::Listening(local), _) => {
                let queue = net.listeners.get(local);
                Readiness::new(!queue.items.is_empty(), false, queue.edges)
            }
            (_, Protocol::Tcp) => {
                Readiness::new(false, true, UNCONNECTED_EDGES).with(Readiness::HUNG_UP, true)
            }
            (_, Protocol::Udp) => {
                let queue = self.bound_address().map(|local| net.datagrams.get(local));
                let is_readable = self.next_datagram(net).is_some() || self.is_read_closed;
                let edges = queue.map_or(0, |queue| queue.edges)
                    + u64::from(self.was_refused)
                    + u64::from(self.is_read_closed);
                Readiness::new(is_readable, true, edges)
                    .with(Readiness::ERROR, self.was_refused)
                    .with(Readiness::READ_CLOSED, self.is_read_closed)
                    .with(Readiness::HUNG_UP, self.is_read_closed && self.is_write_closed)
            }
        }
    }

    /// Returns how many of `len` bytes may be written to the stream now.
    pub fn room_for(&mut self, net: &Network, len: u64) -> Result<u64> {
        if let Some(error) = self.take_error(net) {
            return errno(error);
        }
        let end = self.end().ok_or(Errno(EPIPE))?;
        Ok(len.min(net.connection(end).send_room().map_err(network_error)? as u64))
    }

    /// Returns how much of a read of `len` bytes takes place now.
    pub fn shorten(&self, net: &mut Network, len: u64) -> u64 {
        self.end().map_or(len, |end| net.shorten(end, len as usize) as u64)
    }

    /// Returns how much of a nonblocking write of `len` bytes takes place now.
    pub fn shorten_write(&self, net: &mut Network, len: u64) -> u64 {
        self.end().map_or(len, |end| net.shorten_write(end, len as usize) as u64)
    }

    /// Writes all of `bytes` to the stream, which must have [room](Self::room_for) for them.
    pub fn write(&self, net: &mut Network, bytes: &[u8]) -> Result<()> {
        net.write(self.end().ok_or(Errno(EPIPE))?, bytes).map_err(network_error)
    }

    /// Sends a datagram to `to`, or else to the socket's peer. Returns its destination.
    pub fn send_datagram(
        &mut self,
        net: &mut Network,
        to: Option<SocketAddrV4>,
        bytes: &[u8],
    ) -> Result<SocketAddrV4> {
        if let Some(error) = self.take_error(net) {
            return errno(error);
        }
        if self.is_write_closed {
            return errno(EPIPE);
        }

        let peer = self.remote_address(net);
        let to = with_route(to.or(peer).ok_or(Errno(EDESTADDRREQ))?);
        let from = self.ensure_bound(net)?.address;

        if !net.send_datagram(from, to, bytes) {
            return errno(ENETUNREACH);
        }

        let is_local = net.owner(*to.ip()) == net.owner(Ipv4Addr::LOCALHOST);
        self.was_refused = peer == Some(to) && is_local && net.datagrams.route(to).is_none();
        Ok(to)
    }

    /// Returns at most `len` bytes of the stream, or the next datagram.
    pub fn receive(&mut self, net: &mut Network, len: usize, peeks: bool) -> Result<Received> {
        if self.protocol == Protocol::Udp {
            return self.receive_datagram(net, peeks);
        }

        let end = self.end().ok_or(Errno(ENOTCONN))?;
        if len > 0 {
            net.connection(end).check_readable().map_err(network_error)?;
        }

        let bytes = if peeks { net.connection(end).peek(len) } else { net.read(end, len) };
        Ok((bytes, None))
    }

    fn receive_datagram(&mut self, net: &mut Network, peeks: bool) -> Result<Received> {
        if let Some(error) = self.take_error(net) {
            return errno(error);
        }

        let queue = self.bound_address().and_then(|local| net.datagrams.route(local));
        let datagram = queue.and_then(|queue| {
            queue.items.retain(|(sender, _)| self.accepts(*sender));
            if peeks { queue.items.front().cloned() } else { queue.items.pop_front() }
        });

        match datagram {
            Some((sender, bytes)) => Ok((bytes.to_vec(), Some(sender))),
            None if self.is_read_closed => Ok((Vec::new(), None)),
            None => errno(EAGAIN),
        }
    }

    /// Returns whether a UDP socket receives the datagrams of `sender`.
    fn accepts(&self, sender: SocketAddrV4) -> bool {
        !matches!(self.state, State::Associated(peer) if peer != sender)
    }

    /// Returns the datagram that the next read of a UDP socket would return.
    fn next_datagram<'a>(&self, net: &'a Network) -> Option<&'a [u8]> {
        let mut datagrams = net.datagrams.get(self.bound_address()?).items.iter();
        datagrams.find(|(sender, _)| self.accepts(*sender)).map(|(_, bytes)| &**bytes)
    }

    /// Returns whether a connection has fewer than `len` unread bytes, but may receive more.
    pub fn awaits_bytes(&self, net: &Network, len: u64) -> bool {
        self.end().map(|end| net.connection(end)).is_some_and(|connection| {
            let is_open = !connection.is_at_end && connection.error.is_none();
            is_open && (connection.readable.len() as u64) < len
        })
    }

    /// Returns the number of bytes in the send queue. A datagram leaves it at once.
    pub fn unsent_bytes(&self, net: &Network) -> Result<usize> {
        if self.is_listening() {
            return errno(EINVAL);
        }
        Ok(self.end().map_or(0, |end| net.connection(end).unacknowledged_bytes()))
    }

    /// Returns the number of bytes that the next read could return.
    pub fn unread_bytes(&self, net: &Network) -> usize {
        match self.protocol {
            Protocol::Tcp => self.end().map_or(0, |end| net.connection(end).readable.len()),
            Protocol::Udp => self.next_datagram(net).map_or(0, <[u8]>::len),
        }
    }
}

/// Replaces the unspecified address, which stands for the node itself as a destination.
pub fn with_route(mut to: SocketAddrV4) -> SocketAddrV4 {
    if to.ip().is_unspecified() {
        to.set_ip(Ipv4Addr::LOCALHOST);
    }
    to
}

fn errno<T>(number: i32) -> Result<T> {
    Err(Errno(number))
}

fn network_error(error: net::Error) -> Errno {
    Errno(error.errno())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn write_to_an_empty_buffer_is_only_cut_after_its_first_page() {
        let mut net = Network::new(1, 2, 0);
        net.choose_short_transfers(0);
        let end = net.connect_from(UNBOUND, SocketAddrV4::new(net::address_of(2), 80)).unwrap();

        for (len, shortest) in [(28, 28), (8000, 4096)] {
            assert_eq!((0..100).map(|_| net.shorten_write(end, len)).min(), Some(shortest));
        }
    }
}
