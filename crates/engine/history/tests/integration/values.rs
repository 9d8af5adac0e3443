//! Tests that parsing a history file preserves the meaning of its values.

use proptest::prelude::*;
use squall_history::formats::{self, FormatHints, HistoryModel};
use squall_history::linearizability::{DetailedVerdict, linearizable};
use squall_system::Random;

use crate::objects::SplitMix64;
use crate::scale;

/// Parses and checks a history. Returns `pass`, the violation's message or the parse error. Also
/// asserts that exporting and reparsing the history doesn't change the verdict.
fn check(text: &str, model: Option<&str>, initial: Option<&str>) -> String {
    let model = model.and_then(|name| HistoryModel::all().find(|model| model.name() == name));
    let hints =
        FormatHints { model, initial: initial.map(str::to_owned), ..FormatHints::default() };
    let found = match formats::parse_history(text.as_bytes(), &hints) {
        Ok(found) => found,
        Err(error) => return error.to_string(),
    };
    let verdict = linearizable(&found.history, 100_000);
    if found.history.initial.is_none() {
        let mut exported = Vec::new();
        formats::write_jepsen_edn(&found.history, &mut exported).expect("memory");
        let hints = FormatHints { model: Some(found.model), ..FormatHints::default() };
        let again = formats::parse_history(&exported, &hints).expect("the export should parse");
        let [before, after] = [&verdict, &linearizable(&again.history, 100_000)];
        assert_eq!(std::mem::discriminant(before), std::mem::discriminant(after), "{text}");
    }
    match verdict {
        DetailedVerdict::Yes => "pass".to_owned(),
        DetailedVerdict::No(proof) => format!("fail: {}", proof.message),
        DetailedVerdict::Inconclusive(reason) => panic!("{reason}"),
    }
}

/// Converts a script such as `add 1; read nil => 1` to a sequential history in EDN. Without `=>`,
/// the completion repeats the invocation's value.
fn edn(script: &str) -> String {
    let operations = script.split("; ").map(|step| {
        let (f, rest) = step.split_once(' ').expect("a step has a value");
        let (value, result) = rest.split_once(" => ").unwrap_or((rest, rest));
        let event = |kind, value| format!("{{:process 0 :type :{kind} :f :{f} :value {value}}}\n");
        event("invoke", value) + &event("ok", result)
    });
    operations.collect()
}

/// A reference representation of values, whose derived `PartialEq` defines which ones the parser
/// should treat as equal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Value {
    /// An index into a table of scalars, in which each row has several spellings of one value.
    Scalar(usize),
    List(Vec<Value>),
    Set(std::collections::BTreeSet<Value>),
    Map(std::collections::BTreeMap<usize, Value>),
}

const EDN: &[&[&str]] = &[
    &["1", "+1", "1N"],
    &["\"1\"", "\"\\u0031\""],
    &["1.0", "1.00", "10e-1"],
    &["1M", "1.0M"],
    &["1/2"],
    &["18446744073709551617"],
    &["18446744073709551616"],
    &["\"\""],
    &["\"a\""],
    &[":a"],
    &["a"],
    &["\\a", "\\u0061"],
    &["\":a\""],
    &["\"a b\"", "\"a\\u0020b\""],
    &["\"a\u{a0}b\""],
    &["\"a,b=c\""],
    &["\"[1]\""],
    &["\"nil\""],
    &["\"true\""],
    &["\"\\ud83d\\ude00\"", "\"\u{1f600}\""],
    &["#inst \"1\""],
    &["#uuid \"1\""],
    &["##Inf"],
    &["\\space"],
];
const JSON: &[&[&str]] = &[
    &["1", "1.0", "1e0"],
    &["\"1\"", "\"\\u0031\"", "{\"hex\":\"31\"}"],
    &["1.5", "15e-1"],
    &["9007199254740993"],
    &["9007199254740992"],
    &["true"],
    &["\"true\""],
    &["\"\""],
    &["\"[1]\""],
    &["\"null\""],
];

