//! Tests of the three general views: the end of progress, the history of data, and a node's own words.

use squall_history::{OpId, Outcome};
use squall_report::why::{ExplainTarget, Explanation, explain_failure};
use squall_system::diagnostics::{Level, LogRecord, Turn};
use squall_system::{
    AdminRequest, ConfChange, ConfTransition, EffectKind, EntryKind, HaltReason, MessageKind,
    MessageSummary, NodeId, Op, RaftEvent, ReadPath, Role,
};
use squall_trace::text::STACKS_TARGET;
use squall_trace::{
    CrashKind, EventKind, FaultDetail, FaultId, FaultKind, MessageId, ReplyKind, Signature,
    Violation,
};

use crate::why::builder::TraceBuilder;
use crate::why::servers::{lost_write, servers};

fn op(number: u64) -> OpId {
    OpId { client: 1, number }
}

fn put(key: &'static str) -> Op {
    Op::Put { key: key.into(), value: "1.1_".into() }
}

fn marked(explanation: &Explanation) -> Option<u64> {
    explanation.to_json()["marked"].as_u64()
}

fn steps(explanation: &Explanation) -> Vec<u64> {
    explanation.sections[0].facts.iter().map(|fact| fact.step).collect()
}

fn clues(explanation: &Explanation) -> String {
    explanation.clues.iter().map(ToString::to_string).collect()
}

fn log(trace: &mut TraceBuilder, node: NodeId, text: &str, unusual: bool) -> u64 {
    trace.add(EventKind::Log { node, program: "".into(), text: text.into(), unusual })
}

fn entry(trace: &mut TraceBuilder, node: NodeId, (index, term): (u64, u64), digest: u64) -> u64 {
    trace.raft_event(node, RaftEvent::Append { index, term, kind: EntryKind::Command, digest })
}

/// Sends and delivers a message, makes its delivery the cause of what follows, and returns the send.
fn handle(trace: &mut TraceBuilder, (from, to): (NodeId, NodeId), summary: MessageSummary) -> u64 {
    let message = MessageId { from, to, number: trace.events.len() as u64 };
    let send = trace.add(EventKind::Send { message, summary, contents: None });
    let received = trace.receive(message, summary.kind);
    trace.because(received);
    send
}

/// Reports that `node` is stuck, and returns the explanation.
pub(crate) fn stuck(
    mut trace: TraceBuilder,
    kind: &str,
    node: NodeId,
    ops: &[OpId],
) -> Explanation {
    let found = Violation {
        at: trace.events.len() as u64 * 1_000_000,
        nodes: vec![node],
        ops: ops.into(),
        ..Violation::new(Signature::new("liveness", kind), "")
    };
    trace.add(EventKind::Violation { found: Box::new(found) });
    trace.verified()
}

/// Returns a run in which n1 serves a put, and after a crash of n2 refuses all puts.
/// The numbers are those of the last success, that crash, and a crash that comes too late to matter.
fn refusing_server() -> (TraceBuilder, [u64; 3]) {
    let mut trace = servers(3);
    trace.invoke(op(1), put("x"), 1);
    let served = trace.respond(op(1), 1, ReadPath::Log, 0);
    let cause = trace.crash(2, CrashKind::Kill);
    log(&mut trace, 1, "switching to read-only mode", true);
    log(&mut trace, 3, "WARN a line of another node", true);

    let mut late = 0;
    for number in 2..30 {
        trace.invoke(op(number), put("x"), 1);
        trace.add(EventKind::WireResponse {
            node: 1,
            id: op(number),
            text: "503 read-only".into(),
        });
        trace.reply(op(number), 1, ReplyKind::Refused);

        // A server responds in a single step.
        let [.., response, reply] = &mut trace.events[..] else { unreachable!() };
        response.at = reply.at;
        if number == 5 {
            late = trace.crash(3, CrashKind::Kill);
        }
    }
    (trace, [served, cause, late])
}

