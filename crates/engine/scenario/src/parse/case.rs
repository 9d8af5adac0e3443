//! The parser for case files, which combine a few case-specific keys with a scenario.

use squall_system::options::MAX_INT_OPTION;

use super::draw::{draws, restrict_to_overrides};
use super::migration::{complete_record, migrate_case};
use super::sections::{TOP_KEYS, scenario};
use super::{decode_text, finish, overrides, parse_tree};
use crate::case::{CASE_VERSION, Case, CaseOrigin, CaseRecording, FailureRate, GuardKind};
use crate::diagnostic::{Diagnostic, Diagnostics};
use crate::needs::Needs;
use crate::scenario::Scenario;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::source::{Field, Node, Value};

/// The maximum size of a case file, in bytes. It is enough for the most faults that a plan can have.
pub const MAX_CASE_BYTES: usize = 64 << 20;

/// The top-level keys that a case file has in addition to those of a scenario.
pub(crate) const CASE_KEYS: &[&str] = &[
    "squall-case",
    "title",
    "seed",
    "origin",
    "failure-rate",
    "needs",
    "recorded",
    "full-run",
    "origin-copy",
];

/// Returns `true` if a file looks like a case: its name ends in `.case.toml` or `.case.json`, or
/// its first 4 KiB contain a `squall-case` key.
#[must_use]
pub fn is_case_file(file_name: &str, bytes: &[u8]) -> bool {
    if file_name.ends_with(".case.toml") || file_name.ends_with(".case.json") {
        return true;
    }

    let head = String::from_utf8_lossy(&bytes[..bytes.len().min(4096)]);
    head.lines().any(|line| {
        let line = line.trim_start().trim_start_matches(['\u{feff}', '{', '"', ' ']);
        line.strip_prefix("squall-case").is_some_and(|rest| rest.starts_with(['"', ' ', '=']))
    })
}

/// Parses a case from the contents of a file. See [`parse_case`] for the parameters.
///
/// # Errors
///
/// Returns diagnostics if the bytes are not valid UTF-8 or not a valid case.
pub fn parse_case_bytes(
    file_name: &str,
    bytes: &[u8],
    overrides: &[(String, String)],
) -> Result<Case, Diagnostics> {
    parse_case(file_name, &decode_text(file_name, bytes, MAX_CASE_BYTES)?, overrides)
}

/// Parses a case from TOML or JSON text.
///
/// `overrides` are applied to the case's scenario, as by `--set`.
///
/// # Errors
///
/// Returns diagnostics if the case is invalid.
pub fn parse_case(
    file_name: &str,
    text: &str,
    overrides: &[(String, String)],
) -> Result<Case, Diagnostics> {
    let mut root = parse_tree(file_name, text)?;
    migrate_case(&mut root);

    let mut reader = Reader::new();
    let case = case(&mut reader, &root, overrides, stem(file_name));
    finish(reader, case, file_name, text, overrides)
}

/// Returns a file name without its directory and its `.case.*` extension.
fn stem(file_name: &str) -> &str {
    let stem = super::stem(file_name);
    stem.strip_suffix(".case").unwrap_or(stem)
}

fn case(
    reader: &mut Reader,
    root: &Node,
    overrides: &[(String, String)],
    stem: &str,
) -> Option<Case> {
    let known = [CASE_KEYS, TOP_KEYS].concat();
    let top = reader.table(root, "the case", &known);
    reader.required(top, "squall-case", version);
    let title = reader.required(top, "title", Reader::nonempty);
    let required_checks = reader.required(top, "expect", required_checks).unwrap_or_default();
    let seed = reader.required(top, "seed", Reader::seed);
    let origin = reader.optional(top, "origin", origin);
    let failure_rate = reader.optional(top, "failure-rate", failure_rate);
    let needs = reader.optional(top, "needs", Needs::read).unwrap_or_default();
    let recorded = reader.optional(top, "recorded", recorded);

    let mut tree = scenario_tree(root, top)?;
    overrides::apply_all(reader, &mut tree, overrides);
    restrict_to_overrides(&mut tree, overrides);
    let mut scenario = scenario(reader, &tree, stem)?;

    // Pinned faults disable all sampling.
    if top.get("fault").is_some() {
        scenario.swarm = Vec::new();
    } else if reader.diagnostics.is_empty() {
        scenario.draws = draws(reader, &tree, stem, overrides);
    }

    if scenario.expect.must_fail
        && let Some(checks) = top.get("expect")?.get("checks")
    {
        let message = "`checks` requires `verdict = \"pass\"`";
        reader.error("S014", message, checks.span, "the verdict is \"fail\"");
    }

    let full_run = top.get("full-run").and_then(|node| guard(reader, node, overrides, &scenario));
    let origin_copy =
        top.get("origin-copy").and_then(|node| guard(reader, node, overrides, &scenario));

    let mut case = Case {
        title: title?,
        required_checks,
        scenario,
        seed: seed?,
        origin,
        failure_rate,
        needs,
        full_run,
        origin_copy,
        recorded,
    };
    complete_record(&mut case, reader, root);
    Some(case)
}

