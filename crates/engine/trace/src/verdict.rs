//! The result of checking a run.

use crate::violation::Violation;

/// The overall result of checking a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// No check found a violation.
    Pass,
    /// At least one check failed. The first violation determines the signature of the failure.
    Fail(Vec<Violation>),
    /// The run is inconclusive, for example because a limit was reached or there was nothing to
    /// check. The string gives the reason.
    Unknown(String),
}

impl Verdict {
    /// Returns `"pass"`, `"fail"` or `"unknown"`.
    #[must_use]
    pub fn name(&self) -> &'static str {
        match self {
            Verdict::Pass => "pass",
            Verdict::Fail(_) => "fail",
            Verdict::Unknown(_) => "unknown",
        }
    }

    /// Returns the violations, of which there are none unless the run failed.
    #[must_use]
    pub fn violations(&self) -> &[Violation] {
        if let Verdict::Fail(violations) = self { violations } else { &[] }
    }

    /// Returns the signature of the first violation, or `None` if the run didn't fail.
    #[must_use]
    pub fn signature(&self) -> Option<String> {
        self.violations().first().map(Violation::signature)
    }
}
