//! The same scenario and the same seed are the same run: in this process after many others, in a
//! fresh process, and in a build without optimisations.

use std::path::Path;
use std::process::Command;

use squall_scenario::Scenario;

use crate::{process, soak};

/// Seeds that one process of the third kind runs; the fresh ones run one each.
const FRESH_MAX: u64 = 4;

/// One seed of so many is run by the debug build, too, which takes twenty times as long.
const SEEDS_PER_DEBUG: u64 = 10;

/// Compares the hashes of `seeds` seeds of every scenario.
/// Fails at the first seed whose hashes differ.
pub(crate) fn compare(seeds: u64) -> Result<String, String> {
    let optimised = [process::squall()?.display().to_string()];
    // Only this program is built once more: it has the simulation, and none of the rest.
    let debug = [process::program("xtask", "dev")?.display().to_string()];
    let files = soak::files();
    for path in &files {
        let scenario = soak::load(path)?;
        let here = here(&scenario, seeds);
        same(
            &scenario.name,
            "another process",
            &here,
            &hashes(&optimised, "__hash", path, 0, seeds)?,
        )?;
        for seed in (0..seeds).rev().take(FRESH_MAX as usize) {
            let fresh = hashes(&optimised, "__hash", path, seed, seed + 1)?;
            let place = seed as usize;
            same(&scenario.name, "a fresh process", &here[place..=place], &fresh)?;
        }
        let slow = seeds.div_ceil(SEEDS_PER_DEBUG);
        let unoptimised = hashes(&debug, "hashes", path, 0, slow)?;
        same(&scenario.name, "a debug build", &here[..slow as usize], &unoptimised)?;
        println!("{:<28} {seeds} seeds: the same hashes", scenario.name);
    }
    Ok(format!("determinism: {} scenarios, {seeds} seeds each: the same hashes", files.len()))
}

/// `seed hash` for each seed from 0, run here.
pub(crate) fn here(scenario: &Scenario, seeds: u64) -> Vec<String> {
    let hash = |seed| {
        let report = squall_bugs::run(&squall_testbed::plan(scenario, seed), &mut |_| {});
        format!("{seed} {:016x}", report.hash)
    };
    (0..seeds).map(hash).collect()
}

/// The same of a file, as a text: how a debug build is asked.
pub(crate) fn print(scenario: &Path, seeds: &str) -> Result<String, String> {
    let seeds = seeds.strip_prefix("0..").and_then(|seeds| seeds.parse().ok());
    let seeds = seeds.ok_or("the seeds begin at 0: 0..3")?;
    Ok(here(&soak::load(scenario)?, seeds).join("\n"))
}

/// The same as another program prints it, which may need an emulator before it.
pub(crate) fn hashes(
    program: &[String],
    task: &str,
    scenario: &Path,
    first: u64,
    end: u64,
) -> Result<Vec<String>, String> {
    let mut command = Command::new(&program[0]);
    command
        .args(&program[1..])
        .arg(task)
        .arg(scenario)
        .args(["--seeds", &format!("{first}..{end}")]);
    let (code, stdout, stderr) = process::output(&mut command)?;
    if code != 0 {
        return Err(format!("determinism: {command:?} ended with {code}\n{stderr}"));
    }
    Ok(stdout.lines().map(str::to_owned).collect())
}

pub(crate) fn same(
    name: &str,
    where_else: &str,
    here: &[String],
    there: &[String],
) -> Result<(), String> {
    if here == there {
        return Ok(());
    }
    let mut pairs = here.iter().zip(there);
    let first = pairs.find(|(a, b)| a != b);
    Err(match first {
        Some((a, b)) => format!("determinism: {name}: seed and hash {a}, but in {where_else} {b}"),
        None => format!("determinism: {name}: {where_else} ran another number of seeds"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_is_named() {
        let lines = |texts: &[&str]| texts.iter().map(ToString::to_string).collect::<Vec<_>>();
        let here = lines(&["0 aa", "1 bb"]);
        assert!(same("s", "x", &here, &here.clone()).is_ok());
        let error = same("s", "x", &here, &lines(&["0 aa", "1 cc"]));
        assert!(error.is_err_and(|e| e.contains("1 bb") && e.contains("1 cc")));
        assert!(same("s", "x", &here, &here[..1]).is_err());
    }
}
