//! Locates the server binary and builds its command line.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use squall_scenario::Scenario;
use squall_system::NodeSettings;
use squall_system::options::OptionValue;

use crate::api::ApiClient;
use crate::credentials::TestCredentials;
use crate::process::ServerProcess;
use crate::spec::ServerSpec;

/// The name of the default server binary.
const NAME: &str = "raftkv";

/// The node options that a `restart` fault can change. Each corresponds to a raftkv flag of the
/// same name.
pub(crate) const RESTART_KEYS: [&str; 3] = ["snapshot-every", "catch-up-entries", "segment-bytes"];

/// The default log segment size, chosen to be small enough that even a short run rotates segments.
const DEFAULT_SEGMENT_BYTES: u64 = 64 << 10;

/// The command line and HTTP API of a server binary.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum ServerInterface {
    /// The binary is `raftkv`, or a service built on it.
    #[default]
    Raftkv,
    /// The binary is described by a spec file. Such a server does not report its role or applied
    /// index.
    Spec(Arc<ServerSpec>),
}

/// The server binary under test, together with the command-line flags derived from a scenario.
#[derive(Clone, Debug)]
pub struct ServerBinary {
    path: PathBuf,
    interface: ServerInterface,
    flags: Vec<String>,
    settings: NodeSettings,
    /// The HTTP API that clients use. It equals `interface`, except when raftkv is imitating etcd's
    /// raftexample.
    protocol: ServerInterface,
    /// If set, clients use TLS and a token.
    pub(crate) credentials: Option<TestCredentials>,
}

impl ServerBinary {
    /// Configures the binary at `path` for `scenario`.
    #[must_use]
    pub fn new(path: PathBuf, interface: ServerInterface, scenario: &Scenario) -> Self {
        let node = &scenario.node;
        let millis = |ticks: u32| (node.tick * u64::from(ticks) / 1_000_000).to_string();
        let mut flags = vec![
            "--heartbeat-millis".to_owned(),
            millis(node.heartbeat_ticks),
            "--election-millis".to_owned(),
            millis(node.election_ticks),
            // Make the server exit if the harness dies.
            "--stop-with-stdin".to_owned(),
        ];
        let mut protocol = interface.clone();
        if scenario.profile.as_deref() == Some("raftexample")
            && interface == ServerInterface::Raftkv
        {
            protocol = ServerInterface::Spec(Arc::new(ServerSpec::raftexample()));
            flags.extend(["--compat".to_owned(), "raftexample".to_owned()]);
        }
        ServerBinary {
            path,
            interface,
            flags,
            settings: scenario.node_settings(),
            protocol,
            credentials: None,
        }
    }

    /// Returns the path of the `raftkv` binary, or `None` if it isn't found. `search_dir` is the
    /// path of another executable. Its directory is searched first, then that directory's parent,
    /// then `PATH`.
    #[must_use]
    pub fn find(search_dir: Option<&Path>) -> Option<PathBuf> {
        let name = format!("{NAME}{}", std::env::consts::EXE_SUFFIX);
        let search_dir = search_dir.and_then(Path::parent).map(Path::to_owned);
        // Cargo puts tests and examples one directory below the binaries.
        let above = search_dir.as_deref().and_then(Path::parent).map(Path::to_owned);
        let path = std::env::var_os("PATH").unwrap_or_default();
        let dirs = search_dir.into_iter().chain(above).chain(std::env::split_paths(&path));
        dirs.map(|dir| dir.join(&name)).find(|path| path.is_file())
    }

    /// Returns whether the server reports its role, membership and applied index.
    pub(crate) fn reports_status(&self) -> bool {
        self.interface == ServerInterface::Raftkv
    }

    /// Creates an HTTP client for this server's API.
    pub(crate) fn api(&self) -> ApiClient {
        ApiClient::new(&self.protocol, self.credentials.as_ref())
    }

