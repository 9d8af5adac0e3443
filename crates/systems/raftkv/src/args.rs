//! The command line of `raftkv`.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use clap::{Args as ClapArgs, Parser, Subcommand, ValueEnum};
use squall_system::NodeId;

use crate::access::AccessArgs;
use crate::client::args::ClientCommand;
use crate::settings;
use crate::url::Url;

/// A replicated key-value store: the node that Squall tests, on real files and sockets.
#[derive(Debug, Parser)]
#[command(name = "raftkv", version = crate::VERSION, args_conflicts_with_subcommands = true)]
#[command(after_help = "\
Exit codes: 0 stopped or removed from the cluster, 1 the node ended itself (disk, damage),
2 bad arguments or files, 101 a defect of the program.
Exit codes of the client: 0 done, 1 the key is absent or does not hold what was expected,
2 bad arguments, 3 the request did not take effect, 4 it is not known whether it did.")]
pub(crate) struct Args {
    /// The command; without one, the program serves.
    #[command(subcommand)]
    pub(crate) command: Option<Command>,
    /// How to serve.
    #[command(flatten)]
    pub(crate) serve: ServeArgs,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Start three nodes on this machine; Ctrl-C ends them
    Demo(DemoArgs),
    /// Print the records of a node's write-ahead log and any damage, and whether a node would
    /// start on them
    InspectWal(InspectArgs),
    /// Ask a cluster
    #[command(flatten)]
    Client(ClientCommand),
}

