//! The facts that a system reports: invariants are checked on them.
//!
//! **No note is a duty.** A system without any is judged by what its clients see, by whether they get
//! answers, by its panics, and by what is left after a loss of power. Each kind of note feeds further
//! checks, and `squall list notes` shows which; a check that is not fed reports nothing.
//!
//! **Notes are in order.** A note has its place in the list of effects where it becomes true, so
//! its order relative to writes, syncs and messages has meaning: [`Note::Persisted`] after a sync
//! is true because of the sync. Several facts that become true in one turn have an order, too,
//! which is written beside each kind. In short: what was recovered, what left the log, what came
//! into it, who leads, what is durable, committed, applied, in a snapshot, compacted. An adapter
//! that breaks it is reported as `adapter/note-order`, and its other notes about that node are
//! ignored.

use crate::id::{NodeId, NodeSet, RequestId};

crate::named! {
    /// A node's role (*Raft §5.1; learners: thesis §4.2.1; pre-vote: thesis §9.6*).
    #[derive(Default)]
    pub enum Role {
        /// Follows a leader or waits for one.
        #[default]
        Follower = "follower",
        /// Finds out whether it could win an election.
        PreCandidate = "pre-candidate",
        /// Requests votes.
        Candidate = "candidate",
        /// Leads.
        Leader = "leader",
        /// Follows without a vote.
        Learner = "learner",
    }
}

crate::named! {
    /// What an entry of the log is.
    pub enum EntryKind {
        /// A command for the state machine.
        Command = "command",
        /// The empty entry of a new leader (*Raft §8*).
        Empty = "empty",
        /// A change of the configuration.
        Conf = "conf",
    }
}

crate::named! {
    /// How a request was served.
    pub enum ReadPath {
        /// An entry of the log was applied.
        Log = "log",
        /// The session table held the answer of an earlier attempt.
        Session = "session",
        /// A leader confirmed its leadership by a round of heartbeats.
        ReadIndex = "read-index",
        /// A follower got an index from the leader, and waited until it had applied it.
        FollowerReadIndex = "follower-read-index",
        /// A leader relied on its lease.
        Lease = "lease",
        /// The node read its own state, without a check.
        Local = "local",
    }
}

