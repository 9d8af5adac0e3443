//! Translates between Jepsen operations and calls on objects.
//!
//! A [`Model`] receives its arguments and results as space-separated words. For the built-in
//! models, each element becomes one word, its canonical EDN: `[1 "a b"]` is `[1,"a\u0020b"]`.
//! [`signature`] declares the shape of every argument and result, and other values are rejected.
//!
//! A custom model declares no shapes. It receives a scalar as one word, and a vector of scalars as
//! several, without quotes or colons.

use std::collections::BTreeMap;

use squall_system::model::READ_CALL;
use squall_system::{Key, Model, ModelCall, Op, Output, Value};

use super::datum::{Datum, truncate};
use super::edn::{self, edn_text};
use crate::operation::Operation;

/// The form of a call's argument or result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Shape {
    /// There is no value. Jepsen may still record one, which is ignored.
    Nothing,
    /// Any value except `nil`.
    Element,
    /// Any value, with `nil` meaning "no element".
    OptionalElement,
    /// A signed 64-bit integer.
    Integer,
    Boolean,
    /// A value that identifies the holder of a lock.
    Owner,
    /// A vector or list of elements.
    Sequence,
    /// A set, vector or list of elements, in any order.
    Collection,
    /// A map from registers to values.
    Registers,
    /// A list of reads and writes, such as `[[:r x nil] [:w y 2]]`.
    Transaction,
    /// A scalar or a vector of scalars, for a custom model.
    Words,
}

impl Shape {
    fn expected(self) -> &'static str {
        match self {
            Shape::Nothing | Shape::OptionalElement => "a single value",
            Shape::Element => "a single value other than nil",
            Shape::Integer => "a 64-bit integer",
            Shape::Boolean => "true or false",
            Shape::Owner => "the owner of the lock (for a lock without owners, use model `mutex`)",
            Shape::Sequence => "a vector",
            Shape::Collection => "a set or a vector",
            Shape::Registers => "a map from registers to values",
            Shape::Transaction => {
                "a list such as [[:r x nil] [:w y 2]] that never writes nil and has no `=` \
                     in a register name"
            }
            Shape::Words => "a non-empty scalar without spaces, or a vector of such scalars",
        }
    }
}

/// Returns the shapes of the argument and the result of a call.
fn signature(model: &dyn Model, call: &str) -> (Shape, Shape) {
    match (model.name(), call) {
        ("queue", "enqueue") | ("set", "add" | "remove") => (Shape::Element, Shape::Nothing),
        ("queue", "dequeue") | ("lock", "read") => (Shape::Nothing, Shape::OptionalElement),
        ("queue", "read") => (Shape::Nothing, Shape::Sequence),
        ("set", "contains") => (Shape::Element, Shape::Boolean),
        ("set", "read") => (Shape::Nothing, Shape::Collection),
        ("counter", "add") => (Shape::Integer, Shape::Nothing),
        ("counter", "next" | "read") => (Shape::Nothing, Shape::Integer),
        ("lock", "acquire" | "release") => (Shape::Owner, Shape::Boolean),
        ("multi-register", "txn") => (Shape::Transaction, Shape::Transaction),
        ("multi-register", "read") => (Shape::Nothing, Shape::Registers),
        _ => (Shape::Words, Shape::Words),
    }
}

/// Converts the invocations and completions in a Jepsen history to calls on an object model, such
/// as a queue.
pub(super) struct Calls {
    model: &'static dyn Model,
    /// For a custom model, maps each token passed to the model to the EDN value that it represents.
    words: BTreeMap<String, String>,
    /// The sum of the absolute values of all counter increments so far, used to detect possible
    /// overflow.
    increments: u128,
}

impl Calls {
    pub(super) fn new(model: &'static dyn Model) -> Calls {
        Calls { model, words: BTreeMap::new(), increments: 0 }
    }

    /// Converts a Jepsen invocation to a call on the object model.
    pub(super) fn invoke(&mut self, f: &str, key: Key, value: &Datum<'_>) -> Result<Op, String> {
        let names = self.model.calls().iter().chain([&READ_CALL]).map(|kind| kind.name);
        if !names.clone().any(|name| name == f) {
            let model = self.model.name();
            let names = names.collect::<Vec<_>>().join(", ");
            return Err(format!(
                "model `{model}` does not support `:{f}`: expected one of {names}"
            ));
        }

        let shape = signature(self.model, f).0;
        let argument = self.encode(shape, value, false).map_err(|e| format!("`:{f}`: {e}"))?;
        if shape == Shape::Integer {
            self.increments += argument.parse::<i128>().map_or(0, i128::unsigned_abs);
            if self.increments > i64::MAX as u128 {
                return Err(
                    "the increments up to here add up to more than a 64-bit counter can hold"
                        .to_owned(),
                );
            }
        }

        let call = if argument.is_empty() { f.to_owned() } else { format!("{f} {argument}") };
        Ok(Op::from_model_call(key, self.model, &call))
    }

