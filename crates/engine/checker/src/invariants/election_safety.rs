//! Election safety: at most one leader in a term, and one that leads it once (*Raft §5.2*).
//!
//! A node that leads a term again, after it stepped down or started again, asked for votes in it
//! twice, or counted votes that were given to another life. A term that no other node can know of,
//! and that was not durable when the node ended, counts as never led: a cluster of one may win it
//! again, or lend its vote in it to a node that does not yet know that the others were removed.

use std::collections::BTreeMap;

use squall_system::MessageKind::{Other, PreVote, PreVoteResponse};
use squall_system::{NodeId, Note, Role, Summary};

use crate::findings::{Findings, NodeNote};
use crate::per_node::PerNode;
use crate::requests::FirstReport;

invariant! {
    /// at most one leader in a term, which leads it once (Raft, section 5.2)
    "election-safety" needs Leader {
        /// two nodes led the same term
        TwoLeaders = "two-leaders-one-term",
        /// a node led a term, restarted, and led the same term again
        LedTwice = "led-twice",
    }
}

/// Remembers the leader of each term.
#[derive(Debug, Default)]
pub(crate) struct ElectionSafety {
    leaders: BTreeMap<u64, (NodeId, u64)>,
    /// The term that each node leads; 0 if it does not lead.
    leads: PerNode<u64>,
    /// The highest term in which each node sent a message.
    sent: PerNode<u64>,
}

impl ElectionSafety {
    /// The highest term that had a leader, and that leader.
    pub(crate) fn highest(&self) -> FirstReport {
        let highest = self.leaders.last_key_value();
        highest.map_or(FirstReport::default(), |(&value, &(node, seq))| FirstReport {
            value,
            node,
            seq,
        })
    }

    /// A message leaves a node.
    pub(crate) fn send(&mut self, node: NodeId, summary: &Summary) {
        // A node that asks whether it would be elected is not in that term yet.
        if !matches!(summary.kind, PreVote | PreVoteResponse | Other) {
            let sent = &mut self.sent[node];
            *sent = summary.term.max(*sent);
        }
    }

    /// A node starts, with a durable term. Returns the first term that it never led, whatever it
    /// reported in the life before.
    pub(crate) fn start(&mut self, node: NodeId, durable: u64) -> u64 {
        self.leads[node] = 0;
        let never = self.sent[node].max(durable).saturating_add(1);
        let later = self.leaders.split_off(&never);
        self.leaders.extend(later.into_iter().filter(|(_, (leader, _))| *leader != node));
        never
    }

    /// Takes in a note.
    pub(crate) fn observe(&mut self, event: NodeNote<'_>, findings: &mut Findings) {
        let Note::Role { role, term, .. } = *event.note else { return };
        let leads = if role == Role::Leader { term } else { 0 };
        let led = std::mem::replace(&mut self.leads[event.node], leads);
        if leads == 0 || leads == led {
            return;
        }
        let Some((first, seq)) = self.leaders.insert(term, (event.node, event.seq)) else { return };
        let proof = [(first, seq), (event.node, event.seq)];
        if first == event.node {
            let message = format!("n{first} became leader in term {term} twice");
            findings.report(Kind::LedTwice, &proof, message);
        } else {
            let message = format!("n{first} and n{} both became leader in term {term}", event.node);
            findings.report(Kind::TwoLeaders, &proof, message);
        }
    }
}
