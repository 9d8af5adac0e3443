//! The main loop of a simulation, and the phases of a run.
//!
//! The loop pops the next scheduled event and dispatches it. Each component owns its state and may
//! only use the components to its right:
//!
//! ```text
//! simulation -> nemesis -> cluster, clients -> world (event queue, transport, recorder)
//! ```
//!
//! # Phases
//!
//! A cluster under attack is allowed to be slow, and lost data may go unnoticed until someone reads
//! it. A run therefore ends with a series of phases that turn such latent problems into violations.
//!
//! 1. **Fault phase.** Clients run the workload while the nemesis injects faults. Progress is
//!    required only while a quorum has been healthy for long enough.
//! 2. **Settle.** All faults end. The cluster must elect a leader, commit its log and converge
//!    within `limits.settle`.
//! 3. **Final reads.** Clients read every key, which exposes lost writes to the linearizability
//!    checker.
//! 4. **Final writes.** Each client writes to a fresh key, which proves that the cluster can still
//!    commit without overwriting evidence. Every accepted request must also have been answered.
//! 5. **Final durability check.** All nodes lose power. If the system exposes its log, each disk is
//!    recovered and compared with the committed entries. If that can't verify every acknowledged
//!    write, the nodes restart and clients read every key again.
//!    Systems without persistent state skip this phase.
//!
//! With `heal = "quorum"`, only a random quorum is healed in step 2, and the other nodes stay down
//! or isolated. A membership change left over from the fault phase may later require additional
//! nodes. These are then healed too, and the deadline restarts.
//!
//! # Repeating a pruned run
//!
//! Long runs prune their history to bound memory use (see [`World::prune`]). A pruned history can
//! confirm a pass but cannot prove a violation. If a pruned run doesn't pass, it is therefore
//! repeated from the start without pruning. The caller doesn't notice: the observer sees each event
//! once, and the report comes from the second run.

use std::rc::Rc;

use squall_checker::Membership;
use squall_checker::availability::ProgressWaiver;
use squall_checker::liveness::{Liveness, LivenessFailure, ProgressTracker};
use squall_environment::{StreamKey, partition};
use squall_history::OpId;
use squall_scenario::{CrashMode, Fault, HealScope, Plan};
use squall_system::options::OptionValue;
use squall_system::{ClientId, MemoryLimit, MemoryUsage, Nanos, NodeId, NodeSet, Op, System};
use squall_trace::{Event, EventKind, FaultDetail, FaultId, RunHash, Verdict};

use crate::client::Client;
use crate::cluster::{Cluster, NodeLifecycle};
use crate::contract::EffectivePlan;
use crate::erased::{Program, erase};
use crate::links::shuffled;
use crate::nemesis::{Injector, Nemesis, backup_times};
use crate::phase::Phase;
use crate::plan;
use crate::recorder::Prefix;
use crate::workload::{final_reads, final_write_read};
use crate::world::{RunReport, ScheduledEvent, World, split_request_id};

/// The interval between checks of whether the current phase is complete.
const PHASE_CHECK_INTERVAL: Nanos = 20_000_000;

/// The fault ID of the partition that isolates any nodes that are deliberately not restored after
/// the fault phase. It cannot collide with planned faults, which are numbered from 1.
const UNHEALED: u32 = 0;

/// How long nodes stay down after the cluster-wide power failure in the final durability check.
const BLACKOUT: Nanos = 100_000_000;

/// The interval between liveness checks during the fault phase.
const LIVENESS_CHECK_INTERVAL: Nanos = 50_000_000;

/// Runs a plan on the system `S`, and passes every event to `observer`.
///
/// Faults and settings that the system's contract excludes are skipped and listed in the report.
///
/// After one minute of virtual time, the run starts discarding already checked history to bound its
/// memory use. If such a run doesn't pass, it is repeated internally with its full history.
/// `observer` still sees each event exactly once.
pub fn run_system<S: System + 'static>(
    plan: &Plan,
    config: &S::Config,
    observer: &mut dyn FnMut(&Event),
) -> RunReport {
    run_program(plan, &erase::<S>(config), observer)
}

fn run_program(
    plan: &Plan,
    program: &Rc<dyn Program>,
    observer: &mut dyn FnMut(&Event),
) -> RunReport {
    let effective_plan = EffectivePlan::new(plan, program.contract());
    match simulate(World::new(&effective_plan, observer), program) {
        (report, None) => report,
        (first, Some(observed)) => {
            rerun_without_pruning(&effective_plan, program, (first.verdict, observed), observer)
        }
    }
}

