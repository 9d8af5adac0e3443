//! Reports the steps of an openraft node to Squall, which checks them against Raft's invariants.
//!
//! `squall init --observe openraft` copies this module into an application. It needs only `std`, openraft
//! 0.10.2 or later, and the `Stream` trait that openraft uses. Outside Squall, it passes each call on
//! unchanged, so it can stay in the binary that you ship. Start with [`Observer`].

#![allow(dead_code, unreachable_pub, reason = "an application needs only part of this module")]
#![allow(clippy::disallowed_types, reason = "the observer runs inside a real server")]

mod tracker;

// If your fork of openraft has another name, add `extern crate NAME as openraft;` to your crate's root.
use ::openraft as library;

// `squall init` imports this trait from one of your dependencies, if any has it.
use futures::Stream;

use std::any::Any;
use std::fmt::Display;
use std::future::Future;
use std::io;
use std::ops::{Deref, DerefMut};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use library::base::BoxFuture;
use library::entry::RaftEntry;
use library::storage::{EntryResponder, IOFlushed, RaftLogStorage, RaftStateMachine};
use library::type_config::TypeConfigExt;
use library::type_config::alias::{
    CommittedLeaderIdOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf,
};
use library::vote::{RaftLeaderId, RaftVote};
use library::{
    Config, LogIdOptionExt, LogState, Membership, OptionalSend, RaftLogReader, RaftSnapshotBuilder,
    RaftTypeConfig, SnapshotPolicy,
};

#[allow(unused_imports, reason = "a digest is optional")]
pub use tracker::digest;
use tracker::{
    Ballot, Contents, EventFile, MachineState, Members, Position, Recovered, Reporter, Term,
};

/// An openraft type configuration with the default memberships, whose quorums are majorities.
pub trait Types: RaftTypeConfig<Membership = MembershipOf<Self>> {}

impl<C: RaftTypeConfig<Membership = MembershipOf<C>>> Types for C {}

type MembershipOf<C> = Membership<<C as RaftTypeConfig>::NodeId, <C as RaftTypeConfig>::Node>;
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

impl<C: Types, L: RaftLogStorage<C>, M: RaftStateMachine<C>> Observer<C, L, M> {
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
    pub async fn start(mut self) -> io::Result<(Arc<Config>, Log<C, L>, StateMachine<C, M>)> {
        if let Some(entries) = tracker::snapshot_entries() {
            take_snapshots(Arc::make_mut(&mut self.config), entries);
        }

        if let Some(file) = EventFile::open(self.group.as_deref()) {
            let recovered = self.recover().await?;
            let resumes_term = false;
            self.log.reporter = Reporter::start(self.id, recovered, resumes_term, file);
            self.machine.reporter = self.log.reporter.clone();
        }
        Ok((self.config, self.log, self.machine))
    }

