//! Client and administrative requests, and their replies.
//!
//! As in Jepsen, a request has one of three outcomes: it took effect, it definitely did not, or its
//! outcome is unknown. Never report an unknown outcome as a failure: the operation may already have
//! taken effect, or may do so later.

use serde::{Deserialize, Serialize};

use crate::id::{NodeId, NodeSet};
use crate::op::{Op, Output};
use crate::raft_event::ReadPath;

/// A client request to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Request {
    /// Executes an operation on the state machine.
    Op {
        /// The operation to execute.
        op: Op,
        /// How to serve the operation if it is a read. Ignored for writes.
        read: ReadMode,
        /// If set, retries of this request take effect at most once (*thesis §6.3*).
        session: Option<SessionSeq>,
    },
    /// Opens a client session. This is not idempotent: a retry may open an extra session, which is
    /// harmless.
    OpenSession,
    /// Changes the cluster's membership or leader.
    Admin(AdminRequest),
}

/// Identifies a request within a client session. Retries of a request use the same value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionSeq {
    /// The session ID from [`Response::Session`].
    pub session: u64,
    /// The request's sequence number, starting at 1. A session has at most one request in flight.
    pub seq: u64,
}

crate::named! {
    /// The mechanism that a client requests for a read (*thesis §6.4*).
    #[derive(Default)]
    pub enum ReadMode {
        /// The leader confirms its leadership with a round of heartbeats first. Linearizable.
        #[default]
        ReadIndex = "read-index",
        /// The leader relies on its lease. Linearizable as long as clock drift is bounded.
        Lease = "lease",
        /// The read is committed as a log entry. Linearizable.
        Log = "log",
        /// The node reads its local state, which may be stale.
        Local = "local",
    }
}

/// An administrative request. It may be sent to any node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AdminRequest {
    /// Changes the cluster's membership (*Raft §6, thesis §4*).
    Reconfigure {
        /// The changes to apply atomically.
        changes: Vec<ConfChange>,
        /// Whether to force joint consensus.
        transition: ConfTransition,
    },
    /// Transfers leadership to another node (*thesis §3.10*).
    Transfer {
        /// The node that should become the new leader.
        to: NodeId,
    },
}

/// A membership change that affects one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfChange {
    /// Adds a voter, or promotes a learner.
    AddVoter(NodeId),
    /// Adds a learner, or demotes a voter.
    AddLearner(NodeId),
    /// Removes a voter or learner.
    Remove(NodeId),
}

/// The protocol used to move from one cluster configuration to the next.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfTransition {
    /// Applies a single change directly, and uses joint consensus for multiple changes.
    #[default]
    Auto,
    /// Always uses joint consensus, and leaves the joint configuration automatically.
    Joint,
}

/// The outcome of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    /// The request took effect.
    Ok {
        /// The result of the request.
        response: Response,
        /// The log index at which a write took effect or a read was served, or 0 if not applicable.
        index: u64,
        /// The mechanism by which the request was served.
        path: ReadPath,
    },
    /// The request did not take effect and never will.
    Failed(Refusal),
    /// The request may have taken effect, or may do so later. The string explains why the node
    /// doesn't know the outcome.
    Unknown(&'static str),
}

/// The result of a successful request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response {
    /// The output of a [`Request::Op`].
    Output(Output),
    /// The ID of the session created by [`Request::OpenSession`].
    Session(u64),
    /// The change requested by an [`AdminRequest`] is in effect.
    Changed,
}

/// The reason why a request was rejected. A rejected request is guaranteed to have had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("the request was refused: {}", self.name())]
#[non_exhaustive]
pub enum Refusal {
    /// The node is not the leader.
    NotLeader {
        /// The current leader according to this node, or 0 if it is unknown.
        hint: NodeId,
    },
    /// The Raft library dropped the proposal before it reached the log.
    Dropped,
    /// Too many entries are uncommitted. The client should retry later.
    Overloaded,
    /// The session has expired or never existed.
    SessionExpired,
    /// The session has already executed a request with a higher sequence number.
    Superseded,
    /// Another membership change or leadership transfer is in progress.
    ChangePending,
    /// The change is not valid for the current membership.
    InvalidChange,
    /// The node could not confirm a read index in time.
    ReadTimeout,
    /// The leadership transfer did not complete.
    TransferFailed,
    /// The node is shutting down or is not a cluster member.
    Stopping,
    /// The system doesn't support this request.
    Unsupported,
    /// A key or value exceeds the size limit.
    TooLarge,
}

impl Refusal {
    /// Returns the name used in traces and histories.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Refusal::NotLeader { .. } => "not-leader",
            Refusal::Dropped => "dropped",
            Refusal::Overloaded => "overloaded",
            Refusal::SessionExpired => "session-expired",
            Refusal::Superseded => "superseded",
            Refusal::ChangePending => "change-pending",
            Refusal::InvalidChange => "invalid-change",
            Refusal::ReadTimeout => "read-timeout",
            Refusal::TransferFailed => "transfer-failed",
            Refusal::Stopping => "stopping",
            Refusal::Unsupported => "unsupported",
            Refusal::TooLarge => "too-large",
        }
    }
}

impl AdminRequest {
    /// Returns the nodes that the request refers to.
    #[must_use]
    pub fn nodes(&self) -> NodeSet {
        match self {
            AdminRequest::Transfer { to } => [*to].into_iter().collect(),
            AdminRequest::Reconfigure { changes, .. } => changes.iter().map(|c| c.node()).collect(),
        }
    }
}

impl ConfChange {
    /// Returns the node that the change affects.
    #[must_use]
    pub fn node(self) -> NodeId {
        match self {
            ConfChange::AddVoter(id) | ConfChange::AddLearner(id) | ConfChange::Remove(id) => id,
        }
    }
}
