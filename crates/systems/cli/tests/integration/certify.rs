//! Tests of `squall crash-test`.

use std::fs;

use crate::test_dir::TestDir;

const SHORT: [&str; 7] =
    ["certify", "crash-points", "--seed", "1", "--operations", "4", "--outcomes=2"];

#[test]
fn a_certificate_names_what_it_covers() {
    let place = TestDir::with_scenarios("certify");
    let ran = place.run(&[&SHORT[..], &["-q", "-o", "certificate.json", "--pairs", "9"]].concat());
    assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{ran:?}");
    for word in ["    PASS  ", " crash points passed", "  effects    n1: ", "  pairs      9\n"] {
        assert!(ran.stdout.contains(word), "{word}: {ran:?}");
    }
    assert!(ran.stdout.lines().all(|line| line.chars().count() <= 80), "{ran:?}");
    let text =
        fs::read_to_string(place.path("certificate.json")).expect("cannot read the output file");
    let output: serde_json::Value = serde_json::from_str(&text).expect("invalid JSON");
    assert_eq!((&output["complete"], &output["pairs"]), (&true.into(), &9.into()), "{output}");
    assert_eq!(output["failures"], serde_json::json!([]));
}

#[test]
fn the_first_run_of_a_failure_is_kept() {
    let place = TestDir::with_scenarios("certify-flaw");
    let ran = place.run(&[&SHORT[..], &["--flaw", "torn-tail-fatal"]].concat());
    assert_eq!(ran.code, 100, "{ran:?}");
    assert!(ran.stdout.contains("    FAIL  sut/halt#corrupt  at "), "{ran:?}");
    assert!(ran.stdout.contains("  first: n1 loses power "), "{ran:?}");
    let replayed = place.run(&["replay", "latest"]);
    assert_eq!(replayed.code, 100, "{replayed:?}");
}

#[test]
fn what_cannot_be_certified_is_refused() {
    let place = TestDir::with_scenarios("certify-bad");
    let ran = place.run(&["certify", "steady", "--seed", "1", "--flaw", "no-fsync"]);
    assert_eq!(ran.code, 100, "{ran:?}");
    assert!(ran.stderr.contains("fails even without an added crash: "), "{ran:?}");
    for part in ["0/3", "4/3", "half", "1/0"] {
        let ran = place.run(&["certify", "steady", "--part", part]);
        assert_eq!(ran.code, 2, "{ran:?}");
        assert!(ran.stderr.contains("expected I/N"), "{ran:?}");
    }
}
