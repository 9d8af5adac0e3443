//! The `squall list` and `squall schema` commands.

use std::collections::BTreeMap;
use std::fmt::Display;

use clap::ValueEnum;
use squall::internal::{built_in, lookup};
use squall_scenario::{case_schema, format_schema, scenario_schema};
use squall_trace::{CoveragePoint, EventKind};

use crate::context::Context;
use crate::input::find;
use crate::input::registry::Systems;
use crate::printing::output::{self, CommandError};
use crate::printing::{format, invocation, keys};

/// The topics of `squall list`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum ListTopic {
    /// Built-in scenarios, and those in ./scenarios and ./scenarios/known.
    Scenarios,
    /// Scenario keys, with their defaults and ranges.
    Keys,
    /// The checks applied to every run.
    Checks,
    /// The faults that a scenario can inject.
    Faults,
    /// Coverage points: rare cluster states that a thorough sweep should reach.
    Coverage,
    /// Known bugs that can be injected with --inject-bug.
    Bugs,
    /// Trace event kinds, for filters such as `inspect TRACE 'k:KIND'`.
    Events,
    /// The Raft events that an adapter can report, and the checks that use each one.
    RaftEvents,
    /// Data types that clients can operate on, for `workload.model` and `check --model`.
    Models,
    /// The systems under test that this binary includes.
    Systems,
}

/// The file formats that `squall schema` can describe.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum SchemaFormat {
    /// A scenario file.
    Scenario,
    /// A case file.
    Case,
    /// One line of a trace.
    Trace,
    /// The record of a run, as printed by `--format json`.
    Result,
    /// The JSON summary of a sweep.
    Summary,
    /// One line of the subprocess protocol.
    Protocol,
    /// A server description.
    Server,
}

/// Runs `squall list`.
pub(crate) fn list(what: Option<ListTopic>, context: &Context) -> Result<(), CommandError> {
    let Some(what) = what else {
        return output::print_result(&topics());
    };

    let text = match what {
        ListTopic::Scenarios => scenarios(context),
        ListTopic::Keys => keys::list_keys(context.systems.declared_options()),
        ListTopic::Checks => rows(squall_simulator::all_checks()),
        ListTopic::Faults => faults(),
        ListTopic::Coverage => {
            rows(CoveragePoint::ALL.iter().map(|point| (point.name(), point.description())))
        }
        ListTopic::Bugs => format::wrap_lines(&bugs(&context.systems)),
        ListTopic::RaftEvents => raft_events(),
        ListTopic::Events => rows(EventKind::all()),
        ListTopic::Models => rows(
            context.systems.models().into_iter().map(|model| (model.name(), model.description())),
        ),
        ListTopic::Systems => {
            rows(context.systems.included().iter().map(|sut| (sut.name(), sut.version())))
        }
    };
    output::print_listing(&text)
}

fn topics() -> String {
    let mut text = format!("Choose a topic, as in `{} list faults`:\n", invocation::command_name());
    for topic in ListTopic::value_variants().iter().filter_map(ValueEnum::to_possible_value) {
        let about = topic.get_help().expect("every topic is documented");
        text += &format!("  {:<12} {about}\n", topic.get_name());
    }
    text
}

/// Formats names and their descriptions in two columns.
fn rows(items: impl IntoIterator<Item = (impl Display, impl Display)>) -> String {
    items.into_iter().map(|(name, about)| row(name, about)).collect()
}

fn row(name: impl Display, about: impl Display) -> String {
    format!("{name:<NAME_WIDTH$} {about}\n")
}

fn faults() -> String {
    let mut items = Vec::new();
    for fault in squall_scenario::FAULTS {
        let only = if fault.supports_swarm { "" } else { " (scripted only)" };
        items.push((fault.kind.to_string(), format!("{}{only}", fault.description)));
        if fault.kind == squall_trace::FaultKind::Disk {
            let kinds = squall_scenario::DiskFaultKind::ALL.iter();
            items.extend(
                kinds.map(|kind| (format!("  {}", kind.name()), kind.description().to_string())),
            );
        }
    }

    rows(items)
}

fn bugs(systems: &Systems) -> String {
    let mut items = Vec::new();
    for (bug, sut_flag) in systems.injected_bugs() {
        items.push((bug.id, bug.description.to_owned()));
        items.push((
            "",
            format!("seen in: {}; detected as: {}", bug.origin, bug.expected.join(", ")),
        ));
        if !sut_flag.is_empty() {
            items.push(("", format!("requires{sut_flag}")));
        }
    }

    rows(items)
}

/// The width of the first column of a listing.
const NAME_WIDTH: usize = 32;

