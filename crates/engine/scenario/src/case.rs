//! Case files: saved runs that are small enough to review and commit.
//!
//! A seed alone makes a poor regression test, because it produces a different run as soon as the
//! scenario changes. A case is therefore a scenario of its own, together with a seed. When a
//! failing run is saved, its random faults are replaced by an explicit list.
//!
//! ```toml
//! squall-case = "1.7"
//! title = "A partitioned follower serves a stale read"
//! expect = { verdict = "fail", signatures = ["linearizable/stale-read"] }
//! seed = 3
//! origin = { scenario = "partitions", set = ["cluster.nodes=3"] }
//! failure-rate = { of = "case", failed = 10, seeds = 23, actions = 1, events = 1500000 }
//! needs = { events = ["raft.apply", "raft.role"] }
//! recorded = { squall = "0.1.0", system = "raft-rs 0.7.0", hash = "d90420086854", events = 65957 }
//!
//! name = "stale-read"
//!
//! [[fault]]
//! crash = { at = "1s", for = "300ms", target = "leader" }
//! ```
//!
//! * A case accepts every scenario key.
//! * `[[fault]]` pins the plan, so exactly the listed faults are injected. `fault = []` describes a
//!   fault-free run.
//! * `[[op]]` pins the client operations, as it does in a scenario. In a case with a `recorded`
//!   key, they are optional by default, because the saved run may have failed before all of them
//!   started.
//! * `origin` and `theme` identify the sweep that found the failure.
//! * `failure-rate` says how many other seeds of the case's [guard](GuardKind) failed while the bug
//!   was present. It determines how many seeds verify the case, and [`needs`](crate::needs) which of
//!   them count.
//! * `[full-run]` and `[origin-copy]` are scenarios of their own, for the guards other than the case
//!   itself. They take the system, the injected bug and the expectation from the case.
//! * A case that must pass can also state the conditions that it guards: the coverage points in
//!   `[require]`, and the checks in `expect.checks`. If its run stops reaching them, passing no
//!   longer shows that the bug is absent.

use std::fmt::{self, Write as _};

use serde_json::{Map, Value};

use crate::expect::Expectation;
use crate::faults::ScriptedFault;
use crate::needs::Needs;
use crate::needs::derived::derive_needs;
use crate::scenario::{Limits, Scenario};
use crate::syntax::quantity::write_seed;

/// The version of the case format that is written. The parser accepts any version with the same
/// major number.
pub const CASE_VERSION: &str = "1.7";

/// A saved run: a scenario, a seed and the expected verdict.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Case {
    /// A one-sentence summary of the behavior that the case demonstrates.
    pub title: String,
    /// The checks that a passing run must test.
    pub required_checks: Vec<String>,
    /// The scenario to run, which also has the expected verdict.
    pub scenario: Scenario,
    /// The seed to run the scenario with.
    pub seed: u64,
    /// The scenario that the case came from.
    pub origin: Option<CaseOrigin>,
    /// The share of other seeds that had the case's failure, if it has been measured.
    pub failure_rate: Option<FailureRate>,
    /// The conditions under which a seed can show the bug.
    pub needs: Needs,
    /// The settings and faults of the run that the case was shrunk from.
    pub full_run: Option<Scenario>,
    /// The origin as it was when the case was saved, which later changes to that scenario leave intact.
    pub origin_copy: Option<Scenario>,
    /// Metadata about the run that the case was saved from.
    pub recorded: Option<CaseRecording>,
}

squall_system::named! {
    /// A scenario whose seeds can lead back to a case's bug, as `failure-rate.of` names it. The variants
    /// are in order of cost.
    pub enum GuardKind {
        /// The case itself.
        Case = "case",
        /// The run that the case was shrunk from.
        FullRun = "full-run",
        /// The scenario that found the bug.
        Origin = "origin",
    }
}

/// Formats the kind as a noun phrase, such as "the full run".
impl fmt::Display for GuardKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the {}", self.name().replace('-', " "))
    }
}

/// The result of running a case's guard with other seeds while the bug was present.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FailureRate {
    /// The guard that failed most often for its cost. Without one, as in format 1.2, only the case
    /// itself was measured.
    pub of: Option<GuardKind>,
    /// The number of seeds that had the case's failure. It is at most `seeds`.
    pub failed: u64,
    /// The number of seeds that were run.
    pub seeds: u64,
    /// The fewest faults and scripted operations that took place in a seed that failed. A run with
    /// fewer has not tested the case, so its pass is no evidence of a fix.
    pub actions: u64,
    /// The number of `seeds` that passed without the [coverage](crate::FeatureKind::Coverage) that the
    /// case needs. Such seeds don't count in a verification, so each of the others is worth more.
    pub uncovered: u64,
    /// The cost of all the `seeds` in events, if it is known.
    pub events: Option<u64>,
    /// Whether `failed` may include the failures of another bug, so that the rate may be far too high.
    pub is_mixed: bool,
}

impl FailureRate {
    /// Returns the guard whose seeds were measured.
    #[must_use]
    pub fn guard(&self) -> GuardKind {
        self.of.unwrap_or(GuardKind::Case)
    }
}

