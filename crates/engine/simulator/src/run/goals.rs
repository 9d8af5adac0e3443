//! The goals that a healed cluster must reach, according to the status that its nodes report.
//!
//! The function for each goal returns the violation to report if the cluster stays as it is, or
//! `None` if the goal is met. The caller decides how long to [wait](super::waiting) for that.

use squall_checker::Checker;
use squall_checker::liveness::Liveness;
use squall_history::OpId;
use squall_system::{NodeId, NodeSet, NodeStatus};
use squall_trace::Violation;
use squall_trace::text::format_time;

use crate::cluster::Cluster;

fn stall(kind: Liveness, message: String, nodes: impl IntoIterator<Item = NodeId>) -> Violation {
    Violation { nodes: nodes.into_iter().collect(), ..Violation::new(kind, message) }
}

/// Returns a violation unless there is a `leader` that has left any joint configuration. A
/// system that doesn't report roles shows its progress only by responding.
pub(super) fn unstable_leader(
    cluster: &Cluster,
    healed: NodeSet,
    leader: Option<NodeId>,
) -> Option<Violation> {
    match leader {
        None if cluster.reports_roles() => {
            let message = "the cluster has no leader".to_owned();
            Some(stall(Liveness::NoLeader, message, healed.iter()))
        }
        Some(leader) if !cluster.status(leader).outgoing.is_empty() => {
            let message = format!("leader n{leader} is still in a joint configuration");
            Some(stall(Liveness::NoMemberChange, message, [leader]))
        }
        _ => None,
    }
}

/// Returns a violation unless a leader has committed its whole log, and the healed members have
/// applied it. If there is a `target`, the entries after that index don't count. The
/// `damaged` nodes are right to stay down, and Squall itself keeps down those that have failed.
pub(super) fn missing_recovery(
    cluster: &Cluster,
    healed: NodeSet,
    damaged: NodeSet,
    target: Option<u64>,
) -> Option<Violation> {
    let leader = cluster.leader_of(healed);
    if let Some(unstable) = unstable_leader(cluster, healed, leader) {
        return Some(unstable);
    }

    // The leader must have committed its whole log.
    let leader = leader?;
    let status = cluster.status(leader);
    if let Some((commit, last)) = status.commit.zip(status.last_index)
        && commit < last.min(target.unwrap_or(last))
    {
        let message = format!("leader n{leader} has committed {commit} of {last} entries");
        return Some(stall(Liveness::NoCommit, message, [leader]));
    }

    // Every healed member must have caught up with it.
    let lost = cluster.ids(|node| {
        !node.is_up() && (node.is_destroyed || node.has_failed || damaged.contains(node.id))
    });
    let members = status.voters.union(status.learners).intersection(healed).difference(lost);
    members.iter().find_map(|id| {
        let message = describe_lag(cluster, id, leader, &status, target)?;
        Some(stall(Liveness::NotConverged, message, [id]))
    })
}

/// Returns a violation unless a cluster that has started as one node has added all of its other `nodes`.
pub(super) fn unjoined(checker: &Checker, nodes: NodeSet) -> Option<Violation> {
    let id = checker.roster().unlisted_voters().intersection(nodes).iter().next()?;
    let message = format!("n{id} is one of the initial voters, but has never become a member");
    Some(stall(Liveness::NotConverged, message, [id]))
}

/// Returns a violation unless all of the `nodes` have reported applying the entry at `index`.
pub(super) fn unapplied(checker: &Checker, nodes: NodeSet, index: u64) -> Option<Violation> {
    let id = nodes.iter().find(|id| checker.node_status(*id).applied < index)?;
    let message =
        format!("n{id} has applied {} of {index} entries", checker.node_status(id).applied);
    Some(stall(Liveness::NotConverged, message, [id]))
}

/// Returns whether the cluster may be unable to recover until a client writes.
///
/// A leader only commits the entries of earlier terms together with one of its own (Raft §5.4.2).
/// Many leaders append an empty entry for that purpose, but a correct one may wait for a request.
///
/// A write also makes a leader resend whatever it has forgotten to, which would hide such a bug. So
/// no write is due if the leader already has an entry of its own term, or if only a follower lags.
pub(super) fn may_need_write(cluster: &Cluster, healed: NodeSet, checker: &Checker) -> bool {
    let Some(leader) = cluster.leader_of(healed) else { return false };
    let status = cluster.status(leader);

    // The status may be ahead of the events, so take the last entry that those show.
    let last_entry = checker.log_entry(leader, checker.node_status(leader).last_index);
    if last_entry.is_some_and(|entry| Some(entry.term) == status.term) {
        return false;
    }

    match (status.commit, status.last_index, status.applied) {
        (Some(commit), Some(last), _) => commit < last,
        // A follower may have learned of more commits from the previous leader.
        (_, _, Some(applied)) => healed.iter().any(|id| cluster.status(id).applied > Some(applied)),
        _ => false,
    }
}

/// Describes how the member `id` lags behind `leader`, whose status is `status`. Returns `None`
/// if the member has caught up with the leader or the index `target`.
fn describe_lag(
    cluster: &Cluster,
    id: NodeId,
    leader: NodeId,
    status: &NodeStatus,
    target: Option<u64>,
) -> Option<String> {
    let node = &cluster[id];
    let member = cluster.status(id);

    if !node.is_up() {
        return Some(format!("n{id} is down"));
    }

    // A running member must agree with the leader, as far as both report their state. If the leader
    // has moved past the target, the log is still growing, and either of them may apply an entry first.
    if let (Some(applied), Some(total)) = (member.applied, status.applied)
        && applied != total
        && target.is_none_or(|target| applied < target || total <= target)
    {
        return Some(format!("n{id} has applied {applied} of {total} entries"));
    }

    let reports_leader = status.leader.is_some_and(|known| known != 0);
    if reports_leader && member.leader.is_some_and(|known| known != leader) {
        return Some(format!("n{id} does not recognize n{leader} as its leader"));
    }
    None
}

/// Returns a violation for the oldest request that a healed node has not answered. A workload's
/// request doesn't count, because it may wait by design, as a watch does.
pub(super) fn unanswered_request(cluster: &Cluster, healed: NodeSet) -> Option<Violation> {
    let healed = cluster.iter().filter(|node| healed.contains(node.id));
    let pending = healed.flat_map(|node| node.unanswered.iter().map(|request| (node.id, *request)));
    let pending =
        pending.filter(|(_, request)| !OpId::from_request_id(request.id).is_from_workload());
    let (node, request) = pending.min_by_key(|(_, request)| request.accepted_at)?;

    let id = OpId::from_request_id(request.id);
    let at = format_time(request.accepted_at);
    let message = format!(
        "n{node} accepted an attempt of op {id} at {at} and is still running, but has not \
         responded to that attempt"
    );
    Some(Violation { ops: vec![id], ..stall(Liveness::NoAnswer, message, [node]) })
}
