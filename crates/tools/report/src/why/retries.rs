//! Detects requests that took effect twice. A client retries when it gets no response, and its
//! session must deduplicate the retry (thesis §6.3).

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use squall_history::{OpId, Outcome};
use squall_system::{Key, MessageKind, NodeId, RaftEvent, ReadPath};
use squall_trace::{Event, EventKind};

use super::index::{TraceIndex, english_list, nodes};
use super::reason::{Explanation, Reason};

/// A client request that a node proposed, and the log index at which it was appended.
#[derive(Clone, Copy, Debug)]
struct Proposed<'a> {
    event: &'a Event,
    node: NodeId,
    index: u64,
}

/// A client operation that may have been retried: its key, each time that it was proposed, and the
/// log index in its response.
struct RetriedOp<'a> {
    key: &'a Key,
    requests: Vec<(&'a Event, NodeId)>,
    answered_at: Option<u64>,
}

/// Explains an operation that took effect twice, searching the keys that `ops` access. Operations
/// in `ops` are considered first, followed by the others from newest to oldest.
///
/// A deduplicated retry is answered with the result of the operation's first log entry, so a
/// response with a later index shows that the retry was not deduplicated.
pub(crate) fn explain_duplicate_effect(
    trace: &TraceIndex<'_>,
    ops: &[OpId],
) -> Option<Explanation> {
    let mut asked: BTreeMap<OpId, RetriedOp<'_>> = BTreeMap::new();
    for event in trace.events() {
        match &event.kind {
            EventKind::Invoke { id, op } => {
                let (key, requests) = (op.key(), Vec::new());
                asked.insert(*id, RetriedOp { key, requests, answered_at: None });
            }
            EventKind::Note { node, note: RaftEvent::Proposed { request, .. } } => {
                if let Some(asked) = asked.get_mut(&OpId::from_request_id(*request)) {
                    asked.requests.push((event, *node));
                }
            }
            EventKind::Return { id, outcome, .. } => {
                if let (Some(asked), Outcome::Ok { path: ReadPath::Log, index, .. }) =
                    (asked.get_mut(id), &**outcome)
                {
                    asked.answered_at = Some(*index);
                }
            }
            _ => {}
        }
    }
    let keys: BTreeSet<&Key> = ops.iter().filter_map(|op| Some(asked.get(op)?.key)).collect();
    asked.retain(|_, asked| asked.requests.len() > 1 && keys.contains(asked.key));
    let mut candidates: Vec<(OpId, RetriedOp<'_>)> = asked.into_iter().collect();
    candidates.sort_by_key(|(op, asked)| {
        (!ops.contains(op), Reverse(asked.requests.last().map(|(event, _)| event.seq)))
    });
    candidates.into_iter().find_map(|(op, asked)| {
        let requests = asked.requests.into_iter();
        let entries: Vec<Proposed<'_>> = requests
            .filter_map(|(event, node)| Some(Proposed { event, node, index: entry(trace, event)? }))
            .collect();
        let first = entries.iter().map(|entry| entry.index).min()?;
        (asked.answered_at? > first).then(|| explain(trace, op, &entries))
    })
}

fn explain(trace: &TraceIndex<'_>, op: OpId, entries: &[Proposed<'_>]) -> Explanation {
    let who = nodes(entries.iter().map(|entry| entry.node).collect::<BTreeSet<_>>());
    let positions: BTreeSet<u64> = entries.iter().map(|entry| entry.index).collect();
    let positions = english_list(positions.iter().map(u64::to_string));
    let sentence = format!(
        "The client got no response to op {op} and retried it. {who} appended it to the log each \
         time, as entries {positions}. The retry was not deduplicated, and the response came from \
         the last entry."
    );
    let reasons = entries.iter().rev().map(|entry| {
        let what = format!("proposes op {op}, which becomes entry {}", entry.index);
        Reason::described(entry.event, what).because(trace.event(entry.event.cause).map(Reason::of))
    });
    let absent = Reason::absent("--", format!("no session deduplicates the retry of op {op}"));
    Explanation::new(sentence, [absent].into_iter().chain(reasons).collect())
}

/// Returns the log index that a proposal was assigned.
fn entry(trace: &TraceIndex<'_>, proposed: &Event) -> Option<u64> {
    let after = trace.range(proposed.seq..proposed.seq.saturating_add(5_000));
    let forwarded = after.iter().take(100).find_map(|event| match &event.kind {
        EventKind::Send { message, summary, .. }
            if summary.kind == MessageKind::Propose && event.cause == proposed.cause =>
        {
            Some(*message)
        }
        _ => None,
    });
    let cause = match forwarded {
        Some(message) => trace.delivery_or_drop(message)?.seq,
        None => proposed.cause,
    };
    after.iter().find_map(|event| match event.kind {
        EventKind::Note { note: RaftEvent::Append { index, .. }, .. } if event.cause == cause => {
            Some(index)
        }
        _ => None,
    })
}
