//! Why did clients see what no single copy of the data explains?
//!
//! Of the operations that contradict each other one is usually wrong by itself: a read that was
//! not safe, a write that was acknowledged too early, a request that took effect twice.

use squall_history::{OpId, Outcome, Violation};
use squall_system::{MessageKind, NodeId, RaftEvent, ReadPath};
use squall_trace::{Event, EventKind};

use super::loss;
use super::past::TraceIndex;
use super::reads::{self, Read};
use super::reason::{Explanation, Reason};
use super::repeats;
use super::states;

/// Explains a read that a check called stale, or served by a lost lease.
pub(crate) fn stale(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let read = violation.core.iter().rev().filter_map(|seq| past.event(*seq));
    let read = read.into_iter().find_map(|event| Read::of(past, event))?;
    reads::not_safe(past, &read)
}

/// Explains a contradiction between operations.
pub(crate) fn contradict(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let until = violation.core.last().copied().unwrap_or(u64::MAX);
    if let Some(why) = states::accepted_damage(past, until) {
        return Some(why);
    }
    let named = |op: &&OpId| is_named(&violation.message, **op);
    let (first, others): (Vec<&OpId>, Vec<&OpId>) = violation.ops.iter().partition(named);
    let ops = || first.iter().chain(&others).map(|op| **op);
    let returns: Vec<(OpId, &Event)> =
        ops().filter_map(|op| Some((op, returned(past, op)?))).collect();
    let early = || returns.iter().find_map(|(op, event)| early(past, *op, event));
    let unsafe_read = || returns.iter().find_map(|(op, event)| unsafe_read(past, *op, event));
    let twice = || repeats::twice(past, &violation.ops);
    if violation.check.starts_with("exactly-once") || violation.kind.starts_with("duplicate") {
        return early().or_else(twice).or_else(unsafe_read);
    }
    let found = unsafe_read().or_else(early).or_else(|| states::diverged(past, u64::MAX));
    found.or_else(twice)
}

/// What is wrong with one operation by itself, if anything.
pub(crate) fn suspicious(past: &TraceIndex<'_>, op: OpId) -> Option<Explanation> {
    let end = returned(past, op)?;
    unsafe_read(past, op, end).or_else(|| early(past, op, end))
}

/// Whether a sentence names an operation.
fn is_named(sentence: &str, id: OpId) -> bool {
    let name = id.to_string();
    let words = sentence.split(|c: char| !c.is_ascii_alphanumeric() && c != '.');
    words.map(|word| word.trim_end_matches('.')).any(|word| word == name)
}

/// How an operation succeeded.
fn returned<'a>(past: &TraceIndex<'a>, op: OpId) -> Option<&'a Event> {
    past.events().iter().rev().find(|event| match &event.kind {
        EventKind::Return { id, outcome, .. } => {
            *id == op && matches!(**outcome, Outcome::Ok { .. })
        }
        _ => false,
    })
}

fn unsafe_read(past: &TraceIndex<'_>, op: OpId, end: &Event) -> Option<Explanation> {
    let EventKind::Return { node, .. } = &end.kind else {
        return None;
    };
    let read = Read::by(past, *node, op, end.seq)?;
    let mut why = reads::not_safe(past, &read)?;
    why.reasons.insert(0, Reason::of(end));
    Some(why)
}

/// A write that was acknowledged before it was applied, and so before its cluster had decided.
fn early(past: &TraceIndex<'_>, op: OpId, end: &Event) -> Option<Explanation> {
    let EventKind::Return { node, outcome, .. } = &end.kind else {
        return None;
    };
    let Outcome::Ok { index, path: ReadPath::Log, .. } = **outcome else {
        return None;
    };
    let node = *node;
    let taken = past
        .at_node(node, 0..end.seq)
        .rev()
        .find(|event| matches!(event.kind, EventKind::Request { id, .. } if id == op))?;
    let is_end =
        |event: &&Event| matches!(event.kind, EventKind::Crash { .. } | EventKind::Halt { .. });
    // The answer left with the last thing that the node did for the same reason.
    let own = past.at_node(node, taken.seq..end.seq).take_while(|event| !is_end(event));
    let left = own.filter(|event| event.cause == end.cause || event.seq == end.cause).last()?;
    let over = left.seq + 1;
    let state = past.state(node, left.seq);
    let proposed = past.notes(node, taken.seq..over).find(
        |(_, note)| matches!(note, RaftEvent::Proposed { request, .. } if OpId::of(*request) == op),
    );
    if index != 0 && state.applied >= index {
        return None;
    }
    let what = if state.synced >= index && index > 0 { "committed" } else { "durable on a quorum" };
    let sentence = match index {
        0 => format!(
            "n{node} acknowledged op {op} as soon as it had proposed it, before the entry was \
             committed."
        ),
        _ if state.commit >= index => format!(
            "n{node} acknowledged op {op} before applying its entry {index}: it had only applied \
             up to index {}.",
            state.applied
        ),
        _ => format!(
            "n{node} acknowledged op {op} before its entry {index} was {what}: it had synced up \
             to index {} and committed up to index {}.",
            state.synced, state.commit
        ),
    };
    let missing = match index > 0 && state.commit >= index {
        true => "the entry is not applied",
        false => "the entry is not committed",
    };
    let mut reasons = vec![
        Reason::of(end),
        Reason::absent(format!("n{node}"), format!("{missing} before the response")),
    ];
    reasons.extend(proposed.map(|(event, _)| fate_of_proposal(past, node, event)));
    reasons.push(Reason::of(taken));
    let lost = past
        .at_node(node, taken.seq..u64::MAX)
        .find(is_end)
        .filter(|event| event.at <= end.at + 1_000_000_000);
    let sentence = match lost {
        Some(event) if index > state.synced => {
            reasons.insert(0, Reason::of(event).because(loss::cause_of(past, event)));
            format!("{sentence} n{node} then went down, and the entry was lost.")
        }
        _ => sentence,
    };
    Some(Explanation::new(sentence, reasons))
}

/// The fate of a request that a node handed to the log or to the leader.
fn fate_of_proposal(past: &TraceIndex<'_>, node: NodeId, proposed: &Event) -> Reason {
    let sent =
        past.at_node(node, proposed.seq..u64::MAX).take(20).find_map(|event| match &event.kind {
            EventKind::Send { message, summary } if summary.kind == MessageKind::Propose => {
                Some((event, *message))
            }
            _ => None,
        });
    let forwarded = matches!(
        proposed.kind,
        EventKind::Note { note: RaftEvent::Proposed { forwarded: true, .. }, .. }
    );
    let Some((event, message)) = sent.filter(|_| forwarded) else {
        return Reason::of(proposed);
    };
    let fate = past.fate(message).map(Reason::of);
    let fate = fate
        .unwrap_or_else(|| Reason::absent(message.to_string(), "the message is never delivered"));
    Reason::of(proposed).because([fate, Reason::of(event)])
}
