//! Checks individual steps against Raft's rules for a single node (*Raft figure 2*).
//!
//! An invariant violation shows that the cluster as a whole is in a bad state. The rules here
//! identify the node that is to blame, by comparing a single step with the state of the node that
//! took it. [`dependencies`] selects the steps to check, and [`check`] applies the rules.

use squall_system::{MessageKind, NodeId, NodeSet, RaftEvent, RaftEventKind, ReadPath, Role};
use squall_trace::{Event, EventKind};

use super::fact::{Claim, EntryPosition, Fact};
use super::index::{SentMessage, Topic, TraceIndex, is_append, log_end, node_of, node_set, raft};
use super::stall::MIN_REPEATS;

/// The number of recent requests among which to look for the one that a response answers.
const MAX_BATCH: usize = 16;

/// Returns the earlier events that justify `event`, such as the votes that elected a leader.
pub(super) fn dependencies<'a>(trace: &TraceIndex<'a>, event: &'a Event) -> Vec<&'a Event> {
    let Some(node) = node_of(event) else { return Vec::new() };
    let seq = event.seq;
    let last_sent = |kinds: &[MessageKind]| last_binding_message(trace, node, kinds, seq);
    let configuration = trace.configuration(node, seq).map(|(_, event)| event);
    let entry = |index| trace.entry(node, index, seq).map(|(_, event)| event);
    let found = match raft(event) {
        Some(RaftEvent::Role { role: Role::Leader, term, .. }) => {
            let votes = votes(trace, node, term, seq).into_iter().map(|vote| Some(vote.sent));
            votes.chain([configuration]).collect()
        }
        Some(RaftEvent::Commit { index }) => match trace.leads(node, seq) {
            Some((term, elected)) => {
                let acks = trace
                    .nodes
                    .iter()
                    .filter_map(|peer| ack(trace, node, peer, (term, index), seq));
                let acks = acks.flat_map(|ack| {
                    let lost =
                        node_of(ack).and_then(|peer| removals(trace, peer, ack.seq..seq).next());
                    [Some(ack), lost]
                });
                acks.chain([Some(elected), entry(index)]).collect()
            }
            None => vec![entry(index), triggering_message(trace, event)],
        },
        Some(RaftEvent::Append { index, .. }) => {
            vec![delivering_append(trace, node, index, event).map(|(message, _)| message.sent)]
        }
        Some(RaftEvent::Apply { index, .. }) => {
            let mut commits = trace.current(node, Topic::Commit, seq);
            vec![entry(index), commits.find(|commit| commit.kind.subject().index >= Some(index))]
        }
        Some(RaftEvent::SnapshotInstalled { .. }) => {
            vec![trace.last_received(node, MessageKind::Snapshot, seq).map(|m| m.sent)]
        }
        Some(RaftEvent::Read { path: ReadPath::FollowerReadIndex, .. }) => {
            vec![trace.last_received(node, MessageKind::ReadIndexResponse, seq).map(|m| m.sent)]
        }
        Some(RaftEvent::Read { .. }) => {
            let transfer = transfer(trace, node, seq).map(|(_, event)| event);
            confirmations(trace, node, seq).chain([transfer, configuration]).collect()
        }
        Some(RaftEvent::Recovered { .. }) => vec![
            trace.history(node, Topic::Persisted, 0..seq).next_back(),
            last_sent(&[MessageKind::Vote, MessageKind::VoteResponse]),
            last_sent(&[MessageKind::AppendResponse]),
        ],
        _ => match (&event.kind, SentMessage::of(event)) {
            (EventKind::Halt { .. } | EventKind::Panic { .. }, _) => {
                let removed = removals(trace, node, 0..seq).next_back();
                let acknowledged = last_sent(&[MessageKind::AppendResponse]);
                vec![triggering_message(trace, event), acknowledged, removed]
            }
            (_, Some(message)) if message.accepts(MessageKind::AppendResponse) => {
                let index = message.fields.index;
                let commit = trace.commit(node, seq).map(|(_, event)| event);
                vec![index.and_then(entry), answered_request(trace, event), commit]
            }
            (_, Some(message)) if message.fields.kind == MessageKind::TimeoutNow => {
                let events = trace.current(node, Topic::Other, seq).rev();
                events.filter(|event| is_transfer(event)).take(2).map(Some).collect()
            }
            (_, Some(message)) => {
                let commit = trace.commit(node, seq).filter(|_| message.fields.commit > Some(0));
                let corrupted =
                    trace.transit(event).filter(|delivery| check(trace, delivery).is_some());
                let progress = follower_progress(trace, message);
                corrupted
                    .map(Some)
                    .chain([commit.map(|(_, event)| event)])
                    .chain(progress)
                    .collect()
            }
            _ => Vec::new(),
        },
    };
    found.into_iter().flatten().collect()
}

