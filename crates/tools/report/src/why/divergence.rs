//! Finds the first log index at which replicas diverge, and identifies the replica that disagrees
//! with the majority.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use squall_system::{NodeSet, RaftEvent};
use squall_trace::{CheckId, Event, EventKind, Violation};

use super::fact::{Claim, Fact};
use super::index::{Trace, node_of, node_set, raft};
use super::storage::{failed_operation, noun};

/// The events that report a state, by its index and then by its digest.
type Reports<'a> = BTreeMap<u64, BTreeMap<u64, Vec<&'a Event>>>;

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

/// Returns `true` if `violation` names the table or the field in which the replicas differ.
pub(super) fn is_about_table(violation: &Violation) -> bool {
    violation.is_from(CheckId::Convergence)
        && violation.signature != violation.signature.without_details()
}

/// Returns the `cited` reports of the nodes that `violation` blames, if it is about a table.
pub(super) fn blamed_reports<'a>(violation: &Violation, cited: &[&'a Event]) -> Vec<&'a Event> {
    let is_blamed = |event: &&Event| {
        is_about_table(violation)
            && reported_state(event).is_some()
            && node_of(event).is_some_and(|node| violation.nodes.contains(&node))
    };
    cited.iter().copied().filter(is_blamed).collect()
}

/// Returns facts about the divergence that `violation` is about, which had happened by the event `step`.
///
/// Replicas can differ in a harmless way long before an unrelated bug strikes. So a divergence never
/// explains another kind of violation, and one table never explains another.
pub(super) fn explain(
    trace: Trace<'_>,
    violation: &Violation,
    cited: &[&Event],
    step: u64,
) -> Vec<Fact> {
    let has_tables = trace.0.iter().any(|event| matches!(event.kind, EventKind::StateRows { .. }));
    if has_tables || is_about_table(violation) {
        let mut facts = Vec::new();
        for report in blamed_reports(violation, cited) {
            let Some((index, _)) = reported_state(report) else { continue };
            facts.extend(diverged_after_snapshot(trace, report, index));
            facts.extend(diverged_after_error(trace, report, index));
        }
        return facts;
    }

    match violation.check_id() {
        Some(CheckId::StateMachineSafety | CheckId::SnapshotPrefix | CheckId::Convergence) => {
            explain_first_conflict(trace, step).unwrap_or_default()
        }
        _ => Vec::new(),
    }
}

/// Returns facts about the first log index for which nodes reported different state digests, or
/// `None` if no node had reported a diverging state by the event `step`.
///
/// Reports after `step` are counted too, because they may show which state the majority has.
fn explain_first_conflict(trace: Trace<'_>, step: u64) -> Option<Vec<Fact>> {
    let mut reports = Reports::new();
    for event in trace.0 {
        if let Some((index, digest)) = reported_state(event) {
            reports.entry(index).or_default().entry(digest).or_default().push(event);
        }
    }
    let (&index, groups) = reports.iter().find(|(_, groups)| groups.len() > 1)?;

    // The state with the fewest nodes is the suspect. In a tie, suspect a snapshot rather than an
    // applied entry, and then the state that was reported later.
    let mut groups: Vec<(&u64, &Vec<&Event>)> = groups.iter().collect();
    groups.sort_by_key(|(_, events)| {
        (nodes(events).len(), is_applied(events[0]), Reverse(events[0].seq))
    });
    let (&digest, suspect) = *groups.first()?;
    let (_, reference) = *groups.last()?;
    let first = suspect[0];
    if first.seq > step {
        return None;
    }

    let conflict = conflict(trace, index, suspect, reference)?;
    if matches!(conflict.claim, Claim::AppliedOtherEntry { .. }) {
        return Some(vec![conflict]);
    }

    let snapshot = diverged_after_snapshot(trace, first, index);
    let mut error = diverged_after_error(trace, first, index);
    if matches!(conflict.claim, Claim::StatesTied { .. }) {
        // Without a majority, the node that reported first may just as well be the wrong one.
        error = error.or_else(|| diverged_after_error(trace, reference[0], index));
    }
    let other_index = state_of_other_index(&reports, first, index, digest);
    Some(snapshot.into_iter().chain([conflict]).chain(error).chain(other_index).collect())
}

