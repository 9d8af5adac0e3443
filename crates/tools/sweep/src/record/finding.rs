//! Findings: the lines of a chunk record that describe seeds that didn't pass.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_scenario::Expect;

/// The verdict of a run that didn't pass.
#[derive(Default, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingVerdict {
    /// A check found a violation.
    Fail,
    /// The run was inconclusive.
    #[default]
    Unknown,
    /// A fresh process produced different events, regardless of either verdict.
    Nondeterministic,
}

/// The details of a seed that didn't pass.
#[derive(Default, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeedFinding {
    /// The line's type tag, which is always `finding`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The number of the chunk that contains the seed.
    pub chunk: u64,
    /// The name of the scenario.
    pub scenario: String,
    /// The seed of the run.
    pub seed: u64,
    /// Whether the run failed, was inconclusive or was nondeterministic.
    pub verdict: FindingVerdict,
    /// The signature of the first violation, as `check/kind`. Empty unless the run failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sig: String,
    /// The signatures of the run's other violations.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<String>,
    /// The violation message, or the reason for the verdict.
    pub message: String,
    /// The simulated time of the failure in nanoseconds, or `None` if the run didn't complete.
    pub t: Option<u64>,
    /// The trace hash as 16 hex digits, or empty if the run didn't complete.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub hash: String,
    /// Whether a fresh process produced the same trace hash, or `None` if the run wasn't repeated.
    pub verified: Option<bool>,
    /// The first event that differed in the fresh process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diverged: Option<Divergence>,
    /// The run's knob labels; see [`crate::knobs()`].
    pub knobs: BTreeSet<String>,
    /// The operations and faults related to the failure, one per line.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub story: Vec<String>,
}

impl SeedFinding {
    /// Creates a finding with no signature, time, hash or other details.
    #[must_use]
    pub fn new(
        chunk: u64,
        scenario: &str,
        seed: u64,
        verdict: FindingVerdict,
        message: &str,
    ) -> Self {
        SeedFinding {
            kind: "finding".to_owned(),
            chunk,
            scenario: scenario.to_owned(),
            seed,
            verdict,
            message: message.to_owned(),
            ..SeedFinding::default()
        }
    }

    /// Returns whether the run failed with a signature that `expect` allows. Any of its violations
    /// can match, because one bug often trips several checks in an arbitrary order.
    #[must_use]
    pub fn is_expected(&self, expect: &Expect) -> bool {
        let mut signatures = std::iter::once(&self.sig).chain(&self.also);
        self.verdict == FindingVerdict::Fail && signatures.any(|signature| expect.allows(signature))
    }
}

/// The first event at which two runs of the same plan differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Divergence {
    /// The event's sequence number.
    pub seq: u64,
    /// The event's simulated time, in nanoseconds.
    pub t: u64,
    /// The first run's trace line, or `None` if that run had ended.
    pub first: Option<String>,
    /// The second run's trace line, or `None` if that run had ended.
    pub second: Option<String>,
}
