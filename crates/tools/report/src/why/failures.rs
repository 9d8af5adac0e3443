//! Explains halts, panics, and disks that can't be recovered at the end of a run.

use squall_history::Violation;
use squall_system::{MessageKind, NodeId, RaftEvent};
use squall_trace::{Event, EventKind};

use super::index::{TraceIndex, nodes};
use super::loss;
use super::reason::{Explanation, Reason};
use super::recovery::{explain_failed_recovery, write_path_bug};
use super::states;

/// Explains why a node halted or refused to start.
pub(crate) fn explain_halt(trace: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let halt = trace.event(*violation.core.first()?)?;
    let EventKind::Halt { node, detail, .. } = &halt.kind else {
        return None;
    };
    let mut why = explain_failed_recovery(trace, *node, halt, detail);
    why.reasons.insert(0, Reason::of(halt));
    Some(why)
}

/// Explains a panic by looking for a corrupted message or lost log entries before it.
pub(crate) fn explain_panic(trace: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let panic = trace.event(*violation.core.first()?)?;
    let node = panic.kind.subject().node?;
    let why = states::explain_accepted_corruption(trace, panic.seq)
        .or_else(|| log_shrank(trace, node, panic));
    let mut why = why.unwrap_or_else(|| {
        let last = trace.event(panic.cause).map(Reason::of);
        Explanation::new(
            format!("n{node} panicked while handling its most recent input."),
            last.into_iter().collect(),
        )
    });
    why.reasons.insert(0, Reason::of(panic));
    Some(why)
}

/// Explains a panic in a node that restarted with a shorter log than it had previously persisted or
/// acknowledged.
fn log_shrank(trace: &TraceIndex<'_>, node: NodeId, panic: &Event) -> Option<Explanation> {
    let start = trace.start_event(node, panic.seq)?;
    let now = trace.last_index(node, panic.seq);
    let mut before = trace.at_node(node, 0..start.seq).rev();
    let (held, had) = before.find_map(|event| match &event.kind {
        EventKind::Note { note: RaftEvent::Persisted { last_index, .. }, .. }
            if *last_index > now =>
        {
            Some((event, *last_index))
        }
        EventKind::Send { summary, .. }
            if summary.kind == MessageKind::AppendResponse
                && summary.reject == Some(false)
                && summary.index.unwrap_or(0) > now =>
        {
            Some((event, summary.index.unwrap_or(0)))
        }
        _ => None,
    })?;
    let mut why = loss::explain_lost_state(trace, node, held, start.seq)?;
    let more = format!(" Its log had reached index {had}, but now ends at index {now}.");
    why.sentence.push_str(&more);
    why.reasons.push(Reason::of(held));
    Some(why)
}

/// Explains a durability violation in which some disks could not be recovered.
pub(crate) fn explain_unreadable_disks(
    trace: &TraceIndex<'_>,
    violation: &Violation,
) -> Option<Explanation> {
    let disks = violation.core.iter().filter_map(|seq| trace.event(*seq));
    let refusals: Vec<(&Event, NodeId, &str)> = disks
        .filter_map(|event| match &event.kind {
            EventKind::DiskContents { node, found } => {
                Some((event, *node, found.refused.as_deref()?))
            }
            _ => None,
        })
        .collect();
    // Prefer a disk that the node itself left inconsistent over one that a fault corrupted.
    let self_inflicted = refusals
        .iter()
        .find_map(|(event, node, detail)| write_path_bug(trace, *node, event, detail));
    let mut why = match (self_inflicted, refusals.first()) {
        (Some(why), _) => why,
        (None, Some((event, node, detail))) => explain_failed_recovery(trace, *node, event, detail),
        (None, None) => return None,
    };
    let all = nodes(refusals.iter().map(|(_, node, _)| *node));
    let disks = if refusals.len() == 1 { "its disk" } else { "their disks" };
    why.sentence =
        format!("At the end of the run, {all} cannot recover from {disks}. {}", why.sentence);
    let read = refusals.iter().rev().map(|(event, ..)| Reason::of(event));
    why.reasons.splice(0..0, read);
    Some(why)
}
