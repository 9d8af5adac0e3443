//! Tests of the findings and the layout of explanations.

use squall_history::{OpId, Outcome};
use squall_report::why::{Claim, ExplainTarget, Explanation, Fact, explain_failure};
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, DiskFault, EffectKind, EntryKind, HaltReason,
    MessageKind, MessageSummary, NodeSet, Op, RaftEvent, ReadPath, Role,
};
use squall_trace::{CrashKind, EventKind, MessageId, PanicInfo, Phase};

use crate::why::builder::{TraceBuilder, request};

/// Returns the findings that establish a cause.
fn causes(explanation: &Explanation) -> impl Iterator<Item = &Fact> {
    explanation.findings.iter().filter(|fact| fact.claim != Claim::FirstSign {})
}

fn findings(explanation: &Explanation) -> Vec<String> {
    causes(explanation).map(ToString::to_string).collect()
}

fn claims(explanation: &Explanation) -> Vec<&'static str> {
    causes(explanation).map(|fact| fact.claim.name()).collect()
}

/// Returns the explanation of a run in which n1 commits an entry that n2 has acknowledged.
/// `persisted` is the last index that n2 reports as durable, or `None` if it reports none.
fn commit(persisted: Option<u64>) -> Explanation {
    let mut trace = TraceBuilder::cluster(3);
    trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
    trace.role(1, Role::Leader, 1);
    trace.role(2, Role::Follower, 1);
    trace.append(1, 1);
    let received = trace.deliver((1, 2), MessageKind::Append, 1, 0);
    trace.because(received);
    trace.append(2, 1);
    if let Some(last_index) = persisted {
        trace.persisted(1, 1, 1);
        trace.persisted(2, 1, last_index);
    }
    let received = trace.deliver((2, 1), MessageKind::AppendResponse, 1, 1);
    trace.because(received);
    trace.raft_event(1, RaftEvent::Commit { index: 1 });
    trace.explain(&[])
}

#[test]
fn early_acknowledgment_is_blamed_on_the_follower() {
    let expected = "\
n2 acknowledged index 1 to n1 before it had persisted that entry.
  seq 19 0.019s n2  appends entry 1 (term 1, command)
  seq 21 0.021s n2  persists term 1, no vote, log up to index 0
> seq 22 0.022s n2  sends AppendResp to n1: term 1, index 1

Causal chain:
  (2 more not shown)
  seq 22 0.022s n2  sends AppendResp to n1: term 1, index 1
  seq 23 0.023s n1  receives AppendResp from n2
  seq 24 0.024s n1  commits up to index 1";
    assert_eq!(commit(Some(0)).summary(80), expected);
}

#[test]
fn correct_or_unreported_persistence_is_not_blamed() {
    for explanation in [commit(Some(1)), commit(None)] {
        assert_eq!(causes(&explanation).next(), None);
        let text = explanation.render(8);
        for part in ["first sign", "Causal chain:", "n2  follower, term 1, last entry 1 (term 1)"] {
            assert!(text.contains(part), "{text}");
        }
    }
}

#[test]
fn leader_is_traced_to_a_node_that_voted_twice() {
    let mut trace = TraceBuilder::cluster(3);
    trace.deliver((2, 3), MessageKind::VoteResponse, 1, 0);
    trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
    trace.role(1, Role::Leader, 1);
    assert_eq!(findings(&trace.explain(&[])), ["n2 granted its vote in term 1 to both n3 and n1."]);
}

#[test]
fn vote_from_an_earlier_term_does_not_count() {
    let mut trace = TraceBuilder::cluster(3);
    trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
    trace.role(1, Role::Leader, 2);
    let found = findings(&trace.explain(&[]));
    assert!(
        found[0].starts_with("n1 became leader without a quorum of votes for term 2"),
        "{found:?}"
    );
}

#[test]
fn append_from_a_deposed_leader_is_blamed_on_the_follower() {
    let mut trace = TraceBuilder::cluster(3);
    trace.role(2, Role::Follower, 2);
    let received = trace.deliver((1, 2), MessageKind::Append, 1, 0);
    trace.because(received);
    trace.append(2, 1);
    let expected = "n2 appended entries that n1 sent in term 1, although it was already in term 2.";
    assert_eq!(findings(&trace.explain(&[])), [expected]);
}

#[test]
fn diverged_node_is_the_minority_even_if_it_applied_first() {
    let mut trace = TraceBuilder::cluster(3);
    for (node, index, digest) in [(3, 1, 7), (3, 2, 9), (1, 1, 5), (2, 1, 5), (2, 2, 6)] {
        trace.raft_event(node, RaftEvent::Apply { index, term: Some(1), digest: Some(digest) });
    }
    let found = findings(&trace.explain(&[]));
    assert!(found[0].starts_with("n3 diverged at index 1,"), "{found:?}");
}

#[test]
fn system_without_raft_events_gets_only_observable_facts() {
    let (write, read) = (OpId { client: 1, number: 1 }, OpId { client: 1, number: 2 });
    let mut trace = TraceBuilder::default();
    trace.start(1, 0);
    trace.invoke(write, Op::Put { key: "x".into(), value: "1".into() }, 1);
    for (act, path) in
        [(EffectKind::Append, "wal"), (EffectKind::Sync, "wal"), (EffectKind::SyncDir, "")]
    {
        trace.disk(1, act, path);
    }
    trace.respond(write, 1, ReadPath::Log, 0);
    trace.add(EventKind::Phase { name: Phase::DurabilityCheck });
    trace.crash(1, CrashKind::Power);
    trace.start(1, 1);
    trace.invoke(read, Op::Get { key: "x".into() }, 1);
    trace.respond(read, 1, ReadPath::Log, 0);
    let explanation = trace.explain(&[write, read]);
    assert_eq!(claims(&explanation), ["RestartedAfterWrite", "FinalPowerFailure"]);
    assert!(explanation.render(8).ends_with("Last reported states:\n  n1  running\n"));
}

fn entry(index: u64, term: u64) -> RaftEvent {
    RaftEvent::Append { index, term, kind: EntryKind::Command, digest: index }
}

