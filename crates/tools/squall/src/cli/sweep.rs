//! The `squall sweep` command, which runs many seeds on a pool of worker processes.
//!
//! A plan divides the seeds into chunks. Each chunk's record is saved as soon as it completes, so
//! rerunning an interrupted sweep resumes it. A sweep on one machine is simply shard 1 of 1, and
//! uses the same code as a distributed one.

mod args;
mod merge;
mod plan;
mod progress;
mod reports;
mod result;
mod signals;
mod store;
mod traces;
mod worker;
mod worker_fault;

use std::path::Path;
use std::sync::mpsc::RecvTimeoutError;
use std::time::{Duration, Instant};

use squall_sweep::stop_condition::{Reason, StopCondition};
use squall_sweep::{ChunkRecord, RecordSet, Shard, SweepPlan, Work};

pub(crate) use args::{MergeArgs, PlanArgs, StatusArgs, SweepArgs};
pub(crate) use merge::{merge, status};
pub(crate) use plan::write as plan;
pub(crate) use signals::Signals;
pub(crate) use worker::worker;

use crate::cli::output::{self, Color, CommandError, Format, Style};
use crate::cli::words;
use crate::cli::{exit, program};
use args::ShardArg;
use progress::Progress;
use squall_sweep::workers::{Journal, PoolEvent, WorkerPool};
use store::Store;

/// How long in-flight chunks may keep running after a signal.
const GRACE: Duration = Duration::from_secs(2);

/// The interval between progress updates and deadline checks.
const TICK: Duration = Duration::from_millis(100);

/// Tells the worker pool how to start this binary as a worker.
const WORKERS: squall_sweep::workers::WorkerProgram = squall_sweep::workers::WorkerProgram {
    command: program::again,
    knobs: |scenario, seed| squall_sweep::knobs(&squall_testbed::plan(scenario, seed)),
};

/// Runs `squall sweep` and returns its exit code.
pub(crate) fn sweep(args: &SweepArgs, color: Color) -> Result<u8, CommandError> {
    let signals = Signals::listen().map_err(CommandError::environment)?;
    let (plan, words) = match &args.plan {
        Some(path) => {
            let plan = store::plan(path)?;
            fits(&plan)?;
            let words = format!("plan {}, {} runs", plan.plan, plan.runs());
            (plan, words)
        }
        None => {
            let new = plan::plan(&args.what, color)?;
            let words = new.words();
            (new.plan, words)
        }
    };
    args.reports.check(&plan)?;
    let shard = shard(args)?;
    if args.list_seeds {
        output::result(&plan::seeds_of(&plan, shard))?;
        return Ok(exit::PASS);
    }
    let jobs = jobs(args);
    if args.result.format == Format::Json {
        output::result(&result::start(&plan, shard, jobs))?;
    }
    output::note(&banner(&plan, &words, shard, jobs, color));
    let sink = Sink::open(args, &plan)?;
    let mut set = RecordSet::new(&plan);
    sink.load(&mut set)?;
    let mut stop = StopCondition::new(args.signatures_max(), shard.order(&plan), &set);
    let journal = sink.journal(shard);
    let pool = WorkerPool::start(WORKERS, &plan, journal, stop.missing(&set), jobs);
    run(args, color, &sink, pool, &mut set, &mut stop, &signals)?;
    result::end(args, color, &sink, &set, &stop)
}

/// Checks that a plan was created by this same build with the same system options. Otherwise the
/// same seeds could produce different runs.
fn fits(plan: &SweepPlan) -> Result<(), CommandError> {
    let build = plan::build()?;
    if plan.build == build {
        return plan.scenarios.iter().try_for_each(has_its_options);
    }
    Err(CommandError::bad_input(format!(
        "the plan was created by build {} of squall {}, but this is build {build}; use the \
             same binary for planning and for every shard",
        plan.build, plan.squall
    )))
}

/// Checks that the system's options for a scenario are the same as when the plan was created.
pub(super) fn has_its_options(planned: &squall_sweep::PlannedScenario) -> Result<(), CommandError> {
    let scenario = planned.parse().map_err(CommandError::bad_input)?;
    program::check(&scenario)?;
    let now = program::options(&scenario);
    if now == planned.options {
        return Ok(());
    }
    Err(CommandError::bad_input(format!(
        "the system's options have changed since the plan was created: they were {} and are \
             now {now}; create a new plan",
        planned.options
    )))
}

/// Determines which shard this process runs, from the flags or the environment.
fn shard(args: &SweepArgs) -> Result<Shard, CommandError> {
    let env = |name: &str| std::env::var(name).ok();
    let detect = |shards| squall_sweep::detect::detect(&env, shards);
    match (args.shard, args.shard_index, args.shards) {
        (Some(ShardArg::Auto), _, shards) => match detect(shards) {
            Ok(Some(detected)) => {
                output::note(&format!("   shard  {detected}"));
                Ok(detected.shard)
            }
            Ok(None) => Err(CommandError::bad_input(
                "--shard auto: no supported cluster or CI system was detected; use --shard \
                     M/N",
            )),
            Err(problem) => Err(CommandError::bad_input(format!("--shard auto: {problem}"))),
        },
        (Some(ShardArg::Explicit(shard)), _, Some(shards)) if shard.count() != shards => Err(
            CommandError::bad_input(format!("--shard {shard} conflicts with --shards {shards}")),
        ),
        (Some(ShardArg::Explicit(shard)), ..) => Ok(shard),
        (None, Some(index), Some(shards)) => {
            Shard::new(index, shards).map_err(CommandError::bad_input)
        }
        (None, _, Some(_)) => {
            Err(CommandError::bad_input("--shards requires --shard-index or --shard auto"))
        }
        (None, _, None) => {
            // Never shard implicitly: a wrong guess would skip seeds without anyone noticing.
            let is_alone =
                detect(None).is_ok_and(|found| found.is_none_or(|found| found.shard.count() == 1));
            if !is_alone {
                output::note(
                    "warning: this looks like one of several parallel jobs, and each will \
                         run every seed; pass --shard auto to divide the seeds between them",
                );
            }
            Ok(Shard::WHOLE)
        }
    }
}

