//! Membership changes and leadership transfers.
//!
//! The nemesis acts as an operator with client id 0. It sends each request to the leader and
//! retries until the request succeeds, is rejected as invalid, or runs out of time. Nodes that are
//! about to join are started first.
//!
//! The health check repeats the changes whose outcome is still unknown, without a deadline.

use std::collections::VecDeque;

use squall_checker::liveness::Liveness;
use squall_history::OpId;
use squall_scenario::{JoinAs, MemberChangeKind, Membership, Reconfigure, Transfer};
use squall_system::server_contract::Replacement;
use squall_system::{AdminRequest, ConfChange, Nanos, NodeId, NodeSet, Refusal, Reply, Request};
use squall_trace::{Event, EventKind, FaultDetail, HealthCheck, HealthResult, Violation};

use super::{Inject, Injection, Injector, StartResult, members};
use crate::cluster::NodeLifecycle;
use crate::nemesis::members::ClusterMembers;
use crate::plan::{self, FaultNumber};
use crate::recorder::conditions::Action;
use crate::recorder::missed::MissReason;
use crate::world::phase::Phase;
use crate::world::{ScheduledEvent, request_id};

/// The interval between attempts.
const RETRY: Nanos = 100_000_000;

/// The least that this interval can be, as a multiple of the clients' backoff.
const ADMIN_BACKOFFS: u64 = 5;

/// The reply for an error response whose meaning the host doesn't know.
///
/// Many servers respond with an error if a membership change has already been made, as by an earlier
/// attempt that timed out. Such a response therefore doesn't show that the change is stuck.
pub const UNRECOGNIZED_ERROR: Reply = Reply::Unknown("error response");

/// The number of [`UNRECOGNIZED_ERROR`]s after which a repeated change may be a duplicate.
/// Fewer may all have come from followers.
const MAX_UNRECOGNIZED_ERRORS: u32 = 8;

/// The error of a request that a forced membership has made obsolete.
const CANCELLED: &str = "cancelled";

/// The treatment of unfinished requests during a probe.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum ProbeMode {
    /// The requests time out with the fault phase.
    #[default]
    Expire,
    /// The requests stay unfinished, but are not retried.
    Suspend,
    /// The requests are retried until they succeed, if the healed nodes can complete them.
    Retry,
}

/// The reason for an administrative request.
#[derive(Clone, Copy)]
pub(super) enum Origin {
    Fault(FaultNumber),
    /// The [replacement](super::replacement) of this node.
    Replacement(NodeId),
    /// The health check, which adds this node or repeats a change of it.
    HealthCheck(NodeId),
}

/// An administrative request and its retry state.
struct AdminOp {
    admin: AdminRequest,
    /// The requests to send after this one succeeds.
    next: VecDeque<AdminRequest>,
    origin: Origin,
    /// Whether the request makes a learner a voter.
    promotes: bool,
    /// The time at which the request was first issued.
    started_at: Nanos,
    deadline: Nanos,
    attempt: u32,
    done: bool,
    /// Whether the run would be inconclusive if the request timed out, and no probe has tested it.
    needs_probe: bool,
    /// The name of the most recent error with which a node rejected the request.
    last_refusal: Option<&'static str>,
    /// The number of recent replies to retries that were [`UNRECOGNIZED_ERROR`].
    unrecognized_errors: u32,
    cause: u64,
    /// The node for the next attempt, or 0 to use the current leader.
    hint: NodeId,
}

/// All administrative requests that the nemesis has issued.
#[derive(Default)]
pub(super) struct AdminRequests {
    operations: Vec<AdminOp>,
    probe_mode: ProbeMode,
    /// The voters of every configuration requested so far. Requests that timed out are included,
    /// because they can still take effect.
    pub(super) requested_voters: Vec<NodeSet>,
}

impl AdminRequests {
    /// Returns the request that was issued with this `id`.
    pub(super) fn request(&self, id: OpId) -> &AdminRequest {
        &self.operations[id.number as usize - 1].admin
    }
}