/// Sends and delivers a message, and makes its delivery the cause of the following events.
fn handle(trace: &mut TraceBuilder, (from, to): (u64, u64), summary: MessageSummary) {
    let message = MessageId { from, to, number: trace.events.len() as u64 };
    trace.add(EventKind::Send { message, summary, contents: None });
    let received = trace.receive(message, summary.kind);
    trace.because(received);
}

#[test]
fn response_to_an_append_counts_whatever_index_it_reports() {
    for (previous, expected) in [(0, 0), (7, 1)] {
        let mut trace = TraceBuilder::cluster(3);
        trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
        trace.role(1, Role::Leader, 1);
        trace.append(1, 1);
        // The response to an empty probe says nothing about the entry.
        let append = MessageSummary::new(MessageKind::Append).with_term(1).with_index(previous);
        handle(&mut trace, (1, 2), append.with_entries(u32::from(previous == 0)));
        let received = trace.deliver((2, 1), MessageKind::AppendResponse, 1, 0);
        trace.because(received);
        trace.raft_event(1, RaftEvent::Commit { index: 1 });
        assert_eq!(claims(&trace.explain(&[])).len(), expected);
    }
}

#[test]
fn follower_is_blamed_for_committing_an_entry_that_the_leader_lacks() {
    let mut trace = TraceBuilder::cluster(3);
    trace.raft_event(1, entry(1, 2));
    trace.raft_event(2, entry(1, 1));
    handle(&mut trace, (1, 2), MessageSummary::new(MessageKind::Heartbeat).with_commit(1));
    trace.raft_event(2, RaftEvent::Commit { index: 1 });
    let expected = "n2 committed its own entry 1 (term 1) after n1 had announced the commit of \
                    entry 1 (term 2).";
    assert_eq!(findings(&trace.explain(&[])), [expected]);
}

#[test]
fn only_a_later_term_may_remove_acknowledged_entries() {
    for (term, expected) in [(1, &["DiscardedAcknowledged"][..]), (2, &[])] {
        let mut trace = TraceBuilder::cluster(3);
        trace.role(2, Role::Follower, 1);
        trace.append(2, 1);
        trace.send((2, 1), MessageKind::AppendResponse, 1, 1);
        handle(&mut trace, (1, 2), MessageSummary::new(MessageKind::Append).with_term(term));
        trace.raft_event(2, RaftEvent::Truncate { from: 1 });
        assert_eq!(claims(&trace.explain(&[])), expected);
    }
}

#[test]
fn snapshot_must_carry_the_term_of_its_last_entry() {
    for (log_term, expected) in [(2, &["SentWrongTerm"][..]), (1, &[])] {
        let mut trace = TraceBuilder::cluster(3);
        trace.append(1, 1);
        trace.role(1, Role::Leader, 2);
        let snapshot = MessageSummary::new(MessageKind::Snapshot).with_term(2).with_index(1);
        handle(&mut trace, (1, 2), snapshot.with_log_term(log_term));
        trace.raft_event(
            2,
            RaftEvent::SnapshotInstalled { index: 1, term: Some(log_term), digest: None },
        );
        assert_eq!(claims(&trace.explain(&[])), expected);
    }
}

#[test]
fn candidate_that_votes_for_a_rival_has_voted_twice() {
    let mut trace = TraceBuilder::cluster(3);
    trace.raft_event(2, RaftEvent::Vote { term: 1, candidate: 2 });
    trace.send((2, 3), MessageKind::Vote, 1, 0);
    trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
    trace.role(1, Role::Leader, 1);
    assert_eq!(
        findings(&trace.explain(&[])),
        ["n2 granted its vote in term 1 to n1, although it had already voted for itself."]
    );
}

#[test]
fn candidate_may_vote_for_a_rival_only_if_it_gives_up() {
    for (has_won, expected) in [(true, &["VotedAndWon"][..]), (false, &[])] {
        let mut trace = TraceBuilder::cluster(3);
        trace.send((2, 3), MessageKind::Vote, 1, 0);
        trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
        if has_won {
            trace.role(2, Role::Leader, 1);
        }
        trace.role(1, Role::Leader, 1);
        assert_eq!(claims(&trace.explain(&[])), expected);
    }
}

#[test]
fn vote_must_survive_a_restart() {
    for (vote, expected) in [(0, &["LostVote"][..]), (1, &[])] {
        let mut trace = TraceBuilder::cluster(3);
        trace.raft_event(2, RaftEvent::Persisted { term: 1, vote: 1, commit: 0, last_index: 0 });
        trace.crash(2, CrashKind::Kill);
        trace.start(2, 1);
        trace.recovered(2, 1, vote);
        assert_eq!(claims(&trace.explain(&[])), expected);
    }
}

#[test]
fn immediate_answer_to_a_retry_is_blamed_only_if_nothing_was_proposed_before() {
    let id = OpId { client: 1, number: 1 };
    let proposed = |attempt| RaftEvent::Proposed { request: request(id, attempt), forwarded: true };
    for (was_proposed, expected) in [(false, &["AnsweredImmediately"][..]), (true, &[])] {
        let mut trace = TraceBuilder::cluster(3);
        trace.invoke(id, Op::Put { key: "x".into(), value: "1".into() }, 1);
        if was_proposed {
            trace.raft_event(1, proposed(1));
        }
        trace.attempt(id, 2, 2);
        trace.raft_event(2, proposed(2));
        trace.respond(id, 2, ReadPath::Log, 0);
        assert_eq!(claims(&trace.explain(&[id])), expected);
    }
}

#[test]
fn latest_of_several_early_acknowledgments_is_blamed() {
    let ops = [1, 2].map(|number| OpId { client: 1, number });
    let mut trace = TraceBuilder::cluster(3);
    for id in ops {
        trace.invoke(id, Op::Put { key: "x".into(), value: "1".into() }, 1);
        trace.respond(id, 1, ReadPath::Log, 0);
    }
    assert_eq!(trace.explain(&ops).findings[0].claim, Claim::AnsweredImmediately { op: ops[1] });
}

