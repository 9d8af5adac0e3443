//! Shows where a stall began.
//!
//! A stall is reported at a deadline, long after its cause. This view first shows both halves of the
//! exchange that repeats, once, and the states of its two nodes. It then goes back to the last progress
//! of the stuck log, kind of request or membership change, and shows the faults, requests and changes
//! of role around that moment.
//!
//! Whatever repeats is taken from the second half of the stall, called the *window*, by which time
//! the transient effects of the last fault are over. A node is only blamed if its input was ready
//! throughout the window, and it produced no output.

use std::collections::{BTreeMap, BTreeSet};

use squall_checker::Replica;
use squall_checker::liveness::Liveness;
use squall_history::{OpId, Outcome};
use squall_system::options::{MILLISECOND, SECOND};
use squall_system::{
    AdminRequest, MessageKind, Nanos, NodeId, NodeSet, Op, RaftEvent, ReadPath, Role,
};
use squall_trace::{Event, EventKind, ReplyKind, Violation, text};

use super::fact::{Claim, DisplayTime, Fact};
use super::history::Subject;
use super::index::{Trace, node_of, node_set, raft, sent};
use super::timeline::{Timeline, first_of, group, is_fault_of, last_of};
use crate::state::StateTable;

/// The minimum number of occurrences for an event to count as repeating.
const MIN_REPEATS: usize = 3;

/// The time around the end of progress in which a fault or a change is shown.
const VICINITY: Nanos = 2 * SECOND;

/// The number of faults, of other changes, and of repeating events in a timeline.
const MAX_ROWS_OF_A_KIND: usize = 4;

/// The number of nodes whose states matter more than the onset.
const LEADING_STATES: usize = 2;

/// The reads that a node can serve on its own, which are no progress of the cluster.
const LOCAL_READS: [ReadPath; 2] = [ReadPath::Local, ReadPath::Stale];

/// The end of progress.
#[derive(Clone, Copy, Default)]
struct Onset<'a> {
    /// The last step forward, if there ever was one. For a new member that has made none, this is the
    /// request that added it.
    progress: Option<&'a Event>,
    /// The first work that was not done: a request, or an entry that another node has committed.
    undone: Option<&'a Event>,
    /// The first sign of that, such as a refusal or a retry. A later fault can't be the cause.
    failure: Option<&'a Event>,
}

/// A cluster, or one of its nodes, that has stopped making progress.
pub(super) struct Stall<'a> {
    /// The events up to the deadline.
    trace: Trace<'a>,
    /// The node that is stuck, or `None` if the whole cluster is.
    stuck: Option<NodeId>,
    /// The running leader with the highest term.
    leader: Option<NodeId>,
    onset: Onset<'a>,
    /// Whether the violation is about a client's operation.
    has_waiting_client: bool,
    /// The events in the second half of the stall.
    window: &'a [Event],
    /// The time at which the window starts.
    since: DisplayTime,
    /// The state at the start of the window.
    before: StateTable,
    /// The state at the end of the window.
    now: StateTable,
    /// The nodes that are running and are not completely isolated.
    reachable: NodeSet,
}

impl<'a> Stall<'a> {
    /// Examines the stall that `violation` reports at the end of `trace`.
    pub(super) fn new(trace: Trace<'a>, violation: &Violation) -> Self {
        use Liveness::{NoAnswer, NoRead, NoWrite, NotConverged, NotReady};
        let is_about_node = [NoAnswer, NoRead, NoWrite, NotConverged, NotReady]
            .iter()
            .any(|kind| violation.is(*kind));
        let stuck = node_set(violation.nodes.first().copied()).iter().find(|_| is_about_node);
        let mut onset = find_onset(trace, violation, stuck);

        // A new member can't have been stuck before it was added.
        if onset.progress.is_none()
            && !violation.is(Liveness::NoAnswer)
            && let Some(added) = stuck.and_then(|node| addition(trace, node))
        {
            onset.progress = Some(added);
            if onset.undone.is_some_and(|undone| undone.seq < added.seq) {
                onset.undone = None;
                onset.failure = None;
            }
        }

        // The window excludes the time in which faults were still beginning, but covers at least a
        // quarter of the stall. It starts at a whole millisecond, so that the displayed time is exact.
        let start = onset.progress.map_or(0, |event| event.at);
        let mut faults = trace.0.iter().filter(|event| event.kind.name() == "fault.start");
        let last_fault = faults.next_back().map_or(0, |event| event.at);
        let calm = last_fault.min(start.midpoint(violation.at)).max(start);
        let middle = calm.midpoint(violation.at);
        let since = DisplayTime(middle / MILLISECOND * MILLISECOND);
        let (earlier, window) =
            trace.0.split_at(trace.0.partition_point(|event| event.at < since.0));

        let now = StateTable::after(trace.0);
        let endpoints = |name| {
            let events = window.iter().filter(|event| event.kind.name() == name);
            let messages = events.filter_map(|event| event.kind.subject().message);
            node_set(messages.flat_map(|id| [id.from, id.to]))
        };
        let cut_off = endpoints("msg.send").difference(endpoints("msg.recv"));
        let running = node_set(now.nodes().filter(|(_, state)| state.up).map(|(id, _)| id));
        let reachable = running.difference(cut_off);

        let leaders = now.nodes().filter(|(_, state)| state.role == Some(Role::Leader.name()));
        let leader = leaders.max_by_key(|(id, state)| (reachable.contains(*id), state.term));
        let leader = leader.map(|(id, _)| id);

        let before = StateTable::after(earlier);
        let has_waiting_client = !violation.ops.is_empty();
        Stall {
            trace,
            stuck,
            leader,
            onset,
            has_waiting_client,
            window,
            since,
            before,
            now,
            reachable,
        }
    }

