//! The header of a trace, which holds everything needed to replay the run.

use serde_json::Value;
use squall_history::json::JsonFields;
use squall_system::Digest;

use crate::hash::format_hash;
use crate::json::{FieldSink as _, JsonObjectWriter};

/// The trace format version that this build writes. It is the only version that it reads.
pub const TRACE_VERSION: &str = "5.0";

/// Identifies the binary that wrote a trace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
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
    /// The number of clients. They are numbered from `c1`.
    pub clients: u64,
    /// The seed from which all random choices are derived.
    pub seed: u64,
    /// All planned faults, both scripted and random. The first one has the ID `f1`.
    pub faults: Vec<Value>,
    /// The names and values of the parameters (knobs) that were chosen at random for this seed,
    /// such as fault rates. They are informational only.
    pub knobs: Vec<(String, u64)>,
    /// The scenario keys that were overridden on the command line, with their values. Informational
    /// only.
    pub overrides: Vec<(String, String)>,
    /// The build that wrote the trace.
    pub build: BuildInfo,
}

impl TraceHeader {
    /// Returns the input hash, a hash of the run's inputs written as 12 hex digits. It doesn't
    /// depend on the build.
    #[must_use]
    pub fn run_id(&self) -> String {
        let mut text = String::new();
        let mut line = JsonObjectWriter::open(&mut text);
        self.write_inputs(&mut line);
        line.close();
        run_id_of(&text)
    }

    /// Appends the header to `out` as JSON, without a trailing newline.
    pub fn write_json(&self, out: &mut String) {
        let mut line = JsonObjectWriter::open(out);
        line.text("squall", "trace");
        line.text("v", TRACE_VERSION);
        line.text("run", &self.run_id());
        self.write_inputs(&mut line);
        let mut system = JsonObjectWriter::open(line.write_key("system"));
        system.text("name", &self.build.system);
        system.text("version", &self.build.system_version);
        system.close();
        let mut build = JsonObjectWriter::open(line.write_key("build"));
        build.text("squall", &self.build.squall);
        build.text("profile", &self.build.profile);
        build.text("target", &self.build.target);
        build.text("rustc", &self.build.rustc);
        build.text("lock", &self.build.lock);
        build.close();
        self.write_cluster(&mut line);
        line.close();
    }

    fn write_inputs(&self, line: &mut JsonObjectWriter<'_>) {
        line.text("name", &self.name);
        line.write_key("scenario").push_str(&self.scenario.to_string());
        line.number("seed", self.seed);
        let mut plan = JsonObjectWriter::open(line.write_key("plan"));
        plan.list("faults", self.faults.iter(), |list, fault| list.value("", fault, []));
        if !self.knobs.is_empty() {
            let mut knobs = JsonObjectWriter::open(plan.write_key("knobs"));
            for (name, value) in &self.knobs {
                knobs.number(name, *value);
            }
            knobs.close();
        }
        plan.close();
        let overrides: Vec<Value> =
            self.overrides.iter().map(|(key, value)| Value::from(vec![&**key, &**value])).collect();
        line.write_key("overrides").push_str(&Value::Array(overrides).to_string());
        if let Some(injected_bug) = &self.injected_bug {
            line.text("inject-bug", injected_bug);
        }
    }

    /// Writes the names of all nodes and clients to the header, so that readers don't have to
    /// derive them from the scenario.
    fn write_cluster(&self, line: &mut JsonObjectWriter<'_>) {
        let names = |object: &mut JsonObjectWriter<'_>, key: &str, tag: char, count: u64| {
            let ids = (1..=count).map(|id| format!("\"{tag}{id}\"")).collect::<Vec<_>>();
            object.value(key, format_args!("[{}]", ids.join(",")), []);
        };
        line.object("cluster", |object| {
            names(object, "nodes", 'n', self.nodes);
            names(object, "clients", 'c', self.clients);
        });
    }

    /// Parses a header and verifies its input hash.
    pub(crate) fn parse(line: JsonFields<'_>) -> Result<TraceHeader, String> {
        let object = |key: &str| {
            let value = line.require(key)?;
            value.as_object().map(JsonFields).ok_or(format!("field `{key}` should be an object"))
        };
        let (plan, system, build) = (object("plan")?, object("system")?, object("build")?);
        let cluster = object("cluster")?;
        let pair = |value: &Value| {
            let [key, value] = value.as_array()?.as_slice() else { return None };
            Some((key.as_str()?.to_string(), value.as_str()?.to_string()))
        };
        verify_run_id(line)?;
        let overrides = line.list("overrides")?.iter().map(|value| {
            pair(value).ok_or_else(|| {
                "field `overrides` should be a list of [key, value] pairs".to_string()
            })
        });
        Ok(TraceHeader {
            name: line.string("name")?.into(),
            scenario: line.require("scenario")?.clone(),
            injected_bug: line
                .get("inject-bug")
                .map(|_| line.string("inject-bug").map(Into::into))
                .transpose()?,
            nodes: cluster.list("nodes")?.len() as u64,
            clients: cluster.list("clients")?.len() as u64,
            seed: line.number("seed")?,
            faults: plan.list("faults")?.to_vec(),
            knobs: parse_knobs(plan)?,
            overrides: overrides.collect::<Result<_, _>>()?,
            build: BuildInfo {
                squall: build.string("squall")?.into(),
                system: system.string("name")?.into(),
                system_version: system.string("version")?.into(),
                profile: build.string("profile")?.into(),
                target: build.string("target")?.into(),
                rustc: build.string("rustc")?.into(),
                lock: build.string("lock")?.into(),
            },
        })
    }
}

fn parse_knobs(plan: JsonFields<'_>) -> Result<Vec<(String, u64)>, String> {
    let Some(value) = plan.get("knobs") else { return Ok(Vec::new()) };
    let fields = value.as_object().ok_or("field `plan.knobs` should be an object")?;
    let knob = |(name, value): (&String, &Value)| {
        let value = value.as_u64().ok_or(format!("knob `{name}` should be a number"))?;
        Ok((name.clone(), value))
    };
    fields.iter().map(knob).collect()
}

fn run_id_of(inputs: &str) -> String {
    format_hash(Digest::new().add_bytes(inputs.as_bytes()).finish())
}

/// Checks that the input hash matches the inputs in the header.
fn verify_run_id(line: JsonFields<'_>) -> Result<(), String> {
    let mut text = String::new();
    let mut inputs = JsonObjectWriter::open(&mut text);
    for key in ["name", "scenario", "seed", "plan", "overrides", "inject-bug"] {
        if let Some(value) = line.get(key) {
            inputs.write_key(key).push_str(&value.to_string());
        }
    }
    inputs.close();
    let (expected, found) = (line.string("run")?, run_id_of(&text));
    if expected == found {
        return Ok(());
    }
    Err(format!(
        "the header is corrupt: its input hash is {expected}, but its contents hash to {found}"
    ))
}