#[test]
fn expired_lease_is_blamed_on_the_leader_unless_a_voter_restarted() {
    let id = OpId { client: 1, number: 1 };
    for (restarts, expected) in
        [(false, (1, "LeaseOutlivedVote")), (true, (2, "VotedAfterContact"))]
    {
        let mut trace = TraceBuilder::cluster(3);
        trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
        trace.role(1, Role::Leader, 1);
        trace.deliver((1, 2), MessageKind::Heartbeat, 1, 0);
        if restarts {
            trace.crash(2, CrashKind::Kill);
            trace.start(2, 1);
        }
        trace.deliver((2, 3), MessageKind::VoteResponse, 2, 0);
        trace.role(3, Role::Leader, 2);
        trace.invoke(id, Op::Get { key: "x".into() }, 1);
        let read = RaftEvent::Read { request: request(id, 1), path: ReadPath::Lease, index: 0 };
        trace.raft_event(1, read);
        let explanation = trace.explain(&[id]);
        let finding = explanation.findings.last().unwrap();
        assert_eq!((finding.node.unwrap(), finding.claim.name()), expected);
    }
}

#[test]
fn lists_faults_on_former_leaders_but_not_on_uninvolved_followers() {
    for (victim, is_listed) in [(1, true), (3, false)] {
        let mut trace = TraceBuilder::cluster(3);
        trace.role(1, Role::Leader, 1);
        let line = format!(
            r#"{{"seq":0,"t":0,"k":"fault.start","fault":"f1","kind":"pause","nodes":["n{victim}"]}}"#
        );
        trace.add(squall_trace::parse_line(&line).unwrap().unwrap().kind);
        trace.role(2, Role::Candidate, 2);
        let sections = trace.explain(&[]).sections;
        assert_eq!(sections.iter().any(|section| section.title == "Recent faults"), is_listed);
    }
}

#[test]
fn failure_of_a_proposed_write_is_traced_to_the_proposer() {
    let id = OpId { client: 1, number: 1 };
    for (forwarded, action, responder) in [(true, "forwarded", 2), (false, "proposed", 3)] {
        let mut trace = TraceBuilder::cluster(3);
        trace.invoke(id, Op::Put { key: "x".into(), value: "1".into() }, 2);
        let proposal =
            trace.raft_event(2, RaftEvent::Proposed { request: request(id, 1), forwarded });
        let outcome = Box::new(Outcome::Failed("dropped".into()));
        let failure = trace.add(EventKind::Return { node: responder, id, outcome });
        let explanation = trace.explain(&[id]);
        let expected =
            format!("n2 {action} op c1.1, but the client was told that the operation had failed.");
        assert_eq!(findings(&explanation), [expected]);
        assert_eq!(explanation.findings[0].step, if responder == 2 { failure } else { proposal });
    }
}

#[test]
fn new_leader_is_blamed_for_reading_before_its_first_commit() {
    let id = OpId { client: 1, number: 1 };
    let mut trace = TraceBuilder::cluster(3);
    for node in [1, 2] {
        trace.append(node, 1);
    }
    trace.raft_event(2, RaftEvent::Commit { index: 1 });
    trace.role(1, Role::Leader, 2);
    trace.invoke(id, Op::Get { key: "x".into() }, 1);
    trace.raft_event(
        1,
        RaftEvent::Read { request: request(id, 1), path: ReadPath::ReadIndex, index: 0 },
    );
    assert_eq!(claims(&trace.explain(&[id])), ["ReadBeforeOwnCommit"]);
}

#[test]
fn stalled_election_is_blamed_on_a_candidate_that_had_a_quorum() {
    use MessageKind::{PreVote, PreVoteResponse, Vote, VoteResponse};
    for (size, request, response, expected) in [
        (3, Vote, VoteResponse, &["IgnoredVotes"][..]),
        (3, PreVote, PreVoteResponse, &["IgnoredPreVotes"]),
        (5, Vote, VoteResponse, &[]),
    ] {
        let mut trace = TraceBuilder::cluster(size);
        for term in 1..20 {
            trace.role(1, Role::Follower, term);
            trace.deliver((1, 2), request, term, 0);
            trace.deliver((2, 1), response, term, 0);
            for peer in 3..=size {
                let lost = trace.send((1, peer), request, term, 0);
                trace.lose(lost, request);
            }
        }
        trace.violation("liveness", "no-leader", &[], &[]);
        let explanation = explain_failure(&trace.events, &ExplainTarget::Violation(None)).unwrap();
        assert_eq!(claims(&explanation), expected);
    }
}

#[test]
fn membership_change_may_succeed_only_after_joint_consensus() {
    let id = OpId { client: 0, number: 1 };
    for (outgoing, expected) in [(3, &["AnsweredWhileJoint"][..]), (0, &[])] {
        let mut trace = TraceBuilder::cluster(3);
        trace.attempt(id, 1, 1);
        let [voters, outgoing, learners] = [2, outgoing, 0].map(NodeSet::first_n);
        trace.raft_event(1, RaftEvent::Conf { index: 1, voters, outgoing, learners });
        trace.add(EventKind::AdminDone { id });
        assert_eq!(claims(&trace.explain(&[])), expected);
    }
}

#[test]
fn stale_follower_read_is_blamed_on_the_follower_if_its_read_index_was_current() {
    let id = OpId { client: 1, number: 1 };
    for (read_index, expected) in [(2, "ReadBelowLastReadIndex"), (1, "StaleReadIndex")] {
        let mut trace = TraceBuilder::cluster(3);
        trace.raft_event(1, RaftEvent::Commit { index: 2 });
        trace.invoke(id, Op::Get { key: "x".into() }, 2);
        for index in [1, read_index] {
            trace.deliver((1, 2), MessageKind::ReadIndexResponse, 1, index);
        }
        let path = ReadPath::FollowerReadIndex;
        trace.raft_event(2, RaftEvent::Read { request: request(id, 1), path, index: 1 });
        assert_eq!(claims(&trace.explain(&[id])), [expected]);
    }
}

