//! Why do two replicas that applied the same entries hold different states?
//!
//! Digests show more than that two states differ: if the same state is known from another index,
//! that index shows which entries are missing or were applied twice.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{NodeId, RaftEvent};
use squall_trace::{DropReason, Event, EventKind, MessageId};

use super::loss;
use super::past::TraceIndex;
use super::reason::{Explanation, Reason};

/// A state that a node reported.
#[derive(Clone, Copy, Debug)]
struct ReportedState<'a> {
    event: &'a Event,
    node: NodeId,
    index: u64,
    digest: u64,
}

/// The first state that differs from what another node had at the same index.
struct Mismatch<'a> {
    wrong: ReportedState<'a>,
    /// The first report of a state at that index.
    first: ReportedState<'a>,
    /// The same wrong state, reported at another index.
    twin: Option<ReportedState<'a>>,
}

fn reported_state<'a>(event: &'a Event) -> Option<ReportedState<'a>> {
    let EventKind::Note { node, note } = event.kind else {
        return None;
    };
    let (index, digest) = match note {
        RaftEvent::Apply { index, digest, .. }
        | RaftEvent::SnapshotTaken { index, digest, .. }
        | RaftEvent::SnapshotInstalled { index, digest, .. } => (index, digest),
        _ => return None,
    };
    Some(ReportedState { event, node, index, digest })
}

/// Looks for the first state that differs. Either of the two may be wrong: more likely it is the
/// one that came out of a snapshot last.
fn first_mismatch<'a>(past: &TraceIndex<'a>, until: u64) -> Option<Mismatch<'a>> {
    let mut at: BTreeMap<u64, ReportedState<'a>> = BTreeMap::new();
    for now in past.range(0..until.saturating_add(1)).iter().filter_map(reported_state) {
        let first = *at.entry(now.index).or_insert(now);
        if first.digest == now.digest {
            continue;
        }
        let is_applied = |state: &ReportedState<'_>| {
            matches!(state.event.kind, EventKind::Note { note: RaftEvent::Apply { .. }, .. })
        };
        let base = |state: &ReportedState<'_>| base(past, state).map(|(event, ..)| event.seq);
        let (wrong, first) = match is_applied(&now) && base(&first) > base(&now) {
            true => (first, now),
            false => (now, first),
        };
        // Of equal states the last one counts: an entry without a command changes nothing.
        let before = past.range(0..wrong.event.seq).iter().rev().filter_map(reported_state);
        let mut others = before.filter(|other| other.index != wrong.index);
        let twin = others.find(|other| other.digest == wrong.digest);
        return Some(Mismatch { wrong, first, twin });
    }
    None
}

/// The snapshot that the state of a node came from, and how.
fn base<'a>(
    past: &TraceIndex<'a>,
    state: &ReportedState<'_>,
) -> Option<(&'a Event, u64, &'static str)> {
    let from = past.start(state.node, state.event.seq).map_or(0, |event| event.seq);
    past.notes(state.node, from..state.event.seq).rev().find_map(|(event, note)| match *note {
        RaftEvent::SnapshotInstalled { index, .. } => {
            Some((event, index, "installed a snapshot at index"))
        }
        RaftEvent::Recovered { snapshot_index, .. } if snapshot_index > 0 => {
            Some((event, snapshot_index, "restarted from its snapshot at index"))
        }
        _ => None,
    })
}

/// Explains why two states that were reported up to an event differ, or a snapshot and a state.
pub(crate) fn diverged(past: &TraceIndex<'_>, until: u64) -> Option<Explanation> {
    if let Some(why) = accepted_damage(past, until) {
        return Some(why);
    }
    let Some(Mismatch { wrong, first, twin }) = first_mismatch(past, until) else {
        return rolled_back(past, until);
    };
    let ReportedState { node, index, .. } = wrong;
    let mut reasons = vec![Reason::of(wrong.event)];
    let sentence = match (&wrong.event.kind, twin) {
        (EventKind::Note { note: RaftEvent::SnapshotTaken { .. }, .. }, Some(twin)) => {
            reasons.push(same_state(twin));
            let then = match twin.index < index {
                true => format!("a node that restores it will miss entry {index}"),
                false => format!("a node that restores it will apply entry {} twice", index + 1),
            };
            format!(
                "The snapshot of n{node} is labeled with index {index} but contains the state at \
                 index {}, so {then}.",
                twin.index
            )
        }
        (EventKind::Note { note: RaftEvent::SnapshotInstalled { .. }, .. }, _) => format!(
            "After installing the leader's snapshot at index {index}, n{node} has a different \
             state than n{} had at index {index}. Part of the state is either missing from the \
             snapshot or not restored from it.",
            first.node
        ),
        _ => applied(past, &wrong, twin, &mut reasons),
    };
    if first.event.seq != wrong.event.seq {
        reasons.push(Reason::of(first.event));
    }
    Some(Explanation::new(sentence, reasons))
}

