//! The ideal conditions of a probe.
//!
//! Raft is safe under any timing, but it makes progress only if a round trip to a quorum takes much
//! less than the election timeout (Raft §5.6). A probe therefore removes loss, reordering and
//! bandwidth limits, and caps each latency at a small fraction of the election timeout. The default
//! network and disk are ideal for the default election timeout.

use squall_environment::KeyedRng;
use squall_environment::network::LinkConditions;
use squall_scenario::{DiskOptions, NetworkOptions, Scenario};
use squall_system::options::{Delay, SECOND};
use squall_system::{Nanos, NodeSet};

use crate::links::resolve_named_links;

/// The length of a suspicious outage, and the least that `limits.recovery-deadline` can be, in
/// election timeouts.
pub(crate) const SUSPICIOUS_TIMEOUTS: u64 = 12;

/// The default of `limits.recovery-deadline`, in election timeouts.
const PATIENCE_TIMEOUTS: u64 = 200;

/// The least that the default of `limits.recovery-deadline` can be. Some delays, such as the
/// restart of a node that hit a disk error, don't scale with the election timeout.
const MIN_PATIENCE: Nanos = 10 * SECOND;

/// The number of the longest ideal network delays that fit in an election timeout.
const DELAYS_PER_TIMEOUT: u64 = 15;

/// The number of network delays that fit in an election timeout during the idle period.
const IDLE_DELAYS_PER_TIMEOUT: u64 = 1_000;

/// The number of the longest ideal disk operations that fit in an election timeout.
const DISK_OPERATIONS_PER_TIMEOUT: u64 = 75;

/// The shortest client timeout that counts as ideal, in ideal network delays.
const MIN_TIMEOUT_DELAYS: u64 = 10;

/// Returns the time without progress after which a cluster is stuck beyond reasonable doubt.
pub(crate) fn default_patience(election_timeout: Nanos) -> Nanos {
    election_timeout.saturating_mul(PATIENCE_TIMEOUTS).max(MIN_PATIENCE)
}

/// Returns the ideal counterpart of the scenario's network.
pub(crate) fn network(scenario: &Scenario, election_timeout: Nanos) -> NetworkOptions {
    let net = scenario.net;
    NetworkOptions {
        delay: capped(net.delay, election_timeout / DELAYS_PER_TIMEOUT),
        in_order: net.in_order,
        ..NetworkOptions::default()
    }
}

/// Returns the network for the idle period. It is so fast that messages which answer each other
/// far outnumber those that timers send.
pub(crate) fn idle_network(scenario: &Scenario, election_timeout: Nanos) -> NetworkOptions {
    let delay = Delay::Fixed(election_timeout.div_ceil(IDLE_DELAYS_PER_TIMEOUT));
    NetworkOptions { delay, ..network(scenario, election_timeout) }
}

/// Returns the ideal counterpart of the scenario's disks.
pub(crate) fn disk(scenario: &Scenario, election_timeout: Nanos) -> DiskOptions {
    let DiskOptions { write, sync, sector_bytes, survive, tear, .. } = scenario.disk;
    let [write, sync] =
        [write, sync].map(|delay| capped(delay, election_timeout / DISK_OPERATIONS_PER_TIMEOUT));
    DiskOptions::fault_free(write, sync, sector_bytes, survive, tear)
}

fn capped(delay: Delay, max: Nanos) -> Delay {
    if delay.longest() <= max { delay } else { Delay::Uniform { min: max / 10, max } }
}

/// Returns the settings of `scenario` that are not ideal, each as a phrase that names its key.
pub(crate) fn shortfalls(scenario: &Scenario, election_timeout: Nanos) -> Vec<String> {
    let Scenario { net, workload, cluster, .. } = scenario;
    let mut shortfalls = Vec::new();

    for (index, link) in scenario.links.iter().enumerate() {
        if link.quality != LinkConditions::default() {
            let all = NodeSet::first_n(cluster.total_nodes());
            let (_, detail) = resolve_named_links(&link.shape, all, &KeyedRng::new(0));
            shortfalls.push(format!("`net.link.{index}` ({detail})"));
        }
    }

    let ideal = network(scenario, election_timeout);
    let timeout = workload.attempt_timeout.min(workload.op_timeout);
    let shortest = MIN_TIMEOUT_DELAYS * ideal.delay.longest();
    let reasonable = shortest..election_timeout * SUSPICIOUS_TIMEOUTS;
    let settings = [
        ("`[net]`", *net != ideal),
        ("`[disk]`", scenario.disk != disk(scenario, election_timeout)),
        ("`cluster.cpu-bandwidth`", cluster.cpu_bandwidth.is_some()),
        ("the clients' timeouts", !reasonable.contains(&timeout)),
    ];
    for (key, differs) in settings {
        if differs {
            shortfalls.push(key.to_owned());
        }
    }

    shortfalls
}
