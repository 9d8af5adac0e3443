//! Queries for the state of a node at any point in a run.
//!
//! Every query takes a sequence number, `before`, and considers only earlier events. It returns
//! the value together with the event that reported it, or `None` if the system hasn't reported it.

use std::collections::{BTreeMap, BTreeSet};

use squall_system::{
    MessageKind, MessageSummary, NodeId, NodeSet, RaftEvent, RaftEventKind, RaftEventKinds, Role,
};
use squall_trace::{Event, EventKind};

use super::fact::{Claim, EntryPosition, Fact, NodeView, ReportedConfiguration};

/// A value, and the event that reported it.
pub(super) type ReportedValue<'a, T> = Option<(T, &'a Event)>;

/// An aspect of a node's state or activity, used as a key for indexing its events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Topic {
    /// Process lifecycle events: starts, crashes, halts and panics.
    Process,
    Role,
    Vote,
    Log,
    Persisted,
    Commit,
    /// Changes to the state machine.
    Applied,
    Configuration,
    Sent,
    Received,
    Disk,
    Other,
}

/// Returns the topics under which an event is indexed, starting with its main topic.
fn topics(kind: &EventKind) -> &'static [Topic] {
    match kind {
        EventKind::Start { .. } => &[Topic::Process],
        _ if kind.terminates_node() => &[Topic::Process],
        EventKind::Send { .. } => &[Topic::Sent],
        EventKind::Receive { .. } => &[Topic::Received],
        EventKind::Disk { .. } | EventKind::DiskFault { .. } => &[Topic::Disk],
        EventKind::Raft { raft_event, .. } => match raft_event {
            RaftEvent::Recovered { .. } => {
                &[Topic::Other, Topic::Role, Topic::Log, Topic::Commit, Topic::Applied]
            }
            RaftEvent::SnapshotInstalled { .. } => {
                &[Topic::Other, Topic::Log, Topic::Commit, Topic::Applied]
            }
            RaftEvent::Truncate { .. } => &[Topic::Other, Topic::Log],
            RaftEvent::Role { .. } => &[Topic::Role],
            RaftEvent::Vote { .. } => &[Topic::Vote],
            RaftEvent::Append { .. } => &[Topic::Log],
            RaftEvent::Persisted { .. } => &[Topic::Persisted],
            RaftEvent::Commit { .. } => &[Topic::Commit],
            RaftEvent::Apply { .. } => &[Topic::Applied],
            RaftEvent::Conf { .. } => &[Topic::Configuration],
            _ => &[Topic::Other],
        },
        _ => &[Topic::Other],
    }
}

/// Returns the Raft event that `event` reports, if any.
pub(super) fn raft(event: &Event) -> Option<RaftEvent> {
    if let EventKind::Raft { raft_event, .. } = event.kind { Some(raft_event) } else { None }
}

pub(super) fn is_append(event: &Event) -> bool {
    matches!(raft(event), Some(RaftEvent::Append { .. }))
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

/// Collects nodes into a set, ignoring the invalid IDs that a corrupt trace may contain.
pub(super) fn node_set(nodes: impl IntoIterator<Item = NodeId>) -> NodeSet {
    nodes.into_iter().filter(|node| (1..=NodeSet::MAX).contains(node)).collect()
}

/// A message, with the event in which it was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentMessage<'a> {
    pub(super) from: NodeId,
    pub(super) to: NodeId,
    pub(super) fields: MessageSummary,
    pub(super) sent: &'a Event,
}

impl<'a> SentMessage<'a> {
    /// Returns the message that is sent in the event `sent`, if any.
    pub(super) fn of(sent: &'a Event) -> Option<Self> {
        let EventKind::Send { message, summary, .. } = &sent.kind else { return None };
        Some(SentMessage { from: message.from, to: message.to, fields: *summary, sent })
    }

    /// Returns `true` if this message is a response of the given kind, and is known to be an
    /// acceptance rather than a rejection.
    pub(super) fn accepts(&self, kind: MessageKind) -> bool {
        self.fields.kind == kind && self.fields.reject == Some(false)
    }

    /// Returns `true` if this message is a response of the given kind that could be an acceptance
    /// in `term`. Fields that the system doesn't report are assumed to match.
    pub(super) fn may_accept(&self, kind: MessageKind, term: u64) -> bool {
        self.fields.kind == kind
            && self.fields.reject != Some(true)
            && self.fields.term.is_none_or(|sent| sent == term)
    }

