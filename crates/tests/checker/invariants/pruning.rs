//! Tests that a checker that discards old state uses bounded memory, and never passes a run whose
//! verdict depends on the discarded state.

use squall_history::linearizability::SearchLimits;
use squall_history::{HistoryBuilder, OpId, Outcome};
use squall_system::{Op, Output, RaftEvent, ReadPath};
use squall_trace::{DiskContents, EventKind, Verdict};

use super::run::Run;

const LAST: u64 = 6000;

/// Returns a long run in which a put is committed and read back at every index, while the checker
/// regularly discards old state. n3 stops after index 1000. The response to the put at index 500
/// reports the index `claimed`.
fn long_run(claimed: u64) -> (Run, HistoryBuilder) {
    let (mut run, mut history) = (Run::with_log(), HistoryBuilder::new());
    for index in 1..=LAST {
        let nodes = if index <= 1000 { 1..=3 } else { 1..=2 };
        for node in nodes.clone() {
            run.append(node, index, 1).sync(node, index);
        }
        for node in nodes {
            run.commit(node, index).apply(node, index, 1, index);
            run.report(
                node,
                RaftEvent::SnapshotTaken { index, term: Some(1), digest: Some(index) },
            );
            run.report(node, RaftEvent::Compact { first_index: index + 1 });
        }
        let put = Op::Put { key: "x".into(), value: index.to_string().into() };
        let seen = Output::Value(put.value().cloned());
        let put = (put, Output::Done, if index == 500 { claimed } else { index });
        let get = (Op::Get { key: "x".into() }, seen, index);
        for (number, (op, output, index)) in (2 * index..).zip([put, get]) {
            let id = OpId { client: 1, number };
            history.invoke(id, &op, 2 * number, 0);
            history.complete(
                id,
                &Outcome::Ok { output, path: ReadPath::Log, index },
                2 * number + 1,
                0,
            );
        }
        if index % 100 == 0 {
            run.checker.prune_history(&mut history, SearchLimits::new(1000), 0);
            assert!(
                run.checker.retained_index_count() < 1300
                    && history.retained_operation_count() < 3300,
                "at {index}"
            );
        }
    }
    (run, history)
}

/// Finishes the run with `found` as the disk contents of n1 and n2. Returns the reason if the
/// verdict is unknown, or an empty string if the run passes.
fn unknown_reason((mut run, history): (Run, HistoryBuilder), found: &DiskContents) -> String {
    for node in 1..=2 {
        run.event(EventKind::DiskContents { node, found: Box::new(found.clone()) });
    }
    match run.checker.finish(&history.finish(), SearchLimits::new(1000)) {
        Verdict::Pass => String::new(),
        Verdict::Unknown(why) => why,
        Verdict::Fail(found) => panic!("a pruned checker must not fail a run: {found:?}"),
    }
}

fn snapshot() -> DiskContents {
    DiskContents {
        first_index: LAST + 1,
        snapshot_index: LAST,
        snapshot_digest: Some(LAST),
        ..DiskContents::default()
    }
}

#[test]
fn lagging_node_is_still_checked_after_pruning() {
    let append_on_lagging_node = |digest| {
        let mut long = long_run(500);
        long.0.append_as(3, 1001, 1, digest);
        unknown_reason(long, &snapshot())
    };
    assert_eq!(append_on_lagging_node(100_101), "");
    assert!(append_on_lagging_node(7).contains("log-matching/diverged"));
}

#[test]
fn report_of_pruned_index_prevents_pass() {
    let mut long = long_run(500);
    long.0.report(3, RaftEvent::SnapshotInstalled { index: 3000, term: Some(1), digest: Some(7) });
    assert!(unknown_reason(long, &snapshot()).contains("had already discarded"));
}

#[test]
fn pruned_operations_are_checked_for_duplicates() {
    assert!(unknown_reason(long_run(501), &snapshot()).contains("exactly-once/seen-before"));
}

#[test]
fn pruned_writes_must_be_durable() {
    // The snapshot is old and the log starts well after it, which leaves a gap among the pruned
    // indexes.
    let entries = (4000..=LAST).map(|index| (1, index * 100 + 1)).collect();
    let gap = DiskContents {
        first_index: 4000,
        entries,
        snapshot_index: 1256,
        snapshot_digest: Some(1256),
        ..snapshot()
    };
    let reason = unknown_reason(long_run(500), &gap);
    assert!(reason.contains("may be missing from the disks"), "{reason}");
}