/// Returns the last acknowledgment from the recipient of a heartbeat, and the last snapshot that
/// was sent to it. These determine the heartbeat's commit index.
fn follower_progress<'a>(
    trace: &TraceIndex<'a>,
    message: SentMessage<'a>,
) -> [Option<&'a Event>; 2] {
    let SentMessage { from, to, fields, sent } = message;
    let leads = trace.leads(from, sent.seq).filter(|_| fields.kind == MessageKind::Heartbeat);
    let Some((_, elected)) = leads else { return [None; 2] };
    let snapshot = trace
        .sent(from, elected.seq..sent.seq)
        .rfind(|earlier| (earlier.to, earlier.fields.kind) == (to, MessageKind::Snapshot));
    let ack = last_from(trace, from, to, sent.seq, |kind| kind == MessageKind::AppendResponse);
    [ack, snapshot.map(|snapshot| snapshot.sent)]
}

/// Returns the send event of the last message from each peer that may have confirmed the leadership
/// of `leader`.
fn confirmations<'a>(
    trace: &TraceIndex<'a>,
    leader: NodeId,
    before: u64,
) -> impl Iterator<Item = Option<&'a Event>> {
    let confirms = |kind| kind != MessageKind::ReadIndex;
    trace.nodes.iter().map(move |peer| last_from(trace, leader, peer, before, confirms))
}

/// Returns the send event of the last message that `node` received from `peer` and whose kind
/// satisfies `matches`.
fn last_from<'a>(
    trace: &TraceIndex<'a>,
    node: NodeId,
    peer: NodeId,
    before: u64,
    matches: impl Fn(MessageKind) -> bool,
) -> Option<&'a Event> {
    let mut received = trace.received(node, 0..before).map(|(message, _)| message);
    let found = received.rfind(|message| message.from == peer && matches(message.fields.kind));
    found.map(|message| message.sent)
}

/// Returns the last message of one of the given kinds that a node sent, other than a rejection.
fn last_binding_message<'a>(
    trace: &TraceIndex<'a>,
    node: NodeId,
    kinds: &[MessageKind],
    before: u64,
) -> Option<&'a Event> {
    let is_binding = |message: &SentMessage<'_>| {
        kinds.contains(&message.fields.kind) && message.fields.reject != Some(true)
    };
    trace.sent(node, 0..before).rfind(is_binding).map(|message| message.sent)
}

fn is_transfer(event: &Event) -> bool {
    matches!(raft(event), Some(RaftEvent::Transfer { .. } | RaftEvent::TransferEnded { .. }))
}

/// Returns the events in `range` in which a node removed entries from the end of its log, or
/// replaced the log.
fn removals<'a>(
    trace: &TraceIndex<'a>,
    node: NodeId,
    range: std::ops::Range<u64>,
) -> impl DoubleEndedIterator<Item = &'a Event> {
    trace.history(node, Topic::Log, range).filter(|event| !is_append(event))
}

/// Returns the send event of the message that a node was handling when `event` occurred.
pub(super) fn triggering_message<'a>(trace: &TraceIndex<'a>, event: &Event) -> Option<&'a Event> {
    let input = trace.cause(event).filter(|input| matches!(input.kind, EventKind::Receive { .. }));
    trace.cause(input?)
}

/// Returns the send event of the request that `response` answers.
pub(super) fn answered_request<'a>(trace: &TraceIndex<'a>, response: &Event) -> Option<&'a Event> {
    trace.cause(direct_cause(trace, response)?).filter(|sent| SentMessage::of(sent).is_some())
}

/// Returns the event that directly caused `event`, such as the request that a response answers.
///
/// A node handles all of its waiting inputs in one batch, and the trace records the last input as
/// the cause of every effect. This function picks the input that matches `event` if it can, and
/// otherwise returns the recorded cause.
pub(super) fn direct_cause<'a>(trace: &TraceIndex<'a>, event: &Event) -> Option<&'a Event> {
    use MessageKind as Kind;
    let (cause, subject) = (trace.cause(event), event.kind.subject());
    let mut earlier = trace.until(event.seq).iter().rev();
    let specific = match (&event.kind, subject.node) {
        (EventKind::Crash { fault, .. }, _) => earlier.find(|start| {
            matches!(start.kind, EventKind::FaultStart { fault: started, .. } if started == *fault)
        }),
        (EventKind::Raft { raft_event: RaftEvent::Role { role: Role::Leader, term, .. }, .. }, Some(node)) => {
            let mut received = trace.received(node, 0..event.seq);
            received.rfind(|(vote, _)| vote.may_accept(Kind::VoteResponse, *term)).map(|vote| vote.1)
        }
        (EventKind::Raft { .. }, Some(node)) => subject.op.and_then(|op| {
            earlier.find(|request| request.kind == EventKind::Request { node, id: op })
        }),
        (EventKind::Send { message, summary, .. }, Some(node)) => {
            let requests: &[Kind] = match summary.kind {
                Kind::VoteResponse => &[Kind::Vote],
                Kind::PreVoteResponse => &[Kind::PreVote],
                Kind::AppendResponse => &[Kind::Append, Kind::Heartbeat, Kind::Snapshot],
                Kind::HeartbeatResponse => &[Kind::Append, Kind::Heartbeat],
                // The requests may be sent in a later step than the one that started the campaign.
                Kind::Vote | Kind::PreVote => {
                    return match trace.role(node, event.seq) {
                        Some((Role::Candidate | Role::PreCandidate, began)) => Some(began),
                        _ => cause,
                    };
                }
                _ => return cause,
            };
            let received = trace.received(node, 0..cause?.seq.saturating_add(1));
            let received = received.rev().filter(|(sent, _)| {
                sent.from == message.to && requests.contains(&sent.fields.kind)
            });
            let recent: Vec<_> = received.take(MAX_BATCH).collect();
            let is_answered = |request: &SentMessage<'_>| {
                let count = u64::from(request.fields.entries.unwrap_or(0));
                let count = if summary.reject == Some(true) { 0 } else { count };
                let end = request.fields.index.map(|index| index.saturating_add(count));
                summary.kind == Kind::AppendResponse && end.is_some() && end == summary.index
            };
            recent.iter().find(|(sent, _)| is_answered(sent)).or(recent.first()).map(|found| found.1)
        }
        _ => None,
    };
    specific.or(cause)
}