/// Returns the number of worker processes: from `--jobs`, the Slurm allocation or the CPU count.
fn jobs(args: &SweepArgs) -> usize {
    let env = |name: &str| std::env::var(name).ok();
    let here = || std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
    args.jobs.or_else(|| squall_sweep::detect::jobs(&env)).unwrap_or_else(here).max(1)
}

fn banner(plan: &SweepPlan, words: &str, shard: Shard, jobs: usize, color: Color) -> String {
    let share = if shard == Shard::WHOLE { String::new() } else { format!("  shard {shard}") };
    let about = format!(
        "{words}{share}  {}  squall {}  {} {}",
        words::count(jobs as u64, "job", "jobs"),
        plan.squall,
        plan.system,
        plan.system_version,
    );
    let label = output::label("sweep", Style::Plain, color.on_stderr());
    format!("{label}  {}", words::folded(&about, 10, 10))
}

/// The destination of chunk records.
enum Sink {
    /// A results directory.
    Store(Store),
    /// Standard output (`--out -`).
    Stdout,
}

impl Sink {
    fn open(args: &SweepArgs, plan: &SweepPlan) -> Result<Self, CommandError> {
        if args.out.as_deref() == Some(Path::new("-")) {
            if args.result.format == Format::Json {
                return Err(CommandError::bad_input(
                    "cannot combine --out - with --format json, because both write to stdout",
                ));
            }
            return Ok(Sink::Stdout);
        }
        let directory = args.out.clone().unwrap_or_else(|| Store::default_directory(plan));
        Store::open(&directory, plan).map(Sink::Store)
    }

    /// Loads the records saved by earlier attempts at this sweep.
    fn load(&self, set: &mut RecordSet<'_>) -> Result<(), CommandError> {
        let Sink::Store(store) = self else { return Ok(()) };
        store::load(store.directory(), set)?;
        for refused in set.refused() {
            if let squall_sweep::set::RecordProblem::OtherPlan(_) = refused.why {
                return Err(CommandError::bad_input(format!(
                    "{refused}; delete it or choose a different --out directory"
                )));
            }
            output::note(&format!("warning: {refused}; the chunk will be rerun"));
        }
        Ok(())
    }

    fn put(&self, record: &ChunkRecord) -> Result<(), CommandError> {
        match self {
            Sink::Store(store) => store.put(record),
            Sink::Stdout => output::result(&record.write()),
        }
    }

    fn journal(&self, shard: Shard) -> Journal {
        match self {
            Sink::Store(store) => Journal::open(store.directory(), shard),
            Sink::Stdout => Journal::none(),
        }
    }
}

/// Processes worker events, saving records and applying the stop conditions, until all workers have
/// exited.
fn run(
    args: &SweepArgs,
    color: Color,
    sink: &Sink,
    pool: WorkerPool,
    set: &mut RecordSet<'_>,
    stop: &mut StopCondition,
    signals: &Signals,
) -> Result<(), CommandError> {
    let plan = set.plan();
    let (total, found) = stop.runs(plan, set);
    let mut progress = Progress::begin(args.progress, color, plan.expectations(), (total, found));
    if found > 0 {
        progress.say(&format!(" resumed  {found} of {total} runs were already complete"));
    }
    stop.done(set).for_each(|record| progress.earlier(&record));
    let started = Instant::now();
    let mut deadline = None;
    let mut broken = None;
    loop {
        match pool.events.recv_timeout(TICK) {
            Ok(PoolEvent::Done(record)) => {
                let chunk = record.footer.chunk;
                // After the first error, discard all further records.
                if broken.is_none() {
                    broken = sink.put(&record).err();
                }
                if broken.is_none() {
                    pool.settle(chunk);
                    progress.chunk(&record, plan.work(chunk) == Some(Work::Canary));
                    result::findings(args, plan, &record)?;
                    set.insert(*record);
                }
            }
            Ok(PoolEvent::Died { chunk }) => {
                progress.say(&format!(
                    "warning: a worker died in chunk {chunk}; rerunning its seeds one at a \
                         time"
                ));
            }
            Ok(PoolEvent::Broken(error)) => {
                broken = broken.or(Some(CommandError::environment(error)));
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => break,
        }
        progress.tick(&pool.busy());
        pool.end_hung(args.wall_limit);
        if stop.reached(set) || broken.is_some() {
            pool.kill();
        } else if signals.came() {
            stop.stop(Reason::Signal);
            pool.close();
            if deadline.get_or_insert_with(Instant::now).elapsed() > GRACE {
                pool.kill();
            }
        } else if args.budget.is_some_and(|budget| started.elapsed() >= budget) {
            stop.stop(Reason::Budget);
            pool.close();
        }
    }
    let used = pool.join();
    let (runs, wall) = progress.end();
    result::pace(runs, wall, &used);
    broken.map_or(Ok(()), Err)
}