/// Runs the simulation once and returns its report. If the run must be repeated without pruning the
/// history, also returns the length and hash of the events that the observer has already received.
fn simulate(world: World<'_>, program: &Rc<dyn Program>) -> (RunReport, Option<Prefix>) {
    let mut run = Simulator::new(world, Rc::clone(program));
    squall_assert::AssertionContext::new(run.world.probes.clone()).scope(|| {
        run.begin();
        while run.world.phases.phase() != Phase::Finished
            && let Some(event) = run.world.step()
        {
            if let Some(event) = run.world.filter_client_message(event) {
                run.dispatch(event);
            }
            if !run.world.is_within_limits() {
                break;
            }
        }
    });
    run.cluster.report_query_failures(&mut run.world);
    run.world.finish()
}

/// The complete state of a running simulation.
struct Simulator<'a> {
    world: World<'a>,
    cluster: Cluster,
    clients: Vec<Client>,
    nemesis: Nemesis,
}

impl<'a> Simulator<'a> {
    fn new(world: World<'a>, program: Rc<dyn Program>) -> Self {
        let scenario = world.scenario();
        let client = |id| Client::new(id, &scenario.workload, &world.rng);
        let clients = (1..=scenario.cluster.clients).map(client).collect();
        Simulator {
            cluster: Cluster::new(&world, program),
            clients,
            nemesis: Nemesis::default(),
            world,
        }
    }

    /// Starts the initial members and the clients, and schedules the faults and the end of the
    /// fault phase.
    fn begin(&mut self) {
        let world = &mut self.world;
        world.enter(Phase::Faults);
        world.update_health(NodeSet::EMPTY, NodeSet::EMPTY);
        let options = &world.scenario().cluster;
        for id in 1..=options.nodes + options.learners {
            self.cluster.start(world, id, Event::NO_CAUSE);
        }
        self.clients.iter_mut().for_each(|client| client.begin(world));
        for (at, fault) in backup_times(world.plan) {
            world.schedule(at, ScheduledEvent::Backup(fault));
        }
        world.schedule_faults();
        world.schedule(world.phases.deadline, ScheduledEvent::PhaseCheck);
        world.schedule(0, ScheduledEvent::LivenessCheck);
    }

    #[inline(always)]
    fn dispatch(&mut self, event: ScheduledEvent) {
        let Simulator { world, cluster, clients, .. } = self;
        let index = |client: ClientId| client as usize - 1;
        match event {
            ScheduledEvent::Arrival(arrival) => cluster.deliver(world, arrival),
            ScheduledEvent::Node { node, incarnation, event } => {
                if let Some(node) = cluster[node].if_running(incarnation) {
                    node.wake(world, event);
                }
            }
            ScheduledEvent::Request { to, id, request, cause } => {
                cluster[to].handle_request(world, id, *request, cause)
            }
            ScheduledEvent::Reply { id, from, reply, cause } => match split_request_id(id) {
                (0, number, _) => self.injector().handle_admin_reply(number, *reply, cause),
                (client, ..) => clients[index(client)].handle_reply(world, id, from, *reply, cause),
            },
            ScheduledEvent::Client { client } => clients[index(client)].wake(world),
            ScheduledEvent::OperationTriggered { index: operation } => {
                let client = world.scenario().workload.script[operation].client;
                clients[index(client)].release_operation(world, operation);
            }
            ScheduledEvent::Admin { index } => self.injector().wake_admin(index),
            ScheduledEvent::Backup(fault) => self.injector().back_up(fault),
            ScheduledEvent::FaultStart(fault) => {
                if self.injector().start_fault(fault) {
                    self.update_fault(fault, true);
                }
            }
            ScheduledEvent::FaultEnd(fault) => {
                self.injector().end_fault(fault);
                self.update_fault(fault, false);
                self.cluster.release_held(&mut self.world);
            }
            ScheduledEvent::Flap { fault } => {
                self.injector().flap(fault);
                self.update_health();
                self.cluster.release_held(&mut self.world);
            }
            ScheduledEvent::Restart { node, incarnation } => {
                cluster.restart(world, node, incarnation);
                self.update_health();
            }
            ScheduledEvent::Recall { node, incarnation } => {
                cluster.restart_if_member(world, node, incarnation)
            }
            ScheduledEvent::PhaseCheck => self.check_phase(),
            ScheduledEvent::LivenessCheck => self.check_liveness(),
        }
    }

