//! The traces and HTML reports that a sweep saves for its failures.
//!
//! There is one for each new signature, each known failure, each failed basic test and each setup
//! error. A worker records it by repeating the seed in a fresh process, which also checks determinism.
//!
//! A sweep may be stopped at any moment, so the first run with a signature is saved at once. Which
//! run that is depends on timing. A sweep that has time left therefore also saves the best example
//! at its end, and reports that one. The best example in the whole sweep is also the best in its
//! shard, so `merge` finds its trace without running anything.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use squall_sweep::summary::{FailureGroup, NondeterministicRun, groups_to_trace};
use squall_sweep::text::format_reproduce_command;
use squall_sweep::workers::protocol::TraceRequest;
use squall_sweep::{ChunkRecord, RecordSet, RunId, SweepManifest, SweepSummary};
use squall_trace::{Signature, Status, TestVerdict};

use crate::printing::format;
use crate::storage::sweep_traces::{self, page_name, trace_name};
use crate::storage::{saved_runs, sweep_origin};

/// Something that needs a trace of its own.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// A new signature with its circumstances.
    Signature(String),
    KnownFailure(String),
    BasicTest(String),
    SetupError(String),
}

/// Chooses the runs whose traces a sweep saves, and remembers those that differed when repeated.
pub(super) struct Traces<'a> {
    manifest: &'a SweepManifest,
    /// The results directory, if there is one.
    directory: Option<&'a Path>,
    /// Whether the sweep has a budget, and so may have no time left for traces at its end.
    has_budget: bool,
    /// The subjects that the runs so far have had.
    subjects: BTreeSet<Subject>,
    /// The first runs with a new failure, whose traces the user is waiting for.
    awaited: BTreeSet<RunId>,
    /// Whether each run that has been repeated had the same events again.
    reruns: BTreeMap<RunId, bool>,
}

impl<'a> Traces<'a> {
    pub(super) fn new(
        manifest: &'a SweepManifest,
        directory: Option<&'a Path>,
        has_budget: bool,
    ) -> Self {
        Traces {
            manifest,
            directory,
            has_budget,
            subjects: BTreeSet::new(),
            awaited: BTreeSet::new(),
            reruns: BTreeMap::new(),
        }
    }

    /// Returns whether any run so far has had a failure or a setup error that needs a trace.
    pub(super) fn has_failure(&self) -> bool {
        !self.subjects.is_empty()
    }

    /// Returns a request for each run in `results` that is the first with one of its subjects.
    pub(super) fn of_first_failures(&mut self, results: &ChunkRecord) -> Vec<TraceRequest> {
        let chunk = results.footer.chunk;
        let mut requests = Vec::new();
        for run in &results.runs {
            let Some(hash) = &run.hash else { continue };
            if run.verdict == TestVerdict::Invalid
                && self.subjects.insert(Subject::SetupError(run.reason.clone().unwrap_or_default()))
            {
                requests.extend(self.of_setup_error(run.run_id(), hash));
            }

            for (position, violation) in run.violations.iter().enumerate() {
                let mut subjects = match &violation.status {
                    Status::New => vec![Subject::Signature(violation.label())],
                    Status::Known(name) => vec![Subject::KnownFailure(name.clone())],
                    Status::Expected => continue,
                };
                if violation.status == Status::New && chunk < self.manifest.basic_tests() {
                    subjects.push(Subject::BasicTest(results.footer.scenario.clone()));
                }

                if subjects.iter().all(|subject| self.subjects.contains(subject)) {
                    continue;
                }
                self.subjects.extend(subjects);

                // A known failure can wait for the end of the sweep, if that is sure to come.
                if violation.status == Status::New {
                    self.awaited.insert(run.run_id());
                } else if !self.has_budget {
                    continue;
                }
                self.add_request(&mut requests, (run.run_id(), hash), &violation.sig, position);
            }
        }
        requests
    }

    /// Returns the requests for the examples in `summary` that haven't been saved yet.
    pub(super) fn of_examples(&self, summary: &SweepSummary) -> Vec<TraceRequest> {
        let mut requests = Vec::new();
        let groups = groups_to_trace(&summary.signatures);
        for FailureGroup { earliest, hash, sig, position, .. } in groups {
            let hash = hash.as_deref().unwrap_or_default();
            self.add_request(&mut requests, (earliest.clone(), hash), sig, *position);
        }
        for group in &summary.setup_errors {
            let hash = group.hash.as_deref().unwrap_or_default();
            requests.extend(self.of_setup_error(group.runs[0].clone(), hash));
        }
        requests
    }

    /// Returns the request for a run with a setup error, unless its trace exists or can't be kept.
    fn of_setup_error(&self, run: RunId, hash: &str) -> Option<TraceRequest> {
        let directory = self.directory?;
        if directory.join(trace_name(&run)).is_file() {
            return None;
        }

        Some(TraceRequest {
            run,
            hash: u64::from_str_radix(hash, 16).ok()?,
            signature: None,
            positions: Vec::new(),
            directory: Some(directory.into()),
        })
    }

    /// Adds the violation at `position` of a run to the `requests`, unless its files exist.
    fn add_request(
        &self,
        requests: &mut Vec<TraceRequest>,
        (run, hash): (RunId, &str),
        signature: &Signature,
        position: usize,
    ) {
        let is_done = match self.directory {
            Some(directory) => [trace_name(&run), page_name(&run, position)]
                .iter()
                .all(|name| directory.join(name).is_file()),
            None => self.reruns.contains_key(&run),
        };
        if is_done {
            return;
        }

        if let Some(request) = requests.iter_mut().find(|request| request.run == run) {
            request.positions.push(position);
        } else if let Ok(hash) = u64::from_str_radix(hash, 16) {
            let signature = Some(signature.clone());
            let directory = self.directory.map(|directory| directory.into());
            requests.push(TraceRequest {
                run,
                hash,
                signature,
                positions: vec![position],
                directory,
            });
        }
    }

