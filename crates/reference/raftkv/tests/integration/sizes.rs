//! Tests of disk and memory limits, and of chunked snapshot transfer.

use std::time::{Duration, Instant};

use crate::support::{Cluster, Node, bytes_below, curl, eventually, free_port};

#[test]
fn overwrites_keep_disk_and_log_bounded() {
    let options = ["--snapshot-bytes", "1000000", "--catch-up-bytes", "500000"];
    let segments = ["--segment-bytes", "100000"];
    let cluster = Cluster::started(1, &[&options[..], &segments].concat());
    let node = cluster.node(1);
    let value = cluster.dir.file("value", vec![b'v'; 50_000]);
    let body = format!("@{value}");
    let urls: Vec<String> = vec![node.url("/key"); 200];
    let mut arguments = vec!["-XPUT", "--data-binary", &body];
    arguments.extend(urls.iter().map(String::as_str));
    assert_eq!(curl(&arguments).status, 204);
    assert!(node.count_in_log("snapshot taken") >= 5);
    // The requests wrote 10 MB in total.
    let disk = bytes_below(&node.directory);
    assert!(disk < 2_500_000, "{disk} bytes of files");
    let entries = node.status("last_index").unwrap() - node.status("first_index").unwrap();
    assert!(entries < 34, "{entries} entries of 50 KB in the log");
}

#[test]
fn a_full_store_refuses_writes_until_something_is_deleted() {
    let cluster = Cluster::started(1, &["--state-bytes-max", "5000"]);
    let node = cluster.node(1);
    let value = "v".repeat(3_000);
    assert_eq!(node.put("/a", &value).status, 204);
    assert_eq!(node.put("/b", &value).status, 204);
    eventually("the store is full", || node.put("/c", "v").status == 507);
    let refused = node.post("/v1/kv/a", "v");
    assert_eq!((refused.status, refused.header("raftkv-outcome")), (507, Some("failed")));
    assert!(refused.text().contains("limit 5000"), "{}", refused.text());
    assert_eq!(node.get("/a").text(), value);
    assert_eq!(node.delete("/v1/kv/a").status, 204);
    eventually("writes are accepted again", || node.put("/c", "v").status == 204);
}

/// Uses a very small chunk size, so that the snapshot is sent in hundreds of chunks.
#[test]
fn new_member_receives_chunked_snapshot_during_writes() {
    let options = ["--snapshot-chunk-bytes", "10000", "--snapshot-bytes", "500000"];
    // The leader must stay in office, even on a busy machine.
    let options =
        [&options[..], &["--catch-up-bytes", "100000", "--election-millis", "3000"]].concat();
    let cluster = Cluster::started(3, &options);
    let leader = cluster.node(cluster.node(1).wait_for_leader());
    let value = cluster.dir.file("value", vec![b'v'; 50_000]);
    let body = format!("@{value}");
    let many = leader.url("/key-[1-100]");
    assert_eq!(curl(&[&many, "-XPUT", "--data-binary", &body]).status, 204);
    eventually("the log is compacted", || leader.status("first_index") > Some(1));
    let term = leader.status("term");

    let address = format!("http://127.0.0.1:{}", free_port());
    let addresses = format!("{},{address}", cluster.addresses);
    let began = Instant::now();
    let join = ["--join", "--snapshot-receive-rate", "1500000"];
    let mut fourth = Node::new(&cluster.dir, 4, &addresses, &[&options[..], &join].concat());
    fourth.start();
    assert_eq!(leader.post("/4", &address).status, 204);
    let mut written = 0;
    eventually("the snapshot is installed", || {
        written += 1;
        assert_eq!(leader.put("/counter", &written.to_string()).status, 204);
        fourth.count_in_log("snapshot installed") > 0
    });
    assert!(
        began.elapsed() > Duration::from_secs(3),
        "5 MB arrived faster than the rate limit allows"
    );
    eventually("the new member catches up", || {
        fourth.status("applied") == leader.status("applied")
    });
    assert_eq!(fourth.get("/counter?consistency=local").text(), written.to_string());
    assert_eq!(fourth.get("/key-100?consistency=local").body.len(), 50_000);
    assert_eq!(leader.count_in_log("snapshot sent"), 1);
    assert_eq!(leader.status("term"), term, "the transfer caused an election");
    // The node can restart from the snapshot that it received in chunks.
    fourth.kill();
    fourth.start();
    fourth.wait_for_leader();
    assert_eq!(fourth.get("/key-1").body.len(), 50_000);
}
