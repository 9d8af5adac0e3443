//! Plans: scenarios whose random choices have been resolved for one seed.

use std::collections::BTreeMap;

use squall_trace::{BuildInfo, Query, TraceHeader};

use crate::diagnostic::Diagnostics;
use crate::faults::{ScriptedFault, fault_to_json};
use crate::known_failures::KnownFailure;
use crate::parse::{InvalidFault, parse_fault, parse_scenario};
use crate::scenario::Scenario;
use crate::trigger::Trigger;

/// The complete input of a run. The same plan and the same build always produce the same trace.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The scenario, with its `[[draw]]` entries resolved.
    pub scenario: Scenario,
    /// The seed for all random choices during the run.
    pub seed: u64,
    /// All scripted and sampled faults, ordered by start time.
    pub faults: Vec<ScriptedFault>,
    /// The parameters from which this seed's random faults were generated, sorted by name. Each is
    /// sampled once per seed.
    ///
    /// Each `[[swarm]]` table contributes a flag that says whether it is enabled (for example
    /// `crash`, with the value 1 or 0). An enabled table also contributes its parameters
    /// (`crash.every`). Probabilities are in parts per million and durations in nanoseconds. A
    /// `[[draw]]` choice appears as a name such as `cluster.nodes=3` with the value 1.
    pub knobs: Vec<(String, u64)>,
}

/// The reason why the plan in a trace header can't be reconstructed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordedPlanError {
    /// The recorded scenario is invalid.
    #[error("scenario: {}", messages(.0))]
    Scenario(Diagnostics),
    /// One of the recorded faults is invalid.
    #[error("plan.faults: {0}")]
    Fault(InvalidFault),
}

/// Joins the messages of all errors into one line.
fn messages(diagnostics: &Diagnostics) -> String {
    let messages: Vec<&str> = diagnostics.list.iter().map(|error| &*error.message).collect();
    messages.join("; ")
}

impl Plan {
    /// Returns every event filter on which the run or its verdict depends: those of its triggers,
    /// assertions and known failures.
    pub fn filters(&self) -> impl Iterator<Item = &Query> {
        let of_faults = self.faults.iter().flat_map(|fault| fault.when.iter().chain(&fault.until));
        let of_operations = self.scenario.workload.script.iter().flat_map(|step| &step.when);
        let triggers = of_faults.chain(of_operations).filter_map(|when| match &when.trigger {
            Trigger::Event(filter) => Some(filter),
            Trigger::Coverage(_) | Trigger::Call(_) => None,
        });

        let assertions = self.scenario.assertions.iter().map(|assertion| &assertion.filter);
        let evidence = self.scenario.known_failures.iter().flat_map(KnownFailure::filters);
        triggers.chain(assertions).chain(evidence)
    }

    /// Returns the trace header that records this plan.
    #[must_use]
    pub fn to_trace_header(&self, overrides: &[(String, String)], build: BuildInfo) -> TraceHeader {
        let cluster = &self.scenario.cluster;
        TraceHeader {
            name: self.scenario.name.clone(),
            scenario: self.scenario.to_json_document(),
            injected_bug: self.scenario.injected_bug.clone(),
            nodes: cluster.total_nodes(),
            clients: cluster.clients,
            seed: self.seed,
            faults: self.faults.iter().map(fault_to_json).collect(),
            knobs: self.knobs.clone(),
            overrides: overrides.to_vec(),
            build,
            trial: None,
            settings: BTreeMap::new(),
            stale_run_id: None,
        }
    }

    /// Reconstructs the plan from a trace header.
    ///
    /// # Errors
    ///
    /// Returns an error if this build cannot parse the recorded scenario or one of the faults.
    pub fn from_trace_header(header: &TraceHeader) -> Result<Plan, RecordedPlanError> {
        let scenario = parse_scenario(&header.name, &header.scenario.to_string(), &[]);
        let scenario = scenario.map_err(RecordedPlanError::Scenario)?;
        let faults = header.faults.iter().map(parse_fault).collect::<Result<_, _>>();
        Ok(Plan {
            scenario,
            seed: header.seed,
            faults: faults.map_err(RecordedPlanError::Fault)?,
            knobs: header.knobs.clone(),
        })
    }
}
