//! Raft events: the internal state changes that a system reports to the invariant checkers.
//!
//! # Events are optional
//!
//! A system that reports no events is still checked for linearizability, liveness, panics and
//! durability after a power failure. Each kind of event enables further checks, and `squall list
//! raft-events` shows which. Any subset of the kinds is valid, but a kind is all or nothing: a
//! system that reports [`RaftEvent::Truncate`] must report every truncation.
//!
//! Declare the kinds in [`Contract::raft_events`](crate::Contract::raft_events). A check runs only
//! once every kind that it depends on is declared or has occurred, because the absence of an
//! unreported event proves nothing. For example, a gap between two applied indexes is a bug only if
//! the system would have reported a snapshot that fills it.
//!
//! # Order matters
//!
//! Push each event at the point in the effect queue where it becomes true. For example,
//! [`RaftEvent::Persisted`] goes after the sync that makes the data durable.
//!
//! Events within one turn must also follow the order documented on each variant. In summary:
//! recovery, truncation, appends, becoming leader, persistence, commit, apply, snapshot,
//! compaction. A violation is reported as `adapter/event-order`, along with any others that it
//! causes.

use crate::id::{NodeId, NodeSet, RequestId};

crate::named! {
    /// A node's role in the Raft protocol (*Raft §5.1*).
    #[derive(Default)]
    pub enum Role {
        /// Replicates a leader's log, or waits for a leader.
        #[default]
        Follower = "follower",
        /// Checks whether it could win an election before starting one (*thesis §9.6*).
        PreCandidate = "pre-candidate",
        /// Requests votes in an election.
        Candidate = "candidate",
        /// Accepts proposals and replicates its log to the other nodes.
        Leader = "leader",
        /// Replicates a leader's log but doesn't vote (*thesis §4.2.1*).
        Learner = "learner",
    }
}

crate::named! {
    /// The kind of a log entry.
    pub enum EntryKind {
        /// A command for the state machine.
        Command = "command",
        /// The no-op entry that a new leader appends (*Raft §8*).
        Empty = "empty",
        /// A membership change.
        Conf = "conf",
    }
}

crate::named! {
    /// The mechanism by which a request was served.
    pub enum ReadPath {
        /// The request was committed and applied as a log entry.
        Log = "log",
        /// The request was a retry, and was answered with the result cached in the client's
        /// session.
        Session = "session",
        /// The leader served the read after confirming its leadership with a round of heartbeats.
        ReadIndex = "read-index",
        /// A follower obtained a read index from the leader, and served the read once it had
        /// applied entries up to that index.
        FollowerReadIndex = "follower-read-index",
        /// The leader served the read while it held a lease.
        Lease = "lease",
        /// The node served the read from its local state, which may be stale.
        Local = "local",
        /// The system documents that the read may be stale, so it is not checked for
        /// linearizability.
        Stale = "stale",
    }
}

