//! What had happened before a moment? The events of a trace, found by node, by message and by
//! number.
//!
//! A trace is a file: its causes, names and numbers may be wrong. Nothing here relies on them;
//! what is not found is `None`.

use std::collections::BTreeMap;
use std::ops::Range;

use squall_system::{MessageKind, MessageSummary, NodeId, NodeSet, RaftEvent, Role};
use squall_trace::{Event, EventKind, MessageId, NodeState, StateTable};

/// The events of a trace, with an index.
#[derive(Debug)]
pub(crate) struct TraceIndex<'a> {
    events: &'a [Event],
    /// The places of the events of each node.
    nodes: BTreeMap<NodeId, Vec<usize>>,
    /// Where each message was sent.
    sent: BTreeMap<MessageId, usize>,
}

/// The members of the cluster as a node knows them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Members<'a> {
    /// The event that reported them.
    pub(crate) event: &'a Event,
    /// The index of the entry that made them so.
    pub(crate) index: u64,
    pub(crate) voters: NodeSet,
    /// The voters of the configuration that is being left.
    pub(crate) outgoing: NodeSet,
    pub(crate) learners: NodeSet,
}

impl<'a> TraceIndex<'a> {
    /// Reads the events once.
    pub(crate) fn new(events: &'a [Event]) -> TraceIndex<'a> {
        let mut nodes: BTreeMap<NodeId, Vec<usize>> = BTreeMap::new();
        let mut sent = BTreeMap::new();
        for (place, event) in events.iter().enumerate() {
            if let Some(node) = event.kind.subject().node {
                nodes.entry(node).or_default().push(place);
            }
            if let EventKind::Send { message, .. } = &event.kind {
                sent.insert(*message, place);
            }
        }
        TraceIndex { events, nodes, sent }
    }

    /// All events, in their order.
    pub(crate) fn events(&self) -> &'a [Event] {
        self.events
    }

