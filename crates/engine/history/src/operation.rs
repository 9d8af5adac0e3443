//! What the clients saw: operations with the interval in which each took effect, or may have.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use squall_system::{Nanos, Op, Output, ReadPath, RequestId, Value};

use crate::fold::fold;
use crate::linearizability::Limits;

/// The bit of a time that is none: without it, the time is the place of an event in a history whose
/// events have no times.
pub const UNTIMED: u64 = 1 << 63;

/// Names an operation: the number of the operation of its client, from 1 (`c2.5`). Client 0 is
/// the nemesis, whose operations are administrative.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OpId {
    /// The client.
    pub client: u64,
    /// Counts its operations.
    pub number: u64,
}

impl OpId {
    /// The operation of a request. A request id has 24 bits of client, 28 of operation, and 12 of
    /// attempt.
    #[must_use]
    pub fn of(request: RequestId) -> OpId {
        OpId { client: request >> 40, number: request >> 12 & 0xfff_ffff }
    }
}

/// As in `c2.5`.
impl fmt::Display for OpId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "c{}.{}", self.client, self.number)
    }
}

/// A short text that the program knows, or that was read from a file.
pub type Word = Cow<'static, str>;

/// How an operation of a client ended (*Jepsen: ok, fail, info*).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// It happened.
    Ok {
        /// The answer.
        output: Output,
        /// How it was served.
        path: ReadPath,
        /// At which log index; 0 if it has none.
        index: u64,
    },
    /// It did not happen and never will.
    Failed(Word),
    /// It may have happened, and may still happen.
    Unknown(Word),
}

/// One operation of one client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Operation {
    /// Its name.
    pub id: OpId,
    /// What was asked.
    pub op: Op,
    /// The place of the invocation in the order of events.
    pub invoked_seq: u64,
    /// The virtual time of the invocation.
    pub invoked_at: Nanos,
    /// The place of the return in the order of events; `u64::MAX` if it never returned or its
    /// outcome is unknown: it may still take effect.
    pub returned_seq: u64,
    /// The virtual time of the return, or of the moment in which the client gave up.
    pub returned_at: Nanos,
    /// How it ended.
    pub outcome: Outcome,
}

impl Operation {
    /// What the key holds after the operation, if it held `held` before; `None` if the operation
    /// would have answered something else. An answer that is not `known` can be anything.
    pub(crate) fn apply(&self, held: Option<&Value>, known: bool) -> Option<Option<Value>> {
        let (after, answer) = self.op.apply(held);
        match &self.outcome {
            Outcome::Ok { output, .. } if known && !self.op.accepts(&answer, output) => None,
            _ => Some(after),
        }
    }
}

/// The operations of a run, in the order of their invocations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct History {
    /// What every key holds at first; `None` is the absent key.
    pub initial: Option<Value>,
    /// The operations.
    pub operations: Vec<Operation>,
}

/// Makes a history of invocations and returns.
///
/// * An operation that never returns, or whose outcome is unknown, stays open for ever.
/// * Only clients' operations count; the nemesis' administrative ones are not part of it.
#[derive(Clone, Debug, Default)]
pub struct HistoryBuilder {
    operations: Vec<Operation>,
    /// Operations without a return so far, and their places in `operations`.
    open: BTreeMap<OpId, usize>,
}

impl HistoryBuilder {
    /// A builder that has seen nothing.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// An operation begins.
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

    /// An operation ends, or its client gives up. Passed over if it is not open.
    pub fn end(&mut self, id: OpId, outcome: &Outcome, seq: u64, at: Nanos) {
        let Some(place) = self.open.remove(&id) else { return };
        let operation = &mut self.operations[place];
        operation.outcome = outcome.clone();
        operation.returned_at = at;
        if !matches!(outcome, Outcome::Unknown(_)) {
            operation.returned_seq = seq;
        }
    }

    /// The operations so far on one key, in the order of their invocations. Those still open have
    /// an unknown outcome.
    pub fn on_key<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Operation> {
        self.operations.iter().filter(move |operation| operation.op.key() == key)
    }

    /// The operation of this name that returned last or is open.
    #[must_use]
    pub fn find(&self, id: OpId) -> Option<&Operation> {
        self.operations.iter().rev().find(|operation| operation.id == id)
    }

    /// How many operations it holds.
    #[must_use]
    pub fn retained(&self) -> usize {
        self.operations.len()
    }

    /// Drops operations that are decided, but none of the `recent` newest ones: see [`crate::fold`].
    /// `decided` gets those of each key. `limits` is for each part that is checked.
    pub fn fold(&mut self, recent: usize, limits: Limits, decided: &mut dyn FnMut(&History)) {
        let first_recent = self.operations.len().saturating_sub(recent);
        let first_kept = self.open.values().copied().fold(first_recent, usize::min);
        let horizon = self.operations.get(first_kept).map_or(u64::MAX, |kept| kept.invoked_seq);
        fold(&mut self.operations, horizon, limits, decided);
        for (place, operation) in self.operations.iter().enumerate() {
            self.open.entry(operation.id).and_modify(|open| *open = place);
        }
    }

    /// The history. Operations still open have an unknown outcome.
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
