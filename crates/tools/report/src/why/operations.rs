//! Finds early responses and stale reads among the operations that a violation cites.

use std::collections::BTreeMap;

use squall_history::line::parse_op_id;
use squall_history::{OpId, Outcome};
use squall_system::{Op, Output, RaftEvent, ReadPath, Role, Value};
use squall_trace::{Event, EventKind, ReplyKind, Violation};

use super::fact::{Claim, DisplayTime, Fact};
use super::history::Subject;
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
    pub(super) index: Option<u64>,
    events: Vec<&'a Event>,
}

/// Returns an operation if it has succeeded.
pub(super) fn completed(trace: Trace<'_>, id: OpId) -> Option<Completed<'_>> {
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
    let missed = write_and_read(trace, ops).map(|(write, _)| write);
    let early = missed.as_ref().or(writes.first().copied()).and_then(|write| {
        let replaced = Subject::value(trace, write.id).answered_after_replacing(trace, write);
        replaced
            .or_else(|| answered_immediately(trace, write))
            .or_else(|| answered_before_commit(trace, write))
    });

    let stale = reads.iter().rev().find_map(|read| {
        let mut earlier = writes.iter().filter(|write| write.returned.seq < read.invoked.seq);
        let lagging = earlier.find_map(|write| {
            missed_write(read, write).or_else(|| unapplied_write(trace, read, write))
        });
        lagging.or_else(|| served_as_old_leader(trace, read))
    });

    // A read that goes through the log can also be answered with the result of another entry.
    let culprit = done.last().filter(|done| done.op.is_read());
    let crossed = culprit
        .and_then(|read| Subject::value(trace, read.id).answered_after_replacing(trace, read));
    crossed.into_iter().chain(early).chain(stale).collect()
}

/// Returns the state in which a node answered the last of `ops`, if it reports its progress.
pub(super) fn state_at_reply(trace: Trace<'_>, ops: &[OpId]) -> Option<Fact> {
    let replied = completed(trace, *ops.last()?)?.replied;
    let state = trace.state_before(replied.seq).node(node_of(replied)?)?;
    if state.commit.is_none() && state.applied.is_none() {
        return None;
    }
    let at = DisplayTime(replied.at);
    Some(Fact::new(replied, Claim::StateAtReply { at, state: Box::new(state) }))
}

/// Returns the last read among `ops`, and the last write among them that completed before that read
/// began. A write whose value the read lacks comes first. A compare-and-swap that is at fault
/// counts as a read.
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
    let is_missed = |write: &Completed<'_>| !has_seen(&read, write.op);
    Some((earlier.max_by_key(|write| (is_missed(write), write.invoked.seq))?, read))
}

/// Returns `true` if the value of `write` is the result of `read`, or one of its appended parts.
fn has_seen(read: &Completed<'_>, write: &Op) -> bool {
    let Some((seen, written)) = value_of(read.returned).zip(write.value()) else { return false };
    seen == written || seen.split_inclusive(|byte| *byte == b';').any(|part| *part == **written)
}

/// Returns the operations among `ops` that the message of `violation` names.
///
/// The others only complete the proof, and any of several correct operations would have done so.
pub(super) fn named_in(violation: &Violation, ops: &[OpId]) -> Vec<OpId> {
    let words = violation.message.split(|c: char| !c.is_alphanumeric() && c != '.');
    let named = Vec::from_iter(words.filter_map(|word| parse_op_id(word.trim_end_matches('.'))));
    ops.iter().copied().filter(|op| named.contains(op)).collect()
}

/// Returns the invocations of the writes to the key of `ops` that may have taken effect between
/// the start of the first of `ops` and the event `end`, latest first.
pub(super) fn writes_between<'a>(trace: Trace<'a>, ops: &[OpId], end: u64) -> Vec<&'a Event> {
    let Some(key) = ops.last().and_then(|op| trace.operation(*op)).map(Op::key) else {
        return Vec::new();
    };

    let mut writes = BTreeMap::new();
    let mut has_started = false;
    for event in trace.between(0..end) {
        match &event.kind {
            EventKind::Invoke { id, op } => {
                has_started |= ops.contains(id);
                if op.key() == key && !op.is_read() {
                    writes.insert(*id, event);
                }
            }
            EventKind::Return { id, outcome, .. } => {
                let is_ineffective = matches!(
                    **outcome,
                    Outcome::Failed(_) | Outcome::Ok { output: Output::Swapped(false), .. }
                );
                if is_ineffective || !has_started {
                    writes.remove(id);
                }
            }
            _ => {}
        }
    }
    super::sorted(writes.into_values()).into_iter().rev().collect()
}

/// Returns `true` if the node may only have passed on another node's answer in the event `reply`.
pub(super) fn may_have_relayed(trace: Trace<'_>, reply: &Event) -> bool {
    let EventKind::Reply { node, .. } = reply.kind else { return false };
    let state = trace.state_before(reply.seq).node(node);
    if state.is_some_and(|state| state.applied.is_some() || state.role == Some(Role::Leader.name()))
    {
        return false;
    }

    let is_request = |event: &Event| {
        event.kind.name() == "op.request" && event.kind.subject().op == reply.kind.subject().op
    };
    let mut since_request =
        trace.at(node, 0..reply.seq).rev().take_while(|event| !is_request(event));
    since_request.any(|event| matches!(event.kind, EventKind::Receive { .. }))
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

/// Returns a fact if a node served `read` as the leader, although another had replaced it by then.
fn served_as_old_leader(trace: Trace<'_>, read: &Completed<'_>) -> Option<Fact> {
    let node = node_of(read.replied)?;
    let state = trace.state_before(read.replied.seq).node(node)?;
    let elected = trace
        .between(0..read.invoked.seq)
        .iter()
        .rfind(|event| event.kind.new_leader().is_some())?;
    let leader = node_of(elected).filter(|leader| *leader != node)?;
    let mut later = trace.at(node, elected.seq..read.replied.seq);
    if state.role != Some(Role::Leader.name())
        || later.any(|event| event.kind.new_leader().is_some())
    {
        return None;
    }

    // Without terms, this needs a system that also reports when a leader steps down.
    let is_replaced = match state.term {
        Some(term) => {
            trace.state_before(elected.seq.saturating_add(1)).node(leader)?.term > Some(term)
        }
        None => trace
            .0
            .iter()
            .any(|event| matches!(event.kind, EventKind::Role { role: Role::Follower, .. })),
    };
    let claim = Claim::ServedAsOldLeader { op: read.id, leader, at: DisplayTime(elected.at) };
    is_replaced.then(|| Fact::new(read.replied, claim).citing([elected]))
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
