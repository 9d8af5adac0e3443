//! Tests of flags set through environment variables.

use crate::test_dir::{CompletedProcess, TestDir};

#[test]
fn unknown_variable_causes_a_warning() {
    let tmp = TestDir::empty("settings");
    let with = |name: &str| {
        let mut command = tmp.squall(&["list", "checks"]);
        CompletedProcess::from_output(command.env(name, "7").output().expect("cannot start squall"))
    };
    let typo = with("SQUALL_SEDE");
    assert_eq!(typo.code, 0, "{typo:?}");
    assert!(typo.stderr.contains("unknown environment variable SQUALL_SEDE"), "{typo:?}");
    assert!(typo.stderr.contains("did you mean SQUALL_SEED?"), "{typo:?}");
    let far = with("SQUALL_FAVOURITE_COLOUR_OF_THE_DAY");
    assert!(far.stderr.contains("--wall-limit is SQUALL_WALL_LIMIT"), "{far:?}");
    // `cargo run` exports the last four from the build script, so they must not cause a warning.
    for known in ["SEED", "GIT", "LOCK", "RUSTC", "TARGET", "VERSION"] {
        assert_eq!(with(&format!("SQUALL_{known}")).stderr, "", "{known}");
    }
}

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
    assert!(
        result.code == 2 && result.stderr.contains("--seed is set by SQUALL_SEED"),
        "{result:?}"
    );
    let result = with(&tmp, &run, &[("SQUALL_QUIET", "maybe")]);
    assert!(
        result.code == 2
            && result.stderr.contains("invalid value `maybe` for --quiet in SQUALL_QUIET"),
        "{result:?}"
    );
    // A setting that conflicts with a command-line flag is ignored.
    tmp.write("plan.json", tmp.run(&["sweep", "plan", "steady", "--seeds", "5..5"]).stdout);
    let result = with(&tmp, &["sweep", "--plan", "plan.json"], &[("SQUALL_SEEDS", "0..9")]);
    assert_eq!(result.code, 4, "{result:?}");
}
