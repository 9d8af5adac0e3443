//! The sweep manifest: scenarios, seeds, and their division into chunks.
//!
//! Every shard and the merge step read the same manifest file, so they agree on what each chunk
//! contains. A manifest's ID is a hash of its contents. Each record carries that ID, so results from
//! different manifests can't be mixed.
//!
//! Chunks are numbered scenario by scenario. With scenarios `a` and `b`, seeds `0..10` and a chunk
//! size of 5, chunks 0 and 1 run `a`, and chunks 2 and 3 run `b`. They are executed in the order 0,
//! 2, 1, 3, so that a sweep that stops early has covered every scenario.
//!
//! A server's basic tests come before the other scenarios. Each is a chunk with a single run, so it
//! is saved, resumed and assigned to a shard like any other.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::OnceLock;

use clap::ValueEnum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use squall_scenario::Scenario;
use squall_system::Digest;
use squall_trace::BuildInfo;

use crate::record::ChunkRecord;

use crate::run_record::{RESULT_FORMAT_VERSION, json};

/// The maximum number of chunks (batches of seeds) in a manifest. The number is limited because each
/// chunk's results are saved in a separate file.
pub const MAX_CHUNKS: u64 = 1_000_000;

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
pub struct SweepManifest {
    #[serde(rename = "type")]
    kind: String,
    v: String,
    /// The manifest's ID: a hash of all other fields, as 16 hex digits.
    pub id: String,
    /// The command that starts the binary, for use in suggested command lines.
    pub program: String,
    /// The version of Squall.
    pub squall: String,
    /// A hash of the executable. A different build may produce different runs, so it can't run this
    /// manifest.
    pub build: String,
    /// The name of the system under test.
    pub system: String,
    /// The version of the system under test.
    pub system_version: String,
    /// The scenarios: first any basic tests, and then those that are run with every seed.
    pub scenarios: Vec<ManifestScenario>,
    /// The command-line overrides, which have already been applied to the scenarios.
    pub set: Vec<(String, String)>,
    /// The seeds to run for each scenario.
    pub seeds: Seeds,
    /// The number of seeds per chunk, at least 1. A scenario's last chunk may have fewer.
    pub chunk: u64,
    /// Selects the seeds that are rerun to check determinism.
    pub verify: VerifyPolicy,
    /// The path of the list of known failures, whose entries have been added to the scenarios.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub known_failures: Option<String>,
    /// A fault to inject into the workers, for testing the sweep itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub worker_fault: Option<String>,
}

/// A scenario as stored in a sweep manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestScenario {
    /// The scenario's name.
    pub name: String,
    /// The scenario's name or path as given on the command line. Used in the commands that
    /// reproduce failures.
    pub argument: String,
    /// The full scenario, as serialized by [`Scenario::to_json_document`].
    pub scenario: Value,
    /// A textual form of the system's configuration for this scenario. It can depend on inputs
    /// outside the scenario, such as environment variables, so it is included in the manifest's ID.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub options: String,
    /// The files of a system under test that is a separate program, each with a hash of its
    /// contents. `None` if the system is part of the executable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<BTreeMap<String, String>>,
    /// Whether this is a basic test of a server, which runs once, whatever the manifest's seeds are.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub basic: bool,
    /// The remarks of a server's trial, for example on system calls that Squall doesn't simulate.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub trial_notes: BTreeSet<String>,
    /// A sentence about everything that a server's description leaves unchecked. Only the manifests of
    /// version 0.1 have one, because the runs now report that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relaxed: Option<String>,
    /// The package, the name and the ID of each function whose coverage is measured.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub functions: Vec<(String, String, u64)>,
    /// The parsed form of `scenario`, from the manifest's validation. Parsing `swarm` costs as much as
    /// a seed, and a sweep needs its scenarios many times.
    #[serde(skip)]
    parsed: OnceLock<Scenario>,
}

/// The error returned for an invalid sweep manifest.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SweepManifestError(pub String);

impl ManifestScenario {
    /// Creates the stored form of a scenario whose overrides have been applied. `argument` is the
    /// scenario's name or path on the command line.
    #[must_use]
    pub fn new(argument: &str, scenario: &Scenario) -> Self {
        ManifestScenario {
            name: scenario.name.clone(),
            argument: argument.to_owned(),
            scenario: scenario.to_json_document(),
            ..ManifestScenario::default()
        }
    }

