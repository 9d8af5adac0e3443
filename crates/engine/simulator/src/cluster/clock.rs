//! A node's local clock, which can drift and jump relative to the simulation's virtual time.
//!
//! Timers behave like a monotonic clock. A timer's duration is converted to virtual time when it is
//! set, using the drift rate at that moment, and later jumps don't move it. Jumps only affect the
//! `now` value that is passed to the node.
//!
//! A library's `now` is unsigned, so a clock that starts at 0 has no room to jump back. In a run with
//! such a jump, all clocks therefore start at [`LATE_START`].

use squall_scenario::{ClockSkewDirection, Fault, Plan};
use squall_system::Nanos;
use squall_system::options::SECOND;

use crate::plan::FaultNumber;

const MILLION: i64 = 1_000_000;

/// A duration that is longer than any run, but small enough to add to any timestamp without
/// overflow.
const FOREVER: Nanos = 1 << 62;

/// A start of 30 days leaves room for 720 of the largest jumps, and a JSON number holds it exactly.
const LATE_START: Nanos = 30 * 24 * 3600 * SECOND;

/// The local clock of one node. It follows virtual time until a fault changes it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Clock {
    /// The reading at the virtual time 0.
    start: Nanos,
    /// The sum of all jumps.
    jumped: i64,
    /// The drift in parts per million. Always greater than -1,000,000.
    rate: i64,
    /// The monotonic time at `drift_since`.
    elapsed: Nanos,
    /// The fault that set the drift, if there is one.
    pub(crate) fault: Option<FaultNumber>,
    /// The virtual time at which the drift was set.
    pub(crate) drift_since: Nanos,
}

impl Clock {
    /// Creates a clock that has room for the jumps in `plan`.
    pub(crate) fn new(plan: &Plan) -> Self {
        let jumps_back = plan.faults.iter().any(|planned| match &planned.fault {
            Fault::Jump(jump) => jump.directions.contains(&ClockSkewDirection::Behind),
            _ => false,
        });
        Clock { start: if jumps_back { LATE_START } else { 0 }, ..Clock::default() }
    }

    /// Returns the local time at virtual time `at`.
    #[inline]
    pub(crate) fn read(&self, at: Nanos) -> Nanos {
        (self.start + self.monotonic(at)).saturating_add_signed(self.jumped)
    }

    /// Returns the local time that has passed until the virtual time `at`, without any jumps.
    #[inline]
    pub(crate) fn monotonic(&self, at: Nanos) -> Nanos {
        let passed = at - self.drift_since;
        if self.rate == 0 { self.elapsed + passed } else { self.elapsed + self.scale(passed) }
    }

    /// Returns how far drift and jumps have put the clock ahead of the virtual time `at`.
    pub(crate) fn lead(&self, at: Nanos) -> i64 {
        self.monotonic(at).wrapping_sub(at).cast_signed() + self.jumped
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
        *self = Clock { rate, elapsed: self.monotonic(at), fault, drift_since: at, ..*self };
    }

    /// Moves the clock by `by` nanoseconds at virtual time `at`, but not below zero. Returns the
    /// actual size of the jump.
    pub(crate) fn jump(&mut self, at: Nanos, by: i64) -> i64 {
        let by = by.max(-self.read(at).cast_signed());
        self.jumped += by;
        by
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
        assert_eq!(clock.jump(200, -50), -10);
        assert_eq!([clock.read(200), clock.monotonic(200)], [0, 400]);
    }
}
