//! Tests that an empty data directory never takes the place of a lost one.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use crate::support::{Cluster, Node, RAFTKV_BIN, TempDir, eventually, free_port};

/// Waits until `node` refuses requests with a reason that contains `text`.
fn wait_for_refusal(node: &Node, text: &str) {
    eventually(text, || node.get("/health").text().contains(text));
    let refused = node.put("/k", "refused");
    assert_eq!((refused.status, refused.header("raftkv-outcome")), (503, Some("failed")));
}

#[test]
fn empty_directory_is_refused_with_the_command_that_initializes_it() {
    let mut cluster = Cluster::new(1, "http", &["--allow-host", "needs quotes"]);
    let node = cluster.node_mut(1);
    fs::create_dir(&node.directory).unwrap();
    let compat = ["--compat=raftexample", "--require-bootstrap"];
    for flags in [&["--force-new-cluster"][..], &["--join"], &compat, &[]] {
        node.start_with(flags);
        assert_eq!(node.wait().code(), Some(2), "{flags:?}");
    }

    let log = node.log();
    assert!(log.contains("raftkv conf del 1"), "{log}");
    let command = log.lines().rfind(|line| line.ends_with(" --bootstrap")).unwrap();
    let bootstrap = || Command::new("sh").args(["-c", command]).output().unwrap().status.code();
    assert_eq!([bootstrap(), bootstrap()], [Some(0), Some(2)]);
    assert_eq!(fs::metadata(&node.directory).unwrap().permissions().mode() & 0o777, 0o700);
    node.start_with(&["--require-bootstrap"]);
    node.wait_for_leader();
}

#[test]
fn bootstrap_needs_no_token() {
    let dir = TempDir::new();
    let mut bootstrap = Command::new(RAFTKV_BIN);
    bootstrap.args(["--bootstrap", "--cluster=http://192.0.2.1:9021", "--token-file=absent"]);
    assert!(bootstrap.current_dir(dir.path()).output().unwrap().status.success());
}

#[test]
fn imitation_of_raftexample_needs_no_bootstrap() {
    let mut cluster = Cluster::new(1, "http", &["--compat=raftexample"]);
    let node = cluster.node_mut(1);
    fs::create_dir(&node.directory).unwrap();
    node.start();
    node.wait_for_leader();
}

#[test]
fn cluster_forms_once_every_founder_has_started() {
    let mut cluster = Cluster::new(3, "http", &[]);
    cluster.nodes[..2].iter_mut().for_each(Node::start);
    for node in &cluster.nodes[..2] {
        wait_for_refusal(node, "waiting for {n3}: a first start needs every node");
    }
    assert!(cluster.node_mut(1).terminate().success());

    cluster.node_mut(1).start();
    cluster.node_mut(3).start();
    eventually("the write succeeds", || cluster.node(3).put("/k", "v").status == 204);
}

#[test]
fn founder_that_lost_its_disk_is_rejected_even_with_join() {
    for flags in [&[][..], &["--join"]] {
        // The cluster has only just formed, so its log need not have any disk IDs yet.
        let mut cluster = Cluster::started(3, &[]);
        cluster.node_mut(2).wipe();
        cluster.node_mut(2).start_with(flags);
        assert_eq!(cluster.node_mut(2).wait().code(), Some(1));
        assert!(cluster.node(2).log().contains("add it under a new id"));
        eventually("the others serve", || cluster.node(1).put("/k", "v").status == 204);
    }
}

#[test]
fn added_member_that_lost_its_disk_waits_for_a_majority_of_the_others() {
    let mut cluster = Cluster::started(3, &[]);
    let address = format!("http://127.0.0.1:{}", free_port());
    eventually("node 4 is added", || cluster.node(1).post("/4", &address).status == 204);
    eventually("node 3 knows", || cluster.node(3).get("/v1/members").text().contains(&address));

    // Node 3 misses the start of node 4, so only the other two can recognize its disk.
    cluster.node_mut(3).kill();
    let addresses = format!("{},{address}", cluster.addresses);
    let mut fourth = Node::new(&cluster.dir, 4, &addresses, &["--join"]);
    fourth.start();
    eventually("node 4 serves", || fourth.put("/k", "v").status == 204);
    cluster.nodes.iter_mut().for_each(Node::kill);
    fourth.wipe();

    cluster.node_mut(3).start();
    fourth.start();
    eventually("node 3 connects", || cluster.node(3).log().contains("yet to complete its first"));
    wait_for_refusal(&fourth, "waiting");

    cluster.node_mut(1).start();
    assert_eq!(fourth.wait().code(), Some(1));
    assert_eq!(fourth.count_in_log("joined cluster"), 1);
}

