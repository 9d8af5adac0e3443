//! The `squall run` command, which runs one seed of one scenario.
//!
//! A passing seed is run once and writes no files. A failing seed is rerun three times: to explain
//! the failure, to verify it in a fresh process, and to record its trace. If any rerun differs from
//! the first run, the command also reports nondeterminism, and saves the events of the first run.

mod result;

use std::cell::LazyCell;
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::Args as ClapArgs;
use squall_scenario::{Case, ExpectedCaseVerdict, Plan};
use squall_simulator::RunReport;
use squall_trace::{Event, TraceHeader, Verdict};

use crate::cli::args::{OutputArgs, OverrideArgs, SeedArgs};
use crate::cli::find::LoadedScenario;
use crate::cli::logs::{self, LogArgs};
use crate::cli::output::{self, Color, CommandError, Format, Style};
use crate::cli::record::{self, TraceDifference};
use crate::cli::seed::Seed;
use crate::cli::{
    case, destination, dry_run, exit, find, format, html, registry, rerun, saved_runs, shrinking,
};
use crate::explanation::run_and_explain;
use crate::lookup;
use crate::recording::MAX_BUFFERED_EVENTS;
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
pub(crate) fn run(args: &RunArgs, color: Color) -> Result<u8, CommandError> {
    args.log.activate()?;
    let overrides = args.overrides();
    let LoadedScenario { scenario, case, is_built_in } =
        find::load_scenario_or_case(&args.scenario, &overrides, color)?;
    let seed = args
        .seed
        .seed
        .or(case.as_ref().map(|case| Seed::from_case(case.seed)))
        .unwrap_or_else(Seed::random);
    let plan = squall_simulator::build_plan(&scenario, seed.value);
    // Build the header lazily: it is large for a long run, and a passing run doesn't need it.
    let header = LazyCell::new(|| record::trace_header(&plan, &overrides));
    let format = args.output.result.format;
    if args.dry_run {
        return dry_run::print_dry_run(format, &plan, &header);
    }
    destination::prepare_output_path(
        &[args.trace_path()],
        &[lookup::path_of(&args.scenario).as_deref()],
    )?;
    if !args.output.quiet {
        output::eprint_line(&banner(&plan, seed, is_built_in, color));
    }
    let started = Instant::now();
    let mut events = Vec::new();
    let (report, mut trace) = logs::printing(|| first_run(args, &plan, &header, &mut events))?;
    saved_runs::set_latest(saved_runs::Latest::Unsaved);
    crate::error::check_setup(&report)?;
    let wall = started.elapsed();
    logs::print_backtrace(&report);
    let (mut verified, mut page, mut explanation) = (Verification::Skipped, None, Vec::new());
    if matches!(report.verdict, Verdict::Fail(_)) {
        (verified, explanation) =
            examine_failure(args, (&plan, &header), (&report, &events), &mut trace)?;
        if args.trace.is_none() {
            page = trace.as_deref().and_then(|trace| {
                html::save_for_trace(trace, &trace.with_file_name(html::PAGE), report.events)
            });
        }
    }
    let saved = case.filter(|case| overrides.is_empty() && case.seed == plan.seed);
    let result = RunResult {
        plan: &plan,
        overrides: &overrides,
        reproduce: registry::reproduce_command(&args.scenario, plan.seed, &overrides),
        report: &report,
        unmet: unmet_expectation(&plan, saved.as_ref(), &report),
        explanation,
        verified,
        trace,
        html_report: page,
        wall,
    };
    output::print_result(&match format {
        Format::Human => result.to_text(color.on_stdout()),
        Format::Json => format!("{}\n", result.to_json()),
    })?;
    if let (true, exit::FAIL, Some(trace)) = (args.shrink, result.exit_code(), &result.trace) {
        let small = shrinking::shrink_saved_trace(trace, args.output.quiet, color)?;
        match format {
            Format::Human => output::print_result(&small)?,
            Format::Json => output::eprint_line(small.trim_end()),
        }
    }
    Ok(result.exit_code())
}

/// Returns a message if a passing run missed, or couldn't evaluate, an expectation that applies to a
/// single run. `case` is the case that the run repeats without changes, if any.
fn unmet_expectation(plan: &Plan, case: Option<&Case>, report: &RunReport) -> Option<String> {
    let unreached = case.map(|case| case::unreached_guards(case, report)).unwrap_or_default();
    if report.verdict != Verdict::Pass {
        None
    } else if let Some(ExpectedCaseVerdict::Fail { signature, .. }) = case.map(|case| &case.expect)
    {
        Some(format!("the case is expected to fail with {signature}"))
    } else if !unreached.is_empty() {
        Some(format!("the case no longer reaches {}", unreached.join(", ")))
    } else {
        let is_untimed = report.exercised.contains(&("recovery", false));
        (is_untimed && plan.scenario.recovery.max.is_some()).then(|| {
            "`expect.recovery.max` was not checked, because a recovery was not timed".to_owned()
        })
    }
}