    fn injector(&mut self) -> Injector<'_, 'a> {
        self.nemesis.on(&mut self.world, &mut self.cluster, &mut self.clients)
    }

    /// Advances to the next phase if the current one is complete, and schedules the next check.
    fn check_phase(&mut self) {
        self.update_node_progress();
        match self.world.phases.phase() {
            Phase::Faults => self.heal(),
            Phase::Settle => self.check_settled(),
            // A membership change can still take effect after the cluster has settled.
            Phase::FinalReads | Phase::FinalWrites if self.heal_nodes_needed_for_quorum() => {}
            Phase::FinalReads => self.check_final_reads(),
            Phase::FinalWrites => self.check_final_writes(),
            // `Heal` and `RestartAll` occur only in torture tests of real processes.
            Phase::Heal | Phase::RestartAll | Phase::Finished => {}
            Phase::DurabilityCheck => self.check_read_back(),
        }
        if self.world.phases.phase() != Phase::Finished {
            self.world
                .schedule(self.world.now() + PHASE_CHECK_INTERVAL, ScheduledEvent::PhaseCheck);
        }
    }

    fn check_settled(&mut self) {
        if self.heal_nodes_needed_for_quorum() {
            // More nodes were healed, which restarted the deadline.
            return;
        }
        match self.settle_failure() {
            None => {
                self.world.phases.recovery = self.world.now() - self.world.phases.healed_at;
                self.world.enter(Phase::FinalReads);
                let reads = self.final_reads();
                for client in &mut self.clients {
                    client.begin_final_reads(&mut self.world, &reads);
                }
            }
            Some(_) if self.world.now() < self.world.phases.deadline => {}
            Some(_) if !self.quorum_can_run() => self.end_without_quorum(),
            Some(missing) => self.fail_unsettled(missing),
        }
    }

    fn final_reads(&self) -> Vec<Op> {
        final_reads(&self.world.scenario().workload, self.clients.iter().map(Client::generator))
    }

    /// Checks whether the cluster has recovered from the fault phase: a leader has committed its
    /// whole log, the healed members have applied it, and no client is waiting. Returns the first
    /// unmet condition, if any.
    fn settle_failure(&self) -> Option<LivenessFailure> {
        let healed = self.world.phases.healed;
        let pending = self.clients.iter().find_map(Client::pending_op);
        let pending = pending.map(|id| {
            let message = format!("client c{} is still waiting for a response", id.client);
            LivenessFailure::new(Liveness::NoCommit, message).with_op(id)
        });
        let Some(leader) = self.cluster.leader_of(healed) else {
            if !self.cluster.reports_roles() {
                // The system doesn't report roles, so client responses are the only sign of
                // progress.
                return pending;
            }
            let failure = LivenessFailure::new(Liveness::NoLeader, "the cluster has no leader");
            return Some(failure.with_nodes(healed.iter()));
        };
        let status = self.cluster.status(leader);
        if pending.is_some() {
            return pending;
        }
        let uncommitted =
            status.commit.zip(status.last_index).filter(|(commit, last)| commit < last);
        if uncommitted.is_some() || !status.outgoing.is_empty() {
            let progress = self.world.monitor().node_progress(leader).commit;
            let joint = (!status.outgoing.is_empty())
                .then(|| "is still in a joint configuration".to_owned());
            let behind = uncommitted.map(|(commit, last)| {
                format!("has committed {commit} of {last} entries{}", describe_stall(progress))
            });
            let problems: Vec<String> = joint.into_iter().chain(behind).collect();
            let message = format!("leader n{leader} {}", problems.join(" and "));
            return Some(
                LivenessFailure::new(Liveness::NoCommit, message)
                    .with_stall_event(progress.stalled_since)
                    .with_nodes([leader]),
            );
        }
        for id in status.voters.union(status.learners).intersection(healed).iter() {
            let node = &self.cluster[id];
            if !node.is_up() {
                if node.may_have_lost_data || node.is_destroyed {
                    // A node that lost durable data is right to stay down.
                    continue;
                }
                let failure =
                    LivenessFailure::new(Liveness::NotConverged, format!("n{id} is down"));
                return Some(failure.with_nodes([id]));
            }
            let other = self.cluster.status(id);
            let follows = status.leader.is_none_or(|known| known == 0)
                || other.leader.is_none_or(|known| known == leader);
            let lag = other.applied.zip(status.applied).filter(|(applied, total)| applied != total);
            if lag.is_some() || !follows {
                let progress = self.world.monitor().node_progress(id).applied;
                let message = match lag {
                    Some((applied, total)) => format!(
                        "n{id} has applied {applied} of {total} entries{}",
                        describe_stall(progress)
                    ),
                    None => format!("n{id} does not recognize n{leader} as its leader"),
                };
                return Some(
                    LivenessFailure::new(Liveness::NotConverged, message)
                        .with_stall_event(progress.stalled_since)
                        .with_nodes([id]),
                );
            }
        }
        None
    }

