//! Why do two replicas that applied the same entries hold different states?
//!
//! Digests show more than that two states differ: if the same state is known from another index,
//! that index shows which entries are missing or were applied twice.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{NodeId, Note};
use squall_trace::{DropReason, Event, Kind, MessageId};

use super::loss;
use super::past::Past;
use super::reason::{Reason, Why};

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
    let Kind::Note { node, note } = event.kind else {
        return None;
    };
    let (index, digest) = match note {
        Note::Apply { index, digest, .. }
        | Note::SnapshotTaken { index, digest, .. }
        | Note::SnapshotInstalled { index, digest, .. } => (index, digest),
        _ => return None,
    };
    Some(ReportedState { event, node, index, digest })
}

/// Looks for the first state that differs. Either of the two may be wrong: more likely it is the
/// one that came out of a snapshot last.
fn first_mismatch<'a>(past: &Past<'a>, until: u64) -> Option<Mismatch<'a>> {
    let mut at: BTreeMap<u64, ReportedState<'a>> = BTreeMap::new();
    for now in past.range(0..until.saturating_add(1)).iter().filter_map(reported_state) {
        let first = *at.entry(now.index).or_insert(now);
        if first.digest == now.digest {
            continue;
        }
        let is_applied = |state: &ReportedState<'_>| {
            matches!(state.event.kind, Kind::Note { note: Note::Apply { .. }, .. })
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
fn base<'a>(past: &Past<'a>, state: &ReportedState<'_>) -> Option<(&'a Event, u64, &'static str)> {
    let from = past.start(state.node, state.event.seq).map_or(0, |event| event.seq);
    past.notes(state.node, from..state.event.seq).rev().find_map(|(event, note)| match *note {
        Note::SnapshotInstalled { index, .. } => Some((event, index, "took a snapshot up to")),
        Note::Recovered { snapshot_index, .. } if snapshot_index > 0 => {
            Some((event, snapshot_index, "started again with its snapshot up to"))
        }
        _ => None,
    })
}

/// Explains why two states that were reported up to an event differ, or a snapshot and a state.
pub(crate) fn diverged(past: &Past<'_>, until: u64) -> Option<Why> {
    if let Some(why) = accepted_damage(past, until) {
        return Some(why);
    }
    let Some(Mismatch { wrong, first, twin }) = first_mismatch(past, until) else {
        return rolled_back(past, until);
    };
    let ReportedState { node, index, .. } = wrong;
    let mut reasons = vec![Reason::of(wrong.event)];
    let sentence = match (&wrong.event.kind, twin) {
        (Kind::Note { note: Note::SnapshotTaken { .. }, .. }, Some(twin)) => {
            reasons.push(same_state(twin));
            let then = match twin.index < index {
                true => format!("a node that starts from it lacks entry {index}"),
                false => format!("a node that starts from it applies {} a second time", index + 1),
            };
            format!(
                "The snapshot of n{node} says that it reaches {index}, and holds the state of {}: \
                 {then}.",
                twin.index
            )
        }
        (Kind::Note { note: Note::SnapshotInstalled { .. }, .. }, _) => format!(
            "n{node} took the snapshot up to {index} from the leader and has another state than n{} \
             had at {index}: a part of the state is not in the snapshot, or was not restored from it.",
            first.node
        ),
        _ => applied(past, &wrong, twin, &mut reasons),
    };
    if first.event.seq != wrong.event.seq {
        reasons.push(Reason::of(first.event));
    }
    Some(Why::new(sentence, reasons))
}

fn same_state(twin: ReportedState<'_>) -> Reason {
    Reason::described(twin.event, format!("the same state, at {}", twin.index))
}

