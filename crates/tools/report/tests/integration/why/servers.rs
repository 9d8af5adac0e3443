//! Tests of the explanations for systems that report no Raft events, such as servers.

use squall_history::{OpId, Outcome};
use squall_report::why::Explanation;
use squall_system::{DiskFault, EffectKind, HaltReason, Op, Output, RaftEvent, ReadPath, Role};
use squall_trace::{
    CrashKind, EventKind, FaultId, FaultKind, ReplyKind, Signature, SystemContract, Violation,
};

use crate::why::builder::TraceBuilder;
use crate::why::views::stuck;

const WRITE: OpId = OpId { client: 1, number: 1 };
const READ: OpId = OpId { client: 1, number: 2 };
const OTHER: OpId = OpId { client: 2, number: 1 };

pub(crate) fn servers(count: u64) -> TraceBuilder {
    let mut trace = TraceBuilder::default();
    let contract = Box::new(SystemContract { has_operator: true, ..SystemContract::default() });
    trace.add(EventKind::Contract { contract });
    for node in 1..=count {
        trace.start(node, 0);
    }
    trace
}

fn claims(explanation: &Explanation) -> Vec<&'static str> {
    explanation.clues.iter().map(|fact| fact.claim.name()).collect()
}

/// Runs a script with one step for each word, and explains why the read that follows it has missed
/// the write. `put` invokes the write, `ok` acknowledges it, and the other words act on n1's disk.
pub(crate) fn lost_write(mut trace: TraceBuilder, script: &str) -> Explanation {
    let mut written = 0;
    let mut sync_start = 0;
    for step in script.split_whitespace() {
        let (verb, path) = step.split_once(':').unwrap_or((step, ""));
        match verb {
            "put" => trace.invoke(WRITE, Op::Put { key: "x".into(), value: "1.1_".into() }, 1),
            "put-other" => {
                trace.invoke(OTHER, Op::Put { key: "y".into(), value: "2.1_".into() }, 1)
            }
            "store" => trace.write_value(1, path, WRITE),
            "store-other" => trace.write_value(1, path, OTHER),
            "replicate-other" => {
                trace.write_value(2, path, OTHER);
                trace.write_value(3, path, OTHER)
            }
            "ok" => {
                // Time has passed, so the reply is not an immediate one.
                let timer = trace.add(EventKind::Timer { node: 1, timer: "wake".into() });
                trace.because(timer);
                written = trace.respond(WRITE, 1, ReadPath::Log, 0);
                written
            }
            "create" => trace.disk(1, EffectKind::Create, path),
            "write" => trace.disk(1, EffectKind::Write, path),
            "rename" => trace.disk(1, EffectKind::Rename, path),
            "begin-sync" => {
                sync_start = trace.add(EventKind::SyncStart { node: 1, path: path.into() });
                sync_start
            }
            "end-sync" => {
                trace.because(sync_start);
                trace.disk(1, EffectKind::Sync, path)
            }
            "sync" => trace.disk(1, EffectKind::Sync, path),
            "fail-sync" => trace.failed(1, EffectKind::Sync, path),
            "drop" => {
                trace.disk_fault(1, DiskFault::SyncDrops);
                trace.failed(1, EffectKind::Sync, "wal/1.wal")
            }
            "sync-dir" => trace.disk(1, EffectKind::SyncDir, path),
            "commit" => trace.raft_event(1, RaftEvent::Commit { index: 4 }),
            "rot" => trace.disk_fault(1, DiskFault::BitRot),
            "read-rot" => trace.add(EventKind::DamageRead {
                node: 1,
                path: "wal/1.wal".into(),
                mapped: false,
            }),
            "power" | "kill" => {
                trace.crash(1, if verb == "kill" { CrashKind::Kill } else { CrashKind::Power });
                trace.start(1, 1)
            }
            _ => panic!("unknown step {step}"),
        };
    }
    trace.invoke(READ, Op::Get { key: "x".into() }, 1);
    trace.add(EventKind::WireRequest { node: 1, id: READ, text: "GET /x".into() });
    let text = format!("404 {} not found", "padding ".repeat(40));
    trace.add(EventKind::WireResponse { node: 1, id: READ, text: text.into() });
    let missed = trace.respond(READ, 1, ReadPath::Log, 0);
    trace.add(EventKind::WireResponse { node: 2, id: READ, text: "503 too late".into() });
    trace.violation("linearizable", "stale-read", &[written, missed], &[WRITE, READ]);
    trace.verified()
}

