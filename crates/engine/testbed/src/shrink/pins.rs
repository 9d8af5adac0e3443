//! A shrinking pass that replaces symbolic targets and triggers with the nodes and times that they
//! resolved to.
//!
//! Removing one fault can change which node is the leader, and with it the victim of every later
//! fault. Pinning the faults first makes them independent of each other. A fault with several
//! victims becomes one fault per node, and a random membership change becomes the request that was
//! sent.

use std::collections::BTreeMap;

use squall_scenario::{Fault, Reconfigure, ScriptedFault, Transfer};
use squall_system::{Admin, Nanos, NodeSet};
use squall_trace::{FaultId, Kind};

use super::search::Search;

/// The observed behavior of one fault in a run.
#[derive(Default)]
struct Struck {
    /// The sequence number of the fault's start event.
    seq: u64,
    at: Nanos,
    nodes: NodeSet,
    /// The administrative requests that the fault issued, with their times.
    changes: Vec<(u64, Admin)>,
}

/// Tries to pin all faults at once, and falls back to pinning them one by one.
pub(super) fn pin(search: &mut Search<'_>) {
    search.begin("targets");
    let struck = observed(search);
    let faults = search.best().scenario.faults.clone();
    let pinned: Vec<Vec<ScriptedFault>> = (1..)
        .zip(&faults)
        .map(|(number, fault)| struck.get(&number).map_or(vec![fault.clone()], |s| pins(fault, s)))
        .collect();
    if search.attempt_change(|scenario| scenario.faults = pinned.concat()) {
        return;
    }
    for (fault, pins) in faults.iter().zip(&pinned) {
        search.attempt_change(|scenario| {
            let place = scenario.faults.iter().position(|known| known == fault);
            if let Some(place) = place {
                scenario.faults.splice(place..=place, pins.iter().cloned());
            }
        });
    }
}

fn observed(search: &mut Search<'_>) -> BTreeMap<FaultId, Struck> {
    let mut struck: BTreeMap<FaultId, Struck> = BTreeMap::new();
    search.observe(&mut |event| match &event.kind {
        Kind::FaultStart { fault, detail, .. } => {
            let nodes = detail.nodes;
            let (seq, at) = (event.seq, event.at);
            struck.insert(*fault, Struck { seq, at, nodes, changes: Vec::new() });
        }
        Kind::AdminInvoke { admin, .. } => {
            if let Some(fault) = struck.values_mut().find(|fault| fault.seq == event.cause) {
                fault.changes.push((event.at, (**admin).clone()));
            }
        }
        _ => {}
    });
    struck
}

/// Returns explicit faults that reproduce the observed behavior of `fault`.
fn pins(fault: &ScriptedFault, struck: &Struck) -> Vec<ScriptedFault> {
    let at = if fault.when.is_some() { struck.at } else { fault.at };
    let fault = &ScriptedFault { at, when: None, ..fault.clone() };
    let with = |at, what| ScriptedFault { at, fault: what, ..fault.clone() };
    if let (Fault::Membership(_), false) = (&fault.fault, struck.changes.is_empty()) {
        let change = |(at, admin): &(u64, Admin)| match admin {
            Admin::Reconfigure { changes, transition } => {
                let (changes, transition) = (changes.clone(), *transition);
                with(*at, Fault::Reconfigure(Reconfigure { changes, transition }))
            }
            Admin::Transfer { to } => with(*at, Fault::Transfer(Transfer { to: *to })),
        };
        return struck.changes.iter().map(change).collect();
    }
    let mut aimed: Vec<ScriptedFault> = Vec::new();
    for node in struck.nodes.iter() {
        let mut what = fault.fault.clone();
        what.aim(node);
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
