//! Runs cases, and compares each verdict with the one that the case expects.
//!
//! A case is a self-contained scenario plus a seed and an expected verdict.

use squall_scenario::{Case, CaseOrigin, ExpectedCaseVerdict, Scenario, signature_matches};
use squall_simulator::RunReport;
use squall_trace::{Verdict, Violation};

use crate::cli::execution::{record, rerun};
use crate::cli::exit;
use crate::cli::input::registry;
use crate::cli::printing::format;
use crate::cli::printing::output::CommandError;
use crate::expectation::Requirement;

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
pub(crate) fn run(case: &Case) -> Result<(CaseOutcome, RunReport), CommandError> {
    let plan = squall_simulator::build_plan(&case.scenario, case.seed);
    let report = registry::run(&plan, &mut |_| {});
    crate::error::check_setup(&report)?;
    let outcome = match rerun::hash_in_child(&record::trace_header(&plan, &[]))? == report.hash {
        true => compare_verdict(&case.expect, &report.verdict),
        false => CaseOutcome::Nondeterministic,
    };
    let is_idle = report.verdict == Verdict::Pass && !unreached_guards(case, &report).is_empty();
    match outcome {
        CaseOutcome::AsExpected if is_idle => Ok((CaseOutcome::NotReached, report)),
        _ => Ok((outcome, report)),
    }
}

/// Returns the coverage points and checks that the case requires but its run did not reach. The
/// names are in the form that `squall explain` accepts.
pub(crate) fn unreached_guards(case: &Case, report: &RunReport) -> Vec<String> {
    let unmet = Requirement::all(&case.scenario, Some(case))
        .into_iter()
        .filter(|one| !one.is_met_by(report));
    let name = |requirement| match requirement {
        Requirement::Coverage(point) => Some(format!("coverage/{}", point.name())),
        Requirement::Check(check) => Some(format!("check/{check}")),
        Requirement::Failure(_) => None,
    };
    unmet.filter_map(name).collect()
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
    case.required_checks.extend(
        check.filter(|check| Requirement::Check(check).is_met_by(report)).map(str::to_owned),
    );
}

/// Returns `true` if the case has a recorded trace hash, and the run has a different one.
pub(crate) fn has_drifted(case: &Case, report: &RunReport) -> bool {
    let hash = squall_trace::format_hash(report.hash);
    case.recorded.as_ref().is_some_and(|recorded| recorded.hash != hash)
}

/// Compares a verdict with the expected one. A run can have several violations, so one of them must
/// match the expected signature, and the case must list all of the others.
pub(crate) fn compare_verdict(expect: &ExpectedCaseVerdict, verdict: &Verdict) -> CaseOutcome {
    match (expect, verdict) {
        (_, Verdict::Unknown(_)) => CaseOutcome::Unknown,
        (ExpectedCaseVerdict::Pass { .. }, Verdict::Pass) => CaseOutcome::AsExpected,
        (ExpectedCaseVerdict::Pass { .. }, Verdict::Fail(_)) => CaseOutcome::Failed,
        (ExpectedCaseVerdict::Fail { signature, .. }, Verdict::Fail(violations)) => {
            if !violations.iter().any(|found| signature_matches(signature, &found.signature())) {
                CaseOutcome::NotReproduced
            } else if unlisted_signatures(expect, verdict).is_empty() {
                CaseOutcome::AsExpected
            } else {
                CaseOutcome::Failed
            }
        }
        (ExpectedCaseVerdict::Fail { .. }, Verdict::Pass) => CaseOutcome::NotReproduced,
    }
}

/// Returns the signatures of the violations that a case doesn't list.
pub(crate) fn unlisted_signatures(expect: &ExpectedCaseVerdict, verdict: &Verdict) -> Vec<String> {
    let is_listed = |found: &String| match expect {
        ExpectedCaseVerdict::Pass { .. } => false,
        ExpectedCaseVerdict::Fail { signature, also } => {
            also.iter().chain([signature]).any(|pattern| signature_matches(pattern, found))
        }
    };
    verdict
        .violations()
        .iter()
        .map(Violation::signature)
        .filter(|found| !is_listed(found))
        .collect()
}

/// Adds the other violations of a run to a case that is expected to fail.
pub(crate) fn list_other_violations(case: &mut Case, report: &RunReport) {
    let unlisted = unlisted_signatures(&case.expect, &report.verdict);
    if let ExpectedCaseVerdict::Fail { also, .. } = &mut case.expect {
        also.extend(unlisted);
    }
}

/// Describes the violations that make a case fail although it doesn't list them.
pub(crate) fn describe_unlisted(case: &Case, report: &RunReport) -> String {
    let unlisted = unlisted_signatures(&case.expect, &report.verdict).join(", ");
    match case.expect {
        ExpectedCaseVerdict::Pass { .. } => format!("expected pass, got {unlisted}"),
        ExpectedCaseVerdict::Fail { .. } => {
            format!("new violations, not in `expect.also`: {unlisted}")
        }
    }
}

/// Returns the provenance to store in a case file: the Squall and system versions, and the run's
/// trace hash and event count.
pub(crate) fn origin(scenario: &Scenario, hash: u64, events: u64) -> CaseOrigin {
    let build = record::build_info(scenario);
    CaseOrigin {
        squall: build.squall,
        system: format!("{} {}", build.system, build.system_version),
        hash: squall_trace::format_hash(hash),
        events,
    }
}

/// Shortens a violation message to a one-line case title.
pub(crate) fn title(message: &str) -> String {
    format::truncate(&format::one_line(message), 160)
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
pub(crate) fn hash_change_note(case: &Case, report: &RunReport) -> String {
    let now = origin(&case.scenario, report.hash, report.events);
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
    use super::*;

    fn failure(kinds: &[&str]) -> Verdict {
        let violation = |kind: &&str| Violation {
            check: "linearizable".into(),
            kind: (*kind).to_owned(),
            ..Violation::default()
        };
        Verdict::Fail(kinds.iter().map(violation).collect())
    }

    #[test]
    fn verdict_is_compared_with_expectation() {
        let fail = |signature: &str| ExpectedCaseVerdict::Fail {
            signature: signature.to_owned(),
            also: vec!["linearizable/lost-update".to_owned()],
        };
        let pass = ExpectedCaseVerdict::Pass { former_signature: None };
        let stale = fail("linearizable/stale-read");
        assert_eq!(
            compare_verdict(&stale, &failure(&["lost-update", "stale-read"])),
            CaseOutcome::AsExpected
        );
        assert_eq!(
            compare_verdict(&fail("linearizable/*"), &failure(&["lost-update"])),
            CaseOutcome::AsExpected
        );
        assert_eq!(compare_verdict(&stale, &failure(&["lost-update"])), CaseOutcome::NotReproduced);
        assert_eq!(compare_verdict(&stale, &failure(&["stale-read", "new"])), CaseOutcome::Failed);
        assert_eq!(compare_verdict(&stale, &Verdict::Pass), CaseOutcome::NotReproduced);
        assert_eq!(compare_verdict(&pass, &Verdict::Pass), CaseOutcome::AsExpected);
        assert_eq!(compare_verdict(&pass, &failure(&["stale-read"])), CaseOutcome::Failed);
        let unknown = Verdict::unknown(squall_trace::UnknownCause::RunLimit, "");
        assert_eq!(compare_verdict(&pass, &unknown), CaseOutcome::Unknown);
    }
}
