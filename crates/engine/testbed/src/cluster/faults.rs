//! What a fault can do to a node beside ending it, and what faults have left of it.

use std::cell::{Ref, RefMut};

use squall_sim::Disk;
use squall_system::{Nanos, Setup, System};
use squall_trace::FaultId;

use super::clock::Clock;
use super::slot::{ArmedCrash, Slot};
use crate::world::World;

impl<S: System> Slot<S> {
    /// The node crashes at one of its next effects.
    pub(crate) fn arm(&mut self, crash: ArmedCrash) {
        self.crash = Some(crash);
    }

    /// The node has other options from its next start on.
    pub(crate) fn set_setup(&mut self, setup: Setup) {
        self.setup = setup;
    }

    /// Stops the process.
    pub(crate) fn pause(&mut self, fault: FaultId) {
        self.paused = fault;
    }

    /// Lets the process go on, if this fault stopped it.
    pub(crate) fn resume(&mut self, world: &mut World<'_, S::Message>, fault: FaultId) {
        if self.paused == fault {
            self.paused = 0;
            self.serve(world);
        }
    }

    /// Keeps the timers from firing.
    pub(crate) fn stall_timers(&mut self, fault: FaultId) {
        self.stalled = fault;
    }

    /// Lets the timers fire again, if this fault stalled them.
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

    /// No file effect ends before then.
    pub(crate) fn stall_disk(&mut self, fault: FaultId, until: Nanos) {
        self.stall = (until, fault);
    }

    /// The node gets an empty disk. If that is `unnoticed`, it takes itself for a new node.
    pub(crate) fn wipe(&mut self, unnoticed: bool) {
        self.disk_mut().wipe();
        if unnoticed {
            self.has_lived = false;
            self.forgets = true;
        }
    }

    /// Spends the budget of data loss on this node.
    pub(crate) fn put_at_risk(&mut self) {
        self.at_risk = true;
    }

    /// Whether its disk may have lost durable data.
    pub(crate) fn is_at_risk(&self) -> bool {
        self.at_risk
    }

    /// Whether it was asked to stop and has not yet.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.is_some()
    }

    /// Whether it runs on a sound disk, and no fault has stopped it or is about to.
    pub(crate) fn is_available(&self, now: Nanos) -> bool {
        let is_sound = !self.at_risk && self.stall.0 <= now && !self.disk().is_faulty();
        let is_awake = self.paused == 0 && !self.is_stopping();
        self.is_up() && is_sound && is_awake && self.crash.is_none() && self.looping.is_none()
    }

    /// Ends all its faults. What they have done stays.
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
