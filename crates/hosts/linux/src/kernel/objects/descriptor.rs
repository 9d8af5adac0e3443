//! File descriptors, and the objects that they refer to.
//!
//! Descriptors exist only in Squall. As on Linux, an object is closed when the last reference to its
//! description is dropped, whether that is a descriptor, a message in flight or a waiting call.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};

use libc::*;
use squall_posix::fs::OpenFile;
use squall_posix::net::Readiness;

use super::pipe::PipeEnd;
use super::process::{ProcessId, ThreadId};
use super::read_only_files::ReadOnlyFile;
use super::socket::{Family, Socket};
use super::timer::TimerDescriptor;
use crate::abi::Fd;
use crate::abi::signal::SignalSet;
use crate::kernel::{Break, Call, CallResult, Kernel};
use crate::observer::{ReportDevice, Stream};

/// The flags of `open` that are not part of a description.
const CREATION_FLAGS: i32 = O_CLOEXEC | O_CREAT | O_EXCL | O_NOCTTY | O_TRUNC;

/// The number of epoll instances through which an event can pass.
const MAX_EPOLL_DEPTH: u32 = 4;

/// An open file description, which duplicates of a descriptor share.
pub(crate) type Shared = Rc<RefCell<Description>>;

pub(crate) struct Description {
    /// A number that no other description on the machine has.
    pub(crate) id: u64,
    pub(crate) object: Object,
    /// The access mode and status flags, such as `O_NONBLOCK`.
    pub(crate) flags: i32,
}

impl Description {
    /// Returns the inode number of an object that has no name.
    pub(crate) fn inode(&self) -> u64 {
        match &self.object {
            Object::Pipe(end) => end.identify(self.id),
            _ => self.id,
        }
    }

    pub(crate) fn is_readable(&self) -> bool {
        self.flags & O_PATH == 0 && self.flags & O_ACCMODE != O_WRONLY
    }

    pub(crate) fn is_writable(&self) -> bool {
        self.flags & O_PATH == 0 && self.flags & O_ACCMODE != O_RDONLY
    }
}

pub(crate) enum Object {
    File(OpenFile),
    ReadOnly(ReadOnlyFile),
    /// Standard output or standard error, with the stream if it belongs to the guest.
    Log(Option<Stream>),
    /// A file through which a program reports to the observer. It is always empty.
    Report(ReportDevice),
    Null,
    Zero,
    Random,
    /// The file through which a thread is renamed.
    ThreadName {
        id: ThreadId,
        offset: usize,
    },
    Pipe(PipeEnd),
    Socket(Socket),
    Counter(Counter),
    Timer(Rc<RefCell<TimerDescriptor>>),
    /// A signalfd.
    Signals(SignalSet),
    Epoll(Interests),
}

impl Object {
    /// Estimates the memory that the object's buffers take.
    fn footprint(&self) -> usize {
        match self {
            Object::Pipe(end) => end.unread_bytes(),
            Object::Socket(Socket { family: Family::Unix(socket), .. }) => socket.footprint(),
            Object::ReadOnly(file) => file.footprint(),
            Object::Epoll(interests) => interests.len() * size_of::<Interest>(),
            _ => 0,
        }
    }
}

/// An eventfd.
pub(crate) struct Counter {
    pub(crate) count: u64,
    pub(crate) is_semaphore: bool,
    /// Whether a writer may be waiting for the next read.
    pub(crate) has_refused_write: bool,
    pub(crate) edges: u64,
}

impl Counter {
    pub(crate) const MAX: u64 = u64::MAX - 1;

    pub(crate) fn add(&mut self, amount: u64) {
        self.count = self.count.saturating_add(amount);
        self.edges += 1;
    }
}

/// The interests of an epoll instance, by descriptor and the ID of its description.
pub(crate) type Interests = BTreeMap<(Fd, u64), Interest>;

