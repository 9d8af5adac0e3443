//! The outcomes of the health checks in a sweep, which its records keep as counters.

use std::collections::BTreeMap;

use squall_trace::{HealthOutcome, Obligation};

use crate::format::format_thousands;
use crate::record::health_counter;
use crate::summary::SweepSummary;
use crate::tables::counter_total;

/// Returns the number of runs with each outcome that an obligation has had.
fn outcomes(summary: &SweepSummary, obligation: Obligation) -> BTreeMap<HealthOutcome, u64> {
    let counts = HealthOutcome::ALL
        .map(|outcome| (outcome, counter_total(summary, &health_counter(obligation, outcome))));
    counts.into_iter().filter(|(_, runs)| *runs > 0).collect()
}

/// Returns a line with the number of runs that met each obligation, and lines for those that violated
/// it or didn't check it. Runs that had nothing to check are only listed if `is_verbose` is set.
pub(crate) fn describe(summary: &SweepSummary, is_verbose: bool) -> Vec<String> {
    let mut met = Vec::new();
    let mut violated = Vec::new();
    let mut unchecked = Vec::new();
    for obligation in Obligation::ALL {
        let mut outcomes = outcomes(summary, obligation);
        if !outcomes.is_empty() {
            outcomes.entry(HealthOutcome::Met).or_insert(0);
        }

        for (outcome, runs) in outcomes {
            let count = format!("{} {}", obligation.name(), format_thousands(runs));
            match outcome {
                HealthOutcome::Met => met.push(count),
                HealthOutcome::Violated => violated.push(count),
                _ if is_verbose || outcome.is_gap() => {
                    unchecked.push(format!("{count} ({})", outcome.name()))
                }
                _ => {}
            }
        }
    }

    let lists = [("met", met), ("violated", violated), ("not checked", unchecked)].into_iter();
    let lists = lists.filter(|(_, items)| !items.is_empty());
    lists.map(|(label, items)| format!("{label}: {}", items.join(", "))).collect()
}

/// Returns a message if every run has ended at a known failure, before its final checks.
pub(crate) fn all_known_message(summary: &SweepSummary) -> Option<String> {
    let are_all_known = summary.run > 0
        && summary.expected == summary.run
        && summary.signatures.iter().all(|group| group.known.is_some());

    // The contents are compared last.
    let mut outcomes = outcomes(summary, Obligation::Contents).into_keys();
    let have_all_ended = outcomes
        .all(|outcome| matches!(outcome, HealthOutcome::EndedEarly | HealthOutcome::NoQuorum));

    let message = "no run reached its final checks; fix the failure, or run seeds that avoid it";
    (are_all_known && have_all_ended).then(|| message.to_owned())
}
