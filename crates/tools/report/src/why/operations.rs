//! Explains anomalies in the client history.
//!
//! Among a set of contradictory operations, one is usually wrong on its own: an unsafe read, a
//! write that was acknowledged too early, or a request that took effect twice.

use squall_history::{OpId, Outcome, Violation};
use squall_system::{MessageKind, NodeId, RaftEvent, ReadPath};
use squall_trace::{Event, EventKind};

use super::index::TraceIndex;
use super::reads::{self, Read};
use super::reason::{Explanation, Reason};
use super::retries;
use super::states;

/// Explains a violation of the read freshness or lease check.
pub(crate) fn explain_stale_read(
    trace: &TraceIndex<'_>,
    violation: &Violation,
) -> Option<Explanation> {
    let read = violation.core.iter().rev().filter_map(|seq| trace.event(*seq));
    let read = read.into_iter().find_map(|event| Read::of(trace, event))?;
    reads::explain_unsafe(trace, &read)
}

/// Explains a set of operations whose results contradict each other.
pub(crate) fn explain_contradiction(
    trace: &TraceIndex<'_>,
    violation: &Violation,
) -> Option<Explanation> {
    let until = violation.core.last().copied().unwrap_or(u64::MAX);
    if let Some(why) = states::explain_accepted_corruption(trace, until) {
        return Some(why);
    }
    let involved = |op: &&OpId| is_named(&violation.message, **op);
    let (first, others): (Vec<&OpId>, Vec<&OpId>) = violation.ops.iter().partition(involved);
    let ops = || first.iter().chain(&others).map(|op| **op);
    let returns: Vec<(OpId, &Event)> =
        ops().filter_map(|op| Some((op, returned(trace, op)?))).collect();
    let early = || returns.iter().find_map(|(op, event)| explain_early_ack(trace, *op, event));
    let unsafe_read = || returns.iter().find_map(|(op, event)| unsafe_read(trace, *op, event));
    let twice = || retries::explain_duplicate_effect(trace, &violation.ops);
    if violation.check.starts_with("exactly-once") || violation.kind.starts_with("duplicate") {
        return early().or_else(twice).or_else(unsafe_read);
    }
    let found =
        unsafe_read().or_else(early).or_else(|| states::explain_state_mismatch(trace, u64::MAX));
    found.or_else(twice)
}

/// Explains what was wrong with a successful operation, if it was an unsafe read or a write that
/// was acknowledged too early.
pub(crate) fn explain_if_unsafe(trace: &TraceIndex<'_>, op: OpId) -> Option<Explanation> {
    let end = returned(trace, op)?;
    unsafe_read(trace, op, end).or_else(|| explain_early_ack(trace, op, end))
}

/// Returns `true` if `sentence` mentions the operation `id`.
fn is_named(sentence: &str, id: OpId) -> bool {
    let name = id.to_string();
    let words = sentence.split(|c: char| !c.is_ascii_alphanumeric() && c != '.');
    words.map(|word| word.trim_end_matches('.')).any(|word| word == name)
}

/// Returns the event in which an operation completed successfully, if it did.
fn returned<'a>(trace: &TraceIndex<'a>, op: OpId) -> Option<&'a Event> {
    trace.events().iter().rev().find(|event| match &event.kind {
        EventKind::Return { id, outcome, .. } => {
            *id == op && matches!(**outcome, Outcome::Ok { .. })
        }
        _ => false,
    })
}

fn unsafe_read(trace: &TraceIndex<'_>, op: OpId, end: &Event) -> Option<Explanation> {
    let EventKind::Return { node, .. } = &end.kind else {
        return None;
    };
    let read = Read::find_last(trace, *node, op, end.seq)?;
    let mut why = reads::explain_unsafe(trace, &read)?;
    why.reasons.insert(0, Reason::of(end));
    Some(why)
}

/// Detects a write that was acknowledged before it was applied.
fn explain_early_ack(trace: &TraceIndex<'_>, op: OpId, end: &Event) -> Option<Explanation> {
    let EventKind::Return { node, outcome, .. } = &end.kind else {
        return None;
    };
    let Outcome::Ok { index, path: ReadPath::Log, .. } = **outcome else {
        return None;
    };
    let node = *node;
    let taken = trace
        .at_node(node, 0..end.seq)
        .rev()
        .find(|event| matches!(event.kind, EventKind::Request { id, .. } if id == op))?;
    let is_end =
        |event: &&Event| matches!(event.kind, EventKind::Crash { .. } | EventKind::Halt { .. });
    // The response was sent in the node's last step that has the same cause.
    let own = trace.at_node(node, taken.seq..end.seq).take_while(|event| !is_end(event));
    let left = own.filter(|event| event.cause == end.cause || event.seq == end.cause).last()?;
    let over = left.seq + 1;
    let state = trace.state(node, left.seq);
    let proposed = trace.raft_events(node, taken.seq..over).find(
        |(_, note)| matches!(note, RaftEvent::Proposed { request, .. } if OpId::from_request_id(*request) == op),
    );
    if index != 0 && state.applied.unwrap_or(0) >= index {
        return None;
    }
    let what = if state.synced.unwrap_or(0) >= index && index > 0 {
        "committed"
    } else {
        "durable on a quorum"
    };
    let sentence = match index {
        0 => format!(
            "n{node} acknowledged op {op} as soon as it had proposed it, before the entry was \
             committed."
        ),
        _ if state.commit.unwrap_or(0) >= index => format!(
            "n{node} acknowledged op {op} before applying its entry {index}: it had only applied \
             up to index {}.",
            state.applied.unwrap_or(0)
        ),
        _ => format!(
            "n{node} acknowledged op {op} before its entry {index} was {what}: it had synced up \
             to index {} and committed up to index {}.",
            state.synced.unwrap_or(0),
            state.commit.unwrap_or(0)
        ),
    };
    let missing = match index > 0 && state.commit.unwrap_or(0) >= index {
        true => "the entry is not applied",
        false => "the entry is not committed",
    };
    let mut reasons =
        vec![Reason::of(end), Reason::missing(node, format!("{missing} before the response"))];
    reasons.extend(proposed.map(|(event, _)| proposal_reason(trace, node, event)));
    reasons.push(Reason::of(taken));
    let lost = trace
        .at_node(node, taken.seq..u64::MAX)
        .find(is_end)
        .filter(|event| event.at <= end.at + 1_000_000_000);
    let sentence = match lost {
        Some(event) if index > state.synced.unwrap_or(0) => {
            reasons.insert(0, trace.reason_with_fault(event));
            format!("{sentence} n{node} then went down, and the entry was lost.")
        }
        _ => sentence,
    };
    Some(Explanation::new(sentence, reasons))
}

/// Creates a [`Reason`] for a proposal. If the request was forwarded to the leader, the reason also
/// shows whether that message was delivered.
fn proposal_reason(trace: &TraceIndex<'_>, node: NodeId, proposed: &Event) -> Reason {
    let sent =
        trace.at_node(node, proposed.seq..u64::MAX).take(20).find_map(|event| match &event.kind {
            EventKind::Send { message, summary, .. } if summary.kind == MessageKind::Propose => {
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
    let fate = trace.delivery_or_drop(message).map(Reason::of);
    let fate = fate
        .unwrap_or_else(|| Reason::absent(message.to_string(), "the message is never delivered"));
    Reason::of(proposed).because([fate, Reason::of(event)])
}
