//! Runs the application in Squall's scenarios. Set `SQUALL_SEEDS=100` to run more seeds.

mod sut;

use squall::Simulation;
use squall::scenario::ScenarioSource;

const SEEDS: u64 = 3;

/// Runs a scenario with slower clients, which makes a seed cheaper without removing any fault.
fn check(scenario: impl Into<ScenarioSource>) {
    Simulation::new(sut::sut(), scenario)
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

#[test]
fn survives_all_faults_combined() {
    squall::test(sut::sut(), "swarm", SEEDS);
}

/// A custom scenario, which aims a crash at a moment that random faults rarely hit.
#[test]
fn truncated_entries_do_not_reappear() {
    let scenario = r#"
        about = "A deposed leader truncates its log, and crashes before it has caught up."
        cluster.nodes = 3
        node.append-entries-max = 1
        limits.duration = "4s"

        [[swarm]]
        partition = { every = "1s", for = "700ms", shape = "isolate-leader" }

        [[fault]]
        crash = { when = { event = "k:raft.truncate", after = "5ms", times = 5 }, for = "50ms", target = "subject" }
        optional = true
    "#;
    check(ScenarioSource::toml("truncation", scenario));
}
