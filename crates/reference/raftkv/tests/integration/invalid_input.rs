//! Tests of invalid input and resource limits. Each case must produce a clear error and leave the
//! node running.

use std::fs::Permissions;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::thread::sleep;
use std::time::Duration;

use crate::support::{Cluster, Node, TIMEOUT, TempDir, curl, eventually, free_port, raftkv};

#[test]
fn oversized_requests_are_rejected() {
    let cluster = Cluster::started(1, &[]);
    let node = cluster.node(1);
    let dir = TempDir::new();
    let fits = format!("@{}", dir.file("fits", vec![b'v'; 1 << 20]));
    let large = format!("@{}", dir.file("large", vec![b'v'; (1 << 20) + 1]));
    let put = |path: &str, body: &str, header: &str| {
        curl(&[&node.url(path), "-XPUT", "--data-binary", body, "-H", header]).status
    };
    assert_eq!(put("/k", &fits, "X: y"), 204);
    assert_eq!(node.get("/k").body.len(), 1 << 20);
    assert_eq!(put("/k", &large, "X: y"), 413);
    assert_eq!(put("/k", &large, "Transfer-Encoding: chunked"), 413);
    assert_eq!(put(&format!("/{}", "k".repeat(4096)), "v", "X: y"), 204);
    assert_eq!(put(&format!("/{}", "k".repeat(4097)), "v", "X: y"), 413);
    assert_eq!(put("/k", "v", &format!("X: {}", "y".repeat(70_000))), 431);
    // The rejected requests left the value unchanged.
    assert_eq!(node.get("/k").body.len(), 1 << 20);
}

#[test]
fn invalid_requests_get_an_explanation() {
    let cluster = Cluster::started(1, &[]);
    let node = cluster.node(1);
    let with = |header: &str| curl(&[&node.url("/k"), "-XPUT", "-dv", "-H", header]);
    let bad = [
        (node.get("/k?consistency=eventual"), "invalid consistency level"),
        (node.get("/v1/kv/"), "missing key"),
        (node.get("/%00raftkv/peer/1"), "reserved"),
        (node.post("/my-key", "x"), "expected a node id"),
        (node.post("/2", "nonsense"), "expected http://HOST:PORT"),
        (node.post("/2", "http://10.0.0.1:80"), "not a loopback address"),
        (with("Raftkv-Session: 1"), "must be sent together"),
        (with("Raftkv-Session: x"), "expected a positive number"),
    ];
    for (response, expected) in bad {
        assert_eq!((response.status, response.header("raftkv-outcome")), (400, Some("failed")));
        assert!(response.text().contains(expected), "{expected}: {}", response.text());
    }
    let headers = ["-H", "Raftkv-Session: 77", "-H", "Raftkv-Sequence: 1"];
    let expired = curl(&[&[&*node.url("/k"), "-XPUT", "-dv"], &headers[..]].concat());
    assert_eq!((expired.status, expired.header("raftkv-outcome")), (410, Some("failed")));
}

#[test]
fn web_pages_cannot_use_the_store() {
    let cluster = Cluster::started(1, &["--allow-host", "kv.example"]);
    let node = cluster.node(1);
    let put = |header: &str| curl(&[&node.url("/k"), "-XPUT", "-dv", "-H", header]);
    for (header, status) in [
        ("Origin: http://evil.example", 403),
        ("Host: evil.example", 403),
        ("Host: kv.example", 204),
    ] {
        let response = put(header);
        assert_eq!(response.status, status, "{header}: {}", response.text());
    }
    let wrong = curl(&[&node.url("/health"), "-XPUT"]);
    assert_eq!((wrong.status, wrong.header("allow")), (405, Some("GET")));
}

#[test]
fn change_that_would_lose_quorum_is_rejected() {
    let mut cluster = Cluster::started(3, &[]);
    let leader = cluster.node(1).wait_for_leader();
    let other = leader % 3 + 1;
    cluster.nodes[other as usize - 1].kill();
    let node = cluster.node(leader);
    eventually("the connection is down", || {
        node.get("/v1/members").text().contains("\"reachable\": false")
    });
    let refused = node.post("/4", "http://127.0.0.1:9");
    assert_eq!(refused.status, 409);
    assert!(refused.text().contains("2 of 4 voters would be connected"), "{}", refused.text());
    assert_eq!(node.post("/4?force", "http://127.0.0.1:9").status, 204);
}

#[test]
fn id_or_address_of_a_member_cannot_be_added_again() {
    let cluster = Cluster::started(1, &[]);
    let node = cluster.node(1);
    let [second, third] = [(); 2].map(|()| format!("http://127.0.0.1:{}", free_port()));
    assert_eq!(node.post("/v1/members/2?learner", &second).status, 204);

    for (id, address, member) in
        [(2, &third, 2), (3, &second, 2), (1, &third, 1), (3, &cluster.addresses, 1)]
    {
        let refused = node.post(&format!("/v1/members/{id}"), address);
        assert_eq!(refused.status, 409, "{id} {address}");
        assert!(refused.text().contains(&format!("node {member} is already a member")));
    }

    // A retry is harmless, and the address of a removed member is free.
    assert_eq!(node.post("/v1/members/2?learner", &second).status, 204);
    assert_eq!(node.delete("/v1/members/2").status, 204);
    assert_eq!(node.post("/v1/members/3?learner", &second).status, 204);
}