/// Returns the message that delivered the entry at `index` to a node, together with its delivery
/// event.
///
/// This is the last such message that the node received before the event `append`. Returns `None`
/// if the node created the entry itself or recovered it from disk.
pub(super) fn delivering_append<'a>(
    trace: &TraceIndex<'a>,
    node: NodeId,
    index: u64,
    append: &Event,
) -> Option<(SentMessage<'a>, &'a Event)> {
    let start = trace.start(node, append.seq)?;
    if append.cause == start.seq || trace.leads(node, append.seq).is_some() {
        return None;
    }
    let mut received = trace.received(node, start.seq..append.seq);
    received.rfind(|(message, _)| message.entries().is_some_and(|sent| sent.contains(&index)))
}

/// Returns the target of a leader's latest leadership transfer. Returns `None` if it has not
/// started one since it was elected, or has reported that the transfer ended.
pub(super) fn transfer<'a>(
    trace: &TraceIndex<'a>,
    node: NodeId,
    before: u64,
) -> Option<(NodeId, &'a Event)> {
    let (_, elected) = trace.leads(node, before)?;
    let mut events = trace.history(node, Topic::Other, elected.seq..before).rev();
    events.find_map(|event| match raft(event)? {
        RaftEvent::Transfer { to } => Some(Some((to, event))),
        RaftEvent::TransferEnded { .. } => Some(None),
        _ => None,
    })?
}

/// Returns the messages sent to `node` that may have granted it a vote in `term`.
fn votes<'a>(trace: &TraceIndex<'a>, node: NodeId, term: u64, before: u64) -> Vec<SentMessage<'a>> {
    let received = trace.received(node, 0..before).map(|(message, _)| message);
    received.filter(|message| message.may_accept(MessageKind::VoteResponse, term)).collect()
}

/// Returns the last message from `peer` that may acknowledge `index` to the leader of `term`.
fn ack<'a>(
    trace: &TraceIndex<'a>,
    leader: NodeId,
    peer: NodeId,
    (term, index): (u64, u64),
    before: u64,
) -> Option<&'a Event> {
    let mut roles = trace.history(leader, Topic::Role, 0..before);
    let since = roles.find(|event| event.kind.subject().term == Some(term))?.seq;
    let mut received = trace.received(leader, since..before).map(|(message, _)| message);
    let found = received.rfind(|message| {
        let (acked, may_accept) = (message.fields.index, |kind| message.may_accept(kind, term));
        message.from == peer
            && (may_accept(MessageKind::AppendResponse) && acked.is_none_or(|acked| acked >= index)
                || may_accept(MessageKind::HeartbeatResponse) && acked >= Some(index))
    });
    found.map(|message| message.sent)
}

/// Returns the nodes that the leader of `term` may count as storing the entry at `index`, together
/// with the events that show this.
pub(super) fn copies<'a>(
    trace: &TraceIndex<'a>,
    leader: NodeId,
    (term, index): (u64, u64),
    before: u64,
) -> Option<(NodeSet, Vec<&'a Event>)> {
    let (_, appended) =
        trace.entry(leader, index, before).filter(|(entry, _)| entry.term == term)?;
    let is_known = trace.reports(Topic::Persisted) && trace.leads(leader, appended.seq).is_some();
    let own = if is_known {
        trace.persisted(leader, index, appended.seq..before)
    } else {
        Some(appended)
    };
    let acks =
        trace.nodes.iter().filter_map(|peer| ack(trace, leader, peer, (term, index), before));
    let events: Vec<&Event> = acks.chain(own).collect();
    Some((node_set(events.iter().copied().filter_map(node_of)), events))
}