/// Parses `[full-run]` or `[origin-copy]`, which take some of their keys from the `case`.
fn guard(
    reader: &mut Reader,
    node: &Node,
    overrides: &[(String, String)],
    case: &Scenario,
) -> Option<Scenario> {
    let mut keys = TOP_KEYS.to_vec();
    keys.retain(|key| !["sut", "inject-bug", "about"].contains(key));
    reader.table(node, "the guard", &keys);

    let mut tree = node.clone();
    let Value::Table(fields) = &mut tree.value else { return None };
    fields.retain(|field| keys.contains(&field.name.as_str()));
    let about = Node { span: node.span, value: Value::String(case.description.clone()) };
    fields.push(Field { name: "about".to_owned(), span: node.span, node: about });

    // An override is meant for the case, and may not suit the guard, whose cluster can be larger.
    let guard = guard_scenario(&tree, overrides).or_else(|_| guard_scenario(&tree, &[]));
    let guard = guard.map_err(|errors| reader.diagnostics.extend(errors)).ok()?;
    Some(Scenario { sut: case.sut.clone(), injected_bug: case.injected_bug.clone(), ..guard })
}

/// Parses the scenario of a guard. It has a reader of its own, because it has its own nodes.
fn guard_scenario(
    tree: &Node,
    overrides: &[(String, String)],
) -> Result<Scenario, Vec<Diagnostic>> {
    let mut reader = Reader::new();
    let scenario = super::read_scenario(&mut reader, tree.clone(), "guard", overrides);
    scenario.filter(|_| reader.diagnostics.is_empty()).ok_or(reader.diagnostics)
}

/// Returns the part of a case file that describes its scenario, with the defaults that the case
/// implies. Returns `None` if the file is not a table.
fn scenario_tree(root: &Node, top: Table<'_>) -> Option<Node> {
    let Value::Table(fields) = &root.value else { return None };
    let mut scenario_fields: Vec<_> =
        fields.iter().filter(|field| TOP_KEYS.contains(&&*field.name)).cloned().collect();
    for field in scenario_fields.iter_mut().filter(|field| field.name == "expect") {
        if let Value::Table(keys) = &mut field.node.value {
            keys.retain(|key| key.name != "checks");
        }
    }
    if top.get("about").is_none()
        && let Some(title) = fields.iter().find(|field| field.name == "title")
    {
        scenario_fields.push(Field { name: "about".to_owned(), ..title.clone() });
    }

    let mut tree = Node { span: top.span(), value: Value::Table(scenario_fields) };
    if top.get("recorded").is_some() {
        make_operations_optional(&mut tree);
    }
    Some(tree)
}

/// Adds `optional = true` to every `[[op]]` entry that doesn't have that key.
fn make_operations_optional(tree: &mut Node) {
    let Value::Table(fields) = &mut tree.value else { return };
    for field in fields.iter_mut().filter(|field| field.name == "op") {
        let Value::List(entries) = &mut field.node.value else { return };
        for entry in entries.iter_mut().filter(|entry| entry.get("optional").is_none()) {
            let span = entry.span;
            if let Value::Table(keys) = &mut entry.value {
                let node = Node { span, value: Value::Bool(true) };
                keys.push(Field { name: "optional".to_owned(), span, node });
            }
        }
    }
}

