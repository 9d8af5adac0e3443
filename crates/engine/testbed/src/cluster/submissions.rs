use std::collections::VecDeque;

use squall_system::{DiskFailure, FileEffect, Nanos};

/// A node's queue of asynchronous disk operations.
#[derive(Default)]
pub(crate) struct Submissions {
    pub(crate) waiting: VecDeque<Submission>,
    /// The operation whose latency is elapsing.
    pub(crate) current: Option<FileEffect>,
    /// The cost of buffered writes that has not been waited for yet.
    pub(crate) pending_latency: Nanos,
    /// A failure that has not been delivered to the node yet.
    pub(crate) failure: Option<DiskFailure>,
    /// Whether the node is blocked until the queue is empty.
    pub(crate) is_awaited: bool,
}

/// A batch of disk operations whose completion is reported as one input.
pub(crate) struct Submission {
    pub(crate) token: u64,
    pub(crate) effects: VecDeque<FileEffect>,
    /// The sequence number of the event that caused the submission.
    pub(crate) cause: u64,
}

impl Submissions {
    /// Returns `true` if any submission is in flight.
    #[inline]
    pub(crate) fn is_busy(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Returns the failure that has not been delivered yet. No new disk operation starts until it
    /// is.
    #[inline]
    pub(crate) fn failure(&self) -> Option<&DiskFailure> {
        self.failure.as_ref()
    }

    /// Clears the pending failure, because the node is about to receive it.
    pub(crate) fn clear_failure(&mut self) {
        self.failure = None;
    }

    /// Returns the operation whose latency is elapsing.
    pub(crate) fn current(&self) -> Option<&FileEffect> {
        self.current.as_ref()
    }
}
