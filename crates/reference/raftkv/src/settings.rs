//! Validates the server's arguments and derives its settings from them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use squall_node::Config;
use squall_system::{NodeId, NodeSet};

use crate::access::Credentials;
use crate::args::{CompatMode, HEARTBEAT_TICKS, ServeArgs, cluster_name};
use crate::credentials;

use crate::service::Service;
use crate::url::Url;

/// The validated settings of a server.
#[derive(Clone, Debug)]
pub(crate) struct ServerSettings {
    pub(crate) id: NodeId,
    pub(crate) service: Service,
    /// The peer URLs from `--cluster`.
    pub(crate) cluster: BTreeMap<NodeId, Url>,
    pub(crate) cluster_name: String,
    /// Whether `--join` was given.
    pub(crate) is_joining: bool,
    pub(crate) data_dir: PathBuf,
    /// The address on which the client API listens.
    pub(crate) client_address: SocketAddr,
    /// The client URL to advertise in leader hints.
    pub(crate) client_url: String,
    /// Host names that clients may use, in addition to IP addresses and `localhost`.
    pub(crate) client_names: Vec<String>,
    pub(crate) access: Credentials,
    /// The host and port on which to listen for peers.
    pub(crate) listen_peers: (String, u16),
    /// The shared peer token, or empty if there is none.
    pub(crate) token: Vec<u8>,
    /// Whether peer connections use TLS.
    pub(crate) has_tls: bool,
    /// Whether non-loopback peers are allowed without a token or TLS.
    pub(crate) insecure_peers: bool,
    pub(crate) compat: Option<CompatMode>,
    pub(crate) config: Config,
    /// The total size of keys and values at which writes are rejected.
    pub(crate) state_bytes_max: u64,
    /// The maximum rate at which to receive a snapshot, in bytes per second. Always at least one
    /// snapshot chunk per second.
    pub(crate) snapshot_receive_rate: u64,
    pub(crate) request_timeout: Duration,
    pub(crate) connections_max: usize,
}

impl ServerSettings {
    /// Validates the arguments and loads the token and client TLS files.
    ///
    /// # Errors
    ///
    /// Returns a message that names the invalid argument.
    pub(crate) fn new(args: &ServeArgs, service: Service) -> Result<ServerSettings, String> {
        let cluster = parse_cluster(&args.cluster)?;
        let Some(local_peer) = cluster.get(&args.id) else {
            return Err(format!("--id {0} is not in --cluster; list it there as {0}=URL", args.id));
        };

        let access = Credentials::read(&args.access, args.host)?;

        // Bootstrapping opens no port, and a supervisor may only provide the token to the service.
        let token_file = args.token_file.as_ref().filter(|_| !args.bootstrap);
        let token = token_file.map(|path| credentials::read_token("--token-file", path));

        let client_address = SocketAddr::new(args.host, args.port);
        let client_url = match &args.client_url {
            Some(url) => url.to_string(),
            None => format!("{}://{client_address}", access.scheme()),
        };
        let named = args.client_url.iter().map(|url| url.host.clone());
        let client_names = args.allow_host.iter().cloned().chain(named).collect();

        let listen_peers = match args.listen_peers {
            Some(address) => (address.ip().to_string(), address.port()),
            None => (local_peer.host.clone(), local_peer.port),
        };

        let name = args.cluster_name.as_deref().or(service.custom).unwrap_or("raftkv");
        let data_dir = args.data_dir.clone();
        let settings = ServerSettings {
            id: args.id,
            service,
            cluster_name: cluster_name(name)?,
            is_joining: args.join,
            data_dir: data_dir.unwrap_or_else(|| format!("raftexample-{}", args.id).into()),
            client_address,
            client_url,
            client_names,
            listen_peers,
            access,
            token: token.transpose()?.unwrap_or_default(),
            has_tls: args.tls_cert.is_some(),
            insecure_peers: args.insecure_peers || args.bootstrap,
            compat: args.compat,
            config: config(args)?,
            state_bytes_max: args.state_bytes_max,
            snapshot_receive_rate: receive_rate(args)?,
            request_timeout: Duration::from_millis(args.request_millis.max(1)),
            connections_max: args.connections_max.max(1),
            cluster,
        };

        settings.check_addresses()?;
        if let Some(path) = &args.tls_key {
            credentials::check_private("--tls-key", path)?;
        }
        Ok(settings)
    }

