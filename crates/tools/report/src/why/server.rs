//! Evidence that only servers provide: their requests and responses, logs and readiness.

use std::collections::BTreeMap;

use squall_history::OpId;
use squall_system::{DiskFault, HaltReason, Nanos, NodeId, NodeSet};
use squall_trace::text::constant_words;
use squall_trace::{Event, EventKind};

use super::fact::{Claim, DisplayTime, Fact};
use super::index::{Trace, node_of};
use super::storage::{disk_operation, lost_writes};

/// The number of operations whose requests and responses are shown.
const MAX_EXCHANGES: usize = 3;

/// The number of disk operations that are shown before a stop.
const MAX_FILES: usize = 3;

/// The number of stops that are shown for a server that has stopped repeatedly.
const MAX_STOPS: usize = 8;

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

/// Returns whether `event` is a log line with the level of a warning.
pub(super) fn is_warning(event: &Event) -> bool {
    let EventKind::Log { text, .. } = &event.kind else { return false };
    constant_words(text).iter().any(|word| ["warn", "warning", "wrn", "w"].contains(&word.as_str()))
}

/// Returns the text of `event` if it is a server's exit, or a log line about a problem.
pub(super) fn complaint(event: &Event) -> Option<&str> {
    match &event.kind {
        EventKind::Halt { detail, .. } | EventKind::ProgramExit { detail, .. } => Some(detail),
        EventKind::Log { text, .. } if is_problem(text) => Some(text),
        _ => None,
    }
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

/// Returns a fact if a server has been restarted, and has not become ready before the event `end`.
///
/// If the server fails as it starts, the fact is about the last stop before the first such start,
/// because the starts before that stop were still possible. The fact cites the writes that the stop
/// may have lost, or else the last disk operations, and a thread that was stalled at the time. If the
/// server is merely stuck after several stops, the fact only lists them.
pub(super) fn failed_restart(trace: Trace<'_>, node: NodeId, end: u64) -> Option<Fact> {
    let node_events = trace.at(node, 0..end.saturating_add(1));
    let ready = node_events.clone().rfind(|event| matches!(event.kind, EventKind::Ready { .. }));
    let later = node_events.filter(|event| ready.is_none_or(|ready| event.seq > ready.seq));

    // Find the first restart that failed, or else the last one.
    let first_stop = later.clone().find(|event| event.kind.terminates_node())?;
    let is_start = |event: &&Event| matches!(event.kind, EventKind::Start { .. });
    let first_start = later.clone().filter(is_start).find(|start| start.seq > first_stop.seq)?;
    let failure = later.clone().filter(|event| event.seq > first_start.seq).find(is_failure);
    let limit = failure.map_or(end, |failure| failure.seq);
    let start = later.clone().filter(is_start).rfind(|start| start.seq < limit)?;

    let stops = later.filter(|event| event.kind.terminates_node() && event.seq < start.seq);
    let stops: Vec<&Event> = stops.collect();
    let stop = *stops.last()?;
    let at = DisplayTime(stop.at);
    if failure.is_none() && stops.len() > 1 {
        let fact = Fact::new(stop, Claim::InterruptedRepeatedly { count: stops.len(), at });
        return Some(fact.citing(stops.into_iter().rev().take(MAX_STOPS)).citing([start]));
    }

    let claim = match ready {
        Some(_) => Claim::NeverRecovered { at },
        None => Claim::FirstStartInterrupted { at },
    };
    let mut files = lost_writes(trace, stop);
    if files.is_empty() {
        let earlier = trace.at(node, 0..stop.seq).rev();
        files = earlier.filter(|event| disk_operation(event).is_some()).take(MAX_FILES).collect();
    }

    let fact = Fact::new(stop, claim).citing(files.into_iter().take(MAX_FILES));
    Some(fact.citing(ongoing_stall(trace, node, stop.seq)).citing([start]))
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

/// Returns whether the process that `node` is running at the event `end` has been asked to stop.
pub(super) fn was_asked_to_stop(trace: Trace<'_>, node: NodeId, end: u64) -> bool {
    let started = trace.last_start(node, end).map_or(0, |start| start.seq);
    trace.between(started..end).iter().any(|event| {
        matches!(&event.kind, EventKind::FaultStart { detail, .. }
            if detail.is_graceful_stop() && detail.nodes.contains(node))
    })
}

/// Returns the latest I/O error of the process that `node` is running at the event `end`.
pub(super) fn latest_io_error(trace: Trace<'_>, node: NodeId, end: u64) -> Option<&Event> {
    let started = trace.last_start(node, end).map_or(0, |start| start.seq);
    trace
        .at(node, started..end)
        .rfind(|event| matches!(event.kind, EventKind::DiskFault { what: DiskFault::IoError, .. }))
}

/// Returns the stall of a thread of `node` that has not resumed before the event `end`.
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

/// Returns whether a server has exited by itself, and not because of a disk error.
fn is_failure(event: &&Event) -> bool {
    match &event.kind {
        EventKind::Halt { reason, .. } => !matches!(
            reason,
            HaltReason::Stopped
                | HaltReason::Removed
                | HaltReason::DiskFailed
                | HaltReason::Declared
        ),
        EventKind::ProgramExit { program, succeeded, .. } => program.is_empty() && !succeeded,
        _ => false,
    }
}
