//! The contract between a system and the simulator: the faults it tolerates and the operations it
//! supports.
//!
//! The simulator never does anything that the contract rules out, even if the scenario asks for it,
//! and reports what it skipped. A system can therefore only fail on guarantees that it claims to
//! provide.
//!
//! Start from [`Contract::MINIMAL`] and override the fields that differ:
//!
//! ```
//! use squall_system::{Capabilities, Contract, LinkContract, RestartContract};
//!
//! let contract = Contract {
//!     link: LinkContract::DATAGRAMS,
//!     restart: RestartContract::Durable,
//!     capabilities: Capabilities { cas: true, ..Capabilities::NONE },
//!     ..Contract::MINIMAL
//! };
//! ```

use crate::server_contract::ServerContract;
use crate::{RaftEventKinds, SettingsSupport};

/// The faults that a system tolerates and the operations it supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Contract {
    /// The network faults that the system tolerates.
    pub link: LinkContract,
    /// Whether nodes can recover from a crash.
    pub restart: RestartContract,
    /// The guarantees that the system expects from its file system in a crash.
    pub crash_model: CrashModel,
    /// Whether a node may respond to a disk error by panicking or exiting, as most applications do.
    ///
    /// If true, such a stop counts as [`crate::HaltReason::DiskFailed`], and the node is restarted.
    /// Its message must [name the error](crate::DiskError::is_named_in), or be listed in
    /// [`disk_error_exits`](Self::disk_error_exits). If false, the node must halt as
    /// [`DiskFailed`](crate::HaltReason::DiskFailed) or [`Exited`](crate::HaltReason::Exited).
    pub stops_on_disk_error: bool,
    /// The messages with which a node stops for a disk error, if they don't name it.
    ///
    /// Each counts as naming the error for 5 s after it, and is a failure at any other time. List a
    /// message only if nothing but a failing disk causes it. The failure prints the text to add.
    pub disk_error_exits: &'static [&'static str],
    /// Whether a node may stay out of service after a disk error, until an operator restarts it.
    pub restart_after_disk_error: bool,
    /// Whether a node that was removed from the cluster can be added again, with its old disk.
    pub allows_rejoining: bool,
    /// Whether a `membership` fault may turn a voter into a learner, if learners are supported.
    pub allows_demotion: bool,
    /// The requests and guarantees that the system supports.
    pub capabilities: Capabilities,
    /// The bytes that the system accepts in a value.
    pub values: ValueAlphabet,
    /// The length of the largest value that the system accepts, or `None` if it has no limit. Clients
    /// write no longer values, and every other size must work, also as both values of a swap. An append
    /// or a call may be refused if its result would be longer. The usual 16 bytes must always work.
    pub max_value_bytes: Option<u32>,
    /// The kinds of [`crate::RaftEvent`] that the system reports every time they occur.
    ///
    /// Checks that depend on a kind are enabled only if it is reported, so also list kinds that
    /// never occur, such as snapshot events in a system without snapshots. An unlisted kind counts
    /// as reported from its first occurrence onward.
    pub raft_events: RaftEventKinds,
    /// The methods whose calls the system reports with [`crate::Effect::StorageCall`]. Faults can be
    /// aimed inside each of them.
    pub storage_methods: &'static [&'static str],
    /// The minimum number of initial voters that the system needs, at least 1. If a scenario
    /// specifies fewer, the simulator uses this number instead.
    pub min_voters: u64,
    /// The path prefixes of the system's log and snapshot files.
    pub files: FilePrefixes,
    /// The special override keys that the system accepts in a `restart` fault's `setup` table, in
    /// addition to ordinary node settings.
    ///
    /// The possible keys are [`crate::ConfigOverrides::MEMBERS_KEY`] and
    /// [`crate::ConfigOverrides::RELEASE_KEY`].
    pub overrides: &'static [&'static str],
    /// The node settings that the system honors, and its system-specific options.
    pub settings: SettingsSupport,
    /// The legal variations of Raft that the system may exhibit. Each one turns off the rules of
    /// the `spec` check that it would break, so a shorter list finds more bugs. The default,
    /// [`RaftVariation::DEFAULT`], suits any correct implementation that uses Raft's majorities.
    pub variations: &'static [RaftVariation],
    /// The rules of the `spec` check that the system is not held to, as signatures such as
    /// `spec/vote-not-durable`. Use this for a deliberate deviation that no variation describes.
    pub disabled_rules: &'static [&'static str],
    /// Internal to Squall: whether `squall-kit` supplies the node's log, store and replies.
    #[doc(hidden)]
    pub uses_kit: bool,
    /// Internal to Squall: the number of clients that the system's own workload has, or 0.
    #[doc(hidden)]
    pub workload_clients: u64,
    /// Internal to Squall, and only set for a server binary.
    #[doc(hidden)]
    pub server: ServerContract,
    /// Reserves room for new fields. Unlike `#[non_exhaustive]`, it allows the `..base` syntax.
    #[doc(hidden)]
    pub _non_exhaustive: (),
}