#[test]
fn missing_sync_is_distinguished_from_a_reply_that_overtook_it() {
    for (script, claim) in [
        ("put store:wal ok power", "AnsweredWithoutSync"),
        ("put write:wal begin-sync:wal ok power", "AnsweredDuringSync"),
        ("put store:wal ok begin-sync:wal power", "AnsweredWithoutSync"),
        ("put begin-sync:wal store:wal end-sync:wal ok power", "AnsweredWithoutSync"),
        ("create:wal sync-dir: put store:wal begin-sync:wal end-sync:wal ok power", "StoredInTime"),
        ("put store:wal begin-sync:wal ok power", "AnsweredDuringSync"),
        ("put store:wal begin-sync:wal ok kill power power", "AnsweredDuringSync"),
        ("put store:wal begin-sync:wal fail-sync:wal ok power", "AnsweredAfterFailedSync"),
        ("put store:wal begin-sync:wal ok fail-sync:wal power", "AnsweredDuringSync"),
        ("put store:wal/1.wal drop sync:wal/1.wal ok power", "AnsweredAfterFailedSync"),
        ("create:d/wal put store:d/wal sync:d/wal ok power", "UnsyncedName"),
    ] {
        assert_eq!(claims(&lost_write(servers(1), script)), [claim], "{script}");
    }
}

#[test]
fn changes_that_the_write_did_not_depend_on_are_not_blamed() {
    for script in [
        "put store:wal ok kill",
        "put store:wal ok sync:wal power",
        "put write:wal fail-sync:wal sync:wal ok power",
        "write:index put write:wal sync:wal ok power",
        "put write:index write:wal sync:wal ok power",
        "put write:wal sync:wal write:wal begin-sync:wal ok power",
        "create:t/wal sync-dir:t rename:t>d sync-dir: put write:d/wal sync:d/wal ok power",
        "put write:wal sync:wal ok rot kill",
    ] {
        let script = format!("create:wal sync-dir: {script}");
        let explanation = lost_write(servers(1), &script);
        assert_eq!(claims(&explanation), [""; 0], "{script}");
        assert!(explanation.summary(80, 40).contains("n1  crashes"), "{script}");
    }
}

#[test]
fn writes_that_lack_the_lost_value_are_ignored() {
    for (nodes, script, expected) in [
        (
            1,
            "store-other:wal sync:wal store:wal begin-sync:wal ok power",
            &["AnsweredDuringSync"][..],
        ),
        (1, "store:wal sync:wal store-other:wal ok power", &["StoredInTime"]),
        // The log may hold the value in another encoding.
        (1, "write:wal sync:wal store:db ok power", &[]),
    ] {
        let script = format!("create:wal create:db sync-dir: put-other put {script}");
        assert_eq!(claims(&lost_write(servers(nodes), &script)), expected, "{script}");
    }
}

#[test]
fn value_that_is_not_recognized_in_a_write_supports_no_claim() {
    for (nodes, script) in [
        (1, "ok kill"),
        (1, "store-other:wal write:wal sync:wal ok kill"),
        (1, "write:wal sync:wal write:db ok power"),
        (1, "create:d/pid write:d/pid sync:d/pid ok power"),
        (1, "write:wal sync:wal write:pid.tmp rename:pid.tmp>pid ok power"),
        (3, "replicate-other:wal store:wal sync:wal ok kill"),
    ] {
        let script = format!("create:wal sync-dir: put-other put {script}");
        let explanation = lost_write(servers(nodes), &script);
        assert_eq!(claims(&explanation), [""; 0], "{script}");
        assert!(explanation.summary(80, 7).contains("n1  crashes"), "{script}");
    }
}

#[test]
fn unexplained_read_is_shown_with_the_progress_of_its_node() {
    // A short summary needs that row more than the proof that the disk has the value.
    let summary = lost_write(servers(1), "put store:wal sync:wal ok commit").summary(80, 6);
    assert!(summary.contains("0.016s n1  replies in this state: running, commit 4"), "{summary}");
}

#[test]
fn short_timeline_does_not_prove_that_the_disk_is_innocent() {
    let script = "create:wal sync-dir: put store:wal sync:wal ok commit power";
    let explanation = lost_write(servers(1), script);
    assert_eq!(claims(&explanation), ["StoredInTime"]);

    let summary = explanation.summary(80, 8);
    assert!(summary.contains("n1  crashes") && !summary.contains("disk sync"), "{summary}");
    assert!(explanation.render(None).contains("disk sync"));
}

