//! The `squall report` command, which writes an HTML report for a run or a history.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args as ClapArgs;
use squall_history::formats::{FormatHints, HistoryFormat, detect_format};
use squall_history::linearizability::linearizations;
use squall_report::ReportInput;
use squall_system::diagnostics::LogFilter;

use crate::args::ViolationArgs;
use crate::context::Context;
use crate::execution::{logs, record};
use crate::input::history::{self, HistoryArgs, HistoryVerdict};
use crate::input::registry::Systems;
use crate::printing::output::{self, CommandError};
use crate::storage::{destination, html, saved_runs};

/// Arguments of `squall report`.
#[derive(Debug, ClapArgs)]
pub(crate) struct ReportArgs {
    /// A trace, case or history file, a run directory, a run ID, or `latest`.
    #[arg(value_name = "TARGET")]
    target: String,
    /// The output file, or `-` for stdout. Defaults to a file next to a trace or case in
    /// .squall/runs, and to report.html in the current directory otherwise.
    #[arg(short, long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Rerun the trace and include the system's log records: a level such as `debug`, or a filter
    /// such as `info,raft=trace`. Defaults to the records stored in the trace.
    #[arg(long, value_name = "LEVEL")]
    #[arg(value_parser = logs::parse_filter)]
    log: Option<LogFilter>,
    #[command(flatten)]
    selection: ViolationArgs,
    #[command(flatten)]
    history: HistoryArgs,
}

/// Runs `squall report` and prints the path of the report.
pub(crate) fn report(args: &ReportArgs, context: &Context) -> Result<(), CommandError> {
    let hints = args.history.hints(&context.systems)?;
    let (path, bytes) = history::read_within(&args.target, &args.history)?;

    let name = path.display().to_string();
    let is_case = squall_scenario::is_case_file(&name, &bytes);
    // With history options, a trace is shown as the history that `squall check` would see.
    let is_plain = matches!(hints, FormatHints { model: None, initial: None, keyed: None, .. });
    let format = hints.format.or_else(|| detect_format(&bytes).ok());

    let mut subject = if is_case && hints == FormatHints::default() {
        record::set_log_filter(args.log.as_ref());
        html::from_case(&path, &bytes, context)?
    } else if is_plain && format == Some(HistoryFormat::Trace) {
        html::from_trace(&*bytes, &path, args.log.as_ref(), context)?
    } else {
        from_history(&path, &bytes, &args.history, &context.systems)?
    };
    if let Some(target) = &args.selection.violation {
        subject.focus_on(target).map_err(CommandError::bad_input)?;
    }

    let sibling = match path.starts_with(saved_runs::DIRECTORY) {
        true if is_case => html::page_of_case(&path),
        true => path.with_file_name(html::PAGE),
        false => PathBuf::from(html::PAGE),
    };
    let file = args.out.as_ref().unwrap_or(&sibling);
    destination::prepare_output_path(&[Some(file)], &[&path])?;

    saved_runs::write_atomically(file, |out| squall_report::write_report(&subject, out))?;
    if !destination::is_stdio(file) {
        output::print_result(&format!("{}\n", file.display()))?;
    }
    Ok(())
}

/// Checks a history, and finds the linearization points to draw.
fn from_history(
    path: &Path,
    bytes: &[u8],
    args: &HistoryArgs,
    systems: &Systems,
) -> Result<ReportInput, CommandError> {
    /// The time limit for finding linearization points. It is short because the points are only an
    /// illustration.
    const MAX_ORDER_TIME: Duration = Duration::from_secs(10);

    let found =
        history::parse(path, bytes, &args.hints(systems)?, args.effort.input_limit(), systems)?;
    history::print_warnings(&found);

    let effort = args.effort.after_reading(bytes);
    let verdict = history::check_history(&found, effort);

    let started = Instant::now();
    let orders = match verdict {
        HistoryVerdict::Inconclusive(_) => Vec::new(),
        _ => linearizations(&found.history, effort.search_limits(&found.history), &mut |_, _| {
            started.elapsed() < effort.check_limit.min(MAX_ORDER_TIME)
        }),
    };
    let name = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy();
    Ok(ReportInput::from_history(&name, &found, verdict.into(), orders))
}
