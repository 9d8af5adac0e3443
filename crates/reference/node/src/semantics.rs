//! Switches that make the node imitate the behavior of other Raft systems.
//!
//! Each default is the correct behavior. The alternatives reproduce choices made by real systems,
//! and the injected bugs use them to show the consequences.

use raft::eraftpb::HardState;

/// Deviations from the node's normal behavior. The default has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Semantics {
    /// When to acknowledge a write.
    pub acknowledge: AckMode,
    /// Whether committed entries are only applied on the next tick, imitating a separate apply
    /// thread that lags behind.
    pub apply_on_next_tick: bool,
    /// Whether a read is served before its read index is applied, possibly from stale state
    /// (*thesis §6.4*).
    pub read_before_applied: bool,
    /// Whether a leader lease survives a leadership transfer or a membership change, and is revoked
    /// only by a new term, which is unsafe.
    pub lease_outlives_changes: bool,
    /// Which index to record in a local snapshot.
    pub snapshot_index: SnapshotIndexSource,
    /// How the commit index is persisted and recovered after a restart.
    pub commit: CommitPersistence,
    /// Whether to record a snapshot in the write-ahead log before its file is durable.
    pub mark_before_snapshot: bool,
    /// Whether to save the hard state before the snapshot, even though the hard state's commit
    /// index depends on that snapshot.
    pub hard_state_first: bool,
    /// Whether startup restores the snapshot after replaying the log instead of before, which
    /// undoes the replayed entries.
    pub restore_last: bool,
    /// Whether to skip all entries without data, as the library's `five_mem_node` example does.
    /// This includes the entry that leaves a joint configuration.
    pub skip_empty: bool,
    /// Whether membership change entries omit the previous configuration, as in etcd.
    pub bare_changes: bool,
    /// Whether a membership change may be proposed while another is in progress (*Ongaro, "bug in
    /// single-server membership changes", raft-dev 2015*).
    pub overlapping_changes: bool,
    /// Whether a node configured with the old format skips commands in the new format, like a
    /// release that doesn't recognize them.
    pub skip_newer: bool,
    /// Whether the leader ignores [`crate::Config::uncommitted_bytes_max`], like early versions of
    /// etcd's library.
    pub unbounded_proposals: bool,
    /// Whether the node leaves all messages from other terms to the library. Without pre-vote and
    /// check-quorum, the node can then get stuck in a later term than its leader.
    pub unguarded_terms: bool,
}

/// The point at which a write is acknowledged.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AckMode {
    /// After the node that received the request has applied the write.
    #[default]
    Applied,
    /// As soon as the write is committed. Only applies to writes whose result doesn't depend on the
    /// current state.
    Committed,
    /// As soon as the write is proposed, like the HTTP 204 response of etcd's raftexample. An
    /// acknowledged write can then be lost.
    Proposed,
}

/// The index that is recorded in a local snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SnapshotIndexSource {
    /// The applied index, which matches the state.
    #[default]
    Applied,
    /// The commit index, which may be ahead of the state.
    Committed,
    /// The applied index minus one. This imitates a system that stores the index separately from
    /// the state, so that the index lags behind.
    AppliedMinusOne,
}

/// How the commit index is persisted. Raft allows it to be volatile (*Raft figure 2*).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum CommitPersistence {
    /// Every update is saved. Recovery uses the higher of the saved index and the snapshot index.
    #[default]
    Saved,
    /// The commit index is saved only when entries, a vote or a term are also being saved.
    WithEntries,
    /// Recovery resets the commit index to the snapshot index, and the node learns the current
    /// value from the leader.
    Snapshot,
}

impl CommitPersistence {
    /// Returns whether the hard state `state` should be written, given the previously saved one and
    /// whether entries accompany it.
    pub(crate) fn should_save(
        self,
        before: &HardState,
        state: &HardState,
        with_entries: bool,
    ) -> bool {
        let only_commit = (before.term, before.vote) == (state.term, state.vote) && !with_entries;
        self != CommitPersistence::WithEntries || !only_commit
    }

    /// Returns the commit index to use after a restart, given the saved commit index and the
    /// snapshot index.
    pub(crate) fn recovered_commit_index(self, saved: u64, snapshot: u64) -> u64 {
        match self {
            CommitPersistence::Saved => saved.max(snapshot),
            CommitPersistence::WithEntries => saved,
            CommitPersistence::Snapshot => snapshot,
        }
    }
}

impl Semantics {
    /// Returns the index that must be applied before serving a read with read index `index`.
    pub(crate) fn required_applied_index(self, index: u64) -> u64 {
        if self.read_before_applied { 0 } else { index }
    }
}

impl SnapshotIndexSource {
    /// Returns the index to record in a snapshot taken now.
    pub(crate) fn select(self, applied: u64, committed: u64) -> u64 {
        assert!(applied <= committed, "applied index {applied} is past commit index {committed}");
        match self {
            SnapshotIndexSource::Applied => applied,
            SnapshotIndexSource::Committed => committed,
            SnapshotIndexSource::AppliedMinusOne => applied.saturating_sub(1),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(term: u64, vote: u64, commit: u64) -> HardState {
        HardState { term, vote, commit, ..HardState::default() }
    }

    #[test]
    fn commit_only_update_is_saved_according_to_mode() {
        let before = state(2, 1, 10);
        for (memory, alone) in [
            (CommitPersistence::Saved, true),
            (CommitPersistence::WithEntries, false),
            (CommitPersistence::Snapshot, true),
        ] {
            assert_eq!(memory.should_save(&before, &state(2, 1, 11), false), alone, "{memory:?}");
            assert!(memory.should_save(&before, &state(2, 1, 11), true), "{memory:?} with entries");
            assert!(memory.should_save(&before, &state(2, 3, 10), false), "{memory:?} with a vote");
            assert!(memory.should_save(&before, &state(3, 0, 10), false), "{memory:?} with a term");
        }
    }

    #[test]
    fn recovered_commit_index_depends_on_mode() {
        assert_eq!(CommitPersistence::Saved.recovered_commit_index(10, 7), 10);
        assert_eq!(CommitPersistence::Saved.recovered_commit_index(5, 7), 7);
        assert_eq!(CommitPersistence::WithEntries.recovered_commit_index(5, 7), 5);
        assert_eq!(CommitPersistence::Snapshot.recovered_commit_index(10, 7), 7);
    }

    #[test]
    fn snapshot_index_depends_on_mode() {
        assert_eq!(SnapshotIndexSource::Applied.select(5, 9), 5);
        assert_eq!(SnapshotIndexSource::Committed.select(5, 9), 9);
        assert_eq!(SnapshotIndexSource::AppliedMinusOne.select(5, 9), 4);
    }
}
