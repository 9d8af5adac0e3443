//! Tests of the clues and the layout of explanations.

use squall_history::OpId;
use squall_report::why::{Claim, ExplainTarget, Explanation, explain_failure};
use squall_system::{
    DiskFault, EffectKind, HaltReason, MessageKind, MessageSummary, NodeSet, Op, RaftEvent,
    ReadPath, Role,
};
use squall_trace::{CrashKind, EventKind, FaultId, MessageId, PanicInfo, Phase, ReplyKind};

use crate::why::builder::{TraceBuilder, request};
use crate::why::views::stuck;

fn clues(explanation: &Explanation) -> Vec<String> {
    explanation.clues.iter().map(ToString::to_string).collect()
}

fn claims(explanation: &Explanation) -> Vec<&'static str> {
    explanation.clues.iter().map(|fact| fact.claim.name()).collect()
}

#[test]
fn diverged_node_is_the_minority_even_if_it_applied_first() {
    let mut trace = TraceBuilder::cluster(3);
    for (node, index, digest) in [(3, 1, 7), (3, 2, 9), (1, 1, 5), (2, 1, 5), (2, 2, 6)] {
        trace.raft_event(node, RaftEvent::Apply { index, term: Some(1), digest: Some(digest) });
    }
    let found = clues(&explain_mismatch(trace));
    assert!(found[0].starts_with("n3 diverged at index 1,"), "{found:?}");
}

#[test]
fn system_without_raft_events_gets_only_observable_facts() {
    let write = OpId { client: 1, number: 1 };
    let read = OpId { client: 1, number: 2 };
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
    assert_eq!(claims(&explanation), ["FinalPowerFailure"]);
    assert!(!explanation.render(Some(8)).contains("states"), "no state is known");
}

/// Sends and delivers a message, and makes its delivery the cause of the following events.
fn handle(trace: &mut TraceBuilder, (from, to): (u64, u64), summary: MessageSummary) {
    let message = MessageId { from, to, number: trace.events.len() as u64 };
    trace.add(EventKind::Send { message, summary, contents: None });
    let received = trace.receive(message, summary.kind);
    trace.because(received);
}

#[test]
fn latest_of_several_early_acknowledgments_is_blamed() {
    let ops = [1, 2].map(|number| OpId { client: 1, number });
    let mut trace = TraceBuilder::cluster(3);
    for id in ops {
        trace.invoke(id, Op::Put { key: "x".into(), value: "1".into() }, 1);
        trace.respond(id, 1, ReadPath::Log, 0);
    }
    assert_eq!(trace.explain(&ops).clues[0].claim, Claim::AnsweredImmediately { op: ops[1] });
}

