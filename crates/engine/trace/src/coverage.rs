//! Coverage points: rare situations that a thorough sweep should reach.
//!
//! If no leader ever crashed between a write and its fsync, then a sweep has not tested that case,
//! no matter how many seeds passed. Coverage points make such gaps visible, like FoundationDB's
//! code probes and Antithesis's "sometimes" assertions. Scenarios can require them, sweep summaries
//! count them, and `squall_checker` detects them.
//!
//! Each point lists its [`Precondition`]s, so that it isn't reported as missing from a scenario in
//! which it can't occur, and the Raft events that it is inferred from.
//!
//! Scenarios and saved summaries refer to coverage points by name, so the meaning of a name must
//! never change.

use std::fmt;

use squall_system::{RaftEventKind, RaftEventKinds};

use Precondition::{
    AnyFault, CheckQuorum, Clock, Corruption, Crash, Disk, IndexReads, Joint, Learners, LeaseReads,
    Membership, Net, Partition, Pause, Power, PreVote, Reads, Sessions, Snapshots, Transfer,
    Voters,
};

macro_rules! coverage_points {
    ($($variant:ident = $name:literal, [$($need:expr),*] $(from [$($kind:ident),+])?, $about:literal;)*) => {
        /// A rare situation that a run may reach, such as a leader crashing between a write and its
        /// fsync.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(u8)]
        #[non_exhaustive]
        pub enum CoveragePoint { $(#[doc = $about] $variant,)* }

        impl CoveragePoint {
            /// All coverage points, in declaration order.
            pub const ALL: &[CoveragePoint] = &[$(CoveragePoint::$variant,)*];

            /// The number of coverage points.
            pub const COUNT: usize = CoveragePoint::ALL.len();

            /// Returns the name used in scenarios and summaries, such as `leader-deposed`.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(CoveragePoint::$variant => $name,)* }
            }

            /// Returns a one-sentence description.
            #[must_use]
            pub fn description(self) -> &'static str {
                match self { $(CoveragePoint::$variant => $about,)* }
            }

            /// Returns the features that a scenario must have for this coverage point to be
            /// reachable.
            #[must_use]
            pub fn preconditions(self) -> &'static [Precondition] {
                match self { $(CoveragePoint::$variant => &[$($need),*],)* }
            }

            /// Returns the kinds of Raft event that a system must report for this coverage point to
            /// be observed.
            pub fn raft_events(self) -> RaftEventKinds {
                RaftEventKinds::of(match self {
                    $(CoveragePoint::$variant => &[$($(RaftEventKind::$kind),+)?],)*
                })
            }
        }
    };
}

