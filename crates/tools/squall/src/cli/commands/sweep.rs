//! The `squall sweep` command, which runs many seeds on a pool of worker processes.
//!
//! A sweep plan divides the seeds into batches, called chunks. The results of each chunk are saved
//! as soon as it completes, so rerunning an interrupted sweep resumes it. A sweep on one machine is
//! simply shard 1 of 1, and uses the same code as a distributed one.
//!
//! If `--budget` ends a chunk early, its partial record is saved too, and a later sweep continues
//! with the chunk's next seed.

mod args;
mod merge;
mod plan;
mod progress;
mod reports;
mod result;
mod store;
mod traces;

use std::path::{Path, PathBuf};
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use squall_sweep::stop_condition::{StopCondition, StopReason};
use squall_sweep::{ChunkRecord, ChunkSpec, RecordSet, Shard, SweepPlan};

pub(crate) use args::{MergeArgs, PlanArgs, SweepArgs};
pub(crate) use merge::merge;
pub(crate) use plan::write as plan;

use crate::cli::context::Context;
use crate::cli::execution::chunks;
use crate::cli::execution::signals::Signals;
use crate::cli::exit;
use crate::cli::input::find;
use crate::cli::printing::format;
use crate::cli::printing::output::{self, Color, CommandError, Format, Style};
use crate::cli::storage::saved_runs;
use args::ShardArg;
use progress::SweepProgress;
use squall_sweep::workers::{CrashRecord, PoolEvent, WorkerPool};
use store::ResultsDir;

/// How long workers may keep running their current batch of seeds after SIGINT or SIGTERM, before
/// they are killed.
const GRACE: Duration = Duration::from_secs(2);

/// The interval between progress updates and deadline checks.
const TICK: Duration = Duration::from_millis(100);

/// Runs `squall sweep` and returns its exit code.
pub(crate) fn sweep(args: &SweepArgs, context: &Context) -> Result<u8, CommandError> {
    let signals = Signals::listen().map_err(CommandError::environment)?;
    let (plan, description) = load_plan(args, context)?;
    let shard = shard(args)?;
    if shard.count() > 1 && args.plan.is_none() && args.what.has_random_seed() {
        return Err(CommandError::bad_input(
            "a sharded sweep needs the same seeds in every shard; pass --seed, --seeds A..B or \
             --plan",
        ));
    }
    args.reports.prepare_outputs(args.out.as_deref(), &input_files(args))?;

    let jobs = jobs(args);
    if args.result.format == Format::Json {
        output::print_result(&result::start_json_line(&plan, shard, jobs))?;
    }
    let shown_jobs = args.detail.verbose.then_some(jobs);
    output::eprint_line(&banner(&plan, &description, shard, shown_jobs, context.color));

    let sink = RecordSink::open(args, &plan)?;
    let mut set = load_earlier_results(args, &sink, &plan, shard)?;
    let mut stop = StopCondition::new(args.signatures_max(), shard.chunks(&plan), &set);

    let pool = WorkerPool::start(
        context.workers(),
        &plan,
        sink.crash_record(shard),
        stop.missing_chunks(&set),
        set.partial_runs().clone(),
        jobs,
        args.budget,
    );
    let completion = run(args, context.color, &sink, pool, &mut set, &mut stop, &signals);

    // If a program changed during the sweep, the results may come from either version.
    if let Err(changed) = plan::check_same_programs(&plan) {
        sink.discard(&shard.chunks(&plan))?;
        return Err(changed);
    }

    // A setup error ends the sweep, but the user must still see the findings of earlier runs.
    if let Err(error) = completion {
        if error.code == exit::BAD_INPUT
            && stop.completed_chunks(&set).any(|chunk| !chunk.runs.is_empty())
        {
            result::finish_sweep(args, context, &sink, &set, &stop, &signals)?;
        }
        return Err(error);
    }
    result::finish_sweep(args, context, &sink, &set, &stop, &signals)
}

/// Reads the `--plan` file, or else creates a plan. Also returns a one-line description.
fn load_plan(args: &SweepArgs, context: &Context) -> Result<(SweepPlan, String), CommandError> {
    let Some(path) = &args.plan else {
        let new = plan::plan(&args.what, context)?;
        let description = new.describe();
        return Ok((new.plan, description));
    };

    let plan = store::read_plan_file(path)?;
    check_same_build(&plan, context)?;
    plan::check_same_programs(&plan)?;

    let description = format!("plan {}, {} runs", plan.plan, plan.run_count());
    Ok((plan, description))
}

/// Returns the files that a report must not overwrite.
fn input_files(args: &SweepArgs) -> Vec<PathBuf> {
    let mut inputs = args.what.input_files();
    inputs.extend(args.plan.clone());
    inputs.extend(args.out.iter().map(|directory| directory.join(store::PLAN_FILE)));
    inputs
}

