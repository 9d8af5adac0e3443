//! Derives the cross-scenario tables that the report formats share: coverage totals and failure
//! correlations.
//!
//! Fractions are `(part, whole)` pairs or parts per million, so no floating point is needed.

use std::collections::{BTreeMap, BTreeSet};

use squall_trace::Situation;

use crate::summary::{RunId, Summary};

/// The minimum number of failures with one signature in a scenario for computing correlations.
pub const ASSOCIATION_MIN: u64 = 20;

/// The totals for one coverage point across all scenarios of a sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SituationRow {
    /// The name of the coverage point.
    pub name: String,
    /// The number of runs that reached it.
    pub seeds: u64,
    /// The total number of times it was reached.
    pub hits: u64,
    /// The run with the lowest seed that reached it.
    pub first: Option<RunId>,
    /// The scenarios that require it.
    pub required_by: Vec<String>,
    /// The scenarios that require it but didn't reach it.
    pub missing_in: Vec<String>,
    /// The missing prerequisite, if no scenario can reach it.
    pub needs: Option<String>,
}

/// Returns the checks that no run exercised, as two lists: the unexcused ones, and the excused ones
/// with their reasons.
#[must_use]
pub fn not_exercised(summary: &Summary) -> (Vec<&str>, Vec<(&str, &str)>) {
    let scenarios = || summary.scenarios.iter().filter(|scenario| scenario.run > 0);
    let checks: BTreeSet<&str> =
        scenarios().flat_map(|scenario| scenario.checks.keys()).map(String::as_str).collect();
    let idle = checks.into_iter().filter(|check| {
        scenarios().all(|scenario| scenario.checks.get(*check).is_none_or(|runs| *runs == 0))
    });
    let (mut bare, mut excused) = (Vec::new(), Vec::new());
    for check in idle {
        match scenarios().find_map(|scenario| scenario.excuse.get(check)) {
            Some(reason) => excused.push((check, &**reason)),
            None => bare.push(check),
        }
    }
    (bare, excused)
}

/// Describes the faults and operations that were skipped as unsupported, with one string per
/// reason.
#[must_use]
pub fn left_out(summary: &Summary) -> Vec<String> {
    let mut reasons: BTreeMap<&str, BTreeSet<&str>> = BTreeMap::new();
    for (why, row) in summary.scenarios.iter().flat_map(|scenario| &scenario.left_out) {
        reasons.entry(why).or_default().extend(row.keys().map(String::as_str));
    }
    let sentence = |(why, what): (&str, BTreeSet<&str>)| {
        format!("{why}: {}", what.into_iter().collect::<Vec<_>>().join(", "))
    };
    reasons.into_iter().map(sentence).collect()
}

/// Returns a row for every coverage point. Missed requirements come first, then the other required
/// points, then optional points that were reached, and finally those that weren't.
#[must_use]
pub fn situations(summary: &Summary) -> Vec<SituationRow> {
    let known = Situation::ALL.iter().map(|situation| situation.name().to_owned());
    let scenarios = || summary.scenarios.iter();
    let mut names: Vec<String> = known.collect();
    // A summary from a newer version may include coverage points that this build doesn't know.
    let counted: BTreeSet<&String> = scenarios().flat_map(|s| s.situations.keys()).collect();
    names.extend(counted.into_iter().filter(|name| Situation::named(name).is_none()).cloned());
    let mut rows: Vec<SituationRow> = names.into_iter().map(|name| row(summary, name)).collect();
    rows.sort_by_key(|row| (row.missing_in.is_empty(), row.required_by.is_empty(), row.seeds == 0));
    rows
}

fn row(summary: &Summary, name: String) -> SituationRow {
    let mut row = SituationRow {
        seeds: 0,
        hits: 0,
        first: None,
        required_by: Vec::new(),
        missing_in: Vec::new(),
        needs: None,
        name,
    };
    for scenario in &summary.scenarios {
        let requires = scenario.require.contains(&row.name);
        if requires {
            row.required_by.push(scenario.name.clone());
        }
        if let Some(seen) = scenario.situations.get(&row.name) {
            row.seeds += seen.seeds;
            row.hits += seen.hits;
            let place = RunId { seed: seen.first, scenario: scenario.name.clone() };
            row.first = Some(row.first.take().map_or(place.clone(), |first| first.min(place)));
        } else if requires {
            row.missing_in.push(scenario.name.clone());
        }
    }
    let impossible =
        |scenario: &crate::summary::ScenarioSummary| scenario.impossible.get(&row.name).cloned();
    let needs: Option<Vec<String>> = summary.scenarios.iter().map(impossible).collect();
    row.needs = needs.and_then(|needs| needs.into_iter().next());
    row
}

