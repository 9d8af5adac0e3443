//! The `squall sweep` command, which runs many seeds on a pool of worker processes.
//!
//! A sweep manifest divides the seeds into batches, called chunks. Their results are saved as they
//! arrive, so rerunning an interrupted sweep resumes it. A sweep on one machine is simply shard 1
//! of 1, and uses the same code as a distributed one.
//!
//! ```text
//! manifest -> run the seeds -> save the best examples -> summary and reports -> shrink
//! ```
//!
//! A signal or the end of the `--budget` can come in any of these steps. The sweep then abandons what
//! is running, and writes its summary and its reports.

mod args;
mod driver;
mod manifest;
mod merge;
mod progress;
mod reports;
mod result;
mod stop;
mod traces;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use squall_sweep::workers::{CrashRecord, WorkerPool};
use squall_sweep::{ChunkRecord, MergeScope, RecordSet, Shard, SweepManifest, SweepSummary};

pub(crate) use args::{ManifestArgs, MergeArgs, SweepArgs};
pub(crate) use manifest::write as manifest;
pub(crate) use merge::merge;

use crate::context::Context;
use crate::execution::signals::Signals;
use crate::execution::{chunks, status};
use crate::input::find;
use crate::printing::format;
use crate::printing::output::{self, Color, CommandError, Format};
use crate::storage::saved_runs;
use crate::storage::sweep_store::{self, ResultsDir};
use args::ShardArg;
use driver::Driver;
use progress::SweepProgress;
use stop::Stop;
use traces::Traces;

/// Runs `squall sweep` and returns its exit code.
pub(crate) fn sweep(args: &SweepArgs, context: &Context) -> Result<u8, CommandError> {
    let stop = Stop::new(Signals::listen().map_err(CommandError::environment)?, args.budget);
    args.reports.prepare_outputs(args.out.as_deref(), &input_files(args))?;

    // From here on, an error or a kill must not leave the reports of an earlier sweep in place.
    let earlier_results =
        args.out.as_deref().filter(|out| out.join(sweep_store::MANIFEST_FILE).is_file());
    args.reports.remove_old_files(earlier_results);

    // Creating the manifest includes the trial of a server, which can take minutes.
    let color = context.color;
    let (manifest, description) = stop::bounded(
        || load_manifest(args, context),
        || {
            let is_due = stop.is_overdue() || stop.is_requested() && status::is_in_trial();
            is_due.then(|| result::report_without_manifest(args, &stop, color))
        },
    )?;

    let shard = shard(args)?;
    if shard.count() > 1 && args.manifest.is_none() && args.what.has_random_seed() {
        return Err(CommandError::bad_input(
            "a sharded sweep needs the same seeds in every shard; pass --seed, --seeds A..B or \
             --manifest",
        ));
    }

    let jobs = jobs(args);
    if args.result.format == Format::Json {
        output::print_result(&result::start_json_line(&manifest, shard, jobs))?;
    }
    let shown_jobs = args.detail.verbose.then_some(jobs);
    output::eprint_line(&banner(&manifest, &description, shard, shown_jobs, color));

    let sink = RecordSink::open(args, &manifest)?;
    args.reports.remove_old_files(sink.directory());
    let chunks = shard.chunks(&manifest);
    let set = load_earlier_results(args, &sink, &manifest, &chunks)?;
    let driver = Driver {
        args,
        stop: &stop,
        sink: &sink,
        pool: WorkerPool::new(context.workers(), &set, &chunks, sink.crash_record(shard), jobs),
        progress: SweepProgress::begin(args.progress, color, manifest.run_count_of(&chunks)),
        traces: Traces::new(&manifest, sink.directory(), args.budget.is_some()),
        set,
        open_records: BTreeMap::new(),
        error: None,
    };
    let summary = run(driver, &chunks, context);

    // If a program changed during the sweep, the results may come from either version.
    if let Err(changed) = manifest::check_same_programs(&manifest) {
        sink.discard(&manifest, &chunks)?;
        return Err(changed);
    }

    result::finish_sweep(args, context, sink.directory(), summary, &stop)
}

