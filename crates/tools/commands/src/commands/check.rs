//! The `squall check` command, which checks a recorded history or trace without running a
//! simulation.

use std::path::Path;
use std::time::Instant;

use clap::Args;
use squall_history::History;
use squall_history::formats::{self, FormatHints, ImportedHistory};
use squall_history::linearizability::SearchLimits;
use squall_scenario::Plan;
use squall_trace::{CheckId, Inconclusive, InconclusiveCause, TraceFooter, Violation};

use crate::args::OutputArgs;
use crate::context::Context;
use crate::input::history::{self, CheckResult, HistoryArgs, HistoryVerdict};
use crate::input::traces;
use crate::printing::format;
use crate::printing::output::{self, CommandError, Format, Style};

/// Arguments of `squall check`.
#[derive(Debug, Args)]
pub(crate) struct CheckArgs {
    /// A history, trace or case file, a run directory, a run ID, `latest`, or `-` for stdin.
    #[arg(value_name = "FILE")]
    pub(crate) target: String,
    #[command(flatten)]
    pub(crate) history: HistoryArgs,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// Runs `squall check` and returns its exit code.
pub(crate) fn check(args: &CheckArgs, context: &Context) -> Result<u8, CommandError> {
    let hints = args.history.hints(&context.systems)?;
    let (path, bytes) = history::read_within(&args.target, &args.history)?;
    let bytes = traces::expand_case(&path, bytes, context)?;
    let found =
        history::parse(&path, &bytes, &hints, args.history.effort.input_limit(), &context.systems)?;

    let started = Instant::now();
    if !args.output.quiet {
        output::eprint_line(&banner(&path, &found, context.color.on_stderr()));
    }
    history::print_warnings(&found);

    let mut explained = history::check_history(&found, args.history.effort.after_reading(&bytes));
    let mut violations = Vec::new();
    if found.format == formats::HistoryFormat::Trace {
        let footer;
        (violations, footer) = check_trace(&path, &bytes, &found.history)?;
        if (FormatHints { format: None, ..hints }) == FormatHints::default() {
            explained = with_run_verdict(explained, &violations, &footer, &found.history);
        } else {
            // The flags change the meaning of the history.
            violations.retain(|found| !found.is_from(CheckId::Linearizable));
        }
    }
    if let HistoryVerdict::NotLinearizable { proof, others, .. } = &explained
        && violations.iter().all(|found| !found.is_from(CheckId::Linearizable))
    {
        let proofs = std::iter::once(&**proof).chain(others);
        violations.splice(..0, proofs.map(Violation::from));
    }

    let result =
        CheckResult { path: &path, input: &found, explained, violations, wall: started.elapsed() };
    let text = match args.output.result.format {
        Format::Human => result.to_text(context.color.on_stdout()),
        Format::Json => result.to_record().to_line(),
    };
    output::print_result(&text)?;
    Ok(result.to_record().verdict.exit_code())
}

/// Applies all checks to the events of a valid trace. Returns the violations and the footer.
fn check_trace(
    path: &Path,
    bytes: &[u8],
    history: &History,
) -> Result<(Vec<Violation>, TraceFooter), CommandError> {
    let bad = |problem| CommandError::bad_input(format!("{}: line 1: {problem}", path.display()));
    let mut reader = squall_trace::open_trace(bytes).map_err(CommandError::bad_input)?;
    let plan = Plan::from_trace_header(reader.header()).map_err(bad)?;

    let limits = SearchLimits::new(plan.scenario.limits.check_max);
    let events = &mut reader.by_ref().filter_map(|line| line.ok()?.event);
    let violations = squall_simulator::check_events(&plan, events, history, limits);
    Ok((violations, reader.footer().cloned().expect("a trace without a footer is invalid")))
}

/// Adjusts the verdict on a run's history to the rest of the run. A forced membership may lose
/// writes, and a run that skipped part of its scenario is inconclusive.
fn with_run_verdict(
    explained: HistoryVerdict,
    violations: &[Violation],
    run: &TraceFooter,
    history: &History,
) -> HistoryVerdict {
    let is_linearizable = violations.iter().all(|found| !found.is_from(CheckId::Linearizable));
    match (explained, run.cause) {
        (HistoryVerdict::NotLinearizable { .. }, None) if is_linearizable => {
            HistoryVerdict::Linearizable
        }
        (failure @ HistoryVerdict::NotLinearizable { .. }, _) => failure,
        // The search has just been repeated, possibly with higher limits.
        (explained, Some(InconclusiveCause::SearchLimit)) => explained,
        (_, Some(cause)) => HistoryVerdict::Inconclusive(Inconclusive::new(cause, &run.reason)),
        _ if run.signature.is_none() && !history.has_success() => HistoryVerdict::Linearizable,
        (explained, None) => explained,
    }
}

/// Returns the line printed before the check starts, with the detected format, model and size.
fn banner(path: &Path, found: &ImportedHistory, color: bool) -> String {
    let label = output::label("check", Style::Plain, color);
    let format = found.format.name();
    let model = found.model.name();
    let keyed = match (found.format.keys_are_optional(), found.keyed) {
        (true, true) => "keyed, ",
        (true, false) => "plain, ",
        (false, _) => "",
    };

    let about = format!(
        "{}  {format}, {model}, {keyed}{}",
        path.display(),
        history::describe_history_size(found)
    );
    format!("{label}  {}", format::wrap_after_label(&about))
}
