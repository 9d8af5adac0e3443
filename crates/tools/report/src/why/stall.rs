//! Explains why a cluster stopped making progress.
//!
//! Each entry passes through a pipeline: a leader is elected, the leader replicates and commits the
//! entry, and every node learns of the commit and applies the entry. This module looks for the
//! stage whose input is ready but which produces no output. It examines only the second half of the
//! stall, called the *window*, by which time the transient effects of the last fault are over.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use squall_history::Outcome;
use squall_system::{
    EntryKind, HaltReason, MessageKind, Nanos, NodeId, NodeSet, RaftEvent, RaftEventKind, Role,
};
use squall_trace::{DropReason, Event, EventKind};

use super::fact::{Claim, DisplayTime, Fact};
use super::index::{SentMessage, Topic, TraceIndex, node_of, node_set, raft};
use super::rules;
use super::storage::last_data_loss_fault;

/// The minimum number of occurrences for an event to count as repeating.
pub(super) const MIN_REPEATS: usize = 3;

/// Groups events that have the same kind, node, peer and outcome, in order of first occurrence.
pub(super) fn group<'a>(events: impl Iterator<Item = &'a Event>) -> Vec<Vec<&'a Event>> {
    let mut groups: BTreeMap<_, Vec<&Event>> = BTreeMap::new();
    for event in events {
        let subject = event.kind.subject();
        let outcome = match (&event.kind, SentMessage::of(event)) {
            (_, Some(message)) if message.fields.reject == Some(true) => "rejected",
            (EventKind::Drop { why, .. }, _) => why.name(),
            (EventKind::Raft { raft_event: RaftEvent::Role { role, .. }, .. }, _) => role.name(),
            _ => "",
        };
        let link = subject.message.map(|message| (message.from, message.to));
        let kind = (event.kind.name(), event.kind.message_label());
        groups.entry((subject.node, link, kind, outcome)).or_default().push(event);
    }
    let mut groups: Vec<_> = groups.into_values().collect();
    groups.sort_by_key(|events| events[0].seq);
    groups
}

/// Returns a fact that summarizes a group of similar events, using the last one as its example.
pub(super) fn repeated(events: &[&Event]) -> Option<Fact> {
    let (first, last) = (*events.first()?, *events.last()?);
    let claim = Claim::Repeated { count: events.len(), since: DisplayTime(first.at) };
    Some(if events.len() == 1 { Fact::event(last) } else { Fact::new(last, claim).citing([first]) })
}

/// Returns `true` if `event` is worth showing when it repeats during a stall.
fn is_activity(event: &Event) -> bool {
    match &event.kind {
        EventKind::Send { .. } | EventKind::Drop { .. } | EventKind::AdminFailed { .. } => true,
        EventKind::Disk { error, .. } => error.is_some(),
        EventKind::Return { outcome, .. } => !matches!(**outcome, Outcome::Ok { .. }),
        EventKind::Raft { raft_event: RaftEvent::Append { kind, .. }, .. } => {
            *kind == EntryKind::Conf
        }
        EventKind::Raft { raft_event, .. } => matches!(
            raft_event,
            RaftEvent::Role { .. }
                | RaftEvent::Truncate { .. }
                | RaftEvent::SnapshotInstalled { .. }
        ),
        kind => kind.terminates_node(),
    }
}

fn is_vote_request(message: &SentMessage<'_>) -> bool {
    matches!(message.fields.kind, MessageKind::Vote | MessageKind::PreVote)
}

/// The steady state of a stalled cluster.
pub(super) struct Stall<'t, 'a> {
    trace: &'t TraceIndex<'a>,
    /// The sequence numbers of the events in the second half of the stall.
    window: Range<u64>,
    /// The time at which the window starts.
    since: DisplayTime,
    /// The groups of similar events that repeat within the window.
    groups: Vec<Vec<&'a Event>>,
    /// The nodes that are running, except for those that are cut off from all others.
    reachable: NodeSet,
}