/// Runs the seeds of `chunks` and saves the traces of their failures. Returns the summary.
fn run(mut driver: Driver<'_>, chunks: &[u64], context: &Context) -> SweepSummary {
    let manifest = driver.set.manifest();
    for chunk in chunks {
        if let Some(record) = driver.set.get(*chunk) {
            driver.resume(&record);
        }
    }
    driver.progress.announce_resumed();

    // The user has seen the failures of a trial. They must be in the reports, even if the sweep stops
    // before it has repeated them as basic tests.
    for failure in context.systems.take_trial_failures() {
        let run = failure.run_id();
        if let Some(chunk) = manifest.chunk_containing(&run.scenario, run.seed)
            && chunks.contains(&chunk)
            && !driver.set.is_complete(chunk)
        {
            let mut record = manifest.empty_record(chunk, 0);
            record.push_unfinished(run.seed, failure);
            driver.add_trial_failure(record);
        }
    }

    let early_end = driver.run_seeds(chunks);
    driver.wind_down();

    let directory = driver.sink.directory();
    let resume = match directory {
        Some(out) => result::resume_command(manifest, &out.join(sweep_store::MANIFEST_FILE), out),
        None => "run the same command again".to_owned(),
    };
    let scope = MergeScope { chunks, early_end, resume };

    // After a system error, such as a full disk, further traces would only fail too.
    if driver.error.is_none() && driver.traces.has_failure() && !driver.stop.is_requested() {
        driver.save_examples(&squall_sweep::merge_records(&driver.set, &scope, &|_| true));
    }

    let (runs, wall) = driver.progress.end();
    if driver.args.detail.verbose {
        result::print_speed(runs, wall, &driver.pool.usage());
    }

    let directories = Vec::from_iter(directory.map(Path::to_owned));
    let mut summary = result::summarize(&driver.set, &scope, &directories, &driver.args.reports);
    if let Some(error) = &driver.error {
        summary.system_error = Some(format::one_line(error.message.trim_start_matches("error: ")));
    }
    traces::report_differences(driver.traces.differing_runs(), &driver.set, chunks, &mut summary);
    if driver.args.max_fail.is_some() {
        driver.progress.warn_of_uncounted(&summary);
    }
    summary
}

/// Reads the `--manifest` file, or else creates a manifest. Also returns a one-line description.
fn load_manifest(
    args: &SweepArgs,
    context: &Context,
) -> Result<(SweepManifest, String), CommandError> {
    let Some(path) = &args.manifest else { return manifest::manifest(&args.what, context) };

    let manifest = sweep_store::read_manifest_file(path)?;
    check_same_build(&manifest, context)?;
    manifest::check_same_programs(&manifest)?;

    let runs = format::format_count(manifest.run_count(), "run", "runs");
    let description = format!("manifest {}, {runs}", manifest.id);
    Ok((manifest, description))
}

/// Returns the files that a report must not overwrite.
fn input_files(args: &SweepArgs) -> Vec<PathBuf> {
    let mut inputs = args.what.input_files();
    inputs.extend(args.manifest.clone());
    inputs.extend(args.out.iter().map(|directory| directory.join(sweep_store::MANIFEST_FILE)));
    inputs
}