/// Returns a fact about the first of the `suspect` reports for `index`, which contradict the
/// `reference` reports.
fn conflict(
    trace: Trace<'_>,
    index: u64,
    suspect: &[&Event],
    reference: &[&Event],
) -> Option<Fact> {
    let first = suspect[0];
    let node = node_of(first)?;
    let minority = nodes(suspect);
    let majority = nodes(reference).difference(minority);

    let previous = reference
        .iter()
        .copied()
        .rfind(|event| node_of(event) == Some(node) && event.seq < first.seq);
    let terms =
        applied_term(trace, first).zip(applied_term(trace, previous.unwrap_or(reference[0])));
    let is_other_entry = terms.is_some_and(|(one, other)| one != other);

    let claim = if previous.is_some() && !is_other_entry {
        Claim::StateChanged { index }
    } else if majority.is_empty() {
        return None;
    } else if is_other_entry {
        // The state machine is not at fault, and either entry may be the committed one.
        Claim::AppliedOtherEntry { index, others: majority }
    } else if minority.len() < majority.len() {
        Claim::StateDiverged { index, minority, majority }
    } else {
        Claim::StatesTied { index, others: majority }
    };
    Some(Fact::new(first, claim).citing([previous.unwrap_or(reference[0])]))
}

/// Returns a fact if the `digest` that `report` has for `index` had been reported for another index
/// before. If there are several, the fact names the nearest.
fn state_of_other_index(
    reports: &Reports<'_>,
    report: &Event,
    index: u64,
    digest: u64,
) -> Option<Fact> {
    let (other, same_state) = reports
        .iter()
        .filter_map(|(other, groups)| Some((*other, groups.get(&digest)?[0])))
        .filter(|(other, same_state)| *other != index && same_state.seq < report.seq)
        .min_by_key(|(other, _)| other.abs_diff(index))?;
    Some(Fact::new(report, Claim::StateOfOtherIndex { index, other }).citing([same_state]))
}

/// Returns a fact if the diverging `report` for `index` is the node's first since it restored a
/// snapshot without a digest. That snapshot may be where the states parted.
fn diverged_after_snapshot(trace: Trace<'_>, report: &Event, index: u64) -> Option<Fact> {
    let base = trace
        .at(node_of(report)?, 0..report.seq)
        .rfind(|event| restored_index(event).is_some() || reported_state(event).is_some())?;
    let snapshot = restored_index(base)?;
    if snapshot == 0 || reported_state(base).is_some() || !is_applied(report) {
        return None;
    }

    Some(Fact::new(base, Claim::DivergedAfterSnapshot { snapshot, index }).citing([report]))
}

/// Returns a fact if one of the node's disk operations has failed between its previous report of a
/// state and the diverging `report` for `index`. A state machine that ignores the error lacks a change.
///
/// An error of an earlier process doesn't count, because most processes end with the error that they get.
fn diverged_after_error(trace: Trace<'_>, report: &Event, index: u64) -> Option<Fact> {
    let latest = trace.at(node_of(report)?, 0..report.seq).rfind(|event| {
        failed_operation(event).is_some()
            || reported_state(event).is_some()
            || matches!(event.kind, EventKind::Start { .. })
    })?;
    let (act, path) = failed_operation(latest)?;

    let claim = Claim::DivergedAfterError { index, operation: noun(act), path: path.to_owned() };
    Some(Fact::new(report, claim).citing([latest]))
}

/// Returns the term of the entry that `report` applies. If the event omits the term, it is looked
/// up in the node's log.
fn applied_term(trace: Trace<'_>, report: &Event) -> Option<u64> {
    let RaftEvent::Apply { index, term, .. } = raft(report)? else { return None };
    term.or_else(|| trace.state_before(report.seq).replica(node_of(report)?)?.log.term_at(index))
}

fn is_applied(event: &Event) -> bool {
    matches!(raft(event), Some(RaftEvent::Apply { .. }))
}

/// Returns the index of the snapshot from which a node restores its state in `event`.
fn restored_index(event: &Event) -> Option<u64> {
    match raft(event)? {
        RaftEvent::Recovered { snapshot_index: index, .. }
        | RaftEvent::SnapshotInstalled { index, .. } => Some(index),
        _ => None,
    }
}