    /// Returns the node whose log is most likely to explain the stall, and the event around which to
    /// read it.
    pub(super) fn focus(&self) -> Option<(NodeId, &'a Event)> {
        let Onset { progress, undone, failure } = self.onset;
        let node = self.stuck.or(self.leader).or(failure.and_then(node_of));
        Some((node.or(self.reachable.iter().next())?, undone.or(progress).or(self.trace.0.last())?))
    }

    /// Adds the repeating exchange, the end of progress and the changes around it to `timeline`, which
    /// also gets the `states` of all nodes.
    pub(super) fn fill(&self, timeline: &mut Timeline, mut states: Vec<Fact>) {
        let Onset { progress, undone, failure } = self.onset;

        // Begin with what goes on at the deadline, and with the two nodes that take part in it.
        let exchange = self.exchange();
        timeline.add(exchange.iter().filter_map(|events| last_of(events)));
        let link = exchange.first().and_then(|events| events[0].kind.subject().message);
        let pair = link.map_or(NodeSet::EMPTY, |id| node_set([id.from, id.to]));
        states.sort_by_key(|state| state.node.map(|node| self.rank(node, pair)));
        timeline.add(states.iter().take(LEADING_STATES).filter(|row| has_indexes(row)).cloned());

        // Then go back to the onset. An exit or a lost message often is the reason, so it comes first.
        let changes = self.changes();
        let messages = self.last_messages();
        timeline.add([&changes, &messages].into_iter().filter_map(|rows| self.leading_loss(rows)));
        timeline.add(progress.map(|event| match event.kind {
            EventKind::AdminInvoke { .. } => Fact::event(event),
            _ => Fact::new(event, Claim::LastProgress {}),
        }));
        if progress.is_none() {
            timeline.show(undone.into_iter().chain(self.furthest_step()));
        }
        let refusal = self.refusal();
        timeline.add(refusal.clone());

        // A short timeline needs the best row of each kind more than it needs a second one.
        let mut kinds = [self.faults(), changes, messages, self.repeats()]
            .map(|rows| rows.into_iter().take(MAX_ROWS_OF_A_KIND));
        for round in 0..MAX_ROWS_OF_A_KIND {
            timeline.add(kinds.iter_mut().filter_map(Iterator::next));
            if round == 1 {
                timeline.show(undone.into_iter().chain(self.furthest_step()));
                timeline.show(self.last_commit());
            }
        }
        timeline.show(failure.filter(|_| refusal.is_none()));
        timeline.add(states);
    }

    /// Returns the first of the `rows` if it is the exit of a node or the loss of a message.
    fn leading_loss(&self, rows: &[Fact]) -> Option<Fact> {
        let row = rows.first()?;
        let kind = &self.trace.event(row.step)?.kind;
        (kind.terminates_node() || matches!(kind, EventKind::Drop { .. })).then(|| row.clone())
    }

    /// Returns a key that sorts the nodes by how much their state tells: first the `pair` whose exchange
    /// repeats, then the stuck node and the leader, and then whichever node has the shortest log.
    fn rank(&self, node: NodeId, pair: NodeSet) -> impl Ord + use<> {
        let is_named = [self.stuck, self.leader].contains(&Some(node));
        let last_entry = self.now.node(node).and_then(|state| state.last);
        (!pair.contains(node), !is_named, !self.reachable.contains(node), last_entry)
    }

    /// Returns the nodes whose faults and changes matter.
    fn involved(&self) -> NodeSet {
        match (self.stuck, self.leader) {
            (Some(stuck), Some(leader)) if stuck != leader => node_set([stuck, leader]),
            _ => NodeSet::ALL,
        }
    }

