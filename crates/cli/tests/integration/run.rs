//! Tests of `squall run`: verdicts, traces and failure output.

use std::fs;
use std::process::Stdio;

use crate::test_dir::{CompletedProcess, TestDir};

/// Runs seeds of `raftexample` until one fails, and returns that seed and its output. The test
/// directory's copy of the scenario is shortened first, because it fails early anyway.
pub(crate) fn failing(tmp: &TestDir) -> (u64, CompletedProcess) {
    let file = "scenarios/raftexample.toml";
    let text = fs::read_to_string(tmp.path(file)).expect("cannot read the scenario");
    tmp.write(file, text.replace("duration = \"8s\"", "duration = \"1s\""));
    for seed in 0..50 {
        let result = tmp.run(&["run", "raftexample", "--seed", &seed.to_string()]);
        match result.code {
            0 | 5 => {}
            100 => return (seed, result),
            _ => panic!("{result:?}"),
        }
    }
    panic!("none of the first 50 seeds failed")
}

#[test]
fn passing_run_writes_no_files() {
    let tmp = TestDir::with_scenarios("steady");
    let result = tmp.run(&["run", "steady", "--seed", "7", "-v"]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.starts_with("    PASS  "), "{result:?}");
    for word in ["ops", "election", "crash", "torn", "dropped", "duplicated", "snapshot"] {
        assert!(result.stdout.contains(word), "{word}: {result:?}");
    }
    assert!(result.stderr.contains("run  steady  seed 7  "), "{result:?}");
    assert_eq!(tmp.entries(), ["scenarios"]);
}

#[test]
fn pass_fits_6_lines_and_failure_fits_25() {
    let tmp = TestDir::empty("short");
    for (line, code, lines_max) in [
        ("run swarm --seed 3", 0, 6),
        ("sweep --seeds 0..2 --no-require-coverage", 0, 6),
        ("run partitions --seed 1 --inject-bug no-fsync --set limits.duration=2s", 100, 25),
        ("run raftexample --seed 3 --set limits.duration=3s", 100, 25),
        ("sweep crashes --seeds 0..3 --inject-bug no-fsync --set limits.duration=1s", 100, 6),
    ] {
        let count =
            |result: &CompletedProcess| (result.stderr.clone() + &result.stdout).lines().count();
        let arguments: Vec<&str> = line.split(' ').collect();
        let brief = tmp.run(&arguments);
        let verbose = tmp.run(&[&arguments[..], &["-v"]].concat());

        // A sweep grows with the failures that it finds.
        let lines_max = lines_max + 12 * brief.stderr.matches("   found  ").count();
        assert!(brief.code == code && count(&brief) <= lines_max, "{brief:?}");
        assert!(count(&verbose) > count(&brief) + 3, "{verbose:?}");
        let mut lines = brief.stdout.lines();
        let verdict = if line.starts_with("sweep") { lines.next_back() } else { lines.next() };
        let word = if code == 0 { "    PASS  " } else { "    FAIL  " };
        assert!(verdict.is_some_and(|line| line.starts_with(word)), "{brief:?}");
    }
}

#[test]
fn pass_says_that_an_injected_bug_was_not_detected() {
    let tmp = TestDir::empty("undetected");
    let result = tmp.run(&["run", "steady", "--seed=1", "--inject-bug=read-local-leader"]);
    let note = "note  the injected bug `read-local-leader` was not detected\n";
    assert!(result.code == 0 && result.stdout.contains(note), "{result:?}");
}

