//! An independent check that every fact in an explanation is true.
//!
//! The explanation engine searches backward through an index of the trace. This module shares no
//! code with it: it replays the trace forward into a model of each node, and tests the wording of
//! each claim against that model and the raw events.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::discriminant;
use std::path::Path;

use squall_history::{OpId, Outcome};
use squall_report::why::{
    Claim, DisplayTime, EntryPosition, ExplainTarget, Explanation, Fact, NodeView,
    ReportedConfiguration, explain_failure,
};
use squall_system::{
    AdminRequest, ConfChange, EffectKind, EntryKind, MessageKind, MessageSummary, NodeId, NodeSet,
    RaftEvent, RaftEventKind, ReadPath, Role,
};
use squall_trace::{CrashKind, DropReason, Event, EventKind, Phase};

/// Reads a trace file and calls [`verify_violations`].
///
/// # Errors
///
/// Fails if the file can't be read or a fact is false.
#[expect(clippy::disallowed_types, reason = "the trace is a real file")]
pub fn verify_trace(path: &Path) -> Result<Vec<Explanation>, String> {
    let file = std::fs::File::open(path).map_err(|error| error.to_string())?;
    let mut events = Vec::new();
    for line in squall_trace::open_trace(file).map_err(|error| error.to_string())? {
        events.extend(line.map_err(|error| error.to_string())?.event);
    }
    verify_violations(&events)
}

/// Explains every violation in a run, earliest first, and verifies each fact.
///
/// # Errors
///
/// Returns the first fact that is false.
pub fn verify_violations(events: &[Event]) -> Result<Vec<Explanation>, String> {
    let mut violations: Vec<_> =
        events.iter().filter_map(|event| Some((event, event.kind.violation()?))).collect();
    violations.sort_by_key(|(_, violation)| violation.core.last().copied());
    let mut explanations = Vec::new();
    for (event, violation) in violations {
        let explanation = explain_failure(events, &ExplainTarget::Event(event.seq))?;
        let end = events[..event.seq as usize].partition_point(|event| event.at <= violation.at);
        if let Some(fact) = explanation.facts().find(|fact| !fact_holds(events, end as u64, fact)) {
            return Err(format!("{}: false fact \"{fact}\": {fact:?}", violation.signature()));
        }
        explanations.push(explanation);
    }
    Ok(explanations)
}

/// Returns `true` if the complete trace `events` proves `fact`. Claims about a stalled cluster are
/// evaluated just before the event with sequence number `end`.
#[must_use]
pub fn fact_holds(events: &[Event], end: u64, fact: &Fact) -> bool {
    let Some(step) = events.get(fact.step as usize) else { return false };
    let is_state = matches!(fact.claim, Claim::State { .. });
    let is_cited = is_state || fact.evidence.contains(&fact.step);
    let actor = match step.kind {
        EventKind::Return { node, .. } if fact.node.is_some() => Some(node),
        _ => step.kind.subject().node,
    };
    let check = Check { events, end, step, node: fact.node.unwrap_or(0), fact };
    let families = [
        Check::context,
        Check::election,
        Check::replication,
        Check::log,
        Check::snapshot,
        Check::divergence,
        Check::storage,
        Check::unsynced,
        Check::operation,
        Check::membership,
        Check::read,
        Check::lease,
        Check::read_index,
        Check::stalled_exchange,
        Check::stalled_protocol,
        Check::stalled_node,
        Check::omission,
    ];
    is_cited
        && (is_state || actor == fact.node)
        && fact.evidence.last().is_some_and(|last| *last < events.len() as u64)
        && families.iter().any(|family| family(&check) == Some(true))
}

/// The state that a node has reported since it last started.
#[derive(Clone, Debug, Default)]
struct Node {
    is_up: bool,
    role: Option<Role>,
    term: Option<u64>,
    /// Whether the node's last message carried a higher term than `term`, the last one that it
    /// reported.
    is_term_outdated: bool,
    /// The term and digest of each entry. The entry before the log's start has no digest.
    log: BTreeMap<u64, (u64, Option<u64>)>,
    commit: Option<u64>,
    applied: Option<u64>,
    configuration: Option<ReportedConfiguration>,
    /// The highest log index whose current entry the node has reported as persisted.
    persisted: u64,
}

impl Node {
    fn observe(&mut self, event: RaftEvent) {
        match event {
            RaftEvent::Recovered {
                term, commit, first_index, base_term, snapshot_index, ..
            } => {
                (self.term, self.commit) = (term, Some(commit));
                self.applied = Some(snapshot_index);
                self.log = BTreeMap::from([(first_index.saturating_sub(1), (base_term, None))]);
            }
            RaftEvent::Role { role, term, .. } => {
                (self.role, self.term, self.is_term_outdated) = (Some(role), Some(term), false)
            }
            RaftEvent::Append { index, term, digest, .. } => {
                self.observe(RaftEvent::Truncate { from: index });
                self.log.insert(index, (term, Some(digest)));
            }
            RaftEvent::Truncate { from } => {
                self.log.split_off(&from);
                self.persisted = self.persisted.min(from.saturating_sub(1));
            }
            RaftEvent::Persisted { last_index, .. } => {
                self.persisted = self.persisted.max(last_index)
            }
            RaftEvent::Commit { index } => self.commit = Some(index),
            RaftEvent::Apply { index, .. } => self.applied = Some(index),
            RaftEvent::SnapshotInstalled { index, term, .. } => {
                self.log = term.map(|term| (index, (term, None))).into_iter().collect();
                (self.commit, self.applied) = (Some(index), Some(index));
            }
            RaftEvent::Conf { index, voters, outgoing, learners } => {
                self.configuration =
                    Some(ReportedConfiguration { index, voters, outgoing, learners });
            }
            _ => {}
        }
    }

    fn last(&self) -> Option<EntryPosition> {
        self.log
            .last_key_value()
            .map(|(index, (term, _))| EntryPosition { term: *term, index: *index })
    }

    fn has(&self, entry: EntryPosition) -> bool {
        self.log.get(&entry.index).is_some_and(|(term, _)| *term == entry.term)
    }

    fn is_leader(&self) -> bool {
        self.role == Some(Role::Leader)
    }
}

/// A message, as of the event that sent or delivered it.
#[derive(Clone, Copy, Debug)]
struct Message {
    from: NodeId,
    to: NodeId,
    fields: MessageSummary,
    /// The sequence number of the event that sent the message.
    sent: u64,
    at: u64,
}

impl Message {
    fn is(&self, kind: MessageKind, reject: bool) -> bool {
        self.fields.kind == kind && self.fields.reject == Some(reject)
    }

    fn is_vote_request(&self) -> bool {
        [MessageKind::Vote, MessageKind::PreVote].contains(&self.fields.kind)
    }

    fn end(&self) -> Option<u64> {
        Some(self.fields.index? + u64::from(self.fields.entries?))
    }
}

fn raft(event: &Event) -> Option<(NodeId, RaftEvent)> {
    if let EventKind::Raft { node, raft_event } = event.kind {
        Some((node, raft_event))
    } else {
        None
    }
}

