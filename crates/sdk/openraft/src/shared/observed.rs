//! Wraps the application's storage, and reports each of openraft's calls to the tracker.
//!
//! The `storage` module of each version implements openraft's traits for these wrappers.
//!
//! The wrappers also read back each change, so that a storage that breaks its contract fails the run
//! with the name of the method at fault.

#![allow(unreachable_pub, reason = "the wrappers are part of the `Raft` type only in 0.10")]

use std::sync::Arc;

use squall_assert::always;
use squall_tokio::{BoxError, Node};

use super::convert::{log_entry, machine_state};
use super::openraft::storage::{RaftLogStorage, RaftStateMachine};
use super::openraft::{LogIdOptionExt, RaftLogReader};
use super::storage::{self, CurrentSnapshot, Data, Meta, StorageResult};
use super::{Application, IS_V0_9, LogId, Vote, ballot, position};
use crate::calls::Method;
use crate::observer;
use crate::tracker::{MachineState, Position, Recovered, Tracker};

/// Reads the recovered Raft state from the application's log storage and state machine.
pub(super) async fn recover<A: Application>(
    node: &Node,
    application: &A,
    log: &mut A::LogStore,
    machine: &mut A::StateMachine,
) -> Result<Recovered, BoxError> {
    // openraft 0.10 would do this at startup, where it would look like a snapshot from the leader.
    if !IS_V0_9
        && let Some(snapshot) = machine.get_current_snapshot().await?
        && snapshot.meta.last_log_id > machine.applied_state().await?.0
    {
        machine.install_snapshot(&snapshot.meta, snapshot.snapshot).await?;
    }

    let vote = match storage::read_vote::<A>(log).await? {
        Some(vote) => vote,
        None if node.has_prior_state() => {
            return Err("the vote is missing, but this node has run before".into());
        }
        None => {
            // Save a vote now, so that the storage is empty only if it has been lost.
            let vote = super::initial_vote::<A::Types>(node.id());
            let call = node.begin_storage_call(Method::SaveVote.name());
            call.end(log.save_vote(&vote).await)?;
            vote
        }
    };

    let state = log.get_log_state().await?;
    let range = state.last_purged_log_id.next_index()..state.last_log_id.next_index();
    let entries = if range.is_empty() {
        Vec::new()
    } else {
        log.get_log_reader().await.try_get_log_entries(range).await?
    };

    let (applied, membership) = machine.applied_state().await?;
    let digest = application.digest().await;
    let entries: Vec<_> = entries.iter().map(log_entry::<A>).collect();
    let sizes = entries.iter().map(|sized| (sized.entry.position.index, sized.bytes)).collect();
    let recovered = observer::Recovered {
        ballot: ballot::<A::Types>(&vote),
        commit: log.read_committed().await?.next_index(),
        purged: position::<A::Types>(state.last_purged_log_id.as_ref()),
        entries: entries.into_iter().map(|sized| sized.entry).collect(),
        machine: machine_state::<A::Types>(applied.as_ref(), &membership, digest),
    };
    recovered.validate()?;

    // openraft would fail when it reads the purged entries, with an error that blames the log.
    let purged = recovered.purged.index;
    let applied = recovered.machine.applied.index;
    if applied < purged {
        let snapshot = machine.get_current_snapshot().await?;
        let snapshot = snapshot.map_or(0, |snapshot| snapshot.meta.last_log_id.next_index());
        if snapshot < purged {
            return Err(format!(
                "neither the state machine ({applied} entries) nor its snapshot ({snapshot} entries) \
                 reaches the purged log ({purged} entries); one of them must be durable before \
                 `build_snapshot` or `install_snapshot` returns"
            )
            .into());
        }
    }
    Ok(Recovered { state: recovered, sizes })
}

/// Wraps the log storage of the application `A`.
pub(super) struct ObservedLog<A: Application> {
    pub(super) inner: A::LogStore,
    pub(super) tracker: Tracker,
}

impl<A: Application> ObservedLog<A> {
    pub(super) async fn save_vote(&mut self, vote: &Vote<A::Types>) -> StorageResult<()> {
        let _call = self.tracker.begin_log_call();
        self.tracker.track(|raft| raft.vote(ballot::<A::Types>(vote)));
        Method::SaveVote.call(&self.tracker, self.inner.save_vote(vote)).await?;
        self.tracker.track(|raft| raft.vote_saved());

        let found = storage::read_vote::<A>(&mut self.inner).await?;
        always!(
            found.as_ref() == Some(vote),
            "storage-contract",
            "after `save_vote({vote:?})`, `read_vote` returned {found:?}"
        );
        Ok(())
    }

    /// Checks that the log ends before the index `end` after a call to `method`.
    pub(super) async fn check_end(&mut self, method: &str, end: u64) -> StorageResult<()> {
        let found = self.inner.get_log_state().await?.last_log_id;
        always!(
            found.next_index() == end,
            "storage-contract",
            "after `{method}`, `get_log_state` returned the last index {:?} instead of {:?}",
            found.index(),
            end.checked_sub(1)
        );
        Ok(())
    }