fn version(reader: &mut Reader, node: &Node) -> Option<()> {
    let text = reader.text(node)?;
    let major = |text: &str| text.split('.').next().and_then(|major| major.parse::<u64>().ok());
    if major(&text) != major(CASE_VERSION) {
        let message = format!("unsupported case format version `{text}`");
        let label = format!("expected version 1.x, such as \"{CASE_VERSION}\"");
        reader.error("S041", message, node.span, label);
    }
    Some(())
}

/// Parses `expect.checks`, which only a case has.
fn required_checks(reader: &mut Reader, expect: &Node) -> Option<Vec<String>> {
    reader.nonempty_list(expect.get("checks")?, Reader::nonempty)
}

fn origin(reader: &mut Reader, node: &Node) -> Option<CaseOrigin> {
    let table = reader.table(node, "`origin`", &["scenario", "set"]);
    let scenario = reader.required(table, "scenario", origin_scenario);
    let overrides = reader.optional(table, "set", |r, n| r.list(n, origin_override));
    Some(CaseOrigin { scenario: scenario?, overrides: overrides.unwrap_or_default() })
}

fn origin_scenario(reader: &mut Reader, node: &Node) -> Option<String> {
    let path = reader.nonempty(node)?;
    if path.starts_with('/') || path.split('/').any(|part| part == "..") {
        let label = "expected a scenario's name, or a relative path without `..`";
        return reader.reject("S043", format!("invalid origin {path:?}"), node.span, label);
    }
    Some(path)
}

fn origin_override(reader: &mut Reader, node: &Node) -> Option<(String, String)> {
    let text = reader.text(node)?;
    match text.split_once('=') {
        Some((key, value)) if !CaseOrigin::INHERITED_KEYS.contains(&key.trim()) => {
            Some((key.trim().to_owned(), value.trim().to_owned()))
        }
        _ => {
            let label = "expected KEY=VALUE, for a key other than `sut`, `inject-bug` and `theme`";
            reader.reject("S014", format!("invalid override `{text}`"), node.span, label)
        }
    }
}

fn failure_rate(reader: &mut Reader, node: &Node) -> Option<FailureRate> {
    // The second list has the keys of formats before 1.7, which are left to the migration.
    let keys = ["of", "failed", "seeds", "actions", "uncovered", "events", "mixed"];
    let keys = [&keys[..], &["unsupported", "exercised", "exemptions"]].concat();
    let table = reader.table(node, "`failure-rate`", &keys);
    let guards = GuardKind::ALL.map(|guard| (guard.name(), guard));
    let of = reader.optional(table, "of", |r, n| r.keyword(n, "guard", &guards));
    let seeds = reader.required(table, "seeds", |r, n| r.int(n, 1..=MAX_INT_OPTION))?;
    let failed = reader.required(table, "failed", |r, n| r.int(n, 0..=seeds))?;
    let actions = reader.optional(table, "actions", |r, n| r.int(n, 0..=MAX_INT_OPTION));
    let uncovered = reader.optional(table, "uncovered", |r, n| r.int(n, 0..=seeds - failed));
    Some(FailureRate {
        of,
        failed,
        seeds,
        actions: actions.unwrap_or(0),
        uncovered: uncovered.unwrap_or(0),
        events: reader.optional(table, "events", |r, n| r.int(n, 1..=i64::MAX.unsigned_abs())),
        is_mixed: reader.optional(table, "mixed", Reader::flag).unwrap_or(false),
    })
}

fn recorded(reader: &mut Reader, node: &Node) -> Option<CaseRecording> {
    let table = reader.table(node, "`recorded`", &["squall", "system", "hash", "events"]);
    let squall = reader.required(table, "squall", Reader::nonempty);
    let system = reader.required(table, "system", Reader::nonempty);
    let hash = reader.required(table, "hash", hash);
    let events = reader.required(table, "events", |r, n| r.int(n, 0..=i64::MAX.unsigned_abs()));
    Some(CaseRecording { squall: squall?, system: system?, hash: hash?, events: events? })
}

fn hash(reader: &mut Reader, node: &Node) -> Option<String> {
    let text = reader.text(node)?;
    let digit = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
    if text.len() != 12 || !text.bytes().all(digit) {
        let message = format!("invalid trace hash `{text}`");
        reader.error("S042", message, node.span, "expected 12 hex digits, such as 3f9c12e07b1a");
    }
    Some(text)
}
