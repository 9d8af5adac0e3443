//! The `squall check` command, which checks a recorded history or trace without running a
//! simulation.

use std::path::Path;
use std::time::Instant;

use clap::Args;
use squall_history::History;
use squall_history::formats::{self, FormatHints, ImportedHistory};
use squall_history::linearizability::DetailedVerdict;
use squall_trace::{TraceFooter, Violation};

use crate::cli::args::OutputArgs;
use crate::cli::history::{CheckResult, HistoryArgs};
use crate::cli::output::{Color, CommandError, Format, Style};
use crate::cli::{format, history, output, traces};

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
pub(crate) fn check(args: &CheckArgs, color: Color) -> Result<u8, CommandError> {
    let (path, bytes) = history::read_within(&args.target, &args.history)?;
    let bytes = traces::expand_case(&path, bytes, color)?;
    let found =
        history::parse(&path, &bytes, &args.history.hints(), args.history.effort.input_limit())?;
    let started = Instant::now();
    if !args.output.quiet {
        output::eprint_line(&banner(&path, &found, color.on_stderr()));
    }
    history::print_warnings(&found);
    let mut explained = history::check_history(&found, args.history.effort.after_reading(&bytes));
    let (others, footer) = match found.format {
        formats::HistoryFormat::Trace => recorded_result(&bytes)?,
        _ => (Vec::new(), None),
    };
    // With options such as `--model`, the question is no longer the one that the run answered.
    if let Some(footer) = footer
        .filter(|_| FormatHints { format: None, ..args.history.hints() } == FormatHints::default())
    {
        explained = with_run_verdict(explained, &footer, &found.history);
    }
    let result = CheckResult {
        path: &path,
        input: &found,
        explained,
        other_violations: others,
        wall: started.elapsed(),
    };
    let text = match args.output.result.format {
        Format::Human => result.to_text(color.on_stdout()),
        Format::Json => result.to_json(),
    };
    output::print_result(&text)?;
    Ok(result.exit_code())
}

/// Returns the recorded violations of a trace, except those of linearizability, and its footer.
/// Only the simulator can repeat the other checks, because they depend on the system's contract.
fn recorded_result(bytes: &[u8]) -> Result<(Vec<Violation>, Option<TraceFooter>), CommandError> {
    let mut reader = squall_trace::open_trace(bytes).map_err(CommandError::bad_input)?;
    let mut violations = Vec::new();
    for line in &mut reader {
        let event = line.map_err(CommandError::bad_input)?.event;
        violations.extend(event.and_then(|event| event.kind.violation().cloned()));
    }
    violations.retain(|violation| violation.check != "linearizable");
    Ok((violations, reader.footer().cloned()))
}

/// Combines the result of checking a trace's history with the verdict of its run.
fn with_run_verdict(
    explained: DetailedVerdict,
    run: &TraceFooter,
    history: &History,
) -> DetailedVerdict {
    // This command has its own search limits, so it may decide a history that the run could not.
    let is_undecided = run.verdict == "unknown" && !history::is_search_limit(&run.reason);
    match explained {
        // The run knew which operations a forced membership change was allowed to lose.
        DetailedVerdict::No(_) if run.verdict == "pass" => DetailedVerdict::Yes,
        DetailedVerdict::No(_) => explained,
        _ if is_undecided => DetailedVerdict::Unknown(run.reason.clone()),
        // A scenario can allow a run in which no operation succeeds.
        _ if run.verdict == "pass" && !history::has_success(history) => DetailedVerdict::Yes,
        _ => explained,
    }
}

/// Returns the line printed before the check starts, with the detected format, model and size.
fn banner(path: &Path, found: &ImportedHistory, color: bool) -> String {
    let label = output::label("check", Style::Plain, color);
    let (format, model) = (found.format.name(), found.model.name());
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
    format!("{label}  {}", format::wrap_text(&about, 10, 10))
}