/// Checks `event` against Raft's rules for a single node. Returns a fact that describes the broken
/// rule, or `None` if there is none.
pub(super) fn check<'a>(trace: &TraceIndex<'a>, event: &'a Event) -> Option<Fact> {
    let node = node_of(event)?;
    if let Some(message) = SentMessage::of(event) {
        return match message.fields.kind {
            MessageKind::Vote => vote_not_persisted(trace, message, node),
            MessageKind::Append => {
                sent_wrong_term(trace, message).or_else(|| bad_append(trace, message))
            }
            MessageKind::Snapshot => sent_wrong_term(trace, message),
            _ if message.accepts(MessageKind::AppendResponse) => bad_ack(trace, message),
            _ if message.accepts(MessageKind::VoteResponse) => voted_twice(trace, message)
                .or_else(|| voted_for_outdated_log(trace, message))
                .or_else(|| vote_not_persisted(trace, message, message.to)),
            _ => None,
        };
    }
    match raft(event) {
        Some(RaftEvent::Role { role: Role::Leader, term, .. }) => {
            elected_without_quorum(trace, term, event)
                .or_else(|| older_configuration(trace, node, event.seq))
        }
        Some(RaftEvent::Commit { index }) => committed_without_quorum(trace, index, event)
            .or_else(|| committed_earlier_term(trace, index, event))
            .or_else(|| committed_mismatch(trace, index, event)),
        Some(RaftEvent::Truncate { .. }) => discarded_acknowledged(trace, node, event),
        Some(RaftEvent::SnapshotInstalled { index, .. }) => {
            installed_old_snapshot(trace, index, event)
                .or_else(|| discarded_acknowledged(trace, node, event))
        }
        Some(RaftEvent::Compact { first_index }) => {
            compacted_beyond_snapshot(trace, first_index.saturating_sub(1), event)
        }
        Some(RaftEvent::Append { index, .. }) => accepted_bad_append(trace, index, event),
        Some(RaftEvent::Recovered { term, .. }) => {
            lost_state(trace, node, event).or_else(|| vote_cleared(trace, node, term?, event))
        }
        Some(RaftEvent::Persisted { term, vote: 0, .. }) => {
            vote_cleared(trace, node, term, event).or_else(|| accepted_corrupted(trace, event))
        }
        _ => accepted_corrupted(trace, event),
    }
}

/// Returns a fact if the sender of `vote` had already voted for another node in the same term.
fn voted_twice(trace: &TraceIndex<'_>, vote: SentMessage<'_>) -> Option<Fact> {
    let term = vote.fields.term?;
    let earlier = trace.sent(vote.from, 0..vote.sent.seq).rfind(|earlier| {
        let is_for_other = earlier.accepts(MessageKind::VoteResponse) && earlier.to != vote.to;
        (is_for_other || earlier.fields.kind == MessageKind::Vote)
            && earlier.fields.term == Some(term)
    })?;
    let (node, rival) = (vote.from, vote.to);
    let claim = if earlier.fields.kind != MessageKind::Vote {
        Claim::VotedTwice { term, first: earlier.to, second: rival }
    } else if trace
        .history(node, Topic::Vote, 0..vote.sent.seq)
        .any(|own| raft(own) == Some(RaftEvent::Vote { term, candidate: node }))
    {
        Claim::VotedForRival { term, rival }
    } else {
        // Without a reported vote, only an election shows that the candidate counted itself.
        let elected = trace.history(node, Topic::Role, 0..u64::MAX).find(|event| {
            matches!(raft(event), Some(RaftEvent::Role { role: Role::Leader, term: led, .. }) if led == term)
        })?;
        let fact = Fact::new(vote.sent, Claim::VotedAndWon { term, rival });
        return Some(fact.citing([earlier.sent, elected]));
    };
    let process = trace.history(vote.from, Topic::Process, earlier.sent.seq..vote.sent.seq);
    Some(Fact::new(vote.sent, claim).citing(process.take(2).chain([earlier.sent])))
}

/// Returns a fact if `vote` was granted to a candidate whose log is less up to date than the
/// voter's (*Raft §5.4.1*).
fn voted_for_outdated_log(trace: &TraceIndex<'_>, vote: SentMessage<'_>) -> Option<Fact> {
    let (request, delivery) =
        trace.received(vote.from, 0..vote.sent.seq).find(|(request, _)| {
            (request.from, request.fields.kind) == (vote.to, MessageKind::Vote)
                && request.fields.term.is_some()
                && request.fields.term == vote.fields.term
        })?;
    let (theirs, _) = trace.last_entry(vote.to, request.sent.seq)?;
    let (own, appended) = trace.last_entry(vote.from, vote.sent.seq)?;
    let claim = Claim::VotedForOutdatedLog { candidate: vote.to, own, theirs };
    // If the log changed after the delivery, the node may have decided before the change.
    (own > theirs && appended.seq < delivery.seq)
        .then(|| Fact::new(vote.sent, claim).citing([appended, request.sent]))
}