impl<'t, 'a> Stall<'t, 'a> {
    /// Examines a stall that lasted from the time `start` until the event `end`.
    pub(super) fn new(trace: &'t TraceIndex<'a>, start: Nanos, end: &Event) -> Self {
        let since = DisplayTime(start.midpoint(end.at) / 1_000_000 * 1_000_000);
        let events = trace.until(end.seq);
        let events = &events[events.partition_point(|event| event.at < since.0)..];
        let window = events.first().map_or(end.seq, |first| first.seq)..end.seq;
        let mut groups = group(events.iter().filter(|event| is_activity(event)));
        let is_one_step = |events: &[&Event]| {
            events
                .iter()
                .all(|event| event.cause == events[0].cause && event.cause != Event::NO_CAUSE)
        };
        groups.retain(|events| events.len() >= MIN_REPEATS && !is_one_step(events));
        let endpoints = |name| {
            let messages = events
                .iter()
                .filter(|event| event.kind.name() == name)
                .filter_map(|event| event.kind.subject().message);
            node_set(messages.flat_map(|message| [message.from, message.to]))
        };
        let isolated = endpoints("msg.send").difference(endpoints("msg.recv"));
        let is_reachable =
            |node: &NodeId| trace.view(*node, end.seq).is_up && !isolated.contains(*node);
        let reachable = node_set(trace.nodes.iter().filter(is_reachable));
        Stall { trace, window, since, groups, reachable }
    }

    /// Returns facts about the events that repeat during the stall. Events that involve the
    /// `affected` nodes come last, because a long list is truncated from the front.
    pub(super) fn repeats(&self, affected: NodeSet) -> Vec<Fact> {
        let mut groups: Vec<&Vec<&Event>> = self.groups.iter().collect();
        groups.sort_by_key(|events| {
            let subject = events[0].kind.subject();
            let link = subject.message.map(|message| node_set([message.from, message.to]));
            let nodes = link.unwrap_or(node_set(subject.node));
            let is_affected = link.is_none() || !nodes.intersection(affected).is_empty();
            (nodes.difference(self.reachable).is_empty(), is_affected, link.is_none(), nodes.bits())
        });
        groups.into_iter().filter_map(|events| repeated(events)).collect()
    }

    /// Returns facts about which stages (election, replication, commit or apply) are stuck,
    /// starting with the most conclusive.
    pub(super) fn findings(&self, affected: NodeSet) -> Vec<Fact> {
        let (trace, end) = (self.trace, self.window.end);
        let mut facts: Vec<Fact> =
            self.reachable.iter().filter_map(|node| self.ignored_term(node)).collect();
        let loops = self.groups.iter().filter_map(|events| self.message_loop(events));
        // If the snapshots arrive, their sender is not the node that is stuck.
        facts.extend(loops.filter(|fact| match (&fact.claim, fact.node) {
            (Claim::SnapshotLoop { to, .. }, Some(from)) => {
                self.snapshot_ignored(from, *to).is_none() || self.leader().is_none()
            }
            _ => true,
        }));
        let mut members = self.reachable;
        if let Some((term, leader)) = self.leader() {
            let configuration = trace.configuration(leader, end);
            members = configuration.map_or(members, |(configuration, _)| configuration.members());
            facts.extend(self.stuck_leader(leader, term));
            for node in members.intersection(self.reachable).iter().filter(|node| *node != leader) {
                let stuck = self.ignored(node, leader).or_else(|| self.in_later_term(node, leader));
                let stuck = stuck.or_else(|| self.not_replicating(leader, node));
                let stuck = stuck.or_else(|| self.snapshot_ignored(leader, node));
                let stuck = stuck.or_else(|| self.commit_not_learned(leader, node));
                facts.extend(stuck.or_else(|| self.not_resent(leader, node)));
            }
            // A leader can't leave a joint configuration while it is unable to commit.
            let last = trace.last_entry(leader, end).map(|(last, _)| last.index);
            if last > trace.commit(leader, end).map(|(commit, _)| commit) {
                facts.sort_by_key(|fact| matches!(fact.claim, Claim::StayedJoint { .. }));
            }
            if facts.is_empty() {
                facts.extend(
                    self.reachable.iter().find_map(|node| self.stopped_replying(node, leader)),
                );
            }
        } else {
            // The last leader may have left the cluster unable to elect a successor.
            let elected = trace.until(end).iter().rfind(|event| {
                matches!(raft(event), Some(RaftEvent::Role { role: Role::Leader, .. }))
            });
            facts.extend(elected.and_then(|event| rules::check(trace, event)));
            facts.extend(
                self.reachable
                    .iter()
                    .filter_map(|node| rules::older_configuration(trace, node, end)),
            );
            facts.extend(self.groups.iter().filter_map(|events| self.ignored_quorum(events)));
            facts.extend(self.reachable.iter().find_map(|node| self.silent(node)));
            facts.extend(self.never_campaigned());
            for (node, peer) in self.pairs() {
                let fact = self.ignored(node, peer).or_else(|| self.ignored_requests(node, peer));
                facts.extend(fact.or_else(|| self.voter_not_asked(node, peer)));
            }
            let mut refusals: Vec<Fact> =
                self.groups.iter().filter_map(|events| self.failed_election(events)).collect();
            // Campaigning with an outdated log is legal, so it only matters if nothing else does.
            let is_legal = |fact: &Fact| matches!(fact.claim, Claim::OutdatedCandidate { .. });
            if !refusals.iter().all(is_legal) {
                refusals.retain(|fact| !is_legal(fact));
            }
            let unaware = self.reachable.iter().find_map(|node| self.unaware_of_change(node));
            facts.extend(unaware.into_iter().chain(refusals));
            for node in self.reachable.iter() {
                let configuration = trace.configuration(node, end);
                members = members.union(configuration.map_or(members, |(used, _)| used.members()));
            }
        }
        facts.extend(self.reachable.iter().filter_map(|node| self.not_applying(node)));
        // Blame a stopped member only if nothing else explains why the running nodes are stuck.
        let suspects = if facts.is_empty() { members.union(affected) } else { affected };
        facts.extend(suspects.iter().filter_map(|node| self.stayed_down(node)));
        facts
    }

