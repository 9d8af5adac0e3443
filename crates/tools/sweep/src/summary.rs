//! The summary of a sweep: the serializable data from which every report is rendered.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_scenario::RecoveryBounds;
use squall_trace::account::{Account, CheckTotals, ObservationTotals};
use squall_trace::{Circumstance, Histogram, Signature, Status, TestVerdict};

use crate::manifest::Seeds;
use crate::record::{CounterDistribution, CoverageTotals};
use crate::recovery::{AvailabilityStats, RecoveryStats, SlowestRun};
use crate::run_record::{Divergence, RunId, schema_for};

/// The failure signature reported when a scenario expects a failure, but no seed produced it.
pub(crate) const MISSED: &str = "expected/missed";

/// The failure signature reported when no seed reached a required coverage point.
pub(crate) const NOT_REACHED: &str = "coverage/not-reached";

/// The failure signature reported when the system supports none of a scenario's faults.
pub(crate) const FAULTS_NOT_TESTED: &str = "faults/not-tested";

/// The failure signature reported when every run of a scenario has ended at a known failure.
pub(crate) const ALL_KNOWN: &str = "known/every-run";

/// The failure signature reported when no write has succeeded in any run of a scenario.
pub(crate) const NO_WRITE: &str = "writes/none-succeeded";

/// The failure signature reported when no run of a sweep with basic tests has run the server's workload.
pub(crate) const NO_WORKLOAD: &str = "workload/never-ran";

/// Every sweep-level failure signature, with its description.
pub const WORKER_FAILURE_SIGNATURES: &[(&str, &str)] = &[
    (RecoveryBounds::FAILURE_SIGNATURE, "a recovery time exceeded the limit in `expect.recovery`"),
    (MISSED, "no seed produced one of the failures in `expect.signatures`"),
    (NOT_REACHED, "a coverage point listed in `[require]` was not reached by any seed"),
    (ALL_KNOWN, "every run of a scenario ended at a known failure, before its final checks"),
    (NO_WRITE, "the clients sent writes, but none succeeded in any run of a scenario"),
    (NO_WORKLOAD, "a server has a `workload`, but no basic test or seed of the sweep has run it"),
    (FAULTS_NOT_TESTED, "the system supports none of the scenario's faults, so none was injected"),
];

/// The merged results of a sweep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SweepSummary {
    /// The line's type tag, which is always `summary`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The format version.
    pub v: String,
    /// The ID of the manifest.
    pub manifest: String,
    /// The version of Squall.
    pub squall: String,
    /// The command that starts Squall.
    pub program: String,
    /// The build ID: a hash of the executable.
    pub build: String,
    /// The name of the system under test.
    pub system: String,
    /// The version of the system under test.
    pub system_version: String,
    /// The scenario overrides given on the command line.
    pub set: Vec<(String, String)>,
    /// The seeds that were planned for each scenario.
    pub seeds: Seeds,
    /// The result of the whole sweep.
    pub verdict: TestVerdict,
    /// The reason the sweep stopped early, if it covers only part of the manifest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped: Option<String>,
    /// The system error that has ended the sweep, such as a full disk, if there is one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system_error: Option<String>,
    /// The scenarios and basic tests that the sweep should have run, but has no result for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub not_run: Vec<String>,
    /// The seeds that were running when the sweep stopped. They have neither passed nor failed, but
    /// their violations are among the `signatures`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub abandoned: Vec<RunId>,
    /// The numbers of expected and missing chunks.
    pub chunks: ChunkStatus,
    /// The number of runs in the manifest.
    pub planned: u64,
    /// The number of completed runs.
    pub run: u64,
    /// The number of runs that passed.
    pub pass: u64,
    /// The number of runs with a new violation.
    pub fail: u64,
    /// The number of runs with a violation that the scenario expects, and no new one.
    pub expected: u64,
    /// The number of runs whose violations are all known failures.
    pub known: u64,
    /// The entries of the list of known failures, in its order.
    pub known_failures: Vec<KnownFailureCount>,
    /// The number of inconclusive runs.
    pub inconclusive: u64,
    /// The number of runs that were repeated in a fresh process.
    pub repeated: u64,
    /// The number of repeated runs that produced different events.
    pub differed: u64,
    /// An order-independent hash of all runs. Two sweeps with the same digest produced the same
    /// traces.
    pub digest: String,
    /// The violations, grouped by signature and status. New ones come first, starting with the most
    /// serious.
    pub signatures: Vec<FailureGroup>,
    /// The inconclusive runs, grouped by reason, most frequent first.
    pub inconclusive_groups: Vec<InconclusiveGroup>,
    /// The setup errors that have ended single runs. None of those runs has passed, but one may have
    /// failed before the error.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub setup_errors: Vec<SetupErrorGroup>,
    /// The runs and chunks that produced different results when repeated.
    pub nondeterminism: Vec<NondeterministicRun>,
    /// What the sweep has checked, excused, relaxed and left out.
    #[serde(default)]
    pub account: Account,
    /// The situations of production that no run of a server was in. Each names the keys of the
    /// description that it needs, if there are any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub situations_not_tested: Vec<String>,
    /// The remarks of a server's trial, for example on system calls that Squall doesn't simulate.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub trial_notes: BTreeSet<String>,
    /// The sentences about everything that the scenarios and a server's description leave unchecked.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub relaxed: BTreeSet<String>,
    /// The functions of each of a server's packages, if `node.function-coverage` is set.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub functions: BTreeMap<String, PackageCoverage>,
    /// The results of each scenario.
    pub scenarios: Vec<ScenarioSummary>,
}

