//! Reports the steps of an openraft node to Squall, which checks them against Raft's invariants.
//!
//! `squall init --observe openraft` copies this module into an application. It needs only `std` and
//! openraft 0.9 with the feature `storage-v2`. Outside Squall, it passes each call on unchanged, so it
//! can stay in the binary that you ship. Start with [`Observer`].

#![allow(dead_code, unreachable_pub, reason = "an application needs only part of this module")]
#![allow(clippy::disallowed_types, reason = "the observer runs inside a real server")]
#![allow(clippy::result_large_err, reason = "openraft's traits dictate the error type")]

mod tracker;

// If your fork of openraft has another name, add `extern crate NAME as openraft;` to your crate's root.
use ::openraft as library;

use std::any::Any;
use std::fmt::{Debug, Display};
use std::future::Future;
use std::ops::RangeBounds;
use std::pin::Pin;
use std::sync::Arc;

use library::entry::RaftPayload;
use library::storage::{LogFlushed, RaftLogStorage, RaftLogStorageExt, RaftStateMachine};
use library::{
    CommittedLeaderId, Config, LeaderId, LogId, LogIdOptionExt, LogState, Membership, Node, NodeId,
    OptionalSend, RaftLogId, RaftLogReader, RaftSnapshotBuilder, RaftTypeConfig, Snapshot,
    SnapshotMeta, SnapshotPolicy, StorageError, StoredMembership, Vote,
};

#[allow(unused_imports, reason = "a digest is optional")]
pub use tracker::digest;
use tracker::{
    Ballot, Contents, EventFile, MachineState, Members, Position, Recovered, Reporter, Term,
    Tracker,
};

type StorageResult<C, T = ()> = Result<T, StorageError<<C as RaftTypeConfig>::NodeId>>;

/// A future that computes the digest of a state machine.
pub trait DigestFuture: Future + OptionalSend {}

impl<F: Future + OptionalSend> DigestFuture for F {}

type BoxFuture<'a, D> = Pin<Box<dyn DigestFuture<Output = D> + 'a>>;
type StateReader<M, T> = Box<dyn Fn(&M) -> BoxFuture<'_, Option<T>> + Send + Sync>;

/// Wraps a node's log storage and state machine. Use it directly before `Raft::new`:
///
/// ```ignore
/// let (config, log, machine) = Observer::new(id, config, log, machine).start().await?;
/// let raft = Raft::new(id, config, network, log, machine).await?;
/// ```
pub struct Observer<C: RaftTypeConfig, L, M> {
    id: C::NodeId,
    config: Arc<Config>,
    group: Option<String>,
    log: Log<C, L>,
    machine: StateMachine<C, M>,
}

impl<C: RaftTypeConfig, L: RaftLogStorage<C>, M: RaftStateMachine<C>> Observer<C, L, M> {
    /// Takes the arguments of `Raft::new`, except for the network.
    pub fn new(id: C::NodeId, config: impl Into<Arc<Config>>, log: L, machine: M) -> Self {
        let log = Log { inner: log, reporter: Reporter::INACTIVE, digest: |_| 0 };
        let machine = StateMachine {
            inner: machine,
            reporter: Reporter::INACTIVE,
            tables: None,
            digest: None,
        };
        Observer { id, config: config.into(), group: None, log, machine }
    }

    /// Sets a function that returns all replicated state as JSON of the shape table, row key, row, which
    /// Squall compares field by field. Replace a large table, such as the clients' keys, with its hash:
    ///
    /// ```ignore
    /// .tables(|machine| Box::pin(async {
    ///     let data = machine.data.read().await;
    ///     json!({ "keys": digest(&data.keys), "users": data.users }).to_string()
    /// }))
    /// ```
    ///
    /// It is only called under Squall: at the start, and after each batch of entries or snapshot.
    /// If the state may be unreadable, as a database is after a disk error, return an `Option`.
    pub fn tables<F, T>(mut self, tables: F) -> Self
    where
        F: Fn(&M) -> BoxFuture<'_, T> + Send + Sync + 'static,
        T: Into<Option<String>> + 'static,
    {
        self.machine.tables = Some(Box::new(move |machine| {
            let future = tables(machine);
            Box::pin(async { future.await.into() })
        }));
        self
    }

    /// Like [`tables`](Self::tables), but the function returns a hash, so that the state is only
    /// compared as a whole. Use one or the other.
    pub fn digest<F, D>(mut self, digest: F) -> Self
    where
        F: Fn(&M) -> BoxFuture<'_, D> + Send + Sync + 'static,
        D: Into<Option<u64>> + 'static,
    {
        self.machine.digest = Some(Box::new(move |machine| {
            let future = digest(machine);
            Box::pin(async { future.await.into() })
        }));
        self
    }

