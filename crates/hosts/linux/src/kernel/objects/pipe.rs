//! Pipes and FIFOs.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::{Rc, Weak};

use libc::*;
use squall_posix::fs::InodeId;
use squall_posix::net::Readiness;

use super::descriptor::Object;
use crate::kernel::{Break, Call, CallResult, Kernel, Wait, errno};

const DEFAULT_CAPACITY: usize = 64 << 10;
const MAX_CAPACITY: usize = 1 << 20;

/// The number of times that one side of a pipe has been opened and closed.
#[derive(Clone, Copy, Default)]
struct Side {
    opened: u64,
    closed: u64,
}

impl Side {
    fn is_open(self) -> bool {
        self.opened > self.closed
    }
}

struct Pipe {
    /// The inode number, which is the ID of one of the pipe's descriptions.
    id: OnceCell<u64>,
    bytes: VecDeque<u8>,
    capacity: usize,
    readers: Side,
    writers: Side,
    /// The edge counters of the two sides.
    read_edges: u64,
    write_edges: u64,
}

impl Pipe {
    fn new() -> Rc<RefCell<Pipe>> {
        Rc::new(RefCell::new(Pipe {
            id: OnceCell::new(),
            bytes: VecDeque::new(),
            capacity: DEFAULT_CAPACITY,
            readers: Side::default(),
            writers: Side::default(),
            read_edges: 0,
            write_edges: 0,
        }))
    }

    fn room(&self) -> usize {
        self.capacity.saturating_sub(self.bytes.len())
    }
}

/// The owner's ends of a main process's standard input and output.
///
/// The process only notices a read or a write after [`Kernel::notify`].
pub struct Pipes {
    pub(super) input: PipeEnd,
    pub(super) output: PipeEnd,
}

impl Pipes {
    /// Returns whether the standard input is open and not full.
    #[must_use]
    pub fn can_write(&self) -> bool {
        self.input.room_for(1).is_ok()
    }

    /// Appends all `bytes` to the standard input, even if they exceed the pipe's capacity.
    pub fn write(&self, bytes: &[u8]) {
        self.input.write(bytes);
    }

    /// Removes and returns the bytes that the process has written to its standard output.
    #[must_use]
    pub fn read(&self) -> Vec<u8> {
        self.output.read(u64::MAX).unwrap_or_default()
    }
}

/// An open pipe. Only a FIFO can be open for both reading and writing.
pub(crate) struct PipeEnd {
    pipe: Rc<RefCell<Pipe>>,
    reads: bool,
    writes: bool,
    /// The number of peers that had already gone when this end was opened.
    past_peers: u64,
}

impl PipeEnd {
    /// Creates a pipe, and returns its reading and its writing end.
    pub(crate) fn pair() -> (PipeEnd, PipeEnd) {
        let pipe = Pipe::new();
        (PipeEnd::open(&pipe, O_RDONLY), PipeEnd::open(&pipe, O_WRONLY))
    }

    fn open(shared: &Rc<RefCell<Pipe>>, flags: i32) -> PipeEnd {
        let reads = flags & O_ACCMODE != O_WRONLY;
        let writes = flags & O_ACCMODE != O_RDONLY;

        let mut pipe = shared.borrow_mut();
        pipe.readers.opened += u64::from(reads);
        pipe.writers.opened += u64::from(writes);
        let past_peers = if reads { pipe.writers.closed } else { pipe.readers.closed };
        PipeEnd { pipe: Rc::clone(shared), reads, writes, past_peers }
    }

    /// Opens the same pipe again, with the flags of `open`.
    pub(crate) fn reopen(&self, flags: i32) -> PipeEnd {
        PipeEnd::open(&self.pipe, flags)
    }

    /// Returns whether the other side has been open at some time since this end was opened.
    fn has_met_peer(&self) -> bool {
        let pipe = self.pipe.borrow();
        let peers = if self.reads { pipe.writers } else { pipe.readers };
        peers.opened > self.past_peers
    }

    /// Returns the number that all ends of the pipe share. The first call sets it to `candidate`.
    pub(crate) fn identify(&self, candidate: u64) -> u64 {
        *self.pipe.borrow().id.get_or_init(|| candidate)
    }

    pub(crate) fn unread_bytes(&self) -> usize {
        self.pipe.borrow().bytes.len()
    }

    pub(crate) fn capacity(&self) -> usize {
        self.pipe.borrow().capacity
    }

    /// Sets the capacity to at least `len` bytes, and returns it.
    pub(crate) fn resize(&self, len: usize) -> CallResult<usize> {
        if len > MAX_CAPACITY {
            return errno(EPERM);
        }

        let capacity = len.max(PIPE_BUF).next_power_of_two();
        if capacity < self.unread_bytes() {
            return errno(EBUSY);
        }

        self.pipe.borrow_mut().capacity = capacity;
        Ok(capacity)
    }

