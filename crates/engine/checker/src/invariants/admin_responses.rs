//! Admin operations that report success have really taken effect (Raft §6; thesis §3.10, §4.3).
//!
//! * If a membership change succeeds, then at some point between the request and the response a
//!   non-joint configuration that includes the change was in effect. It doesn't matter who made the
//!   change, or whether it was already in effect when the request was sent.
//! * If a leadership transfer succeeds, then the target either was already leader or became leader
//!   in a term later than the one in which the transfer began. The same is required when a node
//!   reports that a transfer it started has completed.
//!
//! Failed operations aren't checked, and a later change may undo a successful one.
//! [`super::config_safety`] checks that the individual steps were safe.

use squall_history::OpId;
use squall_system::{AdminRequest, ConfChange, NodeId, RaftEvent, RaftTerm, Role};

use crate::configuration::Configuration;
use crate::per_node::PerNode;
use crate::replica::Replica;
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// successful membership changes and transfers took effect (thesis §3.10, §4.3)
    AdminResponses needs AdminDone {
        /// a leadership transfer reported success, but the target did not become leader
        NotMoved = "not-moved" from [ROLE, TRANSFER],
        /// a membership change reported success, but it never took effect
        NotApplied = "not-applied" from [CONF_INDEX],
        /// a membership change reported success while the configuration was still joint
        StillJoint = "still-joint" from [CONF_INDEX],
    }
}

/// An admin operation that has not completed yet.
#[derive(Debug)]
struct PendingAdminOp {
    id: OpId,
    /// The sequence number of the event that invoked the operation.
    seq: u64,
    goal: Goal,
}

/// The requested outcome of an admin operation, and the progress observed so far.
#[derive(Debug)]
enum Goal {
    Change {
        changes: Vec<ConfChange>,
        /// The log index of the latest configuration at the time of the request. Only
        /// configurations with a higher index count as progress.
        base: Option<u64>,
        /// Whether a configuration that includes the requested changes has been in effect at some
        /// point.
        met: bool,
        /// The newest configuration since the request, with the node that first reported it and
        /// the sequence number of that event.
        newest: Option<(Configuration, (NodeId, u64))>,
    },
    Transfer {
        to: NodeId,
        /// The earliest term in which a node started a transfer to this target.
        term: Option<u64>,
        /// Whether the target was leader at the time of the request, or has become leader since.
        led: bool,
    },
}

/// Tracks pending admin operations, leaders and transfers in progress.
#[derive(Debug, Default)]
pub(crate) struct AdminAnswers {
    /// The pending operations. There are few enough for a linear search.
    open: Vec<PendingAdminOp>,
    /// The highest term in which each node was leader.
    last_leader_term: PerNode<u64>,
    /// For each node that is transferring its leadership, the term in which the transfer started
    /// and the sequence number of its start event.
    transfers_in_progress: PerNode<Option<(u64, u64)>>,
    /// Whether each node restarted in a term that it led, and has not reported a role since. Some
    /// systems remain leader across a restart.
    may_have_resumed: PerNode<bool>,
}

impl AdminAnswers {
    /// Discards the record of any leadership transfer that the restarting node had in progress.
    pub(crate) fn start(&mut self, node: NodeId) {
        self.transfers_in_progress[node] = None;
        self.may_have_resumed[node] = false;
    }

    /// Records the invocation of an admin operation. `configuration` is the latest committed
    /// configuration.
    pub(crate) fn on_invoke(
        &mut self,
        (seq, id): (u64, OpId),
        admin: &AdminRequest,
        configuration: &Configuration,
        replicas: &PerNode<Replica>,
    ) {
        let goal = match admin {
            AdminRequest::Reconfigure { changes, .. } => Goal::Change {
                changes: changes.clone(),
                base: configuration.index,
                met: includes_changes(configuration, changes),
                newest: None,
            },
            AdminRequest::Transfer { to } => {
                let target = &replicas[*to];
                let led =
                    target.live && (target.role == Role::Leader || self.may_have_resumed[*to]);
                Goal::Transfer { to: *to, term: None, led }
            }
        };
        self.open.push(PendingAdminOp { id, seq, goal });
    }

    /// Forgets an admin operation that has failed.
    pub(crate) fn on_failure(&mut self, id: OpId) {
        self.open.retain(|open| open.id != id);
    }

    /// Checks an admin operation that has succeeded.
    pub(crate) fn on_success(&mut self, seq: u64, id: OpId, violations: &mut ViolationLog) {
        let Some(place) = self.open.iter().position(|open| open.id == id) else { return };
        let open = self.open.swap_remove(place);

        match open.goal {
            Goal::Change { met: false, newest, .. } => {
                report_change_not_applied(&open, newest, seq, violations);
            }
            Goal::Transfer { to, term, led: false } => {
                let best = self.last_leader_term[to];
                if term.is_none_or(|term| best <= term) {
                    let message = format!(
                        "a leadership transfer to n{to} was reported as successful, but {}",
                        describe_last_leadership(to, best)
                    );
                    let evidence = [(to, open.seq), (0, seq)];
                    violations.report_for_op(id, Kind::NotMoved, &evidence, message);
                }
            }
            _ => {}
        }
    }

