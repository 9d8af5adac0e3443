//! Committed entries are applied in the order of the log, each once and none left out, and no
//! entry is applied before it is committed (*Raft §5.3; figure 2: lastApplied*).

use squall_system::Note;

use crate::findings::{Findings, NodeNote};
use crate::replica::Replica;

invariant! {
    /// entries are applied once committed, in order, none left out (section 5.3)
    "apply-order" needs Apply {
        /// a node applied an entry a second time
        Again = "again",
        /// a node applied an entry and had left out one before it
        Gap = "gap",
        /// a node applied an entry that it did not know to be committed
        Uncommitted = "uncommitted",
    }
}

/// Checks a note against `replica` as it was before.
pub(crate) fn observe(event: NodeNote<'_>, replica: &Replica, findings: &mut Findings) {
    let Note::Apply { index, .. } = *event.note else { return };
    let (node, last) = (event.node, replica.applied);
    let mut report = |kind, since, message| {
        findings.report(kind, &[(node, since), (node, event.seq)], message);
    };
    let since = &replica.since;
    if index <= last {
        report(
            Kind::Again,
            since.applied,
            format!("n{node} applied index {index} when it had applied up to {last}"),
        );
    } else if index > last + 1 {
        report(Kind::Gap, since.applied, format!("n{node} applied index {index} after {last}"));
    }
    // A system that reports no commits cannot be judged by them.
    if replica.tells_commit && index > replica.commit {
        let commit = replica.commit;
        report(
            Kind::Uncommitted,
            since.commit,
            format!("n{node} applied index {index} and its commit index is {commit}"),
        );
    }
}
