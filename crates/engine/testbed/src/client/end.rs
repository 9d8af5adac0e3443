use squall_history::{OpId, Outcome};
use squall_system::{Op, Refusal};

use super::Client;
use crate::demand;
use crate::finding::Finding;
use crate::signatures::Liveness;
use crate::stage::Phase;
use crate::world::World;

impl Client {
    /// Returns the final read that failed despite a retry, if any.
    pub(crate) fn failed_read(&self) -> Option<OpId> {
        self.read_failed
    }

    /// Returns `true` once the client has read all keys assigned to it.
    pub(crate) fn has_read_all(&self) -> bool {
        self.is_idle() && self.last_keys.is_empty()
    }

    /// Returns a liveness failure if the client has not completed its final write.
    pub(crate) fn missing_write(&self) -> Option<Finding> {
        if !self.owes_write {
            return None;
        }
        let last = self.write_failed.as_ref().map_or(String::new(), |(id, why)| {
            format!(" (last attempt: operation c{}.{}, {why})", id.client, id.number)
        });
        let message = format!("client c{} did not complete its final write{last}", self.id);
        let last = self.write_failed.as_ref().map(|(id, _)| *id);
        Some(Finding::new(Liveness::NoWrite, message).of_op(last))
    }

    /// Updates the state of the final reads and writes after an operation ends.
    pub(super) fn observe_end(&mut self, phase: Phase, (id, op): (OpId, Op), outcome: &Outcome) {
        match (phase, outcome) {
            // A key that the system rejects as too large cannot hold data that might be lost.
            (Phase::FinalReads | Phase::Autopsy, Outcome::Failed(why))
                if *why == Refusal::TooLarge.name() => {}
            // Allow one retry. The network's baseline loss rate still applies and can drop every
            // reply to an operation.
            (Phase::FinalReads, Outcome::Failed(_) | Outcome::Unknown(_)) if !self.reads_again => {
                self.reads_again = true;
                self.last_keys.push_back(op);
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
            // Restarting nodes can take a while, so keep retrying until the phase times out.
            (Phase::Autopsy, Outcome::Failed(_) | Outcome::Unknown(_)) => {
                self.last_keys.push_back(op);
            }
            _ => {}
        }
    }

    /// Starts this client's share of `reads`, which are dealt out to the clients in turn.
    pub(crate) fn begin_last_reads<M>(&mut self, world: &mut World<'_, M>, reads: &[Op]) {
        let clients = world.scenario().cluster.clients as usize;
        self.last_keys =
            reads.iter().skip(self.id as usize - 1).step_by(clients).cloned().collect();
        self.begin_phase(world);
    }

    /// Starts the client's final write, unless the workload is read-only.
    pub(crate) fn begin_final_write<M>(&mut self, world: &mut World<'_, M>) {
        let write = self.generator.closing_write(&world.scenario().workload, self.number + 1);
        self.owes_write = write.is_some();
        self.begin_phase(world);
    }

    /// Resumes the client in a new phase, steering it away from nodes that were not healed.
    fn begin_phase<M>(&mut self, world: &mut World<'_, M>) {
        if !world.stage().healed().contains(self.prefer) {
            self.ask_next(world, 0);
        }
        self.rest(world);
    }
}
