//! What the driver does about the disk: submitted effects, failures, and the record that the node has
//! been active.

use squall_node::BACKGROUND;
use squall_system::{DiskError, DiskFailure, FileEffect, Input};

use super::Driver;

impl Driver {
    /// Performs what the node does not wait for, at once: the node learns of the end with its next
    /// inputs, and the contract does not say how soon that is. After a failure nothing else is
    /// performed until it knows.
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

    /// Why a submission failed, if the node has not heard of it.
    pub(super) fn unheard_failure(&self) -> Option<DiskFailure> {
        self.inputs.iter().find_map(|input| match input {
            Input::Completed { failure, .. } => failure.clone(),
            _ => None,
        })
    }

    /// The effects after a failed one are not performed.
    pub(super) fn fail(&mut self, mut failure: DiskFailure) {
        failure.dropped = self.effects.len();
        self.effects.clear();
        self.inputs.push_front(Input::DiskFailed(failure));
    }

    /// Records, before anything is sent or answered, that the node has been active. False if that
    /// failed.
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
