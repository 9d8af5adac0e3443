//! The `squall list` and `squall schema` commands.

use std::collections::BTreeMap;

use clap::ValueEnum;
use squall_trace::{Kind, Situation};

use crate::cli::output::{self, Color, CommandError};
use crate::cli::{exit, find, keys, program, settings, stock, words};
use crate::lookup;

/// The topics of `squall list`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Listing {
    /// Built-in scenarios, and those in ./scenarios and ./scenarios/known.
    Scenarios,
    /// Scenario keys, with their defaults and ranges.
    Keys,
    /// The checks applied to every run.
    Checks,
    /// The faults that a scenario can inject.
    Faults,
    /// Coverage points: rare cluster states that a thorough sweep should reach.
    Situations,
    /// Known bugs that can be injected with --inject-bug.
    Flaws,
    /// Trace event kinds, for filters such as `inspect TRACE 'k:KIND'`.
    Events,
    /// The Raft events that an adapter can report, and the checks that use each one.
    Notes,
    /// Data types that clients can operate on, for `workload.model` and `check --model`.
    Models,
    /// The systems under test that this binary includes.
    Systems,
    /// Flags currently set by environment variables or squall.toml.
    Settings,
}

/// The file formats that `squall schema` can describe.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum SchemaOf {
    /// A scenario file.
    Scenario,
    /// A case file.
    Case,
    /// One line of a trace.
    Trace,
    /// The JSON summary of a sweep.
    Summary,
}

/// Runs `squall list`.
pub(crate) fn list(what: Listing, color: Color) -> Result<u8, CommandError> {
    let mut text = String::new();
    match what {
        Listing::Scenarios => text = scenarios(color),
        Listing::Keys => text = keys::listed(),
        Listing::Settings => text = settings::listed(),
        Listing::Checks => {
            for (name, about) in squall_testbed::checks() {
                text.push_str(&format!("{name:<32} {about}\n"));
            }
        }
        Listing::Faults => {
            for word in squall_scenario::FAULTS {
                let only = if word.is_drawn { "" } else { " (scripted only)" };
                text.push_str(&format!("{:<32} {}{only}\n", word.name, word.about));
                if word.name == "disk" {
                    for what in squall_scenario::DiskFaultKind::ALL {
                        text.push_str(&format!("  {:<30} {}\n", what.name(), what.about()));
                    }
                }
            }
        }
        Listing::Situations => {
            for situation in Situation::ALL {
                text.push_str(&format!("{:<32} {}\n", situation.name(), situation.about()));
            }
        }
        Listing::Flaws => {
            for (flaw, sut_flag) in program::injected_bugs() {
                let expected = flaw.expected.join(", ");
                text.push_str(&format!("{:<32} {}\n", flaw.id, flaw.about));
                text.push_str(&format!(
                    "{:<32} seen in: {}; detected as: {expected}\n",
                    "", flaw.origin
                ));
                if !sut_flag.is_empty() {
                    text.push_str(&format!("{:<32} requires{sut_flag}\n", ""));
                }
            }
        }
        Listing::Notes => text = notes(),
        Listing::Events => {
            for (name, about) in Kind::all() {
                text.push_str(&format!("{name:<32} {about}\n"));
            }
        }
        Listing::Models => {
            for model in program::models() {
                text.push_str(&format!("{:<32} {}\n", model.name(), model.about()));
            }
        }
        Listing::Systems => {
            for (name, version) in program::names() {
                text.push_str(&format!("{name:<32} {version}\n"));
            }
        }
    }
    output::result(&text)?;
    Ok(exit::PASS)
}

/// Lists each Raft event with the checks that use it, then the checks that need no Raft events, and
/// the order in which a node must report events within one step.
fn notes() -> String {
    let about: BTreeMap<&str, String> = Kind::all().collect();
    let fed: Vec<(&str, Vec<&str>)> = squall_checker::fed_by_notes().collect();
    let mut text = String::new();
    for (name, checks) in &fed {
        let checks = if checks.is_empty() { "no check".to_owned() } else { checks.join(", ") };
        text.push_str(&format!("{name:<32} {}\n", about[name]));
        text.push_str(&format!("{:<32} used by {}\n", "", words::folded(&checks, 39, 39)));
    }
    let is_free = |check: &&str| !fed.iter().any(|(_, checks)| checks.contains(check));
    let free: Vec<&str> = squall_testbed::checks().map(|(name, _)| name).filter(is_free).collect();
    let free = words::folded(&free.join(", "), 33, 33);
    text.push_str(&format!("{:<32} {free}\n", "(checks that need no events)"));
    let order = squall_checker::NOTE_ORDER.iter().map(|(first, then)| format!("{first} < {then}"));
    let order = words::folded(&order.collect::<Vec<_>>().join(", "), 33, 33);
    text.push_str(&format!(
        "{:<32} Recovered < all others, {order}\n",
        "(required order in one step)"
    ));
    text
}

/// Lists the local scenarios, then the built-in ones. A built-in scenario is omitted if an
/// identical local file shadows it, as in a checkout of Squall itself.
fn scenarios(color: Color) -> String {
    let mut text = String::new();
    let local = lookup::local();
    for file in &local {
        let about = match find::scenario(&file.display().to_string(), &[], color) {
            Ok(scenario) => words::one_line(&scenario.about),
            Err(_) => format!("invalid; for details, use `squall run {}`", file.display()),
        };
        text.push_str(&format!("{:<32} {about}\n", lookup::stem(file)));
    }
    for (name, stock) in stock::ALL {
        let first = local.iter().find(|file| lookup::stem(file) == *name);
        let place = match first {
            Some(file) if lookup::read(file).is_ok_and(|here| here == stock.as_bytes()) => continue,
            Some(file) => format!("built in, shadowed by {}", file.display()),
            None => "built in".to_owned(),
        };
        let about = match find::stock(name, &[], color) {
            Ok(scenario) => words::one_line(&scenario.about),
            Err(_) => "not supported by this binary".to_owned(),
        };
        text.push_str(&format!("{name:<32} ({place}) {about}\n"));
    }
    text
}

/// Runs `squall schema`.
pub(crate) fn schema(what: SchemaOf) -> Result<u8, CommandError> {
    let schema = match what {
        SchemaOf::Scenario => squall_scenario::scenario_schema(program::declared_options()),
        SchemaOf::Case => squall_scenario::case_schema(program::declared_options()),
        SchemaOf::Trace => squall_trace::trace_schema(),
        SchemaOf::Summary => squall_sweep::summary_schema(),
    };
    let text = serde_json::to_string_pretty(&schema).expect("a JSON value is serializable");
    output::result(&format!("{text}\n"))?;
    Ok(exit::PASS)
}
