//! Compares the results of runs with the expectations of their scenario or case.
//!
//! A single run, a test with several seeds and a sweep all ask the same two questions: did a
//! violation occur that isn't allowed, and did something required fail to occur? Each of them
//! summarizes its runs as [`Evidence`], and [`Expectations::judge`] answers both.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use squall_trace::{CheckId, CoveragePoint};

use crate::case::{Case, ExpectedCaseVerdict};
use crate::expect::{SweepExpectation, is_same_failure, signature_matches};
use crate::scenario::Scenario;

/// The results of one or more runs, as far as expectations refer to them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Evidence {
    /// The distinct signatures of the violations, in the order in which they first occurred.
    signatures: Vec<String>,
    coverage: BTreeSet<CoveragePoint>,
    /// For each check that was enabled, whether any run gave it something to examine.
    checks: BTreeMap<String, bool>,
}

impl Evidence {
    /// Records the signature of a violation.
    pub fn add_violation(&mut self, signature: &str) {
        if self.signatures.iter().all(|known| known != signature) {
            self.signatures.push(signature.to_owned());
        }
    }

    /// Records that a run reached a coverage point.
    pub fn add_coverage(&mut self, point: CoveragePoint) {
        self.coverage.insert(point);
    }

    /// Records that a run had the named check enabled, and whether it was exercised.
    pub fn add_check(&mut self, name: &str, is_exercised: bool) {
        *self.checks.entry(name.to_owned()).or_default() |= is_exercised;
    }

    /// Adds the results of further runs.
    pub fn merge(&mut self, other: Evidence) {
        other.signatures.iter().for_each(|signature| self.add_violation(signature));
        self.coverage.extend(other.coverage);
        other.checks.iter().for_each(|(name, is_exercised)| self.add_check(name, *is_exercised));
    }
}

/// A condition that at least one of the runs must meet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// A violation occurs whose signature matches the pattern.
    Failure(String),
    /// The coverage point is reached.
    Coverage(CoveragePoint),
    /// The named check has something to examine.
    Check(String),
    /// The recoveries are timed, so that `expect.recovery.max` can be checked.
    TimedRecovery,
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

/// The violations that a scenario or case allows, and the conditions that it requires.
///
/// The default allows no violation and requires nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Expectations {
    /// The patterns of the allowed signatures.
    allowed: Vec<String>,
    required: Vec<Requirement>,
    /// Whether signatures are compared with [`is_same_failure`], as they are for a case.
    merges_anomalies: bool,
}

/// The differences between [`Expectations`] and [`Evidence`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    /// The signatures of the violations that aren't allowed, in the order in which they occurred.
    pub unexpected: Vec<String>,
    /// The requirements that no run met.
    pub unmet: Vec<Requirement>,
}

impl Expectations {
    fn new(scenario: &Scenario, required_failures: &[String], also: &[String]) -> Self {
        let failures = required_failures.iter().cloned().map(Requirement::Failure);
        let points = scenario.required_coverage.iter().copied().map(Requirement::Coverage);
        let recovery = scenario.recovery.max.map(|_| Requirement::TimedRecovery);
        Expectations {
            allowed: [required_failures, also].concat(),
            required: failures.chain(points).chain(recovery).collect(),
            merges_anomalies: false,
        }
    }

    /// Counts all anomalies of linearizability and durability as one failure, as a case does; see
    /// [`is_same_failure`].
    #[must_use]
    pub fn merging_anomalies(self) -> Self {
        Expectations { merges_anomalies: true, ..self }
    }

    /// Returns the violations that aren't allowed, and the requirements that aren't met.
    #[must_use]
    pub fn judge(&self, evidence: &Evidence) -> Judgement {
        let is_allowed =
            |found: &str| self.allowed.iter().any(|pattern| self.matches(pattern, found));
        let unexpected = evidence.signatures.iter().filter(|found| !is_allowed(found));
        let unmet = self.required.iter().filter(|required| !self.is_met(required, evidence));
        Judgement { unexpected: unexpected.cloned().collect(), unmet: unmet.cloned().collect() }
    }

