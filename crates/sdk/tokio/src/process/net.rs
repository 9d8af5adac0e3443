//! The TCP stack of a node's machine, the descriptors of its sockets, and the ways to wait for them.
//!
//! The rules for a socket are in [`squall_posix::socket`], as they are for a server. tokio waits in an
//! edge-triggered `epoll`, and other threads in a blocking call or in `poll`.

mod socket;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::RawFd;
use std::rc::Rc;

use squall_posix::net::{self, End, Network, Readiness};
use squall_posix::socket::{Bindings, InetSocket, Options, Protocol};
use squall_system::{BootContext, Effect, Nanos, NodeId, NodeSet};

use self::socket::Description;
pub(super) use self::socket::Socket;
use super::Process;
use super::clock::Deadline;
use super::sys::{Errno, Placeholder};
use super::thread::{Thread, Wait};
use crate::message::{Body, Packet};

type Result<T = usize> = std::result::Result<T, Errno>;

/// The sockets of a process, and the stack beneath them.
pub(super) struct Sockets {
    network: RefCell<Network>,
    /// The stack as it was when the process ended, before any destructor could write to it.
    network_at_exit: RefCell<Option<Network>>,
    bindings: Rc<Bindings>,
    descriptors: RefCell<BTreeMap<RawFd, Descriptor>>,
    descriptors_opened: Cell<u64>,
    /// The registrations with the runtime's `epoll`, by the [number](Descriptor::number) of their
    /// descriptor.
    watches: RefCell<BTreeMap<u64, Watch>>,
    /// The watches that may have an event. Those without a connection, such as a listener's, always may.
    awake: RefCell<BTreeSet<u64>>,
    /// The other watches, each under its connection.
    asleep: RefCell<BTreeSet<(End, u64)>>,
}

struct Descriptor {
    /// The number of descriptors that were opened before this one. It orders the events, because real
    /// descriptors differ between runs.
    number: u64,
    description: Rc<Description>,
    placeholder: Placeholder,
}

/// A socket, and the events on it that someone waits for.
pub(super) struct Interest {
    description: Rc<Description>,
    events: u32,
}

impl Interest {
    /// Returns the awaited events that are true. Errors and hang-ups always count.
    fn readiness(&self, network: &Network) -> Readiness {
        let Readiness { events, edges } = self.description.readiness(network);
        Readiness { events: events & (self.events | Readiness::ERROR | Readiness::HUNG_UP), edges }
    }
}

struct Watch {
    interest: Interest,
    token: u64,
    /// The socket's count of edges when it was last reported.
    reported: Option<u64>,
}

impl Watch {
    fn unreported(&self, network: &Network) -> Option<Readiness> {
        let ready = self.interest.readiness(network);
        (ready.events != 0 && self.reported != Some(ready.edges)).then_some(ready)
    }
}

impl Sockets {
    pub(super) fn new(boot: &BootContext) -> Sockets {
        Sockets {
            network: RefCell::new(Network::new(boot.id, NodeSet::MAX, boot.incarnation)),
            network_at_exit: RefCell::default(),
            bindings: Rc::default(),
            descriptors: RefCell::default(),
            descriptors_opened: Cell::new(0),
            watches: RefCell::default(),
            awake: RefCell::default(),
            asleep: RefCell::default(),
        }
    }

    /// Returns the machine's monotonic time at which the stack's next timer is due.
    pub(super) fn deadline(&self) -> Option<Nanos> {
        self.network.borrow().deadline()
    }

    /// Returns whether the process has never opened a socket, as is usual if it uses Squall's RPCs.
    fn are_unused(&self) -> bool {
        self.descriptors_opened.get() == 0
    }

    /// Returns whether `epoll` has anything to report.
    pub(super) fn has_events(&self) -> bool {
        if self.are_unused() {
            return false;
        }
        self.wake_watches();

        // Put the connections without events to sleep, so that they cost nothing until they change.
        let network = self.network.borrow();
        let watches = self.watches.borrow();
        let mut has_events = false;
        self.awake.borrow_mut().retain(|number| {
            let Some(watch) = watches.get(number) else { return false };
            if watch.unreported(&network).is_some() {
                has_events = true;
                return true;
            }

            let Some(end) = watch.interest.description.end() else { return true };
            self.asleep.borrow_mut().insert((end, *number));
            false
        });
        has_events
    }