/// A descriptor that an epoll instance watches.
pub(crate) struct Interest {
    pub(crate) target: Weak<RefCell<Description>>,
    /// The requested events and flags, or `None` if a one-shot interest has fired.
    pub(crate) events: Option<u32>,
    pub(crate) data: u64,
    /// The target's edge counter when it was last reported.
    pub(crate) reported: Option<u64>,
}

#[derive(Clone)]
pub(crate) struct Descriptor {
    pub(crate) description: Shared,
    pub(crate) closes_on_exec: bool,
}

/// The descriptors of one process.
#[derive(Clone, Default)]
pub(crate) struct DescriptorTable {
    open: BTreeMap<Fd, Descriptor>,
    /// A number below which all descriptors are in use.
    first_candidate: Fd,
}

impl DescriptorTable {
    pub(crate) fn get(&self, fd: Fd) -> CallResult<&Descriptor> {
        self.open.get(&fd).ok_or(Break::Errno(EBADF))
    }

    pub(crate) fn get_mut(&mut self, fd: Fd) -> CallResult<&mut Descriptor> {
        self.open.get_mut(&fd).ok_or(Break::Errno(EBADF))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (Fd, &Descriptor)> {
        self.open.iter().map(|(fd, descriptor)| (*fd, descriptor))
    }

    pub(crate) fn insert(&mut self, fd: Fd, description: Shared, closes_on_exec: bool) {
        self.open.insert(fd, Descriptor { description, closes_on_exec });
        while self.open.contains_key(&self.first_candidate) {
            self.first_candidate += 1;
        }
    }

    fn remove(&mut self, fd: Fd) -> Option<Descriptor> {
        let descriptor = self.open.remove(&fd)?;
        self.first_candidate = self.first_candidate.min(fd);
        Some(descriptor)
    }

    /// Returns the lowest unused number from `min` on.
    fn lowest_free(&self, min: Fd) -> Fd {
        let start = min.max(self.first_candidate);
        let used = self.open.range(start..).zip(start..).take_while(|((fd, _), next)| *fd == next);
        start + used.count() as Fd
    }
}

impl Kernel {
    pub(crate) fn new_description(&mut self, object: Object, flags: i32) -> Shared {
        self.descriptions_created += 1;
        let id = self.descriptions_created;
        Rc::new(RefCell::new(Description { id, object, flags: flags & !CREATION_FLAGS }))
    }

    /// Returns the description that one of the caller's descriptors refers to.
    pub(crate) fn description(&self, call: Call, fd: Fd) -> CallResult<Shared> {
        match &self.thread(call).call_state.held {
            Some((held, description)) if *held == fd => Ok(description.clone()),
            _ => Ok(self.process(call).descriptors.get(fd)?.description.clone()),
        }
    }

    /// Creates a descriptor for an object. `flags` are those of `open`.
    pub(crate) fn install(&mut self, call: Call, object: Object, flags: i32) -> CallResult {
        let description = self.new_description(object, flags);
        self.add_descriptor(call, description, 0, flags & O_CLOEXEC != 0).map(|fd| fd as u64)
    }

    /// Creates the lowest unused descriptor from `min` on.
    pub(crate) fn add_descriptor(
        &mut self,
        call: Call,
        description: Shared,
        min: Fd,
        closes_on_exec: bool,
    ) -> CallResult<Fd> {
        let fd = self.free_descriptor(call, min)?;
        self.process_mut(call).descriptors.insert(fd, description, closes_on_exec);
        Ok(fd)
    }

    /// Returns the lowest unused descriptor from `min` on, unless that exceeds the caller's limit.
    pub(crate) fn free_descriptor(&self, call: Call, min: Fd) -> CallResult<Fd> {
        let fd = self.process(call).descriptors.lowest_free(min);
        if self.is_within_limit(call, fd) { Ok(fd) } else { Err(Break::Errno(EMFILE)) }
    }

