//! The timers that a node has set.

use squall_system::{Nanos, Timer};

/// A timer that has been set and has not fired, or fires again and again.
struct Armed {
    timer: Timer,
    /// Distinguishes the firing that is due from those of timers that were replaced.
    generation: u64,
    period: Option<Nanos>,
    /// Whether a firing waits in the mailbox.
    is_waiting: bool,
}

/// The timers of one node.
///
/// * At most one firing of a timer waits in the mailbox.
#[derive(Default)]
pub(crate) struct Timers {
    armed: Vec<Armed>,
    generation: u64,
}

impl Timers {
    /// Sets a timer, or replaces it, and returns the generation of its firings.
    pub(crate) fn set(&mut self, timer: Timer, period: Option<Nanos>) -> u64 {
        self.cancel(timer);
        self.generation += 1;
        let generation = self.generation;
        self.armed.push(Armed { timer, generation, period, is_waiting: false });
        generation
    }

    pub(crate) fn cancel(&mut self, timer: Timer) {
        self.armed.retain(|armed| armed.timer != timer);
    }

    /// The node ends. Firings that are due find nothing any more.
    pub(crate) fn clear(&mut self) {
        self.armed.clear();
    }

    /// The timer with this generation and its period, unless it was replaced or cancelled.
    pub(crate) fn find(&self, generation: u64) -> Option<(Timer, Option<Nanos>)> {
        let armed = self.armed.iter().find(|armed| armed.generation == generation)?;
        Some((armed.timer, armed.period))
    }

    /// The timer with this generation fires. False if a firing waits already.
    pub(crate) fn fire(&mut self, generation: u64) -> bool {
        let is_it = |armed: &Armed| armed.generation == generation;
        let at = self.armed.iter().position(is_it).expect("the timer was found");
        let is_new = !std::mem::replace(&mut self.armed[at].is_waiting, true);
        if self.armed[at].period.is_none() {
            self.armed.remove(at);
        }
        is_new
    }

    /// The node has taken all that waited.
    pub(crate) fn taken(&mut self) {
        self.armed.iter_mut().for_each(|armed| armed.is_waiting = false);
    }
}