impl Injector<'_, '_> {
    /// Issues the first of `steps`. The others follow, one at a time, as each succeeds.
    pub(super) fn begin_step(
        &mut self,
        mut steps: VecDeque<AdminRequest>,
        origin: Origin,
        deadline: Nanos,
        cause: u64,
    ) {
        let admin = steps.pop_front().expect("at least one step remains");
        let index = self.nemesis.admin.operations.len();
        let id = OpId { client: 0, number: index as u64 + 1 };
        let cause =
            self.world.record(cause, EventKind::AdminInvoke { id, admin: Box::new(admin.clone()) });

        if let Origin::Replacement(node) = origin
            && joiners(&admin).contains(node)
        {
            self.cluster[node].renew(self.world, Replacement::Rejoin);
            self.cluster[node].lifecycle = NodeLifecycle::New;
        }

        let learners = self.world.checker().membership().learners;
        let promotes = matches!(&admin, AdminRequest::Reconfigure { changes, .. }
            if learners.iter().any(|node| changes.contains(&ConfChange::AddVoter(node))));
        let needs_probe =
            matches!(origin, Origin::Fault(fault) if !plan::fault(self.world.plan, fault).optional);
        self.nemesis.admin.operations.push(AdminOp {
            admin,
            next: steps,
            origin,
            promotes,
            started_at: self.world.now(),
            deadline,
            attempt: 0,
            done: false,
            needs_probe,
            last_refusal: None,
            unrecognized_errors: 0,
            cause,
            hint: 0,
        });
        self.wake_admin(index);
    }

    /// Sends the request at `index` and schedules its next attempt, or gives up on it.
    pub(crate) fn wake_admin(&mut self, index: usize) {
        let now = self.world.now();
        let op = &self.nemesis.admin.operations[index];
        if op.done {
            return;
        }

        let is_over = match (self.world.phases.phase(), self.nemesis.admin.probe_mode, op.origin) {
            (Phase::Faults, ..) => now >= op.deadline,
            (Phase::Probe, ProbeMode::Suspend, _) | (Phase::Probe, _, Origin::Replacement(_)) => {
                return self.world.schedule(now + RETRY, ScheduledEvent::Admin { index });
            }
            (Phase::Probe, ProbeMode::Retry, _) => {
                // A system may decline to change its membership while a member is unreachable.
                let is_declined = op.last_refusal == Some(Refusal::Overloaded.name())
                    && !self.members().voters.difference(self.world.phases.healed).is_empty();
                is_declined || op.unrecognized_errors > 0 || !self.is_possible(&op.admin)
            }
            (Phase::Recovery, _, Origin::Replacement(node)) => {
                // If an earlier attempt has added the node, it becomes ready.
                let may_be_done = op.unrecognized_errors > 0
                    && joiners(&op.admin).iter().all(|joiner| self.is_ready(joiner));
                may_be_done || !self.must_accept_replacement(node)
            }
            (Phase::FinalReads | Phase::FinalWrites, _, Origin::HealthCheck(_)) => {
                let may_be_done = op.unrecognized_errors >= MAX_UNRECOGNIZED_ERRORS
                    && joiners(&op.admin).iter().all(|node| self.is_ready(node));
                may_be_done || !self.must_accept_changes()
            }
            _ => true,
        };
        if is_over {
            return self.end_admin(index, Some("timeout"), Event::NO_CAUSE);
        }

        self.attempt_admin(index);
        let retry = RETRY.max(ADMIN_BACKOFFS * self.world.backoff());
        self.world.schedule(now + retry, ScheduledEvent::Admin { index });
    }

    /// Starts the nodes that the request at `index` adds, and sends it to the presumed leader, if
    /// there is one.
    fn attempt_admin(&mut self, index: usize) {
        let op = &mut self.nemesis.admin.operations[index];
        let to = match std::mem::take(&mut op.hint) {
            // The presumed leader may be the node that has left, so the voters get every other attempt.
            0 if matches!(op.origin, Origin::HealthCheck(_))
                && (op.attempt % 2 == 1 || self.cluster.leader().is_none()) =>
            {
                let voters = self.world.checker().membership().voters;
                voters.iter().nth(op.attempt as usize / 2 % voters.len().max(1))
            }
            0 => self.cluster.leader_of(self.world.phases.healed).or(self.cluster.leader()),
            hint => Some(hint),
        };

        for node in joiners(&op.admin).iter() {
            if matches!(self.cluster[node].lifecycle, NodeLifecycle::New | NodeLifecycle::Removed) {
                self.cluster.start(self.world, node, op.cause);
            }
        }

        // A hint may name a node that doesn't exist.
        let Some(to) = to.filter(|&to| to <= self.cluster.len()) else { return };
        op.attempt += 1;
        let attempt = op.attempt;
        let id = OpId { client: 0, number: index as u64 + 1 };
        let cause = self.world.record(op.cause, EventKind::Attempt { id, to, attempt });

        let request = Request::Admin(op.admin.clone());
        self.world.send_request(0, to, request_id(0, id.number, attempt), request, cause);
    }

