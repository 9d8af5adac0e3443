//! Durability as observed by clients: the final value of a key reflects its last acknowledged write
//! (Raft §8).
//!
//! [`super::durability`] inspects the disks, but it needs the log index of each write. This check
//! uses only the history, so it also catches a node that acknowledges a write before assigning it
//! an index.
//!
//! A write is reported as lost only if that is certain. The last read must have started after the
//! write completed. It must also have returned either a value whose only possible writer completed
//! before the lost write began, or no value although no delete could explain that.
//!
//! One such read may merely be stale, for example if a new leader has yet to apply its log. So only
//! the reads at the end of the run count, and the simulator repeats them for the [`missing_keys`].

use std::collections::BTreeMap;
use std::ops::Range;

use squall_history::display::display_bytes;
use squall_history::{History, OpId, Operation, Outcome};
use squall_system::{Key, Op, Output, Value, ValueChange};
use squall_trace::Violation;

use super::durability::Kind;
use crate::violation_log::ViolationLog;

type KeyOperations<'a> = Vec<&'a Operation>;

/// Reports a violation for each key whose final value doesn't reflect its last acknowledged write.
///
/// The final reads begin at the sequence number `start`, and are repeated after the `power_failure`.
pub(crate) fn find(
    history: &History,
    start: u64,
    power_failure: Option<u64>,
    violations: &mut ViolationLog,
) {
    for operations in operations_by_key(history).values() {
        // If a write is missing both times, the earlier read shows that the power failure didn't lose it.
        let before = power_failure.and_then(|end| find_lost_write(operations, &(start..end)));
        let mut after = find_lost_write(operations, &(start..u64::MAX));
        after.take_if(|after| before.as_ref().map(lost_write_of) == Some(lost_write_of(after)));

        for violation in before.into_iter().chain(after) {
            violations.add(violation);
        }
    }
}

/// Returns the write that a violation is about. It is cited just before the read that has missed it.
fn lost_write_of(violation: &Violation) -> OpId {
    violation.ops[violation.ops.len() - 2]
}

/// Returns the keys that [`find`] would report if the run ended now.
pub(crate) fn missing_keys(history: &History, reads: &Range<u64>) -> Vec<Key> {
    let mut keys = operations_by_key(history);
    keys.retain(|_, operations| find_lost_write(operations, reads).is_some());
    keys.into_keys().cloned().collect()
}

/// Returns the operations that may have taken effect.
fn operations_by_key(history: &History) -> BTreeMap<&Key, KeyOperations<'_>> {
    let mut keys: BTreeMap<&Key, KeyOperations<'_>> = BTreeMap::new();
    for operation in &history.operations {
        if !matches!(operation.outcome, Outcome::Failed(_)) {
            keys.entry(operation.op.key()).or_default().push(operation);
        }
    }
    keys
}

fn find_lost_write(operations: &KeyOperations<'_>, reads: &Range<u64>) -> Option<Violation> {
    let (operations, later): (KeyOperations<'_>, KeyOperations<'_>) =
        operations.iter().partition(|operation| operation.invoked_seq < reads.end);

    let write =
        operations.iter().filter(|o| is_acknowledged_overwrite(o)).max_by_key(|o| o.invoked_seq)?;
    let (read, value) = operations
        .iter()
        .filter_map(|o| Some((o, o.read_value()?)))
        .max_by_key(|(read, _)| read.invoked_seq)?;
    if read.invoked_seq < write.returned_seq || !reads.contains(&read.invoked_seq) {
        return None;
    }

    // If the value comes back, it was never lost. The linearizability check reports the stale read.
    if later.iter().any(|operation| operation.read_value() == Some(written_value(&write.op))) {
        return None;
    }

    // A concurrent or later write may legitimately have replaced the value.
    let mut others = operations.iter().filter(|o| !o.op.is_read() && o.id != write.id);
    let is_earlier = |o: &Operation| o.returned_seq < write.invoked_seq;
    let (held, writer) = match value {
        None => {
            if others.any(|o| o.op.value_change() == ValueChange::Set(None) && !is_earlier(o)) {
                return None;
            }
            ("no value".to_owned(), None)
        }
        Some(value) => {
            let writers: Vec<_> = others.filter(|o| may_produce(&o.op, value)).collect();
            let [writer] = writers[..] else { return None };
            if !is_earlier(writer) || written_value(&write.op) == Some(value) {
                return None;
            }
            (format!("the older value \"{}\"", display_bytes(value)), Some(*writer))
        }
    };

    // The last read has confirmed the loss, but the first one with that result has revealed it.
    let read = operations.iter().find(|earlier| {
        earlier.invoked_seq >= reads.start.max(write.returned_seq)
            && earlier.read_value() == Some(value)
    })?;

    let message = format!(
        "the {} to key {key} (op {id}) was acknowledged, but the final read of {key} \
             returned {held}",
        write.op.name(),
        id = write.id,
        key = display_bytes(write.op.key()),
    );
    let evidence: Vec<&Operation> = writer.into_iter().chain([*write, *read]).collect();
    Some(Violation::new(Kind::AckedWriteLost, message).with_operations(&evidence))
}

