//! Coverage points: rare situations that a thorough sweep should reach.
//!
//! If no leader ever crashed between a write and its fsync, then a sweep has not tested that case,
//! no matter how many seeds passed. Coverage points make such gaps visible, like FoundationDB's
//! code probes and Antithesis's "sometimes" assertions. Scenarios can require them, sweep summaries
//! count them, and `squall_checker` detects them.
//!
//! Each point lists its [`Precondition`]s, so that it isn't reported as missing from a scenario in
//! which it can't occur.
//!
//! Scenarios and saved summaries refer to coverage points by name, so the meaning of a name must
//! never change.

use std::fmt;

use Need::{
    CheckQuorum, Clock, Crash, Damage, Disk, Disturbance, IndexReads, Joint, Learners, LeaseReads,
    Membership, Net, Partition, Pause, Power, PreVote, Reads, Sessions, Snapshots, Transfer,
    Voters,
};

macro_rules! situations {
    ($($variant:ident = $name:literal, [$($need:expr),*], $about:literal;)*) => {
        /// A rare situation that a run may reach, such as a leader crashing between a write and its
        /// fsync.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[repr(u8)]
        pub enum Situation { $(#[doc = $about] $variant,)* }

        impl Situation {
            /// All coverage points, in declaration order.
            pub const ALL: &[Situation] = &[$(Situation::$variant,)*];

            /// The number of coverage points.
            pub const COUNT: usize = Situation::ALL.len();

            /// Returns the name used in scenarios and summaries, such as `leader-deposed`.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Situation::$variant => $name,)* }
            }

            /// Returns a one-sentence description.
            #[must_use]
            pub fn about(self) -> &'static str {
                match self { $(Situation::$variant => $about,)* }
            }

            /// Returns the preconditions that a scenario must all meet for this point to be
            /// reachable.
            #[must_use]
            pub fn needs(self) -> &'static [Need] {
                match self { $(Situation::$variant => &[$($need),*],)* }
            }
        }
    };
}

