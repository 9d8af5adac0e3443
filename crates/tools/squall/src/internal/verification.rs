//! Verification of a case, which `corpus`, `replay` and the test harness share.
//!
//! Any change to a system can change the schedule of a run, so a case's saved seed may pass although
//! its bug is still there. Verification therefore has up to three steps:
//!
//! 1. The saved seed runs.
//! 2. If it doesn't have the case's bug, other seeds run. The failure rate that was
//!    measured while the bug was present determines how many.
//! 3. If no seed of a regression test has run as recorded, a few seeds of its origin run
//!    instead.
//!
//! A young system has several bugs at once, so any of these runs may fail in a different way. That
//! fails the case too, but the result first says what became of the case's own bug.
//!
//! None of this shows that a bug is fixed, because a shrunk case's fault may now strike something
//! else. That takes a sweep of the origin.

use std::collections::BTreeSet;

use squall_scenario::{Case, CaseOrigin, Expectation, FailureRate, Requirement, Scenario};
use squall_simulator::{RunReport, shrink};
use squall_trace::text::{format_overrides, shell_quote};
use squall_trace::{
    CheckId, Exemption, InconclusiveCause, Question, Status, Tally, TestVerdict, Verdict, Violation,
};

use crate::internal::lookup::ScenarioFile;
use crate::internal::planned_run::PlannedRun;

/// The number of other seeds that should fail if the bug is as likely as it was.
const EXPECTED_FAILURES: u64 = 5;

/// The most seeds in a [`sample`] of a case.
const MAX_SAMPLE_SEEDS: u64 = 100;

/// The number of events after which a [`sample`] of long runs ends early.
const MAX_SAMPLE_EVENTS: u64 = 500_000;

/// The most seeds in a [`sample`] of a case's origin.
const ORIGIN_SEEDS: u64 = 20;

/// The scenario that stands in for an origin that can't be found.
const DEFAULT_ORIGIN: &str = "swarm";

/// The result of verifying a case.
pub struct CaseResult {
    /// The results of the seeds that decide the case.
    pub tally: Tally,
    /// The report of the saved seed.
    pub report: RunReport,
    /// The run of another seed that has failed.
    pub failed: Option<FailedSeed>,
    /// The scenario to sweep, with all its overrides, if no seed of the case has failed.
    pub origin: Option<CaseOrigin>,
    /// A sentence that says whether the case's bug remains, if a different failure fails the case.
    pub answer: Option<String>,
    /// Sentences that say which other seeds have run, and why.
    pub notes: Vec<String>,
}

/// A failed run of a case or of its origin.
pub struct FailedSeed {
    pub run: PlannedRun,
    pub report: RunReport,
}

impl CaseResult {
    /// Creates a result from the saved seed alone.
    pub fn new(case: &Case, report: RunReport) -> Self {
        let tally = tally(case, &report);
        CaseResult { tally, report, failed: None, origin: None, answer: None, notes: Vec::new() }
    }

    /// Returns `Pass` if the verdict is the one that the case declares, even if that is a failure.
    pub fn verdict(&self) -> TestVerdict {
        self.tally.verdict(Question::AsDeclared)
    }

    /// Returns the report that the verdict is based on: that of another seed, if one has failed.
    pub fn decisive_report(&self) -> &RunReport {
        self.failed.as_ref().map_or(&self.report, |failed| &failed.report)
    }

    /// Returns the seed to which a known bug has moved, if it has.
    pub fn moved_seed(&self) -> Option<u64> {
        let failed = self.failed.as_ref().filter(|_| self.verdict() == TestVerdict::Pass)?;
        Some(failed.run.plan.seed)
    }

    /// Returns further lines of output about the other seeds, or an empty string.
    pub fn other_seeds_note(&self) -> String {
        self.notes.iter().map(|note| format!("\n          {note}")).collect()
    }

