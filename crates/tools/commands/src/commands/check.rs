//! The `squall check` command, which checks a recorded history or trace without running a
//! simulation.

use std::path::Path;
use std::time::Instant;

use clap::Args;
use squall_history::History;
use squall_history::formats::{self, FormatHints, ImportedHistory};
use squall_history::linearizability::SearchLimits;
use squall_scenario::Plan;
use squall_simulator::{check_events, check_stored_event};
use squall_system::Nanos;
use squall_trace::text::escape_controls;
use squall_trace::{CheckId, Inconclusive, InconclusiveCause, TraceError, TraceFooter, Violation};

use crate::args::OutputArgs;
use crate::context::Context;
use crate::input::history::{self, CheckResult, HistoryArgs, HistoryVerdict};
use crate::input::{signatures, traces};
use crate::printing::format;
use crate::printing::output::{self, Color, CommandError};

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
        output::eprint_line(&banner(&path, &found, context.color));
    }
    history::print_warnings(&found);

    let mut explained = history::check_history(&found, args.history.effort.after_reading(&bytes));
    let mut violations = Vec::new();
    if found.format == formats::HistoryFormat::Trace {
        let trace = check_trace(&bytes, &found)
            .map_err(|problem| CommandError::bad_input(format!("{}: {problem}", path.display())))?;
        violations = trace.violations;
        if (FormatHints { format: None, ..hints }) == FormatHints::default() {
            explained = match trace.gap {
                Some(gap) => with_gap(explained, &violations, gap),
                None => with_run_verdict(explained, &violations, &trace.footer, &found.history),
            };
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
    let record = result.to_record();
    args.output.print(&result.to_text(context.color.on_stdout()), &record)?;
    Ok(record.verdict.exit_code())
}

/// The result of applying all checks to the events of a trace.
struct CheckedTrace {
    violations: Vec<Violation>,
    footer: TraceFooter,
    /// The part of the trace that this build doesn't know, as a sentence, if there is one.
    gap: Option<String>,
}

/// Applies all checks to the events of a valid trace, whose client history is `found`.
fn check_trace(bytes: &[u8], found: &ImportedHistory) -> Result<CheckedTrace, TraceError> {
    let mut reader = squall_trace::open_trace(bytes)?;
    let plan = Plan::from_trace_header(reader.header());

    // While the checks run, note the recorded violations and the first event that can't be read.
    let mut recorded = Vec::new();
    let mut complete_until = Nanos::MAX;
    let mut impossible = None;
    let lines = reader.by_ref().map_while(Result::ok).take_while(|line| {
        let problem = line.event.as_ref().and_then(|event| check_stored_event(event).err());
        impossible = problem.map(|message| TraceError::at(line.number, message));
        impossible.is_none()
    });
    let mut events = lines.filter_map(|line| {
        if let (None, Some(unknown)) = (&line.event, &line.unknown)
            && unknown.is_event
        {
            complete_until = complete_until.min(unknown.at);
        }
        recorded.extend(line.event.as_ref().and_then(|event| event.kind.violation()).cloned());
        line.event
    });
    let (mut violations, gap) = match plan {
        Ok(plan) => {
            let limits = SearchLimits::new(plan.scenario.limits.check_max);
            let history = &found.history;
            let violations = check_events(&plan, &mut events, history, limits);
            (violations, found.unknown_lines.clone())
        }
        Err(error) => {
            events.for_each(drop);
            (Vec::new(), Some(format!("this build of Squall doesn't know the trace's {error}")))
        }
    };
    if let Some(error) = impossible {
        return Err(error);
    }

    let footer = reader.footer().cloned().expect("a trace without a footer is invalid");
    let gap = gap.or_else(|| unexplained_verdict(&footer, &recorded));

    // A missing event can look like a violation: without a write, its value was never written. So
    // beyond that event, rely on the build that wrote the trace, which saw all of them. The same goes
    // for a rule that only that build has.
    violations.retain(|violation| violation.at < complete_until);
    let rules = signatures::all();
    recorded.retain(|old| {
        let has_rule = rules.iter().any(|(rule, _)| *rule == old.signature.without_details());
        (gap.is_some() || !has_rule) && violations.iter().all(|new| new.signature != old.signature)
    });
    violations.extend(recorded);
    violations.sort_by_key(Violation::precedence);

    Ok(CheckedTrace { violations, footer, gap })
}

/// Returns a sentence about the verdict in a `footer`, if this build can't tell how the run came by it.
fn unexplained_verdict(footer: &TraceFooter, recorded: &[Violation]) -> Option<String> {
    let verdict = escape_controls(&footer.verdict);
    let is_explained = match &*verdict {
        "pass" => true,
        "fail" => !recorded.is_empty(),
        "inconclusive" => footer.cause.is_some(),
        _ => false,
    };
    (!is_explained).then(|| format!("the trace has the verdict `{verdict}`, but no known cause"))
}

/// Adjusts the verdict on a run's history to a `gap` in its trace, which rules out a pass.
fn with_gap(explained: HistoryVerdict, violations: &[Violation], gap: String) -> HistoryVerdict {
    let is_confirmed = violations.iter().any(|found| found.is_from(CheckId::Linearizable));
    match explained {
        HistoryVerdict::NotLinearizable { .. } if is_confirmed => explained,
        _ => HistoryVerdict::Inconclusive(Inconclusive::new(InconclusiveCause::UnknownLines, gap)),
    }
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
fn banner(path: &Path, found: &ImportedHistory, color: Color) -> String {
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
    output::status_line("check", &format::wrap_after_label(&about), color)
}
