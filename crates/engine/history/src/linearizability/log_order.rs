//! A shortcut that tries the order of the Raft log as a linearization.
//!
//! In a simulation, responses carry the log index at which the operation took effect. If replaying
//! the operations in that order reproduces every response and respects real-time order, the history
//! is linearizable, and no search is needed. A failed replay proves nothing, because an index may
//! be wrong or another order may work.
//!
//! An operation with an unknown outcome has no index. It is inserted where it makes an otherwise
//! incorrect response correct.

use squall_system::{ReadPath, Value};

use crate::{Operation, Outcome};

/// Returns whether the log order is a valid linearization of the operations on one key.
pub(super) fn confirms(initial: Option<&[u8]>, operations: &[&Operation]) -> bool {
    let mut order: Vec<(u64, bool, u64, &Operation)> = Vec::with_capacity(operations.len());
    let mut unknown: Vec<&Operation> = Vec::new();
    for &operation in operations {
        match &operation.outcome {
            Outcome::Failed(_) => {}
            Outcome::Unknown(_) if operation.op.is_read() => {}
            Outcome::Unknown(_) => unknown.push(operation),
            Outcome::Ok { index: 0, .. } => return false,
            Outcome::Ok { index, path, .. } => {
                // A read that bypasses the log follows the entry at its read index.
                let follows_entry = operation.op.is_read() && *path != ReadPath::Log;
                order.push((*index, follows_entry, operation.invoked_seq, operation));
            }
        }
    }
    order.sort_unstable_by_key(|&(index, follows_entry, invoked, _)| {
        (index, follows_entry, invoked)
    });

    let mut current = initial.map(Value::copy_from_slice);
    let mut latest_call = 0;
    for (_, _, _, operation) in order {
        let next = match operation.apply(current.as_ref()) {
            Some(next) => next,
            None => {
                // Look for an operation with an unknown outcome that explains the response.
                let explanation = unknown.iter().enumerate().find_map(|(pos, between)| {
                    if between.invoked_seq >= operation.returned_seq {
                        return None;
                    }
                    let after = between.apply(current.as_ref())?;
                    Some((pos, operation.apply(after.as_ref())?))
                });
                let Some((pos, next)) = explanation else { return false };

                let between = unknown.swap_remove(pos);
                latest_call = latest_call.max(between.invoked_seq);
                next
            }
        };

        // Real-time order is violated if an earlier operation in the log was invoked after this one
        // had returned.
        if latest_call > operation.returned_seq {
            return false;
        }
        latest_call = latest_call.max(operation.invoked_seq);
        current = next;
    }

    true
}

#[cfg(test)]
mod tests {
    use squall_system::{Op, Output};

    use super::*;
    use crate::OpId;

    fn operation(op: Op, seqs: (u64, u64), outcome: Outcome) -> Operation {
        Operation {
            id: OpId { client: seqs.0, number: 1 },
            op,
            invoked_seq: seqs.0,
            invoked_at: seqs.0,
            returned_seq: seqs.1,
            returned_at: seqs.1,
            outcome,
        }
    }

    fn put(value: &'static str, seqs: (u64, u64), index: u64) -> Operation {
        let outcome = Outcome::Ok { output: Output::Done, path: ReadPath::Log, index };
        operation(Op::Put { key: "x".into(), value: value.into() }, seqs, outcome)
    }

    fn get(value: &'static str, seqs: (u64, u64), index: u64) -> Operation {
        let output = Output::Value(Some(value.into()));
        let outcome = Outcome::Ok { output, path: ReadPath::ReadIndex, index };
        operation(Op::Get { key: "x".into() }, seqs, outcome)
    }

    fn is_confirmed(operations: &[Operation]) -> bool {
        confirms(None, &operations.iter().collect::<Vec<_>>())
    }

    #[test]
    fn log_order_must_match_responses_and_real_time() {
        assert!(is_confirmed(&[put("1", (1, 9), 2), put("2", (2, 8), 1), get("1", (10, 11), 2)]));
        // The read contradicts the log, in which `put 1` comes last.
        assert!(!is_confirmed(&[put("1", (1, 9), 2), put("2", (2, 8), 1), get("2", (10, 11), 2)]));
        // The log order contradicts real-time order.
        assert!(!is_confirmed(&[put("1", (1, 2), 2), put("2", (3, 4), 1)]));
        // The operation has no log index.
        assert!(!is_confirmed(&[put("1", (1, 2), 0)]));
    }

    #[test]
    fn optional_write_is_inserted_where_needed() {
        let mut lost = put("2", (3, u64::MAX), 0);
        lost.outcome = Outcome::Unknown("timeout".into());
        assert!(is_confirmed(&[put("1", (1, 2), 1), lost.clone(), get("2", (4, 5), 1)]));
        assert!(is_confirmed(&[put("1", (1, 2), 1), lost.clone(), get("1", (4, 5), 1)]));
        lost.invoked_seq = 6;
        assert!(!is_confirmed(&[put("1", (1, 2), 1), lost, get("2", (4, 5), 1)]));
    }
}
