//! What clients do after the storm: read every key, then complete a write each.

use squall_history::{OpId, Outcome};

use super::Client;
use crate::demand;
use crate::finding::Finding;
use crate::signatures::Liveness;
use crate::stage::Phase;
use crate::world::World;

impl Client {
    /// A read at the end that did not succeed.
    pub(crate) fn failed_read(&self) -> Option<OpId> {
        self.read_failed
    }

    /// Whether it has read its share of the keys.
    pub(crate) fn has_read_all(&self) -> bool {
        self.is_idle() && self.last_keys.is_empty()
    }

    /// That it has not completed the write that it owes.
    pub(crate) fn missing_write(&self) -> Option<Finding> {
        if !self.owes_write {
            return None;
        }
        let last = self.write_failed.as_ref().map_or(String::new(), |(id, why)| {
            format!(" (c{}.{} ended without an answer: {why})", id.client, id.number)
        });
        let message = format!("c{} has completed no write{last}", self.id);
        let last = self.write_failed.as_ref().map(|(id, _)| *id);
        Some(Finding::new(Liveness::NoWrite, message).of_op(last))
    }

    /// Takes in how an operation ended in this phase.
    pub(super) fn observe_end(
        &mut self,
        phase: Phase,
        (id, key): (OpId, Option<usize>),
        outcome: &Outcome,
    ) {
        match (phase, outcome) {
            // A network may lose some messages all the time, also every one that a member answers.
            (Phase::FinalReads, Outcome::Failed(_) | Outcome::Unknown(_)) if !self.reads_again => {
                self.reads_again = true;
                self.last_keys.extend(key.map(|key| key as u64));
            }
            (Phase::FinalReads, Outcome::Failed(_) | Outcome::Unknown(_)) => {
                self.read_failed = Some(id);
            }
            (Phase::FinalWrites, Outcome::Failed(why) | Outcome::Unknown(why))
                if !demand::is_final(why) =>
            {
                self.write_failed = Some((id, why.clone()));
            }
            (Phase::FinalWrites, _) => self.owes_write = false,
            // Nodes that start again may take their time: until then a read is tried again.
            (Phase::Autopsy, Outcome::Failed(_) | Outcome::Unknown(_)) => {
                self.last_keys.extend(key.map(|key| key as u64));
            }
            _ => {}
        }
    }

    /// Reads its share of the keys; the clients' own keys are among them if `own` is set.
    pub(crate) fn begin_last_reads<M>(&mut self, world: &mut World<'_, M>, own: bool) {
        let (keys, clients) = (world.scenario().workload.keys, world.scenario().cluster.clients);
        let end = if own { keys + clients } else { keys };
        self.last_keys = (self.id - 1..end).step_by(clients as usize).collect();
        self.begin_phase(world);
    }

    /// Writes something, if clients of this workload write.
    pub(crate) fn begin_final_write<M>(&mut self, world: &mut World<'_, M>) {
        let write = self.generator.closing_write(&world.scenario().workload, self.number + 1);
        self.owes_write = write.is_some();
        self.begin_phase(world);
    }

    /// A phase after the storm begins: the client asks no node that stays broken.
    fn begin_phase<M>(&mut self, world: &mut World<'_, M>) {
        if !world.stage().healed().contains(self.prefer) {
            self.ask_next(world, 0);
        }
        self.rest(world);
    }
}
