//! The failures that would remain in a group's runs if its suggested entry were a known failure.

use std::collections::{BTreeMap, BTreeSet};

use crate::run_record::{RunId, RunRecord, ViolationRecord};

/// The most runs that a sentence names.
const MAX_NAMED_RUNS: usize = 4;

/// The other failures of the runs that have one new failure.
#[derive(Default)]
pub(crate) struct Remaining {
    /// The runs with each other new label.
    others: BTreeMap<String, BTreeSet<RunId>>,
}

impl Remaining {
    /// Adds a `run` that has the failure as its `violation`.
    pub(crate) fn add(&mut self, run: &RunRecord, violation: &ViolationRecord) {
        for other in run.new_violations().filter(|other| other.label() != violation.label()) {
            self.others.entry(other.label()).or_default().insert(run.run_id());
        }
    }

    /// Returns a sentence for each failure that would remain.
    pub(crate) fn describe(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        for (label, runs) in &self.others {
            sentences.push(format!("This leaves {label} in {}.", name_runs(runs)));
        }
        sentences
    }
}

fn name_runs(runs: &BTreeSet<RunId>) -> String {
    let named = Vec::from_iter(runs.iter().take(MAX_NAMED_RUNS).map(RunId::to_string)).join(", ");
    match runs.len().saturating_sub(MAX_NAMED_RUNS) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
