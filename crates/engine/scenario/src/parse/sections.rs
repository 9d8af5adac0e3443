//! The parser for a scenario's top-level table and its simple sections.

use squall_system::{NodeSet, OptionValues, PortableSettings};

use super::ineffective;
use super::settings::node_table;
use crate::assertion::Assertion;
use crate::expect::expect;
use crate::faults::{
    Fault, FaultDistribution, LinkOptions, Restart, RestartSettingChoices, ScriptedFault, scripted,
    swarm,
};
use crate::known_failures::KnownFailure;
use crate::scenario::{ClusterOptions, DEFAULT_PROFILE, Limits, NetworkOptions, Scenario};
use crate::syntax::codec::Section;
use crate::syntax::reader::{Reader, Table};
use crate::syntax::settings::check_ticks;
use crate::syntax::source::{Node, Value};
use crate::trigger::coverage_point;
use crate::workload::{Workload, scripted_op};

/// The valid top-level keys of a scenario.
pub(crate) const TOP_KEYS: &[&str] = &[
    "name",
    "about",
    "profile",
    "inject-bug",
    "sut",
    "cluster",
    "node",
    "workload",
    "op",
    "net",
    "disk",
    "allow",
    "sample-options",
    "draw",
    "theme",
    "swarm",
    "fault",
    "assert",
    "require",
    "limits",
    "expect",
    "failure",
];

/// Parses a whole scenario. Returns `None` only after reporting an error.
pub(crate) fn scenario(reader: &mut Reader, root: &Node, stem: &str) -> Option<Scenario> {
    let top = reader.table(root, "the scenario", TOP_KEYS);
    // Parse the cluster first, because node and client names are validated against it.
    let cluster = cluster(reader, top);

    let name = name(reader, top, stem)?;
    let description = reader.required(top, "about", Reader::nonempty);
    let theme = reader.optional(top, "theme", Reader::nonempty);
    let profile = reader.optional(top, "profile", Reader::nonempty);
    let injected_bug = reader.optional(top, "inject-bug", Reader::nonempty);
    let sut = reader.optional(top, "sut", Reader::nonempty);

    let (node, system_options) = node_options(reader, top);
    let (mut workload, _) = section::<Workload>(reader, top, "workload", "[workload]");
    workload.script = entries(reader, top, "op", |r, n, _| scripted_op(r, n));
    let (net, links) = network(reader, top);
    let (disk, _) = section(reader, top, "disk", "[disk]");
    let (allow, _) = section(reader, top, "allow", "[allow]");

    let swarm = entries(reader, top, "swarm", |r, n, _| swarm(r, n));
    let faults = entries(reader, top, "fault", scripted);
    check_ids(reader, top, &faults);

    let require = reader.optional(top, "require", |reader, node| {
        let table = reader.table(node, "[require]", &["coverage"]);
        reader.optional(table, "coverage", |r, n| r.list(n, coverage_point))
    });
    let limits = limits(reader, top);

    // These checks pair each parsed entry with its source, so no entry may have been skipped.
    if reader.diagnostics.is_empty() {
        let nodes = cluster.total_nodes();
        let context =
            ineffective::FaultContext { nodes, fault_phase: limits.duration, allow: &allow };
        ineffective::check(reader, top, &faults, &context);
        ineffective::check_operations(reader, top, &workload.script, limits.duration);
    }

    let (expect, recovery) = expect(reader, top);

    let scenario = Scenario {
        name,
        description: description?,
        theme,
        profile: profile.filter(|name| name != DEFAULT_PROFILE),
        injected_bug,
        sut,
        cluster,
        node,
        system_options,
        workload,
        net,
        links,
        disk,
        allow,
        draws: Vec::new(),
        sampler: None,
        sample_options: reader.optional(top, "sample-options", Reader::flag).unwrap_or(false),
        swarm,
        faults,
        assertions: entries(reader, top, "assert", |r, n, _| Assertion::read(r, n)),
        required_coverage: require.unwrap_or_default(),
        limits,
        expect,
        known_failures: KnownFailure::read_list(reader, top),
        recovery,
        _non_exhaustive: (),
    };
    check_setups(reader, top, &scenario);
    Some(scenario)
}

/// Parses the scenario's name, which defaults to `stem`.
fn name(reader: &mut Reader, top: Table<'_>, stem: &str) -> Option<String> {
    let (name, span) = match top.get("name") {
        Some(node) => (reader.nonempty(node)?, node.span),
        None => (stem.to_owned(), top.span()),
    };

    if name.is_empty() && top.get("name").is_none() {
        let label = "add a `name` key, or load the scenario from a named file";
        reader.error("S020", "this scenario has no name", span, label);
    }
    // Traces and reports are saved under this name.
    if name.contains(['/', '\\']) || name.contains(char::is_control) {
        let label = "expected a name without slashes or control characters";
        reader.error("S043", format!("invalid scenario name {name:?}"), span, label);
    }
    Some(name)
}

/// Checks that every `restart` fault leaves its node with valid settings.
pub(super) fn check_setups(reader: &mut Reader, top: Table<'_>, scenario: &Scenario) {
    let span_of = |key, entry| match top.get(key).map(|node| &node.value) {
        Some(Value::List(items)) => items.get(entry).map_or(top.span(), |item: &Node| item.span),
        _ => top.span(),
    };

    for (entry, fault) in scenario.faults.iter().enumerate() {
        if let Fault::Restart(Restart { setup, .. }) = &fault.fault {
            let setup = RestartSettingChoices::from(setup);
            setup.check(reader, &scenario.node, scenario.workload.read, span_of("fault", entry));
        }
    }
    for (entry, swarm) in scenario.swarm.iter().enumerate() {
        if let FaultDistribution::Restart { setup, .. } = &swarm.fault {
            setup.check(reader, &scenario.node, scenario.workload.read, span_of("swarm", entry));
        }
    }
}

