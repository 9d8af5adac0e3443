//! The first shrinking pass, which removes the parts of a run that can't have caused its violation.
//!
//! Every other change shifts the schedule, and may lose the failure. But a fault that had not begun
//! when the violation occurred has had no effect on the run up to there. For example, if a node panics
//! when 18 of 50 faults have started, the other 32 can go at once, and one run confirms that.

use squall_system::options::MILLISECOND;

use super::{Reproduction, Search, ShrinkCandidate};

/// The time for which a server's fault phase continues after the violation, in election timeouts. With
/// another schedule, the same failure may come a little later.
const SLACK_TIMEOUTS: u64 = 4;

/// Removes the faults and scripted operations that had not begun at the violation.
pub(super) fn remove_late_steps(search: &mut Search<'_>) {
    search.pass = "late steps";

    // A fault phase that is shorter than `probe-at` ends with the probe too. Once the two coincide,
    // every pass that shortens the fault phase therefore moves the probe along.
    search.attempt_change(|scenario| {
        let limits = &mut scenario.limits;
        if let Some(at) = limits.early_probe() {
            limits.duration = limits.duration.min(at);
        }
    });

    let mut candidate = without_late_steps(&search.best);

    // A server is too slow to search for the shortest fault phase.
    if search.contract.is_expensive {
        let end = search.best.violated_at + SLACK_TIMEOUTS * search.best.election_timeout;
        let limits = &mut candidate.scenario.limits;
        limits.duration = limits.duration.min(end.next_multiple_of(MILLISECOND));
    }
    if candidate == search.best.candidate || search.attempt(candidate) {
        return;
    }

    // A fault that found no victim may still have used up an event that another one was waiting for,
    // so keep those that were due and never began.
    let Reproduction { violated_at, timing, .. } = search.best.clone();
    search.attempt_change(|scenario| {
        scenario.faults.retain(|fault| timing.start_of(fault).unwrap_or(fault.at) <= violated_at);
    });
}

/// Returns the candidate of `run` with only the faults and operations that began before its violation.
pub(super) fn without_late_steps(run: &Reproduction) -> ShrinkCandidate {
    let mut candidate = run.candidate.clone();
    let faults = &mut candidate.scenario.faults;
    faults.retain(|fault| run.timing.start_of(fault).is_some_and(|at| at <= run.violated_at));

    // An empty script would enable the random workload.
    let script = &mut candidate.scenario.workload.script;
    if script.iter().any(|operation| operation.at <= run.violated_at) {
        script.retain(|operation| operation.at <= run.violated_at);
    }
    candidate
}