    /// Returns the healed nodes that are disrupting the cluster because they never learned of their
    /// removal. Only pre-vote and check-quorum protect against that (thesis §4.2.3).
    fn disruptive_nodes(&self) -> NodeSet {
        let capabilities = &self.world.effective_plan.contract.capabilities;
        let unprotected = match capabilities.tolerates_partial_partitions {
            true if self.running_without("check-quorum").is_empty() => {
                self.running_without("pre-vote")
            }
            _ => self.world.phases.healed,
        };
        let (healed, members) = (self.world.phases.healed, self.world.monitor().membership());
        let removed = healed.difference(members.possible_voters().union(members.learners));
        let latest_term = healed.iter().filter_map(|id| self.cluster.status(id).term).max();
        let is_disruptive = |id: &NodeId| {
            let status = self.cluster.status(*id);
            let is_recent = |(own, latest): (u64, u64)| own >= latest.saturating_sub(1);
            self.cluster[*id].is_up()
                && status.voters.contains(*id)
                && status.term.zip(latest_term).is_some_and(is_recent)
        };
        removed.intersection(unprotected).iter().filter(is_disruptive).collect()
    }

    /// Fails the run because the cluster did not recover in time after the faults ended.
    ///
    /// If removed nodes are disrupting the cluster, instead isolates them, as an operator would, and
    /// extends the deadline.
    fn fail_unsettled(&mut self, mut missing: LivenessFailure) {
        let disruptive = self.disruptive_nodes();
        if !disruptive.is_empty() {
            self.world.phases.healed = self.world.phases.healed.difference(disruptive);
            return self.heal_nodes(NodeSet::EMPTY);
        }
        let after = squall_trace::text::format_time(self.world.now() - self.world.phases.healed_at);
        let healed = match self.world.scenario().limits.heal {
            HealScope::All => "all faults were healed".to_owned(),
            HealScope::Quorum => format!("{} were healed", self.world.phases.healed),
        };
        missing.message = format!("{} (checked {after} after {healed})", missing.message);
        self.world.fail_liveness(missing);
    }

    fn check_final_reads(&mut self) {
        let failed = self.clients.iter().find_map(Client::failed_read);
        if failed.is_some() && !self.has_intact_quorum() {
            self.end_without_quorum();
        } else if let Some(id) = failed {
            let message = format!("the final read {id} failed, although the cluster was healed");
            self.world.fail_liveness(LivenessFailure::new(Liveness::NoRead, message).with_op(id));
        } else if self.clients.iter().all(Client::has_read_all) {
            self.world.enter(Phase::FinalWrites);
            // The network's baseline loss rate still applies, so allow for several operation
            // timeouts.
            let retry_time = 4 * self.world.scenario().workload.op_timeout;
            self.world.extend_deadline(self.world.deadlines.response().saturating_add(retry_time));
            self.clients.iter_mut().for_each(|client| client.begin_final_write(&mut self.world));
        }
    }

    fn check_final_writes(&mut self) {
        let write = self.clients.iter().find_map(Client::final_write_failure);
        if let Some(missing) = write.or_else(|| self.settle_failure()) {
            if self.world.now() >= self.world.phases.deadline {
                match self.quorum_can_run() {
                    true => self.fail_unsettled(missing),
                    false => self.end_without_quorum(),
                }
            }
            return;
        }
        match self.oldest_unanswered_request() {
            None => self.begin_durability_check(),
            Some((accepted_at, failure))
                if self.world.now() - accepted_at >= self.world.deadlines.response() =>
            {
                self.world.fail_liveness(failure);
            }
            Some(_) => {}
        }
    }

    /// Skips the remaining liveness checks, because too many nodes are lost to form a quorum.
    fn end_without_quorum(&mut self) {
        let waited = self.world.now() - self.world.phases.healed_at;
        self.world.availability_mut().waive_progress(ProgressWaiver::QuorumLost, waited);
        self.begin_durability_check();
    }

