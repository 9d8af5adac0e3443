//! The choice of the thread whose wake-ups a `thread-stall` fault delays.
//!
//! **This module is internal to Squall**, and may change in any release.
//!
//! A simulated kernel runs every runnable thread before time moves on. So if one thread notes a
//! snapshot's index and wakes another to copy the state, the copy always precedes the next entry.
//! On a real machine, the woken thread may have to wait for a processor.
//!
//! The threads that matter most are woken rarely, and a random choice would seldom hit one. A fault
//! therefore lets some *handovers* pass, in which one thread wakes or starts another, and rules out
//! the threads that they wake. For example, if the handovers wake the threads A, B, A, B and C, a
//! fault for the first one picks A, and a fault for the third one picks C.
//!
//! Many programs start a thread for each job, so all threads that start during the fault count as one.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use crate::Nanos;

/// The reason why a thread has become runnable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wakeup {
    /// Another thread has started it.
    Start,
    /// Another thread has woken it, through a lock, a condition variable or a channel.
    Handover,
    /// Its wait has ended for any other reason, such as a timeout, a packet or the disk.
    Other,
}

/// The late thread of one node, which the simulator shares with the node's scheduler. Clones refer
/// to the same state.
#[derive(Clone, Debug, Default)]
pub struct LateThread(Rc<RefCell<Option<Stall>>>);

#[derive(Debug, Default)]
struct Stall {
    delay: Nanos,
    /// The number of handovers that have yet to pass before a thread is picked.
    handovers_to_skip: u64,
    ruled_out: BTreeSet<Candidate>,
    /// The threads that have started during the fault.
    new_threads: BTreeSet<u64>,
    picked: Option<Candidate>,
    /// The first thread that was late, until the simulator has recorded it.
    unreported: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Candidate {
    Thread(u64),
    NewThreads,
}

impl LateThread {
    /// Starts a fault that picks a thread from the `nth` handover on, counting from 1, and makes it late
    /// by `delay` nanoseconds.
    pub fn begin(&self, nth: u64, delay: Nanos) {
        let handovers_to_skip = nth.saturating_sub(1);
        self.0.replace(Some(Stall { delay, handovers_to_skip, ..Stall::default() }));
    }

    /// Ends the fault. The scheduler must then release a thread that is still waiting out its delay.
    pub fn end(&self) {
        self.0.take();
    }

    /// Returns whether a fault has begun and not ended.
    #[must_use]
    pub fn is_active(&self) -> bool {
        self.0.borrow().is_some()
    }

    /// Records that a `thread` has become runnable, and returns its delay if it is late.
    #[must_use]
    pub fn wake(&self, thread: u64, wakeup: Wakeup) -> Option<Nanos> {
        let mut stall = self.0.borrow_mut();
        let stall = stall.as_mut()?;

        if wakeup == Wakeup::Start {
            stall.new_threads.insert(thread);
        }
        let is_new = stall.new_threads.contains(&thread);
        let candidate = if is_new { Candidate::NewThreads } else { Candidate::Thread(thread) };

        if stall.picked.is_none() && wakeup != Wakeup::Other {
            if stall.handovers_to_skip > 0 {
                stall.handovers_to_skip -= 1;
                stall.ruled_out.insert(candidate);
            } else if !stall.ruled_out.contains(&candidate) {
                stall.picked = Some(candidate);
                stall.unreported = Some(thread);
            }
        }
        (stall.picked == Some(candidate)).then_some(stall.delay)
    }

    /// Returns the thread that the fault has picked, only once.
    #[must_use]
    pub fn take_picked(&self) -> Option<u64> {
        self.0.borrow_mut().as_mut()?.unreported.take()
    }
}

#[cfg(test)]
mod tests {
    use super::Wakeup::{Handover, Other, Start};
    use super::*;

    /// Returns the threads that are late in these `wakeups`, for a fault at the `nth` handover.
    fn late_threads(nth: u64, wakeups: &[(u64, Wakeup)]) -> Vec<u64> {
        let late = LateThread::default();
        late.begin(nth, 1);
        let delayed = wakeups.iter().filter(|(thread, why)| late.wake(*thread, *why).is_some());
        delayed.map(|(thread, _)| *thread).collect()
    }

    #[test]
    fn earlier_handovers_rule_out_their_threads() {
        let wakeups = [1, 2, 1, 2, 3, 1, 3].map(|thread| (thread, Handover));
        assert_eq!(late_threads(1, &wakeups), [1, 1, 1]);
        assert_eq!(late_threads(3, &wakeups), [3, 3]);
        assert_eq!(late_threads(6, &wakeups), [0; 0]);
    }

    #[test]
    fn only_a_handover_picks_a_thread_but_all_of_its_wakeups_are_late() {
        assert_eq!(late_threads(1, &[(1, Other), (2, Handover), (1, Other), (2, Other)]), [2, 2]);
    }

    #[test]
    fn new_threads_count_as_one() {
        let wakeups = [(7, Start), (8, Start), (1, Handover), (7, Handover)];
        assert_eq!(late_threads(1, &wakeups), [7, 8, 7]);
        assert_eq!(late_threads(2, &wakeups), [1]);
    }
}
