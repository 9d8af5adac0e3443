//! The phases that follow the fault phase.
//!
//! Each phase waits for a goal, and all of them wait in the same way. After a suspiciously long time
//! without progress, the conditions become [ideal](crate::ideal). If the cluster then goes without
//! progress for `limits.settle`, the run fails with the unmet goal. Progress means that a required
//! client operation succeeds, or that a node catches up.

use squall_checker::liveness::{Liveness, Outage};
use squall_checker::resources::IDLE_TIMEOUTS;
use squall_history::OpId;
use squall_scenario::CrashMode;
use squall_system::{Nanos, NodeId, NodeSet, NodeStatus, Op};
use squall_trace::text::format_time;
use squall_trace::{Event, EventKind, HealthOutcome, Inconclusive, UnknownCause, Violation};

use super::Simulator;
use crate::client::Client;
use crate::cluster::{NodeLifecycle, SimNode};
use crate::ideal;
use crate::links::client_endpoint;
use crate::phase::Phase;
use crate::workload::{final_reads, final_write_read};
use crate::world::ScheduledEvent;

/// The interval between checks of whether the current phase is complete.
const PHASE_CHECK_INTERVAL: Nanos = 20_000_000;

/// How long nodes stay down after the cluster-wide power failure in the final durability check.
const BLACKOUT: Nanos = 100_000_000;

/// The assumed size of a message in addition to the value that it carries, in bytes.
const OVERHEAD_BYTES: u64 = 64;

/// How long a snapshot transfer may take, as a multiple of `limits.settle`. A trace doesn't show
/// whether a transfer is advancing or starting over.
const SNAPSHOT_PATIENCE: u64 = 4;

/// The number of snapshots per healed node whose transfer counts as progress.
const SNAPSHOTS_PER_NODE: u64 = 2;

/// The state of the wait for a phase's goal.
///
/// Catching up counts as progress only up to the limits that are fixed when the wait starts, so a
/// cluster that keeps appending entries or resending a snapshot can't postpone its failure forever.
#[derive(Default)]
pub(super) struct Wait {
    /// The highest log index of any node.
    index_max: u64,
    /// The highest sum of the healed nodes' indexes so far, each capped at `index_max`.
    index_sum: u64,
    /// The total size of snapshot messages that would bring every node up to date twice.
    snapshot_bytes_max: u64,
    /// The total size of snapshot messages at the latest check.
    snapshot_bytes: u64,
    /// The time after which snapshot messages no longer count as progress.
    snapshots_until: Nanos,
    /// The outage that made the conditions ideal.
    outage: Option<Outage>,
}

fn stall(kind: Liveness, message: String, nodes: impl IntoIterator<Item = NodeId>) -> Violation {
    Violation { nodes: nodes.into_iter().collect(), ..Violation::new(kind, message) }
}

