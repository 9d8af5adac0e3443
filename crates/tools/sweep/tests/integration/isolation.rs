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
use squall_sweep::workers::isolate::{self, IsolationContext};
use squall_sweep::workers::protocol::{Reply, RunName};
use squall_sweep::workers::{CrashRecord, WorkerLauncher};
use squall_sweep::{ChunkRecord, PlannedScenario, Seeds, Shard, SweepPlan, VerifyPolicy};
use squall_trace::BuildInfo;

/// A shell script that acts as a worker and replies with canned results from the directory `$0`. If
/// a `dies-SEED-*` file exists for a seed, the script deletes that file and aborts instead.
const WORKER: &str = r#"
read -r plan
while read -r request; do
    from=${request#*\"from\":}
    from=${from%%,*}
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

/// Builds a plan with three seeds in one chunk.
fn plan() -> SweepPlan {
    let scenario = squall_scenario::parse_scenario("calm", "about = 'calm'", &[])
        .expect("the scenario is valid");
    let planned = PlannedScenario::new("calm", &scenario);
    let word = || "test".to_owned();
    let version = BuildInfo { squall: word(), system: word(), ..BuildInfo::default() };
    let program = squall_sweep::BinaryInfo { command: word(), version, build: word() };
    let seeds = Seeds::Range { first: 0, end: 3 };
    SweepPlan::new(
        &program,
        vec![planned.clone()],
        &[],
        seeds,
        Some(3),
        VerifyPolicy::None,
        planned,
    )
    .expect("the plan is valid")
}

/// Runs each seed of the chunk in its own process. The worker for seed 1 dies `deaths` times. As
/// each seed starts, `watch` receives the contents of the file that tracks in-flight work.
fn run_isolated(deaths: usize, watch: &mut dyn FnMut(u64, String)) -> ChunkRecord {
    let temporary = tempfile::tempdir().expect("cannot create directory");
    let directory = temporary.path();
    DIRECTORY.set(directory.to_owned());
    let write = |name: &str, text: &str| fs::write(directory.join(name), text).expect("written");
    (0..deaths).for_each(|death| write(&format!("dies-1-{death}"), ""));
    let plan = plan();
    for seed in 0..3 {
        let mut record = ChunkRecord::new(&plan.plan, 0, "calm", seed);
        record.push_run(RunTotals { seed, ..RunTotals::default() });
        let run = RunName { scenario: "steady".to_owned(), seed };
        write(&format!("started-{seed}"), &Reply::Started(run).to_line());
        write(&format!("record-{seed}"), &Reply::Record(record.to_json_lines()).to_line());
    }
    let crash_record = CrashRecord::open(directory, Shard::UNSHARDED);
    let context = IsolationContext {
        journal: &crash_record,
        completed_seeds: 0,
        stopped: &|| false,
        is_out_of_time: &|_| false,
    };
    let file = directory.join("inflight-0-1");
    let mut on_seed_started = |seed, _| watch(seed, read(&file));
    let record = isolate::run_seeds_in_isolation(PROGRAM, &plan, 0, &context, &mut on_seed_started);
    assert_eq!(read(&file), "", "completed seeds should be removed from the crash record");
    record.expect("cannot start a worker").expect("the sweep is never canceled")
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

#[test]
fn seed_fails_only_after_two_crashes() {
    for (deaths, failed) in [(1, 0), (2, 1)] {
        let record = run_isolated(deaths, &mut |_, _| {});
        let counts = (record.footer.run, record.footer.pass);
        assert_eq!(counts, (3, 3 - failed), "{deaths} deaths");
        let found = record.runs.iter().map(|run| (run.run_id().seed, &*run.findings[0].sig));
        assert!(found.eq((0..failed).map(|_| (1, "sut/aborted"))), "{:?}", record.runs);
    }
}

#[test]
fn crash_record_contains_only_the_running_seed() {
    let mut seen = Vec::new();
    run_isolated(1, &mut |seed, crash_record| seen.push((seed, crash_record)));
    let entry = |seed: u64| (seed, format!("{{\"0/{seed}\":1}}"));
    assert_eq!(seen, [0, 1, 1, 2].map(entry));
}
