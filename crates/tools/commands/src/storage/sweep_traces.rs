//! The names of the traces and HTML reports in a sweep's results directory.

use std::fs;
use std::path::{Path, PathBuf};

use squall_sweep::RunId;

/// The subdirectory of the results directory that holds the files.
pub(crate) const DIRECTORY: &str = "traces";

/// Returns the path of a run's trace, relative to the results directory.
pub(crate) fn trace_name(run: &RunId) -> String {
    format!("{DIRECTORY}/{}-{}.jsonl.zst", run.scenario, run.seed)
}

/// Returns the relative path of the report on the violation at `position`. Those of a run's later
/// violations are numbered.
pub(crate) fn page_name(RunId { scenario, seed }: &RunId, position: usize) -> String {
    match position {
        0 => format!("{DIRECTORY}/{scenario}-{seed}.html"),
        _ => format!("{DIRECTORY}/{scenario}-{seed}.{position}.html"),
    }
}

/// Returns the relative path of the empty file which records that a run differed when it was repeated
/// for its trace. A merged or resumed sweep doesn't repeat it again, but must know that.
pub(crate) fn difference_marker(run: &RunId) -> String {
    format!("{DIRECTORY}/{}-{}.differs", run.scenario, run.seed)
}

/// Returns the runs that have a [marker](difference_marker) in a `results` directory.
pub(crate) fn differing_runs(results: &Path) -> Vec<RunId> {
    let markers =
        list(results).into_iter().filter(|(run, path)| path.ends_with(difference_marker(run)));
    markers.map(|(run, _)| run).collect()
}

/// Returns each trace and report in a `results` directory, with the run that it belongs to.
pub(crate) fn list(results: &Path) -> Vec<(RunId, PathBuf)> {
    let mut files = Vec::new();
    for entry in fs::read_dir(results.join(DIRECTORY)).into_iter().flatten().flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        if let Some((scenario, rest)) = name.rsplit_once('-')
            && let Some(Ok(seed)) = rest.split('.').next().map(str::parse)
        {
            files.push((RunId { seed, scenario: scenario.to_owned() }, entry.path()));
        }
    }
    files
}
