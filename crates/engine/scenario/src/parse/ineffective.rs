//! Detects scripted faults and operations that can never have an effect, regardless of the seed.
//!
//! Entries marked `optional = true` are exempt. If an entry has no effect only in a particular run,
//! that run reports it instead.

use squall_system::NodeSet;

use crate::faults::{
    Clog, Crash, CrashLoop, CrashMode, CrashPoint, DataLoss, Disk, Drift, Endpoint, Fault,
    FaultTarget, Flap, HOLD_WITHOUT_SEND, Jump, LinkSelector, Links, Load, PacingOverride,
    Partition, Pause, Restart, ScriptedFault, ThreadStall, TickStall,
};
use crate::scenario::{FaultLimits, LinkFault};
use crate::syntax::quantity::format_duration;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::source::{Node, Span, Value};
use crate::workload::ScriptedOp;

/// The scenario settings that determine whether a fault can have an effect.
pub(crate) struct FaultContext<'a> {
    /// The total number of voters, learners and spares.
    pub(crate) nodes: u64,
    pub(crate) fault_phase: u64,
    pub(crate) allow: &'a FaultLimits,
}

/// Reports every `[[fault]]` entry that cannot have an effect. All entries must have been parsed
/// without errors.
pub(crate) fn check(
    reader: &mut Reader,
    top: Table<'_>,
    faults: &[ScriptedFault],
    context: &FaultContext<'_>,
) {
    let Some(Node { value: Value::List(items), .. }) = top.get("fault") else { return };
    assert_eq!(items.len(), faults.len(), "every fault entry was parsed");
    for (fault, item) in faults.iter().zip(items).filter(|(fault, _)| !fault.optional) {
        let reason =
            check_alone(fault, context).or_else(|| check_target_down(fault, faults, context));
        if let Some((key, message, label)) = reason {
            let span = span_of(item, fault.fault.kind().name(), key);
            let diagnostic = reader.error("S032", message, span, label);
            diagnostic.help =
                Some("add `optional = true` to allow the fault to have no effect".to_owned());
        }
    }
}

/// Reports every `[[op]]` entry that is scheduled too late to start. All entries must have been
/// parsed without errors.
pub(crate) fn check_operations(
    reader: &mut Reader,
    top: Table<'_>,
    script: &[ScriptedOp],
    fault_phase: u64,
) {
    let entries = script.iter().zip(top.get("op").map_or(&[][..], Node::items));
    for (op, entry) in entries.filter(|(op, _)| !op.optional && op.at >= fault_phase) {
        let at = format_duration(op.at);
        let end = format_duration(fault_phase);
        let message = format!("this operation starts at {at}, but the fault phase ends at {end}");
        let span = entry.get("at").unwrap_or(entry).span;
        reader.error("S032", message, span, "expected a time before `limits.duration`").help =
            Some("add `optional = true` if the operation may be skipped".to_owned());
    }
}

/// The reason that a fault cannot have an effect, as `(offending key, message, label)`.
type FaultError = (&'static str, String, &'static str);

/// Returns an error if the fault can never have an effect, regardless of the scenario's other
/// faults.
fn check_alone(fault: &ScriptedFault, context: &FaultContext<'_>) -> Option<FaultError> {
    check_schedule(fault, context)
        .or_else(|| check_allowed(&fault.fault, context.allow))
        .or_else(|| check_parameters(fault))
        .or_else(|| check_links(fault, context))
}

/// Returns an error if the fault never starts, or ends at once.
fn check_schedule(fault: &ScriptedFault, context: &FaultContext<'_>) -> Option<FaultError> {
    if fault.at >= context.fault_phase {
        let at = format_duration(fault.at);
        let fault_phase = format_duration(context.fault_phase);
        let message =
            format!("this fault starts at {at}, but the fault phase ends at {fault_phase}");
        return Some(("at", message, "expected a time before `limits.duration`"));
    }
    if fault.duration == 0 && fault.fault.has_duration() {
        let message = "this fault has a duration of zero".to_owned();
        return Some(("for", message, "expected a positive duration"));
    }

    if fault.when.is_none() && fault.fault.needs_trigger() {
        let message = "this fault acts on a triggering event, but has no trigger".to_owned();
        return Some(("at", message, "expected a `when` condition"));
    }
    if let (Fault::Hold(_), Some(when)) = (&fault.fault, &fault.when)
        && !when.may_match_send()
    {
        let (message, label) = HOLD_WITHOUT_SEND;
        return Some(("when", message.to_owned(), label));
    }
    None
}

/// Returns an error if `[allow]` rules out every fault of this kind.
fn check_allowed(fault: &Fault, allow: &FaultLimits) -> Option<FaultError> {
    const LABEL: &str = "the [allow] table does not allow this fault";

    if matches!(fault, Fault::Drift(_) | Fault::Jump(_)) && !allow.clock_errors {
        let message = "this fault changes a clock, but `allow.clock-errors` is false".to_owned();
        return Some(("at", message, LABEL));
    }

    if let Fault::Disk(Disk { fault, .. }) = fault
        && fault.data_loss() != DataLoss::Nothing
        && allow.data_loss == 0
    {
        let message = format!("`{}` can lose data, but `allow.data-loss` is 0", fault.kind.name());
        return Some(("what", message, LABEL));
    }

    if makes_unavailable(fault) && allow.unavailable == Some(0) {
        let message =
            "this fault makes a node unavailable, but `allow.unavailable` is 0".to_owned();
        return Some(("at", message, LABEL));
    }
    None
}

