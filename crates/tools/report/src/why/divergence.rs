//! Finds the first log index at which replicas diverge, and identifies the replica that disagrees
//! with the majority.

use std::collections::BTreeMap;

use squall_system::{NodeSet, RaftEvent};
use squall_trace::Event;

use super::fact::{Claim, Fact};
use super::index::{Trace, node_of, node_set, raft};

/// Returns the applied index and state digest that `event` reports, if any.
fn reported_state(event: &Event) -> Option<(u64, u64)> {
    let (index, digest) = match raft(event)? {
        RaftEvent::Apply { index, digest, .. }
        | RaftEvent::SnapshotTaken { index, digest, .. }
        | RaftEvent::SnapshotInstalled { index, digest, .. } => (index, digest),
        RaftEvent::Recovered { snapshot_index, snapshot_digest, .. } => {
            (snapshot_index, snapshot_digest)
        }
        _ => return None,
    };
    Some((index, digest.filter(|_| index > 0)?))
}

fn nodes(events: &[&Event]) -> NodeSet {
    node_set(events.iter().copied().filter_map(node_of))
}

/// Returns facts about the first log index for which nodes reported different state digests, or
/// `None` if no node had reported a diverging state by the event `step`.
///
/// Reports after `step` are counted too, because they may show which state the majority has.
pub(super) fn explain_state_divergence(trace: Trace<'_>, step: u64) -> Option<Vec<Fact>> {
    let mut reports: BTreeMap<u64, BTreeMap<u64, Vec<&Event>>> = BTreeMap::new();
    for event in trace.0 {
        if let Some((index, digest)) = reported_state(event) {
            reports.entry(index).or_default().entry(digest).or_default().push(event);
        }
    }
    let (&index, groups) = reports.iter().find(|(_, groups)| groups.len() > 1)?;
    // The state with the fewest nodes is the suspect. In a tie, suspect a snapshot rather than an
    // applied entry, and then the state that was reported later.
    let is_applied = |event| matches!(raft(event), Some(RaftEvent::Apply { .. }));
    let mut groups: Vec<(&u64, &Vec<&Event>)> = groups.iter().collect();
    groups.sort_by_key(|(_, events)| (nodes(events).len(), is_applied(events[0]), !events[0].seq));
    let (digest, suspect) = *groups.first()?;
    let (_, reference) = *groups.last()?;
    let first = suspect[0];
    let minority = nodes(suspect);
    let node = node_of(first).filter(|_| first.seq <= step)?;
    let majority = nodes(reference).difference(minority);
    let own =
        reference.iter().copied().rfind(|own| node_of(own) == Some(node) && own.seq < first.seq);
    let claim = match own {
        Some(_) => Claim::StateChanged { index },
        None if majority.is_empty() => return None,
        None if minority.len() < majority.len() => {
            Claim::StateDiverged { index, minority, majority }
        }
        None => Claim::StatesTied { index, others: majority },
    };
    let mut facts = vec![Fact::new(first, claim).citing([own.unwrap_or(reference[0])])];

    let others = reports.iter().filter(|(other, _)| **other != index);
    let same_states = others.filter_map(|(other, groups)| Some((*other, groups.get(digest)?[0])));
    let same_states = same_states.filter(|(_, same_state)| same_state.seq < first.seq);
    if let Some((other, same_state)) = same_states.min_by_key(|(other, _)| other.abs_diff(index)) {
        facts
            .push(Fact::new(first, Claim::StateOfOtherIndex { index, other }).citing([same_state]));
    }
    // A snapshot without a digest may be where the states parted.
    let previous = trace
        .at(node, 0..first.seq)
        .rfind(|event| restored_index(event).is_some() || reported_state(event).is_some());
    let base = previous.filter(|base| is_applied(first) && reported_state(base).is_none());
    if let Some((base, snapshot @ 1..)) = base.and_then(|base| Some((base, restored_index(base)?)))
    {
        facts.insert(
            0,
            Fact::new(base, Claim::DivergedAfterSnapshot { snapshot, index }).citing([first]),
        );
    }
    Some(facts)
}

/// Returns the index of the snapshot from which a node restores its state in `event`.
fn restored_index(event: &Event) -> Option<u64> {
    match raft(event)? {
        RaftEvent::Recovered { snapshot_index: index, .. }
        | RaftEvent::SnapshotInstalled { index, .. } => Some(index),
        _ => None,
    }
}
