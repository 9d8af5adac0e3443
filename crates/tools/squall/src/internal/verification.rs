//! Verification of a case, which `corpus`, `replay` and the test harness share.
//!
//! The saved seed runs first. If it doesn't have the case's bug, other seeds of the case's
//! [guard](super::guard) run, until the bug would have caused five failures at its measured rate. If
//! they can't get there, the remaining guards run too.
//!
//! No number of seeds shows that a bug is gone. A pass therefore says how many failures the bug would
//! have caused, and the case is untested if that is less than one.
//!
//! A young system has several bugs at once, so any of these runs may fail in a different way. That
//! fails the case too, but the result first says what became of the case's own bug.

use std::collections::BTreeSet;

use squall_scenario::{Case, CaseOrigin, FailureRate, GuardKind, Requirement};
use squall_simulator::RunReport;
use squall_trace::text::{format_overrides, shell_quote};
use squall_trace::{
    Exemption, InconclusiveCause, Question, Status, Tally, TestVerdict, Verdict, Violation,
};

use crate::internal::guard::{self, Budget, EXPECTED_FAILURES, Guard, LoadOrigin, has_bug};
use crate::internal::planned_run::PlannedRun;

/// The result of verifying a case.
pub struct CaseResult {
    /// The results of the seeds that decide the case.
    pub tally: Tally,
    /// The report of the saved seed.
    pub report: RunReport,
    /// The run of another seed that has failed.
    pub failed: Option<FailedSeed>,
    /// The scenario to sweep, with all its overrides, if no seed has failed.
    pub origin: Option<CaseOrigin>,
    /// A sentence that says whether the case's bug remains, if a different failure fails the case.
    pub answer: Option<String>,
    /// Whether the seeds were too few to expect the bug in even one of them.
    pub has_too_few_seeds: bool,
    /// Whether that is because the guard's seeds no longer run as recorded.
    pub is_disarmed: bool,
    /// Sentences about the other seeds and their results.
    pub notes: Vec<String>,
}

/// A failed run of one of a case's guards.
pub struct FailedSeed {
    pub run: PlannedRun,
    pub report: RunReport,
    pub guard: GuardKind,
    /// The name of the scenario, if that was not read from the case.
    pub scenario: Option<String>,
}

impl CaseResult {
    /// Creates a result from the saved seed alone.
    pub fn new(case: &Case, report: RunReport) -> Self {
        CaseResult {
            tally: tally(case, &report),
            report,
            failed: None,
            origin: None,
            answer: None,
            has_too_few_seeds: false,
            is_disarmed: false,
            notes: Vec::new(),
        }
    }

    /// Returns `Pass` if the verdict is the one that the case declares, even if that is a failure.
    pub fn verdict(&self) -> TestVerdict {
        self.tally.verdict(Question::AsDeclared)
    }

    /// Returns the report that the verdict is based on: that of another seed, if one has failed.
    pub fn decisive_report(&self) -> &RunReport {
        self.failed.as_ref().map_or(&self.report, |failed| &failed.report)
    }

    /// Returns the seed of the case to which a known bug has moved, if it has.
    pub fn moved_seed(&self) -> Option<u64> {
        let failed = self.failed.as_ref().filter(|failed| failed.guard == GuardKind::Case)?;
        (self.verdict() == TestVerdict::Pass).then_some(failed.run.plan.seed)
    }

    /// Returns further lines of output about the other seeds, or an empty string.
    pub fn other_seeds_note(&self) -> String {
        self.notes.iter().map(|note| format!("\n          {note}")).collect()
    }

