//! Tests of a third-party binary built on Squall, using the `keeper` example.

use std::process::Command;

use crate::test_dir::{CompletedProcess, TestDir, example};

const SCENARIO: &str = "about = 'a stranger'
[cluster]
nodes = 3
clients = 3
[workload]
sessions = false
pace = { closed = { think = '10ms' } }
[limits]
storm = '1s'
";

fn run(place: &TestDir, mistakes: &str, arguments: &[&str]) -> CompletedProcess {
    let mut command = Command::new(example("keeper"));
    command.args(arguments).current_dir(place.path("")).env("KEEPER", mistakes);
    CompletedProcess::of(command.output().expect("cannot start the example"))
}

#[test]
fn somebody_elses_system_is_run_and_judged() {
    let place = TestDir::empty("keeper");
    place.write("s.toml", SCENARIO);
    let ran = run(&place, "", &["run", "s.toml", "--seed", "1"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stderr.contains("keeper 1"), "{ran:?}");
    let ran = run(&place, "forget", &["run", "s.toml", "--seed", "1"]);
    assert_eq!(ran.code, 100, "{ran:?}");
    assert!(ran.stdout.contains("same hash"), "{ran:?}");
    let last = ran.stdout.lines().last().expect("the output is not empty");
    assert!(last.ends_with("keeper run s.toml --seed 1"), "{last}");
}

#[test]
fn operations_of_ones_own_are_drawn_and_judged() {
    let place = TestDir::empty("bank");
    place.write("s.toml", SCENARIO.replace("[workload]\n", "[workload]\nmodel = 'bank'\n"));
    let ran = run(&place, "", &["run", "s.toml", "--seed", "1"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    let ran = run(&place, "forget", &["run", "s.toml", "--seed", "1"]);
    assert_eq!(ran.code, 100, "{ran:?}");
    assert!(ran.stdout.contains("linearizable/not-linearizable"), "{ran:?}");
    assert!(ran.stdout.contains("which no order explains"), "{ran:?}");
    let ran = run(&place, "", &["check", "latest"]);
    assert!(ran.code == 100 && ran.stdout.contains("transfer"), "{ran:?}");
    assert_eq!(run(&place, "", &["run", "s.toml", "--dry-run"]).code, 0);
    // The standard binary doesn't know the custom model.
    let ran = place.run(&["run", "s.toml"]);
    assert_eq!((ran.code, ran.stderr.contains("unknown model `bank`")), (2, true), "{ran:?}");
}

#[test]
fn the_template_passes_its_own_storm() {
    let place = TestDir::empty("template");
    let scenario = include_str!("../../../../tools/squall/src/cli/init/scenario.toml");
    place.write("storm.toml", scenario.replace("nodes = 3", "nodes = 1"));
    let ran =
        run(&place, "", &["sweep", "storm.toml", "-n", "50", "--seed", "0", "--sut", "my-raft"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.contains("50 passed, 0 failed"), "{ran:?}");
}

#[test]
fn async_code_is_run_and_judged() {
    let place = TestDir::empty("quorum");
    let sweep = ["sweep", "chaos", "partitions", "-n", "40", "--seed", "0", "--sut", "quorum"];
    let ran = run(&place, "", &sweep);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.contains("80 passed, 0 failed"), "{ran:?}");
    let ran = run(&place, "once", &sweep);
    assert_eq!(ran.code, 100, "{ran:?}");
    assert!(ran.stdout.contains("linearizable/"), "{ran:?}");
}

/// This system has no log or elections, so those checks must be reported as not exercised rather
/// than as passed.
#[test]
fn what_was_not_exercised_is_not_called_passed() {
    let place = TestDir::empty("idle");
    let excuse = "[excuse]\nlease = 'it has no leases'\n";
    place.write("s.toml", format!("{SCENARIO}{excuse}"));
    let ran = run(&place, "", &["run", "s.toml", "--seed", "1"]);
    let (_, idle) = ran.stdout.split_once("not exercised: ").unwrap_or_else(|| panic!("{ran:?}"));
    let (idle, _) = idle.split_once("excused: ").unwrap_or_else(|| panic!("{ran:?}"));
    for check in ["config-safety", "log-matching", "commit-quorum", "vote-kept"] {
        assert!(idle.contains(check), "{check}: {idle}");
    }
    assert!(!idle.contains("linearizable") && !idle.contains("lease"), "{idle}");
    assert!(ran.stdout.contains("          excused: lease: it has no leases\n"), "{ran:?}");
    let ran = run(&place, "", &["run", "s.toml", "--seed", "1", "--format", "json"]);
    let checks = &ran.json()["checks"];
    assert_eq!(checks["linearizable"], "exercised", "{checks}");
    assert_eq!(checks["vote-kept"], "not exercised", "{checks}");
    assert_eq!(checks["lease"], "excused: it has no leases", "{checks}");
    let sweep = ["sweep", "s.toml", "-n", "3", "--seed", "1", "--junit", "j.xml"];
    let ran = run(&place, "", &sweep);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.contains("\n  not exercised: "), "{ran:?}");
    let junit = std::fs::read_to_string(place.path("j.xml")).expect("cannot read the report");
    let skipped =
        "<skipped message=\"not exercised: none of the 3 runs gave this check any input\"/>";
    assert!(junit.contains(skipped), "{junit}");
    assert!(junit.contains("<skipped message=\"not exercised: it has no leases\"/>"), "{junit}");
}

/// The example reads its bugs from the environment, so only the system's options distinguish the
/// two sweeps.
#[test]
fn results_of_one_mode_are_not_taken_for_those_of_another() {
    let place = TestDir::empty("modes");
    place.write("s.toml", SCENARIO);
    let sweep = ["sweep", "s.toml", "-n", "5", "--seed", "1"];
    assert_eq!(run(&place, "", &sweep).code, 0);
    let ran = run(&place, "forget", &sweep);
    assert_eq!(ran.code, 100, "the results of the bug-free sweep were reused: {ran:?}");
    assert_eq!(run(&place, "", &sweep).code, 0);
    // A results directory or plan can't be reused with different options.
    let out = [&sweep[..], &["--out", "out"]].concat();
    assert_eq!(run(&place, "", &out).code, 0);
    let ran = run(&place, "forget", &out);
    assert_eq!(ran.code, 2, "{ran:?}");
    let plan = ["plan", "s.toml", "-n", "5", "--seed", "1", "--out", "plan.json"];
    assert_eq!(run(&place, "", &plan).code, 0);
    let ran = run(&place, "forget", &["sweep", "--plan", "plan.json"]);
    assert_eq!(ran.code, 2, "{ran:?}");
    assert!(ran.stderr.contains("forget: false") && ran.stderr.contains("forget: true"), "{ran:?}");
}

#[test]
fn a_check_that_does_not_exist_cannot_be_excused() {
    let place = TestDir::empty("excuse");
    place.write("s.toml", format!("{SCENARIO}[excuse]\nleese = 'it has none'\n"));
    let ran = run(&place, "", &["run", "s.toml", "--seed", "1"]);
    assert_eq!(ran.code, 2, "{ran:?}");
    assert!(ran.stderr.contains("s.toml:11: `leese` is not a known check"), "{ran:?}");
    assert!(ran.stderr.contains("did you mean the check `lease`?"), "{ran:?}");
}

#[test]
fn a_failure_that_no_other_process_repeats_is_non_determinism() {
    let place = TestDir::empty("leak");
    place.write("s.toml", SCENARIO);
    let ran = run(&place, "forget,leak", &["run", "s.toml", "--seed", "1"]);
    assert_eq!(ran.code, 8, "{ran:?}");
    // The output shows the first differing event, which is a message from n1 that contains a random
    // number.
    assert!(ran.stdout.contains("diverged at event "), "{ran:?}");
    assert!(ran.stdout.contains("\"k\":\"msg.send\""), "{ran:?}");
}

#[test]
fn a_trace_that_the_same_build_does_not_repeat_is_non_determinism() {
    let place = TestDir::empty("leak-replay");
    place.write("s.toml", SCENARIO);
    let ran = run(&place, "leak", &["run", "s.toml", "--seed", "1", "--trace", "t.jsonl"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    let ran = run(&place, "leak", &["replay", "t.jsonl"]);
    assert_eq!(ran.code, 8, "{ran:?}");
    assert!(ran.stdout.contains("diverged at event "), "{ran:?}");
}

#[test]
fn one_binary_tests_several_systems() {
    let place = TestDir::empty("several");
    place.write("s.toml", SCENARIO);
    let ran = run(&place, "", &["list", "systems"]);
    let names: Vec<&str> = ran.stdout.lines().filter_map(|line| line.split(' ').next()).collect();
    assert_eq!(names[..2], ["keeper", "raft-rs"], "{ran:?}");
    let arguments = ["run", "s.toml", "--seed", "1", "--sut", "raft-rs", "--trace", "t.jsonl"];
    let ran = run(&place, "", &arguments);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stderr.contains("  raft-rs 0.7.0  "), "{ran:?}");
    // The trace names its system, so any binary that includes that system can replay it.
    assert_eq!(run(&place, "", &["replay", "t.jsonl"]).code, 0);
    assert_eq!(place.run(&["replay", "t.jsonl"]).code, 0);
    let ran = run(&place, "", &["sweep", "s.toml", "-n", "3", "--sut", "raft-rs"]);
    assert_eq!(ran.code, 0, "{ran:?}");
}

#[test]
fn third_party_binary_uses_only_the_bugs_that_its_systems_declare() {
    let place = TestDir::empty("declared-bugs");
    place.write("s.toml", SCENARIO);
    let ran = run(&place, "", &["run", "s.toml", "--flaw", "no-fsync"]);
    assert!(ran.code == 2 && ran.stderr.contains("keeper declares no injected bugs"), "{ran:?}");
    assert_eq!(run(&place, "", &["gauntlet"]).code, 2);
    let ran = run(&place, "", &["explain", "flaw/no-fsync"]);
    assert!(ran.code == 0 && ran.stdout.contains("--sut raft-rs"), "{ran:?}");
}

#[test]
fn unsupported_setting_is_reported_and_is_an_error_on_the_command_line() {
    let place = TestDir::empty("unsupported-setting");
    place.write("s.toml", format!("{SCENARIO}[node]\nsnapshot-every = 3\n"));
    let ran = run(&place, "", &["run", "s.toml", "--seed", "1"]);
    assert!(ran.code == 0 && ran.stdout.contains("node.snapshot-every"), "{ran:?}");
    let json = run(&place, "", &["run", "s.toml", "--seed", "1", "--format", "json"]).json();
    assert!(json["left_out"].to_string().contains("node.snapshot-every"), "{json}");
    let ran = run(&place, "", &["run", "s.toml", "--set", "node.snapshot-every=4"]);
    assert!(ran.code == 2 && ran.stderr.contains("node.snapshot-every"), "{ran:?}");
}

#[test]
fn a_system_that_does_not_exist_is_not_tested() {
    let place = TestDir::empty("no-system");
    place.write("s.toml", SCENARIO);
    for (name, hint) in [("keper", "did you mean `keeper`?"), ("x", "knows keeper, raft-rs")] {
        let ran = run(&place, "", &["run", "s.toml", "--sut", name]);
        assert_eq!(ran.code, 2, "{ran:?}");
        assert!(ran.stderr.contains(&format!("no system `{name}`; ")), "{ran:?}");
        assert!(ran.stderr.contains(hint), "{ran:?}");
    }
}

#[test]
fn a_state_machine_of_ones_own_survives_snapshots_in_pieces() {
    let place = TestDir::empty("counters");
    let command = "run snapshots --seed 1 --sut counters --format json \
                   --set node.snapshot-piece-bytes=64 --set workload.keys=40";
    let ran = run(&place, "", &command.split(' ').collect::<Vec<_>>());
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.json()["counters"]["snapshots-installed"].as_u64() > Some(0), "{ran:?}");
}
