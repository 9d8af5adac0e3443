//! The sweep plan: scenarios, seeds, and their division into chunks.
//!
//! Every shard and the merge step read the same plan file, so they agree on what each chunk
//! contains. A plan's ID is a hash of its contents. Each record carries that ID, so results from
//! different plans can't be mixed.
//!
//! Chunks are numbered scenario by scenario, and the canary is last. With scenarios `a` and `b`,
//! seeds `0..10` and a chunk size of 5, chunks 0 and 1 run `a`, chunks 2 and 3 run `b`, and chunk 4
//! is the canary. They are executed in the order 4, 0, 2, 1, 3, so that a sweep that stops early
//! has covered every scenario.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_scenario::{Expect, Scenario};
use squall_system::Digest;
use squall_trace::BuildInfo;

pub use crate::record::VERSION;
use crate::record::{ChunkRecord, FindingVerdict, SeedFinding};
use crate::seeds::{Seeds, VerifyPolicy};

mod work;

pub use work::ChunkWork;

/// The maximum number of chunks in a plan, since each chunk is saved as a file.
pub const CHUNKS_MAX: u64 = 1_000_000;

/// Identifies the binary that runs a sweep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BinaryInfo {
    /// The command that starts the binary, for use in suggested command lines.
    pub command: String,
    /// The versions of Squall and the system under test.
    pub version: BuildInfo,
    /// The build ID: a hash of the executable.
    pub build: String,
}

/// A complete description of a sweep: the binary, the scenarios, the seeds and the chunk size.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SweepPlan {
    #[serde(rename = "type")]
    kind: String,
    v: String,
    /// The plan's ID: a hash of all other fields, as 16 hex digits.
    pub plan: String,
    /// The command that starts the binary, for use in suggested command lines.
    pub program: String,
    /// The version of Squall.
    pub squall: String,
    /// A hash of the executable. A different build may produce different runs, so it can't run this
    /// plan.
    pub build: String,
    /// The name of the system under test.
    pub system: String,
    /// The version of the system under test.
    pub system_version: String,
    /// The scenarios. Each one is run with every seed.
    pub scenarios: Vec<PlannedScenario>,
    /// The command-line overrides, which have already been applied to the scenarios.
    pub set: Vec<(String, String)>,
    /// The seeds to run for each scenario.
    pub seeds: Seeds,
    /// The number of seeds per chunk, at least 1. A scenario's last chunk may have fewer.
    pub chunk: u64,
    /// Selects the passing seeds that are rerun to check determinism.
    pub verify: VerifyPolicy,
    /// A scenario with a known bug. If the sweep doesn't detect it, its other passes are
    /// meaningless.
    pub canary: PlannedScenario,
    /// A fault to inject into the workers, for testing the sweep itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker_fault: Option<String>,
}

/// A scenario as stored in a sweep plan.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedScenario {
    /// The scenario's name.
    pub name: String,
    /// The name or path given on the command line, for use in reproduce commands.
    pub argument: String,
    /// The full scenario, as serialized by [`Scenario::to_document`].
    pub scenario: Value,
    /// A textual form of the system's configuration for this scenario. It can depend on inputs
    /// outside the scenario, such as environment variables, so it is included in the plan's ID.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub options: String,
}

/// The error returned for an invalid sweep plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SweepPlanError(pub String);

impl fmt::Display for SweepPlanError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.0)
    }
}

impl PlannedScenario {
    /// Creates a plan entry from a scenario whose overrides have been applied. `argument` is its
    /// name or path on the command line.
    #[must_use]
    pub fn new(argument: &str, scenario: &Scenario) -> Self {
        PlannedScenario {
            name: scenario.name.clone(),
            argument: argument.to_owned(),
            scenario: scenario.to_document(),
            options: String::new(),
        }
    }

    /// Sets the textual form of the system's configuration.
    #[must_use]
    pub fn with_options(self, options: String) -> Self {
        PlannedScenario { options, ..self }
    }

    /// Parses the stored scenario.
    ///
    /// # Errors
    ///
    /// Fails if the scenario is invalid, for example because the plan was edited by hand.
    pub fn parse(&self) -> Result<Scenario, SweepPlanError> {
        let text = self.scenario.to_string();
        squall_scenario::parse_scenario(&self.name, &text, &[]).map_err(|problems| {
            let messages: Vec<&str> = problems.list.iter().map(|p| &*p.message).collect();
            SweepPlanError(format!("scenario {}: {}", self.name, messages.join("; ")))
        })
    }

    /// Returns the maximum number of seeds to try when this scenario is the canary.
    fn canary_seed_limit(&self) -> Result<u64, SweepPlanError> {
        match self.parse()?.expect {
            Expect::Fail { within, .. } => Ok(within),
            Expect::Pass => Ok(CANARY_SEEDS),
        }
    }
}

/// The expected verdict of each scenario in a plan.
#[derive(Clone, Debug)]
pub struct Expectations(BTreeMap<String, Expect>);

impl Expectations {
    /// Returns whether a finding is a failure that its scenario expects.
    #[must_use]
    pub fn is_expected(&self, finding: &SeedFinding) -> bool {
        self.0.get(&finding.scenario).is_some_and(|expect| finding.is_expected(expect))
    }

