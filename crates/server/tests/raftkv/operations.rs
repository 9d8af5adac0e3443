//! What an operator relies on: restarts without an election timeout, and logs that programs can read.

use serde_json::Value as Json;

use crate::support::{Cluster, eventually};

#[test]
fn a_leader_hands_over_before_it_stops() {
    let mut cluster = Cluster::started(3, &["--log-format", "json"]);
    for _ in 0..3 {
        let mut leader = 0;
        eventually("all take writes, and are connected to the leader", || {
            leader = cluster.node(1).wait_for_leader();
            cluster.nodes.iter().all(|node| node.put("/k", "v").status == 204)
        });
        let node = cluster.node_mut(leader);
        assert!(node.terminate().success());
        let log = node.log();
        let lines = log.lines().map(|line| serde_json::from_str(line).expect(line));
        let lines: Vec<Json> = lines.collect();
        assert!(lines.iter().all(|line| line["node"] == leader && line["ts"].is_string()));
        let last = lines.iter().rfind(|line| line["msg"] == "new role").unwrap();
        assert_ne!(last["role"].as_str().unwrap(), "leader", "it still led when it stopped");
        node.start();
    }
}
