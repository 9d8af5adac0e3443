use std::collections::{BTreeMap, BTreeSet};

use squall_scenario::Scenario;
use squall_system::Nanos;
use squall_trace::{Event, Verdict};

use super::candidate::{Candidate, Size};
use super::{Run, Shrunk};

/// The state of the shrinker, as passed to the progress callback.
#[derive(Clone, Copy, Debug)]
pub struct Progress<'a> {
    /// The name of the current pass.
    pub step: &'static str,
    /// The number of runs performed so far.
    pub runs: u64,
    /// The number of runs that failed with the target signature.
    pub failing: u64,
    /// The size of the best candidate.
    pub size: Size,
    /// The smallest failing candidate so far.
    pub best: &'a Candidate,
    /// The failure signature of the best candidate.
    pub signature: &'a str,
    /// Whether the most recent candidate became the best one.
    pub is_new: bool,
}

/// A candidate is cut off after 1.5 times the steps of the best run, plus this many.
const STEPS_MORE: u64 = 2_000;

/// A candidate may have 1/8 more events than the best run, plus this many. Removing a fault often
/// lets the cluster do more work.
const EVENTS_MORE: u64 = 50;

/// The number of extra seeds to try when a removal loses the failure.
const OTHER_SEEDS: u64 = 4;

/// The maximum number of events in a run for which extra seeds are tried.
const SHORT: u64 = 3_000;

/// The signature of a non-linearizable history that matches no named anomaly.
const UNNAMED: &str = "linearizable/not-linearizable";

/// The measurements of a candidate that reproduced the failure.
struct Failing {
    signature: String,
    size: Size,
    steps: u64,
    end: Nanos,
}

pub(super) struct Search<'a> {
    run: &'a mut Run<'a>,
    go_on: &'a mut dyn FnMut(&Progress<'_>) -> bool,
    signature: String,
    /// The original run's baseline loss and corruption rates, in parts per million.
    first_losses: [u32; 2],
    best: Candidate,
    size: Size,
    steps: u64,
    end: Nanos,
    step: &'static str,
    runs: u64,
    steps_of_all: u64,
    failing: u64,
    slipped: BTreeMap<String, Candidate>,
    /// The fingerprints of rejected candidates, to avoid running them again.
    refused: BTreeSet<u64>,
    is_stopped: bool,
}

