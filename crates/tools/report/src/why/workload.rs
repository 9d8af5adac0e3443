//! The view of a failure that a workload has reported.
//!
//! The trace doesn't show which of the calls contradict each other, so this view makes no claim. It
//! shows each client's last calls, the restarts and snapshots of the nodes involved, and the faults that
//! took place among those calls.

use std::collections::BTreeMap;

use squall_history::Outcome;
use squall_history::line::parse_op_id;
use squall_system::{ClientId, NodeSet, Output, RaftEvent};
use squall_trace::{Event, EventKind};

use super::index::{Trace, actor_of, node_of, node_set, raft};
use super::timeline::Timeline;

/// The number of each client's latest calls that are shown.
const LAST_CALLS: usize = 3;

/// The number of elections, and of faults, that are shown.
const CONTEXT_EVENTS: usize = 3;

/// A call's invocation, and its return unless it is in flight.
#[derive(Clone, Copy)]
struct Call<'a> {
    invoked: &'a Event,
    returned: Option<&'a Event>,
}

impl<'a> Call<'a> {
    fn events(self) -> impl Iterator<Item = &'a Event> {
        self.returned.into_iter().chain([self.invoked])
    }

    /// Returns whether the call has succeeded with a result, such as the token of a lock.
    fn has_result(self) -> bool {
        let Some(EventKind::Return { outcome, .. }) = self.returned.map(|event| &event.kind) else {
            return false;
        };
        matches!(&**outcome, Outcome::Ok { output, .. } if *output != Output::Value(None))
    }
}

/// Returns the timeline of a `failure` of the workload, which has this `message`.
pub(super) fn timeline(trace: Trace<'_>, failure: &Event, message: &str) -> Timeline {
    let earlier = trace.between(0..failure.seq);
    let clients = calls_by_client(earlier);
    let mut timeline = Timeline::default();

    // The calls that the message names matter most. Next are each client's last call, and its last
    // result, which a long series of refusals must not push out of view.
    let words = message.split(|c: char| !c.is_ascii_alphanumeric() && c != '.');
    for id in words.filter_map(|word| parse_op_id(word.trim_end_matches('.'))) {
        let mut calls = clients.get(&id.client).into_iter().flatten();
        let named = calls.find(|call| call.invoked.kind.subject().op == Some(id));
        timeline.show(named.into_iter().flat_map(|call| call.events()));
    }
    timeline.show(clients.values().filter_map(|calls| calls.last()).flat_map(|call| call.events()));
    let results = clients.values().filter_map(|calls| calls.iter().rfind(|call| call.has_result()));
    timeline.show(results.flat_map(|call| call.events()));
    timeline.show([failure]);

    // The nodes involved are those that the message names, or else the one that has answered last.
    let since = timeline.rows.iter().map(|row| row.step).min().unwrap_or(0);
    let recent = trace.between(since..failure.seq).iter().rev();
    let mut nodes = named_nodes(message);
    if nodes.is_empty() {
        let returns =
            clients.values().filter_map(|calls| calls.iter().rev().find_map(|call| call.returned));
        nodes = node_set(returns.max_by_key(|event| event.seq).and_then(actor_of));
    }

    // A wrong answer often follows a restart or a snapshot, so these rows go first.
    let calls = std::mem::take(&mut timeline.rows);
    timeline.show(changes_of_state(trace, nodes, failure));
    timeline.add(calls);

    // Add the faults since the earliest of these calls, and the elections that those nodes have won.
    let elections = recent.clone().filter(|event| {
        event.kind.new_leader().is_some() && node_of(event).is_some_and(|node| nodes.contains(node))
    });
    timeline.show(elections.take(CONTEXT_EVENTS));
    let faults = recent.filter(|event| matches!(event.kind, EventKind::FaultStart { .. }));
    timeline.show(faults.take(CONTEXT_EVENTS));

    for age in 1..LAST_CALLS {
        let calls = clients.values().filter_map(|calls| calls.iter().nth_back(age));
        timeline.show(calls.flat_map(|call| call.events()));
    }
    timeline
}

/// Returns the nodes that `message` names, as in `n4`.
pub(super) fn named_nodes(message: &str) -> NodeSet {
    let words = message.split(|c: char| !c.is_ascii_alphanumeric());
    node_set(words.filter_map(|word| word.strip_prefix('n')?.parse().ok()))
}

/// Returns the last event before `failure` in which each of the `nodes` has replaced its whole state, by
/// restarting or by installing a snapshot.
pub(super) fn changes_of_state<'a>(
    trace: Trace<'a>,
    nodes: NodeSet,
    failure: &Event,
) -> Vec<&'a Event> {
    let replaces_state = |event: &&Event| {
        matches!(event.kind, EventKind::Start { incarnation: 1.., .. })
            || matches!(raft(event), Some(RaftEvent::SnapshotInstalled { .. }))
    };
    nodes.iter().filter_map(|node| trace.at(node, 0..failure.seq).rfind(replaces_state)).collect()
}

/// Returns the calls of each of the workload's clients, oldest first.
fn calls_by_client(events: &[Event]) -> BTreeMap<ClientId, Vec<Call<'_>>> {
    let mut clients = BTreeMap::<ClientId, Vec<Call<'_>>>::new();
    for event in events {
        match event.kind {
            EventKind::Invoke { id, .. } if id.is_from_workload() => {
                clients.entry(id.client).or_default().push(Call { invoked: event, returned: None });
            }
            EventKind::Return { id, .. } => {
                if let Some(call) = clients.get_mut(&id.client).and_then(|calls| calls.last_mut()) {
                    call.returned = Some(event);
                }
            }
            _ => {}
        }
    }
    clients
}
