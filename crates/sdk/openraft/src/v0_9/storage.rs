//! Implements openraft's storage traits for the wrappers around the application's storage.
//!
//! Without openraft's `storage-v2` feature, `RaftLogStorage` and `RaftStateMachine` are sealed. The
//! wrappers therefore have inherent methods, and a module for each case implements the traits that
//! are available.

use std::fmt::Debug;
use std::ops::RangeBounds;
use std::sync::Arc;

use openraft::storage::{RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use openraft::{
    Config, Entry, LogId, LogState, OptionalSend, RaftLogReader, RaftSnapshotBuilder,
    RaftTypeConfig, Snapshot, SnapshotMeta, Vote,
};
use squall_system::NodeId;
use squall_tokio::BoxError;

use super::convert::log_entry;
use super::network::Network;
use super::observed::{Builder, ObservedLog, ObservedSnapshotBuilder, ObservedStateMachine};
use super::{Application, Raft, StoredMembership, SupportedTypes, position};
use crate::calls::Method;

pub(super) type StorageResult<T> = Result<T, openraft::StorageError<NodeId>>;
pub(super) type Meta<A> = SnapshotMeta<NodeId, <<A as Application>::Types as RaftTypeConfig>::Node>;
pub(super) type Data<A> = Box<<<A as Application>::Types as RaftTypeConfig>::SnapshotData>;
pub(super) type CurrentSnapshot<A> = Option<Snapshot<<A as Application>::Types>>;
type Responses<A> = Vec<<<A as Application>::Types as RaftTypeConfig>::R>;
type Reader<A> =
    <<A as Application>::LogStore as RaftLogStorage<<A as Application>::Types>>::LogReader;

pub(super) async fn read_vote<A: Application>(
    log: &mut A::LogStore,
) -> StorageResult<Option<Vote<NodeId>>> {
    log.read_vote().await
}

/// Starts openraft with the application's log storage and state machine.
pub(super) async fn start<A: Application>(
    config: Arc<Config>,
    log: ObservedLog<A>,
    machine: ObservedStateMachine<A>,
) -> Result<Raft<A>, BoxError> {
    let id = log.tracker.node.id();
    let network = Network(log.tracker.clone());
    #[cfg(not(feature = "storage-v2"))]
    let (log, machine) = v1::adapt(log, machine);
    Ok(openraft::Raft::new(id, config, network, log, machine).await?)
}

impl<A: Application> ObservedLog<A> {
    /// Appends entries and waits until they are durable, as openraft 0.9 itself does.
    async fn append(&mut self, entries: Vec<Entry<A::Types>>) -> StorageResult<()> {
        let _call = self.tracker.begin_log_call();
        let append = self.tracker.append(entries.iter().map(log_entry::<A>));
        let last = entries.last().map(|entry| entry.log_id.index);
        Method::Append.call(&self.tracker, self.inner.blocking_append(entries)).await?;
        self.tracker.track(|raft| raft.flushed(append));

        if let Some(last) = last {
            self.check_end("append", last + 1).await?;
        }
        Ok(())
    }

    async fn truncate(&mut self, first: LogId<NodeId>) -> StorageResult<()> {
        let _call = self.tracker.begin_log_call();

        // openraft's index of the first removed entry is Squall's index of the last remaining one.
        self.tracker.track(|raft| raft.truncate_after(first.index));
        Method::Truncate.call(&self.tracker, self.inner.truncate(first)).await?;
        self.check_end("truncate", first.index).await
    }
}

impl<A: Application> ObservedStateMachine<A> {
    async fn begin_receiving_snapshot(&mut self) -> StorageResult<Data<A>> {
        let call = self.inner.begin_receiving_snapshot();
        Method::BeginReceivingSnapshot.call(&self.tracker, call).await
    }

    async fn apply(&mut self, entries: Vec<Entry<A::Types>>) -> StorageResult<Responses<A>> {
        let batch: Vec<_> =
            entries.iter().map(|entry| position::<A::Types>(Some(&entry.log_id))).collect();
        if let Some(last) = batch.last() {
            self.tracker.track(|raft| raft.begin_apply(last.index));
        }

        let responses = Method::Apply.call(&self.tracker, self.inner.apply(entries)).await?;
        self.applied(&batch).await?;
        Ok(responses)
    }
}

impl<C: SupportedTypes, B: RaftSnapshotBuilder<C>> RaftSnapshotBuilder<C>
    for ObservedSnapshotBuilder<B>
{
    async fn build_snapshot(&mut self) -> StorageResult<Snapshot<C>> {
        let snapshot =
            Method::BuildSnapshot.call(&self.tracker, self.inner.build_snapshot()).await?;
        let last = position::<C>(snapshot.meta.last_log_id.as_ref());
        self.tracker.track(|raft| raft.snapshot_taken(last));
        Ok(snapshot)
    }
}

#[cfg(feature = "storage-v2")]
mod v2 {
    use openraft::storage::LogFlushed;

    use super::*;

    impl<A: Application> RaftLogReader<A::Types> for ObservedLog<A> {
        async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
            &mut self,
            range: R,
        ) -> StorageResult<Vec<Entry<A::Types>>> {
            self.inner.try_get_log_entries(range).await
        }
    }

    impl<A: Application> RaftLogStorage<A::Types> for ObservedLog<A> {
        type LogReader = Reader<A>;

        async fn get_log_state(&mut self) -> StorageResult<LogState<A::Types>> {
            self.inner.get_log_state().await
        }

        async fn get_log_reader(&mut self) -> Reader<A> {
            self.inner.get_log_reader().await
        }

        async fn save_vote(&mut self, vote: &Vote<NodeId>) -> StorageResult<()> {
            self.save_vote(vote).await
        }

        async fn read_vote(&mut self) -> StorageResult<Option<Vote<NodeId>>> {
            self.inner.read_vote().await
        }

        async fn save_committed(&mut self, committed: Option<LogId<NodeId>>) -> StorageResult<()> {
            self.save_committed(committed).await
        }

        async fn read_committed(&mut self) -> StorageResult<Option<LogId<NodeId>>> {
            self.inner.read_committed().await
        }

        async fn append<I>(
            &mut self,
            entries: I,
            flushed: LogFlushed<A::Types>,
        ) -> StorageResult<()>
        where
            I: IntoIterator<Item = Entry<A::Types>> + OptionalSend,
        {
            let entries = entries.into_iter().collect();
            self.append(entries).await?;
            flushed.log_io_completed(Ok(()));
            Ok(())
        }

        async fn truncate(&mut self, first: LogId<NodeId>) -> StorageResult<()> {
            self.truncate(first).await
        }

        async fn purge(&mut self, last: LogId<NodeId>) -> StorageResult<()> {
            self.purge(last).await
        }
    }

    impl<A: Application> RaftStateMachine<A::Types> for ObservedStateMachine<A> {
        type SnapshotBuilder = Builder<A>;

        async fn applied_state(
            &mut self,
        ) -> StorageResult<(Option<LogId<NodeId>>, StoredMembership<A::Types>)> {
            self.inner.applied_state().await
        }

        async fn apply<I>(&mut self, entries: I) -> StorageResult<Responses<A>>
        where
            I: IntoIterator<Item = Entry<A::Types>> + OptionalSend,
        {
            let entries = entries.into_iter().collect();
            self.apply(entries).await
        }

        async fn get_snapshot_builder(&mut self) -> Builder<A> {
            self.get_snapshot_builder().await
        }

        async fn begin_receiving_snapshot(&mut self) -> StorageResult<Data<A>> {
            self.begin_receiving_snapshot().await
        }

        async fn install_snapshot(&mut self, meta: &Meta<A>, data: Data<A>) -> StorageResult<()> {
            self.install_snapshot(meta, data).await
        }

        async fn get_current_snapshot(&mut self) -> StorageResult<Option<Snapshot<A::Types>>> {
            self.get_current_snapshot().await
        }
    }
}

