use squall_scenario::CrashHow;
use squall_system::{Input, Nanos, System};

use super::slot::{Slot, Status, Stopping};
use crate::world::{NodeDue, World};

/// The time that a node has for a graceful stop before it is killed.
const TIMEOUT: Nanos = 5_000_000_000;

impl<S: System> Slot<S> {
    /// Requests a graceful stop, unless one is already in progress.
    pub(super) fn ask_to_stop(
        &mut self,
        world: &mut World<'_, S::Message>,
        stopping: Stopping,
        cause: u64,
    ) {
        assert!(self.is_up(), "n{} is not up", self.id);
        if self.stopping.is_some() {
            return;
        }
        self.stopping = Some(stopping);
        self.schedule(world, TIMEOUT, NodeDue::StopOverdue);
        self.take(world, Input::Stop, cause);
    }

    /// Completes a graceful stop and schedules the restart.
    pub(super) fn stopped(
        &mut self,
        world: &mut World<'_, S::Message>,
        stopping: Stopping,
        cause: u64,
    ) {
        self.status = Status::Down;
        self.cause = cause;
        self.restart_after(world, stopping.down);
    }

    /// Kills the node if its graceful stop is still in progress.
    pub(super) fn stop_overdue(&mut self, world: &mut World<'_, S::Message>) {
        if let Some(Stopping { fault, down }) = self.stopping {
            self.crash(world, CrashHow::Kill, fault, down);
        }
    }
}
