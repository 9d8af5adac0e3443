//! A table of the CPU time of each command and route, at a usual size and at ten times that.
//!
//! Absolute times depend on the machine, but their growth doesn't. A row's *growth* is its cost per
//! unit of work at the large size, divided by that at the usual size. It is 1 for a linear cost, less
//! if a part of the cost is fixed, and 10 for a quadratic one.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use xshell::{Cmd, Shell, cmd};

use super::register_history;
use crate::repo::{self, VIOLATION};

/// The ratio of the two sizes.
const FACTOR: u64 = 10;

/// The largest growth that is accepted. It leaves room for a logarithm, for caches and for noise.
const MAX_GROWTH: f64 = 1.5;

/// The CPU time for which a command is repeated, in ticks. A shorter time can't be measured well.
const MIN_TICKS: u64 = 50;

/// The number of measurements that must all exceed [`MAX_GROWTH`] before a row is flagged.
const ATTEMPTS: usize = 2;

#[derive(Debug, clap::Args)]
pub(crate) struct Scaling {
    /// Measure only the rows whose name contains this text
    #[arg(default_value = "")]
    filter: String,
    /// Measure this binary instead of building one
    #[arg(long, value_name = "PATH")]
    squall: Option<PathBuf>,
}

/// A command whose cost is measured. In its name and arguments, `{n}` stands for the size.
struct Row {
    name: &'static str,
    /// The usual size.
    size: u64,
    input: Input,
    arguments: String,
    work: Work,
    exit_code: i32,
}