    pub(crate) fn is_within_limit(&self, call: Call, fd: Fd) -> bool {
        let limit = self.process(call).limits[RLIMIT_NOFILE as usize].soft;
        u64::try_from(fd).is_ok_and(|fd| fd < limit)
    }

    /// Closes a descriptor. Returns `false` if it was not open.
    pub(crate) fn close_descriptor(&mut self, id: ProcessId, fd: Fd) -> bool {
        let closed = self.processes.get_mut(&id).and_then(|process| process.descriptors.remove(fd));
        let Some(Descriptor { description, .. }) = closed else { return false };

        self.locks.release_on_close(id, &description.borrow());
        drop(description);
        self.close_dropped_sockets();
        self.scheduler.notify();
        true
    }

    /// Returns the descriptors of all processes.
    pub(crate) fn all_descriptors(&self) -> impl Iterator<Item = &Descriptor> {
        self.processes.values().flat_map(|process| process.descriptors.open.values())
    }

    /// Estimates the memory that the descriptors of all processes take, apart from the network's.
    pub(crate) fn descriptor_footprint(&self) -> usize {
        let mut seen = BTreeSet::new();
        let mut bytes = 0;
        for descriptor in self.all_descriptors() {
            let description = descriptor.description.borrow();
            bytes += size_of::<Descriptor>();
            if seen.insert(description.id) {
                bytes += size_of::<Description>() + description.object.footprint();
            }
        }
        bytes
    }

    /// Returns the events that are true of a description, as the thread `observer` sees it.
    pub(crate) fn readiness(&self, description: &Description, observer: ThreadId) -> Readiness {
        self.nested_readiness(description, observer, 0)
    }

    /// Returns the events that an epoll instance must report for an interest, if there are any.
    pub(crate) fn pending_events(
        &self,
        interest: &Interest,
        observer: ThreadId,
        depth: u32,
    ) -> Option<Readiness> {
        let requested = interest.events? | Readiness::ERROR | Readiness::HUNG_UP;
        if depth > MAX_EPOLL_DEPTH {
            return None;
        }

        let target = interest.target.upgrade()?;
        let Readiness { events, edges } =
            self.nested_readiness(&*target.try_borrow().ok()?, observer, depth + 1);

        let is_repeat = requested & EPOLLET as u32 != 0 && interest.reported == Some(edges);
        let events = events & requested;
        (events != 0 && !is_repeat).then_some(Readiness { events, edges })
    }

    fn nested_readiness(
        &self,
        description: &Description,
        observer: ThreadId,
        depth: u32,
    ) -> Readiness {
        let readiness = match &description.object {
            Object::Socket(socket) => socket.readiness(&self.net),
            Object::Pipe(end) => end.readiness(),
            Object::Counter(Counter { count, edges, .. }) => {
                Readiness::new(*count > 0, *count < Counter::MAX, *edges)
            }
            Object::Timer(timer) => timer.borrow().readiness(),
            Object::Signals(wanted) => {
                let pending = self.pending_signals(observer).within(*wanted);
                Readiness::new(!pending.is_empty(), false, self.signals_sent)
            }
            Object::Epoll(interests) => {
                let pending = interests
                    .values()
                    .filter_map(|interest| self.pending_events(interest, observer, depth));
                let edges: u64 = pending.map(|ready| ready.edges + 1).sum();
                Readiness::new(edges > 0, false, edges)
            }
            Object::Log(_) => Readiness::new(false, true, 0),
            Object::File(_)
            | Object::ReadOnly(_)
            | Object::Report(_)
            | Object::Null
            | Object::Zero
            | Object::Random
            | Object::ThreadName { .. } => Readiness::new(true, true, 0),
        };

        readiness
            .with(EPOLLRDNORM as u32, readiness.events & Readiness::READABLE != 0)
            .with(EPOLLWRNORM as u32, readiness.events & Readiness::WRITABLE != 0)
    }
}
