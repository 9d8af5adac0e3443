//! The search for a case's bug among the other seeds of its guards.
//!
//! The guard with the measured rate runs until the bug would have caused five failures. If it can't get
//! there, the remaining guards run too.

use squall_scenario::{Case, FailureRate, GuardKind};
use squall_simulator::RunReport;

use super::finding::{Finding, finding};
use super::outcome::Findings;
use crate::internal::guard::{self, Budget, EXPECTED_FAILURES, Guard, LoadOrigin};
use crate::internal::planned_run::PlannedRun;

/// A failed run of one of a case's guards.
pub struct FailedSeed {
    pub run: PlannedRun,
    pub report: RunReport,
    pub guard: GuardKind,
    /// The name of the scenario, if that was not read from the case.
    pub scenario: Option<String>,
}

impl FailedSeed {
    /// Returns `true` if no `run` command can repeat the seed, because its scenario is a table of the case.
    pub fn is_stored_in_case(&self) -> bool {
        self.guard != GuardKind::Case && self.scenario.is_none()
    }
}

/// The results of a search.
#[derive(Default)]
pub(super) struct Search {
    pub(super) findings: Findings,
    /// The number of seeds of each guard that are evidence of a fix.
    pub(super) passes: Vec<(u64, Guard)>,
    /// A seed with the case's bug, and if possible without any other.
    pub(super) with_bug: Option<FailedSeed>,
    /// The first seed that has only a different failure.
    pub(super) different: Option<FailedSeed>,
    /// The sentences that say why the origin has not run, if it was needed.
    pub(super) origin_problems: Vec<String>,
    /// The cost of the seeds so far, in events.
    spent: u64,
}

/// Searches for the bug of `case`, whose saved seed has had this `run` and this `finding`.
pub(super) fn search(
    case: &Case,
    run: &PlannedRun,
    finding: &Finding,
    budget: Budget,
    load: LoadOrigin,
) -> Search {
    let mut searcher = Searcher { case, saved: run, budget, load, search: Search::default() };
    if !searcher.run_measured_guard() {
        searcher.run_other_guards(!matches!(finding, Finding::Blind(_)));
    }
    searcher.search
}

struct Searcher<'a> {
    case: &'a Case,
    saved: &'a PlannedRun,
    budget: Budget,
    load: LoadOrigin<'a>,
    search: Search,
}

impl<'a> Searcher<'a> {
    fn rate(&self) -> Option<&'a FailureRate> {
        self.case.failure_rate.as_ref().filter(|rate| rate.failed > 0)
    }

    /// Runs the guard with the measured rate, if there is one. Returns `true` if that was enough.
    fn run_measured_guard(&mut self) -> bool {
        let Some(rate) = self.rate() else { return false };
        let Some(guard) = self.guard(rate.guard(), false) else { return false };

        // Only the seeds with the needed coverage count, so it may take many more to get enough of them.
        // Without a usable rate, only the budget ends the search.
        let seeds_for = |seeds: u64| match guard::is_usable(rate) {
            true => EXPECTED_FAILURES.saturating_mul(seeds).div_ceil(rate.failed),
            false => u64::MAX,
        };
        let needed = seeds_for(rate.seeds - rate.uncovered);
        self.run_guard(guard, needed, seeds_for(rate.seeds), self.budget.events);

        // A rate that rests on a few failures may be far too high, but a server has to live with it.
        let is_reliable = rate.failed >= EXPECTED_FAILURES || self.budget.is_server;
        is_reliable && self.search.findings.measured_evidence >= needed
    }

    /// Gives each guard without a measured rate a share of the budget. The origin gets most, because
    /// only it is known to have found the bug with a fresh seed.
    fn run_other_guards(&mut self, does_saved_seed_count: bool) {
        let measured = self.rate().map(FailureRate::guard);
        for kind in GuardKind::ALL.into_iter().filter(|kind| Some(*kind) != measured) {
            let Search { findings, with_bug, different, spent, .. } = &self.search;
            if with_bug.is_some() || *spent >= self.budget.events && findings.has_evidence() {
                return;
            }

            let has_result =
                does_saved_seed_count || findings.has_evidence() || different.is_some();
            let is_last_resort = !has_result && !self.case.scenario.expect.must_fail;
            if let Some(guard) = self.guard(kind, is_last_resort) {
                let (wanted, share) = match kind {
                    GuardKind::Origin if self.case.scenario.expect.must_fail => (u64::MAX, 1),
                    GuardKind::Origin => (u64::MAX, 2),
                    GuardKind::Case | GuardKind::FullRun => (100, 16),
                };
                self.run_guard(guard, wanted, wanted, self.budget.events.div_ceil(share));
            }
        }
    }

    /// Returns the guard of this `kind`, if there is one. As a last resort, the default scenario stands
    /// in for the origin of a regression test that can't be found.
    fn guard(&mut self, kind: GuardKind, is_last_resort: bool) -> Option<Guard> {
        let stored = Guard::stored(kind, self.case);
        if stored.is_some() || kind != GuardKind::Origin {
            return stored;
        }

        let origin = match guard::find_origin(self.case, self.saved) {
            Ok(origin) => origin,
            Err(default) => {
                let Case { origin, scenario, .. } = self.case;
                let name = origin.as_ref().map_or(&scenario.name, |origin| &origin.scenario);
                self.search.origin_problems.push(format!(
                    "cannot find its origin `{name}` (a case can name the file in `origin.scenario`)"
                ));
                is_last_resort.then_some(default)?
            }
        };
        let loaded = Guard::load(origin, self.case, self.load);
        let problems = &mut self.search.origin_problems;
        loaded.map_err(|why| problems.push(format!("cannot run its origin: {why}"))).ok()
    }

    /// Runs seeds of `guard` until one has the bug, `wanted` of them are evidence, or they have cost
    /// `max_events`. `typical` is the number of seeds that this should take.
    fn run_guard(&mut self, guard: Guard, wanted: u64, typical: u64, max_events: u64) {
        /// The most seeds to try for each one that it should take, since some are blind.
        const MAX_ATTEMPTS: u64 = 4;

        let is_measured = self.rate().is_some_and(|rate| rate.guard() == guard.kind);
        let search = &mut self.search;
        let end = search.spent.saturating_add(max_events);

        let mut seeds = 0;
        for nth in 1..=typical.saturating_mul(MAX_ATTEMPTS) {
            if seeds == wanted || search.spent >= end {
                break;
            }
            let (run, report) = guard.run(self.saved, nth);
            search.spent += self.budget.cost(&report);
            (self.budget.on_progress)(search.spent, self.budget.events);

            let found = finding(self.case, &run, &report);
            search.findings.all.push(found.clone());
            let seed = FailedSeed { run, report, guard: guard.kind, scenario: guard.name() };
            match found {
                Finding::HasBug | Finding::HasPartOfBug => {
                    search.with_bug = Some(seed);
                    break;
                }
                Finding::HasBugAndOtherFailure => _ = search.with_bug.get_or_insert(seed),
                Finding::OtherFailure { .. } => _ = search.different.get_or_insert(seed),
                Finding::Evidence => seeds += 1,
                Finding::Blind(reason) if reason.is_declared_excuse() => break,
                Finding::Blind(_) => {}
            }
        }

        if is_measured {
            search.findings.measured_evidence = seeds;
        }
        if seeds > 0 {
            search.passes.push((seeds, guard));
        }
    }
}
