//! Command-line arguments of the client subcommands.

use std::io::{self, Read};
use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

/// The maximum number of bytes to read from standard input. This is one more than the server's
/// limit, so that an oversized value is rejected rather than truncated.
const MAX_VALUE_BYTES: u64 = (1 << 20) + 1;

#[derive(Debug, Subcommand)]
pub(crate) enum ClientCommand {
    /// Print the value of a key
    Get {
        /// Key to read
        key: String,
        /// Consistency level of the read
        #[arg(long, default_value = "read-index", value_name = "MODE")]
        consistency: Consistency,
        #[command(flatten)]
        servers: ServerArgs,
    },
    /// Set a key (applied exactly once, even if retried)
    Put(WriteArgs),
    /// Append to a key's value (applied exactly once, even if retried)
    Append(WriteArgs),
    /// Delete a key
    Delete {
        /// Key to delete
        key: String,
        #[command(flatten)]
        servers: ServerArgs,
    },
    /// Set a key if it has the expected value (compare-and-swap)
    Cas(CasArgs),
    /// Print a consistent snapshot of all keys with a given prefix, and their values
    List {
        /// Key prefix
        #[arg(default_value = "")]
        prefix: String,
        #[command(flatten)]
        servers: ServerArgs,
    },
    /// List, add or remove members
    #[command(subcommand)]
    Conf(ConfCommand),
    /// Transfer leadership to another node
    Transfer {
        /// ID of the new leader
        id: u64,
        #[command(flatten)]
        servers: ServerArgs,
    },
    /// Show each node's role, term, leader, commit index, applied index and address
    Status {
        /// Print one JSON object per node
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        servers: ServerArgs,
    },
}

/// Connection options shared by all client subcommands.
#[derive(Clone, Debug, Args)]
pub(crate) struct ServerArgs {
    /// Client URLs of one or more nodes; the leader is discovered automatically
    #[arg(long, value_delimiter = ',', env = "RAFTKV_SERVERS", value_name = "URL,...")]
    #[arg(default_value = "http://127.0.0.1:12380,http://127.0.0.1:22380,http://127.0.0.1:32380")]
    pub(crate) servers: Vec<String>,
    /// Overall timeout, including retries
    #[arg(long, default_value_t = 10_000, value_name = "MS")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=3_600_000))]
    pub(crate) within_millis: u64,
    /// File containing the client token
    #[arg(long, env = "RAFTKV_CLIENT_TOKEN_FILE", value_name = "FILE")]
    pub(crate) token_file: Option<PathBuf>,
    /// Certificate of the CA that signed the server certificates; server URLs must then use
    /// https://
    #[arg(long, env = "RAFTKV_CLIENT_TLS_CA", value_name = "FILE")]
    pub(crate) tls_ca: Option<PathBuf>,
    /// PEM certificate to present to the servers
    #[arg(long, env = "RAFTKV_CLIENT_TLS_CERT", value_name = "FILE")]
    #[arg(requires_all = ["tls_key", "tls_ca"])]
    pub(crate) tls_cert: Option<PathBuf>,
    /// Private key for --tls-cert
    #[arg(long, env = "RAFTKV_CLIENT_TLS_KEY", value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
}

/// The consistency level of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Consistency {
    /// Linearizable; the leader first confirms its leadership with a quorum
    ReadIndex,
    /// Linearizable if clock drift is bounded; the leader relies on its lease
    Lease,
    /// Linearizable; the read goes through the log
    Log,
    /// Possibly stale; the node responds from its local state
    Local,
}

/// Options for `raftkv put` and `raftkv append`.
#[derive(Debug, Args)]
pub(crate) struct WriteArgs {
    /// Key to write
    pub(crate) key: String,
    /// Value to write, or `-` to read it from standard input
    pub(crate) value: String,
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
}

/// Options for `raftkv cas`.
#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("expected").required(true))]
pub(crate) struct CasArgs {
    /// Key to write
    pub(crate) key: String,
    /// New value, or `-` to read it from standard input
    pub(crate) value: String,
    /// Write only if the key has this value
    #[arg(long, value_name = "VALUE", group = "expected")]
    pub(crate) expect: Option<String>,
    /// Write only if the key does not exist
    #[arg(long, group = "expected")]
    pub(crate) expect_absent: bool,
    #[command(flatten)]
    pub(crate) servers: ServerArgs,
}

/// Membership subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum ConfCommand {
    /// List the members
    Get {
        #[command(flatten)]
        servers: ServerArgs,
    },
    /// Add a member or promote a learner; then bootstrap a new member, and start it with --join
    Add {
        /// Node ID from 1 to 63; a new member needs one that has never been used
        id: u64,
        /// Peer URL of the node
        url: String,
        /// Add the node as a non-voting learner
        #[arg(long)]
        learner: bool,
        /// Proceed even if the ID or the URL already belongs to a member, the ID is that of a former
        /// member, or the change would leave the cluster without a connected majority of voters
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        servers: ServerArgs,
    },
    /// Remove a member, whose process then exits
    Del {
        /// ID of the member to remove
        id: u64,
        /// Proceed even if the change would leave the cluster without a connected majority of
        /// voters
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        servers: ServerArgs,
    },
}

/// Returns the bytes of a value argument, reading standard input if the argument is `-`.
///
/// # Errors
///
/// Fails if standard input cannot be read.
pub(super) fn read_value(text: &str) -> io::Result<Vec<u8>> {
    if text != "-" {
        return Ok(text.as_bytes().to_vec());
    }
    let mut bytes = Vec::new();
    io::stdin().lock().take(MAX_VALUE_BYTES).read_to_end(&mut bytes)?;
    Ok(bytes)
}