crate::named! {
    /// A behavior that is safe in some Raft implementations, but indicates a bug in an
    /// implementation that is not designed for it. See [`Contract::variations`].
    pub enum RaftVariation {
        /// A candidate may request votes while it is still persisting its own.
        EarlyVoteRequests = "early-vote-requests",
        /// A node may campaign at any time: before its election timeout, without a pre-vote, or
        /// before it has applied a committed membership change.
        EarlyElections = "early-elections",
        /// A voter that has lost its leader may wait for more than twice the minimum election
        /// timeout before it campaigns, or never campaign at all.
        LateElections = "late-elections",
        /// Even with check-quorum, a node may grant a vote right after it has heard from a leader.
        DisruptiveVotes = "disruptive-votes",
        /// A node may refuse a vote that Raft would let it grant, for example because of priorities.
        SelectiveVotes = "selective-votes",
        /// A heartbeat may carry a commit index beyond the entries that its recipient has
        /// acknowledged, because the recipient verifies the index itself.
        UncappedHeartbeats = "uncapped-heartbeats",
        /// A follower may install a snapshot that its log or state machine already covers.
        RedundantSnapshots = "redundant-snapshots",
        /// A leader may tell its successor to campaign before the successor has caught up, and may
        /// accept proposals during the transfer.
        EarlyTransfers = "early-transfers",
        /// A leader may answer a follower's ReadIndex request from its lease, and the lease may
        /// outlast the minimum election timeout or a leadership transfer. A follower may vote right
        /// after it restarts.
        ExtendedLeases = "extended-leases",
        /// A node may queue, reorder or drop the messages that are delivered to it, and postpone
        /// the steps that they call for. This is true of any node that runs several tasks.
        DeferredSteps = "deferred-steps",
        /// A node may send a message or sync its log before it reports the Raft events that the
        /// message or the sync reflects.
        LateEvents = "late-events",
        /// Messages of kind [`crate::MessageKind::Other`] may carry votes, entries or
        /// acknowledgments.
        UnclassifiedMessages = "unclassified-messages",
        /// A leader may commit an entry that exactly half of its voters have, such as two of four,
        /// unless a change of members is pending, or a node could still be elected by the previous
        /// voters. Elections and reads still need a majority.
        HalfQuorumCommits = "half-quorum-commits",
    }
}

impl RaftVariation {
    /// All variations but [`RaftVariation::HalfQuorumCommits`], which a system has to declare.
    pub const DEFAULT: &[RaftVariation] = {
        let [default @ .., RaftVariation::HalfQuorumCommits] = &RaftVariation::ALL else {
            panic!("the variations that must be declared come last")
        };
        default
    };
}

crate::named! {
    /// The bytes that a system accepts in a value. Beyond [`ValueAlphabet::Plain`], some generated
    /// values end in characters that commonly break an encoding.
    pub enum ValueAlphabet {
        /// ASCII letters and digits, `.`, `;` and `_`.
        Plain = "plain",
        /// Any UTF-8, including quotes, newlines and NUL.
        Text = "text",
        /// Any bytes, including invalid UTF-8.
        Bytes = "bytes",
    }
}

