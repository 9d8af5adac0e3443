//! Tests of the explanations for systems that report no Raft events, such as servers.

use squall_history::{OpId, Outcome};
use squall_report::why::Explanation;
use squall_system::{DiskFault, EffectKind, HaltReason, Op, Output, RaftEvent, ReadPath, Role};
use squall_trace::{
    CrashKind, EventKind, FaultDetail, FaultKind, Phase, ReplyKind, Signature, SystemContract,
    Violation,
};

use crate::why::builder::TraceBuilder;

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
            "begin-sync" => trace.add(EventKind::SyncStart { node: 1, path: path.into() }),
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
        ("put write:wal ok power", "AnsweredWithoutSync"),
        ("put write:wal ok begin-sync:wal power", "AnsweredWithoutSync"),
        ("put write:wal begin-sync:wal ok power", "AnsweredDuringSync"),
        ("put write:wal begin-sync:wal ok kill power power", "AnsweredDuringSync"),
        ("put write:wal begin-sync:wal fail-sync:wal ok power", "AnsweredAfterFailedSync"),
        ("put write:wal begin-sync:wal ok fail-sync:wal power", "AnsweredDuringSync"),
        ("put write:wal/1.wal drop sync:wal/1.wal ok power", "AnsweredAfterFailedSync"),
        ("put ok kill", "AnsweredBeforeWriting"),
        ("create:d/wal put write:d/wal sync:d/wal ok power", "UnsyncedName"),
    ] {
        assert_eq!(claims(&lost_write(servers(1), script)), [claim], "{script}");
    }
}

#[test]
fn changes_that_the_write_did_not_depend_on_are_not_blamed() {
    for script in [
        "put write:wal ok kill",
        "put write:wal ok sync:wal power",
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
        (1, "store-other:wal sync:wal ok kill", &["AnsweredBeforeWriting"]),
        (1, "store:wal sync:wal store-other:wal ok power", &["StoredInTime"]),
        (3, "replicate-other:wal store:wal sync:wal ok kill", &["AnsweredBeforeReplicating"]),
        // The other nodes may not be members yet.
        (3, "store:wal sync:wal ok kill", &[]),
        // The log may hold the value in another encoding.
        (1, "write:wal sync:wal store:db ok power", &[]),
    ] {
        let script = format!("create:wal create:db sync-dir: put-other put {script}");
        assert_eq!(claims(&lost_write(servers(nodes), &script)), expected, "{script}");
    }
}

#[test]
fn unexplained_read_is_shown_with_the_progress_of_its_node() {
    let summary = lost_write(servers(1), "put write:wal ok commit").summary(80, 40);
    assert!(summary.contains("n1  running, commit 4"), "{summary}");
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

#[test]
fn exit_during_recovery_is_traced_to_the_crash_but_not_to_unsynced_files() {
    for (was_ready, is_ready_again, expected) in [
        (false, false, &["FirstStartInterrupted"][..]),
        (true, false, &["NeverRecovered"]),
        (true, true, &[]),
    ] {
        let mut trace = servers(1);
        if was_ready {
            trace.add(EventKind::Ready { node: 1 });
        }
        trace.disk(1, EffectKind::Write, "db");
        trace.disk(1, EffectKind::Write, "wal");
        trace.crash(1, CrashKind::Power);
        trace.start(1, 1);
        if is_ready_again {
            trace.add(EventKind::Ready { node: 1 });
        }
        let detail = "index out of range".into();
        trace.add(EventKind::Halt { node: 1, reason: HaltReason::Inconsistent, detail });
        assert_eq!(claims(&trace.explain(&[])), expected);
    }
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
        let stall = trace.add(EventKind::ThreadStall {
            node: 1,
            fault: 1,
            thread: 7,
            call: "openat".into(),
            path: "epoch.tmp".into(),
        });
        if has_resumed {
            trace.add(EventKind::FaultEnd { fault: 1, kind: FaultKind::ThreadStall });
        }

        trace.crash(1, CrashKind::Kill);
        trace.start(1, 1);
        let detail = "the epoch is empty".into();
        trace.add(EventKind::Halt { node: 1, reason: HaltReason::Inconsistent, detail });

        assert_eq!(trace.explain(&[]).clues[0].evidence.contains(&stall), !has_resumed);
    }
}

