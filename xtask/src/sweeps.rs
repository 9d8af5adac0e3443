//! Suites that run many seeds of the built-in scenarios.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Result, ensure};
use serde_json::Value;
use xshell::{Shell, cmd};

use crate::repo;

/// The name by which `soak` selects the built-in node.
pub(crate) const REFERENCE: &str = "reference";

/// Sweeps the passing scenarios on each system. The built-in node must pass. A third-party library
/// may fail with the signatures that its page mentions, if their explanations are true.
pub(crate) fn soak(sh: &Shell, systems: &[String], seeds: Option<u64>) -> Result<()> {
    let scenarios = &repo::passing_scenarios(sh)?;
    let mut new = Vec::new();
    let mut results = Vec::new();
    for sut in systems {
        let out = repo::scratch(sh, &format!("soak/{sut}"))?;
        let seeds = seeds.unwrap_or(if sut == REFERENCE { 1000 } else { 56 });
        let range = format!("--seeds=0..{seeds}");
        let flags = &[&range, "--no-require-coverage"];

        if sut == REFERENCE {
            let squall = repo::squall(sh)?;
            cmd!(sh, "{squall} sweep {scenarios...} {flags...} --out {out}").run()?;
            continue;
        }

        cmd!(sh, "cargo build --release --package squall-adapters").run()?;
        let binary = repo::target_dir().join("release/squall-adapters");
        let sweep = cmd!(sh, "{binary} sweep {scenarios...} {flags...} --out {out} --sut {sut}");
        let failures = first_failures(&repo::summary(sweep)?);
        println!("{sut}: {} runs, failures: {failures:?}", seeds * scenarios.len() as u64);
        results.push(out);

        let page = sh.read_file(library_page(sut))?;
        let unknown = failures.keys().filter(|sig| !page.contains(&format!("`{sig}`")));
        new.extend(unknown.map(|signature| format!("{sut}: {signature}")));
    }

    ensure!(new.is_empty(), "undocumented failures:\n{}", new.join("\n"));
    if results.is_empty() { Ok(()) } else { repo::verify_explanations(sh, &results) }
}

/// Counts the runs in a sweep's summary by their first signature. The later ones are often only
/// consequences, which a library's page doesn't list.
fn first_failures(summary: &Value) -> BTreeMap<String, u64> {
    let groups = summary["signatures"].as_array().into_iter().flatten();
    let mut failures = BTreeMap::new();
    for group in groups.filter(|group| group["position"] == 0) {
        let signature = group["sig"].as_str().unwrap_or_default().to_owned();
        *failures.entry(signature).or_default() += group["seeds"].as_u64().unwrap_or(0);
    }
    failures
}

/// A build of `squall` whose trace hashes must match those of the release build.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum Build {
    Debug,
    I686,
    Aarch64,
}

impl Build {
    /// Builds the binary, and returns the command that runs it.
    fn compile(self, sh: &Shell) -> Result<Vec<PathBuf>> {
        match self {
            Build::Debug => {
                cmd!(sh, "cargo build --package squall-cli --bin squall").run()?;
                Ok(vec![repo::target_dir().join("debug/squall")])
            }
            Build::I686 => Ok(vec![cross_compile(sh, "i686")?]),
            Build::Aarch64 => {
                let emulator = repo::require(sh, "qemu-aarch64-static")?;
                Ok(vec![emulator, cross_compile(sh, "aarch64")?])
            }
        }
    }

    /// Returns how many of the release build's `seeds` this slower build repeats.
    fn share_of(self, seeds: u64) -> u64 {
        match self {
            Build::Debug => seeds.div_ceil(20),
            Build::I686 | Build::Aarch64 => seeds.div_ceil(5),
        }
    }
}

/// Builds a static release binary for another architecture, and returns its path.
fn cross_compile(sh: &Shell, arch: &str) -> Result<PathBuf> {
    let target = format!("{arch}-unknown-linux-gnu");
    let linker = repo::require(sh, &format!("{arch}-linux-gnu-gcc"))?;
    repo::require_target(sh, &target)?;

    let prefix = format!("CARGO_TARGET_{}", target.replace('-', "_").to_uppercase());
    cmd!(sh, "cargo build --release --package squall-cli --bin squall --target {target}")
        .env(format!("{prefix}_LINKER"), linker)
        .env(format!("{prefix}_RUSTFLAGS"), "-Ctarget-feature=+crt-static")
        .run()?;
    Ok(repo::target_dir().join(&target).join("release/squall"))
}