    pub(crate) fn readiness(&self) -> Readiness {
        let pipe = self.pipe.borrow();
        let is_readable = self.reads && !pipe.bytes.is_empty();
        let is_writable = self.writes && pipe.room() >= PIPE_BUF;

        let mut edges = 0;
        if self.reads {
            edges += pipe.read_edges + pipe.writers.closed;
        }
        if self.writes {
            edges += pipe.write_edges + pipe.readers.closed;
        }

        Readiness::new(is_readable, is_writable, edges)
            .with(Readiness::HUNG_UP, self.reads && !pipe.writers.is_open() && self.has_met_peer())
            .with(Readiness::ERROR, self.writes && !pipe.readers.is_open())
    }

    /// Returns at most `len` bytes, and none at the end of the stream. Fails with `EAGAIN` if there
    /// are none yet.
    pub(crate) fn peek(&self, len: u64) -> CallResult<Vec<u8>> {
        let pipe = self.pipe.borrow();
        if len > 0 && pipe.bytes.is_empty() && pipe.writers.is_open() {
            return errno(EAGAIN);
        }

        let (front, back) = pipe.bytes.as_slices();
        let front = &front[..front.len().min(len as usize)];
        Ok([front, &back[..back.len().min(len as usize - front.len())]].concat())
    }

    /// Like [`peek`](Self::peek), but removes the bytes.
    pub(crate) fn read(&self, len: u64) -> CallResult<Vec<u8>> {
        let bytes = self.peek(len)?;
        let mut pipe = self.pipe.borrow_mut();
        // A full pipe may become writable again, which is an edge for its writers.
        pipe.write_edges += u64::from(pipe.room() < PIPE_BUF);
        pipe.bytes.drain(..bytes.len());
        Ok(bytes)
    }

    /// Returns the number of bytes for which a write would not wait.
    pub(crate) fn room(&self) -> u64 {
        let pipe = self.pipe.borrow();
        (if pipe.readers.is_open() { pipe.room() } else { pipe.capacity }) as u64
    }

    /// Returns how many of `len` bytes may be written now. A short write is never split.
    pub(crate) fn room_for(&self, len: u64) -> CallResult {
        let pipe = self.pipe.borrow();
        let room = pipe.room() as u64;
        if len > 0 && !pipe.readers.is_open() {
            errno(EPIPE)
        } else if room < len.min(PIPE_BUF as u64) {
            errno(EAGAIN)
        } else {
            Ok(len.min(room))
        }
    }

    pub(crate) fn write(&self, bytes: &[u8]) {
        let mut pipe = self.pipe.borrow_mut();
        pipe.bytes.extend(bytes);
        pipe.read_edges += 1;
    }
}

impl Drop for PipeEnd {
    fn drop(&mut self) {
        let mut pipe = self.pipe.borrow_mut();
        pipe.readers.closed += u64::from(self.reads);
        pipe.writers.closed += u64::from(self.writes);
    }
}

/// The pipes of the FIFOs that are open.
#[derive(Default)]
pub(crate) struct Fifos(BTreeMap<InodeId, Weak<RefCell<Pipe>>>);

impl Fifos {
    fn pipe(&mut self, inode: InodeId) -> Rc<RefCell<Pipe>> {
        self.0.retain(|_, pipe| pipe.strong_count() > 0);
        let pipe = self.0.get(&inode).and_then(Weak::upgrade).unwrap_or_else(Pipe::new);
        self.0.insert(inode, Rc::downgrade(&pipe));
        pipe
    }
}

impl Kernel {
    /// Opens a FIFO, once its other side is open too.
    pub(crate) fn open_fifo(&mut self, call: Call, inode: InodeId, flags: i32) -> CallResult {
        /// The number under which the call holds a description that has no descriptor yet.
        const NO_DESCRIPTOR: i32 = -1;

        let description = match self.thread_mut(call).call_state.held.take() {
            Some((_, description)) => description,
            None => {
                let end = PipeEnd::open(&self.fifos.pipe(inode), flags);
                self.scheduler.notify();
                self.new_description(Object::Pipe(end), flags)
            }
        };

        let is_alone =
            matches!(&description.borrow().object, Object::Pipe(end) if !end.has_met_peer());
        if is_alone && flags & O_NONBLOCK == 0 {
            self.thread_mut(call).call_state.held = Some((NO_DESCRIPTOR, description));
            return Err(Break::Wait(Wait::Io { restarts: true }, None));
        }
        if is_alone && flags & O_ACCMODE == O_WRONLY {
            return errno(ENXIO);
        }

        self.add_descriptor(call, description, 0, flags & O_CLOEXEC != 0).map(|fd| fd as u64)
    }
}