#[test]
fn early_acknowledgment_is_blamed_only_for_the_lost_write_of_a_replicated_cluster() {
    let ops = [1, 2].map(|number| OpId { client: 1, number });
    for (nodes, is_last_early, is_blamed) in [(2, true, true), (2, false, false), (1, true, false)]
    {
        let mut trace = TraceBuilder::default();
        (1..=nodes).for_each(|node| _ = trace.start(node, 0));
        // A spare node that has not started.
        trace.reply(OpId { client: 2, number: 1 }, 3, ReplyKind::Refused);
        for id in ops {
            trace.invoke(id, put(), 1);
            if id == ops[1] && !is_last_early {
                let synced = trace.disk(1, EffectKind::Sync, "wal");
                trace.because(synced);
            }
            trace.respond(id, 1, ReadPath::Log, 0);
        }
        assert_eq!(claims(&trace.explain(&ops)) == ["AnsweredImmediately"], is_blamed);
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
            ("drop", path) => {
                let what = squall_system::DiskFault::SyncDrops;
                trace.add(EventKind::DiskFault {
                    node: 1,
                    fault: FaultId::numbered(1),
                    what,
                    path: path.into(),
                    bytes: 1,
                });
                trace.failed(1, EffectKind::Sync, path)
            }
            ("write-back", path) => trace.add(EventKind::WriteBack { node: 1, path: path.into() }),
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
    claims(&trace.explain(&[]))
}

#[test]
fn failed_recovery_is_traced_to_the_change_that_the_node_relied_on() {
    for (script, complaint, expected) in [
        ("append wal/1; persisted 1", "wal/1 is corrupt", "UnsyncedWrite"),
        ("append wal/1; restart", "wal/1 is corrupt", "RecoveredWithoutSync"),
        (
            "append snap.tmp; rename snap.tmp>snap; sync-dir",
            "snap: bad header",
            "RenamedBeforeSync",
        ),
        ("append s.a; sync s.a; append s.b; rename s.b>s; sync-dir", "s: bad", "RenamedBeforeSync"),
        ("append wal/2; sync wal/2; append wal/1", "wal/2 is missing", "UnsyncedName"),
        ("create wal/2; append wal/1", "wal/2 is missing", "UnsyncedName"),
        ("create new; append new/2; sync new/2; sync-dir new; persisted 1", "gap", "UnsyncedName"),
        ("drop wal/1; restart; sync wal/1", "corrupt", "ReusedAfterFailedSync"),
        ("fail wal/1; sync wal/1; persisted 1", "wal/1 is corrupt", "PersistedAfterError"),
    ] {
        assert_eq!(failed_recovery(script, complaint), [expected], "{script}");
    }
}

#[test]
fn forgotten_term_is_traced_to_a_report_that_no_write_preceded() {
    for (has_written, expected) in [(false, &["PersistedEarly"][..]), (true, &[])] {
        let mut trace = TraceBuilder::cluster(1);
        trace.disk(1, EffectKind::Sync, "wal");
        let cause = trace.persisted(1, 4, 0);
        trace.because(cause);
        trace.role(1, Role::Follower, 12);
        if has_written {
            trace.disk(1, EffectKind::Append, "wal");
            trace.disk(1, EffectKind::Sync, "wal");
        }
        let report = trace.persisted(1, 12, 0);
        trace.crash(1, CrashKind::Kill);
        trace.start(1, 1);
        let recovery = trace.recovered(1, 4, 0);
        trace.violation("term-monotonic", "decreased", &[report, recovery], &[]);
        assert_eq!(claims(&trace.verified()), expected);
    }
}

#[test]
fn forgotten_entry_is_traced_to_a_failed_sync_but_not_to_an_unrelated_error() {
    for (act, path, expected) in [
        (
            EffectKind::Sync,
            "wal",
            "n1 reported its state as persisted after a failed sync of `wal`.",
        ),
        (
            EffectKind::Write,
            "statistics",
            "n1 reported entry 1 as durable before it had written and synced it.",
        ),
    ] {
        let mut trace = TraceBuilder::cluster(1);
        trace.disk(1, EffectKind::Sync, "wal");
        let cause = trace.persisted(1, 1, 0);
        trace.because(cause);
        trace.append(1, 1);
        trace.disk(1, EffectKind::Append, "wal");
        let failed = trace.failed(1, act, path);
        let report = trace.persisted(1, 1, 1);
        trace.crash(1, CrashKind::Power);
        trace.start(1, 1);
        let recovery = trace.recovered(1, 1, 0);
        trace.violation("log-persistence", "forgotten", &[report, recovery], &[]);

        let explanation = trace.verified();
        assert_eq!(clues(&explanation), [expected]);
        let is_shown = explanation.sections[0].facts.iter().any(|row| row.step == failed);
        assert_eq!(is_shown, path == "wal");
    }
}

#[test]
fn harmless_or_unrelated_unsynced_changes_are_not_blamed() {
    for (script, complaint) in [
        ("append wal/1", "wal/1 is corrupt"),
        ("append stats; append wal/1; sync wal/1; persisted 1", "corrupt"),
        ("create wal/0.tmp; append wal/1; sync wal/1; persisted 1", "corrupt"),
        ("drop wal/1; restart; truncate wal/1; sync wal/1", "corrupt"),
        ("append wal/1; append snap.tmp", "wal/1 is corrupt"),
        ("append wal/2; sync wal/2; sync-dir wal; remove wal/1; append wal/2", "wal/2: gap"),
        ("append wal/1; write-back wal/1; persisted 1", "wal/1 is corrupt"),
        ("create wal/2; write-back wal; append wal/1", "wal/2 is missing"),
        ("append wal/1; rename wal>old; sync old/1; persisted 1", "wal/1 is corrupt"),
        ("append notes; persisted 1", "wal/1 is corrupt"),
        ("append snap.tmp; sync snap.tmp; rename snap.tmp>snap", "snap: bad header"),
        ("fail wal/1; write wal/1; sync wal/1; persisted 1", "wal/1 is corrupt"),
    ] {
        assert_eq!(failed_recovery(script, complaint), [""; 0], "{script}");
    }
}

#[test]
fn unsynced_data_is_followed_through_renames() {
    for choices in 0..6_usize.pow(4) {
        // Whether each of the files `a` and `b` has unsynced data, if it exists.
        let mut is_dirty = [None; 2];
        let mut script = String::new();
        for choice in (0..4).map(|step| choices / 6_usize.pow(step) % 6) {
            let chosen = choice % 2;
            let other = 1 - choice % 2;
            let [name, other_name] = [chosen, other].map(|file| ["a", "b"][file]);
            if choice < 2 || is_dirty[chosen].is_none() {
                is_dirty[chosen] = Some(true);
                script = format!("{script}append {name}; ");
            } else if choice < 4 {
                is_dirty[chosen] = Some(false);
                script = format!("{script}sync {name}; ");
            } else {
                is_dirty[other] = is_dirty[chosen].take();
                script += &format!("rename {name}>{other_name}; ");
            }
        }

        // A file that has never been synced might not matter.
        let earlier = "sync a; remove a; sync b; remove b; ";
        let found = failed_recovery(&format!("{earlier}{script}sync-dir; persisted 1"), "corrupt");
        assert_eq!(
            found.len(),
            is_dirty.iter().filter(|file| **file == Some(true)).count(),
            "{script}"
        );
    }
}

#[test]
fn lost_write_is_traced_past_a_harmless_restart() {
    let [write, read] = [1, 2].map(|number| OpId { client: 1, number });
    let mut trace = TraceBuilder::default();
    trace.start(1, 0);
    trace.invoke(write, Op::Put { key: "x".into(), value: "1".into() }, 1);
    trace.write_value(1, "wal", write);
    let written = trace.respond(write, 1, ReadPath::Log, 0);
    let harmful = trace.crash(1, CrashKind::Power);
    trace.start(1, 1);
    trace.crash(1, CrashKind::Power);
    trace.start(1, 2);
    trace.invoke(read, Op::Get { key: "x".into() }, 1);
    let missed = trace.respond(read, 1, ReadPath::Log, 0);
    trace.violation("linearizable", "stale-read", &[written, missed], &[write, read]);
    let explanation = trace.verified();
    let unsynced = explanation.clues.iter().find(|fact| fact.claim.name() == "AnsweredWithoutSync");
    assert!(unsynced.is_some_and(|fact| fact.evidence.contains(&harmful)), "{explanation:?}");
}

#[test]
fn wrong_snapshot_is_traced_to_the_node_where_it_went_wrong() {
    // The correct digest of each state is its index. n2 has applied index 1.
    for (taken, installed, node, expected) in [
        (None, Some(3), 2, &["StateDiverged", "StateOfOtherIndex"][..]),
        (Some(3), Some(3), 1, &["StateChanged", "StateOfOtherIndex"]),
        (Some(2), Some(9), 2, &["StateDiverged"]),
        (None, Some(1), 2, &["StateDiverged", "StateOfOtherIndex"]),
        (None, Some(9), 2, &["StateDiverged"]),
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
        let explanation = explain_mismatch(trace);
        assert_eq!((explanation.clues[0].node, &claims(&explanation)[..]), (Some(node), expected));
    }
}

#[test]
fn disk_error_is_mentioned_only_if_it_directly_precedes_the_divergence() {
    for (failed_at, expected) in
        [(2, &["StateDiverged", "DivergedAfterError"][..]), (1, &["StateDiverged"])]
    {
        let mut trace = TraceBuilder::cluster(3);
        for (node, index, digest) in [(1, 1, 1), (1, 2, 2), (3, 2, 2), (2, 1, 1), (2, 2, 9)] {
            if (node, index) == (2, failed_at) {
                trace.failed(node, EffectKind::Append, "database");
            }
            trace.raft_event(node, RaftEvent::Apply { index, term: None, digest: Some(digest) });
        }
        assert_eq!(claims(&explain_mismatch(trace)), expected);
    }
}

#[test]
fn disk_error_of_either_node_is_mentioned_if_two_states_are_tied() {
    for failed in [1, 2] {
        let mut trace = TraceBuilder::cluster(3);
        trace.failed(failed, EffectKind::Append, "database");
        for (node, digest) in [(1, 1), (2, 9)] {
            trace.raft_event(node, RaftEvent::Apply { index: 1, term: None, digest: Some(digest) });
        }
        assert!(claims(&explain_mismatch(trace)).contains(&"DivergedAfterError"));
    }
}

#[test]
fn divergence_does_not_explain_a_crash() {
    for crashed in [2, 3] {
        let mut trace = TraceBuilder::cluster(3);
        for (node, digest) in [(1, 1), (3, 1), (2, 9)] {
            trace.raft_event(node, RaftEvent::Apply { index: 1, term: None, digest: Some(digest) });
        }
        let panic = PanicInfo { place: String::new(), message: "no such key".into() };
        let panicked = trace.add(EventKind::Panic { node: crashed, panic: Box::new(panic) });

        let explanation = explain_as(trace, ("sut", "panic"), &[panicked]);
        assert_eq!(claims(&explanation), [""; 0]);
        assert_eq!(explanation.to_json()["marked"], panicked);
    }
}

#[test]
fn difference_in_a_table_is_marked_and_explains_no_other() {
    let mut trace = TraceBuilder::cluster(3);
    let mut reports = Vec::new();
    for (node, index, digest) in [(1, 1, 9), (2, 1, 1), (3, 1, 1), (2, 2, 8), (3, 2, 2)] {
        let apply = RaftEvent::Apply { index, term: None, digest: Some(digest) };
        reports.push(trace.raft_event(node, apply));
    }

    // n1 has a wrong flag at index 1, and n2 a wrong count at index 2.
    for (location, node, core) in [("t.flag", 1, &reports[..2]), ("t.count", 2, &reports[3..])] {
        let found = squall_checker::diverged(String::new()).with_location(location);
        let found = squall_trace::Violation { nodes: vec![node], core: core.into(), ..found };
        trace.add(EventKind::Violation { found: Box::new(found) });
    }

    let explanations = squall_verifier::verify_violations(&trace.events).unwrap();
    assert_eq!(claims(&explanations[1]), [""; 0]);
    assert_eq!(explanations[1].to_json()["marked"], reports[3]);
}

/// Reports that the last event has a wrong state, and returns the explanation.
fn explain_mismatch(trace: TraceBuilder) -> Explanation {
    let last = trace.events.last().expect("the trace is not empty").seq;
    explain_as(trace, ("state-machine-safety", "apply-mismatch"), &[last])
}

/// Reports a violation of `check` that cites `core`, and returns its explanation.
fn explain_as(mut trace: TraceBuilder, (check, kind): (&str, &str), core: &[u64]) -> Explanation {
    trace.violation(check, kind, core, &[]);
    trace.verified();
    explain_failure(&trace.events, &ExplainTarget::Violation(None)).unwrap()
}

#[test]
fn default_violation_is_not_a_stall_that_was_recorded_first() {
    let mut trace = TraceBuilder::cluster(1);
    let [written, panicked] = [1, 2].map(|index| trace.append(1, index));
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
    assert_eq!(claims(&trace.explain(&[])), [""; 0]);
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
    let evidence = &trace.explain(&[]).clues[0].evidence;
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
    let evidence = &trace.explain(&[]).clues[0].evidence;
    assert!(evidence.contains(&before), "{evidence:?}");
}

#[test]
fn ignored_request_is_marked_instead_of_the_step_that_revealed_it() {
    let mut trace = TraceBuilder::cluster(3);
    let request = trace.deliver((2, 1), MessageKind::PreVote, 1, 0);
    let later = trace.deliver((1, 3), MessageKind::HeartbeatResponse, 0, 0) - 1;
    let explanation = explain_as(trace, ("spec", "request-ignored"), &[request, later]);
    let marked = explanation.to_json()["marked"].as_u64();
    assert_eq!((marked, explanation.clues.len()), (Some(request), 0));
}

#[test]
fn entries_read_from_disk_are_not_described_as_new() {
    let mut trace = TraceBuilder::cluster(1);
    let start = trace.start(1, 1);
    trace.because(start);
    trace.recovered(1, 1, 0);
    let _ = trace.append(1, 1);
    let recovered = trace.append(1, 2);
    trace.role(1, Role::Leader, 2);
    let new = trace.append(1, 3);
    let text = explain_as(trace, ("log-matching", "gap"), &[recovered, new]).render(Some(8));
    assert!(text.contains("recovers entry 2") && text.contains("appends entry 3"), "{text}");
    assert!(!text.contains("appends entry 2"), "{text}");
}

#[test]
fn targets_round_trip_through_text() {
    for text in ["violation", "sut/halt#x", "17", "f3", "n2", "n1>n3#42", "n3@17", "c2.5"] {
        assert_eq!(
            ExplainTarget::parse(text).map(|target| target.to_string()),
            Ok(text.to_owned())
        );
    }
    for text in ["", "x", "n", "n1>n3", "n1@x", "f", "c2", "-1"] {
        let problem = ExplainTarget::parse(text).expect_err(text).to_string();
        assert!(problem.contains("n1>n3#42"), "{problem}");
    }
}

fn put() -> Op {
    Op::Put { key: "x".into(), value: "1".into() }
}

#[test]
fn broken_rule_is_shown_as_a_timeline_without_a_cause() {
    let mut trace = TraceBuilder::cluster(3);
    let received = trace.deliver((1, 2), MessageKind::Append, 1, 0);
    trace.because(received);
    let appended = trace.append(2, 1);
    trace.send((2, 1), MessageKind::AppendResponse, 1, 1);
    let summary =
        explain_as(trace, ("spec", "ack-unpersisted"), &[appended, appended + 1]).summary(80, 40);
    assert!(
        summary.starts_with("Timeline:\n") && summary.contains("n2  receives Append from n1"),
        "{summary}"
    );
    assert!(summary.ends_with("> 0.015s n2  sends AppendResp to n1: term 1, index 1"), "{summary}");
}

#[test]
fn consequence_refers_to_the_earlier_violation() {
    let mut trace = TraceBuilder::cluster(1);
    let [first, second] = [1, 2].map(|index| trace.append(1, index));
    trace.violation("spec", "append-mismatch", &[first], &[]);
    trace.violation("log-matching", "diverged", &[second], &[]);
    let explanations = squall_verifier::verify_violations(&trace.events).unwrap();
    assert_eq!(
        explanations.iter().map(claims).collect::<Vec<_>>(),
        [&[][..], &["EarlierViolation"]]
    );
    assert_eq!(explanations[1].to_json()["marked"], second);
}

#[test]
fn immediate_answer_to_a_retry_is_blamed_only_if_the_first_attempt_was_refused() {
    let id = OpId { client: 1, number: 1 };
    for (was_refused, expected) in [(true, &["AnsweredImmediately"][..]), (false, &[])] {
        let mut trace = TraceBuilder::cluster(3);
        trace.invoke(id, put(), 1);
        if was_refused {
            trace.reply(id, 1, ReplyKind::Refused);
        }
        trace.attempt(id, 2, 2);
        trace.respond(id, 2, ReadPath::Log, 0);
        assert_eq!(claims(&trace.explain(&[id])), expected);
    }
}

#[test]
fn write_must_be_committed_before_it_is_acknowledged_and_visible_afterwards() {
    let [write, read] = [1, 2].map(|client| OpId { client, number: 1 });
    for (commit, served, expected) in
        [(1, 2, &["AnsweredBeforeCommit"][..]), (2, 1, &["ReadMissedWrite"]), (2, 2, &[])]
    {
        let mut trace = TraceBuilder::cluster(3);
        trace.invoke(write, put(), 1);
        let committed = trace.raft_event(1, RaftEvent::Commit { index: commit });
        trace.because(committed);
        trace.respond(write, 1, ReadPath::Log, 2);
        trace.invoke(read, Op::Get { key: "x".into() }, 2);
        let path = ReadPath::Lease;
        trace.raft_event(2, RaftEvent::Read { request: request(read, 1), path, index: served });
        trace.respond(read, 2, path, served);
        assert_eq!(claims(&trace.explain(&[write, read])), expected);
    }
}

/// The last index, commit index and applied index of a node.
type Progress = [u64; 3];

/// Returns a cluster in which n1 leads n2, and each has made the given progress.
fn pair(progress: [Progress; 2]) -> TraceBuilder {
    let mut trace = TraceBuilder::cluster(2);
    for ((node, role), [last, commit, applied]) in
        [(1, Role::Leader), (2, Role::Follower)].into_iter().zip(progress)
    {
        trace.role(node, role, 1);
        (1..=last).for_each(|index| _ = trace.append(node, index));
        trace.persisted(node, 1, last);
        trace.raft_event(node, RaftEvent::Commit { index: commit });
        trace.raft_event(node, RaftEvent::Apply { index: applied, term: None, digest: None });
    }
    trace
}

/// Returns the claims about a stall in which n1 keeps sending `request` to n2.
fn stall(
    mut trace: TraceBuilder,
    request: MessageKind,
    response: Option<MessageSummary>,
) -> Vec<&'static str> {
    for _ in 0..30 {
        handle(&mut trace, (1, 2), MessageSummary::new(request));
        response.into_iter().for_each(|response| handle(&mut trace, (2, 1), response));
    }
    claims(&stuck(trace, "not-converged", 2, &[]))
}

