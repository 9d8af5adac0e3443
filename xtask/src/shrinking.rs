//! Measures how small the shrinker makes the known third-party bugs, starting from an unshrunk run
//! of the built-in scenario that finds each one.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use serde_json::Value;
use xshell::{Shell, cmd};

use crate::repo;

/// The keys in a case's `[node]` table that are not options of the adapter.
const PORTABLE_SETTINGS: [&str; 7] = [
    "tick",
    "election-ticks",
    "heartbeat-ticks",
    "pre-vote",
    "check-quorum",
    "snapshot-every",
    "catch-up-entries",
];

/// The number of seeds in which to look for each bug.
const SEEDS: u64 = 1_000;

/// Each known bug that a built-in scenario finds, that scenario, and the seed from which to search.
/// The system under test and the signature are read from the bug's case file.
const BUGS: &[(&str, &str, u64)] = &[
    ("raft-0.7-batched-entries-are-misplaced", "steady", 6),
    ("raft-0.7-joint-is-never-left", "membership-storm", 0),
    ("raft-0.7-lease-outlives-its-time", "partitions", 0),
    ("raft-0.7-removed-leader-panics", "grow-and-shrink", 12),
    ("raft-0.7-unsaved-commit-revives-old-members", "swarm", 355),
    ("openraft-0.9-closed-stream-ends-the-node", "catch-up-crashes", 45),
    ("openraft-0.9-purge-before-snapshot", "snapshot-storm", 0),
    ("openraft-0.9-write-never-answered", "partitions", 14),
    ("omnipaxos-0.2-delta-snapshot-loses-entries", "crashes", 0),
    ("omnipaxos-0.2-last-decide-is-lost", "follower-reads", 52),
    ("omnipaxos-0.2-stop-sign-is-answered-once", "membership-storm", 316),
    ("noraft-0.7-removed-leader-votes-twice", "membership-storm", 8),
];

/// The bugs that a run reports earlier, and with another signature, than their case files do.
const SIGNATURES: &[(&str, &str)] = &[("raft-0.7-lease-outlives-its-time", "lease/deposed")];

#[derive(Debug, clap::Args)]
pub(crate) struct Shrinking {
    /// Measure only the bugs whose names contain one of these strings
    filter: Vec<String>,
    /// The `squall-adapters` binary to measure [default: a release build]
    #[arg(long)]
    binary: Option<PathBuf>,
}

/// The size of one shrunk run, and the CPU time that shrinking took.
struct Shrunk {
    bug: &'static str,
    faults: u64,
    events: u64,
    seconds: u64,
    table_row: String,
}

impl Shrinking {
    /// Prints the results as Markdown, and fails if the overall medians miss their targets.
    pub(crate) fn run(self, sh: &Shell) -> Result<()> {
        if self.binary.is_none() {
            cmd!(sh, "cargo build --release --package squall-adapters").run()?;
        }
        let binary = self.binary.unwrap_or(repo::target_dir().join("release/squall-adapters"));

        println!("| Bug | Scenario and seed | Faults | Events | Simulated events | CPU (s) |");
        println!("|---|---|---|---|---|---|");
        let mut results = Vec::new();
        for &(bug, scenario, seed) in BUGS {
            if self.filter.is_empty() || self.filter.iter().any(|part| bug.contains(part)) {
                let result = measure(sh, &binary, bug, scenario, seed).context(bug)?;
                print!("{}", result.table_row);
                results.push(result);
            }
        }

        ensure!(!results.is_empty(), "no known bug matches the filter");
        let (table, has_small_medians) = summarize(&results)?;
        println!("\n{table}");
        ensure!(has_small_medians, "the median result exceeds 3 faults or 500 events");
        Ok(())
    }
}

/// Tries seeds from `first_seed` until one fails with the bug's signature. Saves that run as
/// `trace.jsonl`, and returns its table cell and its result. Each seed runs with the adapter's
/// options from the bug's case file, first with the scenario's other node settings and then with
/// those of the case, under which the bug was first found.
fn record_failure(
    sh: &Shell,
    binary: &Path,
    bug: &str,
    scenario: &str,
    first_seed: u64,
) -> Result<(String, Value)> {
    let case: toml::Table = sh.read_file(case_path(bug))?.parse()?;
    let sut = case["recorded"]["system"].as_str().and_then(|system| system.split(' ').next());
    let sut = sut.context("the case names no system")?;
    let signature = case["expect"]["sig"].as_str().context("the case has no signature")?;
    let signature = match SIGNATURES.iter().find(|(name, _)| *name == bug) {
        Some((_, earlier)) => earlier,
        None => signature,
    };

    let flags = |excluded: &[&str]| -> Vec<String> {
        let node = case.get("node").and_then(toml::Value::as_table).into_iter().flatten();
        let node = node.filter(|(key, _)| !excluded.contains(&key.as_str()));
        node.map(|(key, value)| format!("--set=node.{key}={value}")).collect()
    };
    let options = flags(&PORTABLE_SETTINGS);
    let pinned = flags(&[]);

    for seed in (first_seed..first_seed + SEEDS).map(|seed| seed.to_string()) {
        for (settings, mark) in [(&options, ""), (&pinned, " †")] {
            let run = |trace: &str| {
                let run =
                    cmd!(sh, "{binary} run {scenario} --sut {sut} --seed {seed} {settings...}");
                repo::summary(run.args(["--no-verify", "--stop-on-violation", "--trace", trace]))
            };
            if run("none")?["sig"] == signature {
                return Ok((format!("`{scenario}` {seed}{mark}"), run("trace.jsonl")?));
            }
        }
    }
    bail!("`{scenario}` did not find the bug in {SEEDS} seeds")
}

