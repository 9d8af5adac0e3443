//! Scripted faults that can do nothing, whatever the seed: the file itself shows it.
//!
//! What depends on the run is not found here; the run reports it. An entry with `optional = true`
//! is not looked at.

use squall_system::NodeSet;

use super::quantity::write_duration;
use super::reader::{Reader, Table};
use super::source::{Node, Span, Value};
use crate::faults::{
    Clog, Crash, CrashHow, CrashLoop, CrashPoint, Disk, Drift, Fault, Flap, Jump, Links, Loss,
    Partition, Pause, Restart, ScriptedFault, Shape, Target, TickStall,
};
use crate::scenario::{Budget, LinkFault};

/// What the faults are checked against.
pub(crate) struct World<'a> {
    /// Voters, learners and spares.
    pub(crate) nodes: u64,
    pub(crate) storm: u64,
    pub(crate) budget: &'a Budget,
}

/// Notes a problem for each entry of `[[fault]]` that cannot happen. To be called when all entries
/// were read without a problem.
pub(crate) fn check(
    reader: &mut Reader,
    top: Table<'_>,
    faults: &[ScriptedFault],
    world: &World<'_>,
) {
    let Some(Node { value: Value::List(items), .. }) = top.get("fault") else { return };
    assert_eq!(items.len(), faults.len(), "every entry was read");
    for (fault, item) in faults.iter().zip(items).filter(|(fault, _)| !fault.optional) {
        let mistake = alone(fault, world).or_else(|| while_down(fault, faults, world));
        if let Some((key, message, label)) = mistake {
            let span = span_of(item, fault.fault.kind(), key);
            let problem = reader.problem("S032", message, span, label);
            problem.help = Some("`optional = true` beside it lets it do nothing".to_owned());
        }
    }
}

/// The key whose value is the problem, what it is, and the label below it.
type Mistake = (&'static str, String, &'static str);

/// Why a fault can do nothing, whatever other faults there are.
fn alone(fault: &ScriptedFault, world: &World<'_>) -> Option<Mistake> {
    if fault.at >= world.storm {
        let (at, storm) = (write_duration(fault.at), write_duration(world.storm));
        let message = format!("this fault begins at {at}, and the storm ends at {storm}");
        return Some(("at", message, "faults begin before the end of the storm"));
    }
    if fault.lasts == 0 && fault.fault.is_lasting() {
        let message = "this fault ends when it begins".to_owned();
        return Some(("for", message, "expected more than 0"));
    }
    if let Fault::Disk(Disk { fault, .. }) = &fault.fault
        && fault.loss() != Loss::Nothing
        && world.budget.data_loss == 0
    {
        let message = format!("[budget] data-loss is 0, and {} loses data", fault.kind.name());
        return Some(("what", message, "strikes no disk"));
    }
    if takes_away(&fault.fault) && world.budget.unavailable == Some(0) {
        let message = "[budget] unavailable is 0, and this fault takes a member away".to_owned();
        return Some(("at", message, "strikes no node"));
    }
    if let Fault::Links(Links { quality, .. }) = &fault.fault
        && *quality == LinkFault::default()
    {
        let message = "this fault changes nothing of the links".to_owned();
        return Some(("at", message, "expected loss, delay, or another quality"));
    }
    let (Fault::Partition(Partition { shape })
    | Fault::Clog(Clog { shape })
    | Fault::Flap(Flap { shape, .. })) = &fault.fault
    else {
        return None;
    };
    let cuts_nothing = match shape {
        Shape::Groups(groups) => groups[..] == [NodeSet::first(world.nodes)],
        Shape::FromTo(from, to) => matches!(from[0], Target::Node(_)) && from[..] == to[..],
        _ => world.nodes == 1,
    };
    let (key, label) = match shape {
        Shape::FromTo(..) => ("to", "a node always hears itself"),
        _ => ("groups", "all nodes are in one group"),
    };
    cuts_nothing.then(|| (key, "this fault cuts no link".to_owned(), label))
}

/// A fault of a named node that another scripted fault keeps down at that time.
fn while_down(
    fault: &ScriptedFault,
    faults: &[ScriptedFault],
    world: &World<'_>,
) -> Option<Mistake> {
    let node = needs_running(&fault.fault)?;
    // A budget may forbid the other fault, and then the node is up.
    if world.budget.unavailable.is_some() || fault.when.is_some() {
        return None;
    }
    let keeps_down = |other: &&ScriptedFault| {
        let is_on = other.at < fault.at && fault.at < other.at + other.lasts;
        other.when.is_none() && is_down_from(&other.fault, node) && is_on
    };
    let other = faults.iter().find(keeps_down)?;
    let (from, to) = (write_duration(other.at), write_duration(other.at + other.lasts));
    let message = format!("n{node} is down then: {} keeps it down from {from} to {to}", other.id);
    Some(("at", message, "strikes no node"))
}

/// The node that must run for the fault to strike, if one is named.
fn needs_running(fault: &Fault) -> Option<u64> {
    let target = match fault {
        Fault::Crash(Crash { target, .. })
        | Fault::Restart(Restart { target, .. })
        | Fault::CrashLoop(CrashLoop { target, .. })
        | Fault::Drift(Drift { target, .. })
        | Fault::Jump(Jump { target, .. })
        | Fault::Pause(Pause { target })
        | Fault::TickStall(TickStall { target }) => target,
        Fault::Disk(Disk { target, fault }) if fault.kind.is_lasting() => target,
        _ => return None,
    };
    match target {
        Target::Node(node) => Some(*node),
        _ => None,
    }
}

/// Whether a fault surely has this node down from its beginning to its end.
fn is_down_from(fault: &Fault, node: u64) -> bool {
    let (target, how) = match fault {
        Fault::Crash(Crash { target, how, point: CrashPoint::Now }) => (target, how),
        Fault::Restart(Restart { target, how, .. }) => (target, how),
        _ => return false,
    };
    *target == Target::Node(node) && *how != CrashHow::Stop
}

/// Whether a fault takes its victims out of service.
fn takes_away(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Crash(_)
            | Fault::Restart(_)
            | Fault::CrashLoop(_)
            | Fault::Pause(_)
            | Fault::Disk(_)
    )
}

/// The value under a key of the fault's table, or else the table.
fn span_of(item: &Node, kind: &str, key: &str) -> Span {
    let under = |node: &Node, key: &str| match &node.value {
        Value::Table(fields) => fields
            .iter()
            .find(|field| field.name == key)
            .map(|field| (field.node.span, field.node.clone())),
        _ => None,
    };
    let Some((span, table)) = under(item, kind) else { return item.span };
    under(&table, key).map_or(span, |(span, _)| span)
}
