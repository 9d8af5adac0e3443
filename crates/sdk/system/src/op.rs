//! Operations on the replicated key-value store, and what they answer.

mod change;
mod kind;

use bytes::Bytes;

use crate::model::{Call, Model, ModelBinding, READ};

pub use change::Change;
pub use kind::OpKind;

/// A key of the store.
pub type Key = Bytes;

/// A value of the store.
pub type Value = Bytes;

/// One operation of one client on one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Reads the key.
    Get {
        /// The key.
        key: Key,
    },
    /// Sets the key to a value.
    Put {
        /// The key.
        key: Key,
        /// Its new value.
        value: Value,
    },
    /// Removes the key; removing what is absent succeeds.
    Delete {
        /// The key.
        key: Key,
    },
    /// Sets the key to `value` if it now holds `expect` (`None`: if it is absent).
    Cas {
        /// The key.
        key: Key,
        /// What the key must hold.
        expect: Option<Value>,
        /// Its new value.
        value: Value,
    },
    /// Adds `value` at the end of the key's value; an absent key counts as empty.
    Append {
        /// The key.
        key: Key,
        /// What is added.
        value: Value,
    },
    /// Calls the object that the key names: its [`Model`](crate::Model) says what that does.
    Call {
        /// The key.
        key: Key,
        /// The call: see [`Call`].
        call: Value,
        /// The model, if it is known. See [`Op::bind_model`].
        model: ModelBinding,
    },
}

/// What a completed operation answers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// Of [`Op::Get`]: the value, or `None` if the key is absent. Of an [`Op::Call`] that answers
    /// something: the answer, or `None` if it is empty.
    Value(Option<Value>),
    /// Of [`Op::Put`], [`Op::Delete`], [`Op::Append`], and of an [`Op::Call`] that is only done.
    Done,
    /// Of [`Op::Cas`]: whether the key held what was expected.
    Swapped(bool),
}

/// What kind of [`Output`] an operation has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// [`Output::Value`]: of a read.
    Value,
    /// [`Output::Swapped`]: of an operation that expects something.
    Swapped,
    /// [`Output::Done`]: of every other one.
    Done,
}

impl Op {
    /// The key that the operation is about.
    #[must_use]
    pub fn key(&self) -> &Key {
        match self {
            Op::Get { key }
            | Op::Put { key, .. }
            | Op::Delete { key }
            | Op::Cas { key, .. }
            | Op::Append { key, .. }
            | Op::Call { key, .. } => key,
        }
    }

    /// The operation's kind.
    #[must_use]
    pub fn kind(&self) -> OpKind {
        match self {
            Op::Get { .. } => OpKind::Get,
            Op::Put { .. } => OpKind::Put,
            Op::Delete { .. } => OpKind::Delete,
            Op::Cas { .. } => OpKind::Cas,
            Op::Append { .. } => OpKind::Append,
            Op::Call { .. } => OpKind::Call,
        }
    }

