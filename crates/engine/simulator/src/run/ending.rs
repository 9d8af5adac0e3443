//! The end of a run, which is a list of steps.
//!
//! A run only passes if the cluster serves its clients again, and has kept their data. The steps
//! heal the faults, check the cluster's health, and finally cut the power to check
//! that its data is durable.
//!
//! [`list_steps`] chooses the steps for a system, and the simulator takes them in order. It
//! [starts](Step::start) a step, and then [polls](Step::poll) it until it is done. A step has no
//! timeout of its own. It only says what it is waiting for, and [`waiting`](super::waiting) decides
//! when that has taken too long.

use std::collections::VecDeque;

use squall_checker::MemberComparison;
use squall_checker::liveness::{Liveness, LivenessNote};
use squall_checker::resources::IDLE_TIMEOUTS;
use squall_scenario::{CrashMode, JoinAs};
use squall_system::{Nanos, NodeSet, Op, OpKind};
use squall_trace::{
    AppliedExemption, CheckId, Event, EventKind, Exemption, HealthCheck, HealthResult, Violation,
};

use super::{Simulator, goals};
use crate::client::{Client, Instructions, Pause, StaleReads};
use crate::cluster::{NodeLifecycle, SimNode};
use crate::ideal;
use crate::operator::{Job, Progress};
use crate::plan::contract::APPLY_EVENTS;
use crate::workload::{can_write, final_reads, final_write_read, has_kind};
use crate::world::phase::Phase;
use crate::world::{BACKOFF, World};

/// How long nodes stay down after the cluster-wide power failure in the final durability check.
const BLACKOUT: Nanos = 100_000_000;

/// The number of election timeouts after which a library's log no longer has to stop growing.
const TIMEOUTS_UNTIL_QUIET: u64 = 4;

/// The most writes that [`Step::RecoverUnderLoad`] sends in an election timeout.
const WRITES_PER_TIMEOUT: u64 = 30;

/// The kinds of write that each replica must serve, in an order in which each changes a key that
/// starts absent. The second put overwrites a value.
const WRITES: [OpKind; 5] = [OpKind::Cas, OpKind::Put, OpKind::Put, OpKind::Append, OpKind::Delete];

/// One step of the end of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    /// All faults end.
    Heal,
    /// One client keeps writing, and the voters must apply its first write all the same.
    RecoverUnderLoad,
    /// The cluster must elect a leader, commit its log and converge.
    Recover,
    /// The clients read every key, which exposes lost writes to the linearizability checker.
    ReadKeys,
    /// The membership changes with an unknown outcome are requested again.
    RepeatChanges,
    /// [Each replica](super::replicas) must serve a read of every key.
    ReadAtReplicas,
    /// The cluster is left alone, for the [resource check](squall_checker::resources).
    Idle,
    /// One client writes until the log is compacted, to prepare for a [join](super::joining).
    FillLog,
    /// A spare must join the idle cluster.
    Join,
    /// The result of the join is noted, now that the new member has caught up.
    AssessJoin,
    /// Each replica must serve this kind of write, and the clients then read the results.
    WriteAtReplicas(OpKind),
    /// Each client writes to a new key, which proves that the cluster can commit without
    /// overwriting evidence. The workload's least successful operation must succeed too.
    WriteNewKeys,
    /// The user's own workload must exit, and any unusual spin must end.
    AwaitWorkload,
    /// A server that reports what it applies must reach the index that any other had reached.
    CatchUp,
    /// The digests of the servers must agree.
    CompareReplicas,
    /// The replicas that have applied the log must agree on the members.
    CompareMembers,
    /// The result of each health check is recorded.
    RecordHealth,
    /// All nodes lose power and restart. The clients read every key again, and one of them writes.
    CutPower,
    /// The user's final check must succeed.
    RunCheck,
    /// All nodes lose power, and the log that each recovers is compared with the committed entries.
    ReadDisks,
}

