//! The file system changes that are in flight to the simulated disk, and the calls that wait for them.
//!
//! Changes to the cache happen one at a time, and are quick. A sync is slow, and holds up only its own
//! thread: others can write and sync in the meantime, as on Linux.

use std::collections::BTreeMap;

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
    /// A change that writes all of them has just been started, as the submission with this token.
    Started(u64),
    /// Some must be written, but another change is in flight.
    Blocked,
}

/// The effects of a change. The owner of the kernel applies them to the simulated disk, and then calls
/// [`Kernel::finish_submission`].
pub struct Submission {
    /// The number that identifies the submission within its kernel. It is never 0.
    pub token: u64,
    /// The effects, in order.
    pub effects: Vec<FileEffect>,
}

/// A change whose effects have been submitted.
struct InFlight {
    change: Change,
    /// The sync that follows if the change succeeds.
    sync: Option<Change>,
    /// The call that waits for the change.
    waiter: Option<(Call, Continuation)>,
}

#[derive(Default)]
pub(crate) struct DiskQueue {
    /// The change to the cache that is in flight.
    change: Option<InFlight>,
    /// The syncs in flight, by their tokens.
    syncs: BTreeMap<u64, InFlight>,
    /// The syncs that have ended during `change`, each with its outcome. A failed one reloads its
    /// file from the disk, which is ahead of the cache until `change` has been applied.
    ended_syncs: Vec<(InFlight, Result<(), DiskError>)>,
    /// The submissions that the owner has yet to take.
    submissions: Vec<Submission>,
    last_token: u64,
    /// Whether there has been a shared mapping that `mprotect` could make writable.
    pub(crate) has_protected_mappings: bool,
    pub(crate) stores: StoreTracker,
}

impl DiskQueue {
    /// Returns whether a change can start now, because only syncs are in flight.
    pub(crate) fn accepts_change(&self) -> bool {
        self.change.is_none()
    }

    fn submit(&mut self, change: &mut Change) -> u64 {
        self.last_token += 1;
        let token = self.last_token;
        self.submissions.push(Submission { token, effects: change.take_effects() });
        token
    }

    fn start_change(&mut self, mut change: Change, waiter: Option<(Call, Continuation)>) {
        match change.split_off_sync() {
            Some(sync) if change.effects().is_empty() => self.start_sync(sync, waiter),
            sync => {
                self.submit(&mut change);
                self.change = Some(InFlight { change, sync, waiter });
            }
        }
    }

    fn start_sync(&mut self, mut change: Change, waiter: Option<(Call, Continuation)>) {
        let token = self.submit(&mut change);
        self.syncs.insert(token, InFlight { change, sync: None, waiter });
    }
}

impl From<Errno> for Break {
    fn from(Errno(errno): Errno) -> Self {
        Break::Errno(errno)
    }
}

impl Kernel {
    /// Returns whether no change to the file system is in flight, not even a sync.
    pub fn is_disk_idle(&self) -> bool {
        self.disk.change.is_none() && self.disk.syncs.is_empty()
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

        // The handler runs again once the other change has ended, and then prepares the change afresh.
        if !self.disk.accepts_change() {
            return Err(Break::Wait(Wait::Disk, None));
        }

        self.disk.start_change(change, Some((call, next)));
        Err(Break::Wait(Wait::Change, None))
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
        if !self.disk.accepts_change() {
            return Ok(WriteBack::Blocked);
        }

        self.disk.start_change(change, None);
        Ok(WriteBack::Started(self.disk.last_token))
    }

    /// Returns the submissions of the changes that have started since the last call, in order.
    pub fn take_submissions(&mut self) -> Vec<Submission> {
        std::mem::take(&mut self.disk.submissions)
    }

    /// Ends the submission with this `token`, given the simulated disk's result.
    ///
    /// # Panics
    ///
    /// Panics if the submission is not in flight.
    pub fn finish_submission(&mut self, token: u64, outcome: Result<(), DiskError>) {
        if let Some(sync) = self.disk.syncs.remove(&token) {
            self.disk.ended_syncs.push((sync, outcome));
        } else {
            let change = self.disk.change.take().expect("a change is in flight");
            self.finish_change(change, outcome);
        }

        // A call that continues may start its next change at once.
        while self.disk.accepts_change() && !self.disk.ended_syncs.is_empty() {
            let (sync, outcome) = self.disk.ended_syncs.remove(0);
            self.finish_change(sync, outcome);
        }
    }

    fn finish_change(&mut self, in_flight: InFlight, outcome: Result<(), DiskError>) {
        let InFlight { change, sync, waiter } = in_flight;
        if outcome.is_err() {
            self.observer.borrow_mut().disk_failed();
            self.disk.stores.guard.trip();
        }

        let result = self.fs.finish(change, outcome, self.wall_time()).map_err(Break::from);
        if let Some(sync) = sync
            && result.is_ok()
        {
            return self.disk.start_sync(sync, waiter);
        }

        if let Some((call, next)) = waiter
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
