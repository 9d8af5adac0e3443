//! The settings that make a run less demanding than its name suggests.

use squall_scenario::Scenario;
use squall_server::{BasicTest, Server};

/// The chance of survival, in percent, above which a missing sync is unlikely to lose any data.
const MAX_USEFUL_SURVIVAL: u32 = 90;

/// Returns a sentence about everything that a `scenario` and the description of its `server` leave
/// unchecked, if there is anything.
pub(crate) fn describe(scenario: &Scenario, server: Option<&Server>) -> Option<String> {
    // A basic test has one purpose, and its settings are Squall's own choice.
    if server.is_some() && BasicTest::of_scenario(&scenario.name).is_some() {
        return server.and_then(Server::describe_relaxations);
    }

    let mut clauses = Vec::new();

    let percent = scenario.disk.survive / 10_000;
    if percent == 100 {
        clauses.push("with `disk.survive = 100%`, no power failure could lose data".to_owned());
    } else if percent > MAX_USEFUL_SURVIVAL {
        clauses.push(format!("with `disk.survive = {percent}%`, power failures rarely lost data"));
    } else if !scenario.limits.final_power_failure {
        let clause = "with `limits.final-power-failure = false`, no run ended with a power failure";
        clauses.push(clause.to_owned());
    }

    clauses.extend(server.and_then(Server::describe_relaxations));
    (!clauses.is_empty()).then(|| clauses.join("; "))
}