    /// Returns the time at which the stall began.
    fn onset_time(&self) -> Nanos {
        self.onset.undone.or(self.onset.progress).map_or(0, |event| event.at)
    }

    /// Returns the faults and the operator's requests that are closest to the end of progress. One
    /// that began after the first failure is left out, because the run was already stuck.
    fn faults(&self) -> Vec<Fact> {
        let Onset { progress, undone, failure } = self.onset;
        let end = failure.or(undone).or(progress).map_or(0, |event| event.seq);
        let mut faults = Vec::from_iter(self.trace.between(0..end).iter().filter(|event| {
            is_fault_of(event, self.involved())
                || matches!(event.kind, EventKind::AdminInvoke { .. })
        }));
        faults.sort_by_key(|event| event.at.abs_diff(self.onset_time()));

        // The cluster may have been idle before the stall, so any fault since its last progress counts.
        let start = progress.or(undone).map_or(0, |event| event.at).saturating_sub(VICINITY);
        let own = self.stuck.map(|node| node_set([node]));
        let nearest = faults.iter().find(|event| own.is_none_or(|own| is_fault_of(event, own)));
        let recent = faults.iter().filter(|event| event.at >= start);
        let ranked = nearest.into_iter().chain(recent.filter(|event| Some(*event) != nearest));
        ranked.copied().map(Fact::event).collect()
    }

    /// Returns the exits and the changes of role or configuration that are closest to the end of
    /// progress. One that recurs is shown once.
    fn changes(&self) -> Vec<Fact> {
        let onset = self.onset_time();
        let start = self.onset.progress.map_or(0, |event| event.at).saturating_sub(VICINITY);
        let changes = self.trace.0.iter().filter(|event| {
            let is_involved = node_of(event).is_some_and(|node| self.involved().contains(node));
            event.at >= start
                && (is_involved && is_change(event) || event.kind.new_leader().is_some())
        });

        let mut nearest = Vec::new();
        for events in group(changes) {
            let position = (0..events.len()).min_by_key(|at| events[*at].at.abs_diff(onset));
            let events = &events[position.unwrap_or(0)..];

            // An exit from which a node has never recovered matters, however late it began.
            let is_down = node_of(events[0]).is_some_and(|node| !self.reachable.contains(node));
            let is_lasting =
                events[0].kind.terminates_node() && (is_down || events.len() >= MIN_REPEATS);
            if is_lasting || events[0].at <= onset.saturating_add(VICINITY) {
                let distance = events[0].at.abs_diff(onset);
                nearest.push((!is_lasting, distance, first_of(events)));

                // The crash before such an exit has left the state from which the node can't start.
                let mut earlier = self.trace.at(node_of(events[0]).unwrap_or(0), 0..events[0].seq);
                let crash =
                    earlier.rfind(|event| event.kind.terminates_node()).filter(|_| is_lasting);
                nearest.push((false, distance, crash.map(Fact::event)));
            }
        }
        nearest.sort_by_key(|(is_transient, distance, _)| (*is_transient, *distance));
        nearest.into_iter().filter_map(|(.., fact)| fact).collect()
    }

