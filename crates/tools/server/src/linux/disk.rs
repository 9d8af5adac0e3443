//! The file system change that is in flight to the simulated disk, and the call that waits for it.

use std::cell::RefCell;
use std::rc::Weak;

use squall_system::{DiskError, FileEffect};

use super::descriptor::{Description, Object};
use super::fs::{Change, PlannedChange};
use super::kernel::{Attempt, Break, Call, CallResult, Kernel, Wait, errno};

/// The way in which a call continues after its change to the file system has succeeded.
pub(super) enum Continuation {
    Return(u64),
    /// Sets a description's offset, and returns the number of bytes written.
    Advance {
        description: Weak<RefCell<Description>>,
        offset: u64,
        written: u64,
    },
    /// Handles the call again, with [`Attempt::Changed`].
    Resume,
}

#[derive(Default)]
pub(super) struct DiskQueue {
    /// The change in flight.
    change: Option<PlannedChange>,
    /// The call that waits for the change.
    waiter: Option<(Call, Continuation)>,
    /// The effects of the change, until the node submits them.
    submission: Option<Vec<FileEffect>>,
}

impl Kernel {
    pub(super) fn is_disk_idle(&self) -> bool {
        self.disk.change.is_none()
    }

    /// Starts a change to the file system on behalf of a call, or makes the call wait for the disk.
    pub(super) fn request_change(
        &mut self,
        call: Call,
        change: Change,
        next: Continuation,
    ) -> CallResult {
        if !self.is_disk_idle() {
            return Err(Break::Wait(Wait::Disk, None));
        }
        let (planned, effects) = self.fs.plan(change)?;
        if effects.is_empty() {
            self.fs.finish(planned, true, self.wall_time())?;
            return self.continue_call(call, next);
        }
        self.disk.change = Some(planned);
        self.disk.waiter = Some((call, next));
        self.disk.submission = Some(effects);
        Err(Break::Wait(Wait::Change, None))
    }

    /// Makes the call that waits for the change in flight be handled again afterwards.
    pub(super) fn resume_after_change(&mut self) {
        if let Some((_, next)) = &mut self.disk.waiter {
            *next = Continuation::Resume;
        }
    }

    /// Starts a change that no thread waits for. The disk must be idle. Returns `false` if there
    /// is nothing to do.
    pub(super) fn start_change(&mut self, change: Change) -> bool {
        assert!(self.is_disk_idle(), "only one change may be in flight");
        match self.fs.plan(change) {
            Ok((_, effects)) if effects.is_empty() => {}
            Ok((planned, effects)) => {
                self.disk.change = Some(planned);
                self.disk.submission = Some(effects);
            }
            Err(error) => drop(self.exit.get_or_insert(error.into())),
        }
        !self.is_disk_idle()
    }

    /// Returns the effects of a change that has just been started.
    pub(super) fn take_submission(&mut self) -> Option<Vec<FileEffect>> {
        self.disk.submission.take()
    }

    /// Ends the change in flight with the simulated disk's result.
    pub(super) fn finish_change(&mut self, error: Option<DiskError>) {
        let planned = self.disk.change.take().expect("a change is in flight");
        if let Err(error) = self.fs.finish(planned, error.is_none(), self.wall_time()) {
            self.exit.get_or_insert(error.into());
        }
        let waiter = self.disk.waiter.take();
        if let Some((call, next)) = waiter.filter(|(call, _)| self.is_waiting(*call, Wait::Change))
        {
            let result = match error {
                None => self.continue_call(call, next),
                Some(DiskError::Full) => errno(libc::ENOSPC),
                Some(DiskError::Io | DiskError::NotFound) => errno(libc::EIO),
            };
            self.conclude(call, result);
        }
    }

    fn continue_call(&mut self, call: Call, next: Continuation) -> CallResult {
        match next {
            Continuation::Return(value) => Ok(value),
            Continuation::Advance { description, offset, written } => {
                if let Some(description) = description.upgrade()
                    && let Object::File(file) = &mut description.borrow_mut().object
                {
                    file.offset = offset;
                }
                Ok(written)
            }
            Continuation::Resume => self.handle(Call { attempt: Attempt::Changed, ..call }),
        }
    }
}
