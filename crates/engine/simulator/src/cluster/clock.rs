//! A node's local clock, which can drift and jump relative to the simulation's virtual time.
//!
//! Timers behave like a monotonic clock. A timer's duration is converted to virtual time when it is
//! set, using the drift rate at that moment, and later jumps don't move it. Jumps only affect the
//! `now` value that is passed to the node.

use squall_system::Nanos;

use crate::plan::FaultNumber;

const MILLION: i64 = 1_000_000;

/// A duration that is longer than any run, but small enough to add to any timestamp without
/// overflow.
const FOREVER: Nanos = 1 << 62;

/// The local clock of one node. It equals virtual time until a fault changes it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    /// The drift in parts per million. Always greater than -1,000,000.
    rate: i64,
    /// The virtual time of the last rate change or jump.
    since: Nanos,
    /// The local time at `since`.
    local_time: Nanos,
    /// The fault that set the drift, if there is one.
    pub(crate) fault: Option<FaultNumber>,
    /// The virtual time at which the drift was set.
    pub(crate) drift_since: Nanos,
}

impl Clock {
    /// Returns the local time at virtual time `at`.
    #[inline]
    pub(crate) fn read(&self, at: Nanos) -> Nanos {
        let passed = at - self.since;
        if self.rate == 0 { self.local_time + passed } else { self.local_time + self.scale(passed) }
    }

    /// Converts a local duration to virtual time, rounding up and saturating at [`FOREVER`].
    #[inline]
    pub(crate) fn to_virtual(self, span: Nanos) -> Nanos {
        if self.rate == 0 {
            return span.min(FOREVER);
        }
        let rate = u128::from(self.speed());
        let wait = (u128::from(span) * u128::from(MILLION.unsigned_abs())).div_ceil(rate);
        wait.min(FOREVER.into()) as Nanos
    }

    /// Sets the drift to `rate` parts per million, starting at virtual time `at`. A negative rate
    /// slows the clock.
    pub(crate) fn drift(&mut self, at: Nanos, rate: i64, fault: Option<FaultNumber>) {
        assert!(rate > -MILLION, "a drift of {rate} ppm would stop the clock");
        *self = Clock { rate, since: at, local_time: self.read(at), fault, drift_since: at };
    }

    /// Moves the clock by `by` nanoseconds at virtual time `at`, saturating at zero.
    pub(crate) fn jump(&mut self, at: Nanos, by: i64) {
        let shown = self.read(at).saturating_add_signed(by);
        *self = Clock { since: at, local_time: shown, ..*self };
    }

    /// Returns the clock's speed relative to virtual time, in parts per million.
    fn speed(&self) -> u64 {
        (MILLION + self.rate).unsigned_abs()
    }

    fn scale(&self, span: Nanos) -> Nanos {
        let scaled = u128::from(span) * u128::from(self.speed()) / 1_000_000;
        Nanos::try_from(scaled).expect("the scaled duration fits in 64 bits")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn default_clock_equals_virtual_time() {
        let clock = Clock::default();
        assert_eq!([clock.read(0), clock.read(77)], [0, 77]);
        assert_eq!(clock.to_virtual(77), 77);
    }

    #[test]
    fn fast_clock_gains_time_and_shortens_timers() {
        let mut clock = Clock::default();
        clock.drift(1_000, 250_000, Some(1));
        assert_eq!([clock.read(1_000), clock.read(2_000)], [1_000, 2_250]);
        assert_eq!(clock.to_virtual(1_250), 1_000);
        clock.drift(2_000, 0, None);
        assert_eq!(clock.read(3_000), 3_250);
    }

    #[test]
    fn slow_clock_loses_time_and_lengthens_timers() {
        let mut clock = Clock::default();
        clock.drift(0, -500_000, Some(1));
        assert_eq!(clock.read(1_000), 500);
        assert_eq!(
            [clock.to_virtual(0), clock.to_virtual(1), clock.to_virtual(500)],
            [0, 2, 1_000]
        );
    }

    #[test]
    fn jump_preserves_drift_rate() {
        let mut clock = Clock::default();
        clock.drift(0, 1_000_000, Some(1));
        clock.jump(100, 50);
        assert_eq!([clock.read(100), clock.read(200)], [250, 450]);
        clock.jump(200, -440);
        assert_eq!(clock.read(200), 10);
        clock.jump(200, -50);
        assert_eq!(clock.read(200), 0);
    }
}
