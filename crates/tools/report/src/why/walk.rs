//! What led to one event? Its causes, back to what nothing caused; heartbeats and timers are left out.

use std::collections::BTreeMap;

use squall_history::{OpId, Violation};
use squall_system::{MessageKind, NodeId, RaftEvent, Role};
use squall_trace::{Event, EventKind, FaultId, MessageId};

use super::loss;
use super::operations;
use super::past::{TraceIndex, nodes};
use super::reason::{Explanation, Reason};
use super::refused::refused;
use super::votes::Election;

/// How many causes are followed.
const CHAIN_MAX: usize = 40;
/// How many of them are shown.
const SHOWN_MAX: usize = 16;

/// What happens all the time and explains nothing.
fn is_routine(event: &Event) -> bool {
    let beat = [MessageKind::Heartbeat, MessageKind::HeartbeatResponse];
    matches!(event.kind, EventKind::Timer { .. })
        || event.kind.subject().message_kind.is_some_and(|kind| beat.contains(&kind))
}

/// An event and its causes, newest first. A cause that is not older than its effect ends the walk.
fn chain(past: &TraceIndex<'_>, event: &Event) -> Vec<Reason> {
    let mut reasons = vec![with_detail(past, event)];
    let mut last = event;
    for _ in 0..CHAIN_MAX {
        let Some(cause) = past.event(last.cause).filter(|cause| cause.seq < last.seq) else {
            break;
        };
        if !is_routine(cause) {
            reasons.push(with_detail(past, cause));
        }
        last = cause;
    }
    reasons.truncate(SHOWN_MAX);
    reasons
}

/// An event with what is special about it: the votes of a leader, the fault of a loss.
fn with_detail(past: &TraceIndex<'_>, event: &Event) -> Reason {
    match &event.kind {
        EventKind::Note { note: RaftEvent::Role { role: Role::Leader, .. }, .. } => {
            Election::of(past, event).map_or(Reason::of(event), |won| won.reason(past, event))
        }
        EventKind::FaultStart { .. } => Reason::of(event),
        _ => Reason::of(event).because(loss::cause_of(past, event)),
    }
}

/// Why an event happened.
pub(crate) fn event(past: &TraceIndex<'_>, event: &Event) -> Explanation {
    if let EventKind::Halt { node, detail, reason } = &event.kind
        && *reason != squall_system::HaltReason::Removed
    {
        let mut why = refused(past, *node, event, detail);
        why.reasons.insert(0, Reason::of(event));
        return why;
    }
    let node = event.kind.subject().node;
    let first = chain(past, event).pop();
    let state = node.map_or(String::new(), |node| {
        let state = past.state(node, event.seq);
        format!(
            "At that time, n{node} was {}, and its log ended at index {} (synced {}, committed \
             {}, applied {}).",
            past.role(node, event.seq),
            past.last_index(node, event.seq),
            state.synced,
            state.commit,
            state.applied
        )
    });
    let began = first.filter(|first| first.seq != Some(event.seq)).map_or(String::new(), |first| {
        format!("The earliest cause shown is: {} {}.", first.actor, first.description)
    });
    let sentence = match state.is_empty() && began.is_empty() {
        true => "This event has no recorded cause.".to_owned(),
        false => [state, began].join(" ").trim().to_owned(),
    };
    Explanation::new(sentence, chain(past, event))
}

/// The events that prove a violation, where no rule knows more.
pub(crate) fn core(past: &TraceIndex<'_>, violation: &Violation) -> Explanation {
    let events = violation.core.iter().rev().filter_map(|seq| past.event(*seq)).take(SHOWN_MAX);
    let reasons: Vec<Reason> = events
        .map(|event| with_detail(past, event).because(past.event(event.cause).map(Reason::of)))
        .collect();
    let sentence = match reasons.is_empty() {
        true => "The violation cites no events in this trace.",
        false => "These events contradict each other.",
    };
    Explanation::new(sentence, reasons)
}

/// Where something happens: the kind of event, the node, and who was to get the message.
type Place<'a> = (&'a str, Option<NodeId>, Option<NodeId>);

/// What a fault did.
pub(crate) fn fault(past: &TraceIndex<'_>, id: FaultId) -> Option<Explanation> {
    let of_it = past.events().iter().filter(|event| event.kind.subject().fault == Some(id));
    let mut done: BTreeMap<Place<'_>, (&Event, usize)> = BTreeMap::new();
    for event in of_it {
        let about = event.kind.subject();
        let link = about.message.map(|message| message.to);
        let place = (event.kind.name(), about.node, link);
        done.entry(place)
            .and_modify(|(last, count)| (*last, *count) = (event, *count + 1))
            .or_insert((event, 0));
    }
    let lost: usize = done
        .iter()
        .filter(|(_, (last, _))| matches!(last.kind, EventKind::Drop { .. }))
        .map(|(_, (_, others))| others + 1)
        .sum();
    let ended: Vec<NodeId> = done
        .iter()
        .filter(|(_, (last, _))| matches!(last.kind, EventKind::Crash { .. }))
        .filter_map(|((_, node, _), _)| *node)
        .collect();
    let mut effects = Vec::new();
    if lost > 0 {
        effects.push(format!("dropped {lost} messages"));
    }
    if !ended.is_empty() {
        effects.push(format!("crashed {}", nodes(ended)));
    }
    let effects = match effects.is_empty() {
        true => "started, but no other event refers to it".to_owned(),
        false => effects.join(" and "),
    };
    let reasons = done.into_values().map(|(event, others)| Reason::of(event).and_others(others));
    let reasons: Vec<Reason> = reasons.collect();
    (!reasons.is_empty()).then(|| Explanation::new(format!("Fault f{id} {effects}."), reasons))
}

