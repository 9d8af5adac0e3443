//! Tests of recovery from lost disks, including `--force-new-cluster`.

use std::fs;
use std::process::Command;

use crate::support::{Cluster, Node, eventually, free_port};

/// Starts three nodes, and waits until each has applied a write and synced its commit index.
fn cluster_with_data() -> Cluster {
    let cluster = Cluster::started(3, &[]);
    write_everywhere(&cluster);
    cluster
}

fn write_everywhere(cluster: &Cluster) {
    // The commit index that covers an entry becomes durable with a later entry.
    for value in ["u", "v", "v"] {
        eventually("the write succeeds", || cluster.node(1).put("/k", value).status == 204);
        eventually("all nodes return the value", || {
            cluster.nodes.iter().all(|node| node.get("/k").text() == value)
        });
    }
}

#[test]
fn wiped_member_is_rejected() {
    let mut cluster = cluster_with_data();
    cluster.node_mut(2).wipe();
    cluster.node_mut(2).start();
    assert_eq!(cluster.node_mut(2).wait().code(), Some(1));
    let log = cluster.node(2).log();
    assert!(log.contains("add it under a new id"), "{log}");
    // The wiped member may have been the leader.
    eventually("the remaining nodes accept a write", || {
        cluster.node(1).put("/k", "w").status == 204
    });
    let address = cluster.addresses.split(',').nth(1).unwrap();
    eventually("node 2 is removed", || matches!(cluster.node(1).delete("/2").status, 204 | 409));
    eventually("node 2 is added again", || cluster.node(1).post("/2?force", address).status == 204);
    cluster.node_mut(2).wipe();
    eventually("the reused id is rejected", || {
        let _ = fs::remove_dir_all(&cluster.node(2).directory);
        cluster.node_mut(2).start_with(&["--join"]);
        cluster.node_mut(2).wait().code() == Some(1)
    });
}

/// Two nodes lose their disks while the third is down. They must wait for it, and halt when it
/// returns. The third node's data is then recovered with `--force-new-cluster`.
#[test]
fn wiped_majority_cannot_overwrite_the_survivor() {
    let mut cluster = cluster_with_data();
    cluster.node_mut(3).kill();
    cluster.node_mut(1).wipe();
    cluster.node_mut(2).wipe();
    cluster.node_mut(1).start();
    cluster.node_mut(2).start();
    for id in [1, 2] {
        eventually("the node waits", || cluster.node(id).get("/k").text().contains("for {n3}"));
    }
    cluster.node_mut(3).start();
    for id in [1, 2] {
        assert_eq!(cluster.node_mut(id).wait().code(), Some(1));
        assert!(cluster.node(id).log().contains("add it under a new id"));
    }
    assert_eq!(cluster.node(3).get("/health").status, 503);
    assert_eq!(cluster.node(3).get("/k?consistency=local").text(), "v");
    force(cluster.node_mut(3));
}

/// Makes `node` the only member, and checks that it still has the data.
fn force(node: &mut Node) {
    node.kill();
    node.start_with(&["--force-new-cluster"]);
    assert!(node.wait().success());
    node.start();
    eventually("the node serves reads on its own", || node.get("/k").text() == "v");
}

#[test]
fn forced_cluster_rejects_old_members_and_accepts_new_ones() {
    let mut cluster = cluster_with_data();
    cluster.nodes.iter_mut().for_each(Node::kill);
    force(cluster.node_mut(1));
    cluster.node_mut(2).start();
    eventually("the old member is rejected", || {
        cluster.node(2).log().contains("this node was removed")
    });
    let address = format!("http://127.0.0.1:{}", free_port());
    let addresses = format!("{},{address}", cluster.addresses);
    let mut fourth = Node::new(&cluster.dir, 4, &addresses, &["--join"]);
    assert_eq!(cluster.node(1).post("/4", &address).status, 204);
    fourth.start();
    eventually("the new member catches up", || fourth.get("/k").text() == "v");
}

