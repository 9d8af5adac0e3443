//! Reads the old Jepsen log layout that Porcupine's etcd tests use: `INFO  jepsen.util - PROCESS
//! :TYPE :F VALUE`. Other layouts are passed to [`super::jepsen_text`].
//!
//! These logs describe a single register that is initially absent. A `:fail` of a `:cas` means that
//! the comparison returned false. A timeout is an unknown outcome, even if it is logged as `:fail`.

use bytes::Bytes;
use squall_system::{Op, Output};

use super::events::{EventKind, Events};
use super::jepsen::name_of;
use super::value::invalid_initial;
use super::{
    FormatHints, HistoryFileError, HistoryFormat, HistoryModel, ImportedHistory, jepsen_text,
};

const PREFIX: &str = "jepsen.util - ";

/// Returns whether `line` has the old log layout.
pub(super) fn is_line(line: &str) -> bool {
    line.starts_with("INFO ") && line.contains(PREFIX)
}

pub(super) fn read(text: &str, hints: &FormatHints) -> Result<ImportedHistory, HistoryFileError> {
    let first = text.lines().find(|line| !line.trim().is_empty());
    if !first.is_some_and(|line| is_line(line.trim())) {
        return jepsen_text::read_log(text, hints);
    }

    let mut events = Events::default();
    for (number, line) in (1..).zip(text.lines()) {
        if line.trim().is_empty() {
            continue;
        }
        let error_at = |message: String| HistoryFileError::new(number, message);
        if let Some((process, found)) = event(line, &mut events).map_err(error_at)? {
            events.add(number, process, None, found)?;
        }
    }

    let initial = match hints.initial.as_deref() {
        None | Some("nil") => None,
        Some(text) => Some(integer(text).map_err(|message| invalid_initial(&message))?),
    };

    let model = hints.model.unwrap_or(HistoryModel::CasRegister);
    if !matches!(model, HistoryModel::CasRegister | HistoryModel::Register) {
        let name = model.name();
        return Err(HistoryFileError::whole_file(format!(
            "this log describes a cas-register and cannot be checked with model `{name}`"
        )));
    }

    let found = events.finish(initial, HistoryFormat::JepsenLog, model, false);
    if found.history.operations.is_empty() {
        return Err(HistoryFileError::whole_file("the history contains no operations"));
    }
    Ok(found)
}

/// Parses a log line into a process number and an event. A nemesis event is added directly to
/// `events` instead, and `None` is returned.
fn event(line: &str, events: &mut Events) -> Result<Option<(u64, EventKind)>, String> {
    let Some((_, rest)) = line.split_once(PREFIX) else {
        return Err(format!("expected `INFO  {PREFIX}...`"));
    };
    let mut words = rest.split_whitespace();
    let process = words.next().unwrap_or_default();
    let kind = words.next().unwrap_or_default();
    let f = words.next().unwrap_or_default();
    let value = words.collect::<Vec<&str>>().join(" ");

    if process.starts_with(':') {
        events.nemesis(None, f.trim_start_matches(':'), &value);
        return Ok(None);
    }

    let process = process.parse().map_err(|_| format!("`{process}` is not a process number"))?;
    let open = events.open(process);
    let open_name = open.map(|op| format!(":{}", name_of(op.kind())));
    let is_same = match &open_name {
        Some(name) => f == name,
        None => matches!(f, ":read" | ":write" | ":cas"),
    };
    if kind != ":invoke" && !is_same {
        let name = open_name.unwrap_or_default();
        return Err(format!("found a completion of `{f}`, but the open operation is `{name}`"));
    }

    let found = match kind {
        ":invoke" => EventKind::Invoke(op(f, &value)?),
        ":info" => EventKind::Info,
        ":fail" if value == ":timed-out" => EventKind::Info,
        ":fail" if f == ":cas" => EventKind::Ok(Output::Swapped(false)),
        ":fail" => EventKind::Fail,
        ":ok" if f == ":read" => EventKind::Ok(Output::Value(match value.as_str() {
            "nil" => None,
            value => Some(integer(value)?),
        })),
        ":ok" if f == ":cas" => EventKind::Ok(Output::Swapped(true)),
        ":ok" => EventKind::Ok(Output::Done),
        other => return Err(format!("expected :invoke, :ok, :fail or :info, found `{other}`")),
    };

    // Unless it timed out, the completion of a write or swap repeats the invocation's value.
    if matches!(kind, ":ok" | ":fail") && f != ":read" && value != ":timed-out" {
        let repeated = op(f, &value)?;
        if open.is_some_and(|open| *open != repeated) {
            return Err("the completion's value differs from the invocation".to_owned());
        }
    }

    Ok(Some((process, found)))
}

fn op(f: &str, value: &str) -> Result<Op, String> {
    let key = Bytes::from_static(b"x");
    Ok(match f {
        ":read" => Op::Get { key },
        ":write" => Op::Put { key, value: integer(value)? },
        ":cas" => {
            let pair = value.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
            let pair = pair.and_then(|pair| pair.split_once(' '));
            let (from, to) = pair.ok_or_else(|| format!("expected [from to], found `{value}`"))?;
            Op::Cas { key, expect: Some(integer(from)?), value: integer(to)? }
        }
        other => return Err(format!("unknown operation `{other}`")),
    })
}

fn integer(text: &str) -> Result<Bytes, String> {
    match text.trim().parse::<i64>() {
        Ok(number) => Ok(Bytes::from(number.to_string())),
        Err(_) => Err(format!("`{text}` is not an integer")),
    }
}
