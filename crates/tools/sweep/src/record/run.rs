//! What is known of one run before it is added to a record.

use std::collections::BTreeSet;

use squall_trace::Histogram;

use super::Finding;

/// What there is to know of a run.
#[derive(Clone, Debug)]
pub struct RunRecord {
    /// The seed.
    pub seed: u64,
    /// The hash over all events; `None` if the process ended on the way.
    pub hash: Option<u64>,
    /// Whether it was run again in a fresh process.
    pub twice: bool,
    /// What happened, in numbers.
    pub counters: Vec<(&'static str, u64)>,
    /// Situations that were reached.
    pub situations: Vec<SituationHits>,
    /// Each check, and whether it had something to judge.
    pub exercised: Vec<(&'static str, bool)>,
    /// What the contract of the system rules out, and why.
    pub left_out: Vec<(std::borrow::Cow<'static, str>, &'static str)>,
    /// Which of the scenario's random faults the seed drew.
    pub knobs: BTreeSet<String>,
    /// How long the cluster took each time to answer again.
    pub recoveries: Histogram,
    /// What is written of the run if it did not pass.
    pub finding: Option<Finding>,
}

/// A situation that a run reached.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SituationHits {
    /// Its name.
    pub name: String,
    /// How often it was reached.
    pub hits: u64,
    /// The kinds of fault that were on at one of these moments.
    pub faults: BTreeSet<String>,
}

impl RunRecord {
    /// A run of which nothing is known but what its seed drew.
    #[must_use]
    pub fn new(seed: u64, knobs: BTreeSet<String>) -> Self {
        RunRecord {
            seed,
            hash: None,
            twice: false,
            counters: Vec::new(),
            situations: Vec::new(),
            exercised: Vec::new(),
            left_out: Vec::new(),
            knobs,
            recoveries: Histogram::default(),
            finding: None,
        }
    }
}
