use squall_history::OpId;
use squall_scenario::{Heal, Scenario};
use squall_system::{Nanos, System};

use super::Simulator;
use crate::checks::Liveness;
use crate::client::Client;
use crate::finding::LivenessFailure;
use crate::phase::Phase;
use crate::progress::ProgressTracker;
use crate::workload::final_reads;
use crate::world::ScheduledEvent;

/// The interval between checks of whether the current phase is complete.
const PHASE_CHECK_INTERVAL: Nanos = 20_000_000;

impl<S: System> Simulator<'_, S> {
    /// Advances to the next phase if the current one is complete, and schedules the next check.
    pub(super) fn check_phase(&mut self) {
        self.update_node_progress();
        match self.world.phases().phase() {
            Phase::Faults => self.heal(),
            Phase::Settle => self.check_settled(),
            Phase::FinalReads => self.check_final_reads(),
            Phase::FinalWrites => self.check_final_writes(),
            // `Heal` and `RestartAll` occur only in torture tests of real processes.
            Phase::Heal | Phase::RestartAll | Phase::Finished => {}
            Phase::DurabilityCheck => self.check_read_back(),
        }
        if self.world.phases().phase() != Phase::Finished {
            self.world
                .schedule(self.world.now() + PHASE_CHECK_INTERVAL, ScheduledEvent::PhaseCheck);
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
                self.world.phases_mut().converged(now);
                self.world.enter(Phase::FinalReads);
                let reads = final_reads(&self.world.scenario().workload);
                for client in &mut self.clients {
                    client.begin_final_reads(&mut self.world, &reads);
                }
            }
            Some(_) if self.world.now() < self.world.phases().deadline() => {}
            Some(_) if !self.quorum_can_run() => self.begin_durability_check(),
            Some(missing) => self.fail_unsettled(missing),
        }
    }

    /// Returns the first reason why the cluster has not settled, if any.
    fn unsettled(&self) -> Option<LivenessFailure> {
        let healed = self.world.phases().healed();
        let waits = self.clients.iter().find_map(Client::pending_op);
        let waits = waits.map(|id| {
            let message = format!("client c{} is still waiting for a response", id.client);
            LivenessFailure::new(Liveness::NoCommit, message).with_op(id)
        });
        let Some(leader) = self.cluster.leader_of(healed) else {
            if !self.cluster.reports_roles() {
                // The system doesn't report roles, so client responses are the only sign of
                // progress.
                return waits;
            }
            let failure =
                LivenessFailure::new(Liveness::NoLeader, "no leader was elected".to_owned());
            return Some(failure.with_nodes(healed.iter()));
        };
        let view = self.cluster.view(leader);
        if waits.is_some() {
            return waits;
        }
        if view.commit < view.last_index || !view.outgoing.is_empty() {
            let (commit, last) = (view.commit, view.last_index);
            let ProgressTracker { at, stalled_since: still, .. } =
                self.world.monitor().node(leader).commit;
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
            return Some(
                LivenessFailure::new(Liveness::NoCommit, message).since(still).with_nodes([leader]),
            );
        }
        for id in view.voters.union(view.learners).intersection(healed).iter() {
            let node = &self.cluster[id];
            if node.system().is_none() {
                if node.is_at_risk() {
                    // A node that lost durable data is right to stay down.
                    continue;
                }
                let failure =
                    LivenessFailure::new(Liveness::NotConverged, format!("n{id} is down"));
                return Some(failure.with_nodes([id]));
            }
            let other = self.cluster.view(id);
            let follows = view.leader == 0 || other.leader == leader;
            if other.applied != view.applied || !follows {
                let (applied, of) = (other.applied, view.applied);
                let ProgressTracker { at, stalled_since: still, .. } =
                    self.world.monitor().node(id).applied;
                let since = squall_trace::text::time(at);
                let message = format!(
                    "n{id} has applied {applied} of {of} entries, with no progress since {since}"
                );
                return Some(
                    LivenessFailure::new(Liveness::NotConverged, message)
                        .since(still)
                        .with_nodes([id]),
                );
            }
        }
        None
    }

    /// Fails the run because the deadline after healing has passed.
    fn fail_unsettled(&mut self, mut missing: LivenessFailure) {
        let after = squall_trace::text::time(self.world.now() - self.world.phases().healed_at());
        let healed = match self.world.scenario().limits.heal {
            Heal::All => "all faults were healed".to_owned(),
            Heal::Quorum => format!("{} were healed", self.world.phases().healed()),
        };
        missing.message = format!("{} ({after} after {healed})", missing.message);
        self.world.fail_liveness(missing);
    }

    fn check_final_reads(&mut self) {
        let failed = self.clients.iter().find_map(Client::failed_read);
        if failed.is_some() && !self.has_intact_quorum() {
            self.begin_durability_check();
        } else if let Some(id) = failed {
            let message = format!("the final read {id} failed, although the cluster was healed");
            self.world.fail_liveness(LivenessFailure::new(Liveness::NoRead, message).with_op(id));
        } else if self.clients.iter().all(Client::has_read_all) {
            self.world.enter(Phase::FinalWrites);
            // The network's baseline loss rate still applies, so allow for several operation
            // timeouts.
            let tries = 4 * self.world.scenario().workload.op_timeout;
            self.world.extend_deadline(self.response_deadline() + tries);
            self.clients.iter_mut().for_each(|client| client.begin_final_write(&mut self.world));
        }
    }

    fn check_final_writes(&mut self) {
        let write = self.clients.iter().find_map(Client::missing_write);
        if let Some(missing) = write.or_else(|| self.unsettled()) {
            if self.world.now() >= self.world.phases().deadline() {
                self.fail_unsettled(missing);
            }
            return;
        }
        match self.unanswered() {
            None => self.begin_durability_check(),
            Some((taken, failure)) if self.world.now() >= taken + self.response_deadline() => {
                self.world.fail_liveness(failure);
            }
            Some(_) => {}
        }
    }

    /// Returns how long a node may take to reject a request that it cannot serve. It may need
    /// several election timeouts to find that out.
    fn response_deadline(&self) -> u64 {
        let Scenario { limits, .. } = &self.world.scenario();
        limits.settle.max(self.world.effective_plan().election_timeout().saturating_mul(30))
    }

    /// Returns the oldest unanswered request on a healed node with its delivery time, if the system
    /// guarantees a response to every request.
    fn unanswered(&self) -> Option<(Nanos, LivenessFailure)> {
        if !self.world.effective_plan().contract.capabilities.always_replies {
            return None;
        }
        let owing =
            self.cluster.iter().filter(|slot| self.world.phases().healed().contains(slot.id()));
        let owed = owing.flat_map(|slot| slot.unanswered().iter().map(|owed| (slot.id(), *owed)));
        let (node, (request, taken)) = owed.min_by_key(|(_, (_, taken))| *taken)?;
        let id = OpId::of(request);
        let at = squall_trace::text::time(taken);
        let message = format!(
            "n{node} accepted request {id} at {at} and is still running, but never responded"
        );
        Some((
            taken,
            LivenessFailure::new(Liveness::NoAnswer, message).with_nodes([node]).with_op(id),
        ))
    }
}
