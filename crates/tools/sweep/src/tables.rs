//! Derives the cross-scenario tables that the report formats share: coverage totals and
//! statistics.
//!
//! Fractions are `(part, whole)` pairs or parts per million.

use std::collections::BTreeSet;

use squall_trace::CoveragePoint;
use squall_trace::text::format_time;

use crate::format::{format_count, format_thousands};
use crate::record::{EFFECTIVE_FAULTS_COUNTER, SIMULATED_TIME_COUNTER};
use crate::recovery::{AvailabilityStats, SlowestRun};
use crate::run_record::RunId;
use crate::summary::{ScenarioSummary, SweepSummary};

/// The totals for one coverage point across all scenarios of a sweep.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CoverageRow {
    /// The name of the coverage point.
    pub name: String,
    /// The number of runs that reached the coverage point.
    pub seeds: u64,
    /// The total number of times the coverage point was reached.
    pub hits: u64,
    /// The run with the lowest seed that reached the coverage point.
    pub first: Option<RunId>,
    /// The scenarios that require the coverage point to be reached.
    pub required_by: Vec<String>,
    /// The scenarios that require the coverage point but didn't reach it.
    pub missing_in: Vec<String>,
    /// The prerequisite that the coverage point lacks, if no scenario can reach it.
    pub needs: Option<String>,
}

/// Returns the number of runs with each result, the result, and the class of its color on the page.
/// The failed and the passed runs come first, even if there are none.
pub(crate) fn totals(summary: &SweepSummary) -> Vec<(u64, &'static str, &'static str)> {
    // If no seed has failed, any new violations are those of an abandoned one.
    let abandoned = summary.abandoned.len() as u64;
    let has_violations = summary.fail == 0 && summary.failures().next().is_some();
    let others = [
        (summary.expected, "with expected failures", "known"),
        (summary.known, "with known failures", "known"),
        (summary.invalid(), "with a setup error", "open"),
        (summary.inconclusive, "inconclusive", "open"),
        (summary.differed, "nondeterministic", "fail"),
        (
            abandoned,
            if has_violations { "abandoned (with violations)" } else { "abandoned" },
            "none",
        ),
        (summary.planned.saturating_sub(summary.run + abandoned), "not run", "none"),
    ];

    let mut totals = vec![(summary.fail, "failed", "fail"), (summary.pass, "passed", "pass")];
    totals.extend(others.into_iter().filter(|(runs, ..)| *runs > 0));
    totals
}

/// Returns a row for every coverage point. Required points come before optional ones. Among
/// required points the missed ones come first, and among optional points they come last.
#[must_use]
pub fn coverage_rows(summary: &SweepSummary) -> Vec<CoverageRow> {
    let known = CoveragePoint::ALL.iter().map(|point| point.name().to_owned());
    let scenarios = || summary.scenarios.iter();
    let mut names: Vec<String> = known.collect();
    // The others are the application's own points, or come from a newer version of Squall.
    let counted: BTreeSet<&String> = scenarios().flat_map(|s| s.coverage.keys()).collect();
    names.extend(
        counted.into_iter().filter(|name| CoveragePoint::from_name(name).is_none()).cloned(),
    );

    let mut rows: Vec<CoverageRow> = names.into_iter().map(|name| row(summary, name)).collect();
    rows.sort_by_key(|row| (row.missing_in.is_empty(), row.required_by.is_empty(), row.seeds == 0));
    rows
}

fn row(summary: &SweepSummary, name: String) -> CoverageRow {
    let mut row = CoverageRow { name, ..CoverageRow::default() };

    for scenario in &summary.scenarios {
        let requires = scenario.require.contains(&row.name);
        if requires {
            row.required_by.push(scenario.name.clone());
        }
        if let Some(seen) = scenario.coverage.get(&row.name).filter(|seen| seen.seeds > 0) {
            row.seeds += seen.seeds;
            row.hits += seen.hits;
            let run = RunId { seed: seen.first, scenario: scenario.name.clone() };
            row.first = Some(row.first.take().map_or(run.clone(), |first| first.min(run)));
        } else if requires {
            row.missing_in.push(scenario.name.clone());
        }
    }

    let is_unreachable = |scenario: &ScenarioSummary| scenario.unreachable.contains_key(&row.name);
    if let Some(first) = summary.scenarios.first()
        && summary.scenarios.iter().all(is_unreachable)
    {
        row.needs = first.unreachable.get(&row.name).cloned();
    }
    row
}

/// Formats the scenarios that require a coverage point, as `all` or a list of names.
#[must_use]
pub fn format_required_by(summary: &SweepSummary, row: &CoverageRow) -> String {
    match row.required_by.len() {
        0 => String::new(),
        n if n == summary.scenarios.len() && n > 1 => "all".to_owned(),
        _ => row.required_by.join(", "),
    }
}

