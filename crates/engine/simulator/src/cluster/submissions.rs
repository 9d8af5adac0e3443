//! The queue of disk operations that a node has submitted to run in the background.
//!
//! Batches run in order, one operation at a time. The node learns the outcome of each batch from a
//! single input. After a failure, no further operation starts until the node has received the
//! failure, because the operations may depend on the one that failed.
//!
//! A Linux machine's syncs are the exception. Each leaves the queue as a [`ConcurrentSync`] when it
//! starts, so that other threads can write and sync in the meantime.

use std::collections::VecDeque;

use squall_environment::SyncScope;
use squall_system::{DiskFailure, Effect, FileEffect, Input, Nanos};

use crate::cluster::mailbox::Mailbox;

/// A node's queue of asynchronous disk operations.
#[derive(Default)]
pub(super) struct Submissions {
    waiting: VecDeque<Batch>,
    /// The operation whose latency is elapsing.
    current: Option<FileEffect>,
    /// The accumulated latency of buffered writes, which must elapse before the batch completes.
    pending_latency: Nanos,
    /// A disk failure that has not been reported to the node yet.
    failure: Option<DiskFailure>,
    /// Whether the node is blocked until the queue is empty.
    is_awaited: bool,
    /// The syncs that run beside the queue, oldest first.
    pub(super) syncs: Vec<ConcurrentSync>,
}

/// A sync that is under way, and holds up no other operation.
pub(super) struct ConcurrentSync {
    pub(super) token: u64,
    pub(super) effect: FileEffect,
    pub(super) scope: SyncScope,
    /// The sequence number of the event that records the start of the sync.
    pub(super) start: u64,
}

impl ConcurrentSync {
    /// Gives the sync the new name of its file, if that or one of its directories has been renamed.
    pub(super) fn follow_rename(&mut self, from: &str, to: &str) {
        if let Effect::Sync { path } | Effect::SyncData { path, .. } | Effect::SyncDir { dir: path } =
            &mut self.effect
            && let Some(rest) = path.strip_prefix(from)
            && (rest.is_empty() || rest.starts_with('/'))
        {
            *path = format!("{to}{rest}").into();
        }
    }
}

struct Batch {
    token: u64,
    effects: VecDeque<FileEffect>,
    /// The sequence number of the event that caused the node to submit this batch.
    cause: u64,
}

impl Batch {
    /// Notifies the node that the batch has completed, or that `failure` has dropped its remaining
    /// operations.
    fn end(self, failure: Option<&DiskFailure>, mailbox: &mut Mailbox) {
        let dropped = self.effects.len();
        let failure = failure.map(|failure| DiskFailure { dropped, ..failure.clone() });
        mailbox.post(Input::Completed { token: self.token, failure }, self.cause);
    }
}

/// The next thing that a node must do to work through its [`Submissions`].
pub(super) enum SubmissionStep {
    /// Start this operation.
    Perform(FileEffect),
    /// Wait for the pending latency, after which the first batch is complete.
    Wait,
    /// Nothing, because the queue is empty.
    Idle,
}

impl Submissions {
    /// Returns `true` if any batch is in flight.
    #[inline]
    pub(super) fn is_busy(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns the number of batches in flight.
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Queues a batch. It fails immediately if the node has yet to receive an earlier failure.
    pub(super) fn push(
        &mut self,
        token: u64,
        effects: Vec<FileEffect>,
        cause: u64,
        mailbox: &mut Mailbox,
    ) {
        let batch = Batch { token, effects: effects.into(), cause };
        match &self.failure {
            Some(failure) => batch.end(Some(failure), mailbox),
            None => self.waiting.push_back(batch),
        }
    }

    /// Returns the next step, after notifying the node of the batches that are complete.
    pub(super) fn next_step(&mut self, mailbox: &mut Mailbox) -> SubmissionStep {
        while let Some(first) = self.waiting.front_mut() {
            if let Some(effect) = first.effects.pop_front() {
                return SubmissionStep::Perform(effect);
            } else if self.pending_latency > 0 {
                return SubmissionStep::Wait;
            }
            self.waiting.pop_front().expect("a batch is in flight").end(None, mailbox);
        }
        SubmissionStep::Idle
    }

    /// Returns the sequence number of the event that caused the first batch.
    pub(super) fn cause(&self) -> u64 {
        self.waiting.front().expect("a batch is in flight").cause
    }

    /// Returns the operation whose latency is elapsing.
    pub(super) fn current(&self) -> Option<&FileEffect> {
        self.current.as_ref()
    }

    /// Keeps an operation until its latency has elapsed.
    pub(super) fn block_on(&mut self, effect: FileEffect) {
        assert!(self.current.is_none(), "another operation is in flight");
        self.current = Some(effect);
    }

    pub(super) fn take_current(&mut self) -> Option<FileEffect> {
        self.current.take()
    }

    pub(super) fn pending_latency(&self) -> Nanos {
        self.pending_latency
    }

    pub(super) fn add_latency(&mut self, latency: Nanos) {
        self.pending_latency += latency;
    }

    pub(super) fn take_latency(&mut self) -> Nanos {
        std::mem::take(&mut self.pending_latency)
    }

    /// Fails every batch, because one operation has failed.
    pub(super) fn fail(&mut self, failure: DiskFailure, mailbox: &mut Mailbox) {
        self.waiting.drain(..).for_each(|batch| batch.end(Some(&failure), mailbox));
        self.failure = Some(failure);
    }

    /// Returns the failure that the node has yet to receive, if any.
    pub(super) fn unreported_failure(&self) -> Option<&DiskFailure> {
        self.failure.as_ref()
    }

    pub(super) fn mark_failure_reported(&mut self) {
        self.failure = None;
    }

    /// Records that the node is blocked until the queue is empty.
    pub(super) fn mark_awaited(&mut self) {
        assert!(self.is_busy(), "there is no batch to wait for");
        self.is_awaited = true;
    }

    /// Returns `true` if the node was blocked until the queue is empty, which it now must be.
    pub(super) fn take_awaited(&mut self) -> bool {
        assert!(!self.is_busy(), "a batch is still in flight");
        std::mem::take(&mut self.is_awaited)
    }
}
