//! Reasons for a node to exit or refuse to start.

use std::fmt;

/// Describes why a node exited or refused to start.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Halt {
    /// The general cause of the exit, such as a disk failure or corrupt files.
    pub reason: HaltReason,
    /// A human-readable explanation.
    pub detail: String,
}

impl Halt {
    /// Creates the halt reason for a graceful shutdown after [`crate::Input::Stop`].
    #[must_use]
    pub fn stopped() -> Self {
        Halt { reason: HaltReason::Stopped, detail: "asked to stop".to_owned() }
    }

    /// Creates the halt reason for a fatal error returned by the Raft library.
    #[must_use]
    pub fn library_error(error: &impl fmt::Display) -> Self {
        Halt { reason: HaltReason::Library, detail: error.to_string() }
    }
}

crate::named! {
    /// The general cause of a node's exit, as recorded in a [`Halt`].
    pub enum HaltReason {
        /// The host asked the node to stop.
        Stopped = "stopped",
        /// The node was removed from the cluster.
        Removed = "removed",
        /// A disk operation failed, so the node can no longer tell which data is durable.
        DiskFailed = "disk-failed",
        /// The node's files are corrupt, and discarding the damaged data would be unsafe.
        Corrupt = "corrupt",
        /// The node's files, configuration and inputs contradict each other.
        Inconsistent = "inconsistent",
        /// The Raft library returned a fatal error.
        Library = "library",
        /// The host stopped the node because its output was invalid or exceeded a limit.
        ProtocolError = "protocol-error",
        /// The node needs something that can't be simulated, such as a real socket. This is an error
        /// in the test's setup rather than a bug in the system, and it ends the run.
        Unsupported = "unsupported",
        /// The host stopped the node because its process did not respond within the hang limit, or
        /// was in an endless loop.
        Hung = "hung",
        /// The program has exited by itself, without a panic.
        Exited = "exited",
        /// A server has panicked, failed an assertion or been killed by a signal of its own.
        Aborted = "aborted",
        /// A server has died of a memory fault, or of a runtime error such as a nil dereference.
        Crashed = "crashed",
        /// A server has exhausted the memory of its machine.
        OutOfMemory = "out-of-memory",
        /// A server has exited in a way that its description declares, in order to be restarted.
        Declared = "declared",
    }
}

impl HaltReason {
    /// Returns whether the host can no longer drive the node, so that the run must fail and end.
    #[must_use]
    pub fn is_loss_of_control(self) -> bool {
        matches!(self, HaltReason::ProtocolError | HaltReason::Hung)
    }
}
