//! Runs a plan while writing its events to a trace or comparing them with a recorded one.

use std::io::Write;
use std::path::Path;
use std::sync::{Once, OnceLock};

use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::{self, Recording};
use squall_simulator::{RunDivergence, RunReport};
use squall_sweep::{Divergence, RunRecord};
use squall_system::diagnostics::LogFilter;
use squall_trace::account::WORKAROUND_WARNING;
use squall_trace::{Event, TestVerdict};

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

/// Warns if `run` has a workaround on, for a command that prints no account. It warns only once, because
/// a corpus has many runs of one system.
pub(crate) fn warn_of_workarounds(run: &PlannedRun) {
    static WARNING: Once = Once::new();

    if !run.sut.active_workarounds(&run.plan.scenario).is_empty() {
        WARNING.call_once(|| output::eprint_line(&format!("    note  {WORKAROUND_WARNING}")));
    }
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
