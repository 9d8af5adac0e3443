//! The whole text, as a terminal shows it.

use squall_history::OpId;
use squall_report::why::{Target, why};
use squall_system::{EffectKind, HaltReason, MessageKind, NodeSet, Note, Op, ReadPath, Role};
use squall_trace::{CrashKind, Kind};

use crate::why::made::{Made, request};

fn forgotten_vote() -> Made {
    let mut made = Made::cluster(2);
    made.deliver((2, 1), MessageKind::Vote, 2, 0);
    made.because(9);
    made.note(1, Note::Vote { term: 2, candidate: 2 });
    made.send((1, 2), MessageKind::VoteResponse, 2, 0);
    made.disk(1, EffectKind::Append, "wal/1.wal");
    made.crash(1, CrashKind::Power);
    made.start(1, 1);
    made.recovered(1, 1, 0);
    made.violation("vote-kept", "forgotten", &[11, 15], &[]);
    made
}

#[test]
fn a_tree_is_newest_first_with_causes_below() {
    let made = forgotten_vote();
    check(&made, include_str!("golden/a_forgotten_vote.txt"));
    let why = why(&made.events, &Target::Violation(None)).expect("a violation");
    let short = why.render(3);
    assert!(short.ends_with("earlier causes are not shown\n"), "{short}");
}

/// The text of a violation, as it is recorded in `golden/`.
fn check(made: &Made, expected: &str) {
    let why = why(&made.events, &Target::Violation(None)).expect("a violation");
    let text = why.render(30);
    assert_eq!(text, expected, "\n{text}");
}

#[test]
fn an_early_acknowledgement() {
    let mut made = Made::cluster(3);
    made.role(1, Role::Leader, 1);
    for node in [1, 2, 3] {
        made.append(node, 1);
    }
    made.persisted(1, 1, 1);
    made.deliver((2, 1), MessageKind::AppendResponse, 1, 1);
    let commit = made.note(1, Note::Commit { index: 1 });
    made.persisted(2, 1, 1);
    made.violation("commit-quorum", "not-durable", &[commit], &[]);
    check(&made, include_str!("golden/an_early_acknowledgement.txt"));
}

#[test]
fn a_lease_after_a_transfer() {
    let op = OpId { client: 1, number: 1 };
    let mut made = Made::cluster(3);
    made.role(1, Role::Leader, 1);
    made.note(1, Note::Transfer { to: 3 });
    made.note(3, Note::Vote { term: 2, candidate: 3 });
    made.deliver((2, 3), MessageKind::VoteResponse, 2, 0);
    let leads = made.role(3, Role::Leader, 2);
    made.ask(op, Op::Get { key: "x".into() }, 1);
    let (request, path) = (request(op, 1), ReadPath::Lease);
    let read = made.note(1, Note::Read { request, path, index: 1 });
    made.violation("lease", "deposed", &[leads, read], &[op]);
    check(&made, include_str!("golden/a_lease_after_a_transfer.txt"));
}

#[test]
fn a_snapshot_that_holds_more_than_it_says() {
    let mut made = Made::cluster(1);
    for index in 1..=3 {
        made.note(1, Note::Apply { index, term: 1, digest: index });
    }
    let taken = made.note(1, Note::SnapshotTaken { index: 2, term: 1, digest: 3 });
    made.violation("snapshot-prefix", "differs", &[taken], &[]);
    check(&made, include_str!("golden/a_snapshot_that_holds_more_than_it_says.txt"));
}

#[test]
fn a_segment_that_was_never_synced() {
    let mut made = Made::cluster(1);
    made.append(1, 1);
    made.disk(1, EffectKind::Append, "wal/1.wal");
    made.persisted(1, 1, 1);
    made.crash(1, CrashKind::Power);
    made.start(1, 1);
    let detail = "wal/1.wal at byte 0: damage".into();
    let halt = made.add(Kind::Halt { node: 1, reason: HaltReason::Corrupt, detail });
    made.violation("sut", "halt#corrupt", &[halt], &[]);
    check(&made, include_str!("golden/a_segment_that_was_never_synced.txt"));
}

#[test]
fn a_voter_that_does_not_know_that_it_is_one() {
    let mut made = Made::cluster(1);
    made.role(1, Role::Leader, 1);
    made.start(2, 0);
    made.recovered(2, 0, 0);
    made.role(2, Role::Learner, 1);
    let (voters, none) = ([2].into_iter().collect(), NodeSet::EMPTY);
    made.note(1, Note::Conf { index: 5, voters, outgoing: none, learners: none });
    let detail = "removed by entry 5".into();
    made.add(Kind::Halt { node: 1, reason: HaltReason::Removed, detail });
    made.violation("liveness", "no-leader", &[], &[]);
    check(&made, include_str!("golden/a_voter_that_does_not_know_that_it_is_one.txt"));
}

#[test]
fn lanes_are_drawn_side_by_side() {
    let mut made = Made::cluster(3);
    made.role(2, Role::Leader, 1);
    let message = made.send((2, 1), MessageKind::Append, 1, 1);
    made.lose(message, MessageKind::Append);
    made.crash(3, CrashKind::Kill);
    let query = squall_trace::Query::parse("seq:>11").expect("a query");
    let expected = "            n1     n2     n3
   0.012s    |     L1      |    n2 is leader in term 1
   0.013s    |  x---o      |    n2 sends Append to n1: term 1, index 1, 1 entr..
   0.014s    |     L1      |    n2 Append to n1 dropped: packet loss [n2>n1#1]
   0.015s    |     L1      x    n3 crashes: killed, 40 bytes lost
";
    assert_eq!(squall_report::lanes::lanes(&made.events, Some(&query), 9), expected);
    assert!(squall_report::lanes::lanes(&made.events, None, 1).contains("earlier rows"));
}