impl<'a> Search<'a> {
    /// Verifies that the initial candidate fails with `signature`. Enables `stop-on-violation` if
    /// the failure still reproduces with it.
    pub(super) fn new(
        first: Candidate,
        signature: &str,
        run: &'a mut Run<'_>,
        go_on: &'a mut dyn FnMut(&Progress<'_>) -> bool,
    ) -> Result<Self, String> {
        let mut search = Search {
            run,
            go_on,
            signature: signature.to_owned(),
            first_losses: [first.scenario.net.loss, first.scenario.net.corrupt],
            best: first.clone(),
            size: Size::default(),
            steps: u64::MAX,
            end: 0,
            step: "initial run",
            runs: 0,
            steps_of_all: 0,
            failing: 0,
            slipped: BTreeMap::new(),
            refused: BTreeSet::new(),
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
    pub(super) fn size(&self) -> Size {
        self.size
    }

    /// Returns the virtual time at which the best run ended.
    pub(super) fn end(&self) -> Nanos {
        self.end
    }

    /// Returns the total number of simulation steps over all candidates.
    pub(super) fn steps_of_all(&self) -> u64 {
        self.steps_of_all
    }

    /// Clears the cache of rejected candidates. Some were rejected only relative to an earlier best
    /// run.
    pub(super) fn forget(&mut self) {
        self.refused.clear();
    }

    /// Returns `true` if the progress callback has cancelled the search.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// Sets the name of the current pass for progress reports.
    pub(super) fn begin(&mut self, step: &'static str) {
        self.step = step;
    }

    /// Runs a candidate, and adopts it if it reproduces the failure without being much longer.
    /// Returns `true` if it was adopted.
    pub(super) fn attempt(&mut self, candidate: Candidate) -> bool {
        self.attempt_if(candidate, |new, old| {
            new.events <= old.events + old.events / 8 + EVENTS_MORE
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
        let others = if self.size.events <= SHORT { OTHER_SEEDS } else { 0 };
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
        self.judged(candidate).is_some()
    }

    /// Reruns the best candidate and passes its events to `observer`.
    pub(super) fn observe(&mut self, observer: &mut dyn FnMut(&Event)) {
        let plan = crate::plan(&self.best.scenario, self.best.seed);
        self.runs += 1;
        (self.run)(&plan, observer);
    }

    fn attempt_if(&mut self, candidate: Candidate, fits: fn(&Size, &Size) -> bool) -> bool {
        if self.is_stopped {
            return false;
        }
        let mut is_new = false;
        match self.judged(&candidate) {
            Some(failing) if fits(&failing.size, &self.size) => {
                (self.size, self.steps, self.end) = (failing.size, failing.steps, failing.end);
                self.signature = failing.signature;
                self.best = candidate;
                is_new = true;
            }
            Some(_) => drop(self.refused.insert(candidate.fingerprint())),
            None => {}
        }
        let progress = Progress {
            step: self.step,
            runs: self.runs,
            failing: self.failing,
            size: self.size,
            best: &self.best,
            signature: &self.signature,
            is_new,
        };
        self.is_stopped = self.is_stopped || !(self.go_on)(&progress);
        is_new
    }

    /// Returns `true` if `signature` counts as the target failure. A generic linearizability
    /// failure also matches any named anomaly.
    fn is_same(&self, signature: &str) -> bool {
        let has_name = signature.starts_with("linearizable/");
        signature == self.signature || (self.signature == UNNAMED && has_name)
    }

    /// Returns `false` for liveness failures under a lossier network than the original. Baseline
    /// loss is never healed, and enough of it stalls even a correct system.
    fn is_fair(&self, candidate: &Candidate, signature: &str) -> bool {
        let (net, [loss, corrupt]) = (&candidate.scenario.net, self.first_losses);
        !signature.starts_with("liveness/") || (net.loss <= loss && net.corrupt <= corrupt)
    }

    /// Runs a candidate. Returns `None` if it was rejected before or doesn't reproduce the failure.
    fn judged(&mut self, candidate: &Candidate) -> Option<Failing> {
        if self.is_stopped {
            return None;
        }
        let name = candidate.fingerprint();
        if self.refused.contains(&name) {
            return None;
        }
        let mut plan = crate::plan(&candidate.scenario, candidate.seed);
        // Limit the steps, because most passing candidates would run far longer than the failure
        // takes.
        let steps_max = self.steps.saturating_add(self.steps / 2 + STEPS_MORE);
        plan.scenario.limits.steps_max = steps_max.min(plan.scenario.limits.steps_max);
        if !self.signature.starts_with("linearizable/") {
            // The linearizability search is irrelevant here, and can take longer than the run
            // itself.
            plan.scenario.limits.check_max = 1;
        }
        self.runs += 1;
        let report = (self.run)(&plan, &mut |_| {});
        self.steps_of_all += report.dues;
        let signature = report.verdict.signature().filter(|found| self.is_fair(candidate, found));
        if let Some(signature) = signature.clone().filter(|found| self.is_same(found)) {
            self.failing += 1;
            let size = Size::of(&plan.scenario, plan.faults.len(), &report);
            return Some(Failing { signature, size, steps: report.dues, end: report.at });
        }
        self.refused.insert(name);
        if let (Verdict::Fail(_), Some(signature)) = (&report.verdict, signature) {
            self.slipped.entry(signature).or_insert_with(|| candidate.clone());
        }
        None
    }

    pub(super) fn finish(self, before: Size, ranges: Vec<String>, is_minimal: bool) -> Shrunk {
        Shrunk {
            best: self.best,
            signature: self.signature,
            size: [before, self.size],
            ranges,
            slipped: self.slipped.into_iter().collect(),
            runs: self.runs,
            is_minimal,
        }
    }
}
