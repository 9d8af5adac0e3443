//! Tests that invalid input exits with code 2, reports the location of the error, and writes no
//! files.

use std::fs::{self, File};

use crate::test_dir::{CompletedProcess, TestDir};

/// Invalid scenarios: a name, the file contents, and the strings that the error must contain.
const INVALID_SCENARIOS: [(&str, &str, &[&str]); 6] = [
    (
        "misspelled signature",
        "about = \"x\"\n[expect]\nverdict = \"fail\"\nsignatures = [\"durabilty/acked-write-lost\"]\n",
        &["durabilty/acked-write-lost", ":4:", "`durability/acked-write-lost`"],
    ),
    ("misspelled key", "about = \"x\"\n[workload]\nkyes = 3\n", &["kyes", ":3:"]),
    ("wrong unit", "about = \"x\"\n[limits]\nduration = \"10parsecs\"\n", &["10parsecs", ":3:"]),
    (
        "unknown node",
        "about = \"x\"\n[[fault]]\ncrash = { at = \"1s\", for = \"1s\", node = \"n9\" }\n",
        &["n9", ":3:"],
    ),
    ("negative probability", "about = \"x\"\n[net]\nloss = -0.5\n", &["-0.5", ":3:"]),
    ("not TOML", "about = \"x\n", &[":1:"]),
];

/// Asserts that the command exited with code 2 and that its error message contains all of `words`.
/// Also asserts that the directory contains only `files`.
fn assert_rejected(tmp: &TestDir, result: &CompletedProcess, words: &[&str], files: &[&str]) {
    assert_eq!(result.code, 2, "{result:?}");
    assert_eq!(result.stdout, "", "{result:?}");
    for word in words {
        assert!(result.stderr.contains(word), "expected `{word}` in: {}", result.stderr);
    }
    assert!(!result.stderr.contains("panicked"), "{result:?}");
    assert_eq!(tmp.entries(), files, "{result:?}");
}

#[test]
fn scenario_errors_include_line_numbers() {
    for (name, text, words) in INVALID_SCENARIOS {
        let tmp = TestDir::empty(&format!("mistake-{}", name.replace(' ', "-")));
        tmp.write("bad.toml", text);
        let result = tmp.run(&["run", "bad.toml", "--trace", "out.jsonl"]);
        let mut all = vec!["bad.toml"];
        all.extend(words);
        assert_rejected(&tmp, &result, &all, &["bad.toml"]);
    }
}

#[test]
fn oversized_scenario_is_rejected() {
    let tmp = TestDir::empty("huge");
    let file = File::create(tmp.path("huge.toml")).expect("created");
    file.set_len(100 << 20).expect("sparse");
    let result = tmp.run(&["run", "huge.toml"]);
    assert_rejected(&tmp, &result, &["huge.toml", "too large"], &["huge.toml"]);
}

#[test]
fn binary_file_is_rejected() {
    let tmp = TestDir::empty("binary");
    tmp.write("binary.toml", [0x7f, b'E', b'L', b'F', 0xff, 0, 0, 0xfe]);
    let result = tmp.run(&["run", "binary.toml"]);
    assert_rejected(&tmp, &result, &["binary.toml", "UTF-8"], &["binary.toml"]);
    let result = tmp.run(&["replay", "binary.toml"]);
    assert_rejected(&tmp, &result, &["binary.toml", "line 1"], &["binary.toml"]);
}

#[test]
fn invalid_override_is_rejected() {
    let tmp = TestDir::empty("override");
    tmp.write("good.toml", "about = \"x\"\n");
    let result = tmp.run(&["run", "good.toml", "--set", "limits.strom=1s"]);
    assert_rejected(&tmp, &result, &["strom"], &["good.toml"]);
    let result = tmp.run(&["run", "good.toml", "--set", "limits"]);
    assert_rejected(&tmp, &result, &["KEY=VALUE"], &["good.toml"]);
}

