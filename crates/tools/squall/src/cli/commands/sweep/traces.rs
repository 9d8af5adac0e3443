//! Saves a trace and an HTML report for the earliest run of each new failure.
//!
//! Each trace is recorded by rerunning the seed in the parent process. Comparing its hash with the
//! one the worker reported also checks determinism.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use squall_sweep::summary::RunId;
use squall_sweep::{RecordSet, SeedFinding, SweepPlan, SweepSummary};
use squall_trace::Signature;

use super::args::SweepArgs;
use super::store::ResultsDir;
use crate::cli::context::Context;
use crate::cli::execution::shrinking;
use crate::cli::execution::signals::Signals;
use crate::cli::input::find;
use crate::cli::printing::{format, output};
use crate::cli::storage::{failures, saved_runs};
use crate::planned_run::PlannedRun;

/// The subdirectory of the results directory that holds the traces.
pub(super) const TRACES: &str = "traces";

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
    /// The commands that inspect and shrink the first failure, if its trace was saved.
    pub(crate) commands: Vec<String>,
}

impl SavedTraces {
    fn report_mismatch(&mut self, RunId { seed, scenario }: &RunId) {
        output::eprint_line(&format!(
            "  NONDET  {scenario} seed {seed} produced a different hash when it was rerun"
        ));
        self.hash_mismatches += 1;
    }
}

/// Reruns the earliest run of each new failure that no worker has verified, without saving it.
pub(crate) fn verify(
    set: &RecordSet<'_>,
    summary: &SweepSummary,
    context: &Context,
) -> SavedTraces {
    let mut verified = SavedTraces::default();
    for group in summary.failures().take(MAX_TRACES) {
        let RunId { seed, scenario } = &group.earliest;
        let is_verified = finding(set, scenario, *seed).is_none_or(|run| run.verified.is_some());
        if !is_verified
            && let Some(hash) = hash(set, scenario, *seed)
            && planned_run(set.plan(), scenario, *seed, context).report().hash != hash
        {
            verified.report_mismatch(&group.earliest);
        }
    }
    verified
}

/// Writes the failure traces and HTML reports that don't exist yet. With `--shrink`, also saves
/// a minimized test case next to each trace. The most serious failure becomes the `latest` run.
pub(crate) fn save(
    store: &ResultsDir,
    set: &RecordSet<'_>,
    summary: &SweepSummary,
    args: &SweepArgs,
    context: &Context,
    signals: &Signals,
) -> SavedTraces {
    // A signal to the process group also kills the nodes of a subprocess system. That changes the
    // events of the rerun, which says nothing about determinism.
    let had_signal = signals.received();

    // `latest` must be the run that the summary leads with.
    saved_runs::mark_unsaved();
    let first = summary.failures().next().filter(|_| summary.nondeterminism.is_empty());

    let mut saved = SavedTraces::default();
    for signature in summary.failures().take(MAX_TRACES) {
        let name = &signature.earliest.scenario;
        let seed = signature.earliest.seed;
        let Some(hash) = hash(set, name, seed) else { continue };
        let path = path(store, name, seed);
        let page = format!("{name}-{seed}.html");

        // A separate program may have changed since an earlier sweep saved the trace.
        if !path.is_file() || set.plan().tests_external_program() {
            let paths = (path.clone(), path.with_file_name(&page));
            let failure =
                record_failure(set.plan(), name, seed, (hash, &signature.sig), paths, context);
            if !failure.is_same && signals.received() && !had_signal {
                output::eprint_line(" stopped  by a signal; the remaining traces were not saved");
                for file in [failure.trace, failure.page].into_iter().flatten() {
                    let _ = std::fs::remove_file(file);
                }
                return saved;
            }

            let is_reported =
                summary.nondeterminism.iter().any(|known| known.run == signature.earliest);
            if !failure.is_same && !is_reported {
                saved.report_mismatch(&signature.earliest);
            }
            if failure.trace.is_none() {
                continue;
            }
        }

        if first == Some(signature) {
            copy_to_saved_runs(&path, hash);
            let program = &set.plan().program;
            let trace = format::quote_path(&path);
            saved.commands = vec![
                format!("{program} inspect {trace} --why"),
                format!("{program} shrink {trace}"),
            ];
        }
        if path.with_file_name(&page).is_file() {
            saved.html_report_paths.insert(signature.sig.to_string(), format!("{TRACES}/{page}"));
        }
        announce_and_shrink(&path, &signature.sig, args, context);
    }

    saved
}

/// Prints the path of a saved trace and shrinks it, if the flags ask for that.
fn announce_and_shrink(trace: &Path, signature: &str, args: &SweepArgs, context: &Context) {
    if args.detail.verbose || args.shrink {
        output::eprint_line(&format!("   trace  {}  {signature}", format::quote_path(trace)));
    }

    if args.shrink {
        // An error while shrinking doesn't change the sweep's verdict.
        match shrinking::shrink_saved_trace(trace, true, context) {
            Ok(small) => output::eprint_line(small.trim_end()),
            Err(error) => error.warn(),
        }
    }
}

/// Makes a trace the `latest` run, without recording it again.
fn copy_to_saved_runs(trace: &Path, hash: u64) {
    let copy = saved_runs::directory(hash).join(format!("{}.zst", saved_runs::TRACE));
    match saved_runs::write_atomically(&copy, |out| io::copy(&mut File::open(trace)?, out)) {
        Ok(_) => saved_runs::remove_old(),
        Err(error) => error.warn(),
    }
}

fn path(store: &ResultsDir, scenario: &str, seed: u64) -> PathBuf {
    store.directory().join(TRACES).join(format!("{scenario}-{seed}.jsonl.zst"))
}

/// Returns the trace hash of a failed run. Returns `None` if the run killed its worker process,
/// which makes it unsafe to repeat in this process.
fn hash(set: &RecordSet<'_>, scenario: &str, seed: u64) -> Option<u64> {
    u64::from_str_radix(&finding(set, scenario, seed)?.hash, 16).ok()
}

fn finding(set: &RecordSet<'_>, scenario: &str, seed: u64) -> Option<SeedFinding> {
    let record = set.get(set.plan().chunk_containing(scenario, seed)?)?;
    record.findings.into_iter().find(|found| found.seed == seed)
}

/// Reruns a failing seed of `sweep` and saves it; see [`failures::save`].
fn record_failure(
    sweep: &SweepPlan,
    scenario: &str,
    seed: u64,
    expected: (u64, &Signature),
    paths: (PathBuf, PathBuf),
    context: &Context,
) -> failures::SavedFailure {
    let reproduce = squall_sweep::text::format_reproduce_command(sweep, scenario, seed);
    failures::save(
        &planned_run(sweep, scenario, seed, context),
        expected,
        Some(paths),
        Some(&reproduce),
    )
}

fn planned_run(sweep: &SweepPlan, scenario: &str, seed: u64, context: &Context) -> PlannedRun {
    let planned = sweep.scenarios.iter().find(|planned| planned.name == scenario);
    let planned = planned.expect("the scenario of a finding is in the plan");
    let loaded = find::planned_scenario(planned, sweep, context).expect("the plan was validated");
    loaded.plan(seed, &sweep.set)
}