    /// Returns `true` unless this message is known to carry neither entries nor a snapshot.
    pub(super) fn may_carry_entries(&self) -> bool {
        match self.fields.kind {
            MessageKind::Append => self.fields.entries != Some(0),
            kind => kind == MessageKind::Snapshot || kind == MessageKind::Other,
        }
    }

    /// Returns the indexes of the entries in an append, if they are known.
    pub(super) fn entries(&self) -> Option<std::ops::RangeInclusive<u64>> {
        let (previous, count) = (self.fields.index?, self.fields.entries?);
        (self.fields.kind == MessageKind::Append && count > 0)
            .then(|| previous.saturating_add(1)..=previous.saturating_add(count.into()))
    }
}

/// The events of a run, indexed by node and topic.
pub(super) struct TraceIndex<'a> {
    pub(super) events: &'a [Event],
    /// The nodes at which any event occurs.
    pub(super) nodes: NodeSet,
    /// The kinds of Raft event that the system reports.
    pub(super) raft_events: RaftEventKinds,
    by_topic: BTreeMap<(NodeId, Topic), Vec<&'a Event>>,
    /// The deliveries, drops, duplications and corruptions of each message, by its send event.
    transit: BTreeMap<u64, Vec<&'a Event>>,
    reported: BTreeSet<Topic>,
    message_kinds: BTreeSet<&'static str>,
}

impl<'a> TraceIndex<'a> {
    pub(super) fn new(events: &'a [Event]) -> Self {
        let (mut by_topic, mut transit) =
            (BTreeMap::<_, Vec<_>>::new(), BTreeMap::<_, Vec<_>>::new());
        let (mut reported, mut message_kinds) = (BTreeSet::new(), BTreeSet::new());
        for event in events {
            let subject = event.kind.subject();
            let Some(node) = subject.node else { continue };
            let topics = topics(&event.kind);
            reported.insert(topics[0]);
            for topic in topics {
                by_topic.entry((node, *topic)).or_default().push(event);
            }
            if topics[0] == Topic::Sent {
                message_kinds.extend(subject.message_kind.map(MessageKind::name));
            } else if subject.message.is_some() {
                transit.entry(event.cause).or_default().push(event);
            }
        }
        let raft_events = squall_trace::reported_raft_events(events);
        // If the system installs snapshots without reporting them, its reported log and commit
        // index are unreliable.
        if message_kinds.contains(MessageKind::Snapshot.name())
            && !raft_events.contains(RaftEventKind::SnapshotInstalled)
        {
            reported.retain(|topic| ![Topic::Log, Topic::Commit].contains(topic));
        }
        let nodes = node_set(by_topic.keys().map(|(node, _)| *node));
        TraceIndex { events, nodes, raft_events, by_topic, transit, reported, message_kinds }
    }

    /// Returns `true` if the system under test reports events for `topic`. Only then does a missing
    /// event prove that nothing changed.
    pub(super) fn reports(&self, topic: Topic) -> bool {
        self.reported.contains(&topic)
    }

    /// Returns `true` if the system labels some of its messages as `kind`.
    pub(super) fn labels(&self, kind: MessageKind) -> bool {
        self.message_kinds.contains(kind.name())
    }

