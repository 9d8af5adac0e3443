//! Runs cases, and compares each verdict with the one that the case expects.
//!
//! A case is a self-contained scenario plus a seed and an expected verdict.

use serde_json::{Value, json};
use squall_scenario::{
    Case, CaseOrigin, ExpectedCaseVerdict, FailureRate, Judgement, Requirement, signature_matches,
};
use squall_simulator::RunReport;
use squall_trace::{Verdict, Violation};

use crate::cli::context::Context;
use crate::cli::execution::rerun;
use crate::cli::exit;
use crate::cli::printing::format;
use crate::cli::printing::output::CommandError;
use crate::other_seeds::{self, Doubt, OtherSeeds};
use crate::planned_run::PlannedRun;
use crate::{Sut, recording};

/// The result of comparing a saved test case's actual verdict with its expected verdict.
///
/// The variants are in increasing order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CaseOutcome {
    /// The verdict is the expected one. An expected failure may have moved to another seed.
    AsExpected,
    /// The case passed, but its run no longer reaches a required coverage point or exercises a
    /// required check.
    NotReached,
    /// The run was inconclusive, or the failure is gone but was too rare to be ruled out.
    Unknown,
    /// The verdict is the expected one, but the trace hash differs from the recorded one.
    Drifted,
    /// The case should have failed, but it passed or failed with a different signature.
    NotReproduced,
    /// The run has a violation that the case doesn't list.
    Failed,
    /// Rerunning the case in a second process produced a different trace hash.
    Nondeterministic,
}

impl CaseOutcome {
    /// Returns the exit code that `corpus verify` uses for this outcome.
    pub(crate) fn exit_code(self) -> u8 {
        match self {
            CaseOutcome::AsExpected => exit::PASS,
            CaseOutcome::NotReproduced | CaseOutcome::Drifted => exit::NOT_REPRODUCED,
            CaseOutcome::NotReached => exit::VACUOUS,
            CaseOutcome::Failed => exit::FAIL,
            CaseOutcome::Unknown => exit::UNKNOWN,
            CaseOutcome::Nondeterministic => exit::NONDETERMINISM,
        }
    }

    /// Returns the name used in JSON output.
    pub(crate) fn name(self) -> &'static str {
        match self {
            CaseOutcome::AsExpected => "ok",
            CaseOutcome::NotReproduced => "not-reproduced",
            CaseOutcome::Failed => "failed",
            CaseOutcome::NotReached => "not-reached",
            CaseOutcome::Drifted => "drifted",
            CaseOutcome::Unknown => "unknown",
            CaseOutcome::Nondeterministic => "differs",
        }
    }
}

/// Runs a case, repeats it in a fresh process to check determinism, and compares the verdict with
/// the expected one.
pub(crate) fn run(
    case: &Case,
    run: &PlannedRun,
    context: &Context,
) -> Result<(CaseOutcome, RunReport), CommandError> {
    let report = run.report();
    crate::error::check_setup(&report)?;

    let outcome = match rerun::hash_in_child(run, context)? == report.hash {
        true => outcome(case, &report),
        false => CaseOutcome::Nondeterministic,
    };
    Ok((outcome, report))
}

/// The result of verifying a case, with its own seed and with as many others as it needs.
pub(crate) struct CaseResult {
    pub(crate) outcome: CaseOutcome,
    /// The report of the case's own seed.
    pub(crate) report: RunReport,
    /// The result of the other seeds, unless the case's own seed was decisive.
    pub(crate) others: Option<OtherSeeds>,
}

