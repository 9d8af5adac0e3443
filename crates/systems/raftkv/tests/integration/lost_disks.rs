//! Recovery from lost disks, including `--force-new-cluster`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use crate::support::{Cluster, Node, eventually, free_port};

/// Starts three nodes and waits until each has durably recorded the disk ids of all of them.
fn acquainted() -> Cluster {
    let cluster = Cluster::started(3, &[]);
    eventually("the disks are known", || {
        let members = cluster.nodes.iter().map(|node| node.get("/v1/members").text());
        members.into_iter().all(|members| members.contains("disk") && !members.contains("null"))
    });
    // The commit index that covers those records becomes durable with a later entry.
    for value in ["u", "v", "v"] {
        eventually("it is written", || cluster.node(1).put("/k", value).status == 204);
        eventually("all have it", || {
            cluster.nodes.iter().all(|node| node.get("/k").text() == value)
        });
    }
    cluster
}

fn lose_disk(cluster: &mut Cluster, id: u64) {
    cluster.node_mut(id).kill();
    fs::remove_dir_all(&cluster.node(id).directory).unwrap();
}

#[test]
fn a_member_without_its_disk_is_refused() {
    let mut cluster = acquainted();
    lose_disk(&mut cluster, 2);
    cluster.node_mut(2).start();
    assert_eq!(cluster.node_mut(2).wait().code(), Some(1));
    let log = cluster.node(2).log();
    assert!(log.contains("add it under a new id"), "{log}");
    // The wiped member may have been the leader.
    eventually("the rest goes on", || cluster.node(1).put("/k", "w").status == 204);
    let address = cluster.addresses.split(',').nth(1).unwrap();
    eventually("it is removed", || matches!(cluster.node(1).delete("/2").status, 204 | 409));
    eventually("it is added", || cluster.node(1).post("/2", address).status == 204);
    lose_disk(&mut cluster, 2);
    eventually("the old id is still refused", || {
        cluster.node_mut(2).start_with(&["--join"]);
        cluster.node_mut(2).wait().code() == Some(1)
    });
}

/// Two wiped nodes unknowingly bootstrap a new cluster. They halt when the third node returns, and
/// its data is recovered with `--force-new-cluster`.
#[test]
fn a_majority_without_its_disks_does_not_take_over_the_rest() {
    let mut cluster = acquainted();
    cluster.node_mut(3).kill();
    lose_disk(&mut cluster, 1);
    lose_disk(&mut cluster, 2);
    cluster.node_mut(1).start();
    cluster.node_mut(2).start();
    cluster.node(1).wait_for_leader();
    assert_eq!(cluster.node(1).get("/k").status, 404);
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
    eventually("it serves alone", || node.get("/k").text() == "v");
}

#[test]
fn a_forced_cluster_refuses_old_members_and_takes_new_ones() {
    let mut cluster = acquainted();
    cluster.nodes.iter_mut().for_each(Node::kill);
    force(cluster.node_mut(1));
    cluster.node_mut(2).start();
    eventually("it is refused", || cluster.node(2).log().contains("this node was removed"));
    let address = format!("http://127.0.0.1:{}", free_port());
    let addresses = format!("{},{address}", cluster.addresses);
    let mut fourth = Node::new(&cluster.place, 4, &addresses, &["--join"]);
    assert_eq!(cluster.node(1).post("/4", &address).status, 204);
    fourth.start();
    eventually("it has the data", || fourth.get("/k").text() == "v");
}

#[test]
fn founding_is_asked_for_once() {
    let mut cluster = Cluster::new(1, "http", &["--require-bootstrap"]);
    let exit = |node: &mut Node, flags: &[&str]| {
        node.start_with(flags);
        node.wait().code().unwrap()
    };
    let node = cluster.node_mut(1);
    fs::create_dir(&node.directory).unwrap();
    let starts: [&[&str]; 4] = [&[], &["--force-new-cluster"], &["--bootstrap"], &["--bootstrap"]];
    assert_eq!(starts.map(|flags| exit(node, flags)), [2, 2, 0, 2]);
    assert_eq!(fs::metadata(&node.directory).unwrap().permissions().mode() & 0o777, 0o700);
    node.start();
    node.wait_for_leader();
    lose_disk(&mut cluster, 1);
    assert_eq!(exit(cluster.node_mut(1), &[]), 2);
}
