//! The input to an HTML report: a trace or an imported history.

use squall_history::foreign::Foreign;
use squall_history::linearizability::Explained;
use squall_history::operation::UNTIMED;
use squall_history::{Outcome, Violation};
use squall_system::Nanos;
use squall_trace::{Event, Header, Kind, Recording};

use crate::explored::Explored;

/// Shell commands that a report shows for the reader to copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commands {
    /// A command that reproduces the run, or an empty string if there is none.
    pub reproduce: String,
    /// A command that prints all events of the run.
    pub inspect: String,
}

/// A run or a history, together with its verdict, in the form that a report needs.
#[derive(Clone, Debug)]
pub struct Subject {
    /// The name of the scenario, or of the history file.
    pub name: String,
    /// The verdict: `pass`, `fail` or `unknown`.
    pub verdict: String,
    /// The reason for a failing or unknown verdict. Empty for a pass.
    pub sentence: String,
    /// The violations. The report focuses on the first one.
    pub violations: Vec<Violation>,
    /// The trace header, or `None` for a history.
    pub header: Option<Header>,
    /// The run hash, or `None` for a history or a truncated trace.
    pub hash: Option<u64>,
    /// The events, in order.
    pub events: Vec<Event>,
    /// Whether the events have real timestamps. If not, times only encode their order.
    pub is_timed: bool,
    /// The failure probability curve, if the run was explored.
    pub explored: Option<Explored>,
    /// The commands to show in the report.
    pub commands: Commands,
}

impl Subject {
    /// Creates the input for a report on a recorded trace.
    #[must_use]
    pub fn of_trace(recording: Recording, commands: Commands) -> Subject {
        let Recording { header, events, footer } = recording;
        let found = events.iter().filter_map(|event| match &event.kind {
            Kind::Violation { found } => Some((**found).clone()),
            _ => None,
        });
        let violations: Vec<Violation> = found.collect();
        let cut = "the trace is truncated, so its verdict is missing";
        let (verdict, reason) = footer
            .as_ref()
            .map_or(("unknown", cut), |footer| (footer.verdict.as_str(), footer.reason.as_str()));
        Subject {
            name: header.name.clone(),
            verdict: verdict.to_owned(),
            sentence: reason.to_owned(),
            violations,
            hash: footer.map(|footer| footer.hash),
            header: Some(header),
            events,
            is_timed: true,
            explored: None,
            commands,
        }
    }

    /// Creates the input for a report on an imported history, which has client operations but no
    /// nodes.
    #[must_use]
    pub fn of_history(name: &str, found: &Foreign, explained: &Explained) -> Subject {
        let (verdict, sentence, violations) = match explained {
            Explained::Yes => ("pass", String::new(), Vec::new()),
            Explained::Unknown(reason) => ("unknown", reason.clone(), Vec::new()),
            Explained::No(proof) => {
                let at = moment(proof.violation.at);
                let violation = Violation { at, ..proof.violation.clone() };
                ("fail", violation.message.clone(), vec![violation])
            }
        };
        Subject {
            name: name.to_owned(),
            verdict: verdict.to_owned(),
            sentence,
            violations,
            header: None,
            hash: None,
            events: events_of(found),
            is_timed: found.timed,
            explored: None,
            commands: Commands::default(),
        }
    }
}

/// Converts a history timestamp to the time at which it is drawn. In a history without timestamps,
/// events are drawn one millisecond apart.
fn moment(at: Nanos) -> Nanos {
    if at & UNTIMED == 0 { at } else { (at ^ UNTIMED) * 1_000_000 }
}

/// Converts a history to invocation and completion events, in order.
fn events_of(found: &Foreign) -> Vec<Event> {
    let mut events = Vec::new();
    let mut add = |seq: u64, at: Nanos, kind: Kind| {
        events.push(Event { seq, at: moment(at), cause: Event::NO_CAUSE, kind });
    };
    for operation in &found.history.operations {
        let id = operation.id;
        let op = Box::new(operation.op.clone());
        add(operation.invoked_seq, operation.invoked_at, Kind::Invoke { id, op });
        if !matches!(operation.outcome, Outcome::Unknown(_)) {
            let outcome = Box::new(operation.outcome.clone());
            add(
                operation.returned_seq,
                operation.returned_at,
                Kind::Return { node: 0, id, outcome },
            );
        }
    }
    events.sort_by_key(|event| event.seq);
    events
}
