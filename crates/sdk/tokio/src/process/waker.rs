//! An in-memory replacement for the `eventfd` that wakes an idle tokio runtime.
//!
//! tokio writes to this descriptor whenever a task is woken while the runtime is waiting, which
//! happens for every message. Setting a flag instead saves three system calls per turn. The flags are
//! process-wide, because any thread may wake a task.

use std::os::fd::RawFd;
use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::SeqCst;

const IS_WAKER: u8 = 1;
const IS_WOKEN: u8 = 2;

/// The flags of each descriptor. Only the pages that are in use take up memory.
static FLAGS: [AtomicU8; 1 << 20] = [const { AtomicU8::new(0) }; 1 << 20];

/// The `eventfd` of a node's runtime. Valid until the runtime closes the descriptor.
#[derive(Clone, Copy)]
pub(super) struct Waker(&'static AtomicU8);

impl Waker {
    /// Starts intercepting the writes to `fd`. Returns `None` if its number is too large.
    pub(super) fn register(fd: RawFd) -> Option<Waker> {
        let flags = FLAGS.get(usize::try_from(fd).ok()?)?;
        flags.store(IS_WAKER, SeqCst);
        Some(Waker(flags))
    }

    /// Returns the waker with this descriptor, if there is one.
    pub(super) fn find(fd: RawFd) -> Option<Waker> {
        let flags = FLAGS.get(usize::try_from(fd).ok()?)?;
        (flags.load(SeqCst) != 0).then_some(Waker(flags))
    }

    /// Stops intercepting writes. Must be called before the descriptor is closed.
    pub(super) fn unregister(self) {
        self.0.store(0, SeqCst);
    }

    pub(super) fn wake(self) {
        self.0.fetch_or(IS_WOKEN, SeqCst);
    }

    /// Returns whether the runtime has been woken since the last call.
    pub(super) fn take_wakeup(self) -> bool {
        self.0.fetch_and(!IS_WOKEN, SeqCst) & IS_WOKEN != 0
    }
}
