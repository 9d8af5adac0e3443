//! Saves a trace and an HTML report for the earliest failure of each signature.
//!
//! Each trace is recorded by rerunning the seed in the parent process. Comparing its hash with the
//! one the worker reported also checks determinism.

use std::collections::BTreeMap;
use std::path::PathBuf;

use squall_sweep::summary::RunId;
use squall_sweep::{RecordSet, SweepPlan, SweepSummary};
use squall_trace::Event;

use super::store::ResultsDir;
use crate::cli::output::{self, Color, CommandError};
use crate::cli::signals::Signals;
use crate::cli::{format, html, record, registry, saved_runs, shrinking};

/// The subdirectory of the results directory that holds the traces.
const TRACES: &str = "traces";

/// Maximum number of signatures for which a trace is saved.
const MAX_TRACES: usize = 10;

/// The result of saving the failure traces.
#[derive(Default)]
pub(crate) struct SavedTraces {
    /// The number of seeds whose trace hash changed when they were rerun to record a trace. A
    /// nonzero count indicates nondeterminism.
    pub(crate) hash_mismatches: u64,
    /// Maps each failure signature to the path of its HTML report, relative to the results
    /// directory.
    pub(crate) html_report_paths: BTreeMap<String, String>,
}

/// Writes the failure traces and HTML reports that don't exist yet. If `shrink` is set, also saves
/// a minimized test case next to each trace. The first failure becomes the `latest` run.
pub(crate) fn save(
    store: &ResultsDir,
    set: &RecordSet<'_>,
    summary: &SweepSummary,
    shrink: Option<Color>,
    signals: &Signals,
) -> Result<SavedTraces, CommandError> {
    // A signal to the process group also kills the nodes of a subprocess system. That changes the
    // events of the rerun, which says nothing about determinism.
    let had_signal = signals.received();
    let report_signal = || {
        let is_stopped = signals.received() && !had_signal;
        if is_stopped {
            output::eprint_line(" stopped  by a signal; the remaining traces were not saved");
        }
        is_stopped
    };
    saved_runs::set_latest(saved_runs::Latest::Unsaved);
    let first = summary.failures().map(|signature| &signature.first).min();
    if let Some(RunId { seed, scenario }) = first
        && let Some(Ok(hash)) = hash(set, scenario, *seed).map(|hex| u64::from_str_radix(&hex, 16))
        && summary.nondeterminism.is_empty()
    {
        let plan = plan(set.plan(), scenario, *seed);
        let header = record::trace_header(&plan, &set.plan().set);
        match record::save_trace(&plan, &header, hash) {
            Ok(_) => {}
            Err(_) if report_signal() => return Ok(SavedTraces::default()),
            Err(error) => error.warn(),
        }
    }
    let mut saved = SavedTraces::default();
    for signature in summary.failures().take(MAX_TRACES) {
        let (name, seed) = (&signature.earliest.scenario, signature.earliest.seed);
        let Some(hash) = hash(set, name, seed) else { continue };
        let path = path(store, name, seed);
        if !path.is_file() || set.plan().tests_external_program() {
            let plan = plan(set.plan(), name, seed);
            let header = record::trace_header(&plan, &set.plan().set);
            let report = record::run_traced_to_file(&path, &plan, &header)?;
            if hash != format!("{:016x}", report.hash) {
                let _ = std::fs::remove_file(&path);
                if report_signal() {
                    return Ok(saved);
                }
                let mut known = summary.nondeterminism.iter();
                if known.all(|known| known.run != signature.earliest) {
                    output::eprint_line(&format!(
                        "  NONDET  {name} seed {seed} produced a different hash when it was rerun \
                         to record its trace"
                    ));
                    saved.hash_mismatches += 1;
                }
                let run = |observer: &mut dyn FnMut(&Event)| registry::run(&plan, observer);
                let trace = crate::recording::record_unrepeatable(&header, &signature.sig, run);
                let Some(trace) = trace.map_err(CommandError::environment)? else { continue };
                saved_runs::write_atomically(&path, |out| out.write_all(&trace))?;
            }
            html::save_for_trace(
                &path,
                &path.with_file_name(report_file_name(name, seed)),
                report.events,
            );
        }
        let page = report_file_name(name, seed);
        if path.with_file_name(&page).is_file() {
            saved.html_report_paths.insert(signature.sig.clone(), format!("{TRACES}/{page}"));
        }
        let name = format::quote_path(&path);
        output::eprint_line(&format!("   trace  {name}  {}", signature.sig));
        if let Some(color) = shrink {
            // An error while shrinking doesn't change the sweep's verdict.
            match shrinking::shrink_saved_trace(&path, true, color) {
                Ok(small) => output::eprint_line(small.trim_end()),
                Err(error) => error.warn(),
            }
        }
    }
    Ok(saved)
}

fn path(store: &ResultsDir, scenario: &str, seed: u64) -> PathBuf {
    store.directory().join(TRACES).join(format!("{scenario}-{seed}.jsonl.zst"))
}

fn report_file_name(scenario: &str, seed: u64) -> String {
    format!("{scenario}-{seed}.html")
}

/// Returns the trace hash of a failed run. Returns `None` if the run killed its worker process,
/// which makes it unsafe to repeat in this process.
fn hash(set: &RecordSet<'_>, scenario: &str, seed: u64) -> Option<String> {
    let record = set.get(set.plan().chunk_containing(scenario, seed)?)?;
    let found = record.findings.into_iter().find(|found| found.seed == seed)?;
    Some(found.hash).filter(|hash| !hash.is_empty())
}

fn plan(plan: &SweepPlan, scenario: &str, seed: u64) -> squall_scenario::Plan {
    let planned = plan.scenarios.iter().find(|planned| planned.name == scenario);
    let scenario = planned.expect("the scenario of a finding is in the plan").parse();
    squall_simulator::build_plan(&scenario.expect("the plan was validated"), seed)
}