/// Returns a fact if a node sent a message that reveals its vote for `candidate` before it had
/// persisted that vote.
fn vote_not_persisted(
    trace: &TraceIndex<'_>,
    sent: SentMessage<'_>,
    candidate: NodeId,
) -> Option<Fact> {
    let term = sent.fields.term.filter(|_| trace.reports(Topic::Persisted))?;
    let mut votes = trace.current(sent.from, Topic::Vote, sent.sent.seq);
    let voted = votes.find(|vote| raft(vote) == Some(RaftEvent::Vote { term, candidate }))?;
    let is_persisted =
        trace.history(sent.from, Topic::Persisted, 0..sent.sent.seq).rev().any(|event| {
            matches!(raft(event), Some(RaftEvent::Persisted { term: saved, vote, .. })
            if saved > term || (saved, vote) == (term, candidate))
        });
    (!is_persisted).then(|| Fact::new(sent.sent, Claim::VoteNotPersisted { term }).citing([voted]))
}

/// Returns a fact if the node that becomes leader in `event` had not received votes from a quorum.
fn elected_without_quorum(trace: &TraceIndex<'_>, term: u64, event: &Event) -> Option<Fact> {
    let node = node_of(event)?;
    let mut roles = trace.history(node, Topic::Role, 0..event.seq);
    if !trace.labels(MessageKind::VoteResponse) || roles.any(|earlier| raft(earlier) == raft(event))
    {
        return None;
    }
    let granted = votes(trace, node, term, event.seq);
    let votes = node_set(granted.iter().map(|vote| vote.from).chain([node]));
    // The node may have mistaken any response that arrived during its campaign for a vote.
    let campaign = trace.role(node, event.seq).map_or(event, |(_, began)| began);
    let responses = || {
        trace.received(node, campaign.seq..event.seq).filter(|(message, _)| {
            matches!(message.fields.kind, MessageKind::VoteResponse | MessageKind::PreVoteResponse)
        })
    };
    let fact = |claim| {
        Fact::new(event, claim)
            .citing(granted.iter().map(|vote| vote.sent))
            .citing(responses().flat_map(|(message, delivery)| [campaign, message.sent, delivery]))
            .citing(triggering_message(trace, event))
    };
    let Some((configuration, configured)) = trace.configuration(node, event.seq) else {
        // Without a known configuration, the node could be the sole voter, which needs no votes. A
        // sole voter's election would not be triggered by a message, however.
        triggering_message(trace, event).filter(|_| granted.is_empty())?;
        return Some(fact(Claim::ElectedWithoutVotes { term }));
    };
    let claim = Claim::ElectedWithoutQuorum { term, votes, configuration };
    (!configuration.has_quorum(votes)).then(|| fact(claim).citing([configured]))
}

/// Returns a fact if a node persisted a vote in `term`, and then persisted the same term without it
/// no later than the event `last`.
fn vote_cleared(trace: &TraceIndex<'_>, node: NodeId, term: u64, last: &Event) -> Option<Fact> {
    let saves =
        trace.history(node, Topic::Persisted, 0..last.seq.saturating_add(1)).filter_map(|event| {
            match raft(event)? {
                RaftEvent::Persisted { term: saved, vote, .. } if saved == term => {
                    Some((vote, event))
                }
                _ => None,
            }
        });
    let mut saves = saves.skip_while(|(vote, _)| *vote == 0);
    let ((_, voted), (_, cleared)) = (saves.next()?, saves.find(|(vote, _)| *vote == 0)?);
    let role = trace.role(node, cleared.seq).map(|(_, event)| event);
    let fact = Fact::new(cleared, Claim::VoteCleared { term });
    Some(fact.citing([voted]).citing(role).citing(triggering_message(trace, cleared)))
}

/// Returns a fact if a restart caused a node to revert to an older cluster configuration.
pub(super) fn older_configuration(
    trace: &TraceIndex<'_>,
    node: NodeId,
    before: u64,
) -> Option<Fact> {
    let (Some(start), Some((configuration, configured))) =
        (trace.start(node, before), trace.configuration(node, before))
    else {
        return None;
    };
    let used = trace.history(node, Topic::Configuration, 0..start.seq).next_back()?;
    let (index, earlier) = (configuration.index, used.kind.subject().index?);
    let recovered = trace.current(node, Topic::Commit, before).next();
    (index < earlier).then(|| {
        let claim = Claim::OlderConfiguration { index, earlier };
        Fact::new(configured, claim).citing([used, start]).citing(recovered)
    })
}

/// Returns a fact if a node sent an append for a term that it had left, or with entries beyond the
/// end of its log.
fn bad_append(trace: &TraceIndex<'_>, append: SentMessage<'_>) -> Option<Fact> {
    let (to, sent, end) = (append.to, append.sent, *append.entries()?.end());
    let (message_term, (term, changed)) = (append.fields.term?, trace.term(append.from, sent.seq)?);
    // A node may send messages that it created earlier in the same step, before its term changed.
    if message_term < term && sent.cause != changed.cause {
        let claim = Claim::SentInOldTerm { to, message_term, term };
        return Some(Fact::new(sent, claim).citing([changed]));
    }
    let (last, appended) =
        trace.last_entry(append.from, sent.seq).filter(|_| message_term == term)?;
    let mut later = trace.history(append.from, Topic::Log, sent.seq..u64::MAX);
    let is_reported_late = later.next().is_some_and(|next| next.cause == sent.cause);
    let claim = Claim::SentBeyondLog { to, end, last: last.index };
    (end > last.index && !is_reported_late).then(|| Fact::new(sent, claim).citing([appended]))
}

