//! Tests the linearizability checker on objects other than key-value stores. Its verdicts are
//! compared with a brute-force search over independent implementations of each model.

use crate::scale;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use squall_history::formats::{self, FormatHints};
use squall_history::linearizability::{
    BriefVerdict, DetailedVerdict, SearchLimits, check_linearizable, explain, linearizable,
    linearizations,
};
use squall_history::{History, OpId, Operation, Outcome};
use squall_system::{ModelCall, Op, Output, Random, ReadPath, model};

/// A SplitMix64 generator.
pub(crate) struct SplitMix64(pub(crate) u64);

impl Random for SplitMix64 {
    fn next_u64(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let word = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ word >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        word ^ word >> 31
    }
}

/// The reference implementation of each built-in model.
#[derive(Clone, Debug)]
enum State {
    Queue(VecDeque<String>),
    Set(BTreeSet<String>),
    Counter(i64),
    Lock(Option<String>),
    Registers(BTreeMap<String, String>),
}

impl State {
    fn of(model: &str) -> State {
        match model {
            "queue" => State::Queue(VecDeque::new()),
            "set" => State::Set(BTreeSet::new()),
            "counter" => State::Counter(0),
            "lock" => State::Lock(None),
            "multi-register" => State::Registers(BTreeMap::new()),
            other => panic!("model {other} has no reference implementation"),
        }
    }

    /// Executes a call and returns its result, which is empty if there is none.
    fn call(&mut self, call: &str, argument: &str) -> String {
        match self {
            State::Queue(items) => match call {
                "enqueue" => {
                    items.push_back(argument.to_owned());
                    String::new()
                }
                "dequeue" => items.pop_front().unwrap_or_default(),
                _ => items.iter().cloned().collect::<Vec<_>>().join(" "),
            },
            State::Set(items) => match call {
                "add" => {
                    items.insert(argument.to_owned());
                    String::new()
                }
                "remove" => {
                    items.remove(argument);
                    String::new()
                }
                "contains" => items.contains(argument).to_string(),
                _ => items.iter().cloned().collect::<Vec<_>>().join(" "),
            },
            State::Counter(sum) => {
                match call {
                    "next" => *sum += 1,
                    "add" => *sum += argument.parse::<i64>().expect("the argument is a number"),
                    _ => {}
                }
                if call == "add" { String::new() } else { sum.to_string() }
            }
            State::Lock(holder) => match call {
                "acquire" if holder.is_none() => {
                    *holder = Some(argument.to_owned());
                    "true".to_owned()
                }
                "release" if holder.as_deref() == Some(argument) => {
                    *holder = None;
                    "true".to_owned()
                }
                "acquire" | "release" => "false".to_owned(),
                _ => holder.clone().unwrap_or_default(),
            },
            State::Registers(all) if call == "txn" => {
                let mut answers = Vec::new();
                for step in argument.split(' ') {
                    if let Some((name, value)) = step.split_once('=') {
                        all.insert(name.to_owned(), value.to_owned());
                    } else {
                        let value = all.get(step).cloned().unwrap_or_default();
                        answers.push(format!("{step}={value}"));
                    }
                }
                answers.join(" ")
            }
            State::Registers(all) => {
                let pairs = all.iter().map(|(name, value)| format!("{name}={value}"));
                pairs.collect::<Vec<_>>().join(" ")
            }
        }
    }
}

/// Returns whether some order of the operations in `left` produces every recorded response.
fn has_order(state: &State, left: &[&Operation]) -> bool {
    let Some(first_return) = left.iter().map(|o| o.returned_seq).min() else { return true };
    if first_return == u64::MAX {
        return true;
    }
    let can_be_next = |o: &&&Operation| o.invoked_seq < first_return;
    left.iter().filter(can_be_next).any(|next| {
        let call = next.op.as_model_call().expect("the operation is a call");
        let mut state = state.clone();
        let right = state.call(call.kind.name, call.argument);
        let is_right = match &next.outcome {
            Outcome::Ok { output: Output::Value(answer), .. } => {
                let answer = answer.as_deref().unwrap_or_default();
                // A counter that has never been modified is absent, which reads as zero.
                let is_zero = matches!(state, State::Counter(0)) && answer.is_empty();
                answer == right.as_bytes() || is_zero && right == "0"
            }
            _ => true,
        };
        let others: Vec<&Operation> = left.iter().filter(|o| o.id != next.id).copied().collect();
        is_right && has_order(&state, &others)
    })
}