impl fmt::Display for FailureRate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} other seeds", self.failed, self.seeds)?;
        match self.guard() {
            GuardKind::Case => Ok(()),
            guard => write!(f, " of {guard}"),
        }
    }
}

/// The scenario that a case came from. Sweeping it shows whether the case's bug is fixed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CaseOrigin {
    /// The name or path of the scenario.
    pub scenario: String,
    /// The keys that were overridden, as by `--set`.
    pub overrides: Vec<(String, String)>,
}

impl CaseOrigin {
    /// The keys that an origin takes from its case.
    pub(crate) const INHERITED_KEYS: [&str; 3] = ["sut", "inject-bug", "theme"];

    /// Creates an origin, without the overrides of the system, the injected bug and the theme. The
    /// case itself has those keys.
    #[must_use]
    pub fn new(scenario: &str, overrides: &[(String, String)]) -> Self {
        let mut overrides = overrides.to_vec();
        overrides.retain(|(key, _)| !Self::INHERITED_KEYS.contains(&key.as_str()));
        CaseOrigin { scenario: scenario.to_owned(), overrides }
    }
}

/// Metadata about the run that a case was saved from.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct CaseRecording {
    /// The version of Squall that performed the run.
    pub squall: String,
    /// The name and version of the system under test, such as `raft-rs 0.7.0`.
    pub system: String,
    /// The trace hash, formatted as 12 hexadecimal digits.
    pub hash: String,
    /// The number of events in the trace.
    pub events: u64,
}

impl Case {
    /// Creates a case that reproduces a run. The scenario's random fault generators are replaced by
    /// `faults`, the concrete faults that were planned for that run. They get the IDs that its trace uses.
    #[must_use]
    pub fn from_run(
        title: String,
        expect: Expectation,
        scenario: &Scenario,
        (seed, faults): (u64, &[ScriptedFault]),
        recorded: CaseRecording,
    ) -> Case {
        // Shrinking can leave a fault that starts just as the fault phase ends. The parser rejects
        // such a fault unless it is optional.
        let readable = |fault: &ScriptedFault| {
            let optional = fault.optional || fault.at >= scenario.limits.duration;
            ScriptedFault { optional, ..fault.clone() }
        };

        let mut scenario = Scenario {
            description: title.clone(),
            draws: Vec::new(),
            sample_options: false,
            swarm: Vec::new(),
            faults: faults.iter().map(readable).collect(),
            required_coverage: Vec::new(),
            expect,
            ..scenario.clone()
        };

        scenario.workload.script.iter_mut().for_each(|op| op.optional = true);

        Case {
            title,
            required_checks: Vec::new(),
            needs: derive_needs(&scenario, None, None),
            scenario,
            seed,
            origin: None,
            failure_rate: None,
            full_run: None,
            origin_copy: None,
            recorded: Some(recorded),
        }
    }

    /// Shortens the message of a violation to a title of one line.
    #[must_use]
    pub fn title_from(message: &str) -> String {
        // A server's message often ends with its cause, after a long log line.
        const MAX_CHARS: usize = 320;

        let line = Vec::from_iter(message.split_whitespace()).join(" ");
        squall_trace::text::truncate(&line, MAX_CHARS)
    }

    /// Returns `true` if the case has a guard, or was saved to have one. A handwritten case has none,
    /// and neither has one in a format before 1.3.
    #[must_use]
    pub fn has_guard(&self) -> bool {
        self.full_run.is_some() || self.failure_rate.as_ref().is_some_and(|rate| rate.of.is_some())
    }

    /// Serializes the case as TOML that [`crate::parse_case`] reads back unchanged.
    ///
    /// Options that have their default value are omitted.
    #[must_use]
    pub fn to_toml(&self) -> String {
        let mut document = self.scenario.to_json_document();
        if !self.required_checks.is_empty() {
            document["expect"]["checks"] = self.required_checks.clone().into();
        }

        // Lead with the keys that identify the case and its failure.
        let mut out = String::new();
        write_key(&mut out, "squall-case", &CASE_VERSION.into());
        write_key(&mut out, "title", &self.title.as_str().into());
        write_key(&mut out, "expect", &document["expect"]);
        write_key(&mut out, "seed", &write_seed(self.seed));

        // Add what is known about the original failure, which is used to verify a fix.
        if let Some(CaseOrigin { scenario, overrides }) = &self.origin {
            let mut origin = serde_json::json!({ "scenario": scenario });
            if !overrides.is_empty() {
                origin["set"] =
                    overrides.iter().map(|(key, value)| format!("{key}={value}")).collect();
            }
            write_key(&mut out, "origin", &origin);
        }
        if let Some(rate) = &self.failure_rate {
            write_key(&mut out, "failure-rate", &rate_document(rate));
        }
        write_key(&mut out, "needs", &self.needs.document());
        if let Some(recorded) = &self.recorded {
            write_key(&mut out, "recorded", &serde_json::json!(recorded));
        }

        // The rest of the file is an ordinary scenario.
        out.push('\n');
        write_key(&mut out, "name", &self.scenario.name.as_str().into());
        if self.scenario.description != self.title {
            write_key(&mut out, "about", &self.scenario.description.as_str().into());
        }

        if self.recorded.is_some() {
            // The operations of a recorded case are implicitly optional.
            let entries = document["op"].as_array_mut().into_iter().flatten();
            entries.filter_map(Value::as_object_mut).for_each(|op| drop(op.remove("optional")));
        }
        write_scenario(&mut out, "", &self.scenario, &document);

        // The guards come last, because they are long, and not meant to be read.
        for (key, guard) in [("full-run", &self.full_run), ("origin-copy", &self.origin_copy)] {
            if let Some(guard) = guard {
                write_guard(&mut out, key, guard);
            }
        }
        out
    }
}

