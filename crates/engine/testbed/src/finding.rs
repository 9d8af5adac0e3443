//! What a cluster did not do in time.

use squall_history::OpId;
use squall_system::NodeId;

use crate::signatures::Liveness;

/// Something that the cluster must do and did not.
#[derive(Clone, Debug)]
pub(crate) struct Finding {
    pub(crate) kind: Liveness,
    pub(crate) message: String,
    /// The first event at which it made no progress.
    pub(crate) since: Option<u64>,
    pub(crate) nodes: Vec<NodeId>,
    pub(crate) ops: Vec<OpId>,
}

impl Finding {
    /// A finding that concerns no node and no operation yet.
    pub(crate) fn new(kind: Liveness, message: String) -> Self {
        Finding { kind, message, since: None, nodes: Vec::new(), ops: Vec::new() }
    }

    /// Sets the first event at which there was no progress, if it is known.
    pub(crate) fn since(self, since: Option<u64>) -> Self {
        Finding { since, ..self }
    }

    /// Names the nodes concerned.
    pub(crate) fn of_nodes(self, nodes: impl IntoIterator<Item = NodeId>) -> Self {
        Finding { nodes: nodes.into_iter().collect(), ..self }
    }

    /// Names the operation concerned, if it is known.
    pub(crate) fn of_op(self, id: impl Into<Option<OpId>>) -> Self {
        Finding { ops: id.into().into_iter().collect(), ..self }
    }
}
