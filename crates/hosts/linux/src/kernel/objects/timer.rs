//! Timers that send a signal or make a descriptor readable, and the effect of clock jumps on them.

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
    /// Whether the timer was set to a time on the wall clock, and moves when that jumps.
    pub(crate) follows_wall_clock: bool,
    /// The time before which it is not worth waking up for the next expiration.
    rests_until: Nanos,
}

impl Timer {
    pub(crate) fn new(expires_at: Option<Nanos>, interval: Nanos) -> Self {
        Timer { expires_at, interval, follows_wall_clock: false, rests_until: 0 }
    }

    fn follow_jump(&mut self, by: i64) {
        if self.follows_wall_clock {
            self.expires_at = self.expires_at.map(|at| at.saturating_add_signed(-by));
        }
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
#[derive(Default)]
pub(crate) struct TimerDescriptor {
    pub(crate) timer: Timer,
    /// The `CLOCK_*` ID to which absolute times refer.
    pub(crate) clock: i32,
    /// The number of expirations that have not been read.
    pub(crate) expirations: u64,
    /// Whether the timer was set with `TFD_TIMER_CANCEL_ON_SET`.
    pub(crate) cancels_on_jump: bool,
    /// Whether the next read must report a jump of the wall clock.
    pub(crate) is_canceled: bool,
    edges: u64,
}

impl TimerDescriptor {
    pub(crate) fn readiness(&self) -> Readiness {
        Readiness::new(self.expirations > 0 || self.is_canceled, false, self.edges)
    }

    fn follow_jump(&mut self, by: i64) {
        self.timer.follow_jump(by);
        if self.cancels_on_jump {
            self.is_canceled = true;
            self.edges += 1;
        }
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
        let descriptor = TimerDescriptor { clock, ..TimerDescriptor::default() };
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
    /// Sets the wall clock, so that it would have shown `epoch` at the local time 0.
    ///
    /// Waits and timers for a time of day stay with that time, as POSIX requires. After a jump back by
    /// ten seconds, they thus end ten seconds later. Those for a duration are not affected.
    pub fn set_epoch(&mut self, epoch: Nanos) {
        let by = self.clock.set_epoch(epoch);
        if by == 0 {
            return;
        }

        for thread in self.threads.values_mut() {
            if thread.call_state.follows_wall_clock
                && let Some(blocked) = &mut thread.blocked
            {
                blocked.deadline = blocked.deadline.map(|at| at.saturating_add_signed(-by));
                thread.call_state.deadline = blocked.deadline;
            }
        }

        for process in self.processes.values_mut() {
            process.timers.values_mut().for_each(|entry| entry.timer.follow_jump(by));
        }
        for descriptor in self.timer_descriptors.iter() {
            descriptor.borrow_mut().follow_jump(by);
        }
        self.scheduler.notify();
    }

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
