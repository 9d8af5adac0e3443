//! Graceful stops: SIGTERM, followed by SIGKILL if the process does not exit.

use squall_system::{Nanos, NodeId};
use squall_trace::FaultId;

use super::{Nemesis, NemesisAction};

/// How long a process may take to exit after SIGTERM. The simulator uses the same limit.
const STOP_TIMEOUT: Nanos = 5_000_000_000;

/// How often to check whether a stopping process has exited.
const STOP_POLL_INTERVAL: Nanos = 10_000_000;

/// A process that has been sent SIGTERM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stopping {
    node: NodeId,
    incarnation: u64,
    fault: FaultId,
    /// How long the process stays down after it exits.
    down: Nanos,
    /// The deadline after which the process is killed.
    until: Nanos,
}

impl Nemesis<'_> {
    /// Sends SIGTERM to a process, unless it is already stopping or down.
    pub(super) fn terminate(&mut self, node: NodeId, fault: FaultId, down: Nanos) {
        let mut cluster = self.cluster();
        let process = cluster.process(node);
        if process.is_stopping || !process.is_up() {
            return;
        }
        process.terminate();
        let incarnation = process.incarnation;
        drop(cluster);
        let now = self.recorder.now();
        let until = now + STOP_TIMEOUT;
        self.schedule_at(
            now + STOP_POLL_INTERVAL,
            NemesisAction::PollStop(Stopping { node, incarnation, fault, down, until }),
        );
    }

    /// Schedules the restart of a stopping process once it has exited, and kills it if it misses
    /// its deadline.
    pub(super) fn poll_stop(&mut self, stopping: Stopping) {
        let Stopping { node, incarnation, fault, down, until } = stopping;
        let mut cluster = self.cluster();
        cluster.reap();
        let process = cluster.process(node);
        let (is_up, is_same) = (process.is_up(), process.incarnation == incarnation);
        drop(cluster);
        let now = self.recorder.now();
        match (is_same, is_up) {
            // Another fault has already killed and restarted the process.
            (false, _) => {}
            (true, false) => {
                self.schedule_at(now + down, NemesisAction::Restart(node, incarnation))
            }
            (true, true) if now >= until => self.kill(node, fault, down),
            (true, true) => {
                self.schedule_at(now + STOP_POLL_INTERVAL, NemesisAction::PollStop(stopping))
            }
        }
    }
}