#[test]
fn id_of_a_former_member_needs_force() {
    let mut cluster = Cluster::started(1, &[]);
    let node = cluster.node_mut(1);
    let address = format!("http://127.0.0.1:{}", free_port());
    for id in [2, 3] {
        assert_eq!(node.post(&format!("/v1/members/{id}?learner"), &address).status, 204);
        assert_eq!(node.delete(&format!("/v1/members/{id}")).status, 204);
    }

    // After a restart, only the store knows of them.
    node.kill();
    node.start();
    node.wait_for_leader();
    for path in ["/v1/members/2", "/v1/members/2?learner"] {
        let refused = node.post(path, &address);
        assert_eq!(refused.status, 409);
        assert!(refused.text().contains("the free id 4"), "{}", refused.text());
    }

    // Once it is a member again, its promotion needs no force.
    assert_eq!(node.post("/v1/members/2?learner&force", &address).status, 204);
    assert_eq!(node.post("/v1/members/2", &address).status, 204);
}

#[test]
fn harmless_change_is_not_refused_just_after_a_start() {
    let mut cluster = Cluster::started(3, &[]);
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.node_mut(1).start();
    eventually("node 1 listens", || cluster.node(1).get("/health").status == 503);

    // Node 1 can't know yet whether its peers are running, so the client must be told to retry.
    let address = format!("http://127.0.0.1:{}", free_port());
    assert_eq!(cluster.node(1).post("/4", &address).status, 503);

    cluster.nodes[1..].iter_mut().for_each(Node::start);
    eventually("node 4 is added", || cluster.node(1).post("/4", &address).status == 204);
}

/// Opens a connection and sends `bytes` on it.
fn send(port: u16, bytes: &[u8]) -> TcpStream {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(bytes).unwrap();
    stream
}

const UNFINISHED_PUT: &[u8] =
    b"PUT /k HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: 8\r\n\r\nhalf";

#[test]
fn clients_are_rejected_while_every_connection_is_busy() {
    let cluster = Cluster::started(1, &["--connections-max", "1"]);
    let node = cluster.node(1);
    eventually("the slot is free", || node.get("/k").status == 404);
    // Wait for longer than an idle connection is kept. A node that is slow to read the request
    // takes its connection for an idle one, so this may need another attempt.
    let mut slow = None;
    eventually("a client is rejected", || {
        slow = Some(send(node.port, UNFINISHED_PUT));
        sleep(Duration::from_millis(400));
        let refused = node.get("/k");
        (refused.status, refused.header("retry-after")) == (503, Some("1"))
    });
    assert_eq!(node.get("/health").status, 200);

    drop(slow);
    eventually("connections are accepted again", || node.get("/k").status == 404);
}

#[test]
fn stalled_uploads_do_not_block_other_writes() {
    // Together, the uploads announce all the memory that there is for bodies. In the second round,
    // they also fill all but a few bytes of it.
    let head = b"PUT /k HTTP/1.1\r\nHost: localhost\r\nContent-Length: 1048576\r\n\r\n";
    for sent_bytes in [1, (1 << 20) - 1] {
        let cluster = Cluster::started(1, &[]);
        let node = cluster.node(1);
        let upload = [&head[..], &vec![b'v'; sent_bytes]].concat();
        let _stalled: Vec<TcpStream> = (0..128).map(|_| send(node.port, &upload)).collect();

        // Repeat the write, since the node may still be reading the uploads.
        for _ in 0..10 {
            let response = node.put("/other", &"v".repeat(1_000));
            assert_eq!(response.status, 204, "{}", response.text());
        }
    }
}

#[test]
#[ignore = "slow"]
fn unfinished_body_times_out() {
    let cluster = Cluster::started(1, &[]);
    let mut response = String::new();
    send(cluster.node(1).port, UNFINISHED_PUT).read_to_string(&mut response).unwrap();
    assert!(response.starts_with("HTTP/1.1 408 "), "{response}");
}

#[test]
fn idle_connections_are_evicted_before_clients_are_rejected() {
    let cluster = Cluster::started(1, &["--connections-max", "2"]);
    let node = cluster.node(1);
    let mut busy = send(node.port, UNFINISHED_PUT);
    // A silent connection, an incomplete header, and a connection kept alive after a request.
    let kept_alive = b"GET /k HTTP/1.1\r\nHost: localhost\r\n\r\n";
    for bytes in [&b""[..], b"GET /k HT", kept_alive] {
        let _idle = send(node.port, bytes);
        let evicted = format!("the connection that sent `{}` is evicted", bytes.escape_ascii());
        eventually(&evicted, || node.get("/k").status == 404);
    }
    // The oldest connection survived, because it was in the middle of a request.
    let mut response = String::new();
    busy.write_all(b"done").and_then(|()| busy.read_to_string(&mut response)).unwrap();
    assert!(response.starts_with("HTTP/1.1 204 "), "{response}");
}

