//! Tests that a replica whose state has diverged is detected.

use std::fs;
use std::path::Path;

use crate::support::{Cluster, eventually};

/// Replaces a value in a node's snapshots and fixes the checksums, which imitates memory
/// corruption. Returns the number of files changed.
fn change_snapshots(directory: &Path, from: &[u8], to: &[u8]) -> usize {
    let mut changed = 0;
    for entry in fs::read_dir(directory.join("snap")).unwrap() {
        let path = entry.unwrap().path();
        let mut bytes = fs::read(&path).unwrap();
        let Some(at) = bytes.windows(from.len()).position(|window| window == from) else {
            continue;
        };
        bytes[at..at + to.len()].copy_from_slice(to);
        let crc = crc32fast::hash(&bytes[8..]);
        bytes[4..8].copy_from_slice(&crc.to_le_bytes());
        fs::write(&path, bytes).unwrap();
        changed += 1;
    }
    changed
}

#[test]
fn diverged_member_halts_and_reports_it() {
    let mut cluster = Cluster::started(3, &["--snapshot-every", "5", "--snapshot-bytes", "1000"]);
    assert_eq!(cluster.node(1).put("/k", "the truth").status, 204);
    for number in 0..20 {
        assert_eq!(cluster.node(1).put("/other", &number.to_string()).status, 204);
    }
    eventually("node 3 takes snapshots", || {
        cluster.node(3).metric("raftkv_snapshots_taken_total") > 1
    });
    let node = cluster.node_mut(3);
    node.kill();
    assert!(change_snapshots(&node.directory, b"the truth", b"a rumour.") > 0);
    node.start();
    eventually("node 3 detects the divergence", || {
        node.get("/health").text().starts_with("inconsistent")
    });
    assert_eq!(node.get("/health").status, 503);
    assert_eq!(node.metric("raftkv_inconsistent"), 1);
    eventually("node 3 stops serving reads", || node.get("/k?consistency=local").status == 503);
    assert!(node.log().contains("remove node 3 from the cluster"), "{}", node.log());

    let differs = "raftkv_peer_state_differs{peer=\"3\"}";
    eventually("node 1 detects the divergence", || cluster.node(1).metric(differs) == 1);
    let metrics = cluster.node(1).get("/metrics").text();
    assert!(metrics.contains("raftkv_peer_state_differs{peer=\"2\"} 0"), "{metrics}");
    // The halted member may have been the leader.
    eventually("node 1 is healthy", || cluster.node(1).get("/health").status == 200);
    eventually("node 2 returns the correct value", || {
        cluster.node(2).get("/k").text() == "the truth"
    });

    // The node refuses to restart on the same directory.
    let node = cluster.node_mut(3);
    assert_eq!(node.terminate().code(), Some(1));
    node.start();
    assert_eq!(node.wait().code(), Some(2));
    assert!(node.log().contains("state diverged from the other members"), "{}", node.log());
}