/// Returns a fact if the index and term in a leader's append or snapshot don't match its own log.
fn sent_wrong_term(trace: &TraceIndex<'_>, message: SentMessage<'_>) -> Option<Fact> {
    let SentMessage { from, to, fields, sent } = message;
    trace.leads(from, sent.seq).filter(|(term, _)| fields.term == Some(*term))?;
    let claimed = EntryPosition { term: fields.log_term?, index: fields.index? };
    let (own, appended) = trace.entry(from, claimed.index, sent.seq)?;
    (own != claimed)
        .then(|| Fact::new(sent, Claim::SentWrongTerm { to, claimed, own }).citing([appended]))
}

/// Returns a fact if a node appended the entry at `index` from a message that it should have
/// rejected, because the message's term was stale or its consistency check failed.
fn accepted_bad_append(trace: &TraceIndex<'_>, index: u64, event: &Event) -> Option<Fact> {
    let node = node_of(event)?;
    let (append, delivery) = delivering_append(trace, node, index, event)?;
    // If several messages carried the entry, the trace doesn't show which one the node used.
    let earlier_append = delivering_append(trace, node, index, delivery).filter(|(_, earlier)| {
        trace.history(node, Topic::Sent, earlier.seq..delivery.seq).next().is_none()
    });
    if delivery.seq != event.cause || earlier_append.is_some() {
        return None;
    }
    let (from, message_term) = (append.from, append.fields.term?);
    if let Some((term, changed)) =
        trace.term(node, delivery.seq).filter(|(term, _)| *term > message_term)
    {
        let claim = Claim::AcceptedOldTerm { from, message_term, term };
        return Some(Fact::new(event, claim).citing([changed, append.sent]));
    }
    let expected = EntryPosition { term: append.fields.log_term?, index: append.fields.index? };
    let (own, appended) = trace.entry(node, expected.index, event.seq)?;
    let claim = Claim::AcceptedMismatch { from, expected, own };
    (own != expected).then(|| Fact::new(event, claim).citing([appended, append.sent]))
}

/// Returns a fact if `delivery` delivers a message that was corrupted in transit.
fn accepted_corrupted(trace: &TraceIndex<'_>, delivery: &Event) -> Option<Fact> {
    let EventKind::Receive { message, .. } = delivery.kind else { return None };
    let sent = trace.cause(delivery)?;
    let corrupted =
        trace.transit(sent).find(|event| matches!(event.kind, EventKind::Corrupt { .. }))?;
    let is_duplicated =
        trace.transit(sent).any(|event| matches!(event.kind, EventKind::Duplicate { .. }));
    let claim = Claim::AcceptedCorrupted { from: message.from };
    (!is_duplicated).then(|| Fact::new(delivery, claim).citing([sent, corrupted]))
}

/// Returns a fact if a node acknowledged an entry that it doesn't have, that differs from the
/// leader's, or that it had not persisted.
fn bad_ack(trace: &TraceIndex<'_>, ack: SentMessage<'_>) -> Option<Fact> {
    let (node, to, sent, index) = (ack.from, ack.to, ack.sent, ack.fields.index?);
    // A response from before the node's term changed may describe a log that no longer exists.
    let own_term = trace.term(node, sent.seq).map(|(term, _)| term);
    let term =
        ack.fields.term.or(own_term).filter(|term| own_term.is_none_or(|own| own == *term))?;
    let request = answered_request(trace, sent);
    let (last, ended) = trace.last_entry(node, sent.seq)?;
    if index > last.index {
        let claim = Claim::AckBeyondLog { to, index, last: last.index };
        return Some(Fact::new(sent, claim).citing([ended]).citing(request));
    }
    let (own, appended) = trace.entry(node, index, sent.seq)?;
    let leader = trace.leads(to, sent.seq).filter(|(led, _)| *led == term);
    if let Some((theirs, proposed)) = leader.and_then(|_| trace.entry(to, index, sent.seq))
        && theirs != own
    {
        let claim = Claim::AckMismatch { to, own, theirs };
        return Some(Fact::new(sent, claim).citing([appended, proposed]).citing(request));
    }
    delivering_append(trace, node, index, appended).filter(|_| trace.reports(Topic::Persisted))?;
    let previous = trace.current(node, Topic::Persisted, sent.seq).next_back();
    let claim = Claim::AckNotPersisted { to, index };
    let is_early = trace.persisted(node, index, appended.seq..sent.seq).is_none();
    is_early.then(|| Fact::new(sent, claim).citing([appended]).citing(previous))
}