/// Returns the steps for a run's system and scenario, each with the phase that it belongs to.
fn list_steps(world: &World<'_>) -> Vec<(Phase, Step)> {
    use Phase::{DurabilityCheck, FinalReads, FinalWrites, Recovery};

    let scenario = world.scenario();
    let has_clients = scenario.cluster.clients > 0;
    let is_durable = world.effective_plan.allows_restarts() && scenario.limits.final_power_failure;
    let writes_values = final_write_read(&scenario.workload, 1).kind() == OpKind::Get
        && WRITES.iter().any(|kind| has_kind(&scenario.workload, *kind));

    // The reads come first, because a write could repair a replica that is stuck.
    let mut steps = vec![(Recovery, Step::Heal)];
    if scenario.limits.recover_under_load {
        steps.push((Recovery, Step::RecoverUnderLoad));
    }
    steps.push((Recovery, Step::Recover));
    steps.push((FinalReads, Step::ReadKeys));
    steps.push((FinalReads, Step::RepeatChanges));
    if has_clients {
        steps.push((FinalReads, Step::ReadAtReplicas));
    }
    if scenario.limits.idle {
        steps.push((FinalReads, Step::Idle));
    }

    if scenario.limits.join != JoinAs::Never {
        steps.push((FinalWrites, Step::FillLog));
        steps.push((FinalWrites, Step::Join));
        steps.push((FinalWrites, Step::CatchUp));
        steps.push((FinalWrites, Step::CompareReplicas));
        steps.push((FinalWrites, Step::AssessJoin));
    }

    // The new keys must survive the power failure. They are written last, because a later write
    // could make them durable.
    for kind in WRITES {
        if has_clients && writes_values && world.contract().capabilities.supports(kind) {
            steps.push((FinalWrites, Step::WriteAtReplicas(kind)));
        }
    }
    steps.push((FinalWrites, Step::WriteNewKeys));
    steps.push((FinalWrites, Step::AwaitWorkload));
    steps.push((FinalWrites, Step::CatchUp));
    steps.push((FinalWrites, Step::CompareReplicas));
    steps.push((FinalWrites, Step::CompareMembers));
    steps.push((FinalWrites, Step::RecordHealth));

    // A restart cures many stalls, so the power only fails once the cluster's health is on record.
    steps.push((DurabilityCheck, Step::CutPower));
    if is_durable && has_clients {
        steps.push((DurabilityCheck, Step::ReadAtReplicas));
    }
    steps.push((DurabilityCheck, Step::CompareReplicas));
    steps.push((DurabilityCheck, Step::CompareMembers));
    steps.push((DurabilityCheck, Step::RunCheck));
    if is_durable {
        steps.push((DurabilityCheck, Step::ReadDisks));
    }

    if !world.checker().has_operator() {
        steps.retain(|(_, step)| !step.needs_operator());
    }
    steps
}

/// Returns the rules that the clients follow during the steps of `phase`.
fn client_instructions(world: &World<'_>, phase: Phase) -> Instructions {
    // After the power failure, the clients take their time, because the nodes are still recovering.
    let is_recovering = phase == Phase::DurabilityCheck;
    let pause = if !is_recovering {
        Pause::Fixed(0)
    } else if world.contract().is_expensive {
        Pause::Fixed(BACKOFF)
    } else {
        Pause::Backoff
    };

    // The nodes' status shows that they have converged before the final reads, unless they are black
    // boxes. Nothing shows it after the power failure.
    let may_lag = world.contract().is_black_box || is_recovering;

    Instructions {
        pause,
        stale_reads: StaleReads::Repeated { may_lag },
        tries_unhealed_nodes: false,
    }
}

/// A run's position in its list of steps.
#[derive(Default)]
pub(super) struct Ending {
    current: Option<Step>,
    remaining: VecDeque<(Phase, Step)>,
    /// The index that the members must apply in the current step, once that has been fixed. They need
    /// not reach the end of the log, because a leader may keep appending.
    target_index: Option<u64>,
    /// The highest index that a voter had applied before the last writes. The log up to it has every
    /// membership change that the run has requested.
    converged_index: Option<u64>,
    /// The members whose configurations were compared in the latest [`Step::CompareMembers`].
    compared_members: NodeSet,
    /// The time until which that step waits for members that have restarted.
    members_due_at: Nanos,
    /// Whether a check was left out because the cluster could no longer serve.
    has_abandoned_check: bool,
}