impl Simulator<'_> {
    /// Advances to the next phase if the current one is complete, and schedules the next check.
    pub(super) fn check_phase(&mut self) {
        self.world.check_recovery_time();
        self.cluster.report_query_failures(&mut self.world);
        if self.world.phases.phase() >= Phase::Settle {
            self.excuse_damaged_nodes();
            self.update_comparison();
        }

        // The fault phase has a time limit, whereas each later phase lasts until it meets its goal.
        if let Some(outage) = self.probe.loaded {
            self.check_loaded_probe(outage);
        } else if self.world.phases.is_fault_phase() {
            self.end_fault_phase();
        } else if !self.heal_nodes_needed_for_quorum() {
            match self.unmet_goal() {
                None => self.advance(),
                Some(failure) => self.wait_for_goal(failure),
            }
        }

        self.world.schedule(self.world.now() + PHASE_CHECK_INTERVAL, ScheduledEvent::PhaseCheck);
    }

    /// Heals more nodes if a membership change has left the healed ones without a quorum. Returns
    /// `true` if there are any.
    fn heal_nodes_needed_for_quorum(&mut self) -> bool {
        let healed = self.world.phases.healed;
        if healed == NodeSet::first_n(self.cluster.len()) {
            return false;
        }

        let missing = self.completed_to_quorum(healed).difference(healed);
        if !missing.is_empty() {
            self.heal_nodes(missing);
        }
        !missing.is_empty()
    }

    /// Returns the violation to report if the cluster stays in its current state, or `None` if the
    /// phase has reached its goal.
    fn unmet_goal(&mut self) -> Option<Violation> {
        let operations = self.clients.iter().find_map(Client::unfinished_operation);
        match self.world.phases.phase() {
            _ if self.world.is_supervised() => self.unmet_server_goal(operations),
            Phase::Probe => self.unmet_probe_goal(operations),
            Phase::Settle => self.unsettled().or(operations),
            Phase::FinalWrites => {
                let stalled = self.continue_tour().or(operations);
                stalled.or_else(|| self.unsettled()).or_else(|| self.unanswered_request())
            }
            _ => {
                self.continue_tour().or(operations).or_else(|| self.injector().unfinished_change())
            }
        }
    }

    /// Returns the violation for a probe that is still waiting for a stable leader or a response.
    /// `operations` is the violation for a client's unfinished operation, if there is one.
    fn unmet_probe_goal(&mut self, operations: Option<Violation>) -> Option<Violation> {
        let mut leader = self.cluster.leader_of(self.world.phases.healed);
        if leader.is_none() {
            leader = self.cluster.leader_of(self.interfering_nodes());
        }
        if !self.probe.is_requesting {
            return self.unstable_leader(leader).or(operations);
        }

        // The leader may be deposed by the last operation or request that the probe needs, so it
        // only matters while that work is unfinished.
        let unfinished = match operations {
            Some(unfinished) => unfinished,
            None => self.injector().unfinished_request()?,
        };
        Some(self.unstable_leader(leader).unwrap_or(unfinished))
    }

    /// Like [`unmet_goal`](Self::unmet_goal), for servers. Their roles come from patterns for log
    /// lines, which may be wrong, so a missing leader only names a stall that the clients observe.
    fn unmet_server_goal(&mut self, operations: Option<Violation>) -> Option<Violation> {
        if self.world.phases.phase() == Phase::Probe {
            let stalled = operations.or_else(|| self.injector().unfinished_request())?;
            return Some(self.blame_leader(stalled));
        }

        let stalled = self.continue_tour().or(operations);
        let stalled = stalled.map(|stalled| self.blame_leader(stalled));
        self.unmet_operator_goal().or(stalled).or_else(|| self.injector().unfinished_change())
    }

    /// Renames a stall after the lack of a stable leader, if there is none.
    fn blame_leader(&self, stalled: Violation) -> Violation {
        let candidates = self.world.phases.healed.union(self.interfering_nodes());
        let Some(leaderless) = self.unstable_leader(self.cluster.leader_of(candidates)) else {
            return stalled;
        };

        let message = format!("{}, and {}", leaderless.message, stalled.message);
        Violation { message, ops: stalled.ops, ..leaderless }
    }

    /// Starts the next step of the run, now that the current goal is met.
    fn advance(&mut self) {
        if let Some(outage) = self.wait.outage.take() {
            self.note_slow_recovery(outage);
        }

        let workload = &self.world.scenario().workload;
        match self.world.phases.phase() {
            // In the second half of a probe, the quorum must serve the first client and the
            // suspended admin requests.
            Phase::Probe if !self.probe.is_requesting => {
                self.probe.is_requesting = true;
                self.injector().resume_requests();
                if let Some(client) = self.clients.first_mut() {
                    client.require(&mut self.world, true, [final_write_read(workload, 1)].into());
                }
                self.repeat_worst_failure();

                self.restart_wait();
                self.world.phases.progress_at -= self.probe.spent_patience;
                return;
            }
            Phase::Probe => {
                if let Some(diagnosis) = self.probe.diagnosis.take() {
                    return self.world.fail_liveness(diagnosis);
                }
                let is_faulty = !self.members().difference(self.world.phases.healed).is_empty();
                self.world.counters_mut().probed = u64::from(is_faulty);
                return self.end_probe();
            }
            // The cluster has recovered, so read every key to expose lost writes.
            Phase::Settle => {
                self.world.phases.recovery = Some(self.world.now() - self.world.phases.healed_at);
                self.world.enter(Phase::FinalReads);
                self.read_keys(&self.final_reads());
            }
            // Each guard starts a step if it is still due. Once none is, the final writes begin.
            Phase::FinalReads if self.injector().repeat_changes() => {}
            Phase::FinalReads if self.begin_read_tour(Self::final_reads) => {}
            Phase::FinalReads if self.stay_idle() => {}
            Phase::FinalReads => {
                self.world.enter(Phase::FinalWrites);
                self.continue_final_writes();
            }
            Phase::FinalWrites if !self.has_begun_final_writes => self.continue_final_writes(),
            // After the writes and the operator's jobs, the health check is complete.
            Phase::FinalWrites => {
                self.assess_service();
                if !self.assign_next_job() {
                    self.assess_contents();
                    self.record_health(HealthOutcome::Met);
                    self.begin_durability_check();
                }
            }
            // Visit the replicas and run the operator's jobs once more, and then end the run.
            Phase::DurabilityCheck
                if self.world.effective_plan.allows_restarts()
                    && self.begin_read_tour(Self::durability_reads) => {}
            Phase::DurabilityCheck if self.assign_next_job() => {}
            _ => self.read_disks(),
        }

        self.restart_wait();
    }

    /// Starts the next tour or, after the last, the writes that are read back after the power failure.
    /// Those come last, because a later write could make them durable.
    fn continue_final_writes(&mut self) {
        if self.begin_write_tour() {
            return;
        }

        self.has_begun_final_writes = true;
        for client in &mut self.clients {
            client.require(&mut self.world, true, Vec::new());
        }
        self.repeat_worst_failure();
    }

    /// Starts the idle period if the scenario has one. Returns `true` until that period is over.
    fn stay_idle(&mut self) -> bool {
        let now = self.world.now();
        let scenario = self.world.scenario();
        if scenario.limits.idle && self.world.phases.idle_until.is_none() {
            let timeout = self.longest_election_timeout();
            self.world.network_mut().set_baseline(ideal::idle_network(scenario, timeout));

            let running = self.cluster.ids(SimNode::is_up).intersection(self.world.phases.healed);
            let nodes = running.intersection(self.members());
            let duration = timeout.saturating_mul(IDLE_TIMEOUTS);
            self.world.record(Event::NO_CAUSE, EventKind::Idle { nodes, duration });
            self.world.phases.idle_until = Some(now.saturating_add(duration));
        }

        self.world.phases.idle_until.is_some_and(|end| now < end)
    }

    /// Makes the first client repeat the workload's least successful operation.
    fn repeat_worst_failure(&mut self) {
        if let Some((client, op)) = self.clients.first_mut().zip(self.world.outcomes.worst()) {
            client.require_like(&mut self.world, op);
        }
    }

    /// Ends a probe that found no stall.
    pub(super) fn end_probe(&mut self) {
        if let Some(trial) = self.probe.trial
            && trial.violations == self.world.checker().violations().len()
        {
            // The trial has needlessly changed the run, so the simulation starts over without it.
            let excuses = self.world.excuses()[trial.excuses..].to_vec();
            self.hindsight.dismissed.push(excuses);
            self.world.phases.enter(Phase::Finished);
        } else {
            self.heal();
        }
    }

    /// Restarts the wait for the phase's goal, from the time at which the disk operations and
    /// messages that earlier faults delayed are out of the way.
    pub(super) fn restart_wait(&mut self) {
        self.world.phases.progress_at = self.world.now();
        if self.world.phases.ideal_timeout.is_none() {
            return;
        }
        self.world.phases.progress_at = self.backlog_ends_at();

        // Fix how much catching up counts as progress: entries up to the highest current index, and
        // a limited amount of snapshot traffic.
        let statuses = self.cluster.iter().filter_map(SimNode::status);
        let indexes = statuses.filter_map(|status| status.last_index.max(status.applied));

        let state_bytes = self.cluster.iter().map(|node| node.disk().used_bytes()).max();
        let healed = self.world.phases.healed.len() as u64;
        let transfer_bytes = SNAPSHOTS_PER_NODE * healed * state_bytes.unwrap_or(0);
        let transfer_time = self.patience().saturating_mul(SNAPSHOT_PATIENCE);

        self.wait = Wait {
            index_max: indexes.max().unwrap_or(0),
            index_sum: 0,
            snapshot_bytes_max: self.world.snapshot_bytes + transfer_bytes,
            snapshot_bytes: self.world.snapshot_bytes,
            snapshots_until: self.world.now().saturating_add(transfer_time),
            outage: self.wait.outage,
        };
    }

    /// Returns the time, now or later, at which the healed nodes' disks and their links to each other
    /// and to the clients have finished their current work.
    fn backlog_ends_at(&self) -> Nanos {
        let healed = self.world.phases.healed;
        let network = self.world.network();
        let clients = (0..=self.clients.len() as u64).map(client_endpoint);

        let mut end = self.world.now();
        for id in healed.iter() {
            end = end.max(self.cluster[id].busy_until);
            for peer in healed.iter().chain(clients.clone()) {
                end = end.max(network.busy_until(id, peer)).max(network.busy_until(peer, id));
            }
        }
        end
    }

    /// Returns `true` if a healed node has caught up further since the last call.
    fn is_catching_up(&mut self) -> bool {
        let healed = self.world.phases.healed.iter();
        let statuses: Vec<_> = healed.filter_map(|id| self.cluster[id].status()).collect();
        let wait = &mut self.wait;

        // Check whether the nodes have appended or applied more of the entries that count.
        let indexes = statuses.iter().flat_map(|status| [status.last_index, status.applied]);
        let sum = indexes.flatten().map(|index| index.min(wait.index_max)).sum();
        let has_advanced = sum > wait.index_sum;
        wait.index_sum = wait.index_sum.max(sum);

        // Check whether more snapshot data has been sent while a node may still be behind.
        let sent = self.world.snapshot_bytes.min(wait.snapshot_bytes_max);
        let is_receiving = sent > wait.snapshot_bytes
            && self.world.now() < wait.snapshots_until
            && statuses
                .iter()
                .any(|status| status.applied.is_none_or(|index| index < wait.index_max));
        wait.snapshot_bytes = sent;

        has_advanced || is_receiving
    }

    /// Keeps waiting for a goal, improves the conditions, or fails the run with `failure`.
    fn wait_for_goal(&mut self, failure: Violation) {
        let now = self.world.now();
        let is_ideal = self.world.phases.ideal_timeout.is_some();
        if is_ideal && self.is_catching_up() {
            self.world.phases.progress_at = self.world.phases.progress_at.max(now);
        }

        // Keep waiting until the time without progress becomes suspicious.
        let waited = now.saturating_sub(self.world.phases.progress_at);
        self.world.phases.accepts_stale_reads |= is_ideal && waited >= self.patience() / 2;
        if waited < self.suspicious_outage().min(self.patience()) {
            return;
        }

        // Without a quorum, the goal is out of reach. With one, make the conditions ideal first,
        // and only give up if the stall persists.
        if !self.has_intact_quorum() {
            self.skip_goal();
        } else if !is_ideal {
            // The meter sees no outage if the baseline conditions leave no quorum connected.
            self.wait.outage = self.world.availability_mut().current_outage(now);
            if self.wait.outage.is_none() && self.world.phases.phase() == Phase::Settle {
                let first_event = self.world.phases.start_event;
                self.wait.outage =
                    Some(Outage { start: now - waited, duration: waited, first_event });
            }

            // No client is waiting while a healed cluster delays a membership change.
            if failure.is(Liveness::NoMemberChange) && self.injector().unfinished_change().is_some()
            {
                self.wait.outage = None;
            }

            self.make_ideal();
            self.record_probe();
            self.restart_wait();
        } else if waited >= self.patience() {
            self.give_up(failure, waited);
        }
    }

    /// Handles a goal that is still unmet after `waited` nanoseconds of ideal conditions. The run
    /// fails only once no other explanation or remedy is left.
    fn give_up(&mut self, mut failure: Violation, waited: Nanos) {
        let scenario = self.world.scenario();
        let healed = self.world.phases.healed;

        // A stall that the scenario or the user's programs account for is not the system's fault.
        let entry_bytes = u64::from(scenario.workload.value_bytes) + OVERHEAD_BYTES;
        if scenario.net.message_bytes_max.is_some_and(|max| max < entry_bytes) {
            let reason = "the cluster stalled, but a value of `workload.value-bytes` does not fit in \
                          `net.message-bytes-max`";
            self.world.cut_off(Some(Inconclusive::new(UnknownCause::UnsuitableScenario, reason)));
            return;
        }
        if let Some(problem) = self.unfinished_program() {
            self.world.cut_off(Some(Inconclusive::new(UnknownCause::UnfinishedProgram, problem)));
            return;
        }

        // Try the remedies that the system may need, and keep waiting if one applies.
        if self.restart_after_disk_errors() || self.synchronize_clocks() {
            return;
        }

        // A stall while a voter is missing proves nothing if the cluster may not be redundant at all.
        let healthy: NodeSet = self.cluster.ids(SimNode::is_up).intersection(healed);
        let missing = self.world.checker().membership().voters.difference(healthy);
        if !missing.is_empty()
            && let Some(operator) = &self.cluster.operator
            && let Some(doubt) = operator.failover_doubt()
        {
            let reason = format!("the cluster stalled while a voter was missing, but {doubt}");
            self.world.cut_off(Some(Inconclusive::new(UnknownCause::UnsuitableScenario, reason)));
            return;
        }

        // Describe the conditions under which the cluster has stalled.
        let problem = &failure.message;
        let waited = format_time(waited);
        failure.message = format!("{problem}, after {waited} of ideal conditions for {healthy}");
        let troubled = self.nodes_with_disk_errors();
        if !troubled.is_empty() {
            failure.message += &format!(
                "; {troubled} has had a disk error, and the system does not declare that it then \
                 needs a restart"
            );
        }
        failure.core = vec![self.world.phases.start_event];

        // Fail the run, unless there is another experiment to try first.
        if !self.isolate_suspects(&failure) && !self.recall_retired_nodes(&failure) {
            self.assess_stall(&failure);
            self.record_health(HealthOutcome::EndedEarly);
            self.world.fail_liveness(failure);
        }
    }

    /// Moves on without the phase's goal, because too many nodes are lost to form a quorum.
    fn skip_goal(&mut self) {
        match self.world.phases.phase() {
            Phase::Probe => {
                for client in &mut self.clients {
                    client.dismiss(&mut self.world);
                }
                self.end_probe();
            }
            Phase::DurabilityCheck => {
                self.world.mark_durability_unverified();
                self.read_disks();
            }
            _ => {
                self.skip_health_check();
                self.begin_durability_check();
                self.restart_wait();
            }
        }
    }

    /// Returns a violation unless there is a `leader` that has left any joint configuration. A
    /// system that doesn't report roles shows its progress only by responding.
    fn unstable_leader(&self, leader: Option<NodeId>) -> Option<Violation> {
        match leader {
            None if self.cluster.reports_roles() => {
                let message = "the cluster has no leader".to_owned();
                Some(stall(Liveness::NoLeader, message, self.world.phases.healed.iter()))
            }
            Some(leader) if !self.cluster.status(leader).outgoing.is_empty() => {
                let message = format!("leader n{leader} is still in a joint configuration");
                Some(stall(Liveness::NoMemberChange, message, [leader]))
            }
            _ => None,
        }
    }

    /// Returns a violation unless a leader has committed its whole log, and the healed members have
    /// applied it.
    fn unsettled(&self) -> Option<Violation> {
        let healed = self.world.phases.healed;
        let leader = self.cluster.leader_of(healed);
        if let Some(unstable) = self.unstable_leader(leader) {
            return Some(unstable);
        }

        // The leader must have committed its whole log.
        let leader = leader?;
        let status = self.cluster.status(leader);
        if let Some((commit, last)) = status.commit.zip(status.last_index)
            && commit < last
        {
            let message = format!("leader n{leader} has committed {commit} of {last} entries");
            return Some(stall(Liveness::NoCommit, message, [leader]));
        }

        // Every healed member must have caught up with it.
        let members = status.voters.union(status.learners).intersection(healed);
        members.iter().find_map(|id| {
            let message = self.describe_lag(id, leader, &status)?;
            Some(stall(Liveness::NotConverged, message, [id]))
        })
    }

    /// Describes how the member `id` lags behind `leader`, whose status is `status`. Returns `None`
    /// if the member has caught up, or is not required to.
    fn describe_lag(&self, id: NodeId, leader: NodeId, status: &NodeStatus) -> Option<String> {
        let node = &self.cluster[id];
        let member = self.cluster.status(id);

        if !node.is_up() {
            // A node that lost durable data is right to stay down.
            if node.may_have_lost_data() || node.is_destroyed {
                return None;
            }
            return Some(format!("n{id} is down"));
        }

        // A running member must agree with the leader, as far as both report their state.
        if let (Some(applied), Some(total)) = (member.applied, status.applied)
            && applied != total
        {
            return Some(format!("n{id} has applied {applied} of {total} entries"));
        }

        let reports_leader = status.leader.is_some_and(|known| known != 0);
        if reports_leader && member.leader.is_some_and(|known| known != leader) {
            return Some(format!("n{id} does not recognize n{leader} as its leader"));
        }
        None
    }

    /// Returns a violation for the oldest request that a healed node has not answered, if the system
    /// guarantees a response to every request.
    fn unanswered_request(&self) -> Option<Violation> {
        if !self.world.effective_plan.contract.capabilities.always_replies {
            return None;
        }

        let healed = self.cluster.iter().filter(|node| self.world.phases.healed.contains(node.id));
        let pending =
            healed.flat_map(|node| node.unanswered.iter().map(|request| (node.id, *request)));
        let (node, request) = pending.min_by_key(|(_, request)| request.accepted_at)?;

        let id = OpId::from_request_id(request.id);
        let at = format_time(request.accepted_at);
        let message = format!(
            "n{node} accepted an attempt of op {id} at {at} and is still running, but has not \
             responded to that attempt"
        );
        Some(Violation { ops: vec![id], ..stall(Liveness::NoAnswer, message, [node]) })
    }

    fn final_reads(&self) -> Vec<Op> {
        final_reads(&self.world.scenario().workload, self.clients.iter().map(Client::generator))
    }

    /// Returns the final reads, and a read of each client's final write.
    fn durability_reads(&self) -> Vec<Op> {
        let scenario = self.world.scenario();
        let mut reads = self.final_reads();
        reads.extend(
            (1..=scenario.cluster.clients).map(|id| final_write_read(&scenario.workload, id)),
        );
        reads
    }

    /// Distributes `reads` round-robin among the clients.
    pub(super) fn read_keys(&mut self, reads: &[Op]) {
        let count = self.clients.len();
        for (index, client) in self.clients.iter_mut().enumerate() {
            let share = reads.iter().skip(index).step_by(count).cloned().collect();
            client.require(&mut self.world, false, share);
        }
    }

    /// Starts the final durability check, or ends the run if the check is not applicable.
    fn begin_durability_check(&mut self) {
        self.world.enter(Phase::DurabilityCheck);
        if !self.world.effective_plan.allows_restarts() {
            // The user's final check needs no restart.
            if !self.assign_next_job() {
                self.world.phases.enter(Phase::Finished);
            }
            return;
        }

        let healed = self.world.phases.healed;
        let can_serve = self.cluster.ids(|node| {
            node.is_intact() || node.lifecycle == NodeLifecycle::Up && healed.contains(node.id)
        });

        // Inspect the recovered logs if they can prove durability. Otherwise, the clients must read
        // the keys back, which takes a quorum.
        if self.cluster.exposes_logs() && self.world.checker().can_verify_durability_from_logs() {
            self.read_disks();
        } else if self.world.checker().membership().is_quorum(can_serve) {
            self.read_back();
        } else {
            self.world.mark_durability_unverified();
            self.read_disks();
        }
    }

    /// Ends the run. If the system exposes its log, first cuts the power and records the state that
    /// each node recovers.
    fn read_disks(&mut self) {
        if self.world.checker().can_check_disks() && self.cluster.exposes_logs() {
            self.cluster.read_disks(&mut self.world);
        }
        self.world.phases.enter(Phase::Finished);
    }

    /// Cuts the power of all healed nodes. After they restart, the clients read every key again,
    /// including the keys used for the final writes, and one of them writes once more.
    fn read_back(&mut self) {
        for id in self.world.phases.healed.difference(self.world.protected_nodes()).iter() {
            if self.cluster[id].is_up() {
                self.cluster[id].crash(&mut self.world, CrashMode::Power, None, BLACKOUT);
            }
        }

        self.read_keys(&self.durability_reads());
        if let Some(client) = self.clients.first_mut() {
            client.require_new_key(&mut self.world);
        }
    }
}
