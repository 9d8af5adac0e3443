//! Tests for explanations of lost state, bad elections and stalls.

use squall_system::EffectKind::{Append, Remove, Rename, Sync};
use squall_system::{DiskFault, EntryKind, HaltReason, MessageKind, NodeSet, RaftEvent, Role};
use squall_trace::{CrashKind, EventKind};

use crate::why::builder::TraceBuilder;

const LOG: &str = "wal/1.wal";

/// Makes n1 vote for n2 in term 2.
fn vote(trace: &mut TraceBuilder) -> u64 {
    trace.note(1, RaftEvent::Vote { term: 2, candidate: 2 })
}

/// Cuts the power to n1 and restarts it without its vote.
fn start_without_vote(trace: &mut TraceBuilder, promise: u64) {
    trace.crash(1, CrashKind::Power);
    trace.start(1, 1);
    let now = trace.recovered(1, 1, 0);
    trace.violation("vote-persistence", "forgotten", &[promise, now], &[]);
}

#[test]
fn explains_vote_sent_before_sync() {
    let mut trace = TraceBuilder::cluster(3);
    vote(&mut trace);
    trace.send((1, 2), MessageKind::VoteResponse, 2, 0);
    let sent = trace.events.len() as u64 - 1;
    trace.disk(1, Append, LOG);
    start_without_vote(&mut trace, sent);
    let sentence = trace.sentence();
    assert!(sentence.starts_with("n1 sent its VoteResp for term 2 to n2 before"), "{sentence}");
}

#[test]
fn explains_vote_never_synced() {
    let mut trace = TraceBuilder::cluster(3);
    vote(&mut trace);
    trace.disk(1, Append, LOG);
    let promise = trace.persisted(1, 2, 0);
    start_without_vote(&mut trace, promise);
    let sentence = trace.sentence();
    assert!(sentence.contains("it had never synced that file"), "{sentence}");
}

#[test]
fn explains_election_without_vote_requests() {
    let mut trace = TraceBuilder::cluster(2);
    for node in [1, 2] {
        trace.note(node, RaftEvent::Role { role: Role::PreCandidate, term: 0, leader: 0 });
    }
    trace.violation("liveness", "no-leader", &[], &[]);
    let sentence = trace.sentence();
    assert!(
        sentence.starts_with("n1 started an election but has not sent any message"),
        "{sentence}"
    );
}

#[test]
fn explains_retried_fsync() {
    let mut trace = TraceBuilder::cluster(3);
    vote(&mut trace);
    trace.disk(1, Append, LOG);
    trace.failed(1, Sync, LOG);
    trace.disk(1, Sync, LOG);
    let promise = trace.persisted(1, 2, 0);
    start_without_vote(&mut trace, promise);
    let sentence = trace.sentence();
    assert!(sentence.contains("the next sync succeeded without persisting it"), "{sentence}");
}

#[test]
fn explains_ignored_write_error() {
    let mut trace = TraceBuilder::cluster(3);
    vote(&mut trace);
    trace.failed(1, Append, LOG);
    let promise = trace.persisted(1, 2, 0);
    start_without_vote(&mut trace, promise);
    let sentence = trace.sentence();
    assert!(sentence.contains("continued as if it had succeeded"), "{sentence}");
}

#[test]
fn explains_wiped_disk() {
    let mut trace = TraceBuilder::cluster(3);
    vote(&mut trace);
    trace.disk(1, Append, LOG);
    trace.disk(1, Sync, LOG);
    let promise = trace.persisted(1, 2, 0);
    trace.disk_fault(1, DiskFault::Wipe);
    start_without_vote(&mut trace, promise);
    let sentence = trace.sentence();
    assert!(sentence.contains("wiped the disk of n1"), "{sentence}");
}

#[test]
fn explains_ack_before_sync() {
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
    let sentence = trace.sentence();
    assert!(
        sentence.starts_with("n2 acknowledged entry 1 before it was on its disk"),
        "{sentence}"
    );
}

#[test]
fn explains_premature_follower_commit() {
    let mut trace = TraceBuilder::cluster(3);
    trace.role(1, Role::Leader, 1);
    trace.role(2, Role::Follower, 1);
    trace.deliver((1, 2), MessageKind::Append, 1, 0);
    trace.append(2, 1);
    let commit = trace.note(2, RaftEvent::Commit { index: 1 });
    trace.violation("commit-quorum", "not-durable", &[commit], &[]);
    let sentence = trace.sentence();
    assert!(sentence.contains("that any leader had sent it was 0"), "{sentence}");
}

