//! The phases of a run: storm, then healing, then what must be true.
//!
//! In the storm anything goes. Then the nemesis heals everything, or a quorum. The healed nodes must
//! elect, commit and converge within a bound (*liveness*). Every key is read through a client. Every
//! client completes a write, if the workload has writes, of a key of its own, so that it hides
//! nothing of what was lost. At the end the power is cut everywhere, and the disks are read, by the
//! system's own recovery or through its clients ([`crate::run::autopsy`]).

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

/// How often it is checked whether a phase is over.
const CHECK_EVERY: Nanos = 20_000_000;

impl<S: System> Run<'_, S> {
    /// Whether the phase is over is looked at every now and then.
    pub(super) fn check_phase(&mut self) {
        self.watch_nodes();
        match self.world.stage().phase() {
            Phase::Storm => self.heal(),
            Phase::Settle => self.check_settled(),
            Phase::FinalReads => self.check_final_reads(),
            Phase::FinalWrites => self.check_final_writes(),
            // Real processes alone are healed and started in phases of their own.
            Phase::Heal | Phase::StartAllOver | Phase::Over => {}
            Phase::Autopsy => self.check_read_back(),
        }
        if self.world.stage().phase() != Phase::Over {
            self.world.schedule(self.world.now() + CHECK_EVERY, Due::Phase);
        }
    }

    fn check_settled(&mut self) {
        if self.heal_missing() {
            // The time starts again.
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

    /// What keeps the cluster from being settled.
    fn unsettled(&self) -> Option<Finding> {
        let healed = self.world.stage().healed();
        let waits = self.clients.iter().find_map(Client::waits_for);
        let waits = waits.map(|id| {
            let message = format!("c{} still waits for an answer", id.client);
            Finding::new(Liveness::NoCommit, message).of_op(id)
        });
        let Some(leader) = self.cluster.leader_of(healed) else {
            if !self.cluster.shows_roles() {
                // Nobody can see who leads: all that shows is whether clients get answers.
                return waits;
            }
            let finding = Finding::new(Liveness::NoLeader, "no node leads".to_owned());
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
                format!("n{leader} has committed {commit} of {last}, no more since {since}")
            } else {
                format!("n{leader} has committed its whole log and stays in a joint configuration")
            };
            return Some(Finding::new(Liveness::NoCommit, message).since(still).of_nodes([leader]));
        }
        for id in view.voters.union(view.learners).intersection(healed).iter() {
            let slot = &self.cluster[id];
            if slot.program().is_none() {
                if slot.is_at_risk() {
                    // It lost what it promised, and rightly stays down.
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
                let message = format!("n{id} has applied {applied} of {of}, no more since {since}");
                return Some(
                    Finding::new(Liveness::NotConverged, message).since(still).of_nodes([id]),
                );
            }
        }
        None
    }

    /// The time to settle is over, and this is missing.
    fn not_settled(&mut self, mut missing: Finding) {
        let after = squall_trace::text::time(self.world.now() - self.world.stage().healed_at());
        let healed = match self.world.scenario().limits.heal {
            Heal::All => "all was healed".to_owned(),
            Heal::Quorum => format!("{} were healed", self.world.stage().healed()),
        };
        missing.message = format!("{}, {after} after {healed}", missing.message);
        self.world.not_live(missing);
    }

    fn check_final_reads(&mut self) {
        let failed = self.clients.iter().find_map(Client::failed_read);
        if failed.is_some() && !self.has_whole_quorum() {
            self.autopsy();
        } else if let Some(id) = failed {
            let message = format!("{id} could not read a key at the end");
            self.world.not_live(Finding::new(Liveness::NoRead, message).of_op(id));
        } else if self.clients.iter().all(Client::has_read_all) {
            self.world.enter(Phase::FinalWrites);
            // A network may lose some messages all the time, and some clients wait long for each.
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

    /// How long a node may take to answer a request that it cannot serve: it may have to notice that
    /// by its own clock.
    fn patience(&self) -> u64 {
        let Scenario { limits, .. } = &self.world.scenario();
        limits.settle.max(self.world.scope().election_timeout().saturating_mul(30))
    }

    /// The oldest request that a healed node has not answered, with when it was taken.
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
        let message = format!("n{node} took {id} at {at}, runs, and never answered it");
        Some((taken, Finding::new(Liveness::NoAnswer, message).of_nodes([node]).of_op(id)))
    }
}
