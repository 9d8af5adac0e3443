//! Paths, builds and process helpers shared by the tasks.

use std::fmt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use xshell::{Cmd, Shell, cmd};

/// The exit code of `squall` when it finds a violation.
pub(crate) const VIOLATION: i32 = 100;

/// The number of clock ticks per second in the CPU times that Linux reports.
pub(crate) const TICKS_PER_SECOND: u64 = 100;

/// The error returned when a task's prerequisite is not installed. The nightly suite skips the task
/// instead of failing.
#[derive(Debug)]
pub(crate) struct Unavailable(pub(crate) String);

impl fmt::Display for Unavailable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} is not installed", self.0)
    }
}

impl std::error::Error for Unavailable {}

/// Returns the path of `program` on the shell's `PATH`, or an [`Unavailable`] error.
pub(crate) fn require(sh: &Shell, program: &str) -> Result<PathBuf> {
    let path = sh.var_os("PATH").unwrap_or_default();
    let found = std::env::split_paths(&path).map(|dir| dir.join(program)).find(|p| p.is_file());
    Ok(found.ok_or_else(|| Unavailable(format!("`{program}`")))?)
}

/// Returns an [`Unavailable`] error unless the standard library for `target` is installed.
pub(crate) fn require_target(sh: &Shell, target: &str) -> Result<()> {
    let std = cmd!(sh, "rustc --print target-libdir --target {target}").read()?;
    ensure!(sh.path_exists(std), Unavailable(format!("the Rust target {target}")));
    Ok(())
}

pub(crate) fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("xtask is inside the repository")
}

