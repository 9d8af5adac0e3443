//! Parses the `[node]` table, and validates it against the settings that the system under test
//! declares.
//!
//! Scenarios are independent of the system under test, so this takes two steps. Parsing validates
//! the portable settings, and accepts any other key with a boolean, integer or duration value. Once
//! the system is known, [`check_settings`] validates those other keys.

use squall_system::options::{OptionValue as Plain, WORKAROUNDS_KEY};
use squall_system::{ConfigOverrides, Contract, OptionValues, PortableSettings, ReadMode, Support};

use super::case::MAX_CASE_BYTES;
use super::{decode_text, finish, overrides, parse_tree};
use crate::diagnostic::{Diagnostics, quoted, suggestion};
use crate::faults::{TICK, Trigger};
use crate::scenario::{DEFAULT_PROFILE, Scenario, is_within};
use crate::syntax::codec::{Section as _, ValueCodec};
use crate::syntax::quantity::format_duration;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::settings::{cannot_change, open_table, read_option, write_option};
use crate::syntax::source::{Field, Node, Span};

const UNSUPPORTED_HELP: &str = "remove this override, or test a system that supports the setting";

/// The scenario keys that affect only the random workload, not scripted operations.
const GENERATOR_KEYS: [&str; 9] = [
    "workload.pace",
    "workload.keys",
    "workload.distribution",
    "workload.mix",
    "workload.readers",
    "workload.large-values",
    "workload.small-values",
    "workload.key-bytes",
    "workload.roam",
];

/// Parses the `[node]` table into portable settings and system-specific options. Also returns the
/// raw table, so that the caller can report errors in it.
pub(super) fn node_table<'a>(
    reader: &mut Reader,
    top: Table<'a>,
) -> (PortableSettings, OptionValues, Table<'a>) {
    let (table, others) = match top.get("node") {
        Some(node) => open_table(reader, node, "[node]", &PortableSettings::keys()),
        None => (Table::absent("[node]"), Vec::new()),
    };

    let mut options = OptionValues::default();
    for field in others {
        if let Some(value) = read_option(reader, &field.node) {
            options.set(&field.name, value);
        }
    }
    (PortableSettings::read(reader, table), options, table)
}

/// Validates the node settings of a scenario or case file against the contract of the system under
/// test.
///
/// `file_name`, `bytes` and `overrides` are the inputs from which `scenario` was parsed. They are
/// needed to locate problems. `effective` is `scenario` after the simulator has restricted it to
/// the contract.
///
/// An unsupported setting in the file is not an error, because one scenario can run on many systems.
/// The run reports it instead. `is_option_elsewhere` tells the options of other systems from
/// misspelled keys.
///
/// # Errors
///
/// Returns every occurrence of the following in `[node]`, `[[draw]]` and `restart` faults:
///
/// * an unknown key that resembles a known one, was given with `--set`, or is in a handwritten
///   scenario and belongs to no other system;
/// * a system-specific option with the wrong type or a value that is out of range;
/// * a restart that changes an option that must be equal on all nodes;
/// * an unsupported setting that was given with `--set`.
///
/// Also returns every other `--set` value that the run would ignore or replace, and the `[workload]`
/// keys that scripted operations make irrelevant. If the system declares storage methods, a trigger may
/// name no others.
pub fn check_settings(
    file_name: &str,
    bytes: &[u8],
    overrides: &[(String, String)],
    (scenario, effective): (&Scenario, &Scenario),
    contract: &Contract,
    is_option_elsewhere: &dyn Fn(&str) -> bool,
) -> Result<(), Diagnostics> {
    let text = &decode_text(file_name, bytes, MAX_CASE_BYTES)?;
    let mut root = parse_tree(file_name, text)?;
    // The parser has already reported flags that cannot be applied.
    overrides::apply_all(&mut Reader::new(), &mut root, overrides);

    let unsupported = contract.settings.unsupported_settings(&scenario.node_settings());
    let is_foreign = |key: &str| is_generated(file_name, &root) || is_option_elsewhere(key);
    let mut check =
        SettingsCheck { reader: Reader::new(), contract, unsupported, is_foreign: &is_foreign };

    for field in root.get("node").map_or(&[][..], Node::fields) {
        check.setting(&field.name, field.span, &field.node, SettingsTable::Node);
    }
    for field in entries(&root, "draw").flat_map(Node::fields) {
        let Some(key) = field.name.strip_prefix("node.") else { continue };
        for value in field.node.items() {
            check.setting(key, field.span, value, SettingsTable::Node);
        }
    }
    let faults = entries(&root, "fault").chain(entries(&root, "swarm"));
    let setups = faults.filter_map(|fault| fault.get("restart")?.get("setup"));
    setups.flat_map(Node::fields).for_each(|field| check.restart(field));

    for entry in ["fault", "swarm", "op"].into_iter().flat_map(|key| entries(&root, key)) {
        check.storage_methods(entry);
        entry.fields().iter().for_each(|field| check.storage_methods(&field.node));
    }

    check.read_mode_and_profile(&root, scenario);
    check.ignored_workload_keys(file_name, &root, scenario);
    check.ignored_overrides(overrides, scenario, effective);
    finish(check.reader, Some(()), file_name, text, overrides)
}

