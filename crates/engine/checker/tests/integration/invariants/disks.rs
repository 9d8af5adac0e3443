//! Tests for the checks on disk contents: `log-persistence` at each restart, and `durability` at the end
//! of a run.

use squall_history::linearizability::SearchLimits;
use squall_history::{History, OpId, Operation, Outcome};
use squall_system::{DiskFault, Op, Output, RaftEvent, ReadPath};
use squall_trace::{DiskContents, EventKind, FaultId, Phase, Verdict};

use super::run::Run;

/// Restarts n1 with a log that ends at `last_index`.
fn restart(run: &mut Run, last_index: u64) {
    run.crash(1).start(1).recover(1, 1, 0);
    for index in 1..=last_index {
        run.append(1, index, 1);
    }
    run.conf(1, 0, &[1, 2, 3], &[]);
}

fn three_entries(durable: u64) -> Run {
    let mut run = Run::new();
    run.append(1, 1, 1).append(1, 2, 1).append(1, 3, 1).sync(1, durable);
    run
}

#[test]
fn persisted_entries_survive_restart() {
    let mut run = three_entries(3);
    restart(&mut run, 3);
    run.assert_ok();
    let mut run = three_entries(3);
    restart(&mut run, 2);
    run.assert_violation("log-persistence/forgotten");
    // Entries that were never persisted may be lost.
    let mut run = three_entries(2);
    restart(&mut run, 2);
    restart(&mut run, 2);
    run.assert_ok();
    // Recovering an entry doesn't make it durable.
    let mut run = three_entries(2);
    restart(&mut run, 3);
    restart(&mut run, 2);
    run.assert_ok();
    // A truncated suffix may be gone before its replacement is persisted.
    let mut run = three_entries(3);
    run.report(1, RaftEvent::Truncate { from: 2 });
    restart(&mut run, 1);
    run.assert_ok();
    let mut run = three_entries(3);
    run.report(1, RaftEvent::Truncate { from: 2 });
    restart(&mut run, 0);
    run.assert_violation("log-persistence/forgotten");
    // A snapshot replaced the whole log.
    let mut run = three_entries(3);
    run.report(1, RaftEvent::SnapshotInstalled { index: 2, term: Some(1), digest: Some(5) });
    restart(&mut run, 2);
    run.assert_ok();
}

#[test]
fn recovered_entries_match_persisted_ones() {
    let changed = "log-persistence/changed";
    // Restarts n1 with recovered entries that have the given terms.
    let recovers = |run: &mut Run, terms: &[u64]| {
        run.crash(1).start(1).recover(1, 2, 0);
        for (index, &term) in (1..).zip(terms) {
            run.append(1, index, term);
        }
        run.conf(1, 0, &[1, 2, 3], &[]);
    };
    // The leader of term 2 replaced the last two entries.
    let replaced = |durable: u64| {
        let mut run = three_entries(3);
        run.report(1, RaftEvent::Truncate { from: 2 }).append(1, 2, 2).append(1, 3, 2);
        if durable > 1 {
            run.sync(1, durable);
        }
        run
    };
    let mut run = replaced(3);
    recovers(&mut run, &[1, 2, 2]);
    run.assert_ok();
    let mut run = replaced(3);
    recovers(&mut run, &[1, 1, 1]);
    run.assert_violation(changed);
    // The old suffix may reappear as long as the new one is not durable.
    let mut run = replaced(1);
    recovers(&mut run, &[1, 1, 1]);
    run.assert_ok();
    let mut run = replaced(2);
    recovers(&mut run, &[1, 2]);
    run.assert_ok();
    // An entry comes back with the same term but different content, which also violates log
    // matching.
    let mut run = three_entries(3);
    run.crash(1).start(1).recover(1, 1, 0).append_as(1, 1, 1, 7).append(1, 2, 1).append(1, 3, 1);
    run.assert_violations(&["log-persistence/changed", "log-matching/diverged"]);
    // An interrupted recovery must not make the checker forget the durable entries.
    let mut run = replaced(3);
    run.crash(1).start(1).recover(1, 2, 0).append(1, 1, 1);
    recovers(&mut run, &[1, 1, 1]);
    run.assert_violation(changed);
    // Power fails before an installed snapshot from a later term is durable. The old log may
    // reappear, but must still reach the snapshot's index.
    for (index, terms, is_right) in
        [(2, &[1, 1, 1][..], true), (3, &[1, 1, 1], true), (2, &[1], false)]
    {
        let mut run = three_entries(3);
        run.report(1, RaftEvent::SnapshotInstalled { index, term: Some(2), digest: Some(5) });
        recovers(&mut run, terms);
        if is_right { run.assert_ok() } else { run.assert_violation("log-persistence/forgotten") }
    }
    // The term of the entry just before the start of the log is checked too.
    let mut run = replaced(3);
    let predecessor = RaftEvent::Recovered {
        term: Some(2),
        vote: 0,
        commit: 3,
        first_index: 4,
        base_term: 1,
        snapshot_index: 3,
        snapshot_digest: Some(5),
    };
    run.crash(1).start(1).report(1, predecessor).assert_violation(changed);
    // If that term came from an installed snapshot, it is checked only once the snapshot is
    // durable.
    for is_durable in [true, false] {
        let mut run = three_entries(3);
        run.report(1, RaftEvent::SnapshotInstalled { index: 3, term: Some(2), digest: Some(5) });
        if is_durable {
            run.sync(1, 3);
        }
        run.crash(1).start(1).report(1, predecessor);
        if is_durable { run.assert_violation(changed) } else { run.assert_ok() }
    }
}

