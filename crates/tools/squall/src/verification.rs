//! Verification of a case, which `corpus`, `replay` and the test harness share.
//!
//! Any change to a system can change the schedule of a run, so a case's saved seed may pass although
//! its bug is still there. Verification therefore has up to three steps:
//!
//! 1. The saved seed runs.
//! 2. If it doesn't have the case's bug, other seeds run. The failure rate that was
//!    measured while the bug was present determines how many.
//! 3. If no seed of a regression test has [run as recorded](deviation), a few seeds of its origin run
//!    instead.
//!
//! None of this shows that a bug is fixed, because a shrunk case's fault may now strike something
//! else. That takes a sweep of the origin.

use squall_scenario::{
    Case, CaseOrigin, ExpectedCaseVerdict, FailureRate, Requirement, Scenario, SweepExpectation,
};
use squall_simulator::{RunReport, shrink};
use squall_trace::text::{format_overrides, shell_quote};
use squall_trace::{CheckId, Exemption, Status, UnknownCause, Verdict};

use crate::lookup::ScenarioFile;
use crate::planned_run::PlannedRun;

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

/// The result of comparing a case's actual verdict with its expected verdict.
///
/// The variants are in increasing order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CaseOutcome {
    /// The verdict is the expected one. An expected failure may have moved to another seed.
    AsExpected,
    /// The case passed, but missed a required coverage point or check, and has no origin to run.
    NotReached,
    /// The runs were inconclusive, or none of them ran as recorded.
    Unknown,
    /// The case should have failed, but it passed or failed with a different signature.
    NotReproduced,
    /// A run has a violation that the case doesn't list.
    Failed,
    /// Rerunning the case in a second process produced a different trace hash.
    #[cfg(feature = "cli")]
    Nondeterministic,
}

/// The result of verifying a case.
pub(crate) struct CaseResult {
    pub(crate) outcome: CaseOutcome,
    /// The report of the saved seed.
    pub(crate) report: RunReport,
    /// The run of another seed that has failed.
    pub(crate) failed: Option<FailedSeed>,
    /// The scenario to sweep, with all its overrides, if no seed of the case has failed.
    pub(crate) origin: Option<CaseOrigin>,
    /// Sentences that say which other seeds have run, and why.
    pub(crate) notes: Vec<String>,
}

/// A failed run of a case or of its origin.
pub(crate) struct FailedSeed {
    pub(crate) run: PlannedRun,
    pub(crate) report: RunReport,
}

impl CaseResult {
    /// Creates a result from the saved seed alone.
    pub(crate) fn new(outcome: CaseOutcome, report: RunReport) -> Self {
        CaseResult { outcome, report, failed: None, origin: None, notes: Vec::new() }
    }

    /// Completes the result of the `saved` seed with as many other seeds as `case` needs. `load`
    /// reads the scenario of an origin.
    pub(crate) fn verify(
        mut self,
        case: &Case,
        saved: &PlannedRun,
        load: &dyn Fn(&CaseOrigin) -> Result<Scenario, String>,
    ) -> Self {
        let is_open = match (self.outcome, &self.report.verdict) {
            (CaseOutcome::AsExpected | CaseOutcome::NotReached, _) => {
                !has_own_violation(&self.report)
            }
            (CaseOutcome::Unknown, Verdict::Unknown(why)) => why.cause == UnknownCause::MissedStep,
            (outcome, _) => outcome == CaseOutcome::NotReproduced,
        };
        let is_handwritten = case.origin.is_none() && case.expect.signature().is_none();
        if !is_open || is_handwritten {
            return self;
        }

        // Look for the bug with other seeds. A regression test without a rate may be a long run
        // that only one seed ever failed, so it needs others only if that seed has deviated.
        let must_pass = matches!(case.expect, ExpectedCaseVerdict::Pass { .. });
        let deviation = deviation(case, &self.report);
        let seeds = match case.failure_rate {
            Some(FailureRate { failed, seeds, .. }) => {
                EXPECTED_FAILURES.saturating_mul(seeds).div_ceil(failed.max(1))
            }
            None if !must_pass => MAX_SAMPLE_SEEDS,
            None if deviation.is_some() => EXPECTED_FAILURES,
            None => return self,
        };
        let other_passes = self.run_other_seeds(case, saved, seeds);
        let passed = u64::from(deviation.is_none()) + other_passes;
        if self.failed.is_some() || has_own_violation(&self.report) {
            return self;
        }

        // Nothing has failed, which only means something if a seed has run as recorded.
        let origin = self.find_origin(case, saved);
        if let (0, Some(deviation)) = (passed, deviation) {
            self.outcome = CaseOutcome::Unknown;
            self.notes.push(format!(
                "this case no longer fails, but no seed runs it as recorded: {deviation}"
            ));
            if must_pass {
                match load(&origin) {
                    Ok(scenario) => self.run_origin(saved, &origin, &scenario),
                    Err(error) => self.notes.push(format!("cannot run its origin: {error}")),
                }
            }
        } else if other_passes == 0 && !must_pass {
            self.outcome = CaseOutcome::Unknown;
            self.notes.push("the saved seed passes, but no other runs as recorded".to_owned());
        } else {
            self.outcome =
                if must_pass { CaseOutcome::AsExpected } else { CaseOutcome::NotReproduced };
            self.notes.push(format!("this case no longer fails: {} passed", count_seeds(passed)));
        }

        self.origin = Some(origin);
        self
    }

