//! The set of simulated nodes, and the operations that involve more than one of them: startup,
//! message delivery and the final durability check.

mod autopsy;
mod clock;
mod crash_loop;
mod faults;
mod lifecycle;
mod node;
mod perform;
mod start;
mod stop;
mod submissions;
mod timers;
mod transport;

use std::ops::{Index, IndexMut};

use squall_scenario::RandomSource;
use squall_sim::{Disk, StreamKey};
use squall_system::{NodeId, NodeSet, NodeStatus, System};

use crate::chances::RunRng;
use crate::world::World;
pub(crate) use node::{ArmedCrash, CrashLoopState, NodeLifecycle, SimNode};

/// All nodes of a run, indexed by node id.
pub(crate) struct Cluster<S: System> {
    config: S::Config,
    nodes: Vec<SimNode<S>>,
}

impl<S: System> Cluster<S> {
    /// Creates the scenario's nodes with empty disks. None of them is started.
    pub(crate) fn new(world: &World<'_, S::Message>, config: S::Config) -> Self {
        let disk = |id| Disk::new(world.scenario().disk, id, world.rng().original());
        Cluster {
            config,
            nodes: (1..=world.nodes()).map(|id| SimNode::new(id, disk(id))).collect(),
        }
    }

    /// Reseeds the disks and the nodes' own RNGs, if the seed switch applies to them.
    pub(crate) fn reseed(&mut self, rng: &RunRng) {
        for node in &mut self.nodes {
            if rng.reseeds(RandomSource::Disks) {
                node.disk.borrow_mut().reseed(node.id, rng.for_source(RandomSource::Disks));
            }
            if let Some(random) = &node.random
                && rng.reseeds(RandomSource::Timers)
            {
                let name = StreamKey::Node { id: node.id, incarnation: node.incarnation - 1 };
                *random.borrow_mut() = rng.for_source(RandomSource::Timers).stream(name);
            }
        }
    }

    /// Returns the number of nodes, which is also the highest node id.
    pub(crate) fn len(&self) -> NodeId {
        self.nodes.len() as NodeId
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, SimNode<S>> {
        self.nodes.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> std::slice::IterMut<'_, SimNode<S>> {
        self.nodes.iter_mut()
    }

    /// Returns the ids of the nodes that satisfy the predicate.
    pub(crate) fn ids(&self, is_match: impl Fn(&SimNode<S>) -> bool) -> NodeSet {
        self.iter().filter(|node| is_match(node)).map(|node| node.id).collect()
    }

    /// Returns a node's view of its Raft state, or the default view if it is not running.
    pub(crate) fn view(&self, id: NodeId) -> NodeStatus {
        self[id].system.as_ref().map(System::status).unwrap_or_default()
    }

    /// Returns `true` if any node has ever reported its role.
    pub(crate) fn reports_roles(&self) -> bool {
        self.iter().any(|node| node.reported.role)
    }

    /// Returns the leader with the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.leader_of(NodeSet::first_n(self.len()))
    }

    /// Returns the leader with the highest term among `nodes`.
    pub(crate) fn leader_of(&self, nodes: NodeSet) -> Option<NodeId> {
        let leaders = self.iter().filter(|node| node.is_leader() && nodes.contains(node.id));
        leaders.max_by_key(|node| node.term).map(|node| node.id)
    }
}

impl<S: System> Index<NodeId> for Cluster<S> {
    type Output = SimNode<S>;

    fn index(&self, id: NodeId) -> &SimNode<S> {
        &self.nodes[id as usize - 1]
    }
}

impl<S: System> IndexMut<NodeId> for Cluster<S> {
    fn index_mut(&mut self, id: NodeId) -> &mut SimNode<S> {
        &mut self.nodes[id as usize - 1]
    }
}
