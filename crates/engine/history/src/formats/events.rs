//! Pairs Jepsen-style invocation and completion events into operations.

use std::collections::BTreeMap;

use squall_system::{Op, Output, ReadPath};

use super::{HistoryFileError, HistoryFormat, HistoryModel, ImportedHistory, NemesisEvent};
use crate::{History, HistoryBuilder, OpId, Outcome, UNTIMED_FLAG};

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
    /// A read returned `nil`, which matches any value.
    NilRead,
}

/// The reason given in [`Outcome::Unknown`] for a read that returned `nil`.
pub(super) const NIL_READ: &str = "nil";

/// Builds a history from events, matching completions to invocations by process.
#[derive(Debug, Default)]
pub(super) struct Events {
    builder: HistoryBuilder,
    /// Each process's most recent operation, and the line on which it was invoked.
    latest: BTreeMap<u64, (OpId, u64)>,
    nemesis: Vec<NemesisEvent>,
    seq: u64,
    timed: bool,
}

impl Events {
    /// Adds an event that `process` logged on the given line of the file. `at` is the event's
    /// timestamp, if it has one.
    pub(super) fn add(
        &mut self,
        line: u64,
        process: u64,
        at: Option<u64>,
        kind: EventKind,
    ) -> Result<(), HistoryFileError> {
        let seq = self.seq;
        self.seq += 1;
        self.timed |= at.is_some();
        let at = at.unwrap_or(seq | UNTIMED_FLAG);

        let is_open = self.open(process).is_some();
        let (id, since) =
            self.latest.entry(process).or_insert((OpId { client: process, number: 0 }, 0));
        let error =
            |message| Err(HistoryFileError::new(line, format!("process {process} {message}")));

        let outcome = match kind {
            EventKind::Invoke(_) if is_open => {
                return error(format!(
                    "invokes an operation while the one from line {since} is still open"
                ));
            }
            EventKind::Invoke(op) => {
                id.number += 1;
                *since = line;
                self.builder.invoke(*id, &op, seq, at);
                return Ok(());
            }
            _ if !is_open => return error("completes an operation that it did not invoke".into()),
            EventKind::Ok(output) => Outcome::Ok { output, path: ReadPath::Log, index: 0 },
            EventKind::Fail => Outcome::Failed("fail".into()),
            EventKind::Info => Outcome::Unknown("info".into()),
            EventKind::NilRead => Outcome::Unknown(NIL_READ.into()),
        };

        self.builder.complete(*id, &outcome, seq, at);
        Ok(())
    }

    /// Returns the in-flight operation of `process`, if it has one.
    pub(super) fn open(&self, process: u64) -> Option<&Op> {
        self.builder.open_request(self.latest.get(&process)?.0)
    }

    /// Adds an event logged by Jepsen's nemesis. If the event has no timestamp, it is placed at the
    /// position of the next client event.
    pub(super) fn nemesis(&mut self, at: Option<u64>, name: &str, value: &str) {
        let at = at.unwrap_or(self.seq | UNTIMED_FLAG);
        let value = if value == "nil" { "" } else { value };
        self.nemesis.push(NemesisEvent { at, name: name.to_owned(), value: value.to_owned() });
    }

    pub(super) fn finish(
        self,
        initial: Option<squall_system::Value>,
        format: HistoryFormat,
        model: HistoryModel,
        keyed: bool,
    ) -> ImportedHistory {
        let history = History { initial, ..self.builder.finish() };
        let recorded = ImportedHistory::from_recorded(history, format);
        ImportedHistory { model, timed: self.timed, keyed, nemesis: self.nemesis, ..recorded }
    }
}
