use squall_system::{Effect, NodeId, RaftEvent, System};
use squall_trace::{DiskContents, Event, EventKind};

use super::{Cluster, NodeLifecycle};
use crate::world::World;

impl<S: System> Cluster<S> {
    /// Returns `true` if the logs can be inspected directly after recovery. This requires nodes
    /// that report recovery and expose their log entries.
    pub(crate) fn exposes_logs(&self) -> bool {
        let programs = || self.iter().filter_map(|node| node.system.as_ref());
        let last = |system: &S| {
            let view = system.status();
            (view.last_index >= view.first_index.max(1)).then_some(view.last_index)
        };
        let mut logs = programs().filter_map(|system| Some((system, last(system)?))).peekable();
        let is_hidden =
            logs.peek().is_some() && !logs.any(|(system, index)| system.entry(index).is_some());
        self.iter().any(|node| node.reported.recovery) && !is_hidden
    }

    /// Cuts the power of every node that has ever started, runs its recovery, and records the
    /// recovered state.
    pub(crate) fn read_disks(&mut self, world: &mut World<'_, S::Message>) {
        for id in self.ids(|node| node.status != NodeLifecycle::New).iter() {
            let node = &mut self[id];
            node.clear();
            node.status = NodeLifecycle::Down;
            node.disk_mut().power_loss();
            let found = Box::new(self.read_disk(world, id));
            world.record(Event::NO_CAUSE, EventKind::DiskContents { node: id, found });
        }
    }

    fn read_disk(&mut self, world: &World<'_, S::Message>, id: NodeId) -> DiskContents {
        let refused = |reason| DiskContents { refused: Some(reason), ..DiskContents::default() };
        let (effects, booted) = self.boot(world, id);
        let system = match booted {
            Ok(Ok(system)) => system,
            Ok(Err(halt)) => return refused(halt.detail),
            Err(panic) => return refused(panic.message),
        };
        let mut found = DiskContents::default();
        while let Some(effect) = effects.pop() {
            match effect {
                Effect::RaftEvent(RaftEvent::Recovered {
                    term,
                    commit,
                    snapshot_index,
                    snapshot_digest,
                    first_index,
                    ..
                }) => {
                    found.term = term;
                    found.commit = commit;
                    found.snapshot_index = snapshot_index;
                    found.snapshot_digest = snapshot_digest;
                    found.first_index = first_index;
                }
                // The node applied recovered entries and compacted them into a snapshot during
                // startup.
                Effect::RaftEvent(RaftEvent::SnapshotTaken { index, digest, .. }) => {
                    found.snapshot_index = index;
                    found.snapshot_digest = digest;
                }
                _ => {}
            }
        }
        let last = system.status().last_index;
        let mut kept = found.first_index..=last;
        found.first_index = kept.find(|&index| system.entry(index).is_some()).unwrap_or(last + 1);
        found.entries = (found.first_index..=last)
            .map_while(|index| system.entry(index))
            .map(|mark| (mark.term, mark.digest))
            .collect();
        found
    }
}
