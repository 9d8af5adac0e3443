//! The targets that an explanation can be requested for, such as a violation, a node or a message.

use std::fmt;

use squall_history::OpId;
use squall_history::line::{parse_canonical_number, parse_op_id, parse_prefixed_number};
use squall_system::NodeId;
use squall_trace::{FaultId, MessageId};

/// The violation, event or other item in a trace that the user wants explained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExplainTarget {
    /// The violation with this signature, such as `vote-persistence/forgotten`, or the first
    /// violation if `None`.
    Violation(Option<String>),
    /// The event with this sequence number.
    Event(u64),
    /// A fault and its effects, written as `f3`.
    Fault(FaultId),
    /// The final state of a node, written as `n2`.
    Node(NodeId),
    /// A message, written as `n1>n3#42`.
    Message(MessageId),
    /// The entry at an index in a node's log, written as `n3@17`.
    Entry(NodeId, u64),
    /// A client or admin operation, written as `c2.5`.
    Operation(OpId),
}

impl ExplainTarget {
    /// A description of the syntax that [`parse`](Self::parse) accepts, for help and error
    /// messages.
    pub const TARGET_SYNTAX_HELP: &str = "`violation`, a signature (vote-persistence/forgotten), an event (its seq), a fault (f3), a \
         node (n2), a message (n1>n3#42), an entry (n3@17) or an operation (c2.5)";

    /// Parses a target, such as `n2` or `c2.5`.
    ///
    /// # Errors
    ///
    /// Returns a message that lists the accepted forms if `text` matches none of them.
    pub fn parse(text: &str) -> Result<ExplainTarget, String> {
        let entry = |(node, index)| {
            Some(ExplainTarget::Entry(
                parse_prefixed_number(node, 'n')?,
                parse_canonical_number(index)?,
            ))
        };
        let fault = |text| FaultId::try_from(parse_prefixed_number(text, 'f')?).ok();
        let found = match text {
            "violation" => Some(ExplainTarget::Violation(None)),
            _ if text.contains('/') => Some(ExplainTarget::Violation(Some(text.to_owned()))),
            _ => None,
        };
        found
            .or_else(|| parse_canonical_number(text).map(ExplainTarget::Event))
            .or_else(|| fault(text).map(ExplainTarget::Fault))
            .or_else(|| parse_prefixed_number(text, 'n').map(ExplainTarget::Node))
            .or_else(|| MessageId::parse(text).map(ExplainTarget::Message))
            .or_else(|| text.split_once('@').and_then(entry))
            .or_else(|| parse_op_id(text).map(ExplainTarget::Operation))
            .ok_or_else(|| {
                format!("cannot explain `{text}`; expected {}", ExplainTarget::TARGET_SYNTAX_HELP)
            })
    }
}

/// Formats the target in the syntax that [`parse`](Self::parse) accepts.
impl fmt::Display for ExplainTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ExplainTarget::Violation(None) => write!(f, "violation"),
            ExplainTarget::Violation(Some(signature)) => write!(f, "{signature}"),
            ExplainTarget::Event(seq) => write!(f, "{seq}"),
            ExplainTarget::Fault(fault) => write!(f, "f{fault}"),
            ExplainTarget::Node(node) => write!(f, "n{node}"),
            ExplainTarget::Message(message) => write!(f, "{message}"),
            ExplainTarget::Entry(node, index) => write!(f, "n{node}@{index}"),
            ExplainTarget::Operation(op) => write!(f, "{op}"),
        }
    }
}
