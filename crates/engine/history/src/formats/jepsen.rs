//! Reads Jepsen histories, which consist of EDN maps with `:process`, `:type`, `:f` and `:value`.
//!
//! * A key is given either in `:key` or as `:value [key value]`. [`super::keys`] decides which.
//! * `:fail` means that the operation didn't take effect. After `:info`, or without a completion,
//!   the outcome is unknown.
//! * As in Knossos, a read that returns `nil` matches any value, unless the caller or a
//!   leading [`NIL_IS_ABSENCE`] comment specifies otherwise.
//! * `:acquire` and `:release` are translated to compare-and-swap operations.
//!
//! A file is read in two passes, so that it never has to be held in memory in parsed form. The
//! first infers the model and the location of the keys, and the second builds the history.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use squall_system::{Key, Model, Op, OpKind, Output, OutputKind, Value, model};

use super::datum::{Datum, keyword, value_of};
use super::edn::{self, Visitor};
use super::events::{EventKind, Events};
use super::keys::{KeySurvey, Keys};
use super::objects::Calls;
use super::value::{DatumKind, Encoder, invalid_initial};
use super::{
    FormatHints, HistoryFileError, HistoryFormat, HistoryModel, ImportedHistory, lock, unsupported,
};

/// The comment that marks a file in which a read of `nil` means that the key was absent.
pub(super) const NIL_IS_ABSENCE: &str = "; squall: nil is absence";

/// A function that parses a file from its start, and passes each event to a visitor.
pub(super) type Source<'s> = dyn Fn(&mut Visitor<'_>) -> Result<(), HistoryFileError> + 's;

pub(super) fn read(
    text: &str,
    hints: &FormatHints,
    format: HistoryFormat,
) -> Result<ImportedHistory, HistoryFileError> {
    let mut hints = hints.clone();
    hints.nil_is_absent |= declares_nil_as_absence(text) || format == HistoryFormat::PorcupineKv;
    history(&|visit| edn::for_each_map(text, visit), &hints, format)
}

fn declares_nil_as_absence(text: &str) -> bool {
    let lines = text.lines().map(str::trim);
    let mut comments = lines.take_while(|line| line.is_empty() || line.starts_with(';'));
    comments.any(|line| line.starts_with(NIL_IS_ABSENCE))
}

/// Returns whether EDN comes from Porcupine's key-value tests, in which every key is initially `""`.
///
/// Jepsen uses the same fields. So the test is that every successful operation is a get, put or
/// append of a string, with a string as its `:key`.
pub(super) fn is_porcupine_kv(text: &str) -> bool {
    let is_text = |value: Option<&Datum<'_>>| matches!(value, Some(Datum::Text(_)));

    let mut has_keys = false;
    let all_fit = edn::for_each_map(text, &mut |line, event| {
        let has_key = is_text(event.get("key"));
        has_keys |= has_key;

        let is_kv = matches!(keyword(event, "f"), Some("get" | "put" | "append"))
            && is_text(event.get("value"));
        if has_key && is_kv || keyword(event, "type") != Some("ok") {
            return Ok(());
        }
        Err(HistoryFileError::new(line, "this is not an event of Porcupine's key-value tests"))
    });
    all_fit.is_ok() && has_keys && !declares_nil_as_absence(text)
}

/// Builds a history from the events of `source`.
pub(super) fn history(
    source: &Source<'_>,
    hints: &FormatHints,
    format: HistoryFormat,
) -> Result<ImportedHistory, HistoryFileError> {
    let mut survey = Survey::default();
    source(&mut |line, form| survey.observe(line, form))?;

    let keys = survey.keys.layout(hints.keyed);
    let object = match hints.model {
        Some(HistoryModel::Object(model)) => Some(model),
        Some(_) => None,
        None => survey.object(keys == Ok(Keys::Pair)),
    };

    // An unsupported workload is reported first, even if its keys are inconsistent too.
    survey.reject_unsupported(object)?;
    let keys = keys?;

    Encoder::run(|encoder| {
        let mut translator = Translator {
            nil_is_absence: hints.nil_is_absent,
            keys,
            model: hints.model.or(object.map(HistoryModel::Object)),
            calls: object.map(Calls::new),
            encoder,
            kinds: BTreeSet::new(),
            has_locks: false,
        };

        let mut events = Events::default();
        source(&mut |line, form| translator.translate(line, form, &mut events))?;

        let model = translator.model();
        let initial = match (hints.initial.as_deref(), &mut translator.calls) {
            (Some(text), Some(calls)) => calls.initial(text).map_err(|e| invalid_initial(&e))?,
            (None, Some(_)) => None,
            (text, None) if model == HistoryModel::Mutex => Some(lock::initial(text)?),
            (Some(text), None) => translator.encoder.initial(text)?,
            (None, None) if format == HistoryFormat::PorcupineKv => {
                translator.encoder.initial("\"\"")?
            }
            (None, None) => None,
        };

        let found = events.finish(initial, format, model, keys != Keys::One);
        if found.history.operations.is_empty() && hints.model.is_none() {
            return Err(HistoryFileError::whole_file("the history contains no client operations"));
        }
        Ok(found)
    })
}