#[test]
fn explains_deletion_of_only_snapshot() {
    let mut trace = TraceBuilder::cluster(1);
    for act in [Append, Sync] {
        trace.disk(1, act, "snap/1.tmp");
    }
    trace.disk(1, Rename, "snap/1.snap");
    trace.disk(1, Remove, "snap/1.snap");
    trace.disk(1, Append, "snap/2.tmp");
    trace.crash(1, CrashKind::Kill);
    trace.start(1, 1);
    let detail = "the log begins behind 9 and no snapshot covers it".into();
    let halt = trace.add(EventKind::Halt { node: 1, reason: HaltReason::Corrupt, detail });
    trace.violation("sut", "halt#corrupt", &[halt], &[]);
    let sentence = trace.sentence();
    assert!(sentence.contains("deleted snap/1.snap, its only snapshot"), "{sentence}");
}

#[test]
fn explains_rejection_of_intact_disk() {
    let mut trace = TraceBuilder::cluster(1);
    trace.disk(1, Append, LOG);
    trace.disk(1, Sync, LOG);
    trace.persisted(1, 1, 1);
    trace.add(EventKind::Halt { node: 1, reason: HaltReason::Stopped, detail: "".into() });
    trace.start(1, 1);
    let detail = "a record of 9 bytes".into();
    let halt = trace.add(EventKind::Halt { node: 1, reason: HaltReason::Corrupt, detail });
    trace.violation("sut", "halt#corrupt", &[halt], &[]);
    let sentence = trace.sentence();
    assert!(sentence.starts_with("The disk of n1 lost no data"), "{sentence}");
}

#[test]
fn explains_vote_for_outdated_log() {
    let mut trace = TraceBuilder::cluster(3);
    let append =
        |index, term| RaftEvent::Append { index, term, kind: EntryKind::Command, digest: term };
    for index in 1..=3 {
        trace.note(1, append(index, 1));
    }
    trace.note(2, append(1, 1));
    trace.note(2, append(2, 2));
    let commit = trace.note(2, RaftEvent::Commit { index: 2 });
    trace.note(1, RaftEvent::Vote { term: 3, candidate: 1 });
    trace.deliver((2, 1), MessageKind::VoteResponse, 3, 0);
    let leads = trace.role(1, Role::Leader, 3);
    trace.violation("leader-completeness", "missing-committed", &[commit, leads], &[]);
    let sentence = trace.sentence();
    let expected = "n2 voted for n1 although its own log was more up to date: it ended with entry 2 (term \
         2), while the log of n1 ended with entry 3 (term 1).";
    assert_eq!(sentence, expected);
}

#[test]
fn explains_leader_with_stale_configuration() {
    let mut trace = TraceBuilder::cluster(3);
    let (only, none) = ([3].into_iter().collect(), NodeSet::EMPTY);
    let conf = |index, voters| RaftEvent::Conf { index, voters, outgoing: none, learners: none };
    for node in [1, 3] {
        trace.note(node, conf(9, only));
    }
    trace.note(3, RaftEvent::Vote { term: 2, candidate: 3 });
    let first = trace.role(3, Role::Leader, 2);
    trace.crash(1, CrashKind::Kill);
    trace.start(1, 1);
    trace.recovered(1, 1, 0);
    trace.note(1, conf(0, NodeSet::first_n(1)));
    trace.note(1, RaftEvent::Vote { term: 2, candidate: 1 });
    let second = trace.role(1, Role::Leader, 2);
    trace.violation("election-safety", "two-leaders-one-term", &[first, second], &[]);
    let sentence = trace.sentence();
    assert!(sentence.contains("n1 restarted with the voters {n1} from index 0"), "{sentence}");
}

#[test]
fn explains_dropped_snapshot_response() {
    let mut trace = TraceBuilder::cluster(2);
    trace.role(1, Role::Leader, 1);
    trace.role(2, Role::Follower, 1);
    for index in 1..=5 {
        trace.append(1, index);
    }
    trace.deliver((1, 2), MessageKind::Snapshot, 1, 3);
    trace.append(2, 3);
    let respond = trace.send((2, 1), MessageKind::AppendResponse, 1, 3);
    trace.lose(respond, MessageKind::AppendResponse);
    for _ in 0..2_100 {
        trace.deliver((1, 2), MessageKind::Heartbeat, 1, 0);
        trace.deliver((2, 1), MessageKind::HeartbeatResponse, 1, 0);
    }
    trace.violation("liveness", "not-converged", &[], &[]);
    let sentence = trace.sentence();
    assert!(sentence.contains("the response to that Snapshot was dropped"), "{sentence}");
}
