//! Why did a node end itself or panic, and why can an acknowledged write not be read at the end?

use squall_history::Violation;
use squall_system::{MessageKind, NodeId, RaftEvent};
use squall_trace::{Event, EventKind};

use super::loss;
use super::past::{TraceIndex, nodes};
use super::reason::{Explanation, Reason};
use super::refused::{mistake, refused};
use super::states;

/// A node ended itself or refused to start.
pub(crate) fn halted(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let halt = past.event(*violation.core.first()?)?;
    let EventKind::Halt { node, detail, .. } = &halt.kind else {
        return None;
    };
    let mut why = refused(past, *node, halt, detail);
    why.reasons.insert(0, Reason::of(halt));
    Some(why)
}

/// The code of a node panicked: what had it lost or received before?
pub(crate) fn panicked(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let panic = past.event(*violation.core.first()?)?;
    let node = panic.kind.subject().node?;
    let why = states::accepted_damage(past, panic.seq).or_else(|| shorter(past, node, panic));
    let mut why = why.unwrap_or_else(|| {
        let last = past.event(panic.cause).map(Reason::of);
        Explanation::new(
            format!("n{node} panicked while handling its most recent input."),
            last.into_iter().collect(),
        )
    });
    why.reasons.insert(0, Reason::of(panic));
    Some(why)
}

/// The log of a node ends before what it had made durable, or had acknowledged.
fn shorter(past: &TraceIndex<'_>, node: NodeId, panic: &Event) -> Option<Explanation> {
    let start = past.start(node, panic.seq)?;
    let now = past.last_index(node, panic.seq);
    let mut before = past.at_node(node, 0..start.seq).rev();
    let (held, had) = before.find_map(|event| match &event.kind {
        EventKind::Note { note: RaftEvent::Persisted { last_index, .. }, .. }
            if *last_index > now =>
        {
            Some((event, *last_index))
        }
        EventKind::Send { summary, .. }
            if summary.kind == MessageKind::AppendResponse
                && !summary.reject
                && summary.index > now =>
        {
            Some((event, summary.index))
        }
        _ => None,
    })?;
    let mut why = loss::forgotten(past, node, held, start.seq)?;
    let more = format!(" Its log had reached index {had}, but now ends at index {now}.");
    why.sentence.push_str(&more);
    why.reasons.push(Reason::of(held));
    Some(why)
}

/// What the disks hold at the end lacks what was acknowledged.
pub(crate) fn unreadable(past: &TraceIndex<'_>, violation: &Violation) -> Option<Explanation> {
    let disks = violation.core.iter().filter_map(|seq| past.event(*seq));
    let refusals: Vec<(&Event, NodeId, &str)> = disks
        .filter_map(|event| match &event.kind {
            EventKind::DiskContents { node, found } => {
                Some((event, *node, found.refused.as_deref()?))
            }
            _ => None,
        })
        .collect();
    // Some disks may have been damaged by faults: the one that its node spoiled says more.
    let spoiled =
        refusals.iter().find_map(|(event, node, detail)| mistake(past, *node, event, detail));
    let mut why = match (spoiled, refusals.first()) {
        (Some(why), _) => why,
        (None, Some((event, node, detail))) => refused(past, *node, event, detail),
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
