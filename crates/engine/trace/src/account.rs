//! The account of a result: what its runs have checked, excused, relaxed and left out.
//!
//! A pass only means as much as was tested, so every result comes with an [`Account`]. One function,
//! [`Account::new`], derives it from the [`ScenarioTotals`] of one run, of a test's seeds or of a sweep.
//! The terminal, JSON, the pages and `cargo test` only display it.
//!
//! A long list of notes hides the one that matters. Each [`Note`] therefore has a [`NoteKind`], which
//! ranks it, and a terminal only shows the first few.

mod observations;
#[cfg(test)]
mod tests;
mod totals;

use std::collections::BTreeSet;
use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use squall_system::RaftEventKind::{Persisted, Recovered};
use squall_system::RaftEventKinds;

pub use self::observations::{Observation, ObservationTotals};
pub use self::totals::{CheckTotals, Extent, ScenarioTotals, add_counts, merge_maps};
use crate::codec::{AccountFields, codecs};
use crate::quantity::format_count;

codecs! {
    for AccountFields: Account => Account { |account| account, |wire| wire }
}

/// The text of the note that every result has if a workaround is on.
pub const WORKAROUND_WARNING: &str =
    "your production system still has the bugs that node.workarounds hides";

/// The number of lines that notes may take in a terminal, besides the exemptions.
const MAX_LINES: usize = 3;

/// The columns that a terminal has left for a note after its label.
const LINE_WIDTH: usize = 70;

/// The characters that fit on two lines, of which wrapping leaves the end of the first unused.
const TWO_LINES_WIDTH: usize = 115;

/// The subject of a note. The kinds are ordered from the most to the least important.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum NoteKind {
    /// A rule has excused a failure.
    Exemption,
    /// One of the user's own checks didn't run.
    OwnCheck,
    /// The simulator hides a bug of the system's Raft library.
    Workaround,
    /// A setting makes the test less demanding.
    Relaxed,
    /// One of Squall's checks didn't run.
    CheckOff,
    /// Something else deserves a look, such as a long outage.
    Remark,
    /// A gap that most results have, or that matters little to this one. A terminal only counts it.
    Minor,
    /// A feature that the system doesn't declare, or that the scenario doesn't use. A terminal only
    /// mentions it with `-v`.
    #[serde(other)]
    Unused,
}

/// A fact that weakens a result without changing its verdict.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct Note {
    /// The subject of the note.
    pub kind: NoteKind,
    /// A sentence, or the heading of the `items`.
    pub text: String,
    /// The checks, keys or faults that the note is about.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub items: Vec<String>,
}

impl Note {
    /// Creates a note without items.
    pub fn sentence(kind: NoteKind, text: impl Into<String>) -> Self {
        Note { kind, text: text.into(), items: Vec::new() }
    }

    /// Creates a list under a `heading`, or returns `None` if there are no items.
    pub fn list(
        kind: NoteKind,
        heading: impl Into<String>,
        items: impl IntoIterator<Item = impl Into<String>>,
    ) -> Option<Self> {
        let items: Vec<String> = items.into_iter().map(Into::into).collect();
        (!items.is_empty()).then(|| Note { kind, text: heading.into(), items })
    }

    /// Creates the warning about the known failures, given by name, that accept a symptom without any
    /// evidence.
    pub fn broad_known_failures<'a>(names: impl IntoIterator<Item = &'a String>) -> Option<Self> {
        Note::list(NoteKind::Relaxed, "without `events`, these entries hide other bugs", names)
    }

    /// Names the rules that need both `persisted` and `recovered`, although their checks don't, unless
    /// the system has `reported` those.
    #[must_use]
    pub fn unchecked_restarts(reported: RaftEventKinds) -> Option<Self> {
        let missing = match (reported.contains(Persisted), reported.contains(Recovered)) {
            (true, true) => return None,
            (true, false) => "`recovered`",
            (false, true) => "`persisted`",
            (false, false) => "`persisted` and `recovered`",
        };
        let rules = "spec/sync-skipped is off, and so is term-monotonic across a restart";
        Some(Note::sentence(NoteKind::CheckOff, format!("without {missing}, {rules}")))
    }

    /// Creates a note from a remark of a server's trial.
    #[must_use]
    pub fn from_trial(remark: &str) -> Self {
        Note::sentence(NoteKind::Remark, format!("trial: {remark}"))
    }

    /// Formats the note with as many items as fit on a line. It has at least one, unless the heading
    /// alone is the message.
    #[must_use]
    pub fn brief(&self) -> String {
        let with = |shown: usize| match self.items.len().saturating_sub(shown) {
            0 => self.to_string(),
            more => format!("{}: {} and {more} more", self.text, self.items[..shown].join(", ")),
        };

        // Any of the relaxed keys may be the one that hides a bug, so they get a second line.
        let width = if self.kind == NoteKind::Relaxed { TWO_LINES_WIDTH } else { LINE_WIDTH };

        // A long run can have thousands of items, but each takes at least one column.
        let mut candidates = (1..=self.items.len().min(LINE_WIDTH)).rev().map(with);
        match candidates.find(|line| line.len() <= width) {
            Some(line) => line,
            None if self.kind == NoteKind::Workaround => self.text.clone(),
            None => with(1),
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.items.is_empty() {
            return f.write_str(&self.text);
        }
        write!(f, "{}: {}", self.text, self.items.join(", "))
    }
}