pub(crate) fn target_dir() -> PathBuf {
    root().join(std::env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Returns an empty directory for a task's output, so that a sweep doesn't resume old results.
pub(crate) fn scratch(sh: &Shell, name: &str) -> Result<PathBuf> {
    let dir = target_dir().join("xtask").join(name);
    sh.remove_path(&dir)?;
    Ok(sh.create_dir(dir)?)
}

/// Builds `squall` exactly as `cargo install` does, and returns its path.
pub(crate) fn squall(sh: &Shell) -> Result<PathBuf> {
    cmd!(sh, "cargo build --release --package squall-cli --bin squall").run()?;
    Ok(target_dir().join("release/squall"))
}

/// Returns the absolute path of the `given` binary, or builds `squall` if there is none.
pub(crate) fn squall_or_build(sh: &Shell, given: Option<&Path>) -> Result<PathBuf> {
    given.map_or_else(|| squall(sh), |path| Ok(path.canonicalize()?))
}

/// Builds the Go adapters in `target/go`, where their saved cases expect them.
pub(crate) fn build_go_adapters(sh: &Shell) -> Result<()> {
    require(sh, "go")?;
    let build = ["run", "squall/cmd/squall-go", "build"];
    let out = root().join("target/go");
    cmd!(sh, "go -C crates/third-party/go {build...} -o {out}/ squall/examples/kv ./etcdraft")
        .run()?;
    Ok(cmd!(sh, "go -C crates/third-party/go/raftwal {build...} -o {out}/raftwal .").run()?)
}

/// Runs a `squall` command and returns its exit code and stdout. Any verdict, including a
/// violation, is accepted; other exit codes are errors.
pub(crate) fn verdict(command: Cmd<'_>) -> Result<(i32, String)> {
    let line = command.to_string();
    let output = command.ignore_status().output()?;
    match output.status.code() {
        Some(code @ (0 | 5 | 6 | 7 | VIOLATION)) => Ok((code, String::from_utf8(output.stdout)?)),
        _ => bail!("`{line}`: {}\n{}", output.status, String::from_utf8_lossy(&output.stderr)),
    }
}

/// Runs a `squall` command with JSON output and returns the last object, which is the summary.
pub(crate) fn summary(command: Cmd<'_>) -> Result<Value> {
    let (_, stdout) = verdict(command.arg("--format=json"))?;
    let last = stdout.lines().last().context("the command printed no JSON result")?;
    Ok(serde_json::from_str(last)?)
}

/// Returns the names of the known failures that have occurred in a sweep.
pub(crate) fn matched_failures(summary: &Value) -> Vec<&str> {
    let entries = summary["known_failures"].as_array().into_iter().flatten();
    entries.filter(|entry| entry["runs"] != 0).filter_map(|entry| entry["name"].as_str()).collect()
}

/// Prints the explanations of the failures in the given sweep result directories, and checks every
/// fact in them against its trace.
pub(crate) fn verify_explanations(sh: &Shell, sweeps: &[PathBuf]) -> Result<()> {
    let mut traces = Vec::new();
    // A sweep saves no trace for a node that hangs or aborts.
    for dir in sweeps.iter().map(|sweep| sweep.join("traces")).filter(|dir| dir.is_dir()) {
        traces.extend(sh.read_dir(dir)?);
    }
    traces.retain(|path| path.extension().is_some_and(|extension| extension == "zst"));
    if traces.is_empty() {
        return Ok(());
    }

    let verify = cmd!(sh, "cargo run --profile test -p squall-verifier --bin verify-explanations");
    verify.arg("--").args(traces).quiet().run().context("an explanation is false")
}

/// Returns the CPU time of all finished child processes, in ticks of 10 ms.
pub(crate) fn child_cpu_ticks() -> Result<u64> {
    let stat = std::fs::read_to_string("/proc/self/stat").context("CPU times need Linux")?;
    // Fields 16 and 17 of proc_pid_stat(5) are the children's user and system time.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
    fields.skip(13).take(2).map(|field| Ok(field.parse::<u64>()?)).sum()
}

/// Returns the CPU time that process `pid` and its descendants have used so far, in ticks of 10 ms.
pub(crate) fn process_tree_cpu_ticks(pid: u32) -> Result<u64> {
    let mut processes = Vec::new();
    for entry in std::fs::read_dir("/proc").context("CPU times need Linux")?.flatten() {
        let Ok(id) = entry.file_name().to_string_lossy().parse::<u64>() else { continue };
        let Ok(stat) = std::fs::read_to_string(entry.path().join("stat")) else { continue };
        // Field 4 of proc_pid_stat(5) is the parent. Fields 14 to 17 are the user and system time
        // of the process and of its finished children.
        let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace();
        let fields: Vec<u64> = fields.map(|field| field.parse().unwrap_or(0)).collect();
        processes.push((id, fields[1], fields[11..15].iter().sum::<u64>()));
    }

    let mut pending = vec![u64::from(pid)];
    let mut total = 0;
    while let Some(next) = pending.pop() {
        for &(id, parent, ticks) in &processes {
            if id == next {
                total += ticks;
            }
            if parent == next {
                pending.push(id);
            }
        }
    }
    Ok(total)
}

/// Returns the name of every built-in scenario, and whether it is expected to pass.
pub(crate) fn scenarios(sh: &Shell) -> Result<Vec<(String, bool)>> {
    let mut scenarios = Vec::new();
    for path in sh.read_dir(root().join("scenarios"))? {
        let file_name = path.file_name().unwrap_or_default().to_string_lossy();
        let Some(name) = file_name.strip_suffix(".toml") else { continue };
        let scenario: toml::Table = sh.read_file(&path)?.parse()?;
        let verdict = scenario.get("expect").and_then(|expect| expect.get("verdict")?.as_str());
        scenarios.push((name.to_owned(), verdict != Some("fail")));
    }
    Ok(scenarios)
}

pub(crate) fn passing_scenarios(sh: &Shell) -> Result<Vec<String>> {
    let passing = scenarios(sh)?.into_iter().filter(|(_, passes)| *passes);
    Ok(passing.map(|(name, _)| name).collect())
}
