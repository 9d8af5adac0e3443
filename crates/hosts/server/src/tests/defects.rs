//! Directed runs of each defect of the `replicated-fixture` example.

use std::collections::BTreeMap;

use serde::Deserialize;

use super::{example_path, load, run, trial_error};

const SOURCE: &str = include_str!("../../examples/replicated-fixture/main.rs");
const DESCRIPTION: &str = include_str!("../../examples/replicated-fixture/fixture.toml");
const PROXY: &str = include_str!("../../examples/replicated-fixture/proxy.toml");
const TABLE: &str = include_str!("../../examples/replicated-fixture/defects.toml");

/// The settings that keep a directed run short, unless its scenario overrides them.
const DEFAULTS: [(&str, &str); 5] = [
    ("limits.recovery-deadline", "3s"),
    ("workload.sessions", "false"),
    ("workload.attempt-timeout", "1500ms"),
    ("workload.op-timeout", "1500ms"),
    ("workload.pace", "{ closed = { think = '50ms' } }"),
];

#[derive(Deserialize)]
struct Table {
    defects: BTreeMap<String, Defect>,
    scenarios: BTreeMap<String, toml::Table>,
}

#[derive(Deserialize)]
struct Defect {
    #[serde(default)]
    scenario: String,
    #[serde(flatten)]
    result: Expected,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Expected {
    Finds(Vec<String>),
    Rejected(String),
    Passes(serde::de::IgnoredAny),
}

pub(super) fn description(defect: &str) -> String {
    let proxy = if defect.starts_with("proxy-") { PROXY } else { "" };
    format!("env.DEFECTS = '{defect}'\n{DESCRIPTION}{proxy}")
        .replace("./replicated-fixture", &example_path("replicated-fixture"))
}

/// Describes a single node with a defect, whose trial is much shorter than that of a cluster.
pub(super) fn single_node_with(defect: &str) -> String {
    format!("single-node = true\n{}", description(defect))
}

/// Runs a scenario of the table with a defect, and returns the signature or the verdict.
fn directed_run(defect: &str, scenario: &toml::Table) -> String {
    let mut lists = String::new();
    let mut settings =
        BTreeMap::from(DEFAULTS.map(|(key, value)| (key.to_owned(), value.to_owned())));
    for (name, value) in scenario {
        match value.as_table() {
            Some(table) => settings.extend(
                table.iter().map(|(key, value)| (format!("{name}.{key}"), value.to_string())),
            ),
            None => lists += &format!("{name} = {value}\n"),
        }
    }

    let settings = Vec::from_iter(settings.iter().map(|(key, value)| (&**key, &**value)));
    run(&load(&description(defect)).unwrap(), 1, &lists, &settings).signature()
}

#[test]
fn every_defect_has_its_expected_result() {
    let table: Table = toml::from_str(TABLE).unwrap();
    let mut wrong = Vec::new();
    for (name, Defect { scenario, result }) in &table.defects {
        let found = match result {
            Expected::Rejected(_) => trial_error(&single_node_with(name)),
            _ => directed_run(name, &table.scenarios[scenario]),
        };
        let is_expected = match result {
            Expected::Finds(prefixes) => found.starts_with(&prefixes[0]),
            Expected::Rejected(error) => found.contains(error),
            Expected::Passes(_) => found == "Pass",
        };
        if !is_expected {
            wrong.push(format!("{name}: expected {result:?}, found {found}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn every_scenario_passes_without_a_defect() {
    let table: Table = toml::from_str(TABLE).unwrap();
    for (name, scenario) in &table.scenarios {
        let control = if name.contains("proxy") { "proxy-correct" } else { "correct" };
        if table.defects[control].scenario != *name {
            assert_eq!(directed_run(control, scenario), "Pass", "{name}");
        }
    }
}

#[test]
fn table_lists_exactly_the_defects_of_the_source() {
    let table: Table = toml::from_str(TABLE).unwrap();
    let guarded = SOURCE.split("has(\"").skip(1).filter_map(|rest| rest.split('"').next());
    let mut names = Vec::from_iter(guarded.chain(["correct", "proxy-correct"]));
    names.sort_unstable();
    names.dedup();
    assert_eq!(Vec::from_iter(table.defects.keys()), names);
}
