//! Tests of graceful shutdown, JSON logs and the deployment files.

use serde_json::Value as Json;

use crate::support::{Cluster, eventually, raftkv};

#[test]
fn leader_transfers_leadership_before_stopping() {
    let mut cluster = Cluster::started(3, &["--log-format", "json"]);
    for _ in 0..3 {
        let mut leader = 0;
        eventually("all nodes accept writes", || {
            leader = cluster.node(1).wait_for_leader();
            cluster.nodes.iter().all(|node| node.put("/k", "v").status == 204)
        });
        let node = cluster.node_mut(leader);
        assert!(node.terminate().success());
        let log = node.log();
        let lines = log.lines().map(|line| serde_json::from_str(line).expect(line));
        let lines: Vec<Json> = lines.collect();
        assert!(lines.iter().all(|line| line["node"] == leader && line["ts"].is_string()));
        let last = lines.iter().rfind(|line| line["msg"] == "role changed").unwrap();
        assert_ne!(
            last["role"].as_str().unwrap(),
            "leader",
            "the node was still the leader when it stopped"
        );
        node.start();
    }
}

#[test]
fn write_forwarded_to_a_former_leader_does_not_wait_for_its_timeout() {
    let mut cluster = Cluster::started(3, &["--request-millis", "600000"]);

    // Killing the leader drops a write as surely as stopping it at the wrong moment. On a busy
    // machine, the follower may notice before the write arrives.
    eventually("a write is answered because the leader changed", || {
        let leader = cluster.node(1).wait_for_leader();
        let follower = leader % 3 + 1;
        cluster.node(follower).wait_for_leader();
        cluster.node_mut(leader).kill();
        let response = cluster.node(follower).put("/k", "v");
        assert!(!response.text().contains("timed out"), "{response:?}");

        cluster.node_mut(leader).start();
        let is_unknown = response.header("raftkv-outcome") == Some("unknown");
        is_unknown && response.text().contains("the leader changed")
    });
}

#[test]
fn deploy_files_use_only_existing_flags() {
    let help = String::from_utf8(raftkv(&["--help"]).stdout).unwrap();
    for (file, start) in [
        (include_str!("../../deploy/raftkv@.service"), "ExecStart="),
        (include_str!("../../deploy/Containerfile"), "ENTRYPOINT"),
    ] {
        let words = file.split_once(start).unwrap().1.split([' ', '"']);
        let flags: Vec<&str> = words.filter(|word| word.starts_with("--")).collect();
        assert!(flags.contains(&"--data-dir") && !flags.contains(&"--bootstrap"), "{flags:?}");
        for flag in flags {
            assert!(help.split_whitespace().any(|word| word == flag), "{flag}");
        }
    }
}