    /// Completes the result of the `saved` seed with as many other seeds as `case` needs.
    pub fn verify(
        mut self,
        case: &Case,
        saved: &PlannedRun,
        budget: Budget,
        load: LoadOrigin,
    ) -> Self {
        // The saved seed settles the matter if it has the expected bug.
        let expect = &case.scenario.expect;
        let has_saved_failed = self.report.verdict.has_new_violation();
        if expect.must_fail && has_bug(case, &self.report) {
            if self.tally.not_reproduced > 0 {
                self.notes
                    .push("some of the expected failures still occur, but not all".to_owned());
            }
            if has_saved_failed && self.tally.nondeterministic == 0 {
                return self.fail_differently(saved, "this bug still occurs".to_owned());
            }
            return self;
        }

        // Other seeds also add nothing if a fixed bug is back, or if the run is nondeterministic. A
        // case that names no bug only needs its origin, and only if its own run has deviated.
        let is_open = match self.verdict() {
            TestVerdict::Pass | TestVerdict::Untested => !expect.must_fail,
            TestVerdict::Fail => !is_regression(case, &self.report),
            verdict => matches!(verdict, TestVerdict::NoRepro | TestVerdict::Inconclusive),
        };
        let deviation = deviation(case, GuardKind::Case, saved, &self.report);
        let needs_others =
            !expect.signatures.is_empty() || case.origin.is_some() && deviation.is_some();
        if !is_open || !needs_others {
            return self;
        }

        let mut search = Search::new(case, saved, budget);
        search.run(load, deviation.is_none());
        if let Some(found) = search.with_bug {
            return self.report_moved_bug(case, saved, found, search.different);
        }

        // No seed has the bug. But the seeds that a different failure ends early may be exactly those
        // with the bug, as when it follows from that failure. The rest then pass in any case.
        if has_saved_failed || search.different.is_some() {
            let has_saved_ended_early = has_saved_failed && !self.report.has_reached_end;
            let answer = if has_saved_ended_early || search.has_ended_early || search.passed == 0 {
                "this bug did not occur, but a different failure may hide it".to_owned()
            } else {
                search.describe()
            };
            self.failed = search.different.filter(|_| !has_saved_failed);
            return self.fail_differently(saved, answer);
        }

        self.conclude_without_failure(search, deviation);
        self.note_known_failures()
    }

    /// Decides on a case in which no seed has failed. `deviation` is that of the saved seed.
    fn conclude_without_failure(&mut self, mut search: Search, deviation: Option<String>) {
        // Other seeds can stand in for one whose fault has missed, but not for one that has run into
        // a limit, for example.
        if let Verdict::Inconclusive(reason) = &self.report.verdict
            && reason.cause != InconclusiveCause::MissedStep
        {
            self.notes
                .push(format!("no seed has this bug, but the saved one is inconclusive: {reason}"));
            return;
        }

        let Search { case, saved, passed, .. } = search;
        let must_fail = case.scenario.expect.must_fail;
        self.tally = Tally { runs: 1, tolerated: self.tally.tolerated, ..Tally::default() };
        self.origin = Some(guard::find_origin(case, saved).unwrap_or_else(|default| default));
        self.notes.append(&mut search.notes);

        // Without a seed that has run as recorded, there is no evidence at all. The saved seed alone
        // is enough only for a regression test without a guard.
        if passed == 0 && (deviation.is_some() || must_fail || case.has_guard()) {
            self.tally.inconclusive = 1;
            self.notes.push(match deviation {
                Some(deviation) => {
                    format!(
                        "this case no longer fails, but no seed runs it as recorded: {deviation}"
                    )
                }
                None => "the saved seed passes, but no other runs as recorded".to_owned(),
            });
            return;
        }

        self.has_too_few_seeds = case.has_guard() && search.expected_tenths() < Some(10);
        self.tally.unmet = u64::from(self.has_too_few_seeds);
        self.tally.not_reproduced = u64::from(must_fail && !self.has_too_few_seeds);
        self.notes.push(search.describe());
        if let Some(deviation) = search.deviation.filter(|_| self.has_too_few_seeds) {
            self.is_disarmed = search.measured_passes == 0;
            self.notes.push(format!("a seed of its guard doesn't count, because {deviation}"));
        }
    }

    /// Names the known failures of the saved seed, because they may be other symptoms of the bug.
    fn note_known_failures(mut self) -> Self {
        let mut remaining = BTreeSet::new();
        for violation in self.report.verdict.violations() {
            if let Status::Known(name) = &violation.status {
                remaining.insert(format!(
                    "{} remains, as the known failure `{name}`",
                    violation.label()
                ));
            }
        }
        self.notes.extend(remaining);
        self
    }

    /// Completes the result of a case whose bug was `found` with another seed than the saved one.
    /// `different` is an earlier seed with a different failure.
    fn report_moved_bug(
        mut self,
        case: &Case,
        saved: &PlannedRun,
        found: FailedSeed,
        different: Option<FailedSeed>,
    ) -> Self {
        let answer = format!("this bug still occurs with {}", found.name());

        // The bug is still there, but that doesn't account for the saved seed's failure.
        if case.scenario.expect.must_fail && self.report.verdict.has_new_violation() {
            return self.fail_differently(saved, answer);
        }

        self.tally = tally(case, &found.report);
        let note = format!("the saved seed doesn't have this bug, but {}", found.describe());
        self.failed = Some(found);
        if case.scenario.expect.must_fail && self.tally.failed > 0 {
            return self.fail_differently(saved, answer);
        }

        self.notes.push(note);
        if let Some(different) = different {
            self.notes.push(format!("{}, which the case doesn't list", different.describe()));
        }
        self
    }