    /// Wakes the watches whose connections may have changed.
    fn wake_watches(&self) {
        let mut asleep = self.asleep.borrow_mut();
        for end in self.network.borrow().active_ends() {
            let woken = asleep.extract_if((end, 0)..=(end, u64::MAX), |_| true);
            self.awake.borrow_mut().extend(woken.map(|(_, number)| number));
        }
    }

    /// Fills `out` with the events that haven't been reported, and returns their number.
    fn take_events(&self, out: &mut [libc::epoll_event]) -> usize {
        if !self.has_events() {
            return 0;
        }

        let network = self.network.borrow();
        let mut count = 0;
        let mut watches = self.watches.borrow_mut();
        for number in self.awake.borrow().iter() {
            let watch = watches.get_mut(number).expect("`has_events` has removed the closed ones");
            let Some(slot) = out.get_mut(count) else { break };
            if let Some(ready) = watch.unreported(&network) {
                watch.reported = Some(ready.edges);
                *slot = libc::epoll_event { events: ready.events, u64: watch.token };
                count += 1;
            }
        }
        count
    }

    /// Returns whether any of the awaited events is true.
    pub(super) fn is_any_ready(&self, interests: &[Interest]) -> bool {
        let network = self.network.borrow();
        interests.iter().any(|interest| interest.readiness(&network).events != 0)
    }

    /// Releases the real descriptors of the sockets that a process has leaked, once none of its threads
    /// can run.
    pub(super) fn release_descriptors(&self) {
        self.descriptors.take().into_values().for_each(|open| open.placeholder.reclaim());
    }
}

impl Process {
    /// Calls `run` with the TCP stack, and sends the resulting packets.
    pub(super) fn with_network<T>(&self, run: impl FnOnce(&mut Network) -> T) -> T {
        let sockets = &self.sockets;
        let network = &mut *sockets.network.borrow_mut();
        if self.node.has_exited() {
            sockets.network_at_exit.borrow_mut().get_or_insert_with(|| network.clone());
        }

        let result = run(network);
        sockets.bindings.close_dropped_sockets(network);
        for (to, packet) in network.outgoing.drain(..) {
            self.node.push(Effect::Send { to, message: Packet(Body::Tcp(packet)), report: None });
        }
        result
    }

    /// Advances the TCP stack to the machine's monotonic time `now`.
    pub(super) fn advance_network(&self, now: Nanos) {
        // Even without a socket, the stack may have the connections of an earlier process.
        if self.sockets.are_unused() && self.sockets.network.borrow_mut().advance_if_empty(now) {
            return;
        }

        // The stack is about to forget which of its connections have changed.
        self.sockets.wake_watches();
        self.with_network(|network| network.advance(now));
    }

    pub(crate) fn receive_packet(&self, from: NodeId, packet: net::Packet) {
        self.with_network(|network| network.receive(from, packet));
    }

    /// Replaces the TCP stack with one that an earlier process has left behind.
    pub(crate) fn inherit_network(&self, network: Network) {
        self.sockets.network.replace(network);
    }

    /// Returns the TCP stack as it was when the process ended.
    pub(crate) fn network_at_exit(&self) -> Network {
        let preserved = self.sockets.network_at_exit.take();
        preserved.unwrap_or_else(|| self.sockets.network.borrow().clone())
    }
}

impl Thread {
    /// Creates a TCP socket, and returns its descriptor.
    pub(super) fn open_socket(&self, is_nonblocking: bool) -> Result {
        let inet = InetSocket::new(Protocol::Tcp, &self.process().sockets.bindings);
        self.add_socket(Description::new(inet, Options::default(), is_nonblocking))
    }

