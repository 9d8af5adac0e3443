//! Client operations on the replicated key-value store, and their results.

use crate::model::{Model, ModelBinding, ModelCall, READ_CALL};
use crate::value::{Key, Value, ValueChange};

/// A client operation on a single key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Op {
    /// Returns the key's value.
    Get {
        /// The key to read.
        key: Key,
    },
    /// Sets the key's value.
    Put {
        /// The key to write.
        key: Key,
        /// The new value.
        value: Value,
    },
    /// Removes the key. Succeeds even if the key is absent.
    Delete {
        /// The key to remove.
        key: Key,
    },
    /// Compare-and-swap: sets the key to `value` if its current value equals `expect`.
    Cas {
        /// The key to update.
        key: Key,
        /// The expected current value, or `None` if the key must be absent.
        expect: Option<Value>,
        /// The new value.
        value: Value,
    },
    /// Appends `value` to the key's current value. An absent key is treated as empty.
    Append {
        /// The key to update.
        key: Key,
        /// The bytes to append.
        value: Value,
    },
    /// Invokes an operation on the object stored under the key. A [`Model`] defines the operation,
    /// unless it is a request of [your own workload](Op::call).
    Call {
        /// The key that identifies the object.
        key: Key,
        /// The operation in text form, such as `queue.enqueue 7`. See [`ModelCall`].
        call: Value,
        /// The model that defines the call, if one has been attached. See [`Op::bind_model`].
        model: ModelBinding,
    },
}

/// The result of a successful [`Op`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// The value read by an [`Op::Get`] or returned by an [`Op::Call`]. `None` means that the key
    /// is absent or that the call's result is empty.
    Value(Option<Value>),
    /// The acknowledgment of a put, delete or append, or of an [`Op::Call`] that returns no value.
    Done,
    /// Whether an [`Op::Cas`] found the expected value and replaced it.
    Swapped(bool),
}

/// The variant of [`Output`] that an operation produces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OutputKind {
    /// The operation produces [`Output::Value`].
    Value,
    /// The operation produces [`Output::Swapped`].
    Swapped,
    /// The operation produces [`Output::Done`].
    Done,
}

impl Op {
    /// Returns the key that the operation targets.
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

    /// Returns the operation's kind.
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

