//! Reads Jepsen histories, which consist of EDN maps with `:process`, `:type`, `:f` and `:value`.
//!
//! * A key is given either in `:key` or as `:value [key value]`. [`super::keys`] decides which.
//! * `:fail` means that the operation didn't take effect. After `:info`, or without a completion,
//!   the outcome is unknown.
//! * As in Knossos, a read that returns `nil` matches any value, unless the file starts with
//!   [`NIL_IS_ABSENCE`].
//! * `:acquire` and `:release` are translated to compare-and-swap operations.

use std::collections::BTreeSet;

use bytes::Bytes;
use squall_system::{Key, Op, OpKind, Output, OutputKind, Value};

use super::edn::{EdnValue, forms};
use super::events::{EventKind, Events};
use super::keys::{self, Keys};
use super::{
    FormatHints, HistoryFileError, HistoryFormat, HistoryModel, ImportedHistory, lock, objects,
    unsupported,
};

/// The comment that marks a file in which a read of `nil` means that the key was absent.
pub(super) const NIL_IS_ABSENCE: &str = "; squall: nil is absence";

/// Translates the EDN maps of one Jepsen history into invocation and completion events.
struct Translator {
    /// Whether a read of `nil` means that the key is absent.
    nil_is_absence: bool,
    keys: Keys,
    model: Option<HistoryModel>,
    /// The model of the object under test, such as a queue or set, or `None` for key-value
    /// operations.
    object: Option<&'static dyn squall_system::Model>,
    /// The kinds of operation seen so far, from which the model is inferred.
    kinds: BTreeSet<OpKind>,
    has_locks: bool,
}

pub(super) fn read(
    text: &str,
    hints: &FormatHints,
    format: HistoryFormat,
) -> Result<ImportedHistory, HistoryFileError> {
    let nil_is_absence = text.starts_with(NIL_IS_ABSENCE) || format == HistoryFormat::PorcupineKv;
    history(&forms(text)?, hints, format, nil_is_absence)
}

/// Builds a history from parsed maps and their line numbers.
pub(super) fn history(
    forms: &[(u64, EdnValue)],
    hints: &FormatHints,
    format: HistoryFormat,
    nil_is_absence: bool,
) -> Result<ImportedHistory, HistoryFileError> {
    let object = match hints.model {
        Some(HistoryModel::Object(model)) => Some(model),
        Some(_) => None,
        None => objects::guess(forms),
    };
    reject_unsupported(forms, object)?;
    let mut translator = Translator {
        nil_is_absence,
        keys: keys::infer_key_layout(forms, hints.keyed)?,
        model: hints.model,
        object,
        kinds: BTreeSet::new(),
        has_locks: false,
    };
    let mut events = Events::default();
    for (line, form) in forms {
        let error_at = |message: String| HistoryFileError::new(*line, message);
        let Some(process) = process(form).map_err(error_at)? else { continue };
        let at = time(form).map_err(error_at)?;
        let kind = translator.event(form, events.open(process)).map_err(error_at)?;
        events.take(*line, process, at, kind)?;
    }
    let model = translator.model();
    let initial = match (&hints.initial, format) {
        (Some(initial), _) => Some(Bytes::from(initial.clone())),
        (None, _) if model == HistoryModel::Mutex => Some(Bytes::from_static(lock::FREE_VALUE)),
        (None, HistoryFormat::PorcupineKv) => Some(Bytes::new()),
        (None, _) => None,
    };
    let (history, timed) = events.finish(initial);
    if history.operations.is_empty() && hints.model.is_none() {
        return Err(HistoryFileError::new(0, "the history contains no client operations"));
    }
    Ok(ImportedHistory { history, format, model, timed, keyed: translator.keys != Keys::One })
}

/// Returns a specific error if the maps are a Jepsen results file or belong to an unsupported
/// workload.
fn reject_unsupported(
    forms: &[(u64, EdnValue)],
    object: Option<&dyn squall_system::Model>,
) -> Result<(), HistoryFileError> {
    let is_call = |f: &str| object.is_some_and(|o| o.calls().iter().any(|call| call.name == f));
    for (line, form) in forms {
        if unsupported::is_results(form) {
            let what = "this is Jepsen's results.edn, which contains no operations; check history.edn \
                 or history.txt in the same directory";
            return Err(HistoryFileError::new(*line, what));
        }
        let (Some(EdnValue::Keyword(f)), Some(EdnValue::Word(_))) =
            (form.get("f"), form.get("process"))
        else {
            continue;
        };
        if !is_call(f)
            && let Some(what) = unsupported::operation(f, form.get("value"))
        {
            return Err(HistoryFileError::new(*line, what));
        }
    }
    Ok(())
}

