//! Why does a node end?

use std::fmt;

/// Why a node ended itself or could not start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Halt {
    /// The kind of reason.
    pub reason: HaltReason,
    /// The reason in words, with numbers, for a person.
    pub detail: String,
}

impl Halt {
    /// The end of a node that was asked to stop.
    #[must_use]
    pub fn stopped() -> Self {
        Halt { reason: HaltReason::Stopped, detail: "asked to stop".to_owned() }
    }

    /// The end of a node whose Raft library returned an error.
    #[must_use]
    pub fn library(error: &impl fmt::Display) -> Self {
        Halt { reason: HaltReason::Library, detail: error.to_string() }
    }
}

crate::named! {
    /// The kinds of reason for an end.
    pub enum HaltReason {
        /// It was asked to.
        Stopped = "stopped",
        /// The cluster removed it.
        Removed = "removed",
        /// A file effect failed: what is durable can no longer be known.
        DiskFailed = "disk-failed",
        /// Its files hold damage that must not be repaired by forgetting.
        Corrupt = "corrupt",
        /// Its files, its configuration and its inputs contradict each other.
        Inconsistent = "inconsistent",
        /// The Raft library refused to go on.
        Library = "library",
    }
}
