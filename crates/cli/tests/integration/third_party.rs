//! Tests of a third-party binary built on Squall, using the `keeper` example.

use std::process::Command;

use crate::test_dir::{CompletedProcess, TestDir, example};

const SCENARIO: &str = "about = 'a third-party system'
[cluster]
nodes = 3
clients = 3
[workload]
sessions = false
pace = { closed = { think = '10ms' } }
[limits]
duration = '1s'
";

fn run(tmp: &TestDir, bugs: &str, arguments: &[&str]) -> CompletedProcess {
    let mut command = Command::new(example("keeper"));
    command.args(arguments).current_dir(tmp.path("")).env("KEEPER", bugs);
    CompletedProcess::from_output(command.output().expect("cannot start the example"))
}

#[test]
fn custom_system_is_run_and_checked() {
    let tmp = TestDir::empty("keeper");
    tmp.write("s.toml", SCENARIO);
    let result = run(&tmp, "", &["run", "s.toml", "--seed", "1"]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stderr.contains("keeper 1"), "{result:?}");
    let result = run(&tmp, "forget", &["run", "s.toml", "--seed", "1", "-v"]);
    assert_eq!(result.code, 100, "{result:?}");
    let ending =
        "keeper run s.toml --seed 1\n  verified   reproduced in a fresh process, same hash";
    assert!(result.stdout.contains(ending), "{result:?}");
}

#[test]
fn cases_run_only_on_their_own_system() {
    let tmp = TestDir::empty("own-system");
    tmp.write("s.toml", SCENARIO);
    let result = run(&tmp, "forget,cargo", &["run", "s.toml", "--seed", "1"]);
    assert!(result.stdout.contains("reproduce  cargo run -- run s.toml"), "{result:?}");
    for expect in ["fail", "pass"] {
        let added = run(&tmp, "forget", &["corpus", "add", "latest", "--expect", expect]);
        let case = added.stdout.split_whitespace().nth(1).unwrap_or_else(|| panic!("{added:?}"));
        let result = tmp.run(&["replay", case]);
        assert!(result.code == 2 && result.stderr.contains("`keeper`"), "{result:?}");
        assert_eq!(run(&tmp, "forget", &["replay", case]).code, 100);
    }
}

#[test]
fn custom_model_is_generated_and_checked() {
    let tmp = TestDir::empty("bank");
    tmp.write("s.toml", SCENARIO.replace("[workload]\n", "[workload]\nmodel = 'bank'\n"));
    let result = run(&tmp, "", &["run", "s.toml", "--seed", "1"]);
    assert_eq!(result.code, 0, "{result:?}");
    let result = run(&tmp, "forget", &["run", "s.toml", "--seed", "1"]);
    assert_eq!(result.code, 100, "{result:?}");
    assert!(result.stdout.contains("linearizable/not-linearizable"), "{result:?}");
    assert!(result.stdout.contains("in any order of the calls"), "{result:?}");
    let result = run(&tmp, "", &["check", "latest"]);
    assert!(result.code == 100 && result.stdout.contains("transfer"), "{result:?}");
    assert_eq!(run(&tmp, "", &["run", "s.toml", "--dry-run"]).code, 0);
    // The standard binary doesn't know the custom model.
    let result = tmp.run(&["run", "s.toml"]);
    assert_eq!(
        (result.code, result.stderr.contains("unknown model `bank`")),
        (2, true),
        "{result:?}"
    );
}

#[test]
fn init_template_passes_its_scenario() {
    let tmp = TestDir::empty("template");
    let scenario = include_str!("../../../tools/commands/src/commands/init/scenario.toml");
    tmp.write("faults.toml", scenario.replace("nodes = 3", "nodes = 1"));
    let result = run(
        &tmp,
        "",
        &["sweep", "faults.toml", "--seeds", "50", "--seed", "0", "--sut", "my-raft"],
    );
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("0 failed, 50 passed"), "{result:?}");
}