#[test]
fn summary_quotes_the_ends_of_the_decisive_exchange() {
    let explanation = lost_write(servers(1), "put write:wal ok power");
    let summary = explanation.summary(78, 40);
    let response = summary.lines().find(|line| line.contains("n1  response to op c1.2: 404 "));
    assert!(summary.contains("n1  request of op c1.2: GET /x\n"), "{summary}");
    assert!(response.is_some() && summary.ends_with("not found"), "{summary}");
    assert_eq!(explanation.render(None).matches("padding").count(), 40);
}

#[test]
fn large_value_in_a_response_is_shortened() {
    let mut trace = servers(1);
    trace.invoke(READ, Op::Get { key: "x".into() }, 1);
    let text = format!("200 value={};version=7", "~".repeat(2000));
    trace.add(EventKind::WireResponse { node: 1, id: READ, text: text.into() });
    let read = trace.respond(READ, 1, ReadPath::Log, 0);
    trace.violation("linearizable", "stale-read", &[read], &[READ]);

    let text = trace.verified().render(None);
    assert!(text.lines().all(|line| line.len() <= 80), "{text}");

    let text: String = text.split_whitespace().collect();
    assert!(text.contains("value=~") && text.contains("~;version=7"), "{text}");
    assert!(text.matches('~').count() < 500, "{text}");
}

#[test]
fn stale_read_from_a_replaced_leader_names_its_successor() {
    let mut trace = servers(3);
    trace.add(EventKind::Role { node: 1, role: Role::Leader, term: Some(2) });
    trace.add(EventKind::Role { node: 2, role: Role::Leader, term: Some(3) });
    assert_eq!(claims(&lost_write(trace, "put ok")), ["ServedAsOldLeader"]);
}

#[test]
fn read_without_a_current_leader_is_recognized_without_terms() {
    use Role::{Follower, Leader};
    for (roles, expected) in [
        (&[(3, Follower), (1, Leader), (2, Leader)][..], &["ServedAsOldLeader"][..]),
        (&[(3, Follower), (2, Leader), (1, Leader)], &[]),
        (&[(1, Leader), (2, Leader)], &[]),
        (&[(2, Leader), (2, Follower)], &[]),
    ] {
        let mut trace = servers(3);
        for &(node, role) in roles {
            trace.add(EventKind::Role { node, role, term: None });
        }
        assert_eq!(claims(&lost_write(trace, "put ok")), expected, "{roles:?}");
    }
}

#[test]
fn stale_read_from_a_node_that_has_applied_nothing_is_explained() {
    let mut trace = TraceBuilder::cluster(2);
    trace.invoke(WRITE, Op::Put { key: "x".into(), value: "1".into() }, 1);
    let committed = trace.raft_event(1, RaftEvent::Commit { index: 4 });
    trace.because(committed);
    trace.respond(WRITE, 1, ReadPath::Log, 4);
    trace.invoke(READ, Op::Get { key: "x".into() }, 2);
    trace.respond(READ, 2, ReadPath::Local, 0);
    assert_eq!(claims(&trace.explain(&[WRITE, READ])), ["ReadBeforeApplying"]);
}

fn exit(trace: &mut TraceBuilder, reason: HaltReason) -> u64 {
    trace.add(EventKind::Halt { node: 1, reason, detail: "state is empty".into() })
}

fn wait_a_second(trace: &mut TraceBuilder) {
    for _ in 0..1000 {
        trace.add(EventKind::Timer { node: 1, timer: "wake".into() });
    }
}

/// Returns the events of the timeline.
fn timeline(explanation: &Explanation) -> Vec<u64> {
    explanation.sections[0].facts.iter().map(|row| row.step).collect()
}

#[test]
fn failed_restart_lists_every_stop_with_its_last_changes_and_marks_none() {
    for exits in [true, false] {
        // This stop is followed by a start that succeeds.
        let mut trace = servers(1);
        let survived = trace.crash(1, CrashKind::Kill);
        trace.start(1, 1);
        trace.add(EventKind::Ready { node: 1 });
        wait_a_second(&mut trace);

        // Twelve more stops follow, and the last of them has touched no file.
        let routine = trace.disk(1, EffectKind::Write, "wal");
        let mut expected = Vec::new();
        for incarnation in 2..13 {
            expected.push(trace.disk(1, EffectKind::Write, "db.tmp"));
            expected.push(trace.disk(1, EffectKind::Rename, "db.tmp>db"));
            trace.disk(1, EffectKind::SyncDir, "");
            expected.push(trace.crash(1, CrashKind::Power));
            trace.start(1, incarnation);

            // The server listens before it reads its files.
            trace.add(EventKind::Ready { node: 1 });
        }
        expected.push(exit(&mut trace, HaltReason::Stopped));
        trace.start(1, 13);

        let explanation = if exits {
            expected.push(exit(&mut trace, HaltReason::Inconsistent));
            trace.explain(&[])
        } else {
            stuck(trace, "not-ready", 1, &[])
        };
        let shown = timeline(&explanation);
        assert_eq!(claims(&explanation), ["RestartFailed"]);
        assert!(expected.iter().all(|seq| shown.contains(seq)), "{expected:?} {shown:?}");
        assert!(!shown.contains(&routine) && explanation.clues[0].step > survived, "{shown:?}");
        assert!(explanation.to_json()["marked"].is_null());
    }
}

