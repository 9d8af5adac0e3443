//! The occurrences that a check needs before it has anything to examine.

squall_system::named! {
    /// Something that must occur in a run for a check to be tested. Its name is the noun phrase
    /// that `squall explain` uses.
    pub enum Prerequisite {
        /// A node starts for the first time.
        Start = "a node start",
        /// A node restarts.
        Restart = "a node restart",
        /// A node becomes leader.
        Leader = "an elected leader",
        /// A node reports its term as part of a role change, a vote or its persisted state.
        Term = "a reported term",
        /// A node grants a vote.
        Vote = "a granted vote",
        /// A node appends an entry.
        Append = "an appended entry",
        /// A node advances its commit index.
        Commit = "a committed entry",
        /// A node applies an entry.
        Apply = "an applied entry",
        /// A node takes or installs a snapshot.
        Snapshot = "a snapshot",
        /// A membership change takes effect.
        Change = "a completed membership change",
        /// A node serves a read.
        Read = "a served read",
        /// A leader serves a read under its lease.
        LeaseRead = "a lease read",
        /// A client retries an operation.
        Retry = "a client retry",
        /// A node reports its persisted state.
        Durable = "a report of persisted state",
        /// A node reports a vote as persisted.
        DurableVote = "a persisted vote",
        /// A client write succeeds.
        Write = "a successful write",
        /// A membership change or leadership transfer succeeds.
        AdminDone = "a successful membership change or leadership transfer",
        /// The run reaches the final reads, after all faults have been healed.
        End = "the final reads at the end of the run",
        /// A node reports any Raft event.
        AnyRaftEvent = "a Raft event of any kind",
        /// A node reports its configuration.
        Members = "a reported configuration",
        /// A node sends a message that its summary identifies as a Raft append.
        AppendMessage = "a message that Squall can read as an append",
        /// After the final power failure, a node recovers its log or a client reads a key.
        ReadBack = "data that is read back after the final power failure",
        /// A client operation returns a result that depends on the stored data.
        Observation = "a successful read",
        /// Two reports of the applied state at one index are compared.
        StatesCompared = "two reports of the state at one index",
        /// The digest of a snapshot is compared with another report for its index.
        SnapshotCompared = "a second state digest for the snapshot's index",
        /// The state digests of two replicas are compared after healing.
        ReplicasCompared = "two replicas' state digests for the final index",
    }
}

/// Returns the bit mask of a set of prerequisites.
#[inline]
pub(crate) fn mask(prerequisites: &[Prerequisite]) -> u32 {
    prerequisites.iter().fold(0, |mask, one| mask | 1 << *one as u32)
}
