//! Finds early responses and stale reads among the operations that a violation cites.

use std::collections::BTreeMap;

use squall_history::{OpId, Outcome};
use squall_system::{EffectKind, NodeId, Op, Output, RaftEvent, ReadPath, Role, Value};
use squall_trace::{Event, EventKind, FaultKind, ReplyKind};

use super::fact::{Claim, DisplayTime, Fact};
use super::index::{Trace, node_of, raft};

/// A successful operation.
pub(super) struct Completed<'a> {
    pub(super) id: OpId,
    pub(super) op: &'a Op,
    pub(super) invoked: &'a Event,
    pub(super) replied: &'a Event,
    returned: &'a Event,
    path: ReadPath,
    /// The index at which the operation took effect, if the node reported it.
    index: Option<u64>,
    events: Vec<&'a Event>,
}

fn completed(trace: Trace<'_>, id: OpId) -> Option<Completed<'_>> {
    let events = trace.of_operation(id);
    let invoked = *events.first()?;
    let returned = *events.iter().find(|event| matches!(event.kind, EventKind::Return { .. }))?;
    let (EventKind::Invoke { op, .. }, EventKind::Return { outcome, .. }) =
        (&invoked.kind, &returned.kind)
    else {
        return None;
    };

    let Outcome::Ok { index, path, .. } = **outcome else { return None };
    let replied =
        trace.cause(returned).filter(|reply| matches!(reply.kind, EventKind::Reply { .. }))?;
    Some(Completed {
        id,
        op,
        invoked,
        replied,
        returned,
        path,
        index: (index > 0).then_some(index),
        events,
    })
}

/// Returns facts about the responses to `ops` that no correct node could have given.
pub(super) fn examine(trace: Trace<'_>, ops: &[OpId]) -> Vec<Fact> {
    let done: Vec<Completed<'_>> = ops.iter().filter_map(|op| completed(trace, *op)).collect();
    let (reads, mut writes): (Vec<_>, Vec<_>) = done.iter().partition(|done| done.op.is_read());

    // If a read returned an overwritten value, the later write is the one that went missing.
    writes.sort_by_key(|write| std::cmp::Reverse(write.invoked.seq));
    let early = writes.first().and_then(|write| {
        answered_immediately(trace, write).or_else(|| answered_before_commit(trace, write))
    });

    let stale = reads.iter().rev().find_map(|read| {
        let mut earlier = writes.iter().filter(|write| write.returned.seq < read.invoked.seq);
        let lagging = earlier.find_map(|write| {
            missed_write(read, write).or_else(|| unapplied_write(trace, read, write))
        });
        lagging
            .or_else(|| served_after_absence(trace, read))
            .or_else(|| served_as_old_leader(trace, read))
            .or_else(|| served_without_leader(trace, read))
    });
    early.into_iter().chain(stale).collect()
}

/// Returns the state in which a node answered the last of `ops`, if it reports its progress.
pub(super) fn state_at_reply(trace: Trace<'_>, ops: &[OpId]) -> Option<Fact> {
    let replied = completed(trace, *ops.last()?)?.replied;
    let state = trace.state_before(replied.seq).node(node_of(replied)?)?;
    if state.commit.is_none() && state.applied.is_none() {
        return None;
    }
    Some(Fact::new(replied, Claim::State { state: Box::new(state) }))
}

/// Returns the last read among `ops`, and the last write among them that completed before that read
/// began. A compare-and-swap that is at fault counts as a read.
pub(super) fn write_and_read<'a>(
    trace: Trace<'a>,
    ops: &[OpId],
) -> Option<(Completed<'a>, Completed<'a>)> {
    let done = ops.iter().filter_map(|op| completed(trace, *op));
    let is_read = |done: &Completed<'_>| {
        done.op.is_read() || matches!(done.op, Op::Cas { .. }) && Some(&done.id) == ops.last()
    };
    let (reads, writes): (Vec<_>, Vec<_>) = done.partition(is_read);
    let read = reads.into_iter().max_by_key(|read| read.invoked.seq)?;
    let earlier = writes.into_iter().filter(|write| write.returned.seq < read.invoked.seq);
    Some((earlier.max_by_key(|write| write.invoked.seq)?, read))
}

