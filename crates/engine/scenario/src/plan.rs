//! Plans: scenarios whose random choices have been resolved for one seed.

use squall_trace::{BuildInfo, TraceHeader};

use crate::faults::{ScriptedFault, fault_to_json};
use crate::parse::{parse_fault, parse_scenario};
use crate::scenario::Scenario;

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

impl Plan {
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
        }
    }

    /// Reconstructs the plan from a trace header.
    ///
    /// # Errors
    ///
    /// Returns a message if this build cannot parse the recorded scenario or one of the faults.
    pub fn from_trace_header(header: &TraceHeader) -> Result<Plan, String> {
        let scenario = parse_scenario(&header.name, &header.scenario.to_string(), &[]);
        let scenario = scenario.map_err(|diagnostics| {
            let messages = diagnostics.list.iter().map(|diagnostic| &*diagnostic.message);
            format!("scenario: {}", messages.collect::<Vec<_>>().join("; "))
        })?;
        let faults = header.faults.iter().map(|fault| {
            parse_fault(fault).map_err(|diagnostic| format!("plan.faults: {diagnostic}"))
        });
        Ok(Plan {
            scenario,
            seed: header.seed,
            faults: faults.collect::<Result<_, _>>()?,
            knobs: header.knobs.clone(),
        })
    }
}
