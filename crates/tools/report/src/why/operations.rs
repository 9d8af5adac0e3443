//! Finds bugs in how nodes served client operations, such as early responses and stale reads.

use std::cmp::Reverse;

use squall_history::{OpId, Outcome};
use squall_system::{
    AdminRequest, ConfChange, MessageKind, NodeId, Op, Output, RaftEvent, ReadPath,
};
use squall_trace::{Event, EventKind};

use super::fact::{Claim, DisplayTime, Fact};
use super::index::{SentMessage, Topic, TraceIndex, actor_of, is_append, node_of, node_set, raft};
use super::rules;

/// Returns the events that belong to an operation.
pub(super) fn events<'a>(trace: &TraceIndex<'a>, op: OpId) -> Vec<&'a Event> {
    trace.events.iter().filter(|event| event.kind.subject().op == Some(op)).collect()
}

/// A successful operation.
struct Completed<'a> {
    id: OpId,
    op: &'a Op,
    invoked: &'a Event,
    returned: &'a Event,
    node: NodeId,
    output: &'a Output,
    /// The index at which the operation took effect, if the node reported it.
    index: Option<u64>,
}

/// Builds a [`Completed`] from the events of one operation, or returns `None` if it didn't succeed.
fn completed<'a>(events: &[&'a Event]) -> Option<Completed<'a>> {
    let invoked = *events.first()?;
    let EventKind::Invoke { id, op } = &invoked.kind else { return None };
    events.iter().find_map(|returned| {
        let EventKind::Return { node, outcome, .. } = &returned.kind else { return None };
        let Outcome::Ok { index, ref output, .. } = **outcome else { return None };
        let index = Some(index).filter(|index| *index > 0);
        (*node != 0).then_some(Completed {
            id: *id,
            op,
            invoked,
            returned,
            node: *node,
            output,
            index,
        })
    })
}

impl Completed<'_> {
    /// Creates a fact about the node that responded to this operation.
    fn fact(&self, claim: Claim) -> Fact {
        Fact { node: Some(self.node), ..Fact::new(self.returned, claim) }
    }
}

/// Returns facts that describe anything irregular in how nodes handled the operations `ops`.
pub(super) fn examine(trace: &TraceIndex<'_>, ops: &[OpId]) -> Vec<Fact> {
    let all: Vec<Vec<&Event>> = ops.iter().map(|op| events(trace, *op)).collect();
    let done: Vec<Completed<'_>> = all.iter().filter_map(|events| completed(events)).collect();
    let mut writes: Vec<_> = done.iter().filter(|write| !write.op.is_read()).collect();
    // If a read returned an overwritten value, the later write is the one that went missing.
    writes.sort_by_key(|write| Reverse(write.invoked.seq));
    let mut facts: Vec<Fact> = writes
        .into_iter()
        .filter_map(|write| {
            answered_early(trace, write).or_else(|| answered_immediately(trace, write))
        })
        .collect();
    for (op, events) in ops.iter().zip(&all).rev() {
        for read in events {
            facts.extend(
                outlived_lease(trace, *op, read).or_else(|| unsafe_read(trace, *op, events, read)),
            );
        }
    }
    facts.extend(all.iter().filter_map(|events| failed_after_proposal(events)));
    facts.extend(read_after_write(trace, &done));
    facts
}

/// Returns a fact if a node acknowledged a write in the same step in which it received it, which
/// leaves no time for replication.
fn answered_immediately(trace: &TraceIndex<'_>, write: &Completed<'_>) -> Option<Fact> {
    let attempt = trace.cause(write.returned)?;
    let EventKind::Attempt { id, attempt: number, .. } = attempt.kind else { return None };
    // A retry may be answered at once if an earlier attempt has been replicated in the meantime.
    let proposed = proposals(&events(trace, id)).first().copied();
    let proposed = proposed.filter(|first| first.cause == attempt.seq);
    let is_first = id == write.id && (number == 1 || proposed.is_some());
    let is_replicated = match trace.configuration(write.node, attempt.seq) {
        Some((configuration, _)) => !configuration.has_quorum(node_set([write.node])),
        None => trace.nodes.len() > 1,
    };
    let claim = Claim::AnsweredImmediately { op: write.id };
    (is_first && is_replicated)
        .then(|| write.fact(claim).citing([write.invoked, attempt]).citing(proposed))
}