situations! {
    // Elections.
    TwoCandidatesOneTerm = "two-candidates-one-term", [Voters(2), Disturbance],
        "Two nodes ask for votes in the same term.";
    TermWithoutLeader = "term-without-leader", [Voters(2), Disturbance],
        "A term in which a node requested votes ends without a leader.";
    PreVoteRefused = "pre-vote-refused", [Voters(2), PreVote, Disturbance],
        "A pre-vote fails, and its node becomes a follower again without a higher term.";
    TwoLeadersAtOnce = "two-leaders-at-once", [Voters(2), Disturbance],
        "A leader is elected while one of an earlier term still believes that it leads.";
    LeaderDeposed = "leader-deposed", [Voters(2), Disturbance],
        "A leader learns of a higher term and steps down.";
    LeaderLosesQuorum = "leader-loses-quorum", [Voters(2), CheckQuorum, Disturbance],
        "A leader steps down in its own term, because no quorum answers it.";
    CandidateCrashes = "candidate-crashes", [Voters(2), Crash],
        "A candidate crashes after it voted for itself.";
    CrashBetweenVoteAndSync = "crash-between-vote-and-sync", [Voters(2), Crash],
        "A node crashes after it decided to vote and before the vote is durable.";
    RestartInElection = "restart-in-election", [Voters(2), Crash],
        "A node restarts in a term that has no leader yet.";
    CrashedLeaderLeadsAgain = "crashed-leader-leads-again", [Crash],
        "A leader crashes, restarts, and is the next one to be elected.";

    // Log replication.
    TailTruncated = "tail-truncated", [Voters(2), Disturbance],
        "A node drops entries that contradict the leader's.";
    RestartedTailTruncated = "restarted-tail-truncated", [Voters(2), Crash],
        "A node drops entries that it had read from its disk at its start.";
    OwnEntriesTruncated = "own-entries-truncated", [Voters(2), Disturbance],
        "A deposed leader drops entries that it had appended as leader.";
    EarlierTermCommitted = "earlier-term-committed", [Voters(2), Disturbance],
        "Entries of an earlier term become committed by the first entry of a new leader.";
    LeaderCrashesBeforeSync = "leader-crashes-before-sync", [Crash],
        "The leader crashes between writing entries and syncing them.";
    LeaderCrashesWithCommit = "leader-crashes-with-commit", [Voters(2), Crash],
        "The leader crashes when it alone knows that an entry is committed.";
    QuorumDown = "quorum-down", [Crash],
        "So many voters are down that nothing can be committed.";
    AllDown = "all-down", [Crash],
        "All voters are down at once.";
    CrashBeforeRejoining = "crash-before-rejoining", [Crash],
        "A node that has restarted crashes again before it knows of a leader.";

    // Snapshots.
    SnapshotSent = "snapshot-sent", [Voters(2), Snapshots, Disturbance],
        "A leader sends a snapshot, because its log no longer has the entries that a follower lacks.";
    SnapshotLost = "snapshot-lost", [Voters(2), Snapshots, Disturbance],
        "A snapshot is lost on its way.";
    SnapshotDoubled = "snapshot-doubled", [Voters(2), Snapshots, Net],
        "A snapshot arrives twice.";
    SnapshotInstalled = "snapshot-installed", [Voters(2), Snapshots, Disturbance],
        "A leader's snapshot replaces a node's log and state.";
    SnapshotInstalledInPartition = "snapshot-installed-in-partition",
        [Voters(2), Snapshots, Partition],
        "A node installs a snapshot while the network is partitioned.";
    SnapshotInstalledTwice = "snapshot-installed-twice", [Voters(2), Snapshots, Disturbance],
        "A node installs a second snapshot without having restarted.";
    SnapshotReplacesTail = "snapshot-replaces-tail", [Voters(2), Snapshots, Disturbance],
        "A snapshot replaces a log with entries after the node's commit index.";
    SnapshotShortensLog = "snapshot-shortens-log", [Voters(2), Snapshots, Disturbance],
        "A snapshot replaces a log that is longer.";
    SnapshotSenderCrashes = "snapshot-sender-crashes", [Voters(2), Snapshots, Crash],
        "A leader crashes while a snapshot from it is on its way.";
    CrashInSnapshotFile = "crash-in-snapshot-file", [Snapshots, Crash],
        "A node crashes while it writes the file of a snapshot.";
    CrashBeforeSnapshotMark = "crash-before-snapshot-mark", [Snapshots, Crash],
        "A node crashes when a snapshot's file is durable and the log does not mention it yet.";
    RestartFromSnapshot = "restart-from-snapshot", [Snapshots, Crash],
        "A node restarts from a snapshot and the log after it.";
    SegmentReleased = "segment-released", [Snapshots],
        "A segment of the write-ahead log is removed, because a snapshot holds its entries.";

    // Disks.
    WriteTorn = "write-torn", [Power],
        "A loss of power tears a write: some of its sectors survive.";
    UnsyncedLost = "unsynced-lost", [Power],
        "A loss of power destroys bytes that were written and not synced.";
    TornTailCut = "torn-tail-cut", [Power],
        "Recovery cuts a torn record off the end of the write-ahead log.";
    CrashInSync = "crash-in-sync", [Crash],
        "A node crashes while a sync is under way.";
    CrashInRename = "crash-in-rename", [Snapshots, Crash],
        "A node crashes between a rename and the moment in which it is durable.";
    HaltedByDisk = "halted-by-disk", [Disk],
        "A node ends itself, because its disk answered with an error.";
    DamageFound = "damage-found", [Disk],
        "A node refuses to start on files that hold damage.";
    DiskFull = "disk-full", [Disk],
        "A disk has no room for a write.";

    // Reads and clients.
    ReadAcrossLeaders = "read-across-leaders", [Voters(2), IndexReads, Disturbance],
        "A node answers a read in a later term than that of the request.";
    FollowerRead = "follower-read", [Voters(2), IndexReads],
        "A follower answers a read at an index that the leader confirmed.";
    ReadBeforeFirstCommit = "read-before-first-commit", [Reads],
        "A new leader gets a read before it has committed an entry of its term.";
    LeaseRead = "lease-read", [LeaseReads],
        "A leader answers a read by its lease.";
    LeaseRefused = "lease-refused", [LeaseReads],
        "A leader without a lease gets a read that needs one.";
    RetryRemembered = "retry-remembered", [Sessions],
        "A retry is answered from the session table: the first attempt had happened.";
    ForwardDoubled = "forward-doubled", [Voters(2), Net],
        "A request that a follower forwards to the leader arrives twice.";
    ProposalAtDeposedLeader = "proposal-at-deposed-leader", [Voters(2), Disturbance],
        "A leader takes a proposal while another one leads in a later term.";

    // Membership.
    JointEntered = "joint-entered", [Joint],
        "A joint configuration takes effect.";
    JointLeft = "joint-left", [Joint],
        "A joint configuration is left.";
    JointSurvivesLeader = "joint-survives-leader", [Joint],
        "The leader of a joint configuration changes before the configuration is left.";
    LeaderRemoved = "leader-removed", [Membership],
        "A leader applies a change that removes it from the voters.";
    LearnerPromoted = "learner-promoted", [Learners],
        "A learner becomes a voter.";
    LaggingLearnerPromoted = "lagging-learner-promoted", [Learners],
        "A learner becomes a voter while its log ends ten entries or more before the change.";
    ChangeTruncated = "change-truncated", [Membership, Voters(2), Disturbance],
        "A node drops a change of the configuration with the end of its log.";
    LeaderCrashesInChange = "leader-crashes-in-change", [Membership, Crash],
        "The leader crashes while a change of the configuration is not committed.";
    ChangeInPartition = "change-in-partition", [Membership, Partition],
        "A configuration takes effect while the network is partitioned.";
    NewcomerInstallsSnapshot = "newcomer-installs-snapshot", [Membership, Snapshots],
        "A node with an empty log installs a snapshot.";
    TransferCompleted = "transfer-completed", [Transfer],
        "A transfer of leadership ends with the named node as leader.";
    TransferFailed = "transfer-failed", [Transfer],
        "A transfer of leadership ends without the named node leading.";

    // Network, processes and clocks.
    CorruptMessageRefused = "corrupt-message-refused", [Damage],
        "A damaged message is refused by its receiver's checksum.";
    MailboxFull = "mailbox-full", [Disturbance],
        "A message is dropped, because its receiver's mailbox is full.";
    ElectedInPause = "elected-in-pause", [Voters(2), Pause],
        "A leader is elected while a node is paused.";
    ElectedUnderClockFault = "elected-under-clock-fault", [Voters(2), Clock],
        "A leader is elected while a clock runs wrong.";
}

