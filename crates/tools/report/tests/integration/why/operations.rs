//! Wrong answers to clients, and their causes.

use squall_history::OpId;
use squall_system::{MessageKind, NodeSet, Op, RaftEvent, ReadPath, Role};

use crate::why::made::{TraceBuilder, request};

const READ: OpId = OpId { client: 1, number: 1 };
const WRITE: OpId = OpId { client: 2, number: 1 };

fn get() -> Op {
    Op::Get { key: "x".into() }
}

/// Entry 2 is committed by n1 and not applied by n2.
fn behind() -> TraceBuilder {
    let mut trace = TraceBuilder::cluster(3);
    trace.role(1, Role::Leader, 1);
    trace.role(2, Role::Follower, 1);
    trace.note(1, RaftEvent::Commit { index: 2 });
    trace
}

fn read(trace: &mut TraceBuilder, path: ReadPath) {
    let read = trace.note(2, RaftEvent::Read { request: request(READ, 1), path, index: 1 });
    trace.answer(READ, 2, path, 1);
    trace.violation("read-freshness", "stale", &[read], &[]);
}

#[test]
fn a_read_that_asked_nobody() {
    let mut trace = behind();
    trace.ask(READ, get(), 2);
    read(&mut trace, ReadPath::Local);
    let sentence = trace.sentence();
    assert!(sentence.contains("from its local state at index 1 without checking"), "{sentence}");
}

#[test]
fn a_read_that_did_not_wait_for_its_index() {
    let mut trace = behind();
    trace.ask(READ, get(), 2);
    trace.deliver((1, 2), MessageKind::ReadIndexResponse, 1, 2);
    read(&mut trace, ReadPath::FollowerReadIndex);
    let sentence = trace.sentence();
    assert!(sentence.contains("instead of waiting until it had applied index 2"), "{sentence}");
}

#[test]
fn a_read_that_took_the_answer_to_another_one() {
    let mut trace = behind();
    let old = trace.send((1, 2), MessageKind::ReadIndexResponse, 1, 1);
    trace.ask(READ, get(), 2);
    trace.receive(old, MessageKind::ReadIndexResponse);
    read(&mut trace, ReadPath::FollowerReadIndex);
    let sentence = trace.sentence();
    assert!(sentence.contains("sent it before the read arrived"), "{sentence}");
}

#[test]
fn a_question_that_was_lost_and_never_asked_again() {
    let mut trace = behind();
    trace.ask(READ, get(), 2);
    let question = trace.send((2, 1), MessageKind::ReadIndex, 1, 0);
    trace.lose(question, MessageKind::ReadIndex);
    trace.violation("liveness", "no-answer", &[], &[READ]);
    trace.role(2, Role::Follower, 1);
    if let Some(squall_trace::EventKind::Violation { found }) = trace
        .events
        .iter_mut()
        .map(|event| &mut event.kind)
        .find(|kind| kind.name() == "check.violation")
    {
        found.nodes = vec![2];
    }
    let sentence = trace.sentence();
    assert!(sentence.contains("The request was dropped. n2 never retried"), "{sentence}");
}

#[test]
fn a_write_that_was_acknowledged_when_it_was_proposed() {
    let mut trace = behind();
    trace.ask(WRITE, Op::Put { key: "x".into(), value: "1".into() }, 1);
    trace.note(1, RaftEvent::Proposed { request: request(WRITE, 1), forwarded: false });
    let answered = trace.answer(WRITE, 1, ReadPath::Log, 0);
    trace.violation("linearizable", "lost-update", &[answered], &[WRITE]);
    let sentence = trace.sentence();
    assert!(
        sentence.starts_with("n1 acknowledged op c2.1 as soon as it had proposed it"),
        "{sentence}"
    );
}

#[test]
fn a_request_that_was_sent_twice_and_done_twice() {
    let mut trace = behind();
    trace.ask(WRITE, Op::Put { key: "x".into(), value: "1".into() }, 1);
    for (attempt, index) in [(1, 3), (2, 4)] {
        trace.attempt(WRITE, 1, attempt);
        trace.note(
            1,
            RaftEvent::Proposed { request: request(WRITE, attempt.into()), forwarded: false },
        );
        trace.append(1, index);
        trace.note(1, RaftEvent::Apply { index, term: 1, digest: index });
    }
    let answered = trace.answer(WRITE, 1, ReadPath::Log, 4);
    trace.violation("exactly-once", "appended-twice", &[answered], &[WRITE]);
    let sentence = trace.sentence();
    assert!(sentence.contains("as entries 3 and 4"), "{sentence}");
}

#[test]
fn a_read_that_only_a_learner_confirmed() {
    let mut trace = behind();
    let (voters, learners) = ([1, 2, 3].into_iter().collect(), [4].into_iter().collect());
    trace.note(1, RaftEvent::Conf { index: 2, voters, outgoing: NodeSet::EMPTY, learners });
    trace.ask(READ, get(), 1);
    trace.deliver((4, 1), MessageKind::HeartbeatResponse, 1, 2);
    let path = ReadPath::ReadIndex;
    let read = trace.note(1, RaftEvent::Read { request: request(READ, 1), path, index: 2 });
    trace.answer(READ, 1, path, 2);
    trace.violation("read-quorum", "unconfirmed", &[read], &[]);
    let sentence = trace.sentence();
    assert!(sentence.contains("it heard nothing from n2 and n3"), "{sentence}");
    assert!(sentence.contains("n4 did respond, but it is a learner"), "{sentence}");
}
