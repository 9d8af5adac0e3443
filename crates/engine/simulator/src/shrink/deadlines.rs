//! A shrinking pass that reports a liveness failure sooner.
//!
//! A stalled cluster keeps sending heartbeats and retrying requests until a deadline passes, and
//! those events are most of the trace. A shorter deadline removes them, but among thousands of
//! candidates, one would eventually miss such a deadline merely by being slow. A candidate with a
//! shortened deadline therefore counts as failing only if it also fails with the original one.

use squall_scenario::Scenario;
use squall_trace::CheckId;

use super::Search;
use crate::ideal::{SUSPICIOUS_TIMEOUTS, default_patience};

/// Shortens `limits.settle` if that makes the best run end sooner.
pub(super) fn shorten(search: &mut Search<'_>) {
    if search.best.signature.check() != Some(CheckId::Liveness) {
        return;
    }

    search.pass = "deadlines";
    let shortest = search.original.node.election_timeout().saturating_mul(SUSPICIOUS_TIMEOUTS);
    let mut candidate = search.best.candidate.clone();
    let limits = &mut candidate.scenario.limits;
    if limits.settle == 0 || limits.settle > shortest {
        limits.settle = shortest;
        search.attempt_within(candidate, search.best.size.weight() - 1);
    }
}

/// Returns `scenario` with the deadline of `original`, or `None` if it already has it.
pub(super) fn restored(scenario: &Scenario, original: &Scenario) -> Option<Scenario> {
    let mut restored = scenario.clone();
    restored.limits.settle = original.limits.settle;
    (restored != *scenario).then_some(restored)
}

/// Resets `limits.settle` if it is shorter than its default, and returns whether it was.
///
/// The shrinker shortens that deadline to report a stall sooner. A correct system may miss the short
/// deadline, so a regression test needs the default.
pub fn reset_short_deadline(scenario: &mut Scenario) -> bool {
    let default = default_patience(scenario.node.election_timeout());
    let is_short = (1..default).contains(&scenario.limits.settle);
    if is_short {
        scenario.limits.settle = 0;
    }
    is_short
}
