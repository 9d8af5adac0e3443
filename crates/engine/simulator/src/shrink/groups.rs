//! Shrinking passes that remove whole groups of faults from the run of a server.
//!
//! There is only time for a few dozen runs of a server, so each one must remove a lot. Delta debugging
//! splits the faults by their position, but a bug usually needs one or two *kinds* of fault, or only
//! the last few faults before it.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use squall_scenario::{Fault, Trigger};
use squall_system::options::MILLISECOND;

use super::certain::without_late_steps;
use super::{Reproduction, Search, ShrinkCandidate};

/// The time between the formation of the cluster and the first remaining fault, in election timeouts.
pub(super) const WARM_UP_TIMEOUTS: u64 = 3;

/// The number of faults below which a kind is left to delta debugging.
const MIN_GROUP: usize = 2;

/// Removes all faults of one kind at a time, starting with the most numerous.
pub(super) fn remove_kinds(search: &mut Search<'_>) {
    search.pass = "kinds of fault";
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for planned in &search.best.candidate.scenario.faults {
        *counts.entry(kind_of(&planned.fault).to_owned()).or_default() += 1;
    }
    let mut kinds = Vec::from_iter(counts.into_iter().filter(|(_, count)| *count >= MIN_GROUP));
    kinds.sort_by_key(|(_, count)| Reverse(*count));

    for (kind, _) in kinds {
        let mut candidate = without_late_steps(&search.best);
        candidate.scenario.faults.retain(|planned| kind_of(&planned.fault) != kind);
        search.attempt_change(|scenario| *scenario = candidate.scenario);
    }
}

/// Returns the name of a fault's group. Different tasks or disk faults have little in common.
fn kind_of(fault: &Fault) -> &str {
    match fault {
        Fault::Task(task) => &task.name,
        Fault::Disk(disk) => disk.fault.kind.name(),
        other => other.kind().name(),
    }
}

/// Removes all but the last 3, 6, 12 or more faults, whichever is the first to keep the failure.
pub(super) fn remove_early(search: &mut Search<'_>) {
    search.pass = "early faults";
    let mut count = 3;
    while count < search.best.candidate.scenario.faults.len() {
        search.attempt(with_last_faults(&search.best, count));
        count *= 2;
    }
}

/// Removes the idle time before the first fault, and the workload of the server's description.
pub(super) fn remove_background(search: &mut Search<'_>) {
    search.pass = "background";
    let earlier = with_last_faults(&search.best, usize::MAX);
    search.attempt_change(|scenario| *scenario = earlier.scenario);
    search.attempt_change(|scenario| scenario.workload.external = false);
}

/// Returns a candidate with the last `count` faults that began in `run`. They are moved to just after
/// the formation of the cluster, which also makes all later attempts cheaper.
fn with_last_faults(run: &Reproduction, count: usize) -> ShrinkCandidate {
    let mut candidate = without_late_steps(run);
    let scenario = &mut candidate.scenario;

    let mut starts =
        Vec::from_iter(scenario.faults.iter().filter_map(|fault| run.timing.start_of(fault)));
    starts.sort_unstable();
    let Some(&first) = starts.get(starts.len().saturating_sub(count)) else { return candidate };
    scenario.faults.retain(|fault| run.timing.start_of(fault) >= Some(first));

    // Scripted operations have fixed times, so the faults must keep theirs too.
    let Some(formed_at) = run.timing.formed_at else { return candidate };
    let idle = first.saturating_sub(formed_at + WARM_UP_TIMEOUTS * run.election_timeout);
    if idle < run.election_timeout || !scenario.workload.script.is_empty() {
        return candidate;
    }

    // A fault that waits for a membership change may have begun after `limits.duration`.
    if idle >= scenario.limits.duration {
        return candidate;
    }

    let shift = idle - idle % MILLISECOND;
    scenario.limits.duration -= shift;
    for fault in &mut scenario.faults {
        fault.at = fault.at.saturating_sub(shift);
        if let Some(when) = &mut fault.when
            && let Trigger::Event(query) = &when.trigger
            && query.allowed_kinds().eq(["cluster.formed"])
        {
            when.after = when.after.saturating_sub(shift);
        }
    }
    candidate
}
