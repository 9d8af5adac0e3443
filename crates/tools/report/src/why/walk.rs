//! Generic explanations that follow an event's chain of causes, skipping heartbeats and timers.

use std::collections::BTreeMap;

use squall_history::{OpId, Violation};
use squall_system::{NodeId, RaftEvent, Role};
use squall_trace::{Event, EventKind, FaultId, MessageId};

use super::index::{TraceIndex, nodes};
use super::operations;
use super::reason::{Explanation, Reason};
use super::recovery::explain_failed_recovery;
use super::votes::Election;
use crate::export::is_tick;

/// The maximum number of causes to follow.
const MAX_CHAIN_LENGTH: usize = 40;
/// The maximum number of causes to show.
const MAX_SHOWN: usize = 16;

/// Returns an event and its causes, newest first. The walk stops at a cause that doesn't precede
/// its effect, so it terminates on corrupt traces.
fn chain(trace: &TraceIndex<'_>, event: &Event) -> Vec<Reason> {
    let mut reasons = vec![with_detail(trace, event)];
    let mut last = event;
    for _ in 0..MAX_CHAIN_LENGTH {
        let Some(cause) = trace.event(last.cause).filter(|cause| cause.seq < last.seq) else {
            break;
        };
        if !is_tick(cause) {
            reasons.push(with_detail(trace, cause));
        }
        last = cause;
    }
    reasons.truncate(MAX_SHOWN);
    reasons
}

/// Creates a [`Reason`] for an event. An election gets its votes as causes, and any other event
/// gets the fault that caused it, if there is one.
fn with_detail(trace: &TraceIndex<'_>, event: &Event) -> Reason {
    match &event.kind {
        EventKind::Note { note: RaftEvent::Role { role: Role::Leader, .. }, .. } => {
            Election::of(trace, event).map_or(Reason::of(event), |won| won.reason(trace, event))
        }
        EventKind::FaultStart { .. } => Reason::of(event),
        _ => trace.reason_with_fault(event),
    }
}

/// Explains an event with the state of its node and its chain of causes.
pub(crate) fn event(trace: &TraceIndex<'_>, event: &Event) -> Explanation {
    if let EventKind::Halt { node, detail, reason } = &event.kind
        && *reason != squall_system::HaltReason::Removed
    {
        let mut why = explain_failed_recovery(trace, *node, event, detail);
        why.reasons.insert(0, Reason::of(event));
        return why;
    }
    let node = event.kind.subject().node;
    let first = chain(trace, event).pop();
    let state = node.map_or(String::new(), |node| {
        let state = trace.state(node, event.seq);
        format!(
            "At that time, n{node} was {}, and its log ended at index {} (synced {}, committed \
             {}, applied {}).",
            trace.describe_role(node, event.seq),
            trace.last_index(node, event.seq),
            state.synced.unwrap_or(0),
            state.commit.unwrap_or(0),
            state.applied.unwrap_or(0)
        )
    });
    let began = first.filter(|first| first.seq != Some(event.seq)).map_or(String::new(), |first| {
        format!("The earliest cause shown is: {} {}.", first.actor, first.description)
    });
    let sentence = match state.is_empty() && began.is_empty() {
        true => "This event has no recorded cause.".to_owned(),
        false => [state, began].join(" ").trim().to_owned(),
    };
    Explanation::new(sentence, chain(trace, event))
}

/// Lists the evidence of a violation. This is the fallback when no rule finds a cause.
pub(crate) fn list_evidence(trace: &TraceIndex<'_>, violation: &Violation) -> Explanation {
    let events = violation.core.iter().rev().filter_map(|seq| trace.event(*seq)).take(MAX_SHOWN);
    let reasons: Vec<Reason> = events
        .map(|event| with_detail(trace, event).because(trace.event(event.cause).map(Reason::of)))
        .collect();
    let sentence = match reasons.is_empty() {
        true => "The violation cites no events in this trace.",
        false => "These events contradict each other.",
    };
    Explanation::new(sentence, reasons)
}

/// The key by which a fault's effects are grouped: event kind, node and message receiver.
type EffectKey<'a> = (&'a str, Option<NodeId>, Option<NodeId>);

