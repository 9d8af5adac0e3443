//! Loads case files, runs them, and compares each verdict with the one that the case expects.
//!
//! A case is a self-contained scenario plus a seed and an expected verdict.

use std::path::Path;

use squall_history::Violation;
use squall_scenario::{Case, CaseExpect, is_signature};
use squall_testbed::Report;
use squall_trace::Verdict;

use crate::cli::output::{Color, CommandError};
use crate::cli::{exit, find, fresh, program, record};
use crate::lookup;

/// How the run of a case compares with its expected verdict.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CaseOutcome {
    /// The verdict is the expected one.
    Held,
    /// The case should have failed, but it passed or failed with a different signature.
    Gone,
    /// The case should have passed, but it failed.
    Failed,
    /// The run was inconclusive.
    Unknown,
    /// A second process produced a different trace hash.
    Differs,
}

impl CaseOutcome {
    /// Returns the exit code that `corpus verify` uses for this outcome.
    pub(crate) fn exit(self) -> u8 {
        match self {
            CaseOutcome::Held => exit::PASS,
            CaseOutcome::Gone => exit::GONE,
            CaseOutcome::Failed => exit::FAIL,
            CaseOutcome::Unknown => exit::UNKNOWN,
            CaseOutcome::Differs => exit::NONDETERMINISM,
        }
    }

    /// Returns the name used in JSON output.
    pub(crate) fn name(self) -> &'static str {
        match self {
            CaseOutcome::Held => "held",
            CaseOutcome::Gone => "gone",
            CaseOutcome::Failed => "failed",
            CaseOutcome::Unknown => "unknown",
            CaseOutcome::Differs => "differs",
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
    let case = squall_scenario::parse_case_bytes(file, bytes, overrides, &mut lookup::base_of_case);
    let case = case.map_err(|problems| CommandError {
        code: exit::BAD_INPUT,
        message: problems.render(color.on_stderr()).trim_end().to_owned(),
    })?;
    program::check(&case.scenario)?;
    find::check_settings(file, bytes, overrides, &case.scenario, color)?;
    Ok(case)
}

/// Runs a case, repeats it in a fresh process to check determinism, and compares the verdict with
/// the expected one.
pub(crate) fn run(case: &Case) -> Result<(CaseOutcome, Report), CommandError> {
    let plan = squall_testbed::plan(&case.scenario, case.seed);
    let report = program::run(&plan, &mut |_| {});
    let outcome = match fresh::hash(&record::header(&plan, &[]))? == report.hash {
        true => judge(&case.expect, &report.verdict),
        false => CaseOutcome::Differs,
    };
    Ok((outcome, report))
}

/// Compares a verdict with the expected one. A run can have several violations, and any of them may
/// match the expected signature.
pub(crate) fn judge(expect: &CaseExpect, verdict: &Verdict) -> CaseOutcome {
    match (expect, verdict) {
        (_, Verdict::Unknown(_)) => CaseOutcome::Unknown,
        (CaseExpect::Pass { .. }, Verdict::Pass) => CaseOutcome::Held,
        (CaseExpect::Pass { .. }, Verdict::Fail(_)) => CaseOutcome::Failed,
        (CaseExpect::Fail { signature }, Verdict::Fail(violations)) => {
            let found = |violation: &Violation| is_signature(signature, &violation.signature());
            if violations.iter().any(found) { CaseOutcome::Held } else { CaseOutcome::Gone }
        }
        (CaseExpect::Fail { .. }, Verdict::Pass) => CaseOutcome::Gone,
    }
}

/// Formats an expected verdict, such as `pass` or `fail linearizable/stale-read`.
pub(crate) fn expectation(expect: &CaseExpect) -> String {
    match expect {
        CaseExpect::Pass { .. } => "pass".to_owned(),
        CaseExpect::Fail { signature } => format!("fail {signature}"),
    }
}

/// Returns the signature of a failed run, and `pass` or `unknown` otherwise.
pub(crate) fn ending(report: &Report) -> String {
    report.verdict.signature().unwrap_or_else(|| report.verdict.name().to_owned())
}

/// Returns a parenthesized remark if the trace hash differs from the one stored in the case, and an
/// empty string otherwise.
pub(crate) fn moved(case: &Case, report: &Report) -> String {
    let now = squall_trace::hash_text(report.hash);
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
    fn a_case_holds_if_it_ends_as_it_says() {
        let fail = |signature: &str| CaseExpect::Fail { signature: signature.to_owned() };
        let pass = CaseExpect::Pass { was: None };
        let stale = fail("linearizable/stale-read");
        assert_eq!(judge(&stale, &failure(&["lost-update", "stale-read"])), CaseOutcome::Held);
        assert_eq!(judge(&fail("linearizable/*"), &failure(&["lost-update"])), CaseOutcome::Held);
        assert_eq!(judge(&stale, &failure(&["lost-update"])), CaseOutcome::Gone);
        assert_eq!(judge(&stale, &Verdict::Pass), CaseOutcome::Gone);
        assert_eq!(judge(&pass, &Verdict::Pass), CaseOutcome::Held);
        assert_eq!(judge(&pass, &failure(&["stale-read"])), CaseOutcome::Failed);
        assert_eq!(judge(&pass, &Verdict::Unknown(String::new())), CaseOutcome::Unknown);
    }
}
