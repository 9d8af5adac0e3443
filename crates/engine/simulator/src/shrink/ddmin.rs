//! Shrinking passes that remove faults and scripted operations by delta debugging.

use squall_scenario::Scenario;

use super::{Search, ShrinkCandidate};

/// Removes the faults that the failure doesn't need, then tries to renumber the rest.
pub(super) fn faults(search: &mut Search<'_>) {
    search.pass = "faults";
    reduce(search, |scenario| &mut scenario.faults);

    // A fault's id keys its random stream, so renumbering has to be tested like any other change.
    search.attempt_change(|scenario| {
        scenario.faults.sort_by_key(|fault| fault.at);
        for (fault, number) in scenario.faults.iter_mut().zip(1..) {
            fault.id = format!("f{number}");
            fault.stream = None;
        }
    });
}

/// Removes the scripted operations that the failure doesn't need.
pub(super) fn operations(search: &mut Search<'_>) {
    search.pass = "operations";
    if search.best.candidate.scenario.workload.script.is_empty() {
        return;
    }

    // To remove all operations, remove the clients too. An empty script would enable the random
    // workload.
    search.attempt_change(|scenario| {
        scenario.cluster.clients = 0;
        scenario.workload.script.clear();
    });
    reduce(search, |scenario| &mut scenario.workload.script);
}

/// Removes chunks of decreasing size from a list, until no single entry can be removed.
///
/// This is ddmin (Zeller and Hildebrandt, 2002), restricted to testing complements. For `n` entries
/// it needs O(log n) runs per essential entry if removals are independent, and O(n²) in the worst
/// case.
fn reduce<T>(search: &mut Search<'_>, list: fn(&mut Scenario) -> &mut Vec<T>) {
    let mut chunk = length(search, list);
    while chunk > 0 {
        let before = length(search, list);

        // Work backward. Late entries are the least likely to matter, and removing them doesn't
        // affect earlier events.
        let mut end = before;
        while end > 0 && !search.is_stopped {
            let start = end.saturating_sub(chunk);
            let mut candidate = search.best.candidate.clone();
            list(&mut candidate.scenario).drain(start..end);

            // Don't empty the script, which would enable the random workload.
            if !has_random_workload(&candidate) || has_random_workload(&search.best.candidate) {
                search.attempt(candidate);
            }
            end = start;
        }

        // Halve the chunks. Single entries are tried again as long as that removes any.
        let is_shorter = length(search, list) < before;
        chunk = if chunk == 1 && is_shorter { 1 } else { chunk / 2 };
    }
}

fn has_random_workload(candidate: &ShrinkCandidate) -> bool {
    let Scenario { workload, cluster, .. } = &candidate.scenario;
    workload.script.is_empty() && cluster.clients > 0
}

/// Returns the number of entries in the best run's `list`.
fn length<T>(search: &Search<'_>, list: fn(&mut Scenario) -> &mut Vec<T>) -> usize {
    list(&mut search.best.candidate.scenario.clone()).len()
}
