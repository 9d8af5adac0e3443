//! The kinds of operations, with their names and opcodes.

use super::{Key, Op, Value};
use crate::model::ModelBinding;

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

impl OpKind {
    /// All kinds, in opcode order.
    pub const ALL: [OpKind; 6] =
        [OpKind::Get, OpKind::Put, OpKind::Delete, OpKind::Cas, OpKind::Append, OpKind::Call];

    /// The names of all kinds, in the same order as [`OpKind::ALL`].
    pub const NAMES: [&'static str; Self::ALL.len()] = {
        let mut names = [""; Self::ALL.len()];
        let mut place = 0;
        while place < names.len() {
            names[place] = Self::ALL[place].name();
            place += 1;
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

    /// Builds an operation of this kind, ignoring any arguments that it doesn't take.
    #[must_use]
    pub fn op(self, key: Key, expect: Option<Value>, value: Value) -> Op {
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
    pub fn named(name: &str) -> Option<OpKind> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Returns whether operations of this kind have a value argument.
    #[must_use]
    pub fn takes_value(self) -> bool {
        !matches!(self, OpKind::Get | OpKind::Delete)
    }

    /// Returns whether operations of this kind have an expected-value argument.
    #[must_use]
    pub fn takes_expected(self) -> bool {
        self == OpKind::Cas
    }
}
