//! Default sweeps of the textbook Raft in Python, as it is generated and with planted mistakes.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;
use xshell::{Shell, cmd};

use crate::repo;

const SUBPROCESS: &str = "exec:python3 -S adapter.py";
const SERVER: &str = "server:server.toml";

#[derive(Debug, clap::Args)]
pub(crate) struct Python {
    /// The IDs of the mistakes to plant, or `subprocess` and `server` for the correct code
    /// [default: all]
    filter: Vec<String>,
    /// The number of seeds within which a mistake must be found
    #[arg(long, default_value_t = 34)]
    seeds: u64,
    /// Measure what the clients alone reveal, without the server's Raft events
    #[arg(long)]
    without_events: bool,
    /// Measure this binary instead of building one
    #[arg(long, value_name = "PATH")]
    squall: Option<PathBuf>,
}

#[derive(Deserialize)]
struct Table {
    mistake: Vec<Mistake>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Mistake {
    id: String,
    /// A description of the resulting bug.
    breaks: String,
    file: String,
    /// The snippet to replace. It must occur exactly once in the file.
    from: String,
    to: String,
    /// The reason why a sweep may miss the mistake, if that is accepted.
    may_survive: Option<String>,
}

impl Mistake {
    fn all() -> Result<Vec<Mistake>> {
        Ok(toml::from_str::<Table>(include_str!("../mutants/python-raft.toml"))?.mistake)
    }

    fn plant_in(&self, source: &str) -> Result<String> {
        let count = source.matches(&self.from).count();
        ensure!(count == 1, "{}: its snippet occurs {count} times in {}", self.id, self.file);
        Ok(source.replace(&self.from, &self.to))
    }
}

impl Python {
    pub(crate) fn run(self, sh: &Shell) -> Result<()> {
        repo::require(sh, "python3")?;
        let mistakes = Mistake::all()?;
        let correct = [("subprocess", SUBPROCESS, 300), ("server", SERVER, 100)];
        for id in &self.filter {
            let is_known = mistakes.iter().any(|mistake| mistake.id == *id)
                || correct.iter().any(|(name, ..)| name == id);
            ensure!(is_known, "there is no mistake `{id}`");
        }
        let squall = match &self.squall {
            Some(path) => path.canonicalize()?,
            None => repo::squall(sh)?,
        };

        // A failure only points to a mistake if the correct code passes.
        for (name, sut, seeds) in correct.into_iter().filter(|(name, ..)| self.selects(name)) {
            let _directory = sh.push_dir(self.generate(sh, &squall, name)?);
            let outcome = sweep(sh, &squall, name, sut, seeds)?;
            ensure!(outcome == "pass", "the correct code does not pass as a {name}");
        }

        let mut missed = Vec::new();
        for mistake in mistakes.iter().filter(|mistake| self.selects(&mistake.id)) {
            let _directory = sh.push_dir(self.generate(sh, &squall, &mistake.id)?);
            sh.write_file(&mistake.file, mistake.plant_in(&sh.read_file(&mistake.file)?)?)?;
            if sweep(sh, &squall, &mistake.id, SERVER, self.seeds)? != "fail" {
                match &mistake.may_survive {
                    Some(reason) => println!("{} was not found: {reason}", mistake.id),
                    None => missed.push(format!("{}: {}", mistake.id, mistake.breaks)),
                }
            }
        }
        ensure!(missed.is_empty() || self.without_events, "not found:\n{}", missed.join("\n"));
        Ok(())
    }

    fn selects(&self, id: &str) -> bool {
        self.filter.is_empty() || self.filter.iter().any(|selected| selected == id)
    }

    /// Generates the example in a new directory, and returns that.
    fn generate(&self, sh: &Shell, squall: &Path, name: &str) -> Result<PathBuf> {
        let directory = repo::scratch(sh, &format!("python/{name}"))?;
        cmd!(sh, "{squall} init --python {directory}").quiet().ignore_stdout().run()?;

        if self.without_events {
            let path = directory.join("server.toml");
            let text = sh.read_file(&path)?;
            let (other_keys, _) =
                text.split_once("raft-events =").context("no events are listed")?;
            sh.write_file(path, other_keys)?;
        }
        Ok(directory)
    }
}

/// Sweeps the project in the current directory until a run fails, and returns the outcome.
fn sweep(sh: &Shell, squall: &Path, name: &str, sut: &str, seeds: u64) -> Result<Value> {
    let seeds = format!("0..{seeds}");
    let summary =
        repo::summary(cmd!(sh, "{squall} sweep --sut {sut} --seeds {seeds} --max-fail 1"))?;

    let groups = summary["signatures"].as_array().into_iter().flatten();
    let found: Vec<&str> = groups.filter_map(|group| group["sig"].as_str()).collect();
    println!("{name}: {} after {} runs {found:?}", summary["outcome"], summary["run"]);
    Ok(summary["outcome"].clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_mistake_fits_the_example() {
        for mistake in Mistake::all().unwrap() {
            let path = repo::root().join("crates/examples/python-raft").join(&mistake.file);
            mistake.plant_in(&std::fs::read_to_string(path).unwrap()).unwrap();
        }
    }
}
