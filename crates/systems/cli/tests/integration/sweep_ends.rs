//! Tests of interrupted sweeps. After a kill, a signal or a full disk, the saved chunks must be
//! intact and the same command must resume the sweep.

use std::fs;
use std::process::{Child, Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use crate::sweep::{chunks, place, run, summary};
use crate::test_dir::{CompletedProcess, TestDir, kill_command};

/// The default number of times to kill the sweep. Override it with `SQUALL_KILLS`.
const KILLS: u64 = 5;

const WHAT: &str = "wrong.toml short.toml --seeds 0..40 --chunk 3 --max-fail 0 -j 2";

/// Seeds per scenario for each kill, chosen so that the sweep doesn't finish too early.
const SEEDS_PER_KILL: u64 = 20;

fn start(place: &TestDir, line: &str) -> Child {
    let mut command = place.squall(&line.split_whitespace().collect::<Vec<_>>());
    command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("cannot start squall")
}

/// Sends a signal such as `-TERM` to a child process.
fn signal(child: &Child, name: &str) {
    let status = kill_command().args([name, &child.id().to_string()]).status();
    assert!(status.expect("cannot run kill").success());
}

/// Waits until `directory` contains at least `count` chunks.
fn until_chunks(place: &TestDir, directory: &str, count: usize) {
    for _ in 0..2000 {
        if place.path(directory).is_dir() && chunks(place, directory).len() >= count {
            return;
        }
        sleep(Duration::from_millis(10));
    }
    panic!("{count} chunks did not appear in {directory}");
}

#[test]
fn a_sweep_that_is_killed_again_and_again_comes_to_the_same_result() {
    let place = place("killed");
    let kills = std::env::var("SQUALL_KILLS").ok().and_then(|text| text.parse().ok());
    let kills: u64 = kills.unwrap_or(KILLS);
    let seeds = kills * SEEDS_PER_KILL;
    let what = format!("wrong.toml short.toml --seeds 0..{seeds} --chunk 3 --max-fail 0 -j 2");
    let whole = run(&place, &format!("sweep {what} --out whole"));
    assert_eq!(whole.code, 100, "{whole:?}");
    let (mut resumed, mut early) = (0, 0);
    // Kill at pseudorandom times that differ between test runs.
    let mut luck = u64::from(std::process::id());
    for _ in 0..kills {
        luck = luck.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        let mut child = start(&place, &format!("sweep {what} --out out"));
        sleep(Duration::from_millis(20 + (luck >> 33) % 400));
        early += u64::from(child.try_wait().expect("cannot poll the child").is_none());
        let _ = child.kill();
        let _ = child.wait();
        let stored = if place.path("out").is_dir() { chunks(&place, "out").len() } else { 0 };
        assert!(stored >= resumed, "a chunk was lost: {stored} remain of {resumed}");
        resumed = stored;
    }
    assert!(early > kills / 2, "only {early} of {kills} sweeps were still running when killed");
    let last = run(&place, &format!("sweep {what} --out out"));
    assert_eq!((last.code, &last.stdout), (100, &whole.stdout), "{last:?}");
    assert_eq!(chunks(&place, "out"), chunks(&place, "whole"));
}

#[test]
fn a_chunk_that_ends_everything_is_run_one_seed_at_a_time_and_a_seed_that_does_is_left_open() {
    let place = place("inflight");
    let whole = run(&place, &format!("sweep {WHAT} --out whole"));
    // Fake the crash record of earlier attempts that died in chunk 2, and later in seed 7.
    let line = format!("sweep {WHAT} --out out");
    let plan = run(
        &place,
        &format!(
            "plan {} --out plan.json",
            WHAT.split(" --max").next().expect("split yields at least one part")
        ),
    );
    assert_eq!(plan.code, 0, "{plan:?}");
    fs::create_dir(place.path("out")).expect("cannot create directory");
    place.write("out/inflight-0-1", "{\"2\":2}");
    let alone = run(&place, &line);
    assert!(alone.stderr.contains("a worker died in chunk 2"), "{alone:?}");
    assert_eq!((alone.code, &alone.stdout), (100, &whole.stdout));
    assert_eq!(chunks(&place, "out"), chunks(&place, "whole"));
    fs::remove_file(place.path("out/chunk-000002.jsonl")).expect("cannot remove the chunk");
    place.write("out/inflight-0-1", "{\"2\":7,\"2/7\":5}");
    let named = run(&place, &format!("{line} --format json"));
    let found = summary(&named);
    // An external kill is not reported as a failure of the seed.
    assert!(!named.stdout.contains("sut/aborted"), "{named:?}");
    let open = &found["unknowns"][0];
    assert_eq!((&open["seeds"], &open["examples"][0]["seed"]), (&1.into(), &7.into()));
    let reason = open["reason"].as_str().expect("expected a reason");
    assert!(reason.contains("killed externally on every attempt"), "{reason}");
    assert!(
        !place.path("out/inflight-0-1").exists(),
        "the crash record should be removed on completion"
    );
}

#[test]
fn a_signal_ends_a_sweep_in_good_order() {
    for name in ["-TERM", "-INT"] {
        let place = place(&format!("signal{name}"));
        let child = start(&place, "sweep short.toml --seeds 0..100000 --chunk 5 --out out");
        until_chunks(&place, "out", 2);
        signal(&child, name);
        let ran = CompletedProcess::of(child.wait_with_output().expect("cannot wait for squall"));
        assert_eq!(ran.code, 75, "{ran:?}");
        assert!(ran.stdout.contains("missing") && ran.stdout.contains("finish"), "{ran:?}");
        let partial: Vec<String> = fs::read_dir(place.path("out"))
            .expect("cannot read directory")
            .flatten()
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .filter(|name| {
                !name.starts_with("chunk-") && name != "plan.json" && name != "report.html"
            })
            .collect();
        assert_eq!(partial, Vec::<String>::new(), "no partial files should remain");
        let merged = run(&place, "merge out --allow-partial --format json");
        assert_eq!(merged.code, 0, "{merged:?}");
        assert_eq!(summary(&merged)["conclusion"], "pass");
        assert_eq!(run(&place, "merge out").code, 75);
        assert_eq!(run(&place, "status out").code, 75);
    }
}

/// Returns the PID of any child of the process `parent`.
#[cfg(target_os = "linux")]
fn child_of(parent: &str) -> Option<String> {
    let line = format!("\nPPid:\t{parent}\n");
    let mut processes = std::fs::read_dir("/proc").expect("cannot read /proc").flatten();
    let child = processes.find(|process| {
        std::fs::read_to_string(process.path().join("status"))
            .is_ok_and(|text| text.contains(&line))
    });
    child?.file_name().into_string().ok()
}

#[test]
#[cfg(target_os = "linux")]
fn a_worker_that_somebody_kills_is_no_finding() {
    let place = place("worker");
    let child = start(&place, "sweep short.toml --seeds 0..300 --chunk 50 --out out -j 1");
    let parent = child.id().to_string();
    let mut killed = false;
    for _ in 0..1000 {
        if let Some(pid) = child_of(&parent) {
            sleep(Duration::from_millis(30));
            killed = kill_command().args(["-KILL", &pid]).status().is_ok_and(|s| s.success());
            break;
        }
        sleep(Duration::from_millis(5));
    }
    assert!(killed, "found no worker to kill");
    let ran = CompletedProcess::of(child.wait_with_output().expect("cannot wait for squall"));
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(ran.stdout.contains("300 of 300 runs: 300 passed"), "{ran:?}");
    assert!(ran.stderr.contains("a worker died"), "{ran:?}");
}

#[test]
fn a_full_disk_is_said_and_leaves_nothing_torn() {
    let place = place("full");
    let whole = run(&place, "sweep wrong.toml --seeds 0..40 --chunk 20 --max-fail 0 --out whole");
    let largest = chunks(&place, "whole").iter().map(|(_, bytes)| bytes.len()).max();
    // Choose a file size limit below the largest chunk, whether `ulimit` counts blocks of 512 or
    // 1024 bytes.
    let blocks = largest.expect("the sweep wrote chunks") / 1024 - 1;
    let line = "sweep wrong.toml --seeds 0..40 --chunk 20 --max-fail 0 --out out";
    let mut limited = Command::new("bash");
    limited.args(["-c", &format!("ulimit -f {blocks}; exec \"$0\" {line}")]);
    limited.arg(env!("CARGO_BIN_EXE_squall")).current_dir(place.path(""));
    let ran = CompletedProcess::of(limited.output().expect("cannot start bash"));
    assert_eq!(ran.code, 75, "{ran:?}");
    assert!(ran.stderr.contains("not enough space to write out/chunk-"), "{ran:?}");
    assert!(ran.stderr.contains("rerun with the same --out"), "{ran:?}");
    let whole_chunks = chunks(&place, "whole");
    for (name, bytes) in chunks(&place, "out") {
        assert!(whole_chunks.contains(&(name.clone(), bytes)), "{name} is corrupt");
    }
    assert!(chunks(&place, "out").len() < whole_chunks.len());
    let again = run(&place, line);
    assert_eq!((again.code, &again.stdout), (100, &whole.stdout));
    assert_eq!(chunks(&place, "out"), whole_chunks);
}

#[test]
fn a_reader_that_goes_away_is_no_error_of_a_sweep() {
    let place = place("reader");
    let mut child = start(&place, "sweep short.toml --seeds 0..20 --format json");
    drop(child.stdout.take());
    let ran = CompletedProcess::of(child.wait_with_output().expect("cannot wait for squall"));
    assert_eq!(ran.code, 0, "{ran:?}");
    assert!(!ran.stderr.contains("panicked"), "{ran:?}");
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
fn a_file_system_without_room_is_said_and_the_sweep_goes_on_when_there_is_room() {
    const PAGE: u64 = 4096;
    let place = place("enospc");
    let line = "sweep wrong.toml --seeds 0..40 --chunk 5 --max-fail 0";
    let whole = run(&place, &format!("{line} --out whole"));
    let files = fs::read_dir(place.path("whole")).expect("cannot read directory").flatten();
    let files = files.filter(|file| file.file_name() != "report.html");
    let sizes = files.map(|file| {
        file.metadata().expect("cannot read file metadata").len().next_multiple_of(PAGE)
    });
    let room = sizes.sum::<u64>() - PAGE;
    let mut small = Command::new("unshare");
    small.args(["--user", "--map-root-user", "--mount", "bash", "-c", SMALL_DISK]);
    small.args([env!("CARGO_BIN_EXE_squall"), &room.to_string()]);
    small.args(format!("{line} --out out").split_whitespace());
    let ran = match small.current_dir(place.path("")).output() {
        Ok(output) if place.path("mounted").exists() => CompletedProcess::of(output),
        refused => {
            println!("skipped: cannot mount a private tmpfs here: {refused:?}");
            return;
        }
    };
    let read =
        |name: &str| fs::read_to_string(place.path(name)).expect("cannot read the captured output");
    let said = read("first.err");
    assert_eq!(read("first.code").trim(), "75", "{said}");
    assert!(said.contains("not enough space to write out/chunk-"), "{said}");
    let whole_chunks = chunks(&place, "whole");
    let first = chunks(&place, "first");
    assert!(!first.is_empty() && first.len() < whole_chunks.len(), "{} chunks", first.len());
    assert!(first.iter().all(|chunk| whole_chunks.contains(chunk)), "a chunk is corrupt");
    assert_eq!((ran.code, &ran.stdout), (100, &whole.stdout), "{ran:?}");
    assert_eq!(chunks(&place, "second"), whole_chunks);
}

#[test]
#[cfg(unix)]
fn two_that_write_the_same_chunk_at_once_do_no_harm() {
    use std::os::unix::fs::MetadataExt;
    let place = place("twins");
    // With a single chunk, both processes must work on the same one.
    let line = "sweep wrong.toml --seeds 0..60 --chunk 60 --max-fail 0 --shard 1/1";
    let whole = run(&place, &format!("{line} --out whole"));
    let number_of = |path: &str| fs::metadata(place.path(path)).ok().map(|file| file.ino());
    // Observing the file between the two renames depends on timing, so allow five attempts.
    let twice = (0..5).any(|attempt| {
        let out = format!("out-{attempt}");
        let twins = [0, 1].map(|_| start(&place, &format!("{line} --out {out}")));
        let chunk = format!("{out}/chunk-000000.jsonl");
        let mut first = None;
        for _ in 0..20_000 {
            first = number_of(&chunk);
            if first.is_some() {
                break;
            }
            sleep(Duration::from_millis(1));
        }
        for twin in twins {
            let ran =
                CompletedProcess::of(twin.wait_with_output().expect("cannot wait for squall"));
            assert_eq!((ran.code, &ran.stdout), (100, &whole.stdout), "{ran:?}");
        }
        assert_eq!(chunks(&place, &out), chunks(&place, "whole"));
        first != number_of(&chunk)
    });
    assert!(twice, "the chunk was never written twice");
}
