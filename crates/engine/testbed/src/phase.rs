//! Tracking of a run's current phase, its deadline and the healed nodes.

use squall_system::{Nanos, NodeSet};
pub(crate) use squall_trace::Phase;

/// The state of a run's progression through its phases.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PhaseState {
    phase: Phase,
    since: u64,
    deadline: Nanos,
    healed_at: Nanos,
    /// The nodes healed after the fault phase. Nodes are never removed from this set.
    healed: NodeSet,
    recovery: Nanos,
}

impl PhaseState {
    /// Creates the state at the start of a fault phase of the given length.
    pub(crate) fn new(duration: Nanos) -> Self {
        let healed = NodeSet::EMPTY;
        PhaseState {
            phase: Phase::Faults,
            since: 0,
            deadline: duration,
            healed_at: 0,
            healed,
            recovery: 0,
        }
    }

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns `true` during the fault phase.
    pub(crate) fn is_fault_phase(&self) -> bool {
        self.phase == Phase::Faults
    }

    /// Advances to `phase`. Panics if it precedes the current phase.
    pub(crate) fn enter(&mut self, phase: Phase) {
        assert!(phase >= self.phase, "cannot enter {phase:?} after {:?}", self.phase);
        self.phase = phase;
    }

    /// Returns the sequence number of the event that started the current phase.
    pub(crate) fn since(&self) -> u64 {
        self.since
    }

    /// Sets the event that started the current phase.
    pub(crate) fn set_start_event(&mut self, event: u64) {
        self.since = event;
    }

    /// Returns the deadline of the current phase.
    pub(crate) fn deadline(&self) -> Nanos {
        self.deadline
    }

    /// Extends the deadline to `end`, unless it is already later.
    pub(crate) fn extend_deadline(&mut self, end: Nanos) {
        self.deadline = self.deadline.max(end);
    }

    /// Records the time at which healing starts.
    pub(crate) fn heal(&mut self, now: Nanos) {
        self.healed_at = now;
    }

    /// Returns the time at which healing started, or 0 during the fault phase.
    pub(crate) fn healed_at(&self) -> Nanos {
        self.healed_at
    }

    pub(crate) fn add_healed(&mut self, nodes: NodeSet) {
        self.healed = self.healed.union(nodes);
    }

    /// Returns the nodes that have been healed.
    pub(crate) fn healed(&self) -> NodeSet {
        self.healed
    }

    /// Returns `true` if the node is expected to take part: always during the fault phase, and
    /// afterwards only if it was healed.
    pub(crate) fn includes(&self, node: u64) -> bool {
        self.is_fault_phase() || self.healed.contains(node)
    }

    /// Records the time at which the cluster converged.
    pub(crate) fn converged(&mut self, now: Nanos) {
        self.recovery = now - self.healed_at;
    }

    /// Returns the time from healing to convergence, or 0 if the cluster has not converged.
    pub(crate) fn recovery(&self) -> Nanos {
        self.recovery
    }
}