#[test]
fn async_system_is_run_and_checked() {
    let tmp = TestDir::empty("quorum");
    let sweep = ["sweep", "chaos", "partitions", "--seeds", "1", "--seed", "0", "--sut", "quorum"];
    let result = run(&tmp, "", &[&sweep[..], &["--set=limits.duration=1s"]].concat());
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("0 failed, 2 passed"), "{result:?}");

    // Uneven delays let two reads of one key ask different majorities during a write.
    let uneven = "about = 'Uneven delays.'
        cluster = { nodes = 3, clients = 6 }
        net.delay = { dist = 'long-tail', min = '100us', median = '1ms', max = '200ms' }
        workload = { keys = 1, mix = { get = 80, put = 20 } }
        limits.duration = '1s'";
    tmp.write("uneven.toml", uneven);
    let sweep = "sweep uneven.toml --sut quorum --seeds 0..200 --chunk 2 --max-fail 1";
    let result = run(&tmp, "once", &Vec::from_iter(sweep.split(' ')));
    assert_eq!(result.code, 100, "{result:?}");
    assert!(result.stdout.contains("linearizable/"), "{result:?}");
}

/// This system has no log or elections, so those checks must be reported as not tested rather
/// than as passed.
#[test]
fn untested_checks_are_reported() {
    let tmp = TestDir::empty("idle");
    tmp.write("s.toml", SCENARIO);
    let result = run(&tmp, "", &["run", "s.toml", "--seed", "1", "-v"]);
    let (_, idle) = result
        .stdout
        .split_once("not tested (not declared or not used): ")
        .unwrap_or_else(|| panic!("{result:?}"));
    let (idle, _) = idle.split_once(" held ").unwrap_or((idle, ""));
    for check in ["config-safety", "log-matching", "commit-quorum"] {
        assert!(idle.contains(check), "{check}: {idle}");
    }
    assert!(!idle.contains("linearizable"), "{idle}");
    let result = run(&tmp, "", &["run", "s.toml", "--seed", "1", "--format", "json"]);
    let held = result.json()["details"]["account"]["held"].to_string();
    assert!(held.contains("linearizable") && !held.contains("vote-persistence"), "{held}");
    let sweep = ["sweep", "s.toml", "--seeds", "3", "--seed", "1", "--junit", "j.xml", "-v"];
    let result = run(&tmp, "", &sweep);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("(nothing to check): vote-persistence"), "{result:?}");
    let junit = std::fs::read_to_string(tmp.path("j.xml")).expect("cannot read the report");
    let skipped =
        "<skipped message=\"not tested: this check had nothing to verify in any of the 3 runs\"/>";
    assert!(junit.contains(skipped), "{junit}");
}

/// The example enables its bugs through environment variables, so the two sweeps differ only in the
/// system's options.
#[test]
fn results_are_not_reused_across_system_options() {
    let tmp = TestDir::empty("modes");
    tmp.write("s.toml", SCENARIO);
    let sweep = ["sweep", "s.toml", "--seeds", "5", "--seed", "1"];
    assert_eq!(run(&tmp, "", &sweep).code, 0);
    let result = run(&tmp, "forget", &sweep);
    assert_eq!(result.code, 100, "the results of the bug-free sweep were reused: {result:?}");
    assert_eq!(run(&tmp, "", &sweep).code, 0);
    // A results directory or manifest can't be reused with different options.
    let out = [&sweep[..], &["--out", "out"]].concat();
    assert_eq!(run(&tmp, "", &out).code, 0);
    let result = run(&tmp, "forget", &out);
    assert_eq!(result.code, 2, "{result:?}");
    let manifest =
        ["sweep", "manifest", "s.toml", "--seeds", "5", "--seed", "1", "--out", "manifest.json"];
    assert_eq!(run(&tmp, "", &manifest).code, 0);
    let result = run(&tmp, "forget", &["sweep", "--manifest", "manifest.json"]);
    assert_eq!(result.code, 2, "{result:?}");
    assert!(
        result.stderr.contains("forget: false") && result.stderr.contains("forget: true"),
        "{result:?}"
    );
}

