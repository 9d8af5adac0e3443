//! Wrong answers to clients, and their causes.

use squall_history::OpId;
use squall_system::{MessageKind, NodeSet, Note, Op, ReadPath, Role};

use crate::why::made::{Made, request};

const READ: OpId = OpId { client: 1, number: 1 };
const WRITE: OpId = OpId { client: 2, number: 1 };

fn get() -> Op {
    Op::Get { key: "x".into() }
}

/// Entry 2 is committed by n1 and not applied by n2.
fn behind() -> Made {
    let mut made = Made::cluster(3);
    made.role(1, Role::Leader, 1);
    made.role(2, Role::Follower, 1);
    made.note(1, Note::Commit { index: 2 });
    made
}

fn read(made: &mut Made, path: ReadPath) {
    let read = made.note(2, Note::Read { request: request(READ, 1), path, index: 1 });
    made.answer(READ, 2, path, 1);
    made.violation("read-freshness", "stale", &[read], &[]);
}

#[test]
fn a_read_that_asked_nobody() {
    let mut made = behind();
    made.ask(READ, get(), 2);
    read(&mut made, ReadPath::Local);
    let sentence = made.sentence();
    assert!(sentence.contains("from its local state at index 1 without checking"), "{sentence}");
}

#[test]
fn a_read_that_did_not_wait_for_its_index() {
    let mut made = behind();
    made.ask(READ, get(), 2);
    made.deliver((1, 2), MessageKind::ReadIndexResponse, 1, 2);
    read(&mut made, ReadPath::FollowerReadIndex);
    let sentence = made.sentence();
    assert!(sentence.contains("instead of waiting until it had applied index 2"), "{sentence}");
}

#[test]
fn a_read_that_took_the_answer_to_another_one() {
    let mut made = behind();
    let old = made.send((1, 2), MessageKind::ReadIndexResponse, 1, 1);
    made.ask(READ, get(), 2);
    made.receive(old, MessageKind::ReadIndexResponse);
    read(&mut made, ReadPath::FollowerReadIndex);
    let sentence = made.sentence();
    assert!(sentence.contains("sent it before the read arrived"), "{sentence}");
}

#[test]
fn a_question_that_was_lost_and_never_asked_again() {
    let mut made = behind();
    made.ask(READ, get(), 2);
    let question = made.send((2, 1), MessageKind::ReadIndex, 1, 0);
    made.lose(question, MessageKind::ReadIndex);
    made.violation("liveness", "no-answer", &[], &[READ]);
    made.role(2, Role::Follower, 1);
    if let Some(squall_trace::Kind::Violation { found }) = made
        .events
        .iter_mut()
        .map(|event| &mut event.kind)
        .find(|kind| kind.name() == "check.violation")
    {
        found.nodes = vec![2];
    }
    let sentence = made.sentence();
    assert!(sentence.contains("The request was dropped. n2 never retried"), "{sentence}");
}

#[test]
fn a_write_that_was_acknowledged_when_it_was_proposed() {
    let mut made = behind();
    made.ask(WRITE, Op::Put { key: "x".into(), value: "1".into() }, 1);
    made.note(1, Note::Proposed { request: request(WRITE, 1), forwarded: false });
    let answered = made.answer(WRITE, 1, ReadPath::Log, 0);
    made.violation("linearizable", "lost-update", &[answered], &[WRITE]);
    let sentence = made.sentence();
    assert!(
        sentence.starts_with("n1 acknowledged op c2.1 as soon as it had proposed it"),
        "{sentence}"
    );
}

#[test]
fn a_request_that_was_sent_twice_and_done_twice() {
    let mut made = behind();
    made.ask(WRITE, Op::Put { key: "x".into(), value: "1".into() }, 1);
    for (attempt, index) in [(1, 3), (2, 4)] {
        made.attempt(WRITE, 1, attempt);
        made.note(1, Note::Proposed { request: request(WRITE, attempt.into()), forwarded: false });
        made.append(1, index);
        made.note(1, Note::Apply { index, term: 1, digest: index });
    }
    let answered = made.answer(WRITE, 1, ReadPath::Log, 4);
    made.violation("exactly-once", "appended-twice", &[answered], &[WRITE]);
    let sentence = made.sentence();
    assert!(sentence.contains("as entries 3 and 4"), "{sentence}");
}

#[test]
fn a_read_that_only_a_learner_confirmed() {
    let mut made = behind();
    let (voters, learners) = ([1, 2, 3].into_iter().collect(), [4].into_iter().collect());
    made.note(1, Note::Conf { index: 2, voters, outgoing: NodeSet::EMPTY, learners });
    made.ask(READ, get(), 1);
    made.deliver((4, 1), MessageKind::HeartbeatResponse, 1, 2);
    let path = ReadPath::ReadIndex;
    let read = made.note(1, Note::Read { request: request(READ, 1), path, index: 2 });
    made.answer(READ, 1, path, 2);
    made.violation("read-quorum", "unconfirmed", &[read], &[]);
    let sentence = made.sentence();
    assert!(sentence.contains("it heard nothing from n2 and n3"), "{sentence}");
    assert!(sentence.contains("n4 did respond, but it is a learner"), "{sentence}");
}