#[test]
fn node_with_damaged_disk_is_exempt() {
    let lost_by = |what| {
        let mut run = three_entries(3);
        run.event(EventKind::DiskFault {
            node: 1,
            fault: FaultId::numbered(1),
            what,
            path: "wal".into(),
            bytes: 0,
        });
        restart(&mut run, 2);
        run
    };
    lost_by(DiskFault::LyingSync).assert_ok();
    lost_by(DiskFault::Stall).assert_violation("log-persistence/forgotten");
}

fn acknowledged(index: u64) -> History {
    let operation = Operation {
        id: OpId { client: 1, number: 1 },
        op: Op::Put { key: "x".into(), value: "1".into() },
        invoked_seq: 1,
        invoked_at: 1,
        returned_seq: 2,
        returned_at: 2,
        outcome: Outcome::Ok { output: Output::Done, path: ReadPath::Log, index },
    };
    History { initial: None, operations: vec![operation] }
}

#[test]
fn verdict_includes_linearizability() {
    let mut history = acknowledged(0);
    let verdict = Run::new().checker.finish(&history, SearchLimits::new(1000));
    assert_eq!(verdict, Verdict::Pass);
    let mut read = history.operations[0].clone();
    read.id = OpId { client: 2, number: 1 };
    read.op = Op::Get { key: "x".into() };
    read.invoked_seq = 3;
    read.returned_seq = 4;
    read.outcome = Outcome::Ok { output: Output::Value(None), path: ReadPath::Log, index: 0 };
    history.operations.push(read);
    let Verdict::Fail(found) = Run::new().checker.finish(&history, SearchLimits::new(1000)) else {
        panic!("the lost write was not detected");
    };
    let found: Vec<String> = found.iter().map(|found| found.signature.to_string()).collect();
    assert!(found.iter().any(|found| found.starts_with("linearizable/")), "{found:?}");
}

fn committed_run() -> Run {
    let mut run = Run::with_log();
    run.lead(1, 1).append(1, 1, 1).append(2, 1, 1).commit(1, 1).apply(1, 1, 1, 5);
    run
}

fn signature(run: Run, index: u64) -> Option<String> {
    run.checker
        .finish(&acknowledged(index), SearchLimits::new(1000))
        .signature()
        .as_deref()
        .map(str::to_owned)
}

#[test]
fn acknowledged_write_must_be_on_quorum_of_disks() {
    let mut run = committed_run();
    run.final_disk(1, &[(1, 101)]).final_disk(2, &[(1, 101)]).final_disk(3, &[]);
    assert_eq!(run.checker.finish(&acknowledged(1), SearchLimits::new(1000)), Verdict::Pass);
    let lost = Some("durability/acked-write-lost".to_owned());
    let mut run = committed_run();
    run.final_disk(1, &[(1, 101)]).final_disk(2, &[]).final_disk(3, &[]);
    let verdict = run.checker.finish(&acknowledged(1), SearchLimits::new(1000));
    assert_eq!(verdict.signature().as_deref(), lost.as_deref());
    let Verdict::Fail(found) = verdict else {
        unreachable!("a verdict with a signature is a failure")
    };
    let evidence = &found[0];
    assert_eq!(
        (&evidence.ops[..], &evidence.nodes[..]),
        (&[OpId { client: 1, number: 1 }][..], &[1, 2, 3][..])
    );
    assert_eq!(evidence.core, [1, 2, 8, 9, 10], "invocation, response and three disks");
    let mut run = committed_run();
    run.final_disk(1, &[(1, 101)]).final_disk(2, &[(2, 102)]).final_disk(3, &[]);
    assert_eq!(signature(run, 1), lost);
    let mut run = committed_run();
    run.final_disk(1, &[]);
    assert_eq!(signature(run, 2), Some("durability/acked-not-committed".to_owned()));
}

