//! The requirements that a scenario or a case places on its runs, beyond passing their checks.

use std::fmt;

use squall_scenario::{Case, Scenario, SweepExpectation, signature_matches};
use squall_simulator::RunReport;
use squall_trace::CoveragePoint;

/// A condition that at least one seed of a test must meet.
pub(crate) enum Requirement<'a> {
    /// A failure whose signature matches the pattern.
    Failure(&'a str),
    Coverage(CoveragePoint),
    /// A run in which the named check has something to examine.
    Check(&'a str),
}

impl<'a> Requirement<'a> {
    pub(crate) fn all(scenario: &'a Scenario, case: Option<&'a Case>) -> Vec<Self> {
        let failures = match &scenario.expect {
            SweepExpectation::Fail { signatures, .. } => &signatures[..],
            SweepExpectation::Pass => &[],
        };
        let failures = failures.iter().map(|pattern| Requirement::Failure(pattern));
        let points = scenario.required_coverage.iter().copied().map(Requirement::Coverage);
        let checks = case.into_iter().flat_map(|case| &case.required_checks);
        failures.chain(points).chain(checks.map(|check| Requirement::Check(check))).collect()
    }

    pub(crate) fn is_met_by(&self, report: &RunReport) -> bool {
        match *self {
            Requirement::Failure(pattern) => {
                let mut violations = report.verdict.violations().iter();
                violations.any(|found| signature_matches(pattern, &found.signature()))
            }
            Requirement::Coverage(point) => report.coverage.iter().any(|hit| hit.point == point),
            Requirement::Check(name) => report.exercised.contains(&(name, true)),
        }
    }
}

impl fmt::Display for Requirement<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Requirement::Failure(pattern) => write!(f, "expects a failure with {pattern}"),
            Requirement::Coverage(point) => {
                write!(f, "requires the coverage point `{}`", point.name())
            }
            Requirement::Check(name) => {
                write!(f, "requires activity for the check `{name}` to examine")
            }
        }
    }
}
