//! Many seeds of each scenario that must pass, as one sweep; and what each scenario expects.

use std::path::{Path, PathBuf};
use std::process::Command;

use squall_history::Violation;
use squall_scenario::{Expect, Scenario};
use squall_trace::Verdict;

use crate::{process, tidy};

/// Which seeds of which scenarios.
#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// How many seeds of each scenario, from 0.
    #[arg(long, default_value_t = 1000, value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) seeds: u64,
    /// The scenarios, by name; all that must pass if not given.
    #[arg(long = "scenario")]
    pub(crate) scenarios: Vec<String>,
}

/// The scenario files of the repository, by name.
pub(crate) fn files() -> Vec<PathBuf> {
    ["scenarios", "scenarios/known"]
        .iter()
        .flat_map(|directory| tidy::children(&process::root().join(directory)))
        .filter(|path| path.extension().is_some_and(|extension| extension == "toml"))
        .collect()
}

/// Reads and checks a scenario.
pub(crate) fn load(path: &Path) -> Result<Scenario, String> {
    let bytes = std::fs::read(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let name = path.strip_prefix(process::root()).unwrap_or(path).display().to_string();
    squall_scenario::parse_scenario_bytes(&name, &bytes, &[])
        .map_err(|problems| problems.render(false))
}

/// The stock scenario of this name.
pub(crate) fn named(name: &str) -> Result<Scenario, String> {
    load(&process::root().join(format!("scenarios/{name}.toml")))
}

/// The names of the scenarios that must pass.
pub(crate) fn must_pass() -> Result<Vec<String>, String> {
    let scenarios = files().iter().map(|path| load(path)).collect::<Result<Vec<_>, _>>()?;
    let passing = scenarios.into_iter().filter(|scenario| scenario.expect == Expect::Pass);
    Ok(passing.map(|scenario| scenario.name).collect())
}

/// Sweeps the scenarios and prints the summary. How much happened in the runs is in a file.
/// Fails if a run did not pass.
pub(crate) fn soak(options: &Options) -> Result<String, String> {
    let scenarios = match options.scenarios.is_empty() {
        true => must_pass()?,
        false => options.scenarios.clone(),
    };
    let (out, report) = (process::target().join("soak"), process::target().join("soak.md"));
    let mut sweep = Command::new(process::squall()?);
    sweep.arg("sweep").args(&scenarios).current_dir(process::root());
    sweep.args(["--seeds", &format!("0..{}", options.seeds), "--max-fail", "0", "--no-require"]);
    sweep.arg("--out").arg(&out).arg("--summary-md").arg(&report);
    // The results are for people, and not to be resumed.
    let _ = std::fs::remove_dir_all(&out);
    process::run(&mut sweep)?;
    let (count, report) = (scenarios.len(), report.display());
    Ok(format!("soak: {} seeds of {count} scenarios passed; {report}", options.seeds))
}

/// Runs a scenario and compares with its `expect`.
/// Fails if it ends in another way.
pub(crate) fn expected(path: &Path) -> Result<(), String> {
    let scenario = load(path)?;
    let name = &scenario.name;
    let run = |seed| squall_bugs::run(&squall_testbed::plan(&scenario, seed), &mut |_| {}).verdict;
    let Expect::Fail { signatures, within } = &scenario.expect else {
        return match run(0) {
            Verdict::Pass => Ok(()),
            verdict => Err(format!("{name}: expected pass, got {verdict:?}")),
        };
    };
    let mut open = signatures.clone();
    for seed in 0..*within {
        // One run may break several promises; the first to be found need not be the one meant.
        if let Verdict::Fail(violations) = run(seed) {
            let found: Vec<String> = violations.iter().map(Violation::signature).collect();
            open.retain(|pattern| {
                !found.iter().any(|found| squall_scenario::is_signature(pattern, found))
            });
        }
        if open.is_empty() {
            return Ok(());
        }
    }
    Err(format!("{name}: no seed of the first {within} fails with {}", open.join(" nor ")))
}
