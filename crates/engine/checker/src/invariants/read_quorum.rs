//! A leader that answers a read without an entry of the log has asked a majority of the voters, after
//! it took the request, whether it still leads (*thesis §6.4, step 3*).
//!
//! Clients see a stale read only if another leader has committed something by then, which is rare. This
//! sees who cannot have confirmed the read: a node of which the leader has received no message that was
//! sent after the request had arrived.
//!
//! Not done here: answers of followers, whose leader was asked elsewhere, and reads that waited while
//! the configuration changed or the leader was deposed.

use squall_system::{NodeSet, Note, ReadPath, Role};
use squall_trace::MessageId;

use crate::findings::{Findings, NodeNote};
use crate::per_node::PerNode;
use crate::replica::Replica;
use crate::requests::RequestAtNode;

invariant! {
    /// a majority confirms a leader before it answers a read (thesis, 6.4)
    "read-quorum" needs IndexRead, Members {
        /// a leader answered a read that no majority had confirmed
        Unconfirmed = "unconfirmed",
    }
}

/// Remembers who sent what to whom last.
#[derive(Debug, Default)]
pub(crate) struct ReadQuorum {
    /// By receiver and sender: the event in which the newest message left that has arrived.
    heard: PerNode<Heard>,
}

#[derive(Debug)]
struct Heard([u64; 64]);

impl Default for Heard {
    fn default() -> Self {
        Heard([0; 64])
    }
}

impl ReadQuorum {
    /// A message arrives, which had left in the event `sent`.
    #[inline]
    pub(crate) fn receive(&mut self, message: MessageId, sent: u64) {
        let last = &mut self.heard[message.to].0[message.from as usize];
        *last = sent.max(*last);
    }

    /// Checks an answer of the node `replica`; `request` is when it took the request.
    pub(crate) fn observe(
        &self,
        event: NodeNote<'_>,
        request: RequestAtNode,
        replica: &Replica,
        findings: &mut Findings,
    ) {
        let Note::Read { path: ReadPath::ReadIndex, .. } = *event.note else { return };
        let Some(configuration) = replica.configuration else { return };
        let since = replica.since.configuration;
        if replica.role != Role::Leader || since > request.seq {
            return;
        }
        let heard = &self.heard[event.node].0;
        let voters = configuration.voters.union(configuration.outgoing);
        let confirms = |id: &u64| *id == event.node || heard[*id as usize] > request.seq;
        let confirmed: NodeSet = voters.iter().filter(confirms).collect();
        if !configuration.has_quorum(confirmed) {
            findings.report_of(
                request.id,
                Kind::Unconfirmed,
                &[since, request.seq, event.seq].map(|seq| (event.node, seq)),
                format!(
                    "n{} answered a read by a read index, which at most {confirmed} can have confirmed \
                     in {configuration}",
                    event.node
                ),
            );
        }
    }
}
