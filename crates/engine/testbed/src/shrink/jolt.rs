//! A shrinking pass that escapes local minima by perturbing the timing.
//!
//! A small failing run often depends on coincidental timing, so no single fault or operation can be
//! removed. This pass removes a random one, jitters the times of the rest and, in half of the
//! attempts, changes the seed.

use squall_scenario::{Crash, CrashPoint, Fault, Scenario};
use squall_sim::{Chance, Stream, StreamName};
use squall_system::Nanos;
use squall_system::options::MILLI;

use super::candidate::Candidate;
use super::search::Search;

/// Longer runs are too slow to retry hundreds of times.
const EVENTS: u64 = 2_000;

/// The number of faults and operations at which a run is small enough.
const ENTRIES: u64 = 2;

const TRIES: u64 = 800;

/// The maximum distance by which a start time moves.
const REACH: Nanos = 60 * MILLI;

/// Tries jittered candidates until the run is small enough or too many attempts in a row have
/// failed.
pub(super) fn remove(search: &mut Search<'_>) {
    search.begin("chance");
    let mut in_vain = 0;
    for number in search.steps_of_all().. {
        let size = search.size();
        let is_small = size.faults + size.operations <= ENTRIES;
        if is_small || in_vain == TRIES || search.is_stopped() || size.events > EVENTS {
            return;
        }
        let mut draw = Chance::new(number).stream(StreamName::Other(number));
        let candidate = jolted(search.best(), &mut draw);
        let is_less = candidate.is_some_and(|candidate| search.attempt(candidate));
        in_vain = if is_less { 0 } else { in_vain + 1 };
    }
}

/// Removes one random fault or operation and jitters the rest. Returns `None` if nothing can be
/// removed.
fn jolted(best: &Candidate, draw: &mut Stream) -> Option<Candidate> {
    let mut candidate = best.clone();
    if draw.below(2) == 0 {
        candidate.seed = draw.next_u64() >> 32;
    }
    let Scenario { faults, workload, limits, .. } = &mut candidate.scenario;
    let operations = &mut workload.script;
    // Keep the last operation, because an empty script would enable the random workload.
    let removable = operations.len().saturating_sub(1);
    let entries = faults.len() + removable;
    if entries == 0 {
        return None;
    }
    match draw.below(entries as u64) as usize {
        place if place < removable => drop(operations.remove(place)),
        place => drop(faults.remove(place - removable)),
    }
    let mut busy = 0;
    for operation in operations {
        operation.at = moved(operation.at, draw);
        busy = busy.max(operation.at);
    }
    for fault in faults {
        fault.at = moved(fault.at, draw);
        fault.lasts = (fault.lasts * (1 + draw.below(3))).max(MILLI);
        busy = busy.max(fault.at);
        if let Fault::Crash(Crash { point: CrashPoint::Effect { n: number, .. }, .. }) =
            &mut fault.fault
        {
            *number = 1 + draw.below(u64::from(*number)) as u32;
        }
    }
    limits.storm = limits.storm.max(busy) + draw.below(5) * 50 * MILLI;
    Some(candidate)
}

/// Returns `at` unchanged in half of the calls, and otherwise a nearby time in whole milliseconds.
fn moved(at: Nanos, draw: &mut Stream) -> Nanos {
    if draw.below(2) == 0 {
        return at;
    }
    let nearest = at.saturating_sub(REACH);
    (nearest + draw.below(2 * REACH)).next_multiple_of(MILLI)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_entry_goes_and_the_rest_moves() {
        let text = "name = 'x'\nabout = 'x'\n[cluster]\nclients = 2\n\
                    [[op]]\nclient = 1\nat = '1s'\nget = { key = 'a' }\n\
                    [[op]]\nclient = 2\nat = '2s'\nget = { key = 'a' }\n\
                    [[fault]]\ncrash = { node = 'n1', at = '1s', for = '1s', effect = 9, how = 'kill' }\n";
        let scenario =
            squall_scenario::parse_scenario("x.toml", text, &[]).expect("valid scenario");
        let best = Candidate { scenario, seed: 1 };
        let mut draw = Chance::new(1).stream(StreamName::Other(1));
        let (mut moved, mut gone) = (0, [0; 2]);
        for _ in 0..100 {
            let scenario = jolted(&best, &mut draw).expect("an entry can be removed").scenario;
            let operations = scenario.workload.script;
            assert_eq!(operations.len() + scenario.faults.len(), 2);
            assert!(!operations.is_empty(), "the script must not become empty");
            gone[usize::from(scenario.faults.is_empty())] += 1;
            moved += usize::from(!operations[0].at.is_multiple_of(1_000 * MILLI));
        }
        assert!(moved > 20 && gone.iter().all(|gone| *gone > 20), "{moved} {gone:?}");
    }
}