    /// Builds the command that starts `process`. `peers` holds an `ID=URL` proxy address for each
    /// other node.
    pub(crate) fn command(
        &self,
        process: &ServerProcess,
        cluster: &[String],
        peers: &[String],
        joins: bool,
    ) -> Command {
        if let ServerInterface::Spec(spec) = &self.interface {
            return self.spec_command(spec, process, cluster, peers, joins);
        }
        let mut command = Command::new(&self.path);
        command.arg("--id").arg(process.id.to_string());
        command.arg("--cluster").arg(cluster.join(","));
        command.arg("--port").arg(process.http.port().to_string());
        for peer in peers {
            command.arg("--peer").arg(peer);
        }
        command.arg("--data-dir").arg(&process.directory);
        if joins {
            command.arg("--join");
        }
        command.args(&self.flags);
        command.args(self.credentials.iter().flat_map(|credentials| &credentials.flags));
        let (setup, node) = (&process.overrides, &self.settings.portable);
        let option = |key| match self.settings.options.get(key) {
            Some(OptionValue::Int(value)) => Some(value),
            _ => None,
        };
        let segment_bytes = option("segment-bytes").unwrap_or(DEFAULT_SEGMENT_BYTES);
        let default = [node.snapshot_every, node.catch_up_entries, segment_bytes];
        for (key, default) in RESTART_KEYS.into_iter().zip(default) {
            let value = match setup.get(key) {
                Some(OptionValue::Int(value)) => value,
                _ => default,
            };
            command.arg(format!("--{key}")).arg(value.to_string());
        }
        if let Some(bytes) = option("snapshot-chunk-bytes") {
            command.arg("--snapshot-chunk-bytes").arg(bytes.to_string());
        }
        command
    }

    /// Builds the command for a server described by a spec file.
    ///
    /// Such a server has no flag for overriding peer addresses. Its `{cluster}` list therefore
    /// holds its own real address, and the proxy addresses of all other nodes.
    fn spec_command(
        &self,
        spec: &ServerSpec,
        process: &ServerProcess,
        cluster: &[String],
        peers: &[String],
        joins: bool,
    ) -> Command {
        let url_of = |id: u64| {
            let url = peers.iter().find_map(|peer| peer.strip_prefix(&format!("{id}=")));
            url.unwrap_or(&cluster[id as usize - 1])
        };
        let urls: Vec<&str> = (1..=cluster.len() as u64).map(url_of).collect();
        let (id, port) = (process.id.to_string(), process.http.port().to_string());
        let (cluster, data) = (urls.join(","), process.directory.display().to_string());
        let values =
            [("{id}", &id[..]), ("{port}", &port), ("{cluster}", &cluster), ("{data}", &data)];
        let mut command = Command::new(&self.path);
        command.args(spec.arguments(&values, joins)).current_dir(&process.directory);
        command
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use squall_system::ConfigOverrides;

    #[test]
    fn command_line_reflects_scenario_and_overrides() {
        let text = "about = \"x\"\nprofile = \"raftexample\"\n[node]\nsnapshot-every = 60";
        let scenario =
            squall_scenario::parse_scenario("test.toml", text, &[]).expect("the scenario is valid");
        let program = ServerBinary::new("raftkv".into(), ServerInterface::Raftkv, &scenario);
        let address = |port: u16| (std::net::Ipv4Addr::LOCALHOST, port).into();
        let mut process = ServerProcess::new(4, address(7), address(8), "data/n4".into());
        process.overrides = ConfigOverrides(vec![("segment-bytes".into(), OptionValue::Int(4096))]);
        let cluster = ["http://127.0.0.1:1".to_owned(), "http://127.0.0.1:8".to_owned()];
        let peers = ["1=http://127.0.0.1:9".to_owned()];
        let command = program.command(&process, &cluster, &peers, true);
        let arguments: Vec<_> = command.get_args().map(|a| a.to_string_lossy()).collect();
        let expected = "--id 4 --cluster http://127.0.0.1:1,http://127.0.0.1:8 --port 7 \
                        --peer 1=http://127.0.0.1:9 --data-dir data/n4 --join \
                        --heartbeat-millis 50 --election-millis 150 --stop-with-stdin \
                        --compat raftexample --snapshot-every 60 --catch-up-entries 50 \
                        --segment-bytes 4096";
        assert_eq!(arguments.join(" "), expected);
        let raftexample = ServerInterface::Spec(Arc::new(ServerSpec::raftexample()));
        let program = ServerBinary::new("raftexample".into(), raftexample, &scenario);
        let command = program.command(&process, &cluster, &peers, false);
        let arguments: Vec<_> = command.get_args().map(|a| a.to_string_lossy()).collect();
        let urls = "http://127.0.0.1:9,http://127.0.0.1:8";
        assert_eq!(arguments.join(" "), format!("--id 4 --cluster {urls} --port 7"));
    }
}
