//! A shrinking pass that replaces symbolic targets and triggers with the nodes and times that they
//! resolved to.
//!
//! Removing one fault can change which node is the leader, and with it the victim of every later
//! fault. Pinning the faults first makes them independent of each other. A fault with several
//! victims becomes one fault per node, and a random membership change becomes the request that was
//! sent.

use std::collections::BTreeMap;

use squall_scenario::{
    Endpoint, Fault, FaultTarget, LinkSelector, Reconfigure, ScriptedFault, Transfer,
    TriggerCondition,
};
use squall_system::{AdminRequest, Nanos, NodeId, NodeSet, RaftEvent, Role};
use squall_trace::{EventKind, FaultId};

use super::Search;
use super::mutate::aim_at;
use crate::plan::assign_unique_ids;

/// The observed behavior of one fault in a run.
#[derive(Default)]
struct ObservedFault {
    /// The sequence number of the fault's start event.
    seq: u64,
    at: Nanos,
    /// The time at which the fault ended, or `None` if it lasted until the end of the fault phase.
    ended_at: Option<Nanos>,
    nodes: NodeSet,
    links: Vec<(NodeId, NodeId)>,
    /// The node that had most recently become leader when the fault started.
    leader: NodeId,
    /// The administrative requests that the fault issued, with their times.
    changes: Vec<(u64, AdminRequest)>,
}

/// Rewrites each fault to name the nodes and start time that it had in the best run. Tries all
/// faults at once first, and then one at a time.
pub(super) fn pin(search: &mut Search<'_>) {
    search.pass = "targets";
    let injected = observed(search);
    let faults = search.best.candidate.scenario.faults.clone();
    let pinned: Vec<Vec<ScriptedFault>> = faults
        .iter()
        .map(|fault| {
            injected.get(&fault.event_id()).map_or(vec![fault.clone()], |s| pins(fault, s))
        })
        .collect();

    if search.attempt_change(|scenario| {
        scenario.faults = pinned.concat();
        assign_unique_ids(&mut scenario.faults);
    }) {
        return;
    }

    for (fault, pins) in faults.iter().zip(&pinned) {
        search.attempt_change(|scenario| {
            let index = scenario.faults.iter().position(|known| known == fault);
            if let Some(index) = index {
                scenario.faults.splice(index..=index, pins.iter().cloned());
                assign_unique_ids(&mut scenario.faults);
            }
        });
    }
}

/// Returns the faults of the best run in a form that keeps their relationships under another seed.
/// A fault that hit the leader targets whichever node leads, and the others name their nodes, so
/// that two faults that happened to hit the same follower still do.
pub(super) fn portable_faults(search: &mut Search<'_>) -> Vec<ScriptedFault> {
    let injected = observed(search);
    let mut faults = Vec::new();
    for fault in &search.best.candidate.scenario.faults {
        let Some(seen) = injected.get(&fault.event_id()) else { continue };
        let mut pinned = pins(fault, seen);
        if seen.nodes.iter().eq([seen.leader]) && !fault.is_inside_call() {
            aim_at(&mut pinned[0].fault, FaultTarget::Leader);
        }
        faults.extend(pinned);
    }

    assign_unique_ids(&mut faults);
    faults
}

/// Repeats the best run, and returns the behavior of each fault that has started.
fn observed(search: &mut Search<'_>) -> BTreeMap<FaultId, ObservedFault> {
    let mut injected: BTreeMap<FaultId, ObservedFault> = BTreeMap::new();
    let mut leader = 0;
    search.observe(&mut |event| match &event.kind {
        EventKind::Raft { node, raft_event: RaftEvent::Role { role: Role::Leader, .. } }
        | EventKind::Role { node, role: Role::Leader, .. } => leader = *node,
        EventKind::FaultStart { fault, detail, .. } => {
            let nodes = detail.nodes;
            let links = detail.links.clone();
            let seq = event.seq;
            let at = event.at;
            injected.insert(
                *fault,
                ObservedFault { seq, at, nodes, links, leader, ..ObservedFault::default() },
            );
        }
        EventKind::FaultEnd { fault, .. } => {
            injected.entry(*fault).and_modify(|fault| fault.ended_at = Some(event.at));
        }
        EventKind::AdminInvoke { admin, .. } => {
            if let Some(fault) = injected.values_mut().find(|fault| fault.seq == event.cause) {
                fault.changes.push((event.at, (**admin).clone()));
            }
        }
        _ => {}
    });
    injected
}

