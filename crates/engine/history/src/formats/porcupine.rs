//! Reads a JSON array of Porcupine operations.
//!
//! ```json
//! [{"ClientId":1,"Input":{"Op":"put","Key":"x","Value":"7"},"Call":10,"Output":{},"Return":20}]
//! ```
//!
//! `Op` is `get`, `put`, `delete`, `append` or `cas`. A `cas` also has `Expect`, which is null for
//! an absent key. `Output` holds the `Value` that a `get` returned (null for an absent key), or
//! `Swapped` for a `cas`.
//!
//! If `Output` is null, the outcome is unknown and `Return` is ignored. An operation that has
//! neither field never returned.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};
use squall_system::{Op, OpKind, Output, OutputKind, ReadPath, Value};

use super::value::{DatumKind, Encoder};
use super::{FormatHints, HistoryFileError, HistoryFormat, ImportedHistory, objects, unsupported};
use crate::json::JsonFields;
use crate::operation::{History, OpId, Operation, Outcome, UNTIMED_FLAG};

pub(super) fn read(text: &str, hints: &FormatHints) -> Result<ImportedHistory, HistoryFileError> {
    Encoder::run(|encoder| read_with(text, hints, encoder))
}

fn read_with(
    text: &str,
    hints: &FormatHints,
    encoder: &mut Encoder,
) -> Result<ImportedHistory, HistoryFileError> {
    let mut operations = Vec::new();
    for_each_object(text, &mut |mut fields| {
        if let Some(Json::String(kind)) = fields.get("type")
            && !fields.contains_key("Input")
        {
            return Err(unsupported::json(kind, |name| fields.contains_key(name)));
        }

        let parsed = encode(&mut fields, encoder).and_then(|()| operation(JsonFields(&fields)));
        let pos = operations.len();
        operations.push(parsed.map_err(|message| format!("operation {pos}: {message}"))?);
        Ok(())
    })?;

    let history = History { initial: None, operations: order(operations) };
    ImportedHistory::from_json(history, HistoryFormat::PorcupineJson, false, hints, encoder)
}

/// Passes each element of a JSON array to `visit`, and adds the line number to any error that
/// `visit` returns.
///
/// Elements are parsed one at a time, because a JSON tree is many times larger than its text.
fn for_each_object(
    text: &str,
    visit: &mut dyn FnMut(Map<String, Json>) -> Result<(), String>,
) -> Result<(), HistoryFileError> {
    let line = |rest: &str| text[..text.len() - rest.len()].matches('\n').count() as u64 + 1;
    let malformed = |line| HistoryFileError::new(line, "expected a JSON array of operations");

    let mut rest = text.trim_start();
    let mut separator = '[';
    while let Some(element) = rest.strip_prefix(separator).map(str::trim_start) {
        rest = element;
        if separator == '[' && rest.starts_with(']') {
            break;
        }

        let mut objects = serde_json::Deserializer::from_str(rest).into_iter();
        let fields = objects.next().ok_or_else(|| malformed(line(rest)))?;
        let fields =
            fields.map_err(|e| malformed(line(rest) + e.line().saturating_sub(1) as u64))?;
        visit(fields).map_err(|message| HistoryFileError::new(line(rest), message))?;

        rest = rest[objects.byte_offset()..].trim_start();
        separator = ',';
    }

    if rest.trim_end() == "]" { Ok(()) } else { Err(malformed(line(rest))) }
}

/// Replaces the key and value fields of a JSON operation with their encoded forms, which the
/// checker can compare byte by byte.
fn encode(fields: &mut Map<String, Json>, encoder: &mut Encoder) -> Result<(), String> {
    let Some(Json::Object(input)) = fields.get_mut("Input") else { return Ok(()) };
    let Some(kind) = JsonFields(input).string("Op").ok().and_then(OpKind::from_name) else {
        return Ok(());
    };
    encoder.encode_request(kind, input, ["Key", "Expect", "Value"])?;

    match fields.get_mut("Output") {
        Some(Json::Object(output)) if kind == OpKind::Get => {
            encoder.encode_field(DatumKind::Value, output, "Value")
        }
        _ => Ok(()),
    }
}