#[test]
fn stall_shows_the_end_of_progress_and_no_later_fault() {
    let (trace, [served, cause, late]) = refusing_server();
    let explanation = stuck(trace, "no-write", 1, &[op(29)]);
    let shown = steps(&explanation);
    assert_eq!([served, cause, late].map(|seq| shown.contains(&seq)), [true, true, false]);
    assert_eq!(marked(&explanation), None);

    let summary = explanation.summary(78, 6);
    assert!(summary.contains("op c1.1 returns ok from n1 (last progress)"), "{summary}");
    assert!(summary.contains("op c1.2: 503 read-only (first of 28)"), "{summary}");
    assert!(summary.contains("n1  logs: switching to read-only mode"), "{summary}");
    assert!(!explanation.render(None).contains("another node"));
}

#[test]
fn stall_shows_both_halves_of_the_exchange_and_their_states_before_the_onset() {
    let mut trace = TraceBuilder::cluster(3);
    trace.role(1, Role::Leader, 1);
    trace.raft_event(1, RaftEvent::Commit { index: 1 });
    trace.crash(2, CrashKind::Kill);
    for _ in 0..20 {
        trace.deliver((1, 3), MessageKind::Snapshot, 1, 1);
        trace.deliver((1, 3), MessageKind::Heartbeat, 1, 1);
        handle(
            &mut trace,
            (3, 1),
            MessageSummary::new(MessageKind::AppendResponse).with_reject(true),
        );
    }

    let explanation = stuck(trace, "no-progress", 1, &[]);
    let summary = explanation.summary(120, 5);
    let rows = Vec::from_iter(summary.lines().skip(1));
    let expected = ["n1  sends Snapshot to n3", "rejected (last of", "n1  leader", "n3  follower"];
    assert_eq!(rows.len(), expected.len(), "{summary}");
    assert!(rows.iter().zip(expected).all(|(row, text)| row.contains(text)), "{summary}");
}

#[test]
fn stall_of_a_new_member_begins_where_it_was_added() {
    for is_new in [true, false] {
        let mut trace = TraceBuilder::cluster(2);
        let elected = trace.role(1, Role::Leader, 1);
        if !is_new {
            trace.deliver((1, 2), MessageKind::Heartbeat, 1, 0);
        }
        for _ in 0..3000 {
            trace.add(EventKind::Timer { node: 1, timer: "tick".into() });
        }
        let changes = vec![ConfChange::AddVoter(2)];
        let admin =
            Box::new(AdminRequest::Reconfigure { changes, transition: ConfTransition::Auto });
        let added = trace.add(EventKind::AdminInvoke { id: OpId { client: 0, number: 1 }, admin });

        let shown = steps(&stuck(trace, "not-converged", 2, &[]));
        assert_eq!([added, elected].map(|seq| shown.contains(&seq)), [is_new, !is_new]);
    }
}

#[test]
fn summary_fits_into_any_number_of_lines() {
    let explanation = stuck(refusing_server().0, "no-write", 1, &[op(29)]);
    for max_lines in 0..20 {
        let summary = explanation.summary(60, max_lines);
        assert!(summary.lines().count() <= max_lines, "{summary}");
        assert!(summary.lines().all(|line| line.len() <= 60), "{summary}");
        assert_eq!(summary.contains("progress"), max_lines >= 2, "{summary}");
    }
}

#[test]
fn requests_that_end_by_timeout_are_named_with_their_key() {
    for is_last_refused in [false, true] {
        let mut trace = servers(1);
        for number in 1..=3 {
            trace.invoke(op(number), Op::Get { key: "big".into() }, 1);
            if number == 3 && is_last_refused {
                trace.reply(op(number), 1, ReplyKind::Refused);
            }
            let outcome = Box::new(Outcome::Failed("timeout".into()));
            trace.add(EventKind::Return { node: 0, id: op(number), outcome });
        }

        let found = clues(&stuck(trace, "not-converged", 1, &[op(3)]));
        let timeouts =
            "n1 did not answer `get big` before its client's timeout (0.002s, 3 in a row).";
        assert_eq!(found, if is_last_refused { "" } else { timeouts });
    }
}