    /// The events with numbers in a range.
    pub(crate) fn range(&self, seqs: Range<u64>) -> &'a [Event] {
        let from = self.events.partition_point(|event| event.seq < seqs.start);
        let to = self.events.partition_point(|event| event.seq < seqs.end);
        self.events.get(from..to).unwrap_or_default()
    }

    /// The event with a number.
    pub(crate) fn event(&self, seq: u64) -> Option<&'a Event> {
        let place = self.events.binary_search_by_key(&seq, |event| event.seq).ok()?;
        self.events.get(place)
    }

    /// The nodes that have events.
    pub(crate) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.keys().copied()
    }

    /// What happened at a node, by number.
    pub(crate) fn at_node(
        &self,
        node: NodeId,
        seqs: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = &'a Event> + use<'a, '_> {
        let places = self.nodes.get(&node).map_or(&[][..], Vec::as_slice);
        let seq = |place: &usize| self.events[*place].seq;
        let from = places.partition_point(|place| seq(place) < seqs.start);
        let to = places.partition_point(|place| seq(place) < seqs.end);
        places.get(from..to).unwrap_or_default().iter().map(|place| &self.events[*place])
    }

    /// The notes of a node, by number.
    pub(crate) fn notes(
        &self,
        node: NodeId,
        seqs: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = (&'a Event, &'a RaftEvent)> + use<'a, '_> {
        self.at_node(node, seqs).filter_map(|event| match &event.kind {
            EventKind::Note { note, .. } => Some((event, note)),
            _ => None,
        })
    }

    /// The last start of a node before a moment, or at it.
    pub(crate) fn start(&self, node: NodeId, seq: u64) -> Option<&'a Event> {
        let mut before = self.at_node(node, 0..seq.saturating_add(1)).rev();
        before.find(|event| matches!(event.kind, EventKind::Start { .. }))
    }

    /// How the last life of a node ended in which it had read its disk; the event at `seq` itself if
    /// the node ran until then.
    pub(crate) fn end(&self, node: NodeId, seq: u64) -> Option<&'a Event> {
        let mut notes = self.notes(node, 0..seq).rev();
        let began = notes.find(|(_, note)| matches!(note, RaftEvent::Recovered { .. }));
        let mut life = self.at_node(node, began.map_or(0, |(event, _)| event.seq)..seq);
        let end = life.find(|event| {
            matches!(
                event.kind,
                EventKind::Crash { .. } | EventKind::Halt { .. } | EventKind::Panic { .. }
            )
        });
        end.or_else(|| self.event(seq))
    }

    /// How a node was, just after an event.
    pub(crate) fn state(&self, node: NodeId, seq: u64) -> NodeState {
        let from = self.start(node, seq).map_or(0, |event| event.seq);
        let mut table = StateTable::new();
        let life = self.at_node(node, from..seq.saturating_add(1));
        life.filter(|event| !matches!(event.kind, EventKind::Disk { .. }))
            .for_each(|event| table.observe(event));
        table.node(node).cloned().unwrap_or_default()
    }

    /// The last index of a node's log, just after an event.
    pub(crate) fn last_index(&self, node: NodeId, seq: u64) -> u64 {
        let from = self.start(node, seq).map_or(0, |event| event.seq);
        let mut notes = self.notes(node, from..seq.saturating_add(1)).rev();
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

    /// Term and index of the last entry of a node's log, and where it was added.
    pub(crate) fn last_entry(&self, node: NodeId, seq: u64) -> Option<(u64, u64, &'a Event)> {
        let last = self.last_index(node, seq);
        let mut notes = self.notes(node, 0..seq).rev();
        notes.find_map(|(event, note)| match *note {
            RaftEvent::Append { index, term, .. } if index == last => Some((term, index, event)),
            _ => None,
        })
    }

    /// `leader of term 4`.
    pub(crate) fn role(&self, node: NodeId, seq: u64) -> String {
        let from = self.start(node, seq).map_or(0, |event| event.seq);
        let mut notes = self.notes(node, from..seq.saturating_add(1)).rev();
        notes
            .find_map(|(_, note)| match note {
                RaftEvent::Role { role, term, .. } => {
                    Some(format!("{} in term {term}", role.name()))
                }
                _ => None,
            })
            .unwrap_or_else(|| "role unknown".into())
    }

    /// The members that a node knew just after an event, in the life that it had then.
    pub(crate) fn members(&self, node: NodeId, seq: u64) -> Option<Members<'a>> {
        let from = self.start(node, seq).map_or(0, |event| event.seq);
        self.notes(node, from..seq.saturating_add(1)).rev().find_map(members)
    }

    /// Where a message was sent, and its summary.
    pub(crate) fn sent(&self, message: MessageId) -> Option<(&'a Event, &'a MessageSummary)> {
        let event = self.events.get(*self.sent.get(&message)?)?;
        match &event.kind {
            EventKind::Send { summary, .. } => Some((event, summary)),
            _ => None,
        }
    }

    /// The fate of a message: the first event that shows it.
    pub(crate) fn fate(&self, message: MessageId) -> Option<&'a Event> {
        let sent = self.sent.get(&message)?;
        self.events.get(sent + 1..)?.iter().find(|event| match &event.kind {
            EventKind::Receive { message: other, .. } | EventKind::Drop { message: other, .. } => {
                *other == message
            }
            _ => false,
        })
    }

    /// The messages of one kind that a node received: where, where they were sent, and their
    /// summaries.
    pub(crate) fn received(
        &self,
        node: NodeId,
        kind: MessageKind,
        seqs: Range<u64>,
    ) -> impl DoubleEndedIterator<Item = Received<'a>> + use<'a, '_> {
        self.at_node(node, seqs).filter_map(move |event| match &event.kind {
            EventKind::Receive { message, kind: found } if *found == kind => {
                let (sent, summary) = self.sent(*message)?;
                Some(Received { event, from: message.from, sent, summary })
            }
            _ => None,
        })
    }

    /// The last node that became leader before a moment.
    pub(crate) fn leader(&self, seq: u64) -> Option<(NodeId, u64, &'a Event)> {
        self.range(0..seq).iter().rev().find_map(|event| match event.kind {
            EventKind::Note { node, note: RaftEvent::Role { role: Role::Leader, term, .. } } => {
                Some((node, term, event))
            }
            _ => None,
        })
    }
}

/// A message that arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Received<'a> {
    /// The arrival.
    pub(crate) event: &'a Event,
    pub(crate) from: NodeId,
    /// The sending.
    pub(crate) sent: &'a Event,
    pub(crate) summary: &'a MessageSummary,
}

/// The configuration that a note reports.
pub(crate) fn members<'a>((event, note): (&'a Event, &'a RaftEvent)) -> Option<Members<'a>> {
    match *note {
        RaftEvent::Conf { index, voters, outgoing, learners } => {
            Some(Members { event, index, voters, outgoing, learners })
        }
        _ => None,
    }
}

/// `f17`, or "a fault" if it has no number.
pub(crate) fn fault(event: &Event) -> Option<String> {
    event.kind.subject().fault.filter(|fault| *fault != 0).map(|fault| format!("f{fault}"))
}

/// `n1`, `n1 and n2`, `n1, n2 and n3`.
pub(crate) fn nodes(nodes: impl IntoIterator<Item = NodeId>) -> String {
    listed(nodes.into_iter().map(|node| format!("n{node}")))
}

/// `a`, `a and b`, `a, b and c`.
pub(crate) fn listed(names: impl IntoIterator<Item = String>) -> String {
    let names: Vec<String> = names.into_iter().collect();
    match names.split_last() {
        None => "no node".into(),
        Some((last, [])) => last.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}
