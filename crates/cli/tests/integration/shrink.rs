//! Tests of `squall shrink`.

use std::fs;

use crate::test_dir::TestDir;

/// A failure that takes only a few hundred short runs to shrink.
const FAILING_RUN: [&str; 7] =
    ["run", "crashes", "--inject-bug", "no-fsync", "--seed", "1", "--set=node.check-spec=false"];

#[test]
fn shrink_produces_a_short_reproducible_case() {
    let tmp = TestDir::with_scenarios("shrink");
    let failed = tmp.run(&FAILING_RUN);
    assert!(failed.stdout.contains("  shrink     squall shrink "), "{failed:?}");
    let result = tmp.run(&["shrink", "latest"]);
    assert_eq!(result.code, 0, "{result:?}");
    for word in
        ["    done  ", "a longer search won't help", "timing  ", " other seeds", "reproduce  "]
    {
        assert!(result.stdout.contains(word), "{word}: {result:?}");
    }
    // The last line of the output is a command that reproduces the shrunk failure.
    let command = result
        .stdout
        .lines()
        .last()
        .expect("the output is not empty")
        .replace("reproduce  squall ", "");
    let arguments: Vec<&str> = command.split_whitespace().collect();
    let again = tmp.run(&arguments);
    assert_eq!(again.code, 100, "{again:?}");
    assert!(again.stdout.contains("as expected, same hash"), "{again:?}");
    let text = fs::read_to_string(tmp.path(arguments[1])).expect("cannot read the case");
    assert!(text.lines().count() < 60 && text.contains("# The failure still occurs"), "{text}");
}

#[test]
fn option_given_on_the_command_line_is_kept() {
    let tmp = TestDir::with_scenarios("shrink-pinned");
    assert_eq!(
        tmp.run(&[&FAILING_RUN[..], &["--set=node.inflight-appends-max=77"]].concat()).code,
        100
    );
    let result = tmp.run(&["shrink", "latest", "-o", "-"]);
    assert!(result.stdout.contains("inflight-appends-max = 77"), "{result:?}");
}

/// A search that runs out of events must not report ranges that it didn't test, but it still
/// measures the failure rate.
#[test]
fn stopped_search_omits_untested_ranges() {
    let tmp = TestDir::with_scenarios("shrink-stopped");
    assert_eq!(tmp.run(&FAILING_RUN).code, 100);
    let result = tmp.run(&["shrink", "latest", "--max-events", "1k"]);
    assert!(result.code == 0 && result.stdout.contains("a longer search may remove"), "{result:?}");
    assert!(result.stdout.contains(" stopped  "), "{result:?}");
    assert!(result.stdout.contains("shrunk.case.toml --max-events 2000\n"), "{result:?}");
    assert!(!result.stdout.contains("timing"), "{result:?}");

    assert!(result.stdout.contains("other seeds"), "{result:?}");
    let case = tmp.run(&["shrink", "latest", "--max-events", "1k", "-o", "-"]).stdout;
    let rate = case.lines().find(|line| line.starts_with("failure-rate = "));
    assert!(rate.is_some_and(|rate| rate.contains("failed = 10,")), "{case}");
}

#[test]
fn json_output_reports_sizes() {
    let tmp = TestDir::with_scenarios("shrink-json");
    assert_eq!(tmp.run(&FAILING_RUN).code, 100);
    let shrink = ["shrink", "latest", "--format", "json", "-q", "-o", "small.toml"];
    let result = tmp.run(&shrink);
    assert_eq!((result.code, result.stderr.as_str()), (0, ""), "{result:?}");
    let output = result.json();
    let size =
        |when: &str, of: &str| output["details"][when][of].as_u64().expect("expected a number");
    assert!(size("after", "events") < size("before", "events"), "{output}");
    assert!(size("after", "nodes") < size("before", "nodes"), "{output}");
    assert!(output["details"]["minimal"] == true && output["file"] == "small.toml", "{output}");
}

#[test]
fn run_with_shrink_flag_shrinks_the_failure() {
    let tmp = TestDir::with_scenarios("run-shrink");
    let result = tmp.run(&[&FAILING_RUN[..], &["--shrink"]].concat());
    assert_eq!(result.code, 100, "{result:?}");
    assert!(
        result.stdout.contains("    FAIL  ") && result.stdout.contains("    done  "),
        "{result:?}"
    );
}

#[test]
fn passing_run_cannot_be_shrunk() {
    let tmp = TestDir::with_scenarios("shrink-pass");
    let run =
        ["run", "steady", "--seed", "1", "--set", "limits.duration=100ms", "--trace", "t.jsonl"];
    assert_eq!(tmp.run(&run).code, 0);
    let result = tmp.run(&["shrink", "t.jsonl"]);
    assert_eq!(result.code, 2, "{result:?}");
    assert!(result.stderr.contains("cannot use t.jsonl: the run did not fail"), "{result:?}");
    let result = tmp.run(&["shrink", "nowhere"]);
    assert_eq!(result.code, 2, "{result:?}");
}
