//! Orderly ends: a node is asked to stop, does what it still wants to do, and ends.
//!
//! The request is an input like any other (on SIGTERM a server puts [`Input::Stop`] into its
//! mailbox): it waits until the effect that is under way has ended and until earlier inputs are taken,
//! and in a paused process until that continues. What the node then does takes the ordinary path and
//! the ordinary time; the operating system keeps what it has written, synced or not. A node that
//! has not halted within [`TIMEOUT`] is killed, as a supervisor does.
//!
//! What reaches the mailbox after the request gets no answer if the node has ended by then.

use squall_scenario::CrashHow;
use squall_system::{Input, Nanos, System};

use super::slot::{Slot, Status, Stopping};
use crate::world::{NodeDue, World};

/// How long a node may take to stop.
const TIMEOUT: Nanos = 5_000_000_000;

impl<S: System> Slot<S> {
    /// Asks a node to stop. One that was asked already is not asked again.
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

    /// A node has stopped as it was asked to: it starts again when its time has come.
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

    /// A node that was asked to stop has had its time.
    pub(super) fn stop_overdue(&mut self, world: &mut World<'_, S::Message>) {
        if let Some(Stopping { fault, down }) = self.stopping {
            self.crash(world, CrashHow::Kill, fault, down);
        }
    }
}
