//! A shrinking pass that reports a liveness failure sooner.
//!
//! A stalled cluster keeps sending heartbeats and retrying requests until a deadline passes, and
//! those events are most of the trace. Shorter deadlines remove them, but among thousands of
//! candidates, one would eventually miss such a deadline merely by being slow. A candidate with
//! shortened deadlines therefore counts as failing only if it also fails with the original ones.

use squall_scenario::Scenario;
use squall_system::Nanos;
use squall_system::options::SECOND;

use super::Search;
use crate::deadlines::PROGRESS_TIMEOUTS;

/// The settings that determine how long a run waits before it reports a stall.
const DEADLINES: [fn(&mut Scenario) -> &mut Nanos; 3] = [
    |scenario| &mut scenario.limits.settle,
    |scenario| &mut scenario.limits.available_within,
    |scenario| &mut scenario.workload.op_timeout,
];

/// Shortens each deadline that makes the best run end sooner.
pub(super) fn shorten(search: &mut Search<'_>) {
    if !search.best.signature.starts_with("liveness/") {
        return;
    }
    search.pass = "deadlines";
    let shortest = search.original.node.election_timeout().saturating_mul(PROGRESS_TIMEOUTS);
    for (deadline, shortest) in DEADLINES.into_iter().zip([shortest, shortest, SECOND]) {
        let mut candidate = search.best.candidate.clone();
        let value = deadline(&mut candidate.scenario);
        if *value > shortest {
            *value = shortest;
            search.attempt_within(candidate, search.best.size.weight() - 1);
        }
    }
}

/// Returns `scenario` with deadlines that are at least those of `original`, or `None` if they
/// already are.
pub(super) fn restored(scenario: &Scenario, original: &Scenario) -> Option<Scenario> {
    let mut restored = scenario.clone();
    let Scenario { limits, workload, .. } = &mut restored;
    limits.settle = limits.settle.max(original.limits.settle);
    limits.available_within = limits.available_within.max(original.limits.available_within);
    workload.op_timeout = workload.op_timeout.max(original.workload.op_timeout);
    (restored != *scenario).then_some(restored)
}
