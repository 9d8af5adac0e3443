//! Tests for the checks on applied entries and snapshots.

use squall_system::RaftEvent;

use super::run::Run;

#[test]
fn nodes_apply_same_entry_at_each_index() {
    Run::new().apply(1, 1, 1, 10).apply(2, 1, 1, 10).apply(2, 2, 1, 20).assert_ok();
    let mismatch = "state-machine-safety/apply-mismatch";
    Run::new().apply(1, 1, 1, 10).apply(2, 1, 2, 10).assert_violation(mismatch);
    Run::new().apply(1, 1, 1, 10).apply(2, 1, 1, 11).assert_violation(mismatch);
}

#[test]
fn omitted_term_of_an_applied_entry_is_taken_from_the_log() {
    let is_mismatch = |terms: [u64; 2]| {
        let mut run = Run::with_log();
        for (node, term) in (1..).zip(terms) {
            run.append(node, 1, term).commit(node, 1);
            run.report(node, RaftEvent::Apply { index: 1, term: None, digest: None });
        }
        let mut violations = run.checker.violations().iter();
        violations.any(|found| found.signature == "state-machine-safety/apply-mismatch")
    };
    assert!(is_mismatch([1, 2]));
    assert!(!is_mismatch([1, 1]));
}

#[test]
fn entries_are_applied_in_order() {
    Run::new().apply(1, 1, 1, 1).apply(1, 3, 1, 3).assert_violation("apply-order/gap");
    Run::new().apply(1, 1, 1, 1).apply(1, 1, 1, 1).assert_violation("apply-order/again");
    Run::new().apply(1, 1, 1, 1).crash(1).start(1).apply(1, 1, 1, 1).assert_ok();
    let installed = |index| RaftEvent::SnapshotInstalled { index, term: Some(1), digest: Some(5) };
    Run::new().report(1, installed(5)).apply(1, 6, 1, 6).assert_ok();
    Run::new().report(1, installed(5)).apply(1, 5, 1, 5).assert_violation("apply-order/again");
    Run::new().report(1, installed(5)).apply(1, 7, 1, 5).assert_violation("apply-order/gap");
}

#[test]
fn only_committed_entries_are_applied() {
    let committed = |index| {
        let mut run = Run::new();
        run.append(1, 1, 1).append(1, 2, 1).commit(1, index).apply(1, 1, 1, 1).apply(1, 2, 1, 2);
        run
    };
    committed(2).assert_ok();
    committed(1).assert_violation("apply-order/uncommitted");
    // A restart resets the commit index.
    let mut run = committed(2);
    run.crash(1).start(1).apply(1, 1, 1, 1).assert_violation("apply-order/uncommitted");
    // A system that doesn't report commits is not checked.
    Run::new().append(1, 1, 1).apply(1, 1, 1, 1).assert_ok();
}

#[test]
fn snapshot_matches_applied_state() {
    let differs = "snapshot-prefix/differs";
    let taken =
        |index, digest| RaftEvent::SnapshotTaken { index, term: Some(1), digest: Some(digest) };
    let installed =
        |digest| RaftEvent::SnapshotInstalled { index: 1, term: Some(1), digest: Some(digest) };
    let applied = || {
        let mut run = Run::new();
        run.apply(1, 1, 1, 10);
        run
    };
    applied().report(1, taken(1, 10)).report(2, installed(10)).assert_ok();
    applied().report(1, taken(1, 11)).assert_violation(differs);
    applied().report(2, installed(11)).assert_violation(differs);
    // The snapshot has the right digest but the wrong term.
    let other = RaftEvent::SnapshotInstalled { index: 1, term: Some(2), digest: Some(10) };
    let mut run = applied();
    run.report(2, other).assert_violation(differs);
    assert!(run.checker.violations()[0].message.ends_with(": its term is 2 instead of 1"));
    // The snapshot is reported before the entry is applied.
    Run::new().report(2, installed(11)).apply(1, 1, 1, 10).assert_violation(differs);
    // The snapshot is recovered from disk.
    let recovered = |snapshot_digest| RaftEvent::Recovered {
        term: Some(1),
        vote: 0,
        commit: 1,
        first_index: 2,
        base_term: 1,
        snapshot_index: 1,
        snapshot_digest: Some(snapshot_digest),
    };
    applied().crash(2).start(2).report(2, recovered(10)).assert_ok();
    let mut run = applied();
    run.crash(2).start(2).report(2, recovered(11)).assert_violation(differs);
    assert_eq!(
        run.checker.violations()[0].message,
        "the recovered state at index 1 on n2 differs from the applied state at that index on n1"
    );
}

#[test]
fn snapshot_index_is_between_compacted_and_applied() {
    let taken = |index| RaftEvent::SnapshotTaken { index, term: Some(1), digest: Some(20) };
    let compact = |first_index| RaftEvent::Compact { first_index };
    let applied = || {
        let mut run = Run::new();
        run.append(1, 1, 1).append(1, 2, 1).append(1, 3, 1);
        run.apply(1, 1, 1, 10).apply(1, 2, 1, 20);
        run
    };
    applied().report(1, taken(2)).report(1, compact(3)).assert_ok();
    applied().report(1, taken(3)).assert_violation("snapshot-prefix/ahead");
    applied()
        .report(1, taken(2))
        .report(1, compact(4))
        .assert_violation("snapshot-prefix/compacted-beyond");
    let mut run = applied();
    run.report(1, compact(2)).assert_violation("snapshot-prefix/compacted-beyond");
    let message = &run.checker.violations()[0].message;
    assert!(message.ends_with("but it has no snapshot of those entries"), "{message}");
}

#[test]
fn recovered_state_must_reach_the_start_of_the_log() {
    let restart = |taken, snapshot_index| {
        let mut run = Run::declaring(squall_system::RaftEventKinds::ALL);
        run.recover(1, 1, 0).append(1, 1, 1).append(1, 2, 1).commit(1, 2);
        run.apply(1, 1, 1, 10).apply(1, 2, 1, 20);
        run.report(1, RaftEvent::SnapshotTaken { index: taken, term: Some(1), digest: None });

        let recovered = RaftEvent::Recovered {
            term: Some(1),
            vote: 0,
            commit: snapshot_index,
            first_index: 3,
            base_term: 1,
            snapshot_index,
            snapshot_digest: None,
        };
        run.crash(1).start(1).report(1, recovered);
        run
    };
    restart(2, 2).assert_ok();
    restart(2, 1).assert_violation("snapshot-prefix/lost");
    restart(1, 1).assert_violation("snapshot-prefix/compacted-beyond");
}