    /// Completes the result of the `saved` seed with as many other seeds as `case` needs. `load`
    /// reads the scenario of an origin.
    pub fn verify(
        mut self,
        case: &Case,
        saved: &PlannedRun,
        load: &dyn Fn(&CaseOrigin) -> Result<Scenario, String>,
    ) -> Self {
        // The saved seed settles the matter if it has the expected bug.
        let expect = &case.scenario.expect;
        let must_pass = !expect.must_fail;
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

        // Other seeds also add nothing if a fixed bug is back, if the run is nondeterministic, or
        // if the case names no bug.
        let is_open = match self.verdict() {
            TestVerdict::Pass | TestVerdict::Untested => must_pass,
            TestVerdict::Fail => !is_regression(case, &self.report),
            verdict => matches!(verdict, TestVerdict::NoRepro | TestVerdict::Inconclusive),
        };
        let is_handwritten = case.origin.is_none() && expect.signatures.is_empty();
        if !is_open || is_handwritten {
            return self;
        }

        // Look for the bug with other seeds. A regression test without a rate may be a long run
        // that only one seed ever failed, so it needs others only if that seed has deviated.
        let deviation = deviation(case, &self.report);
        let seeds = match case.failure_rate {
            Some(FailureRate { failed, seeds, .. }) => {
                EXPECTED_FAILURES.saturating_mul(seeds).div_ceil(failed.max(1))
            }
            None if !must_pass => MAX_SAMPLE_SEEDS,
            None if deviation.is_some() => EXPECTED_FAILURES,
            None => return self.note_known_failures(),
        };
        let others = OtherSeeds::run(case, saved, seeds);
        if let Some(found) = others.with_bug {
            return self.report_moved_bug(case, saved, found, others.different);
        }

        // No seed has the bug. Only the passes count toward a fix, because a different failure may
        // have come before the bug, or may be another symptom of it.
        let passed = u64::from(deviation.is_none()) + others.passed;
        if has_saved_failed || others.different.is_some() {
            self.failed = others.different.filter(|_| !has_saved_failed);

            // The seeds that end early may be exactly those with the bug, as when it follows from the
            // other failure. The remaining seeds then pass whether it is fixed or not.
            let has_saved_ended_early = has_saved_failed && !self.report.has_reached_end;
            let answer = if has_saved_ended_early || others.has_one_ended_early {
                "this bug did not occur, but a different failure may hide it".to_owned()
            } else if others.passed == 0 {
                "this bug did not occur, but no other seed has passed, so it may be hidden"
                    .to_owned()
            } else {
                format!("this bug no longer occurs in {}", count_seeds(passed))
            };
            return self.fail_differently(saved, answer);
        }

        self.conclude_without_failure(case, saved, others.passed, load);
        self.note_known_failures()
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

    /// Decides on a case in which no seed has failed, which only means something if they have run as
    /// recorded. `other_passes` counts the seeds that have, besides the saved one.
    fn conclude_without_failure(
        &mut self,
        case: &Case,
        saved: &PlannedRun,
        other_passes: u64,
        load: &dyn Fn(&CaseOrigin) -> Result<Scenario, String>,
    ) {
        // Other seeds can stand in for one whose fault has missed, but not for one that has run into
        // a limit, for example.
        if let Verdict::Inconclusive(reason) = &self.report.verdict
            && reason.cause != InconclusiveCause::MissedStep
        {
            self.notes
                .push(format!("no seed has this bug, but the saved one is inconclusive: {reason}"));
            return;
        }

        let must_pass = !case.scenario.expect.must_fail;
        let deviation = deviation(case, &self.report);
        let passed = u64::from(deviation.is_none()) + other_passes;
        let origin = self.find_origin(case, saved);

        // From here on, only the seeds that have run as recorded count. Without any, the case is
        // inconclusive.
        self.tally = Tally { runs: passed, tolerated: self.tally.tolerated, ..Tally::default() };
        if let (0, Some(deviation)) = (passed, deviation) {
            self.tally.inconclusive = 1;
            self.notes.push(format!(
                "this case no longer fails, but no seed runs it as recorded: {deviation}"
            ));
            if must_pass {
                match load(&origin) {
                    Ok(scenario) => self.run_origin(case, saved, &origin, &scenario),
                    Err(_) if !ScenarioFile::is_valid(&origin.scenario) => {
                        let name = &origin.scenario;
                        self.notes.push(format!("cannot run its origin: `{name}` is invalid"));
                    }
                    Err(error) => self.notes.push(format!("cannot run its origin: {error}")),
                }
            }
        } else if other_passes == 0 && !must_pass {
            self.tally.inconclusive = 1;
            self.notes.push("the saved seed passes, but no other runs as recorded".to_owned());
        } else {
            self.tally.not_reproduced = u64::from(!must_pass);
            self.notes.push(format!("this bug no longer occurs in {}", count_seeds(passed)));
        }

        self.origin = Some(origin);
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
        let seed = found.run.plan.seed;
        let answer = format!("this bug still occurs with seed {seed}");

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
            Some(failed) => (failed.run.plan.seed, &failed.report),
            None => (saved.plan.seed, &self.report),
        };
        let labels: BTreeSet<String> =
            report.verdict.new_violations().map(Violation::label).collect();
        let labels = Vec::from_iter(labels).join(", ");

        self.notes.push(format!("seed {seed} has a different failure: {labels}"));
        self.answer = Some(answer);
        self.tally.failed = 1;
        self
    }

