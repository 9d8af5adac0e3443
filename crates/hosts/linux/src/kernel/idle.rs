//! Timer slack for idle threads.
//!
//! Every wakeup costs real time, so one thread with a 1 ms timer can make a run twenty times as
//! expensive, even if it never finds any work. A thread therefore counts as idle once it has timed
//! out [`IDLE_TIMEOUTS`] times in a row. Its deadlines are then rounded up to a multiple of the
//! slack, as with Linux's `PR_SET_TIMERSLACK`, which also makes idle threads wake up together.
//!
//! The thread is busy again as soon as it moves data, wakes another thread, or is woken early.

use squall_system::Nanos;

const IDLE_TIMEOUTS: u32 = 50;

/// The number of times that a thread has timed out since it last did anything else.
#[derive(Default)]
pub(crate) struct Idleness {
    timeouts: u32,
}

impl Idleness {
    pub(super) fn record_work(&mut self) {
        self.timeouts = 0;
    }

    /// Records that a wait with this `deadline` has ended at the time `now`.
    pub(super) fn record_wakeup(&mut self, deadline: Option<Nanos>, now: Nanos) {
        if deadline.is_some_and(|deadline| deadline <= now) {
            self.timeouts = self.timeouts.saturating_add(1);
        } else {
            self.record_work();
        }
    }

    /// Returns the time at which a wait until `deadline` times out.
    pub(super) fn round_up(&self, deadline: Nanos, slack: Option<Nanos>) -> Nanos {
        match slack {
            Some(slack) if self.timeouts >= IDLE_TIMEOUTS => {
                deadline.checked_next_multiple_of(slack).unwrap_or(deadline)
            }
            _ => deadline,
        }
    }
}