    pub(super) async fn save_committed(
        &mut self,
        committed: Option<LogId<A::Types>>,
    ) -> StorageResult<()> {
        let _call = self.tracker.begin_log_call();
        let index = committed.next_index();

        // Let the replication tasks announce the commit first.
        tokio::task::yield_now().await;

        Method::SaveCommitted.call(&self.tracker, self.inner.save_committed(committed)).await?;
        // No client can observe the commit on this node any earlier.
        self.tracker.track(|raft| raft.commit(index));
        Ok(())
    }

    pub(super) async fn purge(&mut self, last: LogId<A::Types>) -> StorageResult<()> {
        let _call = self.tracker.begin_log_call();
        if !self.tracker.purge(position::<A::Types>(Some(&last))).await {
            return Ok(());
        }

        let index = last.index;
        Method::Purge.call(&self.tracker, self.inner.purge(last)).await?;

        let found = self.inner.get_log_state().await?.last_purged_log_id.index();
        always!(
            found >= Some(index),
            "storage-contract",
            "after `purge` up to index {index}, `get_log_state` returned the last purged index {found:?}"
        );
        Ok(())
    }
}

/// Wraps the state machine of the application `A`, and reports openraft's calls to the checkers.
pub struct ObservedStateMachine<A: Application> {
    pub(super) inner: A::StateMachine,
    pub(super) tracker: Tracker,
    pub(super) application: Arc<A>,
}

impl<A: Application> ObservedStateMachine<A> {
    pub(super) async fn get_snapshot_builder(&mut self) -> Builder<A> {
        let inner = self.inner.get_snapshot_builder().await;
        ObservedSnapshotBuilder { inner, tracker: self.tracker.clone() }
    }

    /// Returns the current snapshot, and checks that it is not older than any that this process has
    /// built or installed.
    pub(super) async fn get_current_snapshot(&mut self) -> StorageResult<CurrentSnapshot<A>> {
        let newest = self.tracker.read(|state| state.raft.newest_snapshot);
        let call = self.inner.get_current_snapshot();
        let snapshot = Method::GetCurrentSnapshot.call(&self.tracker, call).await?;
        Self::check_snapshot(&snapshot, newest);
        Ok(snapshot)
    }

    /// Checks the current snapshot if there has been a new one. openraft itself only reads it when a
    /// follower has fallen behind.
    async fn read_back_snapshot(&mut self) -> StorageResult<()> {
        if self.tracker.track(|raft| std::mem::take(&mut raft.has_unread_snapshot)) {
            let newest = self.tracker.read(|state| state.raft.newest_snapshot);
            Self::check_snapshot(&self.inner.get_current_snapshot().await?, newest);
        }
        Ok(())
    }

    fn check_snapshot(snapshot: &CurrentSnapshot<A>, newest: u64) {
        let found = snapshot.as_ref().map_or(0, |snapshot| snapshot.meta.last_log_id.next_index());
        let problem = observer::validate_snapshot(found, newest).err();
        always!(problem.is_none(), "snapshot-is-current", "{}", problem.unwrap_or_default());
    }

    /// Reports that a batch of entries has been applied, and checks that the state machine agrees.
    pub(super) async fn applied(&mut self, batch: &[Position]) -> StorageResult<()> {
        let digest = self.application.digest().await;
        self.tracker.track(|raft| raft.applied(batch, digest.into()));

        let Some(last) = batch.last() else { return Ok(()) };
        let (found, _) = self.inner.applied_state().await?;
        always!(
            found.next_index() == last.index,
            "storage-contract",
            "after `apply` up to index {}, `applied_state` returned the index {:?}",
            last.index - 1,
            found.index()
        );
        self.read_back_snapshot().await
    }

    pub(super) async fn install_snapshot(
        &mut self,
        meta: &Meta<A>,
        data: Data<A>,
    ) -> StorageResult<()> {
        self.tracker.track(|raft| raft.begin_apply(meta.last_log_id.next_index()));
        let result = Method::InstallSnapshot
            .call(&self.tracker, self.inner.install_snapshot(meta, data))
            .await;
        result.inspect_err(|_| self.tracker.install_failed())?;

        let last = meta.last_log_id.as_ref();
        let digest = self.application.digest().await;
        let state = machine_state::<A::Types>(last, &meta.last_membership, digest);
        self.tracker.track(|raft| raft.snapshot_installed(state.clone()));

        let (applied, membership) = self.inner.applied_state().await?;
        let actual = machine_state::<A::Types>(applied.as_ref(), &membership, None);
        let indexes = |state: &MachineState| (state.applied.index, state.config.index);
        always!(
            indexes(&actual) == indexes(&state),
            "snapshot-is-installed",
            "after `install_snapshot`, `applied_state` returned (applied index, membership index) = \
             {:?}, but the snapshot has {:?}",
            indexes(&actual),
            indexes(&state)
        );
        self.read_back_snapshot().await
    }
}

/// The wrapped snapshot builder of the application `A`.
pub(super) type Builder<A> = ObservedSnapshotBuilder<
    <<A as Application>::StateMachine as RaftStateMachine<<A as Application>::Types>>::SnapshotBuilder,
>;

/// Wraps the application's snapshot builder, and reports each completed snapshot to the checkers.
pub struct ObservedSnapshotBuilder<B> {
    pub(super) inner: B,
    pub(super) tracker: Tracker,
}
