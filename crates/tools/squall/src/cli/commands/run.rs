//! The `squall run` command, which runs one seed of one scenario.
//!
//! A passing seed is run once and writes no files. A failing seed is rerun three times: to explain
//! the failure, to verify it in a fresh process, and to record its trace. If any rerun differs from
//! the first run, the command also reports nondeterminism, and saves the events of the first run.

mod result;

use std::path::Path;
use std::time::Instant;

use clap::Args as ClapArgs;
use squall_scenario::{Case, Plan, Requirement};
use squall_simulator::RunReport;
use squall_trace::Verdict;

use crate::cli::args::{DetailArgs, OutputArgs, OverrideArgs, SeedArgs};
use crate::cli::context::Context;
use crate::cli::execution::case::{self, CaseOutcome};
use crate::cli::execution::logs::{self, LogArgs};
use crate::cli::execution::{record, rerun, shrinking};
use crate::cli::exit;
use crate::cli::input::{find, traces};
use crate::cli::printing::format::{self, TEXT_COLUMN};
use crate::cli::printing::output::{self, Color, CommandError, Format, Style};
use crate::cli::printing::{dry_run, invocation};
use crate::cli::storage::failures::{self, SavedFailure};
use crate::cli::storage::{destination, saved_runs};
use crate::lookup;
use crate::planned_run::PlannedRun;
use crate::seed::Seed;

use result::{RunResult, Verification};

/// Arguments of `squall run`.
#[derive(Debug, ClapArgs)]
pub(crate) struct RunArgs {
    /// A scenario name (see `squall list scenarios`), a scenario file or a case file.
    #[arg(value_name = "SCENARIO")]
    scenario: String,
    #[command(flatten)]
    seed: SeedArgs,
    #[command(flatten)]
    overrides: OverrideArgs,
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
        let stop = ("limits.stop-on-violation".to_owned(), "true".to_owned());
        let stop = self.stop_on_violation.then_some(stop);
        self.overrides.to_pairs().into_iter().chain(stop).collect()
    }

    /// Returns the path that `--trace` specifies, if any.
    fn trace_path(&self) -> Option<&Path> {
        self.trace.as_deref().filter(|path| *path != "none").map(Path::new)
    }
}

/// Runs `squall run` and returns its exit code.
pub(crate) fn run(args: &RunArgs, context: &Context) -> Result<u8, CommandError> {
    args.log.activate()?;
    let overrides = args.overrides();
    let loaded = find::load_scenario(&args.scenario, &overrides, context)?;
    let saved_seed = loaded.case.as_ref().map(|case| Seed::from_case(case.seed));
    let seed = args.seed.seed.or(saved_seed).unwrap_or_else(Seed::random);
    let run = loaded.plan(seed.value, &overrides);
    let format = args.output.result.format;
    if args.dry_run {
        return dry_run::print_dry_run(format, &run);
    }
    destination::prepare_output_path(
        &[args.trace_path()],
        &[lookup::path_of(&args.scenario).as_deref()],
    )?;
    if !args.output.quiet {
        output::eprint_line(&banner(
            &run,
            seed,
            loaded.is_built_in,
            args.detail.verbose,
            context.color,
        ));
    }
    let started = Instant::now();
    let (report, explanation) = execute(&run, args.trace_path())?;
    saved_runs::mark_unsaved();
    crate::error::check_setup(&report)?;
    let wall = started.elapsed();
    logs::print_backtrace(&report);
    let reproduce = invocation::reproduce_command(&args.scenario, seed.value, &overrides);
    let trace = args.trace_path().filter(|path| !destination::is_stdio(path)).map(Path::to_owned);
    let mut failure = SavedFailure { is_same: true, explanation, trace, page: None };
    let mut verified = Verification::Skipped;
    if let Some(signature) = report.verdict.signature() {
        if args.trace.is_none() {
            let found = (report.hash, &*signature);
            failure = failures::save(&run, found, None, Some(&reproduce));
        } else if args.trace_path().is_none() {
            let (rerun, explanation) = run.explain();
            failure.is_same = rerun.hash == report.hash;
            failure.explanation = explanation;
        }
        if !failure.is_same
            || !args.no_verify && rerun::hash_in_child(&run, context)? != report.hash
        {
            let difference = rerun::first_difference_from_child(&run, context)?;
            verified = Verification::Diverged(difference.unwrap_or_default());
        } else if !args.no_verify {
            verified = Verification::FreshProcess;
        }
    }
    let saved = loaded.case.filter(|case| overrides.is_empty() && case.seed == seed.value);
    let result = RunResult {
        run: &run,
        reproduce,
        report: &report,
        unreproduced: saved.as_ref().and_then(|case| unreproduced_signature(case, &report)),
        unmet: unmet_expectation(&run.plan, saved.as_ref(), &report),
        explanation: failure.explanation,
        verified,
        trace: failure.trace,
        html_report: failure.page,
        wall,
        is_verbose: args.detail.verbose,
    };
    output::print_result(&match format {
        Format::Human => result.to_text(context.color.on_stdout()),
        Format::Json => format!("{}\n", result.to_json()),
    })?;
    if let (true, exit::FAIL, Some(trace)) = (args.shrink, result.exit_code(), &result.trace) {
        let small = shrinking::shrink_saved_trace(trace, args.output.quiet, context)?;
        match format {
            Format::Human => output::print_result(&small)?,
            Format::Json => output::eprint_line(small.trim_end()),
        }
    }
    Ok(result.exit_code())
}

