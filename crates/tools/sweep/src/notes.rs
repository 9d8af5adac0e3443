//! Notes on what has happened in a run, such as a long outage, and their totals in a sweep.
//!
//! Such an observation is no violation, but it may be the only sign of a bug. `squall run` prints the
//! notes of its run. A sweep gets the same notes from each of its runs, and prints one for each topic,
//! with the seed that shows it best.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An observation about one run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Note {
    /// The name under which a sweep groups similar notes, such as `outage`.
    pub topic: String,
    /// The sentence for the user.
    pub text: String,
    /// The length of the outage that the note is about, if any, in simulated nanoseconds.
    pub duration: Option<u64>,
    /// Whether the faults of any sweep cause this in a few runs, so that it only matters in most.
    pub is_routine: bool,
}

/// The notes on one topic in many runs of a scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NoteTotals {
    /// The number of runs with such a note.
    pub runs: u64,
    /// The note with the longest duration. In a tie, it is that of the lowest seed.
    pub example: Note,
    /// The seed of the example.
    pub seed: u64,
}

impl NoteTotals {
    /// Returns the totals of one run by topic.
    pub(crate) fn of_run(seed: u64, notes: Vec<Note>) -> BTreeMap<String, NoteTotals> {
        let mut totals: BTreeMap<String, NoteTotals> = BTreeMap::new();
        for note in notes {
            if totals.get(&note.topic).is_none_or(|other| other.example.duration < note.duration) {
                totals.insert(note.topic.clone(), NoteTotals { runs: 1, example: note, seed });
            }
        }
        totals
    }

    /// Adds the totals of other runs.
    pub(crate) fn add(&mut self, other: &NoteTotals) {
        self.runs += other.runs;
        if other.rank() > self.rank() {
            self.example = other.example.clone();
            self.seed = other.seed;
        }
    }

    /// Returns a key that is largest for the best example.
    pub(crate) fn rank(&self) -> (Option<u64>, Reverse<u64>) {
        (self.example.duration, Reverse(self.seed))
    }
}