/// Finds and shrinks one bug, and checks that the result is usable as a regression test.
fn measure(
    sh: &Shell,
    binary: &Path,
    bug: &'static str,
    scenario: &str,
    first_seed: u64,
) -> Result<Shrunk> {
    let _dir = sh.push_dir(repo::scratch(sh, &format!("shrinking/{bug}"))?);
    let (origin, failure) = record_failure(sh, binary, bug, scenario, first_seed)?;

    // This is the default budget without its time limit, which a busy machine could reach.
    let start = repo::child_cpu_ticks()?;
    let result = repo::summary(cmd!(sh, "{binary} shrink trace.jsonl -o small.toml --budget 8M"))?;
    let seconds = (repo::child_cpu_ticks()? - start).div_ceil(repo::TICKS_PER_SECOND);

    ensure!(result["sig"] == failure["sig"], "the signature changed to {}", result["sig"]);
    cmd!(sh, "{binary} corpus add small.toml").quiet().ignore_stderr().read()?;
    cmd!(sh, "{binary} corpus verify").quiet().ignore_stderr().read()?;

    let number = |value: &Value| value.as_u64().context("unexpected output of `shrink`");
    let before = &result["before"];
    let after = &result["after"];
    let faults = number(&after["faults"])?;
    let events = number(&after["events"])?;
    let table_row = format!(
        "| `{bug}` | {origin} | {} → {faults} | {} → {events} | {:.1}M{} | {seconds} |\n",
        before["faults"],
        before["events"],
        number(&result["simulated_events"])? as f64 / 1e6,
        if result["minimal"] == true { "" } else { ", stopped" },
    );
    Ok(Shrunk { bug, faults, events, seconds, table_row })
}

fn case_path(bug: &str) -> PathBuf {
    repo::root().join(format!("traces/known-bugs/adapters/{bug}.case.toml"))
}

/// Returns a table that summarizes the results, and whether the medians over all of them meet
/// their targets.
fn summarize(results: &[Shrunk]) -> Result<(String, bool)> {
    let mut table =
        "| Libraries | Bugs | Median faults | Median events | 90th percentile of events \
                     | Most CPU (s) | Targets |\n|---|---|---|---|---|---|---|\n"
            .to_owned();
    let mut has_small_medians = true;
    for (name, prefixes) in [
        ("All", &[""][..]),
        ("raft-rs and openraft", &["raft-0.", "openraft-"]),
        ("raft-rs", &["raft-0."]),
        ("openraft", &["openraft-"]),
    ] {
        let is_member = |result: &&Shrunk| prefixes.iter().any(|p| result.bug.starts_with(p));
        let group: Vec<&Shrunk> = results.iter().filter(is_member).collect();
        if group.is_empty() {
            continue;
        }

        let of = |measure: fn(&&Shrunk) -> u64| group.iter().map(measure).collect::<Vec<_>>();
        let faults = median(of(|result| result.faults));
        let events = median(of(|result| result.events));
        let most = percentile(of(|result| result.events), 90);
        let seconds = percentile(of(|result| result.seconds), 100);

        let is_small = faults <= 3.0 && events <= 500.0;
        let targets = if is_small && most <= 5_000 && seconds <= 60 { "met" } else { "missed" };
        let bugs = group.len();
        writeln!(
            table,
            "| {name} | {bugs} | {faults} | {events} | {most} | {seconds} | {targets} |"
        )?;
        has_small_medians &= is_small || name != "All";
    }
    Ok((table, has_small_medians))
}

fn median(mut values: Vec<u64>) -> f64 {
    values.sort_unstable();
    (values[(values.len() - 1) / 2] + values[values.len() / 2]) as f64 / 2.0
}

/// Returns the smallest value that at least `percent` percent of the values don't exceed.
fn percentile(mut values: Vec<u64>, percent: usize) -> u64 {
    values.sort_unstable();
    values[(values.len() * percent).div_ceil(100) - 1]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn listed_bugs_have_a_case_and_a_scenario() {
        for (bug, scenario, _) in BUGS {
            assert!(case_path(bug).is_file(), "{bug}");
            assert!(repo::root().join(format!("scenarios/{scenario}.toml")).is_file(), "{bug}");
        }
    }

    #[test]
    fn summary_rates_each_library_separately() {
        let summary = |events: [u64; 3]| {
            let shrunk =
                |(bug, events)| Shrunk { bug, faults: 1, events, seconds: 1, table_row: "".into() };
            let bugs = ["raft-0.7-a", "raft-0.7-b", "openraft-c"].into_iter().zip(events);
            summarize(&bugs.map(shrunk).collect::<Vec<_>>()).expect("cannot format the table")
        };
        let (table, has_small_medians) = summary([90, 95, 501]);
        assert!(table.contains("| raft-rs | 2 | 1 | 92.5 | 95 | 1 | met |"), "{table}");
        assert!(table.contains("| openraft | 1 | 1 | 501 | 501 | 1 | missed |"), "{table}");
        assert!(has_small_medians && !summary([90, 501, 501]).1);
    }
}
