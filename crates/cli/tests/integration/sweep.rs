//! Tests of `squall sweep`: results are independent of chunking, sharding and parallelism, and
//! seeds that kill their worker are handled.

use std::fs;

use serde_json::Value;

use crate::test_dir::{CompletedProcess, TestDir};

/// A passing scenario that runs in a few milliseconds.
pub(crate) const SHORT: &str = "about = 'short'
[cluster]
nodes = 3
clients = 2
[workload]
pace = { closed = { think = '20ms' } }
[limits]
duration = '500ms'
";

/// A scenario with raftexample's bugs, which fails on some seeds.
pub(crate) const WRONG: &str = "about = 'wrong'
profile = 'raftexample'
[cluster]
nodes = 3
clients = 3
[workload]
pace = { closed = { think = '20ms' } }
keys = 3
mix = { get = 50, put = 50 }
read = 'local'
sessions = false
[[swarm]]
crash = { on = 1, every = '400ms', for = ['100ms', '500ms'], target = 'leader', how = 'power' }
[[swarm]]
partition = { on = 0.6, every = '500ms', for = ['200ms', '600ms'], shape = ['isolate-leader', 'halves'] }
[limits]
duration = '1s'
";

/// Creates a directory with `short.toml` and `wrong.toml`.
pub(crate) fn sweep_dir(name: &str) -> TestDir {
    let tmp = TestDir::empty(&format!("sweep-{name}"));
    tmp.write("short.toml", SHORT);
    tmp.write("wrong.toml", WRONG);
    tmp
}

/// Runs `squall` with a whitespace-separated argument string.
pub(crate) fn run(tmp: &TestDir, line: &str) -> CompletedProcess {
    tmp.run(&line.split_whitespace().collect::<Vec<_>>())
}

/// Parses the JSON summary from the last line of stdout.
pub(crate) fn summary(result: &CompletedProcess) -> Value {
    let line = result.stdout.lines().last().unwrap_or_else(|| panic!("no output: {result:?}"));
    serde_json::from_str(line).unwrap_or_else(|error| panic!("{error} in {result:?}"))
}

/// Returns the name and contents of every chunk file in a directory, sorted by name.
pub(crate) fn chunks(tmp: &TestDir, directory: &str) -> Vec<(String, Vec<u8>)> {
    let entries = fs::read_dir(tmp.path(directory)).expect("cannot read directory").flatten();
    let named = entries.map(|entry| (entry.file_name().to_string_lossy().into_owned(), entry));
    let mut found: Vec<(String, Vec<u8>)> = named
        .filter(|(name, _)| name.starts_with("chunk-"))
        .map(|(name, entry)| (name, fs::read(entry.path()).expect("cannot read the chunk")))
        .collect();
    found.sort();
    found
}

#[test]
fn expected_failures_pass_the_sweep() {
    let tmp = sweep_dir("expected");
    let expect = |signature: &str| {
        format!(
            "{WRONG}[expect]\nverdict = 'fail'\nsignatures = ['{signature}']\n\
             [[failure]]\nname = 'stale'\nreason = 'x'\nsignatures = ['read-freshness/*']"
        )
    };
    tmp.write("known.toml", expect("linearizable/*"));
    tmp.write("other.toml", expect("election-safety/*"));
    let line = "sweep short.toml known.toml --seeds 20 --seed 1 --junit j.xml --progress none";
    let result = run(&tmp, line);
    assert_eq!(result.code, 0, "{result:?}");
    assert!(
        result.stdout.contains("0 failed, ") && result.stdout.contains(" with expected failures"),
        "{result:?}"
    );
    assert!(!result.stdout.contains("squall run"), "{result:?}");
    let junit = fs::read_to_string(tmp.path("j.xml")).expect("cannot read the report");
    assert!(!junit.contains("<failure"), "{junit}");
    let result = run(&tmp, "sweep other.toml --seeds 20 --seed 1 --progress none -v");
    assert_eq!(result.code, 100, "{result:?}");
    assert!(
        result.stdout.contains("other is expected to fail with election-safety/*"),
        "{result:?}"
    );
}