#[test]
fn leader_is_marked_for_a_lagging_follower_only_if_it_has_stopped_calling() {
    for keeps_calling in [false, true] {
        let mut trace = TraceBuilder::cluster(2);
        trace.role(1, Role::Leader, 1);
        trace.append(1, 1);
        let append = handle(&mut trace, (1, 2), MessageSummary::new(MessageKind::Append));

        let mut last = [append, 0];
        for term in 2..20 {
            if keeps_calling {
                last[0] = handle(&mut trace, (1, 2), MessageSummary::new(MessageKind::Heartbeat));
            }
            trace.role(2, Role::Candidate, term);
            last[1] = handle(&mut trace, (2, 1), MessageSummary::new(MessageKind::Vote));
        }

        let explanation = stuck(trace, "not-converged", 2, &[]);
        assert_eq!(marked(&explanation), (!keeps_calling).then_some(append));
        assert!(last.iter().all(|message| steps(&explanation).contains(message)));
    }
}

#[test]
fn leader_is_not_marked_for_acknowledgments_that_it_never_received() {
    for is_delivered in [true, false] {
        let mut trace = TraceBuilder::cluster(2);
        trace.role(1, Role::Leader, 1);
        trace.deliver((2, 1), MessageKind::AppendResponse, 1, 0);
        for node in [1, 2] {
            trace.append(node, 1);
            trace.persisted(node, 1, 1);
        }
        for _ in 0..20 {
            trace.deliver((1, 2), MessageKind::Append, 1, 0);
            let response = trace.send((2, 1), MessageKind::AppendResponse, 1, 1);
            if is_delivered {
                trace.receive(response, MessageKind::AppendResponse);
            }
        }
        assert_eq!(marked(&stuck(trace, "no-commit", 1, &[])).is_some(), is_delivered);
    }
}

#[test]
fn minority_is_only_marked_if_it_has_applied_the_same_entry() {
    for (term, is_marked) in [(1, true), (2, false)] {
        let mut trace = TraceBuilder::cluster(3);
        let reports = [(1, 1, 5), (2, 1, 5), (3, term, 9)].map(|(node, term, digest)| {
            trace.raft_event(
                node,
                RaftEvent::Apply { index: 1, term: Some(term), digest: Some(digest) },
            )
        });
        trace.violation("state-machine-safety", "apply-mismatch", &reports[1..], &[]);
        assert_eq!(marked(&trace.verified()), is_marked.then_some(reports[2]));
    }
}

#[test]
fn silent_node_of_a_cluster_without_a_leader_is_named_but_not_marked() {
    let mut trace = TraceBuilder::cluster(2);
    for _ in 0..20 {
        handle(&mut trace, (1, 2), MessageSummary::new(MessageKind::Vote));
    }
    let explanation = stuck(trace, "no-leader", 1, &[]);
    assert!(clues(&explanation).starts_with("n2 is running and has received 20 messages"));
    assert_eq!(marked(&explanation), None);
}

#[test]
fn commit_without_a_quorum_marks_whoever_deviated() {
    for (acknowledged, is_follower_marked) in
        [(Some(1), Some(true)), (Some(0), Some(false)), (None, None)]
    {
        let mut trace = TraceBuilder::cluster(3);
        trace.role(1, Role::Leader, 1);
        trace.append(1, 1);
        trace.append(2, 1);
        let response = trace.events.len() as u64;
        if let Some(index) = acknowledged {
            trace.deliver((2, 1), MessageKind::AppendResponse, 1, index);
        }
        let commit = trace.raft_event(1, RaftEvent::Commit { index: 1 });
        trace.violation("commit-quorum", "not-durable", &[commit], &[]);

        let expected =
            is_follower_marked.map(|is_follower| if is_follower { response } else { commit });
        assert_eq!(marked(&trace.verified()), expected, "{acknowledged:?}");
    }
}

#[test]
fn opaque_message_before_a_commit_names_its_sender_if_that_has_not_persisted_the_entry() {
    for is_persisted in [false, true] {
        let mut trace = TraceBuilder::cluster(5);
        trace.role(1, Role::Leader, 1);
        trace.append(1, 1);
        trace.append(2, 1);
        if is_persisted {
            trace.persisted(2, 1, 1);
        }
        handle(&mut trace, (2, 1), MessageSummary::new(MessageKind::Other));
        let commit = trace.raft_event(1, RaftEvent::Commit { index: 1 });
        trace.violation("commit-quorum", "not-durable", &[commit], &[]);

        let explanation = trace.verified();
        let is_named = clues(&explanation).starts_with("n2 had appended entry 1, but not");
        assert_eq!((is_named, marked(&explanation)), (!is_persisted, None));
    }
}

