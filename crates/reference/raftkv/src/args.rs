//! Command-line arguments.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};

use crate::access::AccessArgs;
use crate::client::args::ClientCommand;
use crate::url::Url;

/// The number of ticks per heartbeat interval.
pub(crate) const HEARTBEAT_TICKS: u64 = 5;

/// A replicated key-value store that runs Squall's built-in Raft node on real files and sockets.
#[derive(Debug, Parser)]
#[command(name = "raftkv", version = crate::VERSION, args_conflicts_with_subcommands = true)]
#[command(after_help = "\
Server exit codes:
  0    stopped, or removed from the cluster
  1    halted because of a disk failure, corruption or inconsistency
  2    invalid arguments or files
  101  internal error

Client exit codes:
  0    success
  1    key not found, or comparison failed
  2    invalid arguments
  3    the request did not take effect
  4    the outcome of the request is unknown")]
pub(crate) struct Args {
    /// The subcommand. Without one, `raftkv` runs a server.
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    #[command(flatten)]
    pub(crate) serve: ServeArgs,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a three-node cluster on this machine until Ctrl-C
    Demo(DemoArgs),
    /// Send a request to a cluster
    #[command(flatten)]
    Client(ClientCommand),
}

/// Server options.
#[derive(Clone, Debug, ClapArgs)]
pub(crate) struct ServeArgs {
    /// ID of this node, from 1 to 63, which must be in --cluster
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub(crate) id: u64,
    /// Peer URLs, each as ID=URL, or as a URL whose position is its ID. A new cluster forms once all
    /// of these nodes have been started with the same list; with --join, this node alone is enough
    #[arg(long, value_delimiter = ',', default_value = "http://127.0.0.1:9021")]
    #[arg(value_name = "[ID=]URL,...")]
    pub(crate) cluster: Vec<String>,
    /// Port for the client API
    #[arg(long, default_value_t = 9121, value_name = "PORT")]
    pub(crate) port: u16,
    /// Join an existing cluster; first add this node with `raftkv conf add`
    #[arg(long)]
    pub(crate) join: bool,
    /// Initialize the data directory of a new member and exit. Run this once, and never for a member
    /// that has lost its data
    #[arg(long)]
    pub(crate) bootstrap: bool,
    /// Refuse to start on an empty data directory, which is the default
    #[arg(long)]
    pub(crate) require_bootstrap: bool,
    /// Make this node the only member and exit. Use this only if a majority is permanently lost:
    /// writes that this node has not received are discarded, even acknowledged ones
    #[arg(long, conflicts_with = "bootstrap")]
    pub(crate) force_new_cluster: bool,
    /// Data directory [default: raftexample-ID]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// IP address for the client API
    #[arg(long, default_value = "127.0.0.1", value_name = "IP")]
    pub(crate) host: IpAddr,
    /// URL that other nodes advertise to clients for this node [default: http://HOST:PORT]
    #[arg(long, value_name = "URL", value_parser = Url::parse)]
    pub(crate) client_url: Option<Url>,
    /// Additional host name to accept in client requests; unknown names are rejected to prevent DNS
    /// rebinding attacks
    #[arg(long, value_name = "NAME")]
    pub(crate) allow_host: Vec<String>,
    /// Address to listen on for peers [default: this node's URL in --cluster]
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen_peers: Option<SocketAddr>,
    /// Cluster name; peers with a different name are rejected [default: the service name, raftkv]
    #[arg(long, value_name = "NAME")]
    #[arg(value_parser = cluster_name)]
    pub(crate) cluster_name: Option<String>,
    /// File containing the secret token shared by all peers
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// PEM certificate to present to peers; peer URLs must then use https://
    #[arg(long, value_name = "FILE", requires_all = ["tls_key", "tls_ca"])]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Private key for --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Certificate of the CA that signs all peer certificates
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Allow non-loopback peers without a token or TLS
    #[arg(long)]
    pub(crate) insecure_peers: bool,
    #[command(flatten)]
    pub(crate) access: AccessArgs,
    /// Imitate another server, including its consistency bugs
    #[arg(long, value_enum, value_name = "PROGRAM")]
    pub(crate) compat: Option<CompatMode>,
    /// Heartbeat interval
    #[arg(long, default_value_t = 100, value_name = "MS")]
    #[arg(value_parser = clap::value_parser!(u64).range(HEARTBEAT_TICKS..=60_000))]
    pub(crate) heartbeat_millis: u64,
    /// Minimum election timeout; each timeout is chosen between this value and twice this value
    #[arg(long, default_value_t = 1_000, value_name = "MS")]
    pub(crate) election_millis: u64,
    /// Request timeout, after which the outcome is reported as unknown
    #[arg(long, default_value_t = 5_000, value_name = "MS")]
    pub(crate) request_millis: u64,
    /// Take a snapshot after this many applied entries (0 for never)
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    pub(crate) snapshot_every: u64,
    /// Also take a snapshot after this many bytes of applied entries. Snapshots are postponed until
    /// the log is at least half the size of the state
    #[arg(long, default_value_t = 32 << 20, value_name = "BYTES")]
    pub(crate) snapshot_bytes: u64,
    /// Chunk size for writing and sending large snapshots
    #[arg(long, default_value_t = 512 << 10, value_name = "BYTES")]
    #[arg(value_parser = clap::value_parser!(u64).range(64..=4 << 20))]
    pub(crate) snapshot_chunk_bytes: u64,
    /// Maximum rate, in bytes per second, for receiving a chunked snapshot; higher rates slow down
    /// the leader's clients
    #[arg(long, default_value_t = 32 << 20, value_name = "BYTES")]
    pub(crate) snapshot_receive_rate: u64,
    /// Log entries to retain after a snapshot, so that slow followers can catch up
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    pub(crate) catch_up_entries: u64,
    /// Maximum size of the log entries retained after a snapshot
    #[arg(long, default_value_t = 32 << 20, value_name = "BYTES")]
    pub(crate) catch_up_bytes: u64,
    /// Reject writes once all keys and values total this size; reads and deletes still work
    #[arg(long, default_value_t = 4 << 30, value_name = "BYTES")]
    pub(crate) state_bytes_max: u64,
    /// Size at which a new log segment is started
    #[arg(long, default_value_t = 4 << 20, value_name = "BYTES")]
    #[arg(value_parser = clap::value_parser!(u64).range(512..=1 << 30))]
    pub(crate) segment_bytes: u64,
    /// Maximum number of concurrent client connections; at the limit, idle connections are closed to make
    /// room for new ones
    #[arg(long, default_value_t = 1_024, value_name = "N")]
    pub(crate) connections_max: usize,
    /// Stop when standard input is closed, for example because the parent process exited
    #[arg(long)]
    pub(crate) stop_with_stdin: bool,
    /// Log only warnings and errors
    #[arg(long, short)]
    pub(crate) quiet: bool,
    /// Format of the log on standard error
    #[arg(long, value_enum, default_value = "text", value_name = "FORM")]
    pub(crate) log_format: LogFormat,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// Human-readable text
    Text,
    /// One JSON object per line, with ts, level, msg, node and event-specific fields
    Json,
}

/// Servers that `--compat` can imitate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum CompatMode {
    /// etcd's raftexample: acknowledges writes as soon as they are proposed, and serves reads from
    /// local state
    Raftexample,
}

/// Options for `raftkv demo`.
#[derive(Debug, ClapArgs)]
pub(crate) struct DemoArgs {
    /// Directory in which to create the nodes' data directories [default: the current directory]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Imitate another server, including its consistency bugs
    #[arg(long, value_enum, value_name = "PROGRAM")]
    pub(crate) compat: Option<CompatMode>,
}

/// Validates a `--cluster-name` argument.
pub(crate) fn cluster_name(text: &str) -> Result<String, String> {
    let fits = (1..=64).contains(&text.len()) && text.chars().all(|c| c.is_ascii_graphic());
    if fits {
        Ok(text.to_owned())
    } else {
        Err("expected 1 to 64 printable characters without spaces".to_owned())
    }
}