    /// Fails the case because of a failure that it is not about, in the [failed](Self::failed) seed
    /// or else in the saved one. The `answer` says what became of the case's own bug.
    fn fail_differently(mut self, saved: &PlannedRun, answer: String) -> Self {
        let (seed, report) = match &self.failed {
            Some(failed) => (failed.name(), &failed.report),
            None => (format!("seed {}", saved.plan.seed), &self.report),
        };
        let labels: BTreeSet<String> =
            report.verdict.new_violations().map(Violation::label).collect();
        let labels = Vec::from_iter(labels).join(", ");

        self.notes.push(format!("{seed} has a different failure: {labels}"));
        self.answer = Some(answer);
        self.tally.failed = 1;
        self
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

/// A search for a case's bug among the seeds of its guards.
struct Search<'a> {
    case: &'a Case,
    saved: &'a PlannedRun,
    budget: Budget,
    /// The cost of the seeds so far, in events.
    spent: u64,
    /// The number of seeds that have passed and run as recorded.
    passed: u64,
    /// The part of `passed` that comes from the guard with the measured rate.
    measured_passes: u64,
    /// The reason why the first seed that has passed otherwise than recorded doesn't count.
    deviation: Option<String>,
    /// A phrase for the passes of each guard, such as "12 seeds of the full run".
    phrases: Vec<String>,
    /// A seed with the case's bug, and if possible without any other.
    with_bug: Option<FailedSeed>,
    /// The first seed that has only a different failure.
    different: Option<FailedSeed>,
    /// Whether a different failure has ended a seed before its last check.
    has_ended_early: bool,
    notes: Vec<String>,
}

impl<'a> Search<'a> {
    fn new(case: &'a Case, saved: &'a PlannedRun, budget: Budget) -> Self {
        Search {
            case,
            saved,
            budget,
            spent: 0,
            passed: 0,
            measured_passes: 0,
            deviation: None,
            phrases: Vec::new(),
            with_bug: None,
            different: None,
            has_ended_early: false,
            notes: Vec::new(),
        }
    }

    /// Runs the guard with the measured rate, and then the others unless that was enough.
    fn run(&mut self, load: LoadOrigin, does_saved_seed_count: bool) {
        let rate = self.case.failure_rate.as_ref().filter(|rate| rate.failed > 0);
        let measured = rate.map(FailureRate::guard);

        if let Some(rate) = rate
            && let Some(guard) = self.guard(rate.guard(), load, false)
        {
            let wanted = EXPECTED_FAILURES.saturating_mul(rate.seeds).div_ceil(rate.failed);
            self.measured_passes = self.run_guard(&guard, wanted, self.budget.events);

            // A rate that rests on a few failures may be far too high, but a server has to live with it.
            let is_reliable = rate.failed >= EXPECTED_FAILURES || self.budget.is_server;
            if is_reliable && self.measured_passes == wanted {
                return;
            }
        }

        // The other guards have no measured failure rate, so each gets a share of the budget. The
        // origin gets most, because only it is known to have found the bug with a fresh seed.
        for kind in GuardKind::ALL.into_iter().filter(|kind| Some(*kind) != measured) {
            if self.with_bug.is_some() || self.spent >= self.budget.events && self.passed > 0 {
                return;
            }
            let has_evidence = does_saved_seed_count || self.passed > 0 || self.different.is_some();
            let is_last_resort = !has_evidence && !self.case.scenario.expect.must_fail;
            if let Some(guard) = self.guard(kind, load, is_last_resort) {
                let (wanted, share) = match kind {
                    GuardKind::Origin => (u64::MAX, 2),
                    GuardKind::Case | GuardKind::FullRun => (100, 16),
                };
                self.run_guard(&guard, wanted, self.budget.events.div_ceil(share));
            }
        }
    }

