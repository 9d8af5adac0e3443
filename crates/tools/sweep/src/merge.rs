//! Combines the results of a sweep's chunks (batches of seeds) into a summary.
//!
//! The summary is a pure function of the manifest, the set of records and the requested chunks. It
//! doesn't depend on the order of the records or on which shard produced them.

use std::collections::{BTreeMap, BTreeSet};

use squall_scenario::{Evidence, Requirement, Scenario};
use squall_trace::account::Account;
use squall_trace::{CoveragePoint, Histogram, Question, Signature, Status, Tally, TestVerdict};

use crate::account;
use crate::format::format_count;
use crate::manifest::{ManifestScenario, SweepManifest};
use crate::record::{ChunkFooter, ChunkRecord, add_digests};
use crate::record_set::RecordSet;
use crate::recovery::RecoveryStats;
use crate::run_record::{MAX_EXAMPLE_RUNS, RESULT_FORMAT_VERSION, RunId, RunRecord};
use crate::summary::{
    ChunkStatus, InconclusiveGroup, KnownFailureCount, NondeterministicRun, ScenarioSummary,
    SetupErrorGroup, SweepSummary,
};
use crate::text::format_reproduce_command;
use crate::triage::Triage;

/// The part of a manifest that a summary covers.
#[derive(Clone, Debug)]
pub struct MergeScope<'a> {
    /// The chunks that should have been run, in execution order.
    pub chunks: &'a [u64],
    /// The reason why they need not all be complete, if there is one.
    pub early_end: Option<EarlyEnd>,
    /// The command line that resumes the sweep.
    pub resume: String,
}

/// A reason for a sweep to have a verdict without all of its seeds, such as `--budget`.
#[derive(Clone, Debug)]
pub struct EarlyEnd {
    /// A phrase for the user, such as `the --budget of 3m ran out`.
    pub reason: String,
    /// The number of chunks whose results count. Later ones in the execution order are ignored.
    pub counted_chunks: usize,
}

/// Merges the records in `scope` into a summary.
///
/// The runs and violations of a partial record are included, but its chunk counts as missing, unless
/// the sweep may end early. Even then, every scenario needs a run. `has_trace` tells whether a run's
/// trace has been saved, which makes it a better example of its violations.
///
/// # Panics
///
/// Panics if the set has a record for a chunk that isn't in the manifest, or if one of the manifest's
/// scenarios is invalid.
#[must_use]
pub fn merge_records(
    set: &RecordSet<'_>,
    scope: &MergeScope<'_>,
    has_trace: &dyn Fn(&RunId) -> bool,
) -> SweepSummary {
    let counted = scope.early_end.as_ref().map_or(usize::MAX, |end| end.counted_chunks);
    let counted: BTreeSet<u64> = scope.chunks.iter().copied().take(counted).collect();
    let mut summary = summarize(set, &counted, has_trace);

    // Account for the work that is missing.
    let is_done = |chunk: &&u64| counted.contains(chunk) && set.is_complete(**chunk);
    let missing: BTreeSet<u64> = scope.chunks.iter().filter(|c| !is_done(c)).copied().collect();
    summary.chunks.planned = scope.chunks.len() as u64;
    summary.chunks.is_shard = summary.chunks.planned < set.manifest().chunk_count();
    summary.chunks.found = (scope.chunks.len() - missing.len()) as u64;
    summary.not_run = scenarios_without_result(set.manifest(), &missing, &summary);
    match &scope.early_end {
        Some(end) if !missing.is_empty() => summary.stopped = Some(end.reason.clone()),
        _ => summary.chunks.missing = to_ranges(&missing),
    }
    if !summary.chunks.missing.is_empty() || !summary.not_run.is_empty() {
        summary.chunks.resume = Some(scope.resume.clone());
    }

    summary.verdict = summary.conclude();
    summary.account = summary.compute_account();

    let limits = summary.scenarios.iter().flat_map(|scenario| &scenario.tested.limits);
    summary.relaxed.extend(limits.map(ToString::to_string));
    summary
}