/// The functions of one package that a sweep has and has not reached.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PackageCoverage {
    /// The number of functions that any node has entered.
    pub reached: u64,
    /// The names of the other functions.
    pub unreached: Vec<String>,
}

/// How many of a sweep's chunks (batches of seeds) have results, and which are missing.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ChunkStatus {
    /// The number of chunks expected.
    pub planned: u64,
    /// Whether the manifest has further chunks, which belong to other shards.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_shard: bool,
    /// The number of expected chunks that are complete.
    pub found: u64,
    /// The missing chunks, as inclusive ranges of chunk numbers.
    pub missing: Vec<(u64, u64)>,
    /// The command line that resumes the sweep, if it is incomplete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resume: Option<String>,
}

/// An entry in the list of known failures, with the number of runs that matched it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct KnownFailureCount {
    /// The name of the entry.
    pub name: String,
    /// The reason why the failure is tolerated, or a link to its report.
    pub reason: String,
    /// The number of runs with a violation that matched the entry.
    pub runs: u64,
    /// Whether the entry accepts a symptom, such as a stall or wrong data, without any evidence.
    pub hides_other_bugs: bool,
}

/// The violations of a sweep that have the same signature, circumstances and status.
/// A run with several signatures
/// counts in the group of each.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FailureGroup {
    /// The signature, such as `linearizable/stale-read`.
    #[schemars(with = "String")]
    pub sig: Signature,
    /// The earlier events, such as file damage, that make many servers fail.
    pub circumstances: Vec<Circumstance>,
    /// Whether the violations are new, expected or known. Only new ones fail the sweep.
    pub status: Status,
    /// The number of runs with such a violation.
    pub seeds: u64,
    /// The number of runs with such a violation, by scenario.
    pub scenarios: BTreeMap<String, u64>,
    /// Another new signature, with its circumstances, that came earlier in every one of these runs.
    /// It may or may not be the cause.
    pub after: Option<String>,
    /// Up to four of the runs, with the lowest seeds.
    pub examples: Vec<RunId>,
    /// Every run, under the message of its first such violation. The most frequent message is first.
    /// For a known or expected failure, messages that only differ in their numbers count as one.
    #[serde(default)]
    pub messages: Vec<MessageGroup>,
    /// The run that is likely the easiest to debug, because the fewest other violations and the least
    /// simulated time precede this one. The remaining fields describe that run.
    pub earliest: RunId,
    /// The hash of the run's events, unless it was abandoned or has killed its process. Only a run
    /// with a hash can be repeated to save its trace.
    pub hash: Option<String>,
    /// The position of the violation among those of the run, counting from 0.
    pub position: usize,
    /// The argument that selects the violation in `inspect --why` and `--violation`.
    pub selector: String,
    /// The violation's message.
    pub message: String,
    /// For the exit of a server, the command that says when it is a bug and when it isn't.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub explain: Option<String>,
    /// For a stall, the lines that say how to repeat the run with a longer deadline.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub longer_deadline: Vec<String>,
    /// Squall's remarks on the example, and the replacement for each known failure that nearly matches.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
    /// The sentences that say which failures of these runs would remain if this one were known.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remaining: Vec<String>,
    /// The events that led to the violation, one per line, if it is the run's first.
    pub explanation: Vec<String>,
    /// The command line that repeats the run.
    pub reproduce: String,
    /// The saved trace. There is one for each new signature and each known failure, unless the run
    /// has no hash, the sweep has stopped too soon, or the results aren't kept in a directory.
    pub trace: Option<String>,
    /// The HTML report on the violation, relative to the sweep's own report.
    pub report: Option<String>,
    /// The case to which `--shrink` has minimized the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub case: Option<String>,
}

