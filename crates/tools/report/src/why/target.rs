//! The targets that an explanation can be requested for, such as a violation, a node or a message.

use std::fmt;

use squall_history::OpId;
use squall_history::line::{parse_canonical_number, parse_op_id, parse_prefixed_number};
use squall_system::NodeId;
use squall_trace::{FaultId, MessageId, SignaturePattern};

/// The violation, event or other item in a trace that the user wants explained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ExplainTarget {
    /// The violation with this signature, such as `vote-persistence/forgotten`, or the one that
    /// names the verdict if `None`.
    Violation(Option<SignaturePattern>),
    /// The violation at this position in the verdict, counting from 1, written as `v2`. It tells
    /// apart violations that have the same signature.
    NthViolation(u64),
    /// The event with this sequence number.
    Event(u64),
    /// A fault and its effects, written as `f3` or, for any ID, as `fault:add-n6`.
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

/// The error returned for text that is not an [`ExplainTarget`]. Its message lists the accepted
/// forms.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("cannot explain `{0}`; expected {syntax}", syntax = ExplainTarget::TARGET_SYNTAX_HELP)]
pub struct ParseTargetError(String);

impl ExplainTarget {
    /// A description of the syntax that [`parse`](Self::parse) accepts, for help and error
    /// messages.
    pub const TARGET_SYNTAX_HELP: &str = "`violation`, a signature (vote-persistence/forgotten), a violation's position (v2), \
         an event (its seq), a fault (f3 or fault:NAME), a \
         node (n2), a message (n1>n3#42), an entry (n3@17) or an operation (c2.5)";

    /// Parses a target, such as `n2` or `c2.5`.
    ///
    /// # Errors
    ///
    /// Fails if `text` has none of the accepted forms.
    pub fn parse(text: &str) -> Result<ExplainTarget, ParseTargetError> {
        let target = if text == "violation" {
            ExplainTarget::Violation(None)
        } else if let Ok(pattern) = text.parse() {
            ExplainTarget::Violation(Some(pattern))
        } else if let Some(seq) = parse_canonical_number(text) {
            ExplainTarget::Event(seq)
        } else if let Some(id) = text.strip_prefix("fault:") {
            ExplainTarget::Fault(FaultId::new(id))
        } else if is_default_fault_id(text) {
            ExplainTarget::Fault(FaultId::new(text))
        } else if let Some(number) = parse_prefixed_number(text, 'v') {
            ExplainTarget::NthViolation(number)
        } else if let Some(node) = parse_prefixed_number(text, 'n') {
            ExplainTarget::Node(node)
        } else if let Some(message) = MessageId::parse(text) {
            ExplainTarget::Message(message)
        } else if let Some((node, index)) = text.split_once('@')
            && let Some(node) = parse_prefixed_number(node, 'n')
            && let Some(index) = parse_canonical_number(index)
        {
            ExplainTarget::Entry(node, index)
        } else if let Some(op) = parse_op_id(text) {
            ExplainTarget::Operation(op)
        } else {
            return Err(ParseTargetError(text.to_owned()));
        };
        Ok(target)
    }
}

/// Returns whether `text` is an ID such as `f3`, or `f3-2` for the second repetition of that fault.
fn is_default_fault_id(text: &str) -> bool {
    let first = text.split('-').next().unwrap_or(text);
    parse_prefixed_number(first, 'f').is_some()
}

/// Formats the target in the syntax that [`parse`](Self::parse) accepts.
impl fmt::Display for ExplainTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ExplainTarget::Violation(None) => write!(f, "violation"),
            ExplainTarget::Violation(Some(signature)) => write!(f, "{signature}"),
            ExplainTarget::NthViolation(number) => write!(f, "v{number}"),
            ExplainTarget::Event(seq) => write!(f, "{seq}"),
            ExplainTarget::Fault(id) if is_default_fault_id(id.as_str()) => write!(f, "{id}"),
            ExplainTarget::Fault(id) => write!(f, "fault:{id}"),
            ExplainTarget::Node(node) => write!(f, "n{node}"),
            ExplainTarget::Message(message) => write!(f, "{message}"),
            ExplainTarget::Entry(node, index) => write!(f, "n{node}@{index}"),
            ExplainTarget::Operation(op) => write!(f, "{op}"),
        }
    }
}