/// The old and new clusters have the same flags. Only the IDs of their data directories tell them
/// apart.
#[test]
fn directory_of_an_earlier_cluster_cannot_expel_healthy_members() {
    let mut cluster = cluster_with_data();
    let stale = cluster.dir.path().join("stale");
    cluster.nodes.iter_mut().for_each(Node::kill);
    fs::rename(&cluster.node(1).directory, &stale).unwrap();
    [2, 3].into_iter().for_each(|id| cluster.node_mut(id).wipe());
    cluster.nodes.iter_mut().for_each(Node::start);
    write_everywhere(&cluster);

    cluster.node_mut(1).wipe();
    fs::rename(&stale, &cluster.node(1).directory).unwrap();
    cluster.node_mut(1).start();
    for node in &cluster.nodes[1..] {
        let is_rejection =
            |line: &str| line.contains("cannot reach node 1") && line.contains("id mismatch");
        eventually("node 1 is rejected", || node.log().lines().any(is_rejection));
    }
    eventually("the cluster accepts a write", || cluster.node(2).put("/k", "w").status == 204);
    assert_eq!(cluster.node(1).get("/health").status, 503);
}

#[test]
fn wiped_members_keep_waiting_after_the_witness_is_gone() {
    let mut cluster = cluster_with_data();
    for id in [1, 2] {
        cluster.node_mut(id).wipe();
        cluster.node_mut(id).start();
        assert_eq!(cluster.node_mut(id).wait().code(), Some(1));
    }
    cluster.node_mut(3).kill();
    // Together the two would be a quorum, and would serve an empty store.
    cluster.nodes[..2].iter_mut().for_each(Node::start);
    for node in &cluster.nodes[..2] {
        eventually("the node waits", || node.get("/k").text().contains("waiting for {n3}"));
    }

    // The operator starts over. Being rejected by node 3 has not disabled the new directories.
    cluster.node_mut(3).wipe();
    cluster.node_mut(3).start();
    eventually("a new cluster serves", || cluster.node(1).get("/k").status == 404);
}

/// The copy has the right disk ID, so the loss shows only in the leader's heartbeats.
#[test]
fn member_restored_from_an_old_copy_stays_down() {
    let mut cluster = cluster_with_data();
    let leader = cluster.node(1).wait_for_leader();
    let follower = leader % 3 + 1;
    let term = cluster.node(leader).status("term");
    let directory = cluster.node(follower).directory.clone();
    let copy = directory.with_extension("copy");
    cluster.node_mut(follower).kill();
    assert!(Command::new("cp").arg("-a").args([&directory, &copy]).status().unwrap().success());
    cluster.node_mut(follower).start();
    // The second write ensures that the leader has seen the follower acknowledge the first.
    for value in ["w", "x"] {
        eventually("the write succeeds", || cluster.node(leader).put("/k", value).status == 204);
        eventually("the follower has it", || cluster.node(follower).get("/k").text() == value);
    }
    cluster.node_mut(follower).wipe();
    fs::rename(copy, directory).unwrap();
    cluster.node_mut(follower).start();
    let has_halted = || cluster.node(follower).log().contains("has lost entries");
    eventually("the follower halts", || {
        has_halted() || cluster.node(leader).status("term") != term
    });
    if !has_halted() {
        // An election on a busy machine has erased the leader's record of the follower's log.
        drop(cluster);
        return member_restored_from_an_old_copy_stays_down();
    }
    assert_eq!(cluster.node_mut(follower).wait().code(), Some(1));
    cluster.nodes.iter_mut().for_each(Node::kill);
    let node = cluster.node_mut(follower);
    node.start();
    assert_eq!(node.wait().code(), Some(2));
    assert!(node.log().contains("has lost its original data"));
}

