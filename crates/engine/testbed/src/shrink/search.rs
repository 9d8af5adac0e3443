use std::collections::{BTreeMap, BTreeSet};

use squall_scenario::Scenario;
use squall_system::Nanos;
use squall_trace::{Event, Verdict};

use super::candidate::{Candidate, RunSize};
use super::{RunFn, ShrinkResult};

/// The state of the shrinker, as passed to the progress callback.
#[derive(Clone, Copy, Debug)]
pub struct ShrinkProgress<'a> {
    /// The name of the current pass.
    pub pass: &'static str,
    /// The number of runs performed so far.
    pub runs: u64,
    /// The number of runs that failed with the target signature.
    pub failing: u64,
    /// The size of the best candidate.
    pub size: RunSize,
    /// The smallest failing candidate so far.
    pub best: &'a Candidate,
    /// The failure signature of the best candidate.
    pub signature: &'a str,
    /// Whether the most recent candidate became the best one.
    pub is_new: bool,
}

/// A candidate is cut off after 1.5 times the steps of the best run, plus this many.
const STEP_SLACK: u64 = 2_000;

/// A candidate may have 1/8 more events than the best run, plus this many. Removing a fault often
/// lets the cluster do more work.
const EVENT_SLACK: u64 = 50;

/// The number of extra seeds to try when a removal loses the failure.
const OTHER_SEEDS: u64 = 4;

/// The maximum number of events in a run for which extra seeds are tried.
const SHORT_RUN_EVENTS: u64 = 3_000;

/// The signature of a non-linearizable history that matches no named anomaly.
const GENERIC_SIGNATURE: &str = "linearizable/not-linearizable";

/// The measurements of a candidate that reproduced the failure.
struct Failing {
    signature: String,
    size: RunSize,
    steps: u64,
    end: Nanos,
}

pub(super) struct Search<'a> {
    run: &'a mut RunFn<'a>,
    on_progress: &'a mut dyn FnMut(&ShrinkProgress<'_>) -> bool,
    signature: String,
    /// The original run's baseline loss and corruption rates, in parts per million.
    first_losses: [u32; 2],
    best: Candidate,
    size: RunSize,
    steps: u64,
    end: Nanos,
    pass: &'static str,
    runs: u64,
    total_steps: u64,
    failing: u64,
    other_failures: BTreeMap<String, Candidate>,
    /// The fingerprints of rejected candidates, to avoid running them again.
    rejected: BTreeSet<u64>,
    is_stopped: bool,
}