fn proposals<'a>(events: &[&'a Event]) -> Vec<&'a Event> {
    let is_proposal = |event: &&Event| matches!(raft(event), Some(RaftEvent::Proposed { .. }));
    events.iter().copied().filter(is_proposal).collect()
}

/// Returns a fact if an operation was proposed and the client was then told that it had failed.
///
/// A proposal can still commit until a different entry is committed at its index, so reporting a
/// failure any earlier is a bug.
fn failed_after_proposal(events: &[&Event]) -> Option<Fact> {
    let failed = *events.iter().find(|event| {
        matches!(&event.kind, EventKind::Return { outcome, .. } if matches!(**outcome, Outcome::Failed(_)))
    })?;
    let proposed = *proposals(events).last()?;
    let is_forwarded = matches!(raft(proposed), Some(RaftEvent::Proposed { forwarded: true, .. }));
    let action = if is_forwarded { "forwarded" } else { "proposed" };
    let claim = Claim::FailedAfterProposal { op: failed.kind.subject().op?, action };
    // If a later attempt went to another node, the trace doesn't show the proposer's response.
    let node = node_of(proposed);
    let step = if actor_of(failed) == node { failed } else { proposed };
    Some(Fact { node, ..Fact::new(step, claim) }.citing([proposed, failed]))
}

/// Explains how another node became leader while the node that served `read` still held its lease.
/// Returns `None` if that didn't happen.
fn outlived_lease(trace: &TraceIndex<'_>, op: OpId, read: &Event) -> Option<Fact> {
    let (leader, RaftEvent::Read { path: ReadPath::Lease, .. }) = (node_of(read)?, raft(read)?)
    else {
        return None;
    };
    let (term, elected) = trace.leads(leader, read.seq)?;
    let (_, successor) = trace
        .nodes
        .iter()
        .filter_map(|node| trace.leads(node, read.seq))
        .find(|(later, _)| *later > term)?;
    for event in trace.history(leader, Topic::Other, elected.seq..successor.seq).rev() {
        if let Some(RaftEvent::Transfer { to }) = raft(event)
            && node_of(successor) == Some(to)
        {
            return Some(
                Fact::new(read, Claim::ReadAfterTransfer { op, to }).citing([event, successor]),
            );
        }
    }
    let votes = rules::dependencies(trace, successor).into_iter().filter_map(SentMessage::of);
    let contacts = votes.filter_map(|vote| {
        let (_, contact) = trace
            .received(vote.from, 0..vote.sent.seq)
            .rfind(|(message, _)| message.from == leader)?;
        Some((vote.sent.at.saturating_sub(contact.at), vote, contact))
    });
    let (gap, vote, contact) = contacts.min_by_key(|(gap, ..)| *gap)?;
    let restart = trace.history(vote.from, Topic::Process, contact.seq..vote.sent.seq).next_back();
    let gap = DisplayTime(gap);
    // If the voter restarted, it may have forgotten the lease, so blame the voter. Otherwise, blame
    // the leader, since a premature vote would normally have triggered `spec/vote-despite-leader`.
    let fact = match restart {
        Some(_) => Fact::new(vote.sent, Claim::VotedAfterContact { leader, gap }),
        None => Fact::new(read, Claim::LeaseOutlivedVote { op, voter: vote.from, leader, gap }),
    };
    Some(fact.citing([contact, vote.sent, successor, read]).citing(restart))
}