    /// Returns every ordered pair of distinct reachable nodes.
    fn pairs(&self) -> impl Iterator<Item = (NodeId, NodeId)> {
        let nodes = self.reachable;
        let pairs = nodes.iter().flat_map(move |node| nodes.iter().map(move |peer| (node, peer)));
        pairs.filter(|(node, peer)| node != peer)
    }

    /// Returns a fact if a node kept receiving vote requests from the node `from`, but never
    /// responded.
    fn ignored_requests(&self, node: NodeId, from: NodeId) -> Option<Fact> {
        use MessageKind::{Other, PreVoteResponse, VoteResponse};
        let received = self.trace.received(node, self.window.clone());
        let requests: Vec<_> = received
            .filter(|(message, _)| message.from == from && is_vote_request(message))
            .collect();
        let (last, delivery) = *requests.last().filter(|_| requests.len() >= MIN_REPEATS)?;
        let has_responded = self.trace.sent(node, self.window.clone()).any(|reply| {
            reply.to == from && [VoteResponse, PreVoteResponse, Other].contains(&reply.fields.kind)
        });
        let claim = Claim::IgnoredVoteRequests { from, count: requests.len(), since: self.since };
        let role = self.trace.role(node, delivery.seq).map(|(_, event)| event);
        (!has_responded).then(|| Fact::new(delivery, claim).citing([last.sent]).citing(role))
    }

    /// Returns a fact if a node kept requesting votes, but never from `voter`.
    fn voter_not_asked(&self, node: NodeId, voter: NodeId) -> Option<Fact> {
        let (used, configured) = self.trace.configuration(node, self.window.end)?;
        let requests = self.trace.sent(node, self.window.clone()).filter(is_vote_request);
        let requests: Vec<_> = requests.collect();
        let last =
            requests.last().filter(|_| requests.len() >= MIN_REPEATS * used.members().len())?;
        let claim = Claim::VoterNotAsked { voter, since: self.since };
        (used.voters.union(used.outgoing).contains(voter)
            && self.is_before_window(configured)
            && requests.iter().all(|request| request.to != voter))
        .then(|| Fact::new(last.sent, claim).citing([configured]))
    }

    /// Returns a fact if a node has a membership change in its log that another node has committed,
    /// but still uses an older configuration.
    fn unaware_of_change(&self, node: NodeId) -> Option<Fact> {
        let (trace, end) = (self.trace, self.window.end);
        let ((commit, committed), (used, _)) =
            (trace.commit(node, end)?, trace.configuration(node, end)?);
        let (entry, appended) = trace.current(node, Topic::Log, end).find_map(|event| {
            let RaftEvent::Append { index, kind: EntryKind::Conf, .. } = raft(event)? else {
                return None;
            };
            trace
                .entry(node, index, end)
                .filter(|(_, current)| current.seq == event.seq && index > commit.max(used.index))
        })?;
        trace.nodes.iter().find_map(|peer| {
            let (_, known) = trace.commit(peer, end).filter(|(own, _)| *own >= entry.index)?;
            trace.entry(peer, entry.index, end).filter(|(theirs, _)| *theirs == entry)?;
            let heard = trace.received(node, self.window.clone()).rfind(|(m, _)| m.from == peer);
            let claim = Claim::UnawareOfChange { index: entry.index, peer };
            let fact = Fact::new(heard.map_or(appended, |(_, delivery)| delivery), claim);
            Some(fact.citing([appended, committed, known]).citing(heard.map(|(m, _)| m.sent)))
        })
    }

