//! `cargo xtask bench server`: what `raftkv` does in a second, and what its disk could.
//!
//! One and three nodes on this machine, fsync on, 16-byte values on 1000 keys; 1, 16 and 64
//! connections, each with one request outstanding, all to the leader; PUT (one commit each) and
//! GET (linearizable, by a round of heartbeats). CPU is that of all nodes, from the system's
//! books; syncs are the leader's, from `/metrics`. The disk's own rate is taken in the same run,
//! in the same directory, right before and after.
//!
//! Where etcd is installed (Debian: `etcd-server`), it gets each load right after `raftkv`, from the same client.

mod disk;
mod load;
mod nodes;
mod store;

use std::path::PathBuf;
use std::time::Duration;

use crate::process;
use load::Load;
use nodes::Nodes;
use store::Store;

/// Connections of the loads.
const CONNECTIONS: [usize; 3] = [1, 16, 64];

/// What is measured, and with what.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// How long each load lasts.
    #[arg(long, default_value_t = 3)]
    seconds: u64,
    /// The profile of the programs.
    #[arg(long, default_value = "dist")]
    profile: String,
    /// A raftkv that is built already, instead of one of the profile.
    #[arg(long, value_name = "PATH")]
    program: Option<PathBuf>,
}

/// What a store did under one load.
struct Figures {
    per_second: f64,
    p50: Duration,
    p99: Duration,
    /// For each operation, as are the syncs.
    cpu: Duration,
    syncs: f64,
}

/// A directory that is gone at the end.
struct TemporaryDirectory(PathBuf);

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

/// Measures, and returns the table.
/// Fails if the program does not build or a node does not answer.
pub(crate) fn bench(options: &Options) -> Result<String, String> {
    let time = Duration::from_secs(options.seconds);
    let raftkv = Store::Raftkv(match &options.program {
        Some(path) => path.clone(),
        None => process::program("raftkv", &options.profile)?,
    });
    // Beside the build: a temporary directory is often no disk at all.
    let place =
        TemporaryDirectory(process::target().join(format!("bench-server-{}", std::process::id())));
    std::fs::create_dir_all(&place.0).map_err(|error| format!("{}: {error}", place.0.display()))?;
    let before = disk::syncs(&place.0, time)?;
    let mut text = String::from(
        "| nodes | load | connections | operations/s | p50 | p99 | CPU/operation | fsyncs/operation |\n\
         |---|---|---|---|---|---|---|---|\n",
    );
    let (etcd, mut compared) = (store::etcd_version(), String::new());
    for count in [1, 3] {
        let nodes = Nodes::start(&raftkv, &place.0.join(format!("of-{count}")), count)?;
        let start = |_| Nodes::start(&Store::Etcd, &place.0.join(format!("etcd-{count}")), count);
        let others = etcd.as_ref().map(start).transpose()?;
        for load in [Load::Put, Load::Get] {
            for connections in CONNECTIONS {
                let head = format!("| {count} | {} | {connections} |", load.name());
                let ours = measure(&nodes, load, connections, time)?;
                text += &format!("{head}{}\n", ours.cells());
                if let Some(others) = &others {
                    let theirs = measure(others, load, connections, time)?;
                    compared += &format!("{head}{}{}\n", theirs.cells(), ours.ratios(&theirs));
                }
            }
        }
    }
    let after = disk::syncs(&place.0, time)?;
    text.push_str(&format!(
        "\nThe disk itself, one writer that appends 128 bytes and syncs: {before}; after the \
         loads: {after}.\n"
    ));
    text += &match etcd {
        Some(version) => format!(
            "\netcd {version} through its JSON gateway, and raftkv divided by etcd:\n\n\
             | nodes | load | connections | operations/s | p50 | p99 | CPU/operation | \
             fsyncs/operation | ratio of operations/s | of p99 | of CPU |\n\
             |---|---|---|---|---|---|---|---|---|---|---|\n{compared}"
        ),
        None => "\nNo comparison: etcd is not installed (Debian: etcd-server).\n".to_owned(),
    };
    Ok(text)
}

/// Runs one load.
fn measure(
    nodes: &Nodes,
    load: Load,
    connections: usize,
    time: Duration,
) -> Result<Figures, String> {
    let leader = nodes.leader()?;
    let count_syncs = || load::metric(leader, nodes.store.syncs_metric());
    let warm = Duration::from_millis(300);
    load::run(&nodes.store, leader, load, connections, warm)?;
    let (cpu, syncs) = (nodes.cpu(), count_syncs()?);
    let mut measured = load::run(&nodes.store, leader, load, connections, time)?;
    let cpu = nodes.cpu().saturating_sub(cpu);
    let syncs = count_syncs()? - syncs;
    measured.sort_unstable();
    let operations = measured.len();
    if operations == 0 {
        return Err(format!("no {} was answered", load.name()));
    }
    let at = |percent: usize| measured[(operations - 1) * percent / 100];
    Ok(Figures {
        per_second: operations as f64 / time.as_secs_f64(),
        p50: at(50),
        p99: at(99),
        cpu: cpu.div_f64(operations as f64),
        syncs: syncs / operations as f64,
    })
}

impl Figures {
    fn cells(&self) -> String {
        let [p50, p99, cpu] = [self.p50, self.p99, self.cpu].map(micros);
        format!(" {:.0} | {p50} | {p99} | {cpu} | {:.3} |", self.per_second, self.syncs)
    }

    fn ratios(&self, other: &Figures) -> String {
        let rate = self.per_second / other.per_second;
        let (p99, cpu) =
            (self.p99.div_duration_f64(other.p99), self.cpu.div_duration_f64(other.cpu));
        format!(" {rate:.1} | {p99:.2} | {cpu:.2} |")
    }
}

/// A short duration for people.
fn micros(time: Duration) -> String {
    let micros = time.as_micros();
    if micros < 10_000 { format!("{micros} µs") } else { format!("{} ms", micros / 1000) }
}