impl CaseResult {
    /// Completes the `outcome` and `report` of a case's `own` seed. If that seed doesn't have the
    /// case's bug, others run, because the bug may only have moved.
    pub(crate) fn new(
        case: &Case,
        own: &PlannedRun,
        outcome: CaseOutcome,
        report: RunReport,
    ) -> CaseResult {
        let has_passed = report.verdict == Verdict::Pass;
        let is_bug_missing = outcome == CaseOutcome::NotReproduced
            || (outcome == CaseOutcome::AsExpected && has_passed);
        let others = if is_bug_missing { other_seeds::search(case, own) } else { None };

        // If the own seed fails in another way, as after a panic has moved, nothing is fixed.
        let others =
            others.filter(|others| has_passed || matches!(others, OtherSeeds::Reproduced(_)));

        let outcome = match &others {
            Some(OtherSeeds::Reproduced(_)) => CaseOutcome::AsExpected,
            Some(OtherSeeds::Unexpected(_)) => CaseOutcome::Failed,
            Some(OtherSeeds::Unproven {
                doubt: Doubt::TooRare(_) | Doubt::Inconclusive | Doubt::NotAsWritten,
                ..
            }) if outcome == CaseOutcome::NotReproduced => CaseOutcome::Unknown,
            Some(OtherSeeds::Unproven { .. } | OtherSeeds::RuledOut { .. }) | None => outcome,
        };
        CaseResult { outcome, report, others }
    }

    /// Returns the report that the outcome is based on: that of another seed, if one has failed.
    pub(crate) fn decisive_report(&self) -> &RunReport {
        match &self.others {
            Some(OtherSeeds::Reproduced(failed) | OtherSeeds::Unexpected(failed)) => &failed.report,
            _ => &self.report,
        }
    }

    /// Returns the other seed that has failed, if any.
    pub(crate) fn failing_seed(&self) -> Option<u64> {
        match &self.others {
            Some(OtherSeeds::Reproduced(failed) | OtherSeeds::Unexpected(failed)) => {
                Some(failed.seed())
            }
            _ => None,
        }
    }

    /// Returns `true` if enough seeds have passed to rule out the case's bug.
    pub(crate) fn is_fixed(&self) -> bool {
        matches!(self.others, Some(OtherSeeds::RuledOut { .. }))
    }

    /// Returns a further line of output about the other seeds, or an empty string.
    pub(crate) fn other_seeds_note(&self) -> String {
        let Some(others) = &self.others else { return String::new() };
        if self.failing_seed().is_none() {
            return format!("\n          {others}");
        }

        let own = match self.report.verdict.signature() {
            Some(signature) => format!("fails with {signature}"),
            None => "passes".to_owned(),
        };
        format!("\n          its own seed {own}, but {others}")
    }

    /// Returns the result of the other seeds as JSON, which is `null` if none were needed.
    pub(crate) fn other_seeds_json(&self) -> Value {
        match &self.others {
            None => Value::Null,
            Some(OtherSeeds::Reproduced(failed) | OtherSeeds::Unexpected(failed)) => {
                let signature = failed.report.verdict.signature();
                json!({ "fixed": false, "seed": failed.seed(), "sig": signature })
            }
            Some(OtherSeeds::RuledOut { seeds }) => json!({ "fixed": true, "passed": seeds }),
            Some(OtherSeeds::Unproven { seeds, .. }) => json!({ "fixed": null, "passed": seeds }),
        }
    }
}

fn judge(case: &Case, report: &RunReport) -> Judgement {
    case.expectations().judge(&report.evidence())
}

/// Compares a run with its case. A run can have several violations, so one of them must match the
/// expected signature, and the case must list all of the others.
pub(crate) fn outcome(case: &Case, report: &RunReport) -> CaseOutcome {
    let judgement = judge(case, report);
    match report.verdict {
        Verdict::Unknown(_) => CaseOutcome::Unknown,
        _ if judgement.missed_failures().next().is_some() => CaseOutcome::NotReproduced,
        _ if !judgement.unexpected.is_empty() => CaseOutcome::Failed,
        Verdict::Pass if !unreached_guards(case, report).is_empty() => CaseOutcome::NotReached,
        Verdict::Pass | Verdict::Fail(_) => CaseOutcome::AsExpected,
    }
}