fn operation(fields: JsonFields<'_>) -> Result<Operation, String> {
    let input = object(fields, "Input")?;
    let op = op(input)?;
    objects::check_argument(&op)?;

    let call = fields.number("Call")?;
    let is_missing = |name| matches!(fields.get(name), None | Some(Json::Null));
    let (outcome, returned) = if is_missing("Output") {
        if fields.get("Output").is_none() && !is_missing("Return") {
            return Err(
                "found `Return` but no `Output`; use `\"Output\": null` for an unknown outcome"
                    .to_owned(),
            );
        }
        (Outcome::Unknown("open".into()), u64::MAX)
    } else {
        let output = output(&op, object(fields, "Output")?)?;
        (Outcome::Ok { output, path: ReadPath::Log, index: 0 }, fields.number("Return")?)
    };
    if returned < call {
        return Err(format!("`Return` ({returned}) is earlier than `Call` ({call})"));
    }

    // `order` fills in the operation's number and sequence numbers.
    Ok(Operation {
        id: OpId { client: fields.number("ClientId")?, number: 0 },
        op,
        invoked_seq: 0,
        invoked_at: call,
        returned_seq: u64::MAX,
        returned_at: returned,
        outcome,
    })
}

fn object<'a>(fields: JsonFields<'a>, name: &str) -> Result<JsonFields<'a>, String> {
    let object = fields.require(name)?.as_object();
    object.map(JsonFields).ok_or_else(|| format!("field `{name}` should be an object"))
}

fn op(input: JsonFields<'_>) -> Result<Op, String> {
    let key = input.bytes("Key")?.into();
    let name = input.string("Op")?;
    let kind = OpKind::from_name(name).ok_or_else(|| {
        format!("`Op` should be one of {}, found `{name}`", OpKind::NAMES.join(", "))
    })?;

    let expect = if kind.takes_expected_value() { input.optional_bytes("Expect")? } else { None };
    let value = if kind.takes_value() { input.bytes("Value")?.into() } else { Value::new() };
    Ok(kind.to_op(key, expect, value))
}

fn output(op: &Op, output: JsonFields<'_>) -> Result<Output, String> {
    Ok(match op.output_kind() {
        OutputKind::Value => Output::Value(output.optional_bytes("Value")?),
        OutputKind::Swapped => Output::Swapped(output.flag("Swapped")?),
        OutputKind::Done => Output::Done,
    })
}

/// Sorts the operations and assigns sequence numbers and IDs. At equal times, invocations precede
/// returns, so intervals that touch count as concurrent.
fn order(mut operations: Vec<Operation>) -> Vec<Operation> {
    operations.sort_by_key(|operation| operation.invoked_at);

    let mut endpoints: Vec<(u64, bool, usize)> = Vec::with_capacity(operations.len() * 2);
    let mut numbers: BTreeMap<u64, u64> = BTreeMap::new();
    for (pos, operation) in operations.iter_mut().enumerate() {
        let number = numbers.entry(operation.id.client).or_default();
        *number += 1;
        operation.id.number = *number;
        endpoints.push((operation.invoked_at, false, pos));
        if matches!(operation.outcome, Outcome::Ok { .. }) {
            endpoints.push((operation.returned_at, true, pos));
        }
    }

    endpoints.sort_unstable();
    for (seq, (_, returns, pos)) in (0..).zip(endpoints) {
        let operation = &mut operations[pos];
        if returns {
            operation.returned_seq = seq;
            operation.returned_at = seq | UNTIMED_FLAG;
        } else {
            operation.invoked_seq = seq;
            operation.invoked_at = seq | UNTIMED_FLAG;
        }
    }
    operations
}