#[test]
fn stall_is_blamed_on_the_stage_that_produces_no_output() {
    use MessageKind::{Append, AppendResponse, Heartbeat, HeartbeatResponse, Snapshot};
    let alive = Some(MessageSummary::new(HeartbeatResponse));
    let rejection = Some(MessageSummary::new(AppendResponse).with_reject(true));
    let done = [2, 2, 2];
    let behind = [1, 1, 1];
    for (progress, request, response, expected) in [
        ([done, done], Heartbeat, alive, &[][..]),
        ([done, done], Heartbeat, None, &["Ignored"]),
        ([done, behind], Heartbeat, alive, &["NotReplicating"]),
        ([done, behind], Append, rejection, &[]),
        ([done, behind], Snapshot, alive, &[]),
        ([[2, 1, 1]; 2], Heartbeat, alive, &["NotCommitting"]),
        ([[2, 1, 1], behind], Append, alive, &[]),
    ] {
        assert_eq!(stall(pair(progress), request, response), expected, "{progress:?} {request:?}");
    }
}

#[test]
fn leader_is_blamed_for_staying_joint_only_if_it_has_committed_everything() {
    for (last, expected) in [(1, &["StayedJoint"][..]), (2, &[])] {
        let mut trace = pair([[last, 1, 1], [1, 1, 1]]);
        let [voters, outgoing, learners] = [2, 1, 0].map(NodeSet::first_n);
        trace.raft_event(1, RaftEvent::Conf { index: Some(1), voters, outgoing, learners });
        let response = MessageSummary::new(MessageKind::AppendResponse);
        assert_eq!(stall(trace, MessageKind::Append, Some(response)), expected);
    }
}

