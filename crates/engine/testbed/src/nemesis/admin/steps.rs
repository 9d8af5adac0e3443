use std::collections::VecDeque;

use squall_history::OpId;
use squall_system::{AdminRequest, ConfChange, Nanos, NodeSet, Refusal, Reply, Request, System};
use squall_trace::{Event, EventKind, FaultId};

use super::AdminOp;
use crate::checks::Liveness;
use crate::cluster::NodeLifecycle;
use crate::finding::LivenessFailure;
use crate::nemesis::members::{self, ClusterMembers};
use crate::nemesis::missed::MissReason;
use crate::nemesis::{self, Injector};
use crate::world::{ScheduledEvent, request_id};

/// The interval between attempts.
const RETRY: Nanos = 100_000_000;

/// The minimum number of attempts before an incomplete request counts as a liveness failure.
const ATTEMPTS_MIN: u32 = 8;

impl<S: System> Injector<'_, '_, S> {
    /// Starts a sequence of administrative requests, which share one deadline.
    pub(crate) fn begin_admin(
        &mut self,
        steps: Vec<AdminRequest>,
        fault: FaultId,
        duration: Nanos,
        cause: u64,
    ) {
        let deadline = self.world.now() + duration.max(RETRY);
        let roster = self.members();
        self.nemesis.admin.requested_voters.extend(members::voters_after_each(&steps, roster));
        self.begin_step(steps.into(), fault, deadline, cause);
    }

    fn begin_step(
        &mut self,
        mut steps: VecDeque<AdminRequest>,
        fault: FaultId,
        deadline: Nanos,
        cause: u64,
    ) {
        let admin = steps.pop_front().expect("at least one step remains");
        let index = self.nemesis.admin.operations.len();
        let id = OpId { client: 0, number: index as u64 + 1 };
        let cause =
            self.world.record(cause, EventKind::AdminInvoke { id, admin: Box::new(admin.clone()) });
        self.nemesis.admin.operations.push(AdminOp {
            admin,
            next: steps,
            fault,
            started_at: self.world.now(),
            deadline,
            attempt: 0,
            done: false,
            last_refusal: None,
            cause,
            hint: 0,
        });
        self.wake_admin(index);
    }

    pub(crate) fn wake_admin(&mut self, index: usize) {
        let now = self.world.now();
        let leader = self.cluster.leader();
        let op = &mut self.nemesis.admin.operations[index];
        if op.done {
            return;
        }
        if now >= op.deadline || !self.world.phases().is_fault_phase() {
            return self.end_admin(index, Some("gave up"), Event::NO_CAUSE);
        }
        let to = if op.hint > 0 { Some(std::mem::take(&mut op.hint)) } else { leader };
        for node in joiners(&self.nemesis.admin.operations[index].admin).iter() {
            if matches!(self.cluster[node].status(), NodeLifecycle::New | NodeLifecycle::Removed) {
                self.cluster.start(self.world, node, self.nemesis.admin.operations[index].cause);
            }
        }
        let op = &mut self.nemesis.admin.operations[index];
        if let Some(to) = to.filter(|&to| to <= self.cluster.len()) {
            op.attempt += 1;
            let (attempt, admin, cause) = (op.attempt, op.admin.clone(), op.cause);
            let number = index as u64 + 1;
            let id = OpId { client: 0, number };
            let cause = self.world.record(cause, EventKind::Attempt { id, to, attempt });
            self.world.send_request(
                0,
                to,
                request_id(0, number, attempt),
                Request::Admin(admin),
                cause,
            );
        }
        self.world.schedule(now + RETRY, ScheduledEvent::Admin { index });
    }

    pub(crate) fn handle_admin_reply(&mut self, number: u64, reply: Reply, cause: u64) {
        let index = number as usize - 1;
        let op = &mut self.nemesis.admin.operations[index];
        if op.done {
            return;
        }
        match reply {
            Reply::Ok { .. } => self.end_admin(index, None, cause),
            Reply::Failed(refusal @ Refusal::NotLeader { hint }) => {
                op.last_refusal = Some(refusal.name());
                op.hint = hint;
            }
            // Retrying cannot help. The change may be invalid because an earlier attempt already
            // applied it.
            Reply::Failed(refusal @ (Refusal::InvalidChange | Refusal::Unsupported)) => {
                op.last_refusal = Some(refusal.name());
                self.end_admin(index, Some(refusal.name()), cause);
            }
            Reply::Failed(refusal) => op.last_refusal = Some(refusal.name()),
            Reply::Unknown(_) => {}
        }
    }