    /// Looks for a failure in up to `seeds` other seeds. Returns how many have passed as recorded.
    fn run_other_seeds(&mut self, case: &Case, saved: &PlannedRun, seeds: u64) -> u64 {
        let must_pass = matches!(case.expect, ExpectedCaseVerdict::Pass { .. });
        let has_saved_failed = self.report.verdict.has_new_violation();

        let mut passed = 0;
        for (run, report) in sample(saved, &patient_scenario(case), &saved.overrides, seeds) {
            let is_new = report.verdict.has_new_violation();
            if is_new && self.failed.is_none() && !has_saved_failed {
                self.outcome = CaseOutcome::Failed;
                self.failed = Some(FailedSeed { run, report });

                // A known bug may still turn up with a later seed.
                if must_pass {
                    break;
                }
            } else if !must_pass && outcome(case, &report) == CaseOutcome::AsExpected {
                let moved = FailedSeed { run, report };

                // The bug is still there, but that doesn't account for the saved seed's failure.
                if has_saved_failed {
                    self.outcome = CaseOutcome::Failed;
                    self.notes.push(format!("its own bug remains: {}", moved.describe()));
                    return passed;
                }

                self.outcome = CaseOutcome::AsExpected;
                if let Some(other) = self.failed.replace(moved) {
                    self.notes.push(format!("{}, which the case doesn't list", other.describe()));
                }
                break;
            } else if deviation(case, &report).is_none() {
                passed += 1;
            }
        }

        if let Some(failed) = &self.failed {
            self.notes.push(format!("the saved seed doesn't fail, but {}", failed.describe()));
        }
        passed
    }

    /// Runs a few seeds of `scenario`, the origin of a regression test, in place of the test.
    fn run_origin(&mut self, saved: &PlannedRun, origin: &CaseOrigin, scenario: &Scenario) {
        let ran = format!("ran `{}` instead", origin.scenario);

        // The origin may still expect the failure that the test guards against.
        let scenario = &Scenario { expect: SweepExpectation::Pass, ..scenario.clone() };

        let mut passed = 0;
        for (run, report) in sample(saved, scenario, &origin.overrides, ORIGIN_SEEDS) {
            if report.verdict.has_new_violation() {
                let failed = FailedSeed { run, report };
                self.notes.push(format!("{ran}: {}", failed.describe()));
                self.outcome = CaseOutcome::Failed;
                self.failed = Some(failed);
                return;
            }
            passed += u64::from(report.verdict == Verdict::Pass);
        }

        self.notes.push(format!("{ran}: {} passed", count_seeds(passed)));
        if passed > 0 {
            self.outcome = CaseOutcome::AsExpected;
        }
    }