#[test]
fn ineffective_scripted_fault_makes_run_inconclusive() {
    let tmp = TestDir::with_scenarios("missed");
    let text = "about = \"A spare is asked to jump.\"\n[cluster]\nspares = 1\n[limits]\nduration = \"3s\"\n\
                [[fault]]\nid = \"leap\"\njump = { at = \"1s\", node = \"n6\", by = \"1s\" }\n";
    fs::write(tmp.path("missed.toml"), text).expect("cannot write the scenario");
    let result = tmp.run(&["run", "missed.toml", "--seed", "1"]);
    assert_eq!(result.code, 5, "{result:?}");
    let message = "fault leap (jump at 1.000s) had no effect: n6 was not a cluster member";
    let unwrapped = result.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(unwrapped.starts_with(&format!("INCONCLUSIVE {message}")), "{result:?}");
    assert!(!result.stdout.contains("optional"), "{result:?}");
    let result = tmp.run(&["run", "missed.toml", "--seed", "1", "--format", "json"]);
    let missed = &result.json()["details"]["missed"][0];
    assert_eq!((&missed["id"], &missed["kind"]), (&"leap".into(), &"jump".into()), "{missed}");
    assert_eq!((&missed["optional"], &missed["t"]), (&false.into(), &1_000_000_000_u64.into()));
    // A sweep reports the same problem.
    let result =
        tmp.run(&["sweep", "missed.toml", "--seeds", "3", "--seed", "1", "--junit", "j.xml"]);
    assert_eq!(result.code, 5, "{result:?}");
    let junit = fs::read_to_string(tmp.path("j.xml")).expect("cannot read the report");
    assert!(junit.contains(message), "{junit}");
    // An optional fault is allowed to have no effect.
    let text = text.replace("[[fault]]", "[[fault]]\noptional = true");
    fs::write(tmp.path("missed.toml"), text).expect("cannot write the scenario");
    let result = tmp.run(&["run", "missed.toml", "--seed", "1", "--format", "json"]);
    assert_eq!(
        (result.code, &result.json()["details"]["counters"]["optional-faults-missed"]),
        (0, &1.into()),
        "{result:?}"
    );
}

#[test]
fn random_seed_is_printed_and_reproducible() {
    let tmp = TestDir::with_scenarios("random");
    let first = tmp.run(&["run", "steady", "--format", "json"]);
    assert!(first.stderr.contains("(random)"), "{first:?}");
    let seed = first.json()["seed"].to_string();
    let again = tmp.run(&["run", "steady", "--format", "json", "--seed", &seed]);
    assert_eq!(first.json()["hash"], again.json()["hash"]);
}

#[test]
fn same_seed_writes_identical_traces() {
    let tmp = TestDir::with_scenarios("twice");
    for scenario in ["steady", "chaos"] {
        for trace in ["a.jsonl", "b.jsonl", "c.jsonl.zst"] {
            let result = tmp.run(&["run", scenario, "--seed", "3", "--trace", trace]);
            assert!([0, 5].contains(&result.code), "{result:?}");
        }
        let read = |name: &str| fs::read(tmp.path(name)).expect("cannot read the trace");
        assert!(
            read("a.jsonl") == read("b.jsonl"),
            "{scenario}: two traces of the same seed differ"
        );
        assert!(read("c.jsonl.zst").len() < read("a.jsonl").len());
    }
}

#[test]
fn trace_on_stdout_moves_result_to_stderr() {
    let tmp = TestDir::with_scenarios("stdout");
    let result = tmp.run(&["run", "steady", "--seed", "3", "--trace", "-"]);
    assert_eq!(result.code, 0);
    assert!(result.stdout.starts_with("{\"squall\":\"trace\""));
    assert!(result.stdout.lines().all(|line| line.starts_with('{') && line.ends_with('}')));
    assert!(result.stderr.contains("PASS"));
}

