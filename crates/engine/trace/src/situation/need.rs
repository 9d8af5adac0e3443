//! What must a scenario have for a situation to be possible in it?

use std::fmt;

/// One thing that a scenario must have. The `scenario` crate decides whether it does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// At least this many founding voters.
    Voters(u64),
    /// Something that disturbs the cluster: any fault, or links that lose messages.
    Disturbance,
    /// Nodes that crash.
    Crash,
    /// Nodes that lose power.
    Power,
    /// Partitions.
    Partition,
    /// Links that are worse than perfect.
    Net,
    /// Disks that fail.
    Disk,
    /// Nodes that are paused.
    Pause,
    /// Clocks that run wrong.
    Clock,
    /// Messages that are damaged on the way and refused.
    Damage,
    /// Elections that begin with a pre-vote.
    PreVote,
    /// Leaders that step down without a quorum.
    CheckQuorum,
    /// Snapshots of the nodes' own state.
    Snapshots,
    /// Changes of the membership.
    Membership,
    /// Changes by joint consensus.
    Joint,
    /// Learners that can be promoted.
    Learners,
    /// Transfers of leadership.
    Transfer,
    /// Reads.
    Reads,
    /// Reads that the leader confirms by a round of heartbeats.
    IndexReads,
    /// Reads by lease.
    LeaseReads,
    /// Client sessions.
    Sessions,
}

/// Completes "it needs ...".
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