/// Returns the coverage points and checks that the case requires but its run did not reach. The
/// names are in the form that `squall explain` accepts.
pub(crate) fn unreached_guards(case: &Case, report: &RunReport) -> Vec<String> {
    let name = |requirement| match requirement {
        Requirement::Coverage(point) => Some(format!("coverage/{}", point.name())),
        Requirement::Check(check) => Some(format!("check/{check}")),
        Requirement::Failure(_) | Requirement::TimedRecovery => None,
    };
    judge(case, report).unmet.into_iter().filter_map(name).collect()
}

/// Returns `true` if the case requires its run to reach any coverage point or to exercise any
/// check.
pub(crate) fn has_guard(case: &Case) -> bool {
    !case.required_checks.is_empty() || !case.scenario.required_coverage.is_empty()
}

/// Adds requirements to a passing case, so that it keeps testing the same behavior.
///
/// Future runs must reach every coverage point that this run reached, and exercise the check that
/// used to fail. Does nothing if the case already has requirements.
pub(crate) fn add_guard(case: &mut Case, report: &RunReport) {
    if has_guard(case) {
        return;
    }

    case.scenario.required_coverage = report.coverage.iter().map(|hit| hit.point).collect();
    let check = case.expect.signature().and_then(|signature| signature.split('/').next());
    case.required_checks
        .extend(check.filter(|check| report.exercised.contains(&(check, true))).map(str::to_owned));
}

/// Returns `true` if the case has a recorded trace hash, and the run has a different one.
pub(crate) fn has_drifted(case: &Case, report: &RunReport) -> bool {
    let hash = squall_trace::format_hash(report.hash);
    case.recorded.as_ref().is_some_and(|recorded| recorded.hash != hash)
}

/// Adds the other violations of a run to a case that is expected to fail, if the run has the
/// expected failure.
pub(crate) fn list_other_violations(case: &mut Case, report: &RunReport) {
    let ExpectedCaseVerdict::Fail { signature, also } = &mut case.expect else { return };
    if !other_seeds::has_failure(report, signature) {
        return;
    }

    // Other anomalies are listed too, because a sweep of the case compares exact signatures.
    for found in report.verdict.violations().iter().map(Violation::signature) {
        if !also.iter().chain([&*signature]).any(|listed| signature_matches(listed, &found)) {
            also.push(found);
        }
    }
}

/// Describes the violations that make a case fail although it doesn't list them.
pub(crate) fn describe_unlisted(case: &Case, report: &RunReport) -> String {
    let unlisted = judge(case, report).unexpected.join(", ");
    match case.expect {
        ExpectedCaseVerdict::Pass { .. } => format!("expected pass, got {unlisted}"),
        ExpectedCaseVerdict::Fail { .. } => {
            format!("new violations, not in `expect.also`: {unlisted}")
        }
    }
}

/// Returns the provenance to store in a case file: the Squall and system versions, and the run's
/// trace hash and event count.
pub(crate) fn origin(sut: &Sut, hash: u64, events: u64) -> CaseOrigin {
    let build = recording::build_info(sut);
    CaseOrigin {
        squall: build.squall,
        system: format!("{} {}", build.system, build.system_version),
        hash: squall_trace::format_hash(hash),
        events,
    }
}

/// Shortens a violation message to a one-line case title.
pub(crate) fn title(message: &str) -> String {
    const MAX_CHARS: usize = 160;
    format::truncate(&format::one_line(message), MAX_CHARS)
}

/// Formats an expected verdict, such as `pass` or `fail linearizable/stale-read`.
pub(crate) fn format_expectation(expect: &ExpectedCaseVerdict) -> String {
    match expect {
        ExpectedCaseVerdict::Pass { .. } => "pass".to_owned(),
        ExpectedCaseVerdict::Fail { signature, .. } => format!("fail {signature}"),
    }
}

