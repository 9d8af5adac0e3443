//! Writes histories in Squall's, Jepsen's and Porcupine's formats.

use std::io::{self, Write};

use serde_json::{Value as Json, json};
use squall_system::{Op, Output, Value};

use super::edn::edn_text;
use super::jepsen::{NIL_IS_ABSENCE, name_of};
use super::objects;
use crate::operation::{History, Operation, Outcome, UNTIMED_FLAG};

/// The invocation or the completion of an operation.
#[derive(Clone, Copy)]
pub(super) struct HistoryEvent<'a> {
    pub(super) operation: &'a Operation,
    pub(super) returns: bool,
}

/// Returns all invocations and completions in order. An operation with an unknown outcome completes
/// at the time its client gave up. If the client never gave up, the operation has no completion.
pub(super) fn events(history: &History) -> Vec<HistoryEvent<'_>> {
    let mut events: Vec<((u64, u64), HistoryEvent<'_>)> = Vec::new();
    for operation in &history.operations {
        let invoked = (operation.invoked_seq, 0);
        events.push((invoked, HistoryEvent { operation, returns: false }));

        if operation.returned_at == u64::MAX {
            continue;
        }
        let returned = match operation.returned_seq {
            u64::MAX => timeout_position(history, operation),
            seq => (seq, 0),
        };
        events.push((returned, HistoryEvent { operation, returns: true }));
    }

    events.sort_by_key(|(order, _)| *order);
    events.into_iter().map(|(_, event)| event).collect()
}

/// Returns the sort key for the completion of an operation with an unknown outcome. Such a
/// completion has no sequence number of its own. It is placed after the last invocation that
/// occurred by the time the client gave up, but before that client's next invocation.
fn timeout_position(history: &History, operation: &Operation) -> (u64, u64) {
    let at = operation.returned_at;
    let end = history.operations.partition_point(|other| other.invoked_at <= at);

    let is_later_call = |other: &&Operation| {
        other.id.client == operation.id.client && other.invoked_seq > operation.invoked_seq
    };
    let start = history.operations.partition_point(|o| o.invoked_seq <= operation.invoked_seq);
    let next = history.operations[start..end.max(start)].iter().find(is_later_call);
    match next {
        Some(next) => (next.invoked_seq.saturating_sub(1), 1),
        None => {
            let last = history.operations[..end].last().map_or(0, |other| other.invoked_seq);
            (last.max(operation.invoked_seq), 1)
        }
    }
}

