//! A shrinking pass that shortens faults and idle time.

use std::collections::BTreeSet;

use squall_scenario::Scenario;
use squall_system::Nanos;
use squall_system::options::MILLISECOND;

use super::Search;

/// Faults and operations are moved earlier only if they have at most this many distinct start
/// times.
const MAX_START_TIMES: usize = 20;

/// The number of runs that [`truncate`] may use.
const TRUNCATION_STEPS: usize = 6;

/// Ends the fault phase as early as possible, by bisection.
///
/// Unlike any other change, this leaves the run exactly as it was up to the new end, so it can't lose
/// a race that has already happened. The checks at the end of a run then often find the damage that
/// the race has done, long before a client would have.
pub(super) fn truncate(search: &mut Search<'_>) {
    search.pass = "truncation";
    let mut passes = 0;
    for _ in 0..TRUNCATION_STEPS {
        let fails = search.best.candidate.scenario.limits.duration.min(search.best.end);
        let end = fails.midpoint(passes).next_multiple_of(MILLISECOND);
        if end >= fails {
            return;
        }

        let is_shorter = search.attempt_change(|scenario| {
            scenario.limits.duration = end;
            scenario.faults.retain(|fault| fault.at < end);
        });
        if !is_shorter {
            passes = end;
        }
    }
}

/// Shortens each fault, the gaps between faults and operations, and the fault phase.
pub(super) fn shorten(search: &mut Search<'_>) {
    search.pass = "times";
    round(search);

    for fault in 0..search.best.candidate.scenario.faults.len() {
        let duration = search.best.candidate.scenario.faults[fault].duration;
        minimize(search, duration, |scenario, duration| scenario.faults[fault].duration = duration);
    }

    let mut starts = start_times(&search.best.candidate.scenario);
    if starts.len() > MAX_START_TIMES {
        starts.clear();
    }
    for start in starts {
        let earlier = move |scenario: &mut Scenario, by: Nanos| shift_earlier(scenario, start, by);
        // Try the largest shift first, and halve it until one succeeds.
        let mut by = start / MILLISECOND;
        while by > 0 && !search.attempt_change(|scenario| earlier(scenario, by * MILLISECOND)) {
            by /= 2;
        }
    }

    let fault_phase = search.best.candidate.scenario.limits.duration;
    let busy = start_times(&search.best.candidate.scenario).last().copied().unwrap_or(0);
    let idle = fault_phase.saturating_sub(busy);
    minimize(search, idle, |scenario, idle| {
        scenario.limits.duration = (busy + idle).max(MILLISECOND)
    });
}

/// Rounds all times up to whole milliseconds for readability.
fn round(search: &mut Search<'_>) {
    search.attempt_change(|scenario| {
        for fault in &mut scenario.faults {
            fault.duration = fault.duration.next_multiple_of(MILLISECOND);
        }
        for at in start_times_mut(scenario) {
            *at = at.next_multiple_of(MILLISECOND);
        }
    });
}

/// Tries 1/8, 1/4, 1/2 and 3/4 of a duration, and keeps the shortest with which the run still
/// fails.
fn minimize(search: &mut Search<'_>, now: Nanos, set: impl Fn(&mut Scenario, Nanos)) {
    for eighths in [1, 2, 4, 6] {
        let shorter = (now / 8 * eighths).next_multiple_of(MILLISECOND);
        if shorter < now && search.attempt_change(|scenario| set(scenario, shorter)) {
            return;
        }
    }
}

/// Returns the distinct start times of all faults and scripted operations, in order.
fn start_times(scenario: &Scenario) -> BTreeSet<Nanos> {
    let faults = scenario.faults.iter().map(|fault| fault.at);
    faults.chain(scenario.workload.script.iter().map(|op| op.at)).collect()
}

/// Moves everything that starts at or after `start` earlier by `by`, and shortens the fault phase
/// to match.
fn shift_earlier(scenario: &mut Scenario, start: Nanos, by: Nanos) {
    for at in start_times_mut(scenario).filter(|at| **at >= start) {
        *at -= by;
    }
    scenario.limits.duration = (scenario.limits.duration.saturating_sub(by)).max(MILLISECOND);
}

fn start_times_mut(scenario: &mut Scenario) -> impl Iterator<Item = &mut Nanos> {
    let faults = scenario.faults.iter_mut().map(|fault| &mut fault.at);
    faults.chain(scenario.workload.script.iter_mut().map(|op| &mut op.at))
}