    /// Returns the last step in the history of the first write that was not served, which shows
    /// where that write got stuck.
    fn furthest_step(&self) -> Option<&'a Event> {
        let op = self.onset.undone?.kind.subject().op?;
        let end = self.onset.failure?.seq;
        let history = Subject::value(self.trace, op).history(self.trace, self.involved(), end);
        history.into_iter().max_by_key(|event| event.seq)
    }

    /// Returns the first commit of the highest committed index, if the whole cluster is stuck.
    fn last_commit(&self) -> Option<&'a Event> {
        self.stuck.is_none().then(|| last_advance(self.trace.0.iter()))?
    }

    /// Returns the first of the answers that the waiting operations keep getting, in the server's own
    /// words if possible.
    fn refusal(&self) -> Option<Fact> {
        let undone = self.onset.undone?;
        let is_admin = |event: &Event| event.kind.subject().op.is_some_and(|op| op.client == 0);
        let replies = self.trace.between(undone.seq..u64::MAX).iter().filter(|event| {
            let EventKind::Reply { node, result, .. } = event.kind else { return false };
            result != ReplyKind::Ok
                && is_admin(event) == is_admin(undone)
                && self.now.node(node).is_some_and(|state| state.up)
                && self.stuck.is_none_or(|stuck| stuck == node)
        });
        let answers = replies.map(|reply| {
            let same_step = self.trace.between(0..reply.seq).iter().rev();
            let mut same_step = same_step.take_while(|event| event.at == reply.at);
            let response = same_step.find(|event| {
                event.kind.name() == "wire.response"
                    && event.kind.subject().op == reply.kind.subject().op
            });
            response.unwrap_or(reply)
        });

        // Prefer the leader's answer, because a follower only redirects the client.
        let mut groups = group(answers);
        groups.retain(|answers| answers.last().is_some_and(|last| last.at >= self.since.0));
        let is_leader = |answers: &[&Event]| node_of(answers[0]) == self.leader;
        first_of(groups.iter().max_by_key(|answers| (is_leader(answers), answers.len()))?)
    }

    /// Returns the messages from one node to another, without TCP's acknowledgments.
    fn messages(&self, from: NodeId, to: NodeId) -> impl DoubleEndedIterator<Item = &'a Event> {
        self.trace.at(from, 0..u64::MAX).filter(move |event| {
            sent(event).is_some_and(|(recipient, _)| recipient == to) && has_payload(event)
        })
    }

    /// Returns the last message in each direction between the stuck node and its leader. These follow
    /// the last entries or snapshot that the node was sent, and the loss of that message.
    fn last_messages(&self) -> Vec<Fact> {
        // If a request is unanswered, only the messages that it caused are relevant.
        if let Some(request) = self.onset.undone.filter(|event| event.kind.name() == "op.request") {
            let steps = self
                .trace
                .cause(request)
                .into_iter()
                .flat_map(|attempt| self.trace.effects(attempt));
            let sends = steps.filter(|event| sent(event).is_some());
            return sends
                .flat_map(|send| self.trace.effects(send).take(1).chain([send]))
                .map(Fact::event)
                .collect();
        }

        // If the leader is unknown, take the peer that the node has last heard from.
        let Some(node) = self.stuck else { return Vec::new() };
        let sender = self.trace.at(node, 0..u64::MAX).rev().find_map(|event| match event.kind {
            EventKind::Receive { message, .. } => Some(message.from),
            _ => None,
        });
        let Some(leader) = self.leader.or(sender) else { return Vec::new() };
        let last_message = |from, to| {
            let since = self.onset.progress.map_or(0, |event| event.seq);
            let last = self.messages(from, to).next_back()?;
            let groups =
                group(self.messages(from, to).filter(|event| event.seq >= since.min(last.seq)));
            last_of(groups.iter().find(|events| events.last() == Some(&last))?)
        };

        let data = self.messages(leader, node).rfind(|event| carries_entries(event));
        let fate = data.and_then(|data| self.trace.effects(data).next());
        let loss = fate.filter(|fate| !matches!(fate.kind, EventKind::Receive { .. }));

        let mut rows = Vec::from_iter(loss.map(Fact::event));
        rows.extend(last_message(node, leader));
        rows.extend(last_message(leader, node));
        rows.extend(data.map(Fact::event));
        rows
    }

    /// Returns the groups of similar events that repeat in the window. A healthy cluster also has
    /// heartbeats, so they come last.
    fn repeating_groups(&self) -> Vec<Vec<&'a Event>> {
        let mut groups = group(self.window.iter().filter(|event| self.is_activity(event)));
        groups.retain(|events| {
            events.len() >= MIN_REPEATS && events[0].at < events[events.len() - 1].at
        });
        groups.retain(|events| {
            let link = events[0].kind.subject().message;
            link.zip(self.stuck).is_none_or(|(id, stuck)| [id.from, id.to].contains(&stuck))
        });
        groups.sort_by_key(|events| {
            let is_unreachable =
                sent(events[0]).is_some_and(|(to, _)| !self.reachable.contains(to));
            (
                is_routine(events[0]),
                is_unreachable,
                kind_of(events[0]) != Some(MessageKind::Snapshot),
            )
        });
        groups
    }

    /// Returns the first group of repeating messages that a healthy cluster would not send, and the first
    /// group in the opposite direction.
    fn exchange(&self) -> Vec<Vec<&'a Event>> {
        let mut groups = self.repeating_groups();
        groups.retain(|events| sent(events[0]).is_some());

        let Some(first) = groups.first().filter(|events| !is_routine(events[0])) else {
            return Vec::new();
        };
        let link = |events: &[&Event]| events[0].kind.subject().message.map(|id| (id.from, id.to));
        let opposite = link(first).map(|(from, to)| (to, from));
        let second = groups.iter().find(|events| link(events) == opposite);
        [first].into_iter().chain(second).cloned().collect()
    }

    /// Returns a row for each kind of event that repeats in the window.
    pub(super) fn repeats(&self) -> Vec<Fact> {
        // A node often sends the same message to all its peers.
        let mut groups = self.repeating_groups();
        let mut seen = BTreeSet::new();
        groups.retain(|events| {
            sent(events[0]).is_none_or(|(_, message)| {
                seen.insert((node_of(events[0]), message.label(), message.reject))
            })
        });
        groups.iter().filter_map(|events| last_of(events)).collect()
    }

    /// Returns `true` if `event` is worth showing when it repeats.
    fn is_activity(&self, event: &Event) -> bool {
        match &event.kind {
            // A server's packets are opaque, so its log lines are shown instead.
            EventKind::Send { .. } => !self.trace.has_servers(),
            EventKind::Drop { message, .. } => {
                !self.trace.has_servers()
                    && self.reachable.intersection(node_set([message.from, message.to])).len() == 2
            }
            EventKind::Log { text, unusual, node, .. } => {
                (*unusual || super::server::is_problem(text))
                    && self.involved().intersection(node_set([*node])).len() == 1
            }
            EventKind::Disk { error, .. } => error.is_some(),
            _ => matches!(
                raft(event),
                Some(RaftEvent::Truncate { .. } | RaftEvent::SnapshotInstalled { .. })
            ),
        }
    }

    /// Returns facts about the nodes that produce no output although their input is ready.
    pub(super) fn clues(&self) -> Vec<Fact> {
        let mut facts = Vec::new();
        if let Some(leader) = self.leader.filter(|leader| self.reachable.contains(*leader)) {
            let members = self.now.replica(leader).and_then(|replica| replica.configuration);
            let members = members.map_or(self.reachable, |used| used.members());

            // A follower only matters if it is the stuck node, or if the leader lacks a quorum.
            let mut followers = members.intersection(self.reachable).difference(node_set([leader]));
            if let Some(stuck) = self.stuck.filter(|stuck| *stuck != leader) {
                followers = followers.intersection(node_set([stuck]));
            }

            facts.extend(self.stuck_leader(leader));
            if facts.is_empty() && (self.stuck.is_some() || self.has_uncommitted_entries(leader)) {
                let silence = |node| {
                    self.ignored(node, Some(leader)).or_else(|| self.neglected(node, leader))
                };
                facts.extend(followers.iter().find_map(silence));
            }
        }
        if facts.is_empty() && self.leader.is_none() {
            facts.extend(self.reachable.iter().find_map(|node| self.ignored(node, None)));
        }
        if facts.is_empty() && (self.stuck.is_some() || self.has_waiting_client) {
            facts.extend(self.timeouts());
        }
        facts
    }

    fn has_uncommitted_entries(&self, leader: NodeId) -> bool {
        let state = self.now.node(leader);
        state.is_some_and(|state| {
            state.commit.zip(state.last).is_some_and(|(commit, (last, _))| commit < last)
        })
    }

    /// Returns a fact if a node kept receiving messages from the `leader`, or else from anyone, but
    /// sent none in return.
    fn ignored(&self, node: NodeId, leader: Option<NodeId>) -> Option<Fact> {
        let exchanges = self.trace.at(node, 0..u64::MAX).filter(|event| {
            let peers = event.kind.subject().message.map(|id| [id.from, id.to]);
            peers.is_some_and(|peers| leader.is_none_or(|leader| peers.contains(&leader)))
                && has_payload(event)
        });
        let unanswered = exchanges.clone().rev().take_while(|event| sent(event).is_none());
        let received = Vec::from_iter(unanswered.filter(|event| event.kind.name() == "msg.recv"));
        let first = *received.last()?;
        if first.at > self.since.0 || received.get(MIN_REPEATS)?.at < self.since.0 {
            return None;
        }

        let count = received.len();
        let since = DisplayTime(first.at);
        let claim = leader.map_or(Claim::Silent { count, since }, |from| Claim::Ignored {
            from,
            count,
            since,
        });
        let change = self.trace.at(node, 0..first.seq).rfind(|event| is_change(event));
        Some(Fact::new(first, claim).citing(change))
    }

    /// Returns a fact if the leader sends a node none of the entries that it lacks.
    fn neglected(&self, node: NodeId, leader: NodeId) -> Option<Fact> {
        let (theirs, _) = self.now.node(node)?.last?;
        let (own, _) = self.now.node(leader)?.last?;
        let is_left_behind =
            self.before.node(node)?.last?.0 == theirs && self.before.node(leader)?.last?.0 > theirs;
        let previous = self.messages(leader, node).rfind(|event| carries_entries(event));
        if !is_left_behind || previous.is_some_and(|event| event.at >= self.since.0) {
            return None;
        }

        // A leader may wait for a node that doesn't respond, or skip entries that the node has
        // acknowledged.
        let call = self.messages(leader, node).rfind(|event| {
            matches!(kind_of(event), Some(MessageKind::Append | MessageKind::Heartbeat))
        });
        let answer = self.delivered(node, leader).find(|event| {
            matches!(
                kind_of(event),
                Some(MessageKind::AppendResponse | MessageKind::HeartbeatResponse)
            )
        });
        let is_recent = |event: Option<&Event>| event.is_some_and(|event| event.at >= self.since.0);
        if is_recent(call) && !is_recent(answer) || self.acknowledged(node, leader) > Some(theirs) {
            return None;
        }

        let step = previous.or(self.trace.event(self.now.replica(leader)?.since.role))?;
        let claim = Claim::NotReplicating { to: node, own, theirs, since: DisplayTime(step.at) };

        // A snapshot that the leader has prepared since then has never reached the network.
        let mut later = self.trace.at(leader, step.seq..u64::MAX);
        let snapshot = later.find(
            |event| matches!(raft(event), Some(RaftEvent::SnapshotSent { to, .. }) if to == node),
        );
        Some(Fact::new(step, claim).citing(snapshot))
    }

    /// Returns the messages from one node that another has received, latest first.
    fn delivered(&self, from: NodeId, to: NodeId) -> impl Iterator<Item = &'a Event> {
        let receipts = self.trace.at(to, 0..u64::MAX).rev().filter(move |event| {
            matches!(event.kind, EventKind::Receive { message, .. } if message.from == from)
        });
        receipts.filter_map(|receipt| self.trace.cause(receipt))
    }

    /// Returns the last index that `node` has acknowledged to `leader`, if a delivered message shows one.
    fn acknowledged(&self, node: NodeId, leader: NodeId) -> Option<u64> {
        self.delivered(node, leader).find_map(super::history::acknowledged_index)
    }

    /// Returns a fact if the leader has not committed an entry that a quorum has acknowledged, or has
    /// not left a joint configuration.
    fn stuck_leader(&self, leader: NodeId) -> Option<Fact> {
        let old = self.before.node(leader)?;
        let new = self.now.node(leader)?;
        let replica = self.now.replica(leader)?;
        let used = new.members?;
        let commit = new.commit?;
        let (index, term) = old.last?;

        if commit >= index {
            if used.outgoing.is_empty() || old.members != new.members {
                return None;
            }
            let step = self.trace.event(replica.since.configuration)?;
            return Some(Fact::new(step, Claim::StayedJoint { index: used.index? }));
        }

        // A leader commits only entries of its own term by counting their copies (Raft §5.4.2).
        if term != replica.term || new.synced.is_none() {
            return None;
        }
        let holds =
            |other: &Replica| other.log.term_at(index) == Some(term) && other.durable >= index;
        let copies = node_set(self.reachable.iter().filter(|node| {
            self.before.replica(*node).is_some_and(holds)
                && self.acknowledged(*node, leader).is_none_or(|known| known >= index)
        }));
        if !used.has_quorum(copies) {
            return None;
        }

        let step = self.trace.event(replica.log.seq_at(index))?;
        Some(Fact::new(step, Claim::NotCommitting { index, commit, copies }))
    }

    /// Returns a fact if the last few requests to the stuck node, or else to the leader, have all
    /// timed out at the client.
    fn timeouts(&self) -> Option<Fact> {
        let node = self.stuck.or(self.leader)?;
        let recent = self.trace.between(self.onset.undone?.seq..u64::MAX);

        // Pair each request with the event in which its client stopped waiting.
        let mut timeouts = Vec::new();
        for request in recent.iter().rev().filter(|event| node_of(event) == Some(node)) {
            let EventKind::Request { id, .. } = request.kind else { continue };
            let later = self.trace.between(request.seq..u64::MAX).iter();
            match later
                .filter(|event| event.kind.subject().op == Some(id))
                .find(|event| ends_attempt(event))
            {
                Some(end) if is_timeout(end) => timeouts.push((request, end, id)),
                Some(_) => break,
                None => {}
            }
        }

        let &(request, end, op) = timeouts.first()?;
        let claim = Claim::TimedOut {
            count: timeouts.len(),
            timeout: DisplayTime(end.at.saturating_sub(self.trace.cause(request)?.at)),
            request: describe_request(self.trace.operation(op)?),
        };

        // A late reply shows that the node is only slow.
        let mut later = self.trace.at(node, end.seq..u64::MAX);
        let reply = later.find(|event| {
            matches!(event.kind, EventKind::Reply { result: ReplyKind::Ok, .. })
                && event.kind.subject().op == Some(op)
        });
        Some(Fact::new(request, claim).citing(reply))
    }
}

