//! Tracks requests that await a reply from the node or the leader.

use std::collections::BTreeMap;

use squall_system::{Admin, NodeId, Reply, RequestId};
use tokio::sync::oneshot;

/// The origin of a request, which determines where its reply goes.
pub(super) enum Requester {
    /// An HTTP client of this process.
    Client {
        answer: oneshot::Sender<Reply>,
        /// The administrative request, if any, to forward when another node is the leader.
        admin: Option<Admin>,
    },
    /// A peer that forwarded an administrative request, and the peer's id for that request.
    Peer { from: NodeId, id: u64 },
    /// The driver, looking up a member's address.
    Address(NodeId),
    /// The driver, looking up a member's disk id.
    Disk(NodeId),
    /// The driver, writing a member's record or disk id.
    Record,
}

/// The requests that are awaiting a reply.
#[derive(Default)]
pub(super) struct Requesters {
    last: RequestId,
    node: BTreeMap<RequestId, Requester>,
    /// Clients whose request was forwarded to the leader.
    forwarded: BTreeMap<u64, oneshot::Sender<Reply>>,
}

impl Requesters {
    /// Registers a request to the node and returns its id.
    pub(super) fn wait(&mut self, waiter: Requester) -> RequestId {
        self.last += 1;
        self.node.insert(self.last, waiter);
        self.last
    }

    /// Removes a request and returns its origin.
    pub(super) fn take(&mut self, request: RequestId) -> Option<Requester> {
        self.node.remove(&request)
    }

    /// Returns whether `request` is one of the driver's own lookups.
    pub(super) fn is_own(&self, request: RequestId) -> bool {
        matches!(self.node.get(&request), Some(Requester::Address(_) | Requester::Disk(_)))
    }

    /// Registers a request that is being forwarded to the leader and returns its id.
    pub(super) fn forward(&mut self, answer: oneshot::Sender<Reply>) -> u64 {
        self.last += 1;
        self.forwarded.insert(self.last, answer);
        self.last
    }

    /// Passes the leader's reply on to the client.
    pub(super) fn answer_forwarded(&mut self, id: u64, reply: Reply) {
        if let Some(answer) = self.forwarded.remove(&id) {
            // The client may have disconnected.
            let _ = answer.send(reply);
        }
    }

    /// Forgets forwarded requests whose client has disconnected. Local requests need no cleanup,
    /// because the node always replies.
    pub(super) fn remove_abandoned(&mut self) {
        self.forwarded.retain(|_, answer| !answer.is_closed());
    }
}
