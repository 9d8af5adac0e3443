//! Evidence that only servers provide: their requests and responses, logs and readiness.

use std::collections::BTreeMap;

use squall_history::OpId;
use squall_system::options::SECOND;
use squall_system::{DiskFault, EffectKind, HaltReason, Nanos, NodeId, NodeSet};
use squall_trace::text::constant_words;
use squall_trace::{Event, EventKind};

use super::fact::{Claim, DisplayTime, Fact};
use super::index::{Trace, node_of};
use super::timeline::first_of;

/// The number of operations whose requests and responses are shown.
const MAX_EXCHANGES: usize = 3;

/// The number of changes to files that are shown before a stop.
const CHANGES_PER_STOP: usize = 2;

/// The time for which a server must stay ready to have survived its earlier stops. Some servers are ready
/// as soon as they listen, and only read their files after that.
const MIN_UPTIME: Nanos = SECOND;

/// The words that mark a log line as a problem. `e` and `w` are the levels of several logging libraries.
const PROBLEM_WORDS: &str = "error err e fatal panic exception severe crit critical emer ftl \
                             warn warning wrn w failed failure cannot unable timeout refused";

/// Returns the last request and response of each of the last few `ops`, in order.
pub(super) fn exchanges<'a>(trace: Trace<'a>, ops: &[OpId]) -> Vec<&'a Event> {
    let last_exchange = |op: &OpId| {
        // The response to an earlier attempt may arrive after the operation has completed.
        let mut events = trace.of_operation(*op);
        let returned = events.iter().find(|event| matches!(event.kind, EventKind::Return { .. }));
        if let Some(reply) = returned.and_then(|returned| trace.cause(returned))
            && matches!(reply.kind, EventKind::Reply { .. })
        {
            events.retain(|event| event.at <= reply.at && node_of(event) == node_of(reply));
        }

        let is_request = |event: &Event| matches!(event.kind, EventKind::WireRequest { .. });
        let response = events
            .iter()
            .copied()
            .rfind(|event| matches!(event.kind, EventKind::WireResponse { .. }));
        let request = events.iter().copied().rfind(|event| {
            is_request(event)
                && response.is_none_or(|response| {
                    event.seq < response.seq && node_of(event) == node_of(response)
                })
        });
        request.into_iter().chain(response)
    };
    super::sorted(ops.iter().rev().take(MAX_EXCHANGES).flat_map(last_exchange))
}

/// Returns the launch with which each node got the release that it has at the time `at`.
pub(super) fn releases(trace: Trace<'_>, at: Nanos) -> Vec<&Event> {
    let mut latest = BTreeMap::new();
    for event in trace.0.iter().take_while(|event| event.at <= at) {
        if let EventKind::Launch { node, release, .. } = &event.kind
            && !release.is_empty()
            && latest.get(node).is_none_or(|(known, _)| *known != release)
        {
            latest.insert(*node, (release, event));
        }
    }
    super::sorted(latest.into_values().map(|(_, event)| event))
}

/// Returns `true` if a log line is about a problem.
pub(super) fn is_problem(line: &str) -> bool {
    constant_words(line).iter().any(|word| PROBLEM_WORDS.split(' ').any(|mark| mark == word))
}

/// Returns the log lines of a server before the event `end`, latest first.
pub(super) fn log_lines(trace: Trace<'_>, node: NodeId, end: u64) -> impl Iterator<Item = &Event> {
    trace.at(node, 0..end).rev().filter(|event| matches!(event.kind, EventKind::Log { .. }))
}

/// Returns a fact if one of the `nodes` has read bytes that bit rot had changed.
pub(super) fn damage(trace: Trace<'_>, nodes: NodeSet, end: u64) -> Option<Fact> {
    trace.between(0..end).iter().rev().find_map(|read| {
        let EventKind::DamageRead { node: node @ 1..=NodeSet::MAX, path, .. } = &read.kind else {
            return None;
        };
        if !nodes.contains(*node) {
            return None;
        }

        let rot = trace.at(*node, 0..read.seq).rfind(|event| {
            matches!(&event.kind,
                EventKind::DiskFault { what: DiskFault::BitRot, path: file, .. } if file == path)
        })?;
        let claim = Claim::ReadDamage { path: path.to_string(), at: DisplayTime(rot.at) };

        // Later reads may be of a file that has replaced the damaged one.
        let first = trace.at(*node, rot.seq..read.seq).find(|earlier| earlier.kind == read.kind);
        Some(Fact::new(first.unwrap_or(read), claim).citing([rot]))
    })
}