    /// Returns the change that the operation makes to the key's value, assuming that its
    /// precondition holds.
    ///
    /// For an [`Op::Call`], this returns [`ValueChange::Keep`] because the change depends on the
    /// current state. Use [`Op::apply`] for calls instead.
    #[must_use]
    pub fn value_change(&self) -> ValueChange<'_> {
        match self {
            Op::Get { .. } | Op::Call { .. } => ValueChange::Keep,
            Op::Put { value, .. } | Op::Cas { value, .. } => ValueChange::Set(Some(value)),
            Op::Delete { .. } => ValueChange::Set(None),
            Op::Append { value, .. } => ValueChange::Append(value),
        }
    }

    /// Returns the value that a compare-and-swap expects. The result is `Some(None)` if the key
    /// must be absent, and `None` if the operation has no precondition.
    #[must_use]
    pub fn expected_value(&self) -> Option<Option<&Value>> {
        match self {
            Op::Cas { expect, .. } => Some(expect.as_ref()),
            _ => None,
        }
    }

    /// Returns the value to write or append, or the text of a call. Returns `None` for a get or
    /// delete.
    #[must_use]
    pub fn value(&self) -> Option<&Value> {
        match (self, self.value_change()) {
            (Op::Call { call, .. }, _) => Some(call),
            (_, ValueChange::Keep) => None,
            (_, ValueChange::Set(value)) => value,
            (_, ValueChange::Append(value)) => Some(value),
        }
    }

    /// Returns the model, operation and argument of an [`Op::Call`]. Returns `None` for other
    /// operations, and for calls that no known model defines.
    #[must_use]
    pub fn as_model_call(&self) -> Option<ModelCall<'_>> {
        match self {
            Op::Call { call, model: ModelBinding(Some(model)), .. } => {
                ModelCall::parse_for(*model, call)
            }
            Op::Call { call, .. } => ModelCall::parse(call),
            _ => None,
        }
    }

    /// Creates a call that no model defines, for a workload of your own. `key` names the object that
    /// the call is about, and `call` may have any format.
    ///
    /// A node answers with [`Output::Value`]. Clients treat the call as a write, so they never repeat it
    /// without a session once it may have taken effect.
    #[must_use]
    pub fn call(key: impl Into<Key>, call: impl Into<Value>) -> Op {
        OpKind::Call.to_op(key.into(), None, call.into())
    }

    /// Creates a call to the object at `key`. `call` is the call's name followed by its argument,
    /// such as `enqueue 7`.
    #[must_use]
    pub fn from_model_call(key: Key, model: &'static dyn Model, call: &str) -> Op {
        Op::Call { key, call: ModelCall::encode(model, call), model: ModelBinding(Some(model)) }
    }

    /// Attaches `model` to this operation if it is an [`Op::Call`] that the model defines.
    /// Otherwise, does nothing.
    ///
    /// A deserialized call to a custom model must be bound before [`Op::as_model_call`] or [`Op::apply`] can
    /// interpret it. Calls to built-in models need no binding.
    pub fn bind_model(&mut self, model: &'static dyn Model) {
        if let Op::Call { call, model: binding, .. } = self
            && ModelCall::parse_for(model, call).is_some()
        {
            *binding = ModelBinding(Some(model));
        }
    }

    /// Returns the variant of [`Output`] that the operation produces.
    #[must_use]
    pub fn output_kind(&self) -> OutputKind {
        match (self.value_change(), self.expected_value()) {
            (ValueChange::Keep, _)
                if self.as_model_call().is_some_and(|call| !call.kind.returns_value) =>
            {
                OutputKind::Done
            }
            (ValueChange::Keep, _) => OutputKind::Value,
            (_, Some(_)) => OutputKind::Swapped,
            (_, None) => OutputKind::Done,
        }
    }

    /// Applies the operation to a key's current value, and returns the new value and the output.
    /// `None` represents an absent key. An unknown call leaves the value unchanged.
    #[must_use]
    pub fn apply(&self, state: Option<&Value>) -> (Option<Value>, Output) {
        if let Some(call) = self.as_model_call() {
            let (after, answer) = call.step(state);
            let output = if call.kind.returns_value { Output::Value(answer) } else { Output::Done };
            return (after, output);
        }

        let precondition_holds = self.expected_value().is_none_or(|expect| expect == state);
        let output = match self.output_kind() {
            OutputKind::Value => Output::Value(state.cloned()),
            OutputKind::Swapped => Output::Swapped(precondition_holds),
            OutputKind::Done => Output::Done,
        };
        let after =
            if precondition_holds { self.value_change().apply(state) } else { state.cloned() };
        (after, output)
    }

    /// Returns whether the operation is read-only.
    #[must_use]
    pub fn is_read(&self) -> bool {
        match self {
            Op::Call { .. } => self.as_model_call().is_some_and(|call| call.kind == READ_CALL),
            _ => matches!(self.value_change(), ValueChange::Keep),
        }
    }

    /// Returns whether the system's output, `answer`, is equivalent to the `expected` output. For a
    /// call, the model may accept outputs that are not identical; see [`Model::accepts`].
    #[must_use]
    pub fn results_match(&self, expected: &Output, answer: &Output) -> bool {
        match (expected, answer) {
            _ if expected == answer => true,
            (Output::Value(expected), Output::Value(answer)) => self
                .as_model_call()
                .is_some_and(|call| call.results_match(expected.as_ref(), answer.as_ref())),
            _ => false,
        }
    }

    /// Returns the name of the operation's kind, as used in scenarios, traces and histories.
    #[must_use]
    pub fn name(&self) -> &'static str {
        self.kind().name()
    }

    /// Formats the operation for display, for example `cas x 6 -> 7` or `x enqueue 7`. Keys and
    /// values are formatted with `show`.
    #[must_use]
    pub fn describe(&self, show: impl Fn(&[u8]) -> String) -> String {
        if let Some(call) = self.as_model_call() {
            let text = format!("{} {} {}", show(self.key()), call.kind.name, call.argument);
            return text.trim_end().to_owned();
        }

        let mut text = format!("{} {}", self.name(), show(self.key()));
        if let Some(expect) = self.expected_value() {
            let expect = expect.map_or("absent".to_owned(), |expect| show(expect));
            text += &format!(" {expect} ->");
        }
        if let Some(value) = self.value() {
            text += &format!(" {}", show(value));
        }
        text
    }
}

/// The kind of an [`Op`], without its arguments.
///
/// The discriminants are opcodes in log entries and are part of the trace hash, so they must not
/// change. Opcode 4 is reserved for a compare-and-swap that expects an absent key, and 6 for
/// opening a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OpKind {
    /// The kind of [`Op::Get`].
    Get = 0,
    /// The kind of [`Op::Put`].
    Put = 1,
    /// The kind of [`Op::Delete`].
    Delete = 2,
    /// The kind of [`Op::Cas`].
    Cas = 3,
    /// The kind of [`Op::Append`].
    Append = 5,
    /// The kind of [`Op::Call`].
    Call = 7,
}

