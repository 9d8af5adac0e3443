//! The responses that a server's description has counted as refusals.
//!
//! A refusal promises that an attempt has no effect. If the write takes effect all the same, either
//! the server has a bug, or the description lists a response that makes no such promise, such as a
//! timeout. Squall can't know which, so the violation quotes the responses.

use std::collections::BTreeMap;

use squall_history::linearizability::AnomalyKind;
use squall_history::{History, OpId, Operation, Outcome};
use squall_system::diagnostics::format_truncated;
use squall_system::{NodeId, Output};
use squall_trace::{CheckId, Event, EventKind, ReplyKind, Violation};

/// The number of different responses that are kept for one operation, and the length of each.
const MAX_RESPONSES: usize = 6;
const MAX_RESPONSE_BYTES: usize = 200;

/// The refusals that the operations of a run have received.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// The responses that the nodes have yet to turn into replies.
    uninterpreted: BTreeMap<(NodeId, OpId), String>,
    operations: BTreeMap<OpId, RefusedOperation>,
}

/// An operation of which at least one attempt was refused.
#[derive(Debug, Default)]
struct RefusedOperation {
    responses: Vec<String>,
    /// The sequence number of its latest retry, or 0 if there was none.
    retried_at: u64,
}

impl Refusals {
    pub(crate) fn observe(&mut self, event: &Event) {
        match &event.kind {
            EventKind::WireResponse { node, id, text } => {
                self.uninterpreted.insert((*node, *id), format_truncated(text, MAX_RESPONSE_BYTES));
            }
            EventKind::Reply { node, request, result, .. } => {
                // A text in parentheses is not a response, but the reason why there was none.
                let id = OpId::from_request_id(*request);
                if let Some(response) = self.uninterpreted.remove(&(*node, id))
                    && *result == ReplyKind::Refused
                    && !response.starts_with('(')
                {
                    let responses = &mut self.operations.entry(id).or_default().responses;
                    if responses.len() < MAX_RESPONSES && !responses.contains(&response) {
                        responses.push(response);
                    }
                }
            }
            EventKind::Attempt { id, .. } => {
                if let Some(operation) = self.operations.get_mut(id) {
                    operation.retried_at = event.seq;
                }
            }
            _ => {}
        }
    }

    /// Adds the refusals on which a violation rests to its message.
    ///
    /// Most writes are redirected on their way to the leader, so a refusal is only quoted if it seems
    /// to have had an effect. The violation itself may show that. So does a read that has returned
    /// the value before the write's last attempt was sent.
    pub(crate) fn quote(&self, violation: &mut Violation, history: &History) {
        let shows_effect = violation.is(AnomalyKind::DirtyRead)
            || violation.is(AnomalyKind::DuplicateApplication)
            || violation.is_from(CheckId::ExactlyOnce);
        let operations = &history.operations;
        let cited: Vec<&Operation> =
            operations.iter().filter(|operation| violation.ops.contains(&operation.id)).collect();

        for write in operations.iter().filter(|operation| !operation.op.is_read()) {
            let Some(refused) = self.operations.get(&write.id) else { continue };
            if !cited.iter().any(|other| other.id == write.id || has_observed(other, write)) {
                continue;
            }

            let was_read_early = operations
                .iter()
                .any(|read| read.returned_seq < refused.retried_at && has_observed(read, write));
            if shows_effect || was_read_early {
                violation.message += &format!(
                    "; {} was answered with `{}`, which the description counts as a refusal",
                    write.id,
                    refused.responses.join("` and `").replace(char::is_control, " ")
                );
            }
        }
    }
}

/// Returns whether `read` has returned a value that ends with the one of `write`.
fn has_observed(read: &Operation, write: &Operation) -> bool {
    let Outcome::Ok { output: Output::Value(Some(value)), .. } = &read.outcome else {
        return false;
    };
    read.op.key() == write.op.key()
        && write.invoked_seq < read.returned_seq
        && write.op.value().is_some_and(|written| value.ends_with(written))
}