/// Adds a voter to `cluster` without starting it, and waits until the running nodes know of it.
fn add_voter(cluster: &mut Cluster, running: &[u64]) {
    let id = cluster.nodes.len() as u64 + 1;
    let address = format!("http://127.0.0.1:{}", free_port());
    let path = format!("/v1/members/{id}");
    eventually("the node is added", || cluster.node(1).post(&path, &address).status == 204);
    for &member in running {
        let members = || cluster.node(member).get("/v1/members").text();
        eventually("the member knows its address", || members().contains(&address));
    }

    cluster.addresses = format!("{},{address}", cluster.addresses);
    cluster.nodes.push(Node::new(&cluster.dir, id, &cluster.addresses, &["--join"]));
}

#[test]
fn third_voter_waits_for_both_others_even_if_one_seems_lost() {
    let mut cluster = Cluster::started(2, &[]);
    eventually("the write succeeds", || cluster.node(1).put("/k", "v").status == 204);
    add_voter(&mut cluster, &[1, 2]);

    // Node 2 is bootstrapped and started on the wrong directory once.
    let original = cluster.dir.path().join("original");
    cluster.node_mut(2).kill();
    fs::rename(&cluster.node(2).directory, &original).unwrap();
    cluster.node_mut(2).start();
    assert_eq!(cluster.node_mut(2).wait().code(), Some(1));

    cluster.node_mut(3).start();
    wait_for_refusal(cluster.node(3), "waiting for {n2}");
    wait_for_refusal(cluster.node(3), "--force-new-cluster");

    cluster.node_mut(2).wipe();
    fs::rename(&original, &cluster.node(2).directory).unwrap();
    cluster.node_mut(2).start();
    eventually("node 3 serves", || cluster.node(3).get("/k").text() == "v");
}

#[test]
fn member_that_names_only_itself_reaches_a_founder_that_missed_its_addition() {
    let mut cluster = Cluster::started(3, &[]);
    cluster.node_mut(3).kill();
    let address = format!("http://127.0.0.1:{}", free_port());
    let add = || cluster.node(1).post("/v1/members/9?learner", &address).status;
    eventually("node 9 is added", || add() == 204);

    let mut added = Node::new(&cluster.dir, 9, &format!("9={address}"), &["--join"]);
    added.start();
    let third = cluster.addresses.split(',').nth(2).unwrap();
    eventually("node 9 knows node 3", || added.get("/v1/members").text().contains(third));
}

/// Returns a cluster that node 1 has founded alone, with a second member and one key.
fn grown_cluster() -> (Cluster, Node, String) {
    let cluster = Cluster::started(1, &[]);
    let address = format!("http://127.0.0.1:{}", free_port());
    let addresses = format!("{},{address}", cluster.addresses);
    let mut second = Node::new(&cluster.dir, 2, &addresses, &["--join"]);
    second.start();
    wait_for_refusal(&second, "waiting to be added");

    eventually("node 2 is added", || cluster.node(1).post("/2", &address).status == 204);
    eventually("node 2 serves", || second.put("/k", "v").status == 204);
    (cluster, second, addresses)
}

#[test]
fn only_founder_asks_the_other_nodes_in_its_flags() {
    let (mut cluster, mut second, addresses) = grown_cluster();
    second.kill();
    cluster.node_mut(1).wipe();

    let mut first = Node::new(&cluster.dir, 1, &addresses, &[]);
    first.start();
    wait_for_refusal(&first, "waiting for {n2}");
    second.start();
    assert_eq!(first.wait().code(), Some(1));
}

#[test]
fn member_of_an_earlier_cluster_cannot_stop_a_sole_founder() {
    let (mut cluster, _second, _) = grown_cluster();
    let first = cluster.node_mut(1);
    first.wipe();
    first.start();
    eventually("node 2 is rejected", || first.log().contains("cluster id mismatch"));
    eventually("node 1 serves", || first.put("/new", "v").status == 204);

    first.kill();
    first.start();
    eventually("node 1 still has its data", || first.get("/new").text() == "v");
}

#[test]
fn failed_first_write_of_the_log_is_retried_at_the_next_start() {
    let mut cluster = Cluster::new(1, "http", &[]);
    let node = cluster.node_mut(1);

    // A directory in the segment's place makes its first write fail, and no other.
    node.start_with(&["--bootstrap"]);
    assert!(node.wait().success());
    let segment = node.directory.join("wal/0000000000000001.wal");
    fs::create_dir_all(&segment).unwrap();
    node.start();
    assert_eq!(node.wait().code(), Some(1));
    assert!(node.log().contains("(disk-failed): append of wal/"), "{}", node.log());

    fs::remove_dir(segment).unwrap();
    node.start();
    eventually("the write succeeds", || node.put("/k", "v").status == 204);
}