    /// Parses the stored scenario.
    ///
    /// # Errors
    ///
    /// Fails if the scenario is invalid, for example because the manifest was edited by hand.
    pub fn parse(&self) -> Result<Scenario, SweepManifestError> {
        if let Some(parsed) = self.parsed.get() {
            return Ok(parsed.clone());
        }

        let text = self.scenario.to_string();
        let parsed =
            squall_scenario::parse_scenario(&self.name, &text, &[]).map_err(|problems| {
                let messages: Vec<&str> = problems.list.iter().map(|p| &*p.message).collect();
                SweepManifestError(format!("scenario {}: {}", self.name, messages.join("; ")))
            })?;
        Ok(self.parsed.get_or_init(|| parsed).clone())
    }
}

/// The seed of every basic test. A server's trial uses it too.
pub const BASIC_SEED: u64 = 1;

impl SweepManifest {
    /// Creates a manifest and computes its ID. If `chunk` is `None`, the chunk size is derived from
    /// the number of seeds.
    ///
    /// # Errors
    ///
    /// Fails if the seed range is reversed, a seed or scenario is listed twice, the chunk size is
    /// 0, or there would be too many chunks.
    pub fn new(
        program: &BinaryInfo,
        scenarios: Vec<ManifestScenario>,
        set: &[(String, String)],
        seeds: Seeds,
        chunk: Option<u64>,
        verify: VerifyPolicy,
    ) -> Result<SweepManifest, SweepManifestError> {
        let is_slow = scenarios.iter().any(|scenario| scenario.program.is_some());
        let chunk = chunk.unwrap_or_else(|| seeds.default_chunk_size(is_slow));

        let mut manifest = SweepManifest {
            kind: "manifest".to_owned(),
            v: RESULT_FORMAT_VERSION.to_owned(),
            id: String::new(),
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
            known_failures: None,
            worker_fault: None,
        };

        manifest.validate()?;
        manifest.update_id();
        Ok(manifest)
    }

    /// Recomputes the manifest's ID. Call this after changing any other field, because
    /// [`from_json`](Self::from_json) rejects a manifest whose ID doesn't match its contents.
    pub fn update_id(&mut self) {
        self.id = self.hash();
    }

    /// Parses and validates a manifest.
    ///
    /// # Errors
    ///
    /// Fails if the text isn't a valid manifest of a supported version, or if its ID doesn't match its
    /// contents.
    pub fn from_json(text: &str) -> Result<SweepManifest, SweepManifestError> {
        let manifest: SweepManifest = serde_json::from_str(text)
            .map_err(|error| SweepManifestError(format!("invalid sweep manifest: {error}")))?;

        let SweepManifest { kind, v, .. } = &manifest;
        let is_same_major = v.split('.').next() == RESULT_FORMAT_VERSION.split('.').next();
        if kind != "manifest" || !is_same_major {
            return Err(SweepManifestError(format!(
                "unsupported manifest format: found type `{kind}`, version {v}; create a new manifest \
                 with this build"
            )));
        }

        let found = manifest.hash();
        if manifest.id != found {
            let name = &manifest.id;
            let message = format!(
                "the manifest has been modified: its ID is {name}, but its contents hash to {found}"
            );
            return Err(SweepManifestError(message));
        }

        manifest.validate()?;
        Ok(manifest)
    }

