//! Builds and saves the HTML reports of traces and cases.

use std::io::Read;
use std::path::{Path, PathBuf};

use squall_report::{ReportInput, SuggestedCommands};
use squall_scenario::Plan;
use squall_system::diagnostics::LogFilter;
use squall_trace::TraceHeader;

use crate::context::Context;
use crate::input::{find, traces};
use crate::printing::output::CommandError;
use crate::printing::{format, invocation};
use crate::storage::{destination, saved_runs};

pub(crate) use squall::internal::recording::REPORT_FILE as PAGE;

/// Writes the HTML report of a case to `directory`, such as `shrunk.html` for `shrunk.case.toml`,
/// and returns its path.
///
/// Returns `None` if the report would overwrite `source`, the run that the case was made from. If
/// an error occurs, prints a warning and returns `None`.
pub(crate) fn save_for_case(
    path: &Path,
    text: &str,
    directory: &Path,
    source: &Path,
    context: &Context,
) -> Option<PathBuf> {
    let file = directory.join(page_of_case(path).file_name()?);
    if destination::is_same_file(&file, source) {
        return None;
    }

    let input = from_case(path, text.as_bytes(), context).inspect_err(CommandError::warn).ok()?;
    save(&input, file)
}

/// Returns the default path of a case's report.
pub(crate) fn page_of_case(path: &Path) -> PathBuf {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let stem = name.strip_suffix(".case.toml").or(name.strip_suffix(".toml")).unwrap_or(&name);
    path.with_file_name(format!("{stem}.html"))
}

/// Writes a report to `file`. Prints a warning and returns `None` if that fails.
pub(crate) fn save(input: &ReportInput, file: PathBuf) -> Option<PathBuf> {
    let written =
        saved_runs::write_atomically(&file, |out| squall_report::write_report(input, out));
    written.inspect_err(CommandError::warn).ok()?;
    Some(file)
}

/// Returns the commands that the report on a `trace` suggests. By default, the run is reproduced
/// by replaying the trace.
pub(crate) fn commands(trace: &Path, reproduce: Option<&str>) -> SuggestedCommands {
    let reproduce = reproduce.map_or_else(|| command("replay", trace), str::to_owned);
    SuggestedCommands { reproduce, inspect: command("inspect", trace) }
}

pub(crate) fn from_trace(
    input: impl Read,
    path: &Path,
    log: Option<&LogFilter>,
    context: &Context,
) -> Result<ReportInput, CommandError> {
    let mut recording = traces::load(input, path)?;
    if let Some(filter) = log {
        traces::select_logs(&mut recording, filter, path, context);
    }

    let TraceHeader { name, seed, overrides, .. } = &recording.header;
    // The name in the header doesn't identify the scenario if the run came from a case or a file.
    let named = find::load_scenario(name, overrides, context).ok();
    let recorded = Plan::from_trace_header(&recording.header).ok();
    let plan = named.map(|named| squall_simulator::build_plan(&named.scenario, *seed));
    let reproduce = (plan.is_some() && plan == recorded && recording.header.verify().is_ok())
        .then(|| invocation::reproduce_command(name, *seed, overrides));

    Ok(ReportInput::from_trace(recording, commands(path, reproduce.as_deref())))
}

/// Runs a case to produce its report data. The commands shown in the report refer to the case file.
pub(crate) fn from_case(
    path: &Path,
    bytes: &[u8],
    context: &Context,
) -> Result<ReportInput, CommandError> {
    let trace = traces::record_case(&path.display().to_string(), bytes, context)?;
    let commands =
        SuggestedCommands { reproduce: command("run", path), inspect: command("inspect", path) };
    Ok(ReportInput::from_trace(traces::load(&*trace, path)?, commands))
}

fn command(name: &str, path: &Path) -> String {
    format!("{} {name} {}", invocation::command_name(), format::quote_path(path))
}