/// The files or programs that a command needs.
#[derive(Clone, Copy)]
enum Input {
    None,
    /// `triggers.toml`, in which a new fault starts to wait for this trigger every 20 ms.
    Triggers(&'static str),
    /// `triggers.toml` for storage calls, and the example in Go. The built-in node has no such calls.
    CallTriggers,
    /// `triggers.toml`, with a script of `n` seconds in which no two faults have the same condition.
    Script,
    /// `triggers.toml`, with a script of `n` seconds in which each fault waits for its own commit index.
    IndexScript,
    /// `trace.jsonl.zst`, from a failing run of `n` seconds.
    Trace,
    /// `history.edn`, with `n` operations.
    History,
    /// `results`, from a sweep of `n` failing seeds.
    Results,
    /// `traces`, with `n` cases whose bug has been fixed.
    Cases,
    /// The example in Python.
    Python,
    /// The example in Python, whose server reports its table in place of a digest.
    PythonWithState,
    /// `kv`, the example in Go.
    Go,
    /// `squall-adapters`, which replaces `squall`.
    Adapters,
    /// The example `lock`, which has a workload and replaces `squall`.
    Lock,
}

/// The amount to which a cost should be proportional.
#[derive(Clone, Copy)]
enum Work {
    Size,
    /// The number of events that the command has simulated.
    Events,
}

/// Clients that leave the cluster idle for most of the time.
const LIGHT: &str = r#"
about = "A light load"
cluster = { nodes = 3, clients = 5 }
workload = { keys = 5, mix = { get = 50, put = 50 }, pace = { closed = { think = "100ms" } } }
limits = { duration = "10s" }
"#;

/// A fault that keeps the most frequent kind of event from being dismissed by its kind alone.
const RARE_FAULT: &str = r#"
[[swarm]]
pause = { every = "1s", for = "1ms", target = "any", when = { event = "k:msg.send", every = "50s" } }
"#;

const KNOWN_FAILURES: &str = r#"
[[failure]]
name = "injected"
reason = "The bug is injected."
signatures = ["spec/*", "commit-quorum/*", "read-freshness/*", "linearizable/*"]
"#;

/// The options of a sweep in which every seed fails.
const FAILING: &str = "steady --set limits.duration=1s --inject-bug apply-before-commit";

/// Returns the rows that simulate more events.
fn simulations() -> Vec<Row> {
    let row = |name, size, input, options: &str| Row {
        name,
        size,
        input,
        arguments: format!("{options} --format json"),
        work: Work::Events,
        exit_code: 0,
    };
    let run = |name, size, input, options: &str| {
        row(name, size, input, &format!("run --seed 1 --no-verify {options}"))
    };
    let longer = |name, size, input, options: &str| {
        run(name, size, input, &format!("{options} --set limits.duration={{n}}s"))
    };
    let triggers = |name, when| longer(name, 20, Input::Triggers(when), "triggers.toml");
    let route = |name, input, sut| longer(name, 10, input, &format!("light.toml --sut '{sut}'"));

    let swarm = "sweep swarm --seeds 0..20 -j1 --verify none --no-require-coverage --out out \
                 --set node.snapshot-every=60 --set limits.duration={n}s";
    vec![
        longer("run of {n} s", 20, Input::None, "steady"),
        run("run with {n} clients", 20, Input::None, "light.toml --set cluster.clients={n}"),
        row("swarm of {n} s, with snapshots", 10, Input::None, swarm),
        triggers("coverage triggers for {n} s", r#"{ coverage = "disk-full" }"#),
        triggers("event triggers for {n} s", r#""k:msg.send node:n9""#),
        triggers("text triggers for {n} s", r#""no-such-text""#),
        triggers("pattern triggers for {n} s", r#""(no|such)-text$""#),
        triggers("counting triggers for {n} s", r#"{ event = "k:msg.send", nth = 100000000 }"#),
        longer("different triggers for {n} s", 60, Input::Script, "triggers.toml"),
        longer("index triggers for {n} s", 60, Input::IndexScript, "triggers.toml"),
        longer("call triggers for {n} s", 20, Input::CallTriggers, "triggers.toml --sut exec:./kv"),
        longer("workload of {n} s", 100, Input::Lock, "light.toml --set cluster.nodes=1"),
        route("route: tokio, {n} s", Input::Adapters, "openraft-0.9"),
        route("route: Go, {n} s", Input::Go, "exec:./kv"),
        route("route: subprocess, {n} s", Input::Python, "exec:python3 -S adapter.py"),
        route("route: server, {n} s", Input::Python, "server:server.toml"),
        route("route: server with states, {n} s", Input::PythonWithState, "server:server.toml"),
    ]
}

/// Returns the rows that process more seeds, or larger files.
fn commands() -> Vec<Row> {
    let row = |name, size, input, arguments: &str, exit_code| Row {
        name,
        size,
        input,
        arguments: arguments.to_owned(),
        work: Work::Size,
        exit_code,
    };
    let sweep = |name, options: &str, exit_code| {
        let arguments = format!("sweep {options} --seeds 0..{{n}} -j1 --out out");
        row(name, 100, Input::None, &arguments, exit_code)
    };
    let trace = |name, command: &str, exit_code| {
        row(name, 5, Input::Trace, &command.replace("TRACE", "trace.jsonl.zst"), exit_code)
    };

    let known = format!("{FAILING} --known-failures known.toml");
    vec![
        sweep("sweep of {n} passing seeds", "steady --set limits.duration=1s", 0),
        sweep("sweep of {n} failing seeds", FAILING, VIOLATION),
        sweep("sweep of {n} known failures", &known, 0),
        row("sweep merge of {n} seeds", 100, Input::Results, "sweep merge results", VIOLATION),
        trace("replay of {n} s", "replay TRACE", VIOLATION),
        trace("inspect of {n} s", "inspect TRACE k:raft.role", 0),
        trace("inspect --why of {n} s", "inspect TRACE --why", 0),
        trace("inspect --lanes of {n} s", "inspect TRACE --lanes", 0),
        trace("report of {n} s", "report TRACE --out out/report.html", 0),
        trace("export of {n} s", "export TRACE --to perfetto --out out/trace.json", 0),
        trace("shrink of {n} s", "shrink TRACE --out out/shrunk.case.toml", 0),
        trace("corpus add of {n} s", "corpus add TRACE --dir out", 0),
        row("corpus verify of {n} cases", 3, Input::Cases, "corpus verify", 0),
        row("check of {n} operations", 10_000, Input::History, "check history.edn", 0),
    ]
}

impl Scaling {
    pub(super) fn run(self, sh: &Shell) -> Result<()> {
        let squall = repo::squall_or_build(sh, self.squall.as_deref())?;

        println!("{:<36} {:>9} {:>9} {:>6} {:>6}", "", "CPU-s", "at 10x", "work", "growth");
        let mut flagged = Vec::new();
        let rows = simulations().into_iter().chain(commands());
        for row in rows.filter(|row| row.name.contains(&self.filter)) {
            let name = row.name.replace("{n}", &row.size.to_string());
            let [usual, large] = row.compare(sh, &squall).with_context(|| name.clone())?;

            let growth = large.growth_since(usual);
            let flag = if growth > MAX_GROWTH { "  TOO FAST" } else { "" };
            let work = large.work / usual.work;
            println!(
                "{name:<36} {:>9.3} {:>9.3} {work:>5.1}x {growth:>6.2}{flag}",
                usual.seconds, large.seconds
            );
            if growth > MAX_GROWTH {
                flagged.push(name);
            }
        }
        ensure!(flagged.is_empty(), "costs grow faster than their work: {}", flagged.join("; "));
        Ok(())
    }
}

/// The CPU time of one command, and the work that it did.
#[derive(Clone, Copy)]
struct Cost {
    seconds: f64,
    work: f64,
}

impl Cost {
    fn growth_since(self, usual: Cost) -> f64 {
        (self.seconds / self.work) / (usual.seconds / usual.work)
    }
}

impl Row {
    /// Returns the costs at both sizes. Another job on the machine can slow down one of them, so
    /// a large growth is measured again.
    fn compare(&self, sh: &Shell, squall: &Path) -> Result<[Cost; 2]> {
        let mut attempt = 1;
        loop {
            let usual = self.measure(sh, squall, self.size)?;
            let large = self.measure(sh, squall, self.size * FACTOR)?;
            if large.growth_since(usual) <= MAX_GROWTH || attempt == ATTEMPTS {
                return Ok([usual, large]);
            }
            attempt += 1;
        }
    }

    fn measure(&self, sh: &Shell, squall: &Path, size: u64) -> Result<Cost> {
        let _directory = sh.push_dir(repo::scratch(sh, "scaling")?);
        sh.write_file("light.toml", LIGHT)?;
        sh.write_file("known.toml", KNOWN_FAILURES)?;
        let program = self.input.prepare(sh, squall, size)?;
        let arguments = self.arguments.replace("{n}", &size.to_string());

        let started = repo::child_cpu_ticks()?;
        let mut repetitions = 0;
        loop {
            // A command must not resume or reuse the results of its previous repetition.
            sh.remove_path("out")?;
            sh.create_dir("out")?;
            let output = expect(command(sh, &program, &arguments)?, self.exit_code)?;
            repetitions += 1;

            let ticks = repo::child_cpu_ticks()? - started;
            if ticks >= MIN_TICKS {
                let seconds = ticks as f64 / (repetitions * repo::TICKS_PER_SECOND) as f64;
                let work = match self.work {
                    Work::Size => size as f64,
                    Work::Events => count_events(&output)?,
                };
                return Ok(Cost { seconds, work });
            }
        }
    }
}

impl Input {
    /// Creates the input in the current directory, and returns the program to measure.
    fn prepare(self, sh: &Shell, squall: &Path, size: u64) -> Result<PathBuf> {
        let run = |arguments: &str, code| expect(command(sh, squall, arguments)?, code).map(drop);
        match self {
            Input::None => {}
            Input::Triggers(when) => {
                let fault = format!("every = '20ms', for = '1ms', target = 'any', when = {when}");
                let scenario = format!("{LIGHT}{RARE_FAULT}[[swarm]]\npause = {{ {fault} }}");
                sh.write_file("triggers.toml", scenario)?;
            }
            Input::CallTriggers => {
                Input::Triggers(r#"{ call = "*", nth = 100000000 }"#).prepare(sh, squall, size)?;
                Input::Go.prepare(sh, squall, size)?;
            }
            Input::Script => {
                let mut scenario = LIGHT.to_owned();
                for millis in (0..size * 1000).step_by(250) {
                    let when = format!("event = 'k:msg.send', after = '{millis}ns', every = '1s'");
                    let fault = format!("at = '{millis}ms', for = '1ms', when = {{ {when} }}");
                    scenario += "[[fault]]\noptional = true\n";
                    scenario += &format!("pause = {{ {fault}, target = 'any' }}\n");
                }
                sh.write_file("triggers.toml", scenario)?;
            }
            Input::IndexScript => {
                let mut scenario = LIGHT.to_owned();
                for index in (5..size * 20).step_by(5) {
                    let fault = format!("when = 'k:raft.commit index:>={index}', for = '1ms'");
                    scenario += "[[fault]]\noptional = true\n";
                    scenario += &format!("pause = {{ {fault}, target = 'any' }}\n");
                }
                sh.write_file("triggers.toml", scenario)?;
            }
            Input::Trace => {
                let options = format!("--set limits.duration={size}s --trace trace.jsonl.zst");
                run(
                    &format!("run steady --inject-bug ack-on-propose --seed 1 {options}"),
                    VIOLATION,
                )?;
            }
            Input::History => sh.write_file("history.edn", register_history(size, 10, 1))?,
            Input::Results => {
                run(&format!("sweep {FAILING} --seeds 0..{size} --out results"), VIOLATION)?;
            }
            Input::Cases => {
                run(&format!("run {FAILING} --seed 1 --trace trace.jsonl.zst"), VIOLATION)?;
                run("corpus add trace.jsonl.zst --expect pass --dir saved", 0)?;
                let saved = sh.read_dir("saved/regressions")?;
                let case = sh.read_file(saved.first().context("no case was saved")?)?;
                let fixed =
                    Vec::from_iter(case.lines().filter(|line| !line.contains("inject-bug")));
                for number in 0..size {
                    sh.write_file(format!("traces/{number}.case.toml"), fixed.join("\n"))?;
                }
            }
            Input::Python => run("init --python .", 0)?,
            Input::PythonWithState => {
                run("init --python .", 0)?;
                let source = sh.read_file("raft.py")?;
                let edited = source.replace("digest=self.digest", "state={'keys': self.store}");
                ensure!(edited != source, "raft.py no longer reports `self.digest`");
                sh.write_file("raft.py", edited)?;
            }
            Input::Go => {
                repo::require(sh, "go")?;
                let module = repo::root().join("crates/sdk/go");
                let program = sh.current_dir().join("kv");
                let build = cmd!(sh, "go -C {module} run ./cmd/squall-go build -o {program}");
                build.arg("./examples/kv").quiet().run()?;
            }
            Input::Adapters => return build(sh, "--package=squall-adapters", "squall-adapters"),
            Input::Lock => return build(sh, "--example=lock", "examples/lock"),
        }
        Ok(squall.to_owned())
    }
}

/// Builds the program that `selection` names for Cargo, and returns the full path of its `file`.
fn build(sh: &Shell, selection: &str, file: &str) -> Result<PathBuf> {
    // The `test` profile optimizes enough to show a growth, and builds much faster.
    let _root = sh.push_dir(repo::root());
    cmd!(sh, "cargo build -q --profile test {selection}").quiet().run()?;
    Ok(repo::target_dir().join("debug").join(file))
}

fn command<'a>(sh: &'a Shell, program: &Path, arguments: &str) -> Result<Cmd<'a>> {
    Ok(sh.cmd(program).args(shlex::split(arguments).context("a quote is not closed")?))
}

/// Runs a command, checks its exit code, and returns its stdout.
fn expect(command: Cmd<'_>, expected: i32) -> Result<String> {
    let line = command.to_string();
    let (code, output) = repo::verdict(command)?;
    ensure!(code == expected, "`{line}` exited with {code} instead of {expected}:\n{output}");
    Ok(output)
}

/// Returns the number of events in the JSON output of a run, or of a sweep of one scenario.
fn count_events(output: &str) -> Result<f64> {
    let summary: Value = serde_json::from_str(output.lines().last().unwrap_or_default())?;
    let in_sweep = &summary["scenarios"][0]["counters"]["events"]["sum"];
    summary["events"].as_f64().or(in_sweep.as_f64()).context("the summary has no event count")
}
