//! Writes a sweep's CI reports: JUnit, Markdown, HTML and GitHub annotations.
//!
//! Failing to write a report only produces a warning. It doesn't change the verdict or the exit
//! code.

use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use clap::{Args as ClapArgs, ValueEnum};
use squall::internal::lookup;
use squall_sweep::SweepSummary;

use crate::printing::output::{self, CommandError};
use crate::storage::{destination, html, saved_runs};

/// Flags for reports and required coverage.
#[derive(Debug, ClapArgs)]
pub(crate) struct SweepReportArgs {
    /// Write a JUnit XML report, with one test case per check and per required coverage point.
    #[arg(long, value_name = "FILE")]
    pub(crate) junit: Option<PathBuf>,
    /// Write a Markdown summary to this file. At most one report can use `-` to write to stdout.
    #[arg(long, value_name = "FILE")]
    pub(crate) summary_md: Option<PathBuf>,
    /// Whether to emit GitHub Actions annotations and a job summary: auto, on or off.
    #[arg(long, value_name = "WHEN", default_value = "auto", hide_possible_values = true)]
    pub(crate) github: GitHub,
    /// Ignore the scenarios' coverage requirements.
    #[arg(long)]
    pub(crate) no_require_coverage: bool,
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

impl SweepReportArgs {
    /// Checks that no report would overwrite any of `inputs`. `results` is where the sweep
    /// writes its results, which may be stdout.
    pub(crate) fn prepare_outputs(
        &self,
        results: Option<&Path>,
        inputs: &[PathBuf],
    ) -> Result<(), CommandError> {
        let [junit, markdown] = [&self.junit, &self.summary_md].map(Option::as_deref);
        destination::prepare_output_path(&[results, junit, markdown], inputs)
    }

    /// Removes the reports of an earlier sweep, including the one in the results `directory`. If this
    /// sweep is killed or can't start, they would pass for its own.
    pub(crate) fn remove_old_files(&self, directory: Option<&Path>) {
        let page = directory.map(|directory| directory.join(html::PAGE));
        for path in [&self.junit, &self.summary_md, &page].into_iter().flatten() {
            // A link may lead to a device or a log, as /dev/stdout does.
            if !destination::is_stdio(path) && path.is_file() && !path.is_symlink() {
                let _ = fs::remove_file(path);
            }
        }
    }

    /// Writes the requested reports. GitHub output is suppressed unless `github` is true.
    pub(crate) fn write(&self, summary: &SweepSummary, github: bool) {
        self.write_where(summary, |_| true);

        if github && self.is_github() {
            for line in squall_sweep::github::render_annotations(summary, &file_of) {
                output::eprint_line(&line);
            }
            if let Some(path) = std::env::var_os("GITHUB_STEP_SUMMARY") {
                let path = Path::new(&path);
                warn(path, append(path, &squall_sweep::render_markdown(summary)));
            }
        }
    }

    /// Rewrites the reports that are files. A stream can't take back what it has already been sent.
    pub(crate) fn update_files(&self, summary: &SweepSummary) {
        self.write_where(summary, destination::is_replaceable);
    }

    fn write_where(&self, summary: &SweepSummary, is_wanted: fn(&Path) -> bool) {
        if let Some(path) = self.junit.as_ref().filter(|path| is_wanted(path)) {
            let checks: Vec<&str> = squall_simulator::all_checks().map(|(name, _)| name).collect();
            write_report(path, &squall_sweep::render_junit(summary, &checks));
        }
        if let Some(path) = self.summary_md.as_ref().filter(|path| is_wanted(path)) {
            // Markdown has no escapes of its own for control characters, and may go to a terminal.
            let markdown = squall_sweep::render_markdown(summary);
            let lines =
                markdown.lines().map(|line| squall_trace::text::escape_controls(line) + "\n");
            write_report(path, &String::from_iter(lines));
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
pub(super) fn write_report(path: &Path, text: &str) {
    warn(path, saved_runs::try_write_atomically(path, |out| out.write_all(text.as_bytes())));
}

/// Appends to a file that is shared with other CI steps.
fn append(path: &Path, text: &str) -> io::Result<()> {
    OpenOptions::new().create(true).append(true).open(path)?.write_all(text.as_bytes())
}

fn warn(path: &Path, written: io::Result<()>) {
    if let Err(error) = written {
        output::eprint_line(&format!("warning: cannot write {}: {error}", path.display()));
    }
}
