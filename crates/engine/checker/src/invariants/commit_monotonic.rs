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
        let evidence = [(event.node, seq), (event.node, event.seq)];
        check_within_log("recovered", commit, &evidence, replica, violations);
    }

    /// Checks an event that changes the commit index or truncates the log.
    pub(crate) fn observe(
        &mut self,
        event: NodeEvent<'_>,
        replica: &Replica,
        violations: &mut ViolationLog,
    ) {
        let known = &mut self.commit[event.node];
        let (bound, bound_seq) = *known;
        let evidence = [(event.node, bound_seq), (event.node, event.seq)];

        match *event.raft_event {
            RaftEvent::Recovered { commit, .. } => *known = (commit, event.seq),
            RaftEvent::Commit { index } => {
                if index < bound {
                    let message = format!(
                        "n{} decreased its commit index from {bound} to {index}",
                        event.node
                    );
                    violations.report(Kind::Decreased, &evidence, message);
                }
                *known = (index, event.seq);
                check_within_log(
                    "reported",
                    index,
                    &[(event.node, event.seq)],
                    replica,
                    violations,
                );
            }
            RaftEvent::SnapshotInstalled { index, .. } if index > bound => {
                *known = (index, event.seq)
            }
            RaftEvent::Truncate { from } if from <= bound => {
                let message = format!(
                    "n{} truncated its log from index {from} although it had committed up to \
                     index {bound}",
                    event.node
                );
                violations.report(Kind::TruncatedCommitted, &evidence, message);
            }
            _ => {}
        }
    }
}

/// Reports a violation if `commit` is past the end of the node's log.
fn check_within_log(
    how: &str,
    commit: u64,
    evidence: &[(NodeId, u64)],
    replica: &Replica,
    violations: &mut ViolationLog,
) {
    let last = replica.log.last_index();
    if commit > last {
        let node = evidence[0].0;
        let message =
            format!("n{node} {how} commit index {commit}, but its log ends at index {last}");
        let evidence = [evidence, &[(node, replica.log.seq_at(last))]].concat();
        violations.report(Kind::BeyondLog, &evidence, message);
    }
}