#[test]
fn call_that_ignores_an_error_breaks_the_tie_between_two_states() {
    for succeeded in [true, false] {
        let mut trace = TraceBuilder::cluster(3);
        let call = trace.add(EventKind::StorageCall { node: 3, method: "apply".into() });
        trace.because(call);
        let write = trace.disk(3, EffectKind::Write, "state") as usize;
        if let EventKind::Disk { error, .. } = &mut trace.events[write].kind {
            *error = Some(squall_system::DiskError::Io);
        }
        trace.add(EventKind::StorageReturn { node: 3, method: "apply".into(), succeeded });
        for node in [3, 2] {
            trace
                .raft_event(node, RaftEvent::Apply { index: 1, term: Some(1), digest: Some(node) });
        }

        let found = clues(&explain_mismatch(trace));
        let blame = ["n3 returned success from `apply` after a failed write to `state`."];
        assert_eq!(found == blame, succeeded, "{found:?}");
    }
}

#[test]
fn call_is_named_for_a_blamed_change_but_not_for_being_interrupted() {
    for is_renamed in [true, false] {
        let mut trace = TraceBuilder::cluster(3);
        trace.add(EventKind::StorageCall { node: 3, method: "save_vote".into() });
        trace.disk(3, EffectKind::Write, "vote.tmp");
        if is_renamed {
            trace.disk(3, EffectKind::Rename, "vote.tmp>vote");
        }
        trace.crash(3, CrashKind::Power);
        trace.start(3, 1);
        trace.add(EventKind::Halt { node: 3, reason: HaltReason::Corrupt, detail: "empty".into() });

        let found = clues(&trace.explain(&[])).concat();
        assert_eq!(found.contains("`save_vote`"), is_renamed, "{found}");
    }
}

#[test]
fn timeline_shows_the_message_that_a_node_acted_on_at_a_later_tick() {
    let mut trace = TraceBuilder::cluster(3);
    let carrier = trace.deliver((1, 2), MessageKind::Append, 1, 0);
    let unrelated = trace.deliver((3, 2), MessageKind::Append, 1, 7);
    let tick = trace.add(EventKind::Timer { node: 2, timer: "tick".into() });
    trace.because(tick);
    trace.append(2, 1);

    let timeline = trace.explain(&[]).sections.remove(0).facts;
    let are_shown = [carrier - 1, carrier, unrelated, tick]
        .map(|seq| timeline.iter().any(|fact| fact.step == seq));
    assert_eq!(are_shown, [true, true, false, false]);
}
