//! Liveness deadlines, which scale with the election timeouts that are in effect.

use squall_scenario::Limits;
use squall_system::Nanos;

/// The minimum deadline for the cluster to elect a leader and respond, as a multiple of the
/// election timeout.
pub(crate) const PROGRESS_TIMEOUTS: u64 = 12;

/// The minimum deadline for a node to respond to a request, as a multiple of the election timeout.
/// A node may need several election timeouts to discover that it cannot serve the request.
const RESPONSE_TIMEOUTS: u64 = 30;

/// The time limits of the liveness checks.
///
/// A `restart` fault can change a node's election timeout, so the limits are based on the longest
/// timeout of any running node. An increase takes effect immediately. A decrease takes effect only
/// after the old limit has elapsed, because an ongoing stall may have begun under the old timeout.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Deadlines {
    available_within: Nanos,
    settle: Nanos,
    election_timeout: Nanos,
    /// The earliest time at which `election_timeout` may be lowered.
    held_until: Nanos,
}

impl Deadlines {
    pub(crate) fn new(limits: &Limits, election_timeout: Nanos) -> Self {
        let Limits { available_within, settle, .. } = *limits;
        Deadlines { available_within, settle, election_timeout, held_until: 0 }
    }

    /// Records the longest election timeout of the running nodes. Must be called periodically.
    pub(crate) fn update(&mut self, now: Nanos, election_timeout: Nanos) {
        if election_timeout >= self.election_timeout || now >= self.held_until {
            self.election_timeout = election_timeout;
            self.held_until = now.saturating_add(self.timeouts(PROGRESS_TIMEOUTS));
        }
    }

    /// Returns the time within which a healthy quorum must respond during the fault phase, or
    /// `None` if the scenario disables that requirement.
    pub(crate) fn progress(&self) -> Option<Nanos> {
        (self.available_within > 0).then(|| self.outage())
    }

    /// Returns the minimum duration at which an outage counts as a stall, whether or not the
    /// scenario requires progress.
    pub(crate) fn outage(&self) -> Nanos {
        self.available_within.max(self.timeouts(PROGRESS_TIMEOUTS))
    }

    /// Returns the time limit for the cluster to converge after all faults have ended.
    pub(crate) fn settle(&self) -> Nanos {
        self.settle.max(self.timeouts(PROGRESS_TIMEOUTS))
    }

    /// Returns how long a node may leave a request unanswered.
    pub(crate) fn response(&self) -> Nanos {
        self.settle.max(self.timeouts(RESPONSE_TIMEOUTS))
    }

    fn timeouts(&self, count: u64) -> Nanos {
        self.election_timeout.saturating_mul(count)
    }
}

#[cfg(test)]
mod tests {
    use squall_system::options::{MILLISECOND, SECOND};

    use super::*;

    #[test]
    fn limits_rise_immediately_and_fall_after_the_old_limit() {
        let mut deadlines = Deadlines::new(&Limits::default(), 150 * MILLISECOND);
        assert_eq!((deadlines.progress(), deadlines.settle()), (Some(3 * SECOND), 10 * SECOND));
        deadlines.update(SECOND, 2 * SECOND);
        assert_eq!((deadlines.progress(), deadlines.settle()), (Some(24 * SECOND), 24 * SECOND));
        deadlines.update(24 * SECOND, 150 * MILLISECOND);
        assert_eq!(deadlines.response(), 60 * SECOND);
        deadlines.update(25 * SECOND, 150 * MILLISECOND);
        assert_eq!(deadlines.progress(), Some(3 * SECOND));
    }
}