    /// Runs a few seeds of `scenario`, the origin of a regression test, in place of the test.
    fn run_origin(
        &mut self,
        case: &Case,
        saved: &PlannedRun,
        origin: &CaseOrigin,
        scenario: &Scenario,
    ) {
        let ran = format!("ran `{}` instead", origin.scenario);

        // The origin may still expect the failure that the test guards against.
        let scenario = &Scenario { expect: Expectation::default(), ..scenario.clone() };

        let mut passed = 0;
        for (run, report) in sample(saved, scenario, &origin.overrides, ORIGIN_SEEDS) {
            if report.verdict.has_new_violation() {
                let failed = FailedSeed { run, report };
                self.notes.push(format!("{ran}: {}", failed.describe()));
                self.tally.failed = 1;
                self.failed = Some(failed);
                return;
            }
            let is_conclusive = !matches!(report.verdict, Verdict::Inconclusive(_))
                && obstructing_known_failure(&case.scenario.expect, &report).is_none();
            passed += u64::from(is_conclusive);
        }

        self.notes.push(format!("{ran}: {} passed", count_seeds(passed)));
        self.tally.runs = passed;
        self.tally.inconclusive = u64::from(passed == 0);
    }

    /// Returns the origin of a case, with overrides for the case's theme, injected bug and system.
    fn find_origin(&mut self, case: &Case, saved: &PlannedRun) -> CaseOrigin {
        let Scenario { name, theme, injected_bug, sut, .. } = &case.scenario;
        let mut origin = case.origin.clone().unwrap_or_else(|| CaseOrigin::new(name, &[]));

        // A server's basic test has no file, and is named after its theme.
        let is_basic_test = theme.as_ref() == Some(&origin.scenario)
            && sut.as_ref().is_some_and(|sut| sut.starts_with("server:"));
        if ScenarioFile::find(&origin.scenario).is_ok() {
            origin.overrides.extend(theme.clone().map(|theme| ("theme".to_owned(), theme)));
        } else if !is_basic_test {
            let missing = std::mem::replace(&mut origin.scenario, DEFAULT_ORIGIN.to_owned());
            self.notes.push(format!(
                "cannot find its origin `{missing}`, so `{DEFAULT_ORIGIN}` stands in for it (a case \
                 can name the file in `origin.scenario`)"
            ));
        }

        origin.overrides.extend(CaseOrigin::new(name, &saved.overrides).overrides);
        origin.overrides.extend(injected_bug.clone().map(|bug| ("inject-bug".to_owned(), bug)));
        let sut = sut.as_deref().unwrap_or(saved.sut.name());
        origin.overrides.push(("sut".to_owned(), sut.to_owned()));
        origin
    }

