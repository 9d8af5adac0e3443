//! The trait that an openraft application implements to run in the simulator.

use std::fmt::Debug;
use std::path::Path;

use squall_system::{Contract, Key, NodeId, Op, Output, Refusal, Reply, Request, Value};
use squall_tokio::{BoxError, Storage};

use super::openraft::storage::{RaftLogStorage, RaftStateMachine};
use super::openraft::{Config, OptionalSend, OptionalSync, RaftTypeConfig};
use super::{LogId, Raft, SupportedTypes};

/// An application built on openraft.
///
/// Each running node has one value of this type. It usually holds a handle to the state machine,
/// which it uses to serve reads. All methods run on the node's tokio runtime.
///
/// If [`open`](Self::open) or a storage method returns an error, the node stops. This fails the
/// run, unless the disk has returned an error or corrupted the node's files.
pub trait Application: Sized + OptionalSend + OptionalSync + 'static {
    /// The application's openraft type configuration, as declared with
    /// `openraft::declare_raft_types!`.
    type Types: SupportedTypes;
    /// The application's log storage.
    type LogStore: RaftLogStorage<Self::Types>;
    /// The application's state machine.
    type StateMachine: RaftStateMachine<Self::Types>;

    /// Opens the application's log storage and state machine in the directory `dir`. Called on
    /// every start and restart.
    ///
    /// openraft assumes that everything the log storage returns is durable. This method must
    /// therefore sync any data that a killed process may have left in the page cache. It must not
    /// wait for a timer.
    ///
    /// # Errors
    ///
    /// Returns an error if the files are unreadable or corrupt.
    fn open(
        dir: &Path,
    ) -> impl Future<Output = Result<(Self, Self::LogStore, Self::StateMachine), BoxError>>;

    /// Performs a linearizable read of `key`, usually after calling `Raft::ensure_linearizable`.
    /// May be called on any node. If your reads may be stale, declare that in the
    /// [`contract`](Self::contract).
    ///
    /// # Errors
    ///
    /// If this returns an error, the client retries the read. The retry goes to the leader if this
    /// node knows which node that is.
    fn read(
        &self,
        raft: &Raft<Self>,
        key: Key,
    ) -> impl Future<Output = Result<Option<Value>, BoxError>>;

    /// Performs a write, usually with `Raft::client_write`, and returns its output and log ID.
    /// Usually called on the leader. Elsewhere, an error sends the client to the leader.
    ///
    /// `op` is an [`Op::Put`], or any other kind of operation that the [`contract`](Self::contract)
    /// declares. All calls to a [`Model`](squall_system::Model) are also passed to this method.
    ///
    /// # Errors
    ///
    /// Return a [`Refusal`] wherever the application reports to its client that a write has definitely
    /// failed. The run fails if such a write takes effect.
    ///
    /// After any other error, the outcome of the write is treated as unknown. Even after
    /// `ForwardToLeader`, another node may still commit the entry.
    fn write(
        &self,
        raft: &Raft<Self>,
        op: Op,
    ) -> impl Future<Output = Result<(Output, LogId<Self::Types>), BoxError>>;

    /// Answers an [`Op::call`] from your own workload with an [`Output::Value`]. Called on any node,
    /// and may wait, as a watch does. The default implementation passes the call to
    /// [`write`](Self::write).
    ///
    /// # Errors
    ///
    /// Return a [`Refusal`] if the call has definitely failed. On the leader, any other error means
    /// that the outcome is unknown. Another node can't append an entry, so its error, such as
    /// `ForwardToLeader`, means that the call has had no effect, and sends the client to the leader.
    fn call(
        &self,
        raft: &Raft<Self>,
        key: Key,
        call: Value,
    ) -> impl Future<Output = Result<Output, BoxError>> {
        async move { Ok(self.write(raft, Op::call(key, call)).await?.0) }
    }

    /// Returns a hash of the state machine's contents, for example from
    /// [`Digest::of`](squall_system::Digest::of).
    ///
    /// Called at startup, after each batch of entries is applied, and after each snapshot is
    /// installed. If a digest is provided, the run fails as soon as two nodes' states diverge. The
    /// default implementation returns `None`, in which case divergence is detected only if a client
    /// reads the affected data.
    fn digest(&self) -> impl Future<Output = Option<u64>> + OptionalSend {
        async { None }
    }

    /// Adjusts the contract. By default, the application supports put and get, recovers from
    /// crashes, and may stop after a disk error. Common changes are:
    ///
    /// * `capabilities`, for more kinds of operation;
    /// * `restart`, for storage that is only in memory;
    /// * `settings.read_mode`, if [`read`](Self::read) doesn't confirm each read with a quorum.
    ///   `Support::Fixed(ReadMode::Local)` declares that reads may be stale, so that they need not be
    ///   linearizable. Writes are still checked;
    /// * `files`, if the names of log and snapshot files don't start with `wal` and `snap`.
    fn contract(contract: &mut Contract) {
        let _ = contract;
    }

    /// Adjusts the openraft configuration after the scenario's node settings have been applied. Any
    /// scenario setting that this method overrides is reported as unsupported.
    fn configure(config: &mut Config) {
        let _ = config;
    }

    /// Returns the kind of storage that backs the directory passed to [`open`](Self::open). The
    /// default is the simulated disk.
    #[must_use]
    fn storage() -> Storage {
        Storage::default()
    }

    /// Returns whether the simulation should avoid openraft's known bugs on the application's behalf,
    /// which it does by default. Production has no such help.
    ///
    /// Return `false` to test what you ship. With 0.10, [`read`](Self::read) and
    /// [`write`](Self::write) then need a timeout of their own.
    #[must_use]
    fn needs_workarounds() -> bool {
        true
    }

    /// Returns the metadata that openraft stores for a member, such as its address. The simulated
    /// network doesn't use it.
    #[must_use]
    fn node(id: NodeId) -> <Self::Types as RaftTypeConfig>::Node {
        let _ = id;
        Default::default()
    }

    /// Returns a value whose `Debug` output identifies a command. By default, this is the command
    /// itself.
    ///
    /// Squall compares the output across nodes and restarts, and uses its length as the command's
    /// size. Override this method if the command's own `Debug` output is not stable, for example
    /// because it contains a `HashMap`.
    fn describe_command(command: &<Self::Types as RaftTypeConfig>::D) -> impl Debug {
        command
    }

    /// Handles [`Request::OpenSession`], or a write that belongs to a client session. Called
    /// instead of [`write`](Self::write) and [`call`](Self::call) if the contract declares
    /// [`sessions`](squall_system::Capabilities::sessions).
    ///
    /// The log index in the reply must be one higher than openraft's index. For a retried write,
    /// use the index of the attempt that took effect.
    ///
    /// # Errors
    ///
    /// Errors have the same meaning as in [`write`](Self::write).
    fn write_in_session(
        &self,
        raft: &Raft<Self>,
        request: Request,
    ) -> impl Future<Output = Result<Reply, BoxError>> {
        let _ = (raft, request);
        async { Ok(Reply::Failed(Refusal::Unsupported)) }
    }
}