    async fn recover(&mut self) -> io::Result<Recovered<C::NodeId>> {
        // openraft would restore the snapshot in `Raft::new`, where it would seem to be the leader's.
        let machine = &mut self.machine.inner;
        let (applied, _) = machine.applied_state().await?;
        let snapshot = machine.get_current_snapshot().await?;
        if let Some(newer) = snapshot.filter(|snapshot| snapshot.meta.last_log_id > applied) {
            machine.install_snapshot(&newer.meta, newer.snapshot).await?;
        }

        let log = &mut self.log.inner;
        let mut reader = log.get_log_reader().await;
        let vote = reader.read_vote().await?;
        let commit = log.read_committed().await?.next_index();
        let LogState { last_purged_log_id: purged, last_log_id: last } =
            log.get_log_state().await?;
        let range = purged.next_index()..last.next_index();
        let entries =
            if range.is_empty() { vec![] } else { reader.try_get_log_entries(range).await? };

        let (applied, membership) = self.machine.inner.applied_state().await?;
        Ok(Recovered {
            ballot: vote.as_ref().map_or(Ballot::NONE, ballot::<C>),
            commit,
            purged: position::<C>(purged.as_ref()),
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

impl<C: Types, L> Log<C, L> {
    fn describe(&self, entry: &C::Entry) -> tracker::Entry<C::NodeId> {
        tracker::Entry {
            position: position::<C>(Some(&entry.log_id())),
            digest: (self.digest)(entry),
            members: entry.get_membership().as_ref().map(members::<C>),
        }
    }
}

impl<C: Types, L: RaftLogStorage<C>> RaftLogStorage<C> for Log<C, L> {
    type LogReader = L::LogReader;

    async fn get_log_state(&mut self) -> io::Result<LogState<C>> {
        self.inner.get_log_state().await
    }

    async fn get_log_reader(&mut self) -> L::LogReader {
        self.inner.get_log_reader().await
    }

    async fn save_vote(&mut self, vote: &C::Vote) -> io::Result<()> {
        self.reporter.track(|tracker| tracker.vote(ballot::<C>(vote)));
        self.inner.save_vote(vote).await?;
        self.reporter.track(|tracker| tracker.vote_saved());
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogIdOf<C>>) -> io::Result<()> {
        self.reporter.commit_late(committed.next_index());
        self.inner.save_committed(committed).await
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogIdOf<C>>> {
        self.inner.read_committed().await
    }

    async fn append<I>(&mut self, entries: I, callback: IOFlushed<C>) -> io::Result<()>
    where
        I: IntoIterator<Item = C::Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        if !self.reporter.is_active() {
            return self.inner.append(entries, callback).await;
        }

        let entries: Vec<_> = entries.into_iter().collect();
        let described = entries.iter().map(|entry| self.describe(entry));
        let number = self.reporter.track(|tracker| tracker.append(described)).unwrap_or_default();

        // A callback can't be wrapped, so the storage gets another one.
        let (sender, flushed) = C::oneshot();
        self.inner.append(entries, IOFlushed::signal(sender)).await?;
        let reporter = self.reporter.clone();
        let mut forward = Box::pin(async move {
            // openraft doesn't notice a dropped callback either.
            let Ok(result) = flushed.await else { return };
            if result.is_ok() {
                reporter.track(|tracker| tracker.flushed(number));
            }
            callback.io_completed(result);
        });

        // If the storage has already flushed, tell openraft before this call returns.
        if forward.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending() {
            drop(C::spawn(forward));
        }
        Ok(())
    }

    async fn truncate_after(&mut self, last: Option<LogIdOf<C>>) -> io::Result<()> {
        self.reporter.track(|tracker| tracker.truncate_after(last.next_index()));
        self.inner.truncate_after(last).await
    }

    async fn purge(&mut self, last: LogIdOf<C>) -> io::Result<()> {
        self.reporter.purge(position::<C>(Some(&last)));
        self.inner.purge(last).await
    }
}

/// An application's state machine, with an observer. It dereferences to the state machine, for use in
/// `Raft::with_state_machine`.
pub struct StateMachine<C: RaftTypeConfig, M> {
    inner: M,
    reporter: Reporter<C::NodeId>,
    tables: Option<StateReader<M, String>>,
    digest: Option<StateReader<M, u64>>,
}

impl<C: Types, M> Deref for StateMachine<C, M> {
    type Target = M;

    fn deref(&self) -> &M {
        &self.inner
    }
}

impl<C: Types, M> DerefMut for StateMachine<C, M> {
    fn deref_mut(&mut self) -> &mut M {
        &mut self.inner
    }
}

impl<C: Types, M: RaftStateMachine<C>> StateMachine<C, M> {
    /// Checks the current snapshot if there has been a new one. openraft itself only reads it when a
    /// follower has fallen behind.
    async fn read_back_snapshot(&mut self) -> io::Result<()> {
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
        applied: &Option<LogIdOf<C>>,
        membership: &StoredMembershipOf<C>,
    ) -> MachineState<C::NodeId> {
        let contents = self.contents().await;
        let index = membership.log_id().next_index();
        let config = tracker::Config { index, members: members::<C>(membership.membership()) };
        MachineState { applied: position::<C>(applied.as_ref()), config, contents }
    }
}

impl<C: Types, M: RaftStateMachine<C>> RaftStateMachine<C> for StateMachine<C, M> {
    type SnapshotData = M::SnapshotData;
    type SnapshotBuilder = SnapshotBuilder<C, M::SnapshotBuilder>;

    async fn applied_state(&mut self) -> io::Result<(Option<LogIdOf<C>>, StoredMembershipOf<C>)> {
        self.inner.applied_state().await
    }

    async fn apply<S>(&mut self, entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<C>>> + Unpin + OptionalSend,
    {
        if !self.reporter.is_active() {
            return self.inner.apply(entries).await;
        }

        let mut batch = Vec::new();
        let entries = Batch::<C, S> { entries, reporter: &self.reporter, taken: &mut batch };
        self.inner.apply(entries).await?;

        let contents = self.contents().await;
        self.reporter.track(|tracker| tracker.applied(&batch, contents));
        self.read_back_snapshot().await?;
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<Self::SnapshotBuilder> {
        let inner = self.inner.try_create_snapshot_builder(force).await?;
        Some(SnapshotBuilder { inner, reporter: self.reporter.clone() })
    }

    async fn get_snapshot_builder(&mut self) -> Self::SnapshotBuilder {
        let inner = self.inner.get_snapshot_builder().await;
        SnapshotBuilder { inner, reporter: self.reporter.clone() }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<C>,
        snapshot: M::SnapshotData,
    ) -> io::Result<()> {
        self.reporter.track(|tracker| tracker.begin_apply(meta.last_log_id.next_index()));
        self.inner.install_snapshot(meta, snapshot).await?;
        if self.reporter.is_active() {
            let state = self.describe(&meta.last_log_id, &meta.last_membership).await;
            self.reporter.track(|tracker| tracker.snapshot_installed(state));
            self.read_back_snapshot().await?;
        }
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<C, M::SnapshotData>>> {
        let newest = self.reporter.track(|tracker| tracker.newest_snapshot).unwrap_or(0);
        let snapshot = self.inner.get_current_snapshot().await?;
        let found = snapshot.as_ref().map_or(0, |snapshot| snapshot.meta.last_log_id.next_index());
        self.reporter.assert("snapshot-is-current", tracker::validate_snapshot(found, newest));
        Ok(snapshot)
    }
}

/// A stream of entries to apply, which records those that the state machine has taken.
struct Batch<'a, C: Types, S> {
    entries: S,
    reporter: &'a Reporter<C::NodeId>,
    taken: &'a mut Vec<Position<C::NodeId>>,
}

impl<C: Types, S: Stream<Item = io::Result<EntryResponder<C>>> + Unpin> Stream for Batch<'_, C, S> {
    type Item = S::Item;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<S::Item>> {
        let next = Pin::new(&mut self.entries).poll_next(context);
        if let Poll::Ready(Some(Ok((entry, _)))) = &next {
            let position = position::<C>(Some(&entry.log_id()));
            self.reporter.track(|tracker| tracker.begin_apply(position.index));
            self.taken.push(position);
        }
        next
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.entries.size_hint()
    }
}

/// An application's snapshot builder, with an observer.
pub struct SnapshotBuilder<C: RaftTypeConfig, B> {
    inner: B,
    reporter: Reporter<C::NodeId>,
}

impl<C: Types, B: RaftSnapshotBuilder<C>> RaftSnapshotBuilder<C> for SnapshotBuilder<C, B> {
    type SnapshotData = B::SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<C, B::SnapshotData>> {
        let snapshot = self.inner.build_snapshot().await?;
        let last = snapshot.meta.last_log_id.as_ref();
        self.reporter.track(|tracker| tracker.snapshot_taken(position::<C>(last)));
        Ok(snapshot)
    }
}

fn term<C: Types>(leader: &CommittedLeaderIdOf<C>) -> Term<C::NodeId> {
    // If a term can have several leaders, the log holds the whole leader ID. Otherwise, it holds only
    // the term. Either type may be the application's own, and offer no more than `Display`.
    let (number, node) = match (leader as &dyn Any).downcast_ref::<C::LeaderId>() {
        Some(leader) => (leader.term().to_string(), Some(leader.node_id().clone())),
        None => (leader.to_string(), None),
    };
    let number = number.parse().unwrap_or_else(|_| {
        tracker::report_mistake(&format!("`term` in the observer can't read the term `{number}`"));
        0
    });
    Term::new(number, node)
}

fn position<C: Types>(id: Option<&LogIdOf<C>>) -> Position<C::NodeId> {
    let Some(id) = id else { return Position::START };
    Position { term: term::<C>(id.committed_leader_id()), index: id.index() + 1 }
}

fn ballot<C: Types>(vote: &C::Vote) -> Ballot<C::NodeId> {
    let leader = vote.leader_id();
    let term = term::<C>(&leader.to_committed());
    Ballot::new(term, Some(leader.node_id().clone()), vote.is_committed())
}

fn members<C: Types>(membership: &C::Membership) -> Members<C::NodeId> {
    Members::new(membership.get_joint_config(), membership.nodes().map(|(id, _)| id.clone()))
}
