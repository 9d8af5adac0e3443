//! Tests of interrupted sweeps. After a kill, a signal, a budget or a full disk, the saved chunks must be
//! intact and the same command must resume the sweep.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use crate::sweep::{chunks, run, summary, sweep_dir, without_trace_paths};
use crate::test_dir::{CompletedProcess, TestDir, kill_command, wait_until};

/// The default number of times to kill the sweep. Override it with `SQUALL_KILLS`.
const KILLS: u64 = 3;

/// The number of seeds to add per scenario for each kill, so that the sweep doesn't finish before
/// the last kill.
const SEEDS_PER_KILL: u64 = 40;

fn start(tmp: &TestDir, line: &str) -> Child {
    spawn(tmp, &line.split_whitespace().collect::<Vec<_>>())
}

fn spawn(tmp: &TestDir, arguments: &[&str]) -> Child {
    let mut command = tmp.squall(arguments);
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("cannot start squall")
}

/// Sends a signal such as `-TERM` to a child process.
fn signal(child: &Child, name: &str) {
    let status = kill_command().args([name, &child.id().to_string()]).status();
    assert!(status.expect("cannot run kill").success());
}

/// Returns the chunk files in `directory`, without the records of chunks that are in progress.
fn complete_chunks(tmp: &TestDir, directory: &str) -> Vec<(String, Vec<u8>)> {
    let mut files = chunks(tmp, directory);
    files.retain(|(name, _)| !name.contains(".partial."));
    files
}

/// Runs a sweep that can only end by its `--budget`, and that saves its results in `out`.
///
/// How far a sweep gets within a budget depends on the load of the machine. It is therefore
/// started afresh with twice the budget, until `is_far_enough` accepts its result.
pub(crate) fn run_out_of_budget(
    tmp: &TestDir,
    arguments: &[&str],
    is_far_enough: impl Fn(&CompletedProcess) -> bool,
) -> CompletedProcess {
    const MAX_SECONDS: u32 = 256;

    let mut seconds = 2;
    loop {
        let budget = format!("--budget={seconds}s");
        let result = tmp.run(&[arguments, &["--out=out", &budget]].concat());
        if is_far_enough(&result) {
            return result;
        }

        assert!(seconds < MAX_SECONDS, "no budget is enough: {result:?}");
        seconds *= 2;
        let _ = fs::remove_dir_all(tmp.path("out"));
    }
}

#[test]
#[ignore = "depends on timing"]
fn nightly_repeatedly_killed_sweep_gives_same_result() {
    let tmp = sweep_dir("killed");
    let kills = std::env::var("SQUALL_KILLS").ok().and_then(|text| text.parse().ok());
    let kills: u64 = kills.unwrap_or(KILLS);
    let seeds = kills * SEEDS_PER_KILL;
    let what = format!("wrong.toml short.toml --seeds 0..{seeds} --chunk 3 -j 2");
    let whole = run(&tmp, &format!("sweep {what} --out whole"));
    assert_eq!(whole.code, 100, "{whole:?}");
    let mut resumed = 0;
    let mut early = 0;
    // Kill at pseudorandom times that differ between test runs.
    let mut rng_state = u64::from(std::process::id());
    for _ in 0..kills {
        rng_state = rng_state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        let mut child = start(&tmp, &format!("sweep {what} --out out"));
        sleep(Duration::from_millis(20 + (rng_state >> 33) % 400));
        early += u64::from(child.try_wait().expect("cannot poll the child").is_none());
        let _ = child.kill();
        let _ = child.wait();
        let stored = if tmp.path("out").is_dir() { chunks(&tmp, "out").len() } else { 0 };
        assert!(stored >= resumed, "a chunk was lost: {stored} remain of {resumed}");
        resumed = stored;
    }
    assert!(early > kills / 2, "only {early} of {kills} sweeps were still running when killed");
    let last = run(&tmp, &format!("sweep {what} --out out"));
    assert_eq!(
        (last.code, without_trace_paths(&last.stdout)),
        (100, without_trace_paths(&whole.stdout)),
        "{last:?}"
    );
    assert_eq!(chunks(&tmp, "out"), chunks(&tmp, "whole"));
}

