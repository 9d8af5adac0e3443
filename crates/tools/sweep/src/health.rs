//! The results of the health checks in a sweep, which its records keep as counters.

use std::collections::BTreeMap;

use squall_trace::{HealthCheck, HealthResult};

use crate::format::format_count;
use crate::record::{SUCCESSFUL_WRITES_COUNTER, WRITES_COUNTER, health_counter};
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
    let mut sentences = Vec::new();
    for check in HealthCheck::ALL {
        let results = results(summary, check).into_iter();
        for (result, runs) in results.filter(|(result, _)| is_verbose || result.is_gap()) {
            let runs = format_count(runs, "run", "runs");
            let prefix = match result.reason() {
                Some(reason) => format!("not tested in {runs} ({reason})"),
                None if result == HealthResult::Met => format!("passed in {runs}"),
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
    let known: u64 = scenarios.iter().map(|scenario| scenario.known).sum();

    // A shard sees only some of the seeds, so it leaves the decision to the merge. If the budget has
    // left only a seed or two, one unlucky seed must not turn the job red.
    let is_conclusive = !summary.chunks.is_shard && runs >= planned.min(MIN_RUNS);
    let gap = |signature, title, message| {
        let scenario = name.to_owned();
        Gap { scenario, signature, title, message, is_conclusive }
    };
    let mut gaps = Vec::new();

    // The contents are compared last, so their result shows whether a run has reached its end.
    let mut late_results = HealthResult::ALL.into_iter().filter(|one| !one.is_cut_short());
    let has_reached_end = late_results
        .any(|result| total(scenarios, &health_counter(HealthCheck::Contents, result)) > 0);
    if runs > 0 && known == runs && !has_reached_end {
        let message =
            "no run reached its final checks; fix the failure, so that the runs go further";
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

/// Returns the sum of a counter over all runs of `scenarios`.
fn total(scenarios: &[&ScenarioSummary], counter: &str) -> u64 {
    let counters = scenarios.iter().filter_map(|scenario| scenario.counters.get(counter));
    counters.map(|counter| counter.sum).sum()
}
