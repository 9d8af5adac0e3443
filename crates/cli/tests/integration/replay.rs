//! Tests of `squall replay` and `squall inspect`, which need nothing but a trace.

use std::fs;

use crate::run::failing;
use crate::test_dir::{CompletedProcess, TestDir};

#[test]
fn failure_replays_from_trace_alone() {
    let tmp = TestDir::with_scenarios("replay");
    let (_, failed) = failing(&tmp);
    // The trace embeds its scenario, so the scenario files aren't needed.
    fs::remove_dir_all(tmp.path("scenarios")).expect("removed");
    let result = tmp.run(&["replay", "latest"]);
    assert_eq!(result.code, 100, "{result:?}");
    assert!(result.stdout.starts_with("    FAIL  "), "{result:?}");
    assert!(result.stdout.contains("same events, same hash"), "{result:?}");

    let runs: Vec<String> = fs::read_dir(tmp.path(".squall/runs"))
        .expect("runs")
        .flatten()
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect();
    assert_eq!(runs.len(), 1, "{failed:?}");
    for target in [&runs[0], &runs[0][..6], &format!(".squall/runs/{}", runs[0])] {
        let result = tmp.run(&["replay", target, "--format", "json"]);
        assert_eq!(result.code, 100, "{result:?}");
        assert!(result.json()["diverged"].is_null() && result.json()["hash"].is_string());
    }
}

#[test]
fn passing_trace_replays_with_or_without_compression() {
    let tmp = TestDir::with_scenarios("replay-pass");
    for name in ["t.jsonl", "t.jsonl.zst"] {
        let result = tmp.run(&["run", "chaos", "--seed", "4", "--trace", name]);
        assert_eq!(result.code, 0, "{result:?}");
        let result = tmp.run(&["replay", name]);
        assert_eq!(result.code, 0, "{result:?}");
        assert!(result.stdout.starts_with("    PASS  "), "{result:?}");
    }
}

/// Copies a trace to `forged.jsonl` with one replacement in its header, and updates the input hash to
/// match.
pub(crate) fn forge(tmp: &TestDir, trace: &str, from: &str, to: &str) {
    let text = fs::read_to_string(tmp.path(trace)).expect("cannot read the trace");
    assert!(text.contains(from), "{from}");
    let text = text.replacen(from, to, 1);
    tmp.write("forged.jsonl", &text);
    let refused = tmp.run(&["replay", "forged.jsonl"]);
    assert_eq!(refused.code, 2, "{refused:?}");
    let after = |text: &str| &refused.stderr.split_once(text).expect(text).1[..12];
    tmp.write("forged.jsonl", text.replacen(after("hash is "), after("hash to "), 1));
}

#[test]
fn changed_run_that_repeats_is_not_nondeterministic() {
    let tmp = TestDir::with_scenarios("replay-other");
    tmp.run(&["run", "steady", "--seed", "4", "--trace", "t.jsonl"]);
    forge(&tmp, "t.jsonl", "\"seed\":4,", "\"seed\":5,");
    let result = tmp.run(&["replay", "forged.jsonl"]);
    assert_eq!(result.code, 7, "{result:?}");
    assert!(result.stdout.contains("the events differ"), "{result:?}");

    // A failure that is confirmed with other events is still a failure.
    let (seed, _) = failing(&tmp);
    tmp.run(&["run", "raftexample", "--seed", &seed.to_string(), "--trace", "t.jsonl"]);
    forge(&tmp, "t.jsonl", "\"value-bytes\":16", "\"value-bytes\":17");
    let result = tmp.run(&["replay", "forged.jsonl"]);
    assert!(result.code == 100 && result.stdout.contains("events differ"), "{result:?}");
}

#[test]
fn changed_run_can_be_reproduced_without_its_scenario_file() {
    let tmp = TestDir::empty("replay-reproduce");
    tmp.write("mine.toml", "about = 'Short.'\nlimits.duration = '200ms'");
    tmp.run(&["run", "./mine.toml", "--seed", "4", "--trace", "t.jsonl"]);
    fs::remove_file(tmp.path("mine.toml")).expect("removed");
    forge(&tmp, "t.jsonl", "\"seed\":4,", "\"seed\":5,");

    let record = tmp.run(&["replay", "forged.jsonl", "--format=json"]).json();
    let result = tmp.run(&["replay", "forged.jsonl"]);
    let (_, command) = result.stdout.split_once("  reproduce  ").expect("there is a command");
    assert_eq!(record["reproduce"], command.trim_end());
    assert!(!result.stdout.contains("container image"), "this is no server: {result:?}");

    let repeated = CompletedProcess::from_output(tmp.shell(command).output().expect("it starts"));
    let hash = &record["hash"].as_str().expect("there is a hash")[..12];
    assert!(repeated.code == 0 && repeated.stdout.contains(hash), "{hash}: {repeated:?}");
}

