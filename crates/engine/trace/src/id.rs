//! What are messages and faults called in a trace?

use std::fmt;

use squall_history::line::{parse_tagged, plain_number};
use squall_system::NodeId;

/// Names a fault of the plan, from 1 (`f1`); 0 for none.
pub type FaultId = u32;

/// Names a message: the number of the message on its directed link, from 1. Removing a fault
/// elsewhere does not renumber it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MessageId {
    /// The sender.
    pub from: NodeId,
    /// The receiver.
    pub to: NodeId,
    /// Counts the messages of this link.
    pub number: u64,
}

/// `n1>n3#88`.
impl fmt::Display for MessageId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}>n{}#{}", self.from, self.to, self.number)
    }
}

impl MessageId {
    /// Reads a name as it is written.
    #[must_use]
    pub fn parse(text: &str) -> Option<MessageId> {
        let (link, number) = text.split_once('#')?;
        let (from, to) = link.split_once('>')?;
        let [from, to] = [parse_tagged(from, 'n')?, parse_tagged(to, 'n')?];
        Some(MessageId { from, to, number: plain_number(number)? })
    }
}
