//! Loads case files, runs them, and compares each verdict with the one that the case expects.
//!
//! A case is a self-contained scenario plus a seed and an expected verdict.

use std::path::Path;

use squall_history::Violation;
use squall_scenario::{Case, CaseOrigin, ExpectedCaseVerdict, Scenario, signature_matches};
use squall_testbed::RunReport;
use squall_trace::Verdict;

use crate::cli::output::{Color, CommandError};
use crate::cli::{exit, find, fresh, program, record};
use crate::lookup;

/// The result of comparing a saved test case's actual verdict with its expected verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CaseOutcome {
    /// The verdict is the expected one.
    AsExpected,
    /// The case should have failed, but it passed or failed with a different signature.
    NotReproduced,
    /// The case should have passed, but it failed.
    Failed,
    /// The run was inconclusive.
    Unknown,
    /// Rerunning the case in a second process produced a different trace hash.
    Nondeterministic,
}

impl CaseOutcome {
    /// Returns the exit code that `corpus verify` uses for this outcome.
    pub(crate) fn exit_code(self) -> u8 {
        match self {
            CaseOutcome::AsExpected => exit::PASS,
            CaseOutcome::NotReproduced => exit::NOT_REPRODUCED,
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
            CaseOutcome::Unknown => "unknown",
            CaseOutcome::Nondeterministic => "differs",
        }
    }
}

/// Reads and validates a case file, applying `overrides` to its scenario.
pub(crate) fn load(
    path: &Path,
    overrides: &[(String, String)],
    color: Color,
) -> Result<Case, CommandError> {
    parse(&path.display().to_string(), &lookup::read(path)?, overrides, color)
}

/// Parses and validates a case. `file` is the name to use in error messages.
pub(crate) fn parse(
    file: &str,
    bytes: &[u8],
    overrides: &[(String, String)],
    color: Color,
) -> Result<Case, CommandError> {
    let case =
        squall_scenario::parse_case_bytes(file, bytes, overrides, &mut lookup::read_base_scenario);
    let case = case.map_err(|errors| CommandError::diagnostics(&errors, color))?;
    program::check(&case.scenario)?;
    find::check_settings(file, bytes, overrides, &case.scenario, color)?;
    Ok(case)
}

/// Runs a case, repeats it in a fresh process to check determinism, and compares the verdict with
/// the expected one.
pub(crate) fn run(case: &Case) -> Result<(CaseOutcome, RunReport), CommandError> {
    let plan = squall_testbed::plan(&case.scenario, case.seed);
    let report = program::run(&plan, &mut |_| {});
    let outcome = match fresh::hash_in_child(&record::header(&plan, &[]))? == report.hash {
        true => compare_verdict(&case.expect, &report.verdict),
        false => CaseOutcome::Nondeterministic,
    };
    Ok((outcome, report))
}

/// Compares a verdict with the expected one. A run can have several violations, and any of them may
/// match the expected signature.
pub(crate) fn compare_verdict(expect: &ExpectedCaseVerdict, verdict: &Verdict) -> CaseOutcome {
    match (expect, verdict) {
        (_, Verdict::Unknown(_)) => CaseOutcome::Unknown,
        (ExpectedCaseVerdict::Pass { .. }, Verdict::Pass) => CaseOutcome::AsExpected,
        (ExpectedCaseVerdict::Pass { .. }, Verdict::Fail(_)) => CaseOutcome::Failed,
        (ExpectedCaseVerdict::Fail { signature }, Verdict::Fail(violations)) => {
            let found =
                |violation: &Violation| signature_matches(signature, &violation.signature());
            if violations.iter().any(found) {
                CaseOutcome::AsExpected
            } else {
                CaseOutcome::NotReproduced
            }
        }
        (ExpectedCaseVerdict::Fail { .. }, Verdict::Pass) => CaseOutcome::NotReproduced,
    }
}

/// Returns the provenance to store in a case file: the Squall and system versions, and the run's
/// trace hash and event count.
pub(crate) fn origin(scenario: &Scenario, hash: u64, events: u64) -> CaseOrigin {
    let build = record::build(scenario);
    CaseOrigin {
        squall: build.squall,
        system: format!("{} {}", build.system, build.system_version),
        hash: squall_trace::format_hash(hash),
        events,
    }
}

/// Shortens a violation message to a one-line case title.
pub(crate) fn title(message: &str) -> String {
    super::format::truncate(&super::format::one_line(message), 160)
}

/// Formats an expected verdict, such as `pass` or `fail linearizable/stale-read`.
pub(crate) fn format_expectation(expect: &ExpectedCaseVerdict) -> String {
    match expect {
        ExpectedCaseVerdict::Pass { .. } => "pass".to_owned(),
        ExpectedCaseVerdict::Fail { signature } => format!("fail {signature}"),
    }
}

/// Returns the signature of a failed run, and `pass` or `unknown` otherwise.
pub(crate) fn verdict_label(report: &RunReport) -> String {
    report.verdict.signature().unwrap_or_else(|| report.verdict.name().to_owned())
}

/// Returns a parenthesized remark if the trace hash differs from the one stored in the case, and an
/// empty string otherwise.
pub(crate) fn hash_change_note(case: &Case, report: &RunReport) -> String {
    let now = squall_trace::format_hash(report.hash);
    match &case.recorded {
        Some(recorded) if recorded.hash != now => format!(
            "  (the trace changed since squall {} recorded it: hash was {}, now {now})",
            recorded.squall, recorded.hash
        ),
        _ => String::new(),
    }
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
        let fail = |signature: &str| ExpectedCaseVerdict::Fail { signature: signature.to_owned() };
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
        assert_eq!(compare_verdict(&stale, &Verdict::Pass), CaseOutcome::NotReproduced);
        assert_eq!(compare_verdict(&pass, &Verdict::Pass), CaseOutcome::AsExpected);
        assert_eq!(compare_verdict(&pass, &failure(&["stale-read"])), CaseOutcome::Failed);
        assert_eq!(compare_verdict(&pass, &Verdict::Unknown(String::new())), CaseOutcome::Unknown);
    }
}