#[test]
fn fatal_chunk_is_isolated_and_fatal_seed_is_skipped() {
    let tmp = sweep_dir("inflight");
    let seeds = "wrong.toml short.toml --seeds 0..12 --chunk 3";
    let whole = run(&tmp, &format!("sweep {seeds} -j 2 --out whole"));
    // Fake the crash record of earlier attempts that died in chunk 2, and later in seed 7.
    let line = format!("sweep {seeds} -j 2 --out out");
    let manifest = run(&tmp, &format!("sweep manifest {seeds} --out manifest.json"));
    assert_eq!(manifest.code, 0, "{manifest:?}");
    fs::create_dir(tmp.path("out")).expect("cannot create directory");
    tmp.write("out/inflight-0-1", "{\"2\":2}");
    let alone = run(&tmp, &line);
    assert!(alone.stderr.contains("a worker died in chunk 2"), "{alone:?}");
    assert!(alone.stderr.contains("cause: an earlier attempt"), "{alone:?}");
    assert_eq!(
        (alone.code, without_trace_paths(&alone.stdout)),
        (100, without_trace_paths(&whole.stdout))
    );
    assert_eq!(chunks(&tmp, "out"), chunks(&tmp, "whole"));
    fs::remove_file(tmp.path("out/chunk-000002.jsonl")).expect("cannot remove the chunk");
    tmp.write("out/inflight-0-1", "{\"2\":7,\"2/7\":5}");
    let named = run(&tmp, &format!("{line} --format json"));
    let found = summary(&named);
    // An external kill is not reported as a failure of the seed.
    assert!(!named.stdout.contains("sut/aborted"), "{named:?}");
    let open = &found["inconclusive_groups"][0];
    assert_eq!((&open["seeds"], &open["examples"][0]["seed"]), (&1.into(), &7.into()));
    let reason = open["reason"].as_str().expect("expected a reason");
    assert!(reason.contains("killed by an external signal on every attempt"), "{reason}");
    assert!(
        !tmp.path("out/inflight-0-1").exists(),
        "the crash record should be removed on completion"
    );
}

#[test]
fn signal_stops_sweep_gracefully() {
    for name in ["-TERM", "-INT"] {
        let tmp = sweep_dir(&format!("signal{name}"));
        let child = start(&tmp, "sweep short.toml --seeds 0..100000 --chunk 5 --out out -j 1");
        wait_until("two chunks are complete", || {
            tmp.path("out").is_dir() && complete_chunks(&tmp, "out").len() >= 2
        });
        signal(&child, name);
        let result = CompletedProcess::from_output(
            child.wait_with_output().expect("cannot wait for squall"),
        );
        assert_eq!(result.code, 75, "{result:?}");
        assert!(
            result.stdout.contains("missing") && result.stdout.contains("resume"),
            "{result:?}"
        );
        let partial: Vec<String> = fs::read_dir(tmp.path("out"))
            .expect("cannot read directory")
            .flatten()
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .filter(|name| {
                !name.starts_with("chunk-") && name != "manifest.json" && name != "report.html"
            })
            .collect();
        assert_eq!(partial, Vec::<String>::new(), "no partial files should remain");
        let merged = run(&tmp, "sweep merge out --allow-partial --format json");
        assert_eq!(merged.code, 0, "{merged:?}");
        assert_eq!(summary(&merged)["verdict"], "pass");
        assert_eq!(run(&tmp, "sweep merge out").code, 75);
    }
}

/// Reads the stderr of `child` up to the first line that contains `text`, and returns that line.
fn wait_for_line(child: &mut Child, text: &str) -> String {
    let stderr = BufReader::new(child.stderr.as_mut().expect("stderr is piped"));
    let mut lines = stderr.lines().map(|line| line.expect("stderr is text"));
    lines.find(|line| line.contains(text)).unwrap_or_else(|| panic!("no line has `{text}`"))
}

