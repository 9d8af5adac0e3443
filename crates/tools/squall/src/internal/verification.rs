//! Verification of a case, which `corpus`, `replay` and the test harness share.
//!
//! ```text
//! saved seed  -> finding -+-> decide -> outcome -+-> verdict
//! other seeds -> finding -+                      +-> describe
//! ```
//!
//! The saved seed runs first. If it doesn't have the case's bug, a search runs other seeds of
//! the case's [guards](super::guard). One function says what each seed shows (`finding`), another
//! decides (`outcome`), and the wording (`describe`) is apart from both.
//!
//! No number of seeds shows that a bug is gone. A pass therefore says how many failures the bug would
//! have caused, and the case is untested if that is less than three.
//!
//! A young system has several bugs at once, so any of these runs may fail in a different way. That
//! fails the case too, but the result first says what became of the case's own bug.

mod describe;
mod finding;
mod outcome;
mod search;

use squall_scenario::{Case, CaseOrigin, GuardKind};
use squall_simulator::RunReport;
use squall_trace::text::{format_overrides, shell_quote};
use squall_trace::{Question, Tally, TestVerdict};

pub use self::finding::{Blindness, has_bug, unreached_requirements};
use self::finding::{Finding, finding};
pub(crate) use self::finding::{is_bug, may_be_moved_panic, obstacles};
use self::outcome::decide;
pub use self::outcome::{Outcome, OwnBug};
pub use self::search::FailedSeed;
use self::search::Search;
use crate::internal::guard::{self, Budget, LoadOrigin};
use crate::internal::lookup::ScenarioFile;
use crate::internal::planned_run::PlannedRun;

/// The result of verifying a case.
pub struct CaseResult {
    pub outcome: Outcome,
    /// The report of the saved seed.
    pub report: RunReport,
    /// The run of another seed that the outcome rests on, if one has failed.
    pub failed: Option<FailedSeed>,
    /// The scenario to sweep, with all its overrides, if other seeds have run and none has failed.
    pub origin: Option<CaseOrigin>,
    /// The first line about a different failure or an untested case.
    pub headline: Option<String>,
    /// Sentences about the other seeds and their results.
    pub notes: Vec<String>,
    /// Whether the saved seed had different events in a fresh process.
    pub is_nondeterministic: bool,
    saved: Finding,
}

impl CaseResult {
    /// Creates a result from the `report` of the saved seed alone.
    pub fn new(case: &Case, run: &PlannedRun, report: RunReport) -> Self {
        let saved = finding(case, run, &report);
        Self::conclude(case, run, saved, report, Search::default())
    }

    /// Completes the result of the saved seed's `run` with as many other seeds as `case` needs.
    pub fn verify(self, case: &Case, run: &PlannedRun, budget: Budget, load: LoadOrigin) -> Self {
        // A case that names no bug only needs its origin, and only if its own run shows nothing.
        let needs_others = match case.scenario.expect.signatures.is_empty() {
            true => case.origin.is_some() && self.saved.blindness().is_some(),
            false => match &self.saved {
                Finding::Blind(reason) => !reason.is_declared_excuse(),
                saved => !saved.has_bug(),
            },
        };
        if !needs_others || self.is_nondeterministic {
            return self;
        }

        let search = search::search(case, run, budget, load);
        let mut result = Self::conclude(case, run, self.saved, self.report, search);
        if result.failed.is_none() && !result.report.verdict.has_new_violation() {
            // If the origin is gone, suggest the default sweep. A basic test never had a file.
            let origin = result.origin.insert(guard::origin_of(case, run));
            let is_basic_test = case.scenario.theme.as_ref() == Some(&origin.scenario);
            if ScenarioFile::find(&origin.scenario).is_err() && !is_basic_test {
                origin.scenario = "swarm".to_owned();
            }
        }
        result
    }

    fn conclude(
        case: &Case,
        run: &PlannedRun,
        saved: Finding,
        report: RunReport,
        search: Search,
    ) -> Self {
        let outcome = decide(case, &saved, &search.findings);
        let headline = describe::headline(case, &outcome, &search);
        let notes = describe::notes(case, &outcome, (run, &report), &search);

        // If the saved seed has a different failure, that is the one to show.
        let is_saved_at_fault =
            matches!((&outcome, &saved), (Outcome::OtherFailure(_), Finding::OtherFailure { .. }));
        let failed = search.with_bug.or(search.different).filter(|_| !is_saved_at_fault);

        let origin = None;
        let is_nondeterministic = false;
        CaseResult { outcome, report, failed, origin, headline, notes, is_nondeterministic, saved }
    }

    /// Returns the case's contribution to the verdict of a command.
    pub fn tally(&self) -> Tally {
        let mut tally = Tally { runs: 1, ..Tally::default() };
        match self.outcome {
            Outcome::Fixed => {}
            Outcome::Reproduced => tally.tolerated = 1,
            Outcome::Regressed | Outcome::OtherFailure(_) => tally.failed = 1,
            Outcome::NotReproduced | Outcome::PartlyReproduced => tally.not_reproduced = 1,
            Outcome::Inconclusive(_) => tally.inconclusive = 1,
            Outcome::TooFewSeeds | Outcome::MixedRate => tally.unmet = 1,
            Outcome::BlindGuard(_) | Outcome::NoEvidence(_) => tally.unmet = 1,
        }
        tally.tolerated |= Tally::of(&self.report.verdict).tolerated;
        tally.nondeterministic = u64::from(self.is_nondeterministic);
        tally
    }

    /// Returns `Pass` if the verdict is the one that the case declares, even if that is a failure.
    pub fn verdict(&self) -> TestVerdict {
        self.tally().verdict(Question::AsDeclared)
    }

    /// Returns the report that the verdict is based on: that of another seed, if one has failed.
    pub fn decisive_report(&self) -> &RunReport {
        self.failed.as_ref().map_or(&self.report, |failed| &failed.report)
    }

    /// Returns the seed of the case to which a known bug has moved, if it has.
    pub fn moved_seed(&self) -> Option<u64> {
        let failed = self.failed.as_ref().filter(|failed| failed.guard == GuardKind::Case)?;
        (self.outcome == Outcome::Reproduced).then_some(failed.run.plan.seed)
    }

    /// Returns further lines of output about the other seeds, or an empty string.
    pub fn other_seeds_note(&self) -> String {
        self.notes.iter().map(|note| format!("\n          {note}")).collect()
    }

    /// Returns the command that sweeps the case's origin, if no seed has failed.
    pub fn sweep_command(&self, program: &str) -> Option<String> {
        let CaseOrigin { scenario, overrides } = self.origin.as_ref()?;
        let is_server =
            overrides.iter().any(|(key, sut)| key == "sut" && sut.starts_with("server:"));

        // The default number of seeds would take a server hours.
        let seeds = if is_server { " --seeds 100" } else { "" };
        Some(format!(
            "{program} sweep {}{}{seeds}",
            shell_quote(scenario),
            format_overrides(overrides)
        ))
    }
}

#[cfg(test)]
mod tests;
