//! Runs the application in Squall's built-in scenarios. Set `SQUALL_SEEDS=100` to run more seeds.

mod sut;

use raft_rs_kv::FileBackend;
use squall::Simulation;

/// Runs many cheap seeds, in which nodes often build, send and install snapshots.
#[test]
fn survives_faults_in_a_small_cluster() {
    Simulation::new(sut::sut::<FileBackend>(), "swarm")
        .set("cluster.nodes", 3)
        .set("cluster.clients", 3)
        .set("workload.pace.closed.think", "60ms")
        .set("node.snapshot-every", 5)
        .set("node.catch-up-entries", 0)
        .set("budget.swarm-share", 0.3)
        .set("limits.duration", "5s")
        .check(0..20);
}

/// Lets each seed choose the cluster, the settings and the workload too.
#[test]
fn survives_all_faults_combined() {
    squall::test(sut::sut::<FileBackend>(), "swarm", 3);
}