/// Passes the table of Raft events, with their trace names and field formats, to another macro.
///
/// This crate uses the table to define [`RaftEvent`], and the trace crate uses it to generate the
/// serialization.
#[macro_export]
#[rustfmt::skip]
macro_rules! raft_events { ($($then:tt)*) => { $($then)*! {
    /// A change in a node's Raft state, reported to the checkers. Digests are computed with
    /// [`crate::Digest`].
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    RaftEvent {
        /// The node recovered its state from disk.
        ///
        /// Follow this with a [`RaftEvent::Append`] for every recovered entry. Entries before
        /// `first_index` are covered by the snapshot.
        ///
        /// This must be the first event of each incarnation, except for [`RaftEvent::TornTail`].
        Recovered "raft.recovered" {
            /// The recovered term, if the system reports its term and vote.
            term: Option<u64> = ReportedTerm,
            /// The candidate that the node voted for in the recovered term, or 0 for none. Ignored
            /// if the term is not reported.
            vote: NodeId = MaybePeer,
            /// The recovered commit index.
            commit: u64 = Number,
            /// The first index of the recovered log.
            first_index: u64 = Number("first"),
            /// The term of the entry before `first_index`, or 0 if there is none or it is unknown.
            base_term: u64 = Number,
            /// The last index covered by the snapshot, or 0 if there is no snapshot.
            snapshot_index: u64 = Number("snap"),
            /// The digest of the snapshot's state. Absent if there is no snapshot or the system
            /// doesn't report digests.
            snapshot_digest: Option<u64> = ReportedHex("digest"),
        },
        /// Recovery truncated a torn write at the end of the write-ahead log.
        TornTail "raft.torn-tail" {
            /// The number of bytes removed.
            bytes: u64 = Number,
        },
        /// The node's role, term or known leader changed.
        ///
        /// Report a step-down before any [`RaftEvent::Truncate`], because a leader must never
        /// truncate its log. Report a new leader after the truncations and appends from earlier
        /// terms, and before the [`RaftEvent::Append`] of its own first entry.
        Role "raft.role" {
            /// The new role.
            role: Role = Name,
            /// The current term.
            term: u64 = Term,
            /// The known leader, or 0 if the node knows of none or the system doesn't report it.
            leader: NodeId = MaybePeer("lead"),
        },
        /// The node granted its vote. The vote is not yet durable.
        Vote "raft.vote" {
            /// The term of the election.
            term: u64 = Term,
            /// The candidate that received the vote.
            candidate: NodeId = Peer("for"),
        },
        /// An entry was appended to the in-memory log.
        ///
        /// Report this after [`RaftEvent::Truncate`] and [`RaftEvent::SnapshotInstalled`], and
        /// before [`RaftEvent::Commit`].
        Append "raft.append" {
            /// The entry's index.
            index: u64 = Index,
            /// The entry's term.
            term: u64 = Term,
            /// The entry's kind.
            kind: EntryKind = Name("entry"),
            /// A digest of the entry's kind and payload.
            digest: u64 = Hex,
        },
        /// A conflicting suffix was removed from the in-memory log.
        ///
        /// Report this before the [`RaftEvent::Append`] of the replacement entries, and before the
        /// [`RaftEvent::Role`] of a new leader.
        Truncate "raft.truncate" {
            /// The index of the first entry removed.
            from: u64 = Index,
        },
        /// The term, vote, commit index and log became durable.
        ///
        /// Push this after the sync, and before a [`RaftEvent::Commit`] whose quorum includes this
        /// node.
        Persisted "raft.persisted" {
            /// The durable term.
            term: u64 = Term,
            /// The candidate that the node durably voted for in the persisted term, or 0 for none.
            vote: NodeId = MaybePeer,
            /// The durable commit index, or 0 if the node doesn't report it.
            commit: u64 = Number,
            /// The index of the last durable entry.
            last_index: u64 = Number("last"),
        },
        /// The commit index advanced.
        ///
        /// Report this after [`RaftEvent::Append`], [`RaftEvent::Persisted`] and
        /// [`RaftEvent::SnapshotInstalled`], and before [`RaftEvent::Apply`].
        Commit "raft.commit" {
            /// The new commit index.
            index: u64 = Index,
        },
        /// The state machine applied an entry.
        ///
        /// Report this after [`RaftEvent::Commit`] and before [`RaftEvent::SnapshotTaken`].
        Apply "raft.apply" {
            /// The entry's index.
            index: u64 = Index,
            /// The entry's term, if the system reports it.
            term: Option<u64> = ReportedTerm,
            /// The digest of the whole state machine after applying the entry, if the system
            /// reports it.
            digest: Option<u64> = ReportedHex,
        },
        /// The node switched to a new cluster configuration (*thesis §4*).
        Conf "raft.conf" {
            /// The index of the entry that introduced the configuration, or 0 for the initial
            /// configuration. If the configuration comes from a snapshot that doesn't record this
            /// index, use the snapshot's index. Absent if the system doesn't know the index, which
            /// turns off the rules that compare the configurations of different nodes.
            index: Option<u64> = ReportedIndex,
            /// The voters.
            voters: NodeSet = Nodes,
            /// The previous voters during joint consensus; empty otherwise.
            outgoing: NodeSet = Nodes,
            /// The learners.
            learners: NodeSet = Nodes,
        },
        /// A snapshot of the node's own state machine became durable.
        ///
        /// Report this after [`RaftEvent::Apply`] and before [`RaftEvent::Compact`].
        SnapshotTaken "raft.snap-taken" {
            /// The last index covered by the snapshot.
            index: u64 = Index,
            /// The term of the entry at `index`, if the system reports it.
            term: Option<u64> = ReportedTerm,
            /// The digest of the state in the snapshot, if the system reports it.
            digest: Option<u64> = ReportedHex,
        },
        /// The node sent a snapshot to a peer.
        SnapshotSent "raft.snap-sent" {
            /// The recipient.
            to: NodeId = Peer,
            /// The last index covered by the snapshot.
            index: u64 = Index,
        },
        /// A snapshot from the leader replaced the state machine and the whole in-memory log.
        ///
        /// The log is now empty and continues after the snapshot. Until [`RaftEvent::Persisted`] is
        /// reported, a crash may restore the old log. Report this before any other event about the
        /// resulting log or state.
        ///
        /// A node whose log already contains the snapshot's last entry should keep its log (*Raft
        /// figure 13, rule 6*) and report a [`RaftEvent::Commit`] instead. If it installs the
        /// snapshot anyway, it must report each entry that it keeps with [`RaftEvent::Append`].
        SnapshotInstalled "raft.snap-installed" {
            /// The last index covered by the snapshot.
            index: u64 = Index,
            /// The term of the entry at `index`, if the system reports it.
            term: Option<u64> = ReportedTerm,
            /// The digest of the state in the snapshot, if the system reports it.
            digest: Option<u64> = ReportedHex,
        },
        /// The node discarded a log prefix that its snapshot covers.
        ///
        /// Report this after [`RaftEvent::SnapshotTaken`].
        Compact "raft.compact" {
            /// The first index that remains in the log.
            first_index: u64 = Number("first"),
        },
        /// The node served a read from its state machine.
        Read "raft.read" {
            /// The ID of the read request.
            request: RequestId = Request("req"),
            /// The mechanism used to serve the read.
            path: ReadPath = Name("serve"),
            /// The applied index at which the read was served.
            index: u64 = Index,
        },
        /// The node proposed a client request, and the Raft library accepted the proposal.
        Proposed "raft.propose" {
            /// The request that was proposed.
            request: RequestId = Request("req"),
            /// Whether the proposal was forwarded to the leader, in which case it may be lost.
            forwarded: bool = Flag,
        },
        /// The leader started a leadership transfer.
        Transfer "raft.transfer" {
            /// The node that should become the new leader.
            to: NodeId = Peer,
        },
        /// A leadership transfer succeeded or was abandoned.
        TransferEnded "raft.transfer-ended" {
            /// The node that should become the new leader.
            to: NodeId = Peer,
            /// Whether the target node became leader. False if the transfer timed out.
            moved: bool = Flag,
        },
        /// The leader had no valid lease for a read, so it confirmed its leadership with a round of
        /// heartbeats instead.
        LeaseRefused "raft.lease-refused" {
            /// The ID of the read request.
            request: RequestId = Request("req"),
        },
    }
} } }

