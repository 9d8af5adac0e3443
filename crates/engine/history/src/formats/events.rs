//! Pairs Jepsen-style invocation and completion events into operations.

use std::collections::BTreeMap;

use squall_system::{Op, Output, ReadPath};

use super::HistoryFileError;
use crate::operation::{History, OpId, Operation, Outcome, UNTIMED};

/// The meaning of an event, corresponding to Jepsen's `:type`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum EventKind {
    /// The operation starts.
    Invoke(Op),
    /// The operation took effect and returned this output.
    Ok(Output),
    /// The operation definitely didn't take effect.
    Fail,
    /// The outcome is unknown.
    Info,
}

/// Builds a history from events, matching completions to invocations by process.
#[derive(Debug, Default)]
pub(super) struct Events {
    operations: Vec<Operation>,
    /// The number of operations that each process has invoked.
    numbers: BTreeMap<u64, u64>,
    /// Each process's open operation, as its index in `operations` and its line number.
    open: BTreeMap<u64, (usize, u64)>,
    seq: u64,
    timed: bool,
}

impl Events {
    /// Adds an event. `at` is its timestamp, if it has one.
    pub(super) fn take(
        &mut self,
        line: u64,
        process: u64,
        at: Option<u64>,
        kind: EventKind,
    ) -> Result<(), HistoryFileError> {
        let seq = self.seq;
        self.seq += 1;
        self.timed |= at.is_some();
        let at = at.unwrap_or(seq | UNTIMED);
        let kind = match kind {
            EventKind::Invoke(op) => return self.invoke(line, process, at, op, seq),
            other => other,
        };
        let Some((pos, _)) = self.open.remove(&process) else {
            return Err(HistoryFileError::new(
                line,
                format!("process {process} completes an operation that it did not invoke"),
            ));
        };
        let operation = &mut self.operations[pos];
        operation.returned_at = at;
        operation.outcome = match kind {
            EventKind::Ok(output) => Outcome::Ok { output, path: ReadPath::Log, index: 0 },
            EventKind::Fail => Outcome::Failed("fail".into()),
            _ => return Ok(()),
        };
        operation.returned_seq = seq;
        Ok(())
    }

    fn invoke(
        &mut self,
        line: u64,
        process: u64,
        at: u64,
        op: Op,
        seq: u64,
    ) -> Result<(), HistoryFileError> {
        let number = self.numbers.entry(process).or_default();
        *number += 1;
        let open = (self.operations.len(), line);
        if let Some((_, since)) = self.open.insert(process, open) {
            return Err(HistoryFileError::new(
                line,
                format!(
                    "process {process} invokes an operation while the one from line {since} is \
                     still open"
                ),
            ));
        }
        self.operations.push(Operation {
            id: OpId { client: process, number: *number },
            op,
            invoked_seq: seq,
            invoked_at: at,
            returned_seq: u64::MAX,
            returned_at: u64::MAX,
            outcome: Outcome::Unknown("info".into()),
        });
        Ok(())
    }

    /// Returns the open operation of `process`, if it has one.
    pub(super) fn open(&self, process: u64) -> Option<&Op> {
        self.open.get(&process).map(|(pos, _)| &self.operations[*pos].op)
    }

    /// Returns the history, and whether any event had a timestamp.
    pub(super) fn finish(self, initial: Option<squall_system::Value>) -> (History, bool) {
        (History { initial, operations: self.operations }, self.timed)
    }
}
