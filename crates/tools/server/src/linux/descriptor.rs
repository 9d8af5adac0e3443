//! The objects that a process's file descriptors refer to.
//!
//! Every descriptor also exists on the host, so that the host assigns the numbers and implements
//! duplication. For a socket or an epoll instance, the host's object is only a placeholder.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddrV4;
use std::rc::{Rc, Weak};

use squall_posix::net::{End, Network, Readiness};
use squall_system::Nanos;

use super::journal::InodeId;

/// An open file description, which duplicates of a descriptor share.
pub(super) type Shared = Rc<RefCell<Description>>;

pub(super) struct Description {
    pub(super) object: Object,
    /// The access mode and status flags, such as `O_NONBLOCK`.
    pub(super) flags: i32,
}

pub(super) enum Object {
    /// A file or directory of the host, which can only be read.
    Host {
        path: String,
    },
    /// Standard output or standard error.
    Log,
    Null,
    Random,
    File(OpenFile),
    Socket(Socket),
    /// An eventfd.
    Counter {
        count: u64,
        is_semaphore: bool,
        edges: u64,
    },
    Epoll(BTreeMap<i32, Interest>),
}

/// An open file or directory of the node's own file system.
pub(super) struct OpenFile {
    pub(super) inode: InodeId,
    pub(super) offset: u64,
    /// For a directory, the last name that has been listed.
    pub(super) listed: Option<String>,
    pub(super) _handle: Rc<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Tcp,
    Udp,
    Unix,
    Pipe,
    /// A route socket, which reports that the machine has no interfaces, addresses or routes.
    Netlink,
}

#[derive(Clone, Copy)]
pub(super) struct Socket {
    pub(super) protocol: Protocol,
    pub(super) state: SocketState,
    /// The value of `SO_RCVTIMEO`.
    pub(super) read_timeout: Option<Nanos>,
}

#[derive(Clone, Copy)]
pub(super) enum SocketState {
    New,
    /// A TCP socket that has an address, but is neither listening nor connected.
    Bound(SocketAddrV4),
    Listening(SocketAddrV4),
    Connected(End),
    /// A bound UDP socket, with its default destination.
    Datagrams {
        local: SocketAddrV4,
        peer: Option<SocketAddrV4>,
    },
}

/// A descriptor that an epoll instance watches.
pub(super) struct Interest {
    pub(super) target: Weak<RefCell<Description>>,
    /// The requested events and flags, or `None` if a one-shot interest has fired.
    pub(super) events: Option<u32>,
    pub(super) data: u64,
    /// The target's edge counter when it was last reported.
    pub(super) reported: Option<u64>,
}

impl Interest {
    /// Returns the events to report for the target, if there are any.
    pub(super) fn pending(&self, net: &Network) -> Option<Readiness> {
        let requested = self.events? | (libc::EPOLLERR | libc::EPOLLHUP) as u32;
        let Readiness { events, edges } = self.target.upgrade()?.try_borrow().ok()?.readiness(net);
        let is_repeat = requested & libc::EPOLLET as u32 != 0 && self.reported == Some(edges);
        (events & requested != 0 && !is_repeat)
            .then_some(Readiness { events: events & requested, edges })
    }
}

impl Description {
    pub(super) fn shared(object: Object, flags: i32) -> Shared {
        Rc::new(RefCell::new(Description { object, flags }))
    }

    pub(super) fn readiness(&self, net: &Network) -> Readiness {
        match &self.object {
            Object::Socket(socket) => match socket.state {
                SocketState::Connected(end) if socket.protocol == Protocol::Pipe => {
                    let mut readiness = net.connection(end).readiness();
                    if self.flags & libc::O_ACCMODE == libc::O_RDONLY {
                        readiness.events &= !libc::EPOLLOUT as u32;
                    }
                    readiness
                }
                SocketState::Connected(end) => net.connection(end).readiness(),
                SocketState::Listening(local) => {
                    let queue = net.listeners.get(local);
                    Readiness::new(!queue.items.is_empty(), false, queue.edges)
                }
                SocketState::Datagrams { local, .. } => {
                    let queue = net.datagrams.get(local);
                    Readiness::new(!queue.items.is_empty(), true, queue.edges)
                }
                SocketState::New | SocketState::Bound(_) => {
                    Readiness::new(false, socket.protocol == Protocol::Udp, 0)
                }
            },
            Object::Counter { count, edges, .. } => Readiness::new(*count > 0, true, *edges),
            Object::Epoll(interests) => {
                let pending = || interests.values().filter_map(|interest| interest.pending(net));
                Readiness::new(
                    pending().next().is_some(),
                    false,
                    pending().map(|ready| ready.edges + 1).sum(),
                )
            }
            Object::Log => Readiness::new(false, true, 0),
            Object::Host { .. } | Object::Null | Object::Random | Object::File(_) => {
                Readiness::new(true, true, 0)
            }
        }
    }
}

/// Drops one descriptor's reference to a description, and closes its socket if it was the last.
pub(super) fn release(description: Shared, net: &mut Network) {
    let object = Rc::into_inner(description).map(|last| last.into_inner().object);
    let Some(Object::Socket(socket)) = object else { return };
    match socket.state {
        SocketState::New | SocketState::Bound(_) => {}
        SocketState::Listening(local) => {
            net.listeners.unbind(local).into_iter().for_each(|end| net.close(end));
        }
        SocketState::Connected(end) => net.close(end),
        SocketState::Datagrams { local, .. } => drop(net.datagrams.unbind(local)),
    }
}