/// Checks that trace hashes are the same whether a seed runs after other seeds in one process,
/// alone in a fresh process, or in one of the other `builds`.
pub(crate) fn determinism(sh: &Shell, builds: &[Build], seeds: u64) -> Result<()> {
    ensure!(seeds > 0, "--seeds must be at least 1");
    let commands = builds.iter().map(|build| build.compile(sh)).collect::<Result<Vec<_>>>()?;
    let release = [repo::squall(sh)?];

    for (scenario, _) in repo::scenarios(sh)? {
        let expected = hashes(sh, &release, &scenario, 0, seeds)?;
        let fresh = hashes(sh, &release, &scenario, seeds - 1, seeds)?;
        ensure!(
            expected.ends_with(&fresh),
            "{scenario}: the trace hash differs in a fresh process: {fresh}"
        );

        for (build, command) in builds.iter().zip(&commands) {
            let actual = hashes(sh, command, &scenario, 0, build.share_of(seeds))?;
            ensure!(
                actual.lines().eq(expected.lines().take(build.share_of(seeds) as usize)),
                "{scenario}: the trace hashes differ in the {build:?} build:\n{actual}"
            );
        }
        println!("{scenario}: trace hashes match");
    }
    Ok(())
}

/// Returns a `SEED HASH` line for each seed in `start..end`. `squall` is the command to run: the
/// binary, optionally preceded by an emulator.
fn hashes(sh: &Shell, squall: &[PathBuf], scenario: &str, start: u64, end: u64) -> Result<String> {
    let program = &squall[0];
    let args = &squall[1..];
    let seeds = format!("{start}..{end}");
    Ok(cmd!(sh, "{program} {args...} __hash {scenario} --seeds {seeds}").read()?)
}

/// Returns the path of the page that describes how a third-party library was tested.
fn library_page(sut: &str) -> String {
    format!("traces/known-bugs/adapters/{}.md", library(sut))
}

/// Strips the version from a system's name.
fn library(sut: &str) -> &str {
    match sut.split_once(|c: char| c.is_ascii_digit()) {
        Some((name, _)) => name.trim_end_matches('-'),
        None => sut,
    }
}

pub(crate) fn record_golden(sh: &Shell) -> Result<()> {
    // Every profile gives the same traces, and the tests have already built most of this one.
    cmd!(sh, "cargo build --profile test --bin squall").run()?;
    let squall = repo::target_dir().join("debug/squall");
    for (file, scenario, duration, expected) in [
        ("chaos", "chaos", "500ms", None),
        ("raftexample-stale-read", "raftexample", "400ms", Some("linearizable/stale-read")),
    ] {
        // Record the first seed that has the verdict for which the trace is named.
        let trace = format!("--trace=traces/golden/{file}.jsonl.zst");
        for seed in 0.. {
            ensure!(seed < 100, "{file}: no seed has the expected verdict");
            let seed = seed.to_string();
            let run =
                cmd!(sh, "{squall} run {scenario} --seed {seed} --set limits.duration={duration}");
            let result = repo::summary(run.arg(&trace))?;
            if result["violations"][0]["sig"].as_str() == expected {
                println!("{file}: {}", result["hash"]);
                break;
            }
        }
    }

    cmd!(sh, "{squall} corpus update --quiet").run()?;
    let adapters = "traces/known-bugs/adapters";
    let run = ["run", "--profile", "test", "--package", "squall-adapters"];
    cmd!(sh, "cargo {run...} -- corpus update --quiet --dir {adapters}").run()?;

    if repo::require(sh, "go").is_ok() {
        repo::build_go_adapters(sh)?;
        cmd!(sh, "{squall} corpus update --quiet --dir traces/known-bugs/go").run()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_nightly_library_has_a_page() {
        let libraries = crate::NIGHTLY.iter().find_map(|task| task.strip_prefix("soak "));
        for sut in libraries.expect("the nightly suite tests the libraries").split(' ') {
            let page = library_page(sut);
            assert!(repo::root().join(&page).is_file(), "{page} is missing");
        }
    }
}