fn finish(child: Child) -> CompletedProcess {
    CompletedProcess::from_output(child.wait_with_output().expect("cannot wait for squall"))
}

#[test]
fn failure_in_a_large_chunk_of_a_later_scenario_is_shown_and_saved_at_once() {
    for name in ["-INT", "-KILL"] {
        let tmp = sweep_dir(&format!("large-chunk{name}"));
        let line = "sweep short.toml wrong.toml --seeds 0..1000000 --chunk 1000000 -j 1 --out out";
        tmp.write("j.xml", "an earlier pass");
        let mut child = start(&tmp, &format!("{line} --junit j.xml"));
        let traced = wait_for_line(&mut child, "trace  out/traces/wrong-");
        assert!(!tmp.path("j.xml").exists(), "a kill would leave the earlier report");
        signal(&child, name);

        let result = match name {
            "-INT" => finish(child),
            _ => {
                child.wait().expect("cannot wait for squall");
                let mut resumed = start(&tmp, &format!("{line} --junit j.xml"));
                wait_for_line(&mut resumed, "sweep  ");
                signal(&resumed, "-INT");
                finish(resumed)
            }
        };
        assert_eq!(result.code, 100, "{result:?}");

        let trace = traced.split_whitespace().last().expect("the line has a path");
        let junit = fs::read_to_string(tmp.path("j.xml")).expect("cannot read the report");
        assert!(result.stdout.contains(trace) && junit.contains(trace), "{result:?}\n{junit}");
    }
}

#[test]
fn budget_abandons_a_seed_that_hangs() {
    let tmp = sweep_dir("budget-hang");
    let line = "sweep short.toml --seeds 0..3 --chunk 3 --worker-fault hang:1 -j 1";
    let arguments = Vec::from_iter(line.split(' ').chain(["--hang-limit=1h", "--format=json"]));
    let result =
        run_out_of_budget(&tmp, &arguments, |result| summary(result)["abandoned"][0]["seed"] == 1);

    // The seed has neither passed nor failed.
    let stopped = summary(&result);
    assert_eq!((result.code, &stopped["run"]), (0, &1.into()), "{result:?}");
    assert_eq!(stopped["abandoned"], serde_json::json!([{ "scenario": "short", "seed": 1 }]));
    assert_eq!(run(&tmp, "sweep merge out").code, 75);

    let resumed = run(&tmp, &format!("{line} --out out --hang-limit 1s"));
    assert!(resumed.code == 100 && resumed.stdout.contains("sut/hung"), "{resumed:?}");
    assert!(resumed.stdout.contains("1 failed, 2 passed\n"), "{resumed:?}");
}

#[test]
fn hang_that_there_was_no_time_to_confirm_is_not_a_pass() {
    let tmp = sweep_dir("unconfirmed-hang");
    let line = "sweep short.toml --seeds 0..9 --chunk 9 --worker-fault hang:1 --hang-limit 2s -j 1";
    let mut child = start(&tmp, line);
    wait_for_line(&mut child, "a worker died");
    signal(&child, "-TERM");

    // If the signal is so late that the hang has been confirmed, the result is the same.
    let result = finish(child);
    assert!(result.code == 100 && result.stdout.contains("sut/hung in 1 run"), "{result:?}");
}

/// Returns the arguments for a sweep of one seed of `scenario` on a subprocess. The shell runs
/// `prelude` before it starts the adapter.
#[cfg(target_os = "linux")]
fn subprocess_sweep<'a>(tmp: &TestDir, scenario: &'a str, prelude: &str) -> Vec<&'a str> {
    tmp.write("node.sh", format!("{prelude}\nexec {:?}", crate::test_dir::example("primary")));
    let workload = "--set=workload.mix={put=1,get=1}";
    vec!["sweep", scenario, "--seeds=0..1", workload, "--sut=exec:sh node.sh", "--hang-limit=1h"]
}

