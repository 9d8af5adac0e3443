//! The program that a node is running, and its release.

use squall_system::Nanos;

/// The stage of a node's life.
///
/// A boot leads from `Down` to any other stage, and a crash or a halt leads back.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Lifecycle {
    #[default]
    Down,
    /// The running program is `recover-setup`, and the server starts once that has succeeded.
    RecoverySetup,
    /// The node had not joined the cluster when it booted, so its server may be started repeatedly.
    Joining(JoinAttempts),
    /// The server has been started, and the node halts when it exits.
    Running,
}

impl Lifecycle {
    /// Returns the monotonic time of the next question or start, if the node is waiting to join.
    pub(crate) fn retry_at(self) -> Option<Nanos> {
        match self {
            Lifecycle::Joining(attempts) => attempts.retry_at,
            Lifecycle::Down | Lifecycle::RecoverySetup | Lifecycle::Running => None,
        }
    }

    /// Returns whether the server is not running, because it has yet to be admitted or has failed to
    /// join.
    pub(crate) fn is_waiting_to_join(self) -> bool {
        self.retry_at().is_some()
    }

    /// Cancels any attempts to join, so that the server's exit halts the node.
    pub(crate) fn stop_joining(&mut self) {
        if let Lifecycle::Joining(_) = self {
            *self = Lifecycle::Running;
        }
    }
}

/// A node's attempts to join the cluster since its boot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct JoinAttempts {
    /// Whether the server should only start once a peer lists the node as a member.
    pub(crate) needs_admission: bool,
    /// The number of questions to peers since the latest answer or start.
    pub(crate) questions: u32,
    /// The number of times that the server has exited.
    pub(crate) exits: u32,
    /// The monotonic time of the next question or start, while the server is not running.
    pub(crate) retry_at: Option<Nanos>,
}

/// One of the two releases of a server that a description can name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Release {
    Previous,
    Current,
}
