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
        CURRENT.with_borrow(Weak::upgrade).or_else(|| {
            let (current, allowed) = sys::processors()?;
            let (processor, claim) =
                [&current].into_iter().chain(&allowed).find_map(|processor| {
                    let name =
                        SocketAddr::from_abstract_name(format!("squall-processor-{processor}"));
                    Some((*processor, UnixDatagram::bind_addr(&name.ok()?).ok()?))
                })?;
            sys::set_processors(&[processor]);
            let pin = Rc::new(Pin { allowed, _claim: claim });
            CURRENT.set(Rc::downgrade(&pin));
            Some(pin)
        })
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        sys::set_processors(&self.allowed);
    }
}