/// Finds the end of the progress that `violation` demands of the `stuck` node, or of the cluster.
fn find_onset<'a>(trace: Trace<'a>, violation: &Violation, stuck: Option<NodeId>) -> Onset<'a> {
    let op = violation.ops.first().copied();

    // A single request is stuck from its start.
    let pending = if violation.is(Liveness::NoAnswer) {
        let events = op.map(|op| trace.of_operation(op)).unwrap_or_default();
        events.into_iter().rfind(
            |event| matches!(event.kind, EventKind::Request { node, .. } if Some(node) == stuck),
        )
    } else if violation.is(Liveness::NoMemberChange) || violation.is(Liveness::NoTransfer) {
        // If no request is pending, take the one that led to the current configuration.
        let changes =
            trace.0.iter().filter(|event| matches!(raft(event), Some(RaftEvent::Conf { .. })));
        let entered =
            changes.rev().max_by_key(|event| event.kind.subject().index).filter(|_| op.is_none());
        let earlier = trace.between(0..entered.map_or(u64::MAX, |event| event.seq));
        earlier.iter().rfind(|event| {
            matches!(event.kind, EventKind::AdminInvoke { id, .. } if op.is_none_or(|op| op == id))
        })
    } else {
        None
    };
    if let Some(request) = pending {
        let mut later = trace.between(request.seq..u64::MAX).iter();
        let failure = later.find(|event| {
            let is_first_attempt = matches!(event.kind, EventKind::Attempt { attempt: 1, .. });
            event.kind.subject().op == request.kind.subject().op
                && ends_attempt(event)
                && !is_first_attempt
        });
        return Onset { progress: None, undone: pending, failure };
    }

    // A log is stuck from its last advance, and misses the next entry that another node commits.
    let is_local = |event: &&Event| stuck.is_none_or(|stuck| node_of(event) == Some(stuck));
    let is_about_log = violation.is(Liveness::NoCommit) || stuck.is_some() && op.is_none();
    if is_about_log && let Some(progress) = last_advance(trace.0.iter().filter(is_local)) {
        let mut later = trace.between(progress.seq..u64::MAX).iter();
        let undone = later.find(|event| {
            let index = if stuck.is_some() {
                advanced_index(event)
            } else {
                raft(event).and(event.kind.subject().index)
            };
            index > advanced_index(progress)
        });
        return Onset { progress: Some(progress), undone, failure: None };
    }

    // Otherwise, a kind of request is stuck. If that kind succeeds for other keys, the key matters.
    let waiting = op.and_then(|op| trace.operation(op));
    let wants_read = match waiting {
        _ if violation.is(Liveness::NoRead) => Some(true),
        _ if violation.is(Liveness::NoWrite) => Some(false),
        Some(waiting) if stuck.is_some() => Some(waiting.is_read()),
        _ => None,
    };
    let is_wanted = |op: &Op| wants_read.is_none_or(|is_read| op.is_read() == is_read);
    let general = unserved_requests(trace, stuck, &is_wanted);
    let Some(waiting) = waiting else { return general };

    let of_key = unserved_requests(trace, stuck, &|op| is_wanted(op) && op.key() == waiting.key());
    let is_bypassed = general.progress.zip(op).is_some_and(|(progress, op)| {
        trace.of_operation(op).first().is_some_and(|invoked| invoked.seq < progress.seq)
            || of_key
                .failure
                .is_some_and(|failure| failure.at.saturating_add(VICINITY) < progress.at)
    });
    if is_bypassed { of_key } else { general }
}

