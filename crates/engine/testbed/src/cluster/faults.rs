use std::cell::{Ref, RefMut};

use squall_sim::Disk;
use squall_system::{ConfigOverrides, Nanos, System};
use squall_trace::FaultId;

use super::clock::Clock;
use super::node::{ArmedCrash, SimNode};
use crate::world::World;

impl<S: System> SimNode<S> {
    /// Arms a crash that fires at one of the node's next effects.
    pub(crate) fn arm(&mut self, crash: ArmedCrash) {
        self.crash = Some(crash);
    }

    /// Overrides the node's settings, starting with its next incarnation.
    pub(crate) fn set_setup(&mut self, setup: ConfigOverrides) {
        self.setup = setup;
    }

    /// Suspends the process.
    pub(crate) fn pause(&mut self, fault: FaultId) {
        self.paused_by = fault;
    }

    /// Resumes the process if it was suspended by `fault`.
    pub(crate) fn resume(&mut self, world: &mut World<'_, S::Message>, fault: FaultId) {
        if self.paused_by == fault {
            self.paused_by = 0;
            self.run_until_blocked(world);
        }
    }

    /// Prevents the node's timers from firing.
    pub(crate) fn stall_timers(&mut self, fault: FaultId) {
        self.timers_stalled_by = fault;
    }

    /// Lets the timers fire again if they were stalled by `fault`.
    pub(crate) fn resume_timers(&mut self, fault: FaultId) {
        if self.timers_stalled_by == fault {
            self.timers_stalled_by = 0;
        }
    }

    pub(crate) fn clock_mut(&mut self) -> &mut Clock {
        &mut self.clock
    }

    pub(crate) fn disk(&self) -> Ref<'_, Disk> {
        self.disk.borrow()
    }

    pub(crate) fn disk_mut(&mut self) -> RefMut<'_, Disk> {
        self.disk.borrow_mut()
    }

    /// Delays the completion of all disk operations until `until`.
    pub(crate) fn stall_disk(&mut self, fault: FaultId, until: Nanos) {
        self.stall = (until, fault);
    }

    /// Erases the disk. If `unnoticed` is set, the node next starts as if it were new.
    pub(crate) fn wipe(&mut self, unnoticed: bool) {
        self.disk_mut().wipe();
        if unnoticed {
            self.has_prior_state = false;
            self.allows_silent_loss = true;
        }
    }

    /// Charges this node to the data-loss budget.
    pub(crate) fn mark_at_risk(&mut self) {
        self.at_risk = true;
    }

    /// Returns `true` if the node may have lost durable data.
    pub(crate) fn is_at_risk(&self) -> bool {
        self.at_risk
    }

    /// Returns `true` if a graceful stop is in progress.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.is_some()
    }

    /// Returns `true` if the node is running on a healthy disk and is not paused, stopping or about
    /// to crash.
    pub(crate) fn is_available(&self, now: Nanos) -> bool {
        let is_sound = !self.at_risk && self.stall.0 <= now && !self.disk().is_faulty();
        let is_awake = self.paused_by == 0 && !self.is_stopping();
        self.is_up() && is_sound && is_awake && self.crash.is_none() && self.crash_loop.is_none()
    }

    /// Ends all faults that are active on this node. Damage that they have already caused remains.
    pub(crate) fn clear_faults(&mut self, now: Nanos) {
        self.crash = None;
        self.crash_loop = None;
        if let Some(stopping) = &mut self.stopping {
            stopping.downtime = 0;
        }
        self.stall = (0, 0);
        self.disk_mut().heal();
        self.paused_by = 0;
        self.timers_stalled_by = 0;
        self.clock.drift(now, 0, 0);
    }
}
