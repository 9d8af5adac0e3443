//! The result of a single run, before it is added to a chunk record.

use std::collections::BTreeSet;

use squall_trace::Histogram;

use super::SeedFinding;

/// The result of a single run, as input to a chunk record.
#[derive(Clone, Debug)]
pub struct RunRecord {
    /// The seed of the run.
    pub seed: u64,
    /// The trace hash, or `None` if the run didn't complete.
    pub hash: Option<u64>,
    /// Whether the run was repeated in a fresh process.
    pub repeated: bool,
    /// The run's counters, such as elections or crashes, by name.
    pub counters: Vec<(&'static str, u64)>,
    /// The coverage points that the run reached.
    pub coverage: Vec<CoverageHits>,
    /// The name of each check, and whether the run exercised it.
    pub exercised: Vec<(&'static str, bool)>,
    /// The unsupported faults and operations that were skipped, each with the reason.
    pub skipped: Vec<(std::borrow::Cow<'static, str>, &'static str)>,
    /// The run's knob labels.
    pub knobs: BTreeSet<String>,
    /// The durations of the run's recoveries.
    pub recoveries: Histogram,
    /// The details of the run, if it didn't pass.
    pub finding: Option<SeedFinding>,
}

/// A coverage point that was reached in one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CoverageHits {
    /// The name of the coverage point.
    pub name: String,
    /// The number of times that the run reached it.
    pub hits: u64,
    /// The kinds of fault that were active during at least one of the hits.
    pub faults: BTreeSet<String>,
}

impl RunRecord {
    /// Creates a record that has only a seed and its knob labels.
    #[must_use]
    pub fn new(seed: u64, knobs: BTreeSet<String>) -> Self {
        RunRecord {
            seed,
            hash: None,
            repeated: false,
            counters: Vec::new(),
            coverage: Vec::new(),
            exercised: Vec::new(),
            skipped: Vec::new(),
            knobs,
            recoveries: Histogram::default(),
            finding: None,
        }
    }
}
