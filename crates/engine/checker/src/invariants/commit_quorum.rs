//! An entry is committed only once it is durable on a quorum (Raft §5.3, §5.4; thesis §4.3).
//!
//! Only the first node to report an index as committed is checked, using that node's configuration.
//! In a correct system this node is the leader, because all others learn about commits from it. A
//! node that has crashed still counts toward the quorum for the entries that it persisted.
//!
//! A system may declare that [half of the voters](crate::half_quorum) are enough.
//!
//! In a system with [late events](squall_system::RaftVariation::LateEvents), a follower may report a
//! commit before the leader that announced it. The follower's configuration and role may differ from
//! the leader's, so the check waits for the leader's report.
//!
//! A quorum is not enough for an entry of an earlier term, because a node with a later entry can still
//! be elected, and replace it (Raft §5.4.2, figure 8). A leader may commit such an entry in two cases:
//!
//! * An entry of its own term is durable on a quorum too. So a leader that commits up to that entry
//!   may report each index on the way.
//! * Every voter has persisted the old entry, and no other node has a conflicting log that could win
//!   their votes.
//!
//! A commit index that a node recovers from disk isn't checked, up to the end of its recovered log,
//! because the node may have crashed before it could report the commit.

use squall_system::{NodeId, NodeSet, RaftEvent, RaftTerm, RaftVariation, Role};

use crate::advice;
use crate::configuration::{Configuration, voter_list};
use crate::half_quorum::HalfCommit;
use crate::per_node::PerNode;
use crate::replica::{LogView, Replica};
use crate::roster::Roster;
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
    /// Whether a node has committed an entry at a time when its voters were known.
    has_checked: bool,
}

impl CommitQuorum {
    /// Returns whether the replicas of any committed entry could be counted.
    pub(crate) fn has_checked(&self) -> bool {
        self.has_checked
    }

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
        roster: &Roster,
        violations: &mut ViolationLog,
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
        let committed = std::mem::replace(&mut self.committed, index);

        if let Some(configuration) = reporter.configuration {
            self.has_checked = true;
            let allows_half = roster.allows_half_quorums();
            let quorum = Quorum { configuration, committed, allows_half };
            check_earlier_term(event, index, quorum, replicas, violations);
            check_durable_on_quorum(event, index, quorum, replicas, violations);
        }
    }
}

/// The rule by which a node counts the copies of an entry that it commits.
#[derive(Clone, Copy)]
struct Quorum {
    configuration: Configuration,
    /// The commit index before this entry.
    committed: u64,
    allows_half: bool,
}

impl Quorum {
    /// Returns whether enough voters have the entry that `leader` has at `index`.
    fn is_met(self, leader: &Replica, index: u64, replicas: &PerNode<Replica>) -> bool {
        let holders = holders(&leader.log, index, self.configuration, replicas);
        self.configuration.has_quorum(holders)
            || self.allows_half
                && HalfCommit { leader, index, holders, committed: self.committed }
                    .is_safe(replicas)
    }
}

/// Returns the voters that have persisted the entry that `log` has at `index`.
fn holders(
    log: &LogView,
    index: u64,
    configuration: Configuration,
    replicas: &PerNode<Replica>,
) -> NodeSet {
    let term = log.term_at(index);

    // The term of a compacted entry is unknown, which is no evidence that the entries differ.
    let holds = |node: &NodeId| {
        let other = &replicas[*node];
        let other_term = other.log_on_disk().term_at(index);
        let may_match = term.is_none() || other_term.is_none() || other_term == term;
        may_match && other.durable >= index
    };
    configuration.all_voters().iter().filter(holds).collect()
}

/// Returns whether `log` lacks the entry at `index` from `term`, but ends with a later term.
fn could_replace(log: &LogView, index: u64, term: u64) -> bool {
    let has_entry = index < log.base_index() || log.term_at(index) == Some(term);
    !has_entry && log.term_at(log.last_index()) > Some(term)
}

/// Checks that no later leader can replace the entry that a leader commits, if it is from an earlier
/// term.
fn check_earlier_term(
    event: NodeEvent<'_>,
    index: u64,
    quorum: Quorum,
    replicas: &PerNode<Replica>,
    violations: &mut ViolationLog,
) {
    let configuration = quorum.configuration;
    let reporter = &replicas[event.node];
    let log = &reporter.log;
    let Some(term) = log.term_at(index) else { return };
    if reporter.role != Role::Leader || term >= reporter.term {
        return;
    }

    // The leader's first entry commits all those before it.
    if let Some((first_own, _)) = log.terms().into_iter().find(|(_, term)| *term == reporter.term)
        && quorum.is_met(reporter, first_own, replicas)
    {
        return;
    }

    // A node that has been removed may not know that yet, and can still campaign.
    let voters = configuration.all_voters();
    let mut others = replicas.iter().filter(|(node, _)| !voters.contains(*node));
    if holders(log, index, configuration, replicas) == voters
        && !others.any(|(_, other)| could_replace(other.log_on_disk(), index, term))
    {
        return;
    }

    let message = format!(
        "n{}, the leader of term {}, committed index {index} from term {} without committing an \
         entry from its own term",
        event.node,
        RaftTerm(reporter.term),
        RaftTerm(term)
    );
    let earlier = [reporter.since.role, log.seq_at(index)];
    violations.report_at(event, Kind::EarlierTerm, &earlier, message);
}

/// Returns whether `follower` may only be repeating a commit of its leader, whose configuration differs
/// from its own. A server may send a commit index, and be interrupted before it reports that.
fn is_leaders_commit(follower: &Replica, index: u64, replicas: &PerNode<Replica>) -> bool {
    let mut configurations = replicas.iter().filter_map(|(_, other)| other.configuration);
    follower.role != Role::Leader
        && configurations.any(|used| used.has_quorum(holders(&follower.log, index, used, replicas)))
}

/// Checks that a quorum of `configuration` has persisted the entry that `event` commits.
fn check_durable_on_quorum(
    event: NodeEvent<'_>,
    index: u64,
    quorum: Quorum,
    replicas: &PerNode<Replica>,
    violations: &mut ViolationLog,
) {
    let configuration = quorum.configuration;
    let reporter = &replicas[event.node];
    if quorum.is_met(reporter, index, replicas) || is_leaders_commit(reporter, index, replicas) {
        return;
    }

    let holders = holders(&reporter.log, index, configuration, replicas);
    let half_commit = HalfCommit { leader: reporter, index, holders, committed: quorum.committed };
    let mut advice = String::new();
    if half_commit.is_safe(replicas) {
        advice = advice::declare(RaftVariation::HalfQuorumCommits);
    } else if quorum.allows_half && configuration.meets_every_quorum(holders) {
        advice = advice::HALF_QUORUM_DURING_CHANGE.to_owned();
    }

    let others = configuration.all_voters().difference(holders);
    let others = others.iter().filter_map(|id| Some((id, replicas[id].since.durable?)));
    let mut evidence: Vec<(NodeId, u64)> = others.collect();
    evidence.extend([reporter.since.configuration, event.seq].map(|seq| (event.node, seq)));
    violations.report(
        Kind::NotDurable,
        &evidence,
        format!(
            "n{} committed index {index} without a quorum: the entry is durable on {} \
             ({configuration}){advice}",
            event.node,
            voter_list(holders)
        ),
    );
}