#[cfg(not(feature = "storage-v2"))]
mod v1 {
    use openraft::RaftStorage;
    use openraft::storage::Adaptor;

    use super::*;

    type Adapted<A> = Adaptor<<A as Application>::Types, Half<A>>;

    /// Wraps the log and the state machine in separate openraft `Adaptor`s.
    ///
    /// If they shared one adaptor, a delayed purge would hold the lock that the state machine needs
    /// in order to install the snapshot.
    pub(super) fn adapt<A: Application>(
        log: ObservedLog<A>,
        machine: ObservedStateMachine<A>,
    ) -> (Adapted<A>, Adapted<A>) {
        (Adaptor::new(Half::Log(log)).0, Adaptor::new(Half::Machine(machine)).1)
    }

    /// A `RaftStorage` that wraps either the log or the state machine. openraft calls only the
    /// methods for the wrapped half.
    pub(super) enum Half<A: Application> {
        Log(ObservedLog<A>),
        Machine(ObservedStateMachine<A>),
    }

    impl<A: Application> Half<A> {
        fn log(&mut self) -> &mut ObservedLog<A> {
            let Half::Log(log) = self else { unreachable!("the state machine was used as a log") };
            log
        }

        fn machine(&mut self) -> &mut ObservedStateMachine<A> {
            let Half::Machine(machine) = self else {
                unreachable!("the log was used as a state machine")
            };
            machine
        }
    }

