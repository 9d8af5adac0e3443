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

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::{Map, Value as Json};
use squall_system::{Op, OpKind, Output, OutputKind, ReadPath, Value};

use super::{
    FormatHints, HistoryFileError, HistoryFormat, HistoryModel, ImportedHistory, unsupported,
};
use crate::json::{JsonFields, parse_bytes as json_bytes};
use crate::line::{parse_id, parse_op};
use crate::operation::{History, OpId, Operation, Outcome, UNTIMED};

pub(super) fn read(text: &str, hints: &FormatHints) -> Result<ImportedHistory, HistoryFileError> {
    let mut initial: Option<Value> = None;
    let mut state = LineParser::default();
    for (number, line) in (1..).zip(text.lines()) {
        if line.trim().is_empty() {
            continue;
        }
        let error_at = |message: String| HistoryFileError::new(number, message);
        let fields: Map<String, Json> = serde_json::from_str(line).map_err(|error| {
            error_at(format!("column {}: expected a JSON object", error.column()))
        })?;
        if let (Some(Json::String(kind)), false) = (fields.get("type"), fields.contains_key("k")) {
            return Err(error_at(unsupported::json(kind, |name| fields.contains_key(name))));
        }
        if fields.contains_key("squall") {
            initial = header(JsonFields(&fields), number).map_err(error_at)?;
            continue;
        }
        state.take(JsonFields(&fields)).map_err(error_at)?;
    }
    if state.operations.is_empty() {
        return Err(HistoryFileError::new(0, "the history contains no operations"));
    }
    let initial = hints.initial.clone().map(Bytes::from).or(initial);
    let history = History { initial, operations: state.operations };
    let model = hints.model.unwrap_or_else(|| HistoryModel::infer(&history));
    Ok(ImportedHistory {
        history,
        format: HistoryFormat::History,
        model,
        timed: state.timed,
        keyed: true,
    })
}

fn header(fields: JsonFields<'_>, line: u64) -> Result<Option<Value>, String> {
    if line != 1 || fields.text("squall")? != "history" {
        return Err(
            "the header must be on the first line and contain `\"squall\":\"history\"`".to_owned()
        );
    }
    let version = fields.text("v")?;
    if !version.starts_with("1.") {
        return Err(format!("unsupported history format version {version}; this build reads 1.x"));
    }
    match fields.get("initial") {
        None | Some(Json::Null) => Ok(None),
        Some(value) => match json_bytes(value) {
            Some(bytes) => Ok(Some(bytes.into())),
            None => Err("field `initial` should be null, a string or {\"hex\":\"...\"}".to_owned()),
        },
    }
}

#[derive(Debug, Default)]
struct LineParser {
    operations: Vec<Operation>,
    open: BTreeMap<OpId, usize>,
    seq: u64,
    timed: bool,
}

impl LineParser {
    fn take(&mut self, line: JsonFields<'_>) -> Result<(), String> {
        let kind = line.text("k")?;
        let Some(name) = kind.strip_prefix("op.") else {
            return Err(format!(
                "expected `op.invoke`, `op.ok`, `op.fail` or `op.info`, found `{kind}`"
            ));
        };
        let seq = self.seq;
        self.seq += 1;
        let at = match line.get("t") {
            Some(_) => line.number("t")?,
            None => seq | UNTIMED,
        };
        self.timed |= line.get("t").is_some();
        let id = parse_id(line)?;
        match name {
            "invoke" => self.invoke(id, line, seq, at),
            "ok" | "fail" | "info" => self.end(id, name, line, seq, at),
            "attempt" | "request" => Ok(()),
            _ => Err(format!("unknown event kind `{kind}`")),
        }
    }

    fn invoke(&mut self, id: OpId, line: JsonFields<'_>, seq: u64, at: u64) -> Result<(), String> {
        let op = parse_op(line)?
            .ok_or_else(|| format!("field `f` should be one of {}", OpKind::NAMES.join(", ")))?;
        if self.open.insert(id, self.operations.len()).is_some() {
            return Err(format!("operation c{}.{} is already open", id.client, id.number));
        }
        self.operations.push(Operation {
            id,
            op,
            invoked_seq: seq,
            invoked_at: at,
            returned_seq: u64::MAX,
            returned_at: u64::MAX,
            outcome: Outcome::Unknown("open".into()),
        });
        Ok(())
    }

    fn end(
        &mut self,
        id: OpId,
        name: &str,
        line: JsonFields<'_>,
        seq: u64,
        at: u64,
    ) -> Result<(), String> {
        let Some(pos) = self.open.remove(&id) else {
            return Err(format!(
                "operation c{}.{} completes but was not invoked",
                id.client, id.number
            ));
        };
        let operation = &mut self.operations[pos];
        operation.returned_at = at;
        operation.outcome = match name {
            "ok" => Outcome::Ok {
                output: output(&operation.op, line)?,
                path: path(line)?,
                index: line.number_or_zero("index")?,
            },
            "fail" => Outcome::Failed("fail".into()),
            _ => return Ok(()),
        };
        operation.returned_seq = seq;
        Ok(())
    }
}

fn output(op: &Op, line: JsonFields<'_>) -> Result<Output, String> {
    let name = op.name();
    match (op.output_kind(), line.get("out")) {
        (OutputKind::Value, Some(Json::Null)) => Ok(Output::Value(None)),
        (OutputKind::Value, Some(value)) => match json_bytes(value) {
            Some(bytes) => Ok(Output::Value(Some(bytes.into()))),
            None => Err(format!(
                "field `out` of `{name}` should be null, a string or {{\"hex\":\"...\"}}"
            )),
        },
        (OutputKind::Value, None) => {
            Err(format!("field `out` is missing: expected the value that `{name}` returned"))
        }
        (OutputKind::Swapped, Some(Json::Bool(swapped))) => Ok(Output::Swapped(*swapped)),
        (OutputKind::Swapped, _) => Err(format!("field `out` of `{name}` should be true or false")),
        (OutputKind::Done, None) => Ok(Output::Done),
        (OutputKind::Done, Some(_)) => {
            Err(format!("unexpected field `out`: `{name}` returns no value"))
        }
    }
}

fn path(line: JsonFields<'_>) -> Result<ReadPath, String> {
    if line.get("serve").is_none() {
        return Ok(ReadPath::Log);
    }
    line.parsed("serve", "the name of a read path", ReadPath::named)
}
