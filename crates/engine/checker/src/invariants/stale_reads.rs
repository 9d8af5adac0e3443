//! The check of reads that a system documents to be stale.
//!
//! Such a read may return any earlier state of its key, so the history leaves it out. Its value must
//! still come from a write that was invoked in time and that may have taken effect.

use squall_history::display::display_bytes;
use squall_history::linearizability::AnomalyKind;
use squall_history::{History, OpId, Operation, Outcome};
use squall_system::{Output, ReadPath, Value};
use squall_trace::Violation;

use super::lost_writes::may_produce;
use crate::violation_log::ViolationLog;

/// The stale reads of a run that have returned a value.
#[derive(Debug, Default)]
pub(crate) struct StaleReads(Vec<(OpId, Value)>);

impl StaleReads {
    pub(crate) fn complete(&mut self, id: OpId, outcome: &Outcome) {
        if let Outcome::Ok { output: Output::Value(Some(value)), path: ReadPath::Stale, .. } =
            outcome
        {
            self.0.push((id, value.clone()));
        }
    }

    /// Reports the reads whose values no write accounts for.
    pub(crate) fn check(&self, history: &History, violations: &mut ViolationLog) {
        for (id, value) in &self.0 {
            let Some(read) = history.operations.iter().find(|read| read.id == *id) else {
                continue;
            };

            let is_source = |write: &Operation| {
                write.op.key() == read.op.key()
                    && write.invoked_seq < read.returned_seq
                    && !write.is_without_effect()
                    && may_produce(&write.op, value)
            };

            if !history.operations.iter().any(is_source) {
                let message = format!(
                    "op {id} read \"{}\" from {}, which no successful or unfinished write had stored \
                     there",
                    display_bytes(value),
                    display_bytes(read.op.key())
                );
                let violation = Violation::new(AnomalyKind::ValueNeverWritten, message);
                violations.add(violation.with_operations(&[read]));
            }
        }
    }
}