impl Value {
    /// Writes the value with a random choice of spelling, brackets and order.
    fn spell(&self, is_json: bool, rng: &mut SplitMix64) -> String {
        let (mut items, brackets): (Vec<String>, _) = match self {
            Value::Scalar(row) => {
                let table = if is_json { JSON } else { EDN };
                return table[*row][rng.below(table[*row].len() as u64) as usize].to_owned();
            }
            Value::List(items) => {
                let brackets = if is_json || rng.below(2) == 0 { ["[", "]"] } else { ["(", ")"] };
                (items.iter().map(|item| item.spell(is_json, rng)).collect(), brackets)
            }
            Value::Set(items) => {
                (items.iter().map(|v| v.spell(is_json, rng)).collect(), ["#{", "}"])
            }
            Value::Map(entries) => {
                let colon = if is_json { ":" } else { " " };
                let entry =
                    |(k, v): (_, &Value)| format!("\"{k}\"{colon}{}", v.spell(is_json, rng));
                (entries.iter().map(entry).collect(), ["{", "}"])
            }
        };
        if !matches!(self, Value::List(_)) && rng.below(2) == 0 {
            items.reverse();
        }
        format!("{}{}{}", brackets[0], items.join(", "), brackets[1])
    }
}

/// Generates a value, and a second one that is equal, similar or unrelated.
fn pairs(is_json: bool) -> impl Strategy<Value = (Value, Value)> {
    use prop::collection::{btree_map, vec};
    let scalar = (0..if is_json { JSON.len() } else { EDN.len() }).prop_map(Value::Scalar);
    let value = scalar.prop_recursive(2, 6, 3, move |inner| {
        let set = move |items: Vec<_>| match is_json {
            true => Value::List(items),
            false => Value::Set(items.into_iter().collect()),
        };
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::List),
            vec(inner.clone(), 0..4).prop_map(set),
            btree_map(0..3usize, inner, 0..3).prop_map(Value::Map),
        ]
    });
    (value.clone(), value, 0..5).prop_map(move |(first, other, choice)| {
        let second = match (choice, &first) {
            (0 | 1, _) => first.clone(),
            (2, _) => Value::List(vec![first.clone()]),
            (3, Value::Set(items)) => Value::List(items.iter().cloned().collect()),
            (3, Value::List(items)) => Value::List(items.iter().rev().cloned().collect()),
            _ => other,
        };
        (first, second)
    })
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 300 * scale() as u32,
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn edn_values_match_if_and_only_if_equal((first, second) in pairs(false), seed: u64) {
        let mut rng = SplitMix64(seed);
        let (a, b) = (first.spell(false, &mut rng), second.spell(false, &mut rng));
        for (model, script) in [
            ("register", format!("write {a}; read nil => {b}")),
            ("cas-register", format!("write [0 {a}]; cas [0 [{b} 0]]")),
            ("kv", format!("write [{a} 0]; read [{b} nil] => [{b} 0]")),
            ("queue", format!("enqueue {a}; enqueue 0; dequeue nil => {b}; read nil => [0]")),
            ("set", format!("add {a}; add 0; read nil => #{{0 {b}}}")),
            ("set", format!("add 0; add {a}; remove {b}; read nil => [0]")),
            ("lock", format!("acquire {a}; release {b}; read nil")),
            ("multi-register", format!("txn [[:w x {a}]]; txn [[:r x nil]] => [[:r x {b}]]")),
        ] {
            let verdict = check(&edn(&script), Some(model), None);
            let expected = if first == second { "pass" } else { "fail" };
            prop_assert!(verdict.starts_with(expected), "{script}: {verdict}");
        }
    }

    #[test]
    fn json_values_match_if_and_only_if_equal((first, second) in pairs(true), seed: u64) {
        let mut rng = SplitMix64(seed);
        // The hex notation stands for a string only at the top level.
        let [a, b] = [&first, &second].map(|value| match (value, value.spell(true, &mut rng)) {
            (Value::Scalar(_), text) => text,
            (_, text) => text.replace("{\"hex\":\"31\"}", "\"1\""),
        });
        let lines = r#"{"k":"op.invoke","op":"c1.1","f":"put","key":"x","in":@A}
            {"k":"op.ok","op":"c1.1"}
            {"k":"op.invoke","op":"c1.2","f":"get","key":"x"}
            {"k":"op.ok","op":"c1.2","out":@B}"#;
        let porcupine = r#"[
            {"ClientId":1,"Input":{"Op":"put","Key":@A,"Value":@A},"Call":1,"Output":{},"Return":2},
            {"ClientId":1,"Input":{"Op":"get","Key":@B},"Call":3,"Output":{"Value":@A},"Return":4}]"#;
        for template in [lines, porcupine] {
            let text = template.replace("@A", &a).replace("@B", &b);
            let verdict = check(&text, None, None);
            let expected = if first == second { "pass" } else { "fail" };
            prop_assert!(verdict.starts_with(expected), "{text}: {verdict}");
        }
    }
}