    /// Sets a function that hashes a log entry. Without it, entries are compared by their terms.
    pub fn entry_digest(mut self, digest: fn(&C::Entry) -> u64) -> Self {
        self.log.digest = digest;
        self
    }

    /// Names this node's group, in a process with several. The observer reports nothing if
    /// `$SQUALL_RAFT_GROUP` names another one.
    pub fn group(mut self, group: impl Display) -> Self {
        self.group = Some(group.to_string());
        self
    }

    /// Reports the state with which the node starts, and returns the arguments for `Raft::new`.
    ///
    /// # Errors
    ///
    /// Fails under Squall if the storage can't be read, as `Raft::new` would.
    pub async fn start(mut self) -> StorageResult<C, (Arc<Config>, Log<C, L>, StateMachine<C, M>)> {
        if let Some(entries) = tracker::snapshot_entries() {
            take_snapshots(Arc::make_mut(&mut self.config), entries);
        }

        if let Some(mut file) = EventFile::open(self.group.as_deref()) {
            let recovered = self.recover().await?;
            note_missing_entries(&recovered, &mut file);
            let resumes_term = true;
            self.log.reporter = Reporter::start(self.id, recovered, resumes_term, file);
            self.machine.reporter = self.log.reporter.clone();
        }
        Ok((self.config, self.log, self.machine))
    }

    async fn recover(&mut self) -> StorageResult<C, Recovered<C::NodeId>> {
        let log = &mut self.log.inner;
        let vote = log.read_vote().await?;
        let commit = log.read_committed().await?.next_index();
        let LogState { last_purged_log_id: purged, last_log_id: last } =
            log.get_log_state().await?;
        let range = purged.next_index()..last.next_index();
        let entries =
            if range.is_empty() { vec![] } else { log.try_get_log_entries(range).await? };

        let (applied, membership) = self.machine.inner.applied_state().await?;
        Ok(Recovered {
            ballot: vote.as_ref().map_or(Ballot::NONE, ballot),
            commit,
            purged: position(purged.as_ref()),
            entries: entries.iter().map(|entry| self.log.describe(entry)).collect(),
            machine: self.machine.describe(&applied, &membership).await,
        })
    }
}

/// Makes the node take a snapshot after this many `entries`, and purge most of the log before it.
fn take_snapshots(config: &mut Config, entries: u64) {
    if config.snapshot_policy == SnapshotPolicy::Never {
        eprintln!("squall observer: snapshots stay off, because `snapshot_policy` is `Never`");
        return;
    }

    config.snapshot_policy = SnapshotPolicy::LogsSinceLast(entries);
    config.max_in_snapshot_log_to_keep = config.max_in_snapshot_log_to_keep.min(entries / 4);
    config.purge_batch_size = 1;
}

/// An application's log storage, with an observer.
pub struct Log<C: RaftTypeConfig, L> {
    inner: L,
    reporter: Reporter<C::NodeId>,
    digest: fn(&C::Entry) -> u64,
}

impl<C: RaftTypeConfig, L> Log<C, L> {
    fn describe(&self, entry: &C::Entry) -> tracker::Entry<C::NodeId> {
        tracker::Entry {
            position: position(Some(entry.get_log_id())),
            digest: (self.digest)(entry),
            members: entry.get_membership().map(members),
        }
    }
}

impl<C: RaftTypeConfig, L: RaftLogStorage<C>> RaftLogReader<C> for Log<C, L> {
    async fn try_get_log_entries<R>(&mut self, range: R) -> StorageResult<C, Vec<C::Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        self.inner.try_get_log_entries(range).await
    }

    async fn limited_get_log_entries(
        &mut self,
        start: u64,
        end: u64,
    ) -> StorageResult<C, Vec<C::Entry>> {
        self.inner.limited_get_log_entries(start, end).await
    }
}

impl<C: RaftTypeConfig, L: RaftLogStorage<C>> RaftLogStorage<C> for Log<C, L> {
    type LogReader = L::LogReader;