/// Generates a short history of three clients, in which most responses are correct.
fn drawn(model: &'static dyn squall_system::Model, draw: &mut SplitMix64) -> History {
    let mut state = State::of(model.name());
    let mut operations: Vec<Operation> = Vec::new();
    let mut free = [0u64; 3];
    let mut seq = 0;
    for number in 1..=3 + draw.below(4) {
        let client = draw.below(3);
        let invoked_seq = 10 * seq.max(free[client as usize]) + client;
        let returned_seq = invoked_seq + 5 + 10 * draw.below(4);
        free[client as usize] = returned_seq / 10 + 1;
        seq += draw.below(2);
        let asked = match draw.below(5) {
            0 => "read".to_owned(),
            _ => model.generate(draw, client, number),
        };
        let text = ModelCall::encode(model, &asked);
        let call = ModelCall::parse(&text).expect("the operation is a call");
        // Calls execute in loop order. That may contradict real-time order, which yields further
        // violations.
        let mut answer = state.call(call.kind.name, call.argument);
        if draw.below(8) == 0 {
            answer = ["", "1", "true", "2.1", "r0="][draw.below(5) as usize].to_owned();
        }
        let output = match call.kind.returns_value {
            true => Output::Value((!answer.is_empty()).then(|| answer.into())),
            false => Output::Done,
        };
        let is_unknown = draw.below(8) == 0;
        operations.push(Operation {
            id: OpId { client: client + 1, number },
            op: Op::Call { key: "x".into(), call: text, model: Default::default() },
            invoked_seq,
            invoked_at: invoked_seq,
            returned_seq: if is_unknown { u64::MAX } else { returned_seq },
            returned_at: returned_seq,
            outcome: match is_unknown {
                true => Outcome::Unknown("timeout".into()),
                false => Outcome::Ok { output, path: ReadPath::Log, index: 0 },
            },
        });
    }
    operations.sort_by_key(|operation| operation.invoked_seq);
    History { initial: None, operations }
}

#[test]
fn every_model_agrees_with_the_definition() {
    for model in model::built_in_models() {
        let mut draw = SplitMix64(7);
        let mut count = [0; 2];
        for _ in 0..400 * scale() {
            let history = drawn(model, &mut draw);
            let right =
                has_order(&State::of(model.name()), &history.operations.iter().collect::<Vec<_>>());
            let found = check_linearizable(&history, SearchLimits::new(1_000_000));
            let is_yes = found == BriefVerdict::Yes;
            assert!(is_yes || matches!(found, BriefVerdict::No(_)), "{found:?}");
            assert_eq!(is_yes, right, "{model:?}: {history:#?}");
            if right {
                assert_order_is_valid(&history);
            }
            count[usize::from(right)] += 1;
        }
        assert!(
            count.iter().all(|count| *count > 20 * scale()),
            "{model:?}: one verdict is too rare: {count:?}"
        );
    }
}

