//! A run that is tried, and how large it is.

use squall_scenario::{Plan, RecoveryBounds, Scenario};
use squall_system::Digest;

use crate::Report;

/// A run that may be the smaller one: all that it depends on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The scenario, with every fault written down.
    pub scenario: Scenario,
    /// The seed.
    pub seed: u64,
}

impl Candidate {
    /// The run of a plan, with nothing left to draw.
    pub(crate) fn of(plan: &Plan) -> Self {
        let scenario = Scenario {
            draws: Vec::new(),
            swarm: Vec::new(),
            require: Vec::new(),
            recovery: RecoveryBounds::default(),
            faults: plan.faults.clone(),
            ..plan.scenario.clone()
        };
        Candidate { scenario, seed: plan.seed }
    }

    /// The same for equal candidates.
    pub(super) fn fingerprint(&self) -> u64 {
        let text = self.scenario.to_document().to_string();
        Digest::new().u64(self.seed).bytes(text.as_bytes()).finish()
    }
}

/// How large a run is for somebody who reads it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Size {
    /// Faults of its plan.
    pub faults: u64,
    /// Operations that clients began.
    pub operations: u64,
    /// Nodes, with learners and spares.
    pub nodes: u64,
    /// Events, up to the violation where the run ends there.
    pub events: u64,
}

impl Size {
    /// The size of a run.
    pub(super) fn of(scenario: &Scenario, faults: usize, report: &Report) -> Size {
        let cluster = &scenario.cluster;
        Size {
            faults: faults as u64,
            operations: report.counters.invoked,
            nodes: cluster.nodes + cluster.learners + cluster.spares,
            events: report.events,
        }
    }

    /// What it costs to read: a fault or an operation counts like a few dozen events.
    pub(super) fn weight(&self) -> u64 {
        50 * (self.faults + self.operations + self.nodes) + self.events
    }
}
