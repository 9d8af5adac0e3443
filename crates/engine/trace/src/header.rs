//! The header of a trace, which holds everything needed to replay the run.
//!
//! Many JSON tools read every number as a double, and so round the integers above 2^53. A run can't be
//! repeated from rounded inputs, so the header has no such numbers. A large seed is a string, and any
//! other large integer is an object such as `{"u64": "9223372036854775807"}`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use squall_system::Digest;

use crate::hash::format_hash;
use crate::json::{ClientText, FLAT, Line, NodeText, read};

/// The trace format version that this build writes.
pub const TRACE_VERSION: &str = "10.0";

/// Returns whether this build reads traces of a format `version`. A higher minor version only adds
/// to the format, so the reader can keep what it doesn't know.
///
/// Version 9 only lacks the names of a workload and its clients, such as `w1`. Version 8 also
/// differs in the large integers of its header, which are plain numbers. Version 7 has
/// the same lines, but its events name a fault after its position in the plan. They are
/// shown as they were recorded, because that run's filters and assertions also used those names.
pub(crate) fn is_readable_version(version: &str) -> bool {
    matches!(version.split_once('.'), Some(("7" | "8" | "9" | "10", _)))
}

/// The largest integer that every JSON tool preserves.
const MAX_EXACT_INTEGER: u64 = (1 << 53) - 1;

/// The key of the object that stands for a larger integer.
const LARGE_INTEGER_KEY: &str = "u64";

/// Identifies the binary that wrote a trace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BuildInfo {
    /// The Squall version.
    pub squall: String,
    /// The name of the system under test, such as `raft-rs`.
    pub system: String,
    /// The version of the system under test.
    pub system_version: String,
    /// The Cargo profile, such as `release`.
    pub profile: String,
    /// The target triple, such as `x86_64-unknown-linux-gnu`.
    pub target: String,
    /// The Rust compiler version.
    pub rustc: String,
    /// A prefix of the git hash of `Cargo.lock`, which identifies the dependency versions.
    pub lock: String,
}

/// The first line of a trace, which records all inputs of the run and the build that produced it.
///
/// The scenario and the faults are stored as JSON values, which `squall_scenario` interprets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceHeader {
    /// The name of the scenario.
    pub name: String,
    /// The scenario, with the overrides applied.
    pub scenario: Value,
    /// The name of the bug that was injected into the nodes, if any.
    pub injected_bug: Option<String>,
    /// The number of nodes, including those that may join later. They are numbered from `n1`.
    pub nodes: u64,
    /// The number of built-in clients. They are numbered from `c1`.
    pub clients: u64,
    /// The seed from which all random choices are derived.
    pub seed: u64,
    /// All planned faults, both scripted and random.
    pub faults: Vec<Value>,
    /// The names and values of the parameters (knobs) that were chosen at random for this seed,
    /// such as fault rates. They are informational only.
    pub knobs: Vec<(String, u64)>,
    /// The scenario keys that were overridden on the command line, with their values. Informational
    /// only.
    pub overrides: Vec<(String, String)>,
    /// The build that wrote the trace.
    pub build: BuildInfo,
    /// The results of a server's trial, which `squall_server` interprets.
    pub trial: Option<Value>,
    /// The value of each of a server's settings, for which the scenario only has a position.
    /// Informational only.
    pub settings: BTreeMap<String, String>,
    /// The input hash in the file, if it doesn't match the inputs. See [`Self::verify`].
    pub stale_run_id: Option<String>,
}

/// The first line of a trace.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "header")]
pub(crate) struct HeaderWire {
    /// Identifies the file as a Squall trace.
    #[schemars(extend("const" = "trace"))]
    squall: String,
    /// The format version.
    v: String,
    /// The input hash, which is a hash of the run's inputs.
    run: String,
    #[serde(flatten)]
    inputs: Inputs,
    /// The build that wrote the trace, and the system under test.
    build: BuildInfo,
    /// The nodes and clients in the run.
    cluster: Cluster,
    /// The results of a server's trial, with which a replay needs no new one.
    #[serde(skip_serializing_if = "Option::is_none")]
    trial: Option<Value>,
    /// The value of each of a server's settings in this run.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    settings: BTreeMap<String, String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Inputs {
    /// The name of the scenario.
    name: String,
    /// The scenario, with any command-line overrides applied.
    scenario: Value,
    /// The seed from which all random choices are derived. From 2^53 on, it is a string.
    #[schemars(extend("type" = ["integer", "string"]))]
    seed: Value,
    /// The fault schedule and the randomly chosen parameters of this run.
    plan: Plan,
    /// The scenario keys that were overridden on the command line, as [key, value] pairs.
    overrides: Vec<(String, String)>,
    /// The name of the bug that was injected into the nodes.
    #[serde(rename = "inject-bug", skip_serializing_if = "Option::is_none")]
    injected_bug: Option<String>,
}

impl Inputs {
    /// Returns the values that may contain large integers, apart from the seed.
    fn values_mut(&mut self) -> impl Iterator<Item = &mut Value> {
        let Plan { faults, knobs } = &mut self.plan;
        faults.iter_mut().chain(knobs.values_mut()).chain([&mut self.scenario])
    }
}