/// Returns an error if the fault, or one of its parameters, changes nothing.
fn check_parameters(fault: &ScriptedFault) -> Option<FaultError> {
    match &fault.fault {
        Fault::Links(Links { quality, .. }) if *quality == LinkFault::default() => {
            let message = "this `links` fault changes nothing".to_owned();
            Some(("at", message, "expected `delay`, `loss` or another link condition"))
        }
        Fault::Jump(_) | Fault::Destroy(_) if fault.duration > 0 => {
            let message =
                format!("`for` has no effect, because a `{}` is permanent", fault.fault.kind());
            Some(("for", message, "remove this key"))
        }
        Fault::Load(Load { orders })
            if orders.pace == PacingOverride::Paused && orders.to.is_some() =>
        {
            let message = "`to` has no effect, because the clients are paused".to_owned();
            Some(("to", message, "remove this key"))
        }
        Fault::Drift(Drift { rate: (_, 0), .. }) => {
            Some(("rate", "this clock drift has no effect".to_owned(), "expected a positive rate"))
        }
        Fault::Jump(Jump { by: (_, 0), .. }) => {
            Some(("by", "this clock jump has no effect".to_owned(), "expected a positive duration"))
        }
        _ => None,
    }
}

/// Returns an error if the fault blocks links, but selects none.
fn check_links(fault: &ScriptedFault, context: &FaultContext<'_>) -> Option<FaultError> {
    let (Fault::Partition(Partition { shape })
    | Fault::Clog(Clog { shape, .. })
    | Fault::Flap(Flap { shape, .. })) = &fault.fault
    else {
        return None;
    };

    let cuts_nothing = match shape {
        LinkSelector::Groups(groups) => {
            matches!(&groups[..], [group] if group.nodes == NodeSet::first_n(context.nodes))
        }
        LinkSelector::FromTo(from, to) => {
            matches!(from[..], [Endpoint::Nodes(FaultTarget::Node(_))]) && from == to
        }
        _ => context.nodes == 1 && shape.clients().is_empty(),
    };
    if !cuts_nothing {
        return None;
    }

    let (key, label) = match shape {
        LinkSelector::FromTo(..) => ("to", "the sender and the receiver are the same node"),
        _ => ("groups", "all nodes are in one group"),
    };
    Some((key, "this fault affects no links".to_owned(), label))
}

/// Returns an error if another scripted fault keeps this fault's target node down at the time when
/// this fault starts.
fn check_target_down(
    fault: &ScriptedFault,
    faults: &[ScriptedFault],
    context: &FaultContext<'_>,
) -> Option<FaultError> {
    let node = required_node(&fault.fault)?;
    // The limit might suppress the other fault, and a triggered fault has no known start time.
    if context.allow.unavailable.is_some() || fault.when.is_some() {
        return None;
    }

    let keeps_down = |other: &&ScriptedFault| {
        let is_on = other.at < fault.at && fault.at < other.at + other.duration;
        other.when.is_none()
            && other.until.is_none()
            && keeps_node_down(&other.fault, node)
            && is_on
    };
    let other = faults.iter().find(keeps_down)?;

    let from = format_duration(other.at);
    let to = format_duration(other.at + other.duration);
    let message = format!(
        "n{node} is down at this time: fault {} keeps it down from {from} to {to}",
        other.id
    );
    Some(("at", message, "the target is not running"))
}

/// Returns the node that must be running for the fault to have an effect, if the fault names one.
fn required_node(fault: &Fault) -> Option<u64> {
    let target = match fault {
        Fault::Crash(Crash { target, .. })
        | Fault::Restart(Restart { target, .. })
        | Fault::CrashLoop(CrashLoop { target, .. })
        | Fault::Drift(Drift { target, .. })
        | Fault::Jump(Jump { target, .. })
        | Fault::Pause(Pause { target, .. })
        | Fault::ThreadStall(ThreadStall { target, .. })
        | Fault::TickStall(TickStall { target }) => target,
        Fault::Disk(Disk { target, fault }) if fault.kind.has_duration() => target,
        _ => return None,
    };
    match target {
        FaultTarget::Node(node) => Some(*node),
        _ => None,
    }
}

/// Returns `true` if the fault is guaranteed to keep `node` down for its whole duration.
fn keeps_node_down(fault: &Fault, node: u64) -> bool {
    let (target, how) = match fault {
        Fault::Crash(Crash { target, how, point: CrashPoint::Now }) => (target, how),
        Fault::Restart(Restart { target, how, .. }) => (target, how),
        _ => return false,
    };
    *target == FaultTarget::Node(node) && *how != CrashMode::Stop
}

/// Returns `true` if the fault's targets count against `allow.unavailable`.
fn makes_unavailable(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Crash(_)
            | Fault::Restart(_)
            | Fault::CrashLoop(_)
            | Fault::Destroy(_)
            | Fault::Pause(_)
            | Fault::ThreadStall(_)
            | Fault::Disk(_)
    )
}

/// Returns the span of the value under `key` in the fault's table, or of the table if the key is
/// absent.
fn span_of(item: &Node, kind: &str, key: &str) -> Span {
    item.get(kind).map_or(item.span, |table| table.get(key).unwrap_or(table).span)
}
