//! Tests of traces that another build has written, or that an editor or a JSON tool has saved again.

use std::fs;

use serde_json::{Value, json};

use crate::html_report::embedded_data;
use crate::replay::forge;
use crate::test_dir::{CompletedProcess, TestDir};

/// A seed that a tool which keeps numbers as floats would round.
const LARGE_SEED: u64 = (1 << 60) + 1;

/// The lines of a short run, and the directory in which they are saved again.
struct Trace {
    tmp: TestDir,
    lines: Vec<Value>,
}

impl Trace {
    fn record(scenario: &str, code: i32) -> Trace {
        let tmp = TestDir::empty("foreign");
        let seed = LARGE_SEED.to_string();
        let short = "--set=limits.duration=300ms";
        let result = tmp.run(&["run", scenario, "--seed", &seed, short, "--trace=original.jsonl"]);
        assert_eq!(result.code, code, "{result:?}");

        let text = fs::read_to_string(tmp.path("original.jsonl")).unwrap();
        let lines = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        Trace { tmp, lines }
    }

    fn first(&mut self, kind: &str) -> &mut Value {
        self.lines.iter_mut().find(|line| line["k"] == kind).expect(kind)
    }

    /// Saves the lines with their keys sorted, and passes that file to `command`.
    fn run(&self, command: &str, arguments: &[&str]) -> CompletedProcess {
        let text: String = self.lines.iter().map(|line| format!("{line}\n")).collect();
        self.tmp.write("t.jsonl", text);
        self.tmp.run(&[&[command, "t.jsonl"], arguments].concat())
    }
}

#[test]
fn trace_that_was_saved_again_has_the_same_results() {
    let trace = Trace::record("raftexample", 100);
    let pretty: String = trace.lines.iter().map(|line| format!("{line:#}\n")).collect();
    trace.tmp.write("pretty.jsonl", format!("\u{feff}{}\r\n", pretty.replace('\n', "\r\n")));

    for (command, flag) in [("inspect", "--format=json"), ("export", "--to=history")] {
        let original = trace.tmp.run(&[command, "original.jsonl", flag]).stdout;
        assert_eq!(trace.run(command, &[flag]).stdout, original);
        assert_eq!(trace.tmp.run(&[command, "pretty.jsonl", flag]).stdout, original);
    }
    for command in ["check", "replay"] {
        assert_eq!(trace.run(command, &[]).code, 100);
        assert_eq!(trace.tmp.run(&[command, "pretty.jsonl"]).code, 100);
    }
    assert_eq!(trace.tmp.run(&["report", "pretty.jsonl"]).code, 0);
}

#[test]
fn unknown_line_is_shown_and_prevents_a_pass() {
    for (key, value) in [("k", "raft.novelty"), ("role", "novelty"), ("extra", "novelty")] {
        let mut trace = Trace::record("steady", 0);
        assert_eq!(trace.run("check", &[]).code, 0);
        trace.first("raft.role")[key] = json!(value);

        let checked = trace.run("check", &[]);
        assert!(checked.code == 5 && checked.stdout.contains("doesn't know line"), "{checked:?}");
        assert_eq!(trace.run("check", &["--model=kv"]).code, 5);

        let listed = trace.run("inspect", &["--format=json"]).stdout;
        let events = trace.lines.iter().filter(|line| line.get("seq").is_some());
        let listed = listed.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        assert!(listed.eq(events.cloned()), "{key}");
        assert!(trace.run("inspect", &["k:raft node:n1"]).stdout.contains(value), "{key}");
        let page = embedded_data(&trace.run("report", &["-o", "-"]).stdout);
        assert!(page["about"]["logs"][0]["text"].to_string().contains(value), "{key}");
    }
}

#[test]
fn verdict_without_a_known_cause_prevents_a_pass() {
    let mut trace = Trace::record("steady", 0);
    for verdict in ["novelty", "fail", "inconclusive"] {
        trace.first("end")["verdict"] = json!(verdict);
        let checked = trace.run("check", &[]);
        assert!(checked.code == 5 && checked.stdout.contains("no known cause"), "{checked:?}");
    }
}

#[test]
fn unknown_line_does_not_hide_a_violation() {
    let mut trace = Trace::record("raftexample", 100);
    trace.first("phase")["name"] = json!("novelty");
    let checked = trace.run("check", &[]);
    assert!(checked.code == 100 && checked.stdout.contains("linearizable/"), "{checked:?}");
}

