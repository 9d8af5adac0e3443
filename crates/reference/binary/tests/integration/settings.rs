//! Tests of flags set through environment variables and `squall.toml`.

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

/// Returns the JSON form of a plan's seed range.
fn range(first: u64, end: u64) -> serde_json::Value {
    serde_json::json!({ "first": first, "end": end })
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
    let sweep = ["sweep", "plan", "steady", "-n", "3"];
    let result = with(&tmp, &sweep, &[("SQUALL_SEEDS", "0..9"), ("SQUALL_SEED", "4")]);
    assert_eq!(result.json()["seeds"], range(4, 7), "{result:?}");
}

#[test]
fn settings_file_supplies_defaults_and_profiles() {
    let tmp = TestDir::empty("settings-file");
    std::fs::create_dir(tmp.path("mine")).expect("cannot create directory");
    for name in ["mine/a.toml", "mine/b.toml"] {
        tmp.write(name, "about = 'mine'\n");
    }
    tmp.write(
        "squall.toml",
        "[default]\nscenarios = ['mine/*.toml', 'steady']\nseeds = 3\n\
         [profile.pr]\nseeds = 5\nset = ['limits.duration=1s', 'workload.keys=2']\n",
    );
    let plan = |arguments: &[&str]| {
        let result = tmp.run(&[&["sweep", "plan", "--seed", "10"], arguments].concat());
        assert_eq!(result.code, 0, "{result:?}");
        result.json()
    };
    assert_eq!(plan(&[])["seeds"], range(10, 13));
    assert_eq!(plan(&[])["scenarios"].as_array().map(Vec::len), Some(3));
    let of_profile = plan(&["--profile", "pr"]);
    assert_eq!(of_profile["seeds"], range(10, 15));
    assert!(of_profile.to_string().contains("limits.duration"), "{of_profile}");
    let listed = tmp.run(&["list", "settings", "--profile", "pr"]).stdout;
    assert!(listed.contains("squall.toml [profile.pr]\n"), "{listed}");
    assert!(listed.contains("squall.toml [default] (overridden)\n"), "{listed}");
    let result = tmp.run(&["sweep", "plan", "--profile", "prr"]);
    assert!(result.code == 2 && result.stderr.contains("cannot find [profile.prr]"), "{result:?}");
    tmp.write("squall.toml", "about = 'x'\n[cluster]\nnodes = 1\n[limits]\nduration = '1s'\n");
    let result = tmp.run(&["list", "checks"]);
    assert!(result.code == 2 && result.stderr.contains("squall.toml: unknown table"), "{result:?}");
    let result = tmp.run(&["run", "squall.toml", "--seed", "1"]);
    assert_eq!(result.code, 0, "a scenario named squall.toml should still run: {result:?}");
}
