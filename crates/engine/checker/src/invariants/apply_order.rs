//! Each node applies entries in log order, exactly once per incarnation, and only after they are
//! committed (Raft §5.3; `lastApplied` in figure 2).

use squall_system::{RaftEvent, RaftEventKind};

use crate::replica::Replica;
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// entries are applied in order, without gaps, and only once committed (Raft §5.3)
    ApplyOrder needs Apply {
        /// a node applied the same index twice
        Again = "again" from [APPLY],
        /// a node skipped an index when applying entries
        Gap = "gap" from [APPLY, SNAPSHOT_INSTALLED],
        /// a node applied an entry beyond its commit index
        Uncommitted = "uncommitted" from [APPLY, COMMIT, RECOVERED, SNAPSHOT_INSTALLED],
    }
}

/// Checks an apply event against the state of `replica` before the event.
pub(crate) fn observe(event: NodeEvent<'_>, replica: &Replica, violations: &mut ViolationLog) {
    let RaftEvent::Apply { index, .. } = *event.raft_event else { return };
    let node = event.node;
    let last = replica.applied;
    // A node that doesn't report its recovery may resume at any index.
    let knows_last = last > 0 || violations.available().contains(RaftEventKind::Recovered);

    let since = &replica.since;

    if index <= last {
        let message =
            format!("n{node} applied index {index} again after it had applied up to index {last}");
        violations.report_at(event, Kind::Again, &[since.applied], message);
    } else if index - 1 > last && knows_last {
        let message = format!(
            "n{node} skipped entries: it applied index {index} directly after index {last}"
        );
        violations.report_at(event, Kind::Gap, &[since.applied], message);
    }

    if index > replica.commit {
        let commit = replica.commit;
        let message =
            format!("n{node} applied index {index} while its commit index was only {commit}");
        violations.report_at(event, Kind::Uncommitted, &[since.commit], message);
    }
}