#[test]
fn missing_scenario_or_run_is_reported() {
    let tmp = TestDir::with_scenarios("absent");
    let result = tmp.run(&["run", "staedy"]);
    assert_rejected(&tmp, &result, &["staedy", "did you mean `steady`?"], &["scenarios"]);
    let result = tmp.run(&["replay", "latest"]);
    assert_rejected(&tmp, &result, &["no saved runs found"], &["scenarios"]);
}

#[test]
fn directory_argument_is_rejected() {
    let tmp = TestDir::with_scenarios("directory");
    for command in ["run", "sweep", "replay", "inspect", "shrink", "check"] {
        let result = tmp.run(&[command, "scenarios"]);
        assert_rejected(&tmp, &result, &["scenarios is a directory"], &["scenarios"]);
    }
}

#[test]
fn negative_seed_is_rejected() {
    let tmp = TestDir::empty("negative-seed");
    for command in ["run", "sweep"] {
        let result = tmp.run(&[command, "steady", "--seed", "-1"]);
        assert_rejected(&tmp, &result, &["invalid seed `-1`: expected a number below 2^64"], &[]);
    }
}

/// Records a short run and returns its trace.
fn trace(tmp: &TestDir) -> Vec<u8> {
    let result = tmp.run(&["run", "steady", "--seed", "1", "--trace", "good.jsonl"]);
    assert_eq!(result.code, 0, "{result:?}");
    fs::read(tmp.path("good.jsonl")).expect("cannot read the trace")
}

#[test]
fn corrupt_trace_is_rejected_with_line_number() {
    let tmp = TestDir::with_scenarios("damaged");
    let whole = trace(&tmp);
    let files = ["bad.jsonl", "good.jsonl", "scenarios"];

    tmp.write("bad.jsonl", &whole[..whole.len() / 2]);
    let result = tmp.run(&["replay", "bad.jsonl"]);
    assert_rejected(&tmp, &result, &["bad.jsonl", "line ", "truncated"], &files);

    let mut flipped = whole.clone();
    let half = whole.len() / 2;
    let line_break = whole[half..].iter().position(|byte| *byte == b'\n').expect("there are lines");
    flipped[half + line_break + 1] ^= 1;
    tmp.write("bad.jsonl", &flipped);
    let result = tmp.run(&["replay", "bad.jsonl"]);
    assert_rejected(&tmp, &result, &["bad.jsonl", "line "], &files);

    let text = String::from_utf8(whole).expect("UTF-8");
    tmp.write("bad.jsonl", text.replacen("\"v\":\"10.", "\"v\":\"11.", 1));
    let result = tmp.run(&["replay", "bad.jsonl"]);
    assert_rejected(&tmp, &result, &["bad.jsonl", "line 1", "version 10.0"], &files);
    let result = tmp.run(&["inspect", "bad.jsonl"]);
    assert_rejected(&tmp, &result, &["bad.jsonl", "line 1", "version 10.0"], &files);
}

#[test]
fn filter_that_can_never_match_is_rejected() {
    let tmp = TestDir::empty("never-matches");
    for entry in [
        "assert = [{ never = 'k:msg.send type:Vote type:PreVote' }]",
        "fault = [{ crash = { when = 'raft.role leader', for = '1s', target = 'subject' } }]",
    ] {
        tmp.write("s.toml", format!("about = 'x'\n{entry}"));
        let result = tmp.run(&["run", "s.toml"]);
        assert_rejected(&tmp, &result, &["s.toml:2:", "can never match"], &["s.toml"]);
    }
}

#[test]
fn node_setting_that_no_system_has_is_rejected() {
    let tmp = TestDir::empty("unknown-setting");
    tmp.write("s.toml", "about = 'x'\nnode.time-until-election = '300ms'");
    let result = tmp.run(&["run", "s.toml"]);
    assert_rejected(
        &tmp,
        &result,
        &["s.toml:2:", "unknown key `time-until-election`"],
        &["s.toml"],
    );
    tmp.write("s.toml", "about = 'x'\nnode.check-spec = false");
    assert_eq!(tmp.run(&["run", "s.toml", "--sut", "squall-demo", "--dry-run"]).code, 0);
}