/// The notes: the name of each in traces, and the form of its fields there. This macro passes them to
/// another one, which makes the enum here, and its lines in the `trace` crate.
#[macro_export]
#[rustfmt::skip]
macro_rules! notes { ($($then:tt)*) => { $($then)*! {
    /// One fact about the node that reports it. Digests are [`crate::Digest`]s.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    Note {
        /// The node has read its files. [`Note::Append`] follows for every entry of its log, and the
        /// entries before `first_index` are in its snapshot.
        ///
        /// First of all notes of a life, but for [`Note::TailCut`]. A node that reports its log must
        /// report this whenever it starts.
        Recovered "raft.recovered" {
            /// The durable term.
            term: u64 = Term,
            /// The durable vote in that term; 0 for none.
            vote: NodeId = MaybePeer,
            /// The durable commit index.
            commit: u64 = Number,
            /// The first index of the log that was read.
            first_index: u64 = Number("first"),
            /// The term of the entry before `first_index`.
            base_term: u64 = Number,
            /// The last index that the snapshot holds; 0 without one.
            snapshot_index: u64 = Number("snap"),
            /// The hash of the state in the snapshot; 0 without one.
            snapshot_digest: u64 = Hex("digest"),
        },
        /// Recovery cut a torn tail off the write-ahead log.
        TailCut "raft.tail-cut" {
            /// How many bytes were cut.
            bytes: u64 = Number,
        },
        /// The role, term or known leader changed.
        ///
        /// Of a node that begins to lead: after [`Note::Truncate`] and [`Note::Append`] of what the log
        /// held until then, before [`Note::Append`] of its own first entry. Of one that no longer leads:
        /// before [`Note::Truncate`], because a leader never cuts its own log.
        Role "raft.role" {
            /// The role.
            role: Role = Name,
            /// The term.
            term: u64 = Term,
            /// The leader that the node knows; 0 for none.
            leader: NodeId = MaybePeer("lead"),
        },
        /// The node decided to vote. The vote is not durable yet.
        Vote "raft.vote" {
            /// In which term.
            term: u64 = Term,
            /// The candidate.
            candidate: NodeId = Peer("for"),
        },
        /// An entry was added to the log, in memory.
        ///
        /// After [`Note::Truncate`] and [`Note::SnapshotInstalled`], before [`Note::Commit`].
        Append "raft.append" {
            /// Its index.
            index: u64 = Index,
            /// Its term.
            term: u64 = Term,
            /// What it is.
            kind: EntryKind = Name("entry"),
            /// A hash of its kind and content.
            digest: u64 = Hex,
        },
        /// The entries from here on were removed from the log, in memory. Others replace them.
        ///
        /// Before [`Note::Append`] of those others, and before [`Note::Role`] of a node that begins to lead.
        Truncate "raft.truncate" {
            /// The first index that was removed.
            from: u64 = Index,
        },
        /// Everything named here is durable. The note follows the sync that made it durable.
        ///
        /// Before [`Note::Commit`] of what the node counts itself for.
        Persisted "raft.persisted" {
            /// The term.
            term: u64 = Term,
            /// The vote in that term; 0 for none.
            vote: NodeId = MaybePeer,
            /// The commit index.
            commit: u64 = Number,
            /// The last index of the log.
            last_index: u64 = Number("last"),
        },
        /// The commit index has risen.
        ///
        /// After [`Note::Append`], [`Note::Persisted`] and [`Note::SnapshotInstalled`], before
        /// [`Note::Apply`].
        Commit "raft.commit" {
            /// The new commit index.
            index: u64 = Index,
        },
        /// The state machine applied an entry.
        ///
        /// After [`Note::Commit`], before [`Note::SnapshotTaken`].
        Apply "raft.apply" {
            /// Its index.
            index: u64 = Index,
            /// Its term.
            term: u64 = Term,
            /// The hash of the whole state after it.
            digest: u64 = Hex,
        },
        /// A configuration is in force (*thesis §4*).
        Conf "raft.conf" {
            /// The index of the entry that changed it; 0 for the founding one.
            index: u64 = Index,
            /// Its voters.
            voters: NodeSet = Nodes,
            /// The voters of the configuration being left; empty unless joint.
            outgoing: NodeSet = Nodes,
            /// Its learners.
            learners: NodeSet = Nodes,
        },
        /// A snapshot of the node's own state is durable.
        ///
        /// After [`Note::Apply`], before [`Note::Compact`].
        SnapshotTaken "raft.snap-taken" {
            /// The last index that it holds.
            index: u64 = Index,
            /// That entry's term.
            term: u64 = Term,
            /// The hash of the state in it.
            digest: u64 = Hex,
        },
        /// A snapshot is sent.
        SnapshotSent "raft.snap-sent" {
            /// Its receiver.
            to: NodeId = Peer,
            /// The last index that it holds.
            index: u64 = Index,
        },
        /// A snapshot from the leader replaced the state and the whole log, in memory. The log is now
        /// empty and begins after the snapshot. [`Note::Persisted`] follows when this is durable;
        /// until then a crash may restore the old log.
        ///
        /// Before all other notes about the log and the state that it leads to.
        ///
        /// A node whose log already holds the entry of that index and term needs no state from
        /// others, and keeps the later entries (*Raft figure 13, rule 6*): it reports a higher commit
        /// index instead. A node that takes the state nevertheless reports by [`Note::Append`] which
        /// entries it keeps.
        SnapshotInstalled "raft.snap-installed" {
            /// The last index that it holds.
            index: u64 = Index,
            /// That entry's term.
            term: u64 = Term,
            /// The hash of the state in it.
            digest: u64 = Hex,
        },
        /// Entries that the snapshot holds were removed from the log.
        ///
        /// After [`Note::SnapshotTaken`].
        Compact "raft.compact" {
            /// The first index that the log still holds.
            first_index: u64 = Number("first"),
        },
        /// A read is answered from the state at an index.
        Read "raft.read" {
            /// The request.
            request: RequestId = Request("req"),
            /// How it was made safe.
            path: ReadPath = Name("serve"),
            /// The applied index that the answer reflects.
            index: u64 = Index,
        },
        /// A request was proposed.
        Proposed "raft.propose" {
            /// The request.
            request: RequestId = Request("req"),
            /// Whether the proposal was forwarded to the leader, which may lose it.
            forwarded: bool = Flag,
        },
        /// A leader began to transfer its leadership.
        Transfer "raft.transfer" {
            /// The next leader.
            to: NodeId = Peer,
        },
        /// A transfer of leadership has ended.
        TransferEnded "raft.transfer-ended" {
            /// The node that was to lead.
            to: NodeId = Peer,
            /// Whether it leads; false also after a timeout.
            moved: bool = Flag,
        },
        /// A leader has no lease for a read, so it confirms its leadership by heartbeats.
        LeaseRefused "raft.lease-refused" {
            /// The request.
            request: RequestId = Request("req"),
        },
    }
} } }

notes!(crate::kinds);
