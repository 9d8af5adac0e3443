//! The types that make up a history.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use squall_system::{Nanos, Op, Output, ReadPath, RequestId, Value};

use crate::fold::fold;
use crate::linearizability::Limits;

/// A flag bit that marks a time as an event position instead of a timestamp. It is set on all times
/// of a history that was read from a file without timestamps.
pub const UNTIMED: u64 = 1 << 63;

/// Identifies a client operation. It is displayed as `c2.5`, meaning the fifth operation of client
/// 2.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpId {
    /// The client that issued the operation. In a simulation, client 0 is the nemesis.
    pub client: u64,
    /// The operation's number among those of its client, starting at 1.
    pub number: u64,
}

impl OpId {
    /// Extracts the operation id from a request id. From high to low bits, a request id holds the
    /// client (24 bits), the operation number (28 bits) and the attempt (12 bits).
    #[must_use]
    pub fn of(request: RequestId) -> OpId {
        OpId { client: request >> 40, number: request >> 12 & 0xfff_ffff }
    }
}

impl fmt::Display for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{}.{}", self.client, self.number)
    }
}

/// A short string that is either a constant or was read from a file.
pub type Word = Cow<'static, str>;

/// The outcome of an operation, as its client saw it. The variants correspond to Jepsen's `:ok`,
/// `:fail` and `:info`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The operation took effect.
    Ok {
        /// The result that the client received.
        output: Output,
        /// The mechanism that served the operation, such as the log or a lease.
        path: ReadPath,
        /// The log index at which the operation took effect, or 0 if none was reported.
        index: u64,
    },
    /// The operation didn't take effect and never will. The field gives the reason.
    Failed(Word),
    /// The operation may have taken effect, or may still do so. The field gives the reason, such as
    /// a timeout.
    Unknown(Word),
}

/// A client operation, with its outcome and the interval during which it was in flight.
///
/// The checker orders events by their sequence numbers, not by their times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// The operation's id.
    pub id: OpId,
    /// The request.
    pub op: Op,
    /// The sequence number of the invocation.
    pub invoked_seq: u64,
    /// The time of the invocation, in nanoseconds. See also [`UNTIMED`].
    pub invoked_at: Nanos,
    /// The sequence number of the return, or `u64::MAX` if the outcome is unknown.
    pub returned_seq: u64,
    /// The time at which the operation returned or its client gave up, or `u64::MAX` if neither
    /// happened.
    pub returned_at: Nanos,
    /// The outcome that the client saw.
    pub outcome: Outcome,
}

impl Operation {
    /// Applies the operation to a key that holds `value`, and returns the new value. If `known` is
    /// set, returns `None` when the result contradicts the recorded response.
    pub(crate) fn apply(&self, held: Option<&Value>, known: bool) -> Option<Option<Value>> {
        let (after, answer) = self.op.apply(held);
        match &self.outcome {
            Outcome::Ok { output, .. } if known && !self.op.accepts(&answer, output) => None,
            _ => Some(after),
        }
    }
}

/// The operations that clients performed on a system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// The initial value of every key, or `None` if keys are initially absent.
    pub initial: Option<Value>,
    /// The operations, in invocation order.
    pub operations: Vec<Operation>,
}

/// Builds a [`History`] from a stream of invocations and returns.
///
/// An operation that never returns is recorded with an unknown outcome. The [crate
/// documentation](crate) has an example.
#[derive(Clone, Debug, Default)]
pub struct HistoryBuilder {
    operations: Vec<Operation>,
    /// The operations that haven't ended yet, with their indexes in `operations`.
    open: BTreeMap<OpId, usize>,
}

impl HistoryBuilder {
    /// Creates an empty builder.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Records an invocation with sequence number `seq` at time `at`.
    pub fn invoke(&mut self, id: OpId, op: &Op, seq: u64, at: Nanos) {
        self.open.insert(id, self.operations.len());
        self.operations.push(Operation {
            id,
            op: op.clone(),
            invoked_seq: seq,
            invoked_at: at,
            returned_seq: u64::MAX,
            returned_at: u64::MAX,
            outcome: Outcome::Unknown("open".into()),
        });
    }

    /// Records that an operation returned or that its client gave up. Does nothing if the operation
    /// isn't open.
    pub fn end(&mut self, id: OpId, outcome: &Outcome, seq: u64, at: Nanos) {
        let Some(place) = self.open.remove(&id) else { return };
        let operation = &mut self.operations[place];
        operation.outcome = outcome.clone();
        operation.returned_at = at;
        if !matches!(outcome, Outcome::Unknown(_)) {
            operation.returned_seq = seq;
        }
    }

    /// Returns the operations on `key`, in invocation order. Open operations have an unknown
    /// outcome.
    pub fn on_key<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Operation> {
        self.operations.iter().filter(move |operation| operation.op.key() == key)
    }

    /// Returns the most recently invoked operation with this id.
    #[must_use]
    pub fn find(&self, id: OpId) -> Option<&Operation> {
        self.operations.iter().rev().find(|operation| operation.id == id)
    }

    /// Returns the number of operations currently held in memory.
    #[must_use]
    pub fn retained(&self) -> usize {
        self.operations.len()
    }

    /// Drops old operations that are verified as linearizable, as described in [`crate::prune`].
    ///
    /// Open operations and the `recent` newest ones are always kept. `on_pruned` receives the
    /// dropped operations, one key at a time. `limits` applies to each linearizability check
    /// separately.
    pub fn fold(&mut self, recent: usize, limits: Limits, decided: &mut dyn FnMut(&History)) {
        let first_recent = self.operations.len().saturating_sub(recent);
        let first_kept = self.open.values().copied().fold(first_recent, usize::min);
        let horizon = self.operations.get(first_kept).map_or(u64::MAX, |kept| kept.invoked_seq);
        fold(&mut self.operations, horizon, limits, decided);
        for (place, operation) in self.operations.iter().enumerate() {
            self.open.entry(operation.id).and_modify(|open| *open = place);
        }
    }

    /// Returns the history. Operations that are still open get an unknown outcome.
    #[must_use]
    pub fn finish(self) -> History {
        History { initial: None, operations: self.operations }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    #[test]
    fn only_a_known_outcome_closes_an_operation() {
        let mut builder = HistoryBuilder::new();
        let op = Op::Get { key: "x".into() };
        let id = |number| OpId { client: 1, number };
        let ok = Outcome::Ok { output: Output::Value(None), path: ReadPath::Log, index: 4 };
        let outcomes = [Some(ok), Some(Outcome::Unknown("timeout".into())), None];
        for (number, outcome) in (0..).zip(outcomes) {
            let (begin, end) = (number * 2, number * 2 + 1);
            builder.invoke(id(number), &op, begin, begin * 10);
            if let Some(outcome) = outcome {
                builder.end(id(number), &outcome, end, end * 10);
            }
        }
        let history = builder.finish();
        let seqs: Vec<u64> = history.operations.iter().map(|o| o.returned_seq).collect();
        assert_eq!(seqs, [1, u64::MAX, u64::MAX]);
        assert_eq!(history.operations[1].returned_at, 30);
        assert_eq!(history.operations[2].outcome, Outcome::Unknown("open".into()));
    }
}