/// Returns the first request to add `node` to the cluster, or `None` if it is an initial member.
fn addition(trace: Trace<'_>, node: NodeId) -> Option<&Event> {
    use squall_system::ConfChange::{AddLearner, AddVoter};

    // Until its addition, a spare node hears from no peer.
    let first = trace.0.iter().find(|event| match &event.kind {
        EventKind::AdminInvoke { admin, .. } => {
            matches!(&**admin, AdminRequest::Reconfigure { changes, .. }
                if changes.iter().any(|change| matches!(*change, AddVoter(id) | AddLearner(id) if id == node)))
        }
        EventKind::Receive { message, .. } => message.to == node,
        _ => false,
    })?;
    matches!(first.kind, EventKind::AdminInvoke { .. }).then_some(first)
}

/// Finds the last success of a wanted operation at `node`, or anywhere, and the first attempt after it.
fn unserved_requests<'a>(
    trace: Trace<'a>,
    node: Option<NodeId>,
    is_wanted: &dyn Fn(&Op) -> bool,
) -> Onset<'a> {
    let mut onset = Onset::default();
    let mut wanted = BTreeMap::<OpId, &Event>::new();
    for event in trace.0 {
        match &event.kind {
            // A workload's call may wait by design, so it is no part of a stall.
            EventKind::Invoke { id, .. } if id.is_from_workload() => {}
            EventKind::Invoke { id, op } if is_wanted(op) => _ = wanted.insert(*id, event),
            EventKind::Attempt { id, to, .. }
                if onset.undone.is_none() && node.is_none_or(|node| node == *to) =>
            {
                onset.undone = wanted
                    .get(id)
                    .map(|invoked| if invoked.at == event.at { invoked } else { event });
            }
            EventKind::Return { id, node: from, outcome }
                if wanted.contains_key(id)
                    && node.is_none_or(|node| node == *from)
                    && matches!(**outcome, Outcome::Ok { path, .. } if !LOCAL_READS.contains(&path)) =>
            {
                onset = Onset { progress: Some(event), undone: None, failure: None };
            }
            _ if onset.failure.is_none() && onset.undone.is_some() && ends_attempt(event) => {
                let op = onset.undone.and_then(|undone| undone.kind.subject().op);
                onset.failure = Some(event).filter(|event| event.kind.subject().op == op);
            }
            _ => {}
        }
    }
    onset
}