    /// Returns the failures in `record` that their scenario doesn't expect.
    pub fn unexpected<'a>(
        &'a self,
        record: &'a ChunkRecord,
    ) -> impl Iterator<Item = &'a SeedFinding> {
        let failed = record.findings.iter().filter(|found| found.verdict == FindingVerdict::Fail);
        failed.filter(|found| !self.is_expected(found))
    }
}

/// The seed limit for a canary that has no `[expect]` table.
const CANARY_SEEDS: u64 = 50;

impl SweepPlan {
    /// Returns the expected verdict of each scenario.
    ///
    /// # Panics
    ///
    /// Panics if one of the plan's scenarios is invalid.
    #[must_use]
    pub fn expectations(&self) -> Expectations {
        let read = |planned: &PlannedScenario| {
            let scenario = planned.parse().expect("the plan's scenarios were validated");
            (planned.name.clone(), scenario.expect)
        };
        Expectations(self.scenarios.iter().map(read).collect())
    }

    /// Creates a plan and computes its ID. If `chunk` is `None`, the chunk size is derived from the
    /// number of seeds.
    ///
    /// # Errors
    ///
    /// Fails if the seed range is reversed, a seed or scenario is listed twice, the chunk size is
    /// 0, there would be too many chunks, or the canary is invalid.
    pub fn new(
        program: &BinaryInfo,
        scenarios: Vec<PlannedScenario>,
        set: &[(String, String)],
        seeds: Seeds,
        chunk: Option<u64>,
        verify: VerifyPolicy,
        canary: PlannedScenario,
    ) -> Result<SweepPlan, SweepPlanError> {
        let chunk = chunk.unwrap_or_else(|| seeds.default_chunk_size());
        let mut plan = SweepPlan {
            kind: "plan".to_owned(),
            v: VERSION.to_owned(),
            plan: String::new(),
            program: program.command.clone(),
            squall: program.version.squall.clone(),
            build: program.build.clone(),
            system: program.version.system.clone(),
            system_version: program.version.system_version.clone(),
            scenarios,
            set: set.to_vec(),
            seeds,
            chunk,
            verify,
            canary,
            worker_fault: None,
        };
        plan.validate()?;
        plan.plan = plan.hash();
        Ok(plan)
    }

    /// Sets the fault to inject into the workers, and recomputes the plan's ID.
    #[must_use]
    pub fn with_worker_fault(mut self, worker_fault: Option<String>) -> Self {
        self.worker_fault = worker_fault;
        self.plan = self.hash();
        self
    }

    /// Replaces the build ID, and recomputes the plan's ID.
    #[must_use]
    pub fn with_build(mut self, build: &str) -> Self {
        build.clone_into(&mut self.build);
        self.plan = self.hash();
        self
    }

    /// Parses and validates a plan.
    ///
    /// # Errors
    ///
    /// Fails if the text isn't a valid plan of a supported version, or if its ID doesn't match its
    /// contents.
    pub fn from_json(text: &str) -> Result<SweepPlan, SweepPlanError> {
        let plan: SweepPlan = serde_json::from_str(text)
            .map_err(|error| SweepPlanError(format!("invalid sweep plan: {error}")))?;
        if plan.kind != "plan" || plan.v.split('.').next() != VERSION.split('.').next() {
            let (kind, v) = (&plan.kind, &plan.v);
            return Err(SweepPlanError(format!(
                "unsupported plan format: found type `{kind}`, version {v}; create a new plan \
                 with this build"
            )));
        }
        let found = plan.hash();
        if plan.plan != found {
            let name = &plan.plan;
            let message = format!(
                "the plan has been modified: its ID is {name}, but its contents hash to {found}"
            );
            return Err(SweepPlanError(message));
        }
        plan.validate()?;
        Ok(plan)
    }

    /// Serializes the plan as one newline-terminated line of JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string(self).expect("a plan is serializable");
        text.push('\n');
        text
    }

    fn hash(&self) -> String {
        let nameless = SweepPlan { plan: String::new(), ..self.clone() };
        format!("{:016x}", Digest::new().bytes(nameless.to_json().as_bytes()).finish())
    }

    fn validate(&self) -> Result<(), SweepPlanError> {
        let problem = |text: String| Err(SweepPlanError(text));
        if let Seeds::Range { first, end } = self.seeds
            && end < first
        {
            return problem(format!("invalid seed range {first}..{end}: it ends before it starts"));
        }
        if let Seeds::List(seeds) = &self.seeds {
            let mut sorted = seeds.clone();
            sorted.sort_unstable();
            if let Some(pair) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
                return problem(format!("seed {} is listed twice", pair[0]));
            }
        }
        if self.chunk == 0 {
            return problem("the chunk size must be at least 1".to_owned());
        }
        let chunks = self.chunks_per_scenario().checked_mul(self.scenarios.len() as u64);
        if chunks.is_none_or(|chunks| chunks > CHUNKS_MAX) {
            return problem(format!(
                "the plan would have more than {CHUNKS_MAX} chunks; increase --chunk"
            ));
        }
        let mut names: Vec<&str> = self.scenarios.iter().map(|planned| &*planned.name).collect();
        names.sort_unstable();
        if let Some(pair) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            return problem(format!("scenario `{}` is listed twice", pair[0]));
        }
        self.canary.canary_seed_limit().map(|_| ())
    }
}