#[test]
fn set_without_removals_agrees_with_the_definition() {
    let set = model::built_in_models().find(|model| model.name() == "set").unwrap();
    let is_linearizable = |operations: &[Operation]| {
        has_order(&State::of("set"), &operations.iter().collect::<Vec<_>>())
    };

    let mut draw = SplitMix64(3);
    let mut count = [0; 2];
    for _ in 0..5_000 * scale() {
        let mut history = drawn(set, &mut draw);
        history.operations.retain(|o| o.op.as_model_call().unwrap().kind.name != "remove");

        let is_right = is_linearizable(&history.operations);
        count[usize::from(is_right)] += 1;
        let DetailedVerdict::No(proof) = linearizable(&history, 0) else {
            assert!(is_right, "{history:#?}");
            if !history.operations.is_empty() {
                assert_order_is_valid(&history);
            }
            continue;
        };

        // The failing response must be the first one that has no explanation.
        assert!(!is_linearizable(&before(&history, proof.horizon + 1)), "{history:#?}");
        assert!(is_linearizable(&before(&history, proof.horizon)), "{history:#?}");
    }
    assert!(count.iter().all(|count| *count > 500), "one verdict is too rare: {count:?}");
}

/// Returns the operations of `history` as they were known before the event `end`.
fn before(history: &History, end: u64) -> Vec<Operation> {
    let mut operations = history.operations.clone();
    operations.retain(|operation| operation.invoked_seq < end);
    for operation in operations.iter_mut().filter(|operation| operation.returned_seq >= end) {
        operation.returned_seq = u64::MAX;
        operation.outcome = Outcome::Unknown("in flight".into());
    }
    operations
}

#[test]
fn set_with_many_timeouts_is_decided_without_a_search() {
    // Every fourth addition times out, and half of those take effect.
    let mut additions = String::new();
    for element in 0..1_000 {
        for kind in ["invoke", if element % 4 == 0 { "info" } else { "ok" }] {
            additions +=
                &format!("{{:process {element} :type :{kind} :f :add :value {element}}}\n");
        }
    }
    let check_from = |initial: Option<&str>, lost, extra| {
        let present = (0..1_000).filter(|element| element % 8 != 0 && *element != lost);
        let present = String::from_iter(present.map(|element| format!("{element} ")));
        let text = format!(
            "{additions}{{:process 1000 :type :invoke :f :read :value nil}}\n\
             {{:process 1000 :type :ok :f :read :value #{{{present}{extra}}}}}"
        );
        let parsed = formats::parse_history(text.as_bytes(), &FormatHints::default()).unwrap();
        let initial = initial.map(|elements| elements.to_owned().into());
        linearizable(&History { initial, ..parsed.history }, 0)
    };
    let check = |lost, extra| check_from(None, lost, extra);

    assert_eq!(check(4, ""), DetailedVerdict::Yes, "an addition that timed out may be lost");
    let DetailedVerdict::No(lost) = check(5, "") else { panic!("5 was acknowledged") };
    assert!(lost.message.contains("and missed op c5.1 (add 5"), "{}", lost.message);
    let DetailedVerdict::No(invented) = check(4, "1000") else { panic!("1000 was never added") };
    assert!(invented.message.contains("impossible in any order"), "{}", invented.message);

    // The same read is right if the set starts with that element, and then it must not lack it.
    assert_eq!(check_from(Some("1000"), 4, "1000"), DetailedVerdict::Yes);
    assert!(matches!(check_from(Some("1000"), 4, ""), DetailedVerdict::No(_)));
}

#[test]
fn check_of_a_set_can_be_cancelled_at_any_step() {
    let call = |f: &str, value: &str| {
        format!(
            "{{:process 1 :type :invoke :f :{f} :value {value}}}\n\
             {{:process 1 :type :ok :f :{f} :value {value}}}\n"
        )
    };

    for (last_read, is_valid) in [("#{1 2}", true), ("#{2}", false)] {
        let calls = [("add", "1"), ("read", "#{1}"), ("add", "2"), ("read", last_read)];
        let text = String::from_iter(calls.map(|(f, value)| call(f, value)));
        let parsed = formats::parse_history(text.as_bytes(), &FormatHints::default()).unwrap();
        let check = |steps_max: u64| {
            let mut steps = 0;
            let verdict = explain(&parsed.history, SearchLimits::new(0), &mut |_, _| {
                steps += 1;
                steps <= steps_max
            });
            (verdict, steps)
        };

        let (verdict, steps) = check(u64::MAX);
        assert!(steps > 0 && (verdict == DetailedVerdict::Yes) == is_valid, "{verdict:?}");
        for steps_max in 0..steps {
            let (verdict, taken) = check(steps_max);
            assert!(matches!(verdict, DetailedVerdict::Inconclusive(_)), "{verdict:?}");
            assert_eq!(taken, steps_max + 1);
        }
    }
}

