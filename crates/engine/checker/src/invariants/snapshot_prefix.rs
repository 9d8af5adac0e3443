//! A snapshot is equivalent to the log prefix that it replaces (Raft §7).
//!
//! Its state equals the result of applying the log up to its index, and a node compacts only
//! entries that its snapshot covers. After a restart, its state must therefore reach the start of its
//! log.

use squall_system::{RaftEvent, RaftTerm};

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
        /// a node restarted without the snapshot that had replaced the start of its log
        Lost = "lost" from [SNAPSHOT_TAKEN, RECOVERED, SNAPSHOT_INSTALLED],
    }
}

/// Reports that two states for the same index differ in their digests or terms, where at least one of
/// them comes from a snapshot or from recovery.
pub(crate) fn report(mismatch: &Mismatch, violations: &mut ViolationLog) {
    let Mismatch { index, old, new } = mismatch;
    let (holder, other) = if new.source == Source::Applied { (old, new) } else { (new, old) };
    let name = |source| match source {
        Source::Applied => "the applied state",
        Source::Snapshot => "the snapshot",
        Source::Recovered => "the recovered state",
    };

    let mut message = format!(
        "{} at index {index} on n{} differs from {} at that index on n{}",
        name(holder.source),
        holder.node,
        name(other.source),
        other.node
    );
    if let Some((term, expected)) = holder.term.zip(other.term)
        && term != expected
    {
        message += &format!(": its term is {} instead of {}", RaftTerm(term), RaftTerm(expected));
    }
    violations.report(Kind::Differs, &mismatch.evidence(), message);
}

/// Checks a snapshot or compaction against the state of `replica` before the event.
pub(crate) fn observe(event: NodeEvent<'_>, replica: &Replica, violations: &mut ViolationLog) {
    let node = event.node;
    match *event.raft_event {
        RaftEvent::SnapshotTaken { index, .. } if index > replica.applied => {
            let applied = replica.applied;
            let message = format!(
                "n{node} took a snapshot at index {index} although it had only applied up to \
                 index {applied}"
            );
            violations.report_at(event, Kind::Ahead, &[replica.since.applied], message);
        }
        RaftEvent::Compact { first_index } if first_index > replica.snapshot + 1 => {
            let snapshot = match replica.snapshot {
                0 => "it has no snapshot of those entries".to_owned(),
                index => format!("its snapshot only covers up to index {index}"),
            };
            let message =
                format!("n{node} compacted its log before index {first_index}, but {snapshot}");
            violations.report_at(event, Kind::CompactedBeyond, &[replica.since.snapshot], message);
        }
        _ => {}
    }
}

/// Checks that no entries are missing between a recovered state machine and the recovered log.
///
/// Such a gap has two causes, which are usually in different code. Either the node has lost a snapshot
/// that it had completed, or it had discarded the entries before it had that snapshot.
pub(crate) fn check_recovery(
    event: NodeEvent<'_>,
    replica: &Replica,
    violations: &mut ViolationLog,
) {
    let RaftEvent::Recovered { first_index, snapshot_index, .. } = *event.raft_event else {
        return;
    };
    let compacted = first_index.saturating_sub(1);
    if snapshot_index >= compacted {
        return;
    }

    let node = event.node;
    let gap = format!(
        "n{node} restarted with its state at index {snapshot_index} and a log that begins at index \
         {first_index}"
    );
    let (completed, since) = replica.previous_snapshot;
    if completed >= compacted {
        let message = format!(
            "{gap}, although it had completed a snapshot at index {completed}; that snapshot was not \
             durable, or was not restored"
        );
        violations.report_at(event, Kind::Lost, &[since], message);
    } else {
        let message = format!("{gap}; it had compacted its log before a snapshot covered it");
        violations.report_at(event, Kind::CompactedBeyond, &[], message);
    }
}