    /// Records the result of a `request`, and returns any line that tells the user about it.
    pub(super) fn on_rerun(
        &mut self,
        request: &TraceRequest,
        is_same: Result<bool, String>,
    ) -> Option<String> {
        let run = &request.run;
        match is_same {
            Ok(is_same) => *self.reruns.entry(run.clone()).or_insert(true) &= is_same,
            Err(reason) => return Some(format!("warning: cannot repeat {run}: {reason}")),
        }

        let trace = self.directory?.join(trace_name(run));
        if !trace.is_file() {
            return Some(format!("warning: cannot save the trace of {run} in {}", trace.display()));
        }
        self.awaited.remove(run).then(|| format!("   trace  {}", format::quote_path(&trace)))
    }

    /// Returns the runs that differed when they were repeated for their traces.
    pub(super) fn differing_runs(&self) -> impl Iterator<Item = RunId> {
        self.reruns.iter().filter(|(_, is_same)| !**is_same).map(|(run, _)| run.clone())
    }
}

/// Adds the `runs` that differed when they were repeated for their traces to the `summary` of `chunks`.
pub(super) fn report_differences(
    runs: impl Iterator<Item = RunId>,
    set: &RecordSet<'_>,
    chunks: &[u64],
    summary: &mut SweepSummary,
) {
    let manifest = set.manifest();
    for run in BTreeSet::from_iter(runs) {
        let Some(chunk) = manifest.chunk_containing(&run.scenario, run.seed) else { continue };
        if !chunks.contains(&chunk) || summary.nondeterminism.iter().any(|known| known.run == run) {
            continue;
        }

        // A run that its worker has verified already counts as repeated.
        let mut records = set.get(chunk).into_iter().flat_map(|record| record.runs);
        if !records.any(|record| record.seed == Some(run.seed) && record.verified.is_some()) {
            summary.repeated += 1;
        }
        summary.differed += 1;
        summary.nondeterminism.push(NondeterministicRun {
            chunk,
            message: "the seed produced a different hash when it was rerun".to_owned(),
            diverged: None,
            reproduce: format_reproduce_command(manifest, &run.scenario, run.seed),
            run,
        });
    }
    summary.verdict = summary.conclude();
}

/// Returns the path of a run's trace in the first of the results `directories` that has it.
pub(super) fn find(directories: &[PathBuf], run: &RunId) -> Option<String> {
    let mut traces = directories.iter().map(|directory| directory.join(trace_name(run)));
    traces.find(|path| path.is_file()).map(|path| path.display().to_string())
}

/// Enters the traces that the results `directories` contain in the summary. The sweep's own report
/// is in the first directory, and only links to the reports there.
pub(super) fn attach(directories: &[PathBuf], summary: &mut SweepSummary) {
    // Any other group only has a trace by chance, which must not show in the result.
    let mut traced_entries = BTreeSet::new();
    for group in &mut summary.signatures {
        let Some(trace) = find(directories, &group.earliest) else { continue };
        let is_wanted = match &group.status {
            Status::New => true,
            Status::Known(name) => traced_entries.insert(name.clone()),
            Status::Expected => false,
        };

        if is_wanted {
            let page = page_name(&group.earliest, group.position);
            group.trace = Some(trace);
            group.report = directories[0].join(&page).is_file().then_some(page);
        }
        if group.status == Status::New && group.position == 0 && group.explanation.is_empty() {
            let read = |results: &PathBuf| sweep_traces::read_explanation(results, &group.earliest);
            group.explanation = directories.iter().find_map(read).unwrap_or_default();
        }
    }

    for group in &mut summary.setup_errors {
        group.trace = find(directories, &group.runs[0]);
    }

    for test in summary.scenarios.iter_mut().filter(|test| test.basic && test.fail > 0) {
        let run = RunId { seed: squall_sweep::BASIC_SEED, scenario: test.name.clone() };
        test.trace = find(directories, &run);
    }
}

/// Deletes the traces and reports of the runs in `chunks` from a results `directory`.
pub(super) fn discard(directory: &Path, manifest: &SweepManifest, chunks: &[u64]) {
    for (run, path) in sweep_traces::list(directory) {
        if manifest
            .chunk_containing(&run.scenario, run.seed)
            .is_some_and(|own| chunks.contains(&own))
        {
            let _ = fs::remove_file(path);
        }
    }
}

/// Makes the run that the summary leads with the `latest` one, without recording it again.
pub(super) fn mark_latest(summary: &SweepSummary) {
    saved_runs::mark_unsaved();

    if summary.nondeterminism.is_empty()
        && let Some(FailureGroup { hash: Some(hash), trace: Some(trace), .. }) =
            summary.failures().next()
        && let Ok(hash) = u64::from_str_radix(hash, 16)
        && !Path::new(trace).is_symlink()
    {
        let copy = saved_runs::directory(hash).join(format!("{}.zst", saved_runs::TRACE));
        match saved_runs::write_atomically(&copy, |out| io::copy(&mut File::open(trace)?, out)) {
            Ok(_) => {
                sweep_origin::remember_source(&copy, trace);
                saved_runs::remove_old();
            }
            Err(error) => error.warn(),
        }
    }
}
