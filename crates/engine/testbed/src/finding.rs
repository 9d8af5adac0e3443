use squall_history::OpId;
use squall_system::NodeId;

use crate::checks::Liveness;

/// A liveness failure, before it is recorded as a violation.
#[derive(Clone, Debug)]
pub(crate) struct LivenessFailure {
    pub(crate) kind: Liveness,
    pub(crate) message: String,
    /// The sequence number of the event at which the stall was first noticed.
    pub(crate) since: Option<u64>,
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) ops: Vec<OpId>,
}

impl LivenessFailure {
    pub(crate) fn new(kind: Liveness, message: String) -> Self {
        LivenessFailure { kind, message, since: None, nodes: Vec::new(), ops: Vec::new() }
    }

    /// Sets the event at which the stall was first noticed.
    pub(crate) fn since(self, since: Option<u64>) -> Self {
        LivenessFailure { since, ..self }
    }

    /// Sets the affected nodes.
    pub(crate) fn with_nodes(self, nodes: impl IntoIterator<Item = NodeId>) -> Self {
        LivenessFailure { nodes: nodes.into_iter().collect(), ..self }
    }

    /// Sets the affected operation.
    pub(crate) fn with_op(self, id: impl Into<Option<OpId>>) -> Self {
        LivenessFailure { ops: id.into().into_iter().collect(), ..self }
    }
}
