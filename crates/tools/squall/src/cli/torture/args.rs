//! The flags of `squall torture`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::{Args, ValueEnum};
use squall_torture::{Interface, Options, Templates};

use crate::cli::args::{OutputArgs, SeedArgs, SetArgs, duration};
use crate::cli::check::Effort;
use crate::cli::output::CommandError;

/// A storm on real processes.
#[derive(Debug, Args)]
pub(crate) struct TortureArgs {
    /// A scenario file, or the name of a scenario in ./scenarios or built in; `processes` if not
    /// given.
    #[arg(value_name = "SCENARIO")]
    pub(crate) scenario: Option<String>,
    #[command(flatten)]
    pub(crate) seed: SeedArgs,
    /// How long clients work and faults happen; short for --set limits.storm=DURATION.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) time: Option<Duration>,
    /// How many nodes the cluster starts with; short for --set cluster.nodes=N.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=63))]
    pub(crate) nodes: Option<u64>,
    /// The program to start; if not given, the `raftkv` in the directory of squall or in PATH.
    #[arg(long, alias = "raftkv", value_name = "PATH")]
    pub(crate) program: Option<PathBuf>,
    /// The flags and the HTTP interface of --program: raftkv, raftexample (etcd's), or those that FILE.toml
    /// describes.
    #[arg(long, value_name = "WHOSE", default_value = "raftkv", requires = "program", value_parser = interface)]
    pub(crate) interface: NamedInterface,
    /// Run nodes that behave like another program: raftexample (etcd, 2018) loses acknowledged
    /// writes.
    #[arg(long, value_name = "WHOSE")]
    pub(crate) compat: Option<Compat>,
    /// Clients of raftkv use TLS and a token; needs a build with the feature `tls`.
    #[arg(long, conflicts_with = "interface")]
    pub(crate) client_tls: bool,
    /// Write so many MiB before the storm and read them after it: a large state for snapshots and restarts.
    #[arg(long, value_name = "N", default_value_t = 0, value_parser = clap::value_parser!(u64).range(..=4_000))]
    pub(crate) ballast_mib: u64,
    /// Keep data, logs and history in this new directory; if not given, only the history and the
    /// logs of a failure are kept.
    #[arg(long, value_name = "DIR")]
    pub(crate) keep: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) keys: SetArgs,
    #[command(flatten)]
    pub(crate) effort: Effort,
    /// Print the faults and operations that are planned, and run nothing.
    #[arg(long)]
    pub(crate) dry_run: bool,
    #[command(flatten)]
    pub(crate) output: OutputArgs,
}

/// The program whose semantics the processes have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Compat {
    /// Those of etcd's raftexample in 2018.
    Raftexample,
}

/// The command line and the HTTP interface of a program, and how the user names them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct NamedInterface {
    name: String,
    interface: Interface,
}

fn interface(name: &str) -> Result<NamedInterface, String> {
    let templates = match name {
        "raftkv" => None,
        "raftexample" => Some(Templates::raftexample()),
        path => {
            let text = std::fs::read_to_string(path)
                .map_err(|error| format!("neither raftkv nor raftexample, and no file: {error}"))?;
            Some(text.parse()?)
        }
    };
    let interface =
        templates.map_or(Interface::Raftkv, |templates| Interface::Templates(Arc::new(templates)));
    Ok(NamedInterface { name: name.to_owned(), interface })
}

impl TortureArgs {
    /// How the processes are run.
    /// Fails if TLS is asked for, and this build has none.
    pub(crate) fn options(&self) -> Result<Options, CommandError> {
        if self.client_tls && !squall_torture::HAS_TLS {
            return Err(CommandError::bad_input(
                "--client-tls: this program was built without TLS; build it with --features squall/tls",
            ));
        }
        let interface = self.interface.interface.clone();
        Ok(Options { interface, client_tls: self.client_tls, ballast_mib: self.ballast_mib })
    }

    /// The flags that change the run, each with the keys that it sets; those of --set come last,
    /// and win.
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
        let is_described = self.interface.interface != Interface::Raftkv;
        let is_raftexample = name == "raftexample" || self.compat == Some(Compat::Raftexample);
        if is_described || is_raftexample {
            // Such a store has no other operations.
            let mix = ("workload.mix", "{ get = 50, put = 50 }");
            let mut keys = vec![("workload.sessions", "false"), mix];
            if is_raftexample {
                keys.extend([("profile", "raftexample"), ("workload.read", "local")]);
            }
            let flag = match &self.program {
                Some(path) if is_described => {
                    let [path, name] =
                        [&path.display().to_string(), name].map(crate::cli::words::quoted);
                    format!("--program {path} --interface {name}")
                }
                _ => "--compat raftexample".to_owned(),
            };
            changes.push((flag, set(&keys)));
        }
        for (key, value) in &self.keys.set {
            let flag = format!("--set {}", crate::cli::words::quoted(&format!("{key}={value}")));
            changes.push((flag, set(&[(key, value)])));
        }
        changes
    }

    /// The keys of the scenario that the flags set.
    pub(crate) fn overrides(&self) -> Vec<(String, String)> {
        self.changes().into_iter().flat_map(|(_, keys)| keys).collect()
    }

    /// The command that makes the same plan.
    pub(crate) fn command(&self, program: &str, seed: u64) -> String {
        let scenario = self.scenario.iter().map(|name| crate::cli::words::quoted(name));
        let flags = self.changes().into_iter().map(|(flag, _)| flag);
        let words = scenario.chain([format!("--seed {seed}")]).chain(flags);
        format!("{program} torture {}", words.collect::<Vec<_>>().join(" "))
    }
}
