//! The nodes of a run. Their state changes in this module alone: the rest of a run asks for it.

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

/// The nodes of a run, each in its slot.
pub(crate) struct Cluster<S: System> {
    config: S::Config,
    slots: Vec<Slot<S>>,
}

impl<S: System> Cluster<S> {
    /// Nodes that have not started yet, on empty disks.
    pub(crate) fn new(world: &World<'_, S::Message>, config: S::Config) -> Self {
        let disk = |id| Disk::new(world.scenario().disk, id, world.chances().first());
        Cluster { config, slots: (1..=world.nodes()).map(|id| Slot::new(id, disk(id))).collect() }
    }

    /// Gives the other seed of a branch to disks and programs, if it is for them.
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

    /// How many there are: the highest id.
    pub(crate) fn len(&self) -> NodeId {
        self.slots.len() as NodeId
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, Slot<S>> {
        self.slots.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> std::slice::IterMut<'_, Slot<S>> {
        self.slots.iter_mut()
    }

    /// The nodes whose slot is like this.
    pub(crate) fn ids(&self, is_meant: impl Fn(&Slot<S>) -> bool) -> NodeSet {
        self.iter().filter(|slot| is_meant(slot)).map(|slot| slot.id).collect()
    }

    /// The view of a node; that of a new one if it does not run.
    pub(crate) fn view(&self, id: NodeId) -> View {
        self[id].program.as_ref().map(System::view).unwrap_or_default()
    }

    /// Whether a node has ever reported its role.
    pub(crate) fn shows_roles(&self) -> bool {
        self.iter().any(|slot| slot.reports.role)
    }

    /// The leader of the highest term.
    pub(crate) fn leader(&self) -> Option<NodeId> {
        self.leader_of(NodeSet::first(self.len()))
    }

    /// The leader of the highest term among `nodes`.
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
