//! Saves the trace and the HTML report of a run that has failed, or has met a setup error.

use std::path::PathBuf;

use squall::internal::planned_run::PlannedRun;
use squall::internal::recording::{BufferedRun, FailureSummary, Recording};
use squall_report::why::ExplainTarget;
use squall_trace::Signature;
use squall_trace::account::Account;

use crate::execution::record;
use crate::storage::{html, saved_runs};

/// The files in which to save a failed run.
pub(crate) struct FailureFiles {
    pub(crate) trace: PathBuf,
    /// The HTML reports, each with the violation that it explains.
    pub(crate) pages: Vec<(ExplainTarget, PathBuf)>,
}

/// The explanation of a failure, and the files in which it has been saved.
#[derive(Default)]
pub(crate) struct SavedFailure {
    /// Whether the rerun had the same events as the original run.
    pub(crate) is_same: bool,
    pub(crate) explanation: FailureSummary,
    pub(crate) trace: Option<PathBuf>,
    pub(crate) page: Option<PathBuf>,
}

/// A recorded simulation whose compressed trace is still in memory.
pub(crate) struct UnsavedTrace {
    recording: Recording,
    compressed: Vec<u8>,
}

impl UnsavedTrace {
    /// Records the `buffered` simulation of `run`. Returns `None` if that was too long to keep.
    pub(crate) fn from_buffer(run: &PlannedRun, buffered: BufferedRun) -> Option<Self> {
        let mut encoder = squall_trace::zstd_encoder(Vec::new()).ok()?;
        let recording = buffered.write(&run.header(), &mut encoder).ok()??;
        Some(UnsavedTrace { recording, compressed: encoder.finish().ok()? })
    }

    /// Reruns a failure that has the `expected` hash and signature, and records it. A setup error has
    /// no signature. Returns `None` if the system is nondeterministic, and no rerun fails alike.
    pub(crate) fn rerun(run: &PlannedRun, expected: (u64, Option<&Signature>)) -> Option<Self> {
        let create = || squall_trace::zstd_encoder(Vec::new());
        let (recording, encoder) =
            run.record_failure(record::log_filter(), expected, create).ok()??;
        Some(UnsavedTrace { recording, compressed: encoder.finish().ok()? })
    }

    /// Notes that an earlier rerun had different events than the original run.
    pub(crate) fn diverged(mut self) -> Self {
        self.recording.has_diverged = true;
        self
    }

    /// Explains the failure, without saving any file.
    pub(crate) fn explain(&self) -> SavedFailure {
        SavedFailure {
            is_same: !self.recording.has_diverged,
            explanation: self.recording.explanation(),
            trace: None,
            page: None,
        }
    }

    /// Saves the trace and its HTML report at the `paths`, or else in a new directory for the run with
    /// this `hash`. A setup error gets no report. A file that can't be written is only a warning.
    ///
    /// The report shows the `account` of the whole result, if there is one. The trace's own lacks the
    /// notes of a server's trial, and of any further simulations that have examined the run.
    pub(crate) fn save(
        self,
        hash: u64,
        paths: Option<FailureFiles>,
        reproduce: &str,
        account: Option<&Account>,
    ) -> SavedFailure {
        let explained = self.explain();

        let directory = saved_runs::directory(hash);
        let is_run = paths.is_none();
        let FailureFiles { trace, pages } = paths.unwrap_or_else(|| FailureFiles {
            trace: directory.join(format!("{}.zst", saved_runs::TRACE)),
            pages: vec![(ExplainTarget::Violation(None), directory.join(html::PAGE))],
        });

        let written = saved_runs::write_atomically(&trace, |out| out.write_all(&self.compressed));
        if let Err(error) = written {
            error.warn();
            return explained;
        }
        if is_run {
            saved_runs::remove_old();
        }

        let mut page = None;
        if self.recording.result.signature().is_some()
            && let Some(mut input) =
                self.recording.into_report(html::commands(&trace, Some(reproduce)))
        {
            input.account = account.cloned().or(input.account);
            for (target, file) in pages {
                // The rerun of a nondeterministic system may lack some of the violations.
                if input.focus_on(&target).is_ok() {
                    page = html::save(&input, file);
                }
            }
        }
        SavedFailure { trace: Some(trace), page, ..explained }
    }
}
