//! What fields of events are made of: their names, and their groups.

use crate::form::{Hex, LogEntries, MaybeText, Number, Term, Text, fields};

fields! {
    /// A panic of the program under test.
    #[derive(Clone, Debug, PartialEq, Eq)]
    PanicInfo {
        /// File and line, without the directories of the build machine.
        place: String = Text,
        /// The text.
        message: String = Text("msg"),
    }
}

impl PanicInfo {
    /// " at " and the place. Empty if there is none, as for a process behind pipes.
    #[must_use]
    pub fn at_place(&self) -> String {
        if self.place.is_empty() { String::new() } else { format!(" at {}", self.place) }
    }
}

fields! {
    /// What recovery reads from a disk when the power has been cut for good.
    #[derive(Clone, Debug, Default, PartialEq, Eq)]
    Autopsy {
        /// Why the node refuses to start, if it does.
        refused: Option<String> = MaybeText,
        /// The durable term.
        term: u64 = Term,
        /// The durable commit index.
        commit: u64 = Number,
        /// The last index that the snapshot holds; 0 without one.
        snapshot_index: u64 = Number("snap"),
        /// The hash of the state in the snapshot; 0 without one.
        snapshot_digest: u64 = Hex("digest"),
        /// The first index of the log.
        first_index: u64 = Number("first"),
        /// Term and digest of each entry of the log, from `first_index` on.
        entries: Vec<(u64, u64)> = LogEntries,
    }
}

squall_system::named! {
    /// The phases of a run.
    pub enum Phase {
        /// Clients run operations, and faults strike.
        Storm = "storm",
        /// Every fault ends.
        Heal = "heal",
        /// Processes that did not recover are all started again.
        StartAllOver = "start-all-over",
        /// The cluster must elect, commit and converge.
        Settle = "settle",
        /// Every key is read.
        FinalReads = "final-reads",
        /// Every client completes a write.
        FinalWrites = "final-writes",
        /// Recovery reads every disk.
        Autopsy = "autopsy",
        /// The run has ended; no event has this phase.
        Over = "over",
    }
}

squall_system::named! {
    /// How a node was ended from outside.
    pub enum CrashKind {
        /// Loss of power: what was not synced may be lost.
        Power = "power",
        /// A kill of the process: the operating system keeps what was written.
        Kill = "kill",
    }
}

squall_system::named! {
    /// How a message was lost.
    pub enum DropReason {
        /// By the chance of the link.
        Loss = "loss",
        /// By a partition.
        Partition = "partition",
        /// Its receiver was down.
        Down = "down",
        /// Its receiver's mailbox was full.
        Queue = "queue",
        /// Its receiver's transport refused it: the checksum was wrong.
        Corrupt = "corrupt",
        /// It was larger than its transport takes.
        Size = "size",
    }
}