#[test]
fn exit_of_a_server_that_has_been_ready_again_is_no_failed_restart() {
    let mut trace = servers(1);
    trace.crash(1, CrashKind::Power);
    trace.start(1, 1);
    trace.add(EventKind::Ready { node: 1 });
    wait_a_second(&mut trace);
    let exit = exit(&mut trace, HaltReason::Inconsistent);

    let explanation = trace.explain(&[]);
    assert_eq!(claims(&explanation), [""; 0]);
    assert_eq!(explanation.to_json()["marked"], exit);
}

#[test]
fn stall_shows_the_disk_error_that_its_node_has_had() {
    let mut trace = servers(1);
    let error = trace.disk_fault(1, DiskFault::IoError);
    wait_a_second(&mut trace);

    assert!(timeline(&stuck(trace, "no-progress", 1, &[])).contains(&error));
}

#[test]
fn series_of_exits_gets_one_row() {
    let mut trace = servers(1);
    trace.crash(1, CrashKind::Kill);
    for incarnation in 1..=50 {
        trace.start(1, incarnation);
        exit(&mut trace, HaltReason::Declared);
    }

    let text = stuck(trace, "not-ready", 1, &[]).render(None);
    assert!(text.contains("(first of 50)") && text.lines().count() < 30, "{text}");
}

#[test]
fn failure_of_the_workload_violates_a_property_of_the_users_programs() {
    for (node, property) in [(0, "the user's programs"), (1, "no node panics")] {
        let mut trace = servers(1);
        let message = "a watch went back".into();
        let failed =
            trace.add(EventKind::AssertionFailed { node, name: "workload".into(), message });
        trace.violation("sut", "assertion", &[failed], &[]);
        assert!(trace.verified().property.is_some_and(|text| text.starts_with(property)));
    }
}

#[test]
fn failure_of_a_workload_shows_the_snapshot_of_the_node_that_it_names() {
    for workload in [0, squall_trace::WORKLOAD] {
        let mut trace = servers(4);
        trace.invoke(WRITE, Op::Get { key: "x".into() }, 4);
        trace.role(2, Role::Leader, 2);
        for node in [3, 4] {
            trace.raft_event(
                node,
                RaftEvent::SnapshotInstalled { index: 9, term: Some(2), digest: None },
            );
        }
        let message = "n4 has missed an event";
        let failure = EventKind::AssertionFailed {
            node: workload,
            name: "watch".into(),
            message: message.into(),
        };
        let core = vec![trace.add(failure)];
        let found =
            Violation { core, ..Violation::new(Signature::new("sut", "assertion"), message) };
        trace.add(EventKind::Violation { found: found.into() });

        let text = trace.verified().render(None);
        assert!(text.contains("n4  installs") && !text.contains("n3  "), "{text}");
        assert!(!text.contains("leader"), "{text}");
    }
}

#[test]
fn power_failure_names_the_files_that_were_unsynced() {
    let mut trace = servers(1);
    for (act, path) in
        [(EffectKind::Write, "snapshot"), (EffectKind::Write, "wal"), (EffectKind::Sync, "wal")]
    {
        trace.disk(1, act, path);
    }
    let crash = trace.crash(1, CrashKind::Power);
    trace.violation("sut", "halt", &[crash], &[]);

    let text = trace.verified().render(None);
    assert!(text.contains("unsynced: snapshot\n"), "{text}");
}

#[test]
fn failed_read_precedes_the_crash_report_that_it_has_caused() {
    let mut trace = servers(1);
    let text = "panic: cannot read the log".into();
    let line = trace.add(EventKind::Log { node: 1, program: "".into(), text, unusual: true });
    let read = trace.disk_fault(1, DiskFault::IoError);
    trace.events[line as usize].at = trace.events[read as usize].at;
    let exit =
        trace.add(EventKind::Halt { node: 1, reason: HaltReason::Exited, detail: "".into() });
    trace.violation("sut", "halt", &[exit], &[]);

    let steps = Vec::from_iter(trace.verified().sections[0].facts.iter().map(|fact| fact.step));
    assert!(steps.ends_with(&[read, line, exit]), "{steps:?}");
}