/// A scenario whose assertion fails as soon as an operation succeeds.
#[cfg(target_os = "linux")]
fn doomed(duration: &str) -> String {
    let assertion = "assert = [{ name = 'doomed', never = 'k:op.ok' }]";
    format!("{assertion}\n{}", crate::sweep::SHORT.replace("500ms", duration))
}

#[test]
#[cfg(target_os = "linux")]
fn violation_survives_an_interruption_of_its_rerun() {
    // A rerun happens in a worker's worker, where this adapter doesn't answer while `hold` exists.
    let tmp = sweep_dir("interrupted-rerun");
    tmp.write("doomed.toml", doomed("500ms"));
    tmp.write("hold", "");
    let prelude = "grandparent=$(cut -d' ' -f4 /proc/$PPID/stat)
        [ -e hold ] && grep -q __worker /proc/$grandparent/cmdline && cat >/dev/null";
    let mut arguments = subprocess_sweep(&tmp, "doomed.toml", prelude);
    arguments.extend(["--out=out", "--resume", "--format=json"]);

    let mut child = spawn(&tmp, &arguments);
    wait_for_line(&mut child, "found  assertion/");
    signal(&child, "-INT");
    let result = finish(child);
    let stopped = summary(&result);
    assert_eq!((result.code, &stopped["run"]), (100, &0.into()), "{result:?}");
    assert_eq!(stopped["abandoned"][0]["seed"], 0);

    // The determinism check is not lost either.
    fs::remove_file(tmp.path("hold")).unwrap();
    let resumed = summary(&tmp.run(&arguments));
    assert!(resumed["fail"] == 1 && resumed["repeated"] == 1, "{resumed}");
    assert!(resumed["abandoned"].is_null(), "{resumed}");
}

#[test]
#[cfg(target_os = "linux")]
fn seed_that_is_abandoned_in_its_middle_keeps_its_violations() {
    let tmp = sweep_dir("abandoned-violations");
    tmp.write(
        "endless.toml",
        doomed("10h") + "events-max = 1_000_000_000\nsteps-max = 1_000_000_000",
    );
    let arguments = subprocess_sweep(&tmp, "endless.toml", "");

    let result = run_out_of_budget(&tmp, &arguments, |result| result.code != 75);
    assert_eq!(result.code, 100, "{result:?}");
    for part in ["assertion/", "abandoned endless seed 0", "0 failed, 0 passed, 1 abandoned"] {
        assert!(result.stdout.contains(part), "{part}: {result:?}");
    }
}

#[test]
fn reports_are_written_before_shrinking_and_updated_after_it() {
    let tmp = sweep_dir("shrink-last");
    let mut child = start(&tmp, "sweep wrong.toml --seeds 17..18 --shrink --out out --junit j.xml");
    let junit = || fs::read_to_string(tmp.path("j.xml")).expect("cannot read the report");

    let stdout = BufReader::new(child.stdout.as_mut().expect("stdout is piped"));
    let mut lines = stdout.lines().map(|line| line.expect("stdout is text"));
    assert!(lines.any(|line| line.contains("FAIL  1 failed")));

    // The sweep goes on meanwhile, and may already have shrunk the failure.
    let early = junit();
    let is_shrunk = tmp.path("out/traces/wrong-17-shrunk.case.toml").exists();
    assert!(early.contains("squall shrink out/traces/") || is_shrunk, "{early}");

    assert_eq!(finish(child).code, 100);
    assert!(junit().contains("squall replay out/traces/wrong-17-shrunk.case.toml"), "{}", junit());
}

#[test]
#[cfg(target_os = "linux")]
fn externally_killed_worker_is_not_a_failure() {
    let tmp = sweep_dir("worker");
    // The first process that a worker starts may only have to describe the system. The second one
    // is a node, so it kills the worker in the middle of the seed.
    let prelude = "grep -q __worker /proc/$PPID/cmdline && ! mkdir first && mkdir second &&
        kill -KILL $PPID";

    let result = tmp.run(&subprocess_sweep(&tmp, "short.toml", prelude));
    assert_eq!(result.code, 0, "{result:?}");
    assert!(result.stdout.contains("0 failed, 1 passed\n"), "{result:?}");
    assert!(result.stderr.contains("a worker died"), "{result:?}");
}

