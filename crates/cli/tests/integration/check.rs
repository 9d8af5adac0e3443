//! Tests of `squall check` and `squall export`.

use std::fs;

use crate::test_dir::TestDir;

/// A history with a stale read: a write completes, and a later read returns the previous value.
const STALE: &str = r#"{"squall":"history","v":"1.0","initial":null}
{"t":1,"k":"op.invoke","op":"c1.1","f":"put","key":"x","in":"1"}
{"t":2,"k":"op.ok","op":"c1.1"}
{"t":3,"k":"op.invoke","op":"c1.2","f":"put","key":"x","in":"2"}
{"t":4,"k":"op.ok","op":"c1.2"}
{"t":5,"k":"op.invoke","op":"c2.1","f":"get","key":"x"}
{"t":6,"k":"op.ok","op":"c2.1","out":"1"}
"#;

/// Creates a directory with the traces of a passing run (`good.jsonl`) and a failing run
/// (`bad.jsonl`).
fn two_traces(name: &str) -> TestDir {
    let tmp = TestDir::with_scenarios(name);
    for (scenario, trace, code) in [("steady", "good", 0), ("raftexample", "bad", 100)] {
        let trace = format!("{trace}.jsonl");
        let short = "--set=limits.duration=1s";
        let result = tmp.run(&["run", scenario, "--seed", "3", short, "--trace", &trace]);
        assert_eq!(result.code, code, "{result:?}");
    }
    tmp
}

#[test]
fn checking_a_trace_reproduces_its_verdict() {
    let tmp = two_traces("check-traces");
    let good = tmp.run(&["check", "good.jsonl"]);
    assert_eq!(good.code, 0, "{good:?}");
    assert!(good.stdout.starts_with("    PASS  linearizable: "), "{good:?}");
    let bad = tmp.run(&["check", "bad.jsonl"]);
    assert_eq!(bad.code, 100, "{bad:?}");
    assert!(bad.stdout.starts_with("    FAIL  linearizable/"), "{bad:?}");
}

#[test]
fn truncated_trace_is_rejected_at_any_offset() {
    let tmp = TestDir::with_scenarios("check-cut");
    for name in ["whole.jsonl", "whole.jsonl.zst"] {
        let set = ["--set", "limits.duration=100ms", "--set", "cluster.nodes=1"];
        let result =
            tmp.run(&[&["run", "steady", "--seed", "3", "--trace", name], &set[..]].concat());
        assert_eq!(result.code, 0, "{result:?}");
        assert_eq!(tmp.run(&["check", name]).code, 0);
        let whole = std::fs::read(tmp.path(name)).expect("cannot read the trace");
        for part in 0..24 {
            let cut = &whole[..whole.len() * part / 24];
            let cut_name = format!("cut-{name}");
            std::fs::write(tmp.path(&cut_name), cut).expect("written");
            let result = tmp.run(&["check", &cut_name]);
            assert_eq!(result.code, 2, "{part} of {name}: {result:?}");
            assert_eq!(result.stdout, "", "{part} of {name}: {result:?}");
        }
        // A trace that only lacks its footer is truncated too.
        if name == "whole.jsonl" {
            let text = String::from_utf8(whole).expect("text");
            let end = text.trim_end().rfind('\n').expect("the trace has several lines");
            tmp.write("endless.jsonl", &text[..=end]);
            let result = tmp.run(&["check", "endless.jsonl"]);
            assert_eq!(result.code, 2, "{result:?}");
            assert!(result.stderr.contains("the trace is truncated after this line"), "{result:?}");
        }
    }
}

