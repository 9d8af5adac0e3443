//! Bookkeeping for a node's timers.
//!
//! Scheduled firings cannot be removed from the event queue. Each timer therefore gets a new
//! generation number whenever it is set, and firings with an outdated generation are ignored.

use squall_checker::liveness::Liveness;
use squall_system::{Nanos, NodeId, Timer};
use squall_trace::Violation;
use squall_trace::text::format_duration;

use crate::plan::FaultNumber;

/// A pending one-shot timer or an active periodic timer.
struct ActiveTimer {
    timer: Timer,
    generation: u64,
    period: Option<Nanos>,
    /// Whether this timer has fired and its input is still waiting in the node's mailbox.
    is_waiting: bool,
}

/// The active timers of one node. Each timer has at most one input waiting in the mailbox at a
/// time.
#[derive(Default)]
pub(crate) struct Timers {
    armed: Vec<ActiveTimer>,
    generation: u64,
    /// The start of the current [`BURST_WINDOW`].
    burst_start: Nanos,
    /// The number of firings since `burst_start`.
    burst_firings: u32,
    stalled_by: Vec<FaultNumber>,
}

/// The number of firings within one [`BURST_WINDOW`] at which a node's timers are a livelock.
///
/// The limit on steps per instant would catch a zero-length timer too, but only after a million
/// turns, which takes minutes if the node is a subprocess.
const MAX_BURST_FIRINGS: u32 = 10_000;

const BURST_WINDOW: Nanos = 1_000_000;

/// Returns the violation for a node whose `timer` has just reached [`MAX_BURST_FIRINGS`].
#[cold]
pub(super) fn livelock(node: NodeId, timer: Timer) -> Violation {
    let message = format!(
        "livelock: the timers of n{node} fired {MAX_BURST_FIRINGS} times within {}, most recently \
         `{}`",
        format_duration(BURST_WINDOW),
        timer.0
    );
    Violation { nodes: vec![node], ..Violation::new(Liveness::Livelock, message) }
}

impl Timers {
    /// Counts a firing at the time `now`, and returns `true` if it reaches [`MAX_BURST_FIRINGS`].
    pub(crate) fn count_firing(&mut self, now: Nanos) -> bool {
        if now - self.burst_start >= BURST_WINDOW {
            self.burst_start = now;
            self.burst_firings = 0;
        }

        self.burst_firings += 1;
        self.burst_firings == MAX_BURST_FIRINGS
    }

    /// Sets or replaces a timer, and returns its new generation.
    pub(crate) fn set(&mut self, timer: Timer, period: Option<Nanos>) -> u64 {
        self.cancel(timer);
        self.generation += 1;
        let generation = self.generation;
        self.armed.push(ActiveTimer { timer, generation, period, is_waiting: false });
        generation
    }

    pub(crate) fn cancel(&mut self, timer: Timer) {
        self.armed.retain(|armed| armed.timer != timer);
    }

    /// Returns the number of active timers.
    pub(crate) fn len(&self) -> usize {
        self.armed.len()
    }

    /// Cancels all timers, and ends their stall.
    pub(crate) fn clear(&mut self) {
        self.armed.clear();
        self.clear_stall();
    }

    /// Returns the faults that keep the timers from firing.
    #[inline]
    pub(super) fn stalled_by(&self) -> &[FaultNumber] {
        &self.stalled_by
    }

    /// Keeps the timers from firing.
    pub(crate) fn stall(&mut self, fault: FaultNumber) {
        self.stalled_by.push(fault);
    }

    /// Ends the stall of `fault`. The timers fire again once no other is left.
    pub(crate) fn resume(&mut self, fault: FaultNumber) {
        self.stalled_by.retain(|other| *other != fault);
    }

    /// Lets the timers fire again, whichever faults have stalled them.
    pub(super) fn clear_stall(&mut self) {
        self.stalled_by.clear();
    }

    /// Returns the timer that has the given generation number, along with its period. Returns
    /// `None` if the timer was cancelled or replaced.
    pub(crate) fn find(&self, generation: u64) -> Option<(Timer, Option<Nanos>)> {
        let armed = self.armed.iter().find(|armed| armed.generation == generation)?;
        Some((armed.timer, armed.period))
    }

    /// Marks a timer as fired, and removes it unless it is periodic. Returns `false` if an earlier
    /// firing is still in the mailbox.
    pub(crate) fn fire(&mut self, generation: u64) -> bool {
        let is_it = |armed: &ActiveTimer| armed.generation == generation;
        let at = self.armed.iter().position(is_it).expect("the timer is active");

        let is_new = !std::mem::replace(&mut self.armed[at].is_waiting, true);
        if self.armed[at].period.is_none() {
            self.armed.remove(at);
        }
        is_new
    }

    /// Records that the mailbox was drained, so that every timer can fire again.
    pub(crate) fn mailbox_drained(&mut self) {
        self.armed.iter_mut().for_each(|armed| armed.is_waiting = false);
    }
}