/// Returns `true` if `event` completes or replaces an earlier attempt of its operation.
fn ends_attempt(event: &Event) -> bool {
    matches!(
        event.kind,
        EventKind::Reply { .. } | EventKind::Attempt { .. } | EventKind::Return { .. }
    )
}

/// Returns `true` if `end`, the last event of an attempt, is a timeout and not the node's answer.
fn is_timeout(end: &Event) -> bool {
    match &end.kind {
        EventKind::Return { outcome, .. } => {
            matches!(&**outcome, Outcome::Failed(why) | Outcome::Unknown(why) if why == "timeout")
        }
        kind => matches!(kind, EventKind::Attempt { .. }),
    }
}

/// Describes an operation by its function and key, and by the size of its value.
fn describe_request(op: &Op) -> String {
    let size = op.value().map(|value| format!(" with {} bytes", value.len())).unwrap_or_default();
    format!("{} {}{size}", op.name(), text::format_bytes(op.key()))
}

/// Returns the index up to which `event` commits or applies a node's log.
fn advanced_index(event: &Event) -> Option<u64> {
    match raft(event)? {
        RaftEvent::Commit { index }
        | RaftEvent::Apply { index, .. }
        | RaftEvent::SnapshotInstalled { index, .. } => Some(index),
        _ => None,
    }
}

