//! Tests of the command-line client: leader discovery, retries and exit codes.

use std::net::TcpListener;

use serde_json::Value as Json;

use crate::support::{Cluster, Node, eventually, free_port, raftkv};

/// Runs the client and returns its exit code, standard output and standard error.
fn run(servers: &str, arguments: &[&str]) -> (i32, String, String) {
    let output = raftkv(&[arguments, &["--servers", servers]].concat());
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).unwrap();
    (output.status.code().unwrap(), text(output.stdout), text(output.stderr))
}

fn servers(cluster: &Cluster) -> String {
    cluster.nodes.iter().map(|node| node.url("")).collect::<Vec<_>>().join(",")
}

/// Waits until `raftkv status` shows a leader, and returns its id.
fn leader(servers: &str) -> u64 {
    let mut leader = None;
    eventually("a node reports that it is the leader", || {
        let (_, text, _) = run(servers, &["status", "--json"]);
        let mut rows = text.lines().map(|line| serde_json::from_str::<Json>(line).unwrap());
        let row = rows.find(|row| row["status"]["role"] == "leader");
        leader = row.and_then(|row| row["status"]["id"].as_u64());
        leader.is_some()
    });
    leader.unwrap()
}

#[test]
fn key_commands_work_across_a_failover() {
    let mut cluster = Cluster::started(3, &[]);
    let servers = &servers(&cluster);
    let ok = |arguments: &[&str], out: &str| {
        let (code, stdout, stderr) = run(servers, arguments);
        assert_eq!((code, stdout.as_str()), (0, out), "{arguments:?}: {stderr}");
    };
    ok(&["put", "a key/1", "v1"], "");
    ok(&["append", "a key/1", ";v2"], "");
    ok(&["get", "a key/1"], "v1;v2");
    ok(&["cas", "a key/1", "v3", "--expect", "v1;v2"], "");
    ok(&["cas", "new", "n", "--expect-absent"], "");
    let (code, _, stderr) = run(servers, &["cas", "new", "m", "--expect-absent"]);
    assert!(code == 1 && stderr.contains("expected value"), "{code} {stderr}");
    cluster.node_mut(leader(servers)).kill();
    // The remaining nodes elect a new leader, which the client must find.
    ok(&["put", "after", "x"], "");
    ok(&["get", "a key/1"], "v3");
    ok(&["delete", "a key/1"], "");
    let (code, stdout, stderr) = run(servers, &["get", "a key/1"]);
    assert_eq!((code, stdout.as_str(), stderr.trim()), (1, "", "error: no such key"));
    let (_, table, _) = run(servers, &["status"]);
    assert_eq!(table.lines().count(), 4, "{table}");
    assert!(table.contains("connection refused") && table.contains("leader"), "{table}");
}

#[test]
fn membership_and_transfer_commands_work() {
    let cluster = Cluster::started(3, &[]);
    let servers = &servers(&cluster);
    let next = 1 + leader(servers) % 3;
    let (code, _, stderr) = run(servers, &["transfer", &next.to_string()]);
    assert_eq!(code, 0, "{stderr}");
    eventually("leadership is transferred", || leader(servers) == next);

    let address = format!("http://127.0.0.1:{}", free_port());
    let (code, _, stderr) = run(servers, &["conf", "add", "4", &address]);
    assert_eq!(code, 0, "{stderr}");
    let addresses = format!("{},{address}", cluster.addresses);
    let mut fourth = Node::new(&cluster.dir, 4, &addresses, &["--join"]);
    fourth.start();
    let (_, members, _) = run(servers, &["conf", "get"]);
    assert!(members.contains(&format!("4    voter    {address}")), "{members}");
    let (code, _, stderr) = run(servers, &["conf", "del", "4"]);
    assert_eq!(code, 0, "{stderr}");
    // Removing a node that is not a member fails.
    let (code, _, stderr) = run(servers, &["conf", "del", "9"]);
    assert_eq!(code, 3, "{stderr}");
    assert!(fourth.wait().success());
}

#[test]
fn failures_have_distinct_exit_codes() {
    let address = {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.local_addr().unwrap()
    };
    let nobody = format!("http://{address}");
    let (code, _, stderr) = run(&nobody, &["put", "k", "v", "--within-millis", "300"]);
    assert!(code == 3 && stderr.contains("connection refused"), "{code} {stderr}");
    // This server accepts the connection but never responds.
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let silent = format!("http://{}", listener.local_addr().unwrap());
    let (code, _, stderr) = run(&silent, &["conf", "del", "3", "--within-millis", "300"]);
    assert!(code == 4 && stderr.contains("outcome of the request is unknown"), "{code} {stderr}");
    for (arguments, expected) in [
        (&["get", "k"][..], "expected http://HOST:PORT"),
        (&["cas", "k", "v"][..], "--expect"),
        (&["cas", "k", "v", "--expect", "a", "--expect-absent"][..], "cannot be used"),
        (&["get", "k", "--consistency", "sometimes"][..], "read-index"),
    ] {
        let (code, _, stderr) = run("nonsense", arguments);
        assert!(code == 2 && stderr.contains(expected), "{code} {stderr}");
    }
}