#[test]
fn failure_output_ends_with_a_reproduction_command() {
    let tmp = TestDir::with_scenarios("failure");
    let (seed, result) = failing(&tmp);
    let lines: Vec<&str> = result.stdout.lines().collect();
    assert!(lines[0].starts_with("    FAIL  "), "{}", result.stdout);
    for word in ["the scenario expects this failure", " shrink .squall/runs/", " acknowledged op "]
    {
        assert!(result.stdout.contains(word), "{word}: {}", result.stdout);
    }
    let command = lines.last().expect("the output is not empty").trim();
    let command =
        command.strip_prefix("reproduce  squall ").expect("the last line is the reproduce command");
    assert_eq!(command, format!("run raftexample --seed {seed}"));
    let mut arguments: Vec<&str> = command.split(' ').collect();
    arguments.extend(["--format", "json"]);
    let again = tmp.run(&arguments);
    assert_eq!(again.code, 100);
    let again = again.json();
    let hash = again["hash"].as_str().expect("expected a hash");
    assert!(result.stdout.contains(&hash[..6]), "{hash}: {}", result.stdout);
    assert_eq!(again["verified"], true);
    assert_eq!(again["violations"][0]["status"], "expected");
    let trace = again["file"].as_str().expect("expected a path");
    assert!(tmp.path(trace).is_file(), "{trace}");
    assert_eq!(tmp.entries(), [".squall", "scenarios"]);
}

#[test]
fn link_fault_is_displayed_with_its_conditions() {
    let tmp = TestDir::empty("link-conditions");
    let fault = "links = { at = '300ms', for = '100ms', loss = 0.2, delay = '30ms' }";
    tmp.write("s.toml", format!("about = 'Lossy.'\nlimits.duration = '500ms'\n[[fault]]\n{fault}"));
    let plan = tmp.run(&["run", "s.toml", "--seed=1", "--dry-run"]);
    assert!(plan.stdout.contains("loss 20%"), "{plan:?}");
    assert_eq!(tmp.run(&["run", "s.toml", "--seed=1", "--trace=t.jsonl"]).code, 0);
    let events = tmp.run(&["inspect", "t.jsonl", "k:fault.start"]);
    assert!(
        events.stdout.contains("(links): on all links, max-delay 30ms, loss 20%"),
        "{events:?}"
    );
}

#[test]
fn reproduce_command_includes_overrides() {
    let tmp = TestDir::with_scenarios("overrides");
    let arguments = ["run", "steady", "--seed", "5", "--format", "json"];
    let plain = tmp.run(&arguments).json();
    let mut changed: Vec<&str> = arguments.to_vec();
    changed.extend(["--set", "workload.keys=2", "--set", "workload.mix={ get = 1, put = 1 }"]);
    let changed = tmp.run(&changed).json();
    assert_ne!(plain["hash"], changed["hash"]);
    let command = "squall run steady --seed 5 --set workload.keys=2 --set \
                   'workload.mix={ get = 1, put = 1 }'";
    assert_eq!(changed["reproduce"], command);
}