    /// Updates the pending admin operations with a Raft event, and checks any transfer that it
    /// reports as complete. `replica` must already have been updated with the event.
    pub(crate) fn observe(
        &mut self,
        event: NodeEvent<'_>,
        replica: &Replica,
        violations: &mut ViolationLog,
    ) {
        match *event.raft_event {
            RaftEvent::Role { role, term, .. } => {
                self.may_have_resumed[event.node] = false;
                if role == Role::Leader {
                    self.on_elected(event.node, term);
                }
            }
            RaftEvent::Recovered { term: Some(term @ 1..), .. }
                if term == self.last_leader_term[event.node] =>
            {
                self.may_have_resumed[event.node] = true;
                self.on_elected(event.node, term);
            }
            RaftEvent::Transfer { to } => self.on_transfer_started(event, to, replica.term),
            RaftEvent::TransferEnded { to, moved } => {
                let begun = self.transfers_in_progress[event.node].take();
                if moved && let Some(begun) = begun {
                    self.check_transfer_completed(event, to, begun, violations);
                }
            }
            _ => {}
        }
    }

    /// Updates the pending membership changes with a committed configuration. `report` is the node
    /// and the sequence number of the event that reported it.
    pub(crate) fn on_configuration(&mut self, report: (NodeId, u64), new: &Configuration) {
        for open in &mut self.open {
            let Goal::Change { changes, base, met, newest } = &mut open.goal else { continue };
            if new.index > *base {
                *met |= includes_changes(new, changes);
                if newest.is_none_or(|(known, _)| known.index < new.index) {
                    *newest = Some((*new, report));
                }
            }
        }
    }

    fn on_elected(&mut self, node: NodeId, term: u64) {
        let best = &mut self.last_leader_term[node];
        *best = term.max(*best);
        for open in &mut self.open {
            if let Goal::Transfer { to, led, .. } = &mut open.goal {
                *led |= *to == node;
            }
        }
    }

    fn on_transfer_started(&mut self, event: NodeEvent<'_>, target: NodeId, now: u64) {
        self.transfers_in_progress[event.node] = Some((now, event.seq));
        for open in &mut self.open {
            if let Goal::Transfer { to, term, .. } = &mut open.goal
                && *to == target
            {
                *term = Some(term.map_or(now, |term| term.min(now)));
            }
        }
    }

    /// Checks a node's report that its leadership transfer succeeded: the target must have become
    /// leader in a later term.
    fn check_transfer_completed(
        &self,
        event: NodeEvent<'_>,
        to: NodeId,
        (term, seq): (u64, u64),
        violations: &mut ViolationLog,
    ) {
        let best = self.last_leader_term[to];
        if best <= term {
            let message = format!(
                "n{} reported that its leadership transfer to n{to} in term {term} succeeded, \
                 but {}",
                event.node,
                describe_last_leadership(to, best),
                term = RaftTerm(term)
            );
            violations.report(
                Kind::NotMoved,
                &[(event.node, seq), (to, event.seq), (event.node, event.seq)],
                message,
            );
        }
    }
}

fn report_change_not_applied(
    open: &PendingAdminOp,
    newest: Option<(Configuration, (NodeId, u64))>,
    seq: u64,
    violations: &mut ViolationLog,
) {
    let requested = (0, open.seq);
    let done = (0, seq);
    let prefix = "a membership change was reported as successful";

    let Some((configuration, adopted)) = newest else {
        let message =
            format!("{prefix}, but no node had adopted a committed configuration that includes it");
        return violations.report_for_op(open.id, Kind::NotApplied, &[requested, done], message);
    };

    let (kind, problem) = if configuration.outgoing.is_empty() {
        (Kind::NotApplied, "doesn't include it")
    } else {
        (Kind::StillJoint, "is still joint")
    };
    let index = configuration.index.expect("a committed configuration has an index");
    let message = format!(
        "{prefix}, but the newest committed configuration {problem} (index {index}; {configuration})"
    );
    violations.report_for_op(open.id, kind, &[requested, adopted, done], message);
}

/// Describes the last term in which `node` was leader, for a violation message.
fn describe_last_leadership(node: NodeId, term: u64) -> String {
    if term == 0 {
        format!("n{node} was never leader")
    } else {
        format!("n{node} has not been leader since term {term}", term = RaftTerm(term))
    }
}

/// Returns `true` if `configuration` is not joint and reflects all of `changes`.
fn includes_changes(configuration: &Configuration, changes: &[ConfChange]) -> bool {
    let Configuration { voters, outgoing, learners, .. } = configuration;
    outgoing.is_empty()
        && changes.iter().all(|change| match *change {
            ConfChange::AddVoter(id) => voters.contains(id),
            ConfChange::AddLearner(id) => learners.contains(id),
            ConfChange::Remove(id) => !voters.contains(id) && !learners.contains(id),
        })
}
