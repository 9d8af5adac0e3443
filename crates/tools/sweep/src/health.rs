//! The results of the health checks in a sweep, which its records keep as counters.

use std::collections::BTreeMap;

use squall_trace::{HealthCheck, HealthResult};

use crate::format::format_count;
use crate::record::{
    KNOWN_COMPLETE_COUNTER, SUCCESSFUL_WRITES_COUNTER, WRITES_COUNTER, health_counter,
};
use crate::summary::{ALL_KNOWN, NO_WRITE, ScenarioSummary, SweepSummary};
use crate::tables::counter_total;

/// The number of runs that an unfinished scenario needs before a [`Gap`] counts against it.
const MIN_RUNS: u64 = 3;

/// Returns the number of runs with each result that a health check has had.
fn results(summary: &SweepSummary, check: HealthCheck) -> BTreeMap<HealthResult, u64> {
    let counts = HealthResult::ALL
        .map(|result| (result, counter_total(summary, &health_counter(check, result))));
    counts.into_iter().filter(|(_, runs)| *runs > 0).collect()
}

/// Returns a sentence for each reason why runs have left a health check untested, which weakens their
/// pass. If `is_verbose` is set, there is one for every other result too.
pub(crate) fn describe(summary: &SweepSummary, is_verbose: bool) -> Vec<String> {
    describe_checks(summary, HealthCheck::ALL, is_verbose)
}

/// Returns whether some runs could not test `check`, although more of them have. The faults of any
/// sweep cause that, for example by destroying a node.
pub(crate) fn has_routine_gap(summary: &SweepSummary, check: HealthCheck) -> bool {
    let results = results(summary, check);
    let gaps = results.iter().filter(|(result, _)| result.is_gap());
    let untested: u64 = gaps.map(|(_, runs)| runs).sum();
    untested > 0 && results.get(&HealthResult::Met).is_some_and(|met| *met > untested)
}

/// Like [`describe`], for some of the `checks`.
pub(crate) fn describe_checks(
    summary: &SweepSummary,
    checks: impl IntoIterator<Item = HealthCheck>,
    is_verbose: bool,
) -> Vec<String> {
    let mut sentences = Vec::new();
    for check in checks {
        let results = results(summary, check).into_iter();
        for (result, runs) in results.filter(|(result, _)| is_verbose || result.is_gap()) {
            let runs = format_count(runs, "run", "runs");
            let prefix = match result.reason() {
                Some(reason) => format!("not tested in {runs} ({reason})"),
                None if result == HealthResult::Met => format!("passed in {runs}"),
                // A node that stays down after a crash fails the check too, so the number may exceed that
                // of any one signature.
                None if check == HealthCheck::Service => {
                    format!("failed in {runs} (the stalls, plus crashes that left a node down)")
                }
                None => format!("failed in {runs}"),
            };
            sentences.push(format!("{prefix}: {}", check.subject()));
        }
    }
    sentences
}

/// A reason why the runs of a scenario have tested too little, although none of them has failed.
pub(crate) struct Gap {
    /// The name of the scenario, or a phrase for all basic tests together.
    pub(crate) scenario: String,
    pub(crate) signature: &'static str,
    pub(crate) title: &'static str,
    pub(crate) message: String,
    /// Whether the gap keeps the sweep from passing. Otherwise, it is only a note, because the
    /// scenario's remaining seeds might have closed it.
    pub(crate) is_conclusive: bool,
}

/// Returns the gaps of a sweep's scenarios.
///
/// Each scenario is judged by its own runs, so that an easy one can't vouch for a hard one. For
/// example, a server that stalls after 70 entries passes every basic test, but if that known failure
/// ends every seed of `swarm`, the sweep has tested little. The basic tests have one run each, so they
/// are judged together.
pub(crate) fn gaps(summary: &SweepSummary) -> Vec<Gap> {
    let (basic, seeded): (Vec<_>, Vec<_>) = summary.scenarios.iter().partition(|one| one.basic);

    let mut gaps = gaps_of(summary, "the basic tests", &basic, basic.len() as u64);
    for scenario in seeded {
        gaps.extend(gaps_of(summary, &scenario.name, &[scenario], summary.seeds.count()));
    }
    gaps
}

/// Returns the gaps in the runs of `scenarios`, which have the given `name` and `planned` runs.
fn gaps_of(
    summary: &SweepSummary,
    name: &str,
    scenarios: &[&ScenarioSummary],
    planned: u64,
) -> Vec<Gap> {
    let runs: u64 = scenarios.iter().map(|scenario| scenario.run).sum();

    // A shard sees only some of the seeds, so it leaves the decision to the merge. If the budget has
    // left only a seed or two, one unlucky seed must not turn the job red.
    let is_conclusive = !summary.chunks.is_shard && runs >= planned.min(MIN_RUNS);
    let gap = |signature, title, message| {
        let scenario = name.to_owned();
        Gap { scenario, signature, title, message, is_conclusive }
    };
    let mut gaps = Vec::new();

    if runs > 0 && ended_by_known_failures(scenarios) == runs {
        let message =
            "no run completed its final checks; fix the failure, so that the runs go further";
        gaps.push(gap(ALL_KNOWN, "every run ended at a known failure", message.to_owned()));
    }

    let sent = total(scenarios, WRITES_COUNTER);
    if sent > 0 && total(scenarios, SUCCESSFUL_WRITES_COUNTER) == 0 {
        let writes = format_count(sent, "write", "writes");
        let message =
            format!("the clients sent {writes}, and a store without data passes most checks");
        gaps.push(gap(NO_WRITE, "no write succeeded", message));
    }
    gaps
}

/// Returns a sentence for each seeded scenario in which known failures have ended most runs early. If
/// they have ended all, the scenario has a [`Gap`] instead.
pub(crate) fn describe_early_endings(summary: &SweepSummary) -> Vec<String> {
    let mut sentences = Vec::new();
    for scenario in summary.scenarios.iter().filter(|scenario| !scenario.basic) {
        let ended = ended_by_known_failures(&[scenario]);
        let ScenarioSummary { name, run: runs, .. } = scenario;
        if ended > runs / 2 && ended < *runs {
            sentences.push(format!("known failures ended {ended} of {runs} runs of {name} early"));
        }
    }
    sentences
}

/// Returns the number of runs of `scenarios` that have a known failure, and have not completed their
/// final checks.
fn ended_by_known_failures(scenarios: &[&ScenarioSummary]) -> u64 {
    let known: u64 = scenarios.iter().map(|scenario| scenario.known).sum();
    known.saturating_sub(total(scenarios, KNOWN_COMPLETE_COUNTER))
}

/// Returns the sum of a counter over all runs of `scenarios`.
fn total(scenarios: &[&ScenarioSummary], counter: &str) -> u64 {
    let counters = scenarios.iter().filter_map(|scenario| scenario.counters.get(counter));
    counters.map(|counter| counter.sum).sum()
}
