//! Tests of flags set through environment variables and `squall.toml`.

use crate::test_dir::{CompletedProcess, TestDir};

#[test]
fn a_variable_that_is_no_setting_is_named() {
    let place = TestDir::empty("settings");
    let with = |name: &str| {
        let mut command = place.squall(&["list", "checks"]);
        CompletedProcess::of(command.env(name, "7").output().expect("cannot start squall"))
    };
    let slip = with("SQUALL_SEDE");
    assert_eq!(slip.code, 0, "{slip:?}");
    assert!(slip.stderr.contains("unknown environment variable SQUALL_SEDE"), "{slip:?}");
    assert!(slip.stderr.contains("did you mean SQUALL_SEED?"), "{slip:?}");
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
fn with(place: &TestDir, arguments: &[&str], variables: &[(&str, &str)]) -> CompletedProcess {
    let mut command = place.squall(arguments);
    CompletedProcess::of(
        command.envs(variables.iter().copied()).output().expect("cannot start squall"),
    )
}

#[test]
fn every_flag_can_be_a_variable_and_a_typed_one_goes_first() {
    let place = TestDir::empty("settings-variables");
    let run = ["run", "steady", "--dry-run"];
    let seed = |arguments: &[&str], variables: &[(&str, &str)]| {
        let ran = with(&place, &[&run, arguments].concat(), variables);
        assert_eq!(ran.code, 0, "{ran:?}");
        ran.json()["seed"].clone()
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
    let ran = with(
        &place,
        &["run", "steady", "--seed", "1"],
        &[("SQUALL_QUIET", "1"), ("SQUALL_SET", "")],
    );
    assert_eq!((ran.code, ran.stderr.as_str()), (0, ""), "{ran:?}");
    let ran = with(&place, &run, &[("SQUALL_SEED", "soon")]);
    assert!(ran.code == 2 && ran.stderr.contains("--seed is set by SQUALL_SEED"), "{ran:?}");
    let ran = with(&place, &run, &[("SQUALL_QUIET", "maybe")]);
    assert!(
        ran.code == 2 && ran.stderr.contains("invalid value `maybe` for --quiet in SQUALL_QUIET"),
        "{ran:?}"
    );
    // A setting that conflicts with a command-line flag is ignored.
    let sweep = ["plan", "steady", "-n", "3"];
    let ran = with(&place, &sweep, &[("SQUALL_SEEDS", "0..9"), ("SQUALL_SEED", "4")]);
    assert_eq!(ran.json()["seeds"], range(4, 7), "{ran:?}");
}

#[test]
fn a_repository_agrees_on_flags_in_a_file() {
    let place = TestDir::empty("settings-file");
    std::fs::create_dir(place.path("mine")).expect("cannot create directory");
    for name in ["mine/a.toml", "mine/b.toml"] {
        place.write(name, "about = 'mine'\n");
    }
    place.write(
        "squall.toml",
        "[default]\nscenarios = ['mine/*.toml', 'steady']\nseeds = 3\n\
         [profile.pr]\nseeds = 5\nset = ['limits.storm=1s', 'workload.keys=2']\n",
    );
    let plan = |arguments: &[&str]| {
        let ran = place.run(&[&["plan", "--seed", "10"], arguments].concat());
        assert_eq!(ran.code, 0, "{ran:?}");
        ran.json()
    };
    assert_eq!(plan(&[])["seeds"], range(10, 13));
    assert_eq!(plan(&[])["scenarios"].as_array().map(Vec::len), Some(3));
    let of_profile = plan(&["--profile", "pr"]);
    assert_eq!(of_profile["seeds"], range(10, 15));
    assert!(of_profile.to_string().contains("limits.storm"), "{of_profile}");
    let listed = place.run(&["list", "settings", "--profile", "pr"]).stdout;
    assert!(listed.contains("squall.toml [profile.pr]\n"), "{listed}");
    assert!(listed.contains("squall.toml [default] (overridden)\n"), "{listed}");
    let ran = place.run(&["plan", "--profile", "prr"]);
    assert!(ran.code == 2 && ran.stderr.contains("cannot find [profile.prr]"), "{ran:?}");
    place.write("squall.toml", "about = 'x'\n[cluster]\nnodes = 1\n[limits]\nstorm = '1s'\n");
    let ran = place.run(&["list", "checks"]);
    assert!(ran.code == 2 && ran.stderr.contains("squall.toml: unknown table"), "{ran:?}");
    let ran = place.run(&["run", "squall.toml", "--seed", "1"]);
    assert_eq!(ran.code, 0, "a scenario named squall.toml should still run: {ran:?}");
}