/// Returns a fact if a node acknowledged a write before it had committed the entry, or before any
/// node had persisted it.
fn answered_early(trace: &TraceIndex<'_>, write: &Completed<'_>) -> Option<Fact> {
    let (op, index, seq) = (write.id, write.index?, write.returned.seq);
    // The client receives the response later than the node sends it, so this misses some cases.
    let commits = trace.history(write.node, Topic::Commit, 0..seq);
    let (commit, committed) = trace.commit(write.node, seq)?;
    if commit < index && commits.rev().all(|event| event.kind.subject().index < Some(index)) {
        let claim = Claim::AnsweredBeforeCommit { op, index, commit };
        return Some(write.fact(claim).citing([write.invoked, committed]));
    }
    let previous = trace.history(write.node, Topic::Persisted, 0..seq).next_back()?;
    let is_early = trace.nodes.iter().all(|node| trace.persisted(node, index, 0..seq).is_none());
    is_early.then(|| write.fact(Claim::AnsweredBeforePersist { op, index }).citing([previous]))
}

/// Returns a fact if a membership change succeeded while the node that handled it was still in the
/// joint configuration, or in a configuration without that change.
pub(super) fn unfinished_change(trace: &TraceIndex<'_>, done: &Event) -> Option<Fact> {
    let EventKind::AdminDone { id: op } = done.kind else { return None };
    let events = events(trace, op);
    let request = *events
        .iter()
        .rfind(|event| matches!(event.kind, EventKind::Request { .. }) && event.seq < done.seq)?;
    let (used, configured) = trace.configuration(node_of(request)?, done.seq)?;
    let (is_new, index) = (request.seq < configured.seq, used.index);
    if !used.outgoing.is_empty() {
        let fact = Fact::new(configured, Claim::AnsweredWhileJoint { op, index });
        return is_new.then(|| fact.citing([request, done]));
    }
    let EventKind::AdminInvoke { admin, .. } = &events[0].kind else { return None };
    let AdminRequest::Reconfigure { changes, .. } = &**admin else { return None };
    let is_missing = changes.iter().any(|change| match *change {
        ConfChange::AddVoter(node) => !used.voters.contains(node),
        ConfChange::AddLearner(node) => !used.learners.contains(node),
        ConfChange::Remove(node) => used.members().contains(node),
    });
    let step = if is_new { configured } else { request };
    let fact = Fact::new(step, Claim::AnsweredWithoutChange { op, index });
    is_missing.then(|| fact.citing([events[0], request, configured, done]))
}

/// Returns a fact if `op` was proposed more than once. Repeated proposals are only harmless if
/// client sessions deduplicate them.
pub(super) fn proposed_repeatedly(trace: &TraceIndex<'_>, op: OpId) -> Option<Fact> {
    let proposals = proposals(&events(trace, op));
    let claim = Claim::ProposedRepeatedly { op, count: proposals.len() };
    Some(Fact::new(proposals.get(1)?, claim).citing(proposals))
}

/// Checks that a read that bypassed the log followed the ReadIndex protocol (*thesis §6.4*), and
/// returns a fact if it didn't.
fn unsafe_read(trace: &TraceIndex<'_>, op: OpId, events: &[&Event], read: &Event) -> Option<Fact> {
    let (node, RaftEvent::Read { path, index, .. }) = (node_of(read)?, raft(read)?) else {
        return None;
    };
    // Measure from the first attempt at this node, since the read may answer any of them.
    let arrived = *events.iter().find(|event| {
        matches!(event.kind, EventKind::Request { node: at, .. } if at == node)
            && event.seq < read.seq
    })?;
    let commits = trace.nodes.iter().filter_map(|node| trace.commit(node, arrived.seq));
    let newest = commits
        .max_by_key(|(commit, event)| (*commit, !event.seq))
        .filter(|(commit, _)| *commit > index);
    let fact = |claim| Fact::new(read, claim).citing([arrived]);
    if let Some((commit, committed)) =
        trace.commit(node, arrived.seq).filter(|(commit, _)| *commit > index)
    {
        return Some(fact(Claim::ReadBeforeApply { op, index, commit }).citing([committed]));
    }
    let is_stale = newest.is_some() && matches!(path, ReadPath::ReadIndex | ReadPath::Lease);
    if is_stale && let Some(fact) = outdated_commit(trace, op, index, [arrived, read]) {
        return Some(fact);
    }
    if path == ReadPath::FollowerReadIndex {
        let answers = |since| {
            let received = trace.received(node, since..read.seq).map(|(message, _)| message);
            received.filter(|message| message.fields.kind == MessageKind::ReadIndexResponse)
        };
        if let Some(lowest) = answers(arrived.seq).min_by_key(|answer| answer.fields.index)
            && let Some(required) = lowest.fields.index.filter(|required| *required > index)
        {
            return Some(
                fact(Claim::ReadBelowReadIndex { op, index, required }).citing([lowest.sent]),
            );
        }
        let answer = answers(0).next_back()?;
        if let Some(fact) = unconfirmed_read_index(trace, op, arrived, answer) {
            return Some(fact.citing([arrived, read]));
        }
        let (required, (committed, event)) = (answer.fields.index?, newest?);
        if required >= committed {
            let claim = Claim::ReadBelowLastReadIndex { op, index, required };
            return Some(fact(claim).citing([answer.sent]));
        }
        let claim = Claim::StaleReadIndex { to: node, index: required, op, committed };
        return Some(Fact::new(answer.sent, claim).citing([event, arrived, read]));
    }
    let (configuration, _) = trace.configuration(node, read.seq)?;
    let recent = trace
        .received(node, arrived.seq..read.seq)
        .filter(|(message, _)| message.sent.seq > arrived.seq);
    let heard = node_set(recent.map(|(message, _)| message.from).chain([node]));
    let is_suspect = path == ReadPath::ReadIndex || newest.is_some() && path != ReadPath::Session;
    (is_suspect && !configuration.has_quorum(heard)).then(|| {
        let role = trace.role(node, read.seq).map(|(_, event)| event);
        fact(Claim::ReadUnconfirmed { op, heard, configuration })
            .citing(role)
            .citing(rules::triggering_message(trace, read))
    })
}

