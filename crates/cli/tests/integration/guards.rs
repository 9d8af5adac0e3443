//! Tests that a saved case still notices its bug after a change has shifted its seeds.

mod year;

use std::fs;

use serde_json::Value;

use crate::corpus::{UNRELIABLE, add, expect, replace_line, words};
use crate::test_dir::TestDir;

fn read(tmp: &TestDir, path: &str) -> String {
    fs::read_to_string(tmp.path(path)).unwrap()
}

/// Gives a case seeds that were never measured, which stands for any change to the system.
fn shift_seeds(tmp: &TestDir, path: &str) {
    replace_line(tmp, path, "seed =", "seed = 7000000\n");
}

/// Returns the arguments of the `corpus add` command in some output.
fn printed_addition(output: &str) -> &str {
    output.lines().find_map(|line| Some(line.split_once(" corpus add ")?.1)).expect(output)
}

/// Checks that the case at `path` fails with its injected bug, and passes without it.
fn check_guard(tmp: &TestDir, path: &str) {
    shift_seeds(tmp, path);
    expect(tmp, 100, "corpus verify");

    replace_line(tmp, path, "inject-bug", "");
    let output = words(tmp, 0, "corpus verify");
    assert!(output.contains("; it would have caused 5."), "{output}");
}

#[test]
fn shrunk_coincidence_is_guarded_by_a_larger_scenario() {
    let tmp = TestDir::empty("guard-shrunk");
    let run = "run overload --inject-bug unbounded-uncommitted --seed 0 --set limits.duration=2s";
    expect(&tmp, 100, &format!("{run} --no-verify"));
    let shrunk = expect(&tmp, 0, "shrink latest -o bug.case.toml --max-events 1M").stdout;
    assert!(shrunk.contains(" other seeds of the "), "{shrunk}");

    let mut files = Vec::from_iter(fs::read_dir(tmp.path(".")).unwrap().flatten());
    files.retain(|file| file.path().is_file());
    assert_eq!(files.len(), 1, "only the case was requested: {files:?}");

    let path = add(&tmp, printed_addition(&shrunk));
    shift_seeds(&tmp, &path);
    let replayed = words(&tmp, 100, &format!("replay {path}"));
    assert!(replayed.contains("inspect .squall/diverged.jsonl.zst --why"), "{replayed}");
    assert!(words(&tmp, 100, "replay .squall/diverged.jsonl.zst").contains("liveness/backlog"));
    check_guard(&tmp, &path);
}

fn check_printed_command(bug: &str, scenario: &str) {
    let tmp = TestDir::empty(&format!("guard-{bug}"));
    let flags = format!("{scenario} --inject-bug {bug} --set limits.duration=2s");
    let output = expect(&tmp, 100, &format!("sweep {flags} --seeds 0..3")).stdout;
    let seed = output.split_once(" --seed ").unwrap().1.split_whitespace().next().unwrap();

    let output = expect(&tmp, 100, &format!("run {flags} --seed {seed} --no-verify")).stdout;
    check_guard(&tmp, &add(&tmp, printed_addition(&output)));
}

#[test]
fn printed_command_turns_a_failed_run_into_a_regression_test() {
    check_printed_command("apply-before-commit", "partitions");
}

#[test]
#[ignore = "slow"]
fn nightly_printed_command_turns_a_lost_write_into_a_regression_test() {
    check_printed_command("no-fsync", "crashes");
}

/// Returns a scenario with the keys of [`UNRELIABLE`], half of whose seeds fail.
fn unreliable_scenario() -> String {
    format!("about = 'x'\nsut{}", UNRELIABLE.split_once("\nsut").unwrap().1)
}

#[test]
fn case_keeps_the_scenario_and_the_rate_of_its_sweep() {
    let tmp = TestDir::empty("guard-swept");
    fs::create_dir(tmp.path("elsewhere")).unwrap();
    tmp.write("elsewhere/s.toml", unreliable_scenario());
    let output = expect(&tmp, 100, "sweep elsewhere/s.toml --seeds 0..60 -v").stdout;
    fs::remove_file(tmp.path("elsewhere/s.toml")).unwrap();

    // One event allows one other seed, so only the sweep can have seen enough failures.
    let latest = add(&tmp, "latest --expect pass --max-events 1 --dir latest");
    assert!(read(&tmp, &latest).contains("seeds = 59 "));
    let path = add(&tmp, &format!("{} --max-events 1", printed_addition(&output)));
    let text = read(&tmp, &path);
    assert!(
        text.contains("of = \"origin\", seeds = 59 ") && text.contains("[origin-copy]"),
        "{text}"
    );
    check_guard(&tmp, &path);
}

