//! Preconditions of coverage points.

use std::fmt;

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
