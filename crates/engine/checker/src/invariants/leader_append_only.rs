//! Leader append-only: a leader never overwrites or deletes entries in its own log (Raft §5.3).

use squall_system::{RaftEvent, RaftTerm, Role};

use crate::replica::Replica;
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// a leader never overwrites or deletes entries in its own log (Raft §5.3)
    LeaderAppendOnly needs Leader, Append {
        /// a leader truncated its own log
        Truncated = "truncated" from [LOG, ROLE],
    }
}

/// Checks a truncation against the state of `replica` before the event.
pub(crate) fn observe(event: NodeEvent<'_>, replica: &Replica, violations: &mut ViolationLog) {
    let RaftEvent::Truncate { from } = *event.raft_event else { return };
    if replica.role == Role::Leader && from <= replica.log.last_index() {
        let message = format!(
            "n{}, the leader of term {}, truncated entries {from} to {} from its own log",
            event.node,
            RaftTerm(replica.term),
            replica.log.last_index()
        );
        let earlier = [replica.since.role, replica.log.seq_at(from)];
        violations.report_at(event, Kind::Truncated, &earlier, message);
    }
}
