//! The `squall run` command, which runs one seed of one scenario.
//!
//! A *scenario* describes a cluster, a workload and the faults to inject, and the seed decides
//! everything that it leaves to chance. The command also accepts a *case*, which is a saved scenario
//! with a fixed seed and an expected verdict.
//!
//! A passing seed saves nothing. A failing seed saves its events as a *trace*, from which the failure
//! is explained. The failure is printed, and then verified by a rerun in a fresh process. If a rerun
//! differs from the first run, the command reports nondeterminism.
//!
//! Recording would slow down a system that runs in this process noticeably, so only its failures are
//! recorded, in one more rerun. For a system that is another program, a simulation costs far more
//! than the recording, so the events of the first one are kept in memory until the verdict is known.

mod result;

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use clap::Args as ClapArgs;
use squall::internal::lookup;
use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::{BufferedRun, FailureSummary};
use squall::internal::seed::{self, Seed};
use squall::internal::verification;
use squall_scenario::{Case, Requirement};
use squall_simulator::RunReport;
use squall_sweep::Divergence;
use squall_trace::account::{Account, Note, NoteKind};
use squall_trace::{InconclusiveCause, Tally, TestVerdict, Verdict};

use crate::args::{DetailArgs, OutputArgs, OverrideArgs};
use crate::context::Context;
use crate::execution::logs::{self, LogArgs};
use crate::execution::signals::Signals;
use crate::execution::{record, rerun, shrinking};
use crate::input::find::LoadedScenario;
use crate::input::known_failures::KnownFailureArgs;
use crate::input::registry::server::{recall_failures, trial_notes};
use crate::input::{find, project, trust};
use crate::printing::output::{self, Color, CommandError, Format};
use crate::printing::{dry_run, format, invocation, progress};
use crate::storage::failures::{SavedFailure, UnsavedTrace};
use crate::storage::{destination, saved_runs};

use result::{RunResult, Verification};

/// Arguments of `squall run`.
#[derive(Debug, ClapArgs)]
pub(crate) struct RunArgs {
    /// A scenario name (see `squall list scenarios`), a scenario file or a case file.
    #[arg(value_name = "SCENARIO")]
    scenario: String,
    /// The seed: a decimal or 0x-prefixed number, a git hash, or `git` for the hash of HEAD.
    /// Defaults to a random seed, which is printed.
    #[arg(long, value_parser = seed::parse, allow_negative_numbers = true)]
    seed: Option<Seed>,
    #[command(flatten)]
    overrides: OverrideArgs,
    #[command(flatten)]
    known_failures: KnownFailureArgs,
    /// Write the trace to PATH (compressed if it ends in .zst), to stdout for `-`, or nowhere for
    /// `none`. By default, only the trace of a failure is saved, in .squall/runs.
    #[arg(long, value_name = "PATH")]
    trace: Option<String>,
    /// Stop at the first violation. Short for --set limits.stop-on-violation=true.
    #[arg(long)]
    stop_on_violation: bool,
    /// Print the planned faults and operations without running them.
    #[arg(long)]
    dry_run: bool,
    /// If the run fails, minimize it as `squall shrink` does.
    #[arg(long)]
    shrink: bool,
    /// Don't confirm a failure by rerunning it in a fresh process.
    #[arg(long)]
    no_verify: bool,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
    #[command(flatten)]
    detail: DetailArgs,
    #[command(flatten)]
    log: LogArgs,
}

impl RunArgs {
    /// Returns the scenario overrides, including those implied by shorthand flags.
    fn overrides(&self) -> Vec<(String, String)> {
        let mut overrides = self.overrides.to_pairs();
        if self.stop_on_violation {
            overrides.push(("limits.stop-on-violation".to_owned(), "true".to_owned()));
        }
        overrides
    }

    fn trace_output(&self) -> TraceOutput<'_> {
        match self.trace.as_deref() {
            None => TraceOutput::SavedRuns,
            Some("none") => TraceOutput::Nowhere,
            Some(path) => TraceOutput::Path(Path::new(path)),
        }
    }

    /// Returns the path that `--trace` specifies, if any.
    fn trace_path(&self) -> Option<&Path> {
        match self.trace_output() {
            TraceOutput::Path(path) => Some(path),
            TraceOutput::SavedRuns | TraceOutput::Nowhere => None,
        }
    }
}

/// The destination of a run's trace.
enum TraceOutput<'a> {
    /// The directory of saved runs, which only gets the trace of a failure.
    SavedRuns,
    Nowhere,
    /// A file, or `-` for stdout.
    Path(&'a Path),
}

/// The recording of the simulation that has decided a run's verdict.
enum Recorded {
    /// The simulation was not recorded.
    Nothing,
    /// The trace was written to the path in `--trace`, and has this explanation.
    Written(FailureSummary),
    Buffered(Box<BufferedRun>),
}

