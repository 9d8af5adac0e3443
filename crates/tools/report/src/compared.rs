//! The summary shown in a report that compares two runs.

use serde_json::{Value, json};
use squall_trace::text;

use crate::diff::{diff, render};
use crate::subject::Subject;

/// The maximum number of differing outcomes to list.
const LINES_MAX: usize = 40;

/// The text of a report that compares two runs.
pub(crate) struct Compared {
    /// Either `same` or `differ`.
    pub(crate) verdict: &'static str,
    /// The signature or verdict of each run.
    pub(crate) signature: String,
    /// A description of the common prefix and the first differing events.
    pub(crate) sentence: String,
    /// The time of the divergence and the full text diff, for the report's script.
    pub(crate) about: Value,
}

impl Compared {
    pub(crate) fn of(a: &Subject, b: &Subject) -> Compared {
        let found = diff(&a.events, &b.events);
        let end = |subject: &Subject| match subject.violations.first() {
            Some(violation) => violation.signature(),
            None => subject.verdict.clone(),
        };
        let first = |position: usize| match found.first[position] {
            Some(event) => format!("{} {}", text::who(&event.kind), text::what(&event.kind)),
            None => "the run is over".to_owned(),
        };
        let at = found.first.iter().flatten().map(|event| event.at).min();
        let sentence = match at {
            None => "Both runs have the same events.".to_owned(),
            Some(at) => format!(
                "Equal for {} events, until {}. Then in A: {}. In B: {}.",
                found.same,
                text::time(at),
                first(0),
                first(1)
            ),
        };
        let end_of_all = a.events.last().map_or(0, |event| event.at);
        Compared {
            verdict: if found.is_none() { "same" } else { "differ" },
            signature: format!("A: {}  B: {}", end(a), end(b)),
            about: json!({
                "at": at.unwrap_or(end_of_all),
                "text": render(&found, [&a.events, &b.events], LINES_MAX),
            }),
            sentence,
        }
    }
}
