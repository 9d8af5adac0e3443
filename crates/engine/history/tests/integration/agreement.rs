//! Differential tests on many small random histories: every search method must agree with the two
//! reference checkers.

use crate::reference::{brute_force, corrupt_responses, wing_gong_lowe};
use crate::scale;
use crate::synthetic::{Mix, Shape, SplitMix64, generate};
use bytes::Bytes;
use squall_history::linearizability::{
    BriefVerdict, SearchLimits, SearchMethod, check_linearizable,
};
use squall_history::{History, OpId, Operation, Outcome};
use squall_system::{Op, Output, ReadPath};

/// The maximum number of operations for which the brute-force checker is run.
const MAX_BRUTE_FORCE_OPERATIONS: usize = 7;

fn verdict(history: &History, method: SearchMethod) -> Option<bool> {
    match check_linearizable(history, SearchLimits { method, ..SearchLimits::new(10_000_000) }) {
        BriefVerdict::Yes => Some(true),
        BriefVerdict::No(_) => Some(false),
        BriefVerdict::Inconclusive(_) => None,
    }
}

/// Counts of the histories that were linearizable, that were not, and that were decided without a
/// search by the zone test.
#[derive(Debug, Default)]
struct Tally {
    right: u64,
    wrong: u64,
    by_zones: u64,
}

fn compare(history: &History, tally: &mut Tally) {
    let expected = wing_gong_lowe(history);
    let describe = || format!("{:#?}", history.operations);
    if history.operations.len() <= MAX_BRUTE_FORCE_OPERATIONS {
        assert_eq!(
            brute_force(history),
            expected,
            "the reference checkers disagree: {}",
            describe()
        );
    }
    assert_eq!(verdict(history, SearchMethod::Searches), Some(expected), "search: {}", describe());
    assert_eq!(verdict(history, SearchMethod::All), Some(expected), "both: {}", describe());
    assert_eq!(
        verdict(history, SearchMethod::Frontier),
        Some(expected),
        "frontier: {}",
        describe()
    );
    assert_eq!(verdict(history, SearchMethod::DepthFirst), Some(expected), "depth: {}", describe());
    if let Some(by_zones) = verdict(history, SearchMethod::Zones) {
        assert_eq!(by_zones, expected, "zones: {}", describe());
        tally.by_zones += 1;
    }
    *if expected { &mut tally.right } else { &mut tally.wrong } += 1;
}

fn run(histories: u64, salt: u64, shape: impl Fn(&mut SplitMix64) -> Shape) -> Tally {
    let histories = histories * scale();
    let mut tally = Tally::default();
    for seed in 0..histories {
        let mut draw = SplitMix64::new(seed ^ salt << 32);
        let shape = Shape { seed: seed ^ salt << 32, ..shape(&mut draw) };
        let mut history = generate(&shape);
        if draw.chance(200_000) {
            history.initial = Some(Bytes::from_static(b"0000001"));
        }
        let part = [0, 40_000, 150_000][draw.below(3) as usize];
        corrupt_responses(&mut history, &mut draw, part);
        compare(&history, &mut tally);
    }
    // The comparison is only meaningful if both verdicts are common.
    assert!(tally.right > histories / 10 && tally.wrong > histories / 20, "{tally:?}");
    tally
}

fn shape(draw: &mut SplitMix64, values: u64, mix: Mix) -> Shape {
    Shape {
        operations: 1 + draw.below(12),
        clients: 1 + draw.below(6),
        keys: 1,
        values,
        unknown: [0, 0, 100_000, 400_000][draw.below(4) as usize],
        mix,
        seed: 0,
    }
}

#[test]
fn register_with_unique_values() {
    let tally = run(4_000, 1, |draw| shape(draw, 0, Mix::REGISTER));
    assert!(tally.by_zones > 1_000 * scale(), "{tally:?}");
}

#[test]
fn register_with_repeated_values() {
    run(4_000, 2, |draw| {
        let values = 1 + draw.below(4);
        shape(draw, values, Mix::REGISTER)
    });
}

#[test]
fn cas_register() {
    let mix = Mix { get: 30, put: 30, append: 0, cas: 40, delete: 0 };
    let tally = run(4_000, 3, |draw| {
        let values = draw.below(5);
        shape(draw, values, mix)
    });
    assert!(tally.by_zones > 1_000 * scale(), "{tally:?}");
}

#[test]
fn store_with_unique_values() {
    let tally = run(4_000, 4, |draw| shape(draw, 0, Mix::STORE));
    assert!(tally.by_zones > 1_000 * scale(), "{tally:?}");
}

#[test]
fn store_with_repeated_values() {
    run(4_000, 5, |draw| {
        let values = 1 + draw.below(3);
        shape(draw, values, Mix::STORE)
    });
}

#[test]
fn high_concurrency() {
    run(2_000, 6, |draw| Shape {
        clients: 4 + draw.below(6),
        operations: 7 + draw.below(6),
        ..shape(draw, draw.clone().below(4), Mix::STORE)
    });
}

#[test]
fn append_heavy_store() {
    let mix = Mix { get: 40, put: 10, append: 50, cas: 5, delete: 5 };
    run(4_000, 7, |draw| {
        let values = [0, 0, 2][draw.below(3) as usize];
        let operations = 1 + draw.below(10);
        Shape { operations, ..shape(draw, values, mix) }
    });
}