    /// Returns the guard of this `kind`, if there is one. As a last resort, the default scenario stands
    /// in for the origin of a regression test that can't be found.
    fn guard(&mut self, kind: GuardKind, load: LoadOrigin, is_last_resort: bool) -> Option<Guard> {
        let stored = Guard::stored(kind, self.case);
        if stored.is_some() || kind != GuardKind::Origin {
            return stored;
        }

        let origin = match guard::find_origin(self.case, self.saved) {
            Ok(origin) => origin,
            Err(default) => {
                let name = self.case.origin.as_ref().map(|origin| &origin.scenario);
                self.notes.push(format!(
                    "cannot find its origin `{}` (a case can name the file in `origin.scenario`)",
                    name.unwrap_or(&self.case.scenario.name)
                ));
                is_last_resort.then_some(default)?
            }
        };
        let loaded = Guard::load(origin, self.case, load);
        loaded.map_err(|error| self.notes.push(format!("cannot run its origin: {error}"))).ok()
    }

    /// Runs seeds of `guard` until one has the bug, `wanted` of them have passed, or they have cost
    /// `max_events`. Returns the number that have passed and run as recorded.
    fn run_guard(&mut self, guard: &Guard, wanted: u64, max_events: u64) -> u64 {
        /// The most seeds to try for each one that is wanted, since some don't run as recorded.
        const MAX_ATTEMPTS: u64 = 4;

        let end = self.spent.saturating_add(max_events);
        let name = guard.named.as_ref().map(|origin| &origin.scenario);
        let mut passed = 0;
        for nth in 1..=wanted.saturating_mul(MAX_ATTEMPTS) {
            if passed == wanted || self.spent >= end {
                break;
            }
            let (run, report) = guard.run(self.saved, nth);
            self.spent += self.budget.cost(&report);

            let is_new = report.verdict.has_new_violation();
            let has_bug = has_bug(self.case, &report);
            if !is_new && !has_bug {
                let deviation = deviation(self.case, guard.kind, &run, &report);
                passed += u64::from(deviation.is_none());
                if self.case.failure_rate.as_ref().is_some_and(|rate| rate.guard() == guard.kind) {
                    self.deviation = self.deviation.take().or(deviation);
                }
                continue;
            }

            let failed = FailedSeed { run, report, guard: guard.kind, scenario: name.cloned() };
            if is_regression(self.case, &failed.report) || !is_new {
                self.with_bug = Some(failed);
                break;
            } else if has_bug {
                self.with_bug.get_or_insert(failed);
            } else {
                self.has_ended_early |= !failed.report.has_reached_end;
                self.different.get_or_insert(failed);
            }
        }

        if passed > 0 {
            let seeds = if passed == 1 { "seed" } else { "seeds" };
            self.phrases.push(format!("{passed} other {seeds}{}", of_guard(guard.kind, name)));
        }
        self.passed += passed;
        passed
    }

    /// Returns the number of failures that the bug would have caused in the seeds that have passed, in
    /// tenths. Returns `None` if the bug's rate is unknown.
    fn expected_tenths(&self) -> Option<u128> {
        let rate = self.case.failure_rate.as_ref().filter(|rate| rate.failed > 0)?;
        let tenths = 10 * u128::from(self.measured_passes) * u128::from(rate.failed);
        Some(tenths / u128::from(rate.seeds))
    }

    /// Describes the passing seeds, and the number of failures that the bug would have caused.
    fn describe(&self) -> String {
        let seeds = match &self.phrases[..] {
            [] => "the saved seed".to_owned(),
            phrases => phrases.join(" and "),
        };
        let worth = match self.expected_tenths() {
            Some(tenths) => {
                format!("it would have caused {}.{} failures", tenths / 10, tenths % 10)
            }
            None => "it isn't known to fail any of them".to_owned(),
        };
        match self.case.scenario.expect.signatures.is_empty() {
            true => format!("the saved seed doesn't run as recorded, but {seeds} passed"),
            false => format!("this bug did not occur in {seeds}; {worth}"),
        }
    }
}

impl FailedSeed {
    /// Returns the seed and its guard, as in "seed 7 of the full run".
    fn name(&self) -> String {
        format!("seed {}{}", self.run.plan.seed, of_guard(self.guard, self.scenario.as_ref()))
    }

