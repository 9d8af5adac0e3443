//! Adapts the built-in scenarios to a server's timeouts and to the cost of its operations.

mod basic;
mod swarm;

use squall_scenario::stretch_scenario;
use squall_system::Nanos;
use squall_system::options::MILLISECOND;
use toml::{Table, Value};

use crate::Server;
pub use basic::BasicTest;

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

        let stretched = stretch_scenario(text, self.calibration.timescale, Some(THINK));
        if !self.description.is_single_node {
            return stretched;
        }

        // A scenario that chooses its own number of nodes is rejected later.
        let mut scenario: Table = stretched.parse().expect("a scenario is valid TOML");
        if let Value::Table(cluster) = scenario.entry("cluster").or_insert(Table::new().into()) {
            cluster.entry("nodes").or_insert(1.into());
        }
        scenario.to_string()
    }
}