#[test]
fn half_of_the_disks_are_enough_if_half_of_the_voters_may_commit() {
    let loses_write = |mut run: Run, copies: u64| {
        run.start(4).conf(1, 0, &[1, 2, 3, 4], &[]).lead(1, 1);
        for node in 1..=4 {
            run.append(node, 1, 1).sync(node, 1);
        }
        run.commit(1, 1).apply(1, 1, 1, 5);
        for node in 1..=4 {
            run.final_disk(node, if node <= copies { &[(1, 101)] } else { &[] });
        }

        let verdict = run.checker.finish(&acknowledged(1), SearchLimits::new(1000));
        verdict.violations().iter().any(|found| found.signature == "durability/acked-write-lost")
    };
    assert!(!loses_write(Run::with_half_quorums(), 2));
    assert!(loses_write(Run::with_half_quorums(), 1));
    assert!(loses_write(Run::with_log(), 2));
}

#[test]
fn write_that_was_acknowledged_before_the_final_reads_cannot_be_committed_after_them() {
    let with = |is_late: bool| {
        let cluster_recovered = || EventKind::Phase { name: Phase::FinalReads };
        let mut run = Run::with_log();
        run.lead(1, 1).append(1, 1, 1).append(2, 1, 1);
        if is_late {
            run.event(cluster_recovered()).commit(1, 1);
        } else {
            run.commit(1, 1).event(cluster_recovered());
        }
        run.final_disk(1, &[(1, 101)]).final_disk(2, &[(1, 101)]);
        signature(run, 1)
    };
    assert_eq!(with(false), None);
    assert_eq!(with(true).as_deref(), Some("durability/acked-not-committed"));
}

#[test]
fn snapshot_with_correct_digest_covers_write() {
    let snapshot = |digest| {
        let mut run = committed_run();
        let found = DiskContents {
            snapshot_index: 1,
            snapshot_digest: digest,
            first_index: 2,
            ..DiskContents::default()
        };
        let found = Box::new(found);
        run.final_disk(1, &[(1, 101)]).final_disk(3, &[]);
        run.event(EventKind::DiskContents { node: 2, found });
        run
    };
    assert_eq!(signature(snapshot(Some(5)), 1), None);

    let verdict = snapshot(Some(6)).checker.finish(&acknowledged(1), SearchLimits::new(1000));
    let Verdict::Fail(found) = verdict else { panic!("the wrong snapshot counted as a copy") };
    assert_eq!(found[0].signature.to_string(), "durability/acked-write-lost");
    let reason = "durable on n1; the snapshot has the wrong state on n2 (";
    assert!(found[0].message.contains(reason), "{}", found[0].message);
}

#[test]
fn diverged_state_machine_does_not_count_as_a_lost_write() {
    let mut run = committed_run();
    run.commit(2, 1).apply(2, 1, 1, 6).final_disk(1, &[(1, 101)]).final_disk(3, &[]);
    let found = DiskContents {
        snapshot_index: 1,
        snapshot_digest: Some(6),
        first_index: 2,
        ..DiskContents::default()
    };
    run.event(EventKind::DiskContents { node: 2, found: Box::new(found) });
    let Verdict::Fail(found) = run.checker.finish(&acknowledged(1), SearchLimits::new(1000)) else {
        panic!("the divergence was not detected");
    };
    assert_eq!(
        found.iter().map(|found| found.signature.check_name()).collect::<Vec<_>>(),
        ["state-machine-safety"]
    );
}

#[test]
fn unreadable_disk_is_distinguished_from_lost_write() {
    let mut run = committed_run();
    let found =
        Box::new(DiskContents { refused: Some("damaged".into()), ..DiskContents::default() });
    run.final_disk(1, &[(1, 101)])
        .final_disk(3, &[])
        .event(EventKind::DiskContents { node: 2, found });
    assert_eq!(signature(run, 1), Some("durability/unreadable".to_owned()));
}

