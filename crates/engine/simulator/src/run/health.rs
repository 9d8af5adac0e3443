//! The outcome of the health check, which consists of the [steps](super::ending) between the
//! healing of the faults and the final power failure.
//!
//! Each step waits for its goal, so an [`Obligation`] is met if the run gets past its steps, unless
//! one of them has noted a reason why it could not check it.

use squall_checker::liveness::Liveness;
use squall_system::{NodeSet, OpKind};
use squall_trace::{
    CheckId, Event, EventKind, Excuse, Exemption, HealthOutcome, Obligation, Violation,
};

use super::{Simulator, goals};
use crate::cluster::{NodeLifecycle, SimNode};
use crate::phase::Phase;
use crate::workload::has_kind;

impl Simulator<'_> {
    /// Notes the outcome of the final reads and writes, which have all succeeded.
    pub(super) fn assess_service(&mut self) {
        let crashed = self.crashed_members();
        let outcome = if !crashed.is_empty() {
            HealthOutcome::Violated
        } else if self.clients.is_empty() {
            HealthOutcome::NoClients
        } else if !self.world.is_supervised() && self.lacks_write_to_commit() {
            HealthOutcome::NoWrites
        } else {
            HealthOutcome::Met
        };
        self.world.assess(Obligation::Service, outcome, crashed);
    }

    /// Returns whether a library's leader may need a write to commit its inherited entries, although
    /// no client will ever send one. Those entries may then stay uncommitted.
    pub(super) fn lacks_write_to_commit(&self) -> bool {
        let workload = &self.world.scenario().workload;
        let has_writes =
            OpKind::ALL.iter().any(|&kind| kind != OpKind::Get && has_kind(workload, kind));

        (self.clients.is_empty() || !has_writes)
            && goals::may_need_write(&self.cluster, self.world.phases.healed, self.world.checker())
    }

    /// Returns the members that have stopped for good without an excuse.
    fn crashed_members(&self) -> NodeSet {
        let crashed = self.cluster.ids(|node| {
            node.lifecycle == NodeLifecycle::Halted
                && !node.is_destroyed
                && !node.may_have_lost_data()
        });
        crashed.intersection(self.members())
    }

    /// Notes the outcome of the comparison of the replicas, which has ended.
    pub(super) fn assess_contents(&mut self) {
        let checker = self.world.checker();
        let mut replicas = self.required_voters();
        let is_compared = match &self.cluster.operator {
            Some(operator) => {
                let previous = replicas.intersection(operator.previous_release());
                let current = replicas.difference(previous);
                replicas = std::cmp::max_by_key(previous, current, |nodes| nodes.len());
                operator.can_compare() && replicas.len() > 1
            }
            None => checker.has_compared_replicas(),
        };

        // The digests in Raft events are compared as they arrive.
        let has_digests =
            replicas.len() > 1 && replicas.iter().all(|id| checker.node_status(id).digest != 0);

        let mut violations = checker.violations().iter();
        let outcome = if violations.any(|violation| violation.is_from(CheckId::Convergence)) {
            HealthOutcome::Violated
        } else if is_compared || has_digests {
            HealthOutcome::Met
        } else if replicas.len() < 2 {
            HealthOutcome::OneReplica
        } else {
            HealthOutcome::NoDigest
        };
        self.world.assess(Obligation::Contents, outcome, NodeSet::EMPTY);
    }

    /// Notes the obligation that a stall violates, if the health check is in progress.
    pub(super) fn assess_stall(&mut self, stall: &Violation) {
        if !(Phase::Settle..Phase::DurabilityCheck).contains(&self.world.phases.phase()) {
            return;
        }

        let obligation = if stall.is(Liveness::NoMemberChange) {
            Obligation::Membership
        } else if self.is_comparing() && !stall.is(Liveness::NotReady) {
            Obligation::Contents
        } else {
            Obligation::Service
        };
        let nodes = stall.nodes.iter().copied().collect();
        self.world.assess(obligation, HealthOutcome::Violated, nodes);
    }

    /// Returns the outcome of the obligations for which too few nodes are left.
    pub(super) fn outcome_without_quorum(&self) -> HealthOutcome {
        let is_due_to_faults = self.crashed_members().is_empty();
        if is_due_to_faults { HealthOutcome::NoQuorum } else { HealthOutcome::EndedEarly }
    }

    /// Records every obligation, once per run. Those that have no outcome yet get `reason`.
    pub(super) fn record_health(&mut self, reason: HealthOutcome) {
        if !self.world.recorded_health().is_empty() {
            return;
        }

        if !self.injector().has_requested_change() {
            self.world.assess(Obligation::Membership, HealthOutcome::NoChange, NodeSet::EMPTY);
        }

        let service = self.world.assess(Obligation::Service, reason, NodeSet::EMPTY);
        if self.has_mixed_releases() {
            self.world.assess(Obligation::Upgrade, service.outcome, service.nodes);
        } else {
            self.world.assess(Obligation::Upgrade, HealthOutcome::OneRelease, NodeSet::EMPTY);
        }

        for obligation in Obligation::ALL {
            let assessment = Box::new(self.world.assess(obligation, reason, NodeSet::EMPTY));
            self.world.record(Event::NO_CAUSE, EventKind::Health { assessment });
        }
    }

    fn has_mixed_releases(&self) -> bool {
        let previous = match &self.cluster.operator {
            Some(operator) => operator.previous_release(),
            None => self.cluster.ids(|node| node.setup.target_release() != Some(2)),
        };
        let voters = self.required_voters();
        !voters.intersection(previous).is_empty() && !voters.difference(previous).is_empty()
    }

    /// Excuses the members that have met with damage since the last call. A server may first read
    /// it long after the faults have healed.
    pub(super) fn excuse_damaged_nodes(&mut self) {
        // The operator has switched these servers off, and reports it if they are not replaced.
        let retired = self.cluster.ids(|node| node.is_destroyed && self.world.is_supervised());
        let damaged = self.cluster.ids(SimNode::may_have_lost_data).intersection(self.members());
        let mut damaged = damaged.difference(retired);
        for excuse in self.world.excuses() {
            if excuse.exemption == Exemption::DamagedNode {
                damaged = damaged.difference(excuse.nodes);
            }
        }

        if !damaged.is_empty() {
            let detail = format!("{damaged} may have lost durable data, and need not recover");
            self.world.excuse(Excuse::new(Exemption::DamagedNode, damaged.iter(), detail));
        }
    }
}