/// Converts a fraction to parts per million. Returns 0 if the denominator is 0.
#[must_use]
pub fn ratio_as_ppm((part, whole): (u64, u64)) -> u64 {
    part.saturating_mul(1_000_000).checked_div(whole).unwrap_or(0)
}

/// Formats a fraction as a percentage, such as `4.1 %`.
#[must_use]
pub fn format_percent(share: (u64, u64)) -> String {
    let tenths = (ratio_as_ppm(share) + 500) / 1_000;
    match (tenths, share.0) {
        (0, 1..) => "<0.1 %".to_owned(),
        _ => format!("{}.{} %", tenths / 10, tenths % 10),
    }
}

/// Returns labeled lines about the sweep as a whole: its seeds, reruns, recovery times and outages.
pub(crate) fn statistics(summary: &SweepSummary) -> Vec<(&'static str, String)> {
    let set = summary.set.iter().map(|(key, value)| format!(" with {key}={value}"));
    let SweepSummary { seeds, manifest, digest, .. } = summary;
    let seeds = format!("{seeds}{}  manifest {manifest}  hash {digest}", set.collect::<String>());

    let repeated = format_count(summary.repeated, "run was", "runs were");
    let repeated =
        format!("{repeated} repeated to check determinism, and {} differed", summary.differed);
    let mut lines = vec![("seeds", seeds), ("rerun", repeated)];

    if let Some(all) = summary.recovery_stats() {
        let [p50, p99, max] = [all.p50, all.p99, all.max].map(format_time);
        let count = format_count(all.count, "recovery", "recoveries");
        lines.push(("recovery", format!("p50 {p50}  p99 {p99}  max {max}  ({count})")));
    }
    lines.extend(availability(summary).into_iter().map(|line| ("outage", line)));
    lines
}

/// Describes how much a sweep has done: its operations, faults and simulated time. Returns `None` if it
/// has no run that recorded its time.
pub(crate) fn extent(summary: &SweepSummary) -> Option<String> {
    let time = match counter_total(summary, SIMULATED_TIME_COUNTER) {
        0 => return None,
        milliseconds @ ..60_000 => format_time(milliseconds * 1_000_000),
        milliseconds @ ..3_600_000 => {
            format!("{}m{:02}s", milliseconds / 60_000, milliseconds / 1_000 % 60)
        }
        milliseconds => format!("{}h{:02}m", milliseconds / 3_600_000, milliseconds / 60_000 % 60),
    };
    let operations = format_count(counter_total(summary, "ops-invoked"), "operation", "operations");
    let faults = format_count(counter_total(summary, EFFECTIVE_FAULTS_COUNTER), "fault", "faults");
    Some(format!("{operations} and {faults} in {time} of simulated time"))
}

/// Returns report lines for a sweep's longest read and write outages, and for the results of its
/// probes.
fn availability(summary: &SweepSummary) -> Vec<String> {
    let longest = |name: &str, outage: fn(&AvailabilityStats) -> Option<SlowestRun>| {
        // `max_by_key` returns the last of equal items, and a tie should go to the first scenario.
        let each = summary.scenarios.iter().rev();
        let each = each.filter_map(|one| Some((outage(&one.availability)?, &one.name)));
        let (SlowestRun { t, seed }, scenario) = each.max_by_key(|(run, _)| run.t)?;
        Some(format!("longest for {name}: {} ({scenario}, seed {seed})", format_time(t)))
    };

    let probes = count_runs(summary, "probes-under-faults", "progress tested with faults in place");
    let slow = count_runs(summary, "slow-recoveries", "long outages");
    let reads = longest("reads", |stats| stats.longest_read_outage);
    let writes = longest("writes", |stats| stats.longest_write_outage);
    let unsuccessful =
        count_runs(summary, "mostly-unsuccessful", "most reads or most writes did not succeed");
    [reads, writes, probes, slow, unsuccessful].into_iter().flatten().collect()
}

/// Formats `what` with the number of runs in which `counter` is 1. Returns `None` if there are none.
fn count_runs(summary: &SweepSummary, counter: &str, what: &str) -> Option<String> {
    let runs = counter_total(summary, counter);
    if runs == 0 {
        return None;
    }
    Some(format!("{what} in {} of {} runs", format_thousands(runs), format_thousands(summary.run)))
}

/// Returns the sum of a counter over all runs.
pub(crate) fn counter_total(summary: &SweepSummary, counter: &str) -> u64 {
    let each = summary.scenarios.iter().filter_map(|one| one.counters.get(counter));
    each.map(|counter| counter.sum).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn formats_percentages() {
        assert_eq!(format_percent((41, 1_000)), "4.1 %");
        assert_eq!(format_percent((1, 100_000)), "<0.1 %");
        assert_eq!(format_percent((0, 5)), "0.0 %");
        assert_eq!(format_percent((5, 5)), "100.0 %");
    }
}