    /// Returns the origin of a case, with overrides for the case's theme, injected bug and system.
    fn find_origin(&mut self, case: &Case, saved: &PlannedRun) -> CaseOrigin {
        let Scenario { name, theme, injected_bug, sut, .. } = &case.scenario;
        let mut origin = case.origin.clone().unwrap_or_else(|| CaseOrigin::new(name, &[]));

        if ScenarioFile::find(&origin.scenario).is_ok() {
            origin.overrides.extend(theme.clone().map(|theme| ("theme".to_owned(), theme)));
        } else {
            let missing = std::mem::replace(&mut origin.scenario, DEFAULT_ORIGIN.to_owned());
            self.notes.push(format!(
                "cannot find its origin `{missing}`; using `{DEFAULT_ORIGIN}` until \
                 `origin.scenario` names a file"
            ));
        }

        origin.overrides.extend(CaseOrigin::new(name, &saved.overrides).overrides);
        origin.overrides.extend(injected_bug.clone().map(|bug| ("inject-bug".to_owned(), bug)));
        let sut = sut.as_deref().unwrap_or(saved.sut.name());
        origin.overrides.push(("sut".to_owned(), sut.to_owned()));
        origin
    }

    /// Returns the command that sweeps the case's origin, if no seed of the case has failed.
    pub(crate) fn sweep_command(&self, program: &str) -> Option<String> {
        let CaseOrigin { scenario, overrides } = self.origin.as_ref()?;
        Some(format!("{program} sweep {}{}", shell_quote(scenario), format_overrides(overrides)))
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

/// Returns `true` if a run has a violation other than a known failure, which is about another bug.
fn has_own_violation(report: &RunReport) -> bool {
    report.verdict.violations().iter().any(|violation| violation.status.known_as().is_none())
}

/// Compares a run with its case. A run can have several violations, so one of them must match the
/// expected signature, and the case must list all of the others.
pub(crate) fn outcome(case: &Case, report: &RunReport) -> CaseOutcome {
    let unmet = case.unmet_requirements(&report.evidence());
    let is_missed = unmet.iter().any(|unmet| matches!(unmet, Requirement::Failure(_)));
    match report.verdict {
        Verdict::Unknown(_) => CaseOutcome::Unknown,
        _ if is_missed => CaseOutcome::NotReproduced,
        _ if report.verdict.has_new_violation() => CaseOutcome::Failed,
        Verdict::Pass if !unreached_guards(case, report).is_empty() => CaseOutcome::NotReached,
        Verdict::Pass | Verdict::Fail(_) => CaseOutcome::AsExpected,
    }
}

/// Returns the coverage points and checks that the case requires but its run did not reach. The
/// names are in the form that `squall explain` accepts.
pub(crate) fn unreached_guards(case: &Case, report: &RunReport) -> Vec<String> {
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
    if let Verdict::Unknown(reason) = &report.verdict {
        return Some(reason.to_string());
    }

    // A known failure may have ended the run, or may be the case's own bug with misleading evidence.
    for violation in report.verdict.violations() {
        if let Status::Known(name) = &violation.status {
            return Some(format!("it has the known failure `{name}`"));
        }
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
/// `keep_going` is asked before each of them.
///
/// Returns `None` if no other seed was run, or if no seed has the failure, not even the `saved` one.
#[cfg(feature = "cli")]
pub(crate) fn measure(
    case: &Case,
    saved: &PlannedRun,
    keep_going: &dyn Fn() -> bool,
) -> Option<FailureRate> {
    /// More failures than this would hardly improve the estimate.
    const ENOUGH_FAILURES: u64 = 10;

    let signature = case.expect.signature()?;
    let scenario = patient_scenario(case);
    let mut runs = sample(saved, &scenario, &saved.overrides, MAX_SAMPLE_SEEDS);
    let mut failures = Vec::new();
    let mut rate = FailureRate::default();
    while rate.failed < ENOUGH_FAILURES
        && keep_going()
        && let Some((_, report)) = runs.next()
    {
        rate.seeds += 1;
        if has_failure(&report, signature) {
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
    failures.extend(Some(complete.report()).filter(|report| has_failure(report, signature)));

    rate.actions = failures.iter().map(|report| actions(case, report)).min()?;
    rate.exemptions = failures.iter().flat_map(|report| report.exemptions().into_keys()).collect();
    Some(rate)
}

/// Returns whether any violation of a run, except known ones, is the same failure as `pattern`.
#[cfg(feature = "cli")]
pub(crate) fn has_failure(report: &RunReport, pattern: &squall_trace::SignaturePattern) -> bool {
    report.evidence().meets(&Requirement::Failure(pattern.same_failure()))
}

/// Returns the scenario for a case's other seeds, with which even a correct system may miss the short
/// deadline of a shrunk stall.
fn patient_scenario(case: &Case) -> Scenario {
    // The expected verdict may have changed since the case was read.
    let mut scenario = case.scenario.clone();
    squall_scenario::case::apply_expectation(&mut scenario, &case.expect);
    if case.expect.check() == Some(CheckId::Liveness) {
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
        let report = run.report();
        events += report.events;
        Some((run, report))
    })
}

#[cfg(test)]
mod tests {
    use squall_trace::{Excuse, Signature, Violation};

    use super::*;

    #[test]
    fn bug_in_another_seed_does_not_excuse_a_new_failure_of_the_saved_one() {
        let text = "squall-case = '1.2'\ntitle = 'x'\nseed = 1\nlimits.duration = '200ms'\n\
            inject-bug = 'lost-writes'\nexpect = { verdict = 'fail', sig = 'linearizable/*' }";
        let case = squall_scenario::parse_case("x.case.toml", text, &[]).unwrap();
        let saved = PlannedRun::new(&crate::demo::sut(), &case.scenario, 1, &[]);

        let crash = Verdict::Fail(vec![Violation::new(Signature::new("sut", "halt"), "")]);
        for (verdict, expected) in
            [(Verdict::Pass, CaseOutcome::AsExpected), (crash, CaseOutcome::Failed)]
        {
            let report = RunReport { verdict, ..saved.report() };
            let result = CaseResult::new(outcome(&case, &report), report);
            assert_eq!(result.verify(&case, &saved, &|_| Err(String::new())).outcome, expected);
        }
    }

    #[test]
    fn saved_seed_alone_does_not_show_that_a_bug_is_gone() {
        // The fault waits for a crash that never comes, so no other seed runs as recorded.
        let text = "squall-case = '1.2'\ntitle = 'x'\nseed = 1\nlimits.duration = '100ms'\n\
            cluster = { nodes = 1, clients = 1 }\nexpect = { verdict = 'fail', sig = 'sut/*' }\n\
            failure-rate = { failed = 1, seeds = 1 }\n[[fault]]\n\
            pause = { when = { event = 'k:node.crash' }, node = 'n1', for = '1ms' }";
        let case = squall_scenario::parse_case("x.case.toml", text, &[]).unwrap();
        let saved = PlannedRun::new(&crate::demo::sut(), &case.scenario, 1, &[]);

        let report = RunReport { verdict: Verdict::Pass, missed: Vec::new(), ..saved.report() };
        let result = CaseResult::new(outcome(&case, &report), report);
        let result = result.verify(&case, &saved, &|_| Err(String::new()));
        assert_eq!(result.outcome, CaseOutcome::Unknown);
        assert!(result.notes.concat().contains("no other runs as recorded"), "{:?}", result.notes);
    }

    #[test]
    fn failed_task_or_new_exemption_is_no_evidence_of_a_fix() {
        let text = "squall-case = '1.2'\ntitle = 'x'\nseed = 1\nlimits.duration = '100ms'\n\
            cluster = { nodes = 1, clients = 1 }\nexpect = { verdict = 'fail', sig = 'sut/*' }\n\
            failure-rate = { failed = 1, seeds = 1, exemptions = ['slow-stop', 'failed-task'] }";
        let case = squall_scenario::parse_case("x.case.toml", text, &[]).unwrap();
        let mut report = PlannedRun::new(&crate::demo::sut(), &case.scenario, 1, &[]).report();

        for (exemption, counts) in [
            (Exemption::SlowStop, true),
            (Exemption::DeclaredExit, false),
            (Exemption::FailedTask, false),
        ] {
            report.excuses = vec![Excuse::new(exemption, [], "")];
            assert_eq!(deviation(&case, &report).is_none(), counts, "{exemption:?}");
        }
    }
}
