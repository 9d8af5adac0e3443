//! Explains why two replicas have different states at the same index.
//!
//! If the wrong digest was also reported at another index, that index reveals which entries were
//! skipped or applied twice.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{NodeId, RaftEvent};
use squall_trace::{DropReason, Event, EventKind, MessageId};

use super::index::TraceIndex;
use super::loss;
use super::reason::{Explanation, Reason};

/// A state digest that a node reported for some index.
#[derive(Clone, Copy, Debug)]
struct ReportedState<'a> {
    event: &'a Event,
    node: NodeId,
    index: u64,
    digest: u64,
}

/// The first pair of conflicting states in a run.
struct Mismatch<'a> {
    wrong: ReportedState<'a>,
    /// The other report for the same index, which is presumed to be correct.
    first: ReportedState<'a>,
    /// An earlier report with the same digest as `wrong` but for a different index, if there is
    /// one.
    same_digest: Option<ReportedState<'a>>,
}

fn reported_state<'a>(event: &'a Event) -> Option<ReportedState<'a>> {
    let EventKind::Note { node, note } = event.kind else {
        return None;
    };
    let (index, digest) = match note {
        RaftEvent::Apply { index, digest: Some(digest), .. }
        | RaftEvent::SnapshotTaken { index, digest: Some(digest), .. }
        | RaftEvent::SnapshotInstalled { index, digest: Some(digest), .. } => (index, digest),
        _ => return None,
    };
    Some(ReportedState { event, node, index, digest })
}

/// Finds the first two reports of different states at the same index. Of the two, the state that
/// was more recently restored from a snapshot is presumed to be wrong.
fn first_mismatch<'a>(trace: &TraceIndex<'a>, until: u64) -> Option<Mismatch<'a>> {
    let mut at: BTreeMap<u64, ReportedState<'a>> = BTreeMap::new();
    for now in trace.range(0..until.saturating_add(1)).iter().filter_map(reported_state) {
        let first = *at.entry(now.index).or_insert(now);
        if first.digest == now.digest {
            continue;
        }
        let is_applied = |state: &ReportedState<'_>| {
            matches!(state.event.kind, EventKind::Note { note: RaftEvent::Apply { .. }, .. })
        };
        let base = |state: &ReportedState<'_>| base(trace, state).map(|(event, ..)| event.seq);
        let (wrong, first) = match is_applied(&now) && base(&first) > base(&now) {
            true => (first, now),
            false => (now, first),
        };
        // Use the most recent match, because entries without a command leave the digest unchanged.
        let before = trace.range(0..wrong.event.seq).iter().rev().filter_map(reported_state);
        let mut others = before.filter(|other| other.index != wrong.index);
        let same_digest = others.find(|other| other.digest == wrong.digest);
        return Some(Mismatch { wrong, first, same_digest });
    }
    None
}

/// Returns the snapshot from which a node last restored its state: the event, the snapshot's index,
/// and a phrase that says whether it was installed or recovered from disk.
fn base<'a>(
    trace: &TraceIndex<'a>,
    state: &ReportedState<'_>,
) -> Option<(&'a Event, u64, &'static str)> {
    let from = trace.start_seq(state.node, state.event.seq);
    trace.raft_events(state.node, from..state.event.seq).rev().find_map(|(event, note)| match *note
    {
        RaftEvent::SnapshotInstalled { index, .. } => {
            Some((event, index, "installed a snapshot at index"))
        }
        RaftEvent::Recovered { snapshot_index, .. } if snapshot_index > 0 => {
            Some((event, snapshot_index, "restarted from its snapshot at index"))
        }
        _ => None,
    })
}

/// Explains the first divergence between reported states, up to the event `until`.
pub(crate) fn explain_state_mismatch(trace: &TraceIndex<'_>, until: u64) -> Option<Explanation> {
    if let Some(why) = explain_accepted_corruption(trace, until) {
        return Some(why);
    }
    let Some(Mismatch { wrong, first, same_digest }) = first_mismatch(trace, until) else {
        return rolled_back(trace, until);
    };
    let ReportedState { node, index, .. } = wrong;
    let mut reasons = vec![Reason::of(wrong.event)];
    let sentence = match (&wrong.event.kind, same_digest) {
        (EventKind::Note { note: RaftEvent::SnapshotTaken { .. }, .. }, Some(same_digest)) => {
            reasons.push(same_state(same_digest));
            let then = match same_digest.index < index {
                true => format!("a node that restores it will miss entry {index}"),
                false => format!("a node that restores it will apply entry {} twice", index + 1),
            };
            format!(
                "The snapshot of n{node} is labeled with index {index} but contains the state at \
                 index {}, so {then}.",
                same_digest.index
            )
        }
        (EventKind::Note { note: RaftEvent::SnapshotInstalled { .. }, .. }, _) => format!(
            "After installing the leader's snapshot at index {index}, n{node} has a different \
             state than n{} had at index {index}. Part of the state is either missing from the \
             snapshot or not restored from it.",
            first.node
        ),
        _ => applied(trace, &wrong, same_digest, &mut reasons),
    };
    if first.event.seq != wrong.event.seq {
        reasons.push(Reason::of(first.event));
    }
    Some(Explanation::new(sentence, reasons))
}