    pub(crate) fn handle_admin_reply(&mut self, number: u64, reply: Reply, cause: u64) {
        let index = number as usize - 1;
        let op = &mut self.nemesis.admin.operations[index];
        if op.done {
            return;
        }

        let may_be_duplicate = op.attempt > 1 && reply == UNRECOGNIZED_ERROR;
        match op.origin {
            _ if may_be_duplicate => op.unrecognized_errors += 1,
            // A repetition also goes to followers, which may refuse what the leader calls a duplicate.
            Origin::HealthCheck(_) => {}
            _ => op.unrecognized_errors = 0,
        }

        if let Reply::Failed(refusal) = reply {
            op.last_refusal = Some(refusal.name());
        }
        match reply {
            Reply::Ok { .. } => self.end_admin(index, None, cause),
            Reply::Failed(Refusal::NotLeader { hint }) => op.hint = hint,
            // Retrying cannot help. The change may be invalid because an earlier attempt already
            // applied it.
            Reply::Failed(refusal @ (Refusal::InvalidChange | Refusal::Unsupported)) => {
                self.end_admin(index, Some(refusal.name()), cause);
            }
            Reply::Failed(_) | Reply::Unknown(_) => {}
        }
    }

    fn end_admin(&mut self, index: usize, error: Option<&'static str>, cause: u64) {
        let op = &mut self.nemesis.admin.operations[index];
        op.done = true;
        let AdminOp { origin, promotes, deadline, attempt, last_refusal, .. } = *op;
        let next = std::mem::take(&mut op.next);

        let id = OpId { client: 0, number: index as u64 + 1 };
        let kind = match error {
            None => EventKind::AdminDone { id },
            Some(error) => EventKind::AdminFailed { id, error: error.into() },
        };
        let cause = self.world.record(cause, kind);

        // A repair may take several changes in a row, and each of them may be slow.
        if error.is_none() {
            let now = self.world.now();
            self.world.deadline.record_progress(now);
        }

        self.world.counters_mut().promotions += u64::from(promotes && error.is_none());

        // A retry may be invalid because an earlier attempt has already made the change. A cluster
        // may also have removed a lost node by itself.
        let may_be_redundant = attempt > 1 || matches!(origin, Origin::Replacement(_));
        let may_be_done =
            error.is_none() || may_be_redundant && error == Some(Refusal::InvalidChange.name());
        if may_be_done && !next.is_empty() {
            return self.begin_step(next, origin, deadline, cause);
        }

        let fault = match origin {
            Origin::Fault(fault) => fault,
            Origin::HealthCheck(_) => return,
            Origin::Replacement(node) => {
                self.world.counters_mut().replacements += u64::from(may_be_done);
                if !next.is_empty() && error != Some(CANCELLED) {
                    self.keep_down(node, "its removal was not confirmed");
                }
                return;
            }
        };
        if may_be_done {
            self.world.misses_mut().confirm(fault);
        } else {
            let reason = last_refusal.map_or(MissReason::Incomplete, MissReason::Refused);
            self.world.misses_mut().record(fault, reason);
        }
        self.world.record_fault_end(cause, fault);
    }

    /// Returns whether any membership change has been requested.
    pub(crate) fn has_requested_change(&self) -> bool {
        let mut operations = self.nemesis.admin.operations.iter();
        operations.any(|op| matches!(op.admin, AdminRequest::Reconfigure { .. }))
    }