/// Returns the names of the scenarios that have a `missing` chunk and no run in `summary`.
fn scenarios_without_result(
    manifest: &SweepManifest,
    missing: &BTreeSet<u64>,
    summary: &SweepSummary,
) -> Vec<String> {
    let mut names = Vec::new();
    for work in missing.iter().filter_map(|chunk| manifest.chunk_spec(*chunk)) {
        if summary.scenarios[work.scenario].run == 0 {
            names.push(manifest.scenarios[work.scenario].name.clone());
        }
    }
    names.dedup();
    names
}

/// The results of one scenario's chunks.
#[derive(Default)]
struct ScenarioTotals {
    /// The sum of the records. A run that has only failed is left out, because there may be millions.
    sum: ChunkRecord,
    /// The number of finished runs by the status of their first violation, which is new if any of
    /// them is.
    by_status: BTreeMap<Status, u64>,
    /// The number of runs that match each known failure, by name.
    by_known_failure: BTreeMap<String, u64>,
    signatures: BTreeSet<Signature>,
}

impl ScenarioTotals {
    fn add(&mut self, mut record: ChunkRecord) {
        for run in &record.runs {
            if let Some(first) = run.violations.first().filter(|_| !run.is_unfinished()) {
                *self.by_status.entry(first.status.clone()).or_default() += 1;
            }

            let known = run.violations.iter().filter_map(|violation| violation.status.known_as());
            for name in BTreeSet::from_iter(known) {
                *self.by_known_failure.entry(name.to_owned()).or_default() += 1;
            }

            // A known failure is another bug than the one that a scenario expects.
            let others = run.violations.iter().filter(|found| found.status.known_as().is_none());
            self.signatures.extend(others.map(|violation| violation.sig.clone()));
        }

        record.runs.retain(|run| {
            run.violations.is_empty()
                || run.reason.is_some()
                || run.is_unfinished()
                || run.verdict == TestVerdict::Nondeterministic
        });
        self.sum.append(record);
    }

    fn count_runs(&self, is_counted: fn(&Status) -> bool) -> u64 {
        self.by_status.iter().filter(|(status, _)| is_counted(status)).map(|(_, runs)| runs).sum()
    }
}

/// Summarizes the results that exist for the `requested` chunks.
fn summarize(
    set: &RecordSet<'_>,
    requested: &BTreeSet<u64>,
    has_trace: &dyn Fn(&RunId) -> bool,
) -> SweepSummary {
    let manifest = set.manifest();

    let mut totals = Vec::from_iter(manifest.scenarios.iter().map(|_| ScenarioTotals::default()));
    let mut triage = Triage::new(manifest, has_trace);
    for record in requested.iter().filter_map(|chunk| set.get(*chunk)) {
        let work = manifest.chunk_spec(record.footer.chunk).expect("the chunk is in the manifest");
        record.runs.iter().for_each(|run| triage.add(run));
        totals[work.scenario].add(record);
    }

    let sums = Vec::from_iter(totals.iter().map(|totals| &totals.sum));
    let records: Vec<&RunRecord> = sums.iter().flat_map(|sum| &sum.runs).collect();
    let scenarios: Vec<ScenarioSummary> = manifest
        .scenarios
        .iter()
        .zip(&totals)
        .map(|(planned, totals)| summarize_scenario(planned, totals))
        .collect();

    let reached = sums.iter().flat_map(|sum| &sum.footer.functions).copied().collect();
    let total = |count: fn(&ScenarioSummary) -> u64| scenarios.iter().map(count).sum();
    let mut summary = SweepSummary {
        kind: "summary".to_owned(),
        v: RESULT_FORMAT_VERSION.to_owned(),
        manifest: manifest.id.clone(),
        squall: manifest.squall.clone(),
        program: manifest.program.clone(),
        build: manifest.build.clone(),
        system: manifest.system.clone(),
        system_version: manifest.system_version.clone(),
        set: manifest.set.clone(),
        seeds: manifest.seeds.clone(),
        verdict: TestVerdict::Nothing,
        stopped: None,
        system_error: None,
        not_run: Vec::new(),
        abandoned: records
            .iter()
            .filter(|run| run.is_unfinished())
            .map(|run| run.run_id())
            .collect(),
        planned: manifest.run_count(),
        run: total(|scenario| scenario.run),
        pass: total(|scenario| scenario.pass),
        fail: total(|scenario| scenario.fail),
        expected: total(|scenario| scenario.expected),
        known: total(|scenario| scenario.known),
        known_failures: count_known_failures(manifest, &totals),
        inconclusive: total(|scenario| scenario.inconclusive),
        repeated: sums.iter().map(|sum| sum.footer.repeated).sum(),
        differed: sums.iter().map(|sum| sum.footer.differed).sum(),
        digest: scenarios.iter().fold("0".repeat(16), |sum, one| add_digests(&sum, &one.digest)),
        signatures: triage.groups(),
        inconclusive_groups: group_inconclusive(manifest, &records),
        setup_errors: group_setup_errors(manifest, &records, has_trace),
        nondeterminism: nondeterminism(set, requested, &records),
        account: Account::default(),
        situations_not_tested: Vec::new(),
        functions: crate::functions::summarize(manifest, &reached),
        trial_notes: manifest.scenarios.iter().flat_map(|one| one.trial_notes.clone()).collect(),
        relaxed: manifest.scenarios.iter().filter_map(|one| one.relaxed.clone()).collect(),
        chunks: ChunkStatus::default(),
        scenarios,
    };
    if manifest.tests_server() {
        summary.situations_not_tested = account::situations_not_tested(&summary);
    }
    summary
}