#[test]
fn idle_connections_cannot_exhaust_file_descriptors() {
    let mut cluster = Cluster::new(1, "http", &["--segment-bytes", "512"]);
    let node = cluster.node_mut(1);
    node.start_limited("-n 100");
    assert_eq!(node.wait().code(), Some(2));
    node.start_limited("-n 420");
    node.wait_for_leader();
    let _idle: Vec<TcpStream> = (0..450).map(|_| send(node.port, b"")).collect();
    // Each write needs a new log segment.
    for _ in 0..3 {
        eventually("a write succeeds", || node.put("/k", &"v".repeat(600)).status == 204);
    }
    assert!(node.log().contains("allows only 20 client connections"), "{}", node.log());
}

#[test]
fn silent_connections_do_not_lock_out_peers() {
    let cluster = Cluster::started(1, &[]);
    let port: u16 = cluster.addresses.rsplit_once(':').unwrap().1.parse().unwrap();
    let _silent: Vec<TcpStream> = (0..300).map(|_| send(port, b"")).collect();
    assert!(send(port, b"").read_exact(&mut [0]).is_ok(), "the new connection got no challenge");
}

#[test]
fn garbage_on_peer_port_is_logged_and_disconnected() {
    let cluster = Cluster::started(1, &[]);
    let node = cluster.node(1);
    let port: u16 = cluster.addresses.rsplit_once(':').unwrap().1.parse().unwrap();
    let frame = |kind: u8, content: &[u8]| {
        let length = (content.len() as u32 + 1).to_le_bytes();
        let body = [&[kind], content].concat();
        let crc = crc32fast::hash(&[&length[..], &body].concat()).to_le_bytes();
        [&length[..], &crc, &body].concat()
    };
    let garbage: [(&[u8], &str); 6] = [
        (b"GET / HTTP/1.1\r\nHost: x\r\n\r\n", "oversized"),
        (&[0xff; 64], "oversized"),
        (&[0; 64], "malformed"),
        (&[9, 0, 0, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13], "checksum"),
        // Well-formed frames: a message before the handshake, and an invalid hello.
        (&frame(1, b"raft"), ""),
        (&frame(17, &[1; 120]), ""),
    ];
    for (expected, (bytes, reason)) in (1..).zip(garbage) {
        let mut intruder = TcpStream::connect(("127.0.0.1", port)).unwrap();
        intruder.write_all(bytes).unwrap();
        intruder.set_read_timeout(Some(TIMEOUT)).unwrap();
        // The server sends its challenge and possibly a refusal, then closes the connection.
        let ended = intruder.read_to_end(&mut Vec::new());
        assert!(!matches!(ended, Err(error) if error.kind() == std::io::ErrorKind::WouldBlock));
        eventually("the rejection is logged", || node.count_in_log("rejected a peer") == expected);
        let log = node.log();
        assert!(
            log.lines().rfind(|line| line.contains("rejected")).unwrap().contains(reason),
            "{log}"
        );
    }
    assert_eq!(node.put("/k", "v").status, 204);
}

#[test]
fn invalid_arguments_exit_with_code_2() {
    let port = free_port();
    let used = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
    let used_address = format!("http://127.0.0.1:{port}");
    let dir = TempDir::new();
    let short = dir.file("token", "short");
    let open = dir.file("open", "a token of more than 16 bytes");
    std::fs::set_permissions(&open, Permissions::from_mode(0o644)).unwrap();
    let directory = dir.path().join("node");
    let directory = directory.to_str().unwrap();
    assert!(raftkv(&["--data-dir", directory, "--bootstrap"]).status.success());
    let gap = ["--id", "1", "--cluster", "1=http://127.0.0.1:1,3=http://127.0.0.1:2"];
    let bad: [(&[&str], &str); 8] = [
        (&[&gap[..], &["--data-dir", directory]].concat(), "need the ids 1, 2, 3"),
        (&["--id", "2"], "--id 2 is not in --cluster"),
        (&["--cluster", "http://10.1.2.3:80"], "pass --token-file, --tls-cert or --insecure-peers"),
        (&["--host", "0.0.0.0"], "not a loopback address"),
        (&["--token-file", &short], "at least 16 are required"),
        (&["--token-file", &open], "change its mode to 0600"),
        (&["--no-such-option"], "unexpected argument"),
        (&["--cluster", &used_address, "--data-dir", directory], "cannot listen for peers"),
    ];
    for (arguments, expected) in bad {
        let output = raftkv(arguments);
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(2), "{arguments:?}: {stderr}");
        assert!(stderr.contains(expected), "{arguments:?}: {stderr}");
    }
    drop(used);
}