/// Summarizes the effects of a fault.
pub(crate) fn fault(trace: &TraceIndex<'_>, id: FaultId) -> Option<Explanation> {
    let of_it = trace.events().iter().filter(|event| event.kind.subject().fault == Some(id));
    let mut done: BTreeMap<EffectKey<'_>, (&Event, usize)> = BTreeMap::new();
    for event in of_it {
        let about = event.kind.subject();
        let link = about.message.map(|message| message.to);
        let position = (event.kind.name(), about.node, link);
        done.entry(position)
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
    let reasons = done.into_values().map(|(event, others)| Reason::of(event).with_similar(others));
    let reasons: Vec<Reason> = reasons.collect();
    (!reasons.is_empty()).then(|| Explanation::new(format!("Fault f{id} {effects}."), reasons))
}

/// Explains a node's final state by explaining its most recent start, stop or role change.
pub(crate) fn node(trace: &TraceIndex<'_>, node: NodeId) -> Option<Explanation> {
    let last = trace.at_node(node, 0..u64::MAX).rev().find(|event| {
        matches!(
            event.kind,
            EventKind::Crash { .. }
                | EventKind::Halt { .. }
                | EventKind::Panic { .. }
                | EventKind::Start { .. }
                | EventKind::Note { note: RaftEvent::Role { .. }, .. }
        )
    })?;
    Some(event(trace, last))
}

/// Explains why a message was sent and what happened to it.
pub(crate) fn message(trace: &TraceIndex<'_>, message: MessageId) -> Option<Explanation> {
    let (sent, summary) = trace.sent(message)?;
    let fate = trace.delivery_or_drop(message);
    let what = summary.kind.name();
    let sentence = match fate.map(|event| &event.kind) {
        Some(EventKind::Drop { why, fault, .. }) if *fault != 0 => {
            format!("The {what} was dropped ({}, fault f{fault}).", why.name())
        }
        Some(EventKind::Drop { why, .. }) => format!("The {what} was dropped ({}).", why.name()),
        Some(_) => {
            let effects = fate.map_or(0, |event| effects(trace, event).count());
            format!("The {what} was delivered to n{} and caused {effects} events.", message.to)
        }
        None => format!("The {what} was still in flight at the end of the run."),
    };
    let effects = fate.into_iter().flat_map(|event| effects(trace, event)).take(8).map(Reason::of);
    let mut reasons: Vec<Reason> = effects.collect();
    reasons.extend(fate.map(|event| trace.reason_with_fault(event)));
    reasons.extend(chain(trace, sent));
    Some(Explanation::new(sentence, reasons))
}

fn effects<'a>(trace: &TraceIndex<'a>, cause: &Event) -> impl Iterator<Item = &'a Event> + use<'a> {
    let seq = cause.seq;
    let after = trace.range(seq..seq.saturating_add(2_000));
    after.iter().filter(move |event| event.cause == seq)
}

/// Explains the outcome of an operation.
pub(crate) fn operation(trace: &TraceIndex<'_>, op: OpId) -> Option<Explanation> {
    let own = || trace.events().iter().filter(|event| event.kind.subject().op == Some(op));
    let last = own().next_back()?;
    if let Some(why) = operations::explain_if_unsafe(trace, op) {
        return Some(why);
    }
    let mut reasons = chain(trace, last);
    reasons.extend(own().rev().take(MAX_SHOWN).map(Reason::of));
    let sentence = match &last.kind {
        EventKind::Return { node, .. } if *node != 0 => {
            format!("n{node} ({}) responded to op {op}.", trace.describe_role(*node, last.seq))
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

/// Lists the events that added, persisted, applied or removed the entry at `index` in a node's log.
pub(crate) fn entry(trace: &TraceIndex<'_>, node: NodeId, index: u64) -> Option<Explanation> {
    let mut durable = false;
    let mut held = false;
    let mut changes: Vec<&Event> = Vec::new();
    for event in trace.at_node(node, 0..u64::MAX) {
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
        changes.iter().rev().take(MAX_SHOWN).map(|e| Reason::of(e)).collect();
    let first = changes
        .iter()
        .find(|event| matches!(event.kind, EventKind::Note { note: RaftEvent::Append { .. }, .. }));
    reasons.extend(first.into_iter().flat_map(|event| chain(trace, event).into_iter().skip(1)));
    trace.at_node(node, 0..u64::MAX).next().map(|_| Explanation::new(sentence, reasons))
}
