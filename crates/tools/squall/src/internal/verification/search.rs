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
    /// The sentence that says why the origin has not run, if it was needed.
    pub(super) origin_problem: Option<String>,
    /// The cost of the seeds so far, in events.
    spent: u64,
}

/// The share of a search that one guard gets.
#[derive(Clone, Copy)]
struct Quota {
    /// The number of seeds that should be evidence.
    wanted: u64,
    /// The number of seeds that this typically takes.
    typical: u64,
    events: u64,
}

impl Quota {
    /// Returns the quota of the guard of this `kind`, whose `rate` may have been measured.
    fn new(case: &Case, kind: GuardKind, rate: Option<&FailureRate>, budget: Budget) -> Quota {
        let (seeds, share) = match (rate, kind) {
            // Only the seeds with the needed coverage count, so it may take many more to get enough.
            (Some(rate), _) if guard::is_usable(rate) => {
                let scale = |seeds| EXPECTED_FAILURES.saturating_mul(seeds).div_ceil(rate.failed);
                let wanted = scale(rate.seeds - rate.uncovered);
                return Quota { wanted, typical: scale(rate.seeds), events: budget.events };
            }
            (Some(_), _) => (u64::MAX, 1),
            // Of the other guards, only the origin is known to have found the bug with a fresh seed.
            (None, GuardKind::Origin) if case.scenario.expect.must_fail => (u64::MAX, 1),
            (None, GuardKind::Origin) => (u64::MAX, 2),
            (None, GuardKind::Case | GuardKind::FullRun) => (100, 16),
        };
        Quota { wanted: seeds, typical: seeds, events: budget.events.div_ceil(share) }
    }
}

/// Searches for the bug of `case` in the seeds that follow its `saved` one.
pub(super) fn search(case: &Case, saved: &PlannedRun, budget: Budget, load: LoadOrigin) -> Search {
    let measured = case.failure_rate.as_ref().filter(|rate| rate.failed > 0);
    let mut kinds = GuardKind::ALL;
    kinds.sort_by_key(|kind| Some(*kind) != measured.map(FailureRate::guard));

    let mut search = Search::default();
    for kind in kinds {
        let guard = Guard::new(kind, case, saved, load).unwrap_or_else(|problem| {
            search.origin_problem = Some(problem);
            None
        });
        let Some(guard) = guard else { continue };
        let rate = measured.filter(|rate| rate.guard() == kind);
        let quota = Quota::new(case, kind, rate, budget);
        let seeds = search.run_guard(case, saved, guard, quota, budget);

        // A rate that rests on a few failures may be far too high, but a server has to live with it.
        if let Some(rate) = rate {
            search.findings.measured_evidence = seeds;
            if seeds >= quota.wanted && (rate.failed >= EXPECTED_FAILURES || budget.is_server) {
                break;
            }
        }
        let is_exhausted = search.spent >= budget.events && search.findings.has_evidence();
        if search.with_bug.is_some() || is_exhausted {
            break;
        }
    }
    search
}

impl Search {
    /// Runs seeds of `guard` until one has the bug, or its `quota` is used up. Returns the number of
    /// seeds that are evidence.
    fn run_guard(
        &mut self,
        case: &Case,
        saved: &PlannedRun,
        guard: Guard,
        quota: Quota,
        budget: Budget,
    ) -> u64 {
        /// The most seeds to try for each one that it should take, since some are blind.
        const MAX_ATTEMPTS: u64 = 4;

        let end = self.spent.saturating_add(quota.events);
        let mut seeds = 0;
        for nth in 1..=quota.typical.saturating_mul(MAX_ATTEMPTS) {
            if seeds == quota.wanted || self.spent >= end {
                break;
            }
            let (run, report) = guard.run(saved, nth);
            self.spent += budget.cost(&report);
            (budget.on_progress)(self.spent, budget.events);

            let found = finding(case, &run, &report);
            self.findings.all.push(found.clone());
            let seed = FailedSeed { run, report, guard: guard.kind, scenario: guard.name() };
            match found {
                Finding::HasBug | Finding::HasPartOfBug => {
                    self.with_bug = Some(seed);
                    break;
                }
                Finding::HasBugAndOtherFailure => _ = self.with_bug.get_or_insert(seed),
                Finding::OtherFailure { .. } => _ = self.different.get_or_insert(seed),
                Finding::Evidence => seeds += 1,
                Finding::Blind(reason) if reason.is_declared_excuse() => break,
                Finding::Blind(_) => {}
            }
        }

        if seeds > 0 {
            self.passes.push((seeds, guard));
        }
        seeds
    }
}
