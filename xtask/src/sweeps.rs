//! Suites that run many seeds of the built-in scenarios.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use xshell::{Shell, cmd};

use crate::{fixture, repo};

/// The third-party libraries.
pub(crate) const ADAPTERS: [&str; 4] = ["raft-0.7", "openraft-0.9", "omnipaxos-0.2", "noraft-0.7"];

pub(crate) fn soak(sh: &Shell, seeds: u64) -> Result<()> {
    let squall = repo::squall(sh)?;
    let scenarios = repo::passing_scenarios(sh)?;
    let out = repo::scratch(sh, "soak")?;
    let seeds = format!("0..{seeds}");
    let sweep = cmd!(sh, "{squall} sweep {scenarios...} --seeds {seeds} --out {out}");
    Ok(sweep.args(["--max-fail=0", "--no-require-coverage"]).run()?)
}

/// Checks that a sweep detects each injected bug, with other seeds than `cargo test` uses. Detection
/// is a matter of chance, so a sweep may run three times the bug's seed limit. Then does the same
/// for the defects of a server.
pub(crate) fn detection(sh: &Shell) -> Result<()> {
    let squall = repo::squall(sh)?;
    let list = cmd!(sh, "{squall} list bugs").read()?;
    let mut missed = Vec::new();
    for bug in list.lines().filter_map(|line| line.split(' ').next()).filter(|id| !id.is_empty()) {
        let about = cmd!(sh, "{squall} explain bug/{bug}").read()?;
        let words: Vec<&str> = about.split_whitespace().collect();
        let after = |word| words.windows(2).rfind(|pair| pair[0] == word).map(|pair| pair[1]);
        let (scenario, limit) = after("sweep").zip(after("within")).context("unexpected text")?;
        let scenarios = BTreeSet::from(["swarm", scenario]);
        let seeds = (3 * limit.parse::<u64>()?).to_string();

        let out = repo::scratch(sh, "detection")?;
        let sweep = cmd!(sh, "{squall} sweep {scenarios...} --inject-bug {bug} --seeds {seeds}");
        let sweep = sweep.args(["--seed=1000000", "--max-fail=1", "--out"]).arg(out);
        let summary = repo::summary(sweep)?;
        println!("{bug}: {} after {} runs", summary["outcome"], summary["run"]);
        if summary["outcome"] != "fail" {
            missed.push(bug);
        }
    }
    ensure!(missed.is_empty(), "not detected: {}", missed.join(", "));

    if cfg!(all(target_os = "linux", target_arch = "x86_64")) {
        fixture::sweep_defects(sh, &squall)?;
    }
    Ok(())
}

/// Checks that trace hashes are the same whether a seed runs after other seeds in one process,
/// alone in a fresh process, or in a debug build.
pub(crate) fn determinism(sh: &Shell, seeds: u64) -> Result<()> {
    ensure!(seeds > 0, "--seeds must be at least 1");
    let release = repo::squall(sh)?;
    cmd!(sh, "cargo build --package squall-cli --bin squall").run()?;
    let debug = repo::target_dir().join("debug/squall");

    for (scenario, _) in repo::scenarios(sh)? {
        let expected = hashes(sh, &[&release], &scenario, 0, seeds)?;
        let fresh = hashes(sh, &[&release], &scenario, seeds - 1, seeds)?;
        ensure!(
            expected.ends_with(&fresh),
            "{scenario}: the trace hash differs in a fresh process: {fresh}"
        );

        // The debug build is about 20 times slower.
        let slow = hashes(sh, &[&debug], &scenario, 0, seeds.div_ceil(20))?;
        ensure!(
            expected.starts_with(&slow),
            "{scenario}: the trace hashes differ in the debug build:\n{slow}"
        );
        println!("{scenario}: trace hashes match");
    }
    Ok(())
}

/// Checks that i686 and aarch64 builds produce the same trace hashes as the native build.
pub(crate) fn cross(sh: &Shell, seeds: u64) -> Result<()> {
    for (arch, emulator) in [("i686", None), ("aarch64", Some("qemu-aarch64-static"))] {
        let target = format!("{arch}-unknown-linux-gnu");
        let linker = repo::require(sh, &format!("{arch}-linux-gnu-gcc"))?;
        let emulator = emulator.map(|name| repo::require(sh, name)).transpose()?;
        repo::require_target(sh, &target)?;

        let prefix = format!("CARGO_TARGET_{}", target.replace('-', "_").to_uppercase());
        cmd!(sh, "cargo build --release --package squall-cli --bin squall --target {target}")
            .env(format!("{prefix}_LINKER"), linker)
            .env(format!("{prefix}_RUSTFLAGS"), "-Ctarget-feature=+crt-static")
            .run()?;

        let binary = repo::target_dir().join(&target).join("release/squall");
        let command: Vec<&Path> = emulator.as_deref().into_iter().chain([&*binary]).collect();
        let native = repo::squall(sh)?;
        for (scenario, _) in repo::scenarios(sh)? {
            let expected = hashes(sh, &[&native], &scenario, 0, seeds)?;
            let actual = hashes(sh, &command, &scenario, 0, seeds)?;
            ensure!(actual == expected, "{scenario} on {arch}:\n{actual}\nexpected:\n{expected}");
        }
        println!("{arch}: trace hashes match");
    }
    Ok(())
}