    fn describe(&self) -> String {
        let signature = self.report.verdict.signature().expect("the seed has failed");
        format!("{} fails with {signature}", self.name())
    }
}

/// Returns the words that follow "seed" to say which guard it belongs to, unless that is the case.
fn of_guard(kind: GuardKind, scenario: Option<&String>) -> String {
    match (kind, scenario) {
        (GuardKind::Case, _) => String::new(),
        (_, Some(name)) => format!(" of `{name}`"),
        (_, None) => format!(" of {kind}"),
    }
}

/// Returns `true` if a case that must pass has its old bug again. If it names none, any new failure
/// counts.
fn is_regression(case: &Case, report: &RunReport) -> bool {
    let expect = &case.scenario.expect;
    if expect.signatures.is_empty() {
        return report.verdict.has_new_violation();
    }
    !expect.must_fail && has_bug(case, report)
}

/// Compares a run with its case. A run can have several violations, so each expected signature must
/// match one of them, and all of the others must be known failures.
pub fn tally(case: &Case, report: &RunReport) -> Tally {
    let mut tally = Tally::of(&report.verdict);
    for requirement in case.unmet_requirements(&report.evidence()) {
        // A failure may end the run before it reaches what a passing run must reach.
        if report.verdict == Verdict::Pass || matches!(requirement, Requirement::Failure(_)) {
            requirement.count_as_unmet(&mut tally);
        }
    }
    tally
}

/// Returns the coverage points and checks that the case requires but its run did not reach. The
/// names are in the form that `squall explain` accepts.
pub fn unreached_requirements(case: &Case, report: &RunReport) -> Vec<String> {
    let unmet = case.unmet_requirements(&report.evidence()).into_iter();
    let names = unmet.filter_map(|requirement| match requirement {
        Requirement::Coverage(point) => Some(format!("coverage/{}", point.name())),
        Requirement::Check(check) => Some(format!("check/{check}")),
        Requirement::Failure(_) | Requirement::TimedRecovery => None,
    });
    names.collect()
}

/// Returns the reason why a run of a `guard` without the case's failure is no evidence of a fix, or
/// `None` if it has run as recorded.
fn deviation(
    case: &Case,
    guard: GuardKind,
    run: &PlannedRun,
    report: &RunReport,
) -> Option<String> {
    if let Verdict::Inconclusive(reason) = &report.verdict {
        return Some(reason.to_string());
    }

    // Bugs are fixed one at a time, so a run with another, known bug usually counts. It doesn't if it
    // ended before its last check. Nor does it if the known failure has the case's own signature,
    // because that may be the same bug with misleading evidence.
    for violation in report.verdict.violations() {
        let Status::Known(name) = &violation.status else {
            return Some(format!("it fails with {}", violation.signature));
        };
        if !report.has_reached_end || case.scenario.expect.is_about(&violation.signature) {
            return Some(format!("the known failure `{name}` may hide the bug"));
        }
    }

    // The remaining conditions are those of one particular plan, and an origin has many.
    if guard == GuardKind::Origin {
        return None;
    }

    let rate = case.failure_rate.as_ref().filter(|rate| rate.guard() == guard);
    let has_lost_all_faults =
        !report.missed.is_empty() && guard::effective_faults(run, report) == 0;
    if has_lost_all_faults || rate.is_some_and(|rate| guard::actions(run, report) < rate.actions) {
        return Some(match (report.missed.first(), report.missed_operations.first()) {
            (Some(fault), _) => fault.message(),
            (None, Some(operation)) => operation.message(),
            (None, None) => "the failing runs had more faults or operations".to_owned(),
        });
    }

    // A task may have failed because of the bug, so the measured runs don't justify that exemption.
    for exemption in report.exemptions().into_keys() {
        let applied = format!("the exemption `{}` applied", exemption.name());
        if exemption == Exemption::FailedTask {
            return Some(applied);
        }
        if rate.is_some_and(|rate| !rate.exemptions.contains(&exemption)) {
            return Some(
                applied + " (if the fix intends that, add it to `failure-rate.exemptions`)",
            );
        }
    }

    let unreached = unreached_requirements(case, report);
    let has_missed = guard == GuardKind::Case && !unreached.is_empty();
    has_missed.then(|| format!("it doesn't reach {}", unreached.join(", ")))
}

#[cfg(test)]
mod tests {
    use squall_trace::{AppliedExemption, Signature};

    use super::*;

    fn verify(result: CaseResult, case: &Case, saved: &PlannedRun) -> CaseResult {
        result.verify(case, saved, Budget::new(saved, Some(50_000)), &|_| Err(String::new()))
    }