/// Returns a fact if a follower removed entries that it had acknowledged in the current term.
///
/// Acknowledged entries match the leader's log, and a leader never removes entries, so they can't
/// conflict with any later append in that term (*Raft §5.3*).
fn discarded_acknowledged(trace: &TraceIndex<'_>, node: NodeId, event: &Event) -> Option<Fact> {
    let (term, _) = trace.term(node, event.seq)?;
    let request = triggering_message(trace, event).and_then(SentMessage::of);
    let request = request.filter(|request| request.fields.term == Some(term))?;
    let since = trace.start(node, event.seq)?.seq;
    let acks = trace
        .sent(node, since..event.seq)
        .filter(|ack| ack.accepts(MessageKind::AppendResponse) && ack.fields.term == Some(term));
    let ack = acks.max_by_key(|ack| ack.fields.index)?;
    let (index, (before, _)) = (ack.fields.index?, trace.last_entry(node, event.seq)?);
    // Ignore a truncation if the node appends the same entries again without any disk I/O, or
    // if it keeps the entries that follow a snapshot (Raft figure 13).
    let saved = trace.history(node, Topic::Persisted, event.seq..u64::MAX).next();
    let has_no_io =
        |saved: &Event| trace.history(node, Topic::Disk, event.seq..saved.seq).count() == 0;
    let is_durable = saved.is_some_and(has_no_io)
        || !trace.reports(Topic::Persisted)
        || matches!(raft(event), Some(RaftEvent::SnapshotInstalled { .. }));
    let end = if is_durable { end_of_step(trace, node, event) } else { event };
    let (last, _) = log_end(end)?;
    let claim = Claim::DiscardedAcknowledged { to: ack.to, index, term, last };
    (last < index && index <= before.index)
        .then(|| Fact::new(event, claim).citing([ack.sent, request.sent, end]))
}

/// Returns a fact if a leader that is sending `heartbeat` has sent the follower no entries since
/// the event `appended`, despite several heartbeat responses. A lost append is normally
/// retransmitted after the first one.
pub(super) fn not_retransmitted(
    trace: &TraceIndex<'_>,
    appended: &Event,
    heartbeat: &Event,
) -> Option<Fact> {
    let SentMessage { from, to, fields, .. } = SentMessage::of(heartbeat)?;
    if fields.kind != MessageKind::Heartbeat || !is_append(appended) {
        return None;
    }
    let (_, elected) = trace.leads(from, heartbeat.seq)?;
    let mut sent = trace.sent(from, elected.seq..heartbeat.seq);
    let last = sent.rfind(|message| message.to == to && message.may_carry_entries());
    let since = appended.seq.max(last.map_or(elected.seq, |last| last.sent.seq));
    let ack = last_from(trace, from, to, heartbeat.seq, |kind| kind == MessageKind::AppendResponse);
    let responses = trace.received(from, since..heartbeat.seq).filter(|(response, _)| {
        (response.from, response.fields.kind) == (to, MessageKind::HeartbeatResponse)
    });
    let responses: Vec<&Event> = responses.map(|(_, delivery)| delivery).collect();
    let first = responses.first().filter(|_| responses.len() >= MIN_REPEATS)?;
    let fact = Fact::new(first, Claim::NotRetransmitted { to, count: responses.len() });
    let last = last.into_iter().flat_map(|last| trace.transit(last.sent).chain([last.sent]));
    Some(fact.citing([appended, heartbeat]).citing(last).citing(ack))
}

/// Returns the last of the appends that directly follow a change to a node's log in the same step,
/// or the change itself if there are none.
fn end_of_step<'a>(trace: &TraceIndex<'a>, node: NodeId, change: &'a Event) -> &'a Event {
    let log = trace.history(node, Topic::Log, change.seq.saturating_add(1)..u64::MAX);
    log.take_while(|next| next.cause == change.cause && is_append(next)).last().unwrap_or(change)
}

/// Returns a fact if a node installed a snapshot that is older than its applied index.
fn installed_old_snapshot(trace: &TraceIndex<'_>, index: u64, event: &Event) -> Option<Fact> {
    let node = node_of(event)?;
    let (applied, reported) = trace.applied(node, event.seq)?;
    let fact = Fact::new(event, Claim::InstalledOldSnapshot { index, applied });
    let snapshot = trace.last_received(node, MessageKind::Snapshot, event.seq);
    (index < applied).then(|| fact.citing([reported]).citing(snapshot.map(|message| message.sent)))
}

/// Returns a fact if a node compacted its log up to `index` without a snapshot that covers it.
fn compacted_beyond_snapshot(trace: &TraceIndex<'_>, index: u64, event: &Event) -> Option<Fact> {
    let node = node_of(event)?;
    let kinds = [RaftEventKind::SnapshotTaken, RaftEventKind::SnapshotInstalled];
    let snapshots =
        trace.current(node, Topic::Other, event.seq).filter_map(|earlier| match raft(earlier)? {
            RaftEvent::Recovered { snapshot_index: index, .. }
            | RaftEvent::SnapshotTaken { index, .. }
            | RaftEvent::SnapshotInstalled { index, .. } => Some((index, earlier)),
            _ => None,
        });
    let (snapshot, newest) = snapshots.max_by_key(|(index, _)| *index)?;
    let claim = Claim::CompactedBeyondSnapshot { index, snapshot };
    (snapshot < index && kinds.iter().all(|kind| trace.raft_events.contains(*kind)))
        .then(|| Fact::new(event, claim).citing([newest]).citing(triggering_message(trace, event)))
}

