//! The disk errors that can exempt a node's exit, and the threads that its process has lost.
//!
//! A node that can't write its log does right to stop. But the code that handles such trouble is also
//! where bugs are most likely, so the time of the error alone never exempts an exit.

use squall_checker::exit::MAX_SHUTDOWN_TIME;
use squall_system::Nanos;

/// The troubles of a node's current process. Those of earlier ones earn it no exemption.
#[derive(Default)]
pub(crate) struct Troubles {
    /// The time of the latest disk error.
    disk_error_at: Option<Nanos>,
    has_lost_thread: bool,
}

impl Troubles {
    pub(super) fn record_lost_thread(&mut self) {
        self.has_lost_thread = true;
    }

    /// Returns whether a thread of the process has died without an exemption.
    pub(crate) fn has_lost_thread(&self) -> bool {
        self.has_lost_thread
    }

    pub(super) fn record_disk_error(&mut self, now: Nanos) {
        self.disk_error_at = Some(now);
    }

    /// Returns whether the process has received a disk error.
    pub(crate) fn has_disk_error(&self) -> bool {
        self.disk_error_at.is_some()
    }

    /// Returns whether the process could still be shutting down for a disk error at the time `now`.
    pub(super) fn has_recent_disk_error(&self, now: Nanos) -> bool {
        self.disk_error_at.is_some_and(|at| now - at <= MAX_SHUTDOWN_TIME)
    }
}