fn run_with_file_size_limit(tmp: &TestDir, blocks: usize, line: &str) -> CompletedProcess {
    let mut limited = Command::new("bash");
    limited.args(["-c", &format!("ulimit -f {blocks}; exec \"$0\" {line}")]);
    limited.arg(env!("CARGO_BIN_EXE_squall")).current_dir(tmp.path(""));
    CompletedProcess::from_output(limited.output().expect("cannot start bash"))
}

#[test]
fn sweep_that_cannot_save_its_results_still_reports_them() {
    let tmp = sweep_dir("unsaved");
    for (name, flags, code, words) in [
        ("wrong", "", 100, "squall run wrong.toml --seed 17"),
        ("wrong", "--junit -", 100, "not enough space to write wrong/chunk-"),
        ("short", "", 75, "a system error has ended the sweep"),
        ("short", "--worker", 75, "0 failed, 1 passed"),
    ] {
        // Leave only one chunk to run, so that no other missing work prevents a pass.
        let line = format!("sweep {name}.toml --seeds 17..18 --out {name}");
        run(&tmp, &line);
        fs::remove_file(tmp.path(&format!("{name}/chunk-000000.jsonl"))).unwrap();

        let result = run_with_file_size_limit(&tmp, 0, &format!("{line} {flags}"));
        assert!(result.code == code && result.stdout.contains(words), "{result:?}");
    }
}

#[test]
fn file_size_limit_leaves_no_torn_chunks() {
    let tmp = sweep_dir("full");
    let whole = run(&tmp, "sweep wrong.toml --seeds 0..40 --chunk 20 --out whole");
    let largest = chunks(&tmp, "whole").iter().map(|(_, bytes)| bytes.len()).max();
    // Choose a file size limit below the largest chunk, whether `ulimit` counts blocks of 512 or
    // 1024 bytes.
    let blocks = largest.expect("the sweep wrote chunks") / 1024 - 1;
    let line = "sweep wrong.toml --seeds 0..40 --chunk 20 --out out";
    let result = run_with_file_size_limit(&tmp, blocks, line);
    assert_eq!(result.code, 100, "{result:?}");
    assert!(result.stderr.contains("not enough space to write out/chunk-"), "{result:?}");
    assert!(result.stderr.contains("rerun with the same --out"), "{result:?}");
    let whole_chunks = chunks(&tmp, "whole");
    for (name, bytes) in complete_chunks(&tmp, "out") {
        assert!(whole_chunks.contains(&(name.clone(), bytes)), "{name} is corrupt");
    }
    assert!(complete_chunks(&tmp, "out").len() < whole_chunks.len());
    let again = run(&tmp, line);
    assert!(!again.stderr.contains("warning"), "a partial record is corrupt: {again:?}");
    assert_eq!(
        (again.code, without_trace_paths(&again.stdout)),
        (100, without_trace_paths(&whole.stdout))
    );
    assert_eq!(chunks(&tmp, "out"), whole_chunks);
}

#[test]
fn closed_stdout_does_not_fail_a_sweep() {
    let tmp = sweep_dir("reader");
    let mut child = start(&tmp, "sweep short.toml --seeds 0..20 --format json");
    drop(child.stdout.take());
    let result =
        CompletedProcess::from_output(child.wait_with_output().expect("cannot wait for squall"));
    assert_eq!(result.code, 0, "{result:?}");
    assert!(!result.stderr.contains("panicked"), "{result:?}");
}

