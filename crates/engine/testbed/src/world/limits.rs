use squall_history::linearizability::SearchLimits;
use squall_history::{OpId, Violation};
use squall_sim::StreamKey;
use squall_system::Nanos;
use squall_trace::{Event, EventKind};

use super::World;
use crate::checks::Liveness;
use crate::finding::LivenessFailure;
use crate::phase::Phase;

/// The number of steps at one instant of virtual time above which the run is in a livelock.
const INSTANT_STEPS_MAX: u64 = 1_000_000;

/// Counts simulation steps, in total and at the current instant.
#[derive(Default)]
pub(super) struct Steps {
    pub(super) total: u64,
    /// The virtual time of the latest step.
    instant: Nanos,
    within_instant: u64,
}

impl Steps {
    pub(super) fn count(&mut self, now: Nanos) {
        self.total += 1;
        self.within_instant = if now == self.instant { self.within_instant + 1 } else { 0 };
        self.instant = now;
    }
}

impl<M> World<'_, M> {
    /// Returns `false` and ends the run if it has to stop early. Exceeding a limit makes the run
    /// inconclusive, while a livelock fails it.
    pub(crate) fn is_within_limits(&mut self) -> bool {
        let limits = &self.plan.scenario.limits;
        if limits.stop_on_violation && self.recorder.has_violation(limits.check_max) {
            return self.cut_off(None);
        }
        let now = || squall_trace::text::time(self.queue.now());
        if self.steps.within_instant > INSTANT_STEPS_MAX {
            let message = format!(
                "livelock: the simulation took {INSTANT_STEPS_MAX} steps at {} without time \
                     advancing",
                now()
            );
            let newest = self.recorder.events() - 1;
            self.fail_liveness(
                LivenessFailure::new(Liveness::Livelock, message).since(Some(newest)),
            );
            return false;
        }
        let (what, max) = if self.recorder.events() > limits.events_max {
            ("events", limits.events_max)
        } else if self.steps.total > limits.steps_max {
            ("steps", limits.steps_max)
        } else {
            return true;
        };
        let reason = format!(
            "the run exceeded its limit of {max} {what} at {}; increase `limits.{what}-max`",
            now()
        );
        self.cut_off(Some(reason))
    }

    /// Ends the run early. Always returns `false`, for the caller to pass on.
    fn cut_off(&mut self, reason: Option<String>) -> bool {
        self.cut_off = reason;
        self.recorder.checker.stop();
        self.phases.enter(Phase::Finished);
        false
    }

    /// Records a liveness violation and ends the run.
    ///
    /// The violation cites the event at which the stall was noticed. Failing that, it cites the
    /// invocation of the affected operation or the start of the phase.
    pub(crate) fn fail_liveness(&mut self, failure: LivenessFailure) {
        if self.recorder.checker.is_pruned() {
            // The invocation to cite may have been pruned, so the run has to be repeated.
            self.recorder.events.abandon();
        }
        let LivenessFailure { kind, message, since, nodes, ops } = failure;
        let invoked = |id: &OpId| Some(self.recorder.history.find(*id)?.invoked_seq);
        let since = since.or_else(|| ops.first().and_then(invoked));
        let core = vec![since.unwrap_or(self.phases.since())];
        let at = self.now();
        let violation = Violation { at, ops, nodes, core, ..Violation::new(kind, message) };
        self.record(Event::NO_CAUSE, EventKind::Violation { found: Box::new(violation.clone()) });
        self.liveness.get_or_insert(violation);
        self.phases.enter(Phase::Finished);
    }

    /// Returns the linearizability search budget, and whether this seed may use the log order as a
    /// witness.
    pub(super) fn check_limits(&self) -> SearchLimits {
        let limits = &self.plan.scenario.limits;
        let witness = self.rng.original().stream(StreamKey::LogOrder).chance(limits.witness);
        SearchLimits { use_log_order: witness, ..SearchLimits::new(limits.check_max) }
    }
}