#[test]
fn unrepeatable_failure_is_nondeterminism() {
    let tmp = TestDir::empty("leak");
    tmp.write("s.toml", SCENARIO);
    let result = run(&tmp, "forget,leak", &["run", "s.toml", "--seed", "1"]);
    assert_eq!(result.code, 8, "{result:?}");
    // The output shows the first differing event, which is a message from n1 that contains a random
    // number.
    assert!(result.stdout.contains("diverged at event "), "{result:?}");
    assert!(result.stdout.contains("\"k\":\"msg.send\""), "{result:?}");
    assert!(result.stdout.contains("FAIL  linearizable/"), "{result:?}");
    let why = run(&tmp, "", &["inspect", "latest", "--why"]);
    assert!(why.stdout.starts_with("linearizable/"), "{why:?}");

    let result = run(&tmp, "forget,leak", &["sweep", "s.toml", "--seeds", "1..2", "--out", "out"]);
    assert_eq!(result.code, 8, "{result:?}");
    for expected in ["1 failed", "\nNONDETERMINISTIC  ", "linearizable/", "diverged at event"] {
        assert!(result.stdout.contains(expected), "{expected}: {result:?}");
    }
    assert_eq!(run(&tmp, "", &["check", "out/traces/s-1.jsonl.zst"]).code, 100);
}

#[test]
fn sweep_summary_counts_a_failure_that_changes_when_it_is_recorded() {
    let tmp = TestDir::empty("leak-sweep");
    tmp.write("s.toml", SCENARIO);
    // The first process runs the seed, the second one verifies it, and the third one records it.
    let arguments = ["sweep", "s.toml", "--seeds", "1..2", "-j1", "--out", "o", "--format=json"];
    let result = run(&tmp, "forget,flaky", &arguments);
    assert_eq!(result.code, 8, "{result:?}");
    let summary: serde_json::Value =
        serde_json::from_str(result.stdout.lines().last().unwrap()).unwrap();
    assert_eq!((&summary["repeated"], &summary["differed"]), (&1.into(), &1.into()), "{summary}");
    assert_eq!(summary["verdict"], "nondeterministic");

    // The trace now exists, so nothing repeats the run, but the difference is not forgotten.
    let merged = run(&tmp, "forget,flaky", &["sweep", "merge", "o"]);
    assert_eq!(merged.code, 8, "{merged:?}");
}

#[test]
fn options_that_differ_between_processes_are_an_error_instead_of_a_failure() {
    let tmp = TestDir::empty("process-options");
    tmp.write("s.toml", SCENARIO);
    let result = run(&tmp, "pid", &["sweep", "s.toml", "--sut", "unruly", "--seeds", "1"]);
    assert!(result.stdout.contains("the system's options have changed"), "{result:?}");
    assert!(result.code != 0 && !result.stdout.contains("sut/aborted"), "{result:?}");
}

#[test]
fn unrepeatable_trace_is_nondeterminism() {
    let tmp = TestDir::empty("leak-replay");
    tmp.write("s.toml", SCENARIO);
    let result = run(&tmp, "leak", &["run", "s.toml", "--seed", "1", "--trace", "t.jsonl"]);
    assert_eq!(result.code, 0, "{result:?}");
    let result = run(&tmp, "leak", &["replay", "t.jsonl"]);
    assert_eq!(result.code, 8, "{result:?}");
    assert!(result.stdout.contains("diverged at event "), "{result:?}");
}

#[test]
fn one_binary_tests_several_systems() {
    let tmp = TestDir::empty("several");
    tmp.write("s.toml", SCENARIO);
    let result = run(&tmp, "", &["list", "systems"]);
    let names: Vec<&str> =
        result.stdout.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(names[..2], ["keeper", "raft-rs"], "{result:?}");
    let arguments = ["run", "s.toml", "--seed", "1", "--sut", "raft-rs", "--trace", "t.jsonl"];
    let result = run(&tmp, "", &arguments);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stderr.contains("  raft-rs 0.7.0 (built-in node)\n"), "{result:?}");
    // The trace names its system, so any binary that includes that system can replay it.
    assert_eq!(run(&tmp, "", &["replay", "t.jsonl"]).code, 0);
    assert_eq!(tmp.run(&["replay", "t.jsonl"]).code, 0);
    let result = run(&tmp, "", &["sweep", "s.toml", "--seeds", "3", "--sut", "raft-rs"]);
    assert_eq!(result.code, 0, "{result:?}");
}