#[test]
fn passing_sweep_reuses_results() {
    let tmp = sweep_dir("pass");
    let result = run(&tmp, "sweep short.toml --seeds 0..20 --chunk 5 --format json");
    assert_eq!(result.code, 0, "{result:?}");
    let first = summary(&result);
    assert_eq!(first["run"], 20);
    assert_eq!(first["verdict"], "pass");
    assert_eq!(first["repeated"], 1, "the first seed of every hundred is rerun");
    let kept =
        fs::read_dir(tmp.path(".squall/sweeps")).expect("cannot read the sweeps directory").count();
    assert_eq!(kept, 1);
    let again = run(&tmp, "sweep short.toml --seeds 0..20 --chunk 5 --format json");
    assert_eq!(summary(&again), first);
    assert!(again.stderr.contains("20 of 20 runs were already complete"), "{again:?}");
}

/// Removes the lines of a sweep's output that depend on its results directory.
pub(crate) fn without_trace_paths(stdout: &str) -> String {
    stdout.split_inclusive('\n').filter(|line| !line.contains("/traces/")).collect()
}

#[test]
fn results_are_independent_of_jobs_and_shards() {
    let tmp = sweep_dir("same");
    let what = "wrong.toml short.toml --seeds 100..115 --chunk 2";
    let mut results = Vec::new();
    for jobs in [1, 2, 4] {
        let result = run(&tmp, &format!("sweep {what} -j {jobs} --out j{jobs}"));
        assert_eq!(result.code, 100, "{result:?}");
        results.push((without_trace_paths(&result.stdout), chunks(&tmp, &format!("j{jobs}"))));
    }
    assert!(results.windows(2).all(|pair| pair[0] == pair[1]), "results depend on -j");
    let manifest = run(&tmp, &format!("sweep manifest {what} --out manifest.json"));
    assert_eq!(manifest.code, 0, "{manifest:?}");
    // Run three shards, then retry with different shard counts.
    for line in [
        "--out s1 --shard 1/3",
        "--out s2 --shard 2/3",
        "--out s3 --shard 3/3",
        "--out s3 --shard 2/5",
        "--out s3 --shard 17/18",
    ] {
        let result = run(&tmp, &format!("sweep --manifest manifest.json --worker {line}"));
        assert_eq!(result.code, 0, "a failing seed must not fail the worker: {result:?}");
    }
    let all = run(&tmp, "sweep merge --manifest manifest.json s1 s2 s3");
    assert_eq!(all.code, 100, "{all:?}");
    assert_eq!(without_trace_paths(&all.stdout), results[0].0);
    let whole = results[0].1.len();
    let mut shared: Vec<(String, Vec<u8>)> =
        ["s1", "s2", "s3"].iter().flat_map(|dir| chunks(&tmp, dir)).collect();
    shared.sort();
    shared.dedup();
    assert_eq!(shared, results[0].1);
    assert_eq!(whole, 16);
    let partial = run(&tmp, "sweep merge --manifest manifest.json s1 s2 --format json");
    assert_eq!(partial.code, 100, "a failure takes precedence over missing chunks: {partial:?}");
    assert!(summary(&partial)["chunks"]["missing"][0].is_array(), "{partial:?}");
}

#[test]
fn records_can_be_merged_from_logs_and_stdin() {
    let tmp = sweep_dir("pipe");
    let manifest =
        run(&tmp, "sweep manifest short.toml --seeds 0..6 --chunk 2 --out manifest.json");
    assert_eq!(manifest.code, 0, "{manifest:?}");
    let printed = run(&tmp, "sweep --manifest manifest.json --out - --worker");
    assert_eq!(printed.code, 0, "{printed:?}");
    tmp.write("log", format!("pod started\n{}pod ended\n", printed.stdout));
    let merged = run(&tmp, "sweep merge --manifest manifest.json log");
    assert_eq!(
        (merged.code, merged.stdout.contains("0 failed, 6 passed\n")),
        (0, true),
        "{merged:?}"
    );
    let mut command = tmp.squall(&["sweep", "merge", "--manifest", "manifest.json", "-"]);
    command.stdin(fs::File::open(tmp.path("log")).expect("cannot open the log"));
    let piped = CompletedProcess::from_output(command.output().expect("cannot start squall"));
    assert_eq!((piped.code, piped.stdout), (0, merged.stdout));
}