/// The faults that the network may inflict on messages between running nodes.
///
/// Messages to a node that is down are always lost, and the sender is notified with
/// [`crate::Input::Link`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LinkContract {
    /// Whether messages may be lost. If false, a partitioned link buffers its messages until the
    /// partition heals.
    pub loss: bool,
    /// Whether a message may be delivered more than once.
    pub duplicates: bool,
    /// Whether messages on the same link may be delivered out of order.
    pub reordering: bool,
    /// Whether a message with flipped bits can be passed to [`crate::System::decode`]. If false,
    /// `net.checksum = false` is listed as unsupported.
    pub corruption: bool,
    /// The maximum message size in bytes, as reported in [`crate::MessageSummary::bytes`]. The
    /// transport drops larger messages; sending one is a bug in the system.
    pub max_message_bytes: u32,
    /// Reserves room for new fields. Unlike `#[non_exhaustive]`, it allows the `..base` syntax.
    #[doc(hidden)]
    pub _non_exhaustive: (),
}

/// Whether a system's nodes can recover from a crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartContract {
    /// A node recovers from the data that it synced before the crash.
    Durable,
    /// A node keeps no durable state, so it could only rejoin under a new ID. The simulator never
    /// crashes or restarts nodes, and skips the final durability check.
    Volatile,
}

/// The guarantees that a node's file system gives in a crash, from the weakest to the strongest.
///
/// In all of them, a sync makes a file's contents or a directory's entries durable, and a power
/// failure may lose or tear any unsynced write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CrashModel {
    /// No further guarantees. A write can end at any byte, the writes to one sector survive
    /// independently, and an unsynced change is at risk however old it is.
    Minimal,
    /// Linux's page cache, on a file system that keeps only the promises of POSIX.
    ///
    /// A sector always holds one of its past states, and a file's length changes in order.
    /// Unsynced names become durable after 5 seconds and unsynced data after 30. Until then, a name
    /// needs a sync of its directory.
    Posix,
    /// Like [`CrashModel::Posix`], with the journal of ext4: changes to names and lengths become
    /// durable in order. A sync commits them up to the last change to its own file's metadata.
    Ext4,
}

/// The features that a system supports in addition to put and get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Whether [`crate::Op::Delete`] is supported.
    pub delete: bool,
    /// Whether [`crate::Op::Cas`] is supported.
    pub cas: bool,
    /// Whether [`crate::Op::Append`] is supported.
    pub append: bool,
    /// The object types, such as queues or locks, on which the system can execute an
    /// [`crate::Op::Call`].
    pub calls: ModelSupport,
    /// Whether client sessions are supported, so that a retried request takes effect only once. A
    /// system without sessions must not forward writes over links that can duplicate them.
    pub sessions: bool,
    /// Whether voters can be added and removed one at a time.
    pub membership: bool,
    /// Whether several membership changes can be made atomically with joint consensus.
    pub joint: bool,
    /// Whether learners (non-voting members) are supported.
    pub learners: bool,
    /// Whether leadership can be transferred to a chosen node.
    pub transfer: bool,
    /// Whether [`crate::ReadMode::Lease`] is supported.
    pub lease_reads: bool,
    /// Whether every request eventually gets a reply, possibly a refusal, provided that the node
    /// stays up and the cluster is healthy.
    pub always_replies: bool,
    /// Whether a fully connected quorum makes progress even when partially connected nodes try to
    /// disrupt it. This requires pre-vote and check-quorum (*thesis §9.6, §6.2*). If false, or if
    /// a scenario turns either off, a probe isolates such nodes.
    pub tolerates_partial_partitions: bool,
    /// Whether a healthy quorum makes progress even when another node, which may be the leader,
    /// keeps running with a hung or failing disk, a faulty clock or slow links. If false, a
    /// probe isolates such nodes.
    pub tolerates_degraded_nodes: bool,
    /// Whether an idle cluster does little more than exchange heartbeats, and nodes delete obsolete log
    /// segments. If false, the `resources` check is skipped.
    pub conserves_resources: bool,
    /// Reserves room for new fields. Unlike `#[non_exhaustive]`, it allows the `..base` syntax.
    #[doc(hidden)]
    pub _non_exhaustive: (),
}