#[test]
fn exit_during_recovery_names_the_only_file_that_the_crash_can_have_damaged() {
    let mut trace = servers(1);
    trace.disk(1, EffectKind::Write, "db");
    trace.disk(1, EffectKind::Write, "wal");
    trace.disk(1, EffectKind::Sync, "wal");
    trace.crash(1, CrashKind::Power);
    trace.start(1, 1);
    let detail = "invalid page".into();
    trace.add(EventKind::Halt { node: 1, reason: HaltReason::Inconsistent, detail });
    let explanation = trace.explain(&[]);
    assert_eq!(claims(&explanation), ["FirstStartInterrupted", "OnlyDamagedFile"]);
    assert!(explanation.summary(200, 40).contains("only `db` had"));
}

#[test]
fn exit_during_recovery_is_traced_to_an_append_that_follows_a_failed_one() {
    for (is_repaired, expected) in
        [(false, &["AppendedAfterError", "NeverRecovered"][..]), (true, &["NeverRecovered"])]
    {
        let mut trace = servers(1);
        trace.add(EventKind::Ready { node: 1 });
        trace.failed(1, EffectKind::Append, "wal");
        if is_repaired {
            trace.disk(1, EffectKind::Truncate, "wal");
        }
        trace.disk(1, EffectKind::Append, "wal");
        trace.crash(1, CrashKind::Kill);
        trace.start(1, 1);
        let detail = "unexpected index".into();
        trace.add(EventKind::Halt { node: 1, reason: HaltReason::Inconsistent, detail });
        assert_eq!(claims(&trace.explain(&[])), expected);
    }
}

#[test]
fn exit_during_recovery_is_traced_to_the_last_crash_before_the_start_that_fails() {
    let mut trace = servers(1);
    trace.crash(1, CrashKind::Kill);
    trace.start(1, 1);
    let fatal = trace.crash(1, CrashKind::Power);
    trace.start(1, 2);
    let detail = "not a member".into();
    trace.add(EventKind::Halt { node: 1, reason: HaltReason::Inconsistent, detail });
    let explanation = trace.explain(&[]);
    assert_eq!(claims(&explanation), ["FirstStartInterrupted"]);
    assert_eq!(explanation.clues[0].step, fatal);
}

#[test]
fn failed_start_is_traced_to_the_unsynced_file_that_the_log_complains_about() {
    for (line, expected) in [
        ("ERROR cannot parse /data/state/node-id: EOF", Some("FileNeverSynced")),
        ("ERROR bad checksum in state/wal", Some("FileTorn")),
        ("INFO opening state/wal", None),
        ("WARN repairing state/wal", None),
        ("ERROR the wal is broken", None),
        ("ERROR cannot parse state/meta.json", None),
    ] {
        let mut trace = servers(1);
        for path in ["state/wal", "state/meta.json"] {
            trace.disk(1, EffectKind::Write, path);
            trace.disk(1, EffectKind::Sync, path);
        }
        trace.disk(1, EffectKind::Write, "state/wal");
        trace.disk(1, EffectKind::Write, "state/node-id");
        trace.crash(1, CrashKind::Power);
        trace.start(1, 1);
        trace.add(EventKind::Log {
            node: 1,
            program: "".into(),
            text: line.into(),
            unusual: false,
        });
        let detail = "exit status 1".into();
        trace.add(EventKind::Halt { node: 1, reason: HaltReason::Inconsistent, detail });

        let expected: Vec<&str> = expected.into_iter().chain(["FirstStartInterrupted"]).collect();
        assert_eq!(claims(&trace.explain(&[])), expected, "{line}");
    }
}