#[test]
fn corrupt_chunks_are_rerun_and_other_manifests_rejected() {
    let tmp = sweep_dir("torn");
    let line = "sweep wrong.toml --seeds 0..12 --chunk 3 --out out";
    let first = run(&tmp, line);
    assert_eq!(first.code, 100, "{first:?}");
    let before = chunks(&tmp, "out");
    let torn = tmp.path("out/chunk-000001.jsonl");
    let bytes = fs::read(&torn).expect("cannot read the chunk");
    fs::write(&torn, &bytes[..bytes.len() / 2]).expect("written");
    let altered = tmp.path("out/chunk-000002.jsonl");
    let mut bytes = fs::read(&altered).expect("cannot read the chunk");
    let at = bytes
        .windows(7)
        .position(|text| text == b"\"pass\":")
        .expect("the footer has a pass count")
        + 7;
    bytes[at] ^= 1;
    fs::write(&altered, &bytes).expect("written");
    let merged = run(&tmp, "sweep merge out --format json");
    assert_eq!(summary(&merged)["chunks"]["missing"], serde_json::json!([[1, 2]]));
    assert!(merged.stderr.contains("truncated record (no footer)"), "{merged:?}");
    assert!(merged.stderr.contains("checksum mismatch"), "{merged:?}");
    let again = run(&tmp, line);
    assert_eq!((again.code, &again.stdout), (100, &first.stdout));
    assert_eq!(chunks(&tmp, "out"), before);
    // Try a different manifest in the same directory, and then a stray record from a different
    // manifest.
    let other = run(&tmp, "sweep wrong.toml --seeds 0..13 --chunk 3 --out out");
    assert_eq!(other.code, 2, "{other:?}");
    assert!(other.stderr.contains("contains results for a different manifest"), "{other:?}");
    assert_eq!(run(&tmp, "sweep short.toml --seeds 0..3 --chunk 3 --out b").code, 0);
    fs::copy(tmp.path("b/chunk-000000.jsonl"), tmp.path("out/chunk-000000.jsonl")).expect("copied");
    for line in [line, "sweep merge out"] {
        let mixed = run(&tmp, line);
        assert_eq!(mixed.code, 2, "{mixed:?}");
        assert!(mixed.stderr.contains("belongs to a different manifest"), "{mixed:?}");
    }
}

#[test]
fn worker_crash_is_a_failure_and_sweep_continues() {
    let tmp = sweep_dir("fault");
    for (fault, sig, words) in [
        ("abort", "sut/aborted", "SIGABRT"),
        ("hang", "sut/hung", "within 1s"),
        ("panic", "simulator/panicked", "injected panic at seed 7"),
    ] {
        let line = format!(
            "sweep short.toml --seeds 0..12 --chunk 6 --worker-fault {fault}:7 --format json --out {fault} \
             --hang-limit 1s"
        );
        let result = run(&tmp, &line);
        assert_eq!(result.code, 100, "{result:?}");
        let summary = summary(&result);
        let counts = (&summary["run"], &summary["pass"], &summary["fail"]);
        assert_eq!(counts, (&12.into(), &11.into(), &1.into()), "{fault}");
        let found = &summary["signatures"][0];
        assert_eq!(
            (&found["sig"], &found["earliest"]["seed"]),
            (&sig.into(), &7.into()),
            "{fault}"
        );
        let message = found["message"].as_str().expect("expected a message");
        assert!(message.contains(words), "{message}");
        assert!(!tmp.path(&format!("{fault}/inflight-0-1")).exists());
    }
}

/// A SIGKILL from outside the process must not be blamed on the seed that was running.
#[test]
fn repeatedly_killed_seed_is_inconclusive() {
    let tmp = sweep_dir("outside");
    let line =
        "sweep short.toml --seeds 0..12 --chunk 6 --worker-fault kill:7 --format json --out out";
    let result = run(&tmp, line);
    assert_eq!(result.code, 5, "{result:?}");
    let summary = summary(&result);
    let counts = (&summary["pass"], &summary["fail"], &summary["inconclusive"]);
    assert_eq!(counts, (&11.into(), &0.into(), &1.into()), "{summary}");
    let reason = summary["inconclusive_groups"][0]["reason"].as_str().expect("expected a reason");
    assert!(reason.contains("killed from outside by SIGKILL"), "{reason}");
    assert_eq!(summary["inconclusive_groups"][0]["examples"][0]["seed"], 7);
}

