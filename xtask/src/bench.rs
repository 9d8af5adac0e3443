//! Benchmarks of the release binary, which is the same build that users install.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};
use xshell::{Shell, cmd};

use crate::{external, repo};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Bench {
    /// Simulation throughput per CPU-second
    Run {
        /// Scenarios to measure
        #[arg(default_values = ["steady", "chaos", "swarm"])]
        scenarios: Vec<String>,
    },
    /// Instructions executed per event in the `chaos` scenario, counted by callgrind
    Instructions,
    /// CPU time per operation of a saturated run, compared with a bare raft-rs loop
    Overhead,
    /// CPU time of `squall check` on Jepsen register histories
    Check,
    /// Simulated time per CPU-second of the openraft example, under Squall and under turmoil
    Turmoil,
}

impl Bench {
    pub(crate) fn run(self, sh: &Shell) -> Result<()> {
        match self {
            Bench::Run { scenarios } => {
                let squall = &prepare(sh)?;
                for scenario in &scenarios {
                    let hash = cmd!(sh, "{squall} __hash {scenario} --seeds 0..50");
                    let seconds = median_cpu_seconds(|_| Ok(hash.read().map(drop)?))?;
                    println!("{scenario:<20} {:>6.1} seeds per CPU-second", 50.0 / seconds);
                }
            }
            Bench::Instructions => {
                repo::require(sh, "valgrind")?;
                let squall = &prepare(sh)?;
                let count = |seeds: &str| -> Result<u64> {
                    let callgrind = cmd!(sh, "valgrind --tool=callgrind {squall} __hash chaos");
                    let log = callgrind.args(["--seeds", seeds]).read_stderr()?;
                    let count = log.lines().find_map(|line| line.split("Collected : ").nth(1));
                    Ok(count
                        .context("callgrind did not report an instruction count")?
                        .trim()
                        .parse()?)
                };

                let mut events = 0;
                for seed in ["1", "2", "3", "4"] {
                    let result = repo::summary(cmd!(sh, "{squall} run chaos --seed {seed}"))?;
                    events += result["events"]
                        .as_u64()
                        .context("the run's summary has no event count")?;
                }

                // Subtracting a one-seed run cancels the cost of starting the process.
                println!("{} instructions per event", (count("0..5")? - count("0..1")?) / events);
            }
            Bench::Overhead => overhead(sh)?,
            Bench::Turmoil => {
                external::enter_ecosystem(sh);
                cmd!(sh, "cargo run --package ecosystem-turmoil").run()?;
            }
            Bench::Check => {
                let squall = &prepare(sh)?;
                for (operations, unknown) in [(1_000, 10), (10_000, 0), (10_000, 10), (100_000, 0)]
                {
                    let seconds = median_cpu_seconds(|seed| {
                        sh.write_file("history.edn", register_history(operations, unknown, seed))?;
                        let (code, output) = repo::verdict(cmd!(sh, "{squall} check history.edn"))?;
                        ensure!(code == 0, "a linearizable history did not pass:\n{output}");
                        Ok(())
                    })?;
                    println!("{operations:>7} operations, {unknown:>2}% unknown: {seconds:.2} s");
                }
            }
        }
        Ok(())
    }
}

/// Five clients that never pause, with equal shares of puts and gets, and no faults.
const SATURATED: &str = r#"
about = "A saturated cluster"
cluster = { clients = 5 }
workload = { keys = 5, mix = { get = 50, put = 50 }, pace = { closed = { think = "0s" } } }
limits = { duration = "60s" }
"#;

