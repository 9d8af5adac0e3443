//! Tests of `squall bench-detection`.

use std::fs;

use crate::test_dir::TestDir;

/// Reads the results written by `--json`.
fn table(place: &TestDir, name: &str) -> serde_json::Value {
    let text = fs::read_to_string(place.path(name)).expect("cannot read the results");
    serde_json::from_str(&text).expect("it is JSON")
}

/// Zeroes the CPU times, which vary between runs.
fn without_times(mut table: serde_json::Value) -> serde_json::Value {
    for row in table["rows"].as_array_mut().expect("rows") {
        for hunt in row["hunts"].as_array_mut().expect("hunts") {
            hunt["cpu_us"] = 0.into();
        }
    }
    table
}

#[test]
fn a_flaw_is_found_as_often_as_it_is_hunted_on_any_number_of_threads() {
    let place = TestDir::with_scenarios("gauntlet");
    let hunt = |jobs: &str, file: &str| {
        place.run(&[
            "gauntlet",
            "no-fsync",
            "read-local",
            "--bases",
            "4",
            "-j",
            jobs,
            "--json",
            file,
        ])
    };
    let ran = hunt("3", "three.json");
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.contains("no-fsync    4/4"), "{ran:?}");
    assert!(ran.stdout.contains("2 of 2 bugs"), "{ran:?}");
    assert_eq!(hunt("1", "one.json").code, 0);
    let three = table(&place, "three.json");
    assert!(three["rows"][1]["hunts"][3]["cpu_us"].as_u64() > Some(0), "{three}");
    let seed = three["rows"][1]["hunts"][3]["found"]["seed"].as_u64();
    assert!(seed >= Some(3_000_000), "{three}");
    assert_eq!(without_times(three), without_times(table(&place, "one.json")));
}

#[test]
fn a_flaw_that_is_not_found_makes_the_testbed_blind() {
    let place = TestDir::with_scenarios("gauntlet-blind");
    place.write("calm.toml", "about = \"nothing happens\"\n[limits]\nstorm = \"1s\"\n");
    let ran =
        place.run(&["gauntlet", "read-local-leader", "--scenario", "calm.toml", "--seeds", "2"]);
    assert_eq!(ran.code, 6, "{ran:?}");
    assert!(ran.stdout.contains("missed  read-local-leader"), "{ran:?}");
}

#[test]
fn what_became_harder_to_find_is_named() {
    let place = TestDir::with_scenarios("gauntlet-against");
    let hunt = |more: &[&str]| {
        let mut line = vec!["gauntlet", "read-local", "--bases", "8", "--json", "now.json"];
        line.extend(more);
        place.run(&line)
    };
    assert_eq!(hunt(&[]).code, 0);
    fs::rename(place.path("now.json"), place.path("before.json")).expect("renamed");
    let same = hunt(&["--against", "before.json"]);
    assert_eq!((same.code, same.stdout.contains("changed")), (0, false), "{same:?}");
    let mut before = table(&place, "before.json");
    before["rows"][0]["flaw"] = "no-fsync".into();
    place.write("before.json", before.to_string());
    let gone = hunt(&["--against", "before.json"]);
    assert_eq!(gone.code, 7, "{gone:?}");
    assert!(gone.stdout.contains("no-fsync in swarm: missing from the new results"), "{gone:?}");
    place.write("before.json", "{\"squall\": 1}");
    let bad = hunt(&["--against", "before.json"]);
    assert_eq!(bad.code, 2, "{bad:?}");
    assert!(bad.stderr.contains("before.json: invalid benchmark results"), "{bad:?}");
}

#[test]
fn a_flaw_that_only_slows_is_found_by_how_long_recoveries_take() {
    let place = TestDir::with_scenarios("gauntlet-slow");
    let flaw = "reconnect-backoff";
    let ran = place.run(&["gauntlet", flaw, "--json", "t.json"]);
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.contains("recovery/slow\n"), "as expected: {ran:?}");
    let table = table(&place, "t.json");
    // The bug is not tried in `swarm`, which has no recovery bounds.
    assert_eq!(table["rows"].as_array().map(Vec::len), Some(1), "{table}");
    assert_eq!(table["rows"][0]["scenario"], "power-cuts");
    assert!(table["rows"][0]["hunts"][0]["seeds"].as_u64() > Some(1), "{table}");
    // A scenario without recovery bounds can't detect the bug.
    let blind = place.run(&["gauntlet", flaw, "--scenario", "swarm"]);
    assert_eq!(blind.code, 2, "{blind:?}");
    assert!(blind.stderr.contains("no `[expect] recovery` bounds in swarm"), "{blind:?}");
    // A bound that is exceeded even without the bug doesn't count as a detection.
    let text = "about = 'x'\n[limits]\nstorm = '1s'\n[expect]\nrecovery = { max = '1ms' }\n";
    place.write("strict.toml", text);
    let sound = place.run(&["gauntlet", flaw, "--scenario", "strict.toml"]);
    assert_eq!(sound.code, 100, "{sound:?}");
    assert!(
        sound.stderr.contains("also fails without the injected bug: recovery/slow"),
        "{sound:?}"
    );
}

#[test]
fn a_scenario_that_fails_by_itself_is_no_hunting_ground() {
    let place = TestDir::with_scenarios("gauntlet-fails");
    let ran = place.run(&["gauntlet", "no-fsync", "--scenario", "raftexample"]);
    assert_eq!(ran.code, 100, "{ran:?}");
    assert!(ran.stderr.contains("also fails without the injected bug: linearizable/"), "{ran:?}");
}

#[test]
fn flaws_and_strategies_that_do_not_exist_are_refused() {
    let place = TestDir::with_scenarios("gauntlet-refused");
    let flaw = place.run(&["gauntlet", "no-fsnyc"]);
    assert_eq!(flaw.code, 2, "{flaw:?}");
    assert!(flaw.stderr.contains("did you mean `no-fsync`?"), "{flaw:?}");
    let strategy = place.run(&["gauntlet", "--strategy", "shrot"]);
    assert_eq!(strategy.code, 2, "{strategy:?}");
    assert!(strategy.stderr.contains("crash-points"), "{strategy:?}");
    assert_eq!(place.run(&["gauntlet", "--bases", "0"]).code, 2);
}