/// Reruns a failure to explain it, to check that it is deterministic, and to save its trace. Sets
/// `trace` to the path of the saved trace.
fn examine_failure(
    args: &RunArgs,
    (plan, header): (&Plan, &TraceHeader),
    (report, events): (&RunReport, &[Event]),
    trace: &mut Option<PathBuf>,
) -> Result<(Verification, Vec<String>), CommandError> {
    let (rerun, mut explanation) = run_and_explain(|observer| registry::run(plan, observer));
    let mut verified = Verification::Skipped;
    // State that survives from one run to the next only shows in a second run in this process.
    if rerun.hash != report.hash {
        verified = divergence(plan, header)?;
    } else if !args.no_verify {
        verified = verify(plan, header, report)?;
    }
    if args.trace.is_none() && !matches!(verified, Verification::Diverged(_)) {
        match record::save_trace(plan, header, report.hash) {
            Ok(path) => *trace = Some(path),
            Err(error) if error.code == exit::NONDETERMINISM => {
                verified = divergence(plan, header)?;
            }
            Err(error) => error.warn(),
        }
    }
    if matches!(verified, Verification::Diverged(_)) {
        explanation.clear();
        // Only the first run is known to have the violation.
        if events.len() as u64 == report.events {
            let repeat = |observer: &mut dyn FnMut(&Event)| {
                events.iter().for_each(observer);
                report.clone()
            };
            explanation = run_and_explain(repeat).1;
            *trace =
                record::save_run(header, report.hash, repeat).inspect_err(CommandError::warn).ok();
        }
    }
    Ok((verified, explanation))
}

/// Performs the initial run, and writes its trace if `--trace` was given. Without that flag, it
/// collects the events in `events`, unless there are too many.
fn first_run(
    args: &RunArgs,
    plan: &Plan,
    header: &LazyCell<TraceHeader, impl FnOnce() -> TraceHeader>,
    events: &mut Vec<Event>,
) -> Result<(RunReport, Option<PathBuf>), CommandError> {
    let Some(path) = args.trace_path() else {
        let limit = if args.trace.is_none() { MAX_BUFFERED_EVENTS } else { 0 };
        let report = registry::run(plan, &mut |event| {
            if event.seq < limit {
                events.push(event.clone());
            }
        });
        return Ok((report, None));
    };
    let report = record::run_traced_to_file(path, plan, header)?;
    Ok((report, (!destination::is_stdio(path)).then(|| path.to_owned())))
}

/// Checks that a fresh process produces the same trace hash, and finds the first difference if it
/// doesn't.
fn verify(
    plan: &Plan,
    header: &TraceHeader,
    report: &RunReport,
) -> Result<Verification, CommandError> {
    if rerun::hash_in_child(header)? == report.hash {
        return Ok(Verification::FreshProcess);
    }
    divergence(plan, header)
}

/// Finds the first event at which a run in this process differs from one in a fresh process.
fn divergence(plan: &Plan, header: &TraceHeader) -> Result<Verification, CommandError> {
    let unrepeated = || TraceDifference { seq: 0, at: 0, recorded: None, now: None };
    Ok(Verification::Diverged(
        rerun::first_difference_from_child(plan, header)?.unwrap_or_else(unrepeated),
    ))
}

fn banner(plan: &Plan, seed: Seed, is_built_in: bool, color: Color) -> String {
    let scenario = &plan.scenario;
    let build = record::build_info(scenario);
    let about = format!(
        "{}{}  seed {seed}{}  {} {}  {}, {}, duration {}",
        scenario.name,
        if is_built_in { " (built in)" } else { "" },
        scenario.injected_bug.as_ref().map_or(String::new(), |bug| format!("  injected bug {bug}")),
        build.system,
        build.system_version,
        format::format_count(scenario.cluster.nodes, "node", "nodes"),
        format::format_count(scenario.cluster.clients, "client", "clients"),
        squall_trace::text::format_time(scenario.limits.duration),
    );
    let label = output::label("run", Style::Plain, color.on_stderr());
    let banner = format!("{label}  {}", format::wrap_text(&about, 10, 10));
    match format::format_sampled_settings(plan) {
        lines if lines.is_empty() => banner,
        lines => {
            let label = output::label("sampled", Style::Plain, color.on_stderr());
            format!("{banner}\n{label}  {}", lines.join("\n          "))
        }
    }
}
