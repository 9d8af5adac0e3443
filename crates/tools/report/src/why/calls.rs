//! Names the method of the application's storage in which a failure began.
//!
//! Nested and concurrent calls look alike in a trace, so a fact names every call that was open.

use squall_system::{DiskFault, EffectKind, NodeSet, RaftEvent};
use squall_trace::{Event, EventKind};

use super::fact::{Claim, DisplayTime, Fact, Methods};
use super::index::{Trace, is_process_event, node_of, node_set, raft, sent};
use super::storage::disk_operation;

/// Returns the calls that the node of `event` was inside at that moment, oldest first.
fn open_calls<'a>(trace: Trace<'a>, event: &Event) -> Vec<&'a Event> {
    let mut open: Vec<&Event> = Vec::new();
    for earlier in trace.at(node_of(event).unwrap_or(0), 0..event.seq) {
        match earlier.kind {
            EventKind::StorageCall { .. } => open.push(earlier),
            EventKind::StorageReturn { .. } => open.retain(|call| call.seq != earlier.cause),
            _ if is_process_event(earlier) => open.clear(),
            _ => {}
        }
    }
    open
}

/// Returns the methods of calls or returns, or `None` if there are none.
fn methods(events: &[&Event]) -> Option<Methods> {
    let names = Vec::from_iter(events.iter().filter_map(|event| match &event.kind {
        EventKind::StorageCall { method, .. } | EventKind::StorageReturn { method, .. } => {
            Some(method.to_string())
        }
        _ => None,
    }));
    if names.is_empty() { None } else { Some(Methods(names)) }
}

/// Returns a fact about the last call before the event `end` in which one of the `nodes` reported
/// success, although a disk operation had failed.
pub(super) fn ignored_error(trace: Trace<'_>, nodes: NodeSet, end: u64) -> Option<Fact> {
    let mut events = trace.between(0..end).iter();
    events.find(|event| matches!(event.kind, EventKind::StorageCall { .. }))?;

    events.rev().find_map(|failure| {
        // A failed write has both of these events, and its `Disk` event is found first.
        let (node, operation, path) = match &failure.kind {
            EventKind::Disk { node, act, path, error: Some(_), .. } => (*node, noun(*act), path),
            EventKind::DiskFault { node, what: DiskFault::IoError, path, .. } => {
                (*node, "read of", path)
            }
            _ => return None,
        };
        if node_set([node]).intersection(nodes).is_empty() {
            return None;
        }

        // The error belongs to one of the open calls, so all of them must have succeeded.
        let calls = open_calls(trace, failure);
        let returns = calls.iter().map(|call| {
            trace.at(node, failure.seq..u64::MAX).find(|event| {
                event.cause == call.seq
                    && matches!(event.kind, EventKind::StorageReturn { succeeded: true, .. })
            })
        });
        let returns: Vec<&Event> = returns.collect::<Option<_>>()?;

        let path = if path.is_empty() { ".".to_owned() } else { path.to_string() };
        let claim = Claim::SucceededAfterError { methods: methods(&calls)?, operation, path };
        Some(Fact::new(returns.last()?, claim).citing(calls).citing([failure]))
    })
}

/// Returns the words for a disk operation that precede its path.
fn noun(act: EffectKind) -> &'static str {
    match act {
        EffectKind::Append | EffectKind::Write => "write to",
        EffectKind::Sync | EffectKind::SyncDir => "sync of",
        _ => "change to",
    }
}

/// Returns facts that tie a failure to storage calls, unless the `findings` already do. `cited` are the
/// events of the violation.
pub(super) fn locate(trace: Trace<'_>, findings: &[Fact], cited: &[&Event]) -> Vec<Fact> {
    let cause = findings.iter().find(|fact| fact.is_cause());
    if matches!(cause, Some(Fact { claim: Claim::SucceededAfterError { .. }, .. })) {
        return Vec::new();
    }

    // A change that a finding blames is the most direct evidence.
    let mut evidence = cause.iter().flat_map(|fact| &fact.evidence);
    if let Some(fact) = evidence.find_map(|seq| changed_inside(trace, trace.event(*seq)?)) {
        return vec![fact];
    }

    let step = match cause {
        Some(fact) => trace.event(fact.step),
        None => cited.last().copied(),
    };
    let Some(step) = step else { return Vec::new() };

    // A wrong snapshot is caused by its builder, or by the call that restored the state from it.
    if let Some(RaftEvent::SnapshotInstalled { index, digest, .. }) = raft(step) {
        let installer = match (digest, cause) {
            (Some(_), _) => preceding_call(trace, step),
            (None, Some(_)) => following_call(trace, step),
            (None, None) => None,
        };
        return building_call(trace, step, index).into_iter().chain(installer).collect();
    }

    // Lost data was never stored, destroyed by an interrupted call, or not read back.
    let mut facts = Vec::from_iter(storing_call(trace, cited, step));
    let start = recovery_start(trace, step);
    facts.extend(start.and_then(|start| interrupted_call(trace, start)));
    facts.extend(preceding_call(trace, step).or_else(|| recovering_call(trace, start?, step)));
    facts
}

