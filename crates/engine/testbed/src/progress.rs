use squall_system::Nanos;

/// The time without progress after which something is considered stalled.
const STALL_THRESHOLD: Nanos = 100_000_000;

/// Tracks when something last advanced, and the event at which it was first seen to be stalled.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ProgressTracker {
    /// The last observed value, for things such as a commit index.
    value: u64,
    /// The time of the last progress, or 0 if there has been none.
    pub(crate) at: Nanos,
    /// The sequence number of the latest event when the stall was noticed. Its cause cannot be
    /// later than this.
    pub(crate) stalled_since: Option<u64>,
}

impl ProgressTracker {
    /// Records progress and clears the stall marker.
    pub(crate) fn advance(&mut self, now: Nanos) {
        *self = ProgressTracker { at: now, stalled_since: None, ..*self };
    }

    /// Records progress if `value` differs from the last observed value.
    pub(crate) fn update(&mut self, value: u64, now: Nanos) {
        if self.value != value {
            self.value = value;
            self.advance(now);
        }
    }

    /// Sets the stall marker if there has been no recent progress. `events` is the number of events
    /// recorded so far.
    pub(crate) fn check(&mut self, now: Nanos, events: u64) {
        if self.stalled_since.is_none() && now >= self.at.saturating_add(STALL_THRESHOLD) {
            self.stalled_since = events.checked_sub(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_clears_stall_marker() {
        let mut progress = ProgressTracker::default();
        progress.check(STALL_THRESHOLD - 1, 10);
        assert_eq!(progress.stalled_since, None);
        progress.check(STALL_THRESHOLD, 11);
        progress.check(2 * STALL_THRESHOLD, 12);
        assert_eq!(progress.stalled_since, Some(10), "the first stall marker should be kept");
        progress.advance(3 * STALL_THRESHOLD);
        assert_eq!(progress.stalled_since, None);
        progress.check(4 * STALL_THRESHOLD, 21);
        assert_eq!(progress.stalled_since, Some(20));
    }
}
