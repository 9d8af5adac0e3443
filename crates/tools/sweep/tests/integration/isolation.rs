//! Tests of rerunning seeds in separate processes after a worker dies. They check when a seed is
//! blamed for the crash, and which in-flight work is recorded on disk.

// The determinism lints don't apply here, because these tests start real processes.
#![allow(clippy::disallowed_types, clippy::disallowed_methods)]

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use squall_sweep::record::RunTotals;
use squall_sweep::workers::protocol::Reply;
use squall_sweep::workers::{CrashRecord, PoolEvent, WorkerLauncher, WorkerPool};
use squall_sweep::{
    ChunkRecord, ManifestScenario, RecordSet, RunId, Seeds, Shard, SweepManifest, VerifyPolicy,
};
use squall_trace::BuildInfo;

/// A shell script that acts as a worker and replies with canned results from the directory `$0`. If
/// a `dies-SEED-*` file exists for a seed, the script deletes that file and aborts instead. For each
/// seed, it adds a line with the sweep's crash record to the file `seen`.
const WORKER: &str = r#"
read -r manifest
while read -r request; do
    from=${request#*\"from\":}
    from=${from%%,*}
    echo "$from $(cat "$0/inflight-0-1")" >> "$0/seen"
    cat "$0/started-$from"
    for file in "$0/dies-$from-"*; do
        if [ -e "$file" ]; then rm "$file"; kill -ABRT $$; fi
    done
    cat "$0/record-$from"
done
"#;

thread_local! {
    /// The directory that this test's fake workers read.
    static DIRECTORY: RefCell<PathBuf> = RefCell::default();
}

const PROGRAM: WorkerLauncher = WorkerLauncher { command: worker, hang_limit: Duration::MAX };

fn worker() -> io::Result<Command> {
    let mut command = Command::new("sh");
    DIRECTORY.with_borrow(|directory| command.args(["-c", WORKER]).arg(directory));
    Ok(command)
}

/// Builds a manifest with three seeds in one chunk.
fn manifest() -> SweepManifest {
    let scenario = squall_scenario::parse_scenario("calm", "about = 'calm'", &[])
        .expect("the scenario is valid");
    let planned = ManifestScenario::new("calm", &scenario);
    let word = || "test".to_owned();
    let version = BuildInfo { squall: word(), system: word(), ..BuildInfo::default() };
    let program = squall_sweep::BinaryInfo { command: word(), version, build: word() };
    let seeds = Seeds::Range { first: 0, end: 3 };
    SweepManifest::new(&program, vec![planned], &[], seeds, Some(3), VerifyPolicy::None)
        .expect("the manifest is valid")
}

/// Runs a chunk in which the worker for seed 1 dies `deaths` times. Returns the chunk's record, and
/// the file `seen`.
fn run_chunk(deaths: usize) -> (ChunkRecord, String) {
    let temporary = tempfile::tempdir().expect("cannot create directory");
    let directory = temporary.path();
    DIRECTORY.set(directory.to_owned());
    let write = |name: &str, text: &str| fs::write(directory.join(name), text).expect("written");
    (0..deaths).for_each(|death| write(&format!("dies-1-{death}"), ""));
    let manifest = manifest();
    for seed in 0..3 {
        let mut record = ChunkRecord::new(&manifest.id, 0, "calm", seed);
        record.push_run(RunTotals { seed, ..RunTotals::default() });
        let run = RunId { scenario: "calm".to_owned(), seed };
        write(&format!("started-{seed}"), &Reply::Started(run).to_line());
        write(&format!("record-{seed}"), &Reply::Record(record.to_json_lines()).to_line());
    }
    let crash_record = CrashRecord::open(directory, Shard::UNSHARDED);
    let mut pool = WorkerPool::new(PROGRAM, &RecordSet::new(&manifest), &[0], crash_record, 1);

    let mut record = manifest.empty_record(0, 0);
    while !pool.is_finished() {
        pool.dispatch().expect("cannot start a worker");
        let event = pool.next_event(Duration::from_secs(60)).expect("a worker has failed");
        if let Some(PoolEvent::Results(results)) = event {
            record.continue_with(*results);
        }
    }

    assert_eq!(read(&directory.join("inflight-0-1")), "", "the chunk is no longer in flight");
    (record, read(&directory.join("seen")))
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

#[test]
fn seed_fails_only_after_two_crashes_of_its_own_process() {
    // The first death is that of a worker which has run other seeds too.
    for (deaths, failed) in [(2, 0), (3, 1)] {
        let (record, _) = run_chunk(deaths);
        let counts = (record.footer.run, record.footer.pass);
        assert_eq!(counts, (3, 3 - failed), "{deaths} deaths");
        let found = record.runs.iter().map(|run| (run.run_id().seed, &*run.violations[0].sig));
        assert!(found.eq((0..failed).map(|_| (1, "sut/aborted"))), "{:?}", record.runs);
    }
}

#[test]
fn crash_record_contains_only_the_running_seed() {
    let (_, seen) = run_chunk(2);
    let expected = [
        r#"0 {"0":1}"#,
        r#"1 {"0":1}"#,
        r#"1 {"0":1,"0/1":1}"#,
        r#"1 {"0":1,"0/1":1}"#,
        r#"2 {"0":1,"0/2":1}"#,
    ];
    assert_eq!(Vec::from_iter(seen.lines()), expected);
}