impl Ending {
    /// Drops the remaining steps that precede `next`, or all of them if the list doesn't have it.
    fn skip_to(&mut self, next: Step) {
        while self.remaining.front().is_some_and(|(_, step)| *step != next) {
            self.remaining.pop_front();
        }
    }
}

/// The driver of the steps.
impl Simulator<'_> {
    /// Lists the steps, and starts the first.
    pub(super) fn begin_ending(&mut self) {
        self.note_late_formation();
        self.ending.remaining = list_steps(&self.world).into();
        self.start_next_step();
    }

    /// Starts the next step, or finishes the run after the last.
    fn start_next_step(&mut self) {
        let Some((phase, step)) = self.ending.remaining.pop_front() else {
            self.world.conclusions.has_reached_end = !self.ending.has_abandoned_check;
            return self.world.phases.enter(Phase::Finished);
        };
        if phase != self.world.phases.phase() {
            self.world.enter(phase);
            let instructions = client_instructions(&self.world, phase);
            self.clients.iter_mut().for_each(|client| client.instruct(instructions));
        }

        self.ending.current = Some(step);
        self.ending.target_index = None;
        let progress = step.start(self);
        self.handle_progress(progress);
    }

    /// Polls the current step, and moves on if it is done.
    pub(super) fn poll_step(&mut self) {
        let progress = self.ending.current.expect("the ending has begun").poll(self);
        self.handle_progress(progress);
    }

    /// Acts on the state that the current step has reported.
    fn handle_progress(&mut self, progress: Progress) {
        if let (Some(operator), Some(step)) = (&self.cluster.operator, self.ending.current) {
            operator.show_step(&step.name(), &progress);
        }

        match progress {
            Progress::UnderWay => self.restart_wait(),
            Progress::Waiting(failure) => self.wait_for_goal(*failure),
            Progress::Done | Progress::Skipped(_) => self.start_next_step(),
        }
    }

    /// Abandons the rest of the health check or of the durability check, for `reason`. The steps
    /// after it may still show whether the data has survived.
    pub(super) fn abandon_check(&mut self, reason: HealthResult) {
        self.ending.has_abandoned_check = true;
        if self.world.phases.phase() == Phase::DurabilityCheck {
            self.world.conclusions.mark_durability_unverified();
            self.ending.skip_to(Step::ReadDisks);
        } else {
            self.record_health(reason);
            self.ending.skip_to(Step::CutPower);
        }

        self.tours.cancel();
        self.clients.iter_mut().for_each(Client::stop_writing);
        self.handle_progress(Progress::Skipped("the cluster cannot recover"));
    }
}

