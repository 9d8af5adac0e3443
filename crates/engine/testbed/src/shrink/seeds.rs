use squall_scenario::Plan;

use super::candidate::Candidate;
use super::search::Search;

const SEEDS: u64 = 24;

/// The number of events below which other fault schedules are not worth trying.
const EVENTS: u64 = 1_500;

/// The number of events below which another seed is unlikely to fail sooner.
const EVENTS_FEW: u64 = 300;

/// Looks for a shorter failing run among the next seeds of the original scenario, each with its own
/// random faults.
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

/// Looks for a seed with which the best scenario fails sooner.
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
