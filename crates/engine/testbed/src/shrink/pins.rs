//! Faults name the nodes that they struck.
//!
//! "The leader" is another node as soon as something else is gone. So a fault that was aimed at a kind
//! of node is aimed at the node that it struck, one fault for each; and a change of members that was
//! drawn becomes the change that was made.

use std::collections::BTreeMap;

use squall_scenario::{Fault, Reconfigure, ScriptedFault, Transfer};
use squall_system::{Admin, Nanos, NodeSet};
use squall_trace::{FaultId, Kind};

use super::search::Search;

/// What the events say of one fault.
#[derive(Default)]
struct Struck {
    /// The event of its beginning, and when that was.
    seq: u64,
    at: Nanos,
    nodes: NodeSet,
    /// The changes of the cluster that it asked for, and when.
    changes: Vec<(u64, Admin)>,
}

/// Pins all faults at once, or, if the failure goes away with that, one after the other.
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

/// The fault as it struck, at the time at which it did.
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
        // One name for one fault.
        let id = match aimed.is_empty() {
            true => fault.id.clone(),
            false => format!("{}-n{node}", fault.id),
        };
        aimed.push(ScriptedFault { id, ..with(fault.at, what) });
    }
    if aimed.is_empty() { vec![fault.clone()] } else { aimed }
}
