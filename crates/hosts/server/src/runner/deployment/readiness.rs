//! A node's progress from its boot until it counts as ready.
//!
//! The node and its log record [milestones](Milestone) as they occur. The operator polls them, and
//! moves the node through the [stages](ReadinessStage) in which the description's actions run.

use std::collections::BTreeSet;

use squall_system::Nanos;

/// A piece of evidence that a server works.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Milestone {
    /// The server has listened since the latest boot.
    Listened,
    /// The server has logged its `ready` line since the latest boot.
    LoggedReady,
    /// The server has performed an operation with its present disk, and since any forced recovery.
    Served,
    /// The node has been [ready](ReadinessStage::Ready) with its present disk.
    BeenReady,
}

/// The operator's progress with one boot of a node.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ReadinessStage {
    /// The server has yet to listen.
    #[default]
    Starting,
    /// `on-start` has yet to succeed.
    Preparing,
    /// The server has yet to log its `ready` line or to serve a read, if it needs to.
    Prepared,
    /// `ready` has yet to succeed.
    Checking,
    Ready,
}

/// The readiness of one node.
#[derive(Default)]
pub(crate) struct Readiness {
    milestones: BTreeSet<Milestone>,
    stage: ReadinessStage,
    /// Whether the node has booted since the operator's last poll.
    has_unseen_boot: bool,
    /// The monotonic time of the next read that tests whether the server has joined, if any.
    read_at: Option<Nanos>,
}

impl Readiness {
    pub(crate) fn has(&self, milestone: Milestone) -> bool {
        self.milestones.contains(&milestone)
    }

    pub(crate) fn record(&mut self, milestone: Milestone) {
        self.milestones.insert(milestone);
    }

    pub(crate) fn forget(&mut self, milestone: Milestone) {
        self.milestones.remove(&milestone);
    }

    /// Forgets the milestones that only hold for one boot.
    pub(crate) fn record_boot(&mut self) {
        self.forget(Milestone::Listened);
        self.forget(Milestone::LoggedReady);
        self.has_unseen_boot = true;
    }

    /// Returns whether the node has booted since the last call.
    pub(crate) fn take_unseen_boot(&mut self) -> bool {
        std::mem::take(&mut self.has_unseen_boot)
    }

    pub(crate) fn stage(&self) -> ReadinessStage {
        self.stage
    }

    pub(crate) fn enter(&mut self, stage: ReadinessStage) {
        self.stage = stage;
        if stage == ReadinessStage::Ready {
            self.record(Milestone::BeenReady);
        }
    }

    /// Returns the monotonic time of the next test read. A server that has served needs none.
    pub(crate) fn read_at(&self) -> Option<Nanos> {
        if self.has(Milestone::Served) { None } else { self.read_at }
    }

    pub(crate) fn schedule_read(&mut self, at: Nanos) {
        self.read_at = Some(at);
    }
}