#[test]
fn other_scenario_with_the_same_name_is_not_the_origin_of_a_trace() {
    let tmp = TestDir::empty("guard-namesake");
    tmp.write("mine.toml", unreliable_scenario());
    expect(&tmp, 100, "sweep ./mine.toml --seeds 0..40 --out swept");
    let files = fs::read_dir(tmp.path("swept/traces")).unwrap().flatten().map(|file| file.path());
    let traces = files.filter(|path| path.extension().is_some_and(|end| end == "zst"));
    fs::copy(traces.min().unwrap(), tmp.path("t.jsonl.zst")).unwrap();

    tmp.write("mine.toml", "about = 'Unrelated.'\nlimits.duration = '100ms'");
    let path = add(&tmp, "t.jsonl.zst --expect pass");
    assert!(!read(&tmp, &path).contains("Unrelated."));
    check_guard(&tmp, &path);
}

#[test]
fn fix_may_change_the_faults_after_the_violation_and_bring_an_exemption() {
    let tmp = TestDir::empty("guard-later-faults");
    let scenario = "about = 'A follower loses its disk.'\nlimits.duration = '2s'
        allow = { data-loss = 1, silent-loss = 1 }\ninject-bug = 'blank-disk-accepted'\n[[fault]]
        disk = { at = '1s', for = '1ms', target = 'follower', what = 'wipe' }";
    tmp.write("s.toml", scenario);
    expect(&tmp, 100, "run s.toml --seed 1 --no-verify");
    let path = add(&tmp, "latest --expect pass");
    check_guard(&tmp, &path);

    // The fixed node refuses to start.
    assert!(words(&tmp, 0, &format!("run {path}")).contains("damaged-exit"));
}

#[test]
fn rate_never_comes_from_a_list_of_seeds() {
    let tmp = TestDir::empty("guard-chosen");
    tmp.write("s.toml", unreliable_scenario());
    let swept = expect(&tmp, 100, "sweep s.toml --seeds 0..40 --format json").stdout;
    let records = swept.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let failed = records.filter(|record| record["type"] == "run" && record["verdict"] == "fail");
    tmp.write("seeds", String::from_iter(failed.map(|run| format!("{}\n", run["seed"]))));

    let output = expect(&tmp, 100, "sweep s.toml --seeds @seeds -v").stdout;
    let case = read(&tmp, &add(&tmp, printed_addition(&output)));
    let rate = &toml::from_str::<toml::Table>(&case).unwrap()["failure-rate"];
    assert!(rate["failed"].as_integer() < rate["seeds"].as_integer(), "{rate}");
}

#[test]
fn rate_that_may_include_another_bug_never_lets_a_case_pass() {
    let tmp = TestDir::empty("guard-mixed");
    let rate = "failure-rate = { of = 'case', failed = 5, seeds = 5 }";
    let fixed = UNRELIABLE.replace("'1.7'", "'1.6'").replace("'fail'", "'pass'");
    let case = format!("{fixed}{rate}\n").replace("seed = 0", "seed = 4");
    tmp.write("old.case.toml", &case);
    expect(&tmp, 100, "replay old.case.toml --max-events 50k");

    // The doubt survives a rewrite, until the user lifts it.
    replace_line(&tmp, "old.case.toml", "inject-bug", "");
    let added = add(&tmp, "old.case.toml --expect pass --max-events 20k");
    for path in ["old.case.toml", &added] {
        let replay = format!("replay {path} --max-events 20k");
        assert!(words(&tmp, 6, &replay).contains("set `mixed = false`"));
        replace_line(&tmp, path, "failure-rate", &rate.replace(" }", ", mixed = false }\n"));
        expect(&tmp, 0, &replay);
    }

    // With the bug, a new measurement replaces the rate.
    let path = "traces/regressions/named.case.toml";
    tmp.write(path, case);
    assert_eq!(add(&tmp, &format!("{path} --max-events 100k")), path);
    replace_line(&tmp, path, "inject-bug", "");
    expect(&tmp, 0, &format!("replay {path}"));
}

#[test]
fn title_has_no_effect_on_a_verdict() {
    let tmp = TestDir::empty("guard-title");
    let case = UNRELIABLE.replace("'1.7'", "'1.2'").replace("seed = 0", "seed = 4");
    tmp.write("a.case.toml", case.replace("Writes are lost.", "the workload failed"));
    expect(&tmp, 100, "replay a.case.toml");
}

#[test]
fn addition_names_the_budget_that_a_rare_bug_needs() {
    let tmp = TestDir::empty("guard-budget");
    for (events, is_too_rare) in [(100_000, false), (40_000_000, true)] {
        let rate = format!("{{ of = 'case', failed = 10, seeds = 20, events = {events} }}");
        tmp.write("a.case.toml", format!("{UNRELIABLE}failure-rate = {rate}"));
        let output = words(&tmp, 0, &format!("corpus add a.case.toml --dir {events}"));
        assert_eq!(output.contains("verify it with --max-events 20M"), is_too_rare, "{output}");
    }
}

