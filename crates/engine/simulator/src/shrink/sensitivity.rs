//! Sensitivity analysis of a shrunk run: measures how far each fault's timing can vary without
//! losing the failure.
//!
//! A narrow range points to a race, while a wide one shows that the exact value is irrelevant.

use squall_scenario::Scenario;
use squall_system::Nanos;
use squall_system::options::MILLISECOND;
use squall_trace::text::format_exact_time;

use super::Search;

/// The largest start time or duration to try for a fault, as a multiple of its original value.
const MAX_FACTOR: Nanos = 8;

/// Varies each fault's start time and duration, one at a time, and returns sentences that describe
/// the ranges in which the run still fails. If shrinking is cancelled, the list is incomplete.
pub(super) fn ranges(search: &mut Search<'_>) -> Vec<String> {
    search.pass = "timing ranges";
    let best = search.best.candidate.clone();

    let mut sentences = Vec::new();
    for (index, fault) in best.scenario.faults.iter().enumerate() {
        let mut starts = None;
        if fault.when.is_none() {
            starts = Some(range(search, fault.at, |scenario, at| scenario.faults[index].at = at));
        }
        let mut durations = None;
        if fault.duration > 0 {
            let set = |scenario: &mut Scenario, time| scenario.faults[index].duration = time;
            durations = Some(range(search, fault.duration, set));
        }

        // A stopped search reproduces nothing, which would make the ranges look too narrow.
        if search.is_stopped {
            return sentences;
        }

        let name = format!("{} {}", fault.id, fault.fault.kind());
        sentences.extend(starts.map(|starts| sentence(&name, "start at", starts)));
        sentences.extend(durations.map(|durations| sentence(&name, "last", durations)));
    }

    sentences
}

fn sentence(name: &str, verb: &str, (min, max): (Nanos, Nanos)) -> String {
    match min == max {
        true => format!("{name} must {verb} {}", format_exact_time(min)),
        false => {
            format!("{name} can {verb} {} to {}", format_exact_time(min), format_exact_time(max))
        }
    }
}

/// Searches outward from `known`, with steps that halve down to 1 ms, for the smallest and largest
/// values that still fail. Values in between are not all tested.
fn range(
    search: &mut Search<'_>,
    known: Nanos,
    set: impl Fn(&mut Scenario, Nanos),
) -> (Nanos, Nanos) {
    let best = search.best.candidate.clone();
    let mut fails = |time: Nanos| {
        let mut candidate = best.clone();
        set(&mut candidate.scenario, time);
        search.reproduces(candidate)
    };

    let mut min = known;
    let mut max = known;
    let mut step = known.div_ceil(MILLISECOND).next_power_of_two() * MILLISECOND;
    while step >= MILLISECOND {
        if min >= step && fails(min - step) {
            min -= step;
        }
        if max + step <= known.max(MILLISECOND) * MAX_FACTOR && fails(max + step) {
            max += step;
        }
        step /= 2;
    }
    (min, max)
}