impl SweepSummary {
    /// Returns the sweep's verdict, as the answer to [`Question::AsDeclared`].
    #[must_use]
    pub fn conclude(&self) -> TestVerdict {
        let mut tally = Tally {
            runs: self.run,
            failed: self.fail,
            tolerated: self.known + self.expected,
            inconclusive: self.inconclusive,
            nondeterministic: self.nondeterminism.len() as u64,
            unfinished: (self.chunks.missing.len() + self.not_run.len()) as u64,
            invalid: self.setup_errors.len() as u64,
            ..Tally::default()
        };

        // Even if every seed has run, a system error may have kept its result from being saved.
        tally.unfinished += u64::from(self.system_error.is_some());

        // An abandoned seed has no verdict, but a violation that it has had is still one.
        if self.failures().next().is_some() {
            tally.failed = tally.failed.max(1);
        }
        tally.unmet +=
            crate::health::gaps(self).iter().filter(|gap| gap.is_conclusive).count() as u64;

        for scenario in &self.scenarios {
            tally.not_reproduced += u64::from(scenario.missed.is_some());
            tally.unmet += scenario.unreached.len() as u64;
            tally.unmet += u64::from(scenario.untimed);
            tally.unmet += u64::from(scenario.supports_no_fault());
        }
        tally.verdict(Question::AsDeclared)
    }
}

/// Builds a scenario's summary from the combined results of all its chunks.
fn summarize_scenario(planned: &ManifestScenario, totals: &ScenarioTotals) -> ScenarioSummary {
    let scenario = planned.parse().expect("the manifest's scenarios were validated");
    let sum = &totals.sum;
    let footer = &sum.footer;

    // A scenario without a run is reported as such, and not for each thing that it requires.
    let mut unmet = scenario.unmet_requirements(&evidence(totals));
    if footer.run == 0 {
        unmet.clear();
    }

    let recoveries =
        Histogram::from_buckets(footer.recoveries.clone(), footer.slowest.map_or(0, |run| run.t));

    ScenarioSummary {
        name: planned.name.clone(),
        argument: planned.argument.clone(),
        basic: planned.basic,
        trace: None,
        injected_bug: scenario.injected_bug.clone(),
        fails: scenario.expect.must_fail,
        run: footer.run,
        pass: footer.pass,
        fail: totals.count_runs(|status| *status == Status::New),
        expected: totals.count_runs(|status| *status == Status::Expected),
        known: totals.count_runs(|status| status.known_as().is_some()),
        missed: missed_failure(&planned.name, sum, &unmet),
        inconclusive: footer.inconclusive,
        invalid: sum.runs.iter().filter(|run| run.verdict == TestVerdict::Invalid).count() as u64,
        digest: add_digests(&footer.digest, ""),
        counters: footer.counters.clone(),
        require: scenario.required_coverage.iter().map(|known| known.name().to_owned()).collect(),
        unreached: unmet.iter().filter_map(coverage_name).collect(),
        unreachable: unreachable_coverage(&scenario, footer),
        coverage: footer.coverage.clone(),
        tested: footer.tested.clone(),
        recovery: RecoveryStats::from_histogram(&recoveries),
        slowest: footer.slowest,
        bounded: scenario.recovery.max.is_some(),
        untimed: unmet.contains(&Requirement::TimedRecovery),
        availability: footer.availability.clone(),
        notes: footer.notes.clone(),
    }
}

