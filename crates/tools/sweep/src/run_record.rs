//! The record of one run, which every command prints for `--format json`, and which a sweep saves
//! for each seed that didn't pass.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_trace::{
    CheckId, Circumstance, Question, Signature, Status, Tally, TestVerdict, Verdict, Violation,
};

/// The maximum number of example runs to list for each failure signature, and for each reason that
/// runs were inconclusive.
pub(crate) const MAX_EXAMPLE_RUNS: usize = 4;

/// The format version of run records, and of a sweep's manifest, chunks and summary. A manifest with a
/// different major version is rejected.
pub const RESULT_FORMAT_VERSION: &str = "1.0";

/// The result of one run. A field is `null` if it is unknown or doesn't apply, as the seed of an
/// imported history is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RunRecord {
    /// The line's type tag, which is always `run`.
    #[serde(rename = "type")]
    pub kind: String,
    /// The format version.
    pub v: String,
    /// The result, which determines the exit code of a command that prints only this record.
    pub verdict: TestVerdict,
    /// The reason for the verdict, if the violations alone don't explain it.
    pub reason: Option<String>,
    /// The name of the scenario.
    pub scenario: Option<String>,
    /// The seed of the run.
    pub seed: Option<u64>,
    /// The value of each of a server's settings in the run. Omitted if there are none.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub settings: BTreeMap<String, String>,
    /// The violations that the checks found. New ones come first, and known ones last.
    pub violations: Vec<ViolationRecord>,
    /// The hash of the run's events, as 16 hex digits.
    pub hash: Option<String>,
    /// The number of events.
    pub events: Option<u64>,
    /// Whether a rerun in a fresh process had the same hash.
    pub verified: Option<bool>,
    /// The first event at which the run differs from its rerun, or from the trace that it replays.
    pub diverged: Option<Divergence>,
    /// The trace, case or history that holds the run.
    #[serde(serialize_with = "serialize_path")]
    pub file: Option<PathBuf>,
    /// The run's HTML report.
    #[serde(serialize_with = "serialize_path")]
    pub report: Option<PathBuf>,
    /// The command line that repeats the run.
    pub reproduce: Option<String>,
    /// In a sweep, the number of the chunk that contains the seed.
    pub chunk: Option<u64>,
    /// Statistics and diagnostics that depend on the command. They may change in any release.
    pub details: Value,
}

/// Identifies one run of a sweep.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
pub struct RunId {
    /// The seed of the run.
    pub seed: u64,
    /// The name of the scenario.
    pub scenario: String,
}

impl fmt::Display for RunId {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} seed {}", self.scenario, self.seed)
    }
}

/// Names the first few `runs` and counts the others, as in `a seed 1, b seed 2 and 3 more`.
pub(crate) fn name_runs<'a>(runs: impl IntoIterator<Item = &'a RunId>) -> String {
    let mut runs = runs.into_iter();
    let named = Vec::from_iter(runs.by_ref().take(MAX_EXAMPLE_RUNS).map(RunId::to_string));
    match runs.count() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// A violation that a check found in a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ViolationRecord {
    /// The signature, such as `linearizable/stale-read`.
    #[schemars(with = "String")]
    pub sig: Signature,
    /// The earlier events, such as file damage, that make many servers fail.
    pub circumstances: Vec<Circumstance>,
    /// Whether the violation is new, expected or known.
    pub status: Status,
    /// The part of the system that is affected, such as `key k2`, `n1` or `cluster`.
    pub subject: String,
    /// A description of what happened.
    pub message: String,
    /// Squall's own remarks, which are no part of the failure's identity.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
    /// The recovery deadline in nanoseconds, if the violation is that the cluster has missed it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deadline: Option<u64>,
    /// The simulated time in nanoseconds, unless the violation is about the run as a whole.
    pub t: Option<u64>,
    /// The sequence number of the event at which the violation happened. A stall has none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub event: Option<u64>,
    /// The client operations involved, such as `c2.5`.
    pub ops: Vec<String>,
    /// The nodes involved, such as `n1`.
    pub nodes: Vec<String>,
    /// The sequence numbers of the events that prove the violation.
    pub core: Vec<u64>,
    /// The events that led to the violation, one per line. At most the first violation has them.
    /// A sweep may leave them out, except for the examples in its summary.
    pub explanation: Vec<String>,
}

