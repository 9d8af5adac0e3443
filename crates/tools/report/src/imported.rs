//! Converts an imported history to the events that a report draws.

use squall_history::Outcome;
use squall_history::formats::{ImportedHistory, NemesisEvent};
use squall_history::linearizability::{Counterexample, Linearization};
use squall_history::operation::UNTIMED_FLAG;
use squall_system::{Nanos, Output, Value};
use squall_trace::{Event, EventKind, FaultId, FaultKind, Violation};

/// Results are cut off after this many bytes, because a read of a set can be megabytes long.
const MAX_RESULT_BYTES: usize = 512;

/// A placeholder for an event that has no sequence number in the imported history.
const NO_SEQ: u64 = u64::MAX;

/// Additional data for a report on an imported history, which can't be derived from the history's
/// events.
#[derive(Clone, Debug)]
pub struct HistoryDetails {
    /// The name of the model that the history was checked against.
    pub model: &'static str,
    /// Whether the operations have keys.
    pub is_keyed: bool,
    /// The name and value that the nemesis logged for each fault, in the order of the fault IDs.
    pub faults: Vec<(String, String)>,
    /// The proof that the history is not linearizable, if it isn't.
    pub counterexample: Option<Box<Counterexample>>,
    /// The linearizations (sequential orders of the operations) to draw in the report.
    pub linearizations: Vec<Linearization>,
}

/// A fault, reconstructed from the events of Jepsen's nemesis.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ImportedFault<'a> {
    pub(crate) name: &'a str,
    pub(crate) value: &'a str,
    start: Nanos,
    /// The time at which the fault ended, or `None` if it lasted until the end of the history.
    end: Option<Nanos>,
}

/// Returns whether the nemesis action `stop` ends the fault that the action `start` began.
fn ends(stop: &str, start: &str) -> bool {
    const STOP_VERBS: &[&str] = &["stop", "heal", "end"];

    // The subject of `stop-partition` is `partition`. A name without one of the verbs has none.
    let subject = |name: &'_ str, verbs: &[&str]| -> Option<String> {
        let words: Vec<&str> = name.split('-').filter(|word| !verbs.contains(word)).collect();
        Some(words.join("-")).filter(|subject| subject != name)
    };

    match (stop, start) {
        ("stop" | "heal", _) => subject(start, STOP_VERBS).is_none(),
        ("start" | "restart", "kill") | ("resume", "pause") => true,
        ("reset-clock", "bump-clock" | "strobe-clock") => true,
        _ => {
            let started = subject(start, &["start"]).unwrap_or_else(|| start.to_owned());
            subject(stop, STOP_VERBS) == Some(started)
        }
    }
}

/// Reconstructs faults by pairing the start and stop events of Jepsen's nemesis.
///
/// Jepsen doesn't record which events belong together, so this function relies on conventional
/// names such as `start-partition` and `stop-partition`, or `kill` and `start`. Any other action
/// lasts from its invocation to its completion.
pub(crate) fn reconstruct_faults(events: &[NemesisEvent]) -> Vec<ImportedFault<'_>> {
    let names: std::collections::BTreeSet<&str> = events.iter().map(|e| &*e.name).collect();
    let mut faults: Vec<ImportedFault<'_>> = Vec::new();
    let mut rest = events;
    while let [first, tail @ ..] = rest {
        // Jepsen logs an action twice: when it is invoked, and when it completes.
        let completion = tail.first().filter(|next| next.name == first.name);
        rest = &tail[usize::from(completion.is_some())..];
        let name = first.name.as_str();
        let last = completion.unwrap_or(first);

        if names.iter().any(|start| ends(name, start)) {
            let open = faults.iter_mut().filter(|f| f.end.is_none() && ends(name, f.name));
            open.for_each(|fault| fault.end = Some(display_time(last.at)));
            continue;
        }

        let lasts = name.contains("start") || names.iter().any(|stop| ends(stop, name));
        let value = if last.value.is_empty() { &first.value } else { &last.value };
        let end = (!lasts).then(|| display_time(last.at));
        faults.push(ImportedFault { name, value, start: display_time(first.at), end });
    }
    faults
}

/// Converts a history timestamp to the time at which it is drawn. In a history without timestamps,
/// events are drawn one millisecond apart.
fn display_time(at: Nanos) -> Nanos {
    if at & UNTIMED_FLAG == 0 { at } else { (at ^ UNTIMED_FLAG) * 1_000_000 }
}

