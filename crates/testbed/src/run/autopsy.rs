//! The end of a run: the power is cut everywhere, and then the disks must hold what was acknowledged.
//!
//! * The recovery of a system that reports what it recovers, and shows its entries
//!   ([`System::entry`]), reads each disk. The judge compares.
//! * The others all start again, and clients read every key once more. The judge sees a history in
//!   which no write may be lost.
//! * A system that keeps nothing over a restart is not asked.

use scenario::CrashHow;
use system::{Effect, Nanos, NodeId, Note, System};
use trace::{Autopsy, Event, Kind};

use crate::client::Client;
use crate::cluster::slot::Status;
use crate::finding::Finding;
use crate::signatures::Liveness;
use crate::stage::Phase;
use crate::world::World;

/// How long nodes are down that all lost their power.
const DARK: Nanos = 100_000_000;

impl<S: System> World<'_, S> {
    /// Ends the run with what the disks hold.
    pub(crate) fn autopsy(&mut self) {
        let shows_logs = self.shows_logs();
        self.enter(Phase::Autopsy);
        if !self.scope.allows_restarts() || !shows_logs && !self.could_decide() {
            return self.stage.enter(Phase::Over);
        }
        if !shows_logs {
            return self.read_back();
        }
        for id in 1..=self.slots.len() {
            let slot = self.slot(id);
            if slot.status == Status::New {
                continue;
            }
            slot.clear();
            slot.status = Status::Down;
            slot.disk.borrow_mut().power_loss();
            let found = Box::new(self.read_disk(id));
            self.record(Event::NO_CAUSE, Kind::Autopsy { node: id, found });
        }
        self.stage.enter(Phase::Over);
    }

    /// Whether recovery alone can read the disks: nodes reported what they recovered, and show the
    /// entries that they have.
    fn shows_logs(&self) -> bool {
        let programs = || self.slots.iter().filter_map(|slot| slot.program.as_ref());
        let last = |program: &S| {
            let view = program.view();
            (view.last_index >= view.first_index.max(1)).then_some(view.last_index)
        };
        let mut logs = programs().filter_map(|program| Some((program, last(program)?))).peekable();
        let is_hidden =
            logs.peek().is_some() && !logs.any(|(program, index)| program.entry(index).is_some());
        self.slots.iter().any(|slot| slot.reports.recovery) && !is_hidden
    }

    /// All nodes lose their power at once and start again, and clients read every key, those that they
    /// wrote last among them.
    fn read_back(&mut self) {
        for id in self.stage.healed().iter() {
            if self.slot(id).is_up() {
                self.crash(id, CrashHow::Power, 0, DARK);
            }
        }
        let tries = 4 * self.plan.scenario.workload.op_timeout;
        self.stage.lasts_until(self.now() + DARK + self.plan.scenario.limits.settle + tries);
        self.begin_last_reads(true);
    }

    /// Whether clients have read all that was written before the power was cut.
    pub(crate) fn check_read_back(&mut self) {
        let is_over = self.now() >= self.stage.ends();
        if self.clients.iter().all(Client::has_read_all) || is_over && !self.has_whole_quorum() {
            self.stage.enter(Phase::Over);
        } else if is_over {
            let message = "a key could not be read after all nodes had lost their power".to_owned();
            self.not_live(Finding::new(Liveness::NoRead, message));
        }
    }

    fn read_disk(&mut self, id: NodeId) -> Autopsy {
        let refused = |why| Autopsy { refused: Some(why), ..Autopsy::default() };
        let (effects, booted) = self.boot(id);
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
                // It applied what it has read, and gave up entries that are in the state now.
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
