//! Cases on the command line: read from a file, run, and compared with what they expect.

use std::path::Path;

use squall_history::Violation;
use squall_scenario::{Case, CaseExpect, is_signature};
use squall_testbed::Report;
use squall_trace::Verdict;

use crate::find::Source;
use crate::output::{Color, CommandError};
use crate::{exit, find, fresh, program, record};

/// The result of a case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CaseOutcome {
    /// It ended as it expects.
    Held,
    /// It should have failed, and passed or failed in another way.
    Gone,
    /// It should have passed, and failed.
    Failed,
    /// The verdict is unknown.
    Unknown,
    /// Two processes ran different events.
    Differs,
}

impl CaseOutcome {
    /// The exit code of a command that verifies.
    pub(crate) fn exit(self) -> u8 {
        match self {
            CaseOutcome::Held => exit::PASS,
            CaseOutcome::Gone => exit::GONE,
            CaseOutcome::Failed => exit::FAIL,
            CaseOutcome::Unknown => exit::UNKNOWN,
            CaseOutcome::Differs => exit::NONDETERMINISM,
        }
    }

    /// A word for JSON.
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

/// Reads a case file.
/// Fails if it cannot be read, or is wrong; says where, and what was expected.
pub(crate) fn load(
    path: &Path,
    overrides: &[(String, String)],
    color: Color,
) -> Result<Case, CommandError> {
    parse(&path.display().to_string(), &find::read(path)?, overrides, color)
}

/// Checks a case, given its bytes.
/// Fails if it is wrong.
pub(crate) fn parse(
    file: &str,
    bytes: &[u8],
    overrides: &[(String, String)],
    color: Color,
) -> Result<Case, CommandError> {
    let mut scenario = |name: &str| {
        let words = |error: CommandError| error.message.trim_start_matches("error: ").to_owned();
        let Source { file, bytes, .. } = find::source(name).map_err(words)?;
        if squall_scenario::is_case(&file, &bytes) {
            return Err(format!("{file} is a case itself"));
        }
        Ok((file, bytes))
    };
    let case = squall_scenario::parse_case_bytes(file, bytes, overrides, &mut scenario);
    let case = case.map_err(|problems| CommandError {
        code: exit::BAD_INPUT,
        message: problems.render(color.on_stderr()).trim_end().to_owned(),
    })?;
    program::check(&case.scenario)?;
    find::check_settings(file, bytes, overrides, &case.scenario, color)?;
    Ok(case)
}

/// Runs a case here and in a fresh process, and compares with what it expects.
pub(crate) fn run(case: &Case) -> Result<(CaseOutcome, Report), CommandError> {
    let plan = squall_testbed::plan(&case.scenario, case.seed);
    let report = program::run(&plan, &mut |_| {});
    let outcome = match fresh::hash(&record::header(&plan, &[]))? == report.hash {
        true => judge(&case.expect, &report.verdict),
        false => CaseOutcome::Differs,
    };
    Ok((outcome, report))
}

/// Compares a verdict with what was expected. One run may break several promises; the one that is
/// meant need not be the first.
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

/// `fail linearizable/stale-read`, or `pass`.
pub(crate) fn expectation(expect: &CaseExpect) -> String {
    match expect {
        CaseExpect::Pass { .. } => "pass".to_owned(),
        CaseExpect::Fail { signature } => format!("fail {signature}"),
    }
}

/// The signature of a run, or `pass` or `unknown`.
pub(crate) fn ending(report: &Report) -> String {
    report.verdict.signature().unwrap_or_else(|| report.verdict.name().to_owned())
}

/// If the run has other events than the one that was recorded: a note in parentheses.
pub(crate) fn moved(case: &Case, report: &Report) -> String {
    let now = squall_trace::hash_text(report.hash);
    match &case.recorded {
        Some(recorded) if recorded.hash != now => format!(
            "  (other events than recorded with squall {}: hash {}, now {now})",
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