#[test]
fn opaque_message_before_an_election_names_its_sender_if_that_has_not_persisted_its_vote() {
    for vote in [0, 1] {
        let mut trace = TraceBuilder::cluster(5);
        trace.add(EventKind::Phase { name: squall_trace::Phase::DurabilityCheck });
        trace.raft_event(2, RaftEvent::Persisted { term: 1, vote, commit: 0, last_index: 0 });
        handle(&mut trace, (2, 1), MessageSummary::new(MessageKind::Other));
        let elected = trace.role(1, Role::Leader, 1);
        trace.violation("election-quorum", "not-durable", &[0, elected], &[]);

        let claims = Vec::from_iter(trace.verified().clues.iter().map(|fact| fact.claim.name()));
        assert_eq!(claims, if vote == 0 { vec!["SentBeforeVoting"] } else { vec![] });
    }
}

#[test]
fn changed_state_only_explains_a_violation_that_depends_on_it() {
    for (check, second_term, is_blamed) in [
        ("state-machine-safety", 1, true),
        ("state-machine-safety", 2, false),
        ("log-persistence", 1, false),
    ] {
        let mut trace = TraceBuilder::cluster(1);
        let reports = [(1, 5), (second_term, 9)].map(|(term, digest)| {
            entry(&mut trace, 1, (1, term), 7);
            trace.raft_event(1, RaftEvent::Apply { index: 1, term: None, digest: Some(digest) })
        });
        let last = if check == "log-persistence" { trace.recovered(1, 1, 0) } else { reports[1] };
        trace.violation(check, "broken", &[reports[0], last], &[]);

        let found = clues(&trace.verified());
        assert_eq!(found.contains("reported a state"), is_blamed, "{check}: {found}");
    }
}

#[test]
fn stall_shows_how_far_the_first_unserved_write_got() {
    let mut trace = TraceBuilder::cluster(1);
    trace.invoke(op(1), put("x"), 1);
    entry(&mut trace, 1, (1, 1), 7);
    let applied = trace.raft_event(1, RaftEvent::Apply { index: 1, term: Some(1), digest: None });
    trace.reply(op(1), 1, ReplyKind::Refused);
    assert!(steps(&stuck(trace, "no-write", 1, &[op(1)])).contains(&applied));
}

