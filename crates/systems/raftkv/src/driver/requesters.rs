//! The requesters that wait for an answer of the node, or of the leader.

use std::collections::BTreeMap;

use squall_system::{Admin, NodeId, Reply, RequestId};
use tokio::sync::oneshot;

/// The origin of a request.
pub(super) enum Requester {
    /// A client of this process.
    Client {
        answer: oneshot::Sender<Reply>,
        /// The change to forward if another node leads.
        admin: Option<Admin>,
    },
    /// A peer that forwarded a change to this node as the leader, and its number for the change.
    Peer { from: NodeId, id: u64 },
    /// The driver itself, about the address of a member.
    Address(NodeId),
    /// The driver itself, about the disk of a member.
    Disk(NodeId),
    /// The driver, which writes down something about a member.
    Record,
}

/// All requesters that wait.
#[derive(Default)]
pub(super) struct Requesters {
    last: RequestId,
    node: BTreeMap<RequestId, Requester>,
    /// Clients whose change was forwarded to the leader.
    forwarded: BTreeMap<u64, oneshot::Sender<Reply>>,
}

impl Requesters {
    /// A name for a request that is handed to the node.
    pub(super) fn wait(&mut self, waiter: Requester) -> RequestId {
        self.last += 1;
        self.node.insert(self.last, waiter);
        self.last
    }

    /// The requester that waits for the node's answer.
    pub(super) fn take(&mut self, request: RequestId) -> Option<Requester> {
        self.node.remove(&request)
    }

    /// Whether the driver itself asked.
    pub(super) fn is_own(&self, request: RequestId) -> bool {
        matches!(self.node.get(&request), Some(Requester::Address(_) | Requester::Disk(_)))
    }

    /// A number for a change that is forwarded to the leader.
    pub(super) fn forward(&mut self, answer: oneshot::Sender<Reply>) -> u64 {
        self.last += 1;
        self.forwarded.insert(self.last, answer);
        self.last
    }

    /// The leader's answer to a change.
    pub(super) fn answer_forwarded(&mut self, id: u64, reply: Reply) {
        if let Some(answer) = self.forwarded.remove(&id) {
            // The client may have hung up.
            let _ = answer.send(reply);
        }
    }

    /// Drops clients that hung up before the leader answered. The node itself always answers.
    pub(super) fn remove_abandoned(&mut self) {
        self.forwarded.retain(|_, answer| !answer.is_closed());
    }
}