#[test]
fn node_that_is_not_ready_is_shown_with_its_last_response() {
    let mut trace = servers(2);
    trace.crash(1, CrashKind::Kill);
    trace.start(1, 1);
    let start = |about| EventKind::ProgramStart { program: "ready".into(), about };
    for (node, detail) in [(1, "503 starting"), (1, "500 no active node"), (2, "503 sealed")] {
        trace.add(start(node));
        trace.add(EventKind::ProgramExit {
            node: 0,
            program: "ready".into(),
            succeeded: false,
            summary: "".into(),
            detail: detail.into(),
            remarks: Vec::new(),
        });
    }

    let pending = trace.add(start(1));
    let found = Violation::new(Signature::new("liveness", "not-ready"), "n1 is not ready");
    let found = Violation { at: pending * 1_000_000, nodes: vec![1], ..found };
    trace.add(EventKind::Violation { found: Box::new(found) });

    let text = trace.verified().summary(80, 8);
    assert!(text.contains("ready fails: 500 no active node"), "{text}");
    assert!(!text.contains("503"), "{text}");
}

#[test]
fn exit_during_recovery_shows_a_thread_that_was_stalled_at_the_crash() {
    for has_resumed in [false, true] {
        let mut trace = servers(1);
        trace.add(EventKind::Ready { node: 1 });
        trace.add(EventKind::ThreadStall {
            node: 1,
            fault: FaultId::numbered(1),
            thread: 7,
            call: "openat".into(),
            path: "epoch.tmp".into(),
        });
        if has_resumed {
            trace.add(EventKind::FaultEnd {
                fault: FaultId::numbered(1),
                kind: FaultKind::ThreadStall,
            });
        }

        trace.crash(1, CrashKind::Kill);
        trace.start(1, 1);
        let detail = "the epoch is empty".into();
        trace.add(EventKind::Halt { node: 1, reason: HaltReason::Inconsistent, detail });

        assert_eq!(trace.explain(&[]).summary(80, 9).contains("epoch.tmp"), !has_resumed);
    }
}

#[test]
fn start_that_fails_after_an_io_error_is_shown_with_that_error() {
    let mut trace = servers(1);
    trace.crash(1, CrashKind::Kill);
    trace.start(1, 1);
    let error = trace.disk_fault(1, DiskFault::IoError);
    exit(&mut trace, HaltReason::Inconsistent);
    assert!(timeline(&trace.explain(&[])).contains(&error));
}

#[test]
fn tiers_are_named() {
    let mut trace = servers(2);
    trace.add(EventKind::Launch {
        node: 2,
        tier: "proxy".into(),
        release: "".into(),
        command: Default::default(),
        environment: Default::default(),
        dumps_stacks: false,
    });
    let explanation = format!("{:?}", lost_write(trace, "put ok"));
    assert!(explanation.contains("Tiers: proxy {n2}."), "{explanation}");
}

/// Returns the claims about a read of `2.1_` from `x`, after a put of `value` to `key`.
fn unexpected_read(key: &'static str, value: &'static str) -> Vec<&'static str> {
    let mut trace = servers(1);
    trace.invoke(OTHER, Op::Put { key: key.into(), value: value.into() }, 1);
    trace.invoke(READ, Op::Get { key: "x".into() }, 1);
    let reply = trace.reply(READ, 1, ReplyKind::Ok);
    trace.because(reply);

    let output = Output::Value(Some("2.1_".into()));
    let outcome = Box::new(Outcome::Ok { output, path: ReadPath::Log, index: 0 });
    trace.add(EventKind::Return { node: 1, id: READ, outcome });
    claims(&trace.explain(&[READ]))
}

#[test]
fn unexpected_value_is_traced_to_its_write() {
    assert_eq!(unexpected_read("y", "2.1_"), ["ValueOfOtherKey"]);
    assert_eq!(unexpected_read("x", "2.1_~3b"), ["AlteredValue"]);
    assert!(unexpected_read("x", "2.1_").is_empty());
}

#[test]
fn response_to_an_abandoned_attempt_is_not_quoted() {
    let summary = lost_write(servers(2), "put ok").summary(80, 40);
    assert!(summary.contains("404") && !summary.contains("too late"), "{summary}");
}
