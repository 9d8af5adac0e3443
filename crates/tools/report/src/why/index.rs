//! Lookups in the events of a run.

use std::ops::Range;

use squall_history::OpId;
use squall_system::{MessageSummary, NodeId, NodeSet, Op, RaftEvent, RaftEventKind};
use squall_trace::{Event, EventKind};

use crate::state::StateTable;

/// Returns the Raft event that `event` reports, if any.
pub(super) fn raft(event: &Event) -> Option<RaftEvent> {
    if let EventKind::Raft { raft_event, .. } = event.kind { Some(raft_event) } else { None }
}

/// Returns the node at which `event` occurs, if any.
pub(super) fn node_of(event: &Event) -> Option<NodeId> {
    event.kind.subject().node
}

/// Returns the node at which `event` occurred or, for a response to a client, the node that sent it.
pub(super) fn actor_of(event: &Event) -> Option<NodeId> {
    match event.kind {
        EventKind::Return { node, .. } => Some(node).filter(|node| *node != 0),
        _ => node_of(event),
    }
}

/// Returns the recipient and the summary of the message that `event` sends, if any.
pub(super) fn sent(event: &Event) -> Option<(NodeId, &MessageSummary)> {
    let EventKind::Send { message, summary, .. } = &event.kind else { return None };
    Some((message.to, summary))
}

/// Returns `true` if `event` starts or stops a node.
pub(super) fn is_process_event(event: &Event) -> bool {
    matches!(event.kind, EventKind::Start { .. }) || event.kind.terminates_node()
}

/// Collects nodes into a set, ignoring the invalid IDs that a corrupt trace may contain.
pub(super) fn node_set(nodes: impl IntoIterator<Item = NodeId>) -> NodeSet {
    nodes.into_iter().filter(|node| (1..=NodeSet::MAX).contains(node)).collect()
}

/// The events of a run, in order.
#[derive(Clone, Copy)]
pub(super) struct Trace<'a>(pub(super) &'a [Event]);

impl<'a> Trace<'a> {
    pub(super) fn event(self, seq: u64) -> Option<&'a Event> {
        self.0.binary_search_by_key(&seq, |event| event.seq).ok().map(|at| &self.0[at])
    }

    /// Returns the recorded cause of `event`, if any. A cause always precedes its effect, so
    /// following causes always terminates.
    pub(super) fn cause(self, event: &Event) -> Option<&'a Event> {
        self.event(event.cause).filter(|cause| cause.seq < event.seq)
    }

    /// Returns the sequence number at which the completed `sync` began. It covers no later change.
    ///
    /// A server's sync can overlap other operations, and then has its start as its cause.
    pub(super) fn sync_start(self, sync: &Event) -> u64 {
        let start =
            self.cause(sync).filter(|cause| matches!(cause.kind, EventKind::SyncStart { .. }));
        start.unwrap_or(sync).seq
    }

    /// Returns `event` and its transitive causes, latest first.
    pub(super) fn causes(self, event: &'a Event) -> impl Iterator<Item = &'a Event> {
        std::iter::successors(Some(event), move |event| self.cause(event))
    }

    /// Returns the events that `event` has directly caused.
    pub(super) fn effects(self, event: &'a Event) -> impl Iterator<Item = &'a Event> {
        self.between(event.seq..u64::MAX).iter().filter(move |effect| effect.cause == event.seq)
    }

    /// Returns the events whose sequence numbers are in `range`.
    pub(super) fn between(self, range: Range<u64>) -> &'a [Event] {
        let events = &self.0[..self.0.partition_point(|event| event.seq < range.end)];
        &events[events.partition_point(|event| event.seq < range.start)..]
    }

    /// Returns the events in `range` that occur at `node`.
    pub(super) fn at(
        self,
        node: NodeId,
        range: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = &'a Event> + Clone {
        self.between(range).iter().filter(move |event| node_of(event) == Some(node))
    }

    /// Returns the last event before `end` in which `node` started.
    pub(super) fn last_start(self, node: NodeId, end: u64) -> Option<&'a Event> {
        self.at(node, 0..end).rfind(|event| matches!(event.kind, EventKind::Start { .. }))
    }

    /// Returns the events that belong to an operation.
    pub(super) fn of_operation(self, op: OpId) -> Vec<&'a Event> {
        self.0.iter().filter(|event| event.kind.subject().op == Some(op)).collect()
    }

    /// Returns the function and the arguments of a client's operation.
    pub(super) fn operation(self, wanted: OpId) -> Option<&'a Op> {
        self.0.iter().find_map(|event| match &event.kind {
            EventKind::Invoke { id, op } if *id == wanted => Some(&**op),
            _ => None,
        })
    }

    /// Returns `true` if the nodes are server binaries.
    pub(super) fn has_servers(self) -> bool {
        matches!(self.0.first().map(|event| &event.kind),
            Some(EventKind::Contract { contract }) if contract.has_operator)
    }

    /// Returns `true` if the system reports when its state has become durable.
    pub(super) fn reports_persistence(self) -> bool {
        squall_trace::reported_raft_events(self.0).contains(RaftEventKind::Persisted)
    }

    /// Returns the state of the cluster just before the event `seq`.
    pub(super) fn state_before(self, seq: u64) -> StateTable {
        StateTable::after(self.between(0..seq))
    }

    /// Returns `true` if `event` reports an entry that a node read from its disk. Such entries
    /// follow the node's `Recovered` event, with no other Raft event in between.
    pub(super) fn is_recovered_entry(self, event: &Event) -> bool {
        let earlier = self.at(node_of(event).unwrap_or(0), 0..event.seq.saturating_add(1));
        let mut earlier = earlier.rev().filter(|event| raft(event).is_some());
        let first = earlier.find(|event| !matches!(raft(event), Some(RaftEvent::Append { .. })));
        first.is_some_and(|first| {
            matches!(raft(first), Some(RaftEvent::Recovered { .. })) && first.cause == event.cause
        })
    }
}