/// Describes the failure rate of a case, and its consequence for verifying a fix.
pub(crate) fn describe_rate(rate: FailureRate) -> String {
    match other_seeds::required_seeds(rate) {
        Some(seeds) => format!("also fails with {rate}; a fix must pass {seeds}"),
        None => format!("fails with only {rate}, which is too rare to verify a fix"),
    }
}

/// Returns the signature of a failed run, and `pass` or `unknown` otherwise.
pub(crate) fn verdict_label(report: &RunReport) -> String {
    report.verdict.signature().unwrap_or_else(|| report.verdict.name().to_owned())
}

/// Returns a further line of output if the trace hash differs from the one stored in the case, and
/// an empty string otherwise.
pub(crate) fn hash_change_note(case: &Case, sut: &Sut, report: &RunReport) -> String {
    let now = origin(sut, report.hash, report.events);
    let cause = match &case.recorded {
        Some(then) if then.system != now.system && then.hash != now.hash => {
            format!("the system changed from {} to {}", then.system, now.system)
        }
        Some(then) if then.hash != now.hash => {
            format!("the trace changed since squall {} recorded it", then.squall)
        }
        _ => return String::new(),
    };
    format!("\n          {cause}")
}

#[cfg(test)]
mod tests {
    use squall_scenario::Scenario;
    use squall_trace::UnknownCause;

    use super::*;

    fn failure(signatures: &[&str]) -> Verdict {
        let violation = |signature: &&str| {
            let (check, kind) = signature.split_once('/').unwrap();
            Violation { check: check.to_owned().into(), kind: kind.into(), ..Violation::default() }
        };
        Verdict::Fail(signatures.iter().map(violation).collect())
    }

    #[test]
    fn verdict_is_compared_with_expectation() {
        let simulation = crate::Simulation::new(crate::demo::sut(), "steady");
        let run = simulation.set("limits.duration", "200ms").run(0).unwrap();
        let compare = |expect: &ExpectedCaseVerdict, verdict| {
            let case = Case {
                title: String::new(),
                expect: expect.clone(),
                required_checks: Vec::new(),
                scenario: Scenario::default(),
                seed: 0,
                failure_rate: None,
                recorded: None,
            };
            outcome(&case, &RunReport { verdict, ..run.report.clone() })
        };
        let fail = |signature: &str| ExpectedCaseVerdict::Fail {
            signature: signature.to_owned(),
            also: vec!["sut/halted".to_owned()],
        };
        let pass = ExpectedCaseVerdict::Pass { former_signature: None };
        let stale_read = "linearizable/stale-read";
        let stale = fail(stale_read);
        let stall = fail("liveness/no-leader");
        for (expect, verdict, expected) in [
            (&stale, failure(&["sut/halted", stale_read]), CaseOutcome::AsExpected),
            (&stale, failure(&["linearizable/lost-update"]), CaseOutcome::AsExpected),
            (&stale, failure(&["durability/lost", stale_read]), CaseOutcome::AsExpected),
            (&fail("liveness/*"), failure(&["liveness/no-commit"]), CaseOutcome::AsExpected),
            (&stall, failure(&["liveness/no-commit"]), CaseOutcome::NotReproduced),
            (&stale, failure(&["sut/halted"]), CaseOutcome::NotReproduced),
            (&stale, failure(&[stale_read, "sut/panic"]), CaseOutcome::Failed),
            (&stale, Verdict::Pass, CaseOutcome::NotReproduced),
            (&pass, Verdict::Pass, CaseOutcome::AsExpected),
            (&pass, failure(&[stale_read]), CaseOutcome::Failed),
            (&pass, Verdict::unknown(UnknownCause::RunLimit, ""), CaseOutcome::Unknown),
        ] {
            assert_eq!(compare(expect, verdict.clone()), expected, "{expect:?}, {verdict:?}");
        }
    }
}
