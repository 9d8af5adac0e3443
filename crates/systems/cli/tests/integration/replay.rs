//! Tests of `squall replay` and `squall inspect`, which need nothing but a trace.

use std::fs;

use crate::run::failing;
use crate::test_dir::TestDir;

#[test]
fn a_failure_replays_from_its_trace_alone() {
    let place = TestDir::with_scenarios("replay");
    let (_, failed) = failing(&place, "raftexample");
    // The trace embeds its scenario, so the scenario files aren't needed.
    fs::remove_dir_all(place.path("scenarios")).expect("removed");
    let ran = place.run(&["replay", "latest"]);
    assert_eq!(ran.code, 100, "{ran:?}");
    assert!(ran.stdout.starts_with("    FAIL  "), "{ran:?}");
    assert!(ran.stdout.contains("same events, same hash"), "{ran:?}");

    let runs: Vec<String> = fs::read_dir(place.path(".squall/runs"))
        .expect("runs")
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    assert_eq!(runs.len(), 1, "{failed:?}");
    for target in [&runs[0], &runs[0][..3], &format!(".squall/runs/{}", runs[0])] {
        let ran = place.run(&["replay", target, "--format", "json"]);
        assert_eq!(ran.code, 100, "{ran:?}");
        assert_eq!(ran.json()["same"], true);
    }
}

#[test]
fn a_trace_of_a_pass_replays_compressed_or_not() {
    let place = TestDir::with_scenarios("replay-pass");
    for name in ["t.jsonl", "t.jsonl.zst"] {
        let ran = place.run(&["run", "chaos", "--seed", "4", "--trace", name]);
        assert_eq!(ran.code, 0, "{ran:?}");
        let ran = place.run(&["replay", name]);
        assert_eq!(ran.code, 0, "{ran:?}");
        assert!(ran.stdout.starts_with("    PASS  "), "{ran:?}");
    }
}

/// Copies a trace to `forged.jsonl` with one replacement in its header, and updates the run ID to
/// match.
fn forge(place: &TestDir, trace: &str, from: &str, to: &str) {
    let text = fs::read_to_string(place.path(trace)).expect("cannot read the trace");
    assert!(text.contains(from), "{from}");
    let text = text.replacen(from, to, 1);
    place.write("forged.jsonl", &text);
    let refused = place.run(&["replay", "forged.jsonl"]);
    assert_eq!(refused.code, 2, "{refused:?}");
    let words: Vec<&str> = refused.stderr.split([' ', ',', '\n']).collect();
    let behind = |word: &str| words[words.iter().position(|w| *w == word).expect(word) + 1];
    place.write("forged.jsonl", text.replacen(behind("run"), behind("gives"), 1));
}

#[test]
fn a_trace_of_another_seed_shows_the_first_difference() {
    let place = TestDir::with_scenarios("replay-other");
    place.run(&["run", "steady", "--seed", "4", "--trace", "t.jsonl"]);
    forge(&place, "t.jsonl", "\"seed\":4,", "\"seed\":5,");
    let ran = place.run(&["replay", "forged.jsonl"]);
    assert_eq!(ran.code, 8, "{ran:?}");
    assert!(ran.stdout.contains("diverged at event "), "{ran:?}");
    assert!(ran.stdout.contains("recorded  {") && ran.stdout.contains("now       {"), "{ran:?}");
}

#[test]
fn a_failure_that_is_gone_is_told_apart() {
    let place = TestDir::with_scenarios("replay-gone");
    let (seed, _) = failing(&place, "raftexample");
    let seed = seed.to_string();
    place.run(&["run", "raftexample", "--seed", &seed, "--trace", "t.jsonl"]);
    // Simulate a fix: keep the recorded plan, but switch the nodes to correct behavior.
    forge(&place, "t.jsonl", "\"profile\":\"raftexample\"", "\"profile\":\"correct\"");
    forge(&place, "forged.jsonl", "\"read\":\"local\"", "\"read\":\"read-index\"");
    let ran = place.run(&["replay", "forged.jsonl"]);
    assert_eq!(ran.code, 7, "{ran:?}");
    assert!(
        ran.stdout.contains("does not reproduce") && ran.stdout.contains("the verdict is now"),
        "{ran:?}"
    );
}