/// A set of [`OpKind`]s.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OpKinds(u8);

impl OpKinds {
    /// Returns whether the set contains `kind`.
    #[must_use]
    pub const fn contains(self, kind: OpKind) -> bool {
        self.0 >> kind as u8 & 1 == 1
    }
}

impl FromIterator<OpKind> for OpKinds {
    fn from_iter<I: IntoIterator<Item = OpKind>>(kinds: I) -> Self {
        OpKinds(kinds.into_iter().fold(0, |bits, kind| bits | 1 << kind as u8))
    }
}

impl OpKind {
    /// All kinds, in opcode order.
    pub const ALL: [OpKind; 6] =
        [OpKind::Get, OpKind::Put, OpKind::Delete, OpKind::Cas, OpKind::Append, OpKind::Call];

    /// The names of all kinds, in the same order as [`OpKind::ALL`].
    pub const NAMES: [&'static str; Self::ALL.len()] = {
        let mut names = [""; Self::ALL.len()];
        let mut index = 0;
        while index < names.len() {
            names[index] = Self::ALL[index].name();
            index += 1;
        }
        names
    };

    /// Returns the name used in scenarios, traces and histories.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            OpKind::Get => "get",
            OpKind::Put => "put",
            OpKind::Delete => "delete",
            OpKind::Cas => "cas",
            OpKind::Append => "append",
            OpKind::Call => "call",
        }
    }

    /// Returns the HTTP method for this kind, or `None` for calls, which have no HTTP mapping. Put
    /// and compare-and-swap share `PUT` and are distinguished by the presence of an expected value.
    #[must_use]
    pub fn http_method(self) -> Option<&'static str> {
        match self {
            OpKind::Get => Some("GET"),
            OpKind::Put | OpKind::Cas => Some("PUT"),
            OpKind::Delete => Some("DELETE"),
            OpKind::Append => Some("POST"),
            OpKind::Call => None,
        }
    }

    /// Creates an operation of this kind. Arguments that this kind doesn't take are ignored.
    #[must_use]
    pub fn to_op(self, key: Key, expect: Option<Value>, value: Value) -> Op {
        match self {
            OpKind::Get => Op::Get { key },
            OpKind::Put => Op::Put { key, value },
            OpKind::Delete => Op::Delete { key },
            OpKind::Cas => Op::Cas { key, expect, value },
            OpKind::Append => Op::Append { key, value },
            OpKind::Call => Op::Call { key, call: value, model: ModelBinding::default() },
        }
    }

    /// Looks up a kind by name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<OpKind> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Returns whether operations of this kind have a value argument.
    #[must_use]
    pub fn takes_value(self) -> bool {
        !matches!(self, OpKind::Get | OpKind::Delete)
    }

    /// Returns whether operations of this kind have an expected-value argument.
    #[must_use]
    pub fn takes_expected_value(self) -> bool {
        self == OpKind::Cas
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kinds_and_operations_agree() {
        for kind in OpKind::ALL {
            let op = kind.to_op("k".into(), Some("a".into()), "b".into());
            assert_eq!((op.kind(), OpKind::from_name(op.name())), (kind, Some(kind)));
            assert_eq!(op.value().is_some(), kind.takes_value(), "{kind:?}");
            assert_eq!(op.expected_value().is_some(), kind.takes_expected_value(), "{kind:?}");
            let is_same = |other: &OpKind| {
                (other.http_method(), other.takes_expected_value())
                    == (kind.http_method(), kind.takes_expected_value())
            };
            assert_eq!(
                OpKind::ALL.into_iter().filter(is_same).count(),
                1,
                "{kind:?} is ambiguous over HTTP"
            );
        }
    }

    #[test]
    fn cas_swaps_only_if_expected_value_matches() {
        let six = Value::from("6");
        let seven = Value::from("7");
        let cas = Op::Cas { key: "x".into(), expect: Some(six.clone()), value: seven.clone() };
        assert_eq!(cas.apply(Some(&six)), (Some(seven), Output::Swapped(true)));
        assert_eq!(cas.apply(None), (None, Output::Swapped(false)));
        assert_eq!(cas.describe(|bytes| bytes.escape_ascii().to_string()), "cas x 6 -> 7");
    }
}
