//! Tests that a data directory can only be used by the cluster that created it.

use std::fs;

use crate::support::{Cluster, Node, eventually, free_port};

/// Runs node 1 as a single-node cluster on its usual directory, and writes a key.
fn run_first_node_alone(cluster: &Cluster) {
    let address = cluster.addresses.split(',').next().unwrap();
    let mut single = Node::new(&cluster.dir, 1, address, &[]);
    single.start();
    eventually("the single node accepts a write", || single.put("/old", "v").status == 204);
}

/// Follows raftexample's tutorial, which starts a single node and then a three-node cluster in the
/// same directory.
#[test]
fn single_node_directory_is_rejected_by_a_new_cluster() {
    let mut cluster = Cluster::new(3, "http", &[]);
    run_first_node_alone(&cluster);
    cluster.nodes.iter_mut().for_each(Node::start);
    assert_eq!(cluster.node_mut(1).wait().code(), Some(1));
    assert!(cluster.node(1).log().contains("bootstrap another data directory to join them"));
    eventually("the third node listens", || cluster.node(3).get("/v1/status").status == 200);
    assert_eq!(cluster.node(3).get("/old").status, 503);

    // The remedy in the error message works.
    cluster.node_mut(1).wipe();
    cluster.node_mut(1).start();
    eventually("the new cluster serves", || cluster.node(3).get("/old").status == 404);
}

#[test]
fn single_node_directory_never_serves_under_a_longer_list() {
    for count in [2, 3] {
        let mut cluster = Cluster::new(count, "http", &[]);
        run_first_node_alone(&cluster);
        let elections = cluster.node(1).log().matches("role: leader").count();
        cluster.node_mut(1).start();
        assert_eq!(cluster.node_mut(1).wait().code(), Some(1));
        let log = cluster.node(1).log();
        assert!(log.contains("but --cluster also lists {n2"), "{log}");
        assert_eq!(log.matches("role: leader").count(), elections, "{log}");
        // The directory still works with the original list.
        run_first_node_alone(&cluster);
    }
}

#[test]
fn only_voter_may_list_learners_and_removed_members() {
    let mut cluster = Cluster::new(3, "http", &[]);
    let urls: Vec<&str> = cluster.addresses.split(',').collect();
    let mut single = Node::new(&cluster.dir, 1, urls[0], &[]);
    single.start();
    eventually("the write succeeds", || single.put("/k", "v").status == 204);
    assert_eq!(single.post("/v1/members/2?learner", urls[1]).status, 204);
    assert_eq!(single.post("/v1/members/3?learner", urls[2]).status, 204);
    assert_eq!(single.delete("/v1/members/3").status, 204);
    single.kill();
    cluster.node_mut(1).start();
    eventually("the node serves", || cluster.node(1).get("/k").text() == "v");
}

/// With more than one voter, only the handshake can reveal the mistake.
#[test]
fn two_node_directory_exits_on_meeting_a_foreign_majority() {
    let mut cluster = Cluster::new(5, "http", &[]);
    let pair = cluster.addresses.split(',').take(2).collect::<Vec<_>>().join(",");
    let mut old = [1, 2].map(|id| Node::new(&cluster.dir, id, &pair, &[]));
    old.iter_mut().for_each(Node::start);
    eventually("the write succeeds", || old[0].put("/old", "v").status == 204);
    drop(old);

    // Found the larger cluster on empty directories, and then give node 1 its old one.
    let stale = cluster.dir.path().join("stale");
    fs::rename(&cluster.node(1).directory, &stale).unwrap();
    cluster.node_mut(2).wipe();
    cluster.nodes.iter_mut().for_each(Node::start);
    for node in &cluster.nodes {
        node.wait_for_leader();
    }
    cluster.node_mut(1).wipe();
    fs::rename(&stale, &cluster.node(1).directory).unwrap();

    cluster.node_mut(1).start();
    assert_eq!(cluster.node_mut(1).wait().code(), Some(1));
    assert!(cluster.node(1).log().contains("{n3 n4 n5} in --cluster belong to a different"));
}

#[test]
fn joined_node_stays_bound_to_its_cluster() {
    let mut first = Cluster::started(1, &[]);
    let address = format!("http://127.0.0.1:{}", free_port());
    let addresses = format!("{},{address}", first.addresses);
    let mut joiner = Node::new(&first.dir, 2, &addresses, &["--join"]);
    assert_eq!(first.node(1).post("/v1/members/2?learner", &address).status, 204);
    assert_eq!(first.node(1).put("/k", "first").status, 204);
    joiner.start();
    eventually("the new node catches up", || joiner.get("/k").text() == "first");
    joiner.kill();
    first.node_mut(1).kill();

    let second = Cluster::started(1, &[]);
    assert_eq!(second.node(1).post("/v1/members/2?learner", &address).status, 204);
    joiner.start();
    eventually("the node is rejected", || second.node(1).log().contains("cluster id mismatch"));
    assert_eq!(joiner.get("/health").status, 503);
    assert_eq!(second.node(1).put("/k", "second").status, 204);
}

#[test]
fn log_without_metadata_is_rejected() {
    let mut cluster = Cluster::started(1, &[]);
    let node = cluster.node_mut(1);
    node.kill();
    fs::remove_file(node.directory.join("raftkv")).unwrap();
    node.start();
    assert_eq!(node.wait().code(), Some(2));
}
