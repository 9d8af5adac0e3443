//! Changes of the cluster that the nemesis asks for, again and again until they are done.

mod steps;

use std::collections::VecDeque;

use squall_system::{Admin, Nanos, NodeId, NodeSet};
use squall_trace::FaultId;

/// One change under way.
struct AdminOp {
    admin: Admin,
    /// What comes when it is done.
    next: VecDeque<Admin>,
    fault: FaultId,
    /// When it was asked for first.
    begun: Nanos,
    deadline: Nanos,
    attempt: u32,
    done: bool,
    /// The last refusal of the step under way.
    refused: Option<&'static str>,
    cause: u64,
    /// The node to ask; 0 for the leader.
    hint: NodeId,
}

/// All changes that were asked for.
#[derive(Default)]
pub(super) struct Administration {
    operations: Vec<AdminOp>,
    /// The voters of every configuration that was asked for: it may come into force at any time.
    asked_for: Vec<NodeSet>,
}

impl Administration {
    /// The voters of every configuration that was asked for.
    pub(super) fn asked_for(&self) -> &[NodeSet] {
        &self.asked_for
    }
}
