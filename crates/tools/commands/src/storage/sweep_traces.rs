//! The traces, HTML reports and explanations in a sweep's results directory.

use std::fs;
use std::path::{Path, PathBuf};

use squall_scenario::text_file;
use squall_sweep::RunId;
use squall_trace::text::escape_controls;

use crate::input::trust::open_regular;
use crate::storage::saved_runs;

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

/// Returns the relative path of the text that explains a run's first violation.
fn explanation_name(run: &RunId) -> String {
    format!("{DIRECTORY}/{}-{}.txt", run.scenario, run.seed)
}

/// Saves the `lines` that explain the first violation of a run in a `results` directory, so that a
/// merged or resumed sweep has them too. A file that can't be written is only a warning.
pub(crate) fn save_explanation(results: &Path, run: &RunId, lines: &[String]) {
    let path = results.join(explanation_name(run));
    let written = saved_runs::write_atomically(&path, |out| writeln!(out, "{}", lines.join("\n")));
    if let Err(error) = written {
        error.warn();
    }
}

/// Returns the [saved explanation](save_explanation) of a run, if a `results` directory has one.
pub(crate) fn read_explanation(results: &Path, run: &RunId) -> Option<Vec<String>> {
    const MAX_BYTES: usize = 1 << 20;

    // The text goes into reports, so a link must not lead to one of the user's other files.
    let path = results.join(explanation_name(run));
    squall::internal::recording::refuse_links(&path, 1).ok()?;
    let text = text_file::read(open_regular(&path).ok()?, MAX_BYTES).ok()?;
    Some(text.lines().map(escape_controls).collect())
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
