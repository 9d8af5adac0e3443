//! Builds and saves the HTML reports of traces and cases.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use squall_report::{ReportInput, SuggestedCommands};
use squall_scenario::Plan;
use squall_system::diagnostics::LogFilter;
use squall_trace::{LoadedTrace, TraceHeader};

use crate::cli::output::{Color, CommandError};
use crate::cli::{destination, find, format, logs, registry, saved_runs, traces};
use crate::recording::MAX_BUFFERED_EVENTS;
pub(crate) use crate::recording::REPORT_FILE as PAGE;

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

pub(crate) fn from_trace(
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
pub(crate) fn from_case(
    path: &Path,
    bytes: &[u8],
    color: Color,
) -> Result<ReportInput, CommandError> {
    let trace = traces::record_case(&path.display().to_string(), bytes, color)?;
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
