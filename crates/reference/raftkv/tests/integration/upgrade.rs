//! Tests that the data directories and the running clusters of earlier releases keep working.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::Value as Json;

use crate::support::{Cluster, Node, RAFTKV_BIN, curl, eventually, free_port};

/// Returns the lines of a node's key listing without its trailer, or `None` if it can't serve one.
fn listing(node: &Node) -> Option<Vec<String>> {
    let response = node.get("/v1/kv");
    let text = response.text();
    let pairs = text.lines().filter(|line| !line.starts_with('#'));
    (response.status == 200).then(|| pairs.map(str::to_owned).collect())
}

fn cluster_id(node: &Node) -> String {
    let status: Json = serde_json::from_slice(&node.get("/v1/status").body).unwrap();
    status["cluster_id"].as_str().unwrap().to_owned()
}

#[test]
fn frozen_directories_open_whole() {
    open_frozen("format-5", "93806a59bc9a678a");
    open_frozen("founders", "9e6704521777b12d");
}

fn open_frozen(folder: &str, expected_id: &str) {
    let frozen = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/frozen").join(folder);
    let keys = fs::read_to_string(frozen.join("keys.txt")).unwrap();
    let keys: Vec<String> = keys.lines().map(str::to_owned).collect();

    // The log has this address for node 4, so keep other programs from answering there.
    let _former_address = TcpListener::bind("127.0.0.1:19374");
    let mut cluster = Cluster::new(4, "http", &[]);
    for (id, node) in (1..).zip(&mut cluster.nodes) {
        let original = frozen.join(format!("node-{id}"));
        let copied = Command::new("cp").arg("-R").args([&original, &node.directory]).status();
        assert!(copied.unwrap().success());
        node.start();
    }

    for node in &cluster.nodes {
        eventually("the node serves", || listing(node).is_some());
        assert_eq!(listing(node).unwrap(), keys);
        assert_eq!(cluster_id(node), expected_id);
        assert_eq!(node.count_in_log("snapshot installed"), 0, "its own files must be enough");
    }

    // The members still recognize each other's disks.
    cluster.node_mut(2).wipe();
    cluster.node_mut(2).start();
    assert_eq!(cluster.node_mut(2).wait().code(), Some(1));
    eventually("the others serve", || cluster.node(4).put("/k", "v").status == 204);
}

/// Writes new keys to each of `urls` in turn, until `stop` is set. Returns the acknowledged ones.
fn write_until(stop: &AtomicBool, urls: &[String]) -> Vec<String> {
    let mut acknowledged = Vec::new();
    for (number, url) in urls.iter().cycle().enumerate() {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        if curl(&[&format!("{url}/load-{number}"), "-XPUT", "-dv"]).status == 204 {
            acknowledged.push(format!("load-{number} v"));
        }
    }
    acknowledged
}

/// Adds the next node to `cluster`, runs it with `program`, and waits until it serves.
fn add_member(cluster: &mut Cluster, program: &str, flags: &[&str]) {
    let id = cluster.nodes.len() as u64 + 1;
    let address = format!("http://127.0.0.1:{}", free_port());
    let path = format!("/v1/members/{id}");
    eventually("the node is added", || cluster.node(1).post(&path, &address).status == 204);

    cluster.addresses = format!("{},{address}", cluster.addresses);
    let mut node = Node::new(&cluster.dir, id, &cluster.addresses, &[flags, &["--join"]].concat());
    node.program = program.into();
    node.start();
    eventually("the new member serves", || listing(&node).is_some());
    cluster.nodes.push(node);
}

#[test]
#[ignore = "needs the path of an earlier release's binary in RAFTKV_PREVIOUS"]
fn manual_rolling_upgrade_under_load_loses_nothing() {
    let previous = std::env::var("RAFTKV_PREVIOUS").unwrap();
    let flags = ["--snapshot-every=20", "--catch-up-entries=5"];
    let mut cluster = Cluster::new(3, "http", &flags);
    for node in &mut cluster.nodes {
        node.program = previous.clone().into();
        node.start();
    }

    // Give the old cluster data, a snapshot and an added member.
    eventually("the log is compacted", || {
        cluster.node(1).put("/old-[1-30]", "v");
        cluster.nodes.iter().all(|node| node.status("first_index") > Some(1))
    });
    add_member(&mut cluster, &previous, &flags);
    let old_keys = listing(cluster.node(1)).unwrap();
    let old_id = cluster_id(cluster.node(1));

    // Upgrade one node at a time. Halfway, each release also has to admit a member of the other.
    let stop = AtomicBool::new(false);
    let urls: Vec<String> = cluster.nodes.iter().map(|node| node.url("/v1/kv")).collect();
    let new_keys = std::thread::scope(|scope| {
        let writer = scope.spawn(|| write_until(&stop, &urls));
        let upgrade = scope.spawn(|| {
            for id in [1, 2, 3, 4, 6] {
                if id == 2 {
                    add_member(&mut cluster, RAFTKV_BIN, &flags);
                    add_member(&mut cluster, &previous, &flags);
                }

                let node = cluster.node_mut(id);
                assert!(node.terminate().success());
                node.program = RAFTKV_BIN.into();
                node.start();
                eventually("the upgraded node serves", || listing(node).is_some());
                let applied = node.status("applied").map(|index| index + 20);
                eventually("the load goes on", || node.status("applied") > applied);
            }
        });

        let upgraded = upgrade.join();
        stop.store(true, Ordering::Relaxed);
        upgraded.unwrap();
        writer.join().unwrap()
    });

    eprintln!("{} writes were acknowledged during the upgrade", new_keys.len());
    for node in &cluster.nodes {
        let keys = listing(node).unwrap();
        for key in old_keys.iter().chain(&new_keys) {
            assert!(keys.contains(key), "{key} is missing");
        }
        assert_eq!(cluster_id(node), old_id);
    }
}
