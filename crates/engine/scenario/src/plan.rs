//! A plan: what is going to happen in a run, drawn from the seed before it starts.

use squall_system::Nanos;
use squall_trace::{Build, Header};

use crate::faults::{ScriptedFault, fault_document};
use crate::parse::{parse_fault, parse_scenario};
use crate::scenario::Scenario;

/// Everything that a run depends on besides the build.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The scenario, with what the seed has drawn of it settled.
    pub scenario: Scenario,
    /// The seed.
    pub seed: u64,
    /// Every fault, scripted and drawn, in the order of their times. `f1` is the first.
    pub faults: Vec<ScriptedFault>,
    /// What the seed drew before it drew the faults: for each kind of drawn fault whether it has
    /// it (1 or 0), and how strong. Chances are in parts per million, durations in nanoseconds. What
    /// it drew of the scenario is here in words, such as `cluster.nodes=3`, with a 1.
    pub knobs: Vec<(String, u64)>,
    /// Another seed from some moment on, as `squall explore` needs it; else `None`.
    pub reseed: Option<Reseed>,
}

/// From a moment on, random numbers come from another seed. So a run has branches, and the share of
/// them that fails shows whether the failure was decided by then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reseed {
    /// The virtual time.
    pub at: Nanos,
    /// The other seed.
    pub seed: u64,
    /// What draws from the other seed; everything if `None`.
    pub only: Option<RandomSource>,
}

/// What a run draws at random.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RandomSource {
    /// Delays, losses and order of messages.
    Links,
    /// Latencies of disks, and what a loss of power leaves.
    Disks,
    /// Election timeouts.
    Timers,
    /// Operations that are drawn, and when they begin.
    Clients,
    /// Which nodes faults strike.
    Nemesis,
}

impl RandomSource {
    /// All of it, with a word for each.
    pub const ALL: [(RandomSource, &'static str); 5] = [
        (RandomSource::Links, "links"),
        (RandomSource::Disks, "disks"),
        (RandomSource::Timers, "timers"),
        (RandomSource::Clients, "clients"),
        (RandomSource::Nemesis, "nemesis"),
    ];
}

impl Plan {
    /// The first line of the trace of this plan.
    #[must_use]
    pub fn header(&self, overrides: &[(String, String)], build: Build) -> Header {
        let cluster = &self.scenario.cluster;
        Header {
            name: self.scenario.name.clone(),
            scenario: self.scenario.to_document(),
            flaw: self.scenario.flaw.clone(),
            nodes: cluster.nodes + cluster.learners + cluster.spares,
            clients: cluster.clients,
            seed: self.seed,
            faults: self.faults.iter().map(fault_document).collect(),
            knobs: self.knobs.clone(),
            overrides: overrides.to_vec(),
            build,
        }
    }

    /// The plan that a trace was made from.
    ///
    /// # Errors
    ///
    /// A scenario or a fault that this build does not know: a description of the problem.
    pub fn recorded(header: &Header) -> Result<Plan, String> {
        let scenario = parse_scenario(&header.name, &header.scenario.to_string(), &[]);
        let scenario = scenario.map_err(|problems| {
            let messages = problems.list.iter().map(|problem| &*problem.message);
            format!("scenario: {}", messages.collect::<Vec<_>>().join("; "))
        })?;
        let faults = header
            .faults
            .iter()
            .map(|fault| parse_fault(fault).map_err(|problem| format!("plan.faults: {problem}")));
        Ok(Plan {
            scenario,
            seed: header.seed,
            faults: faults.collect::<Result<_, _>>()?,
            knobs: header.knobs.clone(),
            reseed: None,
        })
    }
}
