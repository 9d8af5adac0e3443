//! Property tests that compare the checker with an enumeration of all orders. Values are chosen so
//! that appends overlap, as in `a`, `ab` and `aba`.

use crate::reference::{Held, apply, brute_force};
use crate::scale;
use proptest::prelude::*;
use squall_history::{DetailedVerdict, History, OpId, Operation, Outcome, linearizable};
use squall_system::{Op, Output, ReadPath};

/// The random parameters of one operation.
#[derive(Clone, Debug)]
struct OpParams {
    what: u8,
    value: u8,
    expect: u8,
    /// Selects the result of a read or compare-and-swap.
    seen: u8,
    /// Selects the operation's outcome. Values below the test's `unknown` threshold mean an unknown
    /// outcome, and 9 means a failure.
    outcome_choice: u8,
    /// The number of later invocations that the operation overlaps.
    length: u8,
}

fn value(number: u8) -> Option<bytes::Bytes> {
    ["", "a", "b", "aa", "ab", "ba", "aba"].get(usize::from(number) % 8).map(|v| (*v).into())
}

fn operation(number: u64, drawn: &OpParams, unknown: u8) -> Operation {
    let key = bytes::Bytes::from_static(b"x");
    let some = |number: u8| value(number % 7).expect("indexes below 7 have a value");
    let (op, output) = match drawn.what {
        0..=3 => (Op::Get { key }, Output::Value(value(drawn.seen))),
        4..=5 => (Op::Put { key, value: some(drawn.value) }, Output::Done),
        6 => (Op::Delete { key }, Output::Done),
        7..=8 => (
            Op::Cas { key, expect: value(drawn.expect), value: some(drawn.value) },
            Output::Swapped(drawn.seen.is_multiple_of(2)),
        ),
        _ => (Op::Append { key, value: some(drawn.value % 3) }, Output::Done),
    };
    let invoked = number * 10;
    let returned = invoked + 1 + u64::from(drawn.length) * 10 + number % 7;
    let (outcome, returned_seq) = match drawn.outcome_choice {
        9 => (Outcome::Failed("refused".into()), returned),
        outcome_choice if outcome_choice < unknown => {
            (Outcome::Unknown("timeout".into()), u64::MAX)
        }
        _ => (Outcome::Ok { output, path: ReadPath::Log, index: 0 }, returned),
    };
    Operation {
        id: OpId { client: number + 1, number: 1 },
        op,
        invoked_seq: invoked,
        invoked_at: invoked,
        returned_seq,
        returned_at: returned,
        outcome,
    }
}

fn drawn(values: u8) -> impl Strategy<Value = OpParams> {
    let numbers = (0..10u8, 0..values, 0..8u8, 0..8u8, 0..10u8, 0..8u8);
    numbers.prop_map(|(what, value, expect, seen, outcome_choice, length)| OpParams {
        what,
        value,
        expect,
        seen,
        outcome_choice,
        length,
    })
}

/// Builds a history whose responses mostly come from a real execution. Purely random responses
/// would almost never be linearizable.
fn plausible(mut drawn: Vec<OpParams>, anomalies: u8, unknown: u8) -> History {
    let mut held: Held = None;
    // Pick a linearization point within each operation's interval.
    let point = |n: usize, d: &OpParams| {
        n * 10 + 1 + usize::from(d.length) * usize::from(d.expect) * 10 / 7
    };
    let mut order: Vec<usize> = (0..drawn.len()).collect();
    order.sort_by_key(|&n| (point(n, &drawn[n]), n));
    for number in order {
        let one = &mut drawn[number];
        let number = number as u64;
        let anomaly = (one.value + one.expect + number as u8) % 8 < anomalies;
        let mut asked = operation(number, one, 0);
        asked.outcome = Outcome::Unknown("asked".into());
        if !anomaly {
            let none = value(7);
            assert_eq!(none, None);
            match &asked.op {
                Op::Get { .. } => {
                    let seen = (0..8).find(|&n| value(n).map(|v| v.to_vec()) == held);
                    one.seen = seen.unwrap_or(one.seen);
                }
                Op::Cas { expect, .. } => {
                    one.seen = u8::from(held != expect.as_ref().map(|e| e.to_vec()));
                }
                _ => {}
            }
        }
        if one.outcome_choice != 9 {
            held = apply(&asked, &held).expect("an unknown outcome is always applicable");
        }
    }
    let operations = (0..).zip(&drawn).map(|(n, d)| operation(n, d, unknown)).collect();
    History { initial: None, operations }
}

fn assert_same_verdict(history: &History) -> Result<bool, TestCaseError> {
    let expected = brute_force(history);
    match linearizable(history, 1_000_000) {
        DetailedVerdict::Yes => {
            prop_assert!(expected, "the checker accepted a non-linearizable history")
        }
        DetailedVerdict::No(proof) => {
            prop_assert!(!expected, "the checker rejected a linearizable history");
            // The reported operations must be non-linearizable by themselves.
            let part = History { initial: None, operations: proof.cited };
            prop_assert!(!brute_force(&part), "the counterexample is linearizable: {part:?}");
        }
        DetailedVerdict::Inconclusive(reason) => prop_assert!(false, "{reason}"),
    }
    Ok(expected)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2_000 * scale() as u32,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn matches_brute_force(
        drawn in prop::collection::vec(drawn(7), 1..9), anomalies in 0..3u8, unknown in 0..4u8
    ) {
        assert_same_verdict(&plausible(drawn, anomalies, unknown))?;
    }

    #[test]
    fn matches_brute_force_with_few_values(
        drawn in prop::collection::vec(drawn(3), 1..9), anomalies in 0..2u8, unknown in 0..3u8
    ) {
        assert_same_verdict(&plausible(drawn, anomalies, unknown))?;
    }
}
