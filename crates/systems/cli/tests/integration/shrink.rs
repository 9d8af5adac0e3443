//! Tests of `squall shrink` and `squall explore`.

use std::fs;

use crate::run::failing;
use crate::test_dir::TestDir;

#[test]
fn a_failing_run_becomes_a_short_case() {
    let place = TestDir::with_scenarios("shrink");
    let (_, failed) = failing(&place, "raftexample");
    assert!(failed.stdout.contains("  shrink     squall shrink "), "{failed:?}");
    let ran = place.run(&["shrink", "latest"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    for word in
        ["    done  ", "nothing more can be removed", "may vary  ", " other seeds", "reproduce  "]
    {
        assert!(ran.stdout.contains(word), "{word}: {ran:?}");
    }
    // The last line of the output is a command that reproduces the shrunk failure.
    let command = ran
        .stdout
        .lines()
        .last()
        .expect("the output is not empty")
        .replace("reproduce  squall ", "");
    let arguments: Vec<&str> = command.split_whitespace().collect();
    let again = place.run(&arguments);
    assert_eq!(again.code, 100, "{again:?}");
    assert!(again.stdout.contains("as expected, same hash"), "{again:?}");
    let text = fs::read_to_string(place.path(arguments[1])).expect("cannot read the case");
    assert!(text.lines().count() < 60 && text.contains("# The failure still occurs"), "{text}");
}

/// A search that runs out of time must not report ranges that it didn't test.
#[test]
fn a_search_that_is_stopped_says_only_what_it_knows() {
    let place = TestDir::with_scenarios("shrink-stopped");
    failing(&place, "raftexample");
    let ran = place.run(&["shrink", "latest", "--budget", "1ms"]);
    assert!(ran.code == 0 && ran.stdout.contains("a longer --budget"), "{ran:?}");
    assert!(!ran.stdout.contains("may vary") && !ran.stdout.contains("other seeds"), "{ran:?}");
}

#[test]
fn programs_read_the_sizes() {
    let place = TestDir::with_scenarios("shrink-json");
    failing(&place, "raftexample");
    let shrink = ["shrink", "latest", "--format", "json", "-q", "-o", "small.toml"];
    let ran = place.run(&shrink);
    assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{ran:?}");
    let output = ran.json();
    let size = |when: &str, of: &str| output[when][of].as_u64().expect("expected a number");
    assert!(size("after", "events") < size("before", "events"), "{output}");
    assert!(size("after", "nodes") < size("before", "nodes"), "{output}");
    assert!(output["minimal"] == true && output["case"] == "small.toml", "{output}");
}

#[test]
fn a_run_can_shrink_its_own_failure() {
    let place = TestDir::with_scenarios("run-shrink");
    let (seed, _) = failing(&place, "raftexample");
    let ran = place.run(&["run", "raftexample", "--seed", &seed.to_string(), "--shrink"]);
    assert_eq!(ran.code, 100, "{ran:?}");
    assert!(ran.stdout.contains("    FAIL  ") && ran.stdout.contains("    done  "), "{ran:?}");
}

#[test]
fn what_did_not_fail_cannot_be_shrunk() {
    let place = TestDir::with_scenarios("shrink-pass");
    let run = ["run", "steady", "--seed", "1", "--set", "limits.storm=100ms", "--trace", "t.jsonl"];
    assert_eq!(place.run(&run).code, 0);
    let ran = place.run(&["shrink", "t.jsonl"]);
    assert_eq!(ran.code, 2, "{ran:?}");
    assert!(ran.stderr.contains("cannot use t.jsonl: the run did not fail"), "{ran:?}");
    let ran = place.run(&["shrink", "nowhere"]);
    assert_eq!(ran.code, 2, "{ran:?}");
}

#[test]
fn a_shrunk_case_can_be_explored() {
    let place = TestDir::with_scenarios("explore");
    failing(&place, "raftexample");
    assert_eq!(place.run(&["shrink", "latest", "-o", "small.toml"]).code, 0);
    let ran = place.run(&["explore", "small.toml", "--branches", "16"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    for word in ["sim time   P(fail)", " 100%", "links", "timers", "done  the run fails at"] {
        assert!(ran.stdout.contains(word), "{word}: {ran:?}");
    }
    let json = place.run(&["explore", "small.toml", "--branches", "4", "--format", "json", "-q"]);
    let output = json.json();
    let moments = output["moments"].as_array().expect("expected an array");
    assert!(moments.len() >= 13 && moments[0]["share"]["of"] == 4, "{output}");
}