#[test]
fn third_party_binary_uses_only_the_bugs_that_its_systems_declare() {
    let tmp = TestDir::empty("declared-bugs");
    tmp.write("s.toml", SCENARIO);
    let result = run(&tmp, "", &["run", "s.toml", "--inject-bug", "no-fsync"]);
    assert!(
        result.code == 2 && result.stderr.contains("keeper declares no injected bugs"),
        "{result:?}"
    );
    let result = run(&tmp, "", &["explain", "bug/no-fsync"]);
    assert!(result.code == 0 && result.stdout.contains("--sut raft-rs"), "{result:?}");
}

#[test]
fn unsupported_setting_is_reported_and_is_an_error_on_the_command_line() {
    let tmp = TestDir::empty("unsupported-setting");
    tmp.write("s.toml", format!("{SCENARIO}[node]\nsnapshot-every = 3\n"));
    let result = run(&tmp, "", &["run", "s.toml", "--seed", "1", "-v"]);
    assert!(result.code == 0 && result.stdout.contains("node.snapshot-every"), "{result:?}");
    let result = run(&tmp, "forget", &["run", "s.toml", "--seed", "1", "-v"]);
    assert!(result.code == 100 && result.stdout.contains("node.snapshot-every"), "{result:?}");
    let json = run(&tmp, "", &["run", "s.toml", "--seed", "1", "--format", "json"]).json();
    assert!(json["details"]["not_tested"].to_string().contains("node.snapshot-every"), "{json}");
    let result = run(&tmp, "", &["run", "s.toml", "--set", "node.snapshot-every=4"]);
    assert!(result.code == 2 && result.stderr.contains("node.snapshot-every"), "{result:?}");
}

#[test]
fn unknown_system_is_rejected() {
    let tmp = TestDir::empty("no-system");
    tmp.write("s.toml", SCENARIO);
    for (name, hint) in
        [("keper", "did you mean `keeper`?"), ("x", "available systems: keeper, raft-rs")]
    {
        let result = run(&tmp, "", &["run", "s.toml", "--sut", name]);
        assert_eq!(result.code, 2, "{result:?}");
        assert!(
            result.stderr.contains(&format!("unknown system under test `{name}`; ")),
            "{result:?}"
        );
        assert!(result.stderr.contains(hint), "{result:?}");
    }
}

#[test]
fn custom_state_machine_survives_chunked_snapshots() {
    let tmp = TestDir::empty("counters");
    let command = "run snapshot-storm --seed 1 --sut counters --format json \
                   --set node.snapshot-chunk-bytes=64 --set workload.keys=40";
    let result = run(&tmp, "", &command.split(' ').collect::<Vec<_>>());
    assert_eq!(result.code, 0, "{result:?}");
    assert!(
        result.json()["details"]["counters"]["snapshots-installed"].as_u64() > Some(0),
        "{result:?}"
    );
}

#[test]
fn system_that_cannot_be_simulated_is_a_setup_error() {
    let tmp = TestDir::empty("setup-error");
    tmp.write("s.toml", SCENARIO);
    for command in ["run", "sweep"] {
        let result = run(&tmp, "socket", &[command, "s.toml", "--seed", "1", "--sut", "unruly"]);
        assert_eq!(result.code, 2, "{command}: {result:?}");
        for misleading in ["PASS", "FAIL", "resume"] {
            assert!(!result.stdout.contains(misleading), "{command}: {result:?}");
        }
        assert!(
            result.stdout.contains("cannot be simulated: it opened a real socket"),
            "{result:?}"
        );
    }
}
