//! Tests of `squall bench-detection`.

use std::fs;

use crate::test_dir::TestDir;

/// Reads the results written by `--json`.
fn table(tmp: &TestDir, name: &str) -> serde_json::Value {
    let text = fs::read_to_string(tmp.path(name)).expect("cannot read the results");
    serde_json::from_str(&text).expect("it is JSON")
}

/// Zeroes the CPU times, which vary between runs.
fn without_times(mut table: serde_json::Value) -> serde_json::Value {
    for row in table["rows"].as_array_mut().expect("rows") {
        for trial in row["trials"].as_array_mut().expect("trials") {
            trial["cpu_us"] = 0.into();
        }
    }
    table
}

#[test]
fn results_are_independent_of_thread_count() {
    let tmp = TestDir::with_scenarios("bench-detection");
    let trial = |jobs: &str, file: &str| {
        tmp.run(&[
            "bench-detection",
            "no-fsync",
            "read-local",
            "--trials",
            "4",
            "-j",
            jobs,
            "--json",
            file,
        ])
    };
    let result = trial("3", "three.json");
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("no-fsync    4/4"), "{result:?}");
    assert!(result.stdout.contains("2 of 2 bugs"), "{result:?}");
    assert_eq!(trial("1", "one.json").code, 0);
    let three = table(&tmp, "three.json");
    assert!(three["rows"][1]["trials"][3]["cpu_us"].as_u64() > Some(0), "{three}");
    let seed = three["rows"][1]["trials"][3]["found"]["seed"].as_u64();
    assert!(seed >= Some(3_000_000), "{three}");
    assert_eq!(without_times(three), without_times(table(&tmp, "one.json")));
}

#[test]
fn undetected_bug_exits_with_6() {
    let tmp = TestDir::with_scenarios("benchmark-unbounded");
    tmp.write("idle.toml", "about = \"nothing happens\"\n[limits]\nduration = \"1s\"\n");
    let result = tmp.run(&[
        "bench-detection",
        "read-local-leader",
        "--scenario",
        "idle.toml",
        "--seeds",
        "2",
    ]);
    assert_eq!(result.code, 6, "{result:?}");
    assert!(result.stdout.contains("missed  read-local-leader"), "{result:?}");
}

#[test]
fn comparison_reports_regressions() {
    let tmp = TestDir::with_scenarios("benchmark-against");
    let trial = |more: &[&str]| {
        let mut line = vec!["bench-detection", "read-local", "--trials", "3", "--json", "now.json"];
        line.extend(more);
        tmp.run(&line)
    };
    assert_eq!(trial(&[]).code, 0);
    fs::rename(tmp.path("now.json"), tmp.path("before.json")).expect("renamed");
    let same = trial(&["--against", "before.json"]);
    assert_eq!((same.code, same.stdout.contains("changed")), (0, false), "{same:?}");
    let mut before = table(&tmp, "before.json");
    before["rows"][0]["bug"] = "no-fsync".into();
    tmp.write("before.json", before.to_string());
    let gone = trial(&["--against", "before.json"]);
    assert_eq!(gone.code, 7, "{gone:?}");
    assert!(gone.stdout.contains("no-fsync in swarm: missing from the new results"), "{gone:?}");
    tmp.write("before.json", "{\"squall\": 1}");
    let bad = trial(&["--against", "before.json"]);
    assert_eq!(bad.code, 2, "{bad:?}");
    assert!(bad.stderr.contains("before.json: invalid benchmark results"), "{bad:?}");
}

#[test]
fn performance_bug_is_detected_by_recovery_bounds() {
    let tmp = TestDir::with_scenarios("benchmark-slow");
    let bug = "reconnect-backoff";
    let result = tmp.run(&["bench-detection", bug, "--json", "t.json"]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("recovery/slow\n"), "as expected: {result:?}");
    let table = table(&tmp, "t.json");
    // The bug is not tried in `swarm`, which has no recovery bounds.
    assert_eq!(table["rows"].as_array().map(Vec::len), Some(1), "{table}");
    assert_eq!(table["rows"][0]["scenario"], "power-cuts");
    assert!(table["rows"][0]["trials"][0]["seeds"].as_u64() > Some(1), "{table}");
    // A scenario without recovery bounds can't detect the bug.
    let unbounded = tmp.run(&["bench-detection", bug, "--scenario", "swarm"]);
    assert_eq!(unbounded.code, 2, "{unbounded:?}");
    assert!(unbounded.stderr.contains("no `[expect] recovery` bounds in swarm"), "{unbounded:?}");
    // A bound that is exceeded even without the bug doesn't count as a detection.
    let text = "about = 'x'\n[limits]\nduration = '1s'\n[expect]\nrecovery = { max = '1ms' }\n";
    tmp.write("strict.toml", text);
    let without_bug = tmp.run(&["bench-detection", bug, "--scenario", "strict.toml"]);
    assert_eq!(without_bug.code, 100, "{without_bug:?}");
    assert!(
        without_bug.stderr.contains("also fails without the injected bug: recovery/slow"),
        "{without_bug:?}"
    );
}

#[test]
fn scenario_that_fails_without_the_bug_is_an_error() {
    let tmp = TestDir::with_scenarios("benchmark-fails");
    let result = tmp.run(&["bench-detection", "no-fsync", "--scenario", "raftexample"]);
    assert_eq!(result.code, 100, "{result:?}");
    assert!(
        result.stderr.contains("also fails without the injected bug: linearizable/"),
        "{result:?}"
    );
}

#[test]
fn invalid_arguments_are_rejected() {
    let tmp = TestDir::with_scenarios("benchmark-refused");
    let bug = tmp.run(&["bench-detection", "no-fsnyc"]);
    assert_eq!(bug.code, 2, "{bug:?}");
    assert!(bug.stderr.contains("did you mean `no-fsync`?"), "{bug:?}");
    assert_eq!(tmp.run(&["bench-detection", "--trials", "0"]).code, 2);
}
