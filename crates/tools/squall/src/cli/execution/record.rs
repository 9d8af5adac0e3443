//! Runs a plan while writing its events to a trace or comparing them with a recorded one.

use std::io::Write;
use std::path::Path;
use std::sync::OnceLock;

use serde::Serialize;
use squall_scenario::{Plan, Scenario};
use squall_simulator::{RunDivergence, RunReport};
use squall_system::Nanos;
use squall_system::diagnostics::LogFilter;
use squall_trace::{BuildInfo, Event, TraceHeader};

use crate::cli::input::registry;
use crate::cli::printing::output::{self, CommandError, Style};
use crate::cli::storage::saved_runs;
use crate::recording::{self, Recording};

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

/// Runs `plan` and writes its trace to `out`.
pub(crate) fn run_traced(
    plan: &Plan,
    header: &TraceHeader,
    out: impl Write,
) -> std::io::Result<Recording> {
    Recording::new(header, log_filter(), out, &|observer| registry::run(plan, observer))
}

/// Runs `plan` and writes its trace to `path`, which is compressed if its name ends in `.zst`.
pub(crate) fn run_traced_to_file(
    path: &Path,
    plan: &Plan,
    header: &TraceHeader,
) -> Result<Recording, CommandError> {
    saved_runs::write_atomically(path, |out| {
        if path.extension().is_none_or(|extension| extension != "zst") {
            return run_traced(plan, header, out);
        }
        let mut encoder = squall_trace::zstd_encoder(out)?;
        let recording = run_traced(plan, header, &mut encoder)?;
        encoder.finish().map(|_| recording)
    })
}

/// The first event at which a run differs from a recording.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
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

impl From<RunDivergence> for TraceDifference {
    fn from(RunDivergence { seq, at, first, second }: RunDivergence) -> Self {
        let recorded = first.as_ref().map(Event::to_json);
        let now = second.as_ref().map(Event::to_json);
        TraceDifference { seq, at, recorded, now }
    }
}

impl TraceDifference {
    /// Returns the parts of the recorded and the current event that show the difference.
    pub(crate) fn excerpts(&self) -> [String; 2] {
        let lines =
            [&self.recorded, &self.now].map(|line| line.as_deref().unwrap_or("(end of trace)"));
        recording::differing_parts(lines)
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

/// Runs a plan and compares each event with the next line of `recorded`. Returns the run's report
/// and the first difference, if any.
pub(crate) fn run_compared(
    plan: &Plan,
    recorded: &mut dyn Iterator<Item = Event>,
) -> (RunReport, Option<TraceDifference>) {
    let (report, divergence) =
        squall_simulator::first_divergence(recorded, |observer| registry::run(plan, observer));
    (report, divergence.map(TraceDifference::from))
}