#[test]
fn snapshot_must_not_be_older_than_the_applied_state() {
    for (index, expected) in [(1, &["InstalledOldSnapshot"][..]), (3, &[])] {
        let mut trace = TraceBuilder::cluster(3);
        trace.raft_event(2, RaftEvent::Apply { index: 2, term: None, digest: None });
        trace.raft_event(2, RaftEvent::SnapshotInstalled { index, term: None, digest: None });
        assert_eq!(claims(&trace.explain(&[])), expected);
    }
}

/// Runs a script of disk operations and reports, cuts the power, and explains why the node then
/// refuses to start with the message `complaint`.
fn failed_recovery(script: &str, complaint: &str) -> Vec<&'static str> {
    let mut trace = TraceBuilder::cluster(1);
    for line in format!("append wal/1; sync wal/1; sync-dir wal; {script}").split("; ") {
        let act = |name| *EffectKind::ALL.iter().find(|act| act.name() == name).unwrap();
        match line.split_once(' ').unwrap_or((line, "")) {
            ("persisted", term) => trace.persisted(1, term.parse().unwrap(), 0),
            ("fail", path) => trace.failed(1, EffectKind::Sync, path),
            ("restart", _) => {
                trace.crash(1, CrashKind::Kill);
                trace.start(1, 1);
                trace.recovered(1, 0, 0)
            }
            (name, path) => trace.disk(1, act(name), path),
        };
    }
    trace.crash(1, CrashKind::Power);
    let start = trace.start(1, 2);
    trace.because(start);
    let reason = HaltReason::Corrupt;
    trace.add(EventKind::Halt { node: 1, reason, detail: complaint.into() });
    let mut claims = claims(&trace.explain(&[]));
    assert_eq!(claims.pop(), Some("FailedToRecover"), "{script}");
    claims
}

#[test]
fn failed_recovery_is_traced_to_the_change_that_the_node_relied_on() {
    for (script, complaint, expected) in [
        ("append wal/1; persisted 1", "wal/1 is corrupt", "UnsyncedWrite"),
        ("append wal/1; restart", "wal/1 is corrupt", "RecoveredWithoutSync"),
        ("append snap.tmp; rename snap; sync-dir", "snap: bad header", "RenamedBeforeSync"),
        ("append s.a; sync s.a; append s.b; rename s; sync-dir", "s: bad", "RenamedBeforeSync"),
        ("append wal/2; sync wal/2; append wal/1", "wal/2 is missing", "UnsyncedName"),
        ("append wal/2; sync-dir wal; remove wal/1; remove wal/2", "wal/2: gap", "UnsyncedRemoval"),
        ("fail wal/1; sync wal/1; persisted 1", "wal/1 is corrupt", "PersistedAfterError"),
        ("persisted 1; persisted 2", "the vote is missing", "PersistedWithoutWrite"),
    ] {
        assert_eq!(failed_recovery(script, complaint), [expected], "{script}");
    }
}

#[test]
fn harmless_or_unrelated_unsynced_changes_are_not_blamed() {
    for (script, complaint) in [
        ("append wal/1", "wal/1 is corrupt"),
        ("append wal/1; append snap.tmp", "wal/1 is corrupt"),
        ("append notes; persisted 1", "wal/1 is corrupt"),
        ("append snap.tmp; sync snap.tmp; rename snap", "snap: bad header"),
        ("fail wal/1; write wal/1; sync wal/1; persisted 1", "wal/1 is corrupt"),
    ] {
        assert_eq!(failed_recovery(script, complaint), [""; 0], "{script}");
    }
}

#[test]
fn node_that_has_sent_a_message_has_recovered() {
    let mut trace = TraceBuilder::cluster(2);
    let start = trace.start(1, 1);
    trace.because(start);
    trace.send((1, 2), MessageKind::Heartbeat, 1, 0);
    trace.add(EventKind::Halt { node: 1, reason: HaltReason::Corrupt, detail: "".into() });
    assert_eq!(claims(&trace.explain(&[])), [""; 0]);
}

#[test]
fn stall_is_not_blamed_on_a_node_that_had_to_stop() {
    for (reason, is_wiped, is_blamed) in [
        (HaltReason::Corrupt, false, true),
        (HaltReason::Corrupt, true, false),
        (HaltReason::Removed, false, false),
    ] {
        let mut trace = TraceBuilder::cluster(3);
        if is_wiped {
            trace.disk_fault(3, squall_system::DiskFault::Wipe);
        }
        trace.add(EventKind::Halt { node: 3, reason, detail: "".into() });
        trace.deliver((1, 2), MessageKind::Heartbeat, 0, 0);
        trace.violation("liveness", "no-leader", &[], &[]);
        let explanation = explain_failure(&trace.events, &ExplainTarget::Violation(None)).unwrap();
        assert_eq!(claims(&explanation).contains(&"StayedDown"), is_blamed, "{reason:?}");
    }
}

#[test]
fn wrong_snapshot_is_traced_to_the_node_where_it_went_wrong() {
    // The correct digest of each state is its index. n2 has applied index 1.
    for (taken, installed, node, expected) in [
        (None, Some(3), 1, &["SnapshotOfOtherIndex", "StateDiverged"][..]),
        (Some(3), Some(3), 1, &["StateChanged", "StateOfOtherIndex"]),
        (Some(2), Some(9), 2, &["StateDiverged"]),
        (None, Some(1), 2, &["StateDiverged", "StateOfOtherIndex"]),
        (None, Some(9), 2, &["StateDiverged", "SnapshotUnverified"]),
        (None, None, 2, &["DivergedAfterSnapshot", "StateDiverged"]),
    ] {
        let mut trace = TraceBuilder::cluster(3);
        let apply = |index, digest| RaftEvent::Apply { index, term: None, digest: Some(digest) };
        for (node, index) in [(2, 1), (3, 2), (3, 3), (1, 2), (1, 3)] {
            trace.raft_event(node, apply(index, index));
        }
        trace.raft_event(1, RaftEvent::SnapshotTaken { index: 2, term: None, digest: taken });
        trace.deliver((1, 2), MessageKind::Snapshot, 1, 2);
        trace.raft_event(
            2,
            RaftEvent::SnapshotInstalled { index: 2, term: None, digest: installed },
        );
        if installed.is_none() {
            trace.raft_event(2, apply(3, 9));
        }
        let explanation = trace.explain(&[]);
        assert_eq!(
            (explanation.findings[0].node, &claims(&explanation)[..]),
            (Some(node), expected)
        );
    }
}