/// Runs `squall run` and returns its exit code.
pub(crate) fn run(args: &RunArgs, context: &Context) -> Result<u8, CommandError> {
    args.log.activate()?;
    if args.dry_run {
        return print_plan(args, context);
    }

    // Load the scenario, and plan the run for one seed.
    let overrides = args.overrides();
    let loaded = load_scenario(args, context)?;
    let seed = loaded.choose_seed(args.seed);
    let mut run = loaded.plan(seed.value, &overrides);

    // Make sure that the trace won't overwrite the scenario, and announce the run.
    let input = lookup::path_of(&args.scenario);
    destination::prepare_output_path(&[args.trace_path()], input.as_slice())?;
    if !args.output.quiet {
        let text = banner(&run, seed, loaded.is_built_in, args.detail.verbose, context.color);
        output::eprint_line(&text);
    }

    // If the system is a server binary, measure what it costs to run, for `--verbose`.
    let cost = Arc::new(OnceLock::new());
    if let Some(sut) = context.systems.measured_server(&run.plan.scenario, Arc::clone(&cost))? {
        run.sut = sut;
    }
    let server = context.systems.server(&run.plan.scenario)?;
    let remarks = server.map_or(Vec::new(), |server| trial_notes(&server, &run.plan.scenario));

    // A case's expected verdict only applies to its own seed and settings.
    let is_unchanged = overrides.is_empty() && args.known_failures.path().is_none();
    let case = loaded.case.filter(|case| is_unchanged && case.seed == seed.value);

    // Run the seed. Verifying a failure takes as long again, so the user can read about it meanwhile.
    let mut result =
        run_and_record(args, &mut run, case.as_ref(), loaded.is_custom, &remarks, &cost)?;
    let color = context.color.on_stdout();
    if args.output.result.format == Format::Human {
        output::print_result(&result.to_text(color))?;
    }

    // The exit code and the JSON record have to wait, because the run may be nondeterministic.
    verify(&mut result, context)?;
    output::print_result(&match args.output.result.format {
        Format::Human => result.format_verification(color),
        Format::Json => result.to_record().to_line(),
    })?;

    // On request, reduce a failure to a minimal case. The verdict stands even if that fails.
    if args.shrink
        && result.verdict() == TestVerdict::Fail
        && let Some(trace) = &result.trace
        && let Err(error) = shrink(trace, args.output, context)
    {
        error.warn();
    }

    Ok(result.verdict().exit_code())
}

/// Prints the faults and operations of the seed, without running it.
fn print_plan(args: &RunArgs, context: &Context) -> Result<u8, CommandError> {
    // A scenario can name a program to test. Looking at an unfamiliar file must not start that.
    trust::begin_dry_run();

    let loaded = load_scenario(args, context)?;
    let seed = loaded.choose_seed(args.seed);
    dry_run::print_dry_run(args.output.result.format, &loaded.plan(seed.value, &args.overrides()))
}

/// Loads the scenario that the command line names, together with the system that it tests.
fn load_scenario(args: &RunArgs, context: &Context) -> Result<LoadedScenario, CommandError> {
    let known_failures = args.known_failures.read(context)?;
    context.systems.set_known_failures(&known_failures);

    let mut loaded = find::load_scenario(&args.scenario, &args.overrides(), context)?;
    project::check_system(&loaded.scenario, context.systems.default_sut())?;
    loaded.scenario.add_other_bugs(known_failures);

    // Squall tries out a server binary before its first use. Remind the user of any failures it saw.
    if let Some(server) = context.systems.server(&loaded.scenario)? {
        for note in recall_failures(&server) {
            output::eprint_line(&format!("note: trial: {note}"));
        }
    }
    Ok(loaded)
}

