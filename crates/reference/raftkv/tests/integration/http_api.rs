//! Tests of the HTTP API, including how it reports successful, failed and unknown outcomes.

use crate::support::{Cluster, curl, eventually, raftkv};

#[test]
fn compare_append_and_delete() {
    let cluster = Cluster::started(1, &[]);
    let node = cluster.node(1);
    let key = "/v1/kv/a%2Fb";
    assert_eq!(node.put(&format!("{key}?expect=x"), "y").status, 412);
    assert_eq!(node.put(&format!("{key}?expect-absent"), "one").status, 204);
    assert_eq!(node.put(&format!("{key}?expect-absent"), "two").status, 412);
    assert_eq!(node.put(&format!("{key}?expect=one"), "two").status, 204);
    assert_eq!(node.post(key, "+").status, 204);
    let response = node.get("/a/b");
    assert_eq!((response.status, response.text()), (200, "two+".to_owned()));
    assert_eq!(response.header("raftkv-path"), Some("read-index"));
    for (mode, path) in [("lease", "lease"), ("log", "log"), ("local", "local")] {
        let response = node.get(&format!("/a/b?consistency={mode}"));
        assert_eq!(response.text(), "two+", "{mode}");
        // Until a heartbeat round has established the lease, the read falls back to ReadIndex.
        let served = response.header("raftkv-path").unwrap();
        assert!(served == path || (mode == "lease" && served == "read-index"), "{served}");
    }
    assert_eq!(node.delete(key).status, 204);
    assert_eq!(node.get(key).status, 404);
}

#[test]
fn a_retry_in_a_session_takes_effect_once() {
    let cluster = Cluster::started(1, &[]);
    let node = cluster.node(1);
    let opened = node.post("/v1/session", "");
    assert_eq!(opened.status, 201, "{opened:?}");
    let session: u64 = opened
        .text()
        .trim()
        .strip_prefix("{\"session\":")
        .and_then(|rest| rest.strip_suffix('}'))
        .and_then(|number| number.parse().ok())
        .unwrap();
    let append = |sequence: u64| {
        curl(&[
            &node.url("/v1/kv/k"),
            "-XPOST",
            "-dx",
            "-H",
            &format!("Raftkv-Session: {session}"),
            "-H",
            &format!("Raftkv-Sequence: {sequence}"),
        ])
    };
    assert_eq!(append(1).header("raftkv-path"), Some("log"));
    assert_eq!(append(1).header("raftkv-path"), Some("session"));
    assert_eq!(node.get("/k").text(), "x");
    assert_eq!(append(2).status, 204);
    assert_eq!(append(1).status, 409);
    assert_eq!(node.get("/k").text(), "xx");
}

#[test]
fn requests_without_quorum_fail_or_are_unknown() {
    let mut cluster =
        Cluster::started(3, &["--request-millis", "1500", "--election-millis", "1000"]);
    let leader = cluster.node(1).wait_for_leader();
    assert_eq!(cluster.node(leader).put("/k", "v").status, 204);
    for id in (1..=3).filter(|&id| id != leader) {
        cluster.node_mut(id).kill();
    }
    let node = cluster.node(leader);
    let write = node.put("/k", "w");
    assert_eq!(write.status, 503, "{write:?}");
    assert_eq!(write.header("raftkv-outcome"), Some("unknown"));
    assert_eq!(write.header("retry-after"), Some("1"));
    let read = node.get("/k");
    assert_eq!((read.status, read.header("raftkv-outcome")), (503, Some("failed")));
    assert_eq!(node.get("/k?consistency=local").text(), "v");
    eventually("the leader steps down", || node.get("/health").status == 503);
    let write = node.put("/k", "x");
    assert_eq!((write.status, write.header("raftkv-outcome")), (503, Some("failed")));
}

#[test]
fn compat_mode_acknowledges_uncommitted_writes() {
    let mut cluster =
        Cluster::started(3, &["--compat", "raftexample", "--election-millis", "1500"]);
    let leader = cluster.node(1).wait_for_leader();
    assert_eq!(cluster.node(leader).put("/k", "v").status, 204);
    eventually("the write is applied", || cluster.node(leader).get("/k").text() == "v");
    for id in (1..=3).filter(|&id| id != leader) {
        cluster.node_mut(id).kill();
    }
    // This is raftexample's bug: it acknowledges a write that will never be replicated.
    let node = cluster.node(leader);
    assert_eq!(node.put("/k", "lost").status, 204);
    assert_eq!(node.get("/k").text(), "v");
    assert_eq!(node.get("/k").header("raftkv-path"), Some("local"));
    assert_eq!(node.post("/9", "http://127.0.0.1:9").status, 204);
}

#[test]
fn any_node_accepts_a_leadership_transfer() {
    let cluster = Cluster::started(3, &[]);
    let leader = cluster.node(1).wait_for_leader();
    let next = leader % 3 + 1;
    let asked = (leader + 1) % 3 + 1;
    cluster.node(asked).wait_for_leader();
    // On a busy machine the transfer may time out.
    eventually("leadership is transferred", || {
        cluster.node(asked).post(&format!("/v1/transfer?to={next}"), "").status == 204
    });
    assert_eq!(cluster.node(next).status("leader"), Some(next));
    let refused = cluster.node(asked).post("/v1/transfer?to=9", "");
    assert_eq!((refused.status, refused.header("raftkv-outcome")), (409, Some("failed")));
}

#[test]
fn learner_can_be_added_readdressed_and_removed() {
    let cluster = Cluster::started(1, &[]);
    let node = cluster.node(1);
    assert_eq!(node.post("/v1/members/2?learner", "http://127.0.0.1:9").status, 204);
    let members = node.get("/v1/members").text();
    assert!(members.contains("\"voter\": false"), "{members}");
    assert_eq!(node.put("/k", "one vote is enough").status, 204);
    // Adding the same member with another URL changes only its address.
    assert_eq!(node.post("/v1/members/2?learner&force", "http://127.0.0.1:10").status, 204);
    eventually("the new address is listed", || {
        node.get("/v1/members").text().contains("http://127.0.0.1:10\"")
    });
    assert_eq!(node.delete("/v1/members/2").status, 204);
    assert_eq!(node.delete("/v1/members/2").status, 409);
    assert!(!node.get("/v1/members").text().contains("\"id\": 2"));
}

#[test]
fn keys_are_listed_by_prefix() {
    let cluster = Cluster::started(1, &[]);
    let node = cluster.node(1);
    for (key, value) in [("/user/1", "one %"), ("/user/2", ""), ("/z", "z")] {
        assert_eq!(node.put(key, value).status, 204, "{key}");
    }
    let listed = node.get("/v1/kv?prefix=user%2F").text();
    assert!(listed.starts_with("user%2F1 one%20%25\nuser%2F2 \n# 2 keys at entry "), "{listed}");
    let printed = raftkv(&["list", "user/", "--servers", &node.url("")]);
    assert_eq!(String::from_utf8_lossy(&printed.stdout), listed);
}