    /// Returns a fact if a node panicked or halted and never restarted. A halt is expected if the
    /// node was removed from the cluster or a disk fault destroyed its data.
    fn stayed_down(&self, node: NodeId) -> Option<Fact> {
        let stop = self.trace.history(node, Topic::Process, 0..self.window.end).next_back()?;
        let is_unexpected = match stop.kind {
            EventKind::Halt { reason: HaltReason::Removed, .. } => false,
            EventKind::Halt { .. } => last_data_loss_fault(self.trace, node, stop.seq).is_none(),
            _ => matches!(stop.kind, EventKind::Panic { .. }),
        };
        let fact = Fact::new(stop, Claim::StayedDown {});
        is_unexpected.then(|| fact.citing(rules::triggering_message(self.trace, stop)))
    }

    /// Returns the highest term that has a reachable leader, and that leader.
    pub(super) fn leader(&self) -> Option<(u64, NodeId)> {
        let term = |node| Some((self.trace.leads(node, self.window.end)?.0, node));
        self.reachable.iter().filter_map(term).max()
    }

    /// Returns a fact if a node has stopped replying to a type of message from the leader that it
    /// used to reply to. This relies only on message names, so it works for any protocol.
    fn stopped_replying(&self, node: NodeId, leader: NodeId) -> Option<Fact> {
        let (trace, end) = (self.trace, self.window.end);
        let start = trace.start(node, end)?.seq;
        let received: Vec<_> = trace
            .received(node, start..end)
            .filter(|(message, _)| message.from == leader)
            .collect();
        let sent: Vec<_> =
            trace.sent(node, start..end).filter(|reply| reply.to == leader).collect();
        let recent = received.iter().filter(|(_, delivery)| !self.is_before_window(delivery));
        let names: BTreeSet<&str> = recent.map(|(message, _)| message.fields.label()).collect();
        names.into_iter().find_map(|name| {
            let (request, reply) = sent.iter().rev().find_map(|reply| {
                let request = SentMessage::of(rules::triggering_message(trace, reply.sent)?)?;
                (request.from == leader && request.fields.label() == name)
                    .then_some((request, reply))
            })?;
            let last = sent.iter().rfind(|later| later.fields.label() == reply.fields.label())?;
            let ignored = received.iter().filter(|(message, delivery)| {
                message.fields.label() == name && delivery.seq > last.sent.seq
            });
            let ignored: Vec<&Event> = ignored.map(|(_, delivery)| *delivery).collect();
            let (to, count) = (leader, ignored.len());
            let claim = Claim::StoppedReplying {
                to,
                request: name.to_owned(),
                reply: reply.fields.label().to_owned(),
                count,
            };
            let fact = Fact::new(ignored.first().filter(|_| count >= MIN_REPEATS)?, claim);
            Some(fact.citing([request.sent, reply.sent]).citing(trace.transit(reply.sent).last()))
        })
    }

    /// Returns a fact if a node kept receiving snapshot messages from `from`, but installed none.
    fn snapshot_ignored(&self, from: NodeId, node: NodeId) -> Option<Fact> {
        let (trace, window) = (self.trace, || self.window.clone());
        let received = trace.received(node, window()).filter(|(message, _)| {
            (message.from, message.fields.kind) == (from, MessageKind::Snapshot)
        });
        let received: Vec<_> = received.collect();
        let (last, delivery) = *received.last().filter(|_| received.len() >= MIN_REPEATS)?;
        let reply = trace
            .sent(node, window())
            .rfind(|reply| (reply.to, reply.fields.kind) == (from, MessageKind::AppendResponse));
        let claim = Claim::SnapshotIgnored { from, count: received.len(), since: self.since };
        let fact = Fact::new(delivery, claim).citing([last.sent]).citing(reply.map(|m| m.sent));
        let is_unchanged = trace.history(node, Topic::Applied, window()).next().is_none();
        (is_unchanged && trace.raft_events.contains(RaftEventKind::SnapshotInstalled))
            .then_some(fact)
    }

    /// Returns a fact if the leader's last message of some type to a lagging node was dropped, and
    /// the leader never sent another.
    fn not_resent(&self, leader: NodeId, to: NodeId) -> Option<Fact> {
        let (trace, end) = (self.trace, self.window.end);
        let (applied, stopped) =
            trace.applied(to, end).filter(|(_, event)| self.is_before_window(event))?;
        trace.applied(leader, self.window.start).filter(|(own, _)| *own > applied)?;
        let mut names = BTreeSet::new();
        let sent = trace.sent(leader, stopped.seq..end).rev().filter(|message| message.to == to);
        let mut last = sent.filter(|message| names.insert(message.fields.label().to_owned()));
        last.find_map(|message| {
            let dropped = trace.transit(message.sent).last().filter(|outcome| {
                matches!(outcome.kind, EventKind::Drop { .. }) && self.is_before_window(outcome)
            })?;
            let claim = Claim::NotResent { to, name: message.fields.label().to_owned(), applied };
            Some(Fact::new(message.sent, claim).citing([stopped, dropped]))
        })
    }

