//! The state of the cluster when it made no progress.

use squall_system::{MessageKind, MessageSummary, Nanos, NodeId, Role};
use squall_trace::{Event, EventKind, NodeState};

use super::past::TraceIndex;

/// How much time before a violation is searched for messages: longer than any election.
const WINDOW: Nanos = 2_000_000_000;

/// The cluster at the moment of a violation.
pub(super) struct ClusterState<'a, 'b> {
    pub(super) past: &'b TraceIndex<'a>,
    /// The moment.
    pub(super) seq: u64,
    /// The first event of the window.
    pub(super) from: u64,
    /// Every node that ever started, as it is.
    pub(super) states: Vec<(NodeId, NodeState)>,
}

impl<'a, 'b> ClusterState<'a, 'b> {
    /// The cluster when something was found.
    pub(super) fn of(past: &'b TraceIndex<'a>, found: &Event) -> ClusterState<'a, 'b> {
        let window = found.at.saturating_sub(WINDOW);
        let before = past.range(0..found.seq);
        let first = before.get(before.partition_point(|event| event.at < window));
        let nodes = past.nodes().filter(|node| past.start(*node, found.seq).is_some());
        let states = nodes.map(|node| (node, past.state(node, found.seq))).collect();
        ClusterState { past, seq: found.seq, from: first.map_or(0, |event| event.seq), states }
    }
}

impl<'a> ClusterState<'a, '_> {
    pub(super) fn state(&self, node: NodeId) -> Option<&NodeState> {
        self.states.iter().find(|(id, _)| *id == node).map(|(_, state)| state)
    }

    pub(super) fn leader(&self) -> Option<(NodeId, &NodeState)> {
        let leaders =
            self.states.iter().filter(|(_, state)| state.up && state.role == Role::Leader);
        leaders.max_by_key(|(_, state)| state.term).map(|(node, state)| (*node, state))
    }

    /// The last index of a node's log.
    pub(super) fn last_index(&self, node: NodeId) -> u64 {
        self.past.last_index(node, self.seq)
    }

    /// The messages that a node sent to another one, newest first.
    pub(super) fn sent(
        &self,
        from: NodeId,
        to: NodeId,
    ) -> impl Iterator<Item = (&'a Event, &'a MessageSummary)> {
        self.past.at_node(from, 0..self.seq).rev().filter_map(move |event| match &event.kind {
            EventKind::Send { message, summary } if message.to == to && message.from == from => {
                Some((event, summary))
            }
            _ => None,
        })
    }

    /// What a node sends of itself or as an answer to nodes, newest first: not what clients ask for.
    pub(super) fn own_messages(&self, node: NodeId) -> impl Iterator<Item = &'a Event> {
        const OWN: [MessageKind; 7] = [
            MessageKind::Heartbeat,
            MessageKind::HeartbeatResponse,
            MessageKind::AppendResponse,
            MessageKind::PreVote,
            MessageKind::PreVoteResponse,
            MessageKind::Vote,
            MessageKind::VoteResponse,
        ];
        self.past.at_node(node, 0..self.seq).rev().filter(|event| {
            matches!(&event.kind, EventKind::Send { summary, .. } if OWN.contains(&summary.kind))
        })
    }
}
