//! Where is the run? Its phase, until when it lasts, and what was healed after the storm.

use squall_system::{Nanos, NodeSet};
pub(crate) use squall_trace::Phase;

/// How far the run has come.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stage {
    phase: Phase,
    since: u64,
    ends: Nanos,
    healed_at: Nanos,
    /// Only grows.
    healed: NodeSet,
    recovery: Nanos,
}

impl Stage {
    /// The beginning of a storm of this length.
    pub(crate) fn storm(lasts: Nanos) -> Self {
        let healed = NodeSet::EMPTY;
        Stage { phase: Phase::Storm, since: 0, ends: lasts, healed_at: 0, healed, recovery: 0 }
    }

    /// The phase.
    pub(crate) fn phase(&self) -> Phase {
        self.phase
    }

    /// Whether faults may strike.
    pub(crate) fn is_storm(&self) -> bool {
        self.phase == Phase::Storm
    }

    /// Another phase begins. None comes back.
    pub(crate) fn enter(&mut self, phase: Phase) {
        assert!(phase >= self.phase, "{phase:?} after {:?}", self.phase);
        self.phase = phase;
    }

    /// The event with which the phase began.
    pub(crate) fn since(&self) -> u64 {
        self.since
    }

    /// The phase began with this event.
    pub(crate) fn began_with(&mut self, event: u64) {
        self.since = event;
    }

    /// When the time for this phase is over.
    pub(crate) fn ends(&self) -> Nanos {
        self.ends
    }

    /// Gives this phase time until then, or longer if it has that already.
    pub(crate) fn lasts_until(&mut self, end: Nanos) {
        self.ends = self.ends.max(end);
    }

    /// The healing begins.
    pub(crate) fn heal(&mut self, now: Nanos) {
        self.healed_at = now;
    }

    /// When the healing began; 0 before.
    pub(crate) fn healed_at(&self) -> Nanos {
        self.healed_at
    }

    /// These nodes are healed, too.
    pub(crate) fn add_healed(&mut self, nodes: NodeSet) {
        self.healed = self.healed.union(nodes);
    }

    /// The nodes that were healed after the storm.
    pub(crate) fn healed(&self) -> NodeSet {
        self.healed
    }

    /// Whether something may be asked of a node: of all in the storm, then of those that were healed.
    pub(crate) fn counts_on(&self, node: u64) -> bool {
        self.is_storm() || self.healed.contains(node)
    }

    /// The cluster has converged.
    pub(crate) fn converged(&mut self, now: Nanos) {
        self.recovery = now - self.healed_at;
    }

    /// From the healing to convergence; 0 if the cluster did not converge.
    pub(crate) fn recovery(&self) -> Nanos {
        self.recovery
    }
}
