//! Adapts the built-in scenarios to a server's timeouts and to the cost of its operations.

mod basic;
mod swarm;

use squall_scenario::parse::quantity::parse_duration;
use squall_scenario::{Scenario, format_duration};
use squall_system::options::MILLISECOND;
use squall_system::{Nanos, PortableSettings};
use toml::{Table, Value};

use crate::Server;
pub use basic::BASIC_TESTS;

/// The sections whose durations are relative to the election timeout. The latencies of the network
/// and the disk are properties of the hardware, so they stay as they are.
const SCALED: [&str; 6] = ["assert", "fault", "limits", "op", "swarm", "workload"];

/// The pause between a client's operations, unless the scenario specifies one.
const THINK: Nanos = 100 * MILLISECOND;

impl Server {
    /// Adapts the `text` of the built-in scenario `name` to this server.
    ///
    /// The faults, workload and limits are stretched to the timescale that the
    /// [trial](Self::try_out) has measured, and clients are slower by default. `swarm` is replaced
    /// by a variant for servers, which needs [`add_themes`](Self::add_themes) once it has been parsed.
    ///
    /// # Panics
    ///
    /// Panics if `text` is not valid TOML.
    #[must_use]
    pub fn adapt_scenario(&self, name: &str, text: &str) -> String {
        if name == "swarm" {
            return self.swarm_text();
        }

        let mut scenario: Table = text.parse().expect("a built-in scenario is valid TOML");
        add_defaults(&mut scenario);
        stretch_sections(&mut scenario, self.calibration.timescale);
        if self.description.is_single_node {
            set_default(&mut scenario, "cluster", "nodes", 1.into());
        }
        scenario.to_string()
    }
}

/// Spells out the default durations, so that they are stretched too.
fn add_defaults(scenario: &mut Table) {
    let Scenario { workload, limits, .. } = Scenario::default();
    let duration = |nanos| Value::from(format_duration(nanos));
    let table = |key: &str, value| Value::Table(Table::from_iter([(key.to_owned(), value)]));

    let defaults = [
        ("limits", "duration", duration(limits.duration)),
        ("workload", "attempt-timeout", duration(workload.attempt_timeout)),
        ("workload", "op-timeout", duration(workload.op_timeout)),
        ("workload", "pace", table("closed", table("think", duration(THINK)))),
    ];
    for (section, key, value) in defaults {
        set_default(scenario, section, key, value);
    }
}

/// Sets a key that the scenario neither sets nor draws.
fn set_default(scenario: &mut Table, section: &str, key: &str, value: Value) {
    let mut draws = scenario.get("draw").and_then(Value::as_array).into_iter().flatten();
    if !draws.any(|draw| draw.get(format!("{section}.{key}")).is_some())
        && let Value::Table(section) = scenario.entry(section).or_insert(Table::new().into())
    {
        section.entry(key).or_insert(value);
    }
}

/// Converts a duration of a built-in scenario to one for a server with this timescale.
fn stretched(duration: Nanos, timescale: Nanos) -> Nanos {
    let default = PortableSettings::default().election_timeout();
    (u128::from(duration) * u128::from(timescale.max(default)) / u128::from(default)) as Nanos
}

/// Stretches the values of a scenario, or of a `[[draw]]` entry, whose keys are paths.
fn stretch_sections(table: &mut Table, timeout: Nanos) {
    for (key, value) in table.iter_mut() {
        match value {
            Value::Array(draws) if key == "draw" => {
                for draw in draws.iter_mut().filter_map(Value::as_table_mut) {
                    stretch_sections(draw, timeout);
                }
            }
            _ if SCALED.contains(&key.split('.').next().unwrap_or(key)) => stretch(value, timeout),
            _ => {}
        }
    }
}

fn stretch(value: &mut Value, timeout: Nanos) {
    match value {
        Value::String(text) => {
            if let Some(duration) = parse_duration(text) {
                *text = format_duration(stretched(duration, timeout));
            }
        }
        Value::Array(values) => values.iter_mut().for_each(|value| stretch(value, timeout)),
        Value::Table(table) => table.iter_mut().for_each(|(_, value)| stretch(value, timeout)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_and_limits_are_stretched_but_latencies_are_not() {
        let scenario = |[fault, limit]: [&str; 2]| {
            let text = format!(
                "swarm = [{{ pause = {{ for = ['{fault}', '{limit}'], target = 'any' }} }}]\n\
                 disk = {{ sync = '1ms' }}\n\
                 draw = [{{ 'limits.duration' = ['{limit}'], 'net.delay' = ['1ms'] }}]"
            );
            text.parse::<Table>().unwrap()
        };
        let mut stretched = scenario(["150ms", "3s"]);
        stretch_sections(&mut stretched, 500 * MILLISECOND);
        assert_eq!(stretched, scenario(["500ms", "10s"]));
    }
}