#[test]
fn rare_open_bug_gets_advice_that_suits_it() {
    let tmp = TestDir::empty("guard-open");
    let rate = "failure-rate = { of = 'case', failed = 0, seeds = 10 }";
    tmp.write("a.case.toml", format!("{UNRELIABLE}{rate}").replace("inject-bug", "# inject-bug"));
    let output = words(&tmp, 6, "replay a.case.toml --max-events 20k");
    assert!(output.contains("if the bug is still open") && !output.contains("put the"), "{output}");
}

#[test]
fn case_is_verified_under_any_name() {
    let tmp = TestDir::empty("guard-misnamed");
    fs::create_dir(tmp.path("traces")).unwrap();
    tmp.write("traces/README.md", "Each case starts with:\n\nsquall-case = '1.4'\n");
    let case = "squall-case = '1.4'\ntitle = 'x'\nseed = 1\nexpect.verdict = 'pass'
        sut = 'squall-demo'\ninject-bug = 'lost-writes'\nlimits.duration = '300ms'";
    for name in ["traces/a.toml", "traces/b"] {
        tmp.write(name, case);
    }
    assert!(words(&tmp, 100, "corpus verify").contains("0 of 2 files"));
}

#[test]
#[ignore = "slow"]
fn nightly_case_may_have_thousands_of_faults() {
    let tmp = TestDir::empty("guard-large");
    let scenario = "about = 'x'\nsut = 'squall-demo'\nlimits.duration = '12s'\ncluster.clients = 1
        workload.pace.closed.think = '1s'\n[[swarm]]
        pause = { on = 1, every = '1ms', for = '1us', limit = 12_000 }";
    tmp.write("s.toml", scenario);
    expect(&tmp, 0, "run s.toml --seed 1 --no-verify --trace t.jsonl");

    let path = add(&tmp, "t.jsonl");
    assert!(read(&tmp, &path).len() > 1 << 20);
    expect(&tmp, 0, &format!("run {path} --no-verify --trace again.jsonl"));
    expect(&tmp, 0, "replay again.jsonl");
}

#[test]
fn case_is_untested_until_its_bug_has_been_measured() {
    let tmp = TestDir::empty("guard-rare");
    let run = "run s.toml --seed 3 --no-verify";
    tmp.write("s.toml", unreliable_scenario());
    expect(&tmp, 100, run);

    // One event allows one other seed, and seed 4 passes.
    let added = expect(&tmp, 0, "corpus add latest --expect pass --max-events 1").stdout;
    assert!(added.contains("UNTESTED"), "{added}");
    let path = added.split_whitespace().nth(1).unwrap();

    let with_bug = read(&tmp, path);
    replace_line(&tmp, path, "inject-bug", "");
    for command in ["corpus verify", &format!("replay {path}")] {
        let output = words(&tmp, 6, &format!("{command} --max-events 50k"));
        assert!(output.contains("might all pass with the bug too"), "{output}");
    }

    tmp.write(path, with_bug);
    assert_eq!(add(&tmp, printed_addition(&added)), path);
    check_guard(&tmp, path);

    // The guard is now good, but a pass still needs enough of its seeds.
    let output = words(&tmp, 6, "corpus verify --max-events 1");
    assert!(
        output.contains("would have caused 0.") && output.contains("with --max-events 1M or more"),
        "{output}"
    );
}

#[test]
fn earlier_formats_are_guarded_by_their_origin_and_never_untested() {
    let tmp = TestDir::empty("guard-earlier");
    tmp.write("s.toml", unreliable_scenario());
    fs::create_dir(tmp.path("traces")).unwrap();

    // Without a write, no seed of the case itself can fail.
    let body = "title = 'x'\nseed = 1\nsut = 'squall-demo'\ninject-bug = 'lost-writes'
        cluster = { nodes = 1, clients = 0 }\nlimits.duration = '10ms'\n";
    for head in [
        "squall-case = '1.1'\nname = 's.toml'\nexpect = { verdict = 'pass', sig = 'linearizable/*' }",
        "squall-case = '1.2'\nexpect = { verdict = 'pass', signatures = ['linearizable/*'] }
         origin.scenario = 's.toml'\nfailure-rate = { failed = 0, seeds = 100 }",
    ] {
        let path = "traces/old.case.toml";
        tmp.write(path, format!("{head}\n{body}"));
        assert!(words(&tmp, 100, "corpus verify --max-events 100k").contains("of `s.toml` fails"));

        replace_line(&tmp, path, "inject-bug", "");
        let output = words(&tmp, 0, "corpus verify --max-events 100k");
        assert!(output.contains("50 other seeds of `s.toml`; it isn't known to"), "{output}");
    }
}
