//! The occurrences that a check needs before it has anything to examine.

/// Something that must occur in a run for a check to be exercised. The discriminants are bit flags.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u32)]
pub(crate) enum Prerequisite {
    /// A node starts for the first time.
    Start = 1,
    /// A node restarts.
    Restart = 1 << 1,
    /// A node becomes leader.
    Leader = 1 << 2,
    /// A node reports its term as part of a role change, a vote or its persisted state.
    Term = 1 << 3,
    /// A node grants a vote.
    Vote = 1 << 4,
    /// A node appends an entry.
    Append = 1 << 5,
    /// A node advances its commit index.
    Commit = 1 << 6,
    /// A node applies an entry.
    Apply = 1 << 7,
    /// A node takes or installs a snapshot.
    Snapshot = 1 << 8,
    /// A membership change takes effect.
    Change = 1 << 9,
    /// A node serves a read.
    Read = 1 << 10,
    /// A leader serves a read under its lease.
    LeaseRead = 1 << 11,
    /// A client retries an operation.
    Retry = 1 << 12,
    /// A node reports its persisted state.
    Durable = 1 << 13,
    /// A client write succeeds.
    Write = 1 << 14,
    /// A membership change or leadership transfer succeeds.
    AdminDone = 1 << 15,
    /// The run reaches the final reads, after all faults have been healed.
    End = 1 << 16,
    /// A node reports any Raft event.
    AnyRaftEvent = 1 << 17,
    /// A node reports its configuration.
    Members = 1 << 18,
    /// A node sends a message that its summary identifies as a Raft append.
    AppendMessage = 1 << 19,
    /// After the final power failure, a node recovers its log or a client reads a key.
    ReadBack = 1 << 20,
    /// A client operation returns a result that depends on the stored data.
    Observation = 1 << 21,
    /// Two reports of the applied state at one index are compared.
    StatesCompared = 1 << 22,
    /// The digest of a snapshot is compared with another report for its index.
    SnapshotCompared = 1 << 23,
    /// The state digests of two replicas are compared after healing.
    ReplicasCompared = 1 << 24,
}

impl Prerequisite {
    /// Returns a noun phrase for this prerequisite, for use in `squall explain`.
    pub(crate) const fn about(self) -> &'static str {
        match self {
            Self::Start => "a node start",
            Self::Restart => "a node restart",
            Self::Leader => "an elected leader",
            Self::Term => "a reported term",
            Self::Vote => "a granted vote",
            Self::Append => "an appended entry",
            Self::Commit => "a committed entry",
            Self::Apply => "an applied entry",
            Self::Snapshot => "a snapshot",
            Self::Change => "a completed membership change",
            Self::Read => "a served read",
            Self::AppendMessage => "a message that is summarized as an append",
            Self::LeaseRead => "a lease read",
            Self::Retry => "a client retry",
            Self::Durable => "a report of persisted state",
            Self::AnyRaftEvent => "a Raft event of any kind",
            Self::Members => "a reported configuration",
            Self::Write => "a successful write",
            Self::AdminDone => "a successful membership change or leadership transfer",
            Self::End => "the final reads at the end of the run",
            Prerequisite::ReadBack => "data that is read back after the final power failure",
            Prerequisite::Observation => "a successful read",
            Prerequisite::StatesCompared => "two reports of the state at one index",
            Prerequisite::SnapshotCompared => "a second state digest for the snapshot's index",
            Prerequisite::ReplicasCompared => "two replicas' state digests for the final index",
        }
    }
}