/// Simulates `run`, and records a failure, but doesn't verify it. `case` is the case that the run
/// repeats without changes, if any. A server has the `remarks` of its trial, and its run fills in `cost`.
fn run_and_record<'a>(
    args: &RunArgs,
    run: &'a mut PlannedRun,
    case: Option<&Case>,
    is_custom: bool,
    remarks: &[String],
    cost: &OnceLock<String>,
) -> Result<RunResult<'a>, CommandError> {
    // Simulate the seed.
    let started = Instant::now();
    let (report, recorded) = execute(run, args.trace_path())?;
    saved_runs::mark_unsaved();
    let wall = started.elapsed();
    logs::print_backtrace(&report);

    let mut account = report.account();
    account.extend(describe_unevaluated_keys(run, &report, is_custom));
    account.extend(remarks.iter().map(|remark| Note::from_trial(remark)));

    // Save the trace of a run that went wrong, and explain any failure.
    let reproduce = invocation::reproduce_command(&args.scenario, run.plan.seed, &run.overrides)
        + &args.known_failures.to_flag();
    let saved = gather_evidence(args.trace_output(), run, &report, recorded, &reproduce, &account);

    // Only a failure is verified. If a rerun to record it has differed, the answer is already known.
    let verified = match report.verdict {
        Verdict::Fail(_) if !saved.is_same => Verification::Diverged(Divergence::default()),
        Verdict::Fail(_) if !args.no_verify => Verification::Pending,
        _ => Verification::Skipped,
    };

    // Compare the result with what the file expects. A case's expectations are about this run. Most of
    // a scenario's, such as "some seed installs a snapshot", can only be judged over many seeds.
    let mut tally = Tally::of(&report.verdict);
    for requirement in case.iter().flat_map(|case| case.unmet_requirements(&report.evidence())) {
        if let Requirement::Failure(_) = requirement {
            requirement.count_as_unmet(&mut tally);
        }
    }
    let unmet = unmet_expectation(run, case, &report);
    tally.unmet += u64::from(unmet.is_some());

    Ok(RunResult {
        run,
        account,
        reproduce,
        tally,
        unmet,
        report,
        explanation: saved.explanation,
        verified,
        trace: saved.trace,
        html_report: saved.page,
        wall,
        cost: cost.get().filter(|_| args.detail.verbose).cloned().unwrap_or_default(),
        is_verbose: args.detail.verbose,
    })
}

/// Returns the saved files of a run and the explanation of its failure, if any.
///
/// A failure that has not been `recorded` yet is rerun to record it. So is a run in which the system
/// did something that Squall can't simulate, or one of the user's programs never finished, if its trace should be saved.
fn gather_evidence(
    destination: TraceOutput<'_>,
    run: &PlannedRun,
    report: &RunReport,
    recorded: Recorded,
    reproduce: &str,
    account: &Account,
) -> SavedFailure {
    let signature = report.verdict.signature();
    let expected = (report.hash, signature.as_ref());
    let is_stuck =
        report.verdict.inconclusive_cause() == Some(InconclusiveCause::UnfinishedProgram);
    let is_saved = matches!(destination, TraceOutput::SavedRuns)
        && (signature.is_some() || report.verdict.is_setup_error() || is_stuck);

    let unsaved = match recorded {
        Recorded::Written(explanation) => {
            let trace = match destination {
                TraceOutput::Path(path) if !destination::is_stdio(path) => Some(path.to_owned()),
                _ => None,
            };
            return SavedFailure { is_same: true, explanation, trace, page: None };
        }
        _ if signature.is_none() && !is_saved => {
            return SavedFailure { is_same: true, ..SavedFailure::default() };
        }
        Recorded::Buffered(buffered) if buffered.result.hash() == report.hash => {
            UnsavedTrace::from_buffer(run, *buffered).or_else(|| UnsavedTrace::rerun(run, expected))
        }
        // A nondeterministic system has taken another course in the repetition of a probe.
        Recorded::Buffered(_) => UnsavedTrace::rerun(run, expected).map(UnsavedTrace::diverged),
        Recorded::Nothing => UnsavedTrace::rerun(run, expected),
    };

    match unsaved {
        Some(unsaved) if is_saved => unsaved.save(report.hash, None, reproduce, Some(account)),
        Some(unsaved) => unsaved.explain(),
        None => SavedFailure::default(),
    }
}

/// Checks that a failure has the same hash in a fresh process, if that check is pending. If any two
/// simulations have differed, this also looks for the first event at which they do.
fn verify(result: &mut RunResult<'_>, context: &Context) -> Result<(), CommandError> {
    if result.verified == Verification::Skipped {
        return Ok(());
    }
    if !progress::is_silenced() {
        progress::show("verifying the failure in a fresh process; Ctrl-C skips this".to_owned());
    }

    if result.verified == Verification::Pending
        && rerun::hash_in_child(result.run, context)? == result.report.hash
    {
        result.verified = Verification::FreshProcess;
        return Ok(());
    }

    let difference = rerun::first_difference_from_child(result.run, context)?;
    result.verified = Verification::Diverged(difference.unwrap_or_default());
    result.tally.nondeterministic = 1;
    Ok(())
}

/// Reduces the failure in `trace` to a minimal case, and prints the result.
fn shrink(trace: &Path, args: OutputArgs, context: &Context) -> Result<(), CommandError> {
    let signals = Signals::listen().map_err(CommandError::environment)?;
    let shrunk = shrinking::shrink_saved_trace(trace, None, None, &signals, args.quiet, context)?;
    let text = shrinking::render_text(&shrunk, context.color.on_stdout());
    match args.result.format {
        Format::Human => output::print_result(&text)?,
        // The text would make the JSON on stdout invalid.
        Format::Json => output::eprint_line(text.trim_end()),
    }
    Ok(())
}

