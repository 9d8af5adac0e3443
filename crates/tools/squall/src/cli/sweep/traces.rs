//! Saves a trace and an HTML report for the earliest failure of each signature.
//!
//! The traces are recorded by rerunning the seeds in the parent process, which doubles as a
//! determinism check against the worker's hash.

use std::collections::BTreeMap;
use std::path::PathBuf;

use squall_sweep::{RecordSet, Summary, SweepPlan};

use super::store::Store;
use crate::cli::output::{self, Color, CommandError};
use crate::cli::{page, record, words};

/// The subdirectory of the results directory that holds the traces.
const TRACES: &str = "traces";

/// Maximum number of signatures for which a trace is saved.
const TRACES_MAX: usize = 10;

/// The result of saving the failure traces.
#[derive(Default)]
pub(crate) struct Kept {
    /// The number of reruns whose hash differed from the worker's.
    pub(crate) differed: u64,
    /// The HTML report for each signature, relative to the results directory.
    pub(crate) pages: BTreeMap<String, String>,
}

/// Writes any missing traces and reports. If `shrink` is set, also writes a shrunk case next to
/// each trace.
pub(crate) fn keep(
    store: &Store,
    set: &RecordSet<'_>,
    summary: &Summary,
    shrink: Option<Color>,
) -> Result<Kept, CommandError> {
    let mut kept = Kept::default();
    for signature in summary.failures().take(TRACES_MAX) {
        let (name, seed) = (&signature.best.scenario, signature.best.seed);
        let Some(hash) = hash(set, name, seed) else { continue };
        let path = path(store, name, seed);
        if !path.is_file() {
            let plan = plan(set.plan(), name, seed);
            let header = record::header(&plan, &set.plan().set);
            let report = record::traced_to(&path, &plan, &header, &mut |_| {})?;
            if hash != format!("{:016x}", report.hash) {
                let _ = std::fs::remove_file(&path);
                output::note(&format!(
                    "  NONDET  {name} seed {seed} produced a different hash when it was \
                         rerun to record its trace"
                ));
                kept.differed += 1;
                continue;
            }
            page::keep(&path, &path.with_file_name(page_name(name, seed)), report.events);
        }
        let page = page_name(name, seed);
        if path.with_file_name(&page).is_file() {
            kept.pages.insert(signature.sig.clone(), format!("{TRACES}/{page}"));
        }
        let name = words::quoted(&path.display().to_string());
        output::note(&format!("   trace  {name}  {}", signature.sig));
        if let Some(color) = shrink {
            // An error while shrinking doesn't change the sweep's verdict.
            match crate::cli::shrink::at_once(&path, true, color) {
                Ok(small) => output::note(small.trim_end()),
                Err(stop) => output::note(&stop.message.replacen("error", "warning", 1)),
            }
        }
    }
    Ok(kept)
}

fn path(store: &Store, scenario: &str, seed: u64) -> PathBuf {
    store.directory().join(TRACES).join(format!("{scenario}-{seed}.jsonl.zst"))
}

fn page_name(scenario: &str, seed: u64) -> String {
    format!("{scenario}-{seed}.html")
}

/// Returns the trace hash of a failed run, or `None` if the run killed its worker and is therefore
/// unsafe to repeat in this process.
fn hash(set: &RecordSet<'_>, scenario: &str, seed: u64) -> Option<String> {
    let record = set.get(set.plan().chunk_of(scenario, seed)?)?;
    let found = record.findings.into_iter().find(|found| found.seed == seed)?;
    Some(found.hash).filter(|hash| !hash.is_empty())
}

fn plan(plan: &SweepPlan, scenario: &str, seed: u64) -> squall_scenario::Plan {
    let planned = plan.scenarios.iter().find(|planned| planned.name == scenario);
    let scenario = planned.expect("the scenario of a finding is in the plan").parse();
    squall_testbed::plan(&scenario.expect("the plan was validated"), seed)
}