fn overhead(sh: &Shell) -> Result<()> {
    const PUTS: u32 = 200_000;
    const SEEDS: u32 = 5;

    cmd!(sh, "cargo build --release --package squall-node --example bare_loop").run()?;
    let bare_loop = &repo::target_dir().join("release/examples/bare_loop");
    let squall = &prepare(sh)?;
    for nodes in ["3", "5"] {
        let scenario = SATURATED.replace("clients = 5", &format!("nodes = {nodes}, clients = 5"));
        sh.write_file("saturated.toml", scenario)?;

        let mut operations = 0.0;
        for seed in (0..SEEDS).map(|seed| seed.to_string()) {
            let result = repo::summary(cmd!(sh, "{squall} run saturated.toml --seed {seed}"))?;
            let completed = result["details"]["counters"]["ops-ok"].as_f64();
            operations += completed.context("the run's summary has no operation count")?;
        }

        let seeds = format!("0..{SEEDS}");
        let puts = PUTS.to_string();
        let simulate = cmd!(sh, "{squall} __hash saturated.toml --seeds {seeds}");
        let simulated = median_cpu_seconds(|_| Ok(simulate.read().map(drop)?))? / operations;
        let bare = cmd!(sh, "{bare_loop} {nodes} {puts}").quiet();
        let bare = median_cpu_seconds(|_| Ok(bare.run()?))? / f64::from(PUTS);

        println!(
            "{nodes} nodes: {:.1} µs per operation, {:.1} µs in the bare loop, ratio {:.1}",
            simulated * 1e6,
            bare * 1e6,
            simulated / bare
        );
    }
    Ok(())
}

/// Builds `squall`, enters an empty directory, and returns the path of the binary.
fn prepare(sh: &Shell) -> Result<PathBuf> {
    let squall = repo::squall(sh)?;
    sh.change_dir(repo::scratch(sh, "bench")?);
    Ok(squall)
}

/// Calls `round` five times, and returns the median CPU time of its child processes, in seconds.
fn median_cpu_seconds(mut round: impl FnMut(u64) -> Result<()>) -> Result<f64> {
    let mut samples = Vec::new();
    for number in 1..=5 {
        let before = repo::child_cpu_ticks()?;
        round(number)?;
        samples.push(repo::child_cpu_ticks()? - before);
    }
    samples.sort_unstable();
    Ok(samples[2] as f64 / repo::TICKS_PER_SECOND as f64)
}

/// Generates a linearizable history of Jepsen's standard workload in EDN: ten processes read, write
/// and compare-and-set one register with five values. `unknown` percent of the updates time out.
fn register_history(operations: u64, unknown: u64, seed: u64) -> String {
    let mut state = seed;
    let mut below = |bound: u64| {
        // Knuth's MMIX generator.
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 33) % bound
    };

    let mut edn = String::new();
    let mut register = None;
    let mut invoked = 0;
    let mut processes: Vec<(u64, Option<String>, bool)> =
        (0..10).map(|p| (p, None, false)).collect();

    while invoked < operations || processes.iter().any(|(_, pending, _)| pending.is_some()) {
        let (process, pending, timed_out) = &mut processes[below(10) as usize];
        if let Some(completion) = pending.take() {
            edn += &completion;
            // As in Jepsen, a new process replaces one whose operation timed out.
            *process += if *timed_out { 10 } else { 0 };
        } else if invoked < operations {
            invoked += 1;

            let from = below(5);
            let to = below(5);
            let (f, argument, applies) = match below(3) {
                0 => ("read", "nil".to_owned(), true),
                1 => ("write", to.to_string(), true),
                _ => ("cas", format!("[{from} {to}]"), register == Some(from)),
            };
            let is_read = f == "read";
            let read = if is_read { register.map(|value: u64| value.to_string()) } else { None };
            if applies && !is_read {
                register = Some(to);
            }
            *timed_out = !is_read && below(100) < unknown;
            let outcome = match (*timed_out, applies) {
                (true, _) => "info",
                (false, true) => "ok",
                (false, false) => "fail",
            };

            let line = |kind, value| {
                format!("{{:process {process} :type :{kind} :f :{f} :value {value}}}\n")
            };
            edn += &line("invoke", &argument);
            *pending = Some(line(outcome, read.as_ref().unwrap_or(&argument)));
        }
    }
    edn
}
