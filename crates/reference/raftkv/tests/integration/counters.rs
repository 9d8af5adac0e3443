//! Runs the `counters` example, a custom state machine, as a real cluster.

use std::path::Path;

use crate::support::{Cluster, Node, RAFTKV_BIN, curl, eventually};

/// Takes the next ticket number. The session makes retries safe.
fn ticket(node: &Node, session: &str, number: u64) -> String {
    let headers = [format!("Raftkv-Session: {session}"), format!("Raftkv-Sequence: {number}")];
    let url = node.url("/v1/call/tickets");
    let request = || curl(&[&url, "-d", "counter.next", "-H", &headers[0], "-H", &headers[1]]);
    let mut ticket = String::new();
    eventually("the call succeeds", || {
        let response = request();
        ticket = response.text();
        response.status == 200
    });
    ticket
}

#[test]
fn counters_survive_chunked_snapshot_and_full_restart() {
    let example = Path::new(RAFTKV_BIN).with_file_name("examples/counters");
    assert!(
        example.is_file(),
        "{} is missing; run `cargo build --example counters`",
        example.display()
    );
    let flags = ["--snapshot-every=10", "--catch-up-entries=2", "--snapshot-chunk-bytes=64"];
    let mut cluster = Cluster::new(3, "http", &flags);
    cluster.nodes.iter_mut().for_each(|node| node.program.clone_from(&example));
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.node(3).wait_for_leader();
    cluster.node_mut(3).kill();
    let first = cluster.node(1);
    let mut session = String::new();
    eventually("a session opens", || {
        let response = first.post("/v1/session", "");
        session = response.text().matches(char::is_numeric).collect();
        response.status == 201
    });
    assert_eq!([1, 2].map(|number| ticket(first, &session, number)), ["1", "2"]);
    eventually("the log is compacted", || {
        first.post("/v1/call/other-[1-30]", "counter.add 5");
        cluster.nodes[..2].iter().all(|node| node.status("first_index") > Some(20))
    });
    assert_eq!([first.put("/k", "v").status, first.get("/v1/kv").status], [501, 501]);
    assert!(first.post("/v1/call/k", "counter.nxt").text().contains("counter.next"));

    cluster.node_mut(3).start();
    eventually("node 3 catches up", || cluster.node(3).get("/tickets").text() == "2");
    assert!(cluster.node(3).count_in_log("snapshot installed") > 0);
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::start);
    assert_eq!([2, 3].map(|number| ticket(cluster.node(3), &session, number)), ["2", "3"]);

    let node = cluster.node_mut(1);
    node.kill();
    node.program = RAFTKV_BIN.into();
    node.start();
    assert_eq!(
        node.wait().code(),
        Some(2),
        "raftkv must reject the data directory of another service"
    );
}
