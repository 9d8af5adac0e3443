//! A snapshot is the log prefix that it replaces: the state in it is the one that applying up to
//! its index leads to, and nothing leaves a log that no snapshot holds (*Raft §7*).

use squall_system::Note;

use crate::findings::{Findings, NodeNote};
use crate::replica::Replica;
use crate::states::Mismatch;

invariant! {
    /// a snapshot is the log prefix that it replaces (section 7)
    "snapshot-prefix" needs Snapshot {
        /// a snapshot holds another log than the one that was committed
        Differs = "differs",
        /// a node took a snapshot of entries that it had not applied
        Ahead = "ahead",
        /// a node compacted entries that no snapshot of it holds
        CompactedBeyond = "compacted-beyond",
    }
}

/// A snapshot is not the state or the snapshot of another node at the same index.
pub(crate) fn report(mismatch: &Mismatch, findings: &mut Findings) {
    let Mismatch { index, old, new } = mismatch;
    let holder = if new.is_snapshot { new } else { old };
    let other = if new.is_snapshot { old } else { new };
    let whose = if other.is_snapshot { "another snapshot's" } else { "what was applied" };
    let message = format!(
        "a snapshot of n{} up to index {index} is not {whose} there on n{}",
        holder.node, other.node
    );
    findings.report(Kind::Differs, &mismatch.proof(), message);
}

/// Checks a note against `replica` as it was before.
pub(crate) fn observe(event: NodeNote<'_>, replica: &Replica, findings: &mut Findings) {
    let (kind, since, message) = match *event.note {
        Note::SnapshotTaken { index, .. } if index > replica.applied => {
            let applied = replica.applied;
            let node = event.node;
            let message =
                format!("n{node} took a snapshot of index {index} and had applied {applied}");
            (Kind::Ahead, replica.since.applied, message)
        }
        Note::Compact { first_index } if first_index > replica.snapshot + 1 => {
            let (node, held) = (event.node, replica.snapshot);
            let message = format!(
                "n{node} dropped its log up to {first_index} and its snapshot ends at {held}"
            );
            (Kind::CompactedBeyond, replica.since.snapshot, message)
        }
        _ => return,
    };
    findings.report(kind, &[(event.node, since), (event.node, event.seq)], message);
}