    /// Returns the command that sweeps the case's origin, if no seed of the case has failed.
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

/// The results of the seeds that follow a case's saved one.
#[derive(Default)]
struct OtherSeeds {
    /// The number of seeds that have passed and run as recorded.
    passed: u64,
    /// A seed with the case's bug, and if possible without any other.
    with_bug: Option<FailedSeed>,
    /// The first seed that has only a different failure.
    different: Option<FailedSeed>,
    /// Whether a different failure has ended a seed before its last check.
    has_one_ended_early: bool,
}

impl OtherSeeds {
    /// Runs up to `seeds` seeds of `case`, until one has its bug.
    fn run(case: &Case, saved: &PlannedRun, seeds: u64) -> Self {
        let mut others = OtherSeeds::default();
        for (run, report) in sample(saved, &patient_scenario(case), &saved.overrides, seeds) {
            let is_new = report.verdict.has_new_violation();
            let has_bug = has_bug(case, &report);
            if is_regression(case, &report) || has_bug && !is_new {
                others.with_bug = Some(FailedSeed { run, report });
                break;
            } else if has_bug {
                others.with_bug.get_or_insert(FailedSeed { run, report });
            } else if is_new {
                others.has_one_ended_early |= !report.has_reached_end;
                others.different.get_or_insert(FailedSeed { run, report });
            } else if deviation(case, &report).is_none() {
                others.passed += 1;
            }
        }
        others
    }
}

impl FailedSeed {
    fn describe(&self) -> String {
        let signature = self.report.verdict.signature().expect("the seed has failed");
        format!("seed {} fails with {signature}", self.run.plan.seed)
    }
}

fn count_seeds(count: u64) -> String {
    if count == 1 { "1 seed".to_owned() } else { format!("{count} seeds") }
}

/// Returns `true` if a run has a failure that `case` expects, or had before its fix.
pub fn has_bug(case: &Case, report: &RunReport) -> bool {
    report.verdict.violations().iter().any(|found| {
        found.status.known_as().is_none() && case.scenario.expect.is_about(&found.signature)
    })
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
pub fn unreached_guards(case: &Case, report: &RunReport) -> Vec<String> {
    let unmet = case.unmet_requirements(&report.evidence()).into_iter();
    let names = unmet.filter_map(|requirement| match requirement {
        Requirement::Coverage(point) => Some(format!("coverage/{}", point.name())),
        Requirement::Check(check) => Some(format!("check/{check}")),
        Requirement::Failure(_) | Requirement::TimedRecovery => None,
    });
    names.collect()
}

/// Returns the reason why a run without the case's failure is no evidence of a fix, or `None` if it
/// has run as recorded.
fn deviation(case: &Case, report: &RunReport) -> Option<String> {
    if let Verdict::Inconclusive(reason) = &report.verdict {
        return Some(reason.to_string());
    }

    if let Some(violation) = report.verdict.new_violations().next() {
        return Some(format!("it fails with {}", violation.signature));
    }

    if let Some(name) = obstructing_known_failure(&case.scenario.expect, report) {
        return Some(format!("the known failure `{name}` may hide the bug"));
    }

    let rate = case.failure_rate.as_ref();
    let has_lost_all_faults = !report.missed.is_empty() && effective_faults(case, report) == 0;
    if has_lost_all_faults || rate.is_some_and(|rate| actions(case, report) < rate.actions) {
        return Some(match (report.missed.first(), report.missed_operations.first()) {
            (Some(fault), _) => fault.message(),
            (None, Some(operation)) => operation.message(),
            (None, None) => "the failing runs had more faults or operations".to_owned(),
        });
    }

    // A task may have failed because of the bug, so the failing runs don't justify that exemption.
    for exemption in report.exemptions().into_keys() {
        let is_new = rate.is_some_and(|rate| !rate.exemptions.contains(&exemption));
        if is_new || exemption == Exemption::FailedTask {
            return Some(format!("the exemption `{}` applied", exemption.name()));
        }
    }

    let unreached = unreached_guards(case, report);
    (!unreached.is_empty()).then(|| format!("it doesn't reach {}", unreached.join(", ")))
}

/// Returns the name of a known failure that may have kept a run from showing the bug in `expect`.
///
/// Bugs are fixed one at a time, so a run with another, known bug usually counts toward a fix. It
/// doesn't if it ended before its last check. Nor does it if the known failure has the case's own
/// signature, because that may be the same bug with misleading evidence.
fn obstructing_known_failure<'a>(expect: &Expectation, report: &'a RunReport) -> Option<&'a str> {
    for violation in report.verdict.violations() {
        if let Status::Known(name) = &violation.status
            && (!report.has_reached_end || expect.is_about(&violation.signature))
        {
            return Some(name);
        }
    }
    None
}

