//! Arguments of `squall torture`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use squall_torture::{ServerInterface, ServerSpec, TortureOptions};

use crate::cli::args::{OutputArgs, SeedArgs, SetArgs, parse_duration};
use crate::cli::check::CheckLimits;
use crate::cli::output::CommandError;

/// Arguments of `squall torture`.
#[derive(Debug, Args)]
pub(crate) struct TortureArgs {
    /// A scenario name or file. Defaults to `processes`.
    #[arg(value_name = "SCENARIO")]
    pub(crate) scenario: Option<String>,
    #[command(flatten)]
    pub(crate) seed: SeedArgs,
    /// Length of the fault phase. Short for --set limits.duration=DURATION.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    pub(crate) time: Option<Duration>,
    /// Initial number of nodes. Short for --set cluster.nodes=N.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=63))]
    pub(crate) nodes: Option<u64>,
    /// The server executable to test. Defaults to `raftkv`, next to squall or in PATH.
    #[arg(long, alias = "raftkv", value_name = "PATH")]
    pub(crate) program: Option<PathBuf>,
    /// The command line and HTTP API of --program: raftkv, raftexample (from etcd), or a TOML file
    /// that describes them.
    #[arg(long, value_name = "WHOSE", default_value = "raftkv", requires = "program", value_parser = interface)]
    pub(crate) interface: NamedInterface,
    /// Make raftkv imitate another implementation. `raftexample` (etcd, 2018) loses acknowledged
    /// writes.
    #[arg(long, value_name = "WHOSE")]
    pub(crate) compat: Option<Compat>,
    /// Connect to raftkv with TLS and a bearer token. Requires a build with the `tls` feature.
    #[arg(long, conflicts_with = "interface")]
    pub(crate) client_tls: bool,
    /// Write N MiB of filler data before the fault phase and read it back afterwards, to test
    /// snapshots and restarts with a large state.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=4_000))]
    pub(crate) ballast_mib: u64,
    /// Keep the data, logs and history in this directory, which must be empty. By default, only the
    /// history and logs of a failure are saved.
    #[arg(long, value_name = "DIR")]
    pub(crate) keep: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) keys: SetArgs,
    #[command(flatten)]
    pub(crate) effort: CheckLimits,
    /// Print the planned faults and operations without running them.
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// An implementation that raftkv can imitate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Compat {
    /// etcd's raftexample, as of 2018.
    Raftexample,
}

/// A server's command line and HTTP API, together with the `--interface` value that selected them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NamedInterface {
    name: String,
    interface: ServerInterface,
}

fn interface(name: &str) -> Result<NamedInterface, String> {
    let templates = match name {
        "raftkv" => None,
        "raftexample" => Some(ServerSpec::raftexample()),
        path => {
            let text = std::fs::read_to_string(path).map_err(|error| {
                format!("expected raftkv, raftexample or a readable TOML file: {error}")
            })?;
            Some(text.parse()?)
        }
    };
    let interface = templates
        .map_or(ServerInterface::Raftkv, |templates| ServerInterface::Spec(Arc::new(templates)));
    Ok(NamedInterface { name: name.to_owned(), interface })
}

impl TortureArgs {
    /// Returns the options for running the processes. Fails if TLS was requested but isn't compiled
    /// in.
    pub(crate) fn options(&self) -> Result<TortureOptions, CommandError> {
        if self.client_tls && !squall_torture::HAS_TLS {
            return Err(CommandError::bad_input(
                "--client-tls requires TLS support; rebuild with `--features squall/tls`",
            ));
        }
        let interface = self.interface.interface.clone();
        Ok(TortureOptions { interface, client_tls: self.client_tls, ballast_mib: self.ballast_mib })
    }

    /// Returns each flag that affects the run, with the scenario keys that it overrides. `--set`
    /// flags come last, so that they take precedence.
    fn changes(&self) -> Vec<(String, Vec<(String, String)>)> {
        let set = |keys: &[(&str, &str)]| {
            keys.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
        };
        let mut changes = Vec::new();
        if let Some(time) = self.time {
            let time = format!("{}ms", time.as_millis());
            changes.push((format!("--time {time}"), set(&[("limits.storm", &time)])));
        }
        if let Some(nodes) = self.nodes {
            let keys = set(&[("cluster.nodes", &nodes.to_string())]);
            changes.push((format!("--nodes {nodes}"), keys));
        }
        if self.client_tls {
            changes.push(("--client-tls".to_owned(), Vec::new()));
        }
        if self.ballast_mib > 0 {
            changes.push((format!("--ballast-mib {}", self.ballast_mib), Vec::new()));
        }
        let name = &self.interface.name[..];
        let is_described = self.interface.interface != ServerInterface::Raftkv;
        let is_raftexample = name == "raftexample" || self.compat == Some(Compat::Raftexample);
        if is_described || is_raftexample {
            // Third-party stores are only assumed to support get and put.
            let mix = ("workload.mix", "{ get = 50, put = 50 }");
            let mut keys = vec![("workload.sessions", "false"), mix];
            if is_raftexample {
                keys.extend([("profile", "raftexample"), ("workload.read", "local")]);
            }
            let flag = match &self.program {
                Some(path) if is_described => {
                    let [path, name] =
                        [&path.display().to_string(), name].map(crate::cli::format::shell_quote);
                    format!("--program {path} --interface {name}")
                }
                _ => "--compat raftexample".to_owned(),
            };
            changes.push((flag, set(&keys)));
        }
        for (key, value) in &self.keys.set {
            let flag =
                format!("--set {}", crate::cli::format::shell_quote(&format!("{key}={value}")));
            changes.push((flag, set(&[(key, value)])));
        }
        changes
    }

    /// Returns the scenario overrides implied by the flags.
    pub(crate) fn overrides(&self) -> Vec<(String, String)> {
        self.changes().into_iter().flat_map(|(_, keys)| keys).collect()
    }

    /// Returns the command line that produces the same plan.
    pub(crate) fn command(&self, program: &str, seed: u64) -> String {
        let scenario = self.scenario.iter().map(|name| crate::cli::format::shell_quote(name));
        let flags = self.changes().into_iter().map(|(flag, _)| flag);
        let words = scenario.chain([format!("--seed {seed}")]).chain(flags);
        format!("{program} torture {}", words.collect::<Vec<_>>().join(" "))
    }
}
