//! A shrinking pass that replaces stalls at random functions with stalls at named ones.
//!
//! "The 17th function of a sample" is another one after any change to the run or to the server, so this
//! pass comes first. Usually, only one of dozens of stalls has hit a race. Ending the faults early leaves
//! the run unchanged up to there, so a binary search finds that stall. If a few stalls are then all aimed
//! at its function, many seeds fail, and the later passes can keep whichever they like.

use std::collections::BTreeMap;

use squall_scenario::{Fault, Scenario, ThreadStall};
use squall_system::options::MILLISECOND;
use squall_system::{Nanos, NodeId};
use squall_trace::{Event, EventKind, FaultId};

use super::{Search, ShrinkCandidate, certain, new_failure};

/// The number of stalls that are aimed at one function.
const FOCUSED_STALLS: usize = 8;

/// The most functions at which they are aimed in turn, and the number of seeds for each.
const MAX_SUSPECTS: usize = 3;
const SEEDS: u64 = 6;

/// A stall at a random function that has struck.
struct Hit<'a> {
    at: Nanos,
    node: NodeId,
    function: &'a str,
}

pub(super) fn name(search: &mut Search<'_>) {
    let original = search.best.candidate.clone();
    let faults = original.scenario.faults.iter().enumerate();
    let random: Vec<usize> =
        faults.filter(|(_, planned)| is_random(&planned.fault)).map(|(index, _)| index).collect();
    if random.is_empty() {
        return;
    }
    search.pass = "functions";
    let mut events = Vec::new();
    let Some(report) = search.observe(&mut |event| events.push(event.clone())) else { return };
    let Some(violation) = new_failure(&report) else { return };
    let weight = 2 * search.best.size.weight();

    // A sampled function counts at its first entry, so naming it doesn't change the run.
    let mut named = original.clone();
    let mut hits = Vec::new();
    for event in &events {
        if let EventKind::ThreadStall { node, fault, call, .. } = &event.kind
            && let Some(index) = crate::plan::index_of(&original.scenario.faults, *fault)
            && random.contains(&index)
        {
            aim(&mut named.scenario, index, call);
            hits.push(Hit { at: event.at, node: *node, function: call });
        }
    }

    // Find the first stall that is not needed.
    let struck = strike_times(&events);
    let mut unknown = 0..hits.len();
    while !unknown.is_empty() {
        let middle = unknown.start.midpoint(unknown.end);
        if search.attempt_within(ending_before(named.clone(), hits.get(middle), &struck), weight) {
            unknown.end = middle;
        } else {
            unknown.start = middle + 1;
        }
    }
    if unknown.end == hits.len() {
        search.attempt(named);
    }

    // The stall before it is the first suspect, but it may only have exposed the harm of an earlier one.
    let mut suspects: Vec<&Hit<'_>> = hits[..unknown.end].iter().rev().take(MAX_SUSPECTS).collect();
    suspects.sort_by_key(|hit| !violation.nodes.contains(&hit.node));
    'suspects: for suspect in suspects {
        for seed in (0..SEEDS).map(|offset| original.seed.wrapping_add(offset)) {
            let mut focused = ShrinkCandidate { seed, ..original.clone() };
            // The description's workload may be needed, or may end the run with another failure.
            focused.scenario.workload.external &= seed % 2 == 1;
            random.iter().for_each(|index| aim(&mut focused.scenario, *index, suspect.function));
            let focused = ending_before(focused, hits.get(FOCUSED_STALLS), &struck);
            if search.attempt_within(focused, weight) {
                break 'suspects;
            }
        }
    }
    certain::remove_late_steps(search);
}

/// Returns the time at which each fault has struck, by its ID. A stall strikes when it catches a thread.
fn strike_times(events: &[Event]) -> BTreeMap<FaultId, Nanos> {
    let mut times = BTreeMap::new();
    for event in events {
        if let EventKind::FaultStart { fault, .. } | EventKind::ThreadStall { fault, .. } =
            &event.kind
        {
            times.insert(*fault, event.at);
        }
    }
    times
}

/// Returns a candidate that ends just before `hit`, if there is one, with only the faults that had
/// `struck` by then.
fn ending_before(
    mut candidate: ShrinkCandidate,
    hit: Option<&Hit<'_>>,
    struck: &BTreeMap<FaultId, Nanos>,
) -> ShrinkCandidate {
    if let Some(hit) = hit {
        let end = (hit.at - hit.at % MILLISECOND).max(MILLISECOND);
        let scenario = &mut candidate.scenario;
        scenario.limits.duration = end;
        scenario
            .faults
            .retain(|planned| struck.get(&planned.event_id()).is_some_and(|at| *at < end));
        scenario.workload.script.retain(|operation| operation.at < end);
    }
    candidate
}

fn is_random(fault: &Fault) -> bool {
    let Fault::ThreadStall(stall) = fault else { return false };
    stall.function.as_deref() == Some(ThreadStall::ANY_FUNCTION)
}

/// Makes the stall at `index` strike at the next entry of `function`.
fn aim(scenario: &mut Scenario, index: usize, function: &str) {
    if let Fault::ThreadStall(stall) = &mut scenario.faults[index].fault {
        stall.call = 1;
        stall.function = Some(function.to_owned());
    }
}
