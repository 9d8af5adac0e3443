//! The disk errors that can exempt a node's exit, and the threads that its process has lost.
//!
//! A node that can't write its log does right to stop. But the code that handles such trouble is also
//! where bugs are most likely, so an exit without a message is only exempt while it can still be a
//! response. A node that has acknowledged a write which it received after the error has evidently gone
//! back to work.

use squall_checker::exit::ExitContext;
use squall_system::Nanos;

/// The troubles of a node's current process. Those of earlier ones earn it no exemption.
#[derive(Default)]
pub(crate) struct Troubles {
    has_disk_error: bool,
    /// The time of the latest disk error, until the process goes back to work.
    unhandled_error_at: Option<Nanos>,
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
        self.has_disk_error = true;
        self.unhandled_error_at = Some(now);
    }

    /// Records that the node has acknowledged a write that it received at `accepted_at`.
    pub(super) fn record_acknowledged_write(&mut self, accepted_at: Nanos) {
        self.unhandled_error_at.take_if(|at| *at < accepted_at);
    }

    /// Returns whether the process has received a disk error.
    pub(crate) fn has_disk_error(&self) -> bool {
        self.has_disk_error
    }

    /// Adds the troubles that the node has at the time `now` to the `context` of its exit.
    pub(super) fn add_to(&self, context: ExitContext, now: Nanos) -> ExitContext {
        ExitContext {
            has_disk_error: self.has_disk_error,
            disk_error_age: self.unhandled_error_at.map(|at| now - at),
            ..context
        }
    }
}

#[cfg(test)]
mod tests {
    use squall_system::options::SECOND;

    use super::*;

    #[test]
    fn disk_error_is_handled_once_a_later_write_is_acknowledged() {
        for (accepted_at, is_unhandled) in [(SECOND, true), (SECOND + 1, false)] {
            let mut troubles = Troubles::default();
            troubles.record_disk_error(SECOND);
            troubles.record_acknowledged_write(accepted_at);

            let context = troubles.add_to(ExitContext::default(), 3 * SECOND);
            assert_eq!(context.disk_error_age, is_unhandled.then_some(2 * SECOND));
            assert!(context.has_disk_error);
        }
    }
}
