//! What the results of a sweep know about the origin of a failure that it has found.

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use squall::internal::guard::Sample;
use squall::internal::{lookup, recording};
use squall_scenario::{Case, Scenario};
use squall_sweep::{MergeScope, RecordSet, Seeds};

use crate::input::trust::open_regular;
use crate::storage::{sweep_store, sweep_traces};

/// The file next to the copy of a sweep's trace that has the path of the original.
const SOURCE_FILE: &str = "source";

/// Records that `copy` was made from the `trace` of a sweep, so that `latest` leads back to its results.
pub(crate) fn remember_source(copy: &Path, trace: &str) {
    if let Ok(mut file) = recording::create_file(&copy.with_file_name(SOURCE_FILE)) {
        let _ = file.write_all(trace.as_bytes());
    }
}

/// Returns the trace of a sweep that `copy` was made from, if it is such a copy.
fn source_of(copy: &Path) -> Option<PathBuf> {
    let file = open_regular(&copy.with_file_name(SOURCE_FILE)).ok()?;
    let source = PathBuf::from(io::read_to_string(file).ok()?);
    lookup::check_inside_project(&source).is_ok().then_some(source)
}

/// Returns the results directory of the sweep that has saved `file`, if one has.
pub(crate) fn results_directory(file: &Path) -> Option<&Path> {
    let directory =
        file.parent().filter(|path| path.ends_with(sweep_traces::DIRECTORY))?.parent()?;
    directory.join(sweep_store::MANIFEST_FILE).is_file().then_some(directory)
}

/// Returns the scenario that a sweep has run, and how many of its other seeds had the bug of `case`.
/// Returns `None` unless `trace`, which the case was made from, is among the results of a sweep.
///
/// There is no sample if the sweep has run a list of seeds. Somebody has chosen those, most likely
/// because they fail, so they say nothing about the rate.
pub(crate) fn swept_origin(trace: &Path, case: &Case) -> Option<(Scenario, Option<Sample>)> {
    let source = source_of(trace);
    let directory = results_directory(source.as_deref().unwrap_or(trace))?;
    let manifest =
        sweep_store::read_manifest_file(&directory.join(sweep_store::MANIFEST_FILE)).ok()?;
    let name = &case.scenario.name;
    let scenario =
        manifest.scenarios.iter().find(|scenario| scenario.name == *name)?.parse().ok()?;
    if let Seeds::List(_) = manifest.seeds {
        return Some((scenario, None));
    }

    let mut records = RecordSet::new(&manifest);
    sweep_store::load(directory, &mut records).ok()?;

    let chunks = manifest.execution_order();
    let scope = MergeScope { chunks: &chunks, early_end: None, resume: String::new() };
    let summary = squall_sweep::merge_records(&records, &scope, &|_| false);

    // A run can have several signatures of the same bug.
    let mut failed = BTreeSet::new();
    for group in summary.signatures.iter().filter(|group| group.status.known_as().is_none()) {
        for similar in &group.messages {
            if case.scenario.expect.is_about(&group.sig, &similar.message) {
                let runs = similar.runs.iter().filter(|run| run.scenario == *name);
                failed.extend(runs.map(|run| run.seed));
            }
        }
    }

    let totals = summary.scenarios.iter().find(|scenario| scenario.name == *name)?;
    let events = totals.counters.get("events")?.sum;

    // The saved seed was chosen because it has failed, so it says nothing about the rate.
    let saved = u64::from(failed.remove(&case.seed));
    let sample = Sample { failed: failed.len() as u64, seeds: totals.run - saved, events };
    Some((scenario, Some(sample)))
}
