//! The options of the nodes of a scenario.

use squall_scenario::{Profile, Scenario};
use squall_system::ReadMode;

/// The options of each node of a scenario.
#[must_use]
pub fn node_config(scenario: &Scenario) -> squall_node::Config {
    let options = scenario.node;
    let semantics = match scenario.profile {
        Profile::Correct => options.semantics,
        Profile::Raftexample => squall_node::Config::raftexample().semantics,
    };
    squall_node::Config {
        read_retry_ticks: options.heartbeat_ticks.max(2),
        forward: options.forward || scenario.profile == Profile::Raftexample,
        leases: scenario.workload.read == ReadMode::Lease,
        semantics,
        ..options
    }
}