/// Writes `history` in Squall's JSON lines format.
///
/// # Errors
///
/// Returns any I/O error from `out`.
pub fn write_history_lines(history: &History, out: &mut dyn Write) -> io::Result<()> {
    let initial = json_value(history.initial.as_ref());
    writeln!(out, r#"{{"squall":"history","v":"1.0","initial":{initial}}}"#)?;

    for HistoryEvent { operation, returns } in events(history) {
        let at = if returns { operation.returned_at } else { operation.invoked_at };
        let time = if at & UNTIMED_FLAG == 0 { format!(r#""t":{at},"#) } else { String::new() };

        let (kind, fields) = match (&operation.outcome, returns) {
            (_, false) => ("invoke", json_request(&operation.op, ["f", "key", "expect", "in"])),
            (Outcome::Ok { output, path, index }, _) => {
                let output = json_output(output).map(|output| format!(r#""out":{output},"#));
                let index =
                    if *index == 0 { String::new() } else { format!(r#","index":{index}"#) };
                ("ok", format!(r#"{}"serve":"{}"{index}"#, output.unwrap_or_default(), path.name()))
            }
            (Outcome::Failed(why), _) => ("fail", format!(r#""err":{}"#, Json::from(&**why))),
            (Outcome::Unknown(why), _) => ("info", format!(r#""err":{}"#, Json::from(&**why))),
        };

        writeln!(out, r#"{{{time}"k":"op.{kind}","op":"{}",{fields}}}"#, operation.id)?;
    }
    Ok(())
}

/// Formats a request as comma-separated JSON fields with the given names.
fn json_request(op: &Op, [kind, key, expect, value]: [&str; 4]) -> String {
    let fields = [
        Some((kind, op.name().into())),
        Some((key, json_value(Some(op.key())))),
        op.expected_value().map(|expected| (expect, json_value(expected))),
        op.value().map(|written| (value, json_value(Some(written)))),
    ];
    let fields = fields.iter().flatten().map(|(name, value)| format!(r#""{name}":{value}"#));
    fields.collect::<Vec<_>>().join(",")
}

fn json_output(output: &Output) -> Option<Json> {
    match output {
        Output::Value(value) => Some(json_value(value.as_ref())),
        Output::Swapped(swapped) => Some((*swapped).into()),
        Output::Done => None,
    }
}

/// Encodes a value as [`crate::json::parse_bytes`] reads it, or as `null` if it is absent.
fn json_value(value: Option<&Value>) -> Json {
    let Some(value) = value else { return Json::Null };
    std::str::from_utf8(value).map_or_else(|_| json!({ "hex": format!("{value:x}") }), Json::from)
}

/// Writes `history` as Jepsen EDN, with one map per line and keys in `:key`. A comment on the first
/// line tells Squall that a read of `nil` means the key was absent.
///
/// # Errors
///
/// Returns any I/O error from `out`.
pub fn write_jepsen_edn(history: &History, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "{NIL_IS_ABSENCE}")?;

    for (index, HistoryEvent { operation, returns }) in events(history).into_iter().enumerate() {
        let kind = match (&operation.outcome, returns) {
            (_, false) => "invoke",
            (Outcome::Ok { output: Output::Swapped(false), .. } | Outcome::Failed(_), _) => "fail",
            (Outcome::Ok { .. }, _) => "ok",
            (Outcome::Unknown(_), _) => "info",
        };
        let call = operation.op.as_model_call();
        let f = call.map_or_else(|| name_of(operation.op.kind()), |call| call.kind.name);
        let at = if returns { operation.returned_at } else { operation.invoked_at };
        let time = if at & UNTIMED_FLAG == 0 { format!(":time {at} ") } else { String::new() };
        let process = operation.id.client;

        let key = edn_text(operation.op.key());
        let value = match call {
            Some(call) => objects::edn_value(call, operation, returns),
            None => edn_value(operation, returns),
        };

        writeln!(
            out,
            "{{:index {index} {time}:type :{kind} :process {process} :f :{f} :key {key} :value {value}}}"
        )?;
    }
    Ok(())
}

fn edn_value(operation: &Operation, returns: bool) -> String {
    let value = match operation.read_value() {
        Some(seen) if returns => optional_edn_text(seen),
        _ => optional_edn_text(operation.op.value()),
    };
    match operation.op.expected_value() {
        None => value,
        Some(expect) => format!("[{} {value}]", optional_edn_text(expect)),
    }
}

fn optional_edn_text(value: Option<&Value>) -> String {
    value.map_or_else(|| "nil".to_owned(), |value| edn_text(value))
}

/// Writes `history` as a JSON array of Porcupine operations, one per line.
///
/// Failed operations are omitted. An operation with an unknown outcome gets a null `Output` and
/// returns after all others.
///
/// # Errors
///
/// Returns any I/O error from `out`.
pub fn write_porcupine_json(history: &History, out: &mut dyn Write) -> io::Result<()> {
    let last =
        |o: &Operation| if o.returned_seq == u64::MAX { o.invoked_seq } else { o.returned_seq };
    let end = history.operations.iter().map(last).max().unwrap_or(0) + 1;

    let mut separator = "";
    out.write_all(b"[")?;
    for operation in &history.operations {
        let (output, returned) = match &operation.outcome {
            Outcome::Failed(_) => continue,
            Outcome::Unknown(_) => (Json::Null, end),
            Outcome::Ok { output, .. } => {
                let name = if matches!(output, Output::Swapped(_)) { "Swapped" } else { "Value" };
                let output =
                    json_output(output).map_or(json!({}), |output| json!({ name: output }));
                (output, operation.returned_seq)
            }
        };

        let input = json_request(&operation.op, ["Op", "Key", "Expect", "Value"]);
        let client = operation.id.client;
        let call = operation.invoked_seq;
        writeln!(out, "{}", std::mem::replace(&mut separator, ","))?;
        write!(
            out,
            r#"{{"ClientId":{client},"Input":{{{input}}},"Call":{call},"Output":{output},"Return":{returned}}}"#
        )?;
    }

    out.write_all(b"\n]\n")
}
