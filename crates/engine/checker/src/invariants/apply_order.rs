//! Each node applies entries in log order, exactly once per incarnation, and only after they are
//! committed (Raft §5.3; `lastApplied` in figure 2).

use squall_system::RaftEvent;

use crate::replica::Replica;
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// entries are applied in order, without gaps, and only once committed (Raft §5.3)
    "apply-order" needs Apply {
        /// a node applied the same index twice
        Again = "again",
        /// a node skipped an index when applying entries
        Gap = "gap",
        /// a node applied an entry beyond its commit index
        Uncommitted = "uncommitted",
    }
}

/// Checks an apply event against the state of `replica` before the event.
pub(crate) fn observe(event: NodeEvent<'_>, replica: &Replica, findings: &mut ViolationLog) {
    let RaftEvent::Apply { index, .. } = *event.note else { return };
    let (node, last) = (event.node, replica.applied);
    let mut report = |kind, since, message| {
        findings.report(kind, &[(node, since), (node, event.seq)], message);
    };
    let since = &replica.since;
    if index <= last {
        report(
            Kind::Again,
            since.applied,
            format!("n{node} applied index {index} again after it had applied up to index {last}"),
        );
    } else if index > last + 1 {
        report(
            Kind::Gap,
            since.applied,
            format!(
                "n{node} skipped entries: it applied index {index} directly after index {last}"
            ),
        );
    }
    // Skip this check for systems that don't report their commit index.
    if replica.reports_commit && index > replica.commit {
        let commit = replica.commit;
        report(
            Kind::Uncommitted,
            since.commit,
            format!("n{node} applied index {index} while its commit index was only {commit}"),
        );
    }
}
