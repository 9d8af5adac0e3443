//! A shrinking pass that replaces symbolic targets and triggers with the nodes and times that they
//! resolved to.
//!
//! Removing one fault can change which node is the leader, and with it the victim of every later
//! fault. Pinning the faults first makes them independent of each other. A fault with several
//! victims becomes one fault per node, and a random membership change becomes the request that was
//! sent.

use std::collections::BTreeMap;

use squall_scenario::{Fault, Reconfigure, ScriptedFault, Transfer};
use squall_system::{AdminRequest, Nanos, NodeSet};
use squall_trace::{EventKind, FaultId};

use super::Search;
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
    /// The administrative requests that the fault issued, with their times.
    changes: Vec<(u64, AdminRequest)>,
}

/// Rewrites each fault to name the nodes and start time that it had in the best run. Tries all
/// faults at once first, and then one at a time.
pub(super) fn pin(search: &mut Search<'_>) {
    search.pass = "targets";
    let injected = observed(search);
    let faults = search.best.scenario.faults.clone();
    let pinned: Vec<Vec<ScriptedFault>> = (1..)
        .zip(&faults)
        .map(|(number, fault)| {
            injected.get(&number).map_or(vec![fault.clone()], |s| pins(fault, s))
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

fn observed(search: &mut Search<'_>) -> BTreeMap<FaultId, ObservedFault> {
    let mut injected: BTreeMap<FaultId, ObservedFault> = BTreeMap::new();
    search.observe(&mut |event| match &event.kind {
        EventKind::FaultStart { fault, detail, .. } => {
            let nodes = detail.nodes;
            let (seq, at) = (event.seq, event.at);
            injected.insert(*fault, ObservedFault { seq, at, nodes, ..ObservedFault::default() });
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
    let at = if fault.when.is_some() { injected.at } else { fault.at };
    let ended_at = injected.ended_at.filter(|_| fault.until.is_some());
    let duration = ended_at.map_or(fault.duration, |end| (end - injected.at).max(1));
    let fault = &ScriptedFault { at, when: None, duration, until: None, ..fault.clone() };
    let with = |at, what| ScriptedFault { at, fault: what, ..fault.clone() };
    if let (Fault::Membership(_), false) = (&fault.fault, injected.changes.is_empty()) {
        let change = |(at, admin): &(u64, AdminRequest)| match admin {
            AdminRequest::Reconfigure { changes, transition } => {
                let (changes, transition) = (changes.clone(), *transition);
                with(*at, Fault::Reconfigure(Reconfigure { changes, transition }))
            }
            AdminRequest::Transfer { to } => with(*at, Fault::Transfer(Transfer { to: *to })),
        };
        return injected.changes.iter().map(change).collect();
    }
    let mut aimed: Vec<ScriptedFault> = Vec::new();
    for node in injected.nodes.iter() {
        let mut what = fault.fault.clone();
        what.pin_target(node);
        if what == fault.fault {
            return vec![fault.clone()];
        }
        // Fault ids must be unique.
        let id = match aimed.is_empty() {
            true => fault.id.clone(),
            false => format!("{}-n{node}", fault.id),
        };
        aimed.push(ScriptedFault { id, ..with(fault.at, what) });
    }
    if aimed.is_empty() { vec![fault.clone()] } else { aimed }
}