/// Returns a fact if a leader sent the read index `answer` before a quorum had confirmed its
/// leadership. `arrived` is the event in which the follower received `op`.
///
/// Returns `None` if `answer` may belong to an older request, which a quorum may have confirmed.
fn unconfirmed_read_index(
    trace: &TraceIndex<'_>,
    op: OpId,
    arrived: &Event,
    answer: SentMessage<'_>,
) -> Option<Fact> {
    let SentMessage { from: leader, to, sent, .. } = answer;
    let (_, elected) = trace.leads(leader, sent.seq)?;
    let previous = trace
        .sent(leader, elected.seq..sent.seq)
        .rfind(|earlier| (earlier.to, earlier.fields.kind) == (to, MessageKind::ReadIndexResponse));
    let since = previous.map_or(elected.seq, |previous| previous.sent.seq);
    let mut received = trace.received(leader, since..sent.seq);
    let (request, delivery) = received
        .find(|(request, _)| (request.from, request.fields.kind) == (to, MessageKind::ReadIndex))
        .filter(|(request, _)| request.sent.seq > arrived.seq)?;
    let responses = received.filter(|(response, _)| response.sent.seq > delivery.seq);
    let heard = node_set(responses.map(|(response, _)| response.from).chain([leader]));
    let (configuration, configured) = trace.configuration(leader, sent.seq)?;
    let claim = Claim::ReadIndexUnconfirmed { to, op, heard, configuration };
    (!configuration.has_quorum(heard))
        .then(|| Fact::new(sent, claim).citing([configured, request.sent, delivery]))
}

/// Returns a fact that explains why a leader served a read at the stale index `index`: either it
/// lost its commit index in a restart, or it had not yet committed an entry in its own term.
fn outdated_commit(
    trace: &TraceIndex<'_>,
    op: OpId,
    index: u64,
    [arrived, read]: [&Event; 2],
) -> Option<Fact> {
    let node = node_of(read)?;
    let fact = |claim| Fact::new(read, claim).citing([arrived]);
    let start = trace.start(node, arrived.seq)?;
    let announced = trace.sent(node, 0..start.seq).max_by_key(|message| message.fields.commit);
    if let Some(message) = announced
        && let Some(commit) = message.fields.commit.filter(|commit| *commit > index)
    {
        let claim = Claim::ReadBelowEarlierCommit { op, index, commit };
        return Some(fact(claim).citing([message.sent, start]));
    }
    let (term, elected) = trace.leads(node, arrived.seq)?;
    let (commit, committed) = trace.commit(node, arrived.seq)?;
    let (entry, _) = trace.entry(node, commit, arrived.seq)?;
    (commit == index && committed.seq < elected.seq && entry.term < term)
        .then(|| fact(Claim::ReadBeforeOwnCommit { op, term }).citing([committed, elected]))
}

