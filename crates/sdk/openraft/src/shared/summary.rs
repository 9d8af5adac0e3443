//! Summarizes openraft's requests and responses for traces.

use squall_system::{MessageKind, MessageSummary, Role};

use super::openraft::raft::AppendEntriesRequest;
use super::{LogId, SupportedTypes, Vote, ballot, position};
use crate::tracker::{Tracker, reported_term};

/// Returns the trace summary of a message whose sender had the given `vote`.
pub(super) fn message<C: SupportedTypes>(
    kind: MessageKind,
    name: &str,
    vote: &Vote<C>,
) -> MessageSummary {
    MessageSummary::new(kind).with_name(name).with_term(reported_term(ballot::<C>(vote).term))
}

/// Returns the summary of a request that refers to the log entry `id`.
pub(super) fn request<C: SupportedTypes>(
    kind: MessageKind,
    name: &str,
    vote: &Vote<C>,
    id: Option<&LogId<C>>,
) -> MessageSummary {
    let position = position::<C>(id);
    message::<C>(kind, name, vote)
        .with_index(position.index)
        .with_log_term(reported_term(position.term))
}

/// Returns the estimated size of a request that carries `data_bytes` bytes of a snapshot.
pub(super) fn snapshot_bytes(data_bytes: usize) -> u32 {
    const OVERHEAD_BYTES: usize = 128;
    u32::try_from(OVERHEAD_BYTES + data_bytes).unwrap_or(u32::MAX)
}

/// Returns the trace summary of an append request, or `None` if the request must be dropped by the
/// workaround for stale leaders.
pub(super) fn append<C: SupportedTypes>(
    append: &AppendEntriesRequest<C>,
    tracker: &Tracker,
) -> Option<MessageSummary> {
    let AppendEntriesRequest { vote, prev_log_id, entries, leader_commit } = append;

    // A leader that has removed itself steps down without a new vote.
    let term = ballot::<C>(vote).term;
    let is_stale =
        tracker.read(|state| term < state.raft.ballot.term || state.role() != Role::Leader);
    if is_stale && tracker.workarounds.drop_stale_appends {
        return None;
    }

    let summary =
        request::<C>(MessageKind::Append, "AppendEntriesRequest", vote, prev_log_id.as_ref());
    let bytes = tracker.read(|state| state.append_bytes(summary.index.unwrap_or(0), entries.len()));
    let commit = position::<C>(leader_commit.as_ref()).index;
    Some(summary.with_entries(entries.len() as u32).with_commit(commit).with_bytes(bytes))
}