    impl<A: Application> RaftLogReader<A::Types> for Half<A> {
        async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + OptionalSend>(
            &mut self,
            range: R,
        ) -> StorageResult<Vec<Entry<A::Types>>> {
            self.log().inner.try_get_log_entries(range).await
        }
    }

    impl<A: Application> RaftStorage<A::Types> for Half<A> {
        type LogReader = Reader<A>;
        type SnapshotBuilder = Builder<A>;

        async fn save_vote(&mut self, vote: &Vote<NodeId>) -> StorageResult<()> {
            self.log().save_vote(vote).await
        }

        async fn read_vote(&mut self) -> StorageResult<Option<Vote<NodeId>>> {
            self.log().inner.read_vote().await
        }

        async fn save_committed(&mut self, committed: Option<LogId<NodeId>>) -> StorageResult<()> {
            self.log().save_committed(committed).await
        }

        async fn read_committed(&mut self) -> StorageResult<Option<LogId<NodeId>>> {
            self.log().inner.read_committed().await
        }

        async fn get_log_state(&mut self) -> StorageResult<LogState<A::Types>> {
            self.log().inner.get_log_state().await
        }

        async fn get_log_reader(&mut self) -> Reader<A> {
            self.log().inner.get_log_reader().await
        }

        async fn append_to_log<I>(&mut self, entries: I) -> StorageResult<()>
        where
            I: IntoIterator<Item = Entry<A::Types>> + OptionalSend,
        {
            let entries = entries.into_iter().collect();
            self.log().append(entries).await
        }

        async fn delete_conflict_logs_since(&mut self, first: LogId<NodeId>) -> StorageResult<()> {
            self.log().truncate(first).await
        }

        async fn purge_logs_upto(&mut self, last: LogId<NodeId>) -> StorageResult<()> {
            self.log().purge(last).await
        }

        async fn last_applied_state(
            &mut self,
        ) -> StorageResult<(Option<LogId<NodeId>>, StoredMembership<A::Types>)> {
            self.machine().inner.applied_state().await
        }

        async fn apply_to_state_machine(
            &mut self,
            entries: &[Entry<A::Types>],
        ) -> StorageResult<Responses<A>> {
            self.machine().apply(entries.to_vec()).await
        }

        async fn get_snapshot_builder(&mut self) -> Builder<A> {
            self.machine().get_snapshot_builder().await
        }

        async fn begin_receiving_snapshot(&mut self) -> StorageResult<Data<A>> {
            self.machine().begin_receiving_snapshot().await
        }

        async fn install_snapshot(&mut self, meta: &Meta<A>, data: Data<A>) -> StorageResult<()> {
            self.machine().install_snapshot(meta, data).await
        }

        async fn get_current_snapshot(&mut self) -> StorageResult<Option<Snapshot<A::Types>>> {
            self.machine().get_current_snapshot().await
        }
    }
}