#[test]
fn other_inputs_of_the_same_turn_are_not_cited() {
    let [read, write] = [1, 2].map(|client| OpId { client, number: 1 });
    let mut trace = TraceBuilder::cluster(3);
    trace.invoke(read, Op::Get { key: "x".into() }, 1);
    trace.invoke(write, Op::Put { key: "x".into(), value: "1".into() }, 1);
    let path = ReadPath::ReadIndex;
    trace.raft_event(1, RaftEvent::Read { request: request(read, 1), path, index: 0 });
    let summary = trace.explain(&[read]).summary(80);
    assert!(summary.contains("without confirmation") && !summary.contains("c2.1"), "{summary}");
}

#[test]
fn rejected_message_is_shown_with_the_request_that_it_answers() {
    let mut trace = TraceBuilder::cluster(3);
    trace.deliver((1, 2), MessageKind::PreVote, 1, 0);
    handle(&mut trace, (3, 2), MessageSummary::new(MessageKind::Heartbeat));
    trace.send((2, 1), MessageKind::PreVoteResponse, 1, 0);
    let summary = trace.explain(&[]).summary(100);
    for part in ["n2 showed the first sign", "n2  receives PreVote from n1"] {
        assert!(summary.contains(part) && !summary.contains("from n3"), "{summary}");
    }
}

#[test]
fn end_of_the_log_is_not_shown_in_the_middle_of_a_recovery() {
    let mut trace = TraceBuilder::cluster(1);
    let start = trace.start(1, 1);
    trace.because(start);
    let steps = [trace.recovered(1, 1, 0), trace.append(1, 1), trace.append(1, 2)];
    let shows_log = steps.map(|seq| {
        let explanation = explain_failure(&trace.events, &ExplainTarget::Event(seq)).unwrap();
        explanation.render(8).contains("last entry")
    });
    assert_eq!(shows_log, [false, false, true]);
}

#[test]
fn silent_cluster_is_blamed_on_a_voter() {
    let mut trace = TraceBuilder::cluster(3);
    for _ in 0..20 {
        trace.add(EventKind::Timer { node: 1, timer: "tick".into() });
    }
    trace.violation("liveness", "no-leader", &[], &[]);
    let explanation = explain_failure(&trace.events, &ExplainTarget::Violation(None)).unwrap();
    assert_eq!(claims(&explanation), ["Silent"]);
}

/// Reports a violation of `check` that cites `core`, and returns its explanation.
fn explain_as(mut trace: TraceBuilder, (check, kind): (&str, &str), core: &[u64]) -> Explanation {
    trace.violation(check, kind, core, &[]);
    explain_failure(&trace.events, &ExplainTarget::Violation(None)).unwrap()
}

#[test]
fn default_violation_is_the_one_that_was_established_first() {
    let mut trace = TraceBuilder::cluster(1);
    let [written, panicked, lost] = [1, 2, 3].map(|index| trace.append(1, index));
    // The evidence for a lost write starts at its acknowledgment, but ends after the panic.
    trace.violation("durability", "unreadable", &[written, lost], &[]);
    trace.violation("liveness", "not-converged", &[written], &[]);
    let explanation = explain_as(trace, ("sut", "panic"), &[panicked]);
    assert!(explanation.about.starts_with("sut/panic"), "{}", explanation.about);
}

#[test]
fn panic_that_recurs_during_recovery_is_not_blamed_on_storage() {
    let mut trace = TraceBuilder::cluster(2);
    let panic = |node| {
        let panic = PanicInfo { place: String::new(), message: "invalid command".into() };
        EventKind::Panic { node, panic: Box::new(panic) }
    };
    trace.disk(1, EffectKind::Append, "wal/1");
    trace.persisted(1, 1, 0);
    trace.add(panic(2));
    trace.crash(1, CrashKind::Power);
    let start = trace.start(1, 1);
    trace.because(start);
    trace.add(panic(1));
    assert_eq!(claims(&trace.explain(&[])), ["FailedToRecover"]);
}

#[test]
fn corrupt_file_is_traced_to_its_first_ignored_error() {
    let mut trace = TraceBuilder::cluster(1);
    trace.disk(1, EffectKind::Append, "wal/1");
    let first = trace.failed(1, EffectKind::Sync, "wal/1");
    trace.persisted(1, 1, 0);
    trace.failed(1, EffectKind::Sync, "wal/1");
    trace.persisted(1, 2, 0);
    trace.crash(1, CrashKind::Kill);
    let start = trace.start(1, 1);
    trace.because(start);
    trace.add(EventKind::Halt { node: 1, reason: HaltReason::Corrupt, detail: "wal/1".into() });
    let evidence = &trace.explain(&[]).findings[0].evidence;
    assert!(evidence.contains(&first), "{evidence:?}");
}

#[test]
fn data_loss_is_traced_to_a_lying_sync_before_the_crash() {
    let mut trace = TraceBuilder::cluster(1);
    let before = trace.disk_fault(1, DiskFault::LyingSync);
    trace.crash(1, CrashKind::Power);
    let start = trace.start(1, 1);
    trace.because(start);
    trace.disk_fault(1, DiskFault::LyingSync);
    trace.add(EventKind::Halt { node: 1, reason: HaltReason::Corrupt, detail: "".into() });
    let evidence = &trace.explain(&[]).findings[0].evidence;
    assert!(evidence.contains(&before), "{evidence:?}");
}

#[test]
fn report_of_persistence_is_traced_to_a_failed_sync() {
    let mut trace = TraceBuilder::cluster(1);
    trace.failed(1, EffectKind::Sync, "wal/1");
    trace.persisted(1, 1, 0);
    assert_eq!(claims(&trace.explain(&[])), ["PersistedAfterError"]);
}

