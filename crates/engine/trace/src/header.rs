//! What does a replay of a trace need? The first line: scenario, seed, faults, build.

use serde_json::Value;
use squall_history::json::{Fields, Object, Sink as _};
use squall_system::Digest;

use crate::hash::hash_text;

/// The version of the format that is written. Readers take every version with the same major.
pub const TRACE_VERSION: &str = "2.0";

/// The program that wrote the trace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Build {
    /// The version of this program.
    pub squall: String,
    /// The name of the system under test (`raft-rs`).
    pub system: String,
    /// Its version.
    pub system_version: String,
    /// How it was compiled: `release`, `debug`, `checked`.
    pub profile: String,
    /// The machine that it was compiled for, such as `x86_64-unknown-linux-gnu`. This and what follows
    /// is empty in traces of older versions.
    pub target: String,
    /// The version of the compiler.
    pub rustc: String,
    /// The libraries that it was compiled with: the beginning of the git hash of `Cargo.lock`.
    pub lock: String,
}

/// Everything that a run depends on, and the program that ran it. The scenario and its faults are
/// documents here: the `scenario` crate writes and reads them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Header {
    /// The name of the scenario.
    pub name: String,
    /// The scenario, with the overrides applied.
    pub scenario: Value,
    /// The mistake that is planted in the nodes, if there is one.
    pub flaw: Option<String>,
    /// How many nodes can take part, `n1` to this.
    pub nodes: u64,
    /// How many clients there are, `c1` to this.
    pub clients: u64,
    /// The seed.
    pub seed: u64,
    /// Every fault of the plan, scripted and drawn: `f1` is the first.
    pub faults: Vec<Value>,
    /// What the seed drew before the faults, for people.
    pub knobs: Vec<(String, u64)>,
    /// What the command line changed in the scenario, for people.
    pub overrides: Vec<(String, String)>,
    /// The program that wrote the trace.
    pub build: Build,
}

impl Header {
    /// The name of the run: a hash of what it depends on besides the build. 12 hex digits, of
    /// which people type as many as are needed.
    #[must_use]
    pub fn run(&self) -> String {
        let mut text = String::new();
        let mut line = Object::open(&mut text);
        self.write_inputs(&mut line);
        line.close();
        run_of(&text)
    }

    /// Writes the line, without a line feed.
    pub fn write(&self, out: &mut String) {
        let mut line = Object::open(out);
        line.text("squall", "trace");
        line.text("v", TRACE_VERSION);
        line.text("run", &self.run());
        self.write_inputs(&mut line);
        let mut system = Object::open(line.key("system"));
        system.text("name", &self.build.system);
        system.text("version", &self.build.system_version);
        system.close();
        let mut build = Object::open(line.key("build"));
        build.text("squall", &self.build.squall);
        build.text("profile", &self.build.profile);
        build.text("target", &self.build.target);
        build.text("rustc", &self.build.rustc);
        build.text("lock", &self.build.lock);
        build.close();
        self.write_cluster(&mut line);
        line.close();
    }

    fn write_inputs(&self, line: &mut Object<'_>) {
        line.text("name", &self.name);
        line.key("scenario").push_str(&self.scenario.to_string());
        line.number("seed", self.seed);
        let mut plan = Object::open(line.key("plan"));
        plan.list("faults", self.faults.iter(), |list, fault| list.value("", fault, []));
        if !self.knobs.is_empty() {
            let mut knobs = Object::open(plan.key("knobs"));
            for (name, value) in &self.knobs {
                knobs.number(name, *value);
            }
            knobs.close();
        }
        plan.close();
        let overrides: Vec<Value> =
            self.overrides.iter().map(|(key, value)| Value::from(vec![&**key, &**value])).collect();
        line.key("overrides").push_str(&Value::Array(overrides).to_string());
        if let Some(flaw) = &self.flaw {
            line.text("flaw", flaw);
        }
    }

    /// Writes the nodes and clients, for readers that do not know scenarios.
    fn write_cluster(&self, line: &mut Object<'_>) {
        let names = |object: &mut Object<'_>, key: &str, tag: char, count: u64| {
            let ids = (1..=count).map(|id| format!("\"{tag}{id}\"")).collect::<Vec<_>>();
            object.value(key, format_args!("[{}]", ids.join(",")), []);
        };
        line.object("cluster", |object| {
            names(object, "nodes", 'n', self.nodes);
            names(object, "clients", 'c', self.clients);
        });
    }

    /// Reads the line.
    pub(crate) fn parse(line: Fields<'_>) -> Result<Header, String> {
        let object = |key: &str| {
            let value = line.need(key)?;
            value.as_object().map(Fields).ok_or(format!("field `{key}` should be an object"))
        };
        let (plan, system, build) = (object("plan")?, object("system")?, object("build")?);
        let cluster = object("cluster")?;
        let later = |key: &str| match build.get(key) {
            None => Ok(String::new()),
            Some(_) => build.text(key).map(Into::into),
        };
        let pair = |value: &Value| {
            let [key, value] = value.as_array()?.as_slice() else { return None };
            Some((key.as_str()?.to_string(), value.as_str()?.to_string()))
        };
        intact(line)?;
        let overrides = line.list("overrides")?.iter().map(|value| {
            pair(value).ok_or_else(|| "field `overrides` should hold pairs".to_string())
        });
        Ok(Header {
            name: line.text("name")?.into(),
            scenario: line.need("scenario")?.clone(),
            flaw: line.get("flaw").map(|_| line.text("flaw").map(Into::into)).transpose()?,
            nodes: cluster.list("nodes")?.len() as u64,
            clients: cluster.list("clients")?.len() as u64,
            seed: line.number("seed")?,
            faults: plan.list("faults")?.to_vec(),
            knobs: knobs(plan)?,
            overrides: overrides.collect::<Result<_, _>>()?,
            build: Build {
                squall: build.text("squall")?.into(),
                system: system.text("name")?.into(),
                system_version: system.text("version")?.into(),
                profile: build.text("profile")?.into(),
                target: later("target")?,
                rustc: later("rustc")?,
                lock: later("lock")?,
            },
        })
    }
}

fn knobs(plan: Fields<'_>) -> Result<Vec<(String, u64)>, String> {
    let Some(value) = plan.get("knobs") else { return Ok(Vec::new()) };
    let fields = value.as_object().ok_or("field `plan.knobs` should be an object")?;
    let knob = |(name, value): (&String, &Value)| {
        let value = value.as_u64().ok_or(format!("knob `{name}` should be a number"))?;
        Ok((name.clone(), value))
    };
    fields.iter().map(knob).collect()
}

fn run_of(inputs: &str) -> String {
    hash_text(Digest::new().bytes(inputs.as_bytes()).finish())
}

/// Checks that the name of the run still fits its inputs. Compares texts and not scenarios, so that a
/// scenario may gain options with later versions.
fn intact(line: Fields<'_>) -> Result<(), String> {
    let mut text = String::new();
    let mut inputs = Object::open(&mut text);
    for key in ["name", "scenario", "seed", "plan", "overrides", "flaw"] {
        if let Some(value) = line.get(key) {
            inputs.key(key).push_str(&value.to_string());
        }
    }
    inputs.close();
    let (expected, found) = (line.text("run")?, run_of(&text));
    if expected == found {
        return Ok(());
    }
    Err(format!("the header is damaged: it names run {expected}, its content gives {found}"))
}
