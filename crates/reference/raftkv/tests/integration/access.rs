//! Tests of client authentication, and of the limits on unauthenticated clients.

use std::net::TcpStream;
use std::time::Instant;

use crate::peers::Authority;
use crate::support::{Cluster, Node, TempDir, curl, eventually, raftkv};

const TOKEN: &str = "0123456789abcdef";

#[test]
fn clients_need_the_token_and_check_the_certificate() {
    let dir = TempDir::new();
    let ours = Authority::new("ours");
    let theirs = Authority::new("theirs");
    let [_, cert, _, key, _, ca] = &ours.arguments(&dir, "127.0.0.1", &ours);
    let [.., other_ca] = &theirs.arguments(&dir, "127.0.0.1", &theirs);
    let token = &dir.file("token", TOKEN);
    let flags = ["--client-tls-cert", cert, "--client-tls-key", key, "--client-token-file", token];
    let mut cluster = Cluster::new(1, "http", &flags);
    cluster.nodes.iter_mut().for_each(Node::start);
    let server = &format!("https://127.0.0.1:{}", cluster.node(1).port);
    let get = |path: &str, token: &str| {
        let header = format!("Authorization: Bearer {token}");
        curl(&[&format!("{server}{path}"), "--cacert", ca, "-H", &header])
    };
    eventually("/health responds without a token", || get("/health", "").status == 200);
    let client = |words: &[&str]| raftkv(&[words, &["--servers", server]].concat());
    assert!(client(&["put", "k", "v", "--tls-ca", ca, "--token-file", token]).status.success());
    assert!(client(&["list", "--tls-ca", ca, "--token-file", token]).stdout.starts_with(b"k v"));
    assert_eq!(get("/k", TOKEN).text(), "v");
    assert!(get("/v1/members", TOKEN).text().contains(server));
    for path in ["/k", "/v1/kv", "/v1/status"] {
        let response = get(path, "0123456789abcdeF");
        assert_eq!((response.status, response.header("www-authenticate")), (401, Some("Bearer")));
    }
    assert_eq!(cluster.node(1).get("/health").status, 0, "plain HTTP must not be served");
    for (arguments, words) in [
        (&["delete", "k"][..], "with --tls-ca"),
        (&["delete", "k", "--tls-ca", ca], "missing or invalid token"),
        (&["status", "--tls-ca", other_ca, "--token-file", token], "certificate"),
    ] {
        let output = client(arguments);
        assert!(!output.status.success() && format!("{output:?}").contains(words), "{output:?}");
    }
    for half in [&flags[..4], &flags[4..]] {
        let output = raftkv(&[half, &["--host", "192.0.2.1"]].concat());
        assert!(format!("{output:?}").contains("not a loopback address"), "{output:?}");
    }
}

#[test]
fn clients_need_a_certificate_from_the_ca() {
    let dir = TempDir::new();
    let ours = Authority::new("ours");
    let theirs = Authority::new("theirs");
    let [_, cert, _, key, _, ca] = &ours.arguments(&dir, "127.0.0.1", &ours);
    let flags = ["--client-tls-cert", cert, "--client-tls-key", key, "--client-tls-ca", ca];
    let mut cluster = Cluster::new(1, "http", &flags);
    cluster.node_mut(1).start();
    let server = format!("https://127.0.0.1:{}", cluster.node(1).port);
    let is_served = |flags: &[String]| {
        let words = ["status", "--servers", &server].into_iter();
        raftkv(&words.chain(flags.iter().map(String::as_str)).collect::<Vec<_>>()).status.success()
    };
    let right = ours.arguments(&dir, "client", &ours);
    eventually("the client is accepted", || is_served(&right));
    assert!(!is_served(&right[4..]), "a client without a certificate was accepted");
    assert!(!is_served(&theirs.arguments(&dir, "client", &ours)));
}

#[test]
fn unauthenticated_clients_cannot_flood_log_or_block_health() {
    let cluster = Cluster::started(1, &["--connections-max", "8"]);
    let node = cluster.node(1);
    let start = Instant::now();
    curl(&[&node.url("/k[1-300]"), "-H", "Origin: http://evil.example"]);
    let lines = node.count_in_log("rejected a client");
    assert!((1..=10 * (start.elapsed().as_secs() + 1)).contains(&lines), "{lines} lines");
    let connect = |_| TcpStream::connect(("127.0.0.1", node.port)).unwrap();
    let _idle: Vec<TcpStream> = (0..100).map(connect).collect();
    assert_eq!(node.get("/health").status, 200);
}