/// Returns the saved results that the sweep resumes from.
fn load_earlier_results<'a>(
    args: &SweepArgs,
    sink: &RecordSink,
    manifest: &'a SweepManifest,
    chunks: &[u64],
) -> Result<RecordSet<'a>, CommandError> {
    let mut set = RecordSet::new(manifest);

    // The manifest identifies a separate program, but not the files that the program loads.
    if manifest.tests_external_program() && !args.resume {
        let discarded = sink.discard(manifest, chunks)?;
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

/// Checks that a sweep manifest was created by this build of Squall, with the same options for the
/// system under test. Otherwise, the same seeds could produce different runs.
fn check_same_build(manifest: &SweepManifest, context: &Context) -> Result<(), CommandError> {
    let build = manifest::build_id()?;
    if manifest.build != build {
        return Err(CommandError::bad_input(format!(
            "the manifest was created by build {} of squall {}, but this binary is build {build}; use \
             the same binary for the manifest and for every shard",
            manifest.build, manifest.squall
        )));
    }

    for planned in &manifest.scenarios {
        chunks::check_same_options(planned, &find::manifest_scenario(planned, manifest, context)?)?;
    }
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
    manifest: &SweepManifest,
    words: &str,
    shard: Shard,
    jobs: Option<usize>,
    color: Color,
) -> String {
    let share = if shard == Shard::UNSHARDED { String::new() } else { format!("  shard {shard}") };
    let mut about = format!("{words}{share}  {} {}", manifest.system, manifest.system_version);
    if let Some(jobs) = jobs {
        let jobs = format::format_count(jobs as u64, "job", "jobs");
        about += &format!("  {jobs}  squall {}", manifest.squall);
    }

    output::status_line("sweep", &format::wrap_after_label(&about), color)
}

/// The destination for the results of each chunk (batch of seeds).
enum RecordSink {
    /// A results directory.
    Store(ResultsDir),
    /// Standard output (`--out -`).
    Stdout,
}

impl RecordSink {
    fn open(args: &SweepArgs, manifest: &SweepManifest) -> Result<Self, CommandError> {
        if args.out.as_deref() == Some(Path::new("-")) {
            if args.result.format == Format::Json {
                return Err(CommandError::bad_input(
                    "cannot combine --out - with --format json, because both write to stdout",
                ));
            }
            return Ok(RecordSink::Stdout);
        }

        let directory = args.out.clone().unwrap_or_else(|| ResultsDir::default_directory(manifest));
        ResultsDir::open(&directory, manifest).map(RecordSink::Store)
    }

    /// Loads the results saved by earlier runs of the same sweep, so that it can resume.
    fn load(&self, set: &mut RecordSet<'_>) -> Result<(), CommandError> {
        let RecordSink::Store(store) = self else { return Ok(()) };
        sweep_store::load(store.directory(), set)?;

        for refused in set.rejected_records() {
            if let squall_sweep::record_set::RecordError::OtherManifest(_) = refused.reason {
                return Err(CommandError::bad_input(format!(
                    "{refused}; delete it or choose a different --out directory"
                )));
            }
            output::eprint_line(&format!("warning: {refused}; the chunk will be rerun"));
        }
        Ok(())
    }

    /// Returns the results directory, if there is one.
    fn directory(&self) -> Option<&Path> {
        match self {
            RecordSink::Store(store) => Some(store.directory()),
            RecordSink::Stdout => None,
        }
    }

    /// Deletes the saved results of `chunks` with their traces, and returns how many there were.
    fn discard(&self, manifest: &SweepManifest, chunks: &[u64]) -> Result<u64, CommandError> {
        let RecordSink::Store(store) = self else { return Ok(0) };
        traces::discard(store.directory(), manifest, chunks);
        store.discard(chunks)
    }

    fn put(&self, record: &ChunkRecord, manifest: &SweepManifest) -> Result<(), CommandError> {
        match self {
            RecordSink::Store(store) => store.put(record, manifest),
            RecordSink::Stdout => saved_runs::write_atomically(Path::new("-"), |out| {
                out.write_all(record.to_json_lines().as_bytes())
            }),
        }
    }

    fn crash_record(&self, shard: Shard) -> CrashRecord {
        match self {
            RecordSink::Store(store) => CrashRecord::open(store.directory(), shard),
            RecordSink::Stdout => CrashRecord::default(),
        }
    }
}
