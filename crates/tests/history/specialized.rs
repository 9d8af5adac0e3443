//! Compares the algorithms for queues, sets and counters with an enumeration of all orders and with
//! the generic search, and checks that they scale.

use std::mem::discriminant;

use squall_history::linearizability::{
    DetailedVerdict, SearchLimits, SearchMethod, ViolationExplanation, explain, linearizations,
};
use squall_history::{History, OpId, Operation, Outcome};
use squall_system::{Op, Output, Random, ReadPath, model};

use crate::objects::{SplitMix64, State, has_order};
use crate::scale;

/// A model's name, and a function that generates a call for it from an RNG and a unique number.
type Workload = (&'static str, fn(&mut SplitMix64, u64) -> String);

const QUEUE: Workload = ("queue", |rng, number| match rng.below(2) {
    0 => format!("enqueue {number}"),
    _ => "dequeue".to_owned(),
});
const GROWING_SET: Workload = ("set", |rng, number| match rng.below(4) {
    0 => "read".to_owned(),
    _ => format!("add {number}"),
});
/// A set workload that adds and removes each element at most once.
const UNIQUE_SET: Workload = ("set", |rng, number| match (rng.below(6), number % 2) {
    (0, _) => "read".to_owned(),
    (1, _) => format!("contains {}", (number / 2).saturating_sub(rng.below(3))),
    (_, 0) => format!("add {}", number / 2),
    _ => format!("remove {}", number / 2),
});
const SMALL_SET: Workload = ("set", |rng, _| match rng.below(7) {
    0 | 1 => "read".to_owned(),
    other => {
        format!("{} {}", ["contains", "add", "remove"][(other as usize - 1) / 2], rng.below(2))
    }
});
const COUNTER: Workload = ("counter", |rng, _| match rng.below(10) {
    0..3 => "read".to_owned(),
    _ => format!("add {}", 1 + rng.below(5)),
});
const SIGNED_COUNTER: Workload = ("counter", |rng, _| match rng.below(6) {
    0 | 1 => "read".to_owned(),
    2 => "next".to_owned(),
    _ => format!("add {}", rng.below(7) as i64 - 3),
});

/// Generates a linearizable history in which `unknown` percent of the outcomes are unknown.
fn generate(
    workload: Workload,
    size: u64,
    clients: u64,
    unknown: u64,
    rng: &mut SplitMix64,
) -> History {
    let mut free = vec![0; clients as usize];
    let mut intervals = Vec::new();
    for number in 0..size {
        let client = (0..free.len()).min_by_key(|client| free[*client]).expect("there are clients");
        let longest = [20, 100, 400][rng.below(3) as usize];
        let start = free[client] + 1 + rng.below(10);
        let length = 2 + rng.below(longest);
        free[client] = start + length;
        intervals.push((start + 1 + rng.below(length - 1), start, start + length, number));
    }
    intervals.sort_unstable();
    let mut state = State::of(workload.0);
    let model = model::find_built_in_model(workload.0).expect("the model is built in");
    let mut operations = Vec::new();
    for (_, start, end, number) in intervals {
        let op = Op::from_model_call("x".into(), model, &workload.1(rng, number));
        let call = op.as_model_call().expect("the call is valid");
        let is_unknown = rng.below(100) < unknown;
        let is_applied = !is_unknown || rng.below(2) == 0;
        let result =
            if is_applied { state.call(call.kind.name, call.argument) } else { String::new() };
        let invoked = start * size + number;
        let returned = end * size + number;
        operations.push(Operation {
            id: OpId { client: number, number: 1 },
            invoked_seq: invoked,
            invoked_at: invoked,
            returned_seq: if is_unknown { u64::MAX } else { returned },
            returned_at: returned,
            outcome: match (is_unknown, call.kind.returns_value) {
                (true, _) => Outcome::Unknown("timeout".into()),
                (_, true) => ok(Output::Value((!result.is_empty()).then(|| result.into()))),
                (_, false) => ok(Output::Done),
            },
            op,
        });
    }
    operations.sort_by_key(|operation| operation.invoked_seq);
    History { initial: None, operations }
}

fn ok(output: Output) -> Outcome {
    Outcome::Ok { output, path: ReadPath::Log, index: 0 }
}

/// Replaces a random operation's outcome with a failure, or with the outcome of another call of the
/// same kind.
fn corrupt(history: &mut History, rng: &mut SplitMix64) {
    let operations = &mut history.operations;
    let name = |o: &Operation| o.op.as_model_call().map(|call| call.kind.name);
    let target = rng.below(operations.len() as u64) as usize;
    let donors = operations.iter().filter(|o| name(o) == name(&operations[target]));
    let mut donors: Vec<Outcome> = donors.map(|o| o.outcome.clone()).collect();
    donors.retain(|outcome| matches!(outcome, Outcome::Ok { output: Output::Value(_), .. }));
    donors.push(Outcome::Failed("refused".into()));
    let operation = &mut operations[target];
    operation.outcome = donors.swap_remove(rng.below(donors.len() as u64) as usize);
    operation.returned_seq = operation.returned_at;
}

fn check(history: &History, method: SearchMethod, budget: u64) -> DetailedVerdict {
    explain(history, SearchLimits { method, ..SearchLimits::new(budget) }, &mut |_, _| true)
}

/// Returns the operations invoked by sequence number `horizon`, excluding failed ones. Those that
/// return after `horizon` are given an unknown outcome.
fn prefix(history: &History, horizon: u64) -> Vec<Operation> {
    let mut operations = history.operations.clone();
    operations.retain(|o| o.invoked_seq <= horizon && !matches!(o.outcome, Outcome::Failed(_)));
    for operation in operations.iter_mut().filter(|o| o.returned_seq > horizon) {
        operation.outcome = Outcome::Unknown("open".into());
        operation.returned_seq = u64::MAX;
    }
    operations
}

/// Asserts that the reported linearization explains every response up to `horizon`.
fn assert_order_is_valid(history: &History, horizon: u64) {
    let found = linearizations(history, SearchLimits::new(10_000_000), &mut |_, _| true);
    let mut left = prefix(history, u64::MAX - 1);
    let mut state = None;
    for id in &found[0].order {
        let next = left.remove(left.iter().position(|o| o.id == *id).expect("it occurs once"));
        let is_in_time = |o: &Operation| o.returned_seq > horizon.min(next.invoked_seq);
        assert!(left.iter().all(is_in_time), "{id} is too early: {history:?}");
        let (after, result) = next.op.apply(state.as_ref());
        if let (Outcome::Ok { output, .. }, true) = (&next.outcome, next.returned_seq <= horizon) {
            assert!(next.op.results_match(&result, output), "{id} is wrong: {history:?}");
        }
        state = after;
    }
    assert!(left.iter().all(|o| o.returned_seq > horizon), "the order is incomplete: {history:?}");
}

#[test]
fn small_histories_match_brute_force() {
    for workload in [QUEUE, GROWING_SET, UNIQUE_SET, SMALL_SET, COUNTER, SIGNED_COUNTER] {
        let mut rng = SplitMix64(1);
        let mut failures = 0;
        let cases = 400 * scale();
        for _ in 0..cases {
            let size = 3 + rng.below(7);
            let clients = 1 + rng.below(5);
            let unknown = 20 * rng.below(3);
            let mut history = generate(workload, size, clients, unknown, &mut rng);
            (0..rng.below(4)).for_each(|_| corrupt(&mut history, &mut rng));
            let is_valid = |horizon| {
                has_order(
                    &State::of(workload.0),
                    &prefix(&history, horizon).iter().collect::<Vec<_>>(),
                )
            };
            let horizon = match check(&history, SearchMethod::All, 1_000_000) {
                DetailedVerdict::Yes => u64::MAX - 1,
                DetailedVerdict::No(proof) => {
                    failures += 1;
                    assert!(!is_valid(u64::MAX - 1), "false alarm: {history:?}");
                    let shown = History { initial: None, operations: proof.cited.clone() };
                    let shown = prefix(&shown, u64::MAX - 1);
                    assert!(
                        !has_order(&State::of(workload.0), &shown.iter().collect::<Vec<_>>()),
                        "the displayed operations are linearizable: {proof:?}"
                    );
                    let failing = history.operations.iter().find(|o| o.id == proof.failing_op);
                    let returned = failing.expect("the operation exists").returned_seq;
                    // An open `next` is only tried with the result that it returns later.
                    let has_next = format!("{history:?}").contains("next");
                    assert!(
                        has_next || !is_valid(returned),
                        "{returned} is too early: {history:?}"
                    );
                    returned - 1
                }
                DetailedVerdict::Unknown(reason) => panic!("{reason}"),
            };
            assert!(is_valid(horizon), "missed a violation before {horizon}: {history:?}");
            assert_order_is_valid(&history, horizon);
        }
        // Both verdicts must be common. The lowest failure rate of any workload is 9.5%.
        assert!((cases / 20..cases * 9 / 10).contains(&failures), "{failures} of {cases} failed");
    }
}

#[test]
fn displayed_calls_are_contradictory_after_any_hidden_calls() {
    let mut rng = SplitMix64(3);
    let mut counts = [0; 2];
    for _ in 0..300 * scale() {
        let mut history = generate(SMALL_SET, 40, 3, 0, &mut rng);
        corrupt(&mut history, &mut rng);
        let unindexed = check(&history, SearchMethod::All, 1_000_000);
        // Log indexes select the generic search.
        for operation in &mut history.operations {
            if let Outcome::Ok { index, .. } = &mut operation.outcome {
                *index = operation.returned_seq;
            }
        }
        let DetailedVerdict::No(proof) = check(&history, SearchMethod::All, 1_000_000) else {
            continue;
        };
        let elements = |text: &[u8]| {
            String::from_utf8_lossy(text).split_whitespace().map(str::to_owned).collect()
        };
        let states = match &proof.claim {
            ViolationExplanation::NoObjectOrder { before, .. } => {
                vec![before.clone().unwrap_or_default()]
            }
            ViolationExplanation::WrongMembership { element, .. } => {
                vec![element.clone(), "".into()]
            }
            _ => continue,
        };
        for state in states.iter().map(|state| State::Set(elements(state))) {
            assert!(!has_order(&state, &proof.cited.iter().collect::<Vec<_>>()), "{proof:?}");
        }
        assert!(
            matches!(unindexed, DetailedVerdict::No(other) if other.claim.kind() == proof.claim.kind())
        );
        counts[states.len() - 1] += 1;
    }
    assert!(counts.iter().all(|count| *count > 0), "{counts:?}");
}

#[test]
fn longer_histories_match_generic_search() {
    for workload in [QUEUE, GROWING_SET, UNIQUE_SET, SMALL_SET, COUNTER, SIGNED_COUNTER] {
        let mut rng = SplitMix64(2);
        let mut compared = 0;
        for _ in 0..25 * scale() {
            let mut history = generate(workload, 20, 4, 15, &mut rng);
            (0..rng.below(3)).for_each(|_| corrupt(&mut history, &mut rng));
            let expected = check(&history, SearchMethod::Searches, 20_000);
            if !matches!(expected, DetailedVerdict::Unknown(_)) {
                let found = check(&history, SearchMethod::All, 1_000_000);
                assert_eq!(discriminant(&found), discriminant(&expected), "{history:?}");
                compared += 1;
            }
        }
        assert!(compared > 15 * scale(), "the generic search decided only {compared} histories");
    }
}

#[test]
fn large_histories_with_unknown_outcomes_are_decided() {
    for (workload, size) in
        [(QUEUE, 10_000), (GROWING_SET, 1_000), (UNIQUE_SET, 2_000), (COUNTER, 1_000)]
    {
        let mut history = generate(workload, size, 10, 5, &mut SplitMix64(3));
        assert_eq!(check(&history, SearchMethod::All, 1_000_000), DetailedVerdict::Yes);
        let is_query =
            |o: &&mut Operation| matches!(o.outcome, Outcome::Ok { output: Output::Value(_), .. });
        let last = history.operations.iter_mut().rfind(is_query).expect("there is a query");
        last.outcome = ok(Output::Value(Some("-1".into())));
        let id = last.id;
        let verdict = check(&history, SearchMethod::All, 1_000_000);
        assert!(
            matches!(&verdict, DetailedVerdict::No(proof) if proof.failing_op == id),
            "{verdict:?}"
        );
    }
}

/// Unused additions offer many wrong ways to explain a read, which only later reads refute.
#[test]
fn counter_with_timeouts_that_never_took_effect_is_decided() {
    for seed in 0..3 {
        let mut history = generate(COUNTER, 1_000, 10, 0, &mut SplitMix64(seed));
        let additions = history.operations.iter().filter(|o| !o.op.is_read()).step_by(14);
        let time_out = |operation: &Operation| Operation {
            id: OpId { number: 2, ..operation.id },
            returned_seq: u64::MAX,
            outcome: Outcome::Unknown("timeout".into()),
            ..operation.clone()
        };
        let timeouts: Vec<Operation> = additions.map(time_out).collect();
        history.operations.extend(timeouts);
        history.operations.sort_by_key(|operation| operation.invoked_seq);
        assert_eq!(
            check(&history, SearchMethod::All, 2_000_000),
            DetailedVerdict::Yes,
            "seed {seed}"
        );
    }
}

#[test]
fn register_linearizations_are_valid() {
    use crate::synthetic::{Mix, Shape, generate};
    for seed in 0..100 * scale() {
        let mix = if seed % 2 == 0 { Mix::STORE } else { Mix::REGISTER };
        let shape = Shape {
            operations: 30,
            clients: 4,
            keys: 1,
            values: seed % 4,
            unknown: 150_000,
            mix,
            seed,
        };
        assert_order_is_valid(&generate(&shape), u64::MAX - 1);
    }
}
