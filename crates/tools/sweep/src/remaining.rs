//! The failures that would remain in a group's runs if its suggested entry were a known failure.

use std::collections::{BTreeMap, BTreeSet};

use squall_trace::CheckId;

use crate::run_record::{RunId, RunRecord, ViolationRecord};

/// The most runs that a sentence names.
const MAX_NAMED_RUNS: usize = 4;

/// The other failures of the runs that have one new failure.
#[derive(Default)]
pub(crate) struct Remaining {
    /// The runs with each other new label.
    others: BTreeMap<String, BTreeSet<RunId>>,
    /// The runs in which the failure has stopped a node, but which have no stall.
    stopped: BTreeSet<RunId>,
}

impl Remaining {
    /// Adds a `run` that has the failure as its `violation`.
    pub(crate) fn add(&mut self, run: &RunRecord, violation: &ViolationRecord) {
        for other in run.new_violations().filter(|other| other.label() != violation.label()) {
            self.others.entry(other.label()).or_default().insert(run.run_id());
        }

        // A new failure ends a run before its health check, but a known one doesn't.
        let is_stall = |other: &ViolationRecord| other.sig.check() == Some(CheckId::Liveness);
        if matches!(violation.sig.kind(), "halt" | "panic" | "hung")
            && !run.new_violations().any(is_stall)
        {
            self.stopped.insert(run.run_id());
        }
    }

    /// Returns a sentence for each failure that would or may remain.
    pub(crate) fn describe(&self) -> Vec<String> {
        let mut sentences = Vec::new();
        for (label, runs) in &self.others {
            sentences.push(format!("This leaves {label} in {}.", name_runs(runs)));
        }
        if !self.stopped.is_empty() {
            sentences.push(format!(
                "If the node can't start again, this also reveals a stall, such as \
                 liveness/not-converged, in {}.",
                name_runs(&self.stopped)
            ));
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