#[test]
fn recovery_bound_is_enforced() {
    let tmp = sweep_dir("slow");
    let short = fs::read_to_string(tmp.path("short.toml")).expect("cannot read the scenario");
    let bounded = |bounds: &str| {
        let text = format!("{short}\n[expect]\nrecovery = {{ {bounds} }}\n");
        tmp.write("bounded.toml", &text);
        run(&tmp, "sweep bounded.toml --seeds 30 --seed 1 --junit j.xml -v")
    };
    let result = bounded("max = \"1ms\"");
    assert!(result.code == 100 && result.stdout.contains("30 failed"), "{result:?}");
    let junit = fs::read_to_string(tmp.path("j.xml")).expect("cannot read the report");
    assert!(junit.contains("type=\"recovery/slow\""), "{junit}");

    // The suggested seed fails on its own.
    let mut commands = result.stdout.lines().filter_map(|line| line.trim().strip_prefix("squall "));
    let rerun = commands.find(|command| command.starts_with("run "));
    let alone = run(&tmp, rerun.expect("the summary suggests a command"));
    assert!(alone.code == 100 && alone.stdout.contains("FAIL  recovery/slow"), "{alone:?}");

    let result = bounded("max = \"30s\"");
    assert!(result.stdout.contains("  outage  longest for reads: 0."), "{result:?}");
    assert_eq!(result.code, 0, "{result:?}");
    let junit = fs::read_to_string(tmp.path("j.xml")).expect("cannot read the report");
    assert!(junit.contains("<testcase name=\"recovery\" classname=\"bounded\"/>"), "{junit}");
}

#[test]
#[ignore = "slow"]
fn nightly_slow_recovery_bug_fails_sweep() {
    let tmp = TestDir::with_scenarios("sweep-slowed");
    let sweep = "sweep recovery-times --seed 1 --format json --junit j.xml";
    let without_bug = run(&tmp, &format!("{sweep} --seeds 10"));
    assert_eq!(without_bug.code, 0, "{without_bug:?}");
    let bug = "--inject-bug reconnect-backoff";
    let slowed = run(&tmp, &format!("{sweep} {bug} --seeds 500 --chunk 5 --max-fail 1"));
    assert_eq!(slowed.code, 100, "{slowed:?}");
    let junit = fs::read_to_string(tmp.path("j.xml")).expect("cannot read the report");
    assert!(junit.contains("type=\"recovery/slow\""), "{junit}");
}

#[test]
fn hash_mismatch_in_fresh_process_is_nondeterminism() {
    let tmp = sweep_dir("differ");
    // By default, seed 0 is sampled for verification and seed 3 is not.
    let result = run(&tmp, "sweep short.toml --seeds 0..5 --worker-fault differ:0");
    assert_eq!(result.code, 8, "{result:?}");
    assert!(result.stdout.contains("nondeterministic run in short seed 0"), "{result:?}");
    assert_eq!(run(&tmp, "sweep short.toml --seeds 0..5 --worker-fault differ:3").code, 0);
    let all = run(&tmp, "sweep short.toml --seeds 0..5 --worker-fault differ:3 --verify all");
    assert_eq!(all.code, 8, "{all:?}");
    let none = run(&tmp, "sweep short.toml --seeds 0..5 --worker-fault differ:0 --verify none");
    assert_eq!(none.code, 0, "{none:?}");
}

/// A scenario that nearly always fails, within a few milliseconds.
const STALE: &str = "about = 'stale'
profile = 'raftexample'
cluster = { nodes = 3, clients = 3 }
workload = { keys = 1, mix = { get = 50, put = 50 }, read = 'local', sessions = false }
limits.duration = '300ms'
";

#[test]
fn explanations_survive_a_merge_from_a_log() {
    let tmp = sweep_dir("explained-log");
    tmp.write("stale.toml", STALE);
    run(&tmp, "sweep manifest stale.toml --seeds 0..12 --chunk 4 --verify none -o manifest.json");
    tmp.write("log", run(&tmp, "sweep --manifest manifest.json --out - --worker").stdout);

    let merged = summary(&run(&tmp, "sweep merge --manifest manifest.json log --format json"));
    assert_eq!(merged["verdict"], "fail", "{merged}");
    assert!(merged["signatures"][0]["explanation"][0].is_string(), "{merged}");
}