/// The properties of a Jepsen history file that are collected in the first parsing pass.
#[derive(Default)]
struct Survey {
    keys: KeySurvey,
    /// Every operation name (`:f`) that clients use. Names that belong to an unsupported workload
    /// map to the error to report.
    functions: BTreeMap<String, Option<HistoryFileError>>,
    /// Whether any read returned a plain number.
    reads_number: bool,
    /// Whether any read returned a `[key number]` pair.
    reads_keyed_number: bool,
}

impl Survey {
    fn observe(&mut self, line: u64, form: &Datum<'_>) -> Result<(), HistoryFileError> {
        if unsupported::is_results(form) {
            let what = "this is Jepsen's results.edn, which contains no operations; check \
                        history.edn or history.txt in the same directory";
            return Err(HistoryFileError::new(line, what));
        }

        let (Some(f), Some(Datum::Integer(_))) = (keyword(form, "f"), form.get("process")) else {
            return Ok(());
        };

        let kind = keyword(form, "type");
        let value = value_of(form);
        self.keys.observe(line, form);

        // Keep the first error for each name. A transaction is also recognized by its value, so an
        // operation can be unsupported although earlier ones with that name were not.
        if !matches!(self.functions.get(f), Some(Some(_))) {
            let error = unsupported::operation(f, value).map(|e| HistoryFileError::new(line, e));
            if error.is_some() || !self.functions.contains_key(f) {
                self.functions.insert(f.to_owned(), error);
            }
        }

        if f == "read" && kind == Some("ok") {
            let is_number =
                |value: &Datum<'_>| matches!(value, Datum::Integer(_) | Datum::Number(_));
            self.reads_number |= is_number(value);
            self.reads_keyed_number |= matches!(value.list(), Some([_, inner]) if is_number(inner));
        }
        Ok(())
    }

    /// Infers a queue, set or counter model from the operations.
    fn object(&self, values_are_pairs: bool) -> Option<&'static dyn Model> {
        let has = |f: &str| self.functions.contains_key(f);
        let reads_numbers =
            if values_are_pairs { self.reads_keyed_number } else { self.reads_number };

        // Counters and sets both have `add`, so their reads tell them apart.
        let name = if has("enqueue") || has("dequeue") {
            "queue"
        } else if has("next") || has("add") && reads_numbers {
            "counter"
        } else if has("add") || has("contains") {
            "set"
        } else {
            return None;
        };
        model::find_built_in_model(name)
    }

    /// Returns the error for the first operation that belongs to an unsupported workload.
    fn reject_unsupported(&self, object: Option<&dyn Model>) -> Result<(), HistoryFileError> {
        let is_call = |f: &str| {
            object.is_some_and(|o| f == "read" || o.calls().iter().any(|call| call.name == f))
        };
        let errors = self.functions.iter().filter(|(f, _)| !is_call(f));
        let first = errors.filter_map(|(_, error)| error.as_ref()).min_by_key(|error| error.line);
        first.cloned().map_or(Ok(()), Err)
    }
}

fn number(form: &Datum<'_>, name: &str) -> Result<u64, String> {
    let number = if let Datum::Integer(digits) = form { digits.parse().ok() } else { None };
    number.ok_or_else(|| format!("`{name}` is not a number: {}", form.to_short_string()))
}

