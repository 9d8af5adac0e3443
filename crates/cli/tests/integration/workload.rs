//! Tests a system's own workload in the commands, on the example `lock`.

use std::fs;

use crate::init::CHECKOUT;
use crate::test_dir::{CompletedProcess, TestDir, example};

const SCENARIO: &str = r#"
    about = "The node's clock drifts, and a client is cut off."
    cluster = { nodes = 1, clients = 1 }
    workload.pace.closed.think = "100ms"
    limits.duration = "2s"

    [[swarm]]
    drift = { every = "300ms", for = "600ms", target = "all", rate = [0.4, 0.6] }

    [[swarm]]
    partition = { every = "1s", for = "100ms", shape = [{ pairs = [["w2", "all"]] }] }
"#;

fn project(name: &str) -> TestDir {
    let tmp = TestDir::empty(name);
    tmp.write("clocks.toml", SCENARIO);
    tmp
}

/// Runs the example with the words of `line` as its arguments, and the `workload` of this name.
fn lock(tmp: &TestDir, workload: &str, line: &str) -> CompletedProcess {
    let mut command = tmp.command(example("lock").to_str().unwrap());
    command.env("LOCK_WORKLOAD", workload).args(line.split(' '));
    CompletedProcess::from_output(command.output().unwrap())
}

/// Saves the trace of the first seed that has `bug` as `trace.jsonl`.
fn record_failure(tmp: &TestDir, workload: &str, bug: &str) {
    let mut runs = (0..20).map(|seed| {
        let line = format!("run clocks.toml --seed {seed} --inject-bug {bug} --trace trace.jsonl");
        lock(tmp, workload, &line)
    });
    assert!(runs.any(|run| run.code == 100), "no seed has {bug}");
}

/// Shrinks `trace.jsonl` to `bug.case.toml`, and returns the case.
fn shrink(tmp: &TestDir, workload: &str) -> String {
    let result = lock(tmp, workload, "shrink trace.jsonl -o bug.case.toml --max-events 100k");
    assert_eq!(result.code, 0, "{result:?}");
    fs::remove_file(tmp.path("trace.jsonl")).unwrap();
    fs::read_to_string(tmp.path("bug.case.toml")).unwrap()
}

#[test]
fn sweep_passes_the_correct_lock_and_finds_each_bug() {
    let tmp = project("workload-sweep");
    let correct = lock(&tmp, "lock", "sweep clocks.toml --seeds 20 -j1");
    assert_eq!(correct.code, 0, "{correct:?}");

    for (bug, name) in
        [("ignored-renewal", "one-holder"), ("no-margin", "one-holder"), ("no-expiry", "workload")]
    {
        let result =
            lock(&tmp, "lock", &format!("sweep clocks.toml --seeds 20 -j1 --inject-bug {bug}"));
        assert_eq!(result.code, 100, "{result:?}");
        assert!(result.stdout.contains(&format!("sut/assertion#{name}")), "{result:?}");
    }
}

#[test]
fn number_of_clients_cannot_be_overridden() {
    let tmp = project("workload-override");
    let result = lock(&tmp, "lock", "run clocks.toml --set workload.external-clients=5");
    assert_eq!(result.code, 2, "{result:?}");
    assert!(result.stderr.contains("`workload.external-clients` can't be set"), "{result:?}");
}

#[test]
fn trace_of_a_failure_is_explained_replayed_and_checked() {
    let tmp = project("workload-trace");
    record_failure(&tmp, "lock", "ignored-renewal");

    // The stock binary needs none of the workload's code.
    let why = tmp.run(&["inspect", "trace.jsonl", "--why"]).stdout;
    for row in ["w1  invokes op w1.", "w2  op w2.", "workload  fails the assertion one-holder"] {
        assert!(why.contains(row), "{row}: {why}");
    }
    let calls = tmp.run(&["inspect", "trace.jsonl", "client:w2 k:op.invoke"]).stdout;
    assert!(calls.contains("op w2.1:") && !calls.contains("op w1."), "{calls}");

    let checked = tmp.run(&["check", "trace.jsonl"]);
    assert!(checked.stdout.contains("sut/assertion#one-holder"), "{checked:?}");
    assert!(checked.stderr.contains("calls of the workload"), "{checked:?}");
    assert_eq!(tmp.run(&["report", "trace.jsonl", "-o", "report.html"]).code, 0);

    let replayed = lock(&tmp, "lock", "replay trace.jsonl");
    assert!(replayed.stdout.contains("sut/assertion#one-holder"), "{replayed:?}");
    assert!(replayed.stdout.contains("same hash"), "{replayed:?}");

    let logs = lock(&tmp, "lock", "inspect trace.jsonl k:log --log info").stdout;
    assert!(logs.contains("workload INFO  lock: w"), "{logs}");
}

