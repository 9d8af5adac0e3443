use squall_system::{Effect, NodeId, Note, System};
use squall_trace::{Autopsy, Event, Kind};

use super::{Cluster, Status};
use crate::world::World;

impl<S: System> Cluster<S> {
    /// Returns `true` if the logs can be inspected directly after recovery. This requires nodes
    /// that report recovery and expose their log entries.
    pub(crate) fn shows_logs(&self) -> bool {
        let programs = || self.iter().filter_map(|slot| slot.program.as_ref());
        let last = |program: &S| {
            let view = program.view();
            (view.last_index >= view.first_index.max(1)).then_some(view.last_index)
        };
        let mut logs = programs().filter_map(|program| Some((program, last(program)?))).peekable();
        let is_hidden =
            logs.peek().is_some() && !logs.any(|(program, index)| program.entry(index).is_some());
        self.iter().any(|slot| slot.reports.recovery) && !is_hidden
    }

    /// Cuts the power of every node that has ever started, runs its recovery, and records the
    /// recovered state.
    pub(crate) fn read_disks(&mut self, world: &mut World<'_, S::Message>) {
        for id in self.ids(|slot| slot.status != Status::New).iter() {
            let slot = &mut self[id];
            slot.clear();
            slot.status = Status::Down;
            slot.disk_mut().power_loss();
            let found = Box::new(self.read_disk(world, id));
            world.record(Event::NO_CAUSE, Kind::Autopsy { node: id, found });
        }
    }

    fn read_disk(&mut self, world: &World<'_, S::Message>, id: NodeId) -> Autopsy {
        let refused = |why| Autopsy { refused: Some(why), ..Autopsy::default() };
        let (effects, booted) = self.boot(world, id);
        let program = match booted {
            Ok(Ok(program)) => program,
            Ok(Err(halt)) => return refused(halt.detail),
            Err(panic) => return refused(panic.message),
        };
        let mut found = Autopsy::default();
        while let Some(effect) = effects.pop() {
            match effect {
                Effect::Note(Note::Recovered {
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
                Effect::Note(Note::SnapshotTaken { index, digest, .. }) => {
                    found.snapshot_index = index;
                    found.snapshot_digest = digest;
                }
                _ => {}
            }
        }
        let last = program.view().last_index;
        let mut kept = found.first_index..=last;
        found.first_index = kept.find(|&index| program.entry(index).is_some()).unwrap_or(last + 1);
        found.entries = (found.first_index..=last)
            .map_while(|index| program.entry(index))
            .map(|mark| (mark.term, mark.digest))
            .collect();
        found
    }
}
