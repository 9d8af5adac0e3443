//! The `squall report` command, and the HTML reports that other commands save with their results.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Args as ClapArgs;
use squall_history::formats::{FormatHints, HistoryFormat, detect_format};
use squall_history::linearizability::{DetailedVerdict, linearizations};
use squall_report::{ReportInput, SuggestedCommands};
use squall_scenario::Plan;
use squall_system::diagnostics::LogFilter;
use squall_trace::{LoadedTrace, TraceHeader};

use crate::cli::check::{self, HistoryArgs};
use crate::cli::output::{self, Color, CommandError};
use crate::cli::{case, destination, exit, find, format, logs, record, registry, saved_runs};
use crate::recording::MAX_BUFFERED_EVENTS;
pub(crate) use crate::recording::REPORT_FILE as PAGE;

/// Arguments of `squall report`.
#[derive(Debug, ClapArgs)]
pub(crate) struct ReportArgs {
    /// A trace, case or history file, a run directory, a run ID prefix, or `latest`.
    #[arg(value_name = "TARGET")]
    target: String,
    /// The output file, or `-` for stdout. Defaults to report.html, which is written next to the trace for a run in
    /// .squall/runs, and to the current directory otherwise.
    #[arg(short, long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Rerun the trace and include the system's log records: a level such as `debug`, or a filter
    /// such as `info,raft=trace`. Defaults to the records stored in the trace.
    #[arg(long, value_name = "LEVEL")]
    #[arg(value_parser = crate::cli::logs::parse_filter)]
    log: Option<LogFilter>,
    #[command(flatten)]
    history: HistoryArgs,
}

/// Runs `squall report` and prints the path of the report.
pub(crate) fn report(args: &ReportArgs, color: Color) -> Result<u8, CommandError> {
    let (path, bytes) = check::read_within(&args.target, &args.history)?;
    let name = path.display().to_string();
    let is_case = squall_scenario::is_case_file(&name, &bytes);
    let hints = args.history.hints();
    // With history options, a trace is shown as the history that `squall check` would see.
    let is_plain = matches!(hints, FormatHints { model: None, initial: None, keyed: None, .. });
    let format = hints.format.or_else(|| detect_format(&bytes).ok());
    let subject = if is_case && hints == FormatHints::default() {
        logs::record_in_traces(args.log.as_ref());
        from_case(&path, &bytes, color)?
    } else if is_plain && format == Some(HistoryFormat::Trace) {
        from_trace(&*bytes, &path, args.log.as_ref())?
    } else {
        from_history(&path, &bytes, &args.history)?
    };
    let sibling = path.parent().filter(|directory| directory.starts_with(saved_runs::DIRECTORY));
    let sibling = sibling.map_or(PathBuf::from(PAGE), |directory| directory.join(PAGE));
    let file = args.out.as_ref().unwrap_or(&sibling);
    destination::prepare_output_path(&[Some(file)], &[Some(&path)])?;
    saved_runs::write_atomically(file, |out| squall_report::write_report(&subject, out))?;
    if !destination::is_stdio(file) {
        output::print_result(&format!("{}\n", file.display()))?;
    }
    Ok(exit::PASS)
}

/// Writes an HTML report next to a case, such as `shrunk.html` for `shrunk.case.toml`, and returns
/// its path.
///
/// Returns `None` if the report would overwrite `source`, the run that the case was made from. If
/// an error occurs, prints a warning and returns `None`.
pub(crate) fn save_for_case(
    path: &Path,
    text: &str,
    source: &Path,
    color: Color,
) -> Option<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let stem = name.strip_suffix(".case.toml").or(name.strip_suffix(".toml")).unwrap_or(&name);
    let file = path.with_file_name(format!("{stem}.html"));
    if destination::is_same_file(&file, source) {
        return None;
    }
    let written = from_case(path, text.as_bytes(), color).and_then(|subject| {
        saved_runs::write_atomically(&file, |out| squall_report::write_report(&subject, out))
    });
    written.inspect_err(CommandError::warn).ok().map(|()| file)
}