/// Returns the first of the `events` that reaches the highest index. A restart only repeats progress.
fn last_advance<'a>(events: impl DoubleEndedIterator<Item = &'a Event>) -> Option<&'a Event> {
    events
        .rev()
        .filter(|event| advanced_index(event).is_some())
        .max_by_key(|event| advanced_index(event))
}

/// Returns `true` if `row` is the state of a node that reports its log, and not only whether it runs.
fn has_indexes(row: &Fact) -> bool {
    matches!(&row.claim, Claim::State { state } if state.last.is_some() || state.commit.is_some())
}

fn kind_of(event: &Event) -> Option<MessageKind> {
    Some(sent(event)?.1.kind)
}

fn has_payload(message: &Event) -> bool {
    !matches!(message.kind.message_label(), Some("TcpAck" | "TcpWindow"))
}

/// Returns `true` if `event` sends a message that may contain entries or a snapshot.
fn carries_entries(event: &Event) -> bool {
    sent(event).is_some_and(|(_, summary)| match summary.kind {
        MessageKind::Append => summary.entries != Some(0),
        kind => kind == MessageKind::Snapshot || kind == MessageKind::Other,
    })
}

/// Returns `true` if `event` is a message that a healthy cluster also keeps sending.
fn is_routine(event: &Event) -> bool {
    use MessageKind::{PreVote, Snapshot, Vote};
    sent(event).is_some_and(|(_, summary)| {
        summary.reject != Some(true) && !matches!(summary.kind, Snapshot | Vote | PreVote)
    })
}

/// Returns `true` if a node exits by itself, or changes its role, release or configuration.
fn is_change(event: &Event) -> bool {
    match &event.kind {
        EventKind::Raft { raft_event, .. } => matches!(
            raft_event,
            RaftEvent::Role { term: 1.., leader: 0, .. }
                | RaftEvent::Conf { index: None | Some(1..), .. }
                | RaftEvent::Transfer { .. }
                | RaftEvent::SnapshotInstalled { .. }
        ),
        EventKind::Launch { release, .. } => !release.is_empty() && event.at > 0,
        kind => matches!(
            kind,
            EventKind::Role { .. }
                | EventKind::Halt { .. }
                | EventKind::Panic { .. }
                | EventKind::DamageRead { .. }
                | EventKind::ThreadPanic { .. }
                | EventKind::ThreadSpin { .. }
        ),
    }
}