#[test]
fn stale_read_is_reported_with_its_operations() {
    let tmp = TestDir::empty("check-stale");
    tmp.write("stale.jsonl", STALE);
    let result = tmp.run(&["check", "stale.jsonl", "--format", "json"]);
    assert_eq!(result.code, 100, "{result:?}");
    let output = result.json();
    assert_eq!(output["verdict"], "fail");
    let violation = &output["violations"][0];
    assert_eq!(violation["sig"], "linearizable/stale-read");
    let names: Vec<&str> = violation["ops"]
        .as_array()
        .expect("expected an array")
        .iter()
        .filter_map(|n| n.as_str())
        .collect();
    assert!(names.contains(&"c1.2") && names.contains(&"c2.1"), "{output}");
    // The same history passes if the read returns the latest value.
    tmp.write("fresh.jsonl", STALE.replace(r#""out":"1""#, r#""out":"2""#));
    let result = tmp.run(&["check", "fresh.jsonl"]);
    assert_eq!(result.code, 0, "{result:?}");
}

#[test]
fn every_key_that_fails_is_named() {
    let tmp = TestDir::empty("check-several-keys");
    let op = |f: &str, key: &str, value: u64| {
        let line = |kind| format!("{{:process 1 :type :{kind} :f :{f} :value [{key} {value}]}}\n");
        line("invoke") + &line("ok")
    };
    let mut history = String::new();
    for (key, read) in [("10", 1), ("11", 2), ("12", 1), ("13", 9), ("14", 1)] {
        history += &(op("write", key, 1) + &op("write", key, 2) + &op("read", key, read));
    }
    tmp.write("h.edn", history);

    let result = tmp.run(&["check", "h.edn"]);
    let others = "  also       linearizable/stale-read on keys 12, 14\n  \
                  also       linearizable/value-never-written on key 13\n";
    assert!(result.stdout.contains("read 10 and") && result.stdout.contains(others), "{result:?}");

    let record = tmp.run(&["check", "h.edn", "--format=json"]).json();
    let violations = record["violations"].as_array().expect("expected an array");
    let subjects: Vec<_> = violations.iter().map(|violation| &violation["subject"]).collect();
    assert_eq!(subjects, ["key 10", "key 12", "key 13", "key 14"]);
}

/// Builds a lock history with a long counterexample. Twenty clients acquire and release the lock in
/// overlapping operations, and then two clients acquire it without a release in between. Any
/// release could be linearized slightly later, so the proof needs all of them.
fn long_lock() -> String {
    let mut lines = Vec::new();
    let steps = (0..20).flat_map(|turn| [(turn, "acquire"), (turn, "release")]);
    let steps = steps.chain([(20, "acquire"), (21, "acquire")]);
    for (number, (client, f)) in (0..).zip(steps) {
        let process = 100 * (number % 2) + client;
        let line = |kind, time| {
            format!("{{:type :{kind}, :f :{f}, :process {process}, :time {time}, :value nil}}")
        };
        lines.push((number * 10, line("invoke", number * 10_000_000)));
        lines.push((number * 10 + 15, line("ok", number * 10_000_000 + 15_000_000)));
    }
    lines.sort();
    lines.into_iter().map(|(_, line)| line + "\n").collect()
}

#[test]
fn long_counterexample_lists_key_operations_first() {
    let tmp = TestDir::empty("check-long");
    tmp.write("lock.edn", long_lock());
    let result = tmp.run(&["check", "lock.edn"]);
    assert_eq!(result.code, 100, "{result:?}");
    let rows = [
        "    FAIL  linearizable/two-holders ",
        "  op c121.1 acquired the lock at 0.425s, but op c20.1 had held it since 0.415s.",
        "    c20.1  acquire              invoked 0.400s  ok 0.415s\n    \
         c121.1 acquire              invoked 0.410s  ok 0.425s\n",
        "    and 30 more\n",
    ];
    for row in rows {
        assert!(result.stdout.contains(row), "{row}: {result:?}");
    }
    assert!(!result.stdout.contains("cas"), "{result:?}");
    let output = tmp.run(&["check", "lock.edn", "--format", "json"]).json();
    let proof = &output["details"]["proof"];
    assert_eq!((&proof["next"], &proof["witnesses"][0]), (&"c121.1".into(), &"c20.1".into()));
    assert_eq!(proof["part"].as_array().map(Vec::len), Some(42));
    let ops = output["violations"][0]["ops"].as_array().expect("expected an array");
    assert!(ops.contains(&proof["next"]) && ops.contains(&proof["witnesses"][0]), "{output}");
}

#[test]
fn time_limit_is_inconclusive() {
    let tmp = two_traces("check-limit");
    let result = tmp.run(&["check", "good.jsonl", "--check-limit", "0ms"]);
    assert_eq!(result.code, 5, "{result:?}");
    assert!(result.stdout.starts_with("INCONCLUSIVE  "), "{result:?}");
    assert!(result.stdout.contains("the search reached its time limit"), "{result:?}");
    assert!(result.stdout.contains("hint       raise --check-limit"), "{result:?}");
}

#[test]
fn time_limit_on_one_key_does_not_hide_an_obvious_violation_on_a_later_one() {
    let tmp = TestDir::empty("check-limit-keys");
    let done = |key, f, value| {
        let event = |kind| format!("{{:process 1 :type :{kind} :f :{f} :value [{key} {value}]}}\n");
        event("invoke") + &event("ok")
    };

    // Repeated values need a search, which has no time.
    let repeated = |key| done(key, "write", 1).repeat(2) + &done(key, "read", 1);
    let stale = done(2, "write", 1) + &done(2, "write", 2) + &done(2, "read", 1);
    tmp.write("h.edn", repeated(0) + &repeated(1) + &stale);

    let result = tmp.run(&["check", "h.edn", "--keyed", "--check-limit", "0ms"]);
    assert_eq!(result.code, 100, "{result:?}");
    assert!(result.stdout.contains("the check is incomplete: key 0"), "{result:?}");
    assert!(result.stdout.contains("(2 keys are undecided)"), "{result:?}");
}

#[test]
fn keyed_history_is_detected_and_can_be_overridden() {
    let tmp = TestDir::empty("check-keys");
    let op = |kind, f, value| format!("{{:process 1 :type :{kind} :f :{f} :value {value}}}\n");
    let twice = |f, value| op("invoke", f, value) + &op("ok", f, value);
    let reads = op("invoke", "read", "[0 nil]") + &op("ok", "read", "[0 1]");
    tmp.write("h.edn", twice("write", "[0 1]") + &twice("write", "[1 5]") + &reads);
    let result = tmp.run(&["check", "h.edn"]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stderr.contains("jepsen-edn, kv, keyed, 3 operations on 2 keys"), "{result:?}");
    assert_eq!(tmp.run(&["check", "h.edn", "--format", "json"]).json()["details"]["keyed"], true);
    let result = tmp.run(&["check", "h.edn", "--plain"]);
    assert_eq!(result.code, 100, "{result:?}");
    assert!(
        result.stderr.contains("jepsen-edn, register, plain, 3 operations on 1 key"),
        "{result:?}"
    );
    assert_eq!(tmp.run(&["check", "h.edn", "--plain", "--keyed"]).code, 2);
}

#[test]
fn unsupported_model_error_lists_alternatives() {
    let tmp = TestDir::empty("check-models");
    tmp.write("stale.jsonl", STALE);
    let all = "expected one of register, cas-register, kv, mutex, queue, set";
    for (model, who) in [("bank", "use elle-cli"), ("stack", "Porcupine"), ("x", "")] {
        let result = tmp.run(&["check", "stale.jsonl", "--model", model]);
        assert_eq!(result.code, 2, "{result:?}");
        assert!(result.stderr.contains(all) && result.stderr.contains(who), "{result:?}");
    }
    let result = tmp.run(&["check", "stale.jsonl", "--model", "mutex"]);
    assert_eq!(
        (result.code, result.stderr.contains("model `mutex` does not support `put`")),
        (2, true)
    );
    tmp.write("marked.jsonl", format!("\u{feff}{STALE}"));
    assert_eq!(tmp.run(&["check", "marked.jsonl"]).code, 100);
}

/// Writes a history with five identical appends of unknown outcome, followed by a read that sees
/// `seen` of them.
fn appends(tmp: &TestDir, name: &str, seen: usize) {
    let mut lines = "{\"squall\":\"history\",\"v\":\"1.0\",\"initial\":null}\n".to_owned();
    for t in 1..=5 {
        let op = format!(r#""op":"c{t}.1","f":"append","key":"k","in":"a""#);
        lines += &format!("{{\"t\":{t},\"k\":\"op.invoke\",{op}}}\n");
    }
    lines += "{\"t\":30,\"k\":\"op.invoke\",\"op\":\"c9.1\",\"f\":\"get\",\"key\":\"k\"}\n";
    let out = if seen == 0 { "null".to_owned() } else { format!("\"{}\"", "a".repeat(seen)) };
    lines += &format!("{{\"t\":31,\"k\":\"op.ok\",\"op\":\"c9.1\",\"out\":{out}}}\n");
    tmp.write(name, lines);
}

#[test]
fn identical_indeterminate_operations_count_separately() {
    let tmp = TestDir::empty("check-equal");
    for seen in 0..=6 {
        let name = format!("{seen}.jsonl");
        appends(&tmp, &name, seen);
        let result = tmp.run(&["check", &name]);
        assert_eq!(result.code, if seen <= 5 { 0 } else { 100 }, "{seen}: {result:?}");
    }
}

#[test]
fn memory_limit_is_inconclusive() {
    let tmp = two_traces("check-memory");
    let result = tmp.run(&["check", "good.jsonl", "--check-memory", "lots"]);
    assert_eq!(result.code, 2, "{result:?}");
    assert!(result.stderr.contains("expected a whole number and a unit"), "{result:?}");
    tmp.write("hard.jsonl", REGISTER);
    let result = tmp.run(&["check", "hard.jsonl", "--check-memory", "1KiB"]);
    assert_eq!(result.code, 5, "{result:?}");
    assert!(result.stdout.contains("reached its memory limit of 0 MiB"), "{result:?}");
    let result = tmp.run(&["check", "hard.jsonl"]);
    assert_eq!(result.code, 0, "{result:?}");
}

#[test]
fn history_larger_than_the_memory_limit_is_not_loaded() {
    let tmp = TestDir::empty("check-large");
    let write = |value: &str| format!("{{:process 0 :type :invoke :f :write :value {value}}} ");
    let large_value = write(&format!("[{}]", "1 ".repeat(500_000)));
    for text in [STALE.repeat(20_000), write("1").repeat(50_000), large_value] {
        tmp.write("large", text);
        let result = tmp.run(&["check", "large", "--check-memory", "32MiB"]);
        assert_eq!(result.code, 5, "{result:?}");
        assert!(result.stderr.contains("raise --check-memory"), "{result:?}");
    }
}

#[test]
fn memory_limit_applies_to_the_contents_of_a_compressed_trace() {
    let tmp = TestDir::with_scenarios("check-compressed");
    let run = "run single-node --seed 1 --trace large.jsonl.zst --set limits.duration=1s \
               --set workload.value-bytes=100000";
    let result = tmp.run(&run.split(' ').collect::<Vec<_>>());
    assert_eq!(result.code, 0, "{result:?}");
    let result = tmp.run(&["check", "large.jsonl.zst", "--check-memory", "32MiB"]);
    assert_eq!(result.code, 5, "{result:?}");
    assert!(result.stderr.contains("raise --check-memory"), "{result:?}");
}

#[test]
fn read_of_nil_warns_unless_it_is_checked() {
    let tmp = TestDir::empty("check-nil");
    tmp.write(
        "history.txt",
        "0 :invoke :write 1\n0 :ok :write 1\n0 :invoke :read nil\n0 :ok :read nil\n",
    );
    let result = tmp.run(&["check", "history.txt"]);
    assert!(result.code == 0 && result.stderr.contains("--nil-is-absent"), "{result:?}");
    let json = tmp.run(&["check", "history.txt", "--format", "json"]).stdout;
    assert!(json.contains(r#""unknown":0"#), "a read of nil has a known outcome: {json}");
    assert_eq!(tmp.run(&["check", "history.txt", "--nil-is-absent"]).code, 100);
}

/// A history in the style of Jepsen's register test: 500 operations by ten clients on five values,
/// 10% of them with an unknown outcome.
const REGISTER: &str = include_str!("../histories/register-500.jsonl");

#[test]
fn malformed_history_is_rejected_with_line_number() {
    let tmp = TestDir::empty("check-refused");
    let third = r#"{"t":2,"k":"op.ok","op":"c1.1"}"#;
    let rows = [
        ("{\"t\":2,\"k\"", "line 3"),
        (r#"{"t":2,"k":"op.ok","op":"c9.9"}"#, "line 3"),
        (r#"{"t":"soon","k":"op.ok","op":"c1.1"}"#, "line 3"),
    ];
    for (line, expected) in rows {
        tmp.write("broken.jsonl", STALE.replace(third, line));
        let result = tmp.run(&["check", "broken.jsonl"]);
        assert_eq!(result.code, 2, "{line}: {result:?}");
        assert!(result.stderr.contains("broken.jsonl: "), "{line}: {result:?}");
        assert!(result.stderr.contains(expected), "{line}: {result:?}");
    }
    let result = tmp.run(&["check", "nowhere.jsonl"]);
    assert_eq!(result.code, 2, "{result:?}");
}

#[test]
fn export_preserves_verdict_and_round_trips() {
    let tmp = two_traces("export");
    for (trace, code) in [("good", 0), ("bad", 100)] {
        let from = format!("{trace}.jsonl");
        let baseline = tmp.run(&["check", &from, "--format", "json"]).json();
        let lines = format!("{trace}-lines.jsonl");
        let result = tmp.run(&["export", &from, "--to", "history", "--out", &lines]);
        assert_eq!(result.code, 0, "{result:?}");
        for format in ["history", "jepsen-edn", "porcupine"] {
            let once = format!("{trace}.{format}");
            let twice = format!("{trace}-2.{format}");
            let result = tmp.run(&["export", &lines, "--to", format, "--out", &once]);
            assert_eq!(result.code, 0, "{result:?}");
            let checked = tmp.run(&["check", &once, "--format", "json"]);
            assert_eq!(checked.code, code, "{checked:?}");
            let output = checked.json();
            assert_eq!(output["details"]["format"], format);
            for field in ["operations", "unknown", "keys", "verdict"] {
                assert_eq!(output[field], baseline[field], "{format}: {field}");
            }
            assert_eq!(
                output["violations"][0]["sig"], baseline["violations"][0]["sig"],
                "{format}"
            );
            assert_eq!(
                output["violations"][0]["ops"], baseline["violations"][0]["ops"],
                "{format}"
            );
            let result = tmp.run(&["export", &once, "--to", format, "--out", &twice]);
            assert_eq!(result.code, 0, "{result:?}");
            let read = |name: &str| fs::read(tmp.path(name)).expect("cannot read the export");
            assert!(read(&once) == read(&twice), "{once} changed in a round trip");
        }
    }
}

#[test]
fn trace_has_the_verdict_of_its_run_whichever_check_decided_it() {
    let tmp = TestDir::empty("check-verdicts");
    for (entry, code) in [
        ("assert = [{ never = 'k:raft.role role:leader' }]", 100),
        ("inject-bug = 'blocked-ready-loop'", 100),
        ("expect.recovery.max = '1ms'", 100),
        ("assert = [{ never = 'k:node.halt', after = '60s' }]", 5),
        ("cluster.clients = 0", 0),
    ] {
        tmp.write("s.toml", format!("about = 'x'\nlimits.duration = '500ms'\n{entry}"));
        let run = tmp.run(&["run", "s.toml", "--seed", "1", "--trace", "t.jsonl", "--no-verify"]);
        let check = tmp.run(&["check", "t.jsonl"]);
        assert_eq!((run.code, check.code), (code, code), "{entry}: {check:?}");
        assert_eq!(check.stdout.contains("PASS"), code == 0, "{entry}: {check:?}");
    }
}
