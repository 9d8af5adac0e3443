//! The recovery deadline, which tells a slow cluster from a stuck one.
//!
//! A cluster may take any time to recover, as long as it keeps getting closer. The deadline is
//! therefore measured from the latest *progress*: a required client operation or a membership change
//! that succeeded, or a node that caught up further. For example, a follower that needs five minutes to
//! fetch a long log never misses a deadline of one minute, but a follower that stops halfway does.

use squall_system::{Nanos, NodeStatus};

/// The time that a run has spent without progress toward its current goal.
#[derive(Default)]
pub(crate) struct Deadline {
    /// The time of the latest progress. It is in the future while the wait has yet to begin.
    progress_at: Nanos,
    limits: CatchUpLimits,
    /// The highest sum of the healed nodes' indexes so far, each capped at the limit.
    index_sum: u64,
    /// The size of the snapshot messages sent to healed nodes since the wait began.
    sent_snapshot_bytes: u64,
    /// The part of that size which has already counted as progress.
    counted_snapshot_bytes: u64,
}

/// The amount of catching up that counts as progress.
///
/// It is fixed when a wait begins. Otherwise, a cluster that keeps appending entries or resending a
/// snapshot could postpone its failure forever.
#[derive(Default)]
pub(crate) struct CatchUpLimits {
    /// The last log index that counts.
    pub(crate) index: u64,
    /// The total size of the snapshot messages that count.
    pub(crate) snapshot_bytes: u64,
    /// The time after which snapshot messages no longer count.
    pub(crate) snapshots_until: Nanos,
}

impl Deadline {
    /// Creates the deadline for a wait that begins at the time `start`.
    pub(crate) fn new(start: Nanos, limits: CatchUpLimits) -> Self {
        Deadline { progress_at: start, limits, ..Deadline::default() }
    }

    /// Returns the time since the latest progress.
    pub(crate) fn waited(&self, now: Nanos) -> Nanos {
        now.saturating_sub(self.progress_at)
    }

    pub(crate) fn record_progress(&mut self, now: Nanos) {
        self.progress_at = self.progress_at.max(now);
    }

    /// Records that a snapshot message has been sent to a healed node.
    pub(crate) fn record_snapshot(&mut self, bytes: u64) {
        self.sent_snapshot_bytes += bytes;
    }

    /// Records progress if the `healed` nodes have caught up further since the last call.
    pub(crate) fn observe_nodes(&mut self, now: Nanos, healed: &[NodeStatus]) {
        let limits = &self.limits;

        // Check whether the nodes have appended or applied more of the entries that count.
        let indexes = healed.iter().flat_map(|status| [status.last_index, status.applied]);
        let sum = indexes.flatten().map(|index| index.min(limits.index)).sum();
        let has_advanced = sum > self.index_sum;
        self.index_sum = self.index_sum.max(sum);

        // Check whether more snapshot data has been sent while a node may still be behind.
        let sent = self.sent_snapshot_bytes.min(limits.snapshot_bytes);
        let is_receiving = sent > self.counted_snapshot_bytes
            && now < limits.snapshots_until
            && healed.iter().any(|status| status.applied.is_none_or(|index| index < limits.index));
        self.counted_snapshot_bytes = sent;

        if has_advanced || is_receiving {
            self.record_progress(now);
        }
    }
}
