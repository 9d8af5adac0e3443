//! The `squall shrink` command, which minimizes a failing run to a small, readable case.
//!
//! The search itself is in the testbed. This module enforces the time budget and saves the best
//! case periodically, so that an interrupted search loses little. The final case is verified in a
//! fresh process before it is reported.

mod text;

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args as ClapArgs;
use squall_scenario::{Case, CaseExpect, Plan, Recorded, Scenario};
use squall_testbed::shrink::{Candidate, Progress, Shrunk, Size};

use crate::cli::args::{OutputArgs, duration};
use crate::cli::case::CaseOutcome;
use crate::cli::output::{self, Color, CommandError, Format};
use crate::cli::sweep::Signals;
use crate::cli::{case, exit, find, page, program, record, replay, runs, words};
use crate::lookup;

/// Arguments of `squall shrink`.
#[derive(Debug, ClapArgs)]
pub(crate) struct ShrinkArgs {
    /// A trace or case file, a run directory, a run ID prefix, or `latest`.
    #[arg(value_name = "TARGET")]
    pub(crate) target: String,
    /// The output case file. Defaults to shrunk.case.toml next to the trace.
    #[arg(short, long, value_name = "FILE")]
    pub(crate) output: Option<PathBuf>,
    /// Stop after about this much wall-clock time and keep the smallest case found.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = duration)]
    pub(crate) budget: Duration,
    #[command(flatten)]
    pub(crate) print: OutputArgs,
}

/// The time budget for the `--shrink` flag of other commands.
const BUDGET: Duration = Duration::from_secs(60);

/// Minimum time between saves of the best case so far.
const WRITE_EVERY: Duration = Duration::from_millis(500);

/// Maximum length in characters of a title taken from a violation message.
const TITLE_MAX: usize = 160;

/// The default file name of a shrunk case.
pub(crate) const SHRUNK: &str = "shrunk.case.toml";

/// A failing plan and its signature.
pub(crate) struct Failure {
    title: String,
    pub(crate) signature: String,
    pub(crate) plan: Plan,
}

/// The result of shrinking a failure.
struct Smaller {
    failure: Failure,
    shrunk: Shrunk,
    case: Case,
    path: PathBuf,
    /// Failures with other signatures that the search came across, and the case file saved for
    /// each.
    slipped: Vec<(String, PathBuf)>,
    /// The path of the HTML report.
    page: Option<PathBuf>,
    wall: Duration,
}

/// Runs `squall shrink` and returns its exit code.
pub(crate) fn shrink(args: &ShrinkArgs, color: Color) -> Result<u8, CommandError> {
    let signals = Signals::listen().map_err(CommandError::environment)?;
    let source = runs::trace_of(&args.target)?;
    let failure = failure(&source, color)?;
    let path = args.output.clone().unwrap_or_else(|| place(&source));
    let quiet = args.print.quiet;
    let result = smallest(failure, path, args.budget, &signals, quiet, color)?;
    let text = match args.print.result.format {
        Format::Human => text::human(&result, color.on_stdout()),
        Format::Json => format!("{}\n", text::json(&result)),
    };
    output::result(&text)?;
    Ok(signals.exit().unwrap_or(exit::PASS))
}

/// Shrinks a newly saved trace with the default budget and returns the text to print. This
/// implements `--shrink` for `run` and `sweep`.
pub(crate) fn at_once(trace: &Path, quiet: bool, color: Color) -> Result<String, CommandError> {
    let signals = Signals::listen().map_err(CommandError::environment)?;
    let name = lookup::stem(Path::new(&lookup::stem(trace)));
    let path = trace.with_file_name(match runs::TRACE.starts_with(&name) {
        true => SHRUNK.to_owned(),
        false => format!("{name}-{SHRUNK}"),
    });
    let found = smallest(failure(trace, color)?, path, BUDGET, &signals, quiet, color)?;
    Ok(text::human(&found, color.on_stdout()))
}

/// Shrinks until the case is minimal, the budget is used up or a signal arrives, then verifies and
/// saves the result.
fn smallest(
    mut failure: Failure,
    path: PathBuf,
    budget: Duration,
    signals: &Signals,
    quiet: bool,
    color: Color,
) -> Result<Smaller, CommandError> {
    let started = Instant::now();
    let mut written = started;
    let mut trouble = None;
    let mut line = text::Line::new(quiet, color.on_stderr());
    line.begin(&failure.signature, &failure.plan);
    // Reserve a tenth of the budget for verification and the HTML report.
    let search = budget.mul_f64(0.9);
    let mut go_on = |progress: &Progress<'_>| {
        line.show(progress);
        if progress.is_new && written.elapsed() > WRITE_EVERY {
            written = Instant::now();
            let case = case_of(&failure.title, progress.signature, progress.best, progress.size);
            trouble = write(&path, &case, &[]).err();
        }
        trouble.is_none() && !signals.came() && started.elapsed() < search
    };
    let shrunk =
        squall_testbed::shrink::shrink(&failure.plan, &failure.signature, &mut attempt, &mut go_on);
    line.end();
    if let Some(stop) = trouble {
        return Err(stop);
    }
    let shrunk = shrunk.map_err(|now| gone(&failure.signature, &now))?;
    failure.signature.clone_from(&shrunk.signature);
    let case = verified(&failure, &shrunk, color)?;
    let text = write(&path, &case, &shrunk.ranges)?;
    let page = page::keep_case(&path, &text, color);
    let slipped = slipped(&failure, &shrunk, &path)?;
    Ok(Smaller { failure, shrunk, case, path, page, slipped, wall: started.elapsed() })
}

