//! Names the method of the application's storage in which a failure began.
//!
//! A method is only named if it has ignored an error, or has made a change that a clue blames. A call
//! that a crash has merely interrupted is usually innocent.
//!
//! Nested and concurrent calls look alike in a trace, so a fact names every call that was open.

use squall_system::{DiskFault, NodeSet};
use squall_trace::{Event, EventKind};

use super::fact::{Claim, Fact, Methods};
use super::index::{Trace, is_process_event, node_of, node_set};
use super::storage::{disk_operation, noun};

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

/// Returns the methods of `calls`, or `None` if there are none.
fn methods(calls: &[&Event]) -> Option<Methods> {
    let names = Vec::from_iter(calls.iter().filter_map(|call| match &call.kind {
        EventKind::StorageCall { method, .. } => Some(method.to_string()),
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

/// Returns a fact if the first cause among the `clues` blames a change to a file, and the node made
/// that change inside a call.
pub(super) fn blamed_call(trace: Trace<'_>, clues: &[Fact]) -> Option<Fact> {
    let cause = clues.iter().find(|fact| fact.is_cause())?;
    cause.evidence.iter().find_map(|seq| {
        let change = trace.event(*seq)?;
        let path = disk_operation(change)?.1.to_owned();
        let calls = open_calls(trace, change);
        let claim = Claim::ChangedInside { methods: methods(&calls)?, path };
        Some(Fact::new(change, claim).citing(calls))
    })
}
