//! Finds the first log index at which replicas diverge, and identifies the replica that disagrees
//! with the majority.

use std::collections::BTreeMap;

use squall_system::{MessageKind, NodeId, NodeSet, RaftEvent};
use squall_trace::Event;

use super::fact::{Claim, Fact};
use super::index::{Topic, TraceIndex, log_end, node_of, node_set, raft};
use super::rules::{delivering_append, dependencies, triggering_message};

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
pub(super) fn explain_state_divergence(trace: &TraceIndex<'_>, step: u64) -> Option<Vec<Fact>> {
    let mut reports: BTreeMap<u64, BTreeMap<u64, Vec<&Event>>> = BTreeMap::new();
    for event in trace.events {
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
    let ((digest, suspect), (_, reference)) = (*groups.first()?, *groups.last()?);
    let (first, minority) = (suspect[0], nodes(suspect));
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
    // Cite the messages that delivered and committed the entry, or delivered the snapshot.
    let mut steps = dependencies(trace, first);
    steps.retain(|_| !matches!(raft(first), Some(RaftEvent::Recovered { .. })));
    let messages = steps.iter().filter_map(|step| match raft(step)? {
        RaftEvent::Append { index, .. } => {
            Some(delivering_append(trace, node, index, step)?.0.sent)
        }
        _ => triggering_message(trace, step),
    });
    let diverged = Fact::new(first, claim).citing([own.unwrap_or(reference[0])]).citing(messages);
    let mut facts = vec![diverged.citing(steps.iter().copied())];
    let others = reports.iter().filter(|(other, _)| **other != index);
    let same_states = others.filter_map(|(other, groups)| Some((*other, groups.get(digest)?[0])));
    let same_states = same_states.filter(|(_, same_state)| same_state.seq < first.seq);
    let same_state = same_states.min_by_key(|(other, _)| other.abs_diff(index));
    let mut states = trace.current(node, Topic::Applied, first.seq);
    let previous = states.rfind(|event| !is_applied(event) || reported_state(event).is_some());
    // The snapshot is not to blame if another node restored it correctly, or if restoring it left
    // the node's state unchanged.
    let source = snapshot_origin(trace, first).filter(|source| {
        reported_state(source).is_none()
            && previous.and_then(reported_state).is_none_or(|(_, old)| old != *digest)
            && reference.iter().all(|good| snapshot_origin(trace, good) != Some(source))
    });
    if let Some((source, (other, same_state))) = source.zip(same_state) {
        let claim = Claim::SnapshotOfOtherIndex { index, other, by: node };
        facts.insert(0, Fact::new(source, claim).citing([same_state, first]));
    } else if let Some((other, same_state)) = same_state {
        facts
            .push(Fact::new(first, Claim::StateOfOtherIndex { index, other }).citing([same_state]));
    } else if let Some(source) = source {
        let claim = Claim::SnapshotUnverified { index, by: node };
        facts.push(Fact::new(source, claim).citing([first]));
    }
    let base = previous.filter(|base| is_applied(first) && reported_state(base).is_none());
    if let Some((base, snapshot @ 1..)) = base.and_then(|base| Some((base, restored_index(base)?)))
    {
        let claim = Claim::DivergedAfterSnapshot { snapshot, index };
        facts
            .insert(0, Fact::new(base, claim).citing([first]).citing(snapshot_origin(trace, base)));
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

/// Returns the event that produced the snapshot that a node restores in `event`.
///
/// Follows the snapshot from each recipient back to its sender until it finds the node that took
/// it. If the trace doesn't show that, returns the earliest event in which the snapshot was sent.
fn snapshot_origin<'a>(trace: &TraceIndex<'a>, event: &Event) -> Option<&'a Event> {
    let (index, mut holder, mut found) = (restored_index(event)?, node_of(event)?, None);
    for earlier in trace.until(event.seq.saturating_add(1)).iter().rev() {
        match raft(earlier).filter(|_| node_of(earlier) == Some(holder)) {
            Some(RaftEvent::SnapshotTaken { index: at, .. }) if at == index => {
                return Some(earlier);
            }
            Some(RaftEvent::SnapshotInstalled { index: at, .. }) if at == index => {
                let message = trace.last_received(holder, MessageKind::Snapshot, earlier.seq)?;
                message.fields.index.filter(|sent| *sent == index)?;
                (holder, found) = (message.from, Some(message.sent));
            }
            _ => {}
        }
    }
    found
}

/// Explains a violation that involves two conflicting configurations, by finding which nodes used
/// each one.
pub(super) fn explain_configuration_divergence(
    trace: &TraceIndex<'_>,
    cited: &[&Event],
) -> Option<Fact> {
    let mut used = cited
        .iter()
        .rev()
        .copied()
        .filter(|event| matches!(raft(event), Some(RaftEvent::Conf { .. })));
    let last = used.next()?;
    let index = last.kind.subject().index?;
    let other =
        used.find(|other| other.kind.subject().index == Some(index) && raft(other) != raft(last))?;
    // Count only each node's first report, because other nodes may repeat the mistake later.
    let first_report = |node| {
        let mut reports = trace.history(node, Topic::Configuration, 0..u64::MAX);
        reports.find(|event| event.kind.subject().index == Some(index)).and_then(raft)
    };
    let users = |used| {
        node_set(
            trace
                .nodes
                .iter()
                .filter(|node| first_report(*node) == raft(used))
                .chain(node_of(used)),
        )
    };
    let [suspect, reference] =
        if users(last).len() <= users(other).len() { [last, other] } else { [other, last] };
    let others =
        Some(users(reference).difference(users(suspect))).filter(|others| !others.is_empty())?;
    let claim = Claim::ConfigurationDiverged { index, same: users(suspect), others };
    // The reference may be an earlier report of the suspect itself.
    let witness = trace.events.iter().find(|event| {
        raft(event) == raft(reference) && node_of(event).is_some_and(|node| others.contains(node))
    });
    let witness = witness.filter(|_| node_of(reference) == node_of(suspect));
    let fact = Fact::new(suspect, claim).citing([reference]).citing(witness);
    Some(fact.citing(triggering_message(trace, suspect)))
}

/// Returns the events that appended the entries in a node's log, by index.
fn log<'a>(trace: &TraceIndex<'a>, node: NodeId, before: u64) -> BTreeMap<u64, &'a Event> {
    let mut log = BTreeMap::new();
    for event in trace.current(node, Topic::Log, before) {
        match (raft(event), log_end(event)) {
            (Some(RaftEvent::Append { index, .. }), _) => {
                log.split_off(&index);
                log.insert(index, event);
            }
            (Some(RaftEvent::Truncate { .. }), Some((end, _))) => {
                log.retain(|index, _| *index <= end)
            }
            _ => log.clear(),
        }
    }
    log
}

