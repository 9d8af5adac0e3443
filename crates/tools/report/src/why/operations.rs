//! Finds early responses and stale reads among the operations that a violation cites.

use squall_history::{OpId, Outcome};
use squall_system::{Op, RaftEvent, ReadPath};
use squall_trace::{Event, EventKind, ReplyKind};

use super::fact::{Claim, Fact};
use super::index::{Trace, node_of, raft};

/// A successful operation.
struct Completed<'a> {
    id: OpId,
    op: &'a Op,
    invoked: &'a Event,
    replied: &'a Event,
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
    let stale = reads
        .iter()
        .rev()
        .find_map(|read| writes.iter().find_map(|write| missed_write(read, write)));
    early.into_iter().chain(stale).collect()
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
    let fact = Fact::new(write.replied, Claim::AnsweredImmediately { op: write.id });
    let received = write.events.iter().copied().find(|event| event.cause == attempt.seq);
    (is_first && is_replicated && write.path != ReadPath::Session).then(|| fact.citing(received))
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
    let claim = Claim::AnsweredBeforeCommit { op: write.id, index };
    (commit < index).then(|| Fact::new(write.replied, claim).citing([committed]))
}

/// Returns a fact if `read` was served at a lower index than a write that completed before it began.
fn missed_write(read: &Completed<'_>, write: &Completed<'_>) -> Option<Fact> {
    let (index, written) =
        read.index.zip(write.index).filter(|(index, written)| index < written)?;
    let claim = Claim::ReadMissedWrite { op: read.id, index, write: write.id, written };
    let served = read.events.iter().copied().rfind(|event| {
        matches!(raft(event), Some(RaftEvent::Read { .. }))
            && node_of(event) == node_of(read.replied)
    });
    let fact = Fact::new(served.unwrap_or(read.replied), claim).citing([write.returned]);
    (write.returned.seq < read.invoked.seq).then_some(fact)
}
