//! What a run leaves: the verdict, and what happened in numbers.

use std::collections::BTreeMap;

use squall_checker::Reached;
use squall_history::History;
use squall_system::{EffectKind, Nanos};
use squall_trace::{Histogram, Verdict};

use super::World;
use crate::counters::Counters;
use crate::nemesis::missed::{self, MissedFault};
use crate::record::Prefix;
use crate::scope::LeftOut;

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Report {
    /// The judgement.
    pub verdict: Verdict,
    /// The hash over every event: equal for equal runs.
    pub hash: u64,
    /// How many events were recorded.
    pub events: u64,
    /// How many steps the simulation took: one for each thing that was due.
    pub dues: u64,
    /// The virtual time at the end.
    pub at: Nanos,
    /// What happened, in numbers.
    pub counters: Counters,
    /// The situations that it reached; see [`squall_trace::situation`].
    pub situations: Vec<Reached>,
    /// Each check of a run, and whether it had something to judge.
    pub exercised: Vec<(&'static str, bool)>,
    /// What the clients saw; `None` for a long run that dropped it, which a run that fails never does.
    pub history: Option<History>,
    /// Virtual time from the healing to convergence.
    pub recovery: Nanos,
    /// In the storm, each time that a quorum could decide again: the virtual time from then to
    /// the first answer that needed it.
    pub recoveries: Histogram,
    /// Faults of the plan that did nothing, and why.
    pub missed: Vec<MissedFault>,
    /// Of a loss of power whose outcome the plan chooses: how many outcomes it could have had; else 0.
    pub outcomes: u64,
    /// Of such a loss of power after an effect: the next effect, if it would have come at that moment.
    pub next_effect: Option<EffectKind>,
    /// What the contract of the system rules out of the plan, with how often.
    pub left_out: BTreeMap<LeftOut, u64>,
    /// What the seed drew before the faults: see [`Plan::knobs`].
    pub knobs: Vec<(String, u64)>,
}

/// Why a run in which nothing could have gone wrong has not passed.
const VACUOUS: &str = "nothing that matters was exercised: no write succeeded (does [workload] mix \
                       have any?), and no node reported a vote or a log entry";

/// What is known of a loss of power whose outcome the plan chooses.
#[derive(Default)]
pub(super) struct ChosenLoss {
    outcomes: u64,
    next_effect: Option<EffectKind>,
}

impl<M> World<'_, M> {
    /// A disk has lost its power.
    pub(crate) fn count_loss(&mut self, loss: &squall_sim::Loss) {
        self.chosen_loss.outcomes = self.chosen_loss.outcomes.max(loss.outcomes);
        self.recorder.counters.lost_names += u64::from(loss.lost_names);
    }

    /// What a node would have done next, at a loss of power whose outcome the plan chooses.
    pub(crate) fn set_next_effect(&mut self, next: Option<EffectKind>) {
        self.chosen_loss.next_effect = next;
    }

    /// Judges the run. If it must be played again, also returns what the caller has seen of it.
    pub(crate) fn finish(mut self) -> (Report, Option<Prefix>) {
        let at = self.queue.now();
        let history = std::mem::take(&mut self.recorder.history).finish();
        let missed = std::mem::take(&mut self.recorder.misses).report(self.plan);
        let mut counters = self.recorder.counters.clone();
        counters.outside = missed.iter().filter(|fault| fault.outside).count() as u64;
        counters.missed = missed.len() as u64 - counters.outside;
        let situations = self.recorder.situations.reached();
        let mut exercised = self.recorder.exercised;
        exercised.close(&history);
        let was_asked = self.stage.healed_at() > 0 || counters.demands > 0;
        let limits = self.check_limits();
        let has_folded = self.recorder.judge.has_folded();
        let judged = self.recorder.judge.finish(&history, limits);
        if has_folded && judged != Verdict::Pass {
            self.recorder.events.abandon();
        }
        self.recorder.events.add_verdict(&judged);
        let (hash, events) = (self.recorder.events.hash(), self.recorder.events.count());
        let verdict = match (judged, self.liveness) {
            (Verdict::Fail(found), late) => Verdict::Fail(found.into_iter().chain(late).collect()),
            (_, Some(late)) => Verdict::Fail(vec![late]),
            (Verdict::Unknown(why), None) => Verdict::Unknown(self.cut_off.unwrap_or(why)),
            (Verdict::Pass, None) => {
                let why = self.cut_off.or_else(|| missed::inconclusive(&missed));
                let why = why.or_else(|| exercised.is_vacuous().then(|| VACUOUS.to_owned()));
                why.map_or(Verdict::Pass, Verdict::Unknown)
            }
        };
        let report = Report {
            verdict,
            hash,
            events,
            dues: self.steps.total,
            at,
            counters,
            situations,
            exercised: exercised.each().chain([("liveness", was_asked)]).collect(),
            history: (!has_folded).then_some(history),
            recovery: self.stage.recovery(),
            recoveries: self.recorder.watch.recoveries,
            missed,
            outcomes: self.chosen_loss.outcomes,
            next_effect: self.chosen_loss.next_effect,
            left_out: self.scope.left_out.clone(),
            knobs: self.plan.knobs.clone(),
        };
        (report, self.recorder.events.abandoned)
    }
}