    /// Converts the value of an `:ok` completion to the result of `call`.
    pub(super) fn output(
        &mut self,
        call: ModelCall<'_>,
        value: &Datum<'_>,
    ) -> Result<Output, String> {
        let (argument, result) = signature(self.model, call.kind.name);
        let repeats_argument = match argument {
            Shape::Words => false,
            Shape::Owner => !matches!(value, Datum::Bool(_)),
            _ => result == Shape::Nothing || result == Shape::Transaction,
        };
        if repeats_argument
            && *value != Datum::Nil
            && self.encode(argument, value, false).as_deref() != Ok(call.argument)
        {
            let found = value.to_short_string();
            return Err(format!("the completion's value differs from the invocation: {found}"));
        }

        let text = match argument {
            _ if !call.kind.returns_value => return Ok(Output::Done),
            // In Jepsen, `:ok` by itself means that the lock was acquired or released.
            Shape::Owner if repeats_argument => "true".to_owned(),
            Shape::Transaction if *value == Datum::Nil && !has_reads(call.argument) => {
                String::new()
            }
            _ => self
                .encode(result, value, true)
                .map_err(|error| format!("the result of `:{}`: {error}", call.kind.name))?,
        };
        Ok(Output::Value(non_empty(text)))
    }

    /// Parses the object's initial state from `text`, which is written in EDN like the result of a
    /// `read`.
    pub(super) fn initial(&mut self, text: &str) -> Result<Option<Value>, String> {
        let shape = signature(self.model, READ_CALL.name).1;
        if shape == Shape::Words {
            return Ok(non_empty(text.to_owned()));
        }

        let mut state = self.encode(shape, &edn::parse(text)?, true)?;
        if shape == Shape::Collection {
            let elements: std::collections::BTreeSet<&str> = state.split(' ').collect();
            state = elements.into_iter().collect::<Vec<_>>().join(" ");
        }
        Ok(non_empty(state))
    }

    fn encode(
        &mut self,
        shape: Shape,
        value: &Datum<'_>,
        is_result: bool,
    ) -> Result<String, String> {
        let wrong = || format!("expected {}, found {}", shape.expected(), value.to_short_string());

        match (shape, value) {
            (Shape::Nothing, _) => Ok(String::new()),
            (Shape::Element | Shape::Owner | Shape::Boolean | Shape::Transaction, Datum::Nil)
            | (Shape::Owner, Datum::Bool(_)) => Err(wrong()),
            (_, Datum::Nil) if is_result || shape == Shape::Words => Ok(String::new()),
            (Shape::Element | Shape::OptionalElement | Shape::Owner, _)
            | (Shape::Boolean, Datum::Bool(_)) => value.canonical(','),
            (Shape::Integer, Datum::Integer(digits)) if digits.parse::<i64>().is_ok() => {
                Ok(digits.to_string())
            }
            (Shape::Sequence | Shape::Collection, Datum::List(items))
            | (Shape::Collection, Datum::Set(items)) => {
                let mut text = String::new();
                for item in items {
                    item.write_canonical(&mut text, ',')?;
                    text.push(' ');
                }
                text.pop();
                Ok(text)
            }
            (Shape::Registers, Datum::Map(pairs)) => {
                let mut registers = BTreeMap::new();
                for (name, value) in pairs.iter().filter(|(_, value)| *value != Datum::Nil) {
                    let name = register(name)?.ok_or_else(wrong)?;
                    registers.insert(name.clone(), format!("{name}={}", value.canonical(',')?));
                }
                Ok(registers.into_values().collect::<Vec<_>>().join(" "))
            }
            (Shape::Transaction, Datum::List(steps)) => {
                transaction(steps, is_result)?.ok_or_else(wrong)
            }
            (Shape::Words, _) => {
                let items = value.list().unwrap_or(std::slice::from_ref(value));
                let words = items.iter().map(|item| self.word(item)?.ok_or_else(wrong));
                Ok(words.collect::<Result<Vec<_>, _>>()?.join(" "))
            }
            _ => Err(wrong()),
        }
    }

    /// Converts a scalar to a single token for a custom model. Returns `None` if the value can't be
    /// represented as one.
    fn word(&mut self, value: &Datum<'_>) -> Result<Option<String>, String> {
        let canonical = value.canonical(',')?;
        let word = match value {
            Datum::Text(word) | Datum::Keyword(word) => word.to_string(),
            Datum::Bool(_) | Datum::Integer(_) | Datum::Number(_) | Datum::Symbol(_) => {
                canonical.clone()
            }
            _ => return Ok(None),
        };

        let known = self.words.entry(word.clone()).or_insert_with(|| canonical.clone());
        if *known != canonical {
            let model = self.model.name();
            return Err(format!("model `{model}` cannot distinguish {canonical} from {known}"));
        }
        Ok((!word.is_empty() && !word.contains(' ')).then_some(word))
    }
}

