//! Orderly ends: a node is asked to stop, does what it still wants to do, and ends.
//!
//! The request is an input like any other (on SIGTERM a server puts [`Input::Stop`] into its
//! mailbox): it waits until the effect that is under way has ended and until earlier inputs are taken,
//! and in a paused process until that continues. What the node then does takes the ordinary path and
//! the ordinary time; the operating system keeps what it has written, synced or not. A node that
//! has not halted within [`TIMEOUT`] is killed, as a supervisor does.
//!
//! What reaches the mailbox after the request gets no answer if the node has ended by then.

use scenario::CrashHow;
use system::{Input, Nanos, NodeId, System};

use crate::cluster::slot::{Status, Stopping};
use crate::world::{Due, World};

/// How long a node may take to stop.
const TIMEOUT: Nanos = 5_000_000_000;

impl<S: System> World<'_, S> {
    /// Asks a node to stop. One that was asked already is not asked again.
    pub(crate) fn ask_to_stop(&mut self, id: NodeId, stopping: Stopping, cause: u64) {
        let overdue = self.now() + TIMEOUT;
        let slot = self.slot(id);
        assert!(slot.is_up(), "n{id} is not up");
        if slot.stopping.is_some() {
            return;
        }
        slot.stopping = Some(stopping);
        slot.post(Input::Stop, cause);
        let incarnation = slot.incarnation;
        self.queue.push(overdue, Due::StopOverdue { node: id, incarnation });
        self.serve(id);
    }

    /// A node has stopped as it was asked to: it starts again when its time has come.
    pub(crate) fn stopped(&mut self, id: NodeId, stopping: Stopping, cause: u64) {
        let slot = self.slot(id);
        slot.status = Status::Down;
        slot.cause = cause;
        self.restart_after(id, stopping.down);
    }

    /// A node that was asked to stop has had its time.
    pub(crate) fn stop_overdue(&mut self, id: NodeId, incarnation: u64) {
        let slot = self.slot(id);
        if slot.incarnation != incarnation {
            return;
        }
        if let Some(Stopping { fault, down }) = slot.stopping {
            self.crash(id, CrashHow::Kill, fault, down);
        }
    }
}
