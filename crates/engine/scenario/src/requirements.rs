//! The conditions that a scenario or a case requires at least one of its runs to meet.
//!
//! A single run, a test with several seeds and a sweep all summarize their runs as [`Evidence`].

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use squall_trace::{CheckId, CoveragePoint, Signature, SignaturePattern, Tally};

use crate::case::Case;
use crate::expect::may_show_as;
use crate::scenario::Scenario;

/// The results of one or more runs, as far as expectations refer to them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    signatures: BTreeSet<Signature>,
    coverage: BTreeSet<CoveragePoint>,
    /// For each check that was enabled, whether any run gave it something to examine.
    checks: BTreeMap<String, bool>,
}

impl Evidence {
    /// Records the signature of a violation.
    pub fn add_violation(&mut self, signature: &Signature) {
        self.signatures.insert(signature.clone());
    }

    /// Records that a run reached a coverage point.
    pub fn add_coverage(&mut self, point: CoveragePoint) {
        self.coverage.insert(point);
    }

    /// Records that a run had the named check enabled, and whether it was tested.
    pub fn add_check(&mut self, name: &str, is_tested: bool) {
        *self.checks.entry(name.to_owned()).or_default() |= is_tested;
    }

    /// Returns `true` if one of the runs has met `requirement`.
    #[must_use]
    pub fn meets(&self, requirement: &Requirement) -> bool {
        match requirement {
            Requirement::Failure(pattern) => {
                self.signatures.iter().any(|signature| may_show_as(pattern, signature))
            }
            Requirement::Coverage(point) => self.coverage.contains(point),
            Requirement::Check(name) => self.checks.get(name) == Some(&true),
            Requirement::TimedRecovery => self.checks.get(CheckId::Recovery.name()) != Some(&false),
        }
    }

    /// Adds the results of further runs.
    pub fn merge(&mut self, other: Evidence) {
        self.signatures.extend(other.signatures);
        self.coverage.extend(other.coverage);
        other.checks.iter().for_each(|(name, is_tested)| self.add_check(name, *is_tested));
    }
}

/// A condition that at least one of the runs must meet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// A violation occurs that matches the pattern. Any anomaly of a key stands for the others.
    Failure(SignaturePattern),
    /// The coverage point is reached.
    Coverage(CoveragePoint),
    /// The named check has something to examine.
    Check(String),
    /// The recoveries are timed, so that `expect.recovery.max` can be checked.
    TimedRecovery,
}

impl Requirement {
    /// Counts the requirement in `tally`, as one that no run has met.
    pub fn count_as_unmet(&self, tally: &mut Tally) {
        match self {
            Requirement::Failure(_) => tally.not_reproduced += 1,
            Requirement::Coverage(_) | Requirement::Check(_) | Requirement::TimedRecovery => {
                tally.unmet += 1;
            }
        }
    }
}

/// Completes a sentence whose subject is the scenario.
impl fmt::Display for Requirement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Requirement::Failure(pattern) => write!(f, "expects a failure with {pattern}"),
            Requirement::Coverage(point) => {
                write!(f, "requires the coverage point `{}`", point.name())
            }
            Requirement::Check(name) => {
                write!(f, "requires activity for the check `{name}` to examine")
            }
            Requirement::TimedRecovery => {
                write!(f, "needs a timed recovery to check `expect.recovery.max`")
            }
        }
    }
}

impl Scenario {
    /// Returns the conditions in `[expect]` and `[require]` that none of the runs has met.
    #[must_use]
    pub fn unmet_requirements(&self, evidence: &Evidence) -> Vec<Requirement> {
        let mut required = Vec::new();
        if self.expect.must_fail {
            required.extend(self.expect.signatures.iter().cloned().map(Requirement::Failure));
        }
        required.extend(self.required_coverage.iter().copied().map(Requirement::Coverage));
        required.extend(self.recovery.max.map(|_| Requirement::TimedRecovery));

        required.retain(|requirement| !evidence.meets(requirement));
        required
    }
}

impl Case {
    /// Returns the conditions of the case that none of the runs has met.
    #[must_use]
    pub fn unmet_requirements(&self, evidence: &Evidence) -> Vec<Requirement> {
        let mut unmet = self.scenario.unmet_requirements(evidence);
        let checks = self.required_checks.iter().cloned().map(Requirement::Check);
        unmet.extend(checks.filter(|check| !evidence.meets(check)));
        unmet
    }
}
