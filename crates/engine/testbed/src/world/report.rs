use std::collections::BTreeMap;

use squall_checker::ReachedPoint;
use squall_history::History;
use squall_system::{EffectKind, Nanos};
use squall_trace::{Histogram, Verdict};

use super::World;
use crate::contract::Unsupported;
use crate::counters::Counters;
use crate::nemesis::missed::{self, MissedFault};
use crate::record::Prefix;

/// The verdict and statistics of a run.
#[derive(Clone, Debug)]
pub struct RunReport {
    /// Whether the run passed, failed or was inconclusive.
    pub verdict: Verdict,
    /// The hash of all events. Identical runs have identical hashes.
    pub hash: u64,
    /// The number of events recorded.
    pub events: u64,
    /// The number of simulation steps, one per entry taken from the event queue.
    pub steps: u64,
    /// The virtual time at which the run ended, in nanoseconds.
    pub end_time: Nanos,
    /// Counts of the notable events in the run.
    pub counters: Counters,
    /// The coverage points that the run reached.
    pub coverage: Vec<ReachedPoint>,
    /// The name of each check, and whether the run produced anything for it to verify.
    pub exercised: Vec<(&'static str, bool)>,
    /// The client history, or `None` if it was pruned. Failing runs always have their full history.
    pub history: Option<History>,
    /// The virtual time from healing to convergence in nanoseconds, or 0 if the cluster did not
    /// converge.
    pub recovery: Nanos,
    /// The recovery times during the fault phase, each from a quorum becoming available to its
    /// first response.
    pub recoveries: Histogram,
    /// The planned faults that had no effect.
    pub missed: Vec<MissedFault>,
    /// The number of possible outcomes of a power failure whose outcome the plan specifies, or 0 if
    /// there was none.
    pub crash_outcomes: u64,
    /// The effect that would have immediately followed such a power failure, if any. The exhaustive
    /// crash test uses it to skip equivalent crash points.
    pub next_effect: Option<EffectKind>,
    /// The settings and faults that were skipped because the system doesn't support them, with
    /// their counts.
    pub unsupported: BTreeMap<Unsupported, u64>,
    /// The per-seed parameters, copied from [`squall_scenario::Plan::knobs`].
    pub knobs: Vec<(String, u64)>,
}

/// The reason why a run that exercised no meaningful check is inconclusive.
const VACUOUS: &str = "the run tested nothing: no write succeeded, and no node reported a vote or a log entry; \
     check that `workload.mix` includes writes";

/// Details of a power failure with a specified outcome, collected for the exhaustive crash test.
#[derive(Default)]
pub(super) struct ChosenLoss {
    outcomes: u64,
    next_effect: Option<EffectKind>,
}

impl<M> World<'_, M> {
    /// Updates the statistics after a crash.
    pub(crate) fn count_loss(&mut self, loss: &squall_sim::PowerLossReport) {
        self.chosen_loss.outcomes = self.chosen_loss.outcomes.max(loss.outcomes);
        self.recorder.counters.lost_names += u64::from(loss.lost_names);
    }

    /// Records the effect that would have followed a power failure with a specified outcome.
    pub(crate) fn set_next_effect(&mut self, next: Option<EffectKind>) {
        self.chosen_loss.next_effect = next;
    }

    /// Runs the final checks and builds the report. If the run has to be repeated without pruning,
    /// also returns the prefix that the observer has seen.
    pub(crate) fn finish(mut self) -> (RunReport, Option<Prefix>) {
        let at = self.queue.now();
        let history = std::mem::take(&mut self.recorder.history).finish();
        let missed = std::mem::take(&mut self.recorder.misses).report(self.plan);
        let mut counters = self.recorder.counters.clone();
        counters.outside = missed.iter().filter(|fault| fault.unsupported).count() as u64;
        counters.missed = missed.len() as u64 - counters.outside;
        let coverage = self.recorder.coverage.reached();
        let mut exercised = self.recorder.exercised;
        exercised.finish(&history);
        let was_asked = self.phases.healed_at() > 0 || counters.demands > 0;
        let limits = self.check_limits();
        let has_pruned = self.recorder.checker.is_pruned();
        let checked = self.recorder.checker.finish(&history, limits);
        if has_pruned && checked != Verdict::Pass {
            self.recorder.events.abandon();
        }
        self.recorder.events.add_verdict(&checked);
        let (hash, events) = (self.recorder.events.hash(), self.recorder.events.count());
        let verdict = match (checked, self.liveness) {
            (Verdict::Fail(found), late) => Verdict::Fail(found.into_iter().chain(late).collect()),
            (_, Some(late)) => Verdict::Fail(vec![late]),
            (Verdict::Unknown(reason), None) => Verdict::Unknown(self.cut_off.unwrap_or(reason)),
            (Verdict::Pass, None) => {
                let reason = self.cut_off.or_else(|| missed::inconclusive(&missed));
                let reason = reason.or_else(|| exercised.is_vacuous().then(|| VACUOUS.to_owned()));
                reason.map_or(Verdict::Pass, Verdict::Unknown)
            }
        };
        let report = RunReport {
            verdict,
            hash,
            events,
            steps: self.steps.total,
            end_time: at,
            counters,
            coverage,
            exercised: exercised.iter().chain([("liveness", was_asked)]).collect(),
            history: (!has_pruned).then_some(history),
            recovery: self.phases.recovery(),
            recoveries: self.recorder.liveness.recoveries,
            missed,
            crash_outcomes: self.chosen_loss.outcomes,
            next_effect: self.chosen_loss.next_effect,
            unsupported: self.effective_plan.unsupported.clone(),
            knobs: self.plan.knobs.clone(),
        };
        (report, self.recorder.events.abandoned)
    }
}
