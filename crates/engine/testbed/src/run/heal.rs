use squall_scenario::Heal;
use squall_sim::{StreamKey, partition};
use squall_system::{NodeId, NodeSet, System};
use squall_trace::{Event, EventKind, FaultDetail};

use super::Simulator;
use crate::cluster::NodeLifecycle;

/// The fault id that isolates the nodes that are not healed. Planned faults are numbered from 1.
const UNHEALED: u32 = 0;

impl<S: System> Simulator<'_, S> {
    /// Ends the fault phase: clears all faults, and restarts the nodes that are to be healed.
    pub(super) fn heal(&mut self) {
        self.world.end_fault_phase();
        self.injector().clear_faults();
        match self.world.scenario().limits.heal {
            Heal::All => self.heal_nodes(NodeSet::first_n(self.cluster.len())),
            Heal::Quorum => {
                let quorum = self.pick_quorum();
                self.heal_nodes(quorum);
                self.heal_missing();
            }
        }
        // Let paused nodes process their mailboxes.
        self.cluster.iter_mut().for_each(|node| node.run_until_blocked(&mut self.world));
        self.cluster.release_held(&mut self.world);
    }

    /// Adds `nodes` to the healed set, restarts them if necessary, and isolates all nodes outside
    /// that set.
    fn heal_nodes(&mut self, nodes: NodeSet) {
        self.world.phases_mut().add_healed(nodes);
        let all = NodeSet::first_n(self.cluster.len());
        let broken = all.difference(self.world.phases().healed());
        if !broken.is_empty() {
            let detail = Box::new(FaultDetail::for_nodes("", broken));
            let kind = EventKind::FaultStart { fault: UNHEALED, name: "broken".into(), detail };
            self.world.record(Event::NO_CAUSE, kind);
        }
        self.world.network_mut().heal(UNHEALED);
        for node in broken.iter() {
            self.world.network_mut().partition(UNHEALED, partition::isolate(node, all));
        }
        let only_some = self.world.scenario().limits.heal == Heal::Quorum;
        for id in nodes.iter() {
            let status = self.cluster[id].status();
            if status == NodeLifecycle::Down || only_some && status == NodeLifecycle::Removed {
                self.cluster.start(&mut self.world, id, Event::NO_CAUSE);
            }
        }
    }

    /// Heals any further nodes that a healed node's configuration needs for a quorum, and restarts
    /// the deadline. Returns `true` if there were any.
    pub(super) fn heal_missing(&mut self) -> bool {
        if self.world.scenario().limits.heal == Heal::All {
            return false;
        }
        let mut missing = NodeSet::EMPTY;
        for id in self.world.phases().healed().iter() {
            let view = self.cluster.view(id);
            for voters in [view.voters, view.outgoing] {
                let there = self.world.phases().healed().union(missing);
                missing = missing.union(self.missing_for_majority(voters, there));
            }
        }
        if missing.is_empty() {
            return false;
        }
        self.heal_nodes(missing);
        self.cluster.release_held(&mut self.world);
        self.world.extend_deadline(self.world.scenario().limits.settle);
        true
    }

    /// Picks a random majority of the latest configuration, or of both halves of a joint one.
    fn pick_quorum(&self) -> NodeSet {
        let (voters, outgoing) = self.world.monitor().configuration();
        let mut stream = self.world.rng().original().stream(StreamKey::Target(0));
        let mut order: Vec<NodeId> = voters.union(outgoing).iter().collect();
        for i in (1..order.len()).rev() {
            order.swap(i, stream.below(i as u64 + 1) as usize);
        }
        let mut quorum = NodeSet::EMPTY;
        for half in [voters, outgoing] {
            for &id in &order {
                if !half.has_majority_in(quorum) && half.contains(id) && self.can_run(id) {
                    quorum.insert(id);
                }
            }
        }
        quorum
    }

    /// Returns the additional voters that are needed to extend the given set to a majority.
    fn missing_for_majority(&self, voters: NodeSet, there: NodeSet) -> NodeSet {
        let mut more = NodeSet::EMPTY;
        for id in voters.difference(there).iter().filter(|&id| self.can_run(id)) {
            if !voters.has_majority_in(there.union(more)) {
                more.insert(id);
            }
        }
        more
    }

    /// Returns `true` if the latest configuration has a quorum of nodes that are running or can
    /// restart. Membership changes and disk loss can leave it without one, and then no progress is
    /// required.
    pub(super) fn quorum_can_run(&self) -> bool {
        self.is_quorum(self.cluster.ids(|node| node.is_up() || self.can_run(node.id())))
    }

    /// Returns `true` if a quorum of nodes has intact disks. Without one, data may be permanently
    /// lost, and failed reads are not the system's fault.
    pub(super) fn has_intact_quorum(&self) -> bool {
        self.is_quorum(self.cluster.ids(|node| self.can_run(node.id())))
    }

    fn is_quorum(&self, able: NodeSet) -> bool {
        let (voters, outgoing) = self.world.monitor().configuration();
        voters.has_majority_in(able) && (outgoing.is_empty() || outgoing.has_majority_in(able))
    }

    fn can_run(&self, id: NodeId) -> bool {
        let node = &self.cluster[id];
        // A node with a damaged disk may refuse its next start.
        node.status() != NodeLifecycle::Halted && !node.is_at_risk()
    }
}