    pub(super) fn event(&self, seq: u64) -> Option<&'a Event> {
        self.events.binary_search_by_key(&seq, |event| event.seq).ok().map(|at| &self.events[at])
    }

    /// Returns the event that caused `event`, if any. A cause always precedes its effect, so
    /// following causes always terminates.
    pub(super) fn cause(&self, event: &Event) -> Option<&'a Event> {
        self.event(event.cause).filter(|cause| cause.seq < event.seq)
    }

    /// Returns the events of all nodes before `before`.
    pub(super) fn until(&self, before: u64) -> &'a [Event] {
        &self.events[..self.events.partition_point(|event| event.seq < before)]
    }

    /// Returns a node's events on `topic` whose sequence numbers are in `range`.
    pub(super) fn history(
        &self,
        node: NodeId,
        topic: Topic,
        range: std::ops::Range<u64>,
    ) -> impl DoubleEndedIterator<Item = &'a Event> {
        let all = self.by_topic.get(&(node, topic)).map_or(&[][..], Vec::as_slice);
        let all = &all[..all.partition_point(|event| event.seq < range.end)];
        all[all.partition_point(|event| event.seq < range.start)..].iter().copied()
    }

    /// Returns the event in which a node last started.
    pub(super) fn start(&self, node: NodeId, before: u64) -> Option<&'a Event> {
        self.history(node, Topic::Process, 0..before).rfind(|event| !event.kind.terminates_node())
    }

    /// Returns `true` if `event` reports an entry that a node read from its disk. Such entries
    /// follow the node's `Recovered` event, with no other Raft event in between.
    pub(super) fn is_recovered_entry(&self, event: &Event) -> bool {
        let earlier = self.until(event.seq).iter().rev();
        let mut own = earlier.filter(|own| raft(own).is_some() && node_of(own) == node_of(event));
        let is_replay = |earlier: &&Event| is_append(earlier) && earlier.cause == event.cause;
        is_append(event)
            && own.find(|earlier| !is_replay(earlier)).is_some_and(|first| {
                matches!(raft(first), Some(RaftEvent::Recovered { .. }))
                    && first.cause == event.cause
            })
    }

    /// Returns a node's events on `topic` since it last started.
    ///
    /// The result is empty if the system doesn't report changes to that topic, because the value
    /// that the node recovered at startup might be out of date.
    pub(super) fn current(
        &self,
        node: NodeId,
        topic: Topic,
        before: u64,
    ) -> impl DoubleEndedIterator<Item = &'a Event> {
        let start = self.start(node, before).map_or(0, |start| start.seq);
        self.history(node, topic, start..if self.reports(topic) { before } else { 0 })
    }

    /// Returns the messages that a node sent.
    pub(super) fn sent(
        &self,
        node: NodeId,
        range: std::ops::Range<u64>,
    ) -> impl DoubleEndedIterator<Item = SentMessage<'a>> {
        self.history(node, Topic::Sent, range).filter_map(SentMessage::of)
    }

    /// Returns the messages that a node received, each with its delivery event.
    pub(super) fn received(
        &self,
        node: NodeId,
        range: std::ops::Range<u64>,
    ) -> impl DoubleEndedIterator<Item = (SentMessage<'a>, &'a Event)> {
        let deliveries = self.history(node, Topic::Received, range);
        deliveries.filter_map(|delivery| Some((SentMessage::of(self.cause(delivery)?)?, delivery)))
    }

    /// Returns the last message of the given kind that a node received.
    pub(super) fn last_received(
        &self,
        node: NodeId,
        kind: MessageKind,
        before: u64,
    ) -> Option<SentMessage<'a>> {
        self.received(node, 0..before).map(|(sent, _)| sent).rfind(|sent| sent.fields.kind == kind)
    }

    /// Returns the network events for a sent message: deliveries, drops, duplications and
    /// corruptions.
    pub(super) fn transit(&self, sent: &Event) -> impl Iterator<Item = &'a Event> {
        self.transit.get(&sent.seq).into_iter().flatten().copied()
    }

    pub(super) fn role(&self, node: NodeId, before: u64) -> ReportedValue<'a, Role> {
        let event = self.current(node, Topic::Role, before).next_back()?;
        let RaftEvent::Role { role, .. } = raft(event)? else { return None };
        Some((role, event))
    }

    /// Returns the term that a node last reported, or `None` if its messages show that the term has
    /// changed since.
    pub(super) fn term(&self, node: NodeId, before: u64) -> ReportedValue<'a, u64> {
        let event = self.current(node, Topic::Role, before).next_back()?;
        let term = event.kind.subject().term?;
        let is_outdated = self.sent(node, event.seq..before).next_back().is_some_and(|message| {
            use MessageKind::{Other, PreVote, PreVoteResponse};
            ![PreVote, PreVoteResponse, Other].contains(&message.fields.kind)
                && message.fields.term > Some(term)
        });
        (!is_outdated).then_some((term, event))
    }

    /// Returns the term in which a node is leader, or `None` if it isn't known to be one.
    pub(super) fn leads(&self, node: NodeId, before: u64) -> ReportedValue<'a, u64> {
        self.role(node, before).filter(|(role, _)| *role == Role::Leader)?;
        self.term(node, before)
    }

    /// Returns a node's commit index.
    pub(super) fn commit(&self, node: NodeId, before: u64) -> ReportedValue<'a, u64> {
        let event = self.current(node, Topic::Commit, before).next_back()?;
        match raft(event)? {
            RaftEvent::Recovered { commit, .. } => Some((commit, event)),
            _ => Some((event.kind.subject().index?, event)),
        }
    }

    /// Returns the index of the last entry that a node applied.
    pub(super) fn applied(&self, node: NodeId, before: u64) -> ReportedValue<'a, u64> {
        let event = self.current(node, Topic::Applied, before).next_back()?;
        match raft(event)? {
            RaftEvent::Recovered { snapshot_index, .. } => Some((snapshot_index, event)),
            _ => Some((event.kind.subject().index?, event)),
        }
    }

    pub(super) fn configuration(
        &self,
        node: NodeId,
        before: u64,
    ) -> ReportedValue<'a, ReportedConfiguration> {
        let event = self.current(node, Topic::Configuration, before).next_back()?;
        let RaftEvent::Conf { index, voters, outgoing, learners } = raft(event)? else {
            return None;
        };
        Some((ReportedConfiguration { index, voters, outgoing, learners }, event))
    }

    /// Returns the entry at `index` in a node's log, or `None` if it is missing or unknown.
    pub(super) fn entry(
        &self,
        node: NodeId,
        index: u64,
        before: u64,
    ) -> ReportedValue<'a, EntryPosition> {
        let is_decisive = |event: &&Event| match raft(event) {
            Some(RaftEvent::Append { index: appended, .. }) => appended <= index,
            Some(RaftEvent::Truncate { from }) => from <= index,
            _ => true,
        };
        let event = self.current(node, Topic::Log, before).rfind(is_decisive)?;
        let (end, term) = log_end(event)?;
        (end == index).then_some((EntryPosition { term: term?, index }, event))
    }

    pub(super) fn last_entry(&self, node: NodeId, before: u64) -> ReportedValue<'a, EntryPosition> {
        let event = self.current(node, Topic::Log, before).next_back()?;
        Some((self.entry(node, log_end(event)?.0, before)?.0, event))
    }

    /// Returns the first event in `range` in which a node reports that its log is persisted up to
    /// `index`.
    pub(super) fn persisted(
        &self,
        node: NodeId,
        index: u64,
        range: std::ops::Range<u64>,
    ) -> Option<&'a Event> {
        self.history(node, Topic::Persisted, range).find(|event| {
            matches!(raft(event), Some(RaftEvent::Persisted { last_index, .. }) if last_index >= index)
        })
    }

    /// Returns the state that a node had last reported before the event `before`.
    pub(super) fn view(&self, node: NodeId, before: u64) -> NodeView {
        let process = self.history(node, Topic::Process, 0..before).next_back();
        NodeView {
            is_up: process.is_some_and(|event| !event.kind.terminates_node()),
            role: self.role(node, before).map(|(role, _)| role),
            term: self.term(node, before).map(|(term, _)| term),
            last: self.last_entry(node, before).map(|(last, _)| last),
            commit: self.commit(node, before).map(|(commit, _)| commit),
            applied: self.applied(node, before).map(|(applied, _)| applied),
            configuration: self.configuration(node, before).map(|(configuration, _)| configuration),
        }
    }

    /// Returns a fact that describes a node's state after the event `step`, or `None` if the node
    /// has never started.
    pub(super) fn state(&self, node: NodeId, step: u64) -> Option<Fact> {
        use Topic::{Applied, Commit, Configuration, Log, Process, Role};
        let before = step.saturating_add(1);
        let (start, mut state) = (self.start(node, before)?, self.view(node, before));
        // A recovering node reports its log entry by entry, so the end of the log isn't known yet.
        let next = self.history(node, Log, before..u64::MAX).next();
        if next.is_some_and(|next| next.cause == start.seq && is_append(next)) {
            state.last = None;
        }
        let sources = [Process, Role, Log, Commit, Applied, Configuration]
            .map(|topic| self.current(node, topic, before).next_back());
        let claim = Claim::State { state };
        let fact = Fact { node: Some(node), step, claim, evidence: Vec::new() };
        Some(fact.citing(sources.into_iter().flatten()))
    }
}

/// Returns the last index of a node's log after `event`, and the term of that entry if the event
/// reports it.
pub(super) fn log_end(event: &Event) -> Option<(u64, Option<u64>)> {
    match raft(event)? {
        RaftEvent::Append { index, term, .. } => Some((index, Some(term))),
        RaftEvent::Truncate { from } => Some((from.saturating_sub(1), None)),
        RaftEvent::SnapshotInstalled { index, term, .. } => Some((index, term)),
        RaftEvent::Recovered { first_index, base_term, .. } => {
            let is_known = base_term > 0 || first_index <= 1;
            Some((first_index.saturating_sub(1), is_known.then_some(base_term)))
        }
        _ => None,
    }
}