/// Returns a `SEED HASH` line for each seed in `start..end`. `squall` is the command to run: the
/// binary, optionally preceded by an emulator.
fn hashes(sh: &Shell, squall: &[&Path], scenario: &str, start: u64, end: u64) -> Result<String> {
    let program = squall[0];
    let args = &squall[1..];
    let seeds = format!("{start}..{end}");
    Ok(cmd!(sh, "{program} {args...} __hash {scenario} --seeds {seeds}").read()?)
}

/// Runs many seeds against each third-party library. Fails if it sees a failure signature that the
/// library's page in the book doesn't mention, or if the explanation of a failure is false.
pub(crate) fn adapters(sh: &Shell, systems: &[String], seeds: u64) -> Result<()> {
    cmd!(sh, "cargo build --release --package squall-adapters").run()?;
    let binary = repo::target_dir().join("release/squall-adapters");
    let scenarios = &repo::passing_scenarios(sh)?;
    let mut new = Vec::new();
    let mut results = Vec::new();
    for sut in systems {
        let out = repo::scratch(sh, &format!("adapters/{sut}"))?;
        let range = format!("0..{seeds}");
        let sweep = cmd!(sh, "{binary} sweep {scenarios...} --sut {sut} --seeds {range}")
            .args(["--no-require-coverage", "--max-fail=0", "--out"])
            .arg(&out);

        let mut failures = BTreeMap::<String, u64>::new();
        for group in repo::summary(sweep)?["signatures"].as_array().into_iter().flatten() {
            // A library's page lists the signatures with which runs fail, not their consequences.
            if group["position"] != 0 {
                continue;
            }
            let signature = group["sig"].as_str().unwrap_or_default().to_owned();
            *failures.entry(signature).or_default() += group["seeds"].as_u64().unwrap_or(0);
        }

        results.push(out);
        println!("{sut}: {} runs, failures: {failures:?}", seeds * scenarios.len() as u64);

        let page = sh.read_file(format!("crates/book/src/libraries/{}.md", library(sut)))?;
        let unknown = failures.keys().filter(|sig| !page.contains(&format!("`{sig}`")));
        new.extend(unknown.map(|signature| format!("{sut}: {signature}")));
    }

    ensure!(new.is_empty(), "undocumented failures:\n{}", new.join("\n"));
    repo::verify_explanations(sh, &results)
}

/// Strips the version from a system's name.
fn library(sut: &str) -> &str {
    match sut.split_once(|c: char| c.is_ascii_digit()) {
        Some((name, _)) => name.trim_end_matches('-'),
        None => sut,
    }
}

pub(crate) fn record_golden(sh: &Shell) -> Result<()> {
    let squall = repo::squall(sh)?;
    for (file, scenario, seed, duration, expected) in [
        ("chaos", "chaos", "7", "500ms", None),
        ("raftexample-stale-read", "raftexample", "3", "400ms", Some("linearizable/stale-read")),
    ] {
        let run =
            cmd!(sh, "{squall} run {scenario} --seed {seed} --set limits.duration={duration}");
        let result = repo::summary(run.arg(format!("--trace=traces/golden/{file}.jsonl.zst")))?;
        ensure!(
            result["findings"][0]["sig"].as_str() == expected,
            "{file}: the golden trace no longer has the expected verdict: {result}"
        );
        println!("{file}: {}", result["hash"]);
    }

    cmd!(sh, "{squall} corpus update --quiet").run()?;
    let adapters = "traces/known-bugs/adapters";
    cmd!(sh, "cargo run --release --bin squall-adapters -- corpus update --quiet --dir {adapters}")
        .run()?;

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
    fn every_adapter_has_a_page_in_the_book() {
        for sut in ADAPTERS {
            let page = format!("crates/book/src/libraries/{}.md", library(sut));
            assert!(repo::root().join(&page).is_file(), "{page} is missing");
        }
    }
}
