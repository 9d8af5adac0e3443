//! Golden tests for the formatted output of explanations.

use squall_history::OpId;
use squall_report::why::{ExplainTarget, why};
use squall_system::{EffectKind, HaltReason, MessageKind, NodeSet, Op, RaftEvent, ReadPath, Role};
use squall_trace::{CrashKind, EventKind};

use crate::why::builder::{TraceBuilder, request};

fn forgotten_vote() -> TraceBuilder {
    let mut trace = TraceBuilder::cluster(2);
    trace.deliver((2, 1), MessageKind::Vote, 2, 0);
    trace.because(9);
    trace.note(1, RaftEvent::Vote { term: 2, candidate: 2 });
    trace.send((1, 2), MessageKind::VoteResponse, 2, 0);
    trace.disk(1, EffectKind::Append, "wal/1.wal");
    trace.crash(1, CrashKind::Power);
    trace.start(1, 1);
    trace.recovered(1, 1, 0);
    trace.violation("vote-persistence", "forgotten", &[11, 15], &[]);
    trace
}

#[test]
fn renders_forgotten_vote() {
    let trace = forgotten_vote();
    check(&trace, include_str!("golden/forgotten_vote.txt"));
    let why =
        why(&trace.events, &ExplainTarget::Violation(None)).expect("the trace has a violation");
    let short = why.render(3);
    assert!(short.ends_with("earlier causes are not shown\n"), "{short}");
}

/// Asserts that the formatted explanation of the first violation equals `expected`.
fn check(trace: &TraceBuilder, expected: &str) {
    let why =
        why(&trace.events, &ExplainTarget::Violation(None)).expect("the trace has a violation");
    let text = why.render(30);
    assert_eq!(text, expected, "\n{text}");
}

#[test]
fn renders_early_ack() {
    let mut trace = TraceBuilder::cluster(3);
    trace.role(1, Role::Leader, 1);
    for node in [1, 2, 3] {
        trace.append(node, 1);
    }
    trace.persisted(1, 1, 1);
    trace.deliver((2, 1), MessageKind::AppendResponse, 1, 1);
    let commit = trace.note(1, RaftEvent::Commit { index: 1 });
    trace.persisted(2, 1, 1);
    trace.violation("commit-quorum", "not-durable", &[commit], &[]);
    check(&trace, include_str!("golden/early_ack.txt"));
}

#[test]
fn renders_lease_read_after_transfer() {
    let op = OpId { client: 1, number: 1 };
    let mut trace = TraceBuilder::cluster(3);
    trace.role(1, Role::Leader, 1);
    trace.note(1, RaftEvent::Transfer { to: 3 });
    trace.note(3, RaftEvent::Vote { term: 2, candidate: 3 });
    trace.deliver((2, 3), MessageKind::VoteResponse, 2, 0);
    let leads = trace.role(3, Role::Leader, 2);
    trace.invoke(op, Op::Get { key: "x".into() }, 1);
    let (request, path) = (request(op, 1), ReadPath::Lease);
    let read = trace.note(1, RaftEvent::Read { request, path, index: 1 });
    trace.violation("lease", "deposed", &[leads, read], &[op]);
    check(&trace, include_str!("golden/lease_read_after_transfer.txt"));
}

#[test]
fn renders_mislabeled_snapshot() {
    let mut trace = TraceBuilder::cluster(1);
    for index in 1..=3 {
        trace.note(1, RaftEvent::Apply { index, term: Some(1), digest: Some(index) });
    }
    let taken =
        trace.note(1, RaftEvent::SnapshotTaken { index: 2, term: Some(1), digest: Some(3) });
    trace.violation("snapshot-prefix", "differs", &[taken], &[]);
    check(&trace, include_str!("golden/mislabeled_snapshot.txt"));
}

#[test]
fn renders_unsynced_segment() {
    let mut trace = TraceBuilder::cluster(1);
    trace.append(1, 1);
    trace.disk(1, EffectKind::Append, "wal/1.wal");
    trace.persisted(1, 1, 1);
    trace.crash(1, CrashKind::Power);
    trace.start(1, 1);
    let detail = "wal/1.wal at byte 0: damage".into();
    let halt = trace.add(EventKind::Halt { node: 1, reason: HaltReason::Corrupt, detail });
    trace.violation("sut", "halt#corrupt", &[halt], &[]);
    check(&trace, include_str!("golden/unsynced_segment.txt"));
}

#[test]
fn renders_unaware_voter() {
    let mut trace = TraceBuilder::cluster(1);
    trace.role(1, Role::Leader, 1);
    trace.start(2, 0);
    trace.recovered(2, 0, 0);
    trace.role(2, Role::Learner, 1);
    let (voters, none) = ([2].into_iter().collect(), NodeSet::EMPTY);
    trace.note(1, RaftEvent::Conf { index: 5, voters, outgoing: none, learners: none });
    let detail = "removed by entry 5".into();
    trace.add(EventKind::Halt { node: 1, reason: HaltReason::Removed, detail });
    trace.violation("liveness", "no-leader", &[], &[]);
    check(&trace, include_str!("golden/unaware_voter.txt"));
}

#[test]
fn lanes_are_drawn_side_by_side() {
    let mut trace = TraceBuilder::cluster(3);
    trace.role(2, Role::Leader, 1);
    let message = trace.send((2, 1), MessageKind::Append, 1, 1);
    trace.lose(message, MessageKind::Append);
    trace.crash(3, CrashKind::Kill);
    let query = squall_trace::Query::parse("seq:>11").expect("the filter is valid");
    let expected = "            n1     n2     n3
   0.012s    |     L1      |    n2 is leader in term 1
   0.013s    |  x---o      |    n2 sends Append to n1: term 1, index 1, 1 entr..
   0.014s    |     L1      |    n2 Append to n1 dropped: packet loss [n2>n1#1]
   0.015s    |     L1      x    n3 crashes: killed, 40 bytes lost
";
    assert_eq!(squall_report::lanes::lanes(&trace.events, Some(&query), 9), expected);
    assert!(squall_report::lanes::lanes(&trace.events, None, 1).contains("earlier rows"));
}
