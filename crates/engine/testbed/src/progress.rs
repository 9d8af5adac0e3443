//! When something made progress last, and from which event on it made none.

use squall_system::Nanos;

/// What has made no progress for so long has stopped.
const STILL: Nanos = 100_000_000;

/// The progress of one thing.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// How far it is, if that is a number.
    value: u64,
    /// When it last made progress; 0 if never.
    pub(crate) at: Nanos,
    /// The number of the first event at which it had stopped. What happened to the cluster before may
    /// be the cause, what came later is not.
    pub(crate) still: Option<u64>,
}

impl Progress {
    /// It makes progress.
    pub(crate) fn made(&mut self, now: Nanos) {
        *self = Progress { at: now, still: None, ..*self };
    }

    /// Notes how far it is.
    pub(crate) fn reach(&mut self, value: u64, now: Nanos) {
        if self.value != value {
            self.value = value;
            self.made(now);
        }
    }

    /// Checks whether it has stopped. `events` is how many were recorded.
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
        assert_eq!(progress.still, Some(10), "the first event counts");
        progress.made(3 * STILL);
        assert_eq!(progress.still, None);
        progress.check(4 * STILL, 21);
        assert_eq!(progress.still, Some(20));
    }
}