/// Formats the scenarios that require a coverage point, as `all` or a list of names.
#[must_use]
pub fn required_by(summary: &Summary, row: &SituationRow) -> String {
    match row.required_by.len() {
        0 => String::new(),
        n if n == summary.scenarios.len() && n > 1 => "all".to_owned(),
        _ => row.required_by.join(", "),
    }
}

/// Returns, for each coverage point and fault kind, the number of seeds across all scenarios that
/// reached the point while such a fault was active.
#[must_use]
pub fn matrix(summary: &Summary) -> BTreeMap<&str, BTreeMap<&str, u64>> {
    let mut matrix: BTreeMap<&str, BTreeMap<&str, u64>> = BTreeMap::new();
    for scenario in &summary.scenarios {
        for (situation, row) in &scenario.matrix {
            let sums = matrix.entry(situation).or_default();
            for (fault, seeds) in row {
                *sums.entry(fault).or_default() += seeds;
            }
        }
    }
    matrix
}

/// The failure rates of the seeds with and without one knob, for one signature and scenario.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Association {
    /// The name of the scenario.
    pub scenario: String,
    /// The failure signature.
    pub sig: String,
    /// The knob label; see [`crate::knobs()`].
    pub knob: String,
    /// The numbers of failing and total seeds that had the knob.
    pub with: (u64, u64),
    /// The numbers of failing and total seeds that didn't have the knob.
    pub without: (u64, u64),
}

/// Returns the knobs that correlate with failures, positively or negatively, ordered by the
/// difference in failure rate. Signatures with fewer than 20 failures in a scenario are skipped.
#[must_use]
pub fn associations(summary: &Summary) -> Vec<Association> {
    let mut found = Vec::new();
    for signature in &summary.signatures {
        for scenario in &summary.scenarios {
            let fails = signature.scenarios.get(&scenario.name).copied().unwrap_or(0);
            if fails < ASSOCIATION_MIN {
                continue;
            }
            for (name, knob) in &scenario.knobs {
                let failing = knob.failing.get(&signature.sig).copied().unwrap_or(0);
                let others = scenario.run.saturating_sub(knob.seeds);
                if knob.seeds == 0 || others == 0 {
                    continue;
                }
                found.push(Association {
                    scenario: scenario.name.clone(),
                    sig: signature.sig.clone(),
                    knob: name.clone(),
                    with: (failing, knob.seeds),
                    without: (fails.saturating_sub(failing), others),
                });
            }
        }
    }
    let gain = |a: &Association| ppm(a.with).abs_diff(ppm(a.without));
    found.retain(|one| gain(one) > 0);
    found.sort_by_key(|one| std::cmp::Reverse(gain(one)));
    found
}

/// Converts a fraction to parts per million. Returns 0 if the denominator is 0.
#[must_use]
pub fn ppm((part, whole): (u64, u64)) -> u64 {
    part.saturating_mul(1_000_000).checked_div(whole).unwrap_or(0)
}

/// Formats a fraction as a percentage, such as `4.1 %`.
#[must_use]
pub fn percent(share: (u64, u64)) -> String {
    let tenths = (ppm(share) + 500) / 1_000;
    match (tenths, share.0) {
        (0, 1..) => "<0.1 %".to_owned(),
        _ => format!("{}.{} %", tenths / 10, tenths % 10),
    }
}

/// Draws `part / whole` as a bar of up to `width` characters. A nonzero part gets at least one
/// character.
#[must_use]
pub fn bar(part: u64, whole: u64, width: u64) -> String {
    let signs = part.saturating_mul(width).checked_div(whole).unwrap_or(0);
    let signs = if part > 0 { signs.max(1) } else { 0 };
    "#".repeat(usize::try_from(signs.min(width)).expect("the bar width fits in usize"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shares_read_well() {
        assert_eq!(percent((41, 1_000)), "4.1 %");
        assert_eq!(percent((1, 100_000)), "<0.1 %");
        assert_eq!(percent((0, 5)), "0.0 %");
        assert_eq!(percent((5, 5)), "100.0 %");
        assert_eq!(bar(1, 1_000_000, 10), "#");
        assert_eq!(bar(5, 10, 10), "#####");
        assert_eq!(bar(0, 0, 10), "");
    }
}