    /// Returns whether the healed cluster must complete the unfinished changes. It may decline them
    /// while a node that is meant to be a member is lost.
    fn must_accept_changes(&self) -> bool {
        let membership = self.world.checker().membership();
        let able = self.cluster.intact(self.world).intersection(self.world.phases.healed);

        let mut staying = membership.voters.union(membership.learners);
        for change in self.world.roster().unfinished_changes() {
            match change {
                ConfChange::Remove(node) => staying.remove(node),
                ConfChange::AddVoter(node) | ConfChange::AddLearner(node) => staying.insert(node),
            }
        }
        !membership.voters.intersection(staying).is_empty()
            && membership.is_quorum(able)
            && staying.difference(able).is_empty()
    }

    /// Returns whether the healed cluster has yet to confirm a membership change, and must do so.
    pub(crate) fn has_changes_to_repeat(&self) -> bool {
        !self.world.roster().unfinished_changes().is_empty() && self.must_accept_changes()
    }

    /// Repeats the unfinished membership changes. Any of them may be blocking the others, so none
    /// waits for its turn.
    pub(crate) fn repeat_changes(&mut self) {
        let changes = self.world.roster().unfinished_changes();
        self.cancel_requests();
        for change in changes {
            let steps = members::one_at_a_time(&[change], false).into();
            self.begin_step(steps, Origin::HealthCheck(change.node()), Nanos::MAX, Event::NO_CAUSE);
        }
    }

    /// Returns whether the healed cluster has no change in doubt, and no reason to decline another.
    pub(crate) fn must_accept_new_member(&self) -> bool {
        self.world.roster().unfinished_changes().is_empty() && self.must_accept_changes()
    }

    /// Makes the spare `node` a voter, directly or as a learner first. The requests have no deadline.
    pub(crate) fn add_member(&mut self, node: NodeId, join: JoinAs) {
        let changes = match join {
            JoinAs::Learner => &[ConfChange::AddLearner(node), ConfChange::AddVoter(node)][..],
            JoinAs::Voter | JoinAs::Never => &[ConfChange::AddVoter(node)],
        };
        let steps = members::one_at_a_time(changes, false).into();
        self.begin_step(steps, Origin::HealthCheck(node), Nanos::MAX, Event::NO_CAUSE);
    }

    /// Notes the outcome of the membership changes, now that none is left to repeat.
    pub(crate) fn assess_changes(&mut self) {
        let changes = self.world.roster().unfinished_changes();
        let outcome = if !self.has_requested_change() {
            HealthResult::NoChange
        } else if changes.is_empty() {
            HealthResult::Met
        } else if self.must_accept_changes() {
            HealthResult::Unconfirmed
        } else {
            HealthResult::LostMember
        };

        let nodes = changes.iter().map(|change| change.node()).collect();
        self.world.conclusions.assess(HealthCheck::Membership, outcome, nodes);
    }

    /// Returns a violation if the healed cluster has yet to complete a change of the health check or a
    /// replacement.
    pub(crate) fn unfinished_change(&self) -> Option<Violation> {
        let repeated = self.oldest_pending(|origin| matches!(origin, Origin::HealthCheck(_)));
        repeated.or_else(|| self.unfinished_replacement())
    }

    /// Gives up on all unfinished requests.
    pub(super) fn cancel_requests(&mut self) {
        for index in 0..self.nemesis.admin.operations.len() {
            if !self.nemesis.admin.operations[index].done {
                self.end_admin(index, Some(CANCELLED), Event::NO_CAUSE);
            }
        }
    }

    /// Returns whether a script is still under way whose faults [follow](squall_scenario::ScriptedFault::follows_request)
    /// its requests. Each request may take as long as `patience`.
    pub(crate) fn is_following_requests(&self, patience: Nanos) -> bool {
        let now = self.world.now();
        let has_pending_request = self.nemesis.admin.operations.iter().any(|op| {
            !op.done && matches!(op.origin, Origin::Fault(_)) && now - op.started_at < patience
        });

        let planned = (1..).zip(&self.world.plan.faults);
        planned.filter(|(_, fault)| fault.follows_request()).any(|(number, fault)| {
            let delay = fault.when.as_ref().map_or(0, |when| when.after);
            let trigger = self.world.triggering_event(Action::StartFault(number));
            has_pending_request || trigger.is_some_and(|event| now <= event.at + delay)
        })
    }