    /// Serializes the manifest as one newline-terminated line of JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        json(self)
    }

    fn hash(&self) -> String {
        let nameless = SweepManifest { id: String::new(), ..self.clone() };
        format!("{:016x}", Digest::new().add_bytes(nameless.to_json().as_bytes()).finish())
    }

    fn validate(&self) -> Result<(), SweepManifestError> {
        let problem = |text: String| Err(SweepManifestError(text));

        if let Seeds::Range { first, end } = self.seeds
            && end < first
        {
            return problem(format!("invalid seed range {first}..{end}: it ends before it starts"));
        }
        if let Seeds::List(seeds) = &self.seeds
            && let Some(seed) = smallest_duplicate(seeds.clone())
        {
            return problem(format!("seed {seed} is listed twice"));
        }

        if self.chunk == 0 {
            return problem("the chunk size must be at least 1".to_owned());
        }
        let chunks = self.chunks_per_scenario().checked_mul(self.seeded_scenarios());
        if chunks.is_none_or(|chunks| chunks > MAX_CHUNKS) {
            return problem(format!(
                "the manifest would have more than {MAX_CHUNKS} chunks; increase --chunk"
            ));
        }

        // Files are named after the scenarios, whose parser only accepts harmless names.
        for listed in &self.scenarios {
            let name = listed.parse()?.name;
            if name != listed.name {
                return problem(format!("scenario `{name}` is listed as `{}`", listed.name));
            }
        }

        let names: Vec<&str> = self.scenarios.iter().map(|listed| &*listed.name).collect();
        if let Some(name) = smallest_duplicate(names) {
            return problem(format!("scenario `{name}` is listed twice"));
        }

        Ok(())
    }

    /// Returns `true` if the manifest tests a separate program. Such a program can load files that the
    /// manifest's ID doesn't cover, so saved results may be stale.
    #[must_use]
    pub fn tests_external_program(&self) -> bool {
        self.scenarios.iter().any(|listed| listed.program.is_some())
    }

    /// Returns `true` if the manifest tests an unmodified server.
    pub(crate) fn tests_server(&self) -> bool {
        let mut systems = self.scenarios.iter().filter_map(|one| one.scenario["sut"].as_str());
        systems.any(|system| system.starts_with("server:"))
    }

    /// Returns the number of basic tests. They are the first scenarios, and the first chunks.
    #[must_use]
    pub fn basic_tests(&self) -> u64 {
        self.scenarios.iter().take_while(|listed| listed.basic).count() as u64
    }

    /// Returns the number of scenarios that are run with every seed.
    pub(crate) fn seeded_scenarios(&self) -> u64 {
        self.scenarios.len() as u64 - self.basic_tests()
    }

    /// Returns the number of chunks per scenario.
    fn chunks_per_scenario(&self) -> u64 {
        self.seeds.count().div_ceil(self.chunk)
    }

    /// Returns the number of chunks (batches of seeds).
    #[must_use]
    pub fn chunk_count(&self) -> u64 {
        self.basic_tests() + self.chunks_per_scenario() * self.seeded_scenarios()
    }

    /// Returns the total number of planned runs.
    #[must_use]
    pub fn run_count(&self) -> u64 {
        self.basic_tests() + self.seeds.count() * self.seeded_scenarios()
    }

    /// Returns the number of runs in `chunks`.
    #[must_use]
    pub fn run_count_of(&self, chunks: &[u64]) -> u64 {
        chunks.iter().filter_map(|chunk| self.chunk_spec(*chunk)).map(ChunkSpec::seed_count).sum()
    }

    /// Returns the scenario and seeds that a chunk runs, or `None` if the chunk number is out of
    /// range.
    #[must_use]
    pub fn chunk_spec(&self, chunk: u64) -> Option<ChunkSpec> {
        if chunk >= self.chunk_count() {
            return None;
        }
        let Some(chunk) = chunk.checked_sub(self.basic_tests()) else {
            return Some(ChunkSpec { scenario: chunk as usize, from: 0, to: 1 });
        };

        let block = chunk % self.chunks_per_scenario();
        let from = block * self.chunk;
        let to = self.seeds.count().min(from + self.chunk);
        let scenario = usize::try_from(self.basic_tests() + chunk / self.chunks_per_scenario())
            .expect("the scenario index fits in usize");
        Some(ChunkSpec { scenario, from, to })
    }

    /// Returns the chunk that runs `seed` for `scenario`, or `None` if the manifest doesn't include
    /// that run.
    #[must_use]
    pub fn chunk_containing(&self, scenario: &str, seed: u64) -> Option<u64> {
        let scenario = self.scenarios.iter().position(|listed| listed.name == scenario)?;
        let Some(scenario) = (scenario as u64).checked_sub(self.basic_tests()) else {
            return (seed == BASIC_SEED).then_some(scenario as u64);
        };

        let index = match &self.seeds {
            Seeds::Range { first, end } if seed < *end => seed.checked_sub(*first)?,
            Seeds::Range { .. } => return None,
            Seeds::List(seeds) => seeds.iter().position(|listed| *listed == seed)? as u64,
        };
        Some(self.basic_tests() + scenario * self.chunks_per_scenario() + index / self.chunk)
    }

    /// Returns the seed at `index` in the manifest's list of seeds. A basic test has a fixed seed.
    ///
    /// # Panics
    ///
    /// Panics if the index is past the end of an explicit seed list.
    #[must_use]
    pub fn seed_at(&self, work: ChunkSpec, index: u64) -> u64 {
        if self.scenarios[work.scenario].basic { BASIC_SEED } else { self.seeds.seed_at(index) }
    }

    /// Creates an empty record for the part of a chunk that starts at seed index `from`.
    ///
    /// # Panics
    ///
    /// Panics if the chunk number or seed index is out of range.
    #[must_use]
    pub fn empty_record(&self, chunk: u64, from: u64) -> ChunkRecord {
        let work = self.chunk_spec(chunk).expect("the chunk is in the manifest");
        let listed = &self.scenarios[work.scenario];
        ChunkRecord::new(&self.id, chunk, &listed.name, self.seed_at(work, from))
    }

    /// Returns whether a record covers only the first seeds of its chunk.
    #[must_use]
    pub fn is_partial(&self, record: &ChunkRecord) -> bool {
        let Some(work) = self.chunk_spec(record.footer.chunk) else { return false };
        record.footer.run < work.seed_count()
    }

    /// Returns all chunk numbers in execution order. Any basic tests come first. The remaining
    /// chunks alternate between scenarios, so that a sweep that stops early still covers every
    /// scenario.
    #[must_use]
    pub fn execution_order(&self) -> Vec<u64> {
        let blocks = self.chunks_per_scenario();
        let scenarios = self.seeded_scenarios();
        let basic = self.basic_tests();
        let rest = (0..blocks).flat_map(|block| (0..scenarios).map(move |s| s * blocks + block));
        (0..basic).chain(rest.map(|chunk| basic + chunk)).collect()
    }
}