/// A state that went back to that of the snapshot, with entries applied in between: seen without any
/// other node to compare with.
fn rolled_back(past: &Past<'_>, until: u64) -> Option<Why> {
    let mut snapshots: BTreeMap<NodeId, ReportedState<'_>> = BTreeMap::new();
    let mut last: BTreeMap<NodeId, u64> = BTreeMap::new();
    for event in past.range(0..until.saturating_add(1)) {
        let Kind::Note { node, note } = event.kind else {
            continue;
        };
        match note {
            Note::Recovered { snapshot_index: index, snapshot_digest: digest, .. } if index > 0 => {
                snapshots.insert(node, ReportedState { event, node, index, digest });
                last.insert(node, digest);
            }
            Note::Apply { index, digest, .. } => {
                let before = last.insert(node, digest);
                let from = snapshots.get(&node).filter(|from| from.digest == digest);
                if let Some(from) =
                    from.filter(|from| before != Some(digest) && from.index + 1 < index)
                {
                    let wrong = ReportedState { event, node, index, digest };
                    let mut reasons = vec![Reason::of(event)];
                    let sentence = applied(past, &wrong, Some(*from), &mut reasons);
                    return Some(Why::new(sentence, reasons));
                }
            }
            _ => {}
        }
    }
    None
}

/// A state that differs after an entry was applied: since when, and what is missing?
fn applied(
    past: &Past<'_>,
    wrong: &ReportedState<'_>,
    twin: Option<ReportedState<'_>>,
    reasons: &mut Vec<Reason>,
) -> String {
    let ReportedState { node, index, .. } = *wrong;
    let Some((since, snapshot, how)) = base(past, wrong) else {
        return format!("n{node} applied {index} and got another state than others did.");
    };
    reasons.push(Reason::of(since).because(loss::end(past, node, since.seq)));
    if let Some(twin) = twin.filter(|twin| twin.index < index) {
        reasons.push(same_state(twin));
        return format!(
            "n{node} {how} {snapshot}, and after entry {index} it has the state of {}: it applied the \
             entries in between and then put the older snapshot over them.",
            twin.index
        );
    }
    let replayed =
        past.notes(node, since.seq..wrong.event.seq).rev().find_map(|(event, note)| match note {
            Note::Apply { index, .. } => Some((event, *index)),
            _ => None,
        });
    match replayed {
        Some((event, last)) if last > snapshot => {
            reasons.push(Reason::of(event));
            format!(
                "n{node} {how} {snapshot} and applied the log up to {last} as others did. After the next \
                 entry it has another state: in between something had put the older snapshot over it."
            )
        }
        _ => format!(
            "n{node} {how} {snapshot}, and {index} is the first entry after which it has another state \
             than others: the snapshot was not all of the state, or holds more than it says."
        ),
    }
}

/// A message that was changed on its way, and that its receiver took all the same.
pub(crate) fn accepted_damage(past: &Past<'_>, until: u64) -> Option<Why> {
    let mut damaged: BTreeMap<MessageId, &Event> = BTreeMap::new();
    // Of two copies one may have been whole.
    let mut copied: BTreeSet<MessageId> = BTreeSet::new();
    let mut found = None;
    for event in past.range(0..until.saturating_add(1)) {
        match &event.kind {
            Kind::Duplicate { message, .. } => {
                copied.insert(*message);
            }
            Kind::Corrupt { message, .. } if !copied.contains(message) => {
                damaged.insert(*message, event);
            }
            Kind::Drop { message, why: DropReason::Corrupt, .. } => {
                damaged.remove(message);
            }
            Kind::Receive { message, .. } => {
                if let Some(damage) = damaged.remove(message) {
                    found = Some((damage, event, *message));
                }
            }
            _ => {}
        }
    }
    let (damage, event, message) = found?;
    let sentence = format!(
        "Bits of the message {message} were changed on its way, and n{} accepted it: nothing \
         checked what arrived.",
        message.to
    );
    let sent = past.sent(message).map(|(event, _)| Reason::of(event));
    let reasons = vec![
        Reason::described(event, format!("{} taken as it came", message)),
        Reason::absent(format!("n{}", message.to), "no check of what arrived"),
        Reason::of(damage).because(sent),
    ];
    Some(Why::new(sentence, reasons))
}
