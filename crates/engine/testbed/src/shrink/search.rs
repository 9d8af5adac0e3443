//! Candidates are run one after the other, and the smallest one that fails in the same way is kept.

use std::collections::{BTreeMap, BTreeSet};

use squall_scenario::Scenario;
use squall_system::Nanos;
use squall_trace::{Event, Verdict};

use super::candidate::{Candidate, Size};
use super::{Run, Shrunk};

/// How far the search is.
#[derive(Clone, Copy, Debug)]
pub struct Progress<'a> {
    /// What it tries.
    pub step: &'static str,
    /// Candidates that were run.
    pub runs: u64,
    /// Those that failed with the same signature.
    pub failing: u64,
    /// The size of the smallest one.
    pub size: Size,
    /// The smallest one.
    pub best: &'a Candidate,
    /// How it fails.
    pub signature: &'a str,
    /// Whether the last candidate became the smallest one.
    pub is_new: bool,
}

/// A candidate may take so many steps more than the run that it comes from, beside half of its steps.
const STEPS_MORE: u64 = 2_000;

/// A candidate may have so many events more than the run that it comes from, beside an eighth of its
/// events: what is left out makes room for something else.
const EVENTS_MORE: u64 = 50;

/// Candidates are tried with so many other seeds if the search asks for that and runs are short.
const OTHER_SEEDS: u64 = 4;

/// A run with more events is not short.
const SHORT: u64 = 3_000;

/// A history that no order explains, and that shows no anomaly with a name.
const UNNAMED: &str = "linearizable/not-linearizable";

/// A run that fails with the signature that is searched for.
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
    /// Loss and damage of the first run's network, in parts per million.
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
    /// Hashes of candidates that failed to fail.
    refused: BTreeSet<u64>,
    is_stopped: bool,
}

impl<'a> Search<'a> {
    /// Runs the first candidate. From then on a run ends at the violation, if it shows there.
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
            step: "the whole run",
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
        // Nobody can stop the search before it has the failure.
        search.is_stopped = false;
        if search.attempt_if(first.clone(), |_, _| true) {
            return Ok(search);
        }
        let report = (search.run)(&crate::plan(&first.scenario, first.seed), &mut |_| {});
        Err(report.verdict.signature().unwrap_or_else(|| report.verdict.name().to_owned()))
    }

    /// The smallest run so far.
    pub(super) fn best(&self) -> &Candidate {
        &self.best
    }

    /// Its size.
    pub(super) fn size(&self) -> Size {
        self.size
    }

    /// When the best run ended: at the violation, if it shows before the end of the storm.
    pub(super) fn end(&self) -> Nanos {
        self.end
    }

    /// Steps of all runs so far.
    pub(super) fn steps_of_all(&self) -> u64 {
        self.steps_of_all
    }

    /// Lets candidates be tried again that were too long beside an earlier best run.
    pub(super) fn forget(&mut self) {
        self.refused.clear();
    }

    /// Whether the caller wants no more.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// Names what is tried from now on, for people who wait.
    pub(super) fn begin(&mut self, step: &'static str) {
        self.step = step;
    }

    /// Runs a candidate. If it fails with the same signature it is the new best one.
    pub(super) fn attempt(&mut self, candidate: Candidate) -> bool {
        self.attempt_if(candidate, |new, old| {
            new.events <= old.events + old.events / 8 + EVENTS_MORE
        })
    }

    /// The same for a run that has nothing to do with the best one, but for its signature: it counts
    /// if it is shorter, and takes no longer to find that out.
    pub(super) fn attempt_sooner(&mut self, mut candidate: Candidate) -> bool {
        candidate.scenario.limits.stop_on_violation = self.best.scenario.limits.stop_on_violation;
        candidate.scenario.limits.steps_max = self.steps;
        let steps_max = self.best.scenario.limits.steps_max;
        let is_shorter = self.attempt_if(candidate, |new, old| new.events < old.events);
        self.best.scenario.limits.steps_max = steps_max;
        is_shorter
    }

    /// The same for a change that makes nothing smaller by itself: it counts only if the run does
    /// not get longer.
    pub(super) fn attempt_shorter(&mut self, candidate: Candidate) -> bool {
        self.attempt_if(candidate, |new, old| new.events <= old.events)
    }

    /// Tries a change of the best run with its own seed, then with some others.
    pub(super) fn attempt_seeds(&mut self, candidate: &Candidate) -> bool {
        let others = if self.size.events <= SHORT { OTHER_SEEDS } else { 0 };
        let seeds = [candidate.seed].into_iter().chain(1..=others);
        let mut seeds = seeds.map(|seed| Candidate { seed, ..candidate.clone() });
        seeds.any(|candidate| self.attempt(candidate))
    }

    /// Tries a change of the best scenario.
    pub(super) fn attempt_change(&mut self, change: impl FnOnce(&mut Scenario)) -> bool {
        let mut candidate = self.best.clone();
        change(&mut candidate.scenario);
        candidate != self.best && self.attempt(candidate)
    }

    /// Whether a change of the best scenario fails with the same signature. The best one stays.
    pub(super) fn still_fails(&mut self, candidate: &Candidate) -> bool {
        self.judged(candidate).is_some()
    }

    /// Runs the best candidate once more and shows its events.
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

    /// Whether this is the failure that is searched for. One without a name may become one that has a
    /// name: that is easier to explain.
    fn is_same(&self, signature: &str) -> bool {
        let has_name = signature.starts_with("linearizable/");
        signature == self.signature || (self.signature == UNNAMED && has_name)
    }

    /// Whether the system is to blame. The losses of `[net]` are never healed, and with enough of them no Raft is
    /// live.
    fn is_fair(&self, candidate: &Candidate, signature: &str) -> bool {
        let (net, [loss, corrupt]) = (&candidate.scenario.net, self.first_losses);
        !signature.starts_with("liveness/") || (net.loss <= loss && net.corrupt <= corrupt)
    }

    /// Runs a candidate. `None` if it does not fail with the same signature.
    fn judged(&mut self, candidate: &Candidate) -> Option<Failing> {
        if self.is_stopped {
            return None;
        }
        let name = candidate.fingerprint();
        if self.refused.contains(&name) {
            return None;
        }
        let mut plan = crate::plan(&candidate.scenario, candidate.seed);
        // Most candidates that do not fail would go on for much longer than the failure takes.
        let steps_max = self.steps.saturating_add(self.steps / 2 + STEPS_MORE);
        plan.scenario.limits.steps_max = steps_max.min(plan.scenario.limits.steps_max);
        if !self.signature.starts_with("linearizable/") {
            // What clients saw is not the question, and may take longer to judge than the run.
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
