//! Implements openraft's storage traits for the wrappers around the application's storage.

use std::io;
use std::sync::Arc;

use futures_util::{FutureExt, Stream, TryStreamExt};
use squall_tokio::BoxError;

use super::convert::log_entry;
use super::network::Network;
use super::observed::{Builder, ObservedLog, ObservedSnapshotBuilder, ObservedStateMachine};
use super::openraft::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use super::openraft::type_config::TypeConfigExt;
use super::openraft::type_config::alias::{EntryOf, SnapshotMetaOf, SnapshotOf};
use super::openraft::{self, Config, LogIdOptionExt, LogState, RaftLogReader, RaftSnapshotBuilder};
use super::{Application, LogId, Raft, StoredMembership, SupportedTypes, Vote, position};
use crate::calls::Method;

pub(super) type StorageResult<T> = io::Result<T>;
pub(super) type Meta<A> = SnapshotMetaOf<<A as Application>::Types>;
pub(super) type CurrentSnapshot<A> = Option<SnapshotOf<<A as Application>::Types, Data<A>>>;
pub(super) type Data<A> =
    <<A as Application>::StateMachine as RaftStateMachine<<A as Application>::Types>>::SnapshotData;

pub(super) async fn read_vote<A: Application>(
    log: &mut A::LogStore,
) -> io::Result<Option<Vote<A::Types>>> {
    log.get_log_reader().await.read_vote().await
}

/// Starts openraft with the application's log storage and state machine.
pub(super) async fn start<A: Application>(
    config: Arc<Config>,
    log: ObservedLog<A>,
    machine: ObservedStateMachine<A>,
) -> Result<Raft<A>, BoxError> {
    let id = log.tracker.node.id();
    let network = Network::<A>::new(&log.tracker, 0);
    Ok(openraft::Raft::new(id, config, network, log, machine).await?)
}

impl<A: Application> RaftLogStorage<A::Types> for ObservedLog<A> {
    type LogReader = <A::LogStore as RaftLogStorage<A::Types>>::LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<A::Types>> {
        self.inner.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> Self::LogReader {
        self.inner.get_log_reader().await
    }

    async fn save_vote(&mut self, vote: &Vote<A::Types>) -> io::Result<()> {
        self.save_vote(vote).await
    }

    async fn save_committed(&mut self, committed: Option<LogId<A::Types>>) -> io::Result<()> {
        self.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId<A::Types>>> {
        self.inner.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<A::Types>) -> io::Result<()>
    where
        I: IntoIterator<Item = EntryOf<A::Types>> + Send,
    {
        let entries: Vec<_> = entries.into_iter().collect();
        let append = self.tracker.append(entries.iter().map(log_entry::<A>));
        let last = entries.last().map(|entry| entry.log_id.index);

        let (sender, flushed) = A::Types::oneshot();
        Method::Append
            .call(&self.tracker, self.inner.append(entries, IOFlushed::signal(sender)))
            .await?;

        let tracker = self.tracker.clone();
        let mut forward = Box::pin(async move {
            // openraft doesn't notice a dropped callback either.
            let Ok(result) = flushed.await else { return };
            if result.is_ok() {
                tracker.track(|raft| raft.flushed(append));
            }
            callback.io_completed(result);
        });

        // If the storage has already flushed, tell openraft before this call returns.
        if forward.as_mut().now_or_never().is_none() {
            tokio::spawn(forward);
        }

        if let Some(last) = last {
            self.check_end("append", last + 1).await?;
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogId<A::Types>>) -> io::Result<()> {
        let end = last.next_index();
        self.tracker.track(|raft| raft.truncate_after(end));
        Method::Truncate.call(&self.tracker, self.inner.truncate_after(last)).await?;
        self.check_end("truncate_after", end).await
    }

    async fn purge(&mut self, last: LogId<A::Types>) -> io::Result<()> {
        self.purge(last).await
    }
}

impl<A: Application> ObservedStateMachine<A> {
    /// Returns the application's state machine, for use in `Raft::with_state_machine`.
    pub fn inner(&mut self) -> &mut A::StateMachine {
        &mut self.inner
    }
}

impl<A: Application> RaftStateMachine<A::Types> for ObservedStateMachine<A> {
    type SnapshotData = Data<A>;
    type SnapshotBuilder = Builder<A>;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogId<A::Types>>, StoredMembership<A::Types>)> {
        self.inner.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<A::Types>>> + Unpin + Send,
    {
        let mut batch = Vec::new();
        let tracker = &self.tracker;
        let entries = entries.inspect_ok(|(entry, _)| {
            let position = position::<A::Types>(Some(&entry.log_id));
            tracker.track(|raft| raft.begin_apply(position.index));
            batch.push(position);
        });

        Method::Apply.call(&self.tracker, self.inner.apply(entries)).await?;
        self.applied(&batch).await
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        let inner = self.inner.try_create_snapshot_builder(force).await?;
        Some(ObservedSnapshotBuilder { inner, tracker: self.tracker.clone() })
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        self.get_snapshot_builder().await
    }

    async fn install_snapshot(&mut self, meta: &Meta<A>, data: Data<A>) -> io::Result<()> {
        self.install_snapshot(meta, data).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<A::Types, Data<A>>>> {
        self.get_current_snapshot().await
    }
}

impl<C: SupportedTypes, B: RaftSnapshotBuilder<C>> RaftSnapshotBuilder<C>
    for ObservedSnapshotBuilder<B>
{
    type SnapshotData = B::SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, B::SnapshotData>> {
        let snapshot =
            Method::BuildSnapshot.call(&self.tracker, self.inner.build_snapshot()).await?;
        let last = position::<C>(snapshot.meta.last_log_id.as_ref());
        self.tracker.track(|raft| raft.snapshot_taken(last));
        Ok(snapshot)
    }
}