/// Operations with unknown outcomes may or may not take effect. The checker groups them to speed up
/// its search, and must still use each one at most once.
#[test]
fn many_unknown_outcomes() {
    let mix = Mix { get: 15, put: 30, append: 10, cas: 40, delete: 5 };
    run(4_000, 8, |draw| Shape {
        operations: 6 + draw.below(9),
        unknown: 300_000 + draw.below(300_000),
        ..shape(draw, draw.clone().below(4), mix)
    });
}

/// Builds an operation. Its outcome is unknown if `returned` is `None`.
fn operation(op: Op, invoked: u64, returned: Option<u64>, output: Output) -> Operation {
    Operation {
        id: OpId { client: invoked, number: 1 },
        op,
        invoked_seq: invoked,
        invoked_at: invoked,
        returned_seq: returned.unwrap_or(u64::MAX),
        returned_at: returned.unwrap_or(u64::MAX),
        outcome: match returned {
            Some(_) => Outcome::Ok { output, path: ReadPath::Log, index: 0 },
            None => Outcome::Unknown("timeout".into()),
        },
    }
}

/// The read of `y` forces `put y` to follow `put q`. The compare-and-swap mismatch on `x` can
/// therefore only be explained by `put v`, whose outcome is unknown. The checker sets that write
/// aside for later use while `put y` still looks like an alternative. It must not use the write
/// again for the last mismatch.
#[test]
fn pooled_write_is_used_at_most_once() {
    let key = || Bytes::from_static(b"k");
    let put = |value: &'static str, invoked, returned| {
        operation(Op::Put { key: key(), value: value.into() }, invoked, returned, Output::Done)
    };
    let get = |value: &'static str, invoked, returned| {
        let output = Output::Value(Some(value.into()));
        operation(Op::Get { key: key() }, invoked, Some(returned), output)
    };
    let mismatch = |expect: &'static str, invoked, returned| {
        let op = Op::Cas { key: key(), expect: Some(expect.into()), value: "new".into() };
        operation(op, invoked, Some(returned), Output::Swapped(false))
    };
    let mut history = History {
        initial: Some("x".into()),
        operations: vec![
            put("v", 1, None),
            put("y", 2, Some(14)),
            mismatch("v", 3, 7),
            mismatch("x", 5, 6),
            put("q", 8, Some(9)),
            get("q", 10, 11),
            get("y", 12, 13),
        ],
    };
    compare(&history, &mut Tally::default());
    assert_eq!(verdict(&history, SearchMethod::Searches), Some(true));
    history.operations.push(mismatch("y", 15, 16));
    compare(&history, &mut Tally::default());
    assert_eq!(verdict(&history, SearchMethod::Searches), Some(false));
}

/// With this many identical operations of unknown outcome, the checker postpones some of them. Its
/// verdict may occasionally be inconclusive, but must never be wrong.
#[test]
fn many_identical_optional_operations() {
    let histories = 600 * scale();
    let mut right = 0;
    let mut wrong = 0;
    let mut unknown = 0;
    for seed in 0..histories {
        let mut draw = SplitMix64::new(seed ^ 7 << 32);
        let mut history = generate(&Shape {
            operations: 16 + draw.below(14),
            clients: 2 + draw.below(6),
            keys: 1,
            values: 1 + draw.below(2),
            unknown: 300_000 + draw.below(300_000),
            mix: Mix { get: 40, put: 20, append: 0, cas: 10, delete: 30 },
            seed: seed ^ 7 << 32,
        });
        corrupt_responses(&mut history, &mut draw, 300_000);
        let expected = wing_gong_lowe(&history);
        match verdict(&history, SearchMethod::Searches) {
            Some(verdict) => assert_eq!(verdict, expected, "{:#?}", history.operations),
            None => unknown += 1,
        }
        *if expected { &mut right } else { &mut wrong } += 1;
    }
    assert!(right > histories / 10 && wrong > histories / 20, "{right} {wrong}");
    println!("{right} linearizable, {wrong} not linearizable, {unknown} undecided");
    assert!(unknown < histories / 100, "{unknown}");
}

/// Twelve deletes with unknown outcomes can explain twelve reads of an absent key, but not
/// thirteen. The checker initially postpones most of the deletes, and must bring them back when
/// they are needed.
#[test]
fn deferred_operations_are_promoted_when_needed() {
    let key = || Bytes::from_static(b"k");
    let mut operations: Vec<Operation> =
        (0..12).map(|at| operation(Op::Delete { key: key() }, at, None, Output::Done)).collect();
    for turn in 0..13 {
        let at = 100 + turn * 10;
        let value = [Some("a"), Some("b")][turn as usize % 2].map(Bytes::from);
        let put = Op::Put { key: key(), value: value.clone().expect("both values are present") };
        operations.push(operation(put, at, Some(at + 1), Output::Done));
        for (pos, seen) in [(2, value), (4, None)] {
            let get = Op::Get { key: key() };
            operations.push(operation(get, at + pos, Some(at + pos + 1), Output::Value(seen)));
        }
        let history = History { initial: None, operations: operations.clone() };
        assert_eq!(verdict(&history, SearchMethod::Searches), Some(turn < 12), "{turn}");
    }
}
