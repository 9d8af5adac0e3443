//! What is called committed is durable on a majority of the voters and, while the configuration
//! is joint, on one of the voters being left (*Raft §5.3, §5.4; thesis §4.3*).
//!
//! * The first node to call an index committed is judged, and by the configuration that it is in:
//!   it is the leader, since every other node learns of a commit from it. A commit that a node
//!   finds on its disk was not reported because the node ended before it could; it is not judged,
//!   as far as the log reaches that was found with it.
//! * A node that ended holds what it had made durable.
//! * A leader counts only for entries of its own term; those before them are committed with them
//!   (*Raft §5.4.2, figure 8*).
//!
//! Not done here: commits of a system that never reports what is durable.

use squall_system::{NodeId, NodeSet, Note, Role};

use crate::findings::{Findings, NodeNote};
use crate::per_node::PerNode;
use crate::replica::Replica;

invariant! {
    /// what is called committed is durable on a majority (section 5.3)
    "commit-quorum" needs Commit, Append, Durable, Members {
        /// an entry was committed that no majority had made durable
        NotDurable = "not-durable",
        /// a leader counted replicas to commit an entry of another term
        EarlierTerm = "earlier-term",
    }
}

/// Remembers how far commits were judged.
#[derive(Debug, Default)]
pub(crate) struct CommitQuorum {
    /// The highest index that any node called committed.
    committed: u64,
}

impl CommitQuorum {
    /// Takes in a note; its replica already has.
    pub(crate) fn observe(
        &mut self,
        event: NodeNote<'_>,
        replicas: &PerNode<Replica>,
        findings: &mut Findings,
    ) {
        let who = &replicas[event.node];
        let index = match *event.note {
            Note::Commit { index } => index,
            Note::Recovered { .. } | Note::Append { .. } if who.recovers => {
                let found = who.commit.min(who.log.last_index());
                self.committed = self.committed.max(found);
                return;
            }
            _ => return,
        };
        if index <= self.committed {
            return;
        }
        self.committed = index;
        let Some(configuration) = who.configuration.filter(|_| who.tells_durable) else { return };
        let term = who.log.term_at(index);
        if let Some(term) = term.filter(|&term| who.role == Role::Leader && term < who.term) {
            findings.report(
                Kind::EarlierTerm,
                &[who.since.role, who.log.seq_at(index), event.seq].map(|seq| (event.node, seq)),
                format!(
                    "n{} leads term {} and calls {index} of term {term} committed, before any entry \
                     of its own term is",
                    event.node, who.term
                ),
            );
        }
        let holds = |node: &NodeId| {
            let other = &replicas[*node];
            let there = other.log_on_disk().term_at(index);
            let same = term.is_none() || there.is_none() || there == term;
            same && other.durable >= index
        };
        let voters = configuration.voters.union(configuration.outgoing);
        let holders: NodeSet = voters.iter().filter(holds).collect();
        if !configuration.has_quorum(holders) {
            let others = voters.difference(holders);
            let others = others.iter().filter_map(|id| Some((id, replicas[id].since.durable?)));
            let mut proof: Vec<(NodeId, u64)> = others.collect();
            proof.extend([who.since.configuration, event.seq].map(|seq| (event.node, seq)));
            findings.report(
                Kind::NotDurable,
                &proof,
                format!(
                    "n{} calls {index} committed, which is durable on {holders} in {configuration}",
                    event.node
                ),
            );
        }
    }
}