/// Returns the saved results that the sweep resumes from.
fn load_earlier_results<'a>(
    args: &SweepArgs,
    sink: &RecordSink,
    plan: &'a SweepPlan,
    shard: Shard,
) -> Result<RecordSet<'a>, CommandError> {
    let mut set = RecordSet::new(plan);

    // The plan identifies a separate program, but not the files that the program loads.
    if plan.tests_external_program() && !args.resume {
        let discarded = sink.discard(&shard.chunks(plan))?;
        if discarded > 0 {
            let chunks = format::format_count(discarded, "saved chunk", "saved chunks");
            output::eprint_line(&format!(
                "   rerun  discarded {chunks}; to reuse results for a separate program, pass --resume"
            ));
        }
    }

    sink.load(&mut set)?;
    Ok(set)
}

/// Checks that a sweep plan was created by this build of Squall, with the same options for the
/// system under test. Otherwise, the same seeds could produce different runs.
fn check_same_build(plan: &SweepPlan, context: &Context) -> Result<(), CommandError> {
    let build = plan::build_id()?;
    if plan.build != build {
        return Err(CommandError::bad_input(format!(
            "the plan was created by build {} of squall {}, but this binary is build {build}; use \
             the same binary for planning and for every shard",
            plan.build, plan.squall
        )));
    }

    for planned in &plan.scenarios {
        chunks::check_same_options(planned, &find::planned_scenario(planned, plan, context)?)?;
    }
    find::planned_scenario(&plan.canary, plan, context)?;
    Ok(())
}

/// Determines which shard (share of the sweep's seeds) this process runs, based on the flags or
/// environment variables.
fn shard(args: &SweepArgs) -> Result<Shard, CommandError> {
    let env = |name: &str| std::env::var(name).ok();
    let detect = |shards| squall_sweep::environment::detect_shard(&env, shards);

    match args.shard {
        Some(ShardArg::Auto(shards)) => match detect(shards) {
            Ok(Some(detected)) => {
                output::eprint_line(&format!("   shard  {detected}"));
                Ok(detected.shard)
            }
            Ok(None) => Err(CommandError::bad_input(
                "--shard auto: no supported job scheduler or CI system was detected; use \
                     --shard M/N",
            )),
            Err(problem) => Err(CommandError::bad_input(format!("--shard auto: {problem}"))),
        },
        Some(ShardArg::Explicit(shard)) => Ok(shard),
        None => {
            // Never shard implicitly: a wrong guess would skip seeds without anyone noticing.
            let is_alone =
                detect(None).is_ok_and(|found| found.is_none_or(|found| found.shard.count() == 1));
            if !is_alone {
                output::eprint_line(
                    "warning: this looks like one of several parallel jobs, and each will \
                         run every seed; pass --shard auto to divide the seeds between them",
                );
            }
            Ok(Shard::UNSHARDED)
        }
    }
}

/// Returns the number of worker processes to start. Uses `--jobs` if given, then the Slurm CPU
/// allocation, then the machine's CPU count.
fn jobs(args: &SweepArgs) -> usize {
    let env = |name: &str| std::env::var(name).ok();
    let here = || std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    args.jobs
        .or_else(|| squall_sweep::environment::allocated_cpus(&env))
        .unwrap_or_else(here)
        .max(1)
}

/// Describes the sweep. The number of `jobs` is only given in verbose output.
fn banner(
    plan: &SweepPlan,
    words: &str,
    shard: Shard,
    jobs: Option<usize>,
    color: Color,
) -> String {
    let share = if shard == Shard::UNSHARDED { String::new() } else { format!("  shard {shard}") };
    let mut about = format!("{words}{share}  {} {}", plan.system, plan.system_version);
    if let Some(jobs) = jobs {
        let jobs = format::format_count(jobs as u64, "job", "jobs");
        about += &format!("  {jobs}  squall {}", plan.squall);
    }

    let label = output::label("sweep", Style::Plain, color.on_stderr());
    format!("{label}  {}", format::wrap_after_label(&about))
}

/// The destination for the results of each completed chunk (batch of seeds).
enum RecordSink {
    /// A results directory.
    Store(ResultsDir),
    /// Standard output (`--out -`).
    Stdout,
}

impl RecordSink {
    fn open(args: &SweepArgs, plan: &SweepPlan) -> Result<Self, CommandError> {
        if args.out.as_deref() == Some(Path::new("-")) {
            if args.result.format == Format::Json {
                return Err(CommandError::bad_input(
                    "cannot combine --out - with --format json, because both write to stdout",
                ));
            }
            return Ok(RecordSink::Stdout);
        }

        let directory = args.out.clone().unwrap_or_else(|| ResultsDir::default_directory(plan));
        ResultsDir::open(&directory, plan).map(RecordSink::Store)
    }

    /// Loads the results saved by earlier runs of the same sweep, so that it can resume.
    fn load(&self, set: &mut RecordSet<'_>) -> Result<(), CommandError> {
        let RecordSink::Store(store) = self else { return Ok(()) };
        store::load(store.directory(), set)?;

        for refused in set.rejected_records() {
            if let squall_sweep::record_set::RecordError::OtherPlan(_) = refused.reason {
                return Err(CommandError::bad_input(format!(
                    "{refused}; delete it or choose a different --out directory"
                )));
            }
            output::eprint_line(&format!("warning: {refused}; the chunk will be rerun"));
        }
        Ok(())
    }