/// The runs of a [`FailureGroup`] whose violations have the same message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MessageGroup {
    /// The message.
    pub message: String,
    /// All of the runs, starting with the lowest seed.
    pub runs: Vec<RunId>,
}

/// A group of runs that were inconclusive for the same reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct InconclusiveGroup {
    /// The reason the runs were inconclusive.
    pub reason: String,
    /// The number of runs in the group.
    pub seeds: u64,
    /// Up to four example runs, with the lowest seeds.
    pub examples: Vec<RunId>,
    /// The command line that reproduces the first example.
    pub reproduce: String,
}

/// A group of runs that the same setup error has ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetupErrorGroup {
    /// A description of the error.
    pub reason: String,
    /// All of the runs. The remaining fields describe the first one.
    pub runs: Vec<RunId>,
    /// The hash of the run's events, unless it could not start.
    pub hash: Option<String>,
    /// The command line that repeats the run.
    pub reproduce: String,
    /// The saved trace, unless the run has no hash, the sweep has stopped too soon, or the results
    /// aren't kept in a directory.
    pub trace: Option<String>,
}

/// A run or chunk that produced different results when repeated.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NondeterministicRun {
    /// The chunk number.
    pub chunk: u64,
    /// The nondeterministic run. If only the chunk is known, this is the chunk's first run.
    pub run: RunId,
    /// A description of the discrepancy.
    pub message: String,
    /// The first differing event, if it is known.
    pub diverged: Option<Divergence>,
    /// The command line that repeats the run.
    pub reproduce: String,
}

/// The merged results of one scenario in a sweep.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ScenarioSummary {
    /// The scenario's name.
    pub name: String,
    /// The name or path given on the command line.
    pub argument: String,
    /// Whether this is a basic test of a server, which runs once with seed 1.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub basic: bool,
    /// The saved trace, if this is a basic test that has failed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace: Option<String>,
    /// The ID of the bug that the scenario injects, if any.
    pub injected_bug: Option<String>,
    /// Whether the scenario expects some seeds to fail.
    pub fails: bool,
    /// The number of completed runs.
    pub run: u64,
    /// The number of runs that passed.
    pub pass: u64,
    /// The number of runs with a new violation.
    pub fail: u64,
    /// The number of runs with a violation that the scenario expects, and no new one.
    pub expected: u64,
    /// The number of runs whose violations are all known failures.
    pub known: u64,
    /// An error message, set if one of the scenario's expected failures didn't occur.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub missed: Option<String>,
    /// The number of inconclusive runs.
    pub inconclusive: u64,
    /// The number of runs that a setup error has ended before they could fail.
    #[serde(default)]
    pub invalid: u64,
    /// An order-independent hash of this scenario's runs.
    pub digest: String,
    /// The distribution of each per-run counter, such as elections or crashes.
    pub counters: BTreeMap<String, CounterDistribution>,
    /// The coverage points that at least one seed must reach.
    pub require: Vec<String>,
    /// The required coverage points that no run reached.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unreached: Vec<String>,
    /// The coverage points that this scenario can't reach, each with the missing prerequisite.
    pub unreachable: BTreeMap<String, String>,
    /// Totals for each coverage point that was reached.
    pub coverage: BTreeMap<String, CoverageTotals>,
    /// The checks and faults that the runs have tested.
    #[serde(flatten)]
    pub tested: CheckTotals,
    /// Recovery time statistics, or `None` if there were no recoveries.
    pub recovery: Option<RecoveryStats>,
    /// The run with the longest recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slowest: Option<SlowestRun>,
    /// The longest client-visible outages, and the reasons why the liveness check was sometimes
    /// suspended.
    pub availability: AvailabilityStats,
    /// The observations of the runs, such as long outages, by topic.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub notes: BTreeMap<String, ObservationTotals>,
    /// Whether the scenario sets `expect.recovery.max`.
    pub bounded: bool,
    /// Whether that bound could not be checked, because no run timed all of its recoveries.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub untimed: bool,
}

