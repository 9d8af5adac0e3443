//! The graceful stops that are overdue.
//!
//! A fault can hold up a stop, as when a leader tries to hand over during a partition. Like a service
//! manager, the simulator then kills the node. Without such a cause, the node must exit by itself.

use squall_checker::liveness::Liveness;
use squall_checker::{Duty, Owed};
use squall_system::NodeId;
use squall_trace::Violation;
use squall_trace::text::format_time;

use super::Simulator;
use crate::cluster::NodeLifecycle;
use crate::plan::FaultNumber;
use crate::world::phase::Phase;

impl Simulator<'_> {
    /// Kills each node whose stop is overdue, if something may be holding it up.
    pub(super) fn kill_held_up_nodes(&mut self) {
        for id in 1..=self.cluster.len() {
            if let Some(stopping) = self.cluster[id].overdue_stop(self.world.now())
                && self.may_be_held_up(id, stopping.fault)
            {
                self.cluster[id].force_stop(&mut self.world, stopping);
            }
        }
    }

    /// Returns whether the node `id`, which `fault` has asked to stop, may have a reason not to.
    fn may_be_held_up(&self, id: NodeId, fault: FaultNumber) -> bool {
        // A leader may be waiting for a peer that is gone, or a new node for the cluster to admit it.
        let roster = self.world.roster();
        let lacks_peer = !roster.members().difference(self.intact_nodes()).is_empty();
        let owes = |duty| roster.owes(id, duty) == Owed::Yes;
        let is_established =
            (owes(Duty::BeReady) || owes(Duty::HoldData)) && !roster.joining().contains(id);
        if lacks_peer || !is_established {
            return true;
        }

        if self.world.phases.phase().has_reached(Phase::Recovery) {
            return !roster.members().difference(self.world.phases.healed).is_empty();
        }
        self.world.active_faults.iter().any(|active| active.id != fault)
            || self.cluster.iter().any(|node| node.lifecycle == NodeLifecycle::Down)
    }

    /// Returns a violation if a graceful stop is overdue, although nothing holds it up.
    pub(super) fn unfinished_stop(&mut self) -> Option<Violation> {
        self.kill_held_up_nodes();

        let now = self.world.now();
        let mut nodes = self.cluster.iter();
        let (id, stopping) = nodes.find_map(|node| Some((node.id, node.overdue_stop(now)?)))?;

        let at = format_time(stopping.requested_at);
        let message = format!("n{id} was asked to stop at {at}, but has not exited");
        Some(Violation {
            nodes: vec![id],
            core: Vec::from_iter(stopping.fault_start),
            ..Violation::new(Liveness::NoExit, message)
        })
    }
}
