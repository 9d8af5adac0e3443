//! The calls that wait for their changes to the file system to reach the simulated disk.

use squall_posix::fs::{Change, DiskQueue, Errno, FileKind, Finished, InodeId, Submission};
use squall_system::DiskFailure;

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
    /// A change that writes all of them has just been started, as the submission with this token.
    Started(u64),
    /// Some must be written, but another change is in flight.
    Blocked,
}

#[derive(Default)]
pub(crate) struct Disk {
    /// The changes in flight, each with the call that waits for it.
    pub(crate) queue: DiskQueue<Option<(Call, Continuation)>>,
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
    /// Returns whether no change to the file system is in flight, not even a sync.
    pub fn is_disk_idle(&self) -> bool {
        self.disk.queue.is_idle()
    }

    /// Starts a change to the file system on behalf of a call, or makes the call wait for the disk.
    pub(crate) fn request_change(
        &mut self,
        call: Call,
        change: Change,
        next: Continuation,
    ) -> CallResult {
        if change.effects().is_empty() {
            let result = self.fs.finish(change, None, self.wall_time())?;
            return self.continue_call(call, next, result);
        }

        // The handler runs again once the other change has ended, and then prepares the change afresh.
        if !self.disk.queue.accepts_change() {
            return Err(Break::Wait(Wait::Disk, None));
        }

        self.disk.queue.start(change, Some((call, next)));
        Err(Break::Wait(Wait::Change, None))
    }

    /// Makes later reads of a file return the bytes on the disk, where a failed sync has dropped others.
    pub(crate) fn evict_lost_pages(&mut self, file: InodeId) -> CallResult<()> {
        if !self.fs.may_have_lost_pages(file) {
            return Ok(());
        }
        if !self.disk.queue.accepts_change() {
            return Err(Break::Wait(Wait::Disk, None));
        }

        self.disk.stores.guard.trip();
        Ok(self.fs.evict_lost_pages(file)?)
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
        if !self.disk.queue.accepts_change() {
            return Ok(WriteBack::Blocked);
        }

        Ok(WriteBack::Started(self.disk.queue.start(change, None)))
    }

    /// Returns the submissions of the changes that have started since the last call, in order.
    pub fn take_submissions(&mut self) -> Vec<Submission> {
        self.disk.queue.drain_submissions().collect()
    }

    /// Ends the submission with this `token`, which the simulated disk has completed.
    ///
    /// # Panics
    ///
    /// Panics if the submission is not in flight.
    pub fn finish_submission(&mut self, token: u64, failure: Option<DiskFailure>) {
        self.disk.queue.complete(token, failure);

        let now = self.wall_time();
        while let Some(finished) = self.disk.queue.finish_next(&mut self.fs, now) {
            self.finish_change(finished);
        }
    }

    fn finish_change(&mut self, finished: Finished<Option<(Call, Continuation)>>) {
        let Finished { waiter, result, has_disk_failed } = finished;
        if has_disk_failed {
            self.observer.borrow_mut().disk_failed(self.now());
            self.disk.stores.guard.trip();
        }

        if let Some((call, next)) = waiter
            && self.is_waiting(call, Wait::Change)
        {
            let result = result.map_err(Break::from);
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
