//! Client authentication, and limits on what unauthenticated clients can do.

use std::net::TcpStream;
use std::time::Instant;

use crate::peers::Authority;
use crate::support::{Cluster, Node, Place, curl, eventually, raftkv};

const TOKEN: &str = "0123456789abcdef";

#[test]
fn clients_need_the_token_and_check_the_certificate() {
    let (place, ours, theirs) = (Place::new(), Authority::new("ours"), Authority::new("theirs"));
    let [_, cert, _, key, _, ca] = &ours.arguments(&place, "127.0.0.1", &ours);
    let [.., other_ca] = &theirs.arguments(&place, "127.0.0.1", &theirs);
    let token = &place.file("token", TOKEN);
    let flags = ["--client-tls-cert", cert, "--client-tls-key", key, "--client-token-file", token];
    let mut cluster = Cluster::new(1, "http", &flags);
    cluster.nodes.iter_mut().for_each(Node::start);
    let server = &format!("https://127.0.0.1:{}", cluster.node(1).port);
    let get = |path: &str, token: &str| {
        let header = format!("Authorization: Bearer {token}");
        curl(&[&format!("{server}{path}"), "--cacert", ca, "-H", &header])
    };
    eventually("probes need no token", || get("/health", "").status == 200);
    let client = |words: &[&str]| raftkv(&[words, &["--servers", server]].concat());
    assert!(client(&["put", "k", "v", "--tls-ca", ca, "--token-file", token]).status.success());
    assert!(client(&["list", "--tls-ca", ca, "--token-file", token]).stdout.starts_with(b"k v"));
    assert_eq!(get("/k", TOKEN).text(), "v");
    assert!(get("/v1/members", TOKEN).text().contains(server));
    for path in ["/k", "/v1/kv", "/v1/status"] {
        let answer = get(path, "0123456789abcdeF");
        assert_eq!((answer.status, answer.header("www-authenticate")), (401, Some("Bearer")));
    }
    assert_eq!(cluster.node(1).get("/health").status, 0, "nothing is served without TLS");
    for (arguments, words) in [
        (&["delete", "k"][..], "with --tls-ca"),
        (&["delete", "k", "--tls-ca", ca], "expected the token"),
        (&["status", "--tls-ca", other_ca, "--token-file", token], "certificate"),
    ] {
        let output = client(arguments);
        assert!(!output.status.success() && format!("{output:?}").contains(words), "{output:?}");
    }
    for half in [&flags[..4], &flags[4..]] {
        let output = raftkv(&[half, &["--host", "192.0.2.1"]].concat());
        assert!(format!("{output:?}").contains("expected a loopback address"), "{output:?}");
    }
}

#[test]
fn clients_need_a_certificate_of_the_authority() {
    let (place, ours, theirs) = (Place::new(), Authority::new("ours"), Authority::new("theirs"));
    let [_, cert, _, key, _, ca] = &ours.arguments(&place, "127.0.0.1", &ours);
    let flags = ["--client-tls-cert", cert, "--client-tls-key", key, "--client-tls-ca", ca];
    let mut cluster = Cluster::new(1, "http", &flags);
    cluster.node_mut(1).start();
    let server = format!("https://127.0.0.1:{}", cluster.node(1).port);
    let is_served = |flags: &[String]| {
        let words = ["status", "--servers", &server].into_iter();
        raftkv(&words.chain(flags.iter().map(String::as_str)).collect::<Vec<_>>()).status.success()
    };
    let right = ours.arguments(&place, "client", &ours);
    eventually("it is served", || is_served(&right));
    assert!(!is_served(&right[4..]), "without a certificate");
    assert!(!is_served(&theirs.arguments(&place, "client", &ours)));
}

#[test]
fn strangers_fill_neither_the_log_nor_the_way_to_health() {
    let cluster = Cluster::started(1, &["--connections-max", "8"]);
    let (node, start) = (cluster.node(1), Instant::now());
    curl(&[&node.url("/k[1-300]"), "-H", "Origin: http://evil.example"]);
    let lines = node.log().matches("refused a client").count() as u64;
    assert!((1..=10 * (start.elapsed().as_secs() + 1)).contains(&lines), "{lines} lines");
    let connect = |_| TcpStream::connect(("127.0.0.1", node.port)).unwrap();
    let _idle: Vec<TcpStream> = (0..100).map(connect).collect();
    assert_eq!(node.get("/health").status, 200);
    assert_eq!(node.metric("raftkv_http_denied_total"), 300);
}