#[test]
fn scripts_have_expected_results() {
    let inferred = [
        ("enqueue [1 2 3]; dequeue nil => [1 2 3]", "pass"),
        ("enqueue [1 2 3]; dequeue nil => 1", "impossible in any order"),
        ("enqueue \"\"; dequeue nil", "impossible in any order"),
        ("enqueue 1; enqueue 2; dequeue nil => 2", "impossible in any order"),
        ("enqueue 1; dequeue nil => 1; dequeue nil => 1", "impossible in any order"),
        ("enqueue 1; enqueue 1; dequeue nil => 1; dequeue nil => 1", "pass"),
        ("enqueue nil", "line 1: `:enqueue`: expected a single value other than nil"),
        ("enqueue 1 => 2", "line 2: the completion's value differs"),
        ("enqueue 1; read nil => #{1}", "line 4: the result of `:read`: expected a vector"),
        ("enqueue [:a 1] => [:b 1]", "line 2: the completion's key differs"),
        ("add 1; add 2; read nil => #{1}", "and missed op c0.2 (add 2)"),
        ("add 1; read nil => [1 1]", "fail"),
        ("add 1; contains 1 => 1", "line 4: the result of `:contains`: expected true or false"),
        ("add 1.5; read nil => 0", "line 1: `:add`: expected a 64-bit integer, found 1.5"),
        ("add \"1\"; read nil => 1", "line 1: `:add`: expected a 64-bit integer"),
        ("add 1; read nil => 1.0", "line 4: the result of `:read`: expected a 64-bit integer"),
        ("add 9223372036854775807; add 1; read nil => 0", "line 3: the increments up to here"),
        ("add 2; read nil => 3", "impossible in any order"),
        ("add [:a 2]; add [:a 2]; read [:a nil] => [:a 4]", "pass"),
        ("write [\"a\" \"1\"]; cas [\"a\" \"1\" \"2\"]; read [\"a\" nil] => [\"a\" \"2\"]", "pass"),
        ("write 1; append 2; read nil => 12", "line 3: `append` is only defined for strings"),
        ("write ##NaN", "line 1: the value `##NaN` cannot be compared"),
        ("write 010", "line 1: the value `010` cannot be compared"),
        ("write #{1 1N}", "line 1: `1` occurs twice"),
        ("write #:n{:a 1}; read nil => {:n/a 1}", "pass"),
        ("write [1 2]; cas [[1 2] [5 6]]", "pass"),
        ("add [1 2]; add [3 4]; contains [1 2] => true", "pass"),
        ("add [1 2]; add [3 4]; contains [1 2] => false", "fail"),
        ("acquire nil => false; release nil", "fail"),
        ("acquire nil; acquire nil => false; release nil", "pass"),
    ];
    let hinted = [
        ("acquire 1; release 1", Some("lock"), None, "pass"),
        ("acquire 1; acquire 2", Some("lock"), None, "fail"),
        ("acquire 1; acquire 2 => false", Some("lock"), None, "pass"),
        ("acquire nil", Some("lock"), None, "line 1: `:acquire`: expected the owner"),
        ("txn [[:w x 1]] => [[:w x 2]]", Some("multi-register"), None, "line 2: the completion's"),
        ("add 1; read nil => 6", None, Some("5"), "pass"),
        ("add 1; read nil => 1", None, Some("five"), "invalid initial value: expected a 64-bit"),
        ("add 2; read nil => #{1 2 3}", None, Some("#{3 1}"), "pass"),
        ("dequeue nil => :a", None, Some("[:a :b]"), "pass"),
        ("read nil => {:b 2, :a 1}", None, Some("{:a 1 :b 2}"), "pass"),
        ("read nil => \"a b\"", None, Some("a b"), "pass"),
    ];
    let inferred = inferred.map(|(script, expected)| (script, None, None, expected));
    for (script, model, initial, expected) in inferred.into_iter().chain(hinted) {
        let result = check(&edn(script), model, initial);
        assert!(result.contains(expected), "{script}: {result}");
    }
}

