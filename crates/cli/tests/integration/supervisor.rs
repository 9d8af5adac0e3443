//! Tests that the command line survives in-process nodes that hang, abort or keep global state.

use crate::test_dir::{CompletedProcess, TestDir, example};

fn run(tmp: &TestDir, bug: &str, line: &str) -> CompletedProcess {
    let mut command = tmp.command(&example("keeper").to_string_lossy());
    command.env("KEEPER", bug).args(line.split(' '));
    command.args(["--sut", "unruly", "--set", "limits.stop-on-violation=true"]);
    CompletedProcess::from_output(command.output().expect("cannot start the example"))
}

#[test]
fn fatal_bugs_fail_the_run() {
    let tmp = TestDir::empty("supervisor-run");
    for (bug, limit, signature, cause) in [
        ("hang", "100ms", "sut/hung", "--hang-limit"),
        ("abort", "10m", "sut/aborted", "SIGABRT"),
        ("overflow", "10m", "sut/aborted", "SIGABRT"),
        ("exit", "10m", "sut/aborted", "exited with code 0"),
    ] {
        let result =
            run(&tmp, bug, &format!("run steady --seed 7 --format json --hang-limit {limit}"));
        let json = result.json();
        assert_eq!(
            (result.code, &json["violations"][0]["sig"], &json["seed"]),
            (100, &signature.into(), &7.into())
        );
        assert!(
            json["violations"][0]["message"].as_str().is_some_and(|text| text.contains(cause)),
            "{result:?}"
        );
    }
}

#[test]
fn fatal_bugs_fail_a_sweep() {
    let tmp = TestDir::empty("supervisor-sweep");
    for (bug, limit, signature) in [
        ("hang", "100ms", "sut/hung"),
        ("overflow", "10m", "sut/aborted"),
        ("exit", "10m", "sut/aborted"),
    ] {
        let line = format!("sweep steady --seeds 0..1 --out {bug} --hang-limit {limit}");
        let result = run(&tmp, bug, &line);
        assert!(result.code == 100 && result.stdout.contains(signature), "{result:?}");
    }
}

#[test]
fn state_that_leaks_between_runs_is_nondeterminism() {
    let tmp = TestDir::empty("supervisor-leak");
    for flags in ["", " --no-verify"] {
        let result = run(&tmp, "global", &format!("run steady --seed 1{flags}"));
        assert!(result.code == 8 && result.stdout.contains("diverged at event"), "{result:?}");
        assert!(
            result.stdout.contains("FAIL  sut/panic") && result.stdout.contains("/trace.jsonl.zst"),
            "{result:?}"
        );
    }
}

#[test]
fn printing_node_is_still_verified() {
    let result = run(&TestDir::empty("supervisor-print"), "print", "run steady --seed 1 -v");
    assert!(result.code == 100 && result.stdout.contains("same hash"), "{result:?}");
}

#[test]
#[cfg(target_os = "linux")]
fn lack_of_memory_is_not_blamed_on_a_node_but_an_abort_under_the_same_limit_is() {
    let tmp = TestDir::empty("supervisor-memory");
    for (bug, is_blamed) in [("hoard", false), ("abort", true)] {
        for line in ["run steady --seed 1", &format!("sweep steady --seeds 1..2 -j1 --out {bug}")] {
            let mut shell =
                tmp.shell(&format!("ulimit -d 500000; \"$PROGRAM\" {line} --sut unruly"));
            shell.env("KEEPER", bug).env("PROGRAM", example("keeper"));
            let result = CompletedProcess::from_output(shell.output().unwrap());

            let text = format!("{}{}", result.stdout, result.stderr);
            assert_ne!(result.code, 0, "{result:?}");
            assert_eq!(text.contains("sut/aborted"), is_blamed, "{result:?}");
            assert_eq!(text.contains("ulimit"), !is_blamed, "{result:?}");
        }
    }
}
