//! Keeps a simulation and its processes on one processor.
//!
//! They take turns, so they gain nothing from a second one, and waking a thread on another processor
//! costs more than most system calls. A program that counts its processors also gets the same answer
//! on every host.

use std::cell::RefCell;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::rc::{Rc, Weak};

use nix::sched::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};
use nix::unistd::Pid;

/// The ID that stands for the calling thread in the calls for affinity.
const CALLING_THREAD: Pid = Pid::from_raw(0);

thread_local! {
    static CURRENT: RefCell<Weak<Pin>> = const { RefCell::new(Weak::new()) };
}

/// A guard that restricts the current thread, and the processes that it starts, to one processor.
#[derive(Debug)]
pub struct Pin {
    allowed: CpuSet,
    /// A socket whose name keeps other simulations off the processor, unless one was there first.
    _claim: Option<UnixDatagram>,
}

impl Pin {
    /// Returns the current thread's guard, or `None` if the host doesn't allow pinning.
    ///
    /// A new guard takes a processor that no other simulation uses. If there is none, it shares the
    /// one that the thread is running on.
    #[must_use]
    pub fn acquire() -> Option<Rc<Pin>> {
        if let Some(pin) = CURRENT.with_borrow(Weak::upgrade) {
            return Some(pin);
        }

        let current = sched_getcpu().ok()?;
        let allowed = sched_getaffinity(CALLING_THREAD).ok()?;
        let others = (0..CpuSet::count()).filter(|index| allowed.is_set(*index) == Ok(true));
        let mut candidates = std::iter::once(current).chain(others);
        let free = candidates.find_map(|processor| Some((processor, claim(processor)?)));
        let (processor, claim) = free.unzip();

        let mut only = CpuSet::new();
        only.set(processor.unwrap_or(current)).ok()?;
        sched_setaffinity(CALLING_THREAD, &only).ok()?;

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
        let _ = sched_setaffinity(CALLING_THREAD, &self.allowed);
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    fn processors_of_a_child() -> String {
        let output = Command::new("nproc").env_remove("OMP_NUM_THREADS").output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    }

    #[test]
    fn child_has_one_processor_until_the_last_guard_is_dropped() {
        let before = processors_of_a_child();

        // Other simulations may have claimed every processor.
        let _claims = Vec::from_iter((0..CpuSet::count().min(64)).map(claim));
        let first = Pin::acquire();
        let second = Pin::acquire();
        drop(first);
        assert_eq!(processors_of_a_child(), "1\n");

        drop(second);
        assert_eq!(processors_of_a_child(), before);
    }
}
