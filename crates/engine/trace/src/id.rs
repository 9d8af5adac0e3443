//! IDs of messages and faults.

use std::fmt;

use squall_history::line::{parse_tagged, plain_number};
use squall_system::NodeId;

/// The one-based position of a fault in the plan, displayed as `f1`, `f2` and so on. Zero means no
/// fault.
pub type FaultId = u32;

/// Identifies a message by its sender, its receiver and its sequence number on that link.
///
/// It is displayed as `n1>n3#88`, the 88th message from n1 to n3. Numbering each link separately
/// keeps IDs stable when the shrinker removes a fault that affects other links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    /// Parses an ID such as `n1>n3#88`, or returns `None` if `text` is malformed.
    #[must_use]
    pub fn parse(text: &str) -> Option<MessageId> {
        let (link, number) = text.split_once('#')?;
        let (from, to) = link.split_once('>')?;
        let [from, to] = [parse_tagged(from, 'n')?, parse_tagged(to, 'n')?];
        Some(MessageId { from, to, number: plain_number(number)? })
    }
}