#[test]
fn case_is_untested_without_the_workload_that_it_needs() {
    let tmp = project("workload-case");
    record_failure(&tmp, "lock", "no-margin");
    let case = shrink(&tmp, "lock");
    assert!(case.contains("external-clients = 2"), "{case}");
    assert_eq!(lock(&tmp, "lock", "corpus verify --dir .").code, 0);

    // Make it a regression test, whose bug is still there.
    let must_pass = case.replace(r#"verdict = "fail""#, r#"verdict = "pass""#);
    tmp.write("bug.case.toml", &must_pass);
    assert_eq!(lock(&tmp, "lock", "corpus verify --dir .").code, 100);

    for workload in ["none", "single"] {
        let result = lock(&tmp, workload, "corpus verify --dir .");
        assert!(result.stdout.contains("UNTESTED"), "{result:?}");
        assert!(result.stdout.contains("`workload`"), "{result:?}");
    }

    tmp.write("bug.case.toml", must_pass.replace("external-clients = 2", "external = false"));
    let turned_off = lock(&tmp, "lock", "corpus verify --dir . --max-events 20k");
    assert!(turned_off.stdout.contains("UNTESTED"), "{turned_off:?}");
}

#[test]
#[ignore = "slow"]
fn nightly_case_is_untested_with_another_workload() {
    for (bug, workload, missing) in [
        ("no-margin", "unchecked", "`one-holder` (assertions)"),
        ("no-expiry", "other", "`lock` (keys)"),
    ] {
        let tmp = project("workload-replaced");
        record_failure(&tmp, "lock", bug);
        let case = shrink(&tmp, "lock").replace(r#"verdict = "fail""#, r#"verdict = "pass""#);

        tmp.write("bug.case.toml", &case);
        let replaced = lock(&tmp, workload, "corpus verify --dir . --max-events 20k");
        let output = Vec::from_iter(replaced.stdout.split_whitespace()).join(" ");
        assert!(output.contains("UNTESTED"), "{case} {replaced:?}");
        assert!(output.contains(&format!("lacks {missing}")), "{case} {replaced:?}");

        tmp.write("bug.case.toml", case.replace(&format!("inject-bug = \"{bug}\""), ""));
        let fixed = lock(&tmp, "lock", "corpus verify --dir . --max-events 200k");
        assert_eq!(fixed.code, 0, "{case} {fixed:?}");
    }
}

#[test]
fn case_that_does_not_need_the_workload_runs_without_it() {
    let tmp = project("workload-needless");
    record_failure(&tmp, "lock", "lost-writes");
    let case = shrink(&tmp, "lock");
    let (saved_run, _guards) = case.split_once("# Squall runs seeds").unwrap_or((&case, ""));
    assert!(!saved_run.contains("external-clients"), "{case}");

    // This workload would hang the run.
    let result = lock(&tmp, "spin", "corpus verify --dir .");
    assert_eq!(result.code, 0, "{result:?}");
}

#[test]
fn sweep_is_not_continued_without_its_workload() {
    let tmp = project("workload-manifest");
    let created = lock(&tmp, "lock", "sweep manifest clocks.toml --seeds 2 -o manifest.json");
    assert_eq!(created.code, 0, "{created:?}");

    let result = lock(&tmp, "none", "sweep --manifest manifest.json -j1");
    assert!(result.stderr.contains("with a workload of 2 clients"), "{result:?}");
    assert_eq!(result.code, 2);
}

#[test]
fn endless_loop_in_the_workload_is_a_hang() {
    let tmp = project("workload-hang");
    let result = lock(&tmp, "spin", "run clocks.toml --seed 0 --hang-limit 200ms");
    assert_eq!(result.code, 100, "{result:?}");
    assert!(format!("{result:?}").contains("node or workload"), "{result:?}");
}

/// `cargo xtask projects` also builds and tests the result.
#[test]
fn steps_in_the_book_remove_the_lease_from_the_generated_project() {
    let tmp = TestDir::empty("workload-removal");
    assert_eq!(tmp.run(&["init", "--in-process=raft-rs"]).code, 0);
    let mentions = || {
        let output = tmp.shell(r"grep -rniE '\b_?lease|with_workload' src tests examples").output();
        CompletedProcess::from_output(output.unwrap()).stdout
    };
    assert!(mentions().contains("with_workload"));

    let page =
        fs::read_to_string(format!("{CHECKOUT}/crates/book/src/guide/workloads.md")).unwrap();
    let (_, section) = page.split_once("## Remove the lease").unwrap();
    let steps = section.lines().filter_map(|line| line.strip_prefix("$ "));
    for step in steps.filter(|step| !step.starts_with("cargo")) {
        assert!(tmp.shell(step).status().unwrap().success(), "{step}");
    }
    assert_eq!(mentions(), "");
}
