use squall_scenario::Plan;

use super::candidate::Candidate;
use super::search::Search;

const SEEDS: u64 = 24;

/// The number of events below which other fault schedules are not worth trying.
const SHORT_ENOUGH: u64 = 1_500;

/// The number of events below which another seed is unlikely to fail sooner.
const VERY_SHORT: u64 = 300;

/// Looks for a shorter failing run among the next seeds of the original scenario, each with its own
/// random faults.
pub(super) fn other_schedules(search: &mut Search<'_>, plan: &Plan) {
    search.begin_pass("other seeds");
    for number in 1..=SEEDS {
        if search.size().events <= SHORT_ENOUGH || plan.scenario.swarm.is_empty() {
            return;
        }
        let other = crate::plan(&plan.scenario, plan.seed.wrapping_add(number));
        search.attempt_sooner(Candidate::from_plan(&other));
    }
}

/// Looks for a seed with which the best scenario fails sooner.
pub(super) fn other_seeds(search: &mut Search<'_>) {
    search.begin_pass("seeds");
    let first = search.best().seed;
    for number in 1..=SEEDS / 2 {
        if search.size().events <= VERY_SHORT {
            return;
        }
        let seed = first.wrapping_add(number);
        search.attempt_sooner(Candidate { seed, ..search.best().clone() });
    }
}
