//! Reads a JSON array of Porcupine operations.
//!
//! ```json
//! [{"ClientId":1,"Input":{"Op":"put","Key":"x","Value":"7"},"Call":10,"Output":{},"Return":20}]
//! ```
//!
//! `Op` is `get`, `put`, `delete`, `append` or `cas`. A `cas` also has `SweepExpectation`, which is null for
//! an absent key. `Output` holds the `Value` that a `get` returned (null for an absent key), or
//! `Swapped` for a `cas`.
//!
//! If `Output` is null, the outcome is unknown and `Return` is ignored. An operation that has
//! neither field never returned.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Map, Value as Json};
use squall_system::{Op, OpKind, Output, OutputKind, ReadPath, Value};

use super::{
    FormatHints, HistoryFileError, HistoryFormat, HistoryModel, ImportedHistory, unsupported,
};
use crate::json::JsonFields;
use crate::operation::{History, OpId, Operation, Outcome, UNTIMED_FLAG};

pub(super) fn read(text: &str, hints: &FormatHints) -> Result<ImportedHistory, HistoryFileError> {
    let array: Vec<Map<String, Json>> = serde_json::from_str(text).map_err(|error| {
        let message = format!("column {}: expected a JSON array of operations", error.column());
        HistoryFileError::new(error.line() as u64, message)
    })?;
    if array.is_empty() {
        return Err(HistoryFileError::new(0, "the history contains no operations"));
    }
    let mut operations = Vec::with_capacity(array.len());
    for (pos, fields) in array.iter().enumerate() {
        if let (Some(Json::String(kind)), false) =
            (fields.get("type"), fields.contains_key("Input"))
        {
            let what = unsupported::json(kind, |name| fields.contains_key(name));
            return Err(HistoryFileError::new(line_of(text, pos), what));
        }
        operations.push(operation(JsonFields(fields)).map_err(|message| {
            HistoryFileError::new(line_of(text, pos), format!("operation {pos}: {message}"))
        })?);
    }
    let history =
        History { initial: hints.initial.clone().map(Bytes::from), operations: order(operations) };
    let model = hints.model.unwrap_or_else(|| HistoryModel::infer(&history));
    Ok(ImportedHistory {
        history,
        format: HistoryFormat::PorcupineJson,
        model,
        timed: false,
        keyed: true,
    })
}

/// Returns the line on which element `pos` of the top-level array starts.
fn line_of(text: &str, pos: usize) -> u64 {
    let (mut line, mut depth, mut items) = (1, 0u32, 0);
    let (mut quoted, mut escaped) = (false, false);
    for byte in text.bytes() {
        match byte {
            b'\n' => line += 1,
            _ if escaped => escaped = false,
            b'\\' if quoted => escaped = true,
            b'"' => quoted = !quoted,
            b'{' | b'[' if !quoted => {
                if depth == 1 {
                    if items == pos {
                        return line;
                    }
                    items += 1;
                }
                depth += 1;
            }
            b'}' | b']' if !quoted => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    line
}

fn operation(fields: JsonFields<'_>) -> Result<Operation, String> {
    let input = object(fields, "Input")?;
    let op = op(input)?;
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
    let name = input.text("Op")?;
    let kind = OpKind::named(name).ok_or_else(|| {
        format!("`Op` should be one of {}, found `{name}`", OpKind::NAMES.join(", "))
    })?;
    let expect = if kind.takes_expected() { input.optional_bytes("Expect")? } else { None };
    let value = match kind.takes_value() {
        true => input.bytes("Value")?.into(),
        false => Value::new(),
    };
    Ok(kind.op(key, expect, value))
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
            (operation.returned_seq, operation.returned_at) = (seq, seq | UNTIMED_FLAG);
        } else {
            (operation.invoked_seq, operation.invoked_at) = (seq, seq | UNTIMED_FLAG);
        }
    }
    operations
}