/// Returns a fact if the last of `ops` saw the value of a put that had been replaced, and the put may
/// have taken effect again. That is how an internal retry appears to clients.
///
/// Either a node has logged the put a second time, or the put was still unanswered when its value
/// was replaced.
pub(super) fn repeated_put(trace: Trace<'_>, ops: &[OpId]) -> Option<Fact> {
    let read = completed(trace, *ops.last()?)?;
    let value = value_of(read.returned)?;
    let mut puts = trace.between(0..read.replied.seq).iter().filter_map(|event| {
        let EventKind::Invoke { id, op } = &event.kind else { return None };
        (op.value() == Some(value) && op.key() == read.op.key()).then_some((*id, event))
    });
    let (Some((put, invoked)), None) = (puts.next(), puts.next()) else { return None };

    // A put that arrived several times may have been repeated by its client, and not by the node.
    let events = trace.of_operation(put);
    let mut requests =
        events.iter().filter(|event| matches!(event.kind, EventKind::Request { .. }));
    let (Some(request), None) = (requests.next(), requests.next()) else { return None };

    let others: Vec<OpId> = ops.iter().copied().filter(|op| ![put, read.id].contains(op)).collect();
    let period = trace.between(invoked.seq..read.replied.seq.max(invoked.seq));
    if let Some(fact) = stored_twice(period, put, &others) {
        return Some(fact);
    }

    // The cited operation that began last is the one that replaced the value, or saw it replaced.
    let later = others.iter().filter_map(|op| completed(trace, *op));
    let later = later.max_by_key(|later| later.invoked.seq)?;
    let mut earlier = period.iter().take_while(|event| event.seq < later.invoked.seq);
    let seen = earlier.clone().find(|event| value_of(event) == Some(value))?;
    let is_answer = |event: &Event| {
        matches!(event.kind, EventKind::Reply { result: ReplyKind::Ok, .. })
            && event.kind.subject().op == Some(put)
    };
    if earlier.any(is_answer) {
        return None;
    }

    let claim = Claim::MayHaveRunTwice { op: put, read: seen.kind.subject().op?, later: later.id };
    Some(Fact::new(request, claim).citing([seen, later.invoked]))
}

/// Returns a fact if the last of `ops` read a value that was written to another key.
pub(super) fn value_of_other_key(trace: Trace<'_>, ops: &[OpId]) -> Option<Fact> {
    let read = completed(trace, *ops.last()?)?;
    let value = value_of(read.returned)?;
    trace.between(0..read.replied.seq).iter().find_map(|invoked| {
        let EventKind::Invoke { id, op } = &invoked.kind else { return None };
        if op.key() == read.op.key() || id.identifying_value(op)? != value {
            return None;
        }
        let claim = Claim::ValueOfOtherKey { op: read.id, write: *id };
        Some(Fact::new(read.replied, claim).citing([invoked, read.returned]))
    })
}

/// Returns a fact if the last of `ops` read an altered copy of the value of a put. Each value starts
/// with an ID such as `4.1_`, which survives most truncations and mistakes in escaping.
pub(super) fn altered_value(trace: Trace<'_>, ops: &[OpId]) -> Option<Fact> {
    let read = completed(trace, *ops.last()?)?;
    let value = value_of(read.returned)?;
    let earlier = trace.between(0..read.replied.seq);
    let writes_it = |event: &Event| matches!(&event.kind, EventKind::Invoke { op, .. } if op.value() == Some(value));
    if earlier.iter().any(writes_it) {
        return None;
    }

    earlier.iter().find_map(|invoked| {
        let EventKind::Invoke { id, op } = &invoked.kind else { return None };
        let sent = op.value().filter(|_| op.key() == read.op.key())?;
        let kept = sent.iter().zip(value).take_while(|(sent, read)| sent == read).count();

        // A longer value may be the result of an append.
        let id_bytes = sent.iter().position(|byte| *byte == b'_')? + 1;
        if !(id_bytes..sent.len()).contains(&kept) {
            return None;
        }
        let claim = Claim::AlteredValue { op: read.id, write: *id, kept, sent: sent.len() };
        Some(Fact::new(read.replied, claim).citing([invoked, read.returned]))
    })
}

