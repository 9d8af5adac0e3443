//! Default sweeps of the variants of the textbook Raft in Python. Each must get the same verdict as a
//! subprocess and as a server.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use serde_json::Value;
use xshell::{Shell, cmd};

use crate::repo;

/// The number of seeds for each variant of the sample.
const SAMPLE_SEEDS: u64 = 2;

#[derive(Debug, clap::Args)]
pub(crate) struct Python {
    /// The IDs of the variants to sweep [default: all]
    filter: Vec<String>,
    /// The number of seeds that a correct variant must pass, and within which a bug must be found
    #[arg(long, default_value_t = 34)]
    seeds: u64,
    /// Only run a few seeds of one variant, as CI does
    #[arg(long, conflicts_with_all = ["filter", "seeds"])]
    sample: bool,
    /// Measure what the clients alone reveal, without the server's Raft events
    #[arg(long)]
    without_events: bool,
    /// Measure this binary instead of building one
    #[arg(long, value_name = "PATH")]
    squall: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Route {
    Subprocess,
    Server,
}

impl Route {
    fn sut(self) -> &'static str {
        match self {
            Route::Subprocess => "exec:python3 -S adapter.py",
            Route::Server => "server:server.toml",
        }
    }
}

/// The contents of `mutants/python-raft.toml`, which describes the keys.
#[derive(Deserialize)]
struct Table {
    variant: Vec<Variant>,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct Variant {
    id: String,
    about: String,
    extends: Option<String>,
    code: String,
    edits: Vec<Edit>,
    finds: Vec<String>,
    is_sample: bool,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Edit {
    file: Option<String>,
    from: String,
    to: String,
}

impl Table {
    fn load() -> Result<Table> {
        Ok(toml::from_str(include_str!("../mutants/python-raft.toml"))?)
    }

    fn find(&self, id: &str) -> Result<&Variant> {
        let found = self.variant.iter().find(|variant| variant.id == id);
        found.with_context(|| format!("there is no variant `{id}`"))
    }

    /// Turns the copy of the example in the current directory into `variant`.
    fn apply(&self, sh: &Shell, variant: &Variant) -> Result<()> {
        if let Some(base) = &variant.extends {
            self.apply(sh, self.find(base)?)?;
        }

        for Edit { file, from, to } in &variant.edits {
            let file = file.as_deref().unwrap_or("raft.py");
            let source = sh.read_file(file)?;
            let count = source.matches(from).count();
            ensure!(count == 1, "{}: `{from}` occurs {count} times in {file}", variant.id);
            sh.write_file(file, source.replace(from, to))?;
        }

        let source = sh.read_file("raft.py")?;
        Ok(sh.write_file("raft.py", format!("{source}\n\n{}", variant.code))?)
    }
}

impl Variant {
    /// Returns whether the table allows a sweep to have this `verdict` and these `signatures`.
    fn accepts(&self, verdict: &Value, signatures: &[&str]) -> bool {
        if *verdict == "pass" {
            return self.finds.is_empty();
        }

        // Any other signature may only show a mistake in the variant's code.
        let is_expected = |found: &&str| self.finds.iter().any(|prefix| found.starts_with(prefix));
        *verdict == "fail" && signatures.iter().any(is_expected)
    }
}

impl Python {
    pub(crate) fn run(self, sh: &Shell) -> Result<()> {
        repo::require(sh, "python3")?;
        let table = Table::load()?;
        for id in &self.filter {
            table.find(id)?;
        }
        let squall = repo::squall_or_build(sh, self.squall.as_deref())?;

        let mut wrong = Vec::new();
        for variant in table.variant.iter().filter(|variant| self.selects(variant)) {
            let _directory = sh.push_dir(self.generate(sh, &squall, &variant.id)?);
            table.apply(sh, variant)?;

            for route in [Route::Subprocess, Route::Server] {
                if !self.sweep(sh, &squall, variant, route)? {
                    wrong.push(format!("{} ({route:?}): {}", variant.id, variant.about));
                }
            }
        }
        ensure!(wrong.is_empty() || self.without_events, "wrong verdicts:\n{}", wrong.join("\n"));
        Ok(())
    }

    fn selects(&self, variant: &Variant) -> bool {
        if self.sample {
            return variant.is_sample;
        }
        self.filter.is_empty() || self.filter.contains(&variant.id)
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

    /// Sweeps the project in the current directory until a run fails. Returns whether the result is
    /// right for `variant`.
    fn sweep(&self, sh: &Shell, squall: &Path, variant: &Variant, route: Route) -> Result<bool> {
        let sut = route.sut();
        let seeds = format!("0..{}", if self.sample { SAMPLE_SEEDS } else { self.seeds });

        // Naming the scenario leaves out a server's basic tests, which are too slow for the sample.
        let scenario = self.sample.then_some("swarm");
        let sweep =
            cmd!(sh, "{squall} sweep {scenario...} --sut {sut} --seeds {seeds} --max-fail 1");
        let summary = repo::summary(sweep)?;

        let groups = summary["signatures"].as_array().into_iter().flatten();
        let found: Vec<&str> = groups.filter_map(|group| group["sig"].as_str()).collect();
        let verdict = &summary["verdict"];
        println!("{} ({route:?}): {verdict} after {} runs {found:?}", variant.id, summary["run"]);
        Ok(variant.accepts(verdict, &found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_variant_fits_the_example() {
        let table = Table::load().unwrap();
        let sh = Shell::new().unwrap();
        let directory = sh.create_temp_dir().unwrap();
        sh.change_dir(directory.path());

        let example = repo::root().join("crates/examples/python-raft");
        for variant in &table.variant {
            for file in ["adapter.py", "raft.py", "server.toml", "wal.py"] {
                sh.copy_file(example.join(file), file).unwrap();
            }
            table.apply(&sh, variant).unwrap();
        }

        let bugs = table.variant.iter().filter(|variant| !variant.finds.is_empty()).count();
        assert!(bugs >= 15 && table.variant.len() - bugs >= 15);
    }

    #[test]
    fn bug_must_fail_with_its_signature_and_a_correct_variant_must_pass() {
        let [pass, fail, unknown] = ["pass", "fail", "inconclusive"].map(Value::from);
        let correct = Variant::default();
        assert!(correct.accepts(&pass, &[]));
        assert!(!correct.accepts(&fail, &["spec/not-leader"]));
        assert!(!correct.accepts(&unknown, &[]));

        let bug = Variant { finds: vec!["spec/".to_owned()], ..Variant::default() };
        assert!(bug.accepts(&fail, &["spec/not-leader"]));
        assert!(!bug.accepts(&fail, &["sut/halt"]));
        assert!(!bug.accepts(&pass, &[]));
    }
}