/// Runs the seed to its verdict, and returns the report. The run is recorded if there is a `trace` to
/// write, or if the system is another program.
fn execute(
    run: &mut PlannedRun,
    trace: Option<&Path>,
) -> Result<(RunReport, Recorded), CommandError> {
    let simulate = |run: &PlannedRun| match trace {
        Some(path) => {
            let recording = logs::printing(|| record::run_traced_to_file(path, run))?;
            Ok((recording.result.clone(), Recorded::Written(recording.explanation())))
        }
        None if run.plan.scenario.sut.as_deref().is_some_and(trust::is_program) => {
            let buffered = logs::printing(|| {
                BufferedRun::new(record::log_filter(), &|observer| run.simulate_once(observer))
            });
            Ok((buffered.result.clone(), Recorded::Buffered(Box::new(buffered))))
        }
        None => Ok((logs::printing(|| run.simulate_once(&mut |_| {})), Recorded::Nothing)),
    };

    // A verdict may take several simulations, and the trace must show the one that decided it. A file
    // can be overwritten if that isn't the first one. A pipe can't, so it has to wait for the verdict.
    if trace.is_none_or(destination::is_replaceable) {
        return run.run_to_verdict_with(simulate);
    }
    let report = run.run_to_verdict();
    let (_, recorded) = simulate(run)?;
    Ok((report, recorded))
}

/// Returns a message if a passing run missed, or couldn't evaluate, an expectation that applies to a
/// single run. `case` is the case that the run repeats without changes, if any.
fn unmet_expectation(run: &PlannedRun, case: Option<&Case>, report: &RunReport) -> Option<String> {
    if report.verdict != Verdict::Pass {
        return None;
    }

    // A case lists the situations that led to its bug, such as a leader change. If the run no longer
    // gets into them, its pass doesn't show that the bug is fixed.
    let unreached = case
        .map(|case| verification::unreached_requirements(case, run, report))
        .unwrap_or_default();
    if !unreached.is_empty() {
        return Some(format!("the case no longer reaches {}", unreached.join(", ")));
    }

    // A limit on the time to recover from a fault means nothing if the run measured no such time.
    let unmet = run.plan.scenario.unmet_requirements(&report.evidence());
    if unmet.contains(&Requirement::TimedRecovery) {
        let message = "`expect.recovery.max` was not tested, because a recovery was not timed";
        return Some(message.to_owned());
    }

    None
}

/// Lists the user's own requirements that apply to a whole sweep, and that this run doesn't satisfy.
/// `is_custom` says whether the scenario is the user's own, and not one of Squall's.
fn describe_unevaluated_keys(
    run: &PlannedRun,
    report: &RunReport,
    is_custom: bool,
) -> Option<Note> {
    if !report.verdict.violations().is_empty() {
        return None;
    }

    let unmet = run.plan.scenario.unmet_requirements(&report.evidence());
    let keys = unmet.into_iter().filter_map(|requirement| match requirement {
        Requirement::Failure(_) => Some("expect.signatures"),
        Requirement::Coverage(_) | Requirement::Check(_) => Some("require.coverage"),
        // This one applies to every run.
        Requirement::TimedRecovery => None,
    });

    // An override can name the key, its table or one of its items.
    let is_overridden = |key: &str| {
        run.overrides.iter().any(|(set, _)| set.starts_with(key) || key.starts_with(set))
    };
    let keys = BTreeSet::from_iter(keys.filter(|key| is_custom || is_overridden(key)));
    Note::list(NoteKind::OwnCheck, "evaluated only by a sweep", keys)
}

/// Returns the lines that announce a run. If `is_verbose` is set, they include the cluster's size
/// and the settings that the seed has sampled.
fn banner(
    run: &PlannedRun,
    seed: Seed,
    is_built_in: bool,
    is_verbose: bool,
    color: Color,
) -> String {
    let scenario = &run.plan.scenario;
    let origin = if is_built_in { " (built in)" } else { "" };
    let about = format!("{}{origin}  seed {seed}", scenario.name);
    let mut lines = vec![output::status_line("run", &format::header(&about, &run.sut), color)];

    if is_verbose {
        let size = format!(
            "{}, {}, duration {}",
            format::format_count(scenario.cluster.nodes, "node", "nodes"),
            format::format_count(scenario.cluster.clients, "client", "clients"),
            squall_trace::text::format_time(scenario.limits.duration),
        );
        lines.push(output::status_line("cluster", &size, color));

        let sampled = format::format_sampled_settings(&run.plan).join("\n          ");
        if !sampled.is_empty() {
            lines.push(output::status_line("sampled", &sampled, color));
        }
        if let Some(values) = format::format_setting_values(run) {
            lines.push(output::status_line("settings", &format::wrap_after_label(&values), color));
        }
    }

    lines.join("\n")
}