/// Returns a fact about the call in which the sender built the snapshot at `index` that `step` installs.
fn building_call(trace: Trace<'_>, step: &Event, index: u64) -> Option<Fact> {
    let transfer = RaftEvent::SnapshotSent { to: node_of(step)?, index };
    let sending = trace.between(0..step.seq).iter().rfind(|event| raft(event) == Some(transfer))?;
    let taken = trace.at(node_of(sending)?, 0..sending.seq).rfind(|event| {
        matches!(raft(event), Some(RaftEvent::SnapshotTaken { index: taken, .. }) if taken == index)
    })?;
    preceding_call(trace, taken)
}

/// Returns a fact about the call that claimed to store a `cited` vote or entry, if the node has restarted
/// between then and `step`.
fn storing_call(trace: Trace<'_>, cited: &[&Event], step: &Event) -> Option<Fact> {
    use RaftEvent::{Append, Persisted, Vote};
    let node = node_of(step)?;
    let restart = trace.last_start(node, step.seq)?;
    let change = cited.iter().rfind(|event| {
        node_of(event) == Some(node)
            && event.seq < restart.seq
            && matches!(raft(event), Some(Vote { .. } | Append { .. } | Persisted { .. }))
    })?;

    let later = trace.at(node, change.seq..restart.seq);
    let mut later = later.take_while(|event| !is_process_event(event));
    preceding_call(trace, later.find(|event| matches!(raft(event), Some(Persisted { .. })))?)
}

/// Returns a fact if `event` is a disk operation inside a call.
fn changed_inside(trace: Trace<'_>, event: &Event) -> Option<Fact> {
    let path = disk_operation(event)?.1.to_owned();
    let calls = open_calls(trace, event);
    Some(Fact::new(event, Claim::ChangedInside { methods: methods(&calls)?, path }).citing(calls))
}

/// Returns the start of the node if `step` is part of its recovery. A node that has sent a message is
/// taken to have recovered.
fn recovery_start<'a>(trace: Trace<'a>, step: &Event) -> Option<&'a Event> {
    let node = node_of(step)?;
    let start = trace.last_start(node, step.seq)?;
    let has_sent = trace.at(node, start.seq..step.seq).any(|event| sent(event).is_some());
    if has_sent { None } else { Some(start) }
}

/// Returns a fact about the first call of the recovery from `start` to `step`.
fn recovering_call(trace: Trace<'_>, start: &Event, step: &Event) -> Option<Fact> {
    let mut recovery = trace.at(node_of(start)?, start.seq..step.seq);
    let call = recovery.find(|event| matches!(event.kind, EventKind::StorageCall { .. }))?;
    Some(Fact::new(call, Claim::RecoveredWith { methods: methods(&[call])? }))
}

/// Returns a fact if the process before `start` exited because a call had failed, or inside a call that
/// had begun to change the disk.
fn interrupted_call(trace: Trace<'_>, start: &Event) -> Option<Fact> {
    let node = node_of(start)?;
    let stop = trace.at(node, 0..start.seq).rfind(|event| event.kind.terminates_node())?;
    let EventKind::Crash { during, .. } = stop.kind else { return preceding_call(trace, stop) };

    let calls = open_calls(trace, stop);
    let mut inside = trace.at(node, calls.first()?.seq..stop.seq);
    if !during.is_some_and(EffectKind::is_disk_effect)
        && !inside.any(|event| disk_operation(event).is_some())
    {
        return None;
    }

    let claim = Claim::CrashedInside { methods: methods(&calls)?, at: DisplayTime(stop.at) };
    Some(Fact::new(stop, claim).citing(calls))
}

/// Returns a fact if `step` reports a stored state right after a call has succeeded, or is a halt right
/// after a call has failed.
fn preceding_call(trace: Trace<'_>, step: &Event) -> Option<Fact> {
    let earlier = trace.at(node_of(step)?, 0..step.seq).rev();
    let (end, succeeded) =
        earlier.take_while(|event| event.at == step.at).find_map(|event| match event.kind {
            EventKind::StorageReturn { succeeded, .. } => Some((event, succeeded)),
            _ => None,
        })?;

    let methods = methods(&[end])?;
    let report = match raft(step) {
        None if step.kind.terminates_node() && !succeeded => {
            let claim = Claim::StoppedAfterCall { methods, at: DisplayTime(step.at) };
            return Some(Fact::new(step, claim).citing([end]));
        }
        _ if !succeeded => return None,
        Some(RaftEvent::SnapshotTaken { .. }) => "that snapshot as built",
        Some(RaftEvent::Persisted { .. }) => "its state as durable",
        Some(
            RaftEvent::Apply { digest: Some(_), .. }
            | RaftEvent::SnapshotInstalled { digest: Some(_), .. },
        ) => "that state",
        _ => return None,
    };
    Some(Fact::new(step, Claim::ReportedAfterCall { report, methods }).citing([end]))
}

/// Returns a fact if a node announced a snapshot in `step`, and then made a call without any delay.
fn following_call(trace: Trace<'_>, step: &Event) -> Option<Fact> {
    let later = trace.at(node_of(step)?, step.seq..u64::MAX);
    let mut later = later.take_while(|event| event.at == step.at);
    let call = later.find(|event| matches!(event.kind, EventKind::StorageCall { .. }))?;
    Some(Fact::new(call, Claim::CalledNext { methods: methods(&[call])? }).citing([step]))
}
