//! The command line of the client.

use std::io::{self, Read};
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

/// Bytes of a value on standard input, at most; the server refuses longer ones too.
const VALUE_BYTES_MAX: u64 = (1 << 20) + 1;

/// The commands of the client.
#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// Print the value of a key
    Get(GetArgs),
    /// Set a key, exactly once
    Put(WriteArgs),
    /// Append to the value of a key, exactly once
    Append(WriteArgs),
    /// Remove a key
    Delete(DeleteArgs),
    /// Set a key if it has the expected value
    Cas(CasArgs),
    /// Print all keys with a beginning, and their values, as they are at one moment
    List(ListArgs),
    /// Write all keys and values to a file, as they are at one moment
    Backup(BackupArgs),
    /// Set the keys of a backup, in any cluster; others stay as they are
    Restore(BackupArgs),
    /// List, add or remove members
    Conf(ConfArgs),
    /// Transfer the leadership
    Transfer(TransferArgs),
    /// Show all nodes: role, term, leader, commit, applied, address
    Status(StatusArgs),
}

/// The servers to ask, and for how long.
#[derive(Clone, Debug, Args)]
pub(crate) struct Servers {
    /// Client addresses of one or more nodes; they name the leader
    #[arg(long, value_delimiter = ',', env = "RAFTKV_SERVERS", value_name = "URL,...")]
    #[arg(default_value = "http://127.0.0.1:12380,http://127.0.0.1:22380,http://127.0.0.1:32380")]
    pub(crate) servers: Vec<String>,
    /// How long to try
    #[arg(long, default_value_t = 10_000, value_name = "MS")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=3_600_000))]
    pub(crate) within_millis: u64,
    /// File with the token of clients
    #[arg(long, env = "RAFTKV_CLIENT_TOKEN_FILE", value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Certificate of the authority that has signed those of the servers; they are https:// then
    #[arg(long, env = "RAFTKV_CLIENT_TLS_CA", value_name = "FILE")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// Certificate that this client shows, in PEM
    #[arg(long, env = "RAFTKV_CLIENT_TLS_CERT", value_name = "FILE")]
    #[arg(requires_all = ["tls_key", "tls_ca"])]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Key of that certificate
    #[arg(long, env = "RAFTKV_CLIENT_TLS_KEY", value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
}

/// How a read is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Consistency {
    /// By a leader that has confirmed itself: linearizable
    ReadIndex,
    /// By a leader within its lease: linearizable while clocks drift little
    Lease,
    /// Through an entry of the log: linearizable
    Log,
    /// From what the node has applied: possibly stale
    Local,
}

/// `raftkv get`.
#[derive(Debug, Args)]
pub(crate) struct GetArgs {
    /// The key
    pub(crate) key: String,
    /// How the read is served
    #[arg(long, default_value = "read-index", value_name = "MODE")]
    pub(crate) consistency: Consistency,
    #[command(flatten)]
    pub(crate) servers: Servers,
}

/// `raftkv put`, `raftkv append`.
#[derive(Debug, Args)]
pub(crate) struct WriteArgs {
    /// The key
    pub(crate) key: String,
    /// The value; `-` reads it from standard input
    pub(crate) value: String,
    #[command(flatten)]
    pub(crate) servers: Servers,
}

/// `raftkv delete`.
#[derive(Debug, Args)]
pub(crate) struct DeleteArgs {
    /// The key
    pub(crate) key: String,
    #[command(flatten)]
    pub(crate) servers: Servers,
}

/// `raftkv cas`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("expected").required(true))]
pub(crate) struct CasArgs {
    /// The key
    pub(crate) key: String,
    /// The new value; `-` reads it from standard input
    pub(crate) value: String,
    /// The value that the key must have
    #[arg(long, value_name = "VALUE", group = "expected")]
    pub(crate) expect: Option<String>,
    /// The key must be absent
    #[arg(long, group = "expected")]
    pub(crate) expect_absent: bool,
    #[command(flatten)]
    pub(crate) servers: Servers,
}

/// `raftkv list`.
#[derive(Debug, Args)]
pub(crate) struct ListArgs {
    /// What the keys begin with
    #[arg(default_value = "")]
    pub(crate) prefix: String,
    #[command(flatten)]
    pub(crate) servers: Servers,
}

/// `raftkv backup`, `raftkv restore`.
#[derive(Debug, Args)]
pub(crate) struct BackupArgs {
    /// The file
    pub(crate) file: PathBuf,
    #[command(flatten)]
    pub(crate) servers: Servers,
}

/// `raftkv conf`.
#[derive(Debug, Args)]
pub(crate) struct ConfArgs {
    /// What to do
    #[command(subcommand)]
    pub(crate) command: ConfCommand,
}

/// The commands about members.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfCommand {
    /// List the members
    Get {
        #[command(flatten)]
        servers: Servers,
    },
    /// Add a member, or give a learner a vote; then start it with --join
    Add {
        /// Its id, from 1 to 63: a new one, or that of a removed node that still has its files
        id: u64,
        /// Its peer address
        url: String,
        /// Without a vote
        #[arg(long)]
        learner: bool,
        /// Also if fewer voters than a majority are connected afterwards
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        servers: Servers,
    },
    /// Remove a member; its process ends by itself
    Del {
        /// Its id
        id: u64,
        /// Also if fewer voters than a majority are connected afterwards
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        servers: Servers,
    },
}

/// `raftkv transfer`.
#[derive(Debug, Args)]
pub(crate) struct TransferArgs {
    /// The id of the next leader
    pub(crate) id: u64,
    #[command(flatten)]
    pub(crate) servers: Servers,
}

/// `raftkv status`.
#[derive(Debug, Args)]
pub(crate) struct StatusArgs {
    /// Print one JSON object per node
    #[arg(long)]
    pub(crate) json: bool,
    #[command(flatten)]
    pub(crate) servers: Servers,
}

/// The bytes of a value argument; those of standard input for `-`.
///
/// # Errors
///
/// If standard input cannot be read.
pub(super) fn value(text: &str) -> io::Result<Vec<u8>> {
    if text != "-" {
        return Ok(text.as_bytes().to_vec());
    }
    let mut bytes = Vec::new();
    io::stdin().lock().take(VALUE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}
