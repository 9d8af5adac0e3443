//! What the cluster had promised when a request reached a node: a read that is answered later
//! must not be older than that (*thesis §6.4*).

use squall_history::OpId;
use squall_system::{NodeId, Note};

use crate::findings::NodeNote;

/// A number, with the first node that reported it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FirstReport {
    /// The number.
    pub(crate) value: u64,
    /// The node.
    pub(crate) node: NodeId,
    /// The event in which it did.
    pub(crate) seq: u64,
}

/// A request, and what the cluster had promised when a node took it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestAtNode {
    node: NodeId,
    /// The operation.
    pub(crate) id: OpId,
    /// The event in which the node took it.
    pub(crate) seq: u64,
    /// The highest index that any node had called committed.
    pub(crate) committed: FirstReport,
    /// The highest term that any node had led.
    pub(crate) led: FirstReport,
}

/// The last operation of a client, and where it was asked.
#[derive(Clone, Debug, Default)]
struct ClientRequests {
    number: u64,
    /// The first time at each node: an answer may be one to the first attempt there.
    requests: Vec<RequestAtNode>,
}

/// The last request of each client.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    committed: FirstReport,
    /// By client.
    clients: Vec<ClientRequests>,
}

impl Requests {
    /// Takes in a note.
    pub(crate) fn observe(&mut self, event: NodeNote<'_>) {
        if let Note::Commit { index } = *event.note
            && index > self.committed.value
        {
            self.committed = FirstReport { value: index, node: event.node, seq: event.seq };
        }
    }

    /// A node takes a request, when `led` is the highest term that any node had led. One of an
    /// operation that is over is passed by.
    pub(crate) fn take(&mut self, seq: u64, node: NodeId, id: OpId, led: FirstReport) {
        let Ok(place) = usize::try_from(id.client) else { return };
        if self.clients.len() <= place {
            self.clients.resize(place + 1, ClientRequests::default());
        }
        let last = &mut self.clients[place];
        if id.number > last.number {
            last.number = id.number;
            last.requests.clear();
        }
        if id.number == last.number && !last.requests.iter().any(|request| request.node == node) {
            last.requests.push(RequestAtNode { node, id, seq, committed: self.committed, led });
        }
    }

    /// The first request that `node` took for an operation that its client still waits for.
    pub(crate) fn find(&self, node: NodeId, id: OpId) -> Option<RequestAtNode> {
        let last = self.clients.get(usize::try_from(id.client).ok()?)?;
        let at = last.requests.iter().find(|request| request.node == node).copied();
        at.filter(|_| last.number == id.number)
    }
}
