//! The four files that define the table, and the description and the scenario of each cell.
//!
//! The comment at the top of each file explains its keys.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use toml::{Value, toml};

/// The row without a bug.
pub(super) const CORRECT: &str = "none";

const DEFAULT_VICTIM: u32 = 3;
const DEFAULT_ONSET_MILLISECONDS: u32 = 3000;

/// An entry of `bugs.toml`.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Bug {
    #[serde(rename = "about")]
    _about: IgnoredAny,
    pub(super) finds: Vec<String>,
    restarts: bool,
    pub(super) situation: Option<String>,
}

/// An entry of `contexts.toml`.
#[derive(Clone, Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct Context {
    #[serde(rename = "about")]
    _about: IgnoredAny,
    description: toml::Table,
    scenario: toml::Table,
    without: Vec<String>,
    files: Vec<String>,
    pub(super) exempts: Vec<String>,
    pub(super) relaxes: Vec<String>,
    pub(super) known: bool,
    victim: Option<u32>,
    onset: Option<u32>,
    #[serde(rename = "writes-until")]
    writes_until: Option<u32>,
    impossible: Vec<String>,
}

impl Context {
    /// Changes this context as `other` says.
    fn combine(&mut self, other: &Context) {
        for key in &other.without {
            self.description.remove(key);
        }
        if !other.files.is_empty() {
            let text = String::from_iter(other.files.iter().map(|file| read_fixture(file)));
            let text = text.replace("./replicated-fixture", "{here}/server");
            merge(&mut self.description, &text.parse().unwrap());
            self.files.clone_from(&other.files);
        }
        merge(&mut self.description, &other.description);
        merge(&mut self.scenario, &other.scenario);

        self.exempts.extend_from_slice(&other.exempts);
        self.relaxes.extend_from_slice(&other.relaxes);
        self.known |= other.known;
        self.victim = other.victim.or(self.victim);
        self.onset = other.onset.max(self.onset);
        self.writes_until = other.writes_until.or(self.writes_until);
        self.impossible.extend_from_slice(&other.impossible);
    }

    fn is_directed(&self) -> bool {
        !self.files.is_empty()
    }

    fn victim(&self) -> u32 {
        self.victim.unwrap_or(DEFAULT_VICTIM)
    }

    fn onset(&self) -> u32 {
        self.onset.unwrap_or(DEFAULT_ONSET_MILLISECONDS)
    }

    /// Returns the client's operations, which write and read one key in turn.
    ///
    /// From the onset on, they go to the victim first. A bug in its responses thus fires and shows,
    /// whatever the seed. Each is optional, because the previous one may have got stuck.
    fn operations(&self) -> Vec<String> {
        let times = (700..self.onset() + 800).step_by(140);
        let mut operations = Vec::new();
        for (number, at) in times.enumerate() {
            let mut fields = format!("at = '{at}ms', client = 1, optional = true");
            if at > self.onset() {
                fields += &format!(", to = 'n{}'", self.victim());
            }

            if number % 2 == 0 && self.writes_until.is_none_or(|end| at <= end) {
                fields += &format!(", put = {{ key = 'x', value = '{number}' }}");
            } else {
                fields += ", get = { key = 'x' }";
            }
            operations.push(format!("{{ {fields} }}"));
        }
        operations
    }
}

/// Adds the keys of `changes` to `table`. Tables are merged, lists extended and other values replaced.
fn merge(table: &mut toml::Table, changes: &toml::Table) {
    for (key, change) in changes {
        match (table.get_mut(key), change) {
            (Some(Value::Table(inner)), Value::Table(change)) => merge(inner, change),
            (Some(Value::Array(items)), Value::Array(more)) => items.extend_from_slice(more),
            _ => drop(table.insert(key.clone(), change.clone())),
        }
    }
}

/// An entry of `excused.toml`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Excuse {
    pub(super) contexts: Vec<String>,
    pub(super) bugs: Vec<String>,
    pub(super) line: String,
    #[serde(rename = "reason")]
    _reason: IgnoredAny,
}

/// One or more contexts, applied to the base.
pub(super) struct Column {
    parts: Vec<String>,
    pub(super) context: Context,
}

impl Column {
    pub(super) fn name(&self) -> String {
        self.parts.join("+")
    }

    pub(super) fn is_crossed(&self) -> bool {
        self.parts.len() > 1
    }
}

/// The contents of all four files.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Table {
    base: Context,
    #[serde(rename = "directed-base")]
    directed_base: Context,
    crossings: BTreeMap<String, Context>,
    pub(super) contexts: BTreeMap<String, Context>,
    #[serde(skip)]
    pub(super) bugs: BTreeMap<String, Bug>,
    #[serde(skip)]
    situations: BTreeMap<String, toml::Table>,
    #[serde(skip)]
    pub(super) excused: Vec<Excuse>,
}

impl Table {
    /// Reads the files at run time, so that an edit needs no build.
    pub(super) fn load() -> Self {
        #[derive(Deserialize)]
        struct Excuses {
            excused: Vec<Excuse>,
        }

        let Excuses { excused } = read("excused.toml");
        let situations: BTreeMap<String, toml::Table> = read("situations.toml");
        let mut bugs: BTreeMap<String, Bug> = read("bugs.toml");
        for name in situations.keys() {
            let correct = Bug { situation: Some(name.clone()), ..Bug::default() };
            bugs.insert(format!("{CORRECT}-in-{name}"), correct);
        }
        Table { bugs, situations, excused, ..read("contexts.toml") }
    }