    fn is_met(&self, requirement: &Requirement, evidence: &Evidence) -> bool {
        match requirement {
            Requirement::Failure(pattern) => {
                evidence.signatures.iter().any(|found| self.matches(pattern, found))
            }
            Requirement::Coverage(point) => evidence.coverage.contains(point),
            Requirement::Check(name) => evidence.checks.get(name) == Some(&true),
            Requirement::TimedRecovery => {
                evidence.checks.get(CheckId::Recovery.name()) != Some(&false)
            }
        }
    }

    fn matches(&self, pattern: &str, signature: &str) -> bool {
        if self.merges_anomalies {
            is_same_failure(pattern, signature)
        } else {
            signature_matches(pattern, signature)
        }
    }
}

impl Judgement {
    /// Returns the patterns of the expected failures that didn't occur.
    pub fn missed_failures(&self) -> impl Iterator<Item = &str> {
        self.unmet.iter().filter_map(|requirement| match requirement {
            Requirement::Failure(pattern) => Some(pattern.as_str()),
            _ => None,
        })
    }
}

impl Scenario {
    /// Returns the expectations in the scenario's `[expect]` and `[require]` tables.
    #[must_use]
    pub fn expectations(&self) -> Expectations {
        match &self.expect {
            SweepExpectation::Pass => Expectations::new(self, &[], &[]),
            SweepExpectation::Fail { signatures, also, .. } => {
                Expectations::new(self, signatures, also)
            }
        }
    }
}

impl Case {
    /// Returns the case's expected failure, if any, and the conditions that its run must meet.
    #[must_use]
    pub fn expectations(&self) -> Expectations {
        let mut expectations = match &self.expect {
            ExpectedCaseVerdict::Pass { .. } => Expectations::new(&self.scenario, &[], &[]),
            ExpectedCaseVerdict::Fail { signature, also } => {
                Expectations::new(&self.scenario, std::slice::from_ref(signature), also)
            }
        };
        expectations.required.extend(self.required_checks.iter().cloned().map(Requirement::Check));
        expectations.merging_anomalies()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expectations(text: &str) -> Expectations {
        let scenario = crate::parse_scenario("s", &format!("about = 's'\n{text}"), &[]);
        scenario.expect("the scenario is valid").expectations()
    }

    fn failures(signatures: &[&str]) -> Evidence {
        let mut evidence = Evidence::default();
        signatures.iter().for_each(|signature| evidence.add_violation(signature));
        evidence
    }

    #[test]
    fn listed_failures_are_required_and_others_are_unexpected() {
        let expectations =
            expectations("expect = { verdict = 'fail', signatures = ['a/*'], also = ['b/one'] }");
        assert_eq!(expectations.judge(&failures(&["a/any"])), Judgement::default());

        let evidence = failures(&["c/new", "b/one", "b/two", "c/new"]);
        let judgement = expectations.judge(&evidence);
        assert_eq!(judgement.unexpected, ["c/new", "b/two"]);
        assert!(judgement.missed_failures().eq(["a/*"]));
    }

    #[test]
    fn one_run_is_enough_to_meet_a_requirement() {
        let point = CoveragePoint::ALL[0];
        let text = format!("require.coverage = ['{}']\nexpect.recovery.max = '1s'", point.name());
        let expectations = expectations(&text);
        let mut idle = Evidence::default();
        idle.add_check("recovery", false);
        let unmet = expectations.judge(&idle).unmet;
        assert_eq!(unmet, [Requirement::Coverage(point), Requirement::TimedRecovery]);

        let mut all = Evidence::default();
        all.add_check("recovery", true);
        all.add_coverage(point);
        all.merge(idle);
        assert_eq!(expectations.judge(&all), Judgement::default());
    }
}