coverage_points! {
    // Elections.
    TwoCandidatesOneTerm = "two-candidates-one-term", [Voters(2), AnyFault] from [Role],
        "Two nodes request votes in the same term.";
    TermWithoutLeader = "term-without-leader", [Voters(2), AnyFault] from [Role],
        "An election ends without a winner, so its term has no leader.";
    PreVoteRefused = "pre-vote-refused", [Voters(2), PreVote, AnyFault] from [Role],
        "A node loses a pre-vote and becomes a follower again without increasing its term.";
    TwoLeadersAtOnce = "two-leaders-at-once", [Voters(2), AnyFault] from [Role],
        "A leader is elected while the leader of an earlier term has not yet stepped down.";
    LeaderDeposed = "leader-deposed", [Voters(2), AnyFault] from [Role],
        "A leader learns of a higher term and steps down.";
    LeaderLosesQuorum = "leader-loses-quorum", [Voters(2), CheckQuorum, AnyFault] from [Role],
        "A leader steps down without a term change because it cannot reach a quorum.";
    CandidateCrashes = "candidate-crashes", [Voters(2), Crash] from [Role],
        "A candidate crashes after voting for itself.";
    CrashBetweenVoteAndSync = "crash-between-vote-and-sync", [Voters(2), Crash]
        from [Vote, Persisted],
        "A node crashes after granting a vote but before persisting it.";
    RestartInElection = "restart-in-election", [Voters(2), Crash] from [Role],
        "A node restarts in a term that has no leader yet.";
    CrashedLeaderLeadsAgain = "crashed-leader-leads-again", [Crash] from [Role],
        "A leader crashes, restarts and wins the next election.";

    // Log replication.
    TailTruncated = "tail-truncated", [Voters(2), AnyFault] from [Truncate],
        "A node truncates entries that conflict with the leader's log.";
    RestartedTailTruncated = "restarted-tail-truncated", [Voters(2), Crash]
        from [Role, Append, Truncate],
        "A node truncates entries that it recovered from disk after a restart.";
    OwnEntriesTruncated = "own-entries-truncated", [Voters(2), AnyFault]
        from [Role, Append, Truncate],
        "A former leader truncates entries that it appended while it was leader.";
    EarlierTermCommitted = "earlier-term-committed", [Voters(2), AnyFault]
        from [Role, Append, Commit],
        "A new leader commits entries from an earlier term by committing an entry from its \
             own term.";
    LeaderCrashesBeforeSync = "leader-crashes-before-sync", [Crash] from [Role],
        "The leader crashes between writing entries and syncing them.";
    LeaderCrashesWithCommit = "leader-crashes-with-commit", [Voters(2), Crash]
        from [Role, Commit],
        "The leader crashes before any other node learns of its latest commit index.";
    QuorumDown = "quorum-down", [Crash],
        "Too many voters are down to form a quorum.";
    AllDown = "all-down", [Crash],
        "All voters are down at the same time.";
    CrashBeforeRejoining = "crash-before-rejoining", [Crash] from [Role],
        "A restarted node crashes again before it discovers a leader.";

    // Snapshots.
    SnapshotSent = "snapshot-sent", [Voters(2), Snapshots, AnyFault] from [SnapshotSent],
        "A leader sends a snapshot because it has compacted entries that a follower needs.";
    SnapshotLost = "snapshot-lost", [Voters(2), Snapshots, AnyFault],
        "The network drops a snapshot message.";
    SnapshotDuplicated = "snapshot-duplicated", [Voters(2), Snapshots, Net],
        "The network duplicates a snapshot message.";
    SnapshotInstalled = "snapshot-installed", [Voters(2), Snapshots, AnyFault]
        from [SnapshotInstalled],
        "A node replaces its log and state with a snapshot from the leader.";
    SnapshotInstalledInPartition = "snapshot-installed-in-partition",
        [Voters(2), Snapshots, Partition] from [SnapshotInstalled],
        "A node installs a snapshot while the network is partitioned.";
    SnapshotInstalledTwice = "snapshot-installed-twice", [Voters(2), Snapshots, AnyFault]
        from [SnapshotInstalled],
        "A node installs two snapshots without restarting in between.";
    SnapshotReplacesTail = "snapshot-replaces-tail", [Voters(2), Snapshots, AnyFault]
        from [SnapshotInstalled, Recovered, Append, Commit],
        "A node that has uncommitted entries replaces its log with a snapshot.";
    SnapshotShortensLog = "snapshot-shortens-log", [Voters(2), Snapshots, AnyFault]
        from [SnapshotInstalled, Recovered, Append, Commit],
        "A node installs a snapshot although its log extends past the snapshot's index.";
    SnapshotSenderCrashes = "snapshot-sender-crashes", [Voters(2), Snapshots, Crash]
        from [Role, SnapshotSent],
        "A leader crashes while a snapshot that it sent is in flight.";
    CrashInSnapshotFile = "crash-in-snapshot-file", [Snapshots, Crash],
        "A node crashes while writing a snapshot file.";
    CrashBeforeSnapshotMark = "crash-before-snapshot-mark", [Snapshots, Crash],
        "A node crashes after syncing a snapshot file but before recording it in its log.";
    RestartFromSnapshot = "restart-from-snapshot", [Snapshots, Crash] from [Recovered],
        "A node recovers from a snapshot and the log entries that follow it.";
    SegmentReleased = "segment-released", [Snapshots] from [Role],
        "A write-ahead log segment is deleted because a snapshot covers its entries.";

    // Disks.
    WriteTorn = "write-torn", [Power],
        "A power failure tears a write, so that only some of its sectors survive.";
    UnsyncedLost = "unsynced-lost", [Power],
        "A power failure loses data that was written but not synced.";
    TornTailDiscarded = "torn-tail-discarded", [Power] from [TornTail],
        "Recovery discards a torn record at the end of the write-ahead log.";
    CrashInSync = "crash-in-sync", [Crash],
        "A node crashes during an fsync.";
    CrashInRename = "crash-in-rename", [Snapshots, Crash],
        "A node crashes after a rename but before the rename is durable.";
    HaltedByDisk = "halted-by-disk", [Disk],
        "A node halts because of a disk error.";
    CorruptionDetected = "corruption-detected", [Disk],
        "A node refuses to start because its files are corrupt.";
    DiskFull = "disk-full", [Disk],
        "A write fails because the disk is full.";

    // Reads and clients.
    ReadAcrossLeaders = "read-across-leaders", [Voters(2), IndexReads, AnyFault]
        from [Role, Read],
        "A node receives a read request in one term and serves it in a later term.";
    FollowerRead = "follower-read", [Voters(2), IndexReads] from [Read],
        "A follower serves a read at an index confirmed by the leader.";
    ReadBeforeFirstCommit = "read-before-first-commit", [Reads] from [Role, Append, Commit],
        "A new leader receives a read request before committing an entry from its own term.";
    LeaseRead = "lease-read", [LeaseReads] from [Read],
        "A leader serves a read under its lease.";
    LeaseRefused = "lease-refused", [LeaseReads] from [LeaseRefused],
        "A leader receives a lease-based read request while it has no valid lease.";
    RetryDeduplicated = "retry-deduplicated", [Sessions],
        "A retried request gets a cached response because an earlier attempt took effect.";
    ForwardDuplicated = "forward-duplicated", [Voters(2), Net],
        "The network duplicates a request that a follower forwarded to the leader.";
    ProposalAtDeposedLeader = "proposal-at-deposed-leader", [Voters(2), AnyFault]
        from [Role, Proposed],
        "A stale leader accepts a proposal after a leader was elected in a later term.";

    // Membership.
    JointEntered = "joint-entered", [Joint] from [Conf],
        "A joint configuration takes effect.";
    JointLeft = "joint-left", [Joint] from [Conf],
        "The cluster leaves a joint configuration.";
    JointSurvivesLeader = "joint-survives-leader", [Joint] from [Role, Conf],
        "The leader changes while the cluster is in a joint configuration.";
    LeaderRemoved = "leader-removed", [Membership] from [Role, Conf],
        "A leader applies a membership change that removes it from the voters.";
    LearnerPromoted = "learner-promoted", [Learners] from [Conf],
        "A learner is promoted to voter.";
    LaggingLearnerPromoted = "lagging-learner-promoted", [Learners] from [Conf, Append],
        "A learner is promoted while its log is at least ten entries behind.";
    ChangeTruncated = "change-truncated", [Membership, Voters(2), AnyFault]
        from [Append, Truncate],
        "A node truncates a log entry that contains a membership change.";
    LeaderCrashesInChange = "leader-crashes-in-change", [Membership, Crash]
        from [Role, Append, Commit],
        "The leader crashes while a membership change is uncommitted.";
    ChangeInPartition = "change-in-partition", [Membership, Partition] from [Conf],
        "A membership change takes effect while the network is partitioned.";
    NewcomerInstallsSnapshot = "newcomer-installs-snapshot", [Membership, Snapshots]
        from [SnapshotInstalled, Recovered, Append, Commit],
        "A node with an empty log installs a snapshot.";
    TransferCompleted = "transfer-completed", [Transfer] from [TransferEnded],
        "A leadership transfer ends with the target as leader.";
    TransferFailed = "transfer-failed", [Transfer] from [TransferEnded],
        "A leadership transfer ends without the target becoming leader.";

    // Network, processes and clocks.
    CorruptMessageDiscarded = "corrupt-message-discarded", [Corruption],
        "A corrupted message fails its checksum and is discarded.";
    MailboxFull = "mailbox-full", [AnyFault],
        "A message is dropped because the receiver's input queue is full.";
    ElectedInPause = "elected-in-pause", [Voters(2), Pause] from [Role],
        "A leader is elected while a node is paused.";
    ElectedUnderClockFault = "elected-under-clock-fault", [Voters(2), Clock] from [Role],
        "A leader is elected while a clock fault is active.";
}