#[test]
fn closed_stdout_is_not_an_error() {
    let tmp = TestDir::with_scenarios("pipe");
    let mut child = tmp
        .squall(&["run", "steady", "--seed", "3", "--trace", "-"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("cannot start squall");
    drop(child.stdout.take());
    let result =
        CompletedProcess::from_output(child.wait_with_output().expect("cannot wait for squall"));
    assert_eq!(result.code, 0, "{result:?}");
    assert!(!result.stderr.contains("panicked"), "{result:?}");
}

#[test]
fn dry_run_prints_plan_without_running() {
    let tmp = TestDir::with_scenarios("dry");
    let result = tmp.run(&["run", "raftexample", "--seed", "1", "--dry-run"]);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("(dry run)") && result.stdout.contains("crash"), "{result:?}");
    assert_eq!(tmp.entries(), ["scenarios"]);
    // The planned operations must be the ones that the clients actually invoke.
    let planned = |result: &CompletedProcess, id: &str| {
        let line = result.stdout.lines().find(|line| line.trim_start().starts_with(id));
        line.expect(id)
            .rsplit("  ")
            .next()
            .expect("the line ends with an operation")
            .trim()
            .to_owned()
    };
    let traced = tmp.run(&["run", "raftexample", "--seed", "1", "--trace", "t.jsonl"]);
    assert!(traced.code == 100 || traced.code == 0, "{traced:?}");
    for id in ["c1.1", "c2.1", "c3.1"] {
        let events = tmp.run(&["inspect", "t.jsonl", &format!("op:{id} k:op.invoke")]);
        let planned = planned(&result, id);
        assert!(events.stdout.contains(&planned), "{planned}: {events:?}");
    }
}

#[test]
fn default_notes_are_about_what_the_user_asked_for() {
    let tmp = TestDir::with_full_scenarios("notes");
    let output = |flags: &[&str]| {
        let command = ["run", "chaos", "--seed=7", "--set=limits.duration=1s"];
        tmp.run(&[&command, flags].concat()).stdout
    };

    let default = output(&[]);
    let verbose = output(&["-v"]);
    for note in ["lease", "require.coverage"] {
        assert!(!default.contains(note), "{default}");
    }
    assert!(verbose.contains("lease"), "{verbose}");

    let requested =
        output(&["--set=node.snapshot-every=9999", "--set=require.coverage=['all-down']"]);
    for note in ["snapshot-prefix", "require.coverage"] {
        assert!(requested.contains(note), "{requested}");
    }
}

#[test]
fn check_that_is_left_out_is_reported_with_the_reason() {
    let tmp = TestDir::empty("left-out");
    for command in ["run steady --seed 1", "sweep steady --seeds 0..2 --no-require-coverage"] {
        let arguments =
            format!("{command} --set limits.duration=1s --set limits.final-power-failure=false");
        let result = tmp.run(&Vec::from_iter(arguments.split(' ')));
        let note = "not tested (the scenario turns it off): durability";
        assert!(result.stdout.contains(note), "{result:?}");
    }
}

#[test]
fn disabled_spec_check_is_reported_as_not_tested() {
    let tmp = TestDir::empty("disabled-spec");
    for is_enabled in [true, false] {
        let setting = format!("--set=node.check-spec={is_enabled}");
        let result = tmp.run(&["run", "steady", "--seed=1", "--set=limits.duration=1s", &setting]);
        let (_, untested) =
            result.stdout.split_once("not tested (nothing to check):").expect("a list of checks");
        let mut words = untested.split([' ', ',', '\n']);
        assert_eq!(words.any(|word| word == "spec"), !is_enabled, "{result:?}");
    }
}

#[test]
fn sampled_settings_are_printed_recorded_and_overridable() {
    let tmp = TestDir::empty("draw");
    let text = "about = \"a test\"\n[limits]\nduration = \"200ms\"\n\
                [[draw]]\n\"cluster.nodes\" = [1, 3]\n\
                [[draw]]\n\"node.snapshot-every\" = [7, 8]\n";
    tmp.write("drawn.toml", text);
    let mut sizes = std::collections::BTreeSet::new();
    for seed in 0..8 {
        let seed = seed.to_string();
        let result = tmp.run(&["run", "drawn.toml", "--seed", &seed, "--trace", "t.jsonl", "-v"]);
        assert_eq!(result.code, 0, "{result:?}");
        let header = fs::read_to_string(tmp.path("t.jsonl")).expect("cannot read the trace");
        let header: serde_json::Value =
            serde_json::from_str(header.lines().next().expect("the trace has a header"))
                .expect("JSON");
        let nodes = header["scenario"]["cluster"]["nodes"].as_u64().expect("a number");
        // The header contains the sampled values, not the `[[draw]]` tables.
        assert!(header["scenario"].get("draw").is_none());
        assert!(result.stderr.contains(&format!("sampled  cluster.nodes={nodes}  ")), "{result:?}");
        assert_eq!(tmp.run(&["replay", "t.jsonl"]).code, 0);
        sizes.insert(nodes);
    }
    assert_eq!(sizes.into_iter().collect::<Vec<_>>(), [1, 3]);
    let set = ["run", "drawn.toml", "--seed", "1", "--set", "cluster.nodes=2", "--dry-run"];
    let result = tmp.run(&set);
    assert!(!result.stdout.contains("cluster.nodes"), "{result:?}");
    assert!(result.stdout.contains("node.snapshot-every="), "{result:?}");
}

#[test]
fn stop_on_violation_gives_short_replayable_trace() {
    let tmp = TestDir::with_scenarios("stop");
    let whole = tmp.run(&["run", "raftexample", "--seed", "3", "--format", "json"]);
    let line = ["run", "raftexample", "--seed", "3", "--format", "json", "--trace", "t.jsonl"];
    let stopped = tmp.run(&[&line[..], &["--stop-on-violation"]].concat());
    assert_eq!((whole.code, stopped.code), (100, 100), "{stopped:?}");
    let whole = whole.json();
    let stopped = stopped.json();
    let mut violations = whole["violations"].as_array().expect("a list").iter();
    assert!(violations.any(|found| found["sig"] == stopped["violations"][0]["sig"]), "{stopped}");
    let number =
        |output: &serde_json::Value, field: &str| output[field].as_u64().expect("a number");
    // The fault phase lasts 8 s, so the run must have stopped well before its end.
    assert!(number(&stopped["details"], "t") < 8_000_000_000, "{stopped}");
    assert!(number(&stopped, "events") < number(&whole, "events") / 2, "{stopped}");
    let replayed = tmp.run(&["replay", "t.jsonl", "--format", "json"]);
    assert_eq!(replayed.code, 100, "{replayed:?}");
    let replayed = replayed.json();
    assert_eq!(replayed["hash"], stopped["hash"]);
}

#[test]
fn failure_output_includes_the_cause_from_inspect() {
    let tmp = TestDir::with_scenarios("cause");
    let result = tmp.run(&[
        "run",
        "crashes",
        "--seed",
        "1",
        "--inject-bug",
        "send-before-persist-votes",
        "-v",
    ]);
    assert_eq!(result.code, 100, "{result:?}");
    assert!(result.stdout.contains("spec/candidacy-not-durable"), "{result:?}");
    let reason = tmp.run(&["inspect", "latest", "--why", "--format", "json"]).json();
    let output = result.stdout.split_whitespace().collect::<Vec<_>>().join(" ");
    let timeline = reason["sections"][0]["facts"].as_array().expect("a timeline");
    let step = timeline.iter().find(|fact| fact["seq"] == reason["marked"]).expect("a marked step");
    assert!(output.contains(step["text"].as_str().expect("a text")), "{result:?}");
}

#[test]
fn trace_output_preserves_symlinks_and_pipes() {
    let tmp = TestDir::with_scenarios("through");
    let steady = ["run", "steady", "--seed", "4", "--set", "limits.duration=100ms", "--trace"];
    let run = |to: &str| tmp.run(&[&steady[..], &[to]].concat());
    assert_eq!(run("plain.jsonl").code, 0);
    let plain = fs::read(tmp.path("plain.jsonl")).expect("cannot read the output file");
    // Writing through a symbolic link preserves the link, whether or not its target exists.
    std::fs::write(tmp.path("old.jsonl"), "old").expect("written");
    for (link, to) in [("one.jsonl", "old.jsonl"), ("two.jsonl", "new.jsonl")] {
        std::os::unix::fs::symlink(to, tmp.path(link)).expect("linked");
        assert_eq!(run(link).code, 0);
        let kind = std::fs::symlink_metadata(tmp.path(link)).expect("there").file_type();
        assert!(kind.is_symlink(), "{link}");
        assert!(std::fs::read(tmp.path(to)).expect("written") == plain, "{to}");
    }
    // Writing to a named pipe doesn't replace it with a file.
    let made = std::process::Command::new("mkfifo").arg(tmp.path("pipe")).status();
    assert!(made.is_ok_and(|status| status.success()));
    let pipe = tmp.path("pipe");
    let reader = std::thread::spawn(move || std::fs::read(pipe).expect("read"));
    let result = run("pipe");
    if result.code != 0 {
        // If squall never opened the pipe, unblock the reader.
        drop(fs::File::options().write(true).open(tmp.path("pipe")));
    }
    assert_eq!(result.code, 0, "{result:?}");
    assert!(reader.join().expect("read") == plain);
    let kind = std::fs::metadata(tmp.path("pipe")).expect("there").file_type();
    assert!(std::os::unix::fs::FileTypeExt::is_fifo(&kind));
}

#[test]
fn pass_counts_only_the_faults_that_had_an_effect() {
    let tmp = TestDir::with_scenarios("effective-faults");
    let scenario = "about = 'x'\nlimits.duration = '1s'\n[[fault]]\noptional = true\n\
                    links = { at = '500ms', for = '1ns', loss = 1 }";
    fs::write(tmp.path("brief.toml"), scenario).unwrap();
    let result = tmp.run(&["run", "brief.toml", "--seed=1"]);
    assert!(result.stdout.contains(" 0 faults "), "{result:?}");
}

#[test]
fn variables_do_not_set_flags() {
    let tmp = TestDir::empty("variables");
    let mut command = tmp.squall(&["run", "steady", "--dry-run"]);
    let output = command.env("SQUALL_SEED", "soon").output().expect("cannot start squall");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn search_limit_names_its_settings() {
    let tmp = TestDir::empty("search-limit");
    tmp.write("s.toml", "about = 'x'\nworkload.model = 'set'\nlimits.duration = '400ms'");
    let result = tmp.run(&["run", "s.toml", "--seed=1", "--set=limits.check-max=1"]);
    assert!(result.code == 5 && result.stdout.contains("`workload.keys`"), "{result:?}");
}

#[test]
fn stall_that_a_fault_ends_is_recorded_with_its_derived_plan() {
    let tmp = TestDir::empty("derived-plan");
    let text = "about = 'A leader that hears nobody keeps its followers from electing another.'
                inject-bug = 'no-prevote-no-checkquorum'
                node.check-spec = false
                limits = { duration = '6s', recovery-deadline = '2s', probe = 0 }
                fault = [{ partition = { at = '1s', for = '4s', shape = 'deaf-leader' } }]";
    tmp.write("s.toml", text);

    // A file is written again once the suspect has failed, whereas stdout can only be written once.
    let saved = tmp.run(&["run", "s.toml", "--seed", "1", "--trace", "t.jsonl"]);
    assert_eq!(saved.code, 100, "{}", saved.stdout);
    let piped = tmp.run(&["run", "s.toml", "--seed", "1", "--trace", "-"]);
    assert!(piped.stdout == fs::read_to_string(tmp.path("t.jsonl")).unwrap(), "the traces differ");
    assert!(piped.stdout.lines().next().unwrap().contains("probe-at"));

    let replayed = tmp.run(&["replay", "t.jsonl"]);
    assert!(replayed.stdout.contains("same signature, same events"), "{}", replayed.stdout);

    // The log covers both simulations, and shows where the second one begins.
    let logged = tmp.run(&["run", "s.toml", "--seed", "1", "--log", "info"]);
    let (original, derived) = logged.stderr.split_once("the log starts over").expect("a marker");
    assert!(original.contains("became leader") && derived.contains("became leader"));

    // A sweep finds the derived plan again when it saves the trace of the seed.
    let swept = tmp.run(&["sweep", "s.toml", "--seeds", "1..2", "-j", "1"]);
    assert_eq!(swept.code, 100, "{}", swept.stdout);
    let latest = tmp.run(&["replay", "latest"]);
    assert_eq!(latest.stdout, replayed.stdout);
}