/// Replaces each large integer in `value` with an object that has its digits.
fn wrap_large_integers(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(wrap_large_integers),
        Value::Object(fields) => fields.values_mut().for_each(wrap_large_integers),
        Value::Number(number) if number.as_u64() > Some(MAX_EXACT_INTEGER) => {
            *value = json!({ LARGE_INTEGER_KEY: number.to_string() });
        }
        _ => {}
    }
}

/// Reverses [`wrap_large_integers`].
fn unwrap_large_integers(value: &mut Value) {
    let digits = value.get(LARGE_INTEGER_KEY).and_then(Value::as_str);
    let number = digits.and_then(|digits| digits.parse::<u64>().ok());
    match (number, &mut *value) {
        (Some(number), _) if number > MAX_EXACT_INTEGER => *value = number.into(),
        (_, Value::Array(items)) => items.iter_mut().for_each(unwrap_large_integers),
        (_, Value::Object(fields)) => fields.values_mut().for_each(unwrap_large_integers),
        _ => {}
    }
}

/// Reads an integer, which may be a string. In a trace before version 9, a JSON tool may have turned it
/// into a float, such as `1.8446744073709552e+19`.
fn read_integer(name: &str, value: &Value) -> Result<u64, String> {
    let number = match value {
        Value::String(digits) => digits.parse().ok(),
        _ => value.as_u64().or(value.as_f64().map(|rounded| rounded as u64)),
    };
    number.ok_or_else(|| format!("field `{}`: expected a whole number", name.escape_debug()))
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Plan {
    /// All planned faults, both scripted and random.
    faults: Vec<Value>,
    /// The parameters, such as fault rates, that were chosen at random for this seed.
    knobs: BTreeMap<String, Value>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
struct Cluster {
    /// All nodes, including those that may join later.
    nodes: Vec<NodeText>,
    /// The built-in clients. The scenario's `workload.external-clients` counts a workload's clients.
    clients: Vec<ClientText>,
}

impl TraceHeader {
    /// Returns the input hash, a hash of the run's inputs written as 12 hex digits. It doesn't
    /// depend on the build.
    #[must_use]
    pub fn run_id(&self) -> String {
        let inputs = serde_json::to_vec(&self.inputs()).expect("the inputs are plain data");
        format_hash(Digest::new().add_bytes(&inputs).finish())
    }

    /// Appends the header to `out` as JSON, without a trailing newline.
    pub fn write_json(&self, out: &mut String) {
        let mut inputs = self.inputs();
        let mut trial = self.trial.clone();
        inputs.values_mut().chain(&mut trial).for_each(wrap_large_integers);
        if self.seed > MAX_EXACT_INTEGER {
            inputs.seed = self.seed.to_string().into();
        }

        let nodes = (1..=self.nodes).map(NodeText).collect();
        let wire = HeaderWire {
            squall: "trace".to_owned(),
            v: TRACE_VERSION.to_owned(),
            run: self.run_id(),
            inputs,
            build: self.build.clone(),
            trial,
            settings: self.settings.clone(),
            cluster: Cluster { nodes, clients: (1..=self.clients).map(ClientText).collect() },
        };
        Line::write(out, |line| line.field(FLAT, &wire));
    }

    fn inputs(&self) -> Inputs {
        let TraceHeader { name, scenario, seed, faults, knobs, overrides, injected_bug, .. } =
            self.clone();
        let knobs = knobs.into_iter().map(|(name, value)| (name, value.into())).collect();
        let plan = Plan { faults, knobs };
        Inputs { name, scenario, seed: seed.into(), plan, overrides, injected_bug }
    }

    /// Checks that the inputs are still those of the recorded run, before they are used to repeat it.
    ///
    /// # Errors
    ///
    /// Returns a message if the header was changed after it had been written.
    pub fn verify(&self) -> Result<(), String> {
        let Some(recorded) = &self.stale_run_id else { return Ok(()) };
        Err(format!(
            "the header no longer has the inputs of its run: its input hash is {}, but its \
             contents hash to {}. Use the original trace",
            recorded.escape_debug(),
            self.run_id()
        ))
    }

    /// Parses a header.
    pub(crate) fn parse(line: &Value) -> Result<TraceHeader, String> {
        let HeaderWire { run, mut inputs, build, cluster, mut trial, settings, .. } =
            read(FLAT, line)?;
        inputs.values_mut().chain(&mut trial).for_each(unwrap_large_integers);

        let Inputs { name, scenario, seed, plan, overrides, injected_bug } = inputs;
        let mut knobs = Vec::new();
        for (name, value) in plan.knobs {
            let value = read_integer(&name, &value)?;
            knobs.push((name, value));
        }

        let mut header = TraceHeader {
            name,
            scenario,
            injected_bug,
            nodes: cluster.nodes.len() as u64,
            clients: cluster.clients.len() as u64,
            seed: read_integer("seed", &seed)?,
            faults: plan.faults,
            knobs,
            overrides,
            build,
            trial,
            settings,
            stale_run_id: None,
        };

        if header.run_id() != run {
            header.stale_run_id = Some(run);
        }
        Ok(header)
    }
}

/// An input from the host that differs between a server's recorded run and a new one.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct ChangedInput {
    /// The path of a file on this host, or a name such as "the processor".
    pub name: String,
    /// The state in the recorded run, such as "missing".
    pub recorded: String,
    /// The state in the new run.
    pub now: String,
    /// Whether such a difference is common, and rarely affects a run.
    #[serde(skip)]
    pub is_minor: bool,
}