/// Returns the number of faults that have started, and are not known to have had no effect.
fn effective_faults(case: &Case, report: &RunReport) -> u64 {
    if !case.scenario.swarm.is_empty() {
        return report.counters.faults;
    }

    let planned = squall_simulator::build_plan(&case.scenario, case.seed).faults.len();
    let missed = report.missed.iter().filter(|fault| !fault.partial).count();
    report.counters.faults.min(planned.saturating_sub(missed) as u64)
}

/// Returns the number of faults and scripted operations that have taken effect in a run of `case`.
fn actions(case: &Case, report: &RunReport) -> u64 {
    let operations =
        case.scenario.workload.script.len().saturating_sub(report.missed_operations.len());
    effective_faults(case, report) + operations as u64
}

/// Measures how many other seeds have the failure that `case` expects, or had before its fix.
///
/// `keep_going` lets the caller bound the cost. Before each other seed, it receives the total number of
/// events that the earlier seeds have simulated. If it returns `false`, the measurement stops.
///
/// Returns `None` if no other seed was run, or if no seed has the failure, not even the `saved` one.
pub fn measure(
    case: &Case,
    saved: &PlannedRun,
    keep_going: &dyn Fn(u64) -> bool,
) -> Option<FailureRate> {
    /// More failures than this would hardly improve the estimate.
    const ENOUGH_FAILURES: u64 = 10;

    if case.scenario.expect.signatures.is_empty() {
        return None;
    }

    let scenario = patient_scenario(case);
    let mut runs = sample(saved, &scenario, &saved.overrides, MAX_SAMPLE_SEEDS);

    // Run other seeds until the estimate is good enough, or a limit is reached.
    let mut failures = Vec::new();
    let mut rate = FailureRate::default();
    let mut events = 0;
    while rate.failed < ENOUGH_FAILURES
        && keep_going(events)
        && let Some((_, report)) = runs.next()
    {
        rate.seeds += 1;
        events += report.events;
        if has_bug(case, &report) {
            rate.failed += 1;
            failures.push(report);
        }
    }

    if rate.seeds == 0 {
        return None;
    }

    // Some exemptions apply to the final checks, which a run that stops at its violation skips.
    let mut complete = saved.clone();
    complete.plan.scenario.limits.stop_on_violation = false;
    failures.extend(Some(complete.run_to_verdict()).filter(|report| has_bug(case, report)));

    // Record the conditions of the failures, so that a later pass can be compared with them.
    rate.actions = failures.iter().map(|report| actions(case, report)).min()?;
    rate.exemptions = failures.iter().flat_map(|report| report.exemptions().into_keys()).collect();
    Some(rate)
}