/// Returns the smallest item that occurs more than once.
fn smallest_duplicate<T: Copy + Ord>(mut items: Vec<T>) -> Option<T> {
    items.sort_unstable();
    items.windows(2).find(|pair| pair[0] == pair[1]).map(|pair| pair[0])
}

/// The runs that make up one chunk, the unit of work in a sweep: a consecutive slice of the manifest's
/// seeds, for one scenario.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChunkSpec {
    /// The index of the scenario in the manifest.
    pub scenario: usize,
    /// The index of the first seed within the manifest's seeds.
    pub from: u64,
    /// The end of the range of seed indexes (exclusive).
    pub to: u64,
}

impl ChunkSpec {
    /// Returns the number of seeds in the chunk.
    #[must_use]
    pub fn seed_count(self) -> u64 {
        self.to - self.from
    }
}

/// The seeds that a sweep runs for each scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum Seeds {
    /// A half-open range of seeds.
    Range {
        /// The first seed.
        first: u64,
        /// The end of the range (exclusive).
        end: u64,
    },
    /// An explicit list of seeds, which are run in order.
    List(Vec<u64>),
}

impl fmt::Display for Seeds {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Seeds::Range { first, end } => write!(out, "{first}..{end}"),
            Seeds::List(seeds) => write!(out, "{} listed", seeds.len()),
        }
    }
}

/// Selects the seeds that are rerun in a fresh process to check determinism. New failures are
/// rerun under any policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub enum VerifyPolicy {
    /// Rerun one in every hundred seeds.
    Sample,
    /// Rerun every seed.
    All,
    /// Rerun only new failures.
    None,
}

impl Seeds {
    /// Returns the number of seeds.
    #[must_use]
    pub fn count(&self) -> u64 {
        match self {
            Seeds::Range { first, end } => end.saturating_sub(*first),
            Seeds::List(seeds) => seeds.len() as u64,
        }
    }

    /// Returns the seed at a zero-based index.
    ///
    /// # Panics
    ///
    /// Panics if the index is past the end of an explicit list.
    #[must_use]
    pub fn seed_at(&self, index: u64) -> u64 {
        match self {
            Seeds::Range { first, .. } => first + index,
            Seeds::List(seeds) => seeds[usize::try_from(index).expect("the index fits in usize")],
        }
    }

    /// Returns the default chunk size for these seeds.
    ///
    /// The size aims for about 200 chunks per scenario, to keep every core busy until the end, and
    /// is clamped to between 5 and 100 seeds. If runs are slow, as they are with a separate program,
    /// it is 1. It grows beyond these sizes only to stay within 10,000 chunks per scenario.
    fn default_chunk_size(&self, is_slow: bool) -> u64 {
        let count = self.count();
        let preferred = if is_slow { 1 } else { (count / 200).clamp(5, 100) };
        preferred.max(count.div_ceil(10_000))
    }
}

impl VerifyPolicy {
    /// Returns whether the seed at this index should be rerun.
    #[must_use]
    pub fn should_verify(self, index: u64) -> bool {
        match self {
            VerifyPolicy::Sample => index.is_multiple_of(100),
            VerifyPolicy::All => true,
            VerifyPolicy::None => false,
        }
    }
}