#[test]
fn later_reports_do_not_change_which_configuration_is_the_minority() {
    let mut trace = TraceBuilder::cluster(3);
    let mut report = |node, voters| {
        let (voters, none) = (NodeSet::first_n(voters), NodeSet::EMPTY);
        trace.raft_event(node, RaftEvent::Conf { index: 5, voters, outgoing: none, learners: none })
    };
    let seqs = [(1, 3), (2, 3), (3, 3), (1, 2), (2, 2)].map(|(node, voters)| report(node, voters));
    let found = findings(&explain_as(trace, ("config-safety", "diverged"), &[seqs[0], seqs[3]]));
    assert!(found[0].contains("{n1} used one configuration, while {n2 n3}"), "{found:?}");
}

#[test]
fn context_is_shown_for_the_node_that_is_blamed() {
    let explanation = commit(Some(0));
    let section =
        explanation.sections.iter().find(|section| section.title.starts_with("Preceding"));
    assert_eq!(section.unwrap().facts[0].node, explanation.findings[0].node);
}

#[test]
fn ignored_request_is_marked_instead_of_the_step_that_revealed_it() {
    let mut trace = TraceBuilder::cluster(3);
    let request = trace.deliver((2, 1), MessageKind::PreVote, 1, 0);
    let later = trace.deliver((1, 3), MessageKind::HeartbeatResponse, 0, 0) - 1;
    let explanation = explain_as(trace, ("spec", "request-ignored"), &[request, later]);
    assert_eq!(explanation.findings[0].step, request);
}

#[test]
fn vote_request_is_traced_to_the_input_that_started_the_campaign() {
    let mut trace = TraceBuilder::cluster(3);
    handle(&mut trace, (2, 1), MessageSummary::new(MessageKind::TimeoutNow));
    let sent = trace.role(1, Role::Candidate, 1) - 2;
    let tick = trace.add(EventKind::Timer { node: 1, timer: "tick".into() });
    trace.because(tick);
    trace.send((1, 3), MessageKind::Vote, 1, 0);
    let evidence = &trace.explain(&[]).findings[0].evidence;
    assert!(evidence.contains(&sent) && !evidence.contains(&tick), "{evidence:?}");
}

#[test]
fn election_without_a_quorum_cites_responses_that_are_not_votes() {
    let mut trace = TraceBuilder::cluster(3);
    trace.role(1, Role::Candidate, 1);
    let pre_vote = trace.deliver((2, 1), MessageKind::PreVoteResponse, 1, 0);
    trace.deliver((3, 2), MessageKind::VoteResponse, 1, 0);
    trace.role(1, Role::Leader, 1);
    assert!(trace.explain(&[]).findings[0].evidence.contains(&pre_vote));
}

#[test]
fn wrong_acknowledgment_is_traced_to_an_earlier_wrong_commit() {
    let mut trace = TraceBuilder::cluster(3);
    trace.raft_event(1, entry(1, 2));
    trace.raft_event(2, entry(1, 1));
    handle(&mut trace, (1, 2), MessageSummary::new(MessageKind::PreVote).with_commit(1));
    trace.raft_event(2, RaftEvent::Commit { index: 1 });
    handle(&mut trace, (1, 2), MessageSummary::new(MessageKind::Append));
    trace.send((2, 1), MessageKind::AppendResponse, 0, 1);
    assert_eq!(claims(&trace.explain(&[])), ["CommittedMismatch"]);
}

/// Returns the claims about a stall in which the leader n1 keeps sending `message` to n2, which has
/// only the first of three committed entries.
fn lagging_follower(message: MessageSummary) -> Vec<&'static str> {
    let mut trace = TraceBuilder::cluster(2);
    trace.raft_event(2, RaftEvent::SnapshotInstalled { index: 0, term: Some(0), digest: None });
    trace.role(1, Role::Leader, 1);
    trace.role(2, Role::Follower, 1);
    for (node, index) in [(1, 1), (1, 2), (1, 3), (2, 1)] {
        trace.raft_event(node, entry(index, 1));
    }
    trace.raft_event(1, RaftEvent::Commit { index: 3 });
    for _ in 0..20 {
        handle(&mut trace, (1, 2), message.with_term(1).with_commit(3));
        trace.deliver((2, 1), MessageKind::HeartbeatResponse, 1, 0);
    }
    claims(&explain_as(trace, ("liveness", "not-converged"), &[]))
}

#[test]
fn follower_may_ignore_the_commit_index_of_an_append_that_does_not_match() {
    let after = |index| MessageSummary::new(MessageKind::Append).with_index(index).with_entries(1);
    assert!(lagging_follower(after(1)).contains(&"CommitIgnored"));
    assert!(!lagging_follower(after(2)).contains(&"CommitIgnored"));
}

#[test]
fn snapshot_loop_is_blamed_on_a_follower_that_installs_none() {
    let claims = lagging_follower(MessageSummary::new(MessageKind::Snapshot));
    assert!(claims.contains(&"SnapshotIgnored") && !claims.contains(&"SnapshotLoop"), "{claims:?}");
}

#[test]
fn voter_may_refuse_a_candidate_after_voting_for_a_rival() {
    for (chosen, is_blamed) in [(1, true), (3, false)] {
        let mut trace = TraceBuilder::cluster(3);
        for term in 1..20 {
            trace.raft_event(2, RaftEvent::Vote { term, candidate: chosen });
            handle(&mut trace, (1, 2), MessageSummary::new(MessageKind::Vote).with_term(term));
            let refusal = MessageSummary::new(MessageKind::VoteResponse).with_reject(true);
            handle(&mut trace, (2, 1), refusal.with_term(term));
        }
        let claims = claims(&explain_as(trace, ("liveness", "no-leader"), &[]));
        assert_eq!(claims.contains(&"Refused"), is_blamed, "{claims:?}");
    }
}

