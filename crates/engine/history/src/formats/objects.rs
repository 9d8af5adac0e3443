//! Translates between Jepsen operations and calls on objects.
//!
//! | `:f` | Model |
//! |---|---|
//! | `:enqueue`, `:dequeue` | queue |
//! | `:add`, `:remove`, and `:read` of a collection | set |
//! | `:add`, and `:read` of a number | counter |
//! | `:txn` with `[[:r x nil] [:w y 2]]` | multi-register (never inferred) |
//!
//! For a custom model, `:f` is the name of the call.

use squall_system::model::{self, READ};
use squall_system::{Key, Model, ModelCall, Op, Output, Value};

use super::edn::EdnValue;
use super::events::EventKind;
use super::export::edn_text;
use crate::operation::{Operation, Outcome};

/// Infers a queue, set or counter model from the operations in a file.
pub(super) fn guess(forms: &[(u64, EdnValue)]) -> Option<&'static dyn Model> {
    let names = || forms.iter().filter_map(|(_, form)| name(form));
    let has = |wanted: &str| names().any(|name| name == wanted);
    if has("enqueue") || has("dequeue") {
        return model::find_built_in_model("queue");
    }
    if !has("add") {
        return None;
    }
    let is_response = |form: &&EdnValue| {
        name(form) == Some(READ.name) && form.get("type") == Some(&EdnValue::Keyword("ok".into()))
    };
    let mut answers = forms.iter().map(|(_, form)| form).filter(is_response);
    let reads_numbers = answers.any(|form| matches!(form.get("value"), Some(EdnValue::Word(_))));
    model::find_built_in_model(if reads_numbers { "counter" } else { "set" })
}

fn name(form: &EdnValue) -> Option<&str> {
    match (form.get("f"), form.get("process")) {
        (Some(EdnValue::Keyword(name)), Some(EdnValue::Word(_))) => Some(name),
        _ => None,
    }
}

/// Converts an invocation to a call on `model`.
pub(super) fn invoke(
    model: &'static dyn Model,
    f: &str,
    key: Key,
    value: &EdnValue,
) -> Result<Op, String> {
    let argument = if f == "txn" { steps(value, Part::Invoked)? } else { words(value) };
    let op = Op::new_call(key, model, format!("{f} {argument}").trim_end());
    match op.call() {
        Some(_) => Ok(op),
        None => {
            let names: Vec<&str> = model.calls().iter().chain([&READ]).map(|k| k.name).collect();
            Err(format!(
                "model `{}` does not support `:{f}`: expected one of {}",
                model.name(),
                names.join(", ")
            ))
        }
    }
}

/// Converts an `:ok` completion to the result of `open`, the call that it completes.
pub(super) fn answer(f: &str, value: &EdnValue, open: Option<&Op>) -> Result<EventKind, String> {
    let Some(call) = open.and_then(Op::call) else { return Ok(EventKind::Ok(Output::Done)) };
    if call.kind.name != f {
        return Err(format!(
            "found a completion of `:{f}`, but the open operation is `{}`",
            call.kind.name
        ));
    }
    if !call.kind.returns_value {
        return Ok(EventKind::Ok(Output::Done));
    }
    let text = if f == "txn" { steps(value, Part::Returned)? } else { words(value) };
    Ok(EventKind::Ok(Output::Value((!text.is_empty()).then(|| Value::from(text)))))
}

/// Flattens an EDN value into the space-separated form that models use for arguments and results.
fn words(value: &EdnValue) -> String {
    match value {
        EdnValue::Nil => String::new(),
        EdnValue::List(items) => items.iter().map(words).collect::<Vec<_>>().join(" "),
        EdnValue::Keyword(word) | EdnValue::Word(word) => word.clone(),
        // Use no-break spaces, so that a single value isn't split into several.
        EdnValue::Text(text) => text.replace(' ', "\u{a0}"),
        EdnValue::Map(_) => value.to_string().replace(' ', "\u{a0}"),
    }
}

/// Appends a call's argument as EDN, or its result if `returns` is set and it has one.
pub(super) fn write(line: &mut String, call: ModelCall<'_>, operation: &Operation, returns: bool) {
    let answer = match &operation.outcome {
        Outcome::Ok { output: Output::Value(answer), .. } if returns => {
            Some(answer.as_deref().map_or(String::new(), |a| String::from_utf8_lossy(a).into()))
        }
        _ => None,
    };
    if call.kind.name == "txn" {
        return write_steps(line, call.argument, answer.as_deref());
    }
    let text = answer.as_deref().unwrap_or(call.argument);
    let words: Vec<&str> = text.split(' ').filter(|word| !word.is_empty()).collect();
    match words[..] {
        [] => line.push_str("nil"),
        [word] if word.parse::<i64>().is_ok() => line.push_str(word),
        [word] => edn_text(line, word.as_bytes()),
        _ => {
            line.push('[');
            for (pos, word) in words.iter().enumerate() {
                line.push_str(if pos > 0 { " " } else { "" });
                edn_text(line, word.as_bytes());
            }
            line.push(']');
        }
    }
}

/// Appends a transaction such as `x y=2` as `[[:r "x" nil] [:w "y" "2"]]`, filling in the values
/// read from `response`.
fn write_steps(line: &mut String, argument: &str, response: Option<&str>) {
    let mut seen = response.unwrap_or_default().split(' ').map(|pair| pair.split_once('='));
    line.push('[');
    for (pos, step) in argument.split(' ').enumerate() {
        line.push_str(if pos > 0 { " " } else { "" });
        let (kind, register, held) = match step.split_once('=') {
            Some((register, value)) => ("w", register, Some(value)),
            None => ("r", step, seen.next().flatten().map(|(_, value)| value)),
        };
        line.push_str(&format!("[:{kind} "));
        edn_text(line, register.as_bytes());
        line.push(' ');
        match held.filter(|held| !held.is_empty()) {
            Some(held) => edn_text(line, held.as_bytes()),
            None => line.push_str("nil"),
        }
        line.push(']');
    }
    line.push(']');
}

/// Selects the request or the response of a transaction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    /// The request. `x y=2` reads `x` and writes 2 to `y`.
    Invoked,
    /// The response. `x=1` means that the read of `x` returned 1.
    Returned,
}

/// Converts a transaction such as `[[:r x 1] [:w y 2]]` to the multi-register model's notation.
fn steps(value: &EdnValue, part: Part) -> Result<String, String> {
    let wrong = || {
        format!(
            "the value of `:txn` should look like [[:r x nil] [:w y 2]], found {}",
            value.to_short_string()
        )
    };
    let EdnValue::List(steps) = value else { return Err(wrong()) };
    let mut parts = Vec::new();
    for step in steps {
        let EdnValue::List(step) = step else { return Err(wrong()) };
        let [EdnValue::Keyword(kind), register, held] = step.as_slice() else {
            return Err(wrong());
        };
        let (register, held) = (words(register), words(held));
        match (kind.as_str(), part) {
            ("r" | "read", Part::Invoked) => parts.push(register),
            ("r" | "read", Part::Returned) => parts.push(format!("{register}={held}")),
            ("w" | "write", Part::Invoked) => parts.push(format!("{register}={held}")),
            ("w" | "write", Part::Returned) => {}
            _ => return Err(wrong()),
        }
    }
    Ok(parts.join(" "))
}