/// Lists the stops of a server since it last stayed ready, if it has been restarted but has not done so
/// again by the event `end`. Returns a fact that introduces the list, and its rows.
///
/// Any of the stops may have left the files from which the server can't start, even an early one, and
/// the trace doesn't show which. Each therefore comes with its last changes to files, and none is blamed.
pub(super) fn failed_restart(
    trace: Trace<'_>,
    node: NodeId,
    end: u64,
) -> Option<(Fact, Vec<Fact>)> {
    let events = trace.at(node, 0..end.saturating_add(1));
    let ready = events.clone().rfind(|event| has_stayed_ready(trace, node, event, end));
    let later = events.filter(|event| ready.is_none_or(|ready| event.seq > ready.seq));
    let stops = Vec::from_iter(later.filter(|event| event.kind.terminates_node()));

    let first = *stops.first()?;
    let restart = trace.last_start(node, end).filter(|start| start.seq > first.seq)?;
    let fact = Fact::new(first, Claim::RestartFailed { at: DisplayTime(first.at) });

    // A server that keeps exiting is restarted until the deadline, so such a series gets one row.
    let series = Vec::from_iter(stops.chunk_by(|one, next| is_own_exit(one) && is_own_exit(next)));
    let mut rows = Vec::from_iter(series.iter().filter_map(|stops| first_of(stops)));
    rows.extend(
        series.iter().flat_map(|stops| steps_before(trace, node, stops[0])).map(Fact::event),
    );
    rows.push(Fact::event(restart));
    Some((fact, rows))
}

/// Returns whether `node` has become ready in `event`, and has then kept running for a while.
fn has_stayed_ready(trace: Trace<'_>, node: NodeId, event: &Event, end: u64) -> bool {
    if !matches!(event.kind, EventKind::Ready { .. }) {
        return false;
    }
    let mut later = trace.at(node, event.seq..end.saturating_add(1));
    let stop = later.find(|later| later.kind.terminates_node());
    stop.is_none_or(|stop| stop.at - event.at >= MIN_UPTIME)
}

/// Returns whether a server has exited in `stop` without having been asked to.
fn is_own_exit(stop: &Event) -> bool {
    matches!(stop.kind, EventKind::Halt { reason, .. } if reason != HaltReason::Stopped)
}

/// Returns the last changes to files of the process that ended in `stop`, and the stall of a thread
/// that had not resumed by then.
fn steps_before<'a>(trace: Trace<'a>, node: NodeId, stop: &Event) -> Vec<&'a Event> {
    let started = trace.last_start(node, stop.seq).map_or(0, |start| start.seq);
    let changes = trace.at(node, started..stop.seq).rev().filter(|event| match event.kind {
        EventKind::Disk { act, .. } => !matches!(act, EffectKind::Sync | EffectKind::SyncDir),
        _ => false,
    });
    changes.take(CHANGES_PER_STOP).chain(ongoing_stall(trace, node, stop.seq)).collect()
}

/// Returns the result of the operator's last program or request for the process that `node` is running at
/// the event `end`, if it has failed. For a node that isn't ready, that is `on-start` or `ready`.
pub(super) fn failed_attempt(trace: Trace<'_>, node: NodeId, end: u64) -> Option<&Event> {
    let started = trace.last_start(node, end)?.seq;
    let result_of = |attempt: &Event| {
        match &attempt.kind {
        EventKind::ProgramStart { program: name, about } if *about == node => {
            trace.between(attempt.seq..end).iter().find(|later| {
                matches!(&later.kind, EventKind::ProgramExit { program, .. } if program == name)
            })
        }
        _ => None,
    }
    };

    let result = trace.between(started..end).iter().rev().find_map(result_of)?;
    matches!(result.kind, EventKind::ProgramExit { succeeded: false, .. }).then_some(result)
}

/// Returns the latest disk error of the process that `node` is running at the event `end`.
pub(super) fn latest_io_error(trace: Trace<'_>, node: NodeId, end: u64) -> Option<&Event> {
    use DiskFault::{IoError, SyncDrops, SyncKeeps};

    let started = trace.last_start(node, end).map_or(0, |start| start.seq);
    trace.at(node, started..end).rfind(|event| {
        matches!(event.kind, EventKind::DiskFault { what: IoError | SyncDrops | SyncKeeps, .. })
    })
}

/// Returns the stall of a thread of `node` that is not over before the event `end`.
fn ongoing_stall(trace: Trace<'_>, node: NodeId, end: u64) -> Option<&Event> {
    let earlier = trace.at(node, 0..end).rev();
    let mut since_start =
        earlier.take_while(|event| !matches!(event.kind, EventKind::Start { .. }));
    let stall = since_start.find(|event| matches!(event.kind, EventKind::ThreadStall { .. }))?;

    let has_resumed = trace.between(stall.seq..end).iter().any(|event| {
        matches!(event.kind, EventKind::FaultEnd { .. })
            && event.kind.subject().fault == stall.kind.subject().fault
    });
    (!has_resumed).then_some(stall)
}