    async fn get_log_state(&mut self) -> StorageResult<C, LogState<C>> {
        self.inner.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> L::LogReader {
        self.inner.get_log_reader().await
    }

    async fn save_vote(&mut self, vote: &Vote<C::NodeId>) -> StorageResult<C> {
        self.reporter.track(|tracker| {
            note_uncommitted_removal(tracker);
            tracker.vote(ballot(vote));
        });
        self.inner.save_vote(vote).await?;
        self.reporter.track(|tracker| tracker.vote_saved());
        Ok(())
    }

    async fn read_vote(&mut self) -> StorageResult<C, Option<Vote<C::NodeId>>> {
        self.inner.read_vote().await
    }

    async fn save_committed(&mut self, committed: Option<LogId<C::NodeId>>) -> StorageResult<C> {
        self.reporter.commit(committed.next_index());
        self.inner.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> StorageResult<C, Option<LogId<C::NodeId>>> {
        self.inner.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: LogFlushed<C>) -> StorageResult<C>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        if !self.reporter.is_active() {
            return self.inner.append(entries, callback).await;
        }

        let entries: Vec<_> = entries.into_iter().collect();
        let described: Vec<_> = entries.iter().map(|entry| self.describe(entry)).collect();
        let number = self.reporter.track(|tracker| {
            note_stale_append(tracker, &described);
            tracker.append(described.into_iter())
        });

        // A callback can't be wrapped, but openraft 0.9 does nothing else until it is called.
        self.inner.blocking_append(entries).await?;
        self.reporter.track(|tracker| tracker.flushed(number.unwrap_or_default()));
        callback.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, first: LogId<C::NodeId>) -> StorageResult<C> {
        // openraft's index of the first removed entry is Squall's index of the last remaining one.
        self.reporter.track(|tracker| tracker.truncate_after(first.index));
        self.inner.truncate(first).await
    }

    async fn purge(&mut self, last: LogId<C::NodeId>) -> StorageResult<C> {
        if !self.reporter.is_active() {
            return self.inner.purge(last).await;
        }

        let index = last.index;
        self.reporter.track(|tracker| note_early_purge(tracker, index + 1));
        self.reporter.purge(position(Some(&last)));
        self.inner.purge(last).await?;

        // After a restart, a storage that purges too much would look like openraft's early purge.
        let found = self.inner.get_log_state().await?.last_purged_log_id.index();
        if found > Some(index) {
            let problem =
                format!("after `purge` up to index {index}, the last purged index is {found:?}");
            self.reporter.assert("storage-contract", Err(problem));
        }
        Ok(())
    }
}

/// An application's state machine, with an observer.
pub struct StateMachine<C: RaftTypeConfig, M> {
    inner: M,
    reporter: Reporter<C::NodeId>,
    tables: Option<StateReader<M, String>>,
    digest: Option<StateReader<M, u64>>,
}

impl<C: RaftTypeConfig, M: RaftStateMachine<C>> StateMachine<C, M> {
    /// Checks the current snapshot if there has been a new one. openraft itself only reads it when a
    /// follower has fallen behind.
    async fn read_back_snapshot(&mut self) -> StorageResult<C> {
        let is_due =
            self.reporter.track(|tracker| std::mem::take(&mut tracker.has_unread_snapshot));
        if is_due == Some(true) {
            self.get_current_snapshot().await?;
        }
        Ok(())
    }

    async fn contents(&self) -> Contents {
        let mut contents = Contents::default();
        if let Some(tables) = &self.tables {
            contents.tables = tables(&self.inner).await;
        }
        if let Some(digest) = &self.digest {
            contents.digest = digest(&self.inner).await;
        }
        contents
    }

    async fn describe(
        &self,
        applied: &Option<LogId<C::NodeId>>,
        membership: &StoredMembership<C::NodeId, C::Node>,
    ) -> MachineState<C::NodeId> {
        let contents = self.contents().await;
        let index = membership.log_id().next_index();
        let config = tracker::Config { index, members: members(membership.membership()) };
        MachineState { applied: position(applied.as_ref()), config, contents }
    }
}

impl<C: RaftTypeConfig, M: RaftStateMachine<C>> RaftStateMachine<C> for StateMachine<C, M> {
    type SnapshotBuilder = SnapshotBuilder<C, M::SnapshotBuilder>;

    async fn applied_state(
        &mut self,
    ) -> StorageResult<C, (Option<LogId<C::NodeId>>, StoredMembership<C::NodeId, C::Node>)> {
        self.inner.applied_state().await
    }

    async fn apply<I>(&mut self, entries: I) -> StorageResult<C, Vec<C::R>>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        if !self.reporter.is_active() {
            return self.inner.apply(entries).await;
        }

        let entries: Vec<_> = entries.into_iter().collect();
        let batch: Vec<_> =
            entries.iter().map(|entry| position(Some(entry.get_log_id()))).collect();
        if let Some(last) = batch.last() {
            self.reporter.track(|tracker| tracker.begin_apply(last.index));
        }

        let responses = self.inner.apply(entries).await?;
        let contents = self.contents().await;
        self.reporter.track(|tracker| tracker.applied(&batch, contents));
        self.read_back_snapshot().await?;
        Ok(responses)
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let inner = self.inner.get_snapshot_builder().await;
        SnapshotBuilder { inner, reporter: self.reporter.clone() }
    }

