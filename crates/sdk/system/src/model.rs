//! Sequential specifications for replicated objects other than a key-value store.
//!
//! A [`Model`] defines an object such as a queue, a lock or a bank account by a step function, as
//! in Porcupine. Workloads use the model to generate operations, and the linearizability checker
//! uses it to test whether some sequential order of the operations explains all their results. Each
//! key identifies an independent instance of the object.
//!
//! An operation is sent as an [`crate::Op::Call`] whose text has the form
//! `model.operation argument`, for example `queue.enqueue 7`.

mod built_in;

use std::borrow::Cow;
use std::fmt;
use std::panic::RefUnwindSafe;

use crate::{Random, Value};

/// The sequential specification of a replicated object, and a generator for its operations.
///
/// The object's state is a string, initially empty. The representation must be canonical: equal
/// states must be equal strings.
pub trait Model: Sync + RefUnwindSafe {
    /// Returns the model's name. It is used in `workload.model`, in `squall check --model` and as
    /// the prefix of every call.
    fn name(&self) -> &'static str;

    /// Returns a one-line description of the object.
    fn description(&self) -> &'static str;

    /// Returns the object's operations, excluding the implicit [`READ_CALL`].
    fn calls(&self) -> &'static [CallKind];

    /// Applies an operation to a state, and returns the new state and the result. The result is
    /// ignored for operations that don't return a value.
    fn step(&self, state: &str, call: &str, argument: &str) -> (String, String);

    /// Returns whether the system's result, `answer`, is equivalent to the model's result,
    /// `expected`. The default implementation compares the strings for equality.
    fn accepts(&self, expected: &str, answer: &str) -> bool {
        expected == answer
    }

    /// Generates a random operation with its argument, such as `enqueue 3.17`. No two operations in
    /// a run have the same `client` and `number`, so these can be combined to build unique values.
    fn generate(&self, random: &mut dyn Random, client: u64, number: u64) -> String;
}

/// One of the operations that a [`Model`] defines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CallKind {
    /// The operation's name, which must not contain spaces.
    pub name: &'static str,
    /// Whether the operation returns a value, as opposed to a plain acknowledgment.
    pub returns_value: bool,
}

impl CallKind {
    /// Declares an operation that returns a value.
    #[must_use]
    pub const fn with_result(name: &'static str) -> Self {
        CallKind { name, returns_value: true }
    }

    /// Declares an operation that returns only an acknowledgment.
    #[must_use]
    pub const fn without_result(name: &'static str) -> Self {
        CallKind { name, returns_value: false }
    }
}

/// The `read` operation, which every model supports without declaring it. It returns the object's
/// whole state without changing it.
pub const READ_CALL: CallKind = CallKind::with_result("read");

const BUILT_IN: [&dyn Model; 5] =
    [&built_in::Queue, &built_in::Set, &built_in::Counter, &built_in::Lock, &built_in::Registers];

/// Returns the built-in models. Custom models are not included, because each system under test
/// declares its own.
pub fn built_in_models() -> impl Iterator<Item = &'static dyn Model> {
    BUILT_IN.into_iter()
}

/// Returns the built-in model with the given name.
#[must_use]
pub fn find_built_in_model(name: &str) -> Option<&'static dyn Model> {
    built_in_models().find(|model| model.name() == name)
}

impl fmt::Debug for dyn Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "model {}", self.name())
    }
}

impl PartialEq for dyn Model {
    fn eq(&self, other: &Self) -> bool {
        self.name() == other.name()
    }
}

impl Eq for dyn Model {}

