//! An index over the events of a trace, for lookups by sequence number, node and message.
//!
//! The trace is untrusted, and its sequence numbers, causes and IDs may be inconsistent. Lookups
//! return `None` instead of panicking.

use std::collections::BTreeMap;
use std::ops::Range;

use squall_system::{MessageKind, MessageSummary, NodeId, NodeSet, RaftEvent, Role};
use squall_trace::{Event, EventKind, MessageId, NodeState, StateTable};

use super::reason::Reason;

/// The events of a trace, indexed by node and by message.
#[derive(Debug)]
pub(crate) struct TraceIndex<'a> {
    events: &'a [Event],
    /// The positions in `events` of each node's events.
    nodes: BTreeMap<NodeId, Vec<usize>>,
    /// The position in `events` of each message's send event.
    sent: BTreeMap<MessageId, usize>,
}

/// A configuration that a node has reported.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Members<'a> {
    /// The event that reported the configuration.
    pub(crate) event: &'a Event,
    /// The log index of the configuration entry.
    pub(crate) index: u64,
    pub(crate) voters: NodeSet,
    /// The outgoing voters, if the configuration is joint.
    pub(crate) outgoing: NodeSet,
    pub(crate) learners: NodeSet,
}

impl Members<'_> {
    /// Returns all voters, outgoing voters and learners.
    pub(crate) fn all(&self) -> NodeSet {
        self.voters.union(self.outgoing).union(self.learners)
    }
}

impl<'a> TraceIndex<'a> {
    /// Builds the index in a single pass.
    pub(crate) fn new(events: &'a [Event]) -> TraceIndex<'a> {
        let mut nodes: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        let mut sent = BTreeMap::new();
        for (position, event) in events.iter().enumerate() {
            if let Some(node) = event.kind.subject().node {
                nodes.entry(node).or_default().push(position);
            }
            if let EventKind::Send { message, .. } = &event.kind {
                sent.insert(*message, position);
            }
        }
        TraceIndex { events, nodes, sent }
    }

    /// Returns all events in order.
    pub(crate) fn events(&self) -> &'a [Event] {
        self.events
    }

