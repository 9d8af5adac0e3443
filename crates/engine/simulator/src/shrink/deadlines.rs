//! A shrinking pass that reports a liveness failure sooner.
//!
//! A stalled cluster keeps sending heartbeats and retrying requests until a deadline passes, and
//! those events are most of the trace. A shorter deadline removes them, but among thousands of
//! candidates, one would eventually miss such a deadline merely by being slow. A candidate with a
//! shortened deadline therefore counts as failing only if it also fails with the original one.
//!
//! The replicas of a server are only known to differ once the same deadline has passed. Its runs are
//! too expensive to confirm each candidate, so the whole search waits briefly, and only its result
//! is confirmed.

use squall_scenario::Scenario;
use squall_system::Nanos;
use squall_trace::CheckId;

use super::{Reproduction, Search};
use crate::ideal::{SUSPICIOUS_TIMEOUTS, default_patience};

/// Shortens `limits.recovery-deadline` if that makes the best run end sooner.
pub(super) fn shorten(search: &mut Search<'_>) {
    if search.best.signature.check() != Some(CheckId::Liveness) {
        return;
    }

    search.pass = "deadlines";
    let shortest = shortest(search);
    let mut candidate = search.best.candidate.clone();
    let limits = &mut candidate.scenario.limits;
    if limits.recovery_deadline == 0 || limits.recovery_deadline > shortest {
        limits.recovery_deadline = shortest;
        search.attempt_within(candidate, search.best.size.weight() - 1);
    }
}

/// Returns the shortest deadline. The simulator raises it if the system's election timeout is longer.
fn shortest(search: &Search<'_>) -> Nanos {
    search.original.node.election_timeout().saturating_mul(SUSPICIOUS_TIMEOUTS)
}

/// Makes the following runs wait only briefly for a server's replicas to agree, if their divergence
/// is the failure. Returns the best run with its full wait in that case.
pub(super) fn begin_short_wait(search: &mut Search<'_>) -> Option<Reproduction> {
    let is_divergence = search.best.signature.check().and_then(CheckId::awaited_by).is_some();
    if !is_divergence || !search.contract.is_expensive {
        return None;
    }
    search.enforce_event_limit();
    if search.is_stopped {
        return None;
    }

    search.short_wait = Some(shortest(search));
    let Some(short) =
        search.rerun(search.best.candidate.clone()).filter(|short| short.end < search.best.end)
    else {
        search.short_wait = None;
        return None;
    };
    Some(std::mem::replace(&mut search.best, short))
}

/// Restores the full wait, and returns whether the best run still fails. If it doesn't, a replica was
/// merely slow, and the search returns to the `original` run.
pub(super) fn confirm_with_full_wait(search: &mut Search<'_>, original: Reproduction) -> bool {
    search.short_wait = None;
    let confirmed = search.rerun(search.best.candidate.clone());
    let is_confirmed = confirmed.is_some();

    search.best = confirmed.unwrap_or(original);
    search.progress_at = search.events;
    search.progress_weight = search.best.size.weight();
    search.tried.clear();
    is_confirmed
}

/// Returns `scenario` with the deadline of `original`, or `None` if it already has it.
pub(super) fn restored(scenario: &Scenario, original: &Scenario) -> Option<Scenario> {
    let mut restored = scenario.clone();
    restored.limits.recovery_deadline = original.limits.recovery_deadline;
    (restored != *scenario).then_some(restored)
}

/// Resets `limits.recovery-deadline` if it is shorter than its default, and returns whether it was.
///
/// The shrinker shortens that deadline to report a stall sooner. A correct system may miss the short
/// deadline, so a regression test needs the default.
pub fn reset_short_deadline(scenario: &mut Scenario) -> bool {
    let default = default_patience(scenario.node.election_timeout());
    let is_short = (1..default).contains(&scenario.limits.recovery_deadline);
    if is_short {
        scenario.limits.recovery_deadline = 0;
    }
    is_short
}