/// A reference from an [`Op::Call`](crate::Op::Call) to the [`Model`] that defines the call, if
/// that model is known.
///
/// A built-in model can be looked up from the name in the call's text. A custom model cannot, so
/// the operation carries this reference. The reference is not serialized, and all bindings compare
/// equal so that an operation equals its deserialized copy.
#[derive(Clone, Copy, Debug, Default)]
pub struct ModelBinding(pub(crate) Option<&'static dyn Model>);

impl PartialEq for ModelBinding {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for ModelBinding {}

/// A parsed [`crate::Op::Call`]: a model, one of its operations, and an argument.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ModelCall<'a> {
    /// The model that defines the operation.
    pub model: &'static dyn Model,
    /// The operation being called.
    pub kind: CallKind,
    /// The argument, or an empty string if there is none.
    pub argument: &'a str,
}

impl<'a> ModelCall<'a> {
    /// Parses a call to a built-in model. Returns `None` if there is no such model or call.
    #[must_use]
    pub fn parse(call: &'a [u8]) -> Option<ModelCall<'a>> {
        built_in_models().find_map(|model| ModelCall::parse_for(model, call))
    }

    /// Parses a call to `model`. Returns `None` if the text is not one of that model's calls.
    #[must_use]
    pub fn parse_for(model: &'static dyn Model, call: &'a [u8]) -> Option<ModelCall<'a>> {
        let text = call.strip_prefix(model.name().as_bytes())?.strip_prefix(b".")?;
        let text = std::str::from_utf8(text).ok()?;
        let (name, argument) = text.split_once(' ').unwrap_or((text, ""));
        let kind = model.calls().iter().chain([&READ_CALL]).find(|kind| kind.name == name)?;
        Some(ModelCall { model, kind: *kind, argument })
    }

    /// Prefixes `call` with the model's name, turning `enqueue 7` into `queue.enqueue 7`.
    #[must_use]
    pub fn encode(model: &dyn Model, call: &str) -> Value {
        format!("{}.{call}", model.name()).into()
    }

    /// Applies the call to an object's state, and returns the new state and the call's result. An
    /// empty state or result is represented as `None`.
    #[must_use]
    pub fn step(&self, state: Option<&Value>) -> (Option<Value>, Option<Value>) {
        if self.kind == READ_CALL {
            return (state.cloned(), state.cloned());
        }

        let (after, answer) = self.model.step(&text(state), self.kind.name, self.argument);
        let non_empty = |text: String| (!text.is_empty()).then(|| Value::from(text));
        (non_empty(after), non_empty(answer))
    }

    /// Returns whether the model considers the system's result, `answer`, equivalent to the
    /// `expected` result.
    #[must_use]
    pub fn results_match(&self, expected: Option<&Value>, answer: Option<&Value>) -> bool {
        expected == answer || self.model.accepts(&text(expected), &text(answer))
    }
}

/// Converts a state or a result to the text that a model works with, which is empty for `None`.
fn text(value: Option<&Value>) -> Cow<'_, str> {
    value.map_or("".into(), |value| String::from_utf8_lossy(value))
}

/// Splits a space-separated list into its items.
fn items(state: &str) -> Vec<&str> {
    state.split(' ').filter(|item| !item.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Fixed(u64);

    impl Random for Fixed {
        fn next_u64(&mut self) -> u64 {
            self.0 = self.0.wrapping_mul(0x5851_f42d_4c95_7f2d).wrapping_add(0x1405_7b7e_f767_814f);
            self.0
        }
    }

    fn run(calls: &[&str]) -> Vec<String> {
        let mut state = None;
        let text = |value: Option<Value>| {
            value.map_or("-".to_owned(), |value| String::from_utf8_lossy(&value).into_owned())
        };
        let mut answers: Vec<String> = Vec::new();
        for call in calls {
            let call = ModelCall::parse(call.as_bytes()).expect("call is valid");
            let (after, answer) = call.step(state.as_ref());
            state = after;
            answers.push(text(answer.filter(|_| call.kind.returns_value)));
        }
        answers.push(text(state));
        answers
    }

    #[test]
    fn built_in_models_return_expected_results() {
        let queue = ["queue.enqueue 1", "queue.enqueue 2", "queue.dequeue", "queue.read"];
        assert_eq!(run(&queue), ["-", "-", "1", "2", "2"]);
        assert_eq!(run(&["queue.dequeue"]), ["-", "-"]);
        let set = ["set.add b", "set.add a", "set.add b", "set.remove b", "set.contains a"];
        assert_eq!(run(&set), ["-", "-", "-", "-", "true", "a"]);
        assert_eq!(
            run(&["counter.add 5", "counter.add -7", "counter.next"]),
            ["-", "-", "-1", "-1"]
        );
        let lock = ["lock.acquire 1", "lock.acquire 2", "lock.release 2", "lock.release 1"];
        assert_eq!(run(&lock), ["true", "false", "false", "true", "-"]);
        let registers = ["multi-register.txn y=2 x x=1", "multi-register.txn x x=3 y"];
        assert_eq!(run(&registers), ["x=", "x=1 y=2", "x=3 y=2"]);
    }

    #[test]
    fn generate_produces_every_call_and_only_valid_calls() {
        for model in built_in_models() {
            let mut random = Fixed(1);
            let mut generated = std::collections::BTreeSet::new();
            for number in 0..200 {
                let text = ModelCall::encode(model, &model.generate(&mut random, 3, number));
                let call = ModelCall::parse(&text).unwrap_or_else(|| panic!("{text:?}"));
                generated.insert(call.kind.name);
            }
            let missing = model.calls().iter().find(|kind| !generated.contains(kind.name));
            assert_eq!(missing, None, "{model:?}");
        }
    }

    #[test]
    fn parse_rejects_invalid_calls() {
        for invalid in ["queue.enque 1", "enqueue 1", "stack.push 1", "queue", "", "queue. 1"] {
            assert_eq!(ModelCall::parse(invalid.as_bytes()), None, "{invalid}");
        }
        assert_eq!(ModelCall::parse(b"queue.enqueue \xff"), None);
    }
}
