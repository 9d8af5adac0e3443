//! A node votes for at most one candidate in a term, restarts included (*Raft §5.2, figure 2*).
//!
//! A vote binds as soon as others may know of it: it is durable, or a message with it was sent. A
//! vote that was only decided before a crash does not bind.

use squall_system::{MessageKind, NodeId, Note, Summary};

use crate::findings::{Findings, NodeNote};
use crate::per_node::PerNode;

invariant! {
    /// one vote in a term, kept over restarts (section 5.2)
    "vote-kept" needs Vote {
        /// a node voted for two candidates in one term
        Changed = "changed",
        /// a node restarted without the vote that it had given
        Forgotten = "forgotten",
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Ballot {
    term: u64,
    candidate: NodeId,
    seq: u64,
}

/// Remembers the last vote of each node.
#[derive(Debug, Default)]
pub(crate) struct VoteKept {
    /// The last vote decided in this life.
    decided: PerNode<Ballot>,
    /// The last vote that others may know of.
    binding: PerNode<Ballot>,
}

impl VoteKept {
    /// A node starts: only what binds it counts.
    pub(crate) fn start(&mut self, node: NodeId) {
        self.decided[node] = Ballot::default();
    }

    /// A message leaves a node: if it asks for votes or gives one, the vote binds.
    pub(crate) fn send(&mut self, node: NodeId, seq: u64, summary: &Summary) {
        let shows = match summary.kind {
            MessageKind::Vote => true,
            MessageKind::VoteResponse => !summary.reject,
            _ => false,
        };
        let place = node;
        let decided = self.decided[place];
        if shows && decided.term == summary.term && decided.term > self.binding[place].term {
            self.binding[place] = Ballot { seq, ..decided };
        }
    }

    /// Takes in a note.
    pub(crate) fn observe(&mut self, event: NodeNote<'_>, findings: &mut Findings) {
        let place = event.node;
        match *event.note {
            Note::Vote { term, candidate } => {
                let new = Ballot { term, candidate, seq: event.seq };
                self.compare(event.node, new, findings);
                self.decided[place] = new;
            }
            Note::Persisted { term, vote, .. } if vote != 0 => {
                let new = Ballot { term, candidate: vote, seq: event.seq };
                self.compare(event.node, new, findings);
                if term > self.binding[place].term {
                    self.binding[place] = new;
                }
            }
            Note::Recovered { term, vote, .. } => self.recover(event, term, vote, findings),
            _ => {}
        }
    }

    fn compare(&self, node: NodeId, new: Ballot, findings: &mut Findings) {
        for old in [self.binding[node], self.decided[node]] {
            if old.term == new.term && old.candidate != 0 && old.candidate != new.candidate {
                findings.report(
                    Kind::Changed,
                    &[(node, old.seq), (node, new.seq)],
                    format!(
                        "n{node} voted for n{} and for n{} in term {}",
                        old.candidate, new.candidate, new.term
                    ),
                );
                return;
            }
        }
    }

    fn recover(&mut self, event: NodeNote<'_>, term: u64, vote: NodeId, findings: &mut Findings) {
        let old = self.binding[event.node];
        let forgotten = term < old.term || term == old.term && vote != old.candidate;
        if old.candidate != 0 && forgotten {
            findings.report(
                Kind::Forgotten,
                &[(event.node, old.seq), (event.node, event.seq)],
                format!(
                    "n{} had voted for n{} in term {} and recovered term {term} with {}",
                    event.node,
                    old.candidate,
                    old.term,
                    if vote == 0 { "no vote".to_owned() } else { format!("a vote for n{vote}") }
                ),
            );
        }
        if vote != 0 && term > old.term {
            self.binding[event.node] = Ballot { term, candidate: vote, seq: event.seq };
        }
    }
}
