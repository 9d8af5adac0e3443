//! The trait that an application implements.

use std::fmt::Debug;
use std::path::Path;

use squall_system::{Contract, Key, NodeId, Op, Output, Refusal, Reply, Request, Value};
use squall_tokio::{BoxError, Storage};

use super::openraft::storage::{RaftLogStorage, RaftStateMachine};
use super::openraft::{Config, OptionalSend, OptionalSync, RaftTypeConfig};
use super::{LogId, Raft, SupportedTypes};

/// An application that is built on openraft.
///
/// A value of this type exists for each running node. It usually holds a handle to the state
/// machine, from which it serves reads.
///
/// All methods run on the node's tokio runtime. An error from [`open`](Self::open) or from the
/// storage stops the node. That fails the run unless the disk has returned an error or corrupted
/// the node's files.
pub trait Application: Sized + OptionalSend + OptionalSync + 'static {
    /// The types that were declared with `openraft::declare_raft_types!`.
    type Types: SupportedTypes;
    /// The application's log storage.
    type LogStore: RaftLogStorage<Self::Types>;
    /// The application's state machine.
    type StateMachine: RaftStateMachine<Self::Types>;

    /// Opens the storage in the directory `dir`. Called on every start and restart.
    ///
    /// openraft treats everything that the log storage returns as durable, so this method must sync
    /// any data that a killed process may have left in the page cache. It must not wait for a timer.
    ///
    /// # Errors
    ///
    /// Returns an error if the files cannot be read, or are corrupt.
    fn open(
        dir: &Path,
    ) -> impl Future<Output = Result<(Self, Self::LogStore, Self::StateMachine), BoxError>>;

    /// Performs a linearizable read of `key`, usually after `Raft::ensure_linearizable`. May be
    /// called on any node.
    ///
    /// # Errors
    ///
    /// After an error, the client retries, on the leader if this node knows of one.
    fn read(
        &self,
        raft: &Raft<Self>,
        key: Key,
    ) -> impl Future<Output = Result<Option<Value>, BoxError>>;

    /// Performs a write, usually with `Raft::client_write`, and returns its output and log ID.
    /// Called only on a node that considers itself the leader.
    ///
    /// `op` is an [`Op::Put`], or another kind of operation that the [`contract`](Self::contract)
    /// declares. That includes all calls to a [`Model`](squall_system::Model).
    ///
    /// # Errors
    ///
    /// After an error, the outcome of the write is unknown. Even `ForwardToLeader` doesn't rule out
    /// that another node commits the entry.
    fn write(
        &self,
        raft: &Raft<Self>,
        op: Op,
    ) -> impl Future<Output = Result<(Output, LogId<Self::Types>), BoxError>>;

    /// Returns a hash of the state machine's contents, for example from
    /// [`Digest::of`](squall_system::Digest::of). Called after each batch of applied entries, after
    /// each installed snapshot and at startup.
    ///
    /// With a digest, a node fails the run as soon as its state differs from that of another node.
    /// The default implementation returns `None`, so that a difference is only noticed if a client
    /// reads it.
    fn digest(&self) -> impl Future<Output = Option<u64>> + OptionalSend {
        async { None }
    }

    /// Adjusts the contract. By default, the application supports put and get, recovers from
    /// crashes, and may stop after a disk error. Common changes are:
    ///
    /// * `capabilities`, for more kinds of operation;
    /// * `restart`, for storage that is only in memory;
    /// * `settings.read_mode`, if [`read`](Self::read) doesn't confirm each read with a quorum;
    /// * `files`, if the names of log and snapshot files don't start with `wal` and `snap`.
    fn contract(contract: &mut Contract) {
        let _ = contract;
    }

    /// Adjusts openraft's configuration, after the scenario's node settings have been applied to
    /// it. A setting that this method overrides is reported as unsupported.
    fn configure(config: &mut Config) {
        let _ = config;
    }

    /// Returns the kind of storage behind the directory that is passed to [`open`](Self::open). The
    /// default is the simulated disk.
    #[must_use]
    fn storage() -> Storage {
        Storage::default()
    }

    /// Returns the metadata that openraft stores for a member, such as its address. The simulated
    /// network doesn't use it.
    #[must_use]
    fn node(id: NodeId) -> <Self::Types as RaftTypeConfig>::Node {
        let _ = id;
        Default::default()
    }

    /// Returns a value whose `Debug` output identifies a command. Squall compares the output across
    /// nodes and restarts, and uses its length as the size of the command.
    ///
    /// The default is the command itself. Override this if its output is not stable, for example
    /// because it contains a `HashMap`.
    fn describe_command(command: &<Self::Types as RaftTypeConfig>::D) -> impl Debug {
        command
    }

    /// Handles [`Request::OpenSession`], or a write that belongs to a session. Called instead of
    /// [`write`](Self::write) if the contract declares
    /// [`sessions`](squall_system::Capabilities::sessions).
    ///
    /// The index in the reply is openraft's index plus one. For a retry, it is the index of the
    /// attempt that took effect.
    ///
    /// # Errors
    ///
    /// After an error, the outcome of the request is unknown.
    fn write_in_session(
        &self,
        raft: &Raft<Self>,
        request: Request,
    ) -> impl Future<Output = Result<Reply, BoxError>> {
        let _ = (raft, request);
        async { Ok(Reply::Failed(Refusal::Unsupported)) }
    }
}
