//! Tests that a setup error only ends its own run, and that every report names that run.

use std::fs;

use crate::sweep::{run, summary};
use crate::test_dir::{CompletedProcess, TestDir, example};

const SCENARIO: &str = "about = 'x'
    cluster = { nodes = 1, clients = 1 }
    workload = { keys = 1, mix = { put = 1, get = 1 }, pace.closed.think = '50ms' }
    limits.duration = '300ms'";

/// Returns a directory with an adapter that runs the shell `command` whenever a node starts.
fn directory(name: &str, command: &str) -> TestDir {
    let tmp = TestDir::empty(name);
    tmp.write("s.toml", SCENARIO);
    let primary = example("primary");
    let script = format!("if [ -n \"$SQUALL_BOOT_SEED\" ]; then {command}; fi\nexec {primary:?}");
    tmp.write("node.sh", script);
    tmp
}

/// Runs a command on the adapter in the directory.
fn test(tmp: &TestDir, line: &str) -> CompletedProcess {
    let arguments = Vec::from_iter(line.split(' ').chain(["--sut", "exec:sh node.sh"]));
    tmp.run(&arguments)
}

/// Returns a directory with an adapter that the host kills in seed 2, and in no other seed.
fn killed_in_seed_2(name: &str) -> TestDir {
    // A node's seed depends on that of the run, so a first run finds out which ones are fatal.
    let command = "echo $SQUALL_BOOT_SEED >> seeds
        if grep -qsx $SQUALL_BOOT_SEED fatal; then kill -KILL $$; fi";
    let tmp = directory(name, command);
    assert_eq!(test(&tmp, "run s.toml --seed 2").code, 0);
    fs::rename(tmp.path("seeds"), tmp.path("fatal")).expect("a node has started");
    tmp
}

#[test]
fn other_seeds_run_and_every_report_names_the_seed() {
    let tmp = killed_in_seed_2("setup-error-sweep");
    let sweep = test(&tmp, "sweep s.toml --seeds 1..5 -j1 -o out --junit out.xml");
    assert_eq!(sweep.code, 2, "{sweep:?}");
    assert!(
        sweep.stdout.contains("INVALID  0 failed, 3 passed, 1 with a setup error"),
        "{sweep:?}"
    );

    let read = |name| fs::read_to_string(tmp.path(name)).expect("the report exists");
    for report in [sweep.stdout.clone(), read("out.xml"), read("out/report.html")] {
        for part in ["setup error in s seed 2", "run s.toml --seed 2", "out/traces/s-2.jsonl.zst"] {
            assert!(report.contains(part), "{part}: {report}");
        }
    }
    assert!(read("out.xml").contains("<failure"));

    let trace = run(&tmp, "inspect out/traces/s-2.jsonl.zst k:node.halt --format json");
    assert!(trace.stdout.contains("the host has killed the process"), "{trace:?}");
}

#[test]
fn merge_names_the_seed_that_a_shard_has_stored() {
    let tmp = killed_in_seed_2("setup-error-merge");

    // A scheduler may cancel the other shards if one of them fails.
    let shard = test(&tmp, "sweep s.toml --seeds 1..4 --worker -o shard");
    assert_eq!(shard.code, 0, "{shard:?}");

    for flags in ["", " --allow-partial"] {
        let merge = run(&tmp, &format!("sweep merge shard --format json{flags}"));
        let merged = summary(&merge);
        assert_eq!((merge.code, &merged["verdict"]), (2, &"invalid".into()), "{merge:?}");
        assert_eq!(merged["setup_errors"][0]["runs"][0]["seed"], 2, "{merge:?}");
        assert_eq!(merged["setup_errors"][0]["trace"], "shard/traces/s-2.jsonl.zst");
    }
}

#[test]
fn single_run_has_a_record_and_a_trace() {
    let tmp = killed_in_seed_2("setup-error-run");
    let result = test(&tmp, "run s.toml --seed 2 --format json");
    let record = result.json();
    assert_eq!((result.code, &record["verdict"]), (2, &"invalid".into()), "{result:?}");
    assert_eq!(record["violations"], serde_json::json!([]));
    assert!(tmp.path(record["file"].as_str().expect("the trace is saved")).is_file());
}

#[test]
fn seed_runs_again_if_the_host_kills_a_node_once() {
    for command in ["run s.toml --seed 1", "sweep s.toml --seeds 1..3 -j1"] {
        let tmp =
            directory("setup-error-once", "[ -e killed ] || { touch killed; kill -KILL $$; }");
        let result = test(&tmp, command);
        assert!(result.code == 0 && tmp.path("killed").exists(), "{result:?}");
    }

    // Any other signal comes from the node itself.
    let tmp = directory("setup-error-abort", "kill -ABRT $$");
    let result = test(&tmp, "run s.toml --seed 1");
    assert!(result.code == 100 && result.stdout.contains("sut/panic"), "{result:?}");
}

#[test]
fn sweep_that_cannot_start_leaves_no_earlier_report() {
    let tmp = directory("setup-error-old-report", "true");
    let reports = ["out.xml", "out.md", "out/report.html"];
    let flags = "-o out --junit out.xml --summary-md out.md";

    assert_eq!(test(&tmp, &format!("sweep s.toml --seeds 1..2 {flags}")).code, 0);
    assert!(reports.iter().all(|name| tmp.path(name).is_file()));

    tmp.write("node.sh", "exit 1");
    assert_eq!(test(&tmp, &format!("sweep s.toml --seeds 1..2 {flags}")).code, 2);
    assert!(reports.iter().all(|name| !tmp.path(name).exists()));
}

#[test]
fn failure_before_the_error_fails_the_sweep_and_both_are_named() {
    // n1 crashes in every run, and the host kills the node that starts next.
    let command =
        "if [ -e crashed ]; then rm crashed; kill -KILL $$; else touch crashed; exit 3; fi";
    let tmp = directory("setup-error-after-failure", command);
    for line in ["run s.toml --seed 1", "sweep s.toml --seeds 1..2 -j1"] {
        let result = test(&tmp, &format!("{line} --set cluster.nodes=2"));
        assert_eq!(result.code, 100, "{result:?}");
        for part in ["sut/panic", "setup error", "has killed"] {
            assert!(
                result.stdout.replace("\n          ", " ").contains(part),
                "{part}: {result:?}"
            );
        }
    }
}

#[test]
fn violation_before_a_setup_error_is_reported_even_if_a_repetition_would_pass() {
    // The first node that ever starts exits, and the host kills the second.
    let command = "mkdir first 2>/dev/null && exit 3; mkdir second 2>/dev/null && kill -KILL $$";
    for line in ["run s.toml --seed 1", "sweep s.toml --seeds 1..2"] {
        let tmp = directory("setup-error-after-violation", command);
        tmp.write("s.toml", SCENARIO.replace("nodes = 1", "nodes = 2"));

        let result = test(&tmp, line);
        assert!(tmp.path("second").exists(), "{result:?}");
        assert!(result.code != 0 && result.stdout.contains("sut/panic"), "{result:?}");
    }
}
