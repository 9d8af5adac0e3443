//! The state that a node reports when the host polls it.

use crate::id::{NodeId, NodeSet};
use crate::raft_event::Role;

/// A node's current Raft state, returned by [`crate::System::status`].
///
/// A field is `None` if the node doesn't report it, so the default value reports nothing. A node
/// that knows every field can convert from [`RaftStatus`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
    /// The node's role.
    pub role: Option<Role>,
    /// The current term.
    pub term: Option<u64>,
    /// The candidate that the node voted for in this term, or 0 for none.
    pub vote: Option<NodeId>,
    /// The known leader, or 0 for none.
    pub leader: Option<NodeId>,
    /// The highest index known to be committed.
    pub commit: Option<u64>,
    /// The highest index applied to the state machine.
    pub applied: Option<u64>,
    /// The first index in the log. Earlier entries are covered by the snapshot.
    pub first_index: Option<u64>,
    /// The last index in the log.
    pub last_index: Option<u64>,
    /// The digest of the state machine at index `applied`.
    pub digest: Option<u64>,
    /// The voters in the current configuration. Empty if the node has no configuration yet or
    /// doesn't report it.
    pub voters: NodeSet,
    /// The previous voters during joint consensus; empty otherwise.
    pub outgoing: NodeSet,
    /// The learners in the current configuration.
    pub learners: NodeSet,
    /// Reserves room for new fields. Unlike `#[non_exhaustive]`, it allows the `..base` syntax.
    #[doc(hidden)]
    pub _non_exhaustive: (),
}

/// The complete Raft state of a node. Converts to a [`NodeStatus`] in which every field is known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RaftStatus {
    /// The node's role.
    pub role: Role,
    /// The current term.
    pub term: u64,
    /// The candidate that the node voted for in this term, or 0 for none.
    pub vote: NodeId,
    /// The known leader, or 0 for none.
    pub leader: NodeId,
    /// The highest index known to be committed.
    pub commit: u64,
    /// The highest index applied to the state machine.
    pub applied: u64,
    /// The first index in the log. Earlier entries are covered by the snapshot.
    pub first_index: u64,
    /// The last index in the log.
    pub last_index: u64,
    /// The digest of the state machine at index `applied`.
    pub digest: u64,
    /// The voters in the current configuration.
    pub voters: NodeSet,
    /// The previous voters during joint consensus; empty otherwise.
    pub outgoing: NodeSet,
    /// The learners in the current configuration.
    pub learners: NodeSet,
}

impl RaftStatus {
    /// Returns every node in the configuration: the voters, the outgoing voters and the learners.
    #[must_use]
    pub fn members(&self) -> NodeSet {
        self.voters.union(self.outgoing).union(self.learners)
    }
}

impl From<RaftStatus> for NodeStatus {
    #[inline]
    fn from(status: RaftStatus) -> Self {
        NodeStatus {
            role: Some(status.role),
            term: Some(status.term),
            vote: Some(status.vote),
            leader: Some(status.leader),
            commit: Some(status.commit),
            applied: Some(status.applied),
            first_index: Some(status.first_index),
            last_index: Some(status.last_index),
            digest: Some(status.digest),
            voters: status.voters,
            outgoing: status.outgoing,
            learners: status.learners,
            _non_exhaustive: (),
        }
    }
}

/// The term and digest of a log entry, which identify it without its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryFingerprint {
    /// The entry's term.
    pub term: u64,
    /// A digest of the entry's kind and payload.
    pub digest: u64,
}