/// Explains a violation that involves entries from two nodes, by finding the first difference
/// between their logs.
pub(super) fn explain_log_divergence(trace: &TraceIndex<'_>, cited: &[&Event]) -> Option<Fact> {
    let mut entries = cited.iter().rev().copied().filter(|event| {
        matches!(raft(event), Some(RaftEvent::Append { .. } | RaftEvent::Apply { .. }))
    });
    let last = entries.next()?;
    let other = entries.find(|other| node_of(other) != node_of(last))?;
    let logs: BTreeMap<NodeId, _> = trace
        .nodes
        .iter()
        .map(|node| (node, log(trace, node, last.seq.saturating_add(1))))
        .collect();
    let (ours, theirs) = (logs.get(&node_of(last)?)?, logs.get(&node_of(other)?)?);
    let (index, mut pair) =
        ours.range(..=last.kind.subject().index?).find_map(|(index, own)| {
            let different = theirs.get(index).filter(|theirs| raft(theirs) != raft(own))?;
            Some((*index, [*own, *different]))
        })?;
    let holders = |entry: &Event| {
        let held = logs.values().filter_map(|log| log.get(&index).copied());
        node_set(held.filter(|held| raft(held) == raft(entry)).filter_map(node_of))
    };
    pair.sort_by_key(|entry| holders(entry).len());
    let [suspect, reference] = pair;
    let claim = Claim::LogDiverged { index, same: holders(suspect), others: holders(reference) };
    let message = delivering_append(trace, node_of(suspect)?, index, suspect)
        .map(|(message, _)| message.sent);
    Some(Fact::new(suspect, claim).citing([reference]).citing(message))
}
