//! Aims faults at the lease. Its workload also runs in every other test.

use raft_rs_kv::FileBackend;
use squall::scenario::ScenarioSource;

#[test]
fn lease_survives_restarts_and_new_leaders() {
    let scenario = r#"
        about = "Every node restarts from a snapshot, leaders change, clocks drift and holders are cut off."
        cluster = { nodes = 3, clients = 1 }
        node = { snapshot-every = 2, catch-up-entries = 0 }
        workload.pace.closed.think = "100ms"
        limits.duration = "5s"

        [[swarm]]
        crash = { on = 0.7, every = ["1s", "3s"], for = ["1ms", "100ms"], target = "all", how = ["power", "kill"] }

        [[swarm]]
        partition = { on = 0.7, every = ["300ms", "1s"], for = ["200ms", "1s"], shape = ["isolate-leader", "isolate-follower"] }

        [[swarm]]
        membership = { every = ["100ms", "600ms"], for = "200ms", kind = "transfer", when = { event = "k:raft.snap-installed", every = "100ms" } }

        [[swarm]]
        partition = { on = 0.5, every = "1s", for = ["200ms", "1s"], shape = [{ pairs = [["w1", "all"]] }, { pairs = [["w2", "all"]] }] }

        [[swarm]]
        drift = { on = 0.7, every = "1s", for = ["1s", "3s"], target = "all", rate = [0.1, 0.6] }
    "#;
    squall::test(crate::sut::sut::<FileBackend>(), ScenarioSource::toml("lease", scenario), 10);
}
