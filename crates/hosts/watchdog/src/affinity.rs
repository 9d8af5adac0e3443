//! Keeps the tracer and its processes on one processor.
//!
//! They take turns, so they gain nothing from a second one, and waking a thread on another processor
//! costs more than most system calls. This affects only the speed of a run.

use std::cell::RefCell;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::rc::{Rc, Weak};

use super::sys;

thread_local! {
    static CURRENT: RefCell<Weak<Pin>> = const { RefCell::new(Weak::new()) };
}

/// A guard that restricts the current thread, and the processes that it starts, to one processor.
pub(crate) struct Pin {
    allowed: Vec<usize>,
    /// A socket whose name keeps other simulations off the processor.
    _claim: UnixDatagram,
}

impl Pin {
    /// Returns the current thread's guard, or `None` if other simulations use all processors.
    pub(crate) fn acquire() -> Option<Rc<Pin>> {
        if let Some(pin) = CURRENT.with_borrow(Weak::upgrade) {
            return Some(pin);
        }

        let (current, allowed) = sys::processors()?;
        let mut candidates = std::iter::once(current).chain(allowed.iter().copied());
        let (processor, claim) =
            candidates.find_map(|processor| Some((processor, claim(processor)?)))?;
        sys::set_processors(&[processor]);

        let pin = Rc::new(Pin { allowed, _claim: claim });
        CURRENT.set(Rc::downgrade(&pin));
        Some(pin)
    }
}

/// Reserves a processor for as long as the returned socket exists. Returns `None` if it is taken.
fn claim(processor: usize) -> Option<UnixDatagram> {
    let name = SocketAddr::from_abstract_name(format!("squall-processor-{processor}")).ok()?;
    UnixDatagram::bind_addr(&name).ok()
}

impl Drop for Pin {
    fn drop(&mut self) {
        sys::set_processors(&self.allowed);
    }
}