    /// Returns `true` if `event` happened before the window.
    fn is_before_window(&self, event: &Event) -> bool {
        event.seq < self.window.start
    }

    /// Returns a fact if a node kept receiving messages from the node `from` but sent it none.
    fn ignored(&self, node: NodeId, from: NodeId) -> Option<Fact> {
        let received = self.trace.received(node, self.window.clone());
        let received: Vec<_> = received.filter(|(message, _)| message.from == from).collect();
        let (last, delivery) = *received.last().filter(|_| received.len() >= MIN_REPEATS)?;
        let is_silent =
            self.trace.sent(node, self.window.clone()).all(|message| message.to != from);
        let claim = Claim::Ignored { from, count: received.len(), since: self.since };
        let role = self.trace.term(node, self.window.end).map(|(_, event)| event);
        is_silent.then(|| Fact::new(delivery, claim).citing([last.sent]).citing(role))
    }

    /// Returns a fact if a node has been in a later term than the leader throughout the window.
    fn in_later_term(&self, node: NodeId, leader: NodeId) -> Option<Fact> {
        let (trace, end) = (self.trace, self.window.end);
        let ((leader_term, elected), (term, entered)) =
            (trace.leads(leader, end)?, trace.term(node, end)?);
        trace.term(node, self.window.start).filter(|(term, _)| *term > leader_term)?;
        let last = trace.sent(node, 0..end).rfind(|message| message.to == leader);
        let fact = Fact::new(entered, Claim::InLaterTerm { term, leader, leader_term });
        (term > leader_term).then(|| fact.citing([elected]).citing(last.map(|last| last.sent)))
    }

    /// Returns a fact if a node stayed in its term despite several messages from a later term.
    fn ignored_term(&self, node: NodeId) -> Option<Fact> {
        use MessageKind::{Append, AppendResponse, Heartbeat, HeartbeatResponse, Snapshot};
        let (term, entered) = self.trace.term(node, self.window.end)?;
        let newer =
            self.trace.received(node, entered.seq..self.window.end).filter(|(message, _)| {
                [Append, AppendResponse, Heartbeat, HeartbeatResponse, Snapshot]
                    .contains(&message.fields.kind)
                    && message.fields.term > Some(term)
            });
        let newer: Vec<_> = newer.take(MIN_REPEATS).collect();
        let (first, delivery) = *newer.first().filter(|_| newer.len() == MIN_REPEATS)?;
        let claim = Claim::IgnoredTerm { from: first.from, message_term: first.fields.term?, term };
        Some(Fact::new(delivery, claim).citing([entered, first.sent]))
    }

    /// Returns a fact if a group of repeating events consists of snapshots, rejected appends, or
    /// messages that were dropped because of their size.
    fn message_loop(&self, events: &[&Event]) -> Option<Fact> {
        let (last, count, since) = (*events.last()?, events.len(), self.since);
        let to = last.kind.subject().message.filter(|link| self.reachable.contains(link.to))?.to;
        if let EventKind::Drop { why: DropReason::Size, .. } = last.kind {
            let claim = Claim::MessagesTooLarge { to, count, since };
            return Some(Fact::new(last, claim).citing(self.trace.cause(last)));
        }
        let fields = SentMessage::of(last)?.fields;
        let node = node_of(last)?;
        let applied = self.trace.applied(node, self.window.end);
        // A follower also rejects reordered appends, which is harmless if its log keeps growing.
        let last_index = |seq| self.trace.last_entry(node, seq).map(|(entry, _)| entry.index);
        let has_grown = last_index(self.window.start)
            .zip(last_index(self.window.end))
            .is_some_and(|(start, end)| end > start);
        let is_stuck = !has_grown && applied.is_none_or(|(_, event)| self.is_before_window(event));
        let claim = match fields.kind {
            MessageKind::Snapshot => Claim::SnapshotLoop { to, count, since },
            MessageKind::AppendResponse if fields.reject == Some(true) && is_stuck => {
                if let Some(fact) = self.not_backing_off(last, count) {
                    return Some(fact);
                }
                Claim::RejectionLoop { leader: to, count, since }
            }
            _ => return None,
        };
        let (request, outcome) =
            (rules::triggering_message(self.trace, last), self.trace.transit(last).last());
        Some(Fact::new(last, claim).citing(request).citing(outcome))
    }