fn number(form: &EdnValue, name: &str) -> Result<u64, String> {
    match form {
        EdnValue::Word(word) => {
            word.parse().map_err(|_| format!("`{name}` is not a number: {word}"))
        }
        other => Err(format!("`{name}` is not a number: {}", other.to_short_string())),
    }
}

/// Returns the process number, or `None` for a named process such as `:nemesis`.
fn process(form: &EdnValue) -> Result<Option<u64>, String> {
    match form.get("process") {
        Some(EdnValue::Keyword(_)) => Ok(None),
        Some(process) => number(process, ":process").map(Some),
        None => Err("`:process` is missing".to_owned()),
    }
}

fn time(form: &EdnValue) -> Result<Option<u64>, String> {
    form.get("time").map(|time| number(time, ":time")).transpose()
}

/// Converts an EDN value to bytes, or to `None` if it is `nil`.
fn value(form: &EdnValue) -> Option<Value> {
    match form {
        EdnValue::Nil => None,
        EdnValue::Text(text) => Some(Bytes::from(text.clone())),
        other => Some(Bytes::from(other.to_string())),
    }
}

/// Returns whether the value in a completion is consistent with its invocation, `open`. A `nil`
/// value matches any invocation.
fn matches_invocation(open: &Op, inner: &EdnValue) -> bool {
    if *inner == EdnValue::Nil || lock::is_acquire(open) || lock::is_release(open) {
        return true;
    }
    match (open.expected(), open.value(), inner) {
        (_, None, _) => true,
        (None, kinds, _) => value(inner).as_ref() == kinds,
        (Some(expect), to, EdnValue::List(items)) => {
            matches!(items.as_slice(), [from, into]
                if value(from).as_ref() == expect && value(into).as_ref() == to)
        }
        (Some(_), _, _) => false,
    }
}

/// Returns the `:f` that Jepsen uses for a kind of operation.
pub(super) fn name_of(kind: OpKind) -> &'static str {
    match kind {
        OpKind::Get => "read",
        OpKind::Put => "write",
        other => other.name(),
    }
}

/// Parses an `:f`, accepting both Jepsen's and Squall's names.
fn kind_of(f: &str) -> Option<OpKind> {
    OpKind::ALL.into_iter().find(|kind| f == name_of(*kind) || f == kind.name())
}

impl Translator {
    fn event(&mut self, form: &EdnValue, open: Option<&Op>) -> Result<EventKind, String> {
        let kind = match form.get("type") {
            Some(EdnValue::Keyword(kind)) => kind.as_str(),
            _ => return Err("`:type` is missing or is not a keyword".to_owned()),
        };
        let f = match form.get("f") {
            Some(EdnValue::Keyword(f)) => f.as_str(),
            _ => return Err("`:f` is missing or is not a keyword".to_owned()),
        };
        match kind {
            "invoke" => self.invoke(f, form).map(EventKind::Invoke),
            "fail" => Ok(EventKind::Fail),
            "info" => Ok(EventKind::Info),
            "ok" => self.answer(f, form, open),
            other => Err(format!("`:type` should be :invoke, :ok, :fail or :info, found :{other}")),
        }
    }

