use std::cell::{Ref, RefMut};

use squall_sim::Disk;
use squall_system::{Nanos, Setup, System};
use squall_trace::FaultId;

use super::clock::Clock;
use super::slot::{ArmedCrash, Slot};
use crate::world::World;

impl<S: System> Slot<S> {
    /// Arms a crash that fires at one of the node's next effects.
    pub(crate) fn arm(&mut self, crash: ArmedCrash) {
        self.crash = Some(crash);
    }

    /// Overrides the node's settings, starting with its next incarnation.
    pub(crate) fn set_setup(&mut self, setup: Setup) {
        self.setup = setup;
    }

    /// Suspends the process.
    pub(crate) fn pause(&mut self, fault: FaultId) {
        self.paused = fault;
    }

    /// Resumes the process if it was suspended by `fault`.
    pub(crate) fn resume(&mut self, world: &mut World<'_, S::Message>, fault: FaultId) {
        if self.paused == fault {
            self.paused = 0;
            self.serve(world);
        }
    }

    /// Prevents the node's timers from firing.
    pub(crate) fn stall_timers(&mut self, fault: FaultId) {
        self.stalled = fault;
    }

    /// Lets the timers fire again if they were stalled by `fault`.
    pub(crate) fn resume_timers(&mut self, fault: FaultId) {
        if self.stalled == fault {
            self.stalled = 0;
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
            self.has_lived = false;
            self.forgets = true;
        }
    }

    /// Charges this node to the data-loss budget.
    pub(crate) fn put_at_risk(&mut self) {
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
        let is_awake = self.paused == 0 && !self.is_stopping();
        self.is_up() && is_sound && is_awake && self.crash.is_none() && self.looping.is_none()
    }

    /// Ends all faults that are active on this node. Damage that they have already caused remains.
    pub(crate) fn calm(&mut self, now: Nanos) {
        self.crash = None;
        self.looping = None;
        if let Some(stopping) = &mut self.stopping {
            stopping.down = 0;
        }
        self.stall = (0, 0);
        self.disk_mut().heal();
        self.paused = 0;
        self.stalled = 0;
        self.clock.drift(now, 0, 0);
    }
}