    /// Returns `true`, once for each request, if a required request will time out by the time `at`.
    pub(crate) fn take_expiring_request(&mut self, at: Nanos) -> bool {
        let end = self.world.scenario().limits.duration;
        let operations = self.nemesis.admin.operations.iter_mut();
        let mut expiring = operations.filter(|op| !op.done && op.deadline.min(end) <= at);
        expiring.any(|op| std::mem::take(&mut op.needs_probe))
    }

    /// Keeps the unfinished requests from being retried or timing out, because a probe is starting.
    pub(crate) fn suspend_requests(&mut self) {
        self.nemesis.admin.probe_mode = ProbeMode::Suspend;
    }

    /// Retries the suspended requests, if any.
    pub(crate) fn resume_requests(&mut self) {
        if self.nemesis.admin.probe_mode == ProbeMode::Suspend {
            self.nemesis.admin.probe_mode = ProbeMode::Retry;
        }
    }

    /// Returns a violation for the oldest request that the probe is still retrying.
    pub(crate) fn unfinished_request(&self) -> Option<Violation> {
        let is_retrying = self.nemesis.admin.probe_mode == ProbeMode::Retry;
        self.oldest_pending(|origin| is_retrying && matches!(origin, Origin::Fault(_)))
    }

    /// Returns a violation for the unfinished request of a replacement, if there is one.
    pub(super) fn pending_replacement(&self) -> Option<Violation> {
        self.oldest_pending(|origin| matches!(origin, Origin::Replacement(_)))
    }

    fn oldest_pending(&self, is_wanted: impl Fn(Origin) -> bool) -> Option<Violation> {
        let mut operations = self.nemesis.admin.operations.iter().zip(1..);
        let (op, number) = operations.find(|(op, _)| !op.done && is_wanted(op.origin))?;

        let kind = match op.admin {
            AdminRequest::Transfer { .. } => Liveness::NoTransfer,
            AdminRequest::Reconfigure { .. } => Liveness::NoMemberChange,
        };
        let last_refusal =
            op.last_refusal.map_or(String::new(), |reason| format!(" (last response: {reason})"));
        let what = describe_admin_request(&op.admin);
        let since = squall_trace::text::format_time(op.started_at);
        let message =
            format!("the request \"{what}\" has been pending since {since}{last_refusal}");
        let nodes = match op.origin {
            Origin::HealthCheck(node) => vec![node],
            Origin::Fault(_) | Origin::Replacement(_) => Vec::new(),
        };
        Some(Violation {
            nodes,
            ops: vec![OpId { client: 0, number }],
            ..Violation::new(kind, message)
        })
    }

    /// Returns `true` if the healed nodes are sufficient to complete the request.
    fn is_possible(&self, admin: &AdminRequest) -> bool {
        let mut able = self.cluster.intact(self.world).intersection(self.world.phases.healed);
        let current = self.members();

        // An unhealed leader that reaches a majority stays in office, and can't involve the others.
        if current.leader != 0 {
            let peers = self.peers_of(current.leader);
            if current.voters.has_majority_in(peers) {
                able = able.intersection(peers);
            }
        }

        let after = members::voters_after_each(std::slice::from_ref(admin), current);
        let is_valid = match admin {
            // Leadership cannot be transferred to the current leader.
            AdminRequest::Transfer { to } => {
                *to != current.leader && current.voters.intersection(able).contains(*to)
            }
            AdminRequest::Reconfigure { .. } => {
                after.iter().all(|voters| !voters.is_empty() && voters.has_majority_in(able))
            }
        };

        // Requests are only sent to a known leader.
        is_valid && joiners(admin).difference(able).is_empty() && self.cluster.reports_roles()
    }

    /// Returns `node` and the nodes with which it can exchange messages.
    fn peers_of(&self, node: NodeId) -> NodeSet {
        self.cluster.ids(|peer| peer.id == node || self.world.is_connected(node, peer.id))
    }

