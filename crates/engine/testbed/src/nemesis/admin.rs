//! Membership changes and leadership transfers.
//!
//! The nemesis acts as an operator with client id 0. It sends each request to the leader and
//! retries until the request succeeds, is rejected as invalid, or runs out of time. Nodes that are
//! about to join are started first.

mod steps;

use std::collections::VecDeque;

use squall_system::{AdminRequest, Nanos, NodeId, NodeSet};
use squall_trace::FaultId;

/// An administrative request and its retry state.
struct AdminOp {
    admin: AdminRequest,
    /// The requests to send after this one succeeds.
    next: VecDeque<AdminRequest>,
    fault: FaultId,
    /// The time at which the request was first issued.
    started_at: Nanos,
    deadline: Nanos,
    attempt: u32,
    done: bool,
    /// The name of the most recent rejection.
    last_refusal: Option<&'static str>,
    cause: u64,
    /// The node for the next attempt, or 0 to use the current leader.
    hint: NodeId,
}

/// All administrative requests that the nemesis has issued.
#[derive(Default)]
pub(super) struct AdminRequests {
    operations: Vec<AdminOp>,
    /// The voter set of every requested configuration. Even a request that timed out can still take
    /// effect.
    requested_voters: Vec<NodeSet>,
}

impl AdminRequests {
    /// Returns the voter set of every requested configuration.
    pub(super) fn requested_voters(&self) -> &[NodeSet] {
        &self.requested_voters
    }
}
