//! The IDs by which events refer to faults, messages and other entities.

use std::fmt;

use squall_history::OpId;
use squall_history::line::{parse_canonical_number, parse_prefixed_number};
use squall_system::{MessageKind, NodeId};

/// The ID of a fault: its one-based position in the run's fault schedule, displayed as `f1`, `f2`
/// and so on.
pub type FaultId = u32;

/// The ID that stands for no planned fault, as when the simulator itself stops a node.
pub const NO_FAULT: FaultId = 0;

/// Identifies a message by its sender, its receiver and its sequence number on that link.
///
/// It is displayed as `n1>n3#88`, the 88th message from n1 to n3. Numbering each link separately
/// keeps IDs stable when the shrinker removes a fault that affects other links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MessageId {
    /// The node that sent the message.
    pub from: NodeId,
    /// The node that the message is addressed to.
    pub to: NodeId,
    /// The sequence number of the message on this link, starting at 1.
    pub number: u64,
}

impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}>n{}#{}", self.from, self.to, self.number)
    }
}

impl MessageId {
    /// Parses a directed link such as `n1>n3`.
    pub(crate) fn parse_link(text: &str) -> Option<(NodeId, NodeId)> {
        let (from, to) = text.split_once('>')?;
        Some((parse_prefixed_number(from, 'n')?, parse_prefixed_number(to, 'n')?))
    }

    /// Parses an ID such as `n1>n3#88`, or returns `None` if `text` is malformed.
    #[must_use]
    pub fn parse(text: &str) -> Option<MessageId> {
        let (link, number) = text.split_once('#')?;
        let (from, to) = MessageId::parse_link(link)?;
        Some(MessageId { from, to, number: parse_canonical_number(number)? })
    }
}

/// The node, message, operation and other entities that an event refers to.
///
/// Filters and reports use this to treat all event kinds uniformly.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventSubject {
    /// The node on which the event occurs. For a message event, this is the sender or the receiver.
    pub node: Option<NodeId>,
    /// The message that is sent, delivered, dropped, duplicated or corrupted.
    pub message: Option<MessageId>,
    /// The type of the message in `message`.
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
