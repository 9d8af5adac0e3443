//! Within an incarnation, a node's commit index never decreases and never exceeds its last log
//! index, and the node never truncates a committed entry (Raft §5.3, figure 2).

use squall_system::{NodeId, RaftEvent};

use crate::per_node::PerNode;
use crate::replica::Replica;
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// a commit index never decreases, and committed entries stay in the log (Raft §5.3)
    CommitMonotonic needs Commit {
        /// a node's commit index decreased without a restart
        Decreased = "decreased" from [COMMIT],
        /// a node's commit index exceeded its last log index
        BeyondLog = "beyond-log" from [LOG, COMMIT],
        /// a node truncated an entry that it knew to be committed
        TruncatedCommitted = "truncated-committed" from [COMMIT, TRUNCATE],
    }
}

/// Tracks the commit index of each node.
#[derive(Debug, Default)]
pub(crate) struct CommitMonotonic {
    /// For each node, the commit index in its current incarnation, and the sequence number of the
    /// event that reported that index.
    commit: PerNode<(u64, u64)>,
}

impl CommitMonotonic {
    /// Resets the tracked commit index of a restarting node, which may legitimately recover a lower
    /// commit index than it had before.
    pub(crate) fn start(&mut self, node: NodeId) {
        self.commit[node] = (0, 0);
    }

    /// Checks that a node's recovered commit index is not past the end of its recovered log.
    ///
    /// `event` is the first event after recovery, and has not been applied to `replica` yet.
    pub(crate) fn recovered(
        &self,
        event: NodeEvent<'_>,
        replica: &Replica,
        violations: &mut ViolationLog,
    ) {
        let (commit, seq) = self.commit[event.node];
        check_within_log(event, "recovered", (commit, seq), replica, violations);
    }

    /// Checks an event that changes the commit index or truncates the log.
    pub(crate) fn observe(
        &mut self,
        event: NodeEvent<'_>,
        replica: &Replica,
        violations: &mut ViolationLog,
    ) {
        let node = event.node;
        let known = &mut self.commit[node];
        let (bound, bound_seq) = *known;

        match *event.raft_event {
            RaftEvent::Recovered { commit, .. } => *known = (commit, event.seq),
            RaftEvent::Commit { index } => {
                if index < bound {
                    let message =
                        format!("n{node} decreased its commit index from {bound} to {index}");
                    violations.report_at(event, Kind::Decreased, &[bound_seq], message);
                }
                *known = (index, event.seq);
                check_within_log(event, "reported", *known, replica, violations);
            }
            RaftEvent::SnapshotInstalled { index, .. } if index > bound => {
                *known = (index, event.seq)
            }
            RaftEvent::Truncate { from } if from <= bound => {
                let message = format!(
                    "n{node} truncated its log from index {from} although it had committed up to \
                     index {bound}"
                );
                violations.report_at(event, Kind::TruncatedCommitted, &[bound_seq], message);
            }
            _ => {}
        }
    }
}

/// Reports a violation if `commit`, which the node has reported in the event `seq`, is past the end
/// of its log.
fn check_within_log(
    event: NodeEvent<'_>,
    how: &str,
    (commit, seq): (u64, u64),
    replica: &Replica,
    violations: &mut ViolationLog,
) {
    let last = replica.log.last_index();
    if commit > last {
        let node = event.node;
        let message =
            format!("n{node} {how} commit index {commit}, but its log ends at index {last}");
        violations.report_at(event, Kind::BeyondLog, &[seq, replica.log.seq_at(last)], message);
    }
}