/// Returns `true` if the operation is known to have overwritten the key with a value.
fn is_acknowledged_overwrite(operation: &Operation) -> bool {
    let is_done = matches!(&operation.outcome,
        Outcome::Ok { output, .. } if *output != Output::Swapped(false));
    is_done && written_value(&operation.op).is_some()
}

fn written_value(op: &Op) -> Option<&Value> {
    match op.value_change() {
        ValueChange::Set(value) => value,
        _ => None,
    }
}

/// Returns `true` if the key could have `value` immediately after `op`. For an append, that is the
/// case if `value` ends with the appended bytes.
pub(super) fn may_produce(op: &Op, value: &Value) -> bool {
    match op.value_change() {
        ValueChange::Append(end) => value.ends_with(end),
        _ => written_value(op) == Some(value),
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use squall_history::OpId;
    use squall_system::ReadPath;

    use super::*;

    fn operation(number: u64, op: Op, (invoked_seq, returned_seq): (u64, u64)) -> Operation {
        let output = match &op {
            Op::Get { .. } => unreachable!("use `read` to create reads"),
            Op::Cas { .. } => Output::Swapped(true),
            _ => Output::Done,
        };
        Operation {
            id: OpId { client: 1, number },
            op,
            invoked_seq,
            invoked_at: invoked_seq,
            returned_seq,
            returned_at: returned_seq,
            outcome: Outcome::Ok { output, path: ReadPath::Local, index: 0 },
        }
    }

    fn put(number: u64, value: &'static str, interval: (u64, u64)) -> Operation {
        let key = Bytes::from("x");
        let value = Bytes::from(value);
        operation(number, Op::Put { key, value }, interval)
    }

    fn read(number: u64, value: Option<&'static str>, interval: (u64, u64)) -> Operation {
        let mut read = operation(number, Op::Delete { key: Bytes::from("x") }, interval);
        read.op = Op::Get { key: Bytes::from("x") };
        let output = Output::Value(value.map(Bytes::from));
        read.outcome = Outcome::Ok { output, path: ReadPath::Local, index: 0 };
        read
    }

    fn check(operations: Vec<Operation>) -> Vec<Violation> {
        let mut violations = ViolationLog::default();
        find(&History { initial: None, operations }, 0, None, &mut violations);
        violations.into_sorted().0
    }

    #[test]
    fn lost_acknowledged_write_is_detected() {
        let found =
            check(vec![put(1, "a", (0, 1)), put(2, "b", (2, 3)), read(3, Some("a"), (4, 5))]);
        assert_eq!(found[0].signature, "durability/acked-write-lost");
        assert!(found[0].message.contains("the put to key x (op c1.2)"), "{}", found[0].message);
        let found = check(vec![put(1, "a", (0, 1)), read(2, None, (4, 5))]);
        assert_eq!(found.len(), 1);
    }

    #[test]
    fn write_that_a_later_read_returns_is_not_lost() {
        let is_reported = |last_value| {
            let operations =
                vec![put(1, "a", (0, 1)), read(2, None, (2, 3)), read(3, last_value, (5, 6))];
            !missing_keys(&History { initial: None, operations }, &(0..4)).is_empty()
        };

        assert!(is_reported(None));
        assert!(!is_reported(Some("a")));
    }

    #[test]
    fn loss_dates_from_the_first_read_that_has_missed_the_write() {
        let found = check(vec![put(1, "a", (0, 1)), read(2, None, (2, 3)), read(3, None, (8, 9))]);
        assert_eq!(found[0].at, 3);
    }

    #[test]
    fn read_before_the_end_of_the_run_does_not_show_a_loss() {
        let operations = vec![put(1, "a", (0, 1)), read(2, None, (4, 5))];
        let history = History { initial: None, operations };
        assert_eq!(missing_keys(&history, &(3..u64::MAX)), ["x"]);
        assert!(missing_keys(&history, &(6..u64::MAX)).is_empty());
    }

    #[test]
    fn possibly_overwritten_write_is_not_reported() {
        let overlap = vec![put(1, "a", (0, 3)), put(2, "b", (2, 4)), read(3, Some("a"), (5, 6))];
        assert_eq!(check(overlap), []);
        let early = vec![put(1, "a", (0, 1)), put(2, "b", (2, 6)), read(3, Some("a"), (4, 5))];
        assert_eq!(check(early), []);
        let removed = operation(2, Op::Delete { key: Bytes::from("x") }, (1, u64::MAX));
        assert_eq!(check(vec![put(1, "a", (0, 2)), removed, read(3, None, (4, 5))]), []);
    }
}