    /// Returns the delivery time of the oldest request that a healed node has not answered, along
    /// with the corresponding liveness failure.
    ///
    /// Returns `None` if there is no such request, or if the system doesn't guarantee a response to
    /// every request.
    fn oldest_unanswered_request(&self) -> Option<(Nanos, LivenessFailure)> {
        if !self.world.effective_plan.contract.capabilities.always_replies {
            return None;
        }
        let healed = self.cluster.iter().filter(|node| self.world.phases.healed.contains(node.id));
        let pending =
            healed.flat_map(|node| node.unanswered.iter().map(|request| (node.id, *request)));
        let (node, request) = pending.min_by_key(|(_, request)| request.accepted_at)?;
        let (id, accepted_at) = (OpId::from_request_id(request.id), request.accepted_at);
        let at = squall_trace::text::format_time(accepted_at);
        let message = format!(
            "n{node} accepted an attempt of op {id} at {at} and is still running, but never \
             responded to that attempt"
        );
        Some((
            accepted_at,
            LivenessFailure::new(Liveness::NoAnswer, message).with_nodes([node]).with_op(id),
        ))
    }

    /// Ends the fault phase by clearing all faults and restarting the nodes that were chosen to
    /// recover.
    fn heal(&mut self) {
        self.world.end_fault_phase();
        self.clients.iter_mut().for_each(|client| client.end_fault_phase(&mut self.world));
        self.injector().clear_faults();
        match self.world.scenario().limits.heal {
            HealScope::All => self.heal_nodes(NodeSet::first_n(self.cluster.len())),
            HealScope::Quorum => {
                let quorum = self.pick_quorum();
                self.heal_nodes(quorum);
                self.heal_nodes_needed_for_quorum();
            }
        }
        // Let paused nodes process their mailboxes.
        self.cluster.iter_mut().for_each(|node| node.run_until_blocked(&mut self.world));
        self.cluster.release_held(&mut self.world);
    }

    /// Marks `nodes` as healed, restarts any of them that are down, and isolates all unhealed
    /// nodes. Also resets the deadline for the cluster to converge.
    fn heal_nodes(&mut self, nodes: NodeSet) {
        self.world.phases.healed = self.world.phases.healed.union(nodes);
        let all = NodeSet::first_n(self.cluster.len());
        let unhealed = all.difference(self.world.phases.healed);
        if !unhealed.is_empty() {
            let detail = Box::new(FaultDetail::for_nodes("", unhealed));
            let kind = EventKind::FaultStart { fault: UNHEALED, name: "unhealed".into(), detail };
            self.world.record(Event::NO_CAUSE, kind);
        }
        self.world.network_mut().heal_partition(UNHEALED);
        for node in unhealed.iter() {
            self.world.network_mut().partition(UNHEALED, partition::isolate(node, all));
        }
        let is_partial = self.world.scenario().limits.heal == HealScope::Quorum;
        for id in nodes.iter() {
            let lifecycle = self.cluster[id].lifecycle;
            if lifecycle == NodeLifecycle::Down || is_partial && lifecycle == NodeLifecycle::Removed
            {
                self.cluster.start(&mut self.world, id, Event::NO_CAUSE);
            }
        }
        self.update_health();
        self.update_deadlines();
        self.world.extend_deadline(self.world.deadlines.settle());
    }

    /// Heals any additional nodes that are needed for a quorum in the configuration of an already
    /// healed node. If there are any, resets the phase's deadline and returns `true`.
    fn heal_nodes_needed_for_quorum(&mut self) -> bool {
        if self.world.scenario().limits.heal == HealScope::All {
            return false;
        }
        let mut missing = NodeSet::EMPTY;
        for id in self.world.phases.healed.iter() {
            let status = self.cluster.status(id);
            for voters in [status.voters, status.outgoing] {
                let healed = self.world.phases.healed.union(missing);
                missing = missing.union(self.missing_for_majority(voters, healed));
            }
        }
        if missing.is_empty() {
            return false;
        }
        self.heal_nodes(missing);
        self.cluster.release_held(&mut self.world);
        true
    }

    /// Picks a random majority of the voters in the latest configuration. For a joint
    /// configuration, picks a majority of both the old and the new voters.
    fn pick_quorum(&self) -> NodeSet {
        let Membership { voters, outgoing, uncertain, .. } = self.world.monitor().membership();
        let mut stream = self.world.rng.stream(StreamKey::Target(0));
        let order = shuffled(voters.union(outgoing), &mut stream);
        let mut quorum = uncertain;
        for half in [voters, outgoing] {
            for &id in &order {
                if !half.has_majority_in(quorum) && half.contains(id) && self.can_run(id) {
                    quorum.insert(id);
                }
            }
        }
        quorum
    }

