//! CI reports for a sweep, and the flags that adjust its requirements.
//!
//! Failing to write a report is only a warning, and doesn't change the verdict or the exit code.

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

/// Flags for reports, baselines and required coverage.
#[derive(Debug, ClapArgs)]
pub(crate) struct ReportArgs {
    /// Write a JUnit XML report, with one test case per check and per required coverage point.
    #[arg(long, value_name = "FILE")]
    pub(crate) junit: Option<PathBuf>,
    /// Write a Markdown summary to this file.
    #[arg(long, value_name = "FILE")]
    pub(crate) summary_md: Option<PathBuf>,
    /// Write an HTML summary to this file, in addition to report.html in the results directory.
    #[arg(long, value_name = "FILE")]
    pub(crate) summary_html: Option<PathBuf>,
    /// Whether to emit GitHub Actions annotations and a job summary: auto, on or off.
    #[arg(long, value_name = "WHEN", default_value = "auto", hide_possible_values = true)]
    pub(crate) github: GitHub,
    /// The --format json output of an earlier sweep. Its failure signatures are treated as
    /// expected, so that only new ones fail this sweep.
    #[arg(long, value_name = "FILE")]
    pub(crate) baseline: Option<PathBuf>,
    /// Require that some seed reaches this coverage point, in addition to the scenarios' own
    /// requirements. Can be repeated.
    #[arg(long, value_name = "SITUATION", value_parser = situation)]
    pub(crate) require: Vec<Situation>,
    /// Ignore the scenarios' coverage requirements.
    #[arg(long, conflicts_with = "require")]
    pub(crate) no_require: bool,
}

/// The value of `--github`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum GitHub {
    /// Enabled when running in GitHub Actions.
    Auto,
    /// Always enabled.
    On,
    /// Always disabled.
    Off,
}

fn situation(name: &str) -> Result<Situation, String> {
    Situation::named(name).ok_or_else(|| {
        let names: Vec<&str> = Situation::ALL.iter().map(|known| known.name()).collect();
        match squall_trace::nearest(name, &names) {
            Some(near) => format!("did you mean `{near}`?"),
            None => "unknown coverage point; see `squall list coverage`".to_owned(),
        }
    })
}

impl ReportArgs {
    /// Validates the flags before any seed runs: the baseline must be readable, and each required
    /// coverage point must be reachable in at least one scenario.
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
                    "no scenario in this sweep can reach the coverage point `{}`: it needs \
                         {need}",
                    situation.name()
                )));
            }
        }
        Ok(())
    }

    /// Reads the `--baseline` summary, which is the last line of that file.
    fn earlier(&self) -> Result<Option<Summary>, CommandError> {
        let Some(path) = &self.baseline else { return Ok(None) };
        let bad =
            |why: String| CommandError::bad_input(format!("--baseline {}: {why}", path.display()));
        let text = std::fs::read_to_string(path).map_err(|error| bad(error.to_string()))?;
        let line = text.lines().next_back().unwrap_or_default();
        let summary = serde_json::from_str(line);
        summary.map(Some).map_err(|error| {
            bad(format!("expected the output of `squall sweep --format json`: {error}"))
        })
    }

    /// Applies the baseline and the coverage flags to a summary, updating its conclusion.
    pub(crate) fn require(&self, summary: &mut Summary) -> Result<(), CommandError> {
        if let Some(earlier) = self.earlier()? {
            summary.expect_known(&earlier);
        }
        if self.no_require {
            summary.require_nothing();
        }
        summary.require(&self.require).map_err(CommandError::bad_input)
    }

    /// Writes the requested reports. GitHub output is suppressed unless `github` is true.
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

/// Returns the local file for a scenario argument, or `None` for a built-in scenario.
fn file_of(argument: &str) -> Option<String> {
    lookup::path_of(argument).map(|path| path.display().to_string())
}

/// Writes a report atomically, and prints a warning if that fails.
pub(super) fn put(path: &Path, text: &str) {
    warn(path, runs::store(path, |out| out.write_all(text.as_bytes())));
}

/// Appends to a file that is shared with other CI steps.
fn append(path: &Path, text: &str) -> io::Result<()> {
    OpenOptions::new().create(true).append(true).open(path)?.write_all(text.as_bytes())
}

fn warn(path: &Path, written: io::Result<()>) {
    if let Err(error) = written {
        output::note(&format!("warning: cannot write {}: {error}", path.display()));
    }
}