/// A shell script that runs a sweep on a tmpfs of `$1` bytes, enlarges the tmpfs, and runs the
/// sweep again.
#[cfg(target_os = "linux")]
const SMALL_DISK: &str = r#"
mkdir out && mount -t tmpfs -o size="$1" tmpfs out && touch mounted || exit 1
shift
"$0" "$@" >first.out 2>first.err
echo $? >first.code
cp -r out first && mount -o remount,size=64m out || exit 1
"$0" "$@"
code=$?
cp -r out second || exit 1
exit $code
"#;

#[test]
#[cfg(target_os = "linux")]
fn sweep_resumes_after_disk_full() {
    const PAGE: u64 = 4096;

    // The traces of failures would compete with the chunks for the space, so every seed passes.
    let tmp = sweep_dir("enospc");
    let line = "sweep short.toml --seeds 0..80 --chunk 5 -j 1";
    let whole = run(&tmp, &format!("{line} --out whole"));
    let files = fs::read_dir(tmp.path("whole")).expect("cannot read directory").flatten();
    let files = files.filter(|file| file.file_name() != "report.html");
    let sizes = files.map(|file| {
        file.metadata().expect("cannot read file metadata").len().next_multiple_of(PAGE)
    });
    let room = sizes.sum::<u64>() - PAGE;
    let mut small = Command::new("unshare");
    small.args(["--user", "--map-root-user", "--mount", "bash", "-c", SMALL_DISK]);
    small.args([env!("CARGO_BIN_EXE_squall"), &room.to_string()]);
    small.args(format!("{line} --out out").split_whitespace());
    let result = match small.current_dir(tmp.path("")).output() {
        Ok(output) if tmp.path("mounted").exists() => CompletedProcess::from_output(output),
        refused => {
            println!("skipped: cannot mount a private tmpfs here: {refused:?}");
            return;
        }
    };
    let read =
        |name: &str| fs::read_to_string(tmp.path(name)).expect("cannot read the captured output");
    let stderr = read("first.err");
    assert_eq!(read("first.code").trim(), "75", "{stderr}");
    assert!(stderr.contains("not enough space to write out/chunk-"), "{stderr}");
    let whole_chunks = chunks(&tmp, "whole");
    let first = complete_chunks(&tmp, "first");
    assert!(!first.is_empty() && first.len() < whole_chunks.len(), "{} chunks", first.len());
    assert!(first.iter().all(|chunk| whole_chunks.contains(chunk)), "a chunk is corrupt");
    assert_eq!(
        (result.code, without_trace_paths(&result.stdout)),
        (0, without_trace_paths(&whole.stdout)),
        "{result:?}"
    );
    assert_eq!(chunks(&tmp, "second"), whole_chunks);
}

#[test]
fn concurrent_writers_of_one_chunk_are_safe() {
    let tmp = sweep_dir("twins");
    // With a single chunk, both processes must work on the same one.
    let line = "sweep wrong.toml --seeds 0..30 --chunk 30 --shard 1/1";
    let whole = run(&tmp, &format!("{line} --out whole"));

    // If one process is late, it continues from the other's results, which must be safe too.
    let twins = [0, 1].map(|_| start(&tmp, &format!("{line} --out out")));
    for result in twins.map(finish) {
        assert_eq!(
            (result.code, without_trace_paths(&result.stdout)),
            (100, without_trace_paths(&whole.stdout)),
            "{result:?}"
        );
    }
    assert_eq!(chunks(&tmp, "out"), chunks(&tmp, "whole"));
}

#[test]
fn record_that_vanishes_while_the_directory_is_read_is_skipped() {
    let tmp = crate::sweep::sweep_dir("vanished");
    let sweep = "sweep short.toml --seeds 0..2 --verify none --out s --resume";
    assert_eq!(crate::sweep::run(&tmp, sweep).code, 0);

    // Like a file that another shard has just deleted, this link is listed but can't be opened.
    std::os::unix::fs::symlink("gone", tmp.path("s/chunk-000000.partial.jsonl")).unwrap();
    for command in [sweep, "sweep merge s"] {
        let result = crate::sweep::run(&tmp, command);
        assert_eq!(result.code, 0, "{result:?}");
    }
}