    fn end_admin(&mut self, index: usize, error: Option<&'static str>, cause: u64) {
        let op = &mut self.nemesis.admin.operations[index];
        op.done = true;
        let (fault, deadline, repeated) = (op.fault, op.deadline, op.attempt > 1);
        let refused = op.last_refusal;
        let next = std::mem::take(&mut op.next);
        let id = OpId { client: 0, number: index as u64 + 1 };
        let kind = match error {
            None => EventKind::AdminDone { id },
            Some(error) => EventKind::AdminFailed { id, error: error.into() },
        };
        let cause = self.world.record(cause, kind);
        let may_be_done =
            error.is_none() || repeated && error == Some(Refusal::InvalidChange.name());
        if may_be_done && !next.is_empty() {
            return self.begin_step(next, fault, deadline, cause);
        }
        if !may_be_done {
            self.world.misses_mut().record(fault, MissReason::Incomplete(refused));
        }
        self.world.record(cause, EventKind::FaultEnd { fault, name: "admin".into() });
    }

    /// Returns a failure if a request that `quorum` could have completed has been pending for at
    /// least `bound`.
    pub(crate) fn overdue_change(&self, quorum: NodeSet, bound: Nanos) -> Option<LivenessFailure> {
        let roster = self.members();
        let mut operations = self.nemesis.admin.operations.iter().zip(1..);
        let (op, number) = operations.find(|(op, _)| {
            let is_overdue = !op.done && op.started_at + bound <= self.world.now();
            is_overdue && op.attempt >= ATTEMPTS_MIN && is_possible(&op.admin, quorum, roster)
        })?;
        let kind = match op.admin {
            AdminRequest::Transfer { .. } => Liveness::NoTransfer,
            AdminRequest::Reconfigure { .. } => Liveness::NoMemberChange,
        };
        let refused =
            op.last_refusal.map_or(String::new(), |reason| format!(" (last response: {reason})"));
        let (what, begun) =
            (nemesis::describe_admin(&op.admin), squall_trace::text::time(op.started_at));
        let message = format!("the request \"{what}\" has been pending since {begun}{refused}");
        Some(
            LivenessFailure::new(kind, message)
                .since(Some(op.cause))
                .with_op(OpId { client: 0, number }),
        )
    }

    /// Returns the membership as seen by the leader or, without one, by the most up-to-date running
    /// node.
    pub(crate) fn members(&self) -> ClusterMembers {
        let views = self.cluster.iter().filter_map(|node| {
            let view = node.system()?.status();
            Some((node.is_leader(), view.term, view.applied, view))
        });
        let best = views.max_by_key(|&(leads, term, applied, _)| (leads, term, applied));
        let view = best.map(|(.., view)| view).unwrap_or_default();
        let members = view.voters.union(view.learners).union(view.outgoing);
        // A removed node will exit even if it is still running, so it can only rejoin if the system
        // supports restarts.
        let restarts = self.world.effective_plan().allows_restarts();
        let may_join =
            |status| status == NodeLifecycle::New || restarts && status != NodeLifecycle::Halted;
        ClusterMembers {
            voters: view.voters,
            learners: view.learners,
            non_members: self.cluster.ids(|node| may_join(node.status())).difference(members),
            leader: self.cluster.leader().unwrap_or(0),
        }
    }
}

/// Returns `true` if the nodes in `quorum` are sufficient to complete the request.
fn is_possible(admin: &AdminRequest, quorum: NodeSet, roster: ClusterMembers) -> bool {
    match admin {
        // Leadership cannot be transferred to the current leader.
        AdminRequest::Transfer { to } => {
            *to != roster.leader && roster.voters.contains(*to) && quorum.contains(*to)
        }
        AdminRequest::Reconfigure { .. } => {
            let mut after =
                members::voters_after_each(std::slice::from_ref(admin), roster).into_iter();
            after.all(|voters| voters.has_majority_in(quorum))
        }
    }
}

/// Returns the nodes that the request adds as voters or learners.
fn joiners(admin: &AdminRequest) -> NodeSet {
    let AdminRequest::Reconfigure { changes, .. } = admin else { return NodeSet::EMPTY };
    let joins = changes.iter().filter(|change| !matches!(change, ConfChange::Remove(_)));
    joins.map(|change| change.node()).collect()
}
