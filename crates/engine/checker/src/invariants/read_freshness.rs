//! A linearizable read reflects every entry that was committed before its request reached the
//! serving node (thesis §6.4).
//!
//! The linearizability check notices a stale read only if it happens to be for a key that has
//! changed. This check compares log indexes, so it catches every one.
//!
//! Local reads are exempt because they make no freshness guarantee. So are responses replayed from
//! the session table, which date from an earlier attempt.

use squall_system::{RaftEvent, ReadPath};

use crate::requests::ReceivedRequest;
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// a read reflects all entries committed before it was received (thesis §6.4)
    ReadFreshness needs Read, Commit {
        /// a node served a read from a state that lacked earlier commits
        Stale = "stale" from [READ, COMMIT],
    }
}

/// Checks that a served read reflects every entry that was committed when the node received
/// `request`.
pub(crate) fn observe(
    event: NodeEvent<'_>,
    request: ReceivedRequest,
    violations: &mut ViolationLog,
) {
    let RaftEvent::Read { path, index, .. } = *event.raft_event else { return };
    let promises = match path {
        ReadPath::Log | ReadPath::ReadIndex | ReadPath::FollowerReadIndex | ReadPath::Lease => true,
        ReadPath::Session | ReadPath::Local | ReadPath::Stale => false,
    };

    let committed = request.committed;
    if promises && index < committed.value {
        violations.report_for_op(
            request.id,
            Kind::Stale,
            &[(committed.node, committed.seq), (event.node, request.seq), (event.node, event.seq)],
            format!(
                "n{} served a stale {} read from its state at index {index}: n{} had committed \
                 index {} before the request arrived",
                event.node,
                path.name(),
                committed.node,
                committed.value
            ),
        );
    }
}