/// Converts a history to a list of client and nemesis events, in order and numbered from 0. Also
/// updates the evidence in `violation` to use those numbers.
pub(crate) fn history_to_events(
    found: &ImportedHistory,
    faults: &[ImportedFault<'_>],
    violation: Option<&mut Violation>,
) -> Vec<Event> {
    let event = |seq, at, kind| Event { seq, at: display_time(at), cause: Event::NO_CAUSE, kind };
    let mut ordered = Vec::new();
    let mut unordered = Vec::new();

    for (fault, ImportedFault { name, start, end, .. }) in (1..).map(FaultId::numbered).zip(faults)
    {
        let kind = FaultKind::named(name).unwrap_or(FaultKind::External);
        let detail = Box::default();
        unordered.push(event(NO_SEQ, *start, EventKind::FaultStart { fault, kind, detail }));
        unordered.extend(end.map(|at| event(NO_SEQ, at, EventKind::FaultEnd { fault, kind })));
    }

    for operation in &found.history.operations {
        let id = operation.id;
        let invoke = EventKind::Invoke { id, op: Box::new(operation.op.clone()) };
        ordered.push(event(operation.invoked_seq, operation.invoked_at, invoke));

        let kind =
            EventKind::Return { node: 0, id, outcome: Box::new(shorten(&operation.outcome)) };
        match (operation.returned_seq, operation.returned_at) {
            (_, u64::MAX) => {}
            (NO_SEQ, at) => unordered.push(event(NO_SEQ, at.max(operation.invoked_at + 1), kind)),
            (seq, at) => ordered.push(event(seq, at, kind)),
        }
    }

    let mut events = merge_by_time(ordered, unordered);
    if let Some(violation) = violation {
        let evidence = (0..).zip(&events).filter(|(_, event)| violation.core.contains(&event.seq));
        violation.core = evidence.map(|(seq, _)| seq).collect();
        violation.happened = violation.happened.and_then(|moment| {
            let (seq, event) = (0..).zip(&events).find(|(_, event)| event.seq == moment.seq)?;
            Some(squall_trace::Moment { seq, at: event.at })
        });
        violation.at = violation.core.last().map_or(0, |seq| events[*seq as usize].at);
    }
    (0..).zip(&mut events).for_each(|(seq, event)| event.seq = seq);
    events
}

/// Sorts `events` by sequence number, and inserts the `unordered` ones, which have none, by time.
fn merge_by_time(mut events: Vec<Event>, mut unordered: Vec<Event>) -> Vec<Event> {
    // The order of the file counts. Timestamps from different threads can be slightly out of order.
    events.sort_by_key(|event| event.seq);
    let mut latest = 0;
    for event in &mut events {
        latest = event.at.max(latest);
        event.at = latest;
    }

    // Among simultaneous events, faults come first, and returns without a number come last.
    events.append(&mut unordered);
    events.sort_by_key(|event| {
        let is_ordered = event.seq != NO_SEQ;
        let is_return = matches!(event.kind, EventKind::Return { .. });
        (event.at, is_return && !is_ordered, is_ordered)
    });
    events
}

fn shorten(outcome: &Outcome) -> Outcome {
    let mut outcome = outcome.clone();
    if let Outcome::Ok { output: Output::Value(Some(value)), .. } = &mut outcome
        && value.len() > MAX_RESULT_BYTES
    {
        *value = Value::from(format!("{}…", String::from_utf8_lossy(&value[..MAX_RESULT_BYTES])));
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nemesis_events_are_paired_by_name() {
        for (names, expected) in [
            ("start start stop stop start", "start 0-3, start 4-"),
            ("start-partition kill stop-partition start", "start-partition 0-2, kill 1-3"),
            ("pause pause compact compact resume resume", "pause 0-5, compact 2-3"),
            (
                "bump-clock partition-start reset-clock partition-stop",
                "bump-clock 0-2, partition-start 1-3",
            ),
            ("stop stop isolate heal", "isolate 2-3"),
        ] {
            let event = |(at, name): (_, &str)| NemesisEvent {
                at,
                name: name.into(),
                value: String::new(),
            };
            let events: Vec<NemesisEvent> = (0..).zip(names.split(' ')).map(event).collect();
            let describe = |fault: &ImportedFault<'_>| {
                let end = fault.end.map_or(String::new(), |end| end.to_string());
                format!("{} {}-{end}", fault.name, fault.start)
            };
            assert_eq!(
                reconstruct_faults(&events).iter().map(describe).collect::<Vec<_>>().join(", "),
                expected
            );
        }
    }
}
