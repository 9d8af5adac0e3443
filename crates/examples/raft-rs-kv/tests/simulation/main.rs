//! Runs the application in Squall's built-in scenarios. Set `SQUALL_SEEDS=100` to run more seeds.

mod sut;

use squall::Simulation;

const SEEDS: u64 = 3;

/// Runs a scenario with slower clients, which makes a seed cheaper without removing any fault.
fn check(scenario: &str) {
    Simulation::new(sut::sut::<raft_rs_kv::FileBackend>(), scenario)
        .set("workload.pace.closed.think", "60ms")
        .set("node.snapshot-every", 20)
        .check(0..SEEDS);
}

#[test]
fn survives_crashes() {
    check("crashes");
}

#[test]
fn survives_membership_changes() {
    check("membership-storm");
}