/// What a result has checked, excused, relaxed and left out.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
pub struct Account {
    /// The checks that some run has tested, and that none has violated.
    pub held: Vec<String>,
    /// Everything that weakens the result, starting with the most important.
    pub notes: Vec<Note>,
}

impl Account {
    /// Returns the account of all runs of the `scenarios`.
    #[must_use]
    pub fn new(scenarios: &[ScenarioTotals]) -> Self {
        let mut sum = ScenarioTotals::default();
        scenarios.iter().for_each(|scenario| sum.add(scenario));

        let mut account = Account { held: sum.held_checks(), notes: Vec::new() };
        // Among the notes of one kind, a limit of the test precedes what these runs happened to miss.
        account.extend(observations::describe(&sum, scenarios));
        account.extend(scenarios.iter().flat_map(|scenario| scenario.own_notes(&sum)));
        account.extend(sum.notes_on_all_runs());

        // A gap in the testing casts doubt on a pass. If every run has failed, there is none to doubt,
        // and the failures have probably caused the gaps.
        if sum.runs > 0 && sum.failed_runs == sum.runs {
            for note in &mut account.notes {
                if !matches!(note.kind, NoteKind::Exemption | NoteKind::Workaround) {
                    note.kind = note.kind.max(NoteKind::Minor);
                }
            }
            account.notes.sort_by_key(|note| note.kind);
        }
        account
    }

    /// Adds `notes` in the order of their kinds. Lists with the same heading are merged.
    pub fn extend(&mut self, notes: impl IntoIterator<Item = Note>) {
        for note in notes {
            let Some(same) = self.notes.iter_mut().find(|other| other.text == note.text) else {
                self.notes.push(note);
                continue;
            };
            let listed = BTreeSet::from_iter(same.items.clone());
            same.items.extend(note.items.into_iter().filter(|item| !listed.contains(item)));
            same.kind = same.kind.min(note.kind);
        }
        self.notes.sort_by_key(|note| note.kind);
    }

    /// Returns the lines to print in a terminal, each with its label.
    ///
    /// Unless `is_verbose` is set, these are the exemptions, the most important notes that fit into
    /// three lines, and the number of the others, with the `flag` that shows them.
    #[must_use]
    pub fn lines(&self, is_verbose: bool, flag: &str) -> Vec<(&'static str, String)> {
        let others = self.notes.partition_point(|note| note.kind == NoteKind::Exemption);
        let (exemptions, notes) = self.notes.split_at(others);
        let mut lines =
            Vec::from_iter(exemptions.iter().map(|note| ("exempt", note.items.join(", "))));

        if is_verbose {
            lines.extend(notes.iter().map(|note| ("note", note.to_string())));
            if !self.held.is_empty() {
                lines.push(("held", self.held.join(", ")));
            }
            return lines;
        }

        // Users ship the bugs that a workaround hides, so no other note may crowd that warning out.
        let is_essential = |note: &Note| note.kind == NoteKind::Workaround;
        let mut used = notes.iter().filter(|note| is_essential(note)).count();
        let mut omitted = 0;
        for note in notes.iter().filter(|note| note.kind != NoteKind::Unused) {
            let text = note.brief();
            if !is_essential(note) {
                used += text.len().div_ceil(LINE_WIDTH);
            }

            if is_essential(note) || used <= MAX_LINES && note.kind != NoteKind::Minor {
                lines.push(("note", text));
            } else {
                omitted += 1;
            }
        }

        if omitted > 0 {
            let count = format_count(omitted, "note", "notes");
            lines.push(("more", format!("{count}, which {flag} shows")));
        }
        lines
    }
}
