use squall_system::Nanos;

/// The time without progress after which something is considered stalled.
const STILL: Nanos = 100_000_000;

/// Tracks when something last advanced, and the event at which it was first seen to be stalled.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// The last observed value, for things such as a commit index.
    value: u64,
    /// The time of the last progress, or 0 if there has been none.
    pub(crate) at: Nanos,
    /// The sequence number of the latest event when the stall was noticed. Its cause cannot be
    /// later than this.
    pub(crate) still: Option<u64>,
}

impl Progress {
    /// Records progress and clears the stall marker.
    pub(crate) fn made(&mut self, now: Nanos) {
        *self = Progress { at: now, still: None, ..*self };
    }

    /// Records progress if `value` differs from the last observed value.
    pub(crate) fn reach(&mut self, value: u64, now: Nanos) {
        if self.value != value {
            self.value = value;
            self.made(now);
        }
    }

    /// Sets the stall marker if there has been no recent progress. `events` is the number of events
    /// recorded so far.
    pub(crate) fn check(&mut self, now: Nanos, events: u64) {
        if self.still.is_none() && now >= self.at.saturating_add(STILL) {
            self.still = events.checked_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_moves_again_has_not_stopped() {
        let mut progress = Progress::default();
        progress.check(STILL - 1, 10);
        assert_eq!(progress.still, None);
        progress.check(STILL, 11);
        progress.check(2 * STILL, 12);
        assert_eq!(progress.still, Some(10), "the first stall marker should be kept");
        progress.made(3 * STILL);
        assert_eq!(progress.still, None);
        progress.check(4 * STILL, 21);
        assert_eq!(progress.still, Some(20));
    }
}