    /// Returns the voters that must be added to `healed` so that it contains a majority of
    /// `voters`.
    fn missing_for_majority(&self, voters: NodeSet, healed: NodeSet) -> NodeSet {
        let mut more = NodeSet::EMPTY;
        for id in voters.difference(healed).iter().filter(|&id| self.can_run(id)) {
            if !voters.has_majority_in(healed.union(more)) {
                more.insert(id);
            }
        }
        more
    }

    /// Returns `true` if a quorum of the latest configuration is running or can be restarted.
    ///
    /// Membership changes and disk loss can leave the cluster without such a quorum, in which case
    /// it is not required to make progress.
    fn quorum_can_run(&self) -> bool {
        // A node with a damaged disk is never chosen for a partial heal, so it may stay isolated.
        let is_serving = |id| self.cluster[id].is_up() && self.world.phases.healed.contains(id);
        self.is_quorum(self.cluster.ids(|node| is_serving(node.id) || self.can_run(node.id)))
    }

    /// Returns `true` if a quorum of nodes has intact disks. Without one, data may be permanently
    /// lost, and failed reads are not the system's fault.
    fn has_intact_quorum(&self) -> bool {
        self.is_quorum(self.cluster.ids(|node| self.can_run(node.id)))
    }

    fn is_quorum(&self, nodes: NodeSet) -> bool {
        self.world.monitor().membership().is_quorum(nodes)
    }

    fn can_run(&self, id: NodeId) -> bool {
        let node = &self.cluster[id];
        // A node with a damaged disk may refuse its next start.
        node.lifecycle != NodeLifecycle::Halted && !node.may_have_lost_data
    }