#[test]
fn voter_that_cannot_recover_a_write_only_passes_if_a_fault_has_corrupted_it() {
    let verdict = |what, removed_disk: &[(u64, u64)]| {
        let mut run = committed_run();
        for node in [1, 2] {
            run.append(node, 2, 1).sync(node, 2);
        }
        run.commit(1, 2).conf(1, 2, &[2, 3], &[]);
        run.event(EventKind::DiskFault {
            node: 2,
            fault: FaultId::numbered(1),
            what,
            path: "wal".into(),
            bytes: 0,
        });
        let found = DiskContents { refused: Some("damaged".into()), ..DiskContents::default() };
        run.final_disk(1, removed_disk).final_disk(3, &[]);
        run.event(EventKind::DiskContents { node: 2, found: Box::new(found) });
        run.checker.finish(&acknowledged(1), SearchLimits::new(1000))
    };
    assert_eq!(verdict(DiskFault::Misdirect, &[(1, 101)]), Verdict::Pass);
    assert_eq!(verdict(DiskFault::Misdirect, &[]), Verdict::Pass, "the only copy is damaged");

    let Verdict::Fail(found) = verdict(DiskFault::Stall, &[(1, 101)]) else { panic!() };
    assert_eq!(found[0].signature, "durability/unreadable");
    assert!(found[0].message.contains("recovered on no voter"), "{}", found[0].message);
}

#[test]
fn wiped_node_is_a_new_node_if_it_was_removed_while_it_was_down() {
    let wiped = |voters: &[u64]| {
        let mut run = Run::new();
        run.follow(3, 1).vote(3, 1, 1).persist(3, 1, 1).send_vote(3, 1, 1).crash(3);
        run.append(1, 1, 1).sync(1, 1).append(2, 1, 1).sync(2, 1);
        run.commit(1, 1).conf(1, 1, voters, &[]);
        let what = DiskFault::Wipe;
        run.event(EventKind::DiskFault {
            node: 3,
            fault: FaultId::numbered(1),
            what,
            path: "".into(),
            bytes: 0,
        });
        run.start(3).recover(3, 0, 0);
        run.checker.violations().iter().map(|found| found.signature.to_string()).collect::<Vec<_>>()
    };
    assert_eq!(wiped(&[1, 2]), [""; 0]);
    assert!(wiped(&[1, 2, 3]).contains(&"vote-persistence/forgotten".to_owned()));
}

#[test]
fn only_a_removed_server_may_come_back_empty_under_a_new_id() {
    let returning = |voters: &[u64], new_id: Option<&'static str>| {
        let mut run = Run::new();
        run.event(EventKind::OwnId { node: 3, id: "old".into() });
        run.follow(3, 1).vote(3, 1, 1).persist(3, 1, 1).send_vote(3, 1, 1).crash(3);
        run.append(1, 1, 1).sync(1, 1).append(2, 1, 1).sync(2, 1);
        run.commit(1, 1).conf(1, 1, voters, &[]).start(3);
        if let Some(id) = new_id {
            run.event(EventKind::OwnId { node: 3, id: id.into() });
        }
        run.recover(3, 0, 0);
        run.checker.violations().iter().any(|found| found.signature == "vote-persistence/forgotten")
    };
    assert!(!returning(&[1, 2], Some("new")));
    assert!(returning(&[1, 2], None));
    assert!(returning(&[1, 2, 3], Some("new")));
}

#[test]
fn corrupted_voter_only_counts_as_a_holder_of_the_entries_that_it_had_stored() {
    let with_stored = |last_index: u64| {
        let mut run = committed_run();
        run.sync(2, last_index);
        let what = DiskFault::Unreadable;
        run.event(EventKind::DiskFault {
            node: 2,
            fault: FaultId::numbered(1),
            what,
            path: "wal".into(),
            bytes: 0,
        });
        let found = DiskContents { refused: Some("damaged".into()), ..DiskContents::default() };
        run.final_disk(1, &[(1, 101)]).final_disk(3, &[]);
        run.event(EventKind::DiskContents { node: 2, found: Box::new(found) });
        signature(run, 1)
    };
    assert_eq!(with_stored(1), None);
    assert!(with_stored(0).is_some());
}
