use squall_scenario::CrashMode;
use squall_system::{Input, Nanos, System};

use super::node::{NodeLifecycle, SimNode, Stopping};
use crate::world::{ScheduledNodeEvent, World};

/// The time that a node has for a graceful stop before it is killed.
const STOP_TIMEOUT: Nanos = 5_000_000_000;

impl<S: System> SimNode<S> {
    /// Requests a graceful stop, unless one is already in progress.
    pub(super) fn request_stop(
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
        self.schedule(world, STOP_TIMEOUT, ScheduledNodeEvent::StopOverdue);
        self.handle_input(world, Input::Stop, cause);
    }

    /// Completes a graceful stop and schedules the restart.
    pub(super) fn stopped(
        &mut self,
        world: &mut World<'_, S::Message>,
        stopping: Stopping,
        cause: u64,
    ) {
        self.status = NodeLifecycle::Down;
        self.cause = cause;
        self.restart_after(world, stopping.downtime);
    }

    /// Kills the node if its graceful stop is still in progress.
    pub(super) fn stop_overdue(&mut self, world: &mut World<'_, S::Message>) {
        if let Some(Stopping { fault, downtime: down }) = self.stopping {
            self.crash(world, CrashMode::Kill, fault, down);
        }
    }
}