    /// Returns the events whose sequence numbers are in `seqs`.
    pub(crate) fn range(&self, seqs: Range<u64>) -> &'a [Event] {
        let from = self.events.partition_point(|event| event.seq < seqs.start);
        let to = self.events.partition_point(|event| event.seq < seqs.end);
        self.events.get(from..to).unwrap_or_default()
    }

    /// Returns the event with the sequence number `seq`.
    pub(crate) fn event(&self, seq: u64) -> Option<&'a Event> {
        let position = self.events.binary_search_by_key(&seq, |event| event.seq).ok()?;
        self.events.get(position)
    }

    /// Returns every node that has at least one event.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied()
    }

    /// Returns the events at `node` whose sequence numbers are in `seqs`.
    pub(crate) fn at_node(
        &self,
        node: NodeId,
        seqs: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = &'a Event> + use<'a, '_> {
        let positions = self.nodes.get(&node).map_or(&[][..], Vec::as_slice);
        let seq = |position: &usize| self.events[*position].seq;
        let from = positions.partition_point(|position| seq(position) < seqs.start);
        let to = positions.partition_point(|position| seq(position) < seqs.end);
        positions.get(from..to).unwrap_or_default().iter().map(|position| &self.events[*position])
    }

    /// Returns the Raft events of `node` whose sequence numbers are in `seqs`.
    pub(crate) fn raft_events(
        &self,
        node: NodeId,
        seqs: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = (&'a Event, &'a RaftEvent)> + use<'a, '_> {
        self.at_node(node, seqs).filter_map(|event| match &event.kind {
            EventKind::Note { note, .. } => Some((event, note)),
            _ => None,
        })
    }

    /// Returns the node's last start event at or before `seq`.
    pub(crate) fn start_event(&self, node: NodeId, seq: u64) -> Option<&'a Event> {
        let mut before = self.at_node(node, 0..seq.saturating_add(1)).rev();
        before.find(|event| matches!(event.kind, EventKind::Start { .. }))
    }

    /// Returns the sequence number of the node's last start event at or before `seq`, or 0 if there
    /// is none.
    pub(crate) fn start_seq(&self, node: NodeId, seq: u64) -> u64 {
        self.start_event(node, seq).map_or(0, |event| event.seq)
    }

    /// Creates a [`Reason`] for `event`, with the event that directly caused it as its child.
    pub(crate) fn reason_with_cause(&self, event: &Event) -> Reason {
        Reason::of(event).because(self.event(event.cause).map(Reason::of))
    }

    /// Creates a [`Reason`] for `event`. If a fault caused the event, the start of that fault is
    /// added as a child.
    pub(crate) fn reason_with_fault(&self, event: &Event) -> Reason {
        let id = event.kind.subject().fault;
        let mut before = self.range(0..event.seq.saturating_add(1)).iter().rev();
        let start = id.and_then(|id| {
            before.find(
                |start| matches!(start.kind, EventKind::FaultStart { fault, .. } if fault == id),
            )
        });
        Reason::of(event).because(start.map(Reason::of))
    }

    /// Returns the crash, halt or panic that stopped the node after its last successful recovery
    /// before `seq`. If there is none, returns the event whose sequence number is `seq`.
    pub(crate) fn stop_event(&self, node: NodeId, seq: u64) -> Option<&'a Event> {
        let mut notes = self.raft_events(node, 0..seq).rev();
        let began = notes.find(|(_, note)| matches!(note, RaftEvent::Recovered { .. }));
        let mut life = self.at_node(node, began.map_or(0, |(event, _)| event.seq)..seq);
        let end = life.find(|event| event.kind.stops_node());
        end.or_else(|| self.event(seq))
    }

    /// Returns the state of a node just after the event `seq`.
    pub(crate) fn state(&self, node: NodeId, seq: u64) -> NodeState {
        let from = self.start_seq(node, seq);
        let mut table = StateTable::new();
        let life = self.at_node(node, from..seq.saturating_add(1));
        life.filter(|event| !matches!(event.kind, EventKind::Disk { .. }))
            .for_each(|event| table.observe(event));
        table.node(node).cloned().unwrap_or_default()
    }

    /// Returns the node's last log index just after the event `seq`.
    pub(crate) fn last_index(&self, node: NodeId, seq: u64) -> u64 {
        let from = self.start_seq(node, seq);
        let mut notes = self.raft_events(node, from..seq.saturating_add(1)).rev();
        let last = notes.find_map(|(_, note)| match *note {
            RaftEvent::Append { index, .. } | RaftEvent::SnapshotInstalled { index, .. } => {
                Some(index)
            }
            RaftEvent::Truncate { from } => Some(from.saturating_sub(1)),
            RaftEvent::Recovered { first_index, snapshot_index, .. } => {
                Some(first_index.saturating_sub(1).max(snapshot_index))
            }
            _ => None,
        });
        last.unwrap_or_default()
    }

    /// Returns the term and index of the node's last entry at `seq`, and the event that appended
    /// it.
    pub(crate) fn last_entry(&self, node: NodeId, seq: u64) -> Option<(u64, u64, &'a Event)> {
        let last = self.last_index(node, seq);
        let mut notes = self.raft_events(node, 0..seq).rev();
        notes.find_map(|(event, note)| match *note {
            RaftEvent::Append { index, term, .. } if index == last => Some((term, index, event)),
            _ => None,
        })
    }

    /// Describes the node's role at `seq`, as in `leader in term 4`.
    pub(crate) fn describe_role(&self, node: NodeId, seq: u64) -> String {
        let from = self.start_seq(node, seq);
        let mut notes = self.raft_events(node, from..seq.saturating_add(1)).rev();
        notes
            .find_map(|(_, note)| match note {
                RaftEvent::Role { role, term, .. } => {
                    Some(format!("{} in term {term}", role.name()))
                }
                _ => None,
            })
            .unwrap_or_else(|| "role unknown".into())
    }

    /// Returns the node's configuration just after the event `seq`, if it has reported one in that
    /// incarnation.
    pub(crate) fn members(&self, node: NodeId, seq: u64) -> Option<Members<'a>> {
        let from = self.start_seq(node, seq);
        self.raft_events(node, from..seq.saturating_add(1)).rev().find_map(members)
    }

    /// Returns the send event and the summary of a message.
    pub(crate) fn sent(&self, message: MessageId) -> Option<(&'a Event, &'a MessageSummary)> {
        let event = self.events.get(*self.sent.get(&message)?)?;
        match &event.kind {
            EventKind::Send { summary, .. } => Some((event, summary)),
            _ => None,
        }
    }

    /// Returns the first event that delivers or drops a message.
    pub(crate) fn delivery_or_drop(&self, message: MessageId) -> Option<&'a Event> {
        let sent = self.sent.get(&message)?;
        self.events.get(sent + 1..)?.iter().find(|event| match &event.kind {
            EventKind::Receive { message: other, .. } | EventKind::Drop { message: other, .. } => {
                *other == message
            }
            _ => false,
        })
    }

    /// Returns the messages of one type that `node` received within `seqs`.
    pub(crate) fn received(
        &self,
        node: NodeId,
        kind: MessageKind,
        seqs: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = Received<'a>> + use<'a, '_> {
        self.at_node(node, seqs).filter_map(move |event| match &event.kind {
            EventKind::Receive { message, kind: found, .. } if *found == kind => {
                let (sent, summary) = self.sent(*message)?;
                Some(Received { event, from: message.from, sent, summary })
            }
            _ => None,
        })
    }

    /// Returns the most recent election before `seq`, as the new leader, its term, and the event in
    /// which it became leader.
    pub(crate) fn last_election(&self, seq: u64) -> Option<(NodeId, u64, &'a Event)> {
        self.range(0..seq).iter().rev().find_map(|event| match event.kind {
            EventKind::Note { node, note: RaftEvent::Role { role: Role::Leader, term, .. } } => {
                Some((node, term, event))
            }
            _ => None,
        })
    }
}

/// A delivered message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Received<'a> {
    /// The delivery event.
    pub(crate) event: &'a Event,
    pub(crate) from: NodeId,
    /// The send event.
    pub(crate) sent: &'a Event,
    pub(crate) summary: &'a MessageSummary,
}

/// Returns the configuration that a Raft event reports, if any.
pub(crate) fn members<'a>((event, note): (&'a Event, &'a RaftEvent)) -> Option<Members<'a>> {
    match *note {
        RaftEvent::Conf { index, voters, outgoing, learners } => {
            Some(Members { event, index, voters, outgoing, learners })
        }
        _ => None,
    }
}

/// Returns the ID of the fault that an event refers to, such as `f17`.
pub(crate) fn fault(event: &Event) -> Option<String> {
    event.kind.subject().fault.filter(|fault| *fault != 0).map(|fault| format!("f{fault}"))
}

/// Formats nodes as an English list: `n1, n2 and n3`.
pub(crate) fn nodes(nodes: impl IntoIterator<Item = NodeId>) -> String {
    english_list(nodes.into_iter().map(|node| format!("n{node}")))
}

/// Joins names into an English list: `a, b and c`.
pub(crate) fn english_list(names: impl IntoIterator<Item = String>) -> String {
    let names: Vec<String> = names.into_iter().collect();
    match names.split_last() {
        None => "no node".into(),
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}