/// Returns the results of a scenario's runs that its expectations refer to.
fn evidence(ScenarioTotals { sum, signatures, .. }: &ScenarioTotals) -> Evidence {
    let mut evidence = Evidence::default();
    for signature in signatures {
        evidence.add_violation(signature);
    }
    for point in sum.footer.coverage.keys().filter_map(|name| CoveragePoint::from_name(name)) {
        evidence.add_coverage(point);
    }
    for (check, runs) in &sum.footer.tested.checks {
        evidence.add_check(check, *runs > 0);
    }
    evidence
}

fn coverage_name(requirement: &Requirement) -> Option<String> {
    if let Requirement::Coverage(point) = requirement {
        Some(point.name().to_owned())
    } else {
        None
    }
}

/// Returns an error message if no run had one of the scenario's expected signatures.
fn missed_failure(name: &str, sum: &ChunkRecord, unmet: &[Requirement]) -> Option<String> {
    let mut missed = Vec::new();
    for requirement in unmet {
        if let Requirement::Failure(pattern) = requirement {
            missed.push(pattern.to_string());
        }
    }
    if missed.is_empty() {
        return None;
    }

    let names = missed.join(" and ");
    let runs = format_count(sum.footer.run, "run", "runs");
    Some(format!("{name} is expected to fail with {names}, but did not in {runs}"))
}

/// Returns each unreachable coverage point with the prerequisite it lacks. A point is unreachable
/// if the scenario can't trigger it, or if the system doesn't report the events needed to observe
/// it.
fn unreachable_coverage(scenario: &Scenario, footer: &ChunkFooter) -> BTreeMap<String, String> {
    let is_never_reported = |kind: &&str| footer.unreported.get(*kind) == Some(&footer.run);

    let mut needs = BTreeMap::new();
    for point in CoveragePoint::ALL.iter() {
        let mut kinds = point.raft_events().iter().map(|kind| kind.name());
        let need = if let Some(precondition) = scenario.unmet_precondition(*point) {
            precondition.to_string()
        } else if let Some(kind) = kinds.find(is_never_reported) {
            format!("a system that reports `{kind}` events")
        } else {
            continue;
        };
        needs.insert(point.name().to_owned(), need);
    }
    needs
}

/// Collects the evidence of nondeterminism: runs that differed when repeated in a fresh process,
/// and chunks with conflicting results.
fn nondeterminism(
    set: &RecordSet<'_>,
    requested: &BTreeSet<u64>,
    records: &[&RunRecord],
) -> Vec<NondeterministicRun> {
    let found = |chunk, seed, scenario: &str, message, diverged| NondeterministicRun {
        chunk,
        run: RunId { seed, scenario: scenario.to_owned() },
        message,
        diverged,
        reproduce: format_reproduce_command(set.manifest(), scenario, seed),
    };

    let diverged_runs = records.iter().filter(|run| run.verdict == TestVerdict::Nondeterministic);
    let diverged_runs = diverged_runs.map(|run| {
        let message = "a fresh process produced different events".to_owned();
        let RunId { seed, scenario } = run.run_id();
        found(run.chunk.unwrap_or_default(), seed, &scenario, message, run.diverged.clone())
    });

    let conflicting = set.conflicting_chunks().filter(|(chunk, _)| requested.contains(chunk));
    let conflicting = conflicting.map(|(chunk, texts)| {
        let footer = set.get(chunk).expect("a conflicting chunk has a record").footer;
        let records = texts.len();
        let seeds = footer.run;
        let first = footer.first;
        let message = format!(
            "found {records} conflicting records for chunk {chunk} ({seeds} seeds starting \
                 at {first})"
        );
        found(chunk, first, &footer.scenario, message, None)
    });

    let mut all: Vec<NondeterministicRun> = diverged_runs.chain(conflicting).collect();
    all.sort_by(|a, b| (a.chunk, &a.run).cmp(&(b.chunk, &b.run)));
    all
}