#[test]
fn only_examples_are_rerun_and_their_explanations_survive_merging() {
    let tmp = sweep_dir("examples");
    tmp.write("stale.toml", STALE);

    for command in ["sweep stale.toml --seeds 0..20 --verify none --out out", "sweep merge out"] {
        let summary = summary(&run(&tmp, &format!("{command} --format json")));
        assert!(summary["fail"].as_u64() > Some(15), "{summary}");
        assert_eq!(summary["repeated"], 0);
        assert!(summary["signatures"][0]["explanation"][0].is_string(), "{summary}");
    }
}

#[test]
fn known_failure_keeps_every_seed_but_one_message_for_each_wording() {
    let tmp = sweep_dir("compact");
    tmp.write("stale.toml", STALE);
    let signatures = "['linearizable|durability|convergence/*']";
    tmp.write(
        "known.toml",
        format!("[[failure]]\nname = 'all'\nreason = 'x'\nsignatures = {signatures}"),
    );

    let line = "sweep stale.toml --seeds 0..20 --known-failures known.toml --format json";
    let summary = summary(&run(&tmp, line));
    let groups = summary["signatures"].as_array().unwrap();
    let group = groups.iter().max_by_key(|group| group["seeds"].as_u64()).unwrap();
    let messages = group["messages"].as_array().unwrap();
    let listed = messages.iter().map(|message| message["runs"].as_array().unwrap().len());

    assert!(group["seeds"].as_u64() > Some(10) && messages.len() < 5, "{group}");
    assert_eq!(group["seeds"], listed.sum::<usize>());
}

#[test]
fn difference_in_the_rerun_for_a_trace_survives_merging() {
    let tmp = sweep_dir("differ-trace");
    let known = "[[failure]]\nname = 'all'\nreason = 'x'\nsignatures = ['linearizable|durability|read-freshness/*']";
    tmp.write("known.toml", known);

    // A seed with a known failure is only repeated for its trace.
    let flags = "--known-failures known.toml --verify none --worker-fault differ:17 --out out";
    let sweep = format!("sweep wrong.toml --seeds 17..18 {flags}");
    for command in [&*sweep, "sweep merge out", &sweep] {
        let result = run(&tmp, command);
        assert_eq!(result.code, 8, "{command}: {result:?}");
    }
}

#[test]
fn max_fail_stops_every_scenario_after_the_same_chunk() {
    let tmp = sweep_dir("max-fail-round");
    let result = run(
        &tmp,
        "sweep wrong.toml short.toml --seeds 17..99 --chunk 2 --max-fail 1 --format json",
    );
    let scenarios = &summary(&result)["scenarios"];
    assert!(scenarios[0]["run"] == 2 && scenarios[1]["run"] == 2, "{result:?}");
}

#[test]
fn conflicting_chunk_records_are_nondeterminism() {
    let tmp = sweep_dir("twofold");
    let manifest = "sweep manifest short.toml --seeds 0..4 --chunk 4 --worker-fault differ:2 --out manifest.json";
    assert_eq!(run(&tmp, manifest).code, 0);
    assert_eq!(run(&tmp, "sweep --manifest manifest.json --out one --worker").code, 0);
    // Simulate a machine with faulty memory: a different digest, but a valid checksum.
    let text =
        fs::read_to_string(tmp.path("one/chunk-000000.jsonl")).expect("cannot read the chunk");
    let manifest = squall_sweep::SweepManifest::from_json(
        &fs::read_to_string(tmp.path("manifest.json")).expect("cannot read the manifest"),
    );
    let manifest = manifest.expect("cannot read the manifest");
    let mut set = squall_sweep::RecordSet::new(&manifest);
    set.read_records("one", text.as_bytes()).expect("reading from memory cannot fail");
    let mut record = set.get(0).expect("chunk 0 has a record");
    record.footer.digest = "0123456789abcdef".to_owned();
    fs::create_dir(tmp.path("two")).expect("cannot create directory");
    tmp.write("two/chunk-000000.jsonl", record.to_json_lines());
    let merged = run(&tmp, "sweep merge --manifest manifest.json one two");
    assert_eq!(merged.code, 8, "{merged:?}");
    assert!(merged.stdout.contains("2 conflicting records for chunk 0"), "{merged:?}");
    assert_eq!(run(&tmp, "sweep merge --manifest manifest.json one one").code, 0);
}

