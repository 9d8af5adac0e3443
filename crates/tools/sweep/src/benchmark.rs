//! Results of the detection benchmark, which measures how quickly Squall finds each injected bug.
//!
//! A *trial* runs consecutive seeds of one scenario with one injected bug until a seed fails. A
//! *row* holds all trials for one bug and scenario. The number of seeds until detection is
//! deterministic for a given build, so it can be compared across machines. CPU time is
//! machine-dependent, but reflects the real cost.
//!
//! This module only stores, compares and formats the results; the CLI runs the trials.

pub mod power;
pub mod strategy;
pub mod table;

use serde::{Deserialize, Serialize};

pub use power::{ChangeKind, DetectionChange, compare};
pub use strategy::Strategy;
pub use table::{render_markdown, render_text};

/// The distance between the first seeds of consecutive trials, which keeps their seeds disjoint.
pub const TRIAL_SEED_STRIDE: u64 = 1_000_000;

/// One trial: consecutive seeds of a scenario with an injected bug, run until detection or the seed
/// limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Trial {
    /// The trial's number. Its first seed is this number times one million.
    pub base: u64,
    /// The number of seeds run, including the one that detected the bug.
    pub seeds: u64,
    /// The total CPU time of those runs, in microseconds.
    pub cpu_us: u64,
    /// The detection, or `None` if the seed limit was reached first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<Detection>,
}

/// The run that detected an injected bug.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detection {
    /// The failing seed.
    pub seed: u64,
    /// The signature of the run's first violation.
    pub sig: String,
}

/// All trials for one injected bug in one scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BugTrials {
    /// The ID of the injected bug.
    pub flaw: String,
    /// The name of the scenario.
    pub scenario: String,
    /// The signature patterns that the bug is expected to produce; see [`is_expected`].
    pub expected: Vec<String>,
    /// The trials, in order of their numbers.
    pub hunts: Vec<Trial>,
}

/// The complete results of a detection benchmark.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BenchmarkResults {
    /// The version of Squall that produced the results.
    pub squall: String,
    /// The name of the modification applied to the scenarios.
    pub strategy: String,
    /// The seed limit per trial, or `None` if each bug used its own limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub seeds_max: Option<u64>,
    /// One row per bug and scenario, in the order in which the bugs were requested.
    pub rows: Vec<BugTrials>,
}

/// The minimum, median and maximum of a measurement across trials.
///
/// A trial that missed the bug counts as infinite, which is represented by `None`. For an even
/// number of trials, the upper median is used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MedianRange {
    /// The minimum.
    pub min: Option<u64>,
    /// The median.
    pub median: Option<u64>,
    /// The maximum.
    pub max: Option<u64>,
}

impl MedianRange {
    fn from_values(values: impl Iterator<Item = Option<u64>>) -> Self {
        let mut values: Vec<u64> = values.map(|value| value.unwrap_or(u64::MAX)).collect();
        values.sort_unstable();
        let at = |index: usize| values.get(index).copied().filter(|&value| value < u64::MAX);
        MedianRange {
            min: at(0),
            median: at(values.len() / 2),
            max: at(values.len().saturating_sub(1)),
        }
    }
}

impl BugTrials {
    /// Returns the number of trials that detected the bug.
    #[must_use]
    pub fn detections(&self) -> usize {
        self.hunts.iter().filter(|trial| trial.found.is_some()).count()
    }

    /// Returns the number of trials that detected the bug with an expected signature.
    #[must_use]
    pub fn expected_detections(&self) -> usize {
        let found = self.hunts.iter().filter_map(|trial| trial.found.as_ref());
        found.filter(|found| is_expected(&self.expected, &found.sig)).count()
    }

    /// Returns the spread of the number of seeds until detection.
    #[must_use]
    pub fn seeds(&self) -> MedianRange {
        MedianRange::from_values(
            self.hunts.iter().map(|trial| trial.found.as_ref().map(|_| trial.seeds)),
        )
    }

    /// Returns the spread of the CPU time until detection, in microseconds.
    #[must_use]
    pub fn cpu_us(&self) -> MedianRange {
        MedianRange::from_values(
            self.hunts.iter().map(|trial| trial.found.as_ref().map(|_| trial.cpu_us)),
        )
    }