impl<'a> Search<'a> {
    /// Verifies that the initial candidate fails with `signature`. Enables `stop-on-violation` if
    /// the failure still reproduces with it.
    pub(super) fn new(
        first: Candidate,
        signature: &str,
        run: &'a mut RunFn<'_>,
        on_progress: &'a mut dyn FnMut(&ShrinkProgress<'_>) -> bool,
    ) -> Result<Self, String> {
        let mut search = Search {
            run,
            on_progress,
            signature: signature.to_owned(),
            first_losses: [first.scenario.net.loss, first.scenario.net.corrupt],
            best: first.clone(),
            size: RunSize::default(),
            steps: u64::MAX,
            end: 0,
            pass: "initial run",
            runs: 0,
            total_steps: 0,
            failing: 0,
            other_failures: BTreeMap::new(),
            rejected: BTreeSet::new(),
            is_stopped: false,
        };
        let mut short = first.clone();
        short.scenario.limits.stop_on_violation = true;
        if search.attempt_if(short, |_, _| true) {
            return Ok(search);
        }
        // Ignore cancellation until there is a failing run to return.
        search.is_stopped = false;
        if search.attempt_if(first.clone(), |_, _| true) {
            return Ok(search);
        }
        let report = (search.run)(&crate::plan(&first.scenario, first.seed), &mut |_| {});
        Err(report.verdict.signature().unwrap_or_else(|| report.verdict.name().to_owned()))
    }

    /// Returns the smallest failing candidate so far.
    pub(super) fn best(&self) -> &Candidate {
        &self.best
    }

    /// Returns the size of the best candidate.
    pub(super) fn size(&self) -> RunSize {
        self.size
    }

    /// Returns the virtual time at which the best run ended.
    pub(super) fn end(&self) -> Nanos {
        self.end
    }

    /// Returns the total number of simulation steps over all candidates.
    pub(super) fn total_steps(&self) -> u64 {
        self.total_steps
    }

    /// Clears the cache of rejected candidates. Some were rejected only relative to an earlier best
    /// run.
    pub(super) fn clear_rejected(&mut self) {
        self.rejected.clear();
    }

    /// Returns `true` if the progress callback has cancelled the search.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// Sets the name of the current pass for progress reports.
    pub(super) fn begin_pass(&mut self, step: &'static str) {
        self.pass = step;
    }

    /// Runs a candidate, and adopts it if it reproduces the failure without being much longer.
    /// Returns `true` if it was adopted.
    pub(super) fn attempt(&mut self, candidate: Candidate) -> bool {
        self.attempt_if(candidate, |new, old| {
            new.events <= old.events + old.events / 8 + EVENT_SLACK
        })
    }

    /// Runs a candidate that is not derived from the best run, and adopts it only if it has fewer
    /// events. It may take at most as many steps as the best run.
    pub(super) fn attempt_sooner(&mut self, mut candidate: Candidate) -> bool {
        candidate.scenario.limits.stop_on_violation = self.best.scenario.limits.stop_on_violation;
        candidate.scenario.limits.steps_max = self.steps;
        let steps_max = self.best.scenario.limits.steps_max;
        let is_shorter = self.attempt_if(candidate, |new, old| new.events < old.events);
        self.best.scenario.limits.steps_max = steps_max;
        is_shorter
    }

    /// Runs a candidate that is not simpler by itself, and adopts it only if it has no more events
    /// than the best run.
    pub(super) fn attempt_shorter(&mut self, candidate: Candidate) -> bool {
        self.attempt_if(candidate, |new, old| new.events <= old.events)
    }

    /// Tries a candidate with its own seed and, if the best run is short, with a few others.
    pub(super) fn attempt_seeds(&mut self, candidate: &Candidate) -> bool {
        let others = if self.size.events <= SHORT_RUN_EVENTS { OTHER_SEEDS } else { 0 };
        let seeds = [candidate.seed].into_iter().chain(1..=others);
        let mut seeds = seeds.map(|seed| Candidate { seed, ..candidate.clone() });
        seeds.any(|candidate| self.attempt(candidate))
    }

    /// Applies `change` to a copy of the best scenario and tries the result, unless nothing
    /// changed.
    pub(super) fn attempt_change(&mut self, change: impl FnOnce(&mut Scenario)) -> bool {
        let mut candidate = self.best.clone();
        change(&mut candidate.scenario);
        candidate != self.best && self.attempt(candidate)
    }

    /// Returns `true` if the candidate reproduces the failure. Never adopts it.
    pub(super) fn still_fails(&mut self, candidate: &Candidate) -> bool {
        self.evaluate(candidate).is_some()
    }

    /// Reruns the best candidate and passes its events to `observer`.
    pub(super) fn observe(&mut self, observer: &mut dyn FnMut(&Event)) {
        let plan = crate::plan(&self.best.scenario, self.best.seed);
        self.runs += 1;
        (self.run)(&plan, observer);
    }

    fn attempt_if(&mut self, candidate: Candidate, fits: fn(&RunSize, &RunSize) -> bool) -> bool {
        if self.is_stopped {
            return false;
        }
        let mut is_new = false;
        match self.evaluate(&candidate) {
            Some(failing) if fits(&failing.size, &self.size) => {
                (self.size, self.steps, self.end) = (failing.size, failing.steps, failing.end);
                self.signature = failing.signature;
                self.best = candidate;
                is_new = true;
            }
            Some(_) => drop(self.rejected.insert(candidate.fingerprint())),
            None => {}
        }
        let progress = ShrinkProgress {
            pass: self.pass,
            runs: self.runs,
            failing: self.failing,
            size: self.size,
            best: &self.best,
            signature: &self.signature,
            is_new,
        };
        self.is_stopped = self.is_stopped || !(self.on_progress)(&progress);
        is_new
    }

    /// Returns `true` if `signature` counts as the target failure. A generic linearizability
    /// failure also matches any named anomaly.
    fn matches_signature(&self, signature: &str) -> bool {
        let has_name = signature.starts_with("linearizable/");
        signature == self.signature || (self.signature == GENERIC_SIGNATURE && has_name)
    }

    /// Returns `false` for liveness failures under a lossier network than the original. Baseline
    /// loss is never healed, and enough of it stalls even a correct system.
    fn is_fair(&self, candidate: &Candidate, signature: &str) -> bool {
        let (net, [loss, corrupt]) = (&candidate.scenario.net, self.first_losses);
        !signature.starts_with("liveness/") || (net.loss <= loss && net.corrupt <= corrupt)
    }

    /// Runs a candidate. Returns `None` if it was rejected before or doesn't reproduce the failure.
    fn evaluate(&mut self, candidate: &Candidate) -> Option<Failing> {
        if self.is_stopped {
            return None;
        }
        let name = candidate.fingerprint();
        if self.rejected.contains(&name) {
            return None;
        }
        let mut plan = crate::plan(&candidate.scenario, candidate.seed);
        // Limit the steps, because most passing candidates would run far longer than the failure
        // takes.
        let steps_max = self.steps.saturating_add(self.steps / 2 + STEP_SLACK);
        plan.scenario.limits.steps_max = steps_max.min(plan.scenario.limits.steps_max);
        if !self.signature.starts_with("linearizable/") {
            // The linearizability search is irrelevant here, and can take longer than the run
            // itself.
            plan.scenario.limits.check_max = 1;
        }
        self.runs += 1;
        let report = (self.run)(&plan, &mut |_| {});
        self.total_steps += report.steps;
        let signature = report.verdict.signature().filter(|found| self.is_fair(candidate, found));
        if let Some(signature) = signature.clone().filter(|found| self.matches_signature(found)) {
            self.failing += 1;
            let size = RunSize::of(&plan.scenario, plan.faults.len(), &report);
            return Some(Failing { signature, size, steps: report.steps, end: report.end_time });
        }
        self.rejected.insert(name);
        if let (Verdict::Fail(_), Some(signature)) = (&report.verdict, signature) {
            self.other_failures.entry(signature).or_insert_with(|| candidate.clone());
        }
        None
    }

    pub(super) fn finish(
        self,
        before: RunSize,
        ranges: Vec<String>,
        is_minimal: bool,
    ) -> ShrinkResult {
        ShrinkResult {
            best: self.best,
            signature: self.signature,
            size: [before, self.size],
            ranges,
            other_failures: self.other_failures.into_iter().collect(),
            runs: self.runs,
            is_minimal,
        }
    }
}