/// Options of a node.
#[derive(Clone, Debug, ClapArgs)]
pub(crate) struct ServeArgs {
    /// The id of this node: its position in --cluster, from 1 to 63
    #[arg(long, default_value_t = 1, value_name = "N")]
    pub(crate) id: u64,
    /// Peer addresses of the founding nodes 1, 2, ...; with --join also that of this node
    #[arg(long, value_delimiter = ',', default_value = "http://127.0.0.1:9021")]
    #[arg(value_name = "URL,...", value_parser = Url::parse)]
    pub(crate) cluster: Vec<Url>,
    /// Port of the client interface
    #[arg(long, default_value_t = 9121, value_name = "PORT")]
    pub(crate) port: u16,
    /// Join a running cluster, after POST /ID on one of its nodes
    #[arg(long)]
    pub(crate) join: bool,
    /// Make the data directory of a new member, and end
    #[arg(long)]
    pub(crate) bootstrap: bool,
    /// Refuse a data directory that is empty, unless --bootstrap is given: then members that have lost their
    /// disks never found a second cluster
    #[arg(long)]
    pub(crate) require_bootstrap: bool,
    /// Make this node the only member, and end; for a cluster whose majority is gone for good. Writes that
    /// this node has not received are lost, even acknowledged ones
    #[arg(long, conflicts_with = "bootstrap")]
    pub(crate) force_new_cluster: bool,
    /// Directory of the node's files [default: raftexample-ID]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Address of the client interface
    #[arg(long, default_value = "127.0.0.1", value_name = "IP")]
    pub(crate) host: IpAddr,
    /// Address that other nodes give to clients [default: http://HOST:PORT]
    #[arg(long, value_name = "URL", value_parser = Url::parse)]
    pub(crate) client_url: Option<Url>,
    /// Another name of the client interface; requests to unknown names are refused, because a web page
    /// can make its own name point here
    #[arg(long, value_name = "NAME")]
    pub(crate) allow_host: Vec<String>,
    /// Address of a peer as seen from this machine, such as that of a proxy
    #[arg(long, value_name = "ID=URL", value_parser = settings::peer)]
    pub(crate) peer: Vec<(NodeId, Url)>,
    /// Address to listen at for peers [default: the own peer address]
    #[arg(long, value_name = "IP:PORT")]
    pub(crate) listen_peers: Option<SocketAddr>,
    /// Name of the cluster; peers of another cluster are refused [default: that of the service, raftkv]
    #[arg(long, value_name = "NAME")]
    #[arg(value_parser = settings::cluster_name)]
    pub(crate) cluster_name: Option<String>,
    /// File with the token that all peers share
    #[arg(long, value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Certificate that this node shows to peers, in PEM; addresses are https:// then
    #[arg(long, value_name = "FILE", requires_all = ["tls_key", "tls_ca"])]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Key of the certificate
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
    /// Certificate of the authority that signs the certificates of all peers
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Allow peers beyond this machine without token or TLS
    #[arg(long)]
    pub(crate) insecure_peers: bool,
    /// Who may be a client.
    #[command(flatten)]
    pub(crate) access: AccessArgs,
    /// Answer as another program does, even where that is wrong
    #[arg(long, value_enum, value_name = "PROGRAM")]
    pub(crate) compat: Option<Compat>,
    /// Time between heartbeats
    #[arg(long, default_value_t = 100, value_name = "MS")]
    #[arg(value_parser = clap::value_parser!(u64).range(settings::HEARTBEAT_TICKS..=60_000))]
    pub(crate) heartbeat_millis: u64,
    /// Time without a leader before an election: each wait is between this and twice this
    #[arg(long, default_value_t = 1_000, value_name = "MS")]
    pub(crate) election_millis: u64,
    /// Time for a request; afterwards its outcome is reported as unknown
    #[arg(long, default_value_t = 5_000, value_name = "MS")]
    pub(crate) request_millis: u64,
    /// Applied entries between snapshots; 0 for never
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    pub(crate) snapshot_every: u64,
    /// Bytes of applied entries between snapshots, if that is sooner. No snapshot is taken before the log
    /// is half as long as the state
    #[arg(long, default_value_t = 32 << 20, value_name = "BYTES")]
    pub(crate) snapshot_bytes: u64,
    /// A larger state is written and sent in pieces of this size, while the node goes on
    #[arg(long, default_value_t = 512 << 10, value_name = "BYTES")]
    #[arg(value_parser = clap::value_parser!(u64).range(64..=4 << 20))]
    pub(crate) snapshot_piece_bytes: u64,
    /// Bytes per second at which a snapshot is received in pieces; more slows the leader's clients
    #[arg(long, default_value_t = 32 << 20, value_name = "BYTES")]
    pub(crate) snapshot_receive_rate: u64,
    /// Entries kept in the log after a snapshot, for slow followers
    #[arg(long, default_value_t = 10_000, value_name = "N")]
    pub(crate) catch_up_entries: u64,
    /// Bytes of entries kept in the log after a snapshot, at most
    #[arg(long, default_value_t = 32 << 20, value_name = "BYTES")]
    pub(crate) catch_up_bytes: u64,
    /// Bytes of all keys and values beyond which writes are refused; reads and deletes go on
    #[arg(long, default_value_t = 4 << 30, value_name = "BYTES")]
    pub(crate) state_bytes_max: u64,
    /// Size at which a segment of the log is closed
    #[arg(long, default_value_t = 4 << 20, value_name = "BYTES")]
    #[arg(value_parser = clap::value_parser!(u64).range(512..=1 << 30))]
    pub(crate) segment_bytes: u64,
    /// Client connections at the same time
    #[arg(long, default_value_t = 1_024, value_name = "N")]
    pub(crate) connections_max: usize,
    /// Stop when the standard input ends, as it does when the parent process ends
    #[arg(long)]
    pub(crate) stop_with_stdin: bool,
    /// Log warnings and errors only
    #[arg(long, short)]
    pub(crate) quiet: bool,
    /// Form of the log lines on standard error
    #[arg(long, value_enum, default_value = "text", value_name = "FORM")]
    pub(crate) log_format: LogFormat,
}

/// Forms of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum LogFormat {
    /// For people
    Text,
    /// One object per line, with ts, level, msg, node, and the fields of the event
    Json,
}

/// Programs that can be imitated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Compat {
    /// etcd's raftexample: writes are answered when proposed, reads from what this node applied
    Raftexample,
}

/// Options of `raftkv demo`.
#[derive(Debug, ClapArgs)]
pub(crate) struct DemoArgs {
    /// Parent of the nodes' data directories [default: the current directory]
    #[arg(long, value_name = "DIR")]
    pub(crate) data_dir: Option<PathBuf>,
    /// Answer as another program does, even where that is wrong
    #[arg(long, value_enum, value_name = "PROGRAM")]
    pub(crate) compat: Option<Compat>,
}

/// Options of `raftkv inspect-wal`.
#[derive(Debug, ClapArgs)]
pub(crate) struct InspectArgs {
    /// The node's data directory
    #[arg(value_name = "DIR")]
    pub(crate) dir: PathBuf,
}
