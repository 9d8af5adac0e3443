use squall_scenario::{Plan, RecoveryBounds, Scenario};
use squall_system::Digest;

use crate::RunReport;

/// A run that the shrinker considers: a scenario without random faults, and a seed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    /// The scenario, with all faults listed explicitly.
    pub scenario: Scenario,
    /// The seed to run the scenario with.
    pub seed: u64,
}

impl Candidate {
    /// Converts a plan into a candidate by replacing its random faults with the sampled ones.
    pub(crate) fn from_plan(plan: &Plan) -> Self {
        let scenario = Scenario {
            draws: Vec::new(),
            swarm: Vec::new(),
            required_coverage: Vec::new(),
            recovery: RecoveryBounds::default(),
            faults: plan.faults.clone(),
            ..plan.scenario.clone()
        };
        Candidate { scenario, seed: plan.seed }
    }

    /// Returns a hash that identifies the candidate.
    pub(super) fn fingerprint(&self) -> u64 {
        let text = self.scenario.to_document().to_string();
        Digest::new().u64(self.seed).bytes(text.as_bytes()).finish()
    }
}

/// The size of a run, in the dimensions that make it hard to read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RunSize {
    /// The number of faults in the plan.
    pub faults: u64,
    /// The number of client operations started.
    pub operations: u64,
    /// The number of nodes, including learners and spares.
    pub nodes: u64,
    /// The number of events in the trace.
    pub events: u64,
}

impl RunSize {
    pub(super) fn of(scenario: &Scenario, faults: usize, report: &RunReport) -> RunSize {
        let cluster = &scenario.cluster;
        RunSize {
            faults: faults as u64,
            operations: report.counters.invoked,
            nodes: cluster.nodes + cluster.learners + cluster.spares,
            events: report.events,
        }
    }

    /// Combines the dimensions into one cost, in which a fault, operation or node counts as 50
    /// events.
    pub(super) fn weight(&self) -> u64 {
        50 * (self.faults + self.operations + self.nodes) + self.events
    }
}