/// The first event at which two runs of the same seed differ.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Divergence {
    /// The event's sequence number.
    pub seq: u64,
    /// The event's simulated time, in nanoseconds.
    pub t: u64,
    /// An excerpt of the first run's trace line, unless that run had ended.
    pub first: Option<String>,
    /// An excerpt of the second run's trace line, unless that run had ended.
    pub second: Option<String>,
}

impl Divergence {
    /// Returns the differing event of each run, or a placeholder if that run had already ended.
    #[must_use]
    pub fn excerpts(&self) -> [&str; 2] {
        [&self.first, &self.second].map(|line| line.as_deref().unwrap_or("(end of trace)"))
    }
}

impl RunRecord {
    /// Creates a record that has only `verdict`, with its reason and its violations.
    #[must_use]
    pub fn new(verdict: &Verdict) -> Self {
        RunRecord {
            kind: "run".to_owned(),
            v: RESULT_FORMAT_VERSION.to_owned(),
            verdict: Tally::of(verdict).verdict(Question::AnyViolation),
            reason: if let Verdict::Inconclusive(why) = verdict {
                Some(why.to_string())
            } else {
                None
            },
            scenario: None,
            seed: None,
            settings: BTreeMap::new(),
            violations: verdict.violations().iter().map(ViolationRecord::from).collect(),
            hash: None,
            events: None,
            verified: None,
            diverged: None,
            file: None,
            report: None,
            reproduce: None,
            chunk: None,
            details: Value::Null,
        }
    }

    /// Attaches the lines that explain the first violation, if there is one.
    #[must_use]
    pub fn with_explanation(mut self, explanation: Vec<String>) -> Self {
        if let Some(first) = self.violations.first_mut() {
            first.explanation = explanation;
        }
        self
    }

    /// Returns the violations that are neither known nor expected.
    pub fn new_violations(&self) -> impl Iterator<Item = &ViolationRecord> {
        self.violations.iter().filter(|violation| violation.status == Status::New)
    }

    /// Returns whether this is a seed of a sweep that has neither passed nor failed, because it is
    /// still running or was abandoned.
    #[must_use]
    pub fn is_unfinished(&self) -> bool {
        self.verdict == TestVerdict::Incomplete
    }

    /// Returns the scenario and the seed of a run in a sweep, which always has both.
    #[must_use]
    pub fn run_id(&self) -> RunId {
        RunId {
            seed: self.seed.unwrap_or_default(),
            scenario: self.scenario.clone().unwrap_or_default(),
        }
    }

    /// Formats the record as a line of JSON, including its newline.
    #[must_use]
    pub fn to_line(&self) -> String {
        json(self)
    }
}

impl From<&Violation> for ViolationRecord {
    fn from(violation: &Violation) -> Self {
        ViolationRecord {
            sig: violation.signature.clone(),
            circumstances: violation.circumstances.clone(),
            status: violation.status.clone(),
            subject: violation.subject().to_string(),
            message: violation.message.clone(),
            remarks: violation.remarks.clone(),
            // Replicas that differ are also reported at the deadline, but waiting would not cure them.
            deadline: violation.deadline.filter(|_| !violation.is_from(CheckId::Convergence)),
            t: (violation.at > 0).then_some(violation.at),
            event: violation.happened.map(|moment| moment.seq),
            ops: violation.ops.iter().map(ToString::to_string).collect(),
            nodes: violation.nodes.iter().map(|node| format!("n{node}")).collect(),
            core: violation.core.clone(),
            explanation: Vec::new(),
        }
    }
}

/// Serializes a path even if it isn't valid UTF-8, for which serde would return an error.
fn serialize_path<S: serde::Serializer>(path: &Option<PathBuf>, out: S) -> Result<S::Ok, S::Error> {
    path.as_ref().map(|path| path.to_string_lossy()).serialize(out)
}

/// Returns the JSON Schema of a [`RunRecord`].
#[must_use]
pub fn run_record_schema() -> Value {
    schema_for::<RunRecord>("Squall run record")
}

/// Returns a JSON Schema of `T` without references.
pub(crate) fn schema_for<T: JsonSchema>(title: &str) -> Value {
    let settings =
        SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
    let mut schema = settings.into_generator().into_root_schema_for::<T>().to_value();
    schema["title"] = title.into();
    schema
}

/// Formats a value as a line of JSON.
pub(crate) fn json(line: &impl serde::Serialize) -> String {
    let mut text = serde_json::to_string(line).expect("a record is serializable");
    text.push('\n');
    text
}