raft_events!(crate::kinds);

/// Declares [`RaftEventKind`] from the table of Raft events.
macro_rules! event_kinds {
    ($(#[$about:meta])* $Type:ident {
        $($(#[$doc:meta])* $Kind:ident $name:literal $fields:tt,)*
    }) => {
        crate::named! {
            /// The kind of a [`RaftEvent`], without its fields.
            pub enum RaftEventKind {
                $(#[doc = concat!("See [`RaftEvent::", stringify!($Kind), "`].")] $Kind = $name,)*
            }
        }

        impl RaftEvent {
            /// Returns the kind of this event.
            #[inline]
            #[must_use]
            pub const fn kind(&self) -> RaftEventKind {
                match self { $(RaftEvent::$Kind { .. } => RaftEventKind::$Kind,)* }
            }
        }
    };
}

raft_events!(event_kinds);

/// A set of [`RaftEventKind`]s, such as the kinds that a system reports.
///
/// # Examples
///
/// ```
/// use squall_system::RaftEventKind::{Apply, Commit, Role};
/// use squall_system::RaftEventKinds;
///
/// const REPORTED: RaftEventKinds = RaftEventKinds::of(&[Role, Apply]);
/// assert!(REPORTED.contains(Apply) && !REPORTED.contains(Commit));
/// ```
#[derive(Clone, Copy, Default, PartialEq, Eq)]
#[must_use]
pub struct RaftEventKinds(u32);

impl RaftEventKinds {
    /// The kinds that describe elections, the log, the members and snapshots. The others are about
    /// optional features, such as leases and transfers of leadership.
    pub const CORE: Self = {
        use RaftEventKind::{
            Append, Apply, Commit, Compact, Conf, Persisted, Recovered, Role, SnapshotInstalled,
            SnapshotTaken, Truncate, Vote,
        };
        let state = Self::of(&[Recovered, Role, Vote, Persisted, Conf]);
        let log = Self::of(&[Append, Truncate, Commit, Apply]);
        state.union(log).union(Self::of(&[SnapshotTaken, SnapshotInstalled, Compact]))
    };

    /// The empty set.
    pub const NONE: Self = RaftEventKinds(0);

    /// Every kind of Raft event.
    pub const ALL: Self = Self::of(&RaftEventKind::ALL);

    /// Creates a set of the given kinds.
    pub const fn of(mut kinds: &[RaftEventKind]) -> Self {
        let mut set = Self::NONE;
        while let [kind, rest @ ..] = kinds {
            set.insert(*kind);
            kinds = rest;
        }
        set
    }

    /// Adds a kind to the set.
    #[inline]
    pub const fn insert(&mut self, kind: RaftEventKind) {
        self.0 |= 1 << kind as u32;
    }

    /// Returns whether the set contains `kind`.
    #[inline]
    #[must_use]
    pub const fn contains(self, kind: RaftEventKind) -> bool {
        self.0 >> kind as u32 & 1 == 1
    }

    /// Returns whether the set contains every kind in `other`.
    #[inline]
    #[must_use]
    pub const fn contains_all(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub const fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Returns the kinds that are in either set.
    #[inline]
    pub const fn union(self, other: Self) -> Self {
        RaftEventKinds(self.0 | other.0)
    }

    /// Returns the kinds that are in both sets.
    pub const fn intersection(self, other: Self) -> Self {
        RaftEventKinds(self.0 & other.0)
    }

    /// Returns the kinds that are in this set but not in `other`.
    #[inline]
    pub const fn difference(self, other: Self) -> Self {
        RaftEventKinds(self.0 & !other.0)
    }

    /// Iterates over the kinds in declaration order.
    pub fn iter(self) -> impl Iterator<Item = RaftEventKind> {
        RaftEventKind::ALL.into_iter().filter(move |kind| self.contains(*kind))
    }
}

impl FromIterator<RaftEventKind> for RaftEventKinds {
    fn from_iter<I: IntoIterator<Item = RaftEventKind>>(kinds: I) -> Self {
        kinds.into_iter().fold(Self::NONE, |set, kind| set.union(Self::of(&[kind])))
    }
}

impl std::fmt::Debug for RaftEventKinds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
