//! What a node has handed to its disk, and what of it is under way.

use std::collections::VecDeque;

use squall_system::{DiskFailure, FileEffect, Nanos};

/// Submissions whose end the node has not learned yet.
#[derive(Default)]
pub(crate) struct Submissions {
    pub(crate) waiting: VecDeque<Submission>,
    /// The effect that takes its time now.
    pub(crate) current: Option<FileEffect>,
    /// Time that performed writes have cost and that has not passed yet.
    pub(crate) debt: Nanos,
    /// What failed, until the node takes the input that tells it.
    pub(crate) failure: Option<DiskFailure>,
    /// Whether an effect of the node's own list waits for the end of these.
    pub(crate) is_awaited: bool,
}

/// Effects that end together.
pub(crate) struct Submission {
    pub(crate) token: u64,
    pub(crate) effects: VecDeque<FileEffect>,
    /// The event that caused it.
    pub(crate) cause: u64,
}

impl Submissions {
    /// Whether something is under way.
    #[inline]
    pub(crate) fn is_busy(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The failure that the node has not heard of: until then nothing new is begun.
    #[inline]
    pub(crate) fn failure(&self) -> Option<&DiskFailure> {
        self.failure.as_ref()
    }

    /// The node takes the input that reports the failure, if there is one.
    pub(crate) fn take_failure(&mut self) {
        self.failure = None;
    }

    /// The effect that takes its time now.
    pub(crate) fn current(&self) -> Option<&FileEffect> {
        self.current.as_ref()
    }
}
