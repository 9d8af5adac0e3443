//! Orderly ends: a process is asked to end (SIGTERM), and killed if it does not.

use squall_system::{Nanos, NodeId};
use squall_trace::FaultId;

use super::{Due, Nemesis};

/// How long a process may take to end, as in the simulator.
const TIMEOUT: Nanos = 5_000_000_000;

/// How often this is checked.
const POLL_INTERVAL: Nanos = 10_000_000;

/// A process that was asked to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stopping {
    node: NodeId,
    incarnation: u64,
    fault: FaultId,
    /// How long it stays down.
    down: Nanos,
    /// When it is killed.
    until: Nanos,
}

impl Nemesis<'_> {
    /// Asks a process to end. One that was asked already is not asked again.
    pub(super) fn ask_to_end(&mut self, node: NodeId, fault: FaultId, down: Nanos) {
        let mut cluster = self.cluster();
        let process = cluster.process(node);
        if process.is_asked || !process.is_up() {
            return;
        }
        process.ask_to_end();
        let incarnation = process.incarnation;
        drop(cluster);
        let now = self.recorder.now();
        let until = now + TIMEOUT;
        self.push(
            now + POLL_INTERVAL,
            Due::Stop(Stopping { node, incarnation, fault, down, until }),
        );
    }

    /// Whether it has ended: then it starts again when its time has come.
    pub(super) fn look_at_stop(&mut self, stopping: Stopping) {
        let Stopping { node, incarnation, fault, down, until } = stopping;
        let mut cluster = self.cluster();
        cluster.reap();
        let process = cluster.process(node);
        let (is_up, is_same) = (process.is_up(), process.incarnation == incarnation);
        drop(cluster);
        let now = self.recorder.now();
        match (is_same, is_up) {
            // Another fault has ended it, and it has started again.
            (false, _) => {}
            (true, false) => self.push(now + down, Due::Restart(node, incarnation)),
            (true, true) if now >= until => self.kill(node, fault, down),
            (true, true) => self.push(now + POLL_INTERVAL, Due::Stop(stopping)),
        }
    }
}
