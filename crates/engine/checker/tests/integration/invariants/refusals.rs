//! Tests for the check that a refused attempt has no effect, even if a retry succeeds.

use squall_history::linearizability::SearchLimits;
use squall_history::{History, OpId, Operation, Outcome};
use squall_system::{Op, Output, ReadPath};
use squall_trace::{Event, EventKind, ReplyKind};

use super::run::Run;

const WRITE: OpId = OpId { client: 1, number: 1 };

/// Returns a successful operation that lasts from the event `from` to the event `to`.
fn operation(id: OpId, op: Op, output: Output, (from, to): (u64, u64)) -> Operation {
    Operation {
        id,
        op,
        invoked_seq: from,
        invoked_at: from,
        returned_seq: to,
        returned_at: to,
        outcome: Outcome::Ok { output, path: ReadPath::Log, index: 0 },
    }
}

fn put(id: OpId, span: (u64, u64)) -> Operation {
    operation(id, Op::Put { key: "x".into(), value: "1".into() }, Output::Done, span)
}

/// Returns a read that returns the value of the write in the event `seq`.
fn read(seq: u64) -> Operation {
    let output = Output::Value(Some("1".into()));
    operation(OpId { client: 2, number: 1 }, Op::Get { key: "x".into() }, output, (seq - 1, seq))
}

/// Returns the signatures of a run with `others` and a write. The write's first attempt gets `reply`
/// in event 20, and its second attempt is sent in event 40 and succeeds.
fn signatures(reply: ReplyKind, others: &[Operation]) -> Vec<String> {
    let request = WRITE.request_id(1);
    let mut checker = Run::new().checker;
    for (seq, kind) in [
        (11, EventKind::Attempt { id: WRITE, to: 1, attempt: 1 }),
        (20, EventKind::Reply { node: 1, request, result: reply, error: None }),
        (40, EventKind::Attempt { id: WRITE, to: 2, attempt: 2 }),
    ] {
        checker.observe(&Event { seq, at: seq, cause: Event::NO_CAUSE, kind });
    }

    let mut operations = [&[put(WRITE, (10, 50))], others].concat();
    operations.sort_by_key(|operation| operation.invoked_seq);
    let verdict = checker.finish(&History { initial: None, operations }, SearchLimits::new(1_000));
    verdict.violations().iter().map(|found| found.signature.to_string()).collect()
}

#[test]
fn value_must_not_be_read_while_every_attempt_has_been_refused() {
    assert_eq!(signatures(ReplyKind::Refused, &[read(30)]), ["linearizable/dirty-read"]);
}

#[test]
fn value_may_be_read_once_the_retry_is_sent() {
    assert!(signatures(ReplyKind::Refused, &[read(45)]).is_empty());
}

#[test]
fn value_may_be_read_after_an_attempt_with_an_unknown_outcome() {
    assert!(signatures(ReplyKind::Unknown, &[read(30)]).is_empty());
}

#[test]
fn value_may_come_from_another_write() {
    let earlier = put(OpId { client: 3, number: 1 }, (5, 6));
    assert!(signatures(ReplyKind::Refused, &[earlier, read(30)]).is_empty());
}
