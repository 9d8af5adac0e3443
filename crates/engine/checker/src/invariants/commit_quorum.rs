//! An entry is committed only once it is durable on a quorum (Raft §5.3, §5.4; thesis §4.3).
//!
//! Only the first node to report an index as committed is checked, using that node's configuration.
//! In a correct system this node is the leader, because all others learn about commits from it. A
//! node that has crashed still counts toward the quorum for the entries that it persisted.
//!
//! In a system with [late events](squall_system::RaftVariation::LateEvents), a follower may report a
//! commit before the leader that announced it. The follower's configuration and role may differ from
//! the leader's, so the check waits for the leader's report.
//!
//! A leader may commit by counting replicas only if the entry is from its own term. Entries from
//! earlier terms are committed indirectly (Raft §5.4.2, figure 8).
//!
//! A commit index that a node recovers from disk isn't checked, up to the end of its recovered log,
//! because the node may have crashed before it could report the commit.

use squall_system::{NodeId, NodeSet, RaftEvent, Role};

use crate::configuration::{Configuration, voter_list};
use crate::per_node::PerNode;
use crate::replica::Replica;
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// an entry is committed only once it is durable on a quorum (Raft §5.3)
    CommitQuorum needs Commit, Append, Durable, Members {
        /// an entry was committed before a quorum had persisted it
        NotDurable = "not-durable" from [LOG, COMMIT, PERSISTED, CONF],
        /// a leader committed an entry from an earlier term by counting replicas
        EarlierTerm = "earlier-term" from [LOG, COMMIT, ROLE, PERSISTED, CONF],
    }
}

/// The state of the `commit-quorum` check: the highest commit index that has been verified.
#[derive(Debug, Default)]
pub(crate) struct CommitQuorum {
    /// The highest index that any node has reported as committed.
    committed: u64,
    /// The highest commit index that each node has sent, if the system has late events.
    announced: PerNode<u64>,
}

impl CommitQuorum {
    /// Records that `node` has sent a commit index that it may not have reported yet.
    pub(crate) fn announce(&mut self, node: NodeId, index: u64) {
        self.announced[node] = self.announced[node].max(index);
    }

    /// Checks that a newly committed entry is durable on a quorum. `replicas` must already have
    /// been updated with `event`.
    pub(crate) fn observe(
        &mut self,
        event: NodeEvent<'_>,
        replicas: &PerNode<Replica>,
        findings: &mut ViolationLog,
    ) {
        let reporter = &replicas[event.node];
        let index = match *event.raft_event {
            RaftEvent::Commit { index } => index,
            RaftEvent::Recovered { .. } | RaftEvent::Append { .. } if reporter.is_recovering => {
                let found = reporter.commit.min(reporter.log.last_index());
                self.committed = self.committed.max(found);
                return;
            }
            _ => return,
        };

        let is_learned =
            |(node, announced): (NodeId, &u64)| node != event.node && index <= *announced;
        if index <= self.committed || self.announced.iter().any(is_learned) {
            return;
        }
        self.committed = index;

        if let Some(configuration) = reporter.configuration {
            check_own_term(event, index, reporter, findings);
            check_durable_on_quorum(event, index, configuration, replicas, findings);
        }
    }
}

/// Checks that the entry up to which a leader commits is from the leader's own term.
fn check_own_term(
    event: NodeEvent<'_>,
    index: u64,
    reporter: &Replica,
    findings: &mut ViolationLog,
) {
    if let Some(term) = reporter.log.term_at(index)
        && reporter.role == Role::Leader
        && term < reporter.term
    {
        findings.report(
            Kind::EarlierTerm,
            &[reporter.since.role, reporter.log.seq_at(index), event.seq]
                .map(|seq| (event.node, seq)),
            format!(
                "n{}, the leader of term {}, committed index {index} from term {term} \
                 without committing an entry from its own term",
                event.node, reporter.term
            ),
        );
    }
}

/// Checks that a quorum of `configuration` has persisted the entry that `event` commits.
fn check_durable_on_quorum(
    event: NodeEvent<'_>,
    index: u64,
    configuration: Configuration,
    replicas: &PerNode<Replica>,
    findings: &mut ViolationLog,
) {
    let reporter = &replicas[event.node];
    let term = reporter.log.term_at(index);

    // The term of a compacted entry is unknown, which is no evidence that the entries differ.
    let holds = |node: &NodeId| {
        let other = &replicas[*node];
        let other_term = other.log_on_disk().term_at(index);
        let may_match = term.is_none() || other_term.is_none() || other_term == term;
        may_match && other.durable >= index
    };
    let voters = configuration.all_voters();
    let holders: NodeSet = voters.iter().filter(holds).collect();
    if configuration.has_quorum(holders) {
        return;
    }

    let others = voters.difference(holders);
    let others = others.iter().filter_map(|id| Some((id, replicas[id].since.durable?)));
    let mut evidence: Vec<(NodeId, u64)> = others.collect();
    evidence.extend([reporter.since.configuration, event.seq].map(|seq| (event.node, seq)));
    findings.report(
        Kind::NotDurable,
        &evidence,
        format!(
            "n{} committed index {index} without a quorum: the entry is durable on {} \
             ({configuration})",
            event.node,
            voter_list(holders)
        ),
    );
}