/// Parses a section such as `[cluster]`, and returns both its values and its raw table. If the
/// section is absent, all values are defaults.
fn section<'a, S: Section>(
    reader: &mut Reader,
    top: Table<'a>,
    key: &str,
    what: &'static str,
) -> (S, Table<'a>) {
    let table = match top.get(key) {
        Some(node) => reader.table(node, what, &S::keys()),
        None => Table::absent(what),
    };
    (S::read(reader, table), table)
}

/// Parses an array of tables, passing each entry's 1-based position to `read`. Invalid entries are
/// skipped.
pub(super) fn entries<T>(
    reader: &mut Reader,
    top: Table<'_>,
    key: &str,
    mut read: impl FnMut(&mut Reader, &Node, usize) -> Option<T>,
) -> Vec<T> {
    match top.get(key).map(|node| (node, &node.value)) {
        Some((_, Value::List(items))) => {
            (1..).zip(items).filter_map(|(number, item)| read(reader, item, number)).collect()
        }
        Some((node, _)) => {
            reader.wrong_type::<()>(node, &format!("an array of tables ([[{key}]])"));
            Vec::new()
        }
        None => Vec::new(),
    }
}

fn cluster(reader: &mut Reader, top: Table<'_>) -> ClusterOptions {
    let before = reader.diagnostics.len();
    let (cluster, table) = section::<ClusterOptions>(reader, top, "cluster", "[cluster]");

    let total = cluster.nodes.saturating_add(cluster.learners).saturating_add(cluster.spares);
    let total = total.saturating_add(cluster.tiers.values().sum());
    let key =
        ["nodes", "learners", "spares", "tiers"].into_iter().find(|key| table.get(key).is_some());
    let span = key.and_then(|key| table.get(key)).map_or(table.span(), |node| node.span);

    if cluster.nodes == 0 {
        let message = "invalid cluster size 0";
        reader.error("S022", message, span, "expected 1 to 63 nodes");
    } else if total > NodeSet::MAX {
        let message = format!("invalid cluster size {total}");
        let ClusterOptions { nodes, learners, spares, .. } = cluster;
        let label = format!(
            "expected 1 to 63 in total (nodes: {nodes}, learners: {learners}, spares: {spares})"
        );
        reader.error("S022", message, span, label);
    }

    // If the counts are invalid, validating names against them would only cause follow-up errors.
    if reader.diagnostics.len() == before {
        reader.nodes = total;
        reader.nodes_span = key.map(|_| span);
        reader.tiers = Some(cluster.tiers.keys().map(ToString::to_string).collect());
        reader.clients = cluster.clients;
    }
    cluster
}

fn node_options(reader: &mut Reader, top: Table<'_>) -> (PortableSettings, OptionValues) {
    let (node, options, table) = node_table(reader, top);
    let key = ["election-ticks", "heartbeat-ticks"].into_iter().find_map(|key| table.get(key));
    let span = key.map_or(table.span(), |node| node.span);
    check_ticks(reader, node.election_ticks.into(), node.heartbeat_ticks.into(), span);
    (node, options)
}

/// Parses `[net]` and its `[[net.link]]` entries.
fn network(reader: &mut Reader, top: Table<'_>) -> (NetworkOptions, Vec<LinkOptions>) {
    let Some(node) = top.get("net") else { return Default::default() };
    let known = [&NetworkOptions::keys()[..], &["link"]].concat();
    let table = reader.table(node, "[net]", &known);
    let links = entries(reader, table, "link", |reader, node, _| LinkOptions::read(reader, node));
    (NetworkOptions::read(reader, table), links)
}

fn limits(reader: &mut Reader, top: Table<'_>) -> Limits {
    let (mut limits, table) = section::<Limits>(reader, top, "limits", "[limits]");
    if table.get("events-max").is_none() {
        limits.events_max = Limits::default_events_max(limits.duration);
    }
    if table.get("steps-max").is_none() {
        limits.steps_max = Limits::default_steps_max(limits.duration);
    }

    for (flag, is_set, time, at) in [
        ("probe-under-load", limits.probe_under_load, "probe-at", limits.probe_at),
        ("rows-after-kill", limits.rows_after_kill, "rows-at", limits.rows_at),
    ] {
        if let Some(value) = table.get(flag).filter(|_| is_set && at == 0) {
            let message = format!("`{flag}` has no effect without `{time}`");
            let label = format!("expected a time in `limits.{time}` too");
            reader.error("S033", message, value.span, label);
        }
    }
    limits
}

/// Reports an error if two faults have the same ID.
fn check_ids(reader: &mut Reader, top: Table<'_>, faults: &[ScriptedFault]) {
    let mut ids: Vec<&str> = faults.iter().map(|fault| fault.id.as_str()).collect();
    ids.sort_unstable();
    let duplicate = ids.windows(2).find(|pair| pair[0] == pair[1]).map(|pair| pair[0].to_owned());
    if let (Some(id), Some(node)) = (duplicate, top.get("fault")) {
        let mut explicit = node.items().iter().filter_map(|item| item.get("id"));
        let last = explicit.rfind(|node| matches!(&node.value, Value::String(text) if *text == id));
        let span = last.unwrap_or(node).span;
        reader.error("S029", format!("duplicate fault id `{id}`"), span, "used by another fault");
    }
}
