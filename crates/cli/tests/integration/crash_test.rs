//! Tests of `squall crash-test`.

use std::fs;

use crate::test_dir::TestDir;

const SHORT: [&str; 7] =
    ["crash-test", "crash-points", "--seed", "1", "--operations", "4", "--disk-states=2"];

#[test]
fn result_lists_tested_crash_points() {
    let tmp = TestDir::with_scenarios("crash-test");
    let result = tmp.run(&[&SHORT[..], &["-q", "-o", "crash-test.json", "--pairs", "9"]].concat());
    assert_eq!((result.code, result.stderr.as_str()), (0, ""), "{result:?}");
    for word in ["    PASS  ", " crash points passed", "  effects    n1: ", "  pairs      9\n"] {
        assert!(result.stdout.contains(word), "{word}: {result:?}");
    }
    assert!(result.stdout.lines().all(|line| line.chars().count() <= 80), "{result:?}");
    let text =
        fs::read_to_string(tmp.path("crash-test.json")).expect("cannot read the output file");
    let output: serde_json::Value = serde_json::from_str(&text).expect("invalid JSON");
    assert_eq!((&output["complete"], &output["pairs"]), (&true.into(), &9.into()), "{output}");
    assert_eq!(output["failures"], serde_json::json!([]));
}

#[test]
fn first_failing_run_is_saved() {
    let tmp = TestDir::with_scenarios("crash-test-bug");
    let pause =
        "--set=fault=[{ id = 'crash-like', pause = { at = '1ms', for = '1ms', node = 'n1' } }]";
    let result = tmp.run(&[&SHORT[..], &["--inject-bug", "torn-tail-fatal", pause]].concat());
    assert!(!result.stdout.contains("pause"), "{result:?}");
    assert_eq!(result.code, 100, "{result:?}");
    assert!(result.stdout.contains("    FAIL  sut/halt#corrupt  at "), "{result:?}");
    assert!(result.stdout.contains("  first: n1 loses power "), "{result:?}");
    let replayed = tmp.run(&["replay", "latest"]);
    assert_eq!(replayed.code, 100, "{replayed:?}");
}

#[test]
fn failing_scenario_or_invalid_shard_is_rejected() {
    let tmp = TestDir::with_scenarios("crash-test-bad");
    let result = tmp.run(&["crash-test", "steady", "--seed", "1", "--inject-bug", "no-fsync"]);
    assert_eq!(result.code, 100, "{result:?}");
    assert!(result.stderr.contains("fails even without an added crash: "), "{result:?}");
    for shard in ["0/3", "4/3", "half", "1/0"] {
        let result = tmp.run(&["crash-test", "steady", "--shard", shard]);
        assert_eq!(result.code, 2, "{result:?}");
        assert!(result.stderr.contains("expected M/N"), "{result:?}");
    }
}
