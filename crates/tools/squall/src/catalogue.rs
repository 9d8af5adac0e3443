//! What there is: scenarios, checks, faults, file formats, error codes.

use std::collections::BTreeMap;

use clap::ValueEnum;
use squall_trace::{Kind, Situation};

use crate::output::{self, Color, CommandError};
use crate::{exit, find, keys, program, settings, stock, words};

/// What `squall list` lists.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum Listing {
    /// Scenarios in ./scenarios and ./scenarios/known, and those that are built in.
    Scenarios,
    /// The keys of a scenario, with defaults and ranges.
    Keys,
    /// The checks of a run.
    Checks,
    /// The faults that a scenario can have.
    Faults,
    /// Rare situations that a good sweep reaches.
    Situations,
    /// Known mistakes that can be planted in the nodes.
    Flaws,
    /// Kinds of event in a trace, for `inspect 'k:KIND'`.
    Events,
    /// What an adapter may report of a system, and which checks it feeds.
    Notes,
    /// Objects that clients can call instead of a store: `workload.model`, `check --model`.
    Models,
    /// The systems under test.
    Systems,
    /// Flags that are set by the environment or by squall.toml.
    Settings,
}

/// What `squall schema` describes.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub(crate) enum SchemaOf {
    /// A scenario file.
    Scenario,
    /// A case file.
    Case,
    /// A line of a trace.
    Trace,
    /// The summary of a sweep.
    Summary,
}

/// Prints a list, one thing per line.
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
            for flaw in squall_bugs::all() {
                let expected = flaw.expected.join(", ");
                text.push_str(&format!("{:<32} {}\n", flaw.id, flaw.about));
                text.push_str(&format!("{:<32} as in {}; {expected}\n", "", flaw.origin));
            }
        }
        Listing::Notes => text = notes(),
        Listing::Events => {
            for (name, about) in Kind::all() {
                text.push_str(&format!("{name:<32} {about}\n"));
            }
        }
        Listing::Models => {
            for model in squall_system::model::all() {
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

/// Each kind of note with the checks that it feeds, what is judged without any, and the order.
fn notes() -> String {
    let about: BTreeMap<&str, String> = Kind::all().collect();
    let fed: Vec<(&str, Vec<&str>)> = squall_checker::fed_by_notes().collect();
    let mut text = String::new();
    for (name, checks) in &fed {
        let checks = if checks.is_empty() { "no check".to_owned() } else { checks.join(", ") };
        text.push_str(&format!("{name:<32} {}\n", about[name]));
        text.push_str(&format!("{:<32} feeds {}\n", "", words::folded(&checks, 39, 39)));
    }
    let is_free = |check: &&str| !fed.iter().any(|(_, checks)| checks.contains(check));
    let free: Vec<&str> = squall_testbed::checks().map(|(name, _)| name).filter(is_free).collect();
    let free = words::folded(&free.join(", "), 33, 33);
    text.push_str(&format!("{:<32} {free}\n", "(without any)"));
    let order = squall_checker::NOTE_ORDER.iter().map(|(first, then)| format!("{first} < {then}"));
    let order = words::folded(&order.collect::<Vec<_>>().join(", "), 33, 33);
    text.push_str(&format!("{:<32} Recovered < all others, {order}\n", "(order in a turn)"));
    text
}

/// The scenarios here, then those that the program carries. A stock scenario is left out if the file
/// here that goes first has the same text, as in a checkout of this repository.
fn scenarios(color: Color) -> String {
    let mut text = String::new();
    let local = find::local();
    for file in &local {
        let about = match find::scenario(&file.display().to_string(), &[], color) {
            Ok(scenario) => words::one_line(&scenario.about),
            Err(_) => format!("cannot be read: squall run {}", file.display()),
        };
        text.push_str(&format!("{:<32} {about}\n", find::stem(file)));
    }
    for (name, stock) in stock::ALL {
        let first = local.iter().find(|file| find::stem(file) == *name);
        let place = match first {
            Some(file) if find::read(file).is_ok_and(|here| here == stock.as_bytes()) => continue,
            Some(file) => format!("built in, replaced by {}", file.display()),
            None => "built in".to_owned(),
        };
        let about = match find::stock(name, &[], color) {
            Ok(scenario) => words::one_line(&scenario.about),
            Err(_) => "not for this program".to_owned(),
        };
        text.push_str(&format!("{name:<32} ({place}) {about}\n"));
    }
    text
}

/// Prints a JSON schema.
pub(crate) fn schema(what: SchemaOf) -> Result<u8, CommandError> {
    let schema = match what {
        SchemaOf::Scenario => squall_scenario::scenario_schema(crate::program::declared_options()),
        SchemaOf::Case => squall_scenario::case_schema(crate::program::declared_options()),
        SchemaOf::Trace => squall_trace::trace_schema(),
        SchemaOf::Summary => squall_sweep::summary_schema(),
    };
    let text = serde_json::to_string_pretty(&schema).expect("a schema has no odd keys");
    output::result(&format!("{text}\n"))?;
    Ok(exit::PASS)
}
