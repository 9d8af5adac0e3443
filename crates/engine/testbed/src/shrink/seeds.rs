//! Other seeds of the same scenario may fail in the same way, and much sooner.

use squall_scenario::Plan;

use super::candidate::Candidate;
use super::search::Search;

/// So many other seeds are asked.
const SEEDS: u64 = 24;

/// A run with fewer events is short enough to begin with.
const EVENTS: u64 = 1_500;

/// One with fewer events is as short as most failures get.
const EVENTS_FEW: u64 = 300;

/// Looks for a shorter run among the next seeds of the plan's scenario. No candidate takes longer than
/// the shortest run so far.
pub(super) fn earliest(search: &mut Search<'_>, plan: &Plan) {
    search.begin("other seeds");
    for number in 1..=SEEDS {
        if search.size().events <= EVENTS || plan.scenario.swarm.is_empty() {
            return;
        }
        let other = crate::plan(&plan.scenario, plan.seed.wrapping_add(number));
        search.attempt_sooner(Candidate::of(&other));
    }
}

/// Looks for a seed with which the best run fails sooner, everything else being equal.
pub(super) fn sooner(search: &mut Search<'_>) {
    search.begin("seeds");
    let first = search.best().seed;
    for number in 1..=SEEDS / 2 {
        if search.size().events <= EVENTS_FEW {
            return;
        }
        let seed = first.wrapping_add(number);
        search.attempt_sooner(Candidate { seed, ..search.best().clone() });
    }
}