    /// Deletes the saved results of `chunks`, and returns how many there were.
    fn discard(&self, chunks: &[u64]) -> Result<u64, CommandError> {
        match self {
            RecordSink::Store(store) => store.discard(chunks),
            RecordSink::Stdout => Ok(0),
        }
    }

    fn put(&self, record: &ChunkRecord, plan: &SweepPlan) -> Result<(), CommandError> {
        match self {
            RecordSink::Store(store) => store.put(record, plan),
            RecordSink::Stdout => saved_runs::write_atomically(Path::new("-"), |out| {
                out.write_all(record.to_json_lines().as_bytes())
            }),
        }
    }

    fn crash_record(&self, shard: Shard) -> CrashRecord {
        match self {
            RecordSink::Store(store) => CrashRecord::open(store.directory(), shard),
            RecordSink::Stdout => CrashRecord::in_memory(),
        }
    }
}

/// Runs the sweep's main loop until all workers have exited. Saves results as they arrive, and
/// stops the workers on a signal or when the failure limit is reached.
fn run(
    args: &SweepArgs,
    color: Color,
    sink: &RecordSink,
    pool: WorkerPool,
    set: &mut RecordSet<'_>,
    stop: &mut StopCondition,
    signals: &Signals,
) -> Result<(), CommandError> {
    let plan = set.plan();
    let (total, found) = stop.run_counts(plan, set);
    let mut progress = SweepProgress::begin(args.progress, color, (total, found));
    if found > 0 {
        progress.println(&format!(" resumed  {found} of {total} runs were already complete"));
    }
    stop.completed_chunks(set).for_each(|record| progress.count_resumed_failures(&record));

    let resumed: Vec<_> = stop.completed_chunks(set).filter(|part| plan.is_partial(part)).collect();
    let mut signaled = None;
    let mut broken = None;
    loop {
        match pool.events.recv_timeout(TICK) {
            // After the first error, discard all further records.
            Ok(PoolEvent::Results(_)) if broken.is_some() => {}
            Ok(PoolEvent::Results(new_runs)) => {
                let record = extend_record(&resumed, &new_runs);
                match sink.put(&record, plan) {
                    Ok(()) if record.footer.provisional => set.insert(record),
                    Ok(()) => {
                        pool.mark_saved(record.footer.chunk);
                        set.insert(record);
                        show_runs(&new_runs, args, plan, &mut progress)?;
                    }
                    Err(error) => broken = Some(error),
                }
            }
            Ok(PoolEvent::Died { chunk, cause }) => {
                progress.println(&format!(
                    "warning: a worker died in chunk {chunk}; rerunning its seeds one at a time\n  \
                     cause: {cause}"
                ));
            }
            Ok(PoolEvent::Error(error)) => {
                let is_invalid = error.kind() == std::io::ErrorKind::InvalidInput;
                let code = if is_invalid { exit::BAD_INPUT } else { exit::ENVIRONMENT };
                broken.get_or_insert(CommandError::new(code, error));
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break,
        }

        progress.tick(&pool.activity());
        if stop.failure_limit_reached(set) || broken.is_some() {
            pool.kill();
        } else if signals.received() {
            stop.request_stop(StopReason::Signal);
            pool.stop_starting_chunks();
            if signaled.is_none() {
                progress.on_signal(&pool.activity());
            }
            if signaled.get_or_insert_with(Instant::now).elapsed() > GRACE {
                pool.kill();
            }
        }
    }

    if pool.is_out_of_time() {
        stop.request_stop(StopReason::Budget);
    }

    let used = pool.join();
    let (runs, wall) = progress.end();
    if args.detail.verbose {
        result::print_speed(runs, wall, &used);
    }

    broken.map_or(Ok(()), Err)
}

/// Returns a chunk's record so far: the part that was `resumed`, if any, followed by `new_runs`.
fn extend_record(resumed: &[ChunkRecord], new_runs: &ChunkRecord) -> ChunkRecord {
    let earlier = resumed.iter().find(|part| part.footer.chunk == new_runs.footer.chunk);
    let Some(mut record) = earlier.cloned() else { return new_runs.clone() };
    record.append(new_runs.clone());
    record
}

/// Adds runs to the progress display, and shows their failures.
fn show_runs(
    runs: &ChunkRecord,
    args: &SweepArgs,
    plan: &SweepPlan,
    progress: &mut SweepProgress,
) -> Result<(), CommandError> {
    if runs.footer.chunk < plan.basic_tests() {
        progress.on_basic_test(runs);
    }

    let is_canary = plan.chunk_spec(runs.footer.chunk) == Some(ChunkSpec::Canary);
    progress.on_chunk_complete(runs, is_canary);
    result::print_findings_json(args, plan, runs)
}
