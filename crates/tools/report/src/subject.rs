//! What is a page about? A run that was traced, or a history that others recorded.

use squall_history::foreign::Foreign;
use squall_history::linearizability::Explained;
use squall_history::operation::UNTIMED;
use squall_history::{Outcome, Violation};
use squall_system::Nanos;
use squall_trace::{Event, Header, Kind, Recording};

use crate::explored::Explored;

/// Commands that the page names, for people to copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Commands {
    /// Makes the run again; empty if there is no way.
    pub reproduce: String,
    /// Prints all events of the run.
    pub inspect: String,
}

/// A run or a history, and what was found in it.
#[derive(Clone, Debug)]
pub struct Subject {
    /// The name of the scenario or of the file.
    pub name: String,
    /// `pass`, `fail` or `unknown`.
    pub verdict: String,
    /// What was found, or why there is no verdict; empty if it passed.
    pub sentence: String,
    /// The broken promises, the first one first.
    pub violations: Vec<Violation>,
    /// The first line of the trace, if there is one.
    pub header: Option<Header>,
    /// The hash of the run, if it has one.
    pub hash: Option<u64>,
    /// The events, in their order.
    pub events: Vec<Event>,
    /// Whether the events have times; if not, a time is the number of an event.
    pub is_timed: bool,
    /// When the failure was decided, if that was explored.
    pub explored: Option<Explored>,
    /// For people to copy.
    pub commands: Commands,
}

impl Subject {
    /// A run that was traced.
    #[must_use]
    pub fn of_trace(recording: Recording, commands: Commands) -> Subject {
        let Recording { header, events, footer } = recording;
        let found = events.iter().filter_map(|event| match &event.kind {
            Kind::Violation { found } => Some((**found).clone()),
            _ => None,
        });
        let violations: Vec<Violation> = found.collect();
        let cut = "the trace is cut: its end, and with it the verdict, is missing";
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

    /// A history without nodes: the operations alone.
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

/// A time as it is drawn. Without times, events are a millisecond apart.
fn moment(at: Nanos) -> Nanos {
    if at & UNTIMED == 0 { at } else { (at ^ UNTIMED) * 1_000_000 }
}

/// The events that a history is made of, in their order.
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