impl ScenarioSummary {
    /// Returns `true` if the scenario has faults, but the system supports none of them.
    #[must_use]
    pub fn supports_no_fault(&self) -> bool {
        let sum = |counter| self.counters.get(counter).map_or(0, |counter| counter.sum);
        self.tested.faults.is_empty() && sum("faults-unsupported") > 0
    }

    /// Returns a message that lists the planned fault kinds that had no effect in any run, or
    /// `None` if there are none.
    #[must_use]
    pub fn ineffective_faults_message(&self) -> Option<String> {
        if self.supports_no_fault() {
            return Some(format!("the system supports none of the faults in {}", self.name));
        }

        let idle = self.tested.faults.iter().filter(|(_, runs)| **runs == 0);
        let kinds: Vec<&str> = idle.map(|(kind, _)| kind.as_str()).collect();
        if kinds.is_empty() {
            return None;
        }
        Some(format!(
            "these faults had no effect in any run of {}: {}",
            self.name,
            kinds.join(", ")
        ))
    }

    /// Returns a message if none of this scenario's runs tested `check`. Returns `None` if one
    /// did, or if there were no runs.
    #[must_use]
    pub fn untested_check_message(&self, check: &str) -> Option<String> {
        // A check that doesn't apply to the system isn't listed at all.
        if self.tested.checks.get(check).is_some_and(|runs| *runs > 0) || self.run == 0 {
            return None;
        }
        Some(format!(
            "not tested: this check had nothing to verify in any of the {} runs",
            self.run
        ))
    }
}

impl SweepSummary {
    /// Returns the groups of new violations.
    pub fn failures(&self) -> impl Iterator<Item = &FailureGroup> {
        self.signatures.iter().filter(|group| group.status == Status::New)
    }

    /// Returns the number of runs that a setup error has ended before they could fail.
    #[must_use]
    pub fn invalid(&self) -> u64 {
        self.scenarios.iter().map(|scenario| scenario.invalid).sum()
    }

    /// Returns the command that explains the first violation in `trace`.
    pub(crate) fn inspect_command(&self, trace: &str) -> String {
        format!("{} inspect {} --why", self.program, squall_trace::text::shell_quote(trace))
    }

    /// Computes the recovery times across all scenarios, or returns `None` if there were no
    /// recoveries.
    #[must_use]
    pub fn recovery_stats(&self) -> Option<RecoveryStats> {
        let mut all = Histogram::default();
        for stats in self.scenarios.iter().filter_map(|scenario| scenario.recovery.as_ref()) {
            all.merge(&stats.histogram());
        }
        RecoveryStats::from_histogram(&all)
    }

    /// Describes the scenarios, the system and the build that the sweep tested.
    pub(crate) fn describe_subject(&self) -> String {
        let scenarios = match &self.scenarios[..] {
            [one] => one.name.clone(),
            many => format!("{} scenarios", many.len()),
        };
        let SweepSummary { squall, build, system, system_version, .. } = self;
        format!("{scenarios} · {system} {system_version} · squall {squall} ({build})")
    }

    /// Removes all coverage requirements and updates the verdict.
    pub fn clear_required_coverage(&mut self) {
        for scenario in &mut self.scenarios {
            scenario.require.clear();
            scenario.unreached.clear();
        }
        self.verdict = self.conclude();
    }
}

/// Returns the `groups` that should have a trace: each new one and the first of each known failure, if
/// its run can be repeated.
#[must_use]
pub fn groups_to_trace(groups: &[FailureGroup]) -> Vec<&FailureGroup> {
    let mut known = BTreeSet::new();
    let wanted = groups.iter().filter(|group| match &group.status {
        Status::New => true,
        Status::Known(name) => known.insert(name),
        Status::Expected => false,
    });
    wanted.filter(|group| group.hash.is_some()).collect()
}

/// Returns the JSON Schema of a [`SweepSummary`], which is the last line of
/// `squall sweep --format json`.
#[must_use]
pub fn summary_schema() -> Value {
    schema_for::<SweepSummary>("Squall sweep summary")
}