/// Returns `true` for a case or a JSON document, which Squall usually writes itself.
fn is_generated(file_name: &str, root: &Node) -> bool {
    !file_name.ends_with(".toml") || root.get("squall-case").is_some()
}

/// A table that contains node settings.
#[derive(Clone, Copy)]
enum SettingsTable {
    /// The `[node]` table.
    Node,
    /// The `setup` of a `restart` fault.
    Setup,
}

struct SettingsCheck<'a> {
    reader: Reader,
    contract: &'a Contract,
    /// The scenario keys whose values the system under test does not honor.
    unsupported: Vec<String>,
    /// Returns whether an unknown key may be an option of another system.
    is_foreign: &'a dyn Fn(&str) -> bool,
}

impl SettingsCheck<'_> {
    /// Checks one value of a node setting.
    fn setting(&mut self, key: &str, key_span: Span, value: &Node, table: SettingsTable) {
        let support = &self.contract.settings;
        if let Some(option) = support.option(key) {
            let _: Option<Plain> = option.kind.read(&mut self.reader, value);
            return;
        }

        // Every system can run without workarounds, even if it doesn't declare the option.
        let path = format!("node.{key}");
        let is_honored = matches!(table, SettingsTable::Node) && !self.unsupported.contains(&path);
        if key == WORKAROUNDS_KEY && is_honored {
            return;
        }

        let mut known = PortableSettings::keys();
        if known.contains(&key) {
            match support.support_for(key) {
                Support::Honored => {}
                Support::Fixed(_) if !self.unsupported.contains(&path) => {}
                Support::Fixed(fixed) => self.reject_flag(&path, value, Some(describe(fixed))),
                Support::Unknown => self.reject_flag(&path, value, None),
            }
            return;
        }

        known.extend(support.options.iter().map(|option| option.key));
        let help = match suggestion("key", key, &known) {
            Some(help) => help,
            None if is_from_flag(value) || !(self.is_foreign)(key) => {
                known.retain(|key| support.support_for(key) == Support::Honored);
                let subject = match table {
                    SettingsTable::Node => "the system under test supports",
                    SettingsTable::Setup => {
                        let is_per_node = |key| support.option(key).is_none_or(|o| o.per_node);
                        known.retain(|key| *key != TICK && is_per_node(key));
                        "a restart of this system can change"
                    }
                };
                if known.is_empty() {
                    format!("{subject} no node settings")
                } else {
                    format!("{subject} {}", quoted(&known))
                }
            }
            None => return,
        };

        // If a flag overrides a key of the file, the flag is the mistake.
        let span = if key_span.source == value.span.source { key_span } else { value.span };
        let message = match table {
            SettingsTable::Node => format!("unknown key `{key}` in [node]"),
            SettingsTable::Setup => format!("unknown key `{key}` in this setup"),
        };
        self.reader.error("S010", message, span, "").help = Some(help);
    }

    /// Validates one node setting that a `restart` fault changes.
    fn restart(&mut self, field: &Field) {
        let key = field.name.as_str();
        if [ConfigOverrides::MEMBERS_KEY, ConfigOverrides::RELEASE_KEY].contains(&key) {
            return;
        }
        if self.contract.settings.option(key).is_some_and(|option| !option.per_node) {
            return cannot_change(&mut self.reader, field);
        }

        for value in field.node.items() {
            self.setting(key, field.span, value, SettingsTable::Setup);
        }
    }

    /// Checks the storage methods that the conditions in `table` name. A system that declares none skips
    /// such faults instead, so that one scenario can run on many systems.
    fn storage_methods(&mut self, table: &Node) {
        let known = self.contract.storage_methods;
        if known.is_empty() {
            return;
        }

        for condition in entries(table, "when").chain(entries(table, "until")) {
            if let Some(call) = condition.get("call")
                && let Some(method) = self.reader.nonempty(call)
                && method != Trigger::ANY_METHOD
                && !known.contains(&method.as_str())
            {
                let message = format!("unknown storage method `{method}`");
                let help = format!("the system under test declares {}", quoted(known));
                self.reader.error("S017", message, call.span, "").help = Some(help);
            }
        }
    }

    /// Checks that the system supports `workload.read` and `profile`, the two node settings that
    /// are outside the `[node]` table.
    fn read_mode_and_profile(&mut self, root: &Node, scenario: &Scenario) {
        if let Some(value) = root.get("workload").and_then(|workload| workload.get("read")) {
            let requested = scenario.workload.read;
            match self.contract.settings.read_mode {
                Support::Fixed(mode) if mode != requested => {
                    self.reject_flag("workload.read", value, Some(format!("`{}`", mode.name())));
                }
                _ if requested == ReadMode::Lease && !self.contract.capabilities.lease_reads => {
                    self.reject_flag("workload.read = lease", value, None);
                }
                _ => {}
            }
        }

        if let Some(value) = root.get("profile")
            && let Some(name) = &scenario.profile
            && self.unsupported.iter().any(|key| key == "profile")
        {
            let known = [&[DEFAULT_PROFILE], self.contract.settings.profiles].concat();
            match suggestion("profile", name, &known) {
                Some(help) => {
                    let message = format!("unknown profile `{name}`");
                    self.reader.error("S017", message, value.span, "").help = Some(help);
                }
                None => self.reject_flag("profile", value, None),
            }
        }
    }

    /// Reports the `[workload]` keys that scripted operations make irrelevant.
    ///
    /// Generated files are exempt: a case keeps the settings of the run that it was saved from, and
    /// a JSON document lists every key.
    fn ignored_workload_keys(&mut self, file_name: &str, root: &Node, scenario: &Scenario) {
        if is_generated(file_name, root) || root.get("op").is_some_and(is_from_flag) {
            return;
        }

        for field in root.get("workload").map_or(&[][..], Node::fields) {
            let key = format!("workload.{}", field.name);
            if let Some(reason) = why_unused(&key, scenario)
                && !is_from_flag(&field.node)
            {
                let message = format!("`{key}` would have no effect");
                self.reader.error("S033", message, field.span, reason);
            }
        }
    }

    /// Reports each `--set` override whose value the run would ignore or replace.
    fn ignored_overrides(
        &mut self,
        overrides: &[(String, String)],
        scenario: &Scenario,
        effective: &Scenario,
    ) {
        if overrides.is_empty() {
            return;
        }

        let [requested, actual] = [scenario, effective].map(Scenario::to_json_document);
        for (source, flag) in (1..).zip(overrides) {
            if self.reader.diagnostics.iter().any(|diagnostic| diagnostic.source == source) {
                continue;
            }

            let key = &flag.0;
            let span = Span { source, start: 0, end: overrides::flag_text(flag).len() };
            let pointer = format!("/{}", key.replace('.', "/"));
            let used = actual.pointer(&pointer);

            // Unsupported scripted operations make the run inconclusive instead.
            if requested.pointer(&pointer) != used && key.split('.').next() != Some("op") {
                let message =
                    format!("the system under test does not support this value of `{key}`");
                let label = match used {
                    Some(used) => format!("the run would use {used} instead"),
                    None => "this value would have no effect".to_owned(),
                };
                self.reader.error("S033", message, span, label).help =
                    Some(UNSUPPORTED_HELP.to_owned());
            } else if key == "workload.external-clients" {
                let label = "the function given to `Sut::with_workload` determines its clients";
                self.reader.error("S033", format!("`{key}` can't be set"), span, label).help =
                    Some("change that function, or set `workload.external=false`".to_owned());
            } else if let Some(reason) = why_unused(key, scenario) {
                self.reader.error("S033", format!("`{key}` would have no effect"), span, reason);
            }
        }
    }

    /// Reports an unsupported setting if its value was given with `--set`.
    fn reject_flag(&mut self, path: &str, value: &Node, fixed: Option<String>) {
        if is_from_flag(value) {
            let message = format!("the system under test does not support `{path}`");
            let label = match fixed {
                Some(fixed) => format!("the system uses {fixed} instead"),
                None => "this value would have no effect".to_owned(),
            };
            self.reader.error("S033", message, value.span, label).help =
                Some(UNSUPPORTED_HELP.to_owned());
        }
    }
}

/// Returns the reason why `key` has no effect given the rest of the scenario, or `None` if it does
/// have an effect.
fn why_unused(key: &str, scenario: &Scenario) -> Option<&'static str> {
    let is_scripted = !scenario.workload.script.is_empty();
    if is_scripted && GENERATOR_KEYS.iter().any(|outer| is_within(key, outer)) {
        Some("the scenario's [[op]] entries replace the random workload")
    } else {
        None
    }
}

fn describe(value: Plain) -> String {
    match value {
        Plain::Duration(nanos) => format_duration(nanos),
        other => write_option(other).unwrap_or_default().to_string(),
    }
}

fn is_from_flag(node: &Node) -> bool {
    node.span.source > 0
}

fn entries<'a>(root: &'a Node, key: &str) -> impl Iterator<Item = &'a Node> {
    root.get(key).into_iter().flat_map(Node::items)
}