/// Returns the index, digest and node of the state that `event` reports.
fn state(event: &Event) -> Option<(u64, u64, NodeId)> {
    let (node, raft_event) = raft(event)?;
    let (index, digest) = match raft_event {
        RaftEvent::Apply { index, digest, .. }
        | RaftEvent::SnapshotTaken { index, digest, .. }
        | RaftEvent::SnapshotInstalled { index, digest, .. }
        | RaftEvent::Recovered { snapshot_index: index, snapshot_digest: digest, .. } => {
            (index, digest)
        }
        _ => return None,
    };
    Some((index, digest.filter(|_| index > 0)?, node))
}

fn is_quorum(configuration: ReportedConfiguration, nodes: NodeSet) -> bool {
    let is_majority = |of: NodeSet| of.is_empty() || 2 * of.intersection(nodes).len() > of.len();
    is_majority(configuration.voters) && is_majority(configuration.outgoing)
}

/// The context for verifying one fact against a trace.
///
/// Each method handles one group of related claims. It returns `Some(true)` only if the claim
/// belongs to that group and is true.
struct Check<'a> {
    events: &'a [Event],
    end: u64,
    step: &'a Event,
    node: NodeId,
    fact: &'a Fact,
}

impl<'a> Check<'a> {
    fn before(&self, seq: u64) -> std::slice::Iter<'a, Event> {
        self.events[..seq as usize].iter()
    }

    fn evidence(&self) -> impl Iterator<Item = &'a Event> {
        self.fact.evidence.iter().map(|seq| &self.events[*seq as usize])
    }

    fn model(&self, node: NodeId, before: u64) -> Node {
        let mut model = Node::default();
        for event in self.before(before) {
            match event.kind {
                EventKind::Raft { node: at, raft_event } if at == node => model.observe(raft_event),
                EventKind::Start { node: at, .. } if at == node => {
                    model = Node { is_up: true, ..Node::default() };
                }
                EventKind::Send { message, .. } if message.from == node => {
                    let fields = self.message(event).expect("the event is a send").fields;
                    let is_own = !matches!(
                        fields.kind,
                        MessageKind::PreVote | MessageKind::PreVoteResponse | MessageKind::Other
                    );
                    model.is_term_outdated = is_own && fields.term > model.term;
                }
                ref kind if kind.terminates_node() && kind.subject().node == Some(node) => {
                    model.is_up = false
                }
                _ => {}
            }
        }
        model
    }

    /// Returns the state of the node that the fact is about, just before the event that the fact
    /// refers to.
    fn own(&self) -> Node {
        self.model(self.node, self.step.seq)
    }

    /// Returns `true` if the system reports events called `name`.
    fn reports(&self, name: &str) -> bool {
        self.events.iter().any(|event| event.kind.name() == name)
    }

    fn notes(&self, before: u64) -> impl DoubleEndedIterator<Item = RaftEvent> {
        self.before(before)
            .filter_map(raft)
            .filter(|(at, _)| *at == self.node)
            .map(|(_, raft_event)| raft_event)
    }

    fn message(&self, event: &Event) -> Option<Message> {
        let sent = if event.kind.name() == "msg.send" {
            event
        } else {
            self.events.get(event.cause as usize)?
        };
        let EventKind::Send { message, summary, .. } = &sent.kind else { return None };
        Some(Message {
            from: message.from,
            to: message.to,
            fields: *summary,
            sent: sent.seq,
            at: event.at,
        })
    }

    fn sent(&self, from: NodeId, before: u64) -> impl Iterator<Item = Message> {
        let sends =
            self.before(before).filter(|event| matches!(event.kind, EventKind::Send { .. }));
        sends.filter_map(|event| self.message(event)).filter(move |message| message.from == from)
    }

    fn received(&self, to: NodeId, before: u64) -> impl Iterator<Item = Message> {
        let deliveries =
            self.before(before).filter(|event| matches!(event.kind, EventKind::Receive { .. }));
        deliveries.filter_map(|event| self.message(event)).filter(move |message| message.to == to)
    }

    /// Returns the peers that have acknowledged `index`, in the current term, to the node that the
    /// fact is about.
    fn acks(&self, index: u64, before: u64) -> NodeSet {
        let term = self.model(self.node, before).term;
        let acks = self.received(self.node, before).filter(|Message { fields, .. }| {
            let covers = match fields.kind {
                MessageKind::AppendResponse => fields.index.is_none_or(|acked| acked >= index),
                kind => kind == MessageKind::HeartbeatResponse && fields.index >= Some(index),
            };
            covers && fields.reject != Some(true) && (fields.term == term || fields.term.is_none())
        });
        acks.map(|ack| ack.from).collect()
    }

    /// Returns the peers whose votes in `term` may have reached the node that the fact is about, by
    /// the time of the fact's event.
    fn votes(&self, term: u64) -> NodeSet {
        let grants =
            self.received(self.node, self.step.seq).filter(|Message { fields, .. }| {
                fields.kind == MessageKind::VoteResponse
                    && fields.reject != Some(true)
                    && fields.term.unwrap_or(term) == term
            });
        grants.map(|vote| vote.from).collect()
    }

    fn context(&self) -> Option<bool> {
        Some(match self.fact.claim {
            Claim::Happened {} => true,
            Claim::FirstSign {} => {
                let mut violations = self.events.iter().filter_map(|event| event.kind.violation());
                violations.any(|violation| violation.core.contains(&self.step.seq))
            }
            Claim::Repeated { count, since: DisplayTime(since) } => {
                let key = |event: &Event| {
                    let subject = event.kind.subject();
                    let link = subject.message.map(|message| (message.from, message.to));
                    (
                        event.kind.name(),
                        subject.node,
                        link,
                        event.kind.message_label().map(str::to_owned),
                    )
                };
                let recent =
                    self.before(self.step.seq + 1).rev().take_while(|event| event.at >= since);
                let same = recent
                    .filter(|event| discriminant(&event.kind) == discriminant(&self.step.kind));
                same.filter(|event| key(event) == key(self.step)).count() >= count
            }
            Claim::State {
                state: NodeView { is_up, role, term, last, commit, applied, configuration },
            } => {
                let model = self.model(self.node, self.step.seq + 1);
                let matches = |shown: Option<u64>, actual, name| {
                    shown.is_none() || shown == actual && self.reports(name)
                };
                is_up == model.is_up
                    && role.is_none_or(|role| Some(role) == model.role)
                    && configuration.is_none_or(|used| Some(used) == model.configuration)
                    && matches(term, model.term.filter(|_| !model.is_term_outdated), "raft.role")
                    && matches(commit, model.commit, "raft.commit")
                    && matches(applied, model.applied, "raft.apply")
                    && (last.is_none() || last == model.last() && self.reports("raft.append"))
            }
            _ => false,
        })
    }

    fn election(&self) -> Option<bool> {
        let (node, seq, step) = (self.node, self.step.seq, self.message(self.step));
        Some(match self.fact.claim {
            Claim::VotedTwice { term, first, second } => {
                let grants = self.sent(node, seq + 1).filter(|vote| {
                    vote.is(MessageKind::VoteResponse, false) && vote.fields.term == Some(term)
                });
                let candidates: NodeSet = grants.map(|vote| vote.to).collect();
                first != second && candidates.contains(first) && candidates.contains(second)
            }
            Claim::VotedForRival { term, rival } => {
                step?.is(MessageKind::VoteResponse, false)
                    && (step?.to, step?.fields.term) == (rival, Some(term))
                    && self.notes(seq).any(|own| own == RaftEvent::Vote { term, candidate: node })
            }
            Claim::VotedAndWon { term, rival } => {
                let is_elected = |own| matches!(own, RaftEvent::Role { role: Role::Leader, term: led, .. } if led == term);
                step?.is(MessageKind::VoteResponse, false)
                    && (step?.to, step?.fields.term) == (rival, Some(term))
                    && self.notes(self.events.len() as u64).any(is_elected)
            }
            Claim::VotedForOutdatedLog { candidate, own, theirs } => {
                let request = self.received(node, seq).find(|request| {
                    (request.from, request.fields.kind) == (candidate, MessageKind::Vote)
                        && Some(request.fields.term) == step.map(|vote| vote.fields.term)
                })?;
                step?.is(MessageKind::VoteResponse, false)
                    && step?.to == candidate
                    && (self.own().last()?, self.model(candidate, request.sent).last()?)
                        == (own, theirs)
                    && (own.term, own.index) > (theirs.term, theirs.index)
            }
            Claim::VoteNotPersisted { term } => {
                let is_request = step?.fields.kind == MessageKind::Vote;
                let candidate = if is_request { node } else { step?.to };
                (is_request || step?.is(MessageKind::VoteResponse, false))
                    && step?.fields.term == Some(term)
                    && self.reports("raft.persisted")
                    && !self.notes(seq).any(|raft_event| {
                        matches!(raft_event, RaftEvent::Persisted { term: saved, vote, .. }
                            if (saved, vote) == (term, candidate))
                    })
            }
            Claim::ElectedWithoutQuorum { term, votes, configuration } => {
                let after = self.model(node, seq + 1);
                (after.is_leader(), after.term, after.configuration)
                    == (true, Some(term), Some(configuration))
                    && votes == self.votes(term).iter().chain([node]).collect()
                    && !is_quorum(configuration, votes)
            }
            Claim::ElectedWithoutVotes { term } => {
                let after = self.model(node, seq + 1);
                (after.is_leader(), after.term) == (true, Some(term)) && self.votes(term).is_empty()
            }
            Claim::VoteCleared { term } => {
                let vote = |raft_event| match raft_event {
                    RaftEvent::Persisted { term: saved, vote, .. } if saved == term => Some(vote),
                    _ => None,
                };
                vote(raft(self.step)?.1)? == 0
                    && self.notes(seq).any(|earlier| vote(earlier) > Some(0))
            }
            Claim::OlderConfiguration { index, earlier } => {
                let start = self.evidence().find(|event| event.kind.name() == "node.start")?;
                let used = |raft_event| matches!(raft_event, RaftEvent::Conf { index, .. } if index == earlier);
                index < earlier
                    && start.seq < seq
                    && self.model(node, seq + 1).configuration?.index == index
                    && self.notes(start.seq).any(used)
            }
            _ => false,
        })
    }

    fn replication(&self) -> Option<bool> {
        let (node, seq, step) = (self.node, self.step.seq, self.message(self.step));
        let input = || self.message(self.events.get(self.step.cause as usize)?);
        let appends = |input: Message| match raft(self.step)? {
            (_, RaftEvent::Append { index, .. }) => {
                Some(input.fields.index? < index && index <= input.end()?)
            }
            _ => None,
        };
        let acks = |to, index| {
            step.is_some_and(|ack| {
                ack.is(MessageKind::AppendResponse, false)
                    && (ack.to, ack.fields.index) == (to, Some(index))
            })
        };
        Some(match self.fact.claim {
            Claim::SentInOldTerm { to, message_term, term } => {
                (step?.to, step?.fields.term, self.own().term)
                    == (to, Some(message_term), Some(term))
                    && message_term < term
                    && step?.fields.entries? > 0
            }
            Claim::SentBeyondLog { to, end, last } => {
                (step?.to, step?.end()?, self.own().last()?.index) == (to, end, last) && end > last
            }
            Claim::AcceptedOldTerm { from, message_term, term } => {
                let earlier = self.model(node, self.step.cause).term?;
                (input()?.from, input()?.fields.term?, earlier) == (from, message_term, term)
                    && message_term < term
                    && appends(input()?)?
            }
            Claim::AcceptedMismatch { from, expected, own } => {
                let Message { from: sender, fields, .. } = input()?;
                (sender, fields.index?, fields.log_term?) == (from, expected.index, expected.term)
                    && (own.index == expected.index && own != expected)
                    && self.own().has(own)
                    && appends(input()?)?
            }
            Claim::AcceptedCorrupted { from } => {
                let id = self.step.kind.subject().message;
                let outcomes = self.before(seq).filter(|event| event.kind.subject().message == id);
                self.step.kind.name() == "msg.recv"
                    && step?.from == from
                    && outcomes.map(|event| event.kind.name()).eq(["msg.send", "msg.corrupt"])
            }
            Claim::AckNotPersisted { to, index } => {
                acks(to, index) && self.reports("raft.persisted") && self.own().persisted < index
            }
            Claim::AckBeyondLog { to, index, last } => {
                acks(to, index) && self.own().last()?.index == last && last < index
            }
            Claim::AckMismatch { to, own, theirs } => {
                acks(to, own.index)
                    && (own.index == theirs.index && own != theirs)
                    && self.own().has(own)
                    && self.model(to, seq).has(theirs)
            }
            Claim::CommittedWithoutQuorum { index, copies, configuration } => {
                let (own, mut known) = (self.own(), self.acks(index, seq));
                if own.persisted >= index || copies.contains(node) {
                    known.insert(node);
                }
                raft(self.step)?.1 == RaftEvent::Commit { index }
                    && (own.is_leader(), own.configuration) == (true, Some(configuration))
                    && known == copies
                    && !is_quorum(configuration, copies)
            }
            _ => false,
        })
    }

    fn log(&self) -> Option<bool> {
        let (node, seq) = (self.node, self.step.seq);
        let commits = |index| Some(raft(self.step)?.1 == RaftEvent::Commit { index });
        Some(match self.fact.claim {
            Claim::SentWrongTerm { to, claimed, own } => {
                let Message { to: receiver, fields, .. } = self.message(self.step)?;
                (receiver, fields.index?, fields.log_term?) == (to, claimed.index, claimed.term)
                    && (own.index == claimed.index && own != claimed)
                    && self.own().has(own)
            }
            Claim::DiscardedAcknowledged { to, index, term, last } => {
                let (own, after) = (self.own(), self.model(node, self.fact.evidence.last()? + 1));
                let remaining = after.last().map_or(last, |entry| entry.index);
                self.sent(node, seq).any(|ack| {
                    ack.is(MessageKind::AppendResponse, false)
                        && (ack.to, ack.fields.index, ack.fields.term)
                            == (to, Some(index), Some(term))
                }) && (own.term?, remaining) == (term, last)
                    && !after.log.contains_key(&index)
                    && (last < index && index <= own.last()?.index)
            }
            Claim::CompactedBeyondSnapshot { index, snapshot } => {
                let mut newest = 0;
                for raft_event in self.notes(seq) {
                    match raft_event {
                        RaftEvent::Recovered { snapshot_index, .. } => newest = snapshot_index,
                        RaftEvent::SnapshotTaken { index, .. }
                        | RaftEvent::SnapshotInstalled { index, .. } => newest = newest.max(index),
                        _ => {}
                    }
                }
                raft(self.step)?.1 == RaftEvent::Compact { first_index: index + 1 }
                    && (newest == snapshot && snapshot < index)
            }
            Claim::InstalledOldSnapshot { index, applied } => {
                matches!(raft(self.step)?.1, RaftEvent::SnapshotInstalled { index: at, .. } if at == index)
                    && (self.own().applied? == applied && index < applied)
            }
            Claim::CommittedEarlierTerm { entry, term } => {
                let own = self.own();
                commits(entry.index)?
                    && (own.is_leader() && own.term? == term && own.has(entry))
                    && (entry.term < term && own.commit? < entry.index)
            }
            Claim::CommittedMismatch { from, own, theirs } => {
                let message = self.received(node, seq).filter(|message| {
                    message.from == from && message.fields.commit >= Some(own.index)
                });
                commits(own.index)?
                    && (own.index == theirs.index && own != theirs)
                    && self.own().has(own)
                    && self.model(from, message.last()?.sent).has(theirs)
            }
            Claim::LostVote { term } => {
                let saved = self.notes(seq).rev().find_map(|raft_event| match raft_event {
                    RaftEvent::Persisted { term, vote, .. } => Some((term, vote)),
                    _ => None,
                });
                (saved?.0 == term && saved?.1 != 0)
                    && matches!(raft(self.step)?.1, RaftEvent::Recovered { term: at, vote: 0, .. } if at == Some(term))
            }
            _ => false,
        })
    }

    fn divergence(&self) -> Option<bool> {
        let reports = || self.events.iter().filter_map(state);
        // Checks that `index` is the first conflict, and that `others` reported another state.
        let first_conflict = |index, others: NodeSet| {
            let (_, own, _) = state(self.step).filter(|(at, ..)| *at == index)?;
            let mut groups: BTreeMap<(u64, u64), NodeSet> = BTreeMap::new();
            for (index, digest, node) in reports().filter(|report| report.0 <= index) {
                groups.entry((index, digest)).or_default().insert(node);
            }
            let lower: Vec<u64> = groups.keys().map(|key| key.0).filter(|at| *at < index).collect();
            let is_first = lower.len() == lower.iter().collect::<BTreeSet<_>>().len();
            let differ = groups.iter().any(|(key, nodes)| {
                key.0 == index && key.1 != own && nodes.difference(groups[&(index, own)]) == others
            });
            (is_first && differ).then(|| groups[&(index, own)])
        };
        Some(match self.fact.claim {
            Claim::StateDiverged { index, minority, majority } => {
                first_conflict(index, majority)? == minority && minority.len() < majority.len()
            }
            Claim::StatesTied { index, others } => {
                first_conflict(index, others)?.len() >= others.len() && !others.is_empty()
            }
            Claim::StateChanged { index } => {
                let (at, digest, node) = state(self.step)?;
                let mut earlier = self.before(self.step.seq).filter_map(state);
                at == index && earlier.any(|old| (old.0, old.2) == (index, node) && old.1 != digest)
            }
            Claim::StateOfOtherIndex { index, other } => {
                let (at, digest, _) = state(self.step)?;
                at == index
                    && other != index
                    && reports().any(|report| (report.0, report.1) == (other, digest))
            }
            Claim::ConfigurationDiverged { index, same, others } => {
                let used = |node| {
                    let notes =
                        self.events.iter().filter_map(raft).filter(move |(at, _)| *at == node);
                    notes.map(|(_, raft_event)| raft_event).filter(
                        |raft_event| matches!(raft_event, RaftEvent::Conf { index: at, .. } if *at == index),
                    )
                };
                let own = raft(self.step)?.1;
                same.iter().all(|node| used(node).any(|raft_event| raft_event == own))
                    && !others.is_empty()
                    && others.iter().all(|node| used(node).any(|raft_event| raft_event != own))
            }
            Claim::LogDiverged { index, same, others } => {
                let entries = self.evidence().filter_map(raft).filter(
                    |(_, raft_event)| matches!(raft_event, RaftEvent::Append { index: at, .. } if *at == index),
                );
                let (own, theirs): (Vec<_>, Vec<_>) =
                    entries.partition(|(node, _)| *node == self.node);
                let (own, (other, theirs)) = (own.first()?.1, *theirs.first()?);
                let had = |nodes: NodeSet, entry| {
                    nodes.iter().all(|node| {
                        self.events.iter().any(|event| raft(event) == Some((node, entry)))
                    })
                };
                let after = self.fact.evidence.last()? + 1;
                let (ours, other) =
                    (self.model(self.node, after).log, self.model(other, after).log);
                let agree = |(at, entry): (&u64, &(u64, Option<u64>))| {
                    other.get(at).is_none_or(|other| {
                        other == entry || other.1.is_none() || entry.1.is_none()
                    })
                };
                own != theirs
                    && had(same, own)
                    && had(others, theirs)
                    && ours.range(..index).all(agree)
            }
            _ => false,
        })
    }

    fn snapshot(&self) -> Option<bool> {
        let last = self.evidence().last()?;
        let restores = |event, index| match raft(event)? {
            (
                node,
                RaftEvent::SnapshotInstalled { index: at, .. }
                | RaftEvent::Recovered { snapshot_index: at, .. },
            ) => (at == index).then_some(node),
            _ => None,
        };
        let produces = |index| match raft(self.step) {
            Some((_, taken)) => Some(
                matches!(taken, RaftEvent::SnapshotTaken { index: at, digest: None, .. } if at == index),
            ),
            None => self.message(self.step).map(|sent| {
                (sent.fields.kind, sent.fields.index) == (MessageKind::Snapshot, Some(index))
            }),
        };
        let reports = || self.events.iter().filter_map(state);
        Some(match self.fact.claim {
            Claim::SnapshotOfOtherIndex { index, other, by } => {
                let digest = state(last)?.1;
                (produces(index)? && restores(last, index)? == by && other != index)
                    && reports().any(|report| (report.0, report.1) == (other, digest))
            }
            Claim::SnapshotUnverified { index, by } => {
                produces(index)? && restores(last, index)? == by
            }
            Claim::DivergedAfterSnapshot { snapshot, index } => {
                let mut later = self.events[self.step.seq as usize..].iter().filter_map(state);
                let (at, digest, _) = later.find(|report| report.2 == self.node)?;
                (restores(self.step, snapshot)?, at) == (self.node, index)
                    && reports().any(|report| report.0 == index && report.1 != digest)
            }
            _ => false,
        })
    }

    /// Checks the claims about a change that is still unsynced in the last event of the evidence.
    fn unsynced(&self) -> Option<bool> {
        let disk = |event: &'a Event| match &event.kind {
            EventKind::Disk { node, act, path, error: None, .. } if *node == self.node => {
                Some((*act, &**path))
            }
            _ => None,
        };
        let (change, stop) = (self.evidence().next()?, self.evidence().last()?);
        let (act, file) = disk(change)?;
        let since = || self.before(stop.seq).skip(change.seq as usize).filter_map(disk);
        let is_dirty = |path: &str| {
            matches!(act, EffectKind::Append | EffectKind::Write)
                && !since().any(|operation| operation == (EffectKind::Sync, path))
        };
        let is_name_dirty = |path: &str| {
            let is_parent = |dir: &str| Path::new(path).parent() == Some(Path::new(dir));
            matches!(
                stop.kind,
                EventKind::Crash { how: CrashKind::Power, .. } | EventKind::DiskContents { .. }
            ) && file == path
                && !since().any(|(act, dir)| act == EffectKind::SyncDir && is_parent(dir))
        };
        let holds = match &self.fact.claim {
            Claim::UnsyncedWrite { path } => file == path && is_dirty(path),
            Claim::RecoveredWithoutSync { path } => {
                self.step.kind.name() == "raft.recovered" && file == path && is_dirty(path)
            }
            Claim::RenamedBeforeSync { path } => {
                let mut earlier =
                    self.before(self.step.seq).skip(change.seq as usize).filter_map(disk);
                let mut later = self.before(stop.seq).skip(self.step.seq as usize).filter_map(disk);
                disk(self.step)? == (EffectKind::Rename, path)
                    && !earlier.any(|operation| operation == (EffectKind::Sync, file))
                    && !later.any(|operation| operation == (EffectKind::Sync, path))
            }
            Claim::UnsyncedName { path } => act != EffectKind::Remove && is_name_dirty(path),
            Claim::UnsyncedRemoval { path } => act == EffectKind::Remove && is_name_dirty(path),
            _ => false,
        };
        Some(holds && change.seq < self.step.seq && self.step.seq < stop.seq)
    }

    fn storage(&self) -> Option<bool> {
        let (node, seq) = (self.node, self.step.seq);
        let disk = |event: &'a Event| match &event.kind {
            EventKind::Disk { node: at, act, path, error, .. } if *at == node => {
                Some((*act, &**path, error.is_none()))
            }
            _ => None,
        };
        let first = self.evidence().next()?;
        let since = || self.before(seq).skip(first.seq as usize).filter_map(disk);
        let is_persisted = self.step.kind.name() == "raft.persisted";
        let saved = || {
            self.notes(seq).rev().find_map(|raft_event| match raft_event {
                RaftEvent::Persisted { term, last_index, .. } => Some((term, last_index)),
                _ => None,
            })
        };
        Some(match &self.fact.claim {
            Claim::PersistedAfterError { path } => {
                is_persisted && since().any(|(_, file, is_ok)| file == path && !is_ok)
            }
            Claim::PersistedWithoutWrite {} => {
                let hard_state = |event| match raft(event)? {
                    (at, RaftEvent::Persisted { term, vote, .. }) if at == node => {
                        Some((term, vote))
                    }
                    _ => None,
                };
                hard_state(first)? != hard_state(self.step)? && since().next().is_none()
            }
            Claim::LostTerm { persisted, recovered } => {
                (saved()?.0, self.model(node, seq + 1).term?) == (*persisted, *recovered)
                    && recovered < persisted
            }
            Claim::LostEntries { persisted, recovered } => {
                let later = self.events[seq as usize + 1..]
                    .iter()
                    .filter(|event| raft(event).is_some_and(|(at, _)| at == node));
                let mut later = later.skip_while(|event| event.cause == self.step.cause);
                let log = self
                    .model(node, later.next().map_or(self.events.len() as u64, |event| event.seq));
                (saved()?.1, log.last()?.index) == (*persisted, *recovered) && recovered < persisted
            }
            Claim::DiskDamaged { fault } => {
                matches!(first.kind, EventKind::DiskFault { node: at, what, .. } if (at, what.name()) == (node, *fault))
                    && first.seq < seq
            }
            Claim::FailedToRecover {} => match &self.step.kind {
                EventKind::DiskContents { found, .. } => found.refused.is_some(),
                kind => {
                    kind.terminates_node()
                        && self.sent(node, seq).all(|sent| sent.sent < self.step.cause)
                        && self.events.get(self.step.cause as usize)?.kind.name() == "node.start"
                }
            },
            Claim::FinalPowerFailure { at } => {
                (&self.step.kind, self.step.at)
                    == (&EventKind::Phase { name: Phase::DurabilityCheck }, at.0)
            }
            _ => false,
        })
    }

    /// Returns the event in which an operation succeeded, and the log index at which it took
    /// effect.
    fn success(&self, op: OpId) -> Option<(&'a Event, u64)> {
        self.events.iter().find_map(|event| match &event.kind {
            EventKind::Return { id, outcome, .. } if *id == op => match **outcome {
                Outcome::Ok { index, .. } => Some((event, index)),
                _ => None,
            },
            _ => None,
        })
    }

    fn first(&self, name: &str, op: OpId, node: Option<NodeId>) -> Option<u64> {
        let mut events = self.events.iter().filter(|event| event.kind.name() == name);
        let is_wanted = |event: &&Event| {
            (event.kind.subject().op, event.kind.subject().node) == (Some(op), node)
        };
        events.find(is_wanted).map(|event| event.seq)
    }

    fn operation(&self) -> Option<bool> {
        let (node, seq) = (self.node, self.step.seq);
        let answers = |op, index| self.success(op) == Some((self.step, index));
        let precedes = |write, written, op| {
            let (returned, index) = self.success(write)?;
            Some(index == written && returned.seq < self.first("op.invoke", op, None)?)
        };
        Some(match self.fact.claim {
            Claim::AnsweredBeforeCommit { op, index, commit } => {
                answers(op, index)
                    && self.reports("raft.commit")
                    && self.own().commit? == commit
                    && commit < index
            }
            Claim::AnsweredBeforePersist { op, index } => {
                let covers = |(_, raft_event)| matches!(raft_event, RaftEvent::Persisted { last_index, .. } if last_index >= index);
                answers(op, index)
                    && self.reports("raft.persisted")
                    && !self.before(seq).filter_map(raft).any(covers)
            }
            Claim::AnsweredImmediately { op } => {
                let attempt = self.events.get(self.step.cause as usize)?;
                self.success(op)?.0 == self.step
                    && matches!(attempt.kind, EventKind::Attempt { id, to, .. } if (id, to) == (op, node))
            }
            Claim::FailedAfterProposal { op, action } => {
                let fails = |event: &Event| match &event.kind {
                    EventKind::Return { id, outcome, .. } => {
                        *id == op && matches!(**outcome, Outcome::Failed(_))
                    }
                    _ => false,
                };
                let is_proposal = |raft_event| match raft_event {
                    RaftEvent::Proposed { request, forwarded } => {
                        OpId::from_request_id(request) == op && forwarded == (action == "forwarded")
                    }
                    _ => false,
                };
                self.notes(seq + 1).any(is_proposal) && self.events.iter().any(fails)
            }
            Claim::ProposedRepeatedly { op, count } => {
                let proposals =
                    self.events.iter().filter(|event| event.kind.name() == "raft.propose");
                let all: Vec<_> =
                    proposals.filter(|event| event.kind.subject().op == Some(op)).collect();
                all.len() == count && all.get(1..)?.contains(&self.step)
            }
            Claim::ReadMissedWrite { op, index, write, written } => {
                answers(op, index) && precedes(write, written, op)? && index < written
            }
            Claim::ReadCoveredWrite { op, index, write, written } => {
                answers(op, index) && precedes(write, written, op)? && index >= written
            }
            Claim::RestartedAfterWrite { op, write } => {
                let mut between = self.before(seq).skip(self.success(write)?.0.seq as usize);
                self.success(op)?.0 == self.step
                    && between.any(|event| matches!(event.kind, EventKind::Start { node: at, .. } if at == node))
            }
            _ => false,
        })
    }

    fn membership(&self) -> Option<bool> {
        let node = self.node;
        Some(match self.fact.claim {
            Claim::AnsweredWhileJoint { op, index } => {
                let done = self.first("admin.ok", op, None)?;
                let request = self.before(done).rfind(
                    |event| matches!(event.kind, EventKind::Request { id, .. } if id == op),
                )?;
                let used = self.model(node, done).configuration?;
                request.kind.subject().node == Some(node)
                    && (used.index == index && !used.outgoing.is_empty())
            }
            Claim::AnsweredWithoutChange { op, index } => {
                let (invoked, done) =
                    (self.first("admin.invoke", op, None)?, self.first("admin.ok", op, None)?);
                let EventKind::AdminInvoke { admin, .. } = &self.events[invoked as usize].kind
                else {
                    return None;
                };
                let AdminRequest::Reconfigure { changes, .. } = &**admin else { return None };
                let request = self.before(done).rfind(
                    |event| matches!(event.kind, EventKind::Request { id, .. } if id == op),
                )?;
                let used = self.model(node, done).configuration?;
                let is_included = |change: &ConfChange| {
                    let roles = [used.voters, used.learners].map(|set| set.contains(change.node()));
                    match change {
                        ConfChange::AddVoter(_) => roles[0],
                        ConfChange::AddLearner(_) => roles[1],
                        ConfChange::Remove(_) => roles == [false; 2],
                    }
                };
                request.kind.subject().node == Some(node)
                    && used.index == index
                    && !changes.iter().all(is_included)
            }
            _ => false,
        })
    }

    fn read(&self) -> Option<bool> {
        let (node, seq, subject) = (self.node, self.step.seq, self.step.kind.subject());
        let arrival = |op, node| self.first("op.request", op, Some(node));
        let serves = |op| self.step.kind.name() == "raft.read" && subject.op == Some(op);
        Some(match self.fact.claim {
            Claim::ReadBelowReadIndex { op, index, required } => {
                let answers =
                    self.received(node, seq).skip(self.received(node, arrival(op, node)?).count());
                let answers =
                    answers.filter(|answer| answer.fields.kind == MessageKind::ReadIndexResponse);
                serves(op)
                    && subject.index? == index
                    && index < required
                    && answers.map(|answer| answer.fields.index).min()? == Some(required)
            }
            Claim::ReadIndexUnconfirmed { to, op, heard, configuration } => {
                let request = self.evidence().find(|event| event.kind.name() == "msg.recv")?;
                let (arrived, asked) = (arrival(op, to)?, self.message(request)?);
                let answer = self.message(self.step)?;
                let mut responses = self.received(node, seq).filter(|m| m.sent > request.seq);
                (asked.from, asked.fields.kind) == (to, MessageKind::ReadIndex)
                    && (answer.to, answer.fields.kind) == (to, MessageKind::ReadIndexResponse)
                    && asked.sent > arrived
                    && responses.all(|response| heard.contains(response.from))
                    && self.own().configuration? == configuration
                    && !is_quorum(configuration, heard)
            }
            Claim::ReadBeforeApply { op, index, commit } => {
                serves(op)
                    && subject.index? == index
                    && index < commit
                    && self.model(node, arrival(op, node)?).commit? == commit
            }
            Claim::ReadUnconfirmed { op, heard, configuration } => {
                let arrived = arrival(op, node)?;
                let senders = self.received(node, seq).filter(|message| message.sent > arrived);
                serves(op)
                    && heard == senders.map(|message| message.from).chain([node]).collect()
                    && self.own().configuration? == configuration
                    && !is_quorum(configuration, heard)
            }
            Claim::StaleReadIndex { to, index, op, committed } => {
                let read = self.evidence().find(|event| event.kind.name() == "raft.read")?;
                let answers = self
                    .received(to, read.seq)
                    .filter(|message| message.fields.kind == MessageKind::ReadIndexResponse);
                let (last, arrived) = (answers.last()?, arrival(op, to)?);
                let nodes: NodeSet =
                    self.evidence().filter_map(raft).map(|(node, _)| node).collect();
                (last.sent, last.fields.index?, read.kind.subject().op?) == (seq, index, op)
                    && index < committed
                    && nodes.iter().any(|node| self.model(node, arrived).commit == Some(committed))
            }
            Claim::RequestInterrupted { op } => {
                let is_result = |event: &Event| matches!(event.kind, EventKind::Return { id, node: from, .. } if (id, from) == (op, node));
                arrival(op, node)? < seq
                    && ["raft.role", "raft.truncate", "raft.snap-installed", "raft.recovered"]
                        .contains(&self.step.kind.name())
                    && !self.events.iter().any(is_result)
            }
            _ => false,
        })
    }

    fn lease(&self) -> Option<bool> {
        let (node, seq, subject) = (self.node, self.step.seq, self.step.kind.subject());
        let serves = |op| self.step.kind.name() == "raft.read" && subject.op == Some(op);
        let is_lease_read =
            |raft_event| matches!(raft_event, RaftEvent::Read { path: ReadPath::Lease, .. });
        Some(match self.fact.claim {
            Claim::ReadAfterTransfer { op, to } => {
                serves(op)
                    && is_lease_read(raft(self.step)?.1)
                    && self.notes(seq).any(|raft_event| raft_event == RaftEvent::Transfer { to })
            }
            Claim::LeaseOutlivedVote { op, voter, leader, gap } => {
                let mut sent = self.evidence().filter(|event| event.kind.name() == "msg.send");
                let (event, vote) = sent.find_map(|event| Some(event).zip(self.message(event)))?;
                let contacts = self.received(voter, event.seq);
                let contact = contacts.filter(|message| message.from == node).last()?;
                serves(op)
                    && is_lease_read(raft(self.step)?.1)
                    && (vote.from, vote.fields.kind) == (voter, MessageKind::VoteResponse)
                    && vote.fields.reject != Some(true)
                    && (leader, gap.0) == (node, event.at - contact.at)
                    && event.seq < seq
            }
            Claim::VotedAfterContact { leader, gap } => {
                let contact =
                    self.received(node, seq).filter(|message| message.from == leader).last()?;
                let mut later = self.events[seq as usize..].iter().filter_map(raft);
                self.message(self.step)?.fields.kind == MessageKind::VoteResponse
                    && self.step.at - contact.at == gap.0
                    && later.any(|(at, raft_event)| at == leader && is_lease_read(raft_event))
            }
            _ => false,
        })
    }

    fn read_index(&self) -> Option<bool> {
        let (node, subject) = (self.node, self.step.kind.subject());
        let arrived = self.first("op.request", subject.op?, Some(node))?;
        let serves = |op| self.step.kind.name() == "raft.read" && subject.op == Some(op);
        Some(match self.fact.claim {
            Claim::ReadBeforeOwnCommit { op, term } => {
                let own = self.model(node, arrived);
                let elected =
                    self.before(arrived).filter_map(|event| Some((event.seq, raft(event)?)));
                let (elected, _) = elected.rev().find(|(_, (at, raft_event))| {
                    *at == node && matches!(raft_event, RaftEvent::Role { .. })
                })?;
                serves(op)
                    && (own.is_leader() && own.term? == term)
                    && own.log.get(&own.commit?)?.0 < term
                    && self.model(node, elected).commit? == subject.index?
            }
            Claim::ReadBelowLastReadIndex { op, index, required } => {
                let answers = self
                    .received(node, self.step.seq)
                    .filter(|answer| answer.fields.kind == MessageKind::ReadIndexResponse);
                serves(op)
                    && (subject.index? == index && index < required)
                    && answers.last()?.fields.index? == required
            }
            Claim::ReadBelowEarlierCommit { op, index, commit } => {
                let start = self.before(arrived).rfind(
                    |event| matches!(event.kind, EventKind::Start { node: at, .. } if at == node),
                )?;
                serves(op)
                    && (subject.index? == index && index < commit)
                    && self.sent(node, start.seq).any(|sent| sent.fields.commit == Some(commit))
            }
            _ => false,
        })
    }

    fn stalled_protocol(&self) -> Option<bool> {
        let (node, end) = (self.node, self.end);
        let last_sent = |to, name: &str| {
            self.sent(node, end).filter(|sent| sent.to == to && sent.fields.label() == name).last()
        };
        let has_quorum = |kind: MessageKind, term: u64, votes: NodeSet, configuration| {
            // The step may be the one in which the node gave up, before the votes arrived.
            let last_cited = self.fact.evidence.last().copied().unwrap_or(self.step.seq);
            let grants = self
                .received(node, last_cited + 1)
                .filter(|grant| grant.is(kind, false) && grant.fields.term == Some(term));
            let granted: NodeSet = grants.map(|grant| grant.from).chain([node]).collect();
            votes.difference(granted).is_empty()
                && self.own().configuration == Some(configuration)
                && is_quorum(configuration, votes)
        };
        Some(match &self.fact.claim {
            Claim::StoppedReplying { to, request, reply, count } => {
                let last = last_sent(*to, reply)?.sent;
                let requests = |before| {
                    let received = self.received(node, before);
                    received
                        .filter(|sent| sent.from == *to && sent.fields.label() == request)
                        .count()
                };
                requests(last) > 0 && requests(end) - requests(last) == *count
            }
            Claim::NotResent { to, name, applied } => {
                let id = self.step.kind.subject().message;
                let outcome = self.before(end).rfind(|event| event.kind.subject().message == id)?;
                last_sent(*to, name)?.sent == self.step.seq
                    && outcome.kind.name() == "msg.drop"
                    && self.model(*to, end).applied? == *applied
            }
            Claim::IgnoredVotes { term, votes, configuration } => {
                let is_elected = |raft_event| matches!(raft_event, RaftEvent::Role { role: Role::Leader, term: led, .. } if led == *term);
                has_quorum(MessageKind::VoteResponse, *term, *votes, *configuration)
                    && self.reports("raft.role")
                    && !self.notes(end).any(is_elected)
            }
            Claim::IgnoredPreVotes { term, votes, configuration } => {
                has_quorum(MessageKind::PreVoteResponse, *term, *votes, *configuration)
                    && !self.sent(node, end).any(|Message { fields, .. }| {
                        (fields.kind, fields.term) == (MessageKind::Vote, Some(*term))
                    })
            }
            Claim::Silent { since } => {
                self.model(node, end).configuration?.voters.contains(node)
                    && self.sent(node, end).all(|sent| sent.at < since.0)
            }
            Claim::NotServing { op, count } => {
                let requests = self.before(end).filter(|event| {
                    matches!(event.kind, EventKind::Request { node: at, id } if (at, id) == (node, *op))
                });
                self.model(node, end).is_leader()
                    && requests.count() == *count
                    && self.success(*op).is_none()
            }
            _ => false,
        })
    }

    /// Returns the number of snapshot messages that the node received from `from` since the time
    /// `since`, or `None` if it may have installed a snapshot in that period.
    fn ignored_snapshots(&self, from: u64, since: u64, end: u64) -> Option<usize> {
        let node = self.fact.node?;
        let is_install = |event: &Event| matches!(raft(event), Some((at, RaftEvent::SnapshotInstalled { .. })) if at == node);
        let has_installed = self.before(end).any(|event| event.at >= since && is_install(event));
        let received = self.received(node, end).filter(|message| {
            (message.from, message.fields.kind) == (from, MessageKind::Snapshot)
                && message.at >= since
        });
        // The run may have no installation at all, so rely on the events that the system declares.
        let is_declared = self.events.iter().any(|event| {
            matches!(event.kind, EventKind::Start { reports, .. }
                if reports.contains(RaftEventKind::SnapshotInstalled))
        });
        (is_declared && !has_installed).then(|| received.count())
    }

    fn stalled_exchange(&self) -> Option<bool> {
        use MessageKind::{
            Append, AppendResponse, PreVote, PreVoteResponse, Snapshot, Vote, VoteResponse,
        };
        let (node, end) = (self.node, self.end);
        let sent = |to, DisplayTime(since)| {
            self.sent(node, end).filter(move |message| message.to == to && message.at >= since)
        };
        let last = |node| self.model(node, end).last();
        let refusals = |to| {
            sent(to, DisplayTime(0))
                .filter(|reply| reply.is(VoteResponse, true) || reply.is(PreVoteResponse, true))
                .count()
        };
        Some(match self.fact.claim {
            Claim::Ignored { from, count, since } => {
                let received = self
                    .received(node, end)
                    .filter(|message| message.from == from && message.at >= since.0);
                received.count() == count && sent(from, since).count() == 0
            }
            Claim::IgnoredTerm { from, message_term, term } => {
                let message = self.message(self.step)?;
                (message.from, message.fields.term?) == (from, message_term)
                    && message_term > term
                    && !self.model(node, end).is_term_outdated
                    && (self.own().term?, self.model(node, end).term?) == (term, term)
            }
            Claim::Refused { candidate, count } => refusals(candidate) >= count,
            Claim::RefusedUpToDate { candidate, count, own, theirs } => {
                refusals(candidate) >= count
                    && (last(node)?, last(candidate)?) == (own, theirs)
                    && (theirs.term, theirs.index) >= (own.term, own.index)
            }
            Claim::OutdatedCandidate { peer, count, own, theirs } => {
                sent(peer, DisplayTime(0))
                    .filter(|request| [Vote, PreVote].contains(&request.fields.kind))
                    .count()
                    >= count
                    && (last(node)?, last(peer)?) == (own, theirs)
                    && (own.term, own.index) < (theirs.term, theirs.index)
            }
            Claim::NeverCampaigned { last: own, since } => {
                let is_request = |message: Message| [Vote, PreVote].contains(&message.fields.kind);
                let peers: NodeSet = self
                    .received(node, end)
                    .filter(|message| message.at >= since.0)
                    .map(|message| message.from)
                    .collect();
                last(node)? == own
                    && !self.sent(node, end).filter(|message| message.at >= since.0).any(is_request)
                    && peers
                        .iter()
                        .all(|peer| last(peer) <= Some(own) || !self.model(peer, end).is_up)
            }
            Claim::RejectionLoop { leader, count, since } => {
                sent(leader, since).filter(|reply| reply.is(AppendResponse, true)).count() == count
            }
            Claim::SnapshotLoop { to, count, since } => {
                sent(to, since).filter(|message| message.fields.kind == Snapshot).count() == count
            }
            Claim::SnapshotIgnored { from, count, since } => {
                self.ignored_snapshots(from, since.0, end) == Some(count)
            }
            Claim::MessagesTooLarge { to, count, since } => {
                let drops = self.before(end).filter(|event| {
                    matches!(event.kind, EventKind::Drop { message, why: DropReason::Size, .. }
                        if (message.from, message.to) == (node, to) && event.at >= since.0)
                });
                drops.count() >= count
            }
            Claim::NotReplicating { to, own, theirs, since } => {
                let has_data = |Message { fields, .. }| {
                    fields.kind == Snapshot || fields.kind == Append && fields.entries != Some(0)
                };
                self.model(node, end).is_leader()
                    && (last(node)?, last(to)?) == (own, theirs)
                    && !sent(to, since).any(has_data)
            }
            _ => false,
        })
    }

    fn omission(&self) -> Option<bool> {
        let (node, end) = (self.node, self.end);
        Some(match &self.fact.claim {
            Claim::IgnoredVoteRequests { from, count, since } => {
                let requests = self.received(node, end).filter(|request| {
                    request.from == *from && request.at >= since.0 && request.is_vote_request()
                });
                requests.count() == *count
                    && !self.sent(node, end).any(|Message { to, at, fields, .. }| {
                        (to == *from && at >= since.0)
                            && [MessageKind::VoteResponse, MessageKind::PreVoteResponse]
                                .contains(&fields.kind)
                    })
            }
            Claim::NotBackingOff { to, index, count, since } => {
                let append = self.message(self.step)?;
                let theirs = self.model(*to, *self.fact.evidence.last()?);
                let rejections = self.sent(*to, end).filter(|reply| {
                    reply.to == node
                        && reply.at >= since.0
                        && reply.is(MessageKind::AppendResponse, true)
                });
                (append.to, append.fields.index?) == (*to, *index)
                    && theirs.log.get(index).is_none_or(|own| Some(own.0) != append.fields.log_term)
                    && rejections.count() == *count
            }
            Claim::VoterNotAsked { voter, since } => {
                let used = self.model(node, end).configuration?;
                let sent = self.sent(node, end).filter(|m| m.at >= since.0 && m.is_vote_request());
                let asked: NodeSet = sent.map(|request| request.to).collect();
                (used.voters.contains(*voter) || used.outgoing.contains(*voter))
                    && !(asked.is_empty() || asked.contains(*voter))
            }
            Claim::UnawareOfChange { index, peer } => {
                let (own, theirs) = (self.model(node, end), self.model(*peer, end));
                let is_change = |raft_event| matches!(raft_event, RaftEvent::Append { index: at, kind: EntryKind::Conf, .. } if at == *index);
                self.notes(end).any(is_change)
                    && own.log.get(index)?.0 == theirs.log.get(index)?.0
                    && own.commit?.max(own.configuration?.index) < *index
                    && theirs.commit? >= *index
            }
            Claim::NotRetransmitted { to, count } => {
                let (first, last) = (
                    self.step.seq,
                    *self.fact.evidence.iter().rfind(|seq| {
                        let event = &self.events[**seq as usize];
                        event.kind.name() == "msg.send" && event.kind.subject().node == Some(node)
                    })?,
                );
                let responses = |before| {
                    let received = self.received(node, before).filter(|m| m.from == *to);
                    received.filter(|m| m.fields.kind == MessageKind::HeartbeatResponse).count()
                };
                responses(last) - responses(first) == *count
                    && self.sent(node, last).filter(|m| m.to == *to && m.sent > first).all(|m| {
                        m.fields.kind != MessageKind::Snapshot
                            && (m.fields.kind != MessageKind::Append || m.fields.entries == Some(0))
                    })
            }
            _ => false,
        })
    }

    fn stalled_node(&self) -> Option<bool> {
        let (node, end) = (self.node, self.end);
        let own = || self.model(node, end);
        Some(match self.fact.claim {
            Claim::StayedDown {} => {
                let mut later = self.before(end).skip(self.step.seq as usize);
                self.step.kind.terminates_node()
                    && !later.any(|event| matches!(event.kind, EventKind::Start { node: at, .. } if at == node))
            }
            Claim::NotCommitting { index, commit, copies, configuration } => {
                let (own, mut known) = (own(), self.acks(index, end));
                if own.last()?.index >= index {
                    known.insert(node);
                }
                (own.commit?, own.configuration?) == (commit, configuration)
                    && self.reports("raft.commit")
                    && commit < index
                    && copies.difference(known).is_empty()
                    && is_quorum(configuration, copies)
            }
            Claim::CommitIgnored { from, index, commit } => {
                let (own, message) = (own(), self.message(self.step)?);
                (message.from, message.fields.commit?, own.commit?) == (from, index, commit)
                    && self.reports("raft.commit")
                    && commit < index.min(own.last()?.index)
            }
            Claim::CommitNotDelivered { to, index, commit } => {
                let start = self.before(end).rfind(
                    |event| matches!(event.kind, EventKind::Start { node, .. } if node == to),
                )?;
                let mut received = self
                    .received(to, end)
                    .filter(|message| message.from == node && message.at > start.at);
                self.model(node, self.step.seq + 1).commit? == index
                    && received.all(|message| message.fields.commit <= Some(commit))
            }
            Claim::NotApplying { commit, applied } => {
                let own = own();
                own.commit? >= commit
                    && own.applied? == applied
                    && applied < commit
                    && self.reports("raft.apply")
            }
            Claim::StayedJoint { index } => {
                let (is_leader, used) = (own().is_leader(), own().configuration?);
                is_leader && used.index == index && !used.outgoing.is_empty()
            }
            Claim::InLaterTerm { term, leader, leader_term } => {
                let (own, theirs) = (own(), self.model(leader, end));
                (own.term?, theirs.term?, theirs.role?) == (term, leader_term, Role::Leader)
                    && term > leader_term
            }
            Claim::StayedLeader { to } => {
                raft(self.step)?.1 == RaftEvent::Transfer { to }
                    && own().is_leader()
                    && own().term == self.own().term
            }
            _ => false,
        })
    }
}
