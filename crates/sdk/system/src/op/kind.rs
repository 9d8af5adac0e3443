//! The kinds of operation: their names, numbers and arguments.

use super::{Key, Op, Value};
use crate::model::ModelBinding;

/// The kinds of operation, without what they are about.
///
/// A number is the kind's first byte in an entry of the log, and its tag in the hash of a run, so
/// it never changes. 4 is a cas that expects an absent key, and 6 opens a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum OpKind {
    /// Of [`Op::Get`].
    Get = 0,
    /// Of [`Op::Put`].
    Put = 1,
    /// Of [`Op::Delete`].
    Delete = 2,
    /// Of [`Op::Cas`].
    Cas = 3,
    /// Of [`Op::Append`].
    Append = 5,
    /// Of [`Op::Call`].
    Call = 7,
}

impl OpKind {
    /// All of them.
    pub const ALL: [OpKind; 6] =
        [OpKind::Get, OpKind::Put, OpKind::Delete, OpKind::Cas, OpKind::Append, OpKind::Call];

    /// Their names.
    pub const NAMES: [&'static str; Self::ALL.len()] = {
        let mut names = [""; Self::ALL.len()];
        let mut place = 0;
        while place < names.len() {
            names[place] = Self::ALL[place].name();
            place += 1;
        }
        names
    };

    /// The name in scenarios, traces and histories.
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

    /// The HTTP method for an operation of this kind. Kinds that share one differ in whether they
    /// take what the key must hold. `None`: objects are not called over HTTP.
    #[must_use]
    pub fn method(self) -> Option<&'static str> {
        match self {
            OpKind::Get => Some("GET"),
            OpKind::Put | OpKind::Cas => Some("PUT"),
            OpKind::Delete => Some("DELETE"),
            OpKind::Append => Some("POST"),
            OpKind::Call => None,
        }
    }

    /// An operation of this kind. It ignores the arguments that it does not take.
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

    /// The kind with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<OpKind> {
        Self::ALL.into_iter().find(|kind| kind.name() == name)
    }

    /// Whether an operation of this kind takes a value.
    #[must_use]
    pub fn takes_value(self) -> bool {
        !matches!(self, OpKind::Get | OpKind::Delete)
    }

    /// Whether an operation of this kind takes what the key must hold.
    #[must_use]
    pub fn takes_expect(self) -> bool {
        self == OpKind::Cas
    }
}
