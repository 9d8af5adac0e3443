//! The footer of a trace.

use std::collections::BTreeMap;

use squall_system::MessageKind;

use crate::event::{Event, Kind};
use crate::form::{Counts, Hex, MaybeText, Number, SomeText, Text, fields};

fields! {
    /// The last line of a trace, which records how the run ended.
    #[derive(Clone, Debug, PartialEq, Eq)]
    Footer {
        /// The total number of events.
        events: u64 = Number,
        /// The hash of all events in the run.
        hash: u64 = Hex,
        /// The verdict: `pass`, `fail` or `unknown`.
        verdict: String = Text,
        /// A one-sentence explanation of the verdict. May be empty.
        reason: String = SomeText,
        /// The signature (`check/kind`) of the first violation, if the run failed.
        signature: Option<String> = MaybeText("sig"),
        /// The number of events of each kind, and of sent messages of each type (for example
        /// `msg.send:Append`).
        counts: BTreeMap<String, u64> = Counts,
    }
}

/// Increments the counter for the kind of `event`. A sent message also increments the counter for
/// its type, such as `msg.send:Append`.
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
