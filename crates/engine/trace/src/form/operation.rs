//! Codecs for client and admin operations.

use serde_json::Value;
use squall_history::OpId;
use squall_history::json::{Fields, Sink};
use squall_history::line::{self as ops, parse_tagged};
use squall_system::{Admin, ConfChange, Op, RequestId, Transition};

use super::{Form, ParseError};
use crate::about::About;

/// Encodes an operation ID, such as `c2.5`.
pub(crate) struct OpName;

impl Form<OpId> for OpName {
    const TYPE: &'static str = "op";

    #[inline]
    fn write(value: &OpId, _key: &str, line: &mut impl Sink) {
        ops::write_id(line, *value);
    }

    fn parse(_key: &str, line: Fields<'_>) -> Result<OpId, ParseError> {
        Ok(ops::parse_id(line)?)
    }

    fn add_about(value: &OpId, about: &mut About) {
        about.op = Some(*value);
    }
}

/// Encodes an operation ID, and its client under a separate key.
pub(crate) struct ClientOp;

impl Form<OpId> for ClientOp {
    const TYPE: &'static str = "op";
    const OTHER_KEYS: &[[&'static str; 3]] = &[["client", "client", "The client."]];

    #[inline]
    fn write(value: &OpId, key: &str, line: &mut impl Sink) {
        OpName::write(value, key, line);
        line.name("client", format_args!("c{}", value.client), []);
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<OpId, ParseError> {
        OpName::parse(key, line)
    }

    fn add_about(value: &OpId, about: &mut About) {
        OpName::add_about(value, about);
    }
}

/// Encodes a request ID, and the operation that it belongs to under a separate key.
pub(crate) struct Request;

impl Form<RequestId> for Request {
    const TYPE: &'static str = "number";
    const OTHER_KEYS: &[[&'static str; 3]] =
        &[["op", "op", "The operation that the request is for."]];

    #[inline]
    fn write(value: &RequestId, key: &str, line: &mut impl Sink) {
        line.number(key, *value);
        line.name("op", OpId::of(*value), []);
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<RequestId, ParseError> {
        Ok(line.number(key)?)
    }

    fn add_about(value: &RequestId, about: &mut About) {
        about.op = Some(OpId::of(*value));
    }
}

/// Encodes a client operation and its arguments.
pub(crate) struct StoreOp;

impl Form<Box<Op>> for StoreOp {
    const TYPE: &'static str = "text";
    const OTHER_KEYS: &[[&'static str; 3]] = &[
        ["key", "bytes", "The key."],
        ["expect", "answer?", "What the key must hold; null if it must be absent."],
        ["in", "bytes?", "The value that is written."],
    ];

    #[inline]
    fn write(value: &Box<Op>, _key: &str, line: &mut impl Sink) {
        ops::write_op(line, value);
    }

    fn parse(_key: &str, line: Fields<'_>) -> Result<Box<Op>, ParseError> {
        ops::parse_op(line)?.map(Box::new).ok_or(ParseError::UnknownKind)
    }
}

/// Encodes a membership change or a leadership transfer.
pub(crate) struct AdminChange;

impl Form<Box<Admin>> for AdminChange {
    const TYPE: &'static str = "text";
    const OTHER_KEYS: &[[&'static str; 3]] = &[
        ["to", "node?", "The next leader."],
        ["changes", "changes?", "Pairs of a verb and a node."],
        ["transition", "text?", "`joint` for joint consensus, else `auto`."],
    ];

    fn write(value: &Box<Admin>, key: &str, line: &mut impl Sink) {
        match &**value {
            Admin::Transfer { to } => {
                line.text(key, "transfer");
                line.node("to", *to);
            }
            Admin::Reconfigure { changes, transition } => {
                line.text(key, "reconfigure");
                line.list("changes", changes.iter(), |list, change| {
                    let pair = format_args!("[\"{}\",\"n{}\"]", verb(*change), change.node());
                    list.value("", pair, [place(*change) as u64, change.node()]);
                });
                let is_joint = *transition == Transition::Joint;
                line.text("transition", if is_joint { "joint" } else { "auto" });
            }
        }
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<Box<Admin>, ParseError> {
        let admin = match line.text(key)? {
            "transfer" => Admin::Transfer { to: line.node("to")? },
            "reconfigure" => {
                let changes = line.each("changes", "pairs of a verb and a node", change)?;
                let transition = line.parsed("transition", "auto or joint", |text| match text {
                    "auto" => Some(Transition::Auto),
                    "joint" => Some(Transition::Joint),
                    _ => None,
                })?;
                Admin::Reconfigure { changes, transition }
            }
            _ => return Err(ParseError::UnknownKind),
        };
        Ok(Box::new(admin))
    }
}

/// The name of a membership change in traces, and its constructor.
type Verb = (&'static str, fn(u64) -> ConfChange);

const VERBS: [Verb; 3] = [
    ("add-voter", ConfChange::AddVoter),
    ("add-learner", ConfChange::AddLearner),
    ("remove", ConfChange::Remove),
];

/// Returns the name of a membership change in traces, such as `add-voter`.
pub(crate) fn verb(change: ConfChange) -> &'static str {
    VERBS[place(change)].0
}

fn place(change: ConfChange) -> usize {
    let found = VERBS.iter().position(|(_, of)| of(change.node()) == change);
    found.expect("every change has a verb")
}

fn change(value: &Value) -> Option<ConfChange> {
    let [verb, node] = value.as_array()?.as_slice() else { return None };
    let (_, of) = VERBS.iter().find(|(name, _)| verb == name)?;
    Some(of(parse_tagged(node.as_str()?, 'n')?))
}