impl CoveragePoint {
    /// Returns the coverage point with the given name, if there is one.
    #[must_use]
    pub fn from_name(name: &str) -> Option<CoveragePoint> {
        CoveragePoint::ALL.iter().copied().find(|point| point.name() == name)
    }
}

/// A feature that a scenario must have for a [`CoveragePoint`] to be reachable.
///
/// `squall_scenario` determines which preconditions a scenario meets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Precondition {
    /// The cluster starts with at least this many voters.
    Voters(u64),
    /// The scenario has at least one fault, or lossy links.
    AnyFault,
    /// Nodes can crash.
    Crash,
    /// Nodes can suffer power failures.
    Power,
    /// The network can be partitioned.
    Partition,
    /// Links can duplicate, delay or corrupt messages.
    Net,
    /// Disk faults are enabled.
    Disk,
    /// Nodes can be paused.
    Pause,
    /// Clock faults are enabled.
    Clock,
    /// Links can corrupt messages, and the transport verifies checksums.
    Corruption,
    /// Pre-vote is enabled.
    PreVote,
    /// Check-quorum is enabled, so a leader steps down when it can't reach a quorum.
    CheckQuorum,
    /// Nodes take snapshots.
    Snapshots,
    /// The scenario has membership changes.
    Membership,
    /// The scenario has membership changes that use joint consensus.
    Joint,
    /// Learners can be promoted to voters.
    Learners,
    /// The scenario has leadership transfers.
    Transfer,
    /// The workload includes reads.
    Reads,
    /// The workload includes reads that can use the ReadIndex protocol.
    IndexReads,
    /// The workload includes reads that can be served under a leader lease.
    LeaseReads,
    /// Clients use sessions to deduplicate retries.
    Sessions,
}

