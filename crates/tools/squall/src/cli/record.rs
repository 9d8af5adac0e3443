//! Runs a plan while writing its events to a trace or comparing them with a recorded one.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use serde::Serialize;
use squall_scenario::{Plan, Scenario};
use squall_simulator::RunReport;
use squall_system::Nanos;
use squall_system::diagnostics::LogFilter;
use squall_trace::{BuildInfo, Event, TraceHeader};

use crate::cli::output::{self, CommandError, Style};
use crate::cli::{exit, registry, saved_runs};
use crate::recording;

/// The log filter that was passed to `--log`.
static LOG_FILTER: OnceLock<LogFilter> = OnceLock::new();

/// Returns the filter that selects which log records are stored in traces, if one is set.
pub(crate) fn log_filter() -> Option<&'static LogFilter> {
    LOG_FILTER.get()
}

/// Sets the filter that selects which log records are stored in the traces that this command
/// writes.
pub(crate) fn set_log_filter(filter: Option<&LogFilter>) {
    if let Some(filter) = filter {
        LOG_FILTER.get_or_init(|| filter.clone());
    }
}

fn stored_logs() -> Option<&'static LogFilter> {
    log_filter().or_else(registry::server::default_log_filter)
}

/// Builds the trace header for a plan.
pub(crate) fn trace_header(plan: &Plan, overrides: &[(String, String)]) -> TraceHeader {
    recording::trace_header(registry::sut_for(&plan.scenario), plan, overrides)
}

/// Reconstructs the plan from a trace header. `file` is the name to use in error messages.
///
/// # Errors
///
/// Fails if this build can't parse the scenario or doesn't include its system under test.
pub(crate) fn plan(file: &Path, header: &TraceHeader) -> Result<Plan, CommandError> {
    let bad = |problem| CommandError::bad_input(format!("{}: line 1: {problem}", file.display()));
    let mut plan = Plan::from_trace_header(header).map_err(bad)?;
    registry::select_recorded_system(&mut plan.scenario, &header.build.system).map_err(bad)?;
    registry::check(&plan.scenario)?;
    Ok(plan)
}

/// Returns the build information for this binary and the scenario's system under test.
pub(crate) fn build_info(scenario: &Scenario) -> BuildInfo {
    recording::build_info(registry::sut_for(scenario))
}

/// Runs a plan and writes the trace to `out`.
///
/// # Errors
///
/// Returns the first write error, after the run has completed.
pub(crate) fn run_traced<W: Write>(
    plan: &Plan,
    header: &TraceHeader,
    out: W,
) -> io::Result<(RunReport, W)> {
    recording::write_trace(header, stored_logs(), out, |write| registry::run(plan, write))
}

/// Runs a plan and writes its trace atomically to `path`, compressed if the name ends in `.zst`.
pub(crate) fn run_traced_to_file(
    path: &Path,
    plan: &Plan,
    header: &TraceHeader,
) -> Result<RunReport, CommandError> {
    let compress = path.extension().is_some_and(|extension| extension == "zst");
    saved_runs::write_atomically(path, |out| {
        if !compress {
            return run_traced(plan, header, out).map(|(report, _)| report);
        }
        let (report, encoder) = run_traced(plan, header, squall_trace::zstd_encoder(out)?)?;
        encoder.finish()?;
        Ok(report)
    })
}

/// Reruns a failing plan to save its trace in `.squall/runs`, and returns the path. `hash` is the
/// run's trace hash, which determines the directory name.
///
/// # Errors
///
/// Fails if the trace can't be written. If the rerun has a different hash, fails with the exit code
/// for nondeterminism and saves nothing.
pub(crate) fn save_trace(
    plan: &Plan,
    header: &TraceHeader,
    hash: u64,
) -> Result<PathBuf, CommandError> {
    save_run(header, hash, |observer| registry::run(plan, observer))
}

