//! Tracks a run's current phase, and which nodes have been restored after the fault phase.

use squall_system::{Nanos, NodeSet};
pub(crate) use squall_trace::Phase;

/// The current phase of a run, with the state of recovery from the fault phase.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PhaseState {
    phase: Phase,
    /// The sequence number of the event that started the current phase, or of a later probe.
    pub(crate) start_event: u64,
    /// The time at which the simulator started to heal all faults, or 0 until then.
    pub(crate) healed_at: Nanos,
    /// The nodes that were reconnected and allowed to restart after the fault phase.
    pub(crate) healed: NodeSet,
    /// The longest election timeout, once the conditions have become ideal.
    pub(crate) ideal_timeout: Option<Nanos>,
    /// Whether the cluster has converged after the faults ended.
    pub(crate) has_recovered: bool,
    /// The end of the idle period, once it has begun.
    pub(crate) idle_until: Option<Nanos>,
}

impl PhaseState {
    /// The state at the start of the fault phase.
    pub(crate) const START: PhaseState = PhaseState {
        phase: Phase::Faults,
        start_event: 0,
        healed_at: 0,
        healed: NodeSet::EMPTY,
        ideal_timeout: None,
        has_recovered: false,
        idle_until: None,
    };

    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns `true` during the fault phase.
    pub(crate) fn is_fault_phase(&self) -> bool {
        self.phase == Phase::Faults
    }

    /// Advances to `phase`. Panics if it precedes the current phase.
    pub(crate) fn enter(&mut self, phase: Phase) {
        assert!(phase.has_reached(self.phase), "cannot enter {phase:?} after {:?}", self.phase);
        self.phase = phase;
    }

    /// Returns `true` if the node is expected to participate in the current phase. All nodes
    /// participate in the fault phase, and only healed nodes in later phases.
    pub(crate) fn includes(&self, node: u64) -> bool {
        self.is_fault_phase() || self.healed.contains(node)
    }
}