#[test]
fn unknown_line_is_not_evidence_of_a_violation() {
    // Without these lines, the values were never written and the votes never saved.
    for kind in ["op.invoke", "raft.persisted"] {
        let mut trace = Trace::record("steady", 0);
        for line in trace.lines.iter_mut().filter(|line| line["k"] == kind && line["f"] != "get") {
            line["k"] = json!("novelty");
        }
        let checked = trace.run("check", &[]);
        assert_eq!(checked.code, 5, "{checked:?}");
    }
}

#[test]
fn violation_of_a_rule_that_this_build_lacks_still_fails() {
    let mut trace = Trace::record("steady", 0);
    let line = trace.first("check.health");
    *line = json!({
        "seq": line["seq"], "t": line["t"], "k": "check.violation", "check": "spec",
        "sig": "spec/novelty", "status": "new", "msg": "a rule is broken", "at": 1,
        "ops": [], "nodes": [], "indexes": [], "core": [],
    });
    let checked = trace.run("check", &[]);
    assert!(checked.code == 100 && checked.stdout.contains("spec/novelty"), "{checked:?}");
}

#[test]
fn trace_with_a_missing_line_never_passes() {
    let mut trace = Trace::record("steady", 0);
    let whole = trace.lines.clone();
    for missing in [1, 100, whole.len() - 2, whole.len() - 1] {
        trace.lines.clone_from(&whole);
        trace.lines.remove(missing);
        for command in ["check", "replay"] {
            let result = trace.run(command, &[]);
            assert!(result.code == 2 && result.stderr.contains("missing"), "{result:?}");
        }
    }
}

#[test]
fn event_that_no_run_can_have_is_refused() {
    let mut trace = Trace::record("steady", 0);
    let whole = trace.lines.clone();
    for (kind, key, value) in [
        ("node.start", "node", json!("n99")),
        ("raft.role", "node", json!("n0")),
        ("msg.recv", "msg", json!("n99>n1#1")),
        ("op.request", "op", json!("c99999999999.1")),
        ("raft.apply", "index", json!(u64::MAX)),
    ] {
        trace.lines.clone_from(&whole);
        trace.first(kind)[key] = value;
        let checked = trace.run("check", &[]);
        assert!(checked.code == 2 && checked.stderr.contains("t.jsonl: line "), "{checked:?}");
    }
}

#[test]
fn rounded_seed_is_read_but_not_replayed() {
    let mut trace = Trace::record("steady", 0);
    trace.lines[0]["seed"] = json!(1.152_921_504_606_847e18);
    assert_eq!(trace.run("inspect", &[]).code, 0);
    assert_eq!(trace.run("check", &[]).code, 0);
    assert!(embedded_data(&trace.run("report", &["-o", "-"]).stdout)["about"]["seed"].is_null());

    let replayed = trace.run("replay", &[]);
    assert!(replayed.code == 2 && replayed.stderr.contains("original trace"), "{replayed:?}");
}

#[test]
fn unknown_scenario_key_is_read_but_not_replayed() {
    let mut trace = Trace::record("steady", 0);
    trace.lines[0]["scenario"]["limits"]["novelty"] = json!(1);
    assert_eq!(trace.run("inspect", &[]).code, 0);
    assert_eq!(trace.run("check", &[]).code, 5);

    let replayed = trace.run("replay", &[]);
    assert!(replayed.code == 2 && replayed.stderr.contains("novelty"), "{replayed:?}");
}

#[test]
fn replay_names_another_build_and_says_whether_the_failure_recurs() {
    let mut trace = Trace::record("raftexample", 100);
    assert!(!trace.run("replay", &[]).stdout.contains("another build"));

    trace.lines[0]["build"]["squall"] = json!("0.0.1");
    trace.first("end")["hash"] = json!("0123456789abcdef");
    let same = trace.run("replay", &[]);
    assert!(same.code == 100 && same.stdout.contains("same events"), "{same:?}");
    assert!(same.stdout.contains("another build") && !same.stdout.contains("same hash"));

    // In this build, the same inputs give a run that passes.
    forge(&trace.tmp, "t.jsonl", r#""profile":"raftexample""#, r#""profile":"correct""#);
    forge(&trace.tmp, "forged.jsonl", r#""read":"local""#, r#""read":"read-index""#);
    let passed = trace.tmp.run(&["replay", "forged.jsonl", "--max-events=1"]);
    assert!(passed.code == 7 && passed.stdout.contains("another build"), "{passed:?}");
}
