//! The IDs by which events refer to faults, messages and other entities.

use std::fmt;
use std::hash::{Hash, Hasher};

use squall_history::OpId;
use squall_history::line::{parse_canonical_number, parse_prefixed_number};
use squall_system::{MessageKind, NodeId, hash_name};

/// The ID that takes the place of a node's in the assertions, coverage points and log records of a
/// system's own workload.
pub const WORKLOAD: NodeId = NodeId::MAX;

/// The ID of a node or of the [`WORKLOAD`], which is displayed as `n2` or `workload`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SourceName(pub NodeId);

impl SourceName {
    pub(crate) fn parse(text: &str) -> Option<NodeId> {
        if text == "workload" { Some(WORKLOAD) } else { parse_prefixed_number(text, 'n') }
    }
}

impl fmt::Display for SourceName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            WORKLOAD => f.pad("workload"),
            node => f.pad(&format!("n{node}")),
        }
    }
}

/// The ID of a fault, as its scenario and the run's plan give it: `f2`, or a name such as `add-n6`.
///
/// The text is stored inline, so that events can be copied. Shorter IDs sort first, which puts `f2`
/// before `f10`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct FaultId {
    len: u8,
    bytes: [u8; FaultId::MAX_BYTES],
}

/// The ID that stands for no planned fault, as when the simulator itself stops a node.
pub const NO_FAULT: FaultId = FaultId { len: 0, bytes: [0; FaultId::MAX_BYTES] };

impl FaultId {
    const MAX_BYTES: usize = 47;

    /// Creates an ID. The end of a very long one is replaced by its hash, which keeps it unique.
    #[must_use]
    pub fn new(text: &str) -> FaultId {
        if text.len() > FaultId::MAX_BYTES {
            let start: String = text.chars().take_while(char::is_ascii).take(30).collect();
            return FaultId::new(&format!("{start}~{:016x}", hash_name(text)));
        }

        let mut id = FaultId { len: text.len() as u8, ..NO_FAULT };
        id.bytes[..text.len()].copy_from_slice(text.as_bytes());
        id
    }

    /// Creates an ID of the default form, such as `f2`.
    #[must_use]
    pub fn numbered(number: u32) -> FaultId {
        FaultId::new(&format!("f{number}"))
    }

    /// Returns the ID as text, which is empty for [`NO_FAULT`].
    #[must_use]
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.bytes[..self.len.into()]).expect("the bytes came from a string")
    }
}

impl Default for FaultId {
    fn default() -> Self {
        NO_FAULT
    }
}

impl Hash for FaultId {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(&self.bytes[..self.len.into()]);
    }
}

impl fmt::Display for FaultId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl fmt::Debug for FaultId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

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

#[cfg(test)]
mod tests {
    use super::FaultId;

    #[test]
    fn long_fault_ids_stay_distinct_and_survive_a_trace() {
        let long = |end| FaultId::new(&format!("{}{end}", "partition-".repeat(9)));
        assert_ne!(long("é1"), long("é2"));
        assert_eq!(FaultId::new(long("é1").as_str()), long("é1"));
        assert!(FaultId::numbered(2) < FaultId::numbered(10));
    }
}
