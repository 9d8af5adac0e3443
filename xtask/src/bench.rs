//! Benchmarks of the release binary, which is the same build that users install.

mod instructions;
mod scaling;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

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
    /// Instructions and cache misses per operation of a light load, counted by cachegrind
    Instructions(instructions::Instructions),
    /// CPU time per operation of a saturated run, compared with a bare raft-rs loop
    Overhead,
    /// CPU time of `squall check` on Jepsen register histories
    Check,
    /// Simulated time per CPU-second of a store on openraft 0.9, under Squall, under turmoil and
    /// with almost no simulator
    Turmoil,
    /// CPU time per operation of a raft-rs cluster, under Squall and under madsim, alone and with
    /// every core busy
    Madsim,
    /// Check that the cost of no command or route grows faster than its work (needs Go and Python)
    Scaling(scaling::Scaling),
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
            Bench::Instructions(instructions) => instructions.run(sh)?,
            Bench::Overhead => overhead(sh)?,
            Bench::Madsim => madsim(sh)?,
            Bench::Scaling(scaling) => scaling.run(sh)?,
            Bench::Turmoil => {
                external::enter_ecosystem(sh);
                cmd!(sh, "cargo run --package ecosystem-turmoil").run()?;
                cmd!(sh, "cargo run --package ecosystem-turmoil --example bare_loop").run()?;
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

/// A cluster without faults, whose five clients issue equal shares of puts and gets.
#[derive(Clone, Copy)]
struct Load {
    nodes: u64,
    /// The time that a client waits between two operations.
    think_millis: u64,
    seconds: u64,
}

impl Load {
    const fn light(nodes: u64) -> Load {
        Load { nodes, think_millis: 100, seconds: 1200 }
    }

    fn saturated(nodes: u64) -> Load {
        Load { nodes, think_millis: 0, seconds: 300 }
    }

    /// Writes the load's scenario, and returns the arguments with which `squall` runs it.
    fn squall_arguments(self, sh: &Shell, seed: u64) -> Result<Vec<String>> {
        let Load { nodes, think_millis, seconds } = self;
        let scenario = format!(
            r#"
            about = "The load of a benchmark"
            cluster = {{ nodes = {nodes}, clients = 5 }}
            limits = {{ duration = "{seconds}s" }}
            [workload]
            keys = 5
            mix = {{ get = 50, put = 50 }}
            pace.closed.think = "{think_millis}ms"
            "#
        );
        sh.write_file("load.toml", scenario)?;

        let command = format!("run load.toml --seed {seed} --no-verify --format=json");
        Ok(command.split(' ').map(str::to_owned).collect())
    }

    fn madsim_arguments(self, seed: u64) -> Vec<String> {
        let Load { nodes, think_millis, seconds } = self;
        [nodes, think_millis, seconds, seed].map(|number| number.to_string()).into()
    }
}

/// Returns the number of completed operations in the `output` of `squall run`.
fn squall_operations(output: &str) -> Result<u64> {
    let last = output.lines().last().context("the run printed no result")?;
    let result: serde_json::Value = serde_json::from_str(last)?;
    ensure!(result["verdict"] == "pass", "the run did not pass: {result}");
    let completed = result["details"]["counters"]["ops-ok"].as_u64();
    completed.context("the run's summary has no operation count")
}

fn madsim_operations(output: &str) -> Result<u64> {
    Ok(output.trim().parse()?)
}

/// Runs several `copies` of a program at once, and returns the sum of their `operations`.
fn run_copies(
    sh: &Shell,
    copies: usize,
    (program, arguments): (&Path, &[String]),
    operations: fn(&str) -> Result<u64>,
) -> Result<u64> {
    let mut command = Command::from(sh.cmd(program).args(arguments));
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let children = (0..copies).map(|_| command.spawn()).collect::<Result<Vec<_>, _>>()?;

    let mut total = 0;
    for child in children {
        let output = child.wait_with_output()?;
        let errors = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{}: {}\n{errors}", program.display(), output.status);
        total += operations(&String::from_utf8(output.stdout)?)?;
    }
    Ok(total)
}

fn overhead(sh: &Shell) -> Result<()> {
    const PUTS: u64 = 200_000;

    cmd!(sh, "cargo build --release --package squall-node --example bare_loop").run()?;
    let bare_loop = &repo::target_dir().join("release/examples/bare_loop");
    let squall = &prepare(sh)?;
    for nodes in [3, 5] {
        let arguments = [nodes, PUTS].map(|number| number.to_string());
        let [simulated, bare] = micros_per_operation([
            &|seed| {
                let arguments = Load::saturated(nodes).squall_arguments(sh, seed)?;
                run_copies(sh, 1, (squall, &arguments), squall_operations)
            },
            &|_| Ok(sh.cmd(bare_loop).args(&arguments).quiet().run().map(|()| PUTS)?),
        ])?;
        println!(
            "{nodes} nodes: {simulated:.1} µs per operation, {bare:.1} µs in the bare loop, \
             ratio {:.1}",
            simulated / bare
        );
    }
    Ok(())
}

fn madsim(sh: &Shell) -> Result<()> {
    let squall = &repo::squall(sh)?;
    external::enter_ecosystem(sh);
    // Cargo only finds the flags that madsim needs in the package's own directory.
    sh.change_dir("madsim");
    cmd!(sh, "cargo build --release").run()?;
    let peer = &repo::target_dir().join("ecosystem/release/ecosystem-madsim");
    sh.change_dir(repo::scratch(sh, "bench")?);

    // A sweep keeps every core busy, and the cores then compete for the caches.
    for copies in [1, std::thread::available_parallelism()?.get()] {
        println!("{copies} at once:");
        for load in [Load::light(3), Load::light(5), Load::saturated(3), Load::saturated(5)] {
            let run_squall = |seed| {
                let arguments = load.squall_arguments(sh, seed)?;
                run_copies(sh, copies, (squall, &arguments), squall_operations)
            };
            let run_madsim = |seed| {
                run_copies(sh, copies, (peer, &load.madsim_arguments(seed)), madsim_operations)
            };
            let [squall, madsim] = micros_per_operation([&run_squall, &run_madsim])?;

            let Load { nodes, think_millis, .. } = load;
            println!(
                "  {nodes} nodes, think {think_millis:>3} ms: {squall:>5.1} µs per operation, \
                 {madsim:>5.1} µs under madsim, ratio {:.2}",
                madsim / squall
            );
        }
    }

    repo::require(sh, "valgrind")?;
    let arguments = instructions::LOAD.madsim_arguments(1);
    println!("Squall: {}", instructions::count_squall(sh, squall)?);
    println!("madsim: {}", instructions::count(sh, peer, &arguments, madsim_operations)?);
    Ok(())
}

/// Returns the median CPU time per operation of two programs, in microseconds. Each function runs
/// its program with a seed, and returns the number of operations.
fn micros_per_operation(programs: [&dyn Fn(u64) -> Result<u64>; 2]) -> Result<[f64; 2]> {
    let mut samples = [Vec::new(), Vec::new()];
    // Alternating spreads any change in the machine's load over both.
    for seed in 1..=5 {
        for (program, samples) in programs.iter().zip(&mut samples) {
            let before = repo::child_cpu_ticks()?;
            let operations = program(seed)?;
            let ticks = repo::child_cpu_ticks()? - before;
            samples.push(ticks as f64 * 1e6 / (repo::TICKS_PER_SECOND * operations) as f64);
        }
    }
    Ok(samples.map(|mut samples| {
        samples.sort_by(f64::total_cmp);
        samples[2]
    }))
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
