//! Runs cases, and compares each verdict with the one that the case expects.
//!
//! A case is a self-contained scenario plus a seed and an expected verdict.

use squall_scenario::{Case, CaseOrigin, ExpectedCaseVerdict, Judgement, Requirement};
use squall_simulator::RunReport;
use squall_trace::Verdict;

use crate::cli::context::Context;
use crate::cli::execution::rerun;
use crate::cli::exit;
use crate::cli::printing::format;
use crate::cli::printing::output::CommandError;
use crate::planned_run::PlannedRun;
use crate::{Sut, recording};

/// The result of comparing a saved test case's actual verdict with its expected verdict.
///
/// The variants are in increasing order of severity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CaseOutcome {
    /// The verdict is the expected one.
    AsExpected,
    /// The case passed, but its run no longer reaches a required coverage point or exercises a
    /// required check.
    NotReached,
    /// The run was inconclusive.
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

/// Adds the other violations of a run to a case that is expected to fail.
pub(crate) fn list_other_violations(case: &mut Case, report: &RunReport) {
    let unlisted = judge(case, report).unexpected;
    if let ExpectedCaseVerdict::Fail { also, .. } = &mut case.expect {
        also.extend(unlisted);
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
    use squall_trace::{UnknownCause, Violation};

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