    async fn begin_receiving_snapshot(&mut self) -> StorageResult<C, Box<C::SnapshotData>> {
        self.inner.begin_receiving_snapshot().await
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta<C::NodeId, C::Node>,
        snapshot: Box<C::SnapshotData>,
    ) -> StorageResult<C> {
        self.reporter.track(|tracker| tracker.begin_apply(meta.last_log_id.next_index()));
        self.inner.install_snapshot(meta, snapshot).await?;
        if self.reporter.is_active() {
            let state = self.describe(&meta.last_log_id, &meta.last_membership).await;
            self.reporter.track(|tracker| tracker.snapshot_installed(state));
            self.read_back_snapshot().await?;
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> StorageResult<C, Option<Snapshot<C>>> {
        let newest = self.reporter.track(|tracker| tracker.newest_snapshot).unwrap_or(0);
        let snapshot = self.inner.get_current_snapshot().await?;
        let found = snapshot.as_ref().map_or(0, |snapshot| snapshot.meta.last_log_id.next_index());
        self.reporter.assert("snapshot-is-current", tracker::validate_snapshot(found, newest));
        Ok(snapshot)
    }
}

/// An application's snapshot builder, with an observer.
pub struct SnapshotBuilder<C: RaftTypeConfig, B> {
    inner: B,
    reporter: Reporter<C::NodeId>,
}

impl<C: RaftTypeConfig, B: RaftSnapshotBuilder<C>> RaftSnapshotBuilder<C>
    for SnapshotBuilder<C, B>
{
    async fn build_snapshot(&mut self) -> StorageResult<C, Snapshot<C>> {
        let snapshot = self.inner.build_snapshot().await?;
        let last = snapshot.meta.last_log_id.as_ref();
        self.reporter.track(|tracker| tracker.snapshot_taken(position(last)));
        Ok(snapshot)
    }
}

// The next four functions log the evidence for bugs in openraft 0.9, which the entries in
// `known-failures.toml` refer to. They only run under Squall.

fn note_early_purge<N: NodeId>(tracker: &mut Tracker<N, EventFile>, index: u64) {
    if !tracker.has_snapshot_of(index) {
        tracker
            .sink
            .log(format!("openraft purges up to entry {index} before a snapshot covers it"));
    }
}

fn note_missing_entries<N>(recovered: &Recovered<N>, file: &mut EventFile) {
    if recovered.machine.applied.index < recovered.purged.index {
        file.log("the log was purged beyond the recovered state");
    }
}

fn note_stale_append<N: NodeId>(
    tracker: &mut Tracker<N, EventFile>,
    entries: &[tracker::Entry<N>],
) {
    // A gap alone is no evidence, because a storage or a network that skips an entry causes one too.
    if entries.last().is_some_and(|last| last.position.term > tracker.ballot.term) {
        tracker.sink.log("a former leader has sent entries of its successor's log");
    }
}

fn note_uncommitted_removal<N: NodeId>(tracker: &mut Tracker<N, EventFile>) {
    let has_vote = |config: &tracker::Config<N>| {
        config.members.voters.contains(&tracker.id) || config.members.outgoing.contains(&tracker.id)
    };
    if has_vote(&tracker.machine.config) && !has_vote(&tracker.config) {
        tracker.sink.log("an election began before this node had applied its removal");
    }

    // The other voters lack the entry that ends the change, and repeat this for as long as they are stuck.
    if !tracker.config.members.outgoing.is_empty() {
        tracker.sink.log("an election began in a joint configuration");
    }
}

fn term<N: NodeId>(leader: &CommittedLeaderId<N>) -> Term<N> {
    // The two types are the same, unless the feature `single-term-leader` leaves out the node.
    let with_node = (leader as &dyn Any).downcast_ref::<LeaderId<N>>();
    Term::new(leader.term, with_node.and_then(LeaderId::voted_for))
}

fn position<N: NodeId>(id: Option<&LogId<N>>) -> Position<N> {
    id.map_or(Position::START, |id| Position { term: term(&id.leader_id), index: id.index + 1 })
}

fn ballot<N: NodeId>(vote: &Vote<N>) -> Ballot<N> {
    let candidate = vote.leader_id.voted_for();
    let leader = CommittedLeaderId::new(vote.leader_id.term, candidate.clone().unwrap_or_default());
    Ballot::new(term(&leader), candidate, vote.committed)
}

fn members<N: NodeId, T: Node>(membership: &Membership<N, T>) -> Members<N> {
    Members::new(membership.get_joint_config(), membership.nodes().map(|(id, _)| id.clone()))
}