/// Formats the precondition as a noun phrase that can follow "requires".
impl fmt::Display for Precondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match self {
            Precondition::Voters(least) => return write!(f, "at least {least} voters"),
            Precondition::AnyFault => "at least one fault, or lossy links",
            Precondition::Crash => "crashes",
            Precondition::Power => "power failures",
            Precondition::Partition => "partitions",
            Precondition::Net => "links that duplicate, delay or corrupt messages",
            Precondition::Disk => "disk faults",
            Precondition::Pause => "pauses",
            Precondition::Clock => "clock faults",
            Precondition::Corruption => "message corruption with `net.checksum` enabled",
            Precondition::PreVote => "node.pre-vote",
            Precondition::CheckQuorum => "node.check-quorum",
            Precondition::Snapshots => "node.snapshot-every above 0",
            Precondition::Membership => "membership changes",
            Precondition::Joint => "membership changes that use joint consensus",
            Precondition::Learners => "learner promotions",
            Precondition::Transfer => "leadership transfers",
            Precondition::Reads => "reads",
            Precondition::IndexReads => "reads with workload.read = \"read-index\" or \"lease\"",
            Precondition::LeaseReads => "reads with workload.read = \"lease\"",
            Precondition::Sessions => "workload.sessions",
        };
        f.write_str(words)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_kebab_case_and_round_trip() {
        for (place, point) in CoveragePoint::ALL.iter().enumerate() {
            let name = point.name();
            assert_eq!(*point as usize, place, "{name}");
            assert_eq!(CoveragePoint::from_name(name), Some(*point), "duplicate name {name}");
            assert!(name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-'), "{name}");
            let about = point.description();
            assert!(about.ends_with('.') && about.matches(". ").count() == 0, "{about}");
        }
    }
}