    #[test]
    fn bug_in_another_seed_does_not_exempt_a_new_failure_of_the_saved_one() {
        let text = "squall-case = '1.2'\ntitle = 'x'\nseed = 1\nlimits.duration = '200ms'\n\
            inject-bug = 'lost-writes'\nexpect = { verdict = 'fail', signatures = ['linearizable/*'] }";
        let case = squall_scenario::parse_case("x.case.toml", text, &[]).unwrap();
        let saved = PlannedRun::new(&crate::demo::sut(), &case.scenario, 1, &[]);

        let crash = Verdict::Fail(vec![Violation::new(Signature::new("sut", "halt"), "")]);
        for (verdict, expected) in [
            (Verdict::Pass, TestVerdict::Pass),
            (Verdict::inconclusive(InconclusiveCause::RunLimit, ""), TestVerdict::Pass),
            (crash, TestVerdict::Fail),
        ] {
            let report = RunReport { verdict, ..saved.clone().run_to_verdict() };
            let result = CaseResult::new(&case, report);
            assert_eq!(verify(result, &case, &saved).verdict(), expected);
        }
    }

    #[test]
    fn saved_seed_alone_does_not_show_that_a_bug_is_gone() {
        // The fault waits for a crash that never comes, so no other seed runs as recorded.
        let text = "squall-case = '1.2'\ntitle = 'x'\nseed = 1\nlimits.duration = '100ms'\n\
            cluster = { nodes = 1, clients = 1 }\nexpect = { verdict = 'fail', signatures = ['sut/*'] }\n\
            failure-rate = { failed = 1, seeds = 1 }\n[[fault]]\n\
            pause = { when = { event = 'k:node.crash' }, node = 'n1', for = '1ms' }";
        let case = squall_scenario::parse_case("x.case.toml", text, &[]).unwrap();
        let saved = PlannedRun::new(&crate::demo::sut(), &case.scenario, 1, &[]);

        let report = RunReport {
            verdict: Verdict::Pass,
            missed: Vec::new(),
            ..saved.clone().run_to_verdict()
        };
        let result = CaseResult::new(&case, report);
        let result = verify(result, &case, &saved);
        assert_eq!(result.verdict(), TestVerdict::Inconclusive);
        assert!(result.notes.concat().contains("no other runs as recorded"), "{:?}", result.notes);
    }

    #[test]
    fn run_with_a_known_failure_counts_unless_that_may_hide_the_bug() {
        let text = "squall-case = '1.2'\ntitle = 'x'\nseed = 1\nlimits.duration = '100ms'\n\
            expect = { verdict = 'fail', signatures = ['sut/panic'] }";
        let case = squall_scenario::parse_case("x.case.toml", text, &[]).unwrap();
        let mut run = PlannedRun::new(&crate::demo::sut(), &case.scenario, 1, &[]);
        let mut report = run.run_to_verdict();

        for (kind, has_reached_end, counts) in
            [("halt", true, true), ("halt", false, false), ("panic", true, false)]
        {
            let mut violation = Violation::new(Signature::new("sut", kind), "");
            violation.status = Status::Known("other".to_owned());
            report.verdict = Verdict::Fail(vec![violation]);
            report.has_reached_end = has_reached_end;
            assert_eq!(
                deviation(&case, GuardKind::Case, &run, &report).is_none(),
                counts,
                "{kind}, {has_reached_end}"
            );
        }
    }

    #[test]
    fn failed_task_or_new_exemption_is_no_evidence_of_a_fix() {
        let text = "squall-case = '1.2'\ntitle = 'x'\nseed = 1\nlimits.duration = '100ms'\n\
            cluster = { nodes = 1, clients = 1 }\nexpect = { verdict = 'fail', signatures = ['sut/*'] }\n\
            failure-rate = { failed = 1, seeds = 1, exemptions = ['slow-stop', 'failed-task'] }";
        let case = squall_scenario::parse_case("x.case.toml", text, &[]).unwrap();
        let mut run = PlannedRun::new(&crate::demo::sut(), &case.scenario, 1, &[]);
        let mut report = run.run_to_verdict();

        for (exemption, counts) in [
            (Exemption::SlowStop, true),
            (Exemption::DeclaredExit, false),
            (Exemption::FailedTask, false),
        ] {
            report.applied_exemptions = vec![AppliedExemption::new(exemption, [], "")];
            assert_eq!(
                deviation(&case, GuardKind::Case, &run, &report).is_none(),
                counts,
                "{exemption:?}"
            );
        }
    }
}
