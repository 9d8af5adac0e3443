//! The driver's handling of asynchronous writes and disk failures.

use squall_node::BACKGROUND;
use squall_system::{DiskError, DiskFailure, FileEffect, Input};

use super::Driver;

impl Driver {
    /// Executes an asynchronous submission.
    ///
    /// Background submissions go to the background thread. All others are executed immediately, and
    /// their completion is delivered with the next batch. After a failure, nothing more is executed
    /// until the node has been told.
    pub(super) fn submit(&mut self, token: u64, effects: Vec<FileEffect>) {
        if token & BACKGROUND != 0 {
            return self.background.submit(token, effects);
        }
        let mut left = effects.iter();
        let failure = self
            .unheard_failure()
            .or_else(|| left.find_map(|effect| self.disk.perform(effect).err()));
        let failure = failure.map(|failure| DiskFailure { dropped: left.len(), ..failure });
        self.inputs.push_back(Input::Completed { token, failure });
    }

    /// Returns the failure of an earlier submission that the node has not been told about yet.
    pub(super) fn unheard_failure(&self) -> Option<DiskFailure> {
        self.inputs.iter().find_map(|input| match input {
            Input::Completed { failure, .. } => failure.clone(),
            _ => None,
        })
    }

    /// Discards the pending effects and reports `failure` to the node.
    pub(super) fn fail(&mut self, mut failure: DiskFailure) {
        failure.dropped = self.effects.len();
        self.effects.clear();
        self.inputs.push_front(Input::DiskFailed(failure));
    }

    /// Durably records that the node has been active, which must precede any message or reply. On
    /// failure, reports a disk error to the node and returns false.
    pub(super) fn has_lived(&mut self) -> bool {
        match self.directory.note_life() {
            Ok(()) => true,
            Err(error) => {
                slog::error!(self.shared.log, "{error}");
                let path = "raftkv".into();
                self.fail(DiskFailure { effect: "write", path, error: DiskError::Io, dropped: 0 });
                false
            }
        }
    }
}
