//! The state that a node reports when the host polls it.

use crate::id::{NodeId, NodeSet};
use crate::raft_event::Role;

/// A node's current Raft state, returned by [`crate::System::status`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeStatus {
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

/// The term and digest of a log entry, which identify it without its payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntryFingerprint {
    /// The entry's term.
    pub term: u64,
    /// A digest of the entry's kind and payload.
    pub digest: u64,
}
