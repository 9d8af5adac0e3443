//! The input to an HTML report: a trace or an imported history.

use squall_history::formats::ImportedHistory;
use squall_history::linearizability::ExplainedVerdict;
use squall_history::operation::UNTIMED_FLAG;
use squall_history::{Outcome, Violation};
use squall_system::Nanos;
use squall_trace::{Event, EventKind, LoadedTrace, TraceHeader};

use crate::curve::FailureCurve;

/// Shell commands that a report shows for the reader to copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SuggestedCommands {
    /// A command that reproduces the run, or an empty string if there is none.
    pub reproduce: String,
    /// A command that prints all events of the run.
    pub inspect: String,
}

/// The data that an HTML report shows: the events of a run or an imported history, and the verdict.
#[derive(Clone, Debug)]
pub struct ReportInput {
    /// The name of the scenario, or of the history file.
    pub name: String,
    /// The verdict: `pass`, `fail` or `unknown`.
    pub verdict: String,
    /// The reason for a failing or unknown verdict. Empty for a pass.
    pub reason: String,
    /// The violations. The report focuses on the first one.
    pub violations: Vec<Violation>,
    /// The trace header, or `None` if the report is for an imported history.
    pub header: Option<TraceHeader>,
    /// The run hash, or `None` for a history or a truncated trace.
    pub hash: Option<u64>,
    /// The events, in order.
    pub events: Vec<Event>,
    /// Whether the events have real timestamps. If not, their times are synthetic and only indicate
    /// their order.
    pub is_timed: bool,
    /// The failure rate over time as measured by `squall explore`, if that command was used.
    pub curve: Option<FailureCurve>,
    /// The commands to show in the report.
    pub commands: SuggestedCommands,
}

impl ReportInput {
    /// Creates the input for a report on a recorded trace.
    #[must_use]
    pub fn from_trace(recording: LoadedTrace, commands: SuggestedCommands) -> ReportInput {
        let LoadedTrace { header, events, footer } = recording;
        let violations =
            events.iter().filter_map(|event| event.kind.violation()).cloned().collect();
        let cut = "the trace is truncated, so its verdict is missing";
        let (verdict, reason) = footer
            .as_ref()
            .map_or(("unknown", cut), |footer| (footer.verdict.as_str(), footer.reason.as_str()));
        ReportInput {
            name: header.name.clone(),
            verdict: verdict.to_owned(),
            reason: reason.to_owned(),
            violations,
            hash: footer.map(|footer| footer.hash),
            header: Some(header),
            events,
            is_timed: true,
            curve: None,
            commands,
        }
    }

    /// Creates the input for a report on an imported history, which has client operations but no
    /// nodes.
    #[must_use]
    pub fn from_history(
        name: &str,
        found: &ImportedHistory,
        explained: &ExplainedVerdict,
    ) -> ReportInput {
        let (verdict, sentence, violations) = match explained {
            ExplainedVerdict::Yes => ("pass", String::new(), Vec::new()),
            ExplainedVerdict::Unknown(reason) => ("unknown", reason.clone(), Vec::new()),
            ExplainedVerdict::No(proof) => {
                let at = display_time(proof.violation.at);
                let violation = Violation { at, ..proof.violation.clone() };
                ("fail", violation.message.clone(), vec![violation])
            }
        };
        ReportInput {
            name: name.to_owned(),
            verdict: verdict.to_owned(),
            reason: sentence,
            violations,
            header: None,
            hash: None,
            events: events_of(found),
            is_timed: found.timed,
            curve: None,
            commands: SuggestedCommands::default(),
        }
    }
}

/// Converts a history timestamp to the time at which it is drawn. In a history without timestamps,
/// events are drawn one millisecond apart.
fn display_time(at: Nanos) -> Nanos {
    if at & UNTIMED_FLAG == 0 { at } else { (at ^ UNTIMED_FLAG) * 1_000_000 }
}

/// Converts a history to invocation and completion events, in order.
fn events_of(found: &ImportedHistory) -> Vec<Event> {
    let mut events = Vec::new();
    let mut add = |seq: u64, at: Nanos, kind: EventKind| {
        events.push(Event { seq, at: display_time(at), cause: Event::NO_CAUSE, kind });
    };
    for operation in &found.history.operations {
        let id = operation.id;
        let op = Box::new(operation.op.clone());
        add(operation.invoked_seq, operation.invoked_at, EventKind::Invoke { id, op });
        if !matches!(operation.outcome, Outcome::Unknown(_)) {
            let outcome = Box::new(operation.outcome.clone());
            add(
                operation.returned_seq,
                operation.returned_at,
                EventKind::Return { node: 0, id, outcome },
            );
        }
    }
    events.sort_by_key(|event| event.seq);
    events
}