    /// Returns a fact that blames the leader for a rejection loop, if the last `rejection` was
    /// correct and the leader has not fallen back on a snapshot.
    fn not_backing_off(&self, rejection: &Event, count: usize) -> Option<Fact> {
        let trace = self.trace;
        let append = SentMessage::of(rules::answered_request(trace, rejection)?)?;
        let (to, index) = (append.to, append.fields.index?);
        let (last, ended) = trace.last_entry(to, rejection.seq)?;
        let own = trace.entry(to, index, rejection.seq);
        let conflicts =
            own.zip(append.fields.log_term).is_some_and(|((own, _), term)| own.term != term);
        let has_sent_snapshot = trace
            .sent(append.from, self.window.clone())
            .any(|message| (message.to, message.fields.kind) == (to, MessageKind::Snapshot));
        let claim = Claim::NotBackingOff { to, index, count, since: self.since };
        ((index > last.index || conflicts) && !has_sent_snapshot)
            .then(|| Fact::new(append.sent, claim).citing([ended, rejection]))
    }

    /// Returns a fact if a group of repeating events consists of vote requests from a candidate
    /// with an outdated log, or of refusals that the candidate's log doesn't explain.
    fn failed_election(&self, events: &[&Event]) -> Option<Fact> {
        use MessageKind::{PreVote, PreVoteResponse, Vote, VoteResponse};
        let (last, count) = (SentMessage::of(events.last()?)?, events.len());
        let log = |node| {
            self.trace
                .last_entry(node, self.window.end)
                .filter(|(_, event)| self.is_before_window(event))
        };
        let logs = log(last.from).zip(log(last.to)).map(|((own, _), (theirs, _))| (own, theirs));
        let (peer, candidate) = (last.to, last.to);
        let end = |node| Some(self.trace.last_entry(node, last.sent.seq)?.0);
        let is_outdated = || Some(end(candidate)? < end(last.from)?);
        let has_voted_for_rival = || {
            let request = SentMessage::of(rules::triggering_message(self.trace, last.sent)?)?;
            let vote = self.trace.history(last.from, Topic::Vote, 0..last.sent.seq).next_back()?;
            let RaftEvent::Vote { term, candidate: chosen } = raft(vote)? else { return None };
            Some(term >= request.fields.term? && chosen != candidate && chosen != last.from)
        };
        let claim = match (last.fields.kind, logs) {
            (VoteResponse | PreVoteResponse, _) if has_voted_for_rival() == Some(true) => {
                return None;
            }
            (Vote | PreVote, Some((own, theirs)))
                if own < theirs && self.reachable.contains(peer) =>
            {
                Claim::OutdatedCandidate { peer, count, own, theirs }
            }
            (VoteResponse | PreVoteResponse, _) if last.fields.reject == Some(true) => match logs {
                Some((own, theirs)) if own <= theirs => {
                    Claim::RefusedUpToDate { candidate, count, own, theirs }
                }
                Some(_) => return None,
                None if is_outdated() == Some(true) => return None,
                None => Claim::Refused { candidate, count },
            },
            _ => return None,
        };
        let ends = [last.from, last.to].into_iter().filter_map(log).map(|(_, event)| event);
        Some(
            Fact::new(last.sent, claim)
                .citing(ends)
                .citing(rules::triggering_message(self.trace, last.sent)),
        )
    }

    /// Returns a fact if `node` is a voter and no node at all sent a message during the window.
    fn silent(&self, node: NodeId) -> Option<Fact> {
        let trace = self.trace;
        let (used, configured) = trace.configuration(node, self.window.end)?;
        let is_quiet = |node| trace.sent(node, self.window.clone()).next().is_none();
        (used.voters.contains(node)
            && self.is_before_window(configured)
            && trace.nodes.iter().all(is_quiet))
        .then(|| Fact::new(configured, Claim::Silent { since: self.since }))
    }