/// Writes the HTML report for a saved trace, and returns its path.
///
/// Returns `None` if the run is too long to load into memory. If an error occurs, prints a warning
/// and returns `None`.
pub(crate) fn save_for_trace(trace: &Path, file: &Path, events: u64) -> Option<PathBuf> {
    if events > MAX_BUFFERED_EVENTS {
        return None;
    }
    let written = open(trace).and_then(|input| {
        let subject = from_trace(input, trace, None)?;
        saved_runs::write_atomically(file, |out| squall_report::write_report(&subject, out))
    });
    written.inspect_err(CommandError::warn).ok().map(|()| file.to_owned())
}

fn open(path: &Path) -> Result<File, CommandError> {
    let unreadable =
        |error| CommandError::environment(format!("cannot read {}: {error}", path.display()));
    File::open(path).map_err(unreadable)
}

/// Checks a history, and finds the linearization points to draw.
fn from_history(
    path: &Path,
    bytes: &[u8],
    args: &HistoryArgs,
) -> Result<ReportInput, CommandError> {
    /// The time limit for finding linearization points. It is short because the points are only an
    /// illustration.
    const MAX_ORDER_TIME: Duration = Duration::from_secs(10);
    let found = check::parse(path, bytes, &args.hints(), args.effort.input_limit())?;
    check::print_warnings(&found);
    let effort = args.effort.after_reading(bytes);
    let verdict = check::check_history(&found, effort);
    let started = Instant::now();
    let orders = match verdict {
        DetailedVerdict::Unknown(_) => Vec::new(),
        _ => linearizations(&found.history, effort.search_limits(&found.history), &mut |_, _| {
            started.elapsed() < effort.check_limit.min(MAX_ORDER_TIME)
        }),
    };
    let name = path.file_name().unwrap_or(path.as_os_str()).to_string_lossy();
    Ok(ReportInput::from_history(&name, &found, verdict, orders))
}

fn from_trace(
    input: impl Read,
    path: &Path,
    log: Option<&LogFilter>,
) -> Result<ReportInput, CommandError> {
    let mut recording = recording(input, path)?;
    if let Some(filter) = log {
        logs::select(&mut recording, filter, path);
    }
    let TraceHeader { name, seed, overrides, .. } = &recording.header;
    // The name in the header doesn't identify the scenario if the run came from a case or a file.
    let named = find::load_scenario(name, overrides, Color::Never).ok();
    let recorded = Plan::from_trace_header(&recording.header).ok();
    let reproduce = match named.map(|scenario| squall_simulator::build_plan(&scenario, *seed)) {
        Some(plan) if recorded.is_some_and(|recorded| recorded == plan) => {
            registry::reproduce_command(name, *seed, overrides)
        }
        _ => command("replay", path),
    };
    Ok(ReportInput::from_trace(
        recording,
        SuggestedCommands { reproduce, inspect: command("inspect", path) },
    ))
}

/// Runs a case to produce its report data. The commands shown in the report refer to the case file.
fn from_case(path: &Path, bytes: &[u8], color: Color) -> Result<ReportInput, CommandError> {
    let trace = run_case(&path.display().to_string(), bytes, color)?;
    let commands =
        SuggestedCommands { reproduce: command("run", path), inspect: command("inspect", path) };
    Ok(ReportInput::from_trace(recording(&*trace, path)?, commands))
}

fn recording(input: impl Read, path: &Path) -> Result<LoadedTrace, CommandError> {
    let bad = |problem| CommandError::bad_input(format!("{}: {problem}", path.display()));
    squall_trace::open_trace(input).map_err(bad)?.read_all().map_err(bad)
}

fn command(name: &str, path: &Path) -> String {
    format!("{} {name} {}", registry::command_name(), format::quote_path(path))
}

/// Runs a case and returns its serialized trace.
fn run_case(name: &str, bytes: &[u8], color: Color) -> Result<Vec<u8>, CommandError> {
    let case = case::parse(name, bytes, &[], color)?;
    let plan = squall_simulator::build_plan(&case.scenario, case.seed);
    let header = record::trace_header(&plan, &[]);
    let traced = record::run_traced(&plan, &header, Vec::new());
    let (_, trace) = traced
        .map_err(|error| CommandError::environment(format!("cannot record the trace: {error}")))?;
    Ok(trace)
}
