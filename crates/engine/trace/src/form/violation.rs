//! The codec for violations.

use serde_json::Value;
use squall_history::Violation;
use squall_history::json::{Fields, Sink};
use squall_history::line::{parse_op_id, parse_tagged};

use super::{Form, ParseError};

/// Encodes a violation and its evidence.
pub(crate) struct BrokenPromise;

impl Form<Box<Violation>> for BrokenPromise {
    const TYPE: &'static str = "text";
    const OTHER_KEYS: &[[&'static str; 3]] = &[
        ["sig", "text", "The check, a slash, and the kind of violation."],
        ["msg", "text", "What happened, in one sentence."],
        ["at", "number", "When the proof was complete, in virtual nanoseconds."],
        ["ops", "ops", "The operations concerned."],
        ["nodes", "nodes", "The nodes concerned."],
        ["indexes", "numbers", "The indexes of the log concerned."],
        ["core", "numbers", "The `seq` of the events that contradict each other."],
    ];

    fn write(value: &Box<Violation>, key: &str, line: &mut impl Sink) {
        line.text(key, &value.check);
        line.text("sig", &value.signature());
        line.text("msg", &value.message);
        line.number("at", value.at);
        line.list("ops", value.ops.iter(), |list, id| list.name("", id, [id.client, id.number]));
        line.list("nodes", value.nodes.iter(), |list, id| list.node("", *id));
        line.list("indexes", value.indexes.iter(), |list, index| list.number("", *index));
        line.list("core", value.core.iter(), |list, seq| list.number("", *seq));
    }

    fn parse(key: &str, line: Fields<'_>) -> Result<Box<Violation>, ParseError> {
        let check = line.text(key)?;
        let kind = line.parsed("sig", "the check, a slash and a kind", |sig| {
            Some(sig.strip_prefix(check)?.strip_prefix('/')?.to_owned())
        })?;
        Ok(Box::new(Violation {
            check: check.to_owned().into(),
            kind,
            message: line.text("msg")?.into(),
            at: line.number("at")?,
            ops: line.each("ops", "a list of operations", |value| parse_op_id(value.as_str()?))?,
            nodes: line.each("nodes", "a list of nodes", |id| parse_tagged(id.as_str()?, 'n'))?,
            indexes: line.each("indexes", "a list of numbers", Value::as_u64)?,
            core: line.each("core", "a list of numbers", Value::as_u64)?,
        }))
    }
}