    /// Returns this node's peer URL.
    pub(crate) fn own_url(&self) -> &Url {
        &self.cluster[&self.id]
    }

    /// Returns the nodes in `--cluster`.
    pub(crate) fn listed_nodes(&self) -> NodeSet {
        self.cluster.keys().copied().collect()
    }

    /// Checks that the nodes in `--cluster` can found a cluster.
    ///
    /// Any other list may have gaps and repeat a URL, because a machine that has lost its disk
    /// returns under a new ID.
    ///
    /// # Errors
    ///
    /// Fails unless the IDs start at 1 and have no gaps, and the URLs are distinct.
    pub(crate) fn check_founders(&self) -> Result<(), String> {
        let listed = self.listed_nodes();
        let urls: BTreeSet<&Url> = self.cluster.values().collect();
        if listed == NodeSet::first_n(urls.len() as u64) {
            return Ok(());
        }
        Err(format!(
            "--cluster lists {listed}, but the initial members of a cluster need the ids 1, 2, 3 \
             and so on, each with a URL of its own. To enter an existing cluster, pass --join"
        ))
    }

    /// Checks that this node may connect to a peer at `url`.
    ///
    /// # Errors
    ///
    /// Fails if the scheme does not match the TLS settings, or if a non-loopback connection would
    /// be unauthenticated.
    pub(crate) fn check_dialable(&self, url: &Url) -> Result<(), String> {
        if url.tls && !self.has_tls {
            return Err(format!("{url} requires --tls-cert, --tls-key and --tls-ca"));
        }
        if !url.tls && self.has_tls {
            return Err(format!("{url}: peer URLs must use https:// when --tls-cert is given"));
        }

        let peers_authenticate = !self.token.is_empty() || self.has_tls;
        if url.is_loopback() || peers_authenticate || self.insecure_peers {
            return Ok(());
        }
        Err(format!(
            "{url} is not a loopback address, so peers must authenticate; pass \
                 --token-file, --tls-cert or --insecure-peers"
        ))
    }

    fn check_addresses(&self) -> Result<(), String> {
        for url in self.cluster.values() {
            self.check_dialable(url).map_err(|reason| format!("--cluster {reason}"))?;
        }

        let (host, port) = &self.listen_peers;
        let listen = Url { tls: self.has_tls, host: host.clone(), port: *port };
        self.check_dialable(&listen).map_err(|reason| format!("--listen-peers {reason}"))?;
        Ok(())
    }
}

/// Parses the entries of `--cluster`. An entry without an ID gets its position in the list.
fn parse_cluster(entries: &[String]) -> Result<BTreeMap<NodeId, Url>, String> {
    let mut cluster = BTreeMap::new();
    for (position, entry) in (1..).zip(entries) {
        let (id, url) = match entry.split_once('=') {
            Some((id, url)) => (id.parse().ok(), url),
            None => (Some(position), entry.as_str()),
        };
        let Some(id) = id.filter(|id| (1..=NodeSet::MAX).contains(id)) else {
            return Err(format!("--cluster {entry}: expected an id from 1 to {}", NodeSet::MAX));
        };

        let url = Url::parse(url).map_err(|reason| format!("--cluster: {reason}"))?;
        if cluster.insert(id, url).is_some() {
            return Err(format!("--cluster lists node {id} twice"));
        }
    }
    Ok(cluster)
}

fn config(args: &ServeArgs) -> Result<Config, String> {
    const MAX_ELECTION_TICKS: u64 = 100_000;

    let base = match args.compat {
        Some(CompatMode::Raftexample) => Config::raftexample(),
        None => Config::default(),
    };

    let tick_millis = args.heartbeat_millis / HEARTBEAT_TICKS;
    let election_ticks = args.election_millis / tick_millis;
    if !(2 * HEARTBEAT_TICKS..=MAX_ELECTION_TICKS).contains(&election_ticks) {
        let given = args.election_millis;
        let minimum = 2 * args.heartbeat_millis;
        let maximum = MAX_ELECTION_TICKS * tick_millis;
        return Err(format!(
            "--election-millis {given} is out of range; it must be at least two heartbeat \
             intervals ({minimum} ms), and at most {maximum} ms"
        ));
    }

    let forced_members =
        if args.force_new_cluster { NodeSet::from_iter([args.id]) } else { NodeSet::EMPTY };
    Ok(Config {
        tick: tick_millis * 1_000_000,
        heartbeat_ticks: HEARTBEAT_TICKS as u32,
        election_ticks: election_ticks as u32,
        snapshot_every: args.snapshot_every,
        snapshot_bytes: args.snapshot_bytes,
        snapshot_chunk_bytes: args.snapshot_chunk_bytes,
        catch_up_entries: args.catch_up_entries,
        catch_up_bytes: args.catch_up_bytes,
        segment_bytes: args.segment_bytes,
        uncommitted_bytes_max: 16 << 20,
        sessions_max: 1_024,
        // The driver runs every submitted file effect on its background thread, where a WAL append
        // would race with appends on the main thread.
        async_persist: false,
        forced_members,
        ..base
    })
}

