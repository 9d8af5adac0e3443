//! Payload types of events.

use crate::form::{Hex, LogEntries, MaybeText, Number, Term, Text, fields};

fields! {
    /// The location and message of a panic in the system under test.
    #[derive(Clone, Debug, PartialEq, Eq)]
    PanicInfo {
        /// The source file and line, without the build machine's directory prefix.
        place: String = Text,
        /// The panic message.
        message: String = Text("msg"),
    }
}

impl PanicInfo {
    /// Returns `" at "` followed by the source location, or an empty string if the location is
    /// unknown, as it is for a subprocess.
    #[must_use]
    pub fn at_place(&self) -> String {
        if self.place.is_empty() { String::new() } else { format!(" at {}", self.place) }
    }
}

fields! {
    /// The state that a node recovers from its disk after the simulated power failure that ends a
    /// run.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    Autopsy {
        /// The error message, if recovery failed.
        refused: Option<String> = MaybeText,
        /// The persisted term.
        term: u64 = Term,
        /// The persisted commit index.
        commit: u64 = Number,
        /// The last index included in the snapshot, or 0 if there is no snapshot.
        snapshot_index: u64 = Number("snap"),
        /// The digest of the state in the snapshot, or 0 if there is no snapshot.
        snapshot_digest: u64 = Hex("digest"),
        /// The index of the first log entry.
        first_index: u64 = Number("first"),
        /// The term and digest of each log entry, in index order.
        entries: Vec<(u64, u64)> = LogEntries,
    }
}

squall_system::named! {
    /// A phase of a run. The variants are listed in chronological order.
    pub enum Phase {
        /// The fault phase: clients run the workload while the nemesis injects faults.
        Storm = "storm",
        /// All remaining faults are healed.
        Heal = "heal",
        /// All processes are restarted because the cluster did not recover by itself.
        StartAllOver = "start-all-over",
        /// The cluster must elect a leader, commit an entry and converge.
        Settle = "settle",
        /// Clients read every key.
        FinalReads = "final-reads",
        /// Every client must complete one write.
        FinalWrites = "final-writes",
        /// The final durability check: power is cut, and each node's state is recovered from its
        /// disk.
        Autopsy = "autopsy",
        /// The run has finished. This phase never appears in an event.
        Over = "over",
    }
}

squall_system::named! {
    /// The way in which the simulator crashes a node.
    pub enum CrashKind {
        /// A power failure, which may lose unsynced writes.
        Power = "power",
        /// A process kill. Completed writes survive in the page cache, even if they were not
        /// synced.
        Kill = "kill",
    }
}

squall_system::named! {
    /// The reason why a message was dropped.
    pub enum DropReason {
        /// Random packet loss on the link.
        Loss = "loss",
        /// A partition blocked the link.
        Partition = "partition",
        /// The receiver was down.
        Down = "down",
        /// The receiver's mailbox was full.
        Queue = "queue",
        /// The receiving transport detected a checksum mismatch.
        Corrupt = "corrupt",
        /// The message exceeded the transport's size limit.
        Size = "size",
    }
}