/// Why a node is as it is at the end.
pub(crate) fn node(past: &TraceIndex<'_>, node: NodeId) -> Option<Explanation> {
    let last = past.at_node(node, 0..u64::MAX).rev().find(|event| {
        matches!(
            event.kind,
            EventKind::Crash { .. }
                | EventKind::Halt { .. }
                | EventKind::Panic { .. }
                | EventKind::Start { .. }
                | EventKind::Note { note: RaftEvent::Role { .. }, .. }
        )
    })?;
    Some(event(past, last))
}

/// The fate of a message.
pub(crate) fn message(past: &TraceIndex<'_>, message: MessageId) -> Option<Explanation> {
    let (sent, summary) = past.sent(message)?;
    let fate = past.fate(message);
    let what = summary.kind.name();
    let sentence = match fate.map(|event| &event.kind) {
        Some(EventKind::Drop { why, fault, .. }) if *fault != 0 => {
            format!("The {what} was dropped ({}, fault f{fault}).", why.name())
        }
        Some(EventKind::Drop { why, .. }) => format!("The {what} was dropped ({}).", why.name()),
        Some(_) => {
            let effects = fate.map_or(0, |event| effects(past, event).count());
            format!("The {what} was delivered to n{} and caused {effects} events.", message.to)
        }
        None => format!("The {what} was still in flight at the end of the run."),
    };
    let effects = fate.into_iter().flat_map(|event| effects(past, event)).take(8).map(Reason::of);
    let mut reasons: Vec<Reason> = effects.collect();
    reasons.extend(fate.map(|event| Reason::of(event).because(loss::cause_of(past, event))));
    reasons.extend(chain(past, sent));
    Some(Explanation::new(sentence, reasons))
}

fn effects<'a>(past: &TraceIndex<'a>, cause: &Event) -> impl Iterator<Item = &'a Event> + use<'a> {
    let seq = cause.seq;
    let after = past.range(seq..seq.saturating_add(2_000));
    after.iter().filter(move |event| event.cause == seq)
}

/// How an operation ended.
pub(crate) fn operation(past: &TraceIndex<'_>, op: OpId) -> Option<Explanation> {
    let own = || past.events().iter().filter(|event| event.kind.subject().op == Some(op));
    let last = own().next_back()?;
    if let Some(why) = operations::suspicious(past, op) {
        return Some(why);
    }
    let mut reasons = chain(past, last);
    reasons.extend(own().rev().take(SHOWN_MAX).map(Reason::of));
    let sentence = match &last.kind {
        EventKind::Return { node, .. } if *node != 0 => {
            format!("n{node} ({}) responded to op {op}.", past.role(*node, last.seq))
        }
        EventKind::Return { .. } => {
            format!("No node responded to op {op}, and the client gave up.")
        }
        _ => format!(
            "Op {op} has not completed. Its last event is: {}.",
            squall_trace::text::describe(&last.kind)
        ),
    };
    Some(Explanation::new(sentence, reasons))
}

/// The life of an entry in the log of a node.
pub(crate) fn entry(past: &TraceIndex<'_>, node: NodeId, index: u64) -> Option<Explanation> {
    let mut durable = false;
    let mut held = false;
    let mut changes: Vec<&Event> = Vec::new();
    for event in past.at_node(node, 0..u64::MAX) {
        let matters = match &event.kind {
            EventKind::Note { note, .. } => match note {
                RaftEvent::Append { index: of, .. } if *of == index => {
                    (held, durable) = (true, false);
                    true
                }
                RaftEvent::Apply { index: of, .. } => *of == index,
                RaftEvent::Truncate { from } if *from <= index && held => {
                    held = false;
                    true
                }
                RaftEvent::Persisted { last_index, .. }
                    if *last_index >= index && held && !durable =>
                {
                    durable = true;
                    true
                }
                RaftEvent::SnapshotInstalled { index: to, .. } if *to >= index && !held => {
                    held = true;
                    true
                }
                _ => false,
            },
            EventKind::Crash { .. } | EventKind::Halt { .. } if held => {
                held = false;
                true
            }
            _ => false,
        };
        if matters {
            changes.push(event);
        }
    }
    let end = if held { "has the entry" } else { "does not have the entry" };
    let sentence = match changes.is_empty() {
        true => format!("n{node} never had an entry at index {index}."),
        false => format!("n{node} {end} at the end of the run."),
    };
    let mut reasons: Vec<Reason> =
        changes.iter().rev().take(SHOWN_MAX).map(|e| Reason::of(e)).collect();
    let first = changes
        .iter()
        .find(|event| matches!(event.kind, EventKind::Note { note: RaftEvent::Append { .. }, .. }));
    reasons.extend(first.into_iter().flat_map(|event| chain(past, event).into_iter().skip(1)));
    past.at_node(node, 0..u64::MAX).next().map(|_| Explanation::new(sentence, reasons))
}
