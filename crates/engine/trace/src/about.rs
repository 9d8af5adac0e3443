//! What is an event about? For filters, pictures and explanations.

use squall_history::OpId;
use squall_system::{MessageKind, NodeId};

use crate::id::{FaultId, MessageId};

/// The subject of an event. Each form of a field adds its part.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct About {
    /// The node on which it happens; for messages, the end at which it happens.
    pub node: Option<NodeId>,
    /// The message.
    pub message: Option<MessageId>,
    /// The type of the message.
    pub message_kind: Option<MessageKind>,
    /// The operation.
    pub op: Option<OpId>,
    /// The fault that it is, or that is the reason for it.
    pub fault: Option<FaultId>,
    /// The term that it names.
    pub term: Option<u64>,
    /// The index that it names.
    pub index: Option<u64>,
}
