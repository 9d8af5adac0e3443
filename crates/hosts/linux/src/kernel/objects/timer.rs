//! Timers that send a signal or make a descriptor readable.

use std::cell::RefCell;
use std::rc::{Rc, Weak};

use squall_posix::net::Readiness;
use squall_system::Nanos;
use squall_system::options::MILLISECOND;

use super::signal::Target;
use crate::abi::signal::SignalInfo;
use crate::kernel::Kernel;

/// The shortest sleep, and the shortest time between two wake-ups for a periodic timer. Go's monitor
/// thread sleeps for 20 µs at a time, and waking it that often would dominate the cost of a run.
pub(crate) const MIN_SLEEP: Nanos = MILLISECOND;

/// The schedule of a one-shot or periodic timer.
#[derive(Clone, Copy, Default)]
pub(crate) struct Timer {
    /// The time of the next expiration, or `None` if the timer is disarmed.
    pub(crate) expires_at: Option<Nanos>,
    /// The period, or 0 for a one-shot timer.
    pub(crate) interval: Nanos,
    /// The time before which it is not worth waking up for the next expiration.
    rests_until: Nanos,
}

impl Timer {
    pub(crate) fn new(expires_at: Option<Nanos>, interval: Nanos) -> Self {
        Timer { expires_at, interval, rests_until: 0 }
    }

    /// Returns the time until the next expiration, or 0 if the timer is disarmed.
    pub(crate) fn remaining(&self, now: Nanos) -> Nanos {
        self.expires_at.map_or(0, |at| at.saturating_sub(now).max(1))
    }

    fn deadline(&self) -> Option<Nanos> {
        self.expires_at.map(|at| at.max(self.rests_until))
    }

    /// Returns the number of expirations since the last call.
    fn expire(&mut self, now: Nanos) -> u64 {
        let Some(at) = self.expires_at else { return 0 };
        if now < at.max(self.rests_until) {
            return 0;
        }

        let Some(missed) = (now - at).checked_div(self.interval) else {
            self.expires_at = None;
            return 1;
        };

        self.expires_at = Some((at + missed * self.interval).saturating_add(self.interval));
        self.rests_until = now.saturating_add(MIN_SLEEP);
        missed + 1
    }
}

/// Identifies a timer within its process.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum TimerId {
    /// One of the three timers of `setitimer`.
    Interval(i32),
    /// A timer from `timer_create`.
    Created(i32),
}

/// A timer that sends a signal.
pub(crate) struct SignalTimer {
    pub(crate) timer: Timer,
    /// The `CLOCK_*` ID to which absolute times refer.
    pub(crate) clock: i32,
    /// Whether the timer measures the process's CPU time instead of the monotonic time.
    pub(crate) measures_cpu: bool,
    pub(crate) target: Target,
    pub(crate) info: SignalInfo,
    /// The number of expirations that the latest signal stood for, minus one.
    pub(crate) overruns: u32,
}

/// A timerfd.
pub(crate) struct TimerDescriptor {
    pub(crate) timer: Timer,
    /// The `CLOCK_*` ID to which absolute times refer.
    pub(crate) clock: i32,
    /// The number of expirations that have not been read.
    pub(crate) expirations: u64,
    edges: u64,
}

impl TimerDescriptor {
    pub(crate) fn readiness(&self) -> Readiness {
        Readiness::new(self.expirations > 0, false, self.edges)
    }

    /// Counts the expirations up to `now`. Returns whether there were any.
    pub(crate) fn advance(&mut self, now: Nanos) -> bool {
        let count = self.timer.expire(now);
        self.expirations = self.expirations.saturating_add(count);
        self.edges += u64::from(count > 0);
        count > 0
    }
}

/// All timerfds of a machine.
#[derive(Default)]
pub(crate) struct TimerDescriptors(Vec<Weak<RefCell<TimerDescriptor>>>);

impl TimerDescriptors {
    pub(crate) fn create(&mut self, clock: i32) -> Rc<RefCell<TimerDescriptor>> {
        let descriptor =
            TimerDescriptor { timer: Timer::default(), clock, expirations: 0, edges: 0 };
        let descriptor = Rc::new(RefCell::new(descriptor));
        self.0.retain(|other| other.strong_count() > 0);
        self.0.push(Rc::downgrade(&descriptor));
        descriptor
    }

    fn iter(&self) -> impl Iterator<Item = Rc<RefCell<TimerDescriptor>>> {
        self.0.iter().filter_map(Weak::upgrade)
    }
}

impl Kernel {
    /// Returns the monotonic time at which [`fire_timers`](Self::fire_timers) must next be called.
    pub(crate) fn next_timer(&self) -> Option<Nanos> {
        let descriptors =
            self.timer_descriptors.iter().map(|descriptor| descriptor.borrow().timer.deadline());
        let timers = self.processes.values().flat_map(|process| process.timers.values());
        let timers = timers.filter(|entry| !entry.measures_cpu).map(|entry| entry.timer.deadline());
        descriptors.chain(timers).flatten().min()
    }

    pub(crate) fn fire_timers(&mut self) {
        let now = self.now();
        for descriptor in self.timer_descriptors.iter() {
            if descriptor.borrow_mut().advance(now) {
                self.scheduler.notify();
            }
        }

        // Sending a signal can end a process, so collect the signals first.
        let mut signals = Vec::new();
        for process in self.processes.values_mut() {
            for timer in process.timers.values_mut() {
                let count =
                    timer.timer.expire(if timer.measures_cpu { process.cpu_time } else { now });
                if let Some(overruns) = count.checked_sub(1) {
                    timer.overruns = overruns.min(i32::MAX as u64) as u32;
                    signals.push((timer.target, SignalInfo { user: timer.overruns, ..timer.info }));
                }
            }
        }
        signals.into_iter().for_each(|(target, info)| self.send_signal(target, info));
    }
}