/// Returns a fact if a leader advanced its commit index to an entry from an earlier term. It may
/// count replicas only for entries from its own term (*Raft §5.4.2*).
fn committed_earlier_term(trace: &TraceIndex<'_>, index: u64, event: &Event) -> Option<Fact> {
    let node = node_of(event)?;
    // During the step in which it is elected, a node may still report a commit index that it
    // learned as a follower.
    let (term, elected) =
        trace.leads(node, event.seq).filter(|(_, elected)| elected.cause != event.cause)?;
    let (entry, appended) = trace.entry(node, index, event.seq)?;
    let (commit, _) = trace.commit(node, event.seq)?;
    let fact = Fact::new(event, Claim::CommittedEarlierTerm { entry, term });
    (entry.term < term && commit < index)
        .then(|| fact.citing([appended, elected]).citing(triggering_message(trace, event)))
}

/// Returns a fact if a node committed an entry that differs from the one at the same index in the
/// log of the node that announced the commit.
fn committed_mismatch(trace: &TraceIndex<'_>, index: u64, event: &Event) -> Option<Fact> {
    let node = node_of(event)?;
    let (own, appended) = trace.entry(node, index, event.seq)?;
    let mut received = trace.received(node, appended.seq..event.seq);
    let (message, _) = received.rfind(|(message, _)| message.fields.commit >= Some(index))?;
    let (theirs, proposed) = trace.entry(message.from, index, message.sent.seq)?;
    let claim = Claim::CommittedMismatch { from: message.from, own, theirs };
    let fact = Fact::new(event, claim).citing([appended, proposed, message.sent]);
    (own != theirs).then(|| fact.citing(triggering_message(trace, event)))
}

/// Returns a fact if a leader committed `index` although no quorum could have stored that entry.
fn committed_without_quorum(trace: &TraceIndex<'_>, index: u64, event: &Event) -> Option<Fact> {
    let node = node_of(event)?;
    let (term, _) = trace.leads(node, event.seq)?;
    let (configuration, _) = trace.configuration(node, event.seq)?;
    let (copies, acks) = copies(trace, node, (term, index), event.seq)?;
    let is_known = trace.labels(MessageKind::AppendResponse) || trace.nodes.len() == 1;
    // Some libraries match a response to its request, and don't use the index in the response.
    let (_, appended) = trace.entry(node, index, event.seq)?;
    let answered = trace.received(node, appended.seq..event.seq).filter(|(response, _)| {
        let request = triggering_message(trace, response.sent).and_then(SentMessage::of);
        let stored = trace.persisted(response.from, index, appended.seq..response.sent.seq);
        let end = request.and_then(|sent| sent.entries()).map(|sent| *sent.end());
        response.may_accept(MessageKind::AppendResponse, term)
            && (stored.is_some() || end >= Some(index))
    });
    let possible = copies.union(node_set(answered.map(|(response, _)| response.from)));
    (is_known && !configuration.has_quorum(possible)).then(|| {
        let claim = Claim::CommittedWithoutQuorum { index, copies, configuration };
        Fact::new(event, claim).citing(acks).citing(triggering_message(trace, event))
    })
}

/// Returns a fact if the term, vote or log that a node recovers in `event` is behind what it had
/// reported as persisted.
fn lost_state(trace: &TraceIndex<'_>, node: NodeId, event: &Event) -> Option<Fact> {
    let saved = trace.history(node, Topic::Persisted, 0..event.seq).next_back()?;
    let RaftEvent::Persisted { term, vote, last_index, .. } = raft(saved)? else { return None };
    let crash = trace.history(node, Topic::Process, saved.seq..event.seq).next();
    let fact = |claim| Fact::new(event, claim).citing([saved]).citing(crash);
    if let Some(recovered) = event.kind.subject().term.filter(|recovered| *recovered < term) {
        return Some(fact(Claim::LostTerm { persisted: term, recovered }));
    }
    if vote != 0
        && let Some(RaftEvent::Recovered { term: Some(recovered), vote: 0, .. }) = raft(event)
        && recovered == term
    {
        return Some(fact(Claim::LostVote { term }));
    }
    let end = end_of_step(trace, node, event);
    let (recovered, _) = log_end(end)?;
    // A truncation may reach the disk before the node reports it as persisted.
    let is_intact = trace.history(node, Topic::Log, saved.seq..event.seq).all(is_append);
    (trace.reports(Topic::Log) && is_intact && recovered < last_index)
        .then(|| fact(Claim::LostEntries { persisted: last_index, recovered }).citing([end]))
}
