//! Runs a plan while writing its events to a trace or comparing them with a recorded one.

use std::io::Write;
use std::path::Path;
use std::sync::OnceLock;

use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::{self, Recording};
use squall_simulator::{LivenessNote, RunDivergence, RunReport};
use squall_sweep::{Divergence, Note, RunRecord};
use squall_system::diagnostics::LogFilter;
use squall_trace::{CheckId, Event, TestVerdict};

use crate::printing::output::{self, CommandError};
use crate::storage::saved_runs;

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
    Recording::new(&run.header(), log_filter(), out, &|observer| run.simulate_once(observer))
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

/// Returns the record of a `run` that has ended with `report`.
pub(crate) fn of_run(run: &PlannedRun, report: &RunReport) -> RunRecord {
    let record = RunRecord::new(&report.verdict);
    RunRecord {
        reason: record.reason.clone().or(report.setup_error.clone()),
        scenario: Some(run.plan.scenario.name.clone()),
        seed: Some(run.plan.seed),
        settings: run.sut.setting_values(&run.plan.scenario),
        hash: Some(format!("{:016x}", report.hash)),
        events: Some(report.events),
        ..record
    }
}

/// Returns the notes on what has happened in a run, for both `run` and `sweep`.
pub(crate) fn notes(report: &RunReport) -> Vec<Note> {
    let mut notes = Vec::new();
    for function in &report.spins {
        notes.push(Note {
            topic: format!("spin in {function}"),
            text: format!("a thread spun in `{function}` for over half a second"),
            duration: None,
            is_routine: false,
        });
    }

    // A stall is an outage itself, and any new failure matters more than one. But a known crash, for
    // example, must not hide that the cluster also froze.
    let mut violations = report.verdict.violations().iter();
    if violations.any(|found| found.status.known_as().is_none() || found.is_from(CheckId::Liveness))
    {
        return notes;
    }

    for note in &report.availability.notes {
        notes.push(Note {
            topic: note.topic().to_owned(),
            text: note.to_string(),
            duration: note.outage().map(|outage| outage.duration),
            is_routine: matches!(note, LivenessNote::MostlyUnsuccessful { .. }),
        });
    }
    notes
}

/// Converts the first difference between two runs to excerpts of their trace lines.
pub(crate) fn divergence(RunDivergence { seq, at, first, second }: RunDivergence) -> Divergence {
    let lines = [&first, &second].map(|event| event.as_ref().map(Event::to_json));
    let [old, new] =
        recording::differing_parts(lines.each_ref().map(|line| line.as_deref().unwrap_or("")));
    Divergence { seq, t: at, first: first.map(|_| old), second: second.map(|_| new) }
}

/// Formats a divergence for the terminal. One without events stands for a difference that could not
/// be reproduced.
pub(crate) fn format_divergence(divergence: &Divergence, color: bool) -> String {
    let label = output::verdict(TestVerdict::Nondeterministic, color);
    if divergence.first.is_none() && divergence.second.is_none() {
        return format!(
            "{label}  two runs of the same seed differed, but further reruns did not \
                 reproduce the difference\n"
        );
    }

    let [recorded, now] = divergence.excerpts();
    format!(
        "{label}  diverged at event {} (sim {})\n          recorded  {}\n          now       \
         {}\n",
        divergence.seq,
        squall_trace::text::format_time(divergence.t),
        recorded,
        now,
    )
}
