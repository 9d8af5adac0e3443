//! The changes that are in flight to the simulated disk.
//!
//! Changes to the cache happen one at a time, and are quick. A sync is slow, and holds up only its own
//! caller: others can write, rename and sync in the meantime, as on Linux.

use std::collections::VecDeque;

use squall_system::{DiskFailure, FileEffect, Nanos};

use super::change::Action;
use super::{Change, FileSystem, Result};

/// The effects of a change. The host applies them to the simulated disk, and then calls
/// [`DiskQueue::complete`].
pub struct Submission {
    /// The number that identifies the submission within its queue. It is never 0.
    pub token: u64,
    /// The effects, in order.
    pub effects: Vec<FileEffect>,
}

/// A change that has ended, with its sync if it had one.
pub struct Finished<W> {
    /// The value that was passed to [`DiskQueue::start`].
    pub waiter: W,
    /// The result of the change.
    pub result: Result<u64>,
    /// Whether the disk has failed. A write may have succeeded in part all the same.
    pub has_disk_failed: bool,
}

/// A change whose effects have been submitted.
struct InFlight<W> {
    change: Change,
    /// The sync that follows if the change succeeds.
    sync: Option<Change>,
    waiter: W,
}

/// The changes that are in flight, each with a value of type `W` that identifies its caller.
pub struct DiskQueue<W> {
    /// The change to the cache that is in flight.
    change: Option<InFlight<W>>,
    /// The syncs in flight with their tokens, oldest first.
    syncs: Vec<(u64, InFlight<W>)>,
    /// The completed submissions, each with its failure. A sync stays here while `change` is in
    /// flight, because a failed one reloads its file from the disk, which is then ahead of the cache.
    completed: VecDeque<(InFlight<W>, Option<DiskFailure>)>,
    /// The submissions that the host has yet to take.
    submissions: Vec<Submission>,
    last_token: u64,
}

impl<W> Default for DiskQueue<W> {
    fn default() -> Self {
        DiskQueue {
            change: None,
            syncs: Vec::new(),
            completed: VecDeque::new(),
            submissions: Vec::new(),
            last_token: 0,
        }
    }
}

impl<W> DiskQueue<W> {
    /// Returns whether a change can start now, because only syncs are in flight.
    #[must_use]
    pub fn accepts_change(&self) -> bool {
        self.change.is_none()
    }

    /// Returns whether no change is in flight, not even a sync.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.change.is_none() && self.syncs.is_empty()
    }

    /// Starts a change that has just been planned, and returns the token of its first submission.
    ///
    /// # Panics
    ///
    /// Panics unless the queue [accepts a change](Self::accepts_change).
    pub fn start(&mut self, mut change: Change, waiter: W) -> u64 {
        assert!(self.accepts_change(), "another change is in flight");
        // A plain sync is frequent, and has nothing to split off.
        if matches!(change.action, Action::Sync(_))
            && matches!(change.effects(), [effect] if effect.is_sync())
        {
            self.start_sync(change, waiter);
            return self.last_token;
        }

        match change.split_off_sync() {
            Some(sync) if change.effects().is_empty() => self.start_sync(sync, waiter),
            sync => {
                self.submit(&mut change);
                self.change = Some(InFlight { change, sync, waiter });
            }
        }
        self.last_token
    }

    fn start_sync(&mut self, mut change: Change, waiter: W) {
        self.submit(&mut change);
        self.syncs.push((self.last_token, InFlight { change, sync: None, waiter }));
    }

    fn submit(&mut self, change: &mut Change) {
        self.last_token += 1;
        let effects = std::mem::take(&mut change.effects);
        self.submissions.push(Submission { token: self.last_token, effects });
    }

    /// Returns the submissions that have started since the last call, in order.
    pub fn drain_submissions(&mut self) -> impl Iterator<Item = Submission> {
        self.submissions.drain(..)
    }

    /// Records that the disk has completed the submission with this `token`. The host must then call
    /// [`finish_next`](Self::finish_next) until that returns `None`.
    ///
    /// # Panics
    ///
    /// Panics if the submission is not in flight.
    pub fn complete(&mut self, token: u64, failure: Option<DiskFailure>) {
        if let Some(position) = self.syncs.iter().position(|(other, _)| *other == token) {
            let (_, sync) = self.syncs.remove(position);
            self.completed.push_back((sync, failure));
        } else {
            let change = self.change.take().expect("a change is in flight");
            self.completed.push_front((change, failure));
        }
    }

    /// Lets everything in flight succeed, because the process has ended and will hear no more from
    /// the disk.
    pub fn complete_all(&mut self) {
        if let Some(change) = self.change.take() {
            self.completed.push_front((InFlight { sync: None, ..change }, None));
        }
        self.completed.extend(self.syncs.drain(..).map(|(_, sync)| (sync, None)));
    }

    /// Applies the next completed change to `files`, unless another change is in flight. Its caller
    /// may start a new one at once.
    pub fn finish_next(&mut self, files: &mut FileSystem, now: Nanos) -> Option<Finished<W>> {
        while self.accepts_change() {
            let (InFlight { change, sync, waiter }, failure) = self.completed.pop_front()?;
            let result = files.finish(change, failure.as_ref(), now);
            match sync {
                Some(sync) if result.is_ok() => self.start_sync(sync, waiter),
                _ => return Some(Finished { waiter, result, has_disk_failed: failure.is_some() }),
            }
        }
        None
    }
}