#[test]
fn a_trace_can_be_asked() {
    let place = TestDir::with_scenarios("inspect");
    place.run(&["run", "steady", "--seed", "4", "--trace", "t.jsonl"]);
    let all = place.run(&["inspect", "t.jsonl", "--limit", "20"]);
    assert_eq!((all.code, all.stdout.lines().count()), (0, 20), "{all:?}");
    let json = place.run(&["inspect", "t.jsonl", "--limit", "20", "--format", "json"]);
    assert!(json.stdout.lines().all(|line| line.starts_with("{\"seq\":")), "{json:?}");
}

#[test]
fn state_and_causes_are_told() {
    let place = TestDir::with_scenarios("ask");
    place.run(&["run", "steady", "--seed", "4", "--trace", "t.jsonl"]);
    let state = place.run(&["inspect", "t.jsonl", "--at", "2s"]);
    assert!(state.stdout.contains("leader") && state.stdout.contains("follower"), "{state:?}");
    let why = place.run(&["inspect", "t.jsonl", "--why", "c1.3"]);
    assert!(why.code == 0 && why.stdout.contains("c1"), "{why:?}");
    let elections = place.run(&["inspect", "t.jsonl", "k:raft.role"]);
    assert!(elections.stdout.contains("leader"), "{elections:?}");
    // The example filter in `--help` must match some events.
    let help = place.run(&["inspect", "--help"]).stdout;
    let example = "k:raft node:n1 t:1s..2s";
    assert!(help.contains(example), "{help}");
    let shown = place.run(&["inspect", "t.jsonl", example]);
    assert!(shown.code == 0 && shown.stdout.lines().count() > 3, "{shown:?}");
    for bad in [["--why", "c1"], ["--at", "soon"], ["--at", "5"], ["--limit", "few"]] {
        let ran = place.run(&["inspect", "t.jsonl", bad[0], bad[1]]);
        assert_eq!(ran.code, 2, "{ran:?}");
    }
    for query in ["kk:x", "k:note"] {
        assert_eq!(place.run(&["inspect", "t.jsonl", query]).code, 2, "{query}");
    }
}

#[test]
fn the_newest_runs_are_kept_and_those_that_are_marked() {
    let place = TestDir::with_scenarios("tidy");
    let (seed, _) = failing(&place, "raftexample");
    let added = place.run(&["corpus", "add", "latest"]);
    assert_eq!(added.code, 0, "{added:?}");
    let runs = place.path(".squall/runs");
    let marked = std::fs::read_dir(&runs)
        .expect("runs")
        .flatten()
        .next()
        .expect("the failure was saved")
        .path();
    assert!(marked.join("keep").exists(), "`corpus add` should protect the run");
    let trace =
        std::fs::read(marked.join("trace.jsonl.zst")).expect("traces are compressed by default");
    for number in 0..25 {
        let other = runs.join(format!("00{number:04}"));
        std::fs::create_dir(&other).expect("cannot create directory");
        std::fs::write(other.join("trace.jsonl.zst"), &trace).expect("written");
    }
    let storm = ["--set", "limits.storm=7s"];
    let run = ["run", "raftexample", "--no-verify", "--seed", &seed.to_string()];
    let ran = place.run(&[&run[..], &storm[..]].concat());
    assert_eq!(ran.code, 100, "{ran:?}");
    assert!(ran.stderr.contains("cleanup  6 old runs removed"), "{ran:?}");
    let left = std::fs::read_dir(&runs).expect("runs").count();
    assert_eq!((left, marked.exists()), (21, true));
}