    /// Starts the final durability check, or ends the run if the check is not applicable.
    fn begin_durability_check(&mut self) {
        self.world.enter(Phase::DurabilityCheck);
        if !self.world.effective_plan.allows_restarts() {
            return self.world.phases.enter(Phase::Finished);
        }
        let logs_suffice =
            self.cluster.exposes_logs() && self.world.checker().can_verify_durability_from_logs();
        if logs_suffice {
            self.read_disks();
        } else if !self.quorum_can_run() {
            self.world.mark_durability_unverified();
            self.read_disks();
        } else {
            self.read_back();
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
    /// including the keys used for the final writes.
    fn read_back(&mut self) {
        for id in self.world.phases.healed.iter() {
            if self.cluster[id].is_up() {
                self.cluster[id].crash(&mut self.world, CrashMode::Power, 0, BLACKOUT);
            }
        }
        let retry_time = 4 * self.world.scenario().workload.op_timeout;
        self.world
            .extend_deadline(self.world.deadlines.settle().saturating_add(BLACKOUT + retry_time));
        let scenario = self.world.scenario();
        let mut reads = self.final_reads();
        reads.extend(
            (1..=scenario.cluster.clients).map(|id| final_write_read(&scenario.workload, id)),
        );
        for client in &mut self.clients {
            client.begin_final_reads(&mut self.world, &reads);
        }
    }

    /// Ends the run once the clients have reread all keys. Fails the run if the deadline passes
    /// first, unless too many disks are damaged to form a quorum.
    fn check_read_back(&mut self) {
        let is_over = self.world.now() >= self.world.phases.deadline;
        if self.clients.iter().all(Client::has_read_all) {
            self.read_disks();
        } else if is_over && !self.has_intact_quorum() {
            self.world.mark_durability_unverified();
            self.read_disks();
        } else if is_over {
            let message = "a key could not be read after the final cluster-wide power failure";
            self.world.fail_liveness(LivenessFailure::new(Liveness::NoRead, message));
        }
    }

    /// Runs the periodic liveness check of the fault phase, and prunes the history if that is due.
    fn check_liveness(&mut self) {
        if !self.world.phases.is_fault_phase() {
            return;
        }
        self.update_health();
        for fault in self.nemesis.open_ended_faults().to_vec() {
            self.update_fault(fault, false);
        }
        self.update_node_progress();
        let now = self.world.now();
        let due =
            self.world.monitor().quorum_expected_to_progress(now, |id| self.cluster.status(id));
        if let Some((quorum, bound)) = due {
            self.world.counters_mut().demands += 1;
            let stall = self.world.monitor().find_stall(now, bound);
            if let Some(failure) = stall.or_else(|| self.injector().overdue_change(quorum, bound)) {
                let running =
                    self.cluster.iter().filter_map(|node| Some((node.id, node.status()?)));
                let failure =
                    self.world.monitor().add_cluster_state(failure, quorum, bound, running);
                return self.world.fail_liveness(failure);
            }
        }
        if let Some(failure) = self.check_outage().or_else(|| self.memory_limit_failure()) {
            return self.world.fail_liveness(failure);
        }
        self.world.schedule(now + LIVENESS_CHECK_INTERVAL, ScheduledEvent::LivenessCheck);
        self.world.prune();
    }

    /// Returns a liveness failure if the scenario requires progress and the current outage has
    /// exceeded its time limit.
    ///
    /// Otherwise, if a connected quorum exists but is currently exempt from making progress,
    /// records the reason.
    fn check_outage(&mut self) -> Option<LivenessFailure> {
        let (now, bound) = (self.world.now(), self.world.deadlines.outage());
        let outage = self.world.availability_mut().find_outage(now, bound);
        if self.world.scenario().limits.require_progress {
            return outage;
        }
        let waiver = self.world.monitor().active_waiver(now);
        let meter = self.world.availability_mut();
        if outage.is_some() {
            meter.excuse_outage();
        }
        if let Some(waiver) = waiver.or(outage.map(|_| ProgressWaiver::Unproven))
            && meter.has_quorum()
        {
            meter.waive_progress(waiver, LIVENESS_CHECK_INTERVAL);
        }
        None
    }

    /// Adjusts the liveness requirements to the settings that the nodes are running with.
    fn update_deadlines(&mut self) {
        let (now, plan) = (self.world.now(), self.world.effective_plan);
        let setups = self.cluster.iter().filter(|node| node.is_up()).map(|node| &node.setup);
        if let Some(timeout) = setups.map(|setup| plan.election_timeout_with(setup)).max() {
            self.world.deadlines.update(now, timeout);
        }
        let bound = self.world.deadlines.progress();
        self.world.monitor_mut().set_progress_timeout(bound);
        if ["pre-vote", "check-quorum"].iter().any(|key| !self.running_without(key).is_empty()) {
            self.world.monitor_mut().record_disruption_prone_node(now);
        }
    }

    /// Returns the running nodes that were restarted with the setting `feature` turned off.
    fn running_without(&self, feature: &str) -> NodeSet {
        let is_off = |id: &NodeId| {
            let node = &self.cluster[*id];
            node.is_up() && node.setup.get(feature) == Some(OptionValue::Flag(false))
        };
        (1..=self.cluster.len()).filter(is_off).collect()
    }

    /// Reports each running node's settings, commit index and applied index to the liveness
    /// monitor. Also checks that the latest recovery did not take too long.
    fn update_node_progress(&mut self) {
        self.update_deadlines();
        self.world.check_recovery_time();
        let (now, events) = (self.world.now(), self.world.events());
        self.world.monitor_mut().record_response_stall(now, events);
        for node in self.cluster.iter() {
            if let Some(status) = node.status() {
                self.world.monitor_mut().check_node(now, events, node.id, &status);
            }
        }
        self.cluster.report_query_failures(&mut self.world);
    }

    /// Reports the effects of the active faults to the liveness monitor and the availability meter.
    fn update_health(&mut self) {
        let now = self.world.now();
        let paused = self.cluster.ids(|node| node.paused_by != 0);
        self.world.update_health(paused, self.cluster.ids(|node| node.is_impaired(now)));
    }

    /// Tells the liveness monitor that a fault is currently active. For a fixed-duration fault that
    /// is just starting, also reports when it will end.
    fn update_fault(&mut self, number: FaultId, is_starting: bool) {
        let fault = plan::fault(self.world.plan, number);
        let is_known = is_starting && fault.until.is_none();
        let mut ends = self.world.now() + if is_known { fault.duration } else { 0 };
        if matches!(fault.fault, Fault::Crash(_) | Fault::Restart(_) | Fault::Destroy(_)) {
            // A node that is down can't disrupt the others. They do need extra time if they run
            // without pre-vote, because candidates that can't win keep resetting their timers.
            let grace = self.world.deadlines.outage().saturating_mul(2);
            let limit = self.world.now().saturating_add(grace);
            ends = if matches!(fault.fault, Fault::Destroy(_)) { limit } else { ends.min(limit) };
        }
        self.world.monitor_mut().register_fault(ends, !Injector::suspends_liveness(&fault.fault));
        self.update_health();
    }

    /// Returns a failure if one of a node's internal tables exceeds its declared bound, which
    /// indicates a leak or missing backpressure.
    fn memory_limit_failure(&self) -> Option<LivenessFailure> {
        self.cluster.iter().find_map(|node| {
            let tables = node.query(|system| system.memory_usage())?;
            let max = |table: &MemoryUsage| match table.limit {
                MemoryLimit::Fixed(max) => max,
                MemoryLimit::PendingRequests => node.unanswered.len() as u64,
            };
            let table = tables.into_iter().find(|table| table.size > max(table))?;
            let reason = match table.limit {
                MemoryLimit::Fixed(max) => format!("its declared limit is {max}"),
                MemoryLimit::PendingRequests => {
                    format!("it has only {} unanswered requests", node.unanswered.len())
                }
            };
            let message = format!("n{} holds {} {}, but {reason}", node.id, table.size, table.name);
            let since = self.world.monitor().node_progress(node.id).commit.stalled_since;
            Some(
                LivenessFailure::new(Liveness::Backlog, message)
                    .with_stall_event(since)
                    .with_nodes([node.id]),
            )
        })
    }
}

/// Repeats a run with its full history retained. Events that the observer received from the first
/// run are not delivered again; they are only hashed, to verify that the two runs match.
fn rerun_without_pruning(
    effective_plan: &EffectivePlan<'_>,
    program: &Rc<dyn Program>,
    (first, observed): (Verdict, Prefix),
    observer: &mut dyn FnMut(&Event),
) -> RunReport {
    let mut hash = RunHash::new();
    let mut rest = |event: &Event| match event.seq < observed.events {
        true => hash.update(event),
        false => observer(event),
    };
    let mut world = World::new(effective_plan, &mut rest);
    world.disable_pruning(observed.events);
    let (mut report, _) = simulate(world, program);
    // If the second run diverged, its passing says nothing about the first.
    if hash.value() != observed.hash && !matches!(report.verdict, Verdict::Fail(_)) {
        report.verdict = match first {
            Verdict::Unknown(reason) => Verdict::Unknown(format!(
                "{reason}, and repeating the run produced different events: the system is not \
                     deterministic"
            )),
            first => first,
        };
        assert_ne!(report.verdict, Verdict::Pass, "a passing run should not have been repeated");
    }
    report
}

/// The first difference between two runs of the same plan.
#[derive(Clone, Debug)]
pub struct RunDivergence {
    /// The sequence number of the first event that differs.
    pub seq: u64,
    /// The first run's event, or `None` if that run had already ended.
    pub first: Option<Event>,
    /// The second run's event, or `None` if that run had already ended.
    pub second: Option<Event>,
}

/// Checks that a system is deterministic by running a plan twice in this process and comparing the
/// events. Returns the report of the first run.
///
/// # Errors
///
/// Returns the first difference. Typical causes are the wall clock, unseeded randomness and hash
/// map iteration order.
pub fn check_determinism<S: System + 'static>(
    plan: &Plan,
    config: &S::Config,
) -> Result<RunReport, Box<RunDivergence>> {
    compare_runs(plan, &erase::<S>(config))
}

fn compare_runs(plan: &Plan, program: &Rc<dyn Program>) -> Result<RunReport, Box<RunDivergence>> {
    let mut events = Vec::new();
    let report = run_program(plan, program, &mut |event| events.push(event.clone()));
    let mut events = events.into_iter();
    let mut divergence = None;
    run_program(plan, program, &mut |event| {
        let first = events.next();
        if divergence.is_none() && first.as_ref() != Some(event) {
            divergence = Some(RunDivergence { seq: event.seq, first, second: Some(event.clone()) });
        }
    });
    let shorter = |event: Event| RunDivergence { seq: event.seq, first: Some(event), second: None };
    match divergence.or_else(|| events.next().map(shorter)) {
        None => Ok(report),
        Some(divergence) => Err(Box::new(divergence)),
    }
}

/// Formats the time at which an index last advanced, as a suffix for a liveness message. Returns an
/// empty string if it is still advancing. The index is polled, so the time may be slightly late.
fn describe_stall(progress: ProgressTracker) -> String {
    if progress.stalled_since.is_none() {
        return String::new();
    }
    format!(
        ", with no progress since {}",
        squall_trace::text::format_time(progress.last_progress_at)
    )
}