#[test]
fn unusable_input_is_rejected_with_its_line() {
    let invoke =
        |rest: &str| format!("\n{{\"k\":\"op.invoke\",\"op\":\"c1.1\",\"key\":\"x\",{rest}}}");
    for (text, expected) in [
        (invoke(r#""f":"call","in":"counter.add 1.5""#), "should be a 64-bit integer"),
        (invoke(r#""f":"call","in":"queue.enqueue 1 2""#), "should be a single word"),
        (invoke(r#""f":"append","in":[1]"#), "only defined for strings"),
        (invoke(r#""f":"put","in":18446744073709551617"#), "cannot be compared"),
        (edn("write 1").replace(":process 0", ":process :a"), "should be a number, found :a"),
        (edn("read nil => 3").replace(":value 3", ":result 3"), "has no `:value`"),
        (format!("\n{}", "#_".repeat(100_000)), "levels deep"),
    ] {
        let error = check(&text, None, None);
        assert!(error.starts_with("line 2: ") && error.contains(expected), "{error}");
    }
}

#[test]
fn stamped_log_lines_and_nemesis_events_are_read() {
    let entry = "2024-01-01 00:00:00,000{GMT}\tINFO\t[jepsen worker 0] jepsen.util:";
    let log = format!(
        "{entry} [ 100 ] 0\t:invoke\t:write\t1\n{entry} [ 150 ] :nemesis\t:info\t:kill\t[:n1]\n\
         {entry} [ 200 ] 0\t:ok\t:write\t1\n"
    );
    let found =
        formats::parse_history(log.as_bytes(), &FormatHints::default()).expect("the log is valid");
    assert_eq!(found.history.operations.len(), 1);
    let events: Vec<_> = found.nemesis.iter().map(|e| (&*e.name, &*e.value)).collect();
    assert_eq!(events, [("kill", "[:n1]")]);
}

#[test]
fn jepsen_history_with_string_keys_is_not_taken_for_porcupine() {
    for (f, result) in [("read", "nil"), ("get", "nil"), ("get", "\"\"")] {
        let event = |kind, value| {
            format!("{{:process 0, :type :{kind}, :f :{f}, :key \"a\", :value {value}}}\n")
        };
        let text = event("invoke", "nil") + &event("ok", result);
        let found =
            formats::parse_history(text.as_bytes(), &FormatHints::default()).expect("valid");
        assert_eq!(found.history.initial.is_some(), result != "nil", "{text}");
    }
}

#[test]
fn failed_write_in_an_old_log_has_no_effect() {
    let events = [":invoke :write 1", ":fail :write 1", ":invoke :read nil", ":ok :read 1"];
    let log = events.map(|event| format!("INFO  jepsen.util - 0 {event}\n")).concat();
    assert!(check(&log, None, None).starts_with("fail"));
    assert_eq!(
        check(&log.replace(":fail :write 1", ":fail :write :timed-out"), None, None),
        "pass"
    );
}

#[test]
fn initial_value_of_a_json_history_may_be_json() {
    for (value, initial) in [("2.0", "2.0"), (r#"{"a":1}"#, r#"{"a":1}"#), ("[1,2]", "[1 2]")] {
        let invoke = r#"{"k":"op.invoke","op":"c1.1","f":"get","key":"x"}"#;
        let text = format!("{invoke}\n{{\"k\":\"op.ok\",\"op\":\"c1.1\",\"out\":{value}}}");
        assert_eq!(check(&text, None, Some(initial)), "pass", "{initial}");
    }
}

#[test]
fn nil_reads_are_either_checked_or_reported() {
    let lost = edn("write 1; read nil");
    let parse = |text: &str, nil_is_absent| {
        let hints = FormatHints { nil_is_absent, ..FormatHints::default() };
        let found = formats::parse_history(text.as_bytes(), &hints).expect("the history is valid");
        (matches!(linearizable(&found.history, 100), DetailedVerdict::Yes), found.warnings())
    };
    let (passes, warnings) = parse(&lost, false);
    assert!(passes && warnings[0].starts_with("1 read returned nil"), "{warnings:?}");
    assert_eq!(parse(&lost, true), (false, vec![]));
    assert_eq!(
        parse(&format!("; test 7\n\n; squall: nil is absence\n{lost}"), false),
        (false, vec![])
    );
}

#[test]
fn operations_out_of_time_order_are_reported() {
    for (times, expected) in [([5, 6, 1, 2], 1), ([5, 6, 4, 7], 0), ([1, 2, 3, 4], 0)] {
        let text = edn("write 1; write 2");
        let stamp = |(line, time): (&str, u64)| line.replace('}', &format!(" :time {time}}}"));
        let text: String = text.lines().zip(times).map(stamp).collect();
        let found =
            formats::parse_history(text.as_bytes(), &FormatHints::default()).expect("valid");
        assert_eq!(found.warnings().len(), expected, "{times:?}");
    }
}