    /// Extracts the key and the value from an event's EDN map. If the event is a completion, `open`
    /// is the key of the matching invocation.
    fn parts<'a>(
        &self,
        form: &'a EdnValue,
        open: Option<&Key>,
    ) -> Result<(Key, &'a EdnValue), String> {
        let value = form.get("value").unwrap_or(&EdnValue::Nil);
        match (self.keys, value, open) {
            (Keys::One, _, _) => Ok((Bytes::from_static(lock::PLACEHOLDER_KEY), value)),
            (Keys::Field, _, _) => match form.get("key").map(self::value) {
                Some(Some(key)) => Ok((key, value)),
                Some(None) => Err("`:key` is nil".to_owned()),
                None => Err("`:key` is missing, but other operations have one".to_owned()),
            },
            (Keys::Pair, EdnValue::Nil, Some(open)) => Ok((open.clone(), value)),
            (Keys::Pair, EdnValue::List(items), _) if items.len() == 2 => {
                let key = self::value(&items[0]).ok_or("the key in `:value` is nil")?;
                Ok((key, &items[1]))
            }
            (Keys::Pair, _, _) => Err(format!(
                "`:value` should be a [key value] pair, found {}",
                value.to_short_string()
            )),
        }
    }

    fn invoke(&mut self, f: &str, form: &EdnValue) -> Result<Op, String> {
        let (key, inner) = self.parts(form, None)?;
        if let Some(model) = self.object {
            return objects::invoke(model, f, key, inner);
        }
        let op = match (f, kind_of(f)) {
            ("acquire", _) => lock::acquire_op(key),
            ("release", _) => lock::release(key),
            (_, Some(kind)) if kind.takes_expected() => {
                let items = if let EdnValue::List(items) = inner { items.as_slice() } else { &[] };
                let [from, to] = items else {
                    return Err(format!(
                        "the value of `:{f}` should be [from to], found {}",
                        inner.to_short_string()
                    ));
                };
                let to = value(to)
                    .ok_or_else(|| format!("`:{f}` with a new value of nil is not supported"))?;
                kind.op(key, value(from), to)
            }
            (_, Some(kind)) if kind.takes_value() => {
                let value =
                    value(inner).ok_or_else(|| format!("`:{f}` needs a value, found nil"))?;
                kind.op(key, None, value)
            }
            (_, Some(kind)) => kind.op(key, None, Value::new()),
            (_, None) => {
                let names = OpKind::ALL.map(name_of).join(", ");
                return Err(format!(
                    "unknown operation `:{f}`: expected {names}, acquire or release"
                ));
            }
        };
        let has_op = |model: &HistoryModel| match model {
            HistoryModel::Mutex => matches!(f, "acquire" | "release"),
            other => other.supports(&op),
        };
        if let Some(model) = self.model.filter(|model| !has_op(model)) {
            return Err(format!("model `{}` does not support `:{f}`", model.name()));
        }
        self.has_locks |= matches!(f, "acquire" | "release");
        self.kinds.insert(op.kind());
        Ok(op)
    }

    fn answer(&self, f: &str, form: &EdnValue, open: Option<&Op>) -> Result<EventKind, String> {
        if self.object.is_some() {
            let (_, inner) = self.parts(form, open.map(Op::key))?;
            return objects::answer(f, inner, open);
        }
        let kind = kind_of(f);
        let agrees = open.is_none_or(|open| match f {
            "acquire" => lock::is_acquire(open),
            "release" => lock::is_release(open),
            _ => kind == Some(open.kind()),
        });
        if !agrees {
            let open = open.map_or("", Op::name);
            return Err(format!(
                "found a completion of `:{f}`, but the open operation is `{open}`"
            ));
        }
        let (key, inner) = self.parts(form, open.map(Op::key))?;
        if let Some(open) = open
            && *open.key() != key
        {
            return Err("the completion's key differs from the invocation".to_owned());
        }
        if open.is_some_and(|open| !matches_invocation(open, inner)) {
            return Err(format!(
                "the completion's value differs from the invocation: {}",
                inner.to_short_string()
            ));
        }
        Ok(match (open.map(Op::output_kind), value(inner)) {
            (Some(OutputKind::Value), None) if !self.nil_is_absence => EventKind::Info,
            (Some(OutputKind::Value), value) => EventKind::Ok(Output::Value(value)),
            (Some(OutputKind::Swapped), _) => EventKind::Ok(Output::Swapped(true)),
            (Some(OutputKind::Done) | None, _) => EventKind::Ok(Output::Done),
        })
    }

    fn model(&self) -> HistoryModel {
        if let Some(model) = self.model.or(self.object.map(HistoryModel::Object)) {
            return model;
        }
        let suffices =
            |model: &HistoryModel| self.kinds.iter().all(|kind| model.supports_kind(*kind));
        match (self.has_locks, self.keys) {
            (true, _) => HistoryModel::Mutex,
            (_, Keys::One) => {
                let registers = [HistoryModel::Register, HistoryModel::CasRegister];
                registers.into_iter().find(suffices).unwrap_or(HistoryModel::Kv)
            }
            _ => HistoryModel::Kv,
        }
    }
}
