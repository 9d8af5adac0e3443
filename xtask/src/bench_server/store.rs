//! What differs between the stores that are measured: flags, requests, and names of metrics.
//!
//! etcd is asked through the JSON gateway of its v3 interface, so that both have the same client. The gateway
//! costs etcd CPU that a gRPC client would not.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use base64::prelude::{BASE64_STANDARD, Engine};

use super::load::Load;
use crate::process;

/// Keys that are used.
const KEYS: u64 = 1_000;

/// A store, with its default settings.
#[derive(Clone, Debug)]
pub(super) enum Store {
    /// The program at this path.
    Raftkv(PathBuf),
    /// The `etcd` of `PATH`.
    Etcd,
}

/// The version of etcd, if it is installed.
pub(super) fn etcd_version() -> Option<String> {
    let (_, text, _) = process::output(Command::new("etcd").arg("--version")).ok()?;
    text.lines().find_map(|line| line.strip_prefix("etcd Version: ")).map(str::to_owned)
}

impl Store {
    /// The command of founder `id`, from 1, without its `--data-dir`.
    pub(super) fn command(&self, id: usize, peers: &[String], server: SocketAddr) -> Command {
        match self {
            Store::Raftkv(program) => {
                let mut command = Command::new(program);
                command.args(["--id", &id.to_string(), "--cluster", &peers.join(",")]);
                command.args([
                    "--port",
                    &server.port().to_string(),
                    "--stop-with-stdin",
                    "--quiet",
                ]);
                command
            }
            Store::Etcd => {
                let (peer, client) = (&peers[id - 1], &format!("http://{server}"));
                let named = (1..).zip(peers).map(|(id, peer)| format!("n{id}={peer}"));
                let cluster = named.collect::<Vec<_>>().join(",");
                let mut command = Command::new("etcd");
                command.args(["--name", &format!("n{id}"), "--initial-cluster", &cluster]);
                command.args(["--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer]);
                command.args(["--listen-client-urls", client, "--advertise-client-urls", client]);
                command
            }
        }
    }

    /// A whole request. Both stores read linearizably by default.
    pub(super) fn request(&self, load: Load, server: SocketAddr, number: u64) -> String {
        let (key, value) = (format!("k{}", number % KEYS), format!("{number:016}"));
        let field =
            |name: &str, text: &str| format!(r#""{name}":"{}""#, BASE64_STANDARD.encode(text));
        let (target, body) = match (self, load) {
            (Store::Raftkv(_), Load::Put) => (format!("PUT /v1/kv/{key}"), value),
            (Store::Raftkv(_), Load::Get) => (format!("GET /v1/kv/{key}"), String::new()),
            (Store::Etcd, Load::Put) => {
                let body = format!("{{{},{}}}", field("key", &key), field("value", &value));
                ("POST /v3/kv/put".to_owned(), body)
            }
            (Store::Etcd, Load::Get) => {
                ("POST /v3/kv/range".to_owned(), format!("{{{}}}", field("key", &key)))
            }
        };
        let length = body.len();
        format!("{target} HTTP/1.1\r\nHost: {server}\r\nContent-Length: {length}\r\n\r\n{body}")
    }

    /// Whether a status means that the request was done.
    pub(super) fn is_done(&self, load: Load, status: u16) -> bool {
        match self {
            Store::Raftkv(_) => matches!((load, status), (Load::Put, 204) | (Load::Get, 200 | 404)),
            Store::Etcd => status == 200,
        }
    }

    /// The metric that is 1 at the leader.
    pub(super) fn leader_metric(&self) -> &'static str {
        match self {
            Store::Raftkv(_) => "raftkv_is_leader",
            Store::Etcd => "etcd_server_is_leader",
        }
    }

    /// The metric that counts the syncs of the log.
    pub(super) fn syncs_metric(&self) -> &'static str {
        match self {
            Store::Raftkv(_) => "raftkv_fsync_seconds_count{kind=\"file\"}",
            Store::Etcd => "etcd_disk_wal_fsync_duration_seconds_count",
        }
    }
}
