//! Tests for explanations of client-visible anomalies.

use squall_history::OpId;
use squall_system::{MessageKind, NodeSet, Op, RaftEvent, ReadPath, Role};

use crate::why::builder::{TraceBuilder, request};

const READ: OpId = OpId { client: 1, number: 1 };
const WRITE: OpId = OpId { client: 2, number: 1 };

fn get() -> Op {
    Op::Get { key: "x".into() }
}

/// Returns a trace in which n1 has committed entry 2 but n2 has not applied it.
fn behind() -> TraceBuilder {
    let mut trace = TraceBuilder::cluster(3);
    trace.role(1, Role::Leader, 1);
    trace.role(2, Role::Follower, 1);
    trace.note(1, RaftEvent::Commit { index: 2 });
    trace
}

fn read(trace: &mut TraceBuilder, path: ReadPath) {
    let read = trace.note(2, RaftEvent::Read { request: request(READ, 1), path, index: 1 });
    trace.respond(READ, 2, path, 1);
    trace.violation("read-freshness", "stale", &[read], &[]);
}

#[test]
fn explains_unconfirmed_local_read() {
    let mut trace = behind();
    trace.invoke(READ, get(), 2);
    read(&mut trace, ReadPath::Local);
    let sentence = trace.sentence();
    assert!(sentence.contains("from its local state at index 1 without checking"), "{sentence}");
}

#[test]
fn explains_read_served_before_apply() {
    let mut trace = behind();
    trace.invoke(READ, get(), 2);
    trace.deliver((1, 2), MessageKind::ReadIndexResponse, 1, 2);
    read(&mut trace, ReadPath::FollowerReadIndex);
    let sentence = trace.sentence();
    assert!(sentence.contains("instead of waiting until it had applied index 2"), "{sentence}");
}

#[test]
fn explains_mismatched_read_index_response() {
    let mut trace = behind();
    let old = trace.send((1, 2), MessageKind::ReadIndexResponse, 1, 1);
    trace.invoke(READ, get(), 2);
    trace.receive(old, MessageKind::ReadIndexResponse);
    read(&mut trace, ReadPath::FollowerReadIndex);
    let sentence = trace.sentence();
    assert!(sentence.contains("sent it before the read arrived"), "{sentence}");
}

#[test]
fn explains_dropped_read_index_request() {
    let mut trace = behind();
    trace.invoke(READ, get(), 2);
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
fn explains_write_acknowledged_on_proposal() {
    let mut trace = behind();
    trace.invoke(WRITE, Op::Put { key: "x".into(), value: "1".into() }, 1);
    trace.note(1, RaftEvent::Proposed { request: request(WRITE, 1), forwarded: false });
    let answered = trace.respond(WRITE, 1, ReadPath::Log, 0);
    trace.violation("linearizable", "lost-update", &[answered], &[WRITE]);
    let sentence = trace.sentence();
    assert!(
        sentence.starts_with("n1 acknowledged op c2.1 as soon as it had proposed it"),
        "{sentence}"
    );
}

#[test]
fn explains_retry_applied_twice() {
    let mut trace = behind();
    trace.invoke(WRITE, Op::Put { key: "x".into(), value: "1".into() }, 1);
    for (attempt, index) in [(1, 3), (2, 4)] {
        trace.attempt(WRITE, 1, attempt);
        trace.note(
            1,
            RaftEvent::Proposed { request: request(WRITE, attempt.into()), forwarded: false },
        );
        trace.append(1, index);
        trace.note(1, RaftEvent::Apply { index, term: Some(1), digest: Some(index) });
    }
    let answered = trace.respond(WRITE, 1, ReadPath::Log, 4);
    trace.violation("exactly-once", "appended-twice", &[answered], &[WRITE]);
    let sentence = trace.sentence();
    assert!(sentence.contains("as entries 3 and 4"), "{sentence}");
}

#[test]
fn explains_read_confirmed_only_by_learner() {
    let mut trace = behind();
    let (voters, learners) = ([1, 2, 3].into_iter().collect(), [4].into_iter().collect());
    trace.note(1, RaftEvent::Conf { index: 2, voters, outgoing: NodeSet::EMPTY, learners });
    trace.invoke(READ, get(), 1);
    trace.deliver((4, 1), MessageKind::HeartbeatResponse, 1, 2);
    let path = ReadPath::ReadIndex;
    let read = trace.note(1, RaftEvent::Read { request: request(READ, 1), path, index: 2 });
    trace.respond(READ, 1, path, 2);
    trace.violation("read-quorum", "unconfirmed", &[read], &[]);
    let sentence = trace.sentence();
    assert!(sentence.contains("it heard nothing from n2 and n3"), "{sentence}");
    assert!(sentence.contains("n4 did respond, but it is a learner"), "{sentence}");
}