/// Collapses sorted numbers into inclusive ranges, such as `[1, 2, 3, 7]` into `[(1, 3), (7, 7)]`.
fn to_ranges(numbers: &BTreeSet<u64>) -> Vec<(u64, u64)> {
    let mut rows: Vec<(u64, u64)> = Vec::new();
    for number in numbers {
        match rows.last_mut() {
            Some((_, last)) if *last + 1 == *number => *last = *number,
            _ => rows.push((*number, *number)),
        }
    }
    rows
}

/// Counts the runs that match each entry in the manifest's list of known failures.
fn count_known_failures(
    manifest: &SweepManifest,
    totals: &[ScenarioTotals],
) -> Vec<KnownFailureCount> {
    let mut counts: Vec<KnownFailureCount> = Vec::new();
    let scenarios = manifest.scenarios.iter().flat_map(ManifestScenario::parse);
    for entry in scenarios.flat_map(|scenario| scenario.known_failures) {
        if counts.iter().any(|count| count.name == entry.name) {
            continue;
        }

        let runs = totals.iter().filter_map(|totals| totals.by_known_failure.get(&entry.name));
        counts.push(KnownFailureCount {
            runs: runs.sum(),
            hides_other_bugs: entry.is_broad(),
            name: entry.name,
            reason: entry.reason,
        });
    }
    counts
}

/// Groups the runs that a setup error has ended by its text. A run with a trace leads its group.
fn group_setup_errors(
    manifest: &SweepManifest,
    records: &[&RunRecord],
    has_trace: &dyn Fn(&RunId) -> bool,
) -> Vec<SetupErrorGroup> {
    let mut by_reason: BTreeMap<String, Vec<&RunRecord>> = BTreeMap::new();
    for run in records {
        // A run that has failed before its setup error has that error as its reason too.
        if let (TestVerdict::Invalid | TestVerdict::Fail, Some(reason)) = (run.verdict, &run.reason)
        {
            by_reason.entry(reason.clone()).or_default().push(run);
        }
    }

    let mut groups = Vec::new();
    for (reason, mut runs) in by_reason {
        runs.sort_by_key(|run| run.run_id());
        let example = runs.iter().position(|run| has_trace(&run.run_id())).unwrap_or(0);
        runs[..=example].rotate_right(1);

        let RunId { scenario, seed } = runs[0].run_id();
        groups.push(SetupErrorGroup {
            reason,
            runs: runs.iter().map(|run| run.run_id()).collect(),
            hash: runs[0].hash.clone(),
            reproduce: format_reproduce_command(manifest, &scenario, seed),
            trace: None,
        });
    }
    groups
}

/// Groups inconclusive runs by reason, most frequent first.
fn group_inconclusive(manifest: &SweepManifest, records: &[&RunRecord]) -> Vec<InconclusiveGroup> {
    let mut groups: BTreeMap<String, Vec<RunId>> = BTreeMap::new();
    for run in records.iter().filter(|run| run.verdict == TestVerdict::Inconclusive) {
        groups.entry(run.reason.clone().unwrap_or_default()).or_default().push(run.run_id());
    }

    let mut inconclusive_groups = Vec::new();
    for (reason, mut group) in groups {
        group.sort();
        inconclusive_groups.push(InconclusiveGroup {
            reason,
            seeds: group.len() as u64,
            examples: group.iter().take(MAX_EXAMPLE_RUNS).cloned().collect(),
            reproduce: format_reproduce_command(manifest, &group[0].scenario, group[0].seed),
        });
    }

    inconclusive_groups.sort_by(|a, b| b.seeds.cmp(&a.seeds).then_with(|| a.reason.cmp(&b.reason)));
    inconclusive_groups
}
