//! Tests that raftkv behaves as documented in the tutorial of etcd's raftexample.

use crate::support::{Cluster, Node, eventually, free_port};

#[test]
fn single_node_keeps_data_across_restart() {
    let mut cluster = Cluster::started(1, &[]);
    let node = cluster.node(1);
    assert_eq!(node.put("/my-key", "hello").status, 204);
    assert_eq!(node.get("/my-key").text(), "hello");
    assert_eq!(node.get("/other-key").status, 404);
    let node = cluster.node_mut(1);
    node.kill();
    node.start();
    node.wait_for_leader();
    assert_eq!(node.get("/my-key").text(), "hello");
}

#[test]
fn three_nodes_survive_crash_and_membership_changes() {
    let mut cluster = Cluster::started(3, &[]);
    // Every node accepts writes, and all nodes return the latest value.
    for id in 1..=3 {
        cluster.node(id).wait_for_leader();
        let value = format!("from-{id}");
        assert_eq!(cluster.node(id).put("/my-key", &value).status, 204);
        for other in 1..=3 {
            assert_eq!(cluster.node(other).get("/my-key").text(), value, "{id} {other}");
        }
    }

    // Kill the leader, then restart it.
    let leader = cluster.node(1).wait_for_leader();
    let other = leader % 3 + 1;
    cluster.node_mut(leader).kill();
    eventually("a new leader accepts a write", || {
        cluster.node(other).put("/my-key", "foo").status == 204
    });
    assert_eq!(cluster.node(other).get("/my-key").text(), "foo");
    assert_eq!(cluster.node(leader).get("/my-key").status, 0);
    cluster.node_mut(leader).start();
    cluster.node(leader).wait_for_leader();
    assert_eq!(cluster.node(leader).get("/my-key").text(), "foo");

    // Add a member through a follower.
    let address = format!("http://127.0.0.1:{}", free_port());
    let leader = cluster.node(1).wait_for_leader();
    let asked = leader % 3 + 1;
    assert_eq!(cluster.node(asked).post("/4", &address).status, 204);
    let addresses = format!("{},{address}", cluster.addresses);
    let mut fourth = Node::new(&cluster.dir, 4, &addresses, &["--join"]);
    fourth.start();
    fourth.wait_for_leader();
    assert_eq!(fourth.get("/my-key").text(), "foo");
    assert_eq!(fourth.put("/my-key", "four").status, 204);

    // Remove a member, which then exits.
    assert_eq!(fourth.delete(&format!("/{asked}")).status, 204);
    assert!(cluster.node_mut(asked).wait().success());
    assert!(cluster.node(asked).log().contains("this node was removed from the cluster"));
    let remaining = asked % 3 + 1;
    assert_eq!(cluster.node(remaining).get("/my-key").text(), "four");

    // After a restart with the original flags, all remaining members find each other, including the
    // new one.
    cluster.nodes.iter_mut().for_each(Node::kill);
    fourth.kill();
    fourth.start();
    for id in (1..=3).filter(|&id| id != asked) {
        cluster.node_mut(id).start();
    }
    fourth.wait_for_leader();
    assert_eq!(fourth.get("/my-key").text(), "four");
    let members = fourth.get("/v1/members").text();
    assert!(members.contains(&address) && !members.contains(&format!("\"id\": {asked},")));
}

#[test]
fn node_removed_while_down_exits_on_restart() {
    let mut cluster = Cluster::started(3, &[]);
    cluster.node_mut(3).kill();
    eventually("the remaining nodes accept a write", || {
        cluster.node(1).put("/k", "v").status == 204
    });
    eventually("node 3 is removed", || matches!(cluster.node(2).delete("/3").status, 204 | 409));
    cluster.node_mut(3).start();
    assert!(cluster.node_mut(3).wait().success());
    assert!(
        cluster.node(3).log().contains("this node was removed from the cluster"),
        "{}",
        cluster.node(3).log()
    );
    assert_eq!(cluster.node(1).get("/k").text(), "v");

    // A removed node can be added again by force if it still has its data directory.
    let address = cluster.addresses.split(',').nth(2).unwrap().to_owned();
    assert_eq!(cluster.node(1).post("/3?force", &address).status, 204);
    cluster.node_mut(3).start();
    cluster.node(3).wait_for_leader();
    assert_eq!(cluster.node(3).put("/k", "w").status, 204);
    assert_eq!(cluster.node(3).get("/k").text(), "w");
}

#[test]
fn lagging_member_receives_a_snapshot() {
    let options = ["--snapshot-every", "20", "--catch-up-entries", "5", "--segment-bytes", "1024"];
    let mut cluster = Cluster::started(3, &options);
    cluster.node_mut(3).kill();
    for number in 0..60 {
        // The killed node may have been the leader.
        let node = cluster.node(1 + number % 2);
        eventually("the write succeeds", || {
            node.put("/k", &format!("value-{number}")).status == 204
        });
    }
    cluster.node_mut(3).start();
    let third = cluster.node(3);
    eventually("node 3 catches up", || third.get("/k?consistency=local").text() == "value-59");
    assert!(third.count_in_log("snapshot installed") > 0);
    assert_eq!(third.get("/k").text(), "value-59");
}
