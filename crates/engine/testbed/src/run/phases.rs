use squall_history::OpId;
use squall_scenario::{Heal, Scenario};
use squall_system::{Nanos, System};

use super::Run;
use crate::client::Client;
use crate::finding::Finding;
use crate::progress::Progress;
use crate::signatures::Liveness;
use crate::stage::Phase;
use crate::workload::final_reads;
use crate::world::Due;

/// The interval between checks of whether the current phase is complete.
const CHECK_EVERY: Nanos = 20_000_000;

impl<S: System> Run<'_, S> {
    /// Advances to the next phase if the current one is complete, and schedules the next check.
    pub(super) fn check_phase(&mut self) {
        self.watch_nodes();
        match self.world.stage().phase() {
            Phase::Storm => self.heal(),
            Phase::Settle => self.check_settled(),
            Phase::FinalReads => self.check_final_reads(),
            Phase::FinalWrites => self.check_final_writes(),
            // `Heal` and `StartAllOver` occur only in torture tests of real processes.
            Phase::Heal | Phase::StartAllOver | Phase::Over => {}
            Phase::Autopsy => self.check_read_back(),
        }
        if self.world.stage().phase() != Phase::Over {
            self.world.schedule(self.world.now() + CHECK_EVERY, Due::Phase);
        }
    }

    fn check_settled(&mut self) {
        if self.heal_missing() {
            // More nodes were healed, which restarted the deadline.
            return;
        }
        match self.unsettled() {
            None => {
                let now = self.world.now();
                self.world.stage_mut().converged(now);
                self.world.enter(Phase::FinalReads);
                let reads = final_reads(&self.world.scenario().workload);
                for client in &mut self.clients {
                    client.begin_last_reads(&mut self.world, &reads);
                }
            }
            Some(_) if self.world.now() < self.world.stage().ends() => {}
            Some(_) if !self.could_decide() => self.autopsy(),
            Some(missing) => self.not_settled(missing),
        }
    }

    /// Returns the first reason why the cluster has not settled, if any.
    fn unsettled(&self) -> Option<Finding> {
        let healed = self.world.stage().healed();
        let waits = self.clients.iter().find_map(Client::waits_for);
        let waits = waits.map(|id| {
            let message = format!("client c{} is still waiting for a response", id.client);
            Finding::new(Liveness::NoCommit, message).of_op(id)
        });
        let Some(leader) = self.cluster.leader_of(healed) else {
            if !self.cluster.shows_roles() {
                // The system doesn't report roles, so client responses are the only sign of
                // progress.
                return waits;
            }
            let finding = Finding::new(Liveness::NoLeader, "no leader was elected".to_owned());
            return Some(finding.of_nodes(healed.iter()));
        };
        let view = self.cluster.view(leader);
        if waits.is_some() {
            return waits;
        }
        if view.commit < view.last_index || !view.outgoing.is_empty() {
            let (commit, last) = (view.commit, view.last_index);
            let Progress { at, still, .. } = self.world.watch().node(leader).commit;
            let since = squall_trace::text::time(at);
            let message = if commit < last {
                format!(
                    "leader n{leader} has committed {commit} of {last} entries, with no \
                     progress since {since}"
                )
            } else {
                format!(
                    "leader n{leader} has committed its whole log but is still in a joint \
                     configuration"
                )
            };
            return Some(Finding::new(Liveness::NoCommit, message).since(still).of_nodes([leader]));
        }
        for id in view.voters.union(view.learners).intersection(healed).iter() {
            let slot = &self.cluster[id];
            if slot.program().is_none() {
                if slot.is_at_risk() {
                    // A node that lost durable data is right to stay down.
                    continue;
                }
                let finding = Finding::new(Liveness::NotConverged, format!("n{id} is down"));
                return Some(finding.of_nodes([id]));
            }
            let other = self.cluster.view(id);
            let follows = view.leader == 0 || other.leader == leader;
            if other.applied != view.applied || !follows {
                let (applied, of) = (other.applied, view.applied);
                let Progress { at, still, .. } = self.world.watch().node(id).applied;
                let since = squall_trace::text::time(at);
                let message = format!(
                    "n{id} has applied {applied} of {of} entries, with no progress since {since}"
                );
                return Some(
                    Finding::new(Liveness::NotConverged, message).since(still).of_nodes([id]),
                );
            }
        }
        None
    }

    /// Fails the run because the deadline after healing has passed.
    fn not_settled(&mut self, mut missing: Finding) {
        let after = squall_trace::text::time(self.world.now() - self.world.stage().healed_at());
        let healed = match self.world.scenario().limits.heal {
            Heal::All => "all faults were healed".to_owned(),
            Heal::Quorum => format!("{} were healed", self.world.stage().healed()),
        };
        missing.message = format!("{} ({after} after {healed})", missing.message);
        self.world.not_live(missing);
    }

    fn check_final_reads(&mut self) {
        let failed = self.clients.iter().find_map(Client::failed_read);
        if failed.is_some() && !self.has_whole_quorum() {
            self.autopsy();
        } else if let Some(id) = failed {
            let message = format!("the final read {id} failed, although the cluster was healed");
            self.world.not_live(Finding::new(Liveness::NoRead, message).of_op(id));
        } else if self.clients.iter().all(Client::has_read_all) {
            self.world.enter(Phase::FinalWrites);
            // The network's baseline loss rate still applies, so allow for several operation
            // timeouts.
            let tries = 4 * self.world.scenario().workload.op_timeout;
            self.world.allow(self.patience() + tries);
            self.clients.iter_mut().for_each(|client| client.begin_final_write(&mut self.world));
        }
    }

    fn check_final_writes(&mut self) {
        let write = self.clients.iter().find_map(Client::missing_write);
        if let Some(missing) = write.or_else(|| self.unsettled()) {
            if self.world.now() >= self.world.stage().ends() {
                self.not_settled(missing);
            }
            return;
        }
        match self.unanswered() {
            None => self.autopsy(),
            Some((taken, finding)) if self.world.now() >= taken + self.patience() => {
                self.world.not_live(finding);
            }
            Some(_) => {}
        }
    }

    /// Returns how long a node may take to reject a request that it cannot serve. It may need
    /// several election timeouts to find that out.
    fn patience(&self) -> u64 {
        let Scenario { limits, .. } = &self.world.scenario();
        limits.settle.max(self.world.scope().election_timeout().saturating_mul(30))
    }

    /// Returns the oldest unanswered request on a healed node with its delivery time, if the system
    /// guarantees a response to every request.
    fn unanswered(&self) -> Option<(Nanos, Finding)> {
        if !self.world.scope().contract.capabilities.answers {
            return None;
        }
        let owing =
            self.cluster.iter().filter(|slot| self.world.stage().healed().contains(slot.id()));
        let owed = owing.flat_map(|slot| slot.unanswered().iter().map(|owed| (slot.id(), *owed)));
        let (node, (request, taken)) = owed.min_by_key(|(_, (_, taken))| *taken)?;
        let id = OpId::of(request);
        let at = squall_trace::text::time(taken);
        let message = format!(
            "n{node} accepted request {id} at {at} and is still running, but never responded"
        );
        Some((taken, Finding::new(Liveness::NoAnswer, message).of_nodes([node]).of_op(id)))
    }
}