#[test]
fn changed_run_does_not_pass_if_a_fault_has_rescued_the_cluster() {
    let tmp = TestDir::empty("replay-rescued");
    let scenario = r#"
        about = "If n1 stops too early when it is removed, n2 is stuck until it is told to go on alone."
        cluster = { nodes = 2, clients = 1 }
        limits = { duration = "8s", recovery-deadline = "4s" }
        allow = { data-loss = 2, silent-loss = 2 }
        workload.pace = { closed = { think = "50ms" } }
        fault = [
          { transfer = { at = "1s", for = "1s", to = "n1" }, optional = true },
          { reconfigure = { at = "2s", for = "1s", remove = ["n1"] } },
          { restart = { at = "7s", for = "10ms", node = "n2", setup = { members = ["n2"] } } },
        ]"#;
    tmp.write("rescued.toml", scenario);
    let recorded = tmp.run(&["run", "rescued.toml", "--seed", "1", "--trace", "t.jsonl"]);
    assert_eq!(recorded.code, 0, "{recorded:?}");

    // Simulate a change that introduces the bug. A single simulation still passes.
    let with_bug = r#""inject-bug":"removed-node-stops-early","limits":"#;
    forge(&tmp, "t.jsonl", r#""limits":"#, with_bug);
    let result = tmp.run(&["replay", "forged.jsonl"]);
    assert!(result.code == 100 && result.stdout.contains("liveness/no-leader"), "{result:?}");

    let stalled = tmp.run(&["replay", ".squall/diverged.jsonl.zst"]);
    assert!(stalled.stdout.contains("liveness/no-leader  same signature"), "{stalled:?}");
}

#[test]
fn fixed_failure_exits_with_7() {
    let tmp = TestDir::with_scenarios("replay-gone");
    let (seed, _) = failing(&tmp);
    let seed = seed.to_string();
    tmp.run(&["run", "raftexample", "--seed", &seed, "--trace", "t.jsonl"]);
    // Simulate a fix: keep the recorded plan, but switch the nodes to correct behavior.
    forge(&tmp, "t.jsonl", "\"profile\":\"raftexample\"", "\"profile\":\"correct\"");
    forge(&tmp, "forged.jsonl", "\"read\":\"local\"", "\"read\":\"read-index\"");

    // The scenario itself still has the bug, which shows as soon as the limit allows its seeds.
    let result = tmp.run(&["replay", "forged.jsonl", "--max-events=500k"]);
    assert!(result.code == 100 && result.stdout.contains("`raftexample`"), "{result:?}");
    let result = tmp.run(&["replay", "forged.jsonl", "--max-events=1"]);
    assert_eq!(result.code, 7, "{result:?}");
    assert!(
        result.stdout.contains("does not reproduce") && result.stdout.contains("now pass"),
        "{result:?}"
    );
}

#[test]
fn failure_that_has_left_a_trace_is_sought_with_other_seeds() {
    let tmp = TestDir::with_scenarios("replay-moved");
    let scenario = r#"
        about = "Each seed has one of two bugs, or neither."
        cluster = { nodes = 3, clients = 1 }
        limits.duration = "500ms"
        assert = [
          { name = "first", at-most = 0, count = 'k:raft.role "is leader" node:n1' },
          { name = "second", at-most = 0, count = 'k:raft.role "is leader" node:n2' },
        ]"#;
    tmp.write("two.toml", scenario);
    let known = "[[failure]]\nname = 'other'\nreason = 'A test.'\nsignatures = ['assertion/too-many#second']";
    tmp.write("known.toml", known);

    // The search ends with the first bug, so that its trace remains.
    let [passing, second, first] = ["PASS", "#second", "#first"].map(|verdict| {
        let seed = (0..50).find(|seed| {
            let result =
                tmp.run(&["run", "two.toml", "--seed", &seed.to_string(), "--trace", "t.jsonl"]);
            result.stdout.contains(verdict)
        });
        format!("\"seed\":{},", seed.expect(verdict))
    });

    // Simulate a change after which the recorded seed passes, or has only the other bug.
    for seed in [passing, second] {
        forge(&tmp, "t.jsonl", &first, &seed);
        let result = tmp.run(&["replay", "forged.jsonl", "--known-failures", "known.toml"]);
        assert_eq!(result.code, 100, "{result:?}");
        assert!(result.stdout.contains("#first  the events differ"), "{result:?}");

        let moved = tmp.run(&["replay", ".squall/diverged.jsonl.zst"]);
        assert!(moved.stdout.contains("#first  same signature"), "{moved:?}");
    }
}

#[test]
fn inspect_lists_events() {
    let tmp = TestDir::with_scenarios("inspect");
    tmp.run(&["run", "steady", "--seed", "4", "--trace", "t.jsonl"]);
    let all = tmp.run(&["inspect", "t.jsonl", "--limit", "20"]);
    assert_eq!((all.code, all.stdout.lines().count()), (0, 20), "{all:?}");
    let json = tmp.run(&["inspect", "t.jsonl", "--limit", "20", "--format", "json"]);
    assert!(json.stdout.lines().all(|line| line.starts_with("{\"seq\":")), "{json:?}");
}

#[test]
fn inspect_shows_state_and_causes() {
    let tmp = TestDir::with_scenarios("ask");
    tmp.run(&["run", "steady", "--seed", "4", "--trace", "t.jsonl"]);
    let state = tmp.run(&["inspect", "t.jsonl", "--at", "2s"]);
    assert!(state.stdout.contains("leader") && state.stdout.contains("follower"), "{state:?}");
    let reason = tmp.run(&["inspect", "t.jsonl", "--why", "c1.3"]);
    assert!(reason.code == 0 && reason.stdout.contains("c1"), "{reason:?}");
    let elections = tmp.run(&["inspect", "t.jsonl", "k:raft.role"]);
    assert!(elections.stdout.contains("leader"), "{elections:?}");
    // The example filter in `--help` must match some events.
    let help = tmp.run(&["inspect", "--help"]).stdout;
    let example = "k:raft node:n1 t:1s..2s";
    assert!(help.contains(example), "{help}");
    let shown = tmp.run(&["inspect", "t.jsonl", example]);
    assert!(shown.code == 0 && shown.stdout.lines().count() > 3, "{shown:?}");
    for bad in [["--why", "c1"], ["--at", "soon"], ["--at", "5"], ["--limit", "few"]] {
        let result = tmp.run(&["inspect", "t.jsonl", bad[0], bad[1]]);
        assert_eq!(result.code, 2, "{result:?}");
    }
    for query in ["kk:x", "k:note"] {
        assert_eq!(tmp.run(&["inspect", "t.jsonl", query]).code, 2, "{query}");
    }
}

#[test]
fn cleanup_spares_recent_and_protected_runs() {
    let tmp = TestDir::with_scenarios("tidy");
    let (seed, _) = failing(&tmp);
    let added = tmp.run(&["corpus", "add", "latest"]);
    assert_eq!(added.code, 0, "{added:?}");
    let runs = tmp.path(".squall/runs");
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
    let longer = ["--set", "limits.duration=1500ms"];
    let run = ["run", "raftexample", "--no-verify", "--seed", &seed.to_string()];
    let result = tmp.run(&[&run[..], &longer[..]].concat());
    assert_eq!(result.code, 100, "{result:?}");
    assert!(result.stderr.contains("cleanup  6 old runs removed"), "{result:?}");
    let left = std::fs::read_dir(&runs).expect("runs").flatten().filter(|run| run.path().is_dir());
    assert_eq!((left.count(), marked.exists()), (21, true));
}

#[test]
fn every_command_prints_the_same_record_of_a_run() {
    let tmp = crate::sweep::sweep_dir("one-record");
    let run = |line: &str| crate::sweep::run(&tmp, line);
    let record = |line: &str| {
        let result = run(&format!("{line} --format json"));
        let line = result.stdout.lines().find(|line| line.starts_with(r#"{"type":"run""#));
        let record: squall_sweep::RunRecord = serde_json::from_str(line.unwrap()).unwrap();
        assert_eq!(result.code, i32::from(record.verdict.exit_code()), "{result:?}");
        record
    };

    let first = record("run wrong.toml --seed 17");
    let added = run("corpus add latest").stdout;
    let replay_case = format!("replay {}", added.split_whitespace().nth(1).unwrap());
    for line in ["sweep wrong.toml --seeds 17..18", "replay latest", &replay_case, "corpus verify"]
    {
        let again = record(line);
        assert_eq!((&again.hash, again.seed), (&first.hash, Some(17)), "{line}");
        assert_eq!(again.violations[0].message, first.violations[0].message, "{line}");
    }
    for line in ["check latest", "shrink latest --max-events 1"] {
        assert_eq!(record(line).violations[0].sig.check_name(), "linearizable", "{line}");
    }
}

#[test]
fn replay_of_a_scenario_and_a_seed_runs_them() {
    let tmp = TestDir::with_scenarios("replay-seed");
    let record = |command| {
        tmp.run(&[command, "crashes", "--seed", "3", "--inject-bug=no-fsync", "--format=json"])
            .json()
    };
    let replayed = record("replay");
    assert_eq!((&replayed["seed"], &replayed["verdict"]), (&3.into(), &"fail".into()));
    assert_eq!(replayed["hash"], record("run")["hash"]);
}
