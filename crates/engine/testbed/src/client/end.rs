use squall_history::{OpId, Outcome};
use squall_system::{Op, Refusal};

use super::Client;
use crate::checks::Liveness;
use crate::demand;
use crate::finding::LivenessFailure;
use crate::phase::Phase;
use crate::world::World;

impl Client {
    /// Returns the final read that failed despite a retry, if any.
    pub(crate) fn failed_read(&self) -> Option<OpId> {
        self.read_failed
    }

    /// Returns `true` once the client has read all keys assigned to it.
    pub(crate) fn has_read_all(&self) -> bool {
        self.is_idle() && self.pending_reads.is_empty()
    }

    /// Returns a liveness failure if the client has not completed its final write.
    pub(crate) fn missing_write(&self) -> Option<LivenessFailure> {
        if !self.needs_final_write {
            return None;
        }
        let last = self.write_failed.as_ref().map_or(String::new(), |(id, reason)| {
            format!(" (last attempt: operation c{}.{}, {reason})", id.client, id.number)
        });
        let message = format!("client c{} did not complete its final write{last}", self.id);
        let last = self.write_failed.as_ref().map(|(id, _)| *id);
        Some(LivenessFailure::new(Liveness::NoWrite, message).with_op(last))
    }

    /// Updates the state of the final reads and writes after an operation ends.
    pub(super) fn observe_end(&mut self, phase: Phase, (id, op): (OpId, Op), outcome: &Outcome) {
        match (phase, outcome) {
            // A key that the system rejects as too large cannot hold data that might be lost.
            (Phase::FinalReads | Phase::DurabilityCheck, Outcome::Failed(reason))
                if *reason == Refusal::TooLarge.name() => {}
            // Allow one retry. The network's baseline loss rate still applies and can drop every
            // reply to an operation.
            (Phase::FinalReads, Outcome::Failed(_) | Outcome::Unknown(_))
                if !self.has_retried_read =>
            {
                self.has_retried_read = true;
                self.pending_reads.push_back(op);
            }
            (Phase::FinalReads, Outcome::Failed(_) | Outcome::Unknown(_)) => {
                self.read_failed = Some(id);
            }
            (Phase::FinalWrites, Outcome::Failed(reason) | Outcome::Unknown(reason))
                if !demand::is_permanent_refusal(reason) =>
            {
                self.write_failed = Some((id, reason.clone()));
            }
            (Phase::FinalWrites, _) => self.needs_final_write = false,
            // Restarting nodes can take a while, so keep retrying until the phase times out.
            (Phase::DurabilityCheck, Outcome::Failed(_) | Outcome::Unknown(_)) => {
                self.pending_reads.push_back(op);
            }
            _ => {}
        }
    }

    /// Starts this client's share of `reads`, which are dealt out to the clients in turn.
    pub(crate) fn begin_final_reads<M>(&mut self, world: &mut World<'_, M>, reads: &[Op]) {
        let clients = world.scenario().cluster.clients as usize;
        self.pending_reads =
            reads.iter().skip(self.id as usize - 1).step_by(clients).cloned().collect();
        self.begin_phase(world);
    }

    /// Starts the client's final write, unless the workload is read-only.
    pub(crate) fn begin_final_write<M>(&mut self, world: &mut World<'_, M>) {
        let write = self.generator.final_write(&world.scenario().workload, self.number + 1);
        self.needs_final_write = write.is_some();
        self.begin_phase(world);
    }

    /// Resumes the client in a new phase, steering it away from nodes that were not healed.
    fn begin_phase<M>(&mut self, world: &mut World<'_, M>) {
        if !world.phases().healed().contains(self.preferred_node) {
            self.choose_next_node(world, 0);
        }
        self.schedule_next_op(world);
    }
}
