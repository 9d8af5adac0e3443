//! Unix sockets, which connect the processes of one machine and can pass descriptors between them.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};

use libc::*;
use squall_posix::fs::InodeId;
use squall_posix::net::Readiness;

use super::descriptor::Shared;
use super::process::ProcessId;
use super::socket::{Message, SocketAddress};
use crate::kernel::{Break, CallResult, errno};

/// The amount of unread data at which a sender must wait. It is also the size of the largest
/// datagram.
pub(crate) const BUFFER_BYTES: usize = 208 << 10;

/// The space that a message takes in a buffer, apart from its bytes.
const MESSAGE_OVERHEAD: usize = 256;

/// The number of connections that can wait to be accepted.
const MAX_BACKLOG: usize = 4096;

/// The number of descriptors that can be in flight on a machine.
const MAX_IN_FLIGHT: usize = 1024;

/// A descriptor that is on its way to another process.
#[derive(Clone)]
pub(crate) struct InFlight {
    pub(crate) description: Shared,
    _token: Rc<()>,
}

/// The name under which a socket can be found.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum UnixName {
    File(InodeId),
    Abstract(Vec<u8>),
}

/// The state that the Unix sockets of a machine share.
#[derive(Default)]
pub(crate) struct UnixNames {
    sockets: BTreeMap<UnixName, Weak<RefCell<State>>>,
    /// A token that every descriptor in flight holds, to count them.
    in_flight: Rc<()>,
}

impl UnixNames {
    pub(crate) fn find(&self, name: &UnixName) -> Option<UnixSocket> {
        self.sockets.get(name)?.upgrade().map(UnixSocket)
    }

    pub(crate) fn put_in_flight(&self, description: Shared) -> CallResult<InFlight> {
        if Rc::strong_count(&self.in_flight) > MAX_IN_FLIGHT {
            return errno(ETOOMANYREFS);
        }
        Ok(InFlight { description, _token: Rc::clone(&self.in_flight) })
    }
}

/// The other end of a connection, which may have been closed.
struct Peer {
    state: Weak<RefCell<State>>,
    name: Vec<u8>,
    process: ProcessId,
}

#[derive(Default)]
struct State {
    kind: i32,
    /// The process that has created the socket.
    process: ProcessId,
    name: Vec<u8>,
    peer: Option<Peer>,
    /// The connections that wait to be accepted, if the socket is listening.
    backlog: Option<VecDeque<UnixSocket>>,
    inbox: VecDeque<Message>,
    /// The space that `inbox` takes.
    buffered: usize,
    is_read_closed: bool,
    is_write_closed: bool,
    /// Whether the peer has closed its end without reading everything.
    was_reset: bool,
    edges: u64,
}

impl State {
    fn peer(&self) -> Option<Rc<RefCell<State>>> {
        self.peer.as_ref()?.state.upgrade()
    }

    fn is_full(&self) -> bool {
        self.buffered >= BUFFER_BYTES
    }

    /// Removes `len` bytes from the front of the inbox, or its first message if that is empty.
    fn consume(&mut self, mut len: usize) {
        self.buffered -= len;
        while let Some(first) = self.inbox.front_mut() {
            if first.bytes.len() > len {
                // The descriptors have been received with the first part.
                first.bytes.drain(..len);
                first.descriptors.clear();
                break;
            }

            len -= first.bytes.len();
            self.inbox.pop_front();
            self.buffered -= MESSAGE_OVERHEAD;
            if len == 0 {
                break;
            }
        }
    }
}

impl Drop for State {
    fn drop(&mut self) {
        if self.kind == SOCK_DGRAM {
            return;
        }

        if let Some(peer) = self.peer()
            && let Ok(mut peer) = peer.try_borrow_mut()
        {
            peer.is_read_closed = true;
            peer.is_write_closed = true;
            peer.was_reset = !self.inbox.is_empty();
            peer.edges += 1;
        }
    }
}

pub(crate) struct UnixSocket(Rc<RefCell<State>>);

impl UnixSocket {
    pub(crate) fn new(kind: i32, process: ProcessId) -> Self {
        let mut state = State::default();
        state.kind = kind;
        state.process = process;
        UnixSocket(Rc::new(RefCell::new(state)))
    }

    pub(crate) fn pair(kind: i32, process: ProcessId) -> (UnixSocket, UnixSocket) {
        let first = UnixSocket::new(kind, process);
        let second = UnixSocket::new(kind, process);
        first.set_peer(&second);
        second.set_peer(&first);
        (first, second)
    }

    fn set_peer(&self, other: &UnixSocket) {
        let process = other.0.borrow().process;
        let peer = Peer { state: Rc::downgrade(&other.0), name: other.name(), process };
        self.0.borrow_mut().peer = Some(peer);
    }

