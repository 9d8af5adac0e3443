//! Reports of a sweep for CI, and what it must have seen.
//!
//! A report that cannot be written is a warning: the verdict and the exit code stay.

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use clap::{Args as ClapArgs, ValueEnum};
use squall_sweep::{Summary, SweepPlan};
use squall_trace::Situation;

use crate::cli::output::{self, CommandError};
use crate::cli::runs;
use crate::lookup;

/// Reports that are written, and situations that are required.
#[derive(Debug, ClapArgs)]
pub(crate) struct ReportArgs {
    /// Write the result as JUnit XML, with a test for each check and required situation.
    #[arg(long, value_name = "FILE")]
    pub(crate) junit: Option<PathBuf>,
    /// Write the result as Markdown.
    #[arg(long, value_name = "FILE")]
    pub(crate) summary_md: Option<PathBuf>,
    /// Write the result as a page. A sweep always has one in its directory, with links to its failures.
    #[arg(long, value_name = "FILE")]
    pub(crate) summary_html: Option<PathBuf>,
    /// Write annotations and a job summary for GitHub: auto, on or off.
    #[arg(long, value_name = "WHEN", default_value = "auto", hide_possible_values = true)]
    pub(crate) github: GitHub,
    /// An earlier result, of --format json: failures with a signature that it has are expected, and only
    /// new ones fail.
    #[arg(long, value_name = "FILE")]
    pub(crate) baseline: Option<PathBuf>,
    /// A situation that a seed must reach, in addition to those of the scenarios; may be repeated.
    #[arg(long, value_name = "SITUATION", value_parser = situation)]
    pub(crate) require: Vec<Situation>,
    /// Ignore the situations that the scenarios require.
    #[arg(long, conflicts_with = "require")]
    pub(crate) no_require: bool,
}

/// Whether GitHub gets annotations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum GitHub {
    /// If the environment says so.
    Auto,
    /// Yes.
    On,
    /// No.
    Off,
}

fn situation(name: &str) -> Result<Situation, String> {
    Situation::named(name).ok_or_else(|| {
        let names: Vec<&str> = Situation::ALL.iter().map(|known| known.name()).collect();
        match squall_trace::nearest(name, &names) {
            Some(near) => format!("there is one named `{near}`"),
            None => "see `squall list situations`".to_owned(),
        }
    })
}

impl ReportArgs {
    /// Fails if a situation that is required can be reached in no scenario, or the earlier result cannot
    /// be read.
    pub(crate) fn check(&self, plan: &SweepPlan) -> Result<(), CommandError> {
        self.earlier()?;
        for situation in &self.require {
            let scenarios = plan.scenarios.iter().map(|planned| planned.parse());
            let mut needs = Vec::new();
            for scenario in scenarios {
                needs.push(scenario.map_err(CommandError::bad_input)?.lacks(*situation));
            }
            if let (Some(Some(need)), true) = (needs.first(), needs.iter().all(Option::is_some)) {
                return Err(CommandError::bad_input(format!(
                    "--require {}: no scenario here can reach it, because it needs {need}",
                    situation.name()
                )));
            }
        }
        Ok(())
    }

    /// The summary of an earlier sweep, if one is named: the last line of its result.
    fn earlier(&self) -> Result<Option<Summary>, CommandError> {
        let Some(path) = &self.baseline else { return Ok(None) };
        let bad =
            |why: String| CommandError::bad_input(format!("--baseline {}: {why}", path.display()));
        let text = std::fs::read_to_string(path).map_err(|error| bad(error.to_string()))?;
        let line = text.lines().next_back().unwrap_or_default();
        let summary = serde_json::from_str(line);
        summary.map(Some).map_err(|error| {
            bad(format!("expected what `squall sweep --format json` has printed: {error}"))
        })
    }

    /// Makes the summary require what is required, and expect what was known before.
    pub(crate) fn require(&self, summary: &mut Summary) -> Result<(), CommandError> {
        if let Some(earlier) = self.earlier()? {
            summary.expect_known(&earlier);
        }
        if self.no_require {
            summary.require_nothing();
        }
        summary.require(&self.require).map_err(CommandError::bad_input)
    }

    /// Writes the reports; GitHub gets its own only if `github` is true, too.
    pub(crate) fn write(&self, summary: &Summary, github: bool) {
        if let Some(path) = &self.junit {
            let checks: Vec<&str> = squall_testbed::checks().map(|(name, _)| name).collect();
            put(path, &squall_sweep::junit(summary, &checks));
        }
        if let Some(path) = &self.summary_md {
            put(path, &squall_sweep::markdown(summary));
        }
        if let Some(path) = &self.summary_html {
            put(path, &squall_sweep::html(summary, &BTreeMap::new()));
        }
        if github && self.is_github() {
            for line in squall_sweep::github::annotations(summary, &file_of) {
                output::note(&line);
            }
            if let Some(path) = std::env::var_os("GITHUB_STEP_SUMMARY") {
                let path = Path::new(&path);
                warn(path, append(path, &squall_sweep::markdown(summary)));
            }
        }
    }

    fn is_github(&self) -> bool {
        match self.github {
            GitHub::On => true,
            GitHub::Off => false,
            GitHub::Auto => std::env::var_os("GITHUB_ACTIONS").is_some_and(|value| value == "true"),
        }
    }
}

/// The file of a scenario, from its name or path on the command line; a stock one has none.
fn file_of(argument: &str) -> Option<String> {
    lookup::path_of(argument).map(|path| path.display().to_string())
}

/// Writes a report; if that fails, with a warning.
pub(super) fn put(path: &Path, text: &str) {
    warn(path, runs::store(path, |out| out.write_all(text.as_bytes())));
}

/// Adds to a file that others write, too.
fn append(path: &Path, text: &str) -> io::Result<()> {
    OpenOptions::new().create(true).append(true).open(path)?.write_all(text.as_bytes())
}

fn warn(path: &Path, written: io::Result<()>) {
    if let Err(error) = written {
        output::note(&format!("warning: cannot write {}: {error}", path.display()));
    }
}