/// Returns the process number, or `None` for a named process such as `:nemesis`.
fn process(form: &Datum<'_>) -> Result<Option<u64>, String> {
    match form.get("process") {
        Some(Datum::Keyword(name)) if name != "nemesis" && keyword(form, "type") == Some("ok") => {
            Err(format!("the `:process` of a client should be a number, found :{name}"))
        }
        Some(Datum::Keyword(_)) => Ok(None),
        Some(process) => number(process, ":process").map(Some),
        None => Err("`:process` is missing".to_owned()),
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

/// Parses an operation name (Jepsen's `:f` field), accepting both Jepsen's and Squall's names.
fn kind_of(f: &str) -> Option<OpKind> {
    let mut kinds = OpKind::ALL.into_iter().filter(|kind| *kind != OpKind::Call);
    kinds.find(|kind| f == name_of(*kind) || f == kind.name())
}

/// Returns `true` if `f`, the `:f` field of a Jepsen event, is a valid name for the operation `op`.
fn is_named(op: &Op, f: &str) -> bool {
    match (f, op.as_model_call()) {
        (_, Some(call)) => call.kind.name == f,
        ("acquire", _) => lock::is_acquire(op),
        ("release", _) => lock::is_release(op),
        _ => kind_of(f) == Some(op.kind()),
    }
}

/// Translates the EDN maps of one Jepsen history into invocation and completion events.
struct Translator<'e> {
    /// Whether a read of `nil` means that the key is absent.
    nil_is_absence: bool,
    keys: Keys,
    model: Option<HistoryModel>,
    /// The translator for an object such as a queue or set, or `None` for key-value operations.
    calls: Option<Calls>,
    encoder: &'e mut Encoder,
    /// The kinds of operation seen so far, from which the model is inferred.
    kinds: BTreeSet<OpKind>,
    has_locks: bool,
}

impl Translator<'_> {
    fn translate(
        &mut self,
        line: u64,
        form: &Datum<'_>,
        events: &mut Events,
    ) -> Result<(), HistoryFileError> {
        let error_at = |message: String| HistoryFileError::new(line, message);
        let process = process(form).map_err(error_at)?;
        let at = form.get("time").map(|time| number(time, ":time")).transpose();

        let Some(process) = process else {
            if let (Some(f), Ok(at)) = (keyword(form, "f"), at) {
                events.nemesis(at, f, &value_of(form).to_string());
            }
            return Ok(());
        };

        let kind = self.event(form, events.open(process)).map_err(error_at)?;
        events.add(line, process, at.map_err(error_at)?, kind)
    }

    fn event(&mut self, form: &Datum<'_>, open: Option<&Op>) -> Result<EventKind, String> {
        let kind = keyword(form, "type").ok_or("`:type` is missing or is not a keyword")?;
        let f = keyword(form, "f").ok_or("`:f` is missing or is not a keyword")?;

        match (kind, open) {
            ("invoke", _) => self.invoke(f, form).map(EventKind::Invoke),
            ("ok" | "fail" | "info", Some(open)) if !is_named(open, f) => {
                let open = open.as_model_call().map_or(open.name(), |call| call.kind.name);
                Err(format!("found a completion of `:{f}`, but the open operation is `{open}`"))
            }
            ("ok", Some(open)) => self.complete(f, form, open),
            ("fail", _) => Ok(EventKind::Fail),
            ("info" | "ok", _) => Ok(EventKind::Info),
            _ => Err(format!("`:type` should be :invoke, :ok, :fail or :info, found :{kind}")),
        }
    }

    /// Extracts the key and the arguments from an event's EDN map. There is one argument, except in
    /// a compare-and-swap of the form `[key from to]`. If the event is a completion, `open` is the
    /// key of the matching invocation.
    fn parts<'a>(
        &mut self,
        form: &'a Datum<'a>,
        open: Option<&Key>,
    ) -> Result<(Key, &'a [Datum<'a>]), String> {
        let value = value_of(form);
        let whole = std::slice::from_ref(value);
        let (key, arguments) = match (self.keys, value.list(), open) {
            (Keys::One, _, _) => return Ok((Bytes::from_static(lock::PLACEHOLDER_KEY), whole)),
            (Keys::Field, _, _) => {
                let missing =
                    "`:key` is missing from this operation, but other operations have one";
                (form.get("key").ok_or(missing)?, whole)
            }
            (Keys::Pair, _, Some(open)) if *value == Datum::Nil => {
                return Ok((open.clone(), whole));
            }
            (Keys::Pair, Some([key, rest @ ..]), _)
                if rest.len() == 1 || rest.len() == 2 && keyword(form, "f") == Some("cas") =>
            {
                (key, rest)
            }
            (Keys::Pair, _, _) => {
                let found = value.to_short_string();
                return Err(format!("`:value` should be a [key value] pair, found {found}"));
            }
        };

        let key = self.encoder.encode(DatumKind::Key, key)?.ok_or("the key is nil")?;
        Ok((key, arguments))
    }

    fn invoke(&mut self, f: &str, form: &Datum<'_>) -> Result<Op, String> {
        let (key, arguments) = self.parts(form, None)?;
        if let Some(calls) = &mut self.calls {
            return calls.invoke(f, key, &arguments[0]);
        }

        let op = self.request(f, key, arguments)?;
        let is_lock = matches!(f, "acquire" | "release");
        if let Some(model) = self.model {
            let is_supported = match model {
                HistoryModel::Mutex => is_lock,
                other => other.supports_op(&op) && !is_lock,
            };
            if !is_supported {
                return Err(format!("model `{}` does not support `:{f}`", model.name()));
            }
        }

        self.has_locks |= is_lock;
        self.kinds.insert(op.kind());
        Ok(op)
    }

    /// Builds a key-value or mutex operation.
    fn request(&mut self, f: &str, key: Key, arguments: &[Datum<'_>]) -> Result<Op, String> {
        let mut encode = |value| self.encoder.encode(DatumKind::Value, value);
        let op = match (f, kind_of(f)) {
            ("acquire", _) => lock::acquire_op(key),
            ("release", _) => lock::release_op(key),
            (_, Some(kind)) if kind.takes_expected_value() => {
                let pair = if let [pair] = arguments { pair.list() } else { Some(arguments) };
                let Some([from, to]) = pair else {
                    let found = arguments[0].to_short_string();
                    return Err(format!("the value of `:{f}` should be [from to], found {found}"));
                };
                let to = encode(to)?
                    .ok_or_else(|| format!("`:{f}` with a new value of nil is not supported"))?;
                kind.to_op(key, encode(from)?, to)
            }
            (_, Some(kind)) if kind.takes_value() => {
                let value = encode(&arguments[0])?
                    .ok_or_else(|| format!("`:{f}` needs a value, found nil"))?;
                kind.to_op(key, None, value)
            }
            (_, Some(kind)) => kind.to_op(key, None, Value::new()),
            (_, None) => {
                return Err(format!(
                    "unknown operation `:{f}`: expected read, write, delete, cas or append; \
                     acquire or release for a mutex; add, remove or contains for a set; add or \
                     next for a counter; or enqueue or dequeue for a queue"
                ));
            }
        };

        if op.kind() == OpKind::Append {
            self.encoder.check_appendable()?;
        }
        Ok(op)
    }

    /// Converts the `:ok` completion of the operation `open` to an event, after checking that its
    /// key and value match the invocation.
    fn complete(&mut self, f: &str, form: &Datum<'_>, open: &Op) -> Result<EventKind, String> {
        if open.is_read() && form.get("value").is_none() {
            return Err(format!("the completion of `:{f}` has no `:value`"));
        }
        let (key, arguments) = self.parts(form, Some(open.key()))?;
        if *open.key() != key {
            return Err("the completion's key differs from the invocation".to_owned());
        }

        if let (Some(calls), Some(call)) = (&mut self.calls, open.as_model_call()) {
            return calls.output(call, &arguments[0]).map(EventKind::Ok);
        }
        if open.output_kind() == OutputKind::Value {
            return Ok(match self.encoder.encode(DatumKind::Value, &arguments[0])? {
                None if !self.nil_is_absence => EventKind::NilRead,
                value => EventKind::Ok(Output::Value(value)),
            });
        }
        if matches!(f, "acquire" | "release") && arguments == [Datum::Bool(false)] {
            return Ok(EventKind::Fail);
        }

        // The completion of a write either repeats the invocation's value or has none.
        if arguments != [Datum::Nil] && self.request(f, key, arguments).as_ref() != Ok(open) {
            let found = arguments.iter().map(Datum::to_short_string).collect::<Vec<_>>().join(" ");
            return Err(format!("the completion's value differs from the invocation: {found}"));
        }

        let is_swap = open.output_kind() == OutputKind::Swapped;
        Ok(EventKind::Ok(if is_swap { Output::Swapped(true) } else { Output::Done }))
    }

    /// Returns the model that the caller specified, or else the simplest one that supports every
    /// operation in the file.
    fn model(&self) -> HistoryModel {
        if let Some(model) = self.model {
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