/// Finds the last operation that observed a key without returning the value of the latest write
/// that completed before it. Returns a fact that relates that operation to the write.
fn read_after_write(trace: &TraceIndex<'_>, done: &[Completed<'_>]) -> Option<Fact> {
    let observers = done
        .iter()
        .filter(|read| matches!(read.op, Op::Get { .. } | Op::Cas { .. } | Op::Call { .. }));
    let pairs = observers.filter_map(|read| {
        let writes = done.iter().filter(|write| {
            !write.op.is_read()
                && write.op.key() == read.op.key()
                && write.returned.seq < read.invoked.seq
        });
        let write = writes.max_by_key(|write| write.returned.seq)?;
        let is_seen =
            matches!(read.output, Output::Value(Some(value)) if write.op.value() == Some(value));
        (!is_seen).then_some((read, write))
    });
    let (read, write) = pairs.max_by_key(|(read, _)| read.returned.seq)?;
    let (op, cited) = (read.id, [write.invoked, write.returned]);
    let restart =
        trace.start(read.node, read.invoked.seq).filter(|start| start.seq > write.returned.seq);
    let claim = match (read.index.zip(write.index), write.id) {
        (Some((index, written)), write) if index < written => {
            Claim::ReadMissedWrite { op, index, write, written }
        }
        (Some((index, written)), write) => Claim::ReadCoveredWrite { op, index, write, written },
        (None, write) => restart.map(|_| Claim::RestartedAfterWrite { op, write })?,
    };
    Some(read.fact(claim).citing(cited).citing(restart))
}

/// Returns a fact about the first change to a node's role or log after the node received `op`, an
/// operation that it never completed.
pub(super) fn interrupted(trace: &TraceIndex<'_>, node: NodeId, op: OpId) -> Option<Fact> {
    let events = events(trace, op);
    let own: Vec<&Event> =
        events.iter().copied().filter(|event| node_of(event) == Some(node)).collect();
    let is_answered = events
        .iter()
        .any(|event| matches!(event.kind, EventKind::Return { node: from, .. } if from == node));
    let arrived = own.iter().rfind(|event| matches!(event.kind, EventKind::Request { .. }))?;
    let after = |topic| trace.history(node, topic, arrived.seq..u64::MAX);
    let changes = [after(Topic::Role).next(), after(Topic::Log).find(|event| !is_append(event))];
    let first =
        changes.into_iter().flatten().min_by_key(|event| event.seq).filter(|_| !is_answered)?;
    let appended = after(Topic::Log)
        .find(|event| is_append(event))
        .filter(|append| append.cause == arrived.cause);
    let fact = Fact::new(first, Claim::RequestInterrupted { op });
    Some(fact.citing(changes.into_iter().flatten()).citing([*arrived]).citing(appended))
}

/// Returns a fact if the leader received `op` several times and never completed it.
pub(super) fn not_serving(
    trace: &TraceIndex<'_>,
    leader: NodeId,
    op: OpId,
    end: u64,
) -> Option<Fact> {
    let (events, (_, elected)) = (events(trace, op), trace.leads(leader, end)?);
    let mut requests = events.clone();
    requests.retain(|event| {
        matches!(event.kind, EventKind::Request { node, .. } if node == leader) && event.seq < end
    });
    let last = *requests.last().filter(|_| requests.len() > 1 && completed(&events).is_none())?;
    // A leader refuses requests while it carries out an admin operation, so show the latest one.
    let admin = trace.history(leader, Topic::Other, elected.seq..end).rev().filter(|event| {
        matches!(raft(event), Some(RaftEvent::Transfer { .. } | RaftEvent::TransferEnded { .. }))
    });
    let claim = Claim::NotServing { op, count: requests.len() };
    Some(Fact::new(last, claim).citing([elected]).citing(admin.take(2)))
}
