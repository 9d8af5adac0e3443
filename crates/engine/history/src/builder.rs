//! Incremental construction of a history from live events.

use std::collections::BTreeMap;

use squall_system::{Nanos, Op, ReadPath};

use crate::{History, OpId, Operation, Outcome};

/// Builds a [`History`] from a stream of invocations and returns.
///
/// An operation that never returns is recorded with an unknown outcome. The [crate
/// documentation](crate) has an example.
#[derive(Clone, Debug, Default)]
pub struct HistoryBuilder {
    operations: Vec<Operation>,
    /// The operations that are still in flight, with their indexes in `operations`.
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

    /// Records that an operation returned or that its client gave up. Does nothing unless operation
    /// `id` is in flight. A read that is documented to be stale constrains nothing, like a failed one.
    pub fn complete(&mut self, id: OpId, outcome: &Outcome, seq: u64, at: Nanos) {
        let Some(pos) = self.open.remove(&id) else { return };

        let operation = &mut self.operations[pos];
        operation.outcome = match outcome {
            Outcome::Ok { path: ReadPath::Stale, .. } => Outcome::Failed("may be stale".into()),
            outcome => outcome.clone(),
        };

        operation.returned_at = at;
        if !matches!(outcome, Outcome::Unknown(_)) {
            operation.returned_seq = seq;
        }
    }

    /// Returns the request of operation `id`, if that operation is still in flight.
    pub(crate) fn open_request(&self, id: OpId) -> Option<&Op> {
        self.open.get(&id).map(|&pos| &self.operations[pos].op)
    }

    /// Returns the operations on `key`, in invocation order. Operations that are still in flight
    /// have an unknown outcome.
    pub fn operations_on_key<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a Operation> {
        self.operations.iter().filter(move |operation| operation.op.key() == key)
    }

    /// Returns the most recently invoked operation with this ID.
    #[must_use]
    pub fn find_operation(&self, id: OpId) -> Option<&Operation> {
        self.operations.iter().rev().find(|operation| operation.id == id)
    }

    /// Returns the history. Operations that are still in flight get an unknown outcome.
    #[must_use]
    pub fn finish(self) -> History {
        History { initial: None, operations: self.operations }
    }
}

#[cfg(test)]
mod tests {
    use squall_system::Output;

    use super::*;
    #[test]
    fn unknown_outcome_leaves_operation_open() {
        let mut builder = HistoryBuilder::new();
        let op = Op::Get { key: "x".into() };
        let id = |number| OpId { client: 1, number };
        let ok = Outcome::Ok { output: Output::Value(None), path: ReadPath::Log, index: 4 };
        let outcomes = [Some(ok), Some(Outcome::Unknown("timeout".into())), None];
        for (number, outcome) in (0..).zip(outcomes) {
            let begin = number * 2;
            let end = number * 2 + 1;
            builder.invoke(id(number), &op, begin, begin * 10);
            if let Some(outcome) = outcome {
                builder.complete(id(number), &outcome, end, end * 10);
            }
        }
        let history = builder.finish();
        let seqs: Vec<u64> = history.operations.iter().map(|o| o.returned_seq).collect();
        assert_eq!(seqs, [1, u64::MAX, u64::MAX]);
        assert_eq!(history.operations[1].returned_at, 30);
        assert_eq!(history.operations[2].outcome, Outcome::Unknown("open".into()));
    }
}