/// Returns the scenario for a case's other seeds, with which even a correct system may miss the short
/// deadline of a shrunk stall.
fn patient_scenario(case: &Case) -> Scenario {
    let mut scenario = case.scenario.clone();
    if case.scenario.expect.check() == Some(CheckId::Liveness) {
        shrink::reset_short_deadline(&mut scenario);
    }
    scenario
}

/// Simulates `scenario` with up to `seeds` of the seeds that follow the `saved` one, within
/// [`MAX_SAMPLE_SEEDS`] and [`MAX_SAMPLE_EVENTS`].
fn sample(
    saved: &PlannedRun,
    scenario: &Scenario,
    overrides: &[(String, String)],
    seeds: u64,
) -> impl Iterator<Item = (PlannedRun, RunReport)> {
    let mut events = 0;
    (1..=seeds.min(MAX_SAMPLE_SEEDS)).map_while(move |offset| {
        if events >= MAX_SAMPLE_EVENTS {
            return None;
        }

        let seed = saved.plan.seed.wrapping_add(offset);
        let mut run = PlannedRun::new(&saved.sut, scenario, seed, overrides);
        run.plan.scenario.add_known_failures(saved.plan.scenario.known_failures.clone());
        let report = run.run_to_verdict();
        events += report.events;
        Some((run, report))
    })
}

#[cfg(test)]
mod tests {
    use squall_trace::{AppliedExemption, Signature};

    use super::*;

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
            assert_eq!(result.verify(&case, &saved, &|_| Err(String::new())).verdict(), expected);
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
        let result = result.verify(&case, &saved, &|_| Err(String::new()));
        assert_eq!(result.verdict(), TestVerdict::Inconclusive);
        assert!(result.notes.concat().contains("no other runs as recorded"), "{:?}", result.notes);
    }

    #[test]
    fn run_with_a_known_failure_counts_unless_that_may_hide_the_bug() {
        let text = "squall-case = '1.2'\ntitle = 'x'\nseed = 1\nlimits.duration = '100ms'\n\
            expect = { verdict = 'fail', signatures = ['sut/panic'] }";
        let case = squall_scenario::parse_case("x.case.toml", text, &[]).unwrap();
        let mut report =
            PlannedRun::new(&crate::demo::sut(), &case.scenario, 1, &[]).run_to_verdict();

        for (kind, has_reached_end, counts) in
            [("halt", true, true), ("halt", false, false), ("panic", true, false)]
        {
            let mut violation = Violation::new(Signature::new("sut", kind), "");
            violation.status = Status::Known("other".to_owned());
            report.verdict = Verdict::Fail(vec![violation]);
            report.has_reached_end = has_reached_end;
            assert_eq!(deviation(&case, &report).is_none(), counts, "{kind}, {has_reached_end}");
        }
    }

    #[test]
    fn failed_task_or_new_exemption_is_no_evidence_of_a_fix() {
        let text = "squall-case = '1.2'\ntitle = 'x'\nseed = 1\nlimits.duration = '100ms'\n\
            cluster = { nodes = 1, clients = 1 }\nexpect = { verdict = 'fail', signatures = ['sut/*'] }\n\
            failure-rate = { failed = 1, seeds = 1, exemptions = ['slow-stop', 'failed-task'] }";
        let case = squall_scenario::parse_case("x.case.toml", text, &[]).unwrap();
        let mut report =
            PlannedRun::new(&crate::demo::sut(), &case.scenario, 1, &[]).run_to_verdict();

        for (exemption, counts) in [
            (Exemption::SlowStop, true),
            (Exemption::DeclaredExit, false),
            (Exemption::FailedTask, false),
        ] {
            report.applied_exemptions = vec![AppliedExemption::new(exemption, [], "")];
            assert_eq!(deviation(&case, &report).is_none(), counts, "{exemption:?}");
        }
    }
}