/// Returns the validated `--snapshot-receive-rate`. It must be at least one snapshot chunk per
/// second, because the leader abandons a transfer that stalls.
fn receive_rate(args: &ServeArgs) -> Result<u64, String> {
    let rate = args.snapshot_receive_rate;
    let chunk_bytes = args.snapshot_chunk_bytes;
    if rate < chunk_bytes {
        return Err(format!(
            "--snapshot-receive-rate {rate} is too low; it must be at least one chunk ({chunk_bytes} \
             bytes) per second"
        ));
    }
    Ok(rate)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::Args;
    use clap::Parser;

    fn settings(arguments: &str) -> Result<ServerSettings, String> {
        let args = ["raftkv"].into_iter().chain(arguments.split_whitespace());
        let args = Args::try_parse_from(args).map_err(|error| error.to_string())?;
        ServerSettings::new(&args.serve, Service::STORE)
    }

    #[test]
    fn raftexample_command_line_is_accepted() {
        let three = "http://127.0.0.1:12379,http://127.0.0.1:22379,http://127.0.0.1:32379";
        let settings = settings(&format!("--id 2 --cluster {three} --port 22380")).unwrap();
        assert_eq!(settings.own_url().port, 22379);
        assert_eq!(settings.client_url, "http://127.0.0.1:22380");
        assert_eq!(settings.data_dir, PathBuf::from("raftexample-2"));
        assert!(!settings.is_joining);
    }

    #[test]
    fn only_founders_need_consecutive_ids_and_distinct_urls() {
        let [a, b] = ["http://127.0.0.1:1", "http://127.0.0.1:2"];
        for (id, cluster, can_found) in [
            (2, format!("2={b},1={a}"), true),
            (2, format!("{a},2={b}"), true),
            (4, format!("4={b}"), false),
            (4, format!("{a},4={b}"), false),
            (3, format!("{a},{b},{b}"), false),
        ] {
            let settings = settings(&format!("--id {id} --cluster {cluster}")).unwrap();
            assert_eq!(settings.own_url().to_string(), b);
            assert_eq!(settings.check_founders().is_ok(), can_found, "{cluster}");
        }
    }

    #[test]
    fn errors_name_the_invalid_argument() {
        let far = "http://10.0.0.1:1";
        let bad = [
            ("--id 2", "--id 2"),
            ("--id 0", "--id 0"),
            ("--cluster nonsense", "--cluster"),
            ("--cluster http://a:1,1=http://a:2", "node 1 twice"),
            ("--cluster 0=http://a:1", "from 1 to 63"),
            ("--cluster 64=http://a:1", "from 1 to 63"),
            ("--cluster n1=http://a:1", "from 1 to 63"),
            ("--host example.org", "--host"),
            ("--host 0.0.0.0", "--host"),
            (&format!("--cluster {far}"), "not a loopback address"),
            ("--listen-peers 0.0.0.0:1", "not a loopback address"),
            ("--cluster https://127.0.0.1:1", "requires --tls-cert"),
            ("--token-file /nonexistent", "--token-file"),
            ("--tls-cert x", "--tls-key"),
            ("--heartbeat-millis 1", "--heartbeat-millis"),
            ("--election-millis 150", "--election-millis"),
            ("--election-millis 9000000", "at most 2000000 ms"),
            ("--segment-bytes 1", "--segment-bytes"),
            ("--cluster-name a\u{7}b", "--cluster-name"),
        ];
        for (arguments, expected) in bad {
            let error = settings(arguments).unwrap_err();
            assert!(error.contains(expected), "{arguments}: {error}");
        }
        assert!(settings(&format!("--cluster {far} --insecure-peers")).is_ok());
        assert!(settings("--host 0.0.0.0 --insecure-clients").is_ok());
        assert!(settings("--host 0.0.0.0 --insecure-peers").is_err());
    }
}