#[test]
fn node_in_a_later_term_is_blamed_instead_of_its_leader() {
    let mut trace = TraceBuilder::cluster(2);
    trace.role(1, Role::Leader, 1);
    trace.append(1, 1);
    for term in 2..20 {
        trace.deliver((1, 2), MessageKind::Heartbeat, 1, 0);
        trace.role(2, Role::Candidate, term);
        trace.deliver((2, 1), MessageKind::Vote, term, 0);
    }
    let findings = findings(&explain_as(trace, ("liveness", "not-converged"), &[]));
    let expected = "n2 is in term 19, so it can't follow n1, which is still the leader of term 1.";
    assert_eq!(findings, [expected]);
}

#[test]
fn entries_read_from_disk_are_not_described_as_new() {
    let mut trace = TraceBuilder::cluster(1);
    let start = trace.start(1, 1);
    trace.because(start);
    trace.recovered(1, 1, 0);
    let (_, recovered) = (trace.append(1, 1), trace.append(1, 2));
    trace.role(1, Role::Leader, 2);
    let new = trace.append(1, 3);
    let text = explain_as(trace, ("log-matching", "gap"), &[recovered, new]).render(8);
    assert!(text.contains("recovers entry 2") && text.contains("appends entry 3"), "{text}");
    assert!(!text.contains("appends entry 2"), "{text}");
}

#[test]
fn successful_change_is_compared_with_the_configuration() {
    let id = OpId { client: 0, number: 1 };
    for (learners, expected) in [(NodeSet::EMPTY, 1), ([3].into_iter().collect(), 0)] {
        let mut trace = TraceBuilder::cluster(3);
        let changes = vec![ConfChange::AddLearner(3)];
        let admin = AdminRequest::Reconfigure { changes, transition: ConfTransition::Auto };
        trace.add(EventKind::AdminInvoke { id, admin: Box::new(admin) });
        trace.attempt(id, 1, 1);
        let [voters, outgoing] = [2, 0].map(NodeSet::first_n);
        trace.raft_event(1, RaftEvent::Conf { index: 1, voters, outgoing, learners });
        trace.add(EventKind::AdminDone { id });
        assert_eq!(claims(&trace.explain(&[])), ["AnsweredWithoutChange"][..expected]);
    }
}

#[test]
fn rewriting_an_acknowledged_entry_is_blamed_unless_it_stays_durable() {
    for (is_persisted, expected) in [(false, &["DiscardedAcknowledged"][..]), (true, &[])] {
        let mut trace = TraceBuilder::cluster(3);
        trace.role(2, Role::Follower, 1);
        trace.append(2, 1);
        trace.persisted(2, 1, 1);
        trace.send((2, 1), MessageKind::AppendResponse, 1, 1);
        handle(&mut trace, (1, 2), MessageSummary::new(MessageKind::Append).with_term(1));
        let truncated = trace.raft_event(2, RaftEvent::Truncate { from: 1 });
        trace.append(2, 1);
        if !is_persisted {
            trace.disk(2, EffectKind::Append, "wal");
        }
        trace.persisted(2, 1, 1);
        assert_eq!(claims(&explain_as(trace, ("spec", "ack-revoked"), &[truncated])), expected);
    }
}

#[test]
fn snapshot_is_not_blamed_for_discarding_entries_that_the_node_keeps() {
    for keeps_tail in [false, true] {
        let mut trace = TraceBuilder::cluster(3);
        trace.role(2, Role::Follower, 1);
        trace.append(2, 1);
        trace.append(2, 2);
        trace.persisted(2, 1, 2);
        trace.send((2, 1), MessageKind::AppendResponse, 1, 2);
        handle(&mut trace, (1, 2), MessageSummary::new(MessageKind::Snapshot).with_term(1));
        let snapshot = RaftEvent::SnapshotInstalled { index: 1, term: Some(1), digest: None };
        let installed = trace.raft_event(2, snapshot);
        if keeps_tail {
            trace.append(2, 2);
        }
        trace.disk(2, EffectKind::Append, "wal");
        trace.persisted(2, 1, 1 + u64::from(keeps_tail));
        let explanation = explain_as(trace, ("spec", "snapshot-redundant"), &[installed]);
        assert_eq!(claims(&explanation).contains(&"DiscardedAcknowledged"), !keeps_tail);
    }
}

#[test]
fn stalled_replication_is_traced_to_the_first_response_without_an_append() {
    let mut trace = TraceBuilder::cluster(2);
    trace.role(1, Role::Leader, 1);
    let appended = trace.append(1, 1);
    let append = trace.send((1, 2), MessageKind::Append, 1, 0);
    let lost = trace.lose(append, MessageKind::Append);
    let responses = [(); 3].map(|()| trace.deliver((2, 1), MessageKind::HeartbeatResponse, 1, 0));
    let heartbeat = trace.deliver((1, 2), MessageKind::Heartbeat, 1, 0) - 1;
    let explanation = explain_as(trace, ("spec", "replication-stalled"), &[appended, heartbeat]);
    let finding = &explanation.findings[0];
    assert_eq!((finding.step, finding.claim.name()), (responses[0], "NotRetransmitted"));
    assert!(finding.evidence.contains(&lost));
}

#[test]
fn unconfirmed_read_index_is_blamed_on_the_leader_that_sent_it() {
    use MessageKind::{HeartbeatResponse, ReadIndex, ReadIndexResponse};
    let id = OpId { client: 1, number: 1 };
    for (has_older_request, is_confirmed) in [(false, false), (true, false), (false, true)] {
        let mut trace = TraceBuilder::cluster(3);
        trace.role(1, Role::Leader, 1);
        if has_older_request {
            trace.deliver((2, 1), ReadIndex, 1, 0);
        }
        trace.invoke(id, Op::Get { key: "x".into() }, 2);
        trace.deliver((2, 1), ReadIndex, 1, 0);
        if is_confirmed {
            trace.deliver((3, 1), HeartbeatResponse, 1, 0);
        }
        trace.deliver((1, 2), ReadIndexResponse, 1, 0);
        let path = ReadPath::FollowerReadIndex;
        trace.raft_event(2, RaftEvent::Read { request: request(id, 1), path, index: 0 });
        let is_blamed = claims(&trace.explain(&[id])) == ["ReadIndexUnconfirmed"];
        assert_eq!(is_blamed, !has_older_request && !is_confirmed);
    }
}

