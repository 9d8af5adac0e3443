//! The set of simulated nodes, and the operations that involve more than one of them: startup,
//! message delivery and the final durability check.

mod autopsy;
mod clock;
mod crash_loop;
mod faults;
mod lifecycle;
mod perform;
mod slot;
mod start;
mod stop;
mod submissions;
mod timers;
mod transport;

use std::ops::{Index, IndexMut};

use squall_scenario::RandomSource;
use squall_sim::{Disk, StreamName};
use squall_system::{NodeId, NodeSet, System, View};

use crate::chances::Chances;
use crate::world::World;
pub(crate) use slot::{ArmedCrash, CrashLoop, Slot, Status};

/// All nodes of a run, indexed by node id.
pub(crate) struct Cluster<S: System> {
    config: S::Config,
    slots: Vec<Slot<S>>,
}

impl<S: System> Cluster<S> {
    /// Creates the scenario's nodes with empty disks. None of them is started.
    pub(crate) fn new(world: &World<'_, S::Message>, config: S::Config) -> Self {
        let disk = |id| Disk::new(world.scenario().disk, id, world.chances().first());
        Cluster { config, slots: (1..=world.nodes()).map(|id| Slot::new(id, disk(id))).collect() }
    }

    /// Reseeds the disks and the nodes' own RNGs, if the seed switch applies to them.
    pub(crate) fn reseed(&mut self, chances: &Chances) {
        for slot in &mut self.slots {
            if chances.changes(RandomSource::Disks) {
                slot.disk.borrow_mut().reseed(slot.id, chances.of(RandomSource::Disks));
            }
            if let Some(random) = &slot.random
                && chances.changes(RandomSource::Timers)
            {
                let name = StreamName::Node { id: slot.id, incarnation: slot.incarnation - 1 };
                *random.borrow_mut() = chances.of(RandomSource::Timers).stream(name);
            }
        }
    }

    /// Returns the number of nodes, which is also the highest node id.
    pub(crate) fn len(&self) -> NodeId {
        self.slots.len() as NodeId
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, Slot<S>> {
        self.slots.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> std::slice::IterMut<'_, Slot<S>> {
        self.slots.iter_mut()
    }

    /// Returns the ids of the nodes that satisfy the predicate.
    pub(crate) fn ids(&self, is_meant: impl Fn(&Slot<S>) -> bool) -> NodeSet {
        self.iter().filter(|slot| is_meant(slot)).map(|slot| slot.id).collect()
    }

    /// Returns a node's view of its Raft state, or the default view if it is not running.
    pub(crate) fn view(&self, id: NodeId) -> View {
        self[id].program.as_ref().map(System::view).unwrap_or_default()
    }

    /// Returns `true` if any node has ever reported its role.
    pub(crate) fn shows_roles(&self) -> bool {
        self.iter().any(|slot| slot.reports.role)
    }

    /// Returns the leader with the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.leader_of(NodeSet::first(self.len()))
    }

    /// Returns the leader with the highest term among `nodes`.
    pub(crate) fn leader_of(&self, nodes: NodeSet) -> Option<NodeId> {
        let leaders = self.iter().filter(|slot| slot.is_leader() && nodes.contains(slot.id));
        leaders.max_by_key(|slot| slot.term).map(|slot| slot.id)
    }
}

impl<S: System> Index<NodeId> for Cluster<S> {
    type Output = Slot<S>;

    fn index(&self, id: NodeId) -> &Slot<S> {
        &self.slots[id as usize - 1]
    }
}

impl<S: System> IndexMut<NodeId> for Cluster<S> {
    fn index_mut(&mut self, id: NodeId) -> &mut Slot<S> {
        &mut self.slots[id as usize - 1]
    }
}