    /// Returns the cluster membership according to the leader. If there is no leader, the most
    /// up-to-date running node is used.
    pub(crate) fn members(&self) -> ClusterMembers {
        let views = self.cluster.iter().filter_map(|node| {
            let view = node.status()?;
            Some((node.is_leader(), view.term, view.applied, view))
        });
        let best = views.max_by_key(|&(leads, term, applied, _)| (leads, term, applied));
        let mut view = best.map(|(.., view)| view).unwrap_or_default();

        if view.voters.is_empty() && self.cluster.leader().is_some() {
            // The system doesn't include its configuration in its status.
            let known = self.world.checker().membership();
            view.voters = known.voters;
            view.learners = known.learners;
            view.outgoing = known.outgoing.union(known.uncertain);
        }
        let members = view.voters.union(view.learners).union(view.outgoing);

        // A removed node will exit even if it is still running, so it can only rejoin if the system
        // supports restarts.
        let plan = self.world.effective_plan;
        let restarts = plan.allows_restarts() && plan.contract.allows_rejoining;
        let may_join =
            |status| status == NodeLifecycle::New || restarts && status != NodeLifecycle::Halted;

        ClusterMembers {
            voters: view.voters,
            learners: view.learners,
            non_members: self.cluster.ids(|node| may_join(node.lifecycle)).difference(members),
            leader: self.cluster.leader().unwrap_or(0),
        }
    }

    /// Records the start of a membership change or leadership transfer, and begins sending its
    /// administrative requests.
    fn request_changes(
        &mut self,
        injection: &Injection,
        steps: Vec<AdminRequest>,
        kind: &'static str,
    ) {
        let detail = FaultDetail::for_admin_ops(kind, &steps);
        let cause = self.fault_started(injection.number, detail);
        // All steps share one deadline.
        let deadline = self.world.now() + injection.duration.max(RETRY);

        let voters = members::voters_after_each(&steps, self.members());
        self.nemesis.admin.requested_voters.extend(voters);
        self.begin_step(steps.into(), Origin::Fault(injection.number), deadline, cause);
    }
}

/// Returns the nodes that the request adds as voters or learners.
fn joiners(admin: &AdminRequest) -> NodeSet {
    let AdminRequest::Reconfigure { changes, .. } = admin else { return NodeSet::EMPTY };
    let joins = changes.iter().filter(|change| !matches!(change, ConfChange::Remove(_)));
    joins.map(|change| change.node()).collect()
}

impl Inject for Reconfigure {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        let changes = self.changes.clone();
        let request = AdminRequest::Reconfigure { changes, transition: self.transition };
        injector.request_changes(injection, vec![request], "");
        Ok(())
    }
}

impl Inject for Transfer {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        injector.request_changes(injection, vec![AdminRequest::Transfer { to: self.to }], "");
        Ok(())
    }
}

impl Inject for Membership {
    fn begin(&self, injector: &mut Injector<'_, '_>, injection: &mut Injection) -> StartResult {
        if self.change.kind == MemberChangeKind::Demote
            && !injector.world.contract().allows_demotion
        {
            return Err(MissReason::NoChange);
        }

        // Leave an unused spare for the join at the end of the run.
        let mut members = injector.members();
        if injector.world.scenario().limits.join != JoinAs::Never {
            let unused = injector.cluster.ids(|node| node.lifecycle == NodeLifecycle::New);
            if let Some(reserved) = unused.intersection(members.non_members).iter().last() {
                members.non_members.remove(reserved);
            }
        }
        let steps = members::admin_requests_for(&self.change, members);

        // A sensible operator doesn't request a configuration whose majority depends on nodes that
        // lost data.
        let intact = injector.intact_nodes_except(0);
        let mut voters = members::voters_after_each(&steps, members).into_iter();
        if steps.is_empty() || !voters.all(|voters| voters.has_majority_in(intact)) {
            return Err(MissReason::NoChange);
        }

        injector.request_changes(injection, steps, self.change.kind.name());
        Ok(())
    }
}

/// Describes an administrative request in words, such as `add voter n4, remove n1`.
#[must_use]
pub fn describe_admin_request(admin: &AdminRequest) -> String {
    match admin {
        AdminRequest::Transfer { to } => format!("transfer leadership to n{to}"),
        AdminRequest::Reconfigure { changes, .. } => changes
            .iter()
            .map(|change| match change {
                ConfChange::AddVoter(id) => format!("add voter n{id}"),
                ConfChange::AddLearner(id) => format!("add learner n{id}"),
                ConfChange::Remove(id) => format!("remove n{id}"),
            })
            .collect::<Vec<_>>()
            .join(", "),
    }
}