fn same_state(same_digest: ReportedState<'_>) -> Reason {
    Reason::described(
        same_digest.event,
        format!("has the same state at index {}", same_digest.index),
    )
}

/// Detects a node whose state reverts to that of its snapshot after applying entries. This needs no
/// second node for comparison.
fn rolled_back(trace: &TraceIndex<'_>, until: u64) -> Option<Explanation> {
    let mut snapshots: BTreeMap<NodeId, ReportedState<'_>> = BTreeMap::new();
    let mut last: BTreeMap<NodeId, u64> = BTreeMap::new();
    for event in trace.range(0..until.saturating_add(1)) {
        let EventKind::Note { node, note } = event.kind else {
            continue;
        };
        match note {
            RaftEvent::Recovered {
                snapshot_index: index, snapshot_digest: Some(digest), ..
            } if index > 0 => {
                snapshots.insert(node, ReportedState { event, node, index, digest });
                last.insert(node, digest);
            }
            RaftEvent::Apply { index, digest: Some(digest), .. } => {
                let before = last.insert(node, digest);
                let from = snapshots.get(&node).filter(|from| from.digest == digest);
                if let Some(from) =
                    from.filter(|from| before != Some(digest) && from.index + 1 < index)
                {
                    let wrong = ReportedState { event, node, index, digest };
                    let mut reasons = vec![Reason::of(event)];
                    let sentence = applied(trace, &wrong, Some(*from), &mut reasons);
                    return Some(Explanation::new(sentence, reasons));
                }
            }
            _ => {}
        }
    }
    None
}

/// Describes a state that diverged after applying an entry, and adds the supporting events to
/// `reasons`.
fn applied(
    trace: &TraceIndex<'_>,
    wrong: &ReportedState<'_>,
    same_digest: Option<ReportedState<'_>>,
    reasons: &mut Vec<Reason>,
) -> String {
    let ReportedState { node, index, .. } = *wrong;
    let Some((since, snapshot, how)) = base(trace, wrong) else {
        return format!(
            "n{node} applied entry {index} and reached a different state than the other nodes."
        );
    };
    reasons.push(Reason::of(since).because(loss::end(trace, node, since.seq)));
    if let Some(same_digest) = same_digest.filter(|same_digest| same_digest.index < index) {
        reasons.push(same_state(same_digest));
        return format!(
            "n{node} {how} {snapshot}, and after entry {index} it has the state from index {}. \
             It applied the entries in between and then overwrote them with the older snapshot.",
            same_digest.index
        );
    }
    let replayed =
        trace.raft_events(node, since.seq..wrong.event.seq).rev().find_map(|(event, note)| {
            match note {
                RaftEvent::Apply { index, .. } => Some((event, *index)),
                _ => None,
            }
        });
    match replayed {
        Some((event, last)) if last > snapshot => {
            reasons.push(Reason::of(event));
            format!(
                "n{node} {how} {snapshot} and matched the other nodes up to index {last}. Its \
                 state differs after the next entry, which suggests that the older snapshot was \
                 restored in between."
            )
        }
        _ => format!(
            "n{node} {how} {snapshot}, and its state first differs from the other nodes after \
             entry {index}. The snapshot is either incomplete or newer than its index says."
        ),
    }
}

/// Detects a corrupted message that its receiver accepted.
pub(crate) fn explain_accepted_corruption(
    trace: &TraceIndex<'_>,
    until: u64,
) -> Option<Explanation> {
    let mut damaged: BTreeMap<MessageId, &Event> = BTreeMap::new();
    // Ignore duplicated messages, because the delivered copy may have been intact.
    let mut copied: BTreeSet<MessageId> = BTreeSet::new();
    let mut found = None;
    for event in trace.range(0..until.saturating_add(1)) {
        match &event.kind {
            EventKind::Duplicate { message, .. } => {
                copied.insert(*message);
            }
            EventKind::Corrupt { message, .. } if !copied.contains(message) => {
                damaged.insert(*message, event);
            }
            EventKind::Drop { message, why: DropReason::Corrupt, .. } => {
                damaged.remove(message);
            }
            EventKind::Receive { message, .. } => {
                if let Some(corruption) = damaged.remove(message) {
                    found = Some((corruption, event, *message));
                }
            }
            _ => {}
        }
    }
    let (corruption, event, message) = found?;
    let sentence = format!(
        "Message {message} was corrupted in transit, and n{} accepted it without verifying a \
         checksum.",
        message.to
    );
    let sent = trace.sent(message).map(|(event, _)| Reason::of(event));
    let reasons = vec![
        Reason::described(event, format!("accepts the corrupted message [{}]", message)),
        Reason::missing(message.to, "no checksum is verified"),
        Reason::of(corruption).because(sent),
    ];
    Some(Explanation::new(sentence, reasons))
}