#[test]
fn calls_round_trip_through_edn() {
    for model in model::built_in_models() {
        let mut draw = SplitMix64(11);
        for _ in 0..300 {
            let history = drawn(model, &mut draw);
            let all: Vec<&Operation> = history.operations.iter().collect();
            if !has_order(&State::of(model.name()), &all) {
                // EDN can't represent some of the malformed responses.
                continue;
            }
            let mut text = Vec::new();
            formats::write_jepsen_edn(&history, &mut text).expect("memory");
            let model = Some(formats::HistoryModel::Object(model));
            let hints = FormatHints { model, ..FormatHints::default() };
            let again = formats::parse_history(&text, &hints)
                .expect("the exported EDN should parse")
                .history;
            let known = |history: &History| -> Vec<(Op, Option<Outcome>)> {
                let is_known = |o: &Operation| matches!(o.outcome, Outcome::Ok { .. });
                let known = |o: &Operation| is_known(o).then(|| o.outcome.clone());
                history.operations.iter().map(|o| (o.op.clone(), known(o))).collect()
            };
            assert_eq!(known(&again), known(&history), "{}", String::from_utf8_lossy(&text));
        }
    }
}

#[test]
fn counterexample_shows_object_state() {
    let calls = [
        ("queue.enqueue 1", None),
        ("queue.enqueue 2", None),
        ("queue.dequeue", Some("2")),
        ("queue.dequeue", Some("1")),
    ];
    let operations = (1..).zip(calls).map(|(number, (call, answer)): (u64, _)| Operation {
        id: OpId { client: 1, number },
        op: Op::Call { key: "q".into(), call: call.into(), model: Default::default() },
        invoked_seq: 10 * number,
        invoked_at: 1_000_000_000 * number,
        returned_seq: 10 * number + 5,
        returned_at: 1_000_000_000 * number + 1_000_000,
        outcome: Outcome::Ok {
            output: answer.map_or(Output::Done, |answer: &str| Output::Value(Some(answer.into()))),
            path: ReadPath::Log,
            index: 0,
        },
    });
    let history = History { initial: None, operations: operations.collect() };
    let DetailedVerdict::No(proof) = linearizable(&history, 1_000) else {
        panic!("dequeuing out of order should be a violation");
    };
    assert_eq!(
        proof.message,
        "op c1.3 (dequeue on q) returned \"2\" at 3.001s, which is impossible in any order of the calls; in the longest valid order, the object holds nothing before the other calls shown, and \"1 2\" after them"
    );
    assert_eq!(
        (proof.explained_response_count, proof.response_count, proof.failing_op.number),
        (2, 4, 3)
    );
}

/// Asserts that the reported linearization explains every response.
fn assert_order_is_valid(history: &History) {
    let found = linearizations(history, SearchLimits::new(10_000_000), &mut |_, _| true);
    let mut left = history.operations.clone();
    left.retain(|o| !matches!(o.outcome, Outcome::Failed(_)));

    let mut state = None;
    for id in &found[0].order {
        let next = left.remove(left.iter().position(|o| o.id == *id).expect("it occurs once"));
        let is_in_time = left.iter().all(|o| o.returned_seq > next.invoked_seq);
        assert!(is_in_time, "{id} is too early: {history:?}");
        let (after, result) = next.op.apply(state.as_ref());
        if let Outcome::Ok { output, .. } = &next.outcome {
            assert!(next.op.results_match(&result, output), "{id} is wrong: {history:?}");
        }
        state = after;
    }
    assert!(left.iter().all(|o| o.returned_seq == u64::MAX), "incomplete order: {history:?}");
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
        assert_order_is_valid(&generate(&shape));
    }
}
