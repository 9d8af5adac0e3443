//! `cargo xtask hunt`: the stock scenarios on the libraries of the zoo, with many seeds.
//!
//! Seeds run in blocks, each of them a sweep with a directory in `target/hunt`. So a hunt that was interrupted goes
//! on, and `little_raft` does not run out of threads. The page of a library explains each signature that is known.
//! One that it does not name is a new finding, and fails the hunt.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::Deserialize;

use crate::{fast, process, soak};

/// The libraries that are part of the program, each with all its work-arounds.
pub(crate) const LINKED: [&str; 8] = [
    "raft-0.7",
    "openraft-0.9-all",
    "omnipaxos-0.2",
    "noraft-0.4",
    "noraft-0.7",
    "raft-io-1.0",
    "little-raft-0.2",
    "raft-consensus-0.4",
];

/// Seeds of each scenario in one sweep.
const BLOCK: u64 = 56;

/// Whom to hunt, and for how long.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Systems of the zoo, or `exec:target/etcdraft`, which `cargo xtask go` builds.
    #[arg(default_values = LINKED)]
    systems: Vec<String>,
    /// Seeds of each scenario.
    #[arg(long, default_value_t = 10 * BLOCK, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// A zoo that is built already, instead of that of `cargo xtask fast zoo`.
    #[arg(long, value_name = "PATH")]
    program: Option<PathBuf>,
}

/// What is read of the last line of a sweep.
#[derive(Deserialize)]
struct Summary {
    run: u64,
    unknown: u64,
    signatures: Vec<Signature>,
}

#[derive(Deserialize)]
struct Signature {
    sig: String,
    seeds: u64,
}

/// The flags of a sweep that choose a system.
pub(crate) fn flags(sut: &str) -> Vec<&str> {
    match page(sut) {
        // Almost every run of it fails. Some take millions of events, because it sends the same entries many times.
        "raft-consensus" => vec![
            "--sut",
            sut,
            "--set=limits.stop-on-violation=true",
            "--set=limits.events-max=120000",
        ],
        _ => vec!["--sut", sut],
    }
}

/// The name of a system's page: its own name up to the version.
fn page(sut: &str) -> &str {
    match sut.split_once(|letter: char| letter.is_ascii_digit()) {
        _ if sut.starts_with("exec:") => "etcd",
        Some((name, _)) => name.trim_end_matches('-'),
        None => sut,
    }
}

/// Prints a row for each system.
/// Fails with the signatures that no page explains.
pub(crate) fn hunt(options: &Options) -> Result<String, String> {
    let zoo = options.program.clone().map_or_else(|| fast::build(fast::Program::Zoo), Ok)?;
    let mut news = Vec::new();
    println!("| `--sut` | runs | without a verdict | runs that fail |\n|---|---|---|---|");
    for sut in &options.systems {
        let blocks = blocks(options.seeds).map(|seeds| sweep(&zoo, sut, seeds));
        let blocks = blocks.collect::<Result<Vec<_>, _>>()?;
        println!("| `{sut}` | {} |", cells(&blocks));
        news.extend(unexplained(sut, &blocks)?);
    }
    match news.is_empty() {
        true => Ok("hunt: every signature is known".to_owned()),
        false => Err(news.join("\n")),
    }
}

fn blocks(seeds: u64) -> impl Iterator<Item = Range<u64>> {
    (0..seeds).step_by(BLOCK as usize).map(move |first| first..seeds.min(first + BLOCK))
}

fn sweep(zoo: &Path, sut: &str, seeds: Range<u64>) -> Result<Summary, String> {
    let seeds = format!("{seeds:?}");
    let out = process::target().join("hunt").join(sut.replace(['/', ':'], "-")).join(&seeds);
    eprintln!("sweeping {sut}, seeds {seeds}");
    let mut sweep = Command::new(zoo);
    sweep.arg("sweep").args(soak::must_pass()?).args(flags(sut)).args(["--seeds", &seeds]);
    sweep.args(["--no-require", "--max-fail=0", "--format=json", "--out"]).arg(&out);
    let lines = process::judged(&mut sweep)?;
    let summary = serde_json::from_str(lines.lines().last().unwrap_or_default());
    summary.map_err(|error| format!("the sweep in {} has no summary: {error}", out.display()))
}

/// How many runs fail with each signature.
fn failures(blocks: &[Summary]) -> BTreeMap<&str, u64> {
    let mut runs = BTreeMap::new();
    for Signature { sig, seeds } in blocks.iter().flat_map(|block| &block.signatures) {
        *runs.entry(sig.as_str()).or_default() += seeds;
    }
    runs
}

fn cells(blocks: &[Summary]) -> String {
    let sum = |count: fn(&Summary) -> u64| blocks.iter().map(count).sum::<u64>();
    let failed: Vec<_> =
        failures(blocks).iter().map(|(sig, runs)| format!("{runs} `{sig}`")).collect();
    let failed = if failed.is_empty() { "none".to_owned() } else { failed.join(", ") };
    format!("{} | {} | {failed}", sum(|block| block.run), sum(|block| block.unknown))
}

fn unexplained(sut: &str, blocks: &[Summary]) -> Result<Vec<String>, String> {
    let file = format!("crates/systems/adapters/libraries/{}.md", page(sut));
    let text = std::fs::read_to_string(process::root().join(&file));
    let text = text.map_err(|error| format!("{file}: {error}"))?;
    let new = failures(blocks).into_keys().filter(|sig| !text.contains(&format!("`{sig}`")));
    Ok(new.map(|sig| format!("{sut}: {file} does not explain `{sig}`")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(sig: &str) -> Summary {
        Summary {
            run: 10,
            unknown: 1,
            signatures: vec![Signature { sig: sig.to_owned(), seeds: 2 }],
        }
    }

    #[test]
    fn blocks_have_each_seed_once_and_add_up() {
        assert!(blocks(130).flatten().eq(0..130));
        assert_eq!(cells(&[block("b"), block("a"), block("b")]), "30 | 3 | 2 `a`, 4 `b`");
    }

    #[test]
    fn a_signature_is_new_unless_the_page_names_it() {
        assert_eq!(unexplained("raft-io-1.0", &[block("read-quorum/unconfirmed")]), Ok(vec![]));
        for sut in LINKED.into_iter().chain(["exec:target/etcdraft"]) {
            assert_eq!(unexplained(sut, &[block("never/seen")]).map(|new| new.len()), Ok(1));
        }
    }
}