/// The results of the health checks, which consist of the steps between the healing of the faults and
/// the final power failure.
///
/// Each step waits for its goal, so a [`HealthCheck`] is met if the run gets past its steps, unless
/// one of them has noted a reason why it could not check it.
impl Simulator<'_> {
    /// Notes the result of the final reads and writes, which have all succeeded.
    pub(super) fn assess_service(&mut self) {
        let crashed = self.crashed_members();
        let result = if !crashed.is_empty() {
            HealthResult::Violated
        } else if self.clients.is_empty() {
            HealthResult::NoClients
        } else if self.lacks_write_to_commit() {
            HealthResult::NoWrites
        } else {
            HealthResult::Met
        };
        self.world.conclusions.assess(HealthCheck::Service, result, crashed);
    }

    /// Returns whether a library's leader may need a write to commit its inherited entries, although
    /// no client will ever send one. Those entries may then stay uncommitted.
    pub(super) fn lacks_write_to_commit(&self) -> bool {
        !can_write(self.world.scenario())
            && goals::may_need_write(&self.cluster, self.world.phases.healed, self.world.checker())
    }

    /// Returns whether the nodes' Raft events show how much of the log each has applied.
    pub(super) fn has_apply_events(&self) -> bool {
        self.world.checker().reported_raft_events().contains_all(APPLY_EVENTS)
    }

    /// Returns the members that have stopped for good without an exemption.
    pub(super) fn crashed_members(&self) -> NodeSet {
        let crashed = self.cluster.ids(|node| {
            node.lifecycle == NodeLifecycle::Halted
                && !node.is_destroyed
                && !node.may_have_lost_data()
        });
        crashed.intersection(self.members())
    }

    /// Notes the result of the comparison of the replicas, which has ended.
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
        let has_digests = checker.has_changing_digests()
            && replicas.len() > 1
            && replicas.iter().all(|id| checker.node_status(id).digest != 0);

        let mut violations = checker.violations().iter();
        let result = if violations.any(|violation| violation.is_from(CheckId::Convergence)) {
            HealthResult::Violated
        } else if is_compared || has_digests {
            HealthResult::Met
        } else if replicas.len() < 2 {
            HealthResult::OneReplica
        } else {
            HealthResult::NoDigest
        };
        self.world.conclusions.assess(HealthCheck::Contents, result, NodeSet::EMPTY);
    }

    /// Notes the health check that a stall violates, if one is in progress.
    pub(super) fn assess_stall(&mut self, stall: &Violation) {
        if !(Phase::Recovery..Phase::DurabilityCheck).contains(&self.world.phases.phase()) {
            return;
        }

        let check = if self.joining.is_in_progress() {
            HealthCheck::Join
        } else if stall.is(Liveness::NoMemberChange) || stall.is_from(CheckId::MemberAgreement) {
            HealthCheck::Membership
        } else if self.is_comparing() && !stall.is(Liveness::NotReady) {
            HealthCheck::Contents
        } else {
            HealthCheck::Service
        };
        let nodes = stall.nodes.iter().copied().collect();
        self.world.conclusions.assess(check, HealthResult::Violated, nodes);
    }

    /// Returns the result of the health checks for which too few nodes are left.
    pub(super) fn result_without_quorum(&self) -> HealthResult {
        let is_due_to_faults = self.crashed_members().is_empty();
        if is_due_to_faults { HealthResult::NoQuorum } else { HealthResult::EndedEarly }
    }

    /// Records every health check, once per run. Those that have no result yet get `reason`.
    pub(super) fn record_health(&mut self, reason: HealthResult) {
        if !self.world.recorded_health().is_empty() {
            return;
        }

        if !self.injector().has_requested_change() {
            self.world.conclusions.assess(
                HealthCheck::Membership,
                HealthResult::NoChange,
                NodeSet::EMPTY,
            );
        }

        let service = self.world.conclusions.assess(HealthCheck::Service, reason, NodeSet::EMPTY);
        if self.has_mixed_releases() {
            self.world.conclusions.assess(HealthCheck::Upgrade, service.result, service.nodes);
        } else {
            self.world.conclusions.assess(
                HealthCheck::Upgrade,
                HealthResult::OneRelease,
                NodeSet::EMPTY,
            );
        }

        let joins = self.world.scenario().limits.join != JoinAs::Never;
        for check in HealthCheck::ALL {
            if check == HealthCheck::Join && !joins {
                continue;
            }
            let assessment = Box::new(self.world.conclusions.assess(check, reason, NodeSet::EMPTY));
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

    /// Exempts the members that have met with damage since the last call. A server may first read
    /// it long after the faults have healed.
    pub(super) fn exempt_damaged_nodes(&mut self) {
        // The operator has switched these servers off, and reports it if they are not replaced.
        let retired =
            self.cluster.ids(|node| node.is_destroyed && self.world.checker().has_operator());
        let damaged = self.cluster.ids(SimNode::may_have_lost_data).intersection(self.members());
        let mut damaged = damaged.difference(retired);
        for applied in self.world.applied_exemptions() {
            if applied.exemption == Exemption::DamagedNode {
                damaged = damaged.difference(applied.nodes);
            }
        }

        if !damaged.is_empty() {
            let detail = format!("{damaged} may have lost durable data, and need not recover");
            self.world.exempt(AppliedExemption::new(
                Exemption::DamagedNode,
                damaged.iter(),
                detail,
            ));
        }
    }
}

impl Step {
    /// Returns whether the step is a [`Job`] for the operator.
    fn needs_operator(self) -> bool {
        matches!(self, Step::AwaitWorkload | Step::CompareReplicas | Step::RunCheck)
    }

    /// Returns the step's name in the status of a slow run.
    fn name(self) -> String {
        let name = match self {
            Step::Heal => "heal",
            Step::RecoverUnderLoad => "recover under load",
            Step::Recover => "recover",
            Step::ReadKeys => "read every key",
            Step::RepeatChanges => "repeat membership changes",
            Step::ReadAtReplicas => "read at each replica",
            Step::Idle => "stay idle",
            Step::FillLog => "write until the log is compacted",
            Step::Join => "add a member",
            Step::AssessJoin => "assess the new member",
            Step::WriteAtReplicas(kind) => return format!("{} at each replica", kind.name()),
            Step::WriteNewKeys => "write new keys",
            Step::AwaitWorkload => "await the workload",
            Step::CatchUp => "apply the log",
            Step::CompareReplicas => "compare the replicas",
            Step::CompareMembers => "compare the members",
            Step::RecordHealth => "record the health",
            Step::CutPower => "cut the power and read back",
            Step::RunCheck => "run the final check",
            Step::ReadDisks => "read the disks",
        };
        name.to_owned()
    }

    /// Hands the step's work to the clients, the nemesis or the operator.
    fn start(self, run: &mut Simulator<'_>) -> Progress {
        match self {
            Step::Heal => {
                run.heal();
                Progress::Done
            }
            Step::RecoverUnderLoad => begin_load(run),
            Step::Recover => Progress::UnderWay,
            Step::ReadKeys => begin_reads(run, &all_reads(run)),
            Step::RepeatChanges => repeat_changes(run),
            Step::ReadAtReplicas => run.begin_read_tour(&all_reads(run)),
            Step::Idle => begin_idle_period(run),
            Step::FillLog => {
                let progress = run.begin_filling_log();
                if !run.joining.is_in_progress() {
                    run.ending.skip_to(Step::AssessJoin);
                }
                progress
            }
            Step::Join => run.begin_join(),
            Step::AssessJoin => run.assess_join(),
            Step::WriteAtReplicas(kind) => run.begin_write_tour(kind),
            Step::WriteNewKeys => write_new_keys(run),
            Step::AwaitWorkload => run.begin_job(Job::AwaitWorkload, "none is running"),
            Step::CatchUp => begin_catch_up(run),
            Step::CompareReplicas => {
                run.begin_job(Job::Compare(run.required_voters()), "there is no `digest`")
            }
            Step::CompareMembers => {
                run.ending.members_due_at = run.world.now().saturating_add(run.patience());
                match compare_members(run) {
                    Some(_) => Progress::UnderWay,
                    None => await_restarted_members(run),
                }
            }
            Step::RecordHealth => {
                run.assess_service();
                run.assess_contents();
                run.record_health(HealthResult::Met);
                Progress::Done
            }
            Step::CutPower => cut_power(run),
            Step::RunCheck => {
                let nodes = run.cluster.iter().filter(|node| node.lifecycle != NodeLifecycle::New);
                let disks = nodes.map(|node| (node.id, node.disk().capture_image())).collect();
                run.begin_job(Job::Check(disks), "there is no `check`")
            }
            Step::ReadDisks => read_disks(run),
        }
    }

    /// Checks whether the step's work is finished, and if so, notes its result.
    fn poll(self, run: &mut Simulator<'_>) -> Progress {
        if let Some(mut failure) = unfinished_work(run) {
            if is_under_load(run) {
                failure.message += " while a client keeps writing";
            } else if run.joining.has_begun() {
                failure.message += " since a node joined the idle cluster";
            }
            return Progress::Waiting(Box::new(failure));
        }
        if self == Step::CompareMembers
            && let Some(disagreement) = compare_members(run)
        {
            return Progress::Waiting(disagreement);
        }
        run.end_wait();

        let now = run.world.now();
        match self {
            Step::RecoverUnderLoad => run.clients.iter_mut().for_each(Client::stop_writing),
            // A node may keep serving while it stops, and only then fail.
            Step::Recover if is_any_node_stopping(run) => return Progress::UnderWay,
            Step::Recover => run.world.phases.has_recovered = true,
            Step::RepeatChanges => run.injector().assess_changes(),
            Step::Idle if Some(now) < run.world.phases.idle_until => return Progress::UnderWay,
            Step::FillLog => return run.fill_log(),
            Step::CompareMembers => return await_restarted_members(run),
            Step::WriteAtReplicas(_) => {
                let reads = run.tours.take_read_back();
                if !reads.is_empty() {
                    return begin_reads(run, &reads);
                }
            }
            Step::WriteNewKeys | Step::AwaitWorkload => run.assess_service(),
            _ => {}
        }
        Progress::Done
    }
}

/// Makes one client keep writing, several times in each interval between heartbeats.
fn begin_load(run: &mut Simulator<'_>) -> Progress {
    let pause = run.longest_election_timeout().div_ceil(WRITES_PER_TIMEOUT);
    run.clients[0].keep_writing(&mut run.world, pause);
    Progress::UnderWay
}

/// Returns whether a write of [`Step::RecoverUnderLoad`] has succeeded, and more are following.
fn is_under_load(run: &Simulator<'_>) -> bool {
    run.clients.first().is_some_and(Client::is_writing_steadily)
}

/// Fixes the index that the voters must apply. Clients can't see a stuck follower if it forwards their
/// requests, but its events reveal it.
fn begin_catch_up(run: &mut Simulator<'_>) -> Progress {
    if !run.world.contract().is_black_box {
        return Progress::Skipped("every step waits until the nodes' status has converged");
    }
    if !run.has_apply_events() {
        return Progress::Skipped("the server doesn't report what it applies");
    }

    run.ending.target_index = highest_applied_index(run);
    if lagging_server(run).is_some() { Progress::UnderWay } else { Progress::Done }
}

fn highest_applied_index(run: &Simulator<'_>) -> Option<u64> {
    run.required_voters().iter().map(|id| run.world.checker().node_status(id).applied).max()
}

/// Returns the index that a server's voters must apply without the help of a write, which is the one
/// that the leader has applied. It never rises, but a new leader may know of fewer commits.
fn idle_target(run: &Simulator<'_>) -> Option<u64> {
    let leader = run.cluster.leader_of(run.world.phases.healed)?;
    let applied = run.world.checker().node_status(leader).applied;
    Some(run.ending.target_index.map_or(applied, |target| target.min(applied)))
}

/// Returns a violation if the current step has an index, and a voter has yet to apply it.
fn lagging_server(run: &Simulator<'_>) -> Option<Violation> {
    goals::unapplied(run.world.checker(), run.required_voters(), run.ending.target_index?)
}

/// Returns the healed nodes that are certain to be members, and have all their data.
fn intact_members(run: &Simulator<'_>) -> NodeSet {
    let members = run.members().difference(run.world.checker().membership().uncertain);
    let intact = run.cluster.ids(SimNode::is_intact).intersection(run.world.phases.healed);
    members.intersection(intact).difference(run.world.tier_nodes())
}

/// Waits until the members that were compared before the power failure can be compared again.
///
/// A quorum is enough to serve the final reads, so a follower may still be replaying its log. But it
/// need not ever finish, because an idle cluster may not apply its log again without a write. At the
/// recovery deadline, the step therefore ends with a note instead of a violation.
fn await_restarted_members(run: &mut Simulator<'_>) -> Progress {
    let Some(index) = run.ending.converged_index else { return Progress::Done };
    if !run.world.conclusions.has_compared_members {
        return Progress::Done;
    }

    let members = intact_members(run);
    let compared = run.world.checker().comparable_members(members, index);
    let missing = members.difference(compared);
    if !missing.intersection(run.ending.compared_members).is_empty() {
        if run.world.now() < run.ending.members_due_at {
            return Progress::UnderWay;
        }
        // Sweeps don't show a run's notes, but they count the checks that it has not tested.
        run.world.conclusions.has_compared_members = false;
    }

    if !missing.is_empty() {
        run.world.availability_mut().note(LivenessNote::MembersNotCompared(missing));
    }
    run.ending.compared_members = compared;
    Progress::Done
}

/// Returns a violation if two members that have converged disagree about the members.
fn compare_members(run: &mut Simulator<'_>) -> Option<Box<Violation>> {
    let index = run.ending.converged_index?;
    let comparison = run.world.checker().compare_members(intact_members(run), index);
    run.world.conclusions.has_compared_members |= comparison != MemberComparison::Impossible;
    match comparison {
        MemberComparison::Impossible | MemberComparison::Equal => None,
        MemberComparison::Different(violation) => Some(violation),
    }
}

fn is_any_node_stopping(run: &Simulator<'_>) -> bool {
    run.cluster.iter().any(|node| node.crashes.stopping().is_some())
}

/// Returns the violation to report if the cluster stays as it is, or `None` if it has done all that
/// the steps have asked of it. If several things are unfinished, the likeliest cause is preferred.
fn unfinished_work(run: &mut Simulator<'_>) -> Option<Violation> {
    let operation = run.clients.iter().find_map(Client::unfinished_operation);
    let operation = run.continue_tour().or(operation);

    // A black box has no status to wait for, so the operator and the clients judge its progress.
    if run.world.contract().is_black_box {
        if is_under_load(run) && run.ending.target_index.is_none() {
            run.ending.target_index = highest_applied_index(run);
        } else if run.ending.current == Some(Step::Recover) && run.has_apply_events() {
            run.ending.target_index = idle_target(run);
        }
        let operation = operation.map(|stalled| run.blame_leader(stalled));
        let unfinished = run.unmet_operator_goal().or(operation).or_else(|| lagging_server(run));
        return unfinished.or_else(|| run.injector().unfinished_change());
    }

    // Any other node reports its status, so it must also converge after the faults and after each write.
    let healed = run.world.phases.healed;
    match run.world.phases.phase() {
        Phase::Recovery => missing_recovery(run).or(operation),
        Phase::FinalWrites => {
            let unfinished = operation.or_else(|| missing_recovery(run));
            let unfinished = unfinished.or_else(|| run.injector().unfinished_change());
            if unfinished.is_none() && run.world.contract().capabilities.always_replies {
                return goals::unanswered_request(&run.cluster, healed);
            }
            unfinished
        }
        _ => operation.or_else(|| run.injector().unfinished_change()),
    }
}

/// Returns a violation unless a library's cluster has recovered as far as its clients allow.
///
/// The replicas are best compared once they have all applied the whole log. But a correct leader may
/// keep appending, for example to replicate a clock, and its followers then always lag. So after a
/// short wait, the members only have to reach the index at which the log ends at that moment. Under
/// load, that moment follows the first successful write.
fn missing_recovery(run: &mut Simulator<'_>) -> Option<Violation> {
    let healed = run.world.phases.healed;
    let leader = run.cluster.leader_of(healed);
    if run.lacks_write_to_commit() {
        return goals::unstable_leader(&run.cluster, healed, leader);
    }

    let waited = run.world.deadline.waited(run.world.now());
    let is_due = match run.ending.current {
        Some(Step::RecoverUnderLoad) => is_under_load(run),
        _ => waited >= run.longest_election_timeout().saturating_mul(TIMEOUTS_UNTIL_QUIET),
    };
    run.ending.target_index = match leader {
        Some(leader) if is_due => {
            let status = run.cluster.status(leader);
            run.ending.target_index.or(status.last_index).or(status.applied)
        }
        _ => None,
    };
    let intact = run.cluster.ids(SimNode::is_intact).intersection(healed);
    goals::missing_recovery(&run.cluster, healed, run.ending.target_index)
        .or_else(|| goals::unjoined(run.world.checker(), intact))
}

/// Returns a read of each key of the workload and, after the power failure, of each new key.
fn all_reads(run: &Simulator<'_>) -> Vec<Op> {
    let scenario = run.world.scenario();
    let mut reads = final_reads(&scenario.workload, run.clients.iter().map(Client::generator));
    if run.world.phases.phase() == Phase::DurabilityCheck {
        let clients = 1..=scenario.cluster.clients;
        reads.extend(clients.map(|id| final_write_read(&scenario.workload, id)));
    }
    reads
}

/// Distributes `reads` round-robin among the clients.
fn begin_reads(run: &mut Simulator<'_>, reads: &[Op]) -> Progress {
    let count = run.clients.len();
    for (index, client) in run.clients.iter_mut().enumerate() {
        let share = reads.iter().skip(index).step_by(count).cloned().collect();
        client.require(&mut run.world, false, share);
    }
    Progress::UnderWay
}

fn repeat_changes(run: &mut Simulator<'_>) -> Progress {
    let mut injector = run.injector();
    if !injector.has_changes_to_repeat() {
        injector.assess_changes();
        return Progress::Skipped("none is due");
    }

    injector.repeat_changes();
    Progress::UnderWay
}

fn begin_idle_period(run: &mut Simulator<'_>) -> Progress {
    let timeout = run.longest_election_timeout();
    let network = ideal::idle_network(run.world.scenario(), timeout);
    run.world.network_mut().set_baseline(network);

    let running = run.cluster.ids(SimNode::is_up).intersection(run.world.phases.healed);
    let nodes = running.intersection(run.members());
    let duration = timeout.saturating_mul(IDLE_TIMEOUTS);
    run.world.record(Event::NO_CAUSE, EventKind::Idle { nodes, duration });
    run.world.phases.idle_until = Some(run.world.now().saturating_add(duration));
    Progress::UnderWay
}

fn write_new_keys(run: &mut Simulator<'_>) -> Progress {
    run.ending.converged_index = highest_applied_index(run);
    for client in &mut run.clients {
        client.require(&mut run.world, true, Vec::new());
    }
    if let Some(client) = run.clients.first_mut() {
        client.repeat_failures(&mut run.world);
    }
    Progress::UnderWay
}

fn cut_power(run: &mut Simulator<'_>) -> Progress {
    if !run.world.effective_plan.allows_restarts() {
        return Progress::Skipped("the nodes cannot restart");
    }
    if !run.world.scenario().limits.final_power_failure {
        run.world.conclusions.mark_durability_unverified();
        run.ending.skip_to(Step::RunCheck);
        return Progress::Skipped("the scenario turns it off");
    }

    // If the recovered logs can prove durability, the nodes need not run again.
    if run.cluster.exposes_logs() && run.world.checker().can_verify_durability_from_logs() {
        run.ending.skip_to(Step::ReadDisks);
        return Progress::Skipped("the logs show every write");
    }

    // Otherwise, the clients must read the keys back, which takes a quorum.
    let healed = run.world.phases.healed;
    let can_serve = run.cluster.ids(|node| {
        node.is_intact() || node.lifecycle == NodeLifecycle::Up && healed.contains(node.id)
    });
    if !run.world.checker().membership().is_quorum(can_serve) {
        run.ending.has_abandoned_check = true;
        run.world.conclusions.mark_durability_unverified();
        run.ending.skip_to(Step::ReadDisks);
        return Progress::Skipped("no quorum is left");
    }

    for id in healed.difference(run.world.protected_nodes()).iter() {
        if run.cluster[id].is_up() {
            run.cluster[id].crash(&mut run.world, CrashMode::Power, None, BLACKOUT);
        }
    }

    let progress = begin_reads(run, &all_reads(run));
    if let Some(client) = run.clients.first_mut() {
        client.require_new_key(&mut run.world);
    }
    progress
}

fn read_disks(run: &mut Simulator<'_>) -> Progress {
    if !run.world.checker().can_check_disks() || !run.cluster.exposes_logs() {
        return Progress::Skipped("the nodes don't expose their logs");
    }

    run.cluster.read_disks(&mut run.world);
    Progress::Done
}
