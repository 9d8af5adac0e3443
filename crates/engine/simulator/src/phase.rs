//! Tracks a run's current phase, the phase's deadline, and which nodes have been restored after the
//! fault phase.

use squall_system::{Nanos, NodeSet};
pub(crate) use squall_trace::Phase;

/// The current phase of a run, with its deadline and the state of recovery from the fault phase.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PhaseState {
    phase: Phase,
    /// The sequence number of the event that started the current phase.
    pub(crate) start_event: u64,
    /// The deadline of the current phase.
    pub(crate) deadline: Nanos,
    /// The time at which the simulator started to heal all faults, or 0 during the fault phase.
    pub(crate) healed_at: Nanos,
    /// The nodes that were reconnected and allowed to restart after the fault phase. This set only
    /// grows.
    pub(crate) healed: NodeSet,
    /// How long the cluster took to converge after the faults ended, or 0 if it has not converged.
    pub(crate) recovery: Nanos,
}

impl PhaseState {
    /// Creates the state at the start of a fault phase that ends at `deadline`.
    pub(crate) fn new(deadline: Nanos) -> Self {
        let (phase, healed) = (Phase::Faults, NodeSet::EMPTY);
        PhaseState { phase, start_event: 0, deadline, healed_at: 0, healed, recovery: 0 }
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

    /// Returns `true` if the node is expected to participate in the current phase. All nodes
    /// participate in the fault phase, and only healed nodes in later phases.
    pub(crate) fn includes(&self, node: u64) -> bool {
        self.is_fault_phase() || self.healed.contains(node)
    }
}
