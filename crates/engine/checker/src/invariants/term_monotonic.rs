//! A node's term never falls: not while it runs, and over restarts not below what it had made
//! durable (*Raft figure 2: persistent state*).

use squall_system::{NodeId, Note};

use crate::findings::{Findings, NodeNote};
use crate::per_node::PerNode;

invariant! {
    /// no term goes back, not by a restart either (section 5.1)
    "term-monotonic" needs Term {
        /// the term of a node fell, perhaps over a restart
        WentBack = "went-back",
    }
}

/// Remembers the highest term of each node, in memory and on disk.
#[derive(Debug, Default)]
pub(crate) struct TermMonotonic {
    /// The term in this life, and the event that reported it.
    current: PerNode<(u64, u64)>,
    /// The durable term.
    durable: PerNode<(u64, u64)>,
}

impl TermMonotonic {
    /// The durable term of a node.
    pub(crate) fn durable(&self, node: NodeId) -> u64 {
        self.durable[node].0
    }

    /// A node starts: only its disk binds it.
    pub(crate) fn start(&mut self, node: NodeId) {
        self.current[node] = (0, 0);
    }

    /// Takes in a note.
    pub(crate) fn observe(&mut self, event: NodeNote<'_>, findings: &mut Findings) {
        let place = event.node;
        let (term, bound, how) = match *event.note {
            Note::Recovered { term, .. } => (term, self.durable[place], "recovered"),
            Note::Role { term, .. } | Note::Vote { term, .. } => {
                (term, self.current[place], "went on with")
            }
            Note::Persisted { term, .. } => {
                if term >= self.durable[place].0 {
                    self.durable[place] = (term, event.seq);
                }
                return;
            }
            _ => return,
        };
        if term < bound.0 {
            findings.report(
                Kind::WentBack,
                &[(event.node, bound.1), (event.node, event.seq)],
                format!("n{} was in term {} and {how} term {term}", event.node, bound.0),
            );
        }
        self.current[place] = (term, event.seq);
        if matches!(event.note, Note::Recovered { .. }) {
            self.durable[place] = (term, event.seq);
        }
    }
}