/// Returns a fact if a node has appended the value of `put` to a file both before and after that of
/// one of the `others`, without truncating or replacing the file in between.
fn stored_twice(events: &[Event], put: OpId, others: &[OpId]) -> Option<Fact> {
    /// The first append of the put to a file, and the append of another operation that followed it.
    type Progress<'a> = (&'a Event, Option<(OpId, &'a Event)>);

    let mut files: BTreeMap<(NodeId, &str), Progress<'_>> = BTreeMap::new();
    for event in events {
        let EventKind::Disk { node, act, path, values, error: None, .. } = &event.kind else {
            continue;
        };
        let file = (*node, &**path);
        let other = others.iter().find(|other| values.contains(other));

        match (act, files.get_mut(&file)) {
            (EffectKind::Append, Some((first, Some((later, between)))))
                if values.contains(&put) =>
            {
                let claim = Claim::StoredTwice { op: put, later: *later, path: path.to_string() };
                return Some(Fact::new(event, claim).citing([*first, *between]));
            }
            (EffectKind::Append, Some((_, between @ None))) => {
                *between = other.map(|other| (*other, event));
            }
            (EffectKind::Append, None) if values.contains(&put) => {
                files.insert(file, (event, None));
            }
            (EffectKind::Append | EffectKind::Sync, _) => {}
            _ => drop(files.remove(&file)),
        }
    }
    None
}

/// Returns a fact if the node that answered `read` had been paused or cut off when another node became
/// the leader.
fn served_after_absence(trace: Trace<'_>, read: &Completed<'_>) -> Option<Fact> {
    let node = node_of(read.replied)?;
    let elected = trace.between(0..read.replied.seq).iter().rfind(|event| is_election(event))?;
    let leader = node_of(elected).filter(|leader| *leader != node)?;

    let (start, absence, end) = trace.between(0..elected.seq).iter().rev().find_map(|start| {
        let EventKind::FaultStart { fault, kind, detail } = &start.kind else { return None };
        let is_cut =
            [(node, leader), (leader, node)].iter().any(|link| detail.links.contains(link));
        let absence = match kind {
            FaultKind::Pause if detail.nodes.contains(node) => "paused",
            FaultKind::Partition | FaultKind::Clog if is_cut => "cut off",
            _ => return None,
        };

        let mut later = trace.between(start.seq..read.replied.seq).iter();
        let end = later.find(|end| end.kind == EventKind::FaultEnd { fault: *fault, kind: *kind });
        end.is_none_or(|end| end.seq > elected.seq).then_some((start, absence, end))
    })?;

    // After a restart, or once it has served another value, the node is not simply behind.
    let back = end.map_or(read.invoked.seq, |end| end.seq).min(read.invoked.seq);
    let has_caught_up = |event: &Event| match event.kind {
        EventKind::Start { node: event_node, .. } => event_node == node,
        EventKind::Return { node: event_node, id, .. }
            if event_node == node && value_of(event).is_some() =>
        {
            value_of(event) != value_of(read.returned)
                && completed(trace, id).is_some_and(|other| other.op.key() == read.op.key())
        }
        _ => false,
    };
    if trace.between(back..read.invoked.seq).iter().any(has_caught_up) {
        return None;
    }

    let since = DisplayTime(start.at);
    let until = DisplayTime(end.unwrap_or(read.replied).at);
    let at = DisplayTime(elected.at);
    let claim = Claim::ServedAfterAbsence { op: read.id, absence, since, until, leader, at };
    Some(Fact::new(read.replied, claim).citing([start, elected]))
}

/// Returns `true` if a node becomes the leader in `event`.
pub(super) fn is_election(event: &Event) -> bool {
    event.kind.new_leader().is_some()
}

/// Returns the value that a read has returned, if `event` is the end of one.
fn value_of(event: &Event) -> Option<&Value> {
    let EventKind::Return { outcome, .. } = &event.kind else { return None };
    let Outcome::Ok { output: Output::Value(value), .. } = &**outcome else { return None };
    value.as_ref()
}

/// Returns a fact if `read` has no index, but came from a node that had not applied `write`.
fn unapplied_write(trace: Trace<'_>, read: &Completed<'_>, write: &Completed<'_>) -> Option<Fact> {
    let (None, Some(written)) = (read.index, write.index) else { return None };
    let applied = trace.state_before(read.replied.seq).node(node_of(read.replied)?)?.applied?;
    if applied >= written {
        return None;
    }

    let claim = Claim::ReadBeforeApplying { op: read.id, applied, write: write.id, written };
    Some(Fact::new(read.replied, claim).citing([write.returned]))
}

/// Returns a fact if the node that served `read` received it as a leader that had been replaced.
fn served_as_old_leader(trace: Trace<'_>, read: &Completed<'_>) -> Option<Fact> {
    let node = node_of(read.replied)?;
    let received = read.events.iter().copied().rfind(|event| {
        matches!(event.kind, EventKind::Request { node: at, .. } if at == node)
            && event.seq < read.replied.seq
    })?;
    let state = trace.state_before(received.seq).node(node)?;
    if state.role != Some(Role::Leader.name()) {
        return None;
    }

    let Some(term) = state.term else { return served_after_election(trace, read, received) };
    trace.between(0..read.invoked.seq).iter().rev().find_map(|elected| {
        let leader_term = match (&elected.kind, raft(elected)) {
            (EventKind::Role { role: Role::Leader, term, .. }, _) => (*term)?,
            (_, Some(RaftEvent::Role { role: Role::Leader, term, .. })) => term,
            _ => return None,
        };
        let leader = node_of(elected)?;
        if leader == node || leader_term <= term {
            return None;
        }

        let claim = Claim::ServedAsOldLeader { op: read.id, term, leader, leader_term };
        Some(Fact::new(received, claim).citing([elected]))
    })
}

/// Returns a fact if another node became the leader after the one that `received` the `read`. Without
/// terms, this needs a system that also reports when a leader steps down.
fn served_after_election(trace: Trace<'_>, read: &Completed<'_>, received: &Event) -> Option<Fact> {
    if !trace.0.iter().any(|event| has_role(event, Role::Follower)) {
        return None;
    }

    let node = node_of(received)?;
    let old_election =
        trace.at(node, 0..received.seq).rfind(|event| has_role(event, Role::Leader))?;
    let later = trace.between(old_election.seq..read.invoked.seq);
    let elected = later.iter().rfind(|event| has_role(event, Role::Leader))?;
    let leader = node_of(elected)?;
    if leader == node {
        return None;
    }

    let claim = Claim::ServedAfterElection { op: read.id, leader, at: DisplayTime(elected.at) };
    Some(Fact::new(received, claim).citing([elected]))
}

/// Returns `true` if `event` says that the status of a node now has the role `wanted`.
fn has_role(event: &Event, wanted: Role) -> bool {
    matches!(event.kind, EventKind::Role { role, .. } if role == wanted)
}

/// Returns a fact if the system reports its leaders, and had none while `read` was in flight.
fn served_without_leader(trace: Trace<'_>, read: &Completed<'_>) -> Option<Fact> {
    let elected = trace.between(0..read.replied.seq).iter().rfind(|event| is_election(event))?;
    let states = trace.state_before(read.invoked.seq);
    let has_leader = states.nodes().any(|(_, state)| state.role == Some(Role::Leader.name()));
    if has_leader || elected.seq >= read.invoked.seq {
        return None;
    }

    Some(Fact::new(read.replied, Claim::ServedWithoutLeader { op: read.id }).citing([read.invoked]))
}

/// Returns a fact if a node acknowledged a write in the same step in which it received it, which
/// leaves no time for replication.
fn answered_immediately(trace: Trace<'_>, write: &Completed<'_>) -> Option<Fact> {
    let attempt = trace.cause(write.replied).filter(|cause| write.events.contains(cause))?;

    let count = |is_counted: fn(&EventKind) -> bool| {
        write
            .events
            .iter()
            .filter(|event| event.seq <= write.replied.seq && is_counted(&event.kind))
            .count()
    };

    // A retry may be answered at once if an earlier attempt was accepted. Such an attempt has no
    // reply, because the client would not have retried after a successful one.
    let is_first = count(|kind| matches!(kind, EventKind::Request { .. }))
        == count(|kind| {
            matches!(kind, EventKind::Reply { result: ReplyKind::Ok | ReplyKind::Refused, .. })
        });

    let state = trace.state_before(write.replied.seq);
    let node = node_of(write.replied)?;
    let is_replicated = match state.node(node)?.members {
        Some(used) => !used.has_quorum([node].into_iter().collect()),
        // Without reported configurations, only the initial one is known.
        None => {
            state.nodes().count() > 1
                && !trace
                    .between(0..attempt.seq)
                    .iter()
                    .any(|event| matches!(event.kind, EventKind::AdminInvoke { .. }))
        }
    };
    if !is_first || !is_replicated || write.path == ReadPath::Session {
        return None;
    }

    let received = write.events.iter().copied().find(|event| event.cause == attempt.seq);
    Some(Fact::new(write.replied, Claim::AnsweredImmediately { op: write.id }).citing(received))
}

/// Returns a fact if a client learned of a write's success before any node had committed it.
fn answered_before_commit(trace: Trace<'_>, write: &Completed<'_>) -> Option<Fact> {
    let index = write.index?;
    let commits =
        trace.between(0..write.returned.seq).iter().filter_map(|event| match raft(event)? {
            RaftEvent::Commit { index } => Some((index, event)),
            _ => None,
        });
    let (commit, committed) = commits.max_by_key(|(commit, _)| *commit)?;
    if commit >= index {
        return None;
    }

    let claim = Claim::AnsweredBeforeCommit { op: write.id, index };
    Some(Fact::new(write.replied, claim).citing([committed]))
}

/// Returns a fact if `read` was served at a lower index than the earlier `write`.
fn missed_write(read: &Completed<'_>, write: &Completed<'_>) -> Option<Fact> {
    let index = read.index?;
    let written = write.index?;
    if index >= written {
        return None;
    }

    let claim = Claim::ReadMissedWrite { op: read.id, index, write: write.id, written };
    let served = read.events.iter().copied().rfind(|event| {
        matches!(raft(event), Some(RaftEvent::Read { .. }))
            && node_of(event) == node_of(read.replied)
    });
    Some(Fact::new(served.unwrap_or(read.replied), claim).citing([write.returned]))
}
