//! Tests that misordered Raft events are pointed out, and erase no other violation.

use squall_history::History;
use squall_history::linearizability::SearchLimits;
use squall_system::{EntryKind, RaftEvent, Role};
use squall_trace::{Event, EventKind};

use crate::invariants::run::Run;

const OUT_OF_ORDER: &str = "adapter/event-order";

const LEADS: RaftEvent = RaftEvent::Role { role: Role::Leader, term: 2, leader: 1 };
const FOLLOWS: RaftEvent = RaftEvent::Role { role: Role::Follower, term: 1, leader: 2 };

fn append(index: u64, term: u64) -> RaftEvent {
    RaftEvent::Append { index, term, kind: EntryKind::Command, digest: index * 10 + term }
}

fn applied(index: u64) -> RaftEvent {
    RaftEvent::Apply { index, term: Some(1), digest: Some(index) }
}

fn installed(index: u64) -> RaftEvent {
    RaftEvent::SnapshotInstalled { index, term: Some(1), digest: Some(index) }
}

fn taken(index: u64) -> RaftEvent {
    RaftEvent::SnapshotTaken { index, term: Some(1), digest: Some(index) }
}

/// Has n1 report each group of events in `turns` at a separate simulated time, and returns the
/// signatures of the resulting violations.
fn found(turns: &[&[RaftEvent]]) -> Vec<String> {
    let mut run = Run::new();
    let mut seq = 3;
    for (at, turn) in (10..).zip(turns) {
        for raft_event in *turn {
            let kind = EventKind::Raft { node: 1, raft_event: *raft_event };
            run.checker.observe(&Event { seq, at, cause: Event::NO_CAUSE, kind });
            seq += 1;
        }
        // Leave a gap, as if an unrelated event occurred between the two steps.
        seq += 1;
    }
    let (found, _) = run.checker.into_violations(&History::default(), SearchLimits::new(1000));
    found.iter().map(|found| found.signature.to_string()).collect()
}

#[test]
fn misordered_events_are_named_first() {
    let log: &[RaftEvent] = &[FOLLOWS, append(1, 1), append(2, 1)];
    let committed = RaftEvent::Commit { index: 2 };
    let cases: [(&str, &[RaftEvent], &[RaftEvent]); 9] = [
        ("Truncate < Role", log, &[LEADS, RaftEvent::Truncate { from: 2 }]),
        ("Truncate < Append", log, &[append(2, 2), RaftEvent::Truncate { from: 2 }]),
        ("Append < Commit", log, &[RaftEvent::Commit { index: 3 }, append(3, 1)]),
        ("SnapshotInstalled < Append", log, &[append(9, 1), installed(8)]),
        ("SnapshotInstalled < Commit", log, &[RaftEvent::Commit { index: 8 }, installed(8)]),
        (
            "Commit < Apply",
            &[append(1, 1), RaftEvent::Commit { index: 1 }, applied(1), append(2, 1)],
            &[applied(2), committed],
        ),
        ("SnapshotInstalled < Apply", &[append(1, 1)], &[applied(9), installed(8)]),
        (
            "Apply < SnapshotTaken",
            &[append(1, 1), RaftEvent::Commit { index: 1 }],
            &[taken(1), applied(1)],
        ),
        (
            "SnapshotTaken < Compact",
            &[append(1, 1), RaftEvent::Commit { index: 1 }, applied(1)],
            &[RaftEvent::Compact { first_index: 2 }, taken(1)],
        ),
    ];
    for (name, before, reversed) in cases {
        assert_eq!(found(&[before, reversed])[0], OUT_OF_ORDER, "{name}");
        let right: Vec<RaftEvent> = reversed.iter().rev().copied().collect();
        assert_eq!(found(&[before, &right]), [""; 0], "{name}, in order");
    }
}

#[test]
fn complaint_about_the_order_erases_no_violation() {
    let beyond = found(&[&[append(1, 1)], &[RaftEvent::Commit { index: 2 }, append(2, 1)]]);
    assert_eq!(beyond, [OUT_OF_ORDER, "commit-monotonic/beyond-log"]);
    let cut = found(&[&[append(1, 1)], &[LEADS, RaftEvent::Truncate { from: 1 }]]);
    assert_eq!(cut, [OUT_OF_ORDER, "leader-append-only/truncated"]);
}

#[test]
fn next_commit_does_not_explain_a_wrong_apply_of_a_committed_entry() {
    let log = [append(1, 1), append(2, 1), RaftEvent::Commit { index: 1 }, applied(1)];
    let found = found(&[&log, &[applied(1), RaftEvent::Commit { index: 2 }]]);
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].starts_with("apply-order/"), "{found:?}");
}

/// Events at different simulated times can't have been merely reported out of order, so the
/// original violation is the only one.
#[test]
fn later_event_does_not_exempt_violation() {
    let log: &[RaftEvent] = &[FOLLOWS, append(1, 1), append(2, 1)];
    let cut = found(&[log, &[LEADS], &[RaftEvent::Truncate { from: 2 }]]);
    assert_eq!(cut, ["leader-append-only/truncated"]);
    let beyond = found(&[log, &[RaftEvent::Commit { index: 3 }], &[append(3, 1)]]);
    assert_eq!(beyond, ["commit-monotonic/beyond-log"]);
}

#[test]
fn recovered_event_must_come_first() {
    let mut run = Run::new();
    run.recover(1, 1, 0)
        .append(1, 1, 1)
        .crash(1)
        .start(1)
        .recover(1, 1, 0)
        .append(1, 1, 1)
        .assert_ok();
    run.crash(1).start(1).append(1, 1, 1).assert_violation(OUT_OF_ORDER);
    // The same node is still checked.
    run.commit(1, 9).assert_violations(&[OUT_OF_ORDER, "commit-monotonic/beyond-log"]);
    let mut run = Run::new();
    run.append(1, 1, 1).recover(1, 1, 0).assert_violation(OUT_OF_ORDER);
}

#[test]
fn events_after_a_snapshot_installation_do_not_exempt_an_earlier_violation() {
    let committed = RaftEvent::Commit { index: 2 };
    let log = [append(1, 1), append(2, 1), committed, applied(1)];
    let found = found(&[&log, &[taken(2), installed(1), append(2, 1), committed, applied(2)]]);
    assert_eq!(found[0], "snapshot-prefix/ahead");
}
