//! Tests of flags set through environment variables.

use crate::test_dir::{CompletedProcess, TestDir};

/// Runs `squall` with extra environment variables.
fn with(tmp: &TestDir, arguments: &[&str], variables: &[(&str, &str)]) -> CompletedProcess {
    let mut command = tmp.squall(arguments);
    CompletedProcess::from_output(
        command.envs(variables.iter().copied()).output().expect("cannot start squall"),
    )
}

#[test]
fn command_line_overrides_environment() {
    let tmp = TestDir::empty("settings-variables");
    let run = ["run", "steady", "--dry-run"];
    let seed = |arguments: &[&str], variables: &[(&str, &str)]| {
        let result = with(&tmp, &[&run, arguments].concat(), variables);
        assert_eq!(result.code, 0, "{result:?}");
        result.json()["seed"].clone()
    };
    let json = ("SQUALL_FORMAT", "json");
    assert_eq!(seed(&[], &[json, ("SQUALL_SEED", "7")]), 7);
    assert_eq!(seed(&["--seed", "8"], &[json, ("SQUALL_SEED", "7")]), 8);
    assert_eq!(
        seed(&["--seed=8"], &[json, ("SQUALL_SEED", "soon")]),
        8,
        "an overridden variable is not validated"
    );
    // A boolean flag can be set too, and an empty variable counts as unset.
    let result =
        with(&tmp, &["run", "steady", "--seed", "1"], &[("SQUALL_QUIET", "1"), ("SQUALL_SET", "")]);
    assert_eq!((result.code, result.stderr.as_str()), (0, ""), "{result:?}");
    let result = with(&tmp, &run, &[("SQUALL_SEED", "soon")]);
    assert!(result.code == 2 && result.stderr.contains("invalid seed `soon`"), "{result:?}");
    let result = with(&tmp, &run, &[("SQUALL_QUIET", "maybe")]);
    assert!(
        result.code == 2 && result.stderr.contains("invalid value 'maybe' for '--quiet'"),
        "{result:?}"
    );
}

#[test]
fn variable_yields_to_a_conflicting_flag() {
    let tmp = TestDir::empty("settings-conflicts");
    // Each command gets past its arguments, and fails because its input doesn't exist.
    for (line, variables) in [
        ("sweep --plan absent.json", &[("SQUALL_SUT", "raft-rs")][..]),
        ("sweep absent.toml", &[("SQUALL_PLAN", "plan.json")]),
        ("inspect absent.jsonl --at 500ms", &[("SQUALL_LANES", "1")]),
        ("inspect absent.jsonl", &[("SQUALL_LANES", "0"), ("SQUALL_AT", "500ms")]),
    ] {
        let result = with(&tmp, &line.split(' ').collect::<Vec<_>>(), variables);
        assert!(result.stderr.contains("absent") && !result.stderr.contains("Usage"), "{result:?}");
    }
    let both = [("SQUALL_LANES", "1"), ("SQUALL_AT", "500ms")];
    let result = with(&tmp, &["inspect", "absent.jsonl"], &both);
    assert!(result.code == 2 && result.stderr.contains("SQUALL_AT, SQUALL_LANES"), "{result:?}");
}
