use squall_scenario::Heal;
use squall_sim::{StreamName, partition};
use squall_system::{NodeId, NodeSet, System};
use squall_trace::{Event, FaultDetail, Kind};

use super::Run;
use crate::cluster::Status;

/// The fault id that isolates the nodes that are not healed. Planned faults are numbered from 1.
const FOR_EVER: u32 = 0;

impl<S: System> Run<'_, S> {
    /// Ends the fault phase: clears all faults, and restarts the nodes that are to be healed.
    pub(super) fn heal(&mut self) {
        self.world.end_storm();
        self.injector().calm();
        match self.world.scenario().limits.heal {
            Heal::All => self.heal_nodes(NodeSet::first(self.cluster.len())),
            Heal::Quorum => {
                let quorum = self.draw_quorum();
                self.heal_nodes(quorum);
                self.heal_missing();
            }
        }
        // Let paused nodes process their mailboxes.
        self.cluster.iter_mut().for_each(|slot| slot.serve(&mut self.world));
        self.cluster.release(&mut self.world);
    }

    /// Adds `nodes` to the healed set, restarts them if necessary, and isolates all nodes outside
    /// that set.
    fn heal_nodes(&mut self, nodes: NodeSet) {
        self.world.stage_mut().add_healed(nodes);
        let all = NodeSet::first(self.cluster.len());
        let broken = all.difference(self.world.stage().healed());
        if !broken.is_empty() {
            let detail = Box::new(FaultDetail::of_nodes("", broken));
            let kind = Kind::FaultStart { fault: FOR_EVER, name: "broken".into(), detail };
            self.world.record(Event::NO_CAUSE, kind);
        }
        self.world.network_mut().heal(FOR_EVER);
        for node in broken.iter() {
            self.world.network_mut().cut(FOR_EVER, partition::isolate(node, all));
        }
        let only_some = self.world.scenario().limits.heal == Heal::Quorum;
        for id in nodes.iter() {
            let status = self.cluster[id].status();
            if status == Status::Down || only_some && status == Status::Removed {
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
        for id in self.world.stage().healed().iter() {
            let view = self.cluster.view(id);
            for voters in [view.voters, view.outgoing] {
                let there = self.world.stage().healed().union(missing);
                missing = missing.union(self.to_majority(voters, there));
            }
        }
        if missing.is_empty() {
            return false;
        }
        self.heal_nodes(missing);
        self.cluster.release(&mut self.world);
        self.world.allow(self.world.scenario().limits.settle);
        true
    }

    /// Picks a random majority of the latest configuration, or of both halves of a joint one.
    fn draw_quorum(&self) -> NodeSet {
        let (voters, outgoing) = self.world.watch().configuration();
        let mut stream = self.world.chances().first().stream(StreamName::Target(0));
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
    fn to_majority(&self, voters: NodeSet, there: NodeSet) -> NodeSet {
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
    pub(super) fn could_decide(&self) -> bool {
        self.is_quorum(self.cluster.ids(|slot| slot.is_up() || self.can_run(slot.id())))
    }

    /// Returns `true` if a quorum of nodes has intact disks. Without one, data may be permanently
    /// lost, and failed reads are not the system's fault.
    pub(super) fn has_whole_quorum(&self) -> bool {
        self.is_quorum(self.cluster.ids(|slot| self.can_run(slot.id())))
    }

    fn is_quorum(&self, able: NodeSet) -> bool {
        let (voters, outgoing) = self.world.watch().configuration();
        voters.has_majority_in(able) && (outgoing.is_empty() || outgoing.has_majority_in(able))
    }

    fn can_run(&self, id: NodeId) -> bool {
        let slot = &self.cluster[id];
        // A node with a damaged disk may refuse its next start.
        slot.status() != Status::Halted && !slot.is_at_risk()
    }
}
