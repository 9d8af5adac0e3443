//! A node's side of the `thread-stall` faults that delay wake-ups.

use squall_scenario::{Fault, ThreadStall};
use squall_trace::EventKind;

use super::SimNode;
use crate::plan::FaultNumber;
use crate::world::World;

impl SimNode {
    /// Connects the scheduler of a system that has just booted to these faults, if the run has any.
    pub(super) fn share_late_thread(&mut self, world: &World<'_>) {
        let is_late =
            |fault: &Fault| matches!(fault, Fault::ThreadStall(ThreadStall { late: Some(_), .. }));
        if world.contract().server.has_kernel
            && world.plan.faults.iter().any(|planned| is_late(&planned.fault))
        {
            self.system.running().share_late_thread(self.late_thread.clone());
        }
    }

    /// Records the thread that a `fault` has picked in this turn, if any.
    pub(super) fn record_late_thread(&self, world: &mut World<'_>, fault: FaultNumber) {
        let Some(thread) = self.late_thread.take_picked() else { return };
        let event = EventKind::ThreadStall {
            node: self.id,
            fault: world.fault_id(fault),
            thread,
            call: "".into(),
            path: "".into(),
        };
        world.record(self.cause, event);
    }
}
