//! Tests of peer authentication with a shared token or mutual TLS.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};

use crate::support::{Cluster, Node, TempDir, eventually};

/// Founds a cluster of three, and checks that the third node is then rejected with each set of
/// `wrong` arguments and accepted with the `right` ones.
fn assert_third_node_needs_credentials(cluster: &mut Cluster, wrong: &[&[&str]], right: &[&str]) {
    cluster.nodes.iter_mut().for_each(|node| node.start_with(right));
    cluster.node(3).wait_for_leader();
    cluster.node_mut(3).kill();
    eventually("the write succeeds", || cluster.node(1).put("/k", "v").status == 204);

    // The other arguments may name another cluster, so they get an empty directory.
    let directory = cluster.node(3).directory.clone();
    let original = directory.with_extension("original");
    std::fs::rename(&directory, &original).unwrap();
    let refused = |cluster: &Cluster| cluster.node(1).count_in_log("rejected a peer");
    for arguments in wrong {
        let before = refused(cluster);
        cluster.node_mut(3).start_with(arguments);
        eventually("node 3 is rejected", || refused(cluster) > before + 1);
        assert_eq!(cluster.node(3).get("/health").status, 503);
        assert_eq!(
            cluster.node(3).status("term"),
            Some(0),
            "node 3 must not have received any message"
        );
        cluster.node_mut(3).wipe();
    }

    std::fs::rename(&original, &directory).unwrap();
    cluster.node_mut(3).start_with(right);
    cluster.node(3).wait_for_leader();
    assert_eq!(cluster.node(3).get("/k").text(), "v");
}

#[test]
fn peers_need_the_same_token_and_cluster_name() {
    let dir = TempDir::new();
    let ours = dir.file("ours", "0123456789abcdef\n");
    let theirs = dir.file("theirs", "0123456789abcdeF\n");
    let right = ["--token-file", &ours];
    let name = ["--token-file", &ours, "--cluster-name", "another"];
    let mut cluster = Cluster::new(3, "http", &[]);
    assert_third_node_needs_credentials(
        &mut cluster,
        &[&[], &["--token-file", &theirs], &name],
        &right,
    );
    let log = cluster.node(1).log();
    for expected in
        ["wrong or missing token", "this node belongs to cluster \"raftkv\", not \"another\""]
    {
        assert!(log.contains(expected), "{expected}");
    }
}

/// A certificate authority for tests.
pub(crate) struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    name: &'static str,
}

impl Authority {
    pub(crate) fn new(name: &'static str) -> Authority {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(rcgen::DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        Authority { issuer, name }
    }

    /// Returns the authority's own certificate.
    pub(crate) fn pem(&self) -> String {
        self.issuer.pem()
    }

    /// Returns a certificate for `host` that expires at the start of a year, and its key.
    pub(crate) fn issue(&self, host: &str, expiry_year: i32) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new([host.to_owned()]).unwrap();
        params.not_after = rcgen::date_time_ymd(expiry_year, 1, 1);
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }

    /// Issues a certificate for `host`, and returns the TLS flags for a node that presents it and
    /// trusts `trusted`.
    pub(crate) fn arguments(&self, dir: &TempDir, host: &str, trusted: &Authority) -> [String; 6] {
        let (certificate, key) = self.issue(host, 4000);
        let file = |kind: &str, content: String| {
            dir.file(&format!("{}-{host}-{}-{kind}", self.name, trusted.name), content)
        };
        [
            "--tls-cert".to_owned(),
            file("cert", certificate),
            "--tls-key".to_owned(),
            file("key", key),
            "--tls-ca".to_owned(),
            file("ca", trusted.pem()),
        ]
    }
}

#[test]
fn peers_need_a_certificate_from_the_same_ca() {
    let dir = TempDir::new();
    let ours = Authority::new("ours");
    let theirs = Authority::new("theirs");
    let right = ours.arguments(&dir, "127.0.0.1", &ours);
    // This node trusts the cluster's CA, but its own certificate comes from another CA.
    let wrong = theirs.arguments(&dir, "127.0.0.1", &ours);
    let right = right.each_ref().map(String::as_str);
    let wrong = wrong.each_ref().map(String::as_str);
    let mut cluster = Cluster::new(3, "https", &[]);
    assert_third_node_needs_credentials(&mut cluster, &[&wrong], &right);
}

#[test]
fn expiry_is_announced_and_sighup_stops_no_node() {
    let dir = TempDir::new();
    let authority = Authority::new("ours");
    let ca = dir.file("ca", authority.pem());
    let (certificate, key) = authority.issue("127.0.0.1", 2020);
    let expired = dir.file("expired", certificate);
    let expired_key = dir.file("expired-key", key);

    let mut params = CertificateParams::default();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    params.not_after = rcgen::date_time_ymd(1970, 1, 1) + now + Duration::from_hours(20 * 24);
    let key = KeyPair::generate().unwrap();
    let soon = dir.file("soon", params.self_signed(&key).unwrap().pem());
    let soon_key = dir.file("soon-key", key.serialize_pem());

    let for_peers = ["--tls-cert", &expired, "--tls-key", &expired_key, "--tls-ca", &ca];
    let for_clients = ["--client-tls-cert", &soon, "--client-tls-key", &soon_key];
    let mut cluster = Cluster::new(1, "https", &[&for_peers[..], &for_clients].concat());
    let node = cluster.node_mut(1);
    node.start();
    for warning in [format!("{expired} expired at 2020-01-01"), format!("{soon} expires at")] {
        eventually(&warning, || node.log().contains(&warning));
    }

    eventually("the node leads", || node.log().contains("role: leader"));
    node.signal("-HUP");
    eventually("the signal is ignored", || node.log().contains("ignored SIGHUP"));
    assert!(node.terminate().success());
    assert_eq!(node.count_in_log("a certificate in"), 2);
}

#[test]
fn peer_certificate_must_match_its_host() {
    let dir = TempDir::new();
    let ours = Authority::new("ours");
    let elsewhere = ours.arguments(&dir, "elsewhere.example", &ours);
    let elsewhere = elsewhere.each_ref().map(String::as_str);
    let mut cluster = Cluster::new(2, "https", &elsewhere);
    cluster.nodes.iter_mut().for_each(Node::start);
    eventually("the certificate is rejected", || {
        let logs = cluster.nodes.iter().map(Node::log);
        logs.into_iter().any(|log| log.contains("certificate not valid for name"))
    });
    std::thread::sleep(Duration::from_millis(500));
    assert_eq!(cluster.node(1).get("/health").status, 503);
}
