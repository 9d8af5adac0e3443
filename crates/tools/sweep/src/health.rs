//! The gaps of a sweep whose runs have tested too little, although none has failed.

use squall_trace::account::CheckTotals;

use crate::format::format_count;
use crate::record::{KNOWN_COMPLETE_COUNTER, SUCCESSFUL_WRITES_COUNTER, WRITES_COUNTER};
use crate::summary::{ALL_KNOWN, NO_WORKLOAD, NO_WRITE, ScenarioSummary, SweepSummary};

/// The number of runs that an unfinished scenario needs before a [`Gap`] counts against it.
const MIN_RUNS: u64 = 3;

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
    gaps.extend(missing_workload(summary));
    gaps
}

/// Returns a gap if a server's workload has not run anywhere in a sweep with the basic tests, one of which
/// is meant to run it. Random seeds alone may all leave it out by chance, so they only get a note.
fn missing_workload(summary: &SweepSummary) -> Option<Gap> {
    let mut scenarios = summary.scenarios.iter();
    let has_run = scenarios.any(|one| one.tested.runs_without(CheckTotals::WORKLOAD) < one.run);
    let has_basic_tests = summary.scenarios.iter().any(|one| one.basic && one.run > 0);

    // A failure may have stopped the sweep before that test.
    if has_run || !has_basic_tests || summary.failures().next().is_some() {
        return None;
    }
    Some(Gap {
        scenario: "the basic tests".to_owned(),
        signature: NO_WORKLOAD,
        title: "the `workload` never ran",
        message: "every run has left it out, so its checks were not made".to_owned(),
        is_conclusive: !summary.chunks.is_shard,
    })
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