fn non_empty(text: String) -> Option<Value> {
    (!text.is_empty()).then(|| text.into_bytes().into_boxed_slice().into())
}

fn has_reads(transaction: &str) -> bool {
    transaction.split(' ').any(|step| !step.is_empty() && !step.contains('='))
}

/// Encodes the name of a register. Returns `None` if the model can't represent it.
fn register(name: &Datum<'_>) -> Result<Option<String>, String> {
    let name = name.canonical(',')?;
    Ok(if name.contains('=') { None } else { Some(name) })
}

/// Converts `[[:r x 1] [:w y 2]]` to the request `x y=2`, or to the result `x=1`. Returns `None` if
/// a step is malformed.
fn transaction(steps: &[Datum<'_>], is_result: bool) -> Result<Option<String>, String> {
    let mut words = Vec::new();
    for step in steps {
        let Some([kind, name, value]) = step.list() else { return Ok(None) };
        let Some(name) = register(name)? else { return Ok(None) };
        match (kind.keyword(), value, is_result) {
            (Some("r" | "read"), _, false) => words.push(name),
            (Some("r" | "read"), Datum::Nil, true) => words.push(format!("{name}=")),
            (_, Datum::Nil, _) => return Ok(None),
            (Some("r" | "read"), _, true) | (Some("w" | "write"), _, false) => {
                words.push(format!("{name}={}", value.canonical(',')?));
            }
            (Some("w" | "write"), _, true) => {}
            _ => return Ok(None),
        }
    }
    Ok(Some(words.join(" ")))
}

/// Validates the argument of an object call that is written in text form, such as `counter.add 5`.
pub(super) fn check_argument(op: &Op) -> Result<(), String> {
    let Some(call) = op.as_model_call() else { return Ok(()) };
    let shape = signature(call.model, call.kind.name).0;
    let is_valid = match shape {
        Shape::Integer => call.argument.parse::<i64>().is_ok(),
        Shape::Element | Shape::Owner => !call.argument.is_empty() && !call.argument.contains(' '),
        _ => true,
    };
    if is_valid {
        return Ok(());
    }

    let expected = if shape == Shape::Integer { shape.expected() } else { "a single word" };
    let name = call.kind.name;
    let found = truncate(call.argument);
    Err(format!("the argument of `{name}` should be {expected}, found `{found}`"))
}

/// Formats a call's value as EDN. The value is the call's result if `returns` is set and there is a
/// result, and its argument otherwise.
pub(super) fn edn_value(call: ModelCall<'_>, operation: &Operation, returns: bool) -> String {
    let (argument, result) = signature(call.model, call.kind.name);
    let answer = operation.read_value().filter(|_| returns);
    let answer = answer.map(|answer| String::from_utf8_lossy(answer.map_or(&[], |text| &text[..])));
    let (shape, text) = match answer.as_deref() {
        Some(text) => (result, text),
        None => (argument, call.argument),
    };

    let words = |text: &str| -> Vec<String> {
        text.split(' ').filter(|word| !word.is_empty()).map(str::to_owned).collect()
    };
    let all = |text| words(text).iter().map(|word| edn_word(word)).collect::<Vec<_>>().join(" ");

    match shape {
        Shape::Transaction => {
            let mut seen = words(answer.as_deref().unwrap_or_default()).into_iter();
            let steps = words(call.argument).into_iter().map(|step| {
                if step.contains('=') {
                    format!("[:w {}]", edn_pair(&step))
                } else {
                    format!("[:r {}]", edn_pair(&seen.next().unwrap_or(step)))
                }
            });
            format!("[{}]", steps.collect::<Vec<_>>().join(" "))
        }
        Shape::Registers => {
            let pairs: Vec<String> = words(text).iter().map(|pair| edn_pair(pair)).collect();
            format!("{{{}}}", pairs.join(", "))
        }
        Shape::Sequence | Shape::Collection => format!("[{}]", all(text)),
        Shape::Words if text.contains(' ') => format!("[{}]", all(text)),
        _ => edn_word(text),
    }
}

/// Formats `x=1` as `x 1`, and `x` or `x=` as `x nil`.
fn edn_pair(pair: &str) -> String {
    let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
    format!("{} {}", edn_word(name), edn_word(value))
}

/// Formats a model's argument or result token as EDN: unchanged if it is already canonical EDN, and
/// as a string otherwise.
fn edn_word(word: &str) -> String {
    if word.is_empty() {
        return "nil".to_owned();
    }
    if word != "nil"
        && edn::parse(word).and_then(|value| value.canonical(',')).as_deref() == Ok(word)
    {
        return word.to_owned();
    }

    edn_text(word.as_bytes())
}