#[test]
fn log_line_keeps_its_message_but_not_its_date_and_time() {
    for (line, shown) in [
        (
            r#"{"level":"error","ts":7.5,"msg":"no wal","error":"EIO","id":3,"stacktrace":"main"}"#,
            "logs: error no wal id=3 error=EIO\n",
        ),
        (r#"{"event":"no wal"}"#, r#"logs: {"event":"no wal"}"#),
        ("2027/01/01 00:00:03.5 n3 is gone", "logs: n3 is gone"),
        ("[2027-01-01T00:00:03Z] 10.0.0.1:80 refused", "logs: 10.0.0.1:80 refused"),
        ("applied(59) is out of range", "logs: applied(59) is out of range"),
    ] {
        let mut trace = servers(1);
        log(&mut trace, 1, line, true);
        trace.add(EventKind::Halt { node: 1, reason: HaltReason::Corrupt, detail: "".into() });
        let text = trace.explain(&[]).render(None);
        assert!(text.contains(shown), "{text}");
    }
}

#[test]
fn diverged_logs_mark_a_follower_only_if_the_message_revealed_the_mismatch() {
    for (claimed_term, is_marked) in [(2, true), (1, false)] {
        let mut trace = TraceBuilder::cluster(2);
        entry(&mut trace, 2, (1, 1), 7);
        entry(&mut trace, 1, (1, 2), 8);
        let original = entry(&mut trace, 1, (2, 2), 9);
        let append = MessageSummary::new(MessageKind::Append).with_index(1);
        handle(&mut trace, (1, 2), append.with_log_term(claimed_term));
        let copy = entry(&mut trace, 2, (2, 2), 9);
        trace.violation("log-matching", "diverged", &[original, copy], &[]);
        assert_eq!(marked(&trace.verified()), is_marked.then_some(copy));
    }
}

#[test]
fn acknowledgment_of_a_replaced_entry_is_marked_unless_the_command_is_the_same() {
    for (digest, is_marked) in [(8, true), (7, false)] {
        let mut trace = TraceBuilder::cluster(2);
        trace.invoke(op(1), put("x"), 1);
        let written = entry(&mut trace, 1, (1, 1), 7);
        let timer = trace.add(EventKind::Timer { node: 2, timer: "tick".into() });
        trace.because(timer);
        handle(&mut trace, (2, 1), MessageSummary::new(MessageKind::Append));
        let removed = trace.raft_event(1, RaftEvent::Truncate { from: 1 });
        entry(&mut trace, 1, (1, 6), digest);
        trace.respond(op(1), 1, ReadPath::Log, 1);

        let explanation = trace.explain(&[op(1)]);
        let claim = "n1 acknowledged op c1.1 at index 1, after it had replaced that entry with one of term 6.";
        assert_eq!(clues(&explanation), if is_marked { claim } else { "" });
        assert!([written, removed].iter().all(|step| steps(&explanation).contains(step)));
    }
}

#[test]
fn value_in_two_applied_entries_is_shown_with_both() {
    let mut trace = TraceBuilder::cluster(1);
    trace.invoke(op(1), put("x"), 1);
    let original = entry(&mut trace, 1, (1, 1), 7);
    let timer = trace.add(EventKind::Timer { node: 1, timer: "retry".into() });
    trace.because(timer);
    entry(&mut trace, 1, (2, 1), 8);
    let copy = entry(&mut trace, 1, (3, 1), 7);
    for index in 1..=3 {
        trace.raft_event(1, RaftEvent::Apply { index, term: Some(1), digest: None });
    }
    trace.respond(op(1), 1, ReadPath::Log, 1);

    // An ordinary retry looks the same, so this is no clue.
    let explanation = trace.explain(&[op(1)]);
    assert_eq!(clues(&explanation), "");
    assert!([original, copy].iter().all(|entry| steps(&explanation).contains(entry)));
}

#[test]
fn writes_to_the_key_between_two_reads_are_listed_and_none_is_followed() {
    let mut trace = TraceBuilder::cluster(1);
    let write = |trace: &mut TraceBuilder, number, key| {
        let invoked = trace.events.len() as u64;
        trace.invoke(op(number), put(key), 1);
        let appended = entry(trace, 1, (number, 1), number);
        trace.respond(op(number), 1, ReadPath::Log, 0);
        [invoked, appended]
    };
    let read = |trace: &mut TraceBuilder, number| {
        trace.invoke(op(number), Op::Get { key: "x".into() }, 1);
        let reply = trace.reply(op(number), 1, ReplyKind::Ok);
        trace.because(reply);
        let output = squall_system::Output::Value(Some("1.1_".into()));
        let outcome = Box::new(Outcome::Ok { output, path: ReadPath::Log, index: 0 });
        trace.add(EventKind::Return { node: 1, id: op(number), outcome })
    };

    let earlier = write(&mut trace, 1, "x");
    let first = read(&mut trace, 2);
    let between = write(&mut trace, 3, "x");
    let other_key = write(&mut trace, 4, "y");
    let second = read(&mut trace, 5);

    trace.violation("linearizable", "non-monotonic-reads", &[first, second], &[op(2), op(5)]);
    if let Some(EventKind::Violation { found }) = trace.events.last_mut().map(|last| &mut last.kind)
    {
        found.key = Some("x".into());
        // The proof also needs a write, which the message doesn't name.
        found.ops.insert(1, op(3));
    }

    let shown = steps(&trace.verified());
    let are_shown = [earlier, between, other_key].map(|seqs| seqs.map(|seq| shown.contains(&seq)));
    assert_eq!(are_shown, [[false, false], [true, false], [false, false]]);
}

#[test]
fn only_the_latest_change_of_a_node_before_the_cited_events_is_shown() {
    let mut trace = TraceBuilder::cluster(2);
    let older = trace.role(1, Role::Leader, 1);
    let transfer = trace.raft_event(1, RaftEvent::Transfer { to: 2 });
    let elected = trace.role(2, Role::Leader, 2);
    let read = trace.raft_event(1, RaftEvent::Read { request: 1, path: ReadPath::Lease, index: 0 });
    trace.violation("lease", "deposed", &[elected, read], &[]);

    let shown = steps(&trace.verified());
    assert_eq!([older, transfer].map(|seq| shown.contains(&seq)), [false, true]);
}

#[test]
fn partition_is_only_shown_for_a_node_that_it_cuts_off() {
    for isolated in [1, 3] {
        let mut trace = TraceBuilder::cluster(3);
        let peers = (1..=3).filter(|peer| *peer != isolated);
        let links = peers.flat_map(|peer| [(isolated, peer), (peer, isolated)]).collect();
        let detail = Box::new(FaultDetail { links, ..FaultDetail::default() });

        trace.invoke(op(1), put("x"), 1);
        let fault = trace.add(EventKind::FaultStart {
            fault: FaultId::numbered(1),
            kind: FaultKind::Partition,
            detail,
        });
        let timer = trace.add(EventKind::Timer { node: 1, timer: "tick".into() });
        trace.because(timer);
        trace.respond(op(1), 1, ReadPath::Log, 0);

        assert_eq!(steps(&trace.explain(&[op(1)])).contains(&fault), isolated == 1);
    }
}

#[test]
fn value_is_followed_through_the_files_of_a_server() {
    let script = "create:wal sync-dir: put store:wal sync:wal ok write:other create:wal kill";
    let explanation = lost_write(servers(1), script);
    let text = explanation.summary(78, 20);
    let (_, later) = text.split_once("with the value of op c1.1").expect("the copy is shown");
    assert!(later.contains("disk create wal") && later.contains("n1  crashes"), "{text}");
    assert!(!text.contains("other") && marked(&explanation).is_none(), "{text}");
}

#[test]
fn server_that_may_have_relayed_a_wrong_answer_is_not_marked() {
    for has_heard_from_peer in [false, true] {
        let mut trace = servers(2);
        trace.invoke(op(1), put("y"), 1);
        trace.invoke(op(2), Op::Get { key: "x".into() }, 1);
        if has_heard_from_peer {
            trace.deliver((2, 1), MessageKind::Other, 0, 0);
        }
        let reply = trace.reply(op(2), 1, ReplyKind::Ok);
        trace.because(reply);
        let output = squall_system::Output::Value(Some("1.1_".into()));
        let outcome = Box::new(Outcome::Ok { output, path: ReadPath::Log, index: 0 });
        trace.add(EventKind::Return { node: 1, id: op(2), outcome });
        assert_eq!(marked(&trace.explain(&[op(2)])), (!has_heard_from_peer).then_some(reply));
    }
}

#[test]
fn file_that_an_exit_names_is_shown_with_its_history() {
    let mut trace = TraceBuilder::cluster(1);
    let removed = trace.disk(1, EffectKind::Remove, "snap/7.snap");
    let unrelated = trace.disk(1, EffectKind::Remove, "snap/6.snap");
    let detail = "snap/7.snap is missing".into();
    trace.add(EventKind::Halt { node: 1, reason: HaltReason::Corrupt, detail });

    let shown = steps(&trace.explain(&[]));
    assert!(shown.contains(&removed) && !shown.contains(&unrelated), "{shown:?}");
}

#[test]
fn log_records_add_the_lines_of_the_suspect_and_the_stacks() {
    let (mut trace, [served, ..]) = refusing_server();
    trace.violation("liveness", "no-write", &[], &[op(29)]);
    let record = |node, target: &str, message: &str| LogRecord {
        turn: Turn { node, at: served * 1_000_000, events: served + 1 },
        level: Level::Info,
        target: target.to_owned(),
        message: message.to_owned(),
    };
    let logs = [
        record(1, "raft", "dropping the proposal"),
        record(3, "raft", "all is well"),
        record(3, STACKS_TARGET, "4 in main.put [sync.Mutex.Lock]"),
    ];

    let explanation = explain_failure(&trace.events, &ExplainTarget::Violation(None)).unwrap();
    let explanation = explanation.with_logs(&logs);
    assert!(explanation.summary(78, 10).contains("4 in main.put"));

    let text = explanation.render(None);
    let mut lines = text.lines().skip_while(|line| !line.contains("(last progress)"));
    assert!(lines.nth(1).unwrap().ends_with("n1  logs: dropping the proposal"), "{text}");
    assert!(text.contains("Stacks at the deadline:\n  n3  4 in main.put"), "{text}");
    assert!(!text.contains("all is well"), "{text}");
}
