//! The file system change that is in flight to the simulated disk, and the call that waits for it.
//!
//! A change blocks only its own thread, and those that want to start another one.

use squall_posix::fs::{Change, Errno, FileKind};
use squall_system::{DiskError, FileEffect};

use super::descriptor::Object;
use super::stores::StoreTracker;
use crate::kernel::{Attempt, Break, Call, CallResult, Kernel, Wait};

/// The way in which a call continues after its change to the file system has succeeded.
pub(crate) enum Continuation {
    /// Returns the change's result.
    Result,
    /// Returns 0.
    Success,
    /// Opens the file whose inode is the change's result.
    Open { flags: i32 },
    /// Handles the call again, with [`Attempt::Changed`].
    Resume,
}

/// The state of the stores to memory maps, relative to the simulated disk.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum WriteBack {
    /// The disk has all of them.
    Complete,
    /// A change that writes all of them has just been started.
    Started,
    /// Some must be written, but another change is in flight.
    Blocked,
}

#[derive(Default)]
pub(crate) struct DiskQueue {
    /// The change in flight.
    change: Option<Change>,
    /// The call that waits for the change.
    waiter: Option<(Call, Continuation)>,
    /// The effects of the change, until the node submits them.
    submission: Option<Vec<FileEffect>>,
    /// Whether there has been a shared mapping that `mprotect` could make writable.
    pub(crate) has_protected_mappings: bool,
    pub(crate) stores: StoreTracker,
}

impl From<Errno> for Break {
    fn from(Errno(errno): Errno) -> Self {
        Break::Errno(errno)
    }
}

impl Kernel {
    /// Returns whether no change to the file system is in flight.
    pub fn is_disk_idle(&self) -> bool {
        self.disk.change.is_none()
    }

    /// Starts a change to the file system on behalf of a call, or makes the call wait for the disk.
    pub(crate) fn request_change(
        &mut self,
        call: Call,
        change: Change,
        next: Continuation,
    ) -> CallResult {
        if change.effects().is_empty() {
            let result = self.fs.finish(change, Ok(()), self.wall_time())?;
            return self.continue_call(call, next, result);
        }

        // The handler runs again once the disk is idle, and then prepares the change afresh.
        if !self.is_disk_idle() {
            return Err(Break::Wait(Wait::Disk, None));
        }

        self.start_change(change);
        self.disk.waiter = Some((call, next));
        Err(Break::Wait(Wait::Change, None))
    }

    fn start_change(&mut self, mut change: Change) {
        self.disk.submission = Some(change.take_effects());
        self.disk.change = Some(change);
    }

    /// Starts to pass the stores to shared mappings on to the simulated disk, if there are any.
    ///
    /// # Errors
    ///
    /// Returns an error if a mapping cannot be read.
    pub fn write_back_mappings(&mut self) -> Result<WriteBack, Errno> {
        let change = self.find_stores()?;
        if change.effects().is_empty() {
            return Ok(WriteBack::Complete);
        }
        if !self.is_disk_idle() {
            return Ok(WriteBack::Blocked);
        }

        self.start_change(change);
        Ok(WriteBack::Started)
    }

    /// Returns the effects of a change that has just been started. The owner applies them to the
    /// simulated disk, and then calls [`finish_change`](Self::finish_change).
    pub fn take_submission(&mut self) -> Option<Vec<FileEffect>> {
        self.disk.submission.take()
    }

    /// Ends the change in flight with the simulated disk's result.
    ///
    /// # Panics
    ///
    /// Panics if no change is in flight.
    pub fn finish_change(&mut self, outcome: Result<(), DiskError>) {
        let change = self.disk.change.take().expect("a change is in flight");
        if outcome.is_err() {
            self.observer.borrow_mut().disk_failed();
            self.disk.stores.guard.trip();
        }

        let result = self.fs.finish(change, outcome, self.wall_time()).map_err(Break::from);
        if let Some((call, next)) = self.disk.waiter.take()
            && self.is_waiting(call, Wait::Change)
        {
            let result = result.and_then(|result| self.continue_call(call, next, result));
            self.conclude(call, result);
        }
    }

    fn continue_call(&mut self, call: Call, next: Continuation, result: u64) -> CallResult {
        match next {
            Continuation::Result => Ok(result),
            Continuation::Success => Ok(0),
            Continuation::Open { flags } => match self.fs.kind(result) {
                FileKind::Fifo if flags & libc::O_PATH == 0 => self.open_fifo(call, result, flags),
                _ => self.install(call, Object::File(self.fs.open_file(result)), flags),
            },
            Continuation::Resume => self.handle(Call { attempt: Attempt::Changed, ..call }),
        }
    }
}