#[test]
fn failed_start_is_not_blamed_on_another_file_than_the_one_that_its_exit_names() {
    for (last, name, expected) in [
        (EffectKind::Create, "meta.db", &["FileUnfinished", "FirstStartInterrupted"][..]),
        (EffectKind::Sync, "meta.db", &["FirstStartInterrupted"]),
        // This may be an empty directory, and the message may only use the same word.
        (EffectKind::Create, "snapshot", &["FirstStartInterrupted"]),
    ] {
        let mut trace = servers(1);
        trace.disk(1, EffectKind::Write, "wal");
        trace.disk(1, last, name);
        trace.crash(1, CrashKind::Power);
        trace.start(1, 1);
        let detail = format!("{name} is corrupt").into();
        trace.add(EventKind::Halt { node: 1, reason: HaltReason::Inconsistent, detail });
        assert_eq!(claims(&trace.explain(&[])), expected);
    }
}

#[test]
fn start_that_fails_after_an_io_error_is_not_blamed_on_an_earlier_crash() {
    for has_error in [true, false] {
        let mut trace = servers(1);
        trace.crash(1, CrashKind::Kill);
        trace.start(1, 1);
        if has_error {
            trace.disk_fault(1, DiskFault::IoError);
        }

        let detail = "invalid page".into();
        trace.add(EventKind::Halt { node: 1, reason: HaltReason::Inconsistent, detail });
        let explanation = trace.explain(&[]);
        assert_eq!(claims(&explanation).is_empty(), has_error);
        assert_eq!(explanation.render(None).contains("io-error"), has_error);
    }
}

#[test]
fn failed_start_is_not_blamed_on_a_directory() {
    let mut trace = servers(1);
    trace.disk(1, EffectKind::Create, "meta.d");
    trace.disk(1, EffectKind::Sync, "meta.d/id");
    trace.crash(1, CrashKind::Kill);
    trace.start(1, 1);

    let detail = "meta.d is corrupt".into();
    trace.add(EventKind::Halt { node: 1, reason: HaltReason::Inconsistent, detail });
    assert_eq!(claims(&trace.explain(&[])), ["FirstStartInterrupted"]);
}

#[test]
fn failed_shutdown_is_not_blamed_on_an_earlier_crash() {
    for (stopped, expected) in [(1, &[][..]), (2, &["FirstStartInterrupted"])] {
        let mut trace = servers(2);
        trace.crash(1, CrashKind::Kill);
        trace.start(1, 1);

        let nodes = [stopped].into_iter().collect();
        let detail = Box::new(FaultDetail::for_nodes(FaultDetail::GRACEFUL_STOP, nodes));
        trace.add(EventKind::FaultStart { fault: 1, kind: FaultKind::Crash, detail });
        let detail = "the join was canceled".into();
        trace.add(EventKind::Halt { node: 1, reason: HaltReason::Inconsistent, detail });
        assert_eq!(claims(&trace.explain(&[])), expected);
    }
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

#[test]
fn divergence_is_traced_to_the_write_that_a_replica_skipped() {
    for has_caught_up in [false, true] {
        let mut trace = servers(3);

        // An earlier entry only reaches the log of n3, which is normal.
        let uncommitted = OpId { client: 3, number: 1 };
        trace.invoke(uncommitted, Op::Put { key: "z".into(), value: "v".into() }, 3);
        trace.write_value(3, "wal", uncommitted);

        for (op, key, holders) in [(WRITE, "x", 1..=2), (OTHER, "y", 1..=3)] {
            trace.invoke(op, Op::Put { key: key.into(), value: "v".into() }, 1);
            (1..=3).for_each(|node| _ = trace.write_value(node, "wal", op));
            holders.for_each(|node| _ = trace.write_value(node, &format!("{node}.db"), op));
        }
        if has_caught_up {
            trace.write_value(3, "snapshot", WRITE);
        }

        let compared = trace.add(EventKind::Phase { name: Phase::FinalReads });
        let found = Violation::new(Signature::new("convergence", "diverged"), "n3 differs");
        let found =
            Violation { at: compared * 1_000_000, core: vec![compared], nodes: vec![3], ..found };
        trace.add(EventKind::Violation { found: Box::new(found) });

        let clues = trace.verified().clues;
        assert_eq!(clues.is_empty(), has_caught_up);
        for fact in clues {
            let expected = "op c1.1 was written to `1.db` on {n1 n2}, whereas {n3} skipped it";
            assert!(fact.to_string().contains(expected), "{fact}");
        }
    }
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
