//! A seed that did not pass: a line of a record.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_scenario::Expect;

/// How a run ended that did not pass.
#[derive(Default, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FindingVerdict {
    /// A promise was broken.
    Fail,
    /// The verdict is unknown.
    #[default]
    Unknown,
    /// A fresh process ran other events, whatever the two verdicts are.
    Nondeterministic,
}

/// A seed that did not pass.
#[derive(Default, Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Always `finding`.
    #[serde(rename = "type")]
    pub kind: String,
    /// Its chunk.
    pub chunk: u64,
    /// Its scenario.
    pub scenario: String,
    /// The seed.
    pub seed: u64,
    /// How it ended.
    pub verdict: FindingVerdict,
    /// `check/kind`: what failures are grouped by. Empty unless it failed.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sig: String,
    /// The other signatures of the same run.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<String>,
    /// What happened, in a sentence.
    pub message: String,
    /// Virtual time of the failure, in nanoseconds; `None` if the process ended on the way.
    pub t: Option<u64>,
    /// The hash over all events, 16 hex digits; empty if the process ended on the way.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub hash: String,
    /// Whether a fresh process had the same hash; `None` if it was not asked.
    pub verified: Option<bool>,
    /// The first event that differed in the fresh process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub diverged: Option<Divergence>,
    /// Which of the scenario's random faults the seed drew; see [`crate::knobs`].
    pub knobs: BTreeSet<String>,
    /// The operations and faults around the failure, a line each.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub story: Vec<String>,
}

impl Finding {
    /// A finding without details.
    #[must_use]
    pub fn new(
        chunk: u64,
        scenario: &str,
        seed: u64,
        verdict: FindingVerdict,
        message: &str,
    ) -> Self {
        Finding {
            kind: "finding".to_owned(),
            chunk,
            scenario: scenario.to_owned(),
            seed,
            verdict,
            message: message.to_owned(),
            ..Finding::default()
        }
    }

    /// Whether the run failed as its scenario expects: one of the promises that it broke is named
    /// there. In a broken cluster it is chance which of several is found first.
    #[must_use]
    pub fn is_expected(&self, expect: &Expect) -> bool {
        let mut signatures = std::iter::once(&self.sig).chain(&self.also);
        self.verdict == FindingVerdict::Fail && signatures.any(|signature| expect.allows(signature))
    }
}

/// The first event in which two runs of a plan differ.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Divergence {
    /// Its number.
    pub seq: u64,
    /// Its virtual time, in nanoseconds.
    pub t: u64,
    /// The line of the first run; `None` if that was over.
    pub first: Option<String>,
    /// The line of the second run; `None` if that was over.
    pub second: Option<String>,
}