    /// Returns the cells with some names, as the bugs of each column.
    ///
    /// The names are separated by spaces, and have the form `COLUMN` or `COLUMN/BUG,BUG`. In a column,
    /// `*` stands for each context in turn.
    pub(super) fn select(&self, names: &str) -> Vec<(Column, Vec<&str>)> {
        let mut selection = Vec::new();
        for name in names.split_whitespace() {
            let (column, bugs) = match name.split_once('/') {
                Some((column, bugs)) => {
                    (column, bugs.split(',').map(|bug| self.bug(bug)).collect())
                }
                None => (name, Vec::from_iter(self.bugs.keys().map(String::as_str))),
            };

            let columns = self.contexts.keys().map(|context| column.replace('*', context));
            for column in BTreeSet::from_iter(columns) {
                let column = self.column(&column);
                let mut bugs = bugs.clone();
                bugs.retain(|bug| self.can_plant(bug, &column.context));
                selection.push((column, bugs));
            }
        }
        selection
    }

    fn can_plant(&self, bug: &str, context: &Context) -> bool {
        let Some(situation) = &self.bugs[bug].situation else {
            return !context.is_directed() && !context.impossible.iter().any(|name| name == bug);
        };
        let tiers = self.situations[situation].get("cluster").and_then(|keys| keys.get("tiers"));
        context.is_directed() && tiers.is_some() == context.description.contains_key("tiers")
    }

    /// Returns every bug in every context, alone and with each crossing.
    pub(super) fn select_all(&self) -> Vec<(Column, Vec<&str>)> {
        let crossed = self.crossings.keys().map(|crossing| format!(" *+{crossing}"));
        self.select(&format!("*{}", String::from_iter(crossed)))
    }

    fn bug(&self, name: &str) -> &str {
        self.bugs.get_key_value(name).unwrap_or_else(|| panic!("there is no bug `{name}`")).0
    }

    fn column(&self, name: &str) -> Column {
        let parts: Vec<String> = name.split('+').map(str::to_owned).collect();
        let is_directed = self.contexts.get(&parts[0]).is_some_and(Context::is_directed);
        let mut context = if is_directed { &self.directed_base } else { &self.base }.clone();
        for part in &parts {
            let found = self.contexts.get(part).or(self.crossings.get(part));
            context.combine(found.unwrap_or_else(|| panic!("there is no context `{part}`")));
        }
        Column { parts, context }
    }

    /// Returns the position of the entry of `excused.toml` that lists a cell, if any does.
    pub(super) fn find_excuse(&self, column: &Column, bug: &str) -> Option<usize> {
        self.excused.iter().position(|excuse| {
            excuse.bugs.iter().any(|name| name == bug)
                && excuse.contexts.iter().all(|name| column.parts.contains(name))
        })
    }

    /// Returns the values of the setting `bug` in a column. The trial gets the first.
    fn bug_setting(&self, column: &Column) -> Vec<&str> {
        let is_listed =
            |(_, bug): &(_, &Bug)| bug.situation.is_some() == column.context.is_directed();
        let bugs = self.bugs.iter().filter(is_listed).map(|(name, _)| name.as_str());
        ["trial"].into_iter().chain(bugs).collect()
    }

    /// Returns the description of a column. A setting selects the bug, so one trial serves all cells.
    pub(super) fn description(&self, column: &Column) -> String {
        let bugs = self.bug_setting(column);
        let victim = column.context.victim().to_string();
        let onset = column.context.onset().to_string();

        let mut description = toml! {
            settings.bug = bugs
            env = { BUG = "{bug}", VICTIM = victim, ONSET = onset }
        };
        if column.context.is_directed() {
            merge(&mut description, &toml! { env.DEFECTS = "{bug}" });
        }
        merge(&mut description, &column.context.description);
        description.to_string()
    }

    /// Returns the scenario of a cell.
    pub(super) fn scenario(&self, column: &Column, bug: &str) -> String {
        let position = self.bug_setting(column).iter().position(|name| *name == bug).unwrap() + 1;
        let context = &column.context;
        let mut scenario = context.scenario.clone();
        merge(&mut scenario, &format!("node.bug = {position}").parse().unwrap());
        if let Some(situation) = &self.bugs[bug].situation {
            merge(&mut scenario, &self.situations[situation]);

            // Scripted operations replace the random workload.
            if !scenario.contains_key("op") {
                let mut workload = toml! { workload = { keys = 3, pace.closed.think = "50ms" } };
                merge(&mut workload, &scenario);
                scenario = workload;
            }
            return scenario.to_string();
        }

        let end = context.onset() + 1200;
        let operations = context.operations().join(",\n");
        let mut cell = format!("limits.duration = '{end}ms'\nop = [{operations}]\n");

        if self.bugs[bug].restarts {
            let at = context.onset() + 100;
            let victim = context.victim();
            let crash = format!("at = '{at}ms', for = '100ms', node = 'n{victim}', how = 'kill'");
            cell += &format!("fault = [{{ crash = {{ {crash} }} }}]");
        }

        merge(&mut scenario, &cell.parse().unwrap());
        scenario.to_string()
    }
}

/// Reads a file of the server that the table tests.
pub(super) fn read_fixture(file: &str) -> String {
    let path = format!("{}/examples/replicated-server/{file}", env!("CARGO_MANIFEST_DIR"));
    fs::read_to_string(path).unwrap()
}

fn read<T: DeserializeOwned>(file: &str) -> T {
    let path = format!("{}/tests/integration/bug_table/{file}", env!("CARGO_MANIFEST_DIR"));
    let text = fs::read_to_string(&path).unwrap();
    toml::from_str(&text).unwrap_or_else(|error| panic!("{path}: {error}"))
}