#[test]
fn max_fail_cutoff_is_independent_of_jobs() {
    let tmp = sweep_dir("max-fail");
    let results: Vec<String> = [1, 4]
        .iter()
        .map(|jobs| {
            let result = run(
                &tmp,
                &format!(
                    "sweep wrong.toml --seeds 0..60 --chunk 1 --max-fail 1 -j {jobs} --out x{jobs}"
                ),
            );
            assert_eq!(result.code, 100, "{result:?}");
            result.stdout
        })
        .collect();
    assert_eq!(without_trace_paths(&results[0]), without_trace_paths(&results[1]));
    assert!(results[0].contains("after 1 signature (--max-fail)"), "{results:?}");
    // A trace is saved for each signature, and one chunk may contain several signatures.
    let files = fs::read_dir(tmp.path("x1/traces")).expect("traces").flatten();
    let mut traces =
        files.map(|file| file.path()).filter(|path| path.extension() == Some("zst".as_ref()));
    let trace = traces.next().expect("a trace should be saved");
    assert!(
        trace.with_extension("").with_extension("html").exists(),
        "a report should be saved with the trace"
    );
    let replayed = run(&tmp, &format!("replay {}", trace.display()));
    assert_eq!(replayed.code, 100, "{replayed:?}");
}

#[test]
fn sweep_without_a_run_does_not_pass() {
    let tmp = sweep_dir("empty");
    assert_eq!(run(&tmp, "sweep short.toml --seeds 5..5").code, 4);

    let hurried = run(&tmp, "sweep short.toml --seeds 0..3 --budget 1ns --junit j.xml");
    assert!(
        hurried.code == 75 && hurried.stdout.contains("no finished run of short"),
        "{hurried:?}"
    );
    let junit = fs::read_to_string(tmp.path("j.xml")).expect("cannot read the report");
    assert_eq!(run(&tmp, "sweep short.toml --seeds 0..3 --budget 1ns --worker").code, 75);
    assert!(junit.contains("<skipped") && !junit.contains("classname=\"short\"/>"), "{junit}");
}

#[test]
fn seed_file_keeps_order_and_overrides_reproduce() {
    let tmp = sweep_dir("file");
    tmp.write("seeds", "# from last night\n17\n 4 # again\n\n23\n");
    let result =
        run(&tmp, "sweep wrong.toml --seeds @seeds --set limits.duration=1200ms --format json");
    let summary = summary(&result);
    assert_eq!(summary["seeds"], serde_json::json!([17, 4, 23]));
    let reproduce = summary["signatures"][0]["reproduce"].as_str().expect("expected a command");
    assert!(reproduce.ends_with("--set limits.duration=1200ms"), "{reproduce}");
    let again = run(
        &tmp,
        reproduce.strip_prefix("squall ").expect("the command starts with the program name"),
    );
    assert_eq!(again.code, 100, "{again:?}");
    let sig = summary["signatures"][0]["sig"].as_str().expect("expected a signature");
    assert!(again.stdout.contains(sig), "{again:?}");
}

#[test]
fn shard_is_detected_from_environment() {
    let tmp = sweep_dir("auto");
    let auto = |env: &[(&str, &str)], line: &str| {
        let mut command = tmp.squall(&line.split(' ').collect::<Vec<_>>());
        command.envs(env.iter().copied());
        CompletedProcess::from_output(command.output().expect("cannot start squall"))
    };
    let line = "sweep short.toml --seeds 0..4 --chunk 1 --out auto --worker --shard auto";
    let kubernetes = [("JOB_COMPLETION_INDEX", "2")];
    assert_eq!(auto(&kubernetes, line).code, 2, "Kubernetes doesn't provide the shard count");
    let output = auto(&kubernetes, &format!("{line}/3"));
    assert_eq!(output.code, 0, "{output:?}");
    assert!(output.stderr.contains("shard 3/3 (Kubernetes Indexed Job"), "{output:?}");
    // Of chunks 0 to 3, this shard owns only chunk 2.
    let names: Vec<String> = chunks(&tmp, "auto").into_iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["chunk-000002.jsonl"]);
    assert_eq!(auto(&[], line).code, 2, "no CI variables are set");
    let gitlab = [("GITLAB_CI", "true"), ("CI_NODE_INDEX", "1"), ("CI_NODE_TOTAL", "2")];
    let unasked = auto(&gitlab, "sweep short.toml --seeds 0..4 --chunk 1 --out all");
    assert!(unasked.stderr.contains("warning: this looks like one of several"), "{unasked:?}");
    assert_eq!(chunks(&tmp, "all").len(), 4, "without --shard, every chunk should run");
}