    /// What the operation makes of the value, if the key holds what it expects. What a call makes
    /// depends on what its object holds: see [`Op::apply`].
    #[must_use]
    pub fn change(&self) -> Change<'_> {
        match self {
            Op::Get { .. } | Op::Call { .. } => Change::Keep,
            Op::Put { value, .. } | Op::Cas { value, .. } => Change::Set(Some(value)),
            Op::Delete { .. } => Change::Set(None),
            Op::Append { value, .. } => Change::Append(value),
        }
    }

    /// What the key must hold for the change to happen: `Some(None)` is the absent key, `None` is
    /// anything.
    #[must_use]
    pub fn expect(&self) -> Option<Option<&Value>> {
        match self {
            Op::Cas { expect, .. } => Some(expect.as_ref()),
            _ => None,
        }
    }

    /// The value that the operation takes, if it takes one.
    #[must_use]
    pub fn value(&self) -> Option<&Value> {
        match (self, self.change()) {
            (Op::Call { call, .. }, _) => Some(call),
            (_, Change::Keep) => None,
            (_, Change::Set(value)) => value,
            (_, Change::Append(value)) => Some(value),
        }
    }

    /// The call, if the operation is one that this program knows.
    #[must_use]
    pub fn call(&self) -> Option<Call<'_>> {
        match self {
            Op::Call { call, model: ModelBinding(Some(model)), .. } => {
                Call::parse_for(*model, call)
            }
            Op::Call { call, .. } => Call::parse(call),
            _ => None,
        }
    }

    /// Creates a call to the object at `key`. `call` is the call's name followed by its argument,
    /// such as `enqueue 7`.
    #[must_use]
    pub fn new_call(key: Key, model: &'static dyn Model, call: &str) -> Op {
        Op::Call { key, call: Call::text(model, call), model: ModelBinding(Some(model)) }
    }

    /// Attaches `model` to this operation if the operation is one of its calls.
    ///
    /// A deserialized call to a custom model must be bound before [`Op::call`] or [`Op::apply`] can
    /// interpret it. Calls to built-in models need no binding.
    pub fn bind_model(&mut self, model: &'static dyn Model) {
        if let Op::Call { call, model: binding, .. } = self
            && Call::parse_for(model, call).is_some()
        {
            *binding = ModelBinding(Some(model));
        }
    }

    /// What kind of output the operation has.
    #[must_use]
    pub fn answer(&self) -> Answer {
        match (self.change(), self.expect()) {
            (Change::Keep, _) if self.call().is_some_and(|call| !call.kind.answers) => Answer::Done,
            (Change::Keep, _) => Answer::Value,
            (_, Some(_)) => Answer::Swapped,
            (_, None) => Answer::Done,
        }
    }

    /// What a key holds after the operation, if it held `held`, and what the operation answers. An
    /// unknown call changes nothing.
    #[must_use]
    pub fn apply(&self, held: Option<&Value>) -> (Option<Value>, Output) {
        if let Some(call) = self.call() {
            let (after, answer) = call.step(held);
            return (after, if call.kind.answers { Output::Value(answer) } else { Output::Done });
        }
        let happens = self.expect().is_none_or(|expect| expect == held);
        let output = match self.answer() {
            Answer::Value => Output::Value(held.cloned()),
            Answer::Swapped => Output::Swapped(happens),
            Answer::Done => Output::Done,
        };
        (if happens { self.change().apply(held) } else { held.cloned() }, output)
    }

    /// Whether the operation leaves the store as it was.
    #[must_use]
    pub fn is_read(&self) -> bool {
        match self {
            Op::Call { .. } => self.call().is_some_and(|call| call.kind == READ),
            _ => matches!(self.change(), Change::Keep),
        }
    }

    /// Whether an answer is right if the operation would give `expected`.
    #[must_use]
    pub fn accepts(&self, expected: &Output, answer: &Output) -> bool {
        match (expected, answer) {
            _ if expected == answer => true,
            (Output::Value(expected), Output::Value(answer)) => {
                self.call().is_some_and(|call| call.accepts(expected.as_ref(), answer.as_ref()))
            }
            _ => false,
        }
    }

    /// The operation's name in scenarios, traces and histories.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.kind().name()
    }

    /// The operation in words, with each key and value as `show` writes it: `cas x 6 -> 7`, or
    /// `x enqueue 7`.
    #[must_use]
    pub fn words(&self, show: impl Fn(&[u8]) -> String) -> String {
        if let Some(call) = self.call() {
            let words = format!("{} {} {}", show(self.key()), call.kind.name, call.argument);
            return words.trim_end().to_owned();
        }
        let mut words = format!("{} {}", self.name(), show(self.key()));
        if let Some(expect) = self.expect() {
            let expect = expect.map_or("absent".to_owned(), |expect| show(expect));
            words += &format!(" {expect} ->");
        }
        if let Some(value) = self.value() {
            words += &format!(" {}", show(value));
        }
        words
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_and_operations_agree() {
        for kind in OpKind::ALL {
            let op = kind.op("k".into(), Some("a".into()), "b".into());
            assert_eq!((op.kind(), OpKind::named(op.name())), (kind, Some(kind)));
            assert_eq!(op.value().is_some(), kind.takes_value(), "{kind:?}");
            assert_eq!(op.expect().is_some(), kind.takes_expect(), "{kind:?}");
            let is_same = |other: &OpKind| {
                (other.method(), other.takes_expect()) == (kind.method(), kind.takes_expect())
            };
            assert_eq!(OpKind::ALL.into_iter().filter(is_same).count(), 1, "{kind:?} over HTTP");
        }
    }

    #[test]
    fn what_is_expected_decides() {
        let (six, seven) = (Value::from("6"), Value::from("7"));
        let cas = Op::Cas { key: "x".into(), expect: Some(six.clone()), value: seven.clone() };
        assert_eq!(cas.apply(Some(&six)), (Some(seven), Output::Swapped(true)));
        assert_eq!(cas.apply(None), (None, Output::Swapped(false)));
        assert_eq!(cas.words(|bytes| bytes.escape_ascii().to_string()), "cas x 6 -> 7");
    }
}