    pub(crate) fn name(&self) -> Vec<u8> {
        self.0.borrow().name.clone()
    }

    pub(crate) fn peer_name(&self) -> Option<Vec<u8>> {
        self.0.borrow().peer.as_ref().map(|peer| peer.name.clone())
    }

    pub(crate) fn peer_process(&self) -> Option<ProcessId> {
        self.0.borrow().peer.as_ref().map(|peer| peer.process)
    }

    pub(crate) fn is_listening(&self) -> bool {
        self.0.borrow().backlog.is_some()
    }

    /// Makes the socket reachable under `key`. `name` is the address that it reports.
    pub(crate) fn bind(
        &self,
        names: &mut UnixNames,
        key: UnixName,
        name: Vec<u8>,
    ) -> CallResult<()> {
        names.sockets.retain(|_, socket| socket.strong_count() > 0);
        if matches!(key, UnixName::Abstract(_)) && names.sockets.contains_key(&key) {
            return errno(EADDRINUSE);
        }

        names.sockets.insert(key, Rc::downgrade(&self.0));
        self.0.borrow_mut().name = name;
        Ok(())
    }

    pub(crate) fn listen(&self) -> CallResult<()> {
        let mut state = self.0.borrow_mut();
        if state.kind == SOCK_DGRAM {
            return errno(EOPNOTSUPP);
        }
        if state.name.is_empty() || state.peer.is_some() {
            return errno(EINVAL);
        }

        state.backlog.get_or_insert_default();
        Ok(())
    }

    /// Returns the next connection. Fails with `EAGAIN` if there is none.
    pub(crate) fn accept(&self) -> CallResult<UnixSocket> {
        let mut state = self.0.borrow_mut();
        let backlog = state.backlog.as_mut().ok_or(Break::Errno(EINVAL))?;
        match backlog.pop_front() {
            Some(connection) => Ok(connection),
            None if state.is_read_closed => errno(EINVAL),
            None => errno(EAGAIN),
        }
    }

    /// Connects to a socket that has a name. Fails with `EAGAIN` if its backlog is full.
    pub(crate) fn connect(&self, target: &UnixSocket) -> CallResult<()> {
        let kind = self.0.borrow().kind;
        if target.0.borrow().kind != kind {
            return errno(EPROTOTYPE);
        }
        if kind == SOCK_DGRAM {
            self.set_peer(target);
            return Ok(());
        }

        if self.is_listening() {
            return errno(EINVAL);
        }
        if self.0.borrow().peer.is_some() {
            return errno(EISCONN);
        }
        if !target.is_listening() || target.0.borrow().is_read_closed {
            return errno(ECONNREFUSED);
        }

        let mut listener = target.0.borrow_mut();
        if listener.backlog.as_ref().is_some_and(|backlog| backlog.len() >= MAX_BACKLOG) {
            return errno(EAGAIN);
        }

        let accepted = UnixSocket::new(kind, listener.process);
        accepted.0.borrow_mut().name = listener.name.clone();
        accepted.set_peer(self);
        self.set_peer(&accepted);

        listener.backlog.get_or_insert_default().push_back(accepted);
        listener.edges += 1;
        Ok(())
    }

    pub(crate) fn shut_down(&self, how: i32) {
        let close = |state: &RefCell<State>, reading: bool, writing: bool| {
            let mut state = state.borrow_mut();
            state.is_read_closed |= reading;
            state.is_write_closed |= writing;
            state.edges += 1;
        };

        close(&self.0, how != SHUT_WR, how != SHUT_RD);
        let state = self.0.borrow();
        if state.kind != SOCK_DGRAM
            && let Some(peer) = state.peer()
        {
            close(&peer, how != SHUT_RD, how != SHUT_WR);
        }
    }

    /// Returns the pending error. Each error is returned only once.
    pub(crate) fn take_error(&self) -> Option<i32> {
        std::mem::take(&mut self.0.borrow_mut().was_reset).then_some(ECONNRESET)
    }

    pub(crate) fn readiness(&self) -> Readiness {
        let state = self.0.borrow();
        let has_connection = state.backlog.as_ref().is_some_and(|backlog| !backlog.is_empty());
        let is_readable = has_connection || !state.inbox.is_empty() || state.is_read_closed;
        let is_blocked = state.peer().is_some_and(|peer| peer.borrow().is_full());
        let is_unconnected =
            state.kind != SOCK_DGRAM && state.peer.is_none() && state.backlog.is_none();
        Readiness::new(is_readable, state.backlog.is_none() && !is_blocked, state.edges)
            .with(Readiness::READ_CLOSED, state.is_read_closed)
            .with(
                Readiness::HUNG_UP,
                is_unconnected || state.is_read_closed && state.is_write_closed,
            )
            .with(Readiness::ERROR, state.was_reset)
    }