/// Runs a candidate plan. A plan with fewer voters than the system needs is rejected, because the
/// testbed would silently add them back.
fn attempt(plan: &Plan, observer: &mut dyn FnMut(&squall_trace::Event)) -> squall_testbed::Report {
    let mut report = program::run(plan, observer);
    if plan.scenario.cluster.nodes < program::contract(&plan.scenario).voters_min {
        report.verdict = squall_trace::Verdict::Unknown("the system needs more voters".into());
    }
    report
}

/// Builds the error for a failure that no longer reproduces.
pub(crate) fn gone(signature: &str, now: &str) -> CommandError {
    let message = format!(
        "error: the failure does not reproduce: expected {signature}, but the verdict is \
             now {now}"
    );
    CommandError { code: exit::GONE, message }
}

/// Loads the failing plan and its signature from a trace or case.
pub(crate) fn failure(source: &Path, color: Color) -> Result<Failure, CommandError> {
    let name = source.display().to_string();
    if squall_scenario::is_case(&name, &find::head(source)?) {
        let Case { title, expect, scenario, seed, .. } = case::load(source, &[], color)?;
        let CaseExpect::Fail { signature } = expect else {
            return Err(CommandError::bad_input(format!(
                "cannot use {name}: the case expects to pass, and this command needs a \
                     failure"
            )));
        };
        let plan = program::founded(&squall_testbed::plan(&scenario, seed)).into_owned();
        let report = program::run(&plan, &mut |_| {});
        let now =
            report.verdict.signature().filter(|now| squall_scenario::is_signature(&signature, now));
        return Ok(Failure { title, signature: now.unwrap_or(signature), plan });
    }
    let (plan, footer) = replay::ends(source)?;
    let Some(signature) = footer.signature else {
        return Err(CommandError::bad_input(format!(
            "cannot use {name}: the run did not fail, and this command needs a failure"
        )));
    };
    let title = words::cut(&words::one_line(&footer.reason), TITLE_MAX);
    Ok(Failure { title, signature, plan })
}

fn recorded(scenario: &Scenario, hash: &str, events: u64) -> Recorded {
    let build = record::build(scenario);
    Recorded {
        squall: build.squall,
        system: format!("{} {}", build.system, build.system_version),
        hash: hash.to_owned(),
        events,
    }
}

/// Builds an unverified case from a candidate, with a placeholder hash.
fn case_of(title: &str, signature: &str, candidate: &Candidate, size: Size) -> Case {
    let expect = CaseExpect::Fail { signature: signature.to_owned() };
    let plan = squall_testbed::plan(&candidate.scenario, candidate.seed);
    let run = (candidate.seed, plan.faults.as_slice());
    let recorded = recorded(&candidate.scenario, "000000000000", size.events);
    Case::of_run(title.to_owned(), expect, &candidate.scenario, run, recorded)
}

/// Serializes the best candidate as a case, parses it again, and checks that it fails as expected
/// both here and in a fresh process.
fn verified(failure: &Failure, shrunk: &Shrunk, color: Color) -> Result<Case, CommandError> {
    let case = case_of(&failure.title, &failure.signature, &shrunk.best, shrunk.size[1]);
    let mut case = case::parse("the shrunk case", case.to_text().as_bytes(), &[], color)?;
    let (outcome, report) = case::run(&case)?;
    if outcome != CaseOutcome::Held {
        let code = outcome.exit();
        let message =
            format!("error: the shrunk case failed verification with outcome `{}`", outcome.name());
        return Err(CommandError { code, message });
    }
    // Use the shrunk run's message as the title, because node names and times may have changed.
    if let squall_trace::Verdict::Fail(found) = &report.verdict
        && let Some(first) = found.iter().find(|found| found.signature() == failure.signature)
    {
        case.title = words::cut(&words::one_line(&first.message), TITLE_MAX);
        case.scenario.about.clone_from(&case.title);
    }
    let hash = squall_trace::hash_text(report.hash);
    case.recorded = Some(recorded(&case.scenario, &hash, report.events));
    Ok(case)
}

fn write(path: &Path, case: &Case, ranges: &[String]) -> Result<String, CommandError> {
    let mut text = case.to_text();
    if !ranges.is_empty() {
        text.push_str("\n# The failure still occurs if any one of these is varied:\n");
        text.extend(ranges.iter().map(|range| format!("#   {range}\n")));
    }
    runs::write_whole(path, |out| out.write_all(text.as_bytes()))?;
    Ok(text)
}

/// Saves a case for each failure with a different signature that the search came across.
fn slipped(
    failure: &Failure,
    shrunk: &Shrunk,
    path: &Path,
) -> Result<Vec<(String, PathBuf)>, CommandError> {
    let mut written = Vec::new();
    for (signature, candidate) in &shrunk.slipped {
        let plain = |c: char| if c.is_ascii_alphanumeric() || c == '-' { c } else { '-' };
        let name: String = signature.chars().map(plain).collect();
        let to = path.with_file_name(format!("slipped-{name}.case.toml"));
        let title = format!("{signature}, found while shrinking {}", failure.signature);
        write(&to, &case_of(&title, signature, candidate, Size::default()), &[])?;
        written.push((signature.clone(), to));
    }
    Ok(written)
}

/// Returns the default output path, which is next to the source trace or case.
fn place(source: &Path) -> PathBuf {
    let name = source.file_name().unwrap_or_default().to_string_lossy();
    match name.strip_suffix(".case.toml") {
        Some(stem) => source.with_file_name(format!("{stem}-shrunk.case.toml")),
        None => source.with_file_name(SHRUNK),
    }
}