/// Writes `guard` as the table `key`, without the keys that it takes from its case.
fn write_guard(out: &mut String, key: &str, guard: &Scenario) {
    out.push_str("\n# Squall runs seeds of this scenario to see whether the bug is back.\n");
    writeln!(out, "[{key}]").expect("writing to a String cannot fail");
    write_key(out, "name", &guard.name.as_str().into());

    let guard = Scenario {
        sut: None,
        injected_bug: None,
        expect: Expectation::default(),
        required_coverage: Vec::new(),
        ..guard.clone()
    };
    let document = guard.to_json_document();
    if guard.recovery.max.is_some() {
        write_key(out, "expect", &document["expect"]);
    }
    write_scenario(out, &format!("{key}."), &guard, &document);
}

/// Writes the values and tables in the `document` of a scenario that differ from their defaults. The
/// name of each table starts with `prefix`.
fn write_scenario(out: &mut String, prefix: &str, scenario: &Scenario, document: &Value) {
    const HEAD: [&str; 3] = ["name", "about", "expect"];
    const TABLE_ARRAYS: [&str; 6] = ["op", "draw", "swarm", "fault", "assert", "failure"];

    // The defaults of these limits depend on the length of the fault phase.
    let mut defaults = Scenario::default();
    defaults.limits.events_max = Limits::default_events_max(scenario.limits.duration);
    defaults.limits.steps_max = Limits::default_steps_max(scenario.limits.duration);

    let defaults = defaults.to_json_document();
    let fields = document.as_object().expect("a scenario serializes to a table");
    let changed = fields.iter().filter(|(key, value)| {
        let is_separate = HEAD.contains(&key.as_str()) || TABLE_ARRAYS.contains(&key.as_str());
        !is_separate && defaults.get(key) != Some(value)
    });

    // TOML requires top-level values to precede the first table.
    for (key, value) in changed.clone() {
        if !value.is_object() {
            write_key(out, key, value);
        }
    }
    if scenario.swarm.is_empty() && scenario.faults.is_empty() {
        out.push_str("fault = []\n");
    }

    for (key, value) in changed {
        if let Value::Object(fields) = value {
            write_table(out, &format!("{prefix}{key}"), fields, &defaults[key]);
        }
    }
    for key in TABLE_ARRAYS {
        if let Some(entries) = document.get(key) {
            write_table_array(out, &format!("{prefix}{key}"), entries);
        }
    }
}

fn rate_document(rate: &FailureRate) -> Value {
    let FailureRate { of, failed, seeds, actions, uncovered, events, is_mixed } = *rate;
    let mut document = serde_json::json!({ "failed": failed, "seeds": seeds });
    if let Some(guard) = of {
        document["of"] = guard.name().into();
    }
    let counts = [("actions", actions), ("uncovered", uncovered), ("events", events.unwrap_or(0))];
    for (key, count) in counts.into_iter().filter(|(_, count)| *count > 0) {
        document[key] = count.into();
    }
    if is_mixed {
        document["mixed"] = true.into();
    }
    document
}

/// Writes a TOML table, omitting the keys that have their default value.
fn write_table(out: &mut String, name: &str, fields: &Map<String, Value>, defaults: &Value) {
    write!(out, "\n[{name}]\n").expect("writing to a String cannot fail");
    for (key, value) in fields.iter().filter(|(key, value)| defaults.get(key) != Some(value)) {
        write_key(out, key, value);
    }
}

/// Writes a TOML array of tables, with each entry's `id` first.
fn write_table_array(out: &mut String, name: &str, list: &Value) {
    for entry in list.as_array().expect("the value is an array") {
        write!(out, "\n[[{name}]]\n").expect("writing to a String cannot fail");
        let fields = entry.as_object().expect("each entry is a table");
        let (first, rest): (Vec<_>, Vec<_>) = fields.iter().partition(|(key, _)| *key == "id");
        for (key, value) in first.into_iter().chain(rest) {
            write_key(out, key, value);
        }
    }
}

fn write_key(out: &mut String, key: &str, value: &Value) {
    let value = toml::Value::try_from(value).expect("scenario documents contain no nulls");

    // A key of a `[[draw]]` entry is a path, which would otherwise be read as nested tables.
    let key = if key.contains('.') { format!("\"{key}\"") } else { key.to_owned() };
    writeln!(out, "{key} = {value}").expect("writing to a String cannot fail");
}
