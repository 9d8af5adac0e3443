//! How did a run end? The last line of its trace.

use std::collections::BTreeMap;

use squall_system::MessageKind;

use crate::event::{Event, Kind};
use crate::form::{Counts, Hex, MaybeText, Number, SomeText, Text, fields};

fields! {
    /// The last line of a trace.
    #[derive(Clone, Debug, PartialEq, Eq)]
    Footer {
        /// How many events there are.
        events: u64 = Number,
        /// The hash of the run, as [`crate::RunHash::value`] has it.
        hash: u64 = Hex,
        /// `pass`, `fail` or `unknown`.
        verdict: String = Text,
        /// Why, in a sentence; may be empty.
        reason: String = SomeText,
        /// `check/kind` of the first violation of a failure.
        signature: Option<String> = MaybeText("sig"),
        /// How many events there are of each kind, and messages of each type; see [`count`].
        counts: BTreeMap<String, u64> = Counts,
    }
}

/// Counts an event under its kind, and a message under its type too (`msg.send:Append`).
pub fn count(counts: &mut BTreeMap<String, u64>, event: &Event) {
    let name = event.kind.name();
    add(counts, name);
    if let Kind::Send { summary, .. } = &event.kind
        && summary.kind != MessageKind::Other
    {
        add(counts, &format!("{name}:{}", summary.kind.name()));
    }
}

fn add(counts: &mut BTreeMap<String, u64>, name: &str) {
    match counts.get_mut(name) {
        Some(number) => *number += 1,
        None => {
            counts.insert(name.into(), 1);
        }
    }
}
