//! The lines of a trace that this build doesn't know.
//!
//! Another build may have kinds of event, fields and values that this one lacks. The reader keeps
//! such a line as text, so that commands can show it, and can tell that evidence is missing.

use serde_json::Value;
use squall_history::line::parse_prefixed_number;
use squall_system::{Nanos, NodeId};

use crate::text::{escape_controls, format_column_time};

/// A line of a trace with a kind, a field or a value that this build doesn't know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownLine {
    /// The one-based line number.
    pub number: u64,
    /// The number of events before this line, which is also its `seq` if it is an event.
    pub events: u64,
    /// Whether the line is an event, and not an annotation such as a log record.
    pub is_event: bool,
    /// The line's virtual time in nanoseconds or, if it has none, that of the preceding event.
    pub at: Nanos,
    /// The line's `k`, or an empty string if it has none.
    pub kind: String,
    /// The line's `node`, if it has one.
    pub node: Option<NodeId>,
    /// The JSON of the line, without line breaks.
    pub text: String,
}

impl UnknownLine {
    /// Keeps the `fields` of the line with this `number`, which follows `events` events. `now` is the
    /// time of the last of those.
    pub(crate) fn new(fields: &Value, number: u64, events: u64, now: Nanos) -> Self {
        UnknownLine {
            number,
            events,
            is_event: fields.get("seq").is_some(),
            at: fields["t"].as_u64().unwrap_or(now),
            kind: fields["k"].as_str().unwrap_or_default().to_owned(),
            node: fields["node"].as_str().and_then(|node| parse_prefixed_number(node, 'n')),
            text: fields.to_string(),
        }
    }

    /// Formats the line with the same columns as [an event](crate::text::format_event_line).
    #[must_use]
    pub fn format_line(&self) -> String {
        format!("{} ??  {}", format_column_time(self.at), escape_controls(&self.text))
    }

    /// Returns a sentence about the unknown lines of a trace, of which this is the first of `count`.
    #[must_use]
    pub fn describe_all(&self, count: usize) -> String {
        let more = if count > 1 { format!(" and {} more", count - 1) } else { String::new() };
        format!("this build of Squall doesn't know line {}{more} of the trace", self.number)
    }
}