/// The object types ([`crate::Model`]s, such as queues or locks) whose operations a system can
/// execute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ModelSupport {
    /// No models. The system is only a key-value store.
    None,
    /// The system can execute the operations of any model, in addition to key-value operations.
    All,
    /// Only the named model. The system has no key-value store, so clients use this model in every
    /// scenario.
    Only(&'static str),
}

/// The path prefixes that identify a system's log and snapshot files. The simulator uses them to
/// classify disk effects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FilePrefixes {
    /// The prefix of write-ahead log files.
    pub log: &'static str,
    /// The prefix of snapshot files.
    pub snapshot: &'static str,
}

impl Contract {
    /// The reason under which a result lists the parts of a node that the kit has supplied.
    #[doc(hidden)]
    pub const SUPPLIED_BY_KIT: &str = "squall-kit supplies them, in place of your own code";

    /// The weakest contract: reliable links, no restarts, no Raft events, and only put and get.
    pub const MINIMAL: Contract = Contract {
        link: LinkContract::STREAMS,
        restart: RestartContract::Volatile,
        crash_model: CrashModel::Minimal,
        stops_on_disk_error: false,
        disk_error_exits: &[],
        restart_after_disk_error: false,
        allows_rejoining: true,
        allows_demotion: true,
        capabilities: Capabilities::NONE,
        values: ValueAlphabet::Plain,
        max_value_bytes: None,
        raft_events: RaftEventKinds::NONE,
        storage_methods: &[],
        min_voters: 1,
        files: FilePrefixes::DEFAULT,
        overrides: &[],
        settings: SettingsSupport::UNKNOWN,
        variations: RaftVariation::DEFAULT,
        disabled_rules: &[],
        uses_kit: false,
        workload_clients: 0,
        server: ServerContract::NONE,
        _non_exhaustive: (),
    };
}

impl LinkContract {
    /// Links that may lose, duplicate and reorder messages, like UDP.
    pub const DATAGRAMS: LinkContract = LinkContract {
        loss: true,
        duplicates: true,
        reordering: true,
        corruption: true,
        max_message_bytes: u32::MAX,
        _non_exhaustive: (),
    };

    /// Links that deliver every message exactly once and in order.
    pub const STREAMS: LinkContract =
        LinkContract { loss: false, duplicates: false, reordering: false, ..Self::DATAGRAMS };
}

impl Capabilities {
    /// No features other than put and get.
    pub const NONE: Capabilities = Capabilities {
        delete: false,
        cas: false,
        append: false,
        calls: ModelSupport::None,
        sessions: false,
        membership: false,
        joint: false,
        learners: false,
        transfer: false,
        lease_reads: false,
        always_replies: false,
        tolerates_partial_partitions: false,
        tolerates_degraded_nodes: false,
        conserves_resources: false,
        _non_exhaustive: (),
    };

    /// Returns whether the system supports operations of the given kind.
    #[must_use]
    pub fn supports(&self, kind: crate::OpKind) -> bool {
        match kind {
            crate::OpKind::Get | crate::OpKind::Put => !matches!(self.calls, ModelSupport::Only(_)),
            crate::OpKind::Delete => self.delete,
            crate::OpKind::Cas => self.cas,
            crate::OpKind::Append => self.append,
            crate::OpKind::Call => self.calls != ModelSupport::None,
        }
    }
}

impl FilePrefixes {
    /// The default prefixes: `wal` for log files and `snap` for snapshot files.
    pub const DEFAULT: FilePrefixes = FilePrefixes { log: "wal", snapshot: "snap" };
}