/// Like [`save_trace`], but takes the events from `run`.
pub(crate) fn save_run(
    header: &TraceHeader,
    hash: u64,
    run: impl FnOnce(&mut dyn FnMut(&Event)) -> RunReport,
) -> Result<PathBuf, CommandError> {
    let directory = saved_runs::directory(hash);
    let path = directory.join(format!("{}.zst", saved_runs::TRACE));
    let mut is_same = true;
    let written = saved_runs::write_atomically(&path, |out| {
        let (report, encoder) =
            recording::write_trace(header, stored_logs(), squall_trace::zstd_encoder(out)?, run)?;
        is_same = report.hash == hash;
        if is_same { encoder.finish().map(drop) } else { Err(io::ErrorKind::InvalidData.into()) }
    });
    if !is_same {
        // This only succeeds if the directory holds no trace from an earlier run.
        let _ = std::fs::remove_dir(directory);
        let message = "repeating the run to record its trace produced different events";
        return Err(CommandError::new(exit::NONDETERMINISM, message));
    }
    written?;
    saved_runs::set_latest(saved_runs::Latest::Run);
    saved_runs::remove_old();
    Ok(path)
}

/// The first event at which a run differs from a recording.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct TraceDifference {
    /// The event's sequence number.
    pub(crate) seq: u64,
    /// The event's simulated time in the current run, or the end time if that run has no more
    /// events.
    #[serde(rename = "t")]
    pub(crate) at: Nanos,
    /// The recorded trace line, or `None` if the recording has ended.
    pub(crate) recorded: Option<String>,
    /// The current run's trace line, or `None` if that run has ended.
    pub(crate) now: Option<String>,
}

impl TraceDifference {
    /// Returns the parts of the recorded and the current event that show the difference.
    pub(crate) fn excerpts(&self) -> [String; 2] {
        let lines =
            [&self.recorded, &self.now].map(|line| line.as_deref().unwrap_or("(end of trace)"));
        crate::explanation::differing_parts(lines)
    }

    /// Formats the first differing event of the two runs as human-readable text.
    pub(crate) fn to_text(&self, color: bool) -> String {
        let label = output::label("NONDET", Style::Failure, color);
        if self.recorded.is_none() && self.now.is_none() {
            return format!(
                "{label}  two runs of the same seed differed, but further reruns did not \
                     reproduce the difference\n"
            );
        }
        let [recorded, now] = self.excerpts();
        format!(
            "{label}  diverged at event {} (sim {})\n          recorded  {}\n          now       \
             {}\n",
            self.seq,
            squall_trace::text::format_time(self.at),
            recorded,
            now,
        )
    }
}

/// Returns whether a trace line describes `event`, ignoring annotations such as message contents.
fn is_same_event(line: &str, event: &Event) -> bool {
    matches!(squall_trace::parse_line(line), Ok(Some(other)) if recording::is_same_event(&other, event))
}

/// Runs a plan and compares each event with the next line of `recorded`. Returns the run's report
/// and the first difference, if any.
pub(crate) fn run_compared(
    plan: &Plan,
    recorded: &mut dyn Iterator<Item = String>,
) -> (RunReport, Option<TraceDifference>) {
    let mut difference = None;
    let mut line = String::new();
    let report = registry::run(plan, &mut |event| {
        if difference.is_some() {
            return;
        }
        line.clear();
        squall_trace::write_line(event, &mut line);
        let other = recorded.next();
        if !other.as_ref().is_some_and(|other| *other == line || is_same_event(other, event)) {
            difference = Some(TraceDifference {
                seq: event.seq,
                at: event.at,
                recorded: other,
                now: Some(line.clone()),
            });
        }
    });
    if difference.is_none()
        && let Some(rest) = recorded.next()
    {
        let (seq, at) = (report.events, report.end_time);
        difference = Some(TraceDifference { seq, at, recorded: Some(rest), now: None });
    }
    (report, difference)
}
