//! The entities that an event refers to.

use squall_history::OpId;
use squall_system::{MessageKind, NodeId};

use crate::id::{FaultId, MessageId};

/// The node, message, operation and other entities that an event refers to.
///
/// Filters and reports use this to treat all event kinds uniformly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct About {
    /// The node on which the event occurs. For a message event, this is the sender or the receiver.
    pub node: Option<NodeId>,
    /// The message that is sent, delivered, dropped, duplicated or corrupted.
    pub message: Option<MessageId>,
    /// The type of that message.
    pub message_kind: Option<MessageKind>,
    /// The client or admin operation that the event belongs to.
    pub op: Option<OpId>,
    /// The fault that starts or ends, or that caused the event.
    pub fault: Option<FaultId>,
    /// The Raft term that the event carries.
    pub term: Option<u64>,
    /// The log index that the event carries.
    pub index: Option<u64>,
}
