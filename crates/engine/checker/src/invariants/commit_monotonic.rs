//! A node's commit index never falls while it runs, and what it holds committed never leaves its
//! log, where it was when the node called it committed (*Raft figure 2: volatile state; §5.3*).

use squall_system::{NodeId, Note};

use crate::findings::{Findings, NodeNote};
use crate::per_node::PerNode;
use crate::replica::Replica;

invariant! {
    /// no commit index goes back or beyond the log, nothing committed is truncated
    "commit-monotonic" needs Commit {
        /// the commit index of a node fell
        WentBack = "went-back",
        /// the commit index of a node is higher than its last entry
        BeyondLog = "beyond-log",
        /// a node removed an entry that it knew as committed
        TruncatedCommitted = "truncated-committed",
    }
}

/// Remembers the commit index of each node.
#[derive(Debug, Default)]
pub(crate) struct CommitMonotonic {
    /// The commit index in this life, and the event that reported it.
    commit: PerNode<(u64, u64)>,
}

impl CommitMonotonic {
    /// A node starts: its commit index is what it recovers.
    pub(crate) fn start(&mut self, node: NodeId) {
        self.commit[node] = (0, 0);
    }

    /// A node has reported all that it recovered; `replica` is as it was before it went on.
    pub(crate) fn recovered(
        &self,
        event: NodeNote<'_>,
        replica: &Replica,
        findings: &mut Findings,
    ) {
        let (commit, seq) = self.commit[event.node];
        let proof = [(event.node, seq), (event.node, event.seq)];
        beyond_log("recovered", commit, &proof, replica, findings);
    }

    /// Takes in a note; `replica` already has.
    pub(crate) fn observe(
        &mut self,
        event: NodeNote<'_>,
        replica: &Replica,
        findings: &mut Findings,
    ) {
        let known = &mut self.commit[event.node];
        let (bound, bound_seq) = *known;
        let proof = [(event.node, bound_seq), (event.node, event.seq)];
        match *event.note {
            Note::Recovered { commit, .. } => *known = (commit, event.seq),
            Note::Commit { index } => {
                if index < bound {
                    let message = format!(
                        "n{} took its commit index from {bound} back to {index}",
                        event.node
                    );
                    findings.report(Kind::WentBack, &proof, message);
                }
                *known = (index, event.seq);
                beyond_log("called", index, &[(event.node, event.seq)], replica, findings);
            }
            Note::SnapshotInstalled { index, .. } if index > bound => *known = (index, event.seq),
            Note::Truncate { from } if from <= bound => {
                let message = format!(
                    "n{} had committed up to {bound} and cut its log from {from} on",
                    event.node
                );
                findings.report(Kind::TruncatedCommitted, &proof, message);
            }
            _ => {}
        }
    }
}

/// What is committed must be in the log, of a node that reports its log.
fn beyond_log(
    how: &str,
    commit: u64,
    proof: &[(NodeId, u64)],
    replica: &Replica,
    findings: &mut Findings,
) {
    let last = replica.log.last_index();
    if replica.tells_log && commit > last {
        let node = proof[0].0;
        let message = format!("n{node} {how} {commit} committed and its log ends at {last}");
        let proof = [proof, &[(node, replica.log.seq_at(last))]].concat();
        findings.report(Kind::BeyondLog, &proof, message);
    }
}
