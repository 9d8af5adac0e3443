//! Tests that the time limit also covers the search for a counterexample.

use squall_history::History;
use squall_history::formats::{FormatHints, parse_history};
use squall_history::linearizability::{DetailedVerdict, SearchLimits, explain};

/// Returns a history in which one client performs `operations`, each a function and its value.
fn sequential(operations: impl IntoIterator<Item = (&'static str, u32)>) -> History {
    let mut text = String::new();
    for (f, value) in operations {
        text += &format!("0 :invoke :{f} {value}\n0 :ok :{f} {value}\n");
    }
    parse_history(text.as_bytes(), &FormatHints::default()).unwrap().history
}

/// Checks `history` with time for this number of progress reports. Also returns how many there were.
fn explain_within(history: &History, reports: u64) -> (DetailedVerdict, u64) {
    let mut count = 0;
    let verdict = explain(history, SearchLimits::new(u64::MAX), &mut |_, _| {
        count += 1;
        count <= reports
    });
    (verdict, count)
}

#[test]
fn cancelled_check_blames_the_right_operation_or_none() {
    // Values that repeat need a search. The read of 1 is stale, and correct operations follow it.
    let correct = || (0..10).flat_map(|step| [("write", 1 + step % 2), ("read", 1 + step % 2)]);
    let history = sequential(correct().chain([("read", 1)]).chain(correct()));
    let (DetailedVerdict::No(full), reports) = explain_within(&history, u64::MAX) else { panic!() };

    let mut has_unlocated = false;
    for limit in 0..reports {
        match explain_within(&history, limit).0 {
            DetailedVerdict::No(proof) => assert_eq!(proof.failing_op, full.failing_op),
            DetailedVerdict::Inconclusive(why) => has_unlocated |= why.contains("before locating"),
            DetailedVerdict::Yes => panic!("the history passed within {limit} reports"),
        }
    }
    assert!(has_unlocated);
}

#[test]
fn violation_that_needs_no_search_is_explained_without_any_time() {
    let history = sequential([("write", 1), ("write", 2), ("read", 1), ("write", 3)]);
    let (DetailedVerdict::No(proof), _) = explain_within(&history, 0) else { panic!() };
    assert_eq!(proof.failing_op.number, 3);
}
