//! A snapshot is equivalent to the log prefix that it replaces (Raft §7).
//!
//! Its state equals the result of applying the log up to its index, and a node compacts only
//! entries that its snapshot covers.

use squall_system::RaftEvent;

use crate::replica::Replica;
use crate::state_digests::{Mismatch, Source};
use crate::violation_log::{NodeEvent, ViolationLog};

invariant! {
    /// a snapshot is equivalent to the log prefix that it replaces (Raft §7)
    SnapshotPrefix needs Snapshot, SnapshotCompared {
        /// a snapshot differs from another report of the state at the same index
        Differs = "differs" from [],
        /// a node took a snapshot at an index that it had not applied
        Ahead = "ahead" from [SNAPSHOT_TAKEN, APPLY, RECOVERED, SNAPSHOT_INSTALLED],
        /// a node compacted entries that its snapshot does not cover
        CompactedBeyond = "compacted-beyond" from [COMPACT, SNAPSHOT_TAKEN, RECOVERED, SNAPSHOT_INSTALLED],
    }
}

/// Reports that two state digests for the same index differ, where at least one of them comes from
/// a snapshot or from recovery.
pub(crate) fn report(mismatch: &Mismatch, violations: &mut ViolationLog) {
    let Mismatch { index, old, new } = mismatch;
    let (holder, other) = if new.source == Source::Applied { (old, new) } else { (new, old) };
    let name = |source| match source {
        Source::Applied => "the applied state",
        Source::Snapshot => "the snapshot",
        Source::Recovered => "the recovered state",
    };

    let message = format!(
        "{} at index {index} on n{} differs from {} at that index on n{}",
        name(holder.source),
        holder.node,
        name(other.source),
        other.node
    );
    violations.report(Kind::Differs, &mismatch.evidence(), message);
}

/// Checks a snapshot or compaction against the state of `replica` before the event.
pub(crate) fn observe(event: NodeEvent<'_>, replica: &Replica, violations: &mut ViolationLog) {
    let (kind, since, message) = match *event.raft_event {
        RaftEvent::SnapshotTaken { index, .. } if index > replica.applied => {
            let applied = replica.applied;
            let node = event.node;
            let message = format!(
                "n{node} took a snapshot at index {index} although it had only applied up to \
                 index {applied}"
            );
            (Kind::Ahead, replica.since.applied, message)
        }
        RaftEvent::Compact { first_index } if first_index > replica.snapshot + 1 => {
            let snapshot = match replica.snapshot {
                0 => "it has no snapshot of those entries".to_owned(),
                index => format!("its snapshot only covers up to index {index}"),
            };
            let node = event.node;
            let message =
                format!("n{node} compacted its log before index {first_index}, but {snapshot}");
            (Kind::CompactedBeyond, replica.since.snapshot, message)
        }
        _ => return,
    };

    violations.report(kind, &[(event.node, since), (event.node, event.seq)], message);
}
