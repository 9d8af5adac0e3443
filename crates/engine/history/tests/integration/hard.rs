//! Tests with histories that are too hard for one of the checker's two search algorithms, but that
//! the two can decide together.

use crate::scale;
use crate::synthetic::{Mix, Shape, SplitMix64, generate};
use squall_history::formats::{self, FormatHints};
use squall_history::linearizability::{
    BriefVerdict, DetailedVerdict, SearchLimits, SearchMethod, check_linearizable, explain,
};
use squall_history::{History, OpId, Operation, Outcome};
use squall_system::{Op, Output, ReadPath};

/// The operations of Jepsen's standard register test: reads, writes and compare-and-swaps.
const REGISTER: Mix = Mix { get: 1, put: 1, append: 0, cas: 1, delete: 0 };

fn shape(operations: u64, unknown: u64, mix: Mix, values: u64, seed: u64) -> Shape {
    Shape { operations, clients: 10, keys: 1, values, unknown, mix, seed }
}

fn by(method: SearchMethod, search_states_max: u64, history: &History) -> BriefVerdict {
    check_linearizable(history, SearchLimits { method, ..SearchLimits::new(search_states_max) })
}

#[test]
fn decides_register_with_many_unknown_outcomes() {
    let mut undecided = 0;
    for seed in 1..=scale() {
        for (operations, unknown) in [(500, 100_000), (1_000, 50_000), (1_000, 100_000)] {
            let history = generate(&shape(operations, unknown, REGISTER, 5, seed));
            assert_eq!(
                by(SearchMethod::All, 30_000_000, &history),
                BriefVerdict::Yes,
                "{operations} {seed}"
            );
            let frontier = by(SearchMethod::Frontier, 3_000_000, &history);
            undecided += u64::from(matches!(frontier, BriefVerdict::Inconclusive(_)));
        }
    }
    assert!(
        undecided >= scale(),
        "the histories are too easy: the frontier search left only {undecided} undecided"
    );
}

#[test]
fn decides_store_with_many_unknown_outcomes() {
    let history = generate(&shape(10_000, 50_000, Mix::STORE, 3, 3));
    assert_eq!(by(SearchMethod::All, 200_000_000, &history), BriefVerdict::Yes);
}

#[test]
fn decides_history_that_defeats_depth_first_search() {
    let many = Shape { clients: 50, ..shape(3_000, 10_000, Mix::STORE, 0, 3) };
    let history = generate(&many);
    assert!(matches!(
        by(SearchMethod::DepthFirst, 20_000_000, &history),
        BriefVerdict::Inconclusive(_)
    ));
    assert_eq!(by(SearchMethod::All, 100_000_000, &history), BriefVerdict::Yes);
}

/// Builds `count` writes that never return, followed by `count` reads. Read `i` returns `seen(i)`.
fn open_writes(count: u64, seen: impl Fn(u64) -> u64) -> History {
    let key = || bytes::Bytes::from_static(b"k");
    let value = |number: u64| bytes::Bytes::from(number.to_string());
    let mut operations = Vec::new();
    for number in 0..count {
        operations.push(Operation {
            id: OpId { client: 10 + number, number: 1 },
            op: Op::Put { key: key(), value: value(number % 5) },
            invoked_seq: number,
            invoked_at: number,
            returned_seq: u64::MAX,
            returned_at: u64::MAX,
            outcome: Outcome::Unknown("pending".into()),
        });
    }
    for read in 0..count {
        let at = count + 2 * read;
        let output = Output::Value(Some(value(seen(read))));
        operations.push(Operation {
            id: OpId { client: 1, number: read + 1 },
            op: Op::Get { key: key() },
            invoked_seq: at,
            invoked_at: at,
            returned_seq: at + 1,
            returned_at: at + 1,
            outcome: Outcome::Ok { output, path: ReadPath::Log, index: 0 },
        });
    }
    History { operations, ..History::default() }
}

#[test]
fn open_operations_are_unlimited() {
    for count in [150, 200, 1_000] {
        let possible = open_writes(count, |read| read % 5);
        assert_eq!(by(SearchMethod::All, 50_000_000, &possible), BriefVerdict::Yes, "{count}");
        // Without the first write, there are too few writes of 0 to explain the reads.
        let mut impossible = open_writes(count, |read| read % 5);
        let pos = impossible.operations.iter().position(|o| o.id.client == 10);
        impossible.operations.remove(pos.expect("the first write exists"));
        let verdict = by(SearchMethod::All, 50_000_000, &impossible);
        assert!(matches!(verdict, BriefVerdict::No(_)), "{count}: {verdict:?}");
    }
}

/// Builds 40 concurrent compare-and-swaps with unknown outcomes, followed by 12 reads of random
/// values.
fn open_comparisons(seed: u64) -> History {
    let mut draw = SplitMix64::new(seed);
    let line = |process: u64, kind: &str, f: &str, value: String| {
        format!("{{:process {process} :type :{kind} :f :{f} :value {value}}}\n")
    };
    let mut text = line(0, "invoke", "write", "0".to_owned());
    text += &line(0, "ok", "write", "0".to_owned());
    for process in 1..=40 {
        text += &line(process, "invoke", "cas", format!("[{} {}]", draw.below(8), draw.below(8)));
    }
    for _ in 0..12 {
        text += &line(0, "invoke", "read", "nil".to_owned());
        text += &line(0, "ok", "read", draw.below(8).to_string());
    }
    formats::parse_history(text.as_bytes(), &FormatHints::default())
        .expect("the history should parse")
        .history
}

#[test]
fn explanation_terminates_with_many_optional_swaps() {
    let mut shown = 0;
    for seed in 1..=scale() {
        let history = open_comparisons(seed);
        let explained = explain(&history, SearchLimits::new(10_000_000), &mut |_, _| true);
        shown += u64::from(matches!(explained, DetailedVerdict::No(_)));
    }
    assert!(shown > scale() / 4, "only {shown} histories have a violation");
}

#[test]
fn exhausted_limits_are_inconclusive_with_reason() {
    let history = generate(&shape(1_000, 100_000, REGISTER, 5, 1));
    let BriefVerdict::Inconclusive(why) = by(SearchMethod::All, 10_000, &history) else {
        panic!("expected an unknown result")
    };
    assert!(why.contains("gave up after exploring 10000 states"), "{why}");
    let limits = SearchLimits { bytes_max: 1_000, ..SearchLimits::new(u64::MAX) };
    let BriefVerdict::Inconclusive(why) = check_linearizable(&history, limits) else {
        panic!("expected an unknown result")
    };
    assert!(why.contains("memory limit"), "{why}");
}