fn same_state(twin: ReportedState<'_>) -> Reason {
    Reason::described(twin.event, format!("has the same state at index {}", twin.index))
}

/// A state that went back to that of the snapshot, with entries applied in between: seen without any
/// other node to compare with.
fn rolled_back(past: &TraceIndex<'_>, until: u64) -> Option<Explanation> {
    let mut snapshots: BTreeMap<NodeId, ReportedState<'_>> = BTreeMap::new();
    let mut last: BTreeMap<NodeId, u64> = BTreeMap::new();
    for event in past.range(0..until.saturating_add(1)) {
        let EventKind::Note { node, note } = event.kind else {
            continue;
        };
        match note {
            RaftEvent::Recovered { snapshot_index: index, snapshot_digest: digest, .. }
                if index > 0 =>
            {
                snapshots.insert(node, ReportedState { event, node, index, digest });
                last.insert(node, digest);
            }
            RaftEvent::Apply { index, digest, .. } => {
                let before = last.insert(node, digest);
                let from = snapshots.get(&node).filter(|from| from.digest == digest);
                if let Some(from) =
                    from.filter(|from| before != Some(digest) && from.index + 1 < index)
                {
                    let wrong = ReportedState { event, node, index, digest };
                    let mut reasons = vec![Reason::of(event)];
                    let sentence = applied(past, &wrong, Some(*from), &mut reasons);
                    return Some(Explanation::new(sentence, reasons));
                }
            }
            _ => {}
        }
    }
    None
}

/// A state that differs after an entry was applied: since when, and what is missing?
fn applied(
    past: &TraceIndex<'_>,
    wrong: &ReportedState<'_>,
    twin: Option<ReportedState<'_>>,
    reasons: &mut Vec<Reason>,
) -> String {
    let ReportedState { node, index, .. } = *wrong;
    let Some((since, snapshot, how)) = base(past, wrong) else {
        return format!(
            "n{node} applied entry {index} and reached a different state than the other nodes."
        );
    };
    reasons.push(Reason::of(since).because(loss::end(past, node, since.seq)));
    if let Some(twin) = twin.filter(|twin| twin.index < index) {
        reasons.push(same_state(twin));
        return format!(
            "n{node} {how} {snapshot}, and after entry {index} it has the state from index {}. \
             It applied the entries in between and then overwrote them with the older snapshot.",
            twin.index
        );
    }
    let replayed =
        past.notes(node, since.seq..wrong.event.seq).rev().find_map(|(event, note)| match note {
            RaftEvent::Apply { index, .. } => Some((event, *index)),
            _ => None,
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

/// A message that was changed on its way, and that its receiver took all the same.
pub(crate) fn accepted_damage(past: &TraceIndex<'_>, until: u64) -> Option<Explanation> {
    let mut damaged: BTreeMap<MessageId, &Event> = BTreeMap::new();
    // Of two copies one may have been whole.
    let mut copied: BTreeSet<MessageId> = BTreeSet::new();
    let mut found = None;
    for event in past.range(0..until.saturating_add(1)) {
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
                if let Some(damage) = damaged.remove(message) {
                    found = Some((damage, event, *message));
                }
            }
            _ => {}
        }
    }
    let (damage, event, message) = found?;
    let sentence = format!(
        "Message {message} was corrupted in transit, and n{} accepted it without verifying a \
         checksum.",
        message.to
    );
    let sent = past.sent(message).map(|(event, _)| Reason::of(event));
    let reasons = vec![
        Reason::described(event, format!("accepts the corrupted message [{}]", message)),
        Reason::absent(format!("n{}", message.to), "no checksum is verified"),
        Reason::of(damage).because(sent),
    ];
    Some(Explanation::new(sentence, reasons))
}
