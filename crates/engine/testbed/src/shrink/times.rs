//! Time gets shorter: faults last less, the storm ends sooner, and everything happens as early as the
//! failure allows.

use squall_scenario::Scenario;
use squall_system::Nanos;
use squall_system::options::MILLI;

use super::search::Search;

/// With more operations and faults only the storm gets shorter.
const STARTS_MAX: usize = 60;

/// Shortens faults, pauses and the storm.
pub(super) fn shorten(search: &mut Search<'_>) {
    search.begin("times");
    round(search);
    for fault in 0..search.best().scenario.faults.len() {
        let lasts = search.best().scenario.faults[fault].lasts;
        least(search, lasts, |scenario, lasts| scenario.faults[fault].lasts = lasts);
    }
    let mut starts = moments(&search.best().scenario);
    if starts.len() > STARTS_MAX {
        starts.clear();
    }
    for start in starts {
        let earlier = move |scenario: &mut Scenario, by: Nanos| move_up(scenario, start, by);
        // As much as possible first: all of the time before it, then halves of that.
        let mut by = start / MILLI;
        while by > 0 && !search.attempt_change(|scenario| earlier(scenario, by * MILLI)) {
            by /= 2;
        }
    }
    let storm = search.best().scenario.limits.storm;
    let busy = moments(&search.best().scenario).last().copied().unwrap_or(0);
    let idle = storm.saturating_sub(busy);
    least(search, idle, |scenario, idle| scenario.limits.storm = (busy + idle).max(MILLI));
}

/// Times in whole milliseconds are easier to read.
fn round(search: &mut Search<'_>) {
    search.attempt_change(|scenario| {
        for fault in &mut scenario.faults {
            fault.lasts = fault.lasts.next_multiple_of(MILLI);
        }
        for at in beginnings(scenario) {
            *at = at.next_multiple_of(MILLI);
        }
    });
}

/// Tries the smallest value of a duration that still fails: an eighth, a quarter, a half, three
/// quarters of it.
fn least(search: &mut Search<'_>, now: Nanos, set: impl Fn(&mut Scenario, Nanos)) {
    for eighths in [1, 2, 4, 6] {
        let shorter = (now / 8 * eighths).next_multiple_of(MILLI);
        if shorter < now && search.attempt_change(|scenario| set(scenario, shorter)) {
            return;
        }
    }
}

/// When something of the plan begins, in order.
fn moments(scenario: &Scenario) -> Vec<Nanos> {
    let faults = scenario.faults.iter().map(|fault| fault.at);
    let mut all: Vec<Nanos> =
        faults.chain(scenario.workload.script.iter().map(|op| op.at)).collect();
    all.sort_unstable();
    all.dedup();
    all
}

/// Everything from `start` on happens earlier.
fn move_up(scenario: &mut Scenario, start: Nanos, by: Nanos) {
    for at in beginnings(scenario).filter(|at| **at >= start) {
        *at -= by;
    }
    scenario.limits.storm = (scenario.limits.storm.saturating_sub(by)).max(MILLI);
}

fn beginnings(scenario: &mut Scenario) -> impl Iterator<Item = &mut Nanos> {
    let faults = scenario.faults.iter_mut().map(|fault| &mut fault.at);
    faults.chain(scenario.workload.script.iter_mut().map(|op| &mut op.at))
}
