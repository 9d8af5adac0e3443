//! The node's timers, driven by the monotonic clock.

use std::time::{Duration, Instant};

use squall_system::{Nanos, Timer};

/// How long the driver waits for an event when no timer is set.
const IDLE_WAIT: Duration = Duration::from_secs(1);

struct ActiveTimer {
    timer: Timer,
    at: Instant,
    period: Option<Duration>,
}

/// The active timers. A node sets only a few, so they are searched linearly.
#[derive(Default)]
pub(super) struct TimerQueue(Vec<ActiveTimer>);

impl TimerQueue {
    pub(super) fn set(&mut self, now: Instant, timer: Timer, after: Nanos, periodic: bool) {
        self.cancel(timer);
        let after = Duration::from_nanos(after.max(1));
        let period = periodic.then_some(after);
        self.0.push(ActiveTimer { timer, at: now + after, period });
    }

    pub(super) fn cancel(&mut self, timer: Timer) {
        self.0.retain(|active| active.timer != timer);
    }

    /// Returns a timer that has expired by `now`. A periodic timer that missed several periods
    /// fires only once.
    pub(super) fn pop_expired(&mut self, now: Instant) -> Option<Timer> {
        let position = self.0.iter().position(|active| active.at <= now)?;
        let active = &mut self.0[position];
        let timer = active.timer;

        match active.period {
            Some(period) => {
                let next = active.at + period;
                active.at = if next > now { next } else { now + period };
            }
            None => drop(self.0.swap_remove(position)),
        }
        Some(timer)
    }

    /// Returns the time until the next timer expires.
    pub(super) fn time_until_next(&self, now: Instant) -> Duration {
        let next = self.0.iter().map(|active| active.at).min();
        next.map_or(IDLE_WAIT, |at| at.saturating_duration_since(now))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periodic_timer_skips_missed_periods() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        let mut timers = TimerQueue::default();
        timers.set(start, Timer("tick"), 10_000_000, true);
        timers.set(start, Timer("once"), 5_000_000, false);
        assert_eq!(timers.time_until_next(start), Duration::from_millis(5));
        assert_eq!(timers.pop_expired(at(4)), None);
        assert_eq!(timers.pop_expired(at(6)), Some(Timer("once")));
        assert_eq!(timers.pop_expired(at(35)), Some(Timer("tick")));
        assert_eq!(timers.pop_expired(at(35)), None);
        assert_eq!(timers.time_until_next(at(35)), Duration::from_millis(10));
    }
}
