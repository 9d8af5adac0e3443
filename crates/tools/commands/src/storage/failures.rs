//! Saves the trace and the HTML report of a run that has failed, or has met a setup error.

use std::path::PathBuf;

use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::FailureSummary;
use squall_report::why::ExplainTarget;
use squall_trace::Signature;

use crate::execution::record;
use crate::storage::{html, saved_runs};

/// The files in which to save a failed run.
pub(crate) struct FailureFiles {
    pub(crate) trace: PathBuf,
    /// The HTML reports, each with the violation that it explains.
    pub(crate) pages: Vec<(ExplainTarget, PathBuf)>,
}

/// The result of [`save`].
#[derive(Default)]
pub(crate) struct SavedFailure {
    /// Whether the rerun had the same events as the original run.
    pub(crate) is_same: bool,
    pub(crate) explanation: FailureSummary,
    pub(crate) trace: Option<PathBuf>,
    pub(crate) page: Option<PathBuf>,
}

/// Reruns a failure that has the given hash and signature, and saves its trace and its HTML report
/// at the `paths`, or else in a new run directory. A setup error has no signature, and gets no report.
/// A file that can't be written is only a warning.
pub(crate) fn save(
    run: &PlannedRun,
    (hash, signature): (u64, Option<&Signature>),
    paths: Option<FailureFiles>,
    reproduce: &str,
) -> SavedFailure {
    let create = || squall_trace::zstd_encoder(Vec::new());
    let recorded = run.record_failure(record::log_filter(), (hash, signature), create);
    let Ok(Some((recording, encoder))) = recorded else { return SavedFailure::default() };
    let is_same = !recording.has_diverged;
    let explanation = recording.explanation();

    let directory = saved_runs::directory(hash);
    let is_run = paths.is_none();
    let FailureFiles { trace, pages } = paths.unwrap_or_else(|| FailureFiles {
        trace: directory.join(format!("{}.zst", saved_runs::TRACE)),
        pages: vec![(ExplainTarget::Violation(None), directory.join(html::PAGE))],
    });

    let written = saved_runs::write_atomically(&trace, |out| out.write_all(&encoder.finish()?));
    if let Err(error) = written {
        error.warn();
        return SavedFailure { is_same, explanation, trace: None, page: None };
    }
    if is_run {
        saved_runs::remove_old();
    }

    let mut page = None;
    if signature.is_some()
        && let Some(mut input) = recording.into_report(html::commands(&trace, Some(reproduce)))
    {
        for (target, file) in pages {
            // The rerun of a nondeterministic system may lack some of the violations.
            if input.focus_on(&target).is_ok() {
                page = html::save(&input, file);
            }
        }
    }
    SavedFailure { is_same, explanation, trace: Some(trace), page }
}