#[test]
fn leader_that_cannot_commit_is_not_blamed_first_for_staying_joint() {
    let mut trace = TraceBuilder::cluster(2);
    trace.role(1, Role::Leader, 1);
    let [voters, outgoing, learners] = [2, 1, 0].map(NodeSet::first_n);
    trace.append(1, 1);
    trace.raft_event(1, RaftEvent::Commit { index: 1 });
    trace.raft_event(1, RaftEvent::Conf { index: 1, voters, outgoing, learners });
    trace.append(1, 2);
    trace.role(2, Role::Follower, 1);
    for _ in 0..20 {
        trace.deliver((1, 2), MessageKind::Heartbeat, 1, 0);
    }
    let explanation = explain_as(trace, ("liveness", "no-commit"), &[]);
    assert_eq!(claims(&explanation), ["Ignored", "StayedJoint"]);
}

/// Returns the claims about a leaderless cluster of three nodes, in which n1 keeps requesting
/// pre-votes from `asked`, and `refusing` reject them.
fn leaderless(mut trace: TraceBuilder, asked: &[u64], refusing: &[u64]) -> Vec<&'static str> {
    for _ in 0..20 {
        for peer in asked {
            trace.deliver((1, *peer), MessageKind::PreVote, 1, 0);
            trace.deliver((*peer, 1), MessageKind::Propose, 0, 0);
        }
        for peer in refusing {
            let refusal = MessageSummary::new(MessageKind::PreVoteResponse).with_reject(true);
            handle(&mut trace, (*peer, 1), refusal.with_term(0));
        }
    }
    claims(&explain_as(trace, ("liveness", "no-leader"), &[]))
}

#[test]
fn election_stalls_if_a_voter_is_not_asked_or_does_not_respond() {
    let first = |asked, refusing| leaderless(TraceBuilder::cluster(3), asked, refusing)[0];
    assert_eq!(first(&[2], &[2]), "VoterNotAsked");
    assert_eq!(first(&[2, 3], &[2]), "IgnoredVoteRequests");
    assert_eq!(first(&[2, 3], &[2, 3]), "Refused");
}

#[test]
fn election_stalls_if_a_node_misses_the_commit_of_a_membership_change() {
    for committed in [&[2][..], &[1, 2], &[]] {
        let mut trace = TraceBuilder::cluster(3);
        let change = RaftEvent::Append { index: 1, term: 1, kind: EntryKind::Conf, digest: 1 };
        for node in [1, 2] {
            trace.raft_event(node, change);
        }
        for node in committed {
            trace.raft_event(*node, RaftEvent::Commit { index: 1 });
        }
        let claims = leaderless(trace, &[2, 3], &[2, 3]);
        assert_eq!(claims.contains(&"UnawareOfChange"), committed == [2], "{claims:?}");
    }
}

#[test]
fn rejection_loop_is_blamed_on_the_leader_if_the_rejections_are_correct() {
    for (previous, expected) in [(2, "NotBackingOff"), (1, "RejectionLoop")] {
        let mut trace = TraceBuilder::cluster(2);
        trace.role(1, Role::Leader, 1);
        trace.role(2, Role::Follower, 1);
        trace.append(2, 1);
        for _ in 0..20 {
            let summary = |kind| MessageSummary::new(kind).with_term(1).with_index(previous);
            handle(&mut trace, (1, 2), summary(MessageKind::Append).with_log_term(1));
            handle(&mut trace, (2, 1), summary(MessageKind::AppendResponse).with_reject(true));
        }
        assert_eq!(claims(&explain_as(trace, ("liveness", "not-converged"), &[]))[0], expected);
    }
}

#[test]
fn rejections_do_not_explain_a_stall_if_the_log_keeps_growing() {
    let mut trace = TraceBuilder::cluster(2);
    trace.role(1, Role::Leader, 1);
    trace.role(2, Role::Follower, 1);
    for index in 1..=20 {
        trace.append(2, index);
        let summary = |kind| MessageSummary::new(kind).with_term(1).with_index(index + 1);
        handle(&mut trace, (1, 2), summary(MessageKind::Append).with_log_term(1));
        handle(&mut trace, (2, 1), summary(MessageKind::AppendResponse).with_reject(true));
    }
    let claims = claims(&explain_as(trace, ("liveness", "not-converged"), &[]));
    assert!(!claims.contains(&"NotBackingOff") && !claims.contains(&"RejectionLoop"), "{claims:?}");
}

#[test]
fn step_is_traced_to_the_matching_input_of_a_batch() {
    let cites = |trace: &mut TraceBuilder, seq| {
        let explanation = trace.explain(&[]);
        let chain = explanation.sections.iter().find(|section| section.title == "Causal chain");
        chain.unwrap().facts.iter().any(|fact| fact.step == seq)
    };
    let mut trace = TraceBuilder::cluster(3);
    let [answered, last] = [4, 2].map(|index| trace.deliver((1, 2), MessageKind::Append, 1, index));
    trace.because(last);
    trace.send((2, 1), MessageKind::AppendResponse, 1, 5);
    assert!(cites(&mut trace, answered));

    let mut trace = TraceBuilder::cluster(3);
    let vote = trace.deliver((2, 1), MessageKind::VoteResponse, 1, 0);
    let last = trace.deliver((3, 1), MessageKind::PreVoteResponse, 1, 0);
    trace.because(last);
    trace.role(1, Role::Leader, 1);
    assert!(cites(&mut trace, vote));
}

#[test]
fn targets_round_trip_through_text() {
    for text in ["violation", "sut/halt#x", "17", "f3", "n2", "n1>n3#42", "n3@17", "c2.5"] {
        assert_eq!(
            ExplainTarget::parse(text).map(|target| target.to_string()),
            Ok(text.to_owned())
        );
    }
    for text in ["", "x", "n", "n1>n3", "n1@x", "f99999999999", "c2", "-1"] {
        let problem = ExplainTarget::parse(text).expect_err(text);
        assert!(problem.contains("n1>n3#42"), "{problem}");
    }
}