/// Node 2 forgets its vote, and elects a second leader for the same term. Their entries then have the
/// same indexes and terms, and a third leader has no reason to send them again.
#[test]
fn member_stops_if_another_leader_of_the_same_term_has_replaced_its_entries() {
    /// Runs only the nodes `ids`, writes `count` times, and returns the term of those writes.
    fn write_with(cluster: &mut Cluster, ids: [u64; 2], count: usize) -> Option<u64> {
        cluster.nodes.iter_mut().for_each(Node::kill);
        ids.into_iter().for_each(|id| cluster.node_mut(id).start());
        for _ in 0..count {
            eventually("the write succeeds", || cluster.node(2).put("/k", "w").status == 204);
        }
        cluster.node(2).status("last_term")
    }

    eventually("both leaders have the same term", || {
        let mut cluster = cluster_with_data();
        let directory = cluster.node(2).directory.clone();
        let copy = directory.with_extension("copy");
        cluster.nodes.iter_mut().for_each(Node::kill);
        assert!(Command::new("cp").arg("-a").args([&directory, &copy]).status().unwrap().success());

        let forgotten_term = write_with(&mut cluster, [1, 2], 2);
        cluster.node_mut(2).wipe();
        fs::rename(copy, directory).unwrap();
        if write_with(&mut cluster, [2, 3], 5) != forgotten_term {
            return false;
        }

        write_with(&mut cluster, [2, 3], 1);
        cluster.node_mut(1).start();
        assert_eq!(cluster.node_mut(1).wait().code(), Some(2));
        assert!(cluster.node(1).log().contains("may hold the only copy of some writes"));
        true
    });
}

#[test]
fn interrupted_forcing_fails_and_can_be_repeated() {
    let mut cluster = cluster_with_data();
    cluster.nodes.iter_mut().for_each(Node::kill);
    let node = cluster.node_mut(1);
    node.start_with(&["--force-new-cluster"]);
    // The stop request is pending from the start, and forcing takes at least one election timeout.
    assert_eq!(node.stop().code(), Some(1), "{}", node.log());
    force(node);
}

#[test]
fn removed_member_can_be_forced() {
    let mut cluster = cluster_with_data();
    eventually("node 3 is removed", || matches!(cluster.node(1).delete("/3").status, 204 | 409));
    assert!(cluster.node_mut(3).wait().success());
    cluster.nodes.iter_mut().for_each(Node::kill);
    force(cluster.node_mut(3));
}

/// The node's log contains an earlier `--force-new-cluster` membership change, followed by the
/// addition of a second member. Both are replayed on restart.
#[test]
fn member_of_a_shrunk_and_regrown_cluster_can_be_forced() {
    let mut cluster = Cluster::started(1, &[]);
    let node = cluster.node_mut(1);
    assert_eq!(node.put("/k", "v").status, 204);
    assert_eq!(node.post("/v1/members/2?learner", "http://127.0.0.1:9").status, 204);
    assert_eq!(node.delete("/2").status, 204);
    // Node 3 never starts, so the cluster loses its quorum.
    assert_eq!(node.post("/3", "http://127.0.0.1:10").status, 204);
    force(node);
}

/// After `--force-new-cluster`, the node's log conflicts with the logs of its former peers, so they
/// must not form a cluster again.
#[test]
fn forced_cluster_is_separate_from_its_former_members() {
    let mut cluster = cluster_with_data();
    force(cluster.node_mut(1));
    eventually("the old cluster accepts a write", || {
        cluster.node(2).put("/k", "old").status == 204
    });
    let address = cluster.addresses.split(',').nth(1).unwrap();
    assert_eq!(cluster.node(1).post("/v1/members/2?learner&force", address).status, 204);
    eventually("node 2 is rejected", || cluster.node(1).log().contains("cluster id mismatch"));
    assert_eq!(cluster.node(1).get("/k").text(), "v");
}

#[test]
fn node_with_an_empty_log_cannot_be_forced() {
    let mut cluster = Cluster::new(1, "http", &[]);
    let node = cluster.node_mut(1);
    for (flag, code) in [("--bootstrap", 0), ("--force-new-cluster", 2)] {
        node.start_with(&[flag]);
        assert_eq!(node.wait().code(), Some(code), "{flag}");
    }
}