    /// Returns each detected signature with its count, most frequent first.
    #[must_use]
    pub fn signatures(&self) -> Vec<(&str, usize)> {
        let mut counted: Vec<(&str, usize)> = Vec::new();
        for found in self.hunts.iter().filter_map(|trial| trial.found.as_ref()) {
            match counted.iter_mut().find(|(sig, _)| *sig == found.sig) {
                Some((_, count)) => *count += 1,
                None => counted.push((&found.sig, 1)),
            }
        }
        counted.sort_by(|a, b| b.1.cmp(&a.1).then(a.0.cmp(b.0)));
        counted
    }
}

impl BenchmarkResults {
    /// Returns the bugs that no trial detected in any scenario, in row order.
    #[must_use]
    pub fn undetected_bugs(&self) -> Vec<&str> {
        let found = |bug: &str| self.rows.iter().any(|row| row.flaw == bug && row.detections() > 0);
        let mut bugs: Vec<&str> = Vec::new();
        for row in &self.rows {
            if !bugs.contains(&row.flaw.as_str()) && !found(&row.flaw) {
                bugs.push(&row.flaw);
            }
        }
        bugs
    }

    /// Returns the bugs that were detected, but never with an expected signature.
    #[must_use]
    pub fn misidentified_bugs(&self) -> Vec<&str> {
        let rows = || self.rows.iter();
        let mut bugs: Vec<&str> = Vec::new();
        for row in rows().filter(|row| row.detections() > 0) {
            let named =
                rows().any(|other| other.flaw == row.flaw && other.expected_detections() > 0);
            if !named && !bugs.contains(&row.flaw.as_str()) {
                bugs.push(&row.flaw);
            }
        }
        bugs
    }

    /// Returns each bug's row with the lowest median CPU time. Rows whose median trial missed the
    /// bug are ignored.
    #[must_use]
    pub fn fastest_rows(&self) -> Vec<&BugTrials> {
        let mut best: Vec<&BugTrials> = Vec::new();
        for row in self.rows.iter().filter(|row| row.cpu_us().median.is_some()) {
            match best.iter_mut().find(|other| other.flaw == row.flaw) {
                Some(other) if row.cpu_us().median < other.cpu_us().median => *other = row,
                Some(_) => {}
                None => best.push(row),
            }
        }
        best
    }

    /// Returns the geometric mean of the rows' median CPU times in microseconds, or 0 if there are
    /// no rows. A trial that missed the bug contributes the time that it used.
    #[must_use]
    #[expect(
        clippy::float_arithmetic,
        reason = "the mean is only displayed, and never affects a run"
    )]
    pub fn geometric_mean_us<'a>(rows: impl Iterator<Item = &'a BugTrials>) -> u64 {
        let used = |row: &BugTrials| {
            MedianRange::from_values(row.hunts.iter().map(|trial| Some(trial.cpu_us))).median
        };
        let logs: Vec<f64> = rows.filter_map(used).map(|us| (us.max(1) as f64).ln()).collect();
        if logs.is_empty() {
            return 0;
        }
        (logs.iter().sum::<f64>() / logs.len() as f64).exp().round() as u64
    }

    /// Serializes the results as JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string(self).expect("the results are serializable");
        // Put each row and trial on its own line, to keep diffs readable.
        for (from, to) in [("{\"flaw\"", "\n{\"flaw\""), ("{\"base\"", "\n  {\"base\"")] {
            text = text.replace(from, to);
        }
        text.push('\n');
        text
    }

    /// Parses results from JSON.
    ///
    /// # Errors
    ///
    /// Returns the parser's message, which includes the line number.
    pub fn from_json(text: &str) -> Result<BenchmarkResults, String> {
        serde_json::from_str(text).map_err(|error| error.to_string())
    }
}

/// Returns whether `sig` matches any of the `expected` patterns.
///
/// The pattern `check/kind` also matches `check/kind#detail`, and `check` or `check/*` matches
/// every signature of that check.
#[must_use]
pub fn is_expected(expected: &[String], sig: &str) -> bool {
    expected.iter().any(|expected| {
        let check = expected.strip_suffix("/*").unwrap_or(expected);
        match sig.strip_prefix(check) {
            Some("") => true,
            Some(rest) if check.contains('/') => rest.starts_with('#'),
            Some(rest) => rest.starts_with('/'),
            None => false,
        }
    })
}

#[cfg(test)]
pub(crate) mod tests;