/// Returns explicit faults that reproduce the observed behavior of `fault`.
fn pins(fault: &ScriptedFault, injected: &ObservedFault) -> Vec<ScriptedFault> {
    let timed = with_observed_times(fault, injected);

    match &fault.fault {
        Fault::Membership(_) if !injected.changes.is_empty() => {
            let request = |(at, admin): &(u64, AdminRequest)| ScriptedFault {
                at: *at,
                fault: request_fault(admin),
                ..timed.clone()
            };
            injected.changes.iter().map(request).collect()
        }
        // No fixed time lies inside a call, so the fault waits for the one that it has hit.
        _ if fault.is_inside_call() => {
            let when = fault.when.clone().map(|when| TriggerCondition { nth: 1, ..when });
            let delay = when.as_ref().map_or(0, |when| when.after);
            vec![ScriptedFault { at: timed.at.saturating_sub(delay), when, ..timed }]
        }
        // The trigger selects the message.
        Fault::Hold(_) if fault.when.is_some() => {
            vec![ScriptedFault { at: fault.at, when: fault.when.clone(), ..timed }]
        }
        what => match with_observed_link(what, injected) {
            Some(pinned) => vec![ScriptedFault { fault: pinned, ..timed }],
            None => one_per_node(timed, injected.nodes),
        },
    }
}

/// Replaces a fault's `when` and `until` conditions with the times at which they took effect.
fn with_observed_times(fault: &ScriptedFault, injected: &ObservedFault) -> ScriptedFault {
    let at = if fault.when.is_some() { injected.at } else { fault.at };
    let duration = match injected.ended_at {
        Some(end) if fault.until.is_some() => (end - injected.at).max(1),
        _ => fault.duration,
    };
    ScriptedFault { at, when: None, duration, until: None, ..fault.clone() }
}

/// Returns the fault that sends exactly this request.
fn request_fault(admin: &AdminRequest) -> Fault {
    match admin {
        AdminRequest::Reconfigure { changes, transition } => {
            Fault::Reconfigure(Reconfigure { changes: changes.clone(), transition: *transition })
        }
        AdminRequest::Transfer { to } => Fault::Transfer(Transfer { to: *to }),
    }
}

/// Replaces a link that depends on the fault's trigger with the one that it resolved to. Returns
/// `None` if the fault needs no trigger, or would still need one.
fn with_observed_link(fault: &Fault, injected: &ObservedFault) -> Option<Fault> {
    if !fault.needs_trigger() {
        return None;
    }

    let &(from, to) = injected.links.first()?;
    let [from, to] = [from, to].map(|id| Endpoint::Nodes(FaultTarget::Node(id)));

    let mut pinned = fault.clone();
    match pinned.link_selector_mut() {
        Some(LinkSelector::Pairs(pairs)) => *pairs = vec![(from, to)],
        Some(LinkSelector::FromTo(senders, receivers)) => {
            *senders = vec![from];
            *receivers = vec![to];
        }
        _ => {}
    }

    if pinned.needs_trigger() { None } else { Some(pinned) }
}

/// Returns a copy of `fault` for each of `nodes` that targets that node. Returns only `fault` if
/// there are no nodes, or if pinning its target changes nothing.
fn one_per_node(fault: ScriptedFault, nodes: NodeSet) -> Vec<ScriptedFault> {
    let mut aimed: Vec<ScriptedFault> = Vec::new();
    for node in nodes.iter() {
        let mut pinned = fault.clone();
        pinned.fault.pin_target(node);
        if pinned.fault == fault.fault {
            return vec![fault];
        }

        // Fault ids must be unique.
        if !aimed.is_empty() {
            pinned.id = format!("{}-n{node}", fault.id);
        }
        aimed.push(pinned);
    }

    if aimed.is_empty() { vec![fault] } else { aimed }
}