    /// Returns the socket at the other end of the connection, if it can still be written to.
    pub(crate) fn recipient(&self) -> CallResult<UnixSocket> {
        let state = self.0.borrow();
        match state.peer() {
            _ if state.is_write_closed => errno(EPIPE),
            Some(peer) => Ok(UnixSocket(peer)),
            None if state.peer.is_some() => errno(ECONNREFUSED),
            None => errno(ENOTCONN),
        }
    }

    /// Returns the number of bytes that this socket accepts now. Fails with `EAGAIN` if it is full.
    pub(crate) fn room(&self) -> CallResult {
        let state = self.0.borrow();
        if state.is_full() { errno(EAGAIN) } else { Ok((BUFFER_BYTES - state.buffered) as u64) }
    }

    /// Adds a message to the inbox of `recipient`.
    pub(crate) fn send(&self, recipient: &UnixSocket, message: Message) -> CallResult<()> {
        let kind = self.0.borrow().kind;
        let name = self.name();
        let sender =
            if name.is_empty() { SocketAddress::Unspecified } else { SocketAddress::Unix(name) };

        let mut other = recipient.0.borrow_mut();
        if other.kind != kind {
            return errno(EPROTOTYPE);
        }

        // An empty datagram is a message, but an empty write to a stream is not.
        if kind != SOCK_STREAM || !message.bytes.is_empty() {
            other.buffered += MESSAGE_OVERHEAD + message.bytes.len();
            other.inbox.push_back(Message { sender, ..message });
            other.edges += 1;
        }
        Ok(())
    }

    /// Returns at most `len` bytes of a stream, or the next message. Fails with `EAGAIN` if there
    /// is nothing to read yet.
    pub(crate) fn receive(&self, len: usize, peeks: bool) -> CallResult<Message> {
        let mut state = self.0.borrow_mut();
        let Some(first) = state.inbox.front() else {
            let was_reset = std::mem::take(&mut state.was_reset);
            return match state.kind {
                _ if was_reset => errno(ECONNRESET),
                SOCK_STREAM if state.peer.is_none() => errno(EINVAL),
                SOCK_SEQPACKET if state.peer.is_none() => errno(ENOTCONN),
                SOCK_STREAM if len == 0 => Ok(Message::new(Vec::new())),
                _ if state.is_read_closed => Ok(Message::new(Vec::new())),
                _ => errno(EAGAIN),
            };
        };

        let is_stream = state.kind == SOCK_STREAM;
        let message = if is_stream { start_of_stream(&state.inbox, len) } else { first.clone() };
        if peeks {
            return Ok(message);
        }

        let was_full = state.is_full();
        state.consume(message.bytes.len());

        // A datagram socket can be its own peer, so end the borrow first.
        let writer = if was_full { state.peer() } else { None };
        drop(state);
        if let Some(writer) = writer {
            writer.borrow_mut().edges += 1;
        }
        Ok(message)
    }

    /// Returns the memory that the inbox takes, and those of the connections in the backlog.
    pub(crate) fn footprint(&self) -> usize {
        let state = self.0.borrow();
        state.buffered + state.backlog.iter().flatten().map(UnixSocket::footprint).sum::<usize>()
    }

    /// Returns the number of bytes that the peer has yet to read. Linux adds its own overhead.
    pub(crate) fn unsent_bytes(&self) -> usize {
        let Some(peer) = self.0.borrow().peer() else { return 0 };
        peer.borrow().inbox.iter().map(|message| message.bytes.len()).sum()
    }

    pub(crate) fn unread_bytes(&self) -> usize {
        let state = self.0.borrow();
        let count = if state.kind == SOCK_STREAM { state.inbox.len() } else { 1 };
        state.inbox.iter().take(count).map(|message| message.bytes.len()).sum()
    }
}

/// Joins the first `len` bytes of some messages. As on Linux, one that has descriptors is the last.
fn start_of_stream(inbox: &VecDeque<Message>, len: usize) -> Message {
    let mut joined = Message::new(Vec::new());
    for message in inbox {
        let taken = message.bytes.len().min(len - joined.bytes.len());
        joined.bytes.extend_from_slice(&message.bytes[..taken]);
        joined.sender = message.sender.clone();
        joined.process = message.process;
        joined.descriptors = message.descriptors.clone();
        if joined.bytes.len() == len || !joined.descriptors.is_empty() {
            break;
        }
    }
    joined
}