impl Situation {
    /// Returns the coverage point with the given name, if there is one.
    #[must_use]
    pub fn named(name: &str) -> Option<Situation> {
        Situation::ALL.iter().copied().find(|situation| situation.name() == name)
    }
}

/// A feature that a scenario must have for a [`CoveragePoint`] to be reachable.
///
/// `squall_scenario` determines which preconditions a scenario meets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// The cluster starts with at least this many voters.
    Voters(u64),
    /// The scenario has at least one fault, or lossy links.
    Disturbance,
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
    Damage,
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
impl fmt::Display for Need {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = match self {
            Need::Voters(least) => return write!(f, "at least {least} voters"),
            Need::Disturbance => "a fault, or links that lose messages",
            Need::Crash => "crashes",
            Need::Power => "loss of power",
            Need::Partition => "partitions",
            Need::Net => "links that double, delay or damage messages",
            Need::Disk => "faults of disks",
            Need::Pause => "pauses",
            Need::Clock => "faults of clocks",
            Need::Damage => "links that damage messages, and net.checksum",
            Need::PreVote => "node.pre-vote",
            Need::CheckQuorum => "node.check-quorum",
            Need::Snapshots => "node.snapshot-every above 0",
            Need::Membership => "changes of the membership",
            Need::Joint => "joint changes of the membership",
            Need::Learners => "learners that are promoted",
            Need::Transfer => "transfers of leadership",
            Need::Reads => "reads",
            Need::IndexReads => "workload.read = \"read-index\" or \"lease\", and reads",
            Need::LeaseReads => "workload.read = \"lease\", and reads",
            Need::Sessions => "workload.sessions",
        };
        f.write_str(words)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_words_that_stand_once_and_lead_back() {
        for (place, situation) in Situation::ALL.iter().enumerate() {
            let name = situation.name();
            assert_eq!(*situation as usize, place, "{name}");
            assert_eq!(Situation::named(name), Some(*situation), "{name} is there twice");
            assert!(name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-'), "{name}");
            let about = situation.about();
            assert!(about.ends_with('.') && about.matches(". ").count() == 0, "{about}");
        }
    }
}