#[test]
fn invalid_arguments_are_rejected_before_writing() {
    let tmp = sweep_dir("refused");
    tmp.write("bad", "17\nseventeen\n");
    for (line, words) in [
        ("sweep short.toml --seeds nine", "invalid --seeds value `nine`"),
        ("sweep short.toml --seeds 0..3 --seed 7", "conflicts with --seed 7"),
        ("sweep short.toml --seeds 9..3", "invalid seed range"),
        ("sweep short.toml --seeds @bad", "bad:2: invalid seed `seventeen`"),
        ("sweep short.toml short.toml --seeds 3", "is listed twice"),
        ("sweep short.toml --shard 0/3", "from 1/N to N/N"),
        ("sweep short.toml --shard auto/many", "invalid shard"),
        ("sweep short.toml --seed 18446744073709551615 --seeds 2", "would exceed the largest seed"),
        ("sweep short.toml --budget soon", "invalid duration"),
        ("sweep shrot.toml", "does not exist"),
        ("sweep --manifest nowhere.json", "cannot read manifest"),
        ("sweep merge nowhere", "specify the manifest with --manifest"),
        ("sweep merge nowhere", "specify the manifest with --manifest"),
    ] {
        let result = run(&tmp, line);
        assert_eq!(result.code, 2, "{line}: {result:?}");
        assert!(result.stderr.contains(words), "{line}: {result:?}");
    }
    assert_eq!(tmp.entries(), ["bad", "short.toml", "wrong.toml"]);
}

#[test]
fn manifest_from_another_build_is_rejected() {
    let tmp = sweep_dir("build");
    assert_eq!(run(&tmp, "sweep manifest short.toml --seeds 0..2 --out manifest.json").code, 0);
    let text = fs::read_to_string(tmp.path("manifest.json")).expect("cannot read the manifest");
    let mut other =
        squall_sweep::SweepManifest::from_json(&text).expect("cannot read the manifest");
    other.build = "another one".to_owned();
    other.update_id();
    tmp.write("manifest.json", other.to_json());
    let result = run(&tmp, "sweep --manifest manifest.json --out out");
    assert_eq!(result.code, 2, "{result:?}");
    assert!(result.stderr.contains("created by build another one"), "{result:?}");
}

#[test]
fn undetected_injected_bug_is_reported() {
    let tmp = sweep_dir("undetected");
    for (bug, is_missed) in [("torn-tail-fatal", true), ("no-fsync", false)] {
        let result = run(&tmp, &format!("sweep short.toml --seeds 0..1 --inject-bug {bug}"));
        assert_eq!(result.stdout.contains("was not detected"), is_missed, "{result:?}");
    }
}

#[test]
fn every_signature_has_a_command_that_reruns_a_seed() {
    let tmp = TestDir::empty("sweep-reruns");
    let line = "sweep swarm --inject-bug send-before-persist-appends --seeds 0..8 --verify none";
    let output = run(&tmp, line).stdout;

    let signatures = output.split("\n\n").filter(|block| block.contains(" of swarm"));
    let signatures = Vec::from_iter(signatures);
    assert!(signatures.len() > 3, "{output}");
    assert!(signatures.iter().all(|block| block.contains("squall run swarm --seed ")), "{output}");
}

#[test]
fn passing_sweep_says_what_it_has_done_and_only_counts_its_routine_notes() {
    let tmp = TestDir::empty("sweep-extent");
    let line = "sweep swarm --seeds 0..60 --no-require-coverage";
    let output = run(&tmp, line).stdout;
    let verbose = run(&tmp, &format!("{line} -v")).stdout;
    assert!(output.contains("    more  ") && !output.contains("new member"), "{output}");
    assert!(verbose.contains("(a member is lost)"), "{verbose}");

    let one = run(&tmp, "run steady --seed 1").stdout;
    let operations = one.split_whitespace().nth(1).unwrap();
    let swept = run(&tmp, "sweep steady --seeds 1..2 --no-require-coverage").stdout;
    assert!(
        swept.contains(&format!("ran  {operations} operations and 0 faults in ")),
        "{one}{swept}"
    );
}
