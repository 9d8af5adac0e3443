//! Runs a plan while writing its events to a trace or comparing them with a recorded one.

use std::io::Write;
use std::path::Path;
use std::sync::OnceLock;

use squall_simulator::{RunDivergence, RunReport};
use squall_sweep::{Divergence, RunRecord};
use squall_system::Nanos;
use squall_system::diagnostics::LogFilter;
use squall_trace::{Event, TestOutcome};

use crate::cli::printing::output::{self, CommandError};
use crate::cli::storage::saved_runs;
use crate::planned_run::PlannedRun;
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

/// Simulates `run` and writes its trace to `out`.
pub(crate) fn run_traced(run: &PlannedRun, out: impl Write) -> std::io::Result<Recording> {
    run.record(log_filter(), out)
}

/// Simulates `run` and writes its trace to `path`, which is compressed if its name ends in `.zst`.
pub(crate) fn run_traced_to_file(path: &Path, run: &PlannedRun) -> Result<Recording, CommandError> {
    saved_runs::write_atomically(path, |out| {
        if path.extension().is_none_or(|extension| extension != "zst") {
            return run_traced(run, out);
        }

        let mut encoder = squall_trace::zstd_encoder(out)?;
        let recording = run_traced(run, &mut encoder)?;
        encoder.finish().map(|_| recording)
    })
}

/// Returns the record of a `run` that has ended with `report`. Its outcome is that of the verdict.
pub(crate) fn of_run(run: &PlannedRun, report: &RunReport) -> RunRecord {
    RunRecord {
        scenario: Some(run.plan.scenario.name.clone()),
        seed: Some(run.plan.seed),
        hash: Some(format!("{:016x}", report.hash)),
        events: Some(report.events),
        ..RunRecord::new(&report.verdict)
    }
}

/// The first event at which a run differs from a recording.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TraceDifference {
    /// The event's sequence number.
    pub(crate) seq: u64,
    /// The event's simulated time in the current run, or the end time if that run has no more
    /// events.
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

    /// Returns the difference in the form that a run's record has.
    pub(crate) fn to_divergence(&self) -> Divergence {
        let [first, second] = self.excerpts();
        Divergence {
            seq: self.seq,
            t: self.at,
            first: self.recorded.as_ref().map(|_| first),
            second: self.now.as_ref().map(|_| second),
        }
    }

    /// Formats the first differing event of the two runs as human-readable text.
    pub(crate) fn to_text(&self, color: bool) -> String {
        let label = output::outcome(TestOutcome::Nondeterministic, color);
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