    /// Returns a fact if a node that campaigns repeatedly received a quorum of votes but didn't
    /// become leader, or a quorum of pre-votes but didn't request votes.
    fn ignored_quorum(&self, events: &[&Event]) -> Option<Fact> {
        use MessageKind::{PreVote, PreVoteResponse, Vote, VoteResponse};
        let (trace, end) = (self.trace, self.window.end);
        // The responses to the last request may still be in flight, so examine the first.
        let request = SentMessage::of(events.first()?)?;
        let (node, term) = (request.from, request.fields.term?);
        let is_pre_vote = request.fields.kind == PreVote;
        if !is_pre_vote && request.fields.kind != Vote {
            return None;
        }
        let (configuration, configured) =
            trace.configuration(node, end).filter(|(_, event)| event.seq < request.sent.seq)?;
        // A vote no longer counts once the candidate has started another campaign.
        let next = trace
            .sent(node, request.sent.seq..end)
            .find(|later| !is_pre_vote && is_vote_request(later) && later.fields.term > Some(term));
        let campaign = request.sent.seq..next.map_or(end, |next| next.sent.seq);
        let grants = trace.received(node, campaign).filter(|(grant, _)| {
            grant.accepts(if is_pre_vote { PreVoteResponse } else { VoteResponse })
                && grant.fields.term == Some(term)
        });
        let grants: Vec<_> = grants.collect();
        let votes = node_set(grants.iter().map(|(grant, _)| grant.from).chain([node]));
        let mut roles = trace.history(node, Topic::Role, 0..end);
        let (has_proceeded, claim) = if is_pre_vote {
            let mut sent = trace.sent(node, 0..end);
            let has_requested =
                sent.any(|later| later.fields.kind == Vote && later.fields.term >= Some(term));
            (has_requested, Claim::IgnoredPreVotes { term, votes, configuration })
        } else {
            let is_elected = |event| matches!(raft(event), Some(RaftEvent::Role { role: Role::Leader, term: led, .. }) if led >= term);
            (
                roles.any(is_elected) || !trace.reports(Topic::Role),
                Claim::IgnoredVotes { term, votes, configuration },
            )
        };
        let (_, delivery) =
            *grants.last().filter(|_| !has_proceeded && configuration.has_quorum(votes))?;
        let changes = trace.history(node, Topic::Role, request.sent.seq..end).take(1);
        // The node may have abandoned its campaign before the votes arrived.
        let abandoned = trace.role(node, delivery.seq).filter(|(role, _)| *role == Role::Follower);
        let step = abandoned.map_or(delivery, |(_, event)| event);
        let voted = trace.current(node, Topic::Vote, request.sent.seq).next_back();
        let fact = Fact::new(step, claim).citing([configured, request.sent, delivery]);
        let fact = fact.citing(changes).citing(voted.filter(|_| !is_pre_vote));
        Some(fact.citing(grants.iter().map(|(grant, _)| grant.sent)))
    }

    /// Returns a fact if none of the nodes with the most up-to-date log requested votes during the
    /// stall.
    fn never_campaigned(&self) -> Option<Fact> {
        use MessageKind::{Other, PreVote, Vote};
        let (trace, end) = (self.trace, self.window.end);
        let logs = self.reachable.iter().map(|node| trace.last_entry(node, end));
        let logs = logs.collect::<Option<Vec<_>>>().filter(|_| trace.labels(Vote))?;
        let is_voter = |node| Some(trace.configuration(node, end)?.0.voters.contains(node));
        let (last, ended) =
            *logs.iter().max_by_key(|(last, event)| (*last, node_of(event).and_then(is_voter)))?;
        let best =
            logs.iter().filter(|(other, _)| *other == last).filter_map(|(_, event)| node_of(event));
        let mut sent = best.flat_map(|node| trace.sent(node, self.window.clone()));
        let is_passive = !sent.any(|message| [Vote, PreVote, Other].contains(&message.fields.kind));
        let is_learner = |node| {
            trace.configuration(node, end).is_some_and(|(used, _)| used.learners.contains(node))
        };
        let node = node_of(ended).filter(|node| is_passive && !is_learner(*node))?;
        let role = trace.role(node, end).map(|(_, event)| event);
        let configured = trace.configuration(node, end).map(|(_, event)| event);
        let claim = Claim::NeverCampaigned { last, since: self.since };
        Some(Fact::new(role.unwrap_or(ended), claim).citing([ended]).citing(configured))
    }

    /// Returns facts if the leader has not committed an entry that a quorum stores, completed a
    /// leadership transfer, or left a joint configuration.
    fn stuck_leader(&self, leader: NodeId, term: u64) -> Vec<Fact> {
        let (trace, end) = (self.trace, self.window.end);
        let configuration = trace.configuration(leader, end);
        let not_committing = || {
            let (commit, committed) =
                trace.commit(leader, end).filter(|(_, event)| self.is_before_window(event))?;
            let (index, (configuration, configured)) =
                (trace.last_entry(leader, self.window.start)?.0.index, configuration?);
            let (copies, acks) = rules::copies(trace, leader, (term, index), end)?;
            let is_known = acks
                .iter()
                .copied()
                .filter_map(SentMessage::of)
                .all(|ack| ack.fields.index.is_some() && ack.fields.reject.is_some());
            let claim = Claim::NotCommitting { index, commit, copies, configuration };
            (is_known && commit < index && configuration.has_quorum(copies))
                .then(|| Fact::new(committed, claim).citing(acks).citing([configured]))
        };
        let joint = configuration
            .filter(|(used, event)| !used.outgoing.is_empty() && self.is_before_window(event));
        let joint = joint.map(|(used, event)| {
            let applied = trace.applied(leader, end).map(|(_, event)| event);
            let elected = trace.leads(leader, end).map(|(_, elected)| elected);
            let step = elected.filter(|elected| elected.seq > event.seq).unwrap_or(event);
            Fact::new(step, Claim::StayedJoint { index: used.index })
                .citing([event])
                .citing(applied)
        });
        let transfer =
            rules::transfer(trace, leader, end).filter(|(_, event)| self.is_before_window(event));
        let transfer = transfer.map(|(to, event)| Fact::new(event, Claim::StayedLeader { to }));
        [not_committing(), transfer, joint].into_iter().flatten().collect()
    }

