//! Runs the application in Squall's scenarios. Set `SQUALL_SEEDS=100` to run more seeds.

mod lease_tests;
mod sut;

use raft_rs_kv::FileBackend;
use squall::Simulation;
use squall::scenario::ScenarioSource;

/// Runs many cheap seeds, in which nodes often build, send and install snapshots.
#[test]
fn survives_faults_in_a_small_cluster() {
    Simulation::new(sut::sut::<FileBackend>(), "swarm")
        .set("cluster.nodes", 3)
        .set("cluster.clients", 3)
        .set("workload.pace.closed.think", "60ms")
        .set("node.snapshot-every", 5)
        .set("node.catch-up-entries", 0)
        .set("allow.swarm-share", 0.3)
        .set("limits.duration", "5s")
        .check(0..20);
}

/// Makes nodes lead after they have installed a snapshot, which may contain large values.
#[test]
fn serves_the_state_that_it_has_restored() {
    squall::test(sut::sut::<FileBackend>(), "restored-leaders", 3);
}

/// Lets each seed choose the cluster, the settings and the workload too.
#[test]
fn survives_all_faults_combined() {
    squall::test(sut::sut::<FileBackend>(), "swarm", 3);
}

/// Runs the regression tests that `corpus add` has saved.
#[test]
fn fixed_bugs_stay_fixed() {
    squall::test_corpus(sut::sut::<FileBackend>());
}

/// A custom scenario, which aims its faults at one method.
#[test]
fn log_survives_interrupted_appends() {
    let scenario = r#"
        about = "Appends are torn or fail to sync, and no snapshot rewrites the log."
        cluster = { nodes = 3, clients = 3 }
        node.snapshot-every = 0
        workload = { value-bytes = 600, pace.closed.think = "60ms" }
        limits.duration = "3s"

        [[swarm]]
        crash = { when.call = "append", every = "150ms", for = ["1ms", "100ms"], target = "subject", how = ["power", "kill"], at-effect = 1, of = ["write", "sync"] }

        [[swarm]]
        disk = { when.call = "append", every = "700ms", for = "50ms", target = "subject", what = "sync-drops", chance = 0.5 }
    "#;
    squall::test(sut::sut::<FileBackend>(), ScenarioSource::toml("appends", scenario), 16);
}
