//! Observations on what has happened in a run, such as a long outage, and their totals over many runs.
//!
//! Such an observation is no violation, but it may be the only sign of a bug. An account has one note
//! for each topic, with the seed that shows it best.

use std::cmp::Reverse;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Note, NoteKind, ScenarioTotals};
use crate::quantity::format_thousands;

/// An observation about one run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Observation {
    /// The name under which similar observations are grouped, such as `outage`.
    pub topic: String,
    /// The sentence for the user.
    pub text: String,
    /// The length of the outage that the observation is about, if any, in simulated nanoseconds.
    pub duration: Option<u64>,
    /// Whether the faults of any sweep cause this in a few runs, so that it only matters in most.
    pub is_routine: bool,
    /// The kind of its note, if that is not a remark.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<NoteKind>,
}

/// The observations on one topic in many runs of a scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ObservationTotals {
    /// The number of runs with such an observation.
    pub runs: u64,
    /// The observation with the longest duration. In a tie, it is that of the lowest seed.
    pub example: Observation,
    /// The seed of the example.
    pub seed: u64,
}

impl ObservationTotals {
    /// Adds the totals of other runs.
    pub fn add(&mut self, other: &ObservationTotals) {
        self.runs += other.runs;
        if other.rank() > self.rank() {
            self.example = other.example.clone();
            self.seed = other.seed;
        }
    }

    /// Returns a key that is largest for the best example.
    fn rank(&self) -> (Option<u64>, Reverse<u64>) {
        (self.example.duration, Reverse(self.seed))
    }
}

/// Returns a note for each topic in the `sum` of the `scenarios`, starting with the longest outage.
pub(super) fn describe(sum: &ScenarioTotals, scenarios: &[ScenarioTotals]) -> Vec<Note> {
    let mut topics = Vec::from_iter(&sum.observations);
    topics.sort_by_key(|(_, totals)| Reverse(totals.example.duration));

    let mut notes = Vec::new();
    for (topic, totals @ ObservationTotals { runs, example, seed }) in topics {
        // The harshest combinations of faults give a correct system a long outage in one run of ten.
        let is_rare = example.is_routine && 2 * runs <= sum.runs
            || topic == "outage" && 10 * runs <= sum.runs;
        let kind = example.kind.unwrap_or(NoteKind::Remark);
        let kind = if is_rare { kind.max(NoteKind::Minor) } else { kind };

        let source = scenarios.iter().find(|scenario| {
            scenario.observations.get(topic).is_some_and(|found| found.rank() == totals.rank())
        });
        let run = format!("{} seed {seed}", source.map_or("", |scenario| &scenario.name));
        let count = format_thousands(*runs);
        let origin = match (runs, example.duration) {
            _ if sum.runs == 1 => String::new(),
            (1, _) => format!(" ({run})"),
            (_, Some(_)) => format!(" ({run}, the longest of {count} such runs)"),
            (_, None) => format!(" ({run}, one of {count} such runs)"),
        };
        notes.push(Note::sentence(kind, format!("{}{origin}", example.text)));
    }
    notes
}