/// Formats the output of `squall list raft-events`.
///
/// It lists each Raft event with the checks that use it, the checks that need no Raft events, and
/// the order in which a node must report events within one step.
fn raft_events() -> String {
    let about: BTreeMap<&str, String> = EventKind::all().collect();
    let tested: Vec<(&str, Vec<&str>)> = squall_checker::checks_by_raft_event().collect();

    let mut text = String::new();
    for (name, checks) in &tested {
        text.push_str(&row(name, &about[name]));

        let checks = if checks.is_empty() { "no check".to_owned() } else { checks.join(", ") };
        let column = NAME_WIDTH + "used by".len();
        text.push_str(&row("", format!("used by {}", format::wrap_text(&checks, column, column))));
    }

    let is_free = |check: &&str| !tested.iter().any(|(_, checks)| checks.contains(check));
    let free: Vec<&str> =
        squall_simulator::all_checks().map(|(name, _)| name).filter(is_free).collect();
    let wrap = |text: &str| format::wrap_text(text, NAME_WIDTH + 1, NAME_WIDTH + 1);
    text.push_str(&row("(checks that need no events)", wrap(&free.join(", "))));

    let order =
        squall_checker::RAFT_EVENT_ORDER.iter().map(|(first, then)| format!("{first} < {then}"));
    let order = wrap(&order.collect::<Vec<_>>().join(", "));
    text + &row("(required order within a step)", format!("Recovered < all others, {order}"))
}

/// The built-in scenarios by topic. Any that are missing here are listed under "Other".
const SCENARIO_TOPICS: [(&str, &str); 8] = [
    ("Start here", "steady crashes partitions chaos swarm"),
    ("Network", "network-storm partial-partitions"),
    (
        "Processes and disks",
        "recovery-times catch-up-crashes disk-storm degraded-node lost-nodes upgrades",
    ),
    (
        "Snapshots",
        "snapshot-storm conflicting-snapshots snapshot-races damaged-snapshots restored-leaders",
    ),
    (
        "Membership",
        "membership membership-storm joint-consensus lost-quorum grow-and-shrink single-node cluster-sizes",
    ),
    ("Reads and clocks", "follower-reads lease-reads short-leases clock-storm"),
    ("Workloads", "boundary-values data-types overload backpressure no-retries"),
    ("Expected to fail", "lying-disk raftexample"),
];

/// Lists the built-in scenarios by topic, followed by the local ones. A local file is omitted if it
/// is identical to the built-in scenario of the same name, as in a checkout of Squall itself.
fn scenarios(context: &Context) -> String {
    let mut local = lookup::local_scenario_files();
    local.retain(|file| {
        let built_in = built_in::source_text(&lookup::stem(file)).map(str::as_bytes);
        built_in.is_none() || lookup::read(file).ok().as_deref() != built_in
    });

    let row = |name: &str, about: &str| format!("  {name:<21} {}\n", format::one_line(about));
    let built_in_row = |name: &str| {
        let about = match local.iter().find(|file| lookup::stem(file) == name) {
            Some(file) => format!("(shadowed by {})", file.display()),
            None => find::built_in(name, &[], context).map_or_else(
                |_| "not supported by this binary".to_owned(),
                |loaded| loaded.scenario.description,
            ),
        };
        row(name, &about)
    };

    let mut sections: Vec<(&str, String)> = SCENARIO_TOPICS
        .iter()
        .map(|(title, names)| (*title, names.split(' ').map(built_in_row).collect()))
        .collect();

    let has_topic = |name: &str| {
        SCENARIO_TOPICS.iter().any(|(_, names)| names.split(' ').any(|listed| listed == name))
    };
    let others = built_in::ALL.iter().map(|(name, _)| *name).filter(|name| !has_topic(name));
    sections.push(("Other", others.map(built_in_row).collect()));
    sections.push((
        "Basic tests of a server binary",
        squall_server::BasicTest::ALL.map(|test| row(test.name(), test.about())).concat(),
    ));

    let local_rows = local.iter().map(|file| {
        // Loading a scenario would start its system.
        let bytes = lookup::read(file).unwrap_or_default();
        let about =
            match squall_scenario::parse_scenario_bytes(&file.to_string_lossy(), &bytes, &[]) {
                Ok(scenario) => scenario.description,
                Err(_) if find::is_case(file).unwrap_or(false) => "A saved case.".to_owned(),
                Err(_) => format!("invalid; for details, use `squall run {}`", file.display()),
            };
        row(&lookup::stem(file), &about)
    });
    sections.insert(0, ("In this directory", local_rows.collect()));

    sections.retain(|(_, rows)| !rows.is_empty());
    sections.iter().map(|(title, rows)| format!("{title}:\n{rows}")).collect::<Vec<_>>().join("\n")
}

/// Runs `squall schema`.
pub(crate) fn schema(what: SchemaFormat, context: &Context) -> Result<(), CommandError> {
    let options = context.systems.declared_options();
    let text = match what {
        SchemaFormat::Scenario => format_schema(&scenario_schema(options)),
        SchemaFormat::Case => format_schema(&case_schema(options)),
        SchemaFormat::Trace => format!("{:#}\n", squall_trace::trace_schema()),
        SchemaFormat::Result => format!("{:#}\n", squall_sweep::run_record_schema()),
        SchemaFormat::Summary => format!("{:#}\n", squall_sweep::summary_schema()),
        SchemaFormat::Protocol => format!("{:#}\n", squall_subprocess::protocol_schema()),
        SchemaFormat::Server => format!("{:#}\n", squall_server::description_schema()),
    };

    output::print_listing(&text)
}