    /// Returns a fact if the leader sent neither entries nor a snapshot to a lagging node during
    /// the window.
    fn not_replicating(&self, leader: NodeId, to: NodeId) -> Option<Fact> {
        let (trace, end) = (self.trace, self.window.end);
        let (theirs, ended) =
            trace.last_entry(to, end).filter(|(_, event)| self.is_before_window(event))?;
        trace.last_entry(leader, self.window.start).filter(|(own, _)| *own > theirs)?;
        let (own, appended) = trace.last_entry(leader, end)?;
        let previous = trace
            .sent(leader, 0..end)
            .rfind(|message| message.to == to && message.may_carry_entries());
        let claim = Claim::NotReplicating { to, own, theirs, since: self.since };
        let step = previous.map_or(appended, |message| message.sent);
        let reply =
            trace.sent(to, 0..end).rfind(|reply| reply.to == leader).map(|reply| reply.sent);
        previous.is_none_or(|message| self.is_before_window(message.sent)).then(|| {
            Fact::new(step, claim).citing([ended]).citing(trace.transit(step).last()).citing(reply)
        })
    }

    /// Returns a fact if a node has an entry that the leader committed before the window, but has
    /// not committed it. The fact says whether the leader's commit index ever reached the node.
    fn commit_not_learned(&self, leader: NodeId, node: NodeId) -> Option<Fact> {
        let (trace, end) = (self.trace, self.window.end);
        let (commit, reported) =
            trace.commit(node, end).filter(|(_, event)| self.is_before_window(event))?;
        let (index, committed) =
            trace.commit(leader, self.window.start).filter(|(index, _)| *index > commit)?;
        let (next, appended) = trace.entry(node, commit.saturating_add(1), end)?;
        trace.entry(leader, next.index, end).filter(|(entry, _)| *entry == next)?;
        let start = trace.start(node, end)?.seq;
        let received =
            trace.received(node, start..end).filter(|(message, _)| message.from == leader);
        let (newest, delivery) = received.max_by_key(|(message, _)| message.fields.commit)?;
        let leader_commit = newest.fields.commit?;
        if leader_commit > commit {
            // A node is right to ignore the commit index in an append that doesn't match its log.
            let fields = newest.fields;
            let previous = fields.index.filter(|_| fields.kind == MessageKind::Append);
            let is_acceptable = previous.filter(|index| *index > commit).is_none_or(|index| {
                let entry = trace.entry(node, index, delivery.seq);
                entry
                    .is_some_and(|(entry, _)| fields.log_term.is_none_or(|term| term == entry.term))
            });
            let claim = Claim::CommitIgnored { from: leader, index: leader_commit, commit };
            let fact = Fact::new(delivery, claim).citing([reported, appended, newest.sent]);
            return is_acceptable.then_some(fact);
        }
        let mut sent = trace.sent(leader, committed.seq..end);
        let lost = sent.rfind(|message| message.to == node && message.fields.commit > Some(commit));
        let lost =
            lost.into_iter().flat_map(|message| trace.transit(message.sent).chain([message.sent]));
        let claim = Claim::CommitNotDelivered { to: node, index, commit };
        Some(Fact::new(committed, claim).citing([newest.sent]).citing(lost))
    }

    /// Returns a fact if a node applied nothing during the window, although it had committed
    /// entries that it had not applied.
    fn not_applying(&self, node: NodeId) -> Option<Fact> {
        let (applied, event) = self
            .trace
            .applied(node, self.window.end)
            .filter(|(_, event)| self.is_before_window(event))?;
        let (commit, committed) = self.trace.commit(node, self.window.start)?;
        (applied < commit)
            .then(|| Fact::new(committed, Claim::NotApplying { commit, applied }).citing([event]))
    }
}