/// Executes the run, and returns its report. With a `trace` to write, it also returns the lines that
/// explain a failure.
fn execute(
    run: &PlannedRun,
    trace: Option<&Path>,
) -> Result<(RunReport, Vec<String>), CommandError> {
    let Some(path) = trace else {
        return Ok((logs::printing(|| run.report()), Vec::new()));
    };
    let recording = logs::printing(|| record::run_traced_to_file(path, run))?;
    Ok((recording.report.clone(), recording.explanation()))
}

/// Returns the signature that a case expects, if its run no longer has that failure.
fn unreproduced_signature(case: &Case, report: &RunReport) -> Option<String> {
    let events = case.recorded.as_ref().map_or(report.events, |recorded| recorded.events);
    let is_gone = case::outcome(case, report) == CaseOutcome::NotReproduced
        && !traces::has_panic_moved(case.expect.signature(), events, report);
    case.expect.signature().filter(|_| is_gone).map(str::to_owned)
}

/// Returns a message if a passing run missed, or couldn't evaluate, an expectation that applies to a
/// single run. `case` is the case that the run repeats without changes, if any.
fn unmet_expectation(plan: &Plan, case: Option<&Case>, report: &RunReport) -> Option<String> {
    let unreached = case.map(|case| case::unreached_guards(case, report)).unwrap_or_default();
    if report.verdict != Verdict::Pass {
        None
    } else if !unreached.is_empty() {
        Some(format!("the case no longer reaches {}", unreached.join(", ")))
    } else {
        let judgement = plan.scenario.expectations().judge(&report.evidence());
        judgement.unmet.contains(&Requirement::TimedRecovery).then(|| {
            "`expect.recovery.max` was not checked, because a recovery was not timed".to_owned()
        })
    }
}

fn banner(
    run: &PlannedRun,
    seed: Seed,
    is_built_in: bool,
    is_verbose: bool,
    color: Color,
) -> String {
    let scenario = &run.plan.scenario;
    let line = |label, text: &str| {
        format!("{}  {text}", output::label(label, Style::Plain, color.on_stderr()))
    };
    let origin = if is_built_in { " (built in)" } else { "" };
    let system = format!("{} {}", run.sut.name(), run.sut.version());
    let about = format!("{}{origin}  seed {seed}  {system}", scenario.name);
    let mut lines = vec![line("run", &format::wrap_text(&about, TEXT_COLUMN, TEXT_COLUMN))];
    if is_verbose {
        let size = format!(
            "{}, {}, duration {}",
            format::format_count(scenario.cluster.nodes, "node", "nodes"),
            format::format_count(scenario.cluster.clients, "client", "clients"),
            squall_trace::text::format_time(scenario.limits.duration),
        );
        lines.push(line("cluster", &size));
        let sampled = format::format_sampled_settings(&run.plan).join("\n          ");
        lines.extend((!sampled.is_empty()).then(|| line("sampled", &sampled)));
    }
    lines.join("\n")
}
