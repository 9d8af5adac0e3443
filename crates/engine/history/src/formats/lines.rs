//! Reads Squall's history format, which consists of the operation events of a trace.
//!
//! ```json
//! {"squall":"history","v":"1.0","initial":null}
//! {"k":"op.invoke","op":"c1.1","f":"put","key":"x","in":"7"}
//! {"k":"op.ok","op":"c1.1"}
//! {"k":"op.invoke","op":"c2.1","f":"get","key":"x"}
//! {"k":"op.ok","op":"c2.1","out":"7"}
//! ```
//!
//! The header line is optional, as are the fields `t` (time in nanoseconds), `serve` and `index`.
//! Other trace fields, such as `seq`, `node` and `err`, are ignored.

use serde_json::{Map, Value as Json};
use squall_system::{Op, OpKind, Output, OutputKind, ReadPath, Value};

use super::value::{DatumKind, Encoder};
use super::{FormatHints, HistoryFileError, HistoryFormat, ImportedHistory, objects, unsupported};
use crate::json::{FieldError, JsonFields};
use crate::line::{parse_op, parse_op_id_field};
use crate::{History, HistoryBuilder, Outcome, UNTIMED_FLAG};

pub(super) fn read(text: &str, hints: &FormatHints) -> Result<ImportedHistory, HistoryFileError> {
    Encoder::run(|encoder| read_with(text, hints, encoder))
}

fn read_with(
    text: &str,
    hints: &FormatHints,
    encoder: &mut Encoder,
) -> Result<ImportedHistory, HistoryFileError> {
    let mut initial: Option<Value> = None;
    let mut state = LineParser::default();

    // An object usually has a line of its own, but a tool such as `jq` spreads it over several.
    let mut rest = text;
    let mut number = 1;
    let mut is_first = true;
    let mut consumed = 0;
    loop {
        let next = rest[consumed..].trim_start();
        number += rest[..rest.len() - next.len()].matches('\n').count() as u64;
        rest = next;

        let error_at = |message: String| HistoryFileError::new(number, message);
        let mut objects = serde_json::Deserializer::from_str(rest).into_iter();
        let Some(fields) = objects.next() else { break };
        let mut fields: Map<String, Json> = fields.map_err(|error| match error.line() {
            1 => error_at(format!("column {}: expected a JSON object", error.column())),
            _ => error_at("expected a JSON object".to_owned()),
        })?;
        consumed = objects.byte_offset();
        let may_be_header = std::mem::take(&mut is_first);

        if let Some(Json::String(kind)) = fields.get("type")
            && !fields.contains_key("k")
        {
            return Err(error_at(unsupported::json(kind, |name| fields.contains_key(name))));
        }

        if fields.contains_key("squall") {
            encoder.encode_field(DatumKind::Value, &mut fields, "initial").map_err(error_at)?;
            initial = header(JsonFields(&fields), may_be_header).map_err(error_at)?;
            continue;
        }

        state.encode(&mut fields, encoder).map_err(error_at)?;
        state.add_event(JsonFields(&fields)).map_err(error_at)?;
    }

    let history = History { initial, ..state.builder.finish() };
    ImportedHistory::from_json(history, HistoryFormat::History, state.timed, hints, encoder)
}

fn header(fields: JsonFields<'_>, is_first: bool) -> Result<Option<Value>, String> {
    if !is_first || fields.string("squall")? != "history" {
        return Err(
            "the header must be on the first line and contain `\"squall\":\"history\"`".to_owned()
        );
    }

    let version = fields.string("v")?;
    if !version.starts_with("1.") {
        return Err(format!("unsupported history format version {version}; this build reads 1.x"));
    }

    match fields.get("initial") {
        Some(_) => Ok(fields.optional_bytes("initial")?),
        None => Ok(None),
    }
}

#[derive(Debug, Default)]
struct LineParser {
    builder: HistoryBuilder,
    seq: u64,
    timed: bool,
}

impl LineParser {
    /// Replaces the key and value fields of a JSON line with their encoded forms, which the checker
    /// can compare byte by byte.
    fn encode(&self, fields: &mut Map<String, Json>, encoder: &mut Encoder) -> Result<(), String> {
        let line = JsonFields(fields);
        let open = parse_op_id_field(line).ok().and_then(|id| self.builder.open_request(id));
        let kind = line.string("f").ok().and_then(OpKind::from_name);

        match (line.string("k")?, kind) {
            ("op.invoke", Some(kind)) => {
                encoder.encode_request(kind, fields, ["key", "expect", "in"])
            }
            ("op.ok", _) if open.is_some_and(|op| op.kind() == OpKind::Get) => {
                encoder.encode_field(DatumKind::Value, fields, "out")
            }
            _ => Ok(()),
        }
    }

    /// Adds the event on one JSON line to the history.
    fn add_event(&mut self, line: JsonFields<'_>) -> Result<(), String> {
        let kind = line.string("k")?;
        let Some(name) = kind.strip_prefix("op.") else {
            return Err(format!(
                "expected `op.invoke`, `op.ok`, `op.fail` or `op.info`, found `{kind}`"
            ));
        };

        let seq = self.seq;
        self.seq += 1;
        let at = match line.get("t") {
            Some(_) => line.number("t")?,
            None => seq | UNTIMED_FLAG,
        };
        self.timed |= line.get("t").is_some();

        let id = parse_op_id_field(line)?;
        let outcome = match (name, self.builder.open_request(id)) {
            ("attempt" | "request", _) => return Ok(()),
            ("invoke", Some(_)) => return Err(format!("operation {id} is already open")),
            ("invoke", None) => {
                let unknown = || format!("field `f` should be one of {}", OpKind::NAMES.join(", "));
                let op = parse_op(line)?.ok_or_else(unknown)?;
                objects::check_argument(&op)?;
                self.builder.invoke(id, &op, seq, at);
                return Ok(());
            }
            ("ok" | "fail" | "info", None) => {
                return Err(format!("operation {id} completes but was not invoked"));
            }
            ("ok", Some(op)) => Outcome::Ok {
                output: output(op, line)?,
                path: path(line)?,
                index: line.number_or_zero("index")?,
            },
            ("fail", _) => Outcome::Failed("fail".into()),
            ("info", _) => Outcome::Unknown("open".into()),
            _ => return Err(format!("unknown event kind `{kind}`")),
        };

        self.builder.complete(id, &outcome, seq, at);
        Ok(())
    }
}

fn output(op: &Op, line: JsonFields<'_>) -> Result<Output, String> {
    match op.output_kind() {
        OutputKind::Value => Ok(Output::Value(line.optional_bytes("out")?)),
        OutputKind::Swapped => Ok(Output::Swapped(line.flag("out")?)),
        OutputKind::Done if line.get("out").is_none() => Ok(Output::Done),
        OutputKind::Done => {
            Err(format!("unexpected field `out`: `{}` returns no value", op.name()))
        }
    }
}

fn path(line: JsonFields<'_>) -> Result<ReadPath, FieldError> {
    if line.get("serve").is_none() {
        return Ok(ReadPath::Log);
    }
    line.parse_field("serve", "the name of a read path", ReadPath::named)
}
