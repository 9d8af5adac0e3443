//! Merges a system's log records with the events of a run.

use squall_system::diagnostics::LogRecord;

use crate::event::{Event, EventKind};

/// An event or a log record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventOrLog<'a> {
    /// An event of the run.
    Event(&'a Event),
    /// A line that a node logged.
    Log(&'a LogRecord),
}

/// Iterates over `events` and `logs` in chronological order. Each log record comes after the input
/// that the node was handling, and before the resulting effects.
pub fn interleave<'a>(
    events: &'a [Event],
    logs: &'a [LogRecord],
) -> impl Iterator<Item = EventOrLog<'a>> {
    let mut events = events.iter().peekable();
    let mut logs = logs.iter().peekable();
    std::iter::from_fn(move || {
        let next = events.peek();
        match logs.next_if(|record| next.is_none_or(|event| precedes(record, event))) {
            Some(record) => Some(EventOrLog::Log(record)),
            None => events.next().map(EventOrLog::Event),
        }
    })
}

fn precedes(LogRecord { turn, .. }: &LogRecord, event: &Event) -> bool {
    // A timer's event is recorded only after the node has handled it.
    let is_cause = matches!(event.kind, EventKind::Timer { node, .. } if node == turn.node)
        && (event.seq, event.at) == (turn.events, turn.at);
    turn.events <= event.seq && !is_cause
}

#[cfg(test)]
mod tests {
    use squall_system::diagnostics::{Level, Turn};

    use super::*;

    #[test]
    fn record_follows_the_timer_that_caused_it() {
        let event = |seq, at| {
            let kind = EventKind::Timer { node: 1, timer: "tick".into() };
            Event { seq, at, cause: Event::NO_CAUSE, kind }
        };
        let log = |events, at| LogRecord {
            turn: Turn { node: 1, at, events },
            level: Level::Info,
            target: String::new(),
            message: String::new(),
        };
        // The first record comes from an earlier tick that had no effects.
        let events = [event(0, 20), event(1, 30)];
        let logs = [log(0, 10), log(0, 20), log(2, 40)];
        let order = interleave(&events, &logs).map(|line| match line {
            EventOrLog::Event(event) => ("event", event.at),
            EventOrLog::Log(record) => ("log", record.turn.at),
        });
        let expected = [("log", 10), ("event", 20), ("log", 20), ("event", 30), ("log", 40)];
        assert_eq!(order.collect::<Vec<_>>(), expected);
    }
}
