//! Lists get shorter: faults and operations that the failure does not need are removed.

use squall_scenario::Scenario;

use super::candidate::Candidate;
use super::search::Search;

/// Removes faults.
pub(super) fn faults(search: &mut Search<'_>) {
    search.begin("faults");
    reduce(search, |scenario| &mut scenario.faults);
    // A fault that keeps its name draws as before; most failures do not need that.
    search.attempt_change(|scenario| {
        scenario.faults.sort_by_key(|fault| fault.at);
        for (fault, number) in scenario.faults.iter_mut().zip(1..) {
            fault.id = format!("f{number}");
        }
    });
}

/// Removes operations that are written down.
pub(super) fn operations(search: &mut Search<'_>) {
    search.begin("operations");
    if search.best().scenario.workload.script.is_empty() {
        return;
    }
    // An empty list is a drawn workload. Without clients there is none.
    search.attempt_change(|scenario| {
        scenario.cluster.clients = 0;
        scenario.workload.script.clear();
    });
    reduce(search, |scenario| &mut scenario.workload.script);
}

/// Removes whatever can go: the whole list first, then halves, quarters and so on, until no single
/// entry can go (*Zeller and Hildebrandt 2002, ddmin*, with the complements alone: a subset that
/// fails is found by removing the others). Where a single entry can not go, other seeds are asked.
fn reduce<T>(search: &mut Search<'_>, list: fn(&mut Scenario) -> &mut Vec<T>) {
    let mut chunk = length(search, list);
    while chunk > 0 {
        let before = length(search, list);
        // From the end: what came last is needed least, and its removal moves nothing before it.
        let mut end = before;
        while end > 0 && !search.is_stopped() {
            let start = end.saturating_sub(chunk);
            let mut candidate = search.best().clone();
            list(&mut candidate.scenario).drain(start..end);
            // Without any operation written down, clients would draw some.
            let is_drawn = |candidate: &Candidate| {
                let Scenario { workload, cluster, .. } = &candidate.scenario;
                workload.script.is_empty() && cluster.clients > 0
            };
            if !is_drawn(&candidate) || is_drawn(search.best()) {
                attempt(search, &candidate, chunk == 1);
            }
            end = start;
        }
        let is_shorter = length(search, list) < before;
        chunk = if chunk == 1 && is_shorter { 1 } else { chunk / 2 };
    }
}

fn attempt(search: &mut Search<'_>, candidate: &Candidate, with_other_seeds: bool) {
    if with_other_seeds {
        search.attempt_seeds(candidate);
    } else {
        search.attempt(candidate.clone());
    }
}

fn length<T>(search: &Search<'_>, list: fn(&mut Scenario) -> &mut Vec<T>) -> usize {
    list(&mut search.best().scenario.clone()).len()
}