    fn add_socket(&self, description: Rc<Description>) -> Result {
        let process = self.process();
        let placeholder = Placeholder::open().map_err(|error| {
            process.unsupported(&format!("cannot open another socket: {error}"))
        })?;

        let sockets = &process.sockets;
        let number = sockets.descriptors_opened.replace(sockets.descriptors_opened.get() + 1);
        let fd = placeholder.fd();
        sockets
            .descriptors
            .borrow_mut()
            .insert(fd, Descriptor { number, description, placeholder });
        Ok(fd as usize)
    }

    /// Returns the simulated socket with this descriptor, if there is one.
    pub(super) fn socket(&self, fd: RawFd) -> Option<Socket<'_>> {
        let descriptors = self.process().sockets.descriptors.borrow();
        Some(Socket::new(self, Rc::clone(&descriptors.get(&fd)?.description)))
    }

    /// Closes a descriptor. Returns `None` if it is not a simulated socket's.
    pub(super) fn close_socket(&self, fd: RawFd) -> Option<Result> {
        let process = self.process();
        let descriptor = process.sockets.descriptors.borrow_mut().remove(&fd)?;
        process.sockets.watches.borrow_mut().remove(&descriptor.number);
        descriptor.placeholder.recycle();

        // The end of the stream could reveal the stores to a memory map.
        self.write_back_mappings();
        process.with_network(|_| drop(descriptor.description));
        Some(Ok(0))
    }

    /// Replaces a socket's registration with `epoll`, or removes it. Returns `None` for any other
    /// descriptor.
    pub(super) fn watch_socket(
        &self,
        fd: RawFd,
        event: Option<libc::epoll_event>,
    ) -> Option<Result> {
        let sockets = &self.process().sockets;
        let descriptors = sockets.descriptors.borrow();
        let Descriptor { number, description, .. } = descriptors.get(&fd)?;

        let mut watches = sockets.watches.borrow_mut();
        if let Some(event) = event {
            let interest = Interest { description: Rc::clone(description), events: event.events };
            watches.insert(*number, Watch { interest, token: event.u64, reported: None });
            sockets.awake.borrow_mut().insert(*number);
        } else {
            watches.remove(number);
        }
        Some(Ok(0))
    }

    /// Implements `epoll_wait`, and returns the number of events in `out`.
    pub(super) fn wait_for_events(
        &self,
        out: &mut [libc::epoll_event],
        millis: Option<u64>,
    ) -> usize {
        let sockets = &self.process().sockets;
        self.park_runtime(if sockets.has_events() { Some(0) } else { millis });
        sockets.take_events(out)
    }

    /// Implements `poll`. Returns `None` unless there are descriptors, and all are simulated sockets.
    pub(super) fn poll(
        &self,
        requests: &mut [libc::pollfd],
        timeout: Option<Nanos>,
    ) -> Option<Result> {
        if requests.is_empty() {
            return None;
        }

        let process = self.process();
        let interests = requests.iter().map(|request| {
            Some(self.socket(request.fd)?.interest(request.events.cast_unsigned().into()))
        });
        let interests: Rc<[Interest]> = interests.collect::<Option<_>>()?;

        if timeout != Some(0) && !process.sockets.is_any_ready(&interests) {
            let deadline = timeout.map(|timeout| process.clock.after(timeout));
            if let Err(error) = self.wait_for_sockets(Rc::clone(&interests), deadline) {
                return Some(Err(error));
            }
        }

        let network = process.sockets.network.borrow();
        for (request, interest) in requests.iter_mut().zip(interests.iter()) {
            request.revents = interest.readiness(&network).events as i16;
        }
        Some(Ok(requests.iter().filter(|request| request.revents != 0).count()))
    }

    /// Suspends the thread until a socket is ready. Returns `false` if `deadline` passes first.
    ///
    /// Fails once the process has ended, so that the thread can finish and release its memory.
    fn wait_for_sockets(
        &self,
        interests: Rc<[Interest]>,
        deadline: Option<Deadline>,
    ) -> Result<bool> {
        if self.process().node.has_exited() {
            self.count_call_after_exit();
            return Err(Errno(libc::ECONNABORTED));
        }

        self.awaited_sockets.replace(Some(interests));
        let is_ready = self.suspend(Some(Wait::Sockets), deadline);
        self.awaited_sockets.take();
        Ok(is_ready)
    }
}
